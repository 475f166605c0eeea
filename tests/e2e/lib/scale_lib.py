"""
The tasks of a large filesystem's life, and what each costs. e2e.scale compares the counts at two small sizes, and
`./dev bench scale` reports the times at the full size.
"""
import array
import contextlib
import json
import os
import resource
import time
import urllib.request
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from cluster_lib import Cluster, free_port
from lib import (MIB, Mount, Store, check, check_eq, close_dead, has_work, let_time_pass, protofs, read, read_text, remove_tree,
                 wait_for, write, write_all)
from s3_fault_server import FaultServer

TIMEOUT_S = 3600  # of one task
SAMPLE = "d1/f0"  # a file that every such filesystem has
PIECE_SIZE = 4 * MIB


@dataclass(frozen=True)
class Cost:
    """All but SECONDS include the background work that a task leaves, if it was awaited."""
    task: str
    seconds: float
    cpu_seconds: float  # of daemons and commands
    requests: int
    uploaded: int
    downloaded: int
    data_reads: int     # GETs of segments; the uploader may read a manifest at any time
    read: int           # bytes, by the daemons, from their disks; one that holds a key tells only root
    memory: int         # the peak of the largest daemon


def cpu_seconds(pid: int) -> float:
    return sum(map(int, read_text(f"/proc/{pid}/stat").rpartition(")")[2].split()[11:13])) / os.sysconf("SC_CLK_TCK")


class Meter:
    """Passes the cost of each task to REPORT. Background work counts as done after QUIET_S without any."""

    def __init__(self, server: FaultServer, report: Callable[[Cost], None], quiet_s: float) -> None:
        self.server, self.report, self.quiet_s = server, report, quiet_s
        self.mounts: list[Mount] = []

    def _pids(self) -> list[int]:
        return [mount.pid for mount in self.mounts if mount.daemon]

    def _cpu_seconds(self) -> float:
        return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) + sum(map(cpu_seconds, self._pids()))

    def _bytes_read(self) -> dict[int, int]:
        return {pid: int(read_text(f"/proc/{pid}/io").split()[1]) for pid in self._pids() if os.access(f"/proc/{pid}/io", os.R_OK)}

    def settle(self) -> None:
        def is_quiet() -> bool:
            mark, cpu, busy = self.server.mark(), self._cpu_seconds(), 0
            for _ in range(10):
                let_time_pass(self.quiet_s / 10, "between samples")
                busy += any(map(has_work, self._pids()))
                if busy > 4 or self.server.mark() > mark or self._cpu_seconds() - cpu > 0.025 + self.quiet_s / 20:
                    return False
            return all(one.status for one in self.server.seen[-1:])
        wait_for(is_quiet, "the end of the background work", TIMEOUT_S, interval=0)

    @contextlib.contextmanager
    def task(self, name: str, settle: bool = False) -> Iterator[None]:
        read_before = self._bytes_read()
        for pid in read_before:
            write(f"/proc/{pid}/clear_refs", b"5")  # resets the peak
        mark, cpu, start = self.server.mark(), self._cpu_seconds(), time.monotonic()
        yield
        seconds = time.monotonic() - start
        if settle:
            self.settle()
        seen = self.server.seen[mark:]
        self.report(Cost(name, seconds, self._cpu_seconds() - cpu, len(seen), sum(one.received for one in seen),
                         sum(one.sent for one in seen if one.kind == "GET"), self.server.count("GET", "*wal/*", mark),
                         sum(size - read_before.get(pid, 0) for pid, size in self._bytes_read().items()),
                         max((mount.daemon.memory()[1] for mount in self.mounts if mount.daemon), default=0)))


