"""Filesystems of earlier releases keep their files, history, settings and keys, however they are opened."""
import contextlib
import glob
import itertools
import json
import os

import pytest

from lib import CHECKOUT, LONG, Store, check_eq, is_read_only, protofs, read, sample, temporary_dir, wait_for, write
from stored.cluster import FILES, StoredCluster, make_original, unpack
from stored.settings import INDEXED, KINDS, UNSENT, VERSIONS, key_flags

STORES = os.path.join(CHECKOUT, "tests/e2e/stores")
UPLOADED = {"file": VERSIONS[1], "snap/0/file": VERSIONS[0]}
NEW = b"written by a later version\n"


def releases(purpose):
    """The oldest and the newest, and by default only one of those between them."""
    return pytest.mark.parametrize("release", [3, *sample([4, 5, 6, 7], 4 if LONG else 1, purpose), 8])


@contextlib.contextmanager
def filesystems(release):
    with temporary_dir() as base:
        unpack(f"{STORES}/settings/{release}.tar.xz", base)
        for kind, name in itertools.product(KINDS, ("store", "clone")):
            make_original(f"{base}/{kind}/{name}")
        yield [f"{base}/{kind}" for kind in KINDS]


@contextlib.contextmanager
def mounted(path, *options):
    with Store(init=False, at=path) as store, store.mount(*options) as mnt:
        yield mnt


def check_files(mnt, files):
    for name, data in files.items():
        check_eq(read(mnt / name), data, f"{name} in {mnt}")


def write_and_upload(top, mnt):
    write(mnt / "new", NEW, sync=True)
    protofs("flush", mnt)
    objects = []
    for path in glob.glob(f"{top}/bucket/**", recursive=True):
        with contextlib.suppress(IsADirectoryError, FileNotFoundError):  # the owner deletes superseded deltas
            objects.append(read(path))
    check_eq(any(NEW in data for data in objects), not key_flags(top), "whether the bucket has plaintext")
    if not key_flags(top):
        manifest = json.loads(read(max(glob.glob(f"{top}/bucket/roots/0*"))))
        check_eq((manifest["keep_ms"], manifest["interval_ms"]), (3000 * 86_400_000, 420_000), "the settings")


@pytest.mark.short
@pytest.mark.parametrize("release", [3, 4, 5, 6, 7, 8])
def test_the_owner_goes_on_and_its_clone_follows(release):
    with filesystems(release) as tops:
        for top in tops:
            with mounted(f"{top}/store") as mnt:
                check_files(mnt, UPLOADED | {"unsent": UNSENT})
                write_and_upload(top, mnt)
            protofs("fsck", f"{top}/store", "--deep", "--cloud")
            with mounted(f"{top}/clone", "follow") as mnt:
                wait_for(lambda: os.path.exists(mnt / "new"), "the new file on the replica")
                check_files(mnt, UPLOADED | {"unsent": UNSENT})


@releases("clone")
def test_the_clone_takes_over_and_the_history_stays(release):
    with filesystems(release) as tops:
        for top in tops:
            with mounted(f"{top}/clone", "take_over") as mnt:
                check_files(mnt, UPLOADED)
                write_and_upload(top, mnt)
            with mounted(f"{top}/store") as mnt:
                wait_for(lambda: is_read_only(mnt), "the fencing of the old owner")
                check_files(mnt, {"unsent": UNSENT})
            for when, data in zip(json.loads(read(f"{top}/times.json")), VERSIONS):
                protofs("clone", f"file://{top}/bucket", f"{top}/{when}", "--at", when, *key_flags(top))
                with mounted(f"{top}/{when}") as mnt:
                    check_files(mnt, {"file": data})


@releases("machine")
def test_a_new_machine_has_only_the_bucket_or_the_backup(release):
    with filesystems(release) as tops:
        for top in tops:
            key = ("--key-file", f"{top}/recovery-key") if key_flags(top) else ()
            protofs("clone", f"file://{top}/bucket", f"{top}/successor", "--take-over", *key)
            with mounted(f"{top}/successor") as mnt:
                if release >= 6:
                    assert os.listdir(f"{top}/bucket/index/{INDEXED}")
                    check_eq(sorted(map(read, glob.glob(mnt / f"atoms/{INDEXED}/*[0-9]"))), list(VERSIONS), "the indexed atoms")
                check_files(mnt, UPLOADED)
                write_and_upload(top, mnt)
            protofs("restore", f"{top}/backup", f"{top}/restored", *(("--encrypt", *key_flags(top)) if key else ()))
            with mounted(f"{top}/restored") as mnt:
                write(mnt / "new", NEW, sync=True)
                mnt.remount()
                check_files(mnt, UPLOADED | {"new": NEW})


@releases("cluster")
def test_a_cluster_keeps_its_bucket(release):
    with StoredCluster(f"{STORES}/clusters/{release}-bucket.tar.xz") as cluster:
        for member in reversed(cluster.members):
            member.start()
        cluster.wait_in_sync()
        write_and_upload(cluster.base, cluster.leader())
        for member in cluster.members:
            wait_for(lambda: os.path.exists(member / "new"), f"the new file on {member.name}")
            check_files(member, FILES)
        for member in cluster.members:
            member.kill9()
        protofs("clone", f"file://{cluster.base}/bucket", f"{cluster.base}/successor", "--take-over")
        with mounted(f"{cluster.base}/successor") as mnt:
            check_files(mnt, FILES | {"new": NEW})
            write_and_upload(cluster.base, mnt)
