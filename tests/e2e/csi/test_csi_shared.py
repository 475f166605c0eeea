"""ReadWriteMany volumes, in a cluster with writers=any. `./dev torture kubernetes shared` runs them under real kubelets."""
import errno
import fcntl
import os
import stat
from types import SimpleNamespace

import pytest

import cluster_lib
from csi_lib import PROTOFS_CSI, Driver, capability
from kubelet import Cluster, Pod
from lib import detach, mounted_below, next_number, read, run, wait_for, write

pytestmark = pytest.mark.root("to bind mounts")
MANY, READERS = 5, 3
TOPOLOGY = {"segments": {"shared.csi.protofs/member": "true"}}


class Rig(Cluster):
    """A node for each of three members, and a controller on the last."""

    def __init__(self):
        super().__init__()
        self.members = self.enter_context(cluster_lib.Cluster(3, "writers=any", "allow_other", "private_views"))
        self.callback(self.detach_pods)
        self.nodes = [self.shared_node(member) for member in (self.members.leader(), *self.members.followers())]
        self.controller = self.enter_context(Driver(self.base, "controller", shared=self.nodes[-1].member))

    def shared_node(self, member):
        name = f"node{next_number()}"
        node = Driver(self.base, "node", "--node", name, "--run-dir", f"{self.base}/{name}-run", "--service-account", self.api.account,
                      "--check-interval=0.1", name=name, env=self.api.environment, shared=member)
        node.name, node.root, node.member = name, f"{self.base}/{name}-root", member
        return self.enter_context(node)

    def detach_pods(self):
        """A member keeps running after its unmount while a pod has a bind mount of it."""
        for path in mounted_below(self.base):
            detach(path)

    def volume(self, create=True):
        name = f"pvc-{next_number()}"
        if create:
            made = self.controller.call("CreateVolume", name=name, volume_capabilities=[capability(mode=MANY)])["volume"]
            assert (made["volume_id"], made["accessible_topology"]) == (name, [TOPOLOGY])
        return SimpleNamespace(api=self.api, name=name, url=name, secret={}, attributes={})


def pod_on(node, volume, *options, mode=MANY, group="", **more):
    pod = Pod(node, volume, **more)
    pod.request["volume_capability"] = capability(*options, mode=mode, volume_mount_group=group)
    return pod


@pytest.fixture(scope="module")
def rig():
    with Rig() as made:
        yield made


