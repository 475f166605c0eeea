"""Random names, contents and system calls on a mount. None may harm the daemon or the stored data."""
import contextlib
import errno
import os
import random

import lib
from lib import Store, append, check, check_eq, frame, json_frame, new_uuid, protofs, put, read

VIEWS = ("space", "space", "space", "wal", "atoms", "atoms/in", "atoms/in", "roots", "roots", "roots/by-time", ".ctl", "")
DIRECTORIES = (*(f".protofs/{view}" for view in VIEWS), "")
# No call may fail with these: they mean that the daemon died, or that an internal error leaked.
NEVER = {errno.ENOTCONN, errno.ECONNABORTED, errno.EFAULT, errno.EINTR, errno.ETIMEDOUT, errno.EBADMSG}
ATTRIBUTES = ("user.protofs.format", "user.protofs.pointer", "user.protofs.xxh3", "user.protofs.durable", "user.protofs.state",
              "user.x", "security.capability", "system.posix_acl_access", "trusted.overlay.opaque")


class Hostile:
    def __init__(self, mnt, seed):
        self.mnt, self.rng, self.calls = mnt, random.Random(seed), 0
        self.name = new_uuid()
        append(mnt / f"space/{self.name}", b"".join(json_frame({"n": n}) + frame(bytes(n)) for n in range(50)))
        pointer = put(mnt, b"kept")
        protofs("root", mnt, "set", str(pointer))
        self.kept = {n: read(mnt / f"wal/{n}") for n in (self.name, pointer.segment)}
        self.words = [self.name, pointer.segment, str(pointer.offset), "0", "1", "current", "space_root", "space_root.lock",
                      "space_root.1.tmp", "18446744073709551615", "18446744073709551616", "00", "-1", "+1", ".json", ".frame", ".sum",
                      ".tmp", "../atoms/", "in", "..", ".", "x", "é", "\n", " ", "\udcff", "%s%n", "a" * 255, "a" * 256, "0" * 32,
                      new_uuid(), "status", "accept", "keep 1", "prune", "seal", "errors", "by-time"]

    def text(self):
        """A few words, one of them changed now and then."""
        rng = self.rng
        words = [rng.choice(self.words) for _ in range(rng.choice((1, 1, 1, 2, 2, 3)))]
        if rng.random() < 0.3:
            at = rng.randrange(len(words))
            cut = rng.randrange(len(words[at]) + 1)
            words[at] = words[at][:cut] + rng.choice(("", "A", "0", "-", "/", "\x7f", "g")) + words[at][cut + rng.randrange(2):]
        return "".join(words).replace("\0", "")

    def path(self):
        """A path may contain dots, but never leaves the mount."""
        top = os.path.realpath(self.mnt.path)
        while True:
            path = self.any_path()
            if os.path.commonpath((top, os.path.realpath(path))) == top:
                return path

    def any_path(self):
        view = self.rng.choice(DIRECTORIES)
        if view == ".protofs/atoms" and self.rng.random() < 0.6:
            view += f"/{self.name}"
        if self.rng.random() < 0.4:  # an existing path
            there = sorted(os.listdir(os.path.join(self.mnt.path, view)))
            if there:
                return os.path.join(self.mnt.path, view, self.rng.choice(there))
        return os.path.join(self.mnt.path, view, self.text().lstrip("/") or "x")

    def content(self):
        rng = self.rng
        return rng.choice((
            lambda: rng.randbytes(rng.randrange(5000)),
            lambda: self.text().encode(errors="surrogateescape"),
            lambda: b'{"transaction_id": "%s", "offset": %s}' % (self.text().encode(errors="surrogateescape"),
                                                                 rng.choice((b"0", b"-1", b"1e3", b"99999999999999999999", b'"0"'))),
            lambda: b"0 %d %s\n" % (rng.randrange(1 << 64), rng.randbytes(16).hex().encode()),
            lambda: frame(rng.randbytes(rng.randrange(100))),
        ))()

    def write(self, path):
        flags = self.rng.choice((os.O_WRONLY, os.O_RDWR, os.O_WRONLY | os.O_CREAT, os.O_WRONLY | os.O_CREAT | os.O_EXCL,
                                 os.O_RDWR | os.O_CREAT | os.O_TRUNC, os.O_WRONLY | os.O_APPEND | os.O_CREAT, os.O_PATH,
                                 os.O_TMPFILE | os.O_RDWR))
        fd = os.open(path, flags | os.O_NONBLOCK, self.rng.randrange(0o10000))
        try:
            data = self.content()
            self.rng.choice((lambda: os.write(fd, data), lambda: os.pwrite(fd, data, self.rng.choice((0, 7, 1 << 40, (1 << 63) - 5000))),
                             lambda: os.ftruncate(fd, self.rng.choice((0, 1, 1 << 20, 1 << 50))),
                             lambda: os.posix_fallocate(fd, 0, 4096)))()
            if self.rng.random() < 0.3:
                os.fsync(fd)
        finally:
            os.close(fd)

    def read(self, path):
        fd = os.open(path, os.O_RDONLY | os.O_NONBLOCK)  # it may be a pipe
        with open(fd, "rb") as file:
            file.seek(self.rng.choice((0, 1, 100, 1 << 40)))
            file.read(self.rng.randrange(1, 100_000))

    def step(self):
        rng, path = self.rng, self.path()
        call = rng.choice((
            lambda: os.stat(path), lambda: os.listdir(path), lambda: self.read(path), lambda: self.read(path), lambda: self.write(path),
            lambda: self.write(path), lambda: self.write(path), lambda: os.mkdir(path, 0o777), lambda: os.rmdir(path),
            lambda: os.symlink(self.text() or "x", path), lambda: os.readlink(path), lambda: os.link(path, self.path()),
            lambda: os.rename(path, self.path()), lambda: os.rename(path, self.path()), lambda: os.unlink(path),
            lambda: os.chmod(path, rng.randrange(0o10000)), lambda: os.chown(path, rng.randrange(70000), -1),
            lambda: os.utime(path, ns=(rng.randrange(1 << 62), rng.randrange(1 << 62))),
            lambda: os.getxattr(path, rng.choice(ATTRIBUTES)), lambda: os.setxattr(path, rng.choice(ATTRIBUTES), b"x"),
            lambda: os.listxattr(path), lambda: os.removexattr(path, rng.choice(ATTRIBUTES)), lambda: os.mkfifo(path),
            lambda: os.statvfs(path), lambda: os.truncate(path, rng.choice((0, 5, 1 << 40)))))
        self.calls += 1
        try:
            call()
        except OSError as error:
            # An atom that is marked as JSON but does not parse counts as corrupt.
            allowed = error.errno != errno.EIO or path.endswith((".json", ".sum"))  # their content is judged
            check(allowed and error.errno not in NEVER, f"call {self.calls} on {path!r}: {error}")


def round_of(seed, calls):
    """Makes CALLS calls on a new store, and returns their number."""
    with Store() as store, store.mount() as mnt:
        hostile = Hostile(mnt, seed)
        for _ in range(calls):
            hostile.step()
        check(mnt.daemon.alive(), f"the daemon ended:\n{mnt.tail()}")
        for how in ("", " and kill -9"):
            for name, data in hostile.kept.items():
                whole = read(mnt / f"wal/{name}")
                check_eq(whole[:len(data)], data, f"the segment {name} after {calls} calls{how}")
            if not how:
                mnt.kill9()
                mnt.start()
        read(mnt / "roots/current")
        with contextlib.suppress(OSError):
            os.listdir(mnt / "space")
        mnt.umount(code=None)
        store.fsck("--deep")
        lib.check_output(mnt.output(), "the daemon")
        return hostile.calls
