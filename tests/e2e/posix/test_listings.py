"""The kernel caches listings, and loses no name. fs/core/reply/readdir_cache.h describes how it could."""
import concurrent.futures
import contextlib
import ctypes
import itertools
import mmap
import os
import random
import re
import struct
import threading
from collections import namedtuple

import pytest

from cloud_lib import faulty, flush
from cluster_lib import Cluster
from lib import LONG, SEED, Store, protofs, rng, wait_for, write

libc = ctypes.CDLL(None, use_errno=True)
Entry = namedtuple("Entry", "name inode offset")

DOTS = {".", ".."}
PER_PAGE = mmap.PAGESIZE // 32  # an entry with a name of up to 8 bytes takes 32 in the cache
serials = itertools.count()


class Handle(contextlib.AbstractContextManager):
    """An open directory without libc's buffer. `entries` is its listing so far."""

    def __init__(self, path):
        self.path, self.fd, self.entries = path, os.open(path, os.O_RDONLY), []
        os.fstat(self.fd)  # as opendir(3); the kernel discards a cache that it began with an outdated mtime

    def __exit__(self, *_):
        os.close(self.fd)

    def step(self, count):
        """One getdents(2) for up to COUNT entries. False at the end."""
        data = ctypes.create_string_buffer(32 * count)
        size, at = libc.getdents64(self.fd, data, len(data)), 0
        assert size >= 0, os.strerror(ctypes.get_errno())
        while at < size:
            inode, offset, length = struct.unpack_from("QqH", data, at)
            self.entries.append(Entry(data[at + 19:at + length].split(b"\0")[0].decode(), inode, offset))
            at += length
        return size > 0

    def advance(self, count):
        """Reads until the listing has COUNT entries."""
        while len(self.entries) < count:
            assert self.step(count - len(self.entries))

    def finish(self, count=1000):
        while self.step(count):
            pass
        names = {entry.name for entry in self.entries}
        assert len(names) == len(self.entries), "a name is listed twice"
        assert names >= DOTS
        return names - DOTS

    def seek(self, entries):
        """Continues after ENTRIES."""
        self.entries = list(entries)
        os.lseek(self.fd, entries[-1].offset if entries else 0, os.SEEK_SET)

    def reopen(self):
        """As an NFS server does for each request."""
        os.close(self.fd)
        self.fd = os.open(self.path, os.O_RDONLY)
        os.fstat(self.fd)
        self.seek(self.entries)

    def reclaim(self, page):
        os.posix_fadvise(self.fd, page * mmap.PAGESIZE, mmap.PAGESIZE, os.POSIX_FADV_DONTNEED)


def add(directory, count):
    names = {str(next(serials)) for _ in range(count)}
    for name in names:
        os.mknod(f"{directory}/{name}")
    return names


def entries_of(directory):
    with Handle(directory) as handle:
        handle.finish()
        return handle.entries


@pytest.fixture
def directory():
    with Store() as store, store.mount() as mnt:
        os.mkdir(mnt / "d")
        yield mnt / "d"


@pytest.mark.short
def test_a_repeated_listing_only_opens_the_directory():
    with Store() as store, store.mount("debug") as mnt:
        os.mkdir(mnt / "d")

        def is_cached():
            before = len(mnt.daemon.output())
            assert {entry.name for entry in os.scandir(mnt / "d") if entry.stat()} == names
            return re.findall(r"opcode: (?!RELEASE|FORGET|BATCH_FORGET)(\w+)", mnt.daemon.output()[before:]) == ["OPENDIR"]

        names = add(mnt / "d", 100)
        wait_for(is_cached, "a cached listing")
        names |= add(mnt / "d", 1)
        wait_for(is_cached, "a cached listing after a change")
        with Handle(mnt / "d") as handle:
            handle.reclaim(0)
        wait_for(is_cached, "a cached listing after reclaim")


