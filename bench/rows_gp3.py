"""Files on the modelled cloud disks, also with a bucket or a cluster, and what bulk work there costs a database."""

import contextlib
import dataclasses
import mmap
import random
import sqlite3
import statistics
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import model_disk
import mounts
import report
import rows_cluster
import sides
import turns
import workloads
from rows import MIB, Bench
from sides import BELOW, OURS, Row, Side
from turns import Timing


def files(b: Bench) -> Iterator[report.Result]:
    """A turn lasts much longer than a burst of the disk."""
    def counted(row: Row, side: Side, number: int) -> Timing:
        before = disk.counters()
        timing = disk.limit(row.workload)(side, number)
        requests, size = ((new - old) / timing.operations for old, new in zip(before, disk.counters()))
        costs[side] = f"{requests:.1f} requests and {size / 1024:,.0f} KiB"
        return timing

    seconds, size_mib, rounds = b.pick(1, 1, 3, tiny=0.01), b.pick(128, 128, 256, tiny=1), turns.plan(b).rounds_min
    costs: dict[Side, str] = {}
    with model_disk.mounted(b) as disk, disk.sides() as found, contextlib.ExitStack() as stack:
        for row in (Row("gp3-append", "append 4 KiB + fsync", "commits", workloads.append(seconds, 1)),
                    Row("gp3-append-8", "append + fsync, 8 callers", "commits", workloads.append(seconds, 8)),
                    Row("gp3-sqlite", "SQLite commits, reused WAL", "commits", workloads.sqlite_reused(seconds, stack)),
                    Row("gp3-write", "writes of 1 MiB", "MiB", workloads.write("stream", size_mib, MIB)),
                    Row("gp3-read", "reads of 1 MiB, cold", "MiB", workloads.read("stream", size_mib))):
            result = sides.compare(turns.plan(b, rounds_max=rounds), found, dataclasses.replace(row, workload=partial(counted, row)))
            each = ", ".join(f"{name} {costs[side]}" for name, side in found.items() if name in result.rates)
            yield dataclasses.replace(result, note=f"{result.note}; each costs {each}", drained=None)


def rate_and_writes(disk: model_disk.Disk, found: dict[str, Side], row: Row, writes_goal: float | None) -> Iterator[report.Result]:
    """The writes are totals, and include those that a side has deferred to the end of its turn."""
    def counted(side: Side, number: int) -> Timing:
        before = disk.writes()
        timing = disk.limit(row.workload)(side, number)
        side.flush()
        writes[side] += disk.writes() - before
        commits[side] += timing.operations
        return timing

    writes, commits = dict.fromkeys(found.values(), 0), dict.fromkeys(found.values(), 0.0)
    for side in found.values():  # creates the files
        disk.limit(row.workload)(side, 0)
        side.flush()
    plan = turns.plan(disk.bench, rounds_max=turns.plan(disk.bench).rounds_min)
    result = sides.compare(plan, found, dataclasses.replace(row, workload=counted))
    yield dataclasses.replace(result, drained=None)
    if each := {name: writes[found[name]] / commits[found[name]] for name in result.rates}:
        result = report.figure(f"{row.name}-writes", f"{row.what}: device writes", "writes", [each[OURS]], writes_goal)
        yield dataclasses.replace(result, rates=each, operation="writes a commit")


def low_iops(b: Bench) -> Iterator[report.Result]:
    seconds = b.pick(1, 1.5, 5, tiny=0.01)
    with model_disk.mounted(b, model_disk.LOW_IOPS) as disk, disk.sides() as found, contextlib.ExitStack() as stack:
        append = Row("iops-append", "append 4 KiB + fsync", "commits", workloads.append(seconds, 1))
        yield from rate_and_writes(disk, found, append, None)
        sqlite = Row("iops-sqlite", "SQLite commits, reused WAL", "commits", workloads.sqlite_reused(seconds, stack), 0.9)
        yield from rate_and_writes(disk, found, sqlite, 1.2)


# ---- Large files with a bucket or a cluster ---------------------------------------------------------

def copy_in(disk: model_disk.Disk, side: Side, size_mib: int) -> Timing:
    """Until the bucket, if there is one, has the file."""
    def work() -> int:
        workloads.write_file(side.path / "large", piece, size_mib)
        if side.control:
            side.flush()
        return size_mib

    piece = workloads.buffer(MIB)
    with disk.limited():
        return workloads.timed(work)


