"""
A private mount namespace for a test process and its children.

A new namespace copies all mounts, and a copy keeps a FUSE daemon running after its test has unmounted. Suites run in
parallel, and several create namespaces, so each suite hides its mounts from the others. They also vanish with the
suite, however it ends.
"""

import ctypes
import os
import re
import tempfile

CLONE_NEWNS, MS_REC, MS_PRIVATE, MNT_DETACH = 0x20000, 0x4000, 1 << 18, 2


def own_mounts():
    """Call it before starting threads. It does nothing for an ordinary user, or in a bare chroot."""
    libc = ctypes.CDLL(None)
    # While mounts are shared with the parent namespace, detaching one here would detach it there.
    if libc.unshare(CLONE_NEWNS) != 0 or libc.mount(b"none", b"/", None, MS_REC | MS_PRIVATE, None) != 0:
        return
    temporary = os.path.realpath(tempfile.gettempdir()) + "/"
    needed = [os.path.realpath(path) + "/" for path in
              (__file__, os.environ.get("PROTOFS", "/"), os.environ.get("PROTOFS_TEST_DIR", "/"))]
    with open("/proc/self/mountinfo", encoding="utf-8", errors="surrogateescape") as file:
        mountpoints = [re.sub(r"\\([0-7]{3})", lambda escape: chr(int(escape[1], 8)), line.split()[4]) for line in file]
    for mountpoint in reversed(mountpoints):
        if mountpoint.startswith(temporary) and not any(path.startswith(mountpoint + "/") for path in needed):
            libc.umount2(os.fsencode(mountpoint), MNT_DETACH)
