"""Makes stores with the program in PROTOFS and packs them into one archive, for test_earlier_versions.py.

    PROTOFS=<the released program> PYTHONPATH=tests/e2e/lib python3 -m stored.store tests/e2e/stores/<version>.tar.xz

What was put into a store is noted in expected.json while it is put in, not read back from the store.
"""
import base64
import contextlib
import glob
import json
import os
import sys

import msgpack

from lib import Pointer, Store, append, check, frame, guard, new_uuid, protofs, put, read, run, stats, temporary_dir, write, xxh3

BLOCK = 64 << 10
PART = 64 * BLOCK
LOGGED = "only in the intent log"


class Contents:
    """Writes to a mount, and keeps what a later version has to find there."""

    def __init__(self, mnt):
        self.mnt = mnt
        self.atoms, self.segments, self.files, self.roots = {}, {}, {}, {}
        self.ordinary, self.xattrs = {}, {}
        self.freed, self.undo = [], {}

    def put(self, data, format="raw"):
        pointer = put(self.mnt, data, format)
        self.atoms[str(pointer)] = {"size": len(data), "xxh3": xxh3(data)}
        return pointer

    def append(self, segment, payload):
        """One frame to a segment of space/, which only the client knows."""
        data = self.segments.get(segment, b"")
        append(f"{self.mnt}/space/{segment}", frame(payload))
        self.segments[segment] = data + frame(payload)
        return Pointer(segment, len(data))

    def set_root(self, pointer):
        done = json.loads(protofs("root", self.mnt, "set", pointer, "--json").out)
        self.roots[str(done["seq"])] = str(pointer)

    def file(self, name, content):
        write(f"{self.mnt}/space/{name}.tmp", content, sync=True)
        os.rename(f"{self.mnt}/space/{name}.tmp", f"{self.mnt}/space/{name}")
        sync_directory(f"{self.mnt}/space")
        self.files[name] = content

    def remove(self, name):
        os.unlink(f"{self.mnt}/space/{name}")
        self.files.pop(name, None)

    def expected(self):
        return {
            "atoms": self.atoms,
            "segments": {n: {"size": len(d), "xxh3": xxh3(d)} for n, d in self.segments.items()},
            "ordinary": self.ordinary, "files": {n: base64.b64encode(d).decode() for n, d in self.files.items()},
            "roots": self.roots, "xattrs": self.xattrs, "freed": self.freed, "undo": self.undo,
        }


