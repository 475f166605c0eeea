#!/usr/bin/python3
"""
Three members run PostgreSQL under `protofs run`, each with its own network namespace and tmpfs, and suffer one fault after
another. A client of each member commits whenever it can.

No acknowledged commit may be lost or out of order, and after each fault exactly one server must run and commit. The report
says how long a sound majority was without a leader, and without a commit. A busy machine lengthens both, so they are
judged only with --leaderless-max.
"""

import contextlib
import os
import re
import signal
import statistics
import threading
import time
from collections import defaultdict, namedtuple

import part

os.environ.setdefault("PROTOFS", str(part.protofs()))

import cluster_lib  # noqa: E402: it reads the environment
import lib  # noqa: E402
import run_lib  # noqa: E402
import unpacked  # noqa: E402
from lan import Lan  # noqa: E402
from lib import PATIENCE, let_time_pass, run, wait_for  # noqa: E402
from workloads.failover import SCHEMA, Observers, connected  # noqa: E402

DISK_SIZE = "400M"
SERVER = f"""rm -f "$1/postmaster.pid"
exec "$0" -D "$1" -h '*' {run_lib.POSTGRES_ISOLATED} --shared_buffers=8MB --min_wal_size=2MB --max_wal_size=8MB"""


class Machines(cluster_lib.Cluster):
    """Each member has a .disk of its own, and later a .supervisor."""

    def add(self, *_):
        disk = f"{self.base}/disk{len(self.members)}"
        os.mkdir(disk)
        run(["mount", "-t", "tmpfs", "-o", f"size={DISK_SIZE}", "tmpfs", disk])
        super().add(f"{disk}/store").disk = disk


# ---- Faults: context managers that inject one into VICTIM, and heal it ------------------------------

def restart(member):
    """Restarts the member as a service manager would."""
    if not member.alive():
        member.start()
    if member.supervisor.process.poll() is not None:
        with member.on_its_machine():
            member.supervisor.start()


def killing(*steps):
    @contextlib.contextmanager
    def fault(cluster, victim):
        for step in steps:
            step(victim)
        yield
        restart(victim)
    return fault


def daemon(member):
    member.kill9()


def everything(member):
    os.kill(member.mount.pid, signal.SIGKILL)
    member.supervisor.kill_all()
    member.kill9()


def supervisor_and_keeper(member):
    member.supervisor.kill_with_keeper()


def postmaster(member):
    run_lib.signal_all(member.supervisor.family()[2:3], signal.SIGKILL)


def pausing(whole_machine):
    @contextlib.contextmanager
    def fault(cluster, victim):
        pids = [victim.mount.pid, *(victim.supervisor.family() if whole_machine else [])]
        run_lib.signal_all(pids, signal.SIGSTOP)
        try:
            yield
        finally:
            run_lib.signal_all(pids[::-1], signal.SIGCONT)  # the server gets a head start
    return fault


def blocking(sent, received, etcd_too=False):
    @contextlib.contextmanager
    def fault(cluster, victim):
        cluster.network.blocked = {pair for other in cluster.members
                                   for pair in [(victim, other)] * sent + [(other, victim)] * received}
        if etcd_too and cluster.etcd:
            with victim.on_its_machine():
                run(["nft", f"add rule ip faults in ip saddr {Lan.host} tcp sport {cluster.etcd.ports[0]} drop"])
                run(["nft", "add chain ip faults out { type filter hook output priority 0; }; "
                            f"add rule ip faults out ip daddr {Lan.host} tcp dport {cluster.etcd.ports[0]} drop"])
        yield
        cluster.network.blocked = set()
    return fault


@contextlib.contextmanager
def fill_disk(cluster, victim):
    """Also takes what garbage collection frees, or a leader would rightly stay."""
    healed = threading.Event()

    def fill(fd):
        for size in 16 << 20, 1 << 20, 4096:
            with contextlib.suppress(OSError):
                while True:
                    os.posix_fallocate(fd, os.fstat(fd).st_size, size)

    def keep_full(fd):
        while not healed.wait(1):
            fill(fd)
    with open(f"{victim.disk}/filler", "wb") as filler:
        fill(filler.fileno())
        thread = threading.Thread(target=keep_full, args=(filler.fileno(),))
        thread.start()
        try:
            yield
        finally:
            healed.set()
            thread.join()
    os.unlink(filler.name)


@contextlib.contextmanager
def hand_over(cluster, victim):
    successor = lib.rng.choice([member for member in cluster.members if member is not victim])
    wait_for(lambda: lib.protofs("cluster", "promote", successor, ok=None).code == 0, "the handover")
    yield


