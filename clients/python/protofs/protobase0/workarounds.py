"""Works around the bugs by which ProtoBase 0.1.0 reads back something other than what was committed, on any storage.

Each workaround is a probe, followed by wrappers of ProtoBase's methods. install() runs the probes in this order on a
storage in memory, and applies the wrappers only if the probe fails. A probe may rely on the workarounds above it.

1. Objects that belong to another kind of storage keep ProtoBase's behaviour.
2. Atoms keep ProtoBase's format, order of keys and hashes, so a database can move between storages.
3. A wrapper has the parameter names of the method that it wraps, after the original method and the receiver.
"""

from __future__ import annotations

import contextlib
import copy
import functools
import hashlib
import inspect
import json
import re
import uuid
import warnings
import weakref
from collections.abc import Callable
from concurrent.futures import Future
from datetime import date, datetime, timedelta
from typing import Any

from proto_db import HashDictionary, List, ObjectSpace, ObjectTransaction  # type: ignore[import]
from proto_db.common import Atom, AtomPointer, DBObject, Literal, RootObject  # type: ignore[import]
from proto_db.dictionaries import Dictionary, DictionaryItem, RepeatedKeysDictionary  # type: ignore[import]
from proto_db.exceptions import ProtoLockingException, ProtoValidationException  # type: ignore[import]
from proto_db.sets import CountedSet, Set  # type: ignore[import]

from . import datetimes, freed
from .objects import children, fields, is_field, reachable

Method = Callable[..., Any]

WORKAROUNDS: dict[str, Workaround] = {}


class Workaround:
    """Decorates a probe, which gets a transaction of an empty database and returns whether ProtoBase is correct."""

    def __init__(self, probe: Callable[[Any], object]) -> None:
        self._probe = probe
        self._wrappers: list[tuple[type, str, Method]] = []
        WORKAROUNDS[probe.__name__] = self

    def wraps(self, name: str, *owners: type) -> Callable[[Method], Method]:
        """Decorates a wrapper of the method NAME in each class of OWNERS."""
        def register(wrapper: Method) -> Method:
            self._wrappers += [(owner, name, wrapper) for owner in owners]
            return wrapper
        return register

    def is_needed(self) -> bool:
        try:
            return not self._probe(ObjectSpace(_ProbeStorage()).new_database("probe").new_transaction())
        except Exception:  # some of the bugs raise
            return True

    def apply(self, storage_class: type) -> None:
        for owner, name, wrapper in self._wrappers:
            setattr(owner, name, _limited_to(storage_class, wrapper, vars(owner).get(name) or _inherited(owner, name)))


def install(storage_class: type) -> list[str]:
    """Applies the workarounds that the installed ProtoBase needs, and returns their names."""
    applied = []
    for name, workaround in WORKAROUNDS.items():
        if workaround.is_needed():
            workaround.apply(storage_class)
            applied.append(name)
            if workaround.is_needed():
                warnings.warn(f"protofs's workaround {name} fails with this version of ProtoBase, so commits may lose data; "
                              "use ProtoBase 0.1.0 or a newer protofs", RuntimeWarning)
    return applied


def _inherited(owner: Any, name: str) -> Method:
    """Looks the method up at each call, since a later workaround may wrap it in the base class."""
    if name == "__bool__" and not hasattr(owner, name):
        return lambda self: True

    @functools.wraps(getattr(owner, name))
    def call(self: Any, *args: Any, **kwargs: Any) -> Any:
        return getattr(super(owner, self), name)(*args, **kwargs)
    return call


def _limited_to(storage_class: type, wrapper: Method, original: Method) -> Method:
    @functools.wraps(original)
    def call(self: Any, *args: Any, **kwargs: Any) -> Any:
        holder = vars(self).get("transaction") if isinstance(self, Atom) else self
        # An object without a transaction may yet be committed to any storage.
        if holder is None or isinstance(getattr(holder, "storage", None), (storage_class, _ProbeStorage)):
            return wrapper(original, self, *args, **kwargs)
        return original(self, *args, **kwargs)
    return call


