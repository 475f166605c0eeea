"""An interactive shell on a terminal of its own, into which a test types as a user does."""
import contextlib
import os
import pty
import re
import select
import signal
import time
from collections.abc import Iterable, Iterator

from lib import PATIENCE, PROTOFS, Result, fail

PROMPT = re.compile(r"<(\d+):ready>")


class Terminal:
    def __init__(self, fd: int) -> None:
        self.fd = fd

    def keys(self, text: str) -> None:
        os.write(self.fd, text.encode())

    def read_until(self, pattern: str) -> str:
        got, deadline = "", time.monotonic() + PATIENCE
        while not re.search(pattern, got):
            if not select.select([self.fd], [], [], max(0, deadline - time.monotonic()))[0]:
                fail(f"the terminal does not show {pattern!r}: {got[-500:]!r}")
            got += os.read(self.fd, 65536).decode(errors="replace").replace("\r", "")
        return got

    def type(self, line: str, answers: Iterable[str] = (), ok: int | None = 0) -> Result:
        """Types LINE, and one of ANSWERS at each question. The command must ask for all of them, and for no more."""
        self.keys(line + "\n")
        shown, left = "", list(answers)
        while not (prompt := PROMPT.search(shown := shown + self.read_until(rf"{PROMPT.pattern}|\[y/N\] $"))):
            if not left:
                fail(f"{line}: an unexpected question: {shown}")
            self.keys(left.pop(0) + "\n")
        if left or ok not in (None, int(prompt[1])):
            fail(f"{line}: exit code {prompt[1]}, with the answers {left} left: {shown}")
        return Result(int(prompt[1]), shown, "")


@contextlib.contextmanager
def terminal(directory: str | os.PathLike[str]) -> Iterator[Terminal]:
    assert PROTOFS
    env = os.environ | {"PATH": f"{os.path.dirname(PROTOFS)}:{os.environ['PATH']}", "TERM": "dumb", "HISTFILE": "", "PS1": "<$?:ready>"}
    pid, fd = pty.fork()
    if pid == 0:
        try:
            os.chdir(directory)
            signal.signal(signal.SIGPIPE, signal.SIG_DFL)
            os.execvpe("bash", ["bash", "--norc", "-i"], env)
        finally:
            os._exit(127)
    try:
        opened = Terminal(fd)
        opened.read_until(PROMPT.pattern)
        yield opened
    finally:
        os.close(fd)  # the shell passes the hang-up on to its jobs
        os.waitpid(pid, 0)
