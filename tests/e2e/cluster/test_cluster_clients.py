"""Programs on all members of a cluster append to segments, make atoms, and publish roots under one lock."""
import concurrent.futures
import contextlib
import errno
import fcntl
import os
import signal
import subprocess

import pytest

import protobase_lib as protobase
from cluster_lib import Cluster
from lib import (LONG, MIB, PATIENCE, PROTOFS, Pointer, check, check_eq, check_errno, check_in, errors_text, frame, new_uuid, pause,
                 protofs, publish, put, random_bytes, read, run, wait_for, write)


@contextlib.contextmanager
def locked(member, how=fcntl.LOCK_EX, name="space/space_root.lock"):
    with open(member / name, "rb") as file:
        fcntl.flock(file, how)
        yield file
        fcntl.flock(file, fcntl.LOCK_UN)


def is_free(member, how=fcntl.LOCK_EX, **name):
    with contextlib.suppress(BlockingIOError), locked(member, how | fcntl.LOCK_NB, **name):
        return True
    return False


def new_atom(member, payload, segment=None):
    """In a segment of space/, durably."""
    segment = segment or new_uuid()
    with open(member / f"space/{segment}", "ab", buffering=0) as file:
        offset = os.fstat(file.fileno()).st_size
        file.write(frame(payload))
        os.fsync(file.fileno())
    return Pointer(segment, offset)


def root_of(member):
    return Pointer.of_json(read(member / "space/space_root"))


def count_up(member, times):
    """The root is a number: each time, one more."""
    segment = new_uuid()
    for _ in range(times):
        with locked(member):
            publish(member, new_atom(member, b"%d" % (int(read(member / f"atoms/{root_of(member)}")) + 1), segment))


def in_thread(function, *args):
    """A future."""
    return concurrent.futures.ThreadPoolExecutor(1).submit(function, *args)


def test_all_members_count_under_one_lock():
    times = 50 if LONG else 15
    with Cluster() as cluster:
        publish(cluster.followers()[0], new_atom(cluster.followers()[0], b"0"))
        for counting in [in_thread(count_up, member, times) for member in 2 * cluster.members]:
            counting.result()
        for member in cluster.members:
            with locked(member):
                check_eq(read(member / f"atoms/{root_of(member)}"), b"%d" % (6 * times), f"the count on {member.name}")
            check_eq(errors_text(member), "", "errors")


@pytest.mark.short
def test_a_follower_takes_atoms_and_roots_as_any_mount():
    with Cluster(2) as cluster:
        leader, (follower,) = cluster.leader(), cluster.followers()
        payloads = [random_bytes(size) for size in (1, MIB - 9, MIB - 8, 5 * MIB)]
        pointers = [put(follower, payload) for payload in payloads]
        for member in cluster.members:
            check_eq([read(member / f"atoms/{pointer}") for pointer in pointers], payloads, f"the atoms on {member.name}")
        protofs("root", follower, "set", pointers[0])
        check_eq(root_of(leader), pointers[0], "the root that the command has set")
        write(follower / "space/space_root", pointers[1].json())
        check_eq(root_of(leader), pointers[1], "the root that was written")
        os.symlink(f"../atoms/{pointers[2]}", follower / "roots/next")
        protofs("root", leader, "set", pointers[3])
        check_errno(errno.EBUSY, "a root on top of an older one", os.rename, follower / "roots/next", follower / "roots/current")
        check_eq(root_of(follower), pointers[3], "the root that it has lost against")

        name, data = new_uuid(), frame(random_bytes(3 * MIB))
        write(follower / f"space/{name}", data[:100])
        check_eq(os.stat(leader / f"space/{name}").st_size, 100, "its size on the leader")
        write(follower / f"space/{name}", data)  # as cp does it again
        check_eq((read(leader / f"space/{name}"), os.stat(leader / f"space/{name}").st_size), (data, len(data)), "the copy")
        check_errno(errno.EROFS, "the removal of a segment", os.unlink, follower / f"space/{name}")
        with open(follower / f"space/{name}", "ab", buffering=0) as file:
            os.unlink(leader / f"space/{name}")
            wait_for(lambda: not os.path.exists(follower / f"space/{name}"), "the segment goes, though it is open")
            check_errno(errno.ESTALE, "a write to it", file.write, b"x")


def test_a_root_before_its_bytes_is_refused():
    with Cluster(2) as cluster:
        for member in cluster.members:
            pointer = new_atom(member, b"x")
            check_errno(errno.ENODATA, "the root", publish, member, pointer._replace(offset=10))
            check_in("Python package `protofs`", errors_text(member), "the reason")


def test_the_lock_is_that_of_flock():
    with Cluster() as cluster:
        leader, (one, two) = cluster.leader(), cluster.followers()
        for holder in (leader, one):
            with locked(holder):
                check_eq([is_free(member) for member in cluster.members], 3 * [False], "who can have the lock")
                for member in cluster.members:
                    run(["timeout", "0.3", "flock", member / "space/space_root.lock", "true"], ok=124)
                waiting = in_thread(lock_once, two)
            waiting.result(PATIENCE)
        with subprocess.Popen(["flock", "-F", one / "space/space_root.lock", "sleep", "1000"]) as holder:
            try:
                wait_for(lambda: not is_free(two), "the lock is taken")
            finally:
                holder.kill()
        wait_for(lambda: is_free(two), "a process that is killed frees the lock")
        with contextlib.suppress(OSError), locked(one):
            one.kill9()
            wait_for(lambda: is_free(two), "a member that is killed frees the lock")
        one.start()

        write(leader / "file", b"")
        with locked(leader, fcntl.LOCK_SH, "file") as file:
            check(is_free(leader, fcntl.LOCK_SH, name="file") and not is_free(leader, name="file"), "a shared lock")
            fcntl.flock(file, fcntl.LOCK_EX)
            check(not is_free(leader, fcntl.LOCK_SH, name="file"), "a lock that has become exclusive")
        check(is_free(leader, name="file"), "a lock that was given up")


