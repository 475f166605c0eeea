"""Undo snapshots: when they are taken, and that they never make a write fail. Also what any set of snapshots holds."""
import contextlib
import errno
import itertools
import json
import os

import pytest

from cloud_lib import faulty
from file_bucket import small_filesystem
from lib import (MIB, Store, append, check_errno, frame, let_time_pass, new_uuid, protofs, put, random_bytes, read, refused, stats,
                 temporary_dir, wait_for, write)
from wall_clock import WallClock


def taken(where, kind="undo"):
    return [one["name"] for one in json.loads(protofs("snapshot", "list", where, "--json").out) if one["name"].startswith(kind)]


def newest(mnt):
    return mnt / f".protofs/snap/{taken(mnt)[-1]}"


@contextlib.contextmanager
def on_small_disk(mib=96):
    with temporary_dir() as disk, small_filesystem(disk, mib * MIB), Store(at=f"{disk}/store") as store:
        with store.mount() as mnt:
            yield mnt
        store.fsck()


def save_versions(mnt, count, mib):
    for _ in range(count):
        write(mnt / "file", random_bytes(mib * MIB), os.O_WRONLY | os.O_CREAT, sync=True)
        mnt.remount()


def age(mnt, days):
    """The wall clock is ahead. The retention clock follows it by a day in each mount that takes a snapshot."""
    for day in range(days):
        os.mkdir(mnt / f"day-{day}")
        mnt.remount()


@pytest.mark.short
def test_an_unmount_takes_one_after_each_kind_of_change():
    with Store() as store, store.mount() as mnt:
        pointer = put(mnt, b"atom")
        mnt.remount()
        assert taken(mnt) == []
        for change in (lambda: write(mnt / "file", b"1"), lambda: write(mnt / "file", b"2", os.O_WRONLY),
                       lambda: os.chmod(mnt / "file", 0o600),
                       lambda: write(mnt / "atoms/in/record", b"r"), lambda: os.unlink(mnt / "atoms/by-name/record"),
                       lambda: protofs("root", "set", mnt, pointer), lambda: protofs("root", "set", mnt, put(mnt, b"next"))):
            before = taken(mnt)
            change()
            mnt.remount()
            after = taken(mnt)
            assert len(after) > len(before)
            assert read(mnt / "file") == read(f"{newest(mnt)}/file")
            protofs("snapshot", "create", mnt)
            mnt.remount()
            assert taken(mnt) == after
        protofs("gc", mnt, "--all")
        mnt.remount()
        assert taken(mnt) == after


@pytest.mark.parametrize("flags", [[], ["--flush"]])
def test_the_last_one_is_uploaded(flags):
    with temporary_dir() as base:
        protofs("create", f"file://{base}/bucket", f"{base}/mnt", "--store", f"{base}/store")
        write(f"{base}/mnt/file", b"data")
        protofs("umount", f"{base}/mnt", *flags)
        protofs("restore", f"file://{base}/bucket", f"{base}/new")
        assert taken(f"{base}/new") == taken(f"{base}/store") != []


def test_they_follow_the_clock_beside_a_users_schedule():
    with Store("--snapshot-interval=1h") as store:
        clock = WallClock(f"{store.base}/clock")
        with store.mount(env=clock.env) as mnt:
            def change_at(seconds):
                os.mkdir(mnt / str(seconds))
                clock.set(seconds)
                wait_for(lambda: taken(mnt) and os.path.exists(f"{newest(mnt)}/{seconds}"), "a snapshot")
                return newest(mnt)

            first, second = change_at(300), change_at(600)
            users = taken(mnt, "auto")
            change_at(20 * 86400)
            assert os.path.exists(first), "a jump of the date ages nothing"
            age(mnt, 8)
            wait_for(lambda: not os.path.exists(first), "the expiry")
            assert os.path.exists(second), "it was the state until just now"
            assert users and set(users) < set(taken(mnt, "auto"))


def test_undo_keep_ends_them_unless_they_are_read():
    with Store() as store, store.mount() as mnt:
        write(mnt / "file", b"old")
        names = []
        for _ in range(3):
            os.mkdir(mnt / f"directory-{len(names)}")
            mnt.remount()
            names.append(taken(mnt)[-1])
        with open(mnt / f".protofs/snap/{names[0]}/file", "rb") as file:
            let_time_pass(1.1, "for them to age")
            protofs("config", "set", mnt, "undo_keep=1s")
            wait_for(lambda: names[1] not in taken(mnt), "the expiry")
            assert taken(mnt) == [names[0], names[2]] and file.read() == b"old"


