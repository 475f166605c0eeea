"""The Prometheus alert rules that the package installs. e2e.http checks that their metrics exist."""
import re
import shutil

import pytest

import unpacked
from lib import CHECKOUT, check_eq, read_text, run

RULES = f"{CHECKOUT}/packaging/prometheus/protofs.rules.yml"
CASES = f"{CHECKOUT}/tests/e2e/cli/alerts.test.yml"


def test_promtool_passes_the_rules():
    promtool = shutil.which("promtool", path=unpacked.environment("promtool")["PATH"])
    if not promtool:
        pytest.skip("not installed: promtool")
    run([promtool, "check", "rules", RULES])
    run([promtool, "test", "rules", CASES])


def test_each_alert_is_tested_and_documented():
    def alerts(path):
        return set(re.findall(r"\bProtofs[A-Z]\w+", read_text(path)))

    for path in CASES, f"{CHECKOUT}/docs/operations/running.md":
        check_eq(alerts(RULES) ^ alerts(path), set(), f"alerts that differ in {path}")
