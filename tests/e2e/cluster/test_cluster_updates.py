"""With writers=any, a mount sends its changes to the leader: each takes effect once, whoever leads meanwhile."""
import contextlib
import errno
import fcntl
import mmap
import os
import stat
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from cloud_lib import faulty
from cluster_lib import FAST_ELECTIONS, Cluster, Lender, picture
from lib import (LONG, MIB, PATIENCE, check, check_eq, hour_ahead, let_time_pass, protofs, random_bytes, read, read_text, run,
                 temporary_dir, wait_blocked, wait_for, write)
from round_trips import SLOW, held
from run_lib import Supervisor
from writers_lib import COORDINATORS, check_each_change, frozen, shared


@pytest.fixture(scope="module")
def lent():
    with Lender() as lender:
        yield lender


def cluster_of(*options, count=3, **how):
    return Cluster(count, "writers=any", *options, **how)


def error_of(call, *arguments):
    try:
        call(*arguments)
    except OSError as error:
        return errno.errorcode[error.errno]
    return None


def unbuffered(path, flags):
    """An opener whose writes are sent at once."""
    return os.open(path, flags | os.O_DSYNC)


def updates_of(member):
    return member.state()["updates"]


def make_each_change(top):
    data = random_bytes(3 * MIB + 5)
    os.mkdir(top)
    write(f"{top}/large", data)
    with open(f"{top}/small", "w+b", buffering=0) as file:
        for n in range(100):
            file.write(b"%d " % n)
        check_eq(os.fstat(file.fileno()).st_size, 290, "the size after buffered writes")
        file.write(b"end")
        check_eq(os.stat(f"{top}/small").st_size, 293, "the size by its path")
        os.pwrite(file.fileno(), b"begin", 0)
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        check_eq(os.pread(file.fileno(), 8, 0), b"begin 3 ", "what the writer reads")
        file.write(b"!")
        os.utime(file.fileno(), ns=(1, 2))
    check_eq((os.stat(f"{top}/small").st_mtime_ns, read(f"{top}/small")[-4:]), (2, b"end!"), "a write, and then its time")
    with open(f"{top}/large", "rb") as source, open(f"{top}/copy", "w+b") as copy:
        check_eq(os.copy_file_range(source.fileno(), copy.fileno(), len(data)), len(data), "the bytes copied")
        os.posix_fallocate(copy.fileno(), 0, 4 * MIB)
        with mmap.mmap(copy.fileno(), 4096) as mapping:
            mapping[:6] = b"mapped"
    check_eq(read(f"{top}/copy"), (b"mapped" + data[6:]).ljust(4 * MIB, b"\0"), "the copy")
    unnamed = os.open(top, os.O_TMPFILE | os.O_WRONLY)
    os.write(unnamed, b"unnamed")
    os.link(f"/proc/self/fd/{unnamed}", f"{top}/named", src_dir_fd=unnamed)
    os.close(unnamed)
    os.truncate(f"{top}/large", 10)
    os.mkfifo(f"{top}/fifo")
    os.symlink("small", f"{top}/link")
    os.mkdir(f"{top}/d", 0o700)
    os.rename(f"{top}/named", f"{top}/d/moved")
    os.setxattr(f"{top}/d", "user.a", b"1", os.XATTR_CREATE)
    check_eq(error_of(os.setxattr, f"{top}/d", "user.a", b"2", os.XATTR_CREATE), "EEXIST", "a second attribute")
    os.removexattr(f"{top}/d", "user.a")
    check_eq(error_of(os.rmdir, f"{top}/d"), "ENOTEMPTY", "removing a full directory")
    check_eq((read(f"{top}/d/moved"), read(f"{top}/large"), os.listxattr(f"{top}/d")), (b"unnamed", data[:10], []), "the results")
    check(stat.S_ISFIFO(os.stat(f"{top}/fifo").st_mode), "the FIFO")


def check_same(cluster):
    first, *others = (picture(member) for member in cluster.alive())
    check(first, "the files can be read")
    for other in others:
        check_eq(other, first, "the files on another member")


