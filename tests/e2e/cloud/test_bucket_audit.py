"""A mounted owner notices what its bucket has lost, and repairs it."""
import errno
import os
import pathlib

import pytest

from bare_restore import plaintext
from cloud_lib import BLOCK, cloud_of, flush, settle
from file_bucket import cloned, clouded
from lib import check, check_eq, check_errno, check_in, flip, protofs, random_bytes, read, read_text, refused, stats, wait_for, write

DATA = random_bytes(4 * BLOCK)
SHORT = random_bytes(BLOCK + 5000)


def objects(store, pattern):
    return sorted(str(path) for path in pathlib.Path(store.cloud.dir).glob(pattern) if path.is_file())


def reasons(mnt):
    return [reason["reason"] for reason in stats(mnt)["health"]["reasons"]]


def check_healed(store, mnt):
    flush(mnt)
    check_in("cloud: clean", protofs("scrub", mnt, "--cloud").out, "the scrub")
    check_eq((reasons(mnt), cloud_of(mnt)["unrepaired"]), ([], 0), "the health")
    with cloned(store) as other, other.mount() as there:
        check_eq(read(there / "old"), DATA, "the clone's file")


@pytest.mark.short
def test_a_mount_uploads_expired_objects_and_replaces_corrupt_ones():
    with clouded() as store, store.mount() as mnt:
        write(mnt / "old", DATA)
        flush(mnt)
        expired = objects(store, "wal/*/0*") + objects(store, "roots/0*")
        write(mnt / "new", b"new")
        flush(mnt)
        mnt.umount()
        for path in filter(os.path.exists, expired):
            os.unlink(path)
        mnt.start()
        check_healed(store, mnt)
        check_in("problems found, 0 unrepaired now", protofs("status", mnt).out, "the status")

        flip(objects(store, f"wal/*/{BLOCK:020}")[0], 77)
        flip(objects(store, "roots/0*")[-1], 77)
        refused("scrub", mnt, "--cloud", says=["replaces the corrupt ones"])
        check_healed(store, mnt)


def write_short(store, mnt):
    """Returns the two blocks of a segment that has ended."""
    write(mnt / "short", SHORT)
    mnt.remount()
    settle(mnt)
    (last,) = objects(store, f"wal/*/{BLOCK:020}")
    return f"{os.path.dirname(last)}/{0:020}", last


@pytest.mark.short
@pytest.mark.parametrize("left", [1000, 1001, 2049], ids=["even", "odd", "like_a_full_block"])
def test_a_truncated_last_block_is_replaced(left):
    with clouded() as store, store.mount() as mnt:
        _, block = write_short(store, mnt)
        good = plaintext(read(block))
        os.truncate(block, left)
        write(mnt / ".ctl/flush", b"audit")
        flush(mnt)
        check(os.path.getsize(block) > left, "the block is still truncated")
        check_eq(plaintext(read(block)), good, "the block")
        check_eq(os.path.getsize(block) % 64, 62, "the remainder that spares the audit a request")


@pytest.mark.parametrize("index", [0, 1], ids=["full", "short"])
def test_a_truncation_that_no_listing_shows_prevents_eviction(index):
    with clouded("--disk-max", "1G") as store, store.mount() as mnt:
        block = write_short(store, mnt)[index]
        os.truncate(block, os.path.getsize(block) - 2048)
        refused("cache", "evict", mnt / "short", says=["cannot be evicted"])
        mnt.remount()
        check_eq(read(mnt / "short"), SHORT, "the file")


def test_a_mount_that_has_lost_its_open_log_is_not_healthy():
    with clouded() as store, store.mount() as mnt:
        write(mnt / "old", DATA, sync=True)
        flush(mnt)
        mnt.kill9()
        min(pathlib.Path(store.dir).glob("segments/*/0*")).unlink()  # the log is the oldest segment
        mnt.start()
        check_in("were restored from the bucket", mnt.output(), "the log")
        check_eq(reasons(mnt), ["writes_lost"], "the health")
        mnt.remount()
        check_healed(store, mnt)


def test_an_object_without_a_copy_is_reported_until_it_is_back():
    with clouded() as store, store.mount() as mnt:
        write(mnt / "old", DATA)
        flush(mnt)
        mnt.umount()
        with cloned(store, "--take-over", "--download=no") as owner:
            block, away = objects(store, f"wal/*/{BLOCK:020}")[0], f"{store.base}/away"
            with owner.mount() as there:
                wait_for(lambda: "metadata_remote" not in reasons(there), "the download of the metadata")
                flush(there)
                os.rename(block, away)
                write(there / ".ctl/flush", b"audit")
                check_errno(errno.EROFS, "a flush", flush, there)
                check_in("cloud_corrupt", reasons(there), "the health")
                check_in("'old'", read_text(there / ".ctl/lost"), ".ctl/lost")
                os.rename(away, block)
                write(there / ".ctl/flush", b"audit")
                check_healed(store, there)
