"""Large transfers with a distant bucket whose server takes little CPU time. Ceph on the same cores would set the pace."""

import dataclasses
import random
import time
from collections.abc import Iterator
from functools import partial
from types import SimpleNamespace

import distant
import host
import mounts
import report
import rows_bucket
import rows_cloud
import sides
import turns
import workloads
from rows import GIB, MIB, Bench
from rows_cloud import BUCKET
from sides import WITH_CLOUD
from turns import Timing

mounts.use_test_library()
from s3_fault_server import Answer, Connection, FaultServer, Object, Request  # noqa: E402

CHECKED_SIZE_MAX = 64 << 10


class CheapConnection(Connection):
    """Delays each answer as the proxy of distant.py would, and stores large bodies without hashing them."""
    request: Request

    def read_body(self, headers: dict[str, str]) -> bytes:
        self.began = time.monotonic()
        return bytes(super().read_body(headers))

    def answer(self) -> Answer:
        request = self.request
        if request.kind == "PUT" and len(request.body) > CHECKED_SIZE_MAX:
            metadata = {name: value for name, value in request.headers.items() if name.startswith("x-amz-meta-")}
            self.server.buckets[BUCKET][request.key] = Object(None, metadata, like=SimpleNamespace(data=request.body, etag="1-1"))
            return Answer(200, b"", {"etag": '"1-1"'})
        return super().answer()

    def reply(self, answer: Answer) -> None:
        size = len(self.request.body) + (0 if self.request.kind == "HEAD" else len(answer.body))
        time.sleep(max(0, self.began + distant.ROUND_TRIP_S + size / distant.BYTES_PER_S - time.monotonic()))
        super().reply(answer)


def bulk(b: Bench) -> Iterator[report.Result]:
    size_mib, piece = b.pick(1024, 2048, 2048, tiny=6), random.Random(1).randbytes(MIB)
    if host.free_memory() < size_mib * MIB + GIB:
        raise mounts.BenchError(f"the S3 server needs {size_mib + 1024} MiB of free memory")
    scans: dict[str, list[Timing]] = {}

    def copy_in(side: sides.Side) -> int:
        workloads.write_file(side.path / "large", piece, size_mib)
        return size_mib

    def turn(name: str, one: Bench, _: int) -> Timing:
        with FaultServer() as server:
            server.connection_type, server.crc = CheapConnection, "verified"
            server.make_bucket(BUCKET)
            one = dataclasses.replace(one, mount_env=rows_cloud.environment(server))
            with rows_bucket.synchronous_store(one, "bulk") as side:
                written = workloads.timed(partial(copy_in, side))
            with rows_bucket.large_file_of_clone(one, "bulk") as path:
                scans.setdefault(name, []).append(workloads.read_file(path, size_mib))
            server.buckets.clear()
        return written

    plan = dataclasses.replace(turns.plan(b, 8), rounds_min=b.pick(2, 3, 5, tiny=1))
    writes = turns.take(plan, {name: partial(turn, name, one) for name, one in sides.programs(b, WITH_CLOUD).items()}, WITH_CLOUD)
    reads = turns.Outcome({name: scans.get(name, []) for name in writes.timings}, writes.errors)
    yield rows_bucket.transfer(b, "bulk-upload", f"write {size_mib:,} MiB + fsync", writes)
    yield rows_bucket.transfer(b, "bulk-download", f"read {size_mib:,} MiB on a new clone", reads)


GROUPS = {"bulk": bulk}
