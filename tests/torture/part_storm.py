#!/usr/bin/python3
"""
Clients use a mount while its S3 server injects every fault it has, the daemon is killed and restarted, clones are
read, and parts are evicted. After the faults end, the bucket must equal the segments byte for byte, without
redundant objects.
"""

import contextlib
import os
import random
import shutil
import signal
import subprocess
import threading
import time

import part

import bare_restore
import lib
import s3_servers
from cloud_lib import (BLOCK, CloneOf, S3Store, check_chain, cloud_of, flush, flush_and_stop, set_root, source_of, state_is,
                       upload_text, wal)
from lib import (PATIENCE, Failure, MountFailed, check, check_eq, check_in, is_read_only, let_time_pass, protofs, put, read,
                 wait_for)
from s3_fault_server import FaultServer
from workloads.atoms import (AtomWriter, Publisher, Reader, SmallWriter, World, Writer, check_everything, check_stream,
                             check_sums, current_root)
from workloads.s3_faults import S3Faults

# A child that closes files of the mount before exec waits for the daemon, which may wait for the S3 server in this process.
# vfork would suspend that server.
subprocess._USE_VFORK = False

CLIENTS = (Writer, Writer, Publisher, SmallWriter, AtomWriter, Reader, Reader)
TRANSFERS = 8
IDLE_S = 1.5


