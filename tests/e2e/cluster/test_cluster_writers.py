"""The setting writers=any: no member shows a file as it was before a change that has returned."""
import contextlib
import ctypes
import mmap
import os
import stat
import subprocess
import threading
import time

import pytest

from cluster_lib import FAST_ELECTIONS, Cluster, Lender
from lib import (LONG, MIB, PATIENCE, PROTOFS, at_best, check_eq, close_dead, let_time_pass, protofs, random_bytes, read, read_text,
                 refused, run, wait_blocked, wait_for, write)
from writers_lib import COORDINATORS, check_each_change, frozen, shared, wait_shared, writers_of

PREVIOUS = os.environ.get("PROTOFS_PREVIOUS")


@pytest.fixture(scope="module")
def lent():
    with Lender() as lender:
        yield lender


@COORDINATORS
def test_followers_are_never_stale(etcd):
    with shared(etcd=etcd, patient=True) as cluster:
        leader, followers = cluster.leader(), cluster.followers()
        os.mkdir(leader / "d")
        for n in range(30 if LONG else 12):
            check_each_change(leader, followers, n)
        with open(leader / "log", "wb", buffering=0) as log, open(followers[0] / "log", "rb", buffering=0) as tail:
            for n in range(5):
                log.write(b"line\n")
                os.fsync(log.fileno())
                let_time_pass(0.04, "the kernel's timeout for the attributes of an open file")
                check_eq(tail.read(), b"line\n", "what an open file shows after an fsync")


def test_an_open_keeps_the_pages_only_of_an_unchanged_file(lent):
    def is_cached(path):
        resident = ctypes.c_ubyte()
        with open(path, "rb") as file, mmap.mmap(file.fileno(), 1, flags=mmap.MAP_PRIVATE) as mapping:
            check_eq(ctypes.CDLL(None).mincore(ctypes.byref(ctypes.c_char.from_buffer(mapping)), ctypes.c_size_t(1),
                                               ctypes.byref(resident)), 0, "mincore")
        return resident.value & 1

    with lent(2, "writers=any") as cluster:
        for writer, reader in cluster.members, reversed(cluster.members):
            for data in b"a", b"b", b"c":
                write(writer / "file", data, os.O_WRONLY | os.O_CREAT)
                os.utime(writer / "file", ns=(1, 2))  # so the kernel notices no change
                if data == b"c":
                    let_time_pass(2, "an open drops the pages of a file that has just changed, whatever its version")
                check_eq(read(reader / "file"), data, "the file")
                wait_for(lambda: read(reader / "file") and is_cached(reader / "file"), "an open keeps the page")


def test_nor_during_garbage_collection(lent):
    with lent(3, "writers=any") as cluster:
        leader, followers = cluster.leader(), cluster.followers()
        os.mkdir(leader / "d")

        def collect():
            for _ in range(rounds):
                write(leader / "garbage", random_bytes(2 * MIB))
                results.append(protofs("gc", leader, "--all", ok=None).code)
        results, n, rounds = [], 0, 6 if LONG else 3
        collector = threading.Thread(target=collect, daemon=True)
        collector.start()
        while collector.is_alive():
            check_each_change(leader, followers, n := n + 1)
        check_eq(results, [0] * rounds, "the exit codes of gc")


def test_nor_are_records(lent):
    with lent(3, "writers=any") as cluster:
        leader, followers = cluster.leader(), cluster.followers()
        for n in range(20):
            write(leader / ".protofs/atoms/by-name/counter", b"%d" % n)
            for follower in followers:
                check_eq(read(follower / ".protofs/atoms/by-name/counter"), b"%d" % n, "the record")


def test_nor_are_their_directories(lent):
    """The readers start in the directory, since a walk from the top would refresh the follower."""
    with lent(3, "writers=any") as cluster, contextlib.ExitStack() as stack:
        leader, followers = cluster.leader(), cluster.followers()
        os.mkdir(leader / (top := ".protofs/atoms/by-name/d"))
        opened = [os.open(follower / top, os.O_RDONLY) for follower in followers]
        for descriptor in opened:
            stack.callback(os.close, descriptor)

        def everywhere(look, want, what):
            check_eq([look(f"/proc/self/fd/{descriptor}") for descriptor in opened], [want] * len(opened), what)

        for n in range(20):
            os.mkdir(leader / f"{top}/e")
            everywhere(os.listdir, ["e"], "the listing")
            for data in b"old", b"%d" % n:
                write(leader / f"{top}/e/record", data)
                everywhere(lambda at: read(f"{at}/e/record"), data, "the record")
            os.chmod(leader / f"{top}/e", 0o700)
            everywhere(lambda at: stat.S_IMODE(os.stat(f"{at}/e").st_mode), 0o700, "the mode")
            os.unlink(leader / f"{top}/e/record")
            os.rmdir(leader / f"{top}/e")
            everywhere(lambda at: os.path.exists(f"{at}/e"), False, "a removed directory")