def write_below(disk: model_disk.Disk, size_mib: int, b: Bench) -> Timing:
    with sides.new_directory(b.dir) as side:
        return copy_in(disk, side, size_mib)


def write_with_bucket(disk: model_disk.Disk, size_mib: int, b: Bench) -> Timing:
    with mounts.scratch(b.bucket_dir) as elsewhere, sides.new_store(b, bucket=f"file://{elsewhere}/bucket") as side:
        return copy_in(disk, side, size_mib)


def write_on_leader(disk: model_disk.Disk, size_mib: int, b: Bench) -> Timing:
    with rows_cluster.cluster(b, 3, "--undo=yes", followers_dir=b.bucket_dir) as (leader, *_):
        return copy_in(disk, Side(leader.point), size_mib)


def read_below(disk: model_disk.Disk, size_mib: int, b: Bench) -> Timing:
    with sides.new_directory(b.dir) as side:
        workloads.write_file(side.path / "large", workloads.buffer(MIB), size_mib)
        side.forget(side.path / "large")
        with disk.limited():
            return workloads.read_file(side.path / "large", size_mib)


def read_from_bucket(disk: model_disk.Disk, size_mib: int, b: Bench) -> Timing:
    with mounts.scratch(b.bucket_dir) as elsewhere, mounts.scratch(b.dir) as top:
        url = f"file://{elsewhere}/bucket"
        with sides.new_store(b, bucket=url) as side:
            workloads.write_file(side.path / "large", workloads.buffer(MIB), size_mib)
            side.flush()
        mounts.run(b.protofs, "clone", url, top / "store")
        disk.trim()
        with b.mount(top / "store", top / "mnt"):
            (top / "mnt").stat()  # returns when the daemon serves
            with disk.limited():
                return workloads.read_file(top / "mnt/work/large", size_mib)


def remote(b: Bench) -> Iterator[report.Result]:
    """Each turn has a new filesystem. The bucket and the followers are in --bucket-dir, so only one store uses the disk."""
    def turn(work: Callable[[model_disk.Disk, int, Bench], Timing], one: Bench, _: int) -> Timing:
        disk.trim()
        return work(disk, size_mib, one)

    size_mib, plan = b.pick(256, 512, 1024, tiny=1), turns.plan(b, rounds_max=turns.plan(b).rounds_min)
    with model_disk.mounted(b) as disk:
        for row, what, ours, below, goal in (
                ("gp3-bucket", "writes of 1 MiB, until a bucket has them", write_with_bucket, write_below, 0.9),
                ("gp3-leader", "writes of 1 MiB, on a cluster's leader", write_on_leader, write_below, 0.9),
                ("gp3-clone", "reads of 1 MiB from a bucket, on a new clone", read_from_bucket, read_below, 2.5)):
            by_side = {name: partial(turn, ours, one) for name, one in sides.programs(disk.bench).items()}
            outcome = turns.take(plan, by_side | {BELOW: partial(turn, below, disk.bench)}, OURS)
            result = report.comparison(row, what, outcome.rates, outcome.errors, OURS, BELOW, goal)
            yield dataclasses.replace(result, operation="MiB")


# ---- SQLite beside bulk work ------------------------------------------------------------------------

