"""The scenarios on one machine, by the command that recovers them."""
import json
import os
import shutil
from dataclasses import replace
from pathlib import Path

from lib import MIB, append, check, check_in, frame, read, wait_for

from .faults import Fault, Harm, Kind, harm_to_backup, harm_to_bucket, harm_to_store
from .oracle import Report
from .scenario import CLAIM, LOSSY, Scenario, empty, unchanged

REPAIRED_WITH_LOSS = 3


# ---- The store exists: fsck ----

class Repair(Scenario):
    def recover(self, fault: Fault) -> Report:
        if fault.path == "cloud.key":
            self.protofs("key", "import", self.store, *self.key)
        copies = [*(["--cloud"] if self.has_bucket else []), *(["--from", self.backup] if self.has_backup else [])]
        with unchanged("the dry run", self.store, self.bucket, self.backup):
            dry = self.protofs("fsck", "--deep", LOSSY, *copies, self.store, ok=(0, 1))
        repair = ("fsck", "--deep", "--repair", LOSSY, *copies, self.store)
        done = self.protofs(*repair, ok=(0, REPAIRED_WITH_LOSS, *([1] if self.target == "bucket" or fault.path == "journal" else [])))
        is_outdated = fault.path == "journal" and "older copy of the store" in done.err  # only the journal knew of a collected segment
        if done.code == 1 and not is_outdated:
            check_in("has removed the segment since its last upload", done.err, "why the repair fails")
            with self.mounted(self.store) as top:
                self.protofs("flush", top)
            done = self.protofs(*repair, ok=(0, REPAIRED_WITH_LOSS))
        if is_outdated:
            self.store = self.scratch / "successor"
            self.protofs("clone", self.url, self.store, "--take-over", *self.key)
        check(dry.code != 0 or done.code != REPAIRED_WITH_LOSS, "the dry run succeeds, but the repair loses data")
        return Report(done.code == REPAIRED_WITH_LOSS, dry.out + dry.err, done.out + done.err)


class StoppedStore(Repair):
    def harm(self, fault: Fault) -> Harm:
        return replace(harm_to_store(fault, self.layout), evidence=fault.path.endswith(".table"))


class CrashedStore(StoppedStore):
    crashed = True


class StoreWithBucket(Repair):
    has_bucket = crashed = True

    def harm(self, fault: Fault) -> Harm:
        """After a crash, nothing proves that the bucket has the end of the root log, or of a log without its commit tables."""
        local, part = harm_to_store(fault, self.layout), self.layout.parts.get(fault.path)
        if part and not part.sealed and fault.kind in (Kind.CUT, Kind.MISSING):
            return Harm(evidence=any(self.layout.kinds[lost.segment] == "log" for lost in local.ranges))
        return Harm(evidence=local.root)


class StoreAheadOfBucket(StoreWithBucket):
    """The crash comes before most of the tail is uploaded."""
    last_options = ("upload_interval=1h",)
    uploaded: dict[str, int] = {}

    def upload(self, top: Path) -> None:
        if not self.uploaded:
            super().upload(top)
            self.uploaded = {path.name: path.stat().st_size for path in (top / ".protofs/wal").iterdir()}

    def harm(self, fault: Fault) -> Harm:
        local = harm_to_store(fault, self.layout)
        ranges = tuple(lost for lost in local.ranges if lost.end > self.uploaded[lost.segment])
        if fault.path.endswith(".table"):  # the bucket may lack the end of its part
            return Harm(evidence=True)
        return replace(super().harm(fault), ranges=ranges, torn=local.torn if ranges else None)


class StoreWithBackup(Repair):
    has_backup = True


class EncryptingStore(Repair):
    has_bucket = encrypted = True


class BucketWithOwner(Repair):
    target = "bucket"
    has_bucket = True


class EvictedStore(Repair):
    has_bucket = True

    def prepare(self) -> None:
        """A segment that exceeds disk_max pushes the data out, and is then deleted."""
        filler = "ffffffff-0000-4000-8000-000000000000"
        with self.mounted(self.store, "disk_max=16M", "noprotect") as top:
            for _ in range(20):
                append(top / ".protofs/space" / filler, frame(bytes(MIB)))
            wait_for(lambda: not any(any(self.store.glob(f"segments/{one}/*")) for one in self.layout.segments("data")), "the eviction")
        with self.mounted(self.store, "noprotect") as top:
            os.unlink(top / ".protofs/space" / filler)
            self.protofs("flush", top)
        shutil.rmtree(self.bucket / "wal" / filler)  # as after bucket_keep
        self.evicted = [unit for path, part in self.layout.parts.items() if not (self.store / path).exists() for unit in part.units]


