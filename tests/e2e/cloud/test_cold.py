"""Reads of data that is only in the bucket: what they cost, and that no unverified byte is served, and `warm`."""
import contextlib
import errno
import os

import pytest

from cloud_lib import S3Store, cloud_of, faulty, flush, flush_and_stop, settle
from lib import (MIB, check, check_eq, check_errno, check_in, fail, protofs, random_bytes, read, refused, stats, temporary_dir,
                 wait_for, write)
from s3_fault_server import FaultServer
from s3_lib import rgw

CHUNK = 256 << 10
HEADER = 4096  # what is fetched of a compressed object to find its chunks
PLAIN = "--compression=none"
each_format = pytest.mark.parametrize("flags", [(), (PLAIN,)], ids=["compressed", "plain"])
BIG_BLOCK = 5 * MIB
DATA = random_bytes(13 * MIB)
# Far apart, so that they do not look sequential. The last is in the segment's incomplete block.
PLACES = [7 * MIB + 8192, MIB + 8192, 12 * MIB + 8192]


@contextlib.contextmanager
def uploaded(server, *init_args):
    with S3Store(server, "--block-size", str(BIG_BLOCK), *init_args) as store:
        with store.mount("upload_interval=1h") as mnt:
            flush(mnt)  # the first round ignores the interval, and could upload a part of the last block
            write(mnt / "file", DATA, sync=True)
            flush_and_stop(mnt)
        yield store


@contextlib.contextmanager
def cloned(*init_args, change=lambda thing: None):
    """A server and a mounted clone. CHANGE is applied to each large object first."""
    with FaultServer() as server, uploaded(server, *init_args) as store:
        for thing in large_objects(server):
            change(thing)
        with store.clone() as other, other.mount() as mnt:
            yield server, mnt


def large_objects(server):
    return [thing for thing in server.buckets["bucket"].values() if len(thing.data) > MIB]


def strip(thing):
    """As an older version uploaded it."""
    del thing.headers["x-amz-meta-chunks"]


def damage(thing):
    data = bytearray(thing.data)
    data[::4096] = bytes(byte ^ 1 for byte in data[::4096])
    thing.data = bytes(data)


def cost(mnt, offset):
    """Reads 4 KiB, and returns the GETs and bytes that this took."""
    before = cloud_of(mnt)
    with open(mnt / "file", "rb", buffering=0) as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        check_eq(os.pread(file.fileno(), 4096, offset), DATA[offset:offset + 4096], f"the bytes at {offset}")
    after = cloud_of(mnt)
    return after["requests"]["get"] - before["requests"]["get"], after["bytes_received"] - before["bytes_received"]


def check_cheap(mnt, flags=()):
    for offset in PLACES[:2]:
        gets, size = cost(mnt, offset)
        check((gets, size) == (1, CHUNK) if flags else gets == 2 and CHUNK < size < CHUNK + 4 * HEADER,
              f"a read at {offset} has cost {gets} GETs of {size} bytes")
    check(0 < cost(mnt, PLACES[2])[1] <= 2 * CHUNK, "a read in the last block is expensive")


@pytest.mark.short
@each_format
def test_a_small_read_costs_one_chunk_which_stays_cached(flags):
    with cloned(*flags) as (server, mnt):
        check_cheap(mnt, flags)
        mnt.remount()
        for offset in PLACES:
            check_eq(cost(mnt, offset), (0, 0), "the cost of a cached read")
        check_eq(read(mnt / "file"), DATA, "the file")


def test_on_rgw_a_small_read_costs_one_chunk():
    with uploaded(rgw()) as store, store.clone() as other, other.mount() as mnt:
        check_cheap(mnt)
        check_eq(read(mnt / "file"), DATA, "the file")


def test_a_small_read_of_an_encrypted_bucket_costs_a_header_and_a_chunk():
    with FaultServer() as server, temporary_dir() as top:
        write(f"{top}/key", b"a passphrase of some length", mode=0o600)
        with uploaded(server, "--encrypt", "--key-file", f"{top}/key") as store:
            with store.clone("--key-file", f"{top}/key") as other, other.mount() as mnt:
                for offset in PLACES:
                    check(0 < cost(mnt, offset)[1] <= 2 * CHUNK, f"a read at {offset} is expensive")
                protofs("warm", mnt / "file")
                server.fault("status", status=403, code="AccessDenied", times=None)
                check_eq(read(mnt / "file"), DATA, "the warmed file without the bucket")


