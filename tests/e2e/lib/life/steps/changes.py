"""Steps on one machine: changes, garbage collection, lack of space, restarts and kills."""
import contextlib
import errno
import json
import os
import signal
from typing import Any

import lib
from lib import MIB, check, check_errno, let_time_pass, wait_for

from ..machines import BACKLOG, FAILED
from ..plan import step
from ..world import DISK_MAX, SECRET, SIZES, World, eventually

SETTINGS = {"durability": ("cloud", "local"), "upload_interval": ("150ms", "200ms"), "bucket_keep": ("3d", "30d"),
            "snapshot_keep": ("5d", "90d"), "sse": ("AES256",), "storage_class": ("STANDARD_IA", "ONEZONE_IA")}


@step(5)
def write(world: World) -> None:
    """Overwrites or extends a file, truncates one, renames one, and deletes one."""
    files, rng, mnt = world.contents.files, world.random, world.owner.mnt
    world.work()
    world.write_file()
    path, data = rng.choice(list(world.contents.readable().items()))
    at, patch = rng.randint(0, len(data)), world.new_bytes(rng.choice(SIZES))
    with open(f"{mnt}/{path}", "r+b") as file:
        file.seek(at)
        file.write(patch)
    files[path] = data[:at] + patch + data[at + len(patch):]

    path, data = rng.choice(list(world.contents.readable().items()))
    os.truncate(f"{mnt}/{path}", size := rng.randint(0, len(data)))
    files[path] = data[:size]

    path = rng.choice(list(files))
    os.rename(f"{mnt}/{path}", f"{mnt}/{path}-renamed")
    files[f"{path}-renamed"] = files.pop(path)
    world.delete_file(rng.choice(list(files)))


@step(2, "sed mv")
def rewrite_record(world: World, tool: str) -> None:
    """The tool renames a temporary file over a record. Only the new version points to another record, which a collection must keep."""
    contents, mnt = world.contents, world.owner.mnt
    world.open_segment = None
    world.commit()
    target, world.open_segment = contents.root_pointers()[-1], None
    name = f"{world.new_name(SECRET)}.json"
    path, link = f"{mnt}/atoms/in/{name}", json.dumps(json.loads(target.json()))
    lib.write(path, b'{"link": null}')
    script = f"sed -i 's/null/{link}/' {path}" if tool == "sed" else f"sed 's/null/{link}/' {path} >{path}.tmp && mv {path}.tmp {path}"
    world.site.record(world.owner.name, "sh", "-c", script)
    lib.run(["sh", "-c", script])
    pointer = world.expect_record(name, f'{{"link": {link}}}'.encode())
    world.owner.run("root", "set", mnt, name)
    world.expect_root(pointer)
    gc(world, "atoms")


@step(2, "shell lines")
def replace_record(world: World, tool: str) -> None:
    """Writes a record of atoms/by-name with other contents, and then with the same."""
    key, mnt = f"{SECRET}{world.random.randrange(4)}", world.owner.mnt
    old, new = (json.dumps(json.loads(world.new_record()) | {"key": key}) for _ in range(2))
    sink = f"> {mnt}/atoms/by-name/{key}.json" if tool == "shell" else f"| {lib.PROTOFS} put {mnt} --lines --key=key"
    pointers = []
    for record in old, new, new:
        world.site.record(world.owner.name, "sh", "-c", script := f"echo '{record}' {sink}")
        lib.run(["sh", "-c", script])
        pointers.append(world.expect_record(f"{key}.json", f"{record}\n".encode()))
    lib.check_eq(pointers[2], pointers[1], "the pointer of unchanged contents")


@step(2, "set rollback")
def root(world: World, how: str) -> None:
    if how == "set":
        pointer = world.store_record()
        argument: object = pointer
    else:
        world.commit()
        argument, pointer = world.random.choice(list(zip(world.contents.roots, world.contents.root_pointers()))[:-1])
    world.owner.run("root", how, world.owner.mnt, str(argument))
    world.expect_root(pointer)


