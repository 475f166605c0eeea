"""
A byte that flips anywhere in a store is detected and named, or harmless; wrong bytes are never read as right.

FLIPS=N sets how many bytes are flipped in each kind of store: 20, or 60 with PROTOFS_TEST_LONG.
"""
import contextlib
import errno
import json
import os
import re
import shutil

import pytest

from file_bucket import clouded
from lib import (LONG, Failure, MountFailed, Pointer, Store, append, check, check_eq, check_errno, check_hole, check_in, errors_text,
                 fail, flip, frame, is_read_only, new_uuid, parse_frames, protofs, publish, put, random_bytes, read, rng, run, stats,
                 temporary_dir, write)

GEOMETRY = ("--block-size", "64K")
FLIPS = int(os.environ.get("FLIPS") or (60 if LONG else 20))


class Truth:
    """A store's expected content, to compare with what it shows after damage."""

    def __init__(self, mnt):
        self.segments = {}
        self.order = []
        for n in range(2):
            name = new_uuid()
            data = b"".join(frame(random_bytes(rng.randrange(1, 60_000)), n % 3) for _ in range(90))
            # In several commits, so that the table has entries to lose.
            for at in range(0, len(data), 400_000):
                append(mnt / f"space/{name}", data[at:at + 400_000])
            self.segments[name] = data
            self.order.append(name)
        self.roots = []
        for n in range(12):
            name = self.order[n % 2]
            at = parse_frames(self.segments[name])[0][n * 5].offset
            publish(mnt, Pointer(name, at))
            self.roots.append(Pointer(name, at))
        # The last frames too: a root is a witness for everything below it.
        for name in self.order:
            last = Pointer(name, parse_frames(self.segments[name])[0][-1].offset)
            publish(mnt, last)
            self.roots.append(last)
        write(mnt / "space/small", b"a small file", sync=True)
        self.own = put(mnt, b"an atom of our own")

    def compare(self, mnt):
        """Everything readable must be correct. Returns what was unavailable: [(thing, why)]. A thing that is missing without an
        error counts too, so that the caller can insist on a message."""
        lost = []
        for name, data in self.segments.items():
            lost += self.compare_file(mnt / f"wal/{name}", data, f"segment {name}")
        lost += self.compare_file(mnt / f"atoms/{self.own}", b"an atom of our own", "own atom")
        lost += self.compare_file(mnt / "space/small", b"a small file", "small file")
        for seq, pointer in enumerate(self.roots, 1):
            try:
                got = Pointer.of_json(read(mnt / f"roots/{seq}"))
            except OSError as error:
                lost.append((f"root {seq}", errno.errorcode[error.errno]))
                continue
            check_eq(got, pointer, f"roots/{seq}")
        return lost

    def may_be_torn(self, lost):
        """Whether only the newest commit of a crashed store was lost. Nothing later confirms it, so a flip looks like a torn tail."""
        newest = {"own atom", "small file", f"root {len(self.roots)}"}
        return all(what.split(" at ")[0].split(" from ")[0] in newest for what, _ in lost)

    @staticmethod
    def compare_file(path, want, what):
        """Page by page: one bad page hides no other."""
        try:
            fd = os.open(path, os.O_RDONLY)
        except OSError as error:
            return [(what, errno.errorcode[error.errno])]
        lost, at = [], 0
        try:
            while at < len(want):
                try:
                    got = os.pread(fd, 65536, at)
                except OSError as error:
                    lost.append((f"{what} at {at}", errno.errorcode[error.errno]))
                    at += 65536
                    continue
                if not got:
                    lost.append((f"{what} from {at} on", "it ends there"))
                    break
                check_eq(got, want[at:at + len(got)], f"bytes of the {what} at {at}: WRONG BYTES WERE READ")
                at += len(got)
        finally:
            os.close(fd)
        return lost


