"""How many workers wait for requests, how they are scheduled, and what they may hold while they reply."""
import concurrent.futures
import contextlib
import os
import re
import threading

import pytest

from lib import MIB, Store, check, check_eq, has_work, preloading, protofs, put, read, temporary_dir, wait_blocked, wait_for, write


def listeners(mnt):
    """The threads that sleep in a read of /dev/fuse."""
    found = []
    for task in os.listdir(f"/proc/{mnt.pid}/task"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if b"fuse_dev" in read(f"/proc/{mnt.pid}/task/{task}/wchan"):
                found.append(int(task))
    return found


def shows_time_slices():
    return os.path.exists("/proc/self/sched") and b"se.slice" in read("/proc/self/sched")


def commit_together(mnt, callers):
    start = threading.Barrier(callers)

    def commit(number):
        with open(mnt / f"log{number}", "wb", 0) as file:
            start.wait()
            for _ in range(20):
                file.write(b"x")
                os.fsync(file.fileno())

    with concurrent.futures.ThreadPoolExecutor(callers) as pool:
        list(pool.map(commit, range(callers)))


@pytest.mark.short
def test_spare_workers_listen_only_for_concurrent_callers():
    usual = min(max(os.cpu_count() // 2, 1), 4)
    with Store() as store, store.mount() as mnt:
        wait_for(lambda: commit_together(mnt, 8) or len(listeners(mnt)) > usual, "spare listeners")
        for _ in range(10):
            commit_together(mnt, 1)
        wait_for(lambda: len(listeners(mnt)) == usual, "the spares to leave")
        commit_together(mnt, 1)
        check_eq(listeners(mnt)[usual:], [], "spare listeners of a lone caller")


@pytest.mark.short
def test_a_number_of_receivers_is_exact():
    with Store() as store, store.mount("receivers=1") as mnt:
        commit_together(mnt, 8)
        wait_for(lambda: not has_work(mnt.pid) and len(listeners(mnt)) == 1, "one listener, with no worker still running")


@pytest.mark.short
def test_the_daemon_reads_further_ahead_than_the_kernel():
    def bytes_read():
        return int(re.search(rb"rchar: (\d+)", read(f"/proc/{mnt.pid}/io"))[1])

    data = os.urandom(16 * MIB)
    with Store() as store:
        with store.mount() as mnt:
            write(mnt / "file", data)
        with store.mount("read_ahead=128K") as mnt, open(mnt / "file", "rb") as file:
            before = bytes_read()
            head = file.read(4 * MIB)
            wait_for(lambda: bytes_read() - before > 8 * MIB, "the read-ahead")
            check(head + file.read() == data, "the contents differ")


def test_small_reads_reach_a_slow_disk_together():
    data = os.urandom(2 << 20)
    offsets = range(256 << 10, len(data), 256 << 10)
    with Store() as store, temporary_dir() as top:
        with store.mount() as mnt:
            write(mnt / "file", data)
        with (store.mount("receivers=1", env=preloading("slow_read") | {"SLOW_READ": f"{top}/held"}) as mnt,
              open(mnt / "file", "rb", buffering=0) as file, concurrent.futures.ThreadPoolExecutor(len(offsets)) as pool):
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
            file.read(1)  # loads the metadata
            os.mkdir(f"{top}/held")
            try:
                found = pool.map(lambda offset: os.pread(file.fileno(), 100, offset), offsets)
                wait_for(lambda: len(os.listdir(f"{top}/held")) >= len(offsets), "all reads to be at the disk")
            finally:
                os.rename(f"{top}/held", f"{top}/released")
            check_eq(list(found), [data[offset:offset + 100] for offset in offsets], "what was read")


@pytest.mark.skipif(not shows_time_slices(), reason="this kernel has no time slices per thread")
def test_workers_have_short_time_slices():
    with Store() as store, store.mount() as mnt:
        for task in wait_for(lambda: listeners(mnt), "a listener"):
            check_eq(re.findall(rb"se\.slice\s*:\s*(\d+)", read(f"/proc/{task}/sched")), [b"100000"], "the time slice of a worker")


@pytest.mark.parametrize("name", [".ctl/status", "wal/{segment}.sum", "roots/current", "atoms/{segment}/0.d/name"])
def test_a_reply_survives_the_release_of_its_file(name):
    with Store() as store, temporary_dir() as paused:
        pointer = put(store, b'{"name": "a text that is longer than the header of a free chunk"}', "json")
        protofs("root", "set", store, pointer)
        with store.mount("receivers=4", env=preloading("late_reply") | {"LATE_REPLY": paused}) as mnt:
            with open(mnt / name.format(segment=pointer.segment), "rb", buffering=0) as file:
                wait_blocked(mnt)
                write(f"{paused}/{os.getpid()}", b"")
                check(file.read(4096), "the file is empty")
            os.statvfs(mnt)  # follows the RELEASE
            wait_blocked(mnt)
            os.unlink(f"{paused}/{os.getpid()}")
