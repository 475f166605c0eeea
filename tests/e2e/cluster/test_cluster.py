"""
Three members replicate one store: followers show the leader's writes, and losing a member loses no acknowledged
data.
"""
import contextlib
import errno
import json
import os
import signal
import threading
import time

import pytest

from cluster_lib import FAST_ELECTIONS, NO_ELECTIONS, Cluster, Workload, listening, picture, wait_same
from failing_disk import WRITE, FailingDisk
from lib import (MIB, PATIENCE, Pointer, Store, append, check, check_eq, check_errno, check_in, errors_text, frame,
                 is_being_served, is_mounted, let_time_pass, new_uuid, pause, protofs, publish, put, random_bytes, read,
                 read_text, refused, run, temporary_dir, wait_error, wait_for, write)


def test_followers_show_what_the_leader_writes():
    with Cluster() as cluster:
        leader, followers = cluster.leader(), cluster.followers()
        check_eq(len(followers), 2, "members that follow")
        os.mkdir(leader / "folder")
        write(leader / "folder/large", random_bytes(3 * MIB), sync=True)
        write(leader / "folder/small", b"first", sync=True)
        os.symlink("small", leader / "folder/link")
        wait_same([leader, *followers])

        # A follower's caches expire quickly.
        for n in range(8):
            write(leader / "folder/small", b"%d" % n * (n + 1))
            append(leader / "folder/log", b"line %d\n" % n)
            os.rename(leader / "folder/large", leader / f"folder/large{n}")
            os.rename(leader / f"folder/large{n}", leader / "folder/large")
            wait_same([leader, *followers])
        os.unlink(leader / "folder/link")

        write(leader / "space/settings", b"a small file", sync=True)
        pointer = put(leader, b'{"answer": 42}', "json")
        publish(leader, pointer)
        for follower in followers:
            current = follower / "roots/current"    # is not there before the first root
            wait_for(lambda: os.path.exists(current) and json.loads(read(current))["offset"] == pointer.offset,
                     f"{follower.name} shows the root")
            wait_for(lambda: "settings" in os.listdir(follower / "space"), f"{follower.name} shows the small file")
            wait_for(lambda: read(follower / "space/settings") == b"a small file", f"{follower.name} shows its bytes")
            check_eq(Pointer.of_json(read(follower / "space/space_root")), pointer, "space_root")
        wait_same([leader, *followers])


