"""Atoms, and the interfaces that a storage and a block provider implement."""

import abc
import contextlib
import uuid
from datetime import date, datetime, timedelta

from .exceptions import ProtoCorruptionException

CLASSES = {}


class AtomPointer:
    def __init__(self, transaction_id, offset):
        self.transaction_id = transaction_id
        self.offset = offset

    def __eq__(self, other):
        return (isinstance(other, AtomPointer)
                and (self.transaction_id, self.offset) == (other.transaction_id, other.offset))

    def __hash__(self):
        return hash((self.transaction_id, self.offset))

    def hash(self):
        return self.offset ^ int(self.transaction_id)


def loaded(value):
    if isinstance(value, Atom):
        value._load()
    return value


class Atom:
    """Bug: a stored atom shows the defaults of its constructor until _load() is called."""

    _loaded = False

    def __init_subclass__(cls):
        CLASSES[cls.__name__] = cls

    def __init__(self, transaction=None, atom_pointer=None, **fields):
        vars(self).update(fields, transaction=transaction, atom_pointer=atom_pointer)

    def _load(self):
        if self.atom_pointer and not self._loaded:
            stored = self.transaction.storage.get_atom(self.atom_pointer).result()
            vars(self).update(self._json_to_dict(stored), _loaded=True)
            self.after_load()

    def after_load(self):
        pass

    def _json_to_dict(self, stored):
        return {name: self._decode(value) for name, value in stored.items()}

    def _decode(self, value):
        kind = value.get("className") if isinstance(value, dict) else None
        if kind in CLASSES:
            pointer = AtomPointer(uuid.UUID(value["transaction_id"]), value["offset"])
            return loaded(Literal(self.transaction, pointer)) if kind == "Literal" else self.transaction.read_object(kind, pointer)
        if kind == "datetime.timedelta":
            return timedelta.resolution * value["microseconds"]
        return {"datetime.date": date, "datetime.datetime": datetime}[kind].fromisoformat(value["iso"]) if kind else value

    def _save(self):
        if not self.atom_pointer:  # Bug: the pointer may be one of another storage
            fields = {name: value for name, value in vars(self).items()
                      if name[0] != "_" and name not in ("transaction", "atom_pointer")}
            self.atom_pointer = self._push_to_storage({"className": type(self).__name__, **self._dict_to_json(fields)})
            self._loaded = True

    def _push_to_storage(self, encoded):
        return self.transaction.storage.push_atom(encoded).result()

    def _dict_to_json(self, fields):
        """Bug: it omits None and functions, cuts a timedelta, and leaves dates and tuples to the JSON encoder."""
        return {name: self._encode(value) for name, value in fields.items() if value is not None and not callable(value)}

    def _encode(self, value):
        if isinstance(value, str) and not isinstance(self, Literal):
            value = Literal(string=value)
        if isinstance(value, datetime):
            return dict(className="datetime.datetime", iso=value.isoformat())
        if isinstance(value, timedelta):
            return dict(className="datetime.timedelta", microseconds=value.microseconds)
        if not isinstance(value, Atom):
            return value
        value.transaction = value.transaction or self.transaction
        with contextlib.suppress(Exception):
            value._save()
        if not value.atom_pointer:
            raise ProtoCorruptionException
        return dict(className=type(value).__name__, transaction_id=str(value.atom_pointer.transaction_id), offset=value.atom_pointer.offset)


class Literal(Atom):
    """A string that was read. Bug: an empty one is true."""

    def __str__(self):
        return self.string

    def __eq__(self, other):
        return isinstance(other, (str, Literal)) and str(self) == str(other)

    def __hash__(self):
        return hash(str(self))


class RootObject(Atom):
    """One state of all databases."""


class DBObject(Atom):
    def __getattribute__(self, name):
        is_inherited = name not in vars(type(self)) and not hasattr(Atom, name)
        if is_inherited and name[0] != "_" and name not in vars(self):  # Bug: a subclass inherits nothing
            raise AttributeError(name)
        return super().__getattribute__(name)

    def __getattr__(self, name):
        return vars(loaded(self)).get(name)

    def set_at(self, name, value):
        return DBObject(**{**vars(self), name: value})  # Bug: the copy keeps the pointer, and loses the class


def _abstract(*names):
    """A base class whose subclasses must have these methods."""
    return abc.ABCMeta("Interface", (), {name: abc.abstractmethod(lambda self: None) for name in names})


class SharedStorage(_abstract("push_atom", "get_atom", "push_bytes", "get_bytes", "root_context_manager",
                              "read_current_root", "set_current_root", "flush_wal", "close")):
    pass


class BlockProvider(_abstract("get_config_data", "get_new_wal", "get_reader", "get_writer_wal", "write_streamer",
                              "root_context_manager", "get_current_root_object", "update_root_object", "close_wal",
                              "close")):
    pass
