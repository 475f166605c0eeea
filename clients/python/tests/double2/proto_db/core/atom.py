import collections

AtomPointer = collections.namedtuple("AtomPointer", "segment offset")
