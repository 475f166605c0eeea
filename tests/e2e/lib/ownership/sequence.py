"""
Turns a seed into actions for the driver. Three machines, and sometimes a cluster, share one URL.

A step changes the model, and records with `self.do.NAME(...)` what Driver.NAME is to do or check. Two rules keep the
model exact whatever the timing: an owner's changes reach the bucket within their step, and a writer that turns out
not to own the bucket is stopped within its step.
"""
import contextlib
import itertools
import random
from dataclasses import dataclass
from enum import Enum

from .model import (CLAIM, CLONE, COMPARE, CREATE, DEPOSED, FENCE, HOLD, READ, READ_ONLY, REFUSE, TAKE_BACK, TAKE_OVER, WRITE,
                    Bucket, State, Store, Upload, decide, relation, role)

LENGTH = 16
SETTINGS = {
    "durability": ("cloud", "cloud", "local"),
    "upload_interval": ("100ms", "150ms", "200ms"),
    "bucket_keep": ("2d", "30d"),
    "snapshot_keep": ("5d", "90d"),
}
S3_SETTINGS = {"sse": ("AES256",), "storage_class": ("STANDARD_IA", "ONEZONE_IA")}
SHORT_RETENTION = {"durability": "cloud", "bucket_keep": "1s"}
FLAGS = {READ: ["--follow"], WRITE: [], TAKE_OVER: ["--take-over"], TAKE_BACK: ["--take-back"]}

# A machine that is WRITING or PAUSED takes itself for the owner, and may be wrong.
Mode = Enum("Mode", "DOWN FOLLOWING WRITING PAUSED")
DOWN, FOLLOWING, WRITING, PAUSED = Mode


@dataclass
class Machine:
    name: str
    by_url: bool = False
    members: int = 0  # of a cluster
    store: Store | None = None
    mode: Mode = DOWN
    committing: str | None = None  # the file in whose commit it is paused


class Actions(list):
    def __getattr__(self, name):
        return lambda *args: self.append((name, args))


class Unpredictable(Exception):
    """Ends a sequence after a step that has two right outcomes."""


class Steps(list):
    def declare(self, weight, when):
        """Decorates a step, which a machine can take if WHEN(sequence, machine) holds."""
        def decorate(function):
            self.append((function, weight, when))
            return function
        return decorate

    def choose(self, sequence, machines):
        choices = [((function, machine), weight) for function, weight, when in self for machine in machines if when(sequence, machine)]
        return sequence.random.choices(*zip(*choices))[0]

    def names(self):
        return {function.__name__ for function, _, _ in self}


STEPS = Steps()
step = STEPS.declare


