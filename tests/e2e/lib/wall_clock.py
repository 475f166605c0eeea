"""A wall clock that a test moves, for one daemon. The monotonic clock stays the system's."""
import glob
import os

import lib


class WallClock:
    """The daemon that is started with ENV reads it. FILE holds how far it is from the system's."""

    def __init__(self, file):
        libraries = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
        if not libraries:
            lib.skip("not installed: faketime")
        if lib.SANITIZED:
            lib.skip("not under a sanitizer: its runtime and libfaketime both want to be loaded first")
        self.file = file
        self.set(0)
        self.env = {"LD_PRELOAD": libraries[0], "FAKETIME_TIMESTAMP_FILE": file, "FAKETIME_NO_CACHE": "1",
                    "FAKETIME_DONT_FAKE_MONOTONIC": "1",
                    # Otherwise every timed wait ends at once, and the daemon's threads spin.
                    "FAKETIME_FORCE_MONOTONIC_FIX": "0"}

    def set(self, seconds):
        self._write(f"{seconds:+d}")

    def stop_at(self, date):
        self._write(date)

    def _write(self, text):
        with open(self.file + ".new", "w") as file:
            file.write(text)
        os.rename(self.file + ".new", self.file)
