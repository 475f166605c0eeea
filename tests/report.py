#!/usr/bin/env python3
"""Summarizes test runs: cases, the slowest ones, skips by reason, failures, then "N passed, N failed, N skipped".

usage: report.py RESULT...

A RESULT is PREFIX=FILE, FILE being what `ctest --output-junit` wrote, or
passed:NAME, failed:NAME:WHY, skipped:NAME:WHY, one outcome found elsewhere. The PREFIX "short"
marks the first half of a full run. Its skips are omitted for the suites that the second half has taken up.

Apart from pytest, a test that cannot run prints "SKIP: <reason>" and exits 77; one that can run but for some of its
cases prints such a line for each. A skip without a reason is an error under CI=true, else a warning.
Exits 1 if anything failed, or nothing ran at all.
"""

import os
import re
import sys
import xml.etree.ElementTree as ElementTree
from collections import Counter, defaultdict

SKIP_LINE = re.compile(r"^\s*SKIP: *(\S.*)$", re.MULTILINE)
CHECK_TOTAL = re.compile(r"^\d+%: Checks: (\d+),", re.MULTILINE)
# What pytest prints with the options in pytest.ini
PYTEST_SKIP = re.compile(r"^SKIPPED \[(\d+)\] .*?: (?:Skipped$|unconditional skip$)?(.*)$", re.MULTILINE)
PYTEST_FAILURE = re.compile(r"^(?:FAILED|ERROR) \S+::(\S+)", re.MULTILINE)
PYTEST_CAUSE = re.compile(r"^E   (.+)", re.MULTILINE)
PYTEST_CAPTURED = re.compile(r"^-+ Captured std\w+ \w+ -+\n(.*?)(?=^[-=_]+ [^\n]* [-=_]+$)", re.MULTILINE | re.DOTALL)
PYTEST_DURATION = re.compile(r"^([\d.]+)s call +\S+::(.+)$", re.MULTILINE)
PYTEST_TOTAL = re.compile(r"(\d+) (?:passed|failed)(?=.* in [\d.]+s.* =+$)", re.MULTILINE)
# In the first lines of pytest and of a torture part. The C simulations name their seed in the failure.
SEED = re.compile(r"^(?:PROTOFS=.* (?=SEED=)|\w+: .*; (?=seed ))(.+\d)$", re.MULTILINE)
CHECK_FAILURE = re.compile(r"^\S+:\d+:[FE]:.*", re.MULTILINE)
FAILURE_START = re.compile(r"^(FAIL|SEED=\d+ fails|seed \d+, at |.*(invariant broken|lock rule broken|ERROR: |runtime error:))",
                           re.MULTILINE)
OUTER_FRAMES = re.compile(r'^Traceback .*\n(  .*\n)*(?=  File ")', re.MULTILINE)
TORTURE_COUNTER = re.compile(r"^  (tried|injected) +[\d,]+  .*", re.MULTILINE)
NO_REASON = ""
NEEDS_FULL_RUN = "needs the full run"
# Reasons that begin with one of these keys are counted together.
REMEDIES = {
    NEEDS_FULL_RUN: "slow, or needs a large server: run ./dev test --rest",
    "needs root": "needs root: run sudo ./dev test --rest",
    "not installed": "a program is missing: run ./dev deps full",
}
SECOND_HALF = ("dev", "release")  # the presets that take up the short run's skips
SANITIZERS = ("asan", "tsan")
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


