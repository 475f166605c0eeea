"""protofs config: settings apply at once, and stay with the filesystem wherever it is opened."""
import contextlib
import glob
import json
import os
import time

import pytest

from bare_restore import plaintext
from cloud_lib import BLOCK, QUICK, cloud_of, faulty, flush, flush_and_stop
from cluster_lib import Cluster
from lib import (Store, append, check, check_eq, check_in, frame, new_uuid, protofs, put, random_bytes, read, read_text, refused,
                 temporary_dir, wait_for, write)

ALL = {"durability": "cloud", "upload_interval": "70ms", "bucket_keep": "14d", "snapshot_interval": "3650d",
       "snapshot_keep": "90d", "sse": "aws:kms", "sse_kms_key": "alias/a#b", "storage_class": "STANDARD_IA"}


def get(where, *names, **run):
    rows = json.loads(protofs("config", "get", where, *names, "--json", **run).out)
    return {name: (row["value"], row["source"]) for name, row in rows.items()}


def change(where, **values):
    protofs("config", "set", where, *(f"{name}={value}" for name, value in values.items()))


def check_stored(where, what, **values):
    check_eq(get(where, *values), {name: (value, "filesystem") for name, value in values.items()}, what)


def edit(store, old, new):
    text = read_text(store / "cloud.conf")
    check_in(old, text, "cloud.conf")
    write(store / "cloud.conf", text.replace(old, new).encode())


@contextlib.contextmanager
def with_bucket(*init_args):
    with temporary_dir() as top, Store("--block-size", "64K", "--cloud", f"file://{top}/b", *init_args) as store:
        store.bucket, store.url = f"{top}/b", f"file://{top}/b"
        yield store


def remove_a_segment(store, mnt):
    """Returns its directory in the bucket."""
    uuid = new_uuid()
    append(mnt / f"space/{uuid}", frame(b"x"))
    flush(mnt)
    os.unlink(mnt / f"space/{uuid}")
    wait_for(lambda: cloud_of(mnt)["segments_removed"] > 0, "a manifest without the segment")
    return f"{store.bucket}/wal/{uuid}"


def check_headers(server, since, sse, storage_class):
    puts = server.log("PUT", since=since)
    blocks = [put for put in puts if "/wal/" in put.key and "+" not in put.key]
    check_eq({put.headers.get("x-amz-server-side-encryption") for put in puts}, {sse}, "sse of all PUTs")
    check_eq({put.headers.get("x-amz-storage-class") for put in blocks}, {storage_class}, "the class of all blocks")


@pytest.mark.short
def test_each_retention_in_minutes_is_warned_of():
    with temporary_dir() as top, Store("--cloud", f"file://{top}/bucket") as store:
        with store.mount("snapshot_keep=6m", "bucket_keep=6m") as mnt:
            for name in "snapshot_keep", "bucket_keep":
                check_in(f"{name} is taken as minutes", read_text(mnt.logs[-1]), "the log")


@pytest.mark.short
def test_get_shows_values_and_sources():
    with with_bucket("--bucket-keep", "48h", "--transfers", "3") as store, store.mount(QUICK, "bandwidth=9M") as mnt:
        want = {"durability": ("local", "default"), "upload_interval": ("50ms", "option"), "bucket_keep": ("2d", "filesystem"),
                "sse": ("", "default"), "encryption": ("off", "fixed"), "compression": ("zstd", "fixed"),
                "transfers": ("3", "cloud.conf"), "bandwidth": ("9M", "option")}
        check_eq(get(mnt, *want), want, "the settings")
        check_eq(protofs("config", "get", store, "Bucket-Keep", "sse").out.split(),
                 "NAME VALUE SOURCE bucket_keep 2d filesystem sse none default".split(), "the columns")
        change(mnt, upload_interval="1s", bucket_keep="")
        check_stored(mnt, "a change replaces an option", upload_interval="1s")
        check_eq(get(mnt)["bucket_keep"], ("1d", "default"), "an empty value")
        mnt.remount(QUICK)
        check_in("overrides the filesystem's setting", read_text(mnt.logs[-1]), "the log")


