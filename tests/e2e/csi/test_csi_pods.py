"""The supervisors of volumes, and their pods. `./dev torture kubernetes` runs those pods under real kubelets."""
import json
import os
import signal
import urllib.request

import pytest

from cluster_lib import free_port
from credentials_server import CredentialsServer
from csi_lib import PROTOFS_CSI
from kubelet import POD_TEMPLATE, Cluster, Pod, Volume
from lib import PATIENCE, children_of, protofs, read, run, wait_for, write
from s3_fault_server import FaultServer
from s3_lib import clean_environment

pytestmark = pytest.mark.root("to bind mounts")
AUTOSCALER = "cluster-autoscaler.kubernetes.io/"


@pytest.fixture
def cluster():
    with Cluster() as made:
        yield made


@pytest.fixture
def server(cluster):
    made = cluster.enter_context(FaultServer())
    made.make_bucket("bucket")
    return made


def is_released(volume, env=()):
    return json.loads(protofs("owner", volume.url, "--json", env=clean_environment(**dict(env))).out)["state"] == "released"


@pytest.mark.parametrize("make", [Cluster.node, Cluster.pod_node])
def test_open_files_outlive_the_driver(cluster, make):
    node, volume = make(cluster, "a"), Volume(cluster)
    pod = Pod(node, volume).publish()
    daemons = node.daemons()
    with open(pod.dir / "file", "wb", buffering=0) as file:
        for end in node.stop, node.kill:
            end()
            file.write(b"x")
            os.fsync(file.fileno())
            node.start()
            assert node.call("NodeExpandVolume", capacity_range={"required_bytes": 1}, **pod.published) == {"capacity_bytes": 8 << 20}
    assert read(pod.publish().dir / "file") == b"xx" and node.daemons() == daemons
    pod.unpublish()
    wait_for(lambda: not node.supervisors(), "the supervisor to exit")
    assert is_released(volume) and os.listdir(f"{node.root}/run") == [] and cluster.api.events == []


def test_an_evicted_pod_reports_an_outage_and_ends_only_after_the_release(cluster, server):
    port, claim = free_port(), "c" * 62 + "-long"
    node, volume = cluster.pod_node("a", f"--metrics-port={port}"), Volume(cluster, url="s3://bucket/db", secret=server.environment())
    volume.object["spec"]["claimRef"] = {"namespace": "apps", "name": claim}
    app = Pod(node, volume, "upload_interval=1s").publish()
    pod, = node.pods()
    annotations = pod["metadata"]["annotations"]
    assert pod["spec"] == POD_TEMPLATE["spec"] | {"nodeName": "a"}
    unique = {"csi.protofs/pod": pod["metadata"]["name"]}
    assert pod["metadata"]["labels"] == unique | {"app": "volume", "csi.protofs/claim": "c" * 62, "csi.protofs/claim-namespace": "apps"}
    assert pod["metadata"]["ownerReferences"] == [
        {"apiVersion": "v1", "kind": "PersistentVolume", "controller": True} | volume.object["metadata"]]
    assert (annotations["csi.protofs/claim"], annotations[AUTOSCALER + "daemonset-pod"]) == (claim, "true")
    os.kill(*node.supervisors(), signal.SIGTERM)

    server.fault("status", method="PUT", status=500, code="InternalError", times=None)
    write(app.dir / "file", b"first", sync=True)
    assert "InternalError" in cluster.event("VolumeUnhealthy")
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{port}/metrics", timeout=PATIENCE) as page:
        assert b'protofs_health{state="degraded"} 1' in page.read()
    server.clear()
    cluster.event("VolumeHealthy")
    assert {(event["reason"], event["type"], event["involvedObject"]["name"]) for event in cluster.api.events} == {
        ("VolumeUnhealthy", "Warning", app.name), ("VolumeHealthy", "Normal", app.name)}

    server.fault("status", method="PUT", status=500, code="InternalError", times=None)
    write(app.dir / "file", b"last", sync=True)
    call = node.begin("NodeUnpublishVolume", **app.target)
    wait_for(lambda: annotations.get(AUTOSCALER + "safe-to-evict") == "false", "the node to be held")
    budget = wait_for(lambda: cluster.api.budgets.get(f"protofs-release-{pod['metadata']['uid']}"), "a budget against evictions")
    assert budget["spec"] == {"minAvailable": 1, "selector": {"matchLabels": unique}}
    assert [(owner["kind"], owner["uid"]) for owner in budget["metadata"]["ownerReferences"]] == [("Pod", pod["metadata"]["uid"])]
    node.kill()
    assert call.code().name != "OK" and annotations[AUTOSCALER + "daemonset-pod"] == "false" and pod["status"] == {}
    server.clear()
    node.start()
    wait_for(lambda: not node.pods(), "the pod to end")
    assert pod["status"] == {"phase": "Succeeded"} and is_released(volume, volume.secret)
    assert read(Pod(node, volume).publish().dir / "file") == b"last"


