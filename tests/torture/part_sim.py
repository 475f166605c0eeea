#!/usr/bin/python3
"""Crashes short runs of the engine at every operation of the simulated disk. Runs sim/main.c in one process per core."""

import os
import re
import subprocess

import part

RUNS_SHORT = 6  # for each of two processes
STATES_SHORT = 16
STATES_LONG = 64
SEEDS_APART = 1000  # between the processes
SHORT_TIMEOUT_S = 1500  # ten times what a busy machine needs


def start(seed, report):
    how = ["--runs", RUNS_SHORT, "--states", STATES_SHORT]
    if not report.short:
        how = ["--seconds", max(1, int(report.seconds_left())), "--states", STATES_LONG]
    command = [part.program("sim"), "--seed", seed, *how]
    return subprocess.Popen([str(word) for word in command], stdout=subprocess.PIPE, text=True)


def read(process, seed, report):
    timeout = SHORT_TIMEOUT_S if report.short else report.seconds_left() + 300
    try:
        out, _ = process.communicate(timeout=timeout)
    except subprocess.TimeoutExpired:
        process.kill()
        out, _ = process.communicate()
        report.fail(f"sim --seed {seed} hangs")
        return
    for count, what in re.findall(r"^count (\d+) (.*)$", out, re.M):
        count_one(int(count), what, report)
    if process.returncode != 0:
        failures = out[: out.find("\ncount ")] if "\ncount " in out else out
        report.fail(f"sim --seed {seed}: exit {process.returncode}\n{failures}")


def count_one(count, what, report):
    if what.startswith("injected "):
        report.injected(what.removeprefix("injected "), count)
    elif count:
        report.tried(what, count)


def main(report):
    processes = 2 if report.short else max(2, os.cpu_count() or 2)
    seeds = [report.seed + i * SEEDS_APART for i in range(processes)]
    for seed, process in [(seed, start(seed, report)) for seed in seeds]:
        read(process, seed, report)


part.run(main, "short runs of the engine on a simulated disk, crashed at every operation")
