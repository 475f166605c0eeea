"""Cold reads on the modelled cloud disk: at random, and of files that overwrites have scattered."""

import contextlib
import dataclasses
import os
import random
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import model_disk
import mounts
import postgres
import report
import rows_postgres
import sides
import turns
import workloads
from rows import MIB, Bench
from sides import BELOW, Row, Side
from turns import Timing

PAGE_SIZE, READERS, PAGES_PER_FSYNC = 8192, 16, 64
FILE = "aged"


def random_reads(side: Side, number: int) -> Timing:
    """Of a tenth of the pages."""
    def read(pages: list[int]) -> None:
        for page in pages:
            os.pread(file.fileno(), PAGE_SIZE, page * PAGE_SIZE)

    count = (side.path / FILE).stat().st_size // PAGE_SIZE
    chosen = random.Random(number).sample(range(count), count // 10)
    side.forget(side.path / FILE)
    with open(side.path / FILE, "rb", buffering=0) as file, ThreadPoolExecutor(READERS) as pool:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        begin = time.monotonic()
        list(pool.map(read, (chosen[first::READERS] for first in range(READERS))))
        return Timing(len(chosen), time.monotonic() - begin)


def scan(side: Side, _: int) -> Timing:
    side.forget(side.path / FILE)
    with open(side.path / FILE, "rb", buffering=0) as file:
        buffer, begin = bytearray(MIB), time.monotonic()
        while file.readinto(buffer):
            pass
        return Timing(file.tell() / MIB, time.monotonic() - begin)


def overwrite(side: Side) -> None:
    """Each page once, in random order."""
    chance, count = random.Random(1), (side.path / FILE).stat().st_size // PAGE_SIZE
    with open(side.path / FILE, "r+b", buffering=0) as file:
        for done, page in enumerate(chance.sample(range(count), count), 1):
            file.seek(page * PAGE_SIZE)
            workloads.write_whole(file.fileno(), chance.randbytes(PAGE_SIZE))
            if done % PAGES_PER_FSYNC == 0:
                os.fsync(file.fileno())


def compare(disk: model_disk.Disk, found: dict[str, Side], row: Row) -> report.Result:
    plan = turns.plan(disk.bench, rounds_max=turns.plan(disk.bench).rounds_min)
    for side in found.values():
        side.flush()
    return dataclasses.replace(sides.compare(plan, found, dataclasses.replace(row, workload=disk.limit(row.workload))), drained=None)


@contextlib.contextmanager
def with_file(disk: model_disk.Disk, size_mib: int) -> Iterator[dict[str, Side]]:
    with disk.sides() as found:
        for side in found.values():
            workloads.write_file(side.path / FILE, workloads.buffer(MIB), disk.bench.pick(size_mib, size_mib, size_mib, tiny=1))
        yield found


def make_table(disk: model_disk.Disk, side: Side, seconds: int) -> None:
    """Leaves pgbench's largest table as FILE."""
    with postgres.started(side.path, disk.bench.scale == "tiny") as server:
        server.load(disk.bench.pick(20, 20, 20, tiny=0))
        server.run("psql", "-c", "ALTER SYSTEM SET checkpoint_timeout = 30", "-c", "SELECT pg_reload_conf()", "-c", "CHECKPOINT")
        table = server.run("psql", "-Atc", "SELECT pg_relation_filepath('pgbench_accounts')").strip()
        with disk.limited():
            server.whole_run(seconds)
    (side.path / "postgres" / table).rename(side.path / FILE)


def table_rows(disk: model_disk.Disk) -> Iterator[report.Result]:
    """The stores are read through read-only mounts, because an idle one would soon collect its garbage and so sort the table."""
    def measure(row: Row) -> report.Result:
        with contextlib.ExitStack() as mounted:
            found = {name: Side(tops[name] / "mnt", tops[name] / "store",
                                pid=mounted.enter_context(b.mount(tops[name] / "store", tops[name] / "mnt", "-o", "ro")))
                     for name, b in programs.items()}
            result = compare(disk, found | {BELOW: below}, row)
        return result

    programs, seconds = sides.programs(disk.bench), disk.bench.pgbench_s * disk.bench.pick(6, 3, 3)
    disk.trim()
    with sides.new_directory(disk.bench.dir) as below, contextlib.ExitStack() as stack:
        make_table(disk, below, 0)  # ext4 overwrites in place
        tops = {name: stack.enter_context(mounts.scratch(disk.bench.dir)) for name in programs}
        for name, b in programs.items():
            b.create(tops[name] / "store")
            with b.mount(tops[name] / "store", tops[name] / "mnt", *rows_postgres.mount_flags()):
                make_table(disk, Side(tops[name] / "mnt"), seconds)
        yield measure(Row("gp3-table", f"table scan after {seconds} s of pgbench", "MiB", scan, 0.35))
        for name, b in programs.items():
            mounts.run(b.protofs, "gc", "--all", tops[name] / "store")
        yield measure(Row("gp3-table-gc", "the same after gc --all", "MiB", scan, 0.9))


def aging(b: Bench) -> Iterator[report.Result]:
    postgres.find_programs()
    with model_disk.mounted(b) as disk:
        with with_file(disk, 512) as found:
            yield compare(disk, found, Row("gp3-random-16", "random reads, 16 callers, cold", "reads", random_reads, 0.95))
        with with_file(disk, 128) as found:
            for side in found.values():
                side.flush()
                overwrite(side)
            yield compare(disk, found, Row("gp3-overwritten", "scan after random overwrites", "MiB", scan, 0.7))
        yield from table_rows(disk)


GROUPS = {"gp3-aging": aging}
