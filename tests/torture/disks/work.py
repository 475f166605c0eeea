"""
A recorded workload for a mount whose disk fails. Acknowledged data must survive.

The rules are those of tests/lib/model/engine_model.h, seen through the mount.
"""
import contextlib
import errno
import json
import os

from lib import (Pointer, check, check_eq, check_in, errors_text, fail, frame, is_read_only, new_uuid, next_number, parse_frames,
                 publish, read, short, words, write)

EXPECTED = (errno.EIO, errno.EROFS, errno.ENOSPC)


class Stream:
    """A segment that is appended to."""

    def __init__(self):
        self.sent = bytearray()
        self.maybe = b""  # the bytes of a failed append, which may have been stored
        self.acknowledged = 0
        self.frames = []


class Work:
    def __init__(self, random, segments=2):
        self.random = random
        self.segments = {new_uuid(): Stream() for _ in range(segments)}
        self.atoms = {}  # acknowledged: pointer -> content
        self.roots = {}  # acknowledged: seq -> pointer
        self.current = [None]  # the newest acknowledged root, and those that were tried since
        self.small = {}  # name -> the newest acknowledged content (None: none) and those that were tried since
        self.errors = 0
        self.done = 0

    # ---- Steps ----

    def step(self, mnt):
        """Performs one operation, and returns True on success. Counts errors that a failing disk explains, and raises others."""
        kinds = (self.append,) * 6 + (self.publish,) * 3 + (self.write_small,) * 3 + (self.put_atom,) * 2 + (
            self.seal, self.sync, self.read_back, self.read_back, self.remove_small)
        kind = self.random.choice(kinds)
        try:
            kind(mnt)
        except OSError as error:
            check_in(error.errno, EXPECTED, f"errno of {kind.__name__} on a failing disk ({error})")
            self.errors += 1
            self.explain(mnt, kind.__name__)
            return False
        self.done += 1
        return True

    @staticmethod
    def explain(mnt, what):
        """Checks that .ctl/errors has the cause of the error."""
        with contextlib.suppress(OSError):
            check(errors_text(mnt) or is_read_only(mnt), f"{what} failed, and .ctl/errors says nothing")

    def append(self, mnt):
        name = self.random.choice(list(self.segments))
        stream = self.segments[name]
        data = frame(self.random.randbytes(self.random.choice((10, 500, 5000, 60_000))))
        fd = os.open(mnt / f"space/{name}", os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
        try:
            try:
                check_eq(os.write(fd, data), len(data), "the count of a write")
            except OSError:
                stream.maybe = data
                raise
            stream.frames.append(len(stream.sent))
            stream.sent += data
            stream.maybe = b""
            if self.random.random() < 0.7:
                os.fsync(fd)
                stream.acknowledged = len(stream.sent)
        finally:
            with contextlib.suppress(OSError):  # FLUSH may repeat the error
                os.close(fd)

    def publish(self, mnt):
        name = self.random.choice(list(self.segments))
        stream = self.segments[name]
        if not stream.frames:
            return
        pointer = Pointer(name, self.random.choice(stream.frames))
        lengths = {n: len(s.sent) for n, s in self.segments.items()}
        self.current.append((pointer, lengths))
        publish(mnt, pointer)
        self.current = [(pointer, lengths)]
        self.acknowledge_all()
        self.roots[json.loads(read(mnt / "roots/current"))["seq"]] = pointer

    def acknowledge_all(self):
        for stream in self.segments.values():
            stream.acknowledged = len(stream.sent)

    def write_small(self, mnt):
        name = self.random.choice(("one", "two", "three"))
        content = words(self.random.choice((5, 3000, 40_000)))
        states = self.small.setdefault(name, [None])
        states += [b"", content]  # O_TRUNC comes first
        write(mnt / f"space/{name}", content, sync=True)
        self.small[name] = [content]

    def remove_small(self, mnt):
        name = self.random.choice(("one", "two", "three"))
        if name not in self.small or None in self.small[name]:
            return
        self.small[name].append(None)
        os.unlink(mnt / f"space/{name}")
        fd = os.open(mnt / "space", os.O_RDONLY)
        try:
            os.fsync(fd)
        finally:
            os.close(fd)
        self.small[name] = [None]

    def put_atom(self, mnt):
        content = self.random.randbytes(self.random.choice((1, 900, 70_000)))
        path = mnt / f"atoms/in/x{next_number()}"
        write(path, content, sync=True)
        self.atoms[Pointer.parse(os.readlink(path).removeprefix("../"))] = content

    def seal(self, mnt):
        write(mnt / ".ctl/seal", b"1", flags=os.O_WRONLY)
        self.acknowledge_all()

    def sync(self, mnt):
        write(mnt / ".ctl/sync", b"1", flags=os.O_WRONLY)
        self.acknowledge_all()

    def read_back(self, mnt):
        name = self.random.choice(list(self.segments))
        stream = self.segments[name]
        if stream.sent:
            got = read(mnt / f"wal/{name}")
            check_eq(got, bytes(stream.sent), f"segment {name} while the disk fails")

    # ---- The comparison ----

    def check(self, mnt, history=True):
        """Call after a restart on a healthy disk. Forgets what was legitimately lost. HISTORY: checks old roots too."""
        check(not is_read_only(mnt), f"the store is read-only on a disk that is well: {errors_text(mnt)}{mnt.output()}")
        for name, stream in self.segments.items():
            self.check_stream(mnt, name, stream)
        for pointer, content in self.atoms.items():
            check_eq(self.read_of(mnt / f"atoms/{pointer}"), content, f"atom {pointer}")
        for seq, pointer in self.roots.items() if history else ():
            check_eq(Pointer.of_json(self.read_of(mnt / f"roots/{seq}")), pointer, f"root {seq}")
        self.check_current(mnt)
        for name, states in self.small.items():
            try:
                got = read(mnt / f"space/{name}")
            except FileNotFoundError:
                got = None
            if got not in states:
                fail(f"space/{name} is {short(got)}, want one of {[short(s) for s in states]}")
            self.small[name] = [got]

    @staticmethod
    def read_of(path):
        try:
            return read(path)
        except OSError as error:
            fail(f"{path}: {error}: acknowledged, and not there")

    def check_stream(self, mnt, name, stream):
        try:
            got = read(mnt / f"wal/{name}")
        except FileNotFoundError:
            got = b""
        if len(got) < stream.acknowledged:
            fail(f"segment {name}: {len(got)} bytes, {stream.acknowledged} were acknowledged")
        sent = bytes(stream.sent) + stream.maybe
        check_eq(got, sent[:len(got)], f"segment {name}")
        stream.sent, stream.maybe, stream.acknowledged = bytearray(got), b"", len(got)
        stream.frames = [f.offset for f in parse_frames(got)[0]]

    def check_current(self, mnt):
        try:
            root = json.loads(read(mnt / "roots/current"))
        except FileNotFoundError:
            root = None
        got = Pointer.of_json(json.dumps(root)) if root else None
        found = [c for c in self.current if (c[0] if c else None) == got]
        if not found:
            fail(f"the newest root is {got}, want one of {[str(c and c[0]) for c in self.current]}")
        if got:
            lengths = found[0][1]
            for name, length in lengths.items():
                check(len(self.segments[name].sent) >= length, f"root {got} is there, but not byte {length} of {name}, "
                      "which was written before it")
            self.roots[root["seq"]] = got
        # Two attempts with the same pointer are indistinguishable; assume the first, which promised less.
        self.current = [found[0]]
