"""What the ISO text of a datetime lacks: its fold, and the name of its time zone. ProtoBase ignores these members."""

from __future__ import annotations

import contextlib
from datetime import datetime, timezone
from typing import Any
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError


def extras(value: datetime) -> dict[str, Any]:
    """The members to store beside the text."""
    members: dict[str, Any] = {"fold": 1} if value.fold else {}
    zone = value.tzinfo
    if isinstance(zone, ZoneInfo) and zone.key:
        members["zone"] = zone.key
    elif isinstance(zone, timezone) and repr(zone) != repr(timezone(zone.utcoffset(None))):
        members["tzname"] = zone.tzname(None)
    return members


def restore(value: datetime, members: dict[str, Any]) -> datetime:
    """VALUE was parsed from the text. It keeps its fixed offset if this machine lacks the zone, or has other rules for it."""
    offset = value.utcoffset()
    if "fold" in members:
        value = value.replace(fold=1)
    if "tzname" in members and offset is not None:
        return value.replace(tzinfo=timezone(offset, members["tzname"]))
    if "zone" in members:
        with contextlib.suppress(ZoneInfoNotFoundError, ValueError):
            zoned = value.replace(tzinfo=ZoneInfo(members["zone"]))
            if zoned.utcoffset() == offset:
                return zoned
    return value


def is_exact(value: datetime) -> bool:
    """Whether VALUE reads back with the same repr(), from which a set computes its hash."""
    return repr(restore(datetime.fromisoformat(value.isoformat()), extras(value))) == repr(value)
