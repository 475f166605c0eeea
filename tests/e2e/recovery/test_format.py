"""The format number: what carries it, when it rises, and who refuses it.

If PROTOFS_PREVIOUS names the program of the previous release, as under `./dev upgrade`, further cases run it.
"""
import glob
import json
import os
import struct

import pytest

from bare_restore import plaintext
from cluster_lib import Cluster
from lib import (CHECKOUT, PROTOFS, MountFailed, Store, is_read_only, protofs, read, refused, run, stats, temporary_dir, wait_for,
                 write, xxh3)
from stored import records
from stored.cluster import StoredCluster, make_original, unpack
from stored.shared import FILES, RECORDS, feed

FORMAT = 9
UNNUMBERED = 1  # in the superblock of every earlier format
PREVIOUS_MANIFEST = 6
PREVIOUS = os.environ.get("PROTOFS_PREVIOUS")
STORES = f"{CHECKOUT}/tests/e2e/stores"
UPGRADED = f"is upgraded to format {FORMAT}"


def number_in(store):
    return struct.unpack_from("<I", read(f"{store}/superblock"), 8)[0]


def newest_manifest(bucket):
    return max(glob.glob(f"{bucket}/roots/" + "[0-9]" * 20))


def manifest_number(bucket):
    return json.loads(plaintext(read(newest_manifest(bucket))))["version"]


def points(base):
    return {"backup": [f"{base}/backup/roots/current", f"{base}/backup/roots/spare"], "wal": glob.glob(f"{base}/wal/.point-*"),
            "copy": glob.glob(f"{base}/copy/.protofs/data/.point-*")}


@pytest.fixture(name="new")
def everything_of_a_new_filesystem():
    with temporary_dir() as base, Store("--cloud", f"file://{base}/bucket", "--compression", "none") as store:
        with store.mount("stop_timeout=60") as mnt:
            write(mnt / f"{RECORDS}/record", b"data", sync=True)
            protofs("backup", mnt, f"{base}/backup")
            run(["cp", "-r", f"{mnt}/.", f"{base}/copy"])
            run(["cp", "-r", f"{mnt}/.protofs/wal", f"{base}/wal"])
            assert stats(mnt)["format"] == FORMAT and UPGRADED not in mnt.output()
        yield store, base


@pytest.mark.short
def test_a_store_its_bucket_and_its_copies_carry_the_number(new):
    store, base = new
    assert number_in(store) == manifest_number(f"{base}/bucket") == FORMAT
    for files in points(base).values():
        assert {json.loads(read(file).splitlines()[0])["segments"][-1] for file in files} == {f"format {FORMAT}"}


def test_a_higher_number_is_refused_whatever_the_flags(new):
    store, base = new
    for source, files in points(base).items():
        for file in files:
            line = read(file).splitlines(True)[0].replace(b"format %d" % FORMAT, b"format %d" % (FORMAT + 1))
            os.chmod(file, 0o600)
            write(file, line + (f"{xxh3(line)}\n".encode() if source == "copy" else b""))
        refused("restore", f"{base}/{source}", f"{base}/restored", "--allow-data-loss", says=["use a newer protofs"])
    before = read(f"{base}/backup/roots/current")
    refused("backup", store, f"{base}/backup", says=["use a newer protofs"])
    assert read(f"{base}/backup/roots/current") == before
    manifest = newest_manifest(f"{base}/bucket")
    text = read(manifest).replace(b'"version":%d' % FORMAT, b'"version":%d' % (FORMAT + 1))
    os.unlink(manifest)  # with its checksum
    write(manifest, text)
    refused("clone", f"file://{base}/bucket", f"{base}/clone", says=[f"format {FORMAT + 1}", "use a newer protofs"])


@pytest.fixture(name="old")
def everything_of_the_previous_release():
    with temporary_dir() as base:
        unpack(f"{STORES}/records/8.tar.xz", base)
        make_original(f"{base}/store")
        yield base


