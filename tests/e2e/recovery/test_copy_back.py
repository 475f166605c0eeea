"""A copy of .protofs/data goes back in any order, and one that is incomplete or corrupt is reported and not published."""
import collections
import contextlib
import errno
import json
import os
import re
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from backup_tools import UNPRIVILEGED
from cluster_lib import Cluster
from file_bucket import cloned, clouded
from lib import (LONG, MIB, PROTOFS, Pointer, Store, acl, append, check, check_eq, check_errno, check_in, errors_text, flip, frame, need,
                 new_uuid, protofs, publish, put, random_bytes, read, read_text, refused, rng, run, sample, temporary_dir, write)

DATA = ".protofs/data"
# COPY has two nights, as cp leaves them. FIRST and LAST have one each.
Scene = collections.namedtuple("Scene", "copy first last atoms names client old_root root")


def copy(source, target):
    run(["cp", "-aT", source, target])


def pointer_of(mnt, name):
    return Pointer.parse(os.readlink(mnt / f"atoms/in/{name}")[3:])


@pytest.fixture(scope="module")
def scene():
    with Store() as store:
        base, atoms, names, client, roots, length = Path(store.base), {}, {}, new_uuid(), [], 0
        with store.mount() as mnt:
            for night in "first", "last":
                for i, size in enumerate((1, 100, 70_000, 5 * MIB if night == "first" else 9, 30, 4096)):
                    data = random_bytes(size)
                    write(mnt / f"atoms/in/{night}{i}", data)
                    names[f"{night}{i}"] = pointer_of(mnt, f"{night}{i}")
                    atoms[names[f"{night}{i}"]] = data
                for size in 10, 0, 3 * MIB, 1_300_000, 20:
                    pointer = Pointer(client, length)
                    atoms[pointer] = random_bytes(size)
                    append(mnt / f"space/{client}", frame(atoms[pointer]))
                    length += len(frame(atoms[pointer]))
                publish(mnt, pointer)
                roots.append(pointer)
                copy(mnt, base / "copy")
                copy(mnt, base / night)
        yield Scene(base / "copy", base / "first", base / "last", atoms, names, client, *roots)


@pytest.fixture
def mnt():
    with Store() as store:
        with store.mount() as mounted:
            yield mounted
        store.fsck()


@pytest.fixture
def spoilt(scene):
    """A copy of the last night, for the case to damage."""
    with temporary_dir() as top:
        copy(scene.last, top)
        yield Path(top)


def root_of(mnt):
    return Pointer.of_json(read(mnt / "space/space_root")) if os.path.exists(mnt / "space/space_root") else None


def problem(mnt):
    reasons = json.loads(protofs("status", mnt, "--json", ok=None).out)["health"]["reasons"]
    return next((each["cause"] for each in reasons if each["reason"] == "copy_incomplete"), None)


def check_whole(scene, mnt, lost=()):
    check_eq((problem(mnt), root_of(mnt)), (None, scene.root), "the problem and the root")
    check_eq({name: pointer_of(mnt, name) for name in os.listdir(mnt / "atoms/in")}, scene.names, "the names")
    for pointer, data in scene.atoms.items():
        if pointer in lost:
            check_errno(errno.EIO, f"the lost atom {pointer}", read, mnt / f"atoms/{pointer}")
        else:
            check_eq(read(mnt / f"atoms/{pointer}"), data, f"the atom {pointer}")


@contextlib.contextmanager
def restored(source, *options):
    with Store(init=False) as store:
        protofs("restore", source, store.dir, *options)
        with store.mount() as mounted:
            yield mounted
        store.fsck()


def rot(path, offset):
    """As a bad disk does, it leaves the time."""
    before = os.stat(path)
    flip(path, offset)
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


def files_of(top):
    return sorted(path.relative_to(top) for path in (top / DATA).rglob("*") if not path.is_dir())


def put_back(top, mnt, path):
    os.makedirs(mnt / str(path.parent), exist_ok=True)
    shutil.copy2(top / path, mnt / str(path), follow_symlinks=False)


@pytest.mark.short
def test_an_earlier_night_can_be_created_after_a_later_one(scene, mnt):
    """cp uses O_EXCL in a directory that it has made."""
    copy(scene.last, mnt)
    for path in set(files_of(scene.first)) - set(files_of(scene.last)):
        write(mnt / str(path), read(scene.first / path), flags=os.O_WRONLY | os.O_CREAT | os.O_EXCL)
    check_whole(scene, mnt)


