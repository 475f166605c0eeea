"""With writers=any, each kernel follows the changes of the other members. The rules also run on Linux 6.1."""
import contextlib
import errno
import fcntl
import mmap
import os
import sqlite3
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster_lib import Cluster, Lender
from lib import LONG, PATIENCE, check, check_eq, check_errno, check_in, protofs, read, read_text, rng, temporary_dir, wait_for, write
from old_kernel import run_in_guest
from shared_calls import Comparison

PAGE = 4096


@pytest.fixture(scope="module")
def lent():
    with Lender() as lender:
        yield lender


@contextlib.contextmanager
def opened(path, flags=os.O_RDONLY):
    fd = os.open(path, flags, 0o644)
    try:
        yield fd
    finally:
        os.close(fd)


@contextlib.contextmanager
def locked(fd, kind=fcntl.LOCK_EX):
    fcntl.flock(fd, kind)
    yield
    fcntl.flock(fd, fcntl.LOCK_UN)


@contextlib.contextmanager
def python(program, *arguments, **how):
    with subprocess.Popen([sys.executable, "-uc", program, *map(str, arguments)], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          text=True, **how) as process:
        try:
            yield process
        finally:
            process.kill()


def updates_of(member):
    return member.state()["updates"]


# ---- Sizes and pages --------------------------------------------------------------------------------

def a_closed_file_is_read_whole_beside_slow_lookers(one, other):
    write(one / "log", b"")
    looking = "import os, sys, time\nos.nice(12)\nwhile True: os.stat(sys.argv[1]); time.sleep(.001)"  # sleeps: paces the looks
    with python(looking, other / "log"), python(looking, other / "log"):
        for count in range(1, 100):
            write(one / "log", b"line\n", os.O_WRONLY | os.O_APPEND)
            with opened(other / "log") as fd:
                check_eq(os.read(fd, PAGE), b"line\n" * count, "the file after its close")


def an_open_file_changes_although_its_time_is_restored(one, other):
    write(one / "file", b"old")
    before = os.stat(one / "file")
    with opened(other / "file") as reader:
        os.pread(reader, 3, 0)
        write(one / "file", b"new", os.O_WRONLY)
        os.utime(one / "file", ns=(before.st_atime_ns, before.st_mtime_ns))
        check_eq(os.pread(reader, 3, 0), b"new", "the open file")


def a_lock_on_another_file_brings_the_size(one, other):
    write(one / "lock", b"")
    with opened(other / "lock") as lock, opened(other / "log", os.O_RDWR | os.O_CREAT) as log, \
            opened(other / "copy", os.O_WRONLY | os.O_CREAT) as copy:
        for count in 1, 3, 5:
            write(one / "log", b"one\n", os.O_WRONLY | os.O_APPEND)
            with locked(lock):
                check_eq(os.sendfile(copy, log, 0, PAGE), 4 * count, "what sendfile finds")
                os.pwritev(log, [b"two\n"], 0, os.RWF_APPEND)
    check_eq(read(one / "log"), b"one\ntwo\n" * 3, "the appends")


def appends_through_the_page_cache_stay_whole(one, other):
    def append(fd, letter):
        for _ in range(200):
            os.write(fd, letter * 999 + b"\n")
            if letter == b"b":
                os.stat(one / "log")  # sends the other writer's buffer
                os.fsync(fd)
    with opened(one / "log", os.O_RDWR | os.O_CREAT | os.O_APPEND) as cached, \
            opened(other / "log", os.O_WRONLY | os.O_APPEND) as direct, ThreadPoolExecutor(2) as pool:
        list(pool.map(append, (cached, direct), (b"a", b"b")))
        with mmap.mmap(cached, 0, prot=mmap.PROT_READ) as mapping:
            check(sorted(mapping[:].split()) == [b"a" * 999] * 200 + [b"b" * 999] * 200, "the mapping shows each line whole")


# ---- Mappings ---------------------------------------------------------------------------------------

def a_mapping_shows_what_a_write_only_descriptor_writes(one, _):
    write(one / "file", bytes(PAGE))
    with opened(one / "file") as reader, mmap.mmap(reader, PAGE, prot=mmap.PROT_READ) as mapping, \
            opened(one / "file", os.O_WRONLY | os.O_DSYNC) as writer:
        for number in range(1, 4):
            os.pwrite(writer, bytes([number]), 0)
            check_eq(mapping[0], number, "the mapped byte")


