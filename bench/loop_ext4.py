"""A default ext4, with its journal, for machines whose own filesystem is of another kind. Needs root."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import mounts
from mounts import BenchError


@contextlib.contextmanager
def mounted(parent: Path, size: int) -> Iterator[Path]:
    """Yields the mountpoint. The image is a file in PARENT; direct I/O keeps PARENT's page cache out of the measurement."""
    mounts.need_space(parent, size + (1 << 30))
    with mounts.scratch(parent) as top:
        image, point = top / "image", top / "ext4"
        point.mkdir()
        # In a sparse image, the first write to each block would also pay for an allocation in PARENT, which no disk does.
        mounts.run("dd", "if=/dev/zero", f"of={image}", "bs=16M", f"count={size >> 24}", "oflag=direct", "conv=fsync")
        # The options only keep mkfs from making holes again, and the kernel from zeroing inode tables during the run.
        mounts.run("mkfs.ext4", "-q", "-E", "nodiscard,assume_storage_prezeroed=1", image)
        with contextlib.ExitStack() as undo:
            device = Path(mounts.run("losetup", "--find", "--show", "--direct-io=on", image).strip())
            undo.callback(mounts.run, "losetup", "--detach", device)
            if Path(f"/sys/block/{device.name}/loop/dio").read_text(encoding="ascii").strip() != "1":
                raise BenchError(f"a loop device cannot use direct I/O in {parent}; choose another directory with --dir")
            mounts.run("mount", "-t", "ext4", device, point)
            undo.callback(mounts.run, "umount", "--lazy", point)
            yield point
