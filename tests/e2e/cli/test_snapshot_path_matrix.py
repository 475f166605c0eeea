"""Commands by path in a snapshot or a subdirectory. None acts on the present, or changes the whole, in its place."""
import json
import os
import re

import pytest

from lib import Store, need_root, protofs, read, refused, run, write

MONDAY, TUESDAY = '{"day":"monday"}\n', '{"day":"tuesday"}\n'
PLACES = ["", "docs", "docs/file", ".protofs", ".protofs/atoms/by-name", ".protofs/atoms/by-name/r.json", ".protofs/atoms/in/r.json"]

# These name the snapshot in their refusal.
REFUSE = ["put PATH atom", "put PATH --lines atom", "ls PATH", "ls PATH cloud", "root PATH log", "root PATH set r.json",
          "prune PATH --keep-roots 1 --yes", "gc PATH --atoms --force", "scrub PATH", "flush PATH", "status PATH", "stats PATH 100ms 1",
          "config get PATH", "config set PATH quota=1G", "owner PATH", "release PATH", "cache list PATH", "key status PATH",
          "snapshot list PATH", "snapshot create PATH new", "snapshot delete PATH monday", "snapshot rollback PATH monday",
          "backup PATH out", "clone PATH out", "export PATH --to out", "export PATH --at 1s --to out", "restore PATH out --at 1s",
          "probe PATH --size 0", "cluster status PATH"]
# These have reasons of their own.
FAIL = ["log PATH", "undo PATH",
        "umount PATH", "cache pin PATH", "cache evict PATH", "branch PATH MNT/new", "restore PATH out", "destroy PATH", "init PATH",
        "create PATH", "mount PATH empty", "bench PATH", "fsck PATH --repair", "cluster create PATH --listen 127.0.0.1:0"]
ELSEWHERE = {"history", "revert", "nfs", "run", "version"}  # see test_going_back.py, test_nfs.py and test_cluster_run.py


@pytest.fixture(params=["records", "standard"])
def mnt(request, tmp_path, monkeypatch):
    """In two layouts, with a snapshot that differs from the present."""
    monkeypatch.chdir(tmp_path)
    write("atom", b"{}\n")
    os.mkdir("empty")
    with Store(init=False) as store:
        protofs("init", store, "--cloud", f"file://{store.base}/bucket", "--layout", request.param)
        with store.mount() as mounted:
            os.mkdir(mounted / "docs")
            for name in "docs/file", ".protofs/atoms/by-name/r.json":
                write(mounted / name, MONDAY.encode())
            protofs("snapshot", "create", mounted, "monday")
            for name in "docs/file", ".protofs/atoms/by-name/r.json", ".protofs/atoms/by-name/later.json":
                write(mounted / name, TUESDAY.encode())
            yield mounted


def words(command, path, mnt):
    return [{"PATH": path, "MNT/new": mnt / "new"}.get(word, word) for word in command.split()]


def test_the_matrix_has_every_command():
    listed = set(re.findall(r"^  (\w+)  ", protofs("--help-all").out, re.MULTILINE))
    assert listed == {command.split()[0] for command in REFUSE + FAIL} | {"cat", "warm"} | ELSEWHERE


def test_no_command_acts_on_the_present(mnt):
    wrong = []
    for n, command in enumerate(REFUSE + FAIL):
        for place in "", PLACES[1 + n % (len(PLACES) - 1)]:
            done = protofs(*words(command, mnt / f".protofs/snap/monday/{place}", mnt), ok=None, input="")
            if done.code not in (1, 2) or not (command in FAIL or "in the snapshot 'monday'" in done.err):
                wrong.append(f"{command} with '{place}': exit code {done.code}: {done.err}")
    assert not wrong, "".join(wrong)
    assert sorted(os.listdir()) == ["atom", "empty"] and "new" not in os.listdir(mnt)
    assert read(mnt / ".protofs/atoms/by-name/r.json").decode() == TUESDAY and os.path.isdir(mnt / ".protofs/snap/monday")


def test_a_command_for_the_whole_refuses_a_part(mnt):
    harmless = ("ls ", "root PATH log", "scrub ", "flush ", "status ", "stats ", "config get ", "owner ", "cache list ", "snapshot list ",
                "probe ", "key status ", "cluster status ")
    places = ["docs", "docs/file", ".protofs/atoms/by-name/r.json", ".protofs/snap"]
    wrong = []
    for n, command in enumerate(REFUSE + ["snapshot diff PATH monday", "key passwd PATH", "cluster invite PATH"]):
        done = protofs(*words(command, mnt / places[n % len(places)], mnt), ok=None, input="")
        if (done.code == 1 and f"whole filesystem: for that, name '{mnt}'" in done.err) == command.startswith(harmless):
            wrong.append(f"{command}: exit code {done.code}: {done.err}")
    assert not wrong, "".join(wrong)
    assert sorted(os.listdir()) == ["atom", "empty"] and os.path.isdir(mnt / ".protofs/snap/monday")
    protofs("put", mnt / ".protofs/atoms/by-name", "atom")


def test_cat_and_warm_read_the_snapshot(mnt):
    for place in PLACES:
        path = mnt / f".protofs/snap/monday/{place}"
        assert protofs("cat", path, "--all").out == protofs("cat", path, "r.json").out == MONDAY, place
    assert json.loads(protofs("cat", ".", "--all", "--names", cwd=mnt / ".protofs/snap/monday").out)["name"] == "r.json"
    refused("cat", mnt / ".protofs/snap/monday", "later.json", says=["later.json"])
    protofs("warm", mnt / ".protofs/snap/monday/docs")
    assert protofs("cat", mnt / ".protofs/snap", "r.json").out == TUESDAY


def test_a_bind_mount_of_a_snapshot_is_that_snapshot(mnt):
    need_root("to bind a directory")
    run(["mount", "--bind", mnt / ".protofs/snap/monday", "empty"])
    try:
        for path in "empty", "empty/docs":
            assert protofs("cat", path, "--all").out == MONDAY
            refused("put", path, "atom", says=["in the snapshot 'monday'"])
    finally:
        protofs("umount", "empty", "--wait", "0")


def test_a_backup_in_a_snapshot_stands_for_itself(mnt):
    with Store() as other:
        protofs("put", other, "atom")
        protofs("backup", other, mnt / "backup")
    protofs("snapshot", "create", mnt, "later")
    protofs("restore", mnt / ".protofs/snap/later/backup", "out")


def test_a_directory_of_the_user_is_no_snapshot():
    with Store(init=False) as store:
        protofs("create", store)
        with store.mount() as mounted:
            os.makedirs(f"{mounted}/snap/monday")
            protofs("snapshot", "list", f"{mounted}/snap/monday")
