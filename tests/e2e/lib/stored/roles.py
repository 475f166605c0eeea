"""Archives two filesystems that a released version has moved with `claim`, for test_earlier_roles.py.

    PROTOFS=<the released program> PYTHONPATH=tests/e2e/lib python3 -m stored.roles tests/e2e/stores/roles/<version>.tar.xz

Each has a `bucket`, the store `first` that created and released it, a `backup` and a `clone` of that time, and the
store `second`. That has claimed it, and has replaced all segments of the tree. In `released`, which is portable, it was
then unmounted. In `held` it was killed, with a file that it had not uploaded.
"""
import os
import sys

from lib import MIB, Store, protofs, temporary_dir, write
from stored.cluster import pack

FIRST = {"first": b"written on the first machine\n" * 3000}
SECOND = FIRST | {"second": b"written on the second machine\n"}
FILES = {"released": SECOND, "held": SECOND | {"unsent": b"never uploaded\n"}}


def make(top: str, state: str) -> None:
    url = f"file://{top}/bucket"
    os.mkdir(top)
    flags = ["--portable"] if state == "released" else []
    with Store("--block-size", "64K", "--cloud", url, "--upload-interval", "1h", *flags, at=f"{top}/first") as store:
        with store.mount("claim", "stop_timeout=1min") as mnt:
            os.chmod(mnt, 0o777)  # any user may run the tests
            write(mnt / "first", FIRST["first"], sync=True)
            write(mnt / "junk", bytes(MIB), sync=True)
            protofs("backup", mnt, f"{top}/backup")
    for name in "clone", "second":
        protofs("clone", url, f"{top}/{name}")
    with Store(init=False, at=f"{top}/second") as store, store.mount("claim", "stop_timeout=1min") as mnt:
        os.unlink(mnt / "junk")
        write(mnt / "second", SECOND["second"], sync=True)
        protofs("gc", mnt)
        protofs("flush", mnt)
        if state == "held":
            write(mnt / "unsent", FILES[state]["unsent"], sync=True)
            mnt.kill9()


if __name__ == "__main__":
    with temporary_dir() as base:
        for kind in FILES:
            make(f"{base}/{kind}", kind)
        pack(base, FILES, sys.argv[1])
