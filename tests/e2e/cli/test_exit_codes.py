"""Exit code 0 means that the job is done: a command that knows of missing data says so with another code."""
import contextlib
import glob
import json
import mmap
import os
import shutil

import pytest

from cluster_lib import Cluster
from lib import Store, at_terminal, is_mounted, protofs, read, refused, run, stats, wait_for, write
from revert_lib import Tester

BACKLOG = 7


@pytest.fixture
def store():
    """Has a bucket, to which only a flush or a stop uploads."""
    with Store(init=False) as made:
        made.bucket = f"{made.base}/bucket"
        made.url = f"file://{made.bucket}"
        protofs("create", made, "--cloud", made.url, "--upload-interval", "1h")
        yield made


@contextlib.contextmanager
def outage(store):
    os.rename(store.bucket, f"{store.bucket}.away")
    write(store.bucket, b"")
    yield
    os.unlink(store.bucket)
    os.rename(f"{store.bucket}.away", store.bucket)


def reasons(mnt):
    return {reason["reason"] for reason in stats(mnt)["health"]["reasons"]}


@pytest.mark.short
@pytest.mark.parametrize("stop_timeout, code", [("4min", BACKLOG), ("0", 0)])
def test_an_unmount_that_leaves_a_backlog(store, stop_timeout, code):
    with store.mount("upload=no", f"stop_timeout={stop_timeout}") as mnt:
        write(mnt / "file", b"only here")
        assert "not in its bucket" in protofs("umount", mnt, ok=code).err
        mnt.umount(code=code)
        mnt.remount("stop_timeout=4min")
        protofs("umount", mnt)


def test_the_unmount_of_a_dead_daemon_with_a_bucket(store):
    with store.mount() as mnt:
        write(mnt / "file", b"data")
        protofs("flush", mnt)
        mnt.kill9(clean=False)
        refused("umount", mnt, code=BACKLOG, says=["had died"])
        assert not is_mounted(mnt.path)


def test_copies_of_a_bucket_whose_upload_has_stopped(store):
    with store.mount() as mnt:
        write(mnt / "old", b"old")
        protofs("flush", mnt)
        protofs("config", "set", mnt, "upload=no")
        write(mnt / "new", b"new", sync=True)
        refused("export", store.url, "--to", f"{store.base}/files", says=["has not uploaded"])
        for command in "restore", "clone":
            refused(command, store.url, f"{store.base}/{command}", code=BACKLOG, says=["has not uploaded"])
            protofs(command, store.url, f"{store.base}/{command}2", "--allow-data-loss")
        protofs("export", f"{store.base}/restore", "old", "--to", f"{store.base}/restored")


@pytest.mark.parametrize("deleted", ["-true", "-mindepth 1", "-type f"])
def test_a_deleted_store(deleted):
    with Store() as store, store.mount() as mnt:
        write(mnt / "old", b"the last copy", sync=True)
        write(mnt / "old", b"the last copy", flags=os.O_WRONLY, sync=True)
        run(["find", store, *deleted.split(), "-delete"])
        with pytest.raises(OSError):
            write(mnt / "new", b"new", sync=True)
        refused("umount", mnt, says=["was deleted", "--allow-data-loss"])
        assert read(mnt / "old") == b"the last copy"
        protofs("umount", mnt, "--allow-data-loss")
        mnt.umount(code=None)


def test_fsck_of_an_outdated_store(store):
    with store.mount("stop_timeout=4min") as mnt:
        write(mnt / "one", b"1")
        mnt.umount()
        shutil.copytree(store, f"{store.base}/old")
        mnt.remount()
        write(mnt / "two", b"2")
    assert "cloud: clean" in store.fsck("--cloud").out
    assert "cloud: clean" not in refused("fsck", f"{store.base}/old", "--cloud", says=["read-only"]).out