class Numbering:
    """A thread on each of MEMBERS appends numbered lines to one open file, and makes names that a repetition would refuse."""

    def __init__(self, members):
        self.counts = [0] * len(members)
        self.errors = []
        self.ends = False
        self.threads = [threading.Thread(target=self._run, args=pair, daemon=True) for pair in enumerate(members)]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self.ends = True
        for thread in self.threads:
            thread.join(PATIENCE)
            check(not thread.is_alive(), "a writer ends")
        check_eq(self.errors, [], "the errors of the writers")

    @staticmethod
    def line(who, n):
        return b"%d %d " % (who, n) + b"x" * (n * 997 % 6000) + b"\n"

    def _run(self, who, member):
        try:
            with open(member / "log", "ab", buffering=0) as log, open(member / f"own-{who}", "wb", buffering=0) as own:
                while not self.ends:
                    n, name = self.counts[who], member / f"name-{who}"
                    log.write(self.line(who, n))
                    own.write(b"%d\n" % n)
                    os.utime(own.fileno())
                    own.write(b"-")
                    os.mkdir(name)
                    os.close(os.open(f"{name}/file", os.O_CREAT | os.O_EXCL | os.O_WRONLY))
                    os.rename(f"{name}/file", f"{name}-moved")
                    os.unlink(f"{name}-moved")
                    os.rmdir(name)
                    self.counts[who] += 1
        except OSError as error:
            self.errors.append(f"{member.name}: {error!r} at line {error.__traceback__.tb_lineno}")

    def wait(self):
        """Until each writer has gone on."""
        before = list(self.counts)
        wait_for(lambda: self.errors or all(now > was + 2 for now, was in zip(self.counts, before)), "the writers go on")
        check_eq(self.errors, [], "the errors of the writers")

    def check(self, member):
        lines = read(member / "log").splitlines(keepends=True)
        check_eq(len(lines), sum(self.counts), "the number of lines")
        for who, count in enumerate(self.counts):
            own = [line for line in lines if line.startswith(b"%d " % who)]
            check(own == [self.line(who, n) for n in range(count)], f"each line of writer {who} is there once, whole and in order")
            check_eq(read(member / f"own-{who}"), b"".join(b"%d\n-" % n for n in range(count)), "the buffered writes")


def in_parallel(function, members):
    with ThreadPoolExecutor(len(members)) as pool:
        return list(pool.map(function, members))


def test_every_member_makes_each_change():
    with cluster_of(patient=True) as cluster:
        leader = cluster.leader()
        in_parallel(lambda member: make_each_change(member / member.name), cluster.members)
        check_same(cluster)
        leader.mount.umount()
        leader.store.fsck()


def test_no_change_on_a_follower_is_stale_elsewhere(lent):
    with lent(3, "writers=any") as cluster:
        os.mkdir(cluster.leader() / "d")
        for n in range(9):
            check_each_change(cluster.members[n % 3], cluster.members, n)


def test_members_race_for_names(lent):
    count = 40 if LONG else 20
    with lent(3, "writers=any") as cluster:
        def race(member):
            won = [n for n in range(count) if not error_of(lambda: os.close(os.open(member / f"lock-{n}", os.O_CREAT | os.O_EXCL)))]
            for n in range(count):
                write(member / f"log-{n}", b"x", os.O_CREAT | os.O_WRONLY | os.O_APPEND)
                write(member / "replaced", member.name.encode())
                error_of(os.unlink, member / "replaced")
            return won
        check_eq(sorted(sum(in_parallel(race, cluster.members), [])), list(range(count)), "the exclusive creations that have succeeded")
        check_eq({read(cluster.leader() / f"log-{n}") for n in range(count)}, {b"xxx"}, "the files that all have created")


@COORDINATORS
def test_each_change_runs_once_through_transfers(etcd):
    with cluster_of(etcd=etcd) as cluster:
        with Numbering(cluster.members) as writers:
            for n in range(int(os.environ.get("FAILOVERS", 3))):
                writers.wait()
                successor = cluster.followers()[n % 2]
                wait_for(lambda: protofs("cluster", "promote", successor, ok=None).code == 0, "the transfer")
            writers.wait()
        writers.check(cluster.leader())
        check_same(cluster)


