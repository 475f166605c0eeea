"""`protofs destroy` deletes one filesystem and nothing else, whatever interrupts it or races with it."""
import contextlib
import os
import pty
import re
import subprocess
import threading

import pytest

from cloud_lib import PREFIX, drain, faulty, flush, state_is, upload_text
from lib import PATIENCE, PROTOFS, Store, check, check_eq, check_in, protofs, refused, wait_for, write
from s3_lib import block, manifest

FOREIGN = ["notes", "owner", "roots/readme", "wal/readme", f"below/{manifest(1)}", f"below/{block(0)}", f"wal/{manifest(1)}"]


def fill(store):
    with store.mount("stop_timeout=60") as mnt:
        write(mnt / "file", b"data")


@contextlib.contextmanager
def uploaded(*init_args):
    with faulty(*init_args) as (server, store):
        fill(store)
        drain(server)
        yield server, store


def destroy(store, *args, **kwargs):
    return protofs("destroy", store.url, "--yes", *args, env=store.env, **kwargs)


def holder(url, **kwargs):
    return re.search(r"--claim-from (\w+)", refused("destroy", url, "--yes", code=4, **kwargs).err)[1]


@contextlib.contextmanager
def paused(store, *args, **request):
    """Runs a command, whose REQUEST takes effect only after the block."""
    go = threading.Event()
    fault = store.server.fault("hold", until=go, **request)
    with subprocess.Popen([PROTOFS, *args], env=store.env) as process:
        try:
            wait_for(lambda: fault.hits, "the request")
            yield process
        finally:
            go.set()
            process.wait(PATIENCE)


@pytest.mark.short
def test_only_its_own_objects_are_deleted():
    with uploaded() as (server, store):
        others = {f"{PREFIX}/{name}" for name in FOREIGN} | {f"{PREFIX}2/{manifest(1)}", manifest(1)}
        for key in others | {f"{PREFIX}/{block(n)}" for n in range(1100)}:
            server.put(store.bucket, key, b"foreign")
        server.fault("header", method="DELETE", set={"x-amz-delete-marker": "true", "x-amz-version-id": "7"})
        count, mark = len(store.objects()) - len(others), server.mark()
        done = destroy(store)
        check_in(f"objects   {count},", done.out, "the summary")
        check_in("noncurrent versions", done.err, "the warning of a versioned bucket")
        check(server.count("DELETE", since=mark) < 20, "objects are deleted one by one")
        check_in("no filesystem", destroy(store).out, "a repetition")
        with store.mount() as mnt:
            write(mnt / "more", b"data", sync=True)
            wait_for(lambda: "the bucket is empty" in upload_text(mnt), "the old store's complaint")
            mnt.kill9()
        check_eq(set(store.objects()), others, "what is left")


def test_it_asks_first_and_a_denial_changes_nothing():
    with uploaded() as (server, store):
        before = store.objects()
        refused("destroy", store.url, env=store.env, input="yes\n", code=2, says=["--yes"])
        refused("destroy", store, "--yes", code=2)
        refused("destroy", f"file://{store}", "--yes", code=2, says=["not a bucket"])
        destroy(store, "--dry-run")
        server.fault("status", method="DELETE", status=403, code="AccessDenied", times=None)
        check_in("Nothing was changed", destroy(store, ok=1).err, "a denial")
        server.clear()
        for answer, code, left in (b"\n", 1, before), (b"yes\n", 0, {}):
            keyboard, terminal = pty.openpty()
            os.write(keyboard, answer)
            protofs("destroy", store.url, env=store.env, stdin=terminal, ok=code)
            os.close(keyboard)
            os.close(terminal)
            check_eq(store.objects(), left, f"the objects after {answer}")


def test_a_retention_policy_leaves_the_filesystem_usable(tmp_path):
    with uploaded() as (server, store):
        before, server.retains = set(store.objects()), True
        for _ in range(2):
            check_in("RetentionPolicyNotMet", destroy(store, ok=1).err, "the refusal")
        check_eq(set(store.objects()), before | {f"{PREFIX}/probes/{0:020}"}, "the objects")
        protofs("export", store.url, "--to", tmp_path / "copy", env=store.env)
        server.retains = False
        server.put(store.bucket, f"{PREFIX}/probes/{7:020}", b"of an interrupted claim")
        destroy(store)
        check_eq(store.objects(), {}, "what is left")


def test_a_failed_single_deletion_is_repeated_alone():
    with uploaded() as (server, store):
        for n in range(1, 10):
            server.put(store.bucket, f"{PREFIX}/{block(n)}", b"x")
        server.fault("status", method="DELETE", key="", status=501, code="NotImplemented", times=None)
        server.fault("status", method="DELETE", key=f"*/{block(9)}", status=503)
        destroy(store)
        check_eq([server.count("DELETE", f"*/{block(n)}") for n in (8, 9)], [1, 2], "attempts")


def test_a_tombstone_that_was_written_without_the_key_is_not_trusted(tmp_path):
    write(tmp_path / "key", b"a long passphrase", mode=0o600)
    key = ["--key-file", tmp_path / "key"]
    with uploaded(*key) as (server, store):
        whole = set(store.objects())
        server.fault("status", method="DELETE", status=403, code="AccessDenied", skip=3, times=None)
        destroy(store, "--force", ok=1)
        server.clear()
        [tombstone] = set(store.objects()) - whole
        check_in("--key-file", destroy(store, ok=1).err, "the refusal")
        for verb, argument in ("destroy", "--yes"), ("clone", tmp_path / "new"):
            refused(verb, store.url, argument, *key, env=store.env, says=["not written with its key"])
        with store.mount() as mnt:
            wait_for(lambda: "not written with its key" in upload_text(mnt), "the owner's complaint")
        objects = server.buckets[store.bucket]
        marked = dict(objects)
        del objects[tombstone]
        with store.mount("take_back") as mnt:
            write(mnt / "more", b"data")
            flush(mnt)
        server.buckets[store.bucket] = marked
        destroy(store, "--force")
        check_eq(store.objects(), {}, "what is left")


