"""Offline commands by the store's role: all can be read, and a change is made or refused with its remedy."""
import json
import shutil

import pytest

from file_bucket import cloned, clouded
from lib import LONG, Store, check_eq, check_in, protofs, refused, sample, stats, wait_for, write

READS = ("status STORE", "ls STORE", "cat STORE POINTER", "root log STORE", "snapshot list STORE", "config get STORE", "scrub STORE",
         "gc STORE --dry-run --claim", "prune STORE --keep-roots 1", "fsck STORE", "backup STORE backup", "export STORE --to out")
CHANGES = ("put STORE atom", "root set STORE POINTER", "prune STORE --keep-roots 1 --yes", "snapshot create STORE second",
           "snapshot rollback STORE first", "snapshot delete STORE first", "gc STORE", "config set STORE quota=1G")
# The exit code and the message of a change, without --claim and with it.
WORKS = None
ROLES = {
    "local": (WORKS, (2, "no bucket")),
    "owner": (WORKS, WORKS),
    "released": ((1, "add --claim"), WORKS),
    "clone of a released bucket": ((1, "add --claim"), WORKS),
    "clone of a held bucket": ((1, "use the owner"), (4, "holds the bucket")),
    "member": ((1, "name the mountpoint"), (2, "elects the writer")),
}


@pytest.mark.parametrize("role, claim", [(role, claim) for role in ROLES for claim in sample([False, True], 2 if LONG else 1, role)])
def test_offline_commands(role, claim):
    def words(command):
        return command.replace("STORE", path).replace("POINTER", pointer).split()

    with Store() if role == "local" else clouded() as store:
        path = store.dir
        write(f"{store.base}/atom", b"an atom")
        with store.mount("stop_timeout=1m") as mnt:
            write(mnt / "file", b"data")
            pointer = protofs("put", mnt, f"{store.base}/atom", "--claim").out.strip()
            protofs("root", "set", mnt, pointer)
            protofs("snapshot", "create", mnt, "first")
        if "released" in role:
            protofs("release", store)
        if "clone" in role:
            path = f"{store.base}/clone"
            protofs("clone", store.cloud.url, path)
        if role == "member":
            protofs("cluster", "create", store)

        for command in () if claim else READS:
            protofs(*words(command), cwd=store.base)
        refusal = ROLES[role][claim]
        for command in CHANGES:
            line = words(command) + ["--claim"] * claim
            if refusal:
                refused(*line, cwd=store.base, code=refusal[0], says=[refusal[1]])
                continue
            protofs(*line, cwd=store.base)
            if claim:
                check_eq(json.loads(protofs("owner", path, "--json").out)["state"], "released", f"the bucket after {command}")
        if claim and not refusal:
            protofs("fsck", path, "--repair", "--claim")
            check_in("released", protofs("owner", path).out, "the bucket after fsck")
            with cloned(store) as other:
                check_in("second", protofs("snapshot", "list", other).out, "the snapshots on the next machine")
                check_in("1G", protofs("config", "get", other, "quota").out, "the quota there")


def test_a_deposed_owner_takes_no_change():
    """At first only the bucket tells. After a mount, the journal does too."""
    def check_refusals():
        for command in ("put", store, __file__), ("snapshot", "create", store), ("gc", store):
            refused(*command, says=["no longer owns", "--take-back"])

    with clouded() as store:
        with store.mount("stop_timeout=1m") as mnt:
            write(mnt / "file", b"data")
        protofs("clone", store.cloud.url, f"{store.base}/successor", "--take-over")
        check_refusals()
        with store.mount() as mnt:
            wait_for(lambda: stats(mnt)["read_only"], "the fence")
        shutil.rmtree(store.cloud.url.removeprefix("file://"))
        check_refusals()
        check_in("state      READ-ONLY", protofs("status", store).out, "the status")
