"""Archives a plain and an encrypted filesystem with non-default settings, for test_earlier_settings.py.

    PROTOFS=<the released program> PYTHONPATH=tests/e2e/lib python3 -m stored.settings tests/e2e/stores/settings/<version>.tar.xz

Each has a crashed store with a backlog, its bucket with two recovery points, a backup and a clone.
"""
import json
import os
import sys

from lib import Store, append, frame, protofs, temporary_dir, write
from stored.cluster import SETTINGS, pack

KINDS = ("plain", "encrypted")
VERSIONS = (b"the first version\n" * 5000, b"the second version\n" * 5000)
UNSENT = b"synced, but not uploaded\n"
INDEXED = "0b5e7c1a-3f2d-4c6b-9a8e-1d2c3b4a5f60"  # from version 6 on: a segment of VERSIONS, large enough for an atom index


def key_flags(top):
    return ("--key-file", f"{top}/passphrase") if top.endswith("/encrypted") else ()


def make(top):
    url, key, times = f"file://{top}/bucket", key_flags(top), []
    os.mkdir(top)
    if key:
        write(key[1], b"the passphrase of a test fixture\n", mode=0o600)
    encryption = ("--encrypt", "--compression", "zstd", *key) if key else ()
    with Store("--block-size", "64K", "--cloud", url, *SETTINGS, *encryption, at=f"{top}/store") as store:
        with store.mount() as mnt:
            os.chmod(mnt, 0o777)  # any user may run the tests
            append(mnt / f"space/{INDEXED}", b"".join(map(frame, VERSIONS)))
            for number, data in enumerate(VERSIONS):
                write(mnt / "file", data, sync=True)
                os.mkdir(mnt / f"snap/{number}")
                protofs("gc", mnt)
                protofs("flush", mnt)
                times.append(json.loads(protofs("history", url, "--json", *key).out)["newest"])
            protofs("backup", mnt, f"{top}/backup")
            protofs("clone", url, f"{top}/clone", *key)
            write(mnt / "unsent", UNSENT, sync=True)
            mnt.kill9()
        if key:
            write(f"{top}/recovery-key", protofs("key", "export", store).out.encode(), mode=0o600)
    write(f"{top}/times.json", json.dumps(times).encode())


if __name__ == "__main__":
    with temporary_dir() as base:
        for kind in KINDS:
            make(f"{base}/{kind}")
        pack(base, KINDS, sys.argv[1])