class _ProbeStorage:
    """Unlike ProtoBase's MemoryStorage, it encodes atoms as Storage does."""

    root_context_manager = contextlib.nullcontext

    def __init__(self) -> None:
        self._segment = uuid.uuid4()
        self._atoms: dict[Any, str] = {}
        self._root = None

    def push_atom(self, atom: dict[str, Any]) -> Future[Any]:
        pointer = AtomPointer(self._segment, len(self._atoms))
        self._atoms[pointer] = json.dumps(atom)
        return self._done(pointer)

    def get_atom(self, pointer: Any) -> Future[Any]:
        return self._done(json.loads(self._atoms[pointer]))

    def read_current_root(self) -> Any:
        return self._root

    def set_current_root(self, pointer: Any) -> None:
        self._root = pointer

    def last_root(self) -> tuple[Any, int]:
        return self._root, 0

    def keeps_root(self, number: int) -> bool:
        return False

    def own_segments(self) -> list[uuid.UUID]:
        return [self._segment]

    def drop_cache(self, segment: uuid.UUID) -> None:
        pass

    def free(self, pointer: Any) -> None:
        self._atoms[pointer] = ""

    @staticmethod
    def _done(result: Any) -> Future[Any]:
        future: Future[Any] = Future()
        future.set_result(result)
        return future


def _read_back(atom: Any) -> Any:
    atom._save()
    return atom.transaction.read_object(type(atom).__name__, atom.atom_pointer)


def _raises(function: Method, *args: Any) -> bool:
    try:
        function(*args)
    except Exception:
        return True
    return False


def _error(kind: Callable[..., Exception], message: str) -> Exception:
    """One of ProtoBase's exceptions, with a message that a traceback shows."""
    error = kind(message=message)
    error.args = (message,)
    return error


def _constructed(atom: Any) -> dict[str, Any]:
    """The attributes that its constructor gives ATOM when it is read."""
    return fields(type(atom)(transaction=atom.transaction, atom_pointer=None))


def _is_from_protobase(definition: Any) -> bool:
    return bool(definition.__module__.startswith("proto_db."))


def _save_child(parent: Any, child: Any) -> None:
    child.transaction = child.transaction or parent.transaction
    child._save()


@Workaround
def lazy_loading(transaction: Any) -> object:
    """Until an object is loaded, its attributes are its constructor's defaults. A List therefore takes the subtrees that
    it has not read for empty, and drops them. Dictionaries, root objects and databases are all kept in lists."""
    items = _read_back(transaction.new_list().append_last(1).append_last(2).append_last(3))
    table = _read_back(transaction.new_dictionary().set_at(1, 2))
    return items.count == 3 and list(items.append_last(4).as_iterable()) == [1, 2, 3, 4] and list(table.as_iterable()) == [(1, 2)]


class _LoadOnAccess:
    """A class attribute that loads the object. Python consults it only while the object lacks the attribute."""

    def __init__(self, owner: type, name: str) -> None:
        self._name = name
        self._default = getattr(owner, name, self)

    def __get__(self, atom: Any, owner: type | None = None) -> Any:
        value = self._default
        if atom is not None and "_defaults" in vars(atom):
            atom._load()
            value = vars(atom).get(self._name, value)
        if value is self:
            raise AttributeError(self._name)
        return value


@functools.cache
def _load_on_access(owner: type, names: tuple[str, ...]) -> None:
    for name in {*names, *dir(owner)}:
        default = getattr(owner, name, None)
        if is_field(name) and not callable(default) and not hasattr(default, "__get__"):
            setattr(owner, name, _LoadOnAccess(owner, name))


@lazy_loading.wraps("read_object", ObjectTransaction)
def _hide_defaults(original: Method, transaction: Any, class_name: str, atom_pointer: Any) -> Any:
    with transaction.lock:
        atom = original(transaction, class_name, atom_pointer)
        if not atom._loaded and "_defaults" not in vars(atom) and _is_from_protobase(atom._load):
            atom._defaults = {name: atom.__dict__.pop(name) for name in fields(atom)}
            _load_on_access(atom.__class__, tuple(atom._defaults))
        return atom


@lazy_loading.wraps("_json_to_dict", Atom)
def _restore_defaults(original: Method, atom: Any, json_data: Any) -> Any:
    return {**vars(atom).get("_defaults", {}), **original(atom, json_data)}


