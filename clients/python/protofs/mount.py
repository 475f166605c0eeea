"""Locates the views of a mounted store, verifies its identity, and adds the daemon's reason to errors."""

from __future__ import annotations

import contextlib
import errno
import json
import os
from collections.abc import Iterator

from .errors import ProtofsError

_STORE = "user.protofs.store"  # an extended attribute of a mount's top directory
_LAYOUT = "user.protofs.layout"  # another one
_ROOT = "user.protofs.root"  # one of space/
_VIEWS = ".protofs"
DAEMON_ENDED = (errno.ENOTCONN, errno.ECONNABORTED)
_ENDED = "its daemon has exited; restart it with `protofs mount STORE {path}`"


class Mount:
    """A mounted store, by its mountpoint or by its directory ``space/``.

    Nothing is ever written into a directory that no store is mounted on, nor into another store that has been
    mounted there since.
    """

    def __init__(self, where: str | os.PathLike[str]) -> None:
        path = os.path.realpath(where)
        if os.path.basename(path) == "space" and os.path.exists(os.path.join(os.path.dirname(path), ".ctl")):
            path = os.path.dirname(path)
        if os.path.basename(path) == _VIEWS and not os.path.ismount(path):
            path = os.path.dirname(path)
        self.path = self.views = path
        self.space = os.path.join(path, "space")
        self.store = self._read_store(path)
        if not self._has_standard_layout():
            self.views = os.path.join(path, _VIEWS)
            self.space = os.path.join(self.views, "space")
        self._space_from_top = os.path.relpath(self.space, path)

    def _has_standard_layout(self) -> bool:
        with self.explaining(f"cannot use {self.path}"):
            return os.getxattr(self.path, _LAYOUT) == b"standard"

    def _read_store(self, where: str | int) -> str:
        """The UUID of the store that is mounted at WHERE, a path or an open directory."""
        try:
            store = os.getxattr(where, _STORE).decode()
        except OSError as error:
            if (code := error.errno) is None:
                raise
            if code in (errno.ENODATA, errno.EOPNOTSUPP):
                code = errno.ENODEV  # a directory, and no store is mounted there
            raise ProtofsError(code, f"cannot use {self.path}", self.path, self._why_unusable(code)) from error
        if isinstance(where, str) and not os.path.ismount(where):
            raise ProtofsError(errno.ENODEV, f"cannot use {self.path}", self.path,
                               f"this is a copy of a mount; run `protofs restore {self.path} STORE`, and mount that")
        return store

    def _why_unusable(self, code: int) -> str:
        if code in DAEMON_ENDED:
            return _ENDED.format(path=self.path)
        if code == errno.EACCES:
            return "only the user who mounted it may use it, unless it is mounted with -o allow_other,private_views=no"
        if code != errno.ENODEV:
            return "name the directory that a store is mounted on"
        if os.path.exists(os.path.join(self.path, "superblock")):
            return f"this is a store that is not mounted; run `protofs mount {self.path} MNT`"
        above = self.path
        while above != "/":
            above = os.path.dirname(above)
            with contextlib.suppress(OSError):
                os.getxattr(above, _STORE)
                return f"the store is mounted at {above}; name that directory"
        return f"no store is mounted there; run `protofs mount STORE {self.path}`"

    @contextlib.contextmanager
    def opened_space(self) -> Iterator[int]:
        """A descriptor of ``space/``.

        What is opened through it is in this store and this mount, even if the store is unmounted and
        another one mounted there meanwhile.
        """
        space = self.open_space()
        try:
            yield space
        finally:
            os.close(space)

    def open_space(self) -> int:
        """The same, which the caller closes."""
        top = os.open(self.path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            self._check_store(self._read_store(top))
            return os.open(self._space_from_top, os.O_RDONLY | os.O_DIRECTORY, dir_fd=top)
        finally:
            os.close(top)

    def _check_store(self, store: str) -> None:
        if store != self.store:
            raise ProtofsError(errno.ESTALE, f"cannot keep using {self.path}", self.path,
                               f"another store is mounted there now: {store}, not {self.store}")

    def read_root(self) -> tuple[str, int]:
        """The root as UUID/OFFSET, and the number of the oldest root; ("", 0) if there is none.

        It is never older than one that any member has published.
        """
        with self.explaining("cannot read the root"):
            try:
                store, *root = os.getxattr(self.space, _ROOT).decode().split()
            except OSError as error:
                if error.errno not in (errno.ENOENT, errno.ENODATA, errno.EOPNOTSUPP):
                    raise
                os.close(self.open_space())  # raises if it is not mounted
                raise ProtofsError(errno.ENOTSUP, f"cannot use {self.path}", self.path,
                                   "ProtoBase 2 needs protofs 0.9.0 or later: upgrade it, and mount again") from error
        self._check_store(store)
        return (root[0], int(root[1])) if root else ("", 0)

    def is_read_only(self) -> bool:
        """Whether it accepts no changes for good, unlike a member of a cluster during a failover."""
        with contextlib.suppress(OSError, ValueError):
            if os.statvfs(self.path).f_flag & os.ST_RDONLY:
                return True
            stats = json.loads(self._read_ctl("stats.json"))
            return bool(stats["read_only"]) and not stats.get("cluster")
        return False

    def newest_root(self) -> int:
        """The number of the current root, or 0 if it cannot be read."""
        try:
            return int(os.readlink(os.path.join(self.views, "roots", "current")))
        except OSError:
            return 0

    def has_root(self, number: int) -> bool:
        """False if the root NUMBER was pruned, or cannot be read. It opens the file, since the kernel caches names."""
        try:
            os.close(os.open(os.path.join(self.views, "roots", str(number)), os.O_RDONLY))
        except OSError:
            return False
        return True

    @contextlib.contextmanager
    def explaining(self, what: str) -> Iterator[None]:
        """An OSError inside becomes a ProtofsError that says what failed and why."""
        try:
            yield
        except ProtofsError:
            raise
        except OSError as error:
            if error.errno is None:  # from a signal handler
                raise
            raise ProtofsError(error.errno, what, self.path, self._reason(error.errno)) from error

    def _reason(self, code: int) -> str:
        if code in DAEMON_ENDED:
            return _ENDED.format(path=self.path)
        reason = self._logged_reason(code)
        if not reason and code == errno.EROFS:
            reason = self._read_only_reason()
        if not reason and code == errno.EACCES and not os.access(self.space, os.R_OK):
            reason = self._why_unusable(code)
        if not reason and code == errno.EACCES and not os.access(self.space, os.W_OK):
            owner = os.stat(self.space).st_uid
            reason = f"only user {owner} may write there; `protofs mount -o uid=USER` changes the owner"
        return reason

    def _logged_reason(self, code: int) -> str:
        """The daemon's cause for the last failed request of this thread."""
        number, _, text = self._read_ctl("last-error").rstrip("\n").partition(" ")
        return text if number == str(code) else ""

    def _read_only_reason(self) -> str:
        try:
            reason = json.loads(self._read_ctl("stats.json") or "{}").get("read_only_reason")
        except ValueError:
            reason = None
        return str(reason) if reason else "it is mounted read-only"

    def _read_ctl(self, name: str) -> str:
        """Best effort: only the owner of the mount can read .ctl/."""
        try:
            with open(os.path.join(self.views, ".ctl", name), encoding="utf-8", errors="replace") as file:
                return file.read()
        except OSError:
            return ""
