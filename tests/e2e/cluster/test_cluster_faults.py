"""Degraded members: corrupt replicas, a slow link, a hung disk, clock jumps and a short pause."""
import concurrent.futures
import contextlib
import errno
import glob
import os
import re
import signal
import socket
import ssl
import struct
import time
import uuid

import pytest

from cluster_lib import FAST_ELECTIONS, Cluster, Workload, wait_same
from failing_disk import FailingDisk
from lib import (LONG, MIB, PATIENCE, Pointer, append, check, check_eq, check_errno, check_in, flip, frame, let_time_pass, new_uuid,
                 pause, protofs, publish, put, random_bytes, read, read_text, stats, temporary_dir, wait_error, wait_for, write)
from wall_clock import WallClock

FETCH = 98
MARK = b"these bytes will be damaged"


def damage(member):
    """Flips a bit in each MARK on the disk of MEMBER, and mounts it again to empty its caches."""
    member.mount.umount()
    found = 0
    for where, _, names in os.walk(member.store.dir):
        for path in (os.path.join(where, name) for name in names):
            for match in re.finditer(MARK, read(path)):
                flip(path, match.start())
                found += 1
    check(found > 0, f"{member.name} has the bytes")
    member.start()


def write_marked(cluster):
    """A file and an atom that hold MARK: their paths and their bytes."""
    leader = cluster.leader()
    content = random_bytes(MIB) + MARK + random_bytes(MIB)
    write(leader / "file", content, sync=True)
    pointer = put(leader, content)
    cluster.wait_in_sync()
    return ["file", f"atoms/{pointer.segment}/{pointer.offset}"], content


def test_damaged_bytes_are_read_from_another_member():
    """Any member may hold the only intact copy. A learner gets intact data even from a corrupt leader."""
    with Cluster() as cluster:
        names, content = write_marked(cluster)
        whole, *damaged = cluster.followers() + [cluster.leader()]
        for member in damaged:
            damage(member)
            cluster.wait_in_sync()
        while cluster.leader() is whole:
            whole.mount.umount()
            cluster.leader()
            whole.start()
            cluster.wait_in_sync()
        new = cluster.add()
        cluster.wait_in_sync()
        term = cluster.leader().state()["term"]
        for member in damaged:
            for name in names:
                check_eq(read(member / name), content, f"{name} on {member.name}")
            wait_error(member, "read from another member")
            check_eq(protofs("scrub", member).err, "", "what is left for a scrub to repair")
            check_eq(stats(member)["corrupt_bytes"], 0, "known damage")
        check_eq(cluster.leader().state()["term"], term, "the term, as damage is no reason for an election")
        protofs("scrub", whole)
        protofs("scrub", new)
        for member in cluster.members[:]:
            member.mount.umount()
        new.store.fsck("--deep")
        with new.store.mount("ro") as mnt:
            check_eq([read(mnt / name) for name in names], [content, content], "what the new member has")


