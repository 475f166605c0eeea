"""Lost roots come back from the bucket and the backup, in any role. An outage gives up none, and a fork supplies none."""
import contextlib
import errno
import glob
import itertools
import json
import os
import shutil
import signal

import pytest

from cloud_lib import faulty, flush, set_root
from file_bucket import JOURNAL_FAULTS, cloned, clouded, hidden, put_json
from lib import (LONG, PROTOFS, STRACE, Store, check, check_eq, check_in, flip, need, protofs, publish, read, refused, run, sample,
                 wait_for, write)


def roots_of(target):
    return json.loads(protofs("root", "log", target, "--json").out)


def add_roots(store, count, *options):
    with store.mount("stop_timeout=2m", *options) as mnt:
        for number in range(count):
            set_root(mnt, put_json(mnt, number))
            flush(mnt)
        return roots_of(mnt)


def lose_roots(store):
    for path in store / "rootlog/newest", *glob.glob(store / "rootlog/0*"):
        os.unlink(path)


def spoil_sector(path):
    write(path, b"\xa5" * 4096 + read(path)[4096:])


@contextlib.contextmanager
def unnoticed_loss(store):
    """The disk forgets the roots that are set meanwhile, and the log stays valid."""
    shutil.copytree(store / "rootlog", older := f"{store.base}/rootlog")
    yield
    shutil.rmtree(store / "rootlog")
    os.rename(older, store / "rootlog")


@pytest.mark.short
def test_the_loss_of_the_newest_root_is_data_loss():
    with Store() as store:
        with store.mount() as mnt:
            set_root(mnt, put_json(mnt, 1))
        lose_roots(store)
        repair = store.fsck("--repair", "--json", ok=3)
        check_in("data loss: the newest root", repair.err, "the report")
        check(json.loads(repair.out)["data_loss"], repair.out)


@pytest.mark.parametrize("source", ["backup", "bucket"])
@pytest.mark.parametrize("fault", [os.unlink, spoil_sector], ids=["missing", "sector"])
def test_earlier_roots_come_back(source, fault, tmp_path):
    with clouded() if source == "bucket" else Store() as store:
        with store.mount("stop_timeout=2m" if source == "bucket" else "rw") as mnt:
            for number in range(6):
                set_root(mnt, put_json(mnt, number))
        protofs("backup", store, tmp_path / "backup")
        roots = roots_of(store)
        fault(min(glob.glob(store / "rootlog/0*")))
        store.fsck("--deep", "--repair", *(["--from", tmp_path / "backup"] if source == "backup" else []))
        check_eq(roots_of(store), roots, "the roots")
        store.fsck("--deep")


@pytest.mark.parametrize("count, options", [(4, []), (1030, []), (4, ["claim"])], ids=["few", "batch", "released"])
def test_the_bucket_restores_a_whole_root_log(count, options):
    with clouded() as store:
        with store.mount("stop_timeout=2m", *options) as mnt:
            atoms = [put_json(mnt, number) for number in range(4)]
            for number in range(count):
                set_root(mnt, atoms[number % 4])
            roots = protofs("ls", "roots", mnt, "--json").out
        shutil.rmtree(store / "rootlog")
        store.fsck("--repair", ok=3)
        with store.mount(*options) as mnt:
            check_eq(protofs("ls", "roots", mnt, "--json").out, roots, "the roots")
            protofs("root", "rollback", mnt, "1")
            flush(mnt)
        store.fsck("--deep", "--cloud")


@pytest.mark.parametrize("role, call", [(role, call) for call in ("fsync", "fdatasync")
                                        for role in sample(["owner", "released"], 2 if LONG else 1, call)])