def test_a_frozen_follower_pauses_the_changes_once():
    with shared(patient=True) as cluster:
        leader, (sleeper, other) = cluster.leader(), cluster.followers()

        def pause_of_a_change():
            write(leader / "file", b"old")
            check_eq(read(sleeper / "file"), b"old", "the file")
            with frozen(sleeper):
                began = time.monotonic()
                for n in range(10):
                    write(leader / "file", b"%d" % n)
                    check_eq(read(other / "file"), b"%d" % n, "the file on the other follower")
                took = time.monotonic() - began
            check_eq(read(sleeper / "file"), b"9", "the file on the follower that has resumed")
            return took
        at_best(2.5, "ten changes beside a frozen follower", pause_of_a_change)


@COORDINATORS
def test_a_member_without_a_lease_waits(etcd):
    with shared(etcd=etcd, network=True, patient=True) as cluster:
        leader, (alone, _) = cluster.leader(), cluster.followers()
        write(leader / "file", b"old")
        protofs("snapshot", "create", leader, "before")
        write(leader / "other", b"")
        check_eq(read(alone / "file"), b"old", "the file")
        cluster.network.isolated.add(alone)
        write(leader / "file", b"new")
        reader, killed = (subprocess.Popen(["cat", alone / "file"], stdout=subprocess.PIPE) for _ in range(2))
        with reader, killed:
            try:
                wait_for(lambda: reader.poll() is not None or "reads wait" in read_text(alone / ".ctl/errors"), "the report")
                check_eq(reader.poll(), None, "the exit code of a reader without a lease")
                check_eq(alone.role(), "follower", "what .ctl shows")
                check_eq(read(alone / ".protofs/snap/before/file"), b"old", "the file in a snapshot")
                killed.kill()
                killed.wait(PATIENCE)
            finally:
                cluster.network.isolated.clear()
            check_eq(reader.communicate(timeout=PATIENCE)[0], b"new", "what the reader gets in the end")


@COORDINATORS
def test_reads_outlast_a_dead_leader(etcd):
    with shared(FAST_ELECTIONS, etcd=etcd) as cluster:
        cluster.wait_failover_ready()
        old = cluster.leader()
        os.mkdir(old / "d")
        write(old / "file", b"acknowledged")
        old.kill9()
        while not any(member.role() == "writer" for member in cluster.alive()):
            for member in cluster.alive():
                check_eq(read(member / "file"), b"acknowledged", "the file during the failover")
        check_each_change(cluster.leader(), cluster.followers(), 1)
        old.start()
        check_eq(read(old / "current"), b" ", "a new file, as soon as the old leader is mounted again")


def test_a_leader_that_was_frozen_shows_the_changes_of_its_successor():
    with shared(FAST_ELECTIONS) as cluster:
        old, others = cluster.leader(), cluster.followers()
        write(old / "file", b"old")
        check_eq(read(old / "file"), b"old", "the file")
        with frozen(old):
            new = wait_for(lambda: next((member for member in others if member.role() == "writer"), None), "a successor")
            write(new / "file", b"new")
        check_eq(read(old / "file"), b"new", "the file on the former leader")


