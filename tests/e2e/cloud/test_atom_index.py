"""A store lists atoms that are only in the bucket by their index, or else by downloading them."""
import glob
import os
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from bare_restore import plaintext
from cloud_lib import QUICK, cloud_of, faulty, flush, settle
from file_bucket import cloned, clouded
from lib import MIB, Store, append, check, check_eq, flip, frame, new_uuid, protofs, read, run, stats, temporary_dir, wait_for, write

SMALL = [0, 1, 118, 119, 3000] * 120


def append_atoms(mnt, segment, sizes):
    append(mnt / f"space/{segment}", b"".join(frame(b"x" * size) for size in sizes), sync=True)


def check_listing(mnt, segment, sizes):
    expected, offset = {}, 0
    for size in sizes:
        expected[str(offset)] = size
        offset += len(frame(b"")) + size
    check_eq({entry.name: entry.stat().st_size for entry in os.scandir(mnt / f"atoms/{segment}")}, expected, "the atoms")


def check_listing_without_data(store, mnt, segment, sizes):
    objects, hidden = f"{store.cloud.dir}/wal/{segment}", f"{store.base}/hidden"
    os.rename(objects, hidden)
    check_listing(mnt, segment, sizes)
    os.rename(hidden, objects)


def index_of(store, segment):
    return sorted(glob.glob(f"{store.cloud.dir}/index/{segment}/*"))


def flush_index(store, mnt, segment):
    """On a busy machine, a flush may stop waiting for the index."""
    settle(mnt)
    length = os.path.getsize(mnt / f"space/{segment}")
    wait_for(lambda: os.path.exists(f"{store.cloud.dir}/index/{segment}/{length:020}"), "the index")
    return length


@pytest.mark.parametrize("encrypted, sizes", [(False, SMALL + [33 * MIB] + SMALL), (True, SMALL)], ids=["large", "encrypted"])
def test_a_clone_lists_atoms_without_their_bytes(encrypted, sizes):
    with temporary_dir() as top:
        write(f"{top}/key", b"a passphrase of some length", mode=0o600)
        key = ["--key-file", f"{top}/key"] if encrypted else []
        with clouded(*(["--encrypt", *key] if encrypted else []), block="1M") as store:
            segment = new_uuid()
            with store.mount() as mnt:
                append_atoms(mnt, segment, sizes)
                flush_index(store, mnt, segment)
            with cloned(store, *key) as clone, clone.mount() as there:
                check_listing_without_data(store, there, segment, sizes)
                check_eq(read(there / f"atoms/{segment}/9"), b"x", "an atom")
            store.fsck("--cloud")


def test_the_index_grows_with_its_segment_and_leaves_with_it():
    with clouded() as store, store.mount() as mnt:
        segment = new_uuid()
        append_atoms(mnt, segment, SMALL)
        flush_index(store, mnt, segment)
        with cloned(store) as old, cloned(store) as clone, clone.mount("follow") as replica:
            check_listing(replica, segment, SMALL)
            append_atoms(mnt, segment, SMALL)
            length = flush_index(store, mnt, segment)
            check_eq(len(index_of(store, segment)), 1, "objects of the index")
            wait_for(lambda: os.path.getsize(replica / f"space/{segment}") == length, "the replica")
            check_listing_without_data(store, replica, segment, SMALL * 2)
            with old.mount() as there:
                check_listing_without_data(store, there, segment, SMALL)
        append_atoms(mnt, segment, [7, 8])  # too little for a new index
        append(mnt / f"space/{segment}", frame(b"incomplete")[:-1], sync=True)
        flush(mnt)
        with cloned(store) as clone, clone.mount() as there:
            check_listing(there, segment, SMALL * 2 + [7, 8])
        mnt.remount("bucket_keep=1s")
        os.unlink(mnt / f"space/{segment}")
        wait_for(lambda: not os.path.exists(f"{store.cloud.dir}/wal/{segment}"), "the deletion")
        check_eq(index_of(store, segment), [], "the index of a deleted segment")


def test_a_bad_index_only_costs_a_download_and_a_new_owner_rebuilds_a_missing_one():
    segment = new_uuid()
    with clouded("--compression=none") as store, clouded("--compression=none") as other:
        for each, sizes in (store, SMALL), (other, SMALL[::-1]):
            with each.mount() as mnt:
                append_atoms(mnt, segment, sizes)
                flush_index(each, mnt, segment)
        [path], [namesake] = index_of(store, segment), index_of(other, segment)
        intact, orphan = read(path), f"{store.cloud.dir}/index/{new_uuid()}"

        def corrupt_without_metadata():
            os.unlink(path)
            write(path, intact)
            flip(path, 57)

        for damage in corrupt_without_metadata, lambda: shutil.move(namesake, path), lambda: os.rename(os.path.dirname(path), orphan):
            damage()
            with cloned(store) as clone, clone.mount() as there:
                check_listing(there, segment, SMALL)
            store.fsck("--cloud", "--deep")
        with cloned(store, "--take-over") as heir, heir.mount(QUICK) as mnt:
            wait_for(lambda: stats(mnt)["bytes_remote"] == 0, "the download")
            mnt.remount(QUICK)
            write(mnt / "file", b"a change")
            flush(mnt)
            wait_for(lambda: os.path.exists(path) and not os.path.exists(orphan), "the repair of the index")
            check_eq(read(path)[:40], intact[:40], "the rebuilt header, up to the manifest that it names")
            check_eq(read(path)[56:-8], intact[56:-8], "the rebuilt boundaries")


