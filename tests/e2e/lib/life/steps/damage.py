"""
Steps that damage the store or the bucket, after which the operator follows the program's advice.

While any copy has the bytes, nothing may be lost. e2e.damage_sweep tries every single fault; these steps try a few kinds
on stores with a history.
"""
import os
from pathlib import Path

from lib import check, check_eq, check_in, flip, remove_tree, run, wait_for

from ..advice import LOSSY, Operator
from ..contents import Lost, read_or_none
from ..machines import FAILED, LOST_DATA, Role
from ..plan import step
from ..world import SMALL_BLOCK, World
from .moves import acquire, move

STATES = "stopped crashed"


def is_downloaded(world: World) -> bool:
    if world.owner.status()["cloud"]["download_pending_bytes"] > 0:
        return False
    status = world.owner.status()
    if status["cloud"]["download_pending_bytes"] > 0:  # a read has just found a bad table
        return False
    check_eq(status["bytes_remote"], 0, "the bytes that only the bucket has after the download")
    return True


def settle(world: World) -> None:
    """The bucket and the backup get everything, and so does the store, unless it evicts."""
    world.back_up()
    world.flush()
    if "evicting" not in world.traits:
        wait_for(lambda: is_downloaded(world), "the download")


def bring_down(world: World, state: str) -> None:
    settle(world)
    if state == "stopped":
        world.stop_owner()
    elif state == "crashed":
        world.owner.crash()


def recover(world: World) -> None:
    Operator(world, has_backup="evicting" in world.traits).restore_service()
    world.work()


def corrupt(world: World, path: Path, offset: int) -> None:
    world.site.note(f"byte {offset} of {path} is flipped")
    flip(path, offset)


