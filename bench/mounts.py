"""Scratch directories, stores and mounts that are always cleaned up."""

import contextlib
import ctypes
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

START_TIMEOUT_S = 120
STOP_TIMEOUT_S = 30


class BenchError(Exception):
    """A row could not be measured; the text says why."""


def use_test_library() -> None:
    """Makes the modules of tests/e2e/lib importable: they find and start the servers."""
    sys.path.append(str(Path(__file__).resolve().parent.parent / "tests/e2e/lib"))


def need(program: str) -> None:
    if not shutil.which(program):
        raise BenchError(f"{program} is not installed (./dev deps bench)")


def need_space(directory: Path, size: float) -> None:
    free = shutil.disk_usage(directory).free
    if free < size:
        raise BenchError(f"{free / 2 ** 30:.1f} GiB free in {directory}, {size / 2 ** 30:.1f} needed")


def size_of(directory: Path) -> int:
    total = 0
    for top, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                total += os.stat(os.path.join(top, name)).st_blocks * 512
    return total


def run(*command, timeout_s=900, **options):
    """Runs a program to its end and returns its standard output."""
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, text=True, timeout=timeout_s, **options)
    if done.returncode != 0:
        text = (done.stderr or done.stdout).strip().splitlines()
        raise BenchError(f"{Path(words[0]).name} {' '.join(words[1:3])}: "
                         f"exit {done.returncode}: {'; '.join(text[-3:]) if text else 'no message'}")
    return done.stdout


@dataclass(frozen=True)
class Mount:
    point: Path
    device: str  # MAJOR:MINOR
    kind: str
    source: str
    options: frozenset[str]


def table() -> list[Mount]:
    """All mounts, oldest first. Touches none of them."""
    found = []
    for line in os.fsdecode(Path("/proc/self/mountinfo").read_bytes()).rstrip("\n").split("\n"):
        words = [re.sub(r"\\([0-7]{3})", lambda escape: chr(int(escape[1], 8)), word) for word in line.split(" ")]
        kind, source, options = words[words.index("-") + 1:][:3]
        found.append(Mount(Path(words[4]), words[2], kind, source, frozenset(options.split(","))))
    return found


def is_mounted(path):
    """True when a FUSE file system is mounted on PATH. Does not touch the mount itself."""
    wanted = str(path).replace(" ", "\\040")
    with open("/proc/self/mountinfo", encoding="utf-8") as lines:
        return any(line.split()[4] == wanted for line in lines)


def control(mountpoint: Path, name: str) -> Path:
    """The path of a control file, in any layout and version."""
    return mountpoint / (".protofs/.ctl" if (mountpoint / ".protofs").exists() else ".ctl") / name


def wait_for(condition, what, timeout_s, interval_s=0.002):
    end = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > end:
            raise BenchError(f"{what}: not within {timeout_s} s")
        time.sleep(interval_s)


@contextlib.contextmanager
def scratch(parent):
    """A new directory in PARENT, removed at the end with all that is in it."""
    parent.mkdir(parents=True, exist_ok=True)
    path = Path(tempfile.mkdtemp(prefix="run-", dir=parent)).resolve()
    try:
        yield path
    finally:
        shutil.rmtree(path, ignore_errors=True)


@contextlib.contextmanager
def mounted(command, mountpoint, env=None):
    """
    Starts COMMAND, a FUSE daemon in the foreground, waits for its mount, and unmounts it at the end.
    Yields its process id. ENV is its environment (None: ours).
    """
    if not mountpoint.is_file():
        mountpoint.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryFile("w+") as log:
        daemon = subprocess.Popen([str(word) for word in command], stdin=subprocess.DEVNULL,
                                  stdout=log, stderr=log, env=env)
        try:
            wait_for(lambda: is_mounted(mountpoint) or daemon.poll() is not None,
                     f"mount of {mountpoint}", START_TIMEOUT_S)
            if daemon.poll() is not None:
                log.seek(0)
                raise BenchError(f"{Path(command[0]).name}: exit {daemon.returncode}: "
                                 f"{log.read().strip()}")
            yield daemon.pid
        finally:
            stop(daemon, mountpoint)


def stop(daemon, mountpoint):
    """Unmounts; lazily, and with a kill of this one daemon, if that does not help."""
    if is_mounted(mountpoint):
        subprocess.run(["fusermount3", "-u", str(mountpoint)], capture_output=True, check=False)
    with contextlib.suppress(subprocess.TimeoutExpired):
        daemon.wait(STOP_TIMEOUT_S if not is_mounted(mountpoint) else 1)
        return
    subprocess.run(["fusermount3", "-uz", str(mountpoint)], capture_output=True, check=False)
    daemon.kill()
    daemon.wait()


def memory_mib(pid, field):
    """VmRSS (now) or VmHWM (the most so far) of a process."""
    with open(f"/proc/{pid}/status", encoding="utf-8") as lines:
        for line in lines:
            if line.startswith(field + ":"):
                return int(line.split()[1]) / 1024
    raise BenchError(f"no {field} in the status of process {pid}")


def cpu_seconds(pid: int) -> float:
    clock = ctypes.c_int()
    if ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)) != 0:
        raise BenchError(f"process {pid} has exited")
    return time.clock_gettime(clock.value)


def disk_mib(pid: int) -> tuple[float, float]:
    """What a process has read from block devices, and written to them."""
    fields = dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text(encoding="ascii").splitlines())
    return int(fields["read_bytes"]) / 2 ** 20, int(fields["write_bytes"]) / 2 ** 20


@contextlib.contextmanager
def stopped(*pids: int) -> Iterator[None]:
    def send(pid: int, number: signal.Signals) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)

    with contextlib.ExitStack() as undo:
        for pid in pids:
            undo.callback(send, pid, signal.SIGCONT)
            send(pid, signal.SIGSTOP)
        yield


def children(pid: int) -> Iterator[int]:
    for name in filter(str.isdecimal, os.listdir("/proc")):
        with contextlib.suppress(OSError):
            if f"\nPPid:\t{pid}\n".encode() in Path("/proc", name, "status").read_bytes():
                yield int(name)


def pin(pid):
    """Keeps all threads of a process on one CPU, the first that it may use."""
    cpu = min(os.sched_getaffinity(0))
    for task in os.listdir(f"/proc/{pid}/task"):
        with contextlib.suppress(ProcessLookupError):
            os.sched_setaffinity(int(task), {cpu})


def pin_self():
    os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})


def readahead_file(mountpoint):
    device = os.stat(mountpoint).st_dev
    return Path(f"/sys/class/bdi/{os.major(device)}:{os.minor(device)}/read_ahead_kb")


def copy_readahead(source, target):
    """The null file system reads ahead as far as ours does: it is the limit, not a straw man."""
    with contextlib.suppress(OSError):
        readahead_file(target).write_text(readahead_file(source).read_text())
