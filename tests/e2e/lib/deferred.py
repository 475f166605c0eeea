"""
The cases that the short run leaves to `./dev test --rest`: those that it skipped, and those that check more as root.

The directory PROTOFS_TEST_DEFERRED has a file for each such suite, with one case per line.
"""

import os
import sys
from pathlib import Path

_DIRECTORY = os.environ.get("PROTOFS_TEST_DEFERRED")
_LIST = Path(_DIRECTORY, "e2e." + Path(sys.argv[0]).stem.removeprefix("test_")) if _DIRECTORY else None
_SHORT = bool(os.environ.get("PROTOFS_TEST_SHORT"))


def add(case: str | None) -> None:
    if _LIST and _SHORT and case:
        with _LIST.open("a") as file:
            print(case, file=file)


def cases() -> list[str]:
    """The cases that this suite must run now. An empty list means all."""
    return _LIST.read_text().split() if _LIST and not _SHORT and _LIST.exists() else []
