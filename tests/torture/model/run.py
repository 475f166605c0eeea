"""Runs one history on a new store, and checks it against the reference model."""
import contextlib
import errno
import json
import multiprocessing
import os
import stat as stat_module
import subprocess
import time

import lib
import model.ops
import model.rules
import model.state
from model.ops import NAMES, UUIDS
from model.state import Mismatch, Observation, Result, State, brief
from model.work import Worker

fork = multiprocessing.get_context("fork")

STATES_MAX = 3000  # candidate states tracked at once
SEARCH_MAX = 60_000  # of one round
CHANGES = {"open", "write", "pwrite", "mmap", "ftruncate", "truncate", "chmod", "utime", "close"}
LOOKS = {"read", "pread", "get", "stat", "fstat"}


class Failed(Exception):
    """The history contradicts the model. The message says where, and ROUND is the failing round, if any."""

    def __init__(self, text, number=None):
        super().__init__(text)
        self.round = number


class TooMany(Exception):
    """There are too many interleavings to track, so the history is inconclusive."""


class Workers:
    def __init__(self, count, mnt):
        self.processes, self.pipes = [], []
        for me in range(count):
            mine, theirs = fork.Pipe()
            process = fork.Process(target=self.body, args=(me, mnt, mine, theirs), daemon=True)
            process.start()
            theirs.close()
            self.processes.append(process)
            self.pipes.append(mine)

    @staticmethod
    def body(me, mnt, mine, theirs):
        mine.close()
        Worker(me, mnt, lib.xxh3).run(theirs)

    def receive(self, me):
        if not self.pipes[me].poll(60):
            raise Failed(f"process {me} hangs: no answer in 60 s")
        try:
            return self.pipes[me].recv()
        except EOFError:
            raise Failed(f"process {me} died") from None

    def close_all(self):
        for pipe in self.pipes:
            pipe.send("close")
        for me in range(len(self.pipes)):
            self.receive(me)

    def end(self):
        for pipe in self.pipes:
            pipe.close()
        for process in self.processes:
            process.join(5)
            if process.is_alive():
                process.kill()
                process.join()


