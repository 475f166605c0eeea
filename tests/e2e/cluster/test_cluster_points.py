"""Removals are committed, and a follower moves from one whole recovery point to the next."""
import contextlib
import json
import os

import pytest

from cloud_lib import QUICK, flush
from cluster_lib import Cluster, Member
from lib import CHECKOUT, MIB, Store, check, check_eq, check_in, protofs, read, run, temporary_dir, wait_for, wait_released, write
from stored_cluster import FILES, StoredCluster

REMOVED, REUSED = (f"space/0b1e7c52-93d4-4a68-8f20-6c7d5e4f3a1{n}" for n in range(2))


def collect(leader):
    wait_released(leader.mount)
    write(leader / ".ctl/sweep", b"1")


def wait_file(member, name, content):
    def arrived():
        with contextlib.suppress(OSError):
            return read(member / name) == content
    wait_for(arrived, f"{member.name} shows {name}")


def test_removals_survive_an_election_with_a_member_that_missed_them():
    with Cluster(3) as cluster:
        old, stale = cluster.leader(), cluster.followers()[0]
        for name in REMOVED, REUSED:
            write(old / name, bytes(100000), sync=True)
        cluster.wait_in_sync()
        stale.kill9()
        os.unlink(old / REUSED)
        write(old / REUSED, b"the next generation", sync=True)
        os.unlink(old / REMOVED)
        old.kill9()
        stale.start()
        leader = cluster.leader()
        write(leader / "after", b"the election", sync=True)
        for member in leader, stale:
            wait_file(member, REUSED, b"the next generation")
            wait_for(lambda: not os.path.exists(member / REMOVED), f"{member.name} lacks the removed segment")


def test_the_upload_goes_on_after_a_missed_collection_and_a_failover():
    with temporary_dir() as top, Store("--cloud", f"file://{top}/bucket") as store, Cluster(3, QUICK, first_at=store.dir) as cluster:
        old, stale = cluster.leader(), cluster.followers()[0]
        write(old / "junk", bytes(MIB), sync=True)
        cluster.wait_in_sync()
        stale.kill9()
        write(old / "junk", bytes(3 * MIB), sync=True)
        flush(old)
        os.unlink(old / "junk")
        collect(old)
        write(old / REMOVED, b"its removal commits the collection", sync=True)
        os.unlink(old / REMOVED)
        old.kill9()
        stale.start()
        write(cluster.leader() / "after", b"the election", sync=True)
        flush(cluster.leader())


@pytest.mark.root("for a small tmpfs")
def test_a_follower_with_space_for_only_one_point_catches_up():
    with temporary_dir() as disk, contextlib.ExitStack() as stack:
        run(["mount", "-t", "tmpfs", "-o", "size=128m", "tmpfs", disk])
        stack.callback(run, ["umount", "--lazy", disk])
        cluster = stack.enter_context(Cluster(2))
        small, leader = cluster.add(f"{disk}/store"), cluster.leader()
        write(leader / "file", b"a" * (65 * MIB), sync=True)
        cluster.wait_in_sync()
        small.mount.umount()
        os.unlink(leader / "file")
        collect(leader)
        write(leader / "file", b"b" * (65 * MIB), sync=True)
        small.start()
        cluster.wait_in_sync()
        wait_file(small, "file", b"b" * (65 * MIB))


def test_a_member_without_a_whole_state_does_not_list_as_empty():
    with Cluster(1, network=True) as cluster:
        leader = cluster.leader()
        write(leader / "file", b"content", sync=True)
        new = Member(cluster, 2)
        cluster.members.append(new)
        cluster.network.blocked.add((leader, new))
        new.begin(protofs("cluster", "invite", "-q", leader).out.strip())
        check_in("Input/output error", run(["env", "LC_ALL=C", "ls", new], ok=None).err, "the listing")
        check_eq([member["level"] for member in new.state()["members"] if member["node"] == 2], [False], "in sync")
        check_in("timed out", protofs("cluster", "wait", new, "-t", "1s", ok=1).err, "cluster wait")
        cluster.network.blocked.clear()
        protofs("cluster", "wait", new)
        wait_file(new, "file", b"content")  # a thread replays what has arrived
        check_in("file", os.listdir(new), "the listing")


@pytest.mark.short
def test_copies_of_a_follower_say_so_and_restore():
    with Cluster(2) as cluster:
        write(cluster.leader() / "file", b"content", sync=True)
        follower, backup, copy = cluster.followers()[0], f"{cluster.base}/backup", f"{cluster.base}/copy"
        protofs("backup", follower, backup)
        run(["cp", "-r", "--no-preserve=mode", follower / "wal", copy])
        for source, record in (backup, "roots/current"), (copy, min(os.listdir(copy))):
            check_eq(json.loads(read(f"{source}/{record}")).get("follower"), True, f"the origin in {record}")
            with Store(init=False) as store:
                protofs("restore", source, store.dir)
                with store.mount() as mnt:
                    check_eq(read(mnt / "file"), b"content", "the file")


def test_a_cluster_of_the_second_release_goes_on():
    with StoredCluster(os.path.join(CHECKOUT, "tests/e2e/stores/clusters/3.tar.xz")) as cluster:
        for member in reversed(cluster.members):
            member.start()
        cluster.wait_in_sync()
        collect(cluster.leader())
        write(cluster.leader() / "space/new", b"upgraded", sync=True)  # the top directory belongs to root
        for member in cluster.members:
            for name, content in {"space/new": b"upgraded", **FILES}.items():
                wait_file(member, name, content)
            check(not os.path.exists(member / "junk"), "a deleted file has returned")
