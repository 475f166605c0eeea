"""A database process that survives on a deposed leader undoes no commit. For SQLite, see test_cluster_sqlite.py."""
import contextlib
import errno
import fcntl
import mmap
import os
import shutil
import signal
import subprocess
import tempfile

import pytest

import unpacked
from cluster_lib import Cluster, Lender, wait_same
from lib import (PATIENCE, PROTOFS, check, check_eq, check_errno, check_in, need_root, read, read_text, run,
                 wait_for, write)


@pytest.fixture(scope="module")
def lent():
    with Lender() as lender:
        yield lender


def opened(stack, path, flags):
    return stack.enter_context(open(os.open(path, flags), "rb", buffering=0)).fileno()


def is_locked(stack, path):
    try:
        fcntl.flock(opened(stack, path, os.O_RDONLY), fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    return False


def there_and_back(cluster):
    old = cluster.leader()
    cluster.elect(cluster.followers()[0])
    cluster.elect(old)


def test_only_what_is_open_like_a_database_becomes_stale(lent):
    files = {"database": (4096, os.O_RDWR), "pid": (4095, os.O_RDWR), "log": (4096, os.O_RDWR | os.O_APPEND), "read": (4096, os.O_RDONLY)}
    with lent(2) as cluster, contextlib.ExitStack() as stack:
        old, fds = cluster.leader(), {}
        for name, (size, flags) in files.items():
            write(old / name, b"x" * size, sync=True)
            fds[name] = opened(stack, old / name, flags)
            fcntl.flock(fds[name], fcntl.LOCK_EX)
        mapped = stack.enter_context(mmap.mmap(opened(stack, old / "database", os.O_RDWR), 4096))
        there_and_back(cluster)
        check_eq([name for name in files if not is_locked(stack, old / name)], ["database"], "files whose locks are gone")
        check_errno(errno.ESTALE, "a read of the database", os.pread, fds.pop("database"), 1, 0)
        check_errno(errno.ESTALE, "a look at what is mapped", mapped.size)
        check_eq([os.pread(fd, 1, 0) for fd in fds.values()], [b"x"] * 3, "the others")
        check_eq(read(old / "database"), b"x" * 4096, "the database, opened again")


def test_a_fence_stops_whoever_was_there_before_and_nobody_else():
    with Cluster(3, "fence_programs") as cluster, contextlib.ExitStack() as stack:
        old, bystander = cluster.leader(), cluster.followers()[1]
        os.mkdir(old / "folder")
        for name in "folder/file", "space/small":
            write(old / name, b"0", sync=True)
        wait_same(cluster.members)
        watching = opened(stack, bystander / "folder/file", os.O_RDONLY)
        for n in range(2):
            folder = os.open(old / "folder", os.O_PATH)  # like a working directory, which the daemon does not see
            stack.callback(os.close, folder)
            file = opened(stack, old / "folder/file", os.O_RDONLY)
            there_and_back(cluster)
            check_errno(errno.ESTALE, "a file in that directory", lambda: os.open("file", os.O_RDWR, dir_fd=folder))
            check_errno(errno.ESTALE, "a new name there", lambda: os.mkdir("new", dir_fd=folder))
            check_errno(errno.ESTALE, "a file that was open", os.pread, file, 1, 0)
            for name in "folder/file", "space/small":
                check_eq(read(old / name), b"%d" % n, f"{name}, by its path")
                write(old / name, b"%d" % (n + 1), sync=True)
        wait_for(lambda: os.pread(watching, 1, 0) == b"2", "a reader on a member that has never written goes on")


# Answers each line, a command, with its exit code.
SHELL = 'while read -r line; do eval "$line" 2>/dev/null; echo $?; done'


def test_a_process_in_a_stale_directory_changes_nothing_by_any_path():
    changes = ('echo new > "$M/file"', 'echo more >> "$M/file"', 'truncate -s 1 "$M/file"', 'chmod 600 "$M/file"',
               'setfattr -n user.a "$M/file"', 'ln "$M/file" "$M/link"', 'ln -s file "$M/symlink"', 'mkdir "$M/new"', 'rmdir "$M/empty"',
               'touch "$M/folder/new"', 'mv "$M/file" "$M/moved"', 'rm -f "$M/other"')
    with Cluster(3, "fence_programs") as cluster:
        old = cluster.leader()
        check_in("fence_programs is on", read_text(old / ".ctl/status"), "the status")
        for name in "folder", "empty":
            os.mkdir(old / name)
        for name in "other", "file":
            write(old / name, b"old", sync=True)
        with subprocess.Popen(["sh", "-c", SHELL], cwd=old / "folder", env={**os.environ, "M": str(old)}, stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE, text=True) as shell:
            def works(command):
                print(command, file=shell.stdin, flush=True)
                return shell.stdout.readline() == "0\n"
            check(works("true"), "the shell answers")
            there_and_back(cluster)
            check_eq([change for change in changes if works(change)], [], "changes that have passed the fence")
            check_eq(read(old / "file"), b"old", "the file")
            check_in('cd "$PWD"', read_text(old / ".ctl/errors"), ".ctl/errors")
            check(works('cat "$M/file" >/dev/null'), "it reads by the full path")
            check(works('cd "$PWD"'), "it enters its directory again")
            check_eq([change for change in changes if not works(change)], [], "changes that fail afterwards")
            wait_same(cluster.members)
            check(works(f'cd {cluster.followers()[0] / "folder"} && touch "$M/moved"'), "a change from another mount that lives")


@pytest.mark.root("to drop a capability")
def test_a_fence_that_could_not_see_programs_is_refused():
    with Cluster(1) as cluster:
        member = cluster.leader()
        member.kill9()
        said = run(["setpriv", "--bounding-set=-sys_ptrace", PROTOFS, "mount", "-o", "fence_programs", member.store, member], ok=1).err
        check_in("CAP_SYS_PTRACE", said, "what it says")


# ---- LMDB -------------------------------------------------------------------------------------------

DEBIANS_PYTHON = "/usr/bin/python3"  # which has python3-lmdb, whatever runs this test

# Commits each line as a key, and answers with all keys.
LMDB_PROGRAM = """
import lmdb, sys
database = lmdb.open(sys.argv[1])
for line in sys.stdin:
    with database.begin(write=True) as transaction:
        transaction.put(line.strip().encode(), bytes(300))
    with database.begin() as transaction:
        print(*(key.decode() for key, _ in transaction.cursor()), flush=True)
"""


@contextlib.contextmanager
def lmdb_process(member):
    def commit(key):
        print(key, file=process.stdin, flush=True)
        return set(process.stdout.readline().split())
    with subprocess.Popen([DEBIANS_PYTHON, "-c", LMDB_PROGRAM, member / "lmdb"], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          text=True) as process:
        yield commit


def test_an_idle_process_of_lmdb_leads_no_new_one_astray(lent):
    """A new process would trust the number of the last transaction in lock.mdb, since the idle one has a lock on that file."""
    if run([DEBIANS_PYTHON, "-c", "import lmdb"], ok=None).code != 0:
        pytest.skip("not installed: python3-lmdb")
    with lent(2) as cluster, contextlib.ExitStack() as stack:
        old, other, keys = cluster.leader(), cluster.followers()[0], set()

        def commit_some(commit, count):
            for _ in range(count):
                keys.add(key := f"key{len(keys)}")
                check_eq(commit(key), keys, "the keys")
        with lmdb_process(old) as commit:
            commit_some(commit, 1)
        for count in 5, 6:  # LMDB has two pages for its newest states, and takes them in turns
            commit_some(stack.enter_context(lmdb_process(old)), 2)
            cluster.elect(other)
            commit_some(stack.enter_context(lmdb_process(other)), count)
            cluster.elect(old)
            with lmdb_process(old) as commit:
                commit_some(commit, 1)


# ---- PostgreSQL -------------------------------------------------------------------------------------

def postgres_command(program, *args):
    return ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", "--pdeathsig=KILL",
            f"{unpacked.postgres_bin()}/{program}", *args]


