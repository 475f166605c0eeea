"""protofs snapshot and the snapshot schedule."""
import json
import os

import pytest

from cluster_lib import Cluster
from lib import MIB, Store, check, check_eq, check_in, protofs, random_bytes, read, refused, wait_for, wait_released, write


def snapshot(*args):
    return json.loads(protofs("snapshot", *args, "--json").out)


def listed(where):
    return {entry["name"]: entry for entry in snapshot("list", where)}


def test_mounted_and_unmounted_stores_answer_alike():
    changes = ["- big", "+ dir/new\\012line", "M dir/text", "- kind", "+ kind/", "+ kind/inner"]

    def examine(where):
        check_eq({name: entry["exclusive_bytes"] for name, entry in listed(where).items()},
                 {"one": MIB + 3, "two": 0}, "the exclusive bytes")
        check_in("1.0 MiB  user      one\n", protofs("snapshot", "list", where).out, "the list")
        for names in (["one"], ["one", "two"]):
            check_eq(protofs("snapshot", "diff", where, *names).out.splitlines(), changes, "the differences")
        check_eq(snapshot("diff", where, "two", "one")[0], {"change": "added", "path": "big"}, "the reverse")
        name = snapshot("create", where)["name"]
        check_eq(snapshot("diff", where, "two", name), [], "equal snapshots")
        refused("snapshot", "create", where, name, says=["already exists"])
        check_eq(snapshot("delete", where, name), [{"name": name}], "what was deleted")
        for action in ("delete", "diff"):
            refused("snapshot", action, where, name, says=["no snapshot"])

    for layout in ("standard", "files"):
        with Store("--undo=no", "--layout", layout) as store:
            with store.mount() as mnt:
                os.mkdir(mnt / "dir")
                for name, data in {"big": random_bytes(MIB), "dir/text": b"old", "same": b"same", "kind": b""}.items():
                    write(mnt / name, data)
                snapshot("create", mnt, "one")
                os.unlink(mnt / "big")
                os.unlink(mnt / "kind")
                os.mkdir(mnt / "kind")
                for name in ("dir/text", "dir/new\nline", "kind/inner"):
                    write(mnt / name, b"new")
                wait_released(mnt)
                snapshot("create", mnt, "two")
                write(mnt / ".protofs/.ctl/sweep", b"1", os.O_WRONLY)
                examine(mnt)
            examine(store)


@pytest.mark.short
def test_wrong_use_is_refused():
    for args in (["take", "a"], ["list"], ["list", "a", "b"], ["diff", "a"], ["create", "a", "../x"], ["create", "a", ""],
                 ["delete", "a", ".."], ["create", "a", "x" * 256], ["delete", "a", "b", "--discard"]):
        refused("snapshot", *args, code=2)


def test_a_rollback_reaches_the_bucket_and_can_be_undone():
    with Store("--undo=no") as store:
        url = f"file://{store.base}/bucket"
        os.mkdir(f"{store.base}/bucket")
        with store.mount(f"cloud={url}") as mnt:
            write(mnt / "old", b"old")
            snapshot("create", mnt, "good")
            os.unlink(mnt / "old")
            write(mnt / "new", b"new")
            write(mnt / "space/notes", b"notes")
            refused("snapshot", "rollback", mnt, "good", says=["unmount it"])
        refused("snapshot", "rollback", store, "missing", says=["no snapshot"])
        saved = snapshot("rollback", store, "good")["saved"]
        protofs("clone", url, f"{store.base}/clone")
        check_eq(protofs("snapshot", "diff", f"{store.base}/clone", saved).out, "- new\n+ old\n", "the clone")
        refused("snapshot", "rollback", f"{store.base}/clone", saved)
        with store.mount() as mnt:
            check_eq([read(mnt / "old"), read(mnt / "space/notes")], [b"old", b"notes"], "the files")
        check_eq(snapshot("rollback", store, saved, "--discard")["saved"], None, "what --discard saves")
        protofs("fsck", store)
        with store.mount("ro") as mnt:
            check_eq([read(mnt / "new"), os.path.exists(mnt / "old")], [b"new", False], "the files after the undo")
            check_eq(list(listed(mnt)), ["good", saved], "the snapshots")


@pytest.mark.short
def test_a_copy_from_a_snapshot_shares_data_and_holes():
    data = random_bytes(MIB)
    with Store("--undo=no") as store, store.mount() as mnt:
        with open(mnt / "file", "wb") as file:
            os.pwrite(file.fileno(), data, 4 * MIB)
        snapshot("create", mnt, "s")
        with open(mnt / "snap/s/file", "rb") as old, open(mnt / "file", "wb") as new:
            check_eq(listed(mnt)["s"]["exclusive_bytes"], MIB, "the exclusive bytes before")
            check_eq(os.lseek(old.fileno(), 0, os.SEEK_DATA), 4 * MIB, "where data begins")
            check_eq(os.copy_file_range(old.fileno(), new.fileno(), 5 * MIB, 0, 0), 5 * MIB, "bytes copied")
        check_eq(listed(mnt)["s"]["exclusive_bytes"], 0, "the exclusive bytes afterwards")
        snapshot("delete", mnt, "s")
        write(mnt / ".ctl/sweep", b"1", os.O_WRONLY)
        mnt.remount()
        check(read(mnt / "file") == bytes(4 * MIB) + data, "the copy outlives the snapshot")


@pytest.mark.short
def test_the_schedule_deletes_only_its_own_snapshots():
    mine = "auto-2020-01-01T00-00-00Z"
    with Store() as store, store.mount("snapshot_interval=1s", "snapshot_keep=1s") as mnt:
        os.mkdir(mnt / f"snap/{mine}")
        wait_for(lambda: len(listed(mnt)) > 1, "a scheduled snapshot")
        mnt.remount()
        first = next(name for name, entry in listed(mnt).items() if entry["scheduled"])
        write(mnt / "file", b"a change")
        wait_for(lambda: not os.path.exists(mnt / f"snap/{first}"), "the snapshot expires")
        check_eq(listed(mnt)[mine]["scheduled"], False, "the origin of the user's snapshot")


def test_the_schedule_moves_with_the_leader():
    with Cluster(3, "snapshot_interval=1s") as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        write(leader / "file", b"x", sync=True)
        wait_for(lambda: os.listdir(follower / "snap"), "a scheduled snapshot on a follower")
        leader.kill9()
        successor = cluster.leader()
        before = set(os.listdir(successor / "snap"))
        write(successor / "file", b"y")
        wait_for(lambda: set(os.listdir(successor / "snap")) - before, "a snapshot by the next leader")
