"""Any member operates the cluster: forwarded commands, the leader's view in a follower's status, and adding a bucket."""
import contextlib
import errno
import json
import os
import shutil
import signal
import subprocess

import pytest

from cloud_lib import BLOCK, QUICK, cloud_of, faulty
from cluster_lib import Cluster
from lib import (MIB, PATIENCE, PROTOFS, check, check_eq, check_errno, check_in, errors_text, protofs, publish, put, random_bytes, read,
                 read_text, refused, run, stats, temporary_dir, wait_for, write)
from run_lib import reasons

PREVIOUS = os.environ.get("PROTOFS_PREVIOUS")


def setting(member, name):
    return json.loads(protofs("config", "get", member, name, "--json").out)[name]["value"]


def upload_of(follower):
    return (follower.state() or {}).get("upload") or {}


def serves_a_call(leader):
    """The leader has a thread that reports the progress of each."""
    names = []
    for thread in os.listdir(tasks := f"/proc/{leader.mount.pid}/task"):
        with contextlib.suppress(OSError):
            names.append(read_text(f"{tasks}/{thread}/comm"))
    return any("forwarded" in name for name in names)


@contextlib.contextmanager
def started(*args):
    with subprocess.Popen([PROTOFS, *map(str, args)], stderr=subprocess.PIPE, text=True) as command:
        try:
            yield command
        finally:
            command.kill()


@contextlib.contextmanager
def stalled(count, *options, **more):
    """A cluster whose bucket refuses the newest file, until the server is cleared."""
    with faulty() as (server, store), Cluster(count, QUICK, *options, first_at=store.dir, env=store.env, **more) as cluster:
        protofs("flush", cluster.leader())
        server.fault("status", status=403, code="AccessDenied", method="PUT", times=None)
        write(cluster.leader() / "file", b"x" * 3 * BLOCK, sync=True)
        yield server, store, cluster


@pytest.mark.short
def test_a_follower_has_the_leader_change_settings_and_collect():
    with Cluster(2, "undo=no", patient=True) as cluster:
        leader, follower = cluster.members
        protofs("config", "set", follower, "quota=1G")
        check_eq((setting(follower, "quota"), setting(leader, "quota")), ("1G", "1G"), "the quota, at once")
        write(follower / ".ctl/config", b"quota=2G", flags=os.O_WRONLY)
        check_eq(setting(leader, "quota"), "2G", "the quota, after the control file")

        write(leader / "garbage", random_bytes(4 * MIB), sync=True)
        os.unlink(leader / "garbage")
        check_in("freed by copying", protofs("gc", follower, "--all").out, "the result")
        wait_for(lambda: stats(leader)["bytes_stored"] < 2 * MIB, "the garbage is gone")
        for data in b"first", b"second", b"third":
            publish(follower, put(follower, data))
        check_eq(json.loads(protofs("prune", follower, "--keep-roots=1", "--yes", "--json").out)["dropped"], 2, "the dropped roots")
        check_eq(stats(leader)["roots_first"], 3, "the leader's oldest root")
        check_eq(json.loads(protofs("gc", follower, "--atoms", "--force", "--json").out)["reachable_atoms"], 1, "the leader's result")


def test_errors_and_exit_codes_are_the_leaders():
    def failure(member, *args):
        done = protofs(*(member if arg is ... else arg for arg in args), ok=(1, 2))
        return done.code, done.err.replace(str(member), "MNT")

    with Cluster(2, patient=True) as cluster:
        leader, follower = cluster.members
        for command in (["config", "set", ..., "durability=cloud"], ["config", "set", ..., "writers=any", "durability=local"],
                        ["flush", ...]):
            check_eq(failure(follower, *command), failure(leader, *command), f"the failure of {command}")
        check_errno(errno.EINVAL, "an unknown command", write, follower / ".ctl/gc", b"nonsense")


def test_the_settings_of_a_machine_stay_there():
    with faulty() as (_, store), Cluster(2, QUICK, first_at=store.dir, env=store.env, patient=True) as cluster:
        leader, follower = cluster.members
        refused("config", "set", follower, "bandwidth=1M", code=2, says=["unmount"])
        check_errno(errno.EROFS, "the control file", write, follower / ".ctl/config", b"bandwidth=1M")
        check_eq(setting(leader, "bandwidth"), "", "the leader's bandwidth")


@pytest.mark.root("to become another user")
def test_other_users_are_refused_on_a_follower():
    with Cluster(2, "allow_other", patient=True) as cluster:
        follower = cluster.members[1]
        os.chmod(cluster.base, 0o755)
        program = shutil.copy(PROTOFS, cluster.base)
        for command in ["gc", follower], ["config", "set", follower, "quota=1G"], ["flush", follower]:
            check_in("Permission denied", run([program, *command], ok=1, user=65534, group=65534, extra_groups=[]).err, "the refusal")
        run([program, "config", "set", follower, f"cloud=file://{cluster.base}/bucket"], ok=(1, 2), user=65534, group=65534,
            extra_groups=[])
        check_eq([cloud_of(member) for member in cluster.members], [None, None], "the buckets")


def test_a_flush_covers_the_unsynced_writes_of_a_follower():
    with faulty() as (_, store), Cluster(2, "writers=any", first_at=store.dir, env=store.env, patient=True) as cluster:
        follower = cluster.members[1]
        with open(follower / "file", "wb", 0) as file:
            file.write(b"buffered")
            write(follower / ".ctl/flush", b"1", flags=os.O_WRONLY)
            with store.clone() as other, other.mount() as mnt:
                check_eq(read(mnt / "file"), b"buffered", "the file in the bucket")
        protofs("umount", follower, "--flush")
        follower.mount.daemon.wait()
        follower.mount.ended()


