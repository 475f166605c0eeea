#!/usr/bin/env python3
"""
Writes a run's figures into the manual: docs/speed.svg, and the marked passages of docs/reference/performance.md.

The files are what `./dev bench --json` wrote for one commit on one machine: the set files on each kind of ext4, and the
group distant. If a row is in several files, the last one counts.
"""

import argparse
import json
import re
import sys
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import chart
from host import TOP

Row = dict[str, Any]  # as in the JSON
KINDS = {True: "ext4 with a journal", False: "ext4 without a journal"}
REQUIRED = ("tree-append", "tree-sqlite", "tree-sqlite-reused", "pgbench", "tree-clone", "tree-untar", "tree-write", "tree-read")
DISTANT_REQUIRED = ("distant-fsync", "distant-read")


class Unusable(Exception):
    """The results cannot be published; the text says why."""


@dataclass
class Run:
    identity: dict[str, Any] = field(default_factory=dict)  # what all of its files agree on
    files: dict[bool, dict[str, Row]] = field(default_factory=lambda: {True: {}, False: {}})  # by whether ext4 has a journal
    bucket: dict[bool, dict[str, Row]] = field(default_factory=lambda: {True: {}, False: {}})
    distant: dict[str, Row] = field(default_factory=dict)
    on_loop: dict[bool, bool] = field(default_factory=dict)

    def add(self, found: dict[str, Any]) -> None:
        machine = found["machine"]
        identity = {key: machine[key] for key in ("commit", "version", "cpu", "cpus", "kernel")} | {"scale": found["scale"]}
        for key, value in self.identity.items():
            if identity[key] != value:
                raise Unusable(f"it belongs to another run: {key} is {identity[key]}, not {value}")
        if machine["file_system"] != "ext4" or machine["journal"] is None:
            raise Unusable(f"it was measured on {machine['file_system']}, not on a known kind of ext4")
        self.identity, journal = identity, machine["journal"]
        for row in found["rows"]:
            name = row["row"]
            for rows in self.distant, self.bucket[journal], self.files[journal]:
                if rows.get(group := name.partition("-")[0], {}).get("error"):
                    del rows[group]  # an earlier failure of the whole group
            if name.startswith("distant"):
                self.distant[name] = row
            elif name.startswith("bucket"):
                self.bucket[journal][name.replace("bucket-", "tree-")] = row
            elif name.startswith(("tree", "fio", "pgbench")) and name != "tree-beside":
                self.files[journal][name] = row
                self.on_loop[journal] = machine["loop_device"]

    def check(self) -> None:
        """A row that failed, or that one kind lacks, must not vanish from the manual unnoticed."""
        for rows in *self.files.values(), *self.bucket.values(), self.distant:
            for row in rows.values():
                if row["error"]:
                    raise Unusable(f"{row['row']} failed: {row['error']}")
        missing = [f"{name} on {KINDS[journal]}" for journal, rows in self.files.items()
                   for name in dict.fromkeys([*REQUIRED, *self.files[not journal]]) if name not in rows]
        missing += [name for name in DISTANT_REQUIRED if name not in self.distant]
        missing += [] if self.bucket[True] else [f"bucket on {KINDS[True]}"]
        if missing:
            raise Unusable(f"these rows are missing: {', '.join(missing)}")


def load(paths: list[Path]) -> Run:
    run = Run()
    for path in paths:
        try:
            run.add(json.loads(path.read_text(encoding="utf-8")))
        except (ValueError, LookupError, TypeError) as error:
            raise Unusable(f"{path} is not what ./dev bench --json writes ({error!r})") from error
        except Unusable as error:
            raise Unusable(f"{path}: {error}") from error
    run.check()
    return run


def number(value: float) -> str:
    return f"{value:.2f}" if value < 10 else f"{value:.1f}"


def milliseconds(row: Row, side: str) -> str:
    return f"{1000 / row['rates'][side]:.0f} ms"


def machine_text(run: Run) -> str:
    known = run.identity
    scale = "" if known["scale"] == "default" else f", --{known['scale']}"
    return f"Version {known['version']}, {known['cpus']} cores of {known['cpu']}, Linux {known['kernel']}{scale}"


