"""If a store's URL leads to another filesystem, nothing is written there, and nothing that it lacks counts as lost."""
import contextlib
import errno
import glob
import itertools
import os
import re

import pytest

from cloud_lib import faulty, flush, set_root
from file_bucket import cloned, clouded, hidden, put_json
from lib import MIB, check_eq, check_errno, check_in, flip, protofs, random_bytes, read, read_text, refused, run, write

DATA = random_bytes(2 * MIB)
REFUSAL = "another filesystem"


def fill(store, role="owner", evict=False):
    with store.mount("disk_max=64M,stop_timeout=2m", "claim" if role == "released" else "rw") as mnt:
        for number in range(3):
            set_root(mnt, put_json(mnt, number))
        write(mnt / "file", DATA, sync=True)
        flush(mnt)
        if evict:
            protofs("cache", "evict", mnt / "file")


@contextlib.contextmanager
def replaced(bucket, sessions=1, corrupt=0, init=()):
    """Puts a stranger in place of BUCKET, with CORRUPT bad manifests at its end, and checks that it stays unchanged."""
    with clouded(*init) as stranger, hidden(bucket.dir):
        protofs("release", stranger)
        for number in range(sessions):
            with stranger.mount("claim,stop_timeout=2m") as mnt:
                write(mnt / str(number), b"a file")
        os.rename(stranger.cloud.dir, bucket.dir)
        for key in bucket.manifests()[::-1][:corrupt]:
            flip(f"{bucket.dir}/{key}", 30)
        keys = bucket.keys()
        yield
        check_eq(bucket.keys(), keys, "the stranger's objects")
        os.rename(bucket.dir, stranger.cloud.dir)


def check_file(store):
    with store.mount() as mnt:
        check_eq(read(mnt / "file"), DATA, "the file")


@pytest.mark.parametrize("journal", ["intact", "missing"])
@pytest.mark.parametrize("sessions", [0, 3])
def test_a_repair_and_a_take_back_leave_it_alone(sessions, journal):
    with clouded() as store:
        with store.mount("stop_timeout=2m") as mnt:
            set_root(mnt, put_json(mnt, "ours"))
        if journal == "missing":
            os.unlink(store / "journal")
        with replaced(store.cloud, sessions):
            for flags in [], ["--repair"]:
                refused("fsck", store, "--cloud", *flags, says=[REFUSAL])
            with store.mount("take_back") as mnt:
                refused("flush", mnt, says=[REFUSAL])
        with store.mount("take_back") as mnt:
            write(mnt / "later", b"in its own bucket")
            flush(mnt)


@pytest.mark.parametrize("corrupt, says", [(0, REFUSAL), (1, REFUSAL), (1000, "--attach-bucket")], ids=["none", "newest", "all"])
@pytest.mark.parametrize("role", ["owner", "released", "clone"])
def test_a_repair_gives_up_no_remote_file(role, corrupt, says):
    with clouded() as owner:
        fill(owner, role, evict=True)
        with cloned(owner) if role == "clone" else contextlib.nullcontext(owner) as store:
            with replaced(owner.cloud, corrupt=corrupt):
                for flags in [], ["--allow-data-loss"]:
                    refused("fsck", store, "--cloud", "--repair", *flags, says=[says])
            check_file(store)


@pytest.mark.parametrize("role", ["released", "clone"])
def test_a_repair_that_refuses_an_older_bucket_has_given_up_nothing(role, tmp_path):
    with clouded() as owner:
        protofs("release", owner)
        run(["cp", "-a", owner.cloud.dir, older := tmp_path / "older"])
        fill(owner, "released", evict=True)
        os.unlink(owner / "journal")  # with it, the repair would continue from the older bucket
        with cloned(owner) if role == "clone" else contextlib.nullcontext(owner) as store:
            with hidden(owner.cloud.dir):
                run(["mv", older, owner.cloud.dir])
                refused("fsck", store, "--cloud", "--repair", "--allow-data-loss", says=["rolled back"])
                run(["mv", owner.cloud.dir, older])
            check_file(store)


