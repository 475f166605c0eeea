"""With durability=cloud, a small commit sends its deltas, its manifest and its check of the chain at once."""
import base64
import contextlib
import errno
import os
import struct
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import bare_restore
from cloud_lib import PREFIX, CloneOf, check_uploaded, cloud_of, faulty, flush, upload_text
from lib import (append, check, check_eq, check_errno, check_in, protofs, put, random_bytes, read, temporary_dir, wait_for, write, xxh3,
                 xxh3_64)
from round_trips import MANIFESTS, SEGMENTS, SLOW, check_one_round_trip, newest


@contextlib.contextmanager
def owned(*init_args):
    with faulty("--durability", "cloud", *init_args) as (server, store), store.mount(SLOW) as mnt:
        write(mnt / "file", b"1", sync=True)
        append(mnt / "file", b"2")
        yield server, store, mnt


@pytest.mark.short
def test_no_request_of_a_carried_commit_waits_for_100_continue():
    with owned("--block-size", "1M") as (server, store, mnt):
        for size in 56 << 10, 120 << 10:
            put(mnt, random_bytes(size))
            check(newest(store)["carried"], f"a commit of {size} bytes was not carried")
        check_eq([seen.key for seen in server.log() if "expect" in seen.headers], [], "requests that asked first")


@pytest.mark.short
@pytest.mark.parametrize("compression, check_kind", [("zstd", "GET"), ("none", "HEAD")])
def test_a_commit_takes_one_round_trip(compression, check_kind):
    with owned("--compression", compression) as (server, store, mnt):
        for commit in (lambda: append(mnt / "file", b"3" * 4096), lambda: write(mnt / "new", b"4", sync=True),
                       lambda: put(mnt, b"an atom")):
            check_one_round_trip(server, commit, check_kind)
            for delta in newest(store)["carried"]:
                check_eq(base64.b64decode(delta["bytes"]), bare_restore.plaintext(store.objects()[f"{PREFIX}/{delta['key']}"]), "a delta")
        check_uploaded(store, mnt)


@pytest.mark.short
def test_an_encrypted_commit_takes_one_round_trip_and_is_not_compressed():
    with temporary_dir() as base:
        write(f"{base}/secret", b"correct horse battery staple", mode=0o600)
        with owned("--key-file", f"{base}/secret") as (server, _, mnt):
            mark = server.mark()
            check_one_round_trip(server, lambda: append(mnt / "file", b"3" * 8192), "GET")
            check(server.received("PUT", MANIFESTS, since=mark) > 8192, "the manifest's size tells what was written")


@pytest.mark.short
def test_other_stores_carry_nothing():
    with faulty() as (_, store), store.mount(SLOW) as mnt:
        for _ in range(3):
            write(mnt / "file", b"data", sync=True)
            flush(mnt)
        check(not any(b"carried" in bare_restore.plaintext(data) for data in store.objects().values()), "a manifest carries deltas")


def test_a_manifest_whose_deltas_never_arrive_is_complete():
    with owned() as (server, store, mnt), ThreadPoolExecutor(1) as pool:
        before = newest(store)["n"]
        server.fault("status", status=403, code="AccessDenied", method="PUT", key=SEGMENTS, times=None)
        done = pool.submit(append, mnt / "file", b"3" * 8192)
        try:
            wait_for(lambda: newest(store)["n"] > before, "the manifest")
        finally:
            mnt.kill9()
        check(done.exception() is not None, "the commit succeeded without its deltas")
        missing = {f"{PREFIX}/{delta['key']}" for delta in newest(store)["carried"]}
        check(not missing & set(store.objects()), "a delta has arrived")
        for args in (), ("--full",), ("--at", "now"):
            with store.clone(*args) as clone, clone.mount() as copy:
                check_eq(read(copy / "file"), b"12" + b"3" * 8192, f"the file of a clone {args}")
        with temporary_dir() as download, CloneOf(store) as restored:
            for key, data in store.objects().items():
                os.makedirs(os.path.dirname(f"{download}/{key}"), exist_ok=True)
                write(f"{download}/{key}", data)
            protofs("restore", f"{download}/{PREFIX}", restored.dir)
            with restored.mount() as copy:
                check_eq(read(copy / "file"), b"12" + b"3" * 8192, "the file of a restored download")
            remote = bare_restore.Place(bare_restore.Directory(f"{download}/{PREFIX}"))
            check(all(remote.length(uuid) >= length for uuid, length in remote.known_lengths().items()), "a segment is short")
        server.clear()
        mark = server.mark()
        with store.clone("--take-over") as clone, clone.mount() as successor:
            append(successor / "file", b"4")
            check(all(server.count("PUT", key, since=mark) for key in missing), "the new owner has not uploaded the deltas")
        with store.clone() as clone, clone.mount() as copy:
            check_eq(read(copy / "file"), b"12" + b"3" * 8192 + b"4", "the file after the take-over")


