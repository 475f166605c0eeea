"""claim=always and upload=no: the same two commands on every machine, online or not."""
import contextlib
import errno
import json
import os
import pty
import signal
import subprocess
import threading

import pytest

from lib import (PATIENCE, PROTOFS, SEED, check, check_eq, check_errno, check_in, children_of, detach, has_ended, is_mounted,
                 protofs, read, read_text, temporary_dir, wait_for, write)
from s3_fault_server import FaultServer
from s3_lib import clean_environment
from wall_clock import WallClock

URL = "s3://bucket/data"


class Machine:
    def __init__(self, base, name, server):
        self.store, self.mnt = f"{base}/{name}", f"{base}/{name}-mnt"
        self.env = clean_environment(**server.environment(), HOME=base, PROTOFS_HOSTNAME=name)
        self.where = [URL, self.mnt, "--store", self.store]
        os.mkdir(self.mnt)

    def run(self, *args, **how):
        return protofs(*args, env=self.env, **how)

    def refuses(self, *args, says, **how):
        check_in(says, self.run(*args, ok=(1, 2), **how).err, f"the refusal of {args[0]}")

    def follow_advice(self, command):
        path = f"{os.path.dirname(PROTOFS)}:{os.environ['PATH']}"
        subprocess.run(command, shell=True, env=self.env | {"PATH": path}, check=True, timeout=PATIENCE)

    def at_terminal(self, *args, ok=0):
        """Returns what the command shows."""
        keyboard, terminal = pty.openpty()
        with subprocess.Popen([PROTOFS, *args], env=self.env, stderr=terminal) as command:
            os.close(terminal)
            shown = b""
            with contextlib.suppress(OSError):  # EIO: the terminal is closed
                while more := os.read(keyboard, 4096):
                    shown += more
        os.close(keyboard)
        check_eq(command.returncode, ok, f"the exit status after {shown}")
        return shown.decode()

    def create(self, *args):
        return self.run("create", *self.where, "--upload-interval=1h", *args)

    def mount(self, *args):
        return self.run("mount", *self.where, *args)

    def umount(self, *args, ok=0):
        return self.run("umount", self.mnt, *args, ok=ok)

    def set(self, *settings):
        self.run("config", "set", self.store, *settings)

    def state(self):
        return json.loads(self.run("owner", URL, "--json").out)["state"]

    def status(self):
        return json.loads(self.run("status", "--json", self.mnt, ok=None).out)

    def save(self, name):
        write(f"{self.mnt}/{name}", name.encode(), sync=True)

    def has(self, *names):
        for name in names:
            check_eq(read(f"{self.mnt}/{name}"), name.encode(), "a file")

    def clean_up(self):
        if is_mounted(self.mnt):
            self.run("umount", self.mnt, ok=None)
        if is_mounted(self.mnt):
            detach(self.mnt)


@pytest.fixture
def site():
    with temporary_dir() as base, FaultServer(seed=SEED) as server, contextlib.ExitStack() as stack:
        server.make_bucket("bucket")
        machines = [Machine(base, name, server) for name in "ab"]
        for machine in machines:
            stack.callback(machine.clean_up)
        yield server, *machines


@contextlib.contextmanager
def offline(server):
    server.fault("status", status=503, code="ServiceUnavailable", times=None)
    try:
        yield
    finally:
        server.clear()


def changes(server):
    return [seen for seen in server.log() if seen.kind not in ("GET", "HEAD", "LIST")]


def test_a_mounted_store_is_refused(site):
    _, a, b = site
    a.create("--claim=always")
    a.refuses("mount", a.store, b.mnt, says="already mounted")


def test_the_advice_of_cluster_create_works(site):
    _, a, _ = site
    a.create("--claim=always")
    a.umount()
    create = "cluster", "create", a.store, "--listen", "127.0.0.1:7420"
    a.refuses(*create, says="-o claim=no")
    a.mount("--take-over", "-o", "claim=no")
    a.umount()
    a.set("upload=no")
    a.refuses(*create, says="upload=no")
    a.set("upload=yes")
    a.run(*create)


@pytest.mark.short
def test_the_same_commands_move_it_there_and_back(site):
    _, a, b = site
    a.create("--claim=always")
    a.save("one")
    a.umount()
    b.mount()
    b.save("two")
    b.umount()
    a.run("mount", a.store, a.mnt)
    a.has("one", "two")
    a.run("config", "set", a.mnt, "claim=no")
    a.umount()
    check_eq(a.state(), "stopped", "the bucket without the property")
    check_in("read replica", b.mount().err, "what a store with the old value says")


