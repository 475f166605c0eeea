"""Rescue snapshots: every kind of destruction can be reverted, few are taken for temporary files, and none holds a call up."""
import contextlib
import os
import sqlite3
import subprocess
import threading
import time

import pytest

from cloud_lib import faulty
from cluster_lib import Cluster
from file_bucket import small_filesystem
from lib import (LONG, MIB, Store, errors_text, let_time_pass, prompt, protofs, random_bytes, read, read_text, run, shell, stats,
                 temporary_dir, wait_blocked, wait_error, wait_for, wait_released, write)

ALLOWANCE = 16
MISTAKES = {
    "removed": "rm {0}",
    "emptied": ": > {0}",
    "shortened": "truncate -s 1 {0}",
    "moved-over": "echo 1 > {0}.new && mv {0}.new {0}",
    "moved-away": "mv {0} {0}~ && echo 1 > {0} && rm {0}~",
    "atoms/by-name/removed.json": "rm {0}",
    "atoms/by-name/replaced.json": "echo 1 > {0}",
    "atoms/by-name/moved-over.json": "echo 1 > {0}.json && mv {0}.json {0}",
}


def snapshots(mnt):
    return os.listdir(mnt / ".protofs/snap")


def versions(mnt, name):
    inside = f".protofs/{name}" if name.startswith("atoms/") else name
    paths = (mnt / f".protofs/snap/{snapshot}/{inside}" for snapshot in snapshots(mnt))
    return {read(path) for path in paths if os.path.exists(path)}


def use_temporary_files(mnt, count):
    for number in range(count):
        write(mnt / f"temporary-{number}", b"x" * 2000)
        os.unlink(mnt / f"temporary-{number}")


@pytest.mark.short
@pytest.mark.parametrize("name", [name for name in MISTAKES if name != "moved-away"])
def test_a_mistake_can_be_reverted_at_once(name):
    with Store() as store, store.mount() as mnt:
        write(mnt / name, b'"work"')
        shell(MISTAKES[name].format(mnt / name))
        protofs("revert", mnt / name)
        assert read(mnt / name) == b'"work"'


def test_work_that_is_a_second_old_needs_no_allowance():
    with contextlib.ExitStack() as stack:
        mounts = {name: stack.enter_context(stack.enter_context(Store()).mount()) for name in MISTAKES}
        for name, mnt in mounts.items():
            use_temporary_files(mnt, 2 * ALLOWANCE)
            write(mnt / name, b'"work"')
        let_time_pass(1, "for the work to be a second old")
        for name, mnt in mounts.items():
            shell(MISTAKES[name].format(mnt / name))
            assert b'"work"' in versions(mnt, name), name


def test_one_program_cannot_use_up_the_allowance_of_another():
    with Store() as store, store.mount() as mnt:
        use_temporary_files(mnt, 10 * ALLOWANCE)
        assert stats(mnt)["rescues_refused_seconds"] > 0
        assert "under a second old" in protofs("revert", mnt / "never", ok=1).err
        write(mnt / "file", b"work")
        run(["rm", mnt / "file"])
        assert versions(mnt, "file") == {b"work"}


def test_a_file_that_is_rewritten_and_then_truncated_returns_whole():
    with Store() as store, store.mount() as mnt:
        write(mnt / "file", b"the old contents")
        write(mnt / "large", bytes(8 * MIB) + b"old")
        let_time_pass(1.1, "for the work to be a second old")
        write(mnt / "large", b"new", os.O_WRONLY)
        assert not [name for name in snapshots(mnt) if len(name.partition(".")[2]) == 6]
        began = time.monotonic()
        with open(mnt / "file", "r+b") as file:
            file.write(b"new")
            file.truncate()
        assert b"the old contents" in versions(mnt, "file")
        if time.monotonic() - began < 1:  # a slow writer leaves partial versions too
            protofs("revert", mnt / "file")
            assert read(mnt / "file") == b"the old contents"


def test_they_follow_the_property():
    with Store("--undo=no") as store, store.mount() as mnt:
        for undo, state in ("no", "off"), ("yes", "on"), ("no", "off"):
            protofs("config", "set", mnt, f"undo={undo}")
            data = random_bytes(10)
            write(mnt / "file", data)
            os.unlink(mnt / "file")
            assert (data in versions(mnt, "file"), stats(mnt)["rescues"]) == (undo == "yes", state)


def commit(journal):
    def load(mnt, count):
        with contextlib.closing(sqlite3.connect(mnt / "db", isolation_level=None)) as db:
            db.executescript(f"pragma journal_mode={journal}; pragma synchronous=off; create table if not exists t(v)")
            for number in range(count):
                db.execute("insert into t values(?)", (number,))
    return load


@pytest.mark.parametrize("load", [use_temporary_files, commit("delete"), commit("truncate")], ids=["files", "delete", "truncate"])
def test_temporary_files_and_journals_cause_few(load):
    with Store() as store, store.mount() as mnt:
        stalls = 0
        for _ in range(40 if LONG else 8):
            began = time.monotonic()
            load(mnt, 50)
            stalls += int(2 * (time.monotonic() - began))  # on a busy machine, a file can become a second old
        assert len([name for name in snapshots(mnt) if len(name.partition(".")[2]) == 6]) <= ALLOWANCE + 1 + stalls


