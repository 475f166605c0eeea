#!/usr/bin/python3
"""Runs the whole-system simulation of tests/system: one batch of seeds, or more until the time is up."""

import itertools
import subprocess

import part

BATCH = 75
SEEDS_APART = 1_000_000  # so that runs with adjacent seeds do not overlap


def main(report):
    program = part.build_dir() / "tests" / "system" / "simulate"
    for first in itertools.count(report.seed * SEEDS_APART % 2**63, BATCH):
        done = subprocess.run([program, str(first), str(BATCH)], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        report.tried("seeds", BATCH)
        if done.returncode != 0:
            report.fail(f"{done.stdout}again, with a trace: {program} SEED")
        if report.short or report.seconds_left() <= 0 or report.failed():
            break


part.run(main, "every copy of a store is a whole state, through garbage collection and failures")
