#!/usr/bin/python3
"""Makes docs/status-page.png: the leader of three busy members, whose bucket is on the tests' S3 server.

usage: PROTOFS=build/dev/bin/protofs tests/e2e/lib/screenshot.py docs/status-page.png /srv/data

The second argument is an empty directory for the leader's mount, whose path the page shows.
"""
import math
import os
import sys
import time
from typing import Iterator

from browser import browser
from cluster_lib import Cluster, Member, free_port
from lib import MIB, append, let_time_pass, put, wait_for, write
from s3_fault_server import FaultServer
from s3_lib import clean_environment

SECONDS = 115
SNAPSHOTS = {15: "nightly", 50: "before-migration", 95: "release-2.4"}


def read_uncached(path: str, size: int) -> None:
    with open(path, "rb", buffering=0) as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        file.read(size)


def work(leader: Member) -> Iterator[int]:
    """Commits all the time, replaces files in waves, and reads now and then. Yields after each second."""
    start = time.monotonic()
    for second in range(SECONDS):
        for tenth in range(10):
            append(leader / "journal", os.urandom(4096))
            size = int((1.4 + math.sin(second / 7) + math.sin(second / 2.3) / 3) * MIB / 8)
            path = leader / f"file-{(second * 10 + tenth) % 700}"
            write(path, os.urandom(size), sync=True)
            if 20 < second % 45 < 32:
                read_uncached(path, size)
            let_time_pass(max(0.0, start + second + (tenth + 1) / 10 - time.monotonic()), "the pace of the workload")
        if second in SNAPSHOTS:
            os.mkdir(leader / f"snap/{SNAPSHOTS[second]}")
        if second == 13:  # so that the bucket has a history
            for number in range(140):
                os.unlink(leader / f"file-{number}")
            write(leader / ".ctl/sweep", b"1")
        if second % 20 == 0:
            put(leader, os.urandom(2 * MIB))
        yield second


def main(path: str, mountpoint: str) -> None:
    with FaultServer() as server, browser() as tab:
        server.make_bucket("acme-data")
        port = free_port()
        options = ("cloud=s3://acme-data/prod", "upload_interval=1s")
        with Cluster(1, *options, f"http=127.0.0.1:{port}", env=clean_environment(**server.environment())) as cluster:
            leader, cluster.options = cluster.leader(), options
            leader.mount.umount()
            leader.mount.path = mountpoint
            leader.mount.start()
            cluster.add()
            cluster.add()
            cluster.elect(leader)
            tab.emulate(1200)
            for second in work(leader):
                if second == SECONDS - 3:
                    tab.call("Page.navigate", url=f"http://127.0.0.1:{port}/")
            wait_for(lambda: tab.text("#verdict") == "Healthy", "the page")
            write(path, tab.screenshot())


if __name__ == "__main__":
    main(*sys.argv[1:])
