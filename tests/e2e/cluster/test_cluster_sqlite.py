"""SQLite keeps its commits across a failover; also what it can read on followers."""
import contextlib
import fcntl
import itertools
import json
import os
import subprocess
import sys
import threading

import pytest

from cluster_lib import Cluster, Lender
from lib import LONG, PATIENCE, check, check_eq, check_in, let_time_pass, next_number, protofs, run, short, wait_for

# journal_mode and synchronous. SQLite's default is DEFAULT, with which it does not sync the removal of its journal.
DURABLE = [("wal", "full"), ("truncate", "full"), ("delete", "extra")]
DEFAULT = ("delete", "full")

# A process of its own has its own locks and mappings, and a test survives its SIGBUS.
PROGRAM = """
import json, sqlite3, sys
connections = {}
for line in sys.stdin:
    name, sql = json.loads(line)
    try:
        if sql == "close":
            connections.pop(name).close()
            answer = []
        else:
            if name not in connections:
                connections[name] = sqlite3.connect(sys.argv[1], uri=True, isolation_level=None, timeout=float(sys.argv[2]))
            answer = [row[0] for row in connections[name].execute(sql)]
    except sqlite3.Error as error:
        answer = error.sqlite_errorname
    print(json.dumps(answer), flush=True)
"""


@pytest.fixture(scope="module")
def lent():
    with Lender() as lender:
        yield lender


