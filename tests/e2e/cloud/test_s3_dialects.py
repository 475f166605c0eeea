"""Where S3 servers differ from AWS's usual behaviour: the order of listings, 403 for a missing key, and write permissions."""
import contextlib
import errno
import os

import pytest

from cloud_lib import faulty
from lib import PROTOFS, Store, check, check_eq, check_in, protofs, refused, run, temporary_dir, wait_for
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
