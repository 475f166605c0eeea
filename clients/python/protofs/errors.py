"""The exceptions of this package."""

from __future__ import annotations

import errno
import os


class ProtofsError(OSError):
    """What went wrong on a mount, with the reason that the mount gives for it.

    ``errno`` is that of the system call, ``filename`` the mountpoint. ``reason`` is what the daemon wrote into
    ``.ctl/errors`` about this failure, or what to do about it; it is empty if neither is known.
    """

    def __init__(self, code: int, message: str, filename: str | None = None, reason: str = "") -> None:
        super().__init__(code, message, filename)
        self.reason = reason

    def __str__(self) -> str:
        text = f"{self.strerror}: {os.strerror(self.errno or 0)}"
        return f"{text}: {self.reason}" if self.reason else text


class CursorError(ProtofsError):
    """The change feed cannot continue from a cursor. Discard what was read, and start again without one."""


class Conflict(ProtofsError):
    """The condition of a put() does not hold. ``pointer`` is the record's present one, or None if there is no such record."""

    def __init__(self, name: str, pointer: str | None, filename: str | None = None) -> None:
        super().__init__(errno.EEXIST, f"cannot store the record {name}", filename,
                         f"its pointer is {pointer}" if pointer else "it does not exist")
        self.name, self.pointer = name, pointer

    def __str__(self) -> str:
        return f"{self.strerror}: {self.reason}"

    def __reduce__(self) -> tuple[type[Conflict], tuple[str, str | None, str | None]]:
        return type(self), (self.name, self.pointer, self.filename)
