"""The part with a ReadWriteMany volume. Its pods raise one counter under a lock, append each number to a log, and then print it."""

import contextlib
import json
import shutil
import time
from collections.abc import Iterator

from api import Object, Pod, kubectl, new, until
from cluster import DRAIN
from lib import check, check_eq, check_in
from members import answers
from trial import Trial
from volumes import GROUP, application

DRIVER, CLASS, PODS = "shared.csi.protofs", "protofs-shared", 6
MEMBER, MOUNT = ("protofs", "cluster", "start"), "/run/protofs-shared/mount"
# A pod ends at its first error, and its last act is a write: that must work during a drain.
WRITER = """
set -e
trap 'stop=1' TERM
until [[ $stop ]]; do
    {
        flock 9
        last=$(tail -n 1 /v0/log)
        line="$((${last%% *} + 1)) $HOSTNAME $EPOCHREALTIME"
        echo "$line" >>/v0/log
    } 9>>/v0/log
    echo "$line"
    sleep 0.2 # sleeps: leaves the lock to the others
done
sleep 3 # sleeps: a member that the drain had evicted would end meanwhile
touch "/v0/ended-$HOSTNAME"
"""


def writers() -> Object:
    spec = application("writers", [CLASS])["spec"]
    pod = spec["template"]["spec"]
    pod["containers"][0]["command"] = ["bash", "-c", WRITER]
    pod["volumes"] = [{"name": "v0", "persistentVolumeClaim": {"claimName": "v0"}}]
    pod["topologySpreadConstraints"] = [{"maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "ScheduleAnyway",
                                         "labelSelector": spec["selector"]}]
    return new("Deployment", "writers", "apps/v1", spec={"replicas": PODS, "selector": spec["selector"], "template": spec["template"]})


