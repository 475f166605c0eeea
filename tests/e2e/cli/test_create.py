"""`protofs create`, the option recommended, and how an existing filesystem adopts their defaults."""
import json
import os
import shutil
import subprocess

import pytest

from cluster_lib import free_port, listening
from lib import PROTOFS, Store, die_with_parent, protofs, read, refused, run, wait_for, write
from protobase_lib import Clients, names

DEFAULTS = {"portable": "yes", "layout": "records", "undo": "yes", "compression": "zstd"}
FREED = [".ctl", "roots", "snap", "space", "wal"]


@pytest.fixture
def new():
    with Store(init=False) as store:
        yield store


def choices(where):
    return {name: row["value"] for name, row in json.loads(protofs("config", "get", where, *DEFAULTS, "--json").out).items()}


def move_in(top):
    for name in FREED:
        os.mkdir(f"{top}/{name}")
        write(f"{top}/{name}/file", name.encode(), sync=True)
    write(f"{top}/atoms/in/record", b"record", sync=True)


def check_moved_in(top):
    assert sorted(os.listdir(top)) == sorted([*FREED, ".protofs"])
    assert [read(f"{top}/{name}/file").decode() for name in FREED] == FREED
    assert read(f"{top}/atoms/in/record") == b"record"


@pytest.mark.short
@pytest.mark.parametrize("by_url", [False, True])
def test_one_command_creates_and_mounts(new, by_url):
    mnt = f"{new.base}/it's here"
    args = [f"file://{new.base}/bucket", mnt, "--store", new] if by_url else [new, mnt]
    said = protofs("create", *args).out
    assert f"{mnt}/atoms/by-name" in said and f"{mnt}/.protofs/snap" in said
    assert choices(mnt) == DEFAULTS
    move_in(mnt)
    protofs("umount", mnt)
    os.rmdir(mnt)

    again = protofs("create", *args, "--undo=no", ok=1)
    assert "exists already" in again.err and not os.path.exists(mnt)
    run(["sh", "-c", again.out.replace("protofs mount", f"{PROTOFS} mount")])
    assert choices(mnt) == DEFAULTS
    check_moved_in(mnt)
    protofs("snapshot", "create", mnt, "mine")
    shutil.rmtree(f"{mnt}/snap")
    assert "mine" in os.listdir(f"{mnt}/.protofs/snap")
    protofs("umount", mnt)


def test_a_refusal_leaves_nothing(new):
    url, mnt, other = f"file://{new.base}/bucket", f"{new.base}/mnt", f"{new.base}/other"
    protofs("create", url, "--store", new)
    before = sorted(os.listdir(new.base))
    for args in [url, mnt, "--store", other], [other, mnt, "--cloud", url]:
        assert protofs("create", *args, ok=1).out == f"mkdir {mnt} && protofs mount {url} {mnt} --store {other}\n"
    refused("create", other, f"{mnt}/below", says=["cannot create the mountpoint"])
    refused("create", other, other, code=2, says=["hide its own store"])
    refused("create", other, mnt, "--durability=cloud", code=2, says=["needs a bucket"])
    refused("create", "mem:", mnt, code=2, says=["mem:"])
    assert sorted(os.listdir(new.base)) == before


def test_a_restored_file_copy_has_the_defaults_again(new):
    with Store("--recommended") as store, store.mount() as mnt:
        move_in(mnt)
        run(["cp", "-aT", mnt, f"{new.base}/copy"])
    protofs("restore", f"{new.base}/copy", new)
    assert choices(new) == DEFAULTS


def test_a_copy_without_records_needs_recommended(new):
    with Store("--recommended") as store, store.mount() as mnt:
        write(mnt / "file", b"")
        run(["cp", "-aT", mnt, copy := f"{new.base}/copy"])
    assert "--recommended" in protofs("restore", copy, f"{new.base}/plain").out
    assert "--recommended" not in protofs("restore", copy, new, "--recommended").out
    assert choices(new) == DEFAULTS


