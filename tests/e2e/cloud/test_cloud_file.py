"""A store whose bucket is a directory: uploads, flushes, kill -9, settings and wrong use."""
import contextlib
import errno
import json
import os
import re
import shutil
import stat
import subprocess
import threading
import time

import pytest

from cloud_lib import BLOCK, QUICK, cloud_of, faulty, flush, set_root, upload_text, wal
from file_bucket import Cloud, check_bucket, cloned, clouded, durable, fill, make_dir
from lib import (MIB, PATIENCE, PROTOFS, STRACE, Failure, Pointer, Store, append, check, check_eq, check_errno, check_in, flip,
                 frame, is_mounted, let_time_pass, need, new_uuid, protofs, put, random_bytes, read, read_text, refused, rng, run,
                 stats, temporary_dir, wait_for, write)


@pytest.mark.short
def test_what_is_written_is_uploaded():
    with clouded() as store, store.mount() as mnt:
        pointers = [put(mnt, random_bytes(n)) for n in (10, BLOCK, 3 * BLOCK + 17, 100)]
        root = set_root(mnt, pointers[-1])
        append(mnt / f"space/{new_uuid()}", frame(random_bytes(5 * BLOCK)))
        check_bucket(mnt, store.cloud)
        check(store.cloud.manifests(), "no manifest was uploaded")
        wait_for(lambda: cloud_of(mnt)["state"] == "idle", "an idle uploader")  # deltas are deleted after the flush
        text = upload_text(mnt)
        for part in (store.cloud.url, "state      idle", "behind     0 B", f"root {root['seq']}", "error      none"):
            check_in(part, text, ".ctl/upload")
        cloud = cloud_of(mnt)
        check_eq((cloud["state"], cloud["bytes_behind"], cloud["root_seq"]), ("idle", 0, root["seq"]), "stats.json")
        check(cloud["requests"]["put"] >= 6, f"requests: {cloud['requests']}")
        metrics = read_text(mnt / ".ctl/metrics")
        check_in('protofs_cloud_requests_total{kind="put"}', metrics, "metrics")
        check_in("protofs_cloud_bytes_behind 0", metrics, "metrics")
        check_in("cloud      file://", protofs("status", mnt).out, "protofs status")
        mnt.umount()
        check_in(f"cloud      {store.cloud.url}, unmounted, compressed\n", protofs("status", store).out, "status without a mount")
        check_eq(json.loads(protofs("status", store, "--json").out)["cloud"]["state"], "unmounted", "the same as JSON")


@pytest.mark.short
def test_nothing_to_upload_means_no_request():
    """A snapshot that falls due would be something to upload."""
    with clouded("--undo=no") as store, store.mount() as mnt:
        set_root(mnt, put(mnt, b"x" * 1000))
        flush(mnt)
        wait_for(lambda: cloud_of(mnt)["state"] == "idle", "an idle uploader")
        before = cloud_of(mnt)["requests"]
        let_time_pass(1.5, "an idle mount must stay silent")
        check_eq(cloud_of(mnt)["requests"], before, "requests of an idle mount")


def test_a_flush_of_nothing_new_checks_the_remote():
    with clouded() as store, store.mount() as mnt:
        fill(mnt)
        flush(mnt)
        for again in (False, True):
            if again:
                mnt.umount()
            for name in os.listdir(store.cloud.dir):
                shutil.rmtree(f"{store.cloud.dir}/{name}")
            if again:
                os.mkdir(f"{store.cloud.dir}/roots")
                mnt.start()  # checks the remote by itself
                wait_for(lambda: cloud_of(mnt)["state"] == "idle", "an idle uploader")
            else:
                flush(mnt)
            for segment, data in wal(mnt).items():
                if data:
                    check_eq(store.cloud.assemble(segment), data, f"segment {segment} in the bucket")
            wait_for(lambda: "lost all its manifests" in read_text(mnt.logs[-1]), "a message about it in the log")


