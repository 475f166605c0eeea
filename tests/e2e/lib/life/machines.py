"""The processes and directories of a machine, and of a cluster."""
import contextlib
import glob
import json
import os
import shlex
import shutil
import signal
import subprocess
from collections.abc import Iterator
from enum import Enum
from typing import Any

from cluster_lib import free_port
from lib import (PATIENCE, PROTOFS, Result, check, check_eq, check_output, detach, die_with_parent, has_ended, is_mounted, mounted_below,
                 pause, preloading, protofs, read, read_text, wait_for, write)
from s3_lib import clean_environment

from .buckets import Bucket
from .contents import views_of

FAILED, LOST_DATA, HELD, BACKLOG = 1, 3, 4, 7  # exit statuses
Role = Enum("Role", "BLANK OWNER RELEASED DEPOSED CLONE")


def proc_text(pid: int | str, name: str) -> str:
    """Empty once the process is gone."""
    try:
        return str(read_text(f"/proc/{pid}/{name}"))
    except (FileNotFoundError, ProcessLookupError):
        return ""


class Site:
    """The directory of one life, and the transcript of its commands."""

    def __init__(self, base: str, bucket: Bucket[Any]) -> None:
        self.base, self.bucket, self.url = base, bucket, bucket.url
        self.transcript: list[str] = []
        self.machines: list[Machine] = []

    def record(self, who: str, *command: str) -> None:
        line = f"{who}$ {shlex.join(command)}".replace(str(PROTOFS), "protofs")
        if self.transcript[-1:] != [line]:
            self.transcript.append(line)

    def note(self, text: str) -> None:
        self.transcript += [f"#   {line}" for line in text.splitlines()]

    def secret_file(self, name: str, text: str) -> str:
        write(f"{self.base}/{name}", text.encode(), mode=0o600)
        return f"{self.base}/{name}"

    @contextlib.contextmanager
    def frozen(self) -> Iterator[None]:
        """No daemon sees the block half done."""
        with contextlib.ExitStack() as stack:
            for machine in self.machines:
                if machine.is_running():
                    stack.callback(machine.daemon.send_signal, signal.SIGCONT)
                    pause(machine.daemon.pid)
            yield

    def swap_bucket(self, version: Any, what: str) -> Any:
        self.note(f"the bucket is now {what}")
        with self.frozen():
            return self.bucket.swap(version)

    def copy_bucket(self, prefix: str = "") -> Any:
        self.note(f"the bucket's {prefix}* is copied")
        with self.frozen():
            return self.bucket.copy(self.bucket.keys(prefix))

    @contextlib.contextmanager
    def other_bucket(self, version: Any, what: str) -> Iterator[None]:
        original = self.swap_bucket(version, what)
        yield
        self.swap_bucket(original, "back")

    @contextlib.contextmanager
    def no_commit(self, may_prune: bool = False) -> Iterator[None]:
        """Before a running owner can know that the bucket is not its own, it may send data objects, and delete expired manifests."""
        def commits() -> set[str]:
            return {*self.bucket.keys("roots/"), *self.bucket.keys("keys/")}
        before = commits()
        yield
        check_eq(commits() - before if may_prune else commits() ^ before, set(), "objects that were added or deleted without an owner")


