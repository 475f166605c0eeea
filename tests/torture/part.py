"""
The command line and the report that all torture parts share.

A part is a script part_NAME.py that calls run(main, title). MAIN receives a Report, in which it records its
attempts, injected faults and failures. See README.md.
"""

import argparse
import json
import os
import random
import sys
import time
import traceback
from pathlib import Path

TOP = Path(__file__).resolve().parent.parent.parent
SKIPPED = 77

# The parts also use the library of the end-to-end tests.
os.environ["PYTHONPATH"] = str(TOP / "tests" / "e2e" / "lib")
sys.path.append(os.environ["PYTHONPATH"])

from mount_namespace import own_mounts  # noqa: E402


class Skip(Exception):
    """This machine lacks something that the part needs. The message names it."""


def build_dir():
    return Path(os.environ.get("PROTOFS_BUILD", TOP / "build" / "dev")).resolve()


def protofs():
    """The program."""
    return Path(os.environ.get("PROTOFS", build_dir() / "bin" / "protofs")).resolve()


def program(name):
    """A test program that CMake built for the parts."""
    path = build_dir() / "tests" / "torture" / name
    if not path.exists():
        raise FileNotFoundError(f"{path}: build first, ./dev build")
    return path


class Report:
    """The counters, failures and notes of one part."""

    def __init__(self, name, title, seconds, seed):
        self.short = seconds == 0
        self.seed = seed
        self.args = None
        self.random = random.Random(seed)
        self._seconds = seconds
        self._start = time.monotonic()
        self._data = {"part": name, "title": title, "seed": seed, "short": self.short, "tried": {}, "injected": {},
                      "lost": 0, "failures": [], "notes": []}

    def seconds_left(self):
        """The remaining time of the long form. 0 in the short form, which does a fixed amount of work."""
        return max(0.0, self._seconds - (time.monotonic() - self._start))

    def tried(self, what, count=1):
        self._add("tried", what, count)

    def injected(self, what, count=1):
        self._add("injected", what, count)

    def lost(self, count=1):
        """Counts acknowledged items that are missing."""
        self._data["lost"] += count

    def fail(self, text):
        """Records a failure. TEXT should say how to reproduce it."""
        self._data["failures"].append(text)
        print(f"FAILED: {text}", flush=True)

    def note(self, text):
        self._data["notes"].append(text)
        print(text, flush=True)

    def include(self, data: dict) -> None:
        """Adds the report of another process, which has printed its failures and notes itself."""
        for kind in ("tried", "injected"):
            for what, count in data[kind].items():
                self._add(kind, what, count)
        for kind in ("lost", "failures", "notes"):
            self._data[kind] += data[kind]

    def data(self):
        return self._data | {"seconds": round(time.monotonic() - self._start, 1)}

    def failed(self):
        return bool(self._data["failures"] or self._data["lost"])

    def _add(self, kind, what, count):
        counts = self._data[kind]
        counts[what] = counts.get(what, 0) + count


def run(main, title, add_arguments=None):
    """Runs MAIN(report), prints the report and exits. ADD_ARGUMENTS(parser) adds options, which MAIN finds in report.args."""
    name = Path(sys.argv[0]).stem.removeprefix("part_")
    parser = argparse.ArgumentParser(description=title)
    parser.add_argument("--seconds", type=int, default=0, help="how long; 0, the default: the short form")
    parser.add_argument("--seed", type=int, default=int(os.environ.get("SEED") or 1), help="the random seed (default: $SEED, or 1)")
    parser.add_argument("--out", type=Path, help="where the report goes, as JSON")
    if add_arguments:
        add_arguments(parser)
    args = parser.parse_args()
    report = Report(name, title, args.seconds, args.seed)
    report.args = args
    own_mounts()
    print(f"{name}: {title}; seed {args.seed}", flush=True)
    try:
        main(report)
    except Skip as reason:
        print(f"SKIP: {reason}")
        sys.exit(SKIPPED)
    except Exception:  # a crash of the part is a failure
        report.fail(f"the part itself broke, seed {args.seed}:\n{traceback.format_exc()}")
    data = report.data()
    for kind in ("tried", "injected"):
        for what, count in data[kind].items():
            print(f"  {kind} {count:>10,}  {what}")
    print(f"  lost  {data['lost']:>10,}; {len(data['failures'])} failures; {data['seconds']} s", flush=True)
    if args.out:
        args.out.write_text(json.dumps(data, indent=1) + "\n", encoding="utf-8")
    sys.exit(1 if report.failed() else 0)
