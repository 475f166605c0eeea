"""What the suites of `protofs log` and `protofs undo` share."""
import contextlib
import json
import os
from collections.abc import Iterator
from typing import Any

from lib import Store, check_eq, protofs, run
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
    """The files and records, without their times and the attributes that protofs computes."""
    records = os.path.join(top, ".protofs/atoms/by-name")
    files = describe(top, omit=r"^(\.protofs|atoms)$")
    if os.path.exists(records):
        files |= {f"/atoms{name}": file for name, file in describe(records).items() if name}
    return {name: file._replace(xattrs={key: value for key, value in file.xattrs.items() if not key.startswith("user.protofs.")})
            for name, file in timeless(files).items()}


def check_state(top: Any, want: Any, what: str) -> None:
    got = state(top)
    paths = sorted(path for path in got.keys() | want.keys() if got.get(path) != want.get(path))
    check_eq({path: got.get(path) for path in paths[:2]}, {path: want.get(path) for path in paths[:2]}, f"{what}, in {paths[:10]}")
