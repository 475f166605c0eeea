"""The parts that need no database. Their pods run a shell, with the volumes at /v0, /v1 and so on."""

import json
import re
from pathlib import Path

import images
from api import Object, Pod, new, until
from driver import DAEMON, NODE_SERVICE, SUPERVISOR
from lib import MIB, check, check_eq, check_in, let_time_pass
from trial import Trial

GROUP = 2000
SIZE_MIB = 64
IDLE_VOLUMES, IDLE_MIB_MAX = 20, 50


def application(name: str, classes: list[str], script: str = "sleep 1000") -> Object:
    """A StatefulSet with a volume of each class."""
    claims = {f"v{number}": {"storageClassName": storage_class, "accessModes": ["ReadWriteOnce"],
                             "resources": {"requests": {"storage": f"{SIZE_MIB}Mi"}}} for number, storage_class in enumerate(classes)}
    container = {"name": "shell", "image": images.stand_in("protofs"), "imagePullPolicy": "Never",
                 "command": ["bash", "-c", f"trap exit TERM; {script} & wait"],
                 "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
                 "volumeMounts": [{"name": claim, "mountPath": f"/{claim}"} for claim in claims]}
    user = {"runAsNonRoot": True, "runAsUser": 1000, "runAsGroup": 1000, "fsGroup": GROUP, "seccompProfile": {"type": "RuntimeDefault"}}
    return new("StatefulSet", name, "apps/v1", spec={
        "selector": {"matchLabels": {"app": name}},
        "volumeClaimTemplates": [{"metadata": {"name": claim}, "spec": spec} for claim, spec in claims.items()],
        "template": {"metadata": {"labels": {"app": name}}, "spec": {"securityContext": user, "containers": [container]}}})


def start(trial: Trial, statefulset: Object) -> Pod:
    trial.namespace.apply(*trial.driver.volumes_for(trial.namespace, statefulset), statefulset)
    return trial.namespace.ready_pod(f"{statefulset['metadata']['name']}-0")


def statistics(trial: Trial, pod: Pod) -> Object:
    """What the kubelet knows of /v0."""
    pods = trial.cluster.api.get(f"nodes/{pod.node}/proxy/stats/summary")["pods"]
    volumes = [volume for entry in pods if entry["podRef"]["uid"] == pod.uid for volume in entry.get("volume", [])]
    return next((volume for volume in volumes if volume["name"] == "v0"), {})


def fill(mib: int) -> str:
    return f"dd if=/dev/urandom of=/v0/file bs=1M count={mib} conv=fsync 2>&1"


def basics(trial: Trial) -> None:
    """fsGroup, statistics, and a pod that ignores errors"""
    shell = trial.namespace.shell
    pod = start(trial, application("stubborn", ["protofs-local"], "while date >>/v0/log || true; do sleep 0.5; done"))
    shell(pod.name, fill(16))
    check_eq(shell(pod.name, "stat -c %g /v0 /v0/file").split(), [str(GROUP)] * 2, "the group of the volume and of a new file")
    check_eq(shell(pod.name, "ls -A /v0; [[ ! -e /v0/.protofs ]]").split(), ["file", "log"], "what the pod sees")
    print("  fsGroup owns the volume")

    until(lambda: 16 * MIB <= int(statistics(trial, pod).get("usedBytes", 0)) < 32 * MIB, "the kubelet's statistics")
    check(statistics(trial, pod)["inodesUsed"] >= 2, "the kubelet counts too few inodes")
    check_eq(statistics(trial, pod)["capacityBytes"], SIZE_MIB * MIB, "the volume's size")
    print("  the kubelet reports its size and use")

    trial.cluster.nodes[pod.node].kill_process(*DAEMON)
    pod = trial.namespace.ready_pod(pod.name, other_than=pod)
    check_eq(shell(pod.name, "touch /v0/new; stat -c %s /v0/file"), str(16 * MIB), "the file's size in the new pod")
    print("  a pod that ignores its dead mount is replaced")


def users(trial: Trial) -> None:
    """a pod with hostUsers: false"""
    handlers = trial.cluster.api.get("nodes/n1")["status"].get("runtimeHandlers", [])
    if not any(handler.get("features", {}).get("userNamespaces") for handler in handlers):
        trial.skip("a pod in a user namespace", "containerd 2.0 and runc 1.2 in build/servers/containerd")
        return
    statefulset = application("mapped", ["protofs-idmap"])
    statefulset["spec"]["template"]["spec"]["hostUsers"] = False
    pod, shell = start(trial, statefulset), trial.namespace.shell
    check(shell(pod.name, "cat /proc/self/uid_map").split()[1] != "0", "the pod has the host's users")
    shell(pod.name, fill(1))
    trial.namespace.kubectl("patch", "statefulset/mapped", "--patch", json.dumps({"spec": {"template": {"spec": {"hostUsers": True}}}}))
    pod = trial.namespace.ready_pod(pod.name, other_than=pod)
    check_eq(shell(pod.name, "stat -c %u:%g:%s /v0/file"), f"1000:{GROUP}:{MIB}", "the file, in a pod with the host's users")
    print("  it writes, and the volume stores the pod's own ids")


