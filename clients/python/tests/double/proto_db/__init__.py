"""A stand-in for ProtoBase's package proto_db, so that the tests run where that is not installed.

It has as much of it as a small program needs, makes atoms of the same shapes, and calls its storage in the same order:
atoms are pushed, futures are awaited, the root is read, extended and published under the lock, and read again there.
Like ProtoBase, it retries after some errors of the storage, and replaces others by exceptions of its own.
"""

from .common import ProtoCorruptionException, ProtoValidationException
from .objects import Database, Dictionary, ObjectSpace, ObjectTransaction

__all__ = ["Database", "Dictionary", "ObjectSpace", "ObjectTransaction", "ProtoCorruptionException",
           "ProtoValidationException"]
