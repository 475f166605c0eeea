#!/usr/bin/python3
"""
Two versions in one cluster: PROTOFS, and the one in PROTOFS_OTHER. `./dev upgrade REVISION` builds that one, and runs this.

The other version makes three members. While the clients of part_cluster.py write, two members get this version in turn, as
the manual says, and then the other one again. While the versions differ, the leader is also killed, so that they
elect each other and copy from each other. Then all that happens once more, and the leader is the first to change.
That time, each member is killed before its upgrade, so that this version recovers what the other one was writing.

After each step that leaves this version in the lead, a record is stored. Each later leader must have it, whatever its version, although
`init` of version 0.8.0 makes a filesystem that keeps the names of records only in memory.

At last all members get this version, switch to writers=any, and share files through a failover.
"""

import contextlib
import functools
import json
import os
from collections.abc import Callable

import part
import part_cluster
import part_writers
from part_cluster import cluster_lib, lib
from workloads.writers import Clients

OURS = lib.PROTOFS
OTHER = os.path.abspath(os.environ["PROTOFS_OTHER"])
RECORDS = ".protofs/atoms/by-name"


class Records:
    """The records that leaders of this version have acknowledged."""

    def __init__(self, report: part.Report, cluster: cluster_lib.Cluster) -> None:
        self.report, self.cluster = report, cluster
        self.stored: dict[str, bytes] = {}

    def after(self, step: Callable[[], None]) -> None:
        step()
        self.check(self.cluster.leader())
        lib.wait_for(self.store, "a record is stored")
        if len({member.program for member in self.cluster.members}) == 1:
            self.check_all()

    def store(self) -> bool:
        """Stores one if the leader has this version. Returns False if an election has interfered."""
        leader, number = self.cluster.leader(), len(self.stored)
        if leader.program != OURS:
            return True
        name, content = f"record{number}.json", json.dumps({"number": number}).encode()
        try:
            lib.write(leader / f"{RECORDS}/{name}", content, sync=True)
            lib.write(leader / ".ctl/sync", b"1", flags=os.O_WRONLY)
        except OSError as error:
            print(f"{name} on {leader.name}: {error}", flush=True)
            return False
        self.stored[name] = content
        self.report.tried("records stored by a leader of this version")
        return True

    def check(self, member: cluster_lib.Member) -> None:
        """Waits, because a follower shows a record later, and a member fails reads while it changes its role."""
        def shown() -> bool:
            with contextlib.suppress(OSError):
                return lib.read(member / f"{RECORDS}/{name}") == content
            return False
        for name, content in self.stored.items():
            lib.wait_for(shown, f"{member.name}, which runs {member.program}, shows {name}")

    def check_all(self) -> None:
        lib.check(self.stored, "no leader of this version has stored a record")
        for member in self.cluster.members:
            self.check(member)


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
            for _ in cluster.members[1:]:  # with the last one, there is no way back
                yield functools.partial(install, report, cluster, program, leader_first)
                if len({member.program for member in cluster.members}) > 1:
                    yield functools.partial(kill_leader, report, cluster)
    for _ in cluster.members:
        yield functools.partial(install, report, cluster, OURS, False)
    yield lambda: None  # the clients write once more


def switch(report: part.Report, cluster: cluster_lib.Cluster) -> None:
    """As the manual says: one setting, and then each member is mounted again."""
    before = cluster_lib.picture(cluster.leader())
    lib.protofs("config", "set", cluster.leader(), "writers=any")
    for member in cluster.members:
        member.mount.terminate()
        member.start()
        lib.protofs("cluster", "wait", member)
        cluster.wait_in_sync(votes_only=True)
    for member in cluster.members:
        lib.check_eq(cluster_lib.picture(member), before, f"the files on {member.name} after the switch")
    with Clients({part_writers.name_of(member): member / "shared" for member in cluster.members}, report.seed) as clients:
        part_writers.wait_changes(clients, cluster.members)
        _, errors = part_writers.suffer(report, cluster, clients, part_writers.FAULTS["kill the leader"])
        clients.stop(lib.PATIENCE)
    lib.check_eq((dict(errors), list(clients.violations())), ({}, []), "the errors and violations with writers=any")
    report.injected("switch to writers=any")
    report.tried("calls with writers=any", sum(map(len, clients.calls.values())))


def main(report):
    lib.check(lib.read(OURS) != lib.read(OTHER), "both programs are the same")
    with lib.temporary_dir() as top:
        lib.run([OTHER, "init", f"{top}/first", "--cloud", f"file://{top}/bucket"])
        with cluster_lib.Cluster(3, "upload_interval=200ms", first_at=f"{top}/first", program=OTHER) as cluster:
            records = Records(report, cluster)
            part_cluster.work(report, cluster, (functools.partial(records.after, step) for step in steps(report, cluster)))
            switch(report, cluster)
            records.check_all()
            part_cluster.check_cloud(cluster, f"file://{top}/bucket")


part.run(main, "a cluster changes its version member by member, and loses nothing that was acknowledged")
