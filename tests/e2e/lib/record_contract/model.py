"""
The contract of records, on top of an ordinary directory. That directory holds what readers must see, and supplies the errors.

Each open for writing has a temporary file, its draft. Publishing renames a new file over the name:

    kind      after                                           the new version                     if its writer dies
    REPLACE   O_TRUNC, ftruncate to 0, or a new name          the draft                           discarded
    APPEND    only writes with O_APPEND                       the record and the unpublished end  published
    EDIT      any other change                                the draft, or ESTALE                discarded

Once it is published, a REPLACE draft with O_APPEND appends. A lock turns any other unchanged draft into an EDIT of the present version.
The first draft of a new name is the file under that name, until some version is published.
A method raises Unspecified before it changes anything.
"""
import contextlib
import enum
import errno
import fcntl
import itertools
import os
import shutil
import stat
from collections.abc import Container
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from .program import contents, size_of, write_all


class Unspecified(Exception):
    """The contract allows several outcomes of this step."""


def require(condition: object) -> None:
    if not condition:
        raise Unspecified


class Entry(NamedTuple):
    mode: str
    owner: tuple[int, int]
    size: int | None = None
    data: bytes | None = None


Picture = dict[str, Entry]


def picture(top: Path, below: str = "") -> Picture:
    found: Picture = {}
    for name in os.listdir(top / below):
        path = os.path.join(below, name)
        status = os.lstat(top / path)
        entry = Entry(stat.filemode(status.st_mode), (status.st_uid, status.st_gid))
        assert path not in found, f"{path} is listed twice"
        if stat.S_ISDIR(status.st_mode):
            found |= {path: entry} | picture(top, path)
        else:
            found[path] = entry._replace(size=status.st_size, data=(top / path).read_bytes())
    return found


class Kind(enum.Enum):
    READ, REPLACE, APPEND, EDIT = range(4)


@dataclass(eq=False)
class Name:
    """What the open files of one record share. It follows a rename."""
    path: str | None  # None after an unlink, or a rename over it
    first: "File | None" = None  # the draft that readers see, while no version is published


@dataclass(eq=False)
class File:
    """An open file, which descriptors of several programs may share."""
    fd: int
    flags: int
    name: Name
    opened_as: str
    opener: str
    member: int
    kind: Kind
    base: bytes  # the contents that it has read, emptied or published last
    changed: bool = False  # since it was opened or published
    unpublished: bytes = b""  # of an APPEND draft
    has_published: bool = False
    refused: bool = False  # with ESTALE; its close tries again
    failed: bool = False  # it publishes nothing any more
    watches: "File | None" = None  # the first draft that a reader has opened
    lock: tuple[str, int] | None = None  # the path, and the descriptor of its lock file
    writers: set[str] = field(default_factory=set)

    def data(self) -> bytes:
        return Path(f"/proc/self/fd/{self.fd}").read_bytes()


