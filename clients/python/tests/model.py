#!/usr/bin/python3
"""Applies seeded random transactions to ProtoBase on a mount and to Python's own collections, and compares them.

A run first compares the mount with the file EXPECTED, and then continues from there. Before each commit it records both
outcomes in that file, and afterwards the acknowledged one. So the caller may kill it or the daemon at any time, and may do
anything to the filesystem between runs. A copy of EXPECTED goes with a snapshot or backup of the same moment.

Exit status: 0 equal, 1 different, 3 the storage raised an error.
"""

import argparse
import contextlib
import os
import pickle
import random
import sys
from collections import Counter, namedtuple
from datetime import date, datetime, timedelta, timezone

from proto_db import DBObject, Dictionary, HashDictionary, List, Literal, ObjectSpace, RepeatedKeysDictionary, Set
from proto_db.exceptions import ProtoLockingException, ProtoValidationException
from proto_db.sets import CountedSet

import protofs
from protofs.protobase0 import workarounds

# The expected value of one of ProtoBase's objects: the name of its class, and a list, dict or Counter that never changes.
Object = namedtuple("Object", "kind contents")
Tagged = namedtuple("Tagged", "tag")  # a DBObject in a set

DATABASES = ["shop", "a", "z", "counter"]
ROOTS = DATABASES + ["", "m/é"]
KEYS = [*"abcdefghijkl", "", "counter", "ü\n", -1, 0, 1, 2, 3, 2.5, *range(2 ** 62, 2 ** 62 + 4), None, date(2020, 2, 29)]
SCALARS = [None, False, True, 0, 0.0, -0.0, "", [], {}, 10, 50, -2 ** 200, 1e-300, float("inf"), float("nan"), "text", "\0é😀\udc80",
           "large " * 20_000, [1, {"a": [None]}], date.max, datetime(2020, 1, 2, 3, 4, 5, 6), datetime(1970, 1, 1, tzinfo=timezone.utc),
           datetime(2020, 10, 25, 2, 30, fold=1), timedelta(0), timedelta(-3, 2, 1)]
UNSTORABLE = [(1, 2), {1: 2}, [()], {"className": "None"}, {1}, b"bytes", len, "\ud83d\ude00"]


class Derived(DBObject):
    pass


CLASSES = {kind.__name__: kind for kind in (List, Dictionary, HashDictionary, Set, CountedSet, RepeatedKeysDictionary, DBObject, Derived)}
KINDS = [*CLASSES, "List", "List", "Dictionary", "Dictionary", "Set"]
DEPTH_MAX = 2


class Difference(Exception):
    pass


def same(found, expected, path):
    if found != expected:
        raise Difference(f"{path}: found {found!r:.300}, expected {expected!r:.300}")


@contextlib.contextmanager
def raising(kind, what):
    try:
        yield
    except kind:
        return
    raise Difference(f"{what} succeeded")


def plain(value):
    if isinstance(value, DBObject):
        return Tagged(value.tag)
    return value.string if isinstance(value, Literal) else value


def compare(found, expected, path):
    """Reads FOUND by iteration and by lookup."""
    if not isinstance(expected, Object):
        same(repr(plain(found)), repr(expected), path)
        same(bool(found), bool(expected), f"{path}: truth")
        return
    kind, contents = expected
    same(type(found).__name__, kind, path)
    if kind in ("DBObject", "Derived"):
        for name in "abcd":
            compare(getattr(found, name), contents.get(name), f"{path}.{name}")
        return
    same(found.count, len(contents), f"{path}: count")
    items = list(found.as_iterable())
    same(len(items), len(contents), f"{path}: length")
    if kind in ("Set", "CountedSet"):
        count = found.get_count if kind == "CountedSet" else found.has
        same({plain(member): count(member) for member in items}, dict(contents), path)
        same([count(key) for key in KEYS], [contents[key] for key in KEYS], f"{path}: lookups")
        return
    if kind != "List":
        same({plain(key) for key, _ in items if found.has(key)}, set(contents), f"{path}: keys")
    for key, value in enumerate(items) if kind == "List" else items:
        compare(value, contents[key], f"{path}[{key!r}]")
        same(found.get_at(key) is value, True, f"{path}[{key!r}]: lookup")


