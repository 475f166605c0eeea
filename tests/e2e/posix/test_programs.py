"""What ordinary programs do to a mount: backup tools take all of it, signals come, logs are rotated."""
import os
import time

import pytest

from lib import (MIB, Store, append, check, check_eq, errors_text, frame, handle_of, let_time_pass, need, new_uuid, open_handle,
                 protofs, publish, put, random_bytes, read, run, shell, temporary_dir, wait_for, write)


def fill(mnt):
    """Something of every kind; the newest of it is not durable yet. The segments."""
    write(mnt / f"atoms/in/{new_uuid()}.json", b'{"a": 1}')
    write(mnt / "space/small", b"small", sync=True)
    publish(mnt, put(mnt, b"root"))
    append(mnt / f"space/{new_uuid()}", frame(random_bytes(3 * MIB)), sync=False)
    append(mnt / f"space/{new_uuid()}", frame(b"new"), sync=False)
    return {name: read(mnt / f"wal/{name}") for name in os.listdir(mnt / "wal") if len(name) == 36}


# How to take all views of a mount, which are in {m}, to the new directory {d}/copy.
BACKUPS = {
    "tar": "tar --xattrs -C {m} -cf {d}/tar space wal atoms roots .ctl && tar --xattrs -C {d}/copy -xf {d}/tar",
    "cp": "cp -a {m}/space {m}/wal {m}/atoms {m}/roots {m}/.ctl {d}/copy",
    "rsync": "rsync -aX {m}/space {m}/wal {m}/atoms {m}/roots {m}/.ctl {d}/copy/",
    "zip": "cd {m} && zip -q -r {d}/zip space wal atoms roots .ctl && unzip -q {d}/zip.zip 'wal/*' -d {d}/copy",
    "python3": "python3 -c 'import shutil; shutil.copytree(\"{m}/wal\", \"{d}/copy/wal\", symlinks=True)'",
}


def test_backup_tools_take_and_return_all():
    need("rsync", "zip", "unzip")
    # Access time updates, like an unsynced auxiliary file, would make the tree's log grow while a tool reads it.
    with Store() as store, store.mount("flush_interval=10m", "noatime") as mnt:
        for tool, take in BACKUPS.items():
            segments = fill(mnt)
            with Store(init=False) as other:
                os.mkdir(f"{other.base}/copy")
                check_eq(shell(take.format(m=mnt / ".protofs", d=other.base)).err, "", f"what {tool} complains about")
                protofs("restore", f"{other.base}/copy/wal", other)
                with other.mount() as there:
                    for name, data in segments.items():
                        check_eq(read(there / f"wal/{name}"), data, f"a segment that came back with {tool}")
                    check_eq(errors_text(there), "", f"errors after {tool}")


def test_a_directorys_time_tells_of_what_is_new():
    with Store() as store, store.mount("flush_interval=10m") as mnt:
        pointer = put(mnt, b"x")
        publish(mnt, pointer)

        for change, directories in (
                (lambda: append(mnt / f"space/{new_uuid()}", frame(b"x")), ("space", "wal", "atoms")),
                (lambda: put(mnt, b"y"), (f"atoms/{pointer.segment}",)),
                (lambda: write(mnt / "space/small", b"x"), ("space",)),
                (lambda: write(mnt / "atoms/in/y", b"x"), ("atoms/in",)),
                (lambda: os.unlink(mnt / "atoms/by-name/y"), ("atoms/in",)),
                (lambda: publish(mnt, pointer), ("roots", "roots/by-time")),
                (lambda: os.symlink("1", mnt / "roots/next"), ("roots",)),
                (lambda: protofs("prune", mnt, "--keep-roots", "1", "--yes"), ("roots", "roots/by-time"))):
            begun = time.time_ns()
            let_time_pass(0.011, "stored names have the times of the coarse clock")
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
                 f"space/{segment}", "space/small", "roots/1", "roots/by-time", ".protofs/atoms", "space")
        handles = {name: handle_of(mnt / name) for name in names}
        mnt.remount()
        write(mnt / "space/other", b"must not be taken for it", sync=True)
        for name, handle in handles.items():
            fd = open_handle(mnt, handle)
            check(os.path.samestat(os.fstat(fd), os.stat(mnt / name)), f"another file has the handle of {name}")
            if not os.path.isdir(mnt / name):
                check_eq(os.read(fd, 1 << 20), read(mnt / name), f"{name} by its handle")
            os.close(fd)
