"""The part with postgres-cluster.yaml: three members on the nodes' own disks."""

import urllib.request

from api import Namespace, Object, Pod, kubectl, new, until
from client import PASSWORD
from cluster import DRAIN
from lib import check_in, run
from trial import Trial, shipped

MEMBERS = "app=db"


def disk(node: str, name: str) -> Object:
    here = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}
    return new("PersistentVolume", f"{node}-{name}", spec={
        "storageClassName": "local", "capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"],
        "hostPath": {"path": f"/var/lib/disks/{name}", "type": "DirectoryOrCreate"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}}})


def answers(pod: Pod, path: str) -> bool:
    try:
        with urllib.request.urlopen(f"http://{pod.address}:9100/{path}", timeout=2):
            return True
    except OSError:
        return False


def await_leader(namespace: Namespace) -> Pod:
    """Of a complete cluster. The members are asked too, because the status of a dead node's pod is stale."""
    def leader() -> Pod | None:
        ready = [pod for pod in namespace.pods(MEMBERS) if pod.ready and answers(pod, "readyz")]
        return next((pod for pod in ready if answers(pod, "leader")), None) if len(ready) == 3 else None
    return until(leader, "three ready members with a leader")


def statefulset(trial: Trial) -> None:
    """three members: nothing may be lost"""
    namespace, nodes = trial.namespace, trial.cluster.nodes
    members, others = shipped("postgres-cluster.yaml")
    namespace.apply(new("StorageClass", "local", "storage.k8s.io/v1", provisioner="kubernetes.io/no-provisioner",
                        volumeBindingMode="WaitForFirstConsumer"),
                    *(disk(node, name) for node in nodes for name in ("a", "b")),
                    new("Secret", "db", stringData={"secret": "0123456789abcdef" * 4, "password": PASSWORD}), *others, members)
    with trial.client("db") as client:
        leader = await_leader(namespace)
        with trial.fault(client, "the leader's pod is deleted"):
            namespace.kubectl("delete", "pod", leader.name)

        leader = await_leader(namespace)
        with trial.fault(client, "the leader's node is drained; a second drain is refused"):
            kubectl(*DRAIN, leader.node)
            _, _, errors = run(["kubectl", *DRAIN, min(nodes.keys() - {leader.node}), f"--pod-selector={MEMBERS}", "--timeout=3s"], ok=1)
            check_in("disruption budget", errors, "the second drain")

        await_leader(namespace)
        with trial.fault(client, "rolling update"):
            namespace.kubectl("rollout", "restart", "statefulset/db")
            namespace.kubectl("rollout", "status", "statefulset/db")

        leader = await_leader(namespace)
        with trial.fault(client, "the leader's claim is lost"):
            namespace.kubectl("delete", f"persistentvolumeclaim/store-{leader.name}", f"pod/{leader.name}")

        leader = await_leader(namespace)
        with trial.fault(client, "the leader's daemon is killed"):
            nodes[leader.node].kill_process("protofs", "cluster", "start")

        leader = await_leader(namespace)
        with trial.fault(client, "the leader's node dies"):
            nodes[leader.node].kill()
        await_leader(namespace)
