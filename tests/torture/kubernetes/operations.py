"""The parts with an operator's routine work. Their pods are those of volumes.py."""

# Only older versions of mypy ask for the stubs of yaml.
# mypy: no-warn-unused-ignores
import contextlib
import json
import os
import tempfile
import time
import urllib.parse
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import yaml  # type: ignore[import]

from api import Object, Pod, kubectl, new, until
from cluster import bucket_outage, spawn
from driver import SUPERVISOR
from lib import CHECKOUT, check, check_eq, check_in, let_time_pass, run
from trial import Trial
from unpacked import SERVERS
from volumes import application, fill, start

PROMETHEUS = "127.0.0.1:9090"
CHECKSUM = "sha256sum /v0/file"


def pod_with_claim(trial: Trial, statefulset: Object) -> Object:
    """Creates the claim of STATEFULSET, and returns a pod template that uses it."""
    name, template = f"v0-{statefulset['metadata']['name']}-0", statefulset["spec"]["template"]
    trial.namespace.apply(*trial.driver.volumes_for(trial.namespace, statefulset),
                          new("PersistentVolumeClaim", name, spec=statefulset["spec"]["volumeClaimTemplates"][0]["spec"]))
    return {**template, "spec": template["spec"] | {"volumes": [{"name": "v0", "persistentVolumeClaim": {"claimName": name}}]}}


def only_pod(trial: Trial) -> Pod:
    return until(lambda: pods[0] if len(pods := trial.namespace.pods()) == 1 and pods[0].ready else None, "a single, ready pod")


def job(trial: Trial) -> None:
    """a Job ends, and its node is drained and removed"""
    namespace = trial.namespace
    template = pod_with_claim(trial, application("result", ["protofs-local"], "until [[ -e /v0/done ]]; do sleep 1; done"))
    template["spec"]["restartPolicy"] = "Never"
    namespace.apply(new("Job", "writer", "batch/v1", spec={"template": template}))
    pod = only_pod(trial)
    node = trial.cluster.nodes[pod.node]
    with contextlib.ExitStack() as after_outage, bucket_outage():
        checksum = namespace.shell(pod.name, f"({fill(40)}) >/dev/null; {CHECKSUM}")
        run(["kubectl", f"--namespace={namespace.name}", "exec", pod.name, "--", "touch", "/v0/done"], ok=None)  # the pod may end first
        until(lambda: str(namespace.get(f"pods/{pod.name}")["status"]["phase"]) == "Succeeded", "the end of the Job")
        until(trial.driver.budgets, "the start of the release")
        check_waits = after_outage.enter_context(trial.cluster.draining(node, "--grace-period=1"))
        until(lambda: not namespace.pods(), "the eviction of the Job's pod")
        trial.driver.replace(node.name)
        node.kill_process(*SUPERVISOR)
        check_waits()
    print("  the drain waits for the upload, despite --grace-period, a replaced driver, and a crash of the volume's pod")

    node.kill()
    kubectl("delete", "node", node.name)
    reader = start(trial, application("result", ["protofs-local"]))
    check_eq(namespace.shell(reader.name, CHECKSUM), checksum, "the Job's result")
    print("  another node has all 40 MiB")
    node.boot()
    until(node.is_ready, f"the node {node.name}")


def rollout(trial: Trial) -> None:
    """updates of a default Deployment"""
    namespace, cluster = trial.namespace, trial.cluster
    template = pod_with_claim(trial, application("web", ["protofs-local"]))
    cluster.schedule_on("n1")
    namespace.apply(new("Deployment", "web", "apps/v1", spec={"selector": {"matchLabels": {"app": "web"}}, "template": template}))
    namespace.shell(only_pod(trial).name, "echo first >/v0/log")
    namespace.kubectl("rollout", "restart", "deployment/web")
    namespace.kubectl("rollout", "status", "deployment/web")
    old = only_pod(trial)
    namespace.shell(old.name, "echo second >>/v0/log")
    print("  on the same node, the new pod starts beside the old one")

    cluster.restore()
    cluster.schedule_on("n2")
    namespace.kubectl("rollout", "restart", "deployment/web")
    waiting = until(lambda: next((pod for pod in namespace.pods() if pod.node == "n2"), None), "the next pod")
    advice = until(lambda: [text for text in namespace.events(waiting, "FailedMount") if old.name in text], "advice on the old pod")[0]
    check("Recreate" in advice and "claim-from" not in advice and "taint" not in advice, f"bad advice: {advice}")
    namespace.shell(old.name, "echo third >>/v0/log")
    namespace.kubectl("delete", "pod", old.name)
    namespace.kubectl("rollout", "status", "deployment/web")
    check_eq(namespace.shell(only_pod(trial).name, "cat /v0/log").split(), ["first", "second", "third"], "what the pods wrote")
    print("  on another node it waits, and the event's advice loses nothing")

    cluster.restore()
    beside = {"labelSelector": {"matchLabels": {"app": "web"}}, "topologyKey": "kubernetes.io/hostname"}
    affinity = {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [beside]}}
    namespace.kubectl("patch", "deployment/web", "--patch", json.dumps({"spec": {"template": {"spec": {"affinity": affinity}}}}))
    namespace.kubectl("rollout", "status", "deployment/web")
    print("  the guide's affinity keeps it on the volume's node")


