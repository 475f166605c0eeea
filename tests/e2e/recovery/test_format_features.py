"""Makes each feature of base/model/format_feature_table.c, and checks its gates against the previous release.

The gates are read from the stored bytes, and compared with what PREVIOUS records of that release. If PROTOFS_PREVIOUS names
its program, as under `./dev upgrade`, that program must also refuse or accept each path as the record predicts.
"""
import collections
import glob
import json
import os
import re
import struct

import pytest

from bare_restore import plaintext
from lib import (CHECKOUT, MIB, Pointer, Store, append, check, check_eq, check_in, flip, frame, new_uuid, protofs, publish, put,
                 random_bytes, read, read_text, remove_tree, run, wait_for, write)

Release = collections.namedtuple("Release", "name bits manifests words protocol")
PREVIOUS = Release("0.8.0", bits=0xb3ff, manifests={1, 2, 4, 5, 6}, words={"portable", "compacted", "structured"}, protocol=7)
PROGRAM = os.environ.get("PROTOFS_PREVIOUS")

SOURCE = f"{CHECKOUT}/base/model/format_feature"
BITS = {name: int(bit) for name, bit in re.findall(r"#define (FEATURE_\w+) \(\(uint64_t\)(\d+)\)", read_text(f"{SOURCE}.h"))}
Row = collections.namedtuple("Row", "name release bit version word marks_tree protocol")


def parse_row(text):
    field = dict(re.findall(r'\.(\w+) = "?([\w. ]+)', text)).get
    return Row(field("name"), field("release"), BITS[field("bit")] if field("bit") else 0, int(field("version", 0)), field("word"),
               field("marks_tree") == "true", int(field("protocol", 0)))


ROWS = [parse_row(text) for text in re.findall(r"^\t\{\n(.*?)^\t\},", read_text(f"{SOURCE}_table.c"), re.M | re.S)]
DATA = b"in every copy\n"


def is_new(row):
    return tuple(map(int, row.release.split("."))) > tuple(map(int, PREVIOUS.name.split(".")))


def nothing(_mnt):
    pass


def parts_of(store):
    return glob.glob(f"{store}/segments/*/*")


def evict(mnt):
    mnt.remount("disk_max=auto")
    write(mnt / "large", random_bytes(MIB), sync=True)
    protofs("flush", mnt)
    protofs("cache", "evict", mnt / "large")


def lose_range(mnt):
    write(mnt / "large", random_bytes(3 * MIB), sync=True)
    mnt.umount()
    store, damaged = mnt.store, f"{mnt.store.base}/damaged"
    protofs("backup", store, damaged)
    flip(max(glob.glob(f"{damaged}/wal/*"), key=os.path.getsize), MIB + 5)
    remove_tree(store.dir)
    remove_tree(f"{store.base}/bucket")
    protofs("restore", damaged, store, "--allow-data-loss", "--cloud", f"file://{store.base}/bucket")
    mnt.start()


def compact(mnt):
    segment, atom = new_uuid(), frame(b"x" * 3000)
    append(mnt / f"space/{segment}", atom * 6)
    publish(mnt, put(mnt, json.dumps([str(Pointer(segment, len(atom)))]).encode(), "json"))
    protofs("gc", mnt, "--atoms", "--compact", "--force")


def commit_often(mnt):
    for number in range(200):
        write(mnt / "counter", b"%d" % number, sync=True)


def publish_root(mnt):
    publish(mnt, put(mnt, DATA))


def publish_head(mnt):
    publish(mnt, put(mnt, json.dumps({"needs_collector": {"transaction_id": "0" * 32, "offset": 7}}).encode(), "json"))


def nest_record(mnt):
    os.mkdir(mnt / "atoms/by-name/directory")
    write(mnt / "atoms/by-name/directory/record", DATA, sync=True)


def take_undo_snapshot(mnt):
    write(mnt / "changed", DATA, sync=True)
    mnt.remount()
    check_in("undo", protofs("snapshot", "list", mnt).out, "the snapshots")


def take_rescue(mnt):
    write(mnt / "deleted", DATA)
    os.unlink(mnt / "deleted")
    protofs("revert", mnt / "deleted")


