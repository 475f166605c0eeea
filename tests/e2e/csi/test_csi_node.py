"""The driver's node service, with real mounts and a mock of the Kubernetes API."""
import errno
import json
import os
import re
import shutil
import signal
import stat

import pytest

from etcd_server import make_certificate
from kubelet import Cluster, Pod, Volume, end_all
from lib import check_errno, detach, is_mounted, mounted_below, pause, protofs, read, run, wait_for, write
from s3_fault_server import FaultServer
from s3_lib import clean_environment

pytestmark = pytest.mark.root("to bind mounts")
MIB = 1 << 20


@pytest.fixture
def cluster():
    with Cluster() as made:
        yield made


@pytest.fixture
def server(cluster):
    made = cluster.enter_context(FaultServer())
    made.make_bucket("bucket")
    return made


def state_of(volume):
    return json.loads(protofs("owner", volume.url, "--json", env=clean_environment() | volume.secret).out)["state"]


def group_and_mode(path):
    return path.lstat().st_gid, stat.S_IMODE(path.lstat().st_mode)


def test_a_volume_moves_and_returns_with_its_size(cluster):
    a, b, volume = cluster.node("a"), cluster.node("b", "--keep-released=0", api=False), Volume(cluster)
    assert a.call("NodeGetInfo") == {"node_id": "a"}
    assert [each["rpc"]["type"] for each in a.call("NodeGetCapabilities")["capabilities"]] == [2, 3, 5, 6, 7]
    first = Pod(a, volume).publish()
    assert os.listdir(first.dir) == [] and not (first.dir / ".ctl").exists() and not (first.dir / ".protofs").exists()
    write(first.dir / "file", b"x" * MIB, sync=True)
    with open(first.dir / "large", "wb") as large:
        check_errno(errno.EDQUOT, "growth past the size", os.posix_fallocate, large.fileno(), 0, 9 * MIB)
    wait_for(lambda: first.stats()["usage"][0] == {"unit": 1, "total": 8 * MIB, "used": MIB, "available": 7 * MIB}, "the usage")
    assert first.stats()["usage"][1]["used"] > 0 and list(first.stats()) == ["usage"] and first.health() == {}
    for size in 16 * MIB, 2 * MIB:
        assert a.call("NodeExpandVolume", capacity_range={"required_bytes": size}, **first.published) == {"capacity_bytes": 16 * MIB}
    assert json.loads(protofs("status", volume.url, "--json").out)["quota_bytes"] == 16 * MIB

    before = a.daemons(), len(cluster.api.requests), mounted_below(a.root)
    first.publish()
    assert (a.daemons(), len(cluster.api.requests), mounted_below(a.root)) == before
    a.refuses("NodePublishVolume", "ALREADY_EXISTS", **first.request | {"readonly": True})
    rival, second = Pod(a, volume), Pod(b, volume)
    rival.waits("one pod at a time", first.name)
    rival.unpublish()
    a.refuses("NodeGetVolumeStats", "NOT_FOUND", **rival.published)
    second.waits("needs the Kubernetes API")
    detach(first.dir)
    write(first.publish().dir / "file", b"from a")

    first.unpublish()
    first.unpublish()
    assert (first.dir.exists(), mounted_below(a.root), a.daemons(), a.files("volumes/*/secret")) == (False, [], [], [])
    assert read(second.publish().dir / "file") == b"from a"
    assert second.stats()["usage"][0]["total"] == 16 * MIB
    write(second.dir / "file", b"from b")
    second.unpublish()
    wait_for(lambda: not os.listdir(f"{b.state}/volumes") and not b.files("trash"), "the released store to expire")
    assert read(rival.publish().dir / "file") == b"from b"
    assert cluster.api.events == []


