"""The latency of FUSE requests as the kernel sees it: from the tracepoint fuse_request_send to fuse_request_end."""

import contextlib
import os
import re
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import mounts
from mounts import BenchError

EVENTS = ("events/fuse/fuse_request_send", "events/fuse/fuse_request_end")
EVENT = re.compile(r" (\d+\.\d+): fuse_request_(send|end): connection \d+ req (\d+) (?:opcode \d+ \(FUSE_(\w+)\))?")

Latencies = dict[str, list[float]]  # in seconds, by the kind of request, such as FSYNC


class Unavailable(Exception):
    """This user or kernel cannot trace; the text says why."""


def parse(trace: str) -> Latencies:
    """Ignores requests that began before the trace, or ended after it."""
    entries = re.search(r"entries-written: (\d+)/(\d+)", trace)
    if entries and entries[1] != entries[2]:
        raise BenchError(f"the kernel's trace buffer held only {entries[1]} of {entries[2]} events")
    pending: dict[str, tuple[str, float]] = {}
    found: Latencies = {}
    for second, event, request, kind in EVENT.findall(trace):
        if event == "send":
            pending[request] = kind, float(second)
        elif request in pending:
            kind, begin = pending.pop(request)
            found.setdefault(kind, []).append(float(second) - begin)
    return found


@dataclass(frozen=True)
class Tracer:
    instance: Path

    def set(self, name: str, value: object) -> None:
        (self.instance / name).write_text(str(value), encoding="ascii")

    def follow(self, device: int) -> None:
        """Discards the trace, and records only the mount with that st_dev from now on."""
        for event in EVENTS:
            self.set(f"{event}/filter", f"connection == {os.major(device) << 20 | os.minor(device)}")  # the kernel's own encoding
        self.set("trace", "")
        self.set("tracing_on", 1)

    def finish(self) -> Latencies:
        self.set("tracing_on", 0)
        return parse((self.instance / "trace").read_text(encoding="ascii", errors="replace"))


@contextlib.contextmanager
def tracer(buffer_kib: int) -> Iterator[Tracer]:
    """A private instance of tracefs, which leaves other traces alone. Each CPU gets a buffer."""
    if os.geteuid() != 0:
        raise Unavailable("tracing needs root")
    with contextlib.ExitStack() as undo:
        point = Path(tempfile.mkdtemp(prefix="protofs-bench-"))
        undo.callback(point.rmdir)
        found = Tracer(point / "instances" / point.name)
        try:
            mounts.run("mount", "-t", "tracefs", "tracefs", point)
            undo.callback(mounts.run, "umount", "--lazy", point)
            if not all((point / event).is_dir() for event in EVENTS):
                raise Unavailable("this kernel has no tracepoints for FUSE")
            found.instance.mkdir()
            undo.callback(found.instance.rmdir)
            found.set("tracing_on", 0)
            found.set("trace_clock", "mono")  # a request may end on another CPU
            found.set("buffer_size_kb", buffer_kib)
            for event in EVENTS:
                found.set(f"{event}/enable", 1)
        except (BenchError, OSError) as error:
            raise Unavailable(f"tracefs is not usable: {error}") from error
        yield found
