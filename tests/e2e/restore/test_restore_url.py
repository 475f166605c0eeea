"""`protofs restore s3://...` makes an independent, writable filesystem, and only reads the bucket."""
import os
import time

import pytest

from cloud_lib import BLOCK, PREFIX, CloneOf, S3Store, faulty, flush, settle
from lib import append, protofs, random_bytes, read, refused, write
from s3_lib import rgw


def upload(mnt, data):
    """Returns a time at which the bucket's newest state has DATA."""
    write(mnt / "file", data, sync=True)
    settle(mnt)
    return "@%d.%09d" % divmod(time.time_ns(), 10**9)


@pytest.mark.parametrize("encrypted", [False, True])
def test_on_rgw_the_past_becomes_a_filesystem_of_its_own(encrypted, tmp_path):
    write(tmp_path / "key", b"a passphrase for this test", mode=0o600)
    key, old = ("--key-file", tmp_path / "key") * encrypted, random_bytes(5 * BLOCK + 3)
    with S3Store(rgw(), init=False) as store, CloneOf(store) as fork, CloneOf(store) as again:
        protofs("init", store, *store.init_args, *key, env=store.env)
        fork_url = f"s3://{store.bucket}/fork"
        with store.mount() as mnt:
            then = upload(mnt, old)
            upload(mnt, b"newer")
            protofs("gc", mnt)
            protofs("restore", store.url, fork, "--at", then, *key, env=store.env)
            with fork.mount(f"cloud={fork_url}") as there:
                assert read(there / "file") == old
                append(there / "file", b"forked")
                flush(there)
            upload(mnt, b"still the owner")
        for name, _ in list(store.source().list()):
            store.server.client().delete(store.bucket, f"{PREFIX}/{name}")
        protofs("restore", fork_url, again, *key, env=store.env)
        with again.mount() as there:
            assert read(there / "file") == old + b"forked"


@pytest.mark.short
def test_the_bucket_is_only_read_and_a_failure_leaves_no_store():
    data = random_bytes(5 * BLOCK)
    with faulty() as (server, store), CloneOf(store) as fork:
        with store.mount() as mnt:
            upload(mnt, data)
        writes = [server.count(kind) for kind in ("PUT", "DELETE", "OTHER")]
        endpoint = store.env["AWS_ENDPOINT_URL"]
        env = store.env | {"AWS_ENDPOINT_URL": "http://127.0.0.1:1"}
        protofs("restore", store.url, fork, "--endpoint", endpoint, env=env)
        with fork.mount() as there:
            assert read(there / "file") == data
            write(there / "file", b"changed", sync=True)
        assert [server.count(kind) for kind in ("PUT", "DELETE", "OTHER")] == writes

        new, before = f"{fork.base}/new", os.listdir(fork.base)
        refused("restore", store.url, new, "--at", "2 days ago", says=["earliest"], env=store.env)
        refused("restore", f"{store.url}-other", new, says=["no store"], env=store.env)
        assert "hunter2" not in refused("restore", "s3://me:hunter2@bucket/data", new, code=2, env=store.env).err
        for flag in f"--key-path={fork.base}/key", "--durability=cloud", "--disk_max=1G":
            refused("restore", store.url, new, flag, code=2, says=["does not apply"], env=store.env)
        server.fault("status", status=403, code="AccessDenied", method="GET", key="*wal/*", times=None)
        refused("restore", store.url, new, says=["AccessDenied"], env=store.env)
        assert os.listdir(fork.base) == before
