"""
Turns a seed into actions for MoveDriver. Three machines share one URL, and every mount has the option `claim`.

The model knows no manifests and no table, only who holds the filesystem and what was acknowledged:

1. A machine mounts only if it is the holder, there is none, or claim_from names the present claim.
2. A new holder has every change. After claim_from, it may lack those that were not known to be uploaded.
3. A stop succeeds only if it has released, and a released store writes nothing.

Where a kill or a race allows two outcomes, the step checks both, and ends in the same state.
"""
import itertools
import random
from typing import NamedTuple

from .sequence import Actions, Steps

LENGTH = 12
MACHINES = ("a", "b", "c")
SIZES = (30, 5000, 300_000)  # the largest is not embedded in the log


class Change(NamedTuple):
    """A file, a line in the ledger, and optionally an atom that becomes the root."""
    name: str
    size: int
    has_root: bool


class Contents(NamedTuple):
    certain: tuple = ()  # of Change, oldest first
    doubtful: tuple = ()
    absent: frozenset = frozenset()  # names of files


STEPS = Steps()
step = STEPS.declare


class Moves:
    def __init__(self, seed):
        self.random = random.Random(seed)
        self.serials = itertools.count(1)
        self.do = Actions()
        self.covered = set()
        self.holder, self.running = None, False
        self.orphaned = False  # the holder has lost its disk
        self.stores = {}  # name -> "holder", "released" or "deposed"
        self.contents = Contents()
        self.unsent = []  # the certain changes that may be only on the holder's disk
        self.on_s3 = self.chance(0.15)
        self.durability = self.random.choice(("local", "local", "cloud"))

        self.do.add_machines(MACHINES, self.durability, self.random.choice(("100ms", "1h")))
        self.take(Moves.claim if self.on_s3 else self.random.choice((Moves.claim, Moves.kill_in_claim, Moves.lose_race)), "a")
        for _ in range(LENGTH):
            self.take(*STEPS.choose(self, MACHINES))
        self.audit()

    def take(self, function, name):
        self.covered.add(function.__name__)
        self.do.begin_step(f"{function.__name__} ({name})")
        function(self, name)

    def audit(self):
        """At the end, the bucket alone has everything."""
        if self.orphaned:
            self.take(Moves.claim_from, self.holder)
        if self.holder:
            self.take(Moves.stop if self.running else Moves.release, self.holder)
        self.do.lose_disk("c")
        self.do.claim("c")
        self.do.check_contents("c", self.contents)

    # ---- The model's bookkeeping ----

    def chance(self, probability):
        return self.random.random() < probability

    def rival_of(self, name):
        """A rival that gets to mount replaces a deposed store, so its state is unknown afterwards."""
        rival = self.random.choice([other for other in MACHINES if other != name])
        self.stores.pop(rival, None)
        return rival

    def holds(self, name):
        return self.holder == name and not self.orphaned

    def serves(self, name):
        return self.holds(name) and self.running

    def may_claim(self, name):
        return not self.holder or self.holds(name) and not self.running

    def is_excluded(self, name):
        return self.holder and not self.holds(name)

    def expect_holder(self, name):
        self.holder, self.running, self.orphaned, self.stores[name] = name, True, False, "holder"
        self.do.check_contents(name, self.contents)
        if self.chance(0.8):
            self.write(name)

    def expect_released(self, name):
        self.holder, self.running, self.unsent, self.stores[name] = None, False, [], "released"
        self.do.check_owner("released")

    def change(self, name, syncs):
        change = Change(f"file{next(self.serials)}", self.random.choice(SIZES), syncs and self.chance(0.4))
        self.do.change(name, change, syncs)
        self.contents = self.contents._replace(certain=self.contents.certain + (change,))
        if self.durability == "local" or not syncs:
            self.unsent.append(change)

    # ---- Claiming ----

    @step(6, may_claim)
    def claim(self, name):
        self.do.claim(name)
        self.expect_holder(name)

    @step(1.5, is_excluded)
    def be_refused(self, name):
        self.do.check_held(name, self.holder)

    @step(1, is_excluded)
    def claim_from(self, name):
        """The option stays on that machine's later mounts, where it must have no effect."""
        deposed, runs = self.holder, self.running
        self.do.name_claim(name)
        self.do.claim(name)
        certain, doubtful, absent = self.contents
        self.contents = Contents(tuple(change for change in certain if change not in self.unsent), doubtful + tuple(self.unsent), absent)
        if runs:
            late = f"late{next(self.serials)}"
            self.do.check_deposed(deposed, late, self.durability)
            self.contents = self.contents._replace(absent=absent | {late})
        if not self.orphaned:
            self.stores[deposed] = "deposed"
        self.unsent = []
        self.expect_holder(name)

    @step(3, lambda self, name: self.may_claim(name) and not self.on_s3)
    def kill_in_claim(self, name):
        self.do.kill_in_claim(name, self.random.randrange(4))
        if self.holder:
            self.do.check_held(self.rival_of(name), name)
        else:
            self.do.visit(self.rival_of(name), self.contents)
        self.claim(name)

    @step(2, lambda self, name: not self.holder and not self.on_s3)
    def lose_race(self, name):
        self.do.pause_claim(name)
        self.stores.pop(name, None)
        self.claim(self.rival_of(name))
        if self.chance(0.5):
            self.stop(self.holder)
        self.do.resume_late_claim(name, self.holder, self.contents)

    @step(1, may_claim)
    def claim_in_outage(self, name):
        self.do.cut_off()
        self.do.check_claim_fails(name)
        self.do.reconnect()

    # ---- Serving ----

    @step(2, serves)
    def write(self, name):
        self.change(name, syncs=True)

    @step(1.5, lambda self, name: self.serves(name) and {c.name for c in self.contents.certain} - self.contents.absent)
    def delete_and_collect(self, name):
        victim = self.random.choice([change.name for change in self.contents.certain if change.name not in self.contents.absent])
        self.do.delete(name, victim)
        self.do.collect_garbage(name)
        self.do.flush(name)
        self.contents, self.unsent = self.contents._replace(absent=self.contents.absent | {victim}), []

    @step(2, serves)
    def crash(self, name):
        self.do.crash(name)
        self.running = False
        self.do.check_owner("held")

    @step(0.5, lambda self, name: name in self.stores and not self.serves(name))
    def lose_disk(self, name):
        self.do.lose_disk(name)
        self.orphaned |= self.holder == name
        del self.stores[name]

    # ---- Releasing ----

    @step(6, serves)
    def stop(self, name):
        if self.chance(0.5):
            self.change(name, syncs=False)
        self.do.stop(name, self.chance(0.5))
        self.expect_released(name)

    @step(1.5, serves)
    def stop_for_two_waiters(self, name):
        waiters = [other for other in MACHINES if other != name]
        self.do.start_waiting(waiters, name)
        self.change(name, syncs=False)
        self.do.stop(name, False)
        self.do.check_take_turns(waiters, self.contents)
        self.holder, self.running, self.unsent, self.stores = None, False, [], dict.fromkeys(MACHINES, "released")

    @step(2, serves)
    def stop_in_outage(self, name):
        self.write(name)
        self.do.cut_off()
        self.do.check_stop_fails(name)
        self.do.reconnect()
        self.running = False
        self.do.check_held(self.rival_of(name), name)

    @step(3, lambda self, name: self.serves(name) and not self.on_s3)
    def kill_in_stop(self, name):
        self.do.kill_in_stop(name, self.random.randrange(5))
        self.do.visit(self.rival_of(name), self.contents)
        if self.chance(0.5):
            self.claim(name)
        else:
            self.release(name)

    @step(4, lambda self, name: self.holds(name) and not self.running)
    def release(self, name):
        self.do.release(name, 0)
        self.expect_released(name)

    @step(1, lambda self, name: self.stores.get(name) == "released")
    def use_released_store(self, name):
        self.do.check_writes_nothing(name)

    @step(2, lambda self, name: self.stores.get(name) == "deposed")
    def release_deposed_store(self, name):
        self.do.check_releases_nothing(name)