@pytest.mark.short
def test_a_copy_without_its_records_is_incomplete(scene, mnt):
    run(["rsync", "-r", "--exclude", "last2", f"{scene.last}/", mnt])
    check_eq(root_of(mnt), None, "the root")
    check_in("records/last2 is missing", problem(mnt), "the problem")
    check_in(".point-", run(["cp", "-a", mnt, f"{mnt.store.base}/backup"], ok=1).err, "a backup meanwhile")
    protofs("backup", mnt, f"{mnt.store.base}/log", ok=1)
    for command, *rest in ["fsck"], ["restore", f"{mnt.store.base}/new"], ["export", "--to", f"{mnt.store.base}/files"]:
        check_in("only partly restored", protofs(command, f"{mnt.store.base}/log", *rest, ok=1).err, command)
    with restored(f"{mnt.store.base}/log", "--allow-data-loss") as again:
        check(problem(again), "its restore is incomplete too")
    copy(scene.last, mnt)
    check_whole(scene, mnt)


def test_tar_sets_modes_as_acls_without_warnings(scene, spoilt):
    with Store() as store, store.mount("allow_other") as mnt:
        archive = f"{store.base}/copy.tar"
        os.chmod(spoilt / DATA, 0o700)
        run(["tar", "-cf", archive, "--acls", "-C", spoilt, "."])
        check_eq(run(["tar", "-xpf", archive, "--acls", "--warning=no-timestamp", "-C", mnt]).err, "", "the warnings")
        check_eq(os.stat(mnt / DATA).st_mode & 0o777, 0o700, "the mode")
        check_errno(errno.ENOTSUP, "an ACL that names a user", os.setxattr,
                    mnt / DATA, "system.posix_acl_access", acl(7, 0, 5, 0, [(1, 5)]))
        check_whole(scene, mnt)


@pytest.mark.parametrize("order", ["sorted", "reversed", "shuffled", "parallel"])
def test_any_order_gives_the_newest_state(scene, mnt, order):
    files = files_of(scene.copy)
    if order != "sorted":
        files = files[::-1] if order == "reversed" else rng.sample(files, len(files))
    with ThreadPoolExecutor(4 if order == "parallel" else 1) as pool:
        list(pool.map(lambda path: put_back(scene.copy, mnt, path), files))
    check_whole(scene, mnt)
    for path in files:
        check_eq(read(mnt / str(path)), read(scene.copy / path), f"{path} after the import")
    mnt.remount()
    check_whole(scene, mnt)
    run(["diff", "-r", "--no-dereference", "--exclude", ".point-*", scene.last, mnt])


def test_a_crash_is_reported_until_the_copy_is_repeated(scene, mnt):
    files = files_of(scene.last)
    for path in rng.sample(files, len(files) - 2):
        put_back(scene.last, mnt, path)
    write(mnt / ".ctl/sync", b"1")
    mnt.kill9()
    mnt.start()
    check(problem(mnt), "the restore is incomplete")
    refused("gc", mnt, "--atoms", says=["partly restored"])
    mnt.umount()
    refused("gc", mnt.store, "--atoms", says=["partly restored"])
    check(problem(mnt.store), "also without a mount")
    mnt.start()
    run(["rsync", "-a", f"{scene.last}/", mnt])
    check_whole(scene, mnt)


FAULTS = {"missing": os.unlink, "flipped": lambda path: flip(path, 12), "short": lambda path: os.truncate(path, 16)}


@pytest.mark.parametrize("victim, fault", [(victim, fault) for victim in (".point-*", ".log/*/*.pack", ".log/*/*.index", "records/first1")
                                           for fault in sample(list(FAULTS), len(FAULTS) if LONG else 1, victim)])
def test_a_bad_file_is_named_and_no_root_is_published(scene, spoilt, mnt, victim, fault):
    path = min((spoilt / DATA).glob(victim))
    FAULTS[fault](path)
    named = ".point-" if victim == ".point-*" else victim if victim.startswith("records") else path.parent.name
    if victim.endswith(".index") and fault != "missing":
        named = "index"
    check_in(named, protofs("fsck", spoilt, ok=1).err, "the check of the copy")
    copy(spoilt, mnt)
    check_eq(root_of(mnt), None, "the root")
    check_in(named, problem(mnt), "the problem")
    put_back(scene.last, mnt, path.relative_to(spoilt))
    check_whole(scene, mnt)