@pytest.mark.parametrize("moves", ["--claim", "--take-over"])
def test_a_url_does_not_stand_for_an_outdated_store(tmp_path, moves):
    url, mnt = f"file://{tmp_path}/bucket", tmp_path / "mnt"
    a, b = ({"env": os.environ | {"XDG_STATE_HOME": str(tmp_path / name)}} for name in "ab")

    def save(value, machine, *args):
        protofs("mount", url, mnt, *args, **machine)
        try:
            write(mnt / "atoms/by-name/r", value)
        finally:
            protofs("umount", mnt, **machine)

    mnt.mkdir()
    save(b"one", a, *["--claim"] * (moves == "--claim"))
    protofs("backup", url, tmp_path / "copy", **a)
    save(b"two", b, moves)
    assert protofs("cat", url, "r", **a).out == "two"
    for command in ("backup", url, tmp_path / "copy"), ("snapshot", "list", url):
        refused(*command, says=["another machine has written"], **a)
    [old] = glob.glob(f"{tmp_path}/a/protofs/*/")
    assert protofs("cat", old, "r").out == "one"
    refused("backup", old, tmp_path / "copy", says=["is outdated"])
    protofs("backup", url, tmp_path / "copy", **b)


@pytest.mark.parametrize("writes", [False, True])
def test_the_unmount_of_a_leader_without_its_majority(writes):
    with Cluster(3, patient=True) as cluster:
        leader = cluster.leader()
        write(leader / "file", b"data", sync=True)
        cluster.wait_in_sync()
        with open(leader / "file", "r+b") as file, mmap.mmap(file.fileno(), 0) as mapped:
            for follower in cluster.followers():
                follower.mount.umount()
            if writes:
                mapped[:] = b"last"  # unlike a write, this does not wait for the majority
        result = protofs("umount", leader, ok=BACKLOG if writes else 0)
        assert ("a majority" in result.err) == writes
        assert leader.mount.daemon.wait() == result.code
        leader.mount.ended()


def test_the_backup_of_a_member_without_a_leader():
    with Cluster(2) as cluster:
        leader, (follower,) = cluster.leader(), cluster.followers()
        write(leader / "file", b"data", sync=True)
        wait_for(lambda: os.path.exists(follower / "file") and not reasons(follower), "the follower has the file")
        protofs("backup", follower, f"{cluster.base}/healthy")
        leader.kill9()
        wait_for(lambda: "no_leader" in reasons(follower), "the follower misses its leader")
        refused("backup", follower, f"{cluster.base}/rescued", says=["may be outdated", "no leader"])
        protofs("export", f"{cluster.base}/rescued", "file", "--to", f"{cluster.base}/out")


def test_the_backup_of_a_learner():
    with Cluster(1, network=True) as cluster:
        write(cluster.leader() / "large", os.urandom(16 << 20), sync=True)
        learner = cluster.add(slow=0.2)
        refused("backup", learner, f"{cluster.base}/copy", says=["has not caught up"])
        assert not os.path.exists(f"{cluster.base}/copy")
        cluster.network.slow.clear()


def test_the_backup_of_a_stale_replica(store):
    with store.mount() as mnt, Store(init=False) as clone:
        write(mnt / "file", b"data")
        protofs("flush", mnt)
        protofs("clone", store.url, clone, "--full")
        with clone.mount("follow") as replica:
            protofs("backup", replica, f"{store.base}/copy")
            with outage(store):
                wait_for(lambda: "stale" in reasons(replica), "the replica misses its bucket")
                refused("backup", replica, f"{store.base}/copy", says=["may be outdated", "stale"])


def test_status_at_a_terminal_shows_an_unfinished_download(store):
    with store.mount("stop_timeout=4min") as mnt:
        write(mnt / "large", os.urandom(24 << 20))
    with Store(init=False) as clone:
        protofs("clone", store.url, clone)
        with clone.mount("take_over", "download_bandwidth=256K") as mnt:
            wait_for(lambda: stats(mnt)["cloud"]["download_pending_bytes"], "the download begins")
            assert "\ndownload " in at_terminal("status", mnt)


