"""The parts with postgres-volume.yaml: plain PostgreSQL on a volume of the driver."""

import contextlib
import re
import secrets
import time
from collections.abc import Iterator

import images
from api import Pod, kubectl, new, until
from client import PASSWORD, Client
from cluster import DRAIN, Node, bucket_outage
from driver import DAEMON, NODE_SERVICE, SUPERVISOR
from lib import check, check_eq, let_time_pass, run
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

    @contextlib.contextmanager
    def unnoticed(self, what: str) -> Iterator[Node]:
        """Neither PostgreSQL nor its client may see an error."""
        pod, node = self.namespace.ready_pod(POD), self._node()
        daemons, before = node.processes(*DAEMON), self.namespace.kubectl("logs", POD)
        with self.trial.fault(self.client, f"{node.name}: {what}", unnoticed=True):
            yield node
        self.client.query("checkpoint")
        log = self.namespace.kubectl("logs", POD).removeprefix(before)
        check_eq(re.findall(r"(?:WARNING|ERROR|FATAL|PANIC):.*", log), [], "PostgreSQL's errors")
        check_eq((self.namespace.ready_pod(POD), node.processes(*DAEMON)), (pod, daemons), "the pod and the node's daemons")

    def _delete_pod(self, *options: str) -> None:
        self.namespace.kubectl("delete", "pod", POD, "--wait=false", *options)

    def _await_refusal(self, holder: Node, advice: str = "") -> str:
        """The next pod must wait. Returns the event that names the holder, and contains ADVICE."""
        pod: Pod = until(lambda: next((pod for pod in self.namespace.pods() if pod.node not in ("", holder.name)), None), "the next pod")
        event = until(lambda: next((text for text in self.namespace.events(pod, "FailedMount")
                                    if advice in text and re.search(rf"\b{holder.name}\b", text)), None),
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
        with self._fault("drain, then power-off", target) as node:
            kubectl(*DRAIN, node.name)
            node.kill()

    def drain_during_outage(self, target: str) -> None:
        """The node is switched off as soon as the drain ends, as an autoscaler would do."""
        with self._fault("drain during a bucket outage, then power-off", target) as node:
            with contextlib.ExitStack() as after_outage, bucket_outage():
                self.client.await_commits()
                check_waits = after_outage.enter_context(self.cluster.draining(node))
                until(lambda: not node.processes("postgres"), "the end of PostgreSQL")
                check_waits()
            node.kill()

    def kill_daemon(self) -> None:
        with self._fault("the daemon is killed") as node:
            node.kill_process(*DAEMON)

    def kill_volume_pod(self) -> None:
        with self._fault("the volume's pod is killed") as node:
            node.kill_process(*SUPERVISOR)

    def kill_driver(self) -> None:
        with self.unnoticed("the driver is killed") as node:
            killed = set(node.processes(*NODE_SERVICE))
            node.kill_process(*NODE_SERVICE)
            until(lambda: set(node.processes(*NODE_SERVICE)) - killed, "the next driver")

    def reboot(self) -> None:
        with self._fault("the node dies and returns") as node:
            node.kill()
            node.boot()

    def reboot_during_drain(self, target: str) -> None:
        """The kubelet does not start an evicted pod again, so the driver has to create one for the release."""
        with self._fault("the node dies during a drain, and returns", target) as node:
            with contextlib.ExitStack() as after_outage, bucket_outage():
                self.client.await_commits()
                after_outage.enter_context(self.cluster.draining(node))
                until(lambda: not node.processes("postgres"), "the end of PostgreSQL")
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
            event = self._await_refusal(node, "claim-from")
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
        database.kill_daemon()
        database.wait_for_dead_node("n2")


def drain(trial: Trial) -> None:
    """durability=local: no drain loses a commit"""
    with deployed(trial, "protofs-local") as database:
        database.drain("n2")
        database.drain_during_outage("n3")
        with database.unnoticed("a disruption budget stops a drain") as node:
            trial.namespace.kubectl("create", "poddisruptionbudget", "postgres", "--selector=app=postgres", "--min-available=1")
            run(["kubectl", *DRAIN, node.name, "--timeout=10s"], ok=1)
            check_eq([pod.ready for pod in trial.driver.pods("volume") if pod.node == node.name], [False], "the volume's evicted pod")
            trial.namespace.kubectl("delete", "poddisruptionbudget", "postgres")
        database.move("n3")


def restart(trial: Trial) -> None:
    """durability=local: restarts of a node, and of a volume's pod"""
    with deployed(trial, "protofs-local") as database:
        database.reboot()
        database.kill_volume_pod()
        database.reboot_during_drain("n2")


def replace(trial: Trial) -> None:
    """PostgreSQL sees no error while the driver is replaced"""
    driver = trial.driver
    with deployed(trial, "protofs-local") as database:
        database.kill_driver()
        with database.unnoticed("the new driver cannot start") as node:
            driver.upgrade("--set=image.tag=missing")
            driver.namespace.kubectl("delete", "pods", "--selector=app.kubernetes.io/name=protofs-csi-node")
            until(lambda: not node.processes(*NODE_SERVICE), "the end of the driver")
            database.client.await_commits(100)
            driver.helm("rollback", "protofs", "--wait")
        with database.unnoticed("helm upgrade --wait"):
            driver.upgrade(f"--set=image.tag={images.NEXT_TAG}", "--wait")
            check_eq((driver.tags("node"), driver.tags("volume")), ({images.NEXT_TAG}, {images.TAG}), "the drivers and the volume")
        database.move("n1")
        check_eq(driver.tags("volume"), {images.NEXT_TAG}, "the volume's version with its next pod")


def upgrade(trial: Trial) -> None:
    """from the previous release, with a volume in use"""
    driver = trial.driver
    if not trial.old_tree:
        trial.skip("the upgrade from the previous release", "--from")
        return
    driver.uninstall()
    driver.install(driver.values | {"image": driver.values["image"] | {"tag": images.OLD_TAG},
                                    "storageClasses": {"protofs-encrypted": driver.values["storageClasses"]["protofs-encrypted"]},
                                    "node": {"stateDir": "/var/lib/protofs-csi-old"}}, trial.old_tree)
    with deployed(trial, "protofs-encrypted") as database:
        database.move("n2")  # leaves a released store of the old version
        with database.unnoticed("helm upgrade --wait"):
            driver.upgrade(f"--set=image.tag={images.TAG}", "--wait")
            check_eq((driver.tags("node"), driver.tags("volume")), ({images.TAG}, {images.OLD_TAG}), "the drivers and the volume")
        database.drain("n1")
        check_eq(driver.tags("volume"), {images.TAG}, "the volume's version with its next pod")
        database.move("n2")
    trial.namespace.kubectl("delete", "statefulsets", "--all")
    driver.await_no_volumes()
    driver.uninstall()
    driver.install(driver.values)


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