def test_a_member_that_waits_can_stop_and_the_setting_can_be_undone():
    with shared(count=2, patient=True) as cluster:
        leader, follower = cluster.members
        write(leader / "file", b"data")
        with frozen(leader):
            let_time_pass(1.5, "the longest lease")
            with subprocess.Popen(["cat", follower / "file"], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as reader:
                wait_blocked(follower.mount, reader.pid)
                follower.mount.terminate()
                check_eq(reader.communicate(timeout=PATIENCE)[0], b"", "what the reader gets")
        follower.start()
        protofs("config", "set", cluster.leader(), "writers=leader")
        wait_for(lambda: writers_of(follower) == "leader", "the follower has the setting")
        with frozen(leader):
            let_time_pass(1.5, "the longest lease")
            check_eq(read(follower / "file"), b"data", "the file without a leader")


def inodes_in_use(member):
    usage = os.statvfs(member)
    return usage.f_files - usage.f_ffree


def wait_for_a_round(leader):
    """Until the leader has deleted a file that was removed after all others, and that no member has open."""
    write(leader / "marker", b"")
    with_marker = inodes_in_use(leader)
    os.unlink(leader / "marker")
    wait_for(lambda: inodes_in_use(leader) < with_marker, "a removed file is deleted")


def test_a_removed_file_stays_open_on_a_follower():
    with shared("undo=no", patient=True) as cluster:
        leader, (holder, successor) = cluster.leader(), cluster.followers()
        data = random_bytes(MIB)
        write(leader / "file", data)
        before = inodes_in_use(leader)
        with open(holder / "file", "rb", buffering=0) as file:
            def check_readable(when):
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                check_eq(os.pread(file.fileno(), MIB, 0), data, f"the removed file {when}")
            os.unlink(leader / "file")
            wait_for_a_round(leader)
            protofs("gc", leader, "--all")
            check_readable("after a collection")
            check_eq(os.fstat(file.fileno()).st_nlink, 0, "its links")
            leader = cluster.elect(successor)
            wait_for_a_round(leader)
            check_readable("under the next leader")
        wait_for(lambda: inodes_in_use(leader) == before - 1, "the file is deleted after its close")
        write(leader / "last", b"")
        os.unlink(leader / "last")
        protofs("config", "set", leader, "writers=leader")
        wait_for(lambda: inodes_in_use(leader) == before - 1, "a removed file is deleted without the setting")
        leader.mount.umount()
        leader.store.fsck()


def test_a_name_that_is_replaced_can_always_be_read(lent):
    with lent(2, "writers=any") as cluster:
        leader, follower = cluster.members
        write(leader / "file", b"0" * 100)

        def replace():
            for n in range(200):
                write(leader / "new", b"%d" % (n % 10) * 100)
                os.rename(leader / "new", leader / "file")
        replacer = threading.Thread(target=replace, daemon=True)
        replacer.start()
        while replacer.is_alive():
            data = read(follower / "file")
            check_eq(data, data[:1] * 100 or b"one version", "the file")


def test_a_dead_follower_keeps_no_removed_file():
    with shared("undo=no", patient=True) as cluster:
        leader, (holder, _) = cluster.leader(), cluster.followers()
        write(leader / "file", b"data")
        before = inodes_in_use(leader)
        fd = os.open(holder / "file", os.O_RDONLY)
        os.unlink(leader / "file")
        holder.kill9()
        close_dead(fd)
        wait_for(lambda: inodes_in_use(leader) == before - 1, "the file is deleted")


def test_the_option_is_stored_for_all_members():
    with Cluster(1, "writers=any", patient=True) as cluster:
        cluster.options = ()
        follower = cluster.add_follower()
        wait_shared(cluster)
        os.mkdir(cluster.leader() / "d")
        check_each_change(cluster.leader(), [follower], 1)


def test_what_excludes_the_setting():
    with Cluster(1, "fence_programs") as cluster:
        member = cluster.leader()
        refused("config", "set", member, "writers=any", code=2, says=["fence_programs"])
        member.mount.umount()
        member.mount = member.store.mount()
        member.start()
        refused("config", "set", cluster.leader(), "writers=any", "durability=local", code=2, says=["durability=local"])
        refused("config", "set", member, "writers=all", code=2, says=["any"])
        protofs("config", "set", member, "writers=any")
        refused("config", "set", member, "durability=local", code=2, says=["writers=any"])
        member.mount.umount()
        for option in "fence_programs", "durability=local":
            refused("mount", member.store, member.mount.path, "-o", option, code=2, says=[option])
            refused("cluster", "start", f"{cluster.base}/new", member.mount.path, "--writers", "any", "-o", option,
                    "--peers", member.address, "--secret-file", "/dev/null", code=2, says=[option])


if PREVIOUS:
    def test_a_cluster_of_the_previous_release_upgrades_and_switches():
        with Cluster(3, program=PREVIOUS) as cluster:
            os.mkdir(cluster.leader() / "d")
            for member in cluster.members:
                member.mount.umount()
                member.program = PROTOFS
                member.start()
                cluster.wait_in_sync()
            protofs("config", "set", cluster.leader(), "writers=any")
            wait_shared(cluster)
            check_each_change(cluster.leader(), cluster.followers(), 1)

    def test_members_of_both_releases_write_under_a_leader_of_either(tmp_path):
        run([PREVIOUS, "init", tmp_path / "first", "--recommended"])
        with Cluster(3, "writers=any", program=PREVIOUS, first_at=str(tmp_path / "first")) as cluster:
            old, new, _ = cluster.members
            os.mkdir(cluster.leader() / "d")
            new.mount.umount()
            new.program = PROTOFS
            new.start()
            for number, (leader, follower) in enumerate([(old, new), (new, old)]):
                cluster.wait_in_sync()
                cluster.elect(leader)
                check_each_change(follower, [leader], number)
                write(follower / f".protofs/atoms/by-name/{number}", b"record", sync=True)
                os.rename(follower / f".protofs/atoms/by-name/{number}", follower / ".protofs/atoms/by-name/moved")
                check_eq(read(leader / ".protofs/atoms/by-name/moved"), b"record", "the record")
                os.unlink(follower / ".protofs/atoms/by-name/moved")
                check_eq(os.listdir(leader / ".protofs/atoms/by-name"), [], "the records")
