"""The interfaces that a storage and a block provider implement: every abstract method must be there."""

import abc


class ProtoValidationException(Exception):
    def __init__(self, message):
        super().__init__()  # as ProtoBase's: str() of it says nothing
        self.message = message


class ProtoCorruptionException(Exception):
    """A nested object could not be saved. The error of the storage is swallowed."""


class ProtoUnexpectedException(Exception):
    """A root object could not be read."""


class ProtoLockingException(Exception):
    """Somebody else has changed what this transaction has read: try again."""


class AtomPointer:
    def __init__(self, transaction_id, offset):
        self.transaction_id = transaction_id
        self.offset = offset

    def __eq__(self, other):
        return (isinstance(other, AtomPointer)
                and (self.transaction_id, self.offset) == (other.transaction_id, other.offset))

    def __hash__(self):
        return hash((self.transaction_id, self.offset))


def _abstract(*names):
    """A base class whose subclasses must have these methods."""
    return abc.ABCMeta("Interface", (), {name: abc.abstractmethod(lambda self: None) for name in names})


class SharedStorage(_abstract("push_atom", "get_atom", "push_bytes", "get_bytes", "root_context_manager",
                              "read_current_root", "set_current_root", "flush_wal", "close")):
    pass


class BlockProvider(_abstract("get_config_data", "get_new_wal", "get_reader", "get_writer_wal", "write_streamer",
                              "root_context_manager", "get_current_root_object", "update_root_object", "close_wal",
                              "close")):
    pass
