"""Clients that commit to a mount by the Python package in clients/python."""
import contextlib
import itertools
import os
import signal
import subprocess

from lib import CHECKOUT, PATIENCE, PROTOFS, Failure, check, check_eq, check_in, die_with_parent, read, read_text, run, wait_for, write

PACKAGE = os.path.join(CHECKOUT, "clients/python")
# The variable PROTO_DB names a checkout of either version. The other one keeps its stand-in.
REAL = os.environ.get("PROTO_DB")
IS_REAL_2 = bool(REAL) and os.path.isdir(f"{REAL}/proto_db/core")
PROTO_DB = REAL if REAL and not IS_REAL_2 else f"{PACKAGE}/tests/double"
PROTO_DB_2 = REAL if IS_REAL_2 else f"{PACKAGE}/tests/double2"
PYTHON_2 = os.environ.get("PROTO_DB_PYTHON", "python3") if IS_REAL_2 else "/usr/bin/python3"
# The package runs the program to list a cloud.
ENVIRONMENT = {**os.environ, "PYTHONPATH": f"{PACKAGE}:{PROTO_DB}", "PROTO_DB": PROTO_DB, "PYTHONDONTWRITEBYTECODE": "1",
               "PATH": f"{os.path.dirname(PROTOFS)}:{os.environ['PATH']}"}
ENVIRONMENT_2 = {**ENVIRONMENT, "PYTHONPATH": f"{PACKAGE}:{PROTO_DB_2}"}
ALONE = {**ENVIRONMENT, "PYTHONPATH": PACKAGE}  # without proto_db


def python(code, *args, env=ENVIRONMENT, **kwargs):
    return run(["/usr/bin/python3", "-c", code, *args], env=env, **kwargs)


def names(*args, **kwargs):
    """python -m protofs"""
    return run(["/usr/bin/python3", "-m", "protofs", *args], env=ALONE, **kwargs)


def check_commits_while_removing(mnt, leader):
    done = run(["/usr/bin/python3", f"{PACKAGE}/tests/commit_while_removing.py", str(mnt), str(leader)], env=ENVIRONMENT)
    check_in("was removed before the commit", done.out, "why a commit fails")
    check_eq(done.out.splitlines()[-1], "committed", "a commit that has verified its segments")


class Model:
    """Runs clients/python/tests/model.py, in a new process each time. The file EXPECTED says what the filesystem must hold."""

    def __init__(self, expected, seed):
        self.expected = expected
        self.seeds = (f"{seed}.{n}" for n in itertools.count())

    def _command(self, mnt, steps):
        return ["/usr/bin/python3", f"{PACKAGE}/tests/model.py", str(mnt), self.expected, f"--seed={next(self.seeds)}", f"--steps={steps}"]

    def run(self, mnt, steps=0, *flags, **kwargs):
        """Compares MNT with the model, and then takes STEPS."""
        return run([*self._command(mnt, steps), *flags], env=ENVIRONMENT, **kwargs)

    @contextlib.contextmanager
    def running(self, mnt, steps):
        """Enters after STEPS, while the client goes on. Kills the client at the end, unless an error of the storage has ended it."""
        with subprocess.Popen(self._command(mnt, 10**9), stdout=subprocess.PIPE, env=ENVIRONMENT, preexec_fn=die_with_parent) as client:
            try:
                check(all(client.stdout.readline() for _ in range(steps)), "the model has ended early")
                yield
            finally:
                client.kill()
        check(client.returncode in (-signal.SIGKILL, 3), "the model has found a difference")

    def save(self):
        """The present expectation, to go with a snapshot or a backup."""
        return read(self.expected)

    def restore(self, saved):
        write(self.expected, saved)


class Clients:
    """Clients that commit to one database, and what was acknowledged to them: two at MNT, or one on each of MEMBERS."""

    def __init__(self, store, mnt, members=()):
        self.mnt = mnt
        self.members = dict(zip("abcdefg", members))
        self.logs = {name: os.path.join(store.base, f"acknowledged-{name}") for name in self.members or "ab"}
        self.errors = os.path.join(store.base, "errors")
        self.running = {}
        python("""
import sys
from proto_db import ObjectSpace
from protofs import Storage
space = ObjectSpace(Storage(sys.argv[1]))
database = space.new_database("db")
first = database.new_transaction()
first.set_root_object("items", first.new_dictionary().set_at("000000", "first"))
first.commit()
space.close()
""", mnt)

    def start(self):
        """Starts those that do not run."""
        for name, log in self.logs.items():
            if name not in self.running:
                args = [str(self.members[name]), "db", name, "reopen"] if self.members else [self.mnt, "db", name]
                with open(log, "a") as out, open(self.errors, "a") as err:
                    self.running[name] = subprocess.Popen(
                        ["/usr/bin/python3", f"{PACKAGE}/tests/commit_forever.py", *args],
                        stdout=out, stderr=err, env=ENVIRONMENT, preexec_fn=die_with_parent)

    def kill9(self):
        for client in self.running.values():
            client.kill()
            client.wait()
        self.running = {}

    def acknowledged(self):
        """All that was, by each client. A last line that a kill has cut was no acknowledgement."""
        found = {}
        for name, log in self.logs.items():
            with open(log) as file:
                found[name] = [line.rstrip("\n") for line in file if line.endswith("\n")]
        return found

    def wait_for_commits(self, count):
        """COUNT more commits of each client."""
        before = {name: len(lines) for name, lines in self.acknowledged().items()}

        def done():
            for name, client in self.running.items():
                check(client.poll() is None, f"client {name} ended: {read_text(self.errors)[-2000:]}")
            return all(len(lines) >= before[name] + count for name, lines in self.acknowledged().items())
        try:
            wait_for(done, f"{count} more commits", timeout=PATIENCE)
        except Failure as failure:
            made = {name: len(lines) - before[name] for name, lines in self.acknowledged().items()}
            raise Failure(f"{failure}; they made {made}, and said: {read_text(self.errors)[-1000:]}") from None

    def check(self):
        """Every acknowledged commit is there, read by a new process."""
        wanted = [line for lines in self.acknowledged().values() for line in lines]
        there = set(names("ls", "-l", self.mnt, "db/items").out.replace('"', "").splitlines())
        lost = [line for line in wanted if "{0:<24} {2}".format(*line.partition("=")) not in there]
        check_eq(lost, [], f"lost of {len(wanted)} acknowledged commits")
        return len(wanted)