def test_a_killed_repair_loses_no_root(role, call):
    need("strace")
    options = ["claim"] if role == "released" else []
    with clouded() as store:
        roots = add_roots(store, 3, *options)
        for count in itertools.count(1):
            run(["rm", *glob.glob(store / "rootlog/*")])
            kill = "-o", "/dev/null", "-e", f"inject={call}:signal=KILL:when={count}"
            first = run([*STRACE, *kill, PROTOFS, "fsck", store.dir, "--repair"], ok=(0, 3, -signal.SIGKILL))
            store.fsck("--repair", ok=(0, 3))
            check_eq(roots_of(store), roots, f"the roots after a kill at call {count}")
            if first.code >= 0:
                break
        check(count > 1, "no repair was killed")


@pytest.mark.parametrize("forked_by", ["restore", "copy"])
def test_no_root_comes_from_a_fork(forked_by, tmp_path):
    with Store() as store, Store(init=False) as fork:
        with store.mount() as mnt:
            common, ours, theirs = (put_json(mnt, number) for number in range(3))
            set_root(mnt, common)
        protofs("backup", store, tmp_path / "common")
        roots = roots_of(store)
        if forked_by == "restore":
            protofs("restore", tmp_path / "common", fork)
        else:
            run(["cp", "-aT", store.dir, fork.dir])
        protofs("root", "set", store, ours)
        protofs("root", "set", fork, theirs)
        protofs("backup", fork, tmp_path / "fork")
        for damaged in store, fork:
            lose_roots(damaged)
        check_in("descends from", store.fsck("--repair", "--from", tmp_path / "fork", ok=3).err, "the report")
        check_eq(roots_of(store), [], "the roots")
        # Both descend from the first backup. For the store, this is also how a killed repair continues.
        for damaged, code in (store, 0), (fork, 3):
            damaged.fsck("--repair", "--from", tmp_path / "common", ok=code)
            check_eq(roots_of(damaged), roots, "the common roots")


@pytest.mark.parametrize("later_roots", [1, 3])
def test_a_reused_number_is_another_root(later_roots, tmp_path):
    with Store() as store:
        with store.mount() as mnt:
            atoms = [put_json(mnt, number) for number in range(3)]
            for atom in atoms:
                set_root(mnt, atom)
        protofs("backup", store, tmp_path / "backup")
        backed_up = roots_of(store)
        lose_roots(store)
        store.fsck("--repair", ok=3)
        for atom in [atoms[0], atoms[1], atoms[0]][:later_roots]:
            protofs("root", "set", store, atom)
        roots = roots_of(store)
        store.fsck("--repair", "--from", tmp_path / "backup")
        check_eq(roots_of(store), roots, "the roots that were set after the loss")
        # Only the first of these repairs loses a root.
        for code in 3, 0:
            lose_roots(store)
            store.fsck("--repair", "--from", tmp_path / "backup", ok=code)
            check_eq(roots_of(store), backed_up, "the restored roots")


@pytest.mark.parametrize("abandoned", [1, 3])
@pytest.mark.parametrize("fault", [os.unlink, lambda path: flip(path, 30)], ids=["missing", "corrupt"])
def test_no_abandoned_root_fills_a_gap(abandoned, fault, tmp_path):
    with Store() as store:
        with store.mount() as mnt:
            for number in range(abandoned):
                set_root(mnt, put_json(mnt, number))
        protofs("backup", store, tmp_path / "backup")
        lose_roots(store)
        store.fsck("--repair", ok=3)
        with store.mount() as mnt:
            for name in "lost", "kept":
                set_root(mnt, put_json(mnt, name))
        roots = roots_of(store)
        fault(min(glob.glob(store / "rootlog/0*")))
        dry_run = store.fsck("--deep", "--allow-data-loss", "--from", tmp_path / "backup", ok=1)
        check_in("only the earlier roots", dry_run.err, "the dry run")
        repair = store.fsck("--deep", "--repair", "--from", tmp_path / "backup", ok=3)
        check_in("earlier roots listed above are lost", repair.err, "the repair")
        store.fsck("--deep", "--repair")
        check_eq(roots_of(store), [root for root in roots if root["seq"] == 2], "the roots")


@pytest.mark.parametrize("role, loss", [(role, loss) for role in ("owner", "released", "returned", "clone", "deposed", "fenced")
                                        for loss in sample(["directory", "file"], 2 if LONG else 1, role)])
