#!/usr/bin/python3
"""Every mutation applies, and the runner counts only a failed case as a detection."""
import dataclasses
import tempfile
import unittest

import mutations


def verdict(script, **options):
    with tempfile.TemporaryDirectory() as scratch:
        return mutations.first_failure(["sh", "-c", script], scratch, {}, **options)


class Runner(unittest.TestCase):
    def test_every_mutation_applies(self):
        self.assertGreater(len(mutations.load()), 100)
        self.assertEqual(mutations.main([]), 0)

    def test_a_sample_has_what_has_changed_and_loses_no_mutation(self):
        every = mutations.load()
        for file in every[0].test_file, every[0].edits[0]["file"]:
            self.assertIn(every[0], mutations.choose(every, {file}, 8, 1))
        samples = [mutation.name for seed in range(8) for mutation in mutations.choose(every, set(), 8, seed)]
        self.assertCountEqual(samples, [mutation.name for mutation in every])

    def test_a_failed_case_is_a_detection(self):
        self.assertEqual(verdict("echo 'not ok 2 - x: Assertion'; exec sleep 1000"), "not ok 2 - x: Assertion")

    def test_nothing_else_is(self):
        for script in "true", "echo 'no such test: x'; exit 2", "exit 77", "echo 'not ok 1 - x: Test timeout expired'; exit 1":
            self.assertRaisesRegex(mutations.Undetected, "no case failed", verdict, script)
        self.assertRaisesRegex(mutations.Undetected, "timed out", verdict, "exec sleep 1000", timeout_s=0.2)

    def test_a_stale_mutation_is_an_error(self):
        good = mutations.load()[0]
        for change in {"test": "unit/test_none"}, {"case": "no_such_case"}, {"edits": [good.edits[0] | {"old": "no such code"}]}:
            self.assertRaises(mutations.Undetected, dataclasses.replace(good, **change).validate)


unittest.main()
