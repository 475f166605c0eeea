"""Traffic and space follow what programs change. The cases count bytes, and measure no time."""
import json
import os

import pytest

from cloud_lib import cloud_of, flush, flush_and_stop, settle
from file_bucket import cloned, clouded
from lib import MIB, Store, check_in, protofs, random_bytes, read, stats, wait_for, write
from wall_clock import WallClock

DATA = random_bytes(MIB)
DAY = 86400


def uploaded(mnt):
    flush(mnt)
    return cloud_of(mnt)["bytes_uploaded"]


def large_deltas(store):
    return [key for key in store.cloud.keys() if "+" in key and os.path.getsize(f"{store.cloud.dir}/{key}") > MIB // 4]


def test_files_that_never_change_are_copied_once():
    with clouded(block="1M") as store, store.mount() as mnt:
        write(mnt / "photos", DATA * 8, sync=True)
        totals = []
        for _ in range(4):
            write(mnt / "dump", DATA * 2, sync=True)
            os.unlink(mnt / "dump")
            protofs("gc", mnt)
            totals.append(uploaded(mnt))
        assert totals[-1] - totals[0] < 2 * 3 * 2 * MIB
        mnt.kill9()
        with store.mount() as again, cloned(store) as clone, clone.mount() as other:
            assert read(again / "photos") == read(other / "photos") == DATA * 8


@pytest.mark.parametrize("kind", ["local", "bucket"])
def test_short_mounts_collect_their_garbage(kind):
    with clouded("--undo=no", block="5M") if kind == "bucket" else Store("--undo=no") as store:
        for night in range(10):
            with store.mount() as mnt:
                write(mnt / f"report{night}", DATA[night:200_000], sync=True)
                write(mnt / "state", DATA * 6, sync=True)
                if kind == "bucket":
                    flush_and_stop(mnt)
        with store.mount("ro") as mnt:
            assert stats(mnt)["bytes_stored"] < 42 * MIB
            for night in range(10):
                assert read(mnt / f"report{night}") == DATA[night:200_000]


def test_a_short_mount_scrubs_when_that_is_overdue():
    with Store() as store:
        clock = WallClock(f"{store.base}/clock")
        with store.mount() as mnt:
            write(mnt / "file", DATA, sync=True)
        clock.set(40 * DAY)
        with store.mount(env=clock.env) as mnt:
            check_in("OVERDUE since", protofs("status", mnt).out, "the status")
        with store.mount(env=clock.env) as mnt:
            now = stats(mnt)
            assert now["scrub_in_progress"] or now["scrub_verified_bytes"] >= MIB


def test_large_deltas_are_not_uploaded_again_and_can_be_evicted():
    with clouded(block="1M") as store:
        with store.mount() as mnt:
            write(mnt / "document", DATA[:900_000], sync=True)
            flush_and_stop(mnt)
        with store.mount("disk_max=auto") as mnt:
            assert uploaded(mnt) < 50_000
            protofs("cache", "evict", mnt / "document")
            assert read(mnt / "document") == DATA[:900_000]
            flush_and_stop(mnt)
        protofs("fsck", "--cloud", "--deep", store.dir)
        with cloned(store) as clone, clone.mount("take_over") as mnt:
            assert read(mnt / "document") == DATA[:900_000]
            assert uploaded(mnt) < 50_000


def test_disk_max_evicts_a_segment_that_ends_in_deltas():
    with clouded(block="256K") as store:
        with store.mount() as mnt:
            write(mnt / "document", DATA[:200_000], sync=True)
            flush_and_stop(mnt)
        with store.mount("disk_max=64M") as mnt:
            assert uploaded(mnt) < 50_000
            write(mnt / "ballast", DATA * 56, sync=True)
            wait_for(lambda: json.loads(protofs("cache", "status", "--json", mnt / "document").out)[0]["remote_bytes"], "eviction")
            assert read(mnt / "document") == DATA[:200_000]


def test_a_successor_takes_the_last_block_from_a_running_owner():
    with clouded(block="1M") as store, store.mount() as old:
        write(old / "document", DATA[:900_000], sync=True)
        settle(old)
        assert large_deltas(store)
        with cloned(store) as clone, clone.mount("take_over") as mnt:
            settle(mnt)
            assert not large_deltas(store)
