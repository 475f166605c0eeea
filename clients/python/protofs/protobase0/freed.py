"""Keeps a commit from pointing at atoms that `protofs gc` has freed while the program held their objects.

Each stored object carries the number of a root that protects it: while that root is kept, so are all later ones, and the
collector frees nothing that the object reaches.

1. An object that is read has the number of the root through which it was found.
2. An object that is saved has the lowest number among its children and the current root.
3. The number 0 protects nothing.

A commit therefore usually costs two lookups in roots/. Only below an object whose root was pruned does it read every
atom, because compaction frees single atoms: a child may be gone although its parent is not.

No root reaches an object that was saved but not yet committed. Its segment protects it only while that is open, so the object
also carries the segments of such atoms at and below it. If one of them has been closed, the commit reads its atoms in them.

The mount publishes no root during a removal, and keeps what a published root reaches. A verification after the publication is
therefore final. The one before it keeps most faulty roots from being published at all.
"""

from __future__ import annotations

import contextlib
import functools
import itertools
import uuid
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from proto_db.common import AtomPointer  # type: ignore[import]

from .objects import atoms_among, children, reachable


def _root_number(atom: Any) -> int:
    return int(vars(atom).get("_root_number", 0))


def _protect(atoms: Iterable[Any], number: int) -> None:
    for atom in atoms:
        vars(atom)["_root_number"] = max(number, _root_number(atom))


def _uncommitted(atom: Any) -> frozenset[uuid.UUID]:
    return frozenset(vars(atom).get("_uncommitted", ()))


def note_read(atom: Any, values: Iterable[Any]) -> None:
    """VALUES were read as the attributes of ATOM."""
    root, number = atom.transaction.storage.last_root()
    if atom.atom_pointer == root:
        _protect([atom], number)
    _protect(atoms_among(values), _root_number(atom))
    if segments := _uncommitted(atom):
        for child in atoms_among(values):
            vars(child)["_uncommitted"] = segments | _uncommitted(child)


def note_saved(atom: Any, pointer: Any) -> None:
    below = children(atom)
    vars(atom)["_root_number"] = min([atom.transaction.storage.last_root()[1], *map(_root_number, below)])
    vars(atom)["_uncommitted"] = frozenset([pointer.transaction_id]).union(*map(_uncommitted, below))


@contextlib.contextmanager
def publishing(storage: Any, values: list[Any], current: list[Any]) -> Iterator[None]:
    """Takes the root lock for publishing VALUES, or raises if they reach a freed atom. CURRENT are objects of the current root."""
    with storage.root_context_manager():
        tops = [atom.atom_pointer for atom in atoms_among(values) if atom.atom_pointer]
        position = len(storage.own_segments()) - 1
        segments = {segment for atom in atoms_among(values) for segment in _uncommitted(atom)}

        def verify_uncommitted(starts: Callable[[], list[Any]]) -> None:
            segments.update(storage.own_segments()[position:])
            if len(segments) > 1:  # only the last one is open
                _read_all(storage, starts(), lambda pointer: pointer.transaction_id in segments)

        _verify_exposed(storage, values, tops, current)
        verify_uncommitted(lambda: tops)
        previous, number = storage.read_current_root(), storage.last_root()[1]
        yield
        try:
            exposed = _verify_exposed(storage, values, tops, current)  # more roots may have been pruned meanwhile
            verify_uncommitted(lambda: [storage.read_current_root()])
        except OSError:
            storage.restore_root(previous)
            raise
        _protect(exposed, number and number + 1)
        for atom in list(reachable(values, lambda atom: bool(_uncommitted(atom)))):
            vars(atom).pop("_uncommitted", None)


def _verify_exposed(storage: Any, values: list[Any], tops: list[Any], current: list[Any]) -> list[Any]:
    """Reads the atoms below VALUES that no kept root protects, and returns their objects."""
    keeps_root = functools.cache(storage.keeps_root)

    def is_exposed(atom: Any) -> bool:
        return not keeps_root(_root_number(atom))

    atoms = list(reachable(values, is_exposed))
    exposed = list(filter(is_exposed, atoms))
    if exposed:
        intact = {atom.atom_pointer for atom in [*reachable(current), *itertools.filterfalse(is_exposed, atoms)]}
        _read_all(storage, tops, lambda pointer: pointer not in intact)
    return exposed


def _read_all(storage: Any, tops: list[Any], is_doubtful: Callable[[Any], bool]) -> None:
    unread, seen = list(tops), set()
    drop_cache_once = functools.cache(storage.drop_cache)
    while unread:
        if (pointer := unread.pop()) not in seen and is_doubtful(pointer):
            seen.add(pointer)
            drop_cache_once(pointer.transaction_id)
            unread += [AtomPointer(uuid.UUID(value["transaction_id"]), value["offset"])
                       for value in storage.get_atom(pointer).result().values()
                       if isinstance(value, dict) and value.keys() >= {"className", "transaction_id", "offset"}]
