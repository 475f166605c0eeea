"""`protofs cache`, and which files eviction and the collector leave alone."""
import base64
import contextlib
import glob
import json
import os
import shutil
import sqlite3

import pytest

from cloud_lib import cloud_of, flush
from file_bucket import cloned, clouded
from lib import (MIB, PROTOFS, Store, check_eq, check_in, prompt, protofs, random_bytes, read, refused, run, stats,
                 wait_for, write)

LIMIT = "disk_max=24M"  # parts have 4 MiB
DATA = random_bytes(3 * MIB)


def cache(action, *paths):
    return json.loads(protofs("cache", action, "--json", *paths).out)


def expect(action, path, /, **wanted):
    found, = cache(action, path)
    check_eq({name: found[name] for name in wanted}, wanted, f"cache {action} {path}")
    return found


def seal(mnt):
    write(mnt / ".ctl/seal", b"1", flags=os.O_WRONLY)


def write_part(mnt, name, data=DATA):
    write(mnt / name, data, sync=True)
    seal(mnt)


def is_evicted(path):
    return expect("status", path)["local_bytes"] == 0


def crowd_out(mnt):
    """Writes until a file that is newer than all others has been evicted."""
    names = (f"ballast{n}" for n in range(len(os.listdir(mnt / ".")), 1000))
    write_part(mnt, first := next(names))
    while not is_evicted(mnt / first):
        write_part(mnt, next(names))


@contextlib.contextmanager
def outage(store):
    """The store must not be mounted at either end."""
    os.rename(store.cloud.dir, store.cloud.dir + ".away")
    yield
    os.rename(store.cloud.dir + ".away", store.cloud.dir)


@pytest.mark.short
def test_a_directory_is_evicted_pinned_and_unpinned():
    with clouded() as store:
        with store.mount("disk_max=1G") as mnt:
            os.makedirs(mnt / "dir/below")
            write_part(mnt, "dir2")
            write(mnt / "dir/below/file", DATA)
            os.link(mnt / "dir/below/file", mnt / "dir/link")
            expect("status", mnt / "dir", files=1, local_bytes=len(DATA), remote_bytes=0, pinned=False)
            expect("evict", mnt / "dir", local_bytes=0, cached_bytes=0, remote_bytes=len(DATA), pending_bytes=0)
            expect("pin", mnt / "dir/", cached_bytes=len(DATA), remote_bytes=0, pinned=True)
            expect("status", mnt / "dir/link", pinned=True)
            expect("status", mnt / "dir2", local_bytes=len(DATA), pinned=False)
            for action in "evict", "unpin":
                refused("cache", action, mnt / "dir/link", says=[f"'{mnt}/dir' is pinned"])
            expect("evict", mnt, files=2, local_bytes=0)
            expect("status", mnt / "dir", cached_bytes=len(DATA))

            os.rename(mnt / "dir2", mnt / "dir/moved")
            wait_for(lambda: expect("status", mnt / "dir")["remote_bytes"] == 0, "the download of a file that has moved in")
            expect("pin", mnt / "dir", cached_bytes=2 * len(DATA))
            write(mnt / "synced", b"", sync=True)
            mnt.kill9()
        with outage(store), store.mount("disk_max=1G") as mnt:
            for name in "link", "moved":
                check_eq(read(mnt / f"dir/{name}"), DATA, f"{name} after a crash, without the bucket")
            os.rename(mnt / "dir", mnt / "renamed")
            check_eq([(pin["path"], pin["files"]) for pin in cache("list", mnt)], [(mnt / "dir", 0)], "the pins")
            expect("unpin", mnt / "dir", pinned=False)
            check_eq(cache("list", mnt), [], "the pins")
            expect("evict", mnt / "renamed", cached_bytes=0)