class Run:
    """One history. COUNT(kind, what, n) is called for everything that was done."""

    def __init__(self, history, count, base=None):
        self.history = history
        self.count = count
        self.base = base
        self.states = [State(history["options"])]
        self.mnt = self.workers = None
        self.trail = []
        self.where = None  # the round

    def go(self):
        processes = 1 + max([op[1] for op in self.history["operations"]] + [0])
        with lib.Store("--block-size", self.history["block_size"], base=self.base) as store:
            self.mnt = store.mount("undo=no", *self.history["options"])  # the reference has no snapshots, which keep segments
            self.workers = Workers(processes, self.mnt.path)
            try:
                self.mnt.start()
                self.rounds()
                self.end(store)
            except (Mismatch, lib.Failure, OSError) as problem:
                raise Failed(f"{self.place()}: {problem}", self.where) from None
            finally:
                self.workers_end()
                self.mnt.abandon()

    def workers_end(self):
        if self.mnt.daemon is not None and self.mnt.daemon.alive():
            with contextlib.suppress(Failed):
                self.workers.close_all()
        self.workers.end()

    def place(self):
        return "at its end" if self.where is None else f"round {self.where}"

    def end(self, store):
        self.where = None
        self.remount(start=False)
        store.fsck("--deep")
        self.count("tried", "fsck --deep at the end of a history")

    def rounds(self):
        number, operations, rounds = None, [], []
        for index, op in enumerate(self.history["operations"]):
            if op[0] != number:
                number, operations = op[0], []
                rounds.append(operations)
            operations.append((index, op[1], op[2], op[3:]))
        for operations in rounds:
            self.where = self.history["operations"][operations[0][0]][0]
            self.one_round(operations)

    # ---- One round ----

    def one_round(self, operations):
        own = [op for op in operations if op[1] < 0 and op[2] != "kill at"]
        for index, _, kind, args in own:
            self.count("tried", f"operation: {kind}")
            self.do_own(index, kind, args)
        rest = [op for op in operations if op[1] >= 0]
        kill = [op[3][0] for op in operations if op[2] == "kill at"]
        if rest:
            self.by_workers(rest, kill[0] if kill else None)
        elif kill:
            self.kill([])

    def by_workers(self, operations, kill_after):
        lists = {}
        for index, process, kind, args in operations:
            self.count("tried", f"operation: {kind}")
            lists.setdefault(process, []).append((index, kind, self.resolve(kind, args)))
        start = time.monotonic_ns() + (200_000 if len(lists) > 1 else 0)
        for process, mine in lists.items():
            self.workers.pipes[process].send((start, mine))
        if kill_after is not None:
            lib.let_time_pass(kill_after, "the kill lands anywhere")
            self.mnt.daemon.kill9()
        arguments = {index: (kind, args) for mine in lists.values() for index, kind, args in mine}
        done = {}
        for process in lists:
            done[process] = [Done(process, *one, *arguments[one[0]]) for one in self.workers.receive(process)]
        if len(lists) > 1:
            self.count("tried", "rounds of operations at the same time")
        mark_fuzzy(done)
        if kill_after is not None:
            mark_lost(done)
        self.follow(done)
        if kill_after is not None:
            self.count("injected", "kill -9 of the daemon while operations were under way")
            self.after_kill([])

    def resolve(self, kind, args):
        """Replaces descriptions of data by bytes, and frame numbers by pointers."""
        args = list(args)
        if kind in ("write", "pwrite", "mmap"):
            args[-1] = self.data(args[-1])
        elif kind in ("publish",):
            args = [pointer_text(self.pointer(*args))]
        elif kind == "link":
            args = [args[0], self.pointer(args[1], args[2])]
        elif kind in ("atom", "root set"):
            args = [self.pointer(*args)]
        elif kind in ("in", "put"):
            args[:2] = [model.ops.bytes_of(args[0], args[1])]
        return args

    def data(self, described):
        what, *more = described
        if what == "d":
            return model.ops.bytes_of(*more)
        if what == "f":
            tag, size, begin, end = more
            return lib.frame(model.ops.bytes_of(tag, size))[begin:end]
        return pointer_text(self.pointer(*more))

    def pointer(self, segment, n):
        """Returns the pointer of the Nth newest frame, or the segment's end if it has too few frames."""
        held = self.states[0].segments.get(UUIDS[segment])
        frames, end = model.state.frames_of(held.content) if held else ([], 0)
        return UUIDS[segment], frames[-1 - n][0] if n < len(frames) else end

    # ---- Following ----

    def follow(self, done):
        """All states that explain what was DONE (process -> list of Done)."""
        begin = {state.key(): state for state in self.states}
        if len(done) == 1:
            for one in next(iter(done.values())):
                begin = self.step_all(begin, one)
        else:
            begin = Orders(done, begin).search()
            self.count("tried", "states that explain a round of operations at the same time", len(begin))
        self.states = list(begin.values())
        if len(self.states) > STATES_MAX:
            raise TooMany

    def step_all(self, begin, one):
        found, problem = {}, None
        for state in begin.values():
            try:
                for new in step(state, one):
                    found[new.key()] = new
            except Mismatch as mismatch:
                problem = problem or mismatch
        if not found:
            raise Mismatch(f"{one.text()}: {problem}")
        self.count("tried", "results compared")
        return found

    # ---- What the process that runs the history does ----

    def do_own(self, index, kind, args):
        if kind == "look":
            self.look()
        elif kind == "remount":
            self.remount()
        elif kind == "pause":
            lib.let_time_pass(1.1, "the once-a-second work runs")
        elif kind == "kill":
            self.kill(args[0])
        else:
            args = self.resolve(kind, args)
            began = time.monotonic_ns()
            ok, value = self.program(kind, args)
            self.follow({-1: [Done(-1, index, ok, value, began, time.monotonic_ns(), kind, args)]})

    def program(self, kind, args):
        """Runs a subcommand, and returns (ok, value). A failure has no errno, so its value is 0."""
        if kind in ("sync", "seal"):
            with open(self.mnt / f".ctl/{kind}", "wb", buffering=0) as file:
                file.write(b"1")
            return True, None
        if kind == "put":
            done = lib.run([lib.PROTOFS, "put", self.mnt, "-"], input=args[0], text=False, ok=None)
            return done.code == 0, tuple(lib.Pointer.parse(done.out.decode())) if done.code == 0 else 0
        command = {"root set": lambda: ["root", self.mnt, "set", f"{args[0][0]}/{args[0][1]}"],
                   "rollback": lambda: ["root", self.mnt, "rollback", args[0]],
                   "prune": lambda: ["prune", self.mnt, f"--keep-roots={args[0]}", "--yes"]}[kind]()
        done = lib.protofs(*command, ok=(0, 1))
        return done.code == 0, 0

    def look(self):
        """Reads the whole visible state of the mount."""
        seen, at = self.observe(), time.monotonic_ns()
        looks = [("list", [], [*seen.names])]
        looks += [("get", [name], f[0]) for name, f in seen.files.items()]
        looks += [("get", [NAMES[uuid]], content) for uuid, content in seen.segments.items() if uuid in NAMES]
        looks += [("roots", [], (seen.roots, seen.current))]
        done = [Done(-1, -1, True, value, at, at, kind, args) for kind, args, value in looks]
        self.follow({-1: done})
        self.count("tried", "looks at everything")

    def remount(self, start=True):
        self.workers.close_all()
        self.mnt.umount()
        if start:
            self.mnt.start()
            self.count("tried", "clean remounts")
            self.check_restart(clean=True)

    def kill(self, interrupted):
        self.mnt.daemon.kill9()
        self.count("injected", "kill -9 of the daemon between operations")
        self.after_kill(interrupted)

    def after_kill(self, interrupted):
        """INTERRUPTED has a delay in seconds for each further mount that is killed too."""
        self.workers.close_all()
        self.mnt.clean()
        self.mnt.ended()
        for seconds in interrupted:
            self.mount_and_kill(seconds)
        self.mnt.start()
        self.check_restart(clean=False)

    def mount_and_kill(self, seconds):
        process = subprocess.Popen([lib.PROTOFS, "mount", self.mnt.store.dir, self.mnt.path, "-f"],
                                   stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                                   stderr=subprocess.DEVNULL, preexec_fn=lib.die_with_parent)
        lib.let_time_pass(seconds, "the kill lands anywhere")
        process.kill()
        process.wait()
        self.mnt.clean()
        self.count("injected", "kill -9 of the daemon while it recovers")

    def check_restart(self, clean):
        """After a restart: the observed content must match at least one candidate state."""
        seen = self.observe()
        self.count("tried", "states compared after a restart", len(self.states))
        found, problems = {}, {}
        for begin in self.states:
            for state in begin.closure():
                try:
                    new = state.left(clean, seen)
                except Mismatch as mismatch:
                    problems[str(mismatch)] = True
                    continue
                found[new.key()] = new
        if not found:
            raise Mismatch(f"after {'a clean remount' if clean else 'the kill -9'}: " + "; or ".join(problems))
        self.states = list(found.values())

    def observe(self):
        space = self.mnt / "space"
        names = [n for n in os.listdir(space) if not n.startswith(model.ops.HIDDEN)]
        files, segments, root = {}, {}, None
        for name in names:
            path = f"{space}/{name}"
            st = os.stat(path)
            lib.check(stat_module.S_ISREG(st.st_mode), f"{path} is no file")
            if name in (model.state.OPEN_ROOT, model.state.LOCK):
                continue
            content = lib.read(path)
            lib.check_eq(st.st_size, len(content), f"st_size of {path}")
            if len(name) == 36:
                segments[name] = content
                if content:  # an empty segment appears only in space/
                    lib.check_eq(lib.read(self.mnt / f"wal/{name}"), content, f"wal/{name} beside space/{name}")
            else:
                files[name] = (content, st.st_mode & 0o7777, st.st_mtime_ns)
        with contextlib.suppress(FileNotFoundError):
            root = lib.read(f"{space}/space_root")
        roots, current = Worker(-1, self.mnt.path, lib.xxh3).do_roots()
        atoms = {pointer: self.atom(pointer) for pointer in {p for s in self.states for p in s.atoms}}
        seen = Seen(files, segments, roots, root, atoms)
        seen.names, seen.current = names, current
        return seen

    def atom(self, pointer):
        try:
            return lib.read(self.mnt / f"atoms/{pointer[0]}/{pointer[1]}")
        except FileNotFoundError:
            return None


