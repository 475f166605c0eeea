"""Members with disk_max hold more than their disks do: they evict, read from each other, and join without copying.

TIER_MB is the size of the first case's store, and TIER_DISK_MB each member's disk_max. From 512 on, the store has blocks
of the default size, and a directory as its cloud.
"""
import contextlib
import errno
import json
import os
import re
import shutil
import threading
import time

import pytest

from cloud_lib import BLOCK, QUICK, cloud_of, faulty, flush
from cluster_lib import Cluster, Member
from lib import (MIB, Store, check, check_eq, check_errno, check_in, next_number, protofs, random_bytes, read, read_text, stats,
                 temporary_dir, wait_for, write, write_all)

SIZE = int(os.environ.get("TIER_MB", 48)) * MIB
DISK = int(os.environ.get("TIER_DISK_MB", 16)) * MIB
SMALL = 16 * MIB  # the smallest disk_max
PATTERN = random_bytes(MIB)


@contextlib.contextmanager
def small_cluster(*options, count=3):
    with faulty("--disk-max", str(SMALL)) as (server, store), \
            Cluster(count, QUICK, *options, first_at=store.dir, env=store.env) as cluster:
        yield server, store, cluster


def piece(name, number):
    """One MiB of file NAME. No two chunks of 4 KiB are equal."""
    data = bytearray(PATTERN)
    stamp = f"{name} {number} ".encode()
    for at in range(0, MIB, 4096):
        data[at:at + len(stamp)] = stamp
    return data


