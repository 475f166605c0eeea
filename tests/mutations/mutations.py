#!/usr/bin/python3
"""Mutation testing: each mutation breaks one safety rule, and names the test that must then fail.

The mutations are the tables of the *.toml files in this folder:

    [NAME]
    fault = "what goes wrong"
    test = "unit/engine/test_roots"     # or "e2e/atoms/test_roots.py"
    case = "order"                      # optional for a unit test; an end-to-end case without its "test_", perhaps with its [ID]
    hangs = true                        # optional: the end-to-end case fails by waiting in vain, so its waits are shortened
    races = true                        # optional: the case depends on a race, so it runs until it fails, up to five times
    [[NAME.edits]]
    file = "engine/write/roots.c"
    old = 'if (a && b)'                 # occurs exactly once, ignoring white space and comments
    new = 'if (a)'

A mutant is built outside the source tree: the edited files are compiled, and linked ahead of the build's libraries.

usage: mutations.py                 checks that every mutation still applies and names an existing test
       mutations.py BUILD NAME...   builds these mutants and runs their tests
"""
import contextlib
import functools
import json
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import time
import tomllib
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
TOP = HERE.parent.parent
TIMEOUT_S = 900
HANG_PATIENCE_S = 20
RACE_RUNS = 5
STRING_OR_COMMENT = re.compile(r"""("(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*')|/\*.*?\*/""", re.S)
# A failed case, in the words of check's TAP log, pytest or tests/system. A case that timed out has detected nothing.
FAILED_CASE = re.compile(r"^(not ok \d+ - (?!.*Test timeout expired)|FAILED \S+::|FAIL  seed ).*\n", re.M)


class Undetected(Exception):
    """The mutant survived, or could not be tested."""


@dataclass
class Mutation:
    name: str
    fault: str
    test: str
    edits: list[dict[str, str]]
    case: str = ""
    hangs: bool = False
    races: bool = False

    @property
    def mounts(self) -> bool:
        return self.test.endswith(".py")

    @property
    def test_file(self) -> str:
        return f"tests/{self.test}" if self.mounts else f"tests/{self.test}.c"

    def sources(self) -> dict[str, str]:
        """Returns the text of each edited file."""
        texts: dict[str, str] = {}
        for edit in self.edits:
            file = edit["file"]
            text = texts.get(file) or STRING_OR_COMMENT.sub(lambda found: found[1] or " ", (TOP / file).read_text())
            pieces = re.split(r"\s*".join(map(re.escape, "".join(edit["old"].split()))), text)
            if len(pieces) != 2:
                raise Undetected(f"{file} has {len(pieces) - 1} occurrences of: {edit['old']}")
            texts[file] = edit["new"].join(pieces)
        return texts

    def validate(self) -> None:
        self.sources()
        test = TOP / self.test_file
        case = self.case.partition("[")[0]
        if not test.exists() or not re.search(rf"def test_{case}\(" if self.mounts else rf"\b{case}\b", test.read_text()):
            raise Undetected(f"there is no test {self.test} {self.case}")

    def build(self, build: Path, scratch: Path) -> Path:
        """Returns the mutated program: the unit test, or protofs."""
        objects = []
        for number, (file, text) in enumerate(self.sources().items()):
            source = scratch / f"{number}.c"
            source.write_text(text)
            objects.append(f"{source}.o")
            compiler = shlex.split(compile_commands(build)[str(TOP / file)])
            output([*compiler[:compiler.index("-o")], "-w", "-g0", "-c", str(source), "-o", objects[-1]], build)
        target = "bin/protofs" if self.mounts else f"tests/{self.test}"
        linker = link_command(build, target)
        program = scratch / Path(target).name
        at = linker.index("-o")
        output([*linker[:at], *objects, "-Wl,-S", "-o", str(program), *linker[at + 2:]], build)
        return program

    def run(self, build: Path) -> str:
        """Returns the failure by which the test detects this mutation, or raises Undetected."""
        for _ in range(RACE_RUNS - 1 if self.races else 0):
            with contextlib.suppress(Undetected):
                return self.run_once(build)
        return self.run_once(build)

    def run_once(self, build: Path) -> str:
        self.validate()
        with tempfile.TemporaryDirectory(prefix="protofs-mutant-", ignore_cleanup_errors=True) as scratch:
            program = str(self.build(build, Path(scratch)))
            if self.mounts:
                return first_failure(["/usr/bin/python3", "-B", "-m", "pytest", f"{TOP}/tests/{self.test}::test_{self.case}"], scratch,
                                     {"PROTOFS": program, "PROTOFS_BUILD": str(build), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
                                      "PROTOFS_TEST_DEFERRED": ""} | ({"TEST_PATIENCE": str(HANG_PATIENCE_S)} if self.hangs else {}))
            env = {"CK_TAP_LOG_FILE_NAME": "-", "CK_DEFAULT_TIMEOUT": "30", "CK_TIMEOUT_MULTIPLIER": "30", "TMPDIR": scratch,
                   "PROTOFS_TEST_LONG": "1"}
            return first_failure([program], scratch, env | ({"CK_RUN_CASE": self.case} if self.case else {}))


