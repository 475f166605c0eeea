"""Runs `protofs probe`, which is the contract of every backend."""
import json
from collections.abc import Mapping
from typing import Any

from lib import check_eq, protofs
from s3_lib import clean_environment


def probe_report(url: str, env: Mapping[str, str], *options: str, size: str = "0") -> dict[str, Any]:
    """The JSON report. Checks that the exit code agrees with it."""
    done = protofs("probe", url, "--json", "--size", size, *options, env=clean_environment(**env), ok=(0, 1))
    check_eq(bool(done.out), True, f"whether the probe has finished: {done.err}")
    report: dict[str, Any] = json.loads(done.out)
    check_eq(done.code, int("no" in report["verdicts"].values() or not report["cleaned_up"]), "the exit code")
    return report


def remarks(report: Mapping[str, Any]) -> dict[str, str]:
    """The checks and verdicts that are not simply good."""
    results = report["checks"] | report["verdicts"]
    return {name: result for name, result in results.items() if result not in ("ok", "skipped", "yes")}
