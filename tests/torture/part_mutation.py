#!/usr/bin/python3
"""Builds each mutant of tests/mutations, and requires its test to fail.

The unmodified tests pass as suites of their own. The short form takes each mutant once, unless MUTANTS_ONE_IN is set. It then
takes one in so many, and each whose source or test is listed in the file CHANGED_FILES. The long form repeats all: a test must
detect its mutant every time, in whatever order the threads run.
"""
import concurrent.futures
import os
import resource
import sys
from pathlib import Path

import part

sys.path.append(str(part.TOP / "tests" / "mutations"))
import mutations  # noqa: E402

ROUNDS_MAX = 5
JOBS = 2


def chosen(report):
    one_in = int(os.environ.get("MUTANTS_ONE_IN", 1)) if report.short else 1
    changed = set(Path(os.environ["CHANGED_FILES"]).read_text().splitlines()) if one_in > 1 else set()
    return mutations.choose(mutations.load(), changed, one_in, report.seed)


def one_round(report):
    with concurrent.futures.ThreadPoolExecutor(JOBS) as pool:
        for mutation, run in [(mutation, pool.submit(mutation.run, part.build_dir())) for mutation in chosen(report)]:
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
