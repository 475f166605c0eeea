"""The bytes that were pushed, but lost before a root followed them: the leader changed, their segment was removed, or they did not fit.

Their pointers have been handed out, and ProtoBase keeps a pointer in its object. So a root must not be published by a
thread that has pushed such bytes, and no later atom or root may point at them.
"""

from __future__ import annotations

import errno
import uuid
from collections.abc import Iterator
from typing import Any

from .errors import ProtofsError

FAILOVER = "it was not yet written when the leader changed"
NO_SPACE = "there was no space to write it"
REMOVED = ".protofs/space/{} was removed before the commit"


class Losses:
    """One entry for each segment that has lost bytes. Thread-safe."""

    def __init__(self, mountpoint: str) -> None:
        self._mountpoint = mountpoint
        self._starts: dict[str, tuple[int, str]] = {}  # by segment: the offset from which its bytes are lost, and why

    def add(self, segment: uuid.UUID, start: int, cause: str) -> None:
        """Calls must be serialized. Readers need no lock, because the dictionary is replaced."""
        self._starts = {**self._starts, str(segment): (start, cause)}

    def segments(self) -> Iterator[uuid.UUID]:
        return map(uuid.UUID, self._starts)

    def cause(self, segment: uuid.UUID | str, offset: int) -> str:
        """Why the bytes at OFFSET are lost. Empty if they are not."""
        start, cause = self._starts.get(str(segment), (0, ""))
        return cause if offset >= start else ""

    def check(self, segment: uuid.UUID | str, offset: int) -> None:
        """Raises if the bytes at OFFSET are lost."""
        if cause := self.cause(segment, offset):
            raise ProtofsError(errno.ESTALE, f"cannot use atom {segment}/{offset}", self._mountpoint,
                               f"{cause}; repeat the work in a new transaction, with new objects")

    def check_atom(self, atom: Any, payload: bytes) -> None:
        """Raises if ATOM of ProtoBase 0.1.0, which is encoded as PAYLOAD, points at lost bytes."""
        if not any(segment.encode() in payload for segment in self._starts):
            return
        values = [atom]
        while values:
            value = values.pop()
            if isinstance(value, dict):
                segment, offset = value.get("transaction_id"), value.get("offset")
                if isinstance(segment, str) and isinstance(offset, int):
                    self.check(segment, offset)
                values.extend(value.values())
            elif isinstance(value, (list, tuple)):
                values.extend(value)
