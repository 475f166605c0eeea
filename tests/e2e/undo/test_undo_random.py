"""Two programs make random changes in turns. Undoing one gives the result of the other alone, or changes nothing."""
import collections
import copy
import json
import os
import random
import subprocess
import sys

import pytest

from lib import LONG, SEED, Store, check, check_eq, write
from revert_lib import Tester, describe

NAMES = "abcde"
ROUNDS = 300 if LONG else 60
CONFLICT = 8
PROGRAM = """
import os, sys
def put(path, mode, data):
    with open(path, mode) as file:
        file.write(data)
for line in sys.stdin:
    exec(line)
    print(flush=True)
"""


class Dependent(Exception):
    """A change needs something that only the other program has done."""


class Model:
    """Changes name their files by number, so that a change follows a file that the other program has moved."""

    def __init__(self):
        self.files = {0: {"mode": 0o755, "names": {}, "xattr": None}}

    def walk(self, number=0, path=""):
        for name, child in sorted(self.files[number].get("names", {}).items()):
            yield number, name, child, path + name
            yield from self.walk(child, f"{path}{name}/")

    def paths(self):
        return {0: "."} | {child: path for _, _, child, path in self.walk()}

    def picture(self):
        return {path: (self.files[n]["mode"], self.files[n].get("data"), self.files[n]["xattr"]) for _, _, n, path in self.walk()}

    def _names(self, directory, name, holds):
        if directory not in self.paths() or self.files[directory]["names"].get(name) != holds:
            raise Dependent
        return self.files[directory]["names"]

    def apply(self, kind, number, *args):
        if kind == "make":
            directory, name, data = args
            self._names(directory, name, None)[name] = number
            self.files[number] = {"mode": 0o755, "names": {}} if data is None else {"mode": 0o644, "data": data}
            self.files[number]["xattr"] = None
            return
        if number not in self.paths():
            raise Dependent
        file = self.files[number]
        if kind == "remove":
            if file.get("names"):
                raise Dependent
            del self._names(*args, number)[args[1]]
        elif kind == "link":
            self._names(*args, None)[args[1]] = number
        elif kind == "move":
            old, new = self._names(*args[:2], number), self._names(*args[2:])
            if args[2] in {number, *(child for _, _, child, _ in self.walk(number))}:
                raise Dependent
            del old[args[1]]
            new[args[3]] = number
        elif kind in ("mode", "xattr"):
            file[kind] = args[0]
        else:
            file["data"] = {"w": args[0], "a": file["data"] + args[0], "r+": args[0] + file["data"][len(args[0]):]}[kind]


def draw(rng, model, serial):
    """Returns a change that is possible now, and the code that makes it."""
    paths, entries = model.paths(), list(model.walk())
    target = rng.choice([number for number in paths if "names" in model.files[number]])
    name, data = rng.choice(NAMES), f"<{serial}>" * rng.choice([1, 1, 2000])
    new, there = f"{paths[target]}/{name}", model.files[target]["names"].get(name)
    kind = rng.choice(["make", "make", "remove", "remove", "move", "move", "link", "mode", "xattr", "w", "a", "r+"]) if entries else "make"
    if kind == "make":
        data = rng.choice([data, data, None])
        code = f"os.mkdir({new!r})" if data is None else f"put({new!r}, 'x', {data!r})"
        return there is None and (("make", serial, target, name, data), code)
    directory, old_name, number, path = rng.choice(entries)
    file = model.files[number]
    if kind == "remove":
        return not file.get("names") and ((kind, number, directory, old_name), f"os.{'unlink' if 'data' in file else 'rmdir'}({path!r})")
    if kind == "move":
        fits = there is None or (there != number and "data" in file and "data" in model.files[there])
        is_loop = f"{paths[target]}/".startswith(f"{path}/")
        return fits and not is_loop and ((kind, number, directory, old_name, target, name, there), f"os.rename({path!r}, {new!r})")
    if kind == "mode":
        mode = rng.choice([0o700, 0o750, 0o751, 0o711, 0o775])
        return mode != file["mode"] and ((kind, number, mode), f"os.chmod({path!r}, {mode})")
    if kind == "xattr":
        return (kind, number, b"%d" % serial), f"os.setxattr({path!r}, 'user.x', b'{serial}')"
    if kind == "link":
        return "data" in file and there is None and ((kind, number, target, name), f"os.link({path!r}, {new!r})")
    return "data" in file and ((kind, number, data), f"put({path!r}, {kind!r}, {data!r})")


