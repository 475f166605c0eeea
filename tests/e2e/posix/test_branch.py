"""`protofs branch`: the copy is exact, of one instant, shares its data, and is complete or absent."""
import contextlib
import json
import os
import pty
import re
import shutil
import signal
import stat
import struct
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import unpacked
from cluster_lib import Cluster, wait_same
from lib import (CHECKOUT, LONG, MIB, PROTOFS, STRACE, Store, acl, append, file_names, is_root, let_time_pass, need, open_files,
                 protofs, random_bytes, read, read_text, refused, rng, run, shell, skip, stats, temporary_dir, wait_for,
                 wait_released, write, xxh3)
from run_lib import family, signal_all


def describe(top):
    """All that a branch keeps, by path. A file's first name stands for its inode."""
    found, first = {}, {}

    def visit(name):
        path = f"{top}/{name}"
        st = os.lstat(path)
        content = read(path) if stat.S_ISREG(st.st_mode) else os.readlink(path) if stat.S_ISLNK(st.st_mode) else None
        xattrs = {key: os.getxattr(path, key, follow_symlinks=False) for key in os.listxattr(path, follow_symlinks=False)}
        found[name] = (st.st_mode, st.st_uid, st.st_gid, st.st_rdev, st.st_mtime_ns, xattrs, first.setdefault(st.st_ino, name),
                       content and xxh3(os.fsencode(content)))
        for child in sorted(os.listdir(path)) if stat.S_ISDIR(st.st_mode) else ():
            visit(f"{name}/{child}")
    visit(".")
    return found


def make_source(top):
    os.makedirs(f"{top}/closed")
    write(f"{top}/closed/data", random_bytes(MIB + 5))
    os.link(f"{top}/closed/data", f"{top}/twin")
    os.chmod(f"{top}/closed", 0o555)
    return describe(top)


def snapshots(mnt):
    """Without those that the mount takes by itself."""
    return [name for name in os.listdir(mnt / "snap") if not name.startswith("undo-")]


def check_only(mnt, *names):
    assert (file_names(mnt), snapshots(mnt)) == (sorted(names), [])


def injected(call, effect, *args, trace="/dev/null"):
    """The command line of a branch in which a system call has EFFECT."""
    return [*STRACE, "-o", trace, "-e", f"trace={call}", "-e", f"inject={call}:{effect}", PROTOFS, "branch", *args]


@pytest.mark.short
@pytest.mark.parametrize("layout", ["standard", "files"])
def test_everything_is_kept_and_nothing_inherited(layout):
    with Store("--layout", layout) as store, store.mount("flush_interval=10m") as mnt:
        make_source(mnt / "a")
        for name, size in ("empty", 0), ("tiny", 7), ("page", 4096), ("set-id", 9000), ("-\n\udcff%s", 1), ("n" * 255, 1):
            write(mnt / f"a/{name}", random_bytes(size))
        os.mkfifo(mnt / "a/fifo", 0o640)
        os.symlink("missing", mnt / "a/link")
        os.link(mnt / "a/link", mnt / "a/linked-link", follow_symlinks=False)
        os.link(mnt / "a/page", mnt / "outside")
        for n in range(8):
            os.setxattr(mnt / "a/tiny", f"user.{n}", random_bytes(n * 9000))
        os.setxattr(mnt / "a/tiny", "system.posix_acl_access", acl(4, 4, 6, 0, [(1234, 6)]))
        os.setxattr(mnt / "a", "system.posix_acl_default", acl(7, 5, 7, 0, [(1235, 7)]))
        os.mkdir(mnt / "parent")
        if is_root():
            os.mknod(mnt / "a/device", stat.S_IFCHR | 0o600, os.makedev(1, 3))
            for name in "a", "a/link", "a/set-id", "parent":
                os.lchown(mnt / name, 1234, 1235)
            os.setxattr(mnt / "a/set-id", "security.capability", struct.pack("<5I", 0x2000000, 1, 0, 0, 0))
        os.setxattr(mnt / "parent", "system.posix_acl_default", acl(7, 7, 7, 7, [(1236, 7)]))
        for name, mode in ("a/set-id", 0o6755), ("parent", 0o2775), ("a", 0o555):
            os.chmod(mnt / name, mode)
        want = describe(mnt / "a")

        done = protofs("branch", "a/", "parent/b/", "--json", cwd=mnt, umask=0o777)
        assert (json.loads(done.out), done.err) == ({"files": len(want), "bytes": MIB + 13110}, "")
        mnt.kill9()
        mnt.start()
        assert describe(mnt / "parent/b") == want == describe(mnt / "a")
        assert os.listdir(mnt / "parent") == ["b"] and os.stat(mnt / "parent/b/page").st_nlink == 1
        check_only(mnt, "a", "outside", "parent")


