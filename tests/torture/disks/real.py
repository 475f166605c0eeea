"""Real disks under a mounted store: one that fails below the block layer (io_uring sees it, too), and one that is full."""
import contextlib
import os
import random
import shutil
import time

from disks.work import Work
from failing_disk import FLUSH, OPERATIONS, READ, WRITE, FailingDisk
from lib import MIB, Failure, MountFailed, Skip, Store, check, is_read_only, need, next_number, run, temporary_dir, wait_for

PATHS = ("io_uring", "threads", "buffered")
GEOMETRY = ("--block-size", "64K")
STEPS = 12


def check_again(store, mnt, work, more):
    """On a healthy disk: restart, compare, do more work, stop cleanly, run fsck."""
    mnt.start()
    work.check(mnt)
    for _ in range(more):
        work.step(mnt)
    work.check(mnt)
    mnt.umount()
    store.fsck("--deep")


class Failing:
    """Sessions on a disk whose Nth read, write or flush fails, once or for good."""

    def __init__(self, report, disk):
        self.report, self.disk = report, disk

    def session(self, path, operation, skip, times):
        number = self.report.random.getrandbits(32)
        before = sum(self.disk.count(o) for o in (READ, WRITE, FLUSH))
        with Store(*GEOMETRY, at=f"{self.disk.path}/store{next_number()}") as store:
            mnt = store.mount(env={"PROTOFS_DISK_PATH": path})
            try:
                self.live(mnt, random.Random(number), operation, skip, times, store)
            except Failure as failure:
                self.report.fail(f"{path}: {OPERATIONS[operation]} number {skip + 1} {'once' if times else 'from then on'} "
                                 f"(seed {self.report.seed}, session {number}): {failure}")
            finally:
                self.disk.heal()
                mnt.abandon()
        shutil.rmtree(store.dir, ignore_errors=True)
        self.report.tried(f"mounted sessions on a block device that fails ({path})")
        return sum(self.disk.count(o) for o in (READ, WRITE, FLUSH)) - before

    def live(self, mnt, random, operation, skip, times, store):
        work = Work(random)
        self.disk.fail(operation, skip=skip, times=times)
        try:
            mnt.start()
        except MountFailed as failed:
            check(failed.output.strip(), "the mount failed without a message")
        else:
            for _ in range(STEPS):
                work.step(mnt)
            check(mnt.daemon.alive(), f"the daemon is gone: {mnt.tail()}")
        # A fault that fired counts as injected; one that never fired is cancelled.
        fired = self.disk.word(operation) == 0 or (not times and self.disk.word(3 + operation) == 0)
        self.report.injected(f"block device: {OPERATIONS[operation]} fails", 1 if fired else 0)
        self.disk.heal()
        if mnt.daemon is not None:
            mnt.kill9()
        check_again(store, mnt, work, 3)


def device_fails(report, seconds):
    with contextlib.ExitStack() as stack:
        try:
            disk = stack.enter_context(FailingDisk())
        except Skip as reason:
            report.note(f"block devices that fail: not tried: {reason}")
            return
        failing, end = Failing(report, disk), time.monotonic() + seconds
        if report.short:
            for path in PATHS:
                failing.session(path, report.random.choice((WRITE, FLUSH)), report.random.randrange(40), 1)
            failing.session("io_uring", WRITE, report.random.randrange(60), 0)
            return
        faults = [(path, operation, skip, times) for path in PATHS for operation in (READ, WRITE, FLUSH)
                  for skip in range(80) for times in (1, 0)]
        report.random.shuffle(faults)
        for number, fault in enumerate(faults):
            if time.monotonic() > end:
                report.note(f"block device: {number} of {len(faults)} (path, operation, N, way to fail) were tried")
                return
            failing.session(*fault)
        report.note(f"block device: all {len(faults)} (path, operation, N, way to fail) were tried")


# ---- A disk that is full -------------------------------------------------------------------------


# ext4 keeps what it reserves; ext3 reserves nothing; btrfs copies on write, and has quotas that hold for root.
SMALL = {
    "ext4": (64 * MIB, "-q", "-F", "-m", "0"),
    "ext3": (64 * MIB, "-q", "-F", "-m", "0"),
    "btrfs": (160 * MIB, "-q"),
    "btrfs quota": (400 * MIB, "-q"),
}


@contextlib.contextmanager
def small_disk(kind):
    size, *options = SMALL[kind]
    filesystem, _, quota = kind.partition(" ")
    need("losetup", f"mkfs.{filesystem}")
    with temporary_dir() as base:
        with open(f"{base}/image", "wb") as file:
            file.truncate(size)
        run([f"mkfs.{filesystem}", *options, f"{base}/image"])
        path = f"{base}/disk"
        os.mkdir(path)
        run(["mount", "-o", "loop", f"{base}/image", path])
        try:
            if quota:
                run(["btrfs", "quota", "enable", path])
                run(["btrfs", "-q", "subvolume", "create", f"{path}/volume"])
                run(["btrfs", "qgroup", "limit", "60M", f"{path}/volume"])
            yield f"{path}/volume" if quota else path
        finally:
            run(["umount", path], ok=None)


def fill(path, leave):
    """Creates a ballast file that leaves LEAVE bytes free, or fewer if the filesystem overstates its free space."""
    room = os.statvfs(os.path.dirname(path))
    size, piece = 0, max(0, room.f_bavail * room.f_frsize - leave)
    with open(path, "wb") as file:
        while piece >= 4096:
            try:
                os.posix_fallocate(file.fileno(), size, piece)
                size += piece
            except OSError:
                piece //= 2
                continue
            if leave:
                break


def full_session(report, kind, disk, number):
    """The disk fills up at some step of the workload. Once space is freed, the mount recovers without a restart."""
    chance, ballast = random.Random(number), f"{disk}/ballast"
    with Store(*GEOMETRY, at=f"{disk}/store{next_number()}") as store:
        mnt, work = store.mount(), Work(chance)
        try:
            mnt.start()
            for _ in range(chance.randrange(8)):
                work.step(mnt)
            fill(ballast, chance.choice((0, 0, 4096, 100_000, 3 * MIB, 9 * MIB)))
            for _ in range(30):
                work.step(mnt)
            refused = work.errors
            os.unlink(ballast)

            def goes_on():
                return not is_read_only(mnt) and work.step(mnt)

            wait_for(goes_on, "work to resume once there is free space", interval=0.1)
            if chance.random() < 0.5:
                mnt.kill9()
            else:
                mnt.umount()
                work.acknowledge_all()
            check_again(store, mnt, work, 3)
            report.injected(f"ENOSPC of a full {kind}, as clients saw it", refused)
            report.tried("disks that filled up and were freed again")
        except Failure as failure:
            report.fail(f"full {kind} (seed {report.seed}, session {number}): {failure}")
        finally:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(ballast)
            mnt.abandon()
    shutil.rmtree(store.dir, ignore_errors=True)


def disk_is_full(report, seconds):
    end = time.monotonic() + seconds
    for left, kind in enumerate(SMALL, -len(SMALL)):
        now = time.monotonic()
        until = now + (end - now) / -left
        try:
            with small_disk(kind) as disk:
                full_session(report, kind, disk, report.random.getrandbits(32))
                while not report.short and time.monotonic() < until:
                    full_session(report, kind, disk, report.random.getrandbits(32))
        except Skip as reason:
            report.note(f"full {kind}: not tried: {reason}")
