"""A crashed store whose newest commits are only in the intent log."""
import dataclasses
import os
import struct
from pathlib import Path

from lib import check, wait_for, write

from .faults import Fault, Harm, Kind
from .layout import PART, SECTOR
from .recoveries import CrashedStore, StoreWithBucket
from .scenario import Scenario

CELLS, CELL, ENTRY = 256, 8192, 64
TABLES = PART, PART + PART // 64
LOGGED = 5  # commits


def cell_of(slot: int) -> int:
    return PART - CELL * (CELLS - slot % 2 * CELLS // 2 - slot % CELLS // 2)


def records(part: bytes) -> list[int]:
    """The slots that have one."""
    return sorted(sequence - 1 for sequence, in struct.iter_unpack(f"<16xQ{CELL - 24}x", part[cell_of(0):PART]) if sequence)


def is_checkpointed(part: bytes) -> bool:
    slot = records(part)[-1]
    record = part[cell_of(slot):][:CELL]
    start, size = struct.unpack_from("<QI", record)
    return part.startswith(record[ENTRY:ENTRY + size], start) and all(part.startswith(record[:ENTRY], at + ENTRY * slot) for at in TABLES)


class Logged(Scenario):
    part = ""  # of the log, as a path in the store

    def log(self) -> bytes:
        return (self.store / self.part).read_bytes()

    def before_stop(self, top: Path) -> None:
        def commit_is_record() -> bool:
            for _ in range(32):
                write(top / "busy", os.urandom(8), sync=True)
            return bool(records(self.log()))

        self.part = str(max(path for path in self.store.glob("segments/*/*") if path.read_bytes()[8:9] == b"\x85").relative_to(self.store))
        wait_for(commit_is_record, "the intent log")
        self.content.small_commits(top, LOGGED)
        self.upload(top)
        wait_for(lambda: is_checkpointed(self.log()), "the checkpoint")

    def prepare(self) -> None:
        """A kill would race with the checkpoint. So the layout is read after that, and this undoes it."""
        units = self.layout.parts[self.part].units
        first, start = len(units) - LOGGED, units[-LOGGED].start
        check(records(self.log())[-LOGGED:] == list(range(first, len(units))), "the last commits are not records")
        with (self.store / self.part).open("r+b") as file:
            os.pwrite(file.fileno(), bytes(units[-1].end - start), start)
            for table in TABLES:
                os.pwrite(file.fileno(), bytes(ENTRY * LOGGED), table + ENTRY * first)

    def faults(self) -> list[Fault]:
        """record0 is the last one."""
        last = len(self.layout.parts[self.part].units) - 1
        return [Fault(f"record{age}:{kind.value}-{where}", self.part, kind, cell_of(last - age) + at, cell_of(last - age) + at + SECTOR)
                for age in range(LOGGED + 1) for kind in (Kind.SECTOR, Kind.READ_ERROR) for where, at in (("first", 0), ("last", SECTOR))]


class LoggedStore(Logged, CrashedStore):
    def harm(self, fault: Fault) -> Harm:
        units = self.layout.parts[self.part].units
        for slot in range(len(units) - LOGGED, len(units)):
            if cell_of(slot) <= fault.start < cell_of(slot) + CELL:
                return super().harm(dataclasses.replace(fault, start=units[slot].start, end=units[slot].end))
        return Harm()


class LoggedStoreWithBucket(Logged, StoreWithBucket):
    pass