def test_a_reply_that_dies_with_the_leader():
    with cluster_of(FAST_ELECTIONS, network=True) as cluster:
        old, (sender, witness) = cluster.leader(), cluster.followers()
        script = 'exec >>"$0"; printf "first "; read go; printf second'
        with subprocess.Popen(["sh", "-c", script, sender / "log"], stdin=subprocess.PIPE) as writer:
            wait_for(lambda: os.path.exists(witness / "log") and read(witness / "log"), "the first append")
            cluster.network.blocked.add((old, sender))
            try:
                writer.stdin.close()
                given_up = time.monotonic() + 3  # rarely, the append needs a new connection, which is blocked too
                wait_for(lambda: read(witness / "log") != b"first " or time.monotonic() > given_up, "the append takes effect")
                old.kill9()
            finally:
                cluster.network.blocked.clear()
            check_eq(writer.wait(PATIENCE), 0, "the exit code of the writer")
        check_eq(read(witness / "log"), b"first second", "the file")


def test_each_change_runs_once_when_the_leader_is_cut_off():
    """Nothing may fork here: the child's close of a written file would wait for the network, whose threads the fork stops."""
    with cluster_of(FAST_ELECTIONS, network=True) as cluster:
        with Numbering(cluster.members) as writers:
            writers.wait()
            old, others = cluster.leader(), cluster.followers()
            cluster.network.isolated.add(old)
            try:
                wait_for(lambda: any(member.role() == "writer" for member in others), "a successor")
            finally:
                cluster.network.isolated.clear()
            writers.wait()
        writers.check(old)


def test_each_change_runs_once_when_the_leader_dies():
    with cluster_of(FAST_ELECTIONS) as cluster:
        cluster.wait_failover_ready()
        old = cluster.leader()
        with Numbering(cluster.followers()) as writers:
            writers.wait()
            old.kill9()
            writers.wait()
        old.start()
        writers.check(old)


def test_no_reply_precedes_its_commit():
    with cluster_of("quota=1M", count=2, patient=True) as cluster, ThreadPoolExecutor(2) as pool:
        leader, follower = cluster.members
        with open(leader / "first", "ab", 0, opener=unbuffered) as first, open(leader / "second", "ab", 0, opener=unbuffered) as second:
            with frozen(follower):
                before = updates_of(leader)
                fits = pool.submit(error_of, first.write, bytes([1]) * (600 << 10))
                wait_for(lambda: updates_of(leader) > before, "the first append is sent")
                let_time_pass(0.1, "for it to use the quota")
                exceeds = pool.submit(error_of, second.write, bytes([1]) * (600 << 10))
                let_time_pass(0.5, "in which no reply may come")
                check_eq((fits.done(), exceeds.done()), (False, False), "whether the appends have returned without a majority")
            check_eq({fits.result(PATIENCE), exceeds.result(PATIENCE)}, {None, "EDQUOT"}, "their results")


def test_what_a_workload_sends():
    def cost(work):
        before = updates_of(follower)
        work()
        return updates_of(follower) - before

    def untar():
        run(["tar", "xf", archive, "-C", follower / "d", "--no-same-owner"])

    def commit():
        with open(follower / "d/0", "ab", buffering=0) as log:
            for _ in range(20):
                log.write(b"line\n")
                os.fsync(log.fileno())

    with cluster_of(count=2, patient=True) as cluster, temporary_dir() as source:
        leader, follower = cluster.members
        for n in range(20):
            write(f"{source}/{n}", random_bytes(30000))
        archive = f"{source}/all.tar"
        run(["tar", "cf", archive, "-C", source, *map(str, range(20))])
        os.mkdir(follower / "d")
        check(40 <= cost(untar) < 50, "a small file takes two updates, unless its write has waited for half a second")
        check_eq(cost(lambda: [read(follower / f"d/{n}") for n in range(20)]), 0, "the updates of reads")
        check_eq(cost(commit), 20, "those of appends with fsync")
        with open(follower / "lines", "ab", buffering=0) as log:
            check(cost(lambda: [log.write(b"line\n") for _ in range(1000)]) < 100, "appends without one share their updates")
        with open(follower / "journal", "wb", buffering=0) as journal:
            def lock_between_writes():
                for byte in range(20):
                    journal.write(b"page")
                    fcntl.lockf(journal, fcntl.LOCK_EX, 1, byte)
            check(20 <= cost(lock_between_writes) < 40, "taking a lock sends no buffer")
        with open(follower / "draft", "wb", buffering=0) as draft:
            draft.write(b"unsynced")
            os.rename(follower / "d/1", follower / "done")
            check_eq(read(leader / "draft"), b"unsynced", "an open file, after the rename of another")


