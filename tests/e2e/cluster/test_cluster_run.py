"""protofs run: a command runs on the leader only, stops before a handover, and changes nothing in a later leadership."""
import contextlib
import errno
import fcntl
import itertools
import os
import re
import signal
import struct
import subprocess
import time
import uuid

import pytest

from cluster_lib import FAST_ELECTIONS, Cluster, free_port
from lib import (PROTOFS, Store, check, check_eq, check_errno, check_in, detach, errors_text, let_time_pass, pause, protofs, read,
                 read_text, refused, run, shell, temporary_dir, wait_for, write)
from run_lib import Supervisor, http_status, is_alive, reasons, signal_all

# Appends to MNT/events when it starts and stops. Of its two children, one leaves the session, as PostgreSQL's do.
SERVER = """
note() { echo "$1" | dd of="$0/events" oflag=append conv=notrunc,fsync status=none; }
trap 'note stop; exit' TERM
trap 'echo reloaded' HUP
sleep 1000 &
setsid sh -c 'echo detached; exec sleep 1000' &
note start
echo started
while :; do wait; done
"""
PATIENT = "--stop-timeout", "30s"


def serving(mnt, *options, **more):
    return Supervisor(*PATIENT, *options, mnt, "--", "sh", "-c", SERVER, mnt, **more)


def events(mnt):
    with contextlib.suppress(FileNotFoundError):
        return read_text(f"{mnt}/events").split()
    return []


def wait_started(supervisor, mnt, before, count=1):
    """Until the server has started for the COUNT-th time, after the events BEFORE. Returns the supervisor's descendants."""
    supervisor.wait_says("started\n", count)
    supervisor.wait_says("detached\n", count)
    check_eq(events(mnt), [*before, "start"], "the events")
    return supervisor.family()[1:]


def wait_ended(pids):
    wait_for(lambda: not any(map(is_alive, pids)), "all processes of the command end")


def check_fenced(mnt):
    check_errno(errno.EROFS, "a change while an old process exists", write, mnt / "new", b"")
    check_in("is still running", errors_text(mnt), ".ctl/errors")
    check_in("old_program", reasons(mnt), "the health")


@pytest.mark.short
def test_it_follows_a_mount_that_comes_and_goes():
    with Store("--layout", "files") as store:
        mnt = store.mount()
        os.rmdir(mnt)
        with serving(mnt) as supervisor:
            supervisor.wait_says("it is not mounted")
            os.mkdir(mnt)
            with mnt:
                wait_started(supervisor, mnt, [])
                supervisor.process.send_signal(signal.SIGHUP)
                supervisor.wait_says("reloaded")
                mnt.terminate()
                mnt.start()
                pids = wait_started(supervisor, mnt, ["start", "stop"], 2)
                mnt.kill9(clean=False)
                wait_ended(pids)
                supervisor.wait_says("its daemon is gone")
                mnt.clean()
                mnt.start()
                pids = wait_started(supervisor, mnt, ["start", "stop", "start"], 3)
                supervisor.terminate()
                check_eq((events(mnt)[-1], list(filter(is_alive, pids))), ("stop", []), "the last event, and processes that are left")
            check_eq(os.listdir(mnt), [], "what was written below the mount")


def test_what_the_exit_of_the_command_means():
    with Store() as store, store.mount() as mnt:
        check_eq(protofs("run", mnt, "--", "printf", "%s\n", "--help").out, "--help\n", "the output of a command that finishes")
        refused("run", mnt, "--", "/nonexistent", says=["cannot start '/nonexistent'"])
        done = protofs("run", mnt, "--", "sh", "-c", '[ -e "$0" ] || { touch "$0"; exit 3; }', mnt / "tried")
        check_in("has failed with status 3", done.err, "the log")
        deaf = 'trap "echo got INT" INT; echo up; while :; do sleep 1000 & wait; done'
        with Supervisor("--stop-signal=int", "--stop-timeout=200ms", mnt, "--", "sh", "-c", deaf) as supervisor:
            supervisor.wait_says("up\n")
            supervisor.terminate()
            check_in("has not stopped within --stop-timeout", supervisor.output(), "the log")
        refused("run", mnt / "no/such", "--", "true", says=["No such file"])
        for wrong in [mnt], [mnt, "true"], [mnt, "--"], ["--", "true"], [mnt, "more", "--", "true"]:
            refused("run", *wrong, code=2)
        for option in "--stop-signal=NONE", "--stop-timeout=31s", "--user=no such user":
            refused("run", option, mnt, "--", "true", code=2, says=[option.split("=")[0]])


@pytest.mark.short
def test_it_says_why_a_path_is_no_mountpoint():
    with Store() as store, store.mount() as mnt:
        os.mkdir(mnt / "sub")
        for path, cause in (f"{store.base}/none", "no such directory"), (store, "it is a store"), (mnt / "sub", "inside a mount"):
            with serving(path) as supervisor:
                supervisor.wait_says(cause)


