"""What the differential test of records does not reach: stops, other mounts, waiting drafts and contended locks."""
import errno
import fcntl
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster_lib import Cluster
from lib import MIB, Store, check_errno, errors_text, protofs, read, run, shell, wait_for, write


@pytest.fixture
def mnt():
    with Store() as store, store.mount() as mounted:
        yield mounted


def at(mnt, name=""):
    return mnt / f".protofs/atoms/by-name/{name}"


@pytest.mark.short
def test_a_stop_publishes_no_unfinished_script(mnt):
    scripts = {"empty": "", "child": "/bin/echo half;", "builtin": "echo half; echo progress >&2;"}
    running = []
    for name, script in scripts.items():
        write(at(mnt, name), b"old")
        running.append(subprocess.Popen(["bash", "-c", f"exec 3>&1; {{ {script} echo ready >&3; read; }} > {at(mnt, name)}"],
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL))
        assert running[-1].stdout.readline() == b"ready\n"
    mnt.terminate()
    for process in running:
        process.communicate()
    mnt.start()
    assert {name: read(at(mnt, name)) for name in os.listdir(at(mnt))} == dict.fromkeys(scripts, b"old")


def test_a_snapshot_has_appended_bytes_and_no_unfinished_record(mnt):
    with open(at(mnt, "log"), "ab", buffering=0) as log, open(at(mnt, "new"), "wb", buffering=0) as new:
        log.write(b"line")
        new.write(b"half")
        protofs("snapshot", "create", mnt, "s")
    past = mnt / ".protofs/snap/s/.protofs/atoms/by-name"
    assert os.listdir(past) == ["log"] and read(f"{past}/log") == b"line" and not os.path.exists(f"{past}/new")


@pytest.mark.short
def test_a_moved_or_copied_log_has_what_its_open_appender_has_written(mnt, tmp_path):
    with open(at(mnt, "log"), "ab", buffering=0) as log:
        for line in b"1", b"2":
            log.write(line)
            run(["rsync", "-a", f"{mnt}/", tmp_path])
        log.write(b"3")
        run(["mv", at(mnt, "log"), mnt / "moved"])
    assert (read(tmp_path / ".protofs/data/records/log"), read(mnt / "moved")) == (b"12", b"123")


def test_a_draft_without_room_waits_through_a_remount(mnt):
    write(at(mnt, "a"), b"old")
    fd = os.open(at(mnt, "a"), os.O_WRONLY | os.O_TRUNC)
    os.write(fd, b"x" * MIB)
    protofs("config", "set", mnt, "quota=1100K")
    check_errno(errno.EDQUOT, "the close", os.close, fd)
    assert "quota" in run(["sync", mnt], ok=1).err and read(at(mnt, "a")) == b"old"
    assert "by-name/a lacks its last change" in errors_text(mnt)
    protofs("config", "set", mnt, "undo=no")
    run(["sync", mnt], ok=1)
    mnt.kill9()
    mnt.start()
    protofs("config", "set", mnt, "quota=1G")
    run(["sync", mnt])
    wait_for(lambda: read(at(mnt, "a")) == b"x" * MIB, "the new version")


def test_the_journal_has_a_draft_that_the_daemon_publishes(mnt):
    write(at(mnt, "a"), b"old")
    fd = os.open(at(mnt, "a"), os.O_WRONLY | os.O_TRUNC)
    os.write(fd, b"x" * MIB)
    protofs("config", "set", mnt, "quota=1100K")
    check_errno(errno.EDQUOT, "the close", os.close, fd)
    protofs("config", "set", mnt, "quota=1G")
    wait_for(lambda: " protofs " in protofs("log", at(mnt, "a")).out, "the daemon's step")
    assert read(at(mnt, "a")) == b"x" * MIB
    newest_step = protofs("log", at(mnt, "a")).out.split()[0].split("-")[-1]
    protofs("undo", newest_step, at(mnt, "a"), "--yes")
    assert read(at(mnt, "a")) == b"old"


def add_one(path):
    with open(os.open(path, os.O_RDWR | os.O_CREAT), "r+b", buffering=0) as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        count = int(file.read() or 0)
        os.pwrite(file.fileno(), b"%d" % (count + 1), 0)


def add_one_in_a_shell(path):
    shell(f"flock {path} sh -c 'n=$(cat {path}) && echo $((${{n:-0}} + 1)) > {path}'")


@pytest.mark.short
@pytest.mark.parametrize("add", [add_one, add_one_in_a_shell])
def test_a_lock_loses_no_update_from_the_creation_on(mnt, add):
    with ThreadPoolExecutor(4) as pool:
        for name in "abcde":
            list(pool.map(add, [at(mnt, name)] * 12))
            assert int(read(at(mnt, name))) == 12


def test_a_close_releases_no_later_lock(mnt):
    """The kernel gives a new file the lock owner of one whose RELEASE is still to come."""
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(add_one, [at(mnt, "n")] * 1500))
    assert read(at(mnt, "n")) == b"1500"


def test_the_creator_of_a_record_reads_what_an_earlier_holder_has_written(mnt):
    with open(os.open(at(mnt, "n"), os.O_RDWR | os.O_CREAT), "r+b", buffering=0) as creator:
        add_one(at(mnt, "n"))
        fcntl.flock(creator, fcntl.LOCK_EX)
        assert creator.read() == b"1"


def test_a_lock_on_a_listed_record_outlasts_its_version(mnt):
    os.mkdir(at(mnt, "d"))
    write(at(mnt, "d/a"), b"1")
    mnt.remount()
    run(["ls", "-l", at(mnt, "d")])
    with open(at(mnt, "d/a"), "rb") as holder:
        fcntl.flock(holder, fcntl.LOCK_EX)
        shell("sed -i s/1/2/ a", cwd=at(mnt, "d"))
        run(["flock", "--nonblock", at(mnt, "d/a"), "true"], ok=1)
    run(["flock", "--nonblock", at(mnt, "d/a"), "true"])


def test_an_ordinary_lock_ends_with_its_close(mnt):
    for _ in range(500):
        with open(mnt / "file", "wb") as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)


def test_members_lock_and_read_through_a_failover():
    with Cluster(3, "writers=any", patient=True) as cluster:
        leader, (first, second) = cluster.leader(), cluster.followers()
        os.mkdir(at(first, "d"))
        for number in range(100):
            write(at(first, f"d/{number}"), b"x")
        with open(at(first, "new"), "wb", buffering=0) as new, open(at(first, "d/1"), "rb") as reader, \
                os.scandir(at(first, "d")) as listing, ThreadPoolExecutor(3) as pool:
            new.write(b"half")
            assert os.listdir(at(second)) == ["d"] and not os.path.exists(at(second, "new"))
            check_errno(errno.EEXIST, "O_EXCL", os.open, at(second, "new"), os.O_CREAT | os.O_EXCL)
            next(listing)
            counting = pool.map(add_one, [at(member, "n") for member in (leader, first, second)] * 30)
            protofs("cluster", "promote", first)
            list(counting)
            assert (reader.read(), len(list(listing))) == (b"x", 99)
            new.write(b" and half")
        assert (read(at(second, "n")), read(at(second, "new"))) == (b"90", b"half and half")