def check_records(base, mnt, has_history=True):
    assert {name: read(mnt / name) for name in records.FILES} == records.FILES
    if has_history:
        assert [line["name"] for line in feed(mnt, read(f"{base}/cursor").decode()) if "name" in line] == records.CHANGES
        assert [read(file) for file in glob.glob(f"{mnt}/.protofs/snap/*/rescued")][-1] == records.RESCUED


@pytest.mark.short
def test_the_first_writable_open_raises_it_and_says_so_once(old):
    with Store(init=False, at=f"{old}/store") as store:
        protofs("fsck", store, "--deep")
        with store.mount("ro") as mnt:
            check_records(old, mnt)
            assert stats(mnt)["format"] == FORMAT - 1
        assert number_in(store) == UNNUMBERED
        with store.mount() as mnt:
            assert mnt.output().count(UPGRADED) == 1 and number_in(store) == FORMAT
            check_records(old, mnt)
            write(mnt / "new", b"", sync=True)
            protofs("flush", mnt)
        assert manifest_number(f"{old}/bucket") == FORMAT
        with store.mount() as mnt:
            assert UPGRADED not in mnt.output()


@pytest.mark.parametrize("source", ["bucket", "backup", "copy"])
def test_a_copy_of_the_previous_release_gives_a_current_store(old, source):
    with Store(init=False) as store:
        if source == "bucket":
            protofs("clone", f"file://{old}/bucket", store, "--take-over")
        else:
            protofs("restore", f"{old}/{source}", store)
        with store.mount() as mnt:
            assert number_in(store) == FORMAT
            check_records(old, mnt, has_history=source != "copy")
        store.fsck("--deep")


def test_a_backup_keeps_the_format_of_its_store(old):
    assert UPGRADED not in protofs("backup", f"{old}/store", f"{old}/backup").err
    assert json.loads(read(f"{old}/backup/roots/current"))["segments"][-1] == "portable"
    protofs("flush", f"{old}/store")
    assert [UPGRADED in protofs("backup", f"{old}/store", f"{old}/backup").err for _ in range(2)] == [True, False]


def test_a_replica_rises_with_its_bucket(old):
    with Store(init=False) as clone, Store(init=False, at=f"{old}/store") as store:
        protofs("clone", f"file://{old}/bucket", clone)
        with clone.mount("follow") as replica:
            assert number_in(clone) == UNNUMBERED
            with store.mount("stop_timeout=60") as mnt:
                write(mnt / "new", b"")
            wait_for(lambda: os.path.exists(replica / "new"), "the file on the replica")
            assert number_in(clone) == FORMAT


def test_a_take_over_keeps_the_format_until_the_next_mount(old):
    with Store(init=False) as clone:
        protofs("clone", f"file://{old}/bucket", clone)
        for numbers in (UNNUMBERED, PREVIOUS_MANIFEST), (FORMAT, FORMAT):
            with clone.mount("take_over", "stop_timeout=60") as mnt:
                write(mnt / "new", b"")
            assert (number_in(clone), manifest_number(f"{old}/bucket")) == numbers


def test_an_owner_is_fenced_by_a_newer_format(new):
    store, base = new
    newest = newest_manifest(f"{base}/bucket")
    write(f"{newest[:-20]}{int(newest[-20:]) + 1:020}", read(newest).replace(b'"version":%d' % FORMAT, b'"version":%d' % (FORMAT + 1)))
    with store.mount("stop_timeout=0") as mnt:
        wait_for(lambda: is_read_only(mnt), "the fence")
        assert "use a newer protofs" in stats(mnt)["cloud"]["error"]["text"]


