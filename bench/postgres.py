"""A PostgreSQL server with default settings in a directory of any filesystem, and pgbench against it."""

import atexit
import contextlib
import functools
import os
import pwd
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Generator, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import mounts
import report
from mounts import BenchError

mounts.use_test_library()
import unpacked  # noqa: E402

CLIENTS = 4
LOAD_TIMEOUT_S = 3600
STALL_TIMEOUT_S = 300


def is_other_user() -> bool:
    """PostgreSQL does not run as root, so root starts it as nobody."""
    return os.geteuid() == 0


def find_programs() -> Path:
    found = unpacked.postgres_bin()
    if not found or not Path(found, "pgbench").exists():
        raise BenchError("PostgreSQL with pgbench is not installed (./dev deps bench)")
    return Path(found)


@dataclass(frozen=True)
class Interval:
    seconds: float
    latencies_us: list[int]  # of the transactions that ended in it

    @property
    def p99_ms(self) -> float:
        return report.percentile(self.latencies_us, 0.99) / 1000 if self.latencies_us else self.seconds * 1000


@dataclass(frozen=True)
class Server:
    programs: Path
    home: Path  # private, and holds the server's socket; it has no TCP port
    pid: int | None = None  # once it runs

    def process_options(self) -> dict[str, Any]:
        options = {"cwd": self.home, "env": {"PATH": os.defpath, "PGHOST": str(self.home), "PGUSER": "bench", "PGDATABASE": "postgres"}}
        if not is_other_user():
            return options
        nobody = pwd.getpwnam("nobody")
        return options | {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}

    def run(self, program: str, *args: object) -> str:
        return str(mounts.run(self.programs / program, *args, timeout_s=LOAD_TIMEOUT_S, **self.process_options()))

    def succeeds(self, *command: str | Path) -> bool:
        return subprocess.run(command, capture_output=True, check=False, **self.process_options()).returncode == 0

    def load(self, scale: int) -> float:
        """Fills pgbench's tables. Returns the seconds. Scale 0 has one row in each, for tests."""
        begin = time.monotonic()
        self.run("pgbench", "--initialize", "--quiet", f"--scale={scale}" if scale else "--init-steps=tp")
        if not scale:
            self.run("psql", "-c", "; ".join(f"INSERT INTO pgbench_{table} VALUES (1, 1)" for table in ("branches", "tellers", "accounts")))
        return time.monotonic() - begin

    def transactions(self, seconds: int, count: int) -> Generator[Interval, None, None]:
        """Runs pgbench's default script, which resembles TPC-B, in COUNT intervals. For tests, 0 SECONDS are a few transactions."""
        command = [str(self.programs / "pgbench"), "--no-vacuum", f"--client={CLIENTS}", "--log",
                   f"--time={seconds}" if seconds else "--transactions=5"]
        with tempfile.TemporaryFile("w+") as errors, contextlib.ExitStack() as stack:
            process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=errors, **self.process_options())
            stack.callback(process.wait, STALL_TIMEOUT_S)
            stack.callback(process.kill)
            begin = last = time.monotonic()
            offset = 0
            for number in range(1, count + 1):
                due = begin + number * seconds / count + (STALL_TIMEOUT_S if number == count else 0)
                with contextlib.suppress(subprocess.TimeoutExpired):
                    process.wait(max(0, due - time.monotonic()))
                if process.returncode:
                    errors.seek(0)
                    raise BenchError(f"pgbench: exit {process.returncode}: {' '.join(errors.read(400).split())}")
                if number == count and process.returncode is None:
                    raise BenchError(f"pgbench hangs {STALL_TIMEOUT_S} s after its end")
                now, lines = time.monotonic(), whole_lines(self.home / f"pgbench_log.{process.pid}", offset)
                yield Interval(now - last, [int(line.split()[2]) for line in lines.splitlines()])
                if process.returncode == 0:
                    return
                last, offset = now, offset + len(lines)

    def whole_run(self, seconds: int) -> Interval:
        (run,) = self.transactions(seconds, 1)
        if not run.latencies_us:
            raise BenchError("pgbench logged no transaction")
        return run

    @contextlib.contextmanager
    def stopped(self) -> Iterator[None]:
        """Each child has a process group of its own."""
        assert self.pid
        with mounts.stopped(self.pid), mounts.stopped(*mounts.children(self.pid)):
            yield


def whole_lines(path: Path, offset: int) -> bytes:
    """Of a log that is being written, and may not exist yet."""
    with contextlib.suppress(FileNotFoundError), open(path, "rb") as log:
        log.seek(offset)
        data = log.read()
        return data[:data.rfind(b"\n") + 1]
    return b""


@contextlib.contextmanager
def reachable(server: Server, directory: Path) -> Iterator[Path]:
    """A path to DIRECTORY for the server's user, to whom the directories above it may be closed."""
    if not is_other_user():
        yield directory
        return
    point, options = server.home / "data", server.process_options()
    point.mkdir()
    for path in server.home, directory:
        os.chown(path, options["user"], options["group"])
    mounts.run("mount", "--bind", directory, point)
    try:
        if not server.succeeds("test", "-w", point):
            raise BenchError(f"PostgreSQL runs as nobody, who cannot write in {directory}; a FUSE mount needs allow_other")
        yield point
    finally:
        mounts.run("umount", "--lazy", point)


@functools.cache
def new_cluster(programs: Path, tiny: bool) -> Path:
    """What initdb makes, once for all servers of this run. A TINY one, for tests, has small WAL files and lacks template1."""
    server = Server(programs, Path(tempfile.mkdtemp(prefix="run-")))
    atexit.register(shutil.rmtree, server.home, ignore_errors=True)
    if is_other_user():
        shutil.chown(server.home, "nobody")
    server.run("initdb", "--no-sync", "--auth=trust", "--username=bench", "--locale=C", *(["--wal-segsize=1"] if tiny else []), "data")
    if tiny:
        shutil.rmtree(server.home / "data/base/1")
    return server.home / "data"


@contextlib.contextmanager
def started(directory: Path, tiny: bool) -> Iterator[Server]:
    """An empty server in a new subdirectory of DIRECTORY."""
    programs = find_programs()
    (directory / "postgres").mkdir(0o700)
    with mounts.scratch(Path(tempfile.gettempdir())) as home, tempfile.TemporaryFile("w+") as log:
        server = Server(programs, home)
        with reachable(server, directory / "postgres") as data:
            mounts.run("cp", "-rT", "--sparse=never", "--reflink=never", new_cluster(programs, tiny), data, **server.process_options())
            process = subprocess.Popen([programs / "postgres", "-D", data, "-k", home, "-h", ""], stdin=subprocess.DEVNULL,
                                       stdout=log, stderr=log, **server.process_options())
            try:
                mounts.wait_for(lambda: process.poll() is not None or server.succeeds(programs / "pg_isready"),
                                "the start of PostgreSQL", mounts.START_TIMEOUT_S, 0.05)
                if process.poll() is not None:
                    log.seek(0)
                    raise BenchError(f"postgres: exit {process.returncode}: {log.read()[-300:].strip()}")
                yield Server(programs, home, process.pid)
            finally:
                process.send_signal(signal.SIGQUIT)  # without a checkpoint; it kills its children after 5 s
                process.wait(STALL_TIMEOUT_S)