def test_dirty_mapped_pages_and_git_outlast_a_transfer(lent):
    def git(member, *arguments):
        return run(["git", "-C", member / "repository", "-c", "user.name=a", "-c", "user.email=a@b", *arguments]).out

    with lent(3, "writers=any") as cluster:
        old, (new, other) = cluster.leader(), cluster.followers()
        os.mkdir(other / "repository")
        git(other, "init", "-q")
        write(old / "mapped", bytes(4096))
        with open(old / "mapped", "r+b") as file, mmap.mmap(file.fileno(), 4096) as mapping:
            mapping[:6] = b"before"
            cluster.elect(new)
            mapping[6:11] = b"after"
            mapping.flush()
            check_eq(read(other / "mapped")[:11], b"beforeafter", "the file")
        in_parallel(lambda member: git(member, "hash-object", "-w", member / "mapped"), cluster.members)
        for member in cluster.members:
            write(member / f"repository/{member.name}", member.name.encode())
            git(member, "add", member.name)
            git(member, "commit", "-qm", member.name)
        git(new, "fsck", "--strict")
        check_eq(git(old, "rev-list", "--count", "HEAD"), "3\n", "the commits")


def test_open_files_end_with_a_leadership_that_has_run_a_command():
    with cluster_of() as cluster:
        old, (new, _) = cluster.leader(), cluster.followers()
        with Supervisor(old.mount.path, "--", "sh", "-c", "echo started; exec sleep 1000") as supervisor:
            supervisor.wait_says("started")
            file = os.open(old / "file", os.O_CREAT | os.O_WRONLY)
            os.write(file, b"before")
            cluster.elect(new)
            check_eq(error_of(os.write, file, b" after"), "ESTALE", "a write to the open file")
            error_of(os.close, file)
            supervisor.terminate()
        wait_for(lambda: not error_of(write, old / "file", b" again", os.O_WRONLY | os.O_APPEND), "the former leader writes")
        check_eq(read(new / "file"), b"before again", "the file")


def test_a_killed_caller_leaves_no_change_behind_a_later_one():
    with cluster_of(count=2, patient=True) as cluster:
        leader, follower = cluster.members
        files = [os.open(follower / f"file-{n}", os.O_CREAT | os.O_WRONLY | os.O_APPEND | os.O_DSYNC) for n in range(10)]
        with frozen(leader):
            for file in files:  # more than there are slots
                with subprocess.Popen(["sh", "-c", "echo killed"], stdout=file) as writer:
                    wait_blocked(follower.mount, writer.pid)
                    writer.kill()
        for n, file in enumerate(files):
            os.write(file, b"last")
            os.close(file)
        for n in range(len(files)):
            check(read(leader / f"file-{n}") in (b"last", b"killed\nlast"), f"file {n} ends with the later write")


def test_a_member_that_joins_can_write_at_once():
    with cluster_of(count=1, patient=True) as cluster:
        cluster.options = ()
        write(cluster.add_follower() / "file", b"data")
        check_eq(read(cluster.leader() / "file"), b"data", "the file")


@pytest.mark.unsanitized("its runtime and libfaketime both want to be loaded first")
def test_touch_uses_the_clock_of_the_leader():
    with cluster_of(count=1, patient=True) as cluster:
        cluster.daemon = {"env": hour_ahead()}
        follower = cluster.add_follower()
        write(follower / "stamp", b"")
        os.utime(follower / "stamp")
        write(follower / "source", b"newer")
        stamp, source = os.stat(follower / "stamp"), os.stat(follower / "source")
        check(max(stamp.st_atime_ns, stamp.st_mtime_ns) <= source.st_mtime_ns, "a later write is not older than the touch")


