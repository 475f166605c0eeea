"""Volumes that are shared, damaged, copied or reconfigured, and those on other clouds."""
import json
import os
import shutil
import signal
from datetime import datetime, timezone

import pytest

from csi_lib import Driver, capability
from google_mock import GoogleMock
from id_mapping import contained
from kubelet import Cluster, Pod, Volume
from lib import MIB, need_idmap, protofs, read, read_text, run, wait_for, write
from s3_lib import new_bucket, shared
from token_service import token_service

pytestmark = pytest.mark.root("to bind mounts")
DATA = bytes(range(256)) * 1024
DISK_SIZE = 2000 * MIB


@pytest.fixture
def cluster():
    with Cluster() as made:
        yield made


@pytest.fixture
def node(cluster):
    """Has an empty disk, since a full one keeps no released store."""
    made = cluster.node("a")
    made.stop()
    run(["mount", "-t", "tmpfs", "-o", f"size={DISK_SIZE}", "state", made.state])
    return made.start()


def state_of(volume):
    return json.loads(protofs("owner", volume.url, "--json").out)["state"]


def sharing(node, volume, **more):
    """A pod with a ReadWriteOnce claim."""
    pod = Pod(node, volume, **more)
    pod.request["volume_capability"]["access_mode"]["mode"] = 7
    volume.object["spec"]["claimRef"] = {"namespace": "apps", "name": volume.name}
    volume.api.objects[pod.path]["spec"]["volumes"] = [{"emptyDir": {}}, {"persistentVolumeClaim": {"claimName": volume.name}}]
    return pod


def filled(pod):
    write(pod.publish().dir / "file", DATA, sync=True)
    return pod


def data_part(node):
    for path in node.files("volumes/*/store/segments/*/*"):
        with path.open("rb") as part:
            if DATA[:1024] in part.read(MIB):
                return path
    pytest.fail("no part has the file")


def ruin_store(node):
    for name in "superblock", "protofs.conf":
        node.files(f"volumes/*/store/{name}")[0].write_bytes(DATA[:8192])


def test_a_pod_in_a_user_namespace_uses_a_volume_with_idmap(cluster):
    need_idmap()
    node, volume = cluster.node("a"), Volume(cluster)
    pod = Pod(node, volume, "idmap", group="7").publish()
    run(contained(pod.dir, "echo a > by-root; chown 5 by-root; sync ."))
    run(contained(pod.dir, "echo b > by-member", user=7))
    run(contained(pod.dir, "echo c > by-other", user=8), ok=2)
    pod.unpublish()
    plain = Pod(node, volume).publish()
    assert {path.name: (path.stat().st_uid, path.stat().st_gid) for path in plain.dir.iterdir()} == {"by-root": (5, 7), "by-member": (7, 7)}


def test_pods_of_one_node_share_a_volume_until_the_last_ends(cluster):
    node, volume = cluster.node("a"), Volume(cluster)
    first = filled(sharing(node, volume, group="7"))
    reader, last = sharing(node, volume, readonly=True).publish(), sharing(node, volume, group="7").publish()
    sharing(node, volume, group="8").waits("fsGroup", code="UNAVAILABLE")
    sharing(node, Volume(cluster, url=volume.url)).waits("pods of one claim")
    node.kill()
    node.start()
    assert read(reader.publish().dir / "file") == DATA and os.statvfs(reader.dir).f_flag & os.ST_RDONLY
    for pod in reader, first:
        pod.stats()
        pod.unpublish()
        pod.unpublish()
        node.refuses("NodeGetVolumeStats", "NOT_FOUND", **pod.published)
        write(last.dir / pod.name, b"", sync=True)
    assert state_of(volume) == "held"
    last.unpublish()
    assert state_of(volume) == "released"


def test_a_shared_volume_after_a_reboot_and_a_crash(cluster):
    node, volume = cluster.node("a"), Volume(cluster)
    vanishes, stays = filled(sharing(node, volume)), sharing(node, volume).publish()
    node.power_off()
    vanishes.delete()
    joins = sharing(node.start(), volume).publish()
    assert read(joins.dir / "file") == read(stays.publish().dir / "file") == DATA
    wait_for(lambda: vanishes.metadata["uid"] not in node.files("volumes/*/record")[0].read_text(), "the deleted pod to be forgotten")

    os.kill(*node.daemons(), signal.SIGKILL)
    wait_for(lambda: stays.is_terminating() and joins.is_terminating(), "both pods to be deleted")
    successor = sharing(node, volume)
    successor.waits("must end first", code="UNAVAILABLE")
    stays.unpublish()
    joins.unpublish()
    assert read(successor.publish().dir / "file") == DATA


