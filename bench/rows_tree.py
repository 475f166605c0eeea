"""Benchmarks of files on a mount, against the same programs on the underlying filesystem."""

import contextlib
import os
import random
import subprocess
import sys
import time
from collections.abc import Callable, Iterator

import mounts
import processes
import report
import sides
import turns
import workloads
from rows import MIB, Bench
from sides import Row
from workloads import PAGE

STREAM_RATE = 300e6  # bytes per second of the stream that runs while fsync is measured


def commit_rows(seconds: float, stack: contextlib.ExitStack) -> list[Row]:
    return [Row("tree-append", "append 4 KiB + fsync", "commits", workloads.append(seconds, 1), 1.2),
            Row("tree-append-8", "append + fsync, 8 callers", "commits", workloads.append(2 * seconds, 8)),
            Row("tree-append-16", "append + fsync, 16 callers", "commits", workloads.append(3 * seconds, 16)),
            Row("tree-create", "create + write + fsync", "files", workloads.create(seconds), 1.2),
            Row("tree-sqlite", "SQLite commits, growing WAL", "commits", workloads.sqlite(seconds, "WAL"), 1.2),
            Row("tree-sqlite-reused", "SQLite commits, reused WAL", "commits", workloads.sqlite_reused(seconds, stack)),
            Row("tree-sqlite-journal", "SQLite commits, rollback journal", "commits", workloads.sqlite(seconds, "DELETE"), 1.0)]


def small_file_rows(project: workloads.Project) -> list[Row]:
    return [Row("tree-untar", "tar x", "files", workloads.untar(project, "tar")),
            Row("tree-clone", "git clone", "files", workloads.clone(project)),
            Row("tree-small-16", "small files, 16 callers", "files", workloads.small_files(project.files, 16))]


def warm_rows(project: workloads.Project) -> list[Row]:
    return [Row("tree-grep", "grep -r, warm", "files", workloads.warm(project, "tar0", "grep", "-rc", "file", ".")),
            Row("tree-status", "git status, warm", "files", workloads.warm(project, "clone0", "git", "status"), 0.65),
            Row("tree-list", "ls -lR, warm", "files", workloads.warm(project, "tar0", "ls", "-lR"), 0.85)]


def busy_rows(seconds: float, project: workloads.Project) -> list[Row]:
    return [Row("tree-busy-append", "append + fsync, busy machine", "commits", workloads.append(seconds, 1)),
            Row("tree-busy-untar", "tar x, busy machine", "files", workloads.untar(project, "busy"))]


