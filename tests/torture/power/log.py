"""
The log of a disk, as dm-log-writes keeps it, and the states that a power cut can leave.

A log is a sector with a header, then entries: a sector that describes a write, a flush, a discard or a mark, then the
data of the write. A write is in the log once it has been completed and flushed: so what lies between two flushes is what
the disk may have lost, in any combination, when the power failed before the second one. Exceptions are writes that
were forced (FUA), which count from where they stand. A mark says that something had been promised by then.

A state is what is on the disk after a cut: everything up to a flush, and of the writes after it a subset, of some of them
only some sectors. replay() makes the images one after the other, in one pass.
"""

import ctypes
import mmap
import os
import struct
from collections import namedtuple

MAGIC = 0x6A736677736872
HEADER = struct.Struct("<QQQI")
ENTRY = struct.Struct("<QQQQ")
FLUSH, FUA, DISCARD, MARK = 1, 2, 4, 8
SECTOR = 512
IN_FLIGHT_MAX = 4  # flushes that may end while the journal's is under way
PUNCH_HOLE_KEEP_SIZE = 3

Entry = namedtuple("Entry", "sector sectors flags at size")  # AT: of the data in the log
State = namedtuple("State", "number flush kind seed")
libc = ctypes.CDLL(None, use_errno=True)


class Log:
    def __init__(self, path):
        with open(path, "rb") as file:
            self.data = mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)
        magic, version, count, self.unit = HEADER.unpack_from(self.data)
        if magic != MAGIC or version != 1:
            raise ValueError(f"{path} is no log of dm-log-writes")
        self.entries = []
        at = self.unit
        for _ in range(count):
            sector, sectors, flags, size = ENTRY.unpack_from(self.data, at)
            at += self.unit
            if flags & MARK:
                self.entries.append(Entry(0, 0, flags, at - self.unit + ENTRY.size, size))
                continue
            size = sectors * self.unit
            self.entries.append(Entry(sector, sectors, flags, at, size))
            if not flags & DISCARD:
                at += size

    def mark(self, entry):
        return self.data[entry.at:entry.at + entry.size].rstrip(b"\0").decode()

    def epochs(self):
        """Lists of entries, each ended by the entry that flushes; the last one may lack it."""
        found, current = [], []
        for entry in self.entries:
            current.append(entry)
            if entry.flags & FLUSH:
                found.append(current)
                current = []
        return [*found, current]


class Image:
    """A disk image. Zeros become holes, so that copies are cheap."""

    def __init__(self, path, log):
        self.fd = os.open(path, os.O_RDWR)
        self.log = log

    def close(self):
        os.close(self.fd)

    def apply(self, entry, sectors=None):
        """Writes the entry, or only its SECTORS, which are relative to its start."""
        if sectors is None:
            self._write(entry, 0, entry.size)
            return
        for number in sectors:
            self._write(entry, number * SECTOR, SECTOR)

    def _write(self, entry, skip, size):
        if not size:
            return
        to = entry.sector * self.log.unit + skip
        data = b"" if entry.flags & DISCARD else self.log.data[entry.at + skip:entry.at + skip + size]
        if data.count(0) == len(data):
            if libc.fallocate(self.fd, PUNCH_HOLE_KEEP_SIZE, ctypes.c_long(to), ctypes.c_long(size)) == 0:
                return
            data = bytes(size)
        os.pwrite(self.fd, data, to)


def is_write(entry):
    return not entry.flags & MARK and entry.size > 0


def may_be_lost(entry):
    return is_write(entry) and not entry.flags & FUA


def lives(log, epochs):
    """Maps each epoch to the daemon's session, by the marks "life:N"; -1 before the first."""
    found, life = [], -1
    for epoch in epochs:
        for entry in epoch:
            if entry.flags & MARK and log.mark(entry).startswith("life:"):
                life = int(log.mark(entry).split(":")[1])
        found.append(life)
    return found


def due(epochs, number):
    """
    The first epoch from which a promise made in epoch NUMBER must hold. A write is logged with the first flush that began after it,
    even if a later one ends earlier: that one has made it durable, and a client that waited for it may have promised something by
    then. That happens while a file system's journal flushes, which takes longer than others; such a flush is a forced write.
    """
    for later in range(number, min(number + IN_FLIGHT_MAX, len(epochs))):
        if epochs[later] and epochs[later][-1].flags & (FLUSH | FUA) == FLUSH | FUA:
            return later + 1
    return number


def choose(candidates, life_of, count, rng):
    """Picks COUNT epochs evenly across the sessions, so that short sessions are covered too."""
    groups = {}
    for n in rng.sample(candidates, len(candidates)):
        groups.setdefault(life_of[n], []).append(n)
    chosen = []
    while groups and len(chosen) < count:
        for life in list(groups):
            chosen.append(groups[life].pop())
            if not groups[life]:
                del groups[life]
    return chosen[:count]


def plan(log, epochs, first, flushes, between, rng):
    """
    Chooses crash states after epoch FIRST. FLUSHES of them end exactly at a flush, and must keep what was acknowledged on that
    flush. BETWEEN of them also have some later writes.
    """
    after, life_of = range(first, len(epochs) - 1), lives(log, epochs)
    losing = [n for n in after if any(may_be_lost(entry) for entry in epochs[n + 1])]
    quiet = [n for n in after if n not in losing and any(is_write(entry) for entry in epochs[n])]
    chosen = choose(losing, life_of, flushes, rng)
    chosen = [(n, "flush") for n in chosen + choose(quiet, life_of, flushes - len(chosen), rng)]
    kinds = ["subset", "torn", "prefix", "without one", "only one", "torn"]
    while losing and between > 0:
        some = choose(losing, life_of, between, rng)
        chosen += [(n, rng.choice(kinds)) for n in some]
        between -= len(some)
    chosen.sort()
    return [State(number, n, kind, rng.getrandbits(32)) for number, (n, kind) in enumerate(chosen)]


def survivors(epoch, kind, rng):
    """Returns the surviving writes of the epoch in order, as (entry, sectors). None stands for all sectors."""
    loose = [entry for entry in epoch if may_be_lost(entry)]
    one = rng.randrange(len(loose)) if loose else 0
    keep = {
        "flush": lambda n: False,
        "prefix": lambda n: n <= one,
        "without one": lambda n: n != one,
        "only one": lambda n: n == one,
    }.get(kind, lambda n: rng.random() < 0.6)
    number = 0
    for entry in epoch:
        if not is_write(entry):
            continue
        if not may_be_lost(entry):
            yield entry, None
            continue
        if keep(number):
            torn = kind == "torn" and rng.random() < 0.5
            yield entry, torn_sectors(entry, rng) if torn else None
        number += 1


def torn_sectors(entry, rng):
    """Returns the surviving sectors of a torn write: a prefix, a suffix or a random subset."""
    count = entry.size // SECTOR
    how = rng.randrange(3)
    if how == 0:
        return range(rng.randrange(count + 1))
    if how == 1:
        return range(rng.randrange(count + 1), count)
    return [n for n in range(count) if rng.random() < 0.5]
