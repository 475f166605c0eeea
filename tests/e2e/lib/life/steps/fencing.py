"""Steps in which a store must leave the bucket alone: replicas, former owners, and buckets that are not the expected one."""
import contextlib
import errno
import os
from collections.abc import Iterator

from lib import check_eq, check_in, publish, put, read, wait_for, write

from ..advice import Operator
from ..contents import check_paths, roots_of
from ..machines import FAILED, HELD, Machine, Role
from ..plan import step
from ..table import FENCE, HOLD, REFUSE, TABLE, check_no_owner, check_refused, check_row, row
from ..world import MACHINES, PendingWrite, World, check_refuses_writes
from .copies import try_restore
from .damage import bring_down
from .moves import acquire, check_deposed, kill_at, move, pause_in_commit, same_claim, seize

COMMITS_PER_FULL_MANIFEST = 1100  # at most; only manifests before a full one are deleted
WRONG_BUCKETS = "unreachable empty remains rolled_back diverged foreign"


@step(3, MACHINES)
def follow(world: World, name: str) -> None:
    """The replica keeps running through the later steps."""
    machine = world.other(name)
    world.upload_promptly()
    if not machine.can_follow:
        machine.lose_disk()
    if not machine.by_url and machine.role in (Role.BLANK, Role.DEPOSED):
        machine.lose_disk()
        machine.run("clone", world.site.url, machine.store, *world.key_flags)
        if "short_retention" not in world.traits:  # a clone that does not follow lasts only as long as its objects
            world.mount(machine)
            world.check_follows(machine)
            world.check_settings(machine)
            machine.stop()
    follows_by_default = machine.by_url and machine.role is not Role.RELEASED
    world.mount(machine, *([] if follows_by_default else ["--follow"]))
    if machine.role is Role.DEPOSED:
        check_in(".deposed-", machine.said(), f"what {machine.name} says of its store")
    world.check_kept(machine)
    machine.role = Role.CLONE
    world.work()


# ---- Former owners ----

@step(1, needs="claim")
def use_released_store(world: World) -> None:
    if not any(machine.role is Role.RELEASED for machine in world.others()):
        move(world, "c", "signal")
    machine = next(machine for machine in world.others() if machine.role is Role.RELEASED)
    with same_claim(world):
        machine.spawn("mount", "-f", machine.store, machine.mnt)
        machine.wait_mounted()
        check_refuses_writes(machine)
        machine.stop()
        machine.run("release", machine.store)


@step(1.5, needs="-cluster")
def use_deposed_store(world: World) -> None:
    if not any(machine.role is Role.DEPOSED for machine in world.others()):
        seize(world, "c", "crashed")
    machine = next(machine for machine in world.others() if machine.role is Role.DEPOSED)
    world.back_up()
    record = read(f"{world.backup}/roots/current")
    machine.run("backup", machine.store, world.backup, ok=FAILED)
    check_eq(read(f"{world.backup}/roots/current"), record, "the backup after the job of a deposed store")
    with same_claim(world):
        machine.run("release", machine.store, ok=HELD)
        if machine.by_url:
            check_refused(world, machine, "--take-over")  # it may stand in fstab
        else:
            check_row(world, machine, "writer", "taken_over")


def remount_after_fence(world: World, by_url: bool = False) -> None:
    world.mount(world.owner, "--take-back", by_url=by_url)
    world.adopt(world.owner)
    if "claim" in world.traits:
        world.owner.stop()
        world.mount_owner()


@step(1.5, "stopped writing", needs="-cluster -claim")
def take_back(world: World, state: str) -> None:
    """Another machine takes over, and is never heard of again."""
    owner, visitor = world.owner, world.visitor()
    if state == "stopped":
        world.stop_owner()
    visitor.run("clone", world.site.url, visitor.store, "--take-over", *world.key_flags)
    if state == "writing":
        check_no_owner(world, late := PendingWrite(world, owner), FENCE)
        world.in_doubt[late.path] = late.data
    remount_after_fence(world, by_url=state == "writing")
    world.open_segment = None
    world.work()