@lazy_loading.wraps("_save", List, HashDictionary, Dictionary, Set, CountedSet)
def _skip_stored(original: Method, collection: Any) -> None:
    """Saving visits all children, which would now load the whole database. It also gives them the collection's
    transaction, without which they could not be loaded any more."""
    if collection.atom_pointer:
        return
    if collection.transaction is None:
        raise _error(ProtoValidationException, f"cannot save a {type(collection).__name__} that has no transaction")
    original(collection)


@Workaround
def history(transaction: Any) -> object:
    """The root is a list of all earlier states, which only the bug above truncated. It would keep every atom from the
    garbage collector. ProtoBase reads only the first entry, and roots/ has the others."""
    transaction.object_space.new_database("second")
    return transaction.object_space.get_space_history().count == 1


@history.wraps("get_space_history", ObjectSpace)
def _forget_earlier_states(original: Method, space: Any, *args: Any, **kwargs: Any) -> Any:
    states = original(space, *args, **kwargs)
    states.insert_at = List(transaction=states.transaction).insert_at  # every publisher calls it to add its state
    return states


@Workaround
def values(transaction: Any) -> object:
    """A timedelta loses its days and seconds, and a date cannot be saved. A tuple returns as a list, and a function as
    None. An attribute that is None returns as its constructor's default. A datetime loses its fold, and the
    name of its time zone."""
    def survives(value: object) -> bool:
        return bool(_read_back(transaction.new_list().append_last(value)).get_at(0) == value)
    return survives(timedelta(1)) and survives(date.min) and all(_raises(survives, odd) or survives(odd) for odd in ((), len))


_SURROGATE_PAIR = re.compile("[\ud800-\udbff][\udc00-\udfff]")  # JSON would join the two into one character


def _without_literals(value: Any) -> Any:
    """A copy of a list or dict, in which the strings that were read are plain ones."""
    if isinstance(value, dict):
        return {_without_literals(key): _without_literals(member) for key, member in value.items()}
    if isinstance(value, list):
        return list(map(_without_literals, value))
    return value.string if isinstance(value, Literal) else value


def _is_json(value: object) -> bool:
    if isinstance(value, str):
        return value.isascii() or not _SURROGATE_PAIR.search(value)
    if isinstance(value, dict):
        return all(isinstance(key, str) and _is_json(key) and _is_json(member) for key, member in value.items())
    if isinstance(value, list):
        return all(map(_is_json, value))
    return value is None or isinstance(value, (int, float))


def _is_storable(value: object) -> bool:
    if isinstance(value, dict) and "className" in value:  # it would be read as a reference
        return False
    return isinstance(value, (date, timedelta)) or _is_json(_without_literals(value))


def _is_constructed(atom: Any, name: str, function: object) -> bool:
    """Whether the constructor assigns the same function or method, so that it need not be stored."""
    constructed = None if _is_from_protobase(type(atom)) else _constructed(atom).get(name)
    return getattr(constructed, "__code__", constructed) is getattr(function, "__code__", function)


_BOOKKEEPING = {"_loaded", "_saved", "_defaults", "_loading", "_watched", "_root_number", "_uncommitted"}


def _check_private(atom: Any) -> None:
    """ProtoBase omits a name that begins with an underscore. That is harmless only if the constructor restores its value."""
    names = [name for name in vars(atom) if name.startswith("_") and name not in _BOOKKEEPING] if _is_record(atom) else []
    constructed = vars(type(atom)(transaction=atom.transaction, atom_pointer=None)) if names else {}
    for name in names:
        value, default = vars(atom)[name], constructed.get(name)
        # An object without an equality of its own, such as a lock, is no data.
        if type(value) is not type(default) or (value != default and inspect.getattr_static(value, "__eq__") is not vars(object)["__eq__"]):
            raise TypeError(f"ProtoBase would not store the attribute {name} of a {type(atom).__name__}; "
                            "choose a name without a leading underscore")


@values.wraps("_save", Atom)
def _check_values(original: Method, atom: Any) -> None:
    if atom.atom_pointer:
        return
    _check_private(atom)
    for name, value in fields(atom).items():
        if callable(value) and _is_constructed(atom, name, value):
            continue
        if isinstance(value, Atom) and not callable(value):
            _save_child(atom, value)  # the original would report the child's error as corruption
        elif not _is_storable(value):
            raise TypeError(f"ProtoBase cannot read back this {type(value).__name__} as the {name} of a {type(atom).__name__}; "
                            'use its objects, dates, or JSON values without surrogate pairs and the key "className"')
    try:
        original(atom)
    finally:
        atom._saved = bool(atom.atom_pointer)  # the original sets it first, and would skip a second attempt