def a_dirty_page_does_not_undo_a_write(one, other):
    write(one / "file", b"." * PAGE)
    with opened(other / "file", os.O_RDWR) as fd, mmap.mmap(fd, PAGE) as mapping:
        mapping[100:104] = b"mine"
        write(one / "file", b"ours", os.O_WRONLY)
        mapping.flush()
    data = read(one / "file")
    check_eq((data[:4], data[100:104]), (b"ours", b"mine"), "both changes")


def an_unlock_carries_mapped_pages(one, other):
    write(one / "file", bytes(PAGE))
    write(one / "lock", b"")
    with opened(one / "file", os.O_RDWR) as fd, mmap.mmap(fd, PAGE) as mapping, opened(one / "lock") as lock:
        for number, held in enumerate((fd, lock), 1):
            with locked(held):
                mapping[0] = number
            check_eq(read(other / "file")[0], number, "the byte after the unlock")


def a_standby_maps_once_it_has_the_lock(one, other):
    write(one / "db", bytes(PAGE))
    with contextlib.ExitStack() as active:
        fcntl.flock(active.enter_context(opened(one / "db", os.O_RDWR)), fcntl.LOCK_EX)
        with opened(other / "db", os.O_RDWR) as standby, mmap.mmap(standby, PAGE) as mapping:
            mapping[0] = 1
            check_errno(errno.EIO, "storing a page without the lock", mapping.flush)
            active.close()
            with locked(standby):
                mapping[:2] = b"ok"
            check_eq(read(one / "db")[:2], b"ok", "what the standby has written")


# ---- Taking turns -----------------------------------------------------------------------------------

def what_another_member_has_closed_can_be_locked_and_mapped(one, other):
    """A holder has half a second to notice its last close, which a busy machine may exceed."""
    write(one / "db", bytes(PAGE))
    failures = []
    for member in (one, other, other) * 30:
        with opened(member / "db", os.O_RDWR) as fd:
            try:
                fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
                mmap.mmap(fd, PAGE).close()
            except OSError as error:
                failures.append(error)
    check(len(failures) <= 2, f"the turns succeed: {failures}")


def one_member_writes_in_a_locked_directory(one, other):
    os.mkdir(one / "db")
    with opened(other / "db") as second:
        with opened(one / "db") as first:
            for fd in first, second:
                fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            write(one / "db/log", b"first")
            for name in "log", "new":
                check_errno(errno.EAGAIN, "a write under the second lock", write, other / f"db/{name}", b"second")
            check_in("has locked a directory", read_text(other / ".ctl/errors"), "the cause")

        def writes():
            with contextlib.suppress(BlockingIOError):
                write(other / "db/log", b"second")
                return True
        wait_for(writes, "the second holder writes once the first has gone")


# ---- Directories ------------------------------------------------------------------------------------

def a_working_directory_follows_its_rename(one, other):
    os.makedirs(one / "old/project/src")
    os.mkdir(one / "new")
    asking = "import os, sys\nfor _ in sys.stdin: print(os.path.exists('../../marker') and os.getcwd())"
    with python(asking, cwd=other / "old/project/src") as process:
        def where():
            print(file=process.stdin, flush=True)
            return process.stdout.readline().strip()
        check_eq(where(), "False", "the answer before the rename")
        write(one / "new/marker", b"")
        os.rename(one / "old/project", one / "new/moved")
        wait_for(lambda: where() == str(other / "new/moved/src"), "'..' and getcwd follow")


def a_moved_directory_opens_while_its_old_parent_is_busy(one, other):
    os.mkdir(one / "work")
    os.mkdir(one / "done")
    with python("import os, sys\nwhile True: os.mkdir(sys.argv[1]); os.rmdir(sys.argv[1])", other / "work/busy"):
        failures = []
        for number in range(20):
            os.mkdir(one / f"work/{number}")
            os.stat(other / f"work/{number}")
            os.rename(one / f"work/{number}", one / f"done/{number}")
            try:
                os.listdir(other / f"done/{number}")
            except OSError as error:  # the gate waits a second at most
                failures.append(error)
        check(len(failures) <= 1, f"the listings succeed: {failures}")


