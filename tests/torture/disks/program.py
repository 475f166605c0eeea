"""
Fails the Nth disk call of the whole program. Each subcommand succeeds or reports the cause, and acknowledged data
survives.
"""
import copy
import json
import os
import random
import re
import tempfile
import time

from disks.failcalls import KINDS, FailCalls, modes
from disks.work import Work
from lib import (PROTOFS, Failure, MountFailed, Pointer, Store, check, check_eq, check_in, flip, protofs, put, read,
                 run, write)

GEOMETRY = ("--block-size", "64K")
STEPS = 14


class Trial:
    """One fault in one subcommand."""

    def __init__(self, verb, kind, nth, mode):
        self.verb, self.kind, self.nth, self.mode = verb, kind, nth, mode

    def __str__(self):
        return f"{self.verb}: {self.kind} number {self.nth}, {self.mode[0]}"


# ---- What a subcommand needs, and what must hold after it ----------------------------------------


class Sample:
    """A store whose daemon was killed, with the record of acknowledged writes, a backup and a bucket."""

    def __init__(self, base, random):
        self.dir = f"{base}/sample"
        self.work = Work(random)
        bucket = f"{base}/bucket"
        with Store(init=False, at=self.dir) as store:
            protofs("init", self.dir, *GEOMETRY)
            mnt = store.mount().start()
            for _ in range(24):
                self.work.step(mnt)
            self.work.append(mnt)
            self.work.publish(mnt)
            mnt.kill9()
            self.backup = f"{base}/backup"
            self.stopped = f"{base}/stopped"
            run(["cp", "-a", "--sparse=always", self.dir, self.stopped])
            protofs("backup", self.stopped, self.backup)
            self.url = f"file://{bucket}"
            clouded = f"{base}/clouded"
            run(["cp", "-a", "--sparse=always", self.stopped, clouded])
            with Store(init=False, at=clouded) as other:
                mnt = other.mount(f"cloud={self.url}", "upload_interval=100ms").start()
                write(mnt / ".ctl/flush", b"1", flags=os.O_WRONLY)
                mnt.umount()
        check_eq(self.work.errors, 0, "errors on a disk that is well")

    def copy(self, base):
        path = f"{base}/store"
        run(["cp", "-a", "--sparse=always", self.dir, path])
        return path

    def check(self, path, *options, deep=True, read_only=False, history=True):
        """Checks that the store at PATH has all acknowledged data."""
        work = copy.deepcopy(self.work)  # trials must not affect each other
        with Store(init=False, at=path) as store:
            mnt = store.mount(*options)
            try:
                mnt.start()
                if read_only:
                    for pointer, content in work.atoms.items():
                        check_eq(read(mnt / f"atoms/{pointer}"), content, f"atom {pointer}")
                else:
                    work.check(mnt, history)
                mnt.umount()
            finally:
                mnt.abandon()
            if deep:
                store.fsck("--deep")


def message_of(done):
    """A subcommand that fails must exit with 1 and print a message."""
    if done.code != 0:
        check_eq(done.code, 1, f"the exit code ({done.err})")
        check(re.search(rb"\w{3}", done.err if isinstance(done.err, bytes) else done.err.encode()), "no error message")
    return done


