"""Commands that meet a daemon which is frozen, or runs in a container."""
import os
import signal
from pathlib import Path

import pytest

from lib import OWN_PID_NAMESPACE, Store, pause, protofs


def test_a_frozen_daemon_fails_the_check():
    with Store() as store, store.mount() as mnt:
        daemon = mnt.pid
        pause(daemon)
        try:
            assert "has not answered" in protofs("status", mnt, "--check", ok=1).err
        finally:
            os.kill(daemon, signal.SIGCONT)


@pytest.mark.root("to create a PID namespace")
def test_a_daemon_in_a_container_is_named_by_its_pid_outside():
    with Store() as store, store.mount(wrapper=OWN_PID_NAMESPACE) as mnt:
        daemon = mnt.pid
        assert Path(store.dir, "lock").read_text(encoding="ascii") == "1\n"
        with open(mnt / "busy", "wb"):
            said = protofs("umount", mnt, "--lazy", "--wait", "100ms", ok=1).err
            assert f"process {daemon} (" in protofs("fsck", store.dir, ok=1).err
        mnt.daemon.wait()
        mnt.ended()
        assert f"`kill {daemon}`" in said
