"""`protofs restore --cloud`: the new store uploads and evicts as it is filled, and its bucket opens only when it is complete."""
import json
import os
import shutil
from pathlib import Path

import pytest

from bare_restore import plaintext
from cloud_lib import faulty, flush
from lib import MIB, Store, append, flip, frame, new_uuid, protofs, random_bytes, read, refused, run, temporary_dir, write

SEGMENTS = {f".protofs/space/{new_uuid()}": frame(random_bytes(4 * MIB)) for _ in range(10)}
FILES = {"file": random_bytes(MIB), ".protofs/atoms/in/record": b"a record"}
DISK_MAX = 16 * MIB


@pytest.fixture(scope="module")
def originals():
    with temporary_dir() as base, Store("--block-size", "64K") as store:
        with store.mount() as mnt:
            protofs("config", "set", mnt, "bucket_keep=3d")
            for name, data in FILES.items():
                write(mnt / name, data)
            protofs("root", mnt, "set", os.readlink(mnt / "atoms/in/record"))
            protofs("backup", mnt, f"{base}/small")
            run(["cp", "-aT", mnt, f"{base}/copy"])
            for name, data in SEGMENTS.items():
                append(mnt / name, data)
            protofs("backup", mnt, f"{base}/large")
        yield Path(base)


@pytest.fixture
def new():
    with Store(init=False) as store:
        store.url = f"file://{store.base}/bucket"
        yield store


def differing(top, expected):
    return [name for name, data in expected.items() if read(f"{top}/{name}") != data]


def test_data_is_evicted_on_the_way(originals, new):
    protofs("restore", originals / "large", new.dir, "--cloud", new.url, "--disk-max", DISK_MAX)
    assert sum(path.stat().st_size for path in Path(new.dir).glob("segments/*/*")) < DISK_MAX + 5 * MIB
    *earlier, last = (json.loads(plaintext(read(path))) for path in sorted(Path(new.base).glob("bucket/roots/0*")))
    assert ({manifest["state"] for manifest in earlier}, last["state"]) == ({"restoring"}, "stopped")
    assert json.loads(protofs("fsck", f"{new.base}/bucket", "--json").out)["root"]
    assert len(set(protofs("history", new.url).out.split()[1::2])) == 1  # no partial state is a recovery point
    assert "3d" in protofs("config", "get", new, "bucket_keep").out
    with new.mount() as mnt:
        assert not differing(mnt, FILES | SEGMENTS)
        write(mnt / "later", b"later")
        protofs("flush", mnt)
    new.fsck("--cloud", "--deep")


@pytest.mark.parametrize("kind", ["small", "copy"])
def test_an_encrypted_bucket_is_copied_to_another(originals, new, kind):
    write(f"{new.base}/passphrase", b"a long passphrase", mode=0o600)
    key = "--key-file", f"{new.base}/passphrase"
    protofs("restore", originals / kind, f"{new.base}/first", "--cloud", f"{new.url}1", *key)
    refused("restore", f"{new.url}1", new.dir, "--cloud", f"{new.url}1", *key, says=["empty prefix"])
    protofs("restore", f"{new.url}1", new.dir, "--cloud", new.url, *key)
    refused("fsck", new.url, says=["encrypted"])
    protofs("fsck", new.url, *key)
    protofs("export", new.url, "--to", f"{new.base}/files", *key)
    assert not differing(f"{new.base}/files", FILES)


@pytest.mark.short
def test_nothing_opens_an_unfinished_bucket(originals, new):
    backup = shutil.copytree(originals / "small", Path(new.base) / "backup")
    flip(max(backup.glob("wal/*"), key=os.path.getsize), MIB // 2)
    restore = "restore", backup, new.dir, "--cloud", new.url
    refused(*restore, says=["'file'", "--allow-data-loss", "protofs destroy"])
    assert "restoring" in protofs("owner", new.url).out
    os.mkdir(f"{new.base}/top")
    for command in (["fsck", new.url], ["clone", new.url, new.dir, "--take-over", "--allow-data-loss"], ["restore", new.url, new.dir],
                    ["mount", new.url, f"{new.base}/top", "--store", new.dir], ["export", new.url, "--to", new.dir], restore):
        refused(*command, says=["unfinished restore"])
    protofs("destroy", new.url, "--yes")
    assert "incomplete" in protofs(*restore, "--allow-data-loss").out
    assert "'file'" in protofs("export", new.url, "--to", f"{new.base}/files", ok=1).err
    shutil.rmtree(new.dir)
    protofs("clone", new.url, new.dir, "--take-over")
    with new.mount() as mnt:
        assert "restore_incomplete" in protofs("status", mnt, "--json").out


def test_a_failed_claim_names_the_remedy(originals, new):
    with faulty() as (server, store):
        server.fault("status", status=403, code="AccessDenied", method="PUT", times=None)
        refused("restore", originals / "small", new.dir, "--cloud", f"s3://{store.bucket}/restored", env=store.env,
                says=["AccessDenied", "protofs owner", "protofs destroy"])


def test_restored_properties_apply_to_the_first_object(new):
    with faulty() as (server, store):
        with store.mount() as mnt:
            protofs("config", "set", mnt, "sse=AES256")
            write(mnt / "file", FILES["file"], sync=True)
            flush(mnt)
        earlier, url = len(server.log("PUT")), f"s3://{store.bucket}/restored"
        protofs("restore", store.url, new.dir, "--cloud", url, env=store.env)
        assert {put.headers.get("x-amz-server-side-encryption") for put in server.log("PUT")[earlier:]} == {"AES256"}
        protofs("export", url, "--to", f"{new.base}/files", env=store.env)
        assert read(f"{new.base}/files/file") == FILES["file"]
