"""What it costs to read files that are only in the bucket. unit/cloud/read/test_extents has the exact counts."""
import contextlib
import os
import random
import time

import pytest

from cloud_lib import S3Store, flush_and_stop
from lib import MIB, Store, check, check_eq, protofs, random_bytes, read, temporary_dir, wait_for, write
from s3_fault_server import FaultServer

CHUNK = 256 << 10
HEADER = 4096
DATA = random_bytes(17 * MIB)
PIECES = [5, 0, 7, 2, 4, 1, 6, 3]  # the order in which the MiBs of a file are written
FILES = ({f"photos/{n}": DATA[n:n + 500_000] for n in range(8)} | {f"source/{n}": DATA[n:n + 30_000] for n in range(300)}
         | {"large": DATA, "pieces": DATA[:8 * MIB]})
PHOTOS = [name for name in FILES if name.startswith("photos")]


@pytest.fixture(scope="module")
def bucket():
    """Other data separates the photos, and the pieces."""
    with FaultServer() as server, S3Store(server, "--block-size", "5M") as store:
        with store.mount("upload_interval=1h") as mnt:
            os.mkdir(mnt / "photos")
            os.mkdir(mnt / "source")
            with open(mnt / "pieces", "wb", buffering=0) as pieces:
                for photo, n in zip(PHOTOS, PIECES):
                    write(mnt / photo, FILES[photo], sync=True)
                    os.pwrite(pieces.fileno(), DATA[n * MIB:(n + 1) * MIB], n * MIB)
                    os.fsync(pieces.fileno())
                    write(mnt / f"other{n}", DATA[:2 * MIB], sync=True)
            write(mnt / "large", DATA, sync=True)
            write(mnt / "other", DATA[:10 * MIB], sync=True)
            for name in FILES:
                if name.startswith("source"):
                    write(mnt / name, FILES[name])
            flush_and_stop(mnt)
        yield server, store


@contextlib.contextmanager
def costing(bucket, gets_max, bytes_max):
    """
    A new clone, whose downloads must stay within these bounds. On top, the first read in each compressed block may cost
    a request for its header, and a wrong guess of two chunks.
    """
    server, store = bucket
    with store.clone() as clone, clone.mount() as mnt:
        for name in FILES:
            os.stat(mnt / name)
        mark = server.mark()
        yield mnt
    gets, size = server.count("GET", since=mark), server.sent("GET", since=mark)
    blocks = len({seen.key for seen in server.log("GET", since=mark) if seen.sent == HEADER})
    gets_max, bytes_max = gets_max + 2 * blocks, bytes_max + blocks * (HEADER + 2 * CHUNK)
    check(0 < gets <= gets_max and size <= bytes_max, f"{gets} GETs of {size} bytes, where {gets_max} and {bytes_max} are allowed")


def read_in_order(mnt, name, size=None):
    """Without the kernel's read-ahead, whose requests arrive in any order."""
    data = FILES[name][:size]
    with open(mnt / name, "rb", buffering=0) as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        check_eq(b"".join(file.read(64 << 10) for _ in range(0, len(data), 64 << 10)), data, name)


@pytest.mark.parametrize("names, size, gets_max, bytes_max", [
    pytest.param(PHOTOS, None, 12, 8 * 3 * CHUNK, id="scattered", marks=pytest.mark.short),
    pytest.param(["large"], 2 * CHUNK, 3, 3 * CHUNK, id="header"),
    pytest.param(["large"], None, 14, len(DATA) + 2 * CHUNK, id="large"),
    pytest.param(["pieces"], None, 20, 8 * (MIB + 2 * CHUNK), id="pieces"),
    pytest.param(random.Random(1).sample([f"source/{n}" for n in range(300)], 300), None, 36, 15 * MIB, id="small"),
])
def test_a_read_downloads_little_more_than_it_needs(bucket, names, size, gets_max, bytes_max):
    with costing(bucket, gets_max, bytes_max) as mnt:
        for name in names:
            read_in_order(mnt, name, size)


def test_read_ahead_follows_the_extents(bucket):
    server, _ = bucket
    with costing(bucket, 20, 8 * (MIB + 2 * CHUNK)) as mnt:
        mark = server.mark()
        read_in_order(mnt, "pieces", 4 * MIB)
        wait_for(lambda: server.sent("GET", since=mark) >= 8 * MIB, "the other pieces to be prefetched")
        check_eq(read(mnt / "pieces"), FILES["pieces"], "the file")


def test_warm_downloads_only_its_files(bucket):
    with costing(bucket, 12, 8 * 3 * CHUNK) as mnt:
        protofs("warm", mnt / "photos")
        for name in PHOTOS:
            check_eq(read(mnt / name), FILES[name], name)


def test_export_downloads_only_its_files(bucket):
    server, store = bucket
    with store.clone() as clone, temporary_dir() as top:
        mark = server.mark()
        protofs("export", clone, "photos", "--to", f"{top}/out", env=store.env)
        check_eq({name: read(f"{top}/out/{name}") for name in PHOTOS}, {name: FILES[name] for name in PHOTOS}, "the photos")
        size = server.sent("GET", since=mark)
        check(size <= 20 * MIB, f"{size} bytes for the metadata and the photos, whose blocks have 25 MiB")


def test_download_bandwidth_slows_a_read(bucket):
    with bucket[1].clone() as clone, clone.mount("download_bandwidth=20M") as mnt:
        began = time.monotonic()
        read_in_order(mnt, "large")
        check(time.monotonic() - began >= 0.55, "more than the last block came early")


@pytest.mark.parametrize("layout", ["standard", "records"])
def test_warm_passes_over_the_records_of_a_mount(layout, tmp_path):
    with Store("--cloud", f"file://{tmp_path}/bucket", "--layout", layout) as store, store.mount() as mnt:
        os.mkdir(mnt / "data")
        write(mnt / "data/file", b"file", sync=True)
        write(mnt / "atoms/by-name/record", b"record", sync=True)
        assert "1 file" in protofs("warm", mnt).out
