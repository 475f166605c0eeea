"""Steps of a cluster. Each ends with both members in sync."""
import re

from lib import check, wait_for

from ..machines import FAILED, Machine, Pair
from ..plan import step
from ..table import FENCE, HOLD, check_no_owner
from ..world import PendingWrite, World, check_refuses_writes
from .moves import acquire


def pair(world: World) -> Pair:
    assert world.cluster
    return world.cluster


@step(6, needs="cluster")
def promote(world: World) -> None:
    follower = pair(world).other
    world.work()
    wait_for(lambda: follower.run("cluster", "promote", follower.mnt, ok=(0, FAILED)).code == 0
             or follower.status()["cluster"]["role"] == "writer", f"{follower.name} leads")
    world.mount_owner()


@step(2, needs="cluster")
def recover_cluster(world: World) -> None:
    """All stores are lost. The option that the log advises stays for later starts, as it would in a unit file."""
    cluster = pair(world)
    for member in cluster.members:
        member.lose_disk()
    for member in cluster.members:
        cluster.spawn(member, *world.key_flags)
    advice = wait_for(lambda: re.search(r"`--recover (\S+)`", "".join(member.said() for member in cluster.members)), "the advice")
    for member in cluster.members:
        member.crash()
    cluster.flags = [flag for flag in cluster.flags if not flag.startswith("--recover")] + [f"--recover={advice[1]}"]
    world.mount_owner(*world.key_flags)
    world.work()


def force(world: World, member: Machine, succeeds: bool) -> None:
    wait_for(lambda: "no_leader" in member.complaints(), f"{member.name} misses its leader")
    member.run("cluster", "promote", member.mnt, "--force", ok=0 if succeeds else FAILED)
    if not succeeds and "shared" in world.traits:
        write = PendingWrite(world, member)
        wait_for(lambda: "reads wait" in member.said(), f"{member.name} waits for a leader")
        member.crash()
        check(not write.is_acknowledged(), f"{member.name} has no leader, but acknowledges a write")
    elif not succeeds:
        check_refuses_writes(member)
        member.crash()


@step(2, needs="cluster")
def force_both_members(world: World) -> None:
    """Each member is told that the other is lost. The second lacks what the first has committed by then."""
    cluster = pair(world)
    stale, survivor = cluster.leader, cluster.other
    stale.crash()
    force(world, survivor, True)
    wait_for(lambda: survivor.complaints() <= {"cluster_mismatch"}, f"{survivor.name} leads")  # --peers still names two members
    world.adopt(survivor)
    world.contents.check_mount(survivor.mnt)
    world.work()
    world.flush()
    survivor.crash()
    with world.site.no_commit():
        cluster.spawn(stale)
        stale.wait_mounted()
        force(world, stale, False)
    recover_cluster(world)


@step(2, needs="cluster")
def take_over_cluster(world: World) -> None:
    """Neither the leader, nor the next one, nor a forced one uploads again."""
    cluster = pair(world)
    acquire(world, world.other("a"))
    world.work()
    world.check_settings(world.owner)
    world.back_up()
    world.flush()
    world.owner.lose_disk()
    with world.site.no_commit(may_prune="short_retention" in world.traits):
        check_no_owner(world, PendingWrite(world, cluster.leader), FENCE)
        check_no_owner(world, PendingWrite(world, cluster.mount()), FENCE)
        force(world, cluster.other, False)
    recover_cluster(world)


@step(2, "unreachable empty", needs="cluster")
def misdirect_cluster(world: World, kind: str) -> None:
    with world.site.other_bucket(world.bucket.copy([]) if kind == "empty" else None, kind), world.site.no_commit():
        for _ in "the leader", "the next one":
            check_no_owner(world, write := PendingWrite(world, pair(world).mount()), HOLD)
            if write.machine.only_here.pop(write.path, None):
                world.contents.files[write.path] = write.data
            else:
                world.in_doubt[write.path] = write.data
    world.mount_owner()
