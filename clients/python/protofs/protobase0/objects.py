"""Inspects ProtoBase's objects as they are in memory, without loading any."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from proto_db.common import Atom  # type: ignore[import]


def is_field(name: str) -> bool:
    """Whether ProtoBase stores the attribute NAME."""
    return not name.startswith("_") and name not in ("transaction", "atom_pointer")


def fields(atom: Any) -> dict[str, Any]:
    return {name: value for name, value in vars(atom).items() if is_field(name)}


def atoms_among(values: Iterable[Any]) -> list[Any]:
    return [value for value in values if Atom in type(value).__mro__]  # isinstance() is slow for an abstract class


def children(atom: Any) -> list[Any]:
    return atoms_among(fields(atom).values())


def reachable(values: Iterable[Any], descends: Callable[[Any], bool] = lambda atom: True) -> Iterator[Any]:
    """Yields the objects among VALUES and below them, each once. It looks below an object only if DESCENDS accepts it."""
    unvisited, visited = atoms_among(values), set()
    while unvisited:
        atom = unvisited.pop()
        if id(atom) not in visited:
            visited.add(id(atom))
            yield atom
            if descends(atom):
                unvisited += children(atom)
