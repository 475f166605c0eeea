"""The journal's victims: every kind of destruction can be reverted, temporary files leave few, and none holds a call up."""
import contextlib
import json
import os
import sqlite3
import subprocess
import threading

import pytest

from cloud_lib import faulty
from cluster_lib import Cluster
from file_bucket import small_filesystem
from lib import (MIB, Store, prompt, protofs, random_bytes, read, run, shell, stats, temporary_dir, wait_blocked, wait_for,
                 wait_released, write)

MISTAKES = {
    "removed": "rm {0}",
    "emptied": ": > {0}",
    "shortened": "truncate -s 1 {0}",
    "moved-over": "echo 1 > {0}.new && mv {0}.new {0}",
    "moved-away": "perl -e 'rename qw({0} {0}~); open F, q(>{0}); print F 1; close F; unlink q({0}~)'",
    "atoms/by-name/removed.json": "rm {0}",
    "atoms/by-name/replaced.json": "echo 1 > {0}",
    "atoms/by-name/moved-over.json": "echo 1 > {0}.json && mv {0}.json {0}",
}


def snapshots(mnt):
    return os.listdir(mnt / ".protofs/snap")


def versions(mnt, name):
    """The sizes of those that only the journal has."""
    listed = json.loads(protofs("history", mnt / name, "--json", "--local", ok=(0, 1)).out)
    return [version["size"] for version in listed if version["source"] == "journal" and not version["deleted"]]


def use_temporary_files(mnt, count):
    for number in range(count):
        write(mnt / f"temporary-{number}", b"x" * 2000)
        os.unlink(mnt / f"temporary-{number}")


@pytest.mark.short
@pytest.mark.parametrize("name", MISTAKES)
def test_a_mistake_can_be_reverted_at_once(name):
    with Store() as store, store.mount() as mnt:
        write(mnt / name, b'"work"')
        shell(MISTAKES[name].format(mnt / name))
        protofs("revert", mnt / name)
        assert read(mnt / name) == b'"work"'


def test_temporary_files_displace_no_work():
    with Store() as store, store.mount() as mnt:
        for name in MISTAKES:
            write(mnt / name, b'"work"')
            use_temporary_files(mnt, 50)
            shell(MISTAKES[name].format(mnt / name))
        use_temporary_files(mnt, 500)
        protofs("revert", *(mnt / name for name in MISTAKES if "removed" in name))
        for name in MISTAKES:
            protofs("revert", mnt / name)
            assert read(mnt / name) == b'"work"', name


def test_a_file_that_is_rewritten_and_then_truncated_returns_whole():
    with Store() as store, store.mount() as mnt:
        shell("echo the old contents >file", cwd=mnt)
        with open(mnt / "file", "r+b") as file:
            file.write(b"new")
            file.truncate()
        protofs("revert", mnt / "file")
        assert read(mnt / "file") == b"the old contents\n"


@pytest.mark.parametrize("size, is_kept", [(8 * MIB, True), (8 * MIB + 1, False)])
def test_only_a_small_file_is_kept_before_an_overwrite(size, is_kept):
    with Store() as store, store.mount() as mnt:
        shell(f"head -c{size} /dev/zero >file", cwd=mnt)
        write(mnt / "file", b"new", os.O_WRONLY)
        assert versions(mnt, "file") == [size] * is_kept


def test_they_follow_the_property():
    with Store("--undo=no") as store, store.mount() as mnt:
        for size, undo in enumerate(["no", "yes", "no"], 1):
            protofs("config", "set", mnt, f"undo={undo}")
            write(mnt / "file", bytes(size))
            run(["rm", mnt / "file"])
            assert versions(mnt, "file") == [size] * (undo == "yes")


def commit(journal):
    def load(mnt, count):
        with contextlib.closing(sqlite3.connect(mnt / "db", isolation_level=None)) as db:
            db.executescript(f"pragma journal_mode={journal}; pragma synchronous=off; create table if not exists t(v)")
            for number in range(count):
                db.execute("insert into t values(?)", (number,))
    return load


def rewrite_temporary_file(mnt, count):
    for _ in range(count):
        use_temporary_files(mnt, 1)


@pytest.mark.parametrize("load, name", [(rewrite_temporary_file, "temporary-0"), (commit("delete"), "db-journal"),
                                        (commit("truncate"), "db-journal")], ids=["files", "delete", "truncate"])
def test_temporary_files_and_journals_leave_few(load, name):
    with Store() as store, store.mount() as mnt:
        load(mnt, 400)
        assert len(versions(mnt, name)) < 40 and snapshots(mnt) == []


def test_a_deletion_waits_for_no_stalled_bucket():
    answer = threading.Event()
    with faulty("--block-size=64K", "--disk-max=32M", "--compression=none") as (server, store), store.mount() as mnt:
        protofs("flush", mnt)
        server.fault("hold", method="PUT", times=None, until=answer)
        write(mnt / "work", b"work")
        with subprocess.Popen(["dd", "if=/dev/urandom", f"of={mnt / 'large'}", "bs=1M", "count=64", "status=none"]) as writer:
            try:
                wait_for(lambda: os.path.exists(mnt / "large") and stats(mnt)["disk_used_bytes"] > 24 * MIB, "disk_max")
                wait_blocked(mnt, writer.pid)
                with prompt("a deletion at disk_max"):
                    os.unlink(mnt / "work")
                assert versions(mnt, "work") == [4] and writer.poll() is None
            finally:
                answer.set()
        assert writer.returncode == 0


@pytest.mark.parametrize("how", ["rm file", "echo new >new; mv new file"])
def test_a_crash_that_keeps_a_removal_keeps_the_unsynced_contents_of_its_victim(how):
    with Store() as store:
        with store.mount() as mnt:
            write(mnt / "file", b"work")
            run(["sh", "-c", how], cwd=mnt)
            write(mnt / "later", b"", sync=True)
            mnt.kill9()
        with store.mount() as mnt:
            protofs("revert", mnt / "file")
            assert read(mnt / "file") == b"work"


def test_a_failover_that_keeps_a_deletion_keeps_its_victim():
    with Cluster(3, "undo=yes") as cluster:
        leader = cluster.leader()
        write(leader / "file", b"work")
        os.unlink(leader / "file")
        write(leader / "later", b"", sync=True)
        leader.kill9()
        successor = cluster.leader()
        protofs("revert", successor / "file")
        assert read(successor / "file") == b"work"
        write(successor / "next", b"more")
        os.unlink(successor / "next")
        assert versions(successor, "next") == [4]


def test_a_deleted_file_that_was_open_during_a_snapshot_can_be_purged():
    with Store() as store:
        with store.mount() as mnt:
            write(mnt / "secret", b"the-secret-text", sync=True)
            with open(mnt / "secret", "rb"):
                os.unlink(mnt / "secret")
                for undo in "no", "yes":  # which deletes the victims
                    protofs("config", "set", mnt, f"undo={undo}")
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
def test_a_revert_on_a_full_disk_never_costs_its_snapshot(left_mib):
    with temporary_dir() as disk, small_filesystem(disk, 200 * MIB), Store(at=f"{disk}/store") as store:
        with store.mount() as mnt:
            write(mnt / "work", b"work")
            os.mkdir(mnt / ".protofs/snap/gives-way", 0o1777)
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
