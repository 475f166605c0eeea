"""`protofs history` with the journal: its versions, who has made them, and what they have changed."""
import json
import os
import pwd
import re
import socket

import pytest

from lib import Store, at_terminal, protofs, read, refused
from revert_lib import command, texts

RECORDS = "atoms/by-name"


@pytest.fixture
def mnt():
    with Store() as store, store.mount() as mnt:
        yield mnt


def history(mnt, *args):
    return json.loads(protofs("history", "--json", *args, cwd=mnt).out)


@pytest.mark.short
@pytest.mark.parametrize("name", ["f", f"{RECORDS}/r"])
def test_each_version_is_listed_once_with_its_author(mnt, name):
    for script in "echo 1 >$f", "echo 22 | tee $f; mkdir .protofs/snap/s", "rm $f", "echo 333 | dd of=$f", "echo 4444 >$f":
        command(mnt, f"f={name}; {script}")
    versions = history(mnt, name)
    assert [(None if version["deleted"] else version["size"], version["source"], version["program"]) for version in versions] == [
        (5, "present", "bash"), (4, "journal", "dd"), (None, "journal", "rm"), (3, "snapshot", "tee"), (2, "journal", "bash")]
    assert {(version["user"], version["host"]) for version in versions} == {(pwd.getpwuid(os.getuid()).pw_name, socket.gethostname())}
    lines = protofs("history", name, cwd=mnt).out.splitlines()
    assert [int(re.search(r"step (\d+) \(", line)[1]) for line in lines[1:]] == [version["step"] for version in versions]
    assert [version["size"] for version in history(mnt, name, "--since", versions[1]["time"])][:2] == [5, 4]


@pytest.mark.parametrize("name", ["f", f"{RECORDS}/r"])
def test_each_listed_time_selects_its_version(mnt, name):
    command(mnt, f"for i in 1 2 3; do echo $i >{name}; done; mkdir .protofs/snap/s; for i in 4 5 6; do echo $i >{name}; done")
    exact = [version["time"] for version in history(mnt, name)[1:]]
    local = re.findall(r"(\d{4}-\S+ [\d:.]+) +(?:journal|snapshot)", at_terminal("history", mnt / name))
    for times in exact, local:
        assert len(times) == 5
        for time, text in zip(times, "54321"):
            protofs("revert", name, "--at", time, cwd=mnt)
            assert texts(mnt, name) == [text]


def test_the_time_of_a_snapshot_precedes_a_change_within_its_millisecond(mnt):
    """Only a fast disk takes a snapshot in less than that."""
    for name in (f"f{number}" for number in range(40)):
        command(mnt, f"echo 1 >{name}; mkdir .protofs/snap/s; echo 2 >{name}; echo 3 >{name}")
        time, = re.findall(r"(\d{4}-\S+ [\d:.]+) +snapshot s\b", at_terminal("history", mnt / name))
        protofs("revert", name, "--at", time, cwd=mnt)
        assert texts(mnt, name) == ["1"]
        os.rmdir(mnt / ".protofs/snap/s")


def test_a_time_of_modification_selects_its_version(mnt):
    for day in "123":
        command(mnt, f"echo {day} >new; touch -d '2020-01-0{day} 12:00:00.5Z' new; mv new f")
    assert "2020-01-02T12:00:00Z" in protofs("history", mnt / "f").out
    protofs("revert", mnt / "f", "--at=2020-01-02T12:00:00Z")
    assert read(mnt / "f") == b"2\n"


def test_it_says_what_differs(mnt):
    for script in "echo 1 >f", "echo 2 >f", "chmod 600 f", "setfattr -n user.a f", "touch -d 2020-01-01 f":
        command(mnt, script)
    assert [version["differs"][:1] for version in history(mnt, "f")] == [[], ["mtime"], ["xattrs"], ["mode"], ["contents"]]


@pytest.mark.short
def test_diff_shows_what_each_version_has_changed(mnt):
    for script in "echo one >f", "echo two >>f; mkdir .protofs/snap/s", "sed -i s/one/uno/ f", "rm f", "head -c9 /dev/zero >f":
        command(mnt, script)
    lines = protofs("history", "f", "--diff", cwd=mnt).out.splitlines()
    told = [line.split()[0] if line.startswith(("Binary", "deleted")) else "row" if " step " in line else line
            for line in lines[1:] if not line.startswith(("---", "+++", "@@"))]
    assert told == ["row", "Binary", "deleted", "row", "-one", "+uno", " two", "row", " one", "+two", "row"]
    refused("history", "f", "--diff", "--json", cwd=mnt, code=2)
    refused("history", ".", "--diff", cwd=mnt, says=["needs a file"])
    assert "needs the program diff" in protofs("history", "f", "--diff", cwd=mnt, env=os.environ | {"PATH": "/nowhere"}, ok=1).err


@pytest.mark.parametrize("snapshots", [":", "mkdir .protofs/snap/s"])
def test_a_file_that_no_snapshot_has_is_found(mnt, snapshots):
    for script in f"mkdir d; {snapshots}", "echo brief >d/f; rm d/f":
        command(mnt, script)
    assert "protofs log" in protofs("history", "d", cwd=mnt).err and "d/f" in protofs("log", "d", cwd=mnt).out
    assert [(version["deleted"], version["program"]) for version in history(mnt, "d/f")] == [(True, "rm"), (False, "bash")]


def test_a_removed_directory_that_no_snapshot_has_is_listed(mnt):
    for script in "mkdir -p d/sub; echo 1 >d/sub/f", "rm -r d":
        command(mnt, script)
    listed = history(mnt, "d")
    assert [(change["change"], change["path"]) for change in listed] == [("removed", path) for path in ("d/", "d/sub/", "d/sub/f")]
    protofs("revert", "d", "--at", listed[0]["time"], cwd=mnt)
    assert texts(mnt, "d/sub/f") == ["1"]