@pytest.mark.short
def test_a_store_without_a_cloud_says_nothing_of_one():
    with Store() as store, store.mount() as mnt:
        names = os.listdir(mnt / ".ctl")
        for name in ("upload", "flush"):
            check(name not in names, f".ctl lists {name}")
            check_errno(errno.ENOENT, name, os.stat, mnt / f".ctl/{name}")
        check_eq(stats(mnt)["cloud"], None, "the cloud in stats.json")
        check("protofs_cloud" not in read_text(mnt / ".ctl/metrics"), "metrics speak of a cloud")
        pointer = put(mnt, b"x")
        check_eq(durable(mnt / f"wal/{pointer.segment}")["cloud"], 0, "bytes in the cloud")
        refused("umount", mnt, "--flush", code=2, says=["no bucket"])
        check(is_mounted(str(mnt)), "umount --flush has unmounted it nevertheless")


@pytest.mark.short
def test_xattrs_tell_what_is_where():
    with clouded() as store, store.mount() as mnt:
        pointer = put(mnt, random_bytes(2 * BLOCK))
        root = set_root(mnt, pointer)
        flush(mnt)
        size = os.stat(mnt / f"wal/{pointer.segment}").st_size
        check_eq(durable(mnt / f"wal/{pointer.segment}"), {"local": size, "quorum": 0, "cloud": size}, "the segment")
        check_eq(durable(mnt / f"atoms/{pointer}")["cloud"], 2 * BLOCK + 9, "the atom")
        check_eq(durable(mnt / f"roots/{root['seq']}")["cloud"], 2 * BLOCK + 9, "the root")


def test_umount_flush_leaves_nothing_behind():
    with clouded() as store:
        protofs("mount", store.dir, make_dir(store, "m"), "-o", "upload_interval=1h")
        mnt = os.path.join(store.base, "m")
        try:
            pointer = put(mnt, random_bytes(7 * BLOCK + 5))
            data = read(f"{mnt}/.protofs/wal/{pointer.segment}")
        finally:
            done = protofs("umount", mnt, "--flush", "-v")
        check_in("in its bucket", done.err, "what umount --flush -v says")
        check("yet" not in done.err, f"something was left: {done.err}")
        check_eq(store.cloud.assemble(pointer.segment), data, "the segment in the bucket")


def test_a_flush_leaves_no_compaction_for_later():
    """A later compaction would put the remote's copy of the auxiliary files behind again, without any write."""
    with clouded() as store, store.mount() as mnt:
        for _ in range(30):
            write(mnt / "space/notes", random_bytes(BLOCK), flags=os.O_WRONLY | os.O_CREAT)  # O_TRUNC would log each version
        flush(mnt)
        kept = sum(map(len, wal(mnt).values()))
        check(kept < MIB, f"{kept} bytes of one auxiliary file are left to be compacted")
        check_eq(cloud_of(mnt)["bytes_behind"], 0, "bytes behind")


def test_umount_flush_fails_if_something_was_written_too_late():
    with clouded() as store, store.mount("upload_interval=1h") as mnt:
        path = mnt / f"space/{new_uuid()}"
        append(path, frame(b"early"))
        fd = os.open(path, os.O_WRONLY | os.O_APPEND)
        umount = subprocess.Popen([PROTOFS, "umount", "--flush", "--lazy", str(mnt)], stderr=subprocess.PIPE, text=True)
        try:
            wait_for(lambda: not is_mounted(str(mnt)), "the mount to go")
            os.write(fd, frame(b"late" * 1000))
        finally:
            os.close(fd)
        _, said = umount.communicate(timeout=PATIENCE)
        check_eq(umount.returncode, 7, f"exit code of umount, which said {said!r}")
        check_in("3.9 KiB of it is not in its bucket", said, "the message of umount")
        mnt.daemon.wait()
        mnt.ended()
        mnt.start()
        set_root(mnt, Pointer(os.path.basename(path), 0))
        protofs("umount", mnt, "--flush")
        mnt.daemon.wait()
        mnt.ended()


