"""What a follower with writers=leader and a read replica show, and what their locks mean."""
import contextlib
import errno
import fcntl
import mmap
import os
import sqlite3
import subprocess
import sys
import threading

import pytest

from cloud_lib import QUICK
from cluster_lib import Cluster
from lib import (MIB, Store, append, check, check_eq, check_errno, check_in, errors_text, protofs, read, refused, rng, temporary_dir,
                 wait_for, write)

ROWS, BALANCE = 1000, 100


@pytest.fixture(scope="module")
def cluster():
    with Cluster(2, patient=True) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def replicated():
    with temporary_dir() as top, Store("--cloud", f"file://{top}/b") as store, store.mount(QUICK) as owner, Store(init=False) as clone:
        write(owner / "first", b"1")
        protofs("flush", owner)
        protofs("clone", f"file://{top}/b", clone)
        with clone.mount("follow", QUICK) as replica:
            yield owner, replica


@pytest.fixture(params=["follower", "replica"])
def pair(request):
    """The mount that writes, and the one that follows it."""
    if request.param == "replica":
        return request.getfixturevalue("replicated")
    cluster = request.getfixturevalue("cluster")
    return cluster.leader(), cluster.followers()[0]


def shows(path, data):
    with contextlib.suppress(FileNotFoundError):
        return read(path) == data


def publish(writer, reader, name, data):
    write(writer / name, data, flags=os.O_WRONLY | os.O_CREAT, sync=True)
    wait_for(lambda: shows(reader / name, data), f"{name} to arrive")


def locks_elsewhere(path):
    """Whether another process gets a write lock."""
    code = "import fcntl, sys; fcntl.lockf(open(sys.argv[1], 'r+'), fcntl.LOCK_EX | fcntl.LOCK_NB)"
    return subprocess.run([sys.executable, "-c", code, path], stderr=subprocess.DEVNULL).returncode == 0


@contextlib.contextmanager
def repeating(*actions):
    """Repeats each action in a thread of its own."""
    done, failures = threading.Event(), []

    def repeat(action):
        try:
            while not done.is_set():
                action()
        except BaseException as failure:
            failures.append(failure)
    threads = [threading.Thread(target=repeat, args=(action,)) for action in actions]
    for thread in threads:
        thread.start()
    try:
        yield failures
    finally:
        done.set()
        for thread in threads:
            thread.join()
    check_eq(failures, [], "the failures of the threads")


def test_a_growing_log_has_no_zeros(pair):
    """The kernel drops pages from the first to the last, so many cached ones widen the gap after it has raised the size."""
    writer, reader = pair
    size = 32 * MIB + 16
    publish(writer, reader, "log", b"x" * size)
    with open(reader / "log", "rb", 0) as tail:
        def look():
            check(b"\0" not in os.pread(tail.fileno(), 4096, 32 * MIB), "the log has zeros")
        with repeating(look, lambda: os.stat(reader / "log")):
            for _ in range(10):
                for offset in range(0, size, MIB):
                    os.pread(tail.fileno(), MIB, offset)
                append(writer / "log", b"a line\n")
                size += 7
                wait_for(lambda: os.stat(reader / "log").st_size == size, "the line")


def test_the_size_that_fstat_reports_can_be_sent(pair):
    """sendfile and mappings use the kernel's own size, which an invalidation can keep from following a reply."""
    writer, reader = pair
    publish(writer, reader, "grows", b"a")
    with open(reader / "grows", "rb", 0) as file, open("/dev/null", "wb") as null, mmap.mmap(file.fileno(), 1, prot=mmap.PROT_READ):
        append(writer / "grows", b"b" * 9999)
        wait_for(lambda: os.fstat(file.fileno()).st_size == 10000, "the new size")
        check_eq(os.sendfile(null.fileno(), file.fileno(), 0, 10000), 10000, "the bytes that were sent")


def test_an_exclusive_lock_is_refused_outside_of_snapshots(pair):
    writer, reader = pair
    write(writer / "lock", b"")
    protofs("snapshot", "create", writer, "locks")
    wait_for(lambda: os.path.exists(reader / ".protofs/snap/locks/lock"), "the snapshot")
    with open(reader / "lock") as file, open(reader / ".protofs/snap/locks/lock") as old, open(old.name) as again:
        for how in (fcntl.LOCK_EX, fcntl.LOCK_EX | fcntl.LOCK_NB):
            check_errno(errno.ENOLCK, "an exclusive lock", fcntl.flock, file, how)
        check_in("would not exclude other machines: take it on the", errors_text(reader), "the cause")
        fcntl.flock(old, fcntl.LOCK_EX)
        check_errno(errno.EAGAIN, "a second lock in the snapshot", fcntl.flock, again, fcntl.LOCK_SH | fcntl.LOCK_NB)