def test_each_role_gets_its_own_roots_back_after_an_outage(role, loss):
    """In the last four roles, the bucket has a later root than the store."""
    options = ["claim"] if role in ("released", "returned") else []
    with clouded() as first:
        roots = final = add_roots(first, 3, *options)
        with cloned(first) as second:
            store = second if role == "clone" else first
            if role == "returned":
                final = add_roots(second, 1, "claim")
            elif role == "clone":
                add_roots(first, 1)
            elif role == "deposed":
                add_roots(second, 1, "take_over")
            elif role == "fenced":
                with first.mount() as mnt:
                    add_roots(second, 1, "take_over")
                    protofs("put", mnt, __file__, ok=(0, 1))
                    refused("flush", mnt)
            if loss == "directory":
                shutil.rmtree(store / "rootlog")
            else:
                os.unlink(min(glob.glob(store / "rootlog/0*")))
            with hidden(first.cloud.dir):
                refused("fsck", store, "--repair", "--allow-data-loss", says=["cloud.conf"])
            with hidden(store / "cloud.conf"), hidden(store / "cloud.conf.copy"):
                refused("fsck", store, "--repair", "--allow-data-loss", says=["# none"])
            store.fsck("--repair", ok=3 if loss == "directory" else (0, 3) if role == "fenced" else 0)  # fencing is no clean stop
            check_eq(roots_of(store), roots, "the roots after the repair")
            store.fsck("--deep")
            with store.mount(*(["take_back"] if role in ("deposed", "fenced") else options)) as mnt:
                check_eq(roots_of(mnt), final, "the roots of the mount")


@pytest.mark.parametrize("kept", [0, 1])
@pytest.mark.parametrize("restored_by", ["mount", "repair"])
def test_a_mount_gives_up_no_root_during_an_outage(kept, restored_by):
    with clouded() as store:
        add_roots(store, kept)
        with unnoticed_loss(store):
            roots = add_roots(store, 3)
        check_in("was uploaded, but is missing", store.fsck(ok=1).err, "the finding")
        for path in store.cloud.dir, store / "cloud.conf":
            with hidden(path):
                with store.mount() as mnt:
                    check_in("are missing on this disk", protofs("status", mnt).out, "the status")
                    refused("gc", "--atoms", mnt)
                refused("gc", "--atoms", store)
        if restored_by == "repair":
            check_in("no data would be lost", store.fsck("--allow-data-loss", ok=1).err, "the dry run")
            store.fsck("--repair")
        with store.mount() as mnt:
            check_eq(roots_of(mnt), roots, "the roots")
            check_eq("were restored" in mnt.output(), restored_by == "mount", "whether the mount reports it")
        store.fsck("--deep", "--cloud")


@pytest.mark.parametrize("loss", ["file", "record", "unnoticed"])
def test_no_older_root_passes_for_the_newest(loss, tmp_path):
    def check_refusals(target):
        for command in ("root", "show"), ("root", "log"), ("ls", "roots"):
            refused(*command, target, says=["fsck --repair"])
        refused("backup", target, tmp_path / "backup", says=["fsck"])
        check_in("health     failed", protofs("status", target).out, "the status")

    with clouded() as store:
        add_roots(store, 1)
        with unnoticed_loss(store) if loss == "unnoticed" else contextlib.nullcontext():
            roots = add_roots(store, 2)
            protofs("backup", store, tmp_path / "backup")
        log = min(glob.glob(store / "rootlog/0*"))
        if loss == "file":
            os.unlink(log)
        elif loss == "record":
            flip(log, 2 * 1024 + 30)
        shutil.rmtree(store.cloud.dir)
        check_refusals(store)
        with store.mount() as mnt:
            check_refusals(mnt)
            for name in "roots/current", "space/space_root":
                check_eq(pytest.raises(OSError, read, mnt / name).value.errno, errno.EIO, name)
            check_in("space_root", os.listdir(mnt / "space"), "space/")
            if loss != "file":
                check({"1", "current"} <= set(os.listdir(mnt / "roots")), "roots/ hides a name")
                check_eq(json.loads(protofs("root", "show", mnt, "1", "--json").out), roots[-1], "an earlier root")
        store.fsck("--repair", "--cloud", "--attach-bucket", "--from", tmp_path / "backup")
        check_eq(roots_of(store), roots, "the roots")


