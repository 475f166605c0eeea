"""Kills a command before a system call that changes a file, and repeats it unchanged.

KILLS=all tries every such call. A number tries that many per command, which SEED chooses.
"""
import json
import os
import subprocess

import pytest

from cluster_lib import listening
from injection import kill_at, traced
from lib import (LONG, PROTOFS, Store, check, check_eq, check_in, children_of, has_ended, protofs, read,
                 refused, run, sample, temporary_dir, wait_for, write)
from s3_fault_server import FaultServer
from s3_lib import clean_environment

KILLS = os.environ.get("KILLS", "all" if LONG else "2")
CHANGES = "/^(mkdir|rmdir|rename|link|symlink|unlink|flock|syncfs|fchmod)"


def repeated(*args, finished=None, prepare=lambda base: None):
    """Yields a new directory for each kill, after the repetition. That may say FINISHED, if only the exit was missing."""
    def command(base):
        prepare(base)
        return [str(arg() if callable(arg) else arg).replace("BASE", base) for arg in args]
    with temporary_dir() as base:
        calls = traced(base, CHANGES, command(base))
    check(calls, "no call was traced")
    for call in sample(calls, int(KILLS), "kills") if KILLS.isdigit() else calls:
        print("killed at", call)
        with temporary_dir() as base:
            words = command(base)
            kill_at(base, words, *call)
            done = protofs(*words, cwd=base, ok=None)
            check(done.code == 0 or (finished and finished in done.err), f"after a kill at {call}: {done.err}")
            yield base


@pytest.fixture(scope="module")
def source():
    with temporary_dir() as base, Store("--cloud", f"file://{base}/bucket") as store:
        with store.mount("stop_timeout=60") as mnt:
            os.makedirs(mnt / "dir/below")
            for name in "dir/a", "dir/below/b", "file":
                write(mnt / name, b"data")
            os.link(mnt / "dir/a", mnt / "link")
            os.symlink("a", mnt / "dir/symlink")
        store.bucket = f"{base}/bucket"
        store.copy_bucket = lambda to: run(["cp", "-a", store.bucket, to])
        yield store


def check_files(base, where="store"):
    protofs("export", where, "file", "--to", "files", cwd=base)
    check_eq(read(f"{base}/files/file"), b"data", "the file")


def test_init():
    for base in repeated("init", "store", "--cloud", "file://BASE/bucket",  "--quota", "1G"):
        check_in("1G", protofs("config", "get", "store", "quota", cwd=base).out, "the quota")
        protofs("fsck", "store", cwd=base)


def test_an_unfinished_store_does_not_open_and_only_its_own_files_are_deleted(tmp_path):
    write(tmp_path / "secret", b"a long passphrase", mode=0o600)
    store, key = tmp_path / "store", tmp_path / "key"
    args = ["init", store, "--cloud", f"file://{tmp_path}/bucket", "--key-file", tmp_path / "secret", "--key-path", key]
    # That of the marker. Only root could select it by its path, since a process with a key is not dumpable.
    kill_at(tmp_path, args, "unlinkat", 1)
    first = read(key)
    refused("put", store, "-", input="", says=["repeat `protofs init`"])
    for name in "notes", "segments/data":
        write(store / name, b"mine")
        refused(*args)
        os.unlink(store / name)
    protofs(*args)
    refused(*args, says=["already holds a store"])
    check(first != read(key) == protofs("key", "export", store).out.encode(), "the key file is not that of the new store")


def test_cluster_create():
    for base in repeated("cluster", "create", "store"):
        protofs("fsck", "store", cwd=base)


@pytest.fixture
def leader():
    with Store(init=False) as store:
        protofs("cluster", "create", store, "--layout", "files", *listening())
        with store.mount() as mnt:
            yield mnt


def invite(leader):
    return protofs("cluster", "invite", "-q", leader).out.strip()


def others(leader):
    return json.loads(protofs("cluster", "status", leader, "--json", ok=None).out)["members"][1:]


def remove_others(leader):
    for member in others(leader):
        protofs("cluster", "remove", leader, str(member["node"]))


def test_cluster_join(leader):
    for base in repeated("cluster", "join", "store", lambda: invite(leader), prepare=lambda base: remove_others(leader)):
        check_eq(len(others(leader)), 1, "the new members")
        check_eq(sorted(os.listdir(base)), ["store", "trace"], "the files")
        protofs("fsck", "store", cwd=base)


