"""protofs gc, and the usage that status and df report."""
import errno
import json
import os

import pytest

import protobase_lib as protobase
from cloud_lib import QUICK, flush
from cluster_lib import Cluster
from lib import (Pointer, Store, append, check, check_eq, check_errno, check_in, flip, frame, json_frame, msgpack_frame, new_uuid,
                 protofs, publish, put, random_bytes, read, read_text, refused, run, stats, temporary_dir, wait_for,
                 wait_released, write)

MIB = 1 << 20


def gc(where, *args):
    return json.loads(protofs("gc", where, "--json", *args).out)


def atom(mnt, data):
    """The frame DATA, in a segment of its own."""
    segment = new_uuid()
    append(mnt / f"space/{segment}", data)
    return Pointer(segment, 0)


def link(pointer):
    return {"className": "Any", "transaction_id": pointer.segment, "offset": pointer.offset}


def history(mnt):
    """Publishes three roots. Returns the segments that only the first two reach, and those of the last."""
    dead = [atom(mnt, frame(random_bytes(1000))) for _ in range(2)]
    leaf = atom(mnt, frame(b"leaf"))
    middle = atom(mnt, msgpack_frame({"items": [link(leaf)]}))
    top = atom(mnt, json_frame({"next": link(middle)}))
    for root in *dead, top:
        publish(mnt, root)
    return {p.segment for p in dead}, {p.segment for p in (leaf, middle, top)}


def segments(mnt):
    return {name for name in os.listdir(mnt / "space") if not name.startswith("space_root")}


def prune(where):
    protofs("prune", where, "--keep-roots", "1", "--yes")


def check_collection(where):
    """WHERE has 1 MiB of live data, and 4 MiB of garbage."""
    def status():
        return json.loads(protofs("status", where, "--json").out)
    wait_for(lambda: status()["garbage_bytes"] >= 3 * MIB, "the garbage in the status")
    check(gc(where, "--dry-run")["freed_bytes"] >= 3 * MIB, "the estimate")
    check(status()["bytes_stored"] >= 5 * MIB, "a dry run has freed space")
    done = gc(where)
    check(done["freed_bytes"] >= 3 * MIB and MIB <= done["live_bytes"] < 2 * MIB, f"the result: {done}")
    check(status()["bytes_stored"] < 2 * MIB, "the garbage has stayed")
    wait_for(lambda: status()["garbage_bytes"] < MIB, "a status without garbage")
    check_in("would be freed", protofs("gc", where, "--dry-run", "--atoms").out, "the text")


def test_files_are_collected_mounted_or_not():
    data = random_bytes(MIB)
    for layout, mounted in ((), True), (("--layout", "files"), True), ((), False):
        with Store("--undo=no", *layout) as store:
            check_eq(gc(store, "--atoms")["freed_bytes"], 0, "an empty store")
            with store.mount() as mnt:
                write(mnt / "stays", data, sync=True)
                write(mnt / "goes", random_bytes(4 * MIB), sync=True)
                os.unlink(mnt / "goes")
                if mounted:
                    check_collection(mnt)
            if not mounted:
                check_collection(store)
            store.fsck()
            with store.mount("ro") as mnt:
                check_eq(read(mnt / "stays"), data, "the file")
                refused("gc", mnt, says=["read-only"])


@pytest.mark.short
def test_status_and_df_count_files():
    with Store() as store, store.mount() as mnt:
        for i in range(50):
            write(mnt / f"{i}", b"")
        os.mkdir(mnt / "snap/one")
        wait_for(lambda: stats(mnt)["snapshots"] == 1, "the snapshot in the status")
        files, disk = stats(mnt)["files"], os.statvfs(mnt)
        check(50 <= files <= 52, f"{files} files")
        check_eq(disk.f_files - disk.f_ffree, files, "inodes in use")
        check_in(f"\nprotofs_files {files}\n", read_text(mnt / ".ctl/metrics"), "the metrics")
        check_in(f"\nfiles      {files}, ", protofs("status", mnt).out, "the status")