@pytest.mark.short
def test_a_follower_shows_the_backlog_and_waits_for_it():
    with stalled(2, patient=True) as (server, store, cluster):
        leader, follower = cluster.members
        wait_for(lambda: upload_of(follower).get("bytes_behind") and "cloud_error" in reasons(follower), "the follower knows")
        shown = protofs("status", follower).out
        for text in "to upload, on the leader", "degraded", "AccessDenied":
            check_in(text, shown, "its status")

        with started("flush", follower) as flush:
            check_in("the upload is stalled", flush.stderr.readline(), "the warning")
            flush.send_signal(signal.SIGINT)
            flush.wait(PATIENCE)
        wait_for(lambda: not serves_a_call(leader), "the leader ends the interrupted flush")

        with started("flush", follower) as flush:
            wait_for(lambda: serves_a_call(leader), "the leader runs the flush")
            server.clear()
            protofs("flush", follower)  # which ends the backoff
            check_eq(flush.wait(PATIENCE), 0, "the exit code")
        with store.clone() as other, other.mount() as mnt:
            check_eq(read(mnt / "file"), b"x" * 3 * BLOCK, "the file in the bucket")
        wait_for(lambda: "everything is uploaded" in protofs("status", follower).out and "cloud_error" not in reasons(follower),
                 "the follower knows of the upload")


@pytest.mark.parametrize("end", ["killed", "unmounted"])
def test_a_call_ends_with_its_leader(end):
    with stalled(2, patient=True) as (_, _, cluster):
        leader, follower = cluster.members
        with started("flush", follower) as flush:
            wait_for(lambda: serves_a_call(leader), "the leader runs the flush")
            if end == "killed":
                leader.kill9()
            else:
                leader.mount.umount()
            check_eq(flush.wait(PATIENCE), 1, "the exit code")
            check_in("was lost before it replied", flush.stderr.read(), "the message")


def test_a_follower_shows_a_dead_member():
    with Cluster(3, patient=True) as cluster:
        _, follower, dead = cluster.members
        dead.kill9()
        wait_for(lambda: f"a member is unreachable ({dead.address})" in protofs("status", follower).out, "the follower knows")
        protofs("status", follower, "--check", ok=1)
        dead.start()
        wait_for(lambda: "member_unreachable" not in reasons(follower), "the follower knows of its return")


@pytest.mark.parametrize("writers", ["leader", "any"])
def test_one_command_adds_a_bucket(writers):
    with faulty() as (_, store), Cluster(3, QUICK, f"writers={writers}", env=store.env, patient=True) as cluster:
        write(cluster.leader() / "before", b"before", sync=True)
        follower = cluster.followers()[0]
        daemons = [member.mount.pid for member in cluster.members]
        for _ in range(2):
            protofs("config", "set", follower, f"cloud={store.url}", "region=us-east-1")
        check_eq([cloud_of(member)["url"] for member in cluster.members], [store.url] * 3, "the buckets")
        check_eq([member.mount.pid for member in cluster.members], daemons, "the daemons")
        protofs("flush", follower)
        for member in cluster.members:
            check_in("region = us-east-1", read_text(member.store / "cloud.conf"), "its cloud.conf")
            check("attach-bucket" not in errors_text(member), f"{member.name} asks whether the empty bucket is the right one")
        refused("config", "set", follower, f"cloud={store.url}/other", code=2, says=["already has the bucket"])

        joined = cluster.add()
        cluster.wait_in_sync()
        write(cluster.elect(joined) / "after", b"after", sync=True)
        protofs("flush", follower)
        with store.clone() as other, other.mount() as mnt:
            check_eq((read(mnt / "before"), read(mnt / "after")), (b"before", b"after"), "the files in the bucket")


def test_a_bucket_is_added_to_all_members_or_none():
    with faulty() as (server, store), temporary_dir() as top, Cluster(3, env=store.env, patient=True) as cluster:
        _, follower, third = cluster.members
        with store.mount() as mnt:
            write(mnt / "file", b"another filesystem")
            protofs("flush", mnt)
        refused("config", "set", follower, f"cloud={store.url}", says=["holds another filesystem"])
        refused("config", "set", follower, f"cloud={store.url}-new", "quota=1G", code=2, says=["separate command"])
        refused("config", "set", follower, f"cloud=file://{third}/bucket", code=2, says=["inside its mount"])
        server.fault("status", status=403, code="AccessDenied", method="PUT", times=None)
        refused("config", "set", follower, f"cloud={store.url}-new", says=["cannot be used", "AccessDenied"])
        third.kill9()
        refused("config", "set", follower, f"cloud=file://{top}/bucket", says=["does not answer"])
        third.start()
        cluster.wait_in_sync()
        check(not any(os.path.exists(member.store / "cloud.conf") for member in cluster.members), "a member has saved a bucket")

        protofs("config", "set", follower, f"cloud=file://{top}/bucket")
        protofs("flush", follower)
        check(os.listdir(f"{top}/bucket/roots"), "the directory has no manifest")


if PREVIOUS:
    def test_a_leader_of_the_previous_release_refuses_clearly():
        with temporary_dir() as top, Cluster(3, program=PREVIOUS) as cluster:
            new = cluster.followers()[0]
            new.mount.umount()
            new.program = PROTOFS
            new.start()
            cluster.wait_in_sync()
            for command in ["gc", new], ["config", "set", new, "quota=1G"], ["config", "set", new, f"cloud=file://{top}/bucket"]:
                refused(*command, says=["has an older version of protofs"])
            protofs("status", new)
            cluster.elect(new)
            protofs("gc", new)
            for old in cluster.followers():
                run([PREVIOUS, "status", old])
                run([PREVIOUS, "cluster", "status", old])