def test_a_pod_gets_only_its_directory(cluster):
    node, volume = cluster.node("a"), Volume(cluster)
    for subdir in ".", "..", ".ctl", "snap/x", ".protofs":
        Pod(node, volume, subdir=subdir).waits("subdir", code="INVALID_ARGUMENT")
    Pod(node, volume, group="staff").waits("numeric", code="INVALID_ARGUMENT")
    Pod(node, volume, "cache_size=much").waits("cache_size", code="INVALID_ARGUMENT")
    unseen = Pod(node, volume)
    unseen.dir.parent.rmdir()
    unseen.waits("node.kubeletDir")
    Pod(node, volume, create="false").waits("has no filesystem", code="NOT_FOUND")
    outside = cluster.api.account
    untouched = group_and_mode(outside)
    pod = Pod(node, volume).publish()
    (pod.dir / "link").symlink_to(outside)
    (pod.dir / "db").mkdir(0o700)
    write(pod.dir / "db/file", b"", mode=0o600)
    pod.unpublish()
    Pod(node, volume, subdir="data/link/new").waits("symbolic link", code="INVALID_ARGUMENT")
    assert state_of(volume) == "released" and not (outside / "new").exists()

    pod = Pod(node, volume, group="999").publish()
    assert [group_and_mode(pod.dir / name) for name in (".", "db", "db/file")] == [(999, 0o2775), (999, 0o2770), (999, 0o660)]
    assert group_and_mode(outside) == untouched
    (pod.dir / "db").chmod(0o700)
    pod.unpublish()
    assert group_and_mode(pod.publish().dir / "db") == (999, 0o700)
    pod.unpublish()

    pod = Pod(node, volume, "noexec", readonly=True, subdir="data/db").publish()
    flags = os.ST_RDONLY | os.ST_NOSUID | os.ST_NODEV | os.ST_NOEXEC
    assert os.listdir(pod.dir) == ["file"] and os.statvfs(pod.dir).f_flag & flags == flags


def test_a_release_outlasts_timeouts_and_restarts_with_rotated_credentials(cluster, server):
    node, volume = cluster.node("a"), Volume(cluster, url="s3://bucket/db", secret=server.environment())
    volume.secret["ca.crt"] = (cluster.api.account / "ca.crt").read_text()
    pod = Pod(node, volume).publish()
    del volume.secret["ca.crt"]
    volume.secret.update(AWS_ACCESS_KEY_ID="new", AWS_SECRET_ACCESS_KEY="rotated")
    pod.publish()
    server.tokens = {"new": ("rotated", None)}
    node.call("NodeExpandVolume", capacity_range={"required_bytes": 9 * MIB}, **pod.published)  # needs an upload
    assert {group_and_mode(path)[1] for path in node.files("volumes/*/secret/*")} == {0o600}

    outage = server.fault("hang", method="PUT", seconds=1000, times=None)
    write(pod.dir / "file", b"synced", sync=True)
    call = node.begin("NodeUnpublishVolume", **pod.target)
    wait_for(lambda: outage.hits and '"releasing"' in node.files("volumes/*/record")[0].read_text(), "the upload")
    assert call.cancel()
    node.power_off()
    server.clear()
    server.fault("status", status=403, code="AccessDenied", times=None)
    node.start().refuses("NodeUnpublishVolume", "UNAVAILABLE", "yet to upload", **pod.target)
    assert "keeps trying" in cluster.event("VolumeReleaseFailed")
    server.clear()
    wait_for(lambda: not node.files("volumes/*/secret"), "the release, without a call")
    pod.unpublish()
    assert read(Pod(cluster.node("b"), volume).publish().dir / "file") == b"synced"
    volume.secret.update(AWS_ACCESS_KEY_ID="wrong")
    pod.waits("InvalidAccessKeyId", code="UNAVAILABLE")
    pod.unpublish()  # has nothing to release
    assert "rotated" not in node.log()


def test_a_node_that_shuts_down_finishes_the_upload_of_its_daemon(cluster, server):
    node, volume = cluster.pod_node("a"), Volume(cluster, url="s3://bucket/db", secret=server.environment())
    write(Pod(node, volume).publish().dir / "file", b"synced", sync=True)
    upload = server.fault("hang", method="PUT", seconds=1000, times=None)
    node.object["status"] = {"conditions": [{"type": "Ready", "status": "False", "message": "node is shutting down"}]}
    node.process.terminate()
    wait_for(lambda: upload.hits and not mounted_below(f"{node.root}/run"), "the last upload")
    pause(*node.daemons())
    server.clear()
    os.kill(*node.daemons(), signal.SIGKILL)
    node.wait(0)
    assert state_of(volume) == "released"


