"""What gc, backup, restore and export do with the names of records."""
import concurrent.futures
import errno
import json
import os
import re
import tarfile

import pytest

from lib import (Pointer, Store, add_dangling_name, append, check_errno, errors_text, frame, new_uuid, protofs, put, random_bytes, read,
                 read_text, refused, run, shell, write)
from protobase_lib import Clients, names as databases

ADA = b'{"name": "Ada"}'


def mount_of(path, *options):
    store = Store(init=False)
    store.base, store.dir = os.path.dirname(path), path
    return store.mount(*options)


def names(mnt, name=""):
    return mnt / f".protofs/atoms/in/{name}"


def record(mnt, name):
    return mnt / f".protofs/atoms/by-name/{name}"


def gc(where, *args):
    return json.loads(protofs("gc", where, "--atoms", "--json", *args).out)


@pytest.mark.short
def test_the_python_package_finds_the_unlisted_views():
    with Store() as store, store.mount() as mnt:
        Clients(store, mnt)
        assert os.listdir(mnt) == [".protofs", "atoms"] and databases("ls", mnt).out == "db/\n"


# ---- Garbage collection ----

def test_gc_keeps_named_atoms_without_a_root():
    with Store("--undo=no") as store:
        with store.mount() as mnt:
            write(names(mnt, "ada.json"), ADA)
            assert gc(mnt)["removed_segments"] == 0  # each run starts a new segment
            for name in ("first", "second"):
                write(names(mnt, name), b"obsolete")
                gc(mnt)
            os.unlink(record(mnt, "first"))
            refused("gc", mnt, "--atoms", says=["there is no root", "--force"])
            assert gc(mnt, "--dry-run")["removed_segments"] == gc(mnt, "--force")["removed_segments"] == 1
            mnt.kill9()
            mnt.remount()
            assert sorted(os.listdir(names(mnt))) == ["ada.json", "second"]
            os.unlink(record(mnt, "second"))
        result = gc(store, "--force")
        assert (result["names"], result["dangling_names"], result["removed_segments"]) == (1, 0, 1)
        with store.mount() as mnt:
            assert read(names(mnt, "ada.json")) == ADA
        store.fsck()


def test_gc_keeps_names_that_change_meanwhile():
    def churn(prefix):
        for i in range(60):
            write(names(mnt, f"{prefix}.tmp"), b"%d" % i)
            os.rename(names(mnt, f"{prefix}.tmp"), names(mnt, f"{prefix}{i}"))
            os.rename(names(mnt, f"{prefix}{i}"), names(mnt, prefix))
            assert read(names(mnt, prefix)) == b"%d" % i

    with Store() as store, store.mount() as mnt, concurrent.futures.ThreadPoolExecutor() as pool:
        writers = [pool.submit(churn, prefix) for prefix in "ab"]
        while not all(writer.done() for writer in writers):
            write(mnt / ".ctl/gc", b"atoms force")
        for writer in writers:
            writer.result()
        mnt.remount()
        assert read(names(mnt, "a")) == read(names(mnt, "b")) == b"59"


@pytest.mark.short
def test_rm_keeps_a_named_segment_and_dangling_names_are_reported():
    with Store("--undo=no") as store:
        with store.mount("noprotect") as mnt:
            segment = new_uuid()
            add_dangling_name(mnt, "dangling")
            append(mnt / f"space/{segment}", frame(b"record"))
            os.symlink(f"../{segment}/0", names(mnt, "kept"))
            mnt.remount()
            check_errno(errno.EPERM, "rm of a named segment", os.unlink, mnt / f"space/{segment}")
            assert "remove the name" in errors_text(mnt) and read(names(mnt, "kept")) == b"record"
            os.unlink(record(mnt, "kept"))
            os.unlink(mnt / f"space/{segment}")
            advice = re.search("dangling  1 .*`(.*)`", protofs("gc", mnt, "--atoms").out)[1]
            assert shell(advice.replace("MNT", str(mnt))).out.split() == [names(mnt, "dangling")]
        assert "atoms/in/dangling" in protofs("export", store, "--to", f"{store.base}/out", ok=1).err


# ---- Backups ----