@pytest.mark.short
def test_a_listing_updates_the_access_time_without_further_requests():
    with Store() as store, store.mount("debug") as mnt:
        os.mkdir(mnt / "d")
        for _ in ("from the daemon", "from the cache"):
            os.utime(mnt / "d", (5, 7))
            os.listdir(mnt / "d")
            assert os.stat(mnt / "d").st_atime > 7

        def opens_without_getattr():
            add(mnt / "d", 1)
            os.stat(mnt / "d")
            before = len(mnt.daemon.output())
            with Handle(mnt / "d"):
                return "GETATTR" not in mnt.daemon.output()[before:]
        wait_for(opens_without_getattr, "an open that keeps the attributes")


@pytest.mark.short
def test_an_earlier_listing_completes_the_cache(directory):
    names = add(directory, 300)
    with Handle(directory) as early, Handle(directory) as late:
        early.advance(250)
        names |= add(directory, 30)
        late.advance(2)
        early.finish()
        assert late.finish() == names


@pytest.mark.short
def test_seekdir_after_completing_an_abandoned_cache(directory):
    names = add(directory, 300)
    with Handle(directory) as abandoned:
        abandoned.advance(250)
    names |= add(directory, 30)
    with Handle(directory) as handle:
        assert handle.finish() == names
        handle.seek(handle.entries[:2])
        assert handle.finish() == names


@pytest.mark.parametrize("reclaimed", [False, True])
def test_rewinddir_in_a_quiet_directory_that_changes(directory, reclaimed):
    names = add(directory, 300)
    entries_of(directory)
    with Handle(directory) as first, Handle(directory) as second:
        first.advance(100)
        second.advance(100)
        if reclaimed:
            first.reclaim(0)
        else:
            names |= add(directory, 1)
        first.seek([])
        first.advance(250)
        names |= add(directory, 30)
        second.seek([])
        second.advance(2)
        first.finish()
        assert second.finish() == names


def test_a_new_handle_that_seeks_sees_every_kind_of_change(directory):
    d, outside = directory, f"{directory}/../outside"
    os.mknod(outside)
    for change, expected in ((lambda: write(f"{d}/a", b""), "a"),
                             (lambda: os.mkdir(f"{d}/b"), "ab"),
                             (lambda: os.symlink("a", f"{d}/c"), "abc"),
                             (lambda: os.link(outside, f"{d}/d"), "abcd"),
                             (lambda: os.rename(outside, f"{d}/e"), "abcde"),
                             (lambda: os.rename(f"{d}/e", f"{d}/f"), "abcdf"),
                             (lambda: os.rename(f"{d}/f", outside), "abcd"),
                             (lambda: os.unlink(f"{d}/a"), "bcd"),
                             (lambda: os.rmdir(f"{d}/b"), "cd")):
        dot = entries_of(d)[:1]
        change()
        with Handle(d) as handle:
            handle.seek(dot)
            assert handle.finish() == set(expected)


def test_resuming_after_a_removed_name_when_the_last_page_is_full(directory):
    names = add(directory, 2 * PER_PAGE - len(DOTS) + 1)
    head = entries_of(directory)[:10]
    os.unlink(f"{directory}/{head[-1].name}")
    entries_of(directory)
    with Handle(directory) as handle:
        handle.seek(head)
        assert handle.finish() == names


def test_a_moved_directory_lists_its_new_parent(directory):
    def check_parents(*paths):
        for path in paths:
            assert entries_of(path)[1].inode == os.stat(os.path.dirname(path)).st_ino

    x, y, z = (f"{directory}/{name}".encode() for name in ("a/x", "b/y", "z"))
    os.makedirs(x)
    os.makedirs(y)
    check_parents(x, y)
    at_fdcwd, rename_exchange = -100, 2
    assert libc.renameat2(at_fdcwd, x, at_fdcwd, y, rename_exchange) == 0
    check_parents(x, y)
    os.rename(x, z)
    check_parents(z)


