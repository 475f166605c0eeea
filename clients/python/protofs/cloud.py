"""Lists the objects in a store's remote."""

from __future__ import annotations

import errno
import json
import os
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime

from .errors import ProtofsError

USAGE = 2  # the exit code of protofs for a usage error


@dataclass(frozen=True)
class CloudObject:
    """An object in the bucket, or a file in the directory, that a store is uploaded to."""

    key: str
    size: int  # before compression and encryption
    etag: str | None  # None for a file:// remote
    last_modified: datetime | None
    xxh3: str | None  # of the bytes, as protofs recorded it
    is_cached: bool
    cache_path: str | None  # the copy on this disk


def objects(where: str | os.PathLike[str], *, program: str = "protofs") -> Iterator[CloudObject]:
    """Lists the cloud of the store WHERE: its directory, or where it is mounted.

    It runs ``protofs ls cloud WHERE``, with the credentials of this process's environment. Each object costs a request.
    Sizes are those before compression and encryption, so they differ from what the provider stores and bills.
    """
    path = os.path.abspath(where)
    try:
        listing = subprocess.Popen([program, "ls", path, "cloud", "--json"], stdin=subprocess.DEVNULL,
                                   stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    except FileNotFoundError as error:
        raise ProtofsError(errno.ENOENT, f"cannot run {program}", path,
                           "install protofs, or pass its path: objects(..., program=PATH)") from error
    with listing:
        assert listing.stdout and listing.stderr
        try:
            for line in listing.stdout:
                if line.startswith("{"):
                    yield _parse(json.loads(line.rstrip(",\n")))
        except BaseException:
            listing.terminate()
            raise
        message = listing.stderr.read().strip()
    if listing.returncode != 0:
        code = errno.EINVAL if listing.returncode == USAGE else errno.EIO
        raise ProtofsError(code, f"cannot list the bucket of {path}", path, message.removeprefix("protofs: "))


def _parse(found: dict[str, object]) -> CloudObject:
    time = found["last_modified"]
    return CloudObject(
        key=str(found["key"]),
        size=int(str(found["size"])),
        etag=_text(found["etag"]),
        last_modified=datetime.fromisoformat(str(time)) if time else None,
        xxh3=_text(found["xxh3"]),
        is_cached=bool(found["cached"]),
        cache_path=_text(found["cache_path"]),
    )


def _text(value: object) -> str | None:
    return None if value is None else str(value)
