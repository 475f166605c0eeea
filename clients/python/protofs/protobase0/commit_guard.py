"""Keeps a commit from being published after one of its reads or writes has failed.

ProtoBase catches many storage errors and continues with an empty collection in place of the unreadable one. A root that
is built on that would drop the rest of the database. So the storage refuses the thread's next commit:

    clean --failure--> tainted --publication refused--> refused
      ^                   |                                |
      +-- an exception ---+                                |
      |   leaves the root lock                             |
      +-------------------- the root lock is released -----+

If the application has caught the last failure, it knows that its work is incomplete. The thread then becomes clean when it
begins another transaction, and only the older transactions stay tainted.
"""

from __future__ import annotations

import contextlib
import errno
import threading
import time
import uuid
from collections.abc import Iterator

from ..errors import ProtofsError
from ..mount import Mount
from ..root_lock import RootLock


class CommitGuard(threading.local):
    """The state of the calling thread."""

    _failure: Exception | None = None
    _latest: Exception | None = None  # of the failures since that one
    _caught: tuple[Exception, int] | None = None  # a failure that taints the transactions begun before this time
    _refused = False
    _first_attempt: OSError | None = None  # why publishing has failed under the current root lock
    pushed: tuple[uuid.UUID, int] | None = None  # segment and offset of the thread's last bytes

    def taint(self, failure: Exception) -> None:
        """Records FAILURE, unless an earlier one is pending."""
        self._failure, self._latest = self._failure or failure, failure

    def note_raised(self, error: Exception) -> None:
        """ERROR is leaving a method of a transaction."""
        if self._failure and isinstance(error, OSError):
            self._latest = error

    def begin_transaction(self) -> int:
        """Returns the time to pass to begin_commit()."""
        now = time.monotonic_ns()
        if self._failure and self._latest and _has_reached_application(self._latest):
            self._caught, self._failure, self._latest, self._refused = (self._failure, now), None, None, False
        return now

    def begin_commit(self, began: int) -> None:
        """BEGAN is when the transaction began."""
        if self._caught and began < self._caught[1]:
            self.taint(self._caught[0])

    def check(self, mountpoint: str) -> None:
        """Raises if a failure is pending. It stays pending, because ProtoBase retries a refused publication."""
        if self._failure is not None:
            self._refused = True
            raise ProtofsError(getattr(self._failure, "errno", None) or errno.EIO, "cannot publish a root", mountpoint,
                               f"the transaction may be incomplete after an earlier error ({self._failure}); "
                               "nothing was committed, so repeat it in a new transaction") from self._failure

    @contextlib.contextmanager
    def attempt(self) -> Iterator[None]:
        """Surrounds an attempt to publish. ProtoBase retries, but only the first error has the cause."""
        try:
            yield
        except OSError as error:
            self._first_attempt = self._first_attempt or error
            raise
        self._first_attempt = None

    def explain(self, error: object) -> None:
        """Raises the pending failure in place of ERROR: ProtoBase reports the effect of a swallowed one as corruption."""
        if self._first_attempt and isinstance(error, Exception):
            raise self._first_attempt
        if isinstance(self._failure, OSError) and isinstance(error, Exception) and not isinstance(error, OSError):
            raise self._failure

    def end_commit(self, failed: bool) -> None:
        """Called when the thread releases the root lock."""
        self._first_attempt = None
        if failed or self._refused:
            self._failure, self._latest, self._refused, self.pushed = None, None, False, None


class GuardedLock(RootLock):
    """The root lock, whose release ends the thread's commit."""

    def __init__(self, mount: Mount, timeout_s: float) -> None:
        super().__init__(mount, timeout_s)
        self.guard = CommitGuard()

    def __exit__(self, error_type: object = None, error: object = None, *_: object) -> None:
        try:
            if self._depth == 1:
                try:
                    self.guard.explain(error)
                finally:
                    self.guard.end_commit(failed=error_type is not None)
        finally:
            self.release()


def _has_reached_application(error: Exception) -> bool:
    """A traceback begins at the frame that has caught the exception."""
    if error.__traceback__ is None:
        return False
    module = error.__traceback__.tb_frame.f_globals.get("__name__", "")
    return module.partition(".")[0] not in ("proto_db", "protofs")
