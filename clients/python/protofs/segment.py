"""The segment that this process appends to.

ProtoBase hands out the offset of an atom before its bytes are in the file, so the file must come to hold exactly
these bytes in this order, whatever fails on the way:

    [0, durable)                       on the disk, flushed
    [durable, durable + pending)       in memory, and perhaps in the file: an fsync of it has not returned yet

After a failure the file is reopened. The pending bytes that it already has are verified, and the rest is appended. So
neither a full disk nor a restart of the daemon loses data. Only after a failover or its removal does the file accept no
more bytes: space.py then abandons the pending ones, and refuses the commits that depend on them.
"""

from __future__ import annotations

import errno
import os
import threading
import time
import uuid
from collections.abc import Callable

from .errors import ProtofsError
from .mount import DAEMON_ENDED, Mount

PENDING_MAX = 8 << 20  # bytes; a larger transaction is written while it is being made
_IDLE_S = 0.1  # a failover takes longer than this


class Segment:
    """An append-only file in ``space/``, made when its first bytes are written. Thread-safe."""

    def __init__(self, mount: Mount) -> None:
        self.id = uuid.uuid4()
        self._mount = mount
        self._pid = os.getpid()
        self._file: int | None = None
        # How many bytes are durable, and those that follow. One assignment changes both: a signal handler may raise an
        # exception between any two.
        self._tail = (0, bytearray())
        self._memory = threading.Lock()  # of _tail; never held during I/O
        self._writing = threading.Lock()  # taken first
        self._synced_at = 0.0
        self.failed = False  # the last sync()
        self.lacked_space = False  # that was why
        self.abandoned = False

    @property
    def durable(self) -> int:
        """How many bytes are on the disk, flushed."""
        return self._tail[0]

    @property
    def end(self) -> int:
        """Where the next bytes go."""
        with self._memory:
            durable, pending = self._tail
            return durable + len(pending)

    def is_over(self) -> bool:
        """Whether the segment is durable and accepts no more appends, as after a failover.

        Checked before an offset is returned, since an offset cannot be revoked.
        """
        if time.monotonic() < self._synced_at + _IDLE_S or not 0 < self.durable == self.end:
            return False
        check_process(self._pid, self._mount)
        with self._writing:
            self._close_file()
            try:
                self._file = self._open()
            except OSError:
                return True  # if a new segment has the same trouble, sync() explains it
            self._synced_at = time.monotonic()
            return False

    def abandon_if_stuck(self) -> bool:
        """Gives up the pending bytes if writing them has failed, and the file accepts no appends any more."""
        if not self.failed:
            return False
        check_process(self._pid, self._mount)
        with self._writing:
            if self.failed and not self.abandoned:
                try:
                    os.close(self._open())
                except OSError as error:
                    # EEXIST: it was removed before its first sync. sync() explains any other trouble.
                    self.abandoned = error.errno in (errno.EROFS, errno.EEXIST)
            return self.abandoned

    def is_removed(self) -> bool:
        """Whether the mount has lost the durable bytes. Raises if that cannot be told."""
        durable = self.durable
        if durable == 0:
            return False
        with self._mount.explaining(f"cannot verify segment {self.id}"), self._mount.opened_space() as space:
            try:
                file = os.open(str(self.id), os.O_RDONLY, dir_fd=space)
            except FileNotFoundError:
                return True
            try:
                os.fsync(file)  # a follower asks the leader, and fails if only its own copy is left
                return os.fstat(file).st_size < durable
            finally:
                os.close(file)

    def append(self, data: bytes) -> int:
        """Buffers DATA and returns its offset. It is durable after the next sync()."""
        check_process(self._pid, self._mount)
        waiting = self.end - self.durable
        if waiting > 0 and waiting + len(data) > PENDING_MAX:
            self.sync()
        with self._memory:
            durable, pending = self._tail
            offset = durable + len(pending)
            pending += data
            return offset

    def read_pending(self, offset: int, size: int) -> bytes | None:
        """Reads from the buffer. Returns None if OFFSET is durable, and must be read from the file."""
        with self._memory:
            durable, pending = self._tail
            start = offset - durable
            return None if start < 0 else bytes(pending[start:start + size])

    def sync(self, commit: Callable[[], None] | None = None) -> int:
        """Makes all bytes durable that were appended before, unless they were abandoned. Returns the durable length.

        COMMIT, if given, runs once they are written. It must make them durable, and so replaces the fsync.
        """
        with self._writing:
            with self._memory:
                data = bytes(self._tail[1])
            if not data or self.abandoned:
                if commit:
                    commit()
                return self.durable
            check_process(self._pid, self._mount)
            with self._mount.explaining(f"cannot write to segment {self.id}"):
                try:
                    self._write(data, flushes=not commit)
                    if commit:
                        commit()
                    with self._memory:
                        durable, pending = self._tail
                        self._tail = (durable + len(data), pending[len(data):])
                    self._synced_at = time.monotonic()
                    self.failed = self.lacked_space = False
                except BaseException as error:
                    self.failed = True
                    self.lacked_space = getattr(error, "errno", None) in (errno.ENOSPC, errno.EDQUOT)
                    self._close_file()
                    raise
            return self.durable

    def _write(self, data: bytes, flushes: bool) -> None:
        if self._file is not None:
            try:
                _write_rest(self._file, data, 0, flushes)
                return
            except OSError as error:
                if error.errno not in DAEMON_ENDED:
                    raise
            self._close_file()  # the daemon may have been restarted since
        self._file = self._open()
        _write_rest(self._file, data, self._count_written(self._file, data), flushes)

    def _open(self) -> int:
        # Recreating a file that had durable bytes would hide their loss.
        flags = os.O_RDWR | os.O_APPEND | (0 if self.durable else os.O_CREAT)
        with self._mount.opened_space() as space:
            return os.open(str(self.id), flags, 0o666, dir_fd=space)

    def _count_written(self, file: int, data: bytes) -> int:
        """How much of DATA an attempt that failed has left in the file."""
        there = os.fstat(file).st_size - self.durable
        if there == 0:
            return 0
        if not 0 < there <= len(data) or _read(file, self.durable, there) != data[:there]:
            raise ProtofsError(errno.ESTALE, f"cannot keep using segment {self.id}", self._mount.path,
                               f"it has {self.durable + there} bytes, of which {self.durable} are known; "
                               "open a new storage")
        return there

    def _close_file(self) -> None:
        if self._file is not None:
            try:
                os.close(self._file)
            except OSError:
                pass  # The caller reports the original error.
            self._file = None

    def close(self) -> None:
        """Makes everything durable and closes the file."""
        try:
            self.sync()
        finally:
            with self._writing:
                self._close_file()


def _write_rest(file: int, data: bytes, written: int, flushes: bool) -> None:
    view = memoryview(data)
    while written < len(data):
        written += os.write(file, view[written:])
    if flushes:
        os.fsync(file)


def _read(file: int, offset: int, size: int) -> bytes:
    pieces = []
    while size > 0 and (piece := os.pread(file, size, offset)):
        pieces.append(piece)
        offset += len(piece)
        size -= len(piece)
    return b"".join(pieces)


def check_process(pid: int, mount: Mount) -> None:
    """Two processes that append to one segment would give the same offset to different atoms."""
    if os.getpid() != pid:
        raise ProtofsError(errno.EPERM, f"cannot write to {mount.path}", mount.path,
                           "this storage was opened before a fork; each process that writes opens its own")
