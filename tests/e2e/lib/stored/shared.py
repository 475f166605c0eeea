"""Archives a crashed cluster with writers=any, directories of records and a change feed, with its bucket and a backup.

    PROTOFS=<the released program> PYTHONPATH=tests/e2e/lib python3 -m stored.shared tests/e2e/stores/clusters/<version>-shared.tar.xz
"""
import fcntl
import json
import os
import sys

from cluster_lib import Cluster
from lib import protofs, run, temporary_dir, write
from stored.cluster import SETTINGS, pack

RECORDS = ".protofs/atoms/by-name"
FILES = {"file": b"from a follower\n" * 5000, "locked": b"locked at the crash\n", f"{RECORDS}/a/b/kept.json": b'{"version": 2}'}
CHANGES = ["a/b/gone.json", "a/b/kept.json", "a/b/gone.json"]  # the names in the feed, after the cursor in the file "cursor"


def feed(mnt, cursor):
    return [json.loads(line) for line in protofs("cat", mnt, "--all", "--after", cursor).out.splitlines()]


def make(top, archive):
    protofs("init", f"{top}/first", "--recommended", "--block-size", "64K", "--cloud", f"file://{top}/bucket", *SETTINGS)
    with Cluster(3, "writers=any", first_at=f"{top}/first") as cluster:
        leader, follower = cluster.elect(cluster.members[0]), cluster.members[1]
        protofs("config", "set", leader, "changes_keep=3000d")
        os.makedirs(follower / f"{RECORDS}/a/b")
        for directory in "", f"{RECORDS}/a", f"{RECORDS}/a/b":
            os.chmod(follower / directory, 0o777)  # any user may run the tests
        write(follower / f"{RECORDS}/a/b/kept.json", b'{"version": 1}')
        write(f"{top}/cursor", feed(follower, "start")[-1]["cursor"].encode())
        write(follower / f"{RECORDS}/a/b/gone.json", b"{}")
        for name, data in FILES.items():
            write(follower / name, data, sync=True)
        os.unlink(follower / f"{RECORDS}/a/b/gone.json")
        os.chmod(follower / "locked", 0o666)
        protofs("flush", leader)
        protofs("backup", leader, f"{top}/backup")
        locked, removed = os.open(follower / "locked", os.O_RDWR), os.open(follower / "removed", os.O_RDWR | os.O_CREAT)
        fcntl.flock(locked, fcntl.LOCK_EX)
        os.write(removed, b"open at the crash\n")
        os.unlink(follower / "removed")
        os.fsync(removed)
        for member in cluster.alive():
            member.kill9()
        for number, member in enumerate(cluster.members, 1):
            run(["cp", "-a", member.store.dir, f"{top}/{number}"])
        pack(top, ("1", "2", "3", "bucket", "backup", "cursor"), archive)


if __name__ == "__main__":
    with temporary_dir() as base:
        make(base, sys.argv[1])
