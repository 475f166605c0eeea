#!/usr/bin/env python3
"""Summarizes test runs: the time of the suites, skips by reason, failures, then "N passed, N failed, N skipped".

usage: report.py RESULT...

A RESULT is PRESET=FILE, FILE being what `ctest --output-junit` wrote, or passed:NAME or failed:NAME:WHY, one outcome
found elsewhere. If a suite ran twice, only its last skips count.

Apart from pytest, a test that cannot run prints "SKIP: <reason>" and exits 77; one that can run but for some of its
cases prints such a line for each. Under CI=true, a skip fails unless allowed_skips.txt lists its reason, and the times
of all suites are shown. Exits 1 if anything failed, or nothing ran at all.
"""

import os
import re
import sys
import xml.etree.ElementTree as ElementTree
from collections import Counter, defaultdict
from pathlib import Path

SKIP_LINE = re.compile(r"^\s*SKIP: *(\S.*)$", re.MULTILINE)
CHECK_TOTAL = re.compile(r"^\d+%: Checks: (\d+),", re.MULTILINE)
# What pytest prints with the options in pytest.ini
PYTEST_SKIP = re.compile(r"^SKIPPED \[(\d+)\] .*?: (?:Skipped$|unconditional skip$)?(.*)$", re.MULTILINE)
PYTEST_FAILURE = re.compile(r"^(?:FAILED|ERROR) \S+::(\S+)", re.MULTILINE)
PYTEST_CAUSE = re.compile(r"^E   (.+)", re.MULTILINE)
PYTEST_CAPTURED = re.compile(r"^-+ Captured std\w+ \w+ -+\n(.*?)(?=^[-=_]+ [^\n]* [-=_]+$)", re.MULTILINE | re.DOTALL)
PYTEST_TOTAL = re.compile(r"(\d+) (?:passed|failed)(?=.* in [\d.]+s.* =+$)", re.MULTILINE)
# In the first lines of pytest and of a torture part. The C simulations name their seed in the failure.
SEED = re.compile(r"^(?:PROTOFS=.* (?=SEED=)|\w+: .*; (?=seed ))(.+\d)$", re.MULTILINE)
CHECK_FAILURE = re.compile(r"^\S+:\d+:[FE]:.*", re.MULTILINE)
FAILURE_START = re.compile(r"^(FAIL|SEED=\d+ fails|seed \d+, at |.*(invariant broken|lock rule broken|ERROR: |runtime error:))",
                           re.MULTILINE)
OUTER_FRAMES = re.compile(r'^Traceback .*\n(  .*\n)*(?=  File ")', re.MULTILINE)
TORTURE_COUNTER = re.compile(r"^  (tried|injected) +[\d,]+  .*", re.MULTILINE)
CPU_LINE = re.compile(r"^CPU: ([\d.]+) s$", re.MULTILINE)  # from measure.c
NO_REASON = "no reason given"
NEEDS_ROOT = "needs root"
# Reasons that begin with one of these keys are counted together.
REMEDIES = {
    NEEDS_ROOT: "needs root: run sudo ./dev test --rest",
    "not installed": "a program is missing: run ./dev deps full",
}
IN_CI = os.environ.get("CI") == "true"
SLOWEST_SHOWN = 5
SUITES_SHOWN = 3
CAUSE_LINES_SHOWN = 8
CAUSE_COLUMNS_SHOWN = 500


def excerpt(output):
    """The lines from the first failure on, or the last lines if OUTPUT marks none."""
    output = TORTURE_COUNTER.sub("", OUTER_FRAMES.sub("", output))
    start = FAILURE_START.search(output)
    lines = [line for line in output[start.start() if start else 0:].splitlines() if line.strip()]
    return lines[:CAUSE_LINES_SHOWN] if start else lines[-CAUSE_LINES_SHOWN:]


def explain(output):
    """A line with the failed cases and the seed of a suite, followed by the cause."""
    if causes := PYTEST_CAUSE.findall(output):
        printed = "".join(PYTEST_CAPTURED.findall(output))
    else:
        causes, printed = CHECK_FAILURE.findall(output), CHECK_FAILURE.sub("", output)
    heading = ", ".join(PYTEST_FAILURE.findall(output) + SEED.findall(output)[:1])
    return "\n".join([heading, *(causes[:CAUSE_LINES_SHOWN] + excerpt(printed) or ["no output"])])


def again(preset, suite, output):
    """The command that repeats a failure."""
    settings = [f"{name}={os.environ[name]}" for name in ("SEED", "SWEEP", "DRAWN", "CALLS", "KILLS") if name in os.environ]
    settings += [f"PRESET={preset}"] if preset != "dev" else []
    cases = dict.fromkeys(case.partition("[")[0] for case in PYTEST_FAILURE.findall(output))
    return " ".join(["again:", *settings, "./dev test", suite, *cases])


