"""The summary of a run shows the cause and the seed of a failure, for each kind of test."""
import subprocess
import sys
import unittest
from pathlib import Path
from xml.sax.saxutils import escape

REPORT = Path(__file__).resolve().parents[1] / "report.py"
NOISE = "progress\n" * 20


class Summary(unittest.TestCase):
    def check(self, output, *wanted):
        junit = f'<testcase name="suite" status="fail"><system-out>{escape(output)}</system-out></testcase>'
        done = subprocess.run([sys.executable, REPORT, "dev=/dev/stdin"], input=junit, stdout=subprocess.PIPE, text=True, check=False)
        self.assertEqual(done.returncode, 1)
        lines = [line for line in done.stdout.splitlines() if line.startswith(("FAILED", "E   "))]  # as .ci/run selects them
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


unittest.main()