def test_scrub_and_backup_do_not_call_the_store_damaged(tmp_path):
    with clouded() as store:
        fill(store, evict=True)
        with replaced(store.cloud):
            for command in ["scrub", store], ["backup", store, tmp_path / "backup"]:
                advice = refused(*command).err.splitlines()[-1]
                check_in(REFUSAL, advice, "the advice")
                assert "protofs fsck" not in advice


@pytest.mark.parametrize("encrypted", ["ours", "theirs", "both"])
def test_a_repair_takes_no_other_key_for_damage(encrypted, tmp_path):
    write(passphrase := tmp_path / "passphrase", b"a passphrase for this test")
    passphrase.chmod(0o600)
    encrypt = "--encrypt", "--key-file", passphrase
    with clouded(*() if encrypted == "theirs" else encrypt) as store:
        fill(store, evict=True)
        with replaced(store.cloud, init=() if encrypted == "ours" else encrypt):
            refused("fsck", store, "--cloud", "--repair", "--allow-data-loss", says=["encrypted"])
        check_file(store)


@pytest.mark.parametrize("damage", ["sector", "roots"])
@pytest.mark.parametrize("role", ["owner", "released"])
def test_local_damage_waits_for_the_right_bucket(role, damage):
    with clouded() as store:
        fill(store, role)
        roots = protofs("root", "log", store, "--json").out
        if damage == "sector":
            flip(max(glob.glob(store / "segments/*/*"), key=os.path.getsize), MIB)
        else:
            run(["rm", *glob.glob(store / "rootlog/0*")])
        with replaced(store.cloud):
            refused("fsck", store, "--deep", "--repair", "--allow-data-loss", says=[REFUSAL])
        store.fsck("--deep", "--repair")
        check_eq(protofs("root", "log", store, "--json").out, roots, "the roots")
        check_file(store)


def test_a_failed_read_names_it():
    with clouded() as store:
        fill(store, "released", evict=True)
        with store.mount() as mnt, replaced(store.cloud):
            check_errno(errno.EIO, "a read", read, mnt / "file")
            check_in(REFUSAL, read_text(mnt / ".ctl/errors"), "the errors")
        check_file(store)


@pytest.mark.parametrize("role", ["owner", "released"])
def test_no_failed_request_lets_a_repair_in(role):
    with faulty() as (server, store), faulty() as (other, stranger):
        fill(store, role)
        fill(stranger)
        objects = server.buckets[store.bucket] = other.buckets[stranger.bucket]
        keys = sorted(objects)
        for passed in itertools.count():
            fault = server.fault("status", status=400, code="InvalidRequest", skip=passed)
            refused("fsck", store, "--cloud", "--repair", env=store.env)
            check_eq(sorted(objects), keys, f"the stranger's objects after the failure of request {passed + 1}")
            if not fault.hits:
                break


def test_a_backlog_counts_only_for_the_endpoint_of_its_store(tmp_path):
    def copies(store, name):
        """The exit codes of an export, a restore, a clone and its refresh, and the mounts or stores that they warn of."""
        results = [protofs(command, store.url, *args, ok=None, env=store.env) for command, *args in
                   [("export", "--to", tmp_path / f"{name}.export"), ("restore", tmp_path / f"{name}.restore"),
                    ("clone", tmp_path / f"{name}.clone"), ("clone", tmp_path / f"{name}.clone")]]
        return [result.code for result in results], [re.findall(r"latest changes of '(.*?)'", result.err) for result in results]

    with faulty() as (_, behind), faulty() as (_, other), behind.mount("upload_interval=1h") as mnt:
        assert behind.url == other.url
        write(mnt / "old", b"old")
        flush(mnt)
        write(mnt / "new", b"new", sync=True)
        with other.mount() as later:
            write(later / "file", b"file")
            flush(later)
            assert copies(behind, "two mounts") == ([0] * 4, [[mnt.path]] * 4)
        assert copies(other, "uploading") == ([0] * 4, [[]] * 4)
        mnt.kill9(clean=False)
        try:
            assert copies(other, "stranded") == ([0] * 4, [[]] * 4)
            assert copies(behind, "own") == ([1, 7, 7, 7], [[behind.dir]] * 4)
        finally:
            mnt.clean()
