"""From raw samples to ratios, verdicts, a table and JSON."""

import json
import math
import statistics
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from typing import Any

Rates = dict[str, dict[int, float]]  # side -> round -> operations a second
CONFIDENCE = 0.9
TOLERANCE = 0.1  # the width of a settled row's confidence interval, as a part of its median


@dataclass
class Beside:
    """A further side of a row."""
    value: float    # its own figure, as the row's value is that of protofs
    speedup: float  # protofs's rate divided by its rate: the median, and the spread
    p10: float
    p90: float
    settled: bool | None


@dataclass
class Result:
    """One line of the table."""
    row: str
    what: str
    unit: str                  # "ratio", "s", "ms", "MiB", "KiB", "/s", "B/B" (fetched for each read); "PUTs" or "GETs": as long as so many
    value: float | None = None  # the median
    p10: float | None = None
    p90: float | None = None
    limit: float | None = None  # the contract's figure; None: shown for information
    at_most: bool = False       # the limit is a ceiling, not a floor
    samples: int = 0
    rates: dict = field(default_factory=dict)  # side -> median operations a second
    note: str = ""
    error: str = ""
    operation: str = ""         # what the rates count
    beside: dict[str, Beside] = field(default_factory=dict)
    interval: tuple[float, float] | None = None  # the median's confidence interval
    settled: bool | None = None   # another run should agree within TOLERANCE; None: measured once
    drained: float | None = None  # the ratio if each side's time includes the work that it deferred
    series: dict[str, list[tuple[float, float]]] = field(default_factory=dict)  # of a soak run: side -> (second, sample)
    thirds: list[float] = field(default_factory=list)                           # its level in each third of that run
    requests: dict[str, tuple[float, float]] = field(default_factory=dict)      # side -> (mean microseconds, count a transaction)

    @property
    def verdict(self):
        if self.error:
            return "FAILED"
        if self.limit is None or self.value is None:
            return "-"
        met = self.value <= self.limit if self.at_most else self.value >= self.limit
        return "ok" if met else "MISS"


def percentile(values, part):
    ordered = sorted(values)
    return ordered[min(len(ordered) - 1, int(len(ordered) * part))]


def median_interval(values: Sequence[float]) -> tuple[float, float] | None:
    """By order statistics, which assume no distribution. None if there are too few VALUES for that CONFIDENCE."""
    ordered, count = sorted(values), len(values)
    rank, tail = 0, 0.0
    while (tail := tail + math.comb(count, rank) / 2 ** count) <= (1 - CONFIDENCE) / 2:
        rank += 1
    return (ordered[rank - 1], ordered[-rank]) if rank else None


def agree(low: float, high: float, median: float) -> bool:
    return high - low <= TOLERANCE * median


def parse_samples(text):
    """row -> side -> list of rates by round; and the list of single values."""
    rates: dict[str, dict[str, dict[int, float]]] = {}
    values = []
    for line in text.splitlines():
        sample = json.loads(line)
        if "value" in sample:
            values.append(sample)
            continue
        sides = rates.setdefault(sample["row"], {})
        sides.setdefault(sample["side"], {})[sample["round"]] = sample["ops"] / sample["seconds"]
    return rates, values


def median_rates(sides):
    return {side: statistics.median(rounds.values()) for side, rounds in sides.items()}


def ratio(row, what, sides, subject, rivals, limit=None, choose=None):
    """
    SUBJECT's rate divided by a rival's, round by round. Of several RIVALS the one is taken whose median
    rate CHOOSE (min: the slowest, max: the fastest) picks.
    """
    medians = median_rates(sides)
    rival = (choose or min)(rivals, key=lambda side: medians[side])
    ratios = [rate / sides[rival][n] for n, rate in sides[subject].items()]
    result = figure(row, what, "ratio", ratios, limit, False, f"against {rival}")
    result.rates = medians
    return result


