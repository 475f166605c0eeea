"""Finds ProtoBase's objects by the names that ProtoBase gives them, without ProtoBase.

The newest root is a List of RootObjects, the newest first. Its ``object_root`` is a Dictionary of databases, each of
which is a Dictionary of root objects. A path goes on from there: through the keys of dictionaries, the indexes of lists
and sets, and the attributes of objects.

Atoms are read as the mount shows them, ``atoms/UUID/OFFSET.json``. What refers to another atom looks like this:

    {"className": "Customer", "transaction_id": UUID, "offset": OFFSET}
"""

from __future__ import annotations

import errno
import functools
import itertools
import json
import os
import re
from collections.abc import Iterator
from typing import Any
from urllib.parse import unquote

from ..errors import ProtofsError
from ..mount import Mount

Atom = dict[str, Any]

_ATOMS_CACHED = 10_000
_DICTIONARIES = ("Dictionary", "RepeatedKeysDictionary")
_SETS = ("Set", "CountedSet")
_NOT_IN_A_NAME = re.compile(r"[/%\x00-\x1f\x7f-\x9f]|^\.+")


def encode(key: object) -> str:
    """The name of a key in a path: what would end or hide the name is %XX, an empty key is %."""
    text = _NOT_IN_A_NAME.sub(lambda found: "".join(f"%{byte:02X}" for byte in found[0].encode()), str(key))
    return text or "%"


def decode(name: str) -> str:
    """The key that a name stands for, as text."""
    return "" if name == "%" else unquote(name)


def is_reference(value: object) -> bool:
    """Whether VALUE stands for an atom that one can look into."""
    return isinstance(value, dict) and "className" in value and "transaction_id" in value


class Names:
    """The objects below one root of a mount: the newest, or that of the sequence number ROOT."""

    def __init__(self, mount: Mount, root: int | None = None) -> None:
        self._mount = mount
        self._load = functools.lru_cache(_ATOMS_CACHED)(self._read_atom)
        self.databases = self._find_databases("current" if root is None else str(root))

    def _find_databases(self, root: str) -> Atom:
        with self._mount.explaining(f"cannot read root {root}"):
            try:
                with open(os.path.join(self._mount.views, "roots", root), encoding="utf-8") as file:
                    pointer = json.load(file)
            except FileNotFoundError:
                raise self._missing("no program has committed there yet" if root == "current" else
                                    f"there is no root {root}; `ls {self._mount.views}/roots` lists them") from None
        history = self._load(pointer["transaction_id"], pointer["offset"])
        if "protobase" in history:
            raise self._missing(f"this command reads the databases of ProtoBase 0.1.0; for one of ProtoBase {history['protobase']}, "
                                f"browse {self._mount.views}/roots/{root}.d/root")
        nodes = self._nodes(history) if history.get("className") == "List" else iter(())
        newest = next(nodes, history).get("value")
        if newest is None or not is_reference(newest) or newest["className"] != "RootObject":
            raise self._missing("the root was not written by ProtoBase; `protofs cat` prints atoms of any kind")
        databases: Atom = self.load(newest)["object_root"]
        return databases

    def find(self, path: str) -> Any:
        """The value at NAME/NAME..., from a database on. An empty path is the dictionary of all databases."""
        value: Any = self.databases
        done = ""
        for name in filter(None, path.split("/")):
            value = self._member(value, name, done)
            done += f"{name}/"
        return value

    def members(self, value: Any) -> Iterator[tuple[str, Any]]:
        """The keys in VALUE as text, and what they stand for; none if it is text, a number or the like."""
        if isinstance(value, list):
            return ((str(n), self.resolve(member)) for n, member in enumerate(value))
        if not isinstance(value, dict):
            return iter(())
        atom = self.load(value) if is_reference(value) else value
        kind = atom.get("className")
        if kind in _DICTIONARIES:
            return (self._item(node) for node in self._nodes(atom.get("content")))
        if kind == "HashDictionary":
            return ((str(node["key"]), self.resolve(node.get("value"))) for node in self._nodes(atom))
        if kind == "List" or kind in _SETS:
            nodes = self._nodes(atom if kind == "List" else atom.get("content"))
            return ((str(n), self.resolve(node.get("value"))) for n, node in enumerate(nodes))
        return ((name, self.resolve(member)) for name, member in atom.items() if name != "className")

    def resolve(self, value: Any) -> Any:
        """What ProtoBase would show: text for a Literal, a date for a date. References to other atoms stay."""
        if not isinstance(value, dict) or "className" not in value:
            return value
        kind = value["className"]
        if kind == "Literal":
            return (self.load(value) if is_reference(value) else value)["string"]
        if kind in ("datetime.datetime", "datetime.date"):
            return value["iso"]
        if kind == "datetime.timedelta":
            return f"{value['microseconds']} us"
        return value

    def load(self, reference: Atom) -> Atom:
        """The atom that REFERENCE stands for."""
        return self._load(reference["transaction_id"], reference["offset"])

    def _read_atom(self, segment: str, offset: int) -> Atom:
        with self._mount.explaining(f"cannot read atom {segment}/{offset}"):
            with open(os.path.join(self._mount.views, "atoms", segment, f"{offset}.json"), encoding="utf-8") as file:
                atom = json.load(file)
        return atom if isinstance(atom, dict) else {"value": atom}

    def _nodes(self, top: Atom | None) -> Iterator[Atom]:
        """The nodes of the binary tree that a List or a HashDictionary is, in their order."""
        above: list[Atom] = []
        while above or top:
            while top:
                node = self.load(top) if is_reference(top) else top
                above.append(node)
                top = node.get("previous")
            node = above.pop()
            if node.get("count"):
                yield node
            top = node.get("next")

    def _item(self, node: Atom) -> tuple[str, Any]:
        item = self.load(node["value"])
        return str(self.resolve(item.get("key"))), self.resolve(item.get("value"))

    def _member(self, value: Any, name: str, where: str) -> Any:
        key = decode(name)
        if is_reference(value) and value["className"] in _DICTIONARIES:
            found = self._search(self.load(value).get("content"), key)
            if found is not None:
                return found
        for member, found in self.members(value):
            if member == key:
                return found
        names = [encode(member) for member, _ in itertools.islice(self.members(value), 11)]
        has = ", ".join(names[:10]) + (", ..." if len(names) > 10 else "")
        raise self._missing(f"there is no {name} in {where or 'the list of databases'}; it has {has or 'no names'}")

    def _search(self, top: Atom | None, key: str) -> Any:
        """Finds a key that is text without reading all others: the dictionary is sorted, numbers before text."""
        while top:
            node = self.load(top)
            if not node.get("count"):
                break
            item = self.load(node["value"])
            here = self.resolve(item.get("key"))
            if here == key:
                return self.resolve(item.get("value"))
            top = node.get("previous" if isinstance(here, str) and key < here else "next")
        return None

    def _missing(self, reason: str) -> ProtofsError:
        return ProtofsError(errno.ENOENT, f"cannot find the object in {self._mount.path}", self._mount.path, reason)
