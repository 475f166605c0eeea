"""A store that was rolled back or deposed never replaces the bucket's newer state, even if its upload journal is damaged."""
import errno
import glob
import itertools
import os
import signal

import pytest

from cloud_lib import cloud_of, flush, set_root, settle
from file_bucket import JOURNAL_FAULTS, cloned, clouded, hidden, make_dir, put_json
from lib import LONG, check_eq, check_errno, check_in, flip, protofs, read, refused, run, sample, stats, wait_for, write


def roll_back(store, snapshot):
    """Keeps the directory itself, so the store does not count as a copy."""
    run(["rm", "-r", *glob.glob(store / "*")])
    run(["cp", "-aT", snapshot, store.dir])


def save(store, name, *options):
    with store.mount(*options) as mnt:
        write(mnt / name, b"a file", sync=True)


def save_atom(store):
    """Unlike a file, this leaves no garbage whose removal the bucket may not list yet."""
    with store.mount("stop_timeout=2m") as mnt:
        set_root(mnt, atom := put_json(mnt, "common"))
    return atom


def outdate(store, later, snapshot):
    """Gives the bucket a LATER "file", "atom", "root" or "atom_and_root" than STORE has. Returns an atom that both have."""
    common = save_atom(store)
    run(["cp", "-aT", store.dir, snapshot])
    with store.mount("stop_timeout=2m") as mnt:
        if later == "file":
            write(mnt / "later", b"a file")
        if "root" in later:
            set_root(mnt, common)
        if "atom" in later:
            put_json(mnt, "later")
    roll_back(store, snapshot)
    return common


def with_faults(cases, faults=("missing", "corrupt")):
    """Each of CASES with one of FAULTS, or under PROTOFS_TEST_LONG with each."""
    return [(*case, fault) for case in cases for fault in sample(list(faults), len(faults) if LONG else 1, repr(case))]


@pytest.mark.parametrize("later, fault", with_faults([("file",), ("atom",), ("atom_and_root",)], JOURNAL_FAULTS))
def test_it_stays_fenced_without_its_journal(later, fault, tmp_path):
    with clouded() as store:
        outdate(store, later, tmp_path)
        JOURNAL_FAULTS[fault](store / "journal")
        manifests = store.cloud.manifests()
        check_in("older copy", store.fsck("--repair", "--cloud", ok=1).err, "the error")
        with store.mount() as mnt:
            refused("flush", mnt)
            check_in("older copy", stats(mnt)["read_only_reason"], "why it is read-only")
        check_eq(store.cloud.manifests(), manifests, "the manifests")


@pytest.mark.parametrize("when, pruned, fault", with_faults(itertools.product(["before_the_damage", "after_the_repair"], [False, True])))
def test_roots_of_its_own_do_not_make_it_current(when, pruned, fault, tmp_path):
    def fork():
        for _ in range(2):
            protofs("root", "set", store, atom)
        if pruned:
            protofs("prune", store, "--keep-roots", "1", "--yes")

    with clouded("--undo=no") as store:  # a snapshot would make its files outdated too
        # A repair restores a later root, unless the store also lacks an atom.
        atom = outdate(store, "root" if when == "before_the_damage" else "atom_and_root", tmp_path)
        manifests = store.cloud.manifests()
        if when == "before_the_damage":
            with hidden(store.cloud.dir):
                fork()
        JOURNAL_FAULTS[fault](store / "journal")
        store.fsck("--repair")
        if when == "after_the_repair":
            fork()
        with store.mount() as mnt:
            refused("flush", mnt, says=["older copy"])
        check_eq(store.cloud.manifests(), manifests, "the manifests")


@pytest.mark.parametrize("pruned", [False, True], ids=["kept", "pruned"])
def test_a_former_owner_does_not_replace_the_root_of_its_successor(pruned):
    with clouded() as store:
        with store.mount("stop_timeout=2m") as mnt:
            ours, theirs = put_json(mnt, "ours"), put_json(mnt, "theirs")
        with cloned(store) as successor, successor.mount("take_over,stop_timeout=2m") as mnt:
            set_root(mnt, theirs)
        with hidden(store.cloud.dir):
            for _ in range(2):
                protofs("root", "set", store, ours)
            if pruned:
                protofs("prune", store, "--keep-roots", "1", "--yes")
        manifests = store.cloud.manifests()
        with store.mount("take_back") as mnt:
            refused("flush", mnt, says=["the bucket's root 1 is not among this store's"])
        check_eq(store.cloud.manifests(), manifests, "the manifests")


@pytest.mark.parametrize("snapshot", ["stopped", "running"])
def test_files_of_its_own_do_not_make_it_current(snapshot, tmp_path):
    with clouded() as store:
        save(store, "common", "stop_timeout=2m")
        if snapshot == "stopped":
            run(["cp", "-aT", store.dir, tmp_path])
        with store.mount("stop_timeout=2m") as mnt:
            if snapshot == "running":
                write(mnt / "common", b"in this session", sync=True)
                settle(mnt)
                os.kill(mnt.pid, signal.SIGSTOP)
                run(["cp", "-aT", store.dir, tmp_path], ok=(0, 1))  # a call in progress may still remove a file
                os.kill(mnt.pid, signal.SIGCONT)
            write(mnt / "later", b"a file", sync=True)
        roll_back(store, tmp_path)
        with hidden(store.cloud.dir):
            save(store, "forked")
        flip(store / "journal", 3)
        store.fsck("--repair", "--cloud", ok=(0, 1))
        with store.mount() as mnt:
            refused("flush", mnt, says=["older copy"])
        with cloned(store) as clone, clone.mount() as mnt:
            check_in("later", os.listdir(mnt), "the bucket's files")