def test_a_mistake_changes_nothing():
    with Store() as store:
        def refuses(*words, says):
            refused("config", "set", store, "snapshot_keep=9d", *words, code=2, says=[says])

        for word, says in (("colour=red", "unknown setting"), ("sse", "NAME=VALUE"), ("bucket_keep=6m", "months"),
                           ("upload_interval=5", "unit"), ("encryption=on", "fixed"), ("disk_max=1G", "cloud.conf"),
                           ("storage_class=GLACIER", "GLACIER_IR"), ("sse_kms_key=a\nsse=", "sse_kms_key"),
                           ("durability=cloud", "bucket")):
            refuses(word, says=says)
        refused("config", "get", store, "colour", code=2, says=["colour"])
        with store.mount("snapshot_keep=6m") as mnt:
            check_in("minutes, not months", read_text(mnt.logs[-1]), "the log")
            refuses("durability=quorum", says="peers")
            refuses("sse=aes256", "sse_kms_key=k", says="mutually exclusive")
        with store.mount("ro"):
            refused("config", "set", store, "sse=", says=["read-only"])
        check_eq(get(store)["snapshot_keep"], ("30d", "default"), "after all refusals")
        change(store, snapshot_keep="9d")
        store.fsck()


def test_settings_survive_a_crash_a_rollback_a_restore_and_a_take_over():
    with with_bucket("--bucket-keep", "2d") as store, temporary_dir() as top:
        with store.mount() as mnt:
            protofs("snapshot", "create", mnt, "before")
            protofs("flush", mnt)
            protofs("clone", store.url, f"{top}/early")
            change(mnt, **ALL)
            mnt.kill9()
        protofs("clone", store.url, f"{top}/clone")
        check_stored(f"{top}/clone", "a clone", **ALL)
        refused("config", "set", f"{top}/clone", "sse=", says=["clone"])
        protofs("snapshot", "rollback", store, "before")
        protofs("gc", store)
        write(store / "properties", read(store / "properties").replace(b" bucket_keep=14d", b"9 bucket_keep=14s"))
        check_stored(store, "after a rollback, and with a corrupt copy", **ALL)
        protofs("backup", store, f"{top}/backup")
        with Store(init=False) as restored:
            check_in("schedule", protofs("restore", f"{top}/backup", restored).err, "the warning")
            with restored.mount() as mnt:
                check_in("durability=cloud is not possible", read_text(mnt.logs[-1]), "the log")
                mnt.remount(f"cloud=file://{top}/new")
                check_stored(mnt, "a restored store", **ALL)
        protofs("clone", store.url, f"{top}/early", "--take-over")
        check_stored(f"{top}/early", "an older clone that took over", **ALL)
        newest = plaintext(read(max(glob.glob(f"{store.bucket}/roots/0*"))))
        check_eq(json.loads(newest)["keep_ms"], 14 * 86400000, "its uploader's retention")


def test_an_edited_line_applies_and_a_stale_one_does_not():
    with with_bucket("--bucket-keep", "2d", "--upload-interval", "2s") as store, Store(init=False) as clone:
        change(store, bucket_keep="3d", upload_interval="3s")
        edit(store, "2000ms", "4s")
        os.utime(store / "cloud.conf", (1, 1))
        with store.mount() as mnt:
            flush(mnt)
        protofs("clone", store.url, clone)
        for where in store, clone:
            check_stored(where, "after an edit of one line", bucket_keep="3d", upload_interval="4s")
        edit(store, "bucket_keep", "#")
        edit(store, "upload_interval", "#")
        check_stored(store, "without the stale line", bucket_keep="3d")
        check_eq(get(store)["upload_interval"], ("5s", "default"), "without the line that applied")


@pytest.mark.short
def test_a_set_outranks_an_earlier_edit_that_the_mount_has_not_read():
    with with_bucket("--bucket-keep", "2d", "--upload-interval", "2s") as store:
        with store.mount() as mnt:
            edit(store, "2000ms", "4s")
            edit(store, "bucket_keep", "bucket_keep = 1h\n#")
            wait_for(lambda: os.utime(store.base) or os.stat(store.base).st_ctime > os.stat(store / "cloud.conf").st_ctime + 0.002,
                     "the next tick of the file clock")
            change(mnt, bucket_keep="90d")
        check_stored(store, "after the unmount", bucket_keep="90d", upload_interval="4s")