def test_a_local_volume_leaves_a_dead_node_only_with_consent(cluster):
    api, name = cluster.api, "long-" * 20
    twin = api.add(f"nodes/{name}twin", taints=[{"key": "node.kubernetes.io/out-of-service"}])
    a, b, volume = cluster.node(f"{name}a"), cluster.node("b"), Volume(cluster)
    old, new = Pod(a, volume).publish(), Pod(b, volume, durability="cloud")  # the holder's durability counts
    protofs("flush", *a.files("volumes/*/store"))  # the first round ignores upload_interval
    write(old.dir / "unsent", b"synced", sync=True)
    a.power_off()
    new.waits(f"node {a.name} for pod apps/{old.name}", "even synced", f"kubectl taint node {a.name} ")
    assert b.files("volumes/*/secret") == []
    old.delete()
    del api.objects[f"nodes/{a.name}"]
    new.waits("the deleted node long-", "kubectl annotate")
    api.add(f"nodes/{a.name}", **twin["spec"])
    assert os.listdir(new.publish().dir) == []
    assert "out of service" in cluster.event("VolumeTakenOver")

    a.start()
    kept = re.search("only in '(.*)'", cluster.event("VolumeStoreKept"))[1]
    old.unpublish()
    os.mkdir(rescue := f"{cluster.base}/rescue")
    protofs("mount", kept, rescue, "-o", "ro")  # Daemon would fork(): see csi_lib.py
    try:
        assert read(f"{rescue}/data/unsent") == b"synced"
    finally:
        protofs("umount", rescue, "--shared")


def test_a_cloud_volume_moves_once_its_pod_is_deleted(cluster):
    api, a, b, volume = cluster.api, cluster.node("a"), cluster.node("b"), Volume(cluster, "cloud")
    Pod(a, volume, durability="local").publish().unpublish()  # the filesystem's own property is local
    old, new = Pod(a, volume).publish(), Pod(b, volume)
    write(old.dir / "file", b"synced", sync=True)
    new.waits(old.name, "when that pod is deleted")
    old.delete()
    shutil.rmtree(f"{a.state}/deposed", ignore_errors=True)  # an administrator has cleaned up
    for fault in (404, {"message": "no route"}), (200, {}):
        api.faults["pods"] = fault
        new.waits("needs the Kubernetes API")
    api.faults.clear()
    make_certificate(f"{cluster.base}/other")
    shutil.copy(f"{cluster.base}/other.pem", api.account / "ca.crt")
    new.waits("certificate", code="UNAVAILABLE")
    shutil.copy(api.account / "ca.pem", api.account / "ca.crt")
    api.rotate_token()
    assert read(new.publish().dir / "file") == b"synced"

    with pytest.raises(OSError):
        write(old.dir / "file", b"too late", sync=True)
    assert "taken over" in cluster.event("VolumeMountLost")
    old.unpublish()
    assert len(a.files("deposed/*")) == 1 and a.files("volumes/*/store") == []
    new.delete()
    old.waits("the pod that asks for it does not exist")


def test_an_empty_disk_or_another_cluster_needs_the_annotation(cluster):
    node, volume = cluster.node("a"), Volume(cluster)
    pod = Pod(node, volume).publish()
    node.power_off()
    shutil.rmtree(node.state)
    node.start()
    volume.annotate(pod.waits("its store is missing"))
    pod.publish()

    cluster.api.add("namespaces/kube-system")
    pod.delete()
    node.taint()
    stranger = Pod(cluster.node("b"), volume)
    volume.annotate(stranger.waits("not a node of this cluster"))  # the first annotation is spent
    stranger.publish()


def test_health_has_every_condition_until_the_release(cluster, server):
    node, volume = cluster.node("a"), Volume(cluster, url="s3://bucket/volume", secret=server.environment())
    node.refuses("NodeGetVolumeHealth", "INVALID_ARGUMENT")
    node.refuses("NodeGetVolumeHealth", "NOT_FOUND", volume_id=volume.url)
    pod = Pod(node, volume, "upload_interval=1s").publish()
    assert node.call("NodeGetVolumeHealth", volume_id=volume.url) == {"volume_health": {"volume_id": volume.url, "health_statuses": []}}

    server.fault("status", method="PUT", status=403, code="AccessDenied", times=None)
    write(pod.dir / "file", b"unsent", sync=True)
    assert "AccessDenied" in wait_for(pod.health, "the failed upload")["Degraded CloudError"]
    node.refuses("NodeUnpublishVolume", "UNAVAILABLE", **pod.target)
    assert list(Pod(node, volume).health()) == ["Inaccessible ReleaseFailed"]
    server.clear()
    wait_for(lambda: node.begin("NodeGetVolumeHealth", volume_id=volume.url).code().name == "NOT_FOUND", "the release")


