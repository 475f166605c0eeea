"""Files on a store with a bucket: what the upload costs local commits, and what a distant bucket costs in round trips."""

import contextlib
import dataclasses
import os
import random
import time
from collections.abc import Callable, Iterator
from functools import partial

import distant
import mounts
import report
import rows_cloud
import rows_tree
import sides
import workloads
from mounts import BenchError
from rows import GIB, MIB, Bench
from rows_cloud import BUCKET
from sides import BARE, OURS, WITH_BUCKET, WITH_CLOUD, Side
from workloads import PAGE

mounts.use_test_library()
import s3_wire  # noqa: E402

Turn = Callable[[int], float]


@contextlib.contextmanager
def with_bucket(b: Bench, prefix: str, *flags: str) -> Iterator[Side]:
    """A new store that uploads to PREFIX. B.mount_env names the server."""
    with mounts.scratch(b.dir) as top:
        store, point = top / "store", top / "mnt"
        mounts.run(b.protofs, "init", store, "--cloud", rows_cloud.url(prefix), env=b.mount_env)
        with b.mount(store, point, *flags):
            side = Side(point, store, point / ".ctl/flush")
            side.settle()
            yield side


def attached(b: Bench) -> list[report.Result]:
    """A turn is long enough to fill blocks, so uploads run during it. The rest is uploaded before the next turn."""
    rounds, seconds = b.pick(3, 5, 9, tiny=1), b.pick(0.4, 0.6, 3, tiny=0.02)
    with rows_cloud.real_server(b, b.pick(2, 4, 10, tiny=1) * GIB) as (server, _):
        b = dataclasses.replace(b, mount_env=rows_cloud.environment(server))
        with with_bucket(b, "attached") as uploading, sides.new_store(b) as plain:
            rows = [dataclasses.replace(row, name=row.name.replace("tree-", "bucket-"), what=f"{row.what}, with a bucket", limit=None)
                    for row in rows_tree.commit_rows(seconds) if row.name != "tree-append-16"]
            return [sides.compare(rounds, {WITH_BUCKET: uploading, OURS: plain}, row, WITH_BUCKET, OURS) for row in rows]


# ---- A distant bucket -------------------------------------------------------------------------------

def bare(seconds: float, request: Callable[[int], object]) -> Turn:
    """One request after the other, on a connection that is open."""
    def turn(_: int) -> float:
        try:
            request(0)
            return workloads.rate(lambda: workloads.repeat(seconds, request))
        except s3_wire.S3Error as error:
            raise BenchError(str(error)) from error
    return turn


def in_requests(b: Bench, row: str, what: str, request: str, turns: dict[str, Turn], limit: float | None) -> report.Result:
    rates, errors = sides.take_turns(b.pick(3, 7, 15, tiny=1), turns)
    result = report.comparison(row, what, rates, errors, WITH_CLOUD, BARE, limit, as_time=True)
    result.unit = f"{request}s"
    return result


def distant_fsync(b: Bench, client: s3_wire.S3) -> list[report.Result]:
    seconds = b.pick(0.5, 1, 2, tiny=0.02)

    def per_caller(side: Side, callers: int, number: int) -> float:
        return workloads.append(seconds, callers)(side, number) / callers

    results = []
    put = bare(seconds / 2, lambda count: client.put(BUCKET, f"bare/{count}", PAGE))
    with contextlib.ExitStack() as stack:
        stores = {name: stack.enter_context(with_bucket(one, f"fsync-{name}", "-o", "durability=cloud"))
                  for name, one in sides.programs(b, WITH_CLOUD).items()}
        for row, what, callers, limit in (("distant-fsync", "fsync to the bucket", 1, 1.3),
                                          ("distant-fsync-8", "fsync to the bucket, 8 callers", 8, 2.3)):
            turns: dict[str, Turn] = {name: partial(per_caller, side, callers) for name, side in stores.items()}
            results.append(in_requests(b, row, what, "PUT", turns | {BARE: put}, limit))
    return results


def first_read(b: Bench, prefix: str, content: bytes, with_open: bool, number: int) -> float:
    """Reads 4 KiB as the first thing on a new clone. The end of the file is avoided: the mount may fetch the end of the log."""
    offset = random.Random(number).randrange(len(content) // 2 // len(PAGE)) * len(PAGE)
    with mounts.scratch(b.dir) as top:
        mounts.run(b.protofs, "clone", rows_cloud.url(prefix), top / "store", env=b.mount_env)
        with b.mount(top / "store", top / "mnt"):
            (top / "mnt").stat()  # returns when the daemon serves
            before_open = time.monotonic()
            with open(top / "mnt/large", "rb", buffering=0) as file:
                before_read = time.monotonic()
                data = os.pread(file.fileno(), len(PAGE), offset)
                seconds = time.monotonic() - (before_open if with_open else before_read)
    if data != content[offset:offset + len(PAGE)]:
        raise BenchError(f"the clone differs at offset {offset}")
    return 1 / seconds


def distant_read(b: Bench, client: s3_wire.S3) -> list[report.Result]:
    content = random.Random(1).randbytes(b.pick(64, 64, 128, tiny=12) * MIB)
    programs = sides.programs(b, WITH_CLOUD)
    for name, one in programs.items():
        with with_bucket(one, f"read-{name}") as side:
            (side.path / "large").write_bytes(content)
            side.settle()
    client.put(BUCKET, "bare/block", content[:rows_cloud.BLOCK])
    headers = {"range": f"bytes={MIB}-{MIB + len(PAGE) - 1}"}
    get = bare(b.pick(0.1, 0.2, 0.5, tiny=0), lambda _: client.must("GET", f"/{BUCKET}/bare/block", headers=headers, want=(206,)))
    return [in_requests(b, row, what, "GET",
                        {name: partial(first_read, one, f"read-{name}", content, with_open) for name, one in programs.items()}
                        | {BARE: get}, limit)
            for row, what, with_open, limit in (("distant-read", "read 4 KiB on a new clone", False, 1.3),
                                                ("distant-open", "open and read on a new clone", True, None))]


def far_away(b: Bench) -> list[report.Result]:
    with rows_cloud.real_server(b, b.pick(2, 2, 4, tiny=1) * GIB) as (server, _), distant.proxy(server.endpoint) as endpoint:
        b = dataclasses.replace(b, mount_env=rows_cloud.environment(server) | {"AWS_ENDPOINT_URL": endpoint})
        with contextlib.closing(s3_wire.S3(endpoint, server.access_key, server.secret_key, server.region)) as client:
            return distant_fsync(b, client) + distant_read(b, client)


GROUPS = {"bucket": attached, "distant": far_away}