class Program:
    """A process with connections to one database. Leaving its block kills it."""

    def __init__(self, path):
        self.path = path
        self.process = subprocess.Popen([sys.executable, "-S", "-c", PROGRAM, f"file:{path}", str(PATIENCE)],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()

    def kill(self):
        self.process.kill()
        self.process.wait()

    def ask(self, sql, connection="first"):
        """The first column of the rows, or the name of SQLite's error."""
        print(json.dumps([connection, sql]), file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        return json.loads(line) if line else f"the program has ended with {self.process.wait()}"

    def do(self, sql, connection="first"):
        answer = self.ask(sql, connection)
        check(isinstance(answer, list), f"{self.path}: {sql}: {answer}")
        return answer

    def refuses(self, sql, error):
        answer = self.ask(sql)
        check(str(answer).startswith(error), f"{self.path}: {sql}: got {short(answer)}, want {error}")


class Database:
    """Each transaction puts one number into two tables. COMMITTED has those of which SQLite has said so."""

    def __init__(self, mode, name=""):
        self.journal, self.synchronous = mode
        self.name = f"{self.journal}-{self.synchronous}{name}.db"
        self.numbers = itertools.count()
        self.committed = set()

    def create(self, program):
        self.set_up(program)
        program.do("create table a(number primary key, filling)")
        program.do("create table b(number primary key)")
        program.do("create trigger both after insert on a begin insert into b values(new.number); end")
        self.commit(program, 3)
        return program

    def set_up(self, program, connection="first"):
        program.do(f"pragma journal_mode = {self.journal}", connection)
        program.do(f"pragma synchronous = {self.synchronous}", connection)
        return program

    def insert(self, program, connection="first"):
        number = next(self.numbers)
        answer = program.ask(f"insert into a values({number}, randomblob(300))", connection)
        if answer == []:
            self.committed.add(number)
        return answer

    def commit(self, program, count, connection="first"):
        for _ in range(count):
            check_eq(self.insert(program, connection), [], f"a commit to {self.name}")

    def check(self, path, wanted=None):
        with Program(path) as program:
            check_eq(program.ask("pragma integrity_check"), ["ok"], f"SQLite's check of {path}")
            found = set(program.do("select number from a"))
            check_eq(set(program.do("select number from b")), found, f"the second table of {path}")
            check_eq(sorted((self.committed if wanted is None else wanted) - found), [], f"commits that {path} has lost")


class Load:
    """Two programs commit to each database on MEMBER until they get an error, or until the block ends."""

    def __init__(self, member, databases):
        self.databases = databases
        self.programs = [(database, database.set_up(Program(member.in_mount(database.name)))) for database in databases * 2]
        self.threads = [threading.Thread(target=self._run, args=pair, daemon=True) for pair in self.programs]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        self.wait(10)
        return self

    def __exit__(self, *_):
        for _, program in self.programs:
            program.kill()
        for thread in self.threads:
            thread.join(PATIENCE)

    def wait(self, count):
        wanted = {database: len(database.committed) + count for database in self.databases}
        wait_for(lambda: all(len(database.committed) >= size for database, size in wanted.items()), f"{count} more commits")

    @staticmethod
    def _run(database, program):
        with contextlib.suppress(BrokenPipeError):
            while database.insert(program) == []:
                let_time_pass(0.005, "SQLite's locks are not fair")


def created(member, modes):
    databases = [Database(mode) for mode in modes]
    for database in databases:
        with Program(member / database.name) as program:
            database.create(program).do("close")
    return databases


def wait_copied(cluster):
    """Until all members show what was written so far. wait_same() would wait for the pages that SQLite has mapped, too."""
    name = f"snap/mark{next_number()}"
    os.mkdir(cluster.leader() / name)
    wait_for(lambda: all(os.path.exists(member / name) for member in cluster.members), "all members show a snapshot")
    let_time_pass(0.05, "their kernels remember attributes for 20 ms")


def test_commits_survive_each_change_of_the_leader():
    with Cluster() as cluster:
        first, second = cluster.leader(), cluster.followers()[0]
        databases = created(first, [*DURABLE, DEFAULT])
        changes = [lambda: cluster.elect(second), lambda: cluster.elect(first), first.mount.terminate, lambda: cluster.leader().kill9()]
        for change in changes:
            with Load(cluster.leader(), databases):
                change()
                new = cluster.leader()
            for database in databases:
                database.check(new / database.name)
            if change is changes[-2]:
                first.start()
                cluster.wait_in_sync()


def test_connections_of_a_deposed_leader_do_no_harm_when_it_writes_again():
    def writes(database, program):
        check_in("SQLITE_IOERR", database.insert(program), f"a commit to {database.name} by the old connection")

    def reads(_, program):
        program.refuses("select number from a", "SQLITE_IOERR")

    def closes(_, program):
        program.do("close")

    def connects_again(database, program):
        database.set_up(program, "second")
        database.commit(program, 3, "second")

    def idles(*_):
        pass

    with Cluster(2) as cluster, contextlib.ExitStack() as stack:
        old, other = cluster.leader(), cluster.followers()[0]
        cases = [(Database(mode, f"-{act.__name__}-{end}"), act, end)
                 for mode, ends in ((DURABLE[0], ("closed", "killed")), (DEFAULT, ("killed",)))
                 for end in ends for act in (connects_again, writes, reads, closes, idles)]
        programs = [database.create(stack.enter_context(Program(old / database.name))) for database, _, _ in cases]
        for _ in range(2):  # the second time, the files have had another id before
            cluster.elect(other)
            for database, _, end in cases:
                with Program(other / database.name) as program:
                    database.commit(database.set_up(program), 7)
                    if end == "closed":
                        program.do("close")
            cluster.elect(old)
            for number, (database, act, _) in enumerate(cases):
                act(database, programs[number])
                programs[number] = database.set_up(stack.enter_context(Program(old / database.name)))
                database.commit(programs[number], 3)
                database.check(old / database.name)


def test_a_connection_that_remembers_a_lost_commit_does_not_undo_a_later_one():
    """Both commits give the database the same change counter, so SQLite takes the pages in its cache for valid."""
    with Cluster(3, "flush_interval=60s", network=True) as cluster, contextlib.ExitStack() as stack:
        old, others, database = cluster.leader(), cluster.followers(), Database(DEFAULT)
        protofs("config", "set", old, "undo=no")  # a snapshot would replicate the unsynced commit
        before = database.create(stack.enter_context(Program(old / database.name)))
        before.do("pragma synchronous = off")
        before.do("insert into a values(-1, randomblob(300))")
        cluster.network.isolated = {old}
        new = wait_for(lambda: next((m for m in others if m.role() == "writer"), None), "another member writes")
        with Program(new / database.name) as program:
            check_eq(set(program.do("select number from a")), database.committed, "the commits that were synced")
            database.commit(program, 1)
        cluster.network.isolated = set()
        wait_for(lambda: old.role() == "follower", "the old leader follows")
        cluster.wait_in_sync()
        cluster.elect(old)
        check_in("SQLITE_IOERR", database.insert(before), "a commit by the old connection")
        database.check(old / database.name)


def test_other_files_keep_their_numbers_and_locks(lent):
    with lent(2) as cluster, contextlib.ExitStack() as stack:
        old, database = cluster.leader(), Database(DURABLE[0])
        database.create(stack.enter_context(Program(old / database.name)))
        lock = stack.enter_context(open(old / "lock", "w"))
        fcntl.lockf(lock, fcntl.LOCK_EX)
        os.mkdir(old / "folder-wal")
        folder = os.open(old / "folder-wal", os.O_RDONLY)
        stack.callback(os.close, folder)
        number = os.stat(old / "lock").st_ino
        cluster.elect(cluster.followers()[0])
        cluster.elect(old)
        check_eq(os.stat(old / "lock").st_ino, number, "the inode number")
        check_eq(os.listdir(folder), [], "a directory that was open")
        done = run([sys.executable, "-c", f"import fcntl; fcntl.lockf(open('{old}/lock', 'w'), fcntl.LOCK_EX | fcntl.LOCK_NB)"], ok=1)
        check_in("BlockingIOError", done.err, "another program that wants the lock")


def test_a_connection_that_was_opened_on_a_follower_never_writes(lent):
    with lent(2) as cluster, contextlib.ExitStack() as stack:
        old, new = cluster.leader(), cluster.followers()[0]
        databases = [Database(mode) for mode in DURABLE]
        for database in databases:
            database.create(stack.enter_context(Program(old / database.name)))
        wait_copied(cluster)
        early = [stack.enter_context(Program(new / database.name)) for database in databases]
        for database, program in zip(databases, early):
            if database.journal == "wal":
                program.refuses("select number from a", "SQLITE_IOERR")
            else:
                check_eq(set(program.do("select number from a")), database.committed, f"{database.name}, which nobody changes")
        cluster.elect(new)
        for database, program in zip(databases, early):
            with Program(new / database.name) as late:
                database.commit(database.set_up(late), 3)
            check_in("SQLITE_READONLY", database.insert(program), f"a commit to {database.name}")
            program.do("close")
            database.check(new / database.name)


@pytest.mark.short
def test_a_reader_on_a_follower_sees_no_half_of_a_transaction(lent):
    with lent(2) as cluster, contextlib.ExitStack() as stack:
        leader, follower = cluster.leader(), cluster.followers()[0]
        for database in map(Database, DURABLE[1:]):
            writing = database.create(stack.enter_context(Program(leader / database.name)))
            wait_copied(cluster)
            reading = stack.enter_context(Program(follower / f"{database.name}?mode=ro"))
            reading.do("begin")
            check_eq(reading.do("select count(*) from a"), [3], "the first table")
            database.commit(writing, 1)
            cluster.wait_in_sync()
            check_eq(reading.do("select count(*) from b"), [3], f"the second table of {database.name}")
            reading.do("commit")
            wait_for(lambda: reading.do("select count(*) from b") == [4], "the new commit")


def test_a_wal_without_frames_can_be_read_from_a_snapshot(lent):
    """SQLite syncs the header of a new WAL by itself. A reader that cannot write would try for 10 seconds to find more."""
    with lent(2) as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        database, = created(leader, [DURABLE[0]])
        with Program(leader / database.name) as program:
            program.do("insert into b values(-1)")
        os.truncate(leader / f"{database.name}-wal", 32)
        wait_copied(cluster)
        with Program(follower / database.name) as program:
            program.refuses("select number from a", "SQLITE_IOERR")
        os.mkdir(leader / "snap/begun")
        wait_copied(cluster)
        database.check(follower / f"snap/begun/{database.name}?immutable=1")
        database.check(leader / database.name)


def test_followers_read_copies_and_snapshots(lent):
    with lent(2) as cluster:
        leader, follower = cluster.leader(), cluster.followers()[0]
        database, = created(leader, [DURABLE[0]])
        os.mkdir(leader / "snap/closed")
        whole = {f"snap/closed/{database.name}?immutable=1": set(database.committed)}
        wait_copied(cluster)
        for path in (database.name, f"{database.name}?mode=ro", f"snap/closed/{database.name}"):
            with Program(follower / path) as program:
                program.refuses("select number from a", "SQLITE_CANTOPEN" if path.startswith("snap") else "SQLITE_IOERR")
        with Load(leader, [database]) as load, Program(leader / database.name) as copier:
            for number in range(5 if LONG else 2):
                load.wait(30)
                whole[f"snap/{number}/{database.name}"] = whole[f"copy{number}.db"] = set(database.committed)
                os.mkdir(leader / f"snap/{number}")
                copier.do(f"vacuum into '{leader}/copy.new'")
                os.rename(leader / "copy.new", leader / f"copy{number}.db")
                copier.do("pragma wal_checkpoint(passive)")
            for path, wanted in whole.items():
                wait_for(lambda: os.path.exists(follower / path.partition("?")[0]), f"the follower shows {path}")
                database.check(follower / path, wanted)
