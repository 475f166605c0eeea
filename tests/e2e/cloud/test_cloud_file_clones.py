"""A store whose bucket is a directory: clones, and what they fetch."""
import errno
import os
import re
import shutil

import pytest

from cloud_lib import cloud_of, flush, upload_text, wal
from file_bucket import cloned, clouded, durable, fill
from lib import (Pointer, append, check, check_eq, check_errno, check_in, frame, is_read_only,
                 new_uuid, parse_frames, protofs, random_bytes, read, refused, run, stats, write)


@pytest.mark.short
def test_a_clone_holds_the_newest_root_and_all_bytes():
    with clouded() as store, store.mount() as mnt:
        segments, pointer = fill(mnt)
        mnt.umount()
        shutil.rmtree(store.dir)  # the machine burns
        with cloned(store) as other, other.mount() as there:
            check_eq(wal(there), segments, "the segments of the clone")
            check_eq(read(there / "space/notes"), b"a small file", "the auxiliary file of the clone")
            check_eq(Pointer.of_json(read(there / "space/space_root")), pointer, "the root of the clone")
            check_errno(errno.EROFS, "an append to a clone", write, there / "atoms/in/x", b"x")
            check(is_read_only(there), "stats.json does not say that the clone is read-only")
            check_in("take_over", there.output(), "what the daemon says of a clone")
            there.umount()
            refused("put", other.dir, __file__, says=["read-only", "clone"])
            there.start()
            check_eq(durable(there / f"wal/{pointer.segment}")["cloud"], len(segments[pointer.segment]), "in the cloud")
            check(stats(there)["bytes_remote"] > 0, "nothing is elsewhere?")


@pytest.mark.short
def test_a_name_lookup_in_a_clone_fetches_nothing():
    """Only listing the atoms of a segment reads it."""
    with clouded() as store, store.mount() as mnt:
        segment = new_uuid()
        data = b"".join(frame(random_bytes(1000)) for _ in range(3000))
        append(mnt / f"space/{segment}", data)
        flush(mnt)
        mnt.umount()
        with cloned(store) as other, other.mount() as there:
            def received():
                return re.search(r"(\S+ \S+) received", upload_text(there))[1]
            os.listdir(there)
            metadata = received()
            check(metadata.endswith(" B"), f"the top directory has cost {metadata}")
            run(["find", there, there / ".protofs", "-path", "*/atoms/*", "-prune", "-o", "-name", "nothing", "-size", "+1"])
            run(["ls", "-l", there, *(there / view for view in ("atoms", "roots", "space", "wal"))])
            check_eq(received(), metadata, "what find and ls fetched")
            check_in(segment, os.listdir(there / "atoms"), "where the segment can be found")
            offsets = sorted(int(n) for n in os.listdir(there / f"atoms/{segment}"))
            check_eq(offsets, [f.offset for f in parse_frames(data)[0]], "the atoms")


def test_a_full_clone_needs_no_remote():
    with clouded() as store, store.mount() as mnt:
        segments, pointer = fill(mnt)
        content = read(mnt / f"atoms/{pointer}")
        mnt.umount()
        with cloned(store, "--full") as other:
            os.rename(store.cloud.dir, f"{store.base}/away")
            os.mkdir(store.cloud.dir)
            for _ in range(2):
                with other.mount() as there:
                    check_eq(wal(there), segments, "the segments of the clone")
                    for segment in segments:
                        os.listdir(there / f"atoms/{segment}")
                    read(there / f"atoms/{pointer}")
                    read(there / "roots/current")
                    protofs("root", there, "show")
                    check_eq(set(cloud_of(there)["requests"].values()), {0}, "requests of a full clone")
                    check_eq(cloud_of(there)["cache_hits"], 0, "reads from the cache")
            os.rmdir(store.cloud.dir)
            # Nor do read-only users, which add only the scrub's result and the backup's bookmark to the clone.
            files = sorted(["scrub", "bookmarks", *(name for _, _, names in os.walk(other.dir) for name in names)])
            with other.mount("ro") as there:
                check_eq(wal(there), segments, "the segments of the clone, read-only")
            check_eq(protofs("cat", other, str(pointer), text=False).out, content, "protofs cat of the clone")
            protofs("scrub", other)
            protofs("backup", other, f"{store.base}/backup")
            check_eq({n: read(f"{store.base}/backup/wal/{n}") for n, data in segments.items() if data},
                     {n: data for n, data in segments.items() if data}, "the backup of the clone")
            check_eq(sorted(name for _, _, names in os.walk(other.dir) for name in names), files, "files of the clone")
            os.rename(f"{store.base}/away", store.cloud.dir)
            protofs("clone", store.cloud.url, other.dir, "--full")  # once more: nothing to do


def test_clone_refuses_what_it_cannot_do():
    with clouded() as store, store.mount() as mnt:
        refused("clone", f"file://{store.base}/nothing", f"{store.base}/x", says=["nothing"])
        os.mkdir(f"{store.base}/empty")
        refused("clone", f"file://{store.base}/empty", f"{store.base}/x", says=["empty"])
        refused("clone", "ftp://x/y", f"{store.base}/x", code=2, says=["s3://"])
        refused("clone", store.cloud.url, code=2)
        refused("clone", store.cloud.url, "mem:", code=2, says=["mem:"])
        fill(mnt)
        refused("clone", store.cloud.url, store.dir, says=["cannot use the destination"])
        # A hostile bucket: what it lists as its newest manifest is none.
        newest = os.path.join(store.cloud.dir, store.cloud.manifests()[-1])
        data = read(newest)
        mnt.umount()
        os.unlink(newest)
        write(newest, data[:len(data) // 2])
        refused("clone", store.cloud.url, f"{store.base}/x", says=["roots/"])
        check_eq(sorted(n for n in os.listdir(store.base) if n.startswith("x")), [], "what failed clones have left")