def test_only_unreachable_atoms_go():
    with Store("--undo=no") as store:
        with store.mount() as mnt:
            write(mnt / "file", b"data", sync=True)
            unused = put(mnt, b"never published")
            refused("gc", mnt, "--atoms", says=["there is no root", "--force"])
            dead, live = history(mnt)
            check_eq(gc(mnt, "--atoms", "--force")["removed_segments"], 1, "with all roots")
            check_errno(errno.ENOENT, "the unused atom", read, mnt / f"atoms/{unused}")
            check_eq(read(mnt / f"atoms/{put(mnt, b'new')}"), b"new", "a later atom")
            prune(mnt)
            gc(mnt)
            check_eq(gc(mnt, "--atoms", "--dry-run")["removed_segments"], 2, "the estimate")
            check_eq(segments(mnt), dead | live, "the segments before")
            done = gc(mnt, "--atoms", "--force")
            check_eq((done["removed_bytes"], done["reachable_atoms"]), (2018 + len(frame(b"new")), 3), "the result")
            for view in "space", "wal", "atoms":
                check_eq({s for s in dead | live if os.path.exists(mnt / f"{view}/{s}")}, live, f"{view}/")
            missing = Pointer(new_uuid(), 0)
            publish(mnt, atom(mnt, json_frame(link(missing))))
            prune(mnt)
            refused("gc", mnt, "--atoms", "--force", says=[str(missing), "root 4"])
            mnt.kill9()
            mnt.start()
            check(live < segments(mnt) and not dead & segments(mnt), "the segments after a crash")
            check_eq(read(mnt / "file"), b"data", "the file")
        store.fsck()


def test_one_long_running_client_leaves_collectable_segments():
    with Store("--undo=no") as store, store.mount() as mnt:
        protobase.python("""
import sys
from protofs import Storage
with Storage(sys.argv[1]) as storage:
    for _ in range(9):
        storage.set_current_root(storage.push_atom({"text": "x" * 2**20}).result())
""", mnt)
        prune(mnt)
        gc(mnt, "--atoms", "--force")
        check(stats(mnt)["bytes_stored"] < 2 * MIB, "the old commits have stayed")


def test_the_bucket_follows_an_unmounted_collection():
    with temporary_dir() as bucket, Store("--undo=no", "--cloud", f"file://{bucket}/b") as store:
        with store.mount(QUICK) as mnt:
            dead, live = history(mnt)
            write(mnt / "file", b"data", sync=True)
            flush(mnt)
        prune(store)
        check_eq(gc(store, "--atoms")["removed_segments"], 2, "removed segments")
        with store.mount(QUICK, "bucket_keep=1s") as mnt:
            flush(mnt)
            wait_for(lambda: not dead & set(os.listdir(f"{bucket}/b/wal")), "the deletion")
        with Store(init=False) as clone:
            protofs("clone", f"file://{bucket}/b", clone)
            check_eq(gc(clone, "--atoms", "--dry-run")["reachable_atoms"], len(live), "atoms of the clone")
            with clone.mount() as mnt:
                check_eq(read(mnt / "file"), b"data", "the file")


def test_members_follow_the_leaders_collection():
    with Cluster(3, "undo=no") as cluster:
        leader, (follower, absent) = cluster.leader(), cluster.followers()
        absent.kill9()
        dead, live = history(follower)
        prune(leader)
        wait_for(lambda: stats(follower)["roots_first"] == stats(leader)["roots_first"] > 1, "the follower prunes")
        for member in leader, follower:
            refused("gc", member, "--atoms", says=["--force"])
        check_eq(gc(leader, "--atoms", "--force")["removed_segments"], len(dead), "removed segments")
        wait_for(lambda: segments(follower) == live, "the removal on the follower")
        leader.kill9()
        absent.start()
        cluster.leader()
        wait_for(lambda: segments(absent) == live and stats(absent)["roots_last"] == 3, "the returning member")
        prune(cluster.leader())
        check_eq(gc(cluster.leader(), "--atoms")["reachable_atoms"], len(live), "atoms after a failover")


def holders(needle, *directories):
    """The files below DIRECTORIES that contain NEEDLE."""
    return run(["grep", "-rlsF", needle, *directories], ok=(0, 1, 2)).out.split()


