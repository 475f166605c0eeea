"""The property `portable`: how it is set, where it travels, and what gc, backup, restore and export do with names."""
import concurrent.futures
import errno
import json
import os
import pty
import re
import subprocess
import tarfile

import pytest

from cluster_lib import Cluster, listening
from lib import (PROTOFS, Pointer, Store, append, check_errno, errors_text, frame, is_read_only, new_uuid, protofs, put,
                 random_bytes, read, read_text, refused, run, shell, stats, temporary_dir, wait_for, write)
from protobase_lib import Clients, names as databases

ADA = b'{"name": "Ada"}'


def mount_of(path, *options):
    store = Store(init=False)
    store.base, store.dir = os.path.dirname(path), path
    return store.mount(*options)


def names(mnt, name=""):
    return mnt / f".protofs/atoms/in/{name}"


def is_portable(where):
    return json.loads(protofs("status", "--json", where, ok=None).out)["portable"]


def excludes_older_versions(store):
    return bool(read(f"{store}/superblock")[32] & 128)


def gc(where, *args):
    return json.loads(protofs("gc", where, "--atoms", "--json", *args).out)


# ---- Setting it ----

@pytest.mark.parametrize("how", ["init", "cluster create", "option", "config of a store", "config of a mount"])
def test_it_is_set_for_good(how):
    creates = how in ("init", "cluster create")
    with Store(init=not creates) as store:
        if creates:
            protofs(*how.split(), "--portable", store, *(listening() if how == "cluster create" else ()))
        else:
            protofs("config", "set", store, "portable=no")
            refused("cluster", "create", "--portable", store, code=2, says=["config set"])
        assert is_portable(store) == excludes_older_versions(store) == creates
        if how == "config of a store":
            protofs("config", "set", store, "portable=yes")
        with store.mount(*(["portable"] if how == "option" else [])) as mnt:
            if how == "config of a mount":
                protofs("config", "set", mnt, "portable=yes")
            assert is_portable(mnt) and excludes_older_versions(store)
            wait_for(lambda: not is_read_only(mnt), "a leader")
            write(names(mnt, "ada.json"), ADA, sync=True)
            for off in ("portable=no", "portable="):
                refused("config", "set", mnt, off, code=2, says=["cannot be turned off"])
            mnt.kill9()
            refused("mount", store, mnt, "-o", "portable=no", code=2, says=["cannot be turned off"])
            mnt.remount("ro")
            assert read(names(mnt, "ada.json")) == ADA
            assert protofs("config", "get", mnt, "portable").out.split()[3:] == ["portable", "yes", "filesystem"]
            assert "portable   yes\n" in read_text(mnt / ".ctl/status")


def test_it_travels_with_the_bucket():
    with temporary_dir() as base, Store("--cloud", f"file://{base}/bucket", "--upload-interval", "100ms") as store:
        with store.mount() as mnt:
            write(mnt / "file", b"")
            protofs("flush", mnt)
            protofs("clone", f"file://{base}/bucket", f"{base}/replica")
            with mount_of(f"{base}/replica", "follow", "portable") as replica:
                assert not is_portable(replica) and "portable has no effect" in replica.output()
                protofs("config", "set", mnt, "portable=yes")
                write(names(mnt, "ada.json"), ADA)
                protofs("flush", mnt)
                wait_for(lambda: os.path.exists(names(replica, "ada.json")), "the name on the replica")
        manifests = sorted(name for name in os.listdir(f"{base}/bucket/roots") if name.isdigit())
        assert [json.loads(read(f"{base}/bucket/roots/{manifests[i]}"))["version"] for i in (0, -1)] == [1, 4]
        protofs("clone", f"file://{base}/bucket", f"{base}/clone")
        protofs("restore", f"file://{base}/bucket", f"{base}/restored")
        for name, *options in (["clone"], ["restored"], ["replica", "take_over"]):
            assert excludes_older_versions(f"{base}/{name}")
            with mount_of(f"{base}/{name}", *options) as mnt:
                assert is_portable(mnt) and read(names(mnt, "ada.json")) == ADA


@pytest.mark.short
def test_it_reaches_every_member():
    with Cluster(2, patient=True) as cluster:
        protofs("config", "set", cluster.leader(), "portable=yes")
        cluster.add()
        for member in cluster.members:
            wait_for(lambda: stats(member)["portable"], f"the property on {member.name}")
            assert excludes_older_versions(member.store)


