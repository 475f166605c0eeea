"""The summary of a run shows the cause and the seed of a failure, for each kind of test, and judges skips."""
import os
import subprocess
import sys
import unittest
from pathlib import Path
from xml.sax.saxutils import escape

REPORT = Path(__file__).resolve().parents[1] / "report.py"
NOISE = "progress\n" * 20


def report(status, output, preset="dev", **env):
    junit = f'<testcase name="suite" status="{status}" time="9.5"><system-out>{escape(output)}</system-out></testcase>'
    return subprocess.run([sys.executable, REPORT, f"{preset}=/dev/stdin"], input=junit, stdout=subprocess.PIPE, text=True, check=False,
                          env=env)


class Summary(unittest.TestCase):
    def check(self, output, *wanted):
        done = report("fail", output)
        self.assertEqual(done.returncode, 1)
        lines = [line for line in done.stdout.splitlines() if line.startswith(("FAILED", "E   "))]
        self.assertLess(len(lines), 20)
        for text in wanted:
            self.assertIn(text, "\n".join(lines))

    def test_torture(self):
        frames = '  File "part.py", line 1, in run\n    main()\n' * 10
        self.check(f"storm: a title; seed 7\n{NOISE}FAILED: it broke\nTraceback (most recent call last):\n{frames}KeyError: 3\n{NOISE}",
                   "seed 7", "it broke", "KeyError: 3")

    def test_pytest(self):
        self.check("PROTOFS=/bin/protofs SEED=42\nE   lib.Failure: a child has failed\n--- Captured stdout call ---\n"
                   f"{NOISE}SEED=9 fails: not mounted\n{NOISE}=== short test summary info ===\nFAILED test_a.py::test_b\n",
                   "test_b, SEED=42", "a child has failed", "SEED=9 fails: not mounted")

    def test_check(self):
        self.check(f"seed 5, at 10 ms: two leaders\n{NOISE}test_core.c:9:E:core:elects:0: Received signal 6\n",
                   "seed 5, at 10 ms: two leaders", "elects:0: Received signal 6")

    def test_script(self):
        self.check(f"{NOISE}a page is missing\n1 problem\n", "a page is missing")
        self.check("", "no output")

    def test_a_failure_prints_the_command_that_repeats_it(self):
        said = report("fail", "FAILED test_a.py::test_b[1]\nFAILED test_a.py::test_b[2]\n", "asan", SEED="7").stdout
        self.assertIn("again: SEED=7 PRESET=asan ./dev test suite test_b\n", said)

    def test_a_suite_has_its_times(self):
        self.assertRegex(report("run", "CPU: 3.20 s\n").stdout, r"TIME +3\.2 +9\.5  dev/suite")

    def test_ci_allows_only_listed_skips(self):
        for reason, code in ("not installed: radosgw", 1), ("this kernel has no overlayfs", 0), ("needs root", int(os.geteuid() == 0)):
            self.assertEqual(report("run", f"SKIP: {reason}\n", CI="true").returncode, code, reason)
            self.assertEqual(report("run", f"SKIP: {reason}\n").returncode, 0, reason)


unittest.main()
