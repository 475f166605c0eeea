"""A backup that is corrupt or misplaced, and a file:// remote that is moved or deleted under a mount."""
import os
import shutil

import pytest

from backup_lib import segments_in
from cloud_lib import settle
from lib import (MIB, Store, check_eq, check_in, file_names, flip, protofs, random_bytes, read, refused, shell, temporary_dir,
                 wait_for, write)


def corrupt(backup):
    flip(max((f"{backup}/wal/{name}" for name in segments_in(f"{backup}/wal")), key=os.path.getsize), 2 * MIB + 5)


def files_in(store):
    with store.mount() as mnt:
        return {name: read(mnt / name) for name in file_names(mnt)}


def cloned(url):
    with Store(init=False) as clone:
        protofs("clone", url, clone.dir)
        return files_in(clone)


@pytest.mark.short
def test_verify_repairs_a_corrupt_backup():
    with Store() as store, store.mount() as mnt, Store(init=False) as new:
        backup, data = f"{store.base}/backup", random_bytes(3 * MIB)
        write(mnt / "file", data)
        protofs("backup", mnt, backup)
        corrupt(backup)
        check_in("copying it again", protofs("backup", mnt, backup, "--verify").err, "the warning")
        check_eq(protofs("restore", f"file://{backup}", new.dir).err, "", "the diagnostics of the restore")
        check_eq(files_in(new), {"file": data}, "the restored files")


@pytest.mark.short
def test_a_backup_inside_its_store_is_reported():
    with Store() as store, store.mount() as mnt:
        for inside in (mnt / "backup", store / "backup"):
            check_in("would be lost with it", protofs("backup", mnt, inside).err, "the warning")
        check_eq(protofs("backup", mnt, f"{store.dir}.backup").err, "", "the diagnostics of a backup beside it")


def test_the_upload_follows_the_url_not_the_directory():
    with temporary_dir() as base, Store("--cloud", f"file://{base}/bucket") as store, store.mount() as mnt:
        write(mnt / "a", b"1")
        settle(mnt)
        shell(f"cd {base} && mv bucket old && cp -a old new && mv new bucket")
        write(mnt / "b", b"2")
        protofs("flush", mnt)
        check_eq(cloned(f"file://{base}/bucket"), {"a": b"1", "b": b"2"}, "the files at the URL")


def test_a_deleted_directory_is_reported_and_filled_again():
    with temporary_dir() as base, Store("--cloud", f"file://{base}/bucket") as store, store.mount() as mnt:
        data = random_bytes(6 * MIB)
        write(mnt / "a", data)
        settle(mnt)
        shutil.rmtree(f"{base}/bucket")
        write(mnt / "b", b"2", sync=True)
        wait_for(lambda: "is its filesystem mounted?" in protofs("status", mnt, ok=None).out, "the cause")
        os.makedirs(f"{base}/bucket/roots")
        protofs("flush", mnt)
        check_eq(cloned(f"file://{base}/bucket"), {"a": data, "b": b"2"}, "the files at the URL")


@pytest.mark.short
def test_a_mount_must_not_hide_its_remote():
    with temporary_dir() as base, Store("--cloud", f"file://{base}/bucket") as store:
        refused("mount", store, base, code=2, says=["hide its own bucket"])
