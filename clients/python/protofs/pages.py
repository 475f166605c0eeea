"""An LRU cache of segment pages."""

from __future__ import annotations

import contextlib
import errno
import os
import threading
import uuid
from collections import OrderedDict

PAGE_SIZE = 128 << 10
DIRECT_MIN = 8 * PAGE_SIZE  # larger reads would only evict the pages that are in use


class PageCache:
    """At most SIZE_MAX bytes of the segments in a directory. Thread-safe.

    Bytes of a segment never change, but a segment grows. So a short page is read again when a caller needs more.
    """

    def __init__(self, space: str, size_max: int) -> None:
        self._space = space
        self._pages_max = max(1, size_max // PAGE_SIZE)
        self._pages: OrderedDict[tuple[int, int], bytes] = OrderedDict()  # by UUID.int, which hashes faster, and number
        self._lock = threading.Lock()

    def read_cached(self, segment: uuid.UUID, offset: int, size: int) -> bytes | None:
        """None unless one cached page has all these bytes."""
        key, start = (segment.int, offset // PAGE_SIZE), offset % PAGE_SIZE
        with self._lock:
            page = self._pages.get(key)
            if page is None or len(page) < start + size:
                return None
            self._pages.move_to_end(key)
        return page[start:start + size]

    def read(self, segment: uuid.UUID, offset: int, size: int) -> bytes:
        """Up to SIZE bytes; fewer if the segment ends there."""
        if size >= DIRECT_MIN:
            return self._read_file(segment, offset, size)
        pieces = []
        while size > 0:
            number, skip = divmod(offset, PAGE_SIZE)
            wanted = min(size, PAGE_SIZE - skip)
            try:
                piece = self._page(segment, number, skip + wanted)[skip:skip + wanted]
            except OSError as error:
                if error.errno != errno.EIO:
                    raise
                piece = self._read_file(segment, offset, wanted)  # the damage may be elsewhere in the page
            pieces.append(piece)
            if len(piece) < wanted:
                break
            offset += wanted
            size -= wanted
        return b"".join(pieces)

    def _page(self, segment: uuid.UUID, number: int, needed: int) -> bytes:
        key = (segment.int, number)
        with self._lock:
            page = self._pages.get(key, b"")
            if len(page) >= needed:
                self._pages.move_to_end(key)
                return page
        page = self._read_file(segment, number * PAGE_SIZE, PAGE_SIZE)
        with self._lock:
            self._pages[key] = page
            self._pages.move_to_end(key)
            while len(self._pages) > self._pages_max:
                self._pages.popitem(last=False)
        return page

    def _read_file(self, segment: uuid.UUID, offset: int, size: int) -> bytes:
        """SIZE may come from a corrupt header, so it is capped at the file size."""
        with open(os.path.join(self._space, str(segment)), "rb", buffering=0) as file:
            size = min(size, max(0, os.fstat(file.fileno()).st_size - offset))
            pieces = []
            while size > 0 and (piece := os.pread(file.fileno(), size, offset)):
                pieces.append(piece)
                offset += len(piece)
                size -= len(piece)
        return b"".join(pieces)

    def drop(self, segment: uuid.UUID) -> None:
        """Drops the pages of SEGMENT, also in the kernel, which learns of a compaction only some time after it."""
        with contextlib.suppress(FileNotFoundError), open(os.path.join(self._space, str(segment)), "rb", buffering=0) as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        with self._lock:
            self._pages = OrderedDict((key, page) for key, page in self._pages.items() if key[0] != segment.int)

    def clear(self) -> None:
        """Empties the cache."""
        with self._lock:
            self._pages.clear()
