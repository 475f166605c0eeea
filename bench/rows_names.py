"""Named atoms on a portable filesystem, against the same records as ordinary files of that mount."""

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
# Row, command, where it finds the atoms, and the goal. Only grep -R follows the names.
READERS = [("list", ["ls", "-l"], "atoms/in", GOAL), ("grep", ["grep", "-r", "needle"], "atoms", GOAL),
           ("follow", ["grep", "-R", "needle"], "atoms/in", None)]


def writer(directory: Path, batch: int) -> turns.Turn:
    def turn(number: int) -> turns.Timing:
        begin = time.monotonic()
        for i in range(number * batch, (number + 1) * batch):
            fd = os.open(f"{directory}/{i}.json", os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644)
            os.write(fd, b'{"id": %d, "text": "%80s"}\n' % (i, b"hay" if i else b"needle"))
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


def names(b: Bench) -> Iterator[report.Result]:
    count, batch = b.pick(10_000, 100_000, 1_000_000, tiny=20), b.pick(200, 200, 200, tiny=10)
    what, rounds = f"{count:,} named atoms", b.pick(3, 3, 1, tiny=1)
    b.need(3000 * count)
    with mounts.scratch(b.dir) as top:
        where, mnt = top / "store", top / "mnt"
        mounts.run(b.protofs, "init", where, "--portable")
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
    yield report.figure("names-memory", f"{what}, and as many files: the daemon's most memory", "MiB", [max(memory)], 300)


GROUPS = {"names": names}
