#!/usr/bin/python3
"""
Runs the fault-injection tests for MINUTES, and reports what was tried and what was lost. ./dev torture runs it.

The report goes to the terminal, and to report.json, report.md and a log of each part in build/torture. Exits 0 if nothing
was lost and nothing failed, 1 if something was, 2 for wrong use, 130 when interrupted.
"""

import argparse
import json
import os
import platform
import signal
import subprocess
import sys
import time
from dataclasses import dataclass, field
from pathlib import Path

HERE = Path(__file__).resolve().parent
TOP = HERE.parent.parent
SKIPPED = 77
# Relative shares of the time. The default is 1.
SHARES = {"power": 3, "sim": 2, "model": 2, "soak": 3, "hostile": 3, "disks": 2, "storm": 2, "cluster": 2, "work": 2,
          "system": 3, "repeat": 3, "mutation": 1, "tools": 1}
# A part that exceeds its time by this much counts as hung.
GRACE_S = 600
POLL_S = 0.5


@dataclass
class Part:
    name: str
    script: Path
    seconds: int = 0
    process: subprocess.Popen = None
    started: float = 0
    data: dict = field(default_factory=dict)
    outcome: str = ""  # passed, FAILED or skipped


def parse_args():
    parser = argparse.ArgumentParser(prog="./dev torture", description=__doc__.strip().split("\n\n")[0])
    parser.add_argument("minutes", metavar="MINUTES", type=float, nargs="?", default=60,
                        help="the approximate total time (default: 60)")
    parser.add_argument("--seed", type=int, default=int(time.time()) % 1_000_000,
                        help="the random seed (default: the time)")
    parser.add_argument("--jobs", type=int, default=min(2, os.cpu_count() or 1),
                        help="parts at once (default: 2)")
    parser.add_argument("--part", action="append", metavar="NAME", help="only this one; may be repeated")
    parser.add_argument("--out", type=Path, default=TOP / "build" / "torture",
                        help="where reports and logs go (default: build/torture)")
    args = parser.parse_args()
    if args.minutes <= 0 or args.jobs < 1:
        parser.error("MINUTES and --jobs are above 0")
    args.parts = find_parts()
    unknown = set(args.part or []) - {part.name for part in args.parts}
    if unknown:
        parser.error(f"no part {', '.join(sorted(unknown))}: there are {', '.join(part.name for part in args.parts)}")
    if args.part:
        args.parts = [part for part in args.parts if part.name in args.part]
    return args


def find_parts():
    return [Part(path.stem.removeprefix("part_"), path) for path in sorted(HERE.glob("part_*.py"))]


def share_time(parts, minutes, jobs):
    """Divides the time, and sorts the longest parts first so that the jobs finish together."""
    whole = sum(SHARES.get(part.name, 1) for part in parts)
    for part in parts:
        share = minutes * 60 * min(jobs, len(parts)) * SHARES.get(part.name, 1) / whole
        part.seconds = max(1, int(min(share, minutes * 60)))
    parts.sort(key=lambda part: -part.seconds)


# ---- Running them ---------------------------------------------------------------------------------

def start(part, args):
    report = args.out / f"{part.name}.json"
    report.unlink(missing_ok=True)
    with open(args.out / f"{part.name}.log", "wb") as log:
        part.process = subprocess.Popen(
            [sys.executable, "-B", str(part.script), "--seconds", str(part.seconds), "--seed", str(args.seed),
             "--out", str(report)],
            stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT, start_new_session=True)
    part.started = time.monotonic()
    print(f"{part.name}: for {clock(part.seconds)}", flush=True)


def finish(part, args, status):
    report = args.out / f"{part.name}.json"
    if status == SKIPPED:
        part.outcome = "skipped"
        part.data = {"reason": skip_reason(args.out / f"{part.name}.log")}
    else:
        try:
            part.data = json.loads(report.read_text(encoding="utf-8"))
        except (OSError, ValueError) as error:
            part.data = {"failures": [f"ended with {status} and left no report: {error}"]}
        bad = status != 0 or part.data.get("failures") or part.data.get("lost")
        part.outcome = "FAILED" if bad else "passed"
    took = clock(time.monotonic() - part.started)
    print(f"{part.name}: {part.outcome} after {took}", flush=True)
    for failure in part.data.get("failures", []):
        print("    " + failure.replace("\n", "\n    "), flush=True)