def test_an_accepted_loss_costs_only_its_atoms_also_in_the_next_copy(scene, spoilt, mnt):
    rot(spoilt / DATA / "records/first1", 3)
    os.unlink(sorted((spoilt / DATA).glob(".log/*/*.pack"))[1])
    lost = [scene.names["first1"], *(pointer for pointer, data in scene.atoms.items() if pointer.segment == scene.client
                                     and pointer.offset < 8 * MIB and pointer.offset + len(frame(data)) > 4 * MIB)]
    with restored(spoilt, "--allow-data-loss") as new, temporary_dir() as again:
        check_whole(scene, new, lost)
        write(new / ".ctl/allow-data-loss", b"restore")
        copy(new, again)
        check_in("already lost", protofs("fsck", again).err, "the check of the next copy")
    copy(spoilt, mnt)
    check_in("copy: ", read_text(mnt / ".ctl/allow-data-loss"), "the decisions")
    write(mnt / ".ctl/allow-data-loss", b"copy\n")
    check_whole(scene, mnt, lost)
    mnt.remount()
    check_whole(scene, mnt, lost)
    with Store() as second, Store(init=False) as clone:
        url = f"file://{second.base}/bucket"
        with second.mount(f"cloud={url}") as again:
            copy(mnt, again)
            check_whole(scene, again, lost)
            protofs("flush", again)
        protofs("clone", url, clone.dir)
        with clone.mount() as again:
            check_whole(scene, again, lost)


def accept_a_corrupt_record(spoilt, mnt, *wait):
    """The records before it have left this disk by then."""
    rot(spoilt / DATA / "records/last1", 3)
    copy(spoilt, mnt)
    run(wait)
    write(mnt / ".ctl/allow-data-loss", b"copy\n")
    run(wait)


def test_a_corrupt_record_costs_only_itself_in_a_bucket(scene, spoilt):
    with clouded() as store:
        with store.mount() as mnt:
            accept_a_corrupt_record(spoilt, mnt, PROTOFS, "flush", mnt)
        protofs("fsck", store, "--cloud", "--deep")
        with cloned(store) as clone, clone.mount() as mnt:
            check_whole(scene, mnt, [scene.names["last1"]])


def test_an_interrupted_night_gives_the_one_before(scene, mnt):
    put_back(scene.last, mnt, next(scene.last.glob(f"{DATA}/.point-*")).relative_to(scene.last))
    copy(scene.first, mnt)
    check_eq(root_of(mnt), scene.old_root, "the root")
    check_in("lacks the file", problem(mnt), "the problem")
    write(mnt / ".ctl/allow-data-loss", b"discard-copy\n")
    check_eq(problem(mnt), None, "the problem")
    mnt.remount()
    check_eq((problem(mnt), root_of(mnt)), (None, scene.old_root), "after a remount")


def test_a_filesystem_with_atoms_refuses_a_copy(scene, mnt):
    write(mnt / "atoms/in/first1", b"own")
    check_in("not permitted", run(["cp", "-aT", scene.first, mnt], ok=1).err, "cp's errors")
    check_in("restore a backup into a new filesystem", errors_text(mnt), "the advice")
    check_eq((problem(mnt), os.listdir(mnt / "atoms/in"), read(mnt / "atoms/in/first1")), (None, ["first1"], b"own"), "the filesystem")


def test_a_root_that_a_program_publishes_during_a_restore_is_kept(scene, mnt):
    put_back(scene.first, mnt, next(scene.first.glob(f"{DATA}/.point-*")).relative_to(scene.first))
    own = put(mnt, b"own")
    publish(mnt, own)
    copy(scene.first, mnt)
    check_in(str(scene.old_root), problem(mnt), "the problem")
    check_in(str(scene.old_root), errors_text(mnt), ".ctl/errors")
    mnt.remount()
    check_errno(errno.EEXIST, "accepting a loss", write, mnt / ".ctl/allow-data-loss", b"copy")
    check_in("discard-copy", problem(mnt), "the problem after a remount")
    write(mnt / ".ctl/allow-data-loss", b"discard-copy")
    check_eq((problem(mnt), root_of(mnt)), (None, own), "the problem and the root")


