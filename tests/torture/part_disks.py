#!/usr/bin/python3
"""Disk faults: failing calls, corrupt structures and full disks."""
import os
import subprocess

import part

os.environ.setdefault("PROTOFS", str(part.protofs()))

import disks.damage  # noqa: E402  (lib looks for PROTOFS at once)
import disks.program  # noqa: E402
import disks.real  # noqa: E402
import lib  # noqa: E402


def in_process(report, seconds, count, first=0):
    """The engine on the simulated disk: disks/main.c."""
    seed = report.seed * 1_000_000 + first
    done = subprocess.run([part.program("disks"), str(seed), str(count), str(int(seconds))], capture_output=True, text=True,
                          check=False)
    counts = dict(line.split() for line in done.stdout.splitlines() if len(line.split()) == 2)
    if done.returncode:
        report.fail(f"the engine on a simulated disk (in {part.program('disks').parent}): {done.stdout}{done.stderr}")
    report.tried("lives of an engine on a simulated disk that fails", int(counts.get("lives", 0)))
    report.tried("power cuts behind such a life", int(counts.get("power_cuts", 0)))
    report.injected("EIO of a call of the simulated disk", int(counts.get("eio", 0)))
    report.injected("ENOSPC of a call of the simulated disk", int(counts.get("enospc", 0)))


def main(report):
    lib.rng.seed(report.seed)
    lib.watchdog(3 * report.seconds_left() + lib.TIMEOUT)
    seconds = report.seconds_left()
    in_process(report, seconds // 8, 400)
    with lib.temporary_dir() as base:
        disks.damage.corrupt_structures(report, base, seconds / 4)
    with lib.temporary_dir() as base:
        disks.program.program_fails(report, base, seconds / 3)
    disks.real.device_fails(report, seconds / 6)
    disks.real.disk_is_full(report, seconds / 8)
    # The remaining time is spent on the test with the most states.
    if report.seconds_left() > 1:
        in_process(report, report.seconds_left(), 0, first=1 << 40)


part.run(main, __doc__)
