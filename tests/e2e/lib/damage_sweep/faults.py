"""The faults of each file of a store, a bucket or a backup, and what they destroy."""
import enum
import os
import random
import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from lib import MIB, preloading

from .layout import BLOCK, PART, SECTOR, Layout, Range, split

UNREADABLE_MARKER = bytes.fromhex("bad5ec7012e10e10")  # see unreadable.c


class Kind(enum.Enum):
    SECTOR = "sector"
    READ_ERROR = "eio"
    CUT = "cut"
    MISSING = "missing"


@dataclass(frozen=True)
class Fault:
    name: str  # the same in every run
    path: str
    kind: Kind
    start: int
    end: int

    def inflict(self, directory: Path) -> None:
        path, size = directory / self.path, self.end - self.start
        if self.kind is Kind.MISSING:
            path.unlink()
            return
        before = path.stat()
        path.chmod(0o600)
        with path.open("r+b") as file:
            file.seek(self.start)
            if self.kind is Kind.CUT:
                file.truncate()
            else:
                file.write(random.Random(self.name).randbytes(size) if self.kind is Kind.SECTOR else (UNREADABLE_MARKER * size)[:size])
        path.chmod(before.st_mode)
        os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))

    def environment(self) -> dict[str, str]:
        """For every program that runs after the fault."""
        if self.kind is not Kind.READ_ERROR:
            return {}
        return {**preloading("unreadable"), "PROTOFS_DISK_PATH": "threads"}


def faults_of(directory: Path, layout: Layout) -> Iterator[Fault]:
    for file in sorted(filter(Path.is_file, directory.rglob("*"))):
        path = str(file.relative_to(directory))
        label = re.sub(r"\b0+(?=\d)", "", layout.label(path))
        for kind, where, start, end in _places(file, path, layout):
            yield Fault(f"{label}:{kind.value}{where}", path, kind, start, end)


def _places(file: Path, path: str, layout: Layout) -> Iterator[tuple[Kind, str, int, int]]:
    size = file.stat().st_size
    yield Kind.MISSING, "", 0, size
    with file.open("rb") as opened:
        used = len(opened.read(PART).rstrip(b"\0"))
    if used == 0:
        return
    middle = used // 2 // SECTOR * SECTOR
    sectors = {middle: ""}
    if not re.fullmatch(r"(wal|sealed|cloud_page_cache)/.*/.*", path):  # these have one checksum
        sectors = {0: "-first", (used - 1) // SECTOR * SECTOR: "-last"} | sectors
        if size > SECTOR:
            yield Kind.CUT, "-last", size - SECTOR, size
    if path in layout.parts and not layout.parts[path].sealed:
        sectors[PART] = "-table"
    for start, where in sectors.items():
        yield Kind.SECTOR, where, start, min(start + SECTOR, size)
    yield Kind.READ_ERROR, "", middle, min(middle + SECTOR, size)
    yield Kind.CUT, "", used // 2, size


@dataclass(frozen=True)
class Harm:
    """What a fault has destroyed, unless another copy has it."""
    ranges: tuple[Range, ...] = ()
    torn: Range | None = None  # the last commit before a crash, if it is among them
    root: bool = False  # the record of the root
    evidence: bool = False  # no data, but the proof that the data is complete and correct


def harm_to_store(fault: Fault, layout: Layout) -> Harm:
    part = layout.parts.get(fault.path)
    if part is None:
        return Harm(root=bool(re.fullmatch(r"rootlog/\d+", fault.path)))
    first, last = part.units[0], part.units[-1]
    if not part.sealed and fault.kind in (Kind.CUT, Kind.MISSING) and fault.start <= PART:
        return Harm(tuple(part.units))  # both commit tables are gone
    hit = Range(first.segment, first.start + fault.start, first.start + fault.end)
    return Harm(tuple(filter(hit.overlaps, part.units)), torn=last if not part.sealed and hit.overlaps(last) else None)


def harm_to_bucket(fault: Fault, layout: Layout) -> Harm:
    key = re.fullmatch(r"wal/(.{36})/(\d+)(?:\+(\d+)-(\d+))?", fault.path)
    if not key:
        return Harm(evidence=fault.path.startswith("roots/"))
    position, length = int(key[2]), len(layout.streams.get(key[1], b""))
    return Harm((Range(key[1], position + int(key[3] or 0), min(position + int(key[4] or BLOCK), length)),))


def harm_to_backup(fault: Fault, layout: Layout) -> Harm:
    segment = fault.path.removeprefix("wal/")
    if segment not in layout.streams:
        return Harm(evidence=fault.path.endswith(".sum") or fault.path == "roots/current")
    units = split(Range(segment, 0, len(layout.streams[segment])), MIB)
    return Harm(tuple(filter(Range(segment, fault.start, fault.end).overlaps, units)))