# ---- --at ----------------------------------------------------------------------------------------

def states_at(where, at, base):
    """What `cat` and `export` take for the record and the file at that time."""
    out = f"{base}/out"
    shutil.rmtree(out, ignore_errors=True)
    protofs("export", where, "file", "--at", at, "--to", out)
    return protofs("cat", where, "r", "--at", at).out, read(f"{out}/file").decode()


def save(mnt, text):
    for name in "file", ".protofs/atoms/by-name/r":
        write(mnt / name, text.encode())


def now():
    return run(["date", "-u", "+%Y-%m-%dT%H:%M:%S.%NZ"]).out.strip()


def test_at_chooses_among_snapshots_and_recovery_points(store):
    with store.mount("stop_timeout=4min") as mnt:
        protofs("config", "set", mnt, "undo=no")
        times = {}
        for text, command in ("1", ["snapshot", "create"]), ("2", ["flush"]), ("3", ["snapshot", "create"]), ("4", ["flush"]):
            save(mnt, text)
            protofs(*command, mnt)
            times[text] = now()
        for text, at in times.items():
            protofs("revert", mnt / "file", "--at", at, "--to", mnt / f"reverted{text}")
            assert read(mnt / f"reverted{text}").decode() == text
            assert states_at(mnt, at, store.base) == (text, text)
        with outage(store):
            snapshot_time = refused("cat", mnt, "r", "--at", times["4"], says=["may have a later state"]).err.split("'")[-2]
            assert protofs("cat", mnt, "r", "--at", snapshot_time).out == "3"
            refused("history", mnt / "file", says=["--local"])
    for text, at in times.items():
        assert states_at(store, at, store.base) == (text, text)


def test_at_needs_no_bucket():
    with Store() as store:
        with store.mount() as mnt:
            before = now()
            save(mnt, "1")
            protofs("snapshot", "create", mnt, "first")
            at = now()
            save(mnt, "2")
            assert states_at(mnt, at, store.base) == ("1", "1")
            assert json.loads(protofs("export", mnt, "file", "--at", at, "--to", mnt, "--overwrite", "--json").out)["time"] > before
            assert read(mnt / "file") == b"1"
            refused("cat", mnt, "r", "--at", "1 hour ago", says=["no snapshot is that old"])
        assert states_at(store, at, store.base) == ("1", "1")


@pytest.mark.parametrize("writers", ["leader", "any"])
def test_a_dry_run_of_revert_fails_where_the_revert_would(writers, tmp_path):
    with Cluster(3, f"writers={writers}") as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        write(leader / "file", b"old")
        os.mkdir(leader / "snap/old")
        write(leader / "file", b"newer", sync=True)
        wait_for(lambda: os.path.exists(follower / "file") and read(follower / "file") == b"newer", "the follower has the change")
        protofs("revert", leader / "file", "-s", "old", "--dry-run")
        protofs("revert", follower / "file", "-s", "old", "--dry-run", "--to", tmp_path / "copy")
        for options in ["--dry-run"], []:
            said = protofs("revert", follower / "file", "-s", "old", *options, ok=int(writers == "leader")).err
            assert writers == "any" or "leader" in said


@pytest.mark.root("to act as another user")
@pytest.mark.parametrize("private_views", ["yes", "no"])
def test_a_backup_by_another_user_names_who_may_make_it(private_views):
    with Tester.guest(options=[f"private_views={private_views}"]) as guest:
        write(guest.mnt / "file", b"data")
        os.chmod(guest.mnt.store.base, 0o777)
        said = guest.protofs("backup", guest.mnt, f"{guest.mnt.store.base}/backup", ok=1).err
        assert "as the mount's owner or as root" in said and "scrub" not in said and "--allow-data-loss" not in said
