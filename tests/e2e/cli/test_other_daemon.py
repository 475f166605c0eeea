"""Commands that meet a daemon which is frozen, or runs in a container."""
import os
import signal

from lib import Store, pause, protofs


def test_a_frozen_daemon_fails_the_check():
    with Store() as store, store.mount() as mnt:
        daemon = mnt.pid
        pause(daemon)
        try:
            assert "has not answered" in protofs("status", mnt, "--check", ok=1).err
        finally:
            os.kill(daemon, signal.SIGCONT)
