import collections

from ..core.atom import AtomPointer
from ..errors import ProtoCorruptionError

FORMAT_VERSION = 9


class RootRecord(collections.namedtuple("RootRecord", "version segment offset epoch")):
    @property
    def pointer(self):
        return AtomPointer(self.segment, self.offset)


def write_version():
    return 4


def atom_version(_payload, features):
    return 8 if "semantic_evolution" in features else write_version()


def root_version(*versions):
    return max(7, *versions)


def undecodable_atom(pointer, _error):
    return ProtoCorruptionError(f"cannot decode {pointer}")
