#!/usr/bin/python3
"""
Kills, pauses, partitions, unmounts, promotes and replaces cluster members at random, while clients write and the
leader uploads. Each member has its own network namespace.

Each client appends numbered lines to its own file, with an fsync per line. After a failover, the new leader must
have every acknowledged line, once and in order. Other clients, on all members, increment the root under its lock: no
number may be acknowledged twice or skipped. At the end, all members and a clone of the bucket must be identical.
"""

import contextlib
import fcntl
import mmap
import os
import random
import signal
import threading

import part

os.environ.setdefault("PROTOFS", str(part.protofs()))

import cluster_lib  # noqa: E402: it reads the environment
import lib  # noqa: E402
from lan import Lan  # noqa: E402

SHORT_ROUNDS = 8
CLIENTS = 4
WRITER_WAIT_S = 120


class Client(threading.Thread):
    """Writes to the current leader, and records any data loss in LOST."""

    def __init__(self, cluster, number):
        super().__init__(daemon=True)
        self.cluster = cluster
        self.name = f"client{number}"
        self.acknowledged = 0  # lines
        self.begun = 0         # lines that were written, acknowledged or not
        self.ends = False
        self.lost = []

    def line(self, number):
        return f"{self.name} {number} {'x' * (number * 37 % 500)}\n".encode()

    def run(self):
        while not self.ends:
            for member in self.cluster.alive():
                with contextlib.suppress(OSError, AttributeError, ValueError):
                    if member.role() == "writer":
                        self.write_to(member)
            lib.let_time_pass(0.01, "the pace of the workload")

    def write_to(self, member):
        fd = os.open(member.in_mount(self.name), os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o644)
        try:
            data = os.pread(fd, 1 << 30, 0)
            os.fsync(fd)  # what is there, too, was perhaps never acknowledged
            # A read is short if the leader ends in the middle of it. Then the fsync has failed, and the next leader is checked.
            number, written = self.check(data, member)
            while not self.ends:
                self.begun = max(self.begun, number + 1)
                lib.write_all(fd, self.line(number)[written:])
                written = 0
                os.fsync(fd)
                number += 1
                self.acknowledged = number
        finally:
            with contextlib.suppress(OSError):
                os.close(fd)

    def check(self, data, member):
        """How many lines DATA has, and how many bytes of the next one."""
        at = count = 0
        while data.startswith(self.line(count), at):
            at += len(self.line(count))
            count += 1
        # The kernel splits a write at the end of a page, so the first piece of one that has failed can be there alone.
        is_split = count < self.begun and len(data) % mmap.PAGESIZE == 0 and self.line(count).startswith(data[at:])
        if (at != len(data) and not is_split) or count < self.acknowledged or count > self.begun:
            self.lost.append(f"{self.name} on {member.name}: {count} lines and {len(data) - at} bytes more, of "
                             f"{self.acknowledged} acknowledged and {self.begun} written")
            self.ends = True
        return count, len(data) - at


class Counter(threading.Thread):
    """Increments the number in the root's atom, through any member."""

    def __init__(self, cluster, acknowledged):
        super().__init__(daemon=True)
        self.cluster, self.acknowledged = cluster, acknowledged
        self.ends = False
        self.lost = []

    def run(self):
        while not self.ends:
            with contextlib.suppress(OSError, IndexError), contextlib.ExitStack() as opened:
                # Opens relative to DIRECTORY. After a restart, a path would lead to a new mount, on which the lock is not held.
                def opened_in(directory, name, flags=os.O_RDONLY):
                    descriptor = os.open(name, flags, dir_fd=directory)
                    opened.callback(os.close, descriptor)
                    return descriptor
                space = opened_in(None, random.choice(self.cluster.alive()) / "space")
                segment = lib.new_uuid()
                self.count(space, opened_in(space, "space_root.lock"), segment,
                           opened_in(space, segment, os.O_WRONLY | os.O_CREAT | os.O_APPEND))
            lib.let_time_pass(0.05, "the pace of the workload")

    def count(self, space, lock, segment, atoms):
        def opener(name, flags):
            return os.open(name, flags, dir_fd=space)
        for offset in range(0, 50 * 17, 17):
            lib.let_time_pass(0.02, "the pace of the workload")
            fcntl.flock(lock, fcntl.LOCK_EX)
            with open("space_root", "rb", opener=opener) as file:
                root = lib.Pointer.of_json(file.read())
            with open(root.segment, "rb", opener=opener) as file:
                number = int(os.pread(file.fileno(), 8, root.offset + 9)) + 1
            os.write(atoms, lib.frame(b"%08d" % number))
            os.fsync(atoms)
            with open(f"space_root.{segment}.tmp", "wb", buffering=0, opener=opener) as file:
                file.write(lib.Pointer(segment, offset).json())
            os.rename(f"space_root.{segment}.tmp", "space_root", src_dir_fd=space, dst_dir_fd=space)
            if number in self.acknowledged:
                self.lost.append(f"the number {number} was acknowledged twice")
            self.acknowledged.add(number)
            fcntl.flock(lock, fcntl.LOCK_UN)


class Garbage(threading.Thread):
    """Overwrites large files, so that sweeps remove segments meanwhile."""

    def __init__(self, cluster):
        super().__init__(daemon=True)
        self.cluster = cluster
        self.ends = False
        self.lost = []

    def run(self):
        while not self.ends:
            for member in self.cluster.alive():
                with contextlib.suppress(OSError, AttributeError, ValueError):
                    if member.role() == "writer":
                        lib.write(member.in_mount(f"garbage{random.randrange(3)}"), bytes(2 << 20), sync=True)
            lib.let_time_pass(0.3, "the pace of the workload")


