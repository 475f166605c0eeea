"""Benchmarks of files on a mount, against the same programs on the underlying filesystem."""

import contextlib
import os
import random
import sqlite3
import subprocess
import sys
import time
from pathlib import Path

import mounts
import report

MIB = 1 << 20
PAGE = bytes(range(256)) * 16
CALLS = 100         # durable operations in each round
STREAM_RATE = 300e6  # bytes per second of the stream that runs while fsync is measured


def durable(path, data, flags=0):
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC | flags, 0o644)
    try:
        os.write(fd, data)
        os.fsync(fd)
    finally:
        os.close(fd)


def create(side, number):
    (side / f"new{number}").mkdir()
    return lambda: [durable(side / f"new{number}" / str(i), PAGE) for i in range(CALLS)]


def append(side, _):
    return lambda: [durable(side / "log", PAGE, os.O_APPEND) for _ in range(CALLS)]


def commit(side, number):
    """Each transaction is durable: synchronous is FULL, with a write-ahead log."""
    base = sqlite3.connect(side / f"{number}.db", isolation_level=None)
    base.execute("PRAGMA journal_mode = WAL")
    base.execute("PRAGMA synchronous = FULL")
    base.execute("CREATE TABLE t (i INTEGER PRIMARY KEY, x TEXT)")

    def commits():
        for i in range(CALLS):
            base.execute("INSERT INTO t VALUES (?, ?)", (i, "x" * 100))
        base.close()
    return commits


