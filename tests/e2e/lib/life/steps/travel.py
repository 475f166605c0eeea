"""
Steps of a laptop: claim=always, and a paused upload.

1. With claim=always, a mount without options writes only if it is the holder, or there is none.
2. The holder mounts and stops offline, and keeps its claim.
3. A synced file reaches the next owner, or stays in a store that is named as set aside.
4. While upload=no, the bucket does not change.
"""
import contextlib
from collections.abc import Iterator

from lib import check_eq, check_in, wait_for

from ..machines import BACKLOG, FAILED, HELD, Machine, Role
from ..plan import step
from ..world import MACHINES, World


def mount_plainly(world: World, machine: Machine, *flags: str) -> None:
    world.mount(machine, *flags, by_url=True)
    world.adopt(machine)


def first_flags(machine: Machine) -> list[str]:
    """A store that was deposed earlier has never seen the property."""
    return ["--claim=always"] * (machine.role is Role.DEPOSED)


def check_waits(world: World, machine: Machine) -> None:
    world.start(machine, "--claim-timeout=0", *first_flags(machine), by_url=True)
    machine.wait_refused(HELD)
    check_in(world.owner.host, machine.said(), f"what {machine.name} says")
    machine.said_while_waiting += machine.said()


def restart(world: World, how: str) -> None:
    if how == "crash":
        world.owner.crash()
    else:
        world.owner.stop(how)
    mount_plainly(world, world.owner)


@contextlib.contextmanager
def local_durability(world: World) -> Iterator[None]:
    before = world.contents.settings["durability"]
    world.configure("durability", "local")
    yield
    world.configure("durability", before)


@contextlib.contextmanager
def paused(world: World) -> Iterator[None]:
    """The owner may be stopped at the end."""
    owner = world.owner
    owner.run("config", "set", owner.mnt, "upload=no")
    restart(world, "crash")  # ends the requests in flight, though the server may finish them
    before = set(world.bucket.keys())
    yield
    if "s3" not in world.traits:
        check_eq(set(world.bucket.keys()), before, "the objects after a pause")
    owner.run("config", "set", owner.mnt if owner.is_running() else owner.store, "upload=yes")


@step(3, "signal umount crash", needs="-cluster -claim -evicting")
def pause_upload(world: World, how: str) -> None:
    with local_durability(world), paused(world):
        world.work()
        check_in("upload=no", world.owner.run("flush", world.owner.mnt, ok=FAILED).err, "what flush says")
        restart(world, how)
        world.work()
        check_in("upload_paused", world.owner.complaints(), "the health")


def work_cut_off(world: World, cause: str) -> dict[str, bytes]:
    """Returns the files that only the owner has. It has stopped, and keeps its claim."""
    owner, written = world.owner, []
    wait_for(lambda: not owner.status()["cloud"]["download_pending_bytes"], f"{owner.name} has all data")
    world.flush()
    with paused(world) if cause == "paused" else world.site.other_bucket(None, "unreachable"):
        for _ in range(2):
            written.append(world.write_file())
            restart(world, world.random.choice(("signal", "umount", "crash")))
        owner.stop()
        check_eq(owner.daemon.returncode, BACKLOG, f"the exit code of {owner.name}")
        check_in("keeps its claim", owner.said(), f"what {owner.name} says")
    return {path: world.contents.readable()[path] for path in written}


def take_over(world: World, machine: Machine, backlog: dict[str, bytes]) -> None:
    """The former holder then comes back, and must name the store that has its BACKLOG."""
    old = world.owner
    for path in backlog:
        del world.contents.files[path]
    mount_plainly(world, machine, "--take-over")
    world.work()
    world.stop_owner()
    old.only_here = backlog
    mount_plainly(world, old)


@step(6, MACHINES, "offline paused", "returns seized", needs="claim -evicting")
def travel(world: World, name: str, cause: str, end: str) -> None:
    with local_durability(world):
        world.configure("claim", "always")
        world.stop_owner()
        mount_plainly(world, world.other(name), *first_flags(world.other(name)))
        world.work()
        backlog, other = work_cut_off(world, cause), world.other(world.random.choice(MACHINES.split()))
        if end == "seized":
            other.lose_disk()  # a deposed store cannot take over
        check_waits(world, other)
        if end == "seized":
            take_over(world, other, backlog)
        else:
            mount_plainly(world, world.owner)
            world.stop_owner("umount")
            mount_plainly(world, other, *first_flags(other))
        world.contents.check_mount(world.owner.mnt)
        world.configure("claim", "no")
    world.owner.stop()
    world.mount_owner()
