"""What must happen when a store meets a bucket. It shares no code or representation with cloud/attach."""
from dataclasses import dataclass, field
from enum import Enum
from typing import NamedTuple

Intent = Enum("Intent", "READ WRITE TAKE_OVER TAKE_BACK", start=0)
READ, WRITE, TAKE_OVER, TAKE_BACK = Intent

# COMPARE is CLAIM if the store's segments fit the bucket's. The model knows no segments.
Outcome = Enum("Outcome", "REFUSE HOLD FENCE DEPOSED READ_ONLY CLONE FOLLOW CREATE CLAIM COMPARE")
REFUSE, HOLD, FENCE, DEPOSED, READ_ONLY, CLONE, FOLLOW, CREATE, CLAIM, COMPARE = Outcome

# (the store, the bucket): the outcomes of (read, write, take over, take back). None: never tried.
TABLE = {
    ("none", "unreadable"): (REFUSE, REFUSE, REFUSE, None),
    ("none", "empty"): (REFUSE, CREATE, REFUSE, None),
    ("none", "remains"): (REFUSE, REFUSE, REFUSE, None),
    ("none", "foreign"): (CLONE, CLONE, CLAIM, CLAIM),

    ("new", "unreadable"): (None, HOLD, None, None),
    ("new", "empty"): (None, CREATE, None, None),
    ("new", "foreign"): (None, FENCE, None, None),

    ("clone", "unreadable"): (HOLD, None, REFUSE, None),
    ("clone", "empty"): (HOLD, None, REFUSE, None),
    ("clone", "rolled back"): (HOLD, None, REFUSE, None),
    ("clone", "diverged"): (HOLD, None, REFUSE, None),
    ("clone", "continues"): (FOLLOW, READ_ONLY, CLAIM, None),

    # A store takes over only once, so for a writer that option changes nothing.
    ("writer", "unreadable"): (REFUSE, HOLD, HOLD, REFUSE),
    ("writer", "empty"): (REFUSE, HOLD, HOLD, REFUSE),
    ("writer", "rolled back"): (REFUSE, HOLD, HOLD, COMPARE),
    ("writer", "diverged"): (REFUSE, FENCE, FENCE, FENCE),
    ("writer", "ours"): (REFUSE, CLAIM, CLAIM, CLAIM),
    ("writer", "claimed by another"): (REFUSE, DEPOSED, DEPOSED, CLAIM),
    ("writer", "changed by another"): (REFUSE, DEPOSED, DEPOSED, DEPOSED),
}


class State(NamedTuple):
    """What a filesystem holds at one moment. A file's bytes follow from its name."""
    settings: dict
    key: str | None = None
    passphrases: tuple = ()  # only the last one is valid
    files: frozenset = frozenset()
    snapshots: tuple = ()  # pairs of a name and its files


class Upload(NamedTuple):
    """One or more manifests of one store."""
    serial: int
    only_claims: bool


class Bucket(NamedTuple):
    name: str
    timeline: tuple = ()  # of Upload
    state: State | None = None
    reachable: bool = True
    remains: bool = False  # it has lost its manifests, but not its other objects


@dataclass
class Store:
    """A cluster counts as one store."""
    state: State
    position: tuple = ()  # the bucket's timeline when the store last agreed with it
    is_clone: bool = False
    was_fenced: bool = False  # it may stay so until it takes back
    written_here: set = field(default_factory=set)  # files that can be read without the bucket


def continues(timeline, position):
    return timeline[:len(position)] == position


def changes(timeline):
    return tuple(upload for upload in timeline if not upload.only_claims)


def role(store):
    if not store:
        return "none"
    return "clone" if store.is_clone else "writer" if store.position else "new"


def relation(store, bucket):
    """What BUCKET is to STORE, which may be None."""
    if not bucket.reachable or store and bucket.state and store.state.key != bucket.state.key:
        return "unreadable"
    if not bucket.timeline:
        return "remains" if bucket.remains and not store else "empty"
    if not store or not store.position:
        return "foreign"
    if not continues(bucket.timeline, store.position):
        return "rolled back" if continues(store.position, bucket.timeline) else "diverged"
    if store.is_clone:
        return "continues"
    if bucket.timeline == store.position:
        return "ours"
    return "claimed by another" if changes(bucket.timeline) == changes(store.position) else "changed by another"


def decide(store, bucket, intent):
    found = relation(store, bucket)
    if intent is TAKE_BACK and found == "diverged" and continues(changes(store.position), changes(bucket.timeline)):
        found = "rolled back"  # the timelines differ only by claims, so the bucket has nothing to lose
    if intent is TAKE_BACK and found == "claimed by another" and store.state != bucket.state:
        return COMPARE  # its unsent changes may lie in a segment that the other has ended
    return TABLE[role(store), found][intent.value]
