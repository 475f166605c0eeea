"""Archives a store with directories of records, a change feed and a rescue; and its bucket, a backup and a file copy.

    PROTOFS=<the released program> PYTHONPATH=tests/e2e/lib python3 -m stored.records tests/e2e/stores/records/<version>.tar.xz
"""
import os
import sys

from lib import Store, protofs, run, temporary_dir, write
from stored.cluster import pack
from stored.shared import RECORDS, feed

FILES = {"file": b"an ordinary file\n" * 5000, f"{RECORDS}/a/b/kept.json": b'{"version": 2}', f"{RECORDS}/top": b"raw"}
RESCUED = b"deleted by mistake\n"
CHANGES = ["a/b/kept.json", "top"]  # the names in the feed, after the cursor in the file "cursor"


def make(top, archive):
    protofs("init", f"{top}/store", "--recommended", "--block-size", "64K", "--cloud", f"file://{top}/bucket",
            "--changes-keep", "3000d", "--undo-keep", "3000d", "--bucket-keep", "3000d")
    with Store(init=False, at=f"{top}/store") as store, store.mount() as mnt:
        os.makedirs(mnt / f"{RECORDS}/a/b")
        for directory in "", f"{RECORDS}/a", f"{RECORDS}/a/b":
            os.chmod(mnt / directory, 0o777)  # any user may run the tests
        write(mnt / f"{RECORDS}/a/b/kept.json", b'{"version": 1}')
        write(f"{top}/cursor", feed(mnt, "start")[-1]["cursor"].encode())
        for name, data in {**FILES, "rescued": RESCUED}.items():
            write(mnt / name, data, sync=True)
        mnt.remount()  # a fresh file is not rescued
        write(mnt / "newer", b"")
        os.unlink(mnt / "rescued")
        protofs("flush", mnt)
        protofs("backup", mnt, f"{top}/backup")
        run(["cp", "-r", f"{mnt}/.", f"{top}/copy"])
        protofs("umount", mnt, "--flush")
        mnt.daemon.wait()
        mnt.ended()
        pack(top, ("store", "bucket", "backup", "copy", "cursor"), archive)


if __name__ == "__main__":
    with temporary_dir() as base:
        make(base, sys.argv[1])
