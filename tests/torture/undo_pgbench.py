#!/usr/bin/python3
"""
Runs pgbench on a small disk, without and with undo snapshots. Fails if a write fails, or if the second
filesystem is too slow. Needs root, and an idle machine for the speeds. PROTOFS names the program.
"""
import argparse
import os
import re
import subprocess
import sys
import time
from typing import Any

import part

os.environ.setdefault("PROTOFS", str(part.protofs()))

from file_bucket import small_filesystem  # noqa: E402
from lib import MIB, Store, check_eq, errors_text, protofs, run, stats, temporary_dir  # noqa: E402
from mount_namespace import own_mounts  # noqa: E402
from unpacked import postgres_bin  # noqa: E402
from wall_clock import WallClock  # noqa: E402

NOBODY = 65534
AS_NOBODY: dict[str, Any] = {"user": NOBODY, "group": NOBODY, "extra_groups": [], "cwd": "/"}


def run_load(args: argparse.Namespace, sockets: str, mnt: str, clock: WallClock | None) -> float:
    pgbench = [f"{postgres_bin()}/pgbench", "-h", sockets, "postgres"]
    run([*pgbench, "-iq", "-s", args.scale], **AS_NOBODY)
    began, held = time.monotonic(), 0
    with subprocess.Popen([*pgbench, "-n", "-c4", "-T", str(args.seconds)], stdout=subprocess.PIPE, text=True, **AS_NOBODY) as load:
        while True:
            try:
                report = load.communicate(timeout=2 if clock else 30)[0]
                break
            except subprocess.TimeoutExpired:
                held = max(held, stats(mnt)["snapshot_bytes"])
                if clock:
                    clock.set(int((time.monotonic() - began) * (args.speedup - 1)))
    errors = [line for line in errors_text(mnt).splitlines() if "earlier versions of files were deleted" not in line]
    check_eq((load.returncode, errors), (0, []), "the result of pgbench, and the mount's errors")
    rate = float(re.findall(r"tps = ([\d.]+)", report)[0])
    print(f"{rate:.0f} commits a second; snapshots held up to {held // MIB} MiB, and {stats(mnt)['snapshots']} remain")
    return rate


def measure(undo: str, args: argparse.Namespace) -> float:
    print(f"undo={undo}: ", end="", flush=True)
    with temporary_dir() as disk, small_filesystem(disk, args.disk * MIB), Store(init=False, at=f"{disk}/store") as store:
        protofs("init", store, f"--undo={undo}")
        clock = WallClock(f"{store.base}/clock") if args.speedup > 1 else None
        with store.mount("allow_other", env=clock.env if clock else None) as mnt:
            for path in store.base, mnt:
                os.chown(path, NOBODY, NOBODY)
            pg_ctl = [f"{postgres_bin()}/pg_ctl", "-D", mnt / "data", "-l", f"{store.base}/postgres.log"]
            run([*pg_ctl, "initdb", "-o", "--no-sync --no-locale"], **AS_NOBODY)
            run([*pg_ctl, "start", "-o", f"-h '' -k {store.base} -c max_wal_size=64MB -c min_wal_size=32MB"], **AS_NOBODY)
            try:
                return run_load(args, store.base, mnt.path, clock)
            finally:
                run([*pg_ctl, "stop", "-m", "immediate"], ok=None, **AS_NOBODY)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=600, help="of each run")
    parser.add_argument("--disk", type=int, default=640, help="size of the tmpfs in MiB")
    parser.add_argument("--scale", type=int, default=5, help="of pgbench")
    parser.add_argument("--speedup", type=int, default=1, help="of the daemon's clock, so that a short run has many snapshots")
    parser.add_argument("--ratio", type=float, default=0.95, help="the least relative speed with undo; 0 omits the run without")
    args = parser.parse_args()
    own_mounts()
    plain = measure("no", args) if args.ratio else 0
    return int(measure("yes", args) < args.ratio * plain)


if __name__ == "__main__":
    sys.exit(main())