class Report:
    def __init__(self):
        self.passed = []
        self.failed = []  # (name, why)
        self.skipped = []  # (name, why); why may be NO_REASON
        self.cases: Counter[str] = Counter()  # prefix -> cases that ran
        self.durations = []  # (seconds, suite, case)

    def add_outcome(self, argument):
        kind, name, why = (argument.split(":", 2) + [NO_REASON])[:3]
        if kind == "passed":
            self.passed.append(name)
        elif kind == "failed":
            self.failed.append((name, why))
        else:
            self.skipped.append((name, why))

    def add_junit(self, prefix, path):
        try:
            with open(path, "rb") as file:
                # A test may print any byte; XML allows few control characters.
                text = re.sub(rb"[\x00-\x08\x0b\x0c\x0e-\x1f]", b"?", file.read())
            suites = ElementTree.fromstring(text.decode("utf-8", "replace")).iter("testcase")
        except (OSError, ElementTree.ParseError) as error:
            self.failed.append((prefix, f"ctest left no usable report: {error}"))
            return
        for suite in suites:
            self.add_suite(prefix, suite)

    def add_suite(self, prefix, suite):
        name = f"{prefix}/{suite.get('name')}"
        output = suite.findtext("system-out") or ""
        self.cases[prefix] += sum(map(int, CHECK_TOTAL.findall(output) + PYTEST_TOTAL.findall(output)))
        self.durations += [(float(seconds), name, test) for seconds, test in PYTEST_DURATION.findall(output)]
        reasons = SKIP_LINE.findall(output) + [why for count, why in PYTEST_SKIP.findall(output) for _ in range(int(count))]

        skip = suite.find("skipped")
        status = suite.get("status")
        if status == "run":
            self.passed.append(name)
        elif status == "notrun" and skip is not None and "SKIP_" in skip.get("message", ""):
            reasons = reasons or [NO_REASON]
        elif status == "disabled":
            reasons = [NO_REASON]
        else:
            self.failed.append((name, explain(output)))
        if prefix in SANITIZERS:
            reasons = ["too slow under a sanitizer; the release build runs it" if why.startswith(NEEDS_FULL_RUN) else why
                       for why in reasons]
        self.skipped += [(name, reason) for reason in reasons]

    def drop_deferred_skips(self):
        names = [name.partition("/") for name in self.passed + [name for name, _ in self.failed + self.skipped]]
        taken_up = {f"short/{suite}" for prefix, _, suite in names if prefix in SECOND_HALF}
        self.skipped = [(name, why) for name, why in self.skipped if name not in taken_up]

    def print_skips(self):
        groups = defaultdict(list)
        for name, why in self.skipped:
            remedy = next((text for start, text in REMEDIES.items() if why.startswith(start)), why)
            groups[remedy or "no reason given"].append(name)
        for why, names in sorted(groups.items(), key=lambda group: -len(group[1])):
            suites = sorted(set(names))
            where = ", ".join(suites) if len(suites) <= SUITES_SHOWN else f"{len(suites)} suites"
            print(f"SKIPPED  {len(names):4}  {why} ({where})")

    def print(self):
        for seconds, name, test in sorted(self.durations, reverse=True)[:SLOWEST_SHOWN]:
            print(f"SLOWEST  {seconds:3.0f}s  {name} {test}")
        for prefix, count in self.cases.items():
            print(f"CASES    {count:4}  ran in {prefix}")
        self.print_skips()
        for name, why in self.failed:
            heading, *cause = why.split("\n")
            print(f"FAILED   {name}: {heading}" if heading else f"FAILED   {name}")
            for line in cause:
                print(f"E   {line[:CAUSE_COLUMNS_SHOWN]}")
        print(
            f"{len(self.passed)} passed, {len(self.failed)} failed, {len(self.skipped)} skipped"
        )


def main(arguments):
    report = Report()
    for argument in arguments:
        if re.match(r"(passed|failed|skipped):", argument):
            report.add_outcome(argument)
        else:
            report.add_junit(*argument.split("=", 1))

    report.drop_deferred_skips()
    unexplained = [name for name, why in report.skipped if why == NO_REASON]
    if unexplained and os.environ.get("CI") == "true":
        report.failed += [(name, "skipped without a reason") for name in unexplained]
    if not report.passed and not report.failed:
        report.failed.append(("all", "not one test ran"))
    report.print()
    return 1 if report.failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
