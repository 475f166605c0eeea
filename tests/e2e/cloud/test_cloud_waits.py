"""While the bucket hangs, requests that need it wait, and all others are answered."""
import contextlib
import ctypes
import mmap
import os
import resource
import subprocess
import threading
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest

from cloud_lib import faulty, flush_and_stop
from cluster_lib import free_port
from lib import (MIB, PATIENCE, PROMPT, check, check_eq, check_in, frame, protofs, put, random_bytes, read, run, stats, wait_for,
                 write)

PAGE = 4096
CHUNK = 64 * PAGE  # what one extent map covers
PUNCH_HOLE = 3     # with FALLOC_FL_KEEP_SIZE
LIBC = ctypes.CDLL(None, use_errno=True)


def punch(fd, offset, size):
    if LIBC.fallocate64(fd, PUNCH_HOLE, ctypes.c_int64(offset), ctypes.c_int64(size)) < 0:
        raise OSError(ctypes.get_errno(), "fallocate")


def read_direct(fd, size):
    buffer = mmap.mmap(-1, size)
    count = os.preadv(fd, [buffer], 0)
    return buffer[:count]


class Outage:
    """Holds the server's answers to METHOD until the block ends, and runs operations that wait for them."""

    def __init__(self, server, mnt, method):
        self.over = threading.Event()
        self.mnt = mnt
        self.pool = ThreadPoolExecutor(2000)
        self.waiters = []
        self.fds = []
        self.server, self.method = server, method

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.over.set()
        self.pool.shutdown()
        for fd in self.fds:
            os.close(fd)

    def open(self, name, flags=os.O_RDWR):
        self.fds.append(os.open(self.mnt / name, flags))
        return self.fds[-1]

    def begin(self):
        self.server.fault("hold", until=self.over, method=self.method, times=None)

    def start(self, want, function, *args):
        def patiently():
            while True:  # on a busy machine, the outage can outlast the daemon's patience
                try:
                    return function(*args)
                except TimeoutError:
                    pass
        self.waiters.append((self.pool.submit(patiently), want, function.__name__))

    def await_threads(self, count):
        wait_for(lambda: self.mnt.daemon.threads() >= count, f"{count} requests to reach the daemon")

    def answers(self, function, *args):
        return self.pool.submit(function, *args).result(PROMPT)

    def end(self):
        self.over.set()
        for future, want, name in self.waiters:
            check_eq(future.result(PATIENCE), want, f"the result of {name}")


def report_on(mnt, port):
    os.statvfs(mnt)
    check_in("health", protofs("status", mnt, ok=(0, 1)).out, "protofs status")
    try:
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{port}/healthz").close()
    except urllib.error.HTTPError as answer:
        answer.close()


def work_locally(mnt, port):
    """Small and large, buffered and direct, in the directory here/."""
    for size in (10, 3 * MIB):
        data, path = random_bytes(size), mnt / f"here/{size}"
        write(f"{path}.new", data, sync=True)
        os.rename(f"{path}.new", path)
        fd = os.open(path, os.O_RDONLY | os.O_DIRECT)
        check_eq(read_direct(fd, 4 * MIB), data, "a direct read")
        os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
        os.close(fd)
        check_eq(read(path), data, "a buffered read")
        os.unlink(path)
    report_on(mnt, port)


@contextlib.contextmanager
def cold(fill, prepare=lambda server, filled: filled):
    """A writable mount of which only the bucket has what FILL wrote. here/ is local."""
    port = free_port()
    with faulty() as (server, store):
        with store.mount() as mnt:
            filled = fill(mnt)
            flush_and_stop(mnt)
        filled = prepare(server, filled)
        with store.clone("--take-over", "--download=no") as other, other.mount("receivers=1", f"http=127.0.0.1:{port}") as there:
            os.mkdir(there / "here")
            work_locally(there, port)
            yield server, there, port, filled


def copies(mnt, data, names):
    """The files share their bytes, which keeps the bucket small."""
    write(mnt / "original", data, sync=True)
    with open(mnt / "original", "rb") as source:
        for name in names:
            with open(mnt / name, "wb") as copy:
                check_eq(os.copy_file_range(source.fileno(), copy.fileno(), len(data), 0, 0), len(data), "a copy")
    write(mnt / "last", random_bytes(MIB), sync=True)  # a mount reads the ends of segments


