"""Worker processes that execute the operations of a history as system calls, and record results and times."""
import ctypes
import errno
import fcntl
import json
import mmap
import os
import signal
import time

from model.ops import HIDDEN, UUIDS, real
from model.state import pointer_of

# The errors of a call whose daemon has been killed.
GONE = (errno.ENOTCONN, errno.ECONNABORTED, errno.ENODEV, errno.EINTR)
ACCESS = {"r": os.O_RDONLY, "w": os.O_WRONLY, "b": os.O_RDWR}
MORE = {"c": os.O_CREAT, "x": os.O_EXCL, "t": os.O_TRUNC, "a": os.O_APPEND, "s": os.O_SYNC, "d": os.O_DSYNC, "o": os.O_DIRECT}
RENAME_NOREPLACE, RENAME_EXCHANGE = 1, 2
AT_FDCWD = -100

libc = ctypes.CDLL(None, use_errno=True)


def rename_with(old, new, flags):
    if libc.renameat2(AT_FDCWD, os.fsencode(old), AT_FDCWD, os.fsencode(new), flags) != 0:
        raise OSError(ctypes.get_errno(), "renameat2")


def read_all(path):
    fd = os.open(path, os.O_RDONLY)
    try:
        pieces = []
        while piece := os.read(fd, 1 << 20):
            pieces.append(piece)
        return b"".join(pieces)
    finally:
        os.close(fd)


def write_new(path, data, sync):
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o644)
    try:
        os.write(fd, data)
        if sync:
            os.fsync(fd)
    finally:
        os.close(fd)


def sums_fit(text, data, hash_of):
    """Verifies the lines of a .sum. A line may cover bytes that were appended after DATA was read."""
    at = 0
    for line in text.decode().splitlines():
        offset, length, value = line.split()
        piece = data[int(offset):int(offset) + int(length)]
        if int(offset) != at or (len(piece) == int(length) and hash_of(piece) != value):
            return False
        at += int(length)
    return at >= len(data) - (1 << 20)


