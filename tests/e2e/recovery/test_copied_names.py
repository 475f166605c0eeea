"""Names and auxiliary files in .protofs/data. This process takes the leases; its children see the present."""
import contextlib
import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from cloud_lib import flush
from cluster_lib import Cluster
from file_bucket import cloned, clouded
from lib import Store, append, need, new_uuid, put, read, read_text, run, wait_for, write

DATA = ".protofs/data"
NAMES, SPACE = f"{DATA}/atoms/in", f"{DATA}/space"


@contextlib.contextmanager
def alone():
    with Store() as store, store.mount("flush_interval=600s") as mounted:
        yield mounted, mounted


@contextlib.contextmanager
def with_follower():
    with Store() as store, Cluster(2, first_at=store.dir, patient=True) as cluster:
        yield cluster.members


@contextlib.contextmanager
def with_replica():
    with clouded() as store, store.mount() as owner:
        flush(owner)
        with cloned(store) as clone, clone.mount("follow") as replica:
            yield owner, replica


@pytest.fixture
def mnt():
    with alone() as (mounted, _):
        write(mounted / "atoms/in/name", b"old")
        write(mounted / "space/file", b"old")
        yield mounted


def shown(directory):
    """Also checks that the atom of each name is listed."""
    for entry in os.scandir(directory):
        segment, offset = os.path.split(os.path.realpath(entry))
        assert offset in os.listdir(segment)
    return {entry.name: read(entry) for entry in os.scandir(directory)}


def times(directory):
    return [(attr.st_ino, attr.st_mtime_ns, attr.st_ctime_ns) for attr in map(os.lstat, [directory, *os.scandir(directory)])]


@pytest.mark.parametrize("mounts", [alone, with_follower, with_replica])
@pytest.mark.parametrize("directory", ["atoms/in", "space"])
def test_nothing_changes_under_a_copy(mounts, directory):
    with mounts() as (owner, source):
        def collect(mark):
            write(owner / ".ctl/gc", b"files all")
            write(owner / mark, b"", sync=True)
            wait_for(lambda: os.path.exists(source / mark), "the source to catch up")

        live, copied = owner / directory, source / f"{DATA}/{directory}"
        before = {name: name.encode() for name in ("replaced", "renamed", "deleted")}
        put(owner, b"a point needs an atom")
        for name, data in before.items():
            write(f"{live}/{name}", data)
        collect("first")
        os.listdir(source / DATA)
        stamps = times(copied)

        write(f"{live}/next", b"new")
        os.rename(f"{live}/next", f"{live}/replaced")
        os.rename(f"{live}/renamed", f"{live}/moved")
        os.unlink(f"{live}/deleted")
        write(f"{live}/added", b"!")
        collect("second")
        assert run(["cat", f"{copied}/replaced", f"{copied}/added"]).out == "new!"
        assert shown(copied) == before
        assert times(copied) == stamps
        assert not os.path.lexists(f"{copied}/added")

        os.listdir(source / DATA)
        assert shown(copied) == {"replaced": b"new", "moved": b"renamed", "added": b"!"}


@pytest.mark.short
def test_a_copy_has_what_was_not_synced(mnt):
    append(mnt / "space/file", b" and dirty")
    os.setxattr(mnt / "space/file", "user.a", b"1")
    os.listdir(mnt / DATA)
    assert shown(mnt / NAMES) == {"name": b"old"}
    assert os.listdir(mnt / SPACE) == ["file"]
    write(mnt / "space/file", b"overwritten")
    assert shown(mnt / SPACE) == {"file": b"old and dirty"}
    assert os.getxattr(mnt / f"{SPACE}/file", *os.listxattr(mnt / f"{SPACE}/file")) == b"1"


