"""What must happen when a store meets a bucket that it cannot simply use. This shares no code with cloud/attach."""
from enum import Enum

from lib import check, check_eq, wait_for

from .contents import check_bytes
from .machines import FAILED, HELD, Machine
from .world import PendingWrite, World, check_refuses_writes

Outcome = Enum("Outcome", "REFUSE HOLD FENCE")
REFUSE, HOLD, FENCE = Outcome.REFUSE, Outcome.HOLD, Outcome.FENCE
INTENTS: tuple[list[str], ...] = (["--follow"], [], ["--take-over"], ["--take-back"], ["--claim", "--claim-timeout=0"])

# (the store, the bucket): the outcome of each of INTENTS. None: that mount can succeed, and has a step of its own.
TABLE: dict[tuple[str, str], tuple[Outcome | None, ...]] = {
    ("none", "unreachable"): (REFUSE, REFUSE, REFUSE, None, REFUSE),
    ("none", "empty"): (REFUSE, None, REFUSE, None, None),
    ("none", "remains"): (REFUSE, REFUSE, REFUSE, None, REFUSE),

    ("new", "unreadable"): (None, HOLD, None, None, REFUSE),  # of another key
    ("new", "foreign"): (None, FENCE, None, None, REFUSE),

    ("clone", "unreachable"): (HOLD, None, REFUSE, None, REFUSE),
    ("clone", "empty"): (HOLD, None, REFUSE, None, REFUSE),
    ("clone", "remains"): (HOLD, None, REFUSE, None, REFUSE),
    ("clone", "rolled_back"): (HOLD, None, REFUSE, None, REFUSE),
    ("clone", "diverged"): (HOLD, None, REFUSE, None, REFUSE),
    ("clone", "foreign"): (HOLD, None, REFUSE, None, REFUSE),

    # A store takes over only once, so for a writer that option changes nothing.
    ("writer", "unreachable"): (REFUSE, HOLD, HOLD, REFUSE, REFUSE),
    ("writer", "unreadable"): (REFUSE, HOLD, HOLD, REFUSE, REFUSE),
    ("writer", "empty"): (REFUSE, HOLD, HOLD, REFUSE, REFUSE),
    ("writer", "remains"): (REFUSE, HOLD, HOLD, REFUSE, REFUSE),
    ("writer", "rolled_back"): (REFUSE, HOLD, HOLD, None, REFUSE),
    ("writer", "diverged"): (REFUSE, FENCE, FENCE, FENCE, REFUSE),
    ("writer", "foreign"): (REFUSE, FENCE, FENCE, FENCE, REFUSE),
    ("writer", "taken_over"): (REFUSE, FENCE, FENCE, FENCE, None),
}


def row(store: str, bucket: str) -> list[tuple[list[str], Outcome]]:
    return [(flags, outcome) for flags, outcome in zip(INTENTS, TABLE[store, bucket]) if outcome]


def check_refused(world: World, machine: Machine, *flags: str) -> None:
    stores = machine.stores()
    world.start(machine, *flags)
    machine.wait_refused(FAILED, 2, HELD)
    check_eq(machine.stores(), stores, "the stores after a refused mount")


def check_no_owner(world: World, write: PendingWrite, outcome: Outcome) -> None:
    """The write gets no further than the local disk, and the health says so. The machine then crashes."""
    machine = write.machine
    waits_for_bucket = machine.status()["cloud"]["durability"] == "cloud"
    if not waits_for_bucket and write.is_acknowledged():
        machine.only_here[write.path] = write.data
    with machine.in_background("flush", machine.mnt) as flush:
        wait_for(machine.reports_failure, f"{machine.name} reports that it cannot upload")
        if outcome is HOLD:
            check("read_only" not in machine.complaints(), f"{machine.name} is fenced, but should wait for its bucket")
            check(waits_for_bucket or write.is_acknowledged(), "a write that needs no bucket fails")
        else:
            wait_for(lambda: "read_only" in machine.complaints(), f"{machine.name} is fenced")
            write.is_acknowledged()
            check_refuses_writes(machine)
        check_bytes(machine.mnt, machine.only_here)
        machine.crash()
    check(write.path not in machine.only_here or flush.returncode != 0, f"{machine.name} is no owner, but its flush succeeds")
    check(not (waits_for_bucket and write.is_acknowledged()), f"{machine.name} is no owner, but acknowledges at durability=cloud")


def check_row(world: World, machine: Machine, store: str, bucket: str) -> list[PendingWrite]:
    """Tries each mount of the row, and a write on those that come up."""
    writes = []
    for flags, outcome in row(store, bucket):
        if outcome is REFUSE:
            check_refused(world, machine, *flags)
        else:
            world.mount(machine, *flags)
            writes.append(PendingWrite(world, machine))
            check_no_owner(world, writes[-1], outcome)
    return writes