@pytest.mark.short
def test_a_huge_sparse_file_stays_sparse():
    offsets = (5, 2**30 - 1, 2**50 + 77)
    with Store() as store, store.mount() as mnt:
        os.mkdir(mnt / "a")
        with open(mnt / "a/file", "wb") as file:
            file.truncate(2**62)
            for offset in offsets:
                os.pwrite(file.fileno(), b"data", offset)
        protofs("branch", mnt / "a", mnt / "b")
        with open(mnt / "b/file", "rb") as file:
            assert [os.pread(file.fileno(), 6, offset - 1) for offset in offsets] == [b"\0data\0"] * 3
            assert os.fstat(file.fileno()).st_size == 2**62 and os.fstat(file.fileno()).st_blocks < 100


def test_data_is_shared_and_outlives_the_source():
    data = random_bytes(16 * MIB)
    with temporary_dir() as base, Store("--undo=no", "--cloud", f"file://{base}/bucket") as store, store.mount() as mnt:
        os.mkdir(mnt / "a")
        write(mnt / "a/file", data)
        write(mnt / "garbage", data * 2, sync=True)
        before = stats(mnt)["bytes_stored"]
        protofs("branch", mnt / "a", mnt / "b")
        protofs("branch", mnt / "b", mnt / "c")
        write(mnt / "b/file", b"new", os.O_WRONLY)
        assert read(mnt / "a/file") == data
        shutil.rmtree(mnt / "a")
        os.unlink(mnt / "garbage")
        wait_released(mnt)
        protofs("gc", mnt)
        assert stats(mnt)["bytes_stored"] < 20 * MIB < before
        protofs("flush", mnt)
        with Store(init=False) as other:
            protofs("restore", f"{base}/bucket", other)
            other.fsck()
            with other.mount() as there:
                assert (read(there / "b/file"), read(there / "c/file")) == (b"new" + data[3:], data)


def test_a_branch_shows_one_instant():
    """A writer puts rising numbers into random files without fsync. A branch has all of them up to its highest."""
    count, order, stop = 64, [], threading.Event()
    with Store() as store, store.mount() as mnt, contextlib.ExitStack() as stack, ThreadPoolExecutor() as pool:
        os.mkdir(mnt / "a")
        files = [stack.enter_context(open(mnt / f"a/{n}", "wb", buffering=0)) for n in range(count)]

        def keep_counting():
            while not stop.is_set():
                order.append(rng.randrange(count))
                os.pwrite(files[order[-1]].fileno(), b"%16d" % len(order), 0)

        writer = pool.submit(keep_counting)
        try:
            for attempt in range(20 if LONG else 6):
                protofs("branch", mnt / "a", mnt / attempt)
                found = {n: int(data) for n in range(count) if (data := read(mnt / f"{attempt}/{n}"))}
                assert found == {n: number for number, n in enumerate(order[:max(found.values(), default=0)], 1)}
        finally:
            stop.set()
        writer.result()


