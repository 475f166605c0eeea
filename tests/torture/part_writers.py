#!/usr/bin/python3
"""
Programs on three members with writers=any share files, while the members suffer one fault after another. Each member has its own
network namespace and tmpfs.

The history of each file must be linearizable (workloads/writers.py), except that a read may see a running change early. After each
fault, every member must change every file again. A call may fail only as the manual says.
"""

import contextlib
import json
import os
import re
import signal
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

import part
from part_failover import Machines, fill_disk, hand_over, stop_etcd

import cluster_lib
import lib
import nfs_lib
from lan import Lan
from lib import PATIENCE, let_time_pass, wait_for
from workloads.writers import PAUSE_S, Clients, Error

LOCK_TIMEOUT_S = 10  # a member that is silent for so long can lose its locks
GUEST_PAUSE_S = 1.0  # the guest has one processor, and slow system calls
Injection = Callable[[Any, Any], contextlib.AbstractContextManager[None]]


# ---- Faults: context managers that inject one into VICTIM, and heal it ------------------------------

@contextlib.contextmanager
def kill(cluster: Any, victim: Any) -> Iterator[None]:
    victim.kill9()
    yield
    victim.start()


@contextlib.contextmanager
def stop(cluster: Any, victim: Any) -> Iterator[None]:
    victim.mount.terminate()
    yield
    victim.start()


@contextlib.contextmanager
def kill_all(cluster: Any, victim: Any) -> Iterator[None]:
    for member in cluster.members:
        os.kill(member.mount.pid, signal.SIGKILL)
    for member in cluster.members:
        member.kill9()
    yield
    for member in cluster.members:
        member.start()


