"""What each task costs on a large filesystem, and on one of a tenth of its size. The tasks are in tests/e2e/lib/scale_lib.py."""

import contextlib
import os
import sys
import threading
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import distant
import mounts
import report
from rows import GIB, KIB, MIB, Bench

if TYPE_CHECKING:
    from s3_fault_server import FaultServer
    from scale_lib import Cost, Life

SECONDS_MAX = {"df": 0.1, "status": 0.1, "metrics": 0.1, "take-over": 5, "failover": 5, "history": 5, "clone": 5, "clone-at": 5,
               "snapshot-diff": 1, "truncate": 30}
UPLOADED_MAX = {"snapshot-delete": MIB, "branch": MIB}
MONTH_OF_MANIFESTS = 518_432  # one in 5 s; the newest is midway between two that merge


def use_test_library(b: Bench) -> None:
    """Its modules set up the process for tests, so only these groups import them."""
    mounts.use_test_library()
    os.environ.update(PROTOFS=str(b.protofs), TEST_PATIENCE="3600")
    sys.setswitchinterval(0.0005)  # the server's threads share Python's global lock


def row_of(name: str, what: str, cost: "Cost") -> report.Result:
    note = (f"{cost.cpu_seconds:.2f} s of CPU, {cost.requests:,} requests, {cost.uploaded / MIB:,.2f} MiB up, "
            f"{cost.downloaded / MIB:,.1f} down, {cost.read / MIB:,.1f} read, {cost.memory / MIB:.0f} of memory")
    print(f"# {what}: {cost.task}: {cost.seconds:.2f} s, {note}", file=sys.stderr)
    if cost.task in UPLOADED_MAX:
        return report.figure(f"{name}-{cost.task}", f"{what}: uploaded", "MiB", [cost.uploaded / MIB], UPLOADED_MAX[cost.task] / MIB,
                             note=f"{cost.seconds:.2f} s, {note}")
    return report.figure(f"{name}-{cost.task}", what, "s", [cost.seconds], SECONDS_MAX.get(cost.task), note=note)


class Rows(list[report.Result]):
    """The rows of one size."""

    def __init__(self, name: str, what: str) -> None:
        self.name, self.what, self.memory = name, what, 0

    def add(self, cost: "Cost") -> None:
        self.append(row_of(self.name, self.what, cost))
        self.memory = max(self.memory, cost.memory)

    def with_memory(self) -> list[report.Result]:
        return [*self, report.figure(f"{self.name}-memory", f"{self.what}: a daemon's peak", "MiB", [self.memory / MIB], 300)]


@contextlib.contextmanager
def life_on(b: Bench, server: "FaultServer", url: str, rows: Rows, disk_max: int) -> Iterator["Life"]:
    from lib import Store
    from scale_lib import Life, Meter

    if b.scale != "tiny":
        server.fault("hang", seconds=distant.ROUND_TRIP_S, answer=True, times=None)
    with mounts.scratch(b.dir) as top, server, Store(base=top, init=False) as store:
        os.environ["PROTOFS_TEST_DIR"] = str(top)
        meter = Meter(server, rows.add, quiet_s=b.pick(4, 4, 4, tiny=0.1))  # the collector starts after 3 idle seconds
        with contextlib.closing(Life(meter, url, store, f"disk_max={disk_max}")) as life:
            yield life


def computed(name: str, b: Bench) -> Iterator[report.Result]:
    use_test_library(b)
    from computed_bucket import ComputedServer
    from computed_tree import Shape

    for divisor in b.pick([100, 10], [10, 1], [10, 1], tiny=[2500]):
        shape = {"scale-bytes": Shape(10_240 // divisor, 4, MIB if b.scale == "tiny" else 256 * MIB),
                 "scale-files": Shape(10_000 // divisor, 1000, 16 * KIB),
                 "scale-fragments": Shape(max(4, 1024 // divisor), fragments=16)}[name]
        files = shape.directories * shape.files
        rows = Rows(f"{name}/{divisor}", f"{files * shape.file_size / GIB:,.0f} GiB in {files:,} files")
        b.need(12 * GIB // divisor)
        server = ComputedServer(shape, MONTH_OF_MANIFESTS // divisor)
        with life_on(b, server, server.url, rows, 50 * GIB) as life:
            life.ask_the_bucket()
            life.take_over()
            life.restart()
            life.change()
            life.count_garbage()
            life.maintain()
            if name == "scale-bytes":
                life.truncate(files * shape.file_size // 10)
                life.replicate(commits=b.pick(1000, 1000, 1000, tiny=10))
        yield from rows.with_memory()


@contextlib.contextmanager
def sampled_size(directory: Path) -> Iterator[list[int]]:
    sizes, done = [0], threading.Event()

    def sample() -> None:
        while not done.wait(1):
            sizes.append(mounts.size_of(directory))

    threading.Thread(target=sample, daemon=True).start()
    try:
        yield sizes
    finally:
        done.set()


def copy(b: Bench) -> Iterator[report.Result]:
    """Really writes the data, through a small disk into an encrypted bucket."""
    use_test_library(b)
    from s3_fault_server import FaultServer

    size, disk_max = b.pick(100 * MIB, GIB, GIB, tiny=4 * MIB), 2 * GIB
    for divisor in 10, 1:
        count = 200 // divisor
        rows, server = Rows(f"scale-copy/{divisor}", f"{count * size / GIB:,.0f} GiB, encrypted"), FaultServer()
        b.need(2 * disk_max)
        server.make_bucket("copy")
        with life_on(b, server, "s3://copy/fs", rows, disk_max) as life:
            life.create_encrypted()
            with sampled_size(Path(life.store)) as sizes:
                life.copy_in(count, size)
            life.verify_copy(count, size)
            life.restart()
            life.change()
            life.count_garbage()
            life.maintain()
            life.ask_the_bucket()
            life.take_over()
        yield from rows.with_memory()
        yield report.figure(f"{rows.name}-disk", f"{rows.what}: the store's peak, at a disk_max of {disk_max // MIB} MiB", "MiB",
                            [max(sizes) / MIB])


GROUPS = {**{name: partial(computed, name) for name in ("scale-bytes", "scale-files", "scale-fragments")}, "scale-copy": copy}
