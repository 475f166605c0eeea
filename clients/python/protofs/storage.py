"""A mount as the storage of ProtoBase 2: its contract ``SharedStorage``.

A commit appends its atoms and a head (head.py), and publishes that head under the root lock. If the daemon ends or the leader
changes meanwhile, the publication may still take effect later. The storage then waits for the mount, and settles that:

1. It takes the lock again. If the epoch has advanced, the history of the roots shows whose commit has got it.
2. Otherwise it publishes a copy of the current head. The earlier attempt can no longer succeed, since it was based on an older root.
"""

from __future__ import annotations

import contextlib
import errno
import os
import threading
import time
from collections.abc import Collection, Iterator
from typing import Any, Self

import msgpack  # type: ignore[import]  # proto_db needs it, too
from proto_db import __version__ as protobase_version  # type: ignore[import]
from proto_db import errors
from proto_db.core.atom import AtomPointer  # type: ignore[import]
from proto_db.refusals import refused  # type: ignore[import]
from proto_db.storage import format as formats  # type: ignore[import]
from proto_db.storage.base import SharedStorage, check_lock_timeout  # type: ignore[import]

from .errors import ProtofsError
from .head import Head
from .references import ReferenceCheck
from .root_lock import RootLock
from .space import CACHE_SIZE, FORMAT_JSON, FORMAT_MSGPACK, FORMAT_RAW, Pointer, Space

PAYLOAD_MAX = 2 << 30  # the collector reads no larger atom

_EMPTY_BLOB = b"\xc4\x00"  # MessagePack, since an atom has at least one byte
_NOT_PUBLISHED = (errno.ENOSPC, errno.EDQUOT, errno.EACCES, errno.EPERM, errno.EMFILE, errno.ENFILE)
_DAMAGED = (errno.EBADMSG, errno.ENOENT, errno.EINVAL)
_SETTLE_PAUSE_S = 0.05


