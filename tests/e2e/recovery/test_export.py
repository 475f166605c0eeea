"""`protofs export` of stores, buckets and backups, intact and damaged, to directories and tar streams."""
import contextlib
import glob
import json
import os
import pty
import re
import shutil
import stat
import subprocess
import tarfile
import time
from types import SimpleNamespace

import pytest

from cloud_lib import faulty, flush, settle
from lib import (PROTOFS, Store, acl, flip, frame, is_root, protofs, put, random_bytes, read, refused, run,
                 temporary_dir, write)

MIB = 1 << 20
SOURCES = "store", "bucket", "backup"
VIEWS = {"space", "wal", "atoms", "roots", ".ctl", ".protofs"}
ODD_NAMES = ["new\nline", "-dash", "back\\slash", "n" * 255, "caf\u00e9", "cafe\u0301",
             os.fsdecode(b"\xff\xfe"), os.fsdecode(b"\xed\xa0\xbd\xed\xb8\x80")]
ACL = acl(6, 4, 6, 0, [(1234, 6), (3_000_000_000, 4)])


@pytest.fixture
def out():
    """A path that does not exist yet, in a directory of its own."""
    with temporary_dir() as top:
        yield f"{top}/out"


def paths_in(top):
    found = []
    for parent, directories, files in os.walk(top):
        if parent == str(top):
            directories[:] = set(directories) - VIEWS
        found += [os.path.relpath(f"{parent}/{name}", top) for name in directories + files]
    return sorted(found)


def contents(top):
    return {path: read(f"{top}/{path}") for path in paths_in(top) if os.path.isfile(f"{top}/{path}")}


def describe(top):
    """All that an export must preserve."""
    found, first_names = {}, {}
    for path in paths_in(top):
        full = f"{top}/{path}"
        st = os.lstat(full)
        data = hash(read(full)) if stat.S_ISREG(st.st_mode) else os.path.islink(full) and os.readlink(full)
        xattrs = {name: os.getxattr(full, name, follow_symlinks=False)
                  for name in os.listxattr(full, follow_symlinks=False) if name != "security.selinux"}
        found[path] = (oct(st.st_mode), st.st_uid, st.st_gid, st.st_rdev, st.st_mtime_ns, data, xattrs,
                       first_names.setdefault(st.st_ino, path))
    return found


def fingerprint(top):
    """Leaves out a store's lock file, in which every command notes its pid."""
    return run(["find", top, "!", "-name", "lock", "-printf", "%p %s %T@ %C@\n"]).out


def export(source, *args, to, via="directory", ok=0):
    """Exports into the directory TO, directly or by way of GNU tar. Returns the messages."""
    if via == "directory":
        return protofs("export", source, *args, "--to", to, ok=ok).err
    if via == "file":
        said = protofs("export", source, *args, "--tar", f"{to}.tar", "--overwrite", ok=ok).err
    else:
        said = run(["bash", "-c", 'set -o pipefail; "$@" | cat >"$0"', f"{to}.tar",
                    PROTOFS, "export", source, *args, "--tar", "-"], ok=ok).err
    os.mkdir(to)
    run(["tar", "-xpf", f"{to}.tar", "-C", to, "--acls", "--xattrs", "--xattrs-include=*"])
    return said


@contextlib.contextmanager
def site_with(fill, *init_args):
    """An unmounted store, its bucket and its backup. FILL(mnt) gives .expected."""
    with temporary_dir() as top, Store("--block-size", "256K", "--cloud", f"file://{top}/bucket", *init_args) as store:
        with store.mount() as mnt:
            expected = fill(mnt)
            protofs("flush", mnt)
        protofs("backup", store.dir, f"{top}/backup")
        yield SimpleNamespace(store=store.dir, bucket=f"{top}/bucket", backup=f"{top}/backup", expected=expected)


