"""Read replicas follow a bucket, and take it over."""
import contextlib
import errno
import json
import os
import re
import signal
import sqlite3
import threading
import time

import pytest

import s3_fault_server
from cloud_lib import BLOCK, PREFIX, QUICK, S3Store, check_uploaded, cloud_of, faulty, flush, flush_and_stop, set_root
from lib import (CHECKOUT, LONG, PATIENCE, PROTOFS, Pointer, Store, append, check, check_eq, check_errno, check_in, file_names,
                 flip, frame, need, new_uuid, pause, protofs, put, random_bytes, read, read_text, refused, remove_tree, shell, stats,
                 temporary_dir, wait_for, write)
from guide_policy import grant_as_in_the_guide
from s3_lib import rgw


def health(mnt):
    found = stats(mnt)["health"]
    return found["state"], [reason["reason"] for reason in found["reasons"]]


def catch_up(replica, owner):
    """Uploads everything, and waits until the replica's tree shows it."""
    mark = new_uuid().encode()
    write(owner / "mark", mark)
    flush(owner)

    def shows_mark():
        with contextlib.suppress(OSError):
            return read(replica / "mark") == mark
        return False
    wait_for(shows_mark, "the replica to catch up")


def collect(owner):
    write(owner / ".ctl/sweep", b"1", flags=os.O_WRONLY)


def data_segments(server):
    return {key.split("/")[-2] for key in list(server.buckets["bucket"]) if "/wal/" in key}


@contextlib.contextmanager
def replica_of(store, *options):
    with store.clone() as clone, clone.mount("follow", *options) as replica:
        yield replica


