"""What protofs says about the way back is true, and its times can be pasted into --at."""
import json
import os
import re

import pytest

from lib import Store, protofs, read, refused, write


@pytest.mark.short
@pytest.mark.parametrize("options", [[], ["--since=1h"]])
def test_an_unserved_path_is_not_taken_for_a_backup(options, tmp_path):
    with Store() as store, store.mount() as mnt:
        write(mnt / "notes", b"text", sync=True)
        mnt.kill9(clean=False)
        for path in mnt, mnt / "notes", mnt / "deleted":
            refused("history", path, *options, says=["daemon", "is gone", "protofs umount"])
        mnt.clean()
        write(tmp_path / "outside", b"")
        for path in mnt, mnt / "notes", tmp_path / "outside":
            refused("history", path, *options, says=["not in a protofs mount", "mount it first"])
        refused("history", store, says=["it has no bucket"])
        mnt.start()


def test_the_time_to_go_back_to_selects_the_oldest_snapshot():
    env = os.environ | {"TZ": "CET-1CEST,M3.5.0,M10.5.0/3"}
    with Store() as store, store.mount() as mnt:
        for data in b"oldest", b"later":
            write(mnt / "file", data)
            protofs("snapshot", "create", mnt)
        when = re.search("^go back +to (.*) by snapshot", protofs("status", mnt, env=env).out, re.M)[1]
        protofs("revert", mnt / "file", "--at", when, env=env)
        assert read(mnt / "file") == b"oldest"


def test_the_name_of_a_snapshot_selects_it():
    with Store("--undo=no") as store, store.mount() as mnt:
        write(mnt / "file", b"old")
        protofs("snapshot", "create", mnt, "first")
        write(mnt / "file", b"newer")
        protofs("revert", mnt / "file")
        saved, = set(os.listdir(mnt / "snap")) - {"first"}
        protofs("revert", mnt / "file", "--at", saved)
        assert read(mnt / "file") == b"newer"


def test_a_rescue_of_an_earlier_release_is_still_a_saved_state():
    with Store() as store, store.mount() as mnt:
        write(mnt / "file", b"old")
        os.mkdir(mnt / "snap/undo-2027-01-01T06-21-06Z.469341", 0o1777)
        os.unlink(mnt / "file")
        for undo in "no", "yes":  # that release has left no journal
            protofs("config", "set", mnt, f"undo={undo}")
        rescue = json.loads(protofs("history", mnt / "file", "--json").out)[1]
        for number, option in enumerate([[], ["--snapshot", rescue["snapshot"]], ["--at", rescue["time"]]]):
            protofs("revert", mnt / "file", *option, "--to", mnt / str(number))
            assert read(mnt / str(number)) == b"old"
