"""The cache, the parts, fallocate and other programs share one disk."""
import contextlib
import errno
import os
import shutil

from cloud_lib import QUICK, cloud_of, flush
from file_bucket import small_filesystem
from lib import (MIB, Store, append, check, check_eq, check_errno, new_uuid, protofs, random_bytes, read, stats, temporary_dir,
                 wait_for, write)

DATA = random_bytes(MIB) * 12


@contextlib.contextmanager
def cold_store(disk_mib):
    """A store on a small disk, whose files a and b are only in the bucket."""
    with temporary_dir() as base, small_filesystem(f"{base}/disk", disk_mib * MIB):
        with Store("--cloud", f"file://{base}/bucket", "--block-size", "64K") as first, first.mount() as mnt:
            for name in "ab":
                write(mnt / name, DATA, sync=True)
            flush(mnt)
        with Store(at=f"{base}/disk/store", init=False) as store:
            protofs("clone", f"file://{base}/bucket", store.dir)
            yield store


def allocate(path, size):
    with open(path, "wb") as file:
        os.posix_fallocate(file.fileno(), 0, size)


def downloaded_by_reading(mnt, name):
    before = cloud_of(mnt)["bytes_received"]
    with open(mnt / name, "rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    check(read(mnt / name) == DATA, f"{name} differs")
    return cloud_of(mnt)["bytes_received"] - before


def read_until_cached(mnt):
    wait_for(lambda: sum(downloaded_by_reading(mnt, name) for name in "ab") < MIB and cloud_of(mnt)["cache_bytes"] > 20 * MIB,
             "reads from the cache")


def test_a_working_set_displaces_colder_parts():
    options = QUICK, "download=no", "disk_max=48M", "cache_size=1M"
    with cold_store(256) as store:
        with store.mount("take_over", *options) as mnt:
            write(mnt / "colder", (DATA * 3)[:28 * MIB], sync=True)
            flush(mnt)
        with store.mount(*options) as mnt:  # which only reads
            read_until_cached(mnt)
            protofs("config", "set", mnt, "disk_max=16M")
            wait_for(lambda: cloud_of(mnt)["cache_bytes"] < 16 * MIB, "the cache shrinks")


def test_the_cache_yields_to_writers_and_other_programs():
    with cold_store(96) as store, store.mount(QUICK, "take_over", "download=no", "disk_max=off", "cache_size=1M") as mnt:
        read_until_cached(mnt)
        allocate(store / "../other", shutil.disk_usage(store.dir).free - 6 * MIB)
        wait_for(lambda: cloud_of(mnt)["cache_bytes"] < 18 * MIB, "the cache shrinks")
        os.unlink(store / "../other")
        read_until_cached(mnt)
        allocate(mnt / "large", shutil.disk_usage(store.dir).free - 6 * MIB)  # the collector needs more than that leaves


def test_auto_leaves_free_min_and_grants_what_df_offers():
    with cold_store(512) as store:
        with store.mount(QUICK, "take_over", "download=no", "disk_max=auto", "free_min=448M") as mnt:
            write(mnt / "file", DATA * 6, sync=True)
            wait_for(lambda: stats(mnt)["bytes_remote"] > 28 * MIB and shutil.disk_usage(store.dir).free > 440 * MIB, "eviction")
            allocate(mnt / "large", 1 << 40)
            check_errno(errno.ENOSPC, "more than df offers", allocate, mnt / "larger", 1 << 50)
            write(mnt / "small", b"hi", sync=True)
        with store.mount(QUICK, "disk_max=auto") as mnt:
            write(mnt / "next", DATA, sync=True)
            check_eq(os.path.getsize(mnt / "large"), 1 << 40, "the preallocated size")


def test_a_fixed_limit_leaves_free_min():
    with cold_store(512) as store, store.mount(QUICK, "take_over", "download=no", "disk_max=400M", "free_min=448M") as mnt:
        write(mnt / "file", DATA * 6, sync=True)
        wait_for(lambda: stats(mnt)["bytes_remote"] > 28 * MIB and shutil.disk_usage(store.dir).free > 440 * MIB, "eviction")


def test_without_eviction_writes_fail_at_free_min():
    with cold_store(128) as store, store.mount(QUICK, "take_over", "download=no", "disk_max=off", "free_min=80M") as mnt:
        assert shutil.disk_usage(mnt).free < 48 * MIB
        check_errno(errno.ENOSPC, "a file", write, mnt / "file", DATA * 5)
        assert shutil.disk_usage(store.dir).free > 80 * MIB
        os.unlink(mnt / "file")
        mnt.remount()
        write(mnt / "file", DATA, sync=True)
        check_errno(errno.ENOSPC, "a segment", append, mnt / f"space/{new_uuid()}", DATA * 6)
        assert shutil.disk_usage(store.dir).free > 70 * MIB


def test_a_preallocation_that_fits_holds_during_an_outage():
    with cold_store(128) as store:
        with store.mount(QUICK, "take_over", "download=no", "disk_max=auto") as mnt:
            allocate(mnt / "reserved", 6 * len(DATA))
            allocate(mnt / "thin", 1 << 30)
            wait_for(lambda: stats(mnt)["health"]["state"] == "ok", "the download of the metadata")
            flush(mnt)
        os.rename(store / "../../bucket", store / "../../away")
        with store.mount(QUICK, "disk_max=auto") as mnt:
            check_errno(errno.ENOSPC, "a preallocation that did not fit", lambda: write(mnt / "thin", DATA * 6, flags=os.O_WRONLY))
            check_errno(errno.ENOSPC, "another file", write, mnt / "other", DATA * 6)
            write(mnt / "reserved", DATA * 6, flags=os.O_WRONLY, sync=True)
