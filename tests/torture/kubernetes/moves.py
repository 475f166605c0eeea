"""The parts with postgres-volume.yaml: plain PostgreSQL on a volume of the driver."""

import contextlib
import re
import secrets
import time
from collections.abc import Iterator

from api import Pod, kubectl, new, until
from client import PASSWORD, Client
from cluster import DRAIN, Node, bucket_outage, spawn
from driver import DAEMON, NODE_SERVICE
from lib import check, check_eq, let_time_pass
from trial import Trial, shipped

POD, CLAIM = "postgres-0", "data-postgres-0"
LARGE_SIZE = 10**9
LARGE_MOVE_SECONDS_MAX = 20


class Database:
    """Each public method is one judged move or fault. TARGET is the node that takes the pod."""

    def __init__(self, trial: Trial, client: Client) -> None:
        self.trial, self.client, self.namespace, self.cluster = trial, client, trial.namespace, trial.cluster
        self.volume, self.url = trial.driver.volume_of(self.namespace, CLAIM)

    def _node(self) -> Node:
        return self.cluster.nodes[self.namespace.ready_pod(POD).node]

    @contextlib.contextmanager
    def _fault(self, what: str, target: str = "", may_lose: bool = False) -> Iterator[Node]:
        node = self._node()
        target = target or node.name
        self.cluster.schedule_on(target)
        with self.trial.fault(self.client, f"{node.name} to {target}: {what}", may_lose):
            yield node
        check_eq(self._node().name, target, "the pod's node")
        for other in self.cluster.nodes.values():
            until(lambda: other.name == target or not other.processes(*DAEMON), f"the end of the daemon on {other.name}")

    def _delete_pod(self, *options: str) -> None:
        self.namespace.kubectl("delete", "pod", POD, "--wait=false", *options)

    def _await_refusal(self, holder: Node) -> str:
        """The next pod must wait. Returns the event that names the holder."""
        pod: Pod = until(lambda: next((pod for pod in self.namespace.pods() if pod.node not in ("", holder.name)), None), "the next pod")
        event = until(lambda: next((text for text in self.namespace.events(pod)
                                    if "MountVolume" in text and re.search(rf"\b{holder.name}\b", text)), None),
                      f"an event that names {holder.name}")
        let_time_pass(3, "the kubelet's next attempts must fail too")
        owner = self.trial.driver.owner(self.url)
        check_eq((owner["state"], owner["host"].split("/")[0]), ("held", holder.name), "the owner while the pod waits")
        check(not any(pod.ready for pod in self.namespace.pods()), "the pod has not waited")
        return event

    def move(self, target: str) -> None:
        with self._fault("the pod is deleted", target):
            self._delete_pod()

    def drain(self, target: str) -> None:
        with self._fault("drain", target) as node:
            kubectl(*DRAIN, node.name)

    def drain_during_outage(self, target: str) -> None:
        """The node is switched off as soon as the drain ends, as an autoscaler would do."""
        with self._fault("drain during a bucket outage, then power-off", target) as node:
            with bucket_outage():
                self.client.await_commits()
                drain = spawn(self.cluster.logs / "drain.log", "kubectl", *DRAIN, node.name)
                until(lambda: not node.processes("postgres"), "the end of PostgreSQL")
                let_time_pass(10, "the length of the outage")
                check(drain.poll() is None, "the drain has ended although the volume is not uploaded")
            until(lambda: drain.poll() is not None, "the end of the drain")
            check_eq(drain.returncode, 0, "the drain's exit status")
            node.kill()

    def kill_daemon(self) -> None:
        with self._fault("the daemon is killed") as node:
            node.kill_process(*DAEMON)

    def kill_driver(self) -> None:
        with self._fault("the driver is killed") as node:
            node.kill_process(*NODE_SERVICE)

    def replace_driver(self) -> None:
        with self._fault("the driver's pod is replaced") as node:
            self.trial.driver.namespace.kubectl("delete", "pod", self.trial.driver.pod_on(node.name).name)

    def reboot(self) -> None:
        with self._fault("the node dies and returns") as node:
            node.kill()
            node.boot()

    def wait_for_dead_node(self, target: str) -> None:
        with self._fault("dead node, pod deleted by force, node returns", target) as node:
            node.kill()
            self._delete_pod("--force")
            self._await_refusal(node)
            node.boot()

    def taint_dead_node(self, target: str) -> None:
        with self._fault("dead node, pod deleted by force, taint", target, may_lose=True) as node:
            node.kill()
            self._delete_pod("--force")
            self._await_refusal(node)
            node.declare_out_of_service()

    def annotate_volume(self, target: str) -> None:
        with self._fault("dead node, pod deleted by force, annotation", target, may_lose=True) as node:
            node.kill()
            self._delete_pod("--force")
            event = self._await_refusal(node)
            commands = re.findall(r"kubectl (annotate .*claim-from=[\w-]+)", event)
            check(commands, f"the event has no command: {event}")
            kubectl(*commands[0].split())

    def abandon_dead_node(self, target: str) -> None:
        with self._fault("dead node, pod deleted by force", target) as node:
            node.kill()
            self._delete_pod("--force")

    def cut_off(self, target: str, taint: bool) -> None:
        """The old server still has its client while the new one starts. After the taint, Kubernetes deletes the pod."""
        with self._fault(f"cut-off node, {'taint' if taint else 'pod deleted by force'}", target, may_lose=taint) as node:
            server = self.client.await_commits(1)
            with node.cut_off():
                if taint:
                    node.declare_out_of_service()
                else:
                    self._delete_pod("--force")
                self.client.await_commits(newer_than=server)
                check(node.processes("postgres"), "the old server has ended, so the two have not overlapped")
            until(lambda: not node.processes("postgres"), "the end of the old server")


