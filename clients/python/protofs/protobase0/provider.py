"""A mount as ProtoBase's block provider."""

from __future__ import annotations

import configparser
import contextlib
import errno
import json
import os
import threading
import uuid
from typing import Any, BinaryIO

from proto_db.common import AtomPointer  # type: ignore[import]
from proto_db.common import BlockProvider as AbstractBlockProvider

from .errors import ProtofsError
from .losses import FAILOVER, Losses
from .mount import Mount
from .pages import PageCache
from .root_lock import RootLock
from .segment import Segment
from .unpublished import Unpublished

CACHE_SIZE = 64 << 20
LOCK_TIMEOUT_S = 60.0
# Segments are small, because `protofs gc --atoms` frees nothing in one that is still open. They grow to a share of
# what the process has written, because a bucket holds a limited number of them.
SEGMENT_SIZE = 4 << 20
SEGMENT_SIZE_MAX = 1 << 30
SEGMENT_SHARE = 1024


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


class BlockProvider(AbstractBlockProvider):  # type: ignore[misc]
    """Segments, the root and its lock in the mount at WHERE, for ``protofs.Storage``. Thread-safe.

    Each process that writes has a segment of its own, made when its first bytes are written. So one that only reads
    works on a read-only mount, too.
    """

    def __init__(self, where: str | os.PathLike[str], *, cache_size: int = CACHE_SIZE,
                 lock_timeout_s: float = LOCK_TIMEOUT_S) -> None:
        self.mount = Mount(where)
        self._losses = Losses(self.mount.path)
        self._pages = PageCache(self.mount.space, cache_size)
        self._root_lock = RootLock(self.mount, lock_timeout_s)
        self._lock = threading.Lock()  # serializes segment rotation
        self._segment = Segment(self.mount)
        self.own_segments = [self._segment.id]  # see Storage.own_segments()
        self._written = 0  # bytes in earlier segments
        self._unpublished = Unpublished(self._losses)
        self._unpublished.add(self._segment)
        self._publication_failed = False  # and the segments were not verified since
        self.last_root: tuple[Any, int] = None, 0  # see Storage.last_root()

    # What protofs.Storage uses

    def append(self, data: bytes, atom: Any = None) -> tuple[uuid.UUID, int]:
        """Appends DATA, which may encode ATOM, and returns (segment, offset). It is durable after the next sync()."""
        with self._lock:
            self._leave_stuck_segment()
            self._check_pushed()
            self._losses.check_atom(atom, data)
            size = max(SEGMENT_SIZE, min(self._written // SEGMENT_SHARE, SEGMENT_SIZE_MAX))
            if self._segment.end >= size or self._segment.is_over():
                self._begin_segment()
            pushed = self._root_lock.guard.pushed = self._segment.id, self._segment.append(data)
            return pushed

    def sync(self) -> None:
        """Makes everything durable that was appended before. Raises if bytes of this thread were lost."""
        with self._lock:
            self._leave_stuck_segment()
            segment = self._segment
        segment.sync()
        with self._lock:  # another thread may be abandoning the segment
            self._check_pushed()

    def read(self, segment: uuid.UUID, offset: int, size: int) -> bytes:
        """Up to SIZE bytes; fewer if the segment ends there."""
        own = self._segment
        if segment == own.id:
            pending = own.read_pending(offset, size)
            if pending is not None:
                return pending
        with self.mount.explaining(f"cannot read segment {segment}"):
            return self._pages.read(segment, offset, size)

    def drop_cache(self, segment: uuid.UUID) -> None:
        """The caches may hold atoms that have been freed."""
        with self.mount.explaining(f"cannot read segment {segment}"):
            self._pages.drop(segment)

    def _leave_stuck_segment(self) -> None:
        """Looks for the cause of a failure, so that it does not fail the next commit too."""
        if self._segment.abandon_if_stuck():
            self._losses.add(self._segment.id, self._segment.durable, FAILOVER)
            self._begin_segment()
        elif self._segment.failed or self._publication_failed:
            self._publication_failed = False
            with contextlib.suppress(ProtofsError):  # the commit verifies them again
                self._leave_removed_segments()

    def _leave_removed_segments(self) -> None:
        if self._unpublished.drop_removed():
            self._begin_segment()

    def _verify(self, root: Any) -> None:
        """Raises if ROOT, or an atom that this thread has pushed, may need a removed segment."""
        with self._lock:
            self._leave_removed_segments()
            self._check_pushed()
            self._losses.check(root.transaction_id, root.offset)

    def _publish(self, space: int, root: Any) -> None:
        """Under the root lock. Publishes ROOT if all segments that it may need are there; see unpublished.py."""
        with self._lock:
            self._check_pushed()
            self._losses.check(root.transaction_id, root.offset)
            lengths = self._unpublished.lengths()
            others = [segment for segment in lengths if segment.id != root.transaction_id]
            removable = {segment for segment in lengths if not self._unpublished.is_protected(segment)}
        # Protect them first, or they could be removed between the verification and the root.
        exposed = not removable.isdisjoint(others) and not _repeat_root(space)
        if others or removable:
            self._verify(root)
        if others and not exposed:
            with self._lock:  # now, since a publication that raises may have happened
                self._unpublished.published({segment: lengths[segment] for segment in others})
        _replace_root(space, json.dumps({"transaction_id": str(root.transaction_id), "offset": root.offset}).encode())
        if exposed:
            self._verify(root)
        with self._lock:
            self._unpublished.published(lengths)

    def _check_pushed(self) -> None:
        """A loss is raised once, and fails the thread's next commit even if ProtoBase swallows the exception."""
        guard = self._root_lock.guard
        try:
            if guard.pushed:
                self._losses.check(*guard.pushed)
        except ProtofsError as error:
            guard.taint(error)
            guard.pushed = None
            raise

    def _begin_segment(self) -> None:
        self._segment.close()
        self._written += self._segment.end
        self._segment = Segment(self.mount)
        self.own_segments.append(self._segment.id)
        self._unpublished.add(self._segment)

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

    def root_context_manager(self) -> RootLock:
        """The root lock, for a ``with``."""
        return self._root_lock

    def get_current_root_object(self) -> Any:
        """The AtomPointer that was published last; None in a new store."""
        root = self._current_root()
        if root != self.last_root[0]:
            number = self.mount.newest_root()  # first, so that it is not newer than the root
            root = self._current_root()
            self.last_root = root, number
        return root

    def _current_root(self) -> Any:
        with self.mount.explaining("cannot read the root"):
            try:
                text = _read_root(os.path.join(self.mount.space, "space_root"))
            except FileNotFoundError:
                # An unmounted store must not pass for one without a root, or ProtoBase would start an empty database.
                with self.mount.opened_space() as space:
                    try:
                        text = _read_root("space_root", dir_fd=space)
                    except FileNotFoundError:
                        return None
        root = json.loads(text)
        return AtomPointer(uuid.UUID(root["transaction_id"]), int(root["offset"]))

    def update_root_object(self, new_root: Any) -> None:
        """Publishes an AtomPointer. When this returns, it is durable with everything that it points at."""
        segment = self._segment
        if new_root.transaction_id == segment.id and new_root.offset >= segment.durable:
            raise ProtofsError(errno.ENODATA, "cannot publish a root", self.mount.path,
                               "its bytes are still in the memory of this process, and would be lost with it; "
                               "use protofs.Storage, which writes them first")
        with self._root_lock as lock, self.mount.explaining("cannot publish a root"):
            lock.guard.check(self.mount.path)
            try:
                self._publish(lock.space, new_root)
            except OSError:
                self._publication_failed = True
                raise

    def close_wal(self, transaction_id: uuid.UUID) -> None:
        """Makes the segment durable and closes its file."""
        if transaction_id == self._segment.id:
            self._segment.close()

    def close(self) -> None:
        """Makes everything durable and closes all files."""
        try:
            self.sync()
            self._segment.close()
        finally:
            self._pages.clear()


def _read_root(path: str, dir_fd: int | None = None) -> bytes:
    file = os.open(path, os.O_RDONLY, dir_fd=dir_fd)
    try:
        return os.read(file, 4096)  # 80 bytes of JSON
    finally:
        os.close(file)


def _repeat_root(space: int) -> bool:
    """Publishes the current root again, which protects all segments from removal. Returns False if there is none."""
    try:
        text = _read_root("space_root", dir_fd=space)
    except FileNotFoundError:
        return False
    _replace_root(space, text)
    return True


def _replace_root(space: int, text: bytes) -> None:
    """The mount makes the rename durable before it returns."""
    name = f"space_root.{threading.get_native_id()}.{uuid.uuid4().hex}.tmp"
    file = os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o666, dir_fd=space)
    try:
        try:
            os.write(file, text)
        finally:
            os.close(file)
        os.rename(name, "space_root", src_dir_fd=space, dst_dir_fd=space)
    except BaseException:
        with contextlib.suppress(OSError):
            os.unlink(name, dir_fd=space)
        raise
