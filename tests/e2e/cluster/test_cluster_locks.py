"""With writers=any, file locks exclude all members, and what cannot be shared is refused."""
import contextlib
import ctypes
import errno
import fcntl
import json
import mailbox
import mmap
import os
import random
import shutil
import signal
import sqlite3
import struct
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import unpacked
from cluster_lib import FAST_ELECTIONS, Cluster, Lender
from lib import (PATIENCE, at_best, check, check_eq, check_errno, check_in, close_dead, errors_text, need, need_root, protofs,
                 read, run, temporary_dir, wait_blocked, wait_for, write)
from run_lib import Supervisor, prepare_for_postgres, reasons
from writers_lib import COORDINATORS, frozen, wait_shared

LIBC = ctypes.CDLL(None)
FLOCK = struct.Struct("hhqqi4x")
GRACE_S = 0.99  # for which the exit of a killed process waits for the leader
DEBIANS_PYTHON = "/usr/bin/python3"  # which has python3-lmdb, whatever runs this test


@pytest.fixture(scope="module")
def lent():
    with Lender() as lender:
        yield lender


def shared(*options, count=3, **how):
    return Cluster(count, "writers=any", *options, **how)


@contextlib.contextmanager
def opened(path, flags=os.O_RDONLY):
    fd = os.open(path, flags)
    try:
        yield fd
    finally:
        close_dead(fd)


def attempt(function, *args):
    try:
        function(*args)
    except BlockingIOError:
        return False
    return True


def set_range(fd, kind, start=0, length=0, command=fcntl.F_OFD_SETLK):
    return attempt(fcntl.fcntl, fd, command, FLOCK.pack(kind, os.SEEK_SET, start, length, 0))


def obstacle(fd, kind=fcntl.F_WRLCK, start=0, length=0, command=fcntl.F_OFD_GETLK):
    """The type, start, length and process of a lock that is in the way, or None."""
    kind, _, *rest = FLOCK.unpack(fcntl.fcntl(fd, command, FLOCK.pack(kind, os.SEEK_SET, start, length, 0)))
    return None if kind == fcntl.F_UNLCK else (kind, *rest)


def is_free(path, how=fcntl.LOCK_EX):
    with opened(path) as fd:
        if not attempt(fcntl.flock, fd, how | fcntl.LOCK_NB):
            return False
        fcntl.flock(fd, fcntl.LOCK_UN)
        return True