def test_a_healthy_holder_keeps_its_volume(cluster):
    a, b, volume = cluster.node("a"), cluster.node("b"), Volume(cluster, "cloud")
    ready = {"type": "Ready", "status": "True"}
    a.object["status"] = {"conditions": [ready, {"type": "DiskPressure", "status": "False"}]}
    first, second, new = filled(sharing(a, volume)), sharing(a, volume).publish(), sharing(b, volume)
    assert "kubectl" not in new.waits(f"{first.name};", "Recreate")
    first.unpublish()
    first.delete()  # the bucket names only this pod
    assert "kubectl" not in new.waits(f"{second.name};")
    a.power_off()
    ready["status"] = "Unknown"
    new.waits("kubectl annotate", "kubectl taint")
    second.delete()
    sharing(a, Volume(cluster))
    cluster.api.objects[sharing(a, volume).path]["status"] = {"phase": "Succeeded"}
    assert read(new.publish().dir / "file") == DATA


def test_a_damaged_store_is_repaired_or_replaced(cluster, node):
    volume = Volume(cluster)
    pod = filled(Pod(node, volume))
    pod.unpublish()
    os.truncate(data_part(node), 0)
    assert read(pod.publish().dir / "file") == DATA
    node.power_off()
    os.truncate(data_part(node), 0)
    node.start()
    pod.unpublish()
    assert state_of(volume) == "released" and not node.files("deposed/*")
    assert len(cluster.api.messages("VolumeRepaired")) == 2 and "(dry run)" not in node.log()

    ruin_store(node)
    assert read(pod.publish().dir / "file") == DATA
    kept, = node.files("deposed/*")
    assert str(kept) in cluster.event("VolumeStoreKept")


def test_a_held_store_is_neither_replaced_nor_repaired_with_loss(cluster):
    node = cluster.node("a")
    pod = filled(Pod(node, Volume(cluster)))
    store, = node.files("volumes/*/store")
    protofs("root", "set", store, protofs("put", store, pod.dir / "file").out.split()[0])
    node.power_off()
    aside = (store / "rootlog").rename(f"{node.state}/rootlog")  # `fsck --repair` would give up the newest root
    node.start()
    pod.waits(code="UNAVAILABLE")
    wait_for(lambda: "cannot be repaired without loss" in node.log(), "the daemon's message")
    assert node.files("volumes/*/store*") == [store] and not (store / "rootlog").exists()
    node.power_off()
    aside.rename(store / "rootlog")
    node.start()
    assert read(pod.publish().dir / "file") == DATA


@pytest.mark.parametrize("durability", ["local", "cloud"])
def test_a_store_without_segments_needs_consent_if_writes_may_be_lost(cluster, durability):
    node, volume = cluster.node("a"), Volume(cluster, durability)
    pod = filled(Pod(node, volume))
    store, = node.files("volumes/*/store")
    protofs("flush", store)
    node.power_off()
    shutil.rmtree(store / "segments")
    node.start()
    if durability == "local":
        volume.annotate(pod.waits("damaged", code="UNAVAILABLE"))
    assert read(pod.publish().dir / "file") == DATA and len(node.files("deposed/*")) == 1


def test_an_unreadable_store_leaves_by_consent_or_after_a_take_over(cluster):
    a, volume = cluster.node("a"), Volume(cluster)
    pod = filled(Pod(a, volume))
    protofs("flush", *a.files("volumes/*/store"))
    a.power_off()
    ruin_store(a)
    volume.annotate(a.start().refuses("NodeUnpublishVolume", "UNAVAILABLE", "damaged", **pod.target))
    pod.unpublish()
    assert read(pod.publish().dir / "file") == DATA

    a.power_off()
    ruin_store(a)
    pod.delete()
    successor = Pod(cluster.node("b"), volume)
    volume.annotate(successor.waits())
    successor.publish()
    a.start()
    pod.unpublish()
    assert len(a.files("deposed/*")) == 2


def test_options_and_volumes_leave_their_node(cluster, node):
    def settings(*options):
        pod = Pod(node, volume, *options).publish()
        store, = node.files("volumes/*/store")
        found = json.loads(protofs("config", "get", store, "--json").out)
        pod.unpublish()
        return [found[name]["value"] or None for name in ("bandwidth", "disk_max", "free_min", "snapshot_interval")]

    volume = Volume(cluster)
    volume.object["spec"]["csi"]["volumeHandle"] = volume.url = f"{volume.url}/"
    assert settings("bandwidth=9M", "disk_max=1G", "free_min=none", "snapshot_interval=1h") == ["9M", "1G", None, "1h"]
    assert settings() == [None, "auto", f"{DISK_SIZE * 16 // 100 // MIB}M", None]

    path = f"persistentvolumes/{volume.name}"
    for fault in None, (404, {"message": "no route"}):
        cluster.api.faults[path] = fault
        cluster.api.requests.clear()
        wait_for(lambda: cluster.api.requests.count(("GET", path)) >= 2, "two sweeps to keep the store")
    cluster.api.faults.clear()
    del cluster.api.objects[path]
    wait_for(lambda: not node.files("volumes/*") and not node.files("trash"), "the store to be deleted")