def test_the_record_is_that_of_0_8_0(cluster):
    """A new driver reads the old one's record, and the old supervisor reads the new one's."""
    node, volume = cluster.node("a"), Volume(cluster)
    pod = Pod(node, volume).publish()
    record, = node.files("volumes/*/record")
    written = json.loads(record.read_text())
    assert written.pop("holder").startswith("a/")
    assert written == {"state": "published", "url": volume.url, "volume": volume.name, "service_account": "", "target": str(pod.dir),
                       "namespace": "apps", "pod": pod.name, "uid": pod.metadata["uid"], "read_only": False, "others": []}


def end_while_no_driver_runs(node):
    node.stop()
    end_all(node.supervisors(), signal.SIGTERM)
    node.start()


@pytest.mark.parametrize("fault, cause", [
    pytest.param(lambda node: os.kill(*node.daemons(), signal.SIGKILL), "signal 9", id="daemon_killed"),
    pytest.param(lambda node: node.kill_volumes(), "supervisor has ended", id="supervisor_killed"),
    pytest.param(end_while_no_driver_runs, "driver has restarted", id="unnoticed_end")])
def test_a_pod_does_not_stay_on_a_dead_mount(cluster, fault, cause):
    node, volume = cluster.node("a"), Volume(cluster)
    pod = Pod(node, volume).publish()
    wait_for(lambda: f"{volume.url}: created a new" in node.log(), "the daemon's message")
    write(pod.dir / "file", b"synced", sync=True)
    cluster.api.faults[pod.path] = 500, {}
    fault(node)
    wait_for(lambda: ("DELETE", pod.path) in cluster.api.requests, "an attempt to delete the pod")
    assert read(pod.publish().dir / "file") == b"synced"  # only for containers that restart
    assert cause in pod.health()["Inaccessible MountLost"]
    cluster.api.faults.clear()
    assert cause in cluster.event("VolumeMountLost") and pod.is_terminating()
    pod.unpublish()
    assert state_of(volume) == "released"


def test_a_hung_daemon_is_killed_and_delays_no_other(cluster):
    node = cluster.node("a", "--hang-timeout=4")
    pod = Pod(node, Volume(cluster)).publish()
    pause(*node.daemons())
    wait_for(lambda: "Inaccessible NoResponse" in pod.health(), "the condition")
    Pod(node, Volume(cluster)).publish().unpublish()
    assert "did not respond" in cluster.event("VolumeMountLost")
    pod.unpublish()
    assert state_of(pod.volume) == "released"


def test_a_reboot_resumes_pods_and_releases_the_rest(cluster):
    node = cluster.node("a", "--keep-released=0")
    damaged = Pod(node, Volume(cluster)).publish()
    record, = node.files("volumes/*/record")
    stays, vanishes = (Pod(node, Volume(cluster)).publish() for _ in range(2))
    write(stays.dir / "file", b"synced", sync=True)
    node.power_off()
    record.write_text("{")
    cluster.api.add(vanishes.path, nodeName="b")  # a successor of the same name
    node.start()
    wait_for(lambda: len(os.listdir(f"{node.state}/volumes")) == 1, "two stores to be released and deleted")
    assert state_of(vanishes.volume) == "released" and not is_mounted(str(vanishes.dir))
    assert read(stays.publish().dir / "file") == b"synced"
    damaged.unpublish()
    assert state_of(damaged.volume) == "released"
    assert not any(method == "DELETE" for method, _ in cluster.api.requests)


def test_a_full_disk_is_freed_by_a_release(cluster):
    node = cluster.node("a")
    node.stop()
    run(["mount", "-t", "tmpfs", "-o", "size=160M", "state", node.state])
    pod = Pod(node.start(), Volume(cluster, "cloud")).publish()
    write(pod.dir / "file", b"synced", sync=True)
    run(["cp", "--sparse=never", "/dev/zero", f"{node.state}/filler"], ok=1)
    pod.unpublish()
    assert state_of(pod.volume) == "released"
    wait_for(lambda: not node.files("volumes/*"), "the store to be deleted")