class Storm:
    """One round: a store, its server, its clients."""

    def __init__(self, report, seed, server, store, s3_faults):
        self.report, self.rng, self.server, self.store, self.s3_faults = report, random.Random(seed), server, store, s3_faults
        self.world = World(seed)
        self.lives = []  # the start time of each daemon
        self.mount = None

    def options(self, disk_max):
        rng = self.rng
        found = [f"upload_interval={rng.choice((10, 50, 200))}ms", f"segment_size={rng.choice((1, 4, 64))}M",
                 f"transfers={rng.choice((1, 3, TRANSFERS))}"]
        if disk_max:
            found.append("disk_max=24M")
            self.world.may_fill = True
        return found

    # ---- Those who must not be disturbed

    def inject_faults(self, seconds, kills, clones):
        """Runs S3 faults, kills and clones for SECONDS."""
        world, rng = self.world, self.rng
        self.mount.start()
        self.lives.append(time.monotonic())
        world.cloud_bad = True
        world.is_up(self.mount)
        world.start(*CLIENTS)
        cloner = threading.Thread(target=self.clone_now_and_then, args=(random.Random(rng.random()),), daemon=True)
        if clones:
            cloner.start()
        end = time.monotonic() + seconds
        while time.monotonic() < end and not world.stop.is_set():
            back = self.s3_faults.redraw()
            world.stop.wait(rng.choice((0.1, 0.3, 1.0)))
            if back:
                back()
            if rng.random() < kills:
                self.kill_and_restart()
        self.s3_faults.heal()
        if not world.finish(3 if self.report.short else 60):
            self.kill_and_restart()  # so that clients blocked on S3 need not wait out the backoff
            world.must_finish()
        if clones:
            cloner.join(PATIENCE)
            if cloner.is_alive():
                world.problem("the thread that makes clones hangs")
        world.cloud_bad = False

    def kill_and_restart(self):
        world = self.world
        world.goes_down()
        self.mount.kill9()
        self.report.injected("kill -9 of the daemon")
        self.mount.start()
        self.lives.append(time.monotonic())
        world.is_up(self.mount)

    # ---- Clones while it rages

    def clone_now_and_then(self, rng):
        world = self.world
        while not world.stop.wait(rng.uniform(0.1, 1.5)):
            try:
                self.clone_once(rng)
            except Exception as error:
                world.problem(f"a clone in the storm: {error!r}")

    def clone_once(self, rng):
        with CloneOf(self.store) as other:
            if not self.make_clone(other, ["--full"] if rng.random() < 0.2 else []):
                return
            mount = other.mount("cache_max=2M")
            try:
                mount.start()
            except MountFailed as failed:
                check(failed.output.strip(), "a clone that does not mount says nothing")
                return
            try:
                self.read_clone(mount, rng)
            finally:
                if rng.random() < 0.5:
                    mount.umount()
                else:
                    mount.kill9()

    def make_clone(self, other, flags):
        """Returns whether the clone was created."""
        command = [lib.PROTOFS, "clone", self.store.url, other.dir, *flags]
        with subprocess.Popen(command, env=self.store.env, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE,
                              text=True) as process:
            while process.poll() is None:
                if self.world.stop.wait(0.05):
                    process.kill()
            said = process.stderr.read()
        lib.check_output(said, "protofs clone")
        if self.world.stop.is_set():
            return False
        if process.returncode == 7:  # the original's daemon was killed with a backlog
            check("the bucket lacks the latest changes" in said, f"clone ends with 7 and says {said!r}")
            return True
        if process.returncode != 0:
            check(process.returncode == 1 and said.strip(), f"clone ends with {process.returncode} and says {said!r}")
            self.report.tried("clones that an S3 fault stopped, with a reason")
        return process.returncode == 0

    def read_clone(self, mount, rng):
        """Each read must return the right bytes, or an error with a cause."""
        root = current_root(mount)
        check(root is None or root in self.world.roots, f"the clone's root {root} was never published")
        streams = list(self.world.streams.values())
        for stream in rng.sample(streams, min(4, len(streams))):
            if self.world.stop.is_set():
                return
            try:
                size = check_stream(mount, stream, exact=False)
                self.report.tried("MiB read through clones in the storm", size >> 20)
            except OSError:
                check(lib.errors_text(mount).strip(), "a read failed, and .ctl/errors is empty")
        self.report.tried("clones read in the storm")

    # ---- When it is over

    def drain(self):
        """Restarts the daemon, which resets its backoff, and uploads everything."""
        self.world.goes_down()
        if self.rng.random() < 0.5:
            self.mount.kill9()
        else:
            self.mount.umount()
        self.mount.start()
        self.lives.append(time.monotonic())
        flush(self.mount)
        wait_for(state_is(self.mount, "idle"), "an idle uploader")
        wait_for(lambda: cloud_of(self.mount)["live_bytes"] is not None, "the mount's listing of the bucket")

    def judge(self):
        world, mount = self.world, self.mount
        if world.problems:
            return
        self.drain()
        size = check_everything(mount, world)
        self.report.tried("MiB of segments read back and compared", size >> 20)
        for stream in self.rng.sample(list(world.streams.values()), min(4, len(world.streams))):
            if stream.acked:
                check_sums(mount, stream)
        self.check_idle()
        self.check_bucket()
        self.check_clone()
        flush_and_stop(mount)
        protofs("fsck", self.store, "--cloud", "--deep", env=self.store.env)

    def requests_at_rest(self):
        """Counts the requests during IDLE_S, at the mount and at the server."""
        before = sum(cloud_of(self.mount)["requests"].values())
        mark = self.server.mark() if isinstance(self.server, FaultServer) else 0
        let_time_pass(IDLE_S, "an idle mount must stay silent")
        return (sum(cloud_of(self.mount)["requests"].values()) - before,
                self.server.count(since=mark) if isinstance(self.server, FaultServer) else 0)

    def check_idle(self):
        """An idle store sends no request. With disk_max a part may still be evicted, which checks the remote first."""
        def evicted():
            return lib.stats(self.mount)["parts_evicted"]
        while True:
            before, requests = evicted(), self.requests_at_rest()
            if requests == (0, 0):
                return
            check(self.world.may_fill, f"requests of an idle mount, and those that its server sees: {requests}")
            wait_for(lambda: evicted() > before, f"a part to leave, as an idle mount has made requests: {requests}")

    def check_bucket(self):
        """Compares the bucket, read by a client that shares no code with protofs, with what the mount shows."""
        segments, source = wal(self.mount), source_of(self.server, self.store.bucket)
        remote = bare_restore.Place(source)
        for uuid, data in segments.items():
            pieces = []
            if data:
                remote.copy(uuid, pieces.append)
            check_eq(b"".join(pieces), data, f"segment {uuid} in the bucket")
        for uuid, length in remote.known_lengths().items():
            check(remote.length(uuid) >= length, f"{uuid}: a manifest counts {length} bytes, {remote.length(uuid)} are there")
        self.report.tried("manifests whose chain was followed", check_chain(source))
        self.report.tried("bytes in buckets compared with segments", sum(map(len, segments.values())))
        if isinstance(self.server, FaultServer):
            check_eq(self.server.complaints, [], "what a good client does not do")
            check_no_waste(self.server, sum(map(len, segments.values())), [*self.lives, *self.s3_faults.outages], self.report)

    def check_clone(self):
        with self.store.clone() as other, other.mount() as there:
            check_eq(current_root(there), current_root(self.mount), "the root of the clone")
            check_everything(there, self.world)
            ours, theirs = wal(self.mount), wal(there)
            # The remote still has the segments that compaction removed locally.
            check_eq({uuid: theirs.get(uuid) for uuid in ours}, ours, "the segments of the clone")
        self.report.tried("clones compared byte for byte")


