"""The order and the range of timestamps."""
import os

import pytest

from lib import Store, check, check_eq, read, write


@pytest.mark.short
def test_a_later_write_is_never_older_than_a_touch():
    with Store() as store, store.mount() as mnt:
        write(mnt / "stamp", b"")
        for _ in range(100):
            os.utime(mnt / "stamp")
            write(mnt / "out", b"x")
            check(os.stat(mnt / "out").st_mtime_ns >= os.stat(mnt / "stamp").st_mtime_ns, "the order of mtimes")


@pytest.mark.short
def test_times_out_of_range_are_clamped():
    with Store() as store, store.mount() as mnt:
        write(mnt / "file", b"x")
        os.utime(mnt / "file", (-2**40, 2**40))
        mnt.remount()
        attr = os.stat(mnt / "file")
        check_eq((attr.st_atime_ns, attr.st_mtime_ns), (-2**63, 2**63 - 1), "the nearest times that can be stored")
        check_eq(read(mnt / "file"), b"x", "a read, which computes the age of the access time")


@pytest.mark.short
def test_a_write_gives_equal_times_that_no_later_change_precedes():
    with Store() as store, store.mount() as mnt, open(mnt / "file", "wb", buffering=0) as file:
        last = 0
        for i in range(200):
            file.write(b"x")
            attr = os.fstat(file.fileno())
            assert last < attr.st_mtime_ns == attr.st_ctime_ns
            last = attr.st_mtime_ns
            write(mnt / f"{i}", b"")
            assert os.stat(mnt / f"{i}").st_mtime_ns >= last
            os.utime(mnt / "0")
            assert os.stat(mnt / "0").st_mtime_ns >= last