@contextlib.contextmanager
def postgres_server(member):
    """Yields a query function. The server uses an abstract socket, which needs no port and no file."""
    def ask(sql, ok=0):
        return run(postgres_command("psql", "-h", f"@{member}", "-qAt", "-c", sql, "postgres"), cwd="/", ok=ok)
    with contextlib.suppress(FileNotFoundError):
        os.unlink(member / "pg/postmaster.pid")  # on another machine, no process would have its pid
    command = postgres_command("postgres", "-D", member / "pg", "-k", f"@{member}", "-h", "", "--shared_buffers=1MB")
    with tempfile.TemporaryFile() as log, subprocess.Popen(command, cwd="/", stdout=log, stderr=log) as server:
        try:
            wait_for(lambda: server.poll() is not None or ask("", ok=None).code == 0, "PostgreSQL")
            yield ask
        except Exception as error:
            error.add_note(os.pread(log.fileno(), 1 << 16, 0).decode(errors="replace"))
            raise
        finally:
            server.send_signal(signal.SIGINT)  # with a last checkpoint
            try:
                server.wait(PATIENCE)
            except subprocess.TimeoutExpired:  # PostgreSQL 15 can hang if that signal comes while it recovers
                server.send_signal(signal.SIGQUIT)


def check_old_server_undoes_nothing(end_leader):
    """It is idle when the leader changes, so that it lives on. Its shutdown writes the control file, by the full path."""
    need_root("to run PostgreSQL as another user")
    if not unpacked.postgres_bin():
        pytest.skip("not installed: PostgreSQL")
    with Cluster(3, "allow_other", "fence_programs") as cluster:
        old, other = cluster.leader(), cluster.followers()[0]
        for directory in cluster.base, old.store.base, other.store.base:
            os.chmod(directory, 0o755)
        os.mkdir(old / "pg")
        shutil.chown(old / "pg", "nobody")
        run(postgres_command("initdb", "--wal-segsize=1", "--auth=trust", "--no-sync", old / "pg"), cwd="/")
        write(old / ".ctl/sync", b"1", os.O_WRONLY)
        with postgres_server(old) as ask_old:
            ask_old("create table t (n int); insert into t values (0)")
            ask_old("checkpoint")
            end_leader(old)
            cluster.elect(other)
            with postgres_server(other) as ask:
                ask("insert into t select generate_series(1, 100)")
                for _ in range(2):  # the log from which the old server would recover is gone
                    ask("select pg_switch_wal(); checkpoint")
            cluster.elect(old)
            check(ask_old("insert into t values (-1)", ok=None).code != 0, "the old server has acknowledged a commit")
        with postgres_server(old) as ask:
            check_eq(ask("select min(n), count(*) from t").out, "0|101\n", "the rows")