def check_no_waste(server, size, breaks, report):
    """Checks that nothing is sent needlessly. Each object is stored once. A repeated PUT follows a fault or one of BREAKS, the
    deaths of daemon or server. A byte is uploaded at most twice: in a delta and in a block."""
    sent, asked = {}, {}
    for seen in server.log("PUT"):
        sent.setdefault(seen.key, []).append(seen)
    # A HEAD shows whether an existing object is ours. If the HEAD fails, the PUT may be repeated.
    for seen in server.log("HEAD"):
        if seen.fault:
            asked.setdefault(seen.key, []).append(seen.time)
    again = wasted = stored = 0
    for key, attempts in sent.items():
        good = [seen for seen in attempts if seen.status == 200 and seen.fault != "status"]
        check(len(good) <= 1 or key.endswith("/owner") or any(seen.fault for seen in good), f"{key} was stored {len(good)} times")
        stored += sum(seen.received for seen in good[:1]) if "/wal/" in key else 0
        for before, seen in zip(attempts, attempts[1:]):
            again += 1
            wasted += seen.received
            broken = any(before.time <= when <= seen.time for when in [*breaks, *asked.get(key, [])])
            told = before.status in (200, 412) and not before.fault
            # A session puts its first manifest twice, to probe whether the remote supports conditional puts.
            probe = "/roots/" in key and seen.status != 200
            check(not told or broken or probe or key.endswith("/owner"),
                  f"{key} was sent again though nothing had failed: {[(s.status, s.fault, round(s.time, 2)) for s in attempts]}")
    check(stored <= 2 * size + (1 << 20), f"{stored} bytes were stored for {size} of segments")
    report.tried("PUTs judged", sum(map(len, sent.values())))
    report.tried("PUTs repeated, each for a reason", again)
    report.tried("KiB that repetitions sent", wasted >> 10)


def storm_round(report, seed, seconds, server, disk_max=False):
    """Runs one round on a new store. A failure is reported with the command that reproduces it."""
    rng = random.Random(f"round {seed}")
    with S3Store(server) as store:
        s3_faults = (S3Faults(server, random.Random(f"weather {seed}"), refusals=not report.short)
                     if isinstance(server, FaultServer) else Outages(server, random.Random(f"weather {seed}"), report))
        storm = Storm(report, seed, server, store, s3_faults)
        storm.mount = lib.Mount(store, *storm.options(disk_max), env=store.env)
        try:
            storm.inject_faults(seconds, kills=rng.choice((0.1, 0.3)), clones=True)
            storm.judge()
        except (Failure, OSError, subprocess.SubprocessError) as error:
            storm.world.problem(f"{error!r}"[:4000])
        if storm.world.problems:
            kept = keep(store) if os.environ.get("KEEP") else ""
            report.fail(f"storm, --seed {report.seed}, round {seed}: " + "\n".join(storm.world.problems) +
                        f"\n{storm.mount.tail()}{kept}")
        storm.mount.abandon()
        for what, count in s3_faults.fired.items():
            report.injected(what, count)
        report.injected("S3 completely unreachable", len(s3_faults.outages))
        for what, count in storm.world.counts.items():
            report.tried(f"steps of clients: {what}", count)
        report.tried("rounds of storm")