def claim(trial: Trial) -> list[Object]:
    spec = {"storageClassName": CLASS, "accessModes": ["ReadWriteMany"]}
    made = new("PersistentVolumeClaim", "v0", spec=spec | {"resources": {"requests": {"storage": "1Gi"}}})
    if trial.driver.dynamic:
        return [made]
    return [made, new("PersistentVolume", "shared-v0", spec=spec | {
        "capacity": {"storage": "1Gi"}, "csi": {"driver": DRIVER, "volumeHandle": "static", "volumeAttributes": {"create": "true"}},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": f"{DRIVER}/member", "operator": "Exists"}]}]}}})]


class Sharing:
    def __init__(self, trial: Trial) -> None:
        self.trial, self.namespace = trial, trial.namespace
        self.acknowledged: set[str] = set()

    def leader(self) -> Pod:
        """Of a complete cluster. The members are asked too, because the status of a dead node's pod is stale."""
        def find() -> Pod | None:
            ready = [pod for pod in self.trial.driver.pods("member") if pod.ready and answers(pod, "readyz")]
            if len(ready) < len(self.trial.cluster.nodes):
                return None
            return next((pod for pod in ready if self.view(pod)["role"] == "writer"), None)
        return until(find, "a ready member on each node, and a leader")

    def await_members(self) -> None:
        cluster = self.trial.cluster
        self.leader()
        until(lambda: len(cluster.api.items(f"nodes?labelSelector={DRIVER}/member")) == len(cluster.nodes), "the label of each node")

    def view(self, member: Pod) -> Object:
        """What MEMBER says of itself and the cluster."""
        text = self.trial.driver.namespace.shell(member.name, f"cat {MOUNT}/.protofs/.ctl/stats.json")
        return dict(json.loads(text)["cluster"])

    def pods(self, without: tuple[Pod, ...] = ()) -> list[Pod]:
        """Awaits all writers, and the end of those in WITHOUT."""
        def find() -> list[Pod] | None:
            pods = self.namespace.pods()
            return pods if len(pods) == PODS and all(pod.ready and pod.uid not in {old.uid for old in without} for pod in pods) else None
        return until(find, "all writers")

    def printed(self, pod: Pod) -> list[str]:
        lines = self.namespace.kubectl("logs", pod.name).splitlines()
        self.acknowledged.update(lines)  # an error message then fails the check too
        return lines

    def await_writes(self, pods: list[Pod]) -> None:
        for pod in pods:
            count = len(self.printed(pod))
            until(lambda: len(self.printed(pod)) > count + 1, f"writes of {pod.name}")

    def check_log(self, pods: list[Pod]) -> list[str]:
        """Each node must show every acknowledged line, and each number once."""
        lines: list[str] = []
        for pod in {pod.node: pod for pod in pods}.values():
            lines = self.namespace.shell(pod.name, "cat /v0/log").splitlines()
            check_eq([int(line.split()[0]) for line in lines], list(range(1, len(lines) + 1)), f"the numbers on {pod.node}")
            check_eq(self.acknowledged - set(lines), set(), f"acknowledged lines that {pod.node} lacks")
        return lines

    @contextlib.contextmanager
    def fault(self, node: str, what: str) -> Iterator[tuple[Pod, ...]]:
        """The block gets the writers of NODE. They must be replaced, and the others must see no error."""
        before, start = self.pods(), time.monotonic()
        self.await_writes(before)
        victims, first = tuple(pod for pod in before if pod.node == node), len(self.check_log(before)) - 1
        check(victims, f"{node} has no writer")
        print(f"  {what:<62}", end="", flush=True)
        yield victims
        after = self.pods(without=victims)
        self.await_writes(after)
        check_eq({pod.uid for pod in before if pod.node != node} - {pod.uid for pod in after}, set(), "replaced writers of other nodes")
        restarts = [pod["status"]["containerStatuses"][0]["restartCount"] for pod in self.namespace.get("pods")["items"]]
        check_eq(restarts, [0] * PODS, "the writers' restarts")
        times = [float(line.split()[2]) for line in self.check_log(after)[first:]]
        pause = max(later - earlier for earlier, later in zip(times, times[1:]))
        self.trial.totals.faults += 1
        print(f"took {time.monotonic() - start:3.0f} s, paused {pause:4.1f} s, lost 0")

    def spread(self) -> None:
        """Returns all nodes to service, and gives each of them writers."""
        self.trial.cluster.restore()
        self.leader()
        check_eq(self.restart(), set(self.trial.cluster.nodes), "the writers' nodes")

    def restart(self) -> set[str]:
        """Returns the nodes of the new writers."""
        self.namespace.kubectl("scale", "deployment/writers", "--replicas=0")
        until(lambda: not self.namespace.pods(), "the end of the writers")
        self.namespace.kubectl("scale", "deployment/writers", f"--replicas={PODS}")
        return {pod.node for pod in self.pods()}

    def set_nodes(self, nodes: list[str]) -> None:
        self.trial.driver.upgrade("--set-json", "shared=" + json.dumps({"nodes": nodes, "secret": "members"}))


def faults(sharing: Sharing) -> None:
    trial, nodes = sharing.trial, sharing.trial.cluster.nodes
    member = sharing.leader()
    with sharing.fault(member.node, "the leader's node is drained, and its member replaced") as evicted:
        kubectl(*DRAIN, member.node)
        trial.driver.namespace.kubectl("delete", "pod", member.name)
    trial.namespace.shell(sharing.pods()[0].name, f"cd /v0; ls {' '.join(f'ended-{pod.name}' for pod in evicted)}")

    sharing.spread()
    member = sharing.leader()
    with sharing.fault(member.node, "the leader's daemon is killed"):
        nodes[member.node].kill_process(*MEMBER)

    sharing.spread()
    member = sharing.leader()
    with sharing.fault(member.node, "the leader's node dies, and is given up"):
        nodes[member.node].kill()
        sharing.await_writes([pod for pod in sharing.pods() if pod.node != member.node])
        nodes[member.node].declare_out_of_service()

    sharing.spread()


def replace_node(sharing: Sharing) -> None:
    """Follows the reference. The node returns with an empty disk, in place of a new one."""
    trial, leader = sharing.trial, sharing.leader()
    node = max(trial.cluster.nodes.keys() - {leader.node})
    number, = (member["node"] for member in sharing.view(leader)["members"] if member["address"].startswith(f"{node}."))
    with sharing.fault(node, "a follower's node leaves the cluster"):
        kubectl(*DRAIN, node)
        sharing.set_nodes(sorted(trial.cluster.nodes.keys() - {node}))
        until(lambda: node not in {pod.node for pod in trial.driver.pods("member") + trial.driver.pods("shared-node")}, "the member's end")
        kubectl("label", "node", node, f"{DRIVER}/member-")
        trial.driver.namespace.shell(leader.name, f"protofs cluster remove {MOUNT} {number}")
    trial.cluster.restore()
    check(node not in sharing.restart(), "a writer runs on a node without a member")

    shutil.rmtree(trial.cluster.nodes[node].disk / "var/lib/protofs-shared")
    sharing.set_nodes(list(trial.cluster.nodes))
    sharing.await_members()
    sharing.spread()
    sharing.await_writes(sharing.pods())
    trial.totals.commits += len(sharing.check_log(sharing.pods()))
    print("  no pod is scheduled there until it has a new member, which shows every line")


def shared(trial: Trial) -> None:
    """a ReadWriteMany volume for six pods on three nodes: nothing may be lost"""
    namespace, driver, api, sharing = trial.namespace, trial.driver, trial.cluster.api, Sharing(trial)
    driver.namespace.apply(new("Secret", "members", stringData={"secret": "0123456789abcdef" * 4}))
    sharing.set_nodes(list(trial.cluster.nodes))
    sharing.await_members()
    namespace.apply(*claim(trial), writers())
    check_eq(namespace.shell(sharing.pods()[0].name, "stat -c %g /v0; [[ ! -e /v0/.protofs ]]"), str(GROUP), "the volume's group")
    faults(sharing)
    replace_node(sharing)

    check_in(f"{namespace.name}/writers-", driver.helm("uninstall", "protofs", ok=1), "the refusal")
    driver.cancel_uninstall()
    print("  helm uninstall is refused")

    volume, _ = driver.volume_of(namespace, "v0")
    check(f"{DRIVER}/member" in str(api.get(f"persistentvolumes/{volume}")["spec"]["nodeAffinity"]), "the volume is bound to no nodes")
    namespace.kubectl("delete", "deployments,persistentvolumeclaims", "--all")
    if driver.dynamic:
        until(lambda: not api.get(f"persistentvolumes/{volume}"), "the deletion of the volume")
        check_eq(driver.namespace.shell(sharing.leader().name, f"ls -A {MOUNT}/volumes"), "", "the remaining volumes")
        check_eq(driver.denials(), [], "requests that the chart does not allow")
        print("  Delete removes its directory")
    else:
        trial.skip("the creation and deletion of a shared volume", "--sidecars")
    sharing.set_nodes([])
    until(lambda: not driver.pods("member") and not driver.pods("shared-node"), "the end of the members")
