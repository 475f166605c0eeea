#!/usr/bin/python3
"""
Programs that work on a mount until they are killed, for part_work.py.

    workloads/applications.py NAME DIRECTORY SEED

Each has begin(), which makes its directory; work(), which runs in this script and prints a line for each thing that is durable;
and check(), which gets these lines after the crash.
"""
import contextlib
import glob
import itertools
import os
import random
import shutil
import sqlite3
import subprocess
import sys
import tempfile

import unpacked
from lib import MIB, check, check_eq, let_time_pass, read, run, wait_for, write


def sync(path):
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def acknowledge(what):
    os.write(1, f"{what}\n".encode())


class Client:
    def __init__(self, directory):
        self.directory = directory

    def begin(self):
        pass


class Sqlite(Client):
    """Inserts rows and deletes old ones."""
    JOURNAL = "delete"

    def connect(self):
        database = sqlite3.connect(f"{self.directory}/data.db")
        database.execute(f"pragma journal_mode = {self.JOURNAL}")
        database.execute("pragma synchronous = extra")
        return database

    def begin(self):
        with contextlib.closing(self.connect()) as database:
            database.executescript("create table t (n integer primary key, data blob); insert into t values (0, '');")

    def work(self, chance):
        database = self.connect()
        for n in itertools.count(database.execute("select max(n) + 1 from t").fetchone()[0]):
            database.execute("insert into t values (?, ?)", (n, chance.randbytes(chance.randrange(20000))))
            database.execute("delete from t where n = ?", (n - 200,))
            database.commit()
            # If SQLite cannot open the directory to sync the removal of its journal, it calls the commit done all the same.
            os.statvfs(self.directory)
            acknowledge(n)

    def check(self, lines, _):
        with contextlib.closing(self.connect()) as database:
            check_eq(database.execute("pragma integrity_check").fetchone()[0], "ok", "SQLite's own check")
            count, newest = database.execute("select count(*), max(n) from t").fetchone()
        check(count == min(newest + 1, 200) and newest >= int(lines[-1] if lines else 0),
              f"{self.directory} has {count} rows up to {newest}, and {lines[-1:]} was acknowledged")


class SqliteWal(Sqlite):
    JOURNAL = "wal"


class Git(Client):
    def git(self, *args):
        return run(["git", "-C", self.directory, "-c", "core.fsync=all", "-c", "user.name=test", "-c", "user.email=test@invalid",
                    "-c", "gc.auto=0", *args]).out.strip()

    def begin(self):
        self.git("init", "-q", "-b", "main")
        self.git("commit", "-q", "--allow-empty", "-m", "the first")

    def work(self, chance):
        while True:
            write(f"{self.directory}/{chance.randrange(20)}", chance.randbytes(chance.randrange(3000)))
            self.git("add", "-A")
            self.git("commit", "-q", "--allow-empty", "-m", "one more")
            sync(f"{self.directory}/.git/refs/heads")
            acknowledge(self.git("rev-parse", "HEAD"))
            if chance.randrange(20) == 0:
                self.git("repack", "-q", "-a", "-d")

    def check(self, lines, _):
        for lock in glob.glob(f"{self.directory}/.git/**/*.lock", recursive=True):
            os.unlink(lock)
        shutil.rmtree(f"{self.directory}/.git/logs", ignore_errors=True)  # git syncs no reflog
        self.git("fsck", "--full", "--no-dangling")
        self.git("merge-base", "--is-ancestor", lines[-1] if lines else "HEAD", "HEAD")


