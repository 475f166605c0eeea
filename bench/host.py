"""What a run was measured on: the commit, the machine, the filesystems, and what their fsync promises."""

import os
import platform
import re
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import mounts

TOP = Path(__file__).resolve().parent.parent
IN_MEMORY = ("tmpfs", "ramfs")

PROTOFS_FSYNC = "the change is in the write-ahead log on the local disk, and survives a power cut"
BUCKET_FSYNC = f"{PROTOFS_FSYNC}; the bucket follows within seconds"
CLOUD_FSYNC = "the change is in the bucket, and survives the loss of the machine"


@dataclass(frozen=True)
class FileSystem:
    kind: str
    source: str
    options: frozenset[str]
    journal: bool | None  # None: unknown, or not that kind of filesystem
    loop: bool

    def __str__(self) -> str:
        journal = {True: " with a journal", False: " without a journal", None: ""}[self.journal]
        return f"{self.kind}{journal}{' on a loop device' if self.loop else ''}"

    @property
    def fsync(self) -> str:
        if self.kind in IN_MEMORY:
            return "nothing: the data is only in memory"
        if self.kind == "fuse.protofs":
            return f"what its option durability says; by default, {PROTOFS_FSYNC}"
        if self.options & {"nobarrier", "barrier=0"}:
            return "the disk has the data, but its cache is not flushed (nobarrier)"
        if self.journal or self.kind == "btrfs":
            return "the file's data and metadata are on the disk, and survive a power cut"
        if self.journal is False:
            return "the file's data and inode are on the disk; after a power cut the filesystem may be inconsistent, and needs e2fsck"
        return f"unknown to this benchmark; see the documentation of {self.kind}"


def has_journal(kind: str, device: str) -> bool | None:
    """DEVICE is the kernel's name, such as vda1. Unlike the superblock, sysfs is open to ordinary users."""
    if kind == "xfs":
        return True
    try:
        return Path(f"/sys/fs/ext4/{device}/journal_task").read_text(encoding="ascii").strip() != "<none>"
    except OSError:
        return None


def file_system(path: Path) -> FileSystem:
    """The filesystem that PATH is on."""
    path = path.resolve()
    above = [mount for mount in mounts.table() if path.is_relative_to(mount.point)]
    if not above:  # the root of a chroot need not be a mountpoint
        return FileSystem("unknown", "unknown", frozenset(), None, False)
    mount = max(reversed(above), key=lambda mount: len(mount.point.parts))  # of equal ones, the last hides the others
    device = Path(f"/sys/dev/block/{mount.device}").resolve().name
    return FileSystem(mount.kind, mount.source, mount.options, has_journal(mount.kind, device), device.startswith("loop"))


def free_memory() -> int:
    with open("/proc/meminfo", encoding="ascii") as lines:
        return next(int(line.split()[1]) << 10 for line in lines if line.startswith("MemAvailable:"))


def commit() -> str:
    """Of the checkout."""
    git = ("git", "--no-optional-locks", "-C", TOP)
    try:
        changed = mounts.run(*git, "status", "--porcelain", "--untracked-files=no")
        return mounts.run(*git, "rev-parse", "--short=7", "HEAD").strip() + ("-dirty" if changed else "")
    except (mounts.BenchError, OSError, subprocess.SubprocessError):
        return "unknown"


def version() -> str:
    """Of the checkout."""
    found = re.search(r"project\(protofs\s+VERSION (\S+)", (TOP / "CMakeLists.txt").read_text(encoding="utf-8"))
    return found[1] if found else "unknown"


def machine(path: Path) -> dict[str, Any]:
    """PATH is the scratch directory."""
    model = re.search(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(encoding="utf-8"), re.MULTILINE)
    below = file_system(path)
    return {"commit": commit(), "version": version(),
            "cpu": model[1] if model else "unknown", "cpus": os.cpu_count(), "kernel": platform.release(),
            "file_system": below.kind, "journal": below.journal, "device": below.source, "loop_device": below.loop,
            "disk_free_gib": shutil.disk_usage(path).free >> 30, "load_average": os.getloadavg()[0]}
