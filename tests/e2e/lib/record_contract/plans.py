"""Draws steps, and reports a failure with the shortest list of steps that it finds for it."""
import contextlib
import os
import random
import time
from collections.abc import Callable, Iterable, Iterator

from lib import Failure

from .rigs import Rig
from .trial import SHELL_LINES, TOOLS, Trial, trial_on

Setup = Callable[[], contextlib.AbstractContextManager[Rig]]
Plan = Callable[[Trial], Iterable[str]]

PROGRAMS = [f"p{number}" for number in range(6)]
PATHS = ["a"] * 8 + ["b"] * 4 + ["c.json"] * 3 + ["d/a"] * 2 + ["d/b.json", "d"]
SIZES = [3, 7, 20, 41] * 5 + [4095, 4096, 4097, 9000, 65_536, 70_000, 300_000]
MODES = ["0o644", "0o600", "0o640", "0o755", "0o666"]
FLAGS = ["RDONLY", "RDONLY", "WRONLY", "RDWR", "RDWR", "RDWR|CREAT", "WRONLY|CREAT|EXCL", "WRONLY|TRUNC", "RDWR|CREAT|TRUNC",
         "WRONLY|CREAT|TRUNC", "WRONLY|CREAT|TRUNC", "WRONLY|CREAT|APPEND", "WRONLY|CREAT|APPEND", "RDWR|APPEND", "WRONLY|TRUNC|APPEND"]

# The steps and their weights. {file} is a program and one of its slots.
CALLS = {
    "open {program} {slot} {path} {flags} {mode}": 22, "close {file}": 13, "write {file} {size}": 24, "read {file}": 8, "fsync {file}": 4,
    "seek {file} {size}": 2, "ftruncate {file} 0": 2, "ftruncate {file} {size}": 2, "fchmod {file} {mode}": 1, "dup {file} {slot}": 2,
    "lock {file} EX": 3, "lock {file} SH": 2, "unlock {file}": 6, "fork {holder} {program}": 2, "exit {program}": 3, "kill {holder}": 3,
    "rename {program} {path} {other}": 5, "unlink {program} {path}": 3, "truncate {program} {path} 0": 0.5,
    "truncate {program} {path} {size}": 1, "mkdir {program} d": 1.5, "rmdir {program} d": 1, "mkdir {program} {path}": 0.1,
    "rmdir {program} {path}": 1, "chmod {program} {path} {mode}": 2, "chown {program} {path} {slot}": 1,
    "shell {slot} {line} {path} {other}": 12, "look": 25, "sync": 1.5, "snapshot": 0.3, "copies": 0.2, "tool {tool}": 0.2,
}
FAULTS = ["crash", "stop", "shortage {file} quota {size} {during}"]
FULL_DISK = ["shortage {file} disk {size} {during}"]
FAILOVERS = ["crash", "promote", "crash {slot}", "stop {slot}"]


def drawn(rng: random.Random, count: int, faults: list[str]) -> Plan:
    """COUNT calls before each of the FAULTS, and after the last one. In the end the copies and a remount must equal the model."""
    def fill(trial: Trial, step: str) -> str:
        holder, slot = rng.choice(list(trial.model.descriptors) or [("p0", 0)])
        return step.format(
            file=f"{holder} {slot}", holder=holder, program=rng.choice(PROGRAMS), slot=rng.randrange(3), path=rng.choice(PATHS),
            other=rng.choice(PATHS), flags=rng.choice(FLAGS), mode=rng.choice(MODES), size=rng.choice(SIZES),
            during=rng.choice([0, 0, 5, 300_000]), line=rng.choice(list(SHELL_LINES)), tool=rng.choice(list(TOOLS)))

    def calls(trial: Trial, count: int) -> Iterator[str]:
        for step in rng.choices(list(CALLS), list(CALLS.values()), k=count):
            is_crowded = step.startswith(("open", "dup", "fork")) and len(trial.model.descriptors) >= 6
            yield fill(trial, "close {file}" if is_crowded else step)

    def plan(trial: Trial) -> Iterator[str]:
        for fault in faults:
            yield from calls(trial, count)
            while True:
                before = len(trial.taken)
                yield fill(trial, fault)
                if len(trial.taken) > before:
                    break
                yield from calls(trial, 1)
        yield from calls(trial, count)
        yield from [f"close {program} {slot}" for program, slot in trial.model.descriptors]
        yield from ("copies", "stop")
    return plan


def listed(steps: str) -> Plan:
    return lambda _: [step.strip() for step in steps.split(";")]


def attempt(setup: Setup, plan: Plan) -> tuple[list[str], Exception | None]:
    """The steps that were taken, and how the last one failed."""
    taken: list[str] = []
    try:
        with setup() as rig, trial_on(rig) as trial:
            taken = trial.taken
            for step in plan(trial):
                trial.take(step)
    except (AssertionError, OSError) as error:
        return taken, error
    return taken, None


def shrink(setup: Setup, steps: list[str], error: Exception) -> tuple[list[str], Exception]:
    deadline = time.monotonic() + float(os.environ.get("SHRINK") or 60)
    size = len(steps)
    while size := size // 2:
        for end in range(len(steps) - 1, 0, -size):
            if time.monotonic() > deadline:
                return steps, error
            taken, other = attempt(setup, listed(";".join(steps[:max(0, end - size)] + steps[end:])))
            if other and 0 < len(taken) < len(steps):
                steps, error = taken, other
    return steps, error


def follow(setup: Setup, plan: Plan) -> list[str]:
    """Returns the steps that were taken. The variable STEPS replaces the plan."""
    steps, error = attempt(setup, listed(os.environ["STEPS"]) if "STEPS" in os.environ else plan)
    if error:
        steps, error = shrink(setup, steps, error)
        raise Failure(f"the last of these steps fails; repeat them with\nSTEPS='{'; '.join(steps)}'\n{error}") from error
    return steps
