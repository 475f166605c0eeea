"""A cluster that stops as a whole leaves its bucket complete. A member that is not needed leaves at once."""
import contextlib
import json
import os
import signal
import threading

import pytest

from cloud_lib import BLOCK, faulty, flush
from cluster_lib import Cluster
from lib import check, check_eq, protofs, random_bytes, read, temporary_dir, wait_for, write


@contextlib.contextmanager
def behind(*options):
    """Yields the server, the leader, the followers, and a function that writes the file which the bucket must get."""
    data = random_bytes(20 * BLOCK)
    with faulty() as (server, store):
        with Cluster(3, "upload_interval=1h", "stop_timeout=4min", *options, first_at=store.dir, env=store.env) as cluster:
            leader = cluster.leader()
            write(leader / "file", b"old", sync=True)
            flush(leader)
            yield server, leader, cluster.followers(), lambda **how: write(leader / "file", data, **how)
            for member in cluster.alive():
                member.mount.daemon.wait()
        with store.clone() as other, other.mount() as mnt:
            check_eq(read(mnt / "file"), data, "the file in the bucket")


def terminate(*members):
    for member in members:
        os.kill(member.mount.pid, signal.SIGTERM)


def test_all_members_stop_together():
    with behind() as (server, leader, followers, save):
        server.fault("hang", seconds=0.3, answer=True, method="PUT", times=None)
        save()  # unsynced, so the leader needs a majority after its unmount
        terminate(leader, *followers)


def test_the_followers_stop_before_the_leader():
    with behind("election_timeout=1m") as (server, leader, followers, save):
        server.fault("hang", seconds=0.3, answer=True, method="PUT", times=None)
        save(sync=True)
        for member in followers:
            member.mount.umount()
        leader.kill9()


def test_the_followers_stop_while_they_have_no_leader():
    with behind("election_timeout=2s") as (_, leader, followers, save):  # they wait only 15 s, also after a split vote
        save(sync=True)
        leader.kill9()
        terminate(*followers)


@pytest.mark.parametrize("first", ["leader", "follower"])
def test_the_bucket_records_a_clean_stop_until_the_next_leader_starts(first):
    with temporary_dir() as top, Cluster(2, f"cloud=file://{top}/bucket", "upload_interval=1h", "stop_timeout=4min", etcd=False) as cluster:
        def state():
            return json.loads(protofs("owner", f"file://{top}/bucket", "--json").out)["state"]

        def records_its_stop():  # on a busy machine, the leader may step down before its signal
            leader, (follower,) = cluster.leader(), cluster.followers()
            flush(leader)
            write(leader / "file", b"data", sync=True)
            for member in (leader, follower) if first == "leader" else (follower, leader):
                member.mount.terminate()
            stopped = state() == "stopped"
            for member in cluster.members:
                member.start()
            return stopped
        wait_for(records_its_stop, "the record of a clean stop")
        wait_for(lambda: state() == "held", "the next leader withdraws it")


@pytest.mark.short
def test_a_leader_with_a_successor_does_not_wait_for_the_bucket():
    with behind() as (server, leader, followers, save):
        release = threading.Event()
        server.fault("hold", until=release, method="PUT", times=None)
        save(sync=True)
        leader.mount.terminate()
        release.set()
        check("The cause" not in leader.mount.output(), leader.mount.tail())
        terminate(*followers)
