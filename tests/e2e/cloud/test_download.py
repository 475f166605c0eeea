"""A new owner makes the bucket's data local in the background, and a returning store fetches only what it lacks."""
import collections
import concurrent.futures
import contextlib
import glob
import os
import shutil
import threading

import pytest

from bare_restore import plaintext
from cloud_lib import BLOCK, cloud_of, faulty, flush, settle
from file_bucket import cloned, clouded, make_dir, small_filesystem
from lib import (MIB, Store, append, check, check_eq, check_in, flip, frame, new_uuid, protofs, put, random_bytes, read,
                 read_text, refused, stats, wait_for, write)

CLAIM = "claim,stop_timeout=120s"


def upload(store, size):
    data = random_bytes(size)
    with store.mount() as mnt:
        write(mnt / "large", data, sync=True)
        write(mnt / "small", b"in the log", sync=True)
        settle(mnt)
    return data


def wait_local(mnt):
    wait_for(lambda: cloud_of(mnt)["download_pending_bytes"] == 0, "the download")


def wait_paused(mnt):
    wait_for(lambda: "left; paused until" in read_text(mnt / ".ctl/upload"), "the pause")


def parts(store):
    """Of an unmounted store, largest first."""
    return sorted(glob.glob(f"{store.dir}/segments/*/*"), key=os.path.getsize, reverse=True)


@contextlib.contextmanager
def offline(store, bucket):
    shutil.rmtree(store / "cloud_page_cache")
    os.rename(bucket, f"{bucket}.away")
    with store.mount("ro") as mnt:
        yield mnt
    os.rename(f"{bucket}.away", bucket)


@pytest.mark.short
def test_only_an_owner_that_wants_it_downloads():
    with clouded() as first:
        data = upload(first, 5 * MIB)
        with first.mount() as mnt:
            atoms = [put(mnt, bytes([n]) * 3 * BLOCK) for n in range(3)]
            flush(mnt)
        with cloned(first) as second:
            for options in "ro", "follow", "take_over,download=no":
                with second.mount(options) as mnt:
                    check_eq(read(mnt / "small"), b"in the log", "a file")
                    check_eq([cloud_of(mnt)[f"download_{n}"] for n in ("pending_bytes", "bytes")], [0, 0], options)
            with second.mount("download=yes") as mnt:
                wait_local(mnt)
                check(cloud_of(mnt)["download_bytes"] > len(data), "too little is counted")
                check(cloud_of(mnt)["cache_bytes"] < MIB, "the cache keeps a second copy")
                check_in("\nprotofs_cloud_download_pending_bytes 0\n", read_text(mnt / ".ctl/metrics"), "the metrics")
                mnt.kill9()
            with offline(second, first.cloud.dir) as mnt:
                check_eq((read(mnt / "large"), read(mnt / "small")), (data, b"in the log"), "the files")
                check_eq(protofs("cat", mnt, str(atoms[2]), text=False).out, b"\2" * 3 * BLOCK, "an atom")


