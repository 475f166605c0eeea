"""What ordinary programs do to a mount: backup tools take all of it, signals come, logs are rotated."""
import errno
import os
import pty
import subprocess
import sys
import time

import pytest

from lib import (MIB, PROTOFS, Store, append, check, check_eq, check_errno, check_in, errors_text, frame, handle_of, need,
                 new_uuid, open_handle, protofs, publish, put, random_bytes, read, read_text, run, shell, temporary_dir, wait_for,
                 write, xxh3)


def fill(mnt):
    """Something of every kind; the newest of it is not durable yet. The segments."""
    write(mnt / f"atoms/in/{new_uuid()}.json", b'{"a": 1}')
    write(mnt / "space/small", b"small", sync=True)
    publish(mnt, put(mnt, b"root"))
    append(mnt / f"space/{new_uuid()}", frame(random_bytes(3 * MIB)), sync=False)
    append(mnt / f"space/{new_uuid()}", frame(b"new"), sync=False)
    return {name: read(mnt / f"wal/{name}") for name in os.listdir(mnt / "wal") if len(name) == 36}


# How to take a whole mount {m} into the new directory {d}, and how its wal/ comes back in the directory wal/in.
BACKUPS = {
    "tar": ("tar --xattrs -C {m} -cf {d}/tar . ./space ./wal ./atoms ./roots ./.ctl",
            "tar --xattrs -xf {d}/tar --strip-components=2 ./wal"),
    "cp": ("cp -a {m} {d}/cp && cp -af {m}/space {m}/wal {m}/atoms {m}/roots {m}/.ctl {d}/cp", "cp -a {d}/cp/wal/. ."),
    "rsync": ("rsync -aX {m}/ {m}/space {m}/wal {m}/atoms {m}/roots {m}/.ctl {d}/rsync/", "rsync -aX {d}/rsync/wal/ ."),
    "zip": ("cd {m} && zip -q -r {d}/zip . space wal atoms roots .ctl", "unzip -q -j {d}/zip.zip 'wal/*'"),
    "python3": ("python3 -c 'import shutil; shutil.copytree(\"{m}/wal\", \"{d}/py/wal\", symlinks=True)'",
                "python3 -c 'import shutil; shutil.copytree(\"{d}/py/wal\", \".\", dirs_exist_ok=True)'"),
}


def test_backup_tools_take_and_return_all():
    need("rsync", "zip", "unzip")
    # Access time updates, like an unsynced auxiliary file, would make the tree's log grow while a tool reads it.
    with Store() as store, store.mount("flush_interval=10m", "noatime") as mnt, temporary_dir() as d:
        for tool, (take, give) in BACKUPS.items():
            segments = fill(mnt)
            check_eq(shell(take.format(m=mnt, d=d)).err, "", f"what {tool} complains about")
            with Store() as other, other.mount() as there:
                check_eq(shell(give.format(d=d), cwd=there / "wal/in").err, "", f"what {tool} complains about on the way back")
                for name, data in segments.items():
                    check_eq(read(there / f"wal/{name}"), data, f"a segment that came back with {tool}")
                check_eq(os.listdir(there / "wal/in"), [], f"what still waits after {tool}")
                check_eq(errors_text(there), "", f"errors after {tool}")


SIGNALLED = """if True:
    import collections, ctypes, errno, os, signal, sys, time
    libc = ctypes.CDLL(None, use_errno=True)  # Python's own functions try again
    space, atoms = sys.argv[1:]
    failed, calls = collections.Counter(), 0

    def call(name, *args):
        global calls
        calls += 1
        result = getattr(libc, name)(*args)
        if result < 0:
            failed[name, errno.errorcode[ctypes.get_errno()]] += 1
        return result

    signal.signal(signal.SIGALRM, lambda *_: None)
    signal.setitimer(signal.ITIMER_REAL, 0.0003, 0.0003)
    data = ctypes.create_string_buffer(70000)
    until = time.monotonic() + 3
    while time.monotonic() < until:
        for path in (f"{space}/segment", f"{space}/small", f"{atoms}/{calls}"):
            path = path.replace("segment", "7d444840-9dc0-41d1-b245-5ffdce74fad2").encode()
            fd = call("open", path, os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o600)
            call("write", fd, data, 2000)
            call("fsync", fd)
            call("pread", fd, data, 70000, ctypes.c_long(0))
            call("close", fd)
            call("access", path, 0)
    signal.setitimer(signal.ITIMER_REAL, 0)
    print(calls, dict(failed))
"""


