"""Records and auxiliary files in .protofs/data. This process takes the leases; its children see the present."""
import contextlib
import os

import pytest

from cloud_lib import flush
from cluster_lib import Cluster
from file_bucket import cloned, clouded
from lib import Store, append, need, new_uuid, put, read, read_text, run, stats, wait_for, write

DATA = ".protofs/data"
NAMES, SPACE = f"{DATA}/records", f"{DATA}/space"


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


@pytest.fixture
def restored(mnt):
    """A copy of MNT in a new filesystem, whose restore lasts until it is mounted again."""
    with alone() as (new, _):
        run(["cp", "-aT", mnt, new])
        yield new


def shown(directory):
    return {entry.name: read(entry) for entry in os.scandir(directory)}


def times(directory):
    return [(attr.st_ino, attr.st_mtime_ns, attr.st_ctime_ns) for attr in map(os.lstat, [directory, *os.scandir(directory)])]


@pytest.mark.parametrize("mounts", [alone, with_follower, with_replica])
@pytest.mark.parametrize("directory", ["atoms/by-name", "space"])
def test_nothing_changes_under_a_copy(mounts, directory):
    with mounts() as (owner, source):
        def collect(mark):
            write(owner / ".ctl/gc", b"files all")
            write(owner / mark, b"", sync=True)
            wait_for(lambda: os.path.exists(source / mark), "the source to catch up")

        live, copied = owner / directory, source / (SPACE if directory == "space" else NAMES)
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
def test_a_tool_that_has_listed_changes_the_present(restored):
    def listed(path):
        os.listdir(restored / DATA)
        os.listdir(restored / SPACE)
        return restored / path

    write(listed(f"{SPACE}/file"), b"longer")
    os.truncate(listed(f"{SPACE}/file"), 4)
    os.setxattr(listed(f"{SPACE}/file"), "user.a", b"1")
    with open(listed(f"{SPACE}/file")) as file:
        os.fchmod(file.fileno(), 0o600)
    late = listed(f"{SPACE}/late")
    write(restored / "space/late", b"first")
    write(late, b"second")
    assert shown(restored / SPACE) == {"file": b"long", "late": b"second"}
    assert (os.stat(restored / "space/file").st_mode, os.listxattr(restored / "space/file")) == (0o100600, ["user.a"])


def test_only_records_and_auxiliary_files_are_taken(restored):
    for path in f"{SPACE}/space_root", f"{SPACE}/{new_uuid()}":
        with pytest.raises(PermissionError):
            write(restored / path, b"")
    with pytest.raises(PermissionError):
        os.symlink("name", restored / f"{NAMES}/link")
    for old, new in (f"{SPACE}/file", f"{SPACE}/space_root"), (f"{NAMES}/name", f"{NAMES}/other"):
        with pytest.raises(PermissionError):
            os.rename(restored / old, restored / new)


AT_THE_TOP = {"rsync": "rsync -a --delete ../empty/ .", "git": "git init -q && git clean -fdx", "rm": "rm -rf .protofs",
              "find": "find . -name name -delete", "sed": "find . -type f | xargs -n1 sed -i s/./x/"}


@pytest.mark.parametrize("tool", AT_THE_TOP)
def test_a_tool_at_the_top_fails_and_changes_no_record_and_no_health(mnt, tool):
    need(tool)
    os.mkdir(mnt / "../empty")
    assert "not permitted" in run(["sh", "-c", AT_THE_TOP[tool]], cwd=mnt, ok=None).err
    assert "Change records in .protofs/atoms/by-name" in read_text(mnt / ".ctl/errors") and stats(mnt)["health"]["state"] == "ok"
    mnt.remount()
    assert [read(mnt / path) for path in ("atoms/in/name", "space/file", f"{NAMES}/name")] == [b"old"] * 3
    assert stats(mnt)["health"]["state"] == "ok"


@pytest.mark.short
def test_a_restore_ends_with_its_mount(restored):
    write(restored / f"{SPACE}/more", b"")
    restored.remount()
    with pytest.raises(PermissionError):
        write(restored / f"{SPACE}/late", b"")


def test_a_tool_at_the_top_changes_no_record_and_no_health_right_after_a_restore(restored):
    assert "not permitted" in run(["sh", "-c", AT_THE_TOP["sed"]], cwd=restored, ok=None).err
    run(["sh", "-c", f"rm -rf {NAMES}; printf new >{NAMES}/name"], cwd=restored)
    for _ in range(2):
        assert read(restored / "atoms/in/name") == b"old" and stats(restored)["health"]["state"] == "ok"
        restored.remount()


def test_chmod_and_writes_in_place_change_nothing(mnt):
    os.makedirs(mnt / "atoms/by-name/directory", 0o750)
    run(["chmod", "-R", "go=", mnt / DATA])
    for path in f"{NAMES}/name", f"{SPACE}/file":
        for redirection in ">", ">>":
            assert "not permitted" in run(["sh", "-c", f"printf new {redirection}{path}"], cwd=mnt, ok=2).err
    assert [os.stat(mnt / path).st_mode & 0o777 for path in ("atoms/by-name/directory", "atoms/by-name/name", "space/file")] == \
        [0o750, 0o644, 0o644]


def test_an_open_file_outlasts_its_record(mnt):
    with open(mnt / f"{NAMES}/name", "rb") as file:
        write(mnt / "atoms/by-name/name", b"longer")
        assert file.read() == b"old"
