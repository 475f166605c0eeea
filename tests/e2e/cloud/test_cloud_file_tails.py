"""A store whose bucket is a directory: uploaded data that the local disk has lost."""
import errno
import json
import os
import shutil

import pytest

from cloud_lib import BLOCK, cloud_of, flush, set_root, upload_text
from file_bucket import check_bucket, cloned, clouded, fill, hidden, put_json, tear, uploaded_tail
from lib import (append, check, check_eq, check_errno, check_hole, check_in, flip, frame, new_uuid, protofs, put,
                 random_bytes, read, read_text, refused, stats, wait_for, write)


@pytest.mark.short
def test_local_damage_is_read_and_repaired_from_the_cloud():
    with clouded() as store, store.mount() as mnt:
        data = random_bytes(10 * BLOCK)
        pointer = put(mnt, data)
        flush(mnt)
        mnt.umount()
        part = store.parts(pointer.segment)[0]
        for offset in (100, 3 * BLOCK, os.path.getsize(part) - 1):
            flip(part, offset)
        mnt.start()
        check_eq(read(mnt / f"atoms/{pointer}"), data, "the atom")
        # Pages are read concurrently, and only the first corrupt one is reported.
        wait_for(lambda: "they were read from the bucket" in read_text(mnt / ".ctl/errors"), ".ctl/errors")
        mnt.umount()
        store.fsck("--deep")
        for offset in (100, 3 * BLOCK, os.path.getsize(part) - 1):
            flip(part, offset)
        store.fsck("--deep", ok=1)
        check_in("3 mended", store.fsck("--deep", "--repair").out, "fsck")
        os.rename(store.cloud.dir, store.cloud.dir + ".away")
        store.fsck("--deep")
        os.rename(store.cloud.dir + ".away", store.cloud.dir)


def check_short(path, data):
    """DATA can be read, and that this is not all is said."""
    with open(path, "rb", buffering=0) as file:
        check_eq(os.pread(file.fileno(), len(data), 0), data, "what is left of the segment")
        check_errno(errno.EIO, "reading what is missing", os.pread, file.fileno(), 1, len(data))


def test_an_uploaded_tail_that_the_disk_lost_comes_back():
    with clouded() as store, store.mount() as mnt:
        for frames, at in ((5, 35000), (1, 100), (12, 90000)):
            name, data = uploaded_tail(store, mnt, frames)
            tear(store, name, at)
            keys = [key for key in store.cloud.keys() if "+" not in key or name in key]  # a block replaces the deltas of the log
            mnt.start()
            check_eq(read(mnt / f"space/{name}"), data, "the segment after the tail was torn")
            lost = 8009
            check_in(f"segment {name}: {lost} bytes from byte {len(data) - lost}", mnt.output(), "what the daemon says")
            check_eq(stats(mnt)["read_only"], False, "whether the store is read-only")
            check(set(keys) <= set(store.cloud.keys()), "an object is gone")
            append(mnt / f"space/{name}", frame(b"z" * 1000), sync=True)
            check_bucket(mnt, store.cloud)
            check_eq(store.cloud.assemble(name), data + frame(b"z" * 1000), "what follows it in the bucket")
            mnt.umount()
            protofs("fsck", store.dir, "--deep", "--cloud")
            mnt.start()
            check_eq(read(mnt / f"space/{name}"), data + frame(b"z" * 1000), "the segment after a clean stop")


def test_a_lost_tail_that_cannot_be_had_leaves_the_mount_read_only():
    with clouded() as store, store.mount() as mnt:
        name, data = uploaded_tail(store, mnt)
        tear(store, name, 35000)
        delta = next(k for k in store.cloud.keys() if k.endswith(f"{name}/{0:020}+{32036:010}-{40045:010}"))
        away = os.path.join(store.base, "away")
        os.rename(os.path.join(store.cloud.dir, delta), away)
        keys = store.cloud.keys()
        for _ in range(2):
            mnt.start()
            state = stats(mnt)
            check_eq(state["read_only"], True, "whether the store is read-only")
            for word in (name, "32036", "40045", "fsck --repair"):
                check_in(word, state["read_only_reason"], "why it is read-only")
            check_short(mnt / f"space/{name}", data[:32036])
            check_errno(errno.EROFS, "appending", append, mnt / f"space/{name}", frame(b"z"))
            mnt.umount(code=None)
        refused("put", store.dir, "-", says=["ead-only"], input="x")
        check_eq(store.cloud.keys(), keys, "what lies in the bucket")
        refused("fsck", store.dir, says=[name, "32036", "40045", "the next mount"])
        # When it is there again, the store is whole.
        os.rename(away, os.path.join(store.cloud.dir, delta))
        mnt.start()
        check_eq(read(mnt / f"space/{name}"), data, "the segment when the object was back")
        append(mnt / f"space/{name}", frame(b"z"), sync=True)
        check_bucket(mnt, store.cloud)