class Victim:
    """A new file, and the place of a byte in its middle. No other file has data within a small block of that byte."""

    def __init__(self, world: World) -> None:
        self.world, self.path = world, world.write_file(5 * SMALL_BLOCK)
        self.data = world.contents.readable()[self.path]
        if "evicting" in world.traits:  # the steps need its bytes on this disk
            world.owner.run("cache", "pin", f"{world.owner.mnt}/{self.path}")
        world.control("seal")

    def places(self) -> list[tuple[Path, int]]:
        """Parts and offsets. Garbage collection may have made a second copy."""
        needle = self.data[len(self.data) // 2:][:32]
        found = [(part, at) for part in Path(self.world.owner.store).glob("segments/*/*") if (at := part.read_bytes().find(needle)) >= 0]
        check(found, f"{self.path} is not in the store")
        return found

    def objects(self) -> list[str]:
        """The keys of that byte's block, and of its deltas."""
        keys = []
        for part, offset in self.places():
            starts = {key: int(os.path.basename(key).partition("+")[0]) for key in self.world.bucket.keys(f"wal/{part.parent.name}/")}
            block = max(start for start in starts.values() if start <= int(part.name) + offset)
            keys += [key for key, start in starts.items() if start == block]
        return keys

    def delete_objects(self) -> None:
        for key in self.objects():
            self.world.site.note(f"{key} is deleted")
            self.world.bucket.delete(key)


@step(6, "data table data_and_table part catalogue superblock cloud.position", STATES, needs="-cluster")
def damage_store(world: World, what: str, state: str) -> None:
    """The sealed part is any that the store has written or downloaded."""
    Victim(world)
    bring_down(world, state)
    store = Path(world.owner.store)
    tables = {store / "segments" / table.parent.name / table.stem: table for table in sorted(store.glob("sealed/*/*.table"))}
    part = world.random.choice([part for part in tables if part.exists() and part.stat().st_size])
    if what == "part":
        world.site.record(world.owner.name, "rm", str(part))
        part.unlink()
    for path in {"data": [part], "table": [tables[part]], "data_and_table": [part, tables[part]]}.get(what, list(store.glob(what))):
        corrupt(world, path, world.random.randrange(path.stat().st_size) if path is part else 20)
    recover(world)


@step(4, "directory files record", {"stopped": "", "crashed": "", "away": "claim"}, "reachable unreachable", needs="-cluster")
def lose_roots(world: World, what: str, state: str, bucket: str) -> None:
    """A store that is away has released the bucket, and another machine has added a root since."""
    machine = world.owner
    world.commit()
    world.commit()
    if state == "away":
        move(world, "c", "signal")
    bring_down(world, "stopped" if state == "away" else state)
    logs = sorted(Path(machine.store).glob("rootlog/0*"))
    if what == "record":
        corrupt(world, logs[0], 30)
    else:
        command = ["rm", "-r", *map(str, logs if what == "files" else [logs[0].parent])]
        world.site.record(machine.name, *command)
        run(command)
    # Exit code 3 means only that nothing proves the restored root to be the newest. The oracle knows.
    if bucket == "unreachable":
        with world.site.other_bucket(None, bucket):
            machine.run("fsck", "--deep", "--repair", machine.store, ok=(0, FAILED, LOST_DATA))
    machine.run("fsck", "--deep", "--repair", machine.store, ok=(0, LOST_DATA))
    if state == "away":
        acquire(world, machine)
    recover(world)


@step(6, "object manifest newest_manifest", "missing corrupt", STATES, needs="-cluster")
def damage_bucket(world: World, what: str, fault: str, state: str) -> None:
    world.work()
    bring_down(world, state)
    keys = world.bucket.keys("wal/" if what == "object" else "roots/")
    key = keys[-1] if what == "newest_manifest" else world.random.choice(keys)
    if key == keys[-1] and what != "object":
        world.drop_replicas()
    if what != "object" and "short_retention" in world.traits:  # a lost claim cuts off the positions that expire
        for machine in world.others():
            machine.can_follow = False
    world.site.note(f"{key} is now {fault}")
    if fault == "missing":
        world.bucket.delete(key)
    else:
        data = bytearray(world.bucket.get(key))
        data[len(data) // 2] ^= 0x40
        world.bucket.overwrite(key, bytes(data))
    recover(world)


@step(2)
def heal_bucket(world: World) -> None:
    """The audit of a running owner replaces missing objects."""
    victim = Victim(world)
    settle(world)
    with world.site.frozen():
        victim.delete_objects()
    world.control("flush", "audit")
    world.flush()
    world.owner.run("scrub", "--cloud", world.owner.mnt)


@step(3, "stopped crashed running", needs="-cluster")
def lose_bucket(world: World, state: str) -> None:
    world.work()
    bring_down(world, state)
    world.drop_replicas()
    for machine in world.others():
        machine.can_follow = False
    world.site.swap_bucket(world.bucket.copy([]), "empty")
    if state == "running":
        world.write_file(sync=False)
    elif "evicting" in world.traits and world.random.random() > 0.5:  # the cache would hide the loss of evicted data
        world.site.record(world.owner.name, "rm", "-r", cache := f"{world.owner.store}/cloud_page_cache")
        remove_tree(cache)
    recover(world)


@step(3, "write move", STATES, needs="-cluster")
def roll_back_bucket(world: World, undone: str, state: str) -> None:
    older = world.site.copy_bucket()
    if undone == "move":
        former = world.owner
        move(world, "c", "signal")
        former.can_follow = False
    else:
        world.work()
    bring_down(world, state)
    world.drop_replicas()
    world.site.swap_bucket(older, "rolled back")
    recover(world)


@step(3, "backup nothing", needs="-cluster")
def damage_both(world: World, copy: str) -> None:
    """The store and the bucket lose the same bytes. Without a COPY, that costs exactly one file."""
    victim = Victim(world)
    bring_down(world, "stopped")
    world.drop_replicas()
    victim.delete_objects()
    for part, offset in victim.places():
        corrupt(world, part, offset)
    operator = Operator(world, has_backup=copy == "backup", may_lose=copy == "nothing")
    operator.restore_service()
    if copy == "nothing":
        check_in(f"'{victim.path}'", operator.losses, "what the repair says")
        world.contents.files[victim.path] = Lost(victim.data)
    world.work()


@step(3, needs="small_blocks")
def return_with_last_copy(world: World) -> None:
    """While the owner is away, another machine gives up a lost object. The owner's return must not discard its own copy."""
    victim, old, visitor = Victim(world), world.owner, world.visitor()
    bring_down(world, "stopped")
    world.drop_replicas()
    victim.delete_objects()
    command = ["clone", world.site.url, visitor.store, "--take-over", *world.key_flags]
    check_in(LOSSY, visitor.run(*command, ok=FAILED).err, "the refusal of the clone")
    visitor.run(*command, LOSSY)
    visitor.run("release", visitor.store)
    old.role, world.open_segment = Role.DEPOSED, None
    acquire(world, old)
    if read_or_none(f"{old.mnt}/{victim.path}") is None:
        world.contents.files[victim.path], old.only_here = Lost(victim.data), {victim.path: victim.data}
        world.check_kept(old)
    world.work()