@pytest.mark.parametrize("how", ["take_back", "missing", "corrupt"])
def test_it_brings_no_collected_atom_back(how, tmp_path):
    with clouded("--undo=no") as store:  # a snapshot would make its files outdated too
        for value in "collected", "kept":
            with store.mount("stop_timeout=2m") as mnt:
                set_root(mnt, put_json(mnt, value))
        run(["cp", "-aT", store.dir, tmp_path])
        with store.mount("stop_timeout=2m") as mnt:
            protofs("prune", mnt, "--keep-roots", "1", "--yes")
            protofs("gc", mnt, "--atoms", "--force")
            wait_for(lambda: cloud_of(mnt)["segments_removed"] > 0, "a manifest lists the removal")  # a stop does not wait for that
        roll_back(store, tmp_path)
        manifests = store.cloud.manifests()
        if how in JOURNAL_FAULTS:
            JOURNAL_FAULTS[how](store / "journal")
        # Without a journal, the later log of the tree gives it away first.
        said = store.fsck("--repair", "--cloud", ok=1).err
        check_in("older copy" if how in JOURNAL_FAULTS else "will be mounted read-only", said, "the error")
        with store.mount("rw" if how in JOURNAL_FAULTS else how) as mnt:
            refused("flush", mnt, says=["older copy", *["has 0 bytes in the bucket"] * (how == "take_back")])
        check_eq(store.cloud.manifests(), manifests, "the manifests")


@pytest.mark.parametrize("past, fault", with_faults([("current",), ("rolled_back",), ("deposed",), ("ahead",)]))
def test_the_advised_take_back_needs_no_journal(past, fault, tmp_path):
    with clouded() as store:
        save_atom(store)
        if past == "rolled_back":
            outdate(store, "file", tmp_path)
        elif past == "deposed":
            with cloned(store) as successor:
                save(successor, "later", "take_over,stop_timeout=2m")
        elif past == "ahead":
            save(store, "later", "stop_timeout=2m")
            with hidden(store.cloud.dir):
                save(store, "not_uploaded")
                protofs("gc", store, "--all")
        JOURNAL_FAULTS[fault](store / "journal")
        repair = store.fsck("--repair", "--cloud", ok=int(past != "current"))
        check_eq("older copy" in repair.err or "take_back" in repair.err, past != "current", f"whether it warns in {repair.err}")
        assert "a mount uploads them" not in repair.out
        protofs("mount", store.cloud.url, mnt := make_dir(store, "back"), "--take-back", "--store", store)
        try:
            write(f"{mnt}/new", b"a file")
            protofs("flush", mnt)
            check_eq(os.path.exists(f"{mnt}/later"), past != "current", "whether it has the bucket's file")
        finally:
            protofs("umount", mnt)
        aside = glob.glob(f"{store.dir}.deposed-*")
        check_eq(len(aside), int(past != "current"), "the stores that were set aside")
        if past == "ahead":
            protofs("export", aside[0], "--to", tmp_path / "out")
            check_eq(read(tmp_path / "out/not_uploaded"), b"a file", "the change")


def test_a_store_returns_although_a_claim_since_is_lost():
    claim = "claim,stop_timeout=2m"
    with clouded() as store:
        save(store, "common", claim)
        position = len(store.cloud.manifests())
        with cloned(store) as successor:
            save(successor, "later", claim)
            for key in store.cloud.manifests()[:position + 1]:  # its position has expired, and the next claim is lost
                os.unlink(f"{store.cloud.dir}/{key}")
            successor.fsck("--cloud", "--repair")
        with store.mount(claim) as mnt:
            check_eq((read(mnt / "common"), read(mnt / "later")), (b"a file", b"a file"), "the files")
            check_in(".deposed-", mnt.output(), "where the old store is")


def test_the_journal_vouches_for_a_pruned_root():
    with clouded() as store:
        set_root(store, save_atom(store))
        protofs("prune", store, "--keep-roots", "1", "--yes")
        with store.mount("take_back") as mnt:
            flush(mnt)
            check_eq(cloud_of(mnt)["root_seq"], 2, "the uploaded root")


def test_a_current_store_continues_after_the_advised_repair():
    with clouded() as store:
        set_root(store, save_atom(store))
        flip(store / "journal", 3)
        refused("mount", store, make_dir(store, "refused"), says=["journal: damage", "fsck --repair"])
        store.fsck("--repair")
        with store.mount() as mnt:
            flush(mnt)
            check_eq(cloud_of(mnt)["root_seq"], 2, "the uploaded root")


def test_no_write_is_accepted_while_the_last_check_seems_current():
    with clouded() as store:
        save(store, "common", "stop_timeout=2m")
        os.unlink(mark := store / "cloud.checked")
        os.mkdir(mark)  # even root cannot unlink it
        with hidden(store.cloud.dir), store.mount() as mnt:
            check_errno(errno.EROFS, "a write", write, mnt / "forked", b"a file")
            check_in("cloud.checked: Is a directory", protofs("status", mnt).out, "the status")
            check_eq(read(mnt / "common"), b"a file", "an older file")
        os.rmdir(mark)
        with store.mount() as mnt:
            write(mnt / "later", b"a file")
            flush(mnt)