class Worker:
    def __init__(self, me, mnt, hash_of):
        self.me = me
        self.mnt = mnt
        self.hash_of = hash_of
        self.slots = {}
        self.lock_fd = None
        self.made = 0

    def path(self, name):
        return f"{self.mnt}/.protofs/space/{real(name)}"

    def close_all(self):
        for fd in [*self.slots.values(), self.lock_fd]:
            if fd is not None:
                try:
                    os.close(fd)
                except OSError:
                    pass
        self.slots, self.lock_fd = {}, None

    def do(self, kind, args):
        return getattr(self, "do_" + kind.replace(" ", "_"))(*args)

    # ---- On a slot: nothing if it is empty ----

    def do_open(self, slot, name, flags, mode):
        self.do_close(slot)
        how = ACCESS[flags[0]]
        for letter in flags[1:]:
            how |= MORE[letter]
        self.slots[slot] = os.open(self.path(name), how, mode)

    def do_close(self, slot):
        fd = self.slots.pop(slot, None)
        if fd is not None:
            os.close(fd)

    def do_write(self, slot, data):
        return os.write(self.slots[slot], data) if slot in self.slots else 0

    def do_pwrite(self, slot, at, data):
        if slot not in self.slots:
            return 0
        fd = self.slots[slot]
        return os.pwrite(fd, data, os.fstat(fd).st_size if at < 0 else at)

    def do_mmap(self, slot, at, data):
        fd = self.slots.get(slot)
        if fd is None:
            return 0
        size = os.fstat(fd).st_size
        data = data[:max(0, size - at)]
        if data:
            with mmap.mmap(fd, size, mmap.MAP_SHARED, mmap.PROT_READ | mmap.PROT_WRITE) as mapping:
                mapping[at:at + len(data)] = data
                mapping.flush()
        return len(data)

    def do_read(self, slot, size):
        return os.read(self.slots[slot], size) if slot in self.slots else b""

    def do_pread(self, slot, at, size):
        return os.pread(self.slots[slot], size, at) if slot in self.slots else b""

    def do_fsync(self, slot):
        if slot in self.slots:
            os.fsync(self.slots[slot])

    def do_fdatasync(self, slot):
        if slot in self.slots:
            os.fdatasync(self.slots[slot])

    def do_ftruncate(self, slot, size):
        if slot in self.slots:
            os.ftruncate(self.slots[slot], size)

    @staticmethod
    def facts(st, name=None):
        # Times of segments are those of their appends.
        return st.st_size, st.st_nlink, st.st_mode & 0o7777, None if st.st_blksize == 1 << 20 else st.st_mtime_ns

    def do_fstat(self, slot):
        return self.facts(os.fstat(self.slots[slot])) if slot in self.slots else None

    # ---- By name ----

    def do_stat(self, name):
        return self.facts(os.stat(self.path(name)))

    def do_truncate(self, name, size):
        os.truncate(self.path(name), size)

    def do_chmod(self, name, mode):
        os.chmod(self.path(name), mode)

    def do_utime(self, name, ns):
        os.utime(self.path(name), ns=(ns, ns))

    def do_get(self, name):
        return read_all(self.path(name))

    def do_unlink(self, name):
        os.unlink(self.path(name))

    def do_rename(self, old, new, stay):
        rename_with(self.path(old), self.path(new), RENAME_NOREPLACE if stay else 0)

    def do_mknod(self, name):
        os.mknod(self.path(name), 0o644)

    def do_fsync_dir(self):
        fd = os.open(f"{self.mnt}/.protofs/space", os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.fsync(fd)
        finally:
            os.close(fd)

    def do_list(self):
        return [n for n in os.listdir(f"{self.mnt}/.protofs/space") if not n.startswith(HIDDEN)]

    def do_refused(self, what, name, segment):
        """Operations that are mostly refused. Only an empty file that replaces the lock changes anything."""
        path, segment_path = self.path(name), self.path(segment)
        root, lock = self.path("space_root"), self.path("space_root.lock")
        if what == "mkdir":
            os.mkdir(f"{path}.d")
        elif what == "symlink":
            os.symlink("x", f"{path}.l")
        elif what == "link":
            os.link(path, f"{path}.l")
        elif what == "open root":
            self.do_root()
            os.close(os.open(root, os.O_WRONLY))
        elif what == "unlink root":
            os.unlink(root)
        elif what == "over lock":
            os.rename(path, lock)
        elif what == "over segment":
            os.rename(path, segment_path)
        elif what == "rename segment":
            os.rename(segment_path, f"{path}.x")
        elif what == "chmod segment":
            os.chmod(segment_path, 0o600)
        elif what == "write wal":
            os.close(os.open(f"{self.mnt}/.protofs/wal/{UUIDS[segment]}", os.O_WRONLY))
        elif what == "exchange":
            rename_with(path, segment_path, RENAME_EXCHANGE)

    # ---- Segments, atoms and roots, in their other views ----

    def do_wal(self, segment):
        return read_all(f"{self.mnt}/.protofs/wal/{UUIDS[segment]}")

    def do_sum(self, segment):
        text = read_all(f"{self.mnt}/.protofs/wal/{UUIDS[segment]}.sum")
        return sums_fit(text, self.do_wal(segment), self.hash_of)

    def do_durable(self, segment):
        text = os.getxattr(self.path(segment), "user.protofs.durable").decode()
        return int(dict(pair.split("=") for pair in text.split())["local"])

    def do_atom(self, pointer):
        return read_all(f"{self.mnt}/atoms/{pointer[0]}/{pointer[1]}")

    def do_atoms(self, segment):
        return sorted(int(n) for n in os.listdir(f"{self.mnt}/atoms/{UUIDS[segment]}"))

    def do_publish(self, text):
        self.made += 1
        tmp = self.path(f"{HIDDEN}{self.me}.{self.made}.tmp")
        write_new(tmp, text, sync=self.made % 2 == 0)
        try:
            os.rename(tmp, self.path("space_root"))
        except OSError as error:
            if error.errno not in GONE:
                os.unlink(tmp)
            raise

    def do_root(self):
        """A root without its atom may have been dropped, and the kernel caches the name of a renamed one for 20 ms."""
        text = read_all(self.path("space_root"))
        pointer = pointer_of(text)
        if pointer is None or os.path.exists(f"{self.mnt}/atoms/{pointer[0]}/{pointer[1]}"):
            return text
        time.sleep(0.05)  # sleeps: the cached name expires
        return read_all(self.path("space_root"))

    def do_roots(self):
        """Retries if the daemon published a held root meanwhile."""
        current = self.current_root()
        while True:
            kept, before = self.kept_roots(), current
            current = self.current_root()
            if current == before:
                return kept, current

    def kept_roots(self):
        kept = {}
        for name in os.listdir(f"{self.mnt}/.protofs/roots"):
            if name.isdigit():
                value = json.loads(read_all(f"{self.mnt}/.protofs/roots/{name}"))
                kept[value["seq"] if value["seq"] == int(name) else name] = (value["transaction_id"], value["offset"])
        return kept

    def current_root(self):
        try:
            return int(os.readlink(f"{self.mnt}/.protofs/roots/current"))
        except FileNotFoundError:
            return None

    def do_link(self, name, target):
        os.symlink(f"../atoms/{target[0]}/{target[1]}", f"{self.mnt}/.protofs/roots/{name}")

    def do_link_back(self, name, target):
        os.symlink(str(target), f"{self.mnt}/.protofs/roots/{name}")

    def do_move_link(self, name):
        os.rename(f"{self.mnt}/.protofs/roots/{name}", f"{self.mnt}/.protofs/roots/current")

    def do_in(self, data, how):
        """An atom through atoms/in: s synced, m written in two pieces, r renamed before it is looked at."""
        self.made += 1
        path = f"{self.mnt}/atoms/in/{self.me}.{self.made}"
        fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600)
        try:
            half = len(data) // 2 if "m" in how else 0
            if half:
                os.write(fd, data[:half])
                os.close(os.dup(fd))  # a FLUSH in between
            os.write(fd, data[half:])
            if "s" in how:
                os.fsync(fd)
        finally:
            os.close(fd)
        if "r" in how:
            os.rename(path, path + ".renamed")
            path += ".renamed"
        _, segment, offset = os.readlink(path).split("/")
        if read_all(path) != data:
            raise AssertionError(f"atoms/in: what {path} leads to is not what was written")
        os.unlink(f"{self.mnt}/atoms/by-name/{os.path.basename(path)}")
        return segment, int(offset)

    def do_lock(self, how):
        if self.lock_fd is None:
            self.lock_fd = os.open(self.path("space_root.lock"), os.O_RDWR)
        modes = {"ex": fcntl.LOCK_EX, "sh": fcntl.LOCK_SH, "un": fcntl.LOCK_UN}
        fcntl.flock(self.lock_fd, modes[how] | fcntl.LOCK_NB)

    # ---- The loop ----

    def timed(self, number, kind, args):
        """Returns (number, ok, value or errno, began, ended). errno is -1 if the daemon was killed, or a text if a rule was violated."""
        began = time.monotonic_ns()
        try:
            value, ok = self.do(kind, args), True
        except OSError as error:
            value, ok = (-1 if error.errno in GONE else error.errno), False
        except Exception as error:
            value, ok = f"{type(error).__name__}: {error}", False
        return number, ok, value, began, time.monotonic_ns()

    def run(self, connection):
        signal.signal(signal.SIGINT, signal.SIG_IGN)
        os.umask(0)
        while True:
            try:
                order = connection.recv()
            except (EOFError, OSError):
                os._exit(0)
            if order == "close":
                self.close_all()
                connection.send("closed")
                continue
            start, operations = order
            while time.monotonic_ns() < start:
                pass
            done = []
            for number, kind, args in operations:
                done.append(self.timed(number, kind, args))
                if done[-1][2] == -1 and not done[-1][1]:
                    break
            connection.send(done)