def load() -> list[Mutation]:
    return [Mutation(name, **table) for path in sorted(HERE.glob("*.toml")) for name, table in tomllib.loads(path.read_text()).items()]


def choose(mutations: list[Mutation], changed: set[str], one_in: int, seed: int) -> list[Mutation]:
    """Those whose source or test has CHANGED, and one in ONE_IN of all. So many consecutive seeds choose each mutation."""
    return [mutation for number, mutation in enumerate(mutations)
            if (number + seed) % one_in == 0 or changed & {mutation.test_file, *(edit["file"] for edit in mutation.edits)}]


@functools.cache
def compile_commands(build: Path) -> dict[str, str]:
    return {entry["file"]: entry["command"] for entry in json.loads((build / "compile_commands.json").read_text())}


@functools.cache
def link_command(build: Path, target: str) -> list[str]:
    words = shlex.split(output(["ninja", "-t", "commands", "-s", target], build).split("&&")[1])
    return [word for word in words if "--dependency-file" not in word]


def output(command: list[str], cwd: Path) -> str:
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise Undetected(f"the mutant does not build: {done.stderr[-2000:]}")
    return done.stdout


def first_failure(command: list[str], cwd: str, env: dict[str, str], timeout_s: float = TIMEOUT_S) -> str:
    """Runs a test until a case fails, and returns that line. An exit code alone, or a timeout, proves nothing."""
    log = Path(cwd, "log")
    deadline = time.monotonic() + timeout_s
    with log.open("w") as file:
        test = subprocess.Popen(command, cwd=cwd, env=os.environ | env, stdout=file, stderr=file, start_new_session=True)
    try:
        while time.monotonic() < deadline:
            code = test.poll()
            text = log.read_text(errors="replace")
            if failure := FAILED_CASE.search(text):
                return failure[0].strip()
            if code is not None:
                raise Undetected(f"no case failed (exit code {code}):\n{text[-1000:]}")
            time.sleep(0.05)  # sleeps: between polls
        raise Undetected(f"the test timed out after {timeout_s} s")
    finally:
        test.terminate()  # check forwards this to the running case, which has its own process group
        with contextlib.suppress(subprocess.TimeoutExpired):
            test.wait(30)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(test.pid, signal.SIGKILL)
        test.wait()


def main(arguments: list[str]) -> int:
    mutations = {mutation.name: mutation for mutation in load()}
    failed = 0
    for name in arguments[1:] or mutations:
        try:
            mutations[name].validate()
            if arguments:
                print(f"{name}: detected: {mutations[name].run(Path(arguments[0]).resolve())}", flush=True)
        except (Undetected, FileNotFoundError) as error:
            print(f"{name}: {error}", flush=True)
            failed = 1
    return failed


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