def test_a_cluster_rises_with_its_last_member():
    with StoredCluster(f"{STORES}/clusters/8-shared.tar.xz") as cluster:
        *early, last = cluster.members
        for member in early:
            member.start()
        write(cluster.leader() / "early", b"", sync=True)
        protofs("flush", cluster.leader())
        assert [number_in(member.store) for member in early] == [UNNUMBERED] * 2
        assert manifest_number(f"{cluster.base}/bucket") == PREVIOUS_MANIFEST
        assert "keeps format 8 until" in protofs("cluster", "status", cluster.leader(), ok=None).out
        last.start()
        wait_for(lambda: {number_in(member.store) for member in cluster.members} == {FORMAT}, "the upgrade of every store")
        wait_for(lambda: UPGRADED in cluster.leader().mount.output(), "the leader's message")
        write(cluster.leader() / "late", b"", sync=True)
        protofs("flush", cluster.leader())
        assert manifest_number(f"{cluster.base}/bucket") == FORMAT
        assert {name: read(last / name) for name in FILES} == FILES


def test_a_cluster_begins_its_journal_with_its_last_member():
    with StoredCluster(f"{STORES}/clusters/8-shared.tar.xz") as cluster:
        *early, last = cluster.members

        def write_and_remove(name):
            for member in early:
                write(member / name, b"work", sync=True)
                run(["rm", member / name])
            return protofs("log", cluster.leader(), "--all", ok=None).out

        for member in early:
            member.start()
        protofs("config", "set", cluster.leader(), "undo=yes")
        write_and_remove("early")
        last.start()
        wait_for(lambda: {number_in(member.store) for member in cluster.members} == {FORMAT}, "the upgrade of every store")
        log = write_and_remove("late")
        assert log.count(" rm ") == len(early) and "late" in log and "early" not in log


def test_a_new_member_takes_the_format_of_its_cluster_in_silence():
    with Cluster(3) as cluster:
        wait_for(lambda: {number_in(member.store) for member in cluster.members} == {FORMAT}, "the number in every store")
        assert not any(UPGRADED in member.mount.output() for member in cluster.members)


if PREVIOUS:
    def test_the_previous_release_refuses_all_of_it(new):
        store, base = new
        assert "use a newer protofs" in run([PREVIOUS, "status", store], ok=1).err
        assert "use a newer protofs" in run([PREVIOUS, "clone", f"file://{base}/bucket", f"{base}/clone"], ok=1).err
        for source in points(base):
            run([PREVIOUS, "restore", f"{base}/{source}", f"{base}/restored"], ok=1)

    def test_a_take_over_fences_an_owner_of_the_previous_release(tmp_path):
        with Store(init=False) as store, Store(init=False) as clone:
            run([PREVIOUS, "init", store, "--cloud", f"file://{tmp_path}/bucket", "--upload-interval", "100ms"])
            with store.mount(program=PREVIOUS) as old:
                write(old / "first", b"", sync=True)
                protofs("flush", old)
                protofs("clone", f"file://{tmp_path}/bucket", clone)
                with clone.mount("take_over") as mnt:
                    write(mnt / "new", b"", sync=True)
                    protofs("flush", mnt)
                    run(["touch", old / "late"], ok=None)
                    wait_for(lambda: is_read_only(old), "the fence")

    def test_umount_keeps_the_names_that_the_previous_daemon_would_drop():
        with Store(init=False) as store:
            run([PREVIOUS, "init", store])
            with store.mount(program=PREVIOUS) as mnt:
                write(mnt / f"{RECORDS}/record", b"data", sync=True)
                refused("umount", mnt, says=["portable=yes"])
                protofs("config", "set", mnt, "portable=yes")
            assert protofs("cat", store, "record").out == "data"

    def restart(member, program):
        member.mount.umount()
        member.program = program
        member.start()

    def test_a_member_goes_back_until_the_last_one_is_upgraded():
        with Cluster(3, program=PREVIOUS) as cluster:
            first, second, last = cluster.members
            for member, program in (first, PROTOFS), (second, PROTOFS), (first, PREVIOUS), (first, PROTOFS), (last, PROTOFS):
                assert {number_in(one.store) for one in cluster.members} == {UNNUMBERED}
                restart(member, program)
                cluster.wait_in_sync()
            wait_for(lambda: {number_in(member.store) for member in cluster.members} == {FORMAT}, "the upgrade of every store")
            with pytest.raises(MountFailed) as refusal:
                restart(first, PREVIOUS)
            assert "use a newer protofs" in refusal.value.output
