"""The exceptions that the tests and the package tell apart."""


class ProtoBaseException(Exception):
    def __init__(self, message=None):
        super().__init__()  # as ProtoBase's: str() of it says nothing
        self.message = message


class ProtoValidationException(ProtoBaseException):
    """The call is not allowed."""


class ProtoCorruptionException(ProtoBaseException):
    """A nested object could not be saved. The error of the storage is swallowed."""


class ProtoUnexpectedException(ProtoBaseException):
    """A root object could not be read."""


class ProtoLockingException(ProtoBaseException):
    """Another commit has changed what this transaction has read."""
