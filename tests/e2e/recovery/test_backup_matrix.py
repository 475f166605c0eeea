"""Each kind of damage to each kind of backup: `fsck`, `restore`, `export` and `fsck --from` must agree on what is lost."""
import collections
import json
import os
import re
import shutil
from pathlib import Path

import pytest

from backup_lib import forget_checksums
from lib import LONG, MIB, PROTOFS, STRACE, Store, flip, need, protofs, random_bytes, read, refused, run, sample, temporary_dir, write

FILES = {f"f{n}": random_bytes(750_000) for n in range(4)}  # f1 and f2 have bytes in the second MiB of their segment
RECORDS = {f"atoms/in/r{n}": random_bytes(600_000) for n in range(4)}  # r0 and r1 have bytes in the first MiB of theirs
ROOT = "atoms/in/r3"
CONTENTS = FILES | RECORDS


@pytest.fixture(scope="module")
def originals():
    """A directory with the store, and one backup of each kind."""
    with temporary_dir() as base, Store("--cloud", f"file://{base}/bucket", "--block-size", "1M") as store:
        with store.mount("upload_interval=1h") as mnt:
            for name, data in CONTENTS.items():
                write(mnt / name, data, sync=True)
            protofs("root", mnt, "set", os.readlink(mnt / ROOT))
            protofs("flush", mnt)
            protofs("backup", mnt, f"{base}/backup")
            run(["cp", "-r", "--no-preserve=mode", mnt / "wal", f"{base}/log"])
            run(["cp", "-aT", mnt, f"{base}/portable"])
            run(["chmod", "-R", "u+w", f"{base}/portable"])
        forget_checksums(shutil.copytree(f"{base}/backup", f"{base}/old"))
        protofs("restore", f"{base}/backup", f"{base}/store")  # without a bucket, from which a repair would read
        yield Path(base)


@pytest.fixture
def scratch():
    with temporary_dir() as base:
        yield Path(base)


# ---- Places in a copy, and faults ----

def regular_files(top):
    return sorted(path for path in top.rglob("*") if path.is_file() and not path.is_symlink())


def bytes_of(name, offset=400_000):
    """The tree's segments, whose UUIDs are of version 7, also have the deleted drafts of the records."""
    needle = CONTENTS[name][offset:offset + 16]
    return lambda top: [(path, at) for path in regular_files(top) if (at := read(path).find(needle)) >= 0
                        and not (name in RECORDS and re.search(r"-\w{4}-7\w{3}-\w{4}-", str(path)))]


