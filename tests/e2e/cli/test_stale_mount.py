"""Daemons in the background, signals, dead mounts, and processes that are stuck when a daemon dies."""
import contextlib
import errno
import fcntl
import os
import signal
import subprocess
import sys
import threading
import time

import pytest

from lib import (PATIENCE, PROTOFS, STRACE, Pointer, Store, append, at_best, check, check_eq, check_errno, check_in, children_of,
                 close_dead, daemon_pid, detach, exe_of, frame, has_ended, is_mounted, let_time_pass, mounted_below, need,
                 new_uuid, pause, preloading, protofs, publish, put, read, run, wait_blocked, wait_for, waits_for_daemon,
                 watcher_pid, write)

CONNECTIONS = "/sys/fs/fuse/connections"


def start_background(store, mountpoint, *options, ok=0):
    args = ["mount", store, mountpoint] + (["-o", ",".join(options)] if options else [])
    return protofs(*args, ok=ok)


def end(mountpoint):
    pid = daemon_pid(mountpoint)
    if pid:
        os.kill(pid, signal.SIGTERM)
        wait_for(lambda: not os.path.exists(f"/proc/{pid}") or exe_of(pid) is None, "the daemon to end")
    detach(mountpoint)


@pytest.mark.short
def test_in_the_background():
    with Store() as store:
        mountpoint = f"{store.base}/m"
        os.mkdir(mountpoint)
        try:
            start_background(store, mountpoint)
            # When the command returns it is mounted.
            check(is_mounted(mountpoint), "not mounted when `protofs mount` has returned")
            pid = daemon_pid(mountpoint)
            check(pid, "no daemon")
            watcher = watcher_pid(mountpoint)
            check_eq(os.readlink(f"/proc/{pid}/cwd"), "/", "the daemon's working directory")
            for fd in (0, 1, 2):
                check_eq(os.readlink(f"/proc/{pid}/fd/{fd}"), "/dev/null", f"descriptor {fd} of the daemon")
            name = new_uuid()
            append(f"{mountpoint}/.protofs/space/{name}", frame(b"x"), sync=False)
            protofs("umount", mountpoint)
            check(not is_mounted(mountpoint), "mounted after umount")
            check(not os.path.exists(f"/proc/{watcher}"), "the daemon has not reaped its watcher")
            # When umount returns the store is free and everything is committed.
            check_eq(protofs("ls", store, "segments").out.count(name), 1, "the segment after umount")
            store.fsck("--deep")
        finally:
            end(mountpoint)


@pytest.mark.short
def test_errors_of_a_start_in_the_background_are_seen():
    with Store() as store:
        mountpoint = f"{store.base}/m"
        os.mkdir(mountpoint)
        with store.mount():
            done = start_background(store, mountpoint, ok=1)
            check_in(store.dir, done.err, "the message")
            check(not is_mounted(mountpoint), "it is mounted")


@pytest.mark.short
def test_a_mount_that_is_interrupted_does_not_come_later():
    with Store() as store:
        mountpoint = f"{store.base}/m"
        os.mkdir(mountpoint)
        lock = os.open(store / "lock", os.O_RDWR)
        fcntl.flock(lock, fcntl.LOCK_EX)  # as a daemon that is about to end: the next one waits for it
        command = subprocess.Popen([PROTOFS, "mount", store.dir, mountpoint])
        try:
            (daemon,) = wait_for(lambda: children_of(command.pid), "the daemon")
            command.send_signal(signal.SIGINT)
            command.wait()
            os.close(lock)
            wait_for(lambda: has_ended(daemon), "the daemon to end")
            check(not is_mounted(mountpoint), "it is mounted")
            store.fsck()
        finally:
            end(mountpoint)


def test_signals_commit_and_unmount():
    for number in (signal.SIGTERM, signal.SIGINT):
        with Store() as store, store.mount() as mnt:
            name = new_uuid()
            data = b""
            fd = os.open(mnt / f"space/{name}", os.O_RDWR | os.O_CREAT | os.O_APPEND)
            for _ in range(50):
                os.write(fd, frame(b"x" * 1000))
                data += frame(b"x" * 1000)
            os.close(fd)
            write(mnt / "space/small", b"small")
            mnt.terminate(number)
            mnt.start()
            check_eq(read(mnt / f"space/{name}"), data, f"the segment after {number}")
            check_eq(read(mnt / "space/small"), b"small", f"the auxiliary file after {number}")
            mnt.umount()
            store.fsck("--deep")


