"""Files on a store with a bucket: what the upload costs local commits, and what a distant bucket costs in round trips."""

import contextlib
import dataclasses
import os
import random
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import distant
import mounts
import report
import rows_cloud
import rows_cluster
import rows_tree
import sides
import turns
import workloads
from mounts import BenchError
from rows import GIB, MIB, Bench
from rows_cloud import BUCKET
from sides import BARE, OURS, WITH_BUCKET, WITH_CLOUD, Side
from turns import Timing, Turn
from workloads import PAGE

mounts.use_test_library()
import s3_wire  # noqa: E402

WRITE_ROUNDS_MAX = 10    # the server keeps all of them in memory
UPLINK_MB_PER_S = 20     # that a copy saturates


def with_bucket(b: Bench, prefix: str, *flags: str) -> contextlib.AbstractContextManager[Side]:
    return sides.new_store(b, *flags, bucket=rows_cloud.url(prefix))


def attached(b: Bench) -> Iterator[report.Result]:
    """Blocks that fill are uploaded during the turn, and the rest after it."""
    seconds = b.pick(0.2, 0.25, 1, tiny=0.02)
    with rows_cloud.real_server(b, b.pick(4, 6, 12, tiny=1) * GIB) as (server, _):
        b = dataclasses.replace(b, mount_env=rows_cloud.environment(server))
        with with_bucket(b, "attached") as uploading, sides.new_store(b) as plain, contextlib.ExitStack() as stack:
            for row in rows_tree.commit_rows(seconds, stack):
                if row.name not in ("tree-append-16", "tree-sqlite-journal"):
                    row = dataclasses.replace(row, name=row.name.replace("tree-", "bucket-"), what=f"{row.what}, with a bucket", limit=None)
                    yield sides.compare(turns.plan(b, rounds_max=30), {WITH_BUCKET: uploading, OURS: plain}, row, WITH_BUCKET, OURS)


# ---- A distant bucket -------------------------------------------------------------------------------

def bare(seconds: float, request: Callable[[int], object]) -> Turn:
    """One request after the other, on a connection that is open."""
    def turn(_: int) -> Timing:
        try:
            request(0)
            return workloads.timed(lambda: workloads.repeat(seconds, request))
        except s3_wire.S3Error as error:
            raise BenchError(str(error)) from error
    return turn


def in_requests(b: Bench, row: str, what: str, request: str, by_side: dict[str, Turn], limit: float | None) -> report.Result:
    outcome = turns.take(turns.plan(b), by_side, WITH_CLOUD)
    result = report.comparison(row, what, outcome.rates, outcome.errors, WITH_CLOUD, BARE, limit, as_time=True)
    result.unit = f"{request}s"
    return result


def synchronous_store(b: Bench, prefix: str) -> contextlib.AbstractContextManager[Side]:
    return with_bucket(b, prefix, "-o", "durability=cloud")


@contextlib.contextmanager
def synchronous_cluster(b: Bench, prefix: str) -> Iterator[Side]:
    with rows_cluster.cluster(b, 3, "--cloud", rows_cloud.url(prefix), "--durability", "cloud") as (leader, *_):
        yield Side(leader.point, leader.store, mounts.control(leader.point, "flush"))


@contextlib.contextmanager
def of_each_program(b: Bench, make: Callable[[Bench, str], contextlib.AbstractContextManager[Side]],
                    prefix: str) -> Iterator[dict[str, Side]]:
    with contextlib.ExitStack() as stack:
        yield {name: stack.enter_context(make(one, f"{prefix}-{name}")) for name, one in sides.programs(b, WITH_CLOUD).items()}


