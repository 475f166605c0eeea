"""A stand-in for ProtoBase's package proto_db, so that the tests run where that is not installed.

It reads and writes atoms of the same shapes, loads them lazily, and has the private names that protofs.workarounds uses.
It imitates the bugs of ProtoBase 0.1.0 on purpose: a comment "Bug" marks each. Like ProtoBase, it swallows some
errors of the storage, and replaces others by exceptions of its own.
"""

from .common import DBObject, Literal
from .dictionaries import Dictionary, RepeatedKeysDictionary
from .exceptions import ProtoCorruptionException, ProtoValidationException
from .objects import Database, ObjectSpace, ObjectTransaction
from .sets import Set
from .trees import HashDictionary, List

__version__ = "0.1.0"
__all__ = ["DBObject", "Database", "Dictionary", "HashDictionary", "List", "Literal", "ObjectSpace", "ObjectTransaction",
           "ProtoCorruptionException", "ProtoValidationException", "RepeatedKeysDictionary", "Set"]
