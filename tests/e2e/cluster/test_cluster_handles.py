"""A file handle, as an NFS server uses it, opens the same file on every later leader."""
import contextlib
import errno
import fcntl
import os

import pytest

from cluster_lib import Cluster
from lib import MIB, check_eq, check_errno, handle_of, open_handle, read, wait_for, write

pytestmark = pytest.mark.root("to open a file by its handle")
OLD, NEW = b"o" * 4096, b"n" * 8192


def by_handle(member, handle):
    return open(open_handle(member, handle, os.O_RDWR), "r+b", buffering=0)


def wait_handle(path, handle):
    """The kernel reports a close asynchronously."""
    wait_for(lambda: handle_of(path) == handle, f"{path} has its first handle")


def test_handles_are_valid_on_a_returning_leader():
    files = ("a/b/closed-early", "a/b/closed-late")
    with Cluster(2) as cluster:
        old, other = cluster.leader(), cluster.followers()[0]
        os.makedirs(old / "a/b")
        for name in files:
            write(old / name, OLD, sync=True)
        known = {name: (handle_of(old / name), os.stat(old / name).st_ino) for name in (*files, "a/b", "a")}

        def check_handles(member, content):
            for name, (handle, number) in known.items():
                fd = open_handle(member, handle)
                check_eq(os.fstat(fd).st_ino, number, f"the inode number of {name}")
                if name in files:
                    check_eq(os.read(fd, MIB), content, name)
                os.close(fd)

        with open(old / files[0], "r+b") as early, open(old / files[1], "r+b"):
            check_handles(cluster.elect(other), OLD)
            early.close()
            for name in files:
                write(other / name, NEW, sync=True)
            cluster.elect(old)
        for name in files:
            wait_handle(old / name, known[name][0])
        check_handles(old, NEW)
        old.mount.remount()
        check_handles(cluster.elect(old), NEW)


def test_a_handle_taken_during_a_revocation_stays_valid():
    with Cluster(2) as cluster:
        old, other = cluster.leader(), cluster.followers()[0]
        write(old / "file", OLD, sync=True)
        first = handle_of(old / "file")
        with open(old / "file", "r+b") as survivor:
            cluster.elect(other)
            cluster.elect(old)
            check_errno(errno.ESTALE, "the revoked handle", by_handle, old, first)
            check_errno(errno.ESTALE, "the revoked file", os.pread, survivor.fileno(), 1, 0)
            check_eq(read(old / "file"), OLD, "the file, by its path")
            second = handle_of(old / "file")
        for member, content in (old, NEW), (other, NEW + OLD):
            wait_handle(cluster.elect(member) / "file", first)
            with by_handle(member, second) as file, open(member / "file", "rb") as by_path:
                fcntl.flock(file, fcntl.LOCK_EX)
                check_errno(errno.EAGAIN, "a second lock", fcntl.flock, by_path, fcntl.LOCK_EX | fcntl.LOCK_NB)
                file.write(content)
                check_errno(errno.ESTALE, "an open with separate locks", open_handle, member, first, os.O_RDWR | os.O_TRUNC)
            wait_handle(member / "file", first)
            with by_handle(member, first) as file:
                check_eq(file.read(), content, "the file, by its first handle")


def test_the_handle_of_a_file_lost_in_a_failover_is_stale():
    with Cluster(3, "flush_interval=1h") as cluster:
        old = cluster.leader()
        write(old / "synced", b"", sync=True)
        os.mknod(old / "lost")
        handle = handle_of(old / "lost")
        old.kill9()
        new = cluster.leader()
        with contextlib.suppress(FileNotFoundError):
            os.unlink(new / "lost")  # if it was replicated after all
        write(new / "other", b"", sync=True)
        check_errno(errno.ESTALE, "the handle", open_handle, new, handle)
