"""
An operator who knows only the program's messages, and does what they say.

The operator gives fsck the bucket and, if the step allows it, the backup. Data is given up only if the step has destroyed
its last copy. A message without usable advice fails the life, and so does advice that has been followed in vain.
"""
import errno
import os
import re

from lib import check, read_text, wait_for

from .machines import BACKLOG, FAILED, LOST_DATA
from .world import World

LOSSY = "--allow-data-loss"
PHRASES = {"flush": "`protofs flush` waits", "attach": r"\.ctl/attach-bucket", "mkdir": 'create the directory "roots"'}


class Operator:
    def __init__(self, world: World, has_backup: bool = False, may_lose: bool = False) -> None:
        self.world, self.machine, self.may_lose = world, world.owner, may_lose
        self.backup = ["--from", world.backup] if has_backup else []
        self.followed: list[str] = []
        self.losses = ""  # what the repairs that gave up data have printed

    def restore_service(self) -> None:
        """Ends with a mounted owner whose store and bucket pass a scrub."""
        while complaint := self._complaint():
            self.follow(complaint)
        self.world.adopt(self.machine)

    def follow(self, message: str) -> None:
        advice = [one for one in self._advice_in(message) if one not in self.followed]
        check(advice, f"no usable advice after {self.followed} in: {message}")
        self.followed.append(advice[0])
        if advice[0] == "flush":  # the next look at the mount begins with one
            return
        if advice[0] == "attach":
            self._attach()
            return
        if self.machine.is_started:
            self.machine.interrupt(0, FAILED, BACKLOG)
        if advice[0] == "mkdir":
            self.world.site.record(self.machine.name, "mkdir", "-p", roots := f"{self.world.site.url.removeprefix('file://')}/roots")
            os.makedirs(roots, exist_ok=True)
        else:
            self.fsck(*advice[0].split()[1:])

    def fsck(self, *flags: str) -> None:
        copies = ["--cloud", *(self.backup if "--repair" in flags else [])]
        done = self.machine.run("fsck", *flags, *copies, self.machine.store, ok=(0, FAILED, LOST_DATA))
        if done.code == LOST_DATA:
            check(self.may_lose, f"the repair reports a loss, although a good copy exists: {done.out}{done.err}")
            self.losses += done.out + done.err
        elif done.code == FAILED:
            self.follow(done.err + done.out)

    def _attach(self) -> None:
        try:
            self.world.control("attach-bucket")
        except OSError as refusal:
            check(refusal.errno == errno.ENODATA and "evicting" in self.world.traits, f"attach-bucket: {refusal}")
            self.follow(read_text(f"{self.machine.views}/.ctl/errors").partition("only in the previous bucket")[2])

    def _advice_in(self, message: str) -> list[str]:
        advice = [name for name, pattern in PHRASES.items() if re.search(pattern, message)]
        if "attach" in advice and not self.machine.is_running():
            advice.remove("attach")
        for command in re.findall(r"`protofs fsck([^`]*)`", message):
            flags = set(re.findall(r"(?<= )--[a-z-]+", command)) - {"--cloud", "--from"}
            if self.may_lose or LOSSY not in flags:
                advice.append(" ".join(["fsck", *sorted(flags)]))
        return advice

    def _complaint(self) -> str:
        machine = self.machine
        if not machine.is_running():
            self.world.start_as_usual(machine)
            if not machine.comes_up():
                machine.wait_refused(FAILED)
                return machine.said()
        if not self._flushes():
            return self._reports()
        scrub = machine.run("scrub", "--cloud", machine.mnt, ok=(0, FAILED))
        if scrub.code != 0:
            return f"{scrub.err}{scrub.out}{self._reports()}"
        return "" if self._flushes() and not machine.complaints() & {"damaged", "read_only"} else self._reports()

    def _flushes(self) -> bool:
        """A flush waits through what may be an outage, so the operator watches the status meanwhile."""
        def has_new_advice() -> bool:
            return bool(set(self._advice_in(read_text(f"{self.machine.views}/.ctl/upload"))) - set(self.followed))
        with self.machine.in_background("flush", self.machine.mnt) as flush:
            wait_for(lambda: flush.poll() is not None or has_new_advice(), "the end of the flush, or advice")
            flush.kill()
        return flush.returncode == 0

    def _reports(self) -> str:
        status = self.machine.run("status", "-v", self.machine.mnt, ok=(0, FAILED)).out
        return f"{status}{read_text(f'{self.machine.views}/.ctl/errors')}"
