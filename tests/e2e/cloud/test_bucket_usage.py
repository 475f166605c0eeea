"""What the status says of the bucket equals the sizes of its objects, to the byte."""
import os
import re

import pytest

from cloud_lib import BLOCK, PREFIX, QUICK, cloud_of, faulty, flush, flush_and_stop, set_root, state_is, upload_text
from cluster_lib import Cluster
from lib import check, check_eq, check_in, protofs, put, random_bytes, read_text, wait_for, write

ZSTD = ("--compression", "zstd")
UNKNOWN = (None, None)


def usage(mnt):
    cloud = cloud_of(mnt)
    return cloud["live_bytes"], cloud["history_bytes"]


def stored(store, *folders):
    return sum(len(data) for key, data in store.objects().items() if key.removeprefix(f"{PREFIX}/").startswith(folders))


def check_usage(store, mnt, at=None, history=True):
    """History is the segments that the mounted store AT no longer has, and perhaps old manifests."""
    def agrees():
        live, old = usage(mnt)
        removed = stored(store, "wal/") - stored(store, *(f"wal/{name}/" for name in os.listdir((at or store) / "segments")))
        if live is None or live + old != stored(store, "wal/", "roots/", "index/"):
            return False
        return 0 < removed <= old < removed + stored(store, "roots/") if history else old == removed == 0

    flush(mnt)
    wait_for(agrees, "the figures agree with the bucket")


def make_history(mnt):
    for _ in range(2):
        write(mnt / "file", random_bytes(3 * BLOCK).hex().encode(), sync=True)
        flush(mnt)
        write(mnt / ".ctl/sweep", b"1")


@pytest.mark.parametrize("init", [(), (*ZSTD, "--durability", "cloud")], ids=["plain", "zstd"])
def test_after_a_collection_a_crash_and_the_end_of_the_retention(init):
    with faulty(*init) as (_, store), store.mount() as mnt:
        make_history(mnt)
        check_usage(store, mnt)
        mnt.remount(QUICK)
        check_usage(store, mnt)
        write(mnt / "unfinished", random_bytes(8 * BLOCK), sync=True)
        mnt.kill9()
        mnt.start()
        make_history(mnt)
        check_usage(store, mnt)
        protofs("config", "set", mnt, "bucket_keep=1s")
        check_usage(store, mnt, history=False)


def test_after_roots_and_manifests_are_pruned():
    with faulty(*ZSTD, "--durability", "cloud") as (_, store), store.mount() as mnt:
        for number in range(70):
            set_root(mnt, put(mnt, b"%d" % number))
        protofs("prune", mnt, "--keep-roots", "1")
        wait_for(lambda: usage(mnt)[1], "old manifests count as history")
        protofs("config", "set", mnt, "bucket_keep=1s")
        check_usage(store, mnt, history=False)
        check_eq(stored(store, f"roots/{2:020d}"), 0, "the size of the second manifest")


@pytest.mark.short
def test_after_a_take_over_only_the_new_owner_knows():
    with faulty(*ZSTD) as (_, store):
        with store.mount() as old:
            make_history(old)
            check_usage(store, old)
            before = usage(old)
            flush_and_stop(old)
        with store.clone("--take-over") as clone, clone.mount(QUICK) as new:
            write(new / "more", random_bytes(BLOCK), sync=True)
            flush(new)
            wait_for(lambda: (now := usage(new)) != UNKNOWN and sum(now) == stored(store, "wal/", "roots/", "index/"), "the bucket's size")
            check(usage(new)[1] >= before[1], "the new owner lacks the history")
        with store.mount() as old:
            wait_for(state_is(old, "fenced"), "the fence")
            check_eq(usage(old), UNKNOWN, "the figures of the fenced store")


def test_after_a_failover():
    with faulty(*ZSTD) as (_, store), Cluster(3, QUICK, first_at=store.dir, env=store.env) as cluster:
        first = cluster.leader()
        make_history(first)
        check_usage(store, first, first.store)
        check_eq(usage(cluster.followers()[0]), UNKNOWN, "the figures of a follower")
        first.kill9()
        second = cluster.leader()
        make_history(second)
        check_usage(store, second, second.store)


def test_the_figures_are_unknown_until_the_bucket_can_be_listed():
    with faulty() as (server, store):
        with store.mount() as mnt:
            make_history(mnt)
            check_usage(store, mnt)
        check_in("bucket     size unknown; upload rate unknown\n", protofs("status", store).out, "the unmounted status")
        server.fault("status", method="LIST", prefix=f"{PREFIX}/wal/", times=None, status=403, code="AccessDenied")
        with store.mount() as mnt:
            wait_for(lambda: cloud_of(mnt)["failures"], "the refusal")
            write(mnt / "meanwhile", random_bytes(BLOCK), sync=True)
            flush(mnt)
            check_eq(usage(mnt), UNKNOWN, "the figures")
            check("\nprotofs_cloud_live_bytes " not in read_text(mnt / ".ctl/metrics"), "an unknown figure has a sample")
            server.clear()
            check_usage(store, mnt)


def test_the_traffic_of_a_day_is_counted_across_mounts():
    with faulty(*ZSTD) as (server, store):
        puts, sent = server.count("PUT"), server.received("PUT")
        with store.mount() as mnt:
            make_history(mnt)
            check_usage(store, mnt)
            mnt.remount("stop_timeout=1min")
            check_usage(store, mnt)
            cloud = cloud_of(mnt)
            assert cloud["requests"]["put"] < cloud["daily_puts"] < cloud["daily_requests"]
            assert cloud["daily_puts"] <= server.count("PUT") - puts + 8  # a stop may cancel some
            assert sum(usage(mnt)) <= cloud["daily_upload_bytes"] <= 1.5 * (server.received("PUT") - sent)
            line = r"^bucket     [\d.]+ .iB live, [\d.]+ .iB of history; uploads [\d.]+ .iB in the last 24 hours, in \d+ PUTs$"
            for text in protofs("status", mnt).out, upload_text(mnt):
                check(re.search(line, text, re.MULTILINE), text)
            for name in "live", "history", "daily_upload":
                check_in(f"\nprotofs_cloud_{name}_bytes ", read_text(mnt / ".ctl/metrics"), "the metrics")