class Storage(SharedStorage):  # type: ignore[misc]
    """``ObjectSpace(Storage("/srv/data"))``, where protofs is mounted at /srv/data. A commit is durable when it returns.

    Thread-safe; each process opens its own. The arguments are those of ProtoBase's ``FileStorage``. LOCK_TIMEOUT, in seconds,
    is also how long an interrupted commit keeps trying to learn its outcome. Each error is one of ProtoBase's, and its
    ``__cause__`` is the ``ProtofsError``.
    """

    root_lock_is_global = False  # a restart of the daemon or a failover takes the lock from its holder

    def __init__(self, where: str | os.PathLike[str], *, cache_bytes: int = CACHE_SIZE, lock_timeout: float = 30.0,
                 read_only: bool = False) -> None:
        self._lock_timeout = check_lock_timeout(lock_timeout)
        if type(cache_bytes) is not int or cache_bytes < 0 or type(read_only) is not bool:
            raise errors.ProtoValidationError("cache_bytes must be a natural number, and read_only a bool")
        try:
            self._space = Space(where, cache_bytes, keeps_refused=False)
        except ProtofsError as error:
            raise errors.ProtoValidationError(str(error)) from error
        self._mount = self._space.mount
        self._is_read_only = read_only
        self._is_closed = False
        self._references = ReferenceCheck(self._space)
        self._lock = RootLock(self._mount, lock_timeout, keeps_space=True)
        self._holder: int | None = None  # the thread in root_lock()
        self._owes_flush = False  # to the holder
        self._base: str | None = None  # the root that the holder has seen last
        self._versions = {formats.write_version()}  # of the pushed atoms
        self._last = "", Head()  # a root that was read or published, and its head
        self.read_root()  # refuses another kind of database

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def read_only(self) -> bool:
        return self._is_read_only

    @property
    def written_version(self) -> int:
        return int(max(self._versions.copy()))

    def push_atom(self, payload: dict[str, Any], *, features: Collection[str] = frozenset()) -> AtomPointer:
        self._check_writable()
        if not isinstance(payload, dict):
            raise errors.ProtoValidationError(f"an atom must be a dict, not a {type(payload).__name__}")
        self._versions.add(formats.atom_version(payload, features))
        try:
            packed = msgpack.packb(payload)
        except (TypeError, ValueError, OverflowError) as error:
            raise errors.ProtoValidationError(f"the atom cannot be encoded: {error}") from error
        return self._append(packed, FORMAT_MSGPACK, payload)

    def push_blob(self, data: bytes) -> AtomPointer:
        self._check_writable()
        if not isinstance(data, bytes | bytearray | memoryview):
            raise errors.ProtoValidationError(f"a blob must be bytes, not a {type(data).__name__}")
        return self._append(bytes(data), FORMAT_RAW, {}) if data else self._append(_EMPTY_BLOB, FORMAT_MSGPACK, {})

    def get_atom(self, ptr: AtomPointer) -> dict[str, Any]:
        payload, atom_format = self._read(ptr.segment, ptr.offset)
        try:
            atom = msgpack.unpackb(payload) if atom_format == FORMAT_MSGPACK else None
        except (msgpack.UnpackException, ValueError) as error:
            raise formats.undecodable_atom(ptr, error) from error
        if not isinstance(atom, dict):
            raise errors.ProtoCorruptionError(f"{Pointer(ptr.segment, ptr.offset)} in {self._mount.path} is no object")
        return atom

    def get_blob(self, ptr: AtomPointer) -> bytes:
        payload, atom_format = self._read(ptr.segment, ptr.offset)
        if atom_format != FORMAT_RAW and payload != _EMPTY_BLOB:
            raise errors.ProtoCorruptionError(f"{Pointer(ptr.segment, ptr.offset)} in {self._mount.path} is no blob")
        return payload if atom_format == FORMAT_RAW else b""

    def flush(self) -> None:
        """Under the root lock, the publication or the release completes this. That saves each commit a flush of the disk."""
        self._check_open()
        if self._holder == threading.get_ident():
            self._owes_flush = True
            return
        with self._translating():
            self._space.sync()

    def read_root(self) -> formats.RootRecord | None:
        self._check_open()
        with self._translating():
            head = self._read_head(self._fetch_root())
        return head.root and formats.RootRecord(head.version, *head.root, head.epoch)

    def publish_root(self, ptr: AtomPointer, expected_epoch: int | None, *, version: int | None = None) -> formats.RootRecord:
        self._check_writable()
        if not isinstance(ptr, AtomPointer) or not (expected_epoch is None or type(expected_epoch) is int and expected_epoch >= 0):
            raise errors.ProtoValidationError("a root needs an AtomPointer, and an epoch that is a natural number or None")
        try:
            with contextlib.nullcontext() if self._holder == threading.get_ident() else self.root_lock(), self._translating():
                return self._advance(Pointer(ptr.segment, ptr.offset), expected_epoch, version or 0)
        except OSError as error:  # from a signal handler, at any point
            raise errors.ProtoOutcomeUnknownError(f"the commit may or may not have happened: {error!r}") from error

    def publish_outcome(self, ptr: AtomPointer, epoch: int) -> bool | None:
        """None until some root has EPOCH, and after `protofs prune` has dropped that root."""
        self._check_open()
        with self._translating():
            found = self._find_epoch(epoch)
        return None if found is None else found.root == (ptr.segment, ptr.offset)

    def root_lock(self, timeout: float | None = None) -> contextlib.AbstractContextManager[None]:
        self._check_writable()
        return self._locked(self._lock_timeout if timeout is None else check_lock_timeout(timeout, "timeout"))

    def close(self) -> None:
        """Makes the pushed atoms durable, if it can. No commit depends on that."""
        if not self._is_closed:
            self._is_closed = True
            self._unlock()
            self._lock.close()
            with contextlib.suppress(ProtofsError):
                self._space.close()

    # Atoms

    def _append(self, payload: bytes, atom_format: int, members: dict[str, Any]) -> AtomPointer:
        if len(payload) > PAYLOAD_MAX:
            raise errors.ProtoValidationError(f"an atom has at most {PAYLOAD_MAX} bytes, not {len(payload)}")
        try:
            return AtomPointer(*self._space.append_atom(payload, atom_format, lambda: self._references.check_atom(members, payload)))
        except ProtofsError as error:
            raise self._translate(error) from error

    def _read(self, segment: Any, offset: int) -> tuple[bytes, int]:
        self._check_open()
        try:
            return self._space.read_atom(segment, offset)
        except ProtofsError as error:
            if error.errno not in _DAMAGED:
                raise self._translate(error) from error
            with self._translating(), self._mount.explaining("cannot read an atom"), self._mount.opened_space():
                raise errors.ProtoCorruptionError(str(error)) from error  # it is still mounted

    # The root

    def _fetch_root(self) -> str:
        pointer, oldest = self._mount.read_root()
        self._references.note_oldest_root(oldest)
        if self._holder == threading.get_ident():
            self._base = pointer
        return pointer

    def _read_head(self, pointer: str) -> Head:
        last, head = self._last
        if pointer in ("", last):
            return head if pointer else Head()
        payload, _ = self._read(*Pointer.parse(pointer))
        found = Head.decode(payload)
        if found is None and b"className" in payload:
            raise errors.ProtoNotSupportedError(
                f"{self._mount.path} has a database of ProtoBase 0.1.0, which ProtoBase {protobase_version} cannot read")
        if found is None:
            raise errors.ProtoNotSupportedError(f"the root of {self._mount.path} is not ProtoBase's. If it has replaced a database, "
                                                "`protofs root log` lists the earlier roots, and `protofs root rollback` brings one back")
        if found.version > formats.FORMAT_VERSION:
            raise errors.ProtoNotSupportedError(f"the database in {self._mount.path} has ProtoBase's format {found.version}, but "
                                                f"ProtoBase {protobase_version} reads only those up to {formats.FORMAT_VERSION}")
        self._last = pointer, found
        return found

    def _find_epoch(self, epoch: int) -> Head | None:
        for pointer in self._space.roots():
            head = self._read_head(str(pointer))
            if head.epoch <= epoch:
                return head if head.epoch == epoch else None
        return None

    def _publish(self, head: Head) -> None:
        pointer = self._space.append_atom(head.encode(), FORMAT_JSON, lambda: self._references.check(head.root) if head.root else None)
        new, old, self._base = str(pointer), self._base or "", None
        self._space.publish(self._lock.space, pointer, lambda: self._lock.swap_root(new, old))
        self._last, self._owes_flush = (new, head), False

    def _advance(self, root: Pointer, expected_epoch: int | None, version: int) -> formats.RootRecord:
        base = self._read_head(self._fetch_root() if self._base is None else self._base)
        if expected_epoch not in (None, base.epoch):
            raise errors.ProtoConflictError(f"the root has epoch {base.epoch}, not {expected_epoch}")
        self._references.check(root)
        self._read(*root)
        head = Head(base.epoch + 1, root, formats.root_version(self.written_version, base.version, version))
        self._commit(head)
        self._references.end_commit(published=True)
        return formats.RootRecord(head.version, *root, head.epoch)

    def _commit(self, head: Head) -> None:
        try:
            return self._publish(head)
        except ProtofsError as error:
            self._owes_flush = False
            if error.errno in _NOT_PUBLISHED or (error.errno == errno.EROFS and self._mount.is_read_only()):
                raise
            failure = error
        if self._settle(head.epoch, failure).root != head.root:
            raise errors.ProtoConflictError(f"nothing was committed: {failure}") from failure

    def _settle(self, epoch: int, failure: ProtofsError) -> Head:
        """Returns the head that has EPOCH, or Head() if the failed publication can no longer get it."""
        deadline = time.monotonic() + self._lock_timeout
        while time.monotonic() < deadline:
            with contextlib.suppress(ProtofsError, errors.ProtoUnexpectedError, errors.ProtoCorruptionError):
                self._lock.renew(deadline)
                current = self._read_head(self._fetch_root())
                # A root that is visible may not yet be as durable as the mount promises. Its copy waits for that.
                self._publish(current)
                if found := self._find_epoch(epoch) if current.epoch >= epoch else Head():
                    return found
                break
            time.sleep(_SETTLE_PAUSE_S)
        raise errors.ProtoOutcomeUnknownError(f"the commit may or may not have happened: {failure}") from failure

    @contextlib.contextmanager
    def _locked(self, timeout: float) -> Iterator[None]:
        if self._holder == threading.get_ident():
            raise errors.ProtoLockingError("this thread holds the root lock already")
        owes_flush = False
        try:
            with self._translating():
                self._lock.acquire(timeout)
            self._holder, self._owes_flush, self._base = threading.get_ident(), False, None
            yield
            owes_flush = self._owes_flush
        finally:
            try:
                self._unlock()
            except BaseException:  # from a signal handler
                self._unlock()
                raise
        if owes_flush:
            self.flush()

    def _unlock(self) -> None:
        if self._holder == threading.get_ident():
            self._references.end_commit(published=False)
            self._holder = None
        self._lock.abandon()

    # Errors

    def _check_open(self) -> None:
        if self._is_closed:
            raise errors.ProtoClosedError("the storage is closed")

    def _check_writable(self) -> None:
        self._check_open()
        if self._is_read_only:
            raise refused(errors.ProtoNotSupportedError("the storage was opened with read_only=True"), "store.read_only")

    def _translate(self, error: ProtofsError) -> Any:
        if error.errno == errno.ETIMEDOUT:
            return errors.ProtoTimeoutError(str(error))
        if error.errno in (errno.EROFS, errno.ESTALE) and self._mount.is_read_only():
            return refused(errors.ProtoNotSupportedError(f"cannot commit to {self._mount.path}: it is read-only; see `protofs status`"),
                           "store.read_only")
        if error.errno == errno.ENOTSUP:
            return errors.ProtoNotSupportedError(str(error))
        return errors.ProtoUnexpectedError(str(error))

    @contextlib.contextmanager
    def _translating(self) -> Iterator[None]:
        try:
            yield
        except ProtofsError as error:
            raise self._translate(error) from error