def test_a_retention_without_effect_is_named():
    with Store() as store, store.mount() as mnt:
        assert "undo_keep" in protofs("config", "set", mnt, "snapshot_keep=90d").err
        assert protofs("config", "set", mnt, "snapshot_keep=80d", "snapshot_interval=1h", "undo_keep=30d").err == ""
        assert "undo_keep has no effect" in protofs("config", "set", mnt, "undo=no", "undo_keep=20d").err
    described = protofs("config", "--help").out
    assert all(f"\n  {name}=" in described for name in ("undo", "undo_keep", "snapshot_keep", "quota"))


def test_a_users_schedule_rests():
    with Store() as store, store.mount("snapshot_interval=1s") as mnt:
        os.mkdir(mnt / "made")
        wait_for(lambda: any(os.path.exists(mnt / f"snap/{name}/made") for name in taken(mnt, "auto")), "a snapshot")
        before = taken(mnt, "auto")
        let_time_pass(2, "for snapshots that must not be taken")
        assert taken(mnt, "auto") == before


def allocate(mnt, size):
    with open(mnt / "large", "wb") as file:
        os.posix_fallocate(file.fileno(), 0, size)


WRITERS = {
    "file": lambda mnt: write(mnt / "large", random_bytes(40 * MIB), sync=True),
    "fallocate": lambda mnt: allocate(mnt, 40 * MIB),
    "records": lambda mnt: [write(mnt / f"atoms/in/{n}", random_bytes(10 * MIB), sync=True) for n in range(4)],
    "segment": lambda mnt: append(mnt / f".protofs/space/{new_uuid()}", frame(random_bytes(40 * MIB))),
}


@pytest.mark.root("for a small disk")
@pytest.mark.parametrize("writer", WRITERS)
def test_the_oldest_give_way(writer):
    with on_small_disk() as mnt:
        write(mnt / "kept", b"kept")
        protofs("snapshot", "create", mnt, "mine")
        save_versions(mnt, 8, 8)
        before = taken(mnt)
        WRITERS[writer](mnt)
        after = taken(mnt)  # listed once, because the daemon may still be deleting
        left = [name for name in before if name in after]
        assert left and left == before[-len(left):] and taken(mnt, "mine")


@pytest.mark.root("for a small disk")
def test_a_file_that_fills_most_of_the_disk_can_be_overwritten():
    with on_small_disk() as mnt:
        save_versions(mnt, 3, 64)
        check_errno(errno.ENOSPC, "a hopeless fallocate", allocate, mnt, 90 * MIB)
        assert taken(mnt)


def test_a_deletion_beyond_their_share_can_be_undone():
    with Store("--quota=8M") as store, store.mount() as mnt:
        save_versions(mnt, 2, 7)
        data = read(mnt / "file")
        before = taken(mnt)
        os.unlink(mnt / "file")
        mnt.remount()
        mnt.remount()
        assert stats(mnt)["snapshot_bytes"] > 8 * MIB and set(before) < set(taken(mnt))
        assert read(mnt / f".protofs/snap/{before[-1]}/file") == data


def test_they_give_way_at_disk_max_while_uploads_fail():
    with faulty("--block-size=64K", "--disk-max=48M") as (server, store), store.mount() as mnt:
        protofs("flush", mnt)
        server.fault("status", method="PUT", times=None, status=403, code="AccessDenied")
        save_versions(mnt, 12, 6)


def test_they_keep_their_share_of_a_quota():
    with Store("--quota=8M") as store:
        clock = WallClock(f"{store.base}/clock")
        with store.mount(env=clock.env) as mnt:
            protofs("snapshot", "create", mnt, "mine")
            save_versions(mnt, 6, 3)
            clock.set(2 * 86400)
            age(mnt, 2)
            wait_for(lambda: stats(mnt)["snapshot_bytes"] <= 8 * MIB, "the oldest to go")
            assert len(taken(mnt)) >= 2 and taken(mnt, "mine")


