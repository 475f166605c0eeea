"""The mount options dirsync and sync: a change is durable when its system call returns."""
import contextlib
import errno
import fcntl
import os
import stat
from concurrent.futures import ThreadPoolExecutor

import pytest

from cloud_lib import faulty
from cluster_lib import Cluster
from lib import (LONG, Store, append, check_errno, file_names, frame, new_uuid, protofs, read, refused, sample, small_names, stats,
                 wait_for, write)

pytestmark = pytest.mark.each_namespace

NO_FLUSH = "flush_interval=10m"
BULK_BEGIN = 0xb772


def allocate(mnt):
    with open(mnt / "dir/file", "r+b") as file:
        os.posix_fallocate(file.fileno(), 0, 10_000)


def copy_unaligned(mnt):
    with open(mnt / "data", "rb") as source, open(mnt / "dir/file", "r+b") as target:
        os.copy_file_range(source.fileno(), target.fileno(), 3, 1, 2)


CHANGES = {
    "mkdir": lambda mnt: os.mkdir(mnt / "dir"),
    "create": lambda mnt: write(mnt / "file", b""),
    "rename": lambda mnt: os.rename(mnt / "file", mnt / "dir/file"),
    "link": lambda mnt: os.link(mnt / "dir/file", mnt / "twin"),
    "symlink": lambda mnt: os.symlink("file", mnt / "link"),
    "mknod": lambda mnt: os.mkfifo(mnt / "fifo"),
    "chmod": lambda mnt: os.chmod(mnt / "dir/file", 0o600),
    "utimes": lambda mnt: os.utime(mnt / "dir/file", (1, 2)),
    "truncate": lambda mnt: os.truncate(mnt / "dir/file", 5),
    "fallocate": allocate,
    "copy_file_range": copy_unaligned,
    "O_TRUNC": lambda mnt: write(mnt / "dir/file", b""),
    "setxattr": lambda mnt: os.setxattr(mnt / "dir", "user.a", b"1"),
    "removexattr": lambda mnt: os.removexattr(mnt / "dir", "user.a"),
    "unlink": lambda mnt: os.unlink(mnt / "dir/file"),
    "rmdir": lambda mnt: os.rmdir(mnt / "dir"),
    "create in space/": lambda mnt: write(mnt / "space/a", b""),
    "rename in space/": lambda mnt: os.rename(mnt / "space/a", mnt / "space/b"),
    "unlink in space/": lambda mnt: os.unlink(mnt / "space/b"),
}


def state(mnt):
    found = {"space": small_names(mnt)}
    for name in *file_names(mnt), "dir/file":
        with contextlib.suppress(FileNotFoundError):
            st = os.lstat(mnt / name)
            found[name] = (st.st_mode, st.st_mtime_ns, os.listxattr(mnt / name, follow_symlinks=False),
                           stat.S_ISREG(st.st_mode) and read(mnt / name))
    return found


def crash(mnt):
    mnt.kill9()
    mnt.start()


@pytest.mark.parametrize("option", ["dirsync", "sync"])
def test_each_change_survives_a_crash(option, daemons_apart):
    with Store() as store, store.mount(option, NO_FLUSH) as mnt:
        write(mnt / "data", b"some data", sync=True)
        crashes = CHANGES if LONG or (option, daemons_apart) == ("dirsync", False) else sample(list(CHANGES), 4, option)
        for name, change in CHANGES.items():
            before = state(mnt)
            change(mnt)
            want = state(mnt)
            if name in crashes:
                crash(mnt)
            assert state(mnt) == want != before, name


@pytest.mark.short
def test_sync_also_commits_writes():
    with Store() as store, store.mount("sync", NO_FLUSH) as mnt:
        for name in "file", "space/small", f"space/{new_uuid()}":
            append(mnt / name, frame(b"data"), sync=False)
            crash(mnt)
            assert read(mnt / name) == frame(b"data")
        write(mnt / "atoms/in/new", b"atom")
        atom = os.path.realpath(mnt / "atoms/in/new")
        crash(mnt)
        assert read(atom) == b"atom"


