"""The exceptions of this package."""

from __future__ import annotations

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
