"""What tests of backups share: taking the root, restoring copies of segments, comparing."""
import contextlib
import glob
import json
import os

import protodb_client as pdb
from lib import Pointer, Store, check_eq, protofs, read, run, temporary_dir, wait_for, write


def backup_root(mnt, target):
    """cp calls stat, then open. If the root changes in between, cp fails and copies nothing, so retry."""
    os.makedirs(target, exist_ok=True)
    wait_for(lambda: run(["cp", "-fL", mnt / "roots/current", f"{target}/root"], ok=(0, 1)).code == 0, "cp -L", interval=0)


def segments_in(directory):
    """Those with bytes: one that a client has only opened is nothing yet."""
    return sorted(n for n in os.listdir(directory) if len(n) == 36 and os.path.getsize(f"{directory}/{n}"))


@contextlib.contextmanager
def restored_copy(target):
    """A store of the segments in TARGET/wal. One that was begun after the .sum files were copied has none, and no root needs it."""
    unverified = any(not os.path.exists(f"{target}/wal/{name}.sum") for name in segments_in(f"{target}/wal"))
    with Store(init=False) as store:
        protofs("restore", f"{target}/wal", store, *["--allow-data-loss"] * unverified)
        yield store


def check_restored(target, mnt):
    """Byte-identical up to the newest point file, if there is one, and the root is the backed-up one, whole."""
    points = sorted(glob.glob(f"{target}/wal/.point-*"))
    point = json.loads(read(points[-1]).splitlines()[0]) if points else {"segments": [], "lengths": []}
    lengths = dict(zip(point["segments"], point["lengths"]))
    for name in segments_in(f"{target}/wal"):
        check_eq(read(f"{mnt}/.protofs/wal/{name}"), read(f"{target}/wal/{name}")[:lengths.get(name)], f"the restored segment {name}")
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