def test_a_mount_keeps_the_mode_with_which_it_began():
    def refusal(member):
        check_eq(error_of(os.mkdir, member / "refused"), "EROFS", "a change on the follower")
        return read_text(member / ".ctl/errors")

    def remount(member):
        member.mount.umount()
        member.start()
        cluster.wait_in_sync()

    with shared() as cluster:
        leader, (follower, _) = cluster.leader(), cluster.followers()
        check("mounted before it had the setting" in refusal(follower), "the advice to remount the follower")
        check("mount it again" in protofs("status", follower, ok=None).out, "the status of that follower")
        remount(follower)
        check_eq(protofs("cluster", "status", follower).out.count("Unmount and mount it"), 2, "the members that are left")
        check("the leader was mounted before" in refusal(follower), "the advice to remount the leader")
        remount(leader)
        cluster.elect(leader)
        write(follower / "file", b"follower")
        check("READ-ONLY" not in protofs("status", follower, ok=None).out, "the status of a follower that can write")
        protofs("config", "set", leader, "writers=leader")
        refusal(follower)
        write(leader / "file", b" and leader", os.O_WRONLY | os.O_APPEND)
        check_eq(read(leader / "file"), b"follower and leader", "the file")


def test_a_removed_member_fails_instead_of_waiting():
    with cluster_of(FAST_ELECTIONS) as cluster:
        removed = cluster.followers()[0]
        node = wait_for(removed.state, "the member's state")["node"]
        file = os.open(removed / "file", os.O_CREAT | os.O_WRONLY | os.O_APPEND | os.O_DSYNC)
        wait_for(lambda: protofs("cluster", "remove", cluster.leader(), node, ok=None).code == 0 or
                 "was removed" in read_text(removed / ".ctl/errors"), "the member is removed")
        wait_for(lambda: error_of(os.stat, removed / "file") == "EIO", "its reads fail")
        check_eq(error_of(os.write, file, b"late"), "EIO", "a write")
        error_of(os.close, file)


def test_accepted_writes_outlast_a_return_to_one_writer():
    with cluster_of(count=2, patient=True) as cluster:
        leader, follower = cluster.members
        write(leader / "log", b"")
        write(leader / "mapped", bytes(4096))
        with open(follower / "log", "wb", buffering=0) as log, open(follower / "mapped", "r+b") as file, \
                mmap.mmap(file.fileno(), 4096) as mapping, ThreadPoolExecutor(1) as pool:
            def write_until_refused():
                accepted, deadline = 0, time.monotonic() + PATIENCE
                while time.monotonic() < deadline and not error_of(log.write, b"x"):
                    accepted += 1
                    let_time_pass(0.002, "between two writes, so that they share a buffer")
                return accepted
            writing = pool.submit(write_until_refused)
            with subprocess.Popen(["sh", "-c", 'read go; "$0" config set "$1" writers=leader', cluster.program, leader],
                                  stdin=subprocess.PIPE) as switch:
                mapping[:5] = b"dirty"  # after the fork, whose close would write it back
                switch.stdin.close()
            accepted = writing.result(PATIENCE)
            mapping.flush()
        check_eq((len(read(leader / "log")), read(leader / "mapped")[:5]), (accepted, b"dirty"), "the accepted writes")


def test_a_buffered_write_arrives_by_itself_and_before_a_stop():
    with cluster_of(count=2, patient=True) as cluster:
        leader, follower = cluster.members
        file = os.open(leader / "file", os.O_CREAT | os.O_WRONLY)
        os.write(file, b"soon")
        wait_for(lambda: read(follower / "file") == b"soon", "the write arrives")
        os.write(file, b" saved")
        protofs("snapshot", "create", leader, "now")
        check_eq(read(leader / ".protofs/snap/now/file"), b"soon saved", "the file in a snapshot")
        os.write(file, b" last")
        leader.mount.terminate()
        with contextlib.suppress(OSError):
            os.close(file)
        leader.start()
        check_eq(read(follower / "file"), b"soon saved last", "the file after its writer's daemon has stopped")


