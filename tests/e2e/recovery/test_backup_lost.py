"""Backups and plain copies carry lost ranges, and a fault in one of their files costs only the MiB that it hits."""
import collections
import errno
import glob
import json
import os
import shutil

import pytest

from lib import (MIB, PROTOFS, STRACE, Pointer, Store, append, check_eq, check_errno, check_in, flip, frame, need, new_uuid, protofs,
                 publish, put, random_bytes, read, refused, run, temporary_dir, write)

FILES = {f"f{n}": random_bytes(750_000) for n in range(5)}
HIT = {"f1", "f2"}  # they have bytes in the second MiB
Scene = collections.namedtuple("Scene", "intact backup lossy segment")


def unreadable(mnt):
    """The files that give EIO. All others must be right."""
    names = set()
    for name, data in FILES.items():
        try:
            check_eq(read(mnt / name), data, name)
        except OSError as error:
            check_eq(error.errno, errno.EIO, f"the error of {name}")
            names.add(name)
    return names


def lost_by_restore(source, *options, wrapper=()):
    with Store(init=False) as new:
        said = run([*wrapper, PROTOFS, "restore", source, new.dir, *options]).err
        with new.mount() as mnt:
            names = unreadable(mnt)
            check_eq(read(mnt / f"atoms/{Pointer.of_json(read(mnt / 'roots/current'))}"), b"root", "the root")
    for name in names:
        check_in(f"'{name}'", said, "the named files")
    return names


@pytest.fixture(scope="module")
def scene():
    """A store, its backup, and a store with the same segments that has lost one MiB."""
    with Store() as intact, Store(init=False) as lossy:
        with intact.mount() as mnt:
            for name, data in FILES.items():
                write(mnt / name, data, sync=True)
            publish(mnt, put(mnt, b"root"))
        backup = f"{intact.base}/backup"
        protofs("backup", intact, backup)
        path = max(glob.glob(f"{backup}/wal/*"), key=os.path.getsize)
        flip(path, MIB + 5)
        refused("restore", backup, lossy.dir, says=["'f1'", "'f2'", "--allow-data-loss"])
        protofs("restore", backup, lossy.dir, "--allow-data-loss")
        flip(path, MIB + 5)
        yield Scene(intact, backup, lossy, os.path.basename(path))


@pytest.fixture
def copy():
    with temporary_dir() as base:
        yield f"{base}/copy"


def test_a_backup_carries_lost_ranges(scene, copy):
    with scene.lossy.mount("noatime") as mnt:  # so that the reads change nothing
        check_eq(unreadable(mnt), HIT, "the lost files")
        check_eq(protofs("backup", mnt, copy).err, "", "the diagnostics")
    check_eq(json.loads(protofs("backup", scene.lossy, copy, "--verify", "--json").out)["copied"], 0, "bytes copied again")
    check_eq(lost_by_restore(copy), HIT, "the lost files")
    os.unlink(f"{copy}/wal/{scene.segment}.sum")
    check_eq(lost_by_restore(copy), HIT, "the lost files, without the .sum")


@pytest.mark.short
def test_a_plain_copy_carries_lost_ranges(scene, copy):
    sums = f"{copy}/{scene.segment}.sum"
    with scene.lossy.mount() as mnt:
        run(["cp", "-r", "--no-preserve=mode", mnt / "wal", copy])
        check_eq(os.path.getsize(mnt / f"wal/{scene.segment}.sum"), os.path.getsize(sums), "the size of the .sum")
    point = json.loads(read(*glob.glob(f"{copy}/.point-*")))
    check_eq(point["checksums"][point["segments"].index(scene.segment)], "-" * 32, "what makes older versions read the .sum")
    check_eq(lost_by_restore(copy), HIT, "the lost files")
    flip(sums, 12, 1)
    check_eq(lost_by_restore(copy, "--allow-data-loss"), HIT, "the lost files, with a corrupt .sum")


@pytest.mark.short
def test_a_backup_keeps_what_the_store_has_lost(scene, copy):
    shutil.copytree(scene.backup, copy)
    flip(f"{copy}/wal/{scene.segment}", 5)  # so that all of it is copied again
    protofs("backup", scene.lossy, copy, "--verify")
    with scene.lossy.mount() as mnt:
        protofs("backup", mnt, copy)
    check_eq(lost_by_restore(copy), set(), "the lost files")


@pytest.mark.short
def test_an_intact_store_fills_the_holes_of_a_backup(scene, copy):
    protofs("backup", scene.lossy, copy)
    protofs("backup", scene.intact, copy)
    check_eq(lost_by_restore(copy), set(), "the lost files")


@pytest.mark.short
def test_a_repair_takes_no_filler_from_a_backup(scene, copy):
    protofs("backup", scene.lossy, copy)
    with Store(init=False) as store:
        run(["cp", "-aT", scene.intact, store.dir])
        os.unlink(*store.parts(scene.segment))
        store.fsck("--repair", "--allow-data-loss", "--from", copy, ok=3)
        with store.mount() as mnt:
            check_eq(unreadable(mnt), HIT, "the lost files")


