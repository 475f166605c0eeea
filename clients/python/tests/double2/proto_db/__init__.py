"""A stand-in for ProtoBase 2, so that the tests run where that is not installed. It uses its storage in the same way.

Each collection is one atom. It is loaded on first use, and keeps its pointer once it is saved, also if the commit fails.
"""

import uuid

from .core.atom import AtomPointer
from .errors import ProtoConflictError

__version__ = "2.0.0"


class Atom:
    def __init__(self, members=(), storage=None, pointer=None):
        self._members, self._storage, self._pointer = None if pointer else list(members), storage, pointer

    @property
    def members(self):
        if self._members is None:
            self._members = [_decode(self._storage, wire) for wire in self._storage.get_atom(self._pointer)["s"]["members"]]
        return self._members

    def save(self, storage):
        if not self._pointer:
            state = {"members": [_encode(storage, member) for member in self.members]}
            self._pointer = storage.push_atom({"t": type(self).__name__, "oid": uuid.uuid4().bytes, "s": state})
        return self._pointer

    def __iter__(self):
        return iter(self.members)


class List(Atom):
    def append_last(self, value):
        return List([*self, value])

    def remove_at(self, index):
        return List(self.members[:index] + self.members[index + 1:])


class Set(Atom):
    def add(self, value):
        return Set({*self, value})

    def remove(self, value):
        return Set({*self} - {value})


class Dictionary(Atom):
    def items(self):
        return list(zip(self.members[::2], self.members[1::2]))

    def get_at(self, key):
        return dict(self.items()).get(key)

    def remove_at(self, key):
        return Dictionary(member for item in self.items() if item[0] != key for member in item)

    def set_at(self, key, value):
        return Dictionary([*self.remove_at(key), key, value])


def _encode(storage, value):
    if not isinstance(value, Atom):
        return value
    pointer = value.save(storage)
    return {"@ref": [pointer.segment.bytes, pointer.offset, type(value).__name__]}


def _decode(storage, wire):
    if not isinstance(wire, dict):
        return wire
    segment, offset, name = wire["@ref"]
    return globals()[name](storage=storage, pointer=AtomPointer(uuid.UUID(bytes=segment), offset))


class ObjectSpace:
    def __init__(self, storage):
        self.storage = storage

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.storage.close()

    def read(self):
        """The databases, and their epoch."""
        root = self.storage.read_root()
        return (Dictionary(storage=self.storage, pointer=root.pointer), root.epoch) if root else (Dictionary(), 0)

    def change(self, name, function):
        with self.storage.root_lock():
            databases, epoch = self.read()
            pointer = databases.set_at(name, function(databases.get_at(name))).save(self.storage)
            self.storage.flush()
            self.storage.publish_root(pointer, epoch)

    def list_databases(self):
        return [name for name, _ in self.read()[0].items()]

    def new_database(self, name):
        self.change(name, lambda _: Dictionary())
        return Database(self, name)

    def open_database(self, name):
        return Database(self, name)


class Database:
    def __init__(self, space, name):
        self.space, self.name = space, name

    def new_transaction(self):
        return Transaction(self)

    def run(self, function, retries=10):
        for left in range(retries, -1, -1):
            transaction = self.new_transaction()
            try:
                result = function(transaction)
                transaction.commit()
                return result
            except ProtoConflictError:
                if not left:
                    raise


class Transaction:
    def __init__(self, database):
        self._database, self._changes = database, {}
        self._objects = database.space.read()[0].get_at(database.name)

    def get_root_object(self, name):
        return self._changes.get(name, self._objects.get_at(name))

    def set_root_object(self, name, value):
        self._changes[name] = value

    def commit(self):
        def apply(objects):
            for name, value in self._changes.items():
                objects = objects.set_at(name, value)
            return objects
        for value in self._changes.values():
            _encode(self._database.space.storage, value)
        if self._changes:
            self._database.space.change(self._database.name, apply)