def test_a_buffered_write_that_fails_is_reported_once():
    with cluster_of("quota=1M", count=1) as cluster:
        member = cluster.leader()
        file = os.open(member / "file", os.O_CREAT | os.O_WRONLY)
        write(member / "other", random_bytes(900 << 10))
        os.write(file, random_bytes(400 << 10))
        check_eq(read(member / "file"), b"", "what a reader gets")
        check_eq([error_of(os.fsync, file), error_of(os.fsync, file)], ["EDQUOT", None], "two fsyncs")
        os.write(file, random_bytes(400 << 10))
        read(member / "file")  # sends it
        check_eq([error_of(os.write, file, b"x") for _ in range(2)], ["EDQUOT", None], "two later writes")
        check_eq(error_of(os.close, file), "EDQUOT", "the close")
        inode = os.stat(member / "file").st_ino
        check(f"409600 bytes that were written to inode {inode} " in read_text(member / ".ctl/errors"), "the report")


def test_no_other_caller_takes_that_error_from_its_writer():
    with cluster_of("quota=1M", count=1) as cluster:
        member = cluster.leader()
        file, second = (os.open(member / "file", os.O_CREAT | os.O_WRONLY) for _ in range(2))
        write(member / "other", random_bytes(900 << 10))
        os.write(file, random_bytes(400 << 10))
        check_eq(error_of(os.close, os.dup(file)), "EDQUOT", "the close of a duplicate, as in a child")
        write(member / "file", b"a later writer", os.O_WRONLY)
        check_eq([error_of(os.fsync, fd) for fd in (second, file, file)], ["EDQUOT", "EDQUOT", None], "the fsyncs")
        os.close(file)
        os.close(second)


def test_a_file_that_lacks_a_write_is_not_published():
    def lose_write(name):
        file = os.open(member / name, os.O_CREAT | os.O_WRONLY)
        os.write(file, random_bytes(400 << 10))
        return file

    with cluster_of("quota=1M", count=1) as cluster:
        member = cluster.leader()
        good = random_bytes(900 << 10)
        write(member / "good", good)
        os.mkdir(member / "d")
        file = lose_write("d/open")
        check_eq(error_of(os.rename, member / "d/open", member / "good"), "EDQUOT", "a rename before the close")
        error_of(os.close, file)
        for call, source in (os.rename, "d/open"), (os.link, "d/open"), (os.rename, "d"):
            check_eq(error_of(call, member / source, member / "new"), "EDQUOT", f"{call.__name__} of {source} after an ignored close")
        check(read(member / "good") == good, "the old file has its name")
        check("lacks a write that has failed" in read_text(member / ".ctl/errors"), "the cause")
        os.rename(member / "good", member / "unrelated")
        write(member / "d/open", b"written anew")
        os.rename(member / "d", member / "rewritten")
        error_of(os.close, lose_write("synced"))
        check_eq([run(["sync", member / "synced"], ok=None).code for _ in range(2)], [1, 0], "two syncs by another process")
        os.rename(member / "synced", member / "accepted")


