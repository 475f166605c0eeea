"""The atom that the root of a ProtoBase 2 database points at. It adds what ProtoBase keeps beside its root.

    {"protobase": 2, "epoch": 12, "root": POINTER, "needs_collector": {"transaction_id": NIL, "offset": FORMAT}}

FORMAT is the version of ProtoBase's format. `protofs gc` refuses one that it does not know. To a version that knows no "@ref",
that member is a pointer to a missing atom, so it frees nothing either. "root" is null until the first commit.
"""

from __future__ import annotations

import json
import uuid
from typing import NamedTuple

from .space import Pointer

_BEGINNING = b'{"protobase": 2,'


class Head(NamedTuple):
    epoch: int = 0
    root: Pointer | None = None
    version: int = 0

    def encode(self) -> bytes:
        return json.dumps({"protobase": 2, "epoch": self.epoch, "root": self.root and self.root.as_json(),
                           "needs_collector": Pointer(uuid.UUID(int=0), self.version).as_json()}).encode()

    @classmethod
    def decode(cls, payload: bytes) -> Head | None:
        """None if PAYLOAD is another atom."""
        if not payload.startswith(_BEGINNING):
            return None
        members = json.loads(payload)
        return cls(members["epoch"], members["root"] and Pointer.of_json(members["root"]), members["needs_collector"]["offset"])