def a_cached_name_is_never_stale(one, other):
    """Each name has a directory of its own, since one whose names change gets no more grants."""
    for number in range(15):
        top = f"d{number}"
        os.mkdir(one / top)
        for name in "gone", "replaced", "new":
            write(one / f"{top}/{name}", name.encode())
        for name in ("gone", "replaced", "new") * 2:
            os.stat(other / f"{top}/{name}")
        os.rename(other / f"{top}/gone", other / f"{top}/renamed")
        os.rename(one / f"{top}/new", one / f"{top}/replaced")
        os.unlink(one / f"{top}/renamed")
        check_eq([os.path.exists(other / f"{top}/{name}") for name in ("renamed", "new")], [False, False], "the names that are gone")
        check_eq(read(other / f"{top}/replaced"), b"new", "the replaced file")


RULES = [a_closed_file_is_read_whole_beside_slow_lookers, an_open_file_changes_although_its_time_is_restored,
         a_lock_on_another_file_brings_the_size, appends_through_the_page_cache_stay_whole,
         a_mapping_shows_what_a_write_only_descriptor_writes, a_dirty_page_does_not_undo_a_write, an_unlock_carries_mapped_pages,
         a_standby_maps_once_it_has_the_lock, what_another_member_has_closed_can_be_locked_and_mapped,
         one_member_writes_in_a_locked_directory, a_cached_name_is_never_stale, a_working_directory_follows_its_rename,
         a_moved_directory_opens_while_its_old_parent_is_busy]


class Place:
    """A directory of a member, so that no rule meets the traces of another."""

    def __init__(self, member, name):
        self.member, self.name = member, name

    def __truediv__(self, path):
        return self.member / (path if path.startswith(".ctl") else f"{self.name}/{path}")


@pytest.mark.parametrize("rule", RULES, ids=lambda rule: rule.__name__)
def test_a_rule(lent, rule):
    with lent(2, "writers=any") as cluster:
        for number, members in enumerate((cluster.members, cluster.members[::-1])):
            os.mkdir(members[0] / f"{rule.__name__}-{number}")
            rule(*(Place(member, f"{rule.__name__}-{number}") for member in members))


@pytest.mark.root("for the memory of user-mode-linux")
@pytest.mark.unsanitized("user-mode-linux has no room for the shadow memory")
@pytest.mark.parametrize("rule", RULES if LONG else [a_mapping_shows_what_a_write_only_descriptor_writes], ids=lambda rule: rule.__name__)
def test_a_rule_in_user_mode_linux(rule):
    run_in_guest(f"{__file__}::test_a_rule[{rule.__name__}]")


# ---- What is saved ----------------------------------------------------------------------------------

def test_the_kernel_answers_a_repeated_stat_alone(lent):
    def daemon_reads():
        return int(read_text(f"/proc/{follower.mount.pid}/io").split("syscr:")[1].split()[0])

    def is_cached():
        before, began = daemon_reads(), time.monotonic()
        for _ in range(3000):
            os.stat("b/c/file", dir_fd=top)
        return daemon_reads() - before < 1000 + 100 * (time.monotonic() - began)
    with lent(2, "writers=any") as cluster:
        follower = cluster.members[1]
        os.makedirs(follower / "a/b/c")
        write(follower / "a/b/c/file", b"x")
        with opened(follower / "a") as top:
            wait_for(is_cached, "the calls make few requests")


def test_a_busy_database_keeps_its_lock_until_another_member_asks(lent):
    def increment(db, count):
        for _ in range(count):
            db.execute("update counter set n = n + 1")
        total[0] += count

    def is_kept():
        increment(first, 10)
        before = updates_of(follower)
        for _ in range(20):
            first.execute("select n from counter").fetchall()
        return updates_of(follower) - before < 10
    total = [0]
    with lent(2, "writers=any") as cluster, contextlib.ExitStack() as stack:
        leader, follower = cluster.members
        first, second = (stack.enter_context(contextlib.closing(sqlite3.connect(member / "db", PATIENCE, isolation_level=None)))
                         for member in (follower, leader))
        first.execute("create table counter as select 0 as n")
        wait_for(is_kept, "queries send no updates")
        wait_for(lambda: "frequent locks" not in protofs("status", leader).out, "the lock ends with the work")
        wait_for(is_kept, "it is kept again")
        increment(second, 1)
        check_eq(first.execute("select n from counter").fetchall(), [(total[0],)], "the counter")


# ---- Beside an ordinary directory -------------------------------------------------------------------

def test_drawn_calls_give_the_results_of_one_machine():
    with Cluster(3, "writers=any", patient=True) as cluster, temporary_dir() as plain, \
            Comparison([str(member / "top") for member in cluster.members], plain, rng) as comparison:
        for number in range(20 if LONG else 2):
            if number > 0:
                cluster.elect(rng.choice(cluster.followers()))
            comparison.run(400)
