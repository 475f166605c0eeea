"""A disk that dies on demand: a loop device over failfs (failfs.c), with ext4 on it.

Reads, writes and flushes fail with EIO below the block layer, so that io_uring, threads and buffered commits all see it as they
would on a dying disk.
"""
import atexit
import contextlib
import errno
import mmap
import os
import signal
import struct
import subprocess
import tempfile

from lib import (HERE, MIB, PATIENCE, check, die_with_parent, is_mounted, need, need_root, pause, run, shell, temporary_dir,
                 wait_for)

READ, WRITE, FLUSH = range(3)
OPERATIONS = ("read", "write", "flush")
WORDS_SIZE, POWER, POWER_SEED = 56, 12, 13
POWER_ON, POWER_CUT, POWER_OFF = 1, 2, 3


def as_root():
    need_root("for loop devices and tmpfs")
    need("losetup", "mkfs.ext4")


def failfs_binary():
    built = os.environ.get("FAILFS")
    if built:
        return built
    need("cc", "pkg-config")
    path = os.path.join(tempfile.gettempdir(), f"failfs-{os.getpid()}")
    if not os.path.exists(path):
        shell(f"cc -std=c23 -D_GNU_SOURCE -O1 $(pkg-config --cflags fuse3) {HERE}/failfs.c -o {path} "
              "$(pkg-config --libs fuse3)")
        atexit.register(os.unlink, path)
    return path


class FailingDisk:
    """A mounted ext4 without a journal, on a disk that fails on demand. `path` is where it is mounted.

    With LOSES_POWER it has a journal, and its power can be cut.
    """

    def __init__(self, size=192 * MIB, loses_power=False):
        self.loses_power = loses_power
        as_root()
        self.size = size

    def __enter__(self):
        self.stack = contextlib.ExitStack()
        try:
            self._open()
        except BaseException:
            self.stack.close()
            raise
        return self

    def _open(self):
        base = self.stack.enter_context(temporary_dir())
        backing, control, fuse, self.path = (f"{base}/{n}" for n in ("backing", "control", "fuse", "disk"))
        os.mkdir(fuse)
        os.mkdir(self.path)
        with open(backing, "wb") as file:
            file.truncate(self.size)
        with open(control, "wb") as file:
            file.write(bytes(WORDS_SIZE))
        # Without a journal, an EIO reaches only the caller that caused it, and the filesystem stays usable afterwards.
        run(["mkfs.ext4", "-q", "-F", "-O", "has_journal" if self.loses_power else "^has_journal",
             "-E", "lazy_itable_init=0", backing])
        with open(control, "r+b") as file:
            self.words = mmap.mmap(file.fileno(), WORDS_SIZE)
        self.word(POWER, POWER_ON if self.loses_power else 0)
        process = subprocess.Popen([failfs_binary(), backing, control, fuse], preexec_fn=die_with_parent)
        self.stack.callback(self._end, process, fuse)
        self.pid = process.pid
        wait_for(lambda: is_mounted(fuse) or process.poll() is not None, "failfs to be mounted")
        check(process.poll() is None, "failfs ended at once")
        self.loop = run(["losetup", "--find", "--show", f"{fuse}/image"]).out.strip()
        self.stack.callback(lambda: run(["losetup", "-d", self.loop], ok=None))
        run(["mount", "-o", "errors=continue", self.loop, self.path])
        self.stack.callback(lambda: run(["umount", "-l", self.path], ok=None))
        self.stack.callback(self.heal)

    @staticmethod
    def _end(process, fuse):
        run(["fusermount3", "-uz", fuse], ok=None)
        try:
            process.wait(PATIENCE)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()

    def __exit__(self, *_):
        self.stack.close()

    def word(self, index, value=None):
        if value is not None:
            struct.pack_into("<i", self.words, index * 4, value)
        return struct.unpack_from("<i", self.words, index * 4)[0]

    def fail(self, operation, skip=0, times=0, error=errno.EIO):
        self.word(3 + operation, skip)
        self.word(9 + operation, times)
        self.word(operation, error)

    @contextlib.contextmanager
    def hanging(self):
        """Meanwhile the disk answers nothing."""
        pause(self.pid)
        try:
            yield
        finally:
            os.kill(self.pid, signal.SIGCONT)

    def cut_power(self, seed):
        """SEED decides which unflushed sectors survive. From now on every request fails."""
        self.word(POWER_SEED, seed)
        self.word(POWER, POWER_CUT)
        with contextlib.suppress(OSError), open(self.loop, "rb") as device:
            os.fsync(device.fileno())  # an idle disk notices it so
        wait_for(lambda: self.word(POWER) == POWER_OFF, "the power is off")

    def boot(self):
        """Call after the power cut, once no process uses the disk. Drops all that the kernel has cached of it."""
        wait_for(lambda: run(["umount", self.path], ok=None).code == 0, "the disk is unmounted")
        run(["blockdev", "--flushbufs", self.loop])
        self.word(POWER, POWER_ON)
        run(["mount", self.loop, self.path])

    def heal(self):
        for operation in (READ, WRITE, FLUSH):
            self.word(operation, 0)

    def count(self, operation):
        return self.word(6 + operation)


def forget_pages(store):
    """Drops the kernel's cached pages of the store's files, so that reads reach the disk."""
    for folder, _, names in os.walk(store.dir):
        for name in names:
            fd = os.open(os.path.join(folder, name), os.O_RDONLY)
            os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
            os.close(fd)
