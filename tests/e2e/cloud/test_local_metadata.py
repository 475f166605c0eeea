"""Owners and members have their metadata on their own disks, so what they never uploaded needs no bucket."""
import glob
import os
import shutil

import pytest

from cloud_lib import BLOCK, QUICK, flush
from cluster_lib import Cluster
from lib import MIB, Store, check_eq, check_in, flip, protofs, read, stats, temporary_dir, wait_for, write

LIMIT = "disk_max=16M"


def reasons(mnt):
    return [each["reason"] for each in stats(mnt)["health"]["reasons"]]


def check_alone(store, names):
    """STORE has NAMES and the file `last`, without its cache."""
    shutil.rmtree(store / "cloud_page_cache", ignore_errors=True)
    with store.mount("ro") as mnt:
        check_eq(sorted(os.listdir(mnt / "d")), sorted(names), "the names")
        check_eq(read(mnt / "last"), b"the only copy", "the last file")


def small_files(mnt, count):
    """Their data goes into the metadata log."""
    os.makedirs(mnt / "d", exist_ok=True)
    for n in range(count):
        write(mnt / f"d/{n}", b"%08d" % n * 6000, sync=True)
    return [str(n) for n in range(count)]


@pytest.mark.short
def test_a_new_owner_copies_it():
    for in_a_run in False, True:
        with temporary_dir() as base, Store("--cloud", f"file://{base}/bucket") as first, Store(init=False) as second:
            with first.mount() as mnt:
                names = small_files(mnt, 5)
                if in_a_run:
                    protofs("gc", mnt)
                flush(mnt)
            protofs("clone", f"file://{base}/bucket", second.dir, "--take-over", "--download=no")
            with second.mount() as mnt:
                wait_for(lambda: "metadata_remote" not in reasons(mnt), "the fetch")
                os.rename(f"{base}/bucket", f"{base}/away")
                write(mnt / "last", b"the only copy", sync=True)
                wait_for(lambda: "metadata_remote" not in reasons(mnt), "the rewrite")
                mnt.kill9()
            check_alone(second, names)


def test_runs_are_downloaded_and_not_uploaded_again():
    with temporary_dir() as base, Store("--cloud", f"file://{base}/bucket") as first, Store(init=False) as second:
        names = [f"{n:0200}" for n in range(500)]
        with first.mount() as mnt:
            os.mkdir(mnt / "d")
            for name in names:
                write(mnt / f"d/{name}", b"")
            protofs("gc", mnt)
            flush(mnt)
        old = os.listdir(f"{base}/bucket/wal")
        protofs("clone", f"file://{base}/bucket", second.dir, "--take-over", "--download=no")
        with second.mount() as mnt:
            write(mnt / "last", b"the only copy", sync=True)
            protofs("flush", mnt)
            assert sum(os.path.getsize(key) for key in glob.glob(f"{base}/bucket/wal/*/*") if key.split("/")[-2] not in old) < 20_000
            wait_for(lambda: "metadata_remote" not in reasons(mnt), "the download")
            downloads = [part for part in glob.glob(second / "segments/*/*") if part.split("/")[-2] in old]
            check_eq(len(downloads), 2, "copies of the run")
            intact = read(downloads[0])
            flip(downloads[0], len(intact) - 1)
            protofs("scrub", mnt)
            check_eq(read(downloads[0]), intact, "the healed copy")
        for download in downloads:
            shutil.rmtree(f"{base}/bucket/wal/{download.split('/')[-2]}")
        for download in downloads:
            write(download, bytes(len(intact)))
            check_alone(second, names)
            write(download, intact)
        protofs("fsck", second.dir, "--repair", ok=(0, 1))
        with second.mount() as mnt:
            protofs("flush", mnt)
        with Store(init=False) as third:
            protofs("clone", f"file://{base}/bucket", third.dir)
            with third.mount() as mnt:
                check_eq(sorted(os.listdir(mnt / "d")), names, "the names in the repaired bucket")


def test_small_files_are_evicted_but_not_their_names():
    """The follower has a limit that its leader lacks, so the log exceeds it."""
    with temporary_dir() as base:
        protofs("init", f"{base}/first", "--block-size", BLOCK, "--cloud", f"file://{base}/bucket")
        with Cluster(2, QUICK, first_at=f"{base}/first", patient=True) as cluster:
            leader, follower = cluster.members
            follower.mount.remount(QUICK, LIMIT)
            cluster.elect(leader)
            names = small_files(leader, 400)
            protofs("gc", leader)
            wait_for(lambda: stats(follower)["parts_evicted"], "an eviction")
            write(leader / "last", b"the only copy", sync=True)
            for member in follower, leader:
                member.kill9()
            os.rename(f"{base}/bucket", f"{base}/away")
            check_alone(follower.store, names)


def test_it_may_outgrow_disk_max():
    with temporary_dir() as base, Store("--undo=no", "--block-size", str(BLOCK), "--cloud", f"file://{base}/bucket") as store:
        with store.mount(QUICK, LIMIT) as mnt:
            names = small_files(mnt, 400)
            wait_for(lambda: stats(mnt)["disk_used_bytes"] <= 16 * MIB, "the eviction of small files")
            for name in names:
                for n in range(12):
                    os.setxattr(mnt / f"d/{name}", f"user.{n}", bytes(1000))
            protofs("gc", mnt)
            check_in("metadata_large", reasons(mnt), "the health")
            write(mnt / "large", bytes(8 * MIB), sync=True)
            protofs("flush", mnt)
            write(mnt / "last", b"the only copy", sync=True)
        os.rename(f"{base}/bucket", f"{base}/away")
        check_alone(store, names)
        os.rename(f"{base}/away", f"{base}/bucket")
        with store.mount(QUICK, LIMIT) as mnt:
            shutil.rmtree(mnt / "d")
            protofs("gc", mnt)
            wait_for(lambda: not reasons(mnt), "health after the deletion")
