"""A store that has all data on its disk behaves the same, however the data got there."""
import contextlib
import glob
import os
import shutil

import pytest

from cloud_lib import BLOCK, QUICK, flush
from cluster_lib import Cluster
from file_bucket import cloned, clouded
from lib import (append, check, check_eq, flip, frame, new_uuid, protofs, put, random_bytes, read, refused, stats,
                 wait_for, write, xxh3)

CLAIM = "claim,stop_timeout=120s"
NAMES = [f"{n:0200}" for n in range(500)]  # a smaller run would be rewritten, not downloaded


def settle(mnt):
    wait_for(lambda: stats(mnt)["bytes_remote"] == 0, "the download")
    flush(mnt)


@contextlib.contextmanager
def original(first):
    yield first, first.mount


@contextlib.contextmanager
def moved(first):
    with cloned(first, "--take-over") as store:
        with store.mount() as mnt:
            settle(mnt)
        yield store, store.mount


@contextlib.contextmanager
def returned(first):
    protofs("release", first.dir)
    with cloned(first) as second, second.mount(CLAIM) as mnt:
        write(mnt / "elsewhere", random_bytes(3 * BLOCK))
        protofs("gc", mnt)
    with first.mount("take_over") as mnt:
        settle(mnt)
    yield first, first.mount


@contextlib.contextmanager
def full_clone(first):
    with cloned(first, "--full") as store:
        yield store, None


@contextlib.contextmanager
def recovered_member(first):
    with cloned(first, "--take-over") as store, Cluster(1, QUICK, first_at=store.dir) as cluster:
        member = cluster.leader()
        settle(member)
        member.mount.umount()

        @contextlib.contextmanager
        def mount():
            member.start()
            yield cluster.leader()
            member.mount.umount()
        yield store, mount


def check_export(source, to, data):
    protofs("export", source, "--to", to)
    check_eq((read(f"{to}/large"), sorted(os.listdir(f"{to}/d"))), (data, NAMES), f"the files of {source}")


@pytest.mark.parametrize("history", [original, moved, returned, full_clone, recovered_member])
def test_it_is_checked_repaired_and_copied_and_refills_a_bucket(history):
    with clouded() as first:
        data, bucket = random_bytes(8 * BLOCK), first.cloud.dir
        with first.mount() as mnt:
            os.mkdir(mnt / "d")
            for name in NAMES:
                write(mnt / f"d/{name}", b"")
            write(mnt / "large", data)
            protofs("gc", mnt)
            put(mnt, b"an atom")
            flush(mnt)
        with history(first) as (store, mount):
            check("only in the bucket" not in store.fsck("--deep").out, "the check skips local bytes")
            flip(max(glob.glob(store / "segments/*/*"), key=os.path.getsize), 100)
            store.fsck("--deep", ok=1)
            if mount:
                with mount() as mnt:
                    protofs("scrub", mnt)
            else:
                store.fsck("--deep", "--repair")
            store.fsck("--deep")

            shutil.rmtree(store / "cloud_page_cache", ignore_errors=True)
            os.rename(bucket, f"{bucket}.lost")
            check_export(store.dir, f"{first.base}/files", data)
            protofs("backup", store.dir, f"{first.base}/backup")
            if not mount:  # a clone does not write
                os.rename(f"{bucket}.lost", bucket)
                return
            os.makedirs(f"{bucket}/roots")
            with mount() as mnt:
                wait_for(lambda: glob.glob(f"{bucket}/roots/*"), "a new manifest")
                flush(mnt)
            check_export(first.cloud.url, f"{first.base}/refilled", data)


def test_an_update_of_a_full_clone_keeps_what_it_has():
    with clouded() as first, first.mount() as mnt:
        segment, pieces = f"space/{new_uuid()}", [frame(random_bytes(3 * BLOCK)) for _ in range(2)]

        def add(piece):
            for name in "file", segment:
                append(mnt / name, piece)
            flush(mnt)
        add(pieces[0])
        with cloned(first, "--full") as clone:
            parts = {path: os.stat(path).st_mtime_ns for path in glob.glob(clone / "segments/*/*")}
            check(len(parts) >= 3, f"the log, the data or the atoms are not among {parts}")
            add(pieces[1])
            protofs("clone", first.cloud.url, clone.dir, "--full")
            check_eq({path: os.stat(path).st_mtime_ns for path in parts}, parts, "the earlier parts")
            with clone.mount() as there:
                check_eq(stats(there)["bytes_remote"], 0, "remote bytes")
                check_eq([read(there / "file"), read(there / segment)], [b"".join(pieces)] * 2, "the contents")


def leave_lineage(url, store):
    """As if STORE had been the first owner under 0.5.0: it has no lineage, and then gets one that omits it."""
    os.unlink(store / "lineage")
    protofs("clone", url, store.dir)
    filesystem, _, *later = read(store / "lineage").splitlines()[0].split()
    line = b" ".join([filesystem, *later])
    write(store / "lineage", line + f"\n{xxh3(line)}\n".encode())


@pytest.mark.parametrize("in_lineage", [True, False])
def test_a_loss_in_the_bucket_stops_a_former_owner_but_not_a_full_clone(in_lineage):
    with clouded() as first:
        url, segment = first.cloud.url, new_uuid()
        with first.mount(CLAIM) as mnt:
            append(mnt / f"space/{segment}", frame(random_bytes(4 * BLOCK)))
        with cloned(first) as second, second.mount(CLAIM) as mnt:
            write(mnt / "file", b"old")
        protofs("clone", url, first.dir)  # its segment is now inherited, like that of a clone
        if not in_lineage:
            leave_lineage(url, first)
        with cloned(first, "--full") as clone:
            for path in glob.glob(f"{first.cloud.dir}/**/*{segment}/*", recursive=True):
                os.unlink(path)
            with cloned(first, "--take-over", "--allow-data-loss") as third, third.mount(CLAIM) as mnt:
                write(mnt / "file", b"new")
            refused("clone", url, first.dir, says=["has given up data"])
            protofs("clone", url, clone.dir, "--full")
            with clone.mount(CLAIM) as mnt:
                check_eq(read(mnt / "file"), b"new", "the file")
