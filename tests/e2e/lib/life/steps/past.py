"""`history` and `revert`, compared with what the model has seen."""
import json
import os
from typing import Any

import lib
from lib import check, check_eq

from ..contents import Lost, views_of
from ..plan import step
from ..world import SECRET, World
from .changes import gc, snapshot


def ask(world: World, command: str, path: str, *flags: str) -> Any:
    return json.loads(world.owner.run(command, f"{world.owner.mnt}/{path}", "--json", *flags).out)


def delete_snapshots(world: World, *names: str | None) -> None:
    for name in filter(None, names):
        done = world.owner.run("snapshot", "delete", world.owner.mnt, name, ok=(0, 1))
        gave_way = "no_undo" not in world.traits and "no snapshot 'before-revert-" in done.err
        check(done.code == 0 or gave_way, done.err)


@step(2)
def revert_to_snapshot(world: World) -> None:
    """The history names each file that differs from a snapshot, and a revert brings those back."""
    contents = world.contents
    snapshot(world)
    name, past = world.random.choice(list(contents.snapshots.items()))
    differing = sorted(path for path in past | contents.files if past.get(path) != contents.files.get(path))
    listed = {os.path.relpath(change["path"], world.owner.mnt) for change in ask(world, "history", "", "--local")}
    check(listed >= set(differing), f"the history lacks {set(differing) - listed}")
    for path in differing[:4]:
        sizes = {version["size"] for version in ask(world, "history", path, "--local") if not version["deleted"]}
        wanted = {len(files[path]) for files in (*contents.snapshots.values(), contents.files) if path in files}
        check(sizes >= wanted, f"{path} has versions of the sizes {sizes}, and not {wanted}")
    if any(isinstance(data, Lost) for data in (*past.values(), *contents.files.values())):
        return
    delete_snapshots(world, ask(world, "revert", "", "--snapshot", name, "--no-records")["saved"])
    contents.files = dict(past)


@step(2, needs="feed -cluster")
def roll_back_records(world: World) -> None:
    """A reader has seen the record that the rollback takes back."""
    owner, names = world.owner, dict(world.contents.names)
    name = owner.run("snapshot", "create", owner.mnt).out.strip()
    pointer = world.store_record()
    world.mirror.check(owner)
    world.stop_owner()
    owner.run("snapshot", "rollback", owner.store, name, "--atoms", "--discard", *["--claim"] * ("claim" in world.traits))
    world.contents.names = names
    del world.contents.atoms[pointer]
    world.mount_owner()
    delete_snapshots(world, name)
    world.store_record()


@step(3, "file record", {"snapshot": "", "bucket": "-short_retention"})
def undelete(world: World, kind: str, source: str) -> None:
    """Two versions outlast their deletion and a collection. The second revert is undone."""
    owner, name = world.owner, f"{world.new_name(SECRET)}.json"
    temporary: list[str] = []
    path = name if kind == "file" else f"atoms/in/{name}"
    versions = [json.dumps({"name": SECRET * count, "link": None}).encode() for count in (1, 2)]
    for data in versions:
        lib.write(f"{owner.mnt}/{path}.json", data)
        os.rename(f"{owner.mnt}/{path}.json", f"{owner.mnt}/{path}")
        if source == "bucket":
            world.flush()
        else:
            temporary.append(owner.run("snapshot", "create", owner.mnt).out.strip())
    os.unlink(f"{owner.mnt}/{path}".replace("/atoms/in/", "/atoms/by-name/"))
    gc(world, "atoms")

    flags = ["--local"] * (source == "snapshot")
    found = [version for version in ask(world, "history", path, *flags) if not version["deleted"]]
    check_eq([version["size"] for version in reversed(found)], list(map(len, versions)), f"the versions of {path}")

    def revert(data: bytes, *options: str) -> None:
        temporary.append(ask(world, "revert", path, *options)["saved"])
        check_eq(lib.read(f"{owner.mnt}/{path}"), data, f"{path} after a revert")

    revert(versions[1], *flags)
    revert(versions[0], "--at", found[1]["time"], *flags)
    revert(versions[1], "--snapshot", temporary[-1])
    if "no_undo" not in world.traits:  # then the undeletion has taken a snapshot too, which saves no version
        temporary += [one for one in os.listdir(f"{views_of(owner.mnt)}/snap") if one.startswith("before-revert-") and one not in temporary]
    delete_snapshots(world, *temporary)
    if kind == "file":
        world.contents.files[path] = versions[1]
    else:
        world.expect_record(name, versions[1])