@pytest.mark.short
def test_a_signal_that_is_handled_interrupts_no_call():
    """A timer, a profiler, Go's runtime: SQLite takes EINTR from fsync for a failure of the disk."""
    with Store() as store, store.mount() as mnt:
        calls, failed = run([sys.executable, "-c", SIGNALLED, mnt / "space", mnt / "atoms/in"]).out.split(" ", 1)
        check_eq(failed.strip(), "{}", f"what failed of {calls} calls")


@pytest.mark.short
def test_a_log_may_be_renamed():
    """logrotate renames it, and removes it later: the next line begins a new one."""
    with Store() as store:
        os.mkdir(f"{store.base}/mnt")
        protofs("mount", store, "mnt", "--log=log", cwd=store.base)
        try:
            for turn in range(3):
                check_errno(errno.EINVAL, "a bad root", os.symlink, f"turn{turn}", f"{store.base}/mnt/roots/x")
                check_in(f"turn{turn}", read_text(f"{store.base}/log"), "the log")
                check_eq(len(read_text(f"{store.base}/log").splitlines()), 1 if turn else 2, "lines since the rotation or the start")
                os.rename(f"{store.base}/log", f"{store.base}/log.{turn}")
        finally:
            protofs("umount", f"{store.base}/mnt")


@pytest.mark.short
def test_a_mount_says_what_it_hides():
    """Programs that ran while nothing was mounted have written into the bare directory."""
    with Store() as store:
        mnt, log = f"{store.base}/mnt", f"{store.base}/log"
        os.mkdir(mnt)
        check_eq(protofs("mount", store, mnt, "--log", log).err, "", "what is said of an empty directory")
        protofs("umount", mnt)
        for name in ("d", "b", "a\n", "c"):
            write(f"{mnt}/{name}", b"written while nothing was mounted")
        said = protofs("mount", store, mnt, "--log", log, "-q").err
        for text in (said, read_text(log)):
            check_in("hides its contents: 4 files ('a?', 'b', 'c', ...)", text, "the warning")
        protofs("umount", mnt)
        check_eq(len(os.listdir(mnt)), 4, "files that are there again")


@pytest.mark.short
def test_a_terminal_gets_a_hint_where_files_go():
    with Store() as store:
        mnt = f"{store.base}/mnt"
        os.mkdir(mnt)
        ours, theirs = pty.openpty()
        try:
            done = subprocess.run([PROTOFS, "mount", store, mnt], stderr=theirs, timeout=60, check=False)
            check_eq(done.returncode, 0, "exit code")
            said = os.read(ours, 4096).decode()
            check_in(f"Keep files in '{mnt}'", said, "where files can be written")
            check_in(f"{mnt}/.protofs/space", said, "where ProtoBase works")
            protofs("umount", mnt)
            check_eq(protofs("mount", store, mnt).err, "", "what is said without a terminal")
        finally:
            protofs("umount", mnt)
            os.close(ours)
            os.close(theirs)


