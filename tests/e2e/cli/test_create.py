"""Every command that makes a filesystem makes what `protofs create` makes."""
import json
import os
import re
import shutil
import subprocess

import pytest

from cluster_lib import free_port, listening
from lib import CHECKOUT, PROTOFS, Store, die_with_parent, is_read_only, protofs, read, read_text, refused, run, wait_for, write
from protobase_lib import Clients, names

DEFAULTS = {"layout": "records", "undo": "yes", "compression": "zstd"}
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
    assert sorted(os.listdir(top)) == sorted([*FREED, ".protofs", "atoms"])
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
    with Store() as store, store.mount() as mnt:
        move_in(mnt)
        run(["cp", "-aT", mnt, f"{new.base}/copy"])
    protofs("restore", f"{new.base}/copy", new)
    assert choices(new) == DEFAULTS


def test_a_copy_without_records_has_the_defaults(new):
    with Store() as store, store.mount() as mnt:
        write(mnt / "file", b"")
        run(["cp", "-aT", mnt, copy := f"{new.base}/copy"])
    protofs("restore", copy, new)
    assert choices(new) == DEFAULTS


def test_options_override_the_defaults(new):
    protofs("create", new, "--layout=standard", "--compression=none", "-o", "undo=no")
    assert choices(new) == {"layout": "standard", "undo": "no", "compression": "none"}


@pytest.mark.short
@pytest.mark.parametrize("retired", [[], ["--recommended", "--portable"]], ids=["plain", "with retired options"])
@pytest.mark.parametrize("how", ["init", "mount URL", "cluster create"])
def test_every_command_makes_a_filesystem_that_keeps_records(new, how, retired):
    os.mkdir(point := f"{new.base}/point")
    protofs(*{"init": ["init", new],
              "mount URL": ["mount", f"file://{new.base}/bucket", point, "--store", new],
              "cluster create": ["cluster", "create", new, *listening()]}[how], *retired)
    if how == "mount URL":
        protofs("umount", point)
    with new.mount(flags=retired) as mnt:
        wait_for(lambda: not is_read_only(mnt), "a leader")
        move_in(mnt)
        mnt.kill9()
        mnt.start()
        check_moved_in(mnt)
        assert choices(mnt) == DEFAULTS and "recommended" not in mnt.output()


def test_a_store_in_memory_has_the_defaults(new):
    os.mkdir(mnt := f"{new.base}/mnt")
    protofs("mount", "mem:", mnt)
    move_in(mnt)
    assert choices(mnt) == DEFAULTS | {"compression": "none"}
    protofs("umount", mnt)


def test_portable_is_no_setting():
    with Store() as store, store.mount("portable", "recommended") as mnt:
        protofs("config", "set", mnt, "portable=yes")
        refused("config", "set", mnt, "portable=no", code=2, says=["cannot be turned off"])
        refused("config", "get", mnt, "portable", code=2, says=["no setting"])
        shown = protofs("config", "get", mnt).out + "".join(protofs(command, "--help-all").out for command in ("config", "init", "mount"))
        assert "portable" not in shown and "recommended" not in shown


def test_the_manual_and_the_help_state_the_real_defaults():
    with Store() as store:
        real = {name: row["value"] for name, row in json.loads(protofs("config", "get", store, "--json").out).items()}
    guide = {}
    page = read_text(f"{CHECKOUT}/docs/guide/settings.md")
    for keys, defaults in re.findall(r"^\| (`\w+`(?:, `\w+`)*) \| ([^|]+) \| [^|]+ \|$", page, re.M):
        keys, defaults = re.findall(r"\w+", keys), defaults.partition(";")[0].replace("`", "").split(", ")
        guide |= zip(keys, defaults * len(keys) if len(defaults) == 1 else defaults, strict=True)
    help_text = " ".join(protofs("config", "--help").out.partition("Settings of the filesystem:")[2].split())
    properties = dict(re.findall(r"(\w+)=\S+ .*?\(default: (\S+)\)", help_text))
    assert len(properties) > 15 and guide == properties == {name: real[name] or "none" for name in properties}