@pytest.mark.parametrize("command", ["init", "create"])
def test_a_mount_warns_if_recommended_comes_too_late(new, command):
    protofs(command, new)
    os.mkdir(mnt := f"{new.base}/mnt")
    said = protofs("mount", new, mnt, "--recommended").err
    protofs("umount", mnt)
    assert ("undo=yes" in said) == (command == "init")
    if command == "init":
        refused("mount", new, mnt, "--layout=records", code=2, says=["layout=records"])


def test_options_override_the_defaults(new):
    protofs("create", new, "--layout=standard", "--compression=none", "-o", "portable=no,undo=no")
    assert choices(new) == {"portable": "no", "layout": "standard", "undo": "no", "compression": "none"}


def test_another_machine_mounts_it_first(new):
    url, mnt = f"file://{new.base}/bucket", f"{new.base}/mnt"
    protofs("create", url, "--store", f"{new.base}/first")
    os.mkdir(mnt)
    protofs("mount", url, mnt, "--store", new, "--take-over")
    assert choices(mnt) == DEFAULTS
    protofs("umount", mnt)


def test_recommended_affects_only_a_new_filesystem(new):
    os.mkdir(mnt := f"{new.base}/mnt")
    protofs("mount", f"file://{new.base}/bucket", mnt, "--store", new, "-o", "recommended")
    protofs("umount", mnt)
    assert choices(new) == DEFAULTS
    with Store() as old, old.mount("recommended") as mounted:
        assert not choices(mounted).items() & DEFAULTS.items()


def test_members_have_the_recommended_defaults(new):
    protofs("cluster", "create", new, "--recommended", *listening())
    with new.mount() as leader, Store(init=False) as second:
        token = wait_for(lambda: protofs("cluster", "invite", "-q", leader, ok=None).out.strip(), "a join token")
        move_in(leader)
        protofs("cluster", "join", second, token, *listening())
        with second.mount() as follower:
            wait_for(lambda: os.path.exists(follower / "atoms/in/record"), "the record")
            check_moved_in(follower)
            assert choices(leader) == choices(follower) == DEFAULTS


def test_cluster_start_takes_recommended(new):
    write(f"{new.base}/secret", os.urandom(32).hex().encode(), mode=0o600)
    command = [PROTOFS, "cluster", "start", new, "mnt", "--recommended", "--peers", f"127.0.0.1:{free_port()}", "--secret-file", "secret"]
    with subprocess.Popen(command, cwd=new.base, preexec_fn=die_with_parent) as process:
        try:
            wait_for(lambda: os.path.exists(f"{new.base}/mnt/atoms/in"), "the member's mount")
        finally:
            process.terminate()
    assert choices(new) == DEFAULTS


def test_an_adopted_layout_applies_at_once_and_survives_every_copy(new):
    url = f"file://{new.base}/bucket"
    with Store("--cloud", url) as store, store.mount() as mnt:
        assert all(os.path.isdir(mnt / name) and os.path.isdir(mnt / f".protofs/{name}") for name in [*FREED, "atoms"])
        protofs("config", "set", mnt, "portable=yes", "layout=records", "undo=yes")
        move_in(mnt)
        refused("config", "set", mnt, "layout=standard", says=["needs the name space"])
        mnt.remount("layout=records")
        check_moved_in(mnt)
        protofs("flush", mnt)
        protofs("backup", mnt, f"{new.base}/backup")
        run(["cp", "-aT", mnt, f"{new.base}/copy"])
        for command, source in ("clone", url), ("restore", url), ("restore", f"{new.base}/backup"), ("restore", f"{new.base}/copy"):
            with Store(init=False) as copy:
                protofs(command, source, copy)
                with copy.mount() as there:
                    check_moved_in(there)
        Clients(store, mnt)
        assert names("ls", mnt).out == "db/\n" and os.listdir(mnt / "space") == ["file"]
    protofs("restore", url, new, "--layout", "files")
    with new.mount() as mnt:
        os.mkdir(mnt / "atoms")
        refused("config", "set", mnt, "layout=records", says=["needs the name atoms"])
        for name in *FREED, "atoms":
            shutil.rmtree(mnt / name)
        protofs("config", "set", mnt, "layout=standard")
        assert os.path.samefile(mnt / "wal", mnt / ".protofs/wal") and "health" in protofs("status", mnt).out