def tree(b: Bench) -> Iterator[report.Result]:
    """Each kind of rows gets new sides, which bounds the disk space. Nothing is deleted before, because that would make garbage."""
    seconds, size_mib = b.pick(0.1, 0.1, 0.3, tiny=0.01), b.pick(64, 128, 256, tiny=8)
    with sides.all_sides(b) as found, contextlib.ExitStack() as stack:
        for row in commit_rows(seconds, stack):
            yield sides.compare(turns.plan(b), found, row)
    with sides.all_sides(b) as found, mounts.scratch(b.dir) as top:
        project = workloads.make_project(top, b.pick(800, 1600, 5000, tiny=16))
        found[sides.BELOW].flush()
        for row in small_file_rows(project):
            yield sides.compare(turns.plan(b, rounds_max=30), found, row)
        for row in warm_rows(project):
            yield sides.compare(turns.plan(b, rounds_max=500), found, row)
        with processes.busy_machine():
            for row in busy_rows(3 * seconds, project):
                yield sides.compare(turns.plan(b, rounds_max=30), found, row)
    with sides.all_sides(b) as found:
        for rounds_max, row in ((40, Row("tree-write-4k", "writes of 4 KiB", "MiB", workloads.write("pages", size_mib // 8, len(PAGE)))),
                                (20, Row("tree-write", "writes of 1 MiB", "MiB", workloads.write("stream", size_mib, MIB), 0.8)),
                                (100, Row("tree-read", "reads of 1 MiB, cold", "MiB", workloads.read("stream", size_mib), 0.8))):
            yield sides.compare(turns.plan(b, rounds_max=rounds_max), found, row)


def fio(b: Bench) -> Iterator[report.Result]:
    mounts.need("fio")
    size_mib, runtime_ms = b.pick(128, 256, 1024, tiny=1), b.pick(100, 150, 500)
    rows = [Row("fio-randread", "fio: random reads of 4 KiB", "reads", workloads.fio("read", size_mib, f"--runtime={runtime_ms}ms")),
            Row("fio-randwrite", "fio: random writes of 4 KiB", "writes",
                workloads.fio("write", size_mib, f"--io_size={size_mib * MIB // 16}", "--end_fsync=1"))]
    with sides.all_sides(b) as found:
        for row in rows:
            yield sides.compare(turns.plan(b), found, row)


def space(b: Bench) -> int:
    """The most that a group of short rounds holds on the disk."""
    return (3 + len(b.beside_protofs)) * b.pick(2048, 4096, 8192, tiny=128) * MIB


# ---- An fsync beside a stream -----------------------------------------------------------------------

STREAM = """
import mmap, os, sys, time
fd, piece = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT | int(sys.argv[3])), mmap.mmap(-1, 1 << 20)
piece.write(os.urandom(len(piece)))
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
    workloads.write_file(side / "stream", b"")
    (side / "stream").unlink()
    return alone, beside, rate


def beside(b):
    rounds, seconds = b.pick(2, 5, 9), 4
    b.need(int(rounds * seconds * STREAM_RATE))
    with sides.new_store(b) as ours, mounts.scratch(b.dir) as plain:
        # Without O_DIRECT, ext4 would keep the stream in memory for longer than a round lasts.
        places = ((ours.path, 0), (plain, os.O_DIRECT))
        rounds_found = [[beside_stream(side, seconds, flags) for side, flags in places] for _ in range(rounds)]
    found, below = zip(*rounds_found)
    alone, busy, rate = (report.percentile(column, 0.5) for column in zip(*found))
    ext4 = report.percentile([one[1] / one[0] for one in below], 0.5)
    return [report.figure("tree-beside", "99th percentile of fsync beside a stream, against without", "ratio",
                          [one[1] / one[0] for one in found], 3,
                          note=f"{alone * 1e3:.1f} and {busy * 1e3:.1f} ms; the stream had {rate / 1e6:.0f} MB/s; "
                               f"ext4 reaches {ext4:.1f}")]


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
        b.init(where, "--cloud", cloud)
        mounts.run(b.bin / "bench_tree", where, count)
        with b.mount(where, point) as pid:
            for _ in range(count // 100):
                (point / f"d{chance.randrange(count // 1000)}/f{chance.randrange(1000)}").stat()
            (point / ".protofs/.ctl/flush").write_text("1", encoding="ascii")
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

def overwrites(b):
    """A day's load in a minute or two: a file is overwritten ten times at random offsets, with almost no retention in the bucket."""
    size, piece, chance = b.pick(256, 512, 2048) * MIB, PAGE * 4, random.Random(1)
    b.need(10 * size)
    disk, bucket = [], []
    with mounts.scratch(b.dir) as top:
        where, point = top / "store", top / "mnt"
        b.create(where, "--cloud", f"file://{top}/bucket", "--upload-interval=1s", "--compression=none", "--undo=no")
        with b.mount(where, point, "--bucket-keep", "1s"), open(point / "file", "wb", buffering=0) as file:
            for _ in range(size // len(piece)):
                file.write(piece)
            for _ in range(40):
                for _ in range(size // 4 // len(piece)):
                    os.pwrite(file.fileno(), chance.randbytes(len(piece)), chance.randrange(size // len(piece)) * len(piece))
                os.fsync(file.fileno())
                time.sleep(2)  # a day has pauses
                disk.append(mounts.size_of(where) / size)
                bucket.append(mounts.size_of(top / "bucket") / size)
    return [report.figure(f"space-{name}", f"random overwrites, plain bucket, undo=no: the {name}, against what is needed", "ratio",
                          values, round(2.5 + 600 * MIB / size, 1))
            for name, values in (("disk", disk), ("bucket", bucket))]


def amplification(b: Bench) -> list[report.Result]:
    """The daemon's disk traffic for work that only writes, in pages of PostgreSQL's size. Each phase includes its background work."""
    size, count, chance = 8192, b.pick(8192, 65536, 65536, tiny=64), random.Random(1)
    lag = count // 32

    def put(page: int, data: bytes = b"") -> None:
        if os.pwrite(file.fileno(), data or chance.randbytes(size), page * size) != size:
            raise OSError("a write was cut short; is the filesystem full?")

    def extend(step: int) -> None:
        """As PostgreSQL extends a table: with zeros, which it overwrites soon."""
        put(count + step, bytes(size))
        if step >= lag:
            put(count + step - lag)

    phases: dict[str, tuple[int, Callable[[int], None]]] = {
        "sequential": (count, put), "overwrite": (2 * count, lambda _: put(chance.randrange(count))), "extend": (count, extend)}
    traffic: dict[str, dict[str, float]] = {"read": {}, "written": {}}
    with sides.new_store(b) as side, open(side.path / "file", "w+b", buffering=0) as file:
        assert side.pid
        for phase, (steps, work) in phases.items():
            before = mounts.disk_mib(side.pid)
            for step in range(steps):
                work(step)
            os.fsync(file.fileno())
            time.sleep(b.pick(5, 8, 8, tiny=0))  # the collector also starts after some idle seconds
            side.await_idle(turns.plan(b).idle_window_s)
            for by_phase, old, new in zip(traffic.values(), before, mounts.disk_mib(side.pid)):
                by_phase[phase] = new - old
    return [report.figure(f"amplification-{name}", f"{name} by the daemon, for {(5 * count - lag) * size // MIB:,} MiB of writes", "MiB",
                          [sum(traffic[name].values())], b.pick(None, limit, limit),
                          note=", ".join(f"{phase} {mib:.0f}" for phase, mib in traffic[name].items()))
            for name, limit in (("read", 2000), ("written", 3000))]


GROUPS = {"tree": tree, "fio": fio, "amplification": amplification, "beside": beside, "many": many, "overwrites": overwrites}
