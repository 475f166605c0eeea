"""snap/: a snapshot preserves the files until it is removed."""
import errno
import os
import shutil

import pytest

from lib import MIB, Store, check, check_eq, check_errno, random_bytes, read, write


@pytest.mark.short
def test_files_come_back():
    with Store() as store, store.mount() as mnt:
        os.makedirs(mnt / "photos/2025")
        old = {"notes.txt": b"first\n", "photos/2025/a": random_bytes(3 * MIB), "photos/b": random_bytes(5000)}
        for name, data in old.items():
            write(mnt / name, data)
        os.symlink("notes.txt", mnt / "link")
        os.mkdir(mnt / "snap/monday")
        write(mnt / "notes.txt", b"second\n")
        write(mnt / "photos/b", random_bytes(9000))
        shutil.rmtree(mnt / "photos/2025")
        os.mkdir(mnt / "snap/tuesday")

        def check_monday():
            check_eq(sorted(name for name in os.listdir(mnt / "snap") if not name.startswith("undo-")), ["monday", "tuesday"], "snap/")
            check_eq(sorted(os.listdir(mnt / "snap/monday")), ["link", "notes.txt", "photos"], "the top directory of monday")
            for name, data in old.items():
                check(read(mnt / f"snap/monday/{name}") == data, f"{name} is as it was on monday")
            check_eq(os.readlink(mnt / "snap/monday/link"), "notes.txt", "the link")
            check_eq(read(mnt / "notes.txt"), b"second\n", "notes.txt today")
            check_eq(sorted(os.listdir(mnt / "snap/tuesday/photos")), ["b"], "photos on tuesday")

        check_monday()
        mnt.remount()
        check_monday()
        shutil.copytree(mnt / "snap/monday/photos/2025", mnt / "photos/2025")
        check(read(mnt / "photos/2025/a") == old["photos/2025/a"], "a deleted directory is back")


@pytest.mark.short
def test_they_are_read_only_and_go():
    with Store() as store, store.mount() as mnt:
        write(mnt / "file", b"x")
        os.mkdir(mnt / "snap/one")
        check_eq(os.listdir(mnt), ["file"], "snap/ is found without being listed")
        check_errno(errno.EEXIST, "the same name again", os.mkdir, mnt / "snap/one")
        check_errno(errno.EROFS, "writing to a snapshot", write, mnt / "snap/one/file", b"y")
        check_errno(errno.EROFS, "removing a file of a snapshot", os.unlink, mnt / "snap/one/file")
        check_errno(errno.EROFS, "mkdir in a snapshot", os.mkdir, mnt / "snap/one/new")
        os.rmdir(mnt / "snap/one")
        check_eq(os.listdir(mnt / "snap"), [], "snap/ after rmdir")
        check_errno(errno.ENOENT, "rmdir once more", os.rmdir, mnt / "snap/one")
        check_errno(errno.ENOENT, "what was in it", read, mnt / "snap/one/file")
