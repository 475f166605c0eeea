"""Applies random changes to a database of ProtoBase 2 and to Python's own collections, and compares them.

usage: model2.py MNT DATABASE STEPS

The name of the database and the number of a step determine that step, and each commit stores the number. So any state that a kill or
a restore leaves can be checked. Prints the present number after the comparison, and then that of each acknowledged commit.
It goes on after an error of the storage, and checks that only ProtoOutcomeUnknownError comes from a commit that has happened.
"""

import itertools
import random
import sys
import time

from proto_db import Dictionary, List, ObjectSpace, Set
from proto_db.errors import ProtoLockingError, ProtoOutcomeUnknownError, ProtoUnexpectedError

from protofs import Storage

NAMES = "abc"


def draw(rng, depth=0):
    kind = rng.randrange(8 if depth < 2 else 5)
    if kind < 5:
        return [rng.getrandbits(60), rng.random(), f"é{rng.random()}", rng.randbytes(rng.choice([0, 20, 30_000])), None][kind]
    if kind == 5:
        return {rng.randrange(99) for _ in range(rng.randrange(4))}
    members = [draw(rng, depth + 1) for _ in range(rng.randrange(4))]
    return members if kind == 6 else {f"k{index}": member for index, member in enumerate(members)}


def stored(value):
    if not isinstance(value, (list, set, dict)):
        return value
    result = {list: List, set: Set, dict: Dictionary}[type(value)]()
    for member in value:
        if isinstance(value, dict):
            result = result.set_at(member, stored(value[member]))
        else:
            result = result.append_last(stored(member)) if isinstance(value, list) else result.add(member)
    return result


def plain(value):
    if isinstance(value, Dictionary):
        return {key: plain(member) for key, member in value.items()}
    if isinstance(value, List):
        return list(map(plain, value))
    return set(value) if isinstance(value, Set) else value


def change_of(database, step):
    """The root object, a key in it, and a list with the key's new value. An empty list removes the key."""
    rng = random.Random(f"{database} {step}")
    return rng.choice(NAMES), rng.randrange(12), [draw(rng)] if rng.random() < 0.8 else []


def step_of(transaction):
    return transaction.get_root_object("step") or 0


def compare(database):
    transaction, expected = database.new_transaction(), {name: {} for name in NAMES}
    for step in range(1, step_of(transaction) + 1):
        name, key, values = change_of(database.name, step)
        expected[name].pop(key, None)
        expected[name].update((key, value) for value in values)
    assert {name: plain(transaction.get_root_object(name)) or {} for name in NAMES} == expected
    return step_of(transaction)


def commit(database, possible):
    """POSSIBLE has the numbers that the database may have, and is updated."""
    def apply(transaction):
        step = step_of(transaction)
        assert step in possible, f"the database is at step {step}, not at {possible}"
        attempted[:] = [step + 1]
        name, key, values = change_of(database.name, step + 1)
        table = transaction.get_root_object(name)
        table = Dictionary() if table is None else table
        transaction.set_root_object(name, table.set_at(key, stored(*values)) if values else table.remove_at(key))
        transaction.set_root_object("step", step + 1)

    attempted = []
    try:
        database.run(apply)
    except ProtoOutcomeUnknownError:
        possible += attempted
    except (ProtoUnexpectedError, ProtoLockingError) as error:
        print(error, file=sys.stderr)
        time.sleep(0.05)  # sleeps: until the mount is back
    else:
        possible[:] = attempted
        print(*attempted, flush=True)


def main(mountpoint, name, steps):
    with ObjectSpace(Storage(mountpoint)) as space:
        database = space.open_database(name) if name in space.list_databases() else space.new_database(name)
        possible = [first := compare(database)]
        print(first, flush=True)
        for _ in itertools.takewhile(lambda _: min(possible) < first + int(steps), itertools.count()):
            commit(database, possible)


main(*sys.argv[1:])
