"""
The segments of a filesystem of any size, computed on demand as docs/internals/formats.md specifies them.

    /d1/f0, /d1/f1, ...      each directory has the bytes of one data segment
    /d2/f0, ...

All metadata is in one run, and the log has only its header. A file consists of pieces, each an extent with a frame of its own.
"""
import random
import struct
import uuid
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass

from lib import HEADER, frame, xxh3_64

PAGE, CHUNK, RUN_BLOCK, TABLE_FRAME = 4096, 256 << 10, 16 << 10, 512 << 10
LOG, DATA, RUN = 5, 6, 7      # classes of segments
INODE, MAP, NAME = 0, 1, 3    # types of items
TOP, SPACE = 1, (1 << 45) - 1
HASH_SEED, TIME_NS = 1, 1_700_000_000 * 10**9
SPREAD = 4                    # data segments over which a fragmented directory lies

Item = tuple[int, int, bytes]  # object, type and rest, value


@dataclass(frozen=True)
class Shape:
    directories: int
    files: int = 4              # in each directory
    file_size: int = 256 << 20  # a power of two, from 4 KiB
    fragments: int = 1          # extents in 256 KiB; more than one are scattered, as by random writes


@dataclass(frozen=True)
class Repeated:
    """COUNT strings of SIZE bytes. ONE computes the one at an index."""
    count: int
    size: int
    one: Callable[[int], bytes]


def once(data: bytes) -> Repeated:
    return Repeated(1, len(data), lambda _: data)


def progression(count: int, first: bytes, second: bytes) -> Repeated:
    """Continues two strings whose fields all grow linearly. One multiplication then replaces thousands of encodings."""
    start = int.from_bytes(first, "little")
    step = int.from_bytes(second, "little") - start
    return Repeated(count, len(first), lambda index: (start + index * step).to_bytes(len(first), "little"))


