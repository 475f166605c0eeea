"""What tests of a store whose bucket is a directory share."""
import contextlib
import json
import os
import re
import subprocess

from bare_restore import plaintext
from cloud_lib import BLOCK, cloud_of, flush, set_root, settle, wal
from lib import Store, append, check, check_eq, fail, flip, frame, new_uuid, protofs, put, random_bytes, read, skip, wait_for, write

JOURNAL_FAULTS = {"missing": os.unlink, "empty": lambda path: os.truncate(path, 0), "corrupt": lambda path: flip(path, 3)}


class Cloud:
    """The directory of a bucket, and what protofs makes of it."""

    def __init__(self, base):
        self.dir = os.path.join(base, "bucket")
        self.url = f"file://{self.dir}"

    def keys(self):
        found = []
        for folder, _, names in os.walk(self.dir):
            found += [os.path.relpath(os.path.join(folder, n), self.dir) for n in names]
        return sorted(k for k in found if not os.path.basename(k).startswith("."))

    def manifests(self):
        return [k for k in self.keys() if k.startswith("roots/")]

    def manifest(self, key=None):
        """The newest one, unless KEY names another."""
        return json.loads(plaintext(read(os.path.join(self.dir, key or self.manifests()[-1]))))

    def segments(self):
        wal = os.path.join(self.dir, "wal")
        return sorted(os.listdir(wal)) if os.path.isdir(wal) else []

    def objects(self, segment):
        """Pairs of name and bytes, in order. The uploader may delete a superfluous delta meanwhile: then it begins again."""
        folder = os.path.join(self.dir, "wal", segment)
        for _ in range(100):
            names = sorted(os.listdir(folder))
            with contextlib.suppress(FileNotFoundError):
                return [(name, plaintext(read(os.path.join(folder, name)))) for name in names]
        fail(f"the objects of {segment} keep vanishing")

    def assemble(self, segment):
        """The bytes of a segment as a bare script would: blocks, then deltas, put at their offsets."""
        out = bytearray()
        for name, data in self.objects(segment):
            match = re.fullmatch(r"(\d{20})(?:\+(\d{10})-(\d{10}))?", name)
            check(match, f"{name} is no block and no delta")
            position, start = int(match[1]), int(match[2] or 0)
            if match[3]:
                check_eq(len(data), int(match[3]) - start, f"the size of {name}")
            at = position + start
            check(at <= len(out), f"{segment} has a gap at byte {len(out)}, before {name}")
            overlap = out[at:at + len(data)]
            check_eq(bytes(overlap), data[:len(overlap)], f"what {name} says again")
            out[at:] = data if at + len(data) >= len(out) else data + out[at + len(data):]
        return bytes(out)


@contextlib.contextmanager
def clouded(*init, block="64K"):
    """A store with a file:// remote next to it."""
    with Store(init=False) as store:
        store.cloud = Cloud(store.base)
        protofs("init", store.dir, "--block-size", block, "--cloud", store.cloud.url, "--upload-interval", "100ms",
                *init)
        yield store


def put_json(mnt, value):
    return put(mnt, json.dumps(value).encode(), "json")


def check_bucket(mnt, cloud, after_rival=False):
    """All that is in the mount is in the bucket, byte for byte. A rival may have put one more delta before it met the fence."""
    flush(mnt)
    for segment, data in wal(mnt).items():
        if data:
            check_eq(cloud.assemble(segment)[:len(data) if after_rival else None], data, f"segment {segment} in the bucket")


def durable(path):
    text = os.getxattr(path, "user.protofs.durable").decode()
    return {k: int(v) for k, v in (item.split("=") for item in text.split())}


def make_dir(store, name):
    path = os.path.join(store.base, name)
    os.mkdir(path)
    return path


@contextlib.contextmanager
def cloned(store, *flags):
    with Store(base=store.base, init=False) as other:
        protofs("clone", store.cloud.url, other.dir, *flags)
        yield other


def fill(mnt):
    """Some of everything; returns the segments as they are then, all of it in the cloud."""
    for n in (10, BLOCK, 5 * BLOCK + 3):
        pointer = put(mnt, random_bytes(n))
    append(mnt / f"space/{new_uuid()}", frame(random_bytes(3 * BLOCK)))
    write(mnt / "space/notes", b"a small file", sync=True)
    set_root(mnt, pointer)
    settle(mnt)
    return wal(mnt), pointer


def uploaded_tail(store, mnt, frames=5):
    """A client segment of FRAMES commits, fully uploaded; the daemon is then killed. Returns its name and bytes."""
    name = new_uuid()
    for i in range(frames):
        append(mnt / f"space/{name}", frame(bytes([65 + i]) * 8000), sync=True)
        flush(mnt)
    data = store.cloud.assemble(name)
    check_eq(len(data), frames * 8009, "bytes in the bucket")
    wait_for(lambda: cloud_of(mnt)["state"] == "idle", "the end of the upload")
    mnt.kill9()
    return name, data


def tear(store, name, at, part=0):
    """Simulates a disk that lost a write which it had acknowledged."""
    with open(store / f"segments/{name}/{part:020}", "r+b") as file:
        file.seek(at)
        file.write(b"\xff\xff\xff\xff")


@contextlib.contextmanager
def small_filesystem(path, size):
    """A filesystem of so many bytes at PATH."""
    os.makedirs(path, exist_ok=True)
    done = subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", path], capture_output=True,
                          text=True, check=False)
    if done.returncode != 0:
        skip(f"needs root for a tmpfs: {done.stderr.strip()}")
    try:
        yield
    finally:
        subprocess.run(["umount", "-l", path], capture_output=True, check=False)


@contextlib.contextmanager
def hidden(path):
    os.rename(path, f"{path}.hidden")
    yield
    os.rename(f"{path}.hidden", path)
