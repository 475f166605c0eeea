"""A mount as the storage of ProtoBase 0.1.0."""

from __future__ import annotations

import errno
import json
import os
import uuid
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any, TypeVar

import msgpack  # type: ignore[import]  # proto_db needs it, too
from proto_db.common import AtomPointer, SharedStorage  # type: ignore[import]

from ..errors import ProtofsError
from ..space import FORMAT_JSON, FORMAT_MSGPACK, FORMAT_RAW, Pointer
from . import workarounds
from .commit_guard import GuardedLock
from .provider import BlockProvider
from .transactions import raise_errors_of

BLOB_MAX = 2 << 30

Result = TypeVar("Result")


class Storage(SharedStorage):  # type: ignore[misc]
    """Durable storage: ``ObjectSpace(Storage("/srv/data"))``, where a store is mounted at /srv/data.

    A commit writes and flushes the atoms, then publishes the root that points at them. When it returns, both are on
    the disk. Thread-safe; several processes may have one each. ``with`` closes it.
    """

    def __init__(self, where: BlockProvider | str | os.PathLike[str], *, blob_max: int = BLOB_MAX) -> None:
        self.block_provider = where if isinstance(where, BlockProvider) else BlockProvider(where)
        self.block_provider.check_version()
        self.blob_max = blob_max
        self._closed = False

    def push_atom(self, atom: dict[str, Any], format_type: int = FORMAT_JSON) -> Future[AtomPointer]:
        """Appends an atom and returns its pointer. It is durable after the next commit or flush_wal()."""
        def push() -> AtomPointer:
            if format_type == FORMAT_JSON:
                payload = json.dumps(atom).encode()
            elif format_type == FORMAT_MSGPACK:
                payload = msgpack.packb(atom)
            else:
                raise ValueError(f"the format must be JSON (1) or MessagePack (2), not {format_type}")
            return AtomPointer(*self._append(payload, format_type, atom))
        return self._run(push, OSError)

    def push_atom_msgpack(self, atom: dict[str, Any]) -> Future[AtomPointer]:
        """The same, stored as MessagePack."""
        return self.push_atom(atom, FORMAT_MSGPACK)

    def get_atom(self, pointer: AtomPointer) -> Future[dict[str, Any]]:
        """Reads an atom. Each caller gets a dictionary of their own."""
        def get() -> dict[str, Any]:
            payload, format_type = self._read(pointer)
            if format_type == FORMAT_JSON:
                atom = json.loads(payload)
            elif format_type == FORMAT_MSGPACK:
                atom = msgpack.unpackb(payload)
            else:
                raise self.block_provider.broken(Pointer(pointer.transaction_id, pointer.offset), "it holds raw bytes, not an object")
            return atom  # type: ignore[no-any-return]
        return self._run(get)

    def push_bytes(self, data: bytes, format_type: int = FORMAT_RAW) -> Future[tuple[uuid.UUID, int]]:
        """Appends bytes and returns (segment, offset), as StandaloneFileStorage does."""
        if format_type not in (FORMAT_RAW, FORMAT_JSON, FORMAT_MSGPACK):
            raise ValueError(f"the format must be 0, 1 or 2, not {format_type}")
        return self._run(lambda: self._append(data, format_type), OSError)

    def push_bytes_msgpack(self, data: dict[str, Any]) -> Future[tuple[uuid.UUID, int]]:
        """The same, of a dictionary that becomes MessagePack."""
        return self.push_bytes(msgpack.packb(data), FORMAT_MSGPACK)

    def get_bytes(self, pointer: AtomPointer) -> Future[bytes]:
        """Reads a payload without decoding it."""
        return self._run(lambda: self._read(pointer)[0])

    def read_current_root(self) -> AtomPointer | None:
        """The root that was published last; None in a new store."""
        return self._run(self.block_provider.get_current_root_object).result()

    def set_current_root(self, new_root_pointer: AtomPointer) -> None:
        """Makes everything durable, then publishes the root. This is what ends a commit."""
        self._check_open()
        # Under the lock, a failure ends this commit, and does not fail the next.
        with self.root_context_manager() as lock, lock.guard.attempt():
            self.block_provider.sync()
            self.block_provider.update_root_object(new_root_pointer)

    def restore_root(self, pointer: AtomPointer) -> None:
        """Under the root lock, publishes the root that a faulty commit has replaced, even after a failed read."""
        self.root_context_manager().guard.end_commit(failed=True)
        self.set_current_root(pointer)

    def last_root(self) -> tuple[AtomPointer | None, int]:
        """The root that was read last, and its number in roots/ or a lower one. The number is 0 if it is unknown."""
        return self.block_provider.last_root

    def keeps_root(self, number: int) -> bool:
        """Whether the root NUMBER is known to protect its atoms from `protofs gc`."""
        return self.block_provider.mount.has_root(number)

    def own_segments(self) -> list[uuid.UUID]:
        """The segments that this storage has begun, oldest first. Only the last one is open."""
        return self.block_provider.own_segments

    def drop_cache(self, segment: uuid.UUID) -> None:
        """Makes the next reads of SEGMENT ask the daemon."""
        self.block_provider.drop_cache(segment)

    def root_context_manager(self) -> GuardedLock:
        """The lock under which a root is read, changed and published."""
        return self.block_provider.root_context_manager()

    def flush_wal(self) -> None:
        """Makes everything durable that was pushed. A commit does it by itself."""
        self._check_open()
        self.block_provider.sync()

    def close(self) -> None:
        """Makes everything durable and closes all files. If that fails, it can be called again."""
        self.block_provider.close()
        self._closed = True

    def __enter__(self) -> Storage:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _append(self, payload: bytes, format_type: int, atom: Any = None) -> tuple[uuid.UUID, int]:
        self._check_open()
        if not 0 < len(payload) <= self.blob_max:
            raise ValueError(f"the size must be from 1 to {self.blob_max} bytes, not {len(payload)}")
        return self.block_provider.push(payload, format_type, atom)

    def _read(self, pointer: AtomPointer) -> tuple[bytes, int]:
        self._check_open()
        return self.block_provider.read_atom(pointer.transaction_id, pointer.offset)

    def _check_open(self) -> None:
        if self._closed:
            raise ProtofsError(errno.EBADF, "cannot use this storage", self.block_provider.mount.path,
                               "it was closed")

    def _run(self, function: Callable[[], Result], taints: type[Exception] = Exception) -> Future[Result]:
        """Runs FUNCTION now and returns a completed future. An exception of type TAINTS also fails the next commit."""
        future: Future[Result] = Future()
        try:
            future.set_result(function())
        except Exception as error:  # raised by result()
            if isinstance(error, taints):
                self.root_context_manager().guard.taint(error)
            future.set_exception(error)
        return future


workarounds.install(Storage)
raise_errors_of(Storage)