def test_a_lost_tail_exposes_no_older_content_while_the_cloud_is_unreachable():
    with clouded() as store, store.mount() as mnt:
        for content in b"the old content", b"the new content":
            write(mnt / "space/small", content, sync=True)
        name, data = uploaded_tail(store, mnt)
        (small,) = [s for s in store.cloud.segments() if content in store.cloud.assemble(s)]
        tear(store, small, store.cloud.assemble(small).index(content))
        tear(store, name, 35000)
        os.rename(store.cloud.dir, f"{store.base}/away")
        write(store.cloud.dir, b"no directory")
        mnt.start()
        check_in("mount it again", stats(mnt)["read_only_reason"], "why it is read-only")
        check_errno(errno.EIO, "reading a file whose change is missing", read, mnt / "space/small")
        check_short(mnt / f"space/{name}", data[:32036])
        refused("backup", mnt, f"{store.base}/backup")
        mnt.umount(code=None)
        refused("backup", store.dir, f"{store.base}/backup")
        os.unlink(store.cloud.dir)
        os.rename(f"{store.base}/away", store.cloud.dir)
        mnt.start()
        check_eq(read(mnt / "space/small"), content, "the auxiliary file when the cloud was back")
        check_eq(read(mnt / f"space/{name}"), data, "the segment when the cloud was back")
        protofs("backup", mnt, f"{store.base}/backup", "--verify")


def test_a_root_that_went_out_with_the_lost_tail_comes_back():
    with clouded() as store, store.mount("flush_interval=60s") as mnt:
        name = new_uuid()
        # A close would make the bytes durable before the root; with the file open, they are committed together.
        with open(mnt / f"space/{name}", "ab", buffering=0) as file:
            for i in range(4):
                file.write(frame(bytes([65 + i]) * 8000))
                root = json.loads(protofs("root", mnt, "set", f"{name}/{8009 * i}", "--json").out)
        flush(mnt)
        data = store.cloud.assemble(name)
        check_eq(cloud_of(mnt)["root_seq"], root["seq"], "the root in the cloud")
        mnt.kill9()
        tear(store, name, 30000)
        mnt.start()
        check_eq(stats(mnt)["read_only"], False, "whether the store is read-only")
        check_eq(read(mnt / f"space/{name}"), data, "the segment after the tail was torn")
        check_eq(json.loads(protofs("root", mnt, "show", "--json").out), root, "the root")
        check_in(f"root {root['seq']}", mnt.output(), "what the daemon says")
        put_json(mnt, 1)
        again = set_root(mnt, f"{name}/0")
        check_eq(again["seq"], root["seq"] + 1, "the next root's number")
        check_bucket(mnt, store.cloud)
        check_eq(cloud_of(mnt)["root_seq"], again["seq"], "the root in the cloud")
        mnt.umount()
        protofs("fsck", store.dir, "--deep", "--cloud")


def root_below_the_tail(store, mnt):
    """Roots 1 and 2: the first needs the last frame of an uploaded segment, the second its first; the daemon is dead."""
    name = new_uuid()
    for i in range(5):
        append(mnt / f"space/{name}", frame(bytes([65 + i]) * 8000), sync=True)
    protofs("root", mnt, "set", f"{name}/{4 * 8009}")
    root = json.loads(protofs("root", mnt, "set", f"{name}/0", "--json").out)
    flush(mnt)
    wait_for(lambda: cloud_of(mnt)["state"] == "idle", "the end of the upload")
    mnt.kill9()
    return name, store.cloud.assemble(name), root


