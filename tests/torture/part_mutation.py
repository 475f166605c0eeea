#!/usr/bin/python3
"""Builds each mutant of tests/mutations, and requires its test to fail.

The unmodified tests pass as suites of their own. The short form takes each mutant once. The long form
repeats them: a test must detect its mutant every time, in whatever order the threads run.
"""
import concurrent.futures
import resource
import sys

import part

sys.path.append(str(part.TOP / "tests" / "mutations"))
import mutations  # noqa: E402

ROUNDS_MAX = 5
JOBS = 2


def one_round(report):
    with concurrent.futures.ThreadPoolExecutor(JOBS) as pool:
        for mutation, run in [(mutation, pool.submit(mutation.run, part.build_dir())) for mutation in mutations.load()]:
            try:
                run.result()
            except mutations.Undetected as error:
                report.fail(f"{mutation.fault}: {error}\nagain: tests/mutations/mutations.py {part.build_dir()} {mutation.name}")
            report.tried("mutants")


def main(report):
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    for _ in range(ROUNDS_MAX):
        one_round(report)
        if report.short or report.seconds_left() <= 0 or report.failed():
            break


part.run(main, "every broken safety rule makes a test fail")
