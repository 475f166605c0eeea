"""A member stays mounted across role changes, and fails the operations whose guarantees no longer hold."""
import concurrent.futures
import contextlib
import errno
import fcntl
import os
import re
import subprocess
import threading

import pytest

from cluster_lib import Cluster, Member, wait_same
from failing_disk import FailingDisk
from lib import (MIB, PATIENCE, PROTOFS, append, check, check_eq, check_errno, check_in, check_output, die_with_parent,
                 errors_text, fail, frame, is_mounted, new_uuid, protofs, put, random_bytes, read, wait_error, wait_for, write)


def opened(stack, path, flags=os.O_RDONLY):
    fd = os.open(path, flags)
    stack.callback(os.close, fd)
    return fd


def cut_off(cluster, old):
    """Returns the new leader. OLD does not know of it yet."""
    cluster.network.isolated = {old}
    others = [member for member in cluster.members if member is not old]
    return wait_for(lambda: next((m for m in others if m.role() == "writer"), None), "another member writes")


def bring_back(cluster, old):
    cluster.network.isolated = set()
    wait_for(lambda: old.role() == "follower", "the old leader follows")
    cluster.wait_in_sync()


@contextlib.contextmanager
def reading(members, expected):
    """Threads read the file "folder/file" all the time. Each read must succeed, and none may hang."""
    wrong, ends = [], threading.Event()

    def run(member):
        while not ends.is_set() and not wrong:
            try:
                if read(member / "folder/file") != expected or "file" not in os.listdir(member / "folder"):
                    wrong.append(f"{member.name}: other bytes or names")
            except OSError as error:
                wrong.append(f"{member.name}: {error}")
    threads = [threading.Thread(target=run, args=(member,), daemon=True) for member in members * 2]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        ends.set()
        for thread in threads:
            thread.join(PATIENCE)
    check(not any(thread.is_alive() for thread in threads), "a read hangs")
    check_eq(wrong, [], "reads that failed")


def test_readers_go_on_when_their_member_becomes_the_leader():
    with Cluster() as cluster, contextlib.ExitStack() as stack:
        old, followers, content = cluster.leader(), cluster.followers(), random_bytes(100_000)
        os.mkdir(old / "folder")
        write(old / "folder/file", content, sync=True)
        pointer = put(old, b'{"answer": 42}', "json")
        os.mkdir(old / "snap/monday")
        atom = f"atoms/{pointer.segment}/{pointer.offset}"
        names = ["folder/file", "snap/monday/folder/file", atom, f"{atom}.json", f"space/{pointer.segment}"]
        expected = [read(old / name) for name in names]
        files, folders = {}, {}
        for member in followers:
            wait_for(lambda: all(os.path.exists(member / name) for name in names), f"{member.name} has everything")
            files[member] = [opened(stack, member / name) for name in names]
            folders[member] = opened(stack, member / "folder")

        with reading(followers, content):
            old.kill9()
            new = cluster.leader()
        for name, fd, before in zip(names, files[new], expected):
            check_eq(os.pread(fd, len(before), 0), before, f"{name}, which was open")
        check_eq(os.listdir(folders[new]), ["file"], "a directory that was open")
        os.rename("file", "renamed", src_dir_fd=folders[new], dst_dir_fd=folders[new])
        os.unlink("renamed", dir_fd=folders[new])
        os.fsync(folders[new])
        os.posix_fadvise(files[new][0], 0, 0, os.POSIX_FADV_DONTNEED)
        check_eq(os.pread(files[new][0], MIB, 0), content, "a file that was open, and is removed now")


def test_a_file_that_the_previous_leader_has_renamed_frees_its_space():
    def used():
        disk = os.statvfs(new / ".")
        return (disk.f_blocks - disk.f_bfree) * disk.f_frsize

    with Cluster(2, "undo=no") as cluster:
        old, (new,) = cluster.leader(), cluster.followers()
        protofs("config", "set", old / ".", "quota=64M")
        write(old / "before", random_bytes(MIB), sync=True)
        wait_for(lambda: os.path.exists(new / "before"), "the follower's kernel knows the name")
        os.rename(old / "before", old / "after")
        cluster.elect(new)
        wait_for(lambda: MIB <= used() < 2 * MIB, "the quota counts the file")
        os.unlink(new / "after")
        if tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) < (6, 18):  # cannot be told to drop the old name
            wait_for(lambda: not os.path.exists(new / "before"), "the old name expires")
        wait_for(lambda: used() < MIB, "the space is free")