def files_of(store):
    """Every file of the store that is ever read."""
    found = []
    for folder, _, names in os.walk(store.dir):
        for name in names:
            path = os.path.join(folder, name)
            if name not in ("lock", "protofs.conf") and os.path.getsize(path):
                found.append(path)
    return sorted(found)


def interesting(path):
    """Offsets at which this file has something: never a byte of an unwritten tail only."""
    size = os.path.getsize(path)
    data = read(path)
    used = len(data.rstrip(b"\0"))
    spots = {0, 7, 8, used // 2, max(0, used - 1), rng.randrange(max(1, used)), min(size - 1, 4096)}
    return sorted(s for s in spots if s < size)


@contextlib.contextmanager
def flipped(path, offset):
    flip(path, offset)
    try:
        yield
    finally:
        flip(path, offset)


def try_flip(store, truth, path, offset, crashed):
    """Flips one byte and checks what fsck and the mount report. Returns a label for the summary."""
    what = f"{os.path.relpath(path, store.dir)} byte {offset}"
    # Work on a copy: a mount may write (recovery, a clean stop), and the flip must be the only difference.
    with temporary_dir() as base:
        copy = f"{base}/store"
        run(["cp", "-a", "--sparse=always", store.dir, copy])
        flip(os.path.join(copy, os.path.relpath(path, store.dir)), offset)
        fsck = protofs("fsck", copy, "--deep", ok=(0, 1))
        with Store(init=False, at=copy) as other:
            mnt = other.mount()
            try:
                mnt.start()
            except MountFailed as failed:
                check(fsck.code == 1, f"{what}: the mount is refused, but fsck found nothing: {failed.output}")
                check(failed.output.strip(), f"{what}: the mount is refused without a message")
                return "refused"
            try:
                lost = truth.compare(mnt)
                said = mnt.complaints() + errors_text(mnt)
                read_only = is_read_only(mnt)
            except Failure as failure:
                fail(f"{what}: {failure}")
            finally:
                mnt.abandon()
    if lost and crashed and fsck.code == 0 and truth.may_be_torn(lost):
        return "torn tail"
    if lost:
        check(fsck.code == 1, f"{what}: lost {lost[:3]}, but fsck found nothing")
        name = next((n for n in truth.segments if n in what), None)
        silent = said + fsck.err
        check(silent.strip(), f"{what}: lost {lost[:3]} silently")
        if name:
            check(name in silent or any(n in silent for n in truth.segments),
                  f"{what}: lost {lost[:3]}; no message names the segment:\n{silent}")
        check(re.search(r"\d", fsck.err + fsck.out), f"{what}: fsck names no offset: {fsck.err}")
        return "named" if not read_only else "named, read-only"
    return "reported, nothing lost" if fsck.code == 1 else "harmless"


def sweep(store, truth, crashed):
    summary = {}
    places = [(path, spot) for path in files_of(store) for spot in interesting(path)]
    rng.shuffle(places)
    for path, offset in places[:FLIPS]:
        outcome = try_flip(store, truth, path, offset, crashed)
        kind = os.path.relpath(path, store.dir).split("/")[0] + os.path.splitext(path)[1]
        summary.setdefault(kind, {}).setdefault(outcome, []).append(offset)
    for kind, outcomes in sorted(summary.items()):
        print(f"      {kind}: {', '.join(f'{len(v)} {k}' for k, v in sorted(outcomes.items()))}")
    return summary


def test_a_flip_anywhere_after_a_clean_stop():
    with Store(*GEOMETRY) as store, store.mount() as mnt:
        truth = Truth(mnt)
        mnt.umount()
        sweep(store, truth, crashed=False)


def test_a_flip_anywhere_after_a_crash():
    with Store(*GEOMETRY) as store, store.mount() as mnt:
        truth = Truth(mnt)
        mnt.kill9()
        sweep(store, truth, crashed=True)


def test_a_flip_in_the_data_of_a_sealed_part_is_named():
    with Store(*GEOMETRY) as store, store.mount() as mnt:
        truth = Truth(mnt)
        mnt.umount()
        name = truth.order[0]
        part = store.parts(name)[0]
        for offset in (0, 70_000, os.path.getsize(part) - 1):
            with flipped(part, offset):
                page = offset // 65536 * 65536
                fsck = store.fsck("--deep", ok=1)
                check_in(name, fsck.err + fsck.out, "fsck names the segment")
                mnt.start()
                lost = truth.compare(mnt)
                check_eq([why for _, why in lost], ["EIO"], f"what is lost: {lost}")
                check_in(name, errors_text(mnt), ".ctl/errors names the segment")
                numbers = [int(n) for n in re.findall(r"\d+", errors_text(mnt).replace(name, ""))]
                check(any(page <= n <= offset for n in numbers), f".ctl/errors names the offset: {errors_text(mnt)}")
                scrub = protofs("scrub", mnt, ok=1)
                check_in(name, scrub.err + scrub.out, "scrub names the segment")
                mnt.umount(code=None)
        store.fsck("--deep")


@pytest.mark.short
def test_damaged_bytes_of_a_sealed_part_are_repaired_from_a_backup():
    with Store(*GEOMETRY) as store, store.mount() as mnt:
        truth = Truth(mnt)
        backup = os.path.join(store.base, "backup")
        protofs("backup", mnt, backup, ok=0)
        mnt.umount()
        name = truth.order[0]
        part = store.parts(name)[0]
        for offset in (0, 70_000, os.path.getsize(part) - 1):
            flip(part, offset)
        flip(f"{backup}/wal/{name}", 100)
        told = store.fsck("--deep", ok=1)
        check_in("--from DIR", told.err, "fsck says what to do")
        told = store.fsck("--repair", "--from", backup, ok=1)
        check_in("bytes 0 to 65536 do not match", told.err, "what is damaged in the backup, too")
        check_in("2 mended", told.out, "what is not")
        flip(f"{backup}/wal/{name}", 100)
        store.fsck("--repair", "--from", backup)
        store.fsck("--deep")
        mnt.start()
        check_eq(truth.compare(mnt), [], "what is lost")
        mnt.umount()
        check_in("no such file", store.fsck("--repair", "--from", backup + "2", ok=1).err.lower(), "a backup that is not there")
        store.fsck("--from", backup, ok=2)


def test_what_is_gone_is_taken_from_a_backup():
    """Parts that are missing or short, a whole segment, the end of a killed one: nothing is cut, and no root moves."""
    def gone(store, name):
        shutil.rmtree(store / f"segments/{name}")
        shutil.rmtree(store / f"sealed/{name}", ignore_errors=True)

    def short(store, name):
        part = store.parts(name)[0]
        os.truncate(part, os.path.getsize(part) // 2)

    for harm, killed, has_checksums in (gone, False, False), (short, False, True), (short, True, False):
        with Store(*GEOMETRY) as store, store.mount() as mnt:
            truth = Truth(mnt)
            name = truth.order[0]
            publish(mnt, Pointer(name, 0))
            root = read(mnt / "roots/current")
            backup = os.path.join(store.base, "backup")
            protofs("backup", mnt, backup)
            mnt.kill9() if killed else mnt.umount()
            harm(store, name)
            done = store.fsck("--repair", "--from", backup, ok=0 if has_checksums else 1)
            if not has_checksums:
                done = store.fsck("--repair", "--from", backup, "--allow-data-loss", ok=3)
            check_in("restored from", done.err, "fsck")
            check(not os.path.exists(store / "lost+found"), "something was cut")
            store.fsck("--deep")
            mnt.start()
            check_eq(truth.compare(mnt), [], "what is lost")
            check_eq(read(mnt / "roots/current"), root, "the root")
            append(mnt / f"space/{name}", frame(b"it goes on"))
            mnt.umount()


SMALL = b"a small file " * 3000


def damaged_space(store, mnt, which):
    """Writes auxiliary files, then corrupts the log (0) or the data (-1) that holds them. Returns its name."""
    write(mnt / "space/small", SMALL, sync=True)
    for name in "one", "two", "three":
        write(mnt / f"space/{name}", random_bytes(70_000), sync=True)
    mnt.kill9()  # so there is no checkpoint, and only the log has the metadata
    mnt.start()
    mnt.umount()
    part = sorted((p for p in files_of(store) if "/segments/" in p and os.path.getsize(p) > len(SMALL)), key=os.path.getsize)[which]
    flip(part, 20_000)
    mnt.start()
    return os.path.basename(os.path.dirname(part))


@pytest.mark.short
def test_a_file_of_space_whose_names_are_damaged_is_an_error():
    """It is not taken for one that never was."""
    with Store(*GEOMETRY, "--undo=no") as store, store.mount() as mnt:  # after a snapshot, the unmount would checkpoint
        atom = put(mnt, b"roots can be published meanwhile")
        name = damaged_space(store, mnt, 0)
        check_in(name, errors_text(mnt), ".ctl/errors names the segment")
        check_errno(errno.EIO, "opening a file that may have been there", read, mnt / "space/small")
        check_errno((errno.EIO, errno.EROFS), "creating it again", write, mnt / "space/small", b"as if it had never been")
        check_errno(errno.EIO, "a listing that would lack it", os.listdir, mnt / "space")
        publish(mnt, atom)


@pytest.mark.short
def test_a_file_that_cannot_be_read_keeps_no_root_from_going_out():
    with Store(*GEOMETRY) as store, store.mount() as mnt:
        damaged_space(store, mnt, -1)
        check_errno(errno.EIO, "reading it", read, mnt / "space/one")
        check_eq(read(mnt / "space/small"), SMALL, "a file whose bytes are elsewhere")
        os.chmod(mnt / "space/one", 0o600)
        publish(mnt, put(mnt, b"a root after that"))


def test_damage_before_the_end_of_an_open_part_is_no_torn_tail():
    with Store(*GEOMETRY) as store, store.mount() as mnt:
        name = new_uuid()
        data = b""
        for _ in range(20):
            piece = frame(random_bytes(8000))
            append(mnt / f"space/{name}", piece)
            data += piece
        mnt.kill9()
        flip(store.parts(name)[-1], 50_000)
        before = {p: read(p) for p in files_of(store)}
        fsck = store.fsck("--deep", ok=1)
        check_in(name, fsck.err + fsck.out, "fsck names the segment")
        check_eq({p: read(p) for p in files_of(store)}, before, "fsck without --repair changed the store")
        mnt.start()
        said = mnt.output() + errors_text(mnt)
        check_in(name, said, "the mount names the segment")
        check_errno((errno.EROFS, errno.EIO), "a write to a damaged store", append, mnt / f"space/{new_uuid()}",
                    frame(b"x"))
        # A shell ignores errors of close(2), so the open must fail.
        check_errno(errno.EROFS, "a new record", os.open, mnt / "atoms/in/new", os.O_WRONLY | os.O_CREAT, 0o644)
        lost = Truth.compare_file(mnt / f"wal/{name}", data, "segment")
        check(lost, "the flipped byte went unnoticed")
        mnt.umount(code=None)
        # Repair keeps a copy of what it gives up.
        store.fsck("--repair", ok=3)
        store.fsck("--deep")
        check(os.path.isdir(store / "lost+found") and os.listdir(store / "lost+found"),
              "nothing was kept in lost+found/")
        mnt.start()
        check_hole(mnt / f"space/{name}", data, 6 * 8009, 7 * 8009)
        append(mnt / f"space/{new_uuid()}", frame(b"writable again"))
        mnt.umount()


@pytest.mark.parametrize("fault", ["flip", "flip beside a bucket", "cut"])
def test_damaged_file_data_after_a_crash_hides_no_later_file(fault):
    with clouded() if "bucket" in fault else Store(*GEOMETRY) as store, store.mount() as mnt:
        files = {f"file{n}": random_bytes(200_000) for n in range(5)} | {"note": b"in the log"}
        for name, content in files.items():
            write(mnt / name, content, sync=True)
        if "bucket" in fault:
            protofs("flush", mnt)
        mnt.kill9()
        wanted = files["file2"][100_000:][:32]
        part, = (path for path in files_of(store) if "/segments/" in path and wanted in read(path))
        (os.truncate if fault == "cut" else flip)(part, read(part).index(wanted))
        failing = {"flip": ["file2"], "cut": [f"file{n}" for n in range(5)]}.get(fault, [])
        mnt.start()
        check(is_read_only(mnt), "the damaged store is writable")
        for name, content in files.items():
            if name in failing:
                check_errno(errno.EIO, name, read, mnt / name)
            else:
                check(read(mnt / name) == content, f"{name} differs")
        if fault == "flip":
            check_eq(re.findall(r"'(file\d)'", read(mnt / ".ctl/lost").decode()), failing, ".ctl/lost")
        elif fault == "cut":
            check_in("reading some files fails", read(mnt / ".ctl/lost").decode(), ".ctl/lost")
        mnt.umount(code=None)


def test_a_torn_tail_is_dropped_silently():
    with Store(*GEOMETRY) as store, store.mount() as mnt:
        name = new_uuid()
        pieces = [frame(random_bytes(8000)) for _ in range(10)]
        for piece in pieces:
            append(mnt / f"space/{name}", piece)
        mnt.kill9()
        part = store.parts(name)[-1]
        flip(part, 9 * 8009 + 5000)  # of the last commit alone: as if it had never been finished
        check_in("or corrupt", store.fsck().out, "what fsck says of it")
        mnt.start()
        check_eq(read(mnt / f"wal/{name}"), b"".join(pieces[:9]), "the segment without its torn tail")
        append(mnt / f"space/{name}", pieces[9])
        mnt.umount()
        store.fsck("--deep")
        mnt.start()
        check_eq(read(mnt / f"wal/{name}"), b"".join(pieces), "the segment after further appends")


def test_a_torn_tail_below_a_root_is_damage():
    """A root is a witness: bytes that it needs cannot be an unfinished commit."""
    with Store(*GEOMETRY) as store, store.mount() as mnt:
        name = new_uuid()
        pieces = [frame(random_bytes(8000)) for _ in range(10)]
        for piece in pieces:
            append(mnt / f"space/{name}", piece)
        publish(mnt, Pointer(name, 9 * 8009))
        publish(mnt, Pointer(name, 0))
        mnt.kill9()
        flip(store.parts(name)[-1], 9 * 8009 + 5000)
        fsck = store.fsck(ok=1)
        check_in(name, fsck.err + fsck.out, "fsck names the segment")
        mnt.start()
        check_in(name, mnt.output() + errors_text(mnt), "the mount names the segment")
        check_errno((errno.EROFS, errno.EIO), "a write to a damaged store", append, mnt / f"space/{new_uuid()}",
                    frame(b"x"))
        mnt.umount(code=None)


def test_repair_goes_back_to_the_newest_whole_root():
    """Data that a root needs is lost: the newest intact root is published again, and the store is writable."""
    for torn in (False, True):
        with Store(*GEOMETRY) as store, store.mount() as mnt:
            name = new_uuid()
            pieces = [frame(random_bytes(8000)) for _ in range(10)]
            for n, piece in enumerate(pieces):
                append(mnt / f"space/{name}", piece)
                publish(mnt, Pointer(name, n * 8009))
            mnt.kill9()
            lost_from = 9 if torn else 5
            flip(store.parts(name)[-1], lost_from * 8009 + 5000)
            store.fsck(ok=1)
            mnt.start()
            check(is_read_only(mnt), "a store that lost what a root needs is writable")
            mnt.umount(code=None)
            done = store.fsck("--repair", ok=3)
            store.fsck("--deep")
            check(os.listdir(store / "lost+found"), "nothing was kept in lost+found/")
            mnt.start()
            check(not is_read_only(mnt), f"read-only after the repair: {stats(mnt)}\n{done.err}")
            check_hole(mnt / f"space/{name}", b"".join(pieces), lost_from * 8009, (lost_from + 1) * 8009)
            root = json.loads(read(mnt / "roots/current"))
            seq, offset = (11, 8 * 8009) if torn else (10, 9 * 8009)
            check_eq((root["seq"], root["offset"]), (seq, offset), "roots/current")
            check_eq(Pointer.of_json(read(mnt / "space/space_root")).offset, offset, "space_root")
            append(mnt / f"space/{name}", pieces[lost_from])
            publish(mnt, Pointer(name, 10 * 8009))
            mnt.kill9()
            mnt.start()
            check(not is_read_only(mnt), "read-only after the next crash")
            check_eq(json.loads(read(mnt / "roots/current"))["seq"], seq + 1, "roots/current")
            mnt.umount()
            store.fsck("--deep")


def test_one_copy_of_a_table_is_enough():
    with Store(*GEOMETRY) as store, store.mount() as mnt:
        name = new_uuid()
        data = b""
        for _ in range(30):
            piece = frame(random_bytes(3000))
            append(mnt / f"space/{name}", piece)
            data += piece
        mnt.kill9()
        part = store.parts(name)[-1]
        area = 64 * 65536
        for copy_at in (area, area + area // 4096 * 64):
            check(read(part)[copy_at:copy_at + 64].strip(b"\0"), f"there is no table at {copy_at} of the part")
            for entry in (0, 7):
                with temporary_dir() as base:
                    shutil.copytree(store.dir, f"{base}/store")
                    flip(f"{base}/store/segments/{name}/{os.path.basename(part)}", copy_at + entry * 64 + 20)
                    with Store(init=False, at=f"{base}/store") as other, other.mount() as again:
                        check_eq(read(again / f"wal/{name}"), data, "the segment with one bad table entry")


def test_a_missing_segment_is_named():
    with Store(*GEOMETRY) as store, store.mount() as mnt:
        truth = Truth(mnt)
        mnt.umount()
        name = truth.order[1]
        os.rename(store / f"segments/{name}", f"{store.base}/away")
        fsck = store.fsck(ok=1)
        check_in(name, fsck.err + fsck.out, "fsck names the segment")
        mnt.start()
        lost = truth.compare(mnt)
        check(lost and all(name in what for what, _ in lost), f"lost: {lost[:5]}")
        check_in(name, mnt.output() + errors_text(mnt), "the mount names the segment")
        mnt.umount(code=None)
        os.rename(f"{store.base}/away", store / f"segments/{name}")
        store.fsck("--deep")


def test_a_sealed_part_that_is_gone_keeps_the_store_from_being_written():
    """Its file was deleted in a stopped store. Of the oldest of very many segments only the root's is looked at."""
    for rooted in (False, True):
        with Store(*GEOMETRY) as store, store.mount() as mnt:
            kept = put(mnt, random_bytes(1000))
            lost = new_uuid()
            append(mnt / f"space/{lost}", frame(random_bytes(100_000)))
            if rooted:
                publish(mnt, kept)
                publish(mnt, Pointer(lost, 0))
            mnt.umount()
            (part,) = store.parts(lost)
            os.rename(part, f"{store.base}/away")
            said = f"segment {lost}: the part at byte 0 is missing or empty, but once held data"
            check_in(said, store.fsck(ok=1).err, "fsck")
            mnt.start()
            check(is_read_only(mnt), "a store that has lost a part is writable")
            check_in(said, mnt.output(), "the mount")
            check_errno(errno.EIO, "reading what is lost", read, mnt / f"wal/{lost}")
            check_in(said, errors_text(mnt), ".ctl/errors")
            read(mnt / f"atoms/{kept}")
            mnt.umount(code=None)

            os.rename(f"{store.base}/away", part)
            store.fsck("--deep")
            mnt.start()
            check(not is_read_only(mnt), "read-only, though the part is back")
            mnt.umount()

            os.truncate(part, 0) if rooted else os.unlink(part)
            check_in("--allow-data-loss", store.fsck("--repair", ok=1).err, "the advice")
            store.fsck("--repair", "--allow-data-loss", ok=3)
            store.fsck("--deep")
            mnt.start()
            if rooted:
                check_eq(Pointer.of_json(read(mnt / "roots/current")), kept, "the newest root that is whole")
            publish(mnt, put(mnt, b"writable again"))
            mnt.umount()
            store.fsck("--deep")


def test_a_store_whose_only_root_is_lost_continues_without_one():
    """Either what it points at is gone, or its record."""
    def part(store, pointer):
        os.unlink(store.parts(pointer.segment)[0])

    def record(store, _):
        for path in roots_of(store):
            with open(path, "r+b") as file:
                file.write(random_bytes(4096))

    def log(store, _):
        for path in roots_of(store):
            os.unlink(path)

    def roots_of(store):
        return [store / f"rootlog/{name}" for name in os.listdir(store / "rootlog") if name.isdigit()]

    for harm, pruned in (part, False), (record, False), (record, True), (log, False):
        with Store(*GEOMETRY) as store, store.mount() as mnt:
            for _ in range(3 if pruned else 1):
                pointer = put(mnt, random_bytes(1000))
                publish(mnt, pointer)
            if pruned:
                protofs("prune", mnt, "--keep-roots", "0s", "--yes")
            mnt.umount() if harm is part else mnt.kill9()
            harm(store, pointer)
            store.fsck(ok=1)
            store.fsck("--repair", "--allow-data-loss", ok=3)
            store.fsck("--deep")
            if harm is not log:
                check(os.listdir(store / "lost+found"), "nothing was kept in lost+found/")
            mnt.start()
            check(not os.path.lexists(mnt / "roots/current"), f"there still is a root: {harm.__name__}")
            if harm is not part:
                read(mnt / f"atoms/{pointer}")
            pointer = put(mnt, b"writable again")
            publish(mnt, pointer)
            mnt.kill9()
            mnt.start()
            check_eq(Pointer.of_json(read(mnt / "roots/current")), pointer, "the new root after a crash")
            mnt.umount()
            store.fsck("--deep")


def test_a_part_that_cannot_be_read_is_named():
    with Store(*GEOMETRY) as store, store.mount() as mnt:
        truth = Truth(mnt)
        mnt.umount()
        name = truth.order[0]
        for harm in ("truncated", "empty", "a directory"):
            with temporary_dir() as base:
                shutil.copytree(store.dir, f"{base}/store")
                part = f"{base}/store/segments/{name}/{os.path.basename(store.parts(name)[0])}"
                if harm == "truncated":
                    os.truncate(part, os.path.getsize(part) // 2)
                else:
                    os.unlink(part)
                    os.mkdir(part) if harm == "a directory" else write(part, b"")
                done = protofs("fsck", f"{base}/store", "--deep", ok=1)
                check_in(name, done.err + done.out, f"fsck names the segment whose part is {harm}")
                with Store(init=False, at=f"{base}/store") as other:
                    mount = other.mount()
                    try:
                        mount.start()
                        lost = truth.compare(mount)
                        check(lost, f"a part is {harm}, and nothing is missing")
                        check_in(name, mount.output() + errors_text(mount), "the mount names the segment")
                    except MountFailed as failed:
                        check_in(name, failed.output, "the refused mount names the segment")
                    finally:
                        mount.abandon()