@pytest.mark.short
def test_from_a_snapshot_and_into_the_source():
    with Store() as store, store.mount() as mnt:
        want = make_source(mnt / "old/a")
        os.symlink(mnt / "moved", mnt / "link")
        os.mkdir(mnt / "snap/monday")
        os.rename(mnt / "old", mnt / "moved")
        assert "such as 'all/link'" in protofs("branch", ".", "all", cwd=mnt).err
        assert sorted(os.listdir(mnt / "all")) == ["link", "moved"]
        for name in "link", "link/", "link/a":
            refused("branch", name, "c", "-s", "monday", says=["'link' is a symbolic link"], cwd=mnt)
        os.unlink(mnt / "link")
        protofs("branch", "old/a/", "b", "--snapshot", "monday", cwd=mnt)
        assert describe(mnt / "b") == want
        for name in "moved", "link/a":
            refused("branch", mnt / name, mnt / "c", "-s", "monday", says=["no such directory"])
        refused("branch", mnt / "snap/monday/old", mnt / "c", says=["--snapshot NAME"])
        assert snapshots(mnt) == ["monday"]


def test_links_that_lead_out_are_reported():
    inside, outside = ("..", ".././/x", "...", "x/../../..x"), ("/x", "../..", ".//../x/../../a/x")
    with Store() as store, store.mount() as mnt:
        os.makedirs(mnt / "a/sub")
        for number, target in enumerate(inside + outside):
            os.symlink(target, mnt / "a/sub/link")
            assert ("lead out" in protofs("branch", mnt / "a", mnt / number).err) == (target in outside), target
            os.unlink(mnt / "a/sub/link")


@pytest.mark.root("for a bind mount")
def test_a_bind_mount_of_a_subdirectory_is_branched_through_the_whole_mount():
    with Store() as store, store.mount() as mnt, temporary_dir() as volume:
        make_source(mnt / "a")
        run(["mount", "--bind", mnt / "a", volume])
        protofs("branch", f"{volume}/closed", f"{volume}/b")
        assert os.listdir(mnt / "a/b") == os.listdir(mnt / "a/closed")


def test_refusals_leave_nothing():
    with Store() as store, store.mount() as mnt:
        make_source(mnt / "a")
        os.mkdir(mnt / "empty")
        shell(f"for i in $(seq 17); do mkdir {'d' * 250} && cd {'d' * 250}; done", cwd=mnt / "a")
        for *args, says in (("a", "empty", "exists"), ("a", "atoms", "exists"), ("missing", "b", "No such file"),
                            ("a/twin", "b", "Not a directory"), ("a", "missing/b", "parent"), ("a", "../b", "same mount"),
                            ("..", "b", "not in a protofs mount"), ("a", ".protofs/snap/b", "snapshots"),
                            ("a", ".protofs/wal/b", "in .protofs"),
                            ("a", "b" * 256, "too long"), ("a", "b", "too long"), ("a", "b", "-s", "none", "no snapshot 'none'")):
            refused("branch", *args, says=[says], cwd=mnt)
        refused("branch", "", "b", code=2, cwd=mnt)
        refused("branch", "a", "b", "-s", "..", code=2, cwd=mnt)
        check_only(mnt, "a", "empty")


@pytest.mark.parametrize("call", ["flock", "copy_file_range", "fsync", "unlinkat", "renameat2"])
def test_a_killed_branch_is_absent_or_complete_and_a_retry_cleans_up(call):
    need("strace")
    with Store() as store, store.mount() as mnt:
        want, made = make_source(mnt / "a"), []
        for nth in range(1, 10):
            made.append(f"b{nth}")
            dest = mnt / made[-1]
            if run(injected(call, f"signal=KILL:when={nth}", mnt / "a", dest), ok=(0, -signal.SIGKILL)).code == 0:
                break
            protofs("branch", mnt / "a", dest, ok=1 if os.path.exists(dest) else 0)
            assert describe(dest) == want
            check_only(mnt, "a", *made)
        assert 1 < nth < 9


def test_an_error_or_a_signal_leaves_nothing():
    need("strace")
    with Store() as store, store.mount() as mnt:
        make_source(mnt / "a")
        for call, effect, code in (("copy_file_range", "error=ENOSPC", 1), ("getdents64", "error=EIO:when=5", 1),
                                   ("renameat2", "error=EEXIST", 1), ("getdents64", "signal=INT:when=5", -signal.SIGINT)):
            run(injected(call, effect, mnt / "a", mnt / "b"), ok=code)
            check_only(mnt, "a")