def test_a_mount_by_url_takes_the_choices_of_init(new):
    base = new.base
    url, mnt = f"file://{base}/bucket", f"{base}/mnt"
    os.mkdir(mnt)
    refused("mount", url, mnt, "--store", f"{base}/a", "-o", "layout=flat", code=2, says=["standard or files"])
    refused("mount", "mem:", mnt, "--block-size", "1M", code=2, says=["mem:"])
    refused("mount", url, mnt, "--store", f"{base}/a", "-b", "100K", code=2, says=["multiple of 64K"])
    for store, node, args in (("a", 7, ["--layout", "files", "--block-size", "1M", "-n", "7"]),
                              ("a", 7, ["-o", "layout=files,block_size=1M,node=7"]),
                              ("b", 8, ["--take-over", "--node", "8"])):
        protofs("mount", url, mnt, "--store", f"{base}/{store}", *args)
        assert not os.path.lexists(f"{mnt}/atoms")
        status = protofs("status", mnt).out
        assert f", node {node}\n" in status and "blocks of 1.0 MiB\n" in status
        protofs("umount", mnt)
    for option, says in ("block_size=2M", "block size is 1.0 MiB"), ("node=7", "is node 8"):
        refused("mount", url, mnt, "--store", f"{base}/b", "-o", option, code=2, says=[says])
    for store in ("b", "c"):
        refused("mount", url, mnt, "--store", f"{base}/{store}", "--layout", "standard", code=2, says=["layout is not standard"])


def test_another_machine_mounts_it_first(new):
    url, mnt = f"file://{new.base}/bucket", f"{new.base}/mnt"
    protofs("create", url, "--store", f"{new.base}/first")
    os.mkdir(mnt)
    protofs("mount", url, mnt, "--store", new, "--take-over")
    assert choices(mnt) == DEFAULTS
    protofs("umount", mnt)


def test_members_have_the_defaults(new):
    protofs("cluster", "create", new, *listening())
    with new.mount() as leader, Store(init=False) as second:
        token = wait_for(lambda: protofs("cluster", "invite", "-q", leader, ok=None).out.strip(), "a join token")
        move_in(leader)
        protofs("cluster", "join", second, token, *listening())
        with second.mount() as follower:
            wait_for(lambda: os.path.exists(follower / "atoms/in/record"), "the record")
            check_moved_in(follower)
            assert choices(leader) == choices(follower) == DEFAULTS


@pytest.mark.parametrize("retired", [[], ["--recommended"]], ids=["plain", "recommended"])
def test_cluster_start_has_the_defaults(new, retired):
    write(f"{new.base}/secret", os.urandom(32).hex().encode(), mode=0o600)
    command = [PROTOFS, "cluster", "start", new, "mnt", *retired, "--peers", f"127.0.0.1:{free_port()}", "--secret-file", "secret"]
    with subprocess.Popen(command, cwd=new.base, preexec_fn=die_with_parent) as process:
        try:
            wait_for(lambda: os.path.exists(f"{new.base}/mnt/atoms/in"), "the member's mount")
        finally:
            process.terminate()
    assert choices(new) == DEFAULTS


def test_an_adopted_layout_applies_at_once_and_survives_every_copy(new):
    url = f"file://{new.base}/bucket"
    with Store("--cloud", url, "--layout=standard") as store, store.mount() as mnt:
        assert all(os.path.isdir(f"{mnt}/{name}") and os.path.isdir(mnt / f".protofs/{name}") for name in [*FREED, "atoms"])
        protofs("config", "set", mnt, "layout=records")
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
        assert names("ls", mnt).out == "db/\n" and os.listdir(f"{mnt}/space") == ["file"]
    protofs("restore", url, new, "--layout", "files")
    with new.mount() as mnt:
        os.mkdir(mnt / "atoms")
        refused("config", "set", mnt, "layout=records", says=["needs the name atoms"])
        for name in *FREED, "atoms":
            shutil.rmtree(f"{mnt}/{name}")
        protofs("config", "set", mnt, "layout=standard")
        assert os.path.samefile(f"{mnt}/wal", mnt / ".protofs/wal") and "health" in protofs("status", mnt).out