def test_a_mount_by_url_takes_the_choices_of_init():
    with temporary_dir() as base:
        url, mnt = f"file://{base}/bucket", f"{base}/mnt"
        os.mkdir(mnt)
        refused("mount", url, mnt, "--store", f"{base}/a", "-o", "layout=flat", code=2, says=["standard or files"])
        refused("mount", "mem:", mnt, "--layout", "files", code=2, says=["mem:"])
        refused("mount", "mem:", mnt, "--block-size", "1M", code=2, says=["mem:"])
        refused("mount", url, mnt, "--store", f"{base}/a", "-b", "100K", code=2, says=["multiple of 64K"])
        for store, node, args in (("a", 7, ["--portable", "--layout", "files", "--block-size", "1M", "-n", "7"]),
                                  ("a", 7, ["-o", "portable,layout=files,block_size=1M,node=7"]),
                                  ("b", 8, ["--take-over", "--node", "8"])):
            protofs("mount", url, mnt, "--store", f"{base}/{store}", *args)
            assert is_portable(mnt) and not os.path.exists(f"{mnt}/wal")
            status = protofs("status", mnt).out
            assert f", node {node}\n" in status and "blocks of 1.0 MiB\n" in status
            protofs("umount", mnt)
        for option, says in ("block_size=2M", "block size is 1.0 MiB"), ("node=7", "is node 8"):
            refused("mount", url, mnt, "--store", f"{base}/b", "-o", option, code=2, says=[says])
        for store in ("b", "c"):
            refused("mount", url, mnt, "--store", f"{base}/{store}", "--layout", "standard", code=2, says=["layout is not standard"])


@pytest.mark.short
def test_the_python_package_finds_the_unlisted_views():
    with Store("--portable") as store, store.mount() as mnt:
        Clients(store, mnt)
        assert os.listdir(mnt) == [".protofs"] and databases("ls", mnt).out == "db/\n"


# ---- Garbage collection ----

def test_gc_keeps_named_atoms_without_a_root():
    with Store("--portable") as store:
        with store.mount() as mnt:
            write(names(mnt, "ada.json"), ADA)
            assert gc(mnt)["removed_segments"] == 0  # each run starts a new segment
            for name in ("first", "second"):
                write(names(mnt, name), b"obsolete")
                gc(mnt)
            os.unlink(names(mnt, "first"))
            refused("gc", mnt, "--atoms", says=["there is no root", "--force"])
            assert gc(mnt, "--dry-run")["removed_segments"] == gc(mnt, "--force")["removed_segments"] == 1
            mnt.kill9()
            mnt.remount()
            assert sorted(os.listdir(names(mnt))) == ["ada.json", "second"]
            os.unlink(names(mnt, "second"))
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

    with Store("--portable") as store, store.mount() as mnt, concurrent.futures.ThreadPoolExecutor() as pool:
        writers = [pool.submit(churn, prefix) for prefix in "ab"]
        while not all(writer.done() for writer in writers):
            write(mnt / ".ctl/gc", b"atoms force")
        for writer in writers:
            writer.result()
        mnt.remount()
        assert read(names(mnt, "a")) == read(names(mnt, "b")) == b"59"


@pytest.mark.short
def test_rm_keeps_a_named_segment_and_dangling_names_are_reported():
    with Store("--portable") as store:
        with store.mount("noprotect") as mnt:
            segment = new_uuid()
            append(mnt / f"space/{segment}", frame(b"record"))
            os.symlink(f"../{segment}/0", mnt / ".protofs/data/atoms/in/kept")
            os.symlink(f"../{new_uuid()}/0", mnt / ".protofs/data/atoms/in/dangling")
            write(mnt / ".ctl/allow-data-loss", b"discard-copy")
            mnt.remount()
            check_errno(errno.EPERM, "rm of a named segment", os.unlink, mnt / f"space/{segment}")
            assert "remove the name first" in errors_text(mnt) and read(names(mnt, "kept")) == b"record"
            os.unlink(names(mnt, "kept"))
            os.unlink(mnt / f"space/{segment}")
            advice = re.search("dangling  1 .*`(.*)`", protofs("gc", mnt, "--atoms").out)[1]
            assert shell(advice.replace("MNT", str(mnt))).out.split() == [names(mnt, "dangling")]
        assert "atoms/in/dangling" in protofs("export", store, "--to", f"{store.base}/out", ok=1).err


# ---- Backups ----

