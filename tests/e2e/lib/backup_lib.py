"""What tests of backups share: taking the root, putting copies of segments into a fresh mount, comparing."""
import json
import os

import protodb_client as pdb
from lib import Pointer, check_eq, protofs, read, run, temporary_dir, wait_for, write


def backup_root(mnt, target):
    """cp calls stat, then open. If the root changes in between, cp fails and copies nothing, so retry."""
    os.makedirs(target, exist_ok=True)
    wait_for(lambda: run(["cp", "-fL", mnt / "roots/current", f"{target}/root"], ok=(0, 1)).code == 0, "cp -L", interval=0)


def segments_in(directory):
    """Those with bytes: one that a client has only opened is nothing yet."""
    return sorted(n for n in os.listdir(directory) if len(n) == 36 and os.path.getsize(f"{directory}/{n}"))


def copy_in(target, mnt, order):
    """Copies a backup into wal/in/, with the .sum files first or last."""
    data = segments_in(f"{target}/wal")
    sums = sorted(n for n in os.listdir(f"{target}/wal") if n.endswith(".sum") and n.removesuffix(".sum") in data)
    for name in {"sums first": sums + data, "sums last": data + sums}[order]:
        run(["cp", f"{target}/wal/{name}", f"{mnt}/wal/in/{name}"])
    # A segment created after the .sum files were copied: no root of the backup needs it, but it is accepted.
    for name in set(data) - {name.removesuffix(".sum") for name in sums}:
        write(f"{mnt}/.ctl/accept", name.encode(), os.O_WRONLY)
    wait_for(lambda: set(data) <= set(segments_in(f"{mnt}/wal")), "the copied segments to appear in wal/")


def check_restored(target, mnt):
    """Byte-identical, and the root is the backed-up one, whole."""
    for name in segments_in(f"{target}/wal"):
        check_eq(read(f"{mnt}/wal/{name}"), read(f"{target}/wal/{name}"), f"the restored segment {name}")
    want = Pointer.of_json(read(f"{target}/root"))
    protofs("root", mnt, "set", str(want))
    check_eq(Pointer.of_json(read(mnt / "roots/current")), want, "roots/current")
    check_eq(Pointer.of_json(read(mnt / "space/space_root")), want, "space_root")
    return pdb.walk(mnt / "space")


def forget_checksums(backup):
    """Makes BACKUP like one of version 0.3.0, in which only the .sum files verify the segments."""
    current = json.loads(read(f"{backup}/roots/current"))
    for member in "lengths", "checksums", "store":
        del current[member]
    write(f"{backup}/roots/current", json.dumps(current).encode())
    os.unlink(f"{backup}/roots/spare")


def exported(source: str) -> dict[str, bytes]:
    """The regular files in the top directory of a backup or a store."""
    with temporary_dir() as out:
        protofs("export", source, "--to", out)
        return {entry.name: read(entry.path) for entry in os.scandir(out) if entry.is_file()}
