"""A filesystem that an earlier version has moved goes on from each of its stores, and keeps its backup."""
import glob
import os

import pytest

from backup_lib import exported, segments_in
from file_bucket import clouded
from lib import CHECKOUT, Store, check_eq, flip, protofs, put, random_bytes, read, refused, temporary_dir, write
from stored.cluster import make_original, unpack
from stored.roles import FILES, FIRST, SECOND

NEW = {"new": b"written by a later version\n"}


@pytest.fixture(params=[5, 6, 7, 8])
def base(request):
    with temporary_dir() as top:
        unpack(f"{CHECKOUT}/tests/e2e/stores/roles/{request.param}.tar.xz", top)
        for superblock in glob.glob(f"{top}/*/*/superblock"):
            make_original(os.path.dirname(superblock))
        yield top


@pytest.mark.parametrize("state, name, option, files", [
    pytest.param("released", "second", "claim", SECOND, marks=pytest.mark.short, id="released"),
    pytest.param("released", "first", "claim", SECOND, id="returning"),
    pytest.param("released", "clone", "claim", SECOND, id="clone"),
    pytest.param("held", "second", "claim", FILES["held"], id="crashed-owner"),
    pytest.param("held", "first", "take_over", SECOND, id="take-over"),
])
def test_a_store_becomes_the_owner_and_hands_on(base, state, name, option, files):
    top = f"{base}/{state}"
    with Store(init=False, at=f"{top}/{name}") as store:
        with store.mount(option, "stop_timeout=1min") as mnt:
            check_eq({path: read(mnt / path) for path in files}, files, "the files")
            check_eq(set(segments_in(mnt / "wal")) & set(segments_in(f"{top}/backup/wal")), set(), "common segments")
            write(mnt / "new", NEW["new"], sync=True)
            protofs("backup", mnt, f"{top}/backup")
        protofs("release", store)
        store.fsck("--deep", "--cloud")
    earlier = glob.glob(f"{top}/backup/before-loss-*")
    with Store(init=False, at=f"{top}/{'first' if name == 'clone' else 'clone'}") as store:
        with store.mount("claim", "stop_timeout=1min") as mnt:
            protofs("gc", mnt)
            protofs("backup", mnt, f"{top}/backup")
    check_eq(exported(f"{top}/backup"), files | NEW, "the backup")
    check_eq(glob.glob(f"{top}/backup/before-loss-*"), earlier, "the states set aside, after a move by this version")


def test_a_backup_with_or_without_a_lineage_refuses_a_stranger(base):
    refused("backup", f"{base}/held/second", f"{base}/released/backup", says=["another filesystem"])
    check_eq(exported(f"{base}/released/backup")["first"], FIRST["first"], "the backup")


def test_a_repair_uses_the_bucket_although_nothing_records_an_upload():
    """Version 0.5.0 leaves no sign of a journal that it has lost."""
    data = random_bytes(100_000)
    with clouded() as store:
        before = {name: read(store / name) for name in ("superblock", "protofs.conf")}
        with store.mount("stop_timeout=1min") as mnt:
            atom = put(mnt, data)
        for name, contents in before.items():
            write(store / name, contents)
        os.unlink(store / "journal")
        flip(max(glob.glob(store / "segments/*/*"), key=os.path.getsize), 5000)
        assert "its journal is missing" not in store.fsck("--deep", "--repair", "--allow-data-loss").err
        with store.mount() as mnt:
            check_eq(read(mnt / f"atoms/{atom}"), data, "the atom")