def test_deleted_records_leave_the_quota():
    with Store("--quota=8M") as store, store.mount() as mnt:
        write(mnt / "file", b"")
        mnt.remount()
        earlier = taken(mnt)[0]
        for _ in range(3):
            write(mnt / "atoms/in/record", random_bytes(3 * MIB), sync=True)
            mnt.remount()
            os.unlink(mnt / "atoms/by-name/record")
            protofs("gc", mnt, "--atoms", "--force")
        assert earlier in taken(mnt)


def test_reading_takes_no_space_in_snapshots():
    with Store() as store, store.mount() as mnt:
        files = [mnt / str(n) for n in range(200)]
        for path in files:
            write(path, b"data")
            os.utime(path, (0, 1 << 33))  # under relatime, a future mtime makes every read count
        protofs("gc", mnt)
        before = stats(mnt)["live_bytes"]
        for day in range(4):
            os.mkdir(mnt / f"snap/{day}")
            mnt.remount()
            assert {read(path) for path in files} == {b"data"}
            write(mnt / "notes", b"%d" % day)
        mnt.remount()
        times = [os.stat(path).st_atime_ns for path in files]
        assert min(times) > 0
        protofs("gc", mnt)
        mnt.remount()
        assert stats(mnt)["live_bytes"] < 1.1 * before
        assert [os.stat(path).st_atime_ns for path in files] == times
        assert {read(mnt / f"snap/{day}/{n}") for day in range(4) for n in range(200)} == {b"data"}


def test_a_dry_run_tells_what_snapshots_free_together():
    sizes = {"a": 1, "ab": 2, "bc": 4, "abcd": 8, "d": 16}  # a file is named after the snapshots that have it

    def check_sets(where):
        for names in itertools.chain(*(itertools.combinations("dcba", count) for count in (1, 2, 3, 4))):
            freed = json.loads(protofs("snapshot", "delete", where, *names, "--dry-run", "--json").out)["freed_bytes"]
            assert freed == sum(size << 18 for file, size in sizes.items() if set(file) <= set(names)), names
        refused("snapshot", "delete", "-n", where, "a", "typo", says=["there is no snapshot 'typo'"])

    with Store("--undo=no") as store:
        with store.mount() as mnt:
            write(mnt / "present", random_bytes(MIB))
            for name in "abcd":
                for file in (file for file in sizes if file[0] == name):
                    write(mnt / file, random_bytes(sizes[file] << 18))
                os.mkdir(mnt / f"snap/{name}")
                for file in (file for file in sizes if file[-1] == name):
                    os.unlink(mnt / file)
            check_sets(mnt)
        check_sets(store)
        assert protofs("snapshot", "delete", "-n", store, "d").out == "would free 4.0 MiB\n"
        refused("snapshot", "rollback", "-n", store, "a", code=2, says=["only to delete"])


def test_sizes_include_the_records_that_nothing_else_names():
    def sizes(where):
        listed = json.loads(protofs("snapshot", "list", where, "--json").out)
        return [one["exclusive_bytes"] // MIB for one in listed], protofs("snapshot", "delete", "-n", where, "a", "b").out

    with Store("--undo=no") as store:
        with store.mount() as mnt:
            names = mnt / "atoms/in"
            for name, mib in ("only-a", 1), ("both", 2), ("renamed", 1), ("aliased", 1):
                write(f"{names}/{name}", random_bytes(mib * MIB))
            os.symlink(os.readlink(f"{names}/aliased"), f"{names}/alias")
            mnt.remount()
            protofs("snapshot", "create", mnt, "a")
            write(mnt / "atoms/by-name/only-a", b"replaced")
            os.rename(f"{names}/renamed", f"{names}/moved")
            os.unlink(mnt / "atoms/by-name/aliased")
            protofs("snapshot", "create", mnt, "b")
            os.unlink(mnt / "atoms/by-name/both")
            assert sizes(mnt) == ([1, 0], "would free 3.0 MiB\n")
        assert sizes(store) == ([1, 0], "would free 3.0 MiB\n")


@pytest.mark.parametrize("undo", ["yes", "no"])
def test_a_revert_saves_an_undo_snapshot(undo):
    with Store("--undo", undo) as store, store.mount() as mnt:
        protofs("snapshot", "create", mnt, "empty")
        write(mnt / "file", b"")
        saved = json.loads(protofs("revert", mnt, "--yes", "--json").out)["saved"]
        expires = {one["name"]: one["undo"] for one in json.loads(protofs("snapshot", "list", mnt, "--json").out)}
        assert (expires["empty"], expires[saved]) == (False, undo == "yes")
