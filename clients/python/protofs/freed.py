"""Keeps a commit from pointing at atoms that `protofs gc` has freed while the program held their objects.

Each stored object carries the number of a root that protects it: while that root is kept, so are all later ones, and the
collector frees nothing that the object reaches.

1. An object that is read has the number of the root through which it was found.
2. An object that is saved has the lowest number among its children and the current root.
3. The number 0 protects nothing.

A commit therefore usually costs one lookup in roots/. Only below an object whose root was pruned does it read every
atom, because compaction frees single atoms: a child may be gone although its parent is not.
"""

from __future__ import annotations

import contextlib
import functools
import itertools
import uuid
from collections.abc import Iterable, Iterator
from typing import Any

from proto_db.common import AtomPointer  # type: ignore[import]

from .objects import atoms_among, children, reachable


def _root_number(atom: Any) -> int:
    return int(vars(atom).get("_root_number", 0))


def _protect(atoms: Iterable[Any], number: int) -> None:
    for atom in atoms:
        vars(atom)["_root_number"] = max(number, _root_number(atom))


def note_read(atom: Any, values: Iterable[Any]) -> None:
    """VALUES were read as the attributes of ATOM."""
    root, number = atom.transaction.storage.last_root()
    if atom.atom_pointer == root:
        _protect([atom], number)
    _protect(atoms_among(values), _root_number(atom))


def note_saved(atom: Any) -> None:
    vars(atom)["_root_number"] = min([atom.transaction.storage.last_root()[1], *map(_root_number, children(atom))])


@contextlib.contextmanager
def publishing(storage: Any, values: list[Any], current: list[Any]) -> Iterator[None]:
    """Takes the root lock for publishing VALUES, or raises if they reach a freed atom. CURRENT are objects of the current root."""
    keeps_root = functools.cache(storage.keeps_root)

    def is_exposed(atom: Any) -> bool:
        return not keeps_root(_root_number(atom))

    with storage.root_context_manager():
        atoms = list(reachable(values, is_exposed))
        exposed = list(filter(is_exposed, atoms))
        if not exposed:
            yield
            return
        tops = [atom.atom_pointer for atom in atoms_among(values) if atom.atom_pointer]
        intact = {atom.atom_pointer for atom in [*reachable(current), *itertools.filterfalse(is_exposed, atoms)]}
        _read_all(storage, tops, intact)
        previous, number = storage.read_current_root(), storage.last_root()[1]
        yield
        try:
            _read_all(storage, tops, intact)  # a running collection has not seen the new root until now
        except OSError:
            storage.restore_root(previous)
            raise
        _protect(exposed, number and number + 1)


def _read_all(storage: Any, tops: list[Any], intact: set[Any]) -> None:
    unread, seen = list(tops), set(intact)
    storage.drop_cache()
    while unread:
        if (pointer := unread.pop()) not in seen:
            seen.add(pointer)
            unread += [AtomPointer(uuid.UUID(value["transaction_id"]), value["offset"])
                       for value in storage.get_atom(pointer).result().values()
                       if isinstance(value, dict) and value.keys() >= {"className", "transaction_id", "offset"}]
