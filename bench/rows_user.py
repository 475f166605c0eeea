"""Cold reads on the mount of an ordinary user, for whom the kernel reads only 128 KiB ahead. Needs root."""

import contextlib
import dataclasses
import os
import pwd
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import model_disk
import mounts
import report
import sides
import turns
import workloads
from mounts import BenchError
from rows import MIB, Bench
from sides import BELOW, OURS, USER, Row, Side, Workload
from turns import Timing

FILE = "large"
# Without udev, /dev/fuse may be closed to users. The daemon therefore gets its own node, in a mount namespace.
WITH_FUSE = ("unshare", "--mount", "--propagation=unchanged", "sh", "-ec", """
    mount --make-rprivate /dev
    mount -t tmpfs tmpfs /dev/shm
    cp -a /dev/fuse /dev/shm
    chown nobody /dev/shm/fuse
    mount --bind /dev/shm/fuse /dev/fuse
    exec "$@"
    """, "sh")


def as_owner(side: Side) -> list[str]:
    """Precedes a command. A user's mount is closed even to root."""
    owner = pwd.getpwuid((side.store or side.path).stat().st_uid)
    return ["setpriv", f"--reuid={owner.pw_uid}", f"--regid={owner.pw_gid}", "--clear-groups", "--reset-env"]


@contextlib.contextmanager
def users_store(b: Bench) -> Iterator[Side]:
    """The user nobody may reach neither the scratch directory nor the program, so both appear below /tmp."""
    with mounts.scratch(b.dir) as top, mounts.scratch(Path("/tmp")) as home, contextlib.ExitStack() as stack:
        mounts.run("mount", "--bind", "--make-private", top, home)
        stack.callback(mounts.run, "umount", "--lazy", home)
        mounts.run("mount", "--make-shared", home)  # lets the daemon's mount out of its namespace
        program, store, point = shutil.copy(b.protofs, home / "protofs"), home / "store", home / "mnt"
        point.mkdir()
        for path in home, program, point:
            shutil.chown(path, "nobody")
        protofs = [*as_owner(Side(home)), program]
        mounts.run(*protofs, "create", store)
        yield Side(point, store, pid=stack.enter_context(mounts.mounted([*WITH_FUSE, *protofs, "mount", store, point, "-f"], point)))


def file_mib(b: Bench) -> int:
    return int(b.pick(128, 512, 512, tiny=1))


def compare(b: Bench, name: str, what: str, goal: float | None, wrap: Callable[[Workload], Workload] = lambda same: same) -> report.Result:
    def cat(side: Side, _: int) -> Timing:
        side.forget_store()
        mounts.run(*as_owner(side), "dd", f"if={side.path / FILE}", "iflag=nocache", "count=0")
        begin = time.monotonic()
        subprocess.run([*as_owner(side), "cat", side.path / FILE], stdout=subprocess.DEVNULL, check=True)
        return Timing(file_mib(b), time.monotonic() - begin)

    plan = turns.plan(b, 2)
    with sides.new_directory(b.dir) as below, sides.new_store(b) as roots, contextlib.ExitStack() as stack:
        found = {OURS: roots} | {side: stack.enter_context(users_store(one)) for side, one in sides.programs(b, USER).items()}
        workloads.write_file(below.path / FILE, workloads.buffer(MIB), file_mib(b))
        for side in found.values():
            with open(below.path / FILE, "rb") as source:
                mounts.run(*as_owner(side), "dd", f"of={side.path / FILE}", "bs=1M", "conv=fsync", stdin=source)
            side.await_idle(plan.idle_window_s)
        below.flush()
        result = sides.compare(plan, found | {BELOW: below}, Row(name, what, "MiB", wrap(cat), goal), USER, OURS)
    return dataclasses.replace(result, drained=None)


def user(b: Bench) -> Iterator[report.Result]:
    if os.geteuid() != 0:
        raise BenchError("it needs root, to compare a user's mount with root's")
    yield compare(b, "user-read", "cold cat, local disk", None)
    model = model_disk.HIGH_THROUGHPUT
    with model_disk.mounted(b, model) as disk:
        yield compare(disk.bench, "user-model-read", f"cold cat, modelled disk of {model.mb_per_s} MB/s", 0.9, disk.limit)


def space(b: Bench) -> int:
    return (3 + len(b.beside_protofs)) * (file_mib(b) + 512) * MIB


GROUPS = {"user": user}
