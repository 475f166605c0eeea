"""Random changes, and reverts to random states: as root, as the owner of a mount, and as another user.

It checks the invariants of admin/history/revert.h, also after a kill at a system call that changes a file: at a sample of them,
or with PROTOFS_TEST_LONG at each.
"""
import contextlib
import json
import os
import stat
import struct
import sys

import pytest

import lib
from lib import Store, acl, need, rng, run
from revert_lib import ACCESS, DEFAULT, Tester, describe, timeless
from wall_clock import WallClock

ROUNDS = int(os.environ.get("ROUNDS", 12 if lib.LONG else 6))
STRANGERS = [(4001, 4001), (4002, 4000), (4003, 65534), (4004, 0)]  # uid and gid
TOP = "top"
DATABASE = """import os, sqlite3, sys
db = sqlite3.connect(sys.argv[1], isolation_level=None)
db.executescript(f"pragma journal_mode={sys.argv[2]}; create table if not exists t(v); insert into t values (randomblob(9000))")
os._exit(0)"""


class Model:
    def __init__(self, tester, clock):
        self.tester, self.mnt, self.clock = tester, tester.mnt, clock
        self.is_root = tester.uid is None and os.geteuid() == 0
        self.states = {}
        tester.shell(f"mkdir {TOP} outside")

    def describe(self):
        return describe(self.mnt / TOP, omit=r"^\.protofs|\.before-revert-")

    def save(self):
        name = f"state-{len(self.states)}"
        os.mkdir(self.mnt / f".protofs/snap/{name}")
        self.states[name] = self.describe()
        return name

    # ---- Changes ---------------------------------------------------------------------------------

    @staticmethod
    def path():
        return "/".join([TOP, *rng.choices("abc", k=rng.choice([1, 1, 2, 2, 3]))])

    def command(self):
        path, other, number = self.path(), self.path(), lib.next_number()
        users = [(uid, rng.randrange(8)) for uid, _ in STRANGERS if rng.random() < 0.5] or [(4001, 5)]
        entries = acl(7, *(rng.randrange(8) for _ in range(3)), users).hex()
        database = f"{os.path.dirname(path)}/db"
        return rng.choice([
            *[f"mkdir -p {path}", f"echo {number} >{path}", f"ln -fT {path} {other}"] * 2,
            f"echo {number} >>{path}", f"seq {number} 9000 >{path}", f"truncate -s {number * 997} {path}",
            f"rm -rf {path}", f"mv -T {path} {other}", f"ln -sT /nowhere/{number} {path}", f"cp -aT {path} {other}",
            f"ln -T {path} outside/{number}",
            f"chmod {rng.choice('57')}{rng.randrange(8)}{rng.randrange(8)} {rng.choice([path, os.path.dirname(path)])}",
            f"setfattr -n {rng.choice([ACCESS, DEFAULT])} -v 0x{entries} {rng.choice([path, os.path.dirname(path)])}",
            f"setfattr -x {rng.choice([ACCESS, DEFAULT, 'user.a'])} {path}", f"setfattr -n user.a -v {number} {path}",
            f"'{sys.executable}' -c '{DATABASE}' {database} {rng.choice(['wal', 'persist'])}",
            "chown -h %d:%d %s" % (*rng.choice(STRANGERS), path) if self.is_root else f"touch -hc {path}"])

    def change(self, count):
        """Many of the commands are invalid, and fail."""
        if self.clock and rng.random() < 0.3:
            self.clock.set(rng.choice([0, -1, 1]) * rng.randrange(400 * 86400))
        self.tester.shell("\n".join(f"{{ {self.command()}; }} 2>/dev/null || true" for _ in range(count)))

    # ---- Reverts ---------------------------------------------------------------------------------

    def revert(self, *args):
        return json.loads(self.tester.protofs("revert", "--json", *args).out)

    def check_revert(self, name):
        self.revert(TOP, "--snapshot", name)
        assert timeless(self.describe()) == timeless(self.states[name])
        assert self.revert(TOP, "--snapshot", name)["changes"] == []

    def check_partial_revert(self, name):
        before, past = self.describe(), self.states[name]
        paths = rng.sample(sorted(past), min(len(past), 2))
        done = self.tester.protofs("revert", *(TOP + path for path in paths), "--snapshot", name, ok=(0, 1))
        after = self.describe()
        if done.code:
            assert "no longer a directory" in done.err and after == before
            return
        for path in {*past, *after}:
            if any(f"{path}/".startswith(f"{named}/") for named in paths):
                assert after[path]._replace(names=None, mtime=None) == past[path]._replace(names=None, mtime=None)
        for path in before:
            if not any(f"{path}/".startswith(f"{named}/") or "/db" in path for named in paths):
                assert after[path][:4] == before[path][:4] and after[path].contents == before[path].contents or "links change" in done.err

    def check_missing(self, name):
        before = self.describe()
        self.revert(TOP, "--snapshot", name, "--missing")
        after = self.describe()
        assert all(after[path]._replace(names=None) == file._replace(names=None) for path, file in before.items() if "/db-" not in path)
        assert all(path in after for path in self.states[name] if path.count("/") == 1 and "/db-" not in path)

    def check_obstacle(self, name):
        before = self.describe()
        with open(self.mnt / f"{TOP}/in-use", "w"):
            os.chown(self.mnt / f"{TOP}/in-use", -1 if self.tester.uid is None else self.tester.uid, -1)
            assert "open for writing" in self.tester.protofs("revert", TOP, "--snapshot", name, ok=1).err
        os.unlink(self.mnt / f"{TOP}/in-use")
        assert self.describe() == before

    def check_kills(self, present, past):
        before, wanted = self.states[present], self.states[past]
        arguments = "revert", TOP, "--snapshot", past
        calls = list(self.tester.calls(*arguments))
        for call in calls if lib.LONG else lib.sample(calls, 12, "kills"):
            self.reset(present)
            self.tester.kill_at(call, *arguments)
            if rng.random() < 0.1:
                self.mnt.kill9()
                self.mnt.start()
            now = self.describe()
            for path, user in ((path, user) for path in now for user in STRANGERS):
                assert not access(now, path, user) & ~access(before, path, user) & ~access(wanted, path, user), (call, path, user)
            assert now == before or contents(before) <= self.contents_kept(), call
            self.check_revert(past)
            assert not [name for name in os.listdir(self.mnt / TOP) if name.startswith(".protofs")], call

    def reset(self, name):
        """Afterwards, only the present has its files."""
        run([lib.PROTOFS, "revert", TOP, "--snapshot", name, "--discard"], cwd=self.mnt)
        for snapshot in set(os.listdir(self.mnt / ".protofs/snap")) - set(self.states):
            os.rmdir(self.mnt / f".protofs/snap/{snapshot}")

    def contents_kept(self):
        saved = set(os.listdir(self.mnt / ".protofs/snap")) - set(self.states)
        return set().union(*(contents(describe(self.mnt / top)) for top in [TOP, *(f".protofs/snap/{name}/{TOP}" for name in saved)]))