def fill_with_everything(mnt):
    os.makedirs(mnt / "docs/sub")
    write(mnt / "docs/a", b"monday")
    os.mkdir(mnt / "snap/monday")
    for name in ["a", "sub/b", "sub.txt", *ODD_NAMES]:
        write(mnt / f"docs/{name}", os.fsencode(name))
    write(mnt / "empty", b"")
    write(mnt / "large", random_bytes(2 * MIB + 1))
    for name, offsets in ("sparse", [MIB, 3 * MIB + 5]), ("hole", []), (ODD_NAMES[-2] * 60, []):
        with open(mnt / name, "wb") as file:
            file.truncate(8 * MIB + 1)
            for offset in offsets:
                os.pwrite(file.fileno(), b"island", offset)
    os.link(mnt / "docs/sub/b", mnt / "link")
    os.symlink("../nowhere/" + ODD_NAMES[-1] * 40, mnt / "symlink")
    os.mkfifo(mnt / "fifo", 0o640)
    os.setxattr(mnt / "large", "user.binary", bytes(range(256)))
    for name in "a=b", "my tag", "100%20", "caf\u00e9", "new\nline":
        os.setxattr(mnt / "large", f"user.{name}", b"")
    os.setxattr(mnt / "docs/sub.txt", "system.posix_acl_access", acl(6, 7, 0, 0, [(1234, 7)]))
    os.setxattr(mnt / "docs/a", "system.posix_acl_access", ACL)
    os.setxattr(mnt / "docs", "system.posix_acl_default", ACL)
    os.utime(mnt / "empty", ns=(1, -10**18))
    os.utime(mnt / "hole", ns=(-1, -1_250_000_000))
    os.utime(mnt / "sparse", ns=(0, -250_000_000))
    os.chmod(mnt / "large", 0o4755)
    os.chmod(mnt / "docs/sub", 0o1750)
    return describe(mnt)


@pytest.fixture(scope="module")
def site():
    with site_with(fill_with_everything) as made:
        yield made


# ---- Intact sources ----

@pytest.mark.parametrize("via", ["directory", "file", "pipe"])
@pytest.mark.parametrize("kind", SOURCES)
def test_everything_is_preserved(site, out, kind, via):
    source = getattr(site, kind)
    before = fingerprint(source)
    said = export(source, to=out, via=via).splitlines()
    assert ["this is the state of" in line for line in said] == ([True] if kind == "bucket" else []), said
    assert describe(out) == site.expected
    assert not VIEWS & set(os.listdir(out))
    assert sum(os.stat(f"{out}/{name}").st_blocks for name in ("sparse", "hole")) * 512 < MIB
    assert fingerprint(source) == before


def test_everything_in_a_portable_copy_is_preserved(out):
    with Store() as store, Store(init=False) as new:
        copy = f"{store.base}/copy"
        with store.mount() as mnt:
            expected = fill_with_everything(mnt)
            put(mnt, b"an atom")
            run(["cp", "-aT", mnt, copy])
        assert export(copy, to=out) == protofs("restore", copy, new.dir).err == ""
        with new.mount() as mnt:
            for top in out, mnt:
                assert describe(top) == expected
                assert sum(os.stat(f"{top}/{name}").st_blocks for name in ("sparse", "hole")) * 512 < MIB
        new.fsck()


def test_a_mode_without_its_acl_allows_no_more(site, out):
    protofs("export", site.store, "docs", "--tar", out)
    with tarfile.open(out) as archive:
        assert [oct(archive.getmember(f"docs/{name}").mode) for name in ("sub.txt", "a")] == ["0o600", "0o640"]


@pytest.mark.short
@pytest.mark.parametrize("kind", SOURCES)
def test_a_snapshot(site, out, kind):
    refused("export", getattr(site, kind), "--snapshot", "friday", "--to", out, says=["no snapshot 'friday'; the newest is '"])
    export(getattr(site, kind), "--snapshot", "monday", to=out)
    assert contents(out) == {"docs/a": b"monday"}


@pytest.mark.short
def test_paths_may_overlap_or_be_missing(site, out):
    refused("export", site.backup, "docs/none", "empty/x", "--to", out, says=["'docs/none'", "'empty/x'"])
    assert not os.path.exists(out)
    said = protofs("export", site.backup, "docs/sub/b", "/docs//sub.txt", "./docs/sub/", "link", "link", "no\nne",
                   "--tar", out, "--json", ok=1)
    assert "'no\\x0ane'" in said.err
    assert json.loads(said.out) | {"time": 0} == {"files": 3, "bytes": 12, "skipped": 0, "failed": 1, "complete": False, "time": 0}
    with tarfile.open(out) as archive:
        assert archive.getnames() == ["docs", "docs/sub", "docs/sub/b", "docs/sub.txt", "link"]


