"""A stored cluster with writers=any, directories of records and a change feed opens whole. lib/stored/shared.py has made it."""
import fcntl
import os

import pytest

from lib import CHECKOUT, Store, protofs, read, write
from stored.cluster import StoredCluster, unpack
from stored.shared import CHANGES, FILES, RECORDS, feed


@pytest.fixture(params=[8])
def archive(request):
    return f"{CHECKOUT}/tests/e2e/stores/clusters/{request.param}-shared.tar.xz"


def check_contents(mnt):
    assert {name: read(mnt / name) for name in FILES} == FILES
    assert os.listdir(mnt / f"{RECORDS}/a/b") == ["kept.json"] and not os.path.exists(mnt / "removed")


def test_every_member_writes_again_and_the_feed_resumes(archive):
    with StoredCluster(archive) as cluster:
        for member in reversed(cluster.members):
            member.start()
        cluster.wait_in_sync()
        for member in cluster.members:
            check_contents(member)
            assert [line["name"] for line in feed(member, read(f"{cluster.base}/cursor").decode()) if "name" in line] == CHANGES
        for member in cluster.members:
            with open(member / "locked", "a") as file:
                fcntl.flock(file, fcntl.LOCK_EX)
                file.write(member.name)
        assert read(cluster.members[0] / "locked").decode().endswith("".join(member.name for member in cluster.members))


@pytest.mark.parametrize("source", ["bucket", "backup"])
def test_a_new_machine_has_only_the_bucket_or_the_backup(archive, tmp_path, source):
    unpack(archive, tmp_path)
    with Store(init=False) as store:
        if source == "bucket":
            protofs("clone", f"file://{tmp_path}/bucket", store.dir, "--take-over")
        else:
            protofs("restore", tmp_path / "backup", store.dir)
        with store.mount() as mnt:
            check_contents(mnt)
            write(mnt / f"{RECORDS}/a/b/new", b"new", sync=True)
        store.fsck("--deep")
