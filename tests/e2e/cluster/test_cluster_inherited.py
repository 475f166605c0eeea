"""A cluster that has taken over a large bucket: a join and a failover transfer metadata only."""
import contextlib
import os

from cloud_lib import QUICK
from cluster_lib import Cluster
from computed_bucket import ComputedServer
from computed_tree import Shape
from lib import MIB, Store, check, protofs, stats, wait_for, write

SHAPE = Shape(directories=150, files=1, file_size=4 * MIB)


@contextlib.contextmanager
def recovered(shape):
    """A cluster of one member, which has inherited all segments and has the metadata on its disk."""
    with ComputedServer(shape) as server, Store(init=False) as store:
        env = server.environment()
        protofs("clone", server.url, store, "--disk-max", "1G", env=env)
        with store.mount("take_over", "download=no", env=env) as mnt:
            write(mnt / "first", b"1", sync=True)
            protofs("flush", mnt)
        with Cluster(1, QUICK, first_at=store.dir, env=env) as cluster:
            protofs("flush", cluster.leader())
            yield server, cluster


def check_file(server, member, directory):
    wait_for(lambda: os.path.exists(member / f"d{directory}/f0"), f"{member.name} shows the file")
    with open(member / f"d{directory}/f0", "rb") as file:
        check(file.read(MIB) == server.tree.contents(0, 0, MIB), f"d{directory}/f0 differs in {member}")


def check_failover(server, cluster, old):
    """Nothing is requested or transferred for each segment."""
    since = server.mark()
    old.kill9()
    write(cluster.leader() / "after", b"1", sync=True)
    protofs("flush", cluster.leader())
    requests = server.count("LIST", since=since) + sum(server.count(kind, "*wal/*", since) for kind in ("GET", "HEAD", "PUT"))
    size = server.sent("GET", "*wal/*", since) + server.received("PUT", since=since)
    check(requests < SHAPE.directories // 2 and size < MIB, f"the failover took {requests} requests and {size} bytes")


def test_a_member_joins_without_the_data_and_then_reads_leads_collects_and_restarts():
    with recovered(SHAPE) as (server, cluster):
        founder, since = cluster.leader(), server.mark()
        new = cluster.add()
        cluster.wait_in_sync()
        downloaded, copied = server.sent("GET", "*wal/*", since), stats(new)["bytes_appended"]
        check(downloaded + copied < SHAPE.file_size, f"the join has downloaded {downloaded} bytes, and copied {copied}")
        check_file(server, new, 1)

        cluster.elect(new)
        before = stats(founder)["bytes_remote"]
        for directory in range(1, 11):
            os.unlink(new / f"d{directory}/f0")
        protofs("gc", new)
        wait_for(lambda: stats(founder)["bytes_remote"] <= before - 10 * SHAPE.file_size, "the founder drops the garbage")
        third = cluster.add()
        cluster.wait_in_sync()
        check(stats(third)["bytes_appended"] < SHAPE.file_size, "the new leader has sent inherited data")
        check_file(server, third, 70)
        protofs("flush", new)

        check_failover(server, cluster, new)
        new.start()
        cluster.wait_in_sync()
        check_file(server, new, SHAPE.directories)
        new.mount.umount()
        protofs("fsck", new.store, "--cloud", env=server.environment())
