"""What each kind of sync makes durable, and what it leaves alone."""
import errno
import mmap
import os
import sqlite3

import pytest

from lib import MIB, Store, check_errno, close_dead, errors_text, preloading, random_bytes, read, run, shell, temporary_dir, write

pytestmark = pytest.mark.each_namespace

NO_FLUSHER = "flush_interval=10m"
FILES = {f"f{size}": random_bytes(size) for size in (1, 5000, 100_000, MIB + 1)}


def unpack(top):
    os.makedirs(f"{top}/deep")
    for name, data in FILES.items():
        write(f"{top}/deep/{name}", data)


def is_whole(top):
    return {name: read(f"{top}/deep/{name}") for name in FILES} == FILES


def sync_directory(path, call):
    fd = os.open(path, os.O_RDONLY)
    try:
        call(fd)
    finally:
        os.close(fd)


def crash(mnt):
    mnt.kill9()
    mnt.start()


@pytest.fixture
def mnt():
    with Store() as store, store.mount(NO_FLUSHER) as mounted:
        yield mounted


@pytest.mark.short
@pytest.mark.parametrize("script, top", [("sync new", "new"), ("mkdir other && sync other", "new"),
                                         ("mv new done && touch mark && sync mark", "done")])
def test_an_installed_tree_has_its_contents(mnt, script, top):
    unpack(mnt / "new")
    shell(script, cwd=mnt)
    crash(mnt)
    assert is_whole(mnt / top)


@pytest.mark.short
def test_a_sync_of_the_mountpoint_covers_everything(mnt):
    write(mnt / "mapped", b"old", sync=True)
    unpack(mnt / "tree")
    write(mnt / "atoms/in/record", b"new")
    write(mnt / "space/auxiliary", b"new")
    log, mapped = os.open(mnt / "open", os.O_WRONLY | os.O_CREAT), os.open(mnt / "mapped", os.O_RDWR)
    os.write(log, b"new")
    with mmap.mmap(mapped, 0) as pages:
        pages.madvise(mmap.MADV_DONTFORK)  # the end of a child's mapping would write the pages back
        pages[:] = b"new"
        run(["sync", mnt])
        mnt.kill9()
    close_dead(log)
    close_dead(mapped)
    mnt.start()
    assert is_whole(mnt / "tree")
    assert [read(mnt / name) for name in ("open", "mapped", "atoms/in/record", "space/auxiliary")] == [b"new"] * 4


def test_a_commit_of_sqlite_does_not_wait_for_other_files(mnt):
    os.mkdir(mnt / "below")
    unpack(mnt / "tree")
    for name in "db", "below/db":
        database = sqlite3.connect(mnt / name)
        database.execute("create table t (x)")
        database.close()
    crash(mnt)
    assert read(mnt / "tree/deep/f5000") == b"" and os.path.getsize(mnt / "below/db") > 0


@pytest.mark.sees_callers("to recognize the thread of SQLite")
def test_neither_does_that_of_sqlite_without_fdatasync(mnt):
    database = sqlite3.connect(mnt / "db", isolation_level=None)
    database.executescript("create table t (x); begin; insert into t values (1)")
    journal = read(mnt / "db-journal")
    database.close()
    for name, data, covered in ("journal", journal, False), ("zeros", bytes(len(journal)), True):
        unpack(mnt / name)
        with open(mnt / f"{name}/file", "w+b", buffering=0) as file:
            file.write(data)
            os.fsync(file.fileno())
            sync_directory(mnt / name, os.fsync)
        crash(mnt)
        assert is_whole(mnt / name) == covered


def test_the_syncs_of_a_database_weaken_those_of_no_other_program(mnt):
    database = sqlite3.connect(mnt / "db", isolation_level=None)
    database.executescript("create table t (x); begin; insert into t values (1)")
    journal = read(mnt / "db-journal")
    database.close()
    for directory, covers_open_files in ("tree", False), (".", True):
        unpack(mnt / directory)
        files = [os.open(mnt / name, os.O_RDWR | os.O_CREAT | os.O_TRUNC) for name in ("journal", "mapped")]
        os.write(files[0], journal)
        os.write(files[1], b"old")
        os.fsync(files[0])
        with mmap.mmap(files[1], 0) as pages:
            pages.madvise(mmap.MADV_DONTFORK)
            pages[:] = b"new"
            run(["sync", mnt / directory])
            mnt.kill9()
        for fd in files:
            close_dead(fd)
        mnt.start()
        assert is_whole(mnt / directory) and (read(mnt / "mapped") == b"new" or not covers_open_files)


def test_a_file_that_only_looks_open_is_included(mnt):
    """The daemon cannot tell an idle writer from one whose close it has yet to learn of."""
    data = random_bytes(2 * MIB)
    os.mkdir(mnt / "d")
    fd = os.open(mnt / "d/large", os.O_WRONLY | os.O_CREAT)
    os.write(fd, data)
    sync_directory(mnt / "d", os.fsync)
    mnt.kill9()
    close_dead(fd)
    mnt.start()
    assert read(mnt / "d/large") == data


def imitating_syncfs(store):
    return preloading("other_fuse") | {"INIT_FLAGS": f"{store.base}/flags", "SYNCFS": "1"}


def test_syncfs_covers_files_and_records():
    with Store() as store, store.mount(NO_FLUSHER, env=imitating_syncfs(store)) as mnt:
        unpack(mnt / "tree")
        write(mnt / "atoms/in/record", b"new")
        sync_directory(mnt / "tree", os.fdatasync)
        crash(mnt)
        assert is_whole(mnt / "tree") and read(mnt / "atoms/in/record") == b"new"


def test_an_outage_does_not_block_syncfs():
    with temporary_dir() as base, Store("--cloud", f"file://{base}/bucket") as store:
        with store.mount(NO_FLUSHER, "durability=cloud", env=imitating_syncfs(store)) as mnt:
            write(mnt / "first", b"x", sync=True)
            os.rename(f"{base}/bucket", f"{base}/away")
            unpack(mnt / "tree")
            check_errno(errno.EIO, "syncfs", sync_directory, mnt, os.fdatasync)
            assert "the data is on this disk" in errors_text(mnt)
            mnt.kill9()
            os.rename(f"{base}/away", f"{base}/bucket")
            mnt.start()
            assert is_whole(mnt / "tree")
