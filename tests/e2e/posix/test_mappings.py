"""Snapshots, .ctl/sync and a clean stop include pages dirtied through shared mappings."""
import contextlib
import ctypes
import mmap
import os
import signal
import subprocess
import sys

import pytest

from lib import MIB, Store, check_eq, close_dead, pause, read, run, temporary_dir, wait_for, waits_for_daemon, write

DATA = b"mapped.." * 20000


@contextlib.contextmanager
def dirty_mapping(path):
    """Any close(2) of the file would write its pages back, so the block must not start a process."""
    write(path, bytes(len(DATA)), sync=True)
    fd = os.open(path, os.O_RDWR)
    try:
        with mmap.mmap(fd, len(DATA)) as pages:
            pages[:] = DATA
            yield pages
    finally:
        close_dead(fd)


@pytest.mark.short
def test_a_snapshot_includes_mapped_pages():
    with Store() as store, store.mount() as mnt, dirty_mapping(mnt / "f") as pages:
        os.mkdir(mnt / "snap/first")
        pages[:5] = b"again"
        os.mkdir(mnt / "snap/second")
        check_eq(read(mnt / "snap/first/f"), DATA, "the first snapshot")
        check_eq(read(mnt / "snap/second/f"), b"again" + DATA[5:], "the second snapshot")


def test_control_files_make_mapped_pages_durable():
    with temporary_dir() as cloud, Store("--cloud", f"file://{cloud}") as store, store.mount() as mnt:
        for name, command in (("sync", b"1"), ("sync", b"disk"), ("flush", b"1")):
            with dirty_mapping(mnt / "f"):
                write(mnt / f".ctl/{name}", command)
                mnt.kill9()
            mnt.start()
            check_eq(read(mnt / "f"), DATA, f"after {command} to .ctl/{name}")


@pytest.mark.short
def test_a_clean_stop_keeps_mapped_pages():
    with Store() as store, store.mount() as mnt:
        with dirty_mapping(mnt / "f"):
            mnt.terminate()
        mnt.start()
        check_eq(read(mnt / "f"), DATA, "the file")


@pytest.mark.short
def test_writeback_does_not_overwrite_a_later_mtime():
    with Store() as store, store.mount() as mnt:
        with dirty_mapping(mnt / "f"):
            os.utime(mnt / "f", (5, 7))
        mnt.remount()
        check_eq((os.stat(mnt / "f").st_mtime, read(mnt / "f")), (7, DATA), "the file")


@pytest.mark.short
def test_a_handled_signal_does_not_fail_a_command():
    libc = ctypes.CDLL(None)  # os.write() would retry after EINTR
    with Store() as store, store.mount() as mnt, open(mnt / ".ctl/sync", "wb") as control:
        signal.signal(signal.SIGALRM, lambda *_: None)
        for _ in range(5):
            write(mnt / "f", bytes(4 * MIB))
            signal.setitimer(signal.ITIMER_REAL, 0.001, 0.001)
            written = libc.write(control.fileno(), b"1", 1)
            signal.setitimer(signal.ITIMER_REAL, 0)
            check_eq(written, 1, "the result of write(2)")


def test_a_handled_sigint_cancels_a_command():
    """An interactive shell handles SIGINT, and Ctrl-C must still end its `echo 1 > .ctl/flush`."""
    program = ("import ctypes, signal; signal.signal(signal.SIGINT, lambda *_: None); print(flush=True); input();"
               "print(ctypes.CDLL(None).write(2, b'1', 1))")

    def is_cancelled():
        with subprocess.Popen([sys.executable, "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                              stderr=control, bufsize=0) as child:
            child.stdout.readline()
            write(mnt / "f", bytes(4 * MIB))
            pause(mnt.pid)
            try:
                child.stdin.write(b"\n")
                wait_for(lambda: waits_for_daemon(child.pid), "the command to block")
                child.send_signal(signal.SIGINT)
            finally:
                os.kill(mnt.pid, signal.SIGCONT)
            return int(child.stdout.read()) < 0

    with Store() as store, store.mount() as mnt, open(mnt / ".ctl/sweep", "wb") as control:
        wait_for(is_cancelled, "EINTR")


def data_ranges(fd):
    ranges, end = [], 0
    with contextlib.suppress(OSError):
        while True:
            start = os.lseek(fd, end, os.SEEK_DATA)
            end = os.lseek(fd, start, os.SEEK_HOLE)
            ranges.append((start // 4096, end // 4096))
    return ranges


@pytest.mark.short
def test_a_mapped_page_is_no_hole():
    with Store() as store, store.mount() as mnt:
        write(mnt / "f", b"")
        os.truncate(mnt / "f", 100 * 4096)
        assert os.stat(mnt / "f").st_blocks == 0
        with open(mnt / "f", "r+b") as file, mmap.mmap(file.fileno(), 0) as pages:
            for dirty, want in ((3, 5, 7), [(3, 4), (5, 6), (7, 8)]), ((0, 4, 6, 8, 99), [(0, 1), (3, 9), (99, 100)]):
                for page in dirty:
                    pages[page * 4096] = 1
                assert os.stat(mnt / "f").st_blocks > 0
                assert data_ranges(file.fileno()) == want


def test_tar_sees_no_change_in_an_idle_mapping():
    with Store() as store, store.mount() as mnt, open(mnt / "f", "w+b") as file:
        file.truncate(MIB)
        with mmap.mmap(file.fileno(), 0) as pages:
            pages[:len(DATA)] = DATA
            assert DATA in run(["tar", "-C", mnt, "-Sc", "f"], text=False).out


def test_a_database_keeps_its_cache_through_a_copy_and_its_own_syncs():
    """Dropping the cache would write the dirty page back. A clean page would prove less, since the kernel may evict it."""
    def is_kept():
        with open(mnt / "db", "w+b", buffering=0) as file:
            file.write(b"old")
            file.truncate(MIB)
            os.fsync(file.fileno())
            with mmap.mmap(file.fileno(), 0) as pages:
                before = os.stat(mnt / "db").st_mtime_ns
                pages[:3] = b"new"
                os.fsync(top)
                run(["cp", mnt / "db", f"{store.base}/copy"])
                assert read(f"{store.base}/copy")[:3] == b"new"
                return os.stat(mnt / "db").st_mtime_ns == before

    with Store() as store, store.mount() as mnt:
        top = os.open(mnt, os.O_RDONLY)
        wait_for(is_kept, "a round without the kernel's own writeback")
        os.close(top)
