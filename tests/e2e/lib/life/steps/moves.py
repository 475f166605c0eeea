"""
Steps that give the filesystem to another machine.

1. With `claim`, a machine mounts only if it is the holder, there is none, or claim_from names the present claim.
2. An orderly move loses nothing. A forced one may lose what was not uploaded, and the deposed store keeps that.
3. A stop with `claim` succeeds only if it has released.
"""
import contextlib
import glob
import os
import re
import signal
from collections.abc import Callable, Iterator

from lib import check, check_eq, check_in, wait_for

from ..contents import check_bytes, roots_of
from ..machines import FAILED, HELD, Machine, Role
from ..plan import step
from ..table import FENCE, check_no_owner
from ..world import MACHINES, PendingWrite, World


@contextlib.contextmanager
def same_claim(world: World) -> Iterator[None]:
    before = world.holder()["claim"]
    with contextlib.nullcontext() if world.owner.is_running() else world.site.no_commit():
        yield
    check_eq(world.holder()["claim"], before, "the claim")


def check_held(world: World, rival: Machine) -> None:
    with same_claim(world):
        world.start_as_usual(rival)
        rival.wait_refused(HELD)
    check_in(world.owner.host, rival.said(), f"what {rival.name} says")


def acquire(world: World, machine: Machine, by_force: bool = False) -> None:
    """Mounts MACHINE as the owner. The option claim_from stays on its later mounts, where it must have no effect."""
    if "claim" in world.traits:
        if by_force:
            check_held(world, machine)
            machine.flags = [f"--claim-from={claim}" for claim in re.findall(r"claim.from[ =]([0-9a-f]{16})", machine.said())[:1]]
        world.start_as_usual(machine)
    elif machine.role is Role.DEPOSED:
        world.start(machine, "--take-back", by_url=True)
    elif machine.role is Role.BLANK and not machine.by_url:
        machine.run("clone", world.site.url, machine.store, "--take-over", *world.key_flags)
        world.start(machine)
    else:
        world.start(machine, "--take-over")
    machine.wait_mounted()
    world.adopt(machine)


def modification_times(world: World) -> dict[str, int]:
    """What an incremental copy compares."""
    mnt, records = world.owner.mnt, [f".protofs/data/records/{name}" for name in world.contents.names]
    return ({path: os.stat(f"{mnt}/{path}").st_mtime_ns for path in world.contents.files} |
            {path: os.stat(f"{mnt}/{path}").st_ctime_ns for path in records})  # from which the time of their files follows


@step(14, MACHINES, {"signal": "", "umount": "", "release": "claim"}, needs="-cluster")
def move(world: World, name: str, how: str) -> None:
    world.work()
    times = modification_times(world)
    if how == "release":
        world.owner.crash()
        world.owner.run("release", world.owner.store)
        world.expect_released()
    else:
        world.write_file(sync=False)
        world.stop_owner(how)
    acquire(world, world.other(name))
    check_eq({path: time for path, time in modification_times(world).items() if path in times}, times, "the times after a move")
    world.work()


@step(7, MACHINES, {"crashed": "", "backed_up": "", "gone": "", "running": "", "paused": "", "committing": "-s3"}, needs="-cluster")
def seize(world: World, name: str, state: str) -> None:
    """Takes the filesystem from an owner that has a backlog, and is in STATE."""
    old, contents, successor = world.owner, world.contents, world.other(name)
    world.commit()
    path, backlog, late = world.write_file(), {}, None
    may_lose = not world.syncs_to_bucket()
    if may_lose:
        backlog = {path: contents.readable()[path]}
        world.in_doubt |= backlog
        del contents.files[path]
    if state == "committing":
        late = pause_in_commit(world)
    elif state == "paused":
        old.pause()
    elif state != "running":
        if state == "backed_up":
            world.back_up()
        old.crash()

    acquire(world, successor, by_force=True)
    old.only_here = {path: data for path, data in backlog.items() if contents.files.get(path) != data}
    if may_lose and max(contents.roots) not in roots_of(successor.mnt):
        contents.roots.popitem()
        contents.atoms.popitem()
    world.work()
    world.flush()
    if state == "gone":
        old.lose_disk()
    elif state == "backed_up":
        check_backup_keeps(world, old.only_here)
    elif old.is_running():
        check_deposed(world, old, late)


def pause_in_commit(world: World) -> PendingWrite:
    world.upload_promptly()
    world.owner.pause_at_next_manifest()
    write = PendingWrite(world, world.owner)
    world.in_doubt[write.path] = write.data  # a new clone may find its data without the manifest
    world.owner.wait_paused()
    return write


def check_deposed(world: World, old: Machine, write: PendingWrite | None) -> None:
    with same_claim(world):
        old.resume()
        if "claim" in world.traits and not write and world.random.random() < 0.5:
            old.kill(signal.SIGTERM)
            old.wait_exit(FAILED)
        else:
            check_no_owner(world, write or PendingWrite(world, old), FENCE)


