"""What earlier versions have stored opens whole, can be written to, restored from a backup and cloned from its bucket.

stores/<version of the format>.tar.xz are made by lib/stored/store.py with the program of that version.
"""
import base64
import contextlib
import errno
import glob
import itertools
import json
import os
import struct

import pytest

from injection import fill_disk_at, kill_at, traced
from lib import (CHECKOUT, LONG, VIEWS, Pointer, Store, append, check, check_eq, check_errno, check_in, fail, file_names, frame,
                 is_read_only, new_uuid, protofs, put, read, remove_tree, run, sample, small_names, stats, temporary_dir, wait_for, write,
                 xxh3)
from stored.cluster import make_original
from stored.store import LOGGED, is_only_in_intent_log

ARCHIVES = sorted(glob.glob(os.path.join(CHECKOUT, "tests/e2e/stores", "*.tar.xz")))
ORIGINALS = []  # a directory for each archive


@pytest.fixture(scope="module", autouse=True)
def originals():
    """Each archive holds about 100 MB of zeros. It is extracted once, and the cases get sparse copies."""
    with temporary_dir() as base:
        for archive in ARCHIVES:
            ORIGINALS.append(f"{base}/{os.path.basename(archive)}")
            with temporary_dir() as top:
                run(["tar", "--extract", "--file", archive, "--xattrs", "--no-same-owner", "-C", top])
                run(["cp", "-a", "--sparse=always", top, ORIGINALS[-1]])
        yield


def avoid_recorded_inode(store):
    """On a machine like the one that made the archive, a copy can get the original's inode number, and pass for it."""
    if struct.pack("<Q", os.stat(store).st_ino) in read(f"{store}/superblock"):
        run(["cp", "-a", store, f"{store}.new"])
        remove_tree(store)
        os.rename(f"{store}.new", store)


def some(purpose):
    """The oldest archive, the newest, and one other. With PROTOFS_TEST_LONG, all."""
    return ORIGINALS if LONG else [ORIGINALS[0], *sample(ORIGINALS[1:-1], 1, purpose), ORIGINALS[-1]]


@contextlib.contextmanager
def unpacked(*names, of=ORIGINALS):
    """NAMES of each archive: the directory that they were unpacked into, and what must be there."""
    check(ARCHIVES, "no store of an earlier version is here")
    with contextlib.ExitStack() as stack:
        places = []
        for original in of:
            top = stack.enter_context(temporary_dir())
            run(["cp", "-a", "expected.json", *names, top], cwd=original)
            for superblock in glob.glob(f"{top}/*/superblock"):
                avoid_recorded_inode(os.path.dirname(superblock))
            for conf in glob.glob(f"{top}/*/cloud.conf"):
                write(conf, read(conf).replace(b"file:///srv", f"file://{top}".encode()))
            places.append((top, json.loads(read(f"{top}/expected.json"))))
        yield places


def check_sum(path, want):
    data = read(path)
    check_eq((len(data), xxh3(data)), (want["size"], want["xxh3"]), f"size and checksum of {path}")


def check_contents(mnt, want, roots=True):
    """All that was put in is there. ROOTS is false where only the newest one can be."""
    for pointer, atom in want["atoms"].items():
        check_sum(f"{mnt}/atoms/{pointer}", atom)
    for pointer in want.get("freed", ()):
        check_errno(errno.ENOENT, "an atom that compaction has freed", read, f"{mnt}/atoms/{pointer}")
    for segment, stream in want["segments"].items():
        check_sum(f"{mnt}/.protofs/wal/{segment}", stream)
    for name, file in want.get("ordinary", {}).items():
        check_sum(f"{mnt}/{name}", file)
    for name, note in want.get("xattrs", {}).items():
        check_eq(os.getxattr(f"{mnt}/{name}", "user.note").decode(), note, f"the attribute of {name}")
    files = {name: read(f"{mnt}/.protofs/space/{name}") for name in small_names(mnt)}
    check_eq(files, {name: base64.b64decode(text) for name, text in want["files"].items()}, "the auxiliary files")
    newest = list(want["roots"].values())[-1]
    check_eq(str(Pointer.of_json(read(f"{mnt}/.protofs/roots/current"))), newest, "roots/current")
    if roots:
        found = {name: str(Pointer.of_json(read(f"{mnt}/.protofs/roots/{name}"))) for name in os.listdir(f"{mnt}/.protofs/roots")
                 if name.isdigit()}
        check_eq(found, want["roots"], "the roots")


