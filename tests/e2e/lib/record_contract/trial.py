"""Takes each step in the model and on the mounts, and compares results, errors, bytes, modes, owners and listings."""
import contextlib
import fcntl
import functools
import operator
import os
import stat
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

from lib import Daemon, Failure, check, check_eq, check_in, is_root, protofs, run, short, temporary_dir, wait_for, write

from . import copies
from .model import Kind, Model, Unspecified, picture, require
from .program import outcome
from .rigs import Program, Rig, first_program

NO_SPACE = "ENOSPC", "EDQUOT"

# $1 and $2 are paths, and $3 is a word. The first of a pair runs on the mount; the second is its equivalent for a daemon that sees pids.
SHELL_LINES: dict[str, str | tuple[str, str]] = {
    "echo": 'echo $3 > $1',
    "append": 'echo $3 >> $1',
    "empty": ': > $1',
    "group": '{ echo $3; echo to stderr >&2; /bin/echo child; echo end; } > $1',
    "in_place": 'echo $3 1<> $1',
    "cat": 'cat $1 >> $2',
    "cp": 'cp $1 $2',
    "cp_p": 'cp -p $1 $2',
    "mv": 'mv $1 $2',
    "rm": 'rm -r $1',
    "sed": 'sed -i s/1/$3/ $1',
    "sort": 'test -f $1 && sort -o $1 $1',
    "touch": 'touch $1',
    "dd": 'echo $3 | dd of=$1 bs=1 seek=3 conv=notrunc',
    "rsync": 'rsync -I -p $1 $2',
    "install": 'install -m 750 $1 $2',
    "noclobber": 'set -C; echo $3 > $1',
    "flock": 'flock $1 sh -c "echo $3 >> $1"',
    "killed": ('{ echo $3; echo to stderr >&2; kill -9 $$; } > $1', 'test -d $1 || test ! -d $(dirname $1) || kill -9 $$; false'),
    "killed_append": ('{ echo $3; kill -9 $$; } >> $1', 'echo $3 >> $1 && kill -9 $$'),
}

# They run at the top of a mount, with an empty directory as $1 and a place for a repository as $2.
TOOLS = {
    "sed": "find . -type f -print0 | xargs -0 -n1 sed -i s/1/2/",
    "find": "find . -mindepth 1 -delete",
    "rm": "shopt -s dotglob; rm -rf ./*/ ./*",
    "git": 'git init -q --bare "$2" && git --git-dir="$2" --work-tree=. clean -ffdx',
    "rsync": 'rsync -a --delete "$1/" .',
}


def check_same(got: Mapping[str, object], want: Mapping[str, object], what: str) -> None:
    differences = [f"\n    {path}: got  {short(got.get(path, 'nothing'), 160)}\n    {path}: want {short(want.get(path, 'nothing'), 160)}"
                   for path in sorted({*got, *want}) if got.get(path, "nothing") != want.get(path, "nothing")]
    check(not differences, f"{what}:{''.join(differences)}")


