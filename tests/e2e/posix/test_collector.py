"""Garbage collection in a mount: at rest, of segments from a backup or a bucket, and of data that only the bucket has."""
import json
import os
import random
import re

import pytest

from lib import (MIB, Store, append, check, check_eq, frame, protofs, random_bytes, read, read_text, run, temporary_dir, wait_for,
                 write)

PAGE = 4096


def segments_in(directory):
    return [name for name in os.listdir(directory) if re.fullmatch(r"[0-9a-f-]{36}", name)]


def stored(mnt):
    """The total size of the segments, wherever their bytes are."""
    return sum(os.path.getsize(mnt / f"wal/{name}") for name in segments_in(mnt / "wal"))


def test_an_idle_mount_collects_garbage():
    with Store("--undo=no") as store, store.mount() as mnt:
        write(mnt / "stays", kept := random_bytes(MIB), sync=True)
        write(mnt / "goes", bytes(50 * MIB), sync=True)
        os.unlink(mnt / "goes")
        wait_for(lambda: int(run(["du", "-sm", store.dir], ok=(0, 1)).out.split()[0]) < 30, "a collection", interval=0.5)
        check_eq(read(mnt / "stays"), kept, "the file that stays")


@pytest.mark.short
def test_restored_segments_are_collected_but_not_those_of_clients():
    client = "01900000-0000-7000-8000-000000000001"  # ordered by time, like the UUIDs of the tree
    with Store("--undo=no") as store, Store(init=False) as other:
        with store.mount() as mnt:
            append(mnt / f"space/{client}", frame(b"atom"))
            write(mnt / "stays", kept := random_bytes(MIB), sync=True)
            write(mnt / "goes", bytes(4 * MIB), sync=True)
        protofs("backup", store, backup := f"{store.base}/backup")
        protofs("restore", backup, other.dir)
        with other.mount() as mnt:
            check(json.loads(protofs("gc", mnt, "--json").out)["live_bytes"] >= 5 * MIB, "gc does not see the restored files")
            os.unlink(mnt / "goes")
            write(mnt / ".ctl/sweep", b"1")
            mnt.remount()
            check_eq(set(segments_in(mnt / "wal")) & set(store.segments()), {client}, "the restored segments that are left")
            check_eq(read(mnt / "stays"), kept, "the file that stays")


def test_inherited_segments_are_collected_and_downloaded_once():
    """The pages lie in random order, and the cache holds a fraction of them."""
    data = random_bytes(4 * MIB)
    with temporary_dir() as bucket, Store("--undo=no", "--compression=none", "--cloud", f"file://{bucket}", "--block-size", "64K") as store:
        with store.mount() as mnt:
            with open(mnt / "stays", "wb", buffering=0) as file:
                for count, at in enumerate(random.Random(1).sample(range(0, len(data), PAGE), len(data) // PAGE), 1):
                    os.pwrite(file.fileno(), data[at:at + PAGE], at)
                    if count % 32 == 0:
                        os.fsync(file.fileno())
            write(mnt / "goes", bytes(4 * MIB), sync=True)
            write(mnt / ".ctl/flush", b"1")
        with Store(init=False) as clone:
            protofs("clone", f"file://{bucket}", clone.dir)
            with clone.mount("take_over", "download=no", "cache_max=1M") as mnt:
                os.unlink(mnt / "goes")
                write(mnt / ".ctl/sweep", b"1")
                upload = read_text(mnt / ".ctl/upload")
                check(float(re.search(r"([\d.]+) MiB received", upload)[1]) <= 8, f"blocks were fetched twice: {upload}")
                mnt.remount()
                check(stored(mnt) < 5 * MIB, "the deleted file still takes space")
                check_eq(read(mnt / "stays"), data, "the file that stays")