@pytest.mark.parametrize("layout", ["standard", "files"])
def test_backup_restore_and_export_keep_names(layout):
    with Store("--layout", layout) as store:
        base, large = store.base, random_bytes((1 << 20) + 1)
        records = {"ada.json": ADA, "large": large}
        with store.mount() as mnt:
            for name, data in records.items():
                write(names(mnt, name), data)
            written_ns = os.lstat(names(mnt, "ada.json")).st_mtime_ns
            protofs("backup", mnt, f"{base}/backup")
            run(["cp", "-a", mnt / ".protofs/wal/.", f"{base}/wal"])
        protofs("backup", store, f"{base}/offline")
        for copy in ("backup", "offline", "wal"):
            protofs("restore", f"{base}/{copy}", f"{base}/from-{copy}")
            with mount_of(f"{base}/from-{copy}") as mnt:
                gc(mnt, "--force")
                assert {name: read(names(mnt, name)) for name in os.listdir(names(mnt))} == records

        inside = "atoms/in" if layout == "standard" else ".protofs/atoms/in"
        protofs("export", f"{base}/backup", "--to", f"{base}/out")
        assert {name: read(f"{base}/out/{inside}/{name}") for name in os.listdir(f"{base}/out/{inside}")} == records
        assert os.lstat(f"{base}/out/{inside}/ada.json").st_mtime_ns == written_ns
        protofs("export", store, f"{inside}/ada.json", "--tar", f"{base}/one.tar")
        with tarfile.open(f"{base}/one.tar") as archive:
            assert [archive.extractfile(member).read() for member in archive if member.isfile()] == [ADA]


@pytest.mark.parametrize("layout", ["standard", "files"])
def test_restore_takes_a_file_copy(layout):
    with Store("--layout", layout) as store:
        copy, new = f"{store.base}/Ada's copy", f"{store.base}/new store"
        file = "space" if layout == "files" else "file"
        with store.mount() as mnt:
            pointer = put(mnt, b"root")
            protofs("root", mnt, "set", str(pointer))
            write(names(mnt, "ada.json"), ADA)
            write(f"{mnt}/{file}", b"newest")
            run(["cp", "-aT", mnt, copy])
        for args in ["history", copy], ["backup", store, copy]:
            assert "file copy of a mount" in protofs(*args, ok=(1, 2)).err
        refused("restore", f"{copy}/.protofs/data", f"{copy}/new", says=["inside the copy"])
        protofs("restore", copy, new)
        with mount_of(new) as mnt:
            assert sorted(os.listdir(mnt)) == [".protofs", file]
            assert read(f"{mnt}/{file}") == b"newest" and read(names(mnt, "ada.json")) == ADA
            assert Pointer.of_json(read_text(mnt / ".protofs/space/space_root")) == pointer


def test_cat_and_root_set_take_a_name():
    def check_names(where):
        for name in "ada.json", "atoms/in/ada.json", copy:
            assert protofs("cat", where, name).out == ADA.decode()
        assert pointer in protofs("root", "set", where, "ada.json").out
        for name in "empty", "missing", "..", "x" * 300:
            refused("cat", where, name, says=["no atom is named"])
        refused("root", "set", where, "missing", says=["no atom is named 'missing'"])
        refused("cat", where, "/elsewhere/atoms/in/ada.json", code=2, says=["is not a pointer"])

    with Store() as store:
        with store.mount() as mnt:
            path = names(mnt, "ada.json")
            write(path, ADA)
            write(names(mnt, "empty"), b"")
            pointer = os.readlink(path)[3:]
            os.symlink(os.readlink(path), copy := f"{store.base}/a copy of the link")
            check_names(mnt)
        check_names(store)


@pytest.mark.parametrize("text, encoding", [('{"v": a, "p": POINTER}', "ascii"), ('{"v": "é", "p": POINTER}', "latin-1"),
                                            ('{"p": POINTER}', "utf-16"), ("{}\n" * 400_000 + "POINTER\n", "ascii")],
                         ids=["typo", "latin-1", "utf-16", "lines"])
def test_a_record_with_a_mistake_keeps_what_it_points_to(text, encoding):
    with Store() as store:
        leaf, garbage = put(store, b"leaf"), put(store, b"garbage")
        with store.mount() as mnt:
            write(names(mnt, "unreachable"), b"first in its segment")
            write(names(mnt, "middle.json"), leaf.json())
            middle = Pointer.parse(os.readlink(names(mnt, "middle.json"))[3:])
            mnt.remount()
            write(names(mnt, "record.json"), text.replace("POINTER", middle.json().decode()).encode(encoding))
            for name in "unreachable", "middle.json":
                os.unlink(record(mnt, name))
        protofs("gc", store, "--atoms", "--force")
        assert protofs("cat", store, leaf).out == "leaf"
        refused("cat", store, garbage)