@pytest.mark.short
def test_a_signal_with_files_open():
    """Open files do not keep the daemon alive: pending requests are finished and committed."""
    with Store() as store, store.mount() as mnt:
        name = new_uuid()
        fd = os.open(mnt / f"space/{name}", os.O_RDWR | os.O_CREAT | os.O_APPEND)
        os.write(fd, frame(b"x"))
        os.kill(mnt.pid, signal.SIGTERM)
        try:
            mnt.daemon.process.wait(PATIENCE)
        except subprocess.TimeoutExpired:
            os.close(fd)
            fd = None
            mnt.daemon.wait(PATIENCE)
        finally:
            if fd is not None:
                with contextlib.suppress(OSError):
                    os.close(fd)
        mnt.ended()
        mnt.clean()
        mnt.start()
        check_eq(read(mnt / f"space/{name}"), frame(b"x"), "the segment")


def test_a_dead_mount_is_cleaned_by_the_next():
    with Store() as store, store.mount() as mnt:
        pointer = put(mnt, b"before")
        mnt.kill9(clean=False)
        check(is_mounted(mnt.path), "the mount of a dead daemon is gone by itself")
        check_errno((errno.ENOTCONN, errno.ECONNABORTED), "a stale mount", os.listdir, mnt.path)
        done = start_background(store, mnt.path)
        try:
            check_eq(read(mnt / f"atoms/{pointer}"), b"before", "the atom in the new mount")
            check_eq(len(mounted_below(mnt.path)), 1, "mounts at that mount point")
            print(f"      it said: {done.err.strip() or 'nothing'}")
        finally:
            end(mnt.path)
        check(not is_mounted(mnt.path), "still mounted")


def test_a_dead_mount_of_another_store_or_with_users():
    with Store() as store, store.mount() as mnt:
        path = mnt / f"space/{new_uuid()}"
        fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND)
        os.write(fd, frame(b"x"))
        os.fsync(fd)
        mnt.kill9(clean=False)
        # This process still has a file of the dead mount open.
        start_background(store, mnt.path)
        try:
            check_errno((errno.ENOTCONN, errno.ECONNABORTED), "a write to the dead mount's file", os.write, fd, b"x")
            close_dead(fd)
            check_eq(read(path), frame(b"x"), "the segment in the new mount")
        finally:
            end(mnt.path)


def test_umount_of_a_dead_mount():
    with Store() as store, store.mount() as mnt:
        put(mnt, b"x")
        mnt.kill9(clean=False)
        protofs("umount", mnt.path)
        check(not is_mounted(mnt.path), "a dead mount is still there after umount")


@pytest.mark.root("to abort a connection")
@pytest.mark.parametrize("remedy, fusectl", [("umount", False), ("umount", True), ("mount", False), ("restart", False)])
def test_a_daemon_that_is_killed_in_its_own_writeback_is_cleared(remedy, fusectl):
    """The thread that waits for the writeback cannot end, so the kernel does not abort the connection by itself."""
    dirty = "import mmap, os\nm = mmap.mmap(os.open('file', os.O_RDWR), 0)\nm[0] = 1\nos.mkdir('snap/one')"
    with Store() as store, contextlib.ExitStack() as cleanup:
        path, env = f"{store.base}/m", os.environ | {"LATE_REPLY": store.base}
        os.mkdir(path)
        run(["mount", "-t", "fusectl" if fusectl else "tmpfs", "none", CONNECTIONS])
        cleanup.callback(run, ["umount", CONNECTIONS])
        protofs("mount", store, path, *(["-o", "restart"] if remedy == "restart" else []), env=env | preloading("late_reply"))
        cleanup.callback(end, path)
        cleanup.callback(run, ["umount", "-fci", path], ok=None)
        write(f"{path}/file", b"synced", sync=True)
        daemon = int(read(store / "lock").split()[0])
        write(f"{store.base}/write", b"")
        program = subprocess.Popen([sys.executable, "-c", dirty], cwd=path, stderr=subprocess.DEVNULL)
        wait_for(lambda: not os.path.exists(f"{store.base}/write"), "the writeback")
        if remedy != "restart":
            os.kill(watcher_pid(path), signal.SIGKILL)
        os.kill(daemon, signal.SIGKILL)

        if remedy == "umount":
            protofs("umount", f"{path}/", timeout=PATIENCE)
            check(not is_mounted(path), "it is still mounted")
        if remedy != "restart":
            protofs("mount", store, f"{path}/", timeout=PATIENCE)
        program.wait(PATIENCE)
        wait_for(lambda: run(["cat", f"{path}/file"], ok=None).out.endswith("ynced"), "the file in a new mount")
        protofs("umount", path)


