#!/usr/bin/python3
"""
Soak test: concurrent writers, publishers and readers, with daemon kills, S3 outages, a nearly full disk and clock
jumps. The daemon's memory, descriptors, threads, space overhead and request rate must stay flat. The time series and
their plots go to build/torture.
"""

import functools
import json
import os
import random
import shutil
import subprocess
import time

import part

import lib
from cloud_lib import S3Store, cloud_of, flush, flush_and_stop, state_is
from lib import MIB, Failure, check, check_eq, let_time_pass, protofs, stats, wait_for
from s3_fault_server import FaultServer
from wall_clock import WallClock
from workloads.atoms import AtomWriter, Publisher, Reader, SmallWriter, World, Writer, check_everything
from workloads.s3_faults import S3Faults

# See part_storm.py: vfork would suspend the server that the daemon waits for.
subprocess._USE_VFORK = False

CLIENTS = (Writer, Writer, Writer, Publisher, SmallWriter, SmallWriter, AtomWriter, Reader, Reader)
DISK_MAX = 64 * MIB
CACHES_MAX = (8 + 64) * MIB  # verified pages, and recent commits

# Allowed growth of each series over the second half: a fraction of its mean, and an absolute amount that is always accepted. The
# engine keeps 128 sealed parts open and the S3 client its connections, which a short run has not all used yet.
BOUNDS = {"memory": (0.25, 16 * MIB), "descriptors": (0.25, 96), "threads": (0.25, 24), "disk": (0.25, 16 * MIB),
          "requests": (1.0, 50)}
UNITS = {"memory": "bytes", "descriptors": "", "threads": "", "disk": "bytes", "requests": "a second", "throughput": "bytes a second",
         "lag": "bytes", "p50": "ms", "p99": "ms", "p999": "ms"}


