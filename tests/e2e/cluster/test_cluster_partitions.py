"""Partitions of every shape, made by the kernel's packet filter, while programs write: TCP behaves as it does between machines."""
import contextlib
import os
import threading
import time

import pytest

from cluster_lib import FAST_ELECTIONS, Cluster, Workload, wait_same
from lan import Lan
from lib import PATIENCE, check, check_eq, read, wait_for, write


def both_ways(these, those):
    return {pair for a in these for b in those for pair in ((a, b), (b, a))}


def heal(cluster, work):
    cluster.network.blocked = set()
    cluster.wait_in_sync(votes_only=True)
    work.wait(10)


def check_all(cluster, work):
    work.stop()
    cluster.wait_in_sync()
    wait_same(cluster.members)
    work.check(cluster.leader())


def goes_on_without(cluster, cut_off, name):
    """One of the other members acknowledges a new file, and none of CUT_OFF gets it."""
    def written():
        for member in cluster.members:
            if member not in cut_off and member.role() == "writer":
                with contextlib.suppress(OSError):
                    write(member / name, b"of the majority", sync=True)
                    return True
        return False
    wait_for(written, f"{name}: the majority writes")
    check(not any(os.path.exists(member / name) for member in cut_off), f"{name}: a member that is cut off has the file")


def each_shape(lan):
    with Cluster(3, FAST_ELECTIONS, network=lan) as cluster, Workload(cluster) as work:
        for name in ("the leader is alone", "nobody hears the leader", "the leader hears nobody", "a follower is alone"):
            work.wait(10)
            victim = cluster.leader() if "leader" in name else cluster.followers()[0]
            others = [member for member in cluster.members if member is not victim]
            lan.blocked = {(a, b) for a, b in both_ways([victim], others)
                           if "alone" in name or (a is victim) == name.startswith("nobody")}
            goes_on_without(cluster, [victim], name)
            heal(cluster, work)
            wait_for(lambda: os.path.exists(victim / name), f"{name}: it has caught up")
        check_all(cluster, work)


def test_packets_that_vanish():
    each_shape(Lan())


def test_packets_that_are_refused():
    each_shape(Lan(rejects=True))


@pytest.mark.usefixtures("each_coordinator")
def test_two_members_that_only_the_third_can_reach():
    with Cluster(3, FAST_ELECTIONS, network=Lan()) as cluster, Workload(cluster) as work:
        cluster.network.blocked = both_ways([cluster.leader()], cluster.followers()[:1])
        until = time.monotonic() + 5  # the follower that hears nothing asks for votes several times
        while time.monotonic() < until:
            work.wait(10)
        heal(cluster, work)
        check_all(cluster, work)


def test_without_a_majority_nothing_is_acknowledged():
    with Cluster(network=Lan()) as cluster:
        leader, done = cluster.leader(), []
        write(leader / "before", b"before", sync=True)
        wait_same([leader, *cluster.members])

        def try_to_write():
            with contextlib.suppress(OSError):
                write(leader / "after", b"after", sync=True)
                done.append(True)
        cluster.network.blocked = both_ways(cluster.members, cluster.members)
        waiting = threading.Thread(target=try_to_write, daemon=True)
        waiting.start()
        wait_for(lambda: not any((member.state() or {"majority": True})["majority"] for member in cluster.members),
                 "all members miss their majority")
        check(not done, "an fsync has returned without a majority")
        check_eq([read(member / "before") for member in cluster.members], [b"before"] * 3, "what is read meanwhile")
        cluster.network.blocked = set()
        waiting.join(PATIENCE)
        check(not waiting.is_alive(), "an fsync goes on waiting though the network is back")
        goes_on_without(cluster, [], "healed")
        wait_same(cluster.members)
        check(not done or read(leader / "after") == b"after", "an acknowledged file is lost")


@pytest.mark.usefixtures("each_coordinator")
def test_five_members_split_into_two_and_three():
    with Cluster(5, FAST_ELECTIONS, network=Lan()) as cluster, Workload(cluster) as work:
        work.wait(10)
        minority = [cluster.leader(), cluster.followers()[0]]
        cluster.network.blocked = both_ways(minority, set(cluster.members) - set(minority))
        goes_on_without(cluster, minority, "split")
        heal(cluster, work)
        check_all(cluster, work)