def metadata(top):
    """The tree's segments have UUIDs of version 7, and only that of the files' data is large."""
    return [(path, path.stat().st_size // 2) for path in top.glob("wal/????????-????-7???-????-????????????") if path.stat().st_size < MIB]


def sum_of(name):
    return lambda top: [(f"{path}.sum", 80) for path, _ in bytes_of(name)(top)]  # in the checksum of the second MiB


def newest(pattern):
    return lambda top: [(max(top.glob(pattern)), 20)]


def alter(path, at):
    """Leaves the text well-formed."""
    text = read(path)
    write(path, text[:at] + (b"1" if text[at:at + 1] == b"0" else b"0") + text[at + 1:])


PLACES = {
    "file": bytes_of("f1"),
    "boundary": bytes_of("f2", 100),  # in the page in which f1 ends
    "record": bytes_of("atoms/in/r0"),
    "metadata": metadata,
    "sum": sum_of("f1"),
    "current": newest("roots/current"),
    "spare": newest("roots/spare"),
    "index": newest("**/*.index"),
    "point": newest("**/.point-*"),
    "manifest": newest("roots/0*"),
}
FAULTS = {"flip": flip, "cut": os.truncate, "alter": alter, "remove": lambda path, at: os.unlink(path)}

# A verdict is the first word of fsck's last line. UNVERIFIED files come back, but no repair takes their bytes.
Row = collections.namedtuple("Row", "kinds damage verdict lost unverified", defaults=("", ""))
MATRIX = [
    Row("backup log old bucket portable", "", "clean"),
    Row("backup log old", "flip file", "incomplete", "f1 f2"),
    Row("backup log old", "cut boundary", "incomplete", "f2 f3", "f1 f2"),
    Row("backup old", "remove file", "incomplete", "f0 f1 f2 f3"),
    Row("backup log", "flip record", "incomplete", "r0 r1"),
    Row("log", "remove record", "incomplete", "r0 r1 r2 r3"),
    Row("backup log", "alter sum", "damaged"),
    Row("backup log", "cut sum", "damaged"),
    Row("backup log", "remove sum", "damaged"),
    Row("backup log", "remove sum, flip file", "incomplete", "f0 f1 f2 f3"),
    Row("old", "alter sum", "incomplete", "f1 f2"),
    Row("old", "remove sum", "incomplete", "", "f0 f1 f2 f3"),
    Row("backup", "cut current", "damaged"),
    Row("old", "remove current", "incomplete"),
    Row("backup", "cut spare", "damaged"),
    Row("log", "cut point", "incomplete"),
    Row("bucket", "flip file", "incomplete", "f1"),
    Row("bucket", "remove file", "incomplete", "f1 f2"),
    Row("bucket", "remove record", "incomplete", "r0 r1"),
    Row("bucket", "cut manifest", "incomplete"),
    Row("portable", "flip record", "incomplete", "r0"),
    Row("portable", "cut record", "incomplete", "r0"),
    Row("portable", "remove record", "incomplete", "r0"),
    Row("portable", "flip index", "incomplete", "r2"),
]


def kinds_of(row):
    kinds = row.kinds.split()
    return kinds if LONG or not row.damage else sample(kinds, 1, f"{row.kinds} {row.damage}")


CELLS = [pytest.param(kind, row, id=f"{kind}-{row.damage or 'intact'}", marks=[pytest.mark.short] * (row.damage == "alter sum"))
         for row in MATRIX for kind in kinds_of(row)]


def damaged_copy(original, damage, copy):
    run(["cp", "-a", original, copy])
    for fault, place in (step.split() for step in damage.split(", ") if step):
        found = PLACES[place](copy)
        assert found, f"the copy has no {place}"
        for path, at in found:
            before = os.stat(path)
            FAULTS[fault](path, at)
            if fault != "remove":  # as a bad disk does, it leaves the time
                os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
    return copy


# ---- What the commands say and bring back ----

def named(label, done):
    return set(re.findall(rf"{label} '(?:(?:\.protofs/)?atoms/in/)?([fr]\d)'", done.err))


def exported_in(top):
    views = top / ".protofs" if (top / ".protofs").exists() else top  # only its point file records the layout of a copy
    paths = {name: (views if name in RECORDS else top) / name for name in CONTENTS}
    return {name: read(path) for name, path in paths.items() if path.exists()}


def absent_from(top):
    """What is there must be right."""
    found = exported_in(top)
    assert not [name for name, data in found.items() if data != CONTENTS[name]]
    return {os.path.basename(name) for name in CONTENTS if name not in found}


def unreadable_in(store):
    protofs("export", store, "--to", f"{store}.files", ok=(0, 1))
    return absent_from(Path(f"{store}.files"))


def is_marked_incomplete(where):
    return "restore_incomplete" in protofs("status", where, "--json").out


def lost_by_repair(original, copy, store, names):
    """The store loses the segments of NAMES with their checksums, so only the copy can vouch for their bytes."""
    run(["cp", "-a", original, store])
    for segment in {path.parent.name for name in names for path, _ in bytes_of(name)(store / "segments")}:
        for folder in "segments", "sealed":
            shutil.rmtree(store / folder / segment)
    protofs("fsck", store, "--repair", "--allow-data-loss", "--from", copy, ok=(0, 3))
    return unreadable_in(store)


@pytest.mark.parametrize("kind, row", CELLS)
def test_the_commands_agree(originals, scratch, kind, row):
    copy, new = damaged_copy(originals / kind, row.damage, scratch / "copy"), scratch / "new"
    lost, unverified, incomplete = set(row.lost.split()), set(row.unverified.split()), row.verdict == "incomplete"
    before = {path: path.lstat().st_ctime_ns for path in (copy, *copy.rglob("*"))}

    checked = protofs("fsck", copy, ok=int(row.verdict != "clean"))
    assert checked.out.splitlines()[-1].startswith(row.verdict)
    assert bool(checked.err) == (row.verdict != "clean")
    assert (named("cannot restore", checked), named("unverified:", checked)) == (lost, unverified)

    if incomplete:
        assert named("cannot restore", refused("restore", copy, new, says=["--allow-data-loss"])) == lost
        assert not new.exists()
    restored = protofs("restore", copy, new, "--json", *["--allow-data-loss"] * incomplete)
    assert json.loads(restored.out)["complete"] != incomplete
    assert (named("not restored:", restored), named("unverified:", restored)) == (lost, unverified)
    assert unreadable_in(new) == lost
    assert is_marked_incomplete(new) == incomplete

    exported = protofs("export", copy, "--to", scratch / "files", ok=int(incomplete))
    assert (named("cannot export", exported), named("unverified:", exported) - lost) == (lost, unverified - lost)
    assert absent_from(scratch / "files") == lost

    if kind != "bucket":  # a store reads only its own
        names = [ROOT] if kind == "portable" else [ROOT, "f1"]  # such a copy has no segments of files
        assert lost_by_repair(originals / "store", copy, scratch / "repaired", names) == lost | unverified
    assert {path: path.lstat().st_ctime_ns for path in (copy, *copy.rglob("*"))} == before


@pytest.mark.parametrize("damage", ["remove index", "remove point", "cut point"])
def test_the_files_of_records_outlast_what_gives_them_their_pointers(originals, scratch, damage):
    copy, new = damaged_copy(originals / "portable", damage, scratch / "copy"), scratch / "new"
    assert protofs("fsck", copy, ok=1).out.splitlines()[-1].startswith("incomplete")
    refused("restore", copy, new, says=["--allow-data-loss"])
    assert named("with a new pointer:", protofs("restore", copy, new, "--allow-data-loss")) == set(map(os.path.basename, RECORDS))
    assert unreadable_in(new) == set() and is_marked_incomplete(new)


@pytest.mark.parametrize("fault", ["flip", "cut"])
def test_the_commands_agree_on_damaged_metadata(originals, scratch, fault):
    copy = damaged_copy(originals / "backup", f"{fault} metadata", scratch / "copy")
    assert not json.loads(protofs("fsck", copy, "--json", ok=1).out)["complete"]
    assert not json.loads(protofs("restore", copy, scratch / "new", "--allow-data-loss", "--json").out)["complete"]
    protofs("export", copy, "--to", scratch / "files", ok=1)
    protofs("export", scratch / "new", "--to", scratch / "restored")
    exported, restored = exported_in(scratch / "files"), exported_in(scratch / "restored")
    assert exported == restored != CONTENTS
    assert all(CONTENTS[name].startswith(data) for name, data in restored.items())  # the log may end before a file was written


@pytest.mark.parametrize("target, whole", [
    ("../file", True), ("../atoms/in", True), ("../.protofs/snap/monday", True), ("atoms/in/r0", True), ("/other/atoms/in/r0", True),
    ("../atoms/in/r0", False), ("../.protofs/data/records/r0", False), ("../roots/current", False)])
def test_a_copy_needs_no_records_unless_it_links_to_one(scratch, target, whole):
    copy = scratch / "copy"
    (copy / "dir").mkdir(parents=True)
    write(copy / "file", b"data")
    os.symlink(target, copy / "dir/link")
    for command, *rest in ["restore", scratch / "new"], ["export", "--to", scratch / "files"], ["fsck"]:
        done = protofs(command, copy, *rest, ok=int(not whole or command == "fsck"))  # any directory looks like this one
        assert ("'dir/link'" in done.err) != whole
    assert "not checked: whether the original had records" in done.out and "clean" not in done.out
    assert read(scratch / "files/file") == b"data"


@pytest.mark.parametrize("trace", [".protofs", "roots/spare", "mnt/.protofs", "store/protofs.conf"])
def test_a_part_or_the_parent_of_a_backup_does_not_pass_for_files(scratch, trace):
    path = scratch / "copy" / trace
    path.parent.mkdir(parents=True)
    (path.mkdir if path.name == ".protofs" else path.touch)()
    write(scratch / "copy/f0", FILES["f0"])
    refused("fsck", scratch / "copy", says=[f"'{trace}'"])
    assert "incomplete" in protofs("restore", scratch / "copy", scratch / "new", "--allow-data-loss").out
    assert "f0" not in unreadable_in(scratch / "new")


def test_a_loss_degrades_health_until_it_is_accepted(originals, scratch):
    copy = damaged_copy(originals / "backup", "flip file", scratch / "copy")
    with Store(init=False) as store:
        assert "`protofs fsck`" in protofs("restore", "-q", copy, store.dir, "--allow-data-loss").out
        with store.mount() as mnt:
            assert "degraded" in protofs("status", mnt).out
            assert read(mnt / ".ctl/allow-data-loss").startswith(b"restore: ")
            refused("gc", mnt, "--atoms", says=["partly restored"])
            write(mnt / ".protofs/.ctl/allow-data-loss", b"restore\n")
            assert not is_marked_incomplete(mnt)
            mnt.kill9()
            mnt.start()
            assert not is_marked_incomplete(mnt)


def test_a_lost_record_is_named_in_the_store_and_its_copies(originals, scratch):
    record = "atoms/in/r0"
    copy = damaged_copy(originals / "portable", "flip record", scratch / "copy")
    with Store(init=False) as store:
        protofs("restore", copy, store.dir, "--allow-data-loss")
        with store.mount() as mnt:
            assert re.findall(rb"lost: 'atoms/in/(.*)'", read(mnt / ".ctl/lost")) == [b"r0"]
            run(["cp", "-aT", mnt, scratch / "early"], ok=1)
            write(mnt / ".ctl/allow-data-loss", b"restore")
            run(["cp", "-aT", mnt, scratch / "later"])
        assert f"lost: '{record}'" in protofs("status", "-v", store.dir).out
        repair = store.fsck("--deep", "--repair", "--from", originals / "portable")
    assert named("lost earlier:", repair) == {"r0"} and "protofs export" in repair.err
    refused("restore", scratch / "early", scratch / "new", says=["--allow-data-loss"])
    assert named("already lost in the original:", protofs("fsck", scratch / "later")) == {"r0"}
    protofs("export", scratch / "later", ROOT, "--to", scratch / "files")
    assert read(scratch / "files" / ROOT) == RECORDS[ROOT]


def test_a_repair_names_the_record_that_it_gives_up(originals, scratch):
    store = damaged_copy(originals / "store", "flip record", scratch / "store")
    assert named("damaged:", protofs("fsck", store, "--deep", ok=1)) == {"r0"}
    assert named("data loss:", protofs("fsck", store, "--deep", "--repair", "--allow-data-loss", ok=3)) == {"r0"}


def test_atoms_outlive_all_metadata(originals, scratch):
    copy = damaged_copy(originals / "backup", "", scratch / "copy")
    (atoms, _), = bytes_of(ROOT)(copy)
    for path in (copy / "wal").iterdir():
        if path.stem != atoms.name:
            path.unlink()
    assert protofs("fsck", copy, ok=1).out.splitlines()[-1].startswith("incomplete")
    refused("restore", copy, scratch / "new", says=["--allow-data-loss"])
    assert json.loads(protofs("restore", copy, scratch / "new", "--allow-data-loss", "--json").out)["root"]
    assert protofs("cat", scratch / "new", f"{atoms.name}/0", text=False).out == RECORDS["atoms/in/r0"]


def test_files_beside_space_are_not_dropped_silently(originals, scratch):
    protofs("export", originals / "backup", ".protofs/space", "f0", "--to", scratch / "copy")
    os.rename(scratch / "copy/.protofs/space", scratch / "copy/space")  # as the standard layout exports it
    os.rmdir(scratch / "copy/.protofs")
    done = protofs("restore", scratch / "copy", scratch / "new", "--allow-data-loss")
    assert "such as 'f0', are left out" in done.err
    assert done.out.startswith("1 segment, ")


def test_a_root_is_not_dropped_silently(originals, scratch):
    assert "whether the original had a root" in protofs("fsck", originals / "backup/wal").out
    assert "holds no root" in protofs("restore", originals / "backup/wal", scratch / "new").err


def test_an_archive_must_be_unpacked(scratch):
    write(scratch / "copy.tar", bytes(1024))
    for command, *rest in ["fsck"], ["restore", scratch / "new"], ["export", "--to", scratch / "files"]:
        refused(command, scratch / "copy.tar", *rest, says=["unpack it first"])


# ---- fsck alone ----

def test_fsck_says_what_it_cannot_vouch_for(originals, scratch):
    assert "not checked" not in protofs("fsck", originals / "log").out
    assert "not checked: ordinary files" in protofs("fsck", originals / "portable").out
    copy = damaged_copy(originals / "log", "remove point", scratch / "copy")
    assert "not checked: whether segments are missing" in protofs("fsck", copy).out
    (sums, _), = sum_of("f1")(copy)
    write(sums, b"".join(read(sums).splitlines(keepends=True)[:2]))  # as if the segment had grown after this was copied
    done = protofs("fsck", copy, "--json")
    assert json.loads(done.out)["bytes_unverified"] == os.path.getsize(sums.removesuffix(".sum")) - 2 * MIB
    assert named("unverified:", done) == {"f2", "f3"}


def test_a_wrong_length_in_the_point_is_noticed(originals, scratch):
    copy = damaged_copy(originals / "log", "", scratch / "copy")
    (segment, _), (path, _) = bytes_of(ROOT)(copy) + PLACES["point"](copy)
    point = json.loads(read(path))
    point["lengths"][point["segments"].index(segment.name)] -= 1
    write(path, json.dumps(point).encode())
    assert "does not match the recovery point" in protofs("fsck", copy, ok=1).err


def test_an_intact_backup_is_read_once(originals, scratch):
    need("strace")
    (segment, _), = bytes_of("f1")(originals / "backup")
    run([*STRACE, "-o", scratch / "calls", "-P", segment, "-e", "trace=read,pread64",
         PROTOFS, "restore", originals / "backup", scratch / "new"])
    assert sum(map(int, re.findall(rb"= (\d+)$", read(scratch / "calls"), re.M))) == segment.stat().st_size


@pytest.mark.short
def test_fsck_tells_stores_from_backups(originals, scratch):
    (scratch / "lost+found").mkdir()
    refused("fsck", scratch, says=["not a store or a backup"])
    write(scratch / "file", b"data")
    refused("fsck", originals / "store", "--repair", "--from", scratch, says=["no segment"])
    refused("fsck", originals / "backup", "--repair", says=["backup --verify"])
    refused("fsck", originals / "backup", "--at", "2 days ago", says=["earliest"])
    refused("fsck", originals / "store", "--at", "2 days ago", code=2, says=["only to a backup"])
    assert json.loads(protofs("fsck", f"file://{originals}/bucket", "--json").out)["complete"]