def comparison(row: str, what: str, rates: Rates, errors: dict[str, str], subject: str, baseline: str,
               limit: float | None, as_time: bool = False) -> Result:
    """SUBJECT and all further sides against BASELINE. AS_TIME: a ratio of times, where less is better, instead of rates."""
    def against_baseline(side: str) -> Result:
        above, below = (baseline, side) if as_time else (side, baseline)
        return ratio(row, what, rates, above, [below], limit)

    error = "; ".join(f"{side}: {text}" for side, text in errors.items())
    if subject in errors or baseline in errors:
        return Result(row, what, "", error=error)
    result = against_baseline(subject)
    result.at_most, result.note, result.error = as_time, f"against {baseline}", error
    for side in rates:
        if side not in (subject, baseline):
            own, speedup = against_baseline(side), ratio(row, what, rates, subject, [side])
            assert own.value and speedup.value and speedup.p10 and speedup.p90
            result.beside[side] = Beside(own.value, speedup.value, speedup.p10, speedup.p90, speedup.settled)
    return result


def figure(row, what, unit, values, limit=None, at_most=True, note=""):
    median, interval = statistics.median(values), median_interval(values)
    settled = None if len(values) == 1 else interval is not None and agree(*interval, median)
    return Result(row, what, unit, median, percentile(values, 0.1), percentile(values, 0.9), limit, at_most, len(values),
                  note=note, interval=interval, settled=settled)


def mark(settled: bool | None) -> str:
    """Precedes a figure."""
    return "≈" if settled is False else ""


def text_of(value, unit):
    if value is None:
        return ""
    if unit == "/s":
        return f"{value:,.0f}"
    return f"{value:.2f}" if value < 100 else f"{value:.0f}"


def beside_cells(result: Result, side: str) -> tuple[str, str]:
    found = result.beside.get(side)
    if not found:
        return "", ""
    return text_of(found.value, result.unit), f"{mark(found.settled)}{found.speedup:.2f} ({found.p10:.2f}-{found.p90:.2f})"


def table(results: list[Result]) -> str:
    further = list(dict.fromkeys(side for result in results for side in result.beside))
    head = ("row", "what", "median", "p10-p90", "rounds", "drained",
            *(title for side in further for title in (side, f"protofs/{side}")),
            "wanted", "verdict", "rates a second (noisy)")
    lines = [head]
    for r in results:
        wanted = "" if r.limit is None else f"{'<=' if r.at_most else '>='} {text_of(r.limit, r.unit)}"
        spread = "" if r.p10 is None else f"{text_of(r.p10, r.unit)}-{text_of(r.p90, r.unit)}"
        median = mark(r.settled) + text_of(r.value, r.unit)
        if r.value is not None and r.unit != "ratio":
            median += " " + r.unit
        rates = ", ".join(f"{side} {rate:,.{0 if rate >= 10 else 2}f}" for side, rate in r.rates.items())
        rates += f" {r.operation}" if rates and r.operation else ""
        tail = "; ".join(part for part in (r.error, r.note, rates) if part)
        beside = [cell for side in further for cell in beside_cells(r, side)]
        lines.append((r.row, r.what, median, spread, str(r.samples), text_of(r.drained, "ratio"), *beside, wanted, r.verdict, tail))
    widths = [max(len(line[i]) for line in lines) for i in range(len(head) - 1)]
    out = []
    for line in lines:
        cells = [cell.ljust(width) for cell, width in zip(line, widths)]
        out.append("  ".join([*cells, line[-1]]).rstrip())
    if any(one.settled is False for r in results for one in r.beside.values()) or any(r.settled is False for r in results):
        out.append(f"{mark(False)} did not settle: another run may differ by more than {TOLERANCE:.0%}")
    return "\n".join(out)


def legend(about: dict[str, Any], sides: dict[str, dict[str, str]]) -> str:
    lines = [f"{name}: {side['what']}\n    fsync: {side['fsync']}" for name, side in sides.items()]
    return "\n".join([*lines, ", ".join(f"{key} {value}" for key, value in about.items())])


def to_json(results: list[Result], about: dict[str, Any], sides: dict[str, dict[str, str]], scale: str, groups: list[str]) -> str:
    rows = [{**asdict(result), "verdict": result.verdict} for result in results]
    return json.dumps({"machine": about, "scale": scale, "groups": groups, "sides": sides, "rows": rows}, indent=2) + "\n"
