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