class Machine:
    """One that mounts BY_URL leaves the place of its store to the program."""
    daemon: subprocess.Popen[bytes]

    def __init__(self, site: Site, name: str, by_url: bool = False) -> None:
        self.site, self.name, self.by_url, self.host = site, name, by_url, f"host-{name}"
        self.home = f"{site.base}/{name}"
        self.mnt, self.log, self.pause_request = (f"{self.home}.{end}" for end in ("mnt", "log", "pause"))
        self.env = clean_environment(HOME=self.home, XDG_STATE_HOME=self.home, PROTOFS_HOSTNAME=self.host, **site.bucket.env)
        self.flags: list[str] = []  # of every claim
        self.excused = {"disk_filling", "member_unreachable", "member_behind", "no_quorum"}  # a busy machine causes these
        self.role = Role.BLANK
        self.can_follow = True  # until the bucket loses the history that the store has seen
        self.only_here: dict[str, bytes] = {}  # synced files that no other store may have
        self.said_while_waiting = ""  # by mounts that found the bucket held, since it was last the owner
        self.is_started = False
        os.mkdir(self.home)
        os.mkdir(self.mnt)
        write(self.log, b"")
        site.machines.append(self)

    # ---- Its disk ----

    def stores(self) -> list[str]:
        return sorted(os.path.dirname(path) for depth in ("*", "*/*") for path in glob.glob(f"{self.home}/{depth}/superblock"))

    @property
    def store(self) -> str:
        """The name of a store that was set aside is longer."""
        return min(self.stores(), key=len) if self.by_url else f"{self.home}/store"

    def lose_disk(self) -> None:
        self.crash()
        for path in glob.glob(f"{self.home}/*"):
            self.site.record(self.name, "rm", "-r", path)
            shutil.rmtree(path)
        self.role, self.flags, self.only_here, self.can_follow = Role.BLANK, [], {}, True

    # ---- Its processes ----

    def run(self, *args: str, ok: int | tuple[int, ...] = 0) -> Result:
        self.site.record(self.name, str(PROTOFS), *args)
        done: Result = protofs(*args, ok=None, env=self.env, stdin=subprocess.DEVNULL, timeout=PATIENCE)
        self.site.note((done.out if args[0] in ("fsck", "scrub") else "") + done.err)
        check(done.code in (ok if isinstance(ok, tuple) else (ok,)), f"{args[0]} exits with {done.code}, not {ok}: {done.err}")
        return done

    @contextlib.contextmanager
    def in_background(self, *args: str) -> Iterator[subprocess.Popen[bytes]]:
        """The block must let the command end."""
        self.site.record(self.name, str(PROTOFS), *args, "&")
        process = subprocess.Popen([str(PROTOFS), *args], env=self.env, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        try:
            yield process
            process.wait(PATIENCE)
        finally:
            process.kill()

    def spawn(self, *args: str) -> None:
        self.site.record(self.name, str(PROTOFS), *args)
        env = self.env | preloading("pause_commit") | {"PAUSE_COMMIT": self.pause_request}
        with open(self.log, "wb") as log:
            self.daemon = subprocess.Popen([str(PROTOFS), *args, "--spin=0"], env=env, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                                           preexec_fn=die_with_parent)
        self.is_started = True

    def is_running(self) -> bool:
        return self.is_started and self.daemon.poll() is None

    def serves(self) -> bool:
        """The kernel caches no statvfs, so a dead mount fails it."""
        with contextlib.suppress(OSError):
            return bool(os.stat(f"{self.views}/.ctl") and os.statvfs(f"{self.views}/.ctl"))
        return False

    def comes_up(self) -> bool:
        wait_for(lambda: not self.is_running() or self.serves(), f"{self.name} mounts or refuses")
        return self.is_running()

    def wait_mounted(self) -> None:
        check(self.comes_up(), f"{self.name} refuses to mount: {self.said()}")

    def wait_refused(self, *codes: int) -> None:
        check(not self.comes_up(), f"{self.name} mounts, but should refuse")
        check(self.said(), f"{self.name} refuses without a message")
        self.wait_exit(*codes)

    def wait_exit(self, *codes: int) -> None:
        code, self.is_started = self.daemon.wait(PATIENCE), False
        self.site.note(self.said())
        check_output(self.said(), self.name)
        check(code in codes, f"the daemon of {self.name} exits with {code}, not {codes}: {self.said()}")

    def kill(self, number: signal.Signals) -> None:
        self.site.record(self.name, "kill", f"-{number.name[3:]}", "DAEMON")
        self.daemon.send_signal(number)

    def stop(self, how: str = "signal") -> None:
        if how == "umount":
            self.wait_exit(self.run("umount", self.mnt, ok=(0, BACKLOG)).code)
        else:
            self.kill(signal.SIGTERM)
            self.wait_exit(0, BACKLOG)
        explained = any(words in self.said() for words in ("not in its bucket", "stays only in this store", "keeps its claim"))
        check(self.daemon.returncode == 0 or explained, f"{self.name} exits with {BACKLOG}, but names no backlog: {self.said()}")

    def interrupt(self, *codes: int) -> None:
        """A stop that does not wait for the bucket: the second signal ends that wait."""
        def has_stopped() -> bool:
            self.kill(signal.SIGTERM)
            return not self.is_running()
        wait_for(has_stopped, f"{self.name} gives up")
        self.wait_exit(*codes)

    def crash(self) -> None:
        if self.is_running():
            self.kill(signal.SIGKILL)
        for _ in mounted_below(self.mnt):
            detach(self.mnt)
        if self.is_started:
            self.wait_exit(-signal.SIGKILL, 0, FAILED, HELD)

    # ---- Pauses ----

    def pause(self) -> None:
        self.kill(signal.SIGSTOP)
        pause(self.daemon.pid)

    def pause_at_next_manifest(self) -> None:
        self.site.note(f"{self.name} gets SIGSTOP just before its next manifest")
        write(self.pause_request, b"")

    def children(self) -> list[int]:
        """A mount creates and claims in a child."""
        return [int(pid) for pid in os.listdir("/proc") if pid.isdigit() and f"\nPPid:\t{self.daemon.pid}\n" in proc_text(pid, "status")]

    def is_paused(self) -> bool:
        return not os.path.exists(self.pause_request) and any(
            "(stopped)" in proc_text(pid, "status") for pid in (self.daemon.pid, *self.children()))

    def wait_paused(self) -> None:
        wait_for(self.is_paused, f"{self.name} stops before a manifest")

    def kill_all(self, number: signal.Signals) -> list[int]:
        children = self.children() if self.is_running() else []
        self.kill(number)
        for pid in children:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)
        return children

    def resume(self) -> None:
        self.kill_all(signal.SIGCONT)

    def power_off(self) -> None:
        for pid in self.kill_all(signal.SIGKILL) if self.is_started else ():
            wait_for(lambda: has_ended(pid), f"a child of {self.name} has closed its files")
        self.crash()
        with contextlib.suppress(FileNotFoundError):
            os.unlink(self.pause_request)

    # ---- What it reports ----

    def said(self) -> str:
        return str(read(self.log).decode(errors="replace"))

    def is_mounted(self) -> bool:
        return bool(is_mounted(self.mnt))

    def status(self) -> Any:
        return json.loads(read_text(f"{self.views}/.ctl/stats.json"))

    @property
    def views(self) -> str:
        return views_of(self.mnt)

    def complaints(self) -> set[str]:
        kept = {"set_aside"} if any(".deposed-" in store or ".replaced-" in store for store in self.stores()) else set()
        return {reason["reason"] for reason in self.status()["health"]["reasons"]} - self.excused - kept

    def reports_failure(self) -> bool:
        """A request that is merely slow also shows in the health."""
        return bool(self.complaints()) and not self.status()["cloud"]["in_flight"]


