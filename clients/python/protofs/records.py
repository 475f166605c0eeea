"""Reads and conditionally replaces single records. fs/atoms/in.h describes the steps of a replacement."""

from __future__ import annotations

import contextlib
import errno
import fcntl
import json
import os
import struct
import uuid
from typing import NoReturn

from .errors import Conflict, ProtofsError
from .mount import Mount

_TRANSIENT = ".protofs-"
_CALL = struct.Struct("=16sQ16sQII256s")  # struct in_put
_PUT = 0xC000B776 | _CALL.size << 16
_ALWAYS, _IF_ABSENT, _IF_MATCH = range(3)
_FORMATS = {".json": 1, ".msgpack": 2}
_TRIES = 5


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
    condition = _IF_MATCH if expected else _IF_ABSENT if if_absent else _ALWAYS
    directory, leaf = os.path.split(os.fsencode(path))
    call = _CALL.pack(*(expected or (b"", 0)), b"", 0, condition, _FORMATS.get(suffix, 0), leaf)
    with mount.explaining(f"cannot store the record {name}"):
        if len(leaf) > 255:
            raise OSError(errno.ENAMETOOLONG, os.strerror(errno.ENAMETOOLONG))
        if not expected:
            with contextlib.suppress(FileExistsError):  # the open then reports the record that is in the way
                os.makedirs(directory, exist_ok=True)
        pointer = _spool(directory, contents, call) if not expected or os.path.isdir(directory) else None
        if pointer is None:
            raise Conflict(name, _present_pointer(path), mount.path)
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


def _spool(directory: bytes, contents: bytes, call: bytes) -> str | None:
    """Returns the new pointer, or None if the condition does not hold."""
    try:
        with open(os.open(directory, os.O_WRONLY | os.O_TMPFILE, 0o666), "wb", buffering=0) as file:
            rest = memoryview(contents)
            while rest:
                rest = rest[file.write(rest):]
            _, _, segment, offset, *_ = _CALL.unpack(fcntl.ioctl(file, _PUT, call))
            os.fsync(file.fileno())
    except FileExistsError:
        return None
    except OSError as error:
        if error.errno == errno.EILSEQ:
            raise ValueError("the data is not valid in the format that the name selects") from None
        if error.errno == errno.ENOTSUP:
            raise ProtofsError(errno.ENOTSUP, "cannot store the record", os.fsdecode(directory),
                               "put() needs protofs 0.9.0 or later: upgrade it, and mount again") from error
        raise
    return f"{uuid.UUID(bytes=segment)}/{offset}"