def sweep(cluster):
    """Triggers compaction and garbage collection, and waits until all members have deleted the old segments."""
    write(cluster.leader() / "garbage", bytes(range(256)) * (100 * MIB // 256), sync=True)
    cluster.wait_in_sync()
    os.unlink(cluster.leader() / "garbage")
    for member in cluster.members:
        wait_for(lambda: int(run(["du", "-sm", member.store.dir], ok=(0, 1)).out.split()[0]) < 60, "a sweep", interval=0.5)


def collect(cluster):
    """The same on demand, which needs less garbage."""
    leader = cluster.leader()
    write(leader / "garbage", random_bytes(MIB), sync=True)
    cluster.wait_in_sync()
    os.unlink(leader / "garbage")
    before = set(leader.store.segments())
    protofs("gc", leader, "--all")
    gone = wait_for(lambda: before - set(leader.store.segments()), "the leader to delete segments")
    wait_for(lambda: all(gone.isdisjoint(member.store.segments()) for member in cluster.members), "all members to delete them")


def test_followers_show_snapshots():
    """Snapshots survive compaction and garbage collection, and deleted ones stay deleted."""
    with Cluster(3, "undo=no") as cluster:
        leader, follower, kept = cluster.leader(), cluster.followers()[0], {}
        for name in ("monday", "tuesday"):
            write(leader / "file", random_bytes(2 * MIB))
            write(leader / f"of {name}", name.encode())
            os.setxattr(leader / "file", "user.day", name.encode() * 3000)
            os.mkdir(leader / f"snap/{name}")
            kept[name] = picture(leader / f"snap/{name}")
        wait_for(lambda: sorted(os.listdir(follower / "snap")) == sorted(kept), "the follower lists the snapshots")
        check_errno(errno.EROFS, "a snapshot on a follower", lambda: os.mkdir(follower / "snap/sunday"))
        check_errno(errno.EROFS, "giving one up there", lambda: os.rmdir(follower / "snap/monday"))
        for _ in range(2):
            for name, files in kept.items():
                check_eq(picture(follower / f"snap/{name}"), files, f"{name} on the follower")
                check_eq(os.getxattr(follower / f"snap/{name}/file", "user.day"), name.encode() * 3000, "an attribute")
            write(leader / "file", random_bytes(2 * MIB), sync=True)
            collect(cluster)

        held = os.open(follower / "snap/monday/file", os.O_RDONLY | os.O_DIRECT)
        try:
            os.rmdir(leader / "snap/monday")
            sweep(cluster)
            os.mkdir(leader / "snap/wednesday")
            wait_for(lambda: os.path.exists(follower / "snap/wednesday"), "the follower has seen all that")
            check_errno(errno.ESTALE, "reading what was given up", lambda: os.pread(held, 4096, 0))
        finally:
            os.close(held)
        check_eq(sorted(os.listdir(follower / "snap")), ["tuesday", "wednesday"], "the snapshots that are left")
        check_eq(picture(follower / "snap/tuesday"), kept["tuesday"], "the one that was kept")

        os.rmdir(leader / "snap/tuesday")
        os.mkdir(leader / "snap/thursday")
        leader.kill9()
        check_eq(sorted(os.listdir(cluster.leader() / "snap")), ["thursday", "wednesday"], "the snapshots of the next leader")


def test_a_follower_refuses_changes_and_says_who_writes():
    with Cluster(2) as cluster:
        leader, (follower,) = cluster.leader(), cluster.followers()
        write(leader / "file", b"x", sync=True)
        wait_same([leader, follower])
        check_errno(errno.EROFS, "a new file", write, follower / "new", b"x")
        check_errno(errno.EROFS, "a write", append, follower / "file", b"x")
        check_errno(errno.EROFS, "a removal", os.unlink, follower / "file")
        check_errno(errno.EROFS, "a small file", write, follower / "space/new", b"x")
        check_in(f"at {leader.address} is the leader", errors_text(follower), "the reason")
        refused("snapshot", "create", follower, says=["this member is a follower: node", "is the leader"])
        check_in("follows node", protofs("status", follower).out, "its status")
        check_in(leader.address, protofs("status", follower).out, "its status")
        check_in("protofs_cluster_writes 1", read_text(leader / ".ctl/metrics"), "the leader's metrics")


def test_when_the_leader_dies_another_one_goes_on():
    with Cluster() as cluster, Workload(cluster) as work:
        for _ in range(2):
            work.wait(30)
            killed = cluster.leader()
            killed.kill9()
            start = time.monotonic()
            leader = cluster.leader()
            print(f"      {leader.name} writes {time.monotonic() - start:.1f} s after {killed.name} was killed")
            check(leader is not killed, "another member writes")
            work.wait(30)
            work.check(leader)
            killed.start()
            cluster.wait_in_sync()
            check_eq(killed.role(), "follower", "the role of a member that comes back")
        work.stop()
        wait_same(cluster.members)
        for member in cluster.members:
            work.check(member)
        for member in cluster.followers() + [cluster.leader()]:
            member.mount.umount()
        for member in cluster.members:
            member.store.fsck("--deep")


@pytest.mark.short
def test_without_a_majority_fsync_waits_and_reading_goes_on():
    """The leader of two members cannot be replaced, so it does not step down."""
    with Cluster(1, FAST_ELECTIONS) as cluster:
        leader, followers = cluster.leader(), [cluster.add_follower()]
        write(leader / "before", b"before", sync=True)
        wait_same([leader, *followers])
        for follower in followers:
            pause(follower.mount.pid)
        waiting = threading.Thread(target=write, args=(leader / "after", b"after"), kwargs={"sync": True}, daemon=True)
        waiting.start()
        wait_for(lambda: (leader.state() or {"majority": True})["majority"] is False, "the leader misses its majority")
        check(waiting.is_alive(), "an fsync returned without a majority")
        check_eq(read(leader / "before"), b"before", "what is read meanwhile")
        check_in("NO MAJORITY", protofs("status", leader).out, "the status")
        for follower in followers:
            os.kill(follower.mount.pid, signal.SIGCONT)
        waiting.join(PATIENCE)
        check(not waiting.is_alive(), "an fsync goes on waiting though the majority is back")
        wait_same(cluster.members)
        check_eq(read(leader / "after"), b"after", "what was written without a majority")


def test_an_fsync_waits_for_a_majority_though_the_own_disk_has_the_bytes():
    with Cluster(3, "flush_interval=10ms", NO_ELECTIONS) as cluster:
        leader, followers = cluster.leader(), cluster.followers()
        path = leader / f"space/{new_uuid()}"
        with open(path, "ab", buffering=0) as file:
            for follower in followers:
                pause(follower.mount.pid)
            file.write(frame(b"x" * 91))
            wait_for(lambda: os.getxattr(path, "user.protofs.durable").startswith(b"local=100 quorum=0"), "the disk has the bytes")
            waiting = threading.Thread(target=os.fsync, args=(file.fileno(),), daemon=True)
            waiting.start()
            wait_for(lambda: not waiting.is_alive() or is_being_served(leader, waiting.native_id), "the fsync reaches the daemon")
            let_time_pass(0.5, "the fsync must keep waiting")
            check(waiting.is_alive(), "an fsync returned without a majority")
            for follower in followers:
                os.kill(follower.mount.pid, signal.SIGCONT)
            waiting.join(PATIENCE)
            check(not waiting.is_alive(), "an fsync goes on waiting though the majority is back")


def test_a_leader_that_is_cut_off_acknowledges_nothing():
    with Cluster(network=True) as cluster:
        old = cluster.leader()
        write(old / "before", b"before", sync=True)
        cluster.network.isolated = {old}
        answers = []

        def try_to_write():
            try:
                write(old / "alone", b"alone", sync=True)
                answers.append("fsync has returned")
            except OSError:
                pass  # it is not the leader any more
        alone = threading.Thread(target=try_to_write, daemon=True)
        alone.start()
        others = [member for member in cluster.members if member is not old]
        new = wait_for(lambda: next((m for m in others if m.role() == "writer"), None), "another member writes")
        write(new / "after", b"after", sync=True)
        check_eq(read(old / "before"), b"before", "what is read on the one that is cut off")
        alone.join(PATIENCE)
        check(not alone.is_alive(), "an fsync goes on waiting on a member that is cut off")
        check_eq(answers, [], "what was acknowledged without a majority")
        wait_for(lambda: old.role() == "follower", "the old leader steps down")
        wait_error(old, "cannot reach a majority")
        cluster.network.isolated = set()
        wait_same(cluster.members)
        check_eq(read(old / "after"), b"after", "what was written meanwhile")


def test_a_leader_whose_disk_fails_gives_way():
    with FailingDisk() as disk, Cluster(first_at=f"{disk.path}/store") as cluster:
        failing = cluster.elect(cluster.members[0])
        write(failing / "before", b"before", sync=True)
        disk.fail(WRITE)
        with contextlib.suppress(OSError):
            write(failing / "lost", b"lost", sync=True)
        check_eq(failing.mount.daemon.wait(), 1, "the exit code of a daemon that cannot write")
        check_in("was not closed cleanly", failing.mount.output(), "what it says")
        check(not is_mounted(str(failing)), "its mount is gone")
        failing.mount.ended()
        disk.heal()
        new = cluster.leader()
        check_eq(read(new / "before"), b"before", "what was acknowledged")
        write(new / "after", b"after", sync=True)


def test_a_copy_of_a_member_takes_no_part():
    with Store() as store, temporary_dir() as top:
        # Founding a cluster adopts a moved store.
        moved, copy, mnt = f"{top}/moved", f"{top}/copy", f"{top}/mnt"
        os.mkdir(mnt)
        run(["cp", "-a", store, moved])
        protofs("cluster", "create", moved, *listening())
        protofs("mount", moved, mnt)
        protofs("umount", mnt)
        run(["cp", "-a", moved, copy])
        for _ in range(2):
            check_in("a copy cannot act as a cluster member", protofs("mount", copy, mnt, ok=1).err, "the reason")
            protofs("cluster", "create", copy, ok=None)  # no option overrides this
        protofs("cluster", "create", "--leave", copy, *listening())
        protofs("mount", copy, mnt)
        protofs("umount", mnt)


def test_a_member_joins_while_somebody_writes():
    with Cluster(1) as cluster, Workload(cluster) as work:
        work.wait(50)
        cluster.add()
        work.wait(20)
        cluster.add()
        cluster.wait_in_sync()
        work.wait(20)
        work.stop()
        wait_same(cluster.members)
        work.check(cluster.members[2])
