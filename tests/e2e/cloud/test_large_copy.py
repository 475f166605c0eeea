"""Copies that exceed disk_max or the disk: the throttle, disk_max=auto, and df."""
import contextlib
import errno
import os

import pytest

from cloud_lib import QUICK, flush
from cluster_lib import Cluster
from file_bucket import clouded, small_filesystem
from lib import (MIB, Store, check, check_eq, check_errno, check_in, errors_text, protofs, random_bytes, read, read_text, stats,
                 temporary_dir, wait_for, write, write_all)

PIECE = random_bytes(MIB)
NOTICE = "uploaded data is now evicted"


def copy_in(path, mib):
    with open(path, "wb", buffering=0) as file:
        for _ in range(mib):
            write_all(file.fileno(), PIECE)
        os.fsync(file.fileno())


def check_copy(path, mib):
    with open(path, "rb") as file:
        check_eq(sum(file.read(MIB) == PIECE for _ in range(mib)), mib, f"intact MiB of {path}")


def available(path):
    space = os.statvfs(path)
    return space.f_bavail * space.f_frsize


@contextlib.contextmanager
def small_disk(mib):
    with temporary_dir() as base, small_filesystem(f"{base}/disk", mib * MIB):
        yield base


@contextlib.contextmanager
def mounted_by_url(base, *options):
    mnt = f"{base}/mnt"
    os.makedirs(mnt, exist_ok=True)
    protofs("mount", f"file://{base}/bucket", mnt, "--store", f"{base}/disk/store", "-o", ",".join([QUICK, f"log={base}/log", *options]))
    try:
        yield mnt
    finally:
        protofs("umount", mnt)


def test_a_store_made_by_url_holds_more_than_its_disk():
    with small_disk(128) as base, mounted_by_url(base) as mnt:
        copy_in(f"{mnt}/small", 32)
        flush(mnt)
        check_eq((stats(mnt)["bytes_remote"], stats(mnt)["disk_max_bytes"]), (0, 0), "evicted bytes and the limit, with space left")
        check(available(mnt) > 1 << 40, "df shows the disk")
        copy_in(f"{mnt}/large", 128)
        check_eq(read_text(f"{base}/log").count(NOTICE), 1, "notices in the log")
        check_eq(errors_text(mnt), "", ".ctl/errors")
        space = os.statvfs(mnt)
        check(160 * MIB <= (space.f_blocks - space.f_bfree) * space.f_frsize < 170 * MIB, f"df shows {space}")
        check_copy(f"{mnt}/small", 32)
        copy_in(f"{mnt}/after", 32)  # the cache has left room
        protofs("config", mnt, "set", "quota=1G")
        wait_for(lambda: 512 * MIB < available(mnt) < 1024 * MIB, "df shows the quota")


def test_an_idle_mount_evicts_when_another_program_fills_the_disk():
    with small_disk(160) as base:
        with mounted_by_url(base) as mnt:
            copy_in(f"{mnt}/file", 72)
            flush(mnt)
        with mounted_by_url(base) as mnt:
            check_eq(stats(mnt)["bytes_remote"], 0, "evicted bytes")
            write(f"{base}/disk/other", bytes(available(f"{base}/disk") - 4 * MIB))
            wait_for(lambda: available(f"{base}/disk") > 24 * MIB, "eviction")


def test_a_store_that_does_not_evict_names_the_option():
    with small_disk(24) as base, mounted_by_url(base, "disk_max=off") as mnt:
        check(available(mnt) < 24 * MIB, "df does not show the disk")
        check_errno(errno.ENOSPC, "a copy", copy_in, f"{mnt}/file", 24)
        with contextlib.suppress(OSError):
            copy_in(f"{base}/disk/other", 24)
        for path in f"{mnt}/.protofs/.ctl/errors", f"{mnt}/.protofs/.ctl/status", f"{base}/log":
            check_in("disk_max=auto", read_text(path), path)
        os.unlink(f"{base}/disk/other")


def test_reading_does_not_fill_a_small_disk():
    with small_disk(64) as base:
        with Store("--cloud", f"file://{base}/bucket", "--block-size", "1M") as first, first.mount() as mnt:
            copy_in(mnt / "file", 72)
            flush(mnt)
        with mounted_by_url(base, "disk_max=off", "take_over") as mnt:
            check_copy(f"{mnt}/file", 72)
            copy_in(f"{mnt}/new", 8)


def test_a_limit_above_the_size_of_the_disk_draws_a_warning():
    with small_disk(64) as base, Store("--cloud", f"file://{base}/bucket", at=f"{base}/disk/store") as store:
        with store.mount("disk_max=50G") as mnt:
            check_in("disk_max exceeds the disk", mnt.output(), "the daemon's output")


@pytest.mark.short
def test_a_bucket_on_the_same_disk_gets_no_eviction():
    with temporary_dir() as base:
        os.mkdir(f"{base}/disk")
        with mounted_by_url(base):
            check("disk_max" not in read_text(f"{base}/disk/store/cloud.conf"), "cloud.conf has a disk_max")


def test_small_files_pass_through_disk_max_whatever_the_upload_interval():
    with clouded("--disk-max", "16M") as store, store.mount("upload_interval=1h") as mnt:
        for n in range(2500):
            write(mnt / str(n), PIECE[n:n + 16384])
        check(stats(mnt)["disk_used_bytes"] < 24 * MIB, "the store has exceeded its limit")
        for n in range(0, 2500, 97):
            check_eq(read(mnt / str(n)), PIECE[n:n + 16384], f"file {n}")


def test_a_cluster_made_from_such_a_store_goes_on_evicting():
    with small_disk(128) as base:
        with mounted_by_url(base):
            pass
        with Cluster(2, QUICK, first_at=f"{base}/disk/store", patient=True) as cluster:
            copy_in(cluster.leader() / "file", 136)
            for member in cluster.alive():
                check_in("disk_max=auto", read_text(member / ".ctl/status"), f"the status of {member.name}")
            check(any(stats(member)["bytes_remote"] > 0 for member in cluster.alive()), "no member has evicted")