class Subcommands:
    """Each is called with the directory of the trial and the environment, and returns a function that checks what is left."""

    def __init__(self, sample):
        self.sample = sample

    def init(self, base, run_command):
        path = f"{base}/store"
        done = run_command("init", path, *GEOMETRY)

        def judge():
            if done.code == 1:
                again = protofs("init", path, *GEOMETRY, ok=(0, 1))
                check(again.code == 0 or "store" in again.err, f"init again: {again.err}")
            check_eq(protofs("cat", path, str(put(path, b"x")), text=False).out, b"x", "an atom of the new store")
            protofs("fsck", path, "--deep")

        return judge

    def fsck(self, base, run_command):
        path = self.sample.copy(base)
        run_command("fsck", path, "--deep")
        return lambda: self.sample.check(path)

    def repair(self, base, run_command):
        """One superblock copy is corrupt and the root log has lost a record. A repeated repair fixes both."""
        path = self.sample.copy(base)
        flip(f"{path}/superblock", 5000)
        run_command("fsck", path, "--deep", "--repair")

        def judge():
            protofs("fsck", path, "--repair")
            self.sample.check(path)

        return judge

    def put(self, base, run_command):
        path = self.sample.copy(base)
        write(f"{base}/content", b"content" * 3000)
        done = run_command("put", path, f"{base}/content")

        def judge():
            if done.code == 0:
                check_eq(protofs("cat", path, done.out.strip(), text=False).out, b"content" * 3000, "what was put")
            self.sample.check(path)

        return judge

    def cat(self, base, run_command):
        path = self.sample.copy(base)
        pointer, content = next(iter(self.sample.work.atoms.items()))
        done = run_command("cat", path, str(pointer), text=False)
        if done.code == 0:
            check_eq(done.out, content, "what cat printed")
        return lambda: self.sample.check(path)

    def root_set(self, base, run_command):
        path = self.sample.copy(base)
        pointer = next(iter(self.sample.work.atoms))
        done = run_command("root", path, "set", str(pointer))

        def judge():
            shown = json.loads(protofs("root", path, "show", "--json").out)
            now = Pointer(shown["transaction_id"], shown["offset"])
            check(done.code == 1 or now == pointer, f"root set has done it, and root show says {shown}")

        return judge

    def prune(self, base, run_command):
        path = self.sample.copy(base)
        done = run_command("prune", path, "--keep-roots", "1", "--yes")
        newest = max(self.sample.work.roots)

        def judge():
            first = [r["seq"] for r in json.loads(protofs("root", path, "log", "--json").out)]
            check(newest in first, f"the newest root, {newest}, is not among {first}")
            check(done.code == 1 or first == [newest], f"prune is done, and {first} are there")
            protofs("fsck", path, "--deep")

        return judge

    def backup(self, base, run_command):
        path, to = self.sample.copy(base), f"{base}/backup"
        done = run_command("backup", path, to)

        def judge():
            if done.code == 1:
                protofs("backup", path, to)  # resumes the interrupted backup
            protofs("restore", to, f"{base}/restored")
            self.sample.check(f"{base}/restored", history=False)
            self.sample.check(path)

        return judge

    def restore(self, base, run_command):
        path = f"{base}/store"
        done = run_command("restore", self.sample.backup, path)

        def judge():
            if done.code == 1:
                protofs("restore", self.sample.backup, path)
            self.sample.check(path, history=False)

        return judge

    def clone(self, base, run_command):
        path = f"{base}/store"
        done = run_command("clone", self.sample.url, path, "--full")

        def judge():
            if done.code == 1:
                run(["rm", "-rf", path])
                protofs("clone", self.sample.url, path)
            self.sample.check(path, deep=False, read_only=True)

        return judge


VERBS = ("init", "fsck", "repair", "put", "cat", "root_set", "prune", "backup", "restore", "clone")


class Program:
    def __init__(self, report, base):
        self.report, self.base = report, base
        self.sample = Sample(base, random.Random(report.seed))
        self.verbs = Subcommands(self.sample)
        self.calls = {}  # subcommand -> call counts of a run without faults

    def count(self, verb):
        if verb not in self.calls:
            self.calls[verb] = self.run_command(Trial(verb, None, 0, ("no fault", 0, 0)))
        return self.calls[verb]

    def run_command(self, trial):
        """Runs the subcommand and checks the result. Returns the calls that it made."""
        with tempfile.TemporaryDirectory(dir=self.base) as base:
            faults = FailCalls(self.base, base)

            def run_one(*args, text=True):
                if trial.kind:
                    faults.fail(trial.kind, trial.nth, *trial.mode[1:])
                done = run([PROTOFS, *args], ok=None, env={**os.environ, **faults.env}, text=text)
                faults.heal()
                return message_of(done)

            try:
                getattr(self.verbs, trial.verb)(base, run_one)()
            except Failure as failure:
                self.report.fail(f"{trial} (seed {self.report.seed}): {failure}\n  failed calls:\n{faults.log()}")
            finally:
                counts, failed = faults.counts(), faults.failed()
                faults.forget()
        if trial.kind:
            self.report.tried("subcommands on a failing disk")
            self.report.injected(f"program: {trial.kind} fails", failed)
        return counts

    def trials(self, verb):
        counts = self.count(verb)
        return [Trial(verb, kind, nth, mode) for kind in KINDS for nth in range(1, counts[kind] + 1)
                for mode in modes(kind)]


