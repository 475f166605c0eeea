"""
Silent corruption of each on-disk structure: flipped bits, zeros, swapped or stale blocks, and truncated, missing or
extended files.

Wrong data is never served. If acknowledged data is unavailable, fsck --deep and the mount both report it and name
the file, segment or offset. --repair fixes whatever is repairable.
"""
import contextlib
import errno
import json
import os
import random
import re
import shutil
import time

from lib import (MIB, Failure, MountFailed, Pointer, Store, append, check, check_eq, errors_text, fail, flip, frame, new_uuid,
                 next_number, protofs, publish, put, read, run, stats, wait_for, words, write)

GEOMETRY = ("--block-size", "64K")
BLOCK = 4096


# ---- What a store holds --------------------------------------------------------------------------


class Truth:
    def __init__(self, random):
        self.random = random
        self.segments, self.small, self.atoms, self.roots = {}, {}, {}, {}
        self.before_last = {}  # segment -> its length before its last commit

    def write(self, mnt, rounds):
        """Writes client segments, auxiliary files with a history and atoms, and a root at the end of each round."""
        names = list(self.segments) or [new_uuid() for _ in range(2)]
        for number in range(rounds):
            for name in names:
                data = frame(self.random.randbytes(self.random.randrange(1, 90_000)))
                append(mnt / f"space/{name}", data)
                self.before_last[name] = len(self.segments.get(name, b""))
                self.segments[name] = self.segments.get(name, b"") + data
            for name in ("one", "two", f"x{number}"):
                self.last_small, self.before_last_small = name, self.small.get(name)
                self.small[name] = words(self.random.randrange(1, 9000))
                write(mnt / f"space/{name}", self.small[name], sync=True)
            content = self.random.randbytes(self.random.randrange(1, 9000))
            path = mnt / f"atoms/in/x{next_number()}"
            write(path, content, sync=True)
            pointer = Pointer.parse(os.readlink(path).removeprefix("../"))
            self.atoms[pointer] = content
            publish(mnt, pointer)
            self.roots[len(self.roots) + 1] = pointer

    def compare(self, mnt):
        """Raises Failure if any readable data is wrong. Returns the unreadable items."""
        lost = []
        for name, data in self.segments.items():
            lost += self.file(mnt / f"space/{name}", data, f"segment {name}")
        for name, data in self.small.items():
            if name == self.last_small and self.is_older(mnt / f"space/{name}"):
                lost.append(f"space/{name}: older")
            else:
                lost += self.file(mnt / f"space/{name}", data, f"space/{name}")
        for pointer, data in self.atoms.items():
            lost += self.file(mnt / f"atoms/{pointer}", data, f"atom {pointer}")
        for seq, pointer in self.roots.items():
            try:
                check_eq(Pointer.of_json(read(mnt / f"roots/{seq}")), pointer, f"WRONG: root {seq}")
            except OSError as error:
                lost.append(f"root {seq}: {errno.errorcode[error.errno]}")
        try:
            current = json.loads(read(mnt / "roots/current"))
            if current["seq"] != len(self.roots):
                lost.append(f"roots/current is {current['seq']}, not {len(self.roots)}")
        except OSError as error:
            lost.append(f"roots/current: {errno.errorcode[error.errno]}")
        return lost

    def is_older(self, path):
        try:
            return read(path) == self.before_last_small
        except OSError:
            return False

    @staticmethod
    def file(path, want, what):
        lost, at = [], 0
        try:
            fd = os.open(path, os.O_RDONLY)
        except OSError as error:
            return [f"{what}: {errno.errorcode[error.errno]}"]
        try:
            while at < len(want):
                try:
                    got = os.pread(fd, 65536, at)
                except OSError as error:
                    lost.append(f"{what} at {at}: {errno.errorcode[error.errno]}")
                    at += 65536
                    continue
                if not got:
                    lost.append(f"{what} ends at {at}")
                    break
                check_eq(got, want[at:at + len(got)], f"WRONG bytes of {what} at {at}")
                at += len(got)
        finally:
            os.close(fd)
        return lost


# ---- Stores to damage ----------------------------------------------------------------------------


