#!/usr/bin/python3
"""Commits to a mount until it is killed, and prints each commit that was acknowledged.

usage: commit_forever.py MNT DATABASE NAME [reopen]

Several may run at once. They add to one dictionary, so that each commit builds on those before it: a lost one shows.
With `reopen`, a new storage is opened after each failure, as in a cluster.
"""

import itertools
import os
import sys
import time

from proto_db import ObjectSpace

from protofs import ProtofsError, Storage


def commit(database, value):
    """Adds VALUE under the number of items, reversed so that it lands between the other keys."""
    transaction = database.new_transaction()
    items = transaction.get_root_object("items")
    key = f"{items.count:06}"[::-1]
    transaction.set_root_object("items", items.set_at(key, value))
    transaction.commit()
    return key


def main(mountpoint, name, client, reopen=False):
    database, key, streak = None, "0", 0
    for n in itertools.count():
        value = f"{client}.{os.getpid()}.{n}"
        previous = key
        while True:
            try:
                if database is None:
                    database = ObjectSpace(Storage(mountpoint)).open_database(name)
                began = time.monotonic()
                key = commit(database, value)
                break
            except ProtofsError as error:  # the daemon was killed, and will be back
                print(error, file=sys.stderr, flush=True)
                time.sleep(0.02)  # sleeps: between attempts
                if reopen:
                    database = None
            except Exception as error:
                if type(error).__name__ != "ProtoLockingException":  # somebody else was faster
                    raise
        print(f"{key}={value}", flush=True)
        streak = streak + 1 if int(key[::-1]) == int(previous[::-1]) + 1 else 0
        if n % 4 == 3:  # the winner of a conflict has a head start in the next one, and would starve the others
            time.sleep(min((3 + streak // 4) * (time.monotonic() - began), 10))  # sleeps: gives the others a turn


main(*sys.argv[1:])