def grow(trial: Trial, pod: Pod) -> None:
    namespace, claim, size = trial.namespace, f"persistentvolumeclaims/v0-{pod.name}", {"storage": f"{4 * SIZE_MIB}Mi"}
    check_in("error", namespace.shell(pod.name, f"! {fill(2 * SIZE_MIB)}"), "a write beyond the size")
    namespace.kubectl("patch", claim, "--patch", json.dumps({"spec": {"resources": {"requests": size}}}))
    until(lambda: "NodeResize" in str(status := namespace.get(claim)["status"]) or status["capacity"] == size, "the resizer")
    namespace.kubectl("annotate", "pod", pod.name, "grown=true")  # or the kubelet looks only once a minute
    until(lambda: dict(namespace.get(claim)["status"]["capacity"]) == size, "the claim's new size")
    namespace.shell(pod.name, fill(2 * SIZE_MIB))

    trial.cluster.schedule_on(min(trial.cluster.nodes.keys() - {pod.node}))
    namespace.kubectl("delete", "pod", pod.name)
    moved = namespace.ready_pod(pod.name, other_than=pod)
    check_eq(until(lambda: statistics(trial, moved), "statistics")["capacityBytes"], 4 * SIZE_MIB * MIB, "the size on the next node")
    print("  a full volume grows while in use, and keeps its size when it moves")


def provisioning(trial: Trial) -> None:
    """the size, growth, and both reclaim policies"""
    namespace, driver, api = trial.namespace, trial.driver, trial.cluster.api
    if not driver.dynamic:
        trial.skip("dynamic provisioning, a full volume, growth, reclaim policies and the controller's permissions", "--sidecars")
        return
    pod = start(trial, application("first", ["protofs-local", "protofs-retained"]))
    namespace.shell(pod.name, "echo kept >/v1/file")
    grow(trial, pod)

    deleted, deleted_url = driver.volume_of(namespace, f"v0-{pod.name}")
    retained, retained_url = driver.volume_of(namespace, f"v1-{pod.name}")
    check(driver.objects(deleted_url), "the volume has no objects")
    namespace.kubectl("delete", "statefulsets,persistentvolumeclaims", "--all")
    until(lambda: not api.get(f"persistentvolumes/{deleted}"), "the deletion of the volume")
    check_eq(driver.objects(deleted_url), {}, "the objects of the deleted volume")
    print("  Delete leaves no object")

    namespace.kubectl("delete", "persistentvolume", retained)
    check_eq(driver.owner(retained_url)["state"], "released", "the retained volume")
    second = application("second", ["protofs-retained"])
    namespace.apply(driver.static_volume(namespace, "v0-second-0", second["spec"]["volumeClaimTemplates"][0]["spec"], retained_url), second)
    check_eq(namespace.shell(namespace.ready_pod("second-0").name, "cat /v0/file"), "kept", "the retained file")
    print("  Retain keeps the data for a static volume")
    check_eq(driver.denials(), [], "requests that the chart does not allow")


def resident_mib(pid: int) -> float:
    return int(re.findall(r"VmRSS:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) / 1024


def idle(trial: Trial) -> None:
    """the memory of twenty idle volumes on one node"""
    pod = start(trial, application("idle", ["protofs-local"] * IDLE_VOLUMES))
    trial.namespace.shell(pod.name, "for volume in /v[0-9]*; do head -c 1M /dev/urandom >$volume/file; sync $volume/file; done")
    let_time_pass(10, "the volumes upload, and then idle")
    node = trial.cluster.nodes[pod.node]
    sizes = {pid: resident_mib(pid) for pid in node.processes(*DAEMON)}  # a daemon's watcher has the same command line
    daemons = [size for pid, size in sizes.items() if Path(f"/proc/{pid}/comm").read_text() != "protofs-watcher\n"]
    watchers = sum(sizes.values()) - sum(daemons)
    driver = sum(map(resident_mib, node.processes(*NODE_SERVICE) + node.processes(*SUPERVISOR)))
    check_eq(len(daemons), IDLE_VOLUMES, "the number of daemons")
    print(f"  resident: {min(daemons):.1f} to {max(daemons):.1f} MiB for each daemon, {watchers:.1f} MiB for all watchers, "
          f"and {driver:.1f} MiB for all of protofs-csi")
    check(max(daemons) + (watchers + driver) / IDLE_VOLUMES < IDLE_MIB_MAX, f"a volume takes more than {IDLE_MIB_MAX} MiB")
