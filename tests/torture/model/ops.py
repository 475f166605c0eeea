"""
Histories: lists of operations that several processes make on a mount, as part_model.py runs them.

An operation is a list [round, process, kind, arguments...]. Rounds run one after the other. The operations of one
round run in their order within each process, and those of different processes at the same time. Process -1 is the
one that runs the history: it alone kills, mounts, and looks at everything.

No operation needs another one to have meaning: on a slot that holds no open file it does nothing. So any part of a
history is a history, which is what shrinking needs.

Data is described, not stored: ["d", tag, size] self-identifying bytes, ["f", tag, size, from, to] a piece of the frame of
such bytes, ["p", segment, n] the text of a root that points at the Nth frame of a segment (behind the last one: at the
end, which is no frame yet).
"""
import json
import random
import uuid

FILES = ("notes", "config", "config.tmp", "log", "späce name")
TEMPORARY = ("space_root.a.tmp", "space_root.b.tmp")
SEGMENTS = ("S0", "S1", "S2")
SLOTS = 4
HIDDEN = "space_root.of-"  # temporary names of the operation "publish"


def segment_uuid(name):
    """Every history uses the same UUIDs, since each runs on a new store."""
    return str(uuid.uuid5(uuid.NAMESPACE_OID, "protofs model " + name))


UUIDS = {name: segment_uuid(name) for name in SEGMENTS}
NAMES = {value: key for key, value in UUIDS.items()}


def real(name):
    return UUIDS.get(name, name)


