"""Rounds in which the sides take turns, until their ratios have settled or the time is up."""

import sqlite3
import subprocess
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

import mounts
import report
from rows import Bench

FAILURES = (mounts.BenchError, OSError, subprocess.SubprocessError, sqlite3.Error)


@dataclass
class Timing:
    operations: float
    seconds: float
    deferred_s: float = 0  # afterwards, until the side had finished its delayed work
    p99_s: float = 0       # of one operation, if the workload times each


# Does the work of one round, whose number it is given.
Turn = Callable[[int], Timing]


@dataclass(frozen=True)
class Plan:
    rounds_min: int
    rounds_max: int  # bounds the space that a row fills
    budget_s: float
    idle_window_s: float = 0.1  # a daemon that does nothing for so long is idle


def plan(b: Bench, budgets: int = 1, rounds_max: int = 100) -> Plan:
    """Five rounds are the fewest that have a confidence interval."""
    return Plan(b.pick(3, 5, 9, tiny=1), rounds_max, budgets * b.budget_s, b.pick(0.1, 0.1, 0.3, tiny=0.005))


@dataclass
class Outcome:
    timings: dict[str, list[Timing]]  # by side and round; without the sides that failed
    errors: dict[str, str] = field(default_factory=dict)

    @property
    def rates(self) -> report.Rates:
        return {side: {number: one.operations / one.seconds for number, one in enumerate(rounds)} for side, rounds in self.timings.items()}

    def is_settled(self, subject: str) -> bool:
        """SUBJECT against each other side, or its own rate if there is none."""
        rates = self.rates
        ratios = [report.ratio("", "", rates, subject, [side]) for side in rates if side != subject]
        return all(one.settled for one in ratios or [report.figure("", "", "", list(rates[subject].values()))])

    def drained(self, subject: str, baseline: str) -> float | None:
        """A ratio of totals, since a median would drop the few rounds that pay for a checkpoint or a collection."""
        def rate(rounds: list[Timing]) -> float:
            return sum(one.operations for one in rounds) / sum(one.seconds + one.deferred_s for one in rounds)
        return None if {subject, baseline} & set(self.errors) else rate(self.timings[subject]) / rate(self.timings[baseline])


def take(plan: Plan, turns: Mapping[str, Turn], subject: str, clock: Callable[[], float] = time.monotonic) -> Outcome:
    """
    Each round starts with another side. Neighbouring rounds share the machine's state, and so agree too easily: a row therefore
    uses at least half of its budget.
    """
    names, begin = list(turns), clock()
    outcome = Outcome({name: [] for name in names})
    for number in range(plan.rounds_max):
        first = number % len(names)
        for name in names[first:] + names[:first]:
            if name in outcome.errors:
                continue
            try:
                outcome.timings[name].append(turns[name](number))
            except FAILURES as error:
                outcome.errors[name] = str(error) or type(error).__name__
                del outcome.timings[name]
        if subject in outcome.errors:
            break
        if number + 1 >= plan.rounds_min and clock() - begin >= plan.budget_s / (2 if outcome.is_settled(subject) else 1):
            break
    return outcome