@pytest.mark.parametrize("mounted", [True, False])
def test_all_purges_a_file_from_store_and_bucket(mounted):
    kept = random_bytes(5 * MIB)
    with temporary_dir() as bucket, Store("--undo=no", "--compression=none", "--block-size", "64K",
                                          "--cloud", f"file://{bucket}/b") as store:
        with store.mount(QUICK, "bucket_keep=1s") as mnt:
            write(mnt / "kept", kept, sync=True)
            write(mnt / "PURGED-moved", b"PURGED 9\n", sync=True)  # as long as a frame header
            write(mnt / "garbage", random_bytes(MIB), sync=True)
            os.unlink(mnt / "garbage")
            wait_released(mnt)
            gc(mnt, "--all")  # puts both files into one segment
            os.unlink(mnt / "PURGED-moved")
            gc(mnt)
            flush(mnt)
            check(holders("PURGED 9", store) and holders("PURGED 9", bucket), "the test needs bytes that a plain gc leaves")
            mnt.remount()
            write(mnt / "PURGED-large", b"PURGED" * 50_000, sync=True)
            write(mnt / "cut", b"public, PURGED", sync=True)
            os.setxattr(mnt / "cut", "user.note", b"PURGED")
            os.removexattr(mnt / "cut", "user.note")
            os.truncate(mnt / "cut", 6)
            os.unlink(mnt / "PURGED-large")
            wait_released(mnt)
            flush(mnt)
            if not mounted:
                mnt.umount()
            where = mnt if mounted else store
            check(gc(where, "--all", "--dry-run")["copied_bytes"] >= len(kept), "the estimate")
            check(gc(where, "--all")["copied_bytes"] >= len(kept), "the result")
            check_eq(gc(where, "--all", "--dry-run")["copied_bytes"], 0, "what a second run would copy")
            if not mounted:
                mnt.start()
            flush(mnt)
            wait_for(lambda: not holders("PURGED", store, bucket), "the last copy to go")
            mnt.remount()
            check_eq((read(mnt / "kept"), read(mnt / "cut")), (kept, b"public"), "the other files")
        store.fsck("--deep", "--cloud")


def test_a_corrupt_segment_goes_with_its_last_damaged_file():
    kept, hit = random_bytes(5 * MIB), random_bytes(MIB // 4)
    with Store("--undo=no") as store, store.mount() as mnt:
        write(mnt / "kept", kept, sync=True)
        write(mnt / "hit", hit, sync=True)
        os.mkdir(mnt / "snap/one")
        mnt.umount()
        part = max((part for segment in store.segments() for part in store.parts(segment)), key=os.path.getsize)
        flip(part, read(part).index(hit[MIB // 8:][:32]))
        mnt.start()
        check_errno(errno.EIO, "the damaged file", read, mnt / "hit")
        os.unlink(mnt / "hit")
        done = gc(mnt, "--all")
        check_eq((done["blocked_segments"], done["copied_bytes"]), (1, 0), "while the snapshot has the file")
        check_in(".ctl/lost", protofs("gc", mnt).out, "the text")
        os.rmdir(mnt / "snap/one")
        wait_for(lambda: not os.path.exists(part), "the background collection")
        check_eq(read(mnt / "kept"), kept, "the other file")
        protofs("scrub", mnt)


def test_undo_keeps_no_damaged_file_from_a_collection():
    hit = random_bytes(MIB // 4)
    with Store() as store:
        with store.mount() as mnt:
            write(mnt / "hit", hit, sync=True)
            write(mnt / "intact", b"the intact file", sync=True)
            mnt.umount()
            part = max((part for segment in store.segments() for part in store.parts(segment)), key=os.path.getsize)
            flip(part, read(part).index(hit[MIB // 8:][:32]))
            mnt.start()
            check_errno(errno.EIO, "the damaged file", read, mnt / "hit")
            run(["rm", mnt / "hit", mnt / "intact"])
            for name in os.listdir(mnt / "snap"):
                os.rmdir(mnt / f"snap/{name}")
            check_in("run `protofs gc MNT`", read_text(mnt / ".ctl/lost"), "the advice")
            check_eq(gc(mnt)["blocked_segments"], 0, "the blocked segments")
            wait_for(lambda: not os.path.exists(part), "the removal of the segment")
            protofs("scrub", mnt)
            protofs("undo", mnt / "intact")
            check_eq(read(mnt / "intact"), b"the intact file", "the other deleted file")
        store.fsck("--deep")


@pytest.mark.parametrize("repairs", [False, True])
def test_a_map_that_points_into_a_lost_segment_stops_the_run(repairs):
    with Store("--undo=no") as store:
        with store.mount() as mnt:
            leaf = atom(mnt, frame(b"leaf"))
            middle = atom(mnt, json_frame(link(leaf)))
            publish(mnt, atom(mnt, json_frame({**link(middle), "note": 1})))
        run(["find", f"{store}/segments", "-type", "f", "-path", f"*{middle.segment}*", "-delete"])
        if repairs:
            protofs("fsck", store, "--repair", ok=None)
        refused("gc", store, "--atoms", "--force", says=[f"reaches the atom {middle}" if repairs else middle.segment])
