"""
Clients that share a few files through all members of a cluster with writers=any, and the sequential model of each file.

As a program, `writers.py DIRECTORY NAME SEED PAUSE` is the client of one member. It has a thread for each object, prints each call as a
line of JSON, and ends with its standard input. It is a process of its own for its POSIX locks, and because a fork would close its files.
"""
import contextlib
import dataclasses
import errno
import fcntl
import itertools
import json
import os
import random
import subprocess
import sys
import threading
import time
from collections.abc import Hashable, Iterator
from typing import Any

from linearizability import UNKNOWN, Call, allow_early_reads, allow_undone_reads, explain, first_violation

WIDTH = 100  # of a value or a line; some lines cross the end of a page
PAUSE_S = 0.04  # between calls, at most
READS = "read", "look", "count"


def encode(value: object) -> bytes:
    return f"{value:{WIDTH - 1}}\n".encode()


def decode(data: bytes) -> str:
    return data.decode(errors="replace").strip()


class Shared(contextlib.ExitStack):
    """An object in the directory TOP. An instance is one client's use of it, until an error. Each action is a method."""

    name: str
    initial: Hashable
    actions: tuple[str, ...]  # the first one writes a unique value, unless argument() says otherwise
    takes_locks = False

    def __init__(self, top: str) -> None:
        super().__init__()
        self.top = top

    def __enter__(self) -> "Shared":
        self.directory = os.open(self.top, os.O_RDONLY)  # paths would lead below the mountpoint once the daemon is dead
        self.callback(os.close, self.directory)
        self.kept: int | None = None
        return self

    @classmethod
    def create(cls, top: str) -> None:
        with open(f"{top}/{cls.name}", "wb") as file:
            file.write(encode(cls.initial))

    @classmethod
    def complete(cls, top: str, calls: list[Call]) -> list[Call]:
        """Adds what only the final files tell."""
        return calls

    @staticmethod
    def model(state: Any, action: str, argument: Any) -> tuple[Hashable, Any]:
        raise NotImplementedError

    @classmethod
    def may_show(cls, change: Call, read: Call) -> bool:
        """Whether READ has the result that it would have right after CHANGE, had that succeeded."""
        return change.action not in READS and cls.model(cls.after(change), read.action, read.argument)[1] == read.result

    @classmethod
    def after(cls, change: Call) -> Hashable:
        return cls.model(cls.initial, change.action, change.argument)[0]

    def argument(self, action: str, unique: str) -> Any:
        return unique if action == self.actions[0] else None

    @contextlib.contextmanager
    def opened(self, name: str, flags: int) -> Iterator[int]:
        fd = os.open(name, flags, 0o644, dir_fd=self.directory)
        try:
            yield fd
        finally:
            os.close(fd)

    def kept_open(self, flags: int) -> int:
        """The same descriptor through all failovers."""
        if self.kept is None:
            self.kept = self.enter_context(self.opened(self.name, flags))
        return self.kept

    def exists(self, name: str) -> bool:
        with contextlib.suppress(FileNotFoundError):
            return bool(os.stat(name, dir_fd=self.directory))
        return False


class Register(Shared):
    name, initial, actions = "register", "initial", ("write", "read")

    @staticmethod
    def model(state: str, action: str, argument: str) -> tuple[str, Any]:
        return (argument, True) if action == "write" else (state, state)

    def write(self, value: str) -> bool:
        with self.opened(self.name, os.O_WRONLY) as fd:
            return os.write(fd, encode(value)) == WIDTH

    def read(self, _: None) -> str:
        with self.opened(self.name, os.O_RDONLY) as fd:
            return decode(os.read(fd, WIDTH))


class Replaced(Register):
    """Each value is a new file, so a reader often holds one that another member removes."""

    name = "replaced"

    def write(self, value: str) -> bool:
        with self.opened(value, os.O_WRONLY | os.O_CREAT | os.O_EXCL) as fd:
            written = os.write(fd, encode(value))
        os.rename(value, self.name, src_dir_fd=self.directory, dst_dir_fd=self.directory)
        return written == WIDTH