def test_a_restore_changes_no_bytes_that_have_arrived(scene, mnt):
    copy(scene.first, mnt)
    for atom in mnt / f"{DATA}/atoms/{scene.names['first1']}", mnt / f"{DATA}/records/first1":
        write(atom, scene.atoms[scene.names["first1"]], flags=os.O_WRONLY)
        check_errno(errno.EPERM, "other bytes", write, atom, bytes(100), os.O_WRONLY)
        write(f"{atom}.tmp", bytes(100))
        check_errno(errno.EPERM, "other bytes by a rename", os.rename, f"{atom}.tmp", atom)
        check_eq(read(atom), scene.atoms[scene.names["first1"]], "the atom")
    append(mnt / f"space/{scene.client}", frame(b"diverges"))
    run(["cp", "-aT", scene.last, mnt], ok=1)
    check_in("other bytes", problem(mnt), "the problem")


def test_a_restore_goes_on_once_the_quota_allows(scene, mnt):
    protofs("config", "set", mnt, "quota=6M")
    check_in("quota", run(["cp", "-aT", scene.last, mnt], ok=1).err, "cp's errors")
    check(problem(mnt) and not root_of(mnt), "the restore is incomplete")
    protofs("config", "set", mnt, "quota=1G")
    copy(scene.last, mnt)
    check_whole(scene, mnt)


def test_a_torn_last_atom_is_copied_too(scene, mnt):
    segment = scene.names["first0"].segment
    copy(scene.first, mnt)
    append(mnt / f"space/{segment}", frame(bytes(5 * MIB))[:-1])
    with Store() as second, second.mount() as again:
        copy(mnt, again)
        check_eq((problem(again), read(again / f"wal/{segment}")), (None, read(mnt / f"wal/{segment}")), "the segment")


@pytest.mark.short
def test_incremental_tar_has_the_new_atoms(mnt):
    with Store() as store, store.mount() as source:
        for night in "1", "2":
            write(source / f"atoms/in/{night}", night.encode())
            run(["tar", "-g", f"{store.base}/state", "-cf", f"{store.base}/{night}.tar", "-C", source, "."])
            run(["tar", "-xf", f"{store.base}/{night}.tar", "-C", mnt])
            check_eq((problem(mnt), read(mnt / f"atoms/in/{night}")), (None, night.encode()), "the record")


def test_unzip_restores_the_names_also_over_existing_ones(scene, mnt):
    need("zip")
    need("unzip")
    archive = f"{mnt.store.base}/backup.zip"
    run(["zip", "-qry0", archive, "."], cwd=scene.last)
    for _ in range(2):
        run(["unzip", "-qo", archive, "-x", "atoms", "-d", mnt])
        check_whole(scene, mnt)


@pytest.mark.short
def test_a_collection_does_not_disturb_a_copy(scene, mnt):
    copy(scene.first, mnt)
    publish(mnt, put(mnt, b"later"))
    protofs("prune", mnt, "--keep-roots", "1", "--yes")
    point = min(name for name in os.listdir(mnt / DATA) if name.startswith(".point-"))
    check_in(scene.client, read_text(mnt / f"{DATA}/{point}"), "the point")
    protofs("gc", mnt, "--atoms", "--force")
    check(scene.client not in os.listdir(mnt / "space"), "the segment is collected")
    packs = f"{DATA}/.log/{scene.client}"
    check_eq({name: read(mnt / f"{packs}/{name}") for name in os.listdir(mnt / packs)},
             {path.name: read(path) for path in (scene.first / packs).iterdir()}, "its packs")


def test_a_restored_cluster_survives_its_leader(scene, spoilt):
    with Cluster(3, patient=True) as cluster:
        leader = cluster.leader()
        accept_a_corrupt_record(spoilt, leader, "sync", leader)
        leader.kill9()
        check_whole(scene, cluster.leader(), [scene.names["last1"]])


def stored_copy(release, target, ok=0):
    return run(["tar", "-xf", Path(__file__).parent.parent / f"stores/copies/{release}.tar.xz", "-C", target], ok=ok)


@pytest.mark.parametrize("release", [5, 6, 7, 8])
def test_the_stored_copy_of_a_release_is_restored(release):
    with temporary_dir() as top, temporary_dir() as files:
        stored_copy(release, top)
        protofs("fsck", top)
        protofs("export", top, "--to", files)
        check_in("ada", read_text(f"{files}/atoms/in/ada.json"), "the exported record")
        with restored(top) as new:
            paths = "hello.txt", "space/notes", f"atoms/{root_of(new)}", f"atoms/{pointer_of(new, 'ada.json')}.d/name"
            check_eq([read_text(new / path).strip() for path in paths], ["hi", "aux", "root", "ada"], "the contents")
            check_eq(f"../{pointer_of(new, 'ada.json')}", os.readlink(f"{top}/{DATA}/atoms/in/ada.json"), "the pointer")
        os.unlink(f"{top}/{DATA}/atoms/in/ada.json")
        check_in("lacks 1 of", protofs("fsck", top, ok=1).err, "the missing name")