@pytest.mark.short
def test_locks_and_those_who_wait_for_them_stay():
    """A follower grants no new exclusive lock, except in a snapshot."""
    with Cluster() as cluster, contextlib.ExitStack() as stack:
        old, followers, held, waiting = cluster.leader(), cluster.followers(), {}, {}
        write(old / "lock", b"", sync=True)
        os.mkdir(old / ".protofs/snap/old")
        paths = {member / ".protofs/snap/old/lock": fcntl.LOCK_EX for member in followers} | {old / "lock": fcntl.LOCK_SH}
        for path, how in paths.items():
            wait_for(lambda: os.path.exists(path), "the file")
            held[path] = os.open(path, os.O_RDONLY)
            fcntl.flock(held[path], fcntl.LOCK_EX)
            waiting[path] = threading.Thread(target=fcntl.flock, args=(opened(stack, path), how), daemon=True)
            waiting[path].start()
        cluster.elect(followers[0])
        for path, how in paths.items():
            third = opened(stack, path)
            check_errno(errno.EAGAIN, "a lock that another one has", fcntl.flock, third, fcntl.LOCK_SH | fcntl.LOCK_NB)
            check(waiting[path].is_alive(), "who waits for a lock has stopped")
            os.close(held[path])
            waiting[path].join(PATIENCE)
            check(not waiting[path].is_alive(), "who waits for a lock does not get it")
        cluster.elect(old)
        for path in paths:
            check_errno(errno.EAGAIN, "the lock that was waited for", fcntl.flock, opened(stack, path), fcntl.LOCK_EX | fcntl.LOCK_NB)


def test_a_deposed_leader_neither_syncs_nor_shows_what_it_has_lost():
    with Cluster(network=True, patient=True) as cluster, contextlib.ExitStack() as stack:
        old = cluster.leader()
        os.mkdir(old / "folder")
        write(old / "folder/file", b"stays", sync=True)
        write(old / "changed", b"synced", sync=True)
        writing, watching = opened(stack, old / "changed", os.O_RDWR), opened(stack, old / "changed")
        folder = opened(stack, old / "folder")
        check_eq(os.pread(watching, 100, 0), b"synced", "what the kernel keeps")
        with reading([old], b"stays"):
            new = cut_off(cluster, old)
            os.pwrite(writing, b"lost!!", 0)
            write(old / "lost", b"of the old leader")
            lost = opened(stack, old / "lost")
            check(not os.path.exists(old / "after"), "a name that the kernel remembers to be missing")
            write(new / "after", b"of the new leader", sync=True)
            bring_back(cluster, old)

        check_errno(errno.ESTALE, "an fsync of bytes that are lost", os.fsync, writing)
        check_errno(errno.ESTALE, "a write behind them", os.pwrite, writing, b"x", 6)
        check_errno(errno.ESTALE, "cutting it", os.ftruncate, writing, 0)
        check_errno(errno.ESTALE, "an fsync by a reader", os.fsync, watching)
        check_errno(errno.ESTALE, "an fsync of a directory", os.fsync, folder)
        check_errno(errno.EROFS, "an fsync of the file, opened again", os.fsync, opened(stack, old / "changed"))
        check_in("before this member lost leadership", errors_text(old), "the reason")
        wait_for(lambda: os.pread(watching, 100, 0) == b"synced", "a reader sees what the cluster has")
        os.posix_fadvise(writing, 0, 0, os.POSIX_FADV_DONTNEED)
        check_eq(os.pread(writing, 100, 0), b"synced", "what the one reads who has written")
        wait_for(lambda: os.path.exists(old / "after") and not os.path.exists(old / "lost"), "the names of the cluster")
        check_eq(os.listdir(folder), ["file"], "a directory that was open")
        check_errno(errno.ESTALE, "a read of a file that is lost", os.pread, lost, 100, 0)

        cluster.elect(old)
        check_errno(errno.ESTALE, "a write, now that this member writes again", os.pwrite, writing, b"x", 6)
        check_errno(errno.ESTALE, "an fsync then", os.fsync, writing)
        write(old / "changed", b"opened again", sync=True)