@contextlib.contextmanager
def python(code, *args, interpreter=sys.executable):
    with subprocess.Popen([interpreter, "-uc", code, *args], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


# ---- Semantics --------------------------------------------------------------------------------------

def test_random_locks_behave_as_on_a_local_disk(lent):
    with lent(3, "writers=any") as cluster, temporary_dir() as local, contextlib.ExitStack() as stack:
        write(cluster.leader() / "file", b"")
        write(f"{local}/file", b"")
        pairs = [[stack.enter_context(opened(path, os.O_RDWR)) for path in (member / "file", f"{local}/file")]
                 for member in cluster.members * 2]
        rng = random.Random(int(os.environ.get("SEED", 1)))
        for step in range(400):
            lock = rng.choice([fcntl.F_UNLCK, fcntl.F_UNLCK, fcntl.F_RDLCK, fcntl.F_WRLCK]), rng.randrange(8), rng.randrange(5)
            check_eq(*(set_range(fd, *lock) for fd in rng.choice(pairs)), f"step {step}: whether {lock} is granted")
            probe = rng.choice([fcntl.F_RDLCK, fcntl.F_WRLCK]), rng.randrange(12), 1
            found = [obstacle(fd, *probe) for fd in rng.choice(pairs)]
            check_eq(*(held and held[0] for held in found), f"step {step}: what is in the way of {probe}")


def test_what_releases_a_lock(lent):
    with lent(2, "writers=any") as cluster:
        leader, follower = cluster.members
        write(leader / "file", b"")
        with opened(leader / "file", os.O_RDWR) as here, opened(follower / "file") as there:
            check(set_range(there, fcntl.F_RDLCK, 3, 4, fcntl.F_SETLK), "a POSIX lock")
            check_eq(obstacle(here, command=fcntl.F_GETLK), (fcntl.F_RDLCK, 3, 4, 0), "the lock of another member")
            read(follower / "file")
            check_eq(obstacle(here), None, "a POSIX lock after any close of its file")

            with opened(follower / "file") as second:
                check(set_range(second, fcntl.F_RDLCK), "an OFD lock")
                fcntl.flock(second, fcntl.LOCK_SH)
                os.close(os.dup(second))
                check_eq((is_free(leader / "file"), is_free(leader / "file", fcntl.LOCK_SH)), (False, True), "a shared flock")
                check(obstacle(here), "an OFD lock outlasts the close of a duplicate")
            wait_for(lambda: not obstacle(here) and is_free(leader / "file"), "the last close releases both")

            with python("import fcntl, sys; fcntl.lockf(f := open(sys.argv[1]), fcntl.LOCK_SH); print(); input()",
                        follower / "file") as holder:
                holder.stdout.readline()
                check_eq(obstacle(there, command=fcntl.F_GETLK), (fcntl.F_RDLCK, 0, 0, holder.pid), "the lock on its own member")
                check(not set_range(here, fcntl.F_WRLCK), "the lock of a process")
                killed = time.monotonic()
            check(set_range(here, fcntl.F_WRLCK) or time.monotonic() - killed >= GRACE_S, "the lock of a killed process is free")
            wait_for(lambda: set_range(here, fcntl.F_WRLCK), "that lock to be free on a busy machine")
            check(is_free(follower / "file"), "flock is independent of fcntl")

            for byte in range(1, 2 * 126, 2):
                set_range(here, fcntl.F_UNLCK, byte, 1)
            check_errno(errno.ENOLCK, "too many ranges", lambda: [set_range(there, fcntl.F_RDLCK, byte, 1) for byte in (1, 3, 5)])
            check_in("128 locked ranges", errors_text(follower), "the cause")

        protofs("snapshot", "create", leader, "one")
        with opened(leader / ".protofs/snap/one/file") as first, opened(leader / ".protofs/snap/one/file") as second:
            check(set_range(first, fcntl.F_RDLCK) and obstacle(second), "the locks of a view work within a member")


def test_the_exit_of_a_killed_holder_waits_for_its_unlock_but_not_for_long():
    with shared(count=2, patient=True) as cluster:
        leader, follower = cluster.members
        write(leader / "file", b"")
        with python("import fcntl, sys; fcntl.lockf(f := open(sys.argv[1]), fcntl.LOCK_SH); print(); input()",
                    follower / "file") as holder:
            holder.stdout.readline()
            with frozen(leader):
                killed = time.monotonic()
                holder.kill()
                holder.wait(PATIENCE)
                check(time.monotonic() - killed >= GRACE_S, "the exit has waited for the leader")
        with opened(leader / "file") as observer:
            wait_for(lambda: not obstacle(observer), "the lock to be free")


def test_the_exit_of_a_killed_process_does_not_wait_for_each_of_its_files():
    count = 20
    with shared(count=2, patient=True) as cluster:
        leader, follower = cluster.members
        with python("import fcntl, sys\nfiles = [open(name, 'w') for name in sys.argv[1:]]\n"
                    "for f in files: fcntl.lockf(f, fcntl.LOCK_EX)\nprint(); input()",
                    *(follower / f"file{n}" for n in range(count))) as holder:
            holder.stdout.readline()
            with frozen(leader):
                holder.kill()
                holder.wait(count * GRACE_S)
        for n in range(count):
            with opened(leader / f"file{n}") as observer:
                wait_for(lambda: not obstacle(observer), "the lock to be free")


def test_the_exit_of_a_killed_writer_waits_for_its_buffered_writes():
    with shared(count=2, patient=True) as cluster:
        leader, follower = cluster.members
        with python("import os, sys; fd = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT); print(); input()\n"
                    "os.write(fd, b'data'); print(); input()", follower / "file") as writer:
            writer.stdout.readline()
            with frozen(leader):
                print(file=writer.stdin, flush=True)
                writer.stdout.readline()
                killed = time.monotonic()
                writer.kill()
                writer.wait(PATIENCE)
                check(time.monotonic() - killed >= GRACE_S, "the exit has waited for the leader")
        wait_for(lambda: read(leader / "file") == b"data", "the data on the leader")


def test_a_waiter_gets_the_lock_or_a_signal(lent):
    with lent(2, "writers=any") as cluster:
        leader, follower = cluster.members
        write(leader / "file", b"")
        for member in leader, follower:
            with opened(leader / "file", os.O_RDWR) as holder, opened(member / "file") as reader:
                fcntl.flock(holder, fcntl.LOCK_EX)
                check_eq(run(["flock", "-w", "0.2", member / "file", "true"], ok=None, timeout=PATIENCE).code, 1, "a timeout")
                fcntl.flock(holder, fcntl.LOCK_SH)
                fcntl.flock(reader, fcntl.LOCK_SH)
                upgrades = [threading.Thread(target=lambda fd=fd: (fcntl.flock(fd, fcntl.LOCK_EX), fcntl.flock(fd, fcntl.LOCK_UN)),
                                             daemon=True) for fd in (holder, reader)]
                for thread in upgrades:
                    thread.start()
                wait_for(lambda: not any(thread.is_alive() for thread in upgrades), "two upgrades do not deadlock")

        # A signal at any moment leaves the lock either granted or free.
        previous = signal.signal(signal.SIGALRM, lambda *_: None)
        try:
            with opened(follower / "file") as fd, opened(leader / "file") as observer:
                for step in range(60):
                    signal.setitimer(signal.ITIMER_REAL, 0.00005 * 1.2 ** step)
                    granted = LIBC.fcntl(fd, fcntl.F_OFD_SETLKW, FLOCK.pack(fcntl.F_RDLCK, os.SEEK_SET, 0, 0, 0)) == 0
                    signal.setitimer(signal.ITIMER_REAL, 0)
                    with opened(follower / "file") as neighbour:
                        check_eq(bool(obstacle(neighbour)), granted, "whether the lock is held")
                    set_range(fd, fcntl.F_UNLCK)
                wait_for(lambda: not obstacle(observer), "no lock is left")
        finally:
            signal.signal(signal.SIGALRM, previous)


def test_a_lock_brings_what_its_last_holder_wrote(lent):
    with lent(2, "writers=any") as cluster:
        leader, follower = cluster.members
        write(leader / "file", b"0")
        with opened(leader / "file", os.O_WRONLY) as writer, opened(follower / "file") as reader, \
                mmap.mmap(reader, 1, prot=mmap.PROT_READ) as mapping:
            for n in range(10):
                set_range(writer, fcntl.F_WRLCK)
                os.pwrite(writer, b"%d" % n, 0)
                set_range(writer, fcntl.F_UNLCK)
                check(set_range(reader, fcntl.F_RDLCK), "the lock after an unlock")
                check_eq((mapping[:], os.pread(reader, 1, 0)), (b"%d" % n,) * 2, "the data under a lock")
                set_range(reader, fcntl.F_UNLCK)


# ---- Failures ---------------------------------------------------------------------------------------

@COORDINATORS
def test_locks_and_waiters_survive_failovers(etcd):
    with shared(FAST_ELECTIONS, etcd=etcd) as cluster:
        cluster.wait_failover_ready()
        first, (holder, other) = cluster.leader(), cluster.followers()
        write(first / "file", b"")
        with opened(holder / "file") as fd:
            fcntl.flock(fd, fcntl.LOCK_EX)
            with subprocess.Popen(["flock", other / "file", "true"]) as waiter:
                try:
                    wait_blocked(other.mount, waiter.pid)
                    for member in holder, first:
                        cluster.elect(member)
                        check(not is_free(first / "file"), f"the lock holds once {member.name} leads")
                    cluster.wait_in_sync()
                    first.kill9()
                    check(not is_free(other / "file"), "the lock holds after the leader's death")
                    check_eq(waiter.poll(), None, "the exit code of the waiter")
                    fcntl.flock(fd, fcntl.LOCK_UN)
                    check_eq(waiter.wait(PATIENCE), 0, "the exit code of the waiter after the unlock")
                finally:
                    waiter.kill()


def test_a_restart_frees_the_locks_of_its_member():
    with shared(patient=True) as cluster:
        leader, (holder, _) = cluster.leader(), cluster.followers()
        write(leader / "file", b"")
        with opened(holder / "file") as fd:
            fcntl.flock(fd, fcntl.LOCK_EX)
            holder.kill9()
        holder.start()
        wait_for(lambda: is_free(leader / "file"), "the lock is free")


def test_a_dead_leader_pauses_changes_for_5_seconds_and_keeps_its_lock_for_12():
    with shared(FAST_ELECTIONS) as cluster:  # which is the default outside of the tests
        write(cluster.leader() / "file", b"")

        def leader_and_follower():
            for member in cluster.members:
                if not member.alive():
                    member.start()
            cluster.wait_in_sync()
            return cluster.leader(), cluster.followers()[0]

        def pause_of_a_change():
            leader, other = leader_and_follower()
            began = time.monotonic()
            leader.kill9()
            os.utime(other / "file")
            return time.monotonic() - began

        def time_to_the_lock():
            holder, other = leader_and_follower()
            with opened(holder / "file") as held, opened(other / "file") as wanted:
                fcntl.flock(held, fcntl.LOCK_EX)
                began = time.monotonic()
                holder.kill9()
                fcntl.flock(wanted, fcntl.LOCK_EX)
                took = time.monotonic() - began
            check(took > 8, f"the lock was taken after only {took:.1f} s")
            return took
        at_best(5, "a change after the leader's death", pause_of_a_change)
        at_best(12, "taking the lock of a dead leader", time_to_the_lock, tries=5)


def test_a_member_that_has_lost_a_lock_changes_nothing():
    with shared(patient=True) as cluster:
        leader, (sleeper, _) = cluster.leader(), cluster.followers()
        write(leader / "lock", b"")
        write(leader / "data", b"old")
        with opened(sleeper / "lock", os.O_WRONLY) as held, opened(sleeper / "data", os.O_WRONLY) as data, \
                opened(leader / "lock", os.O_WRONLY) as wanted:
            check(set_range(held, fcntl.F_WRLCK, command=fcntl.F_SETLK), "the lock")
            os.write(data, b"own")  # it stays in a buffer
            with frozen(sleeper):
                wait_for(lambda: not obstacle(wanted), "the lock of a silent member is free")
                write(leader / "data", b"new")
            check_errno(errno.EIO, "a change", os.mkdir, sleeper / "d")
            check_errno(errno.EIO, "another lock", is_free, sleeper / "data")
            check_in(f"Restart process {os.getpid()}", errors_text(sleeper), "the cause")
            check_in("locks_lost", reasons(sleeper), "the health")
        os.mkdir(sleeper / "d")
        check(is_free(sleeper / "data"), "locks work again")
        check_eq(read(sleeper / "data"), b"new", "the file that the lock protects")


def test_a_leader_without_the_setting_ends_all_locks():
    with Cluster(2, patient=True) as cluster:
        plain, holder = cluster.members
        write(plain / "file", b"")
        protofs("config", "set", plain, "writers=any")
        wait_shared(cluster)
        holder.mount.umount()
        holder.start()
        with opened(holder / "file") as fd:
            check(is_free(holder / "file"), "a lock works within its member meanwhile")
            cluster.elect(holder)
            fcntl.flock(fd, fcntl.LOCK_EX)
            cluster.elect(plain)
            cluster.elect(holder)
            check_errno(errno.EIO, "a change", os.mkdir, holder / "d")
            fcntl.flock(fd, fcntl.LOCK_UN)
            os.mkdir(holder / "d")


# ---- Mappings and databases -------------------------------------------------------------------------

def test_one_member_at_a_time_maps_a_file_for_writing(lent):
    def maps(member):
        with opened(member / "file", os.O_RDWR) as fd:
            try:
                mmap.mmap(fd, 1).close()
            except OSError as error:
                check_eq(error.errno, errno.ENODEV, "the error of mmap")
                return False
            return True

    with lent(2, "writers=any") as cluster:
        first, second = cluster.members
        write(first / "file", b"ab")
        with opened(first / "file", os.O_RDWR) as fd:
            mapping = mmap.mmap(fd, 2)
        with mapping:
            check(maps(first), "another open file of the same member can be mapped")
            cluster.elect(second)
            check(not maps(second), "a mapping keeps the token, also across a failover")
            with opened(second / "file", os.O_RDWR) as fd:
                os.pwrite(fd, b"B", 1)
            check_eq(read(second / "file"), b"aB", "the file after a write without the token")
        wait_for(lambda: maps(second), "the token moves")


TRANSFERS = """
import random, sqlite3, sys
db = sqlite3.connect(sys.argv[1], timeout=600, isolation_level=None)
for _ in range(int(sys.argv[2])):
    db.execute("begin immediate")
    for change in 1, -1:
        db.execute("update accounts set balance = balance + ? where id = ?", (change, random.randrange(20)))
    db.execute("update commits set n = n + 1")
    db.execute("commit")
    assert db.execute("select sum(balance) from accounts").fetchone() == (0,)
"""


def make_bank(path, journal_mode="delete"):
    with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as db:
        db.executescript(f"""pragma journal_mode = {journal_mode}; begin;
                             create table commits as select 0 as n;
                             create table accounts as with recursive ids(id) as (select 0 union select id + 1 from ids limit 20)
                                 select id, 0 as balance, zeroblob(1500) from ids;
                             commit""")


def check_bank(path, commits):
    with contextlib.closing(sqlite3.connect(path, timeout=PATIENCE)) as db:
        check_eq([db.execute(query).fetchone()[0] for query in
                  ("pragma integrity_check", "select n from commits", "select sum(balance) from accounts")],
                 ["ok", commits, 0], f"the database at {path}")


def test_sqlite_commits_on_all_members_at_once():
    with shared(patient=True) as cluster, contextlib.ExitStack() as stack:
        make_bank(cluster.leader() / "db")
        writers = [stack.enter_context(python(TRANSFERS, member / "db", "10")) for member in cluster.members * 2]
        cluster.elect(cluster.followers()[0])
        check_eq([writer.wait(PATIENCE) for writer in writers], [0] * 6, "the exit codes")
        for member in cluster.members:
            check_bank(member / "db", 6 * 10)
        leader = cluster.leader()
        leader.mount.umount()
        leader.store.fsck()


def test_wal_mode_works_on_one_member_at_a_time():
    with shared(count=2, patient=True) as cluster:
        leader, follower = cluster.members
        make_bank(leader / "db", "wal")
        for done, (user, other) in enumerate([(follower, leader), (leader, follower)]):
            with contextlib.closing(sqlite3.connect(user / "db")) as db, contextlib.ExitStack() as stack:
                db.execute("select * from commits").fetchall()
                writers = [stack.enter_context(python(TRANSFERS, user / "db", "4")) for _ in range(2)]
                if user is follower:
                    cluster.elect(follower)
                check_eq([writer.wait(PATIENCE) for writer in writers], [0, 0], "the exit codes")
                with pytest.raises(sqlite3.OperationalError, match="disk I/O error"):
                    check_bank(other / "db", 0)
                check_in("WAL mode works on one member at a time", errors_text(other), "the cause")
            check_bank(other / "db", 8 * (done + 1))


def test_a_reader_of_a_wal_database_is_refused_like_a_writer(lent):
    def connect(member, parameters=""):
        return contextlib.closing(sqlite3.connect(f"file:{member / 'db'}?{parameters}", uri=True, isolation_level=None))

    def count(db):
        return db.execute("select n from commits").fetchall()[0][0]

    reader = "import sqlite3, sys; print(sqlite3.connect(sys.argv[1], uri=True).execute('select n from commits').fetchone()[0])"
    read_only = "mode=ro&readonly_shm=1"
    with lent(2, "writers=any") as cluster:
        leader, follower = cluster.members
        make_bank(leader / "db", "wal")
        with connect(leader) as writer:
            writer.execute("update commits set n = 1")
            with connect(follower, read_only) as db, pytest.raises(sqlite3.OperationalError, match="disk I/O error"):
                count(db)
            check_in("WAL mode works on one member at a time", errors_text(follower), "the cause")
            check(read(follower / "db-shm"), "a copy of the file can be made")
            check_eq(run([sys.executable, "-c", reader, f"file:{leader / 'db'}?{read_only}"]).out, "1\n", "a reader beside the writer")


def test_git_maildir_and_a_spool_work_on_all_members_at_once(lent):
    def git(*args, ok=0):
        return run(["git", "-c", "user.name=n", "-c", "user.email=n@example.org", "-c", "safe.directory=*", *args], ok=ok)

    def push(member):
        work = f"{local}/{member.name}"
        git("clone", "-q", member / "git", work)
        write(f"{work}/{member.name}", b"")
        git("-C", work, "add", ".")
        git("-C", work, "commit", "-qm", member.name)
        while git("-C", work, "push", "-q", "origin", "HEAD:main", ok=None).code != 0:
            git("-C", work, "pull", "-q", "--rebase", "origin", "main")

    def deliver(member):
        for n in range(10):
            mailbox.Maildir(member / "mail").add(f"{member.name}, {n}\n".encode())

    def consume(member):
        """As a spool's workers do, it claims a file by renaming it."""
        taken = []
        for name in os.listdir(member / "mail/new"):
            with contextlib.suppress(FileNotFoundError):
                os.rename(member / f"mail/new/{name}", claimed := member / f"mail/cur/{name}:{member.name}")
                taken.append(read(claimed))
        return taken

    need("git")
    with lent(3, "writers=any") as cluster, temporary_dir() as local, ThreadPoolExecutor(3) as pool:
        leader = cluster.leader()
        git("init", "-q", "--template=", "-b", "main", f"{local}/first")
        git("-C", f"{local}/first", "commit", "-qm", "first", "--allow-empty")
        git("clone", "-q", "--bare", "--template=", f"{local}/first", leader / "git")
        list(pool.map(push, cluster.members))
        git("-C", leader / "git", "fsck", "--strict")
        check_eq(git("-C", leader / "git", "ls-tree", "--name-only", "main").out.splitlines(),
                 [member.name for member in cluster.members], "the files of all pushes")
        mailbox.Maildir(leader / "mail")
        list(pool.map(deliver, cluster.members))
        check_eq(sorted(sum(pool.map(consume, cluster.members), [])),
                 sorted(f"{member.name}, {n}\n".encode() for member in cluster.members for n in range(10)), "each message, once")


COUNTER = """
import lmdb, sys
try:
    with lmdb.open(sys.argv[1]) as database:
        with database.begin(write=True) as transaction:
            transaction.put(b"n", n := transaction.get(b"n", b"") + b"x")
        print(len(n))
        sys.stdin.read()
except lmdb.Error as error:
    print(error)
"""


def test_so_does_lmdb(lent):
    if run([DEBIANS_PYTHON, "-c", "import lmdb"], ok=None).code != 0:
        pytest.skip("not installed: python3-lmdb")

    def count(member):
        return run([DEBIANS_PYTHON, "-c", COUNTER, member / "lmdb"], input="").out.strip()

    with lent(2, "writers=any") as cluster:
        leader, follower = cluster.members
        with python(COUNTER, follower / "lmdb", interpreter=DEBIANS_PYTHON) as user:
            check_eq(user.stdout.readline(), "1\n", "the counter")
            check_eq(count(follower), "2", "the counter in a second process")
            check_in("No such device", count(leader), "the error on another member")
            check_in("LMDB works on one member at a time", errors_text(leader), "the cause")
        check_eq(wait_for(lambda: (said := count(leader)).isdigit() and said, "the token moves"), "3", "the counter")


def test_postgresql_starts_only_under_protofs_run():
    need_root("to run PostgreSQL as another user")
    if not unpacked.postgres_bin():
        pytest.skip("not installed: PostgreSQL")

    def command(program, where, *args):
        return ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", "--pdeathsig=KILL",
                f"{unpacked.postgres_bin()}/{program}", "-D", f"{where}/pg", *args]

    def server(member):
        return command("postgres", member.mount.path, "-k", f"@{member}", "-h", "", "--shared_buffers=1MB",
                       "--dynamic_shared_memory_type=sysv")

    with shared("allow_other", count=2, patient=True) as cluster, temporary_dir() as local:
        prepare_for_postgres(cluster)
        leader, follower = cluster.members
        shutil.chown(local, "nobody")
        run(command("initdb", local, "--no-sync", "--wal-segsize=1"), cwd="/")
        shutil.rmtree(f"{local}/pg/base")  # the server starts without its databases
        run(["cp", "-a", f"{local}/pg", leader.mount.path])
        for member in leader, follower:
            said = run(server(member), cwd="/", ok=1, timeout=PATIENCE).err
            check_in('"postmaster.pid": Operation not permitted', said, "what PostgreSQL says")
            check_in("through `protofs run`", errors_text(member), "the cause")
        with Supervisor(leader.mount.path, "--", *server(leader)) as supervisor:
            supervisor.wait_says("ready to accept connections")
            pid_file = follower / "pg/postmaster.pid"
            # On one machine, a real server would find the other one's process, and not get as far.
            said = run([shutil.copy(shutil.which("rm"), f"{local}/postgres"), pid_file], ok=1).err
            check_in("Operation not permitted", said, "a server that removes the pid file on another member")
            os.rename(shutil.copy(pid_file, follower / "copy"), follower / "postmaster.pid")
            os.unlink(follower / "postmaster.pid")
            supervisor.terminate()