class EvictedBucket(EvictedStore):
    target = "bucket"

    def harm(self, fault: Fault) -> Harm:
        return Harm(tuple(lost for lost in harm_to_bucket(fault, self.layout).ranges if any(map(lost.overlaps, self.evicted))))


# ---- The same after a release, a move, and a move there and back ----

class ReleasedStore(Repair):
    has_bucket = claims = True


class ReleasedBucket(ReleasedStore):
    target = "bucket"


class MovedStore(ReleasedStore):
    """The store has inherited all data, and has downloaded it."""

    def prepare(self) -> None:
        empty(self.store)
        self.protofs("clone", self.url, self.store)
        self.download()

    def download(self) -> None:
        with self.mounted(self.store) as top:
            wait_for(lambda: json.loads(read(top / ".protofs/.ctl/stats.json"))["bytes_remote"] == 0, "the download")
        shutil.rmtree(self.store / "cloud_page_cache")
        self.layout.add_later_segments(self.bucket)


class MovedBucket(MovedStore):
    target = "bucket"


class ReturnedStore(MovedStore):
    """The store has its own segments, and those of another owner."""

    def prepare(self) -> None:
        self.protofs("clone", self.url, self.scratch / "away")
        with self.mounted(self.scratch / "away", *CLAIM) as top:
            self.content.session_elsewhere(top)
        empty(self.scratch)
        self.download()


class ReturnedBucket(ReturnedStore):
    target = "bucket"


# ---- The store is intact, and heals its copy ----

class AuditedBucket(Repair):
    """Without any command, a mount heals the faults that a listing shows."""
    target = "bucket"
    has_bucket = True

    def faults(self) -> list[Fault]:
        return [fault for fault in super().faults()
                if fault.kind is Kind.MISSING or (fault.kind is Kind.CUT and fault.path.startswith("wal/"))]

    def recover(self, fault: Fault) -> Report:
        if fault.path != f"roots/{max(os.listdir(self.base / 'bucket.intact/roots'))}":
            return Report(loss=False)
        # Without its newest manifest, the bucket looks rolled back. The operator decides which side is right.
        with self.mounted(self.store, "stop_timeout=0") as top:
            wait_for(lambda: self.health(top) != "ok", "the mount to notice")
        return super().recover(fault)


class BackupWithStore(Scenario):
    target = "backup"
    has_backup = True

    def recover(self, fault: Fault) -> Report:
        self.protofs("backup", "--verify", self.store, self.backup)
        return Report(loss=False)


# ---- The store is gone: clone or restore ----

class Salvage(Scenario):
    crashed = True

    def prepare(self) -> None:
        empty(self.store)

    def salvage(self, *command: object) -> Report:
        first = self.protofs(*command, ok=(0, 1))
        if first.code == 0:
            return Report(loss=False, text=first.out + first.err)
        check_in(LOSSY, first.err, "the refusal")
        interrupted = "--take-over" in command and any(self.store.iterdir())  # by a corrupt object, so without a list
        if interrupted:
            empty(self.store)
        done = self.protofs(*command, LOSSY)
        return Report(True, done.err if interrupted else first.err, done.out + done.err)


class ClonedBucket(Salvage, Repair):
    target = "bucket"
    has_bucket = True

    def harm(self, fault: Fault) -> Harm:
        return harm_to_bucket(fault, self.layout)

    def recover(self, fault: Fault) -> Report:
        report = self.salvage("clone", self.url, self.store, "--take-over", "--download=no", *self.key)
        if fault.path.startswith(("keys/", "keylog/")):  # the recovery key has opened the bucket
            self.protofs("key", "passwd", self.store, "--key-file", self.base / "passphrase")
        # A clone downloads on demand, so it finds a corrupt object only later, when the store exists.
        return report if report.loss or fault.kind is Kind.MISSING else Repair.recover(self, fault)


class EncryptedBucket(ClonedBucket):
    encrypted = True


class RestoredBucket(ClonedBucket):
    restores = True

    def keeps_bucket(self) -> bool:
        return False

    def recover(self, fault: Fault) -> Report:
        with unchanged("the restore", self.bucket):
            return self.salvage("restore", self.url, self.store)


class RestoredBackup(Salvage):
    target = "backup"
    restores = True
    has_backup = True

    def harm(self, fault: Fault) -> Harm:
        return harm_to_backup(fault, self.layout)

    def recover(self, fault: Fault) -> Report:
        with unchanged("the restore", self.backup):
            report = self.salvage("restore", self.backup, self.store)
        empty(self.backup)  # it belongs to the lost store
        return report
