#!/usr/bin/python3
"""
Judges a disk after a power cut: mounts its file system and the store on it, and compares with what was promised.

    power/judge.py DIR       a case that part_power.py has kept: DIR/image, promised.json, sent, about

Everything acknowledged is there, byte for byte; nothing is there that was not sent; every root is whole, with all that
had been written before it; the store can be written; fsck --deep is clean. power.h describes what the clients write.
"""

import contextlib
import copy
import ctypes
import functools
import json
import os
import shutil
import struct
import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parent.parent))  # when run as a script
import part  # noqa: E402

os.environ["PROTOFS"] = str(part.protofs())
import lib  # noqa: E402  (it reads PROTOFS)

HEADER = struct.Struct("<QB")
REMOVED = 6  # a version with this remainder modulo 7 is a removal
libc = ctypes.CDLL(None, use_errno=True)


class Lost(Exception):
    """Acknowledged data is missing, or the store has data that was never written."""


class LowerDamaged(Exception):
    """The filesystem below the store is corrupt or unmountable, so the image proves nothing about protofs."""


def need(condition, text):
    if not condition:
        raise Lost(text)


# ---- What the clients write -----------------------------------------------------------------------


def frame_size(state):
    number = state >> 8
    value = number >> 4
    kind = number % 16
    if kind < 10:
        return 1 + value % 200
    if kind < 14:
        return 1 + value % 5000
    return 4096 - HEADER.size if kind == 14 else 1 + value % 60000


@functools.cache
def stream(uuid, size):
    """At least SIZE bytes of a segment."""
    state, out, at = int(uuid[:8], 16), [], 0
    while at < size:
        state = (state * 1103515245 + 12345) & 0x7FFFFFFF
        length = frame_size(state)
        start = at + HEADER.size
        lines = b"".join(b"%s %022d\n" % (uuid[:8].encode(), start + n) for n in range(0, length, 32))
        out += [HEADER.pack(length, 0), lines[:length]]
        at = start + length
    return b"".join(out)


def file_content(name, version):
    return f"{name} {version}\n".encode() * (1 + version * 37 % 400 if version % 5 else 6000)


def atom_content(number):
    return f"atom {number}\n".encode() * (1 + number * 91 % 700 if number % 16 else 12000)


class Sent:
    """The attempted writes, read from the file outside the disk under test."""

    def __init__(self, path):
        self.roots = {}  # (uuid, offset) -> payload
        self.segments = {}  # of roots: uuid -> bytes
        self.versions = {}  # file -> all that were tried
        for line in Path(path).read_text(encoding="utf-8").splitlines() if Path(path).exists() else []:
            kind, name, more = line.split(" ", 2)
            if kind == "f":
                self.versions.setdefault(name, set()).add(int(more))
                continue
            offset, payload = more.split(" ", 1)
            payload = payload.encode()
            self.roots[name, int(offset)] = payload
            self.segments[name] = self.segments.get(name, b"") + HEADER.pack(len(payload), 1) + payload


class Promised:
    """What has been acknowledged so far."""

    def __init__(self, data=None):
        data = data or {"segments": {}, "files": {}, "atoms": [], "roots": []}
        self.segments = data["segments"]  # uuid -> length
        self.files = data["files"]  # name -> version
        self.atoms = [tuple(atom) for atom in data["atoms"]]  # (number, uuid, offset)
        self.roots = [tuple(root) for root in data["roots"]]  # (n, uuid, offset)

    def add(self, text):
        kind, *words = text.split(":")
        if kind == "s":
            self.segments[words[0]] = max(int(words[1]), self.segments.get(words[0], 0))
        elif kind == "f":
            self.files[words[0]] = max(int(words[1]), self.files.get(words[0], 0))
        elif kind == "a":
            self.atoms.append((int(words[0]), words[1], int(words[2])))
        elif kind == "r":
            self.roots.append((int(words[0]), words[1], int(words[2])))

    def count(self):
        return len(self.segments) + len(self.files) + len(self.atoms) + len(self.roots)

    def data(self):
        return {"segments": self.segments, "files": self.files, "atoms": self.atoms, "roots": self.roots}

    def copy(self):
        return Promised(copy.deepcopy(self.data()))

    def dump(self, path):
        Path(path).write_text(json.dumps(self.data()), encoding="utf-8")


# ---- Comparison ------------------------------------------------------------------------------------