def check_writable(mnt):
    """Atoms, roots, auxiliary files and client segments all accept writes."""
    pointer = put(mnt, b"written by a later version")
    protofs("root", mnt, "set", pointer)
    write(f"{mnt}/.protofs/space/settings", b"colour = green\n", sync=True)
    append(f"{mnt}/.protofs/space/{new_uuid()}", frame(b"new"))
    mnt.remount()
    check_eq(read(f"{mnt}/atoms/{pointer}"), b"written by a later version", "the new atom")
    check_eq(read(f"{mnt}/.protofs/space/settings"), b"colour = green\n", "the auxiliary file that was changed")
    check_eq(Pointer.of_json(read(f"{mnt}/.protofs/roots/current")), pointer, "the new root")


def appended(mnt, want):
    """A client segment accepts appends where the earlier version stopped."""
    for segment, stream in want["segments"].items():
        path = f"{mnt}/.protofs/space/{segment}"
        if os.path.exists(path) and os.stat(path).st_mode & 0o200:
            append(path, frame(b"more"))
            check_eq(read(f"{mnt}/.protofs/wal/{segment}")[stream["size"]:], frame(b"more"), "what was appended")
            return
    fail("no segment can be appended to")


def test_a_store_is_read_and_written_to():
    for name in ("stopped", "killed"):
        with unpacked(name, f"{name}.cloud") as places:
            for top, expected in places:
                with Store(init=False, at=f"{top}/{name}") as store:
                    # A copied store that has a remote is read-only until it is mounted with take_over.
                    with store.mount() as mnt:
                        check(is_read_only(mnt), f"the copy of {name} can be written to beside its original")
                        check_in("take_over", mnt.output(), "what the mount says")
                        check_contents(mnt, expected[name])
                    with store.mount("take_over", "upload_interval=100ms") as mnt:
                        check_contents(mnt, expected[name])
                        appended(mnt, expected[name])
                        check_writable(mnt)
                        protofs("umount", mnt, "--flush")
                        mnt.daemon.wait()
                        mnt.ended()
                    store.fsck("--deep", "--cloud")


def test_version_7_has_left_a_compaction_an_intent_log_and_undo_snapshots():
    """The other cases would also pass without them."""
    top = next(original for original in ORIGINALS if original.endswith("/7.tar.xz"))
    expected = json.loads(read(f"{top}/expected.json"))
    check(is_only_in_intent_log(f"{top}/killed") and LOGGED in expected["killed"]["ordinary"], "the intent log holds no file")
    for name in "killed/segments", "killed.cloud/wal", "stopped.cloud/wal", "backup/wal":
        want = "killed" if name.startswith("killed") else "stopped"
        origin = Pointer.parse(expected[want]["freed"][0]).segment
        key = xxh3(bytes.fromhex(origin.replace("-", "")))[:8]  # the UUID of a remnant begins with it
        names = [os.path.basename(path) for path in glob.glob(f"{top}/{name}/**", recursive=True)]
        check(any(one.startswith(key) for one in names), f"{name} has no remnant")
        check(name.endswith(".cloud/wal") or origin not in names, f"{name} has the origin")  # a bucket keeps it for its history
    with temporary_dir() as copy:
        for name in "killed", "stopped":
            run(["cp", "-a", name, f"{name}.cloud", copy], cwd=top)
            write(f"{copy}/{name}/cloud.conf", read(f"{top}/{name}/cloud.conf").replace(b"file:///srv", f"file://{copy}".encode()))
            listed = {one["name"] for one in json.loads(protofs("snapshot", "list", f"{copy}/{name}", "--json").out)}
            check(set() < expected[name]["undo"].keys() <= listed, f"{name} has no undo snapshot")
        with Store(init=False, at=f"{copy}/stopped") as store, store.mount() as mnt:  # with undo=no, it never expires
            for snapshot, files in expected["stopped"]["undo"].items():
                check_sum(f"{mnt}/.protofs/snap/{snapshot}/undone", files["undone"])