class Sequence:
    def __init__(self, seed):
        self.random = random.Random(seed)
        self.serials = itertools.count(1)
        self.do = Actions()
        self.covered = set()  # names of steps, and rows of the table
        self.bucket = Bucket("bucket0")
        self.shelf = []  # buckets that can take its place
        self.backup = None
        self.machines = [self.new_machine(*args) for args in (("a", True), ("b", False), ("c", self.chance(0.5)))]
        # What takes long is left to a minority of the sequences.
        self.encrypts, self.prunes, self.tampers = self.chance(0.15), self.chance(0.08), self.chance(0.6)
        self.on_s3 = not self.prunes and self.chance(0.2)  # only there does an emptied bucket differ from an unreachable one

        if self.chance(0.12):
            self.machines.append(Machine("cluster", members=2))
            self.take(Sequence.found, self.machines[-1])
        with contextlib.suppress(Unpredictable):
            for _ in range(LENGTH):
                self.take(*STEPS.choose(self, self.machines))
            self.audit()

    def take(self, function, machine):
        self.covered.add(function.__name__)
        self.do.begin_step(f"{function.__name__} ({machine.name})")
        function(self, machine)
        for replica in self.machines:
            if replica.mode is FOLLOWING:
                self.expect_replica(replica)

    def audit(self):
        """At the end, no former owner acknowledges anything, and a new machine finds all that the bucket should have."""
        for machine in self.machines:
            if machine.mode is PAUSED:
                self.take(Sequence.resume, machine)
        self.stop_former_owners()
        if self.bucket.state:
            self.attach(self.new_machine("auditor", by_url=True), READ)
            if len(self.bucket.state.passphrases) > 1:
                self.do.check_passphrases(*self.bucket.state.passphrases[-2:])

    # ---- The model's bookkeeping ----

    def chance(self, probability):
        return self.random.random() < probability

    def new_name(self, kind):
        return f"{kind}{next(self.serials)}"

    def new_machine(self, name, by_url):
        self.do.add_machine(name, by_url)
        return Machine(name, by_url)

    def decide(self, machine, intent):
        outcome, row = decide(machine.store, self.bucket, intent), (role(machine.store), relation(machine.store, self.bucket))
        if machine.members and machine.mode is DOWN and row[1] == "rolled back":
            outcome = COMPARE  # a new leader has no position
        self.covered.add(row)
        self.do.note(f"{machine.name}: store {row[0]}, bucket {row[1]}, {intent.name}: {outcome.name}")
        return outcome

    def owns(self, machine):
        return machine.mode is WRITING and relation(machine.store, self.bucket) == "ours"

    def is_blank(self, machine):
        return not machine.store and not machine.members

    def can_mount(self, machine):
        return machine.mode is DOWN and (machine.store or machine.by_url)

    def can_make_store(self, machine):
        return machine.mode is DOWN and not (machine.by_url or machine.members or self.bucket.remains) and self.bucket.reachable

    def bucket_key(self):
        return self.bucket.state and self.bucket.state.key

    def new_key(self, encrypted):
        return {"key": self.new_name("key"), "passphrases": (self.new_name("passphrase"),)} if encrypted else {}

    def new_store(self, machine):
        settings = {name: self.random.choice(SETTINGS[name]) for name in ("durability", "upload_interval", "bucket_keep")}
        if machine.members:
            settings["durability"] = "cloud"
        encrypted = self.encrypts and not self.bucket.timeline and self.chance(0.3 if self.shelf else 1)
        machine.store = Store(State(settings | (SHORT_RETENTION if self.prunes else {}), **self.new_key(encrypted)))
        return machine.store.state

    def change(self, machine, **changes):
        machine.store.state = machine.store.state._replace(**changes)

    def new_file(self, machine):
        name = self.new_name("confidential" if machine.store.state.key else "file")
        self.change(machine, files=machine.store.state.files | {name})
        machine.store.written_here.add(name)
        return name

    def upload(self, machine, only_claims=False):
        store = machine.store
        store.position = self.bucket.timeline + (Upload(next(self.serials), only_claims),)
        store.is_clone = store.was_fenced = False
        self.bucket = self.bucket._replace(timeline=store.position, state=store.state)

    def download(self, machine):
        machine.store = Store(self.bucket.state, self.bucket.timeline, is_clone=True)

    # ---- What each outcome looks like ----

    def expect_owner(self, machine):
        machine.mode = WRITING
        self.do.check_current(machine.name, machine.store.state)
        self.commit(machine)

    def commit(self, machine):
        self.do.start_write(machine.name, self.new_file(machine))
        self.do.check_committed(machine.name, machine.store.state)
        self.upload(machine)

    def expect_replica(self, machine):
        machine.mode = FOLLOWING
        if self.decide(machine, READ) is HOLD:
            self.do.check_stale(machine.name, machine.store.state)
        else:
            self.download(machine)
            self.do.check_follows(machine.name, machine.store.state)

    def expect_no_owner(self, machine, outcome):
        if not machine.committing:
            self.do.start_write(machine.name, self.new_file(machine))
        store = machine.store
        if outcome is COMPARE:
            self.do.check_all_or_nothing(machine.name, store.state, self.bucket.state)
            raise Unpredictable
        self.do.check_no_upload(machine.name, store.state)
        if outcome is not HOLD:
            self.do.check_fenced(machine.name, store.state)
        elif not store.was_fenced:
            self.do.check_holds(machine.name, store.state)
        self.do.check_kept_and_crash(machine.name, store.state, set(store.written_here))
        store.was_fenced |= outcome is not HOLD
        machine.mode, machine.committing = DOWN, None
        if role(store) == "new":
            self.lose_disk(machine)

    def watch_bucket(self):
        """The next refusal, hold or fence must leave the bucket alone. That shows only while no owner runs."""
        if not any(map(self.owns, self.machines)):
            self.do.watch_bucket()

    def may_have_noticed(self, machine):
        """An idle store, too, can find out that it was deposed: by a checkpoint, or by the upload at its stop."""
        if machine.mode is WRITING and decide(machine.store, self.bucket, WRITE) in (FENCE, DEPOSED):
            machine.store.was_fenced = True

    def stop_former_owners(self):
        for machine in self.machines:
            if machine.mode is WRITING and not self.owns(machine):
                self.write(machine)

    def attach(self, machine, intent):
        store = machine.store
        if store and store.was_fenced and decide(store, self.bucket, intent) is CLAIM:
            intent = TAKE_BACK
        flags = FLAGS[intent]
        if intent is WRITE and machine.by_url and role(store) == "clone":
            intent = READ
        outcome = self.decide(machine, intent)
        # A mount by URL replaces a deposed store with a clone, but not for take_over, which may stand in fstab.
        deposed = machine.by_url and decide(store, self.bucket, WRITE) is DEPOSED and outcome not in (CLAIM, COMPARE)
        set_aside = deposed and intent is not TAKE_OVER
        if deposed:
            outcome = decide(None, self.bucket, intent) if set_aside else REFUSE
        key = None if store else self.bucket_key()

        if outcome in (REFUSE, HOLD, FENCE, DEPOSED):
            self.watch_bucket()
        if outcome is REFUSE:
            self.do.check_mount_refused(machine.name, flags, key)
            return
        if outcome is CREATE and not store:
            self.do.create(machine.name, self.new_store(machine))
        else:
            self.do.mount(machine.name, flags, key)
        if set_aside:
            self.do.check_set_aside(machine.name, store.state, set(store.written_here))
        if set_aside or not machine.store or outcome is CLAIM and machine.store.is_clone:
            self.download(machine)

        if outcome in (CREATE, CLAIM):
            self.expect_owner(machine)
        elif outcome is READ_ONLY:
            self.do.check_read_only(machine.name, store.state)
        elif machine.store.is_clone:
            self.expect_replica(machine)
        else:
            self.expect_no_owner(machine, outcome)

    # ---- Steps that attach ----

    @step(8, can_mount)
    def mount(self, machine):
        # A clone that does not follow never asks its bucket, and lasts only as long as the objects that it needs.
        must_follow = machine.store and machine.store.is_clone and not machine.by_url and (
            relation(machine.store, self.bucket) != "continues" or machine.store.state.settings["bucket_keep"] == "1s")
        self.attach(machine, READ if must_follow else WRITE)

    @step(1, lambda self, m: self.can_mount(m) and not m.members)
    def follow(self, machine):
        self.attach(machine, READ)

    @step(4, lambda self, m: self.can_mount(m) and not m.members or m.mode is FOLLOWING)
    def take_over(self, machine):
        if machine.mode is FOLLOWING:
            self.unmount(machine)
        self.attach(machine, TAKE_OVER)

    @step(5, lambda self, m: m.mode is DOWN and m.store and not m.store.is_clone and not m.members)
    def take_back(self, machine):
        self.attach(machine, TAKE_BACK)

    @step(0.5, is_blank)
    def mount_without_creating(self, machine):
        self.watch_bucket()
        self.do.check_mount_refused(machine.name, ["--no-create"], self.bucket_key())

    @step(2, lambda self, m: not m.store and self.can_make_store(m))
    def init(self, machine):
        self.do.init(machine.name, self.new_store(machine))
        self.attach(machine, WRITE)

    @step(3, lambda self, m: self.is_blank(m) and not m.by_url)
    def clone(self, machine):
        succeeds = self.decide(machine, READ) is CLONE
        self.do.clone(machine.name, [], self.bucket_key(), succeeds)
        if succeeds:
            self.download(machine)
            self.mount(machine)

    @step(1.5, lambda self, m: m.store and relation(m.store, self.bucket) == "ours")
    def lose_to_a_clone(self, _):
        """Another machine takes over, and is never heard of again."""
        other = self.new_machine(self.new_name("clone"), by_url=False)
        self.do.clone(other.name, ["--take-over"], self.bucket_key(), self.decide(other, TAKE_OVER) is CLAIM)
        self.download(other)
        self.upload(other, only_claims=True)

    @step(1.5, owns)
    def back_up(self, machine):
        self.backup = self.new_name("backup"), machine.store.state
        self.do.back_up(machine.name, self.backup[0])

    @step(5, lambda self, m: self.backup and self.can_make_store(m))
    def restore(self, machine):
        (directory, state), self.backup = self.backup, None
        self.lose_disk(machine)
        if self.can_tamper(machine) and self.chance(0.7):
            self.empty_bucket(machine)
        machine.store = Store(state._replace(**self.new_key(state.key)), written_here=set(state.files))
        self.do.restore(machine.name, directory, machine.store.state)
        self.attach(machine, WRITE)

    @step(5, lambda self, m: m.store and m.store.state.snapshots and not m.members and self.owns(m))
    def roll_back_snapshot(self, machine):
        name, files = self.random.choice(machine.store.state.snapshots)
        self.unmount(machine)
        self.do.roll_back(machine.name, name)
        self.change(machine, files=files)
        self.upload(machine)

    # ---- Steps of a running machine ----

    @step(4, lambda self, m: m.mode is WRITING)
    def write(self, machine):
        outcome = self.decide(machine, WRITE)
        if outcome is CLAIM:
            self.commit(machine)
        else:
            self.watch_bucket()
            self.expect_no_owner(machine, outcome)

    @step(3, lambda self, m: self.owns(m) and not self.prunes)
    def configure(self, machine):
        choices = SETTINGS | (S3_SETTINGS if self.on_s3 else {})
        name = self.random.choice([name for name in choices if name != "durability" or not machine.members])
        value = self.random.choice(choices[name])
        self.do.configure(machine.name, name, value)
        self.change(machine, settings=machine.store.state.settings | {name: value})
        self.expect_owner(machine)

    @step(2, lambda self, m: self.owns(m) and len(m.store.state.passphrases) == 1)
    def change_passphrase(self, machine):
        passphrase = self.new_name("passphrase")
        self.do.change_passphrase(machine.name, passphrase)
        self.change(machine, passphrases=machine.store.state.passphrases + (passphrase,))
        self.commit(machine)

    @step(2, owns)
    def snapshot(self, machine):
        name, state = self.new_name("snapshot"), machine.store.state
        self.do.snapshot(machine.name, name)
        self.change(machine, snapshots=state.snapshots + ((name, state.files),))
        self.commit(machine)

    @step(1, owns)
    def collect_garbage(self, machine):
        self.do.collect_garbage(machine.name)
        self.commit(machine)

    @step(2, lambda self, m: m.mode in (FOLLOWING, WRITING))
    def unmount(self, machine):
        self.may_have_noticed(machine)
        self.do.unmount(machine.name)
        machine.mode = DOWN

    @step(1, lambda self, m: m.mode is not DOWN)
    def crash(self, machine):
        self.may_have_noticed(machine)
        self.do.crash(machine.name)
        machine.mode, machine.committing = DOWN, None

    @step(1, lambda self, m: m.mode is DOWN and m.store and not m.members)
    def lose_disk(self, machine):
        self.do.lose_disk(machine.name)
        machine.store = None

    # ---- Pauses ----

    @step(1, lambda self, m: self.owns(m) and not m.members)
    def pause(self, machine):
        self.do.pause(machine.name)
        machine.mode = PAUSED

    @step(2, lambda self, m: self.owns(m) and not m.members and not self.on_s3)
    def pause_in_commit(self, machine):
        machine.mode, machine.committing = PAUSED, self.new_file(machine)
        self.do.pause_in_commit(machine.name, machine.committing)

    @step(3, lambda self, m: m.mode is PAUSED)
    def resume(self, machine):
        self.do.resume(machine.name)
        machine.mode = WRITING
        if machine.committing and self.owns(machine):
            self.do.check_committed(machine.name, machine.store.state)
            machine.committing = None
        self.write(machine)

    def can_prune(self, machine):
        return self.prunes and self.owns(machine) and not machine.members

    def new_successor(self):
        self.machines.append(self.new_machine(self.new_name("successor"), by_url=True))
        return self.machines[-1]

    def prune(self, machine):
        self.prunes = False  # it takes a thousand commits
        self.do.prune(machine.name)
        self.commit(machine)

    @step(8, can_prune)
    def pause_while_successor_prunes(self, machine):
        successor = self.new_successor()
        self.random.choice((self.pause, self.pause_in_commit, self.pause_in_commit))(machine)
        self.attach(successor, TAKE_OVER)
        self.prune(successor)
        self.resume(machine)

    @step(4, can_prune)
    def pause_successor_while_owner_prunes(self, machine):
        """The successor's claim gets a number that the owner has used and deleted meanwhile."""
        successor = self.new_successor()
        self.do.pause_in_claim(successor.name, self.bucket_key())
        self.prune(machine)
        self.do.resume_claim(successor.name)
        self.download(successor)
        self.expect_owner(successor)
        self.write(machine)

    # ---- Tampering with the bucket ----

    def can_tamper(self, _):
        return self.tampers and all(machine.mode is not PAUSED for machine in self.machines)

    def replace_bucket(self, bucket):
        self.stop_former_owners()
        for machine in filter(self.owns, self.machines):
            self.do.flush(machine.name)
        self.do.replace_bucket(self.bucket.name, bucket)
        if self.bucket.timeline:
            self.shelf.append(self.bucket)
        self.bucket = bucket

    @step(0.5, lambda self, m: self.can_tamper(m) and relation(None, self.bucket) != "empty")
    def empty_bucket(self, _):
        self.replace_bucket(Bucket(self.new_name("bucket")))

    @step(0.3, lambda self, m: self.can_tamper(m) and self.bucket.timeline)
    def delete_manifests(self, _):
        self.replace_bucket(Bucket(self.new_name("bucket"), remains=True))

    @step(0.3, lambda self, m: self.can_tamper(m) and self.bucket.timeline)
    def cut_off_bucket(self, _):
        self.replace_bucket(Bucket(self.new_name("bucket"), reachable=False))

    @step(5, lambda self, m: self.tampers and self.owns(m) and len(self.shelf) < 2)
    def copy_bucket(self, machine):
        """The commits around the copy put every store clearly before it or after it."""
        self.commit(machine)
        self.shelf.append(self.bucket._replace(name=self.new_name("bucket")))
        self.do.copy_bucket(machine.name, self.shelf[-1].name)
        self.commit(machine)

    @step(1.5, lambda self, m: self.can_tamper(m) and self.shelf)
    def put_back_bucket(self, _):
        """An earlier bucket returns, which causes or undoes a rollback."""
        self.replace_bucket(self.shelf.pop(self.random.randrange(len(self.shelf))))

    # ---- Clusters ----

    @step(0, lambda self, m: False)  # only ever the first step
    def found(self, cluster):
        self.do.found(cluster.name, self.new_store(cluster))
        self.expect_owner(cluster)

    def is_pair(self, machine):
        return machine.members == 2 and machine.mode is WRITING

    @step(8, is_pair)
    def promote(self, cluster):
        self.do.promote(cluster.name)
        self.expect_new_leader(cluster)

    @step(4, is_pair)
    def restart_leader(self, cluster):
        self.do.restart_leader(cluster.name)
        self.expect_new_leader(cluster)

    def expect_new_leader(self, cluster):
        cluster.mode = DOWN
        outcome = self.decide(cluster, WRITE)
        if outcome is CLAIM:
            self.expect_owner(cluster)
        else:
            self.expect_no_owner(cluster, outcome)

    @step(4, lambda self, m: self.is_pair(m) and self.owns(m))
    def force(self, cluster):
        """Each member is told that the other is lost. The second lacks what the first has committed by then."""
        self.do.force_follower(cluster.name, True)
        self.expect_owner(cluster)
        self.crash(cluster)
        cluster.members = 1
        self.watch_bucket()
        self.do.force_stale_member(cluster.name)

    @step(8, lambda self, m: self.is_pair(m) and decide(m.store, self.bucket, WRITE) is DEPOSED)
    def force_after_take_over(self, cluster):
        self.watch_bucket()
        self.do.force_follower(cluster.name, False)
        self.crash(cluster)

    @step(4, lambda self, m: self.is_pair(m) and self.owns(m))
    def recover(self, cluster):
        self.do.recover(cluster.name, self.bucket_key())
        self.download(cluster)
        self.expect_owner(cluster)
