"""Files on a cluster with writers=any, against the leader of one without. All members share this machine and its disk."""

import contextlib
from collections.abc import Iterator

import mounts
import report
import rows_cluster
import sides
import turns
import workloads
from rows import MIB, Bench
from sides import LEADER, OURS, SINGLE_WRITER, Row, Side


def directory_on(member: rows_cluster.Member, name: str) -> Side:
    """It names no daemon, since the others would wait for a member that is stopped between its turns."""
    (member.point / name).mkdir()
    return Side(member.point / name, member.store)


@contextlib.contextmanager
def members(b: Bench) -> Iterator[dict[str, Side]]:
    with (rows_cluster.cluster(b, 3, "--writers=any") as (leader, follower, _),
          rows_cluster.cluster(b, 3, "--writers=leader") as (single, _, _)):
        yield {name: directory_on(member, name) for name, member in ((OURS, follower), (LEADER, leader), (SINGLE_WRITER, single))}


def space(b: Bench) -> int:
    return b.pick(4096, 8192, 16384, tiny=256) * MIB


def writers(b: Bench) -> Iterator[report.Result]:
    seconds, size_mib = b.pick(0.2, 0.3, 1, tiny=0.01), b.pick(32, 64, 128, tiny=1)
    with members(b) as found, mounts.scratch(b.dir) as top:
        project = workloads.make_project(top, b.pick(200, 400, 1600, tiny=8))
        for row in (Row("writers-append", "append 4 KiB + fsync", "commits", workloads.append(seconds, 1)),
                    Row("writers-create", "create + write + fsync", "files", workloads.create(seconds)),
                    Row("writers-sqlite", "SQLite commits, rollback journal", "commits", workloads.sqlite(seconds, "DELETE")),
                    Row("writers-untar", "tar x", "files", workloads.untar(project, "tar")),
                    Row("writers-grep", "grep -r, warm", "files", workloads.warm(project, "tar0", "grep", "-rc", "file", ".")),
                    Row("writers-list", "ls -lR, warm", "files", workloads.warm(project, "tar0", "ls", "-lR")),
                    Row("writers-write", "writes of 1 MiB", "MiB", workloads.write("stream", size_mib, MIB))):
            yield sides.compare(turns.plan(b, rounds_max=9), found, row, OURS, SINGLE_WRITER)


GROUPS = {"writers": writers}