def check_backup_keeps(world: World, files: dict[str, bytes]) -> None:
    """The backup was ahead of the bucket, so it may have the last copy of FILES."""
    before = set(glob.glob(f"{world.backup}/*/roots"))
    world.back_up()
    world.back_up()
    if files:
        kept = set(glob.glob(f"{world.backup}/*/roots")) - before
        check_eq(len(kept), 1, "the states that the backup has set aside")
        world.owner.run("export", os.path.dirname(kept.pop()), *files, "--to", top := world.new_path("export"))
        check_bytes(top, files)


@step(1, MACHINES)
def lose_disk(world: World, name: str) -> None:
    world.other(name).lose_disk()


# ---- Races, outages and kills around a claim ----

def check_all_or_held(world: World, rival: Machine) -> None:
    """Either the machine is refused, or it finds everything, and releases again."""
    if rival.comes_up():
        world.contents.check_mount(rival.mnt)
        world.open_segment = None
        rival.stop()
    else:
        rival.wait_refused(HELD)


def visit(world: World) -> None:
    world.start_as_usual(rival := world.visitor())
    check_all_or_held(world, rival)


def kill_at(world: World, machine: Machine, point: int, is_done: Callable[[], bool]) -> None:
    """Point 0 is just before the first manifest, 1 just after it, 2 just before the second, and so on."""
    for passed in range(point + 1):
        if passed % 2 == 0:
            wait_for(lambda: machine.is_paused() or is_done(), f"{machine.name} reaches its next manifest")
            if not machine.is_paused():
                break
        else:
            before = world.bucket.manifests()
            machine.pause_at_next_manifest()
            machine.resume()
            wait_for(lambda: world.bucket.manifests() != before or machine.is_paused() or is_done(), f"{machine.name} puts its manifest")
    machine.power_off()


@step(2, MACHINES, "released crashed", needs="claim -s3")
def kill_in_claim(world: World, name: str, state: str) -> None:
    machine = world.owner if state == "crashed" or name == world.owner.name else world.other(name)
    world.work()
    if state == "crashed":
        machine.crash()
    else:
        world.stop_owner()
    machine.pause_at_next_manifest()
    world.start_as_usual(machine)
    kill_at(world, machine, world.random.randrange(4), machine.is_mounted)
    if ".deposed-" in machine.said():
        world.check_kept(machine)
    if state == "crashed":
        check_held(world, world.visitor())
    else:
        visit(world)
    acquire(world, machine)


@step(2, "claim release", needs="claim -s3")
def kill_in_stop(world: World, then: str) -> None:
    owner = world.owner
    world.work()
    owner.pause_at_next_manifest()
    owner.kill(signal.SIGTERM)
    kill_at(world, owner, world.random.randrange(5), lambda: not owner.is_running())
    visit(world)
    if then == "release":
        owner.run("release", owner.store)
        world.expect_released()
    world.mount_owner()


@step(1.5, MACHINES, "holds releases", needs="claim -s3")
def lose_race(world: World, name: str, winner: str) -> None:
    """A claim is paused before its manifest, and another overtakes it."""
    world.stop_owner()
    late = world.random.choice((world.owner, world.visitor()))
    late.pause_at_next_manifest()
    world.start_as_usual(late)
    late.wait_paused()
    acquire(world, world.other(name))
    world.work()
    if winner == "holds":
        late.resume()
        late.wait_refused(HELD)
    else:
        world.stop_owner()
        late.resume()
        check_all_or_held(world, late)
        world.mount_owner()


@step(1, needs="claim")
def stop_for_two_waiters(world: World) -> None:
    def mounted() -> list[Machine]:
        check(all(machine.is_running() for machine in waiting), "a waiting mount has given up")
        return [machine for machine in waiting if machine.is_mounted()]
    waiting = [world.other(machine.name) for machine in world.others()]
    for machine in waiting:
        world.start_as_usual(machine, "--claim-timeout=1h")
        wait_for(lambda: world.owner.host in machine.said(), f"{machine.name} names the holder")
    while waiting:
        world.write_file(sync=False)
        check(not mounted(), f"a machine mounts, but {world.owner.name} holds the filesystem")
        world.owner.stop()
        world.owner.role = Role.RELEASED
        world.adopt(wait_for(mounted, "a waiting machine mounts")[0])
        waiting.remove(world.owner)
        world.contents.check_mount(world.owner.mnt)


@step(1, MACHINES, needs="claim")
def stop_in_outage(world: World, name: str) -> None:
    world.work()
    with world.site.other_bucket(None, "unreachable"):
        world.owner.interrupt(FAILED)
    check_held(world, world.other(name))
    world.mount_owner()