# ---- Status -----------------------------------------------------------------------------------------

def test_the_status_names_the_holders_and_who_delays_the_others():
    with shared(patient=True) as cluster:
        leader, (holder, sleeper) = cluster.leader(), cluster.followers()
        node, name = holder.state()["node"], os.fsdecode(b"odd\n\xff")
        os.mkdir(leader / "d")
        write(leader / "d/file", b"")
        write(leader / name, b"")
        with opened(holder / "d/file") as fd, opened(leader / name, os.O_RDWR):
            fcntl.flock(fd, fcntl.LOCK_EX)
            set_range(fd, fcntl.F_RDLCK, 5, 3, fcntl.F_SETLK)
            for command in ["status"], ["cluster", "status"]:
                text = protofs(*command, leader).out
                check_in(f"locks      member {node}, process {os.getpid()}: exclusive flock on 'd/file'\n", text, "the status")
                check_in("shared lock on bytes 5-7 of 'd/file'\n", text, "the status")
                check_in("mapping token of 'odd\\x0a\\xff'\n", text, "the status")
                locks = json.loads(protofs(*command, leader, "--json").out)["locks"]
                check_eq((locks["total"], locks["held"][1]),
                         (3, {"node": node, "pid": os.getpid(), "kind": "fcntl", "exclusive": False, "start": 5, "length": 3,
                              "inode": locks["held"][0]["inode"], "path": "d/file"}), "the JSON")

        def is_blamed():
            write(sleeper / "file", b"")  # it has a lease
            with frozen(sleeper):
                os.unlink(leader / "file")
            return f"Member {sleeper.state()['node']} has delayed the changes" in protofs("cluster", "status", holder).out
        wait_for(is_blamed, "cluster status names the member that was frozen")
        check_in("has DELAYED changes by", protofs("status", leader).out, "the status")
