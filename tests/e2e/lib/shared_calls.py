"""Makes drawn calls on the members of a cluster, one after the other, and the same calls in an ordinary directory."""
import contextlib
import errno
import fcntl
import mmap
import os
import random
import stat
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Self

from lib import Failure, check_eq

NAMES = "a", "b", "c"
DIRECTORIES = "d", "e"
PAGE = 4096
LOOKER = """import contextlib, os, sys, time
os.nice(10)
while True:
    for path in sys.argv[1:]:
        with contextlib.suppress(OSError):
            os.stat(path)
    time.sleep(.005)  # sleeps: paces the looks"""


@dataclass(eq=False)
class Open:
    """A descriptor on one member, and its twin in the ordinary directory."""
    member: int
    fds: tuple[int, int]
    flags: int

    def inode(self) -> int:
        return os.fstat(self.fds[1]).st_ino


def outcome(call: Callable[[], object]) -> object:
    try:
        return call()
    except OSError as error:
        return errno.errorcode[error.errno or 0]


def described(status: os.stat_result) -> tuple[int, int | None]:
    return status.st_mode, None if stat.S_ISDIR(status.st_mode) else status.st_size


class Comparison:
    """Each write is synced. A call that asks the daemon nothing, such as a load from a mapping, first takes a lock."""

    def __init__(self, tops: list[str], plain: str, rng: random.Random) -> None:
        self.tops, self.plain, self.rng = tops, plain, rng
        self.files: list[Open] = []
        self.directories: list[Open] = []
        self.steps: list[str] = []
        self.stack = contextlib.ExitStack()

    def __enter__(self) -> Self:
        for top in self.tops[0], self.plain:
            os.makedirs(top, exist_ok=True)
            os.close(os.open(f"{top}/.lock", os.O_CREAT))
        self.locks = [self._keep(os.open(f"{top}/.lock", os.O_RDONLY)) for top in self.tops]
        self.scratch = self._keep(os.memfd_create("scratch"))
        for top in self.tops:
            paths = [f"{top}/{directory}/{name}" for directory in (".", *DIRECTORIES) for name in NAMES]
            self.stack.callback(self.stack.enter_context(subprocess.Popen([sys.executable, "-c", LOOKER, *paths])).kill)
        return self

    def __exit__(self, *_: object) -> None:
        for file in self.files + self.directories:
            for fd in file.fds:
                os.close(fd)
        self.stack.close()

    def _keep(self, fd: int) -> int:
        self.stack.callback(os.close, fd)
        return fd

    def run(self, count: int) -> None:
        on_paths = [self.open, self.open, self.stat, self.stat, self.mkdir, self.rename, self.rename, self.remove, self.chmod,
                    self.truncate, self.listing, self.enter]
        on_files = [self.write, self.write, self.read, self.read, self.send, self.copy, self.load, self.store, self.lock, self.close]
        for _ in range(count):
            try:
                if self.files and self.rng.random() < 0.55:
                    self.rng.choice(on_files)(self.rng.choice(self.files))
                else:
                    self.rng.choice(on_paths)(self.rng.randrange(len(self.tops)))
            except Failure as error:
                raise Failure("\n".join([str(error), "after these steps:", *self.steps[-40:]])) from error

    # ---- Comparing ----

    def _both(self, step: str, call: Callable[[int], object]) -> object:
        """CALL gets 0 for the mount, and 1 for the ordinary directory."""
        self.steps.append(step)
        got, want = outcome(lambda: call(0)), outcome(lambda: call(1))
        check_eq(got, want, step)
        return got

    def _on_file(self, what: str, file: Open, call: Callable[[int], object]) -> None:
        self._both(f"{what} on member {file.member}, inode {file.inode()}, flags {file.flags:#o}", lambda side: call(file.fds[side]))

    def _path(self, member: int, is_directory: bool = False) -> tuple[str, Callable[[int], str]]:
        """It begins at the top, or in an open directory of that member, which may have been moved."""
        parts = [self.rng.choice(DIRECTORIES) for _ in range(self.rng.choice((0, 0, 1)))]
        path = "/".join([*parts, self.rng.choice(DIRECTORIES if is_directory else NAMES)])
        start = self.rng.choice([None, None, *(place for place in self.directories if place.member == member)])
        if not start or os.fstat(start.fds[1]).st_nlink == 0:
            return f"{path} on member {member}", lambda side: f"{(self.tops[member], self.plain)[side]}/{path}"
        path = self.rng.choice(("", "../")) + path
        return f"{path} in directory {start.inode()} on member {member}", lambda side: f"/proc/self/fd/{start.fds[side]}/{path}"

    @contextlib.contextmanager
    def _locked(self, member: int) -> Iterator[None]:
        fcntl.flock(self.locks[member], fcntl.LOCK_EX)
        yield
        fcntl.flock(self.locks[member], fcntl.LOCK_UN)

    # ---- Calls on paths ----

    def _open(self, member: int, flags: int, into: list[Open]) -> None:
        text, path = self._path(member, bool(flags & os.O_DIRECTORY))
        fds: list[int] = []
        self._both(f"open {text} with {flags:#o}", lambda side: fds.append(os.open(path(side), flags, 0o644)))
        if fds:
            into.append(Open(member, (fds[0], fds[1]), flags))
        if len(into) > 6:
            self._close(into.pop(0))

    def open(self, member: int) -> None:
        access = self.rng.choice((os.O_RDONLY, os.O_WRONLY, os.O_RDWR, os.O_RDWR))
        more = self.rng.choice((0, 0, os.O_APPEND, os.O_TRUNC, os.O_EXCL)) | os.O_CREAT if access != os.O_RDONLY else 0
        self._open(member, access | more, self.files)

    def enter(self, member: int) -> None:
        self._open(member, os.O_DIRECTORY, self.directories)

    def stat(self, member: int) -> None:
        text, path = self._path(member, self.rng.random() < 0.2)
        self._both(f"stat {text}", lambda side: described(os.stat(path(side))))

    def listing(self, member: int) -> None:
        text, path = self._path(member, True)
        self._both(f"list {text}", lambda side: sorted((entry.name, described(entry.stat())) for entry in os.scandir(path(side))))

    def mkdir(self, member: int) -> None:
        text, path = self._path(member, True)
        self._both(f"mkdir {text}", lambda side: os.mkdir(path(side)))

    def rename(self, member: int) -> None:
        is_directory = self.rng.random() < 0.4
        (text, old), (new_text, new) = self._path(member, is_directory), self._path(member, is_directory)
        self._both(f"rename {text} to {new_text}", lambda side: os.rename(old(side), new(side)))

    def remove(self, member: int) -> None:
        is_directory = self.rng.random() < 0.3
        text, path = self._path(member, is_directory)
        self._both(f"remove {text}", lambda side: (os.rmdir if is_directory else os.unlink)(path(side)))

    def chmod(self, member: int) -> None:
        (text, path), mode = self._path(member), self.rng.choice((0o600, 0o644, 0o755))
        self._both(f"chmod {text}", lambda side: os.chmod(path(side), mode))

    def truncate(self, member: int) -> None:
        (text, path), size = self._path(member), self.rng.randrange(3 * PAGE)
        self._both(f"truncate {text} to {size}", lambda side: os.truncate(path(side), size))

    # ---- Calls on open files ----

    def _close(self, file: Open) -> None:
        self._on_file("close", file, os.close)

    def close(self, file: Open) -> None:
        self.files.remove(file)
        self._close(file)

    def write(self, file: Open) -> None:
        data, offset = self.rng.randbytes(self.rng.choice((10, 3000, 9000))), self.rng.randrange(3 * PAGE)
        self._on_file(f"write {len(data)} at {offset}", file, lambda fd: (os.pwrite(fd, data, offset), os.fsync(fd)))

    def read(self, file: Open) -> None:
        self._on_file("read", file, lambda fd: (os.pread(fd, 1 << 20, 0), os.fstat(fd).st_size))

    def send(self, file: Open) -> None:
        def sent(fd: int) -> bytes:
            os.lseek(self.scratch, 0, os.SEEK_SET)
            return os.pread(self.scratch, os.sendfile(self.scratch, fd, 0, 1 << 20), 0)
        with self._locked(file.member):
            self._on_file("sendfile", file, sent)

    def copy(self, file: Open) -> None:
        target = self.rng.choice([other for other in self.files if other.member == file.member])
        offset = self.rng.randrange(PAGE)
        if target.inode() != file.inode():
            with self._locked(file.member):
                self._both(f"copy inode {file.inode()} to {target.inode()} at {offset} on member {file.member}",
                           lambda side: os.copy_file_range(file.fds[side], target.fds[side], 2 * PAGE, 0, offset))

    @contextlib.contextmanager
    def _mapped(self, file: Open, protection: int) -> Iterator[list[mmap.mmap]]:
        """Empty if FILE cannot be mapped, which on a mount also follows an open of another member."""
        size = os.fstat(file.fds[1]).st_size
        with contextlib.ExitStack() as stack, self._locked(file.member):
            mappings = []
            for fd in file.fds if size > 0 else ():
                try:
                    mappings.append(stack.enter_context(mmap.mmap(fd, size, prot=protection)))
                except OSError as error:
                    check_eq(error.errno in (errno.EACCES, errno.ENODEV), True, f"whether mmap may fail with {error}")
            yield mappings if len(mappings) == 2 else []

    def load(self, file: Open) -> None:
        with self._mapped(file, mmap.PROT_READ) as mappings:
            if mappings:
                self._both(f"load inode {file.inode()} on member {file.member}", lambda side: mappings[side][:])

    def store(self, file: Open) -> None:
        """Only the unlock publishes it."""
        with self._mapped(file, mmap.PROT_READ | mmap.PROT_WRITE) as mappings:
            if mappings:
                offset, byte = self.rng.randrange(len(mappings[0])), self.rng.randrange(256)
                self._both(f"store at {offset} of inode {file.inode()} on member {file.member}",
                           lambda side: mappings[side].__setitem__(offset, byte))

    def lock(self, file: Open) -> None:
        """Only shared locks stay, since an open beside an exclusive one is a standby's."""
        kind = self.rng.choice((fcntl.LOCK_SH, fcntl.LOCK_EX))
        self._on_file("unlock", file, lambda fd: fcntl.flock(fd, fcntl.LOCK_UN))
        is_free = outcome(lambda: fcntl.flock(file.fds[1], kind | fcntl.LOCK_NB)) is None
        self._on_file(f"flock {kind}", file, lambda fd: fcntl.flock(fd, kind | (0 if is_free else fcntl.LOCK_NB)))
        if kind == fcntl.LOCK_EX:
            self._on_file("unlock", file, lambda fd: fcntl.flock(fd, fcntl.LOCK_UN))
