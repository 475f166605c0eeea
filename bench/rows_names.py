"""Named atoms against the same records as ordinary files of that mount."""

import os
import statistics
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import mounts
import report
import turns
from rows import Bench

ATOMS, FILES = "atoms", "files"
GOAL = 0.7
# Row, command, where it finds the atoms, and the goal. In atoms/in, only grep -R follows the names.
READERS = [("list", ["ls", "-l"], "atoms/in", GOAL), ("grep", ["grep", "-r", "needle"], "atoms", GOAL),
           ("follow", ["grep", "-R", "needle"], "atoms/in", None),
           ("by-name-list", ["ls", "-l"], "atoms/by-name", None), ("by-name-grep", ["grep", "-r", "needle"], "atoms/by-name", None),
           ("by-name-tar", ["tar", "-cPf", "/dev/zero"], "atoms/by-name", None)]
LINES_GOAL = 1_000_000 / 30


def writer(directory: Path, batch: int, flags: int = os.O_EXCL, filler: bytes = b"hay") -> turns.Turn:
    def turn(number: int) -> turns.Timing:
        begin = time.monotonic()
        for i in range(number * batch, (number + 1) * batch):
            fd = os.open(f"{directory}/{i}.json", os.O_WRONLY | os.O_CREAT | flags, 0o644)
            os.write(fd, b'{"id": %d, "text": "%80s"}\n' % (i, filler if i else b"needle"))
            os.close(fd)
        return turns.Timing(batch, time.monotonic() - begin)
    return turn


def reader(command: list[str], directory: Path, count: int) -> turns.Turn:
    def turn(_: int) -> turns.Timing:
        begin = time.monotonic()
        subprocess.run([*command, str(directory)], stdout=subprocess.DEVNULL, check=True)
        return turns.Timing(count, time.monotonic() - begin)
    return turn


def compare(row: str, what: str, outcome: turns.Outcome, goal: float | None) -> report.Result:
    result = report.comparison(f"names-{row}", what, outcome.rates, outcome.errors, ATOMS, FILES, goal)
    result.operation = "records"
    return result


def growth(what: str, timings: list[turns.Timing]) -> report.Result:
    first = statistics.median(one.seconds for one in timings[:5])
    return report.figure("names-growth", f"{what}: writing the last, against the first", "ratio",
                         [first / one.seconds for one in timings[len(timings) * 9 // 10:]], 0.9, at_most=False)


def json_lines(b: Bench, count: int) -> Iterator[report.Result]:
    with mounts.scratch(b.dir) as top:
        where, mnt, source = top / "store", top / "mnt", top / "lines"
        with source.open("wb") as file:
            file.writelines(b'{"id": %9d, "text": "%270s"}\n' % (i, b"hay") for i in range(count))
        b.init(where)
        for verb, *options in ("put", "--lines", str(source)), ("cat", "--all"):
            what = f"{count:,} records of 300 bytes: {verb} {options[0]}"
            with b.mount(where, mnt) as pid:
                begin = time.monotonic()
                subprocess.run([b.protofs, verb, mnt, *options], stdout=subprocess.DEVNULL, check=True)
                rate = count / (time.monotonic() - begin)
                yield report.figure(f"names-{verb}", what, "/s", [rate], LINES_GOAL, at_most=False)
                yield report.figure(f"names-{verb}-memory", f"{what}, the daemon's most memory", "MiB",
                                    [mounts.memory_mib(pid, "VmHWM")], 256)


def names(b: Bench) -> Iterator[report.Result]:
    count, batch = b.pick(10_000, 100_000, 1_000_000, tiny=20), b.pick(200, 200, 200, tiny=10)
    what, rounds = f"{count:,} named atoms", b.pick(3, 3, 1, tiny=1)
    b.need(3000 * count)
    with mounts.scratch(b.dir) as top:
        where, mnt = top / "store", top / "mnt"
        b.init(where)
        with b.mount(where, mnt) as pid:
            (mnt / FILES).mkdir()
            written = turns.take(turns.Plan(count // batch, count // batch, 0),
                                 {ATOMS: writer(mnt / "atoms/in", batch), FILES: writer(mnt / FILES, batch)}, ATOMS)
            yield compare("write", f"{what}: writing", written, GOAL)
            if written.errors:
                return
            yield growth(what, written.timings[ATOMS])
            memory = [mounts.memory_mib(pid, "VmHWM")]

        def after_mount(read: turns.Turn, warm: list[turns.Timing]) -> turns.Turn:
            def turn(number: int) -> turns.Timing:
                with b.mount(where, mnt) as pid:
                    cold = read(number)
                    warm.append(read(number))
                    memory.append(mounts.memory_mib(pid, "VmHWM"))
                return cold
            return turn

        for row, command, path, goal in READERS:
            warm = turns.Outcome({ATOMS: [], FILES: []})
            cold = turns.take(turns.Plan(rounds, rounds, 0), {side: after_mount(reader(command, mnt / place, count), warm.timings[side])
                                                              for side, place in ((ATOMS, path), (FILES, FILES))}, ATOMS)
            warm.errors = cold.errors
            for state, outcome in ("cold", cold), ("warm", warm):
                yield compare(f"{row}-{state}", f"{what}: {' '.join(command[:2])} {path}, {state}", outcome, goal)
        with b.mount(where, mnt):
            some = min(count // batch, 50)
            replaced = turns.take(turns.Plan(some, some, 0), {side: writer(mnt / place, batch, os.O_TRUNC, b"straw")
                                                              for side, place in ((ATOMS, "atoms/by-name"), (FILES, FILES))}, ATOMS)
            yield compare("replace", f"{what}: overwriting in atoms/by-name", replaced, None)
    yield from json_lines(b, count)
    yield report.figure("names-memory", f"{what}, and as many files: the daemon's most memory", "MiB", [max(memory)], 300)


GROUPS = {"names": names}