def is_allowed(reason):
    lines = Path(__file__).with_name("allowed_skips.txt").read_text().splitlines()
    patterns = [line for line in lines if line and not line.startswith("#")]
    return any(re.search(pattern, reason) for pattern in patterns) or (reason.startswith(NEEDS_ROOT) and os.geteuid() != 0)


class Report:
    def __init__(self):
        self.passed = set()
        self.failed = []  # (name, why)
        self.skipped = {}  # name -> a reason for each skipped case
        self.cases: Counter[str] = Counter()  # preset -> cases that ran
        self.times = []  # (processor seconds, wall seconds, name)

    def add_outcome(self, argument):
        kind, name, why = (argument.split(":", 2) + [""])[:3]
        if kind == "passed":
            self.passed.add(name)
        else:
            self.failed.append((name, why))

    def add_junit(self, preset, path):
        try:
            with open(path, "rb") as file:
                # A test may print any byte; XML allows few control characters.
                text = re.sub(rb"[\x00-\x08\x0b\x0c\x0e-\x1f]", b"?", file.read())
            suites = ElementTree.fromstring(text.decode("utf-8", "replace")).iter("testcase")
        except (OSError, ElementTree.ParseError) as error:
            self.failed.append((preset, f"ctest left no usable report: {error}"))
            return
        for suite in suites:
            self.add_suite(preset, suite)

    def add_suite(self, preset, suite):
        name = f"{preset}/{suite.get('name')}"
        output = suite.findtext("system-out") or ""
        self.cases[preset] += sum(map(int, CHECK_TOTAL.findall(output) + PYTEST_TOTAL.findall(output)))
        self.times.append((sum(map(float, CPU_LINE.findall(output))), float(suite.get("time", 0)), name))
        output = CPU_LINE.sub("", output)
        reasons = SKIP_LINE.findall(output) + [why for count, why in PYTEST_SKIP.findall(output) for _ in range(int(count))]

        skip = suite.find("skipped")
        status = suite.get("status")
        if status == "run":
            self.passed.add(name)
        elif status == "disabled" or (status == "notrun" and skip is not None and "SKIP_" in skip.get("message", "")):
            reasons = reasons or [NO_REASON]
        else:
            self.failed.append((name, f"{explain(output)}\n{again(preset, suite.get('name'), output)}"))
        self.skipped[name] = [reason or NO_REASON for reason in reasons]

    def skips(self):
        return [(name, why) for name, reasons in self.skipped.items() for why in reasons]

    def print_times(self):
        print("TIME      CPU s  wall s")
        for cpu, wall, name in sorted(self.times, reverse=True)[:None if IN_CI else SLOWEST_SHOWN]:
            print(f"TIME    {cpu:7.1f} {wall:7.1f}  {name}")
        for preset, count in self.cases.items():
            cpu = sum(cpu for cpu, _, name in self.times if name.startswith(f"{preset}/"))
            print(f"CASES    {count:4}  ran in {preset}, in {cpu:.0f} s of CPU")

    def print_skips(self):
        groups = defaultdict(list)
        for name, why in self.skips():
            groups[next((text for start, text in REMEDIES.items() if why.startswith(start)), why)].append(name)
        for why, names in sorted(groups.items(), key=lambda group: -len(group[1])):
            suites = sorted(set(names))
            where = ", ".join(suites) if len(suites) <= SUITES_SHOWN else f"{len(suites)} suites"
            print(f"SKIPPED  {len(names):4}  {why} ({where})")

    def print(self):
        self.print_times()
        self.print_skips()
        for name, why in self.failed:
            heading, *cause = why.split("\n")
            print(f"FAILED   {name}: {heading}" if heading else f"FAILED   {name}")
            for line in cause:
                print(f"E   {line[:CAUSE_COLUMNS_SHOWN]}")
        print(f"{len(self.passed)} passed, {len(self.failed)} failed, {len(self.skips())} skipped")


def main(arguments):
    report = Report()
    for argument in arguments:
        if re.match(r"(passed|failed):", argument):
            report.add_outcome(argument)
        else:
            report.add_junit(*argument.split("=", 1))

    if IN_CI:
        report.failed += [(name, f"skipped for a reason that tests/allowed_skips.txt does not list: {why}")
                          for name, why in dict.fromkeys(report.skips()) if not is_allowed(why)]
    if not report.passed and not report.failed:
        report.failed.append(("all", "not one test ran"))
    report.print()
    return 1 if report.failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