def pieces(number: int, size: int) -> Iterator[bytearray]:
    """The contents of file NUMBER. They compress well, but each page begins with its own address."""
    piece, pages = bytearray(b"a page of a large copy".ljust(4096) * (PIECE_SIZE // 4096)), PIECE_SIZE // 4096
    for first in range(number << 32, (number << 32) + size // 4096, pages):
        memoryview(piece).cast("Q")[::512] = array.array("Q", range(first, first + pages))
        yield piece


class Life:
    """The filesystem at URL, and a store for it. Each public method is a group of tasks."""

    def __init__(self, meter: Meter, url: str, store: Store, *options: str) -> None:
        self.meter, self.task, self.url, self.store, self.options = meter, meter.task, url, store, options
        self.unlock: list[str] = []  # the flags for the key
        self.env, self.http = os.environ | meter.server.environment(), f"127.0.0.1:{free_port()}"
        self.mnt = store.mount(*options, f"http={self.http}", "stop_timeout=1m", env=self.env)
        meter.mounts.append(self.mnt)

    def close(self) -> None:
        self.mnt.abandon()

    def command(self, *args: object) -> str:
        return str(protofs(*args, env=self.env, timeout=TIMEOUT_S).out)

    def _timed(self, name: str, *args: object) -> str:
        with self.task(name):
            return self.command(*args)

    def _flush(self, mnt: Any = None) -> None:
        self.command("flush", mnt or self.mnt)

    def create_encrypted(self, *flags: str) -> None:
        self.unlock = ["--key-file", f"{self.store.base}/passphrase"]
        write(self.unlock[1], os.urandom(16).hex().encode(), mode=0o600)
        self.command("init", self.store, "--cloud", self.url, "--encrypt", *self.unlock, *flags)
        self.mnt.start()

    def _path(self, number: int) -> str:
        return str(self.mnt / f"d{number // 4 + 1}/f{number % 4}")

    def _write(self, number: int, size: int) -> int:
        os.makedirs(os.path.dirname(self._path(number)), exist_ok=True)
        fd = os.open(self._path(number), os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o644)
        for piece in pieces(number, size):
            write_all(fd, piece)
        return fd

    def copy_in(self, count: int, size: int) -> None:
        """Writes and syncs COUNT files. The daemon is killed during two of them, which are then written again."""
        with self.task("copy"):
            for number in range(count):
                if number in (count // 3, 2 * count // 3):
                    fd = self._write(number, size // 2)
                    self.mnt.kill9()
                    close_dead(fd)
                    self.mnt.start()
                with open(self._write(number, size), "wb") as file:
                    os.fsync(file)
            self._flush()

    def verify_copy(self, count: int, size: int) -> None:
        self.mnt.remount()
        with self.task("verify"):
            for number in range(count):
                with open(self._path(number), "rb") as file:
                    for piece in pieces(number, size):
                        check_eq(file.read(len(piece)), piece, self._path(number))
                    check_eq(file.read(), b"", f"the end of {self._path(number)}")
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def ask_the_bucket(self) -> None:
        scratch = f"{self.store.base}/scratch"
        self._timed("history", "history", self.url, *self.unlock)
        for name, flags in ("clone", ()), ("clone-at", ("--at", "1 second ago")):
            self._timed(name, "clone", self.url, scratch, *flags, *self.unlock)
            remove_tree(scratch)

    def take_over(self) -> None:
        self.mnt.umount()
        remove_tree(self.store.dir)
        with self.task("take-over"):
            self.command("clone", self.url, self.store, "--take-over", "--download=no", "--durability", "cloud", *self.unlock)
            write(self.mnt.start() / "first", b"1", sync=True)
        with self.task("after-take-over"):
            self.command("config", "set", self.mnt, "durability=local")
            self._flush()
            self.meter.settle()

    def restart(self) -> None:
        with self.task("umount"):
            self.mnt.umount()
        with self.task("mount"):
            os.stat(self.mnt.start() / SAMPLE)
        with self.task("df"):
            os.statvfs(self.mnt)
        self._timed("status", "status", self.mnt)
        with self.task("metrics"), urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{self.http}/metrics") as page:
            check(b"protofs_" in page.read(), "no metrics")
        with self.task("after-mount"):
            self.meter.settle()
        write(self.mnt / "acknowledged", b"1", sync=True)
        self.mnt.kill9()
        with self.task("crash", settle=True):
            check_eq(read(self.mnt.start() / "acknowledged"), b"1", "the last file before the crash")
            self._flush()

    def change(self) -> None:
        mnt = self.mnt
        with self.task("10-uploads"):
            for _ in range(10):
                write(mnt / "first", b"2", sync=True)
                self._flush()
        self._timed("snapshot-create", "snapshot", "create", mnt, "before")
        write(mnt / SAMPLE, b"x", os.O_WRONLY, sync=True)
        check_eq(self._timed("snapshot-diff", "snapshot", "diff", mnt, "before").split()[1:], [SAMPLE], "the difference")
        listed = json.loads(self._timed("snapshot-list", "snapshot", "list", mnt, "--json"))
        check_eq([one["name"] for one in listed if not one["name"].startswith("undo-")], ["before"], "the snapshots")
        self._flush()
        for name, *args in ("snapshot-delete", "snapshot", "delete", mnt, "before"), ("branch", "branch", mnt / "d2", mnt / "branch"):
            with self.task(name, settle=True):
                self.command(*args)
                self._flush()
        with self.task("delete", settle=True):
            remove_tree(mnt / "branch")
            self._flush()

    def count_garbage(self) -> None:
        self._timed("census", "gc", self.mnt, "--dry-run")

    def maintain(self) -> None:
        self._timed("ls-segments", "ls", "segments", self.mnt)
        for name in sorted(os.listdir(self.mnt / "d3"))[1:]:
            os.unlink(self.mnt / f"d3/{name}")
        with self.task("relocate"):
            self.command("gc", self.mnt)
            self._flush()
        write(self.mnt / "first", b"2")
        self.command("snapshot", "create", self.mnt, "good")
        write(self.mnt / "first", b"3")
        self.mnt.umount()
        self._timed("status-unmounted", "status", self.store)
        self._timed("rollback", "snapshot", "rollback", self.store, "good", "--discard")
        self._timed("fsck", "fsck", self.store)
        self.command("snapshot", "delete", self.mnt.start(), "good")
        self._flush()
        self._timed("export-one", "export", self.url, "first", "--to", f"{self.store.base}/exported", *self.unlock)
        check_eq(read(f"{self.store.base}/exported/first"), b"2", "the file after the rollback")

    def back_up(self) -> None:
        """These read all data, and need the disk space for it."""
        self._timed("scrub", "scrub", self.mnt)
        self.command("gc", self.mnt)
        for name in "backup-first", "backup-next":
            self.meter.settle()
            write(self.mnt / name, b"1")
            self._timed(name, "backup", self.mnt, f"{self.store.base}/backup")
        remove_tree(f"{self.store.base}/backup")

    def truncate(self, size: int) -> None:
        with open(self.mnt / "d1/f1", "rb") as source, open(self.mnt / "image", "wb") as image:
            with self.task("copy-range", settle=True):
                while (at := os.fstat(image.fileno()).st_size) < size:
                    os.copy_file_range(source.fileno(), image.fileno(), size - at, 0, at)
            with self.task("truncate", settle=True):
                image.truncate(0)

    def replicate(self, commits: int) -> None:
        """Makes the store a member, so this comes last."""
        self.mnt.umount()
        with Cluster(1, *self.options, first_at=self.store.dir, env=self.env) as cluster:
            self.meter.mounts.append(cluster.leader().mount)
            self.meter.settle()
            with self.task("join-two"):
                for _ in range(2):
                    self.meter.mounts.append(cluster.add().mount)
                self.command("cluster", "wait", cluster.members[-1], "--timeout", f"{TIMEOUT_S}s")
                cluster.wait_in_sync()
            self.meter.settle()
            leader, follower = cluster.leader(), Meter(self.meter.server, self.meter.report, 0)
            follower.mounts.append(cluster.followers()[0].mount)
            with follower.task("follower"):
                for _ in range(commits):
                    write(leader / "commits", b"1", os.O_WRONLY | os.O_CREAT | os.O_APPEND, sync=True)
            self._flush(leader)
            leader.kill9()
            with self.task("failover"):
                write(cluster.leader() / "after", b"1", sync=True)
                self._flush(cluster.leader())
