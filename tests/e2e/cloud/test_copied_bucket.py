"""A bucket that was copied without its object metadata is verified against the manifests."""
import contextlib
import errno
import glob
import os

import pytest

from cloud_lib import settle
from lib import MIB, Store, check_eq, check_errno, check_in, flip, protofs, random_bytes, read, refused, run, temporary_dir, write

DATA = random_bytes(12 * MIB)


@contextlib.contextmanager
def copied_bucket(compression="none"):
    """Yields the path of the copy, and that of the first block of the file in it. Only plain objects need their metadata."""
    with temporary_dir() as there, Store(f"--compression={compression}", "--cloud", f"file://{there}/bucket") as store:
        with store.mount("stop_timeout=1min") as mnt:
            write(mnt / "file", DATA, sync=True)
            settle(mnt)
        run(["cp", "-r", f"{there}/bucket", f"{there}/copy"])
        yield f"{there}/copy", min(path for path in glob.glob(f"{there}/copy/wal/*/*") if os.path.getsize(path) >= 5 * MIB)


@pytest.mark.short
@pytest.mark.parametrize("compression", ["zstd", "none"])
def test_an_intact_copy_is_read_and_passes(compression):
    with copied_bucket(compression) as (copy, _), Store(init=False) as clone:
        check_eq(protofs("clone", f"file://{copy}", clone, "--take-over").err, "", "warnings")
        clone.fsck("--cloud", "--deep")
        with clone.mount() as mnt:
            check_eq(read(mnt / "file"), DATA, "the file")
            protofs("scrub", mnt, "--cloud")


def test_a_corrupt_copy_gives_errors_and_no_bytes():
    with copied_bucket() as (copy, block), Store(init=False) as clone, Store(init=False) as full:
        flip(block, 100000)
        refused("clone", f"file://{copy}", full, "--full", says=["does not match the manifest"])
        protofs("clone", f"file://{copy}", clone)
        clone.fsck("--cloud", ok=1)
        clone.fsck("--cloud", "--deep", ok=1)
        with clone.mount() as mnt:
            check_errno(errno.EIO, "a read", read, mnt / "file")
            protofs("scrub", mnt, "--cloud", ok=1)


@pytest.mark.short
def test_clone_names_the_bytes_that_no_checksum_covers():
    with copied_bucket() as (copy, block), Store(init=False) as clone:
        os.unlink(f"{os.path.dirname(block)}/{5 * MIB:020}")
        left = sum(map(os.path.getsize, glob.glob(f"{os.path.dirname(block)}/*")))
        check_in(f"{left} bytes cannot be verified", protofs("clone", f"file://{copy}", clone, "--allow-data-loss").err, "warnings")
        with clone.mount() as mnt, open(mnt / "file", "rb") as file:
            check_eq(os.pread(file.fileno(), MIB, 11 * MIB), DATA[11 * MIB:], "the bytes after the hole")