class Segment:
    def __init__(self, kind: int, *sections: Repeated) -> None:
        self.kind, self.sections = kind, sections
        self.length = sum(section.count * section.size for section in sections)

    def read(self, start: int, end: int) -> bytes:
        found = []
        for section in self.sections:
            for index in range(max(0, start // section.size), min(section.count, -(-end // section.size))):
                at = index * section.size
                found.append(section.one(index)[max(0, start - at):end - at])
            start, end = start - section.count * section.size, end - section.count * section.size
        return b"".join(found)


def segment_id(number: int, twin: bool = False) -> uuid.UUID:
    return uuid.UUID(int=(TIME_NS // 10**6 + number) << 80 | 7 << 76 | 2 << 62 | twin)


def run_blocks(items: Iterable[Item], offset: int) -> tuple[bytes, bytes]:
    """The frames of ITEMS, and their index entries if the frames start at OFFSET."""
    blocks: list[bytearray] = []
    for owner, key, value in items:
        if not blocks or len(blocks[-1]) >= RUN_BLOCK:
            blocks.append(bytearray())
        blocks[-1] += struct.pack("<3QH", 1, owner, key, len(value)) + value
    index = b""
    for block in blocks:
        index += block[8:24] + struct.pack("<2Q", 1, offset + HEADER.size << 16 | len(block))
        offset += HEADER.size + len(block)
    return b"".join(frame(block, 0x83) for block in blocks), index


def run_table(kind: int, entry_size: int, entries: bytes) -> bytes:
    most = TABLE_FRAME - TABLE_FRAME % entry_size
    return b"".join(frame(entries[at:at + most], kind) for at in range(0, len(entries), most))


class ComputedTree:
    """SEGMENTS maps the UUIDs, in their order, to the contents."""

    def __init__(self, shape: Shape, uid: int, gid: int) -> None:
        self.shape, self.owner = shape, (uid, gid)
        self.piece_size = min(shape.file_size, CHUNK // shape.fragments)
        self.frame_size = HEADER.size + self.piece_size
        self.slots = list(range(shape.files * shape.file_size // self.piece_size))  # of a directory's pieces, in a segment
        self.spread = 1
        if shape.fragments > 1:
            random.Random(0).shuffle(self.slots)
            self.spread = SPREAD
        data = Segment(DATA, Repeated(len(self.slots), self.frame_size, lambda slot: bytes(frame(self._piece(slot), 0x82))))
        last = shape.directories + self.spread - 1
        run, index_offset = self._run(last, data.length)
        header = struct.pack("<8s16sQ24xIH2x16s5Q16s2Q", b"PFTREE1", segment_id(0).bytes, 1, last + 2, 1, segment_id(last + 2).bytes, 0, 1,
                             self._directory_inode(shape.directories + 1), HASH_SEED, 0,
                             segment_id(last + 1).bytes, run.length, index_offset)
        self.segments = {str(segment_id(number)): data for number in range(1, last + 1)}
        self.segments |= {str(segment_id(last + 1, twin)): run for twin in (False, True)}
        self.segments[str(segment_id(last + 2))] = Segment(LOG, once(frame(header, 0x85)))

    def contents(self, file: int, start: int, end: int) -> bytes:
        """Those bytes of fFILE, in any directory."""
        pieces = Segment(DATA, Repeated(len(self.slots), self.piece_size, lambda piece: self._piece(self.slots[piece])))
        return pieces.read(file * self.shape.file_size + start, file * self.shape.file_size + end)

    def _piece(self, slot: int) -> bytes:
        return b"%15d\n" % slot * (self.piece_size // 16)

    def _directory_inode(self, directory: int) -> int:
        return 1024 + directory * (self.shape.files + 1)

    def _inode(self, number: int, mode: int, links: int, size: int = 0, parent: int = 0, extents: bytes = b"") -> Item:
        return number, INODE << 56, struct.pack("<4I8x2Q4qQ", mode, links, *self.owner, size, size, *[TIME_NS] * 4, parent) + extents

    def _directory(self, number: int, kind: int, entries: dict[bytes, int]) -> list[Item]:
        return [self._inode(number, 0o40755, 2 + len(entries) * (kind == 4), parent=TOP),
                *sorted((number, NAME << 56 | xxh3_64(struct.pack("<Q", HASH_SEED) + name) & (1 << 55) - 1,
                         struct.pack("<QB", inode, kind) + name) for name, inode in entries.items())]

    def _items(self, directory: int) -> Iterator[Item]:
        size, pages, slots = self.shape.file_size, self.piece_size // PAGE, iter(self.slots)
        parent = self._directory_inode(directory)
        files = {b"f%d" % file: parent + 1 + file for file in range(self.shape.files)}
        yield from self._directory(parent, 8, files)
        for inode in files.values():
            for chunk in range(-(-size // CHUNK)):
                extents = b"".join(
                    struct.pack("<2B2xQ", page, pages - 1, directory + slot % self.spread << 36 | slot * self.frame_size + HEADER.size)
                    for page, slot in zip(range(0, min(size, CHUNK) // PAGE, pages), slots))
                yield (inode, MAP << 56 | chunk, extents) if chunk else self._inode(inode, 0o100644, 1, size, extents=extents)

    def _reference(self, number: int, length: int) -> bytes:
        users = sum(1 <= number - shift <= self.shape.directories for shift in range(self.spread))
        live = users * len(self.slots) // self.spread * self.piece_size
        return segment_id(number).bytes + struct.pack("<2I2Q", number, DATA, live, length)

    def _run(self, data_segments: int, data_length: int) -> tuple[Segment, int]:
        count = self.shape.directories
        top, index = run_blocks(self._directory(TOP, 4, {b"d%d" % n: self._directory_inode(n) for n in range(1, count + 1)}), 0)
        first, first_index = run_blocks(self._items(1), len(top))
        second, second_index = run_blocks(self._items(2), len(top) + len(first))
        end = len(top) + count * len(first)
        space, space_index = run_blocks([self._inode(SPACE, 0o40755, 2)], end)
        index += b"".join(map(progression(count, first_index, second_index).one, range(count))) + space_index + struct.pack("<Q24x", SPACE)
        references = b"".join(self._reference(number, data_length) for number in range(1, data_segments + 1))
        tail = space + run_table(0x84, 32, index) + run_table(0x86, 40, references)
        return Segment(RUN, once(top), progression(count, first, second), once(tail)), end + len(space)