def test_a_backup_is_restored():
    with unpacked("backup") as places:
        for top, expected in places:
            with Store(init=False) as store:
                protofs("restore", f"{top}/backup", store.dir)
                with store.mount() as mnt:
                    check_contents(mnt, expected["stopped"], roots=False)
                    check_writable(mnt)


@pytest.mark.short
def test_a_read_only_mount_leaves_the_store_to_the_earlier_version():
    with unpacked("stopped", "stopped.cloud", of=some("read-only")) as places:
        for top, expected in places:
            with Store(init=False, at=f"{top}/stopped") as store:
                before = store.segments(), read(store / "superblock")
                with store.mount("ro") as mnt:
                    check_contents(mnt, expected["stopped"])
                check_eq((store.segments(), read(store / "superblock")), before, "the segments and the superblock")


@pytest.mark.parametrize("fault", [kill_at, fill_disk_at])
@pytest.mark.parametrize("archive", range(len(ARCHIVES)), ids=[os.path.basename(archive) for archive in ARCHIVES])
def test_an_upgrade_survives_a_fault_at_each_step(archive, fault, monkeypatch):
    """With PROTOFS_TEST_LONG, at every call that changes a file, and otherwise at two of them."""
    @contextlib.contextmanager
    def crashed():
        with unpacked("killed", "killed.cloud", of=[ORIGINALS[archive]]) as ((top, expected),):
            make_original(f"{top}/killed")
            yield top, expected["killed"]

    monkeypatch.setenv("PROTOFS_DISK_PATH", "buffered")  # so that strace sees the writes
    command = "config", "set", "killed", "quota=1T"
    with crashed() as (top, _):
        calls = traced(top, "/^(mkdir|rename|unlink|pwrite|f(data)?sync|fallocate|ftruncate)", command)
        check_eq(read(f"{top}/killed/superblock")[8], 9, "the format after the command")
    for call in calls if LONG else sample(calls, 2, f"{archive} {fault.__name__}"):
        print("the fault is at", call)
        with crashed() as (top, want), Store(init=False, at=f"{top}/killed") as store:
            fault(top, command, *call)
            with store.mount() as mnt:
                check_contents(mnt, want)
                check_eq(stats(mnt)["format"], 9, "the format")
                write(mnt / "space/settings", b"", sync=True)
            store.fsck("--deep")


def properties(where):
    rows = json.loads(protofs("config", "get", where, "--json").out)
    return {name: (row["value"], row["source"]) for name, row in rows.items()}


@pytest.mark.short
def test_the_first_writable_mount_stores_the_names_of_records_and_changes_no_property():
    with unpacked("stopped", "stopped.cloud", of=some("first mount")) as places:
        for top, expected in places:
            with Store(init=False, at=f"{top}/stopped") as store:
                before = properties(store)
                with store.mount("take_over") as mnt:
                    write(mnt / "atoms/by-name/ada.json", b"{}", sync=True)
                    mnt.kill9()
                    mnt.start()
                    check_eq(read(mnt / "atoms/by-name/ada.json"), b"{}", "the record")
                    check_contents(mnt, expected["stopped"])
                    check_eq(properties(mnt), before, "the settings")
                    check(os.path.isdir(f"{mnt}/space") and not os.path.islink(f"{mnt}/wal"), "the views have left the top")
                    check_eq(VIEWS & set(os.listdir(mnt)), set(), "views that a copy would take")
                    protofs("flush", mnt)