def keep(store):
    where = f"{store.base}-kept"
    shutil.copytree(store.base, where, ignore=shutil.ignore_patterns("mnt*"), symlinks=True)
    return f"\nkept: {where}"


# ---- Real servers --------------------------------------------------------------------------------

class Outages:
    """The faults of a real server: it is paused and resumed, or killed and restarted."""

    def __init__(self, server, rng, report):
        self.server, self.rng, self.report = server, rng, report
        self.fired, self.outages = {}, []

    def redraw(self):
        kind = self.rng.randrange(5)
        if kind <= 1:
            name = ("rgw", "osd")[kind]
            process = self.server.processes[name]
            process.send_signal(signal.SIGSTOP)
            self.report.injected(f"SIGSTOP of Ceph's {name}, then SIGCONT")
            return lambda: process.send_signal(signal.SIGCONT)
        if kind == 2:
            self.report.injected("Ceph's gateway stopped, then started")
            self.server.stop_gateway()
            return self.server.start_gateway
        if kind == 3:
            self.report.injected("kill -9 of Ceph's gateway, then started")
            self.server.processes["rgw"].kill()
            self.server.processes.pop("rgw").wait()
            return self.server.start_gateway
        return None

    def heal(self):
        pass


# ---- Two owners ----------------------------------------------------------------------------------

def two_owners(report, seed, copied):
    """A copied directory or a clone takes over while the original runs: one continues, the other is fenced and says by whom."""
    rng = random.Random(f"owners {seed}")
    with FaultServer(seed=rng.getrandbits(30)) as server, S3Store(server) as store, store.mount() as mnt:
        set_root(mnt, put(mnt, b"before"))
        flush(mnt)
        with (copy_of(mnt) if copied else store.clone()) as other, contextlib.ExitStack() as stack:
            s3_faults = S3Faults(server, rng)
            if copied:
                check_read_only_copy(other)
                mnt.start()
            # A take-over needs its bucket, so it can outlast only faults that end.
            with s3_faults.transient(3) if copied else contextlib.nullcontext():
                there = stack.enter_context(other.mount("take_over", "upload_interval=50ms"))
            back = None if copied else s3_faults.redraw()
            deadline = time.monotonic() + rng.choice((0.2, 1.0))
            while time.monotonic() < deadline:
                for one in (mnt, there):
                    with contextlib.suppress(Failure, OSError):
                        set_root(one, put(one, rng.randbytes(rng.choice((10, BLOCK, 3 * BLOCK)))))
            if back:
                back()
            s3_faults.heal()
            judge_owners(store, mnt, there)
        check_eq(server.complaints, [], "what a good client does not do")
        for what, count in s3_faults.fired.items():
            report.injected(what, count)
    report.tried("takeovers of a copied store" if copied else "takeovers by a clone")


@contextlib.contextmanager
def copy_of(mnt):
    """The store of MNT, copied as a user would."""
    mnt.umount()
    other = CloneOf(mnt.store)
    with other:
        lib.run(["cp", "-a", mnt.store.dir, other.dir])
        yield other


def check_read_only_copy(other):
    with other.mount() as mount:
        check(is_read_only(mount), "a copied store is writable")
        check_in("take", lib.stats(mount)["read_only_reason"].replace("_", "-"), "why a copied store is read-only")