# ---- A mounted store -----------------------------------------------------------------------------


class Mounted:
    """Fails one call of a mounted store, or all calls from one on. Then restarts the daemon and verifies the data."""

    def __init__(self, report, base):
        self.report, self.base = report, base
        self.calls = None

    def count(self):
        if self.calls is None:
            self.calls = self.session(Trial("mount", None, 0, ("no fault", 0, 0)))
        return self.calls

    def session(self, trial):
        number = self.report.random.getrandbits(32)
        with tempfile.TemporaryDirectory(dir=self.base) as base, Store(*GEOMETRY, base=base) as store:
            faults = FailCalls(self.base, store.dir)
            try:
                self.run_session(trial, store, faults, random.Random(number))
            except Failure as failure:
                self.report.fail(f"{trial} (seed {self.report.seed}, session {number}): {failure}\n  failed calls:\n"
                                 f"{faults.log()}")
            counts, failed = faults.counts(), faults.failed()
            faults.forget()
        if trial.kind:
            self.report.tried("mounted sessions on a disk that fails")
            self.report.injected(f"mount: {trial.kind} fails", failed)
        return counts

    def run_session(self, trial, store, faults, random):
        work = Work(random)
        mnt = store.mount(env=faults.env)
        try:
            self.live(trial, mnt, faults, work)
            faults.heal()
            mnt.daemon_args = {}
            mnt.start()
            work.check(mnt)
            for _ in range(3):
                work.step(mnt)
            mnt.umount()
            store.fsck("--deep")
            mnt.start()
            work.check(mnt)
            mnt.umount()
        finally:
            mnt.abandon()

    @staticmethod
    def live(trial, mnt, faults, work):
        if trial.kind:
            faults.fail(trial.kind, trial.nth, *trial.mode[1:])
        try:
            mnt.start()
        except MountFailed as failed:
            check(failed.code == 1 and failed.output.strip(), f"the mount failed: {failed.code}, {failed.output!r}")
            return
        for _ in range(STEPS):
            work.step(mnt)
            check(mnt.daemon.alive(), f"the daemon is gone: {mnt.tail()}")
        if work.random.random() < 0.5:
            mnt.kill9()
            return
        mnt.umount(code=None)
        check_in(mnt.stopped_with, (0, 1), "the exit code of the daemon")
        if mnt.stopped_with == 0:
            work.acknowledge_all()

    def trials(self):
        counts = self.count()
        return [Trial("mount", kind, nth, mode) for kind in KINDS for nth in range(1, counts[kind] + 1)
                for mode in modes(kind)]


def sample(random, trials, count):
    """Picks COUNT trials, evenly by kind of call, since there are many writes and few renames."""
    by_kind = {}
    for trial in trials:
        by_kind.setdefault(trial.kind, []).append(trial)
    return [random.choice(by_kind[random.choice(list(by_kind))]) for _ in range(count)] if by_kind else []


def program_fails(report, base, seconds):
    """The short form runs a sample. The long form runs each trial once, in random order, for SECONDS."""
    end = time.monotonic() + seconds
    program, mounted = Program(report, base), Mounted(report, base)
    if report.short:
        for verb in report.random.sample(VERBS, 5):
            for trial in sample(report.random, program.trials(verb), 2):
                program.run_command(trial)
        for trial in sample(report.random, mounted.trials(), 8):
            mounted.session(trial)
        return
    trials = [t for verb in VERBS for t in program.trials(verb)] + mounted.trials()
    report.random.shuffle(trials)
    for number, trial in enumerate(trials):
        if time.monotonic() > end:
            report.note(f"program: {number} of {len(trials)} (subcommand, call, N, way to fail) were tried")
            return
        mounted.session(trial) if trial.verb == "mount" else program.run_command(trial)
    report.note(f"program: all {len(trials)} (subcommand, call, N, way to fail) were tried")
