"""
PostgreSQL under sustained load, with a database larger than its buffers.

Short turns would miss checkpoints, writeback and garbage collection. So only one side exists at a time: it is created, loaded,
run without a pause, and removed.
"""

import contextlib
import dataclasses
import os
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import host
import mounts
import postgres
import report
import sides
import turns
from mounts import BenchError
from rows import GIB, KIB, MIB, Bench
from sides import BELOW, OURS, Side
from turns import Timing

SIZE_PER_SCALE, WAL_SIZE = 15 * MIB, GIB
SAMPLE_S, SAMPLES_MIN, SAMPLES_MAX = 10, 6, 180

Series = list[tuple[float, float]]  # the second at which an interval ended, and its sample


def database_size(b: Bench) -> int:
    return b.pgbench_scale * SIZE_PER_SCALE + b.pick(WAL_SIZE, WAL_SIZE, WAL_SIZE, tiny=64 * MIB)


def space(b: Bench) -> int:
    """A store holds garbage too."""
    return 2 * database_size(b)


def bucket_space(b: Bench, group: str) -> int:
    """A plain bucket holds as much as the store, and what it has not deleted yet. pgbench's data shrinks to a tenth."""
    def plain(seconds: int) -> int:
        return space(b) + seconds * b.pick(64, 64, 64, tiny=0) * MIB

    if group == "soak" and b.soak.compression:
        return plain(min(b.soak.bucket_keep_s, b.soak.seconds)) // (5 if b.soak.compression == "zstd" else 1)
    return plain(b.pgbench_s) if group == "pgbench-bucket" else 0


def need_bucket_space(b: Bench, size: int) -> None:
    mounts.need_space(b.bucket_dir, size)
    if host.file_system(b.bucket_dir).kind in host.IN_MEMORY and host.free_memory() < size:
        raise BenchError(f"the bucket in {b.bucket_dir} needs {size / GIB:.1f} GiB of free memory; choose a disk with --bucket-dir")


def mount_flags() -> tuple[str, ...]:
    return ("-o", "allow_other") if postgres.is_other_user() else ()


def with_bucket(b: Bench, bucket: Path, compression: str, *settings: str) -> contextlib.AbstractContextManager[Side]:
    b = dataclasses.replace(b, mount_env=os.environ | {"PROTOFS_STOP_TIMEOUT": "0"})  # the bucket is deleted anyway
    return sides.new_store(b, *mount_flags(), bucket=f"file://{bucket}", settings=["--compression", compression, *settings])


@contextlib.contextmanager
def loaded(b: Bench, make: sides.Maker) -> Iterator[tuple[Side, postgres.Server, float]]:
    """Also yields the seconds of the load."""
    with make() as side, postgres.started(side.path, b.scale == "tiny") as server:
        side.flush()
        yield side, server, server.load(b.pgbench_scale)
    Side(b.dir).flush()


def sustained(b: Bench) -> Iterator[report.Result]:
    """A round is a whole run, so a row has settled if its rounds agree."""
    postgres.find_programs()
    loads: report.Rates = {}  # the reciprocals of times, as for all rows
    p99s: report.Rates = {}

    def turn(name: str, make: sides.Maker, number: int) -> Timing:
        with loaded(b, make) as (side, server, load_s):
            run = server.whole_run(b.pgbench_s)
            begin = time.monotonic()
            side.flush()
            timing = Timing(len(run.latencies_us), run.seconds, time.monotonic() - begin)
        loads.setdefault(name, {})[number], p99s.setdefault(name, {})[number] = 1 / load_s, 1000 / run.p99_ms
        print(f"#   {name}: load {load_s:.1f} s, {timing.operations / run.seconds:.0f} /s, p99 {run.p99_ms:.1f} ms", file=sys.stderr)
        return timing

    def result(row: str, what: str, rates: report.Rates, limit: float | None = None, as_time: bool = False) -> report.Result:
        found = report.comparison(row, what, {side: rates[side] for side in outcome.timings}, outcome.errors, OURS, BELOW, limit, as_time)
        if rounds > 1 and found.value and found.p10 and found.p90:
            found.settled = report.agree(found.p10, found.p90, found.value)
            for other in found.beside.values():
                other.settled = report.agree(other.p10, other.p90, other.speedup)
        return found

    rounds = b.pick(2, 2, 4, tiny=1)
    outcome = turns.take(turns.Plan(rounds, rounds, 0),
                         {name: partial(turn, name, make) for name, make in sides.makers(b, *mount_flags()).items()}, OURS)
    yield dataclasses.replace(result("pgbench", f"pgbench, scale {b.pgbench_scale}, {b.pgbench_s} s", outcome.rates),
                              operation="commits", drained=outcome.drained(OURS, BELOW))
    for found, unit, factor in ((result("pgbench-p99", "pgbench: p99 latency", p99s, as_time=True), "ms", 1000),
                                (result("pgbench-load", "pgbench: initial load", loads, 0.6), "s", 1)):
        yield dataclasses.replace(found, note=", ".join(f"{side} {factor / rate:.1f} {unit}" for side, rate in found.rates.items()))