@pytest.mark.parametrize("layout", ["standard", "files"])
def test_backup_restore_and_export_keep_names(layout):
    with Store("--portable", "--layout", layout) as store:
        base, large = store.base, random_bytes((1 << 20) + 1)
        records = {"ada.json": ADA, "large": large}
        with store.mount() as mnt:
            for name, data in records.items():
                write(names(mnt, name), data)
            written_ns = os.lstat(names(mnt, "ada.json")).st_mtime_ns
            protofs("backup", mnt, f"{base}/backup")
            run(["cp", "-a", mnt / ".protofs/wal/.", f"{base}/wal"])
        protofs("backup", store, f"{base}/offline")
        for copy in ("backup", "offline"):
            assert json.loads(read(f"{base}/{copy}/roots/current"))["segments"][-1] == "portable"
        for copy in ("backup", "wal"):
            protofs("restore", f"{base}/{copy}", f"{base}/from-{copy}")
            assert excludes_older_versions(f"{base}/from-{copy}")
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


@pytest.mark.parametrize("stale", [False, True])
@pytest.mark.parametrize("layout", ["standard", "files"])
def test_restore_takes_the_portable_state_of_a_file_copy(layout, stale):
    with Store("--layout", layout) as store:
        copy, new = f"{store.base}/Ada's copy", f"{store.base}/new store"
        file = "space" if layout == "files" else "file"
        with store.mount() as mnt:
            pointer = put(mnt, b"root")
            protofs("root", mnt, "set", str(pointer))
            if stale:
                run(["cp", "-aT", mnt, copy])
            protofs("config", "set", mnt, "portable=yes")
            write(names(mnt, "ada.json"), ADA)
            write(mnt / file, b"newest")
            run(["cp", "-aT", mnt, copy])
        for args in ["history", copy], ["backup", store, copy]:
            assert "file copy of a portable mount" in protofs(*args, ok=(1, 2)).err
        refused("restore", f"{copy}/.protofs/data", f"{copy}/new", says=["inside the copy"])
        assert ("may be outdated" in protofs("restore", copy, new).err) == stale
        assert excludes_older_versions(new)
        with mount_of(new) as mnt:
            assert sorted(os.listdir(mnt)) == [".protofs", file]
            assert read(mnt / file) == b"newest" and read(names(mnt, "ada.json")) == ADA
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

    with Store("--portable") as store:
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
    with Store("--portable") as store:
        leaf, garbage = put(store, b"leaf"), put(store, b"garbage")
        with store.mount() as mnt:
            write(names(mnt, "unreachable"), b"first in its segment")
            write(names(mnt, "middle.json"), leaf.json())
            middle = Pointer.parse(os.readlink(names(mnt, "middle.json"))[3:])
            mnt.remount()
            write(names(mnt, "record.json"), text.replace("POINTER", middle.json().decode()).encode(encoding))
            for name in "unreachable", "middle.json":
                os.unlink(names(mnt, name))
        protofs("gc", store, "--atoms", "--force")
        assert protofs("cat", store, leaf).out == "leaf"
        refused("cat", store, garbage)


def test_umount_at_a_terminal_warns_before_it_drops_names():
    with Store() as store, store.mount() as mnt:
        write(names(mnt, "a"), ADA)
        master, terminal = pty.openpty()
        # The open file keeps the mount, however late the signal comes.
        with open(master) as screen, open(mnt / "file", "w"), subprocess.Popen([PROTOFS, "umount", mnt], stderr=terminal) as umount:
            os.close(terminal)
            assert "drops the names in .protofs/atoms/in (1)" in screen.readline()
            umount.terminate()


def test_names_that_are_not_stored_draw_warnings():
    advice = "portable=yes"
    with Store() as store, store.mount() as mnt:
        put(mnt, b"no name")
        assert advice not in protofs("status", mnt).out + mnt.output()
        for name in "a", "b":
            write(names(mnt, name), ADA)
        assert mnt.output().count(advice) == 1 and errors_text(mnt) == ""
        assert advice in protofs("status", mnt).out and stats(mnt)["volatile_names"] == 2
        assert advice in protofs("mount", store, mnt, "--portable", ok=1).err
        run(["cp", "-aT", mnt, f"{store.base}/copy"])
        assert "but not the names in .protofs/atoms/in" in protofs("fsck", f"{store.base}/copy").err
        said = protofs("umount", mnt, "--lazy").err
        assert "dropped the names in .protofs/atoms/in (2)" in said and advice in said and "bucket" not in said
        mnt.daemon.wait()
        mnt.ended()

        mnt.start()
        write(names(mnt, "kept"), ADA)
        protofs("config", "set", mnt, advice)
        assert advice not in protofs("status", mnt).out + protofs("umount", mnt, "--lazy").err
        mnt.daemon.wait()
        mnt.ended()
