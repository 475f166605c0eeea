"""Sets: hash dictionaries of their members."""

import functools
import hashlib

from .common import Atom, loaded
from .trees import HashDictionary


class Set(Atom):
    def __init__(self, content=None, new=None, transaction=None, **more):
        super().__init__(transaction, **more)
        self.content = content or HashDictionary(transaction=transaction)
        self._new_objects = new or HashDictionary(transaction=transaction)
        self.count = self.content.count + self._new_objects.count

    def _hash_of(self, key):
        if isinstance(key, Atom):  # Bug: saving changes the hash, and a Literal differs from its string
            return key.atom_pointer.hash() if key.atom_pointer else id(key)
        text = key if isinstance(key, str) else f"{type(key).__name__}:{key!r}"
        return int.from_bytes(hashlib.sha256(text.encode()).digest(), "big")

    def _save(self):
        for known, member in self._new_objects.as_iterable():  # Bug: they also stay in that table
            self.content = self.content.set_at(known, member)
        super()._save()

    def _tables(self):
        return loaded(self).content, self._new_objects

    def as_iterable(self):
        return (member for table in self._tables() for _, member in table.as_iterable())

    def has(self, key):
        return any(table.has(self._hash_of(key)) for table in self._tables())

    def add(self, key):
        if isinstance(key, Set) or self.has(key):  # Bug: a set is ignored
            return self
        content, new = self._tables()
        self._new_objects = new.set_at(self._hash_of(key), key)  # Bug: this set changes too
        return Set(content, self._new_objects, self.transaction)

    def remove_at(self, key):
        known = self._hash_of(key)
        return Set(*(_without(table, known) for table in self._tables()), self.transaction)

    def add_index(self, name):
        return self

    def remove_index(self, name):
        return Set(loaded(self).content, None, self.transaction)  # Bug: the new members are lost

    def union(self, other):
        return functools.reduce(Set.add, other.as_iterable(), self)

    def difference(self, other):
        return functools.reduce(Set.remove_at, other.as_iterable(), self)

    def intersection(self, other):
        return self.difference(self.difference(other))


def _without(table, key):
    return table.remove_at(key) if table.has(key) else table


class CountedSet(Set):
    """A new member is in all three tables at once."""

    def __init__(self, content=None, new=None, counts=None, **more):
        super().__init__(content, new, **more)
        self.items, self.count = self.content, self.content.count
        self.counts = counts or HashDictionary(transaction=self.transaction)

    def _tables(self):
        return [loaded(self).items]

    def get_count(self, key):
        return loaded(self).counts.get_at(self._hash_of(key)) or 0

    def _change(self, key, step):
        known, count = self._hash_of(key), self.get_count(key) + step
        tables = [self.items, self._new_objects, self.counts.set_at(known, count)]
        if count <= 0:
            tables = [_without(table, known) for table in tables]
        elif not self.has(key):
            tables[:2] = [table.set_at(known, key) for table in tables[:2]]
        return CountedSet(*tables, transaction=self.transaction)

    def add(self, key):
        return self._change(key, 1)

    def remove_at(self, key):
        return self._change(key, -1)
