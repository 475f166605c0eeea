"""A PostgreSQL server with default settings in a directory of any filesystem, and pgbench against it."""

import contextlib
import os
import pwd
import re
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import mounts
from mounts import BenchError

mounts.use_test_library()
import unpacked  # noqa: E402

CLIENTS = 4


def is_other_user() -> bool:
    """PostgreSQL does not run as root, so root starts it as nobody."""
    return os.geteuid() == 0


def find_programs() -> Path:
    found = unpacked.postgres_bin()
    if not found or not Path(found, "pgbench").exists():
        raise BenchError("PostgreSQL with pgbench is not installed (./dev deps bench)")
    return Path(found)


@dataclass(frozen=True)
class Server:
    programs: Path
    home: Path  # private, and holds the server's socket; it has no TCP port

    def process_options(self) -> dict[str, Any]:
        options = {"cwd": self.home, "env": {"PATH": os.defpath, "PGHOST": str(self.home), "PGUSER": "bench", "PGDATABASE": "postgres"}}
        if not is_other_user():
            return options
        nobody = pwd.getpwnam("nobody")
        return options | {"user": nobody.pw_uid, "group": nobody.pw_gid, "extra_groups": []}

    def run(self, program: str, *args: object) -> str:
        return str(mounts.run(self.programs / program, *args, **self.process_options()))

    def succeeds(self, *command: str | Path) -> bool:
        return subprocess.run(command, capture_output=True, check=False, **self.process_options()).returncode == 0

    def transactions_per_second(self, *length: object) -> float:
        """pgbench's default script, which resembles TPC-B."""
        text = self.run("pgbench", "--no-vacuum", "--client", CLIENTS, *length)
        found = re.search(r"^tps = ([0-9.]+)", text, re.MULTILINE)
        if not found or float(found[1]) == 0:
            raise BenchError(f"pgbench printed no rate: {text[-200:]}")
        return float(found[1])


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


@contextlib.contextmanager
def started(programs: Path, directory: Path, scale: int) -> Iterator[Server]:
    """A server with pgbench's tables, in a new subdirectory of DIRECTORY."""
    (directory / "postgres").mkdir(0o700)
    with mounts.scratch(Path(tempfile.gettempdir())) as home, tempfile.TemporaryFile("w+") as log:
        server = Server(programs, home)
        with reachable(server, directory / "postgres") as data:
            server.run("initdb", "--no-sync", "--auth=trust", "--username=bench", "--locale=C", data)
            process = subprocess.Popen([programs / "postgres", "-D", data, "-k", home, "-h", ""], stdin=subprocess.DEVNULL,
                                       stdout=log, stderr=log, **server.process_options())
            try:
                mounts.wait_for(lambda: process.poll() is not None or server.succeeds(programs / "pg_isready"),
                                "the start of PostgreSQL", mounts.START_TIMEOUT_S, 0.05)
                if process.poll() is not None:
                    log.seek(0)
                    raise BenchError(f"postgres: exit {process.returncode}: {log.read()[-300:].strip()}")
                server.run("pgbench", "--initialize", "--quiet", "--scale", scale)
                yield server
            finally:
                process.send_signal(signal.SIGQUIT)  # without a checkpoint; it kills its children after 5 s
                process.wait()
