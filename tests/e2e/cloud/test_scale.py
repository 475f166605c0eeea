"""Work grows with the change, not with the filesystem: the requests and bytes of each task at two sizes. No case judges a time."""
import contextlib
import itertools

import pytest

from computed_bucket import ComputedServer
from computed_tree import RUN, Shape
from lib import MIB, Store, check, check_eq, read, read_text, wait_for, write
from s3_fault_server import FaultServer
from scale_lib import Life, Meter

QUESTIONS = ("history", "clone", "clone-at")
DAILY = ("umount", "mount", "df", "status", "metrics", "after-mount", "crash", "10-uploads", "snapshot-create", "snapshot-diff",
         "snapshot-delete", "branch", "delete")


@contextlib.contextmanager
def measured(server, url, *options):
    """Yields a Life, and the costs of its tasks by name."""
    costs = {}

    def record(cost):
        print(cost)
        costs[cost.task] = cost

    with server, Store(init=False) as store, contextlib.closing(Life(Meter(server, record, 0.3), url, store, *options)) as life:
        yield life, costs
        life.mnt.umount()
        check_eq(server.complaints, [], "what the server has noticed")


def check_flat(small, large, tasks, **slack):
    """In sum, because the end of one task's background work may count for the next."""
    for field, more in slack.items():
        before, after = ({task: getattr(costs[task], field) for task in tasks} for costs in (small, large))
        check(sum(after.values()) <= 1.5 * sum(before.values()) + more, f"{field} grows from {before} to {after}")


def wait_for_totals(mnt, files):
    """A computed log has no totals, so the daemon scans for them once. Only from then on does it count a new file at once."""
    counts = itertools.count(files + 1)

    def counts_a_new_file():
        count = next(counts)
        write(mnt / f"probe{count}", b"")
        return f"\nfiles      {count}," in read_text(mnt / ".ctl/status")
    wait_for(counts_a_new_file, "the totals", interval=0.2)


@pytest.mark.parametrize("shape", [Shape(4, 100, 16 << 10), Shape(4, 4, 2 * MIB, fragments=8)], ids=["files", "fragments"])
def test_a_computed_filesystem_is_valid(shape):
    server = ComputedServer(shape)
    with measured(server, server.url) as (life, _):
        life.take_over()
        life.maintain()
        for directory, file in (1, 0), (3, 0), (4, 3):
            check_eq(read(life.mnt / f"d{directory}/f{file}"), server.tree.contents(file, 0, shape.file_size), "a file")
        life.command("scrub", life.mnt, "--cloud")


def test_questions_about_the_bucket_list_neither_all_objects_nor_all_manifests():
    def costs_at(directories, manifests):
        server = ComputedServer(Shape(directories), manifests)
        with measured(server, server.url) as (life, costs):
            life.ask_the_bucket()
        return costs

    small, large = costs_at(200, 10_016), costs_at(2000, 100_000)
    for task in QUESTIONS:
        check_flat(small, large, [task], requests=20)


@pytest.mark.parametrize("files, size", [(4, 256 * MIB), (1000, 16 << 10)], ids=["bytes", "files"])
def test_daily_tasks_cost_the_same_at_ten_times_the_size(files, size):
    def costs_at(directories):
        server = ComputedServer(Shape(directories, files, size))
        run_size = max(segment.length for segment in server.tree.segments.values() if segment.kind == RUN)
        with measured(server, server.url) as (life, costs):
            life.take_over()
            wait_for_totals(life.mnt, directories * (files + 1) + 1)
            life.meter.settle()
            life.restart()
            life.change()
            life.count_garbage()
        for task in "take-over", "after-take-over", *DAILY:
            check(costs[task].uploaded < MIB, f"too much is uploaded: {costs[task]}")
        check(run_size - 64 * MIB < costs["census"].read < 1.5 * run_size, f"not one scan of {run_size} bytes: {costs['census']}")
        return costs

    small, large = costs_at(48), costs_at(480)  # runs of 7 and 70 MiB
    check_flat(small, large, DAILY, uploaded=MIB // 2, downloaded=4 * MIB, read=16 * MIB)
    check_flat(small, large, set(DAILY) - {"crash"}, requests=40)  # a crash makes the audit due


def test_a_backup_downloads_evicted_data_only_once():
    server = FaultServer()
    server.make_bucket("copy")
    with measured(server, "s3://copy/fs", "disk_max=16M") as (life, costs):
        life.create_encrypted("--block-size", "64K")
        life.copy_in(12, 4 * MIB)
        life.verify_copy(12, 4 * MIB)
        life.back_up()
        check(costs["backup-first"].data_reads > 0, "nothing was evicted")
        check_eq(costs["backup-next"].data_reads, 0, "the downloads of the next backup")
