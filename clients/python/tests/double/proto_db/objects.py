"""Object spaces, databases and transactions, as far as the tests use them."""

import contextlib
import datetime
import uuid

from .common import (AtomPointer, ProtoCorruptionException, ProtoLockingException, ProtoUnexpectedException,
                     ProtoValidationException)


class Dictionary:
    """Immutable: set_at() gives a new one."""

    def __init__(self, items=None):
        self._items = items or {}

    def __eq__(self, other):
        return isinstance(other, Dictionary) and self._items == other._items

    @property
    def count(self):
        return len(self._items)

    def set_at(self, key, value):
        return Dictionary({**self._items, key: value})

    def get_at(self, key):
        return self._items.get(key)

    def has(self, key):
        return key in self._items

    def as_iterable(self):
        return iter(sorted(self._items.items()))


class _Atoms:
    """Python objects to atoms of ProtoBase's shapes, and back."""

    def __init__(self, storage):
        self._storage = storage

    def push(self, kind, **members):
        pointer = self._storage.push_atom({"className": kind, **members}).result()
        return {"className": kind, "transaction_id": str(pointer.transaction_id), "offset": pointer.offset}

    def load(self, reference):
        pointer = AtomPointer(uuid.UUID(reference["transaction_id"]), reference["offset"])
        return self._storage.get_atom(pointer).result()

    def save(self, value):
        if isinstance(value, str):
            return self.push("Literal", string=value)
        if isinstance(value, list):
            return self._save_tree([self._save_nested(member) for member in value])
        if isinstance(value, Dictionary):
            items = [self.push("DictionaryItem", key=self.save(key), value=self._save_nested(member))
                     for key, member in value.as_iterable()]
            return self.push("Dictionary", content=self._save_tree(items), count=value.count)
        return value

    def _save_nested(self, value):
        for _ in range(2):
            with contextlib.suppress(Exception):
                return self.save(value)
        raise ProtoCorruptionException

    def _save_tree(self, values):
        if not values:
            return self.push("List", empty=True, count=0, height=0)
        middle = len(values) // 2
        sides = {}
        if values[:middle]:
            sides["previous"] = self._save_tree(values[:middle])
        if values[middle + 1:]:
            sides["next"] = self._save_tree(values[middle + 1:])
        return self.push("List", value=values[middle], empty=False, count=len(values), height=len(values).bit_length(),
                         **sides)

    def restore(self, value):
        if not isinstance(value, dict) or "className" not in value:
            return value
        atom = self.load(value)
        if value["className"] == "Literal":
            return atom["string"]
        if value["className"] == "List":
            return [self.restore(member) for member in self.walk(value)]
        items = [self.load(item) for item in self.walk(atom["content"])]
        return Dictionary({self.restore(item["key"]): self.restore(item["value"]) for item in items})

    def walk(self, node):
        atom = self.load(node)
        if "previous" in atom:
            yield from self.walk(atom["previous"])
        if not atom["empty"]:
            yield atom["value"]
        if "next" in atom:
            yield from self.walk(atom["next"])


class ObjectSpace:
    def __init__(self, storage):
        self.storage = storage
        self.atoms = _Atoms(storage)

    def new_database(self, name):
        with self.storage.root_context_manager():
            databases = self.read()
            if databases.has(name):
                raise ProtoValidationException(message=f"Database {name} already exists!")
            self.publish(databases.set_at(name, Dictionary()))
        return Database(self, name)

    def open_database(self, name):
        if not self.read().has(name):
            raise ProtoValidationException(message=f"Database {name} does not exist!")
        return Database(self, name)

    def read(self, root=None):
        """The dictionary of all databases, as of ROOT or now."""
        root = root or self.storage.read_current_root()
        if root is None:
            return Dictionary()
        newest = next(self.atoms.walk({"transaction_id": str(root.transaction_id), "offset": root.offset}))
        return self.atoms.restore(self.atoms.load(newest)["object_root"])

    def publish(self, databases):
        """The lock is held; ProtoBase takes it once more, and reads what it has published."""
        with self.storage.root_context_manager():
            now = {"className": "datetime.datetime", "iso": datetime.datetime.now().isoformat()}
            root = self.atoms.push("RootObject", object_root=self.atoms.save(databases),
                                   literal_root=self.atoms.save(Dictionary()), created_at=now)
            history = self.atoms.push("List", value=root, empty=False, count=1, height=1)
            pointer = AtomPointer(uuid.UUID(history["transaction_id"]), history["offset"])
            self.storage.set_current_root(pointer)
            assert self.storage.read_current_root() == pointer

    def close(self):
        self.storage.close()


class Database:
    def __init__(self, space, name):
        self.space = space
        self.name = name

    def new_transaction(self):
        return ObjectTransaction(self)


class ObjectTransaction:
    def __init__(self, database):
        self.storage = database.space.storage
        self._database = database
        self._root = self.storage.read_current_root()
        self._roots = None  # read on demand
        self._changes = {}
        self._read = {}

    def new_dictionary(self):
        return Dictionary()

    def get_root_object(self, name):
        try:
            self._roots = self._roots or self._database.space.read(self._root).get_at(self._database.name)
        except Exception as error:
            raise ProtoUnexpectedException from error
        if self._roots.has(name):
            self._read[name] = self._roots.get_at(name)
        return self._changes.get(name, self._roots.get_at(name))

    def set_root_object(self, name, value):
        self._database.space.atoms.save(value)  # as ProtoBase does, long before the commit
        self._changes[name] = value

    def commit(self):
        space = self._database.space
        with space.storage.root_context_manager():
            databases = space.read()
            roots = databases.get_at(self._database.name)
            if any(roots.get_at(name) != value for name, value in self._read.items()):
                raise ProtoLockingException
            for name, value in self._changes.items():
                roots = roots.set_at(name, value)
            databases = databases.set_at(self._database.name, roots)
            try:
                space.publish(databases)
            except Exception:
                space.publish(databases)