def test_the_holder_works_offline(site):
    server, a, b = site
    a.create("--stop-timeout=1h")
    a.set("claim=always")
    with offline(server):
        a.save("one")
        shown = a.at_terminal("umount", a.mnt, ok=7)
        check("keeps its claim" in shown and "100 %" not in shown, f"umount shows {shown}")
        a.mount()
        a.save("two")
    a.umount()
    b.mount()
    b.has("one", "two")


def test_a_waiting_mount_names_commands_that_work(site):
    _, a, b = site
    a.create("-o", "claim=always")
    a.save("one")
    a.run("flush", a.mnt)
    a.set("upload=no")
    a.save("unsent")
    said = b.run("mount", *b.where, "--claim-timeout=2s", ok=4).err
    check_in("host a holds the bucket", said, "the reason")
    check_in("claim_from deposes only this one", said, "the advice")
    follow, take_over = (next(part for part in said.split("`") if part.endswith(flag)) for flag in ("--follow", "--take-over"))
    for command in follow, take_over:
        b.follow_advice(command)
        b.has("one")
        b.umount()
    check_eq(b.state(), "released", "the bucket after a take-over and an unmount")

    a.set("upload=yes")
    wait_for(lambda: a.status()["cloud"]["state"] == "fenced", "the resumed upload fences the store")
    check_eq(b.state(), "released", "the bucket after that")
    status = a.run("status", a.mnt, ok=None).out
    check("take_back" not in status and "mount the filesystem anew" in status, f"the advice in {status}")
    check_in("stays only in this store", a.umount("-q", ok=7).err, "what umount says")
    aside = next(part for part in a.mount("-q").err.split("'") if ".deposed-" in part)
    a.save("two")
    check("take_back" not in b.run("mount", aside, b.mnt).err, "the old store advises take_back")
    b.has("unsent")


def test_a_mount_waits_for_the_release_of_its_own_store(site):
    server, a, _ = site
    a.create("--claim=always")
    a.save("one")
    server.fault("hold", until=(gate := threading.Event()), method="PUT", key="*roots/*")
    a.umount("--wait=0")
    with subprocess.Popen([PROTOFS, "mount", *a.where], env=a.env, stderr=subprocess.PIPE, text=True) as mount:
        said = mount.stderr.readline()
        gate.set()
        check_eq(mount.wait(PATIENCE), 0, f"the exit status after {said}")
    a.save("two")


@pytest.mark.parametrize("option, number", [("--take-over", signal.SIGINT), ("--take-over", signal.SIGKILL),
                                            ("--take-back", signal.SIGKILL), ("-fotake_over", signal.SIGTERM)])
def test_an_interrupted_take_over_deposes_nobody(site, option, number):
    server, a, b = site
    a.create("--claim=no" if option == "--take-back" else "--claim=always")
    a.umount()
    b.mount("--take-over")
    server.fault("status", status=503, code="ServiceUnavailable", times=None)
    with subprocess.Popen([PROTOFS, "mount", a.store, a.mnt, option], env=a.env, stderr=subprocess.PIPE, text=True) as mount:
        try:
            (daemon,) = wait_for(lambda: [pid for pid in (mount.pid, *children_of(mount.pid))
                                          if read_text(f"{a.store}/lock").startswith(f"{pid}\n")], "the daemon has the store")
            mount.send_signal(number)
            wait_for(lambda: has_ended(daemon), "the daemon ends during the outage")
        finally:
            server.clear()
        said = mount.stderr.read()
    check_in("the take-over was interrupted", said, "what the daemon says")
    if option.startswith("--"):
        check_in("interrupt this to cancel", said, "what the command says")
    b.save("one")
    b.run("flush", b.mnt)
    a.mount(option.replace("-fo", "-o"))
    a.has("one")


def test_create_without_a_mountpoint_releases(site):
    _, a, b = site
    a.run("create", URL, "--store", a.store, "--claim=always")
    b.mount("--claim-timeout=0")
    b.save("one")
    b.umount()
    b.mount("--claim=no")
    check_eq(b.status()["cloud"]["state"], "following", "a mount that overrides the property")


