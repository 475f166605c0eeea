"""The mount of a killed daemon gives errors, not hangs. Newer kernels hide such a hang, so this runs on Debian's user-mode-linux."""
import re

import pytest

from lib import HERE, PATIENCE, PROTOFS, read_text, temporary_dir, wait_for
from nfs_lib import user_mode_linux


@pytest.mark.root("for the memory of user-mode-linux")
@pytest.mark.unsanitized("user-mode-linux has no room for the shadow memory")
def test_a_daemon_that_is_killed_while_it_invalidates_a_name_hangs_no_program():
    guest = [f"GUEST_PROTOFS={PROTOFS}", f"GUEST_PATIENCE={PATIENCE:.0f}", f"init={HERE}/guests/killed.sh"]
    with temporary_dir() as base, user_mode_linux("400M", guest, f"{base}/console") as kernel:
        wait_for(lambda: "\nEND" in read_text(f"{base}/console") or kernel.poll() is not None, "the trials", 5 * PATIENCE)
        dead = "ls: cannot (access|open directory) 'mnt/': Transport endpoint is not connected"
        results = [re.sub(dead, "error", line).strip() for line in re.findall("RESULT (.*)", read_text(f"{base}/console"))]
        assert results == ["without-fusectl: error", "mounted: error", "detached:"]
