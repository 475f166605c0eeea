"""A bucket can be restored without protofs: list, get and cat rebuild every segment, and a new store imports them."""
import json
import os
import sys

import pytest

import bare_restore
from cloud_lib import cloud_of, settle
from lib import (HERE, Store, append, check, check_eq, check_in, flip, frame, new_uuid, protofs, publish, put, random_bytes, read,
                 rng, run, temporary_dir, wait_for, write)
from s3_lib import clean_environment, new_bucket, rgw

BLOCK = 64 << 10


def fill(mnt):
    """Segments of clients and atoms of ours, a root, an auxiliary file. Returns the pointer of the root and its payload."""
    segment = new_uuid()
    for size in (10, 3 * BLOCK, 100, BLOCK, 7):
        append(f"{mnt}/.protofs/space/{segment}", frame(random_bytes(size)))
    append(f"{mnt}/.protofs/space/{new_uuid()}", frame(random_bytes(5 * BLOCK - 9)))  # ends where a block does
    write(f"{mnt}/.protofs/space/notes.txt", b"a small file", sync=True)
    payload = random_bytes(2 * BLOCK + 1)
    pointer = put(mnt, payload)
    publish(mnt, pointer)
    return pointer, payload


def uploaded(store, env=None):
    """Fills STORE, unmounts it with all uploaded; what fill() returns."""
    mount = store.mount("upload_interval=20ms", env=env)
    mount.start()
    found = fill(mount)
    wait_for(lambda: cloud_of(mount)["bytes_behind"] == 0, "the tails are uploaded as deltas")
    settle(mount)
    append(f"{mount}/.protofs/space/{new_uuid()}", frame(b"the last one"))
    protofs("umount", mount, "--flush")
    mount.daemon.wait()
    mount.ended()
    return found


def check_restored(store, directory, pointer, payload):
    """The files that bare_restore wrote are the segments, and a fresh store made of them has the root."""
    for uuid in store.segments():
        whole = b"".join(read(path) for path in store.parts(uuid))
        check_eq(read(os.path.join(directory, uuid)), whole, f"segment {uuid}")
    with open(os.path.join(directory, "manifest.json")) as file:
        root = json.load(file)["root"]
    check_eq((root["transaction_id"], root["offset"]), tuple(pointer), "the root of the newest manifest")
    with Store(init=False) as fresh:
        protofs("restore", directory, fresh, "--allow-data-loss")  # it has no .sum files
        with fresh.mount() as mnt:
            protofs("root", mnt, "set", pointer)
            check_eq(read(mnt / f"atoms/{pointer}"), payload, "the atom of the root")
            check_eq(read(mnt / "space/notes.txt"), b"a small file", "an auxiliary file")


@pytest.mark.short
def test_a_directory_gives_everything_back():
    with temporary_dir() as top:
        remote, out = f"{top}/remote", f"{top}/out"
        os.mkdir(remote)
        with Store("--block-size", str(BLOCK), "--cloud", f"file://{remote}") as store:
            pointer, payload = uploaded(store)
            done = run([sys.executable, "-B", f"{HERE}/bare_restore.py", f"file://{remote}", out])
            check_eq(sorted(line.split()[0] for line in done.out.splitlines()), store.segments(), "segments that were restored")
            check_restored(store, out, pointer, payload)
            run([sys.executable, "-B", f"{HERE}/bare_restore.py", "--compare", remote, store.dir])


def test_cat_alone_gives_back_what_has_no_deltas():
    with temporary_dir() as remote, Store("--compression=none", "--block-size", str(BLOCK), "--cloud", f"file://{remote}") as store:
        pointer, _ = uploaded(store)
        whole = b"".join(read(path) for path in store.parts(pointer.segment))
        # Ours has ended: its last block is there, short, and its deltas are gone.
        done = run(["bash", "-c", f"cat {remote}/wal/{pointer.segment}/*"], text=False)
        check_eq(done.out, whole, "cat of the blocks of a segment that has ended")


def test_a_bucket_gives_everything_back():
    server = rgw()
    bucket = new_bucket(server)
    env = clean_environment(**server.environment())
    with temporary_dir() as out, Store("--block-size", str(BLOCK), "--cloud", f"s3://{bucket}/a/b") as store:
        pointer, payload = uploaded(store, env)
        run([sys.executable, "-B", f"{HERE}/bare_restore.py", f"s3://{bucket}/a/b", out], env=env)
        check_restored(store, out, pointer, payload)


@pytest.mark.short
def test_the_comparison_finds_what_is_wrong():
    with temporary_dir() as remote, Store("--compression=none", "--block-size", str(BLOCK), "--cloud", f"file://{remote}") as store:
        uploaded(store)
        source = bare_restore.Directory(remote)
        check_eq(bare_restore.compare(source, store.dir), [], "problems")
        keys = [piece.key for pieces in bare_restore.Place(source).segments.values() for piece in pieces
                if piece.end - piece.start > 10 and not bare_restore.is_superseded(piece, pieces)]
        key = rng.choice(keys)
        flip(f"{remote}/{key}", 5)
        check_in(key, "\n".join(bare_restore.compare(source, store.dir)), "problems with a flipped bit")
        flip(f"{remote}/{key}", 5)
        os.unlink(f"{remote}/{key}")
        check(bare_restore.compare(source, store.dir), "a missing block is no problem")
        write(f"{remote}/{key}", b"short")
        check(bare_restore.compare(source, store.dir) if "+" not in key else True, "a short block is no problem")
