#!/usr/bin/python3
"""Runs the suites that repeat a simulation or a kill, with more seeds and rounds than ./dev test."""

import os
import subprocess

import part

SUITES = ["unit.cluster.consensus.core", "unit.cluster.consensus.faults", "unit.cluster.coordinator.coordinator",
          "unit.cloud.upload.uploader_members", "unit.cloud.upload.uploader_remove", "unit.cloud.upload.uploader_two",
          "unit.engine.rootlog.faults", "crash.crash_faults", "e2e.client_kill9", "e2e.kill9_rounds", "e2e.upload_kill9"]


def main(report):
    for suite in report.random.sample(SUITES, len(SUITES)):
        done = subprocess.run(["ctest", "--test-dir", part.build_dir(), "--verbose", "--no-tests=error", "-R", f"^{suite}$"],
                              env=os.environ | {"PROTOFS_TEST_LONG": "1"}, capture_output=True, text=True, check=False)
        report.tried(suite)
        if done.returncode != 0 or "***Skipped" in done.stdout:
            report.fail(f"{done.stdout[-3000:]}{done.stderr}again: PROTOFS_TEST_LONG=1 ./dev test {suite}")
        if report.seconds_left() <= 0:
            break


part.run(main, "the protocols hold through more seeds and kills")