def check_root_below(mnt, name, data, root):
    check_eq(stats(mnt)["read_only"], False, "whether the store is read-only")
    check_eq(read(mnt / f"space/{name}"), data, "the segment after the tail was torn")
    check_eq(json.loads(protofs("root", mnt, "show", "--json").out), root, "the root")
    check_eq(len(protofs("root", mnt, "log").out.splitlines()), root["seq"], "roots")


@pytest.mark.short
def test_what_an_intact_root_needs_is_fetched_before_it_is_judged():
    with clouded() as store, store.mount() as mnt:
        name, data, root = root_below_the_tail(store, mnt)
        tear(store, name, 35000)
        check_in("the next mount downloads", refused("fsck", store.dir, says=["root 1", name]).err, "what fsck says")
        mnt.start()
        check_root_below(mnt, name, data, root)
        check_bucket(mnt, store.cloud)
        mnt.umount()
        protofs("fsck", store.dir, "--deep", "--cloud")


def test_fsck_repair_fetches_what_a_root_needs_before_it_cuts():
    with clouded() as store, store.mount() as mnt:
        name, data, root = root_below_the_tail(store, mnt)
        tear(store, name, 35000)
        # Nothing is truncated while cloud.conf is unreadable or the remote is unreachable.
        settings = read(store / "cloud.conf")
        write(store / "cloud.conf", settings + b"# " + b"x" * 20000)
        refused("fsck", store.dir, "--repair", says=["cloud.conf"])
        write(store / "cloud.conf", settings)
        os.rename(store.cloud.dir, f"{store.base}/away")
        write(store.cloud.dir, b"no directory")
        refused("fsck", store.dir, "--repair", says=["nothing was discarded", "cloud.conf"])
        os.unlink(store.cloud.dir)
        os.rename(f"{store.base}/away", store.cloud.dir)
        check_in("restored from", protofs("fsck", store.dir, "--repair").err, "what fsck --repair says")
        mnt.start()
        check_root_below(mnt, name, data, root)


def test_fsck_repair_goes_to_no_older_root_for_bytes_that_the_cloud_has():
    # The uploader's journal may be lost with them.
    for journal in "sound", "damaged":
        with clouded() as store, store.mount() as mnt:
            name, data, root = root_below_the_tail(store, mnt)
            tear(store, name, 9000)
            if journal == "damaged":
                flip(store / "journal", 0)
            said = protofs("fsck", store.dir, "--repair").err
            check_in("restored from", said, "what fsck --repair says")
            check(os.listdir(store / "lost+found"), "nothing was kept of what was cut")
            mnt.start()
            check_root_below(mnt, name, data, root)
            check_bucket(mnt, store.cloud)
            mnt.umount()
            protofs("fsck", store.dir, "--deep", "--cloud")


@pytest.mark.short
def test_other_damage_keeps_nothing_from_coming_back():
    """The end of a sealed part is gone, and what a root needs of another segment."""
    with clouded() as store, store.mount() as mnt:
        rotten, name = new_uuid(), new_uuid()
        append(mnt / f"space/{rotten}", frame(b"r" * 8000), sync=True)
        mnt.kill9()
        mnt.start()
        append(mnt / f"space/{rotten}", frame(b"s" * 8000), sync=True)
        for i in range(5):
            append(mnt / f"space/{name}", frame(bytes([65 + i]) * 8000), sync=True)
        set_root(mnt, f"{name}/0")
        root = set_root(mnt, f"{name}/{4 * 8009}")
        flush(mnt)
        data = {segment: store.cloud.assemble(segment) for segment in (rotten, name)}
        wait_for(lambda: cloud_of(mnt)["state"] == "idle", "the end of the upload")
        mnt.kill9()
        tear(store, name, 35000)
        os.truncate(store / f"segments/{rotten}/{0:020}", 8000)
        check_in("2 problems, 2 mended", store.fsck("--repair").out, "fsck --repair")
        store.fsck("--deep")
        mnt.start()
        check_eq({segment: read(mnt / f"wal/{segment}") for segment in data}, data, "the segments")
        check_eq(json.loads(protofs("root", mnt, "show", "--json").out), root, "the root")