@pytest.mark.parametrize("is_mapped", [False, True], ids=["plain", "mapped"])
def test_a_failover_only_pauses_a_sync_and_a_snapshot(is_mapped):
    with cluster_of(FAST_ELECTIONS, network=True) as cluster, ThreadPoolExecutor(4) as pool, contextlib.ExitStack() as stack:
        old, others = cluster.leader(), cluster.followers()
        write(old / "file", bytes(4096))
        top, snapshots = (os.open(old / name, os.O_RDONLY) for name in ("", ".protofs/snap"))
        log = stack.enter_context(open(old / "log", "ab", 0, opener=unbuffered))
        if is_mapped:
            file = stack.enter_context(open(old / "file", "r+b"))
            stack.enter_context(mmap.mmap(file.fileno(), 4096))[:5] = b"dirty"
        before = updates_of(old)
        cluster.network.isolated.add(old)
        try:
            calls = [pool.submit(error_of, log.write, b"once")]
            wait_for(lambda: updates_of(old) > before, "the append is sent")
            calls += [pool.submit(error_of, os.fsync, top), pool.submit(error_of, lambda: os.mkdir("now", dir_fd=snapshots))]
            wait_for(lambda: old.role() != "writer" and any(member.role() == "writer" for member in others), "a successor")
        finally:
            cluster.network.isolated.clear()
        results = [call.result(PATIENCE) for call in calls]
        os.close(top)
        os.close(snapshots)
        check_eq(results, [None] * 3, "the append, the sync and the snapshot")
        check_eq(read(others[0] / "log"), b"once", "the appended file")
        check_eq(read(others[0] / ".protofs/snap/now/file")[:5], b"dirty" if is_mapped else bytes(5), "the file in the snapshot")


def test_only_a_sync_waits_for_the_bucket():
    def change(member):
        os.mkdir(member / member.name)
        write(member / f"{member.name}/draft", member.name.encode())
        os.rename(member / f"{member.name}/draft", member / f"{member.name}/file")

    def sync(path):
        file = os.open(path, os.O_RDONLY)
        try:
            os.fsync(file)
        finally:
            os.close(file)

    def syncs_of(member):
        own = member / member.name
        return [lambda: sync(own), lambda: write(f"{own}/synchronous", b"x", os.O_CREAT | os.O_WRONLY | os.O_SYNC),
                lambda: os.mkdir(member / f".protofs/snap/{member.name}")] + [lambda: sync(f"{own}/file")] * 9  # more than slots

    with faulty("--durability", "cloud") as (server, store), ThreadPoolExecutor(24) as pool, \
            cluster_of(SLOW, count=2, patient=True, first_at=store.dir, env=store.env) as cluster:
        with held(server, lambda: in_parallel(change, cluster.members), method="PUT") as changes:
            changes.result(PATIENCE)
            syncs = [pool.submit(call) for member in cluster.members for call in syncs_of(member)]
            let_time_pass(0.5, "in which no sync may return")
            in_parallel(lambda member: write(member / "later", b"later"), cluster.members)
            check_eq([n for n, call in enumerate(syncs) if call.done()], [], "the syncs that have returned without the bucket")
        for call in syncs:
            call.result(PATIENCE)
        follower = cluster.members[1]
        write(follower / "last", b"last", sync=True)
        for member in cluster.members:
            member.kill9()
        with store.clone() as clone, clone.mount() as copy:
            check_eq([read(copy / name) for name in ("last", f"{follower.name}/file")], [b"last", follower.name.encode()],
                     "the files in the bucket")


def test_postponed_changes_leave_a_slot_for_the_buffers_that_they_send():
    with cluster_of(network=True) as cluster:
        leader, others = cluster.leader(), cluster.followers()
        paths = [leader / f"d{n}/file" for n in range(8)]
        for path in paths:
            os.mkdir(os.path.dirname(path))
            write(path, b"")
        removers = [threading.Thread(target=os.unlink, args=[path], daemon=True) for path in paths]
        file = os.open(leader / "log", os.O_CREAT | os.O_WRONLY)
        cluster.network.isolated.add(leader)
        try:
            for remover in removers:
                remover.start()
            let_time_pass(0.3, "for the removals to take their slots, within the leader's lease")
            os.write(file, b"buffered")
            wait_for(lambda: any(member.role() == "writer" for member in others), "a successor")
        finally:
            cluster.network.isolated.clear()
        wait_for(lambda: not any(remover.is_alive() for remover in removers), "the removals end")
        os.close(file)
        check_eq((read(others[0] / "log"), any(map(os.path.exists, paths))), (b"buffered", False), "the files")


def test_the_leader_keeps_what_an_update_destroys():
    with cluster_of(count=1) as cluster:
        member = cluster.leader()
        write(member / "file", b"precious")
        os.unlink(member / "file")
        protofs("revert", member / "file")
        check_eq(read(member / "file"), b"precious", "the file")