@each_format
def test_a_sequential_reader_gets_the_last_block_in_few_requests(flags):
    with cloned(*flags) as (server, mnt), open(mnt / "file", "rb", buffering=0) as file:
        mark = server.mark()
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)  # the kernel's read-ahead arrives in any order
        check_eq(b"".join(iter(lambda: file.read(CHUNK // 4), b"")), DATA, "the file")
        sizes = [seen.sent for seen in server.log("GET", since=mark) if seen.status != 404]
        headers = sizes.count(HEADER)
        check(headers <= 3 and len(sizes) - headers <= 10 and sum(sizes) <= len(DATA) + (1 if flags else 3) * CHUNK,
              f"GETs of {sizes} bytes")


def test_many_reads_fetch_the_block():
    with cloned() as (server, mnt):
        costs = [cost(mnt, n * CHUNK + 8192)[1] / CHUNK for n in (1, 17, 3, 15, 5, 13, 7, 11, 9)]
        check_eq([round(one, 1) for one in costs], [1] * 6 + [BIG_BLOCK // CHUNK, 0, 0], "the chunks that each read fetched")


@pytest.mark.short
def test_a_clone_fetches_whole_blocks_where_chunks_have_no_checksums():
    with cloned(PLAIN, change=strip) as (server, mnt):
        check_eq(cost(mnt, PLACES[0]), (2, CHUNK + BIG_BLOCK), "the cost of the first read")
        check_eq(cost(mnt, PLACES[1]), (1, BIG_BLOCK), "the cost of the next")


def test_a_damaged_chunk_is_never_served():
    for flags, change in ((), damage), ((PLAIN,), damage), ((PLAIN,), lambda thing: (strip(thing), damage(thing))):
        with cloned(*flags, change=change) as (server, mnt):
            for offset in PLACES:
                check_errno((errno.EIO, errno.EBADMSG), "a damaged read", cost, mnt, offset)
    with cloned(PLAIN) as (server, mnt):
        server.fault("corrupt", at=10000, method="GET", key="*/wal/*")
        check_eq(cost(mnt, PLACES[0]), (2, CHUNK + BIG_BLOCK), "the cost after damage in transit")


def test_the_owner_verifies_chunks_of_old_objects_with_its_own_checksums():
    with FaultServer(share=True) as server, S3Store(server, PLAIN, "--block-size", str(MIB), "--disk-max", "256M") as store:
        with store.mount() as mnt:
            write(mnt / "file", DATA, sync=True)
            write(mnt / ".ctl/seal", b"1", flags=os.O_WRONLY)
            protofs("cache", "evict", mnt / "file")
            wait_for(lambda: stats(mnt)["bytes_remote"] >= len(DATA), "the file to be evicted")
            mnt.remount()
            settle(mnt)
            for thing in server.buckets["bucket"].values():
                thing.headers.pop("x-amz-meta-chunks", None)
            check(0 < cost(mnt, PLACES[0])[1] <= 2 * CHUNK, "a read is expensive")
            for _, thing in sorted(server.buckets["bucket"].items()):
                if len(thing.data) == MIB and DATA[PLACES[1]:PLACES[1] + 64] in thing.data:
                    intact = thing.data
                    damage(thing)
                    check_errno((errno.EIO, errno.EBADMSG), "a damaged read", cost, mnt, PLACES[1])
                    thing.data = intact
                    cost(mnt, PLACES[1])
                    return
            fail("no object holds the bytes")


def test_warmed_files_are_read_without_a_request():
    files = {f"dir/sub/{n}": random_bytes(n * 3000) for n in range(40)} | {"dir/large": DATA[:2 * MIB]}
    with faulty() as (server, store):
        with store.mount() as mnt:
            os.makedirs(mnt / "dir/sub")
            for name, data in (files | {"other": DATA[:8 * MIB]}).items():
                write(mnt / name, data, sync=True)
            os.mkdir(mnt / "snap/one")
            check_in("42 files: nothing to fetch", protofs("warm", mnt).out, "warming local files")
            flush_and_stop(mnt)
        with store.clone() as other, other.mount("cache_max=7M") as mnt:
            read(mnt / "other")  # fills the cache
            refused("warm", mnt, says=["cache_max"])
            protofs("warm", mnt / "snap/one/dir/large")
            check_in("41 files", protofs("warm", mnt / "dir").out, "the summary")
            mark = server.mark()
            protofs("warm", mnt / "dir/large", mnt / "dir/sub")
            check_eq(server.count("GET", since=mark), 0, "requests to warm the same data again")
            server.fault("status", status=403, code="AccessDenied", times=None)
            for name, data in files.items():
                check_eq(read(mnt / name), data, f"{name} without the bucket")


def test_warm_names_what_it_cannot_fetch():
    with cloned(change=damage) as (server, mnt):
        refused("warm", mnt, says=[mnt / "file", "corrupt"])
        refused("warm", mnt / "none", says=["none", "No such file"])
        refused("warm", mnt.store.base, says=["not in a protofs mount"])