def bucket_bytes(b: Bench) -> Iterator[report.Result]:
    postgres.find_programs()
    for name, compression, limit in ("plain", "none", 25), ("zstd", "zstd", None):
        with mounts.scratch(b.bucket_dir) as bucket, loaded(b, partial(with_bucket, b, bucket, compression)) as (side, server, load_s):
            side.flush()
            before, run = mounts.size_of(bucket), server.whole_run(b.pgbench_s)
            side.flush()
            commits = len(run.latencies_us)
            result = report.figure(f"pgbench-{name}", f"pgbench: growth of a {name} bucket per commit", "KiB",
                                   [(mounts.size_of(bucket) - before) / KIB / commits], limit,
                                   note=f"load {load_s:.1f} s, p99 {run.p99_ms:.1f} ms")
            yield dataclasses.replace(result, rates={sides.WITH_BUCKET: commits / run.seconds}, operation="commits")


# ---- A soak run -------------------------------------------------------------------------------------

@dataclass(frozen=True)
class Metric:
    what: str
    unit: str
    level: Callable[[list[float]], float]  # of many samples; sizes rise and fall with each collection, so their peak counts
    more_is_better: bool = False


METRICS = {"throughput": Metric("transactions", "/s", statistics.fmean, True), "p99": Metric("p99 latency", "ms", statistics.median),
           "memory": Metric("the daemon's peak memory", "MiB", max), "disk": Metric("peak disk use", "MiB", max),
           "bucket": Metric("peak bucket size", "MiB", max)}


def highest_level(first: float, second: float) -> float:
    """That the last third may have: a tenth above the second. A rise by more than a tenth in all must also have slowed to half."""
    def raised(level: float) -> float:
        return level + abs(level) * report.TOLERANCE
    return min(raised(second), max(raised(first), second + (second - first) / 2))


def trend(row: str, what: str, metric: Metric, series: dict[str, Series]) -> report.Result:
    """The value is the level in the last third of the run, and meets its limit if it has levelled off."""
    values = [value for _, value in series.get(OURS, [])]
    if len(values) < 3:
        return report.Result(row, what, metric.unit, error="too few samples", series=series)
    thirds = [metric.level(values[len(values) * n // 3:len(values) * (n + 1) // 3]) for n in range(3)]
    sign = -1 if metric.more_is_better else 1
    limit = sign * highest_level(sign * thirds[0], sign * thirds[1])
    result = report.Result(row, what, metric.unit, thirds[2], limit=limit, at_most=not metric.more_is_better, samples=len(values),
                           series=series, thirds=thirds)
    result.note = (f"{'levels off' if result.verdict == 'ok' else 'does not level off'}; "
                   f"thirds {', '.join(report.text_of(level, metric.unit) for level in thirds)}")
    if BELOW in series:
        result.rates = {side: metric.level([value for _, value in samples]) for side, samples in series.items()}
        result.operation = metric.unit
    return result


def sample(side: Side, bucket: Path | None, interval: postgres.Interval) -> dict[str, float]:
    found = {"throughput": len(interval.latencies_us) / interval.seconds, "p99": interval.p99_ms,
             "disk": mounts.size_of(side.store or side.path) / MIB}
    if side.pid:
        found["memory"] = mounts.memory_mib(side.pid, "VmHWM")
        Path(f"/proc/{side.pid}/clear_refs").write_text("5", encoding="ascii")  # resets that peak
        if bucket:
            found["bucket"] = mounts.size_of(bucket) / MIB
    return found


def soak(b: Bench) -> Iterator[report.Result]:
    """Yields its rows anew with each sample, so that a run that is cut short is a shorter run. Undo snapshots would grow for a week."""
    postgres.find_programs()
    options, series = b.soak, dict[str, dict[str, Series]]()
    kind = {None: "no", "none": "plain", "zstd": "zstd"}[options.compression]
    title = f"scale {b.pgbench_scale}, undo=no, {kind} bucket" + (f", bucket_keep={options.bucket_keep_s}s" if options.compression else "")
    names = {name: (f"soak-{b.pgbench_scale}-{kind}-{name}", f"{title}: {metric.what}") for name, metric in METRICS.items()}

    def run(name: str, make: sides.Maker, seconds: int, bucket: Path | None = None) -> Iterator[report.Result]:
        count = min(max(seconds // SAMPLE_S, SAMPLES_MIN), SAMPLES_MAX) if b.scale != "tiny" else 10 * seconds
        with loaded(b, make) as (side, server, load_s), contextlib.closing(server.transactions(seconds, count)) as intervals:
            print(f"#   {name}: load {load_s:.1f} s", file=sys.stderr)
            second = 0.0
            for interval in intervals:
                second += interval.seconds
                found = sample(side, bucket, interval)
                for metric, value in found.items():
                    series.setdefault(metric, {}).setdefault(name, []).append((round(second, 2), round(value, 2)))
                    yield trend(*names[metric], METRICS[metric], series[metric])
                print(f"#   {name}: {second:.0f} s,", ", ".join(f"{key} {value:.1f}" for key, value in found.items()), file=sys.stderr)
                if bucket:
                    need_bucket_space(b, b.pick(GIB, GIB, GIB, tiny=0))  # ends the run before the machine runs out of memory

    yield from run(BELOW, partial(sides.new_directory, b.dir), options.ext4_seconds)
    if options.compression:
        with mounts.scratch(b.bucket_dir) as top:
            make = partial(with_bucket, b, top, options.compression, "--undo=no", "--bucket-keep", f"{options.bucket_keep_s}s")
            yield from run(OURS, make, options.seconds, top)
    else:
        yield from run(OURS, partial(sides.new_store, b, *mount_flags(), settings=["--undo=no"]), options.seconds)


GROUPS = {"pgbench": sustained, "pgbench-bucket": bucket_bytes, "soak": soak}