def test_umount_flush_ends_when_something_can_never_be_there():
    with Store() as store:
        store.cloud, name = Cloud(store.base), new_uuid()
        with store.mount() as mnt:
            append(mnt / f"space/{name}", frame(random_bytes(30 * 65536)), sync=True)
            write(f"{mnt}/.protofs/.ctl/seal", b"1")
        part, = (f for f in os.listdir(f"{store.dir}/segments/{name}") if re.fullmatch(r"\d+", f))
        flip(f"{store.dir}/segments/{name}/{part}", 10 * 65536)
        mnt = make_dir(store, "m")
        protofs("mount", store.dir, mnt, "-o", f"cloud={store.cloud.url},upload_interval=100ms")
        pointer = put(mnt, b"it is no one else's trouble")
        done = protofs("umount", mnt, "--flush", ok=1)
        check_in(name, done.err, "what umount --flush says")
        check_eq(store.cloud.assemble(pointer.segment), read(f"{mnt}/.protofs/wal/{pointer.segment}"), "another segment")
        protofs("umount", mnt, ok=7)


def test_umount_flush_shows_how_far_it_is():
    terminal = ["script", "-qec"]
    if run([*terminal, "true", "/dev/null"], ok=None).code != 0:
        pytest.skip("no pseudo-terminals here: is /dev/pts mounted?")
    with faulty() as (server, store):
        mnt, screen, answer = make_dir(store, "m"), f"{store.base}/screen", threading.Event()
        server.fault("hold", until=answer, method="PUT", key="*/wal/*", times=None)
        protofs("mount", store.dir, mnt, env=store.env)
        put(mnt, random_bytes(3 * BLOCK))
        command = [*terminal, f"{PROTOFS} umount --flush {mnt}", "/dev/null"]
        with open(screen, "wb") as out, subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=out) as umount:
            try:
                wait_for(lambda: re.search(rb"uploading +\d+ % [#.]+", read(screen)), "a progress bar")
            finally:
                answer.set()
        check_eq(umount.returncode, 0, "the exit code of umount")
        check(not is_mounted(mnt), "it is still mounted")


def test_a_flush_returns_though_others_keep_writing():
    with clouded("--bandwidth", "1M") as store, store.mount() as mnt:
        put(mnt, random_bytes(500_000))
        flushed = threading.Thread(target=flush, args=(mnt,))
        flushed.start()
        until = time.monotonic() + PATIENCE
        while flushed.is_alive() and time.monotonic() < until:
            put(mnt, random_bytes(100_000))
            let_time_pass(0.04, "the pace of the workload")
        in_time = not flushed.is_alive()
        flushed.join()
        check(in_time, "the flush waited for what came after it")


def test_a_clone_is_quick_whatever_the_size():
    with clouded(block="1M") as store, store.mount() as mnt:
        for _ in range(3):
            pointer = put(mnt, random_bytes(40 * MIB))
        set_root(mnt, pointer)
        flush(mnt)
        start = time.monotonic()
        with cloned(store) as other, other.mount() as there:
            check_eq(len(read(there / f"atoms/{pointer}")), 40 * MIB, "the newest atom")
            received = cloud_of(there)["bytes_received"]
            check(received < 60 * MIB, f"{received} bytes were fetched for an atom of 40 MiB")
            print(f"      cloned, mounted and read 40 MiB in {time.monotonic() - start:.1f} s")


def test_reads_of_one_object_share_its_fetch():
    with clouded(block="1M") as store, store.mount() as mnt:
        pointer = put(mnt, random_bytes(8 * MIB))
        flush(mnt)
        want = read(mnt / f"atoms/{pointer}")
        with cloned(store) as other, other.mount() as there:
            got = []
            readers = [threading.Thread(target=lambda: got.append(read(there / f"atoms/{pointer}"))) for _ in range(8)]
            for reader in readers:
                reader.start()
            for reader in readers:
                reader.join()
            check(all(data == want for data in got) and len(got) == 8, "what they read")
            check(cloud_of(there)["bytes_received"] < 11 * MIB, f"fetched {cloud_of(there)['bytes_received']} bytes")


def test_a_damaged_cache_is_fetched_again():
    with clouded() as store, store.mount() as mnt:
        segments, _ = fill(mnt)
        mnt.umount()
        with cloned(store) as other, other.mount() as there:
            check_eq(wal(there), segments, "the segments")
            there.umount()
            cache = other / "cloud_page_cache/server_1"
            for name in os.listdir(cache):
                if len(name) == 32:
                    flip(os.path.join(cache, name), 4096)
            write(os.path.join(cache, "cache_mappings.json"), b"{ no json")
            there.start()
            check_eq(wal(there), segments, "the segments after damage of the cache")
            check(cloud_of(there)["cache_damaged"] > 0, "nobody noticed")