def test_umount_of_a_busy_mount_says_so():
    with Store() as store, store.mount() as mnt:
        write(mnt / "space/small", b"x")
        fd = os.open(mnt / "space/small", os.O_RDONLY)
        done = protofs("umount", mnt.path, ok=1)
        check_in("busy", done.err.lower(), "the message")
        check(is_mounted(mnt.path), "a busy mount is gone")
        os.close(fd)


def test_a_daemon_that_was_unmounted_lazily_leaves_the_next_mount_alone():
    with Store() as store, Store() as other:
        mountpoint = f"{store.base}/m"
        os.mkdir(mountpoint)
        start_background(store, mountpoint)
        first = daemon_pid(mountpoint)
        fd = os.open(f"{mountpoint}/.protofs/space", os.O_RDONLY)
        try:
            protofs("umount", mountpoint, "--lazy", "--wait", "0")
            start_background(other, mountpoint)
            os.kill(first, signal.SIGTERM)
            wait_for(lambda: exe_of(first) is None, "the first daemon to end")
            check(is_mounted(mountpoint), "it has taken the other store's mount with it")
            put(mountpoint, b"into the other store")
            store.fsck()
        finally:
            close_dead(fd)
            end(mountpoint)


def test_umount_does_not_wait_for_the_next_holder():
    with Store() as store, store.mount() as mnt:
        put(mnt, b"x")
        lock = os.open(store / "lock", os.O_RDWR)

        def take_it():
            fcntl.flock(lock, fcntl.LOCK_EX)  # acquired as soon as the daemon releases it
            os.ftruncate(lock, 0)
            os.pwrite(lock, b"%d\n" % os.getpid(), 0)

        thread = threading.Thread(target=take_it, daemon=True)
        thread.start()
        try:
            protofs("umount", mnt.path, "--wait", f"{int(PATIENCE)}s")
        finally:
            thread.join(PATIENCE)
            os.close(lock)


def test_umount_flush_is_refused():
    with Store() as store, store.mount() as mnt:
        done = protofs("umount", mnt.path, "--flush", ok=2)
        check_in("bucket", done.err.lower(), "the message names what is missing")
        check(is_mounted(mnt.path), "unmounted nevertheless")


def test_a_stopped_daemon_does_not_hold_its_callers_for_ever():
    """SIGKILL ends a process whose request the stopped daemon has not read."""
    with Store() as store, store.mount() as mnt:
        path = mnt / f"space/{new_uuid()}"
        append(path, frame(b"x"))
        pause(mnt.pid)
        try:
            child = os.fork()
            if child == 0:
                with contextlib.suppress(OSError):
                    read(path)
                os._exit(0)
            wait_for(lambda: waits_for_daemon(child), "a parked process", 60)
            os.kill(child, signal.SIGKILL)
            wait_for(lambda: os.waitpid(child, os.WNOHANG)[0] == child, "a parked process to die", 60)
        finally:
            os.kill(mnt.pid, signal.SIGCONT)
        append(path, frame(b"y"))  # the daemon serves on