def skip_reason(log):
    for line in log.read_text(encoding="utf-8", errors="replace").splitlines():
        if line.startswith("SKIP: "):
            return line.removeprefix("SKIP: ")
    return ""


def stop(part):
    """Sends SIGTERM first, so that the part can unmount and stop its servers."""
    for number, wait_s in ((signal.SIGTERM, 60), (signal.SIGKILL, 10)):
        try:
            os.killpg(part.process.pid, number)
            part.process.wait(wait_s)
            return
        except ProcessLookupError:
            return
        except subprocess.TimeoutExpired:
            continue


def run_all(parts, args):
    waiting, running = list(parts), []
    shown = 0
    try:
        while waiting or running:
            while waiting and len(running) < args.jobs:
                part = waiting.pop(0)
                start(part, args)
                running.append(part)
            time.sleep(POLL_S)  # sleeps: between polls
            for part in list(running):
                status = part.process.poll()
                if status is None and time.monotonic() - part.started > part.seconds + GRACE_S:
                    stop(part)
                    status = part.process.poll()
                if status is not None:
                    running.remove(part)
                    finish(part, args, status)
            shown = show_progress(parts, running, shown)
    finally:
        for part in running:
            stop(part)


def show_progress(parts, running, shown):
    """Updates the progress line on a terminal."""
    if not sys.stdout.isatty() or time.monotonic() - shown < 1:
        return shown
    done = sum(1 for part in parts if part.outcome)
    now = ", ".join(f"{part.name} {clock(time.monotonic() - part.started)} of {clock(part.seconds)}" for part in running)
    print(f"\r\033[K[{done}/{len(parts)}] {now}", end="\r", flush=True)
    return time.monotonic()


# ---- The report -----------------------------------------------------------------------------------

def clock(seconds):
    return f"{int(seconds) // 60}:{int(seconds) % 60:02}"


def git(*args):
    done = subprocess.run(["git", "-C", str(TOP), *args], capture_output=True, text=True, check=False)
    return done.stdout.strip()


def about(args, took):
    return {
        "when": time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime()),
        "commit": git("describe", "--always", "--dirty") or "unknown",
        "kernel": platform.release(), "cpus": os.cpu_count(), "seed": args.seed,
        "minutes": round(took / 60, 1),
        "command": f"./dev torture {args.minutes:g}" + "".join(f" --part {name}" for name in args.part or []),
    }


def numbers(counts):
    return "; ".join(f"{count:,} {what}" for what, count in counts.items()) or "-"


def markdown(parts, facts):
    lines = [f"`{facts['command']}`, {facts['when']}, commit {facts['commit']}, seed {facts['seed']}, kernel {facts['kernel']}, "
             f"{facts['cpus']} processors: {facts['minutes']} minutes, {sum(part.data.get('lost', 0) for part in parts)} lost, "
             f"{sum(len(part.data.get('failures', [])) for part in parts)} failures.", "",
             "| part | tried | injected | lost | outcome | time |", "|---|---|---|---|---|---|"]
    for part in sorted(parts, key=lambda part: part.name):
        data = part.data
        outcome = part.outcome + (f": {data['reason']}" if data.get("reason") else "")
        lines.append(f"| {part.name} | {numbers(data.get('tried', {}))} | {numbers(data.get('injected', {}))} | "
                     f"{data.get('lost', 0)} | {outcome} | {clock(data.get('seconds', 0))} |")
    return "\n".join(lines) + "\n"


def end_by_signal(_number, _frame):
    raise KeyboardInterrupt


def main():
    args = parse_args()
    signal.signal(signal.SIGTERM, end_by_signal)
    args.out.mkdir(parents=True, exist_ok=True)
    share_time(args.parts, args.minutes, args.jobs)
    print(f"seed {args.seed}; logs in {args.out}", flush=True)
    began = time.monotonic()
    run_all(args.parts, args)
    facts = about(args, time.monotonic() - began)
    text = markdown(args.parts, facts)
    (args.out / "report.md").write_text(text, encoding="utf-8")
    (args.out / "report.json").write_text(
        json.dumps(facts | {"parts": [{"outcome": part.outcome} | part.data for part in args.parts]}, indent=1) + "\n",
        encoding="utf-8")
    print("\n" + text)
    return 1 if any(part.outcome == "FAILED" for part in args.parts) else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
