"""Keeps a commit from being published after one of its reads or writes has failed.

ProtoBase catches many storage errors and continues with an empty collection in place of the unreadable one. A root that
is built on that would drop the rest of the database. The storage cannot see whether an error reached the application,
so it refuses the thread's next commit in either case:

    clean --failure--> tainted --publication refused--> refused
      ^                   |                                |
      +-- an exception ---+                                |
      |   leaves the root lock                             |
      +-------------------- the root lock is released -----+
"""

from __future__ import annotations

import contextlib
import errno
import threading
import uuid
from collections.abc import Iterator

from .errors import ProtofsError


class CommitGuard(threading.local):
    """The state of the calling thread."""

    _failure: Exception | None = None
    _refused = False
    _first_attempt: OSError | None = None  # why publishing has failed under the current root lock
    pushed: tuple[uuid.UUID, int] | None = None  # segment and offset of the thread's last bytes

    def taint(self, failure: Exception) -> None:
        """Records FAILURE, unless an earlier one is pending."""
        self._failure = self._failure or failure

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
            self._failure, self._refused, self.pushed = None, False, None