class Seen(Observation):
    """An observation with the listing of space/ and the target of roots/current."""


class Done:
    """An operation and its result."""

    def __init__(self, process, number, ok, value, began, ended, kind, args):
        self.process, self.number, self.kind, self.args = process, number, kind, args
        self.began, self.ended = began, ended
        self.lost = not ok and value == -1
        if isinstance(value, str) and not ok:
            raise Mismatch(f"process {process}, {kind} {brief(args)}: {value}")
        self.result = Result(ok, value, self.lost, False)

    def text(self):
        value = self.result.value
        shown = "lost" if self.lost else brief(value) if self.result.ok else model.state.name_of(value)
        return f"operation {self.number}, process {self.process}: {self.kind} {brief(self.args, 120)} -> {shown}"


def pointer_text(pointer):
    return json.dumps({"transaction_id": pointer[0], "offset": pointer[1]}).encode()


def step(state, one):
    if one.lost:  # it may have taken effect fully, partly or not at all
        states = [state]
        for args in [*model.rules.in_part(state, one.process, one.kind, one.args), one.args]:
            with contextlib.suppress(Mismatch):
                states += model.rules.apply(state, one.process, one.number, one.kind, args, one.result)
        return states
    return model.rules.apply(state, one.process, one.number, one.kind, one.args, one.result)