@step(3)
def snapshot(world: World) -> None:
    """From the third on, each replaces an older one."""
    snapshots, name = world.contents.snapshots, world.new_name("snapshot")
    if len(snapshots) >= 2:
        world.owner.run("snapshot", "delete", world.owner.mnt, old := world.random.choice(list(snapshots)))
        del snapshots[old]
    world.owner.run("snapshot", "create", world.owner.mnt, name)
    snapshots[name] = dict(world.contents.files)
    write(world)


@step(1.5, needs="-cluster")
def roll_back_snapshot(world: World) -> None:
    if not world.contents.snapshots:
        snapshot(world)
    name, files = world.random.choice(list(world.contents.snapshots.items()))
    world.stop_owner()
    world.owner.run("snapshot", "rollback", world.owner.store, name, "--discard", *["--claim"] * ("claim" in world.traits))
    world.contents.files = dict(files)
    world.mount_owner()


@step(7, "files all atoms compact")
def gc(world: World, kind: str) -> None:
    contents, mnt = world.contents, world.owner.mnt
    write(world)
    if kind == "compact":  # leaves dead and live atoms in both kinds of segment
        for _ in range(3):
            world.store_record()
            world.commit()
        world.open_segment = None
        world.commit()
        world.commit()
        world.open_segment = None
    if kind in ("atoms", "compact"):
        for name in list(contents.names)[:1]:
            world.delete_record(name)
        world.owner.run("prune", mnt, "--keep-roots=2", "--yes")
        contents.roots = dict(list(contents.roots.items())[-2:])
        contents.forget_unreachable_atoms()
    options = {"files": "", "all": "--all", "atoms": "--atoms --force", "compact": "--atoms --compact --all --force"}
    world.owner.run("gc", mnt, *options[kind].split())


@step(2, {"durability": "-cluster", "upload_interval": "", "bucket_keep": "-short_retention", "snapshot_keep": "",
          "sse": "s3 -ceph", "storage_class": "s3 -ceph"})
def configure(world: World, name: str) -> None:
    world.configure(name, world.random.choice([value for value in SETTINGS[name] if value != world.contents.settings.get(name)]
                                              or SETTINGS[name]))


@step(2, needs="encrypted")
def change_passphrase(world: World) -> None:
    retired, world.passphrase, visitor = world.passphrase, world.new_passphrase(), world.visitor()
    world.owner.run("key", "passwd", world.owner.mnt, "--key-file", world.passphrase)
    world.write_file()
    world.flush()
    for passphrase, code in (retired, FAILED), (world.passphrase, 0):
        visitor.run("clone", world.site.url, visitor.store, "--key-file", passphrase, ok=code)


# ---- Space ----

