"""A store whose bucket is a directory: fsck, scrub, ls and restore."""
import contextlib
import errno
import glob
import json
import os
import re
import shutil
import sys

import pytest

from bare_restore import plaintext
from cloud_lib import BLOCK, QUICK, cloud_of, flush, set_root, settle, upload_text, wal
from file_bucket import Cloud, check_bucket, cloned, clouded, fill, tear, uploaded_tail
from lib import (CHECKOUT, MIB, Pointer, Store, append, check, check_eq, check_errno, check_in, flip, frame, is_read_only,
                 new_uuid, protofs, put, random_bytes, read, read_text, refused, run, stats, wait_for, write)


def journal_records(path):
    """Where they begin."""
    journal, records, at = read(path), [], 64
    while size := int.from_bytes(journal[at:at + 4], "little"):
        records.append(at)
        at += 40 + (size + 7) // 8 * 8
    return records


@pytest.mark.short
def test_a_repaired_journal_makes_no_stranger_of_the_store():
    with clouded() as store:
        path = os.path.join(store.dir, "journal")
        with store.mount() as mnt:
            for _ in range(5):
                put(mnt, random_bytes(1000))
                write(f"{mnt}/.protofs/.ctl/flush", b"1")
        flip(path, (records := journal_records(path))[len(records) // 2] + 45)
        store.fsck(ok=1)
        store.fsck("--repair")
        with store.mount() as mnt:
            put(mnt, b"it goes on")
            write(f"{mnt}/.protofs/.ctl/flush", b"1")
            check(not is_read_only(mnt), "the store is taken for another owner")


def test_a_repaired_journal_still_tells_what_the_disk_lost():
    with clouded() as store, store.mount() as mnt:
        name, data = uploaded_tail(store, mnt)
        path = os.path.join(store.dir, "journal")
        flip(path, journal_records(path)[-2] + 45)
        tear(store, name, 9000)
        check_in("restored from", store.fsck("--repair").err, "what fsck --repair says")
        mnt.start()
        check_eq(read(mnt / f"space/{name}"), data, "the segment after fsck --repair")


def test_what_only_the_cloud_knows_after_a_repair_of_the_journal_comes_back():
    with clouded() as store, store.mount() as mnt:
        path = os.path.join(store.dir, "journal")
        write(mnt / "space/small", b"the old content", sync=True)
        flush(mnt)
        wait_for(lambda: cloud_of(mnt)["state"] == "idle", "the end of the upload")
        known = len(journal_records(path))
        write(mnt / "space/small", b"the new content", sync=True)
        flush(mnt)
        wait_for(lambda: cloud_of(mnt)["state"] == "idle", "the end of the upload")
        mnt.kill9()
        # One bad area: the last commit, and what the journal says of it.
        (small,) = [s for s in store.cloud.segments() if b"the new content" in store.cloud.assemble(s)]
        part = max(os.listdir(store / f"segments/{small}"))
        tear(store, small, store.cloud.assemble(small).index(b"the new content") - int(part), int(part))
        flip(path, journal_records(path)[known] + 45)
        store.fsck("--repair")
        # While the remote is unreachable, nothing may be written after the old content.
        os.rename(store.cloud.dir, f"{store.base}/away")
        write(store.cloud.dir, b"no directory")
        mnt.start()
        check_in("journal was repaired", stats(mnt)["read_only_reason"], "why it is read-only")
        mnt.umount(code=None)
        os.unlink(store.cloud.dir)
        os.rename(f"{store.base}/away", store.cloud.dir)
        mnt.start()
        check_eq(read(mnt / "space/small"), b"the new content", "the auxiliary file after the repair")
        check_bucket(mnt, store.cloud)
        wait_for(lambda: cloud_of(mnt)["state"] == "idle", "the end of the upload")


def test_a_clone_leaves_a_corrupt_object_to_the_owner():
    with clouded() as store, store.mount() as mnt:
        segments, pointer = fill(mnt)
        mnt.umount()
        flip(os.path.join(store.cloud.dir, f"wal/{pointer.segment}/{0:020}"), 5)
        done = store.fsck("--cloud", "--deep", ok=1)
        check_in(pointer.segment, done.err, "fsck --cloud --deep of a damaged block")
        check_in("--repair", done.err, "fsck --cloud --deep of a damaged block")
        with cloned(store) as other:  # it is not the owner
            check_in("owns the bucket", other.fsck("--cloud", "--deep", "--repair", ok=1).err, "fsck of a clone")
        check_in("(repaired)", store.fsck("--cloud", "--deep", "--repair").err, "fsck --repair of a damaged block")
        store.fsck("--cloud", "--deep")
        check_eq(store.cloud.assemble(pointer.segment), segments[pointer.segment], "the repaired segment")
    with Store() as store:
        check_in("no bucket", store.fsck("--cloud", ok=2).err, "fsck --cloud without a cloud")


def empty_bucket(store):
    """Leaves the bucket as if an operator had deleted all objects."""
    shutil.rmtree(store.cloud.dir)
    os.makedirs(f"{store.cloud.dir}/roots")


def test_fsck_cloud_looks_for_what_the_store_has():
    with clouded() as store, store.mount("upload_interval=1h") as mnt:
        fill(mnt)
        put(mnt, random_bytes(1000))
        name = new_uuid()
        append(mnt / f"space/{name}", frame(random_bytes(2000)))
        mnt.umount()
        done = store.fsck("--cloud", "--deep")  # data that awaits upload is not a problem
        check_in("segments are not uploaded yet; a mount uploads them", done.out, "fsck --cloud before the upload")
        check_in("cloud: clean", done.out, "fsck --cloud before the upload")
        empty_bucket(store)
        for how in ("--deep", "--json"):
            done = store.fsck("--cloud", how, ok=1)
            check_in("the bucket has no manifests", done.err, "fsck --cloud of an emptied remote")
            check("clean" not in done.out.partition("cloud:")[2], "an emptied remote is reported as clean")


def test_fsck_cloud_tells_what_is_nowhere():
    with clouded("--disk-max", "16M") as store, store.mount("segment_size=4M") as mnt:
        for _ in range(6):
            put(mnt, random_bytes(4 * MIB))
        write(mnt / ".ctl/seal", b"1", flags=os.O_WRONLY)
        flush(mnt)
        wait_for(lambda: stats(mnt)["parts_evicted"] > 0, "an evicted part")
        mnt.umount()
        store.fsck("--cloud")
        empty_bucket(store)
        done = store.fsck("--cloud", ok=1)
        check_in("not on this disk either", done.err, "fsck --cloud without the only copy")
        check_in("are neither in the bucket nor on this disk", done.out, "fsck --cloud without the only copy")
        done = store.fsck("--cloud", "--repair", ok=1)  # a copy of the remote can still be put back
        check_in("restore the bucket from a copy", done.err, "fsck --cloud --repair without the only copy")
        check_eq(store.cloud.manifests(), [], "manifests after that")


@pytest.mark.parametrize("fault", [os.unlink, lambda path: flip(path, 100)], ids=["missing", "corrupt"])
def test_damage_in_a_segment_that_was_removed_after_the_last_upload_has_a_remedy(fault):
    segment = new_uuid()
    with clouded() as store:
        with store.mount() as mnt:
            append(mnt / f"space/{segment}", frame(random_bytes(BLOCK)))
            flush(mnt)
        with store.mount("noprotect", "upload=no") as mnt:
            os.unlink(mnt / f"space/{segment}")
        protofs("config", "set", store, "upload=yes")
        fault(f"{store.cloud.dir}/wal/{segment}/{0:020}")
        for how in (), ("--repair",):
            check_in("Mount it for writing and run `protofs flush`", store.fsck("--cloud", "--deep", *how, ok=1).err, "the advice")
        with store.mount() as mnt:
            protofs("flush", mnt)
        store.fsck("--cloud", "--deep")


def lose_catalogue(store):
    for copy in "catalogue", "catalogue.mirror":
        os.unlink(store / copy)


@pytest.mark.parametrize("version", "47")
@pytest.mark.parametrize("detached", [False, True], ids=["attached", "detached"])
def test_a_segment_that_was_lost_with_the_catalogue_is_not_taken_for_removed(version, detached):
    lost, kept, data = f"01900000-0000-{version}000-8000-000000000000", new_uuid(), frame(random_bytes(BLOCK))
    with clouded() as store:
        with store.mount() as mnt:
            for segment in lost, kept:
                append(mnt / f"space/{segment}", data)
            flush(mnt)
        if detached:
            write(store / "cloud.conf", b"# none\n")
        for parent in "segments", "sealed":
            shutil.rmtree(store / f"{parent}/{lost}")
        lose_catalogue(store)
        for _ in range(2):
            check_in(f"only its bucket has segment {lost}: make a new clone", store.fsck("--repair", ok=1).err, "the refusal")
        with cloned(store) as other, other.mount() as mnt:
            check_eq(read(mnt / f"space/{lost}"), data, "the segment in a clone")
        done = store.fsck("--repair", "--allow-data-loss", ok=3)
        check_eq((done.err.count("only the bucket has it"), lost in done.err), (1, True), "the report")


def test_file_data_that_was_lost_with_the_catalogue_is_not_taken_for_collected():
    with clouded() as store:
        with store.mount() as mnt:
            write(mnt / "file", random_bytes(MIB), sync=True)
            flush(mnt)
        lost = max(os.scandir(store / "segments"), key=lambda segment: sum(part.stat().st_size for part in os.scandir(segment)))
        shutil.rmtree(lost)
        lose_catalogue(store)
        check_in(f"only its bucket has segment {lost.name}", store.fsck("--repair", ok=1).err, "the refusal")
        done = store.fsck("--repair", "--allow-data-loss", ok=3)
        check_eq(done.err.count(f"segment {lost.name}: only"), 1, "the number of its reports")


def zero_header(path):
    write(path, bytes(4096) + read(path)[4096:])


@contextlib.contextmanager
def parts_without_tables(segment, data):
    """An uploaded segment has lost its record and its checksum tables. Yields the store and the paths of the parts."""
    with clouded() as store:
        with store.mount() as mnt:
            append(mnt / f"space/{segment}", data)
            flush(mnt)
        shutil.rmtree(store / f"sealed/{segment}")
        lose_catalogue(store)
        yield store, sorted(glob.glob(store / f"segments/{segment}/*"))


@pytest.mark.parametrize("blocks, harm", [(3, zero_header), (3, lambda path: flip(path, BLOCK)),
                                          (70, lambda path: os.truncate(path, 0))], ids=["zeroed", "flipped", "empty"])
def test_an_adopted_segment_is_repaired_from_the_bucket(blocks, harm):
    segment, data = new_uuid(), frame(random_bytes(blocks * BLOCK))
    with parts_without_tables(segment, data) as (store, parts):
        harm(parts[0])
        check_in(f"segment {segment}: found without a record, adopted", store.fsck("--repair").err, "the report")
        with store.mount() as mnt:
            check_eq(read(mnt / f"space/{segment}"), data, "the segment")


def test_a_part_that_is_corrupt_throughout_is_repaired_from_the_bucket():
    segment, data = new_uuid(), frame(random_bytes(100))
    with parts_without_tables(segment, data) as (store, [part]):
        flip(part, 50)
        store.fsck("--repair")
        with store.mount() as mnt:
            check_eq(read(mnt / f"space/{segment}"), data, "the segment")


def test_an_adopted_segment_keeps_its_trailing_zeros():
    segment, uploaded, zeros = new_uuid(), frame(random_bytes(1000)), frame(bytes(1000))
    with clouded() as store:
        with store.mount() as mnt:
            append(mnt / f"space/{segment}", uploaded + zeros[:100])
            flush(mnt)
            protofs("config", "set", mnt, "upload=no")
            append(mnt / f"space/{segment}", zeros[100:])
        shutil.rmtree(store / f"sealed/{segment}")
        lose_catalogue(store)
        check_in("could not be verified", store.fsck("--repair", ok=1).err, "the refusal")
        store.fsck("--repair", "--allow-data-loss", ok=3)
        with store.mount() as mnt:
            check_eq(read(mnt / f"space/{segment}"), uploaded + zeros, "the segment")


def test_the_part_of_a_forgotten_segment_stays():
    segment = new_uuid()
    with parts_without_tables(segment, frame(random_bytes(BLOCK))) as (store, [part]):
        os.truncate(part, 128 * BLOCK)  # like an open part whose commit tables are zeroed
        done = store.fsck("--repair", "--allow-data-loss", ok=3)
        check_in(f"segment {segment}: only the bucket has it", done.err, "the report")
        with store.mount():
            check(os.path.exists(part), "the part is deleted")


@pytest.mark.parametrize("tail, harm_table", [(0, None), (100, None), (3 * BLOCK, None), (100, zero_header),
                                              (100, lambda path: os.truncate(path, 0))],
                         ids=["whole", "short-tail", "long-tail", "zeroed-table", "empty-table"])
def test_a_second_owner_keeps_what_the_bucket_has_of_a_lost_segment(tail, harm_table):
    lost, data = new_uuid(), frame(random_bytes(1000))
    with clouded() as first:
        with first.mount() as mnt:
            write(mnt / "file", b"data")
            flush(mnt)
        with cloned(first, "--take-over") as store:
            with store.mount() as mnt:
                append(mnt / f"space/{lost}", data)
                flush(mnt)
                protofs("config", "set", mnt, "upload=no")
                if tail:
                    append(mnt / f"space/{lost}", frame(random_bytes(tail)))
            shutil.rmtree(store / f"segments/{lost}")
            if harm_table:
                harm_table(max(glob.glob(store / f"sealed/{lost}/*.table")))
            lose_catalogue(store)
            done = store.fsck("--repair", ok=3 if tail else 0)
            check_eq(f"segment {lost}: only checksums are left of what the bucket lacks" in done.err, tail > 0, "the report")
            with store.mount() as mnt:
                check_eq(read(mnt / f"space/{lost}"), data, "the segment")


def test_segments_that_the_tree_has_removed_since_the_last_upload_do_not_stop_a_repair():
    with clouded() as store:
        with store.mount() as mnt:
            write(mnt / "file", random_bytes(MIB))
            flush(mnt)
        uploaded = set(os.listdir(f"{store.cloud.dir}/wal"))
        with store.mount("upload=no") as mnt:
            write(mnt / "file", b"new")
            protofs("gc", "--all", mnt)
        check(uploaded - set(os.listdir(store / "segments")), "no uploaded segment was removed")
        lose_catalogue(store)
        shutil.rmtree(store.cloud.dir)
        store.fsck("--repair")
        with store.mount("upload=no") as mnt:
            check_eq(read(mnt / "file"), b"new", "the file")


def test_a_repair_does_not_displace_the_last_copy_from_the_cache():
    large, small = (f"{digit * 8}-0000-4000-8000-000000000000" for digit in "0f")  # in the order of the check
    data = frame(b"the last copy")
    with clouded() as store:
        with store.mount() as mnt:
            append(mnt / f"space/{large}", frame(random_bytes(8 * MIB)))
            append(mnt / f"space/{small}", data)
            flush(mnt)
        with cloned(store, "--take-over", "--download=no", "--cache-max=2M") as other:
            with other.mount("stop_timeout=2m") as mnt:
                flush(mnt)
                read(mnt / f"space/{small}")
                search = ["grep", "-rq", "--exclude=.*", "the last copy", other / "cloud_page_cache"]
                wait_for(lambda: run(search, ok=None).code == 0, "the block to be cached")
            shutil.rmtree(f"{store.cloud.url.removeprefix('file://')}/wal/{small}")
            other.fsck("--deep", "--cloud", "--repair")
        with cloned(store) as last, last.mount() as mnt:
            check_eq(read(mnt / f"space/{small}"), data, "the segment that only the cache had")


def test_what_a_cloud_has_lost_for_good_can_be_discarded():
    """The loss hits evicted parts and a clone's inherited segments. Roots can still be published afterwards."""
    def check_discard(where, url):
        """Nothing is discarded without --give-up. With it the store is consistent again, and a new root reaches another remote."""
        where.umount()
        told = where.store.fsck("--cloud", "--repair", ok=(0, 1))
        check_in("--allow-data-loss", told.err, "what fsck says of bytes that are nowhere")
        told = where.store.fsck("--cloud", "--repair", "--give-up", ok=3)
        check_in("the bucket has lost the only copy", told.err, "fsck --give-up")
        check_in("cloud: clean", where.store.fsck("--cloud", "--deep").out, "fsck after that")
        where.start()
        root = set_root(where, put(where, b"it goes on"))
        flush(where)
        check_eq(cloud_of(where)["root_seq"], root["seq"], "the root in the cloud")
        where.umount()
        protofs("clone", url, f"{where.store.base}/anew", "--full")

    with clouded("--disk-max", "16M") as store, store.mount("segment_size=4M") as mnt:
        for _ in range(6):
            root = put(mnt, random_bytes(4 * MIB))
        set_root(mnt, root)
        write(mnt / ".ctl/seal", b"1", flags=os.O_WRONLY)
        flush(mnt)
        wait_for(lambda: stats(mnt)["parts_evicted"] > 0, "an evicted part", timeout=60)
        mnt.umount()
        shutil.rmtree(store.cloud.dir)
        os.makedirs(f"{store.base}/another/roots")
        write(store / "cloud.conf", read(store / "cloud.conf").replace(b"/bucket", b"/another"))
        check_discard(mnt, f"file://{store.base}/another")

    with clouded() as store, store.mount() as mnt:
        lost = put(mnt, random_bytes(3 * BLOCK))
        set_root(mnt, lost)
        flush(mnt)
        mnt.umount()
        with cloned(store, "--take-over", "--download=no") as other, other.mount() as there:
            set_root(there, put(there, b"written by the clone"))
            flush(there)
            there.umount()
            shutil.rmtree(f"{store.cloud.dir}/wal/{lost.segment}")
            check_discard(there, store.cloud.url)


def test_a_lost_manifest_is_uploaded_again():
    """The owner has all that it said, also where nothing is left there."""
    for everything in (False, True):
        with clouded() as store, store.mount() as mnt:
            segments, pointer = fill(mnt)
            mnt.umount()
            if everything:
                empty_bucket(store)
            else:
                os.unlink(os.path.join(store.cloud.dir, store.cloud.manifests()[0]))
                refused("clone", store.cloud.url, f"{store.dir}.clone", says=["`protofs fsck --cloud --repair`"])
            store.fsck("--cloud", ok=1)
            check_in("(repaired)", store.fsck("--cloud", "--repair").err, "fsck --cloud --repair")
            check_in("cloud: clean", store.fsck("--cloud", "--deep").out, "fsck --cloud after the repair")
            with cloned(store) as other, other.mount() as there:
                check_eq({k: v for k, v in wal(there).items() if v}, {k: v for k, v in segments.items() if v},
                         "the segments of a clone after the repair")
                check_in(pointer.segment, read_text(f"{there}/.protofs/roots/current"), "its root")


@pytest.mark.short
def test_a_stale_copy_is_fenced_though_its_next_manifest_is_missing():
    with clouded() as store, store.mount() as mnt:
        fill(mnt)
        mnt.umount()
        shutil.copytree(store.dir, store.dir + ".copy")
        known = len(store.cloud.manifests())
        mnt.start()
        fill(mnt)
        mnt.umount()
        os.unlink(os.path.join(store.cloud.dir, store.cloud.manifests()[known]))
        check_in("(repaired)", store.fsck("--cloud", "--repair").err, "fsck --cloud --repair")
        check_in("cloud: clean", store.fsck("--cloud").out, "fsck --cloud of a gap that no reader crosses")
        manifests = store.cloud.manifests()
        shutil.rmtree(store.dir)
        os.rename(store.dir + ".copy", store.dir)
        with store.mount("take_over", QUICK) as stale:
            wait_for(lambda: cloud_of(stale)["state"] == "fenced", "the copy to be fenced")
        check_eq(store.cloud.manifests(), manifests, "the manifests")


def test_what_scrub_misses_in_the_cloud_is_uploaded_again():
    with clouded() as store, store.mount() as mnt:
        segments, pointer = fill(mnt)
        name = next(n for n, data in segments.items() if n != pointer.segment and len(data) > 3 * BLOCK)
        key = f"{store.cloud.dir}/wal/{name}/{BLOCK:020}"
        done = protofs("scrub", mnt, "--cloud", "--quick")
        check_in("cloud: clean", done.out, "a quick scrub")
        check("read and" not in done.out, f"a quick scrub has read everything: {done.out}")
        os.unlink(key)
        refused("scrub", mnt, "--cloud", "--quick", says=[f"{BLOCK:020}", "re-uploads the missing objects"])
        flush(mnt)
        check(os.path.exists(key), "the object was not put again, though a flush says that all is there")
        check_in("cloud: clean", protofs("scrub", mnt, "--cloud").out, "the next scrub")
        refused("scrub", mnt, "--quick", code=2, says=["--cloud"])
        mnt.umount()

        # A store that lacks the bytes too must not report the remote as complete. Other uploads continue.
        os.unlink(key)
        with cloned(store, "--accept") as other, other.mount() as there:
            check_second_block_lost(there, name, segments[name])
        store.fsck("--cloud", "--repair")
        with cloned(store, "--take-over", "--download=no") as other, other.mount(QUICK) as there:
            os.unlink(key)
            refused("scrub", there, "--cloud", "--quick", says=[f"{BLOCK:020}"])
            wait_for(lambda: cloud_of(there)["state"] == "failed", "a failure report about bytes that exist nowhere")
            check_in("only a copy of the bucket", upload_text(there), ".ctl/upload")
            check_errno(errno.EROFS, "a flush", flush, there)
            put(there, b"new")
            wait_for(lambda: cloud_of(there)["bytes_behind"] == 0, "the upload of what is new")
            refused("umount", there, "--flush", says=["only a copy of the bucket"])


def test_a_backup_of_a_clone_fetches_each_segment_once():
    """Inherited segments never change, and the manifests have their checksums, so a backup of them needs no comparison."""
    with clouded() as store, store.mount() as mnt:
        data = random_bytes(40 * BLOCK)
        pointer = put(mnt, data)
        set_root(mnt, pointer)
        flush(mnt)
        mnt.umount()
        with cloned(store, "--take-over", "--download=no") as other, other.mount() as there:
            backup = f"{other.base}/backup"
            protofs("backup", there, backup)
            for mounted in (True, False):
                there.umount()
                shutil.rmtree(other / "cloud_page_cache")
                os.rename(f"{store.cloud.dir}/wal/{pointer.segment}", f"{store.base}/away")
                if mounted:
                    there.start()
                new = put(there if mounted else other.dir, b"new since the last one")
                said = protofs("backup", there if mounted else other.dir, backup).err.splitlines()
                # The audit may have noticed the missing objects by now.
                check_eq([line for line in said if "had copied before" not in line], [], "what the backup says")
                os.rename(f"{store.base}/away", f"{store.cloud.dir}/wal/{pointer.segment}")
            protofs("restore", backup, f"{other.base}/restored")
            for atom, want in (pointer, data), (new, b"new since the last one"):
                check_eq(protofs("cat", f"{other.base}/restored", atom, text=False).out, want, "what was restored")


def test_scrub_cloud_names_every_finding_and_needs_a_bucket():
    with clouded() as store, store.mount() as mnt:
        pointer = put(mnt, random_bytes(120 * BLOCK))  # more findings than one reply of the daemon holds
        settle(mnt)
        check_in("all read and compared", protofs("scrub", mnt, "--cloud").out, "the summary")
        for block in range(120):
            flip(f"{store.cloud.dir}/wal/{pointer.segment}/{block * BLOCK:020}", 77)
        done = refused("scrub", mnt, "--cloud")
        check_eq((done.err.count("is corrupt"), "120 problems" in done.out), (120, True), "the findings")
        settle(mnt)
        empty_bucket(store)
        refused("scrub", mnt, "--cloud", says=["there is no manifest"])
    with Store() as store:
        refused("scrub", store.dir, "--cloud", code=2, says=["no bucket"])


@pytest.mark.short
def test_ls_cloud_shows_the_objects():
    with clouded() as store, store.mount() as mnt:
        fill(mnt)
        for where in (mnt, store):
            if where is store:
                mnt.umount()
            found = json.loads(protofs("ls", where, "cloud", "--json").out)
            check_eq(sorted(o["key"] for o in found), store.cloud.keys(), f"the keys that ls {where} cloud lists")
            for entry in found:
                check_eq(entry["size"], len(plaintext(read(os.path.join(store.cloud.dir, entry["key"])))), entry["key"])
                check_eq((entry["cached"], entry["cache_path"]), (False, None), entry["key"])
                check(entry["last_modified"], f"{entry['key']} has no time")
        check_in(store.cloud.keys()[0], protofs("ls", store, "cloud").out, "ls as text")
        with cloned(store) as other, other.mount() as there:
            wal(there)
            cached = wait_for(lambda: [o for o in json.loads(protofs("ls", there, "cloud", "--json").out) if o["cached"]],
                              "a cached object")
            for entry in cached:
                check(os.path.exists(entry["cache_path"]), f"{entry['cache_path']} is not there")
    with Store() as store:
        refused("ls", store.dir, "cloud", code=2, says=["no bucket"])


def test_a_bucket_directory_is_restored():
    with clouded() as store, store.mount() as mnt:
        segments, pointer = fill(mnt)
        mnt.umount()
        # As an S3 tool has downloaded it: without extended attributes.
        shutil.copytree(store.cloud.dir, f"{store.base}/download", copy_function=shutil.copyfile)
        with Store(base=store.base, init=False) as other:
            protofs("restore", f"{store.base}/download", other.dir)
            with other.mount() as there:
                check_eq({n: d for n, d in wal(there).items() if n in segments}, segments, "the restored segments")
                check_eq(Pointer.of_json(read(there / "space/space_root")), pointer, "the restored root")
                check_eq(stats(there)["cloud"], None, "the cloud of a restored store")
                put(there, b"and it can be written to")
        # Only the manifest's checksum can detect the flipped byte.
        flip(f"{store.base}/download/wal/{pointer.segment}/{BLOCK:020}", 77)
        refused("restore", f"{store.base}/download", f"{store.base}/damaged", says=[pointer.segment, "corrupt"])


def check_second_block_lost(mnt, name, data):
    """wal/ serves copies, so it has zeros for lost bytes."""
    check_eq(read(mnt / f"wal/{name}"), data[:BLOCK] + bytes(BLOCK) + data[2 * BLOCK:], "the bytes around the hole")
    check_in(f"'.protofs/wal/{name}', from byte {BLOCK} to byte {2 * BLOCK - 1}", read_text(mnt / ".ctl/lost"), ".ctl/lost")


def test_a_bucket_that_has_lost_an_object_gives_back_the_rest():
    with clouded() as store, store.mount() as mnt:
        name = new_uuid()
        append(mnt / f"space/{name}", frame(random_bytes(4 * BLOCK)))
        segments, pointer = fill(mnt)
        mnt.umount()
        bucket, key = store.cloud.dir, f"wal/{name}/{BLOCK:020}"
        os.unlink(f"{bucket}/{key}")
        refused("clone", store.cloud.url, f"{store.base}/new", says=[key, "fsck --cloud --repair", "restore URL NEW --allow-data-loss"])
        refused("restore", bucket, f"{store.base}/new", says=[key, "--allow-data-loss"])
        with Store(base=store.base, init=False) as other:
            done = protofs("restore", bucket, other.dir, "--accept")
            check_in(f"{key}: bytes {BLOCK} to {2 * BLOCK}", done.err, "the warning")
            check_eq(done.err.count("not restored"), 1, "warnings")
            with other.mount() as there:
                check_second_block_lost(there, name, segments.pop(name))
                for segment, data in segments.items():
                    check_eq(read(there / f"wal/{segment}"), data, "a restored segment")
                check_eq(Pointer.of_json(read(there / "space/space_root")), pointer, "the restored root")
                check_eq(read(there / "space/notes"), b"a small file", "the auxiliary file")
        files, = (n for n, data in segments.items() if b"a small file" in data)
        for lost in (files, pointer.segment):
            shutil.rmtree(f"{bucket}/wal/{lost}")
        said = protofs("restore", bucket, f"{store.base}/new", "--accept").err
        for word in (files, "files may be missing", f"its root points at {pointer}"):
            check_in(word, said, "the warnings")


def test_a_lost_object_of_a_restored_store_is_no_doubt_about_small_files():
    """All segments of a restored store were imported; in a clone, only the manifest says which hold auxiliary files."""
    with clouded() as store, store.mount() as mnt:
        _, pointer = fill(mnt)
        mnt.umount()
        with Store(base=store.base, init=False) as other:
            protofs("restore", store.cloud.dir, other.dir)
            other.cloud = Cloud(other.base + "/second")
            os.makedirs(other.cloud.dir)
            with other.mount(f"cloud={other.cloud.url}", QUICK) as there:
                flush(there)
            with cloned(other, "--take-over") as third:
                os.unlink(f"{other.cloud.dir}/wal/{pointer.segment}/{0:020}")
                with third.mount() as last:
                    check_errno(errno.EIO, "reading the lost object", read, last / f"wal/{pointer.segment}")
                    check_eq(read(last / "space/notes"), b"a small file", "the auxiliary file of the clone")
                    write(last / "space/new", b"new")


def test_the_manual_restores_by_hand():
    """The script of docs/reference/bucket.md, as it stands there."""
    with open(os.path.join(CHECKOUT, "docs/reference/bucket.md")) as file:
        script = re.search(r"```bash\n(# restore-segments.*?)```", file.read(), re.S)[1]
    with clouded() as store, store.mount() as mnt:
        _, pointer = fill(mnt)
        append(mnt / f"space/{new_uuid()}", frame(random_bytes(2 * BLOCK + 100)))
        flush(mnt)
        append(mnt / f"space/{new_uuid()}", frame(b"x" * 100))
        settle(mnt)
        want = {n: d for n, d in wal(mnt).items() if d}
        refusal = run(["bash", "-euc", script, "restore-segments", store.cloud.dir, f"{store.base}/out"], ok=1).err
        check_in("run decrypt_bucket.py first", refusal, "what the script says of a compressed bucket")
        run([sys.executable, os.path.join(CHECKOUT, "scripts/decrypt_bucket.py"), store.cloud.dir, plain := f"{store.base}/plain"])
        run(["bash", "-euc", script, "restore-segments", plain, f"{store.base}/out"])
        got = {n: read(f"{store.base}/out/{n}") for n in os.listdir(f"{store.base}/out")}
        check_eq(got, want, "the segments")
        # A gap is named, never filled; all else is there, also for `restore`, which needs no root.
        name = pointer.segment
        os.unlink(f"{plain}/wal/{name}/{BLOCK:020}")
        done = run(["bash", "-euc", script, "restore-segments", plain, f"{store.base}/out"])
        check_in(f"{name} ends at byte {BLOCK}: ", done.err, "what the script says of a gap")
        want[name] = want[name][:BLOCK]
        got = {n: read(f"{store.base}/out/{n}") for n in os.listdir(f"{store.base}/out")}
        check_eq(got, want, "the segments, one with a gap")
        with Store(base=store.base, init=False) as other:
            check_in("holds no root", protofs("restore", f"{store.base}/out", other.dir, "--accept").err, "the warning")
            with other.mount() as there:
                check_eq({n: d for n, d in wal(there).items() if n in want}, want, "the segments of the store made of them")
