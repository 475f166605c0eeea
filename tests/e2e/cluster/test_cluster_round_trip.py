"""With durability=cloud, a leader commits in one round trip, and any successor completes what it leaves."""
import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest

from cloud_lib import faulty, flush
from cluster_lib import Cluster, wait_same
from lib import MIB, Failure, append, check, check_eq, random_bytes, read, stats, temporary_dir, wait_for, write
from round_trips import MANIFESTS, SEGMENTS, SLOW, check_one_round_trip, held


@contextlib.contextmanager
def committing(*init_args, **more):
    with faulty("--durability", "cloud", *init_args) as (server, store), \
            Cluster(3, SLOW, first_at=store.dir, env=store.env, **more) as cluster:
        write(cluster.leader() / "file", b"1", sync=True)
        yield server, store, cluster


def check_leader(server, leader, check_kind="GET"):
    """Also appends "a". A new leader has uploads of its own, so this waits for a commit that none disturbs."""
    def undisturbed():
        with contextlib.suppress(Failure):
            check_one_round_trip(server, lambda: write(leader / "probe", b".", sync=True), check_kind, timeout=5)
            return True
    append(leader / "file", b"a")
    wait_for(undisturbed, "a commit of one round trip")


def puts(server, status, since=0):
    return {seen.key for seen in server.log("PUT", since=since) if seen.status == status}


def die_before_the_deltas(server, leader, victims):
    """Kills VICTIMS once the bucket has only the manifest of a commit that appends "?". Returns the deltas' keys."""
    flush(leader)
    mark = server.mark()
    server.fault("status", status=403, code="AccessDenied", method="PUT", key=SEGMENTS, times=None)
    with ThreadPoolExecutor(1) as pool:
        done = pool.submit(append, leader / "file", b"?")
        try:
            wait_for(lambda: puts(server, 200, mark) and puts(server, 403), "a manifest without its deltas")
        finally:
            for member in victims:
                member.kill9()
    check(done.exception() is not None, "the commit succeeded without its deltas")
    server.clear()
    return puts(server, 403)


def check_bucket(store, content, *args):
    with store.clone(*args) as clone, clone.mount() as copy:
        check_eq(read(copy / "file"), content, "the file in the bucket")


@pytest.mark.parametrize("variant", ["plain", "etcd", "encrypted"])
def test_a_successor_uploads_the_deltas_of_a_dead_leader(variant):
    with temporary_dir() as base:
        write(f"{base}/secret", b"correct horse battery staple", mode=0o600)
        key = ("--key-file", f"{base}/secret") if variant == "encrypted" else ()
        encoding, kind = (("--compression=none",), "HEAD") if variant == "plain" else (key, "GET")
        with committing(*encoding, etcd=variant == "etcd") as (server, store, cluster):
            cluster.wait_failover_ready()
            old = cluster.leader()
            check_leader(server, old, kind)
            missing = die_before_the_deltas(server, old, [old])
            check_leader(server, cluster.leader(), kind)  # while a member is down
            check_eq(missing - puts(server, 200), set(), "deltas that were never uploaded")
            old.start()
            cluster.wait_in_sync()
            check_leader(server, cluster.elect(old), kind)  # its journal ends with the interrupted commit
            check_bucket(store, b"1a?aa", *key)


def test_a_take_over_follows_the_loss_of_all_members():
    with committing() as (server, store, cluster):
        leader = cluster.leader()
        missing = die_before_the_deltas(server, leader, [leader, *cluster.followers()])
        for member in cluster.members:
            member.mount.abandon()
        check_bucket(store, b"1?")
        with store.clone("--take-over") as clone, Cluster(1, SLOW, first_at=clone.dir, env=store.env) as founded:
            check_leader(server, founded.leader())
            check_eq(missing - puts(server, 200), set(), "deltas that were never uploaded")
            joined = founded.add()
            founded.wait_in_sync()
            check_leader(server, founded.elect(joined))
        check_bucket(store, b"1?aa")


@pytest.mark.parametrize("late", [MANIFESTS, SEGMENTS], ids=["manifest", "delta"])
def test_a_late_request_of_a_deposed_leader_changes_nothing(late):
    with committing(network=True) as (server, store, cluster):
        old, others = cluster.leader(), cluster.followers()
        flush(old)
        mark = server.mark()
        with held(server, lambda: append(old / "file", b"?"), method="PUT", key=late):
            wait_for(lambda: all(server.count("PUT", key, since=mark) for key in (MANIFESTS, SEGMENTS)), "the commit's requests")
            server.clear()
            cluster.network.isolated.add(old)
            new = wait_for(lambda: next((one for one in others if one.role() == "writer"), None), "a new leader")
            append(new / "file", b"2")
        cluster.network.isolated.clear()
        cluster.wait_in_sync()
        check_leader(server, cluster.leader())
        check_bucket(store, b"1?2a")


def test_members_that_evict_survive_missing_deltas():
    data = random_bytes(2 * MIB)
    with committing("--disk-max", "16M") as (server, store, cluster):
        old = cluster.leader()
        for number in range(8):
            write(old / f"large {number}", data, sync=True)
        cluster.wait_in_sync()
        wait_for(lambda: all(stats(one)["disk_used_bytes"] <= 12 * MIB for one in cluster.members), "all members evict")
        die_before_the_deltas(server, old, [old])
        check_leader(server, cluster.leader())
        wait_same(cluster.alive())
        check(read(cluster.followers()[0] / "large 0") == data, "the evicted file differs")
        check_bucket(store, b"1?a")
