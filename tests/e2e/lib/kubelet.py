"""Nodes and pods for the tests of the node service, which call the driver as a kubelet does."""
import contextlib
import glob
import json
import os
import re
import signal
import subprocess
import threading
from pathlib import Path

from csi_lib import PROTOFS_CSI, Driver, capability
from kube_api import KubeApi
from lib import PROTOFS, check_output, children_of, detach, exe_of, mounted_below, next_number, temporary_dir, wait_for
from run_lib import is_alive

POD_TEMPLATE = {"metadata": {"namespace": "protofs", "labels": {"app": "volume"}},
                "spec": {"serviceAccountName": "plain", "enableServiceLinks": False, "terminationGracePeriodSeconds": 1 << 32,
                         "tolerations": None, "containers": [{"name": "volume", "securityContext": {"privileged": True}}]}}


def has_exited(pid: int) -> bool:
    """A process keeps its locks and sockets until its last thread has exited."""
    return not is_alive(pid) and len(glob.glob(f"/proc/{pid}/task/*")) <= 1


def end_all(pids: list[int], number: int) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)
    wait_for(lambda: all(map(has_exited, pids)), "the processes of the volumes to end")


class Node(Driver):
    """Its supervisors are detached processes."""

    def __init__(self, cluster, name, options, api):
        self.name, label = name, f"node{next_number()}"
        self.root = f"{cluster.base}/{label}-root"
        os.mkdir(self.root)
        super().__init__(cluster.base, "node", "--node", name, "--run-dir", f"{self.root}/run", "--service-account", cluster.api.account,
                         "--check-interval=0.1", *options, name=label, env=cluster.api.environment if api else {})
        self.object = cluster.api.add(f"nodes/{name}")

    def __exit__(self, *failure):
        try:
            super().__exit__(*failure)
        finally:
            self.kill_volumes()
        check_output(self.log(), "a supervisor")

    def supervisors(self) -> list[int]:
        found, program, words = [], os.path.realpath(PROTOFS_CSI), {b"volume", os.fsencode(self.state)}
        for pid in filter(str.isdigit, os.listdir("/proc")):
            with contextlib.suppress(OSError):
                if exe_of(pid) == program and words <= set(Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")):
                    found.append(int(pid))
        return found

    def daemons(self):
        found = []
        for pid in self.supervisors():
            with contextlib.suppress(OSError):
                found += children_of(pid)
        return [pid for pid in found if exe_of(pid) == os.path.realpath(PROTOFS)]

    def files(self, pattern):
        return [Path(path) for path in glob.glob(f"{self.state}/{pattern}")]

    def kill_volumes(self) -> None:
        """As the end of their containers: the applications keep their dead mounts."""
        wait_for(lambda: len(self.supervisors()) <= len(glob.glob(f"{self.root}/run/*/socket")), "supervisors that are exiting")
        end_all(self.supervisors() + self.daemons(), signal.SIGKILL)

    def power_off(self):
        self.kill()
        self.kill_volumes()
        for path in mounted_below(self.root):
            detach(path)

    def taint(self):
        self.object["spec"]["taints"] = [{"key": "node.kubernetes.io/unreachable"}, {"key": "node.kubernetes.io/out-of-service"}]


class PodNode(Node):
    """Also runs the pods of its supervisors, each once."""

    def __init__(self, cluster: "Cluster", name: str, options: tuple[str, ...]) -> None:
        template = Path(f"{cluster.base}/{name}.json")
        template.write_text(json.dumps(POD_TEMPLATE))
        super().__init__(cluster, name, (f"--volume-pod={template}", *options), api=True)
        self.api, self.rejection = cluster.api, ""
        self.accounts: dict[str, dict[str, str]] = {"plain": {}}  # the variables that the pods of each get
        self.api.kubelets[name] = self.run_pod

    def pods(self) -> list[dict]:
        return [pod for path, pod in list(self.api.objects.items()) if "/protofs/" in path and pod["spec"]["nodeName"] == self.name]

    def run_pod(self, path: str) -> None:
        pod = self.api.objects[path]
        if self.rejection:
            pod["status"] = {"phase": "Failed", "reason": self.rejection}
            return
        key = pod["metadata"]["annotations"]["csi.protofs/key"]
        with self.log_path.open("a") as log:
            process = subprocess.Popen([PROTOFS_CSI, "volume", "--state-dir", self.state, f"--run-dir={self.root}/run", f"--key={key}"],
                                       env=self.env | self.accounts[pod["spec"]["serviceAccountName"]], stdout=log, stderr=log)

        def report() -> None:
            pod["status"] = {"phase": "Failed" if process.wait() else "Succeeded"}
            self.api.collect(path, pod)
        threading.Thread(target=report, daemon=True).start()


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

    def health(self):
        """The message of each condition, by its status and reason."""
        health = self.node.call("NodeGetVolumeHealth", volume_id=self.volume.url, volume_publish_path=str(self.dir))["volume_health"]
        assert health["volume_id"] == self.volume.url
        statuses = {1: "Degraded", 2: "Inaccessible", 3: "DataLoss"}
        return {f"{statuses[entry['status']]} {entry['reason']}": entry["message"] for entry in health["health_statuses"]}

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

    def pod_node(self, name: str, *options: str) -> PodNode:
        return self.enter_context(PodNode(self, name, options))

    def event(self, reason):
        return wait_for(lambda: self.api.messages(reason), f"the event {reason}")[-1]
