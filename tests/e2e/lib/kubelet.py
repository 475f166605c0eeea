"""Nodes and pods for the tests of the node service, which call the driver as a kubelet does."""
import contextlib
import glob
import os
import re
import signal
from pathlib import Path

from csi_lib import Driver, capability
from kube_api import KubeApi
from lib import children_of, detach, exe_of, mounted_below, next_number, temporary_dir, wait_for


class Node(Driver):
    def __init__(self, cluster, name, options, api):
        self.name, label = name, f"node{next_number()}"
        self.root = f"{cluster.base}/{label}-root"
        os.mkdir(self.root)
        super().__init__(cluster.base, "node", "--node", name, "--run-dir", f"{self.root}/run", "--service-account", cluster.api.account,
                         "--check-interval=0.1", *options, name=label, env=cluster.api.environment if api else {})
        self.object = cluster.api.add(f"nodes/{name}")

    def daemons(self):
        return children_of(self.process.pid)

    def files(self, pattern):
        return [Path(path) for path in glob.glob(f"{self.state}/{pattern}")]

    def crash(self):
        """As the end of its container: the pods keep their dead mounts."""
        daemons = self.daemons()
        self.kill()
        for pid in daemons:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        wait_for(lambda: not any(map(exe_of, daemons)), "the daemons to end")

    def power_off(self):
        self.crash()
        for path in mounted_below(self.root):
            detach(path)

    def taint(self):
        self.object["spec"]["taints"] = [{"key": "node.kubernetes.io/unreachable"}, {"key": "node.kubernetes.io/out-of-service"}]


class Volume:
    """A static PersistentVolume. It uploads only when it must."""

    def __init__(self, cluster, durability="local", url=None, secret=()):
        self.api, self.name, self.secret = cluster.api, f"pv-{next_number()}", dict(secret)
        self.url = url or f"file://{cluster.base}/{self.name}"
        self.attributes = {"durability": durability, "create": "true"}
        self.object = self.api.add(f"persistentvolumes/{self.name}", capacity={"storage": "8Mi"}, csi={"volumeHandle": self.url})

    def annotate(self, message):
        """Follows the advice in MESSAGE."""
        key, value = re.search(rf"`kubectl annotate --overwrite pv {self.name} (\S+)=(\w+)`", message).groups()
        self.object["metadata"]["annotations"] = {key: value}


class Pod:
    def __init__(self, node, volume, *options, group="", readonly=False, **attributes):
        self.node, self.volume, self.name = node, volume, f"db-{next_number()}"
        self.path = f"namespaces/apps/pods/{self.name}"
        self.metadata = volume.api.add(self.path, nodeName=node.name)["metadata"]
        self.dir = Path(f"{node.root}/pods/{self.metadata['uid']}/volumes/kubernetes.io~csi/{volume.name}/mount")
        self.dir.parent.mkdir(parents=True)
        self.target = {"volume_id": volume.url, "target_path": str(self.dir)}
        self.published = {"volume_id": volume.url, "volume_path": str(self.dir)}
        context = volume.attributes | attributes | {f"csi.storage.k8s.io/pod.{key}": value for key, value in self.metadata.items()}
        self.request = self.target | {"volume_capability": capability("upload_interval=1h", *options, volume_mount_group=group),
                                      "readonly": readonly, "secrets": volume.secret, "volume_context": context}

    def publish(self):
        self.node.call("NodePublishVolume", **self.request)
        return self

    def waits(self, *says, code="FAILED_PRECONDITION"):
        return self.node.refuses("NodePublishVolume", code, *says, **self.request)

    def unpublish(self):
        self.node.call("NodeUnpublishVolume", **self.target)

    def stats(self):
        return self.node.call("NodeGetVolumeStats", **self.published)

    def delete(self):
        del self.volume.api.objects[self.path]

    def is_terminating(self):
        return "deletionTimestamp" in self.metadata


class Cluster(contextlib.ExitStack):
    def __init__(self):
        super().__init__()
        self.base = self.enter_context(temporary_dir())
        self.api = self.enter_context(KubeApi(f"{self.base}/account"))

    def node(self, name, *options, api=True):
        return self.enter_context(Node(self, name, options, api))

    def event(self, reason):
        return wait_for(lambda: self.api.messages(reason), f"the event {reason}")[-1]