def test_hundreds_of_requests_for_cold_data_delay_no_other():
    data, large, count = random_bytes(CHUNK), random_bytes(CHUNK // 2), 100
    kinds = ("write", "large", "punch", "copy", "direct", "read", "read2", "read3")

    def fill(mnt):
        copies(mnt, data, [f"{kind}{n}.cold" for kind in kinds for n in range(count)])
        atom = put(mnt, data)
        put(mnt, random_bytes(MIB))
        return atom

    with cold(fill) as (server, mnt, port, atom), Outage(server, mnt, "GET") as outage:
        fds = {kind: [outage.open(f"{kind}{n}.cold", os.O_RDWR | (os.O_DIRECT if kind == "direct" else 0))
                      for n in range(count)] for kind in kinds[:5]}
        log = outage.open(f"wal/{atom.segment}", os.O_RDONLY | os.O_DIRECT)
        outage.begin()
        for n in range(count):
            outage.start(1, os.pwrite, fds["write"][n], b"x", 5)
            outage.start(len(large), os.pwrite, fds["large"][n], large, 5)
            outage.start(None, punch, fds["punch"][n], 5, 2 * PAGE)
            outage.start(9, os.copy_file_range, fds["direct"][n], fds["copy"][n], 9, 1, 2)
            outage.start(data, read_direct, fds["direct"][n], CHUNK)
            outage.start(frame(data)[:CHUNK], read_direct, log, CHUNK)
            for kind in kinds[5:]:
                outage.start(data, read, mnt / f"{kind}{n}.cold")
        outage.start(data, read, mnt / f"atoms/{atom}")
        outage.await_threads(9 * count)
        outage.answers(work_locally, mnt, port)
        # Neither a waiting write nor a waiting read holds the lock of its file.
        outage.answers(os.fstat, fds["write"][0])
        outage.answers(os.fsync, fds["direct"][0])
        outage.answers(lambda: [entry.stat() for entry in os.scandir(mnt) if entry.name.endswith(".cold")])
        check(not any(future.done() for future, _, _ in outage.waiters), "a request did not need the bucket")
        outage.end()
        for kind, at, new in (("write", 5, b"x"), ("large", 5, large), ("punch", 5, bytes(2 * PAGE)), ("copy", 2, data[1:10])):
            for fd in fds[kind]:
                os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
                check_eq(os.pread(fd, CHUNK + 1, 0), data[:at] + new + data[at + len(new):], f"a file after its {kind}")


def test_requests_for_cold_metadata_delay_no_other():
    page, size, names = random_bytes(PAGE), 8192 * CHUNK, [f"many/{n:0200}" for n in range(2000)]
    kinds = ("write", "truncate", "punch", "copy")

    def fill(mnt):
        for kind in kinds:  # sparse files with many extent maps
            with open(mnt / kind, "w+b", buffering=0) as file:
                file.write(page)
                file.truncate(CHUNK)
                while (half := os.fstat(file.fileno()).st_size) < size:
                    os.copy_file_range(file.fileno(), file.fileno(), half, 0, half)
        os.mkdir(mnt / "many")
        for name in names:
            write(mnt / name, b"")
        protofs("gc", mnt)
        return max(os.scandir(mnt / "wal"), key=lambda entry: entry.stat().st_size).name

    def refuse_a_block(server, run):
        """The new owner cannot copy the run, so it stays remote."""
        keys = sorted(key for key in server.buckets["bucket"] if run in key)
        return server.fault("status", status=403, method="GET", key=f"*{keys[1]}", times=None)

    with cold(fill, refuse_a_block) as (server, mnt, port, refusal), Outage(server, mnt, "GET") as outage:
        check_in("metadata_remote", str(stats(mnt)["health"]), "the health")
        fds = {kind: outage.open(kind) for kind in kinds}
        write(mnt / "here/source", page, sync=True)
        source = outage.open("here/source")
        os.stat(mnt / "many")
        outage.begin()
        refusal.times = 0
        middle = size // 2
        outage.start(PAGE, os.pwrite, fds["write"], page, middle + PAGE)
        outage.start(None, os.ftruncate, fds["truncate"], middle)
        outage.start(None, punch, fds["punch"], middle, PAGE)
        outage.start(PAGE, os.copy_file_range, source, fds["copy"], PAGE, 0, middle + PAGE)
        for name in names[::5]:
            outage.start(0, os.path.getsize, mnt / name)
        outage.start(len(names), lambda: len(os.listdir(mnt / "many")))
        outage.await_threads(200)
        outage.answers(work_locally, mnt, port)
        check_eq([name for future, _, name in outage.waiters[:4] if future.done()], [], "changes that needed no metadata")
        outage.end()
        for kind, want in (("write", page * 2), ("truncate", b""), ("punch", bytes(2 * PAGE)), ("copy", page * 2)):
            check_eq(os.pread(fds[kind], 2 * PAGE, middle), want, f"a file after its {kind}")


@pytest.mark.short
def test_the_write_of_a_killed_process_never_lands_on_a_later_one():
    data, page = random_bytes(CHUNK), random_bytes(PAGE)
    with cold(lambda mnt: copies(mnt, data, ["file"])) as (server, mnt, _, _), Outage(server, mnt, "GET") as outage:
        fd = outage.open("file")
        outage.begin()
        with subprocess.Popen(["dd", "if=/dev/zero", f"of={mnt}/file", "bs=9", "count=1", "conv=notrunc"]) as writer:
            try:
                wait_for(lambda: any(seen.fault == "hold" for seen in server.log("GET")), "the fetch")
                writer.terminate()
                writer.wait(PROMPT)
                outage.answers(os.pwrite, fd, page, 0)
                outage.answers(os.fsync, fd)
            finally:
                outage.over.set()
        check_eq(read(mnt / "file"), page + data[PAGE:], "the file")
        os.close(outage.fds.pop())
        mnt.remount()
        check_eq(read(mnt / "file"), page + data[PAGE:], "the file once the write has ended")


def test_hundreds_of_fsyncs_that_wait_for_the_upload_delay_no_other_request():
    port, count = free_port(), 400
    with faulty("--durability", "cloud") as (server, store), store.mount("receivers=1", f"http=127.0.0.1:{port}") as mnt, \
            Outage(server, mnt, "PUT") as outage:
        write(mnt / "first", b"1", sync=True)
        outage.begin()
        for n in range(count):
            fd = outage.open(str(n), os.O_WRONLY | os.O_CREAT)
            os.write(fd, b"data")
            outage.start(None, os.fsync, fd)
        outage.await_threads(count)
        outage.answers(write, mnt / "local", b"local")
        check_eq(outage.answers(read, mnt / "local"), b"local", "a local file")
        outage.answers(report_on, mnt, port)
        outage.end()


def change_names(mnt):
    """Makes the log grow, and looks at the files that are being written."""
    for n in range(300):
        os.symlink("x" * 1000, mnt / "new")
        os.rename(mnt / "new", mnt / f"link{n}")
    write(mnt / "empty", b"", sync=True)
    for name in filter(str.isdigit, os.listdir(mnt)):
        os.stat(mnt / name)


def segments_size(store):
    return int(run(["du", "-sb", store / "segments"], ok=(0, 1)).out.split()[0])  # files come and go


@pytest.mark.short
def test_writers_that_wait_at_disk_max_can_be_killed_and_delay_no_other_request():
    port, data = free_port(), random_bytes(MIB)
    with faulty() as (server, store), store.mount("receivers=1", "disk_max=16M", f"http=127.0.0.1:{port}") as mnt, \
            Outage(server, mnt, "PUT") as outage:
        write(mnt / "local", data, sync=True)
        outage.begin()
        writers = [subprocess.Popen(["dd", "if=/dev/zero", f"of={mnt}/{n}", f"bs={size}", "count=100000"], stderr=subprocess.DEVNULL)
                   for n, size in enumerate(["1M"] * 20 + ["4K"] * 4)]
        try:
            wait_for(lambda: segments_size(store) > 0.9 * 16 * MIB, "the limit")  # the rest is for the cache
            fd = outage.answers(os.open, mnt / "local", os.O_RDONLY | os.O_DIRECT)
            check_eq(outage.answers(read_direct, fd, MIB), data, "a local file")
            os.close(fd)
            outage.answers(report_on, mnt, port)
            wait_for(lambda: (now := stats(mnt))["disk_used_bytes"] > now["disk_max_bytes"], "the writers to wait")
            outage.answers(change_names, mnt)
        finally:
            for writer in writers:
                writer.terminate()
        for writer in writers:
            writer.wait(PROMPT)
        check(stats(mnt)["disk_used_bytes"] < 20 * MIB, "the store has exceeded its slack")
        mnt.terminate()  # all accepted writes fit


resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
