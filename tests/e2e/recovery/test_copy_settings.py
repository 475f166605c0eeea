"""What a file copy carries beside its data, and what does not count as copying one back."""
import glob
import json
import os

import pytest

from lib import Store, protofs, read, refused, run, shell, stats, write

CARRIED = {"changes_keep": "7d", "quota": "1G", "snapshot_interval": "1h", "undo": "no", "undo_keep": "2d"}


@pytest.fixture
def mnt(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with Store(init=False) as store:
        protofs("create", store, "--cloud", f"file://{store.base}/bucket")
        with store.mount() as mounted:
            write(mounted / ".protofs/atoms/by-name/r.json", b'{"host": "old"}', sync=True)
            yield mounted


def settings(where, *names):
    return dict(line.split()[:2] for line in protofs("config", "get", where, *names).out.splitlines()[1:])


@pytest.mark.short
def test_a_restore_has_the_properties(mnt):
    run(["rsync", "-a", f"{mnt}/", "copy"])
    first = set(glob.glob("copy/.protofs/data/.point-*"))
    protofs("config", "set", mnt, *(f"{name}={value}" for name, value in CARRIED.items()), "durability=cloud", "claim=always")
    run(["rsync", "-a", "--delete", f"{mnt}/", "copy"])
    assert first.isdisjoint(glob.glob("copy/.protofs/data/.point-*")), "a point file has changed under its name"
    with Store(init=False) as restored:
        assert protofs("restore", "copy", restored).err == ""
        with restored.mount() as new:
            assert settings(new, *CARRIED, "layout") == settings(mnt, *CARRIED, "layout")
            assert settings(new, "durability", "claim") == {"durability": "local", "claim": "no"}
            assert json.loads(protofs("cat", new, "--all", "--after", "start").out.splitlines()[0])["name"] == "r.json"
    protofs("restore", "copy", "other", "--cloud", f"file://{os.getcwd()}/bucket", "--quota", "2G")
    assert settings("other", "quota", "undo") == {"quota": "2G", "undo": "no"}


def test_sed_at_the_top_leaves_backups_working(mnt):
    shell(f"grep -rl old {mnt} | xargs sed -i s/old/new/", ok=None)
    for turn in "first", "second":
        assert stats(mnt)["health"]["state"] == "ok"
        run(["cp", "-a", mnt, turn])
        protofs("backup", mnt, "backup")
        protofs("restore", "backup", f"{turn}.store")
        mnt.remount()
    assert read(mnt / ".protofs/atoms/by-name/r.json") == b'{"host": "old"}'


def test_the_backup_of_an_unfinished_restore_fails(mnt):
    run(["cp", "-a", mnt, "copy"])
    with Store() as store:
        with store.mount() as new:
            run(["rsync", "-a", "--exclude", ".point-*", "copy/", new])
            refused("backup", new, "backup", says=["partly restored"])
        refused("backup", store, "backup", says=["partly restored"])
