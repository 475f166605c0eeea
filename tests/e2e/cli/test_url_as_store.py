"""Every command that takes a store also takes the URL by which it was mounted."""
import json
import os

import pytest

from lib import check_eq, protofs, read, refused, temporary_dir, write
from s3_lib import clean_environment


class Machine:
    def __init__(self, base):
        self.base, self.url, self.mnt = base, f"file://{base}/bucket", f"{base}/mnt"
        self.env = clean_environment(XDG_STATE_HOME=f"{base}/state")
        os.mkdir(self.mnt)

    def words(self, command):
        return [self.url if word == "URL" else word for word in command.split()]

    def run(self, command):
        return protofs(*self.words(command), env=self.env, cwd=self.base).out

    def refuses(self, command, *says, code=1):
        refused(*self.words(command), env=self.env, cwd=self.base, says=says, code=code)


EITHER_WAY = ("status URL", "ls URL", "ls URL cloud", "root URL log", "snapshot list URL", "scrub URL", "gc URL",
              "backup URL backup", "prune URL --keep-roots 1", "key export URL")
MOUNTED = ("flush URL", "stats URL 100ms 1", "umount URL --flush")
UNMOUNTED = ("fsck URL", "snapshot rollback URL first", "cluster create URL --listen 127.0.0.1:0")


def test_mounted_or_not():
    with temporary_dir() as base:
        m = Machine(base)
        write(f"{base}/key", b"correct horse battery staple\n", mode=0o600)
        write(f"{base}/atom", b"an atom")
        m.run("mount URL mnt --encrypt --key-file key")
        write(f"{m.mnt}/file", b"first")
        m.run("snapshot create URL first")
        write(f"{m.mnt}/file", b"second")
        pointer = m.run("put URL atom").strip()
        m.run(f"root URL set {pointer}")
        for command in EITHER_WAY + MOUNTED + EITHER_WAY:
            m.run(command)
        m.refuses("flush URL", "not mounted")
        check_eq(m.run(f"cat FILE:{base}//bucket/ {pointer}"), "an atom", "an atom, by another spelling")
        for command in UNMOUNTED:
            m.run(command)
        m.run("mount URL mnt -o ro")
        check_eq(read(f"{m.mnt}/file"), b"first", "the file after the rollback")
        m.run("umount URL")


@pytest.mark.short
def test_without_a_store_the_message_says_what_to_do():
    with temporary_dir() as base:
        m = Machine(base)
        for command in EITHER_WAY + MOUNTED + UNMOUNTED + ("cluster status URL", "cluster wait URL --timeout 1s"):
            m.refuses(command, m.url, "`protofs mount URL MNT`", "--store")
        m.refuses("status file://relative", "file:///DIR", code=2)
        check_eq(os.listdir(base), ["mnt"], "what the commands left")


def test_a_store_elsewhere_is_found_while_it_is_mounted():
    with temporary_dir() as base:
        m = Machine(base)
        os.mkdir(f"{base}/other")
        m.run("mount URL mnt --store owner")
        write(f"{m.mnt}/file", b"data")
        m.run("flush URL")
        m.run("mount URL other --store replica")
        m.refuses("umount URL", f"{base}/owner", f"{base}/replica")
        m.run("umount other")
        m.run(f"clone URL past --at {json.loads(m.run('history URL --json'))['newest']}")
        m.run("mount past other")
        m.run("umount URL")
        m.refuses("status URL", "name the store's directory")
        m.run("umount other")
