"""Change times and file handles stay distinct if the clock stands still or steps back."""
import mmap
import os
import time

from lib import MIB, Store, check, check_eq, handle_of, run, stats, write
from wall_clock import WallClock


def check_ctime_grows(watched, changes):
    for what, change in changes:
        before = os.stat(watched).st_ctime_ns
        change()
        check(os.stat(watched).st_ctime_ns > before, f"the ctime has not grown by {what}")


def check_changes(mnt):
    path, other = mnt / "d/file", mnt / "d/other"
    with open(path, "r+b") as file, open(mnt / "source", "rb") as source:
        fd = file.fileno()

        def store_in_mapping():
            with mmap.mmap(fd, 1) as mapped:
                mapped[0] = 1
                mapped.flush()

        overwrite = ("a write", lambda: os.pwrite(fd, b"x", 0))
        names = {
            "link": lambda: os.link(path, other),
            "unlink": lambda: os.unlink(path),
            "rename": lambda: os.rename(other, path),
        }
        changes = {
            "a synced write": lambda: (os.pwrite(fd, b"y", 0), os.fsync(fd)),
            "a mapped write": store_in_mapping,
            "chmod": lambda: os.chmod(fd, 0o600),
            "utime": lambda: os.utime(fd, (1, 1)),
            "setxattr": lambda: os.setxattr(fd, "user.a", b""),
            "removexattr": lambda: os.removexattr(fd, "user.a"),
            "truncate": lambda: os.truncate(fd, 1),
            "fallocate": lambda: os.posix_fallocate(fd, 0, 8192),
            "copy_file_range": lambda: os.copy_file_range(source.fileno(), fd, 8192, 0, 0),
            "a hole": lambda: run(["fallocate", "--punch-hole", "--length", "4096", path]),
        }
        for change in (changes | names).items():
            check_ctime_grows(fd, [overwrite, overwrite, change])
    check_ctime_grows(mnt / "d", [*names.items(), ("mkdir", lambda: os.mkdir(other)), ("rmdir", lambda: os.rmdir(other))])


def test_every_change_advances_the_ctime_whatever_the_clock_does():
    with Store() as store:
        clock = WallClock(f"{store.base}/clock")
        with store.mount(env=clock.env) as mnt:
            os.mkdir(mnt / "d")
            for name in "d/file", "source":
                write(mnt / name, b"x" * 8192)
            check_changes(mnt)
            clock.stop_at("2020-01-01 00:00:00")
            check_changes(mnt)
            mnt.remount()  # like a new leader whose clock is behind
            check_changes(mnt)
            check_eq(time.gmtime(os.stat(mnt / "d/file").st_mtime + 86400).tm_year, 2020, "the mtime follows the clock")


def test_a_ctime_that_is_not_queried_is_not_logged_again():
    with Store() as store:
        clock = WallClock(f"{store.base}/clock")
        clock.stop_at("2020-01-01 00:00:00")
        with store.mount("flush_interval=1h", env=clock.env) as mnt, open(mnt / "file", "wb") as file:
            def commit_size(queries):
                before = stats(mnt)["bytes_appended"]
                if queries:
                    os.fstat(file.fileno())
                os.pwrite(file.fileno(), os.urandom(4096), MIB)
                os.fsync(file)
                return stats(mnt)["bytes_appended"] - before
            unseen, seen = (min(commit_size(queries) for _ in range(5)) for queries in (False, True))
            check(unseen < seen, f"a commit has {unseen} bytes, and {seen} after a stat")


def test_the_handle_of_a_file_lost_in_a_crash_is_not_reused():
    """The inode number is reused, and here the time of the creation too."""
    with Store() as store:
        clock = WallClock(f"{store.base}/clock")
        clock.stop_at("2026-01-01 00:00:00")
        with store.mount("flush_interval=1m", env=clock.env) as mnt:
            write(mnt / "synced", b"", sync=True)
            os.mknod(mnt / "lost")
            handle = handle_of(mnt / "lost")
            mnt.kill9()
            mnt.start()
            os.mknod(mnt / "other")
            check(handle_of(mnt / "other") != handle, "another file has the handle")