def draw_chart(run: Run) -> str:
    files = {row["what"]: [chart.Bar(series, value := run.files[journal][name]["value"], number(value))
                           for series, journal in enumerate(KINDS)] for name, row in run.files[True].items()}
    distant = {row["what"]: [chart.Bar(2, 1 / row["value"], milliseconds(row, "cloud"))] for row in run.distant.values()}
    put, get = (milliseconds(run.distant[name], "bare") for name in DISTANT_REQUIRED)
    return chart.draw([chart.Panel("Speed of protofs, relative to the ext4 below it", "ext4", dict(enumerate(KINDS.values())), files),
                       chart.Panel("With the bucket 25 ms away, relative to one bare request", "one request",
                                   {2: f"a bare PUT takes {put}, a bare GET {get}"}, distant)],
                      f"{machine_text(run)}. Medians; logarithmic scale.")


# ---- Passages ---------------------------------------------------------------------------------------

def table(head: list[str], lines: list[list[str]]) -> str:
    def line(cells: list[str]) -> str:
        return "|" + "".join(f" {cell} |" if cell else " |" for cell in cells)
    return "\n".join([line(head), "|---" * len(head) + "|", *map(line, lines)])


def bold_if(condition: bool, cell: str) -> str:
    return f"**{cell}**" if condition else cell


def further_sides(rows: dict[str, Row]) -> list[str]:
    return list(dict.fromkeys(side for row in rows.values() for side in row["beside"]))


def beside_cells(row: Row, sides: list[str], key: str) -> list[str]:
    return [number(row["beside"][side][key]) if side in row["beside"] else "" for side in sides]


def files_table(run: Run) -> str:
    def result(row: Row) -> str:
        return bold_if(round(row["value"], 2) < 1, number(row["value"]))

    further, lines = further_sides(run.files[True]), []
    for name, row in run.files[True].items():
        rate = f"{float(format(row['rates']['mount'], '.3g')):,.0f}" + (" MiB" if row["operation"] == "MiB" else "")
        bucket = run.bucket[True].get(name)
        lines.append([row["what"], rate, result(row), f"{number(row['p10'])}-{number(row['p90'])}", result(run.files[False][name]),
                      number(bucket["value"]) if bucket else "", *beside_cells(row, further, "speedup")])
    return table(["workload", "per second", "journal", "range", "no journal", "bucket", *(f"against {side}" for side in further)], lines)


def distant_table(run: Run) -> str:
    further = further_sides(run.distant)
    return table(["workload", "time", "in bare requests", "goal", *further],
                 [[row["what"], milliseconds(row, "cloud"), f"{number(row['value'])} {row['unit']}",
                   bold_if(row["verdict"] == "MISS", f"{row['limit'] or ''}"), *beside_cells(row, further, "value")]
                  for row in run.distant.values()])


def run_paragraph(run: Run) -> str:
    with_journal, without = ("a loop device" if run.on_loop[journal] else "the disk" for journal in KINDS)
    return f"{machine_text(run)}.\nThe ext4 with a journal is on {with_journal}, the one without on {without}."


def filled(page: Path, passages: dict[str, str]) -> str:
    """PAGE, with each passage between its line <!-- bench: NAME --> and the next <!-- end -->."""
    content = page.read_text(encoding="utf-8")
    for name, passage in passages.items():
        found = re.search(f"<!-- bench: {name} -->\n(.*?)<!-- end -->", content, re.DOTALL)
        if not found:
            raise Unusable(f"{page} has no passage <!-- bench: {name} -->")
        content = f"{content[:found.start(1)]}{passage}\n{content[found.end(1):]}"
    return content


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("results", metavar="FILE", type=Path, nargs="+")
    parser.add_argument("--into", metavar="DIR", type=Path, default=TOP, help="the checkout to change (default: this one)")
    args = parser.parse_args()
    page = args.into / "docs/reference/performance.md"
    try:
        run = load(args.results)
        outputs = {args.into / "docs/speed.svg": draw_chart(run),
                   page: filled(page, {"run": run_paragraph(run), "files": files_table(run), "distant": distant_table(run)})}
        for path, content in outputs.items():
            path.write_text(content, encoding="utf-8")
    except (Unusable, OSError) as error:
        print(f"publish: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
