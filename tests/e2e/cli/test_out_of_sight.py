"""`protofs status` names what a user cannot see: a dead mount, files beneath a mount, and a store that was set aside."""
import contextlib
import glob
import json
import os
import re
import shlex
import shutil
from pathlib import Path

import pytest

from lib import Daemon, detach, is_mounted, protofs, read, run, temporary_dir, write


@pytest.fixture
def home(monkeypatch):
    with temporary_dir() as base:
        monkeypatch.setenv("XDG_STATE_HOME", f"{base}/state")
        for name in "ab":
            os.mkdir(f"{base}/{name}")
        try:
            yield Path(base)
        finally:
            for name in "ab":
                if is_mounted(f"{base}/{name}"):
                    protofs("umount", f"{base}/{name}", ok=None)
                    detach(f"{base}/{name}")


def causes(status):
    """A disk that other suites fill is no concern here."""
    return {each["reason"]: each["cause"] for each in status["health"]["reasons"] if each["reason"] != "disk_filling"}


def reasons(where, ok=0):
    return causes(json.loads(protofs("status", where, "--json", ok=ok).out))


def listed(store):
    """The reasons for each mountpoint of STORE. The list also has the mounts of other suites."""
    rows = map(json.loads, protofs("status", "--json", ok=None).out.splitlines())
    return {row["mountpoint"]: causes(row["status"]) for row in rows if row["store"] == str(store)}


def command_in(text):
    return shlex.split(re.findall(r"`protofs (mount [^`]*)`", text)[-1])


def crash(store, mnt):
    Daemon(str(store), str(mnt)).kill9()


@pytest.mark.short
def test_a_dead_mount_is_named_with_the_command_that_replaces_it(home):
    store, mnt = home / "store", home / "a"
    protofs("create", store)
    crash(store, mnt)
    cause = reasons(store)["dead_mount"]
    assert reasons(mnt, ok=1) == listed(store)[str(mnt)] == {"dead_mount": cause}
    assert cause in protofs("status", mnt, ok=1).err and cause in protofs("status", store, "--check", ok=1).out
    assert re.search(f"^  failed; .* at {re.escape(str(mnt))}\n  health .*{re.escape(cause)}", protofs("status", ok=None).out, re.M)
    for command in ["flush", mnt], ["flush", store], ["umount", "--flush", mnt]:
        assert cause in protofs(*command, ok=1).err
    protofs(*command_in(cause))
    assert listed(store) == {str(mnt): {}}


def test_a_dead_mount_is_listed_after_its_store_is_mounted_elsewhere(home):
    store = home / "store"
    protofs("create", store)
    crash(store, home / "a")
    protofs("mount", store, home / "b")
    assert {mnt: list(found) for mnt, found in listed(store).items()} == {f"{home}/a": ["dead_mount"], f"{home}/b": []}
    [command] = re.findall("`protofs ([^`]*)`", reasons(home / "a", ok=1)["dead_mount"])
    protofs(*shlex.split(command))
    assert list(listed(store)) == [f"{home}/b"]


def test_a_dead_mount_is_listed_without_its_store(home):
    store = home / "store"
    protofs("create", store)
    crash(store, home / "a")
    shutil.rmtree(store / "segments")
    assert "dead_mount" in reasons(home / "a", ok=1) and "dead_mount" in listed(store)[f"{home}/a"]


def test_a_mount_whose_store_is_gone_has_failed(home):
    store, mnt = home / "store", home / "a"
    protofs("create", store, mnt)
    os.rename(store, home / "moved")
    assert list(reasons(mnt)) == ["store_missing"]
    os.rename(home / "moved", store)
    assert reasons(mnt) == {}
    shutil.rmtree(store)
    assert "deleted" in protofs("status", mnt, "--check", ok=1).out


@pytest.mark.short
def test_hidden_files_are_named_until_they_are_moved(home):
    store, mnt = home / "store", home / "a"
    protofs("create", store)
    write(mnt / "report", b"important")
    protofs("mount", store, mnt, "-q")
    assert reasons(mnt) == listed(store)[str(mnt)] == {"hidden_files": "1 file ('report')"}
    assert "'report'" in protofs("status", mnt, "--check", ok=1).out
    protofs("umount", mnt)
    os.rename(mnt / "report", home / "report")
    protofs("mount", store, mnt)
    assert reasons(mnt) == {}


@contextlib.contextmanager
def laptop(home):
    """Yields the owner's store. Then another machine takes over, and releases the bucket."""
    url, store = f"file://{home}/bucket", home / "laptop"
    protofs("create", url, home / "a", "--store", store)
    write(home / "a/uploaded", b"chapter 6")
    protofs("umount", home / "a")
    yield store
    protofs("mount", url, home / "b", "--store", home / "desktop", "--take-over")
    write(home / "b/other", b"")
    protofs("umount", home / "b")
    protofs("release", home / "desktop")


def come_back(home, *flags):
    return protofs("mount", f"file://{home}/bucket", home / "a", "--store", home / "laptop", *flags).err


@pytest.mark.parametrize("how", ["--claim", "--take-back"])
def test_work_that_was_set_aside_is_named_until_its_store_is_gone(home, how):
    mnt = home / "a"
    with laptop(home) as store:
        os.rename(home / "bucket", home / "away")
        daemon = Daemon(str(store), str(mnt))
        write(mnt / "thesis", b"chapter 7", sync=True)
        daemon.kill9()
        run(["fusermount3", "-uz", mnt])
        os.rename(home / "away", home / "bucket")
    said = come_back(home, how, "-q")
    [aside] = glob.glob(f"{store}.deposed-*")
    assert aside in said and not os.path.exists(mnt / "thesis")
    cause = reasons(mnt)["set_aside"]
    protofs("umount", mnt)
    assert reasons(store)["set_aside"] == cause
    assert reasons(aside) == {"set_aside": cause}  # no flush can upload it
    come_back(home, "--claim")
    assert listed(store)[str(mnt)] == {"set_aside": cause} and cause in protofs("status", mnt, "--check", ok=1).out

    protofs(*(home / "b" if word == "DIR" else word for word in command_in(cause)))
    assert read(home / "b/thesis") == b"chapter 7"
    protofs("umount", home / "b")
    shutil.rmtree(aside)
    assert reasons(mnt) == {}


def test_a_store_that_had_uploaded_everything_is_set_aside_without_alarm(home):
    with laptop(home) as store:
        pass
    assert come_back(home, "--claim", "-q") == ""
    assert len(glob.glob(f"{store}.deposed-*")) == 1 and reasons(home / "a") == {}


def test_only_the_predecessors_of_this_store_count(home):
    """Those of earlier versions are known by their names alone."""
    protofs("create", home / "store")
    for name in "store2.deposed-1", "store.deposed-1.partial", "store.backup":
        os.makedirs(home / name / "segments/one")
    os.makedirs(home / "store.deposed-2/segments")
    write(home / "store.deposed-3", b"")
    assert reasons(home / "store") == {}
    for name in "store.replaced-1", "store.deposed-4":
        os.makedirs(home / name / "segments/one")
    assert re.search(f"of 2.*'{re.escape(str(home))}/store.deposed-4'", reasons(home / "store")["set_aside"])