class Soak:
    def __init__(self, report, server, store):
        self.report, self.server, self.store = report, server, store
        self.rng = random.Random(f"soak {report.seed}")
        self.s3_faults = S3Faults(server, random.Random(f"weather {report.seed}"))
        self.world = World(f"soak {report.seed}")
        self.world.may_fill = True
        self.samples = []
        self.cache_peaks: dict[int, int] = {}  # by the daemon's pid
        self.begin = time.monotonic()
        self.clock = WallClock(os.path.join(store.base, "clock"))
        self.mount = lib.Mount(store, "upload_interval=500ms", "segment_size=8M", f"disk_max={DISK_MAX}",
                               "transfers=8",  # otherwise a late backlog adds threads, which would look like a leak
                               env={**store.env, **self.clock.env})
        self.before = {}

    # ---- What happens to it

    def start(self):
        self.mount.start()
        self.before = {}
        self.world.is_up(self.mount)

    def kill_and_restart(self):
        self.world.goes_down()
        self.mount.kill9()
        self.report.injected("kill -9 of the daemon")
        self.start()

    def trouble(self):
        """Injects one kind of fault for a while, then heals it."""
        rng, world = self.rng, self.world
        kind = rng.choice(("kill", "storm", "away", "slow", "clock", "none"))
        back = None
        world.cloud_bad = kind in ("storm", "away", "slow")
        if kind == "kill":
            self.kill_and_restart()
        elif kind == "storm":
            back = self.s3_faults.redraw()
        elif kind == "away":
            back = functools.partial(self.server.start, self.server.port)
            self.server.stop()
            self.report.injected("S3 unreachable")
        elif kind == "slow":
            self.server.fault("hang", seconds=0.3, answer=True, times=None)
            self.report.injected("S3 slow")
        elif kind == "clock":
            self.clock.set(rng.choice((-86400, -600, 0, 600, 86400)))
            self.report.injected("jump of the clock")
        self.work(rng.choice((0.5, 1.0)) if self.report.short else rng.uniform(1, 8))
        if back:
            back()
        self.s3_faults.heal()
        self.work(1 if self.report.short else 4)
        world.cloud_bad = False

    def work(self, seconds):
        end = time.monotonic() + seconds
        while time.monotonic() < end and not self.world.stop.is_set():
            self.world.stop.wait(min(0.5 if self.report.short else 3, max(0.01, end - time.monotonic())))
            self.sample()

    def prune(self):
        """Prunes old roots, as an operator would."""
        if self.world.roots_acked > 20:
            protofs("prune", self.mount, "--keep-roots", "10", "--yes", ok=(0, 1))
            self.report.tried("prunes of old roots")

    # ---- What is measured

    def sample(self):
        try:
            now, cloud = stats(self.mount), cloud_of(self.mount)
            pid = self.mount.pid
            memory, descriptors, threads = self.mount.daemon.memory()[0], len(os.listdir(f"/proc/{pid}/fd")), self.mount.daemon.threads()
        except (OSError, ValueError, Failure):
            return
        # The engine's caches have fixed limits, and fill again after each restart.
        self.cache_peaks[pid] = max(self.cache_peaks.get(pid, 0), now["cache_bytes"])
        check(self.cache_peaks[pid] <= CACHES_MAX, f"the engine's caches take {self.cache_peaks[pid]} bytes")
        memory -= self.cache_peaks[pid]
        when = time.monotonic()
        counters = {"at": when, "requests": sum(cloud["requests"].values()), "bytes": now["bytes_appended"]}
        latencies, self.world.latencies = sorted(self.world.latencies), []
        before, self.before = self.before, counters
        if not before or when - before["at"] < 0.1:
            return
        rate = {name: (counters[name] - before[name]) / (when - before["at"]) for name in ("requests", "bytes")}
        found = {"time": when - self.begin, "memory": memory, "descriptors": descriptors, "threads": threads,
                 "disk": disk_of(self.store.dir), "requests": rate["requests"], "throughput": rate["bytes"],
                 "lag": cloud["bytes_behind"]}
        for name, part_of in (("p50", 0.5), ("p99", 0.99), ("p999", 0.999)):
            if latencies:
                found[name] = 1000 * latencies[int(part_of * (len(latencies) - 1))]
        self.samples.append(found)
        self.report.tried("samples")

    # ---- When it is over

    def judge(self):
        world, mount = self.world, self.mount
        self.s3_faults.heal()
        self.clock.set(0)
        if not world.finish(5 if self.report.short else 60):
            self.kill_and_restart()
            world.must_finish()
        if world.problems:
            return
        self.kill_and_restart()
        flush(mount)
        wait_for(state_is(mount, "idle"), "an idle uploader")
        size = check_everything(mount, world)
        self.report.tried("MiB read back and compared", size >> 20)
        wait_for(lambda: cloud_of(mount)["live_bytes"] is not None, "the mount's listing of the bucket")
        before = sum(cloud_of(mount)["requests"].values())
        let_time_pass(1.5, "an idle mount must stay silent")
        check_eq(sum(cloud_of(mount)["requests"].values()), before, "requests after the idle seconds")
        flush_and_stop(mount)
        protofs("fsck", self.store, "--deep", env=self.store.env)
        check_eq(self.server.complaints, [], "what a good client does not do")
        for name, (part_of, least) in BOUNDS.items():
            self.check_flat(name, part_of * (4 if self.report.short else 1), least * (4 if self.report.short else 1))

    def check_flat(self, name, part_of, least):
        """Checks that a linear fit of the second half rises by at most PART_OF its mean, or LEAST."""
        half = self.samples[len(self.samples) // 2:]
        if len(half) < 5:
            return
        rise, mean = fit([s["time"] for s in half], [s[name] for s in half])
        self.report.note(f"{name}: {mean:,.0f} {UNITS[name]} on average in the second half, {rise:+,.0f} from its begin to its end")
        check(rise <= max(part_of * mean, least), f"{name} grows: by {rise:,.0f} {UNITS[name]} over the second half, from {mean:,.0f}")


def fit(times, values):
    """Fits a line to the points. Returns its total rise, and the mean."""
    n = len(times)
    t, v = sum(times) / n, sum(values) / n
    square = sum((x - t) ** 2 for x in times)
    slope = sum((x - t) * (y - v) for x, y in zip(times, values)) / square if square else 0.0
    return slope * (times[-1] - times[0]), v


def disk_of(directory):
    """The disk usage in bytes, without the reserve."""
    size = 0
    for folder, _, names in os.walk(directory):
        for name in names:
            try:
                size += os.stat(os.path.join(folder, name)).st_blocks * 512 if name != "reserve" else 0
            except OSError:
                pass  # it was removed meanwhile
    return size


def save(report, samples):
    """Saves the series, and plots them if gnuplot is installed."""
    where = part.build_dir().parent / "torture" if part.build_dir().parent.name == "build" else part.build_dir() / "torture"
    where.mkdir(parents=True, exist_ok=True)
    (where / "soak.json").write_text(json.dumps(samples, indent=0) + "\n", encoding="utf-8")
    report.note(f"series: {where / 'soak.json'}")
    if not shutil.which("gnuplot"):
        return
    names = list(UNITS)
    rows = "\n".join(" ".join(str(s.get(name, "NaN")) for name in ("time", *names)) for s in samples)
    (where / "soak.dat").write_text(rows + "\n", encoding="utf-8")
    plots = "\n".join(f"set title '{name}'; set ylabel '{UNITS[name]}'; plot 'soak.dat' using 1:{column} with lines notitle"
                      for column, name in enumerate(names, 2))
    script = ("set terminal pngcairo size 1400,1600; set output 'soak.png'; set multiplot layout 5,2; set xlabel 's'; set yrange [0:*]\n"
              f"{plots}\nunset multiplot\n")
    done = subprocess.run(["gnuplot"], input=script, cwd=where, capture_output=True, text=True, check=False)
    report.note(f"plots: {where / 'soak.png'}" if done.returncode == 0 else f"gnuplot: {done.stderr.strip()[-300:]}")


def soak(report, server, store):
    here = Soak(report, server, store)
    world = here.world
    try:
        here.start()
        world.start(*CLIENTS)
        end = time.monotonic() + (12 if report.short else max(30.0, report.seconds_left() - 120))
        while time.monotonic() < end and not world.stop.is_set():
            here.trouble()
            server.forget()
            here.prune()
        here.judge()
    except (Failure, OSError, subprocess.SubprocessError) as error:
        world.problem(f"{error!r}"[:4000])
    finally:
        save(report, here.samples)
    if world.problems:
        report.fail(f"soak, --seed {report.seed}: " + "\n".join(world.problems) + f"\n{here.mount.tail()}")
    here.mount.abandon()
    for what, count in here.s3_faults.fired.items():
        report.injected(what, count)
    for what, count in world.counts.items():
        report.tried(f"steps of clients: {what}", count)


def main(report):
    lib.PROTOFS = str(part.protofs())
    lib.rng.seed(report.seed)
    lib.guard(lib.TIMEOUT if report.short else report.seconds_left() + 900)
    with FaultServer(seed=report.seed) as server, S3Store(server) as store:
        soak(report, server, store)


if __name__ == "__main__":
    part.run(main, title="mixed load for long, with faults; what the daemon takes stays flat")
