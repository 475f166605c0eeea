"""A mount as ProtoBase's block provider."""

from __future__ import annotations

import configparser
import contextlib
import errno
import os
import uuid
from typing import Any, BinaryIO

from proto_db import __version__ as protobase_version  # type: ignore[import]
from proto_db.common import AtomPointer  # type: ignore[import]
from proto_db.common import BlockProvider as AbstractBlockProvider

from ..errors import ProtofsError
from ..head import Head
from ..segment import Segment
from ..space import CACHE_SIZE, Pointer, Space
from .commit_guard import GuardedLock

LOCK_TIMEOUT_S = 60.0


class SegmentStream:
    """The stream of ``write_streamer``. Closing it syncs the segment, which stays open."""

    def __init__(self, segment: Segment) -> None:
        self._segment = segment

    def seek(self, offset: int) -> int:
        """Segments are append-only, so OFFSET must be the current end."""
        if offset != self._segment.end:
            raise ValueError(f"segment {self._segment.id} ends at {self._segment.end}, not at {offset}")
        return offset

    def write(self, data: bytes) -> int:
        """Appends all of DATA."""
        self._segment.append(data)
        return len(data)

    def close(self) -> None:
        """Makes it durable."""
        self._segment.sync()

    def __enter__(self) -> SegmentStream:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class BlockProvider(Space, AbstractBlockProvider):  # type: ignore[misc]
    """Segments, the root and its lock in the mount at WHERE, for ``protofs.Storage``. Thread-safe."""

    def __init__(self, where: str | os.PathLike[str], *, cache_size: int = CACHE_SIZE,
                 lock_timeout_s: float = LOCK_TIMEOUT_S) -> None:
        Space.__init__(self, where, cache_size, keeps_refused=True)
        self._root_lock = GuardedLock(self.mount, lock_timeout_s)
        self.last_root: tuple[Any, int] = None, 0  # see Storage.last_root()

    # What protofs.Storage uses

    def push(self, payload: bytes, atom_format: int, atom: Any = None) -> tuple[uuid.UUID, int]:
        """Appends PAYLOAD, which may encode ATOM, and returns (segment, offset). It is durable after the next sync()."""
        pushed = self._root_lock.guard.pushed = self.append_atom(payload, atom_format, lambda: self.losses.check_atom(atom, payload))
        return pushed

    def check_version(self) -> None:
        """Raises if the root is that of ProtoBase 2. A later read reports any other trouble."""
        try:
            root = self.current_root()
            head = root and Head.decode(self.read_atom(*root)[0])
        except ProtofsError:
            return
        if head:
            raise ProtofsError(errno.ENOTSUP, f"cannot use {self.mount.path}", self.mount.path,
                               f"it has a database of ProtoBase 2, which ProtoBase {protobase_version} cannot read")

    def _check_pushed(self) -> None:
        """A loss is raised once, and fails the thread's next commit even if ProtoBase swallows the exception."""
        guard = self._root_lock.guard
        try:
            if guard.pushed:
                self.losses.check(*guard.pushed)
        except ProtofsError as error:
            guard.taint(error)
            guard.pushed = None
            raise

    # ProtoBase's interface

    def get_config_data(self) -> configparser.ConfigParser:
        """Parses ``space/space.config``. The result is empty if the file does not exist."""
        config = configparser.ConfigParser()
        with self.mount.explaining("cannot read space.config"):
            # ConfigParser.read() would take any error for a missing file.
            with self.mount.opened_space() as space, contextlib.suppress(FileNotFoundError):
                with open(os.open("space.config", os.O_RDONLY, dir_fd=space), encoding="utf-8") as file:
                    config.read_file(file, "space.config")
        return config

    def get_new_wal(self) -> tuple[uuid.UUID, int]:
        """Begins a new segment, and returns (segment, 0)."""
        with self._lock:
            self._leave_stuck_segment()
            if self._segment.end > 0:
                self._begin_segment()
            return self._segment.id, 0

    def get_writer_wal(self) -> uuid.UUID:
        """The segment that this process writes."""
        return self._segment.id

    def write_streamer(self, wal_id: uuid.UUID) -> SegmentStream:
        """Appends to the segment that this process writes."""
        if wal_id != self._segment.id:
            raise ValueError(f"this process writes segment {self._segment.id}, not {wal_id}")
        return SegmentStream(self._segment)

    def get_reader(self, wal_id: uuid.UUID, position: int) -> BinaryIO:
        """The file of a segment, opened at POSITION."""
        with self.mount.explaining(f"cannot read segment {wal_id}"):
            file = open(os.path.join(self.mount.space, str(wal_id)), "rb")
            file.seek(position)
            return file

    def root_context_manager(self) -> GuardedLock:
        """The root lock, for a ``with``."""
        return self._root_lock

    def get_current_root_object(self) -> Any:
        """The AtomPointer that was published last; None in a new store."""
        root = self._current_root()
        if root != self.last_root[0]:
            self.check_version()
            number = self.mount.newest_root()  # first, so that it is not newer than the root
            root = self._current_root()
            self.last_root = root, number
        return root

    def _current_root(self) -> Any:
        root = self.current_root()
        return root and AtomPointer(*root)

    def update_root_object(self, new_root: Any) -> None:
        """Publishes an AtomPointer. When this returns, it is durable with everything that it points at."""
        segment = self._segment
        if new_root.transaction_id == segment.id and new_root.offset >= segment.durable:
            raise ProtofsError(errno.ENODATA, "cannot publish a root", self.mount.path,
                               "its bytes are still in the memory of this process, and would be lost with it; "
                               "use protofs.Storage, which writes them first")
        with self._root_lock as lock:
            lock.guard.check(self.mount.path)
            self.publish(lock.space, Pointer(new_root.transaction_id, new_root.offset))

    def close_wal(self, transaction_id: uuid.UUID) -> None:
        """Makes the segment durable and closes its file."""
        if transaction_id == self._segment.id:
            self._segment.close()
