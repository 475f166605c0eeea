"""Lists and hash dictionaries: persistent binary trees with an atom for each node, balanced by chance."""

import random

from .common import Atom, loaded

_rng = random.Random(0)


def _size(tree):
    return loaded(tree).count if tree else 0


def _split(tree, index):
    """The trees before INDEX and from it on. An empty one is None."""
    if not _size(tree):
        return None, None
    if index <= _size(tree.previous):
        left, right = _split(tree.previous, index)
        return left, tree._between(right, tree.next)
    left, right = _split(tree.next, index - _size(tree.previous) - 1)
    return tree._between(tree.previous, left), right


def _join(left, right):
    if not _size(left) or not _size(right):
        return left if _size(left) else right
    if _rng.randrange(left.count + right.count) < left.count:
        return left._between(left.previous, _join(left.next, right))
    return right._between(_join(left, right.previous), right.next)


class _Tree(Atom):
    count = 0

    def __init__(self, empty, value=None, previous=None, next=None, **more):
        super().__init__(value=value, previous=previous, next=next, **more)
        self.count = 0 if empty else _size(previous) + 1 + _size(next)
        self.height = self.count.bit_length()

    def _nodes(self):
        if _size(self):
            yield from self.previous._nodes() if self.previous else ()
            yield self
            yield from self.next._nodes() if self.next else ()

    def _splice(self, start, stop, middle=None):
        tree = _join(_join(_split(self, start)[0], middle), _split(self, stop)[1])
        return tree or type(self)(transaction=self.transaction)


class List(_Tree):
    def __init__(self, empty=True, **more):
        super().__init__(empty, **more)
        self.empty = empty

    def _between(self, *children):
        left, right = (child if child and not child.empty else None for child in children)  # Bug: they may not be loaded
        return List(False, value=self.value, previous=left, next=right, transaction=self.transaction)

    def _index(self, index):
        return slice(index).indices(_size(self))[1]

    def _put(self, index, replaced, value):
        return self._splice(self._index(index), self._index(index) + replaced, List(False, value=value, transaction=self.transaction))

    def as_iterable(self):
        return (node.value for node in self._nodes())

    def get_at(self, index):
        node, index = self, self._index(index)
        while index != (before := _size(loaded(node).previous)):
            node, index = (node.previous, index) if index < before else (node.next, index - before - 1)
        return loaded(node.value)

    def set_at(self, index, value):
        return self._put(index, 1, value)

    def insert_at(self, index, value):
        return self._put(index, 0, value)

    def append_first(self, value):
        return self._put(0, 0, value)

    def append_last(self, value):
        return self._put(_size(self), 0, value)

    def extend(self, other):
        return _join(self, other)

    def remove_at(self, index):
        return self._splice(self._index(index), self._index(index) + 1)

    def remove_first(self):
        return self.remove_at(0)

    def remove_last(self):
        return self.remove_at(-1)

    def head(self, stop):
        return self._splice(self._index(stop), self.count)

    def tail(self, start):
        return self._splice(0, self._index(start))

    def slice(self, start, stop):
        return self.head(stop).tail(self._index(start))


class HashDictionary(_Tree):
    def __init__(self, key=None, **more):
        super().__init__(key is None, key=key, **more)

    def _between(self, left, right):
        return HashDictionary(self.key, value=self.value, previous=left, next=right, transaction=self.transaction)

    def _search(self, key):
        """The number of smaller keys, and the node of KEY or None."""
        node, smaller = self, 0
        while _size(node):
            if node.key == key:
                return smaller + _size(node.previous), node
            node, smaller = (node.previous, smaller) if key < node.key else (node.next, smaller + _size(node.previous) + 1)
        return smaller, None

    def as_iterable(self):
        return ((node.key, node.value) for node in self._nodes())

    def has(self, key):
        return self._search(key)[1] is not None

    def get_at(self, key):
        node = self._search(key)[1]
        return node and loaded(node.value)

    def set_at(self, key, value):
        index, node = self._search(key)
        return self._splice(index, index + bool(node), HashDictionary(key, value=value, transaction=self.transaction))

    def remove_at(self, key):
        index = min(self._search(key)[0], self.count - 1)  # Bug: the key may be absent
        return self._splice(index, index + 1)