def test_a_used_token_only_finishes_its_own_join(leader):
    with temporary_dir() as base:
        token, mnt = invite(leader), f"{base}/mnt"
        args = ["cluster", "join", f"{base}/store", token, "--mount", mnt, *listening()]
        traced(base, CHANGES, args, "-P", f"{base}/store.partial/store", "-e", "inject=/^rename:signal=KILL")
        check_eq([member["votes"] for member in others(leader)], [False], "the new members' votes")
        run(["cp", "-a", f"{base}/store.partial", f"{base}/copy.partial"])
        refused("cluster", "join", f"{base}/other", token, says=["was used or has expired"])
        protofs(*args, "--address", "127.0.0.1:0", ok=2)  # a failed repetition keeps the secret
        try:
            for _ in "unmounted", "mounted":
                check_in("has everything, and votes", protofs(*args).out, "the output")
            refused("cluster", "join", f"{base}/copy", token, says=["since mounted or removed"])
            remove_others(leader)
        finally:
            protofs("umount", mnt, ok=None)
        refused("cluster", "join", f"{base}/copy", token, says=["since mounted or removed"])


def test_clone(source):
    for base in repeated("clone", "file://BASE/bucket", "store", "--take-over", prepare=source.copy_bucket):
        protofs("put", "store", "-", input="writable", cwd=base)
        check_files(base)


def test_restore(source):
    for base in repeated("restore", source.bucket, "store", finished="Directory not empty"):
        check_files(base)


def test_backup(source):
    for base in repeated("backup", source, "backup"):
        check_files(base, "backup")


def test_export(source, tmp_path):
    def listing(top):
        return sorted(run(["find", top, "-mindepth", "1", "-printf", "%P %M %n %T@\\n"]).out.splitlines())
    protofs("export", source, "--to", tmp_path)
    for base in repeated("export", source, "--to", "out", finished="5 paths failed"):
        check_eq(listing(f"{base}/out"), listing(tmp_path), "the files")
    for base in repeated("export", source, "--tar", "out.tar"):
        check_eq(sorted(os.listdir(base)), ["out.tar", "trace"], "the files")


def test_key_import(tmp_path):
    protofs("init", tmp_path / "store", "--cloud", f"file://{tmp_path}/bucket", "--key-file", "-", input="a long passphrase")
    os.rename(tmp_path / "store/cloud.key", tmp_path / "key")
    for base in repeated("key", "import", "store", "--key-file", tmp_path / "key",
                         prepare=lambda base: run(["cp", "-a", tmp_path / "store", base])):
        check_eq(read(f"{base}/store/cloud.key"), read(tmp_path / "key"), "the key")


def test_destroy(source):
    for base in repeated("destroy", "file://BASE/bucket", "--yes", prepare=source.copy_bucket):
        check(not os.path.exists(f"{base}/bucket") or not os.listdir(f"{base}/bucket"), "the bucket is not empty")


@pytest.mark.parametrize("stored", [False, True], ids=["before", "after"])
@pytest.mark.parametrize("encrypted", [False, True] if KILLS == "all" else [False])
def test_a_first_mount_that_dies_at_its_first_manifest(stored, encrypted):
    with temporary_dir() as base, FaultServer() as server:
        server.make_bucket("bucket")
        os.mkdir(f"{base}/mnt")
        write(f"{base}/secret", b"a long passphrase", mode=0o600)
        env, key = clean_environment(**server.environment()), ["--key-file", f"{base}/secret"] * encrypted
        args = ["mount", "s3://bucket/x", f"{base}/mnt", "--store", f"{base}/store", "-o", "claim,claim_timeout=0", *key,
                *["--key-path", f"{base}/key"] * encrypted]
        fault = server.fault("hang", seconds=1000, method="PUT", key="*/roots/*", skip=stored)
        with subprocess.Popen([PROTOFS, *args, "-f"], env=env, start_new_session=True) as first:
            try:
                wait_for(lambda: fault.hits, "the manifest")
                children = children_of(first.pid)
            finally:
                os.killpg(first.pid, 9)
        wait_for(lambda: all(map(has_ended, children)), "its children to release their locks")
        protofs(*args, env=env)
        write(f"{base}/mnt/file", b"data")
        protofs("umount", f"{base}/mnt")
        check_eq(json.loads(protofs("owner", "s3://bucket/x", "--json", *key, env=env).out)["state"], "released", "the state")
        check(not os.path.exists(f"{base}/store.partial"), "store.partial is left")