def mark_fuzzy(done):
    """
    Marks results that a race may affect. As on any Linux filesystem, a read of an auxiliary file may see part of a concurrent
    write; this does not check that both use the same file. Segments bypass the page cache.

    An open or a change by name may get EPERM if the file becomes the root just after the lookup.
    """
    every = [one for mine in done.values() for one in mine]
    for one in every:
        beside = [w for w in every if w.process != one.process and w.began < one.ended and one.began < w.ended]
        if one.kind in LOOKS and any(w.kind in CHANGES for w in beside):
            one.result = one.result._replace(fuzzy=True)
        if one.kind in ("get", "wal", "stat") and any(w.kind in ("unlink", "rename") or "over lock" in w.args for w in beside):
            one.result = one.result._replace(fuzzy=True)
        name = one.args[1] if one.kind == "open" else one.args[0] if one.kind in ("utime", "chmod", "truncate") else None
        if name and any(w.kind == "rename" and w.args[:2] == [name, "space_root"] for w in beside):
            one.result = one.result._replace(fuzzy=True)


def mark_lost(done):
    """A daemon that dies while it reads a request leaves EIO behind, and writes that were cut short."""
    for one in (one for mine in done.values() for one in mine):
        if not one.result.ok and one.result.value == errno.EIO:
            one.lost = True
            one.result = one.result._replace(lost=True)
        elif one.kind in ("write", "pwrite") and one.result.ok and 0 < one.result.value < len(one.args[-1]):
            one.args[-1] = one.args[-1][:one.result.value]


class Orders:
    """
    Searches for linearizations: orders of concurrent operations that explain their results, and respect both the order within
    each process and real time.
    """

    def __init__(self, done, begin):
        self.lists = list(done.values())
        self.begin = begin
        self.tried = 0
        self.best = (-1, None)  # the longest explained prefix, and the mismatch after it

    def search(self):
        level = {(0,) * len(self.lists): dict(self.begin)}
        total = sum(map(len, self.lists))
        for count in range(total):
            following = {}
            for places, states in level.items():
                self.advance(places, states, following, count)
            level = following
            if not level:
                raise Mismatch(f"no order explains these results:\n{self.text()}\n  closest: {self.best[1]}")
        (states,) = level.values()
        return states

    def advance(self, places, states, following, count):
        for who, place in enumerate(places):
            if place == len(self.lists[who]) or not self.may_come(places, who):
                continue
            one = self.lists[who][place]
            after = (*places[:who], place + 1, *places[who + 1:])
            into = {}
            for state in states.values():
                self.tried += 1
                if self.tried > SEARCH_MAX:
                    raise TooMany
                try:
                    for new in step(state, one):
                        into[new.key()] = new
                except Mismatch as mismatch:
                    if count > self.best[0]:
                        self.best = (count, f"{one.text()}: {mismatch}")
            if into:
                following.setdefault(after, {}).update(into)

    def may_come(self, places, who):
        began = self.lists[who][places[who]].began
        return all(place == len(mine) or mine is self.lists[who] or mine[place].ended >= began or mine[place].lost
                   for place, mine in zip(places, self.lists))

    def text(self):
        every = sorted((one for mine in self.lists for one in mine), key=lambda one: one.began)
        zero = every[0].began
        return "\n".join(f"  {(one.began - zero) / 1000:8.1f} to {(one.ended - zero) / 1000:8.1f} us  {one.text()}" for one in every)


def run_history(history, count, base=None):
    """Returns None on success, or the Failed exception. TooMany propagates."""
    try:
        Run(history, count, base).go()
    except Failed as failed:
        return failed
    except lib.MountFailed as failed:
        return Failed(str(failed))
    return None