class Pair:
    """A cluster of two. An election needs both, so a busy machine cannot change the leader."""

    def __init__(self, site: Site) -> None:
        self.members = [Machine(site, "member1"), Machine(site, "member2")]
        self.addresses = dict(zip(self.members, sorted(f"127.0.0.1:{free_port()}" for _ in self.members)))
        self.leader, self.other = self.members
        self.flags = ["--peers", ",".join(self.addresses.values()), "--secret-file", site.secret_file("secret", os.urandom(32).hex()),
                      "--cloud", site.url, "--election-timeout=1s", "--stop-timeout=0"]

    def spawn(self, member: Machine, *flags: str) -> None:
        member.spawn("cluster", "start", member.store, member.mnt, "--address", self.addresses[member], *self.flags, *flags)

    def mount(self, *flags: str) -> Machine:
        """Starts the members that are down, and returns the leader."""
        for member in self.members:
            if not member.is_running():
                self.spawn(member, *flags)
        for member in self.members:
            member.wait_mounted()
        if wait_for(lambda: next(filter(self._leads, self.members), None), "a leader, and its follower in sync") is self.other:
            self.leader, self.other = self.other, self.leader
        return self.leader

    def _leads(self, member: Machine) -> bool:
        view = member.status()["cluster"]
        in_sync = [one for one in view["members"] if one["node"] == view["node"] or one["votes"] and one["level"]]
        return bool(view["role"] == "writer") and len(in_sync) == len(self.members) and all(
            one.status()["cluster"]["list"] == view["list"] and not one.complaints() & {"no_leader", "role_change", "behind"}
            for one in self.members)
