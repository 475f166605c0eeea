"""
What each of the two clients of part_nfs.py runs: a process for each workload, until /run/out/stop exists.

Each operation adds a line to /run/out/NAME.log, which is not on NFS: [number, time, result, error]. Files stay open.
"""
import errno
import fcntl
import functools
import itertools
import json
import os
import random
import sqlite3
import time

RECORD_SIZE = 32


@functools.cache
def opened(name):
    return os.open(name, os.O_RDWR)


def try_lock(fd):
    try:
        fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def lock(fd):
    while not try_lock(fd):  # the kernel would poll too, but ever more rarely
        time.sleep(0.05)  # sleeps: between attempts
    return fd


def commit_and_unlock(fd, text, offset):
    os.pwrite(fd, text.ljust(RECORD_SIZE - 1).encode() + b"\n", offset)
    os.fsync(fd)
    fcntl.lockf(fd, fcntl.LOCK_UN)


def append(me, number):
    fd = lock(opened("append"))
    commit_and_unlock(fd, f"{me} {number}", os.fstat(fd).st_size)


def counter(_me, _number):
    """The size stays the same, so only the change attribute invalidates the other client's cache."""
    fd = lock(opened("counter"))
    value = int(os.pread(fd, RECORD_SIZE, 0) or 0) + 1
    commit_and_unlock(fd, str(value), 0)
    return value


def names(me, number):
    os.mkdir(f"names/{me}.{number}.new")
    os.rename(f"names/{me}.{number}.new", f"names/{me}.{number}")
    os.chmod(f"names/{me}.{number}", 0o750)


@functools.cache
def database():
    connection = sqlite3.connect("db", isolation_level=None, timeout=600)
    connection.execute("PRAGMA journal_mode=TRUNCATE")
    return connection


def sqlite(me, number):
    database().executescript(f"BEGIN IMMEDIATE; INSERT INTO t VALUES ({me}, {number}); COMMIT")


def hold(me, number):
    """Keeps one lock for the whole run; a write fails once the lock is lost. Returns whether it got the other client's."""
    own, other = opened(f"hold{me}"), opened(f"hold{3 - me}")
    if number == 0:
        lock(own)
    os.pwrite(own, b"%8192d" % number, 0)
    os.fsync(own)
    return os.fstat(other).st_size > 0 and try_lock(other)


def bulk_content(number):
    return b"%8d" % number * 8192


def bulk(me, number):
    """Sends unstable writes, and commits them later, perhaps to the next server."""
    with open(f"bulk/{me}.{number}", "wb", buffering=0) as file:
        file.write(bulk_content(number))
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        time.sleep(0.5)  # sleeps: the pace of the workload
        os.fsync(file.fileno())


WORKLOADS = {work.__name__: work for work in (append, counter, names, sqlite, hold, bulk)}


def repeat(name, me):
    with open(f"/run/out/{name}.log", "w", buffering=1) as log:
        os.setegid(1000)
        os.seteuid(1000)
        for number in itertools.takewhile(lambda _: not os.path.exists("/run/out/stop"), itertools.count()):
            result = error = None
            try:
                result = WORKLOADS[name](me, number)
            except (OSError, ValueError, sqlite3.Error) as raised:
                error = errno.errorcode.get(getattr(raised, "errno", 0), repr(raised))
            print(json.dumps([number, time.monotonic(), result, error]), file=log)
            time.sleep(random.random() / 4)  # sleeps: the pace of the workload
    os.seteuid(0)
    os.mkdir(f"/run/out/{name}.stopped")
    time.sleep(86400)  # sleeps: keeps its lock


if __name__ == "__main__":
    os.chdir("/run/nfs")
    for workload in WORKLOADS:
        if os.fork() == 0:
            repeat(workload, int(os.environ["GUEST_NUMBER"]))
