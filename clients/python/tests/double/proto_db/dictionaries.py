"""Dictionaries: sorted lists of items."""

import bisect
import contextlib

from .common import Atom, Literal, loaded
from .sets import CountedSet
from .trees import List


class DictionaryItem(Atom):
    def __init__(self, key=None, value=None, **more):
        super().__init__(key=key, value=value, **more)

    def after_load(self):
        self.key = str(self.key) if isinstance(self.key, Literal) else self.key

    @staticmethod
    def _order_key(key):
        """Bug: a Literal and its string differ, and large integers do not."""
        return ("number", float(key)) if type(key) in (int, float) else (type(key).__name__, str(key))


class Dictionary(Atom):
    def __init__(self, content=None, transaction=None, **more):
        super().__init__(transaction, content=content or List(transaction=transaction), **more)
        self.count = self.content.count

    def _search(self, key):
        """The index for KEY, and whether it is there."""
        items, rank = loaded(loaded(self).content), DictionaryItem._order_key
        index = bisect.bisect_left(range(items.count), rank(key), key=lambda n: rank(items.get_at(n).key))
        return index, index < items.count and items.get_at(index).key == key

    def as_iterable(self):
        return ((item.key, item.value) for item in map(loaded, self.content.as_iterable()))  # Bug: it may not be loaded

    def has(self, key):
        return self._search(key)[1]

    def get_at(self, key):
        index, found = self._search(key)
        return loaded(self.content.get_at(index).value) if found else None

    def set_at(self, key, value):
        if isinstance(value, Atom):
            value.transaction = value.transaction or self.transaction
            with contextlib.suppress(Exception):
                value._save()
        index, found = self._search(key)
        put = self.content.set_at if found else self.content.insert_at
        return Dictionary(put(index, DictionaryItem(key, value, transaction=self.transaction)), self.transaction)

    def remove_at(self, key):
        index, found = self._search(key)
        return Dictionary(self.content.remove_at(index), self.transaction) if found else self


class RepeatedKeysDictionary(Dictionary):
    def _like(self, table):
        return RepeatedKeysDictionary(table.content, self.transaction)

    def get_at(self, key):
        return super().get_at(key) or CountedSet(transaction=self.transaction)

    def set_at(self, key, value):
        return self._like(super().set_at(key, self.get_at(key).add(value)))

    def remove_at(self, key):
        return self._like(super().remove_at(key))

    def remove_record_at(self, key, record):
        rest = self.get_at(key).remove_at(record)
        if rest.count:
            return self._like(super().set_at(key, rest))
        return self._like(Dictionary(self.content.remove_at(key)))  # Bug: the key is no index