@contextlib.contextmanager
def deployed(trial: Trial, storage_class: str) -> Iterator[Database]:
    """It starts on n1."""
    statefulset, others = shipped("postgres-volume.yaml")
    statefulset["spec"]["volumeClaimTemplates"][0]["spec"]["storageClassName"] = storage_class
    trial.cluster.schedule_on("n1")
    trial.namespace.apply(new("Secret", "postgres", stringData={"password": PASSWORD}), *others,
                          *trial.driver.volumes_for(trial.namespace, statefulset), statefulset)
    with trial.client("postgres") as client:
        trial.cluster.restore()
        yield Database(trial, client)


def is_readable_after_move(database: Database, target: str) -> bool:
    """Whether a file's text can be found in the bucket. Random bytes surround it, so that it is not compressed."""
    text = secrets.token_hex(16)
    database.namespace.shell(POD, f"(head -c 300000 /dev/urandom; echo {text}; head -c 300000 /dev/urandom) >/data/probe")
    database.move(target)
    database.namespace.shell(POD, f"grep -q {text} /data/probe")
    return database.trial.driver.bucket_contains(database.url, text)


def local(trial: Trial) -> None:
    """durability=local: moves and faults that must lose nothing"""
    with deployed(trial, "protofs-local") as database:
        check(is_readable_after_move(database, "n2"), "the search for plain text finds none in an unencrypted volume")
        for target in ("n1", "n1", "n3"):
            database.move(target)
        database.drain("n2")
        database.kill_daemon()
        database.drain_during_outage("n1")
        database.replace_driver()
        database.move("n3")
        database.reboot()
        database.wait_for_dead_node("n2")


def takeover(trial: Trial) -> None:
    """durability=local: take-overs, which lose what was not uploaded"""
    with deployed(trial, "protofs-local") as database:
        database.move("n2")  # uploads the new database
        database.annotate_volume("n3")
        database.taint_dead_node("n2")  # the old annotation must not allow this one
        database.cut_off("n1", taint=True)
        database.move("n2")


def cloud(trial: Trial) -> None:
    """durability=cloud: nothing may be lost"""
    with deployed(trial, "protofs-cloud") as database:
        database.move("n2")
        database.kill_daemon()
        database.drain("n1")
        database.abandon_dead_node("n3")
        database.cut_off("n1", taint=False)
        database.move("n3")


def encrypted(trial: Trial) -> None:
    """a volume with a passphrase"""
    with deployed(trial, "protofs-encrypted") as database:
        check(not is_readable_after_move(database, "n2"), "the bucket has plain text")
        database.kill_driver()
        database.move("n1")


def large(trial: Trial) -> None:
    """orderly moves of 1 GB"""
    with deployed(trial, "protofs-local") as database:
        query, row_size = database.client.query, 8000
        # With its WAL, the volume would be twice as large. An unlogged table survives only a clean shutdown.
        query("create unlogged table large (data bytea) with (autovacuum_enabled = off)")
        query("alter table large alter data set storage plain")
        query(f"insert into large select pg_read_binary_file('/dev/urandom', 0, {row_size}) "
              f"from generate_series(1, {LARGE_SIZE // row_size})")
        checksum = "select sum(hash_record(large)) from large"
        before = query(checksum)
        for target in ("n2", "n1"):
            database.move(target)
            start = time.monotonic()
            check_eq(query(checksum), before, "the table's checksum")
            print(f"  reading the whole table then took {time.monotonic() - start:.1f} s")
            check(trial.pause < LARGE_MOVE_SECONDS_MAX, f"the move took more than {LARGE_MOVE_SECONDS_MAX} s")
        check(sum(trial.driver.objects(database.url).values()) > LARGE_SIZE, "the volume is smaller than intended")