def content(path):
    try:
        with open(path, "rb") as file:
            return file.read()
    except FileNotFoundError:
        return None
    except OSError as error:
        raise Lost(f"{path}: {error}") from None


class Judge:
    def __init__(self, mnt, promised, sent):
        self.mnt = mnt
        self.promised = promised
        self.sent = sent
        self.lengths = {}  # of the surviving segments
        self.versions = {}  # of each surviving file; for a missing file, the version of its newest removal

    def all(self):
        self.segments()
        self.files()
        self.atoms()
        self.roots()

    def segments(self):
        for name in os.listdir(f"{self.mnt}/.protofs/space"):
            need(not name.startswith("space_root.") or name == "space_root.lock", f"{name} has outlived the daemon")
            if len(name) == 36:
                self.segment(name)
        for name, length in self.promised.segments.items():
            got = self.lengths.get(name, 0)
            need(got >= length, f"segment {name}: {got} bytes are left of {length} that were acknowledged")

    def segment(self, name):
        got = content(f"{self.mnt}/.protofs/space/{name}")
        # Longer than any segment of this run, rounded so that it is made once.
        want = self.sent.segments.get(name)
        if want is None:
            want = stream(name, 2 << 20)
        if got != want[:len(got)]:
            at = next(i for i, byte in enumerate(got) if i >= len(want) or byte != want[i])
            raise Lost(f"segment {name}, {len(got)} bytes, differs at byte {at}: {got[at:at + 40]!r}")
        self.lengths[name] = len(got)

    def files(self):
        for name, tried in self.sent.versions.items():
            got, least = content(f"{self.mnt}/.protofs/space/{name}"), self.promised.files.get(name, 0)
            if not got:
                need(got is None, f"{name} is empty")
                removed = [v for v in tried if v % 7 == REMOVED and v >= least]
                need(not least or removed, f"{name} is lost: version {least} was acknowledged")
                self.versions[name] = max(removed, default=0)
                continue
            version = int(got.split(b"\n", 1)[0].split(b" ")[1])
            need(version in tried, f"{name} has version {version}, which was never written")
            need(version >= least, f"{name} has version {version}; {least} was acknowledged")
            need(got == file_content(name, version), f"{name}, version {version}, has other bytes")
            self.versions[name] = version

    def atoms(self):
        for number, uuid, offset in self.promised.atoms:
            got = content(f"{self.mnt}/atoms/{uuid}/{offset}")
            need(got is not None, f"atom {number} at {uuid}/{offset} is lost")
            need(got == atom_content(number), f"atom {number} at {uuid}/{offset} has other bytes")

    def roots(self):
        there, newest = set(), None
        for name in sorted(filter(str.isdigit, os.listdir(f"{self.mnt}/.protofs/roots")), key=int):
            root = json.loads(content(f"{self.mnt}/.protofs/roots/{name}"))
            newest = root["transaction_id"], root["offset"]
            self.root(name, *newest)
            there.add(newest)
        for n, uuid, offset in self.promised.roots:
            need((uuid, offset) in there, f"root {n} at {uuid}/{offset} is lost")
        current = content(f"{self.mnt}/.protofs/space/space_root")
        if newest:
            current = json.loads(current)
            need((current["transaction_id"], current["offset"]) == newest, f"space_root is {current}, not {newest}")
        else:
            need(current is None, f"space_root without a root: {current!r}")

    def root(self, name, uuid, offset):
        """Checks that the root's atom and everything written before it have survived."""
        want = self.sent.roots.get((uuid, offset))
        need(want is not None, f"roots/{name} is {uuid}/{offset}, which was never published")
        need(content(f"{self.mnt}/atoms/{uuid}/{offset}") == want, f"the atom of roots/{name} has other bytes")
        before = json.loads(want)
        for segment, length in before["written"].items():
            got = self.lengths.get(segment, 0)
            need(got >= length, f"roots/{name} needs {length} bytes of segment {segment}, of which {got} are there")
        for file, version in before["files"].items():
            got = self.versions.get(file, 0)
            need(got >= version, f"roots/{name} needs version {version} of {file}, which has {got}")

    def write(self):
        """The store must accept a new segment and a root after recovery."""
        name = lib.new_uuid()
        payload = b"after the cut"
        with open(f"{self.mnt}/.protofs/space/{name}", "ab", buffering=0) as file:
            file.write(HEADER.pack(len(payload), 0) + payload)
            os.fsync(file.fileno())
        temporary = f"{self.mnt}/.protofs/space/space_root.1.{name.replace('-', '')}.tmp"
        with open(temporary, "w", encoding="utf-8") as file:
            file.write(json.dumps({"transaction_id": name, "offset": 0}))
        os.rename(temporary, f"{self.mnt}/.protofs/space/space_root")
        need(content(f"{self.mnt}/atoms/{name}/0") == payload, "what was written after the cut is not there")