def test_owners_devices_and_closed_modes(out):
    def fill(mnt):
        os.mkdir(mnt / "closed")
        write(mnt / "closed/file", b"x")
        os.setxattr(mnt / "closed/file", "user.note", b"x")
        os.symlink("closed", mnt / "symlink")
        os.mknod(mnt / "socket", stat.S_IFSOCK | 0o600)
        if is_root():
            os.mknod(mnt / "device", stat.S_IFCHR | 0o600, os.makedev(300, 70000))
            os.setxattr(mnt / "symlink", "trusted.note", b"x", follow_symlinks=False)
            for name in "closed", "closed/file", "symlink":
                os.lchown(mnt / name, 3_000_000_000, 5)
        os.chmod(mnt / "closed/file", 0o6550)
        os.chmod(mnt / "closed", 0o500)
        return describe(mnt)

    with site_with(fill) as site:
        export(site.store, to=out)
        assert describe(out) == site.expected
        os.chmod(f"{out}/closed", 0o700)
        if is_root():  # which GNU tar 1.34 needs for a read-only file with extended attributes
            assert "skipping 'socket'" in export(site.store, to=f"{out}2", via="file")
            del site.expected["socket"]
            assert describe(f"{out}2") == site.expected


@pytest.mark.parametrize("layout, space", [("standard", "space"), ("files", ".protofs/space")])
def test_atoms_become_a_protobase_directory(out, layout, space):
    def fill(mnt):
        pointer = put(mnt, b"atom")
        protofs("root", "set", mnt, pointer)
        write(mnt / f"{space}/notes", b"auxiliary")
        return {pointer.segment: frame(b"atom"), "notes": b"auxiliary", "space_root": read(mnt / f"{space}/space_root")}

    with site_with(fill, "--layout", layout) as site:
        for kind in SOURCES:
            export(getattr(site, kind), to=out + kind)
            assert contents(f"{out}{kind}/{space}") == site.expected
        export(site.backup, f"{space}/space_root", to=out)
        assert os.listdir(f"{out}/{space}") == ["space_root"]


def test_atoms_go_back_into_a_mount(out):
    record = "atoms/in/a.json"
    with Store() as store, store.mount() as mnt, Store() as other, other.mount() as new:
        write(mnt / record, b'{"n": 1}')
        write(mnt / "file", b"old")
        old = put(mnt, random_bytes(200_000))
        protofs("root", "set", mnt, old)
        protofs("backup", mnt, out)
        os.unlink(mnt / "atoms/by-name/a.json")
        write(mnt / "file", b"new")
        later = put(mnt, b"later")
        for to in mnt, new:
            assert export(out, "--overwrite", to=to) == ""
            assert (read(to / "file"), os.getxattr(to / record, "user.protofs.format")) == (b"old", b"json")
            assert read(to / f"atoms/{old}") == read(mnt / f"atoms/{old}") and str(old) in protofs("root", "show", to).out
            assert not [name for name in os.listdir(to / "space") if name.startswith(".")]
        assert read(mnt / f"atoms/{later}") == b"later"


@pytest.mark.parametrize("layout", ["records", "files"])
def test_restore_of_an_export_names_the_way_back(out, layout):
    views = {"atoms/in/a.json": b"{}", "atoms/in/d/b": b"nested", "space/notes": b"auxiliary"}

    def check_copy(source, store, to="."):
        with store.mount() as mnt:
            run(["cp", "-aT", source, mnt / to])
            mnt.remount()
            assert {path: read(mnt / f".protofs/{path}") for path in views} == views and read(mnt / "file") == b"file"
            assert read(mnt / f".protofs/atoms/{root}") == b"atom" and str(root) in protofs("root", "show", mnt).out

    with Store("--layout", layout) as store, Store() as new, Store(init=False) as restored:
        with store.mount() as mnt:
            write(mnt / "file", b"file")
            os.mkdir(mnt / ".protofs/atoms/in/d")
            for path, data in views.items():
                write(mnt / f".protofs/{path}", data)
            protofs("root", "set", mnt, root := put(mnt, b"atom"))
        export(store, to=out)
        refused("restore", out, restored, says=["it is an export", "cp -aT EXPORT MNT"])
        check_copy(out, new)
        said = protofs("restore", out, restored, "--allow-data-loss").err
        assert "cp -aT EXPORT/.protofs MNT/.protofs" in said and "has no .protofs," not in said
        check_copy(f"{out}/.protofs", restored, ".protofs")


