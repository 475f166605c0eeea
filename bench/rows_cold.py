"""What reads of files that are only in a distant bucket download, beside rclone, which has an object for each file."""

import contextlib
import dataclasses
import random
import time
import zlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import mounts
import report
import rows_bucket
import rows_bulk
import rows_cloud
import sides
from rows import MIB, Bench
from rows_cloud import BUCKET
from sides import RCLONE, WITH_CLOUD

mounts.use_test_library()
from s3_fault_server import FaultServer, Object  # noqa: E402

READ_SIZE = 128 << 10
Files = dict[str, memoryview]  # in the order of writing


@dataclasses.dataclass
class Row:
    name: str
    what: str
    files: list[str]
    limit: float             # bytes fetched for each byte read
    size: int | None = None  # of each file that is read
    readers: int = 1
    with_mount: bool = False  # its downloads count, since it reads the end of the log, where small files lie


@dataclasses.dataclass
class Cost:
    ratio: float
    gets: int
    mib_per_s: float


def make_files(scale: int) -> Files:
    """SCALE is 16 at full size."""
    rng, sizes = random.Random(1), {}
    for n in range(32 * scale):
        sizes[f"photo-{n}"] = 500_000
        if n % 32 == 0:
            sizes[f"song-{n}"] = 2 * MIB
    sizes |= {f"source-{n}": rng.randrange(1, 32_000) for n in range(4 * scale * scale)}
    sizes |= {f"video-{n}": 8 * MIB for n in range(2 * scale)} | {"pieces": 8 * scale * MIB}
    pool = memoryview(rng.randbytes(max(sizes.values()) + MIB))
    return {name: pool[zlib.crc32(name.encode()) % MIB:][:size] for name, size in sizes.items()}


def make_rows(files: Files) -> list[Row]:
    photos, songs, source, videos = ([name for name in files if name.startswith(kind)] for kind in ("photo", "song", "source", "video"))
    rng = random.Random(2)
    return [Row("cold-scattered", "scattered files of 500 KB", rng.sample(photos, len(photos) // 16), 2),
            Row("cold-scattered-2m", "scattered files of 2 MiB", songs, 1.3),
            Row("cold-ordered", "files of 500 KB, as written", photos[:len(photos) // 4], 2),
            Row("cold-small", f"{len(source):,} small files, with the mount", rng.sample(source, len(source)), 3.5, with_mount=True),
            Row("cold-headers", "the first 64 KiB of each file", videos, 10, size=64 << 10),
            Row("cold-pieces", "a file written in shuffled pieces", ["pieces"], 1.5),
            Row("cold-readers", f"{len(videos)} readers at once", videos, 1.5, readers=len(videos))]


def upload(b: Bench, prefix: str, files: Files) -> None:
    with rows_bucket.with_bucket(b, prefix) as side:
        for name, data in files.items():
            offsets = list(range(0, len(data), MIB))
            if name == "pieces":
                random.Random(3).shuffle(offsets)
            with open(side.path / name, "wb", buffering=0) as file:
                for offset in offsets:
                    file.seek(offset)
                    file.write(data[offset:offset + MIB])
        side.flush()


@contextlib.contextmanager
def new_clone(b: Bench, prefix: str) -> Iterator[Path]:
    with rows_bucket.large_file_of_clone(b, prefix) as path:
        yield path.parent


@contextlib.contextmanager
def new_rclone(b: Bench, server: FaultServer) -> Iterator[Path]:
    with mounts.scratch(b.dir) as top:
        command = ["rclone", "mount", f":s3:{RCLONE}", top / "mnt", "--config=", "--read-only", "--s3-provider=Other",
                   f"--s3-endpoint={server.endpoint}", f"--s3-access-key-id={server.access_key}",
                   f"--s3-secret-access-key={server.secret_key}", "--s3-list-version=2", "--use-server-modtime", "--no-checksum",
                   "--vfs-cache-mode=full", f"--cache-dir={top}/cache"]
        with mounts.mounted(command, top / "mnt", rows_cloud.anonymous()):
            yield top / "mnt"


def measure(server: FaultServer, top: Path, files: Files, row: Row, before_mount: int, quiet_s: float) -> Cost:
    def read(name: str) -> int:
        data = files[name][:row.size]
        with open(top / name, "rb", buffering=0) as file:
            for offset in range(0, len(data), READ_SIZE):
                piece = bytes(data[offset:offset + READ_SIZE])
                if file.read(len(piece)) != piece:
                    raise mounts.BenchError(f"{name} differs at offset {offset}")
        return len(data)

    mark, began = before_mount if row.with_mount else server.mark(), time.monotonic()
    with ThreadPoolExecutor(row.readers) as pool:
        size = sum(pool.map(read, row.files))
    seconds, sent = time.monotonic() - began, -1
    while sent != (sent := server.sent("GET", since=mark)):  # prefetches count too
        time.sleep(quiet_s)
    return Cost(sent / size, server.count("GET", since=mark), size / MIB / seconds)


def result_of(row: Row, costs: dict[str, Cost]) -> report.Result:
    note = "; ".join(f"{name}: {cost.gets:,} GETs" for name, cost in costs.items())
    result = report.figure(row.name, row.what, "B/B", [costs[WITH_CLOUD].ratio], row.limit, note=note)
    result.rates, result.operation = {name: cost.mib_per_s for name, cost in costs.items()}, "MiB"
    for name, cost in costs.items():
        if name != WITH_CLOUD:
            speedup = costs[WITH_CLOUD].mib_per_s / cost.mib_per_s
            result.beside[name] = report.Beside(cost.ratio, speedup, speedup, speedup, None)
    return result


def cold(b: Bench) -> Iterator[report.Result]:
    mounts.need("rclone")
    files = make_files(b.pick(8, 16, 16, tiny=1))
    with FaultServer() as server:
        server.connection_type, server.crc = rows_bulk.CheapConnection, "verified"
        server.make_bucket(BUCKET)
        server.buckets[RCLONE] = {name: Object(data) for name, data in files.items()}
        programs = sides.programs(dataclasses.replace(b, mount_env=rows_cloud.environment(server)), WITH_CLOUD)
        for name, one in programs.items():
            upload(one, f"cold-{name}", files)
        openers = {name: partial(new_clone, one, f"cold-{name}") for name, one in programs.items()}
        openers[RCLONE] = partial(new_rclone, b, server)
        for row in make_rows(files)[:b.pick(None, None, None, tiny=2)]:
            costs = {}
            for name, opener in openers.items():
                mark = server.mark()
                with opener() as top:
                    costs[name] = measure(server, top, files, row, mark, b.pick(0.5, 0.5, 0.5, tiny=0.1))
            yield result_of(row, costs)


GROUPS = {"cold": cold}