def bytes_of(tag, size):
    """Bytes that encode their offset and their writer's tag."""
    unit = b"<%d>" % tag
    text = b"".join(b"%s%d" % (unit, at) for at in range(0, min(size, 4096), 8)) or unit
    return (text * (size // len(text) + 1))[:size]


class Generator:
    """Generates histories from the seed alone, independently of the results of their operations."""

    def __init__(self, seed, processes, rounds, concurrent):
        self.random = random.Random(f"{seed} {processes} {rounds} {concurrent}")
        self.processes = processes
        self.rounds = rounds
        self.concurrent = concurrent
        self.tag = 0
        self.torn = {}  # segment -> the rest of a frame that was begun

    def history(self):
        r = self.random
        options = []
        if r.random() < 0.5:
            options.append("flush_interval=" + r.choice(["60s", "60s", "20ms"]))
        if r.random() < 0.25:
            options.append("strict_root")
        if r.random() < 0.2:
            options.append("noprotect")
        self.focus = r.choice(["files", "segments", "roots", "all", "all"])
        self.names = FILES[:r.randrange(1, len(FILES) + 1)] + TEMPORARY[:r.randrange(3)]
        self.segments = SEGMENTS[:r.randrange(1, len(SEGMENTS) + 1)]
        self.big = r.random() < 0.15
        operations = []
        for number in range(self.rounds):
            operations += [[number, *op] for op in self.round()]
        operations.append([self.rounds, -1, "look"])
        return {"block_size": r.choice(["64K", "64K", "5M"]), "options": options, "operations": operations}

    def round(self):
        r = self.random
        what = r.random()
        if what < 0.035:
            return [[-1, "kill", [round(r.uniform(0, 0.05), 4)] if r.random() < 0.3 else []]]
        if what < 0.05:
            return [[-1, "remount"]]
        if what < 0.09:
            return [[-1, self.one_of({"look": 30, "sync": 30, "seal": 10, "pause": 2})]]
        if what < 0.12:
            return [[-1, *self.by_the_program()]]
        if not self.concurrent or what > 0.75:
            process = r.randrange(self.processes)
            return [[process, *op] for op in self.some(process)]
        lists = [[[p, *op] for op in self.some(p)[:3]] for p in range(self.processes)]
        operations = [at_the_same_time(op) for one in lists for op in one if op[1] not in ("mmap", "roots")]
        if r.random() < 0.08:
            operations.append([-1, "kill at", round(r.uniform(0, 0.002), 5)])
        return operations

    def one_of(self, weights):
        return self.random.choices(list(weights), list(weights.values()))[0]

    def by_the_program(self):
        r = self.random
        return r.choice([["root set", self.segment(), r.randrange(6)], ["root set", self.segment(), r.randrange(6)],
                         ["rollback", r.randrange(1, 6)], ["prune", r.randrange(1, 4)], ["put", self.new_tag(), self.size()]])

    def new_tag(self):
        self.tag += 1
        return self.tag

    def size(self):
        r = self.random
        if self.big and r.random() < 0.1:
            return r.choice([65536, 200_000, 500_000])
        return r.choice([1, r.randrange(1, 40), r.randrange(1, 40), r.randrange(1, 5000), 4096, 4087, r.randrange(1, 20_000)])

    def name(self):
        return self.random.choice(self.names)

    def segment(self):
        return self.random.choice(self.segments)

    def slot(self):
        return self.random.randrange(SLOTS)

    def some(self, process):
        """One operation, or a few that belong together."""
        kind = self.focus
        if kind == "all" or self.random.random() < 0.3:
            kind = self.one_of({"files": 5, "segments": 4, "roots": 2, "others": 1})
        return getattr(self, "some_" + kind)(process)

    def flags(self, segment=False):
        r = self.random
        flags = r.choice("rwbbb")
        if flags != "r" or r.random() < 0.2:
            flags += "c" if r.random() < 0.8 else ""
            flags += "x" if r.random() < 0.1 and "c" in flags else ""
            flags += "t" if r.random() < (0.05 if segment else 0.25) else ""
            flags += "a" if r.random() < (0.9 if segment else 0.3) else ""
            flags += r.choice("sd") if r.random() < 0.1 else ""
        return flags + ("o" if r.random() < 0.05 else "")

    def data(self):
        if self.random.random() < 0.1:
            return ["p", self.segment(), self.random.randrange(6)]
        return ["d", self.new_tag(), self.size()]

    def some_files(self, process):
        r = self.random
        kind = self.one_of({
            "open": 14, "write": 14, "pwrite": 8, "read": 4, "pread": 4, "close": 6, "fsync": 5, "fdatasync": 2, "ftruncate": 4,
            "fstat": 4, "truncate": 2, "chmod": 1, "utime": 1, "stat": 4, "get": 5, "rename": 6, "unlink": 4, "fsync dir": 2,
            "list": 2, "mknod": 1, "replace": 3, "edit": 4, "refused": 1, "mmap": 2,
            "deleted": 2})
        slot = self.slot()
        if kind == "open":
            return [[kind, slot, self.name(), self.flags(), r.choice([0o644, 0o600, 0o755])]]
        if kind == "write":
            return [[kind, slot, self.data()]]
        if kind == "pwrite":
            return [[kind, slot, self.offset(), self.data()]]
        if kind == "read":
            return [[kind, slot, r.choice([10, 5000, 50_000])]]
        if kind == "pread":
            return [[kind, slot, self.offset(), r.choice([10, 5000, 50_000])]]
        if kind in ("close", "fsync", "fdatasync", "fstat"):
            return [[kind, slot]]
        if kind == "ftruncate":
            return [[kind, slot, self.offset()]]
        if kind == "truncate":
            return [[kind, self.name(), self.offset()]]
        if kind == "chmod":
            return [[kind, self.name(), r.choice([0o400, 0o644, 0o700, 0o4755])]]
        if kind == "utime":
            return [[kind, self.name(), r.randrange(1, 2_000_000_000) * 1_000_000_000 + r.randrange(1_000_000_000)]]
        if kind in ("stat", "get", "unlink", "mknod"):
            return [[kind, self.name()]]
        if kind == "rename":
            return [[kind, self.name(), "space_root" if r.random() < 0.1 else self.name(), r.random() < 0.15]]
        if kind == "replace":  # write a temporary file, then rename it
            tmp = self.name()
            return [["open", slot, tmp, "wct", 0o644], ["write", slot, self.data()],
                    *([["fsync", slot]] if r.random() < 0.7 else []), ["close", slot],
                    ["rename", tmp, self.name(), False], *([["fsync dir"]] if r.random() < 0.5 else [])]
        if kind == "edit":
            ops = [["open", slot, self.name(), r.choice(["bc", "wca", "bct"]), 0o644]]
            ops += [r.choice([["write", slot, self.data()], ["pwrite", slot, self.offset(), self.data()]])
                    for _ in range(r.randrange(1, 4))]
            return ops + r.choice([[], [["fsync", slot]], [["close", slot]], [["fsync", slot], ["close", slot]]])
        if kind == "deleted":  # it stays usable while it is open
            name = self.name()
            return [["open", slot, name, "bc", 0o644], ["write", slot, self.data()],
                    r.choice([["unlink", name], ["rename", self.name(), name, False]]),
                    ["pwrite", slot, self.offset(), self.data()], ["pread", slot, 0, 50_000], ["fstat", slot],
                    *r.choice([[], [["fsync", slot]], [["ftruncate", slot, self.offset()], ["close", slot]]])]
        if kind == "refused":
            return [[kind, r.choice(["mkdir", "symlink", "link", "open root", "unlink root", "over lock",
                                     "over segment", "exchange"]), self.name(), self.segment()]]
        if kind == "mmap":
            return [[kind, slot, self.offset(), self.data()]]
        return [[kind]]

    def offset(self):
        r = self.random
        return r.choice([0, 1, r.randrange(60), r.randrange(5000), 4095, 4096, r.randrange(30_000)])

    def frame(self, segment):
        """Mostly whole frames; sometimes the beginning of one, later its rest."""
        r = self.random
        if segment in self.torn and r.random() < 0.8:
            tag, size, cut = self.torn.pop(segment)
            return ["f", tag, size, cut, size + 9]
        tag, size = self.new_tag(), self.size()
        if r.random() < 0.15:
            cut = r.randrange(1, size + 9)
            self.torn[segment] = (tag, size, cut)
            return ["f", tag, size, 0, cut]
        return ["f", tag, size, 0, size + 9]

    def some_segments(self, process):
        r = self.random
        kind = self.one_of({
            "open": 8, "append": 14, "write": 8, "pwrite": 1, "read": 2, "pread": 3, "close": 4, "fsync": 4, "fdatasync": 3,
            "ftruncate": 1, "truncate": 1, "fstat": 2, "stat": 3, "get": 4, "wal": 4, "sum": 2, "durable": 3, "unlink": 2,
            "atom": 4, "atoms": 1, "list": 1, "last page": 2, "refused": 1})
        slot, segment = self.slot(), self.segment()
        if kind == "open":
            return [[kind, slot, segment, self.flags(segment=True), 0o644]]
        if kind == "append":
            ops = [["open", slot, segment, "wca" if r.random() < 0.9 else "wcad", 0o644]]
            ops += [["write", slot, self.frame(segment)] for _ in range(r.randrange(1, 4))]
            return ops + r.choice([[], [], [["fsync", slot]], [["close", slot]], [["fsync", slot], ["close", slot]]])
        if kind == "write":
            return [[kind, slot, self.frame(segment)]]
        if kind == "pwrite":
            return [[kind, slot, self.offset(), self.frame(segment)]]
        if kind == "last page":  # at the current end of the file
            return [["open", slot, segment, "bc", 0o644], ["pwrite", slot, -1, self.frame(segment)]]
        if kind == "read":
            return [[kind, slot, r.choice([10, 5000, 50_000])]]
        if kind == "pread":
            return [[kind, slot, self.offset(), r.choice([10, 5000, 50_000])]]
        if kind in ("close", "fsync", "fdatasync", "fstat"):
            return [[kind, slot]]
        if kind == "ftruncate":
            return [[kind, slot, self.offset()]]
        if kind == "truncate":
            return [[kind, segment, self.offset()]]
        if kind == "atom":
            return [[kind, segment, r.randrange(6)]]
        if kind == "list":
            return [[kind]]
        if kind == "refused":
            return [[kind, r.choice(["rename segment", "chmod segment", "write wal"]), self.name(), segment]]
        return [[kind, segment]]

    def some_roots(self, process):
        r = self.random
        kind = self.one_of({"publish": 8, "root": 6, "roots": 2, "link": 3, "move link": 3, "go back": 2, "write a root": 2,
                            "append": 6, "lock": 3})
        slot, segment, n = self.slot(), self.segment(), r.randrange(6)
        if kind == "publish":
            return [[kind, segment, n]]
        if kind == "link":
            return [[kind, r.choice("xy"), segment, n]]
        if kind == "move link":
            return [[kind, r.choice("xy")]]
        if kind == "go back":
            return [["link back", "z", r.randrange(1, 6)], ["move link", "z"]]
        if kind == "write a root":
            name = self.name()
            return [["open", slot, name, "wct", 0o644], ["write", slot, ["p", segment, n]],
                    *([["close", slot]] if r.random() < 0.7 else []), ["rename", name, "space_root", False]]
        if kind == "append":
            ops = [["open", slot, segment, "wca", 0o644], ["write", slot, self.frame(segment)]]
            return ops + ([["publish", segment, n]] if r.random() < 0.5 else [])
        if kind == "lock":
            return [[kind, r.choice(["ex", "ex", "sh", "un", "un"])]]
        return [[kind]]

    def some_others(self, process):
        r = self.random
        if r.random() < 0.5:
            return [["in", self.new_tag(), self.size(), r.choice(["", "s", "m", "sm", "r"])]]
        return [["lock", r.choice(["ex", "sh", "un", "un"])]]


def at_the_same_time(op):
    """
    Avoids operations that have no defined result under concurrency. A mapping that another process truncates is a SIGBUS; the roots
    are read one after the other; and Linux lets an open with O_TRUNC through between the parts of a write to a FUSE file.
    """
    return [*op[:4], op[4].replace("t", ""), op[5]] if op[1] == "open" else op


def dump(history):
    """A file that --replay reads: one operation a line."""
    head = json.dumps({k: v for k, v in history.items() if k != "operations"})
    lines = [json.dumps(op, ensure_ascii=False) for op in history["operations"]]
    return head + "\n" + "\n".join(lines) + "\n"


def load(text):
    lines = [line for line in text.splitlines() if line.strip() and not line.startswith("#")]
    history = json.loads(lines[0])
    history["operations"] = [json.loads(line) for line in lines[1:]]
    return history
