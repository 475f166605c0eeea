"""
Clients of one mount that record what was acknowledged to them, across daemon kills, full disks and S3 outages. Reads
must return what was written, and every error must be explained by an injected fault.

All data is derived from seeds, so a long run needs almost no memory.
"""

import bisect
import errno
import json
import os
import random
import threading
import time
import uuid
from array import array
from collections import Counter

from lib import HEADER, RAW, Pointer, check, check_eq, frame, read, read_text, write, write_all, xxh3

POOL = random.Random(20).randbytes(2 << 20)
PAYLOAD_MAX = 1 << 20
GONE = (errno.ENOTCONN, errno.ECONNABORTED)
MIB = 1 << 20


def content(salt, number, size):
    """Returns SIZE bytes that depend only on the arguments."""
    start = (salt + number * 4099) % (len(POOL) - PAYLOAD_MAX)
    return POOL[start:start + size]


class Stream:
    """A segment of one writer. Its bytes are frames; .acked of them were acknowledged."""

    def __init__(self, rng):
        self.uuid = str(uuid.UUID(int=rng.getrandbits(128), version=4))
        self.salt = rng.getrandbits(20)
        self.acked = 0
        self._ends = array("Q")
        self._lock = threading.Lock()  # of _ends

    @property
    def sent(self):
        with self._lock:
            return self._ends[-1] if self._ends else 0

    @property
    def frames(self):
        return len(self._ends)

    def next(self, size):
        """Returns the next frame, and records that it may be stored from now on."""
        with self._lock:
            number, before = len(self._ends), self._ends[-1] if self._ends else 0
            self._ends.append(before + HEADER.size + size)
        return frame(content(self.salt, number, size))

    def extent(self, number):
        """Offset and payload size of a frame."""
        with self._lock:
            start = self._ends[number - 1] if number else 0
            return start, self._ends[number] - start - HEADER.size

    def payload(self, number):
        return content(self.salt, number, self.extent(number)[1])

    def expected(self, start, end):
        """The bytes [START, END)."""
        with self._lock:
            first, last = bisect.bisect_right(self._ends, start), bisect.bisect_left(self._ends, end)
        if start >= end:
            return b""
        out = b"".join(HEADER.pack(size, RAW) + content(self.salt, number, size)
                       for number in range(first, last + 1) for size in (self.extent(number)[1],))
        at = self.extent(first)[0]
        return out[start - at:end - at]

    def cut(self, size):
        """Only SIZE bytes survived. Returns False if they end inside a frame, after which nothing can be appended."""
        with self._lock:
            while self._ends and self._ends[-1] > size:
                if len(self._ends) == 1 or self._ends[-2] >= size:
                    self._ends.pop()
                else:
                    return False
            return True

    def whole_frames(self):
        """The number of fully acknowledged frames."""
        with self._lock:
            return bisect.bisect_right(self._ends, self.acked)


class World:
    """State shared by the clients of a mount. The thread that kills and starts the daemon maintains .up and .generation."""

    def __init__(self, seed):
        self.seed = seed
        self.mnt = None
        self.up = threading.Event()
        self.stop = threading.Event()
        self.generation = 0       # grows before each kill
        self.may_fill = False     # ENOSPC is expected
        self.cloud_bad = False    # EIO is expected for data that is not local
        self.streams = {}         # uuid -> Stream
        self.roots = []           # pointers in the order of their publication; the last one may have failed
        self.roots_acked = 0
        self.atoms = []           # (pointer, salt, number, size)
        self.files = {}           # name -> SmallFile
        self.counts = Counter()
        self.problems = []
        self.latencies = []       # commit latencies in seconds; the reporter drains the list
        self.lock = threading.Lock()
        self.clients = []

    def problem(self, text):
        with self.lock:
            self.problems.append(text)
        self.stop.set()

    def count(self, what, number=1):
        with self.lock:
            self.counts[what] += number

    def start(self, *classes):
        for number, kind in enumerate(classes):
            client = kind(self, f"{self.seed} {number}")
            self.clients.append(client)
            client.start()

    def is_up(self, mnt):
        self.mnt = str(mnt)
        self.up.set()

    def goes_down(self):
        self.up.clear()
        self.generation += 1

    def finish(self, patience=10):
        """Stops the clients. Returns True if all have stopped within PATIENCE seconds."""
        self.stop.set()
        deadline = time.monotonic() + patience
        for client in self.clients:
            client.join(max(0.0, deadline - time.monotonic()))
        self.clients = [client for client in self.clients if client.is_alive()]
        return not self.clients

    def must_finish(self):
        """Call when nothing may block a client any more: the faults have ended, or the daemon is gone."""
        if not self.finish(60):
            self.problem(f"hanging: {', '.join(client.name for client in self.clients)}")

    def newest_root(self):
        """The candidates for the newest root."""
        return self.roots[max(0, self.roots_acked - 1):]

    def is_expected(self, error, generation):
        """Whether an injected fault explains this error."""
        if error.errno in GONE or generation != self.generation or not self.up.is_set():
            return True
        return (error.errno == errno.ENOSPC and self.may_fill) or (error.errno == errno.EIO and self.cloud_bad)


