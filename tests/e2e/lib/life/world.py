"""
One filesystem with its machines, its bucket and its backup. After each step:

1. The owner has exactly the model's files, snapshots, atoms, names, roots and settings.
2. `flush` succeeds, and health is ok.
3. The same backup command succeeds, with the same directory, on whichever machine is the owner.
4. Each running replica or follower shows the same contents, and refuses writes. With writers=any, a follower is never stale.
5. On all of these, a reader of the change feed arrives at the same records, or its cursor is refused.
"""
import contextlib
import copy
import errno
import itertools
import json
import os
import random
import subprocess
from collections.abc import Callable
from typing import Any

from lib import (JSON, MIB, PATIENCE, Failure, Pointer, append, check, check_eq, check_errno, check_in, frame, publish, read, run,
                 wait_for, write)

from .contents import Contents, check_bytes, pointer_of, read_or_none, roots_of
from .machines import Machine, Pair, Role, Site
from .mirror import Mirror

MACHINES = "a b c"
SIZES = (30, 5000, 150_000)  # the largest is not embedded in the log
SMALL_BLOCK = 64 << 10
DISK_MAX = 16 * MIB
NOT_DEFAULT = {"no_undo": ("undo", "no"), "uncompressed": ("compression", "none"), "standard": ("layout", "standard")}  # by trait
DEFAULTS = {"undo": "yes", "compression": "zstd", "layout": "records"}  # never passed as flags
SECRET = "confidential"  # in every name and record, so that plaintext in a bucket shows


def eventually(assertion: Callable[[], Any]) -> None:
    def passes() -> bool:
        with contextlib.suppress(Failure, OSError):
            assertion()
            return True
        return False
    try:
        wait_for(passes, "an assertion")
    except Failure:
        assertion()


def check_refuses_writes(machine: Machine) -> None:
    check_errno(errno.EROFS, f"a write on {machine.name}", write, f"{machine.mnt}/refused", b"")


class PendingWrite:
    """A new file. A process of its own writes it, since fsync may block."""

    def __init__(self, world: "World", machine: Machine) -> None:
        self.machine, self.path, self.data = machine, world.new_name(SECRET), world.new_bytes(500)
        write(source := f"{world.site.base}/{self.path}", self.data)
        top = f"{machine.mnt}/{'.ctl' if 'standard' in world.traits else '.protofs'}/.."  # fails if unmounted
        command = ["dd", f"if={source}", f"of={top}/{self.path}", "bs=4k", "conv=fsync"]
        world.site.record(machine.name, *command)
        self.process = subprocess.Popen(command, stderr=subprocess.DEVNULL)

    def is_acknowledged(self) -> bool:
        return self.process.wait(PATIENCE) == 0


