"""The processes and directories of a machine, and of a cluster."""
import contextlib
import glob
import os
import shlex
import shutil
import signal
import subprocess

from cluster_lib import free_port
from lib import (KEEP_BACKLOG, PATIENCE, PROTOFS, check, check_output, detach, die_with_parent, mounted_below, pause, preloading,
                 protofs, read, read_text, stats, wait_for, write)
from s3_lib import clean_environment


def until(condition, what):
    return wait_for(condition, what, interval=0.01)


def proc_text(pid, name):
    """Empty once the process is gone."""
    try:
        return read_text(f"/proc/{pid}/{name}")
    except (FileNotFoundError, ProcessLookupError):
        return ""


class Site:
    """The directory of one sequence, and the transcript of its commands."""

    def __init__(self, base, bucket):
        self.base, self.bucket, self.url = base, bucket, bucket.url
        self.transcript = []
        self.is_recording = True  # until the cleanup
        self.machines = []

    def record(self, who, *command):
        line = f"{who}$ {shlex.join(command)}".replace(PROTOFS, "protofs").replace(self.base, "$D")
        if self.is_recording and self.transcript[-1:] != [line]:
            self.transcript.append(line)

    def secret_file(self, name, text):
        write(f"{self.base}/{name}", text.encode(), mode=0o600)
        return f"{self.base}/{name}"


class Machine:
    def __init__(self, site, name, by_url=False):
        self.site, self.name = site, name
        self.home = f"{site.base}/{name}"
        self.mnt, self.log, self.pause_request = (f"{self.home}.{end}" for end in ("mnt", "log", "pause"))
        self.target = site.url if by_url else f"{self.home}/store"
        self.env = clean_environment(HOME=self.home, XDG_STATE_HOME=self.home, **KEEP_BACKLOG, **site.bucket.env)
        self.flags = []  # of every mount
        self.excused = {"disk_filling", "member_unreachable", "member_behind", "no_quorum"}  # a busy machine causes these
        self.daemon = None
        os.mkdir(self.home)
        os.mkdir(self.mnt)
        site.machines.append(self)

    @property
    def leader(self):
        return self

    def run(self, *args, ok=0):
        self.site.record(self.name, PROTOFS, *args)
        return protofs(*args, ok=ok, env=self.env, stdin=subprocess.DEVNULL, timeout=PATIENCE)

    def spawn(self, *args):
        self.site.record(self.name, PROTOFS, *args)
        env = self.env | preloading("pause_commit") | {"PAUSE_COMMIT": self.pause_request}
        with open(self.log, "wb") as log:
            self.daemon = subprocess.Popen([PROTOFS, *args, "--spin=0"], env=env, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                           preexec_fn=die_with_parent)

    def start(self, *flags):
        self.spawn("mount", "-f", self.target, self.mnt, *self.flags, *flags)

    def comes_up(self):
        until(lambda: self.daemon.poll() is not None or os.path.exists(f"{self.mnt}/.ctl"), f"{self.name} mounts or refuses")
        return self.daemon.poll() is None

    def wait_mounted(self):
        check(self.comes_up(), f"{self.name} refuses to mount")

    def mount(self, *flags):
        self.start(*flags)
        self.wait_mounted()

    def kill(self, number):
        self.site.record(self.name, "kill", f"-{number.name[3:]}", "DAEMON")
        self.daemon.send_signal(number)

    def stop(self, number=signal.SIGKILL):
        if not self.daemon:
            return
        if self.daemon.poll() is None:
            self.kill(number)
        code, self.daemon = self.daemon.wait(PATIENCE), None
        for _ in mounted_below(self.mnt):
            detach(self.mnt)
        check_output(self.said(), self.name)
        check(code >= 0 or code == -signal.SIGKILL, f"the daemon of {self.name} died of signal {-code}")

    def pause(self):
        self.kill(signal.SIGSTOP)
        pause(self.daemon.pid)

    def pause_at_next_manifest(self):
        self.site.transcript.append(f"#   {self.name} gets SIGSTOP just before its next manifest")
        write(self.pause_request, b"")

    def children(self):
        """A mount creates and claims in a child."""
        return [int(pid) for pid in os.listdir("/proc") if pid.isdigit() and f"\nPPid:\t{self.daemon.pid}\n" in proc_text(pid, "status")]

    def paused(self):
        if os.path.exists(self.pause_request):
            return []
        return [pid for pid in (self.daemon.pid, *self.children()) if "(stopped)" in proc_text(pid, "status")]

    def wait_paused(self):
        until(self.paused, f"{self.name} stops before a manifest")

    def kill_all(self, number):
        children = self.children()
        self.kill(number)
        for pid in children:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)
        return children

    def resume(self):
        self.kill_all(signal.SIGCONT)

    def power_off(self):
        for pid in self.kill_all(signal.SIGKILL):
            until(lambda: not glob.glob(f"/proc/{pid}/task/*/fd/*"), f"a child of {self.name} has closed its files")
        self.stop()
        with contextlib.suppress(FileNotFoundError):
            os.unlink(self.pause_request)

    def lose_disk(self):
        self.stop()
        self.site.record(self.name, "rm", "-r", self.home)
        shutil.rmtree(self.home)
        os.mkdir(self.home)
        self.flags = []

    def said(self):
        return read(self.log).decode(errors="replace")

    def stores(self):
        return sorted(os.path.dirname(path) for depth in ("*", "*/*") for path in glob.glob(f"{self.home}/{depth}/superblock"))

    def status(self):
        return stats(self.mnt)

    def complaints(self):
        return {reason["reason"] for reason in self.status()["health"]["reasons"]}

    def reports_failure(self):
        """A request that is merely slow also shows in the health."""
        return not self.is_healthy() and not self.status()["cloud"]["in_flight"]

    def is_healthy(self):
        return self.complaints() <= self.excused


class Pair:
    """A cluster of two. An election needs both, so a busy machine cannot change the leader."""

    def __init__(self, site):
        self.members = [Machine(site, "member1"), Machine(site, "member2")]
        self.addresses = dict(zip(self.members, sorted(f"127.0.0.1:{free_port()}" for _ in self.members)))
        self.leader, self.other = self.members
        self.flags = ["--peers", ",".join(self.addresses.values()), "--secret-file", site.secret_file("secret", os.urandom(32).hex()),
                      "--cloud", site.url, "--election-timeout=1s"]

    def start(self, members, *flags):
        for member in members:
            member.spawn("cluster", "start", member.target, member.mnt, "--address", self.addresses[member], *self.flags, *flags)
        for member in members:
            member.wait_mounted()

    def mount(self, *flags):
        self.start(self.members, *flags)
        self.wait_in_sync()

    def stop(self, number=signal.SIGKILL):
        self.leader.stop(number)
        self.other.stop()  # as the last leader, it would wait for a majority

    def wait_in_sync(self):
        def leads(member):
            view = member.status()["cluster"]
            in_sync = [one for one in view["members"] if one["node"] == view["node"] or one["votes"] and one["level"]]
            return view["role"] == "writer" and len(in_sync) == len(self.members) and all(
                one.status()["cluster"]["list"] == view["list"] and not one.complaints() & {"no_leader", "role_change", "behind"}
                for one in self.members)
        if wait_for(lambda: next(filter(leads, self.members), None), "a leader, and its follower in sync", interval=0.05) is self.other:
            self.leader, self.other = self.other, self.leader
