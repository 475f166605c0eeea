"""Steps that read a copy of the filesystem: the continued backup, the bucket, or a portable copy by cp or rsync."""
import copy
import os
import shutil

from lib import Pointer, check_eq, check_in, run

from ..contents import Contents, roots_of
from ..machines import FAILED, Machine
from ..plan import step
from ..world import World

TOOLS = {"cp": ["cp", "-aT"], "rsync": ["rsync", "-aHAX", "-@-1", "--delete"]}
SOURCES = {"backup": "", "bucket": "", "cp": "portable", "rsync": "portable"}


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


def check_restored(world: World, source: str, machine: Machine) -> Contents:
    """A restore may renumber the roots. A portable copy has only the newest, and no snapshots."""
    contents, pointers = copy.copy(world.contents), world.contents.root_pointers()
    contents.roots = roots_of(machine.mnt)
    if source in TOOLS:
        contents.snapshots, pointers = {}, pointers[-1:]
    check_eq([Pointer.of_json(text) for text in contents.roots.values()], pointers, "the restored roots")
    contents.check_mount(machine.mnt)
    return contents


@step(4, SOURCES)
def try_restore(world: World, source: str) -> None:
    visitor = world.visitor()
    visitor.run("restore", *locate(world, source), visitor.store, *(["--no-encrypt"] if source == "backup" and world.key_flags else []))
    visitor.spawn("mount", "-f", visitor.store, visitor.mnt)
    visitor.wait_mounted()
    check_restored(world, source, visitor)
    check_eq(visitor.complaints(), set(), "the health of the restored store")
    visitor.stop()


@step(3, SOURCES | {"store": ""})
def export(world: World, source: str) -> None:
    if source == "store":
        world.stop_owner()
    where = [world.owner.store] if source == "store" else locate(world, source)
    done = world.owner.run("export", *where, "--to", top := world.new_path("export"), ok=(0, FAILED))
    omitted = [path for path in world.contents.lost() if not os.path.exists(f"{top}/{path}")]
    check_eq(done.code, FAILED if omitted else 0, f"the exit status of export, which says {done.err!r}")
    world.contents.check_export(top)
    for path in omitted:
        check_in(path, done.err, "what export says")
    if source == "store":
        world.mount_owner()


def lose_everything(world: World, survivor: Machine | None = None) -> None:
    world.check_no_plaintext()
    for machine in world.machines.values():
        if machine is not survivor:
            machine.lose_disk()
    world.site.swap_bucket(world.bucket.copy([]), "empty")
    world.open_segment, world.key_flags = None, []


@step(3, "backup bucket", needs="-cluster")
def restore(world: World, source: str) -> None:
    """All else is lost. The life goes on with the restored store, an empty bucket, and the same backup directory."""
    where, machine = locate(world, source), world.machines["b"]
    world.owner.crash()
    machine.lose_disk()
    if source == "backup":
        lose_everything(world)
        machine.run("restore", *where, machine.store, "--cloud", *world.bucket.address, *world.encryption_flags(), *world.disk_flags())
    else:
        machine.run("restore", *where, machine.store)
        lose_everything(world, machine)
        world.mount(machine, "--cloud", *world.bucket.address)
        machine.stop()
    world.owner = machine
    world.export_key()
    world.mount_owner()
    world.contents = check_restored(world, source, machine)
    world.work()


@step(1.5, "cp rsync", needs="portable -cluster")
def copy_back(world: World, tool: str) -> None:
    """All but a portable copy is lost. The tool copies that into a new filesystem."""
    (path,), contents = locate(world, tool), world.contents
    lose_everything(world)
    shutil.rmtree(world.backup)
    world.owner = world.machines["b" if "small_blocks" in world.traits else "a"]
    world.create()
    run([*(word for word in TOOLS[tool] if word != "--delete"), f"{path}/", world.owner.mnt])
    world.contents, contents.settings = contents, world.contents.settings
    world.contents = check_restored(world, tool, world.owner)
    world.work()