def lock_once(member):
    with locked(member):
        pass


def test_a_member_that_has_lost_the_lock_publishes_nothing():
    with Cluster() as cluster:
        one, two = cluster.followers()
        publish(one, new_atom(one, b"0"))
        with locked(one):
            stale = new_atom(one, b"on top of 0")
            pause(one.mount.pid)
            count_up(two, 1)
            os.kill(one.mount.pid, signal.SIGCONT)
            cluster.wait_in_sync()
            check_errno(errno.ENOLCK, "the root", publish, one, stale)
            check_in("take the lock again", errors_text(one), "the reason")
        count_up(one, 1)
        check_eq(read(one / f"atoms/{root_of(one)}"), b"2", "the count")


def test_without_a_leader_readers_go_on_and_writers_are_told():
    with Cluster() as cluster:
        leader, (one, two) = cluster.leader(), cluster.followers()
        pointer = new_atom(one, b"0")
        publish(one, pointer)
        for member in (leader, two):
            member.kill9()
        with locked(one):
            check_eq(root_of(one), pointer, "the root")
        check_errno(errno.EROFS, "new bytes", new_atom, one, b"1")
        check_in("leader of its cluster", errors_text(one), "the reason")
        for member in (leader, two):
            member.start()
        cluster.wait_in_sync()
        check_errno(errno.EROFS, "more bytes in a segment of the last leader", new_atom, one, b"1", pointer.segment)
        check_in("open a new segment", errors_text(one), "the reason")
        count_up(one, 1)


def test_protobase_commits_on_all_members_while_they_are_killed():
    with Cluster() as cluster:
        clients = protobase.Clients(cluster.members[0].store, str(cluster.followers()[0]), cluster.members)
        clients.start()
        for victim in (cluster.leader, lambda: cluster.followers()[0], cluster.leader):
            clients.wait_for_commits(5)
            member = victim()
            member.kill9()
            cluster.leader()
            member.start()
        clients.wait_for_commits(5)
        clients.kill9()
        for member in cluster.members:
            lock_once(member)  # Only then is a follower sure to have the newest root: check() reads it without the lock.
            clients.mnt = str(member)
            check(clients.check() >= 60, "commits were acknowledged")


def test_a_commit_on_a_follower_is_whole_or_fails_whatever_the_leader_removes():
    with Cluster(2) as cluster:
        protobase.check_commits_while_removing(cluster.followers()[0], cluster.leader())


def test_a_failover_fails_only_the_commit_that_it_interrupts():
    script = """
import subprocess, sys
from protofs import ProtofsError, Storage
storages = [Storage(path) for path in sys.argv[2:]]

def commit(storage):
    try:
        with storage.root_context_manager():
            storage.set_current_root(storage.push_atom({"n": 1}).result())
        return "committed"
    except ProtofsError:
        return "failed"

for storage in storages:
    print(commit(storage))
    storage.push_atom({"under": "way"})
while subprocess.call([sys.argv[1], "cluster", "promote", "-q", sys.argv[-1]]):
    pass
sys.stdin.read()
for storage in storages:
    print(commit(storage), commit(storage))
    storage.close()
"""
    with Cluster(3, "election_timeout=1m") as cluster:
        members = [cluster.leader(), *cluster.followers()]
        with subprocess.Popen(["/usr/bin/python3", "-c", script, PROTOFS, *map(str, members)], env=protobase.ENVIRONMENT, text=True,
                              stdin=subprocess.PIPE, stdout=subprocess.PIPE) as client:
            wait_for(lambda: [member.role() for member in members] == ["follower", "follower", "writer"], "the promotion")
            cluster.wait_in_sync()
            check_eq(client.communicate()[0], "committed\n" * 3 + "failed committed\n" * 3, "the commits")
        check_eq(client.returncode, 0, "the exit code")


def test_a_storage_that_was_idle_goes_on_under_the_next_leader():
    with Cluster() as cluster, contextlib.ExitStack() as stack:
        script = """
import sys
from protofs import Storage
storage = Storage(sys.argv[1])
for line in sys.stdin:
    with storage.root_context_manager():
        storage.set_current_root(storage.push_atom({"line": line}).result())
    print("committed", flush=True)
"""
        clients = [stack.enter_context(subprocess.Popen(["/usr/bin/python3", "-c", script, str(member)], env=protobase.ENVIRONMENT,
                                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0))
                   for member in cluster.members]
        for _ in range(2):
            for client in clients:
                client.stdin.write(b"commit\n")
                check_eq(client.stdout.readline(), b"committed\n", "the answer")
            leader = cluster.leader()
            leader.kill9()
            cluster.leader()
            leader.start()
            cluster.wait_in_sync()
