from ..errors import ProtoValidationError


class SharedStorage:
    pass


def check_lock_timeout(seconds, name="lock_timeout"):
    if not 0 < seconds < 1e9:
        raise ProtoValidationError(f"invalid {name}")
    return seconds
