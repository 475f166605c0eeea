#!/usr/bin/python3
"""Two members and etcd: either one may fail, and a member that may be stale never takes over."""
from cluster_lib import *


def wait_paired(cluster):
    cluster.wait_level(votes_only=True)
    cluster.wait_failover_ready()


def wait_alone(member, work):
    def alone():
        state = member.state()
        return state and state["role"] == "writer" and [m["node"] for m in state["members"] if m["votes"]] == [state["node"]]
    wait_for(alone, f"{member.name} goes on alone")
    work.wait(10)


def check_all(cluster, work):
    work.stop()
    cluster.wait_level()
    wait_same(cluster.members)
    work.check(cluster.writer())


@test
def the_follower_takes_over_although_the_leader_of_etcd_dies_too():
    """Two machines and a witness: each runs a server of etcd. A lease of 10 s leaves a busy machine time for etcd's election."""
    with Etcd(3) as etcd, Cluster(2, "election_timeout=3s", etcd=etcd) as cluster, Work(cluster) as work:
        wait_paired(cluster)
        leader, (follower,) = cluster.writer(), cluster.followers()
        work.wait(10)
        etcd.stop(etcd.leader())
        leader.kill9()
        wait_alone(follower, work)
        check_in("holds the only copy", errors_text(follower), "what the survivor says")
        leader.start()
        wait_paired(cluster)

        follower.mount.umount()
        wait_alone(leader, work)
        follower.start()
        check_all(cluster, work)


@test
def the_leader_drops_a_follower_that_only_etcd_reaches():
    with Cluster(2, "election_timeout=3s", network=True, etcd=True) as cluster, Work(cluster) as work:
        wait_paired(cluster)
        leader, (follower,) = cluster.writer(), cluster.followers()
        with open(leader / "open", "wb", buffering=0) as file:
            cluster.network.away = {follower}
            file.write(b"no failover")
            os.fsync(file.fileno())
        wait_alone(leader, work)
        check_eq(follower.role(), "follower", "the role of the other member")
        cluster.network.away = set()
        wait_paired(cluster)
        check_all(cluster, work)


@test
def a_dropped_member_does_not_believe_a_restored_etcd():
    """The backup has the follower's lease. The leader commits alone, and dies."""
    with Cluster(2, etcd=True) as cluster:
        wait_paired(cluster)
        leader, (stale,) = cluster.writer(), cluster.followers()
        backup = cluster.etcd.backup()
        pause(stale.mount.pid)
        write(leader / "alone", b"only here", sync=True)
        leader.kill9()
        cluster.etcd.restore(backup)
        cluster.etcd.revoke("alive/1" if leader is cluster.members[0] else "alive/2")
        os.kill(stale.mount.pid, signal.SIGCONT)
        node = stale.state()["node"]
        for holds in True, False:
            wait_for(lambda: cluster.etcd.keys().get("leader", "").startswith(f"member={node} ") == holds,
                     "the stale member is appointed, and resigns")
        check_eq(stale.role(), "follower", "the role of the stale member")
        check_in("NO FAILOVER", read_text(stale / ".ctl/status"), "its status")

        cluster.etcd.stop()
        stale.kill9()
        leader.start()  # it has noted that it is alone, so it needs nobody
        write(cluster.writer() / "after", b"after", sync=True)
        cluster.etcd.start()
        stale.start()
        cluster.wait_level()
        wait_same(cluster.members)
        check_eq(read(stale / "alone"), b"only here", "the file")


@test
def a_member_that_restarts_alone_waits_for_force():
    with Cluster(2, "election_timeout=1m", etcd=True) as cluster:
        wait_paired(cluster)
        leader, (follower,) = cluster.writer(), cluster.followers()
        write(leader / "file", b"of both", sync=True)
        refused("cluster", "promote", follower, "--force", says=["not needed"])
        check("nobody can write" not in protofs("cluster", "status", leader).out, "status denies the failover")
        cluster.etcd.stop()
        leader.kill9()
        follower.kill9()
        cluster.etcd.wipe()
        follower.start()
        refused("cluster", "promote", follower, says=["no leader", "promote --force", "newer commits"])
        advice = protofs("cluster", "status", follower).out
        check("--force" in advice and "newer commits" in advice and "--leave" not in advice, advice)
        refused("cluster", "promote", leader.store, "--force", code=2, says=["only on the member that is to lead"])
        forced = wait_for(lambda: (done := protofs("cluster", "promote", follower, "--force", ok=None)).code == 0 and [done.err],
                          "the forced promotion")
        check_in("are lost", forced[0], "its warning")
        check_eq(read(follower / "file"), b"of both", "the file")
        write(follower / "after", b"alone", sync=True)
        check_eq(len(follower.state()["members"]), 1, "the number of members")
        refused("cluster", "promote", follower, "--force", code=2, says=["exactly two voters"])


main()
