"""Follows the changes of a filesystem's records."""

from __future__ import annotations

import base64
import errno
import json
import logging
import os
import subprocess
import tempfile
from collections.abc import Generator
from dataclasses import dataclass
from typing import IO, Any

from .cloud import USAGE
from .errors import CursorError, ProtofsError

REFUSED = 6  # the exit code of protofs for a cursor from which the feed cannot continue
_LOG = logging.getLogger("protofs")


@dataclass(frozen=True)
class Change:
    """A new version of a record, a new directory, the deletion of either, or only a cursor."""

    name: str | None  # the path below atoms/by-name; None if there is only a cursor
    cursor: str | None  # from which to resume after this change; None during the first pass
    deleted: bool = False
    directory: bool = False
    pointer: str | None = None  # this and the rest are None except for a version of a record
    format: str | None = None  # "json", "msgpack" or "raw"
    data: bytes | None = None
    error: str | None = None  # why the record could not be read. Resume from the previous cursor to try again

    @property
    def value(self) -> Any:
        """The contents of a JSON record."""
        if self.format != "json" or self.data is None:
            raise ValueError(f"the change of {self.name} has no JSON")
        return json.loads(self.data)


def changes(where: str | os.PathLike[str], after: str | None = None, *, follow: bool = True,
            program: str = "protofs") -> Generator[Change, None, None]:
    """Yields the changes of the records of WHERE after the cursor AFTER. Without one, it first yields all records.

    Unless FOLLOW, it ends at the present. It raises CursorError if the cursor has expired, or its history was undone.
    A record that cannot be read gives a Change with an ERROR, and an exception at the end.
    It runs ``protofs cat WHERE --all --exact``, which ends when the generator is closed.
    """
    path = os.path.abspath(where)
    command = [program, "cat", path, "--all", "--exact", f"--after={after or 'start'}", *["--follow"] * follow]
    with tempfile.TemporaryFile() as messages:  # a pipe that is not read would fill up
        try:
            reader = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=messages)
        except FileNotFoundError as error:
            raise ProtofsError(errno.ENOENT, f"cannot run {program}", path,
                               "install protofs, or pass its path: changes(..., program=PATH)") from error
        logged = 0
        with reader:
            assert reader.stdout
            try:
                for line in reader.stdout:
                    if not line.endswith(b"\n"):  # the command was killed
                        break
                    if (news := _read_from(messages, logged)).endswith(b"\n") and reader.poll() is None:
                        logged += len(news)
                        _LOG.warning(_text_of(news))
                    yield _parse(line)
            except BaseException:
                reader.terminate()
                raise
        reason = _text_of(_read_from(messages, 0 if reader.returncode else logged))
    if reader.returncode == 0 and reason:
        _LOG.warning(reason)
    if reader.returncode == REFUSED:
        raise CursorError(errno.ESTALE, f"cannot continue the changes of {path}", path, reason)
    if reader.returncode != 0:
        raise ProtofsError(errno.EINVAL if reader.returncode == USAGE else errno.EIO, f"cannot read the changes of {path}", path, reason)


def _read_from(file: IO[bytes], offset: int) -> bytes:
    """Leaves the position alone, which the command shares."""
    return os.pread(file.fileno(), os.fstat(file.fileno()).st_size - offset, offset)


def _text_of(messages: bytes) -> str:
    return messages.decode(errors="replace").strip().removeprefix("protofs: ")


def _parse(line: bytes) -> Change:
    # The value is cut from the line, since parsing would change its bytes. No earlier member can contain these keys.
    head, has_value, value = line.partition(b', "value": ')
    data = None
    if has_value:
        value = value.removesuffix(b"}\n")
        before, has_cursor, cursor = value.rpartition(b', "cursor": ')
        if has_cursor and cursor.endswith(b'"'):  # a member of the value itself is followed by its brace
            value, head = before, head + has_cursor + cursor
        line, data = head + b"}", value + b"\n"
    found = json.loads(line)
    if "base64" in found:
        data = base64.b64decode(found["base64"])
    name = os.fsdecode(base64.b64decode(found["name_base64"])) if "name_base64" in found else found.get("name")
    return Change(name, found.get("cursor"), found.get("deleted", False), found.get("directory", False), found.get("pointer"),
                  found.get("format"), data, found.get("error"))