def disturb(report, cluster):
    """Injects one fault, and heals it."""
    chance = report.random
    kind = chance.choice(["kill the leader", "kill the leader", "kill one", "kill all", "stop the leader", "stop one",
                          "stop two", "cut off the leader", "cut off the leader", "cut off one", "unmount the leader",
                          "silence the leader", "deafen the leader", "split two", "burn one", "promote one"])
    members = list(cluster.members)
    chance.shuffle(members)
    if "the leader" in kind:
        members = [cluster.leader()]
    victims = members if "all" in kind else members[:2 if "two" in kind else 1]
    report.injected(kind)
    print(f"{kind}: {', '.join(member.name for member in victims)}", flush=True)
    for member in victims:
        if kind.startswith("kill"):
            member.kill9()
        elif kind.startswith("stop"):
            os.kill(member.mount.pid, signal.SIGSTOP)
        elif kind.startswith("cut"):
            cluster.network.isolated = set(victims)
        elif kind.startswith("silence"):
            cluster.network.blocked = {(member, other) for other in cluster.members}
        elif kind.startswith("deafen"):
            cluster.network.blocked = {(other, member) for other in cluster.members}
        elif kind.startswith("split"):
            cluster.network.blocked = {tuple(victims), tuple(victims[::-1])}
        elif kind.startswith("promote"):
            cluster.elect(member)
        elif kind.startswith("burn"):
            cluster.wait_in_sync(votes_only=True)  # a majority must be left
            cluster.replace(member)
            cluster.wait_in_sync(votes_only=True)
            return
        else:
            member.mount.terminate()
    lib.let_time_pass(chance.choice([0, 0.5, 2, 5]), "the length of the fault")
    for member in victims:
        if kind.startswith("stop"):
            os.kill(member.mount.pid, signal.SIGCONT)
    cluster.network.isolated, cluster.network.blocked = set(), set()
    # A member mounts after a few seconds even without a majority.
    for member in victims:
        if not member.alive():
            member.start()


def check_roots(mnt, acknowledged):
    """Root N must hold the number N - 1."""
    count = int(os.path.basename(os.readlink(mnt / "roots/current")))
    numbers = [int(lib.read(mnt / f"atoms/{lib.Pointer.of_json(lib.read(mnt / f'roots/{n}'))}"))
               for n in range(1, count + 1)]
    lib.check_eq(numbers, list(range(count)), "the numbers of all roots")
    lib.check(acknowledged <= set(numbers), f"{max(acknowledged)} was acknowledged, and {count - 1} is the newest")


def check_cloud(cluster, url):
    leader = cluster.leader()
    lib.write(leader / ".ctl/flush", b"1", flags=os.O_WRONLY)
    with lib.Store(init=False) as clone:
        lib.protofs("clone", url, clone)
        with clone.mount() as mnt:
            lib.check_eq(cluster_lib.picture(mnt), cluster_lib.picture(leader), "the files in the cloud")
            lib.check_eq(lib.read(mnt / "space/space_root"), lib.read(leader / "space/space_root"),
                         "the root in the cloud")


def random_troubles(report, cluster):
    rounds = 0
    while rounds < SHORT_ROUNDS if report.short else report.seconds_left() > 0:
        yield lambda: disturb(report, cluster)
        rounds += 1


def work(report, cluster, troubles):
    """Calls each of TROUBLES while the clients write, and checks what was acknowledged."""
    counted = {0}
    first = lib.Pointer(lib.new_uuid(), 0)  # by files alone, since the daemon may have another version
    lib.append(cluster.leader() / f".protofs/space/{first.segment}", lib.frame(b"%08d" % 0))
    lib.publish(cluster.leader(), first)
    lib.write(cluster.leader() / ".ctl/flush", b"1", flags=os.O_WRONLY)
    clients = [Client(cluster, n) for n in range(CLIENTS)]
    threads = [*clients, Counter(cluster, counted), Counter(cluster, counted), Garbage(cluster)]
    for thread in threads:
        thread.start()
    rounds = 0
    for trouble in troubles:
        lines, roots = sum(client.acknowledged for client in clients), len(counted)
        lib.wait_for(lambda: any(thread.lost for thread in threads) or len(counted) > roots + 2 and
                     sum(client.acknowledged for client in clients) > lines + 20, "clients that write")
        if any(thread.lost for thread in threads):
            break
        trouble()
        rounds += 1
    for thread in threads:
        thread.ends = True
    for thread in threads:
        thread.join(WRITER_WAIT_S)
    cluster.wait_in_sync()
    cluster_lib.wait_same(cluster.members)
    for client in clients:
        client.check(lib.read(cluster.leader() / client.name), cluster.leader())
        report.tried("lines with an fsync each", client.acknowledged)
    for text in (text for thread in threads for text in thread.lost):
        report.lost()
        report.fail(f"{text}; --seed {report.seed}")
    check_roots(cluster.leader(), counted)
    report.tried("roots", len(counted))
    report.tried("troubles", rounds)


def main(report):
    lib.rng.seed(report.seed)
    try:
        lan = Lan(rejects=report.random.random() < 0.25)
    except lib.Skip as reason:
        raise part.Skip(reason) from None
    with lib.temporary_dir() as top, lib.Store("--cloud", f"file://{top}/bucket") as first:
        with cluster_lib.Cluster(report.random.choice([3, 3, 5]), "upload_interval=200ms", "bucket_keep=60s", network=lan,
                                 first_at=first.dir, etcd=report.random.random() < 0.5) as cluster:
            work(report, cluster, random_troubles(report, cluster))
            check_cloud(cluster, f"file://{top}/bucket")


if __name__ == "__main__":
    part.run(main, "a cluster loses members, and nothing that was acknowledged")