def shorten(path):
    os.truncate(path, os.path.getsize(path) // 2)


def flip_middle(path):
    flip(path, os.path.getsize(path) // 2)


def test_a_member_whose_files_are_broken_shows_the_right_bytes():
    """Each kind of file is corrupted in all segments at once, including the metadata log."""
    with Cluster() as cluster:
        names, content = write_marked(cluster)
        for member in cluster.members:  # so that the segments are sealed on all members
            member.mount.umount()
            member.start()
            cluster.wait_in_sync()
        member = cluster.followers()[0]
        for pattern, spoil in (("segments/*/*", shorten), ("segments/*/*", flip_middle), ("sealed/*/*.table", flip_middle),
                               ("sealed/*/*.index", flip_middle), ("sealed/*/*.index", os.unlink), ("se*/*/*", flip_middle)):
            what = f"{spoil.__name__} of {pattern}"
            member.mount.umount()
            whole = {path: read(path) for path in glob.glob(f"{member.store.dir}/{pattern}")}
            for path in whole:
                spoil(path)
            member.start()
            wait_error(member, "read from another member")
            check_eq([read(member / name) == content for name in names], [True, True], f"the bytes after {what}")
            if pattern != "se*/*/*":  # data, or its table or index, is repaired in place, but not all at once
                protofs("scrub", member)
            else:
                check_in("cluster remove", protofs("scrub", member, ok=1).err, f"what scrub advises after {what}")
                check_in("\nprotofs_damaged 1\n", read_text(member / ".ctl/metrics"), "its metrics")
                check_in("DAMAGED", read_text(member / ".ctl/status"), "its status")
            member.mount.umount()
            for path, data in whole.items():
                write(path, data)
            member.start()


def test_a_member_that_has_lost_data_takes_no_part():
    with Cluster() as cluster:
        write_marked(cluster)
        member = cluster.followers()[0]
        member.mount.umount()
        for path in glob.glob(f"{member.store.dir}/segments/*/*"):
            os.unlink(path)
        said = protofs("mount", member.store, member, ok=1).err
        check_in("this member is corrupt", said, "why it is not mounted")
        check_in("cluster remove", said, "what to do")
        write(cluster.leader() / "after", b"the others go on", sync=True)


def test_what_is_damaged_on_all_members_is_an_error():
    with Cluster(2) as cluster:
        names, _ = write_marked(cluster)
        write(cluster.leader() / "other", b"whole", sync=True)
        for member in cluster.members:
            damage(member)
            cluster.wait_in_sync()
        for member in cluster.members:
            for name in names:
                check_errno(errno.EIO, f"{name} on {member.name}", lambda: read(member / name))
            check_eq(read(member / "other"), b"whole", "another file")


def fetch(member, pointer, size, asker):
    """MEMBER's reply to FETCH from a client with ASKER's certificate, or with none."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.load_verify_locations(f"{member.store.dir}/cluster/ca.pem")
    if asker:
        context.load_cert_chain(f"{asker.store.dir}/cluster/node.pem", f"{asker.store.dir}/cluster/node.key")
    host, port = member.address.split(":")
    with socket.create_connection((host, int(port)), PATIENCE) as plain, context.wrap_socket(plain) as link:
        link.sendall(struct.pack("<IB16sQQ", 32, FETCH, uuid.UUID(pointer.segment).bytes, pointer.offset, size))
        with contextlib.suppress(ssl.SSLError, ConnectionError):
            return link.makefile("rb").read(5 + size)
    return b""


@pytest.mark.short
def test_only_members_get_bytes():
    with Cluster() as cluster:
        leader, (stays, goes) = cluster.leader(), cluster.followers()
        pointer = put(leader, MARK)
        size = len(frame(MARK))
        protofs("cluster", "remove", leader, goes.state()["node"])
        check_in(MARK, fetch(leader, pointer, size, stays), "what a member gets")
        check_eq(fetch(leader, pointer, size, goes), b"", "what a member gets that was removed")
        check_eq(fetch(leader, pointer, size, None), b"", "what a stranger gets")


def test_a_slow_link_holds_up_no_fsync():
    with Cluster(network=True) as cluster, Workload(cluster) as work:
        slow, files = cluster.followers()[0], 200 if LONG else 80
        cluster.network.slow[slow] = PATIENCE / files * 4  # were it waited for, the files would not be done in time
        work.wait(files)
        cluster.network.slow.clear()
        work.stop()
        cluster.wait_in_sync()
        wait_same(cluster.members)
        work.check(slow)


def test_a_segment_that_goes_before_a_majority_has_it_holds_up_nobody():
    """It is longer than a piece, so that a member which joins later would be sent more than its beginning."""
    with Cluster(1, FAST_ELECTIONS, network=True) as cluster, concurrent.futures.ThreadPoolExecutor(2) as pool:
        leader, late = cluster.leader(), cluster.add_follower()
        write(leader / "first", b"", sync=True)  # a leader of two resigns only until the other has acknowledged the membership
        cluster.network.blocked = {(late, leader)}
        name = new_uuid()
        append(leader / f"space/{name}", frame(random_bytes(3 * MIB)), sync=False)
        pool.submit(write, leader / ".ctl/sync", b"1", os.O_WRONLY)
        wait_for(lambda: (leader.state() or {"majority": True})["majority"] is False, "the leader misses its majority")
        wait_for(lambda: os.path.exists(late.store / f"segments/{name}"), "the late member has begun the segment")
        pool.submit(os.unlink, leader / f"space/{name}")
        wait_for(lambda: not os.path.exists(late.store / f"segments/{name}"), "it has been told of the removal")
        cluster.network.blocked = set()
        write(leader / "later", b"later", sync=True)
        cluster.add()
        cluster.wait_in_sync()
        wait_same(cluster.members)


def test_a_disk_that_hangs_below_a_follower_holds_up_no_fsync():
    with FailingDisk() as disk, Cluster(2) as cluster:
        hanging = cluster.add(f"{disk.path}/store")
        cluster.wait_in_sync()
        with Workload(cluster) as work:
            with disk.hanging():
                work.wait(100)
                check(any(member["bytes_behind"] > 0 or not member["level"] for member in cluster.leader().state()["members"]
                          if member["address"] == hanging.shown), "the leader says who is behind")
            work.wait(10)
        cluster.wait_in_sync()
        wait_same(cluster.members)
        work.check(hanging)


def test_a_lost_member_is_replaced_while_the_others_restart():
    with Cluster(network=True) as cluster, Workload(cluster) as work:
        write(cluster.leader() / "large", random_bytes(MIB) * 32, sync=True)
        work.wait(20)
        new = cluster.replace(cluster.followers()[0], slow=0.2)
        for old in [member for member in cluster.members if member is not new]:
            old.kill9()
            old.start()
            work.wait(20)
        cluster.network.slow = {}
        work.stop()
        cluster.wait_in_sync()
        cluster.elect(new)
        work.check(new)
        wait_same(cluster.members)


def test_clocks_that_jump_lose_nothing():
    """Each member has a clock of its own, and each leader's is years from that of the one before."""
    with temporary_dir() as top, Cluster() as cluster:
        clocks = {member: WallClock(f"{top}/{n}") for n, member in enumerate(cluster.members)}
        for member, clock in clocks.items():
            member.mount.umount()
            member.mount = member.store.mount(*member.options, env=clock.env).start()
            cluster.wait_in_sync()
        with Workload(cluster) as work:
            for years in (5, -5, 0):
                leader = cluster.leader()
                clocks[leader].set(years * 365 * 86400)
                work.wait(8)
                write(leader / "now", b"%d" % years, sync=True)
                check(abs(os.stat(leader / "now").st_mtime - time.time() - years * 365 * 86400) < 86400, "the clock has jumped")
                publish(leader, pointer := put(leader, b"%d" % years))
                leader.kill9()
                work.wait(8)
                check_eq(read(cluster.leader() / "now"), b"%d" % years, "the newest content")
                check_eq(Pointer.of_json(read(cluster.leader() / "space/space_root")), pointer, "the newest root")
                leader.start()
                cluster.wait_in_sync(votes_only=True)
        cluster.wait_in_sync()
        wait_same(cluster.members)
        work.check(cluster.leader())


def test_a_longer_election_timeout_lets_a_leader_outlast_a_pause():
    with Cluster(3, "election_timeout=1m") as cluster:
        leader, term = cluster.leader(), cluster.leader().state()["term"]
        with open(leader / "file", "wb", buffering=0) as file:
            pause(leader.mount.pid)
            try:
                let_time_pass(5, "by default, the others would have begun an election after 3 s at the latest")
            finally:
                os.kill(leader.mount.pid, signal.SIGCONT)
            file.write(b"still the leader")
            os.fsync(file.fileno())
        check_eq([member.state()["term"] for member in cluster.members], [term] * 3, "the terms")


def test_status_says_that_an_election_is_to_come():
    with Cluster(2) as cluster:
        for member in cluster.members:
            member.mount.umount()
        for member in cluster.members:
            member.mount = member.store.mount("election_timeout=1m")
            member.start()
        text = protofs("cluster", "status", cluster.members[0]).out
        check("--leave" not in text, f"it advises to give the cluster up: {text}")
        check("will elect a leader" in text or "  writes" in text, f"it says nothing of the election: {text}")


def test_status_says_that_a_leader_does_not_answer_before_it_is_replaced():
    with Cluster(2) as cluster:
        leader, (follower,) = cluster.leader(), cluster.followers()
        follower.mount.umount()
        follower.mount = follower.store.mount("election_timeout=1m")
        follower.start()
        cluster.wait_in_sync()
        wait_for(lambda: "not answer" not in protofs("cluster", "status", follower).out, "all answer")
        pause(leader.mount.pid)
        text = protofs("cluster", "status", follower).out
        check(re.search(r"writes +but does not answer now", text) and "elect a new one" in text, f"it does not say so: {text}")
