"""The leader is paused for a minute. This uses no CPU, so it runs in parallel with the other cluster tests."""
import concurrent.futures
import contextlib
import os
import signal

from cluster_lib import Cluster, wait_same
from lib import PATIENCE, check, check_eq, let_time_pass, pause, read, wait_for, write


def test_a_leader_that_wakes_from_a_pause_of_a_minute_acknowledges_nothing():
    """Its program's write has waited in the kernel all the time, and is the first thing that it sees."""
    with Cluster() as cluster, concurrent.futures.ThreadPoolExecutor(1) as pool:
        old, others = cluster.leader(), cluster.followers()
        write(old / "file", b"before", sync=True)
        fd = os.open(old / "file", os.O_WRONLY | os.O_SYNC)
        pause(old.mount.pid)
        try:
            late = pool.submit(os.pwrite, fd, b"stale!", 0)
            new = wait_for(lambda: next((member for member in others if member.role() == "writer"), None), "another leader")
            write(new / "file", b"newest", sync=True)
            let_time_pass(60, "longer than any timeout of a connection, and than the leader waits for its disk")
            check(not late.done(), "the write has ended though its daemon stands still")
        finally:
            os.kill(old.mount.pid, signal.SIGCONT)
        check(isinstance(late.exception(PATIENCE), OSError), "the write of the old leader fails")
        with contextlib.suppress(OSError):
            os.close(fd)
        cluster.wait_in_sync()
        wait_same([new, *cluster.members])
        check_eq(read(old / "file"), b"newest", "what the old leader shows")