@pytest.mark.sees_callers
def test_a_failed_branch_leaves_nothing_that_counts():
    need("strace")
    with Store() as store, store.mount() as mnt:
        os.mkdir(mnt / "a")
        write(mnt / "a/file", b"data")
        protofs("config", "set", mnt, "quota=1G")
        protofs("gc", mnt)
        before = os.statvfs(mnt)
        run(injected("renameat2", "error=EEXIST", mnt / "a", mnt / "b"), ok=1)
        after = os.statvfs(mnt)
        assert (after.f_files - after.f_ffree, after.f_bfree) == (before.f_files - before.f_ffree, before.f_bfree)


def test_a_failed_fsync_is_reported():
    need("strace")
    with Store() as store, store.mount() as mnt:
        want = make_source(mnt / "a")
        run(injected("fsync", "error=EIO:when=1", mnt / "a", mnt / "b"), ok=1)
        check_only(mnt, "a")
        assert "may not be durable" in run(injected("fdatasync", "error=EIO:when=1", mnt / "a", mnt / "b"), ok=1).err
        assert describe(mnt / "b") == want


@pytest.mark.root("to make a file of another user")
def test_a_file_that_changes_its_owner_loses_its_set_id_bits():
    with Store() as store, store.mount() as mnt:
        make_source(mnt / "a")
        os.chown(mnt / "a/twin", 1234, 1235)
        os.chmod(mnt / "a/twin", 0o6755)
        assert "only root" in run(["setpriv", "--bounding-set=-chown", "--inh-caps=-chown", PROTOFS, "branch", mnt / "a", mnt / "b"]).err
        st = os.stat(mnt / "b/twin")
        assert (st.st_uid, stat.S_IMODE(st.st_mode)) == (0, 0o755)


@contextlib.contextmanager
def stopped_branch(mnt, trace="/dev/null", **streams):
    """A branch of a/ to b/ that has stopped in mid-copy. It runs to its end after the block."""
    need("strace")
    with subprocess.Popen(injected("copy_file_range", "signal=STOP:when=1", mnt / "a", mnt / "b", trace=trace), **streams) as process:
        try:
            wait_for(lambda: any(re.search("unfinished-branch/.*(data|twin)", name) for pid in family(process.pid)
                                 for name in open_files(pid)), "the copy of a file")
            yield process
        finally:
            wait_for(lambda: signal_all(family(process.pid), signal.SIGCONT) or process.poll() is not None, "the branch to end")


def test_a_slow_branch_shows_progress_and_excludes_another():
    master, terminal = pty.openpty()
    with Store() as store, store.mount() as mnt, open(master, "rb", buffering=0) as screen:
        want = make_source(mnt / "a")
        with open(terminal, "wb") as stderr, stopped_branch(mnt, stderr=stderr) as first:
            refused("branch", mnt / "a", mnt / "b", says=["in progress"])
            protofs("branch", mnt, mnt / "all")
            assert os.listdir(mnt / "all") == ["a"]
            let_time_pass(0.4, "shorter work shows no bar")
        assert first.returncode == 0 and describe(mnt / "b") == want
        assert re.search(rb"branching .*% .* of 3 files", screen.read(4096))


def test_a_failover_leaves_no_partial_branch():
    with Cluster() as cluster:
        old, new = cluster.leader(), cluster.followers()[0]
        want = make_source(old / "a")
        with stopped_branch(old) as first:
            cluster.elect(new)
        assert first.returncode == 1 and "b" not in file_names(new)
        refused("branch", old / "a", old / "c", says=["follower"])
        protofs("branch", new / "a", new / "b")
        check_only(new, "a", "b")
        wait_same(cluster.members)
        assert describe(old / "b") == want