def json_containers(found, expected):
    """The lists and dicts in FOUND."""
    if isinstance(found, (list, dict)):
        yield found
    elif isinstance(expected, Object) and not isinstance(expected.contents, Counter):
        for key, value in enumerate(expected.contents) if expected.kind == "List" else expected.contents.items():
            yield from json_containers(getattr(found, key) if isinstance(found, DBObject) else found.get_at(key), value)


class Editor:
    """Makes and changes values. Its methods return a pair: ProtoBase's value, and the expected one."""

    def __init__(self, rng, transaction):
        self.rng = rng
        self.transaction = transaction
        self.earlier = []  # pairs that later changes must leave alone

    def new(self, depth, kind=None):
        rng = self.rng
        if not kind and (depth > DEPTH_MAX or rng.random() < (0.85 if depth else 0.25)):
            value = rng.choice(SCALARS) if rng.random() < 0.6 else rng.randrange(1000)
            return value, value
        kind = kind or rng.choice(KINDS)
        contents = [] if kind == "List" else Counter() if kind.endswith("Set") else {}
        transaction = None if depth and rng.random() < 0.3 else self.transaction  # a nested object may get its parent's
        pair = CLASSES[kind](transaction=transaction), Object(kind, contents)
        for _ in range(rng.choice([0, 2, 5] if depth else [0, 8, 25])):
            pair = self.change(*pair, depth)
        return pair

    def change(self, value, expected, depth):
        if not isinstance(expected, Object):
            return self.new(depth)
        self.earlier.append((value, expected))
        edit = {"List": self.edit_list, "Set": self.edit_set, "CountedSet": self.edit_set, "DBObject": self.edit_object,
                "Derived": self.edit_object, "RepeatedKeysDictionary": self.edit_records}.get(expected.kind, self.edit_dictionary)
        contents = expected.contents.copy()
        return edit(value, contents, depth + 1), Object(expected.kind, contents)

    def key(self, present=()):
        """Strings are also passed as ProtoBase returns them."""
        key = self.rng.choice(list(present) if present and self.rng.random() < 0.4 else KEYS)
        return Literal(string=key) if isinstance(key, str) and self.rng.random() < 0.3 else key, key

    # Each of the following changes CONTENTS in place, and returns ProtoBase's new value.

    def edit_list(self, items, contents, depth):
        rng = self.rng
        action = rng.choices(["insert", "append", "extend", "replace", "remove", "pop", "slice"], [6, 6, 2, 6, 2, 2, 1])[0]
        start, stop = (rng.randint(-len(contents) - 1, len(contents) + 1) for _ in range(2))
        if action == "insert" or not contents:
            value, expected = self.new(depth)
            contents.insert(start, expected)
            return items.insert_at(start, value)
        index = rng.randrange(-len(contents), len(contents))
        if action == "append":
            value, expected = self.new(depth)
            contents.insert(0 if index < 0 else len(contents), expected)
            return items.append_first(value) if index < 0 else items.append_last(value)
        if action == "extend":
            contents += contents[:3]
            return items.extend(items.head(3))
        if action == "replace":
            value, contents[index] = self.change(items.get_at(index), contents[index], depth)
            return items.set_at(index, value)
        if action == "remove":
            del contents[index]
            return items.remove_at(index)
        if action == "pop":
            del contents[0 if index < 0 else -1]
            return items.remove_first() if index < 0 else items.remove_last()
        contents[:] = contents[start:] if index < 0 else contents[start:stop]
        return items.tail(start) if index < 0 else items.slice(start, stop)

    def edit_dictionary(self, table, contents, depth):
        given, key = 2 * [self.rng.randrange(-5, 15)] if isinstance(table, HashDictionary) else self.key(contents)
        if self.rng.random() < 0.25:
            contents.pop(key, None)
            return table.remove_at(given)
        value, contents[key] = self.change(table.get_at(given), contents[key], depth) if key in contents else self.new(depth)
        return table.set_at(given, value)

    def edit_object(self, record, contents, depth):
        name = self.rng.choice("abcd")
        value, contents[name] = self.change(getattr(record, name), contents[name], depth) if name in contents else self.new(depth)
        return record.set_at(name, value)

    def member(self, members, contents):
        if self.rng.random() < 0.15:
            tag = self.rng.getrandbits(64)
            return DBObject(transaction=self.transaction, tag=tag), Tagged(tag)
        given, key = self.key(contents)
        if isinstance(key, Tagged):
            given = {plain(member): member for member in members.as_iterable()}[key]
        return given, key

    def edit_set(self, members, contents, depth):
        counted = isinstance(members, CountedSet)
        if not counted and depth <= DEPTH_MAX and self.rng.random() < 0.15:
            other, expected = self.new(depth, "Set")
            name, operator = self.rng.choice([("union", Counter.__ior__), ("union", Counter.__ior__),
                                              ("intersection", Counter.__iand__), ("difference", Counter.__isub__)])
            operator(contents, expected.contents)
            return getattr(members, name)(other)
        given, key = self.member(members, contents)
        if self.rng.random() < 0.3:
            contents -= Counter([key])
            return members.remove_at(given)
        contents[key] = contents[key] + 1 if counted else 1
        return members.add(given)

    def edit_records(self, table, contents, depth):
        given, key = self.key(contents)
        records = contents.pop(key).contents if key in contents else Counter()
        record, expected = self.member(table.get_at(given), records)
        draw = self.rng.random()
        if draw < 0.1:
            return table.remove_at(given)
        records = records - Counter([expected]) if draw < 0.45 else records + Counter([expected])
        if records:
            contents[key] = Object("CountedSet", records)
        return table.remove_record_at(given, record) if draw < 0.45 else table.set_at(given, record)