@pytest.mark.short
def test_a_copy_of_the_mount_starts_nothing():
    with Store() as store, store.mount() as mnt, temporary_dir() as copy:
        run(["cp", "-r", mnt / ".ctl", copy])
        check_eq(read_text(f"{copy}/.ctl/run"), "run\n", "the copied order")
        with contextlib.suppress(OSError):  # as cp -a does, where the filesystem has extended attributes
            os.setxattr(copy, "user.protofs.store", os.getxattr(mnt, "user.protofs.store"))
        with serving(copy) as supervisor:
            supervisor.wait_says("it is not mounted")


@pytest.mark.short
def test_no_process_outlives_a_killed_supervisor_or_keeper():
    with Store() as store, store.mount() as mnt, serving(mnt) as first:
        pids = wait_started(first, mnt, [])
        with serving(mnt) as second:
            second.wait_says("has the same --name")
            protofs("run", "--name=other", mnt, "--", "true")
            first.process.kill()
            pids, old = wait_started(second, mnt, ["start"]), pids
            wait_ended(old)
            os.kill(pids[0], signal.SIGKILL)
            wait_ended(pids)


def test_a_survivor_of_supervisor_keeper_and_daemon_fences_the_next_daemon():
    with Store() as store, store.mount() as mnt, serving(mnt) as supervisor:
        pids = wait_started(supervisor, mnt, [])[1:]
        survivor, = [pid for pid in pids[1:] if os.getsid(pid) == pid]
        try:
            supervisor.kill_with_keeper()
            wait_ended(set(pids) - {survivor})
            mnt.kill9()
            mnt.start()
            supervisor.start()
            supervisor.wait_says("an earlier command is still running")
            check_fenced(mnt)
        finally:
            os.kill(survivor, signal.SIGKILL)
        wait_started(supervisor, mnt, ["start"], 2)
        write(mnt / "new", b"")


@pytest.mark.root("for namespaces")
def test_from_a_container_that_shares_only_the_directory_of_the_mount():
    # It is process 1, and has no network, no capability and no store.
    container = ["unshare", "--pid", "--net", "--ipc", "--fork", "--kill-child", "--mount-proc", "--propagation=slave", "sh", "-c",
                 'umount -alt fuse.protofs; mount -t tmpfs none "$0" && exec setpriv --bounding-set=-all "$@"']
    with Store() as store:
        shell(f"mount --bind {store.base} {store.base} && mount --make-shared {store.base}")
        mnt = store.mount(wrapper=["unshare", "--pid", "--fork", "--kill-child"])
        with serving(mnt, wrapper=[*container, store]) as supervisor:
            supervisor.wait_says("it is not mounted")
            with mnt:
                pids = wait_started(supervisor, mnt, [])
                for pid in pids:  # as `docker pause` does
                    pause(pid)
                mnt.kill9(clean=False)
                detach(mnt.path)
                mnt.start()
                check_fenced(mnt)
                signal_all(pids, signal.SIGCONT)
                wait_started(supervisor, mnt, ["start"], 2)
                mnt.terminate()
                supervisor.wait_says("the daemon is handing over or unmounting")
                check("cannot see a lock" not in supervisor.output(), "the daemon does not see the lock")


@pytest.mark.root("for a bind mount")
def test_it_says_if_the_next_daemon_could_not_see_its_lock():
    with Store() as store, store.mount() as mnt, temporary_dir() as elsewhere:
        os.mkdir(f"{elsewhere}/data")
        run(["mount", "--bind", mnt, f"{elsewhere}/data"])
        check_in("cannot see a lock", protofs("run", f"{elsewhere}/data", "--", "true").err, "the log")


class HttpCluster(Cluster):
    def add(self, *args):
        port = free_port()
        self.options = (*(one for one in self.options if not one.startswith("http=")), f"http=127.0.0.1:{port}")
        super().add(*args).port = port


@contextlib.contextmanager
def supervised_cluster(*options):
    """Yields a cluster whose members have a .supervisor and a .port for HTTP."""
    with HttpCluster(3, *options) as cluster, contextlib.ExitStack() as stack:
        for member in cluster.members:
            member.supervisor = stack.enter_context(serving(member))
        yield cluster


def answer(member, path):
    return http_status("127.0.0.1", member.port, path)


def wait_only_leader(cluster, leader):
    wait_for(lambda: all((answer(member, "/leader"), answer(member, "/readyz")) == (200 if member is leader else 503, 200)
                         for member in cluster.members), f"all are ready, and only {leader.name} leads")