class Postgres(Client):
    """PostgreSQL refuses to run as root. It listens on an abstract socket, which needs no port and no file."""
    USER = "nobody"

    def command(self, program, *args):
        return ["setpriv", f"--reuid={self.USER}", "--regid=nogroup", "--clear-groups", "--pdeathsig=KILL",
                f"{unpacked.postgres_bin()}/{program}", *args]

    def psql(self):
        return self.command("psql", "-h", f"@{self.directory}", "-qAt", "-v", "ON_ERROR_STOP=1", "postgres")

    @contextlib.contextmanager
    def running(self):
        with contextlib.suppress(FileNotFoundError):
            os.unlink(f"{self.directory}/postmaster.pid")
        command = self.command("postgres", "-D", self.directory, "-k", f"@{self.directory}", "-h", "", "--shared_buffers=1MB",
                               "--max_wal_size=4MB", "--min_wal_size=2MB", "--dynamic_shared_memory_type=mmap")
        with tempfile.TemporaryFile() as log, subprocess.Popen(command, cwd="/", stdout=log, stderr=log) as server:
            try:
                wait_for(lambda: server.poll() is not None or run(self.psql(), input="", ok=None, cwd="/").code == 0, "PostgreSQL")
                yield lambda text: run(self.psql(), input=text, cwd="/").out.split()
            except Exception as error:
                error.add_note(os.pread(log.fileno(), 1 << 16, 0).decode(errors="replace"))
                raise
            finally:
                server.terminate()

    def begin(self):
        shutil.chown(self.directory, self.USER)
        run(self.command("initdb", "--data-checksums", "--wal-segsize=1", "--auth=trust", self.directory), cwd="/")
        with self.running() as ask:
            ask("create extension amcheck; create table t (n int primary key, text text); insert into t values (0, '');")

    def work(self, chance):
        with self.running() as ask:
            for first in itertools.count(int(ask("select max(n) + 1 from t")[0]), 20):
                ask("".join(f"begin; insert into t values ({n}, '{chance.randbytes(700).hex()}'); "
                            f"delete from t where n = {n - 500}; commit;" for n in range(first, first + 20)))
                acknowledge(first + 19)

    def check(self, lines, _):
        with self.running() as ask:
            count, newest = map(int, ask("select bt_index_check('t_pkey', true); select count(text), max(n) from t")[0].split("|"))
        check(count == min(newest + 1, 500) and newest >= int(lines[-1] if lines else 0),
              f"{self.directory} has {count} rows up to {newest}, and {lines[-1:]} was acknowledged")


class Files(Client):
    """Random operations, each with an fsync. Replaying them on a dictionary gives the expected files."""

    def __init__(self, directory):
        super().__init__(directory)
        self.files = {}

    def look(self):
        return {name: read(f"{self.directory}/{name}") for name in os.listdir(self.directory)}

    @staticmethod
    def operations(chance, files):
        """Yields operations, and applies each to FILES afterwards."""
        while True:
            name, other = (str(n) for n in chance.sample(range(12), 2))
            kind = chance.choice(["write", "write", "write", "truncate", "rename", "unlink"]) if name in files else "write"
            offset, data = chance.randrange(300000), chance.randbytes(chance.choice([1, 100, 4096, 70000, 300000]))
            yield kind, name, other, offset, data
            old = files.pop(name, b"")
            if kind == "write":
                files[name] = old[:offset].ljust(offset, b"\0") + data + old[offset + len(data):]
            elif kind == "truncate":
                files[name] = old[:offset].ljust(offset, b"\0")
            elif kind == "rename":
                files[other] = old

    def work(self, chance):
        os.chdir(self.directory)
        for kind, name, other, offset, data in self.operations(chance, self.look()):
            if kind == "rename":
                os.rename(name, other)
            elif kind == "unlink":
                os.unlink(name)
            else:
                with open(os.open(name, os.O_WRONLY | os.O_CREAT), "wb", buffering=0) as file:
                    if kind == "write":
                        os.pwrite(file.fileno(), data, offset)
                    else:
                        file.truncate(offset)
                    os.fsync(file.fileno())
            sync(".")
            acknowledge(kind)

    def check(self, lines, chance):
        operations, found = self.operations(chance, self.files), self.look()
        kind, name, *_ = next(itertools.islice(operations, len(lines), None))  # the interrupted operation
        before = dict(self.files)
        next(operations)
        if kind == "write" and name in found:  # any of its bytes may have survived
            size = max(len(found[name]), len(self.files[name]))
            old, new, now = (text.ljust(size, b"\0") for text in (before.get(name, b""), self.files[name], found[name]))
            check(len(found[name]) >= len(before.get(name, b"")) and
                  all(byte in both for byte, both in zip(now, zip(old, new))), f"the file {name}, which was being written")
            before[name] = found[name]
        check(found in (before, self.files), f"the files after {len(lines)} operations, and during a {kind} of {name}")
        self.files = found


class Garbage(Client):
    """Writes large files without syncing, which triggers garbage collection and leaves much in flight at each cut."""

    def work(self, chance):
        while True:
            write(f"{self.directory}/{chance.randrange(4)}", chance.randbytes(MIB) * chance.randrange(6))
            let_time_pass(0.1, "the pace of the workload")

    def check(self, lines, _):
        for name in os.listdir(self.directory):
            read(f"{self.directory}/{name}")


CLIENTS = {client.__name__: client for client in (Sqlite, SqliteWal, Git, Postgres, Files, Garbage)}

if __name__ == "__main__":
    CLIENTS[sys.argv[1]](sys.argv[2]).work(random.Random(int(sys.argv[3])))