@contextlib.contextmanager
def kill_all(cluster, victim):
    for member in cluster.members:
        everything(member)
    restart(victim)
    yield
    for member in cluster.members:
        restart(member)


@contextlib.contextmanager
def stop_etcd(cluster, victim):
    cluster.etcd.stop()
    yield
    cluster.etcd.start()


# A fault lasts UNTIL_FAILOVER, or for a random time of at most so many seconds. SOUND says whose answers count meanwhile.
UNTIL_FAILOVER = None
Fault = namedtuple("Fault", "inject victim seconds sound", defaults=("leader", UNTIL_FAILOVER, "others"))
FAULTS = {
    "kill the leader's machine": Fault(killing(everything)),
    "kill the leader's daemon": Fault(killing(daemon)),
    "kill the leader's supervisor and daemon": Fault(killing(supervisor_and_keeper, daemon), seconds=0),
    "kill the leader's supervisor": Fault(killing(supervisor_and_keeper), seconds=0, sound="all"),
    "kill the postmaster": Fault(killing(postmaster), seconds=0, sound="all"),
    "kill all machines": Fault(kill_all, seconds=0, sound="no majority"),
    "stop the leader's daemon": Fault(killing(lambda member: member.mount.terminate())),
    "hand over": Fault(hand_over, sound="all", seconds=0),
    "cut off the leader": Fault(blocking(True, True, etcd_too=True)),
    "cut off the leader briefly": Fault(blocking(True, True, etcd_too=True), seconds=3),
    "drop what the leader sends its peers": Fault(blocking(True, False)),
    "drop what the leader gets from its peers": Fault(blocking(False, True)),
    "pause the leader's machine": Fault(pausing(True)),
    "pause the leader's daemon briefly": Fault(pausing(False), seconds=3),
    "fill the leader's disk": Fault(fill_disk),
    "kill a follower's machine": Fault(killing(everything), "follower", 1),
    "cut off a follower": Fault(blocking(True, True, etcd_too=True), "follower", 4),
    "fill a follower's disk": Fault(fill_disk, "follower", 2),
    "stop etcd": Fault(stop_etcd, seconds=4, sound="all"),
}
SHORT = {"embedded": ["kill the leader's supervisor and daemon", "cut off the leader", "hand over"],
         "etcd": ["kill the leader's machine", "pause the leader's machine", "stop the leader's daemon"]}


# ---- Measuring --------------------------------------------------------------------------------------

def longest_gap(start, times, end):
    times = [start, *sorted(when for when in times if start < when < end), end]
    return max(after - before for before, after in zip(times, times[1:]))


def settle(cluster, observers):
    """Waits until all members are in sync, and one server runs and commits. Returns its member."""
    cluster.wait_in_sync(votes_only=True)
    since = time.monotonic()

    def only_server():
        running = [member for member in cluster.members if len(member.supervisor.family()) > 1]
        return len(running) == 1 and observers.committed_since(since, running)
    return wait_for(only_server, "exactly one server runs, and commits", interval=0.05)


def measure_outage(report, cluster, observers, fault):
    """Returns for how many seconds the sound members were without a leader, and without a commit."""
    leader = settle(cluster, observers)
    victim = leader if fault.victim == "leader" else report.random.choice([one for one in cluster.members if one is not leader])
    sound = [member for member in cluster.members if member is not victim or fault.sound == "all"]
    start = time.monotonic()
    with fault.inject(cluster, victim):
        if fault.seconds is UNTIL_FAILOVER:
            wait_for(lambda: observers.committed_since(start, sound), "another member commits", interval=0.05)
        else:
            let_time_pass(report.random.uniform(0, fault.seconds), "the length of the fault")
        healed = time.monotonic()
    settle(cluster, observers)
    end = time.monotonic()
    if fault.sound == "no majority":
        start = healed
    # A victim leads for as long as it commits: a disk that was filled has a reserve.
    commits = [commit.acknowledged for commit in observers.commits]
    leads = [when for when, member in observers.leaders if member in sound or when > healed]
    return longest_gap(start, leads + commits, end), longest_gap(start, commits, end)


def check_commits(report, leader, observers, where):
    with connected(leader, PATIENCE) as connection:
        stored = set(connection.query("select n || ' ' || token from commits"))
        gaps, = connection.query("select (select n from counter) - count(*) from commits")
    lost = [commit.token for commit in observers.commits if f"{commit.number} {commit.token}" not in stored]
    report.tried("commits", len(observers.commits))
    report.lost(len(lost))
    for what, found in ("lost commits", lost), ("commits out of order", observers.out_of_order()), ("missing rows", int(gaps)):
        if found:
            report.fail(f"{where}: {what}: {lib.short(found)}")