def test_a_copy_without_its_point_keeps_its_records_in_protofs(out):
    with Store() as store, store.mount() as mnt:
        write(mnt / "atoms/in/a", b"record")
        run(["cp", "-aT", mnt, copy := f"{out}.copy"])
        run(["find", copy, "-name", ".point-*", "-delete"])
        export(copy, to=out, ok=1)
        assert os.listdir(out) == [".protofs"] and read(f"{out}/.protofs/atoms/in/a") == b"record"


def test_undelete_into_an_encrypted_mount(out):
    url, key = f"file://{out}.bucket", f"{out}.key"
    write(key, b"correct horse battery staple\n", mode=0o600)
    with Store("--cloud", url, "--key-file", key) as store, store.mount() as mnt:
        os.mkdir(mnt / "docs")
        for name in "deleted", "edited":
            write(mnt / f"docs/{name}", b"old")
        flush(mnt)
        then = f"@{time.time():.6f}"
        os.unlink(mnt / "docs/deleted")
        write(mnt / "docs/edited", b"new")
        flush(mnt)

        for name in mnt, store.dir:
            refused("export", name, "--to", out, says=["mounted", "cp -a", "--at"])
        export(url, "--key-file", key, to=out)
        assert contents(out) == {"docs/edited": b"new"}
        export(mnt, "docs", "--at", then, "--skip-existing", to=mnt)
        assert contents(mnt) == {"docs/deleted": b"old", "docs/edited": b"new"}


def test_one_file_costs_few_bytes(out):
    with faulty("--block-size", "1M") as (server, store):
        with store.mount() as mnt:
            for name, size in ("before", 12 * MIB), ("wanted", 100_000), ("after", 12 * MIB):
                write(mnt / name, random_bytes(size), sync=True)
            expected = {"wanted": read(mnt / "wanted")}
            protofs("backup", mnt, f"{out}.backup")
            settle(mnt)
            mnt.kill9()  # an unmount may abandon a request, which the server counts later
        mark = server.mark()
        protofs("export", store.url, "wanted", "--endpoint", server.endpoint, "--to", out, env=store.env)
        assert contents(out) == expected
        assert 100_000 <= server.sent(since=mark) < 2 * MIB
        assert server.count(since=mark) == sum(server.count(kind, since=mark) for kind in ("GET", "HEAD", "LIST"))

    # A shell's counters include those of the children that it has waited for.
    counters = run(["sh", "-c", '"$@" && cat /proc/$$/io && :', "sh", PROTOFS, "export", f"{out}.backup", "wanted", "--to", f"{out}2"]).out
    assert contents(f"{out}2") == expected
    assert 100_000 <= int(re.search(r"rchar: (\d+)", counters)[1]) < 6 * MIB


# ---- The destination ----

@pytest.mark.short
def test_nothing_is_overwritten_unasked(site, out):
    os.makedirs(f"{out}/docs", 0o700)
    write(f"{out}/docs/a", b"mine")
    os.setxattr(f"{out}/docs", "system.posix_acl_default", ACL)
    assert "'docs/a'" in export(site.store, "docs", to=out, ok=1)
    assert export(site.store, "docs", "--skip-existing", to=out) == ""
    refused("export", site.store, "--tar", f"{out}/docs/a", says=["--overwrite"])
    assert read(f"{out}/docs/a") == b"mine"
    export(site.store, "--overwrite", to=out)
    existed = {"docs": None, "docs/sub": None}
    assert describe(out) | existed == site.expected | existed
    assert stat.S_IMODE(os.stat(f"{out}/docs").st_mode) == 0o700


@pytest.mark.short
def test_links_in_the_destination_are_not_followed(site, out):
    outside = f"{out}.outside"
    os.mkdir(out)
    os.mkdir(outside)
    write(f"{outside}/file", b"mine")
    os.symlink(outside, f"{out}/docs")
    os.symlink(f"{outside}/file", f"{out}/large")
    os.link(f"{outside}/file", f"{out}/empty")
    before = describe(outside)
    assert "'docs'" in export(site.store, "--overwrite", to=out, ok=1)
    assert describe(outside) == before
    assert read(f"{out}/link") == b"sub/b"