def picture(top):
    return {name[1:]: (file.mode & 0o777, file.contents and file.contents.decode(), file.xattrs.get("user.x"))
            for name, file in describe(top).items() if name}


def play(rng, top):
    """Returns the first program's pid, and the model of the second alone, or None if that is not defined."""
    model, alone, serial = Model(), None, 0
    programs = [subprocess.Popen([sys.executable, "-S", "-c", PROGRAM], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, cwd=top,
                                 umask=0o022) for _ in range(3)]
    turns = [2] * 14 + [0] + [rng.choice([0, 0, 1]) for _ in range(rng.choice([1, 3, 8]))]
    for index, who in enumerate(turns):
        alone = copy.deepcopy(model) if index == 14 else alone
        while not (drawn := draw(rng, model, serial := serial + 1)):
            pass
        model.apply(*drawn[0])
        print(drawn[1], file=programs[who].stdin, flush=True)
        check_eq(programs[who].stdout.readline(), "\n", drawn[1])
        print(who, drawn[1][:100])
        try:
            if who == 1 and alone:
                alone.apply(*drawn[0])
        except Dependent:
            alone = None
    for program in programs:
        program.communicate()
    check_eq(picture(top), model.picture(), "the files after both programs")
    return programs[0].pid, alone


def steps_by_pid(tester, cursor):
    lines = map(json.loads, tester.protofs("log", "--after", cursor, "--json").out.splitlines())
    steps = collections.defaultdict(set)
    for line in lines:
        steps[line.get("pid")].add(line.get("step"))
    return {pid: ",".join(map(str, sorted(numbers))) for pid, numbers in steps.items()}


def judge(top, before, alone, done):
    """Returns what has happened."""
    after, plan = picture(top), json.loads(done.out)
    if done.code == CONFLICT:
        check_eq(after, before, "the files after a conflict")
        return "refused"
    if alone is None:
        return "dependent"
    if any(change["action"] == "keep" for change in plan["changes"]):
        after = {path: facts for path, facts in after.items() if path in alone.picture()}
    check_eq(after, alone.picture(), f"the files after {done.err}")
    return "undone"


def test_a_directory_does_not_return_with_the_attributes_of_its_successor():
    with Store() as store, store.mount() as mnt:
        tester = Tester(mnt)
        os.mkdir(mnt / "d", 0o700)
        os.setxattr(mnt / "d", "user.x", b"old")
        cursor = json.loads(tester.protofs("log", "--after", "now", "--json").out.splitlines()[-1])["cursor"]
        with subprocess.Popen([sys.executable, "-c", "import os; os.rename('d', 'e'); os.rmdir('e')"], cwd=mnt) as mistake:
            pass
        os.mkdir(mnt / "e", 0o755)
        os.rmdir(mnt / "e")
        tester.protofs("undo", steps_by_pid(tester, cursor)[mistake.pid], "--yes")
        check_eq((os.stat(mnt / "d").st_mode & 0o777, os.getxattr(mnt / "d", "user.x")), (0o700, b"old"), "the directory")


@pytest.mark.parametrize("is_killed", [False, True], ids=["whole", "killed"])
def test_undoing_one_of_two_programs(is_killed):
    rng, outcomes = random.Random(SEED + is_killed), collections.Counter()
    with Store() as store, store.mount() as mnt:
        tester = Tester(mnt)
        write(mnt / "first", b"")
        cursor = json.loads(tester.protofs("log", "--after", "now", "--json").out.splitlines()[-1])["cursor"]
        rounds = []
        for number in range(ROUNDS):
            os.mkdir(mnt / str(number))
            print("round", number)
            rounds.append((mnt / str(number), *play(rng, mnt / str(number))))
        steps = steps_by_pid(tester, cursor)
        for top, pid, alone in rounds:
            print("undoing", top)
            before, command = picture(top), ("undo", steps[pid], "--yes", "--remove", "--json")
            if is_killed and tester.protofs(*command, "--dry-run", ok=(0, CONFLICT)).code == 0:
                call = rng.choice(["renameat2", "renameat2", "unlinkat", "mkdirat", "copy_file_range", "chmod", "ftruncate"])
                tester.kill_at((call, rng.choice([1, 1, 2, 3])), *command)
            outcomes[judge(top, before, alone, tester.protofs(*command, ok=(0, CONFLICT)))] += 1
            after = picture(top)
            tester.protofs(*command, ok=(0, CONFLICT))
            check_eq(picture(top), after, "the files after a second undo")
    check(outcomes["undone"] > ROUNDS / 3 and outcomes["refused"] > 0, f"too few rounds have shown something: {outcomes}")
