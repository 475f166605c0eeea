"""The lock that serializes root publication: ``space/space_root.lock``.

A hung process keeps the lock, so the wait has a timeout. The timeout raises an error, since continuing without the lock
would overwrite concurrent commits.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import io
import os
import threading
import time
from typing import Self

from .errors import ProtofsError
from .mount import Mount
from .segment import check_process

_POLL_S = 0.002


class RootLock:
    """A reentrant context manager. If it KEEPS_SPACE, that directory stays open until close(), which makes locking faster."""

    def __init__(self, mount: Mount, timeout_s: float, keeps_space: bool = False) -> None:
        self._keeps_space = keeps_space
        self._mount = mount
        self._timeout_s = timeout_s
        self._pid = os.getpid()
        self._thread = threading.RLock()
        self._depth = 0
        self._file: io.FileIO | None = None
        self._space = -1

    @property
    def space(self) -> int:
        """A descriptor of ``space/`` on the mount that granted the lock. A restart of the daemon invalidates it, which
        fences a client that has lost the lock."""
        return self._space

    def acquire(self, timeout_s: float) -> None:
        check_process(self._pid, self._mount)
        deadline = time.monotonic() + timeout_s
        if not self._thread.acquire(timeout=timeout_s):
            raise self._timed_out("another thread", timeout_s)
        try:
            if self._depth == 0:
                self._take(deadline)
            self._depth += 1
        except BaseException:
            self._thread.release()
            raise

    def release(self) -> None:
        self._depth -= 1
        try:
            if self._depth == 0:
                self._drop()
        finally:
            self._thread.release()

    def renew(self, deadline: float) -> None:
        """For the holder: takes the lock anew from the mount, which a restart or a failover may have made necessary."""
        self._drop()
        self._close_space()
        self._take(deadline)

    def swap_root(self, new: str, old: str) -> None:
        """For the holder: publishes the pointer NEW if the root is OLD, or if there is none and OLD is empty."""
        assert self._file
        os.setxattr(self._file.fileno(), "user.protofs.swap_root", f"{new} {old}".strip().encode())

    def close(self) -> None:
        """If another thread holds the lock, its release does this."""
        self._keeps_space = False
        self.abandon()

    def __enter__(self) -> Self:
        self.acquire(self._timeout_s)
        return self

    def __exit__(self, *_: object) -> None:
        self.release()

    def abandon(self) -> None:
        """Releases whatever this thread holds of the lock. Repeat it if a signal handler has raised within it."""
        if self._thread.acquire(blocking=False):
            self._depth = 0
            self._drop()
            with contextlib.suppress(RuntimeError):
                while True:
                    self._thread.release()

    def _drop(self) -> None:
        # If the daemon has died since, the lock is gone with it, and what was published has been acknowledged.
        if self._file and not self._file.closed:
            with contextlib.suppress(OSError), self._file:
                fcntl.flock(self._file, fcntl.LOCK_UN)  # in a cluster, the release after a close is asynchronous
        if not self._keeps_space:
            self._close_space()

    def _close_space(self) -> None:
        space, self._space = self._space, -1
        with contextlib.suppress(OSError):
            os.close(space)

    def _take(self, deadline: float) -> None:
        began = time.monotonic()
        try:
            with self._mount.explaining("cannot take the root lock"):
                self._file = self._open()
                while True:
                    with contextlib.suppress(BlockingIOError):
                        return fcntl.flock(self._file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    if time.monotonic() > deadline:
                        raise self._timed_out("another process", deadline - began)
                    time.sleep(_POLL_S)
        except BaseException:
            self._drop()
            raise

    def _open(self) -> io.FileIO:
        # O_RDONLY suffices for flock, and also works on a read-only clone. A removed lock file is still the same
        # lock when it is created again.
        was_open = self._space >= 0
        if not was_open:
            self._space = self._mount.open_space()
        try:
            return io.FileIO(os.open("space_root.lock", os.O_RDONLY | os.O_CREAT, 0o666, dir_fd=self._space))
        except OSError as error:
            if not was_open or error.errno is None:
                raise
        self._close_space()  # it may be from before a restart of the daemon
        return self._open()

    def _timed_out(self, who: str, waited_s: float) -> ProtofsError:
        return ProtofsError(errno.ETIMEDOUT, "cannot take the root lock", self._mount.path,
                            f"{who} has held {self._mount.space}/space_root.lock for {waited_s:.3g} s; "
                            f"`fuser -v {self._mount.space}/space_root.lock` names it")