def test_a_failed_write_leaves_no_short_file(site, out):
    limited = ["prlimit", f"--fsize={MIB}", PROTOFS, "export", site.store, "large", "link"]
    assert "File too large" in run([*limited, "--tar", out], ok=1).err
    assert os.listdir(os.path.dirname(out)) == []
    assert "'large'" in run([*limited, "--to", out], ok=1).err
    assert os.listdir(out) == ["link"]


def test_refusals(site, out):
    for args in ([], ["--to", out, "--tar", out], ["../x", "--to", out], ["", "--to", out], ["--tar", "-", "--json"],
                 ["--to", out, "--overwrite", "--skip-existing"]):
        refused("export", site.store, *args, code=2)
    for source, inside in (site.store, site.store), (site.backup, site.backup), (f"file://{site.bucket}", site.bucket):
        refused("export", source, "--to", f"{inside}/out", says=["inside the source"])
    refused("export", os.path.dirname(out), "--tar", "-", says=["no segment"])
    refused("export", site.backup, "--at", "2001-01-01", "--to", out, says=["earliest"])
    assert not os.path.exists(out)
    master, terminal = pty.openpty()
    with open(master, "rb"), open(terminal, "wb"):
        done = subprocess.run([PROTOFS, "export", site.store, "empty", "--tar", "-"], stdout=terminal, stderr=subprocess.PIPE)
    assert done.returncode == 2 and b"terminal" in done.stderr


# ---- Damaged sources ----

@pytest.fixture(scope="module")
def plain_site():
    """As SITE, but the store has no bucket that could heal it."""
    def fill(mnt):
        for name, size in ("first", 200_000), ("victim", 3 * MIB), ("last", 200_000), ("tiny", 10):
            write(mnt / name, files.setdefault(name, random_bytes(size)), sync=True)
        os.truncate(mnt / "victim", 4 * MIB)
        os.link(mnt / "victim", mnt / "victim2")
        return contents(mnt)

    files = {}
    with site_with(fill) as made, Store() as store:
        with store.mount() as mnt:
            fill(mnt)
        made.store = store.dir
        yield made


def files_of(top):
    return sorted(path for path in glob.glob(f"{top}/**", recursive=True) if os.path.isfile(path) and os.path.getsize(path) > 0)


def copy_of(source, out):
    run(["cp", "-a", source, f"{out}.source"])
    run(["chmod", "-R", "u+w", f"{out}.source"])
    return f"{out}.source"


@pytest.mark.parametrize("fault, via", [("flip", "directory"), ("flip", "file"), ("flip", "pipe"),
                                        ("cut", "directory"), ("remove", "directory")])
@pytest.mark.parametrize("kind", SOURCES)
def test_damaged_files_are_named_and_left_out(plain_site, out, kind, fault, via):
    source, expected = copy_of(getattr(plain_site, kind), out), plain_site.expected
    needle = expected["victim"][3 * MIB // 2:][:16]
    for path in files_of(source):
        if (at := read(path).find(needle)) >= 0:
            {"flip": flip, "cut": os.truncate, "remove": lambda path, at: os.unlink(path)}[fault](path, at)
    before = fingerprint(source)
    named = set(re.findall("cannot export '(.*?)'", export(source, to=out, via=via, ok=1)))
    assert contents(out) == {name: data for name, data in expected.items() if name not in named}
    assert {"victim", "victim2"} <= named
    assert fingerprint(source) == before
    if fault == "flip" or kind == "bucket":
        assert len(named) == 2
        export(source, "first", to=f"{out}2")


@pytest.mark.parametrize("kind", SOURCES)
def test_no_fault_is_silent(plain_site, out, kind):
    source, expected = copy_of(getattr(plain_site, kind), out), plain_site.expected
    for path in files_of(source):
        middle = os.path.getsize(path) // 2
        flip(path, middle)
        done = protofs("export", source, "--to", out, ok=(0, 1))
        flip(path, middle)
        if done.code == 0 or path.endswith(".sum"):
            assert contents(out) == expected, f"{path}: {done.err}"
        if "nothing is lost" in done.err:
            assert done.code == 0
        shutil.rmtree(out, ignore_errors=True)