@pytest.mark.parametrize("tool", ["cp -aT {} {}", "rsync -a {}/ {}", "rsync -a --delete {}/ {}"])
def test_a_nightly_copy_that_is_updated_across_the_upgrade_is_restored(tool):
    with unpacked("stopped", "stopped.cloud", of=ORIGINALS[-1:]) as ((top, expected),):
        with Store(init=False, at=f"{top}/stopped") as store, Store(init=False) as restored:
            copy = f"{top}/copy"
            with store.mount("ro") as mnt:  # the earlier version listed these views, and not .protofs
                views = [f"{mnt}/{view}" for view in ("atoms", "roots", "space", "wal")]
                run(["rsync", "-a", "--exclude=/.protofs", f"{mnt}/", *views, copy])
            with store.mount("take_over", "force_owner") as mnt:  # root has made the archive
                write(mnt / "atoms/by-name/ada.json", b"{}")
                write(mnt / "newer", b"than the log in the copy")
                run(tool.format(mnt, copy).split())
                files = file_names(mnt)
            protofs("restore", copy, restored)
            with restored.mount() as mnt:
                check_eq((file_names(mnt), read(mnt / "atoms/by-name/ada.json")), (files, b"{}"), "the files and the record")
                for pointer, atom in expected["stopped"]["atoms"].items():
                    check_sum(mnt / f"atoms/{pointer}", atom)


def test_a_mount_whose_copies_have_wal_keeps_listing_its_replacement():
    """Otherwise, once the atoms are gone, a restore of a copy would take the stale wal/."""
    with unpacked("stopped", "stopped.cloud", of=ORIGINALS[-1:]) as ((top, _),), Store(init=False, at=f"{top}/stopped") as store:
        with store.mount("take_over"):
            check_eq(read(store / "superblock")[16] & 2, 0, "the flag that hides empty views")


def test_a_bucket_is_cloned():
    with unpacked("clone", "stopped.cloud") as places:
        for top, expected in places:
            with Store(init=False, at=f"{top}/clone") as store, store.mount() as mnt:
                check_contents(mnt, expected["stopped"], roots=False)  # a clone that the earlier version has made
            with Store(init=False) as store:
                protofs("clone", f"file://{top}/stopped.cloud", store.dir, "--take-over")
                with store.mount() as mnt:
                    check_contents(mnt, expected["stopped"], roots=False)
                    check_writable(mnt)


def test_a_clone_that_was_mounted_without_its_bucket_gets_its_small_files():
    with unpacked("stopped.cloud", of=some("without a bucket")) as places:
        for top, expected in places:
            bucket = f"{top}/stopped.cloud"
            with Store(init=False) as store:
                protofs("clone", f"file://{bucket}", store.dir)
                os.rename(bucket, f"{top}/away")
                with store.mount() as mnt:
                    check_errno(errno.EIO, "a listing of space/", os.listdir, mnt / "space")
                    os.rename(f"{top}/away", bucket)
                    wait_for(lambda: "the bucket is reachable again" in mnt.daemon.output(), "the line in the log")
                    check_contents(mnt, expected["stopped"], roots=False)


def test_a_store_a_bucket_and_a_backup_are_exported():
    sources = {"killed": "killed", "stopped.cloud": "stopped", "backup": "stopped"}
    with unpacked(*sources, "killed.cloud", of=some("export")) as places:
        for (top, expected), (source, name) in itertools.product(places, sources.items()):
            want, out = expected[name], f"{top}/{source}.out"
            protofs("export", f"{top}/{source}", "--to", out)
            for path, file in want.get("ordinary", {}).items():
                if not path.startswith("snap/"):
                    check_sum(f"{out}/{path}", file)
            for pointer, atom in want["atoms"].items():
                segment, offset = Pointer.parse(pointer)
                payload = read(f"{out}/space/{segment}")[offset + len(frame(b"")):][:atom["size"]]
                check_eq(xxh3(payload), atom["xxh3"], f"the atom {pointer}")
            check_eq(str(Pointer.of_json(read(f"{out}/space/space_root"))), list(want["roots"].values())[-1], "the root")
            for path, text in want["files"].items():
                check_eq(read(f"{out}/space/{path}"), base64.b64decode(text), f"the auxiliary file {path}")