def test_only_the_pod_has_the_service_account_also_after_a_reboot(cluster, server):
    node, volume = cluster.pod_node("a"), Volume(cluster, url="s3://bucket/db")
    issuer = cluster.enter_context(CredentialsServer(server))
    node.accounts["db"] = issuer.environment() | {"AWS_ENDPOINT_URL": server.environment()["AWS_ENDPOINT_URL"]}
    Pod(cluster.node("b"), volume, serviceAccount="db").waits("--volume-pod")
    app = Pod(node, volume, serviceAccount="db").publish()
    write(app.dir / "file", b"synced", sync=True)
    node.power_off()
    os.unlink(*node.files("volumes/*/record"))
    node.start()
    wait_for(lambda: "no S3 credentials" in str(cluster.api.messages("VolumeReleaseFailed")), "a pod without the account")
    wait_for(lambda: node.begin("NodePublishVolume", **app.request).code().name == "OK", "a pod with the account")
    assert read(app.dir / "file") == b"synced"

    node.power_off()
    del cluster.api.objects[f"persistentvolumes/{volume.name}"]
    node.start()
    wait_for(node.supervisors, "a new pod, which a drain would wait for")
    pod, = node.pods()
    assert pod["spec"]["serviceAccountName"] == "db" and "ownerReferences" not in pod["metadata"]
    app.delete()
    wait_for(lambda: not node.pods(), "the release")
    assert is_released(volume, server.environment())


def test_a_pod_that_cannot_start_says_why_and_leaves_nothing(cluster):
    node = cluster.pod_node("a")
    app = Pod(node, Volume(cluster))
    cluster.api.faults["namespaces/protofs/pods"] = 403, {"message": "exceeded quota"}
    app.waits("exceeded quota", code="UNAVAILABLE")
    cluster.api.faults.clear()
    node.rejection = "OutOfpods"
    app.waits("protofs/protofs-volume-", "OutOfpods", code="UNAVAILABLE")
    assert node.pods() == [] and node.files("volumes/*/secret") == []
    dirs = "--state-dir", node.state, "--run-dir", f"{node.root}/run"
    run([PROTOFS_CSI, "volume", *dirs, "--key", "0" * 32])  # a pod that starts too late ends by itself

    node.stop()
    driver = "node", "--node=a", "--socket", node.socket, *dirs
    for words, status, says in ((["volume", *dirs], 2, "--key"), (["volume", *dirs, "--key=.."], 2, "hex digits"),
                                ([*driver, "--metrics-port=1"], 2, "--volume-pod"), ([*driver, "--volume-pod=/dev/null"], 1, "JSON")):
        assert says in run([PROTOFS_CSI, *words], ok=status, env=node.env).err


def test_as_process_1_without_pods_the_driver_releases_before_it_exits(cluster):
    node, volume = cluster.node("a"), Volume(cluster)
    node.stop()
    node.command[:0] = "unshare", "--pid", "--mount-proc", "--kill-child"
    init, = children_of(node.start().process.pid)
    try:
        Pod(node, volume).publish()
    finally:
        os.kill(init, signal.SIGTERM)
    node.wait(0)
    assert is_released(volume)
