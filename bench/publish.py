#!/usr/bin/env python3
"""
Writes a run's figures into the manual: docs/speed.svg, docs/soak.svg, and the marked passages of docs/reference/performance.md.

The files are what `./dev bench --json` wrote for one commit on one default ext4. Only the passages and charts of their groups
change. If a row is in several files, the last one counts.
"""

import argparse
import json
import re
import sys
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import chart
import model_disk
import timeline
from host import TOP
from report import mark

Row = dict[str, Any]  # as in the JSON
# The last row of each group: a group that has it was not cut short.
LAST_ROWS = {"tree": "tree-read", "fio": "fio-randwrite", "bucket": "bucket-sqlite-reused", "distant": "distant-scan", "soak": "soak-",
             "database-commits": "database-overwrite-p99", "database-pgbench": "database-request-getxattr",
             "pgbench": "pgbench-load", "pgbench-bucket": "pgbench-zstd", "amplification": "amplification-written",
             "gp3-files": "gp3-read", "gp3-remote": "gp3-clone", "gp3-beside": "gp3-beside-gc", "gp3-aging": "gp3-table-gc",
             "iops": "iops-sqlite-writes", "user": "user-model-read", "writers": "writers-write"}
GP3_GROUPS = ("gp3-files", "gp3-remote", "gp3-aging", "gp3-beside")
MODELS = {"gp3": model_disk.GP3, "iops": model_disk.LOW_IOPS}  # by passage
CHART_GROUPS = ("tree", "pgbench", "gp3-files")
CHART_PANELS = {"Speed of protofs on a fast local disk, relative to the default ext4 below it":
                ("tree-append", "tree-write", "pgbench", "tree-read", "tree-sqlite-reused", "tree-untar"),
                f"The same on {model_disk.GP3}": ("gp3-append", "gp3-read", "gp3-sqlite")}
SIDES = {"mount": "protofs", "passthrough": "passthrough", "ext4": "ext4"}  # their titles


class Unusable(Exception):
    """The results cannot be published; the text says why."""


@dataclass
class Run:
    identity: dict[str, Any] = field(default_factory=dict)  # what all of its files agree on
    groups: set[str] = field(default_factory=set)
    rows: dict[str, Row] = field(default_factory=dict)
    failures: dict[str, str] = field(default_factory=dict)  # by row or group

    def add(self, found: dict[str, Any], force: bool) -> None:
        machine = found["machine"]
        on_model = found["groups"] and set(found["groups"]) <= {*GP3_GROUPS, "iops"}  # which has its own ext4
        keys = ("version", "cpu", "cpus", "kernel", *([] if on_model else ["loop_device"]), *([] if force else ["commit"]))
        identity = {key: machine[key] for key in keys} | {"scale": found["scale"]}
        for key, value in self.identity.items():
            if identity.get(key, value) != value:
                raise Unusable(f"it belongs to another run: {key} is {identity[key]}, not {value}")
        if not on_model and (machine["file_system"] != "ext4" or not machine["journal"]):
            raise Unusable("it was not measured on ext4 with a journal; use --ext4, or such a directory as --dir")
        self.identity |= identity
        self.groups.update(found["groups"])
        for group in set(found["groups"]) - {"soak"}:  # one soak run does not make up for another
            self.failures.pop(group, None)
        for row in found["rows"]:
            if row["error"]:
                self.failures[row["row"]] = row["error"]
            else:
                self.failures.pop(row["row"], None)
                self.rows[row["row"]] = row

    def gaps(self, groups: tuple[str, ...]) -> dict[str, str]:
        """A row that failed or is missing must not vanish from the manual unnoticed. A row's first word is that of its group."""
        prefixes = tuple(group.partition("-")[0] for group in groups)
        return ({group: "is missing or incomplete" for group in groups if not self.select(LAST_ROWS[group])} |
                {name: f"failed: {error}" for name, error in self.failures.items() if name.startswith(prefixes)})

    def select(self, *prefixes: str) -> list[Row]:
        return [row for prefix in prefixes for name, row in self.rows.items() if name.startswith(prefix) and name != "tree-beside"]


def load(paths: list[Path], force: bool) -> Run:
    run = Run()
    for path in paths:
        try:
            run.add(json.loads(path.read_text(encoding="utf-8")), force)
        except (ValueError, LookupError, TypeError) as error:
            raise Unusable(f"{path} is not what ./dev bench --json writes ({error!r})") from error
        except Unusable as error:
            raise Unusable(f"{path}: {error}") from error
    return run


def number(value: float) -> str:
    """With three digits."""
    return f"{value:.2f}" if value < 10 else f"{value:.1f}" if value < 100 else f"{float(format(value, '.3g')):,.0f}"


def median(row: Row) -> str:
    return mark(row["settled"]) + number(row["value"])


def versus(row: Row, side: str) -> Row:
    """ROW with its ratio to SIDE, which is its baseline or a further side."""
    other = row["beside"].get(side)
    return row | {"value": other["speedup"] ** (-1 if row["at_most"] else 1), "settled": other["settled"]} if other else row


