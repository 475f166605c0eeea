"""
Random sequences of every way to attach a store to a bucket, checked against a model. lib/ownership/ has the parts.

Fixed seeds reach every step. Then SEQUENCES further ones run from SEED on, JOBS at a time.
"""
import multiprocessing.connection
import os
import re
import sys
import tempfile
import traceback

import pytest

from lib import SEED, check, die_with_parent, fail, remove_tree, temporary
from ownership.driver import Driver
from ownership.model import TABLE
from ownership.move_driver import MoveDriver
from ownership.moves import STEPS as MOVE_STEPS, Moves
from ownership.sequence import STEPS, Sequence

SEQUENCES = int(os.environ.get("SEQUENCES") or 2)
JOBS = int(os.environ.get("JOBS") or 3)
# A change to sequence.py changes what each seed does. Check then that tests/mutations/ownership.toml is still detected.
QUICK_SEEDS = [5799, 4396, 3078, 815, 310, 2959, 181, 396]
SLOW_SEEDS = [3486, 641, 2987, 1935]
MOVE_SEEDS = [491, 351]

pytestmark = pytest.mark.time_limit(60 * SEQUENCES)


def log_ends(site, count):
    """The log that changed last comes first."""
    machines = sorted((one for one in site.machines if os.path.exists(one.log)), key=lambda one: -os.path.getmtime(one.log))
    return [f"{machine.name}: {line}" for machine in machines for line in machine.said().splitlines()[-count:]]


def report(seed, site, error):
    """The summary of a test run keeps only the first eight lines, so those stand alone."""
    calls = [f"{frame.name}:{frame.lineno}" for frame in traceback.extract_tb(error.__traceback__) if "/ownership/" in frame.filename]
    steps = [line[2:] for line in site.transcript if re.match(r"# \S", line)]
    commands = [line for line in site.transcript if not line.startswith("#")]
    lines = [f"SEED={seed} fails: {type(error).__name__}: {' '.join(str(error).split())}",
             f"in {' > '.join(calls)}",
             f"the last of {len(steps)} steps: {', '.join(steps[-4:])}",
             f"the last commands: {'; '.join(commands[-2:])}",
             *log_ends(site, 1), traceback.format_exc(), *site.transcript, "# the ends of the logs", *log_ends(site, 5)]
    return "\n".join(lines).replace(site.base, "$D") + f"\nD={site.base}"


def run_sequence(seed, model, driver_class, report_file):
    """Runs in a process of its own, whose exit code is the result."""
    die_with_parent()
    sequence = model(seed)
    driver, failure = driver_class(temporary(), sequence.on_s3), None
    try:
        driver.perform(sequence.do)
    except Exception as error:
        failure = report(seed, driver.site, error)
        report_file.write(failure.encode(errors="replace"))
    finally:
        if not (failure and os.environ.get("KEEP")):
            remove_tree(driver.site.base)
    sys.exit(1 if failure else 0)


def run_sequences(seeds, model=Sequence, driver_class=Driver, go_on=False):
    waiting, running, failed = list(seeds), {}, {}
    while waiting or running:
        while waiting and len(running) < JOBS:
            seed, report_file = waiting.pop(0), tempfile.TemporaryFile(buffering=0)
            process = multiprocessing.get_context("fork").Process(
                target=run_sequence, args=[seed, model, driver_class, report_file], daemon=True)
            process.start()
            running[process.sentinel] = process, seed, report_file
        process, seed, report_file = running.pop(multiprocessing.connection.wait(running)[0])
        process.join()
        with report_file:
            if process.exitcode != 0:
                report_file.seek(0)
                failed[seed] = report_file.read().decode() or f"SEED={seed} fails with exit code {process.exitcode}, and no report"
                check(go_on, failed[seed])
                print(failed[seed])
        if (done := len(seeds) - len(waiting) - len(running)) % 50 == 0:
            print(f"{done} of {len(seeds)} sequences, {len(failed)} failed")
    if failed:
        fail(f"these seeds fail: {sorted(failed)}\n{failed[min(failed)]}")


def check_reached(model, seeds, missing):
    for seed in seeds:
        missing -= model(seed).covered
    if missing:
        best = max(range(2000), key=lambda seed: len(model(seed).covered & missing))
        fail(f"no fixed seed reaches {missing}; {best} reaches most of that")


def test_the_fixed_seeds_reach_every_step_and_row():
    check_reached(Sequence, QUICK_SEEDS + SLOW_SEEDS, STEPS.names() | set(TABLE))
    check_reached(Moves, MOVE_SEEDS, MOVE_STEPS.names())


def test_moves_follow_the_model():
    run_sequences(MOVE_SEEDS, Moves, MoveDriver)


def test_single_stores_follow_the_model():
    run_sequences(QUICK_SEEDS)


def test_clusters_keys_and_pruning_follow_the_model():
    run_sequences(SLOW_SEEDS)


def test_random_sequences_follow_the_model():
    run_sequences(range(SEED, SEED + SEQUENCES), go_on=True)


def test_random_moves_follow_the_model():
    run_sequences(range(SEED, SEED + SEQUENCES), Moves, MoveDriver, go_on=True)