class Client(threading.Thread):
    """Repeats its step while the mount is up."""

    pause = 0.0

    def __init__(self, world, seed):
        super().__init__(name=f"{type(self).__name__} {seed}", daemon=True)
        self.world, self.rng = world, random.Random(seed)
        self.unsure = False  # the outcome of the last step must be checked

    def step(self, mnt):
        raise NotImplementedError

    def look(self, mnt):
        """Finds out whether a failed step took effect."""

    def close(self):
        """Closes the client's open files."""

    def run(self):
        try:
            self.work()
        finally:
            self.close()

    def work(self):
        world = self.world
        while not world.stop.is_set():
            if not world.up.wait(0.05):
                continue
            generation, mnt = world.generation, world.mnt
            bad = world.cloud_bad
            try:
                if self.unsure:
                    self.look(mnt)
                    self.unsure = False
                self.step(mnt)
                world.count(type(self).__name__)
            except OSError as error:
                self.unsure = True
                if not world.is_expected(error, generation) and not (bad and error.errno == errno.EIO):
                    world.problem(f"{self.name}: {error!r}{self.reasons(mnt)}")
                world.count(f"{type(self).__name__}: {errno.errorcode.get(error.errno, error.errno)}")
                world.stop.wait(0.02)
            except Exception as error:  # a failed check, or a bug in the client
                if generation == world.generation:
                    world.problem(f"{self.name}: {error!r}")
                else:
                    raise
            if self.pause:
                world.stop.wait(self.rng.uniform(0, 2 * self.pause))

    @staticmethod
    def reasons(mnt):
        try:
            return "\n" + read_text(f"{mnt}/.protofs/.ctl/errors")[-1000:]
        except OSError:
            return ""