@contextlib.contextmanager
def prometheus(trial: Trial) -> Iterator[None]:
    """With the shipped scrape configuration and rules."""
    shipped = Path(CHECKOUT, "packaging/prometheus")
    config = yaml.safe_load((shipped / "kubernetes.yml").read_text())
    config["scrape_configs"][0]["kubernetes_sd_configs"][0]["kubeconfig_file"] = os.environ["KUBECONFIG"]
    config |= {"global": {"scrape_interval": "3s", "evaluation_interval": "3s"}, "rule_files": [f"{shipped}/protofs.rules.yml"]}
    with tempfile.TemporaryDirectory(dir="/run") as directory:
        Path(directory, "config").write_text(json.dumps(config))
        with spawn(trial.cluster.logs / "prometheus.log", SERVERS / "prometheus/bin/prometheus", f"--config.file={directory}/config",
                   f"--storage.tsdb.path={directory}", f"--web.listen-address={PROMETHEUS}") as server:
            try:
                yield
            finally:
                server.kill()


def await_series(query: str) -> None:
    def exists() -> bool:
        try:
            with urllib.request.urlopen(f"http://{PROMETHEUS}/api/v1/query?query={urllib.parse.quote(query)}", timeout=30) as reply:
                return bool(json.load(reply)["data"]["result"])
        except OSError:  # it is starting
            return False
    until(exists, query)


def outage(trial: Trial) -> None:
    """events, metrics and alerts while the bucket is down"""
    namespace = trial.namespace
    pod = start(trial, application("writer", ["protofs-local"], "while date >>/v0/log; do sleep 1; done"))
    claim = f'namespace="{namespace.name}", persistentvolumeclaim="v0-{pod.name}", node="{pod.node}"'
    with prometheus(trial):
        await_series(f'protofs_health{{state="ok", {claim}}} == 1')
        with bucket_outage():
            began = time.monotonic()
            event = until(lambda: namespace.events(pod, "VolumeUnhealthy"), "the event VolumeUnhealthy")[0]
            print(f"  after {time.monotonic() - began:.0f} s: {event}")
            await_series(f"protofs_cloud_seconds_behind{{{claim}}} > 10")
            await_series(f'ALERTS{{alertname="ProtofsDegraded", {claim}}}')
            print("  the upload lag and a pending alert name the claim")
        until(lambda: namespace.events(pod, "VolumeHealthy"), "the event VolumeHealthy")
        await_series("absent(ALERTS)")
        print("  the recovery is an event too, and ends the alert")

        with bucket_outage():
            namespace.kubectl("delete", "statefulsets", "--all", "--wait=false")
            await_series(f'ALERTS{{alertname="ProtofsVolumeNotReleased", {claim}}}')
        await_series("absent(ALERTS)")
        print("  a release that waits has a pending alert until it succeeds")


def restore(trial: Trial) -> None:
    """a claim as the dataSource of others"""
    namespace, driver = trial.namespace, trial.driver
    if not driver.dynamic:
        trial.skip("restores", "--sidecars")
        return
    source = start(trial, application("source", ["protofs-encrypted"]))
    _, url = driver.volume_of(namespace, f"v0-{source.name}")

    def write() -> str:
        checksum = namespace.shell(source.name, f"({fill(8)}) >/dev/null; {CHECKSUM}")
        driver.namespace.kubectl("exec", driver.pods("volume")[0].name, "--", "protofs", "flush", url)
        return checksum

    earlier = write()
    let_time_pass(2, "the time has whole seconds")
    between = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    let_time_pass(2, "the time has whole seconds")
    checksums = {"past": earlier, "latest": write()}
    for name, annotations in ("past", {"csi.protofs/restore-at": between}), ("latest", {}):
        copy = application(name, ["protofs-encrypted"])
        claim = copy["spec"]["volumeClaimTemplates"][0]
        claim["metadata"]["annotations"] = annotations
        claim["spec"]["dataSource"] = {"kind": "PersistentVolumeClaim", "name": f"v0-{source.name}"}
        check_eq(namespace.shell(start(trial, copy).name, f"touch /v0/new; {CHECKSUM}"), checksums[name], f"the {name} state")
    check_eq(namespace.shell(source.name, "touch /v0/own; ls /v0").split(), ["file", "own"], "the source")
    print("  a volume in use is copied as it is, and as it was")

    namespace.kubectl("delete", "statefulset/source", f"persistentvolumeclaim/v0-{source.name}")
    until(lambda: not driver.objects(url), "the deletion of the source")
    pod = namespace.ready_pod("past-0")
    trial.cluster.schedule_on(min(trial.cluster.nodes.keys() - {pod.node}))
    namespace.kubectl("delete", "pod", pod.name)
    check_eq(namespace.shell(namespace.ready_pod(pod.name, other_than=pod).name, CHECKSUM), earlier, "the copy on another node")
    print("  the copy outlives its source")
    check_eq(driver.denials(), [], "requests that the chart does not allow")


def chart(trial: Trial) -> None:
    """what Helm refuses"""
    namespace, driver = trial.namespace, trial.driver
    refusal = driver.upgrade("--set=storageClasses.protofs-local.url=s3://volumes/other", ok=1)
    check_in("kubectl delete storageclass protofs-local", refusal, "the refusal")
    print("  a change of a class's URL says what to do")

    pod = start(trial, application("user", ["protofs-local"]))
    check_in(f"{namespace.name}/v0-{pod.name}", driver.helm("uninstall", "protofs", ok=1), "the refusal")
    driver.cancel_uninstall()
    driver.upgrade("--wait")
    namespace.shell(pod.name, "echo kept >/v0/file")
    print("  helm uninstall is refused while a volume is mounted, and helm rollback cancels it")

    namespace.kubectl("scale", "statefulset/user", "--replicas=0")
    driver.await_no_volumes()
    driver.uninstall()
    driver.install(driver.values)
    namespace.kubectl("scale", "statefulset/user", "--replicas=1")
    check_eq(namespace.shell(namespace.ready_pod(pod.name).name, "cat /v0/file"), "kept", "the file")
    print("  a released volume survives helm uninstall")