@pytest.mark.parametrize("has_backup", [False, True], ids=["alone", "backup"])
@pytest.mark.parametrize("bucket", ["refilled", "dropped", "damaged"])
def test_a_repair_continues_without_the_roots_of_the_bucket(bucket, has_backup, tmp_path):
    with clouded() as store:
        with unnoticed_loss(store):
            roots = add_roots(store, 3)
            protofs("backup", store, tmp_path / "backup")
        flags = {"refilled": ["--cloud", "--attach-bucket"], "dropped": [], "damaged": ["--cloud"]}[bucket]
        if bucket == "damaged":
            for key in store.cloud.manifests()[:-1]:
                os.unlink(f"{store.cloud.dir}/{key}")
        else:
            shutil.rmtree(store.cloud.dir)
        if bucket == "dropped":
            write(store / "cloud.conf", b"# none\n")
        with store.mount() as mnt:
            check_in("fsck --repair", protofs("status", mnt).out, "the advice")
        repair = store.fsck("--repair", *flags, *(["--from", tmp_path / "backup"] if has_backup else []), ok=0 if has_backup else 3)
        check_eq("no copy has 2 of the roots before it" in repair.err, not has_backup, f"whether a loss is named in {repair.err}")
        with store.mount() as mnt:
            check_eq(roots_of(mnt), roots if has_backup else roots[:1], "the roots")
            check_eq(set_root(mnt, put_json(mnt, "next"))["seq"], 4, "the next number")
            if bucket != "dropped":
                flush(mnt)
        store.fsck("--deep", *flags[:1])


@pytest.mark.parametrize("fault", [os.unlink, lambda path: flip(path, 30)], ids=["missing", "corrupt"])
def test_an_empty_bucket_may_be_the_wrong_one(fault):
    with faulty() as (server, store):
        roots = add_roots(store, 3)
        fault(min(glob.glob(store / "rootlog/0*")))
        objects, server.buckets[store.bucket] = server.buckets[store.bucket], {}
        check_in("--attach-bucket", protofs("fsck", store, "--deep", "--repair", env=store.env, ok=1).err, "the advice")
        server.buckets[store.bucket] = objects
        protofs("fsck", store, "--deep", "--repair", env=store.env)
        check_eq(roots_of(store), roots, "the roots")


def test_a_clone_continues_an_interrupted_repair():
    with clouded() as first, Store() as blank:
        roots = add_roots(first, 3)
        with cloned(first) as store:
            shutil.rmtree(store / "rootlog")
            shutil.copytree(blank / "rootlog", store / "rootlog")
            store.fsck("--repair")
            check_eq(roots_of(store), roots, "the roots")


def test_an_automatic_repair_gives_up_no_earlier_root():
    with clouded() as store:
        add_roots(store, 3, "claim")
        for path in min(glob.glob(store / "rootlog/0*")), *(f"{store.cloud.dir}/{key}" for key in store.cloud.manifests()[:-1]):
            os.unlink(path)
        os.mkdir(mountpoint := f"{store.base}/refused")
        refused("mount", store.cloud.url, mountpoint, "--store", store, "-o", "claim,repair", says=["without loss"])
        check(not glob.glob(store / "rootlog/0*"), "the mount has changed the root log")


@pytest.mark.parametrize("loss, fault", [(loss, fault) for fault in JOURNAL_FAULTS
                                         for loss in sample(["directory", "unnoticed"], 2 if LONG else 1, fault)])
