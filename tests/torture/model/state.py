"""
The reference model: the contents of a mount, and which of them a kill -9 may lose.

A State is one possibility. An operation's result either fits a state, which gives one or more next states, or it does
not: Mismatch. After operations that ran at the same time there may be several states, as many as there are orders
that explain all results.

Name changes of auxiliary files form one sequence, `log`: what is left is a prefix of it, and
never less than what was acknowledged, which is folded into `base`. Unflushed bytes and attributes ("maybe")
may be left or not, each for itself, until the file is flushed: by fsync, a rename or a root. A segment keeps a prefix of
its bytes, never less than `durable`. A published root is there, and all that was written before it. Temporary names, links
that wait and held roots go.
"""
import errno
import json
import re
import struct
from collections import namedtuple


TEMPORARY_MAX = 1 << 20
FRAME_MAX = 64 << 30
ROOT_TEXT_MAX = 512
HEADER = struct.Struct("<QB")
OPEN_ROOT, LOCK = "space_root", "space_root.lock"

# The rule that is deliberately broken for the self-test; see part_model.py --wrong.
wrong = None

WRONG = {
    "write": "a segment's bytes are durable without fsync",
    "prefix": "what was written last survives a kill -9 without fsync",
    "append": "O_APPEND writes at the position",
    "truncate": "a file that grows is filled with something else than zeros",
    "rename": "a rename keeps the file that had the name",
    "unlink": "an unlinked file that is open reads as empty",
    "held": "a root is published before its bytes come",
    "segment end": "a segment takes bytes below its end",
    "lock": "a lock is never refused",
    "size": "a segment's size lags behind by a byte",
}


class Mismatch(Exception):
    pass


# name: None without one. dirty: has changed since its last frame. mtime: None is unknown.
# moved: a temporary file that a rename has copied to an auxiliary file.
File = namedtuple("File", "name content mode mtime dirty temporary frozen moved", defaults=[False])
# kind "file", "segment" or "gone".
# rewritten: of a segment that was opened with O_TRUNC and keeps its bytes, those that were written again; None: not so.
Open = namedtuple("Open", "kind key access append sync position rewritten", defaults=[None])
Segment = namedtuple("Segment", "content durable born")
Root = namedtuple("Root", "pointer text")
Result = namedtuple("Result", "ok value lost fuzzy")  # lost: the daemon was killed meanwhile. fuzzy: see mark_fuzzy()


def is_temporary(name):
    return name.startswith("space_root.") and name.endswith(".tmp") and len(name) >= len("space_root..tmp")


def brief(value, size=60):
    text = repr(value)
    return text if len(text) <= size else f"{text[:size]}... ({len(value)} long)" if hasattr(value, "__len__") else text[:size]


def name_of(number):
    return errno.errorcode.get(number, str(number)) if isinstance(number, int) else str(number)


def frames_of(content):
    """Returns (offset, payload) of each complete frame, and the offset after the last one."""
    frames, at = [], 0
    while at + HEADER.size <= len(content):
        size, _ = HEADER.unpack_from(content, at)
        if size > len(content) - at - HEADER.size:
            break
        frames.append((at, content[at + HEADER.size:at + HEADER.size + size]))
        at += HEADER.size + size
    return frames, at