def drop_undo_snapshot(mnt):
    protofs("config", "set", mnt, "quota=2M")
    take_undo_snapshot(mnt)
    for _ in range(3):
        write(mnt / "atoms/in/record", random_bytes(3 * MIB // 2), sync=True)
        mnt.remount()
        os.unlink(mnt / "atoms/in/record")
        protofs("gc", mnt, "--atoms", "--force")
    wait_for(lambda: any(b"protofs.undo-dropped" in read(part) for part in parts_of(mnt.store)), "the attribute to be stored")


# The name of a row: a function that makes its feature in a mount, and further options of `protofs init`.
MAKERS = {
    "evicted": [evict],
    "tree": [nothing],
    "xattrs": [lambda mnt: os.setxattr(mnt / "file", "user.long", bytes(2000))],
    "runs": [lambda mnt: protofs("gc", mnt, "--all")],
    "compressed": [nothing],
    "encrypted": [nothing, "--encrypt"],
    "lost": [lose_range],
    "portable": [publish_root],
    "compacted": [compact],
    "intent": [commit_often],
    "layout": [lambda mnt: protofs("config", "set", mnt, "layout=files"), "--layout", "standard"],
    "structured": [nest_record],
    "retention stamps": [take_undo_snapshot],
    "rescue snapshots": [take_rescue],
    "dropped undo": [drop_undo_snapshot],
    "claim always": [lambda mnt: protofs("config", "set", mnt, "claim=always")],
    "complete upload": [lambda mnt: write(mnt.store / "cloud.complete", b"")],
    "shared": [lambda mnt: protofs("config", "set", mnt, "writers=any")],
    "references": [publish_head],
}


@pytest.mark.short
def test_each_incompat_bit_has_a_row_and_each_row_a_maker():
    check_eq(len(BITS), read_text(f"{SOURCE}.h").count("#define FEATURE_"), "the number of bits")
    check_eq(sorted(row.bit for row in ROWS if row.bit), sorted(BITS.values()), "the bits of the rows")
    check_eq([row.name for row in ROWS], list(MAKERS), "the names of the rows")
    documented = re.findall(r"^\| incompat (\d+) ", read_text(f"{CHECKOUT}/docs/internals/formats.md"), re.M)
    check_eq(list(map(int, documented)), sorted(BITS.values()), "the bits in formats.md")


def check_path(what, row, has_gate, is_refused, *command):
    """IS_REFUSED is what the stored bytes and PREVIOUS predict. COMMAND takes that path."""
    check_eq(is_refused, bool(has_gate) and is_new(row), f"whether {PREVIOUS.name} refuses {what}")
    if PROGRAM and command:
        done = run([PROGRAM, *command], ok=None)
        check_eq(done.code != 0, is_refused, f"whether {PROGRAM} refuses {what}: {done.err}")


def check_store(row, store):
    bits, = struct.unpack_from("<Q", read(store / "superblock"), 32)
    check_eq(bits & row.bit, row.bit, "the bit in the superblock")
    check_eq(bits & ~sum(BITS.values()), 0, "the bits without a row")
    check_path("the store", row, row.bit, bool(bits & ~PREVIOUS.bits), "status", store)


def check_bucket(row, store, key):
    """A manifest lists only changes, and a reader needs the whole chain. So the highest version counts."""
    manifests = [] if row.name == "encrypted" else glob.glob(f"{store.base}/bucket/roots/" + "[0-9]" * 20)
    version = max((json.loads(plaintext(read(path)))["version"] for path in manifests), default=1)
    check(version >= row.version, f"the manifest has version {version}")
    check_path("the bucket", row, row.version, version not in PREVIOUS.manifests,
               "clone", f"file://{store.base}/bucket", f"{store.base}/clone", *key)


def check_backup(row, what, directory, point):
    words = {text for text in json.loads(read(point).splitlines()[0])["segments"] if not re.fullmatch(r"[-0-9a-f]{36}", text)}
    check(not row.word or row.word in words, f"{what} has the words {words}")
    flags = {"lost": ["--allow-data-loss"], "encrypted": ["--no-encrypt"]}.get(row.name, [])
    check_path(what, row, row.word, bool(words - PREVIOUS.words), "restore", directory, f"{directory}.restored", *flags)


@pytest.mark.parametrize("row", ROWS, ids=lambda row: row.name.replace(" ", "_"))
def test_the_previous_release_meets_the_gates_of(row):
    make, *options = MAKERS[row.name]
    with Store(init=False) as store:
        key = ("--key-file", f"{store.base}/passphrase") if "--encrypt" in options else ()
        write(f"{store.base}/passphrase", b"the passphrase of a test\n", mode=0o600)
        protofs("init", store, "--block-size", "64K", "--cloud", f"file://{store.base}/bucket", *options, *key)
        with store.mount() as mnt:
            write(mnt / "file", DATA, sync=True)
            make(mnt)
            if row.word:
                publish(mnt, put(mnt, DATA))  # without an atom, a file copy has no point file
            protofs("flush", mnt)
            check_bucket(row, store, key)
            protofs("backup", mnt, backup := f"{store.base}/backup")
            check_backup(row, "a backup", backup, f"{backup}/roots/current")
            if row.word:
                run(["cp", "-r", f"{mnt}/.", copy := f"{store.base}/copy"], ok=(0, 1))
                point = max(glob.glob(f"{copy}/.protofs/data/.point-*") or glob.glob(f"{copy}/**/.point-*", recursive=True))
                check_backup(row, "a file copy", copy, point)
            mnt.kill9()  # a clean shutdown would clear the bit of the intent log
        is_marked = any(re.search(rb"protofs\.restore_incomplete[\0\1]" + re.escape(struct.pack("<Q", row.bit)), read(part))
                        for part in parts_of(store) if row.marks_tree)
        check_eq(is_marked, row.marks_tree, "whether the tree is marked")
        check_path("a copied tree", row, row.marks_tree, is_marked and bool(row.bit & ~PREVIOUS.bits))
        check_path("the cluster", row, row.protocol, row.protocol > PREVIOUS.protocol)
        check_store(row, store)
