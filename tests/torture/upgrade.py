#!/usr/bin/env python3
"""
Two versions in one cluster: PROTOFS, and the one in PROTOFS_OTHER. `./dev upgrade REVISION` builds that one, and runs this.

The other version makes three members. While the clients of part_cluster.py write, one member after the other gets this version, as
the manual says, and then the other one again. While the versions differ, the leader is also killed, so that they
elect each other and copy from each other. Then all that happens once more, and the leader is the first to change.
That time, each member is killed before its upgrade, so that this version recovers what the other one was writing.
"""

import functools
import json
import os

import part
import part_cluster
from part_cluster import cluster_lib, lib

OURS = lib.PROTOFS
OTHER = os.path.abspath(os.environ["PROTOFS_OTHER"])


def check_status(cluster):
    """Checks that each version reads the other's status, and that this version lists every member that runs it."""
    for asked in cluster.members:
        lib.run([OTHER, "cluster", "status", asked])

        def names_ours():
            members = json.loads(lib.protofs("cluster", "status", asked, "--json").out)["members"]
            return {one.shown for one in cluster.members if one.program == OURS} <= {one["address"] for one in members if "version" in one}
        lib.wait_for(names_ours, f"{asked.name} shows the versions")


def install(report, cluster, program, leader_first):
    """Installs PROGRAM on one more member."""
    leader = cluster.leader()
    left = [member for member in cluster.members if member.program != program]
    member = min(left, key=lambda one: (one is leader) != leader_first)
    what = f"{'upgrade' if program == OURS else 'downgrade'} of {'the leader' if member is leader else 'a follower'}"
    crashes = leader_first and program == OURS
    what += " after a crash" if crashes else ""
    print(f"{what}: {member.name}", flush=True)
    report.injected(what)
    if crashes:
        member.kill9()
    else:
        member.mount.terminate()
    member.program = program
    member.start()
    lib.protofs("cluster", "wait", member)
    cluster.wait_in_sync(votes_only=True)
    check_status(cluster)


def kill_leader(report, cluster):
    killed = cluster.leader()
    killed.kill9()
    names = {OURS: "this version", OTHER: "the other version"}
    report.injected(f"kill of a leader of {names[killed.program]}, and {names[cluster.leader().program]} takes over")
    killed.start()
    cluster.wait_in_sync(votes_only=True)


def steps(report, cluster):
    for leader_first in False, True:
        for program in OURS, OTHER:
            for _ in cluster.members:
                yield functools.partial(install, report, cluster, program, leader_first)
                if len({member.program for member in cluster.members}) > 1:
                    yield functools.partial(kill_leader, report, cluster)
    yield lambda: None  # the clients write once more


def main(report):
    lib.check(lib.read(OURS) != lib.read(OTHER), "both programs are the same")
    with lib.temporary_dir() as top:
        lib.run([OTHER, "init", f"{top}/first", "--cloud", f"file://{top}/bucket"])
        with cluster_lib.Cluster(3, "upload_interval=200ms", first_at=f"{top}/first", program=OTHER) as cluster:
            part_cluster.work(report, cluster, steps(report, cluster))
            part_cluster.check_cloud(cluster, f"file://{top}/bucket")


part.run(main, "a cluster changes its version member by member, and loses nothing that was acknowledged")
