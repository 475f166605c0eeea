"""Leadership transfer by unmounting or `protofs cluster promote` keeps all data, and waits for no election timeout."""
import errno
import os
import signal
import time

import pytest

from cluster_lib import Cluster, Workload, wait_same
from lib import (MIB, check, check_eq, check_errno, check_in, let_time_pass, pause, protofs, random_bytes, read, wait_blocked,
                 wait_for, write)


def patient_cluster():
    """No election begins by itself for a minute. The first member is alone at first, so it needs none."""
    return Cluster(3, "election_timeout=1m")


def promote(*args, **wanted):
    return protofs("cluster", "promote", *args, **wanted)


def test_a_leader_that_is_unmounted_has_a_successor_when_it_ends():
    with patient_cluster() as cluster:
        old, others, content = cluster.leader(), cluster.followers(), random_bytes(20 * MIB)
        term = old.state()["term"]
        write(old / "unsynced", content)
        begin = time.monotonic()
        old.mount.umount()
        new = cluster.leader()
        check(time.monotonic() - begin < 60, "the others have waited for their timeout")
        check_eq(new.state()["term"], term + 1, "the term")
        check_eq(read(new / "unsynced"), content, "what nobody has synced")
        write(new / "after", b"after", sync=True)
        wait_same(others)


def test_a_promoted_member_has_everything_and_takes_changes_at_once():
    with patient_cluster() as cluster:
        contents = {}
        for turn in range(4):
            old, new = cluster.leader(), cluster.followers()[turn % 2]
            contents[f"unsynced{turn}"] = random_bytes(3 * MIB)
            write(old / f"unsynced{turn}", contents[f"unsynced{turn}"])
            node = new.state()["node"]
            done = promote(new) if turn < 2 else promote(old, node)
            check_eq(done.out, f"member {node} is the writer\n", "what it says")
            write(new / f"after{turn}", b"after", sync=True)
            check_eq({name: read(new / name) for name in contents}, contents, "what nobody has synced")
            check_errno(errno.EROFS, "a change on the old leader", write, old / "late", b"late")
            cluster.wait_in_sync()
        term = new.state()["term"]
        promote(new)
        check_eq(new.state()["term"], term, "the term, after the leader was promoted")
        wait_same(cluster.members)


def test_a_member_that_writes_again_at_once_shows_nothing_that_its_kernel_has_kept():
    with patient_cluster() as cluster:
        first, second = cluster.leader(), cluster.followers()[0]
        write(first / "log", b"first\n")
        check_eq((os.path.exists(first / "new"), os.stat(first / "log").st_size), (False, 6), "what the kernel is told")
        cluster.elect(second)
        write(second / "new", b"new")
        write(second / "log", b"first\nsecond\n")
        cluster.elect(first)
        check_eq((os.path.exists(first / "new"), os.stat(first / "log").st_size), (True, 13), "what it shows now")


def test_nothing_acknowledged_is_lost_while_the_leader_goes_round():
    with Cluster() as cluster:
        with Workload(cluster) as work:
            for member in cluster.members * 2:
                work.wait(20)
                wait_for(lambda member=member: promote(member, ok=None).code == 0, f"{member.name} is promoted")
            work.wait(20)
        work.check(cluster.leader())
        wait_same(cluster.members)


@pytest.mark.short
def test_the_second_of_two_members_can_be_promoted_and_the_first_removed():
    with Cluster(2) as cluster:
        first, second = cluster.members
        write(first / "file", b"content")
        cluster.elect(second)
        protofs("cluster", "remove", second, 1)
        first.mount.umount()
        write(second / "alone", b"alone", sync=True)
        check_eq(read(second / "file"), b"content", "the file")


def test_who_cannot_write_is_not_promoted_and_the_leader_is_not_disturbed():
    with patient_cluster() as cluster:
        leader, absent = cluster.leader(), cluster.followers()[0]
        node = absent.state()["node"]
        with open(leader / "open", "wb", buffering=0) as file:
            pause(absent.mount.pid)
            try:
                wait_blocked(leader.mount)  # it has read the last answer
                let_time_pass(1, "that answer ages; the leader still counts it for a minute")
                check_in("cannot reach it", promote(leader, node, ok=1).err, "a member that hangs")
            finally:
                os.kill(absent.mount.pid, signal.SIGCONT)
            os.fsync(file.fileno())
        absent.mount.umount()
        wait_for(lambda: not all(member["connected"] for member in leader.state()["members"]), "the leader misses it")
        with open(leader / "open", "wb", buffering=0) as file:
            check_in("the leader cannot reach it. Mount its store", promote(absent.store, ok=1).err, "a member that is away")
            check_in("has no member 9", promote(leader, 9, ok=1).err, "a number of nobody")
            promote(leader, "two", ok=2)
            promote(ok=2)
            file.write(b"still open")
            os.fsync(file.fileno())
