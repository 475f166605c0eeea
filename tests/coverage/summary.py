#!/usr/bin/python3
"""Prints the product's line coverage by module, and its largest untested blocks.

    summary.py BUILD

BUILD/untested.txt gets all untested blocks. A block is a run of executable lines in one function.
"""
import collections
import itertools
import json
import pathlib
import subprocess
import sys
from collections.abc import Iterator
from typing import NamedTuple

SOURCE = pathlib.Path(__file__).resolve().parents[2]
BLOCKS_SHOWN = 30


class Line(NamedTuple):
    file: str
    number: int
    function: str


def product_objects(build: pathlib.Path) -> Iterator[str]:
    """Taken from the compile commands, because the build directory keeps the objects of deleted sources."""
    for unit in json.loads((build / "compile_commands.json").read_text()):
        path = unit["command"].split(" -o ")[1].split()[0]
        if not path.startswith(("tests/", "bench/")):
            yield path


def read_lines(build: pathlib.Path) -> dict[Line, bool]:
    """Whether each executable line ran. A line of a header counts once."""
    ran: dict[Line, bool] = collections.defaultdict(bool)
    gcov = subprocess.run(["gcov", "--json-format", "--stdout", *product_objects(build)], cwd=build, text=True,
                          capture_output=True)
    if gcov.returncode:
        sys.exit(gcov.stderr)
    for unit in gcov.stdout.splitlines():
        for file in json.loads(unit)["files"]:
            path = (build / file["file"]).resolve()
            if path.is_relative_to(SOURCE):
                name = str(path.relative_to(SOURCE))
                for line in file["lines"]:
                    ran[Line(name, line["line_number"], line.get("function_name", ""))] |= line["count"] > 0
    return dict(sorted(ran.items()))


def print_row(name: str, ran: list[bool]) -> None:
    print(f"{name:10}{len(ran):8}{ran.count(False):10}{sum(ran) / len(ran):10.1%}")


def untested_blocks(ran: dict[Line, bool]) -> list[str]:
    runs = itertools.groupby(ran, lambda line: (ran[line], line.file, line.function))
    blocks = sorted((list(lines) for (tested, _, _), lines in runs if not tested), key=len, reverse=True)
    return [f"{len(b):4}  {b[0].file}:{b[0].number}-{b[-1].number}  {b[0].function}\n" for b in blocks]


def main(build: pathlib.Path) -> None:
    ran = read_lines(build)
    print(f"{'module':10}{'lines':>8}{'untested':>10}{'covered':>10}")
    for module, lines in itertools.groupby(ran, lambda line: line.file.split("/")[0]):
        print_row(module, [ran[line] for line in lines])
    print_row("total", list(ran.values()))

    blocks = untested_blocks(ran)
    (build / "untested.txt").write_text("".join(blocks))
    print(f"\nThe largest untested blocks, in lines (all are in {build / 'untested.txt'}):")
    sys.stdout.writelines(blocks[:BLOCKS_SHOWN])


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]))