@pytest.mark.short
def test_a_property_can_be_a_line_and_none_removes_it():
    with with_bucket("--snapshot-interval", "9d") as store:
        write(store / "cloud.conf", f"\ufeffQuota = 1.5 GB\r\ncloud = {store.url}\r\nsnapshot-interval = OFF\r\n".encode())
        with store.mount() as mnt:
            check_stored(mnt, "a line", quota="1536M")
            change(mnt, quota="none")
            check_eq(set(get(mnt, "quota", "snapshot_interval").values()), {("", "default")}, "unset")
            refused("config", "set", mnt, "quota=0", code=2, says=["`none` removes"])


def test_set_edits_the_settings_of_an_unmounted_machine():
    with with_bucket("--transfers", "3", "--disk-max", "auto") as store:
        edit(store, "disk_max = auto", "#since-0.5 disk_max = auto")  # as up to format 8
        edit(store, "transfers = 3", "# ours\r\n Transfers=3\r\nDisk-Max = 2G")
        check_eq(get(store)["disk_max"], ("2G", "cloud.conf"), "a line above the generated one")
        change(store, disk_max="1G", transfers="none", bandwidth="9M")
        refused("config", "set", store, "cache_max=1G", code=2, says=["disk_max"])
        check_in("# ours", read_text(store / "cloud.conf"), "a comment")
        with store.mount("bandwidth=off") as mnt:
            want = {"disk_max": ("1G", "cloud.conf"), "transfers": ("", "default"), "bandwidth": ("", "default")}
            check_eq(get(mnt, *want), want, "the settings")
            shown = {name: value for name, value, _ in map(str.split, protofs("config", "get", mnt).out.splitlines())}
            check_eq((shown["transfers"], shown["cache_max"], get(mnt)["cache_max"][0]), ("none", "none", ""), "defaults")
            for word in "transfers=2", "disk_max=off", "disk_max=auto":
                refused("config", "set", mnt, "bandwidth=1M", word, code=2, says=["unmount"])
            check_eq(get(mnt, *want), want, "after the refusals")
            edit(store, "# ours", "quota = 1G")
            refused("config", "set", mnt, "bandwidth=1M", code=2, says=["edited"])


def test_bandwidth_and_disk_max_change_on_a_mount():
    def status():
        return json.loads(protofs("status", mnt, "--json").out)

    want = {"bandwidth": ("1G", "cloud.conf"), "disk_max": ("20M", "cloud.conf")}
    data = random_bytes(24 << 20)
    with with_bucket("--cache-max", "1M") as store:
        with store.mount(QUICK, "disk_max=1G") as mnt:
            change(mnt, bandwidth="1K")
            write(mnt / "f", data, sync=True)
            change(mnt, disk_max="2G")  # does not wait for the upload, which would take hours
            change(mnt, bandwidth="1G")
            flush(mnt)
            change(mnt, disk_max="20M")
            check_eq(status()["disk_max_bytes"], 19 << 20, "the limit beside the cache")
            wait_for(lambda: status()["disk_used_bytes"] < 19 << 20, "the eviction")
            check_eq(get(mnt, *want), want, "the mount")
            check(read(mnt / "f") == data, "the file differs")
        check_eq(get(store, *want), want, "the saved settings")


def test_get_resolves_defaults():
    with faulty() as (_, store):
        change(store, region="")
        rows = json.loads(protofs("config", "get", store, "--json", env={**store.env, "AWS_REGION": "eu-west-3"}).out)
        want = {"region": "eu-west-3", "proxy": "none", "key_path": "none", "server_id": "1"}
        check_eq({name: rows[name]["default"] for name in want}, want, "the defaults")


def test_off_does_not_shorten_a_retention():
    with with_bucket("--bucket-keep", "30d", "--snapshot-keep", "2d") as store, store.mount() as mnt:
        refused("config", "set", mnt, "bucket_keep=off", code=2, says=["from 30d", "bucket_keep=1d"])
        change(mnt, snapshot_keep="none")
        check_eq(list(get(mnt, "bucket_keep", "snapshot_keep").values()), [("30d", "filesystem"), ("30d", "default")], "both")


