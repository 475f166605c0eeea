"""The course of a trial: refill the directories, inflict the fault, recover, ask the oracle, and go on using the filesystem."""
import abc
import contextlib
import json
import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from unittest import mock

from lib import PATIENCE, Pointer, Result, Store, check, check_eq, protofs, publish, put, read, read_text, run, wait_for, write

from .content import ROOT, Content, State
from .faults import Fault, Harm, faults_of
from .layout import BLOCK, Layout, open_parts_are_recorded
from .oracle import Oracle, Report, check_none, describe

LOSSY = "--allow-data-loss"
CLAIM = ("claim", "claim_timeout=0")


class Scenario(abc.ABC):
    """A subclass chooses the copies that exist, the one that is damaged, and the recovery."""
    target = "store"  # or bucket, or backup
    crashed = False
    has_bucket = False
    has_backup = False
    encrypted = False
    init_options: tuple[str, ...] = ()
    restores = False  # the recovery is `protofs restore`
    claims = False  # each mount of the store claims the bucket, and releases it
    last_options: tuple[str, ...] = ()  # of the mount that writes the tail

    def __init__(self, base: Path, cleanup: contextlib.ExitStack) -> None:
        self.base, self.cleanup = base, cleanup
        self.store, self.bucket, self.backup, self.scratch = (base / name for name in ("store", "bucket", "backup", "scratch"))
        self.url = f"file://{self.bucket}"
        self.key = ["--key-file", str(base / "key")] if self.encrypted else []
        self.transcript: list[str] = []  # of the current trial
        self.content = Content()
        self.directories = [self.store, self.bucket, self.backup, self.scratch]
        for directory in self.directories:
            directory.mkdir()
        self._populate()
        self.layout = Layout(self.store, self.content)
        self.prepare()
        for directory in self.directories:
            _refill(directory.with_suffix(".intact"), directory)

    def upload(self, top: Path) -> None:
        if self.has_bucket:
            self.protofs("flush", top)

    def before_stop(self, top: Path) -> None:
        """Adds to the last session."""

    def prepare(self) -> None:
        """Completes the intact state."""

    def faults(self) -> list[Fault]:
        return list(faults_of(self.base / f"{self.target}.intact", self.layout))

    def harm(self, fault: Fault) -> Harm:
        """What no copy has after FAULT."""
        return Harm()

    @abc.abstractmethod
    def recover(self, fault: Fault) -> Report:
        """Follows the manual, which leaves a writable filesystem in the store."""

    def reset(self) -> None:
        self.store = self.base / "store"  # a recovery may have continued in a clone
        for directory in self.directories:
            _refill(directory, directory.with_suffix(".intact"))

    def trial(self, fault: Fault) -> None:
        self.transcript.clear()
        self.reset()
        fault.inflict(self.base / self.target)
        with mock.patch.dict(os.environ, fault.environment()):
            self.verify(Oracle(self.content, self.layout, self.harm(fault)), self.recover(fault))

    def verify(self, oracle: Oracle, report: Report) -> None:
        url = self.url if self.keeps_bucket() else f"file://{self.scratch}/bucket"
        with self.mounted(self.store, *([] if self.keeps_bucket() else [f"cloud={url}"])) as top:
            seen = self.content.observe(top)
            oracle.judge(seen, report, read_text(top / ".protofs/.ctl/lost"))
            if self.restores and report.loss:
                check("restore_incomplete" in self.health(top), "an incomplete restore looks healthy")
                write(top / ".protofs/.ctl/allow-data-loss", b"restore")
            if self.keeps_bucket() and _root_dangles(seen):
                seen[ROOT] = _new_root(top)
            write(top / "afterwards", b"new", sync=True)
            self.protofs("flush", top)
            self.protofs("backup", top, self.backup)
            self._check_copy(seen, "clone", url, *self.key)
            self._check_copy(seen, "restore", self.backup, *(["--no-encrypt"] if self.encrypted else []))
            seen[ROOT] = _new_root(top)
            self.protofs("gc", top)
            self.protofs("flush", top)
            check_eq(self.health(top), "ok", "health")
        self.protofs("fsck", "--deep", "--cloud", self.store)
        with self.mounted(self.store) as top:
            self._check_same(seen, top, "gc")

    def keeps_bucket(self) -> bool:
        return self.has_bucket

    def protofs(self, *args: object, ok: tuple[int, ...] = (0,)) -> Result:
        done: Result = protofs(*args, ok=None, timeout=PATIENCE)
        self.transcript.append(f"$ protofs {' '.join(map(str, args))}  # exit code {done.code}\n{done.out}{done.err}")
        words = " ".join(str(arg) for arg in args if "/" not in str(arg))
        check(done.code in ok, f"`{words}` exits with {done.code}: {done.err[-400:]}")
        return done

    def health(self, top: Path) -> str:
        health = json.loads(read(top / ".protofs/.ctl/stats.json"))["health"]
        return "ok" if health["state"] == "ok" else json.dumps(health)

    @contextlib.contextmanager
    def mounted(self, directory: Path, *options: str, crash: bool = False) -> Iterator[Path]:
        if self.claims and directory == self.store:
            options = (*options, *CLAIM)
        with Store(init=False, at=str(directory), base=self.base) as store, store.mount("spin=0", "stop_timeout=1m", *options) as mnt:
            try:
                yield Path(mnt)
            finally:
                self.transcript.append(f"$ protofs mount {directory}\n{mnt.output()}")
            if crash:
                mnt.kill9()

    def _populate(self) -> None:
        for name in "key", "passphrase":
            write(self.base / name, b"a passphrase", mode=0o600)
        cloud = ["--cloud", self.url] if self.has_bucket else []
        self.protofs("init", self.store, "--block-size", BLOCK, *cloud, *self.key, *self.init_options)
        if self.encrypted:  # unlike the passphrase, the recovery key is cheap to check
            write(self.base / "key", self.protofs("key", "export", self.store).out.encode(), mode=0o600)
        for session in self.content.first_session, self.content.second_session:
            with self.mounted(self.store) as top:
                session(top)
        with self.mounted(self.store, *self.last_options, crash=self.crashed) as top:
            self.content.last_session(top, lambda: self.upload(top))
            self.before_stop(top)
            if self.crashed and self.target == "store":
                wait_for(lambda: open_parts_are_recorded(self.store), "the catalogue to record the open parts")
            if self.has_backup and self.crashed:
                self.protofs("backup", top, self.backup)
        if self.has_backup and not self.crashed:
            self.protofs("backup", self.store, self.backup)

    def _check_copy(self, seen: State, command: str, source: object, *options: str) -> None:
        self.protofs(command, source, self.scratch / command, *options)
        with self.mounted(self.scratch / command) as top:
            self._check_same(seen, top, f"a later {command}")

    def _check_same(self, seen: State, top: Path, after: str) -> None:
        now = self.content.observe(top)
        differing = (path for path in seen if now[path] != seen[path] and bytes in (type(now[path]), type(seen[path])))
        check_none((describe(path, now[path]) for path in differing), f"changed by {after}")
        check_eq(read(top / "afterwards"), b"new", f"the new file after {after}")


