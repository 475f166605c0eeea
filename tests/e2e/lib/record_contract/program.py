"""
A process that makes system calls on request. The calls of the test itself would all have one pid, and could not be killed.

As a script, this is the first such process, from which the others are forked. Each connects to the socket in its argument.
"""
import contextlib
import errno
import fcntl
import os
import pickle
import signal
import socket
import sys
from collections.abc import Callable
from typing import Any


def write_all(fd: int, data: bytes) -> None:
    while data:
        data = data[os.write(fd, data):]


def contents(fd: int) -> tuple[int, bytes]:
    """The size comes first, because a read may correct it."""
    size, data = os.fstat(fd).st_size, b""
    while more := os.pread(fd, 1 << 20, len(data)):
        data += more
    return size, data


def size_of(fd: int) -> int:
    return os.fstat(fd).st_size


def outcome(function: Callable[..., Any], *args: Any) -> Any:
    """The result of a call, or the name of its error."""
    try:
        return function(*args)
    except OSError as error:
        return errno.errorcode[error.errno or 0]


CALLS: dict[str, Callable[..., Any]] = {"write": write_all, "contents": contents, "size": size_of, "flock": fcntl.flock}


def serve(address: str) -> bool:
    """Returns True in a child, which needs its own connection."""
    with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rb") as requests, contextlib.suppress(EOFError, ConnectionError):
        connection.connect(address)
        connection.sendall(pickle.dumps(os.getpid()))
        while True:
            name, *args = pickle.load(requests)
            if name != "fork":
                connection.sendall(pickle.dumps(outcome(CALLS.get(name) or getattr(os, name), *args)))
            elif os.fork() == 0:
                return True
    return False


if __name__ == "__main__":
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    while serve(sys.argv[1]):
        pass
    os._exit(0)
