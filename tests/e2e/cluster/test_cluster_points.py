"""Removals are committed, and a follower moves from one whole recovery point to the next."""
import contextlib
import glob
import json
import os

import pytest

from cloud_lib import QUICK, flush
from cluster_lib import Cluster, Member, Network
from lib import (CHECKOUT, MIB, Store, append, check, check_eq, check_in, frame, new_uuid, protofs, read, run, temporary_dir,
                 wait_for, wait_released, write)
from stored.cluster import FILES, StoredCluster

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
    with temporary_dir() as top, Store("--undo=no", "--cloud", f"file://{top}/bucket") as store, \
            Cluster(3, QUICK, first_at=store.dir) as cluster:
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
        cluster = stack.enter_context(Cluster(2, "undo=no"))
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


class StallingNetwork(Network):
    """Cuts a member off as soon as it has begun to receive a given segment."""

    member = segment = None

    def stalls(self):
        return self.member and glob.glob(f"{self.member.store.dir}/**/{self.segment}*", recursive=True)

    def _passes(self, sender, receiver):
        return self.member not in (sender, receiver) or not self.stalls()


@pytest.mark.parametrize("first", [b"", frame(b"first")], ids=["new_segment", "old_segment"])
def test_a_follower_gets_no_name_before_its_atom(first):
    """The fsyncs make the log urgent, while the atom waits in the follower's backlog."""
    network, large, later = StallingNetwork(None), new_uuid(), new_uuid()
    with Store() as store, contextlib.ExitStack() as stack:
        network.cluster = Cluster(3, first_at=store.dir, network=network, patient=True)
        cluster = stack.enter_context(network.cluster)
        leader, follower, backup = cluster.leader(), cluster.followers()[0], f"{cluster.base}/backup"

        def backed_up(source):
            protofs("backup", source, backup)
            with Store(init=False) as other:
                protofs("restore", backup, other.dir)
                with other.mount() as mnt:
                    return read(mnt / "atoms/by-name/record")

        def stalls_beside_fsyncs():
            write(leader / "file", b"urgent", sync=True)
            return network.stalls()

        write(leader / "atoms/by-name/record", b"old", sync=True)
        cluster.wait_in_sync()
        follower.mount.umount()
        append(leader / f"space/{large}", frame(os.urandom(8 * MIB)) * 3)  # more than can be in flight
        if first:
            append(leader / f"space/{later}", first)
            run(["ln", "-s", f"../{later}/0", leader / "atoms/in/first"])
        append(leader / f"space/{later}", frame(b"new"))
        run(["ln", "-sf", f"../{later}/{len(first)}", leader / "atoms/in/record"])
        run(["sync", leader / "atoms/in"])
        network.member, network.segment = follower, large
        follower.start()
        wait_for(stalls_beside_fsyncs, "the follower has begun with its backlog")
        check_in(read(follower / "atoms/by-name/record"), (b"old", b"new"), "the follower's record")
        follower.mount.umount()
        check_in(backed_up(follower.store), (b"old", b"new"), "the backup's record")

        network.member = None
        follower.start()
        cluster.wait_in_sync()
        check_eq(backed_up(follower), b"new", "the record after the follower has caught up")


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