def test_kill9_while_parked_in_fsync():
    """On a slow disk, a process killed in fsync dies at once, and the commit continues."""
    need("strace")
    with Store() as store:
        # Every fdatasync of the daemon takes a second more.
        wrapper = (*STRACE, "-f", "-o", "/dev/null", "-e", "trace=fdatasync,fsync", "-e",
                   "inject=fdatasync,fsync:delay_enter=1000000")
        with store.mount(env={"PROTOFS_DISK_PATH": "threads"}, wrapper=wrapper) as mnt:
            name = ""

            def die():
                nonlocal name
                name = new_uuid()
                child = os.fork()
                if child == 0:
                    with contextlib.suppress(OSError):
                        append(mnt / f"space/{name}", frame(b"parked"))
                    os._exit(0)
                wait_for(lambda: os.path.exists(mnt / f"space/{name}") and os.stat(mnt / f"space/{name}").st_size,
                         "the bytes")
                wait_for(lambda: waits_for_daemon(child) or has_ended(child), "a process in fsync", interval=0.001)
                start = time.monotonic()
                os.kill(child, signal.SIGKILL)
                killed = os.WIFSIGNALED(os.waitpid(child, 0)[1])  # or this process has missed the fsync
                took = time.monotonic() - start if killed else PATIENCE
                check_eq(read(mnt / f"space/{name}"), frame(b"parked"), "its bytes")
                return took

            took = at_best(0.5, "the death of a process parked in fsync", die)
            # Interrupted by a signal, fsync answers EINTR.
            child = os.fork()
            if child == 0:
                signal.signal(signal.SIGALRM, lambda *_: os._exit(7))
                signal.siginterrupt(signal.SIGALRM, True)
                fd = os.open(mnt / f"space/{name}", os.O_RDWR | os.O_APPEND)
                os.write(fd, frame(b"second"))
                signal.setitimer(signal.ITIMER_REAL, 0.3)
                os.fsync(fd)
                os._exit(0)
            start = time.monotonic()
            code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
            print(f"      killed after {took * 1000:.0f} ms; interrupted one ended with {code} "
                  f"after {time.monotonic() - start:.1f} s")
            mnt.daemon_args = {}
            os.kill(mnt.pid, signal.SIGKILL)
            mnt.daemon.wait()
            mnt.clean()
            mnt.ended()
            mnt.start()
            check_eq(read(mnt / f"space/{name}")[:15], frame(b"parked"), "its bytes after a restart")


def test_a_signal_while_a_kernel_notification_is_pending():
    """If the caller of an unlink was killed, the daemon notifies the kernel later, which needs the directory's lock. The process
    that holds the lock must not wait for a daemon that has stopped receiving requests."""
    need("strace")
    with Store() as store:
        wrapper = (*STRACE, "-f", "-o", "/dev/null", "-e", "trace=fdatasync,fsync", "-e",
                   "inject=fdatasync,fsync:delay_enter=400000")
        with store.mount(env={"PROTOFS_DISK_PATH": "threads"}, wrapper=wrapper) as mnt:
            path = mnt / f"space/{new_uuid()}"
            append(path, frame(b"x"))

            def child(delay, job, *args):
                pid = os.fork()
                if pid == 0:
                    let_time_pass(delay, "the call lands within the delay that strace injects")
                    with contextlib.suppress(OSError):
                        job(*args)
                    os._exit(0)
                return pid

            remover = child(0, os.unlink, path)
            wait_blocked(mnt, remover, mnt.daemon.process.pid)  # strace sleeps too, so it is delaying the flush
            os.kill(remover, signal.SIGKILL)
            os.waitpid(remover, 0)
            holder = child(0.1, os.mknod, mnt / "space/new")
            mnt.terminate()
            os.waitpid(holder, 0)


def test_many_starts_and_stops():
    with Store() as store, store.mount() as mnt:
        pointers = []
        for n in range(15):
            pointers.append(put(mnt, b"%d" % n))
            publish(mnt, pointers[-1])
            if n % 3 == 2:
                mnt.kill9()
                mnt.start()
            else:
                mnt.remount()
        for n, pointer in enumerate(pointers):
            check_eq(read(mnt / f"atoms/{pointer}"), b"%d" % n, f"atom {n}")
            check_eq(Pointer.of_json(read(mnt / f"roots/{n + 1}")), pointer, f"roots/{n + 1}")
