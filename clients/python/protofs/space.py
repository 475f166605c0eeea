"""The directory ``space/`` of a mount: the segments that this process appends to, those of all others, and the root."""

from __future__ import annotations

import contextlib
import errno
import json
import os
import struct
import threading
import uuid
from collections.abc import Callable, Iterator
from typing import NamedTuple

from .errors import ProtofsError
from .losses import FAILOVER, NO_SPACE, Losses
from .mount import Mount
from .pages import PageCache
from .segment import Segment
from .unpublished import Unpublished

FORMAT_RAW, FORMAT_JSON, FORMAT_MSGPACK = 0, 1, 2
CACHE_SIZE = 64 << 20
# Segments are small, because `protofs gc --atoms` frees nothing in one that is still open. They grow to a share of
# what the process has written, because a bucket holds a limited number of them.
SEGMENT_SIZE = 4 << 20
SEGMENT_SIZE_MAX = 1 << 30
SEGMENT_SHARE = 1024

_HEADER = struct.Struct("<QB")  # size of the payload, format
_FREED = b"\xff" * 4  # ends the header of an atom that compaction has freed


class Pointer(NamedTuple):
    segment: uuid.UUID
    offset: int

    def __str__(self) -> str:
        return f"{self.segment}/{self.offset}"

    def as_json(self) -> dict[str, object]:
        return {"transaction_id": str(self.segment), "offset": self.offset}

    @classmethod
    def parse(cls, text: str) -> Pointer:
        segment, offset = text.split("/")
        return cls(uuid.UUID(segment), int(offset))

    @classmethod
    def of_json(cls, members: dict[str, str | int]) -> Pointer:
        return cls(uuid.UUID(str(members["transaction_id"])), int(members["offset"]))