def test_a_handover_waits_for_a_clean_stop():
    with supervised_cluster("election_timeout=1m") as cluster:
        old, new = cluster.leader(), cluster.followers()[0]
        pids = wait_started(old.supervisor, old, [])
        wait_only_leader(cluster, old)
        pause(pids[1])  # the server is slow to stop
        with subprocess.Popen([PROTOFS, "cluster", "promote", new], stdout=subprocess.DEVNULL) as promote:
            old.supervisor.wait_says("stopping")
            check_eq((answer(old, "/leader"), answer(old, "/readyz")), (503, 503), "/leader and /readyz during the handover")
            check_eq(old.role(), "writer", "the role of the old leader")
            os.kill(pids[1], signal.SIGCONT)
        check_eq(promote.returncode, 0, "the exit code of promote")
        wait_started(new.supervisor, new, ["start", "stop"])
        check_eq(list(filter(is_alive, pids)), [], "processes of the old server")
        wait_only_leader(cluster, new)


def test_a_deposed_member_changes_nothing_until_its_command_has_ended():
    with supervised_cluster() as cluster:
        old, others = cluster.leader(), cluster.followers()
        pids = wait_started(old.supervisor, old, [])
        pause(old.supervisor.process.pid)
        pause(pids[0])  # or the keeper would end the command with its lease
        pause(old.mount.pid)
        new = wait_for(lambda: next((member for member in others if answer(member, "/leader") == 200), None), "a failover")
        wait_started(new.supervisor, new, ["start"])
        os.kill(old.mount.pid, signal.SIGCONT)
        wait_for(lambda: old.role() == "follower", "the old leader follows")

        def hands_over():
            check_errno(errno.EROFS, "a change while the old server exists", write, old / "new", b"")
            check(answer(old, "/leader") != 200, "/leader answers 200")
            return "hands over to member" in errors_text(old) and old.role() == "follower"
        wait_for(lambda: protofs("cluster", "promote", old, ok=None).code == 0 or hands_over(), "the old leader is promoted")
        wait_for(hands_over, "the fenced leader hands over", interval=0.1)
        check(all(map(is_alive, pids)), "the old server has ended by itself")
        old.supervisor.process.send_signal(signal.SIGCONT)
        killed = "killing 'sh': this member is no longer the leader"
        wait_for(lambda: "waiting for" in old.supervisor.output().partition(killed)[2], "the kill")
        wait_ended(pids)
        cluster.elect(old)
        old.supervisor.wait_says("started\n", 2)
        wait_only_leader(cluster, old)


def test_the_command_of_a_leader_that_is_cut_off_ends_before_the_next_starts():
    beats = 'trap "" TERM; until ! echo "$0" >>"$1"; do sleep 0.05; done'
    with Cluster(3, network=True) as cluster, temporary_dir() as top, contextlib.ExitStack() as stack:
        log = f"{top}/beats"
        write(log, b"")
        for member in cluster.members:
            member.supervisor = stack.enter_context(Supervisor(*PATIENT, member, "--", "sh", "-c", beats, member.name, log))

        def running():
            return [member for member in cluster.members if read_text(log).splitlines()[-1:] == [member.name]]
        old, = wait_for(running, "the command starts")
        cluster.network.isolated = {old}
        write(log, b"")
        wait_for(lambda: old.role() == "follower" and running() not in ([], [old]), "a failover")
        later = itertools.dropwhile(old.name.__eq__, read_text(log).splitlines())
        check(old.name not in later, "both commands have run at once")
        cluster.network.isolated = set()


def wait_renewed(leader):
    """Until a renewal of the lease has begun and ended. Each one extends a lock on the parent of the mountpoint; see run_lease.h."""
    directory, probe = os.open(os.path.dirname(leader), os.O_RDONLY), struct.pack("hhqqi4x", fcntl.F_WRLCK, os.SEEK_SET, 1 << 62, 0, 0)
    try:
        seen = set()
        wait_for(lambda: seen.add(fcntl.fcntl(directory, fcntl.F_OFD_GETLK, probe)) or len(seen) > 2, "two renewals of the lease")
    finally:
        os.close(directory)


def stall_saving_the_state(leader, seconds):
    """The removal of a segment saves the election state, which ends by opening the spare file."""
    state, segment = f"{leader.store}/cluster/state", leader / f"space/{uuid.uuid4()}"
    write(segment, b"data", sync=True)
    before, spare = read(state), f"{leader.store}/cluster/spare"
    os.mkfifo(f"{spare}.fifo")
    os.replace(f"{spare}.fifo", spare)
    with subprocess.Popen(["rm", segment]):
        try:
            wait_for(lambda: read(state) != before, "the leader saves its state")
            let_time_pass(seconds, "the length of the stall")
        finally:
            with open(spare, "r+b", buffering=0):
                os.unlink(spare)