def test_a_new_file_is_not_taken_for_a_lost_one():
    """A follower may show a file that no majority has, and have it open."""
    with Cluster(5, "flush_interval=10ms", network=True, patient=True) as cluster, contextlib.ExitStack() as stack:
        old, (witness, *others) = cluster.leader(), cluster.followers()
        write(old / "before", b"before", sync=True)
        cluster.wait_in_sync()
        cluster.network.blocked = {pair for a in (old, witness) for b in others for pair in ((a, b), (b, a))}
        write(old / "lost", b"of the old leader")
        wait_for(lambda: os.path.exists(witness / "lost"), "a follower shows it")
        lost = opened(stack, witness / "lost", os.O_RDONLY | os.O_DIRECT)
        new = wait_for(lambda: next((m for m in others if m.role() == "writer"), None), "another member writes")
        write(new / "secret", b"of the new leader", sync=True)
        cluster.network.blocked = set()
        wait_for(lambda: os.path.exists(witness / "secret"), "the follower shows the new file")
        check_errno(errno.ESTALE, "a read of the lost one", os.pread, lost, 4096, 0)


def test_a_new_leader_appends_at_the_end_whatever_size_its_kernel_knows():
    """An open(2) can overtake the change of the role, if the follower lags. RWF_NOAPPEND sends the same request without a race."""
    rwf_noappend = 0x20
    with Cluster(2) as cluster, contextlib.ExitStack() as stack:
        write(cluster.leader() / "log", b"begin\nacknowledged\n", sync=True)
        new = cluster.elect(cluster.followers()[0])
        fd = opened(stack, new / "log", os.O_WRONLY | os.O_APPEND)
        try:
            os.pwritev(fd, [b"new\n"], len(b"begin\n"), rwf_noappend)
        except OSError as error:
            if error.errno != errno.EOPNOTSUPP:
                raise
            pytest.skip("RWF_NOAPPEND needs Linux 6.9")
        os.write(fd, b"next\n")
        check_eq(read(new / "log"), b"begin\nacknowledged\nnew\nnext\n", "the log")


def test_a_member_that_is_elected_while_it_starts_is_mounted_as_the_leader():
    # A daemon ends with the thread that has started it.
    with concurrent.futures.ThreadPoolExecutor(2) as threads, Cluster(2) as cluster:
        for _ in range(5):  # a busy machine can take longer for an election than `mount` waits
            for member in cluster.members:
                member.mount.umount()
                member.mount = member.store.mount()
            list(threads.map(Member.start, cluster.members))
            said = cluster.leader().mount.output()
            if "has no leader" not in said and "is reopened" not in said:
                return
        fail(f"the leader was first mounted as a follower: {said}")


def output_after_a_signal_while_it_gathers():
    with Cluster(2, network=True) as cluster:
        old, (member,) = cluster.leader(), cluster.followers()
        member.mount.umount()
        segment = new_uuid()
        append(old / f"space/{segment}", frame(random_bytes(MIB) * 32), sync=False)
        wait_for(lambda: not os.getxattr(old / f"space/{segment}", "user.protofs.durable").startswith(b"local=0 "), "a flush")
        old.kill9()
        old.mount = old.store.mount("election_timeout=1m").start()  # so that the other one is elected
        cluster.network.slow[old] = 0.1
        command = [PROTOFS, "mount", "-f", "--verbose", "-o", "election_timeout=1s", member.store, member]
        with subprocess.Popen(command, stderr=subprocess.PIPE, text=True, preexec_fn=die_with_parent) as daemon:
            try:
                wait_for(lambda: os.path.exists(member.store / f"segments/{segment}"), "the elected member copies")
                daemon.terminate()
                said = daemon.communicate(timeout=PATIENCE)[1]
            finally:
                daemon.kill()
        check_output(said, "the daemon")
        check_eq((daemon.returncode, is_mounted(str(member))), (0, False), f"its exit code, and its mount, after {said!r}")
        cluster.network.slow = {}
        old.mount.umount()
        member.store.fsck("--deep")
        return said


def test_a_signal_ends_an_elected_member_that_gathers_before_it_is_mounted():
    for _ in range(5):  # on a busy machine the signal can come later than `mount` waits
        said = output_after_a_signal_while_it_gathers()
        if "is mounted at" not in said:
            return
    fail(f"it was mounted after the signal: {said}")


def test_a_leader_whose_disk_hangs_gives_way():
    with FailingDisk() as disk, Cluster(first_at=f"{disk.path}/store") as cluster:
        old, others = cluster.elect(cluster.members[0]), cluster.followers()
        write(old / "before", b"before", sync=True)
        with disk.hanging():
            new = wait_for(lambda: next((m for m in others if m.role() == "writer"), None), "another member writes")
            check_eq(read(new / "before"), b"before", "what was acknowledged")
            write(new / "after", b"after", sync=True)
        wait_for(lambda: old.role() == "follower", "the old leader follows")
        wait_error(old, "has not answered")
        wait_same(cluster.members)