def milliseconds(row: Row, side: str) -> str:
    return f"{1000 / row['rates'][side]:.0f} ms"


def machine_text(run: Run) -> str:
    known = run.identity
    scale = "" if known["scale"] == "default" else f", --{known['scale']}"
    return f"Version {known['version']}, {known['cpus']} cores of {known['cpu']}, Linux {known['kernel']}{scale}"


def gp3_rows(run: Run) -> tuple[list[Row], list[Row]]:
    """Those that are relative to ext4, and those that are relative to SQLite alone."""
    beside = run.select("gp3-beside")
    return [row for row in run.select("gp3") if row not in beside], beside


def draw_chart(run: Run) -> str:
    def bars(series: int, names: tuple[str, ...]) -> dict[str, list[chart.Bar]]:
        rows = [versus(run.rows[name], "ext4") for name in names if name in run.rows]
        return {row["what"]: [chart.Bar(series, row["value"], median(row))] for row in rows}

    panels = [chart.Panel(title, "ext4", bars(series, names)) for series, (title, names) in enumerate(CHART_PANELS.items())]
    return chart.draw(panels, f"{machine_text(run)}. Medians; logarithmic scale; {mark(False)} did not settle.")


# ---- Passages ---------------------------------------------------------------------------------------

def table(head: list[str], lines: list[list[str]]) -> str:
    def line(cells: list[str]) -> str:
        return "|" + "".join(f" {cell} |" if cell else " |" for cell in cells)
    return "\n".join([line(head), "|---" * len(head) + "|", *map(line, lines)])


def bold_if(condition: bool, cell: str) -> str:
    return f"**{cell}**" if condition else cell


def rows_table(head: list[str], rows: list[Row], cells: Callable[[Row], list[str]]) -> str:
    """Goals and the sides of --beside are for developers, and stay in the run's own report."""
    return table(["workload", *head], [[row["what"], *cells(row)] for row in rows])


def ratio_to(side: str, row: Row) -> str:
    if side not in row["rates"]:
        return ""
    row = versus(row, side)
    value = round(row["value"], 2)
    return bold_if(value > 1 if row["at_most"] else value < 1, median(row))


def files_passage(run: Run) -> str:
    def cells(row: Row) -> list[str]:
        bucket = run.rows.get(f"bucket-{row['row'].removeprefix('tree-')}")
        return [number(row["rates"]["mount"]) + (" MiB" if row["operation"] == "MiB" else ""), ratio_to("ext4", row),
                "-".join(map(number, row["interval"] or [])), number(row["drained"]), ratio_to("passthrough", row),
                median(bucket) if bucket else ""]

    return (rows_table(["per second", "to ext4", "interval", "drained", "to passthrough", "bucket"], run.select("tree", "fio"), cells) +
            "\n\n*Interval* is the median's 90 % confidence interval. *Drained* also charges both sides for the writes that they deferred.")


def sides_table(rows: list[Row]) -> str:
    def absolute(name: str, rate: float) -> str:
        if name.endswith("-p99"):
            return f"{number(1000 / rate)} ms"
        return f"{number(1 / rate)} s" if name.endswith("-load") else f"{number(rate)} /s"

    def cells(row: Row) -> list[str]:
        if row["unit"] == "ratio":
            return [*(absolute(row["row"], row["rates"][side]) if side in row["rates"] else "" for side in SIDES),
                    ratio_to("passthrough", row), ratio_to("ext4", row)]
        rate = f", at {number(row['rates']['bucket'])} /s" if "bucket" in row["rates"] else ""
        return [f"{median(row)} {row['unit']}{rate}", "", "", "", ""]

    return rows_table([*SIDES.values(), "to passthrough", "to ext4"], rows, cells)


def database_passage(run: Run) -> str:
    def cells(row: Row, side: str) -> list[str]:
        found = row["requests"].get(side)
        return [f"{number(found[0])} us", number(found[1])] if found else ["", "none"]

    requests = run.select("database-request")
    text = sides_table([row for row in run.select("database") if row not in requests])
    if not any(row["requests"] for row in requests):
        return f"{text}\n\nThe latency of requests was {requests[0]['note'] if requests else 'not measured'}."
    lines = [[row["row"].rpartition("-")[2].upper(), *cells(row, "mount"), *cells(row, "passthrough")] for row in requests]
    return f"{text}\n\n" + table(["request under pgbench", "protofs", "per transaction", "passthrough", "per transaction"], lines)


def sustained_passage(run: Run) -> str:
    return sides_table(run.select("pgbench", "amplification"))


def soak_passage(run: Run) -> str:
    runs: dict[str, list[list[str]]] = {}
    for row in run.select("soak"):
        title, _, what = row["what"].partition(": ")
        levels = [f"{number(level)} {row['unit']}" if level is not None else "" for level in (*row["thirds"], row["rates"].get("ext4"))]
        runs.setdefault(f"{title}, {row['series']['mount'][-1][0] / 60:.0f} min", []).append(
            [what, *levels[:3], "yes" if row["verdict"] == "ok" else "**no**", levels[3]])
    tables = [table([title, "first third", "second", "last", "levels off", "ext4"], lines) for title, lines in runs.items()]
    return "\n\n".join(["![Transactions per second over time, on protofs and on ext4](../soak.svg)", *tables]) if runs else "Not measured."


