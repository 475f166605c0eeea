"""The sides of a comparison, and the rounds in which they take turns."""

import contextlib
import ctypes
import dataclasses
import os
import sqlite3
import subprocess
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

import mounts
import report
from rows import Bench

# The names in a result's rates. BELOW is the filesystem of the scratch directory, whatever its type.
OURS, BELOW = "mount", "ext4"
WITH_BUCKET, WITH_CLOUD, BARE = "bucket", "cloud", "bare"
RESERVED = (OURS, BELOW, WITH_BUCKET, WITH_CLOUD, BARE)

FAILURES = (mounts.BenchError, OSError, subprocess.SubprocessError, sqlite3.Error)


@dataclass(frozen=True)
class Side:
    """A directory that belongs to the benchmark."""
    path: Path
    store: Path | None = None    # if the benchmark has mounted protofs there
    control: Path | None = None  # a write to it returns when that protofs has nothing left to do

    def settle(self) -> None:
        """Finishes delayed writes, which would otherwise slow down what is timed next."""
        if self.control:
            self.control.write_text("1", encoding="ascii")
        fd = os.open(self.store or self.path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            if ctypes.CDLL(None, use_errno=True).syncfs(fd) < 0:
                raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), str(self.path))
        finally:
            os.close(fd)

    def forget(self, file: Path) -> None:
        """Drops FILE, and the store, from the page cache."""
        for top, _, names in os.walk(self.store) if self.store else ():
            for name in names:
                with contextlib.suppress(FileNotFoundError):
                    drop_pages(Path(top, name))
        drop_pages(file)


def drop_pages(path: Path) -> None:
    if path.is_file():
        with open(path, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


# Does the work of one round, whose number it is given. Returns operations per second.
Workload = Callable[[Side, int], float]


@dataclass(frozen=True)
class Row:
    name: str
    what: str
    operation: str  # what its rates count
    workload: Workload
    limit: float | None = None


def programs(b: Bench, ours: str = OURS) -> dict[str, Bench]:
    """B for each protofs that is measured."""
    return {ours: b} | {name: dataclasses.replace(b, protofs=path) for name, path in b.beside_protofs.items()}


@contextlib.contextmanager
def new_store(b: Bench, *flags: str) -> Iterator[Side]:
    with b.store(flags=flags) as (point, store, _):
        (point / "work").mkdir()
        yield Side(point / "work", store, point / ".ctl/sync")


@contextlib.contextmanager
def all_sides(b: Bench, *flags: str) -> Iterator[dict[str, Side]]:
    """protofs, the filesystem below it, and what the command line puts beside them. FLAGS are for `protofs mount`."""
    with contextlib.ExitStack() as stack:
        sides = {name: stack.enter_context(new_store(one, *flags)) for name, one in programs(b).items()}
        for name, parent in {BELOW: b.dir, **b.beside}.items():
            sides[name] = Side(stack.enter_context(mounts.scratch(parent)))
        yield sides


def take_turns(rounds: int, turns: Mapping[str, Callable[[int], float]]) -> tuple[report.Rates, dict[str, str]]:
    """Each round starts with another side. Returns the rates of the sides that finished, and the errors of the others."""
    names = list(turns)
    rates: report.Rates = {name: {} for name in names}
    errors = {}
    for number in range(rounds):
        first = number % len(names)
        for name in names[first:] + names[:first]:
            if name in errors:
                continue
            try:
                rates[name][number] = turns[name](number)
            except FAILURES as error:
                errors[name] = str(error) or type(error).__name__
                del rates[name]
    return rates, errors


def compare(rounds: int, sides: Mapping[str, Side], row: Row, subject: str = OURS, baseline: str = BELOW) -> report.Result:
    def turn_of(side: Side) -> Callable[[int], float]:
        def turn(number: int) -> float:
            rate = row.workload(side, number)
            side.settle()
            return rate
        return turn

    rates, errors = take_turns(rounds, {name: turn_of(side) for name, side in sides.items()})
    result = report.comparison(row.name, row.what, rates, errors, subject, baseline, row.limit)
    result.operation = row.operation
    return result