def interleave(directory, steps):
    """The directory's size stays near a full page."""
    names = add(directory, PER_PAGE - len(DOTS))
    with contextlib.ExitStack() as stack:
        # For each handle, the names that have existed throughout its listing, and at any time in it.
        always = {stack.enter_context(Handle(directory)): set(names) for _ in range(rng.randint(1, 3))}
        ever = {handle: set(names) for handle in always}
        for step in range(steps):
            handle, action = rng.choice(list(always)), rng.randrange(20)
            if action < 2:
                if len(names) + len(DOTS) < PER_PAGE + action:
                    names |= add(directory, 1)
                else:
                    name = min({entry.name for entry in handle.entries[-1:]} & names or names)
                    os.unlink(f"{directory}/{name}")
                    names.remove(name)
                for each in always:
                    always[each] &= names
                    ever[each] |= names
            elif action == 2 and step > steps // 2:  # can disable the cache for good
                handle.reclaim(rng.randrange(2))
            elif action == 3:
                handle.seek(handle.entries[:rng.randrange(PER_PAGE)])
            elif action < 7:
                handle.reopen()
            elif not handle.step(rng.choice((3, PER_PAGE // 2, 2 * PER_PAGE))):
                assert always[handle] <= handle.finish() <= ever[handle]
                handle.seek([])
                always[handle], ever[handle] = set(names), set(names)


def test_random_interleavings(directory):
    for turn in range(200 if LONG else 10):
        os.mkdir(f"{directory}/{turn}")
        interleave(f"{directory}/{turn}", 400)


def test_concurrent_listings_and_changes(directory):
    names, lock = add(directory, 2 * PER_PAGE - len(DOTS)), threading.Lock()

    def work(seed):
        choices = random.Random(seed)
        for _ in range(1000 if LONG else 50):
            with lock:
                before = set(names)
            with Handle(directory) as handle:
                listed = handle.finish(choices.choice((20, 1000)))
            with lock:
                assert listed >= before & names
                if choices.randrange(5) == 0:
                    os.unlink(f"{directory}/{names.pop()}")
                    names.update(add(directory, 1))

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(work, range(SEED, SEED + 4)))


def test_snapshots_and_a_rollback():
    with Store() as store:
        with store.mount() as mnt:
            os.mkdir(mnt / "d")
            names = add(mnt / "d", 5)
            os.mkdir(mnt / "snap/s")
            assert set(os.listdir(mnt / "snap/s/d")) == names
            names |= add(mnt / "d", 5)
            os.rmdir(mnt / "snap/s")
            os.mkdir(mnt / "snap/s")
            os.unlink(mnt / f"d/{min(names)}")
            assert set(os.listdir(mnt / "d")) < set(os.listdir(mnt / "snap/s/d")) == names
        protofs("snapshot", "rollback", store, "s")
        with store.mount() as mnt:
            assert set(os.listdir(mnt / "d")) == names


def check_remote_change(handle, directory, publish=lambda: None):
    """Adds a name to DIRECTORY, which HANDLE has open on another mount. The mtime does not reveal it."""
    names, before = handle.finish(), os.stat(directory)
    os.mknod(f"{directory}/remote")
    os.utime(directory, ns=(before.st_atime_ns, before.st_mtime_ns))
    publish()
    wait_for(lambda: os.path.exists(f"{handle.path}/remote"), "the name to arrive")
    handle.seek([])
    assert handle.finish() == set(os.listdir(handle.path)) == names | {"remote"}


def test_a_replica_lists_the_changes_of_its_owner():
    with faulty() as (_, store), store.mount() as owner:
        os.mkdir(owner / "d")
        flush(owner)
        with store.clone() as clone, clone.mount("follow") as replica, Handle(replica / "d") as handle:
            check_remote_change(handle, owner / "d", lambda: flush(owner))


def test_a_handle_from_a_former_leader_lists_the_changes_of_the_next():
    with Cluster() as cluster:
        old = cluster.leader()
        os.mkdir(old / "d")
        write(old / "d/file", b"", sync=True)
        with Handle(old / "d") as handle:
            new = cluster.elect(cluster.followers()[0])
            check_remote_change(handle, new / "d")
