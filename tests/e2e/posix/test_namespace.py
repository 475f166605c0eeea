"""Listings, inode numbers, file handles and attributes identify files as a local filesystem does."""
import ctypes
import errno
import os
import re
import sys

import pytest

from lib import Store, check, check_eq, check_errno, check_in, handle_of, open_handle, protofs, publish, put, read, run, write

libc = ctypes.CDLL(None, use_errno=True)


def listed_inodes(path):
    """The names of a small directory, "." and ".." included, with the inode numbers that the listing reports."""
    fd = os.open(path, os.O_RDONLY)
    found, data = {}, ctypes.create_string_buffer(1 << 16)
    while (size := libc.getdents64(fd, data, len(data))) > 0:
        rest = data.raw[:size]
        while rest:
            length = int.from_bytes(rest[16:18], sys.byteorder)
            found[rest[19:length].split(b"\0")[0].decode()] = int.from_bytes(rest[:8], sys.byteorder)
            rest = rest[length:]
    os.close(fd)
    return found


@pytest.mark.short
def test_overlapping_listings_lose_no_name():
    with Store() as store, store.mount() as mnt:
        names = [f"{i:0200}" for i in range(650)]
        for name in names[:600]:
            os.mknod(mnt / name)
        with os.scandir(mnt) as early:
            for _ in range(400):
                next(early)
            for name in names[600:]:
                os.mknod(mnt / name)
            with os.scandir(mnt) as late:
                head = next(late)
                list(early)
                check_eq(len({entry.name for entry in (head, *late)}), len(names), "names in the later listing")


@pytest.mark.short
def test_inode_numbers_are_small_distinct_and_stable():
    with Store() as store, store.mount() as mnt:
        pointer = put(mnt, b"{}", "json")
        publish(mnt, pointer)
        os.makedirs(mnt / "a/b")
        for name in ("a/f", "space/f"):
            write(mnt / name, b"x")
        for name in "st":
            os.mkdir(mnt / f"snap/{name}")
        names = ["", "a", "a/f", "space/f", "snap/s", "snap/s/a/f", "snap/t/a/f", "roots/1", f"wal/{pointer.segment}",
                 *(f"atoms/{pointer}{suffix}" for suffix in ("", ".json", ".frame", ".d"))]
        before = {name: os.lstat(mnt / name).st_ino for name in names}
        check(max(before.values()) < 1 << 53 and len(set(before.values())) == len(names), f"the numbers: {before}")
        os.rmdir(mnt / "snap/s")
        os.mkdir(mnt / "snap/s")
        mnt.remount()
        check_eq({name: os.lstat(mnt / name).st_ino for name in reversed(names)}, before, "after a remount")


@pytest.mark.short
def test_listings_report_the_inode_numbers_of_stat():
    with Store() as store, store.mount() as mnt:
        segment = put(mnt, b"x").segment
        os.makedirs(mnt / "a/b/c")
        os.mkdir(mnt / "snap/s")
        for directory in ("a", "a/b", "snap/s", "snap/s/a/b", "wal", f"atoms/{segment}"):
            listed = listed_inodes(mnt / directory)
            check_in("..", listed, directory)
            check_eq(listed, {name: os.lstat(mnt / f"{directory}/{name}").st_ino for name in listed}, directory)


@pytest.mark.short
def test_file_handles_in_snapshots_survive_a_remount():
    with Store() as store, store.mount() as mnt:
        for name in "st":
            write(mnt / "f", name.encode())
            os.mkdir(mnt / f"snap/{name}")
        before = {name: handle_of(mnt / f"snap/{name}/f") for name in "st"}
        mnt.remount()
        check_eq({name: handle_of(mnt / f"snap/{name}/f") for name in "ts"}, before, "the handles")


@pytest.mark.root("to open a file by its handle")
def test_a_snapshot_opens_by_handle_before_any_lookup():
    with Store() as store, store.mount() as mnt:
        os.makedirs(mnt / "a/b")
        write(mnt / "a/b/f", b"x")
        os.mkdir(mnt / "snap/s")
        handles = {name: handle_of(mnt / f"snap/s/{name}") for name in ("a/b/f", "a/b")}
        for name, handle in handles.items():
            mnt.remount()
            export = os.open(mnt / "snap", os.O_RDONLY)
            fd = libc.open_by_handle_at(export, handle, os.O_RDONLY)
            os.close(export)
            check(fd >= 0, f"{name}: {os.strerror(ctypes.get_errno())}")
            check(os.path.samestat(os.fstat(fd), os.stat(mnt / f"snap/s/{name}")), f"another file than {name}")
            os.close(fd)


@pytest.mark.root("to open a file by its handle")
def test_a_rollback_keeps_the_handles_of_the_files_that_it_keeps():
    with Store() as store, store.mount() as mnt:
        write(mnt / "kept", b"kept")
        os.mkdir(mnt / "snap/s")
        os.mknod(mnt / "lost")
        kept, lost = handle_of(mnt / "kept"), handle_of(mnt / "lost")
        mnt.umount()
        protofs("snapshot", "rollback", store, "s")
        mnt.start()
        os.mknod(mnt / "other")
        check_errno(errno.ESTALE, "the handle of the lost file", open_handle, mnt, lost)
        with open(open_handle(mnt, kept), "rb") as file:
            check_eq(file.read(), b"kept", "the other file")


def test_a_resolved_path_outlives_a_rename_over_it():
    """O_PATH stops where a racing open(2) can be overtaken: after the lookup, and before the daemon sees an open."""
    with Store() as store, store.mount() as mnt:
        for name in ("old", "new"):
            write(mnt / name, name.encode())
            os.symlink(name, mnt / f"{name}-link")
        file, link = (os.open(mnt / name, os.O_PATH | os.O_NOFOLLOW) for name in ("old", "old-link"))
        os.rename(mnt / "new", mnt / "old")
        os.rename(mnt / "new-link", mnt / "old-link")
        check_eq(read(f"/proc/self/fd/{file}"), b"old", "the replaced file")
        check_eq(os.readlink("", dir_fd=link), "old", "the replaced link")
        os.close(file)
        os.close(link)


def test_files_have_birth_times():
    has_statx = tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) >= (6, 6)
    with Store() as store, store.mount() as mnt:
        os.mknod(mnt / "f")
        created = os.stat(mnt / "f").st_ctime_ns
        born = [created // 10**9, (created - 10**6) // 10**9] if has_statx else [0]
        write(mnt / "f", b"abc")
        os.utime(mnt / "f", (5, 7))
        mnt.remount()
        check_in(run(["stat", "-c", "%W %X %Y %s", mnt / "f"]).out, [f"{second} 5 7 3\n" for second in born], "statx")


@pytest.mark.root("to set trusted attributes")
@pytest.mark.also_idmap
def test_trusted_attributes_are_listed_to_root_only():
    with Store() as store, store.mount("allow_other") as mnt, open(mnt / "f", "w") as file:
        names = ["trusted.a", "trusted.b", "user.a", "user.b"]
        for name in names:
            os.setxattr(file.fileno(), name, b"")
        check_eq(sorted(os.listxattr(file.fileno())), names, "for root")
        os.seteuid(1)
        try:
            check_eq(sorted(os.listxattr(file.fileno())), names[2:], "for a user")
        finally:
            os.seteuid(0)
