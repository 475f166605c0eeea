"""
Random sequences of every way to attach a store to a bucket, checked against a model. lib/ownership/ has the parts.

By default a few fixed seeds run. With SEED or SEQUENCES, that many sequences run from SEED on, JOBS at a time.
"""
import multiprocessing.connection
import os
import sys
import traceback

import pytest

from lib import SEED, Failure, check, die_with_parent, fail, remove_tree, temporary
from ownership.driver import Driver
from ownership.machines import PAUSE_LIBRARY
from ownership.model import TABLE
from ownership.move_driver import MoveDriver
from ownership.moves import STEPS as MOVE_STEPS, Moves
from ownership.sequence import STEPS, Sequence

SEQUENCES = int(os.environ.get("SEQUENCES") or bool(os.environ.get("SEED")))
JOBS = int(os.environ.get("JOBS") or 3)
# A change to sequence.py changes what each seed does. Check then that tests/mutations/ownership.toml is still detected.
QUICK_SEEDS = [5799, 4396, 3078, 815, 310, 2959, 181, 396]
SLOW_SEEDS = [3486, 641, 2987, 1935]
MOVE_SEEDS = [491, 351]

pytestmark = pytest.mark.time_limit(60 * SEQUENCES)


def report(seed, site, error):
    cause = str(error) if isinstance(error, Failure) else traceback.format_exc()
    logs = [f"{machine.name}: {line}" for machine in site.machines if os.path.exists(machine.log)
            for line in machine.said().splitlines()[-5:]]
    return "\n    ".join([f"SEED={seed} fails: {cause}", f"D={site.base}", *site.transcript, "# the ends of the logs", *logs])


def run_sequence(seed, model, driver_class):
    """Runs in a process of its own, whose exit code is the result."""
    die_with_parent()
    sequence = model(seed)
    driver, failure = driver_class(temporary(), sequence.on_s3), None
    try:
        driver.perform(sequence.do)
    except Exception as error:
        failure = report(seed, driver.site, error)
        print(failure + "\n", end="")  # in one piece
    finally:
        if not (failure and os.environ.get("KEEP")):
            remove_tree(driver.site.base)
    sys.exit(1 if failure else 0)


def run_sequences(seeds, model=Sequence, driver_class=Driver):
    check(os.path.exists(PAUSE_LIBRARY), f"{PAUSE_LIBRARY} is missing: set PROTOFS_BUILD to the build directory")
    waiting, running, failed = list(seeds), {}, []
    while waiting or running:
        while waiting and len(running) < JOBS:
            process = multiprocessing.get_context("fork").Process(target=run_sequence, args=[waiting[0], model, driver_class], daemon=True)
            process.start()
            running[process.sentinel] = process, waiting.pop(0)
        process, seed = running.pop(multiprocessing.connection.wait(running)[0])
        process.join()
        if process.exitcode != 0:
            failed.append(seed)
            check(SEQUENCES, f"seed {seed} fails")  # only a random run goes on
        if (done := len(seeds) - len(waiting) - len(running)) % 50 == 0:
            print(f"{done} of {len(seeds)} sequences, {len(failed)} failed")
    check(not failed, f"these seeds fail: {sorted(failed)}")


def check_reached(model, seeds, missing):
    for seed in seeds:
        missing -= model(seed).covered
    if missing:
        best = max(range(2000), key=lambda seed: len(model(seed).covered & missing))
        fail(f"no fixed seed reaches {missing}; {best} reaches most of that")


def test_the_fixed_seeds_reach_every_step_and_row():
    check_reached(Sequence, QUICK_SEEDS + SLOW_SEEDS, STEPS.names() | set(TABLE))
    check_reached(Moves, MOVE_SEEDS, MOVE_STEPS.names())


if SEQUENCES:
    def test_random_sequences_follow_the_model():
        run_sequences(range(SEED, SEED + SEQUENCES))

    def test_random_moves_follow_the_model():
        run_sequences(range(SEED, SEED + SEQUENCES), Moves, MoveDriver)
else:
    def test_moves_follow_the_model():
        run_sequences(MOVE_SEEDS, Moves, MoveDriver)

    def test_single_stores_follow_the_model():
        run_sequences(QUICK_SEEDS)

    @pytest.mark.full("elections, and thousands of commits")
    def test_clusters_keys_and_pruning_follow_the_model():
        run_sequences(SLOW_SEEDS)
