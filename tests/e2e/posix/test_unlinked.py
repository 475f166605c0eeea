"""An unlinked file lives as long as the kernel refers to it, and no longer."""
import os
import resource

import pytest

from lib import MIB, Store, random_bytes, read, run, wait_for, wait_released, write


def inodes(mnt):
    disk = os.statvfs(mnt)
    return disk.f_files - disk.f_ffree


@pytest.mark.parametrize("directory, count", [("space", 3), (".", 1500)])
def test_a_path_descriptor_keeps_its_file(directory, count):
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    with Store() as store, store.mount() as mnt:
        path, held = mnt / f"{directory}/f", []
        for i in range(count):
            write(path, b"%d" % i)
            held.append(os.open(path, os.O_PATH))
            os.unlink(path)
        wait_released(mnt)
        for i, fd in enumerate(held):
            assert (read(f"/proc/self/fd/{fd}"), os.fstat(fd).st_nlink) == (b"%d" % i, 0)
            os.close(fd)
        wait_for(lambda: inodes(mnt) < 3, "the deletion of the inodes")


@pytest.mark.root("for a bind mount")
def test_a_bind_mount_keeps_a_replaced_file():
    with Store() as store, store.mount() as mnt:
        bound = f"{store.base}/bound"
        write(bound, b"")
        write(mnt / "config", b"old")
        run(["mount", "--bind", mnt / "config", bound])
        try:
            run(["install", "/dev/null", mnt / "config"])
            wait_released(mnt)
            assert read(bound) == b"old"
        finally:
            run(["umount", "-i", bound])


def test_the_next_write_finds_the_space_of_a_removed_file():
    data = random_bytes(3 * MIB)
    with Store() as store, store.mount("quota=4M") as mnt:
        write(mnt / "0", data)
        for i in range(20):
            with open(mnt / f"{i + 1}", "wb") as file:
                wait_released(mnt)
                os.unlink(mnt / f"{i}")
                os.posix_fallocate(file.fileno(), 0, len(data))
