"""SQLite commits by removing its journal, and reports success even if it could not sync that removal."""
import glob
import os

import pytest

from cloud_lib import faulty
from cluster_lib import Cluster
from lib import STRACE, Store, need, run, stats

pytestmark = pytest.mark.each_namespace

NO_FLUSH = "flush_interval=10m"
INSERT = "insert into t values (1)"
EXTRA = f"pragma synchronous = extra; {INSERT}"
# With these settings, only the super-journal is removed, and no fsync follows.
TWO_DATABASES = f"""attach 'other' as other; pragma journal_mode = truncate; pragma synchronous = normal; pragma other.synchronous = normal;
                    begin; {INSERT}; create table other.u (n); commit"""


def sqlite(directory, sql, *wrapper):
    need("sqlite3")
    return run([*wrapper, "sqlite3", "-bail", "db", sql], cwd=directory)


def create(directory):
    os.makedirs(directory, exist_ok=True)
    sqlite(directory, "pragma synchronous = extra; create table t (n)")


def commit_and_crash(mnt, directory, sql):
    """SQLite cannot open the directory, as if the daemon had died right after the removal."""
    need("strace")
    done = sqlite(directory, sql, *STRACE, "-P", os.path.realpath(directory), "-e", "inject=openat:error=ENOTCONN")
    mnt.kill9()
    assert "INJECTED" in done.err


def rows(directory):
    return int(sqlite(directory, "select count(*) from t").out)


def test_the_last_commit_survives_a_failover():
    with Cluster(3, NO_FLUSH) as cluster:
        cluster.wait_failover_ready()
        old = cluster.leader()
        create(old)
        commit_and_crash(old, old, EXTRA)
        assert rows(cluster.leader()) == 1


@pytest.mark.parametrize("directory, sql", [("dir", INSERT), ("space", INSERT), ("dir", TWO_DATABASES)], ids=["one", "space", "two"])
def test_the_last_commit_is_in_the_bucket(directory, sql):
    with faulty("--durability", "cloud") as (_, store), store.mount(NO_FLUSH) as mnt:
        create(mnt / directory)
        commit_and_crash(mnt, mnt / directory, sql)
        with store.clone("--take-over") as other, other.mount() as there:
            assert not glob.glob(f"{there / directory}/db-mj*")  # SQLite would look for it under the old mountpoint
            assert rows(there / directory) == 1


@pytest.mark.short
def test_a_database_that_never_syncs_does_not_wait_for_the_bucket():
    with faulty("--durability", "cloud") as (_, store), store.mount() as mnt:
        create(mnt)
        before = stats(mnt)["fsyncs"]
        sqlite(mnt, f"pragma synchronous = off; {INSERT}")
        assert stats(mnt)["fsyncs"] == before


@pytest.mark.parametrize("option, kept", [("dirsync", 1), ("rw", 0)])
def test_local_durability_commits_the_removal_only_with_dirsync(option, kept):
    with Store() as store, store.mount(option, NO_FLUSH) as mnt:
        create(mnt)
        commit_and_crash(mnt, mnt, EXTRA)
        mnt.start()
        assert rows(mnt) == kept
