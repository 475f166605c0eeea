"""In a cluster founded on a repaired store, lost bytes fail on every member, and never read as zeros."""
import errno
import glob
import os

import pytest

from cloud_lib import flush
from cluster_lib import Cluster
from file_bucket import clouded
from lib import MIB, Store, check_eq, check_errno, flip, random_bytes, read, wait_for, write


def check_files(member, files):
    wait_for(lambda: all(os.path.exists(member / name) for name in files), f"the files on {member.name}")
    check_errno(errno.EIO, f"the lost file on {member.name}", read, member / "lost")
    for name, data in files.items():
        check_eq(read(member / name), data, f"{name} on {member.name}")


@pytest.mark.parametrize("sent_as", ["bytes", "summaries"])
def test_members_learn_the_lost_ranges(sent_as):
    files = {name: random_bytes(3 * MIB) for name in ("before", "lost", "after")}
    tiered = sent_as == "summaries"
    with clouded("--disk-max", "64M") if tiered else Store() as store:
        if tiered:
            os.rename(store / "cloud.conf", f"{store.base}/conf")  # so that no copy has the bytes
        with store.mount() as mnt:
            for name, data in files.items():
                write(mnt / name, data, sync=True)
        sample = files.pop("lost")[2 * MIB:][:64]
        [part] = [path for path in glob.glob(store / "segments/*/*") if sample in read(path)]
        flip(part, read(part).index(sample))
        store.fsck("--repair", "--allow-data-loss", ok=3)
        if tiered:
            os.rename(f"{store.base}/conf", store / "cloud.conf")
        with Cluster(1, first_at=store.dir) as cluster:
            if tiered:
                flush(cluster.leader())
            second = cluster.add()
            cluster.wait_in_sync()
            check_eq(bool(glob.glob(second.store / "sealed/*/*.remote")), tiered, "whether summaries were sent")
            cluster.elect(second)
            third = cluster.add()
            cluster.wait_in_sync()
            third.kill9()
            third.start()
            cluster.wait_in_sync()
            for member in cluster.members:
                check_files(member, files)
