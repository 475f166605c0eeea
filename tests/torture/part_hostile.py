#!/usr/bin/python3
"""
Fuzzes every decoder, whole stores and whole buckets with the targets of tests/fuzz.

    part_hostile.py [--seconds N] [--seed N] [--out FILE]
    PROTOFS_FUZZ=DIR part_hostile.py --seconds N      libFuzzer's programs are in DIR, not in the build beside ours

The long form shares the time out between the targets, guided by coverage (libFuzzer with AddressSanitizer and
UndefinedBehaviorSanitizer); what it finds on its way to more coverage stays in build/fuzz/corpus for the next run. The short form replays
the corpora in the programs of this build, then random mutations of them, the same ones for one seed: it needs
neither clang nor a second build. So does the long form where there is no build of the fuzzers. Both also make
calls with such names and texts on a mount.
"""
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import part

os.environ.setdefault("PROTOFS", str(part.protofs()))
sys.dont_write_bytecode = True

from workloads import random_calls  # noqa: E402
import lib  # noqa: E402

FUZZ = part.TOP / "tests" / "fuzz"
# Targets that parse many structures get more time, since they run fewer inputs per second.
SHARES = {"store": 4, "bucket": 4}
ROUNDS = 4000
ROUNDS_OF = {"store": 300, "bucket": 400, "render_msgpack": 400, "root_log": 1500, "tree_run": 300, "tree_transaction": 300}
SHORT_SECONDS_MAX = 600  # per target, on a busy machine
INPUT_SECONDS_MAX = 20
CALLS = 4000
MOUNT_SHARE = 4
MEMORY_MB = 2048
ALLOCATION_MB = 512  # a larger allocation counts as a failure
LARGEST_TEXT = 3000


def targets():
    return sorted(path.stem.removeprefix("fuzz_") for path in FUZZ.glob("fuzz_*.c"))


def fuzzers():
    """The directory of libFuzzer's programs, or None."""
    at = Path(os.environ.get("PROTOFS_FUZZ", part.TOP / "build" / "fuzz" / "tests" / "fuzz")).resolve()
    return at if all((at / f"fuzz_{name}").exists() for name in targets()) else None


def corpora(name):
    seeds = FUZZ / "corpus" / name
    return [str(seeds)] if seeds.is_dir() else []


def run(command, seconds, log):
    """Returns the command's exit code, or None if it had to be stopped. Its output is written to LOG."""
    with open(log, "wb") as out:
        child = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=out, stderr=subprocess.STDOUT)
    try:
        return child.wait(seconds)
    except subprocess.TimeoutExpired:
        child.send_signal(signal.SIGTERM)  # makes the target save its current input
        try:
            child.wait(10)
        except subprocess.TimeoutExpired:
            child.kill()
            child.wait()
        return None


def tail(log):
    return log.read_text(encoding="utf-8", errors="replace")[-LARGEST_TEXT:]


def fail(report, name, how, command, log, findings):
    found = sorted(str(path) for path in findings.iterdir() if path.is_file() and not path.name.startswith("slow-unit"))
    report.fail(f"{name}: {how}; seed {report.seed}; input: {', '.join(found) or '?'}\n"
                f"again: {' '.join(map(str, command))}\n{tail(log)}")


def fresh(path):
    shutil.rmtree(path, ignore_errors=True)
    path.mkdir(parents=True)
    return path


def replay(report, name, work, rounds, seed):
    """Replays the corpus, then ROUNDS mutations of it."""
    findings = fresh(work / "findings" / name)
    log = work / f"{name}.log"
    command = [part.build_dir() / "tests" / "fuzz" / f"fuzz_{name}", f"-rounds={rounds}", f"-seed={seed}",
               f"-artifact_prefix={findings}/", *corpora(name)]
    code = run(command, SHORT_SECONDS_MAX, log)
    done = re.search(r"^(\d+) inputs$", tail(log), re.MULTILINE)
    if code is None:
        fail(report, name, f"did not end within {SHORT_SECONDS_MAX} s", command, log, findings)
    elif code or not done:
        fail(report, name, f"ended with {code}", command, log, findings)
    report.tried("inputs", int(done[1]) if done else 0)
    return code == 0


def fuzz(report, name, programs, work, seconds):
    """Runs libFuzzer for SECONDS."""
    findings = fresh(work / "findings" / name)
    corpus = work / "corpus" / name
    corpus.mkdir(parents=True, exist_ok=True)
    log = work / f"{name}.log"
    command = [programs / f"fuzz_{name}", f"-max_total_time={seconds}", f"-seed={report.seed}",
               f"-timeout={INPUT_SECONDS_MAX}", f"-rss_limit_mb={MEMORY_MB}", f"-malloc_limit_mb={ALLOCATION_MB}",
               "-print_final_stats=1", f"-artifact_prefix={findings}/"]
    dictionary = FUZZ / "dictionaries" / f"{name}.dict"
    if dictionary.exists():
        command.append(f"-dict={dictionary}")
    command += [corpus, *corpora(name)]
    # The fuzzer checks the time only between inputs, and reads its corpora first.
    code = run(command, seconds + 300, log)
    said = tail(log)
    done = re.search(r"number_of_executed_units:\s*(\d+)", said)
    covered = re.findall(r" cov: (\d+) ", log.read_text(encoding="utf-8", errors="replace"))
    if code is None:
        fail(report, name, "did not end", command, log, findings)
    elif code:
        fail(report, name, f"ended with {code}", command, log, findings)
    report.tried("inputs", int(done[1]) if done else 0)
    report.note(f"{name}: {int(done[1]) if done else 0:,} inputs in {seconds} s, {covered[-1] if covered else '?'} edges, "
                f"{'nothing' if code == 0 else 'SOMETHING'} found")


def mount_round(report, seed):
    try:
        report.tried("calls on a mount", random_calls.round_of(seed, CALLS))
    except Exception as error:  # pylint: disable=broad-except
        notes = "\n".join(getattr(error, "__notes__", ()))
        report.fail(f"calls on a mount, seed {seed}: {type(error).__name__}: {error}\n{notes}\n"
                    f"again: {sys.argv[0]} --seed {seed}")


def short_form(report, work, seed):
    mount_round(report, seed)
    for name in targets():
        replay(report, name, work, ROUNDS_OF.get(name, ROUNDS), seed)
        report.tried("targets")


def long_form(report, programs):
    names = targets()
    whole = sum(SHARES.get(name, 1) for name in names) + MOUNT_SHARE
    seconds = report.seconds_left()
    work = part.TOP / "build" / "fuzz"
    seed = report.seed
    while report.seconds_left() > seconds * (1 - MOUNT_SHARE / whole) and not report.failed():
        mount_round(report, seed)
        seed += 1
    for name in names:
        fuzz(report, name, programs, work, max(1, int(seconds * SHARES.get(name, 1) / whole)))
        report.tried("targets")


def main(report):
    programs = fuzzers()
    work = part.build_dir() / "hostile"
    lib.guard(lib.TIMEOUT if report.short else report.seconds_left() + 3600)
    if not report.short and programs:
        long_form(report, programs)
        return
    report.note("corpora, and inputs made of them by chance, without libFuzzer: coverage guides nothing here"
                + ("" if report.short else ", for build/fuzz is not built (./dev build fuzz)"))
    seed = report.seed
    short_form(report, work, seed)
    while report.seconds_left() > 0 and not report.failed():
        seed += 1
        short_form(report, work, seed)


part.run(main, "every decoder, whole stores and whole buckets against hostile bytes")
