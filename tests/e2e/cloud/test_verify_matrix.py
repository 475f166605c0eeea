"""Damaged objects by checker: each finds the same damage, repairs it from the same copies, and downloads the rest once."""
import contextlib
import json
import os
import re
import shutil
import subprocess
import time

import pytest

from bare_restore import plaintext
from cloud_lib import PREFIX, drain, faulty, flush, settle
from lib import MIB, PROTOFS, check, check_eq, check_in, prompt, protofs, random_bytes, stats, wait_for, write
from s3_fault_server import Object
from s3_lib import clean_environment

BLOCKS = 8  # of each file
FILES = {"evicted": random_bytes(BLOCKS * MIB), "local": random_bytes(BLOCKS * MIB)}

# Each returns what replaces an object. OTHER is an intact object of the same size.
DAMAGES = {
    "missing": lambda good, other: None,
    "empty": lambda good, other: Object(b"", good.headers),
    "short": lambda good, other: Object(good.data[:1000], good.headers),
    "flipped": lambda good, other: Object(good.data[:5000] + bytes([good.data[5000] ^ 1]) + good.data[5001:], good.headers),
    "swapped": lambda good, other: other,
    "swapped without a checksum": lambda good, other: Object(other.data),
}


class Site:
    """An unmounted store with FILES, and its bucket."""

    def __init__(self, server, store):
        self.server, self.store, self.objects = server, store, server.buckets[store.bucket]
        with store.mount("stop_timeout=2m") as mnt:
            write(mnt / "evicted", FILES["evicted"], sync=True)
            protofs("cache", "evict", mnt / "evicted")
            write(mnt / "local", FILES["local"], sync=True)
            settle(mnt)
        drain(server)
        shutil.rmtree(store / "cloud_page_cache", ignore_errors=True)
        self.good = dict(self.objects)

    def key(self, name, block):
        wanted = FILES[name][block * MIB + MIB // 2:][:32]
        return min(key for key, thing in self.good.items() if wanted in thing.data)

    def damage(self, name, damages):
        """Applies each of DAMAGES to one block of the file NAME. Returns what their keys hold now."""
        bad = {}
        for block, how in enumerate(damages, 1):
            key = self.key(name, block)
            bad[key] = DAMAGES[how](self.objects.pop(key), self.good[self.key(name, 0)])
            if bad[key]:
                self.objects[key] = bad[key]
        return bad

    def run(self, *args, ok=(0, 1)):
        return protofs(*args, env=self.store.env, ok=ok)

    def check_downloaded_once(self, mark, passes, damaged=()):
        intact = [key for key in self.good if key.startswith(f"{PREFIX}/wal/") and key not in damaged]
        share = sum(self.server.sent("GET", key, mark) for key in intact) / sum(len(self.good[key].data) for key in intact)
        check(0.9 <= share <= 1.1 * passes, f"{passes} passes have downloaded the intact objects {share:.2f} times")


@pytest.fixture
def site():
    with faulty("--block-size", "1M", "--disk-max", "1G") as (server, store):
        yield Site(server, store)


# ---- The checkers. Each yields a function that runs it, and returns its messages and its number of passes.

@contextlib.contextmanager
def audited_mount(site):
    """Its audit is over, and so cannot forestall the checker."""
    with site.store.mount() as mnt:
        write(mnt / ".ctl/flush", b"audit")
        settle(mnt)
        yield mnt
        with contextlib.suppress(OSError):  # it waits for the repairs, and fails if one is left
            flush(mnt)


@contextlib.contextmanager
def fsck(site):
    yield lambda: (site.run("fsck", site.store, "--cloud", "--deep").err, 1)


@contextlib.contextmanager
def fsck_repair(site):
    """It looks for lost data first, and repairs damage in a second pass."""
    yield lambda: (said := site.run("fsck", site.store, "--cloud", "--deep", "--repair").err, 2 if said else 1)


@contextlib.contextmanager
def scrub_of_store(site):
    yield lambda: (site.run("scrub", site.store, "--cloud").err, 1)


@contextlib.contextmanager
def scrub_of_mount(site):
    with audited_mount(site) as mnt:  # only the daemon has credentials
        yield lambda: (protofs("scrub", mnt, "--cloud", env=clean_environment(), ok=(0, 1)).err, 1)


@contextlib.contextmanager
def background_scrub(site):
    def configure(*settings):
        protofs("config", "set", mnt, *settings, ok=(0, 1))  # its flush may meet the damage

    def run():
        began = time.monotonic()
        configure("scrub_bucket=yes", "scrub_interval=2s")
        wait_for(lambda: stats(mnt)["scrub_timestamp_seconds"], "the end of a pass")
        configure("scrub_interval=off")
        return None, 1 + (time.monotonic() - began) // 2  # on a busy machine, another pass may have begun

    with audited_mount(site) as mnt:
        yield run


each_checker = pytest.mark.parametrize("checker", [fsck, fsck_repair, scrub_of_store, scrub_of_mount, background_scrub])


def check_named(said, keys):
    if said is not None:
        check_eq({f"{PREFIX}/{key}" for key in re.findall(r"cloud: (wal/\S+)", said)}, set(keys), f"the findings in {said}")


@each_checker
def test_an_intact_bucket_is_downloaded_once_and_within_the_limit(site, checker):
    site.run("config", "set", site.store, "download_bandwidth=16M", ok=0)
    with checker(site) as run:
        mark, began = site.server.mark(), time.monotonic()
        said, passes = run()
        check(time.monotonic() - began >= (2 * BLOCKS - 1) / 16, "the limit was exceeded")
    check(not said, said)
    site.check_downloaded_once(mark, passes)


@each_checker
def test_objects_with_a_local_copy_are_replaced(site, checker):
    with checker(site) as run:
        mark, bad = site.server.mark(), site.damage("local", DAMAGES)
        said, passes = run()
    check_named(said, bad)
    site.check_downloaded_once(mark, passes, bad)
    for key, how in zip(bad, DAMAGES):
        if checker in (fsck, scrub_of_store):
            check(site.objects.get(key) is bad[key], f"a check has changed the {how} object")
        else:
            check_eq(plaintext(site.objects[key].data), plaintext(site.good[key].data), f"the {how} object")


@each_checker
def test_objects_without_a_copy_are_kept(site, checker):
    """The traffic is not compared: the search for a copy reads ahead, by about the size of this bucket."""
    with checker(site) as run:
        bad = site.damage("evicted", DAMAGES)
        check_named(run()[0], bad)
    for key, how in zip(bad, DAMAGES):
        check(site.objects.get(key) is bad[key], f"the {how} object has changed")
    status = json.loads(site.run("status", site.store, "-v", "--json").out)
    if checker not in (fsck, fsck_repair):
        paths = {re.sub(r"^\.protofs/snap/undo-[^/]*/", "", line.split("'")[1]) for line in status["damage"]}
        check_eq((paths, any("'evicted'" in line for line in status["damage"])), ({"evicted"}, True), "the damaged files")
    if checker is background_scrub:
        check_eq(status["scrub_bad_blocks"], len(bad), "the findings")


@pytest.mark.parametrize("checker", [fsck_repair, scrub_of_mount, background_scrub])
def test_the_block_that_fsck_made_of_deltas_is_replaced(site, checker):
    data = random_bytes(MIB // 2)

    def holder():
        (key,) = (key for key, thing in site.objects.items() if data[MIB // 8:][:32] in thing.data)
        return key

    with site.store.mount("stop_timeout=2m", "upload_interval=1h") as mnt:
        write(mnt / ".ctl/seal", b"1")
        write(mnt / "tail", data, sync=True)
        settle(mnt)
        write(mnt / ".ctl/seal", b"1")
        settle(mnt)
    check_in("+", holder(), "the key of a delta")
    del site.objects[holder()]
    site.run("fsck", site.store, "--cloud", "--repair", ok=0)
    key, good = holder(), site.objects[holder()]
    check("+" not in key, f"{key} is no block")
    with checker(site) as run:
        site.objects[key] = DAMAGES["flipped"](good, None)
        check_named(run()[0], [key])
    check_eq(plaintext(site.objects[key].data), plaintext(good.data), "the block")


def test_evicted_data_is_missed_although_no_manifest_lists_it(site):
    site.damage("evicted", ["missing"])
    for key in sorted(key for key in site.objects if "/roots/" in key)[1:]:
        del site.objects[key]
    check_in("'evicted'", site.run("scrub", site.store, "--cloud", ok=1).err, "the scrub")


def test_a_check_says_what_it_has_not_read(site):
    check_in("--deep", site.run("fsck", site.store, "--cloud", ok=0).out.partition("cloud:")[2], "a shallow check")
    then = json.loads(site.run("history", site.store, "--json").out)["newest"]
    with site.store.mount("stop_timeout=2m") as mnt:
        protofs("config", "set", mnt, "undo=no")
        os.unlink(mnt / "evicted")
        for name in os.listdir(mnt / "snap"):
            protofs("snapshot", "delete", mnt, name)
        protofs("gc", mnt, "--all")
        settle(mnt)  # a stop does not wait until the manifests list a removal
    site.damage("evicted", ["flipped"])
    for command in ("scrub", "--cloud"), ("fsck", "--cloud", "--deep"):
        said = site.run(*command, site.store, ok=0).out
        check("not checked: `protofs fsck URL --at TIME`" in said and ", all read" not in said, said)
    check_in("evicted", site.run("fsck", site.store.url, "--at", then, ok=1).err, "the advised check")


def test_a_restore_keeps_to_the_limit(site):
    began = time.monotonic()
    site.run("restore", site.store.url, f"{site.store.base}/new", "--download-bandwidth=16M", ok=0)
    check(time.monotonic() - began >= (2 * BLOCKS - 1) / 16, "the limit was exceeded")


def test_a_killed_scrub_ends_in_the_daemon_and_delays_no_unmount(site):
    with site.store.mount("download_bandwidth=1K") as mnt:
        mark = site.server.mark()
        with subprocess.Popen([PROTOFS, "scrub", mnt.path, "--cloud"], env=clean_environment()) as scrub:
            wait_for(lambda: site.server.count("GET", "*/wal/*", mark), "the first download")
            scrub.kill()
        with prompt("the unmount"):
            mnt.umount()
        check(site.server.sent("GET", "*/wal/*", mark) < BLOCKS * MIB, "the scrub went on")