def test_the_report_says_what_the_bucket_lacks():
    with clouded() as store:
        with store.mount() as mnt:
            write(mnt / "old", DATA)
            flush(mnt)
            wait_for(lambda: expect("status", mnt / "old", pending_bytes=0)["uploaded"] == "yes", "the upload of the metadata")
            with cloned(store) as clone, clone.mount("follow") as replica:
                expect("pin", replica / "old", remote_bytes=0, uploaded="yes")
        with outage(store), store.mount(LIMIT) as mnt:
            write(mnt / "new", b"not even synced")
            expect("status", mnt / "new", pending_bytes=15, uploaded="no")
            os.rename(mnt / "old", mnt / "renamed")
            wait_for(lambda: expect("status", mnt / "renamed")["uploaded"] == "data", "the load of the upload journal")
            refused("cache", "evict", mnt / "renamed", says=["cannot evict"])
            check_eq(protofs("cache", "status", mnt / "renamed").out.splitlines()[1].split(),
                     f"1 3.0 MiB 0 B 0 B 0 B data no {mnt}/renamed".split(), "the row")


def test_a_pinned_database_works_through_an_outage():
    """Each part has a little of it, so the parts cannot all stay."""
    def insert():
        with contextlib.closing(sqlite3.connect(mnt / "db/main")) as db, db:
            db.execute("create table if not exists t(x)")
            db.execute("insert into t values (?)", (DATA[:300_000],))
            return db.execute("select count(*) from t where x = ?", (DATA[:300_000],)).fetchone()[0]

    with clouded() as store:
        with store.mount(LIMIT) as mnt:
            os.mkdir(mnt / "db")
            cache("pin", mnt / "db")
            for n in range(8):
                insert()
                write_part(mnt, f"other{n}")
            mnt.remount()
            wait_for(lambda: crowd_out(mnt) or expect("status", mnt / "db", remote_bytes=0)["cached_bytes"], "a move to the cache")
            refused("cache", "pin", mnt, says=["half of this store's space"])
            check_eq(len(cache("list", mnt)), 1, "the pins after a refusal")
            mnt.kill9()
        with outage(store), store.mount("disk_max=48M") as mnt:
            check_eq(insert(), 9, "the rows")


def test_a_pinned_file_stays_until_it_outgrows_its_share():
    with clouded() as store, store.mount(LIMIT) as mnt:
        write_part(mnt, "file")
        cache("pin", mnt / "file")
        mnt.remount()
        crowd_out(mnt)
        cache("evict", mnt)
        expect("status", mnt / "file", local_bytes=len(DATA))

        write(mnt / "file", DATA * 10, sync=True)  # beyond disk_max
        wait_for(lambda: b"not all pinned files are kept" in read(mnt / ".ctl/errors"), "the report")
        wait_for(lambda: "pins_incomplete" in json.dumps(stats(mnt)["health"]), "degraded health")
        cache("unpin", mnt / "file")
        wait_for(lambda: stats(mnt)["health"]["state"] == "ok", "good health")


def write_interleaved(mnt):
    """Each block has a document among its photos."""
    for folder in "documents", "photos":
        os.mkdir(mnt / folder)
    for n in range(6):
        write(mnt / f"documents/{n}", DATA[n:n + 100_000], sync=True)
        write(mnt / f"photos/{n}", DATA, sync=True)


def check_documents_offline(store):
    with outage(store), store.mount("disk_max=1G") as mnt:
        for n in range(6):
            check_eq(read(mnt / f"documents/{n}"), DATA[n:n + 100_000], "a document without the bucket")


@pytest.mark.parametrize("where", ["local", "pinned", "cached"])
def test_an_eviction_frees_the_named_files_and_no_others(where):
    with clouded(block="5M") as store:
        with store.mount("disk_max=1G") as mnt:
            write_interleaved(mnt)
            if where == "pinned":
                cache("pin", mnt / "documents")
            elif where == "cached":
                expect("evict", mnt, local_bytes=0)
                protofs("warm", mnt)
            refused("cache", "evict", mnt / "documents/3", says=["is pinned" if where == "pinned" else "need the same chunks"])
            cache("evict", *glob.glob(mnt / "photos/*"))
            assert expect("status", mnt / "photos", local_bytes=0)["cached_bytes"] < 3 * MIB
            assert sum(os.stat(file).st_blocks * 512 for file in glob.glob(store / ("cloud_page_cache/*/" + "?" * 32))) < 4 * MIB
            expect("status", mnt / "documents", remote_bytes=0)
        check_documents_offline(store)


def test_small_files_are_evicted_together():
    with clouded() as store, store.mount("disk_max=1G") as mnt:
        paths = [mnt / str(n) for n in range(30)]
        for path in paths:
            write(path, DATA[:10_000])
        check_eq({row["remote_bytes"] for row in cache("evict", *paths)}, {10_000}, "the evicted bytes")
        mnt.remount()
        check_eq({read(path) for path in paths}, {DATA[:10_000]}, "the files")


