"""Where the bytes of an intact store lie."""
import itertools
import struct
import uuid
from dataclasses import dataclass
from pathlib import Path

from lib import HEADER, check, parse_frames

from .content import Content, Step

SECTOR = PAGE = 4096
CHUNK = BLOCK = 64 << 10
PART = 64 * BLOCK  # the commit table of an open part starts here
KINDS = {0x85: "log", 0x82: "data", 0x83: "run"}  # by the format of the first frame

Position = tuple[str, int]  # in the log, whose segments have increasing UUIDs


@dataclass(frozen=True)
class Range:
    segment: str
    start: int
    end: int

    def overlaps(self, other: "Range") -> bool:
        return self.segment == other.segment and max(self.start, other.start) < min(self.end, other.end)


@dataclass(frozen=True)
class Part:
    sealed: bool
    units: list[Range]  # what one checksum covers: chunks if it is sealed, and otherwise commits


def split(whole: Range, size: int) -> list[Range]:
    return [Range(whole.segment, at, min(at + size, whole.end)) for at in range(whole.start, whole.end, size)]


def _commits(segment: str, part: bytes) -> list[Range]:
    entries = struct.iter_unpack("<QI52x", part[PART:])
    return [Range(segment, start, start + size) for start, size in itertools.takewhile(lambda entry: entry[1], entries)]


def open_parts_are_recorded(store: Path) -> bool:
    """Until the catalogue says that an open part has held bytes, its absence looks like a power cut."""
    is_open, has_held_bytes = 1, 4
    records = struct.iter_unpack("<16s13xBB97x", (store / "catalogue").read_bytes()[SECTOR:])
    newest = {segment: (state, flags) for segment, state, flags in records}
    return all(flags & has_held_bytes for state, flags in newest.values() if state == is_open)


class Layout:
    def __init__(self, store: Path, content: Content) -> None:
        self.parts: dict[str, Part] = {}  # by path in the store
        self.streams: dict[str, bytes] = {}
        for path in sorted(store.glob("segments/*/*")):
            self._add_part(store, path)
        self.kinds = {segment: KINDS.get(stream[HEADER.size - 1], "atoms") for segment, stream in self.streams.items()}

        header = parse_frames(self.streams[self.segments("log")[-1]])[0][0].payload
        self.run_count, segment, offset = struct.unpack_from("<H2x16sQ", header, 60)
        self.replay_point: Position = (str(uuid.UUID(bytes=segment)), offset)
        self.replayed = self._replayed_steps(content.steps)

        pages = {data: [self._find(data[at:at + PAGE]) for at in range(0, len(data), PAGE)] for data in set(content.files.values())}
        self.ranges = {path: pages[data] for path, data in content.files.items()}
        for pointer, data in content.atoms.items():
            self.ranges[f"atoms/{pointer}"] = [Range(pointer.segment, pointer.offset, pointer.offset + HEADER.size + len(data))]

    def segments(self, kind: str) -> list[str]:
        return [segment for segment, found in self.kinds.items() if found == kind]

    def add_later_segments(self, bucket: Path) -> None:
        """Gives labels to the segments that only BUCKET shows."""
        for path in sorted(bucket.glob("wal/*")):
            self.kinds.setdefault(path.name, "later")

    def label(self, path: str) -> str:
        """PATH with a name such as data2 for its UUID, which differs from run to run."""
        for segment, kind in self.kinds.items():
            path = path.replace(segment, f"{kind}{self.segments(kind).index(segment)}")
        return path

    def _add_part(self, store: Path, path: Path) -> None:
        segment, start, data = path.parent.name, int(path.name), path.read_bytes()
        sealed = (store / "sealed" / segment / f"{path.name}.table").exists()
        units = split(Range(segment, start, start + len(data)), CHUNK) if sealed else _commits(segment, data)
        if units:
            self.parts[str(path.relative_to(store))] = Part(sealed, units)
            self.streams[segment] = self.streams.get(segment, b"")[:start] + data[:units[-1].end - start]

    def _find(self, page: bytes) -> Range:
        found = [Range(segment, at, at + len(page)) for segment, stream in self.streams.items() if (at := stream.find(page)) >= 0]
        check(len(found) == 1, f"a page lies in {len(found)} segments")
        return found[0]

    def _replayed_steps(self, steps: list[Step]) -> list[tuple[Step, Position]]:
        """The steps after the last checkpoint, each with the position at which it ends."""
        logs = self.segments("log")
        frames = [((log, frame.offset), frame.payload) for log in logs for frame in parse_frames(self.streams[log])[0]]
        starts = [next((at for at, payload in frames if step.name.encode() in payload), ("", 0)) for step in steps]
        ends = [*starts[1:], (logs[-1], len(self.streams[logs[-1]]))]
        return [(step, end) for step, start, end in zip(steps, starts, ends) if start >= self.replay_point]