def test_a_fenced_server_of_postgresql_undoes_nothing():
    check_old_server_undoes_nothing(lambda member: None)


def test_neither_does_one_that_has_outlived_the_daemon():
    def restart(member):
        member.kill9()
        member.start()
    check_old_server_undoes_nothing(restart)


def test_a_server_that_nothing_would_fence_is_refused():
    need_root("to run PostgreSQL as another user")
    if not unpacked.postgres_bin():
        pytest.skip("not installed: PostgreSQL")
    with Cluster(1, "allow_other") as cluster:
        leader = cluster.leader()
        for directory in cluster.base, leader.store.base:
            os.chmod(directory, 0o755)
        os.mkdir(leader / "pg")
        shutil.chown(leader / "pg", "nobody")
        run(postgres_command("initdb", "--no-sync", "--no-locale", "--wal-segsize=1", "--auth=trust", leader / "pg"), cwd="/")
        server = postgres_command("postgres", "-D", leader / "pg", "-k", f"@{leader}", "-h", "")
        check_in("Operation not permitted", run(server, cwd="/", ok=1, timeout=PATIENCE).err, "what the server says")
        check_in("protofs run", read_text(leader / ".protofs/.ctl/errors"), "the advice")
        write(leader / "pg/postmaster.pid", b"123\n/copied/by/a/tool\n", flags=os.O_WRONLY | os.O_CREAT | os.O_EXCL)