@step(8, "gc nothing", needs="evicting")
def evict(world: World, then: str) -> None:
    """A file of the size of disk_max pushes older data out. A gc brings the data of small segments back."""
    world.write_file(max(SIZES))
    world.control("seal")
    before, ballast = world.owner.status()["parts_evicted"], f"{world.owner.mnt}/ballast"
    lib.write(ballast, b"ballast\n" * (DISK_MAX // 8), sync=True)
    wait_for(lambda: world.owner.status()["parts_evicted"] > before, "an eviction")
    os.unlink(ballast)
    if then == "gc":
        world.owner.run("gc", world.owner.mnt)


def cache(world: World, action: str, path: str) -> Any:
    return json.loads(world.owner.run("cache", action, "--json", f"{world.owner.mnt}/{path}").out)[0]


def try_to_evict(world: World, path: str) -> bool:
    """A file stays if the collector happens to move it, or if the cache has no room for the rest of its part."""
    said = world.owner.run("cache", "evict", f"{world.owner.mnt}/{path}", ok=(0, 1)).err
    check(not said or "stay on this disk" in said, said)
    return not said and cache(world, "status", path)["remote_bytes"] > 0


def write_own_part(world: World) -> str:
    """A file that shares its part with no other."""
    world.control("sync")
    world.control("seal")
    return world.write_file(2 * MIB)


@step(4, needs="evicting")
def evict_by_path(world: World) -> None:
    check(any(try_to_evict(world, write_own_part(world)) for _ in range(4)), "the files stay local")


@step(4, "local evicted", "running remounted crashed", needs="evicting")
def pin(world: World, where: str, then: str) -> None:
    """A pinned file outlasts evictions and a collection, and needs no bucket."""
    path = write_own_part(world)
    if where == "evicted":
        try_to_evict(world, path)
    cache(world, "pin", path)
    if then == "remounted":
        restart(world, "signal")
    elif then == "crashed":
        world.owner.crash()
        world.mount_owner()
    evict(world, "gc")
    eventually(lambda: check(cache(world, "status", path)["remote_bytes"] == 0, f"{path} is not local"))
    world.flush()
    with world.site.other_bucket(None, "unreachable"), open(f"{world.owner.mnt}/{path}", "rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        check(file.read() == world.contents.files[path], f"{path} has other bytes")
    check(not cache(world, "unpin", path)["pinned"], f"{path} stays pinned")


def write_until_refused(world: World, error: int) -> None:
    def fill() -> None:
        for _ in range(64):
            lib.append(path, b"surplus\n" * (MIB // 8))
    path = f"{world.owner.mnt}/surplus"
    check_errno(error, "writing without space", fill)
    with contextlib.suppress(FileNotFoundError):
        os.unlink(path)
    world.contents.check_mount(world.owner.mnt)


@step(2, needs="quota")
def exceed_quota(world: World) -> None:
    quota = world.contents.settings["quota"]
    world.configure("quota", "1M")
    write_until_refused(world, errno.EDQUOT)
    world.configure("quota", quota)
    world.work()


@step(6, "running crashing", needs="small_disk -evicting")
def fill_disk(world: World, how: str) -> None:
    """Another program takes all free space for a while."""
    world.work()
    filler = f"{world.owner.home}/filler"
    world.site.note(f"the disk of {world.owner.name} is filled")
    with open(filler, "wb") as file, world.site.frozen():
        disk = os.statvfs(filler)
        os.posix_fallocate(file.fileno(), 0, disk.f_bavail * disk.f_frsize)
    write_until_refused(world, errno.ENOSPC)
    if how == "crashing":
        world.control("sync", "disk")
        world.owner.crash()
    os.unlink(filler)
    if how == "crashing":
        world.mount_owner()
    eventually(lambda: lib.write(f"{world.owner.mnt}/surplus", bytes(max(SIZES)), sync=True))
    os.unlink(f"{world.owner.mnt}/surplus")
    world.work()


# ---- Restarts ----

@step(3, "signal umount")
def restart(world: World, how: str) -> None:
    world.work()
    world.write_file(sync=False)
    world.stop_owner(how)
    world.mount_owner()
    world.commit()


@step(5, "flush gc snapshot backup", {"mount": "", "umount": "-cluster"})
def kill_during(world: World, command: str, cleaner: str) -> None:
    """The command CLEANER has to remove the dead mount."""
    owner, name = world.owner, world.new_name("snapshot")
    write(world)
    world.control("sync")
    world.write_file()
    args = {"flush": [owner.mnt], "gc": [owner.mnt, "--all"], "snapshot": ["create", owner.mnt, name], "backup": [owner.mnt, world.backup]}
    with owner.in_background(command, *args[command]) as process:
        let_time_pass(world.random.uniform(0, 0.03), "the moment of the kill")
        owner.kill(signal.SIGKILL)
        owner.wait_exit(-signal.SIGKILL)
    if command == "backup":
        owner.run("fsck", world.backup)
    if cleaner == "umount":
        owner.run("umount", owner.mnt, ok=(0, FAILED, BACKLOG))
        check(not owner.is_mounted(), "umount leaves the dead mount")
    check("claim" not in world.traits or world.holder()["state"] == "held", "a crashed owner does not hold its bucket")
    world.mount_owner()
    if command == "snapshot" and (process.returncode == 0 or name in os.listdir(f"{world.owner.views}/snap")):
        world.contents.snapshots[name] = dict(world.contents.files)
    world.commit()