def test_settings_that_cannot_work_are_refused(site):
    _, a, b = site
    b.refuses("create", b.store, "--claim=always", says="needs a bucket")
    b.refuses("create", URL, "--claim", "always", says="--claim=always", cwd=b.mnt)
    b.refuses("mount", *b.where, "--claim-timeout=0", says="need claim")
    b.refuses("init", b.store, "--cloud", URL, "--upload=no", "--durability=cloud", says="upload=no")
    a.create("--durability=cloud")
    a.refuses("config", "set", a.mnt, "claim=yes", says="claim=always")
    a.refuses("config", "set", a.mnt, "upload=no", says="durability=cloud")
    a.umount()
    a.refuses("config", "set", a.store, "upload=no", says="durability=cloud")
    a.refuses("mount", *a.where, "--upload=no", says="durability=cloud")
    a.set("durability=local")
    a.set("upload=no")
    a.refuses("config", "set", a.store, "durability=cloud", says="upload=no")


def test_a_pause_sends_nothing(site):
    server, a, b = site
    a.create("--claim=always")
    a.umount()
    a.mount("--claim=no", "--take-over")
    a.umount()
    a.set("upload=no")
    before = len(changes(server))
    check_in("upload=no", a.mount().err, "what mount says")
    a.save("one")
    a.set("upload_interval=1ms")
    a.refuses("flush", a.mnt, says="upload=no")
    a.refuses("umount", "--flush", a.mnt, says="upload=no")
    wait_for(lambda: a.status()["cloud"]["seconds_behind"] > 1, "the backlog ages")
    check_eq([reason["reason"] for reason in a.status()["health"]["reasons"]], ["upload_paused"], "the health")
    check_in("keeps its claim", a.umount("-q", ok=7).err, "what umount says")
    a.refuses("flush", a.store, says="upload=no")
    a.refuses("release", a.store, says="upload=no")
    check_in("upload=no", a.run("fsck", "--cloud", "--repair", a.store, ok=None).err, "what a repair says")
    b.refuses("mount", *b.where, "--upload=no", says="upload=no")
    b.refuses("mount", *b.where, "--take-over", "--upload=no", says="upload=no")
    check_eq(changes(server)[before:], [], "the requests that change the bucket")

    a.mount("--take-over")  # has no effect on an owner
    a.set("upload=yes")
    a.umount()
    b.mount("--upload=yes")
    b.has("one")


def test_a_paused_machine_is_told_how_to_claim(site):
    _, a, b = site
    a.create("--claim=always")
    a.save("one")
    a.umount()
    b.refuses("mount", *b.where, "--upload=no", says="leave that option out")
    b.mount()
    b.set("upload=no")
    check_in("Unless another machine has taken over", b.umount(ok=7).err, "what umount says")
    a.set("upload=no")
    for options in (), ("--take-over",):
        said = a.run("mount", *a.where, *options, ok=1).err
        check_in("--follow", said, "the refusal")
    a.mount("--follow")
    a.has("one")
    a.umount()
    a.follow_advice(said.split("`")[1])
    b.follow_advice(b.run("release", b.store, ok=1).err.split("`")[1])
    b.run("release", b.store)
    a.mount()
    a.save("two")


def test_a_pause_stops_transfers_that_wait_for_bandwidth(site):
    _, a, b = site
    data = os.urandom(1 << 20)
    a.create("--block-size=64K", "--bandwidth=1K", "--claim=always")
    write(f"{a.mnt}/large", data, sync=True)
    wait_for(lambda: a.status()["cloud"]["in_flight"] > 1, "transfers wait")
    a.set("upload=no")
    wait_for(lambda: a.status()["cloud"]["in_flight"] == 0, "they end")
    a.set("upload=yes", "bandwidth=none")
    a.umount()
    b.mount()
    check(read(f"{b.mnt}/large") == data, "the file differs")


def test_an_encrypted_bucket_asks_at_a_terminal(site):
    _, a, b = site
    write(key := f"{a.store}.key", b"correct horse battery staple\n", mode=0o600)
    a.create("--claim=always", "--key-file", key)
    a.save("one")
    a.umount()
    b.refuses("mount", *b.where, says="--key-file")
    keyboard, terminal = pty.openpty()
    with subprocess.Popen([PROTOFS, "mount", *b.where], env=b.env, stdin=terminal, stderr=terminal) as mount:
        os.close(terminal)
        shown = b""
        while b"Passphrase" not in shown:
            shown += os.read(keyboard, 4096)
        os.write(keyboard, read(key))
        check_eq(mount.wait(PATIENCE), 0, "the exit status")
    os.close(keyboard)
    b.has("one")


