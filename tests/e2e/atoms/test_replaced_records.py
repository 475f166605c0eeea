"""The count of replaced records in `status`, and the property collect_atoms."""
import json
import os

import pytest

from cluster_lib import Cluster
from lib import (MIB, Store, append, errors_text, hour_ahead, let_time_pass, protofs, publish, put, random_bytes, read, stats,
                 wait_error, wait_for, write)

RECORDS, LINKS = ".protofs/atoms/by-name", ".protofs/atoms/in"
HEADER = 9  # of an atom
AUTOMATIC = "undo=yes", "collect_atoms=yes"


def at(mnt, name):
    return mnt / f"{RECORDS}/{name}"


def unnamed(where):
    return json.loads(protofs("status", where, "--json").out)["unnamed_atom_bytes"]


def atom_of(mnt, name):
    return ".protofs/atoms/" + os.getxattr(at(mnt, name), "user.protofs.pointer").decode()


def churn(mnt, mebibytes=70):
    """Returns the path of the first version."""
    paths = []
    for _ in range(mebibytes // 5 + 1):
        write(at(mnt, "churn"), random_bytes(5 * MIB))
        paths.append(atom_of(mnt, "churn"))
    return paths[0]


def last_run(mnt):
    return read(mnt / ".protofs/.ctl/gc")


def wait_run(mnt):
    wait_for(lambda: json.loads(last_run(mnt) or "{}").get("names"), "the end of a collection")


@pytest.fixture
def later():
    """The environment of a daemon for which the grace period is over."""
    return hour_ahead()


@pytest.mark.short
def test_status_counts_each_atom_that_loses_its_name():
    with Store("--undo=no") as store:
        with store.mount() as mnt:
            os.mkdir(at(mnt, "d"))
            for name, size in ("a", 1), ("b", 10), ("d/c", 100), ("e", 1000), ("kept", 7):
                write(at(mnt, name), b"x" * size)
            write(at(mnt, "kept"), b"x" * 7)
            os.rename(at(mnt, "kept"), at(mnt, "d/kept"))
            write(mnt / f"{LINKS}/.rsync.AbCdEf", b"moved")
            os.rename(mnt / f"{LINKS}/.rsync.AbCdEf", mnt / f"{LINKS}/rsync")
            assert unnamed(mnt) == 0 and "replaced" not in protofs("status", mnt).out
            append(at(mnt, "a"), b"y")
            os.rename(at(mnt, "a"), at(mnt, "b"))
            os.unlink(at(mnt, "d/c"))
            os.unlink(mnt / f"{RECORDS}/e")
            want = 1111 + 4 * HEADER
            assert unnamed(mnt) == want and "up to 1.1 KiB in replaced records" in protofs("status", mnt).out
        assert unnamed(store) == want
        for n in 1, 2:
            protofs("put", store, "--lines", "--key", "id", input=f'{{"id":"k","n":{n}}}\n')
        assert unnamed(store) == want + 17 + HEADER
        protofs("gc", store, "--atoms", "--compact", "--force")
        assert unnamed(store) == 0
        store.fsck()


@pytest.mark.parametrize("layout", ["standard", "files", "records"])
def test_status_names_the_directory(layout):
    with Store("--layout", layout) as store:
        with store.mount() as mnt:
            write(at(mnt, "a"), b"1")
            path = mnt / stats(mnt)["records_directory"]
            assert os.listdir(path) == ["a"] and "by-name" not in os.listdir(mnt / ".protofs/atoms")
            assert all(f"records    in {path}\n" in protofs("status", where).out for where in (mnt, store))
        assert f"records    in {RECORDS} of a mount\n" in protofs("status", store).out


def test_what_a_snapshot_holds_stays_counted():
    with Store("--undo=no") as store, store.mount() as mnt:
        write(at(mnt, "a"), b"1" * 1000)
        protofs("snapshot", "create", mnt, "s")
        os.unlink(at(mnt, "a"))
        protofs("gc", mnt, "--atoms", "--compact", "--force")
        assert unnamed(mnt) == 1000 + HEADER


@pytest.mark.unsanitized("its runtime and libfaketime both want to be loaded first")
def test_the_property_frees_only_what_nothing_needs(later):
    with Store("--undo=no") as store:
        with store.mount() as mnt:
            dead = churn(mnt)
            os.makedirs(at(mnt, "a/b"))
            needed = {}
            for name in "a/b/nested", "snapshot", "root":
                write(at(mnt, name), name.encode())
                needed[atom_of(mnt, name)] = name.encode()
            publish(mnt, put(mnt, atom_of(mnt, "root").encode()))
            os.unlink(at(mnt, "root"))
            protofs("snapshot", "create", mnt, "s")
            os.unlink(at(mnt, "snapshot"))
            protofs("config", "set", mnt, "changes_keep=7d")
            for n in range(300):  # more than one batch of the collector
                write(at(mnt, "a/feed"), b"version %d" % n)
                needed[atom_of(mnt, "a/feed")] = b"version %d" % n
            os.unlink(at(mnt, "a/feed"))
        with store.mount(*AUTOMATIC, env=later) as mnt:
            wait_run(mnt)
            assert not os.path.exists(mnt / dead) and stats(mnt)["atom_bytes"] < 6 * MIB and unnamed(mnt) < MIB
            assert {path: read(mnt / path) for path in needed} == needed and errors_text(mnt) == ""
        store.fsck()


@pytest.mark.unsanitized("its runtime and libfaketime both want to be loaded first")
def test_an_open_record_and_the_undo_snapshots_outlast_a_run(later):
    with Store("--undo=no") as store:
        with store.mount() as mnt:
            dead = churn(mnt)
            write(at(mnt, "open"), b"old")
        with store.mount("undo=yes", "quota=1G", env=later) as mnt, open(at(mnt, "open"), "rb") as file:
            write(at(mnt, "open"), b"new")
            protofs("config", "set", mnt, "collect_atoms=yes")
            wait_run(mnt)
            assert not os.path.exists(mnt / dead) and file.read() == b"old"


@pytest.mark.unsanitized("its runtime and libfaketime both want to be loaded first")
def test_a_failure_is_reported(later):
    with Store("--undo=no") as store:
        with store.mount() as mnt:
            dead = churn(mnt)
            publish(mnt, put(mnt, b'{"transaction_id": "00000000-0000-4000-8000-000000000001", "offset": 0}', "json"))
        with store.mount(*AUTOMATIC, env=later) as mnt:
            wait_error(mnt, "collect_atoms has failed")
            assert os.path.exists(mnt / dead) and unnamed(mnt) >= 70 * MIB


def test_it_waits_for_enough_garbage_and_for_undo_and_never_forces():
    with Store("--undo=no") as store, store.mount() as mnt:
        first = churn(mnt, 60)
        protofs("config", "set", mnt, *AUTOMATIC)
        let_time_pass(1.5, "the collector polls each second")
        protofs("config", "set", mnt, "undo=no")
        assert "no effect without undo=yes" in protofs("config", "set", mnt, "collect_atoms=yes").err
        churn(mnt, 10)
        let_time_pass(1.5, "the collector polls each second")
        assert last_run(mnt) == b""
        protofs("config", "set", mnt, "undo=yes")
        wait_run(mnt)
        assert os.path.exists(mnt / first) and stats(mnt)["dead_atom_bytes"] >= 60 * MIB


def test_only_the_leader_collects():
    with Cluster(3, patient=True) as cluster:
        leader = cluster.leader()
        protofs("config", "set", leader, *AUTOMATIC)
        churn(leader)
        wait_run(leader)
        assert all(last_run(follower) == b"" for follower in cluster.followers())