@pytest.mark.short
def test_a_tool_that_has_listed_changes_the_present(mnt):
    def listed(path):
        os.listdir(mnt / DATA)
        os.listdir(mnt / SPACE)
        return mnt / path

    os.lstat(mnt / "atoms/in/name")
    os.utime(listed(f"{NAMES}/name"), (5, 5), follow_symlinks=False)
    assert os.lstat(mnt / "atoms/in/name").st_mtime == os.lstat(mnt / f"{NAMES}/name").st_mtime == 5
    os.rename(listed(f"{NAMES}/name"), mnt / f"{NAMES}/moved")
    assert shown(mnt / NAMES) == shown(mnt / "atoms/in") == {"moved": b"old"}
    wait_for(lambda: not os.path.lexists(mnt / "atoms/in/name"), "the kernel to forget the old name")

    write(listed(f"{SPACE}/file"), b"longer")
    os.truncate(listed(f"{SPACE}/file"), 4)
    os.setxattr(listed(f"{SPACE}/file"), "user.a", b"1")
    with open(listed(f"{SPACE}/file")) as file:
        os.fchmod(file.fileno(), 0o600)
    late = listed(f"{SPACE}/late")
    write(mnt / "space/late", b"first")
    write(late, b"second")
    assert shown(mnt / SPACE) == {"file": b"long", "late": b"second"}
    assert (os.stat(mnt / "space/file").st_mode, os.listxattr(mnt / "space/file")) == (0o100600, ["user.a"])


@pytest.mark.short
def test_a_name_may_be_the_first_thing_to_arrive():
    target = f"../{new_uuid()}/0"
    with Store() as store, store.mount() as mnt:
        os.symlink(target, mnt / f"{NAMES}/.temporary")
        os.rename(mnt / f"{NAMES}/.temporary", mnt / f"{NAMES}/name")
        mnt.remount()
        assert os.readlink(mnt / "atoms/in/name") == target
        assert os.listdir(mnt) == [".protofs"]
        os.mkdir(mnt / "snap/now")
        assert os.listdir(mnt / "snap/now") == os.listdir(mnt / SPACE) == []


def test_only_names_and_auxiliary_files_are_taken(mnt):
    for path in f"{NAMES}/name.rclonelink", f"{SPACE}/space_root", f"{SPACE}/{new_uuid()}":
        with pytest.raises(PermissionError):
            write(mnt / path, b"")
    for target in "elsewhere", f"/mnt/atoms/{new_uuid()}/0":
        with pytest.raises(PermissionError):
            os.symlink(target, mnt / f"{NAMES}/link")
    with pytest.raises(PermissionError):
        os.rename(mnt / f"{SPACE}/file", mnt / f"{SPACE}/space_root")
    assert "rclone -l" in read_text(mnt / ".ctl/errors")


@pytest.mark.short
def test_a_placeholder_of_tar_is_not_copied(mnt):
    os.close(os.open(mnt / f"{NAMES}/reserved", os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0))
    os.listdir(mnt / DATA)
    assert os.listdir(mnt / NAMES) == ["name"]
    os.unlink(mnt / "atoms/in/reserved")


@pytest.mark.parametrize("command", ["rsync -a --delete ../empty/ .", "git init -q && git clean -fd", "rm -rf .protofs"],
                         ids=["rsync", "git", "rm"])
def test_a_tool_that_deletes_costs_no_name(mnt, command):
    need(command.split()[0])
    os.mkdir(mnt / "../empty")
    run(["sh", "-c", command], cwd=mnt, ok=None)
    mnt.remount()
    assert [read(mnt / path) for path in ("atoms/in/name", "space/file", f"{NAMES}/name")] == [b"old"] * 3


def test_a_name_stays_until_its_placeholder_is_replaced(mnt):
    """Makes the calls of tar, which may be interrupted between any two."""
    path, target = mnt / f"{NAMES}/name", f"../{put(mnt, b'new')}"
    os.unlink(path)
    os.close(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0))
    assert read(mnt / "atoms/in/name") == b"old"
    with pytest.raises(PermissionError):
        os.rename(path, mnt / f"{NAMES}/other")
    os.unlink(path)
    assert read(mnt / "atoms/in/name") == b"old"
    with ThreadPoolExecutor() as other_thread:
        other_thread.submit(os.symlink, target, path).result()
    wait_for(lambda: read(mnt / "atoms/in/name") == b"new", "the new record")
    assert os.listdir(mnt / "atoms/in") == ["name"]