def test_fsck_repair_restores_an_inherited_record_and_a_tail_together():
    with clouded() as store, store.mount() as mnt:
        fill(mnt)
        mnt.umount()
        with cloned(store, "--take-over", "--download=no", "--upload-interval", "100ms") as other, other.mount() as there:
            other.cloud = store.cloud
            name, data, root = root_below_the_tail(other, there)
            tear(other, name, 35000)
            os.unlink(other / "catalogue.mirror")
            with open(other / "catalogue", "r+b") as file:  # the record of an inherited segment
                file.seek(4096 + 40)
                file.write(b"\xff\xff\xff\xff")
            check_in("restored from", other.fsck("--repair").err, "the report")
            there.start()
            check_eq(read(there / f"space/{name}"), data, "the segment after the repair")


def test_fsck_repair_goes_back_no_further_than_it_must():
    with clouded() as store, store.mount() as mnt:
        gone, there = new_uuid(), new_uuid()
        for letter in b"ABC":
            for name in gone, there:
                append(mnt / f"space/{name}", frame(bytes([letter]) * 8000), sync=True)
        for pointer in f"{there}/0", f"{there}/16018", f"{gone}/16018":
            set_root(mnt, pointer)
        flush(mnt)
        data = store.cloud.assemble(there)
        wait_for(lambda: cloud_of(mnt)["state"] == "idle", "the end of the upload")
        mnt.kill9()
        for name in gone, there:
            tear(store, name, 17000)
        shutil.rmtree(os.path.join(store.cloud.dir, "wal", gone))
        said = protofs("fsck", store.dir, "--repair", ok=3).err
        check_in("root 2, the newest intact one, is published again as root 4", said, "what fsck --repair says")
        mnt.start()
        check_eq(stats(mnt)["read_only"], False, "whether the store is read-only")
        check_eq(read(mnt / f"space/{there}"), data, "the segment that the cloud has")
        check_hole(mnt / f"space/{gone}", data, 16018)


def test_fsck_brings_a_lost_tail_back_or_gives_it_up():
    with clouded() as store, store.mount() as mnt:
        name, data = uploaded_tail(store, mnt)
        tear(store, name, 35000)
        check_in("restored from", protofs("fsck", store.dir, "--repair").err, "what fsck --repair says")
        protofs("fsck", store.dir, "--deep", "--cloud")
        mnt.start()
        check_eq(read(mnt / f"space/{name}"), data, "the segment after fsck --repair")
        append(mnt / f"space/{name}", frame(b"z" * 500), sync=True)
        flush(mnt)
        data = read(mnt / f"space/{name}")
        mnt.kill9()
        tear(store, name, 100, part=len(data) - 509)

        # Nothing is discarded while the remote is unreachable.
        os.rename(store.cloud.dir, f"{store.base}/away")
        write(store.cloud.dir, b"no directory")
        refused("fsck", store.dir, "--repair", says=["the bucket"])
        os.unlink(store.cloud.dir)
        os.rename(f"{store.base}/away", store.cloud.dir)
        for key in [k for k in store.cloud.keys() if k.startswith(f"wal/{name}/")]:
            os.unlink(os.path.join(store.cloud.dir, key))
        mnt.start()
        check_eq(stats(mnt)["read_only"], True, "whether the store is read-only")
        mnt.umount(code=None)
        check_in(f"data loss: '.protofs/wal/{name}'", store.fsck("--repair", ok=3).err, "what fsck --repair says")
        protofs("fsck", store.dir, "--deep")

        # The segment and its upload continue after the lost bytes.
        mnt.start()
        more = frame(b"y" * 2000)
        append(mnt / f"space/{name}", more, sync=True)
        set_root(mnt, f"{name}/{len(data)}")
        flush(mnt)
        with cloned(store) as other, other.mount() as there:
            check_hole(there / f"space/{name}", data + more, len(data) - 509, len(data))
            check_eq(read(there / f"atoms/{name}/{len(data)}"), b"y" * 2000, "the atom after the hole")