def summarize(report, outages, where):
    report.note(f"{where}: seconds without a leader, and without a commit (median, longest)")
    for name, pairs in [*sorted(outages.items()), ("all faults", sum(outages.values(), []))]:
        figures = "   ".join(f"{statistics.median(column):5.1f} {max(column):5.1f}" for column in zip(*pairs))
        report.note(f"  {len(pairs):4} {name:42} {figures}")


# ---- A run ------------------------------------------------------------------------------------------

def fault_names(report, coordinator):
    """Cycles through all faults in random order."""
    if report.short and not report.args.faults:
        yield from SHORT[coordinator]
        return
    names = [name for name in FAULTS if (coordinator == "etcd" or "etcd" not in name) and re.search(report.args.only, name)]
    deck, count = [], 0
    until = time.monotonic() + report.seconds_left() / (2 if coordinator == "embedded" and not report.args.coordinator else 1)
    while names and (count < report.args.faults if report.args.faults else time.monotonic() < until):
        deck = deck or report.random.sample(names, len(names))
        count += 1
        yield deck.pop()


def start_servers(cluster, stack):
    programs, leader = unpacked.postgres_bin(), cluster.leader()
    run_lib.prepare_for_postgres(cluster)
    run(["install", "-d", "-o", "nobody", "-m", "700", leader / "pg"])
    as_nobody = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"]
    run([*as_nobody, f"{programs}/initdb", "--no-sync", "--no-locale", "--wal-segsize=1", "--data-checksums", leader / "pg"], cwd="/")
    run([*as_nobody, f"{programs}/postgres", "--single", "-D", leader / "pg", "postgres"], input=SCHEMA, cwd="/")
    lib.append(leader / "pg/pg_hba.conf", f"host all all {Lan.host}/32 trust\n".encode())
    lib.write(leader / ".ctl/sync", b"1", flags=os.O_WRONLY)
    for member in cluster.members:
        with member.on_its_machine():
            member.supervisor = stack.enter_context(run_lib.Supervisor(
                "--user=nobody", "--stop-signal=INT", member, "--", "sh", "-c", SERVER, f"{programs}/postgres", member / "pg"))


def run_with(report, coordinator):
    where = f"--coordinator {coordinator} --seed {report.seed}"
    outages = defaultdict(list)
    with contextlib.ExitStack() as stack:
        stack.callback(lambda: outages and summarize(report, outages, where))
        cluster = stack.enter_context(Machines(3, "allow_other", "http=*:9100", "http_public", network=Lan(), etcd=coordinator == "etcd"))
        start_servers(cluster, stack)
        with Observers(cluster.members) as observers:
            for number, name in enumerate(fault_names(report, coordinator), 1):
                print(f"{number:4} {name}: ", end="", flush=True)
                leaderless, unserved = measure_outage(report, cluster, observers, FAULTS[name])
                print(f"{leaderless:.1f} s without a leader, {unserved:.1f} s without a commit", flush=True)
                report.injected(f"{name} ({coordinator})")
                outages[name].append((leaderless, unserved))
                if leaderless > report.args.leaderless_max:
                    report.fail(f"{where}: fault {number}, {name}: {leaderless:.1f} s without a leader")
            leader = settle(cluster, observers)
        check_commits(report, leader, observers, where)


def main(report):
    if os.geteuid() != 0 or not unpacked.postgres_bin():
        raise part.Skip("it needs PostgreSQL (./dev deps postgres), and root")
    lib.rng.seed(report.seed)
    try:
        for coordinator in [report.args.coordinator] if report.args.coordinator else SHORT:
            run_with(report, coordinator)
    except lib.Skip as reason:
        raise part.Skip(reason) from None


def add_arguments(parser):
    parser.add_argument("--coordinator", choices=SHORT, help="default: one after the other")
    parser.add_argument("--faults", type=int, default=0, metavar="N", help="so many with each coordinator, instead of --seconds")
    parser.add_argument("--only", default="", metavar="REGEX", help="with --faults or --seconds: those whose name matches")
    parser.add_argument("--leaderless-max", type=float, default=float("inf"), metavar="SECONDS",
                        help="fail if a sound majority is without a leader for longer")


if __name__ == "__main__":
    part.run(main, "PostgreSQL under protofs run fails over, and loses no commit", add_arguments)
