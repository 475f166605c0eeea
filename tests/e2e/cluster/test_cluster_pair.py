"""Two members and etcd: either one may fail, and a member that may be stale never takes over."""
import os
import signal

from cluster_lib import Cluster, Workload, wait_same
from etcd_server import Etcd
from lib import (Store, check, check_eq, check_in, file_names, pause, protofs, read, read_text, refused, temporary_dir,
                 wait_error, wait_for, write)


def wait_paired(cluster):
    cluster.wait_in_sync(votes_only=True)
    cluster.wait_failover_ready()


def wait_alone(member, work):
    def alone():
        state = member.state()
        return state and state["role"] == "writer" and [m["node"] for m in state["members"] if m["votes"]] == [state["node"]]
    wait_for(alone, f"{member.name} goes on alone")
    work.wait(10)


def check_all(cluster, work):
    work.stop()
    cluster.wait_in_sync()
    wait_same(cluster.members)
    work.check(cluster.leader())


def test_the_follower_takes_over_although_the_leader_of_etcd_dies_too():
    """Two machines and a witness: each runs a server of etcd. A lease of 10 s leaves a busy machine time for etcd's election."""
    with Etcd(3) as etcd, Cluster(2, "election_timeout=3s", etcd=etcd) as cluster, Workload(cluster) as work:
        wait_paired(cluster)
        leader, (follower,) = cluster.leader(), cluster.followers()
        work.wait(10)
        etcd.stop(etcd.leader())
        leader.kill9()
        wait_alone(follower, work)
        wait_error(follower, "holds the only copy")
        check_in('{reason="single_copy"} 1', read_text(follower / ".ctl/metrics"), "its health")
        leader.start()
        wait_paired(cluster)

        follower.mount.umount()
        wait_alone(leader, work)
        follower.start()
        check_all(cluster, work)


def test_the_leader_drops_a_follower_that_only_etcd_reaches():
    with Cluster(2, "election_timeout=3s", network=True, etcd=True) as cluster, Workload(cluster) as work:
        wait_paired(cluster)
        leader, (follower,) = cluster.leader(), cluster.followers()
        with open(leader / "open", "wb", buffering=0) as file:
            cluster.network.isolated = {follower}
            file.write(b"no failover")
            os.fsync(file.fileno())
        wait_alone(leader, work)
        check_eq(follower.role(), "follower", "the role of the other member")
        cluster.network.isolated = set()
        wait_paired(cluster)
        check_all(cluster, work)


def test_a_dropped_member_does_not_believe_a_restored_etcd():
    """The backup has the follower's lease. The leader commits alone, and dies."""
    with Cluster(2, etcd=True) as cluster:
        wait_paired(cluster)
        leader, (stale,) = cluster.leader(), cluster.followers()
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
        write(cluster.leader() / "after", b"after", sync=True)
        cluster.etcd.start()
        stale.start()
        cluster.wait_in_sync()
        wait_same(cluster.members)
        check_eq(read(stale / "alone"), b"only here", "the file")


def test_a_member_that_restarts_alone_waits_for_force():
    with Cluster(2, "election_timeout=1m", etcd=True) as cluster:
        wait_paired(cluster)
        leader, (follower,) = cluster.leader(), cluster.followers()
        write(leader / "file", b"of both", sync=True)
        refused("cluster", "promote", follower, "--force", says=["not needed"])
        check("writes stop" not in protofs("cluster", "status", leader).out, "status denies the failover")
        cluster.etcd.stop()
        leader.kill9()
        follower.kill9()
        cluster.etcd.wipe()
        follower.start()
        refused("cluster", "promote", follower, says=["no leader", "promote --force", "newer commits"])
        advice = protofs("cluster", "status", follower).out
        check("--force" in advice and "newer commits" in advice and "--leave" not in advice, advice)
        refused("cluster", "promote", leader.store, "--force", code=2, says=["on the mounted member that should become the leader"])
        forced = wait_for(lambda: (done := protofs("cluster", "promote", follower, "--force", ok=None)).code == 0 and [done.err],
                          "the forced promotion")
        check_in("are lost", forced[0], "its warning")
        check_eq(read(follower / "file"), b"of both", "the file")
        write(follower / "after", b"alone", sync=True)
        check_eq(len(follower.state()["members"]), 1, "the number of members")
        refused("cluster", "promote", follower, "--force", code=2, says=["exactly two voters"])


