"""The mounts under test, the programs that use them, and the faults that they suffer."""
import contextlib
import errno
import os
import pickle
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from cluster_lib import Cluster
from lib import MIB, PATIENCE, Mount, Store, check_errno, has_ended, protofs, run, temporary_dir, wait_for, write

from . import program


class Program:
    """The test's end of a process of program.py."""

    def __init__(self, listener: socket.socket, member: int) -> None:
        self.listener, self.member = listener, member
        self.connection = listener.accept()[0]
        self.connection.settimeout(PATIENCE)
        self.replies = self.connection.makefile("rb")
        self.pid: int = pickle.load(self.replies)
        self.fds: dict[int, int] = {}  # by slot

    def call(self, name: str, *args: object) -> Any:
        self.connection.sendall(pickle.dumps((name, *args)))
        return pickle.load(self.replies)

    def fork(self, member: int) -> "Program":
        self.connection.sendall(pickle.dumps(("fork",)))
        child = Program(self.listener, member)
        child.fds = dict(self.fds)
        return child

    def end(self, killed: bool) -> None:
        if killed:
            os.kill(self.pid, signal.SIGKILL)
        self.replies.close()
        self.connection.close()
        wait_for(lambda: has_ended(self.pid), "the program to end", interval=0.002)


@contextlib.contextmanager
def first_program(base: Path) -> Iterator[Program]:
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(base / "socket"))
        listener.listen()
        listener.settimeout(PATIENCE)
        with subprocess.Popen([sys.executable, "-IS", program.__file__, base / "socket"]) as process:
            try:
                yield Program(listener, 0)
            finally:
                process.kill()


class Rig:
    """One filesystem. It has one mount, unless it is a CLUSTER. DISK is the tmpfs that holds its store."""

    def __init__(self, mounts: list[Mount], cluster: Cluster | None = None, disk: str | None = None) -> None:
        self.mounts, self.cluster, self.disk = mounts, cluster, disk
        protofs("config", "set", self.mounts[self.leader()], "changes_keep=1d")

    def records(self, member: int) -> Path:
        return Path(self.mounts[member] / "atoms/by-name")

    def leader(self) -> int:
        return self.mounts.index(self.cluster.leader().mount) if self.cluster else 0

    def start(self, member: int) -> None:
        if self.cluster:
            self.cluster.leader()  # the others elect one
        self.mounts[member].start()
        if self.cluster:
            self.cluster.wait_in_sync()

    @contextlib.contextmanager
    def over_quota(self) -> Iterator[None]:
        mount = self.mounts[0]
        write(mount / "filler", bytes(MIB + 1), sync=True)
        protofs("config", "set", mount, "quota=1M")
        self._fill(errno.EDQUOT)
        yield
        protofs("config", "set", mount, "quota=none")
        os.unlink(mount / "filler")

    @contextlib.contextmanager
    def full_disk(self) -> Iterator[None]:
        filler = f"{self.disk}/filler"
        write(self.mounts[0] / "filler", b"", sync=True)
        check_errno(errno.ENOSPC, "filling the disk", write, filler, bytes(DISK_SIZE))
        self._fill(errno.ENOSPC)
        yield
        os.unlink(filler)
        os.unlink(self.mounts[0] / "filler")

    def _fill(self, error: int) -> None:
        check_errno(error, "filling the mount", write, self.mounts[0] / "filler", bytes(DISK_SIZE), os.O_WRONLY | os.O_APPEND, sync=True)


DISK_SIZE = 96 * MIB


@contextlib.contextmanager
def single() -> Iterator[Rig]:
    with Store() as store, store.mount() as mount:
        yield Rig([mount])


@contextlib.contextmanager
def small_disk() -> Iterator[Rig]:
    with temporary_dir() as disk:
        run(["mount", "-t", "tmpfs", "-o", f"size={DISK_SIZE}", "tmpfs", disk])
        with Store(at=f"{disk}/store") as store, store.mount() as mount:
            yield Rig([mount], disk=disk)


@contextlib.contextmanager
def three_members() -> Iterator[Rig]:
    with Cluster(3, "writers=any") as cluster:
        yield Rig([member.mount for member in cluster.members], cluster)