def everything_follows(store):
    with store.mount() as owner:
        write(owner / "file", b"old")
        write(owner / "goes", b"soon")
        flush(owner)
        with replica_of(store) as replica, open(replica / "file", "rb", 0) as held:
            check_eq(held.read(), b"old", "the file")
            check(os.path.exists(replica / "goes") and not os.path.exists(replica / "new"), "the names at first")
            os.mkdir(owner / "snap/before")
            segment, content = new_uuid(), b""
            for turn in range(4):
                data = random_bytes(3 if turn == 0 else turn * BLOCK // 2)
                write(owner / "file", data, flags=os.O_WRONLY)
                content += frame(b"atom %d" % turn)
                append(owner / f"space/{segment}", frame(b"atom %d" % turn))
                for _ in range(turn + 1):  # the replica misses most of these roots
                    pointer = put(owner, b"root of turn %d" % turn)
                    root = set_root(owner, pointer)
                catch_up(replica, owner)
                wait_for(lambda: os.pread(held.fileno(), 4 * BLOCK, 0) == data, "the open file to change")
                wait_for(lambda: stats(replica)["roots_last"] == root["seq"], "the root")
                wait_for(lambda: Pointer.of_json(read(replica / "space/space_root")) == pointer, "space_root")
                check_eq(read(replica / f"atoms/{pointer}"), b"root of turn %d" % turn, "the root's atom")
                check_eq(read(replica / f"wal/{segment}"), content, "a growing segment")
                check_eq(len(os.listdir(replica / f"atoms/{segment}")), turn + 1, "its atoms")
            os.rename(owner / "goes", owner / "new")
            catch_up(replica, owner)
            wait_for(lambda: os.path.exists(replica / "new") and not os.path.exists(replica / "goes"), "the rename")
            check_eq(read(replica / "snap/before/file"), b"old", "the snapshot")
            check_errno(errno.EROFS, "a write to a replica", write, replica / "file", b"x")
            wait_for(lambda: health(replica) == ("ok", []), "a healthy replica")
            check_eq(stats(replica)["errors"], 0, "errors")
            check_in("read replica", protofs("status", replica).out, "status")
            check_in('protofs_cloud_state{state="following"} 1', read_text(replica / ".ctl/metrics"), "metrics")
            requests = cloud_of(replica)["requests"]
            check_eq((requests["put"], requests["delete"]), (0, 0), "changes of the bucket")
            held.close()
            replica.umount()
            protofs("fsck", replica.store, env=store.env)
            with replica.store.mount("take_over", QUICK) as successor:
                write(successor / "file", b"the successor's")
                set_root(successor, put(successor, b"the successor's"))
                check_uploaded(store, successor)


def test_files_snapshots_atoms_and_roots_follow():
    with faulty() as (_, store):
        everything_follows(store)


def test_everything_follows_on_rgw():
    with S3Store(rgw()) as store:
        everything_follows(store)


def test_the_iam_policy_of_the_guide_suffices_on_ceph():
    with S3Store(rgw(), init=False) as store, contextlib.closing(store.server.client()) as client:
        reader, reads = grant_as_in_the_guide(store, "reader", without=("s3:PutObject", "s3:DeleteObject"))
        store.env, writes = grant_as_in_the_guide(store, "owner")
        policy = json.dumps({"Version": "2012-10-17", "Statement": reads + writes})
        client.must("PUT", f"/{store.bucket}", "policy=", body=policy.encode(), want=(200, 204))
        check("cannot" not in protofs("init", store, *store.init_args, env=store.env).err, "the probe was refused")
        with store.mount() as owner:
            write(owner / "file", b"data")
            flush(owner)
            first = {entry.key for entry in client.list(store.bucket)}
            with store.clone(env=reader) as clone, clone.mount("follow", env=reader) as replica:
                for name in "abc":
                    write(owner / name, random_bytes(BLOCK // 2))
                    catch_up(replica, owner)
                check_eq([health(owner), health(replica)], [("ok", [])] * 2, "the health")
            wait_for(lambda: first - {entry.key for entry in client.list(store.bucket)}, "a partial block to be deleted")
        protofs("fsck", store, "--cloud", "--deep", env=store.env)
        protofs("restore", store.url, f"{store.base}/restored", env=reader)
        protofs("export", store.url, "--to", f"{store.base}/exported", env=reader)
        refused("clone", store.url, f"{store.base}/denied", "--take-over", env=reader, says=["AccessDenied"])
        protofs("clone", store.url, f"{store.base}/next", "--take-over", env=store.env)


def sqlite_is_consistent(owner, replica, mode):
    take, query = re.findall(r"```sh\n(sqlite3 .*)\n", read_text(f"{CHECKOUT}/docs/guide/replicas.md"))
    name = f"{mode}.db"

    def as_in_the_guide(command, mnt):
        command = command.replace("report", mode).replace("app.db", name).replace("system protofs", f"system {PROTOFS}")
        return shell(command.replace("/srv/data", str(mnt))).out

    def connect(path, flags=""):
        return contextlib.closing(sqlite3.connect(f"file:{path}{flags}", uri=True, isolation_level=None))

    total = "SELECT sum(balance) FROM accounts"
    with connect(owner / name) as db:
        db.executescript(f"""PRAGMA journal_mode={mode}; PRAGMA cache_size=5; CREATE TABLE accounts (balance, pad);
            WITH n(i) AS (VALUES (1) UNION SELECT i + 1 FROM n LIMIT 300)
            INSERT INTO accounts SELECT 1, zeroblob(1000) FROM n""")
        as_in_the_guide(take, owner)
        check_eq(as_in_the_guide(f"{take} || echo failed", owner), "failed\n", "the recipe with a name that exists")
        catch_up(replica, owner)
        check_eq(as_in_the_guide(query, replica), "300\n", f"the guide's query in mode {mode}")
        with connect(replica / f"snap/{mode}/{name}", "?mode=ro") as reader:
            reader.executescript("BEGIN; SELECT balance FROM accounts LIMIT 1")
            db.executescript("UPDATE accounts SET balance = 2; PRAGMA wal_checkpoint; BEGIN; UPDATE accounts SET balance = 3")
            os.mkdir(owner / f"snap/{mode}-midway")
            catch_up(replica, owner)
            check_eq(reader.execute(total).fetchall(), [(300,)], "a query while the owner commits")
    with temporary_dir() as local:
        shell(f"cp {replica}/.protofs/snap/{mode}-midway/{name}* {local} && chmod u+w {local}/*")
        with connect(f"{local}/{name}") as copy:
            check_eq(copy.execute(total).fetchall(), [(600,)], "a copy from a snapshot within a transaction")
    as_in_the_guide(take.replace("report", "report-closed"), owner)
    catch_up(replica, owner)
    check_eq(as_in_the_guide(query.replace("report", "report-closed"), replica), "600\n", "a database that no program had open")


def test_sqlite_queries_of_the_guide_see_whole_transactions():
    need("sqlite3")
    with faulty() as (_, store), store.mount() as owner:
        write(owner / "file", b"")
        flush(owner)
        with replica_of(store) as replica:
            for mode in ("delete", "wal"):
                sqlite_is_consistent(owner, replica, mode)


@pytest.mark.short
def test_an_idle_replica_sends_one_request_a_poll():
    with faulty() as (server, store):
        with store.mount("upload_interval=200ms") as owner:
            write(owner / "file", b"data")
            flush_and_stop(owner)
        with replica_of(store, "ro") as replica:
            check_eq(read(replica / "file"), b"data", "the file")
            start, mark = time.monotonic(), server.mark()
            wait_for(lambda: server.count(since=mark) >= 5, "five polls")
            others = sum(server.count(kind, since=mark) for kind in ("GET", "HEAD", "PUT", "DELETE"))
            check_eq(others, 0, "requests that are no listing")
            check(server.count(since=mark) <= (time.monotonic() - start) / 0.1 + 2, "more than one request a poll")


def test_an_outage_and_an_emptied_bucket_are_reported_and_end():
    with faulty() as (server, store), store.mount() as owner:
        write(owner / "file", b"data")
        flush(owner)
        with replica_of(store) as replica:
            check_eq(read(replica / "file"), b"data", "the file")
            for cause, fault in (("AccessDenied", {"kind": "status", "status": 403, "code": "AccessDenied"}),
                                 ("emptied", {"kind": "listing", "body": s3_fault_server.listing([]).encode()})):
                server.fault(method="LIST", times=None, **fault)
                wait_for(lambda: health(replica) == ("degraded", ["stale"]), "the replica to notice")
                check_in(cause, protofs("status", replica, ok=None).out, "status")
                wait_for(lambda: cloud_of(replica)["seconds_behind"] > 0.3, "the lag to grow")
                check_eq(read(replica / "file"), b"data", "a cached file")
                server.heal()
                catch_up(replica, owner)
                wait_for(lambda: health(replica) == ("ok", []), "the replica to recover")


def test_a_mount_during_an_outage_needs_its_metadata_cached():
    with faulty() as (server, store):
        with store.mount("stop_timeout=2m") as owner:
            write(owner / "file", b"data")
        with replica_of(store) as replica:
            check_eq(read(replica / "file"), b"data", "the file")
            for method in "LIST", "GET", "HEAD":
                server.fault(method=method, times=None, kind="status", status=403, code="AccessDenied")
            replica.remount()
            check_eq(file_names(replica), ["file"], "the cached names")
            replica.umount()
            remove_tree(f"{replica.store.dir}/cloud_page_cache")
            replica.start()
            check_errno(errno.EIO, "a listing without metadata", os.listdir, replica)
            check_in("metadata_unavailable", health(replica)[1], "the health")
            server.heal()
            wait_for(lambda: os.path.exists(replica / "file"), "the metadata to arrive")


def test_a_paused_a_stopped_and_a_frozen_clone_outlive_bucket_keep():
    with faulty("--undo=no", "--bucket-keep", "1s") as (server, store), store.mount() as owner:
        kept = random_bytes(2 * BLOCK)
        write(owner / "kept", kept)
        write(owner / "junk", random_bytes(20 * BLOCK))
        flush(owner)
        with replica_of(store) as paused, replica_of(store) as stopped, store.clone() as frozen:
            catch_up(stopped, owner)
            stopped.kill9()
            with open(paused / "kept", "rb", 0) as held:
                pause(paused.pid)
                try:
                    before = data_segments(server)
                    os.unlink(owner / "junk")
                    collect(owner)
                    write(owner / "new", b"new")
                    flush(owner)
                    wait_for(lambda: before - data_segments(server), "the deletion of an old segment")
                    wait_for(lambda: cloud_of(owner)["segments_removed"] == 0, "the deletion of all that was collected")
                finally:
                    os.kill(paused.pid, signal.SIGCONT)
                catch_up(paused, owner)
                check_eq(held.read(), kept, "a file that was open meanwhile")
            stopped.start()
            catch_up(stopped, owner)
            check_eq((read(stopped / "kept"), read(stopped / "new")), (kept, b"new"), "the restarted replica")
            protofs("clone", store.url, frozen, env=store.env)
            with frozen.mount() as mnt:
                check_eq((read(mnt / "kept"), read(mnt / "new")), (kept, b"new"), "the updated clone")
                check_eq(health(mnt), ("ok", []), "the health of a clone")
                check_in("-o follow", mnt.output(), "what a frozen clone says")


def test_a_replica_outlives_its_manifest():
    with faulty("--durability", "cloud", "--bucket-keep", "1s") as (server, store), store.mount() as owner:
        write(owner / "kept", b"kept", sync=True)
        flush(owner)
        with replica_of(store) as replica:
            catch_up(replica, owner)
            pause(replica.pid)
            try:
                last = f"{PREFIX}/roots/{cloud_of(owner)['manifest'] + 1:020}"
                write(owner / "log", b"", sync=True)
                wait_for(lambda: append(owner / "log", b".") or last not in server.buckets["bucket"],
                         "the deletion of old manifests", timeout=4 * PATIENCE, interval=0)
            finally:
                os.kill(replica.pid, signal.SIGCONT)
            catch_up(replica, owner)
            check_eq((read(replica / "kept"), read(replica / "log")), (b"kept", read(owner / "log")), "the files")


def test_a_stale_clone_takes_over_from_a_busy_owner_and_a_replica_follows():
    with faulty("--durability", "cloud") as (_, store), store.mount() as owner:
        write(owner / "first", b"1", sync=True)
        confirmed = []

        def keep_writing():
            with contextlib.suppress(OSError):
                while True:
                    write(owner / f"file{len(confirmed)}", b"confirmed", sync=True)
                    confirmed.append(f"file{len(confirmed)}")

        with store.clone() as stale, replica_of(store) as replica:
            writer = threading.Thread(target=keep_writing, daemon=True)
            writer.start()
            wait_for(lambda: len(confirmed) >= 10, "some commits")
            with stale.mount("take_over", QUICK) as successor:
                wait_for(lambda: not writer.is_alive(), "the old owner's writes to fail")
                write(successor / "second", b"2", sync=True)
                catch_up(replica, successor)
                for mnt in successor, replica:
                    check_eq({read(mnt / name) for name in confirmed}, {b"confirmed"}, "the old owner's files")
                check_eq(read(replica / "second"), b"2", "the new owner's file")
                check_eq(stats(replica)["errors"], 0, "errors of the replica")
            check_in("with follow", cloud_of(owner)["error"]["text"], "the advice for the old owner")
        owner.umount()
        refused("mount", store, owner.path, "--follow", env=store.env, code=2, says=["protofs clone", store.url])


def test_a_clone_of_an_earlier_state_never_moves():
    with faulty() as (_, store), store.mount() as owner, temporary_dir() as mnt:
        write(owner / "file", b"data")
        flush(owner)
        with store.clone("--at", "now") as past:
            for option in "--follow", "--take-over":
                refused("mount", past, mnt, option, env=store.env, code=2, says=["--at"])
            refused("clone", store.url, past, env=store.env, code=2, says=["--at"])
            refused("mount", past, mnt, "-o", "follow,take_over", env=store.env, code=2, says=["cannot be combined"])
        write(owner / "file", b"still the owner")
        flush(owner)


def test_many_replicas_follow_through_collections():
    with S3Store(rgw(), "--undo=no") as store, store.mount("upload_interval=500ms") as owner, contextlib.ExitStack() as stack:
        kept = random_bytes(3 * BLOCK)
        write(owner / "kept", kept)
        flush(owner)
        replicas = [stack.enter_context(replica_of(store)) for _ in range(20 if LONG else 5)]
        held = [stack.enter_context(open(replica / "kept", "rb", 0)) for replica in replicas]
        for turn in range(5):
            changing = random_bytes(BLOCK)
            write(owner / "junk", random_bytes(16 * BLOCK))
            flush(owner)
            os.unlink(owner / "junk")
            write(owner / f"changing{turn}", changing)
            collect(owner)
            for replica, file in zip(replicas, held):
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                check_eq(os.pread(file.fileno(), 4 * BLOCK, 0), kept, "an open file during a collection")
            flush(owner)
            for replica in replicas:
                wait_for(lambda: os.path.exists(replica / f"changing{turn}"), "the new file")
                wait_for(lambda: read(replica / f"changing{turn}") == changing, "its content")
        check(cloud_of(owner)["segments_removed"] >= 5, "nothing was collected")
        for replica in replicas:
            wait_for(lambda: stats(replica)["segments"] == stats(owner)["segments"], "the removals")
            check_eq(stats(replica)["errors"], 0, "errors of a replica")


def test_a_corrupt_object_degrades_the_health():
    with Store(init=False) as store, Store(init=False) as clone:
        url, data = f"file://{store.base}/bucket", random_bytes(8 * BLOCK)
        protofs("init", store.dir, "--block-size", BLOCK, "--cloud", url)
        with store.mount() as owner:
            pointer = put(owner, data)
            flush(owner)
        protofs("clone", url, clone.dir)
        block = f"{store.base}/bucket/wal/{pointer.segment}/{4 * BLOCK:020}"
        flip(block, 100)
        with clone.mount("follow") as replica:
            atom = replica / f"atoms/{pointer}"
            check_errno(errno.EIO, "a read of the corrupt block", read, atom)
            check_in("cloud_corrupt", health(replica)[1], "the reasons")
            flip(block, 100)

            def is_readable():
                with contextlib.suppress(OSError):
                    return read(atom) == data
                return False
            wait_for(is_readable, "the repaired block")
            wait_for(lambda: health(replica) == ("ok", []), "a healthy replica")