def test_an_index_that_outlives_its_bucket_is_not_adopted(tmp_path):
    segment, url = new_uuid(), f"file://{tmp_path}/bucket"
    (tmp_path / "bucket").mkdir()
    with Store() as store, Store(init=False) as copy, Store(init=False) as clone:
        with store.mount() as mnt:
            append_atoms(mnt, segment, [5])
        run(["cp", "-aT", store.dir, copy.dir])
        with store.mount(f"cloud={url}") as mnt:
            append_atoms(mnt, segment, SMALL)
            settle(mnt)
            wait_for(lambda: glob.glob(f"{tmp_path}/bucket/index/{segment}/*"), "the index")
        os.rename(tmp_path / "bucket", tmp_path / "lost")
        os.renames(tmp_path / "lost/index", tmp_path / "bucket/index")
        with copy.mount(f"cloud={url}", "durability=cloud") as mnt:
            settle(mnt)
            append_atoms(mnt, segment, SMALL[::-1])
            mnt.kill9()  # before it uploads an index of its own
        protofs("clone", url, clone)
        with clone.mount() as there:
            check_listing(there, segment, [5] + SMALL[::-1])


def commit(mnt):
    write(mnt / "file", new_uuid().encode(), sync=True)


def commit_until_pruned(store, mnt, manifest):
    def is_pruned():
        commit(mnt)
        numbers = [int(name) for name in os.listdir(f"{store.cloud.dir}/roots") if name.isdigit()]
        return manifest not in numbers and max(numbers) > manifest

    wait_for(is_pruned, "the pruning of the manifest", timeout=240)


@pytest.mark.parametrize("pruned", [False, True])
def test_an_index_is_used_only_on_its_timeline(pruned, tmp_path):
    segment, options = new_uuid(), ["durability=cloud", "bucket_keep=1s"]
    with clouded() as store, Store(init=False) as copy:
        with store.mount() as mnt:
            append_atoms(mnt, segment, [5])
            flush(mnt)
        run(["cp", "-aT", store.dir, copy.dir])
        run(["cp", "-aT", store.cloud.dir, tmp_path / "earlier"])
        with store.mount(*options) as mnt:
            for _ in range(3):  # passes the claims of both timelines, which are never pruned
                commit(mnt)
            append_atoms(mnt, segment, SMALL)
            flush_index(store, mnt, segment)
            origin = int.from_bytes(plaintext(read(index_of(store, segment)[-1]))[40:48], "little")
            if pruned:
                commit_until_pruned(store, mnt, origin)
        with cloned(store) as clone, clone.mount() as there:
            check_listing_without_data(store, there, segment, [5] + SMALL)
        for name in "roots", "wal":
            shutil.rmtree(f"{store.cloud.dir}/{name}")
            run(["cp", "-a", tmp_path / "earlier" / name, store.cloud.dir])
        with copy.mount("take_over", *options) as mnt:
            settle(mnt)
            append_atoms(mnt, segment, SMALL[::-1])
            for _ in range(origin):  # puts another manifest under that number
                commit(mnt)
            if pruned:
                commit_until_pruned(store, mnt, origin)
            mnt.kill9()  # before it uploads an index of its own
        with cloned(store) as clone, clone.mount() as there:
            check_listing(there, segment, [5] + SMALL[::-1])


def test_an_evicting_owner_lists_by_its_local_index():
    with clouded() as store, store.mount("disk_max=16M", QUICK) as mnt:
        segment, sizes = new_uuid(), SMALL + [MIB] * 20
        append_atoms(mnt, segment, sizes)
        flush_index(store, mnt, segment)
        check(stats(mnt)["bytes_remote"] > 0, "nothing was evicted")
        mnt.remount("ro")
        check_listing_without_data(store, mnt, segment, sizes)
        with cloned(store) as clone, clone.mount() as there:
            check_listing_without_data(store, there, segment, sizes)


def test_the_uploader_is_busy_until_the_index_has_arrived():
    with faulty() as (server, store), store.mount() as mnt, ThreadPoolExecutor(1) as pool:
        append_atoms(mnt, new_uuid(), SMALL)
        wait_for(lambda: cloud_of(mnt)["state"] == "idle", "the upload of the atoms")
        held = server.fault("hold", until=(release := threading.Event()), method="PUT", key="*/index/*", times=None)
        flushed = pool.submit(protofs, "flush", mnt)
        try:
            wait_for(lambda: held.hits, "the upload of the index")
            check_eq(cloud_of(mnt)["state"], "busy", "the state")
        finally:
            release.set()
        flushed.result()


def test_no_commit_depends_on_the_index():
    with faulty() as (server, store), store.mount("durability=cloud") as mnt:
        append_atoms(mnt, new_uuid(), SMALL)
        check_eq([key for key in store.objects() if "index/" in key], [], "the index after a commit")
        server.fault("status", status=403, code="AccessDenied", key="*/index/*", times=None)
        protofs("flush", mnt)
        wait_for(lambda: "cannot upload the atom index" in mnt.output(), "the report")
        append_atoms(mnt, new_uuid(), SMALL)
        wait_for(lambda: cloud_of(mnt)["state"] == "idle", "the end of the upload")
