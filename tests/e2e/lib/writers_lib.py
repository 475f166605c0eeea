"""What the suites of the setting writers=any share."""
import contextlib
import os
import signal
import stat

import pytest

from cluster_lib import Cluster
from lib import check_eq, pause, protofs, read, wait_for, write

COORDINATORS = pytest.mark.parametrize("etcd", [False, True], ids=["embedded", "etcd"])


def writers_of(member):
    return protofs("config", "get", member, "writers").out.split()[-2]


def wait_shared(cluster):
    wait_for(lambda: all(writers_of(member) == "any" for member in cluster.alive()), "every member has the setting")


@contextlib.contextmanager
def shared(*options, count=3, **how):
    with Cluster(count, *options, **how) as cluster:
        protofs("config", "set", cluster.leader(), "writers=any")
        wait_shared(cluster)
        yield cluster


@contextlib.contextmanager
def frozen(member):
    pause(member.mount.pid)
    try:
        yield
    finally:
        os.kill(member.mount.pid, signal.SIGCONT)


def check_each_change(writer, readers, n):
    """Each check follows its change at once, and the kernel has just seen the state before it."""
    def everywhere(look, want, what):
        for reader in readers:
            check_eq(look(reader), want, f"{what} on {reader.name}, in round {n}")

    name, data = f"d/{n}", b"%d " % n * (1 + n * 53 % 3000)
    everywhere(lambda at: os.path.exists(at / name), False, "a name before its creation")
    write(writer / name, data)
    everywhere(lambda at: read(at / name), data, "a new file")
    write(writer / name, data[::-1], os.O_WRONLY)
    everywhere(lambda at: read(at / name), data[::-1], "an overwritten file")
    write(writer / name, b"more", os.O_WRONLY | os.O_APPEND)
    everywhere(lambda at: os.stat(at / name).st_size, len(data) + 4, "the size")
    os.chmod(writer / name, 0o600)
    everywhere(lambda at: stat.S_IMODE(os.stat(at / name).st_mode), 0o600, "the mode")
    os.setxattr(writer / name, "user.round", b"%d" % n)
    everywhere(lambda at: os.getxattr(at / name, "user.round"), b"%d" % n, "an attribute")
    os.truncate(writer / name, 1)
    os.rename(writer / name, writer / "current")
    everywhere(lambda at: read(at / "current"), data[-1:], "a replaced file")
    everywhere(lambda at: os.path.exists(at / name), False, "a name that was renamed")
    os.symlink(name, writer / "d/link")
    everywhere(lambda at: os.listdir(at / "d"), ["link"], "the listing")
    everywhere(lambda at: os.readlink(at / "d/link"), name, "a symlink")
    os.unlink(writer / "d/link")
    everywhere(lambda at: os.path.lexists(at / "d/link"), False, "a removed name")