class Writer(Client):
    """Appends frames to segments of its own and waits until they are durable."""

    sizes = (0, 10, 300, 4000, 4000, 30_000, 200_000)
    segment_max = 6 * MIB
    sync = 0.7  # of all steps
    pause = 0.004

    def __init__(self, world, seed):
        super().__init__(world, seed)
        self.stream, self.fd, self.generation = None, None, None

    def stream_fd(self, mnt):
        if self.stream is None or self.stream.sent > self.segment_max:
            self.close()
            self.stream = Stream(self.rng)
            self.world.streams[self.stream.uuid] = self.stream
        if self.fd is None:
            self.fd = os.open(f"{mnt}/.protofs/space/{self.stream.uuid}", os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
        return self.fd

    def close(self):
        if self.fd is not None:
            fd, self.fd = self.fd, None
            try:
                os.close(fd)
            except OSError:
                pass  # the daemon is gone

    def step(self, mnt):
        fd = self.stream_fd(mnt)
        for _ in range(self.rng.choice((1, 1, 1, 5))):
            data = self.stream.next(self.rng.choice(self.sizes))
            write_all(fd, data)
        if self.rng.random() < self.sync:
            self.commit(fd, os.fdatasync, fd)

    def commit(self, _, function, *args):
        sent, begin = self.stream.sent, time.monotonic()
        function(*args)
        self.world.latencies.append(time.monotonic() - begin)
        self.stream.acked = sent

    def look(self, mnt):
        self.close()
        if self.stream is None:
            return
        stream, path = self.stream, f"{mnt}/.protofs/space/{self.stream.uuid}"
        try:
            fd = os.open(path, os.O_WRONLY | os.O_APPEND)
        except FileNotFoundError:
            check_eq(stream.acked, 0, f"acknowledged bytes of {stream.uuid}, which is not there")
            stream.cut(0)
            return
        try:
            os.fsync(fd)
            size = os.fstat(fd).st_size
        finally:
            os.close(fd)
        check(stream.acked <= size <= stream.sent,
              f"{stream.uuid} has {size} bytes, {stream.acked} acknowledged, {stream.sent} sent")
        stream.acked = size
        if not stream.cut(size):
            self.stream = None


class Publisher(Writer):
    """Appends without waiting, and publishes a root there: that must make everything before it durable."""

    sizes = (50, 3000, 100_000)
    pause = 0.03

    def step(self, mnt):
        world = self.world
        # Use one descriptor for the whole publication, since a path could lead into the next mount.
        space = os.open(f"{mnt}/.protofs/space", os.O_RDONLY | os.O_DIRECTORY)
        try:
            fd = self.stream_fd(mnt)
            for _ in range(self.rng.randrange(1, 4)):
                write_all(fd, self.stream.next(self.rng.choice(self.sizes)))
            root = Pointer(self.stream.uuid, self.stream.extent(self.stream.frames - 1)[0])
            name = f"space_root.{self.ident}.{len(world.roots)}.tmp"
            tmp = os.open(name, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o644, dir_fd=space)
            try:
                write_all(tmp, root.json())
                os.fsync(tmp)
            finally:
                os.close(tmp)
            world.roots.append(root)
            self.commit(space, lambda: os.rename(name, "space_root", src_dir_fd=space, dst_dir_fd=space))
            world.roots_acked = len(world.roots)
        finally:
            try:
                os.close(space)
            except OSError:
                pass

    def look(self, mnt):
        super().look(mnt)
        world = self.world
        if not world.roots:
            return
        now = current_root(mnt)
        candidates = world.newest_root() + ([None] if world.roots_acked == 0 else [])
        check(now in candidates, f"the root is {now} after a failure, want one of {candidates}")
        # It is now known whether the unacknowledged root was published.
        if now == world.roots[-1]:
            world.roots_acked = len(world.roots)
        else:
            del world.roots[world.roots_acked:]


def current_root(mnt):
    try:
        return Pointer.of_json(read(f"{mnt}/.protofs/space/space_root"))
    except FileNotFoundError:
        return None


class SmallFile:
    def __init__(self):
        self.acked = self.maybe = None  # bytes


class SmallWriter(Client):
    """Replaces auxiliary files as editors do, and syncs them."""

    names = 6
    pause = 0.02

    def step(self, mnt):
        name = f"small-{self.ident}-{self.rng.randrange(self.names)}"
        known = self.world.files.setdefault(name, SmallFile())
        data = content(self.rng.getrandbits(20), 0, self.rng.choice((0, 20, 2000, 20_000)))
        known.maybe = data
        space = f"{mnt}/.protofs/space"
        write(f"{space}/{name}.new", data, sync=True)
        os.rename(f"{space}/{name}.new", f"{space}/{name}")
        fd = os.open(space, os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.fsync(fd)
        finally:
            os.close(fd)
        known.acked, known.maybe = data, None

    def look(self, mnt):
        fd = os.open(f"{mnt}/.protofs/space", os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.fsync(fd)
        finally:
            os.close(fd)
        for name, known in list(self.world.files.items()):
            if name.startswith(f"small-{self.ident}-"):
                known.acked, known.maybe = check_small(mnt, name, known), None


def check_small(mnt, name, known):
    try:
        now = read(f"{mnt}/.protofs/space/{name}")
    except FileNotFoundError:
        now = None
    check(now in (known.acked, known.maybe) or (now is None and known.acked is None),
          f"{name} is neither what was acknowledged nor what was tried")
    return now


class AtomWriter(Client):
    """Creates atoms by copying files."""

    pause = 0.03
    number = 0
    kept_max = 20_000

    def step(self, mnt):
        self.number += 1
        size, salt = self.rng.choice((1, 100, 5000, 70_000)), self.rng.getrandbits(20)
        name = f"{mnt}/atoms/in/{self.ident}-{self.number}"
        begin = time.monotonic()
        write(name, content(salt, self.number, size), sync=True)
        self.world.latencies.append(time.monotonic() - begin)
        segment, offset = os.readlink(name).split("/")[-2:]
        kept = (Pointer(segment, int(offset)), salt, self.number, size)
        if len(self.world.atoms) < self.kept_max:
            self.world.atoms.append(kept)
        else:
            self.world.atoms[self.rng.randrange(self.kept_max)] = kept
        os.unlink(f"{mnt}/atoms/by-name/{self.ident}-{self.number}")


def check_atom(mnt, atom):
    pointer, salt, number, size = atom
    check_eq(read(f"{mnt}/atoms/{pointer}"), content(salt, number, size), f"atom {pointer}")


class Reader(Client):
    """Reads acknowledged data at random."""

    pause = 0.01

    def step(self, mnt):
        world, rng = self.world, self.rng
        kind = rng.randrange(8)
        streams = list(world.streams.values())
        stream = rng.choice(streams) if streams else None
        if kind <= 2 and stream and stream.acked:
            self.read_range(mnt, stream)
        elif kind == 3 and stream and stream.whole_frames():
            number = rng.randrange(stream.whole_frames())
            offset, want = stream.extent(number)[0], stream.payload(number)
            check_eq(read(f"{mnt}/atoms/{stream.uuid}/{offset}"), want, f"atom {stream.uuid}/{offset}")
        elif kind == 4 and world.atoms:
            check_atom(mnt, rng.choice(world.atoms))
        elif kind == 5 and world.roots_acked:
            oldest = world.roots_acked - 1
            now = current_root(mnt)
            check(now in world.roots[oldest:], f"the root is {now}, older than {world.roots[oldest]}")
            read_text(f"{mnt}/.protofs/roots/current")
        elif kind == 6 and stream and stream.acked:
            acked, generation = stream.acked, world.generation
            text = os.getxattr(f"{mnt}/.protofs/wal/{stream.uuid}", "user.protofs.durable").decode()
            local = int(dict(item.split("=") for item in text.split())["local"])
            check(local >= acked or generation != world.generation, f"{text} of {stream.uuid}, {acked} acknowledged")
        else:
            os.listdir(f"{mnt}/.protofs/wal")
            json.loads(read_text(f"{mnt}/.protofs/.ctl/stats.json"))

    def read_range(self, mnt, stream):
        end = stream.acked
        start = self.rng.randrange(end)
        size = min(end - start, self.rng.choice((1, 1000, 65_536, MIB)))
        fd = os.open(f"{mnt}/.protofs/wal/{stream.uuid}", os.O_RDONLY)
        try:
            data = os.pread(fd, size, start)
        finally:
            os.close(fd)
        check_eq(data, stream.expected(start, start + len(data)), f"bytes from {start} of {stream.uuid}")
        check(data, f"no byte at {start} of {stream.uuid}, {end} acknowledged")


# ---- In the end ----------------------------------------------------------------------------------

def check_stream(mnt, stream, exact=True):
    """Verifies the whole segment. EXACT: this mount acknowledged it."""
    path = f"{mnt}/.protofs/wal/{stream.uuid}"
    if not os.path.exists(path):
        check(stream.acked == 0 or not exact, f"{stream.uuid} is not there, {stream.acked} bytes were acknowledged")
        return 0
    at, size = 0, os.path.getsize(path)
    check(size <= stream.sent, f"{stream.uuid} has {size} bytes, {stream.sent} were sent")
    check(size >= stream.acked or not exact, f"{stream.uuid} has {size} bytes, {stream.acked} were acknowledged")
    fd = os.open(path, os.O_RDONLY)
    try:
        while at < size:
            data = os.pread(fd, min(MIB, size - at), at)
            check(data, f"{stream.uuid} ends at {at}, not {size}")
            check_eq(data, stream.expected(at, at + len(data)), f"bytes from {at} of {stream.uuid}")
            at += len(data)
    finally:
        os.close(fd)
    return size


def check_everything(mnt, world):
    """Verifies all acknowledged data. Returns the number of bytes read."""
    size = sum(check_stream(mnt, stream) for stream in list(world.streams.values()))
    for atom in world.atoms:
        check_atom(mnt, atom)
    for name, known in world.files.items():
        check_small(mnt, name, known)
    if world.roots:
        now = current_root(mnt)
        check(now in world.newest_root() or (now is None and not world.roots_acked),
              f"the root is {now}, want one of {world.newest_root()}")
    return size


def check_sums(mnt, stream):
    """Verifies wal/<uuid>.sum against the segment."""
    for line in read_text(f"{mnt}/.protofs/wal/{stream.uuid}.sum").splitlines():
        words = line.split()
        if len(words) == 3 and words[0].isdigit():
            start, size = int(words[0]), int(words[1])
            check_eq(words[2], xxh3(stream.expected(start, start + size)), f"sum of {stream.uuid} at {start}")
