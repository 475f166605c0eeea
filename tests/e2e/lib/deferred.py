"""
The cases that the short run leaves to `./dev test --rest`: those that it skipped, and those that check more as root.

The directory PROTOFS_TEST_DEFERRED has a file for each such suite, with one case per line. A file that names no case
defers the whole suite. The functions take pytest's node id of a case or a module.
"""

import os
from pathlib import Path

_DIRECTORY = os.environ.get("PROTOFS_TEST_DEFERRED")
_SHORT = bool(os.environ.get("PROTOFS_TEST_SHORT"))


def _locate(node):
    module, _, case = node.partition("::")
    return Path(_DIRECTORY, f"{Path(module).parts[0]}.{Path(module).stem.removeprefix('test_')}"), case


def add(node):
    if _DIRECTORY and _SHORT and node:
        path, case = _locate(node)
        with path.open("a") as file:
            print(case, file=file)


def is_done(node):
    """This is the second run, and the short run has completed the case."""
    if not _DIRECTORY or _SHORT:
        return False
    path, case = _locate(node)
    cases = path.read_text().splitlines() if path.exists() else []
    return any(cases) and case not in cases