@pytest.mark.parametrize("kind", ["plain", "compressed", "encrypted"])
def test_an_interruption_at_each_deletion(tmp_path, kind):
    write(tmp_path / "key", b"a long passphrase", mode=0o600)
    (tmp_path / "mnt").mkdir()
    key = ["--key-file", tmp_path / "key"] * (kind == "encrypted")
    with uploaded(*key, *["--compression=none"] * (kind == "plain")) as (server, store):
        key = key and ["--key-file", store / "cloud.key"]  # spares scrypt
        whole = dict(server.buckets[store.bucket])
        for done in 3, 4, 5:  # after the three probes: the manifests, the rest, and the tombstone
            server.buckets[store.bucket].update(whole)
            server.fault("status", method="DELETE", status=403, code="AccessDenied", skip=done, times=None)
            check_in("Repeat this command", destroy(store, *key, ok=1).err, "the advice")
            server.clear()
            for verb, *more in ["clone", "--take-over"], ["clone", "--at", "now"], ["restore", "--allow-data-loss"]:
                refused(verb, store.url, tmp_path / "new", *more, *key, env=store.env, says=["protofs destroy"])
            check_in("destroying", protofs("owner", store.url, *key, env=store.env).out, "the state")
            if done == 4:
                refused("mount", store, tmp_path / "mnt", "--claim", env=store.env, says=["protofs destroy"])
                with store.mount() as mnt:
                    wait_for(state_is(mnt, "fenced"), "the fencing of the old store")
                    check_in("protofs destroy", upload_text(mnt), "its complaint")
                    mnt.kill9()
            destroy(store, *key)
            check_eq(store.objects(), {}, "what is left")


@pytest.mark.parametrize("loss", ["passphrase", "newest", "manifests"])
def test_an_unknown_holder_needs_force(tmp_path, loss):
    write(tmp_path / "key", b"a long passphrase", mode=0o600)
    with uploaded(*["--key-file", tmp_path / "key"] * (loss == "passphrase")) as (server, store):
        manifests = sorted(key for key in store.objects() if "/roots/" in key)
        if loss == "newest":
            server.put(store.bucket, manifests[-1], b"damaged")
        for key in manifests * (loss == "manifests"):
            del server.buckets[store.bucket][key]
        check_in("--force", destroy(store, ok=1).err, "the refusal")
        destroy(store, "--force")
        check_eq(store.objects(), {}, "what is left")


@pytest.mark.short
def test_a_claim_that_comes_first_wins():
    with uploaded() as (_, store):
        with paused(store, "destroy", store.url, "--yes", method="PUT", key="*/roots/*") as process, store.clone("--take-over"):
            before = store.objects()
        check_eq((process.returncode, store.objects()), (4, before), "the exit code and the objects")


@pytest.mark.short
def test_a_claim_that_comes_too_late_is_withdrawn(tmp_path):
    with uploaded() as (_, store):
        with paused(store, "clone", store.url, tmp_path / "new", "--take-over", method="PUT", key="*/roots/*") as process:
            destroy(store)
        check_eq((process.returncode, store.objects()), (1, {}), "the exit code and the objects")


@pytest.mark.short
def test_a_slow_destroy_spares_the_next_filesystem():
    with uploaded() as (server, store):
        whole = dict(server.buckets[store.bucket])
        with paused(store, "destroy", store.url, "--yes", method="LIST", prefix=f"{PREFIX}/wal/", skip=1):
            destroy(store)
            server.buckets[store.bucket].update(whole)
        check_eq(set(store.objects()), set(whole), "the objects")


@pytest.mark.parametrize("foreign", [[], FOREIGN], ids=["alone", "shared"])
def test_a_holder_does_not_refill_a_directory(tmp_path, foreign):
    bucket = tmp_path / "bucket"
    url = f"file://{bucket}"
    with Store("--cloud", url) as store, store.mount("upload_interval=100ms") as mnt:
        write(mnt / "file", b"data")
        flush(mnt)
        for name in foreign:
            (bucket / name).parent.mkdir(parents=True, exist_ok=True)
            write(bucket / name, b"foreign")
        refused("destroy", url, "--yes", "--force", "--claim-from", "1" * 16, code=4, says=["holds it"])
        wait_for(lambda: protofs("destroy", url, "--yes", "--claim-from", holder(url), ok=(0, 4)).code == 0, "a pause in the upload")
        with contextlib.suppress(OSError):  # it may be fenced already
            write(mnt / "more", b"data", sync=True)
        wait_for(lambda: re.search("destroy|are missing", upload_text(mnt)), "the holder's complaint")
        mnt.kill9()
    left = {str(path.relative_to(bucket)) for path in bucket.rglob("*") if path.is_file()}
    check_eq(left, {*foreign, ".protofs-destroyed"} if foreign else set(), "what is left")
    check_eq(bucket.exists(), bool(foreign), "whether the directory stays")
    with Store("--cloud", url) as store:
        fill(store)
        store.fsck("--cloud")
