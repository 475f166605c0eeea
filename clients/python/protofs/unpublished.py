"""The segments in which this process has written bytes since its last root.

The mount cannot know that an open transaction needs a segment. It lets `rm` or `rsync --delete` remove one until a root
has been published after the segment's first byte, and it checks only the segment that a root points into. So a commit
verifies its other segments itself.
"""

from __future__ import annotations

from .losses import REMOVED, Losses
from .segment import Segment


class Unpublished:
    """Calls must be serialized."""

    def __init__(self, losses: Losses) -> None:
        self._losses = losses
        self._starts: dict[Segment, int] = {}  # oldest first; a root has followed the bytes before this offset

    def add(self, segment: Segment) -> None:
        """SEGMENT is new, and takes all further appends."""
        self._starts = {old: start for old, start in self._starts.items() if old.durable > start}
        self._starts[segment] = 0

    def lengths(self) -> dict[Segment, int]:
        """The segments with such bytes on the mount, and their durable lengths."""
        return {segment: segment.durable for segment, start in self._starts.items() if segment.durable > start}

    def is_protected(self, segment: Segment) -> bool:
        """Whether the mount refuses to remove SEGMENT, because a root has followed its first byte."""
        return self._starts.get(segment) != 0

    def published(self, lengths: dict[Segment, int]) -> None:
        """Records that a root has followed LENGTHS."""
        self._starts = {segment: lengths.get(segment, start) for segment, start in self._starts.items()}

    def drop_removed(self) -> bool:
        """If a segment is gone, gives up its bytes and all later ones, which may point at them. Returns whether it did."""
        segments = list(self._starts)
        for index, segment in enumerate(segments):
            matters = segment is segments[-1] or segment.durable > self._starts[segment]
            if matters and segment.is_removed():
                for lost in segments[index:]:
                    self._losses.add(lost.id, self._starts.pop(lost), REMOVED.format(segment.id))
                    lost.abandoned = True
                return True
        return False