class Exclusive(Shared):
    name, initial, actions = "exclusive", True, ("make", "remove", "look")

    @staticmethod
    def model(state: bool, action: str, argument: Any) -> tuple[bool, bool]:
        return {"make": (True, not state), "remove": (False, state), "look": (state, state)}[action]

    def argument(self, action: str, unique: str) -> None:
        return None

    def make(self, _: None) -> bool:
        with contextlib.suppress(FileExistsError), self.opened(self.name, os.O_WRONLY | os.O_CREAT | os.O_EXCL):
            return True
        return False

    def remove(self, _: None) -> bool:
        with contextlib.suppress(FileNotFoundError):
            os.unlink(self.name, dir_fd=self.directory)
            return True
        return False

    def look(self, _: None) -> bool:
        return self.exists(self.name)


class Token(Shared):
    """One file that moves between three names, as a job does in a spool. Only one of two racing moves may succeed."""

    name, initial, actions = "token", "token", ("move", "look")
    places = "token", "token.taken", "token.done"

    @staticmethod
    def model(state: str, action: str, argument: Any) -> tuple[str, bool]:
        if action == "look":
            return state, state == argument
        return (argument[1], True) if state == argument[0] else (state, False)

    @classmethod
    def after(cls, change: Call) -> Hashable:
        return str(change.argument[1])

    def argument(self, action: str, unique: str) -> Any:
        return random.sample(self.places, 2) if action == "move" else random.choice(self.places)

    def move(self, names: list[str]) -> bool:
        with contextlib.suppress(FileNotFoundError):
            os.rename(*names, src_dir_fd=self.directory, dst_dir_fd=self.directory)
            return True
        return False

    def look(self, name: str) -> bool:
        return self.exists(name)


class Log(Shared):
    """The result of an append is its line's number in the final file. A lost line has none, and a doubled one leaves a gap."""

    name, initial, actions = "log", 1, ("append", "count")

    @staticmethod
    def model(state: int, action: str, argument: Any) -> tuple[int, int]:
        return state + (action == "append"), state

    @classmethod
    def may_show(cls, change: Call, read: Call) -> bool:
        return change.action == "append"

    @classmethod
    def complete(cls, top: str, calls: list[Call]) -> list[Call]:
        with open(f"{top}/{cls.name}", "rb") as file:
            numbers = {decode(line): number for number, line in enumerate(file)}
        return [dataclasses.replace(call, result=numbers.get(call.argument, "lost")) if call.action == "append" else call
                for call in calls if call.argument in numbers or call.result != UNKNOWN]

    def append(self, line: str) -> bool:
        fd = self.kept_open(os.O_WRONLY | os.O_APPEND)
        os.write(fd, encode(line))
        os.fsync(fd)
        return True

    def count(self, _: None) -> float:
        return os.stat(self.name, dir_fd=self.directory).st_size / WIDTH


class FlockCounter(Shared):
    """Only the unlock publishes the new number. The fsync after it reports a lock that was lost."""

    name, initial, actions = "flock", 0, ("increment",)
    takes_locks = True
    lock = staticmethod(fcntl.flock)

    @staticmethod
    def model(state: int, action: str, argument: Any) -> tuple[int, int]:
        return state + 1, state

    def argument(self, action: str, unique: str) -> None:
        return None

    def increment(self, _: None) -> int:
        fd = self.kept_open(os.O_RDWR)
        self.lock(fd, fcntl.LOCK_EX)
        number = int(os.pread(fd, WIDTH, 0))
        os.pwrite(fd, encode(number + 1), 0)
        self.lock(fd, fcntl.LOCK_UN)
        os.fsync(fd)
        return number


class PosixCounter(FlockCounter):
    name = "fcntl"
    lock = staticmethod(fcntl.lockf)


OBJECTS = {kind.name: kind for kind in (Register, Replaced, Exclusive, Token, Log, FlockCounter, PosixCounter)}


# ---- The client -------------------------------------------------------------------------------------

def emit(**fields: Any) -> None:
    os.write(sys.stdout.fileno(), json.dumps(fields).encode() + b"\n")  # atomic in a pipe


