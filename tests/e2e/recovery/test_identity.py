"""One backup job follows its filesystem: a successor continues, a fork sets the old state aside, a stranger is refused."""
import contextlib
import glob
import json
import os
import shutil
import struct
import sys

import pytest

from backup_lib import exported, segments_in
from cluster_lib import Cluster, wait_same
from lib import (MIB, Store, append, check, check_eq, flip, frame, new_uuid, protofs, put, random_bytes, read, refused, run, stats,
                 temporary_dir, wait_for, write)


class Site:
    def __init__(self, base):
        self.base, self.url, self.backup = base, f"file://{base}/bucket", f"{base}/backup"
        protofs("init", f"{base}/a", "--cloud", self.url, "--upload-interval=1h", "--undo=no")  # cases need gc to free segments

    @contextlib.contextmanager
    def mounted(self, name, *options):
        if not os.path.exists(f"{self.base}/{name}"):
            protofs("clone", self.url, f"{self.base}/{name}")
        with Store(init=False, at=f"{self.base}/{name}") as store, store.mount("stop_timeout=1min", *options) as mnt:
            yield mnt

    def back_up(self, where, ok=0):
        protofs("backup", where, self.backup, ok=ok)

    def back_up_confirmed(self, member):
        """Begins a new backup. Returns whether its lineage vouches for the cluster's work."""
        shutil.rmtree(self.backup, ignore_errors=True)
        self.back_up(member)
        return json.loads(read(f"{self.backup}/roots/current"))["lineage"].split("/")[-2] != "0"

    def states(self):
        """The version in each state that is set aside, and then that in the backup."""
        return [exported(path)["file"][0] for path in [*sorted(glob.glob(f"{self.backup}/before-loss-*")), self.backup]]

    def turn_over(self, mnt, version):
        """Backs up a version for which the backup must drop segments."""
        save(mnt, version)
        protofs("gc", mnt)
        check(set(segments_in(f"{self.backup}/wal")) - set(segments_in(mnt / "wal")), "no segment was collected")
        self.back_up(mnt)


