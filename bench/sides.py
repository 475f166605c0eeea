"""The sides of a comparison, and how each is kept from disturbing the others."""

import contextlib
import ctypes
import dataclasses
import os
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import mounts
import passthrough
import report
import turns
from rows import Bench
from turns import Timing

# The names in a result's rates. BELOW is the filesystem of the scratch directory, whatever its type.
OURS, BELOW, PASSTHROUGH = "mount", "ext4", "passthrough"
WITH_BUCKET, WITH_CLOUD, BARE = "bucket", "cloud", "bare"
RCLONE, USER = "rclone-s3", "user"
LEADER, SINGLE_WRITER = "leader", "single-writer"
RESERVED = (OURS, BELOW, PASSTHROUGH, WITH_BUCKET, WITH_CLOUD, BARE, RCLONE, USER, LEADER, SINGLE_WRITER)

IDLE_LOAD = 0.02        # of one core
IDLE_WINDOWS_MAX = 100
POLLING_S = 0.002       # a daemon that is stopped while it polls for requests concludes that the machine is busy


@dataclass(frozen=True)
class Side:
    """A directory that belongs to the benchmark."""
    path: Path
    store: Path | None = None    # holds the data, if the benchmark has mounted PATH
    control: Path | None = None  # a write to it returns when protofs has written everything
    pid: int | None = None       # of its daemon
    before_many_files: Callable[[], None] = lambda: None  # no file may be open

    def flush(self) -> None:
        """Finishes delayed writes, which would otherwise slow down what is timed next."""
        if self.control:
            self.control.write_text("1", encoding="ascii")
        self.flush_kernel()

    def flush_kernel(self) -> None:
        fd = os.open(self.store or self.path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            if ctypes.CDLL(None, use_errno=True).syncfs(fd) < 0:
                raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), str(self.path))
        finally:
            os.close(fd)

    def await_idle(self, window_s: float) -> float:
        """Lets the daemon finish sealing and collecting. Returns for how many seconds it was busy."""
        windows = 0
        while self.pid and windows < IDLE_WINDOWS_MAX:
            before = mounts.cpu_seconds(self.pid)
            time.sleep(window_s)
            if mounts.cpu_seconds(self.pid) - before < IDLE_LOAD * window_s:
                break
            windows += 1
        return windows * window_s

    def forget(self, file: Path) -> None:
        """Drops FILE, and the store, from the page cache."""
        self.forget_store()
        drop_pages(file)

    def forget_store(self) -> None:
        for top, _, names in os.walk(self.store) if self.store else ():
            for name in names:
                with contextlib.suppress(FileNotFoundError):
                    drop_pages(Path(top, name))


def drop_pages(path: Path) -> None:
    if path.is_file():
        with open(path, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


# Does the work of one round, whose number it is given.
Workload = Callable[[Side, int], Timing]
Maker = Callable[[], contextlib.AbstractContextManager[Side]]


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
def new_store(b: Bench, *flags: str, bucket: str | None = None, settings: Sequence[str] = ()) -> Iterator[Side]:
    """FLAGS are for `protofs mount`, and SETTINGS for `protofs create`. BUCKET is a URL; B.mount_env names its server."""
    with mounts.scratch(b.dir) as top:
        store, point = top / "store", top / "mnt"
        b.create(store, *(["--cloud", bucket] if bucket else []), *settings)
        with b.mount(store, point, *flags) as pid:
            (point / "work").mkdir()
            side = Side(point / "work", store, mounts.control(point, "flush" if bucket else "sync"), pid)
            side.flush()
            yield side


@contextlib.contextmanager
def new_directory(parent: Path) -> Iterator[Side]:
    with mounts.scratch(parent) as path:
        yield Side(path)


@contextlib.contextmanager
def new_passthrough(parent: Path, *flags: str) -> Iterator[Side]:
    def remount() -> None:
        """The example keeps every file that it has seen open, in a list. It would slow down, and then run out of descriptors."""
        mount.close()
        mount.enter_context(passthrough.mounted(top / "source", top / "mnt", *flags))

    with mounts.scratch(parent) as top, contextlib.ExitStack() as mount:
        (top / "source").mkdir()
        remount()
        yield Side(top / "mnt", top / "source", before_many_files=remount)


def makers(b: Bench, *flags: str) -> dict[str, Maker]:
    """protofs, the passthrough, the filesystem below them, and what the command line adds. FLAGS are for the FUSE mounts."""
    passthrough.program()  # fails before any side is measured
    mounted: dict[str, Maker] = {name: partial(new_store, one, *flags) for name, one in programs(b).items()}
    mounted[PASSTHROUGH] = partial(new_passthrough, b.dir, *flags)
    return mounted | {name: partial(new_directory, parent) for name, parent in {BELOW: b.dir, **b.beside}.items()}


@contextlib.contextmanager
def all_sides(b: Bench) -> Iterator[dict[str, Side]]:
    with contextlib.ExitStack() as stack:
        yield {name: stack.enter_context(make()) for name, make in makers(b).items()}


def alone(sides: Mapping[str, Side], name: str) -> contextlib.AbstractContextManager[None]:
    """Stops the other daemons. Their background work thus neither slows this side nor gets done for free: it waits for their turn."""
    time.sleep(POLLING_S)
    return mounts.stopped(*(side.pid for other, side in sides.items() if side.pid and other != name))


def take_turns(plan: turns.Plan, sides: Mapping[str, Side], workload: Workload, subject: str) -> turns.Outcome:
    """Leaves all sides idle. The time of each flush after a turn, and of the last background work, counts as deferred."""
    def turn(name: str, number: int) -> Timing:
        with alone(sides, name):
            timing = workload(sides[name], number)
            begin = time.monotonic()
            sides[name].flush()
            timing.deferred_s = time.monotonic() - begin
        return timing

    outcome = turns.take(plan, {name: partial(turn, name) for name in sides}, subject)
    for name, timings in outcome.timings.items():
        with alone(sides, name):
            timings[-1].deferred_s += sides[name].await_idle(plan.idle_window_s)
    return outcome


def compare(plan: turns.Plan, sides: Mapping[str, Side], row: Row, subject: str = OURS, baseline: str = BELOW) -> report.Result:
    outcome = take_turns(plan, sides, row.workload, subject)
    result = report.comparison(row.name, row.what, outcome.rates, outcome.errors, subject, baseline, row.limit)
    result.operation, result.drained = row.operation, outcome.drained(subject, baseline)
    return result
