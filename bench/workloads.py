"""
The work that the file rows time. Each function returns a sides.Workload.

No workload writes zeros, or overwrites bytes with the same ones: a filesystem may skip both.
"""

import contextlib
import json
import mmap
import os
import random
import sqlite3
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import mounts
import processes
import report
from mounts import BenchError
from sides import Side, Workload
from turns import Timing

MIB = 1 << 20
PAGE = random.Random(1).randbytes(4096)
PAGES = [random.Random(number).randbytes(len(PAGE)) for number in range(1024)]  # a bucket would compress one that repeats


def repeat(seconds: float, step: Callable[[int], object]) -> int:
    """Calls STEP(0), STEP(1) ... for that long, and at least once. Returns how often."""
    count, end = 0, time.monotonic() + seconds
    while count == 0 or time.monotonic() < end:
        step(count)
        count += 1
    return count


def timed(work: Callable[[], int]) -> Timing:
    """WORK returns its count of operations."""
    begin = time.monotonic()
    return Timing(work(), time.monotonic() - begin)


def new_directory(side: Side, name: str) -> Path:
    side.before_many_files()
    (side.path / name).mkdir()
    side.flush()
    return side.path / name


def write_file(path: Path, piece: bytes | mmap.mmap, count: int = 1, sync: bool = True) -> None:
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o644)
    try:
        for _ in range(count):
            write_whole(fd, piece)
        if sync:
            os.fsync(fd)
    finally:
        os.close(fd)


def write_whole(fd: int, piece: bytes | mmap.mmap) -> None:
    if os.write(fd, piece) != len(piece):
        raise OSError("a write was cut short; is the filesystem full?")


# ---- Commits ----------------------------------------------------------------------------------------

def create(seconds: float) -> Workload:
    def workload(side: Side, number: int) -> Timing:
        top = new_directory(side, f"create{number}")
        return timed(lambda: repeat(seconds, lambda count: write_file(top / str(count), PAGES[count % len(PAGES)])))
    return workload


def append(seconds: float, callers: int, per_caller: bool = False) -> Workload:
    """Each caller has a file of its own."""
    def workload(side: Side, _: int) -> Timing:
        def caller(index: int) -> int:
            def commit(count: int) -> None:
                write_whole(file.fileno(), PAGES[(count * callers + index) % len(PAGES)])
                os.fsync(file.fileno())
            with open(side.path / f"log{index}", "ab", buffering=0) as file:
                return repeat(seconds, commit)
        return processes.together(callers, caller, per_caller)
    return workload


def overwrite(seconds: float, pages: int) -> Workload:
    """As PostgreSQL writes its WAL: in a file that exists, 16 commits rewrite a page of 8 KiB before the next page is begun."""
    size = 2 * len(PAGE)

    def workload(side: Side, number: int) -> Timing:
        def commit(count: int) -> None:
            page, begin = os.urandom(size), time.monotonic()
            if os.pwrite(file.fileno(), page, count // 16 % pages * size) != size:
                raise OSError("a write was cut short; is the filesystem full?")
            os.fdatasync(file.fileno())
            latencies.append(time.monotonic() - begin)

        latencies: list[float] = []
        write_file(path := side.path / f"overwrite{number}", 2 * PAGE, pages)
        with open(path, "r+b", buffering=0) as file:
            timing = timed(lambda: repeat(seconds, commit))
        timing.p99_s = report.percentile(latencies, 0.99)
        return timing
    return workload


@contextlib.contextmanager
def database(path: Path, journal_mode: str) -> Iterator[sqlite3.Connection]:
    """Each transaction is durable."""
    with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as base:
        base.execute(f"PRAGMA journal_mode = {journal_mode}")
        base.execute("PRAGMA synchronous = FULL")
        base.execute("CREATE TABLE t (x BLOB)")
        yield base


def inserts(base: sqlite3.Connection, seconds: float) -> Timing:
    return timed(lambda: repeat(seconds, lambda _: base.execute("INSERT INTO t VALUES (randomblob(200))")))


def sqlite(seconds: float, journal_mode: str) -> Workload:
    """A new database for each round."""
    def workload(side: Side, number: int) -> Timing:
        with database(side.path / f"{journal_mode}{number}.db", journal_mode) as base:
            return inserts(base, seconds)
    return workload


def fill_wal(base: sqlite3.Connection) -> None:
    base.execute("INSERT INTO t VALUES (randomblob(5000000))")  # more than the 1,000 pages of a checkpoint


def sqlite_reused(seconds: float, stack: contextlib.ExitStack) -> Workload:
    """After its first checkpoint, SQLite overwrites its write-ahead log, which spares ext4 its journal. STACK closes the databases."""
    bases: dict[Side, sqlite3.Connection] = {}

    def workload(side: Side, _: int) -> Timing:
        if side not in bases:
            bases[side] = stack.enter_context(database(side.path / "reused.db", "WAL"))
            fill_wal(bases[side])
        return inserts(bases[side], seconds)
    return workload


# ---- Small files ------------------------------------------------------------------------------------

@dataclass(frozen=True)
class Project:
    """Text files as a project has them, in an archive and in a packed git repository."""
    files: int
    archive: Path
    repository: Path


def run_plain(directory: Path, *command: str | Path) -> None:
    """Without the user's own locale and settings of git and tar."""
    mounts.run(*command, cwd=directory, env={"PATH": os.environ.get("PATH", os.defpath), "GIT_CONFIG_NOSYSTEM": "1"})


def make_project(top: Path, files: int) -> Project:
    chance, tree = random.Random(1), top / "project"
    for i in range(files):
        path = tree / f"part{i % 40}" / f"{i}.txt"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"file {i}\n" + chance.randbytes(int(chance.expovariate(1 / 3000))).hex("\n", 32), encoding="ascii")
    run_plain(top, "tar", "-cf", "project.tar", "project")
    git = ("git", "-c", "user.name=bench", "-c", "user.email=bench@localhost", "-c", "gc.auto=0")
    for command in ("init", "-q"), ("add", "."), ("commit", "-qm", "all"), ("repack", "-adq", "--window=0"):
        run_plain(tree, *git, *command)
    return Project(files, top / "project.tar", tree)