def test_a_mount_refuses_the_copy_of_an_earlier_release(mnt):
    check_in("not permitted", stored_copy(8, mnt, ok=2).err, "tar's errors")
    check_in("`protofs restore`", problem(mnt), "the problem")
    check_errno(errno.ENOTSUP, "accepting a loss", write, mnt / ".ctl/allow-data-loss", b"copy")


def test_cp_over_the_copy_of_an_earlier_release_writes_through_no_link():
    with temporary_dir() as top:
        stored_copy(8, top)
        old = read(f"{top}/{DATA}/atoms/in/ada.json")
        with restored(top) as mnt:
            write(mnt / "atoms/by-name/ada.json", b"{}")
            copy(mnt, top)
        check_eq(read(f"{top}/{DATA}/atoms/in/ada.json"), old, "the earlier atom")
        with restored(top) as new:
            check_eq(read(new / "atoms/in/ada.json"), b"{}", "the record of the newest point")


def test_a_stray_file_is_refused(mnt):
    check_errno(errno.EPERM, "a file", write, mnt / f"{DATA}/notes", b"")
    check_errno(errno.EPERM, "a directory", os.mkdir, mnt / f"{DATA}/atoms/notes")


def test_a_record_of_another_backup_is_reported_until_rsync_replaces_it(scene, spoilt, mnt):
    write(spoilt / DATA / "records/last2", b"other")
    copy(spoilt, mnt)
    check_in("records/last2 is corrupt or from another backup", problem(mnt), "the problem")
    run(["rsync", "-a", f"{scene.last}/{DATA}/records/", mnt / f"{DATA}/records"])
    check_whole(scene, mnt)


def test_one_missing_record_is_reported_until_it_is_given_up(scene, spoilt, mnt):
    os.rename(spoilt / DATA / "records/last2", spoilt / DATA / "records/no substitute")
    for command in ["fsck", spoilt], ["restore", spoilt, f"{mnt.store.base}/new"], ["export", spoilt, "--to", f"{mnt.store.base}/files"]:
        check_in("records/last2 is missing", protofs(*command, ok=1).err, command[0])
    copy(spoilt, mnt)
    check_eq(root_of(mnt), None, "the root")
    check_in("records/last2 is missing", problem(mnt), "the problem")
    write(mnt / ".ctl/allow-data-loss", b"copy")
    check_whole(scene, mnt, [scene.names["last2"]])


@pytest.mark.parametrize("first", ["records/first1", ".log/*/*.index"])
def test_a_lone_file_is_an_incomplete_copy(scene, mnt, first):
    put_back(scene.last, mnt, min((scene.last / DATA).glob(first)).relative_to(scene.last))
    mnt.remount()
    check(problem(mnt), "the restore is incomplete")
    copy(scene.last, mnt)
    check_whole(scene, mnt)


def test_a_process_that_lists_twice_sees_the_point_that_it_copies():
    with Store() as store, store.mount() as mnt:
        write(mnt / "atoms/in/a", b"a")
        point = next(name for name in os.listdir(mnt / DATA) if name.startswith(".point-"))
        os.unlink(mnt / "atoms/by-name/a")
        check(point not in os.listdir(mnt / DATA), "the second listing has a new point")
        check_in(r" a\n", read_text(mnt / f"{DATA}/{point}"), "the first point")
        check_eq(os.listdir(mnt / f"{DATA}/records"), ["a"], "its records")


@contextlib.contextmanager
def restored_with_ordered_uuid(first_atom):
    """A restored store, and its root in a client's segment whose UUID looks like one of the tree's."""
    root = Pointer("01890a5d-ac96-774b-bcce-b302099a8057", len(frame(first_atom)))
    with Store() as first, Store(init=False) as second:
        with first.mount() as source:
            write(source / "file", b"in segments of the tree" * 50_000)
            append(source / f"space/{root.segment}", frame(first_atom) + frame(b"root"))
            publish(source, root)
        protofs("backup", first, f"{first.base}/backup")
        protofs("restore", f"{first.base}/backup", second.dir)
        with second.mount() as source:
            write(source / "later", b"in a log of its own")
        yield second, root


@pytest.mark.parametrize("first_atom", [b"first", b""])
def test_a_restored_client_segment_with_an_ordered_uuid_is_copied(mnt, first_atom):
    with restored_with_ordered_uuid(first_atom) as (store, root), store.mount() as source:
        copy(source, mnt)
    check_eq((root_of(mnt), os.listdir(mnt / f"{DATA}/.log")), (root, [root.segment]), "the root and the segments")