def test_an_eviction_fails_if_the_other_files_do_not_fit_the_cache():
    with clouded() as store, store.mount("disk_max=1G", "cache_max=1M") as mnt:
        write(mnt / "named", DATA[:MIB // 2], sync=True)
        write(mnt / "other", DATA, sync=True)
        refused("cache", "evict", mnt / "named", says=["the cache has no room"])
        expect("status", mnt, remote_bytes=0)


def test_a_pin_downloads_only_its_chunks_also_after_the_cache_was_deleted():
    with clouded(block="5M") as store:
        with store.mount("disk_max=1G") as mnt:
            write_interleaved(mnt)
            expect("evict", mnt, local_bytes=0)
            for deleted in "nothing", "cloud_page_cache/*/*", "cloud_page_cache/*", "cloud_page_cache":
                before = cloud_of(mnt)["bytes_received"]
                for path in glob.glob(store / deleted):
                    run(["rm", "-rf", path], ok=(0, 1))  # the daemon may be adding a file
                expect("pin", mnt / "documents", remote_bytes=0)
                assert 600_000 <= cloud_of(mnt)["bytes_received"] - before <= 6 * (200_000 + MIB // 4)
        check_documents_offline(store)


def test_pinned_files_return_by_themselves_after_the_cache_was_deleted():
    """The first loss may meet a survey that was due anyway. The periodic one takes a minute."""
    with clouded(block="5M") as store:
        with store.mount("disk_max=1G") as mnt:
            write_interleaved(mnt)
            expect("evict", mnt, local_bytes=0)
            expect("pin", mnt / "documents", remote_bytes=0)
            for _ in range(3):
                before = cloud_of(mnt)["bytes_received"]
                run(["rm", "-rf", store / "cloud_page_cache"], ok=(0, 1))  # the daemon may be adding a file
                with prompt("the new download"):
                    wait_for(lambda: cloud_of(mnt)["bytes_received"] >= before + 600_000, "the pinned files")
                wait_for(lambda: expect("status", mnt / "documents")["remote_bytes"] == 0, "their place in the cache")
        check_documents_offline(store)


def test_a_small_read_passes_the_download_of_a_pin():
    """The pause after one block of the pin lasts over an hour."""
    with clouded(block="5M") as store, store.mount("disk_max=1G") as mnt:
        write(mnt / "letter", DATA[:100_000], sync=True)
        write(mnt / "between", DATA[:MIB], sync=True)
        write(mnt / "film", DATA * 4, sync=True)
        os.mkdir(mnt / "pinned")
        expect("evict", mnt, local_bytes=0)
        mnt.remount()
        cache("pin", mnt / "pinned")
        protofs("config", "set", mnt, "download_bandwidth=1K")
        os.rename(mnt / "film", mnt / "pinned/film")
        wait_for(lambda: expect("status", mnt / "pinned")["cached_bytes"], "the first block")
        with prompt("the read"):
            check_eq(read(mnt / "letter"), DATA[:100_000], "the letter")


@pytest.mark.parametrize("use", ["held", "reopened"])
def test_a_file_in_use_outlasts_newer_ones(use):
    """Nothing reads the file."""
    with clouded() as store, store.mount("disk_max=1G") as mnt:
        for name in "hot", *"abcdefg":
            write_part(mnt, name)
        flush(mnt)
        wait_for(lambda: expect("status", mnt / "g")["used_ns"], "the newest file can be evicted")
        newest = expect("status", mnt / "g")["used_ns"]
        with open(mnt / "hot", "rb") as file:
            for _ in range(2):  # the open alone counts only once
                if use == "reopened":
                    file.close()
                    os.close(os.open(mnt / "hot", os.O_RDONLY))
                wait_for(lambda: expect("status", mnt / "hot")["used_ns"] > newest, "the daemon's look at the files in use")
                newest = expect("status", mnt / "hot")["used_ns"]
        protofs("config", "set", mnt, LIMIT)
        wait_for(lambda: is_evicted(mnt / "a") and is_evicted(mnt / "b"), "eviction")
        expect("status", mnt / "hot", local_bytes=len(DATA))


def test_unpin_prefers_the_name_to_a_link_that_has_replaced_it():
    with clouded() as store, store.mount() as mnt:
        os.makedirs(mnt / "dir/below")
        cache("pin", mnt / "dir/below", mnt / "dir")
        os.rename(mnt / "dir", mnt / "target")
        os.symlink("target", mnt / "dir")
        cache("pin", mnt / "dir")
        for path, left in ("dir/below", ["dir", "target"]), ("dir/", ["target"]), ("dir", []):
            cache("unpin", mnt / path)
            check_eq([pin["path"] for pin in cache("list", mnt)], [mnt / name for name in left], f"the pins without {path}")


def test_a_pin_replaces_torn_cache_files():
    with clouded() as store:
        with store.mount("disk_max=1G") as mnt:
            write_part(mnt, "file")
            expect("evict", mnt / "file", local_bytes=0)
            protofs("warm", mnt / "file")
        with open(max(glob.glob(store / "cloud_page_cache/*/*"), key=os.path.getsize), "r+b") as torn:
            os.pwrite(torn.fileno(), bytes(4096), 4096)
        with store.mount("disk_max=1G") as mnt:
            expect("pin", mnt / "file", remote_bytes=0)
        with outage(store), store.mount("disk_max=1G") as mnt:
            check_eq(read(mnt / "file"), DATA, "the file without the bucket")


def test_an_explicit_gc_announces_its_download():
    with clouded("--undo=no") as store, store.mount("disk_max=1G") as mnt:
        for name in "abcd":
            write(mnt / name, DATA, sync=True)
        mnt.remount()
        expect("evict", mnt, local_bytes=0)
        os.unlink(mnt / "a")
        estimate = json.loads(protofs("gc", mnt, "--dry-run", "--json").out)
        check_eq(estimate["download_bytes"], stats(mnt)["bytes_remote"], "the estimate")
        check_in("download  up to 12.0 MiB", protofs("gc", mnt, "--dry-run").out, "its text")
        protofs("gc", mnt)
        expect("status", mnt, remote_bytes=0, local_bytes=3 * len(DATA))
        for name in "bcd":
            check_eq(read(mnt / name), DATA, name)


def test_a_slow_download_does_not_delay_the_unmount():
    with clouded() as store, store.mount("disk_max=1G", "stop_timeout=4m") as mnt:
        os.mkdir(mnt / "pinned")
        cache("pin", mnt / "pinned")
        write_part(mnt, "file")
        expect("evict", mnt / "file", remote_bytes=len(DATA))
        protofs("config", "set", mnt, "download_bandwidth=1K")
        os.rename(mnt / "file", mnt / "pinned/file")
        wait_for(lambda: expect("status", mnt / "pinned")["cached_bytes"], "the first block, after which the download pauses")
        with prompt("the unmount"):
            mnt.umount()


def test_unusual_names_are_escaped():
    with clouded() as store, store.mount() as mnt:
        for name in "a\nb", "\udcff":
            write(mnt / name, b"")
        check_in(f"{mnt}/a\\012b\n", protofs("cache", "pin", mnt / "a\nb").out, "the row")
        expect("pin", mnt / "\udcff", path=None, base64=base64.b64encode(os.fsencode(mnt / "\udcff")).decode())


@pytest.mark.root("to act as another user")
@pytest.mark.also_idmap
def test_other_users_are_refused():
    with clouded() as store, store.mount("allow_other") as mnt:
        os.chmod(store.base, 0o755)
        program = shutil.copy(PROTOFS, store.base)
        check_in("only the mount's owner", run([program, "cache", "pin", mnt], ok=1, user="nobody", cwd="/").err, "the refusal")


def test_refusals():
    with clouded() as store, store.mount() as mnt:
        write(mnt / "file", DATA[:MIB])
        os.mkdir(mnt / "snap/one")
        for action, path, why in [("evict", mnt / "file", "disk_max=auto"), ("pin", mnt / "snap/one/file", "of a snapshot"),
                                  ("pin", mnt / "missing/file", "No such file"), ("unpin", mnt / "missing", "No such file"),
                                  ("status", store.dir, "not in a protofs mount")]:
            refused("cache", action, path, says=[path, why])
    with Store() as store, store.mount() as mnt:
        refused("cache", "status", mnt, says=["has no bucket"])