def sync_of(path: object) -> None:
    fd = os.open(str(path), os.O_RDONLY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


ON_DESCRIPTORS = {"write", "seek", "ftruncate", "read", "fchmod", "fsync", "lock", "unlock", "close", "dup", "fork", "sync", "snapshot"}
DEATHS = {"kill", "exit", "crash", "stop"}


class Trial:
    """A step is the name of a method do_NAME, and its arguments. Program pN runs on member N, or where it was forked."""

    def __init__(self, rig: Rig, base: Path, parent: Program) -> None:
        self.rig, self.base, self.parent = rig, base, parent
        self.members = range(len(rig.mounts))
        self.model = Model(base, sees_pids=not Daemon.apart)
        self.programs: dict[str, Program] = {}
        self.taken: list[str] = []

    def take(self, step: str) -> None:
        name, *words = step.split()
        self.taken.append(step)
        try:
            if name not in ON_DESCRIPTORS:
                self._observe(unless_alone=name in DEATHS)
            getattr(self, f"do_{name}")(*(int(word, 0) if word[0].isdigit() else word for word in words))
        except Unspecified:
            self.taken.pop()

    def _program(self, name: str) -> Program:
        if name not in self.programs:
            self.programs[name] = self.parent.fork(int(name[1:]) % len(self.members))
        return self.programs[name]

    def _require_visible(self, program: str, *paths: str) -> None:
        """The model has one tree, in which a new record has its name before other members see it."""
        growing = self.model.growing()
        require(all(growing[path].member == self._program(program).member for path in paths if path in growing))

    def _data(self, size: int) -> bytes:
        """It differs from step to step. Digits alone are valid JSON."""
        number = len(self.taken)
        return ((b"%d," if number % 2 else b"%d") % number * size)[:size]

    def _on_file(self, want: object, program: str, call: str, slot: int, *args: object) -> None:
        check_eq(self.programs[program].call(call, self.programs[program].fds[slot], *args), want, f"the outcome of {call}")

    def _on_path(self, want: object, program: str, call: str, path: str, *args: object) -> None:
        caller = self._program(program)
        check_eq(caller.call(call, str(self.rig.records(caller.member) / path), *args), want, f"the outcome of {call}")

    # ---- Comparing ----

    def _observe(self, unless_alone: bool = False) -> None:
        """A lookup publishes what was appended on its member."""
        if any(len(files) > unless_alone for files in self.model.appenders().values()):
            for member in self.members:
                picture(self.rig.records(member))
            self.model.publish_appends(picture(self.rig.records(0)))

    def _compare(self, member: int) -> None:
        self._observe()
        got, want = picture(self.rig.records(member)), picture(self.model.top)
        for path, draft in self.model.growing().items():
            if draft.member != member:  # other members see a new record once it is published
                del want[path]
        check_same(got, want, f"the records on member {member}")

    def _converge(self) -> None:
        """No call waits for a killed program's drafts, and a close waits only on its own member."""
        def agree() -> bool:
            with contextlib.suppress(Failure, FileNotFoundError):
                self.do_look()
                return True
            return False
        with contextlib.suppress(Failure):
            wait_for(agree, "the mounts to agree with the model")
            return
        self.do_look()

    def _after_close(self, member: int) -> None:
        if self.rig.cluster:
            self._compare(member)
            self._converge()

    def do_look(self) -> None:
        for member in self.members:
            self._compare(member)

    # ---- Calls on descriptors ----

    def do_open(self, program: str, slot: int, path: str, flags: str, mode: int = 0o644) -> None:
        caller = self._program(program)
        bits = functools.reduce(operator.or_, (getattr(os, f"O_{flag}") for flag in flags.split("|")))
        if not bits & os.O_EXCL:
            self._require_visible(program, path)
        want = outcome(self.model.open, program, slot, caller.member, path, bits, mode)
        got = caller.call("open", str(self.rig.records(caller.member) / path), bits, mode)
        if isinstance(got, int):
            caller.fds[slot], got = got, None
        check_eq(got, want, "the outcome of open")

    def do_write(self, program: str, slot: int, size: int) -> None:
        self._on_file(outcome(self.model.write, program, slot, self._data(size)), program, "write", slot, self._data(size))

    def do_seek(self, program: str, slot: int, offset: int) -> None:
        self._on_file(os.lseek(self.model.usable(program, slot).fd, offset, os.SEEK_SET), program, "lseek", slot, offset, os.SEEK_SET)

    def do_ftruncate(self, program: str, slot: int, size: int) -> None:
        self._on_file(outcome(self.model.ftruncate, program, slot, size), program, "ftruncate", slot, size)

    def do_read(self, program: str, slot: int) -> None:
        want = self.model.read(program, slot)
        self._on_file(want, program, "size" if isinstance(want, int) else "contents", slot)

    def do_fchmod(self, program: str, slot: int, mode: int) -> None:
        self._on_file(outcome(self.model.fchmod, program, slot, mode), program, "fchmod", slot, mode)

    def do_fsync(self, program: str, slot: int) -> None:
        self._on_file(outcome(self.model.fsync, program, slot), program, "fsync", slot)

    def do_lock(self, program: str, slot: int, kind: str) -> None:
        """A lock that is free in the model may wait, because the last close releases its predecessor a moment later."""
        bits = getattr(fcntl, f"LOCK_{kind}")
        want = outcome(self.model.lock, program, slot, bits)
        self._on_file(want, program, "flock", slot, bits | (fcntl.LOCK_NB if want else 0))

    def do_unlock(self, program: str, slot: int) -> None:
        self.model.unlock(program, slot)
        got = self.programs[program].call("flock", self.programs[program].fds[slot], fcntl.LOCK_UN)
        check_in(got, (None, "ESTALE") if self.model.descriptors[program, slot].refused else (None,), "the outcome of the unlock")

    def do_close(self, program: str, slot: int) -> None:
        require((program, slot) in self.model.descriptors)
        file = self.model.descriptors[program, slot]
        has_failed = file.refused
        want = outcome(self.model.close, program, slot)
        has_failed |= file.refused and {file.opener} | file.writers != {program}  # only the RELEASE may be left to refuse it
        got = self.programs[program].call("close", self.programs[program].fds.pop(slot))
        check_in(got, (None, "ESTALE") if has_failed else (want,), "the outcome of close")
        self._after_close(self.programs[program].member)

    def do_dup(self, program: str, slot: int, new: int) -> None:
        require((program, new) not in self.model.descriptors)
        self.model.descriptors[program, new] = self.model.usable(program, slot)
        caller = self.programs[program]
        caller.fds[new] = caller.call("dup", caller.fds[slot])

    # ---- Calls on paths ----

    def do_rename(self, program: str, source: str, target: str) -> None:
        self._require_visible(program, source, target)
        member = self._program(program).member
        self._on_path(outcome(self.model.rename, member, source, target), program, "rename", source, str(self.rig.records(member) / target))

    def do_unlink(self, program: str, path: str) -> None:
        self._require_visible(program, path)
        self._on_path(outcome(self.model.unlink, path), program, "unlink", path)

    def do_truncate(self, program: str, path: str, size: int) -> None:
        self._require_visible(program, path)
        self._on_path(outcome(self.model.truncate, path, size), program, "truncate", path, size)

    def do_mkdir(self, program: str, path: str) -> None:
        self._on_path(outcome(os.mkdir, self.model.top / path), program, "mkdir", path)

    def do_rmdir(self, program: str, path: str) -> None:
        self._require_visible(program, path)
        self._on_path(outcome(os.rmdir, self.model.top / path), program, "rmdir", path)

    def do_chmod(self, program: str, path: str, mode: int) -> None:
        mode |= stat.S_IXUSR if os.path.isdir(self.model.top / path) else 0
        self._require_visible(program, path)
        self._on_path(outcome(os.chmod, self.model.top / path, mode), program, "chmod", path, mode)

    def do_chown(self, program: str, path: str, owner: int) -> None:
        require(is_root())
        self._require_visible(program, path)
        self._on_path(outcome(os.chown, self.model.top / path, owner, owner + 1), program, "chown", path, owner, owner + 1)

    # ---- Programs ----

    def do_fork(self, program: str, child: str) -> None:
        require(self.model.files(program) and child not in self.programs)
        self.programs[child] = self.programs[program].fork(self.programs[program].member)
        self.model.descriptors |= {(child, slot): file for (holder, slot), file in self.model.descriptors.items() if holder == program}

    def do_exit(self, program: str) -> None:
        require(program in self.programs)
        self.model.leave(program, killed=False)
        leaving = self.programs.pop(program)
        leaving.end(killed=False)
        self._after_close(leaving.member)

    def do_kill(self, program: str) -> None:
        require(program in self.programs)
        self.model.leave(program, killed=True)
        self.programs.pop(program).end(killed=True)
        self._converge()

    def do_shell(self, member: int, name: str, one: str, other: str) -> None:
        require(one != other and self.model.is_unused(one) and self.model.is_unused(other))
        member %= len(self.members)
        line = SHELL_LINES[name]
        line, equivalent = (line, line) if isinstance(line, str) else (line[0], line[self.model.sees_pids])
        words = "sh", one, other, f"word{len(self.taken)}"
        shell = "bash" if len(self.taken) % 2 else "sh"
        want = run([shell, "-c", equivalent, *words], ok=None, cwd=self.model.top)
        got = run([shell, "-c", line, *words], ok=None, cwd=self.rig.records(member))
        check_eq(got.code == 0, want.code == 0, f"the success of {shell} -c {line!r}, which says {got.err!r}")
        if got.code < 0:
            self._converge()
        else:
            self._after_close(member)

    def do_tool(self, name: str) -> None:
        require(len(self.rig.mounts) == 1)  # the health of a cluster changes by itself after a failover
        mount = self.rig.mounts[0]
        health = protofs("status", mount, ok=None).code
        write(mount / "ordinary", b"1\n")
        (self.base / "empty").mkdir(exist_ok=True)
        done = run(["bash", "-c", TOOLS[name], "bash", self.base / "empty", self.base / "git"], ok=None, cwd=mount.path)
        check(not os.path.exists(mount / "ordinary") or Path(mount / "ordinary").read_bytes() == b"2\n", f"{name} has run: {done.err}")
        self.do_look()
        status = protofs("status", mount, ok=None)
        check_eq(status.code, health, f"the health after {name}: {status.out}")

    # ---- The whole filesystem ----

    def _sync(self, publish: Callable[[], Any]) -> None:
        for mount in self.rig.mounts[1:]:
            sync_of(mount)
        publish()
        self.model.publish_appends(picture(self.rig.records(0)))
        self.do_look()

    def _require_sync(self) -> None:
        """The contract does not say whether a sync publishes a new name to which nothing was appended."""
        require(all(file.kind is not Kind.APPEND or file.unpublished for file in self.model.growing().values()))

    def _contents(self) -> copies.Contents:
        return {path: entry.data for path, entry in self.model.published().items()}

    def do_sync(self) -> None:
        self._require_sync()
        self._sync(lambda: sync_of(self.rig.mounts[0]))

    def do_snapshot(self) -> None:
        self._require_sync()
        name = f"step{len(self.taken)}"
        self._sync(lambda: protofs("snapshot", "create", self.rig.mounts[0], name))
        check_same(copies.printed(self.rig.mounts[0], "--snapshot", name), self._contents(), "the snapshot")

    def do_copies(self) -> None:
        self.do_sync()
        mount = self.rig.mounts[self.rig.leader()]
        check_same(copies.printed(mount), self._contents(), "cat --all")
        check_same(copies.mirror_of_feed(mount, self.base), self._contents(), "the mirror of the feed")
        if any(data is not None for data in self._contents().values()):  # restore refuses a copy without records
            check_same(copies.restored_copy(mount, self.base), self.model.published(), "the restored copy")

    def do_stop(self, member: int | str = "leader") -> None:
        self._restart(member, crash=False)

    def do_crash(self, member: int | str = "leader") -> None:
        self._restart(member, crash=True)

    def _restart(self, which: int | str, crash: bool) -> None:
        member = which % len(self.members) if isinstance(which, int) else self.rig.leader()
        mount, files = self.rig.mounts[member], [file for file in self.model.files() if file.member == member]
        self.model.require_discardable(files)
        self._require_sync()
        if crash:
            sync_of(self.rig.records(member))  # makes the published versions durable
            mount.kill9()
        else:
            mount.terminate()
        for name, program in list(self.programs.items()):
            if program.member == member:
                self.programs.pop(name).end(killed=True)
        self.rig.start(member)
        for other in self.rig.mounts:
            if other is not mount:
                sync_of(other)  # a change of role may have published some of its appends
        self.model.publish_appends(picture(self.rig.records(member)), files if crash else ())
        claimed = [path for path, file in self.model.growing().items() if file in files]
        self.model.discard(files)
        self._compare(member)
        self._converge()
        for path in claimed if self.rig.cluster else ():
            wait_for(functools.partial(self._is_free, self.rig.records(member) / path), "the discarded draft gives up its name")

    @staticmethod
    def _is_free(path: Path) -> bool:
        with contextlib.suppress(FileExistsError):
            path.mkdir()
            path.rmdir()
            return True
        return False

    def do_promote(self) -> None:
        if not self.rig.cluster:
            raise Unspecified
        self._require_sync()
        self.rig.cluster.elect(self.rig.cluster.followers()[0])
        self.do_sync()

    def do_shortage(self, program: str, slot: int, cause: str, before: int, during: int) -> None:
        """Writes BEFORE bytes while there is space, and DURING bytes while there is none. Then it closes, and frees space."""
        file = self.model.usable(program, slot)
        require(not self.rig.cluster and (cause == "quota" or self.rig.disk))
        require(self.model.holders(file) == [file.opener] and file.kind is not Kind.READ)
        require(file.base == self.model.stored(file.name))
        require(all(other is file or other.kind is Kind.READ for other in self.model.files() if other.name is file.name))
        self.do_sync()
        self.do_write(program, slot, before)
        caller, mount = self.programs[program], self.rig.mounts[0]
        with self.rig.over_quota() if cause == "quota" else self.rig.full_disk():
            wrote = caller.call("write", caller.fds[slot], self._data(during))
            closed = caller.call("close", caller.fds.pop(slot))
            check_in(wrote, (None, *NO_SPACE), "the outcome of write")
            check_in(closed, (None, *NO_SPACE), "the outcome of close")
            if wrote:
                file.failed = file.kind is not Kind.APPEND  # what it has appended stays
            else:
                self.model.write(program, slot, self._data(during))
            waits = closed and not file.failed and outcome(sync_of, mount)
            if waits:
                check_in(waits, NO_SPACE, "the outcome of sync while a draft waits")
            self.model.close(program, slot)
            if not waits:
                self.do_look()
        wait_for(lambda: outcome(sync_of, mount) is None, "a sync that succeeds")
        self.do_look()


@contextlib.contextmanager
def trial_on(rig: Rig) -> Iterator[Trial]:
    with temporary_dir() as base, first_program(Path(base)) as parent:
        trial = Trial(rig, Path(base), parent)
        try:
            yield trial
        finally:
            for program in trial.programs.values():
                program.end(killed=True)
            trial.model.discard(trial.model.files())
