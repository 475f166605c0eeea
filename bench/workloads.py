"""The work that the file rows time. Each function returns a sides.Workload."""

import contextlib
import json
import mmap
import os
import random
import sqlite3
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import mounts
import processes
from mounts import BenchError
from sides import Side, Workload

MIB = 1 << 20
PAGE = random.Random(1).randbytes(4096)


def repeat(seconds: float, step: Callable[[int], object]) -> int:
    """Calls STEP(0), STEP(1) ... for that long, and at least once. Returns how often."""
    count, end = 0, time.monotonic() + seconds
    while count == 0 or time.monotonic() < end:
        step(count)
        count += 1
    return count


def rate(work: Callable[[], int]) -> float:
    """WORK returns its count of operations."""
    begin = time.monotonic()
    return work() / (time.monotonic() - begin)


def new_directory(side: Side, name: str) -> Path:
    (side.path / name).mkdir()
    side.settle()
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
    def workload(side: Side, number: int) -> float:
        top = new_directory(side, f"create{number}")
        return rate(lambda: repeat(seconds, lambda count: write_file(top / str(count), PAGE)))
    return workload


def append(seconds: float, callers: int) -> Workload:
    """Each caller has a file of its own."""
    def workload(side: Side, _: int) -> float:
        def caller(index: int) -> int:
            def commit(_: int) -> None:
                write_whole(file.fileno(), PAGE)
                os.fsync(file.fileno())
            with open(side.path / f"log{index}", "ab", buffering=0) as file:
                return repeat(seconds, commit)
        return processes.together(callers, caller)
    return workload


def sqlite(seconds: float, reused: bool = False) -> Workload:
    """
    Each transaction is durable: synchronous is FULL, with a write-ahead log. That log grows until the first checkpoint, and is
    REUSED from then on, which spares ext4 its journal.
    """
    def workload(side: Side, number: int) -> float:
        with contextlib.closing(sqlite3.connect(side.path / f"{number}-{reused}.db", isolation_level=None)) as base:
            base.execute("PRAGMA journal_mode = WAL")
            base.execute("PRAGMA synchronous = FULL")
            base.execute("CREATE TABLE t (i INTEGER PRIMARY KEY, x TEXT)")
            if reused:
                base.execute("INSERT INTO t VALUES (-1, zeroblob(5000000))")  # more than the 1,000 pages of a checkpoint
            return rate(lambda: repeat(seconds, lambda count: base.execute("INSERT INTO t VALUES (?, ?)", (count, "x" * 100))))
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


def program(project: Project, directory: Path, *command: str | Path) -> float:
    def work() -> int:
        run_plain(directory, *command)
        return project.files
    return rate(work)


def untar(project: Project, name: str) -> Workload:
    """Leaves the directories NAME0, NAME1 ..."""
    return lambda side, number: program(project, new_directory(side, f"{name}{number}"), "tar", "-xf", project.archive)


def clone(project: Project) -> Workload:
    """Leaves clone0, clone1 ... On the filesystem of the repository, git would link its objects instead of copying them."""
    return lambda side, number: program(project, side.path, "git", "clone", "-q", "--no-hardlinks", project.repository, f"clone{number}")


def warm(project: Project, directory: str, *command: str) -> Workload:
    """COMMAND in a directory that an earlier row has left, and in which it has run before."""
    def workload(side: Side, number: int) -> float:
        if number == 0:
            run_plain(side.path / directory, *command)
        return program(project, side.path / directory, *command)
    return workload


def small_files(files: int, callers: int) -> Workload:
    """Each caller writes its share of the files in a directory of its own, without fsync, and reads them back."""
    def workload(side: Side, number: int) -> float:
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

    def workload(side: Side, number: int) -> float:
        def work() -> int:
            write_file(side.path / f"{name}{number}", piece, size_mib * MIB // call_size)
            return size_mib
        return rate(work)
    return workload


def read(name: str, size_mib: int) -> Workload:
    """Reads the files that write() has left, with cold caches."""
    piece = buffer(MIB)

    def workload(side: Side, number: int) -> float:
        def work() -> int:
            size = 0
            with open(path, "rb", buffering=0) as file:
                while count := file.readinto(piece):
                    size += count
            if size != size_mib * MIB:
                raise BenchError(f"{path} has {size} bytes of {size_mib * MIB}")
            return size_mib

        path = side.path / f"{name}{number}"
        side.forget(path)
        return rate(work)
    return workload


def fio(direction: str, size_mib: int, *options: str) -> Workload:
    """Random calls of 4 KiB in a cold file, one at a time and each block at most once. DIRECTION is read or write."""
    def workload(side: Side, number: int) -> float:
        path = side.path / "random"
        if not path.exists():
            write_file(path, buffer(MIB), size_mib)
            side.settle()
        side.forget(path)
        text = mounts.run("fio", "--name=bench", f"--filename={path.name}", f"--rw=rand{direction}", "--bs=4k", "--ioengine=psync",
                          f"--size={size_mib}m", f"--randseed={number + 1}", "--thread", "--output-format=json", *options, cwd=side.path)
        try:
            job = json.loads(text[text.index("{"):])["jobs"][0][direction]  # notes may precede it
            return float(job["total_ios"] * 1000 / max(job["runtime"], 1))
        except (ValueError, LookupError) as error:
            raise BenchError(f"fio printed no result: {text[:200]}") from error
    return workload