def test_a_deletion_waits_for_no_stalled_bucket():
    answer = threading.Event()
    with faulty("--block-size=64K", "--disk-max=32M", "--compression=none") as (server, store), store.mount() as mnt:
        protofs("flush", mnt)
        server.fault("hold", method="PUT", times=None, until=answer)
        write(mnt / "work", b"work")
        with subprocess.Popen(["dd", "if=/dev/urandom", f"of={mnt / 'large'}", "bs=1M", "count=64", "status=none"]) as writer:
            try:
                wait_for(lambda: os.path.exists(mnt / "large") and stats(mnt)["disk_used_bytes"] > 24 * MIB, "disk_max")
                let_time_pass(1, "for the work to be a second old")
                wait_blocked(mnt, writer.pid)
                with prompt("a deletion at disk_max"):
                    os.unlink(mnt / "work")
                assert versions(mnt, "work") == {b"work"} and writer.poll() is None
            finally:
                answer.set()
        assert writer.returncode == 0


def test_a_failover_that_keeps_a_deletion_keeps_its_rescue():
    with Cluster(3, "undo=yes") as cluster:
        leader = cluster.leader()
        write(leader / "file", b"work")
        os.unlink(leader / "file")
        write(leader / "later", b"", sync=True)
        leader.kill9()
        successor = cluster.leader()
        wait_for(lambda: stats(successor)["rescues"] == "on", "the new leader to take rescues")
        protofs("revert", successor / "file")
        assert read(successor / "file") == b"work"
        write(successor / "next", b"more")
        os.unlink(successor / "next")
        assert versions(successor, "next") == {b"more"}


@pytest.mark.root("for a small disk")
def test_the_status_tells_of_deletions_for_space_and_of_a_suspension():
    with temporary_dir() as disk, small_filesystem(disk, 96 * MIB), Store(at=f"{disk}/store") as store:
        with store.mount() as mnt:
            assert stats(mnt)["undo_deleted_seconds"] == 0 and errors_text(mnt) == ""

            def is_suspended():
                write(mnt / "large", random_bytes(8 * MIB))
                return stats(mnt)["rescues"] == "suspended"
            wait_for(is_suspended, "a suspension", interval=1)
            wait_error(mnt, "undo snapshots were deleted to free space")
            text = read_text(mnt / ".ctl/status")
            assert "\nrescues    SUSPENDED for " in text and "were deleted to free space" in text
            mnt.remount()
            assert stats(mnt)["rescues"] == "on" and stats(mnt)["undo_deleted_seconds"] > 0
        store.fsck()


def test_a_deleted_file_that_was_open_during_a_snapshot_can_be_purged():
    with Store() as store:
        with store.mount() as mnt:
            write(mnt / "secret", b"the-secret-text", sync=True)
            with open(mnt / "secret", "rb"):
                os.unlink(mnt / "secret")
                protofs("snapshot", "delete", mnt, *snapshots(mnt))
                protofs("snapshot", "create", mnt, "later")
            wait_released(mnt)
            protofs("gc", mnt, "--all")
            run(["grep", "-rF", "the-secret-text", store], ok=1)
        store.fsck()


def fill(disk, left):
    """False if the daemon has taken some of that space meanwhile."""
    write(f"{disk}/other", b"")
    free = os.statvfs(disk)
    return run(["fallocate", "-l", str(free.f_bavail * free.f_frsize - left), f"{disk}/other"], ok=None).code == 0


@pytest.mark.root("for a small disk")
@pytest.mark.parametrize("left_mib", [0, 20, 24, 28, 32])
def test_a_revert_on_a_full_disk_never_costs_its_source(left_mib):
    with temporary_dir() as disk, small_filesystem(disk, 200 * MIB), Store(at=f"{disk}/store") as store:
        with store.mount() as mnt:
            write(mnt / "work", b"work")
            os.unlink(mnt / "work")
            protofs("config", "set", mnt, "undo=no")  # only a writer deletes them now
            write(mnt / "later", b"", sync=True)
            before = set(snapshots(mnt))
            wait_for(lambda: fill(disk, left_mib * MIB), "the disk is full")
            done = protofs("revert", mnt / "work", ok=(0, 1))
            assert before <= set(snapshots(mnt))
            if not os.path.exists(mnt / "work"):
                assert "nothing was changed" in done.err
                os.unlink(f"{disk}/other")
                protofs("revert", mnt / "work")
            assert read(mnt / "work") == b"work"


def test_a_revert_that_exceeds_the_quota_says_what_to_do():
    with Store("--quota=20M") as store, store.mount() as mnt:
        write(mnt / "file", random_bytes(12 * MIB))
        protofs("snapshot", "create", mnt, "before")
        write(mnt / "file", random_bytes(12 * MIB))
        assert "quota=SIZE" in protofs("revert", mnt / "file", "--snapshot=before", ok=1).err
