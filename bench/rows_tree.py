"""Benchmarks of files on a mount, against the same programs on the underlying filesystem."""

import contextlib
import os
import random
import subprocess
import sys
import time

import mounts
import postgres
import processes
import report
import sides
import workloads
from rows import MIB, Bench
from sides import Row, Side
from workloads import PAGE

STREAM_RATE = 300e6  # bytes per second of the stream that runs while fsync is measured


def commit_rows(seconds: float) -> list[Row]:
    return [Row("tree-append", "append 4 KiB + fsync", "commits", workloads.append(seconds, 1), 1.2),
            Row("tree-append-8", "append + fsync, 8 callers", "commits", workloads.append(seconds, 8)),
            Row("tree-append-16", "append + fsync, 16 callers", "commits", workloads.append(seconds, 16)),
            Row("tree-create", "create + write + fsync", "files", workloads.create(seconds), 1.2),
            Row("tree-sqlite", "SQLite commits, growing WAL", "commits", workloads.sqlite(seconds), 1.2),
            Row("tree-sqlite-reused", "SQLite commits, reused WAL", "commits", workloads.sqlite(seconds, reused=True))]


def small_file_rows(project: workloads.Project) -> list[Row]:
    return [Row("tree-untar", "tar x", "files", workloads.untar(project, "tar"), 0.3),
            Row("tree-clone", "git clone", "files", workloads.clone(project), 0.5),
            Row("tree-small-16", "small files, 16 callers", "files", workloads.small_files(project.files, 16)),
            Row("tree-grep", "grep -r, warm", "files", workloads.warm(project, "tar0", "grep", "-rc", "file", ".")),
            Row("tree-status", "git status, warm", "files", workloads.warm(project, "clone0", "git", "status"), 0.8),
            Row("tree-list", "ls -lR, warm", "files", workloads.warm(project, "tar0", "ls", "-lR"), 0.8)]


def busy_rows(seconds: float, project: workloads.Project) -> list[Row]:
    return [Row("tree-busy-append", "append + fsync, busy machine", "commits", workloads.append(seconds, 1)),
            Row("tree-busy-untar", "tar x, busy machine", "files", workloads.untar(project, "busy"))]


def large_file_rows(size_mib: int) -> list[Row]:
    return [Row("tree-write-4k", "writes of 4 KiB", "MiB", workloads.write("pages", size_mib // 8, len(PAGE))),
            Row("tree-write", "writes of 1 MiB", "MiB", workloads.write("stream", size_mib, MIB), 0.8),
            Row("tree-read", "reads of 1 MiB, cold", "MiB", workloads.read("stream", size_mib), 0.8)]


def tree(b: Bench) -> list[report.Result]:
    rounds, seconds, size_mib = b.pick(3, 5, 15, tiny=2), b.pick(0.15, 0.3, 0.5, tiny=0.01), b.pick(64, 128, 256, tiny=8)
    b.need((2 + len(b.beside_protofs)) * rounds * size_mib * MIB)
    with sides.all_sides(b) as found, mounts.scratch(b.dir) as top:
        project = workloads.make_project(top, b.pick(800, 1600, 10000, tiny=16))
        found[sides.BELOW].settle()
        results = [sides.compare(rounds, found, row) for row in commit_rows(seconds) + small_file_rows(project)]
        with processes.busy_machine():
            results += [sides.compare(rounds, found, row) for row in busy_rows(seconds, project)]
        return results + [sides.compare(rounds, found, row) for row in large_file_rows(size_mib)]


def fio(b: Bench) -> list[report.Result]:
    mounts.need("fio")
    size_mib, runtime_ms = b.pick(128, 256, 1024, tiny=1), b.pick(200, 400, 2000)
    b.need((2 + len(b.beside_protofs)) * size_mib * MIB)
    rows = [Row("fio-randread", "fio: random reads of 4 KiB", "reads", workloads.fio("read", size_mib, f"--runtime={runtime_ms}ms")),
            Row("fio-randwrite", "fio: random writes of 4 KiB", "writes",
                workloads.fio("write", size_mib, f"--io_size={size_mib * MIB // 16}", "--end_fsync=1"))]
    with sides.all_sides(b) as found:
        return [sides.compare(b.pick(3, 5, 9, tiny=1), found, row) for row in rows]


def pgbench(b: Bench) -> list[report.Result]:
    """Each side's server starts in its first turn, and then stays."""
    programs = postgres.find_programs()
    scale, length = b.pick(2, 4, 20, tiny=1), b.pick("--time=1", "--time=2", "--time=10", tiny="--transactions=5")
    servers: dict[Side, postgres.Server] = {}

    def workload(side: Side, _: int) -> float:
        if side not in servers:
            servers[side] = stack.enter_context(postgres.started(programs, side.path, scale))
            side.settle()
        return servers[side].transactions_per_second(length)

    flags = ("-o", "allow_other") if postgres.is_other_user() else ()
    with sides.all_sides(b, *flags) as found, contextlib.ExitStack() as stack:
        result = sides.compare(b.pick(3, 5, 9, tiny=1), found, Row("pgbench", f"pgbench, {postgres.CLIENTS} clients", "commits", workload))
    return [result]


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
    workloads.write_file(side / "stream", b"")
    (side / "stream").unlink()
    return alone, beside, rate


def beside(b):
    rounds, seconds = b.pick(2, 5, 9), 4
    b.need(int(rounds * seconds * STREAM_RATE))
    with b.store() as (mnt, _, _), mounts.scratch(b.dir) as plain:
        # Without O_DIRECT, ext4 would keep the stream in memory for longer than a round lasts.
        places = ((mnt, 0), (plain, os.O_DIRECT))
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
    return [report.figure(f"space-{name}", f"random overwrites: the {name}, against what is needed", "ratio", values,
                          round(2.5 + 600 * MIB / size, 1))
            for name, values in (("disk", disk), ("bucket", bucket))]


GROUPS = {"tree": tree, "fio": fio, "pgbench": pgbench, "beside": beside, "many": many, "overwrites": overwrites}