def test_a_corrupt_restored_segment_fails_the_copy_only_if_it_may_hold_atoms():
    with restored_with_ordered_uuid(random_bytes(200_000)) as (store, root):
        flip(next(part for segment in store.segments() for part in store.parts(segment) if b"of the tree" in read(part)), 0)
        with store.mount() as source:
            copy(source / DATA, f"{store.base}/whole")
        flip(store.parts(root.segment)[0], 0)
        with store.mount() as source:
            check_in("Input/output error", run(["cp", "-aT", source / DATA, f"{store.base}/failed"], ok=1).err, "the error")


def test_one_process_may_list_and_another_read(mnt):
    with Store() as store, store.mount() as source:
        write(source / "atoms/in/state", b"old")
        paths = "\n".join(os.path.relpath(f"{top}/{name}", source) for top, _, names in os.walk(source) for name in names)
        write(source / "atoms/in/next", b"new")
        os.rename(source / "atoms/in/next", source / "atoms/in/state")
        run(["tar", "-cf", f"{store.base}/tar", "-C", source, "-T", "-"], input=paths)
        run(["tar", "-xf", f"{store.base}/tar", "-C", mnt])
    check_eq(read(mnt / "atoms/in/state"), b"old", "the record")


# ---- Without a mount. test_backup_matrix.py has more kinds of damage ----

@pytest.mark.short
def test_a_restored_store_gives_the_same_copy(scene):
    check_in("not checked: ordinary files", protofs("fsck", scene.copy).out, "the limits of fsck")
    with restored(scene.copy) as mnt:
        check_whole(scene, mnt)
        run(["diff", "-r", "--no-dereference", "--exclude", ".point-*", scene.last, mnt])


def test_restore_names_the_night_before_an_interrupted_one(scene):
    with temporary_dir() as top:
        copy(scene.first, top)
        shutil.copy(next(scene.last.glob(f"{DATA}/.point-*")), f"{top}/{DATA}")
        for options in re.search(r"--at \S+", protofs("fsck", top, ok=1).err)[0].split(), ["--allow-data-loss"]:
            with restored(top, *options) as mnt:
                check_eq(root_of(mnt), scene.old_root, f"the root with {options}")


def test_an_older_point_does_not_pass_for_the_newest(scene, spoilt):
    os.unlink(next(spoilt.glob(f"{DATA}/.point-*")))
    copy(scene.first, spoilt)
    check_in("last point file is missing", protofs("fsck", spoilt, ok=1).err, "the problem")
    with restored(spoilt, "--allow-data-loss") as mnt:
        check_eq(root_of(mnt), scene.old_root, "the root")
        check_eq({name: read(mnt / f"atoms/in/{name}") for name in os.listdir(mnt / "atoms/in")},
                 {name: scene.atoms[pointer] for name, pointer in scene.names.items()}, "the records")


@pytest.mark.parametrize("offset, neighbours", [(0, "first5 last0"), (0xffffff, "first5 last0 last2")])
def test_a_corrupt_offset_in_an_index_costs_only_its_neighbours(scene, spoilt, offset, neighbours):
    index = max((spoilt / DATA).glob(".log/*/*.index"))  # from first4 on
    entries = read(index)
    write(index, entries[:24] + offset.to_bytes(3, "little") + entries[27:])
    lost = set(re.findall(r"cannot restore 'atoms/in/(\w+)'", protofs("fsck", spoilt, ok=1).err))
    check_eq(lost, {"last1", *neighbours.split()}, "the lost records")
    with restored(spoilt, "--allow-data-loss") as mnt:
        check_eq({name for name, pointer in scene.names.items() if pointer_of(mnt, name) != pointer}, lost, "those with a new pointer")
        for name, pointer in scene.names.items():
            check_eq(read(mnt / f"atoms/in/{name}"), scene.atoms[pointer], name)


def test_an_unreadable_file_makes_a_copy_incomplete(spoilt):
    need("setpriv")
    write(spoilt / "secret", b"data", mode=0)
    with temporary_dir() as top:
        for command in ["fsck", spoilt], ["restore", spoilt, f"{top}/store"], ["export", spoilt, "--to", f"{top}/files"]:
            check_in("cannot read 'secret'", run([*UNPRIVILEGED, PROTOFS, *command], ok=1).err, command[0])
