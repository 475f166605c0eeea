"""Where S3 servers differ from AWS's usual behaviour: listings, missing keys, permissions, conditions and storage classes."""
import contextlib
import errno
import os

import pytest

from cloud_lib import cloud_of, faulty, flush, settle, state_is, upload_text
from lib import (MIB, PROTOFS, Store, check, check_eq, check_in, protofs, random_bytes, read, read_text, refused, run,
                 temporary_dir, wait_for, write)
from s3_fault_server import FaultServer
from s3_lib import Probe, block, check_get, clean_environment, delta, manifest, must

DENIED = {"status": 403, "code": "AccessDenied", "times": None}


@contextlib.contextmanager
def bare():
    with FaultServer() as server, Probe("s3://bucket/p", "--bare", 1, env=server.environment()) as probe:
        server.make_bucket("bucket")
        yield server, probe


def answered(command):
    """What COMMAND returns once the probe has had its answer in time."""
    return wait_for(lambda: [said for said in [command()] if "did not answer" not in said], "an answer to the probe")[0]


def init_says(url, env, *args, wrapper=()):
    def init():
        with Store(init=False) as store:
            return run([*wrapper, PROTOFS, "init", store, "--cloud", url, *args], env=env).err
    return answered(init)


@pytest.mark.short
def test_a_block_may_be_listed_after_its_deltas():
    keys = [manifest(1), block(0), *(delta(0, n, n + 1) for n in range(4)), delta(8, 0, 1), block(16), delta(16, 0, 1),
            delta(24, 0, 1), delta(24, 1, 2)]
    with bare() as (server, probe):
        server.sort_suffix = ".versions"
        for key in keys:
            server.put("bucket", f"p/{key}", b"x")
        for server.page_max in 1, 2, 3, 5, 1000:
            for skipped, after in enumerate([None, *keys]):
                check_eq([key for key, _ in must(probe.list(after=after))["keys"]], keys[skipped:],
                         f"the keys after {after}, in pages of {server.page_max}")


@pytest.mark.short
def test_s3_express_is_refused_by_name():
    url = "s3://data--use1-az4--x-s3/p"
    with FaultServer() as server, Store(init=False) as store:
        mnt = f"{store.base}/mnt"
        os.mkdir(mnt)
        for command in ("init", store, "--cloud", url), ("clone", url, store), ("mount", url, mnt, "--store", store):
            refused(*command, env=clean_environment(**server.environment()), code=(1, 2), says=["S3 Express"])
        check_eq(server.count(), 0, "requests")


@pytest.mark.short
def test_only_a_listing_turns_403_into_a_missing_key():
    with bare() as (server, probe):
        def reads(key, code):
            for answer in probe.get(key), probe.head(key), probe.range(key, 0, 1):
                must(answer, code)

        must(probe.put(delta(0, 0, 1), b"x"))
        server.fault("status", method="GET", **DENIED | {"times": 1})
        check_get(probe, delta(0, 0, 1), b"x")  # as if it was created after the first GET
        for method in "GET", "HEAD":
            server.fault("status", method=method, **DENIED)
        reads(manifest(1), -errno.ENOENT)
        reads(block(0), -errno.ENOENT)
        reads(delta(0, 0, 1), -errno.EACCES)
        server.fault("status", method="LIST", status=503, times=3)
        reads(block(0), -errno.EAGAIN)
        server.fault("status", method="LIST", **DENIED)
        reads(block(0), -errno.EACCES)


def test_the_probe_checks_the_permission_to_write_and_stores_nothing():
    with faulty() as (server, store):
        def mount(*args):
            said = protofs("mount", store, mnt, *args, env=store.env).err
            protofs("umount", mnt)
            return said

        for server.conditional in False, True:
            check_eq(init_says(store.url, store.env, "--sse", "AES256"), "", "warnings")
        check_eq({put.headers["x-amz-server-side-encryption"] for put in server.log("PUT")}, {"AES256"}, "what a policy sees")
        check_eq((store.objects(), server.count("DELETE")), ({}, 0), "objects and deletions")

        server.fault("status", method="PUT", status=200, body=b"", times=None)
        check_eq(init_says(store.url, store.env), "", "warnings about a server that ignores Content-MD5")
        check(server.count("DELETE", "*/write-probe"), "the probe's object was left")
        server.clear()

        mnt = f"{store.base}/mnt"
        os.mkdir(mnt)
        server.fault("status", method="PUT", key="*/write-probe", **DENIED)
        check_in("s3:PutObject", init_says(store.url, store.env), "the warning of init")
        check_in("cannot write to the bucket", answered(mount), "the warning of mount")
        check("cannot write" not in answered(lambda: mount("--ro")), "a read-only mount is warned")


