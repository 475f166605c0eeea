"""Controls tests/e2e/programs/failcalls.c, which fails a program's system calls on the files below one directory."""
import contextlib
import errno
import mmap
import os
import struct

import part
from lib import next_number, read_text

KINDS = ("open", "create", "read", "write", "sync", "sync_dir", "rename", "truncate", "unlink", "fallocate", "list")
FULL = ("create", "write", "fallocate", "rename")  # the calls that can fail with ENOSPC
HALF = -1  # reads and writes do half of what was asked for


class FailCalls:
    """Makes calls on files below DIR fail on demand. `env` is for the program; io_uring's calls would not be seen."""

    ERROR, SKIP, TIMES, COUNT, FAILED = range(5)

    def __init__(self, base, dir):
        self.path = f"{base}/failcalls-{next_number()}"
        size = 5 * 4 * len(KINDS)
        with open(self.path, "wb") as file:
            file.write(bytes(size))
        with open(self.path, "r+b") as file:
            self.words = mmap.mmap(file.fileno(), size)
        self.env = {"LD_PRELOAD": str(part.program("failcalls.so")), "FAILCALLS_DIR": str(dir),
                    "FAILCALLS_CONTROL": self.path, "PROTOFS_DISK_PATH": "threads"}

    def word(self, row, kind, value=None):
        at = 4 * (row * len(KINDS) + KINDS.index(kind))
        if value is not None:
            struct.pack_into("<i", self.words, at, value)
        return struct.unpack_from("<i", self.words, at)[0]

    def fail(self, kind, nth, times=1, error=errno.EIO):
        """Fails TIMES calls of KIND, starting with the NTH from now. If TIMES is 0, all later calls fail."""
        self.word(self.SKIP, kind, nth - 1)
        self.word(self.TIMES, kind, times)
        self.word(self.ERROR, kind, error)

    def heal(self):
        for kind in KINDS:
            self.word(self.ERROR, kind, 0)

    def reset(self):
        """Clears all faults and counters."""
        self.words[:] = bytes(len(self.words))
        with contextlib.suppress(FileNotFoundError):
            os.truncate(f"{self.path}.log", 0)

    def counts(self):
        return {kind: self.word(self.COUNT, kind) for kind in KINDS}

    def failed(self):
        return sum(self.word(self.FAILED, kind) for kind in KINDS)

    def forget(self):
        self.words.close()
        for path in (self.path, f"{self.path}.log"):
            with contextlib.suppress(FileNotFoundError):
                os.unlink(path)

    def log(self):
        """Which calls failed: for messages."""
        try:
            return read_text(f"{self.path}.log").strip()
        except FileNotFoundError:
            return ""


def modes(kind):
    """How a call of KIND can fail: (name, times, errno)."""
    found = [("EIO once", 1, errno.EIO), ("EIO from then on", 0, errno.EIO)]
    if kind in FULL:
        found += [("ENOSPC once", 1, errno.ENOSPC), ("ENOSPC from then on", 0, errno.ENOSPC)]
    if kind in ("read", "write"):
        found += [("half once", 1, HALF), ("half from then on", 0, HALF)]
    return found