def test_umount_returns_when_the_daemon_has_left_the_store():
    """The cache, which lies in it, too, is closed last."""
    need("strace")
    with clouded() as store, store.mount() as mnt:
        fill(mnt)
        slow = [*STRACE, "-f", "-o", "/dev/null", "-e", "inject=/^rename:delay_enter=100ms"]
        with cloned(store) as other, other.mount(wrapper=slow) as there:
            wal(there)
            protofs("umount", there)
            inode = os.stat(other / "cloud_page_cache/server_1/cache_mappings.json").st_ino
            there.daemon.wait()
            there.ended()
            check_eq(os.stat(other / "cloud_page_cache/server_1/cache_mappings.json").st_ino, inode,
                     "the cache's file when umount has returned, and when the daemon has ended")


def test_kill9_of_the_daemon_loses_nothing_and_uploads_nothing_twice():
    with clouded() as store, store.mount() as mnt:
        for i in range(8):
            pointer = put(mnt, random_bytes(rng.randrange(1, 4 * BLOCK)))
            root = set_root(mnt, pointer)
            let_time_pass(rng.random() * 0.3, "the kill lands anywhere")
            mnt.kill9()
            before = {k: os.stat(os.path.join(store.cloud.dir, k)).st_mtime_ns for k in store.cloud.keys()}
            mnt.start()
            check_bucket(mnt, store.cloud)
            for key, mtime in before.items():
                path = os.path.join(store.cloud.dir, key)
                with contextlib.suppress(FileNotFoundError):  # a superseded delta
                    check_eq(os.stat(path).st_mtime_ns, mtime, f"{key} was written again in round {i}")
            check_eq(cloud_of(mnt)["root_seq"], root["seq"], "the root in the cloud")


def test_durability_cloud_waits_for_the_cloud():
    with clouded("--durability", "cloud") as store, store.mount() as mnt:
        check_in("waits for the bucket", upload_text(mnt), ".ctl/upload")
        pointer = put(mnt, random_bytes(1000))
        length = os.stat(mnt / f"wal/{pointer.segment}").st_size
        check(len(store.cloud.assemble(pointer.segment)) >= length, "put returned before the bytes were there")
        root = set_root(mnt, pointer)
        check_eq(cloud_of(mnt)["root_seq"], root["seq"], "the root in the cloud right after its publication")
        name = new_uuid()
        append(mnt / f"space/{name}", frame(b"y" * 500), sync=True)
        check_eq(store.cloud.assemble(name), frame(b"y" * 500), "the foreign segment right after its fsync")
        mnt.umount()
        # An unmounted store does not report success before the upload either.
        pointer = put(store, b"offline")
        check_in(frame(b"offline"), store.cloud.assemble(pointer.segment), "the atom that was put without a mount")


def test_a_directory_is_a_cloud_or_a_backup():
    """Otherwise `restore` would build a store from the wrong one, and report success."""
    with clouded() as store, Store() as other, store.mount() as mnt:
        bucket, backup, both = store.cloud.dir, f"{store.base}/backup", f"{store.base}/both"
        set_root(mnt, put(mnt, b"of the cloud"))
        flush(mnt)
        protofs("root", other, "set", str(put(other, b"of the backup")))
        before = store.cloud.keys()
        for where in (other, mnt):
            refused("backup", where, bucket, says=["bucket of a store", "another directory"])
        check_eq(store.cloud.keys(), before, "the files of the cloud")
        protofs("backup", other, backup)
        with Store(base=store.base, init=False) as third:
            protofs("init", third, "--cloud", f"file://{backup}")
            os.mkdir(f"{third.base}/mnt")
            refused("mount", third, f"{third.base}/mnt", says=["backup of a store", "cloud.conf"])
        # As an older protofs let it come.
        shutil.copytree(bucket, both)
        shutil.copytree(backup, both, dirs_exist_ok=True)
        with Store(base=store.base, init=False) as restored:
            refused("restore", both, restored.dir, says=["a backup", "and a bucket", "clone"])
            check(not os.path.exists(restored.dir), "a refused restore has made something")
            for name in os.listdir(f"{both}/roots"):
                if name.isdigit():
                    os.unlink(f"{both}/roots/{name}")
            protofs("restore", both, restored.dir)
            root = Pointer.of_json(protofs("root", restored, "show", "--json").out)
            check_eq(protofs("cat", restored, str(root)).out, "of the backup", "what was restored")