class Model:
    def __init__(self, base: Path, sees_pids: bool) -> None:
        self.top, self.scratch = base / "shown", base / "scratch"
        self.top.mkdir()
        self.scratch.mkdir()
        self.sees_pids = sees_pids
        self.names: dict[str, Name] = {}
        self.descriptors: dict[tuple[str, int], File] = {}  # by program and slot

    def files(self, program: str | None = None) -> list[File]:
        return list(dict.fromkeys(file for (holder, _), file in self.descriptors.items() if program in (None, holder)))

    def holders(self, file: File) -> list[str]:
        return [holder for (holder, _), held in self.descriptors.items() if held is file]

    def usable(self, program: str, slot: int) -> File:
        require((program, slot) in self.descriptors and not self.descriptors[program, slot].refused)
        return self.descriptors[program, slot]

    def is_unused(self, path: str) -> bool:
        """No open file has a name or lock at or below PATH, so the contract and the ordinary directory agree there."""
        used = [file.name.path for file in self.files()] + [file.lock[0] for file in self.files() if file.lock]
        return not any(f"{other}/".startswith(f"{path}/") for other in used if other)

    def growing(self) -> dict[str, File]:
        return {path: name.first for path, name in self.names.items() if name.first}

    def published(self) -> Picture:
        return {path: entry for path, entry in picture(self.top).items() if path not in self.growing()}

    def stored(self, name: Name) -> bytes:
        return b"" if name.path is None or name.first else (self.top / name.path).read_bytes()

    # ---- Open files ----

    def open(self, program: str, slot: int, member: int, path: str, flags: int, mode: int) -> None:
        require((program, slot) not in self.descriptors)
        require(flags & os.O_ACCMODE or not (self.top / path).is_dir())
        is_new = not os.path.exists(self.top / path)
        fd = os.open(self.top / path, flags & ~os.O_TRUNC, mode)
        name = self.names.setdefault(path, Name(path))
        file = self.descriptors[program, slot] = File(fd, flags, name, path, program, member, Kind.READ, self.stored(name))
        if not flags & os.O_ACCMODE:
            file.watches = name.first
            return
        replaces = flags & os.O_TRUNC or is_new and not flags & os.O_APPEND
        file.kind = Kind.REPLACE if replaces else Kind.APPEND if flags & os.O_APPEND else Kind.EDIT
        file.changed = bool(replaces or is_new)
        if is_new:
            name.first = file
            return
        os.close(fd)
        (self.scratch / "draft").write_bytes(b"" if replaces else self.stored(name))
        file.fd = os.open(self.scratch / "draft", flags & (os.O_ACCMODE | os.O_APPEND))
        os.unlink(self.scratch / "draft")

    def write(self, program: str, slot: int, data: bytes) -> None:
        file = self.usable(program, slot)
        write_all(file.fd, data)
        file.changed = True
        file.writers.add(program)
        if file.kind is Kind.APPEND:
            file.unpublished += data

    def ftruncate(self, program: str, slot: int, size: int) -> None:
        file = self.usable(program, slot)
        require(size == 0 or size != size_of(file.fd) and not (file.kind is Kind.APPEND and (file.has_published or file.changed)))
        os.ftruncate(file.fd, size)
        file.kind = Kind.REPLACE if size == 0 or file.kind is Kind.REPLACE else Kind.EDIT
        file.base = file.base if size else self.stored(file.name)
        file.changed, file.unpublished = True, b""
        file.writers.add(program)

    def read(self, program: str, slot: int) -> tuple[int, bytes] | int:
        """Only the size, if the file is not open for reading."""
        file = self.usable(program, slot)
        require(not file.watches or file.watches is file.name.first and file.watches.member == file.member)
        return size_of(file.fd) if file.flags & os.O_WRONLY else contents(file.fd)

    def fchmod(self, program: str, slot: int, mode: int) -> None:
        file = self.usable(program, slot)
        require(file.kind is not Kind.READ and file.name.path)
        os.chmod(self.top / str(file.name.path), mode)

    def fsync(self, program: str, slot: int) -> None:
        self.publish(self.usable(program, slot))

    def close(self, program: str, slot: int) -> None:
        require((program, slot) in self.descriptors)
        self._exclude_silent_heirs(program, [slot])
        file = self.descriptors.pop((program, slot))
        try:
            if not self.holders(file) or not self.sees_pids and size_of(file.fd):
                self.publish(file)
        finally:
            if not self.holders(file):
                self._release(file)

    def _exclude_silent_heirs(self, program: str, slots: list[int]) -> None:
        """The opener's close publishes although a child has the draft, unless that has written to it."""
        for file in (self.descriptors[program, slot] for slot in slots):
            left = {holder for (holder, slot), held in self.descriptors.items()
                    if held is file and (holder != program or slot not in slots)}
            require(not (self.sees_pids and file.changed and program == file.opener and left and not left & (file.writers | {program})))

    def _release(self, file: File) -> None:
        os.close(file.fd)
        if file.lock:
            os.close(file.lock[1])
        if file.name.first is file:
            if file.name.path:
                self.unlink(file.name.path)
            file.name.first = None

    # ---- Publishing ----

    def publish(self, file: File) -> None:
        name = file.name
        if file.failed or not file.changed or name.path is None:
            return
        is_current = file.base == self.stored(name)
        if file.kind is Kind.EDIT and not is_current:
            file.refused = True
            raise OSError(errno.ESTALE, "the record has changed")
        data = self.stored(name) + file.unpublished if file.kind is Kind.APPEND else file.data()
        if not data and not is_current and file.kind is Kind.REPLACE:
            file.changed = False
            return
        self._store(name, data)
        if is_current or file.kind is not Kind.APPEND:
            file.base = self.stored(name)
        file.changed, file.unpublished, file.has_published = False, b"", True
        if file.flags & os.O_APPEND and file.kind is Kind.REPLACE:
            file.kind = Kind.APPEND

    def _store(self, name: Name, data: bytes) -> None:
        path, new = self.top / str(name.path), self.scratch / "version"
        name.first = None
        new.write_bytes(data)
        os.chown(new, path.stat().st_uid, path.stat().st_gid)
        shutil.copymode(path, new)
        new.rename(path)

    def appenders(self) -> dict[str, list[File]]:
        """The drafts that have something to append, by path."""
        found: dict[str, list[File]] = {}
        for file in self.files():
            if file.kind is Kind.APPEND and file.unpublished and file.name.path and not file.failed:
                found.setdefault(file.name.path, []).append(file)
        return found

    def publish_appends(self, seen: Picture, crashed: Container[File] = ()) -> None:
        """Their order is free, and so is how much the CRASHED drafts lose. Takes the outcome SEEN on the mount, if it is allowed."""
        for path, drafts in self.appenders().items():
            added = (seen[path].data or b"" if path in seen else b"")[len(self.stored(drafts[0].name)):]
            for order in itertools.permutations(drafts):
                rest, kept = added, []
                for file in order:
                    kept.append((os.path.commonprefix([rest, file.unpublished]) or b"") if file in crashed else file.unpublished)
                    rest = rest.removeprefix(kept[-1])
                if b"".join(kept) == added:
                    break
            for file, data in zip(order, kept):
                file.unpublished = data
                if path in seen or file not in crashed:
                    self.publish(file)

    # ---- The end of programs and mounts ----

    def leave(self, program: str, killed: bool) -> None:
        drafts = [file for file in self.files(program) if file.kind is not Kind.READ]
        require(len({file.name for file in drafts}) == len(drafts))  # the kernel chooses the order of their closes
        self._exclude_silent_heirs(program, [slot for holder, slot in self.descriptors if holder == program])
        if killed and self.sees_pids:
            own = [file for file in drafts if program in {file.opener} | file.writers]
            require(all((set(self.holders(file)) == {program}) == (file in own) for file in drafts))
            self.require_discardable(own)
            for file in own:
                file.failed |= file.kind is not Kind.APPEND
        for holder, slot in list(self.descriptors):
            if holder == program:
                with contextlib.suppress(OSError):
                    self.close(program, slot)

    def require_discardable(self, files: list[File]) -> None:
        """The contract does not say what becomes of a new name to which nothing was appended, or of that name's other drafts."""
        for file in files:
            if file.name.first is file and file.name.path:
                require(file.kind is not Kind.APPEND or file.unpublished)
                require(all(other is file or other.kind is Kind.READ for other in self.files() if other.name is file.name))

    def discard(self, files: list[File]) -> None:
        self.descriptors = {key: file for key, file in self.descriptors.items() if file not in files}
        for file in files:
            self._release(file)

    # ---- Locks ----

    def lock(self, program: str, slot: int, kind: int) -> None:
        file = self.usable(program, slot)
        name = file.name
        require(not file.lock and name.path == file.opened_as)
        fd = os.open(self.scratch / f"lock {file.opened_as.replace('/', ' ')}", os.O_RDONLY | os.O_CREAT)
        try:
            fcntl.flock(fd, kind | fcntl.LOCK_NB)
        except OSError:
            os.close(fd)
            raise
        file.lock = file.opened_as, fd
        if file.kind is not Kind.READ and not file.changed:
            file.kind = Kind.APPEND if file.flags & os.O_APPEND else Kind.EDIT
            Path(f"/proc/self/fd/{file.fd}").write_bytes(self.stored(name))
            file.base = self.stored(name)

    def unlock(self, program: str, slot: int) -> None:
        file = self.usable(program, slot)
        if not file.lock:
            raise Unspecified
        os.close(file.lock[1])
        file.lock = None
        with contextlib.suppress(OSError):
            self.publish(file)

    # ---- Names ----

    def _forget(self, path: str) -> None:
        if path in self.names:
            self.names.pop(path).path = None

    def unlink(self, path: str) -> None:
        os.unlink(self.top / path)
        self._forget(path)

    def rename(self, member: int, source: str, target: str) -> None:
        require(not (self.top / source).is_dir())
        first = self.growing().get(source)
        if first and source != target and (self.top / target).is_file():
            require(first.member == member and not first.refused and target not in self.growing())
            self.publish(first)
            first.changed |= first.kind is not Kind.APPEND  # its own close publishes it again, and the last close wins
        os.rename(self.top / source, self.top / target)
        if source != target:
            self._forget(target)
            if source in self.names:
                self.names[target] = self.names.pop(source)
                self.names[target].path = target

    def truncate(self, path: str, size: int) -> None:
        require(path not in self.growing())
        self.open("truncate", 0, 0, path, os.O_WRONLY, 0)
        with contextlib.suppress(Unspecified):  # it has that size
            self.ftruncate("truncate", 0, size)
        self.close("truncate", 0)
