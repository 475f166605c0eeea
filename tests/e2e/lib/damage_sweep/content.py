"""The filesystem of the sweep. Every page and every new name is unique, so that a search finds it in the segments."""
import enum
import errno
import os
import random
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from lib import Pointer, append, below_mount, frame, publish, read, write

ROOT = "roots/current"
SMALL, LARGE = 9_000, 280_000  # stored in the log, and in a data segment


class Gone(enum.Enum):
    MISSING = "missing"
    UNREADABLE = "unreadable"


Value = bytes | Gone
State = dict[str, Value]  # by path in the mount: files, files of snapshots, atoms, and ROOT


@dataclass(frozen=True)
class Step:
    """A synced change. Its first transaction holds NAME. UNDONE is what its paths may show if it is lost."""
    name: str
    undone: dict[str, list[Value]]


class Content:
    def __init__(self) -> None:
        self.random = random.Random(0)
        self.files: dict[str, bytes] = {}
        self.atoms: dict[Pointer, bytes] = {}
        self.roots: list[Pointer] = []
        self.steps: list[Step] = []

    def state(self) -> State:
        return {**self.files, **{f"atoms/{pointer}": data for pointer, data in self.atoms.items()}, ROOT: self.roots[-1].json()}

    # Each session ends with an unmount, and so with a run. The first run is too large to be merged with the later ones.

    def first_session(self, top: Path) -> None:
        (top / "files").mkdir()
        for number in range(16):
            self._create(top, f"files/old-{number:02}", LARGE if number % 4 == 0 else SMALL)
            for attribute in range(5):
                os.setxattr(top / f"files/old-{number:02}", f"user.{attribute}", bytes(1000))
        os.link(top / "files/old-04", top / "files/hard-link")
        self._note("hard-link", {"files/hard-link": self.files["files/old-04"]})
        self._publish(top)
        self._snapshot(top, "monday")

    def second_session(self, top: Path) -> None:
        self._replace(top, "files/old-00", LARGE)
        self._replace(top, "files/old-01", SMALL)
        write(top / ".protofs/.ctl/seal", b"1", os.O_WRONLY)
        self._create(top, "files/second-large", LARGE)
        self._snapshot(top, "tuesday")

    def last_session(self, top: Path, upload: Callable[[], object]) -> None:
        self._create(top, "files/tail-first", LARGE)
        self._publish(top)
        upload()
        self._replace(top, "files/old-02", SMALL)
        for number in range(9):
            self._create(top, f"files/tail-{number}", LARGE if number == 4 else SMALL)
        upload()
        self._create(top, "files/tail-last", LARGE)
        upload()

    def small_commits(self, top: Path, count: int) -> None:
        for number in range(count):
            self._create(top, f"files/logged-{number}", 5_000)

    def session_elsewhere(self, top: Path) -> None:
        self._create(top, "files/away-large", LARGE)
        self._replace(top, "files/old-03", SMALL)
        self._publish(top)

    def _note(self, name: str, changes: dict[str, bytes]) -> None:
        self.steps.append(Step(name, {path: [self.files.get(path, Gone.MISSING)] for path in changes}))
        self.files.update(changes)

    def _create(self, top: Path, path: str, size: int) -> None:
        self._note(os.path.basename(path), {path: self.random.randbytes(size)})
        self.steps[-1].undone[path].append(b"")  # the creation is a transaction of its own
        write(top / path, self.files[path], sync=True)

    def _replace(self, top: Path, path: str, size: int) -> None:
        name = f"step-{len(self.steps)}.tmp"
        self._note(name, {path: self.random.randbytes(size)})
        write(top / name, self.files[path], sync=True)
        os.rename(top / name, top / path)
        write(top / ".protofs/.ctl/sync", b"1", os.O_WRONLY)

    def _snapshot(self, top: Path, name: str) -> None:
        (top / ".protofs/snap" / name).mkdir()
        self._note(name, {f"snap/{name}/{path}": data for path, data in self.files.items() if path.startswith("files/")})

    def _publish(self, top: Path) -> None:
        """A segment of atoms, with a commit for each, and a root at the last."""
        segment, offset = f"aaaaaaaa-0000-4000-8000-{len(self.roots):012}", 0
        for _ in range(5):
            pointer, data = Pointer(segment, offset), self.random.randbytes(35_000)
            append(top / ".protofs/space" / segment, frame(data))
            self.atoms[pointer] = data
            offset += len(frame(data))
        publish(top, pointer)
        self.roots.append(pointer)

    def observe(self, top: Path) -> State:
        return {path: _value_at(top, path) for path in self.state()}


def _value_at(top: Path, path: str) -> Value:
    try:
        data: bytes = read(below_mount(top, path))
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.EIO):
            raise
        return Gone.MISSING if error.errno == errno.ENOENT else Gone.UNREADABLE
    return Pointer.of_json(data).json() if path == ROOT else data
