"""A bar chart of speed ratios as SVG. The axis is logarithmic, so twice and half as fast are bars of equal length."""

import math
from dataclasses import dataclass
from string import Template
from xml.sax.saxutils import escape

WIDTH, MARGIN, LABELS_END, AXIS_BEGIN, AXIS_END = 820, 16, 236, 280, 770
BAR, ROW_GAP = 11, 7

# The background is the chart's own, because a page's theme need not be that of the system. Image viewers lack CSS variables.
COLOURS = Template("""
text { fill: $ink } .faint { fill: $faint } .paper { fill: $paper } .grid { stroke: $grid } .one { stroke: $ink }
.s0 { fill: $s0 } .s1 { fill: $s1 } .s2 { fill: $s2 } .l0 { stroke: $s0 } .l1 { stroke: $s1 }
""")
LIGHT = COLOURS.substitute(paper="#ffffff", ink="#1f2328", faint="#59636e", grid="#d8dee4", s0="#0969da", s1="#d97706", s2="#1a7f64")
DARK = COLOURS.substitute(paper="#0d1117", ink="#e6edf3", faint="#9ea7b3", grid="#30363d", s0="#58a6ff", s1="#e3a03c", s2="#46c6a0")
STYLE = """
text { font: 13px system-ui, sans-serif }
.title { font-size: 15px; font-weight: 600 }
.small { font-size: 11px }
.l0, .l1 { fill: none; stroke-width: 1.5; stroke-linejoin: round }
""" + LIGHT + "@media (prefers-color-scheme: dark) {" + DARK + "}"


@dataclass(frozen=True)
class Bar:
    series: int  # 0, 1 or 2
    ratio: float
    text: str


@dataclass(frozen=True)
class Panel:
    title: str
    baseline: str  # what 1 stands for
    rows: dict[str, list[Bar]]


@dataclass(frozen=True)
class Axis:
    """From 2**low to 2**high."""
    low: int
    high: int

    def x(self, ratio: float) -> float:
        return AXIS_BEGIN + (math.log2(ratio) - self.low) / (self.high - self.low) * (AXIS_END - AXIS_BEGIN)


def text(x: float, y: float, content: str, style: str = "", anchor: str = "start") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" class="{style}" text-anchor="{anchor}">{escape(content)}</text>'


def rectangle(x: float, y: float, width: float, height: float, style: str) -> str:
    return f'<rect x="{x:.1f}" y="{y:.0f}" width="{width:.1f}" height="{height:.0f}" class="{style}"/>'


def draw_bar(axis: Axis, bar: Bar, y: int) -> list[str]:
    one, end = axis.x(1), axis.x(bar.ratio)
    label_x, anchor = (end + 4, "start") if bar.ratio >= 1 else (end - 4, "end")
    return [rectangle(min(one, end), y, max(abs(end - one), 1), BAR - 1, f"s{bar.series}"),
            text(label_x, y + BAR - 2, bar.text, "small", anchor)]


def draw_grid(axis: Axis, baseline: str, top: int, bottom: int) -> list[str]:
    parts = []
    for power in range(axis.low, axis.high + 1):
        x = axis.x(2.0 ** power)
        label = f"1 = {baseline}" if power == 0 else f"{2 ** power}" if power > 0 else f"1/{2 ** -power}"
        parts += [f'<line x1="{x:.1f}" x2="{x:.1f}" y1="{top}" y2="{bottom}" class="{"grid" if power else "one"}"/>',
                  text(x, bottom + 14, label, "small faint" if power else "small", "middle")]
    return parts


def draw_panel(axis: Axis, panel: Panel, y: int) -> tuple[list[str], int]:
    """Returns the elements, and where the next panel begins."""
    head = [text(MARGIN, y + 14, panel.title, "title"), text(axis.x(1) - 8, y + 36, "← slower", "small faint", "end"),
            text(axis.x(1) + 8, y + 36, "faster →", "small faint")]
    top, body = y + 44, []
    y = top + ROW_GAP
    for label, bars in panel.rows.items():
        body.append(text(LABELS_END, y + BAR * len(bars) / 2 + 4, label, anchor="end"))
        for bar in bars:
            body += draw_bar(axis, bar, y)
            y += BAR
        y += ROW_GAP
    return head + draw_grid(axis, panel.baseline, top, y) + body, y + 32


def draw(panels: list[Panel], caption: str) -> str:
    powers = [math.log2(bar.ratio) for panel in panels for bars in panel.rows.values() for bar in bars] or [0]
    axis = Axis(min(math.floor(min(powers)), -3), max(math.ceil(max(powers)), 1))
    parts, y = [], MARGIN
    for panel in panels:
        more, y = draw_panel(axis, panel, y)
        parts += more
    return document(parts, y, caption)


def document(parts: list[str], y: int, caption: str) -> str:
    """The PARTS end at Y."""
    height = y + 20
    return "\n".join([f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}">',
                      f"<style>{STYLE}</style>", rectangle(0, 0, WIDTH, height, "paper"), *parts,
                      text(MARGIN, y + 6, caption, "small faint"), "</svg>\n"])
