"""fsck checks the files without false alarms, lists a loss before it allows it, and hides no error."""
import contextlib
import os
import shutil

import pytest

from cloud_lib import flush
from lib import (MIB, Store, check, check_eq, check_in, new_uuid, protofs, random_bytes, refused, stats, temporary_dir, wait_for,
                 write)


def fill(mnt):
    os.makedirs(mnt / "a/b")
    write(mnt / "a/b/large", random_bytes(MIB), sync=True)
    os.link(mnt / "a/b/large", mnt / "a/link")
    os.symlink("a", mnt / "symlink")
    os.mkdir(mnt / "snap/then")


@contextlib.contextmanager
def clone_of_files():
    """Yields a clone that has taken over and cached nothing, and the directory of its bucket."""
    with temporary_dir() as there, Store("--cloud", f"file://{there}/bucket") as store:
        with store.mount() as mnt:
            fill(mnt)
            write(mnt / ".ctl/sweep", b"1")
            flush(mnt)
        protofs("clone", f"file://{there}/bucket", f"{there}/clone", "--take-over", "--download=no")
        with Store(init=False, at=f"{there}/clone") as clone:
            shutil.rmtree(clone / "cloud_page_cache", ignore_errors=True)
            yield clone, f"{there}/bucket"


def check_order(text, first, second):
    check(0 <= text.find(first) < text.find(second), f"'{first}' does not precede '{second}': {text}")


@pytest.mark.short
def test_an_unlinked_open_file_is_clean_after_a_crash():
    with Store() as store, store.mount() as mnt:
        fd = os.open(mnt / "open", os.O_CREAT | os.O_WRONLY)
        os.write(fd, random_bytes(MIB))
        os.unlink(mnt / "open")
        fill(mnt)
        mnt.kill9()
        with contextlib.suppress(OSError):
            os.close(fd)
        check_eq(store.fsck().err, "", "findings")


@pytest.mark.short
def test_the_files_of_a_clone_are_checked_through_its_cloud():
    with clone_of_files() as (clone, _):
        check_in("the files were not checked", clone.fsck().err, "the warning")
        check_eq(clone.fsck("--cloud").err, "", "findings")
        write(clone / "cloud.conf", b"nonsense\n")
        check_in("cloud.conf", clone.fsck(ok=1).err, "the finding about unreadable settings")


def test_evicted_data_is_not_missing():
    small = "--block-size", "64K", "--disk-max", "16M"
    with temporary_dir() as there, Store("--cloud", f"file://{there}/bucket", *small) as store:
        with store.mount() as mnt:
            fill(mnt)
            write(mnt / "huge", random_bytes(24 * MIB), sync=True)
            write(mnt / ".ctl/seal", b"1")
            flush(mnt)
            wait_for(lambda: stats(mnt)["parts_evicted"] > 0, "an evicted part")
        store.fsck()
        check_eq(store.fsck("--cloud").err, "", "findings")


def test_a_loss_in_the_cloud_is_listed_first():
    with clone_of_files() as (clone, bucket):
        for directory, _, names in os.walk(f"{bucket}/wal"):
            if sum(os.path.getsize(f"{directory}/{name}") for name in names) >= MIB:
                shutil.rmtree(directory)
        before = protofs("ls", clone).out
        check_in("data loss: 'a/link'", clone.fsck("--cloud", "--allow-data-loss", ok=1).err, "the dry run")
        clone.fsck("--cloud", "--repair", "--accept", ok=1)
        check_eq(protofs("ls", clone).out, before, "segments after a dry run and the narrower --accept")
        said = clone.fsck("--cloud", "--repair", "--allow-data-loss", ok=3).err
        check_order(said, "data loss: 'a/link'", "is repaired, and data was lost")


def test_a_loss_in_the_log_is_listed_first():
    with Store("--undo=no") as store:  # after a snapshot, an unmount would checkpoint the log
        for name in "abc":
            with store.mount() as mnt:
                write(mnt / name, b"x", sync=True)
                mnt.kill9()
                mnt.start()
        with open(store.parts(store.segments()[2])[0], "r+b") as part:
            part.write(b"corrupt")
        check_in("every change to files after", store.fsck("--allow-data-loss", ok=1).err, "the dry run")
        check_order(store.fsck("--repair", "--allow-data-loss", ok=3).err, "data loss:", "DISCARDED")
        store.fsck("--deep")


@pytest.mark.short
def test_an_unreadable_backup_is_not_an_empty_one():
    with Store() as store, temporary_dir() as there:
        with store.mount() as mnt:
            fill(mnt)
        protofs("backup", store, f"{there}/backup")
        checksums = f"{there}/backup/wal/{store.segments()[0]}.sum"
        os.unlink(checksums)
        os.symlink(checksums, checksums)
        refused("fsck", store, "--repair", "--from", f"{there}/backup", says=["the backup cannot be read"])


@pytest.mark.short
def test_a_failed_listing_is_not_an_empty_array():
    with Store() as store:
        check_eq(protofs("ls", store, "atoms", new_uuid(), "--json", ok=1).out, "[", "the output")