def program(project: Project, directory: Path, *command: str | Path) -> Timing:
    def work() -> int:
        run_plain(directory, *command)
        return project.files
    return timed(work)


def untar(project: Project, name: str) -> Workload:
    """Leaves the directories NAME0, NAME1 ..."""
    return lambda side, number: program(project, new_directory(side, f"{name}{number}"), "tar", "-xf", project.archive)


def clone(project: Project) -> Workload:
    """Leaves clone0, clone1 ... On the filesystem of the repository, git would link its objects instead of copying them."""
    return lambda side, number: program(project, new_directory(side, f"clone{number}"),
                                        "git", "clone", "-q", "--no-hardlinks", project.repository, ".")


def warm(project: Project, directory: str, *command: str) -> Workload:
    """COMMAND in a directory that an earlier row has left, and in which it has run before."""
    def workload(side: Side, number: int) -> Timing:
        if number == 0:
            run_plain(side.path / directory, *command)
        return program(project, side.path / directory, *command)
    return workload


def small_files(files: int, callers: int) -> Workload:
    """Each caller writes its share of the files in a directory of its own, without fsync, and reads them back."""
    def workload(side: Side, number: int) -> Timing:
        top = new_directory(side, f"small{number}")

        def caller(index: int) -> int:
            (top / str(index)).mkdir()
            paths = [top / str(index) / str(i) for i in range(files // callers)]
            for path in paths:
                write_file(path, PAGE, sync=False)
            for path in paths:
                with open(path, "rb", buffering=0) as file:
                    if file.read(len(PAGE)) != PAGE:
                        raise OSError(f"{path} does not hold what was written")
            return len(paths)
        return processes.together(callers, caller)
    return workload


# ---- Large files ------------------------------------------------------------------------------------

def buffer(size: int) -> mmap.mmap:
    """Incompressible, and aligned to a page as the buffers of cat and dd are."""
    piece = mmap.mmap(-1, size)
    piece.write(random.Random(1).randbytes(size))
    return piece


def write(name: str, size_mib: int, call_size: int) -> Workload:
    """Leaves the files NAME0, NAME1 ..."""
    piece = buffer(call_size)

    def workload(side: Side, number: int) -> Timing:
        def work() -> int:
            write_file(side.path / f"{name}{number}", piece, size_mib * MIB // call_size)
            return size_mib
        return timed(work)
    return workload


def read_file(path: Path, size_mib: int) -> Timing:
    piece = buffer(MIB)

    def work() -> int:
        size = 0
        with open(path, "rb", buffering=0) as file:
            while count := file.readinto(piece):
                size += count
        if size != size_mib * MIB:
            raise BenchError(f"{path} has {size} bytes of {size_mib * MIB}")
        return size_mib
    return timed(work)


def read(name: str, size_mib: int) -> Workload:
    """Reads the files that write() has left, one a round, with cold caches."""
    def workload(side: Side, number: int) -> Timing:
        path = side.path / f"{name}{number % max(1, len(list(side.path.glob(f'{name}*'))))}"
        side.forget(path)
        return read_file(path, size_mib)
    return workload


def fio(direction: str, size_mib: int, *options: str) -> Workload:
    """Random calls of 4 KiB in a cold file, one at a time and each block at most once. DIRECTION is read or write."""
    def workload(side: Side, number: int) -> Timing:
        path = side.path / "random"
        if not path.exists():
            write_file(path, buffer(MIB), size_mib)
            side.flush()
        side.forget(path)
        text = mounts.run("fio", "--name=bench", f"--filename={path.name}", f"--rw=rand{direction}", "--bs=4k", "--ioengine=psync",
                          f"--size={size_mib}m", f"--randseed={number + 1}", "--refill_buffers", "--thread", "--output-format=json",
                          *options, cwd=side.path)
        try:
            job = json.loads(text[text.index("{"):])["jobs"][0][direction]  # notes may precede it
            return Timing(job["total_ios"], max(job["runtime"], 1) / 1000)
        except (ValueError, LookupError) as error:
            raise BenchError(f"fio printed no result: {text[:200]}") from error
    return workload