@pytest.mark.short
def test_the_probe_finds_a_read_only_directory():
    as_user = ["setpriv", "--bounding-set", "-dac_override"] if os.geteuid() == 0 else []
    with temporary_dir() as top:
        os.mkdir(f"{top}/bucket", 0o500)
        check_in("cannot write to", init_says(f"file://{top}/bucket", None, wrapper=as_user), "the warning")


def test_throttling_does_not_hide_that_the_condition_is_ignored():
    with FaultServer() as server, Probe("s3://bucket/p", env=server.environment()) as probe:
        server.make_bucket("bucket")
        server.overwrites = True
        server.fault("status", method="PUT", status=429, code="SlowDown", skip=1)
        must(probe.put(manifest(1), b"ours"))
        check_eq(must(probe.status())["conditional"], 0, "conditional")
        server.put("bucket", f"p/{manifest(2)}", b"the claim of a new owner")
        must(probe.put(manifest(2), b"ours"), -errno.EEXIST)


@pytest.mark.parametrize("compression, tiering", [("none", False), ("zstd", False), ("zstd", True)])
def test_archived_objects_are_reported_and_their_data_is_not_evicted(compression, tiering):
    data = random_bytes(18 * MIB)
    with faulty("--compression", compression, "--block-size", "64K") as (server, store):
        with store.mount() as mnt:
            write(mnt / "file", data, sync=True)
            write(mnt / ".ctl/seal", b"1", flags=os.O_WRONLY)
            settle(mnt)
        server.tiering = tiering
        server.archived = {key for key, stored in server.buckets[store.bucket].items() if len(stored.data) >= 64 << 10}
        check_in("is archived", protofs("fsck", store, "--cloud", env=store.env, ok=1).err, "the finding")
        with store.mount("disk_max=16M") as mnt:
            wait_for(lambda: "its copy in the bucket is archived" in read_text(mnt / ".ctl/errors"), "the evictor's refusal")
            wait_for(lambda: cloud_of(mnt)["unrepaired"], "the audit's finding")
            check_in("archived objects", protofs("status", mnt, ok=(0, 1)).out, "the status")
            check(read(mnt / "file") == data, "the file differs")
            server.archived = set()
            write(mnt / ".ctl/flush", b"audit")
            wait_for(lambda: not cloud_of(mnt)["unrepaired"], "a clean audit")


@pytest.mark.parametrize("support", ["verified", "ignored", "refused"])
def test_a_crc_replaces_md5_only_where_a_wrong_one_was_refused(support):
    data = random_bytes((64 << 10) + 3)
    with bare() as (server, probe):
        def checksums(position):
            must(probe.put(block(position), data))
            return set(server.log("PUT")[-1].headers) & {"content-md5", "x-amz-checksum-crc32c"}

        server.crc = support
        must(probe.put(block(0), bytes(64 * MIB)))
        for position in 1, 2:
            check_eq(checksums(position), {"x-amz-checksum-crc32c" if support == "verified" else "content-md5"}, "checksums")
        check_eq((server.count("PUT"), len(server.buckets["bucket"])), (4, 3), "requests and objects")
        server.crc = "refused"
        check_eq(checksums(3), {"content-md5"}, "checksums after the server has changed")


def test_a_corrected_storage_class_resumes_the_upload():
    with faulty() as (server, store), store.mount("upload_interval=100ms") as mnt:
        flush(mnt)
        server.fault("status", method="PUT", status=400, code="InvalidStorageClass", retry_after=3600, times=None)
        write(mnt / "file", b"data", sync=True)
        wait_for(lambda: state_is(mnt, "paused")() and not cloud_of(mnt)["in_flight"], "the pause")
        server.clear()
        protofs("config", "set", mnt, "storage_class=STANDARD_IA")
        wait_for(state_is(mnt, "idle"), "the upload")
        check_in("(conditional writes)", upload_text(mnt), "what the upload has proved")


def test_a_new_filesystem_warns_of_other_objects(tmp_path):
    with faulty() as (server, store):
        for name, data in ("folder/", b""), ("folder/photo", b"x"):
            server.put(store.bucket, f"other/{name}", data)
            said = init_says(f"s3://{store.bucket}/other", store.env)
            check_eq("will not appear" in said, bool(data), f"whether '{said}' warns")
    for name in "bucket/photos", "mnt":
        os.makedirs(tmp_path / name)
    said = protofs("mount", f"file://{tmp_path}/bucket", tmp_path / "mnt", "--store", tmp_path / "store").err
    protofs("umount", tmp_path / "mnt")
    check_in("will not appear", said, "the warning of mount")
