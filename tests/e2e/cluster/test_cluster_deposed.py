"""A leader without its majority makes changes wait, and sets aside what a failover drops."""
import glob
import json
import os
import shutil
import subprocess

import pytest

from cluster_lib import Cluster, wait_same
from lib import (MIB, PATIENCE, check, check_eq, check_in, errors_text, is_being_served, let_time_pass, protofs, random_bytes, read,
                 read_text, run, wait_blocked, wait_for, write)

RECORDS = ".protofs/atoms/by-name"
RECORD = f"{RECORDS}/ada.json"


def set_aside_cause(where):
    reasons = json.loads(protofs("status", where, "--json", ok=None).out)["health"]["reasons"]
    return next((each["cause"] for each in reasons if each["reason"] == "set_aside"), None)


def wait_compared(cluster, member):
    """Returns the directories that the former leader MEMBER has set aside."""
    cluster.wait_in_sync()
    wait_for(lambda: not os.path.exists(member.store / "set-aside.pending"), "the former leader has compared its state")
    return glob.glob(member.store / "set-aside/*")


def successor_of(cluster, old):
    return wait_for(lambda: next((member for member in cluster.alive() if member is not old and member.role() == "writer"), None),
                    "another leader")


def test_changes_wait_for_the_majority():
    def blocked_writer(name):
        """The leader accepts changes until it misses its followers."""
        def is_blocked():
            writer = subprocess.Popen(["mkdir", leader / f"d/{name}{len(os.listdir(leader / 'd'))}"], stderr=subprocess.PIPE, text=True)
            wait_for(lambda: writer.poll() is not None or is_being_served(leader.mount, writer.pid), "the mkdir")
            let_time_pass(0.5, "a change that is admitted ends meanwhile")
            if writer.poll() is None:
                return writer
            with writer:
                check_eq(writer.returncode, 0, "the result of a change that did not wait")
            return None
        cluster.network.isolated = {leader}
        return wait_for(is_blocked, "a change waits")

    with Cluster(1, network=True) as cluster:
        leader = cluster.leader()
        for _ in range(2):
            cluster.add_follower()
        os.mkdir(leader / "d")
        with blocked_writer("killed") as writer:
            writer.kill()
        check_eq(leader.role(), "writer", "the role when a killed caller has left")
        with blocked_writer("resumed") as writer:
            cluster.network.isolated = set()
            check_eq(writer.wait(PATIENCE), 0, "the result once the majority is back")
        with blocked_writer("failed") as writer:
            check_in("Read-only file system", writer.communicate(timeout=PATIENCE)[1], "the result on a deposed leader")
        cluster.network.isolated = set()


@pytest.mark.parametrize("absence", ["none", "checkpointed", "long"])
def test_what_a_failover_drops_is_set_aside(absence):
    large = random_bytes(MIB + 5)
    is_local = absence != "none"  # otherwise a sync waits for the majority
    with Cluster(3, *["durability=local"] * is_local, network=True, patient=True) as cluster:
        old = cluster.leader()
        for name in "edited", "removed", "renamed", "only-read", "superseded":
            write(old / name, b"old")
        run(["sync", old])
        if is_local:
            protofs("gc", old)  # the unchanged files are then in a run, which the next leader removes
        wait_same(cluster.members)

        cluster.network.isolated = {old}
        os.mkdir(old / "dir")
        write(old / "dir/large", large)
        os.truncate(old / "dir/large", 3 * MIB)
        write(old / "edited", b"new")
        os.symlink("edited", old / "link")
        os.rename(old / "renamed", old / "moved")
        os.unlink(old / "removed")
        read(old / "only-read")
        # Unless it is local, the close of the first record waits for the majority. A shell ignores its result.
        shell = subprocess.Popen(["sh", "-c", """printf '{"name": "ada"}' >"$0" """, old / RECORD])
        if is_local:
            shell.wait(PATIENCE)
        else:
            wait_blocked(old.mount, shell.pid)
        if absence == "checkpointed":
            protofs("gc", old)
        if is_local:
            run(["sync", old])
            old.kill9()
        new = successor_of(cluster, old)
        write(new / "superseded", b"later", sync=True)
        if absence == "long":
            protofs("gc", "--all", new)  # it removes the log that shows where the leaders part
        cluster.network.isolated = set()
        if is_local:
            old.start()

        check_eq(shell.wait(PATIENCE), 0, "the shell's exit code")
        cause = wait_for(lambda: set_aside_cause(old), "the health names the dropped changes")
        [aside] = wait_compared(cluster, old)
        check_in(os.path.dirname(aside), cause, "the cause")
        check_in(aside, errors_text(old), "the errors")
        check_in(aside, old.mount.output(), "the log")
        changes = set(read_text(f"{aside}/changes").splitlines())
        if absence != "checkpointed":  # a checkpoint drops the earlier versions, so the list is less exact
            check_eq(changes, {"+ dir/", "+ dir/large", "M edited", "+ link", "- renamed", "R moved", "- removed", f"+ {RECORD}"},
                     "the dropped changes")
        check(not os.path.exists(new / "dir"), "the failover has dropped nothing")
        run(["cp", "-r", f"{aside}/files/.", new])
        run(["cp", "-r", f"{aside}/records/.", new / RECORDS])
        check_eq([read(new / name) for name in ("dir/large", "link", RECORD)],
                 [large.ljust(3 * MIB, b"\0"), b"new", b'{"name": "ada"}'], "what came back")

        old.mount.umount()
        old.store.fsck()
        check_eq(set_aside_cause(old.store), cause, "the cause while it is unmounted")
        old.start()
        check_eq((set_aside_cause(old), wait_compared(cluster, old)), (cause, [aside]), "what a restart leaves")
        shutil.rmtree(aside)
        check_eq(set_aside_cause(old), None, "the cause once the directory is deleted")


def test_a_change_of_leader_that_drops_nothing_reports_nothing():
    with Cluster() as cluster:
        first = cluster.leader()
        write(first / "file", b"unsynced")
        second = cluster.elect(cluster.followers()[0])
        write(second / "file", b"synced")
        run(["sync", second])
        check_eq(wait_compared(cluster, first), [], "what a promotion has set aside")

        second.kill9()
        third = successor_of(cluster, second)
        write(third / "file", b"later", sync=True)
        protofs("gc", "--all", third)
        second.start()
        check_eq(wait_compared(cluster, second), [], "what a failover has set aside")
        check_eq([set_aside_cause(member) for member in cluster.members], [None] * 3, "the causes")
