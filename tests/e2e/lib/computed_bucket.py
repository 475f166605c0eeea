"""
A FaultServer whose bucket already holds a filesystem of any size, without the memory or disk for it.

    with ComputedServer(Shape(directories=10240)) as server:    # 10 TiB
        protofs("clone", server.url, store, env=os.environ | server.environment())

Uploads and deletions are kept in memory, on top of the computed objects.
"""
import base64
import bisect
import functools
import heapq
import itertools
import json
import os
import re
import struct
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from computed_tree import CHUNK, DATA, ComputedTree, Segment, Shape
from lib import xxh3, xxh3_64
from s3_fault_server import FaultServer, Request

BLOCK_SIZE, LIST_MAX, MERGE_EVERY, INTERVAL_S = 5 << 20, 32768, 64, 5
BUCKET, PREFIX, ETAG = "computed", "fs/", "computed"

Entry = tuple[str, int, str]  # of a listing: key, size, ETag


@dataclass
class ComputedObject:
    data: bytes
    headers: dict[str, str]
    modified: float
    etag: str = ETAG


def with_checksums(data: bytes, modified: float) -> ComputedObject:
    headers = {"x-amz-meta-xxh3": xxh3(data)}
    if len(data) > CHUNK:
        sums = [xxh3_64(data[at:at + CHUNK]) for at in range(0, len(data), CHUNK)]
        headers["x-amz-meta-chunks"] = base64.b64encode(struct.pack(f"<B{len(sums)}Q", CHUNK.bit_length() - 1, *sums)).decode()
    return ComputedObject(data, headers, modified)


def chain(segments: dict[str, Segment], count: int, start_s: int) -> list[bytes]:
    """The first manifests list the segments. The others change nothing, but are linked and merged as an owner's are."""
    entries = [{"uuid": name, "class": segment.kind, "length": segment.length, "ended": True} for name, segment in segments.items()]
    lists, previous, base, manifests = -(-len(entries) // LIST_MAX), "0" * 32, "", []
    for n in range(1, max(count, lists) + 1):
        link = '"claim":true,"full":true' if n == 1 else '"last_claim":1'
        if n % MERGE_EVERY == 0:
            link += f',"since":{lists},"since_hash":"{base}"'
        listed = json.dumps(entries[(n - 1) * LIST_MAX:n * LIST_MAX], separators=(",", ":")) if n <= lists else "[]"
        manifests.append(f'{{"version":1,"n":{n},"previous":"{previous}","owner":"c0c0c0c0-0000-4000-8000-000000000001","host":"computed",'
                         f'"epoch":1,"session":"c0c0c0c000000001","block_size":{BLOCK_SIZE},"keep_ms":{31 * 86_400_000},{link},'
                         f'"point_time":{(start_s + n * INTERVAL_S) * 10**9},"segments":{listed}}}'.encode())
        previous = xxh3(manifests[-1])
        base = previous if n == lists else base
    return manifests


class ComputedBucket:
    """Has the methods of a dict that FaultServer uses."""

    def __init__(self, tree: ComputedTree, manifests: int) -> None:
        self.tree, self.start_s = tree, int(time.time()) - INTERVAL_S * (manifests + 20)
        self.manifests = chain(tree.segments, manifests, self.start_s)
        self.folders = [(f"{PREFIX}wal/{name}/", segment.length) for name, segment in tree.segments.items()]
        self.changed: dict[str, Any] = {}  # an uploaded object, or None after a deletion
        self.uploaded: list[str] = []      # sorted
        self.block = functools.lru_cache(32)(self._block)

    def _block(self, segment: Segment, position: int) -> ComputedObject:
        found = with_checksums(segment.read(position, position + BLOCK_SIZE), self.start_s)
        first_frame = -position % self.tree.frame_size
        if (segment.kind == DATA or position == 0) and first_frame < len(found.data):
            found.headers["x-amz-meta-first-frame"] = str(first_frame)
        return found

    def get(self, key: str) -> Any:
        if key in self.changed:
            return self.changed[key]
        if not (parts := re.fullmatch(PREFIX + r"(?:roots|wal/(.+))/(\d{20})", key)):
            return None
        segment, number = self.tree.segments.get(parts[1]), int(parts[2])
        if not parts[1] and 1 <= number <= len(self.manifests):
            return with_checksums(self.manifests[number - 1], self.start_s + number * INTERVAL_S)
        return self.block(segment, number) if segment and number in range(0, segment.length, BLOCK_SIZE) else None

    def __contains__(self, key: str) -> bool:
        return self.get(key) is not None

    def __setitem__(self, key: str, value: Any) -> None:
        if not self.changed.get(key):
            bisect.insort(self.uploaded, key)
        self.changed[key] = value

    def pop(self, key: str, _: None = None) -> None:
        if self.changed.get(key):
            del self.uploaded[bisect.bisect_left(self.uploaded, key)]
        self.changed[key] = None

    def _computed_near(self, start: str) -> Iterator[Entry]:
        """In order, from at most one segment before START."""
        def manifest_key(index: int) -> str:
            return f"{PREFIX}roots/{index + 1:020}"

        indexes = range(len(self.manifests))
        for index in indexes[bisect.bisect_left(indexes, start, key=manifest_key):]:
            yield manifest_key(index), len(self.manifests[index]), ETAG
        for folder, length in self.folders[max(0, bisect.bisect_left(self.folders, (start, 0)) - 1):]:
            for position in range(0, length, BLOCK_SIZE):
                yield f"{folder}{position:020}", min(BLOCK_SIZE, length - position), ETAG

    def entries_from(self, start: str) -> Iterator[Entry]:
        uploaded = self.uploaded[bisect.bisect_left(self.uploaded, start):]
        yield from heapq.merge((entry for entry in self._computed_near(start) if entry[0] >= start and entry[0] not in self.changed),
                               ((key, len(self.changed[key].data), self.changed[key].etag) for key in uploaded))


class ComputedServer(FaultServer):
    url = f"s3://{BUCKET}/{PREFIX.rstrip('/')}"

    def __init__(self, shape: Shape, manifests: int = 96) -> None:
        super().__init__(share=True)
        self.tree = ComputedTree(shape, os.getuid(), os.getgid())
        self.objects = self.buckets[BUCKET] = ComputedBucket(self.tree, manifests)
        self.computing = threading.Lock()

    def pick(self, request: Request) -> Any:
        """Computes a block before the server takes its lock, so that a download does not delay all other requests."""
        if request.kind == "GET" and request.key.startswith(f"{PREFIX}wal/") and request.key not in self.objects.changed:
            with self.computing:
                self.objects.get(request.key)
        return super().pick(request)

    def entries(self, objects: ComputedBucket, prefix: str, after: str) -> Iterator[Entry]:
        return itertools.takewhile(lambda entry: entry[0].startswith(prefix), objects.entries_from(max(prefix, after + "\0")))
