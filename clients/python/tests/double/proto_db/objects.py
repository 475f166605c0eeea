"""Object spaces, databases and transactions, as far as the tests use them."""

import threading

from .common import CLASSES, Atom, RootObject, loaded
from .dictionaries import Dictionary
from .exceptions import ProtoLockingException, ProtoUnexpectedException, ProtoValidationException
from .sets import Set
from .trees import HashDictionary, List


class ObjectSpace:
    def __init__(self, storage):
        self.storage = storage

    def get_space_history(self):
        return loaded(List(transaction=ObjectTransaction(self), atom_pointer=self.storage.read_current_root()))

    def get_space_root(self):
        states = self.get_space_history()
        return states.get_at(0) if states.count else RootObject(object_root=states.transaction.new_dictionary())

    def set_space_root(self, state):
        states = self.get_space_history().insert_at(0, state)  # Bug: every earlier state stays reachable
        states._save()
        self.storage.set_current_root(states.atom_pointer)

    def _databases(self):
        return self.get_space_root().object_root

    def _change(self, function):
        with self.storage.root_context_manager():
            self.set_space_root(RootObject(object_root=function(self._databases()), literal_root=Dictionary()))

    def new_database(self, name):
        with self.storage.root_context_manager():
            if self._databases().has(name):
                raise ProtoValidationException(f"{name} exists")
            self._change(lambda databases: databases.set_at(name, Dictionary()))
        return Database(self, name)

    def open_database(self, name):
        if not self._databases().has(name):
            raise ProtoValidationException(f"{name} does not exist")
        return Database(self, name)

    def remove_database(self, name):
        self._change(lambda databases: databases.remove_at(name))

    def rename_database(self, old, new):
        self._change(lambda databases: databases.remove_at(old).set_at(new, databases.get_at(old)))  # Bug: NEW may exist

    def close(self):
        self.storage.close()


class Database:
    def __init__(self, space, name):
        self.object_space = space
        self.database_name = name

    def _roots(self):
        return self.object_space._databases().get_at(self.database_name) or Dictionary()  # Bug: it may be gone

    def new_transaction(self):
        return ObjectTransaction(self.object_space, self)


def _merged(old, new):
    """Bug: removed keys stay, and an integer counts up."""
    if type(old) is type(new) is Dictionary:
        for key, value in loaded(new).as_iterable():
            old = old.set_at(key, old.get_at(key) + 1 if type(old.get_at(key)) is type(value) is int else value)
        return old
    return new


class ObjectTransaction:
    enclosing_transaction = None

    def __init__(self, space, database=None):
        self.object_space, self.storage, self.database = space, space.storage, database
        self.lock = threading.RLock()
        self.state = "Running"
        self.initial_transaction_root = database and database._roots()
        self.new_roots = Dictionary()
        self._objects = {}
        self._read = {}

    def read_object(self, kind, pointer):
        if pointer not in self._objects:
            self._objects[pointer] = CLASSES[kind](transaction=self, atom_pointer=pointer)
        return self._objects[pointer]

    def new_dictionary(self):
        return Dictionary(transaction=self)

    def new_hash_dictionary(self):
        return HashDictionary(transaction=self)

    def new_list(self):
        return List(transaction=self)

    def new_hash_set(self):
        return Set(transaction=self)

    def get_root_object(self, name):
        try:
            value = (self.new_roots if self.new_roots.has(name) else self.initial_transaction_root).get_at(name)
        except Exception as error:
            raise ProtoUnexpectedException from error
        if isinstance(value, Atom):  # Bug: other values can change too, and this may be the transaction's own write
            self._read.setdefault(name, value.atom_pointer)
        return value

    def set_root_object(self, name, value):
        if isinstance(value, Atom):
            value._save()  # as ProtoBase does, long before the commit
        self.new_roots = self.new_roots.set_at(name, value)

    def _update_mutable_indexes(self, roots):
        return roots

    def _applied_to(self, databases):
        roots = self.database._roots()
        if any(getattr(roots.get_at(name), "atom_pointer", None) != pointer for name, pointer in self._read.items()):
            raise ProtoLockingException
        for name, value in self.new_roots.as_iterable():
            roots = roots.set_at(name, _merged(roots.get_at(name), value))
        return databases.set_at(self.database.database_name, roots)

    def commit(self):
        if self.state != "Running":
            raise ProtoValidationException("the transaction has ended")
        if self.new_roots.count:
            self.object_space._change(self._applied_to)
        self.state = "Ended"

    def abort(self):
        self.state = "Ended"
