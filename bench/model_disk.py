"""A default ext4 on a model of a cloud disk, which model_disk.c keeps in memory. Needs root."""

import contextlib
import dataclasses
import errno
import fcntl
import os
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import mounts
import sides
from mounts import BenchError
from rows import Bench
from sides import Side, Workload
from turns import Timing

LOOP_CTL_ADD, LOOP_CTL_REMOVE = 0x4C80, 0x4C81
LOOP_NUMBERS = range(700, 800)  # `losetup --find` takes the lowest free one
QUEUE = {"scheduler": "none", "nr_requests": 64, "max_sectors_kb": 256, "read_ahead_kb": 128, "nomerges": 0, "rotational": 0,
         "write_cache": "write through"}


@dataclasses.dataclass(frozen=True)
class Model:
    name: str
    iops: int
    mb_per_s: int

    def __str__(self) -> str:
        return f"a model of {self.name}: {self.iops:,} requests and {self.mb_per_s} MB a second"


GP3 = Model("EBS gp3", 3000, 125)
LOW_IOPS = Model("a cheap cloud disk", 500, 125)
HIGH_THROUGHPUT = Model("EBS gp3", 3000, 500)


@dataclasses.dataclass(frozen=True)
class Disk:
    bench: Bench  # its scratch directory is on this disk
    device: Path
    pid: int

    @contextlib.contextmanager
    def limited(self) -> Iterator[None]:
        """At other times the disk is as fast as memory, which shortens the preparation of a row."""
        os.kill(self.pid, signal.SIGUSR2)
        try:
            yield
        finally:
            os.kill(self.pid, signal.SIGUSR1)

    def limit(self, workload: Workload) -> Workload:
        def limited(side: Side, number: int) -> Timing:
            with self.limited():
                return workload(side, number)
        return limited

    def stat(self) -> list[int]:
        return [int(word) for word in Path(f"/sys/block/{self.device.name}/stat").read_text(encoding="ascii").split()]

    def counters(self) -> tuple[int, int]:
        """The requests and bytes so far."""
        stat = self.stat()
        return stat[0] + stat[4], (stat[2] + stat[6]) * 512

    def writes(self) -> int:
        return self.stat()[4]

    def trim(self) -> None:
        """Lets the model reuse the memory of deleted files."""
        Side(self.bench.dir).flush()
        mounts.run("fstrim", self.bench.dir)

    @contextlib.contextmanager
    def sides(self) -> Iterator[dict[str, Side]]:
        """Each protofs that is measured, and the ext4 below."""
        self.trim()
        with contextlib.ExitStack() as stack:
            found = {name: stack.enter_context(sides.new_store(one)) for name, one in sides.programs(self.bench).items()}
            yield found | {sides.BELOW: stack.enter_context(sides.new_directory(self.bench.dir))}


def loop_control(request: int, number: int) -> bool:
    """Returns False if that device is in use."""
    with open("/dev/loop-control", "rb") as control:
        try:
            fcntl.ioctl(control, request, number)
        except OSError as error:
            if error.errno not in (errno.EEXIST, errno.EBUSY):
                raise
            return False
    return True


def remove_loop_device(number: int) -> None:
    try:
        mounts.wait_for(lambda: loop_control(LOOP_CTL_REMOVE, number), f"removal of /dev/loop{number}", 3)
    except BenchError as error:
        print(f"# {error}; a container that started meanwhile may hold a copy of its mount", file=sys.stderr)


@contextlib.contextmanager
def loop_device(image: Path) -> Iterator[Path]:
    """The device is new and is removed afterwards, because the settings of a queue outlive its image."""
    number = next((number for number in LOOP_NUMBERS if loop_control(LOOP_CTL_ADD, number)), None)
    if number is None:
        raise BenchError(f"the loop devices {LOOP_NUMBERS[0]} to {LOOP_NUMBERS[-1]} all exist")
    device = Path(f"/dev/loop{number}")
    with contextlib.ExitStack() as undo:
        undo.callback(remove_loop_device, number)
        mounts.run("losetup", "--direct-io=on", device, image)
        undo.callback(mounts.run, "losetup", "--detach", device)
        for name, value in QUEUE.items():
            Path(f"/sys/block/{device.name}/queue/{name}").write_text(str(value), encoding="ascii")
        yield device


@contextlib.contextmanager
def ext4(programs: Path, scratch: Path, model: Model = GP3) -> Iterator[tuple[Path, Path, int]]:
    """The mountpoint, the device, and the process of the model."""
    if os.geteuid() != 0:
        raise BenchError("the modelled disk needs root, for a loop device")
    with mounts.scratch(scratch) as top, contextlib.ExitStack() as stack:
        image, point = top / "image", top / "ext4"
        image.touch()
        point.mkdir()
        pid = stack.enter_context(mounts.mounted([programs / "model_disk", image, model.iops, model.mb_per_s], image))
        try:
            os.sched_setscheduler(pid, os.SCHED_FIFO, os.sched_param(1))
        except PermissionError:
            print("# the modelled disk has no real-time priority, so a busy machine delays it", file=sys.stderr)
        device = stack.enter_context(loop_device(image))
        mounts.run("mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", device)
        mounts.run("mount", "-t", "ext4", device, point)
        stack.callback(mounts.run, "umount", "--lazy", point)
        yield point, device, pid


@contextlib.contextmanager
def mounted(b: Bench, model: Model = GP3) -> Iterator[Disk]:
    with ext4(b.bin, b.dir, model) as (point, device, pid):
        yield Disk(dataclasses.replace(b, dir=point), device, pid)