def test_create_says_how_to_move_files_in(site):
    _, a, _ = site
    a.save("old")
    command = next(part for part in a.create("-q").err.split("`") if part.startswith("protofs umount"))
    a.follow_advice(command)
    check(is_mounted(a.mnt), "nothing is mounted")
    a.has("old")


def test_a_mount_says_soon_that_the_bucket_is_silent(site):
    server, a, _ = site
    a.create("--claim=always")
    a.umount()
    server.fault("hold", until=(gate := threading.Event()), times=None)
    with subprocess.Popen([PROTOFS, "mount", *a.where], env=a.env, stderr=subprocess.PIPE, text=True) as mount:
        said = mount.stderr.readline()
        gate.set()
        check_eq(mount.wait(PATIENCE), 0, "the exit status once the bucket answers")
    check_in("does not answer: still waiting", said, "the first message")


def test_a_mount_at_a_terminal_names_the_download(site):
    server, a, b = site
    data = os.urandom(8 << 20)
    a.create("--claim=always", "--block-size=64K")
    write(f"{a.mnt}/large", data)
    a.umount()
    check("only in the bucket" not in a.at_terminal("mount", *a.where), "the store that has everything warns")
    a.umount()
    check_in("only in the bucket", b.at_terminal("mount", *b.where, "--download-bandwidth=256K"), "what mount says")
    b.set("download_bandwidth=none")
    b.run("cache", "pin", b.mnt)
    with offline(server):
        check(read(f"{b.mnt}/large") == data, "the file differs")


def test_create_warns_of_reserved_names(site):
    _, a, _ = site
    os.mkdir(f"{a.mnt}/atoms")
    write(f"{a.mnt}/atoms/carbon", b"renamed/carbon")
    _, unmount, between, move, end = a.create("-q").err.split("`")
    check_in("reserved name there ('atoms')", between, "the advice")
    check_in("unless that succeeds", end, "the advice")
    a.follow_advice(unmount)
    os.rename(f"{a.mnt}/atoms", f"{a.mnt}/renamed")
    a.follow_advice(move)
    a.has("renamed/carbon")


def test_a_mount_of_another_users_files_names_force_owner(site):
    _, a, _ = site
    said = a.create("-o", f"uid={os.getuid() + 1}").err
    check_eq(os.stat(a.mnt).st_uid, os.getuid() + 1, "the owner")
    check_eq("-o force_owner" in said, not os.access(a.mnt, os.W_OK), f"whether it advises in '{said}'")
    a.umount()
    check("force_owner" not in a.mount().err, "it advises the owner")


def create_with_clock(machine):
    """A suspend shows as a jump of the wall clock, while the monotonic clock stands still."""
    clock = WallClock(f"{machine.store}.clock")
    machine.env |= clock.env
    machine.create("--claim=always")
    machine.save("notes")
    machine.run("flush", machine.mnt)
    return clock


def test_the_first_write_after_a_pause_finds_a_take_over(site):
    _, a, b = site
    clock = create_with_clock(a)
    with open(f"{a.mnt}/notes", "ab", buffering=0) as notes:
        b.mount("--take-over")
        clock.set(15)  # too little for the check of an idle mount
        check_errno(errno.EROFS, "a write", notes.write, b"doomed")
    a.has("notes")


def test_an_idle_owner_notices_a_take_over(site):
    _, a, b = site
    clock = create_with_clock(a)
    b.mount("--take-over")
    clock.set(3600)
    wait_for(lambda: a.status()["health"]["state"] == "failed", "the health shows the take-over")


def test_writes_after_a_pause_go_on_while_the_bucket_is_silent(site):
    server, a, _ = site
    clock = create_with_clock(a)
    answers = threading.Event()
    server.fault("hold", until=answers, times=None)
    try:
        for pause in range(1, 4):
            clock.set(pause * 15)
            for number in range(20):
                a.save(f"offline-{pause}-{number}")
    finally:
        answers.set()
    a.run("flush", a.mnt)