def test_a_directorys_time_tells_of_what_is_new():
    with Store() as store, store.mount("flush_interval=10m") as mnt:
        pointer = put(mnt, b"x")
        publish(mnt, pointer)

        def enter():
            segment, data = new_uuid(), frame(b"copy")
            write(mnt / f"wal/in/{segment}.sum", b"%011d %07d %s\n" % (0, len(data), xxh3(data).encode()))
            write(mnt / f"wal/in/{segment}", data)

        for change, directories in (
                (lambda: append(mnt / f"space/{new_uuid()}", frame(b"x")), ("space", "wal", "atoms")),
                (lambda: put(mnt, b"y"), (f"atoms/{pointer.segment}", "atoms/in")),
                (lambda: write(mnt / "space/small", b"x"), ("space",)),
                (lambda: write(mnt / "atoms/in/y", b"x"), ("atoms/in",)),
                (lambda: os.unlink(mnt / "atoms/in/y"), ("atoms/in",)),
                (enter, ("wal/in", "wal", "atoms", "space")),
                (lambda: publish(mnt, pointer), ("roots", "roots/by-time")),
                (lambda: os.symlink("1", mnt / "roots/next"), ("roots",)),
                (lambda: protofs("prune", mnt, "--keep-roots", "1", "--yes"), ("roots", "roots/by-time"))):
            begun = time.time_ns()
            change()
            done = time.time_ns()
            for directory in directories:
                wait_for(lambda d=directory, t=begun: os.stat(mnt / d).st_mtime_ns >= t, f"a newer time of {directory}", 60)
                check(os.stat(mnt / directory).st_mtime_ns <= done, f"the time of {directory} is that of the question")


def test_files_may_be_older_than_1970():
    old = -300_000_000 * 10**9 + 123_456_789
    with Store() as store, store.mount() as mnt, temporary_dir() as tmp:
        write(f"{tmp}/scan", b"x")
        os.utime(f"{tmp}/scan", ns=(old, old))
        for directory in ("space", "atoms/in"):
            run(["cp", "-p", f"{tmp}/scan", mnt / directory])
            os.utime(mnt / f"{directory}/scan", ns=(old, old), follow_symlinks=False)
            check_eq(os.lstat(mnt / f"{directory}/scan").st_mtime_ns, old, f"the time of a file in {directory}")
        mnt.remount()
        check_eq(os.stat(mnt / "space/scan").st_mtime_ns, old, "the time after a remount")


def test_df_shows_the_disk_below():
    def agrees(field):
        """Other suites fill and free the same disk between the two calls."""
        here, there = (getattr(s, field) * s.f_frsize for s in map(os.statvfs, (mnt, store)))
        return abs(here - there) < max(there // 20, 64 * MIB)

    with Store() as store:
        for options in ((), ("ro",)):
            with store.mount(*options) as mnt:
                for field in ("f_blocks", "f_bfree", "f_bavail"):
                    wait_for(lambda: agrees(field), f"the {field} of the disk, with {options}")


@pytest.mark.root("to open a file by its handle")
def test_file_handles_outlive_the_daemon():
    with Store() as store, store.mount() as mnt:
        pointer = put(mnt, b"an atom")
        publish(mnt, pointer)
        segment = new_uuid()
        append(mnt / f"space/{segment}", frame(b"x"))
        write(mnt / "space/small", b"x", sync=True)
        os.makedirs(mnt / "a/deep/directory")
        write(mnt / "a/deep/file", b"y")
        names = ("a/deep/directory", "a/deep/file", f"atoms/{pointer}",
                 f"atoms/{pointer}.frame", f"atoms/{pointer.segment}", f"wal/{segment}", f"wal/{segment}.sum",
                 f"space/{segment}", "space/small", "roots/1", "roots/by-time", "wal/in", "atoms", "space")
        handles = {name: handle_of(mnt / name) for name in names}
        mnt.remount()
        write(mnt / "space/other", b"must not be taken for it", sync=True)
        for name, handle in handles.items():
            fd = open_handle(mnt, handle)
            check(os.path.samestat(os.fstat(fd), os.stat(mnt / name)), f"another file has the handle of {name}")
            if not os.path.isdir(mnt / name):
                check_eq(os.read(fd, 1 << 20), read(mnt / name), f"{name} by its handle")
            os.close(fd)