def dull(number, size):
    """SIZE bytes that are unique to NUMBER and compress to almost nothing."""
    return (b"%015d\n" % number * (size // 16 + 1))[:size]


def small_files_with_a_past(contents):
    """Auxiliary files that were edited in place, renamed over each other, removed, and relocated by a compaction."""
    space = f"{contents.mnt}/space"
    contents.file("large", dull(4, 1 << 20))
    for n in range(200):
        contents.file("often", dull(n, 30_000))
    contents.file("edited", b"0123456789")
    with open(f"{space}/edited", "r+b", buffering=0) as file:
        file.seek(5)
        file.write(b"five")
        file.truncate(12)
    contents.files["edited"] = b"01234five9\0\0"
    contents.file("moved", b"moved here\n")
    contents.file("replaced", b"x")
    os.rename(f"{space}/moved", f"{space}/replaced")
    contents.files["replaced"] = contents.files.pop("moved")
    for n in range(30):
        contents.file(f"note {n}", b"note %d\n" % n)
    for n in range(0, 30, 3):
        contents.remove(f"note {n}")
    sync_directory(space)


def ordinary_files(contents):
    """Files, links, an extended attribute, and a snapshot of a removed file. Version 0.1.0 has none of these."""
    mnt = contents.mnt
    if not os.path.isdir(f"{mnt}/snap"):
        return
    os.mkdir(f"{contents.mnt}/directory")
    for name, data in (("directory/first", b"the first file\n"), ("large", dull(5, 300_000))):
        write(f"{contents.mnt}/{name}", data, sync=True)
        contents.ordinary[name] = {"size": len(data), "xxh3": xxh3(data)}
    os.link(f"{mnt}/large", f"{mnt}/hard link")
    os.symlink("large", f"{mnt}/symlink")
    os.setxattr(f"{mnt}/large", "user.note", b"kept")
    contents.xattrs["hard link"] = "kept"
    write(f"{mnt}/removed", data, sync=True)
    os.mkdir(f"{mnt}/snap/before")
    os.unlink(f"{mnt}/removed")
    for name in ("hard link", "symlink", "snap/before/removed"):
        contents.ordinary[name] = contents.ordinary["large"]
    write(f"{mnt}/.ctl/sweep", b"1", os.O_WRONLY)


def compacted_segment(contents):
    """A client's segment, of which a compaction has left every other atom. It comes first, since it frees all unreachable atoms."""
    mnt, segment = contents.mnt, new_uuid()
    payloads = [dull(number, 3000) for number in range(20, 26)]
    pointers = [Pointer(segment, index * len(frame(payloads[0]))) for index in range(len(payloads))]
    append(f"{mnt}/space/{segment}", b"".join(map(frame, payloads)))
    for pointer, data in zip(pointers[::2], payloads[::2]):
        contents.atoms[str(pointer)] = {"size": len(data), "xxh3": xxh3(data)}
    contents.set_root(contents.put(json.dumps(list(contents.atoms)).encode(), "json"))
    done = json.loads(protofs("gc", mnt, "--atoms", "--compact", "--force", "--json").out)
    check(done["compacted_segments"] == 1, "the segment was not compacted")
    contents.freed = list(map(str, pointers[1::2]))


def undo_snapshot(contents):
    """One that an unmount has taken. It holds a removed file."""
    mnt, data = contents.mnt, b"removed by mistake\n"
    protofs("config", "set", mnt, "undo=yes")
    write(f"{mnt}/undone", data, sync=True)
    mnt.remount()
    os.unlink(f"{mnt}/undone")
    name, = (one["name"] for one in json.loads(protofs("snapshot", "list", mnt, "--json").out) if one["undo"])
    contents.undo[name] = {"undone": {"size": len(data), "xxh3": xxh3(data)}}


def is_only_in_intent_log(store):
    """Whether the name LOGGED is in the cells of an open part, and nowhere else in STORE or its bucket."""
    found = []
    for path in filter(os.path.isfile, glob.glob(f"{store}/**", recursive=True) + glob.glob(f"{store}.cloud/**", recursive=True)):
        data = read(path)
        if LOGGED.encode() in data:
            found.append(path.startswith(f"{store}/segments/") and len(data) > PART and PART // 2 <= data.find(LOGGED.encode()) < PART)
    return found == [True]


def kill_with_intent_log(contents):
    """A log of the tree gets its cells after some dozens of small commits."""
    for number in range(200):
        write(f"{contents.mnt}/counter", b"%d" % number, sync=True)
    write(f"{contents.mnt}/{LOGGED}", b"logged\n", sync=True)
    contents.mnt.kill9()
    contents.ordinary["counter"] = {"size": 3, "xxh3": xxh3(b"199")}
    contents.ordinary[LOGGED] = {"size": 7, "xxh3": xxh3(b"logged\n")}


def fill(contents):
    """One of everything that a store can hold."""
    mnt = contents.mnt
    compacted_segment(contents)
    undo_snapshot(contents)
    contents.file("settings", b"colour = red\n")
    contents.file("settings", b"colour = blue\n")
    contents.file("gone", b"x")
    contents.remove("gone")
    contents.file("empty", b"")
    small_files_with_a_past(contents)
    ordinary_files(contents)
    contents.set_root(contents.put(b'{"name": "ada"}', "json"))
    contents.set_root(contents.put(msgpack.packb({"name": "bob"}), "msgpack"))
    contents.put(b"raw")

    # A segment of two parts, with a frame that lies in both.
    space = new_uuid()
    contents.append(space, dull(1, PART - 1000))
    contents.set_root(contents.append(space, dull(2, 2000)))

    removed = new_uuid()
    append(f"{mnt}/space/{removed}", frame(b"nobody needs this"))
    os.unlink(f"{mnt}/space/{removed}")


def evict(contents):
    """Writes until some parts have been evicted."""
    number = 10
    while not stats(contents.mnt)["parts_evicted"]:
        check(number < 30, "no part was evicted")
        contents.put(dull(number, PART - 100_000))
        flush(contents.mnt)
        number += 1


def sync_directory(path):
    fd = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


def flush(mnt):
    write(f"{mnt}/.ctl/flush", b"1", os.O_WRONLY)


@contextlib.contextmanager
def mounted(base, name, *options):
    with Store(init=False, at=f"{base}/{name}") as store:
        layout = ["--layout=standard"] * ("--layout" in protofs("init", "--help").out)  # the oldest versions have only that
        protofs("init", store, "--block-size", BLOCK, "--cloud", f"file://{base}/{name}.cloud", *layout)
        with store.mount("noprotect", *options) as mnt:
            yield mnt


def make_stopped(base):
    """A store that was unmounted, with parts that only its cloud has, a backup and a clone."""
    with mounted(base, "stopped", "upload_interval=50ms", "disk_max=16M", "segment_size=4M") as mnt:
        contents = Contents(mnt)
        fill(contents)
        protofs("config", "set", mnt, "undo=no")  # or its snapshot would expire a week from now
        evict(contents)
        contents.set_root(contents.put(b"the newest root"))
        protofs("prune", mnt, "--keep-roots", "3", "--yes")
        contents.roots = dict(list(contents.roots.items())[-3:])
        flush(mnt)
        protofs("backup", mnt, f"{base}/backup")
        mnt.umount()
        protofs("clone", f"file://{base}/stopped.cloud", f"{base}/clone")
        return contents.expected()


def make_killed(base):
    """A store whose daemon was killed: open parts, an intent log, and bytes that are on their way to the cloud."""
    with mounted(base, "killed", "upload_interval=1h") as mnt:
        contents = Contents(mnt)
        fill(contents)
        flush(mnt)
        contents.set_root(contents.append(new_uuid(), b"durable, and not uploaded yet"))
        contents.file("last", b"written just before the end\n")
        kill_with_intent_log(contents)
        check(is_only_in_intent_log(f"{base}/killed"), "a checkpoint has come before the kill")
        return contents.expected()


def forget_where(base):
    """The archive says file:///srv where this machine had a temporary directory."""
    for name in ("stopped", "killed", "clone"):
        path = f"{base}/{name}/cloud.conf"
        write(path, read(path).replace(base.encode(), b"/srv"))


if __name__ == "__main__":
    guard(600)
    archive = os.path.abspath(sys.argv[1])
    with temporary_dir() as top:
        expected = {"made_by": protofs("version").out.splitlines()[0], "stopped": make_stopped(top),
                    "killed": make_killed(top)}
        forget_where(top)
        write(f"{top}/expected.json", json.dumps(expected, indent=1).encode())
        run(["tar", "--create", "--file", archive, "--use-compress-program", "xz -9e", "--sparse", "--sort=name",
             "--owner=0", "--group=0", "--numeric-owner", "--xattrs", "--xattrs-include=user.*", "-C", top,
             "expected.json", "backup", "clone", "killed", "killed.cloud", "stopped", "stopped.cloud"])
    print(f"{archive}: {os.path.getsize(archive)} bytes")
