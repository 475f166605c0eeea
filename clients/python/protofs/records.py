"""Reads and conditionally replaces single records. fs/atoms/in.h describes the steps of a replacement."""

from __future__ import annotations

import contextlib
import ctypes
import errno
import fcntl
import json
import os
import struct
import time
import uuid
from typing import NoReturn

from .errors import Conflict, ProtofsError
from .mount import Mount

_TRANSIENT = ".protofs-"
_CALL = struct.Struct("=16sQ16sQII")  # struct in_prepare
_PREPARE = 0xC000B776 | _CALL.size << 16
_FORMATS = {".json": 1, ".msgpack": 2}
_AT_FDCWD, _RENAME_NOREPLACE = -100, 1
_TRIES = 5
_WRITER_WAIT_SECONDS = 5
_LIBC = ctypes.CDLL(None, use_errno=True)


def get(where: str | os.PathLike[str] | Mount, name: str) -> tuple[bytes, str]:
    """The contents and the pointer of the record NAME, both of one durable version. Raises FileNotFoundError without one."""
    mount = where if isinstance(where, Mount) else Mount(where)
    path, tries = _path(mount, name), 1
    while True:
        try:
            with mount.explaining(f"cannot read the record {name}"):
                return _read(path)
        except ProtofsError as error:
            if error.errno == errno.ENOENT:
                Mount(mount.path)  # raises if it is no longer mounted
                raise FileNotFoundError(errno.ENOENT, "no such record", path) from None
            if error.errno != errno.ESTALE or tries == _TRIES:  # a failover closes open records
                raise
        tries += 1


def put(where: str | os.PathLike[str] | Mount, name: str, data: bytes | str, *, if_match: str | None = None,
        if_absent: bool = False) -> str:
    """Stores DATA as the record NAME, and returns its pointer once it is durable. Creates missing directories.

    Raises Conflict unless the record has the pointer IF_MATCH, or with IF_ABSENT unless it does not exist.
    Raises ValueError if NAME ends in .json or .msgpack, and DATA is not valid in that format. Neither changes a record.
    """
    if if_match is not None and if_absent:
        raise ValueError("if_match and if_absent are mutually exclusive")
    mount = where if isinstance(where, Mount) else Mount(where)
    path, expected = _path(mount, name), _parse_pointer(if_match)
    contents = data.encode() if isinstance(data, str) else data
    suffix = next((suffix for suffix in _FORMATS if name.lower().endswith(suffix)), "")
    if suffix == ".json":
        json.loads(contents, parse_constant=_refuse_constant, parse_int=str)
    draft = os.path.join(_top(mount), f"{_TRANSIENT}{uuid.uuid4().hex}{suffix}")
    with mount.explaining(f"cannot store the record {name}"), open(draft, "xb", buffering=0) as file:
        try:
            rest = memoryview(contents)
            while rest:
                rest = rest[file.write(rest):]
            pointer = _publish(file.fileno(), draft, path, expected, if_absent)
        except BaseException:
            with contextlib.suppress(OSError):
                os.unlink(draft)
            raise
        if pointer is None:
            os.unlink(draft)
            raise Conflict(name, _present_pointer(path), mount.path)
        os.fsync(file.fileno())
    return pointer


def _top(mount: Mount) -> str:
    return os.path.join(mount.views, "atoms", "by-name")


def _path(mount: Mount, name: str) -> str:
    name = name.removeprefix("atoms/by-name/")
    if "\0" in name or any(part in ("", ".", "..") or part.startswith(_TRANSIENT) for part in name.split("/")):
        raise ValueError(f"{name!r} cannot name a record: give a path below atoms/by-name")
    return os.path.join(_top(mount), name)


def _parse_pointer(text: str | None) -> tuple[bytes, int] | None:
    if text is None:
        return None
    segment, _, offset = text.strip().partition("/")
    with contextlib.suppress(ValueError):
        if 0 <= int(offset) < 1 << 64:
            return uuid.UUID(segment).bytes, int(offset)
    raise ValueError(f"{text!r} is not a pointer, UUID/OFFSET")


def _refuse_constant(word: str) -> NoReturn:
    raise ValueError(f"JSON has no {word}: write null, or a string")


def _read(path: str) -> tuple[bytes, str]:
    with open(path, "rb", buffering=0) as file:
        try:
            pointer = os.getxattr(file.fileno(), "user.protofs.pointer").decode()
        except OSError as error:
            if error.errno == errno.ENODATA:  # its first version is still being written
                raise FileNotFoundError(errno.ENOENT, "no such record") from None
            raise
        data = file.readall()
        try:
            os.fsync(file.fileno())  # otherwise a crash could undo this version
        except OSError as error:
            if error.errno != errno.EROFS:
                raise
    return data, pointer


def _present_pointer(path: str) -> str | None:
    try:
        return os.getxattr(path, "user.protofs.pointer").decode()
    except OSError as error:
        if error.errno in (errno.ENOENT, errno.ENODATA):
            return None
        raise


def _prepare(fd: int, draft: str, expected: tuple[bytes, int] | None) -> str:
    try:
        reply = fcntl.ioctl(fd, _PREPARE, _CALL.pack(*(expected or (b"", 0)), b"", 0, expected is not None, 0))
    except OSError as error:
        if error.errno == errno.ENOTTY:
            raise ProtofsError(errno.ENOTSUP, "cannot store the record", draft,
                               "put() needs protofs 0.9.0 or later: upgrade it, and mount again") from error
        raise
    _, _, segment, offset, _, stored_format = _CALL.unpack(reply)
    suffix = os.path.splitext(draft)[1]
    if stored_format != _FORMATS.get(suffix, stored_format):
        raise ValueError(f"the data is not valid for a name that ends in {suffix}")
    return f"{uuid.UUID(bytes=segment)}/{offset}"


def _rename(draft: str, path: str, flags: int) -> int:
    """Returns 0 or an errno."""
    deadline = time.monotonic() + _WRITER_WAIT_SECONDS
    while _LIBC.renameat2(_AT_FDCWD, os.fsencode(draft), _AT_FDCWD, os.fsencode(path), flags) != 0:
        if (code := ctypes.get_errno()) != errno.EBUSY:
            return code
        if time.monotonic() > deadline:
            raise ProtofsError(code, "cannot store the record", path, "another program has it open for writing")
        time.sleep(0.002)
    return 0


def _publish(fd: int, draft: str, path: str, expected: tuple[bytes, int] | None, if_absent: bool) -> str | None:
    """Returns the new pointer, or None if the condition does not hold."""
    flags = _RENAME_NOREPLACE if if_absent else 0
    for _ in range(_TRIES):
        pointer = _prepare(fd, draft, expected)
        if expected is None:
            with contextlib.suppress(FileExistsError):  # the rename then reports the record that is in the way
                os.makedirs(os.path.dirname(path), exist_ok=True)
        code = _rename(draft, path, flags)
        if code == 0:
            return pointer
        if code == errno.EEXIST or (code == errno.ENOENT and expected and not os.path.exists(path)):
            return None
        if code != errno.ENOENT:
            break
    raise OSError(code, os.strerror(code))
