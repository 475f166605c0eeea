"""
The cases that a run leaves to `./dev test --rest`: those that it leaves out or skips, and those that check more as root.

The directory PROTOFS_TEST_DEFERRED has a file for each suite that has such cases, with one on each line. An empty file
stands for the whole suite. A run writes to SUITE.next, which scripts/test.sh puts in its place afterwards, so an
interrupted run changes nothing. The functions take pytest's node id of a case.
"""

import os
from pathlib import Path

_DIRECTORY = os.environ.get("PROTOFS_TEST_DEFERRED")


def _locate(node):
    module, _, case = node.partition("::")
    return Path(_DIRECTORY, f"{Path(module).parts[0]}.{Path(module).stem.removeprefix('test_')}"), case


def add(node):
    if _DIRECTORY and node:
        path, case = _locate(node)
        with open(f"{path}.next", "a") as file:
            print(case, file=file)


def is_done(node):
    """An earlier run has completed the case."""
    if not _DIRECTORY:
        return False
    path, case = _locate(node)
    cases = path.read_text().splitlines()
    return any(cases) and case not in cases