@step(1, "paused committing claiming", needs="short_retention -claim -cluster -s3")
def pause_while_pruning(world: World, state: str) -> None:
    """The paused store's next manifest gets a number that the other has used and deleted meanwhile."""
    old, successor, late = world.owner, world.other("c"), None
    world.configure("durability", "cloud")
    if state == "claiming":
        successor.lose_disk()
        successor.pause_at_next_manifest()
        world.start(successor, "--take-over", by_url=True)
        successor.wait_paused()
        prune_manifests(world)
        successor.resume()
        successor.wait_mounted()
        world.adopt(successor)
    else:
        if state == "committing":
            late = pause_in_commit(world)
        else:
            old.pause()
        acquire(world, successor)
        prune_manifests(world)
    world.work()
    check_deposed(world, old, late)


def prune_manifests(world: World) -> None:
    path, doomed = f"{world.owner.mnt}/scratch", world.bucket.manifests()[-1] + 3
    world.site.note(f"{world.owner.name} syncs {COMMITS_PER_FULL_MANIFEST} times")
    with open(path, "wb", buffering=0) as file:
        for _ in range(COMMITS_PER_FULL_MANIFEST):
            file.write(b".")
            os.fsync(file.fileno())
    os.unlink(path)
    wait_for(lambda: doomed not in (left := world.bucket.manifests()) and len(left) < COMMITS_PER_FULL_MANIFEST // 2,
             "the owner deletes old manifests")
    world.write_file()


# ---- The URL leads to another bucket for a while ----

@contextlib.contextmanager
def strangers(world: World) -> Iterator[None]:
    """The machines in this block lack the filesystem's key."""
    key_flags, world.key_flags = world.key_flags, []
    yield
    world.key_flags = key_flags


def prepare_bucket(world: World, kind: str) -> object:
    """Returns a version of the bucket that is KIND to the owner and to its replicas."""
    site, visitor = world.site, world.visitor(by_url=True)
    if kind == "unreachable":
        return None
    version = world.bucket.copy([]) if kind in ("empty", "foreign") else site.copy_bucket("wal/" if kind == "remains" else "")
    world.work()
    world.check()
    if kind in ("diverged", "foreign"):
        world.stop_owner()
        newest, original = world.bucket.manifests()[-1], site.swap_bucket(version, "another")
        with strangers(world) if kind == "foreign" else contextlib.nullcontext():
            world.mount(visitor, "--durability=cloud", *(["--take-over"] if kind == "diverged" else world.format_flags()))
        # A history with fewer roots or manifests would pass for a rollback.
        pointer = put(visitor.mnt, b"other")
        while max(roots_of(visitor.mnt), default=0) < max(world.contents.roots):
            publish(visitor.mnt, pointer)
        while world.bucket.manifests()[-1] < newest + 10:
            write(f"{visitor.mnt}/other", b"other", sync=True)
        visitor.stop()
        version = site.swap_bucket(original, "back")
        world.mount_owner()
        world.flush()
    return version


@step(1, "unreachable empty remains")
def misdirect_blank_machine(world: World, kind: str) -> None:
    version, visitor, cloner = prepare_bucket(world, kind), world.visitor(by_url=True), world.visitor()
    check_refused(world, visitor, "--no-create")
    world.stop_owner()
    with world.site.other_bucket(version, kind), world.site.no_commit(), strangers(world):
        check_row(world, visitor, "none", kind)
        check_refused(world, visitor, "--claim", "--claim-timeout=0", "--no-create")
        cloner.run("clone", world.site.url, cloner.store, ok=FAILED)
    world.mount_owner()


@step(0.5)
def misdirect_new_store(world: World) -> None:
    visitor = world.visitor()
    world.stop_owner()
    with world.site.no_commit():
        visitor.run("init", visitor.store, "--cloud", world.site.url, *world.block_flags())
        check_row(world, visitor, "new", "unreadable" if "encrypted" in world.traits else "foreign")
    world.mount_owner()