def save(member, files, name, size):
    fd = os.open(member / name, os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
    try:
        for number in range(size // MIB):
            write_all(fd, piece(name, number))
        os.fsync(fd)
    finally:
        os.close(fd)
    files[name] = size


def fill(member, files, size, each=4 * MIB):
    for _ in range(size // each):
        save(member, files, f"file {next_number()}", each)


def check_files(member, files):
    for name, size in files.items():
        wait_for(lambda: os.path.exists(f"{member}/{name}") and os.stat(f"{member}/{name}").st_size == size, f"{member} shows {name}")
        with open(f"{member}/{name}", "rb") as file:
            for number in range(size // MIB):
                check(file.read(MIB) == piece(name, number), f"MiB {number} of {name} differs in {member}")


def disk_use(member):
    """What du counts, except for the reserve that disk_max does not cover."""
    total = 0
    for where, _, names in os.walk(member.store.dir):
        for name in set(names) - {"reserve"}:
            with contextlib.suppress(FileNotFoundError):
                total += os.lstat(os.path.join(where, name)).st_blocks * 512
    return total


def settle(cluster):
    """Until all is uploaded, and no member has anything left to evict."""
    flush(cluster.leader())
    for member in cluster.alive():
        wait_for(lambda: (now := stats(member))["disk_used_bytes"] <= now["disk_max_bytes"] * 3 // 4 or not now["disk_max_bytes"],
                 f"{member.name} evicts")


def gets(member):
    return cloud_of(member)["requests"]["get"]


def cost_of_reads(member, name, offsets):
    """Reads 4 KiB at each of OFFSETS, and returns the GETs that this took."""
    before = gets(member)
    fd = os.open(member / name, os.O_RDONLY | os.O_DIRECT)
    try:
        for offset in offsets:
            check_eq(os.pread(fd, 4096, offset), piece(name, offset // MIB)[offset % MIB:][:4096], f"{name} at {offset}")
    finally:
        os.close(fd)
    return gets(member) - before


def copied(member):
    """The bytes that it has written to segments in its current role."""
    return stats(member)["bytes_appended"]


def restart(member, *options):
    member.mount.umount()
    member.mount = member.store.mount(*member.options, *options, **member.cluster.daemon)
    member.start()


def refuse(server, method=None):
    return server.fault("status", status=403, code="AccessDenied", method=method, times=None)


@contextlib.contextmanager
def sized_store():
    if DISK < 512 * MIB:
        with faulty("--disk-max", str(DISK)) as (_, store):
            yield store
    else:
        with temporary_dir() as top, Store("--cloud", f"file://{top}/bucket", "--disk-max", str(DISK)) as store:
            store.env = None
            yield store


@contextlib.contextmanager
def peak_disk_use(cluster):
    peaks, ended = {}, threading.Event()

    def watch():
        while not ended.wait(0.2):
            for member in list(cluster.members):
                if member.mount:
                    peaks[member.name] = max(peaks.get(member.name, 0), disk_use(member))
    thread = threading.Thread(target=watch, daemon=True)
    thread.start()
    try:
        yield peaks
    finally:
        ended.set()
        thread.join()


def test_three_members_hold_more_than_their_disks_through_a_failover_and_a_join():
    files, each = {}, DISK // 4
    with sized_store() as store, Cluster(3, QUICK, first_at=store.dir, env=store.env) as cluster, peak_disk_use(cluster) as peaks:
        first = cluster.leader()
        save(first, files, "oldest", max(MIB, DISK // 32))
        fill(first, files, SIZE // 2, each)
        first.kill9()
        fill(cluster.leader(), files, SIZE // 2, each)
        flush(cluster.leader())
        first.start()
        cluster.wait_in_sync()
        print(f"  the old leader missed {SIZE // 2 // MIB} MiB, and copied {copied(first) / MIB:.1f} MiB")
        check(copied(first) < DISK, f"the member that was behind has copied {copied(first)} bytes")
        settle(cluster)

        # No member has these blocks on its disk. Direct reads of single chunks cause no read-ahead.
        reader, *others = cluster.members
        offsets = range(0, files["oldest"], files["oldest"] // 2)
        costs = [cost_of_reads(member, "oldest", offsets) for member in (reader, *others)]
        print(f"  GETs of three members that read the same blocks in turn: {costs}")
        check(costs[0] > 0 and costs[1:] == [0, 0], f"the members' GETs for the same blocks are {costs}")

        began = time.monotonic()
        new = cluster.add()
        cluster.wait_in_sync(votes_only=True)
        print(f"  a new member voted after {time.monotonic() - began:.1f} s, and had copied {copied(new) / MIB:.1f} MiB")
        check(copied(new) < DISK // 2, f"the new member has copied {copied(new)} bytes")
        cluster.elect(new)
        save(new, files, "by the new member", each)
        check_files(new, files)
        check_files(first, dict(list(files.items())[::4]))
        settle(cluster)
        print("  peak disk use in MiB:", {name: size // MIB for name, size in peaks.items()})
        for member in cluster.members:
            check(disk_use(member) <= DISK, f"{member.name} takes {disk_use(member)} bytes")
            check(peaks.get(member.name, 0) <= 2 * DISK, f"{member.name} took {peaks.get(member.name)} bytes")
        for member in cluster.members:
            member.mount.umount()
            protofs("fsck", member.store, "--deep", env=store.env)


def test_an_outage_fails_writes_at_the_limit_but_stalls_no_quorum_and_loses_nothing():
    files, recent = {}, {}
    with small_cluster() as (server, _, cluster):
        old = cluster.leader()
        fill(old, files, SMALL)
        settle(cluster)
        refusal = refuse(server)
        check_errno(errno.ENOSPC, "writes while nothing can be uploaded", fill, old, recent, 2 * SMALL, MIB)
        check(recent, "no file was written during the outage")
        old.kill9()
        check_files(cluster.leader(), recent)
        old.start()
        cluster.wait_in_sync()
        refusal.times = 0
        cluster.elect(old)  # the leader's upload would resume only after a minute
        settle(cluster)
        fill(cluster.leader(), files, 4 * MIB)
        check_files(old, files | recent)


def test_a_follower_keeps_what_the_bucket_lacks_or_has_changed():
    files = {}
    with faulty() as (server, store), Cluster(2, QUICK, first_at=store.dir, env=store.env) as cluster:
        leader, (follower,) = cluster.leader(), cluster.followers()
        for _ in range(2):
            fill(leader, files, 4 * MIB)
            restart(follower)  # seals; otherwise the size of the two parts that must stay depends on timing
        fill(leader, files, 16 * MIB)
        flush(leader)
        objects = server.buckets[store.bucket]
        blocks = sorted(key for key, thing in list(objects.items()) if "/wal/" in key and "+" not in key)
        lost, changed = (next(key for key in blocks if key.endswith(f"{at * MIB:020}")) for at in (2, 6))
        del objects[lost]
        server.put(store.bucket, changed, random_bytes(BLOCK))
        restart(follower, f"disk_max={SMALL}")
        settle(cluster)
        check_eq(stats(leader)["bytes_remote"], 0, "what a member without disk_max has evicted")

        before = gets(follower)
        check_files(follower, files)
        check_eq(gets(follower) - before, 0, "GETs for blocks that a peer has on its disk")
        check_in("\nprotofs_cloud_cache_from_peers_total ", metrics := read_text(follower / ".ctl/metrics"), "the metrics")
        check("_from_peers_total 0\n" not in metrics, "no block from a peer was counted")
        leader.mount.umount()
        follower.mount.umount()
        shutil.rmtree(follower.store / "cloud_page_cache")
        follower.start()
        check_files(follower, files)


@pytest.mark.short
def test_an_idle_leader_evicts_once_it_has_a_limit():
    files = {}
    with faulty() as (_, store), Cluster(1, QUICK, first_at=store.dir, env=store.env) as cluster:
        leader = cluster.leader()
        fill(leader, files, 12 * MIB)
        flush(leader)
        restart(leader, f"disk_max={SMALL}")
        wait_for(lambda: stats(leader)["bytes_remote"] > 0, "an eviction without a write or a flush")
        check_files(leader, files)


def test_a_member_without_disk_max_copies_everything_and_serves_it_in_an_outage():
    files = {}
    with small_cluster(count=1) as (server, _, cluster):
        leader = cluster.leader()
        fill(leader, files, 20 * MIB)
        settle(cluster)
        full = Member(cluster, next(cluster.numbers))
        full._make(protofs("cluster", "invite", "-q", leader).out.strip())
        conf = full.store / "cloud.conf"
        write(conf, re.sub(rb"(?m)^disk_max.*\n", b"", read(conf)))
        cluster.members.append(full)
        full.mount = full.store.mount(*full.options, **cluster.daemon)
        full.start()
        cluster.wait_in_sync()
        check_eq(stats(full)["bytes_remote"], 0, "bytes that it lacks")
        refuse(server)
        check_files(leader, files)


def test_a_member_that_is_elected_far_behind_does_not_download_the_store():
    files = {}
    with small_cluster() as (server, _, cluster):
        old, (behind, in_sync) = cluster.leader(), cluster.followers()
        behind.kill9()
        fill(old, files, 2 * SMALL)
        settle(cluster)
        in_sync.kill9()
        old.kill9()
        since = server.mark()
        in_sync.mount = in_sync.store.mount(QUICK, "election_timeout=1min", **cluster.daemon)
        behind.start()
        in_sync.start()
        check(cluster.leader() is behind, "the member with the shorter timeout was not elected")
        size = server.sent("GET", "*wal/*", since)
        check(size < SMALL // 2, f"the election has downloaded {size} bytes")
        check_files(behind, files)


def test_snapshots_collection_scrub_and_backup_work_on_evicted_data():
    kept, garbage = {}, {}
    with small_cluster("bucket_keep=1s", "undo=no") as (server, store, cluster), temporary_dir() as top:
        old = cluster.leader()
        fill(old, kept, 4 * MIB)
        os.mkdir(old / "snap/before")
        fill(old, garbage, SMALL)
        settle(cluster)
        for name in kept | garbage:
            os.unlink(old / name)
        protofs("gc", old)
        flush(old)
        old.kill9()
        leader = cluster.leader()
        wait_for(lambda: sum(len(thing.data) for thing in list(server.buckets[store.bucket].values())) < SMALL,
                 "the garbage is deleted from the bucket")
        fill(leader, {}, SMALL)
        old.start()
        cluster.wait_in_sync()
        settle(cluster)
        check(stats(old)["bytes_remote"] >= 4 * MIB, "the snapshot's data is not evicted")
        check_files(old / "snap/before", kept)
        protofs("scrub", old, env=store.env)
        protofs("backup", old, f"{top}/backup", env=store.env)
        protofs("restore", f"{top}/backup", f"{top}/restored")
        with Store(init=False, at=f"{top}/restored") as restored, restored.mount() as mnt:
            check_files(mnt / "snap/before", kept)
        old.mount.umount()
        protofs("fsck", old.store, "--cloud", "--deep", env=store.env)


def test_a_member_keeps_its_pinned_files():
    """They share their parts with other data, so each member has to download their blocks before it evicts."""
    def report(member):
        return json.loads(protofs("cache", "status", "--json", member / "pinned").out)[0]

    size = MIB // 2  # a follower may end its part at 3 MiB, and keeps a part that has at most 2 MiB of other data
    with small_cluster(count=2) as (server, _, cluster):
        os.mkdir(cluster.leader() / "pinned")
        write(cluster.leader() / "pinned/file", piece("pinned/file", 0)[:size], sync=True)
        save(cluster.leader(), {}, "neighbour", 3 * MIB)
        for member in cluster.alive():
            wait_for(lambda: os.path.exists(member / "pinned/file"), f"{member.name} shows the file")
            protofs("cache", "pin", member / "pinned")
        fill(cluster.leader(), {}, SMALL)
        for member in cluster.alive():
            wait_for(lambda: report(member)["cached_bytes"] == size or fill(cluster.leader(), {}, 4 * MIB), "the move to the cache")
        settle(cluster)
        refuse(server, "GET")
        for member in cluster.alive():
            check_eq(report(member)["remote_bytes"], 0, f"the bytes that {member.name} lacks")
            cost_of_reads(member, "pinned/file", range(0, size, BLOCK))