def test_fsck_gives_up_only_what_cannot_be_had():
    # Whichever of them the journal names first.
    for lost in range(2):
        with clouded() as store, store.mount() as mnt:
            names = sorted((new_uuid(), new_uuid()))
            for letter in b"ABC":
                for name in names:
                    append(mnt / f"space/{name}", frame(bytes([letter]) * 8000), sync=True)
            flush(mnt)
            data = {name: store.cloud.assemble(name) for name in names}
            wait_for(lambda: cloud_of(mnt)["state"] == "idle", "the end of the upload")
            mnt.kill9()
            for name in names:
                tear(store, name, 17000)
            gone = names[lost]
            shutil.rmtree(os.path.join(store.cloud.dir, "wal", gone))
            said = protofs("fsck", store.dir, "--repair", ok=3).err
            check_in(f"segment {gone}: bytes 16018 to 24027", said, "what fsck --repair says")
            check_eq(said.count("no copy has them"), 1, "segments that were discarded")
            mnt.start()
            check_eq(stats(mnt)["read_only"], False, "whether the store is read-only")
            check_hole(mnt / f"space/{gone}", data[gone], 16018)
            check_eq(read(mnt / f"space/{names[not lost]}"), data[names[not lost]], "the segment that the cloud has")


def test_fsck_continues_without_a_cloud_that_was_removed():
    for begin, says in (uploaded_tail, "bucket is not configured"), (root_below_the_tail, "restore its cloud.conf"):
        with clouded() as store, store.mount() as mnt:
            name, data, *_ = begin(store, mnt)
            tear(store, name, 35000)
            # Settings that are gone are no decision.
            os.unlink(store / "cloud.conf.copy")
            os.unlink(store / "cloud.conf")
            refused("fsck", store.dir, "--repair", says=[says])
            check(not os.path.exists(store / "lost+found"), "something was cut")
            write(store / "cloud.conf", b"# no cloud\n")
            check_in("bytes 32036 to 40045 are lost", store.fsck("--repair", ok=3).err, "what fsck --repair says")
            mnt.start()
            check_in("so nothing is uploaded", read_text(mnt.logs[-1]), "what the mount says")
            check_eq(stats(mnt)["read_only"], False, "whether the store is read-only")
            check_hole(mnt / f"space/{name}", data, 32036)


def test_of_a_lost_tail_all_comes_back_that_the_cloud_has():
    with clouded() as store, store.mount() as mnt:
        name = new_uuid()
        append(mnt / f"space/{name}", frame(b"A" * 8000), sync=True)
        append(mnt / f"space/{name}", frame(random_bytes(200_000)), sync=True)
        flush(mnt)
        data = store.cloud.assemble(name)
        wait_for(lambda: cloud_of(mnt)["state"] == "idle", "the end of the upload")
        mnt.kill9()
        tear(store, name, 100_000)
        last = [k for k in store.cloud.keys() if k.startswith(f"wal/{name}/")][-1]
        os.unlink(os.path.join(store.cloud.dir, last))
        there = len(store.cloud.assemble(name))
        check(8009 < there < len(data), f"the cloud has {there} bytes")
        said = protofs("fsck", store.dir, "--repair", ok=3).err
        check_in(f"bytes 8009 to {there}", said, "what came back")
        check_in(f"bytes {there} to {len(data)}", said, "what did not")
        mnt.start()
        check_hole(mnt / f"space/{name}", data, there)


def test_a_name_that_the_cloud_knows_is_refused_during_an_outage():
    name = new_uuid()
    with clouded() as store, store.mount() as mnt:
        append(mnt / f"space/{name}", frame(random_bytes(2 * BLOCK)), sync=True)
        flush(mnt)
        os.unlink(mnt / f"space/{name}")
        mnt.umount()
        with hidden(store.cloud.dir):
            mnt.start()  # its number is free again, and the remote is checked before any upload
            put(mnt, b"x")
            wait_for(lambda: "mounted?" in upload_text(mnt), "the trouble, after which the journal waits")
            check_errno(errno.EEXIST, "other bytes under that name", append, mnt / f"space/{name}", frame(b"other"))
            mnt.kill9()
        mnt.start()
        flush(mnt)