@values.wraps("_dict_to_json", Atom)
def _encode_exactly(original: Method, atom: Any, data: dict[str, Any]) -> Any:
    encoded = original(atom, data)
    for name, value in data.items():
        if isinstance(value, timedelta):
            encoded[name] = {"className": "datetime.timedelta", "microseconds": value // timedelta.resolution}
        elif isinstance(value, date) and not isinstance(value, datetime):
            encoded[name] = {"className": "datetime.date", "iso": value.isoformat()}
        elif isinstance(value, datetime):
            encoded[name].update(datetimes.extras(value))
        elif isinstance(value, (list, dict)):
            encoded[name] = _without_literals(value)
        elif value is None and not _is_from_protobase(type(atom)):
            encoded[name] = None
    return encoded


@values.wraps("_json_to_dict", Atom)
def _decode_exactly(original: Method, atom: Any, json_data: Any) -> Any:
    decoded = original(atom, json_data)
    for name, value in json_data.items():
        if type(value) is dict and "iso" in value and isinstance(decoded[name], datetime):
            decoded[name] = datetimes.restore(decoded[name], value)
    return decoded


@Workaround
def empty_strings(transaction: Any) -> object:
    """A string returns as a Literal, which is true even if it is empty."""
    return not _read_back(transaction.new_list().append_last("")).get_at(0)


@empty_strings.wraps("__bool__", Literal)
def _is_not_empty(_: Method, literal: Any) -> bool:
    literal._load()
    return bool(literal.string)


@Workaround
def foreign_objects(transaction: Any) -> object:
    """An object that was read from another storage is saved as a pointer that leads nowhere."""
    foreign = ObjectSpace(_ProbeStorage()).get_space_history().append_last(1)
    foreign._save()
    items = transaction.new_list().append_last(foreign)
    return _raises(items._save) or _read_back(items).get_at(0).get_at(0) == 1


@foreign_objects.wraps("_push_to_storage", Atom)
def _check_pointers(original: Method, atom: Any, json_value: Any) -> Any:
    pointer = original(atom, json_value)
    present = atom.transaction.__dict__.setdefault("_segments_present", set())
    present.add(pointer.transaction_id)
    for child in children(atom):
        if child.atom_pointer and child.atom_pointer.transaction_id not in present:
            atom.transaction.storage.get_atom(child.atom_pointer).result()
            present.add(child.atom_pointer.transaction_id)
    return pointer


@Workaround
def dictionary_keys(transaction: Any) -> object:
    """Keys are sorted by the name of their type, so a key whose type changes when it is stored breaks the search. That
    includes every string that was read, which is a Literal. Integers that round to the same float hide each other."""
    table, large = transaction.new_dictionary().set_at(Literal(string="a"), 0), range(2 ** 60, 2 ** 60 + 3)
    for key in large:
        table = table.set_at(key, 0)
    return all(map(table.has, ["a", *large]))


def _plain(key: Any) -> Any:
    """KEY as a dictionary reads it back."""
    if isinstance(key, Literal):
        return key.string
    if isinstance(key, (str, int, float)) and type(key) not in (str, int, float, bool):  # such as an enumeration
        return str.__str__(key) if isinstance(key, str) else json.loads(json.dumps(key))
    return _without_literals(key)  # a copy, since a later change would break the order


def _find(table: Any, key: Any) -> tuple[int, Any]:
    """The index and DictionaryItem of KEY, or (-1, None). Searches both sides of a different key of the same rank."""
    table._load()
    key = _plain(key)
    wanted, ranges = DictionaryItem._order_key(key), [range(table.content.count)]
    while ranges:
        if indexes := ranges.pop():
            middle = indexes[(len(indexes) - 1) // 2]
            item = table.content.get_at(middle)
            rank = DictionaryItem._order_key(item.key)
            if rank == wanted and item.key == key:
                return middle, item
            if rank <= wanted:
                ranges.append(range(middle + 1, indexes.stop))
            if rank >= wanted:
                ranges.append(range(indexes.start, middle))
    return -1, None


@dictionary_keys.wraps("has", Dictionary)
def _has_key(_: Method, table: Any, key: Any) -> bool:
    return _find(table, key)[1] is not None


@dictionary_keys.wraps("get_at", Dictionary)
def _get_key(_: Method, table: Any, key: Any) -> Any:
    value = getattr(_find(table, key)[1], "value", None)
    if isinstance(value, Atom):
        value._load()
    return value


def _may_share_rank(key: Any) -> bool:
    return isinstance(key, (int, float)) and abs(key) >= 2 ** 53


@dictionary_keys.wraps("remove_at", Dictionary)
def _remove_key(original: Method, table: Any, key: Any) -> Any:
    if _may_share_rank(key) and (index := _find(table, key)[0]) >= 0:
        return Dictionary(content=table.content.remove_at(index), transaction=table.transaction)
    return original(table, _plain(key))


@dictionary_keys.wraps("set_at", Dictionary)
def _set_key(original: Method, table: Any, key: Any, value: Any) -> Any:
    return original(Dictionary.remove_at(table, key) if _may_share_rank(key) else table, _plain(key), value)


@dictionary_keys.wraps("_save", DictionaryItem)
def _check_key(original: Method, item: Any) -> None:
    """NaN has no rank, and an object without a text of its own is ranked by its address."""
    if not item.atom_pointer and (item.key != item.key or str(item.key) == object.__repr__(item.key)):
        raise TypeError(f"ProtoBase cannot find this {type(item.key).__name__} again as a key; use a string, a number or a date")
    original(item)


@Workaround
def absent_hashes(transaction: Any) -> object:
    """Removing an absent key from a HashDictionary removes its neighbour."""
    return transaction.new_hash_dictionary().set_at(1, 0).set_at(2, 0).remove_at(3).count == 2


@absent_hashes.wraps("remove_at", HashDictionary)
def _remove_if_present(original: Method, table: Any, key: int) -> Any:
    table._load()
    return original(table, key) if table.has(key) else table


@Workaround
def sets(transaction: Any) -> object:
    """A set keeps new members in a second table, which add() changes in place and saving does not clear. Members then
    appear twice, or return after their removal. A member's hash changes when it is saved. Adding a set does nothing."""
    empty, member = transaction.new_hash_set(), DBObject(transaction=transaction)
    one, counted = empty.add("a"), CountedSet(transaction=transaction).add(member)
    return (not empty.has("a") and _read_back(one).has(Literal(string="a")) and not one.remove_at("a").has("a")
            and _read_back(counted).has(member) and counted.get_count(member) == 1
            and (_raises(empty.add, one) or empty.add(one).count == 1))


@sets.wraps("add", Set, CountedSet)
def _add_to_copy(original: Method, members: Any, key: Any) -> Any:
    if isinstance(key, Set):
        raise TypeError("ProtoBase cannot keep a set in a set; put it into a list or a dictionary")
    members._load()
    scratch = copy.copy(members)
    result = original(scratch, key)
    return members if result is scratch else result


@sets.wraps("remove_index", Set)
def _keep_new_members(original: Method, members: Any, field_name: str) -> Any:
    result = original(members, field_name)
    if type(members) is Set:
        result._new_objects, result.count = members._new_objects, members.count
    return result


@sets.wraps("_hash_of", Set, CountedSet)
def _stable_hash(original: Method, members: Any, key: Any) -> Any:
    if isinstance(key, Atom):
        members._load()
        # The member may have been added before it was saved, or be a Literal that was added without this workaround.
        for table, known in (members._new_objects, id(key)), (members.content, original(members, key)):
            if table.has(known):
                return known
    key = _plain(key)
    if isinstance(key, str) and not key.isascii():  # for a lone surrogate, the original's hash differs between processes
        return int.from_bytes(hashlib.sha256(key.encode(errors="surrogatepass")).digest(), "big")
    return original(members, key)


@sets.wraps("_save", Set, CountedSet)
def _move_new_members(original: Method, members: Any) -> None:
    if members._new_objects.count:
        content, counts = members.content, getattr(members, "counts", None)
        for old, member in members._new_objects.as_iterable():
            new = old
            if isinstance(member, (list, dict)) and members._hash_of(member) != old:
                raise _error(ProtoValidationException, f"a {type(member).__name__} was changed after it was added to a set; add a copy")
            if isinstance(member, datetime) and not datetimes.is_exact(member):
                raise _error(ProtoValidationException, f"a set would not find {member!r} after reading it back; "
                             "use a plain datetime with a zoneinfo.ZoneInfo or a datetime.timezone")
            if old == id(member):
                _save_child(members, member)
                new = member.atom_pointer.hash()
                if counts is not None:  # a CountedSet has entered the member under its address
                    content = content.remove_at(old)
                    counts = counts.remove_at(old).set_at(new, counts.get_at(old) + (counts.get_at(new) or 0))
            content = content.set_at(new, member)
        members.content, members.count, members._new_objects = content, content.count, HashDictionary()
        if counts is not None:
            members.items, members.counts, members._new_counts = content, counts, HashDictionary()
    original(members)


@Workaround
def repeated_keys(transaction: Any) -> object:
    """Removing the last record of a key takes the key for an index, and removes another key. An absent key yields None."""
    table = RepeatedKeysDictionary(transaction=transaction).set_at(1, 0)
    return table.remove_record_at(1, 0).count == 0 and table.remove_record_at(2, 0).count == 1


@repeated_keys.wraps("remove_record_at", RepeatedKeysDictionary)
def _remove_record(original: Method, table: Any, key: Any, record: Any) -> Any:
    records = table.get_at(key)
    if not records.has(record):
        return table
    return original(table, key, record) if records.remove_at(record).count else table.remove_at(key)


@Workaround
def attributes(transaction: Any) -> object:
    """A stored DBObject keeps its pointer through set_at(), assignments and deletions, so the change is never saved."""
    stored = _read_back(DBObject(transaction=transaction, a=1, b=2))
    changed = _read_back(stored.set_at("a", 3))
    return (changed.a, changed.b) == (3, 2) and _raises(setattr, stored, "a", 4) and _raises(delattr, stored, "a")


@attributes.wraps("set_at", DBObject)
def _set_in_new_object(original: Method, record: Any, name: str, value: Any) -> Any:
    record._load()
    changed = original(record, name, value)
    changed.__dict__.pop("className", None)  # loading has made it an attribute
    changed.__dict__.update({"atom_pointer": None, "_saved": False, name: value})
    return changed


@attributes.wraps("_load", DBObject)
def _allow_after_load(original: Method, record: Any) -> None:
    """The hook after_load() may assign attributes."""
    if not record._loaded:
        record.__dict__["_loading"] = True
        try:
            original(record)
        finally:
            record.__dict__.pop("_loading", None)


def _check_changeable(record: Any, verb: str, name: str) -> None:
    if is_field(name) and vars(record).get("atom_pointer") and "_loading" not in vars(record):
        raise _error(ProtoValidationException, f"cannot {verb} {name}: the object is already stored; set_at() returns a changed copy")


@attributes.wraps("__setattr__", DBObject)
def _refuse_assignment(original: Method, record: Any, key: str, value: Any) -> None:
    _check_changeable(record, "assign", key)
    original(record, key, value)


@attributes.wraps("__delattr__", DBObject)
def _refuse_deletion(original: Method, record: Any, name: str) -> None:
    _check_changeable(record, "delete", name)
    if is_field(name) and "_loading" not in vars(record) and _constructed(record).get(name) is not None:
        raise _error(ProtoValidationException, f"cannot delete {name}: it would read back as its constructor's default; set it to None")
    original(record, name)


class _ProtofsProbeObject(DBObject):  # type: ignore[misc]  # ProtoBase registers classes by their names
    pass


@Workaround
def subclasses(transaction: Any) -> object:
    """In a subclass of DBObject, all that is inherited is None, even set_at(). That method also drops the class."""
    return type(_ProtofsProbeObject(transaction=transaction).set_at("a", 1)) is _ProtofsProbeObject


@subclasses.wraps("__getattr__", DBObject)
def _find_inherited(original: Method, record: Any, name: str) -> Any:
    value = original(record, name)
    if value is None and name not in vars(record) and not hasattr(Atom, name):
        with contextlib.suppress(AttributeError):
            return object.__getattribute__(record, name)
    return value


@subclasses.wraps("set_at", DBObject)
def _keep_class(original: Method, record: Any, name: str, value: Any) -> Any:
    changed = object.__new__(type(record))
    vars(changed).update(vars(original(record, name, value)))
    return changed


@Workaround
def commits(transaction: Any) -> object:
    """A commit merges a root dictionary into the stored one: removed keys return, and every integer becomes the old one
    plus 1. It misses conflicts on root objects that are numbers or absent, and reports one if a transaction has read its
    own write."""
    transaction.set_root_object("a", transaction.new_dictionary().set_at(1, 10).set_at(2, 0))
    transaction.set_root_object("number", 1)
    transaction.commit()
    winner, *losers = (transaction.database.new_transaction() for _ in range(3))
    for loser, name in zip(losers, ("number", "absent")):
        loser.set_root_object(name, loser.get_root_object(name))
        winner.set_root_object(name, 2)
    winner.set_root_object("a", winner.new_dictionary().set_at(1, 50))
    winner.get_root_object("a")
    winner.commit()
    stored = transaction.database.new_transaction().get_root_object("a")
    return list(stored.as_iterable()) == [(1, 50)] and all(_raises(loser.commit) for loser in losers)


@commits.wraps("get_root_object", ObjectTransaction)
def _record_read(original: Method, transaction: Any, name: str) -> Any:
    with transaction.lock:
        if not transaction.new_roots.has(name):
            transaction.__dict__.setdefault("_names_read", set()).add(name)
        return original(transaction, name)


def _version(roots: Any, name: str) -> Any:
    return getattr(_find(roots, name)[1], "atom_pointer", None)


def _database(state: Any, name: str) -> Any:
    roots = state.object_root.get_at(name)
    if roots is None:
        raise _error(ProtoValidationException, f"there is no database {name}")
    return roots


def _publish(space: Any, state: Any, databases: Any) -> None:
    space.set_space_root(RootObject(object_root=databases, literal_root=state.literal_root))


@commits.wraps("commit", ObjectTransaction)
def _commit_without_merging(original: Method, transaction: Any) -> None:
    with transaction.lock:
        snapshot, space = transaction.initial_transaction_root, transaction.object_space
        if transaction.state != "Running" or transaction.enclosing_transaction or snapshot is None or not transaction.new_roots.count:
            original(transaction)  # it raises, or has no root object to publish
            return
        with transaction.storage.root_context_manager():
            state, database = space.get_space_root(), transaction.database.database_name
            roots = _database(state, database)
            for name in vars(transaction).get("_names_read", ()):
                if _version(roots, name) != _version(snapshot, name):
                    raise _error(ProtoLockingException, f"another commit has changed {name}; repeat the work in a new transaction")
            roots = transaction._update_mutable_indexes(roots)
            for name, value in transaction.new_roots.as_iterable():
                roots = roots.set_at(name, value)
            _publish(space, state, state.object_root.set_at(database, roots))
        transaction.state = "Commited"  # ProtoBase's spelling


def _values_written(transaction: Any) -> list[Any]:
    return [value for _, value in transaction.new_roots.as_iterable()]


def _items_read(transaction: Any) -> dict[str, Any]:
    """The DictionaryItem of each root object that TRANSACTION has read, or None."""
    snapshot = transaction.initial_transaction_root
    return {name: snapshot and _find(snapshot, name)[1] for name in vars(transaction).get("_names_read", ())}


@Workaround
def freed_objects(transaction: Any) -> object:
    """An object is committed as its pointer, even if the garbage collector has freed its atoms meanwhile."""
    held = transaction.new_list().append_last(1)
    transaction.set_root_object("a", transaction.new_list().append_last(held))
    transaction.storage.free(held.atom_pointer)
    return _raises(transaction.commit)


@freed_objects.wraps("_json_to_dict", Atom)
def _note_read(original: Method, atom: Any, json_data: Any) -> Any:
    decoded = original(atom, json_data)
    freed.note_read(atom, decoded.values())
    return decoded


@freed_objects.wraps("_push_to_storage", Atom)
def _note_saved(original: Method, atom: Any, json_value: Any) -> Any:
    pointer = original(atom, json_value)
    freed.note_saved(atom, pointer)
    return pointer


@freed_objects.wraps("commit", ObjectTransaction)
def _refuse_freed(original: Method, transaction: Any) -> None:
    """What the transaction has read belongs to the current root, or else the commit fails with a conflict."""
    with transaction.lock:
        if transaction.state != "Running" or not transaction.new_roots.count:
            original(transaction)
            return
        with freed.publishing(transaction.storage, _values_written(transaction), list(_items_read(transaction).values())):
            original(transaction)


@Workaround
def changes_in_place(transaction: Any) -> object:
    """A stored object is never saved again, so a change to a list or dict in it is lost. So is an assignment, if the
    application has derived its class from Atom, or assigns through vars()."""
    stored = _read_back(DBObject(transaction=transaction, tags=[]))
    stored.tags.append(1)
    transaction.set_root_object("a", stored)
    return _raises(transaction.commit) or transaction.database.new_transaction().get_root_object("a").tags == stored.tags


_WATCHED_STORAGES: weakref.WeakSet[Any] = weakref.WeakSet()  # the commits of others have nothing to compare


def _fingerprint(value: Any) -> object:
    if isinstance(value, Atom):
        return value.atom_pointer
    return value if callable(value) else hash(repr(value))


def _is_record(atom: Any) -> bool:
    """Whether the application chooses the attributes of ATOM."""
    return isinstance(atom, DBObject) or not _is_from_protobase(type(atom))


def _fingerprints(atom: Any) -> dict[str, object]:
    """Of the attributes that the application can change."""
    is_record = _is_record(atom)
    return {name: _fingerprint(value) for name, value in fields(atom).items() if is_record or isinstance(value, (list, dict))}


def _watch(atom: Any) -> None:
    vars(atom)["_watched"] = watched = _fingerprints(atom)
    if watched or _is_record(atom):
        _WATCHED_STORAGES.add(atom.transaction.storage)


def _changed_names(atom: Any) -> list[str]:
    watched = vars(atom).get("_watched")
    if watched is None or not atom.atom_pointer:
        return []
    present = _fingerprints(atom)
    return [name for name in {**watched, **present} if name not in watched or name not in present or watched[name] != present[name]]


@changes_in_place.wraps("read_object", ObjectTransaction)
def _watch_unloaded(original: Method, transaction: Any, class_name: str, atom_pointer: Any) -> Any:
    atom = original(transaction, class_name, atom_pointer)
    if "_watched" not in vars(atom) and _is_record(atom) and _is_from_protobase(atom._load):
        _watch(atom)
    return atom


@changes_in_place.wraps("_load", Atom)
def _watch_loaded(original: Method, atom: Any) -> None:
    """Loading would overwrite an earlier change, and hide it from the commit."""
    if atom._loaded:
        original(atom)
        return
    changed = {name: vars(atom)[name] for name in _changed_names(atom) if name in vars(atom)}
    original(atom)
    if atom.atom_pointer and atom.transaction:
        _watch(atom)
        vars(atom).update(changed)


@changes_in_place.wraps("_push_to_storage", Atom)
def _watch_saved(original: Method, atom: Any, json_value: Any) -> Any:
    _watch(atom)
    return original(atom, json_value)


@changes_in_place.wraps("commit", ObjectTransaction)
def _refuse_changed(original: Method, transaction: Any) -> None:
    """A changed object does no harm once it has been replaced, so only those count that the new root would reach."""
    with transaction.lock:
        if transaction.state == "Running" and transaction.storage in _WATCHED_STORAGES:
            kept = [item for name, item in _items_read(transaction).items() if not transaction.new_roots.has(name)]
            for atom in reachable(_values_written(transaction) + kept):
                if names := _changed_names(atom):
                    raise _error(ProtoValidationException, f"cannot commit: the {names[0]} of a stored {type(atom).__name__} was changed "
                                 "in place; store the new value with set_at() or set_root_object()")
        original(transaction)


@Workaround
def renaming(transaction: Any) -> object:
    """rename_database() looks for the new name among the root objects, and overwrites a database of that name."""
    transaction.object_space.new_database("second")
    return _raises(transaction.object_space.rename_database, "second", "probe")


@renaming.wraps("rename_database", ObjectSpace)
def _rename_without_overwriting(_: Method, space: Any, old_name: str, new_name: str) -> None:
    with space.storage.root_context_manager():
        state = space.get_space_root()
        roots, others = _database(state, old_name), state.object_root.remove_at(old_name)
        if others.has(new_name):
            raise _error(ProtoValidationException, f"there is already a database {new_name}")
        _publish(space, state, others.set_at(new_name, roots))