class Transaction:
    """An open transaction, and what it must see."""

    def __init__(self, model, database):
        self.rng = model.rng
        self.database = database
        self.real = model.space.open_database(database).new_transaction()
        self.editor = Editor(self.rng, self.real)
        self.snapshot = model.state[database]
        self.written = {}
        self.read = set()
        self.outdated = set()  # the names that other transactions have committed since

    def get(self, name):
        if name not in self.written:
            self.read.add(name)
        return self.real.get_root_object(name), {**self.snapshot, **self.written}.get(name)

    def work(self):
        """Compares only at times, because a comparison loads the objects and would hide the bugs of lazy loading."""
        rng = self.rng
        name, draw = rng.choice(ROOTS), rng.random()
        if draw < 0.1:
            pair = self.editor.new(0)
        elif draw < 0.15 and self.editor.earlier:
            value, expected = rng.choice(self.editor.earlier)
            pair = self.real.new_list().append_last(value), Object("List", [expected])
        else:
            pair = self.get(rng.choice(ROOTS) if draw < 0.2 else name)
            for _ in range(rng.choice([1, 1, 2, 6])):
                pair = self.editor.change(*pair, 0)
        value, self.written[name] = pair
        self.real.set_root_object(name, value)
        if rng.random() < 0.2:
            name = rng.choice([name, *ROOTS])
            compare(*self.get(name), f"{name!r} in its transaction")
        if rng.random() < 0.2 and self.editor.earlier:
            compare(*rng.choice(self.editor.earlier), "an earlier value")


