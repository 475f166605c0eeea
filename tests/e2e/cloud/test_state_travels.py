"""Retained roots, the times of atoms and the fixed settings reach every other store."""
import json
import os
import shutil

import pytest

from bare_restore import plaintext
from cloud_lib import flush
from cluster_lib import Cluster
from lib import Store, flip, protofs, publish, put, read, refused, stats, wait_for, write

BATCH = 1024


def add_roots(mnt, count):
    atoms = [put(mnt, b"{}", "json") for _ in range(2)]
    for i in range(count):
        publish(mnt, atoms[i % 2])
    return atoms[0]


def roots(where):
    return json.loads(protofs("root", where, "log", "--json").out)


def state(mnt):
    segments = sorted(set(os.listdir(mnt / "atoms")) - {"in", "by-name"})
    times = {path: os.stat(mnt / path).st_mtime_ns for name in segments for path in (f"space/{name}", f"atoms/{name}/0")}
    return roots(mnt), times, stats(mnt)["block_size"], protofs("config", "get", mnt, "compression").out


def batches(mnt):
    return sorted(name for name in os.listdir(mnt / "wal") if len(name) == 36 and name[14] == "8")


def prune(where, keep):
    protofs("prune", where, "--keep-roots", str(keep), "--yes")


@pytest.fixture
def url(tmp_path):
    return f"file://{tmp_path}/bucket"


@pytest.mark.parametrize("count", [pytest.param(5, marks=pytest.mark.short), BATCH + 50])
def test_every_copy_has_the_state(url, tmp_path, count):
    with Store("--cloud", url, "-b", "128K") as store:
        with store.mount() as mnt:
            add_roots(mnt, count)
            flush(mnt)
            add_roots(mnt, 3)
            prune(mnt, count)
            flush(mnt)
            expected = state(mnt)
            assert (len(expected[0]), len(expected[1]), len(batches(mnt))) == (count, 2, count // BATCH)
            protofs("backup", mnt, tmp_path / "online")
            shutil.copytree(mnt / "wal", tmp_path / "plain/wal")
        protofs("backup", store, tmp_path / "offline")
    for command, source, *options in (("restore", tmp_path / "online"), ("restore", tmp_path / "offline"), ("restore", tmp_path / "plain"),
                                      ("restore", url), ("restore", tmp_path / "online", "--cloud", f"{url}2"), ("clone", f"{url}2"),
                                      ("clone", url, "--take-over"), ("clone", url)):
        with Store(init=False) as copy:
            protofs(command, source, copy, *options)
            with copy.mount() as mnt:
                assert state(mnt) == expected, (command, source)
            copy.fsck("--deep")


def test_rollback_pruning_and_collection_go_on_after_a_move(url):
    claim = "claim", "stop_timeout=10min"
    with Store("--undo=no", "--cloud", url) as first, Store(init=False) as second:
        with first.mount(*claim) as mnt:
            old = add_roots(mnt, 2)
        with first.mount(*claim) as mnt:
            add_roots(mnt, 2 * BATCH)
        protofs("clone", url, second)
        with second.mount(*claim) as mnt:
            protofs("gc", mnt, "--atoms")
            assert read(mnt / f"atoms/{old}") == b"{}"
            protofs("root", mnt, "rollback", "3")
            prune(mnt, 100)
            protofs("gc", mnt, "--atoms")
            flush(mnt)
            assert not os.path.exists(mnt / f"space/{old.segment}")
            assert len(batches(mnt)) == 1
            expected = state(mnt)
        assert len(expected[0]) == 100
        with first.mount(*claim) as mnt:
            assert state(mnt) == expected
            refused("root", mnt, "rollback", "3", says=["not kept"])


def test_a_replica_has_the_roots_between_its_polls(url):
    with Store("--cloud", url, "--upload-interval", "100ms") as store, store.mount() as owner, Store(init=False) as clone:
        add_roots(owner, 2)
        flush(owner)
        protofs("clone", url, clone)
        with clone.mount("follow") as replica:
            for change in lambda: add_roots(owner, 20), lambda: prune(owner, 5):
                change()
                wait_for(lambda: read(replica / ".ctl/roots") == read(owner / ".ctl/roots"), "the replica's roots")


def test_merged_manifests_and_an_offline_prune(url, tmp_path):
    with Store("--cloud", url) as store:
        with store.mount("durability=cloud") as mnt:
            add_roots(mnt, 200)
        prune(store, 190)
        with store.mount() as mnt:
            flush(mnt)
        protofs("clone", url, tmp_path / "clone")
        assert roots(tmp_path / "clone") == roots(store)
    listing = [path for path in tmp_path.glob("bucket/roots/*") if b"earlier_roots" in plaintext(path.read_bytes())]
    assert 0 < len(listing) < 10


def test_a_cluster_keeps_the_batches_through_a_failover(tmp_path):
    with Cluster(3, patient=True) as cluster:
        add_roots(cluster.leader(), BATCH + 5)
        prune(cluster.leader(), 500)
        expected = roots(cluster.leader())
        successor = cluster.followers()[0]
        wait_for(lambda: batches(successor) and stats(successor)["roots_first"] > 1, "the batch and the pruning")
        cluster.elect(successor)
        protofs("backup", successor, tmp_path / "backup")
    protofs("restore", tmp_path / "backup", tmp_path / "restored")
    assert roots(tmp_path / "restored") == expected


def test_a_corrupt_list_of_roots_yields_to_its_spare(tmp_path):
    with Store() as store, store.mount() as mnt:
        add_roots(mnt, 3)
        protofs("backup", mnt, tmp_path / "backup")
        record = tmp_path / "backup/roots/current"
        text = record.read_text()
        flip(record, text.index(json.loads(text)["earlier_roots"]) + 2 * 24, 1)  # the offset of root 1
        assert "roots/spare" in protofs("restore", tmp_path / "backup", tmp_path / "restored").err
        assert roots(tmp_path / "restored") == roots(mnt)


def test_a_repeated_full_clone_catches_up(url, tmp_path):
    with Store(init=False) as clone:
        with Store("--cloud", url) as store, store.mount() as mnt:
            for day in b"monday", b"tuesday":
                write(mnt / "day", day)
                flush(mnt)
                protofs("clone", url, clone, "--full")
        shutil.rmtree(tmp_path / "bucket/wal")
        with clone.mount() as mnt:
            assert read(mnt / "day") == b"tuesday"