def _new_root(top: Path) -> bytes:
    root = put(top, b"new")
    publish(top, root)
    return bytes(root.json())


def _root_dangles(seen: State) -> bool:
    """A store with a bucket keeps a root whose atom is lost if it has no other. The operator then sets one."""
    return isinstance(seen[ROOT], bytes) and not isinstance(seen[f"atoms/{Pointer.of_json(seen[ROOT])}"], bytes)


def empty(directory: Path) -> None:
    for entry in directory.iterdir():
        if entry.is_dir():
            shutil.rmtree(entry)
        else:
            entry.unlink()


def _refill(directory: Path, source: Path) -> None:
    """Keeps the directory's inode: with another one, a store would count as a copy."""
    directory.mkdir(exist_ok=True)
    empty(directory)
    run(["cp", "-a", "--sparse=always", f"{source}/.", directory])


@contextlib.contextmanager
def unchanged(by: str, *directories: Path) -> Iterator[None]:
    def versions() -> set[tuple[str, int, int]]:
        files = {str(path): path.stat() for directory in directories for path in directory.rglob("*") if path.is_file()}
        return {(path, status.st_size, status.st_mtime_ns) for path, status in files.items() if not path.endswith("/lock")}
    before = versions()
    yield
    check_none({path for path, _, _ in before ^ versions()}, f"files changed by {by}")