def test_a_backup_of_corrupt_data_names_the_remedy(scene, copy):
    with Store(init=False) as store:
        run(["cp", "-aT", scene.intact, store.dir])
        flip(store.parts(scene.segment)[0], MIB + 5)
        refused("backup", store, copy, says=["fsck --repair --allow-data-loss"])
        protofs("scrub", store, ok=1)
        check_in("--repair --from", protofs("backup", store, shutil.copytree(scene.backup, f"{copy}.whole")).err, "the warning")
        store.fsck("--repair", "--allow-data-loss", ok=3)
        protofs("backup", store, copy)
        check_eq(lost_by_restore(copy), {"f1"}, "the lost files")


def test_lost_atoms_are_zeros_only_in_wal(copy):
    with Store() as store, store.mount() as mnt, Store(init=False) as new:
        name, data = new_uuid(), frame(random_bytes(2 * MIB))
        append(mnt / f"space/{name}", data)
        protofs("backup", mnt, copy)
        flip(f"{copy}/wal/{name}", MIB)
        protofs("restore", copy, new.dir, "--allow-data-loss")
        with new.mount() as there:
            check_eq(read(there / f"wal/{name}"), data[:MIB] + bytes(MIB) + data[2 * MIB:], "the segment")
            for path in f"space/{name}", f"atoms/{name}/0":
                check_errno(errno.EIO, path, read, there / path)


@pytest.mark.parametrize("name", ["roots/current", "roots/store", "wal/{}.sum", "wal/{}"])
@pytest.mark.parametrize("fault", ["missing", "short", "unreadable"])
def test_one_fault_and_its_repair(scene, copy, name, fault):
    shutil.copytree(scene.backup, copy)
    path, wrapper = f"{copy}/{name.format(scene.segment)}", ()
    if fault == "missing":
        os.unlink(path)
    elif fault == "short":
        os.truncate(path, os.path.getsize(path) // 2)
    else:
        need("strace")
        wrapper = (*STRACE, "-o", "/dev/null", "-P", path, "-e", "inject=read,pread64:error=EIO")
    lost = set() if name != "wal/{}" else {"f2", "f3", "f4"} if fault == "short" else set(FILES)
    check_eq(lost_by_restore(copy, *(["--allow-data-loss"] if lost else []), wrapper=wrapper), lost, "the lost files")
    protofs("backup", scene.intact, copy)
    run(["diff", "-r", "--ignore-matching-lines=point_time", scene.backup, copy])


def test_a_spare_that_may_be_stale_needs_consent(scene, copy):
    shutil.copytree(scene.backup, copy)
    os.unlink(f"{copy}/roots/current")
    append(f"{copy}/wal/{scene.segment}", frame(b"newer"))
    refused("restore", copy, f"{copy}.new", says=["roots/spare", "--allow-data-loss"])


def test_a_corrupt_point_file_costs_nothing(scene, copy):
    with scene.lossy.mount() as mnt:
        os.mkdir(copy)
        run(["cp", "-r", "--no-preserve=mode", mnt / "wal", mnt / "roots", copy])
    os.truncate(*glob.glob(f"{copy}/wal/.point-*"), 100)
    refused("restore", copy, f"{copy}.new", says=[".point-", "--allow-data-loss"])
    check_eq(lost_by_restore(copy, "--allow-data-loss"), HIT, "the lost files")


def test_the_mount_tells_a_backup_of_encryption(copy):
    write(f"{copy}.passphrase", b"a long passphrase", mode=0o600)
    with Store("--cloud", f"file://{copy}.bucket", "--key-file", f"{copy}.passphrase") as store, store.mount() as mnt:
        write(mnt / "file", b"secret")
        os.rename(store.dir, f"{store.dir}.hidden")  # as in a container
        said = protofs("backup", mnt, copy).err
        os.rename(f"{store.dir}.hidden", store.dir)
    check_in("is encrypted", said, "the warning")
    os.unlink(f"{copy}/roots/encrypted")
    refused("restore", copy, f"{copy}.new", says=["--no-encrypt"])


def test_a_failed_backup_saves_the_readable_bytes_and_a_later_one_the_rest(scene, copy):
    with Store(init=False) as store:
        protofs("restore", scene.backup, store.dir)
        part, = store.parts(scene.segment)
        flip(part, MIB + 100_000)
        for _ in range(2):
            refused("backup", store, copy, says=["cannot be read now"])
        with Store(init=False) as new:
            protofs("restore", copy, new.dir, "--allow-data-loss")
            with new.mount() as mnt:
                check_eq(unreadable(mnt), {"f1"}, "the lost files")
        flip(part, MIB + 100_000)
        protofs("backup", store, copy)
    check_eq(lost_by_restore(copy), set(), "the lost files")