def save(mnt, version):
    write(mnt / "file", bytes([version]) * (MIB // 4), sync=True)


@pytest.fixture
def site():
    with temporary_dir() as base:
        yield Site(base)


@pytest.mark.short
def test_a_backup_follows_moves_and_a_return(site):
    with site.mounted("a", "claim") as mnt:
        save(mnt, 1)
        site.back_up(mnt)
    with site.mounted("b", "claim") as mnt:
        save(mnt, 2)
    with site.mounted("c", "claim") as mnt:
        site.turn_over(mnt, 3)
    site.back_up(f"{site.base}/c")  # later than its last upload
    with site.mounted("a", "claim") as mnt:
        site.turn_over(mnt, 4)
    check_eq(site.states(), [4], "the versions")


@pytest.mark.parametrize("uploaded, collects, states", [(True, True, [3]), (False, True, [2, 3]), (False, False, [2, 1])])
def test_a_take_over_sets_aside_only_what_was_never_uploaded(site, uploaded, collects, states):
    with site.mounted("a") as mnt:
        save(mnt, 1)
        protofs("flush", mnt)
        if not uploaded:
            save(mnt, 2)
        site.back_up(mnt)
        mnt.kill9()
    with site.mounted("b", "take_over") as mnt:
        if collects:
            site.turn_over(mnt, 3)
        site.back_up(mnt)
    check_eq(site.states(), states, "the versions")


@pytest.mark.parametrize("source", ["backup", "bucket"])
def test_a_restored_store_continues_and_its_original_is_then_a_fork(site, source):
    with site.mounted("a") as mnt:
        save(mnt, 1)
        site.back_up(mnt)
    protofs("restore", f"{site.base}/{source}", f"{site.base}/b")
    with site.mounted("b") as mnt:
        site.turn_over(mnt, 2)
    check_eq(site.states(), [2], "the versions")
    with site.mounted("a") as mnt:
        save(mnt, 3)
    site.back_up(f"{site.base}/a")
    check_eq(site.states(), [2, 3], "the versions")


@pytest.mark.parametrize("source", [0, 1], ids=["leader", "follower"])
def test_a_backup_follows_a_failover_and_a_lagging_member_is_a_fork(site, source):
    with Cluster(3, "undo=no") as cluster:
        first = cluster.elect(cluster.members[0])
        save(first, 1)
        cluster.wait_in_sync()
        wait_for(lambda: site.back_up_confirmed(cluster.members[source]), "a backup that the cluster confirms in time")
        cluster.wait_in_sync()
        cluster.wait_failover_ready()
        first.kill9()
        second = cluster.leader()
        site.turn_over(second, 2)
        check_eq(site.states(), [2], "the versions")
        site.back_up(first.store)
        check_eq(site.states(), [2, 1], "the versions")


@pytest.mark.parametrize("count", [3, 2], ids=["elected", "forced"])
def test_a_backup_keeps_what_a_failover_has_lost(site, count):
    with Cluster(count, "durability=local", patient=True, etcd=False) as cluster:
        first, *others = cluster.members
        save(first, 1)
        cluster.wait_in_sync()
        wait_same(cluster.members)
        for member in others:
            member.kill9()
        save(first, 2)
        site.back_up(first, ok=(0, 1))  # it fails after the copy, once the leader has missed its majority
        first.kill9()
        second_job = shutil.copytree(site.backup, f"{site.base}/second")
        for member in others:
            member.start()
        if count == 2:
            wait_for(lambda: protofs("cluster", "promote", "--force", others[0], ok=(0, 1)).code == 0, "the promotion")
        leader = cluster.leader()
        save(leader, 3)
        protofs("gc", leader, "--all")
        site.back_up(leader)
        check_eq(site.states(), [2, 3], "the versions")
        if count == 3:
            first.start()
            cluster.wait_in_sync()
            wait_same(cluster.members)
            site.backup = second_job
            site.back_up(first)
            check_eq(site.states(), [2, 3], "the versions, if the job stays on the former leader")


def test_a_filesystem_of_atoms_keeps_its_identity_and_a_damaged_record_heals(site):
    """No common segment of atoms shows that the stores are related."""
    segment = new_uuid()
    with site.mounted("a") as mnt:
        append(mnt / f"space/{segment}", frame(b"first"))
        site.back_up(mnt)
    with site.mounted("b", "take_over", "noprotect") as mnt:
        os.unlink(mnt / f"space/{segment}")
    write(f"{site.base}/b/lineage", b"damaged")
    with site.mounted("b") as mnt:
        pointer = put(mnt, b"second")
    site.back_up(f"{site.base}/b")
    check_eq(sorted(os.listdir(site.backup)), ["roots", "wal"], "the backup")
    check_eq({segment, pointer.segment} & set(segments_in(f"{site.backup}/wal")), {pointer.segment}, "its segments of atoms")


@pytest.mark.short
def test_a_fork_that_fails_leaves_the_previous_state_restorable():
    """Two copies of a store have appended different bytes to a segment."""
    def restored(source):
        with temporary_dir() as out:
            protofs("export", source, "--to", out)
            return read(f"{out}/.protofs/space/{segment}")

    with Store() as store, Store(init=False) as fork:
        backup, segment = f"{store.base}/backup", new_uuid()
        shutil.copytree(store, fork)
        for where, data in (store, b"one"), (fork, b"another"):
            with where.mount() as mnt:
                append(mnt / f"space/{segment}", frame(data))
        protofs("backup", store, backup)
        os.mkdir(f"{backup}/roots/spare.tmp")
        refused("backup", fork, backup, says=["roots/spare"])
        check_eq(restored(backup), frame(b"one"), "the backup after the failure")
        os.rmdir(f"{backup}/roots/spare.tmp")
        warning = protofs("backup", fork, backup).err
        (aside,) = glob.glob(f"{backup}/before-loss-*")
        check(aside in warning, warning)
        check_eq((restored(aside), restored(backup)), (frame(b"one"), frame(b"another")), "both states")


@pytest.mark.parametrize("mounted", [False, True])
def test_a_copy_of_a_store_continues_only_the_backups_that_preceded_it(site, mounted):
    def turn_over(name, version):
        with site.mounted(name) as mnt:
            save(mnt, version)
            protofs("gc", mnt, "--all")
            if mounted:
                site.back_up(mnt)
        if not mounted:
            site.back_up(f"{site.base}/{name}")

    protofs("init", original := f"{site.base}/original")
    turn_over("original", 1)
    for name in "first", "second":
        shutil.copytree(original, f"{site.base}/{name}")
    turn_over("first", 2)
    check_eq(site.states(), [2], "the versions")
    turn_over("second", 3)
    turn_over("second", 4)
    check_eq(site.states(), [2, 4], "the versions")


@pytest.mark.parametrize("through", ["bucket", "other"])
@pytest.mark.parametrize("outdated, states", [(False, [4]), (True, [2, 4])])
def test_a_copy_hands_on_only_the_backups_that_preceded_it(site, through, outdated, states):
    """A second job, which runs more often, neither vouches for the first nor displaces its bookmark."""
    protofs("init", original := f"{site.base}/original")
    for version in 1, 2:
        with site.mounted("original") as mnt:
            save(mnt, version)
            site.back_up(mnt)
        if version == (1 if outdated else 2):
            shutil.copytree(original, f"{site.base}/copy")
    os.makedirs(f"{site.base}/new")
    with site.mounted("copy", f"cloud=file://{site.base}/new/bucket") as mnt:
        for _ in range(9):
            protofs("backup", mnt, f"{site.base}/new/other")
        save(mnt, 3)
        protofs("backup", mnt, f"{site.base}/new/other")
        protofs("flush", mnt)
    protofs("restore", f"{site.base}/new/{through}", f"{site.base}/b")
    with site.mounted("b") as mnt:
        site.turn_over(mnt, 4)
    check_eq(site.states(), states, "the versions")


@pytest.mark.root("to become another user")
def test_another_user_cannot_add_bookmarks():
    with Store() as store, store.mount("allow_other") as mnt:
        os.chmod(store.base, 0o755)
        bookmark = int(os.getxattr(mnt.path, "user.protofs.bookmark.after.0"))
        for name, code in (bookmark, 0), ("after.0", 1):
            script = f"import os; os.getxattr({mnt.path!r}, 'user.protofs.bookmark.{name}')"
            run([sys.executable, "-c", script], ok=code, user=65534, group=65534, extra_groups=[], cwd="/")
        check_eq(read(store / "bookmarks"), struct.pack("<Q", bookmark), "the bookmarks")


@pytest.mark.root("to become another user")
def test_another_user_cannot_wait_for_the_majority():
    with Cluster(1, "allow_other") as cluster:
        member = cluster.leader()
        for path in cluster.base, member.store.base, member:
            os.chmod(path, 0o755)
        os.getxattr(member, "user.protofs.confirmed")
        for name, code in ("encrypted", 0), ("confirmed", 1):
            script = f"import os; os.getxattr({os.fspath(member)!r}, 'user.protofs.{name}')"
            run([sys.executable, "-c", script], ok=code, user=65534, group=65534, extra_groups=[], cwd="/")


def test_a_new_bookmark_replaces_the_oldest(site):
    path, full = f"{site.base}/a/bookmarks", struct.Struct("<4096Q")
    write(path, full.pack(*range(4096, 0, -1)))
    for _ in range(2):
        site.back_up(f"{site.base}/a")
    check_eq(sorted(full.unpack(read(path)))[:-2], list(range(3, 4097)), "the earlier bookmarks")


def test_a_common_segment_proves_identity_only_by_its_bytes(site):
    segment, first = new_uuid(), frame(bytes(100_000))
    for name, rest in ("ours", frame(b"one")), ("other", frame(b"two")), ("new", b""), ("imported", frame(b"one") + frame(b"more")):
        protofs("init", f"{site.base}/{name}")
        with site.mounted(name) as mnt:
            append(mnt / f"space/{segment}", first + rest)
            if name in ("other", "new"):
                refused("backup", mnt, site.backup, says=["another filesystem"])
            else:
                site.back_up(mnt)


@pytest.mark.parametrize("lost", [(), ("store",), ("current", "spare")])
def test_a_stranger_is_refused(site, lost):
    with site.mounted("a") as mnt:
        save(mnt, 1)
        site.back_up(mnt)
    for name in lost:
        os.unlink(f"{site.backup}/roots/{name}")
    before = sorted(glob.glob(f"{site.backup}/*/*"))
    with Store() as other, other.mount() as mnt:
        save(mnt, 2)
        refused("backup", mnt, site.backup, says=["another filesystem"])
    check_eq(sorted(glob.glob(f"{site.backup}/*/*")), before, "the backup")


def hand_over(site):
    """The store `b` succeeds `a`, and has all data. Returns a copy of the bucket as `a` left it."""
    with site.mounted("a", "claim") as mnt:
        save(mnt, 1)
    older = shutil.copytree(f"{site.base}/bucket", f"{site.base}/older")
    with site.mounted("b", "claim") as mnt:
        save(mnt, 2)
        site.back_up(mnt)
        wait_for(lambda: stats(mnt)["bytes_remote"] == 0, "the download")
    return older


def test_the_job_of_a_former_machine_does_not_turn_the_backup_back(site):
    hand_over(site)
    former = f"{site.base}/a"
    refused("backup", former, site.backup, says=["the backup is newer"])
    site.back_up(f"{site.base}/b")
    check_eq(site.states(), [2], "the versions")
    shutil.rmtree(f"{site.base}/bucket")
    protofs("fsck", "--cloud", "--repair", "--attach-bucket", former)
    site.back_up(former)
    check_eq(site.states(), [2, 1], "the versions, once the former store has refilled the bucket")


def test_the_advice_for_outdated_stores_works(site):
    with site.mounted("a") as mnt:
        save(mnt, 1)
        protofs("flush", mnt)
    shutil.copytree(f"{site.base}/a", f"{site.base}/copy")
    protofs("clone", site.url, f"{site.base}/replica")
    with site.mounted("a") as mnt:
        save(mnt, 2)
        protofs("flush", mnt)
        site.back_up(mnt)
    refused("backup", f"{site.base}/replica", site.backup, says=["the backup is newer", "catch up"])
    with site.mounted("copy") as mnt:
        wait_for(lambda: "-o take_back --store DIR" in mnt.output(), "the advice")
    mnt = f"{site.base}/mnt"
    os.mkdir(mnt)
    protofs("mount", site.url, mnt, "-o", "take_back", "--store", f"{site.base}/copy")
    try:
        write(f"{mnt}/new", b"writable", sync=True)
    finally:
        protofs("umount", mnt)
    os.mkdir(f"{site.base}/copy/bookmarks")  # unlike a mode, this also stops root
    assert "cannot record this backup" in protofs("backup", f"{site.base}/copy", site.backup).err
    shutil.rmtree(f"{site.base}/bucket/roots")
    refused("fsck", f"{site.base}/bucket", says=["(roots/) are missing"])


@pytest.mark.parametrize("successor", ["clone", "copy"])
def test_a_deposed_store_with_unsent_changes_leaves_the_backup_to_its_successor(site, successor):
    deposed = f"{site.base}/a"
    with site.mounted("a") as mnt:
        save(mnt, 1)
        protofs("flush", mnt)
        save(mnt, 2)
        mnt.kill9()
    if successor == "copy":
        shutil.copytree(deposed, f"{site.base}/b")
    with site.mounted("b", "take_over") as mnt:
        save(mnt, 3)
        protofs("flush", mnt)
        site.back_up(mnt)
        refused("backup", deposed, site.backup, says=["the backup is newer", "never uploaded"])
        site.turn_over(mnt, 4)
    check_eq(site.states(), [4], "the versions")
    refused("backup", deposed, f"{site.base}/other", says=["this backup is outdated"])
    check_eq(exported(f"{site.base}/other")["file"][0], 2, "the unsent version")


def test_the_backup_returns_to_a_store_that_takes_the_bucket_back(site):
    with site.mounted("a") as mnt:
        save(mnt, 1)
        protofs("flush", mnt)
    with site.mounted("b", "take_over") as mnt:
        protofs("flush", mnt)  # the first round ignores upload_interval
        save(mnt, 2)
        site.back_up(mnt)
        mnt.kill9()
    with site.mounted("a", "take_back") as mnt:
        site.back_up(mnt)
        site.turn_over(mnt, 3)
    refused("backup", f"{site.base}/b", site.backup, says=["the backup is newer"])
    check_eq(site.states(), [2, 3], "the versions")


@pytest.mark.parametrize("option, by", [("claim", "owner"), ("take_over", "backup")])
def test_a_former_store_returns_to_a_refilled_bucket(site, option, by):
    hand_over(site)
    shutil.rmtree(f"{site.base}/bucket")
    os.makedirs(f"{site.base}/bucket/roots")
    if by == "owner":
        protofs("fsck", "--cloud", "--repair", "--attach-bucket", f"{site.base}/b")
    else:
        protofs("restore", site.backup, f"{site.base}/c")
        with site.mounted("c", f"cloud={site.url}") as mnt:
            protofs("flush", mnt)
    with site.mounted("a", option) as mnt:
        check_eq(read(mnt / "file")[0], 2, "the version")
        site.turn_over(mnt, 3)
    check_eq(site.states(), [3], "the versions in the backup")
    (aside,) = glob.glob(f"{site.base}/a.deposed-*")
    check_eq(exported(aside)["file"][0], 1, "the version in the former store")


@pytest.mark.parametrize("forked", [False, True])
def test_a_successor_repairs_a_bucket_that_was_rolled_back_to_its_predecessor(site, forked):
    older = hand_over(site)
    for _ in range(2):  # so that the fork has fewer manifests
        with site.mounted("b", "claim"):
            pass
    shutil.rmtree(f"{site.base}/bucket")
    os.rename(older, f"{site.base}/bucket")
    if forked:
        with site.mounted("a", "claim") as mnt:
            save(mnt, 3)
    refused("release", f"{site.base}/b", says=["protofs export" if forked else "fsck --cloud --repair"])
    protofs("fsck", "--cloud", "--repair", f"{site.base}/b", ok=1 if forked else 0)
    check_eq(exported(site.url)["file"][0], 3 if forked else 2, "the version in the bucket")


@pytest.mark.parametrize("store, claims", [("clone", 0), ("b", 4)])
def test_fsck_neither_passes_nor_fills_a_bucket_whose_history_lacks_the_store(site, store, claims):
    older = hand_over(site)
    protofs("clone", site.url, f"{site.base}/clone", "--full")
    shutil.rmtree(f"{site.base}/bucket")
    os.rename(older, f"{site.base}/bucket")
    for _ in range(claims):  # so that the fork has more manifests
        with site.mounted("a", "claim"):
            pass
    before = sorted(glob.glob(f"{site.base}/bucket/**", recursive=True))
    done = protofs("fsck", "--cloud", "--repair", f"{site.base}/{store}", ok=1)
    check("rolled back" in done.err, done.err)
    check_eq(sorted(glob.glob(f"{site.base}/bucket/**", recursive=True)), before, "the bucket")


def test_a_former_owner_replaces_a_corrupt_object_that_its_successor_never_fetched(site):
    with site.mounted("a", "claim") as mnt:
        write(mnt / "file", data := random_bytes(MIB // 4), sync=True)
    with site.mounted("b", "claim", "download=no") as mnt:
        write(mnt / "other", b"later")
    for path in glob.glob(f"{site.base}/bucket/wal/*/*"):
        if os.path.getsize(path) >= MIB // 8:
            flip(path, 5000)
    done = protofs("fsck", "--cloud", "--deep", "--repair", f"{site.base}/a")
    check("(repaired)" in done.err, done.err)
    check_eq(exported(site.url)["file"], data, "the file in the bucket")


def test_a_former_owner_names_the_store_that_can_replace_a_corrupt_manifest(site):
    hand_over(site)
    flip(max(glob.glob(f"{site.base}/bucket/roots/0*")), 50)
    refused("release", f"{site.base}/a", says=["on the last machine"])
    done = protofs("fsck", "--cloud", "--repair", f"{site.base}/a", ok=1)
    check("wrote to the bucket last" in done.err, done.err)
    check("nothing needs them" not in done.out, done.out)
    protofs("fsck", "--cloud", "--repair", f"{site.base}/b")
    check_eq(exported(site.url)["file"][0], 2, "the version in the bucket")


def test_a_store_without_its_root_log_is_still_a_store(site):
    store = f"{site.base}/a"
    shutil.rmtree(f"{store}/rootlog")
    refused("status", store, says=["rootlog", "fsck --repair"])
    protofs("fsck", "--repair", store)
    protofs("status", store)