def test_a_changed_passphrase_is_reported_once(cluster):
    pod = Pod(cluster.node("a"), Volume(cluster, secret={"passphrase": "confidential"}))
    for passphrase, events in ("confidential", 0), ("confidential\n", 0), ("confidential 2", 1), ("confidential 2", 1):
        pod.volume.secret["passphrase"] = passphrase
        pod.publish()
        assert len(cluster.api.messages("VolumePassphraseChanged")) == events
    assert "confidential" not in pod.node.log()


def test_a_claim_restores_another(cluster):
    api, node, sibling = cluster.api, cluster.node("a"), Volume(cluster)
    source = Volume(cluster, url=sibling.url)
    controller = cluster.enter_context(Driver(cluster.base, "controller", "--service-account", api.account, env=api.environment))
    for volume, space, subdir in (sibling, "others", "private"), (source, "apps", "db"):
        volume.object["spec"]["csi"]["volumeAttributes"] = {"subdir": subdir}
        volume.object["spec"]["claimRef"] = {"namespace": space, "name": "db"}
        volume.object["status"] = {"phase": "Bound"}

    def claim(name, at=None, url=source.url):
        new = api.add(f"namespaces/apps/persistentvolumeclaims/{name}", dataSource={"name": "db"})
        new["metadata"]["annotations"] = {"csi.protofs/restore-at": at} if at else {}
        parameters = {"url": f"file://{cluster.base}/copies", "durability": "cloud",
                      "csi.storage.k8s.io/pvc/namespace": "apps", "csi.storage.k8s.io/pvc/name": name}
        return {"name": name, "parameters": parameters, "capacity_range": {"required_bytes": 9 * MIB},
                "volume_capabilities": [capability()], "volume_content_source": {"volume": {"volume_id": url}}}

    controller.refuses("CreateVolume", "NOT_FOUND", "no filesystem", **claim("past"))
    pod = filled(Pod(node, source, subdir="db"))
    store, = node.files("volumes/*/store")
    protofs("flush", store)
    before = datetime.now(timezone.utc).isoformat()
    write(pod.dir / "file", b"later", sync=True)
    protofs("flush", store)

    controller.refuses("CreateVolume", "UNAVAILABLE", "bound claim", **claim("past", url=f"{source.url}-other"))
    controller.refuses("CreateVolume", "UNAVAILABLE", "not a valid time", **claim("past", "soon"))
    controller.refuses("CreateVolume", "UNAVAILABLE", "2020", **claim("past", "2020-01-31T14:00Z"))
    controller.refuses("CreateVolume", "OUT_OF_RANGE", str(8 * MIB), **claim("past") | {"capacity_range": {"required_bytes": MIB}})
    request = claim("past")
    del api.objects["namespaces/apps/persistentvolumeclaims/past"]
    controller.refuses("CreateVolume", "NOT_FOUND", "deleted", **request)
    del request["parameters"]["csi.storage.k8s.io/pvc/name"]
    controller.refuses("CreateVolume", "INVALID_ARGUMENT", "--extra-create-metadata", **request)
    for request, content in (claim("past", before), DATA), (claim("now"), b"later"):
        made = controller.call("CreateVolume", **request)["volume"]
        assert made["content_source"] == request["volume_content_source"]
        assert controller.call("CreateVolume", **request)["volume"] == made
        assert read(Pod(node, Volume(cluster, url=made["volume_id"]), **made["volume_context"]).publish().dir / "file") == content


def check_move(cluster, url, secret, confidential):
    """The first node crashes, so that `protofs release` needs the Secret too."""
    controller, a, b = cluster.enter_context(Driver(cluster.base, "controller")), cluster.node("a"), cluster.node("b")
    request = {"name": "a", "parameters": {"url": url, "durability": "local"}, "volume_capabilities": [capability()], "secrets": secret}
    volume = Volume(cluster, url=controller.call("CreateVolume", **request)["volume"]["volume_id"], secret=secret)
    controller.refuses("CreateVolume", "ALREADY_EXISTS", capacity_range={"required_bytes": MIB}, **request)
    controller.refuses("CreateVolume", "ALREADY_EXISTS", "itself", volume_content_source={"volume": {"volume_id": volume.url}}, **request)
    old, new = filled(Pod(a, volume)), Pod(b, volume)
    a.power_off()
    a.start()
    old.unpublish()
    assert read(new.publish().dir / "file") == DATA
    new.unpublish()
    controller.call("DeleteVolume", volume_id=volume.url, secrets=secret)
    assert confidential not in controller.log() + a.log() + b.log()


def test_a_volume_moves_through_azure(cluster):
    azure = shared("azurite-oauth")
    check_move(cluster, azure.url_start + new_bucket(azure), azure.environment() | {"ca.crt": read_text(azure.ca)}, azure.secret_key)


def test_a_volume_moves_through_google(cluster):
    google, service = cluster.enter_context(GoogleMock()), cluster.enter_context(token_service("confidential"))
    google.make_bucket("bucket")
    google.bearers = ["confidential"]
    key = {"type": "authorized_user", "refresh_token": "confidential", "token_uri": service.url}
    check_move(cluster, "gs://bucket", {"STORAGE_EMULATOR_HOST": google.endpoint, "key.json": json.dumps(key)}, "confidential")