def test_a_delta_that_overtakes_its_block_counts_only_with_it() -> None:
    block, data = 256 << 10, random_bytes(400 << 10)
    with owned("--block-size", str(block)) as (server, store, mnt), ThreadPoolExecutor(1) as pool:
        server.fault("hang", seconds=3600, method="PUT", key=f"{SEGMENTS}/{0:020}", times=None)
        done = pool.submit(write, mnt / "large", data, sync=True)
        try:
            wait_for(lambda: any(f"/{block:020}+" in key for key in store.objects()), "the delta after the first block")
        finally:
            mnt.kill9()
        check(done.exception() is not None, "the commit succeeded without its block")
        server.clear()
        protofs("fsck", store.url, "--at", "now", env=store.env)  # without a time, a URL stands for a local store
        with store.clone() as clone, clone.mount() as copy:
            check(not os.path.exists(copy / "large") or read(copy / "large") == b"", "a clone has bytes of the file")
        mnt.start()
        flush(mnt)
        with store.clone() as clone, clone.mount() as copy:
            check_eq(read(copy / "large"), data, "the file after the owner's restart")


def test_a_deposed_owner_is_fenced():
    for pruned in False, True:
        with owned() as (server, store, mnt):
            last = newest(store)["n"]
            with store.clone("--take-over") as clone, clone.mount() as successor:
                append(successor / "file", b"3")
            for n in range(1, last + 3) if pruned else ():  # its next number is free again
                del server.buckets["bucket"][f"{PREFIX}/roots/{n:020}"]
            manifests = {key for key in store.objects() if "/roots/" in key}
            check_errno(errno.EROFS, "a commit of the old owner", append, mnt / "file", b"stale")
            wait_for(lambda: cloud_of(mnt)["state"] == "fenced", "the fence")
            check_eq({key for key in store.objects() if "/roots/" in key}, manifests, "the manifests")
            check_in("stays only in this store", protofs("umount", mnt).err, "the warning of umount")


def test_an_emptied_bucket_is_not_mistaken_for_a_rolled_back_one():
    with owned() as (server, store, mnt), ThreadPoolExecutor(1) as pool:
        server.buckets["bucket"].clear()
        done = pool.submit(append, mnt / "file", b"3")
        try:
            wait_for(lambda: "lost its manifests" in upload_text(mnt) or "empty" in upload_text(mnt), "the question about the bucket")
            check("rolled back" not in upload_text(mnt) and not done.done(), upload_text(mnt))
            check(not any("/roots/" in key for key in store.objects()), "a manifest without its predecessor stays")
        finally:
            mnt.kill9()


def test_a_clone_that_loses_the_race_asks_the_owner_to_yield():
    with owned() as (server, store, mnt), CloneOf(store) as clone:
        mark, release = server.mark(), threading.Event()
        server.fault("hold", until=release, method="PUT", key=MANIFESTS, times=1)
        with ThreadPoolExecutor(1) as pool:
            done = pool.submit(protofs, "clone", store.url, clone.dir, "--take-over", env=store.env)
            try:
                wait_for(lambda: server.count("PUT", MANIFESTS, since=mark), "the clone's fence")
                append(mnt / "file", b"3")
            finally:
                release.set()
        done.result()
        check_eq([server.count(kind, f"{PREFIX}/owner") for kind in ("PUT", "DELETE")], [1, 1], "the request and its removal")
        with clone.mount() as successor:
            check_eq(read(successor / "file"), b"123", "the commit that won the race")


def compressed(name, data):
    """A small object with one raw chunk, as docs/internals/bucket-format.md specifies it."""
    def digest(some):
        return bytes.fromhex(xxh3(some))

    prefix = b'{"version":3}\n\0\x11' + bytes(48) + struct.pack("<I", 1)
    prefix += struct.pack("<I", xxh3_64(prefix) & 0xffffffff)
    parts = struct.pack("<Qq16sII", len(data), -1, digest(data), 0, len(data)), data, b""
    return prefix + b"".join(part + digest(digest(prefix + name) + struct.pack("<I", i) + digest(part)) for i, part in enumerate(parts))


def test_an_owner_yields_on_request():
    with owned() as (server, store, mnt):
        server.put("bucket", f"{PREFIX}/owner", compressed(b"owner", b"a request"), None)
        for _ in range(17):
            append(mnt / "file", b".")
        check("carried" not in newest(store), "the owner still hurries")