@contextlib.contextmanager
def pause(cluster: Any, victim: Any) -> Iterator[None]:
    os.kill(victim.mount.pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(victim.mount.pid, signal.SIGCONT)


def dropping(sent: bool, received: bool) -> Injection:
    """Packets go to a hardware address that nobody has, since the guest's kernel has no nftables for IPv4. Both ways: etcd's too."""
    @contextlib.contextmanager
    def fault(cluster: Any, victim: Any) -> Iterator[None]:
        addresses = {member: address for member, (_, address) in cluster.network.hosts.items()}
        others = [member for member in cluster.members if member is not victim]
        ways = [(victim, addresses[other]) for other in others if sent] + [(other, addresses[victim]) for other in others if received]
        ways += [(victim, Lan.host)] * (sent and received)

        def neighbours(command: str, *arguments: str) -> None:
            for sender, address in ways:
                with sender.on_its_machine():
                    lib.run([lib.have("ip"), "neighbour", command, address, "dev", "eth0", *arguments])
        neighbours("replace", "lladdr", "02:00:00:00:00:00", "nud", "permanent")
        yield
        neighbours("delete")
    return fault


@dataclass(frozen=True)
class Fault:
    """Without SECONDS, it lasts until the other members have changed the files; with OUTLASTS_LOCKS, also the locked ones."""
    inject: Injection
    victim: str = "leader"
    seconds: float | None = None  # at most
    outlasts_locks: bool = False


cut_off = dropping(True, True)
FAULTS = {
    "kill the leader": Fault(kill),
    "kill the leader briefly": Fault(kill, seconds=0),
    "stop the leader": Fault(stop),
    "kill all": Fault(kill_all, seconds=0),
    "hand over": Fault(hand_over, seconds=0),
    "cut off the leader": Fault(cut_off),
    "cut off the leader briefly": Fault(cut_off, seconds=3),
    "drop what the leader sends": Fault(dropping(True, False)),
    "drop what the leader gets": Fault(dropping(False, True)),
    "pause the leader": Fault(pause),
    "pause the leader until it loses its locks": Fault(pause, outlasts_locks=True),
    "fill the leader's disk": Fault(fill_disk, seconds=6),
    "kill a follower": Fault(kill, "follower"),
    "pause a follower": Fault(pause, "follower"),
    "cut off a follower until it loses its locks": Fault(cut_off, "follower", outlasts_locks=True),
    "fill a follower's disk": Fault(fill_disk, "follower", 4),
    "stop etcd": Fault(stop_etcd, seconds=4),
}
SHORT = {"embedded": ["kill the leader", "cut off the leader", "fill a follower's disk"], "etcd": ["pause the leader", "hand over"]}


def is_excused(error: Error, fault: Fault, victim: Any, seconds: float) -> bool:
    """SECONDS: how long the fault and the recovery took."""
    if fault.inject is kill_all or fault.inject in (kill, stop) and error.client == name_of(victim):
        return True
    if error.code == "ENOSPC":
        return fault.inject is fill_disk
    return error.code == "EIO" and error.client == name_of(victim) and seconds >= LOCK_TIMEOUT_S


# ---- A run ------------------------------------------------------------------------------------------

def name_of(member: Any) -> str:
    return str(member.name.replace(" ", ""))


def wait_changes(clients: Clients, members: list[Any], with_locks: bool = True) -> None:
    since, names = time.monotonic(), [name_of(member) for member in members]
    try:
        wait_for(lambda: not clients.idle_since(since, names, with_locks), "each client changes each file")
    except lib.Failure as failure:
        failure.add_note(f"idle: {clients.idle_since(since, names, with_locks)}\nthe last errors: {clients.errors[-5:]}")
        raise


def suffer(report: part.Report, cluster: Any, clients: Clients, fault: Fault) -> tuple[bool, Counter[str]]:
    """Returns whether there was an election, and the errors that the fault does not excuse."""
    leader = cluster.leader()
    term = wait_for(leader.state, "the leader's state")["term"]
    victim = leader if fault.victim == "leader" else report.random.choice([one for one in cluster.members if one is not leader])
    start = time.monotonic()
    with fault.inject(cluster, victim):
        if fault.seconds is None:
            wait_changes(clients, [member for member in cluster.members if member is not victim], fault.outlasts_locks)
        else:
            let_time_pass(report.random.uniform(fault.seconds / 2, fault.seconds), "the length of the fault")
    cluster.wait_in_sync(votes_only=True)
    if cluster.etcd:
        cluster.wait_failover_ready()
    wait_changes(clients, cluster.members)
    errors, clients.errors = clients.errors, []
    seconds = time.monotonic() - start
    print(f"{victim.name}, from {start:.3f} for {seconds:.1f} s, {len(errors)} errors", flush=True)
    return (wait_for(cluster.leader().state, "the leader's state")["term"] != term,
            Counter(f"{error.client}: {error.what}: {error.code}" for error in errors if not is_excused(error, fault, victim, seconds)))


def fault_names(report: part.Report, coordinator: str, share: float, failovers: list[str]) -> Iterator[str]:
    """Cycles through all faults in random order, for a SHARE of the remaining time, and until FAILOVERS is long enough."""
    if report.short and not report.args.failovers:
        yield from SHORT[coordinator]
        return
    names = [name for name in FAULTS if (coordinator == "etcd" or "etcd" not in name) and re.search(report.args.only, name)]
    deck: list[str] = []
    until = time.monotonic() + report.seconds_left() * share
    while names and (len(failovers) < report.args.failovers or time.monotonic() < until):
        deck = deck or report.random.sample(names, len(names))
        yield deck.pop()


def run_with(report: part.Report, coordinator: str, share: float) -> None:
    where = f"--coordinator {coordinator} --seed {report.seed}, on Linux {os.uname().release}"
    failovers: list[str] = []
    with Machines(3, "writers=any", "spin=0", network=Lan(), etcd=coordinator == "etcd") as cluster:
        with Clients({name_of(member): member / "shared" for member in cluster.members}, report.seed, report.args.pause) as clients:
            wait_changes(clients, cluster.members)
            for number, name in enumerate(fault_names(report, coordinator, share, failovers), 1):
                print(f"{number:4} {name}: ", end="", flush=True)
                elected, errors = suffer(report, cluster, clients, FAULTS[name])
                report.injected(f"{name} ({coordinator})")
                failovers += [name] * elected
                if errors:
                    report.fail(f"{where}: fault {number}, {name}: unexpected errors: {dict(errors)}")
            clients.stop(PATIENCE)
        report.tried("failovers", len(failovers))
        report.tried("calls", sum(map(len, clients.calls.values())))
        for violation in clients.violations(report.args.strict):
            report.fail(f"{where}: {violation}")
        cluster_lib.wait_same(cluster.members)


def run_in_guest(report: part.Report) -> None:
    """Runs this part under user-mode-linux, and takes over its report."""
    # Each system call of the guest switches between two processes of the host, which is several times faster on one processor.
    processors = sorted(os.sched_getaffinity(0))
    os.sched_setaffinity(0, [processors[report.seed % len(processors)]])
    with lib.temporary_dir() as top:
        arguments = [f"--seed={report.seed}", f"--pause={GUEST_PAUSE_S}", *(word for word in sys.argv[1:] if word != "--guest")]
        lib.write(f"{top}/arguments", "".join(f"{word}\n" for word in [sys.executable, "-B", __file__, *arguments]).encode())
        guest = ["quiet", f"PROTOFS={lib.PROTOFS}", f"TEST_PATIENCE={PATIENCE:.0f}", f"GUEST_OUT={top}", f"init={lib.HERE}/guests/part.sh"]
        with nfs_lib.user_mode_linux("1500M", guest, f"{top}/console") as kernel, open(f"{top}/console", errors="replace") as console:
            def has_ended() -> bool:
                ended = os.path.exists(f"{top}/ended") or kernel.poll() is not None
                print(console.read(), end="", flush=True)
                return ended
            wait_for(has_ended, "the guest", float("inf"))
            report.include(json.loads(lib.read(f"{top}/report.json")))


def main(report: part.Report) -> None:
    if os.geteuid() != 0:
        raise part.Skip("it needs root")
    lib.rng.seed(report.seed)
    coordinators = [report.args.coordinator] if report.args.coordinator else list(SHORT)
    try:
        if report.args.guest:
            run_in_guest(report)
            return
        for number, coordinator in enumerate(coordinators):
            run_with(report, coordinator, 1 / (len(coordinators) - number))
    except lib.Skip as reason:
        raise part.Skip(reason) from None


def add_arguments(parser: Any) -> None:
    parser.add_argument("--coordinator", choices=SHORT, help="default: one after the other")
    parser.add_argument("--failovers", type=int, default=0, metavar="N", help="at least so many with each coordinator")
    parser.add_argument("--only", default="", metavar="REGEX", help="with --failovers or --seconds: the faults whose name matches")
    parser.add_argument("--pause", type=float, default=PAUSE_S, metavar="SECONDS", help="between a client's calls, at most")
    parser.add_argument("--strict", action="store_true", help="also fail if one member sees a running change, and then another does not")
    parser.add_argument("--guest", action="store_true", help="run under user-mode-linux, which is Linux 6.1 on Debian 12")


if __name__ == "__main__":
    part.run(main, "all members write through faults, and the history is linearizable", add_arguments)
