#!/usr/bin/python3
"""
Model check: random histories of operations through a real mount, followed by a reference in memory (model/state.py).

    part_model.py [--seconds N] [--seed N] [--out FILE]
    part_model.py --replay FILE    one history again, as a failure printed it
    part_model.py --wrong RULE     with a reference that is wrong in one rule: it must fail. "all": one after the other,
                                   "list": which there are

A history that does not fit is made as short as possible, printed, and can be run again with --replay.
"""
import collections
import os
import sys
import tempfile
import time

import part

os.environ.setdefault("PROTOFS", str(part.protofs()))
sys.dont_write_bytecode = True

import model.ops  # noqa: E402
import model.state  # noqa: E402
from model.run import TooMany, run_history  # noqa: E402

SHORT_HISTORIES = 14
ROUNDS = 60
SHRINK_SECONDS = 90
WRONG_HISTORIES = 40
WRONG_SHRINK_SECONDS = 5


def ignore(kind, what, n=1):
    """Discards the counts of the runs that minimize a failure."""


def make(seed, number):
    """Every second history has a single process, so its seed reproduces it exactly."""
    processes = 1 if number % 2 == 0 else 2 + number // 2 % 2
    return model.ops.Generator(f"{seed}.{number}", processes, ROUNDS, concurrent=processes > 1).history()


def fails(history, attempts):
    """The first mismatch within ATTEMPTS runs, or None: concurrent processes do not always race."""
    for _ in range(attempts):
        try:
            problem = run_history(history, ignore)
        except TooMany:
            problem = None
        if problem:
            return problem
    return None


def until_failure(operations, problem):
    """Drops the operations after the failed round, which never ran."""
    return operations if problem.round is None else [op for op in operations if op[0] <= problem.round]


def shrink(history, problem, seconds=SHRINK_SECONDS):
    """Minimizes HISTORY by delta debugging. Returns the shortest failing history found, and its failure."""
    until = time.monotonic() + seconds
    operations = until_failure(history["operations"], problem)
    attempts = 1 if len({op[1] for op in operations if op[1] >= 0}) <= 1 else 3
    pieces = 2
    while len(operations) > 1 and time.monotonic() < until:
        size = max(1, len(operations) // pieces)
        for at in range(0, len(operations), size):
            rest = operations[:at] + operations[at + size:]
            said = fails(history | {"operations": rest}, attempts) if rest else None
            if said:
                operations, problem, pieces = until_failure(rest, said), said, max(pieces - 1, 2)
                break
            if time.monotonic() > until:
                break
        else:
            if size == 1:
                break
            pieces = min(2 * pieces, len(operations))
    return history | {"operations": operations}, problem


def failed(report, number, history, problem, shrink_seconds=SHRINK_SECONDS):
    short, problem = shrink(history, problem, shrink_seconds)
    text = model.ops.dump(short)
    with tempfile.NamedTemporaryFile("w", prefix="protofs-history-", suffix=".txt", delete=False) as file:
        file.write(text)
    report.fail(f"history {number} of seed {report.seed} does not fit the reference: {problem}\n"
                f"{len(short['operations'])} of its {len(history['operations'])} operations are enough; repeat with "
                f"part_model.py --replay {file.name}:\n{text}")


def count_for(report, kinds):
    """Counts operations by kind in KINDS. The report shows only their total, and a note."""
    def count(kind, what, n=1):
        if what.startswith("operation: "):
            kinds[what.removeprefix("operation: ")] += n
            what = "operations"
        getattr(report, kind)(what, n)
    return count


def main(report):
    if model.state.wrong == "all":
        return prove(report)
    number, kinds, given_up = 0, collections.Counter(), 0
    if not report.short:
        prove(report)
    while number < SHORT_HISTORIES if report.short else report.seconds_left() > 5:
        history = make(report.seed, number)
        try:
            problem = run_history(history, count_for(report, kinds))
        except TooMany:
            problem = None
            given_up += 1
        if problem:
            failed(report, number, history, problem)
            if len(report.data()["failures"]) >= 3:
                break
        number += 1
        report.tried("histories of one process" if number % 2 else "histories of two or three processes at once")
    report.note("operations: " + ", ".join(f"{what} {n}" for what, n in kinds.most_common()))
    if given_up:
        report.note(f"{given_up} histories had more possible orders than are followed, and were left at that point")
    return None


def prove(report):
    """Self-test: breaks each rule of the model in turn, and requires a failing history, which is then minimized."""
    for rule in model.state.WRONG:
        model.state.wrong = rule
        problem, number = None, 0
        while not problem and number < WRONG_HISTORIES:
            history = make(f"wrong {rule}", number)
            problem = fails(history, 1)
            number += 1
        if not problem:
            report.fail(f"nothing notices a reference whose rule is wrong: {model.state.WRONG[rule]} ({number} histories)")
            continue
        short, problem = shrink(history, problem, WRONG_SHRINK_SECONDS)
        report.tried("wrong rules of the reference that the check notices")
        print(f"wrong: {model.state.WRONG[rule]}: history {number}, {len(history['operations'])} operations, "
              f"{len(short['operations'])} are enough: {str(problem)[:200]}", flush=True)
    model.state.wrong = None


def replay(path):
    with open(path, encoding="utf-8") as file:
        history = model.ops.load(file.read())
    problem = fails(history, int(os.environ.get("ATTEMPTS") or 1))
    print(problem or "it fits")
    sys.exit(1 if problem else 0)


def option(name):
    """Removes an option of this part from the command line, and returns its value."""
    if name not in sys.argv:
        return None
    at = sys.argv.index(name)
    value = sys.argv[at + 1] if at + 1 < len(sys.argv) else ""
    del sys.argv[at:at + 2]
    return value


if __name__ == "__main__":
    history_file, model.state.wrong = option("--replay"), option("--wrong")
    if model.state.wrong is not None and model.state.wrong not in (*model.state.WRONG, "all"):
        sys.exit("\n".join(f"{name}: {what}" for name, what in model.state.WRONG.items()))
    if history_file is not None:
        replay(history_file)
    part.run(main, title="random histories of operations against a reference, with kill -9 and restarts")
