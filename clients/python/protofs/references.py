"""Refuses an atom of ProtoBase 2 that refers to a missing one.

An object keeps its pointer for as long as the program holds it. Its atom can vanish meanwhile in two ways: a failover or a removal
loses it before its commit (losses.py), or `protofs gc` frees it because no root reaches it any more. The history of a database stays
reachable, so that concerns only the objects of a failed commit, or from before a rollback.
"""

from __future__ import annotations

import errno
import os
import uuid
from collections.abc import Iterator
from typing import Any

from .errors import ProtofsError
from .losses import FAILOVER
from .space import Pointer, Space

_LIVE_MAX = 1 << 16


def references(payload: dict[str, Any]) -> Iterator[Pointer]:
    values: list[Any] = [payload]
    while values:
        match values.pop():
            case {"@ref": [bytes(segment), int(offset), _]}:
                yield Pointer(uuid.UUID(bytes=segment), offset)
            case dict() as members:
                values += members.values()
            case list() | tuple() as items:
                values += items


class ReferenceCheck:
    """Thread-safe. It costs nothing until bytes are lost, or a root that this process may have read is pruned."""

    def __init__(self, space: Space) -> None:
        self._space = space
        self._first_root = space.mount.newest_root() or 1
        self._is_pruned = False
        self._is_stale = True  # _is_pruned is
        self._live: set[Pointer] = set()  # found, and then committed
        self._found: set[Pointer] = set()  # since the last commit

    def check_atom(self, payload: dict[str, Any], packed: bytes) -> None:
        if self._may_be_collected() or any(segment.bytes in packed for segment in self._space.losses.segments()):
            for pointer in references(payload):
                self.check(pointer)

    def check(self, pointer: Pointer) -> None:
        cause = self._space.losses.cause(*pointer)
        # A commit that a failover has interrupted may have happened all the same, so only the mount knows what is lost.
        if cause and (cause != FAILOVER or not self._exists(pointer)):
            self._space.losses.check(*pointer)
        if self._may_be_collected() and pointer not in self._live and pointer.segment != self._space.own_segments[-1]:
            if not self._exists(pointer):
                raise ProtofsError(errno.ESTALE, f"cannot use atom {pointer}", self._space.mount.path,
                                   "`protofs gc` has freed it; repeat the work in a new transaction, with objects that it has read")
            self._found.add(pointer)

    def note_oldest_root(self, number: int) -> None:
        """Saves this commit the question whether roots were pruned."""
        if number > self._first_root:
            self._is_pruned = True
        self._is_stale = False

    def end_commit(self, published: bool) -> None:
        found, self._found, self._is_stale = self._found, set(), True
        if published:
            self._live = found if len(self._live) > _LIVE_MAX else self._live
            self._live |= found

    def _may_be_collected(self) -> bool:
        if self._is_stale and not self._is_pruned:
            mount = self._space.mount
            self._is_pruned = not mount.has_root(self._first_root) and mount.newest_root() > self._first_root
            self._is_stale = False
        return self._is_pruned

    def _exists(self, pointer: Pointer) -> bool:
        """It opens the file, since the kernel caches names."""
        mount = self._space.mount
        with mount.explaining(f"cannot verify atom {pointer}"), mount.opened_space() as space:
            try:
                os.close(os.open(f"../atoms/{pointer}", os.O_RDONLY, dir_fd=space))
            except OSError as error:
                if error.errno not in (errno.ENOENT, errno.ESTALE):
                    raise
                return False
        return True