def distant_fsync(b: Bench, client: s3_wire.S3) -> Iterator[report.Result]:
    seconds = b.pick(0.3, 0.5, 1, tiny=0.02)
    put = bare(seconds / 2, lambda count: client.put(BUCKET, f"bare/{count}", PAGE))

    def measure(found: dict[str, Side], row: str, what: str, callers: int, limit: float) -> report.Result:
        append = workloads.append(seconds, callers, per_caller=True)
        return in_requests(b, row, what, "PUT", {**{name: partial(append, side) for name, side in found.items()}, BARE: put}, limit)

    with of_each_program(b, synchronous_store, "fsync") as found:
        yield measure(found, "distant-fsync", "fsync to the bucket", 1, 1.1)
        yield measure(found, "distant-fsync-8", "fsync to the bucket, 8 callers", 8, 1.2)
    with of_each_program(b, synchronous_cluster, "cluster") as found:
        yield measure(found, "distant-cluster", "fsync to the bucket, cluster of 3", 1, 1.5)  # one round trip, not two


@contextlib.contextmanager
def large_file_of_clone(b: Bench, prefix: str) -> Iterator[Path]:
    with mounts.scratch(b.dir) as top:
        mounts.run(b.protofs, "clone", rows_cloud.url(prefix), top / "store", env=b.mount_env)
        with b.mount(top / "store", top / "mnt"):
            (top / "mnt").stat()  # returns when the daemon serves
            yield top / "mnt/work/large"
    Side(b.dir).flush()


def upload_large_file(b: Bench, prefix: str, piece: bytes, count: int, plain: bool = False) -> None:
    for name, one in sides.programs(b, WITH_CLOUD).items():
        settings = ["--compression=none"] if plain else []
        with sides.new_store(one, bucket=rows_cloud.url(f"{prefix}-{name}"), settings=settings) as side:
            workloads.write_file(side.path / "large", piece, count)
            side.flush()


