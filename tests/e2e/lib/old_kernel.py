"""Repeats cases under Debian 12's kernel, Linux 6.1, which boots as user-mode-linux."""
import os
import re
import shlex

from lib import HERE, PATIENCE, PROTOFS, SEED, check, read_text, temporary_dir, wait_for, write
from nfs_lib import user_mode_linux


def run_in_guest(case: str, *inherited: str, **settings: object) -> None:
    """CASE is a node ID of pytest. The guest's environment has the variables INHERITED, if they are set here, and the SETTINGS."""
    settings |= {"PROTOFS": PROTOFS, "TEST_PATIENCE": PATIENCE, "SEED": SEED, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": 1}
    settings |= {name: os.environ[name] for name in ("PROTOFS_BUILD", *inherited) if name in os.environ}
    command = ["env", *(f"{name}={value}" for name, value in settings.items()),
               "/usr/bin/python3", "-B", "-m", "pytest", "-s", "--color=no", case]
    with temporary_dir() as base:
        write(f"{base}/run", shlex.join(command).encode())
        with user_mode_linux("800M", [f"GUEST_OUT={base}", f"init={HERE}/guests/cases.sh"], f"{base}/console") as kernel:
            wait_for(lambda: "\nEND" in read_text(f"{base}/console") or kernel.poll() is not None, "the guest", 5 * PATIENCE)
        console = read_text(f"{base}/console")
        print(console[-20000:])
        check(re.search(r"= \d+ passed in .*\nEND 0 ", console, re.S), "the cases pass in the guest")
