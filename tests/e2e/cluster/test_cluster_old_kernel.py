"""What writers=any needs of the kernel's caches and locks, on this kernel and on Debian 12's, which boots as user-mode-linux."""
import contextlib
import errno
import fcntl
import mmap
import os
import sqlite3
import struct
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster_lib import Cluster
from lib import check, check_eq, check_errno, read, write
from old_kernel import run_in_guest
from writers_lib import check_each_change


def lock_file(file, kind):
    fcntl.fcntl(file, fcntl.F_OFD_SETLKW, struct.pack("hhqqi4x", kind, os.SEEK_SET, 0, 0, 0))


def check_names(one, other):
    os.mkdir(one / "d")
    check_each_change(one, [other], 1)
    check_each_change(other, [one], 2)


def check_appends(one, other):
    def append(member, letter):
        with open(member / "log", "ab", buffering=0) as log:
            for _ in range(10):
                log.write(letter * 5000 + b"\n")
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(append, (one, other), (b"a", b"b")))
    check(sorted(read(one / "log").split()) == [b"a" * 5000] * 10 + [b"b" * 5000] * 10, "each line is whole")


def check_pages_under_locks(one, other):
    write(one / "page", b"0")
    with open(other / "page", "rb", buffering=0) as reader, mmap.mmap(reader.fileno(), 1, prot=mmap.PROT_READ) as mapping:
        for n in range(3):
            with open(one / "page", "r+b", buffering=0) as writer:  # only its close releases the lock
                lock_file(writer, fcntl.F_WRLCK)
                writer.write(b"%d" % n)
            lock_file(reader, fcntl.F_RDLCK)
            check_eq(mapping[:], b"%d" % n, "the page under a lock")
            lock_file(reader, fcntl.F_UNLCK)


def check_removed_file(one, other):
    write(one / "removed", b"data")
    with open(other / "removed", "rb", buffering=0) as file:
        os.unlink(one / "removed")
        check_eq(file.read(), b"data", "a removed file")


def check_mapping_token(one, other):
    write(one / "mapped", b"x")
    with open(one / "mapped", "r+b") as first, mmap.mmap(first.fileno(), 1), open(other / "mapped", "r+b") as second:
        check_errno(errno.ENODEV, "a second writable mapping", mmap.mmap, second.fileno(), 1)


def check_sqlite(one, other):
    with contextlib.ExitStack() as stack:
        first, second = (stack.enter_context(contextlib.closing(sqlite3.connect(member / "db", isolation_level=None)))
                         for member in (one, other))
        first.execute("create table counter as select 0 as n")
        for db in second, first, second:
            db.execute("update counter set n = n + 1")
        check_eq(first.execute("select n from counter").fetchall(), [(3,)], "the counter")


def test_the_rules_hold():
    with Cluster(2, "writers=any", patient=True) as cluster:
        for rule in check_names, check_appends, check_pages_under_locks, check_removed_file, check_mapping_token, check_sqlite:
            print(rule.__name__, flush=True)
            rule(*cluster.members)


@pytest.mark.root("for the memory of user-mode-linux")
@pytest.mark.unsanitized("user-mode-linux has no room for the shadow memory")
def test_they_hold_in_user_mode_linux():
    run_in_guest(f"{__file__}::test_the_rules_hold")