def test_the_journal_is_lost_too(loss, fault):
    # Without a journal, a store that has collected the log of its undo snapshots cannot be told from an older copy.
    with clouded("--undo=no") as store:
        add_roots(store, 1)
        with unnoticed_loss(store):
            roots = add_roots(store, 3)
        JOURNAL_FAULTS[fault](store / "journal")
        with hidden(store.cloud.dir):
            if loss == "directory":
                shutil.rmtree(store / "rootlog")
                refused("fsck", store, "--repair", "--allow-data-loss", says=["roots are missing here"])
            else:
                with store.mount() as mnt:
                    refused("root", "rollback", mnt, "1")
            check(not os.path.exists(store.cloud.dir), "a new bucket has taken the place of the hidden one")
        store.fsck("--repair", ok=3 if loss == "directory" else 0)
        check_eq(add_roots(store, 1)[1:], roots, "the roots")
        store.fsck("--deep", "--cloud")


def test_a_lost_catalogue_hides_no_loss_of_the_root():
    with Store() as store:
        with store.mount() as mnt:
            set_root(mnt, put_json(mnt, 1))
        run(["rm", "-r", store / "rootlog", store / "catalogue", store / "catalogue.mirror"])
        refused("fsck", store, "--repair", code=3, says=["possibly the newest root"])


def test_no_root_of_a_batch_is_called_lost():
    with Store() as store:
        with store.mount() as mnt:
            atom = put_json(mnt, 1)
            for _ in range(1030):
                publish(mnt, atom)
            wait_for(lambda: glob.glob(mnt / "wal/00000000-*"), "the root batch")
        roots = roots_of(store)
        spoil_sector(min(glob.glob(store / "rootlog/0*")))
        check_in("no data would be lost", store.fsck("--deep", "--allow-data-loss", ok=1).err, "the dry run")
        check_in("from 1 to 4 cannot be read, and are still in a root batch", store.fsck("--deep", "--repair").err, "the report")
        check_eq(roots_of(store), roots, "the roots")


@pytest.mark.parametrize("later_roots", [0, 2, 3])
def test_a_backup_keeps_the_roots_that_its_store_has_lost(later_roots, tmp_path):
    with Store() as store, Store(init=False) as restored:
        with store.mount() as mnt:
            kept, lost = put_json(mnt, "kept"), put_json(mnt, "lost")
            set_root(mnt, kept)
        with unnoticed_loss(store):
            for _ in range(2):
                set_root(store, lost)
                protofs("backup", store, tmp_path)
            roots = roots_of(store)
        for _ in range(later_roots):
            set_root(store, kept)
        protofs("backup", store, tmp_path)
        [previous] = tmp_path.glob("before-loss-*")
        protofs("restore", previous, restored)
        check_eq(roots_of(restored), roots, "the preserved roots")
        if later_roots == 0:
            store.fsck("--repair", "--from", previous)
            check_eq(roots_of(store), roots, "the repaired roots")


@pytest.mark.parametrize("seq", [2, 3])
def test_a_backup_keeps_a_root_that_is_corrupt_in_its_store(seq, tmp_path):
    with clouded() as store:
        add_roots(store, 3)
        protofs("backup", store, tmp_path)
        add_roots(store, 1)
        flip(min(glob.glob(store / "rootlog/0*")), (seq - 1) * 1024 + 30)
        for _ in range(2):
            protofs("backup", store, tmp_path)
        [previous] = tmp_path.glob("before-loss-*")
        with Store(init=False) as restored:
            protofs("restore", previous, restored)
            check_eq([root["seq"] for root in roots_of(restored)], [3, 2, 1], "the preserved roots")


def test_a_copied_store_gets_its_roots_back_with_its_take_over():
    with clouded() as store, Store(init=False) as copy:
        roots = add_roots(store, 3)
        run(["cp", "-aT", store.dir, copy.dir])
        shutil.rmtree(copy / "rootlog")
        copy.fsck("--repair", ok=3)
        check_eq(add_roots(copy, 1, "take_over")[1:], roots, "the roots")