def test_it_stops_in_a_hung_request_and_resumes():
    with faulty() as (server, first):
        data = upload(first, MIB)
        segment = parts(first)[0].split("/")[-2]
        keys = sorted(key for key in first.objects() if segment in key)[:MIB // BLOCK]
        with first.clone("--take-over") as second:
            shutil.rmtree(second / "cloud_page_cache")
            since, answer = server.mark(), threading.Event()
            server.fault("hold", until=answer, method="GET", key=keys[-1])
            with second.mount() as mnt:
                wait_for(lambda: server.count("GET", keys[-1], since), "the last block's request")
                wait_for(lambda: any(os.path.getsize(part) == MIB - BLOCK for part in second.parts(segment)), "the others")
                check_in("\ndownload   ", protofs("status", mnt).out, "the status")
                write(mnt / "new", b"does not wait", sync=True)
            answer.set()
            shutil.rmtree(second / "cloud_page_cache")
            with second.mount() as mnt:
                wait_local(mnt)
                check_eq(read(mnt / "large"), data, "the file")
            gets = collections.Counter(entry.key for entry in server.log("GET", since=since))
            check_eq([gets[key] for key in keys], [1] * (len(keys) - 1) + [2], "requests for each block")


def test_it_has_as_many_requests_in_flight_as_transfers_allows():
    with faulty() as (server, first), concurrent.futures.ThreadPoolExecutor() as pool:
        upload(first, 2 * MIB)
        blocks = f"*{parts(first)[0].split('/')[-2]}/*"
        since, answer = server.mark(), threading.Event()
        server.fault("hold", until=answer, method="GET", key=blocks, times=None)

        def clone():
            with first.clone("--full", "--transfers", "16"):
                pass
        cloning = pool.submit(clone)
        try:
            wait_for(lambda: server.count("GET", blocks, since) >= 16, "16 requests at once")
        finally:
            answer.set()
        cloning.result()


def test_it_leaves_room_and_undoes_no_eviction():
    with clouded("--undo=no") as first:
        data = upload(first, 14 * MIB)
        with cloned(first, "--take-over", "--disk-max", "20M") as second:
            with second.mount() as mnt:
                wait_paused(mnt)
                check_eq(stats(mnt)["parts_evicted"], 0, "evictions")
                left = cloud_of(mnt)["download_pending_bytes"]
                downloaded = second.parts(parts(first)[0].split("/")[-2])[0]
                write(mnt / "new", data, sync=True)
                wait_for(lambda: not os.path.exists(downloaded), "the eviction")
            with second.mount("disk_max=1G") as mnt:
                wait_local(mnt)
                check(cloud_of(mnt)["download_bytes"] <= left, "an evicted part was downloaded again")
                check_eq(read(mnt / "large"), data, "the file")
                os.unlink(mnt / "large")
                protofs("gc", mnt)
                wait_for(lambda: not os.path.exists(os.path.dirname(downloaded)), "garbage collection")


def test_it_leaves_a_fifth_of_a_shared_disk():
    with clouded() as first, small_filesystem(disk := f"{first.base}/disk", 256 * MIB), Store(base=disk, init=False) as second:
        upload(first, 4 * MIB)
        protofs("clone", first.cloud.url, second.dir, "--take-over")
        with open(f"{disk}/neighbour", "wb") as neighbour:
            os.posix_fallocate(neighbour.fileno(), 0, shutil.disk_usage(disk).free - 50 * MIB)
        with second.mount() as mnt:
            wait_paused(mnt)
            check(cloud_of(mnt)["download_bytes"] < MIB, "the disk was filled")
            os.unlink(f"{disk}/neighbour")
            wait_local(mnt)


def test_disk_and_bucket_repair_each_other():
    with clouded() as first:
        data = upload(first, MIB)
        segment = parts(first)[0].split("/")[-2]
        with cloned(first, "--take-over") as second:
            block = sorted(glob.glob(f"{first.cloud.dir}/wal/{segment}/*"))[3]
            flip(block, 100)
            with second.mount() as mnt:
                wait_for(lambda: "retrying after an error" in read_text(mnt / ".ctl/upload"), "the corrupt block")
            flip(block, 100)
            with second.mount() as mnt:
                wait_local(mnt)
            flip(parts(second)[0], 100)
            second.fsck("--deep", ok=1)
            second.fsck("--deep", "--repair")
            flip(parts(second)[0].replace("/segments/", "/sealed/") + ".table", 200)
            with second.mount() as mnt:
                check_eq(read(mnt / "large"), data, "the file, with a corrupt table")
                wait_for(lambda: cloud_of(mnt)["download_bytes"] > 0, "another download")
            intact = plaintext(read(block))
            os.unlink(block)
            second.fsck("--cloud", "--repair")
            check_eq(plaintext(read(block)), intact, "the bucket's block")
            with offline(second, first.cloud.dir) as mnt:
                check_eq(read(mnt / "large"), data, "the file")


@pytest.mark.parametrize("offset", [40, 200], ids=["header", "checksums"])
def test_a_part_with_a_bad_table_is_reported_and_pending_at_once(offset):
    with clouded() as first:
        data = upload(first, MIB)
        with cloned(first, "--take-over") as second:
            with second.mount() as mnt:
                wait_local(mnt)
            part = parts(second)[0]
            size = os.path.getsize(part)
            flip(part.replace("/segments/", "/sealed/") + ".table", offset)
            shutil.rmtree(second / "cloud_page_cache")
            os.rename(first.cloud.dir, away := f"{first.base}/away")
            with second.mount() as mnt:
                pytest.raises(OSError, read, mnt / "large")
                check_eq((cloud_of(mnt)["download_pending_bytes"], stats(mnt)["bytes_remote"]), (size, size), "pending and remote bytes")
                check_in("\ndownload   ", protofs("status", mnt).out, "the status")
                os.rename(away, first.cloud.dir)
                wait_local(mnt)
                check_eq((stats(mnt)["bytes_remote"], read(mnt / "large")), (0, data), "the remote bytes, and the file")
                check("\ndownload   " not in protofs("status", mnt).out, "the status still shows a download")
                check_eq(mnt.output().count("Check the disk"), 1, "the reports of the table")


def test_a_returning_store_fetches_only_what_it_lacks():
    with clouded() as first:
        files = {"large": upload(first, MIB)}
        with first.mount(CLAIM) as mnt:
            write(mnt / "garbage", random_bytes(2 * MIB), sync=True)
            atom = put(mnt, files["large"])
        garbage = parts(first)[0]
        with cloned(first) as second:
            with second.mount(CLAIM) as mnt:
                wait_local(mnt)
                os.unlink(mnt / "garbage")
                protofs("gc", mnt)
            for n, store in enumerate((first, second, first)):
                lacked = set(first.cloud.segments()) - set(os.listdir(store / "sealed"))
                with store.mount(CLAIM) as mnt:
                    wait_local(mnt)
                    check_eq({name: read(mnt / name) for name in files}, files, "the files")
                    check_eq(protofs("cat", mnt, str(atom), text=False).out, files["large"], "the atom")
                    new = sum(len(first.cloud.assemble(name)) for name in set(store.segments()) & lacked)
                    check(cloud_of(mnt)["bytes_received"] < new + MIB // 2, f"return {n} has fetched old data")
                    files[str(n)] = random_bytes(4 * BLOCK)
                    write(mnt / str(n), files[str(n)], sync=True)
                    put(mnt, b"another atom")
        check(not os.path.exists(garbage), "collected data is kept")
        first.fsck("--deep", "--cloud")
        with offline(first, first.cloud.dir) as mnt:
            check_eq({name: read(mnt / name) for name in files}, files, "the files, without the bucket")


def test_a_returning_store_drops_a_segment_that_was_recreated():
    with clouded("--bucket-keep", "1s") as first:
        name = new_uuid()
        with first.mount(CLAIM) as mnt:
            append(mnt / f"space/{name}", frame(b"old"))
        with cloned(first) as second, second.mount(CLAIM) as mnt:
            os.unlink(mnt / f"space/{name}")

            def recreate():
                """The name is free once no current manifest lists it."""
                write(mnt / "change", b"x", sync=True)
                flush(mnt)
                with contextlib.suppress(FileExistsError):
                    append(mnt / f"space/{name}", frame(b"new"))
                return os.path.exists(mnt / f"space/{name}")
            wait_for(recreate, "the free name")
        with first.mount(CLAIM) as mnt:
            check_eq(read(mnt / f"space/{name}"), frame(b"new"), "the segment")


def test_a_returning_store_keeps_its_data_if_the_bucket_is_not_the_one_it_left():
    with clouded() as first:
        upload(first, BLOCK)
        earlier = shutil.copytree(first.cloud.dir, f"{first.base}/earlier")
        with first.mount(CLAIM) as mnt:
            write(mnt / "last", b"the only copy")

        def create():
            with Store("--block-size", "64K", "--cloud", first.cloud.url) as other:
                protofs("release", other.dir)
        where = make_dir(first, "refused")
        for replace in lambda: os.rename(earlier, first.cloud.dir), create:
            shutil.rmtree(first.cloud.dir)
            replace()
            refused("mount", first.dir, where, "-o", "claim,claim_timeout=0")
        with offline(first, first.cloud.dir) as mnt:
            check_eq(read(mnt / "last"), b"the only copy", "the file")


def test_a_damaged_returning_store_does_not_block_the_bucket():
    with clouded() as first:
        data = upload(first, MIB)
        protofs("release", first.dir)
        part = parts(first)[0]
        os.rename(part, f"{first.base}/part")
        refused("mount", first.dir, make_dir(first, "refused"), "-o", "claim,claim_timeout=0", says=["fsck"])
        check_in("released", protofs("owner", first.cloud.url).out, "the state")
        os.rename(f"{first.base}/part", part)
        with cloned(first) as second, second.mount(CLAIM):
            pass
        flip(part.replace("/segments/", "/sealed/") + ".table", 200)
        with first.mount(CLAIM) as mnt:
            check_eq(read(mnt / "large"), data, "the file, with a corrupt table")
            wait_for(lambda: cloud_of(mnt)["download_bytes"] >= len(data), "its download")


def test_a_released_store_that_was_moved_keeps_the_last_copy():
    with clouded() as first:
        data = upload(first, MIB)
        protofs("release", first.dir)
        os.rename(first.dir, f"{first.base}/original")
        shutil.copytree(f"{first.base}/original", first.dir)
        with first.mount(CLAIM):
            [aside] = glob.glob(f"{first.dir}.deposed-*")
        os.rename(first.cloud.dir, f"{first.base}/away")
        os.makedirs(f"{first.cloud.dir}/roots")
        refused("fsck", aside, "--cloud", says=["the bucket has no manifests"])
        protofs("backup", aside, f"{first.base}/backup")
        protofs("restore", f"{first.base}/backup", f"{first.base}/restored")
        protofs("export", f"{first.base}/restored", "--to", f"{first.base}/files")
        check_eq(read(f"{first.base}/files/large"), data, "the file")
        shutil.rmtree(first.cloud.dir)
        os.rename(f"{first.base}/away", first.cloud.dir)


def test_a_moved_store_may_attach_an_empty_bucket():
    with faulty() as (server, first):
        data = upload(first, MIB)
        with first.mount() as mnt:
            for n in range(500):  # a smaller run would be rewritten, not downloaded
                write(mnt / f"{n:0200}", b"")
            protofs("gc", mnt)
            flush(mnt)
        with first.clone("--take-over") as second:
            with second.mount() as mnt:
                wait_for(lambda: stats(mnt)["bytes_remote"] == 0, "the download")
                flush(mnt)
            shutil.rmtree(second / "cloud_page_cache")
            server.buckets[first.bucket].clear()
            with second.mount() as mnt:
                wait_for(lambda: "attach-bucket" in read_text(mnt / ".ctl/upload"), "the question")
                write(mnt / ".ctl/attach-bucket", b"1")
                flush(mnt)
        with first.clone() as third, third.mount() as mnt:
            check_eq(read(mnt / "large"), data, "the file")
