"""Steps that read a copy of the filesystem: the continued backup, the bucket, or a file copy by cp or rsync."""
import contextlib
import os
from collections.abc import Iterator
from dataclasses import replace

from lib import check_eq, check_in, run

from ..contents import Contents, roots_of
from ..machines import FAILED, Machine, Role
from ..plan import step
from ..world import World

TOOLS = {"cp": ["cp", "-aT"], "rsync": ["rsync", "-aHAX", "-@-1", "--delete"]}
SOURCES = "backup bucket cp rsync"


def locate(world: World, source: str) -> list[str]:
    """Returns the arguments that name an up-to-date copy. rsync continues its directory throughout the life."""
    if source == "bucket":
        return [world.site.url, *(["--key-file", world.passphrase] if world.key_flags else [])]
    path = world.backup
    if source in TOOLS:
        for lost in world.contents.lost():
            world.delete_file(lost)  # the tool would report EIO
        path = f"{world.site.base}/rsync" if source == "rsync" else world.new_path("cp")
        world.site.record(world.owner.name, *TOOLS[source], f"{world.owner.mnt}/", path)
        run([*TOOLS[source], f"{world.owner.mnt}/", path])
    world.owner.run("fsck", path)
    return [path]


@contextlib.contextmanager
def readable(world: World, source: str) -> Iterator[list[str]]:
    """Only an unmounted store can be read. With short retention, a running owner may delete the state that is being read."""
    stops = world.owner.is_running() and (source == "store" or source == "bucket" and "short_retention" in world.traits)
    if stops:
        world.stop_owner()
    yield [world.owner.store] if source == "store" else locate(world, source)
    if stops:
        world.mount_owner()


def check_restored(world: World, source: str, machine: Machine) -> Contents:
    """A file copy has no snapshots, and only the newest root, which gets a new number."""
    contents = world.contents
    if source in TOOLS:
        contents = replace(contents, snapshots={}, roots=roots_of(machine.mnt))
        check_eq(contents.root_pointers(), world.contents.root_pointers()[-1:], "the restored root")
    else:
        check_eq(roots_of(machine.mnt), contents.roots, "the restored roots")
    contents.check_mount(machine.mnt)
    return contents


@step(4, SOURCES)
def try_restore(world: World, source: str) -> None:
    visitor = world.visitor()
    with readable(world, source) as where:
        if source == "bucket" and world.key_flags:  # with the passphrase, a restore would run scrypt twice
            visitor.run("owner", *where)
            where = [world.site.url, *world.key_flags]
        visitor.run("restore", *where, visitor.store, *(["--no-encrypt"] if source == "backup" and world.key_flags else []))
    visitor.spawn("mount", "-f", visitor.store, visitor.mnt)
    visitor.wait_mounted()
    check_restored(world, source, visitor)
    check_eq(visitor.complaints(), set(), "the health of the restored store")
    visitor.stop()


@step(3, f"{SOURCES} store")
def export(world: World, source: str) -> None:
    with readable(world, source) as where:
        done = world.owner.run("export", *where, "--to", top := world.new_path("export"), ok=(0, FAILED))
    omitted = [path for path in world.contents.lost() if not os.path.exists(f"{top}/{path}")]
    behind = "this machine has not uploaded" in done.err  # on a busy machine, a stop may give up its last checkpoint
    check_eq(done.code, FAILED if omitted or behind else 0, f"the exit status of export, which says {done.err!r}")
    world.contents.check_export(top)
    for path in omitted:
        check_in(path, done.err, "what export says")


def lose_all_but(world: World, survivors: list[Machine]) -> None:
    """The bucket is lost too."""
    world.check_no_plaintext()
    for machine in world.machines.values():
        machine.can_follow = False
        if machine not in survivors:
            machine.lose_disk()
    world.site.swap_bucket(world.bucket.copy([]), "empty")
    world.open_segment, world.key_flags = None, []


@step(3, "backup bucket", needs="-cluster")
def restore(world: World, source: str) -> None:
    """The life goes on with the restored store, an empty bucket and the same backup. Former owners remain, unless the key changes."""
    where, machine = locate(world, source), world.machines["b"]
    world.owner.crash()
    machine.lose_disk()
    survivors = [machine, *(one for one in world.others() if one.role in (Role.RELEASED, Role.DEPOSED) and not world.key_flags)]
    if source == "backup":
        lose_all_but(world, survivors)
        machine.run("restore", *where, machine.store, "--cloud", world.site.url, *world.encryption_flags(), *world.disk_flags())
    else:
        machine.run("restore", *where, machine.store)
        lose_all_but(world, survivors)
        world.mount(machine, "--cloud", world.site.url)
        machine.stop()
    world.owner = machine
    world.export_key()
    world.mount_owner()
    world.contents = check_restored(world, source, machine)
    world.work()


@step(1.5, "cp rsync", needs="-cluster")
def copy_back(world: World, tool: str) -> None:
    """All but a file copy is lost. The tool copies that into a new filesystem, which continues the backup."""
    (path,), contents = locate(world, tool), world.contents
    lose_all_but(world, [])
    world.owner = world.machines["b" if "small_blocks" in world.traits else "a"]
    world.create()
    run([*(word for word in TOOLS[tool] if word != "--delete"), f"{path}/", world.owner.mnt])
    world.contents, contents.settings = contents, world.contents.settings
    world.contents = check_restored(world, tool, world.owner)
    world.work()