def test_a_forced_leader_keeps_the_bucket_from_a_partner_that_went_on_alone():
    """The partner takes over while the leader is frozen, but does not reach the bucket."""
    with temporary_dir() as top, Cluster(2, "election_timeout=3s", f"cloud=file://{top}/bucket", patient=True, etcd=True) as cluster:
        leader, partner = cluster.members
        write(leader / "of both", b"x", sync=True)
        protofs("flush", leader)
        wait_paired(cluster)
        pause(leader.mount.pid)
        os.rename(f"{top}/bucket", f"{top}/away")
        cluster.etcd.revoke("alive/1")
        wait_for(lambda: partner.role() == "writer", "the partner goes on alone")
        partner.kill9()
        os.rename(f"{top}/away", f"{top}/bucket")
        os.kill(leader.mount.pid, signal.SIGCONT)
        wait_for(lambda: protofs("cluster", "promote", leader, "--force", ok=None).code == 0, "the forced promotion")
        write(leader / "acknowledged", b"x", sync=True)
        protofs("flush", leader)
        leader.mount.umount()

        partner.start()
        flushed = protofs("flush", cluster.leader(), ok=None)
        protofs("clone", f"file://{top}/bucket", f"{top}/clone")
        with Store(init=False, at=f"{top}/clone") as clone, clone.mount() as mnt:
            check_eq(file_names(mnt), ["acknowledged", "of both"], "the files in the bucket")
        check(flushed.code != 0, "the removed member has uploaded")
        wait_for(lambda: "FENCED" in read_text(partner / ".ctl/upload"), "the removed member is fenced")
        partner.kill9()


def test_of_two_forced_followers_the_later_one_is_refused_once_the_earlier_has_uploaded():
    """Every leader logs its election, so the bucket is ahead even if no file has changed."""
    with temporary_dir() as top, Cluster(2, f"cloud=file://{top}/bucket", patient=True, etcd=False) as cluster:
        later, earlier = cluster.members
        protofs("flush", later)
        later.kill9()
        wait_for(lambda: protofs("cluster", "promote", earlier, "--force", ok=None).code == 0, "the first forced promotion")
        protofs("flush", earlier)
        earlier.kill9()
        manifests = sorted(os.listdir(f"{top}/bucket/roots"))
        later.start()
        wait_for(lambda: "is ahead" in protofs("cluster", "promote", later, "--force", ok=1).err, "the refusal")
        refused("cluster", "promote", later, "--force", says=["nothing was changed", "--recover", "mount the other member"])
        check_eq(sorted(os.listdir(f"{top}/bucket/roots")), manifests, "the manifests")
        later.kill9()
        earlier.start()
        write(cluster.leader() / "file", b"x", sync=True)
        protofs("flush", earlier)


def test_of_two_forced_followers_the_later_one_keeps_the_bucket():
    """The earlier one claims the bucket, but uploads no data."""
    with temporary_dir() as top, Cluster(2, f"cloud=file://{top}/bucket", "upload_interval=1h", patient=True, etcd=False) as cluster:
        later, earlier = cluster.members
        protofs("flush", later)
        later.kill9()
        wait_for(lambda: protofs("cluster", "promote", earlier, "--force", ok=None).code == 0, "the first forced promotion")
        earlier.kill9()
        later.start()
        wait_for(lambda: protofs("cluster", "promote", later, "--force", ok=None).code == 0, "the second forced promotion")
        earlier.start()
        wait_for(lambda: earlier.state() and "FENCED" in read_text(earlier / ".ctl/upload"), "the earlier one is fenced")
        earlier.kill9()
        write(later / "file", b"x", sync=True)
        protofs("flush", later)