def check_stale(world: World, replica: Machine) -> None:
    def reports_it() -> bool:
        try:
            check_paths(replica.mnt, world.contents.files)
        except OSError as error:
            # A replica applies a manifest before it fetches the metadata, and can stop or lose its bucket in between.
            check_eq(error.errno, errno.EIO, f"the error of a listing on {replica.name}")
            wait_for(lambda: "which are not on this disk" in replica.said(), f"{replica.name} names the metadata that it lacks")
        return bool(replica.complaints())
    wait_for(reports_it, f"the health of {replica.name} shows that it cannot follow")
    replica.stop()


@step(1.5, WRONG_BUCKETS)
def misdirect_replica(world: World, kind: str) -> None:
    world.upload_promptly()
    version, replica = prepare_bucket(world, kind), world.visitor(by_url=True)
    world.stop_owner()
    world.mount(replica, "--follow")
    world.check_follows(replica)
    with world.site.other_bucket(version, kind), world.site.no_commit():
        check_stale(world, replica)
        for flags, outcome in row("clone", kind):
            if outcome is REFUSE:
                check_refused(world, replica, *flags)
            else:
                world.mount(replica, *flags)
                check_stale(world, replica)
    world.mount_owner()
    world.work()
    world.flush()
    world.mount(replica, "--follow")
    world.check_follows(replica)
    replica.stop()


@step(2, WRONG_BUCKETS, needs="-cluster")
def misdirect_owner(world: World, kind: str) -> None:
    version, owner = prepare_bucket(world, kind), world.owner
    seen_as = "unreadable" if kind == "foreign" and "encrypted" in world.traits else kind
    outcome = FENCE if FENCE in TABLE["writer", seen_as] else HOLD
    with world.site.other_bucket(version, kind):
        with world.site.no_commit(may_prune="short_retention" in world.traits):
            check_no_owner(world, first := PendingWrite(world, owner), outcome)
        with world.site.no_commit():
            writes = [first, *check_row(world, owner, "writer", seen_as)]
    world.contents.files |= owner.only_here
    world.in_doubt = {one.path: one.data for one in writes if one.path not in owner.only_here}
    if outcome is FENCE:
        remount_after_fence(world)
    else:
        world.mount_owner()


@step(1, needs="-claim -cluster")
def take_back_older_bucket(world: World) -> None:
    """Depending on the layout of its segments, the store either uploads everything, or names the repair."""
    older, owner = prepare_bucket(world, "rolled_back"), world.owner
    bring_down(world, "stopped")
    world.drop_replicas()
    world.site.swap_bucket(older, "rolled back")
    world.start(owner, "--take-back")
    operator = Operator(world, has_backup="evicting" in world.traits)
    if not owner.comes_up():
        owner.wait_refused(FAILED)
        operator.follow(owner.said())
    operator.restore_service()
    try_restore(world, "bucket")


@step(1, WRONG_BUCKETS, needs="claim")
def misdirect_released_store(world: World, kind: str) -> None:
    version = prepare_bucket(world, kind)
    world.stop_owner()
    with world.site.other_bucket(version, kind), world.site.no_commit():
        check_refused(world, world.owner, "--claim", "--claim-timeout=0")
    world.mount_owner()


@step(1.5, {"plain": "", "killed": "claim -s3", "raced": "claim -s3"})
def create_stranger(world: World, how: str) -> None:
    """The usual command finds an empty bucket, and creates a filesystem. Its backup job must not touch ours."""
    stranger, late = world.visitor(by_url=True), world.visitor(by_url=True)
    world.stop_owner()
    with world.site.other_bucket(world.bucket.copy([]), "empty"), strangers(world):
        if how != "plain":
            first = stranger if how == "killed" else late
            first.pause_at_next_manifest()
            world.start_as_usual(first, *world.format_flags())
            first.wait_paused()
        if how == "killed":
            kill_at(world, stranger, world.random.randrange(4), stranger.is_mounted)
        world.start_as_usual(stranger, *world.format_flags())
        stranger.wait_mounted()
        if how == "raced":
            late.resume()
            late.wait_refused(HELD)
        write(f"{stranger.mnt}/other", b"other", sync=True)
        before = sorted(os.listdir(world.backup))
        stranger.run("backup", stranger.mnt, world.backup, ok=FAILED)
        check_eq(sorted(os.listdir(world.backup)), before, "the backup after a stranger's attempt")
        stranger.stop()
    world.mount_owner()
