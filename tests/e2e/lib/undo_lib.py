"""What the suites of `protofs log` and `protofs undo` share."""
import contextlib
import json
import os
from collections.abc import Iterator
from typing import Any

from lib import Store, protofs, run
from revert_lib import describe, timeless

FILES = "mkdir -p src/lib; for i in 1 2 3; do echo good $i >src/$i.c; echo lib $i >src/lib/$i.h; done; echo notes >notes"
GIT = ("git init -q; git config user.name a; git config user.email a@example.org; git config gc.auto 0; git config maintenance.auto false; "
       "for i in 1 2 3 4; do echo $i >f$i; git add .; git commit -qm $i; done")
CONFLICT = 8


@contextlib.contextmanager
def mounted(*options: str, **daemon: Any) -> Iterator[Any]:
    with Store() as store, store.mount(*options, **daemon) as mnt:
        yield mnt


def command(where: Any, script: str, prefix: Any = ()) -> None:
    """Runs SCRIPT as an agent does: each in a session of its own, and so as one command of the log."""
    run([*prefix, "bash", "-ec", script], cwd=where, start_new_session=True)


def log(where: Any, *args: Any) -> list[Any]:
    return [json.loads(line) for line in protofs("log", "--json", *args, cwd=where).out.splitlines()]


def last_steps(where: Any) -> str:
    return str(log(where, "-n1")[0]["steps"])


def state(top: Any) -> Any:
    """The files and records, without their times."""
    records = os.path.join(top, ".protofs/atoms/by-name")
    return timeless(describe(top, omit=r"^(\.protofs|atoms)$")), timeless(describe(records)) if os.path.exists(records) else None
