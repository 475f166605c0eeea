class ProtoDBError(Exception):
    pass


class ProtoValidationError(ProtoDBError):
    pass


class ProtoCorruptionError(ProtoDBError):
    pass


class ProtoNotSupportedError(ProtoDBError):
    pass


class ProtoUnexpectedError(ProtoDBError):
    pass


class ProtoLockingError(ProtoDBError):
    pass


class ProtoClosedError(ProtoValidationError):
    pass


class ProtoOutcomeUnknownError(ProtoUnexpectedError):
    pass


class ProtoConflictError(ProtoLockingError):
    pass


class ProtoTimeoutError(ProtoLockingError):
    pass
