"""A clean stop leaves all metadata in runs, of which the bucket and the followers have both copies."""
import contextlib
from pathlib import Path

import pytest

from cluster_lib import Cluster
from lib import Store, check, check_eq, protofs, read, temporary_dir, wait_for, write


def runs(store):
    return [name for name in store.segments() for part in store.parts(name)[:1] if read(part)[8:9] == b"\x83"]


@pytest.mark.short
@pytest.mark.parametrize("option, flags", [("stop_timeout=60s", []), ("durability=cloud", ["--flush"]), ("stop_timeout=0", ["--flush"])])
def test_the_bucket_may_lose_either_copy_of_a_run(option, flags):
    with temporary_dir() as base, Store("--cloud", f"file://{base}/bucket") as store:
        with store.mount(option) as mnt:
            write(mnt / "file", b"contents")
            check_eq(protofs("umount", mnt, *flags).err.count("not in its bucket"), 0, "warnings of a backlog")
        check_eq(len(runs(store)), 2, "the segments of runs")
        for run in runs(store):
            protofs("clone", f"file://{base}/bucket", f"{base}/{run}")
            objects = {path: read(path) for path in Path(base, "bucket").rglob("*") if run in str(path) and path.is_file()}
            check(objects, "the bucket lacks a copy of the run")
            for path in objects:
                path.unlink()
            with Store(init=False, at=f"{base}/{run}") as clone, clone.mount() as mnt:
                check_eq(read(mnt / "file"), b"contents", "the file")
            for path, content in objects.items():
                write(path, content)


def test_a_leader_replicates_its_checkpoint():
    with Cluster(2, "durability=local", patient=True) as cluster:
        leader, follower = cluster.members
        write(leader / "file", b"contents", sync=True)
        protofs("umount", leader)

        def has_both():
            with contextlib.suppress(FileNotFoundError):  # the follower may be deleting a segment
                return len(runs(follower.store)) == 2

        wait_for(has_both, "both copies of the run on the follower")