def distant_passage(run: Run) -> str:
    def cells(row: Row) -> list[str]:
        if "bare" in row["rates"]:
            return [milliseconds(row, "cloud"), f"{median(row)} {row['unit']}"]
        if row["unit"] == "ratio":
            return [f"{number(row['rates']['cloud'])} MiB/s", ""]
        return [f"{median(row)} {row['unit']}", ""]

    return rows_table(["result", "relative"], run.select("distant"), cells)


def gp3_passage(run: Run) -> str:
    def cells(row: Row) -> list[str]:
        return [number(row["rates"]["mount"]) + (" MiB" if row["operation"] == "MiB" else ""), ratio_to("ext4", row)]

    modelled, beside = gp3_rows(run)
    return (rows_table(["per second", "to ext4"], modelled, cells) + "\n\n" +
            table(["SQLite commits", "to their rate alone"], [[row["what"], median(row)] for row in beside]))


def iops_passage(run: Run) -> str:
    def cells(row: Row) -> list[str]:
        writes = run.rows[f"{row['row']}-writes"]["rates"]
        return [number(row["rates"]["mount"]), ratio_to("ext4", row), number(writes["mount"]), number(writes["ext4"])]

    rows = [row for row in run.select("iops") if f"{row['row']}-writes" in run.rows]
    return rows_table(["per second", "to ext4", "device writes per commit", "those of ext4"], rows, cells)


def user_passage(run: Run) -> str:
    def cells(row: Row) -> list[str]:
        return [f"{number(row['rates']['user'])} MiB", ratio_to("mount", row), ratio_to("ext4", row)]

    return rows_table(["per second", "to root's mount", "to ext4"], run.select("user"), cells)


def writers_passage(run: Run) -> str:
    def cells(row: Row) -> list[str]:
        unit = " MiB" if row["operation"] == "MiB" else ""
        return [*(number(row["rates"][side]) + unit for side in ("mount", "leader", "single-writer")), ratio_to("single-writer", row)]

    return rows_table(["follower, per second", "leader", "`writers=leader`", "follower, to that"], run.select("writers"), cells)


PASSAGES: dict[str, tuple[Callable[[Run], str], tuple[str, ...]]] = {  # and the groups that each needs
    "files": (files_passage, ("tree", "fio", "bucket")),
    "database": (database_passage, ("database-commits", "database-pgbench")),
    "gp3": (gp3_passage, GP3_GROUPS),
    "iops": (iops_passage, ("iops",)),
    "user": (user_passage, ("user",)),
    "writers": (writers_passage, ("writers",)),
    "sustained": (sustained_passage, ("pgbench", "pgbench-bucket", "amplification")),
    "soak": (soak_passage, ("soak",)),
    "distant": (distant_passage, ("distant",))}


def passages_of(run: Run, force: bool) -> dict[str, str]:
    """Those of which RUN has a group. Each ends with its version and machine."""
    found = {}
    for name, (passage, groups) in PASSAGES.items():
        if run.groups.isdisjoint(groups):
            continue
        gaps = run.gaps(groups)
        if gaps and not force:
            raise Unusable(f"the passage {name} needs {', '.join(groups)}: " + "; ".join(f"{gap} {why}" for gap, why in gaps.items()))
        disk = f" on {MODELS[name]}" if name in MODELS else " on a loop device" if run.identity["loop_device"] else ""
        found[name] = (f"{passage(run)}\n\n{machine_text(run)}; a default ext4{disk}."
                       + (f"\n**Failed or not measured:** {', '.join(gaps)}." if gaps else ""))
    if not found:
        raise Unusable(f"nothing to publish; measure some of the groups {', '.join(LAST_ROWS)}")
    return found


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
    parser.add_argument("--force", action="store_true", help="accept several commits, and name failed or missing rows on the page")
    args = parser.parse_args()
    page = args.into / "docs/reference/performance.md"
    try:
        run = load(args.results, args.force)
        passages = passages_of(run, args.force)
        outputs = {page: filled(page, passages)}
        if missing := [group for group in CHART_GROUPS if group not in run.groups]:
            print(f"docs/speed.svg is unchanged: it also needs {', '.join(missing)}")
        else:
            outputs[args.into / "docs/speed.svg"] = draw_chart(run)
        if "soak" in passages:
            outputs[args.into / "docs/soak.svg"] = timeline.draw(run.select("soak"), machine_text(run))
        for path, content in outputs.items():
            path.write_text(content, encoding="utf-8")
    except (Unusable, OSError) as error:
        print(f"publish: {error}", file=sys.stderr)
        return 1
    print(f"Refreshed passages: {', '.join(passages)}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