class Space:
    """Thread-safe. Each process that writes has a segment of its own, made when its first bytes are written. So one that
    only reads works on a read-only mount, too.

    Bytes that did not fit are written before all later ones if it KEEPS_REFUSED, and are otherwise given up.
    """

    def __init__(self, where: str | os.PathLike[str], cache_size: int, keeps_refused: bool) -> None:
        self._keeps_refused = keeps_refused
        self.mount = Mount(where)
        self.losses = Losses(self.mount.path)
        self._pages = PageCache(self.mount.space, cache_size)
        self._lock = threading.Lock()  # serializes segment rotation
        self._segment = Segment(self.mount)
        self.own_segments = [self._segment.id]  # oldest first; only the last one is open
        self._written = 0  # bytes in earlier segments
        self._unpublished = Unpublished(self.losses)
        self._unpublished.add(self._segment)
        self._publication_failed = False  # and the segments were not verified since

    def append_atom(self, payload: bytes, atom_format: int, check: Callable[[], None]) -> Pointer:
        """The atom is durable after the next sync() or publish(). CHECK raises if it points at lost bytes."""
        with self._lock:
            self._leave_stuck_segment()
            self._check_pushed()
            check()
            size = max(SEGMENT_SIZE, min(self._written // SEGMENT_SHARE, SEGMENT_SIZE_MAX))
            if self._segment.end >= size or self._segment.is_over():
                self._begin_segment()
            return Pointer(self._segment.id, self._segment.append(_HEADER.pack(len(payload), atom_format) + payload))

    def sync(self) -> None:
        """Makes everything durable that was appended before."""
        with self._lock:
            self._leave_stuck_segment()
            segment = self._segment
        segment.sync()
        with self._lock:  # another thread may be abandoning the segment
            self._check_pushed()

    def read(self, segment: uuid.UUID, offset: int, size: int) -> bytes:
        """Up to SIZE bytes; fewer if the segment ends there."""
        own = self._segment
        if segment.int == own.id.int and (pending := own.read_pending(offset, size)) is not None:
            return pending
        if (cached := self._pages.read_cached(segment, offset, size)) is not None:
            return cached
        with self.mount.explaining(f"cannot read segment {segment}"):
            return self._pages.read(segment, offset, size)

    def read_atom(self, segment: uuid.UUID, offset: int) -> tuple[bytes, int]:
        """The payload and its format."""
        header = self.read(segment, offset, _HEADER.size)
        if len(header) < _HEADER.size:
            raise self.broken(Pointer(segment, offset), "it is past the end of the segment")
        if header.endswith(_FREED):
            raise self.broken(Pointer(segment, offset),
                              "`protofs gc` has freed it; repeat the work in a new transaction, with objects that it has read")
        size, atom_format = _HEADER.unpack(header)
        payload = self.read(segment, offset + _HEADER.size, size)
        if len(payload) < size:
            raise self.broken(Pointer(segment, offset), f"the segment ends after {len(payload)} of its {size} bytes")
        return payload, atom_format

    def broken(self, pointer: Pointer, reason: str) -> ProtofsError:
        return ProtofsError(errno.EBADMSG, f"cannot read atom {pointer}", self.mount.path, reason)

    def drop_cache(self, segment: uuid.UUID) -> None:
        """The caches may hold atoms that have been freed."""
        with self.mount.explaining(f"cannot read segment {segment}"):
            self._pages.drop(segment)

    def current_root(self) -> Pointer | None:
        """The root that was published last; None in a new filesystem."""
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
        return Pointer.of_json(json.loads(text))

    def roots(self) -> Iterator[Pointer]:
        """The kept roots, newest first."""
        with self.mount.explaining("cannot read the roots"):
            for number in range(self.mount.newest_root(), 0, -1):
                try:
                    text = _read_root(os.path.join(self.mount.views, "roots", str(number)))
                except FileNotFoundError:
                    return
                yield Pointer.of_json(json.loads(text))

    def publish(self, space: int, root: Pointer, swap: Callable[[], None] | None = None) -> None:
        """Makes ROOT the root, durably and with all that was appended before. SPACE is that of the root lock.

        SWAP, if given, does that instead of a rename of space_root.
        """
        with self.mount.explaining("cannot publish a root"):
            try:
                self._publish(space, root, swap or (lambda: _replace_root(space, json.dumps(root.as_json()).encode())))
            except OSError:
                self._publication_failed = True
                raise

    def close(self) -> None:
        """Makes everything durable and closes all files."""
        try:
            self.sync()
            self._segment.close()
        finally:
            self._pages.clear()

    def _check_pushed(self) -> None:
        """Under the lock. A subclass may raise here if bytes of the calling thread were lost."""

    def _leave_stuck_segment(self) -> None:
        """Looks for the cause of a failure, so that it does not fail the next commit too."""
        if self._segment.lacked_space and not self._keeps_refused:
            self._segment.abandoned = True
            self.losses.add(self._segment.id, self._segment.durable, NO_SPACE)
            self._begin_segment()
        elif self._segment.abandon_if_stuck():
            self.losses.add(self._segment.id, self._segment.durable, FAILOVER)
            self._begin_segment()
        elif self._segment.failed or self._publication_failed:
            self._publication_failed = False
            with contextlib.suppress(ProtofsError):  # the commit verifies them again
                self._leave_removed_segments()

    def _leave_removed_segments(self) -> None:
        if self._unpublished.drop_removed():
            self._begin_segment()

    def _begin_segment(self) -> None:
        self._segment.close()
        self._written += self._segment.end
        self._segment = Segment(self.mount)
        self.own_segments.append(self._segment.id)
        self._unpublished.add(self._segment)

    def _verify(self, root: Pointer) -> None:
        """Raises if ROOT, or an atom that this thread has pushed, may need a removed segment."""
        with self._lock:
            self._leave_removed_segments()
            self._check_pushed()
            self.losses.check(*root)

    def _publish(self, space: int, root: Pointer, swap: Callable[[], None]) -> None:
        """Publishes ROOT if all segments that it may need are there; see unpublished.py."""
        with self._lock:
            self._check_pushed()
            self.losses.check(*root)
            current = self._segment
            lengths = self._unpublished.lengths()
            others = [segment for segment in lengths if segment.id != root.segment]
            removable = {segment for segment in lengths if not self._unpublished.is_protected(segment)}
        # Protect them first, or they could be removed between the verification and the root.
        exposed = not removable.isdisjoint(others) and not _repeat_root(space)
        if others or removable:
            self._verify(root)
        if others and not exposed:
            with self._lock:  # now, since a publication that raises may have happened
                self._unpublished.published({segment: lengths[segment] for segment in others})

        def commit() -> None:
            with self.mount.explaining("cannot publish a root"):
                swap()

        if root.segment == current.id and root.offset >= current.durable:
            lengths[current] = current.sync(commit)
        else:
            commit()
        if exposed:
            self._verify(root)
        with self._lock:
            self._unpublished.published(lengths)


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
    """The mount makes all earlier writes durable, and then the rename, before it returns."""
    name = f"space_root.{threading.get_native_id()}.{uuid.uuid4().hex}.tmp"
    file = os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o666, dir_fd=space)
    try:
        try:
            os.write(file, text)
        finally:
            os.close(file)
        os.rename(name, "space_root", src_dir_fd=space, dst_dir_fd=space)
    except BaseException as error:
        if getattr(error, "errno", None) != errno.EROFS:  # the role has ended, and a second failure would hide the reason
            with contextlib.suppress(OSError):
                os.unlink(name, dir_fd=space)
        raise
