"""The property quota: growth fails with EDQUOT at the write, deleting works, and df shows it."""
import errno
import mmap
import os

import pytest

from cloud_lib import flush
from cluster_lib import Cluster
from lib import (MIB, Store, append, check_eq, check_errno, check_in, frame, new_uuid, protofs, put, read, refused, run, stats,
                 temporary_dir, wait_for, write)

DATA = b"x" * MIB


def limit(where, size):
    protofs("config", "set", where, f"quota={size}")


def df(where):
    """Size, used and available, in MiB."""
    s = os.statvfs(where)
    return tuple(blocks * s.f_frsize / MIB for blocks in (s.f_blocks, s.f_blocks - s.f_bfree, s.f_bavail))


def wait_df(where, *want):
    wait_for(lambda: df(where) == want, f"df to show {want}")


def check_full(where):
    check_errno(errno.EDQUOT, "one more byte", write, where / "more", b"x")


@pytest.mark.short
def test_a_quota_is_set_reached_lowered_and_removed():
    with Store() as store, store.mount() as mnt:
        refused("config", "set", mnt, "quota=10", code=2, says=["minimum is 1M"])
        write(mnt / "a", DATA, sync=True)
        limit(mnt, "4M")
        check_eq(df(mnt), (4, 1, 3), "df")
        write(mnt / "b", 3 * DATA, sync=True)
        check_full(mnt)
        check_full(mnt)
        check_eq(mnt.output().count("config set MNT quota=SIZE"), 1, "hints in the log")
        limit(mnt, "2M")
        mnt.kill9()
        mnt.start()
        check_full(mnt)
        check_eq(df(mnt), (2, 2, 0), "df above the quota")
        check_in("quota      4.0 MiB used of 2.0 MiB", protofs("status", mnt).out, "the status")
        check_eq([stats(mnt)[name] for name in ("quota_bytes", "quota_used_bytes")], [2 * MIB, 4 * MIB], "the metrics")
        os.unlink(mnt / "b")
        write(mnt / "c", DATA)
        limit(mnt, "")
        write(mnt / "d", 4 * DATA)
        check_eq(df(mnt)[0], df(store)[0], "the size without a quota")


@pytest.mark.short
def test_branches_and_fallocate_count():
    with Store() as store, store.mount("quota=3M") as mnt:
        os.mkdir(mnt / "dir")
        with open(mnt / "dir/f", "wb") as file:
            check_errno(errno.EDQUOT, "fallocate", os.posix_fallocate, file.fileno(), 0, 4 * MIB)
            os.posix_fallocate(file.fileno(), 0, 2 * MIB)
            file.write(2 * DATA)
        refused("branch", mnt / "dir", mnt / "copy", says=["quota"])
        wait_df(mnt, 3, 2, 1)


@pytest.mark.short
def test_the_writeback_of_a_mapping_passes_and_counts():
    with Store() as store, store.mount("quota=1M") as mnt:
        with open(mnt / "f", "w+b") as file:
            file.truncate(2 * MIB)
            with mmap.mmap(file.fileno(), 0) as mapped:
                mapped[:] = 2 * DATA
                mapped.flush()
        check_full(mnt)
        mnt.remount()
        check_eq(read(mnt / "f"), 2 * DATA, "the file")


@pytest.mark.short
def test_a_refused_write_cannot_be_read():
    """The kernel copies a write into its pages first, and keeps the last one locked unless it was cached."""
    with Store() as store, store.mount("quota=1M") as mnt, open(mnt / "sparse", "w+b", 0) as file:
        fd = file.fileno()
        file.truncate(2 * MIB)
        write(mnt / "full", DATA, sync=True)
        for offset, size in [(0, MIB), (100, 10), (100, 20000), (4096, 5000)] * 10:
            for is_cached in (True, False):
                os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
                if is_cached:
                    os.pread(fd, 2 * MIB, 0)
                check_errno(errno.EDQUOT, "the write", os.pwrite, fd, DATA[:size], offset)
                check_eq(os.pread(fd, 1, offset + size - 1), b"\0", "the last refused byte")
                check_eq(os.pread(fd, size, offset).count(b"x"), 0, "the refused bytes that can be read")


@pytest.mark.short
def test_atoms_count():
    with Store() as store:
        limit(store, "3M")
        refused("put", store, "-", input="x" * 3 * MIB, says=["quota"])
        with store.mount() as mnt:
            segment = mnt / f"space/{new_uuid()}"
            append(segment, frame(DATA[9:]))
            refused("put", mnt, "-", input="x" * 3 * MIB, says=["quota"])
            check_errno(errno.EDQUOT, "a long atom", write, mnt / "atoms/in/long", 3 * DATA)
            write(mnt / "f", 2 * DATA)  # no part of those atoms was stored
            check_errno(errno.EDQUOT, "an append", append, segment, frame(b"x"))
            run(["bash", "-c", f"echo hi > {mnt}/atoms/in/short"], ok=1)
            os.unlink(segment)
            write(mnt / "g", DATA)


def test_a_take_over_counts_what_is_only_in_the_bucket():
    with temporary_dir() as top, Store("--cloud", f"file://{top}/b") as store, Store(init=False) as clone:
        with store.mount() as mnt:
            limit(mnt, "3M")
            write(mnt / "a", DATA)
            put(mnt, DATA[9:])
            protofs("gc", mnt)
            flush(mnt)
        protofs("clone", f"file://{top}/b", clone)
        with clone.mount("take_over", "download=no") as mnt:
            write(mnt / "b", DATA)
            check_full(mnt)


def test_members_share_the_quota():
    with Cluster(3, patient=True) as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        limit(leader, "3M")
        run(["fallocate", "-l", "1M", leader / "promised"])
        write(leader / "a", DATA, sync=True)
        wait_df(follower, 3, 2, 1)
        segment = follower / f"space/{new_uuid()}"
        append(segment, frame(DATA[9:]))
        check_errno(errno.EDQUOT, "a forwarded append", append, segment, frame(b"x"))
        wait_df(follower, 3, 3, 0)
        run(["bash", "-c", f"echo hi > {follower / 'atoms/in/short'}"], ok=1)
        cluster.elect(follower)
        check_full(follower)
        os.unlink(follower / "a")
        write(follower / "b", DATA)
