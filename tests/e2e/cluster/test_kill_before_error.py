"""protofs run --kill-before-error. The supervisor and its keeper are paused, so only the daemon or the kernel can kill in time."""
import errno
import os
import sys

import pytest

from cluster_lib import Cluster
from lib import PROTOFS, Store, check, check_eq, check_errno, check_in, file_names, pause, protofs, run, wait_for, write
from run_lib import Supervisor, is_alive

OPTION = "--kill-before-error"
# Each thread commits until a call fails.
SERVER = """
import os, sys, threading
def serve(fd):
    try:
        while os.pwrite(fd, b"x", 0):
            os.fsync(fd)
    except OSError:
        os.write(1, b"passed on an error")
        os._exit(1)
for number in range(4):
    threading.Thread(target=serve, args=[os.open(f"{sys.argv[1]}/{number}", os.O_WRONLY | os.O_CREAT)]).start()
os.write(1, b"is serving")
"""
CONTAINER = ["unshare", "--pid", "--net", "--fork", "--kill-child", "--mount-proc", "setpriv", "--bounding-set=-all"]


def passes_on_an_error(mnt, fault, *options, wrapper=()):
    with Supervisor(*options, mnt, "--", sys.executable, "-c", SERVER, mnt, wrapper=wrapper) as supervisor:
        supervisor.wait_says("is serving")
        *ancestors, server = supervisor.family()
        for pid in ancestors[-2:]:
            pause(pid)
        fault()
        wait_for(lambda: not is_alive(server), "the server ends")
        return "passed on an error" in supervisor.output()


@pytest.mark.parametrize("wrapper", [(), pytest.param(CONTAINER, marks=pytest.mark.root("for namespaces"))], ids=["host", "container"])
def test_the_daemon_dies(wrapper):
    with Store() as store, store.mount() as mnt:
        check(passes_on_an_error(mnt, mnt.kill9, wrapper=wrapper), "without the option, the server sees no error")
        for _ in range(5):
            mnt.start()
            check(not passes_on_an_error(mnt, mnt.kill9, OPTION, wrapper=wrapper), "the server has seen the daemon's death")
        check_eq([name for name in os.listdir(store.base) if name.startswith(".")], [], "sockets beside the mountpoint")


def test_the_leader_is_deposed(each_coordinator):
    with Cluster(3, network=True) as cluster:
        leader = cluster.leader()
        check(not passes_on_an_error(leader, lambda: cluster.network.isolated.add(leader), OPTION), "the server has seen the failover")
        cluster.network.isolated.clear()


def test_ordinary_errors_and_a_clean_stop_reach_the_command():
    script = 'trap \'rmdir "$0/d"; exit\' TERM; mkdir "$0/d" "$0/d"; echo survived; sleep 1000 & wait'
    with Store() as store, store.mount() as mnt:
        write(mnt / "file", b"")
        for _ in range(40):  # more than a mount has room for at once
            protofs("run", OPTION, mnt, "--", "sh", "-c", '! echo nonsense >"$0"', mnt / ".ctl/prune")
        with Supervisor(OPTION, "--stop-timeout=30s", mnt, "--", "sh", "-c", script, mnt) as supervisor:
            supervisor.wait_says("survived")
            mnt.terminate()
        check_eq(file_names(mnt.start()), ["file"], "the files after a clean stop")


@pytest.mark.root("for namespaces")
def test_it_refuses_to_run_unprotected():
    with Store() as store, store.mount() as mnt:
        os.chmod(store.base, 0o555)
        check_in("make that writable", run([*CONTAINER, PROTOFS, "run", OPTION, mnt, "--", "true"], ok=1).err, "the message")


@pytest.mark.short
def test_malformed_requests_and_reports_are_refused():
    with Store() as store, store.mount() as mnt:
        check_errno(errno.EINVAL, "a path as the name", write, mnt / ".ctl/run", b"tripwire /../socket")
        for report in b"export:", b"export:up a /b", b"export:down a /b\nc", b"export:down a /\x1b", b"export:down a /" + b"b" * 255:
            check_errno(errno.EINVAL, repr(report), write, mnt / ".ctl/supervisors", report)