def write(size):
    piece = PAGE * (MIB // len(PAGE))

    def start(side, number):
        def stream():
            with open(side / f"stream{number}", "wb", buffering=0) as file:
                for _ in range(size // MIB):
                    file.write(piece)
                os.fsync(file.fileno())
        return stream
    return start


def read(store):
    """Reads back the files that write() has left, with cold caches."""
    def start(side, number):
        path, piece = side / f"stream{number}", bytearray(MIB)
        for name in [path, *(file for file in store.rglob("*") if file.is_file())]:
            with contextlib.suppress(FileNotFoundError), open(name, "rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

        def stream():
            with open(path, "rb", buffering=0) as file:
                while file.readinto(piece):
                    pass
        return stream
    return start


def program(*words):
    """WORDS in the side's directory; {} is the number of the round."""
    return lambda side, number: lambda: mounts.run(*(word.format(number) for word in words), cwd=side)


def make_sources(top, count):
    """COUNT files as a project has them, in an archive and in a git repository."""
    chance, tree = random.Random(1), top / "project"
    for i in range(count):
        path = tree / f"part{i % 40}" / f"{i}.txt"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(chance.randbytes(int(chance.expovariate(1 / 6000))))
    mounts.run("tar", "-cf", top / "project.tar", "-C", top, "project")
    for command in (["init", "-q"], ["add", "."],
                    ["-c", "user.name=bench", "-c", "user.email=bench@localhost", "commit", "-qm", "all"]):
        mounts.run("git", *command, cwd=tree)
    return top / "project.tar", tree


def compare(rounds, sides, row, what, start, wanted, calls=1):
    """START(side, round) prepares, and returns what is timed. The sides take turns, and the first one changes."""
    rates: dict[str, dict[int, float]] = {name: {} for name in sides}
    for number in range(rounds):
        for name in list(sides)[::1 if number % 2 else -1]:
            timed = start(sides[name], number)
            os.sync()  # flush the previous side's dirty pages
            begin = time.monotonic()
            timed()
            rates[name][number] = calls / (time.monotonic() - begin)
    result = report.ratio(f"tree-{row}", what, rates, "mount", ["ext4"], wanted)
    result.note += f"; memfs reaches {report.ratio(row, what, rates, 'memfs', ['ext4']).value:.2f}"
    return result


@contextlib.contextmanager
def memfs(b, like):
    with mounts.scratch(b.dir) as top, mounts.mounted([b.bin / "memfs", top / "synced", top / "mnt"], top / "mnt"):
        (top / "mnt").stat()  # the kernel sets its own read-ahead with the first answer
        mounts.copy_readahead(like, top / "mnt")
        yield top / "mnt"


def tree(b):
    rounds, size = b.pick(3, 9, 15), b.pick(64, 256, 1024) * MIB
    b.need(3 * rounds * size)
    with b.store() as (mnt, store, _), mounts.scratch(b.dir) as plain, mounts.scratch(b.dir) as top, \
            memfs(b, mnt) as empty:
        archive, project = make_sources(top, b.pick(1000, 4000, 20000))
        sides = {"mount": Path(mnt), "memfs": empty, "ext4": plain}
        rows = [
            ("create", "create a file, write 4 KiB, fsync", create, 1.2, CALLS),
            ("append", "append 4 KiB to a file, fsync", append, 1.2, CALLS),
            ("sqlite", "SQLite commits", commit, 1.2, CALLS),
            # On the file system of the project, git would link its objects instead of copying them.
            ("clone", "git clone", program("git", "clone", "-q", "--no-hardlinks", str(project), "clone{}"), 0.5),
            ("status", "git status, again", program("git", "-C", "clone0", "status"), 0.8),
            ("untar", "tar x", program("tar", "-xf", str(archive), "--one-top-level=tar{}"), 0.3),
            ("list", "ls -lR, again", program("ls", "-lR", "tar0"), 0.8),
            ("write", "sequential write, calls of 1 MiB, fsync", write(size), 0.8),
            ("read", "the same read, cold", read(store), 0.8),
        ]
        return [compare(rounds, sides, *row) for row in rows]


# ---- An fsync beside a stream -----------------------------------------------------------------------

STREAM = """
import mmap, os, sys, time
fd, piece = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT | int(sys.argv[3])), mmap.mmap(-1, 1 << 20)
begin, done = time.monotonic(), 0
while True:
    done += os.write(fd, piece)
    time.sleep(max(0, begin + done / float(sys.argv[2]) - time.monotonic()))
"""


def fsync_p99(side, seconds):
    times, end = [], time.monotonic() + seconds
    with open(side / "small", "ab", buffering=0) as file:
        while (begin := time.monotonic()) < end:
            file.write(PAGE)
            os.fsync(file.fileno())
            times.append(time.monotonic() - begin)
    return report.percentile(times, 0.99)


def beside_stream(side, seconds, flags):
    """The 99th percentile of fsync, alone and concurrent with a stream, and the stream's throughput."""
    alone = fsync_p99(side, seconds / 2)
    with subprocess.Popen([sys.executable, "-c", STREAM, side / "stream", str(STREAM_RATE), str(flags)]) as stream:
        beside = fsync_p99(side, seconds)
        rate = (side / "stream").stat().st_size / seconds
        stream.kill()
    durable(side / "stream", b"")
    (side / "stream").unlink()
    return alone, beside, rate


def beside(b):
    rounds, seconds = b.pick(2, 5, 9), 4
    b.need(int(rounds * seconds * STREAM_RATE))
    with b.store() as (mnt, _, _), mounts.scratch(b.dir) as plain, memfs(b, mnt) as empty:
        # Without O_DIRECT, ext4 would keep the stream in memory for longer than a round lasts.
        sides = ((mnt, 0), (plain, os.O_DIRECT), (empty, 0))
        rounds_found = [[beside_stream(side, seconds, flags) for side, flags in sides] for _ in range(rounds)]
    found, *others = zip(*rounds_found)
    alone, busy, rate = (report.percentile(column, 0.5) for column in zip(*found))
    ext4, bare = (report.percentile([one[1] / one[0] for one in side], 0.5) for side in others)
    return [report.figure("tree-beside", "99th percentile of fsync beside a stream, against without", "ratio",
                          [one[1] / one[0] for one in found], 3,
                          note=f"{alone * 1e3:.1f} and {busy * 1e3:.1f} ms; the stream had {rate / 1e6:.0f} MB/s; "
                               f"ext4 reaches {ext4:.1f}, and memfs {bare:.1f}")]


# ---- Ten million files ------------------------------------------------------------------------------

def first_read(b, where, point):
    """Seconds from the start of the daemon until a file is read."""
    begin = time.monotonic()
    with b.mount(where, point):
        (point / "d7/f7").read_bytes()
        return time.monotonic() - begin


def many(b):
    count, chance = b.pick(1, 10, 10) * 1_000_000, random.Random(1)
    b.need(1000 * count)
    with mounts.scratch(b.dir) as top:
        where, point, cloud = top / "store", top / "mnt", f"file://{top}/bucket"
        mounts.run(b.protofs, "init", where, "--cloud", cloud)
        mounts.run(b.bin / "bench_tree", where, count)
        with b.mount(where, point) as pid:
            for _ in range(count // 100):
                (point / f"d{chance.randrange(count // 1000)}/f{chance.randrange(1000)}").stat()
            (point / ".ctl/flush").write_text("1", encoding="ascii")
            memory = mounts.memory_mib(pid, "VmHWM")
        mount_s, clone_s = [], []
        for number in range(5):
            mount_s.append(first_read(b, where, point))
            begin = time.monotonic()
            mounts.run(b.protofs, "clone", cloud, top / f"clone{number}")
            clone_s.append(time.monotonic() - begin + first_read(b, top / f"clone{number}", point))
    files = f"{count // 1_000_000} million files"
    return [report.figure("many-mount", f"{files}: mount until the first one is read", "s", mount_s, 1),
            report.figure("many-memory", f"{files}: the daemon's most memory", "MiB", [memory], 300),
            report.figure("many-clone", f"{files}: clone and mount until the first one is read", "s", clone_s, 3)]


# ---- Space ------------------------------------------------------------------------------------------

def size_of(directory):
    total = 0
    for top, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                total += os.stat(os.path.join(top, name)).st_blocks * 512
    return total


def overwrites(b):
    """A day's load in a minute or two: a file is overwritten ten times at random offsets, with almost no retention in the bucket."""
    size, piece, chance = b.pick(256, 512, 2048) * MIB, PAGE * 4, random.Random(1)
    b.need(10 * size)
    disk, bucket = [], []
    with mounts.scratch(b.dir) as top:
        where, point = top / "store", top / "mnt"
        mounts.run(b.protofs, "init", where, "--cloud", f"file://{top}/bucket", "--upload-interval", "1s")
        with b.mount(where, point, "--bucket-keep", "1s"), open(point / "file", "wb", buffering=0) as file:
            for _ in range(size // len(piece)):
                file.write(piece)
            for _ in range(40):
                for _ in range(size // 4 // len(piece)):
                    os.pwrite(file.fileno(), piece, chance.randrange(size // len(piece)) * len(piece))
                os.fsync(file.fileno())
                time.sleep(2)  # a day has pauses
                disk.append(size_of(where) / size)
                bucket.append(size_of(top / "bucket") / size)
    return [report.figure(f"space-{name}", f"random overwrites: the {name}, against what is needed", "ratio", values, 2.4)
            for name, values in (("disk", disk), ("bucket", bucket))]


GROUPS = {"tree": tree, "beside": beside, "many": many, "overwrites": overwrites}