def contents(files):
    return {file.contents for file in files.values()}


def permissions(file, user):
    uid, gid = user
    if uid == file.uid:
        return 7  # an owner can change the mode
    entries = list(struct.iter_unpack("<HHI", file.xattrs.get(ACCESS, bytes(4))[4:]))
    mask = file.mode >> 3 & 7
    named = [may & mask for tag, may, who in entries if (tag, who) == (2, uid) and mask]
    group = [may & mask for tag, may, _ in entries if tag == 4] or [mask]
    return named[0] if named else group[0] if gid == file.gid else file.mode & 7


def access(files, path, user):
    if path not in files or stat.S_ISLNK(files[path].mode):
        return 0
    parents = [path[:at] for at, letter in enumerate(path) if letter == "/"]
    return permissions(files[path], user) if all(permissions(files[parent], user) & 1 for parent in parents) else 0


@pytest.fixture(params=[pytest.param("root", marks=pytest.mark.root("to revert as root")), "owner",
                        pytest.param("guest", marks=pytest.mark.root("to act as another user"))])
def role(request):
    return request.param


@contextlib.contextmanager
def model_of(role, *init_args, clock=None):
    daemon = {"env": clock.env} if clock else {}
    with contextlib.ExitStack() as stack:
        if role == "root":
            tester = Tester(stack.enter_context(stack.enter_context(Store(*init_args)).mount(**daemon)))
        else:
            tester = stack.enter_context((Tester.ordinary if role == "owner" else Tester.guest)(*init_args, **daemon))
        if role == "guest":
            os.chmod(tester.mnt, 0o777)
        yield Model(tester, clock)


def test_any_state_returns(role, tmp_path):
    with model_of(role, clock=None if lib.SANITIZED else WallClock(f"{tmp_path}/clock")) as model:
        model.change(60)
        for _ in range(ROUNDS):
            model.save()
            model.change(rng.randrange(1, 30))
            model.tester.shell(f"chmod u+w {TOP}")
            name = rng.choice(list(model.states))
            rng.choice([model.check_partial_revert, model.check_missing, model.check_obstacle])(name)
            if rng.random() < 0.7:
                model.check_revert(name)


def test_a_kill_loses_nothing_and_opens_nothing(role):
    need("strace")
    with model_of(role, "--undo=no") as model:  # it counts the snapshots of revert
        model.change(50)
        past = model.save()
        model.change(25)
        model.check_kills(model.save(), past)