def test_the_command_of_a_frozen_daemon_ends():
    # The shell cannot exit while it closes its file, so the keeper never becomes the parent of its child.
    server = 'setsid sleep 1000 & exec 3>"$0/open"; echo "child $!."; wait'
    with Cluster(2, "election_timeout=3s", etcd=False) as cluster:
        leader = cluster.leader()
        with Supervisor(leader, "--", "sh", "-c", server, leader) as supervisor:
            supervisor.wait_says("child")
            wait_renewed(leader)  # a lease that was last renewed during the join would expire in the stall
            stall_saving_the_state(leader, 4)  # longer than the lease
            check("killing" not in supervisor.output() and "lease" not in supervisor.output(), supervisor.output())
            pause(leader.mount.pid)
            try:
                supervisor.wait_says("its lease has expired")
                children = re.findall(r"child (\d+)\.", supervisor.output())
                wait_ended(children)
            finally:
                os.kill(leader.mount.pid, signal.SIGCONT)
            supervisor.wait_says("child", len(children) + 1)


@pytest.mark.root("for a bind mount")
def test_the_lease_reaches_a_command_through_a_bind_mount():
    def outlives_a_lease(supervisor):
        pid = re.findall(r"pid (\d+)\.", supervisor.output())[-1]
        let_time_pass(4, "longer than the lease")
        return is_alive(pid)

    with Cluster(2, "election_timeout=3s", etcd=False) as cluster, temporary_dir() as box:
        leader, idle = cluster.leader(), ("--", "sh", "-c", 'echo "pid $$."; exec sleep 1000')
        with Supervisor(leader, *idle) as first:
            first.wait_says("pid")
            run(["mount", "--bind", leader, box])
            try:
                with Supervisor("--name=second", box, *idle) as second:
                    second.wait_says("pid")
                    wait_for(lambda: outlives_a_lease(second), "the renewal of the lease")
                    pause(leader.mount.pid)
                    try:
                        second.wait_says("its lease has expired")
                        wait_ended(re.findall(r"pid (\d+)\.", second.output()))
                    finally:
                        os.kill(leader.mount.pid, signal.SIGCONT)
            finally:
                detach(box)


def test_a_promise_outlasts_a_restart_with_a_shorter_timeout():
    def may_start(member):
        with contextlib.suppress(OSError):  # its role may be changing
            return read_text(member / ".ctl/run") == "run\n"
        return False

    with Cluster(2, "election_timeout=15s", etcd=False) as cluster:
        for member in cluster.members:
            member.kill9()
        killed = time.monotonic()
        for member in cluster.members:
            member.mount = member.store.mount(FAST_ELECTIONS).start()
        wait_for(lambda: any(map(may_start, cluster.members)), "a command may start", interval=0.2)
        check(time.monotonic() - killed >= 15, "a command may start before the old promises have ended")
        wait_for(lambda: all(read_text(member.store / "cluster/timeout") == "1500\n" for member in cluster.members), "the new timeout")


def test_a_failing_command_gives_each_member_one_turn():
    with Cluster(2, "election_timeout=1m") as cluster, contextlib.ExitStack() as stack:
        old, new = cluster.leader(), cluster.followers()[0]
        for member in old, new:
            member.supervisor = stack.enter_context(Supervisor("--name=my db", member, "--", "false"))
        wait_for(lambda: "run_failing" in reasons(old), "the health of the first leader", interval=0.1)
        wait_for(lambda: "run_failing" in reasons(new), "the other member has had its turn", interval=0.1)
        check_in("times in a row", errors_text(old), "the reason for the handover")
        new.supervisor.wait_says("has failed", 4)
        check("hands over" not in errors_text(new), "the leadership has returned at once")


def test_leadership_moves_to_a_supervisor_unless_that_is_paused():
    with Cluster(3, "election_timeout=1m") as cluster:
        first, (bare, supervised) = cluster.leader(), cluster.followers()
        protofs("config", "set", first, "run_handover=Off")
        cluster.elect(bare)
        with serving(supervised) as supervisor:
            wait_for(lambda: "run_missing" in reasons(bare), "the health of the leader", interval=0.1)
            let_time_pass(1, "the leader must not hand over")
            check_eq(bare.role(), "writer", "the role while handovers are paused")
            protofs("config", "set", bare, "run_handover=", ok=(0, 1))  # on a slow disk, the handover interrupts its sync
            wait_started(supervisor, supervised, [])
            check_in("has a supervisor on member", errors_text(bare), "the reason for the handover")
            check("run_missing" not in reasons(bare) + reasons(supervised), "the reason remains")

            def warns():  # once the member has reported to the new leader
                cluster.elect(supervised)
                let_time_pass(2, "members report their supervisors periodically")
                return "run_handover=no" in protofs("cluster", "promote", bare).err
            wait_for(warns, "promote warns of the missing supervisor")
            wait_for(lambda: bare.mount.output().count("hands over to member") > 1, "the log has each handover")
