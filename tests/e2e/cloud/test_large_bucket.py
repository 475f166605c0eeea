"""Nothing waits for the listing of a large bucket, and the background listing finds what a take-over has passed over."""
import errno
import os
import threading

from cloud_lib import cloud_of, flush
from computed_bucket import BLOCK_SIZE, BUCKET, PREFIX, ComputedServer
from computed_tree import Shape
from lib import Store, check, check_eq, check_errno, protofs, wait_for, write

WAL = f"{PREFIX}wal/"
ORPHAN = "00000000-0000-7000-8000-000000000001"


def listings(server):
    """Its HITS count the pages of listings of all segments from now on."""
    return server.fault("hang", seconds=0, answer=True, method="LIST", prefix=WAL, times=None)


def await_audit(mnt):
    wait_for(lambda: cloud_of(mnt)["live_bytes"], "the audit")
    return cloud_of(mnt)["live_bytes"]


def test_a_take_over_leaves_the_listing_to_the_background():
    with ComputedServer(Shape(56), manifests=575) as server, Store(init=False) as store:
        env, release = os.environ | server.environment(), threading.Event()
        unsampled = f"{WAL}{list(server.tree.segments)[2]}/"
        leftovers = [f"{WAL}{name}/{0:020}+{0:010}-{1:010}" for name in (ORPHAN, list(server.tree.segments)[3])]
        for key in leftovers:
            server.put(BUCKET, key, b"x")
        server.fault("hold", until=release, method="LIST", prefix=WAL, skip=10, times=None)
        try:
            protofs("clone", server.url, store, "--take-over", "--download=no", env=env)
        finally:
            release.set()
        check(all(key in server.objects for key in leftovers), "the listing has ended")
        server.clear()

        with store.mount(env=env) as mnt:
            protofs("config", "set", mnt, "bucket_keep=1s")
            wait_for(lambda: not any(key in server.objects for key in leftovers), "the deletion of the orphan and the superseded delta")
            wait_for(lambda: not os.path.exists(store / "cloud.sweep"), "the end of the sweep")
            protofs("config", "set", mnt, "bucket_keep=1d")
            flush(mnt)
            check_eq(server.count("GET", f"{unsampled}*"), 0, "downloads of inherited data")

            mnt.umount()
            server.objects.pop(f"{unsampled}{BLOCK_SIZE:020}")
            pages = listings(server)
            check(await_audit(mnt.start()) > 56 << 30, "the size of the bucket is forgotten")
            write(mnt / "new", b"new")
            flush(mnt)
            check_eq(pages.hits, 0, "pages listed after a clean unmount")

            mnt.kill9()
            await_audit(mnt.start())
            check_errno(errno.EROFS, "a flush without the object", flush, mnt)
            mnt.umount()
            check(not os.path.exists(store / "cloud.audit"), "an audit from before the damage is kept")
