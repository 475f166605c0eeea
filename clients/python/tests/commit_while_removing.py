#!/usr/bin/python3
"""Removes all that it can from space/ before each step of a commit in turn, as `rsync --delete` does.

usage: commit_while_removing.py MNT LEADER

Commits on MNT, and removes on LEADER, which may be the same mount. Prints the outcome of each commit.
"""

import contextlib
import itertools
import os
import sys
import time
import uuid
from unittest import mock

from proto_db.common import AtomPointer

from protofs import ProtofsError, Storage, space

ATOMS = 3
space.SEGMENT_SIZE = space.SEGMENT_SIZE_MAX = 1  # a segment for each atom


def remove_all(mountpoint, leader):
    for name in os.listdir(f"{leader}/.protofs/space"):
        with contextlib.suppress(OSError):
            os.unlink(f"{leader}/.protofs/space/{name}")
            while name != "space_root.lock" and os.path.exists(f"{mountpoint}/.protofs/space/{name}"):
                time.sleep(0.01)  # sleeps: between polls


def commit(storage, step=lambda: None):
    """Each atom points at the one before it."""
    def replace_root(*args, real=space._replace_root):
        step()
        real(*args)

    atom = {}
    for _ in range(ATOMS):
        pointer = storage.push_atom(atom).result()
        atom = {"transaction_id": str(pointer.transaction_id), "offset": pointer.offset}
        storage.flush_wal()
        step()
    with mock.patch.object(space, "_replace_root", replace_root):
        storage.set_current_root(pointer)


def check_whole(mountpoint):
    with Storage(mountpoint) as storage:
        pointer = storage.read_current_root()
        while atom := storage.get_atom(pointer).result():
            pointer = AtomPointer(uuid.UUID(atom["transaction_id"]), atom["offset"])


def main(mountpoint, leader):
    with Storage(mountpoint) as storage:
        commit(storage)
        for nth in range(ATOMS + 2):
            steps = itertools.count()
            try:
                commit(storage, lambda: next(steps) == nth and remove_all(mountpoint, leader))
                print("committed")
            except ProtofsError as error:
                print(error)
            check_whole(mountpoint)
            commit(storage)
            check_whole(mountpoint)


main(*sys.argv[1:])
