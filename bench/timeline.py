"""The throughput of soak runs over time, as SVG."""

import math
from typing import Any

import chart
from chart import BAR, MARGIN, rectangle, text

LEFT, RIGHT, HEIGHT = 64, chart.WIDTH - 36, 180
NAMES = {"mount": "protofs", "ext4": "ext4"}


def round_step(span: float) -> int:
    """Divides SPAN into about six parts at most."""
    power = 10 ** max(0, math.floor(math.log10(max(span, 1) / 6.1)))
    return next(factor * power for factor in (1, 2, 5, 10) if factor * power * 6.1 >= span)


def draw_panel(row: dict[str, Any], y: int) -> tuple[list[str], int]:
    """Returns the elements, and where the next panel begins."""
    seconds, peak = (max(column) for column in zip(*(point for series in row["series"].values() for point in series)))
    step, bottom = round_step(peak), y + 48 + HEIGHT
    ceiling = (int(peak / step) + 1) * step

    def x_of(second: float) -> float:
        return LEFT + (RIGHT - LEFT) * second / seconds

    def y_of(rate: float) -> float:
        return bottom - HEIGHT * rate / ceiling

    parts = [text(MARGIN, y + 14, f"pgbench, {row['what']} per second", "title")]
    for rate in range(0, ceiling + 1, step):
        parts += [f'<line x1="{LEFT}" x2="{RIGHT}" y1="{y_of(rate):.1f}" y2="{y_of(rate):.1f}" class="{"grid" if rate else "one"}"/>',
                  text(LEFT - 6, y_of(rate) + 4, f"{rate:,}", "small faint", "end")]
    unit, unit_s = ("min", 60) if seconds >= 180 else ("s", 1)
    for tick in range(0, int(seconds / unit_s) + 1, round_step(seconds / unit_s)):
        parts.append(text(x_of(tick * unit_s), bottom + 15, f"{tick} {unit}", "small faint", "middle"))
    for index, (side, name) in enumerate(NAMES.items()):
        points = " ".join(f"{x_of(second):.1f},{y_of(rate):.1f}" for second, rate in row["series"].get(side, []))
        mean, x = f", mean {row['rates'][side]:,.0f}" if side in row["rates"] else "", MARGIN + 190 * index
        parts += [rectangle(x, y + 24, BAR, BAR, f"s{index}"), text(x + BAR + 5, y + 34, name + mean),
                  f'<polyline points="{points}" class="l{index}"/>']
    return parts, bottom + 36


def draw(rows: list[dict[str, Any]], machine: str) -> str:
    """ROWS are as in the JSON. Each soak run among them gets a panel."""
    parts, y = [], MARGIN
    for row in rows:
        if row["series"] and row["row"].endswith("-throughput"):
            more, y = draw_panel(row, y)
            parts += more
    return chart.document(parts, y, f"{machine}. The sides ran one after the other.")