def test_pods_of_all_nodes_share_files_and_locks(rig):
    volume = rig.volume()
    pods = [pod_on(node, volume, group="2000").publish().publish() for node in rig.nodes * 2]
    for number, pod in enumerate(pods):
        write(pod.dir / "log", b"%d" % number, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
    assert [(os.listdir(pod.dir), read(pod.dir / "log")) for pod in pods] == [(["log"], b"012345")] * 6
    assert (os.stat(pods[0].dir).st_mode & 0o2070, os.stat(pods[1].dir / "log").st_gid) == (0o2070, 2000)
    assert stat.S_IMODE(os.stat(rig.nodes[0].member / "volumes").st_mode) == 0o700
    with open(pods[1].dir / "log") as held, open(pods[2].dir / "log") as wanted:
        fcntl.flock(held, fcntl.LOCK_EX)
        with pytest.raises(BlockingIOError):
            fcntl.flock(wanted, fcntl.LOCK_EX | fcntl.LOCK_NB)
    pod_on(rig.nodes[1], volume, group="3000").waits("has the group 2000")
    assert os.listdir(pod_on(rig.nodes[1], rig.volume()).publish().dir) == []
    wait_for(lambda: pods[1].health() == {}, "the member to hear that all have joined")
    assert pods[1].stats()["usage"][0]["total"] > 0
    assert [each["rpc"]["type"] for each in rig.nodes[1].call("NodeGetCapabilities")["capabilities"]] == [2, 5, 6, 7]
    assert rig.nodes[1].call("NodeGetVolumeHealth", volume_id=volume.url)["volume_health"]["health_statuses"] == []
    rig.nodes[1].refuses("NodeGetVolumeHealth", "NOT_FOUND", volume_id="missing", volume_publish_path=str(pods[1].dir))
    rig.nodes[1].refuses("NodeGetVolumeHealth", "INVALID_ARGUMENT")
    for pod in pods:
        pod.unpublish()
        pod.unpublish()
        assert not pod.dir.exists()
    assert read(rig.nodes[0].member / f"volumes/{volume.name}/log") == b"012345"


@pytest.mark.parametrize("options, how", [((), {"mode": READERS}), ((), {"readonly": True}), (("ro",), {})])
def test_read_only(rig, options, how):
    pod = pod_on(rig.nodes[1], rig.volume(), *options, **how).publish().publish()
    with pytest.raises(OSError, match="Read-only"):
        write(pod.dir / "file", b"")
    pod.request |= {"readonly": False, "volume_capability": capability(mode=MANY)}
    pod.waits("another access mode", code="ALREADY_EXISTS")


def test_only_a_static_volume_with_create_is_made_by_a_node(rig):
    volume = rig.volume(create=False)
    pod_on(rig.nodes[0], volume).waits("has no volume", code="NOT_FOUND")
    rig.controller.refuses("ValidateVolumeCapabilities", "NOT_FOUND", volume_id=volume.url, volume_capabilities=[capability(mode=MANY)])
    pod = pod_on(rig.nodes[0], volume, create="true").publish()
    assert "confirmed" in rig.controller.call("ValidateVolumeCapabilities", volume_id=volume.url, volume_capabilities=[capability()])
    pod.request["volume_id"] = rig.volume().url
    pod.waits("another volume", code="ALREADY_EXISTS")


def test_deletion_takes_any_depth_and_follows_no_link(rig):
    doomed, other = (pod_on(rig.nodes[0], rig.volume()).publish() for _ in range(2))
    write(other.dir / "kept", b"x")
    directory = os.open(doomed.dir, os.O_RDONLY)
    for _ in range(20):  # beyond PATH_MAX
        os.symlink(other.dir, "link", dir_fd=directory)
        os.mkdir("d" * 255, dir_fd=directory)
        parent, directory = directory, os.open("d" * 255, os.O_RDONLY, dir_fd=directory)
        os.close(parent)
    os.close(directory)
    doomed.unpublish()
    for name in doomed.volume.url, doomed.volume.url, "..", f"{other.volume.url}/kept":
        rig.controller.call("DeleteVolume", volume_id=name)
    assert doomed.volume.name not in os.listdir(rig.nodes[0].member / "volumes") and read(other.dir / "kept") == b"x"


def test_bad_requests(rig):
    good = {"name": "a", "volume_capabilities": [capability(mode=MANY)]}
    for says, fields in [("lower-case", {"name": "../a"}), ("lower-case", {"name": ""}), ("missing", {"volume_capabilities": []}),
                         ("parameter 'url'", {"parameters": {"url": "s3://b"}}), ("unknown", {"volume_capabilities": [capability(mode=0)]}),
                         ("dataSource", {"volume_content_source": {"volume": {"volume_id": "b"}}}),
                         ("shared.mountOptions", {"volume_capabilities": [capability("noexec", mode=MANY)]})]:
        rig.controller.refuses("CreateVolume", "INVALID_ARGUMENT", says, **good | fields)
    pod_on(rig.nodes[0], rig.volume(), subdir="a").waits("volumeAttribute 'subdir'", code="INVALID_ARGUMENT")
    pod = pod_on(rig.nodes[0], rig.volume(), create="true")
    pod.request["volume_id"] = "../.ctl"
    pod.waits("lower-case", code="NOT_FOUND")
    pod.node.refuses("NodeGetVolumeStats", "NOT_FOUND", **pod.published)
    for arguments in ["controller"], ["controller", f"--socket={rig.base}/s", f"--state-dir={rig.base}/d"]:
        assert "--shared" in run([PROTOFS_CSI, *arguments, f"--shared={rig.base}"], ok=2).err


def test_identity(rig):
    node = rig.nodes[0]
    assert node.call("GetInfo")["name"] == rig.controller.call("GetPluginInfo")["name"] == "shared.csi.protofs"
    assert node.call("NodeGetInfo") == {"node_id": node.name, "accessible_topology": TOPOLOGY}
    assert rig.controller.call("GetPluginCapabilities")["capabilities"] == [{"service": {"type": 1}}, {"service": {"type": 2}}]


def test_uninstalling_needs_the_pods_to_end():
    with Cluster() as cluster:
        def check(ok):
            return run([PROTOFS_CSI, "check-unused", "protofs", "--service-account", cluster.api.account],
                       env=os.environ | cluster.api.environment, ok=ok).err
        for name, driver in ("other", "another.driver"), ("idle", "shared.csi.protofs"), ("used", "shared.csi.protofs"):
            cluster.api.add(f"persistentvolumes/{name}", csi={"driver": driver}, claimRef={"namespace": "apps", "name": name})
        pods = [cluster.api.add(f"namespaces/apps/pods/{name}", nodeName="a", volumes=[{"persistentVolumeClaim": {"claimName": name}}])
                for name in ("other", "used")]
        cluster.api.faults["namespaces/protofs/pods"] = 200, {"items": []}
        assert "apps/used" in check(1)
        pods[1]["status"]["phase"] = "Succeeded"
        check(0)


def test_only_the_pods_of_a_dead_member_are_replaced(rig):
    volume, node = rig.volume(), rig.nodes[-1]
    survivor, victim = pod_on(rig.nodes[0], volume).publish(), pod_on(node, volume).publish()
    node.kill()
    write(victim.dir / "file", b"without a driver")
    node.member.kill9()
    node.start()
    victim.waits("the mount is lost", code="UNAVAILABLE")
    wait_for(victim.is_terminating, "the deletion of the pod")
    assert victim.name in rig.event("VolumeMountLost") and list(victim.health()) == ["Inaccessible MountLost"]
    node.refuses("NodeGetVolumeStats", "UNAVAILABLE", "the mount is lost", **victim.published)
    with pytest.raises(OSError) as error:
        write(victim.dir / "astray", b"")
    assert error.value.errno == errno.ENOTCONN
    victim.unpublish()
    assert mounted_below(str(victim.dir.parent)) == []

    successor = pod_on(node, volume)
    successor.waits("not mounted", code="UNAVAILABLE")
    assert list(successor.health()) == ["Inaccessible NoResponse"]
    rig.controller.refuses("DeleteVolume", "UNAVAILABLE", "not mounted", volume_id=volume.url)
    node.member.start()
    rig.members.wait_in_sync()
    wait_for(lambda: node.begin("NodePublishVolume", **successor.request).code().name == "OK", "the member to serve")
    assert read(successor.dir / "file") == b"without a driver"
    assert not survivor.is_terminating() and not successor.is_terminating()


def test_without_a_majority_pods_end_and_none_starts():
    with Rig() as rig:
        volume, node = rig.volume(), rig.nodes[-1]
        pod = pod_on(node, volume).publish()
        for other in rig.nodes[:-1]:
            other.member.kill9()
        wait_for(lambda: "Inaccessible NoLeader" in pod.health(), "the member to miss its leader")
        assert "Inaccessible NoLeader" in pod_on(node, volume).health()
        pod_on(node, volume).waits("not ready", "leader", code="UNAVAILABLE")
        assert not pod.is_terminating()
        pod.unpublish()