# ---- Mounting --------------------------------------------------------------------------------------


@contextlib.contextmanager
def file_system(image, fs, where):
    options = "loop,nouuid" if fs == "xfs" else "loop"
    done = subprocess.run(["mount", "-t", fs, "-o", options, image, where], capture_output=True, text=True,
                          check=False)
    if done.returncode != 0:
        kernel = subprocess.run(["dmesg"], capture_output=True, text=True, check=False).stdout.splitlines()
        raise LowerDamaged("\n  ".join([done.stderr.strip(), "The kernel's last words:", *kernel[-20:]]))
    try:
        yield
    finally:
        subprocess.run(["umount", where], check=True)


@contextlib.contextmanager
def daemon(store, mnt, log):
    try:
        process = lib.Daemon(store, mnt, ("cache_size=1M",), log=log)
    except lib.Failure as failure:
        raise Lost(f"the store cannot be mounted: {failure}") from None
    try:
        yield
        if libc.umount2(mnt.encode(), 0) < 0:
            subprocess.run(["umount", mnt], check=True)
        code = process.wait()
        lib.check_output(process.output(), "the daemon")
        need(code == 0, f"the daemon ended with {code}:\n{process.output()}")
    finally:
        if process.alive():
            process.process.kill()
            process.process.wait()
        if lib.is_mounted(mnt):
            libc.umount2(mnt.encode(), 2)
    output = process.output()
    need("read-only" not in output, f"the store is read-only:\n{output}")


def fsck(store):
    done = subprocess.run([lib.PROTOFS, "fsck", "--deep", "--quiet", store], capture_output=True, text=True, check=False)
    need(done.returncode == 0, f"fsck --deep ends with {done.returncode}:\n{done.stdout}{done.stderr}")


def check_lower(image, fs):
    """IMAGE must have been mounted since the cut: the checkers ignore an unreplayed journal, and then report false damage."""
    checker, damaged = {"xfs": ("xfs_repair", 1), "ext4": ("e2fsck", 4)}[fs]
    done = lib.run([checker, "-n", "-f", image], ok=None)
    if done.code & damaged:
        raise LowerDamaged(f"{checker} -n finds damage:\n{(done.out + done.err)[:2000]}")


def judge(image, fs, where, promised, sent, first_fsck=False):
    """Raises Lost or LowerDamaged. WHERE is an empty directory. FIRST_FSCK: run fsck before recovery too."""
    try:
        judge_store(image, fs, where, promised, sent, first_fsck)
    except (Lost, lib.Failure, OSError):
        check_lower(image, fs)
        raise


def judge_store(image, fs, where, promised, sent, first_fsck):
    disk, mnt = f"{where}/disk", f"{where}/mnt"
    os.makedirs(disk, exist_ok=True)
    os.makedirs(mnt, exist_ok=True)
    with file_system(image, fs, disk):
        if first_fsck:
            fsck(f"{disk}/store")
        with daemon(f"{disk}/store", mnt, f"{where}/log"):
            judged = Judge(mnt, promised, sent)
            judged.all()
            judged.write()
        fsck(f"{disk}/store")


def main():
    case = Path(sys.argv[1])
    about = json.loads((case / "about").read_text(encoding="utf-8"))
    promised = Promised(json.loads((case / "promised.json").read_text(encoding="utf-8")))
    with lib.temporary_dir() as where:
        # Work on a copy, so that the saved image does not change.
        subprocess.run(["cp", "--sparse=always", case / "image", f"{where}/image"], check=True)
        try:
            judge(f"{where}/image", about["fs"], where, promised, Sent(case / "sent"), about["first_fsck"])
        except (Lost, LowerDamaged, lib.Failure) as problem:
            sys.exit(f"{about}: {problem}")
        finally:
            shutil.copyfile(f"{where}/log", case / "log")
    print("all is there")


if __name__ == "__main__":
    main()