@pytest.mark.root("to run PostgreSQL as another user")
def test_the_guide_branches_a_running_postgresql():
    programs = unpacked.postgres_bin() or skip("not installed: PostgreSQL")
    script, = re.findall(r"^```sh\n(.*?)^```", read_text(f"{CHECKOUT}/docs/guide/branches.md"), re.M | re.S)
    with Store() as store, store.mount("allow_other") as mnt, contextlib.ExitStack() as stack:
        sockets = f"{store.base}/sockets"
        as_nobody = {"user": "nobody", "cwd": "/", "env": {"PATH": programs, "PGHOST": sockets, "PGDATABASE": "postgres"}}

        def ask(port, query):
            return int(run(["psql", "-XAtp", port, "-c", query], **as_nobody).out)

        run(["chmod", "755", store.base, mnt])
        run(["install", "-d", "-o", "nobody", "-m", "700", mnt / "pg", sockets])
        run(["initdb", "--no-sync", mnt / "pg"], **as_nobody)
        append(mnt / "pg/postgresql.conf", f"listen_addresses=''\nunix_socket_directories='{sockets}'\nshared_buffers=2MB\n".encode())
        for name in "pg", "pg-test":
            stack.callback(run, ["pg_ctl", "stop", "-m", "immediate", "-D", mnt / name], ok=None, **as_nobody)
        run(["pg_ctl", "start", "-t", "600", "-D", mnt / "pg", "-l", f"{sockets}/log"], **as_nobody)
        run(["pgbench", "-iq"], **as_nobody)
        stack.callback(stack.enter_context(subprocess.Popen(["pgbench", "-n", "-c2", "-R200", "-T3600"], **as_nobody)).kill)
        commits = "select count(*) from pgbench_history"
        wait_for(lambda: ask(5432, commits) > 100, "commits")

        before = ask(5432, commits)
        script = script.replace("protofs branch", f"{PROTOFS} branch").replace("-u postgres", "-u nobody")
        run(["sh", "-ec", script.replace("/usr/lib/postgresql/15/bin", programs).replace("/srv/data", mnt.path)], cwd="/")
        assert ask(5433, commits) >= before
        assert ask(5433, "select sum(abalance) from pgbench_accounts") == ask(5433, "select sum(delta) from pgbench_history")
        run(["pg_amcheck", "-p", "5433", "--install-missing", "--heapallindexed", "--table=pgbench_*"], **as_nobody)
        run(["psql", "-Xp", "5433", "-c", "truncate pgbench_history"], **as_nobody)
        wait_for(lambda: ask(5432, commits) > before, "the original to go on")


def test_a_branch_beyond_the_quota_copies_nothing():
    need("strace")
    with Store() as store, store.mount("quota=2100K") as mnt:
        make_source(mnt / "a")  # 1028K under two names
        for i in range(6):
            write(mnt / f"a/{i}", b"takes 4K")
        os.truncate(mnt / "a/0", 100 * MIB)
        said = run(injected("copy_file_range", "signal=KILL", mnt / "a", mnt / "b"), ok=1).err
        assert "which the quota does not leave" in said
        check_only(mnt, "a")
        protofs("config", "set", mnt, "quota=2104K")
        protofs("branch", mnt / "a", mnt / "b")


def test_a_branch_gives_up_as_soon_as_its_rest_no_longer_fits():
    with Store() as store, store.mount("quota=9M") as mnt:
        os.mkdir(mnt / "a")
        for i in range(4):
            write(mnt / f"a/data{i}", bytes([1]) * MIB)
        with open(f"{store.base}/calls", "wb") as calls, stopped_branch(mnt, trace="/dev/stdout", stdout=calls) as branch:
            write(mnt / "other", bytes([1]) * 2 * MIB)
        assert (branch.returncode, read(calls.name).count(b"copy_file_range(")) == (1, 1)
        check_only(mnt, "a", "other")


def test_a_branch_leaves_the_last_of_the_disk_to_other_writers():
    with Store(init=False, at="mem:") as store, store.mount("size=64M") as mnt:
        make_source(mnt / "a")
        with open(mnt / "filler", "wb") as filler:
            with pytest.raises(OSError, match="No space"):
                for i in range(64):
                    os.posix_fallocate(filler.fileno(), i * MIB, MIB)
            filler.truncate((i - 2) * MIB)
        refused("branch", mnt / "a", mnt / "b", says=["beside other writers"])
        check_only(mnt, "a", "filler")
        os.truncate(mnt / "filler", (i - 8) * MIB)
        protofs("branch", mnt / "a", mnt / "b")
