"""The records and the root in a snapshot: browsing, comparing, exporting and rolling back."""
import errno
import os

import pytest

from cluster_lib import Cluster
from lib import Pointer, Store, check_errno, protofs, read, run, wait_for, write

RECORDS, ROOT = ".protofs/atoms/by-name", ".protofs/roots/current"
MONDAY = {"ada.json": b'{"name": "ada"}', "changed": b"old", "same": b"same"}
LATER = {"new.json": b"{}", "changed": b"newer", "same": b"same"}


def contents(directory):
    return {name: read(f"{directory}/{name}") for name in os.listdir(directory)}


def make_monday(mnt):
    write(mnt / f"{RECORDS}/changed", b"garbage, so that the segment is compacted")
    for name, data in MONDAY.items():
        write(mnt / f"{RECORDS}/{name}", data)
    protofs("root", "set", mnt, "ada.json")
    assert protofs("snapshot", "create", mnt, "monday").err == ""
    return read(mnt / ROOT)


def change_and_collect(mnt):
    os.unlink(mnt / f"{RECORDS}/ada.json")
    for name in "new.json", "changed":
        write(mnt / f"{RECORDS}/{name}", LATER[name])
    protofs("root", "set", mnt, "new.json")
    protofs("prune", mnt, "--keep-roots=1", "--yes")
    protofs("gc", mnt, "--atoms", "--compact", "--all", "--force")


def check_monday(mnt, root):
    top = mnt / ".protofs/snap/monday"
    assert contents(f"{top}/{RECORDS}") == contents(f"{top}/.protofs/atoms/in") == MONDAY
    assert read(f"{top}/{ROOT}") == root and b"ada" in read(f"{top}/{ROOT}.d/name")
    assert os.listdir(top) == []
    assert run(["grep", "-rl", '"ada"', ".protofs"], cwd=top).out.split() == [f"{RECORDS}/ada.json"]
    for path in f"{RECORDS}/same", f"{RECORDS}/other", ROOT:
        check_errno((errno.EROFS, errno.EACCES), "a write", write, f"{top}/{path}", b"")


@pytest.mark.short
@pytest.mark.parametrize("layout", ["standard", "files", "records"])
def test_a_snapshot_has_the_records_and_the_root(layout, tmp_path):
    changes = [f"- {RECORDS}/ada.json", f"M {RECORDS}/changed", f"+ {RECORDS}/new.json", f"M {ROOT}"]
    with Store("--undo=no", "--layout", layout) as store:
        with store.mount() as mnt:
            root = make_monday(mnt)
            assert protofs("snapshot", "diff", mnt, "monday").out == ""
            change_and_collect(mnt)
            mnt.remount()
            check_monday(mnt, root)
            assert protofs("snapshot", "diff", mnt, "monday").out.splitlines() == changes
        assert protofs("snapshot", "diff", store, "monday").out.splitlines() == changes
        protofs("export", store, "--snapshot", "monday", "--to", tmp_path / "all")
        space_root, = (tmp_path / "all").rglob("space_root")
        assert Pointer.of_json(read(space_root)) == Pointer.of_json(root)
        assert contents(space_root.parent.parent / "atoms/in") == MONDAY
        records = "atoms/by-name" if layout == "records" else RECORDS
        protofs("export", store, f"{records}/changed", "--snapshot", "monday", "--to", tmp_path / "one")
        assert contents(tmp_path / "one" / records) == {"changed": b"old"}


@pytest.mark.short
def test_only_a_rollback_with_atoms_reverts_them():
    with Store("--undo=no") as store:
        with store.mount() as mnt:
            protofs("snapshot", "create", mnt, "empty")
            old = make_monday(mnt)
            change_and_collect(mnt)
            new = read(mnt / ROOT)
            protofs("snapshot", "create", mnt, "later")
        for args, says, records, root in (("later", "", LATER, new), ("monday", "--atoms", LATER, new), ("monday --atoms", "", MONDAY, old),
                                          ("empty --atoms", "no root", {}, old), ("later --atoms", "", LATER, new)):
            said = protofs("snapshot", "rollback", store, *args.split(), "--discard").err
            assert says in said and bool(says) == bool(said)
            protofs("gc", store, "--atoms", "--all", "--force")
            store.fsck()
            with store.mount() as mnt:
                assert contents(mnt / RECORDS) == records and Pointer.of_json(read(mnt / ROOT)) == Pointer.of_json(root)


@pytest.mark.root("to act as another user")
def test_a_closed_view_is_closed_in_snapshots_too():
    with Store() as store, store.mount("allow_other,private_views=no") as mnt:
        run(["chmod", "755", store.base, mnt])
        make_monday(mnt)
        for view, path in ("atoms", f"{RECORDS}/same"), ("roots", ROOT):
            run(["cat", mnt / f"snap/monday/{path}"], user="nobody")
            os.chmod(mnt / view, 0o700)
            run(["cat", mnt / f"snap/monday/{path}"], user="nobody", ok=1)


def test_a_follower_shows_them_and_the_leader_reverts_them():
    with Cluster(3, "undo=no") as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        root = make_monday(leader)
        change_and_collect(leader)
        wait_for(lambda: os.path.exists(follower / f"{RECORDS}/new.json"), "the changes on a follower")
        check_monday(follower, root)
        assert "monday" in protofs("history", follower / f"{RECORDS}/ada.json").out
        assert "follower" in protofs("revert", follower / f"{RECORDS}/ada.json", ok=1).err
        protofs("revert", "--yes", leader / RECORDS)
        assert contents(leader / RECORDS) == MONDAY


def test_a_revert_of_the_top_has_the_records_and_warns_of_the_root():
    with Store() as store, store.mount() as mnt:
        make_monday(mnt)
        change_and_collect(mnt)
        assert "root has changed" in protofs("revert", mnt, "--snapshot", "monday").err
        assert contents(mnt / RECORDS) == MONDAY