class Victim:
    """An unmounted store, an older copy of it, and a way to undo damage. Works in place: a copy would have another identity."""

    def __init__(self, base, name, random):
        self.name, self.dir, self.bucket = name, f"{base}/{name}", f"{base}/{name}.bucket"
        self.old, self.good = f"{base}/{name}.old", f"{base}/{name}.good"
        self.truth = Truth(random)
        self.stack = contextlib.ExitStack()
        self.store = self.stack.enter_context(Store(init=False, at=self.dir))
        getattr(self, f"make_{name}")()
        run(["cp", "-a", "--sparse=always", self.dir, self.good])
        if os.path.exists(self.bucket):
            run(["cp", "-a", self.bucket, self.bucket + ".good"])

    def make_stopped(self):
        protofs("init", self.dir, *GEOMETRY)
        with self.store.mount() as mnt:
            self.truth.write(mnt, 4)
        self.keep_old()
        with self.store.mount() as mnt:
            self.truth.write(mnt, 5)

    def make_killed(self):
        protofs("init", self.dir, *GEOMETRY)
        with self.store.mount() as mnt:
            self.truth.write(mnt, 3)
        mnt = self.store.mount().start()
        self.truth.write(mnt, 4)
        self.keep_old()
        self.truth.write(mnt, 4)
        wait_for(self.parts_are_known, "the catalogue to know that the open parts hold bytes")
        mnt.kill9()

    def parts_are_known(self):
        """Otherwise a lost file looks like one whose creation a power cut prevented."""
        data = read(f"{self.dir}/catalogue")[BLOCK:]
        last = {data[at:at + 16]: data[at + 29:at + 31] for at in range(0, len(data), 128)}
        return all(flags & 4 for state, flags in last.values() if state == 1)

    def make_with_bucket(self):
        """A store with eviction markers, a cache and an upload journal."""
        protofs("init", self.dir, *GEOMETRY, "--cloud", f"file://{self.bucket}", "--upload-interval", "100ms", "--disk-max",
                "16M")
        for number in range(2):
            with self.store.mount("segment_size=4M") as mnt:
                self.truth.write(mnt, 2)
                for _ in range(3):
                    content = self.truth.random.randbytes(3 * MIB)
                    self.truth.atoms[put(mnt, content)] = content
                write(mnt / ".ctl/seal", b"1", flags=os.O_WRONLY)
                write(mnt / ".ctl/flush", b"1", flags=os.O_WRONLY)
                if number:
                    wait_for(lambda: stats(mnt)["parts_evicted"] > 0, "an evicted part")
                    self.truth.compare(mnt)  # fills the cache
            if number == 0:
                self.keep_old()

    def keep_old(self):
        run(["cp", "-a", "--sparse=always", self.dir, self.old])

    def restore(self):
        """Undoes the damage in place."""
        for entry in os.listdir(self.dir):
            path = f"{self.dir}/{entry}"
            shutil.rmtree(path) if os.path.isdir(path) and not os.path.islink(path) else os.unlink(path)
        run(["cp", "-a", "--sparse=always", f"{self.good}/.", self.dir])
        if os.path.exists(self.bucket):
            shutil.rmtree(self.bucket)
            run(["cp", "-a", f"{self.bucket}.good", self.bucket])

    def close(self):
        self.stack.close()

    def files(self, structure):
        found = []
        for folder, _, names in os.walk(self.good):
            for name in names:
                path = os.path.relpath(os.path.join(folder, name), self.good)
                if STRUCTURES[structure](self, path) and os.path.getsize(os.path.join(self.good, path)):
                    found.append(path)
        return sorted(found)


def open_parts(victim, path):
    """Selects the open parts of a killed store, which have a commit table after 4 MiB of data."""
    return path.startswith("segments/") and os.path.getsize(f"{victim.good}/{path}") > 4 * MIB


STRUCTURES = {
    "superblock": lambda _, p: p == "superblock",
    "identity": lambda _, p: p == "superblock",
    "catalogue": lambda _, p: p == "catalogue",
    "root log": lambda _, p: re.fullmatch(r"rootlog/\d+", p),
    "kept": lambda _, p: p == "rootlog/kept",
    "sealed part": lambda v, p: p.startswith("segments/") and not open_parts(v, p),
    "open part": open_parts,
    "table copy 1": open_parts,
    "table copy 2": open_parts,
    "sealed table": lambda _, p: p.endswith(".table"),
    "index": lambda _, p: p.endswith(".index"),
    "note": lambda _, p: p.endswith(".remote"),
    "journal": lambda _, p: p == "journal",
    "cache file": lambda _, p: re.fullmatch(r"cloud_page_cache/server_1/[0-9a-f]{32}", p),
    "cache_mappings.json": lambda _, p: p.endswith("cache_mappings.json"),
    "cloud.conf": lambda _, p: p == "cloud.conf",
    "protofs.conf": lambda _, p: p == "protofs.conf",
    "reserve": lambda _, p: p == "reserve",
}


