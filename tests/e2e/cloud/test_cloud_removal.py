"""Removed segments are deleted from the bucket after bucket_keep, so that clones can read them until then."""
import contextlib
import errno
import glob
import json
import os
import shutil
import time

import pytest

from bare_restore import plaintext
from cloud_lib import BLOCK, QUICK, cloud_of, faulty, flush, upload_text, wal
from lib import (Store, append, check, check_eq, check_in, fail, frame, new_uuid, protofs, put, random_bytes, read, read_text,
                 temporary_dir, wait_for, write)

SIZE = 5 * BLOCK + 100


def segment_of(mnt):
    """A segment that no root needs."""
    uuid = new_uuid()
    append(f"{mnt}/.protofs/space/{uuid}", frame(random_bytes(SIZE)))
    return uuid


def is_removed(mnt, count=1):
    """The manifests say that COUNT segments are gone, and their objects are still there."""
    return lambda: cloud_of(mnt)["segments_removed"] == count


@contextlib.contextmanager
def store_in(cloud):
    with Store("--block-size", str(BLOCK), "--cloud", cloud) as store:
        yield store


@pytest.mark.short
def test_a_removed_segment_leaves_the_bucket_when_no_clone_needs_it():
    with temporary_dir() as bucket, store_in(f"file://{bucket}/b") as store:
        with store.mount(QUICK, "bucket_keep=1h") as mnt:
            goes, stays = segment_of(mnt), segment_of(mnt)
            before = read(f"{mnt}/.protofs/wal/{goes}")
            flush(mnt)
            with Store(init=False) as old:
                protofs("clone", f"file://{bucket}/b", old.dir)
                os.unlink(f"{mnt}/.protofs/space/{goes}")
                wait_for(is_removed(mnt), "a manifest without the segment")
                check_in("to be deleted there", upload_text(mnt), ".ctl/upload")
                check_in("to be deleted there", protofs("status", mnt).out, "status")
                check(cloud_of(mnt)["bytes_removed"] >= SIZE, "bytes that wait for their deletion")
                with old.mount() as there:
                    check_eq(read(f"{there}/.protofs/wal/{goes}"), before, "the removed segment in an older clone")
                with Store(init=False) as new:
                    protofs("clone", f"file://{bucket}/b", new.dir)
                    with new.mount() as there:
                        check_eq([name in wal(there) for name in (goes, stays)], [False, True], "the segments of a new clone")
                # The time is over: also for a daemon that starts only now.
                mnt.remount(QUICK, "bucket_keep=1s")
                wait_for(lambda: not os.path.exists(f"{bucket}/b/wal/{goes}"), "the deletion")
                wait_for(is_removed(mnt, 0), "the end of the deletion")
                check(os.path.exists(f"{bucket}/b/wal/{stays}"), "a segment that was not removed has gone")
                shutil.rmtree(f"{old.dir}/cloud_page_cache")
                with old.mount() as there:
                    try:
                        read(f"{there}/.protofs/wal/{goes}")
                        fail("the clone reads what was deleted")
                    except OSError as e:
                        check_eq(e.errno, errno.EIO, "the error of a clone that is too old")
                done = protofs("fsck", old.dir, "--cloud", ok=1)
                check_in("`protofs clone` updates it", done.out, "what fsck says of it")
        done = protofs("fsck", store.dir, "--cloud", "--deep")
        check_in("cloud: clean", done.out, "fsck")


@pytest.mark.short
def test_a_bucket_deletes_many_objects_in_one_request():
    with faulty() as (server, store), store.mount("bucket_keep=1s") as mnt:
        names = [segment_of(mnt) for _ in range(3)]
        flush(mnt)
        for name in names[:2]:
            os.unlink(f"{mnt}/.protofs/space/{name}")
        wait_for(lambda: not any(name in key for name in names[:2] for key in store.objects()), "the deletion")
        check(any(names[2] in key for key in store.objects()), "a segment that was not removed has gone")
        check(cloud_of(mnt)["requests"]["delete"] < 2 * (SIZE // BLOCK), "a request for each object")


@pytest.mark.short
def test_a_bucket_that_refuses_deletes_is_reported_once():
    with faulty() as (server, store), store.mount("bucket_keep=1s") as mnt:
        name = segment_of(mnt)
        flush(mnt)
        server.fault("status", method="DELETE", times=None, status=403, code="AccessDenied")
        os.unlink(f"{mnt}/.protofs/space/{name}")
        wait_for(lambda: "cannot delete removed segments" in read_text(mnt.logs[-1]), "a message about it")
        put(mnt, b"uploading goes on")
        flush(mnt)
        # A flush returns once the bytes are uploaded, while the uploader may still be busy.
        state = wait_for(lambda: (now := cloud_of(mnt)["state"]) != "busy" and now, "the end of the upload")
        check_eq(state, "idle", "the state")
        check(any(name in key for key in store.objects()), "what cannot be deleted has gone")


def test_the_upload_completes_states_while_collections_outrun_it():
    with temporary_dir() as bucket, store_in(f"file://{bucket}/b") as store:
        with store.mount(QUICK, "bandwidth=512K") as mnt:
            versions = []

            def overwrite_until_a_point():
                versions.append(random_bytes(1 << 20))
                write(f"{mnt}/new", versions[-1])
                os.rename(f"{mnt}/new", f"{mnt}/file")
                write(f"{mnt}/.protofs/.ctl/sweep", b"1")
                newest = sorted(glob.glob(f"{bucket}/b/roots/*"))[-1:]
                return newest and json.loads(plaintext(read(newest[0]))).get("point_time", 0) > began

            began = 0
            overwrite_until_a_point()
            began = time.time_ns()
            wait_for(overwrite_until_a_point, "a point that has the file", timeout=120)
            with Store(init=False) as clone:
                protofs("clone", f"file://{bucket}/b", clone.dir)
                with clone.mount() as there:
                    check(read(f"{there}/file") in versions, "the clone's file was never written")
