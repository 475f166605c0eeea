"""Runs the backup and restore commands of docs/guide/backups.md as they are printed, without root's capabilities."""
import contextlib
import os
import re
import shlex
import subprocess
import tempfile
import time
from collections import namedtuple

from lib import CHECKOUT, PATIENCE, STRACE, TIMEOUT, check, die_with_parent, let_time_pass, need, read_text, run, wait_for, write

Commands = namedtuple("Commands", "backup restore")
GUIDE = {name: Commands(*commands) for name, *commands in
         re.findall(r"^\| (\w+) \| `(.*MNT.*)` \| `(.*NEW.*)` \|$", read_text(f"{CHECKOUT}/docs/guide/backups.md"), re.M)}
INIT = {"restic": "restic -r REPO init", "borg": "borg init --encryption none REPO"}
UNPRIVILEGED = ["setpriv", "--bounding-set=-all", "--inh-caps=-all"] if os.geteuid() == 0 else []
READS = "read,pread64,copy_file_range,sendfile,splice"


def wait_until_records_are_settled():
    """Until then, the files of the latest records have a provisional time in a copy."""
    let_time_pass(3.1 - time.time() % 2, "a period of two seconds, and one more second")


class Tool:
    """One tool, with its own home directory below BASE. .copy is the guide's DIR, FILE or REPO."""

    def __init__(self, name, base):
        need(name, "strace", "setpriv")
        self.name = name
        self.commands = GUIDE[name]
        self.home = tempfile.mkdtemp(prefix=f"{name}-", dir=base)
        self.copy = f"{self.home}/copy"
        self.trace = f"{self.home}/trace"
        self.env = {"PATH": os.environ["PATH"], "HOME": self.home, "TMPDIR": self.home, "LC_ALL": "C.UTF-8", "RESTIC_PASSWORD": "test"}
        # borg breaks a stale lock only if its own host has left it. If Python finds no MAC address, that ID is random.
        self.env["BORG_HOST_ID"] = "test"
        if name in INIT:
            self.run(INIT[name])

    def _shell(self, script, mnt):
        paths = {"MNT": mnt, "NEW": mnt, "DIR": self.copy, "FILE": self.copy, "REPO": self.copy}
        return [*UNPRIVILEGED, "sh", "-c", re.sub("|".join(paths), lambda word: shlex.quote(str(paths[word[0]])), script)]

    def run(self, script, mnt=None, ok=0):
        return run(self._shell(script, mnt), ok=ok, env=self.env, cwd=self.home, stdin=subprocess.DEVNULL)

    def restore(self, mnt):
        self.run(self.commands.restore, mnt)

    def back_up(self, mnt):
        self.run(self.commands.backup, mnt)
        if "{now}" in self.commands.backup:
            second = int(time.time())
            wait_for(lambda: int(time.time()) != second, "a new name for the next archive")

    def _traced_backup(self, mnt, path, action):
        """A command that prints the backup's exit code last. strace injects ACTION when the tool reads PATH."""
        write(self.trace, b"")
        return [*STRACE, "-f", "-o", self.trace, "-P", path, "-e", "signal=none", "-e", f"trace={READS}",
                "-e", f"inject={READS}:{action}", *self._shell(f"{self.commands.backup}; echo $?", mnt)]

    def back_up_until_killed(self, mnt, path):
        """The tool gets SIGKILL when it reads PATH."""
        done = run(self._traced_backup(mnt, path, "signal=KILL"), env=self.env, cwd=self.home, stdin=subprocess.DEVNULL)
        check(self._has_arrived() and done.out.split()[-1] != "0", f"{self.name} was not killed at {path}: {done}")

    def _has_arrived(self):
        return any(f"{call}(" in read_text(self.trace) for call in READS.split(","))

    @contextlib.contextmanager
    def backup_held(self, mnt, path):
        """During the block, the tool is about to read PATH. Afterwards its backup must succeed."""
        tracer = subprocess.Popen(self._traced_backup(mnt, path, f"delay_enter={TIMEOUT:.0f}s"), env=self.env, cwd=self.home,
                                  stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
                                  preexec_fn=die_with_parent)
        try:
            wait_for(lambda: self._has_arrived() or tracer.poll() is not None, f"{self.name} to read {path}")
            yield
        finally:
            tracer.kill()  # its tracees continue
            out, err = tracer.communicate(timeout=PATIENCE)
        check(out.split()[-1:] == ["0"], f"{self.name} failed during writes:\n{out}{err}")
        check(self._has_arrived(), f"{self.name} did not read {path}")