class World:
    def __init__(self, site: Site, traits: frozenset[str]) -> None:
        self.site, self.bucket, self.traits = site, site.bucket, traits
        self.random = random.Random(0)
        self.serials = itertools.count(1)
        self.machines = {name: Machine(site, name, by_url=name != "b") for name in MACHINES.split()}
        self.cluster = Pair(site) if "cluster" in traits else None
        self.owner = self.machines["b" if "small_blocks" in traits else "a"]
        self.contents = Contents()
        self.mirror = Mirror()
        self.in_doubt: dict[str, bytes] = {}  # files that the next owner may have, wholly or in part
        self.open_segment: str | None = None  # in space/; it stays open until another store owns the filesystem
        self.backup = f"{site.base}/backup"
        self.passphrase = self.new_passphrase()
        self.key_flags: list[str] = []
        if "small_disk" in traits:
            for machine in self.machines.values():
                run(["mount", "-t", "tmpfs", "-o", "size=256m", "protofs-test", machine.home])

    # ---- New things ----

    def new_name(self, kind: str) -> str:
        return f"{kind}{next(self.serials)}"

    def new_path(self, kind: str) -> str:
        return f"{self.site.base}/{self.new_name(kind)}"

    def new_bytes(self, size: int) -> bytes:
        return random.Random(next(self.serials)).randbytes(size)

    def new_passphrase(self) -> str:
        name = self.new_name("passphrase")
        return self.site.secret_file(name, name)

    def new_record(self) -> bytes:
        link = self.random.choice([None, *self.contents.atoms])
        return json.dumps({"name": self.new_name(SECRET), "link": link and json.loads(link.json())}).encode()

    def visitor(self, by_url: bool = False) -> Machine:
        """A machine for one step."""
        return Machine(self.site, self.new_name("visitor"), by_url)

    def others(self) -> list[Machine]:
        return [machine for machine in self.machines.values() if machine is not self.owner]

    def other(self, name: str) -> Machine:
        """The machine NAME, unless that is the owner. It is not mounted."""
        machine = self.others()[0] if self.machines[name] is self.owner else self.machines[name]
        if machine.is_running():
            machine.stop()
        return machine

    # ---- Creating ----

    def initial_settings(self) -> dict[str, str]:
        return {"durability": "cloud" if "cloud" in self.traits else "quorum" if self.cluster else "local",
                "upload_interval": "1h" if "lazy" in self.traits else "100ms",
                "bucket_keep": "1s" if "short_retention" in self.traits else "2d",
                **DEFAULTS,
                **dict(setting for trait, setting in NOT_DEFAULT.items() if trait in self.traits),
                **({"changes_keep": "7d"} if "feed" in self.traits else {}),
                **({"writers": "any"} if "shared" in self.traits else {}),
                **({"quota": "64M"} if "quota" in self.traits else {})}

    def encryption_flags(self) -> list[str]:
        return ["--encrypt", "--key-file", self.passphrase] if "encrypted" in self.traits else []

    def block_flags(self) -> list[str]:
        return [f"--block-size={SMALL_BLOCK}"] * ("small_blocks" in self.traits) + ["--compression=none"] * ("uncompressed" in self.traits)

    def format_flags(self) -> list[str]:
        return self.block_flags() + self.encryption_flags()

    def disk_flags(self) -> list[str]:
        return [f"--disk-max={DISK_MAX}"] * ("evicting" in self.traits)

    def creation_flags(self) -> list[str]:
        flags = [f"--{name.replace('_', '-')}={value}" for name, value in self.initial_settings().items()
                 if name != "compression" and value != DEFAULTS.get(name)]
        return flags + self.format_flags()

    def create(self) -> None:
        self.contents, self.key_flags, self.open_segment = Contents(settings=self.initial_settings()), [], None
        if "small_blocks" in self.traits:
            self.owner.run("create", self.owner.store, "--cloud", self.site.url, *self.creation_flags())
            self.mount_owner()
        else:
            self.mount_owner(*self.creation_flags())
            check(self.cluster or "created a new" in self.owner.said(), "a filesystem is created without a message")
        self.export_key()

    def export_key(self) -> None:
        """Machines use the recovery key, which outlasts the passphrases."""
        if "encrypted" in self.traits:
            self.key_flags = ["--key-file", self.site.secret_file("key", self.owner.run("key", "export", self.owner.store).out)]

    # ---- Mounting ----

    def start(self, machine: Machine, *flags: str, by_url: bool = False) -> None:
        where = [machine.store] if not (by_url or machine.by_url) else [self.site.url, *self.key_flags]
        if by_url and not machine.by_url:
            where += ["--store", machine.store]
        machine.spawn("mount", "-f", *where, machine.mnt, *self.disk_flags(), *flags)

    def mount(self, machine: Machine, *flags: str, by_url: bool = False) -> None:
        self.start(machine, *flags, by_url=by_url)
        machine.wait_mounted()

    def start_as_usual(self, machine: Machine, *flags: str) -> None:
        """The command that the machine would have in its fstab."""
        if "claim" in self.traits:
            self.start(machine, "--claim", "--claim-timeout=0", *machine.flags, *flags, by_url=True)
        else:
            self.start(machine, *flags)

    def mount_owner(self, *flags: str) -> None:
        if self.cluster:
            self.owner, self.open_segment = self.cluster.mount(*flags), None
        else:
            self.start_as_usual(self.owner, *flags)
            self.owner.wait_mounted()
        self.adopt(self.owner)

    def stop_owner(self, how: str = "signal") -> None:
        """Afterwards, the bucket has everything."""
        if "claim" not in self.traits:
            self.flush()  # a stop gives up if the machine is too busy to upload
        self.owner.stop(how)
        if self.cluster:
            self.cluster.other.crash()  # as the last leader, it would wait for a majority
        if "claim" in self.traits:
            self.expect_released()

    def expect_released(self) -> None:
        check_eq(self.holder()["state"], "released", "the state of the bucket")
        self.owner.role, self.owner.only_here = Role.RELEASED, {}

    def holder(self) -> Any:
        return json.loads(self.owner.run("owner", self.site.url, "--json", *self.key_flags).out)

    def adopt(self, machine: Machine) -> None:
        """MACHINE has mounted as the owner."""
        if machine is not self.owner:
            self.open_segment = None
            if self.owner.role is Role.OWNER:
                self.owner.role = Role.DEPOSED
        for path, data in self.in_doubt.items():
            with contextlib.suppress(FileNotFoundError):
                found = self.contents.files[path] = read(f"{machine.mnt}/{path}")
                check(data.startswith(found), f"{path} has bytes that were never written")
        self.check_kept(machine)
        self.mirror.may_be_undone = True
        self.owner, self.in_doubt, machine.role, machine.can_follow = machine, {}, Role.OWNER, True

    def check_kept(self, machine: Machine) -> None:
        """A mount that replaces a store must keep and name it, if it has the only copy of a file."""
        files = {path: data for path, data in machine.only_here.items() if self.contents.readable().get(path) != data}
        said = machine.said_while_waiting + machine.said()
        machine.only_here, machine.said_while_waiting = {}, ""
        if files:
            stores = [store for store in machine.stores() if store != machine.store and f"{store}'" in said]
            check_eq(len(stores), 1, f"the stores that {machine.name} has set aside and named, for {sorted(files)}")
            check(not os.path.exists(f"{stores[0]}/cloud.complete"), f"health keeps silent about {sorted(files)}")
            reader = self.visitor()
            reader.spawn("mount", "-f", stores[0], reader.mnt, "--ro")
            reader.wait_mounted()
            check_bytes(reader.mnt, files)
            reader.stop()

    def drop_replicas(self) -> None:
        """A replica never follows a bucket that has gone back. To accept that is the operator's decision."""
        for machine in self.others():
            if machine.role is Role.CLONE:
                machine.lose_disk()

    # ---- Changes on the owner ----

    def control(self, name: str, text: str = "1") -> None:
        self.site.record(self.owner.name, "sh", "-c", f"echo {text} > {self.owner.views}/.ctl/{name}")
        write(f"{self.owner.views}/.ctl/{name}", text.encode(), os.O_WRONLY)

    def flush(self) -> None:
        self.owner.run("flush", self.owner.mnt)

    def back_up(self) -> None:
        self.owner.run("backup", self.owner.mnt, self.backup, "--quiet")

    def configure(self, name: str, value: str) -> None:
        self.owner.run("config", "set", self.owner.mnt, f"{name}={value}")
        self.contents.settings[name] = value

    def upload_promptly(self) -> None:
        """Replicas, too, poll at the owner's interval."""
        if self.contents.settings["upload_interval"] == "1h":
            self.configure("upload_interval", "100ms")

    def syncs_to_bucket(self) -> bool:
        return self.contents.settings["durability"] == "cloud"

    def writer(self) -> Machine:
        """With writers=any, either member."""
        if "shared" in self.traits and self.cluster and self.owner is self.cluster.leader and self.cluster.other.is_running():
            return self.random.choice(self.cluster.members)
        return self.owner

    def write_file(self, size: int = 0, sync: bool = True) -> str:
        path, data = self.random.choice(("", "folder/")) + self.new_name(SECRET), self.new_bytes(size or self.random.choice(SIZES))
        writer = self.writer()
        self.site.note(f"{writer.name} writes {len(data)} bytes to {path}{'' if sync else ', without fsync'}")
        os.makedirs(os.path.dirname(f"{writer.mnt}/{path}"), exist_ok=True)
        write(f"{writer.mnt}/{path}", data, sync=sync)
        self.contents.files[path] = data
        return path

    def delete_file(self, path: str) -> None:
        writer = self.writer()
        self.site.record(writer.name, "rm", path)
        os.unlink(f"{writer.mnt}/{path}")
        del self.contents.files[path]

    def store_record(self) -> Pointer:
        """It may replace an earlier record of the same name."""
        record, number, folder = self.new_record(), self.random.randrange(4), f"{self.owner.mnt}/atoms/in"
        name = f"{SECRET}/" * max(number - 1, 0) + f"{SECRET}{number}.json"
        os.makedirs(os.path.dirname(f"{folder}/{name}"), exist_ok=True)
        write(f"{folder}/new.json", record)
        os.rename(f"{folder}/new.json", f"{folder}/{name}")
        return self.expect_record(name, record)

    def delete_record(self, name: str) -> None:
        """Also removes the directories that it leaves empty."""
        top = f"{self.owner.mnt}/atoms/by-name"
        self.site.record(self.owner.name, "rm", f"{top}/{name}")
        os.unlink(f"{top}/{name}")
        del self.contents.names[name]
        while (name := os.path.dirname(name)) and not os.listdir(f"{top}/{name}"):
            os.rmdir(f"{top}/{name}")

    def expect_record(self, name: str, record: bytes) -> Pointer:
        pointer: Pointer = pointer_of(self.owner.mnt, name)
        self.site.note(f"{self.owner.name} stores atoms/in/{name} as {pointer}")
        self.contents.atoms[pointer] = record
        self.contents.names[name] = pointer
        return pointer

    def commit(self) -> None:
        """Appends a record to a segment and publishes it, as ProtoBase does."""
        record, self.open_segment = self.new_record(), self.open_segment or f"{next(self.serials):08x}-0000-4000-8000-000000000000"
        path = f"{self.owner.views}/space/{self.open_segment}"
        pointer = Pointer(self.open_segment, os.path.getsize(path) if os.path.exists(path) else 0)
        self.site.note(f"{self.owner.name} appends space/{pointer}, and publishes it")
        append(path, frame(record, JSON))
        self.contents.atoms[pointer] = record
        publish(self.owner.mnt, pointer)
        self.expect_root(pointer)

    def expect_root(self, pointer: Pointer) -> None:
        number = int(os.readlink(f"{self.owner.views}/roots/current"))
        check(number > max(self.contents.roots, default=0), f"the new root has the old number {number}")
        self.contents.roots[number] = read(f"{self.owner.views}/roots/{number}")
        check_eq(self.contents.root_pointers()[-1], pointer, "the new root")

    def work(self) -> None:
        """Some of everything. The last fsync makes it all durable."""
        self.store_record()
        self.commit()
        self.write_file()

    # ---- The oracle ----

    def check_settings(self, machine: Machine) -> None:
        found = json.loads(machine.run("config", "get", machine.mnt, "--json").out)
        status, settings = machine.status(), dict(self.contents.settings)
        if settings["durability"] == "quorum" and machine in self.machines.values():
            settings["durability"] = "local"
        check_eq({name: found[name]["value"] for name in settings}, settings, f"the settings of {machine.name}")
        check_eq(status["cloud"]["encrypted"], "encrypted" in self.traits, f"whether {machine.name} encrypts")
        check_eq(status["block_size"] == SMALL_BLOCK, "small_blocks" in self.traits, f"whether {machine.name} has small blocks")

    def check_usage(self) -> None:
        disk, files = os.statvfs(self.owner.mnt), self.contents.files.values()
        beyond = (disk.f_blocks - disk.f_bfree) * disk.f_frsize - sum(map(len, files))
        slack = 32768 + 4096 * len(files)  # atoms and rounding
        check(0 <= beyond <= slack, f"the quota counts {beyond} bytes beyond the files")

    def check_follows(self, machine: Machine) -> None:
        writes = "shared" in self.traits and self.cluster and machine in self.cluster.members
        if writes:
            check_bytes(machine.mnt, self.contents.readable())
        eventually(lambda: self.contents.check_mount(machine.mnt))
        eventually(lambda: check_eq(machine.complaints(), set(), f"the health of {machine.name}"))
        if not writes:
            check_refuses_writes(machine)

    def check_no_plaintext(self) -> None:
        for key in self.bucket.keys() if "encrypted" in self.traits else ():
            check(SECRET.encode() not in self.bucket.get(key), f"{key} holds plaintext")

    def check(self) -> None:
        owner = self.owner
        self.contents.check_mount(owner.mnt)
        check_eq(roots_of(owner.mnt), self.contents.roots, "the retained roots")
        self.check_settings(owner)
        check_eq(owner.status()["cloud"]["durability"] == "cloud", self.syncs_to_bucket(), "whether fsync waits for the bucket")
        for path in self.contents.lost():
            if read_or_none(f"{owner.mnt}/{path}") is None:
                check_in(f"'{path}'".encode(), read(f"{owner.views}/.ctl/lost"), ".ctl/lost")
        if "quota" in self.traits:
            eventually(self.check_usage)
        behind = copy.deepcopy(self.mirror)
        if "feed" in self.traits:
            self.mirror.check(owner)
            self.mirror.may_be_undone = False
        self.back_up()
        self.flush()
        eventually(lambda: check(not owner.complaints(), f"the health of {owner.name}: {owner.status()['health']}"))
        for machine in self.site.machines:
            if machine is not owner and machine.is_running():
                self.check_follows(machine)
                if "feed" in self.traits:
                    eventually(lambda: copy.deepcopy(behind).check(machine))