@pytest.mark.root("to remount")
def test_a_remount_switches_sync_and_refuses_dirsync():
    with Store() as store, store.mount(NO_FLUSH) as mnt:
        for number, option in enumerate(("async", "sync", "async")):
            protofs(store, mnt, "-o", f"remount,{option}")
            before = stats(mnt)["fsyncs"]
            os.mkdir(mnt / number)
            assert stats(mnt)["fsyncs"] - before == (option == "sync")
        refused(store, mnt, "-o", "remount,dirsync", says=["mount it again"])
        mnt.remount("dirsync")
        protofs(store, mnt, "-o", "remount,dirsync,noexec")


@pytest.mark.short
@pytest.mark.sees_callers("to exempt a thread")
def test_a_branch_takes_few_commits():
    with Store() as store, store.mount("dirsync", NO_FLUSH) as mnt:
        os.mkdir(mnt / "a")
        for number in range(20):
            write(mnt / f"a/{number}", b"data")
        before = stats(mnt)["fsyncs"]
        protofs("branch", mnt / "a", mnt / "b")
        assert stats(mnt)["fsyncs"] - before < 8
        crash(mnt)
        assert [read(mnt / f"b/{number}") for number in range(20)] == [b"data"] * 20


@pytest.mark.short
@pytest.mark.sees_callers("to exempt a thread")
def test_only_the_thread_that_asks_is_exempt_and_only_until_it_closes():
    def commits():
        before = stats(mnt)["fsyncs"]
        os.utime(mnt / "a")
        return stats(mnt)["fsyncs"] - before

    with Store() as store, store.mount("dirsync") as mnt, ThreadPoolExecutor(1) as pool:
        os.mkdir(mnt / "a")
        fd = os.open(mnt / "a", os.O_RDONLY)
        fcntl.ioctl(fd, BULK_BEGIN)
        counts = commits(), pool.submit(commits).result()
        os.close(fd)
        assert counts == (0, 1)
        wait_for(commits, "the end of the exemption")


def test_changes_wait_for_the_bucket_and_share_its_commits():
    names = [str(n) for n in range(32)]
    with faulty("--durability", "cloud") as (server, store), store.mount("dirsync", NO_FLUSH) as mnt:
        for name in names:
            os.mkdir(mnt / name)
        before = server.count("PUT")
        server.fault("hang", seconds=0.5, answer=True, method="PUT", times=None)
        with ThreadPoolExecutor(len(names)) as pool:
            list(pool.map(lambda name: os.mkdir(mnt / f"{name}/new"), names))
        mnt.kill9()
        assert server.count("PUT") - before < len(names)
        with store.clone() as other, other.mount() as there:
            assert [os.listdir(there / name) for name in names] == [["new"]] * len(names)


@pytest.mark.short
def test_a_failed_commit_fails_the_change():
    with faulty("--durability", "cloud") as (server, store), store.mount("dirsync") as mnt:
        os.mkdir(mnt / "before")
        assert not os.path.exists(mnt / "after")  # the kernel caches that
        with store.clone("--take-over"):
            check_errno(errno.EROFS, "a new file after a take-over", write, mnt / "after", b"")
        wait_for(lambda: os.path.exists(mnt / "after") == ("after" in os.listdir(mnt)), "the kernel to agree with the daemon")
        mnt.umount(code=None)


def test_a_rename_survives_a_failover():
    with Cluster(3, "dirsync", NO_FLUSH) as cluster:
        old = cluster.leader()
        write(old / "old", b"data", sync=True)
        cluster.wait_failover_ready()
        os.rename(old / "old", old / "new")
        old.kill9()
        wait_for(lambda: file_names(cluster.leader()) == ["new"], "the new name on the next leader")