def first_read(b: Bench, prefix: str, content: bytes, with_open: bool, number: int) -> Timing:
    """Reads 4 KiB as the first thing on a new clone. The end of the file is avoided: the mount may fetch the end of the log."""
    offset = random.Random(number).randrange(len(content) // 2 // len(PAGE)) * len(PAGE)
    with large_file_of_clone(b, prefix) as path:
        before_open = time.monotonic()
        with open(path, "rb", buffering=0) as file:
            before_read = time.monotonic()
            data = os.pread(file.fileno(), len(PAGE), offset)
            seconds = time.monotonic() - (before_open if with_open else before_read)
    if data != content[offset:offset + len(PAGE)]:
        raise BenchError(f"the clone differs at offset {offset}")
    return Timing(1, seconds)


def distant_read(b: Bench, client: s3_wire.S3) -> list[report.Result]:
    content = random.Random(1).randbytes(b.pick(64, 64, 128, tiny=12) * MIB)
    programs = sides.programs(b, WITH_CLOUD)
    upload_large_file(b, "plain", content, 1, plain=True)
    upload_large_file(b, "zstd", content, 1)
    client.put(BUCKET, "bare/block", content[:rows_cloud.BLOCK])
    headers = {"range": f"bytes={MIB}-{MIB + len(PAGE) - 1}"}
    get = bare(b.pick(0.1, 0.2, 0.5, tiny=0), lambda _: client.must("GET", f"/{BUCKET}/bare/block", headers=headers, want=(206,)))
    return [in_requests(b, row, what, "GET",
                        {name: partial(first_read, one, f"{prefix}-{name}", content, with_open) for name, one in programs.items()}
                        | {BARE: get}, limit)
            for row, what, prefix, with_open, limit in (
                ("distant-read", "read 4 KiB on a new clone, plain bucket", "plain", False, 1.3),
                ("distant-read-zstd", "read 4 KiB on a new clone", "zstd", False, None),
                ("distant-open", "open and read on a new clone", "zstd", True, None))]


def transfer(b: Bench, row: str, what: str, outcome: turns.Outcome) -> report.Result:
    """In MiB/s or, with --beside-protofs, relative to the first such program."""
    baseline = next(iter(b.beside_protofs), WITH_CLOUD)
    result = report.comparison(row, what, outcome.rates, outcome.errors, WITH_CLOUD, baseline, None)
    if b.beside_protofs:
        version = mounts.run(b.beside_protofs[baseline], "--version").split()[1]
        result.note = f"against version {version}"
    elif not result.error:
        result = report.figure(row, what, "MiB/s", list(outcome.rates[WITH_CLOUD].values()), at_most=False)
    result.rates, result.operation = report.median_rates(outcome.rates), "MiB"
    return result


def distant_transfers(b: Bench, write_mib: int, read_mib: int) -> Iterator[report.Result]:
    def scan(one: Bench, prefix: str, _: int) -> Timing:
        with large_file_of_clone(one, prefix) as path:
            return workloads.read_file(path, read_mib)

    with of_each_program(b, synchronous_store, "write") as found:
        outcome = sides.take_turns(turns.plan(b, 3, WRITE_ROUNDS_MAX), found, workloads.write("large", write_mib, MIB), WITH_CLOUD)
    yield transfer(b, "distant-write", f"write {write_mib} MiB + fsync", outcome)
    upload_large_file(b, "scan", random.Random(1).randbytes(MIB), read_mib)
    scans = {name: partial(scan, one, f"scan-{name}") for name, one in sides.programs(b, WITH_CLOUD).items()}
    plan = dataclasses.replace(turns.plan(b, 8), rounds_min=b.pick(2, 3, 5, tiny=1))
    yield transfer(b, "distant-scan", f"read {read_mib:,} MiB on a new clone", turns.take(plan, scans, WITH_CLOUD))


def fsyncs_beside_copy(side: Side, size_mib: int, pause_s: float) -> tuple[list[float], float]:
    """The seconds of each small write and fsync until the copy is in the bucket, and the copy's MiB/s."""
    latencies: list[float]
    piece, done, latencies = random.Random(1).randbytes(MIB), threading.Event(), []

    def copy() -> float:
        begin = time.monotonic()
        try:
            workloads.write_file(side.path / "large", piece, size_mib)
            return size_mib / (time.monotonic() - begin)
        finally:
            done.set()

    with open(side.path / "small", "wb", buffering=0) as small, ThreadPoolExecutor(1) as pool:
        rate = pool.submit(copy)
        while not done.wait(pause_s) or not latencies:
            begin = time.monotonic()
            small.write(PAGE)
            os.fsync(small.fileno())
            latencies.append(time.monotonic() - begin)
        return latencies, rate.result()


def distant_beside(b: Bench, server_endpoint: str, size_mib: int) -> Iterator[report.Result]:
    with distant.proxy(server_endpoint, distant.Uplink(UPLINK_MB_PER_S * 1e6)) as endpoint:
        b = dataclasses.replace(b, mount_env=(b.mount_env or {}) | {"AWS_ENDPOINT_URL": endpoint})
        with synchronous_store(b, "beside") as side:
            latencies, rate = fsyncs_beside_copy(side, size_mib, 0.5)
    yield report.figure("distant-beside", f"fsync beside a copy, {UPLINK_MB_PER_S} MB/s uplink", "s", latencies, 1)
    yield report.figure("distant-beside-worst", "the slowest such fsync", "s", [max(latencies)], 1)
    yield report.figure("distant-beside-copy", "that copy", "MiB/s", [rate], at_most=False)


def far_away(b: Bench) -> Iterator[report.Result]:
    write_mib, read_mib = b.pick(32, 128, 128, tiny=1), b.pick(128, 1024, 1024, tiny=1)
    room = GIB + len(sides.programs(b)) * ((WRITE_ROUNDS_MAX + 2) * write_mib + read_mib) * MIB * 3 // 2
    with rows_cloud.real_server(b, room) as (server, _), distant.proxy(server.endpoint_tls) as endpoint:
        cas = server.authority.full_bundle()
        b = dataclasses.replace(b, mount_env=rows_cloud.environment(server) | {"AWS_ENDPOINT_URL": endpoint, "AWS_CA_BUNDLE": cas})
        with contextlib.closing(s3_wire.S3(endpoint, server.access_key, server.secret_key, server.region, ca=cas)) as client:
            yield from distant_fsync(b, client)
            yield from distant_read(b, client)
        yield from distant_beside(b, server.endpoint_tls, 2 * write_mib)
        yield from distant_transfers(b, write_mib, read_mib)


GROUPS = {"bucket": attached, "distant": far_away}