@dataclass(frozen=True)
class Work:
    """The kinds of bulk work on one store."""
    protofs: Path
    side: Side
    elsewhere: Path  # a directory on another disk
    size_mib: int

    def copy(self) -> None:
        workloads.write_file(self.side.path / "large", workloads.buffer(MIB), self.size_mib)
        self.side.flush()

    def fill(self) -> None:
        self.copy()
        self.side.forget(self.side.path / "large")

    def scatter(self) -> None:
        """Overwrites a quarter of a large file, which is too little garbage for an automatic collection."""
        chance, size = random.Random(1), 8192
        pages = self.size_mib * MIB // size
        self.copy()
        with open(self.side.path / "large", "r+b", buffering=0) as file:
            for page in chance.sample(range(pages), pages // 4):
                file.seek(page * size)
                workloads.write_whole(file.fileno(), chance.randbytes(size))
        self.side.flush()
        self.side.forget(self.side.path / "large")

    def command(self, name: str, *args: Path) -> None:
        mounts.run(self.protofs, name, self.side.path.parent, *args)


@dataclass(frozen=True)
class Bulk:
    name: str
    what: str
    goal: float
    size_mib: int
    prepare: Callable[[Work], None]
    run: Callable[[Work], None]
    has_bucket: bool = False


BULK = [Bulk("copy", "a copy and its upload", 0.85, 256, lambda _: None, Work.copy, has_bucket=True),
        Bulk("scrub", "protofs scrub", 0.9, 512, Work.fill, lambda work: work.command("scrub")),
        Bulk("backup", "protofs backup", 0.85, 512, Work.fill, lambda work: work.command("backup", work.elsewhere / "backup")),
        Bulk("gc", "protofs gc", 0.8, 256, Work.scatter, lambda work: work.command("gc"))]


def inserts_during(base: sqlite3.Connection, work: Callable[[], None]) -> Timing:
    latencies: list[float] = []
    with ThreadPoolExecutor() as pool:
        begin, running = time.monotonic(), pool.submit(work)
        while not latencies or not running.done():
            latencies.append(workloads.inserts(base, 0).seconds)
        running.result()
        return Timing(len(latencies), time.monotonic() - begin, p99_s=report.percentile(latencies, 0.99))


def alone_and_beside(b: Bench, disk: model_disk.Disk, bulk: Bulk) -> tuple[Timing, Timing]:
    """On a new store, whose pacer has yet to learn the speed of the disk."""
    disk.trim()
    with (mounts.scratch(b.bucket_dir) as elsewhere,
          sides.new_store(b, bucket=f"file://{elsewhere}/bucket" if bulk.has_bucket else None) as side,
          workloads.database(side.path / "reused.db", "WAL") as base):
        work = Work(b.protofs, side, elsewhere, b.pick(bulk.size_mib, bulk.size_mib, 2 * bulk.size_mib, tiny=1))
        bulk.prepare(work)
        workloads.fill_wal(base)
        side.flush()
        with disk.limited():
            workloads.inserts(base, b.pick(0.5, 0.5, 1, tiny=0))
            return workloads.inserts(base, b.pick(2, 2, 5, tiny=0)), inserts_during(base, partial(bulk.run, work))


def beside_row(disk: model_disk.Disk, bulk: Bulk) -> report.Result:
    def ratios(name: str) -> list[float]:
        return [beside.operations / beside.seconds / (alone.operations / alone.seconds) for alone, beside in found[name]]

    def note(name: str) -> str:
        rounds = [(one.operations / one.seconds, one.p99_s, one.seconds) for _, one in found[name]]
        rate, p99_s, seconds = (statistics.median(column) for column in zip(*rounds))
        return f"{name} {statistics.median(ratios(name)):.2f}: {rate:.0f} commits/s, p99 {p99_s * 1000:.1f} ms, for {seconds:.1f} s"

    programs = sides.programs(disk.bench)
    found: dict[str, list[tuple[Timing, Timing]]] = {name: [] for name in programs}
    for _ in range(disk.bench.pick(1, 5, 9)):
        for name, b in programs.items():
            found[name].append(alone_and_beside(b, disk, bulk))
    result = report.figure(f"gp3-beside-{bulk.name}", f"beside {bulk.what}", "ratio", ratios(OURS), bulk.goal, False,
                           "against SQLite alone; " + "; ".join(map(note, found)))
    if result.samples > 1:  # too few for a confidence interval
        result.settled = report.agree(result.p10, result.p90, result.value)
    return result


@contextlib.contextmanager
def resident_free_memory(size_mib: int) -> Iterator[None]:
    """
    A virtual machine may return large free ranges to its host, and then stalls a core for milliseconds when it uses them again. The
    model, the bucket and the backup would suffer that, only because they are in memory. A range stays while one of its pages is used.
    """
    step = 64 * mmap.PAGESIZE
    with mmap.mmap(-1, size_mib * MIB, mmap.MAP_SHARED | mmap.MAP_POPULATE) as memory:
        for start in range(0, len(memory), step):
            memory.madvise(mmap.MADV_REMOVE, start, step - mmap.PAGESIZE)
        yield


def beside(b: Bench) -> Iterator[report.Result]:
    with model_disk.mounted(b) as disk, resident_free_memory(b.pick(2048, 2048, 4096, tiny=1)):
        for bulk in BULK:
            yield beside_row(disk, bulk)


GROUPS = {"gp3-files": files, "gp3-remote": remote, "gp3-beside": beside, "iops": low_iops}