def judge_owners(store, mnt, there):
    """Both keep publishing roots; once the faults have ended, exactly one may."""
    def fenced():
        for one in (mnt, there):
            with contextlib.suppress(Failure, OSError):
                set_root(one, put(one, b"more"))
        return any(state_is(one, "fenced")() for one in (mnt, there))

    wait_for(fenced, f"one of two owners to be fenced: {upload_text(mnt)}\n{upload_text(there)}", interval=0.3)
    let_time_pass(0.5, "the other owner must stay unfenced")
    states = [cloud_of(one)["state"] for one in (mnt, there)]
    check_eq(states.count("fenced"), 1, f"owners that were fenced ({states}): {upload_text(mnt)}\n{upload_text(there)}")
    winner, loser = (mnt, there) if states[1] == "fenced" else (there, mnt)
    check(is_read_only(loser), "the fenced store is writable")
    reason = lib.stats(loser)["read_only_reason"] + upload_text(loser)
    # The reason names the remote's owner, or an object that it wrote first. If the remote is ahead, it advises a new clone.
    check(any(words in reason for words in (os.uname().nodename, "has different contents", "Clone ")),
          f"the words of the one who was fenced: {reason}")
    last = put(winner, b"the winner's last word")
    set_root(winner, last)
    flush(winner)
    with store.clone() as third, third.mount() as reader:
        check_eq(read(f"{reader}/atoms/{last}"), b"the winner's last word", "the root up there")
        check_eq(wal(reader), wal(winner), "segments up there")


# ---- The simulation of two writers, longer -------------------------------------------------------

def more_seeds(report, first):
    """Runs tests/unit/cloud/upload/test_uploader_two with additional seeds."""
    program = part.build_dir() / "tests/unit/cloud/upload/test_uploader_two"
    count = 40
    done = subprocess.run([program], env={**os.environ, "SIM_SEED": str(first), "SIM_SEEDS": str(count)},
                          capture_output=True, text=True, check=False)
    report.tried("simulated pairs of owners", 5 * count)
    if done.returncode != 0:
        report.fail(f"SIM_SEED={first} SIM_SEEDS={count} {program}:\n{done.stdout[-3000:]}{done.stderr[-1000:]}")


# ---- The part ------------------------------------------------------------------------------------

def guarded(report, what, function, *args):
    try:
        function(report, *args)
    except (Failure, OSError) as error:
        report.fail(f"{what}, --seed {report.seed} {args}: {error!r}"[:4000])


def fault_server_round(report, seed, seconds, disk_max):
    with FaultServer(seed=report.random.getrandbits(30)) as server:
        storm_round(report, seed, seconds, server, disk_max)


def main(report):
    lib.PROTOFS = str(part.protofs())
    lib.rng.seed(report.seed)
    lib.guard(lib.TIMEOUT if report.short else report.seconds_left() + 600)
    base = report.seed * 1000
    guarded(report, "storm", fault_server_round, base, 5, False)
    guarded(report, "storm", fault_server_round, base + 1, 5, True)
    guarded(report, "two owners", two_owners, base, True)
    guarded(report, "two owners", two_owners, base + 1, False)
    number = 2
    while report.seconds_left() > 60:
        guarded(report, "storm", fault_server_round, base + number, report.random.choice((3, 10, 25)),
                report.random.random() < 0.5)
        guarded(report, "two owners", two_owners, base + number, report.random.random() < 0.5)
        more_seeds(report, base * 1000 + number * 40)
        if number % 3 == 2 and report.seconds_left() > 60:
            guarded(report, "storm over Ceph", rgw_round, base + number)
        number += 1


def rgw_round(report, seed):
    try:
        server = s3_servers.Rgw()
    except s3_servers.NotInstalled as error:
        report.note(f"no storm over a real S3 server: {error}")
        return
    with server:
        storm_round(report, seed, 15, server, False)


if __name__ == "__main__":
    part.run(main, title="uploader, cache and clones in a storm")