def region(structure, size, data):
    """Returns the range [from, to) that the structure occupies in a file of SIZE bytes."""
    if structure == "identity":
        return 88, 112
    if structure in ("table copy 1", "table copy 2"):
        at = 4 * MIB + (structure == "table copy 2") * (size - 4 * MIB) // 2
        return at, at + max(64, len(data[at:at + 65536].rstrip(b"\0")))
    if structure == "open part":
        return 0, max(1, len(data[:4 * MIB].rstrip(b"\0")))
    if structure == "root log":
        return 0, max(1, len(data.rstrip(b"\0")))
    return 0, size


# ---- Kinds of damage -----------------------------------------------------------------------------


def patch(path, at, data):
    with open(path, "r+b") as file:
        file.seek(at)
        file.write(data)


class Damage:
    """Each method damages a range of PATH and returns a description, or None if the damage would change nothing."""

    def __init__(self, random, old):
        self.random, self.old = random, old

    def block_in(self, begin, end):
        return self.random.randrange(begin // BLOCK, (end - 1) // BLOCK + 1) * BLOCK

    def flip(self, path, begin, end):
        at, bit = self.random.randrange(begin, end), self.random.randrange(8)
        flip(path, at, 1 << bit)
        return f"bit {bit} of byte {at} flipped"

    def zero(self, path, begin, end):
        at = self.block_in(begin, end)
        return self.replace(path, at, bytes(len(self.block(path, at))), "zeroed")

    def swap(self, path, begin, end):
        a, b = self.block_in(begin, end), self.block_in(begin, end)
        one, two = self.block(path, a), self.block(path, b)
        if one == two or len(one) != len(two):
            return None
        patch(path, a, two)
        patch(path, b, one)
        return f"blocks at {a} and {b} swapped"

    def stale(self, path, begin, end):
        """A lost write: the range gets its earlier content back."""
        older = f"{self.old}/{path.split('/', self.depth)[-1]}"
        if not os.path.exists(older):
            return None
        blocks = [a for a in range(begin // BLOCK * BLOCK, end, BLOCK)
                  if self.block(older, a) and self.block(older, a) != self.block(path, a)]
        if not blocks:
            return None
        at = self.random.choice(blocks)
        return self.replace(path, at, self.block(older, at), "is as it was earlier")

    def truncate(self, path, begin, end):
        at = self.random.randrange(begin, end)
        os.truncate(path, at)
        return f"cut at {at}"

    @staticmethod
    def missing(path, begin, end):
        os.unlink(path)
        return "removed"

    def extend(self, path, begin, end):
        size = self.random.choice((1, 100, BLOCK, 70_000))
        with open(path, "ab") as file:
            file.write(self.random.randbytes(size))
        return f"{size} bytes of garbage behind it"

    def garbage(self, path, begin, end):
        at = self.block_in(begin, end)
        return self.replace(path, at, self.random.randbytes(len(self.block(path, at))), "is garbage")

    @staticmethod
    def block(path, at):
        with open(path, "rb") as file:
            file.seek(at)
            return file.read(BLOCK)

    def replace(self, path, at, data, what):
        before = self.block(path, at)
        data = data[:len(before)]
        if before[:len(data)] == data:
            return None
        patch(path, at, data)
        return f"block at {at} {what}"


DAMAGES = ("flip", "zero", "swap", "stale", "truncate", "missing", "extend", "garbage")


# ---- One case ------------------------------------------------------------------------------------


class Case:
    def __init__(self, victim, structure, kind):
        self.victim, self.structure, self.kind = victim, structure, kind

    def run(self, random):
        """Returns one of OUTCOMES, or None if this damage is not applicable. Raises Failure if a rule is violated."""
        files = self.victim.files(self.structure)
        if not files:
            return None
        file = random.choice(files)
        path = f"{self.victim.dir}/{file}"
        data = read(path)
        damage = Damage(random, self.victim.old)
        damage.depth = self.victim.dir.count("/") + 1
        did = getattr(damage, self.kind)(path, *region(self.structure, len(data), data))
        if did is None:
            return None
        self.what = f"{self.victim.name}: {file}: {did}"
        try:
            return self.judge()
        except Failure as failure:
            fail(f"{self.what}: {failure}")
        finally:
            self.victim.restore()

    def judge(self):
        truth, store = self.victim.truth, self.victim.store
        self.fsck = store.fsck("--deep", ok=(0, 1))
        mnt = store.mount()
        try:
            mnt.start()
        except MountFailed as failed:
            check(failed.code in (1, 2) and failed.output.strip(), f"refused without a message: {failed.output!r}")
            return self.repaired("refused and named")
        try:
            lost = truth.compare(mnt)
            said = mnt.complaints() + errors_text(mnt)
        finally:
            mnt.abandon()
        if not lost:
            return "named, nothing lost" if self.fsck.code else "harmless"
        self.lost = lost
        spoken = said + self.fsck.err + self.fsck.out
        if self.fsck.code == 0 and not said.strip():
            return self.silent(lost)
        check(self.names_it(spoken), f"lost {lost[:3]}, and no message says where:\n{spoken}")
        if self.fsck.code == 0 and self.structure not in ("cache file", "note", "cloud.conf"):
            fail(f"lost {lost[:3]}, the mount says so, but fsck --deep finds nothing:\n{said}")
        return self.repaired("named")

    def silent(self, lost):
        """Only a store that was killed may lose data silently: the last commit of a part, and the end of the root log. A disk that
        rolls back its newest blocks is indistinguishable from a power cut."""
        if self.victim.name == "killed" and all(self.is_newest(what) for what in lost):
            return "taken for a torn tail"
        fail(f"SILENT LOSS: {lost[:5]}")

    def is_newest(self, what):
        truth = self.victim.truth
        if re.fullmatch(r"root (\d+): ENOENT", what):
            return self.structure == "root log"
        if found := re.fullmatch(r"segment (\S+) ends at (\d+)", what):
            return int(found[2]) >= truth.before_last[found[1]]
        return what.startswith("roots/current is ") or what in (
            f"space/{truth.last_small}: ENOENT", f"space/{truth.last_small}: older")

    @staticmethod
    def names_it(text):
        return re.search(r"[0-9a-f]{8}-[0-9a-f]{4}-|superblock|catalogue|root|journal|cloud\.conf", text)

    def repaired(self, outcome):
        """fsck --repair repairs the damage or still reports what is left. The next mount serves no wrong data."""
        store, truth = self.victim.store, self.victim.truth
        repaired = store.fsck("--deep", "--repair", ok=(0, 1, 3))
        after = store.fsck("--deep", ok=(0, 1))
        check_eq(after.code, int(repaired.code == 1), f"fsck behind the repair\n{repaired.err}\n{after.err}")
        mnt = store.mount()
        try:
            mnt.start()
            self.compare_repaired(mnt, truth)
        except MountFailed as failed:
            check(after.code == 1 or failed.output.strip(), "repaired, and refused without a message")
        finally:
            mnt.abandon()
        return outcome

    @staticmethod
    def compare_repaired(mnt, truth):
        """Lost bytes give an error. Auxiliary files may be older, as fsck reported."""
        small, truth.small = truth.small, {}
        try:
            truth.compare(mnt)
        finally:
            truth.small = small


# ---- The matrix ----------------------------------------------------------------------------------


class Matrix:
    def __init__(self, report, base):
        self.report, self.outcomes = report, {}
        self.victims = [Victim(base, name, random.Random(f"{report.seed} {name}"))
                        for name in ("stopped", "killed", "with_bucket")]
        self.cases = [Case(victim, structure, kind) for victim in self.victims for structure in STRUCTURES
                      if victim.files(structure) for kind in DAMAGES]

    def run(self, case):
        number = self.report.random.getrandbits(32)
        try:
            outcome = case.run(random.Random(number))
        except Failure as failure:
            outcome = "BROKEN"
            self.report.fail(f"{case.structure}, {case.kind} (seed {self.report.seed}, case {number}): {failure}")
        if outcome is None:
            return
        self.report.injected(f"damage: {case.kind}")
        self.report.tried("structures damaged, by kind")
        key = (case.structure, outcome)
        self.outcomes[key] = self.outcomes.get(key, 0) + 1

    def close(self):
        for victim in self.victims:
            victim.close()

    def tell(self):
        for structure in STRUCTURES:
            found = [f"{count} {outcome}" for (s, outcome), count in sorted(self.outcomes.items()) if s == structure]
            if found:
                self.report.note(f"damaged {structure}: {', '.join(found)}")


def corrupt_structures(report, base, seconds):
    """The short run tries a sample. The long run tries the whole matrix, then random cases at other offsets for SECONDS."""
    matrix = Matrix(report, base)
    try:
        if report.short:
            for case in report.random.sample(matrix.cases, 18):
                matrix.run(case)
            return
        end = time.monotonic() + seconds
        for case in matrix.cases:
            matrix.run(case)
        report.note(f"damage: all {len(matrix.cases)} (store, structure, kind) were tried")
        while time.monotonic() < end:
            matrix.run(report.random.choice(matrix.cases))
    finally:
        matrix.tell()
        matrix.close()