# ---- Settings and wrong use ----------------------------------------------------------------------


def test_settings_are_remembered_and_overridden():
    with clouded("--transfers", "3", "--bandwidth", "100M") as store:
        text = read_text(store / "cloud.conf")
        for line in (f"cloud = {store.cloud.url}", "upload_interval = 100ms", "transfers = 3", "bandwidth = 104857600"):
            check_in(line, text, "cloud.conf")
        check_eq(stat.S_IMODE(os.stat(store / "cloud.conf").st_mode), 0o600, "the mode of cloud.conf")
        with store.mount("durability=cloud", "transfers=1") as mnt:
            check_eq(cloud_of(mnt)["durability"], "cloud", "durability by option")
        check_eq(read_text(store / "cloud.conf"), text, "cloud.conf after a mount with other options")
        with store.mount() as mnt:
            check_eq(cloud_of(mnt)["durability"], "local", "durability as remembered")
        store.fsck()


def test_the_first_mount_with_a_cloud_is_remembered():
    with Store("--block-size", "64K") as store:
        cloud = Cloud(store.base)
        with store.mount(f"cloud={cloud.url}", QUICK) as mnt:
            put(mnt, b"x")
            check_bucket(mnt, cloud)
        with store.mount() as mnt:
            check_eq(cloud_of(mnt)["url"], cloud.url, "the cloud of the next mount")
        refused("mount", store.dir, make_dir(store, "m"), "-o", f"cloud=file://{store.base}/other", code=2,
                says=[cloud.url, "other"])


def test_wrong_usage_is_reported():
    with Store() as store:
        mnt = make_dir(store, "m")

        def no_mount(option, *says):
            refused("mount", store.dir, mnt, "-o", option, code=2, says=says)

        no_mount("durability=cloud", "bucket")
        no_mount("durability=quorum", "peers")
        no_mount("disk_max=1G", "bucket")
        no_mount("cloud=mem:", "mem:")
        no_mount("cloud=s3://key:secret@bucket", "user name or password")
        no_mount("cloud=ftp://x", "s3://")
        no_mount(f"cloud=file://{store.base}/b,take_over,ro", "take_over")
        write(store / "cloud.conf", b"colour = red\n")
        refused("mount", store.dir, mnt, code=2, says=["cloud.conf", "colour"])
        refused("status", store.dir, code=2, says=["cloud.conf", "colour"])
        os.unlink(store / "cloud.conf")
        check(not is_mounted(mnt), "it is mounted")
        check(not os.path.exists(f"{store.base}/b"), "a refused mount has made the bucket")


def test_a_store_in_memory_has_a_cloud_in_memory():
    with temporary_dir() as base:
        mnt = f"{base}/m"
        os.mkdir(mnt)
        protofs("mount", "mem:", mnt, "-o", f"cloud=mem:,{QUICK}")
        try:
            pointer = put(mnt, random_bytes(100_000))
            flush(mnt)
            check_eq(durable(f"{mnt}/atoms/{pointer}")["cloud"], 100_009, "bytes in the cloud")
        finally:
            protofs("umount", mnt)


def test_a_bucket_with_other_blocks_or_another_owner_is_refused():
    with clouded() as store, store.mount() as mnt:
        fill(mnt)
        mnt.umount()
        keys = store.cloud.keys()
        with Store("--block-size", "128K", base=store.base) as other, other.mount(f"cloud={store.cloud.url}", QUICK) as there:
            with contextlib.suppress(Failure, OSError):
                put(there, b"x" * 1000)
            wait_for(lambda: cloud_of(there)["state"] in ("fenced", "failed"), "a refusal")
            check(cloud_of(there)["error"], "it does not say why")
        check_eq(store.cloud.keys(), keys, "what lies in the bucket")