def test_sqlite_readers_get_right_and_new_answers(pair):
    writer, reader = pair
    with contextlib.closing(sqlite3.connect(writer / "bank.db", check_same_thread=False)) as bank:
        with bank:
            bank.execute("create table t(id integer primary key, n, commits, pad)")
            bank.executemany(f"insert into t values(?, {BALANCE}, 0, zeroblob(500))", [(i,) for i in range(ROWS)])
        publish(writer, reader, "bank is filled", b"1")

        def transfer():
            with bank:
                for change in [-1, 1] * 5:
                    bank.execute("update t set n = n + ? where id = ?", (change, rng.randrange(ROWS)))
                bank.execute("update t set commits = commits + 1 where id = 0")
        code = f"""if True:
            import sqlite3, sys
            kept, seen, right, failed = sys.argv[2] == "kept", set(), 0, 0
            db = None
            while len(seen) < 10 or right < 100:
                db = db if db and kept else sqlite3.connect(sys.argv[1], timeout=60)
                try:
                    total, commits = db.execute("select sum(n), max(commits) from t").fetchone()
                except sqlite3.OperationalError as error:
                    failed += 1
                    assert failed < 10 + right // 10, error
                    continue
                assert total == {ROWS * BALANCE} and commits >= max(seen, default=0), (total, commits)
                seen.add(commits)
                right += 1
            print(right, "right answers,", failed, "errors")"""
        with repeating(transfer):
            readers = [subprocess.Popen([sys.executable, "-c", code, reader / "bank.db", how]) for how in ("kept", "kept", "new")]
            check_eq([process.wait() for process in readers], [0, 0, 0], "the exit codes of the readers")


def test_wal_mode_gets_an_error(pair):
    writer, reader = pair
    with contextlib.closing(sqlite3.connect(writer / "wal.db")) as db:
        db.executescript("pragma journal_mode=wal; create table t(n)")
        publish(writer, reader, "wal is made", b"1")
        wait_for(lambda: os.path.exists(reader / "wal.db-shm"), "the index")
        with contextlib.closing(sqlite3.connect(reader / "wal.db")) as other, pytest.raises(sqlite3.OperationalError):
            other.execute("select * from t")
    check_in("WAL mode cannot be read on a follower or replica", errors_text(reader), "the cause")


def test_a_shared_lock_keeps_the_state_or_its_reads_fail(cluster):
    leader, follower = cluster.leader(), cluster.followers()[0]
    publish(leader, follower, "still", b"same")
    publish(leader, follower, "held", b"1" * MIB)
    with open(follower / "held", "rb", 0) as held, open(follower / "still", "rb", 0) as still:
        fcntl.flock(held, fcntl.LOCK_SH)
        fcntl.lockf(still, fcntl.LOCK_SH)
        write(leader / "held", b"2" * 1000, sync=True)

        def fails():
            try:
                check_eq(os.pread(held.fileno(), 10, MIB - 10), b"1" * 10, "the bytes under the lock")
            except OSError as error:
                return error.errno == errno.EIO
        check(not fails(), "the replay has not waited")
        wait_for(fails, "the replay to go on")
        check_in("has changed under a shared lock", errors_text(follower), "the cause")
        wait_for(lambda: shows(follower / "held", b"2" * 1000), "another reader to see the change")
        check(fails(), "the holder reads again")
        with open(follower / "held") as other:
            check_errno(errno.EAGAIN, "a lock beside the broken one", fcntl.flock, other, fcntl.LOCK_SH | fcntl.LOCK_NB)
        check_eq(still.read(), b"same", "the file that has not changed")
        fcntl.flock(held, fcntl.LOCK_UN)
        fcntl.flock(held, fcntl.LOCK_SH)
        check_eq(held.read(), b"2" * 1000, "the bytes under a new lock")


def test_the_locks_of_a_leader_exclude_its_processes(cluster):
    path = cluster.leader() / "ranges"
    with open(path, "w") as file:
        fcntl.lockf(file, fcntl.LOCK_EX)
        check(not locks_elsewhere(path), "two processes have a write lock")
        open(path).close()
        check(locks_elsewhere(path), "the close of another descriptor has kept the lock")


def test_a_follower_cannot_choose_its_own_writers(cluster):
    follower = cluster.add_follower()
    follower.mount.umount()
    refused("mount", follower.store, follower.mount.path, "--writers", "any", code=2, says=["config set", "writers=any"])
    follower.start()
    cluster.wait_in_sync()


def test_a_shared_lock_keeps_its_meaning_in_the_next_role():
    with Cluster(2) as cluster:
        old, new = cluster.leader(), cluster.followers()[0]
        for name in "ab":
            publish(old, new, name, b"1")
        with open(old / "a", "rb", 0) as on_old, open(new / "b", "rb", 0) as on_new:
            fcntl.lockf(on_old, fcntl.LOCK_SH)
            fcntl.lockf(on_new, fcntl.LOCK_SH)
            cluster.elect(new)
            check(not locks_elsewhere(new / "b"), "a writer on the new leader ignores the reader")
            check_eq(on_new.read(), b"1", "the file on the new leader")
            write(new / "a", b"22", sync=True)
            wait_for(lambda: os.stat(old / "a").st_size == 2, "the change")
            check_errno(errno.EIO, "a read on the old leader", on_old.read, 1)