UUID_TEXT = re.compile("[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


def pointer_of(text):
    """Parses the text of a root. Returns its pointer, or None if it is invalid."""
    if len(text) > ROOT_TEXT_MAX:
        return None
    try:
        value = json.loads(text)
        segment, offset = value["transaction_id"], value["offset"]
    except (ValueError, KeyError, TypeError):
        return None
    if not isinstance(segment, str) or not UUID_TEXT.fullmatch(segment) or type(offset) is not int or offset < 0:
        return None
    return segment, offset


class State:
    __slots__ = ("files", "opens", "segments", "roots", "first", "held", "hidden", "log", "base", "links", "locks", "atoms", "options")

    def __init__(self, options=()):
        self.files = {}     # key -> File
        self.opens = {}     # (process, slot) -> Open
        self.segments = {}  # uuid -> Segment
        self.roots = ()     # all that were published; first: the number of the oldest that is kept
        self.first = 1
        self.held = None    # a Root that waits for its bytes
        self.hidden = None  # None: it is visible; True: hidden now; False: visible now, to the process that copied it in
        self.log = ()       # changes of auxiliary files that are not durable
        self.base = {}      # name -> the versions (content, mode, mtime) of which one is durable
        self.links = {}     # of roots/ that wait for their rename: name -> (target, base)
        self.locks = {}     # process -> "ex" or "sh"
        self.atoms = {}     # written by the daemon: (segment, offset) -> (payload, durable)
        self.options = frozenset(options)

    def copy(self):
        new = State.__new__(State)
        for name in State.__slots__:
            value = getattr(self, name)
            setattr(new, name, dict(value) if isinstance(value, dict) else value)
        return new

    def key(self):
        return tuple(frozenset(v.items()) if isinstance(v, dict) else v
                     for v in (getattr(self, name) for name in State.__slots__))

    # ---- Auxiliary files and their log ----

    def names(self):
        return {f.name: key for key, f in self.files.items() if f.name is not None}

    def find(self, name):
        for key, f in self.files.items():
            if f.name == name:
                return key
        return None

    def is_kept(self, f):
        return f.name is not None and not f.temporary and not f.frozen

    def change(self, key, **new):
        f = self.files[key] = self.files[key]._replace(**new)
        if self.is_kept(f):
            self.files[key] = f._replace(dirty=True)
            self.log += (("maybe", f.name, (f.content, f.mode, f.mtime)),)

    def record(self, key):
        f = self.files[key]
        if self.is_kept(f):
            self.log += (("set", f.name, (f.content, f.mode, f.mtime)),)
            self.files[key] = f._replace(dirty=False)

    def flush(self, key):
        if self.files[key].dirty:
            self.record(key)

    def commit(self):
        for event in self.log:
            replay(self.base, event)
        self.log = ()

    def barrier(self):
        """Makes all earlier writes durable."""
        for key in self.files:
            self.flush(key)
        self.commit()
        for uuid, s in self.segments.items():
            self.segments[uuid] = s._replace(durable=len(s.content))
        for pointer, (payload, _) in self.atoms.items():
            self.atoms[pointer] = (payload, True)

    def forget(self, key):
        """Drops a file that has no name and is not open."""
        if self.files[key].name is None and all(o.key != key for o in self.opens.values()):
            del self.files[key]

    # ---- Roots ----

    def is_whole(self, pointer):
        """Judges by the header at POINTER alone. The publisher is responsible for pointing at a frame boundary."""
        segment = self.segments.get(pointer[0])
        if segment is None:
            return pointer in self.atoms
        rest = segment.content[pointer[1]:]
        return len(rest) >= HEADER.size and HEADER.unpack_from(rest)[0] <= len(rest) - HEADER.size

    def is_between(self, pointer):
        """Whether POINTER looks like a complete frame but is not an atom, which concurrent appends can cause."""
        segment = self.segments.get(pointer[0])
        return (segment is not None and self.is_whole(pointer)
                and all(offset != pointer[1] for offset, _ in frames_of(segment.content)[0]))

    def is_invalid(self, pointer):
        """Whether the bytes at POINTER so far rule out a frame."""
        segment = self.segments.get(pointer[0])
        rest = segment.content[pointer[1]:] if segment else b""
        return len(rest) >= HEADER.size and HEADER.unpack_from(rest)[0] > FRAME_MAX

    def publish(self, root):
        """Returns False if the root is held until its bytes arrive."""
        if not self.is_whole(root.pointer) and wrong != "held":
            self.held = root
            self.hidden = False if self.is_unknown(root.pointer) else None
            return False
        self.barrier()
        self.roots += (root,)
        self.held = None
        return True

    def is_unknown(self, pointer):
        """Whether the pointer's segment is missing too, as when a database is copied in with the root first."""
        return pointer[0] not in self.segments and all(segment != pointer[0] for segment, _ in self.atoms)

    def publish_held(self):
        """Happens some time after the root's bytes have arrived. The moment is not observable, so only the root's own frame is
        known to become durable with it."""
        uuid, offset = self.held.pointer
        segment = self.segments.get(uuid)
        if segment is not None:
            size, _ = HEADER.unpack_from(segment.content, offset)
            end = offset + HEADER.size + size
            self.segments[uuid] = segment._replace(durable=max(segment.durable, end))
        self.roots += (self.held,)
        self.held = None

    def newest(self):
        return (None if self.hidden else self.held) or (self.roots[-1] if self.roots else None)

    def closure(self):
        """This state and those that it can reach by itself. A held root is published once its bytes have arrived. It is dropped if
        those bytes cannot be a frame, or if no process has its segment open for writing."""
        if self.held is None:
            return [self]
        states = [self]
        if self.hidden is not None:
            states.append(self.copy())
            states[-1].hidden = not self.hidden
        is_whole = self.is_whole(self.held.pointer)
        if is_whole or self.is_invalid(self.held.pointer) or not self.has_writer(self.held.pointer[0]):
            states.append(self.copy())
            if is_whole:
                states[-1].publish_held()
            else:
                states[-1].held = None
        return states

    def has_writer(self, uuid):
        return any(o.kind == "segment" and o.key == uuid and o.access != "r" for o in self.opens.values())

    # ---- The end of a daemon ----

    def cuts(self, clean):
        """What may be left of the auxiliary files: name -> versions, for each point at which the log may end."""
        names = {name: versions for name, versions in self.base.items()}
        if not clean and wrong != "prefix":
            yield names
        for event in self.log:
            names = dict(names)
            replay(names, event)
            if not clean and wrong != "prefix":
                yield names
        if clean or wrong == "prefix":
            yield names

    def close(self, process, slot):
        """What close(2) does: nothing becomes durable."""
        o = self.opens.pop((process, slot), None)
        if o is not None and o.kind == "file":
            self.forget(o.key)

    def close_all(self):
        for process, slot in list(self.opens):
            self.close(process, slot)

    def left(self, clean, seen):
        """The state that matches SEEN, an Observation made after the daemon ended. Raises Mismatch if there is none."""
        new = self.copy()
        new.held = None
        if clean:
            new.close_all()
            new.barrier()
        problems = []
        for names in new.cuts(clean):
            problems.append(compare_files(names, seen))
            if problems[-1] is None:
                break
        if problems[-1] is not None:
            raise Mismatch("; or ".join(dict.fromkeys(problems)))
        compare_segments(new, seen)
        compare_roots(new, seen)
        compare_atoms(new, seen)
        return new.begin_again(seen)

    def begin_again(self, seen):
        new = State(self.options)
        for name, (content, mode, mtime) in seen.files.items():
            new.files[("left", name)] = File(name, content, mode, mtime, False, False, False)
            new.base[name] = ((content, mode, mtime),)
        for uuid, content in seen.segments.items():
            new.segments[uuid] = Segment(content, len(content), self.segments[uuid].born)
        new.roots, new.first = self.roots, self.first
        new.atoms = {pointer: (payload, True) for pointer, payload in seen.atoms.items() if payload is not None}
        return new


# What can be seen of a mount after a restart. files: name -> (content, mode, mtime); segments: uuid -> content; roots:
# number -> pointer; root: the bytes of space_root or None; atoms: pointer -> payload or None.
Observation = namedtuple("Observation", "files segments roots root atoms")


def replay(names, event):
    what, name, more = event
    if what == "set":
        names[name] = (more,)
    elif what == "maybe":
        if more not in names.get(name, ()):
            names[name] = names.get(name, ()) + (more,)
    elif what == "unlink":
        names.pop(name, None)
    elif what == "rename":
        if name in names:
            names[more] = names.pop(name)


def fits(versions, seen):
    """Content, mode and time may each come from a different version."""
    contents, modes, times = zip(*versions)
    return seen[0] in contents and seen[1] in modes and (None in times or seen[2] in times)


def compare_files(names, seen):
    """Returns the first difference, or None."""
    if set(names) != set(seen.files):
        return f"auxiliary files are {sorted(seen.files)}, want {sorted(names)}"
    for name, versions in names.items():
        if not fits(versions, seen.files[name]):
            want = " or ".join(brief(v) for v in versions)
            return f"the auxiliary file {name} is {brief(seen.files[name])}, want {want}"
    return None


def compare_segments(state, seen):
    for uuid, s in state.segments.items():
        got = seen.segments.get(uuid)
        if got is None and s.durable == 0:
            continue
        if got is None:
            raise Mismatch(f"segment {uuid} is gone: {s.durable} bytes were acknowledged")
        if len(got) < s.durable:
            raise Mismatch(f"segment {uuid} has {len(got)} bytes: {s.durable} were acknowledged")
        if got != s.content[:len(got)]:
            raise Mismatch(f"segment {uuid}: its {len(got)} bytes are not the first of those written")
    unknown = set(seen.segments) - set(state.segments)
    if unknown:
        raise Mismatch(f"segments that were never created, or that were removed: {sorted(unknown)}")


def compare_roots(state, seen):
    want = {n + 1: root.pointer for n, root in enumerate(state.roots) if n + 1 >= state.first}
    if seen.roots != want:
        other = {n for n in seen.roots.keys() | want.keys() if seen.roots.get(n) != want.get(n)}
        raise Mismatch("; ".join(f"root {n} is {seen.roots.get(n)}, want {want.get(n)}" for n in sorted(other)))
    check_root_text(state, seen.root)


def check_root_text(state, text):
    root = state.newest()
    if root is None or text is None:
        if root is not None or text is not None:
            raise Mismatch(f"space_root is {brief(text)}, want {root}")
    elif text != root.text if root.text is not None else pointer_of(text) != root.pointer:
        raise Mismatch(f"space_root is {brief(text, 200)}, want {root}")


def compare_atoms(state, seen):
    last = {}  # segment -> the last atom that is left
    for pointer, payload in seen.atoms.items():
        if payload is not None:
            last[pointer[0]] = max(last.get(pointer[0], 0), pointer[1])
    for pointer, (payload, durable) in state.atoms.items():
        got = seen.atoms.get(pointer)
        if got is None and durable:
            raise Mismatch(f"the atom {pointer} was acknowledged and is gone")
        if got is None and pointer[1] < last.get(pointer[0], 0):
            raise Mismatch(f"the atom {pointer} is gone, one behind it is left")
        if got is not None and got != payload:
            raise Mismatch(f"the atom {pointer} is {brief(got)}, want {brief(payload)}")