class Model:
    """STATE has the expected root objects by database. Each commit replaces it."""

    def __init__(self, mountpoint, path, seed):
        self.mountpoint = mountpoint
        self.path = path
        self.rng = random.Random(seed)
        self.space = ObjectSpace(protofs.Storage(mountpoint))
        self.open = []
        outcomes = [{}]
        with contextlib.suppress(FileNotFoundError), open(path, "rb") as file:
            outcomes = pickle.load(file)
        for self.state in outcomes:
            with contextlib.suppress(() if self.state is outcomes[-1] else Difference):
                self.check()
                break
        self.record(self.state)

    def record(self, *outcomes):
        with open(f"{self.path}.new", "wb") as file:
            pickle.dump(outcomes, file)
        os.rename(file.name, self.path)

    @contextlib.contextmanager
    def becoming(self, state):
        self.record(self.state, state)
        yield
        self.record(state)
        self.state = state
        same(self.space.get_space_history().count, 1, "the states that the root keeps from the garbage collector")

    def check(self, databases=DATABASES, names=ROOTS):
        for database in databases:
            try:
                transaction = self.space.open_database(database).new_transaction()
            except ProtoValidationException:
                transaction = None
            same(transaction is not None, database in self.state, f"whether the database {database} exists")
            for name in names if transaction else ():
                compare(transaction.get_root_object(name), self.state[database].get(name), f"{database}/{name}")

    def step(self):
        steps = {self.commit: 20, self.begin: 5, self.abort: 1, self.commit_unstorable: 1, self.change_in_place: 2,
                 self.change_databases: 2, self.reopen: 1}
        (self.rng.choices(list(steps), steps.values())[0] if self.state else self.change_databases)()

    def begin(self):
        names = list(self.state)
        self.open.append(Transaction(self, names[0] if self.rng.random() < 0.6 else self.rng.choice(names)))
        self.open[-1].work()

    def take(self):
        """A transaction that is about to end. Others stay open across its commit."""
        if not self.open or self.rng.random() < 0.6:
            self.begin()
        transaction = self.open.pop()
        for _ in range(self.rng.randrange(3)):
            transaction.work()
        return transaction

    def commit(self):
        transaction = self.take()
        database = transaction.database
        if transaction.read & transaction.outdated:
            with raising(ProtoLockingException, "a commit after an outdated read"):
                transaction.real.commit()
        else:
            with self.becoming({**self.state, database: {**self.state[database], **transaction.written}}):
                transaction.real.commit()
            for other in self.open:
                if other.database == database:
                    other.outdated.update(transaction.written)
        self.check([database], transaction.written)

    def abort(self):
        transaction = self.take()
        transaction.real.abort()
        with raising(ProtoValidationException, "a commit after an abort"):
            transaction.real.commit()

    def commit_unstorable(self):
        real, value = self.take().real, self.rng.choice(UNSTORABLE)
        with raising((TypeError, ProtoLockingException), f"a commit of {value!r}"):
            real.set_root_object("a", self.rng.choice([value, real.new_dictionary().set_at("a", real.new_list().append_last(value))]))
            real.commit()

    def change_in_place(self):
        transaction = Transaction(self, self.rng.choice(list(self.state)))
        for name in ROOTS:
            if (value := next(json_containers(*transaction.get(name)), None)) is not None:
                value.append(1) if isinstance(value, list) else value.update(new=1)
                with raising(ProtoValidationException, f"a commit after a change in place below {name!r}"):
                    transaction.real.commit()
                return

    def change_databases(self):
        name, other = self.rng.sample(DATABASES, 2)
        rest = {key: roots for key, roots in self.state.items() if key != name}
        if name not in self.state:
            with self.becoming({**rest, name: {}}):
                self.space.new_database(name)
        elif self.rng.random() < 0.2:
            with self.becoming(rest):
                self.space.remove_database(name)
        elif other in self.state:
            with raising(ProtoValidationException, "a rename onto another database"):
                self.space.rename_database(name, other)
        else:
            with self.becoming({other: self.state[name], **rest}):
                self.space.rename_database(name, other)
        for orphan in [each for each in self.open if each.database not in self.state]:
            self.open.remove(orphan)
            with raising(ProtoValidationException, "a commit to a database that is gone"):
                orphan.real.commit()

    def reopen(self):
        self.space.close()
        self.space, self.open = ObjectSpace(protofs.Storage(self.mountpoint)), []
        self.check()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("mountpoint", metavar="MNT")
    parser.add_argument("expected", metavar="EXPECTED", help="a file outside MNT; absent for a new filesystem")
    parser.add_argument("--seed", default="0")
    parser.add_argument("--steps", type=int, default=0, help="each commits at most once, and prints its number; 0 only compares")
    parser.add_argument("--without", nargs="+", default=[], choices=list(workarounds.WORKAROUNDS), help="workarounds to leave out")
    options = parser.parse_args()
    for name in options.without:
        del workarounds.WORKAROUNDS[name]
    try:
        model = Model(options.mountpoint, options.expected, options.seed)
        for number in range(options.steps):
            model.step()
            print(number, flush=True)
        model.space.close()
    except protofs.ProtofsError as error:
        print(error, file=sys.stderr)
        sys.exit(3)


if __name__ == "__main__":
    main()