def use(kind: type[Shared], top: str, client: str, pause: float, ends: threading.Event) -> None:
    """A call that fails has an unknown outcome. It must take effect before the client's next change does, or never."""
    running: dict[str, Any] | None = None
    serials = itertools.count()
    while running or not ends.is_set():
        try:
            with kind(top) as shared:
                os.utime(shared.directory)
                if running:
                    emit(**running, result=UNKNOWN, end=time.monotonic())
                    running = None
                while not ends.wait(random.uniform(0, pause)):
                    action = random.choice(kind.actions)
                    argument = shared.argument(action, f"{client}-{next(serials)}")
                    running = {"object": kind.name, "action": action, "argument": argument, "start": time.monotonic()}
                    emit(**running, result=getattr(shared, action)(argument), end=time.monotonic())
                    running = None
        except OSError as error:
            emit(object=kind.name, error=errno.errorcode[error.errno or 0], action=running and running["action"], end=time.monotonic())
            time.sleep(5 * pause)  # sleeps: between attempts


def main(top: str, client: str, seed: str, pause: str) -> None:
    def crash(failure: Any) -> None:
        sys.excepthook(failure.exc_type, failure.exc_value, failure.exc_traceback)
        os._exit(1)
    threading.excepthook = crash
    random.seed(f"{client} {seed}")
    ends = threading.Event()
    for kind in OBJECTS.values():
        threading.Thread(target=use, args=(kind, top, client, float(pause), ends)).start()
    sys.stdin.read()
    ends.set()


# ---- The test's side --------------------------------------------------------------------------------

@dataclasses.dataclass(frozen=True)
class Error:
    client: str
    what: str
    code: str
    when: float


class Clients(contextlib.ExitStack):
    """Runs a client in each of the directories TOPS, which are one directory on several members, and collects the history."""

    def __init__(self, tops: dict[str, str], seed: int, pause: float = PAUSE_S) -> None:
        super().__init__()
        self.tops, self.seed, self.pause = tops, seed, pause
        self.calls: dict[str, list[Call]] = {name: [] for name in OBJECTS}
        self.errors: list[Error] = []
        self.last_change: dict[tuple[str, str], float] = {}  # when each client began its last answered change of each object
        self.processes: list[subprocess.Popen[bytes]] = []
        self.readers: list[threading.Thread] = []

    def __enter__(self) -> "Clients":
        top = next(iter(self.tops.values()))
        os.mkdir(top)
        for kind in OBJECTS.values():
            kind.create(top)
        for client, top in self.tops.items():
            process = subprocess.Popen([sys.executable, "-B", __file__, top, client, str(self.seed), str(self.pause)],
                                       stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            self.callback(process.kill)
            self.processes.append(process)
            self.readers.append(threading.Thread(target=self._collect, args=(client, process.stdout), daemon=True))
            self.readers[-1].start()
        return self

    def _collect(self, client: str, lines: Iterator[bytes]) -> None:
        for fields in map(json.loads, lines):
            name = fields.pop("object")
            if "error" in fields:
                self.errors.append(Error(client, f"{name} {fields['action'] or ''}".strip(), fields["error"], fields["end"]))
                continue
            only_reads = fields["action"] in READS or fields["result"] is False
            self.calls[name].append(call := Call(client, **fields, only_reads=only_reads))
            if call.action not in READS and call.result != UNKNOWN:
                self.last_change[client, name] = call.start

    def idle_since(self, when: float, clients: list[str], with_locks: bool = True) -> list[tuple[str, str]]:
        """The clients and objects that have had no change since then."""
        if any(process.poll() is not None for process in self.processes):
            raise RuntimeError("a client has crashed")
        return [(client, name) for client in clients for name, kind in OBJECTS.items()
                if (with_locks or not kind.takes_locks) and self.last_change.get((client, name), 0) <= when]

    def stop(self, timeout: float) -> None:
        for process in self.processes:
            assert process.stdin
            process.stdin.close()
        for process, reader in zip(self.processes, self.readers):
            if process.wait(timeout) != 0:
                raise RuntimeError("a client has crashed")
            reader.join()

    def violations(self, strict: bool = False) -> Iterator[str]:
        """Call it after stop(). Unless STRICT, a member may see a change that has not returned: first, or even if it then fails."""
        for name, kind in OBJECTS.items():
            calls = self.calls[name] if strict else allow_undone_reads(self.calls[name], kind.may_show)
            calls = kind.complete(next(iter(self.tops.values())), calls)
            calls = calls if strict else allow_early_reads(calls)
            if violation := first_violation(kind.model, kind.initial, calls):
                yield f"the history of '{name}' is not linearizable:\n{explain(calls, violation)}"


if __name__ == "__main__":
    main(*sys.argv[1:])