def test_no_start_shortens_a_retention():
    long, short = {"bucket_keep": "30d", "snapshot_keep": "90d"}, ("bucket_keep=1s", "snapshot_keep=1s")

    def check_start(store, *options, warns=True):
        with store.mount(QUICK, *options) as mnt:
            write(mnt / new_uuid(), b"x")
            flush(mnt)
            check_stored(mnt, f"with {options}", **long)
            check_eq("=1s is ignored" in read_text(mnt.logs[-1]), warns, "the warning")

    with with_bucket("--bucket-keep", "30d", "--snapshot-keep", "90d") as store, Store(init=False) as clone:
        check_start(store, *short)
        edit(store, "2592000000ms", "1s")
        check_start(store)
        edit(store, "bucket_keep", "#")
        check_start(store, warns=False)
        protofs("clone", store.url, clone, *(f"--{option}" for option in short))
        check_start(clone, "take_over")
        kept = {json.loads(plaintext(read(path))).get("keep_ms") for path in glob.glob(f"{store.bucket}/roots/0*")}
        check_eq(kept, {30 * 86400000}, "the retention in all manifests")


def test_retention_holds_offline_and_changes_at_once():
    with with_bucket() as store:
        with store.mount(QUICK, "bucket_keep=30d") as mnt:
            history = remove_a_segment(store, mnt)
            protofs("snapshot", "create", mnt, "s")
            flush_and_stop(mnt)
        for path in glob.glob(f"{store.bucket}/roots/*"):
            os.utime(path, (time.time() - 3 * 86400,) * 2)
        os.unlink(store / "properties")
        protofs("snapshot", "rollback", store, "s")
        with store.mount() as mnt:
            check_stored(mnt, "a longer retention outlasts its mount", bucket_keep="30d")
            check(os.path.exists(history), "history was deleted")
            change(mnt, bucket_keep="2d", snapshot_interval="1s")
            wait_for(lambda: not os.path.exists(history), "the deletion")
            wait_for(lambda: glob.glob(mnt / "snap/auto-*"), "a scheduled snapshot")


def test_durability_changes_at_once():
    with faulty() as (server, store), store.mount("upload_interval=1h") as mnt:
        change(mnt, durability="cloud")
        write(mnt / "f", b"synced", sync=True)
        with store.clone() as clone, clone.mount() as there:
            check_eq(read(there / "f"), b"synced", "the bucket after an fsync")
            check_eq(get(there)["disk_max"], ("auto", "cloud.conf"), "the default of a clone")
        server.fault("status", method="PUT", times=None, status=503)

        def applies_unconfirmed():
            """On a busy machine, the wait can end before the request is sent."""
            refused("config", "set", mnt, "durability=local", "--wait", "2", says=["not confirmed"])
            return cloud_of(mnt)["durability"] == "local"
        wait_for(applies_unconfirmed, "the change")
        write(mnt / "g", b"during the outage", sync=True)
        server.clear()


def test_every_put_of_a_new_owner_has_the_storage_headers():
    with faulty("--sse", "aes256", "--storage-class", "ONEZONE_IA") as (server, store):
        with store.mount() as mnt:
            put(mnt, b"only atoms, so there is no tree")
            flush_and_stop(mnt)
        with store.clone("--take-over") as second, store.clone() as third:
            with second.mount() as mnt:
                write(mnt / "a", random_bytes(2 * BLOCK))
                flush(mnt)
                check_headers(server, 0, "AES256", "ONEZONE_IA")
                change(mnt, sse="aws:kms", storage_class="STANDARD_IA")
                flush(mnt)  # no request from before the change is in flight
                since = server.mark()
                write(mnt / "b", random_bytes(2 * BLOCK))
                flush_and_stop(mnt)
            with third.mount("take_over") as mnt:
                write(mnt / "c", random_bytes(2 * BLOCK))
                flush(mnt)
            check_headers(server, since, "aws:kms", "STANDARD_IA")


def test_settings_survive_a_failover():
    with faulty("--bucket-keep", "2d") as (server, store), Cluster(3, QUICK, first_at=store.dir, env=store.env) as cluster:
        leader = cluster.leader()
        follower = next(member for member in cluster.members if member is not leader)
        for member in leader, follower:
            refused("config", "set", member, "durability=local", code=2, says=["quorum"])
        refused("config", "set", follower, "bandwidth=1G", code=2, says=["unmount"])
        change(leader, bandwidth="1G")
        change(leader, **ALL)
        wait_for(lambda: all(cloud_of(member)["durability"] == "cloud" for member in cluster.members), "the followers to apply it")
        leader.kill9()
        since = server.mark()
        leader = cluster.leader()
        write(leader / "f", random_bytes(2 * BLOCK), sync=True)
        check_stored(leader, "the next leader", **ALL)
        check_headers(server, since, "aws:kms", "STANDARD_IA")
