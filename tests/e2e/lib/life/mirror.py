"""A reader of the change feed, which keeps a copy of the records from one machine, crash and rollback to the next."""
import json
import os

from lib import Pointer, check, check_eq

from .machines import FAILED, Machine

REFUSED = 6


def names_below(top: str) -> dict[str, Pointer | None]:
    """None stands for a directory."""
    found: dict[str, Pointer | None] = {}
    for folder, folders, files in os.walk(top):
        for path in (os.path.join(folder, name) for name in folders + files):
            found[os.path.relpath(path, top)] = Pointer.parse(os.readlink(path).lstrip("./")) if os.path.islink(path) else None
    return found


class Mirror:
    def __init__(self) -> None:
        self.cursor = "start"
        self.names: dict[str, Pointer | None] = {}
        self.may_be_undone = False  # an owner has mounted since the cursor was taken

    def read(self, machine: Machine) -> None:
        done = machine.run("cat", machine.mnt, "--all", "--exact", "--after", self.cursor, ok=(0, FAILED, REFUSED))
        is_behind = "has not received" in done.err  # a replica cannot judge a cursor of a longer history
        if self.cursor != "start" and (done.code == REFUSED or is_behind):
            check(self.may_be_undone or "gc --all" in done.err, f"a valid cursor is refused: {done.err}")
            self.cursor, self.names = "start", {}
            self.read(machine)
            return
        check_eq(done.code, 0, f"the exit status of the feed, which says {done.err!r}")
        for line in map(json.loads, done.out.splitlines()):
            if line.get("deleted"):
                self.names.pop(line["name"], None)
            elif "name" in line:
                self.names[line["name"]] = None if line.get("directory") else Pointer.parse(line["pointer"])
            self.cursor = line.get("cursor", self.cursor)

    def check(self, machine: Machine) -> None:
        self.read(machine)
        check_eq(self.names, names_below(f"{machine.mnt}/atoms/in"), f"the mirror of the feed of {machine.name}")
