"""Benchmarks of a three-member cluster on this machine, against a standalone store."""

import contextlib
import dataclasses
import fcntl
import json
import os
import random
import signal
import socket
import struct
import subprocess
import time
import uuid
from collections import namedtuple
from pathlib import Path

import mounts
import report
from processes import FORK
from workloads import PAGE

MIB = 1 << 20
ANOTHER_DISK = Path("/dev/shm")  # a member that fills must not take the disk from the one whose fsync is measured
START_TIMEOUT_S = 60


def free_address():
    with socket.socket() as found:
        found.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{found.getsockname()[1]}"


def cluster_of(mountpoint):
    with contextlib.suppress(OSError):     # between two roles nothing answers there
        return json.loads(mounts.control(mountpoint, "stats.json").read_text(encoding="utf-8"))["cluster"]
    return None


def is_in_sync(mountpoint, count):
    state = cluster_of(mountpoint)
    return bool(state) and state["role"] == "writer" and count == sum(
        member["votes"] and (member["level"] or member["node"] == state["node"]) for member in state["members"])


Member = namedtuple("Member", "store point pid")


def join(b, top, number, members):
    """Makes the store of another member, or founds the cluster with the first. Returns it, and its mountpoint."""
    where = top / f"store{number}"
    if members:
        word = mounts.run(b.protofs, "cluster", "invite", "-q", members[0].point).strip()
        mounts.run(b.protofs, "cluster", "join", where, word, "--listen", free_address(), env=b.mount_env)
    else:
        mounts.run(b.protofs, "cluster", "create", where, "--listen", free_address(), env=b.mount_env)
    return where, top / f"mnt{number}"


@contextlib.contextmanager
def cluster(b, count, *settings, followers_dir: Path | None = None):
    """COUNT members that are in sync. The first one is the leader. Given SETTINGS, its store comes from `protofs create`."""
    with mounts.scratch(b.dir) as top, mounts.scratch(followers_dir or b.dir) as elsewhere, contextlib.ExitStack() as mounted:
        members: list[Member] = []
        if settings:
            b.create(top / "store0", *settings)
        else:
            b.init(top / "store0", env=b.mount_env)
        for number in range(count):
            where, point = join(b, elsewhere if members else top, number, members)
            members.append(Member(where, point, mounted.enter_context(b.mount(where, point))))
        mounts.wait_for(lambda: is_in_sync(members[0].point, count), "members that are in sync", START_TIMEOUT_S)
        yield members


def commits_until(path, is_over):
    """4 KiB appends with fsync per second. IS_OVER is called rarely, because it may cost as much as several appends."""
    count, begin = 0, time.monotonic()
    with open(path, "ab", buffering=0) as file:
        while count % 256 or not count or not is_over():
            file.write(PAGE)
            os.fsync(file.fileno())
            count += 1
    return count / (time.monotonic() - begin)


def commits_for(path, seconds):
    end = time.monotonic() + seconds
    return commits_until(path, lambda: time.monotonic() > end)


def shared_disk(b):
    """What it costs that three stores commit on one disk, without any cluster."""
    sides: dict[str, dict[int, float]] = {"three": {}, "one": {}}
    with FORK.Pool(3) as pool, contextlib.ExitStack() as stores:
        work = [(stores.enter_context(b.store())[0] / "log", b.batch_ms / 1000) for _ in range(3)]
        for n in range(b.rounds):
            sides["three"][n] = report.percentile(pool.starmap(commits_for, work, 1), 0.5)
            sides["one"][n] = commits_for(*work[n % 3])
    return report.ratio("quorum-disk", "append 4 KiB + fsync in each of three stores at once, without a cluster", sides,
                        "three", ["one"], None)


def committers(b, row, what, limits):
    results = []
    for threads, limit in limits.items():
        with cluster(b, 3) as members, b.store() as (alone, _, _):
            rates, _ = b.program("bench_mount", "committers", "--ours", members[0].point, "--base", alone,
                                 "--threads", threads)
        who = "1 committer" if threads == 1 else f"{threads} committers"
        results.append(report.ratio(f"{row}-{threads}", f"{what}, {who}", rates["committers"], "quorum", ["local"], limit))
    return results


def fsync(b):
    """All members share one disk here: on machines of their own they would flush at the same time."""
    return [*committers(b, "quorum", "append 4 KiB + fsync in a cluster of three", {1: 0.5, 16: 0.7, 64: 0.6}), shared_disk(b)]


def fsync_apart(b):
    """A simulation of a disk for each store. Without io_uring, each flush is a call that slow_flush.c can delay."""
    env = {**os.environ, "LD_PRELOAD": str(b.bin / "libslow_flush.so"), "PROTOFS_DISK_PATH": "buffered"}
    if not os.path.exists(env["LD_PRELOAD"]):  # the loader would only warn
        raise mounts.BenchError(f"{env['LD_PRELOAD']} is not built")
    apart = dataclasses.replace(b, dir=ANOTHER_DISK, mount_env=env)
    return committers(apart, "apart", "the same in memory, where a flush is made to take 1 ms", dict.fromkeys((1, 4, 16, 64)))


# ---- Roots ------------------------------------------------------------------------------------------

def append(path, data):
    with open(path, "ab", buffering=0) as file:
        file.write(data)
        os.fsync(file.fileno())


def new_root(point):
    """The text of a root whose atom is durable."""
    name = uuid.uuid4()
    append(point / f".protofs/space/{name}", struct.pack("<QB", 1, 0) + b"x")
    return json.dumps({"transaction_id": str(name), "offset": 0}).encode()


def publish(point, text):
    temporary = f"{point}/.protofs/space/space_root.{os.getpid()}.tmp"
    with open(temporary, "wb", buffering=0) as file:
        file.write(text)
    os.rename(temporary, f"{point}/.protofs/space/space_root")


def publish_for(point, seconds, in_turns):
    """Publications a second."""
    text, count, end = new_root(point), 0, time.monotonic() + seconds
    with open(point / ".protofs/space/space_root.lock", "rb") as lock:
        while time.monotonic() < end:
            fcntl.flock(lock, fcntl.LOCK_EX)
            publish(point, text)
            count += 1
            if in_turns:
                fcntl.flock(lock, fcntl.LOCK_UN)
    return count / seconds


def visible_ms(members, texts):
    """The time from the return of a publication on the leader until both followers show it."""
    times = []
    for text in texts:
        publish(members[0].point, text)
        begin = time.monotonic()
        for other in members[1:]:
            while (other.point / ".protofs/space/space_root").read_bytes() != text:
                pass
        times.append(1000 * (time.monotonic() - begin))
    return times


def roots(b):
    seconds = b.batch_ms / 1000
    with cluster(b, 3) as members, FORK.Pool(3) as pool:
        rounds = [(publish_for(members[0].point, seconds, False), publish_for(members[1].point, seconds, False),
                   sum(pool.starmap(publish_for, [(member.point, seconds, True) for member in members])))
                  for _ in range(b.rounds)]
        times = visible_ms(members, 25 * b.rounds * [new_root(members[0].point), new_root(members[0].point)])
    writer, other, turns = zip(*rounds)
    return [report.figure("roots-writer", "roots from the writer, which keeps the lock", "/s", writer, 400, False),
            report.figure("roots-other", "roots from another member, which keeps the lock", "/s", other, 400, False),
            report.figure("roots-turns", "roots from three members that take the lock in turns", "/s", turns, 50, False),
            report.figure("roots-seen", "a published root is seen on both others", "ms", times, 3),
            report.figure("roots-seen-p99", "the same, 99th percentile", "ms", [report.percentile(times, 0.99)], 15)]


def take_over_s(b):
    with cluster(b, 3) as (writer, *others):
        text, begin = new_root(writer.point), time.monotonic()
        os.kill(writer.pid, signal.SIGKILL)

        def has_published():
            with contextlib.suppress(OSError):
                publish(others[0].point, text)
                return True
            return False
        mounts.wait_for(has_published, "another member publishes", START_TIMEOUT_S)
        return time.monotonic() - begin


def take_over(b):
    times = [take_over_s(b) for _ in range(b.pick(3, 10, 30))]
    return [report.figure("take-over", "the writer is killed, until another member has published", "s", times, 5)]


# ---- Copies -----------------------------------------------------------------------------------------

def stream(path, size):
    piece = os.urandom(MIB)
    with open(path, "wb", buffering=0) as file:
        for _ in range(size // MIB):
            file.write(piece)
        os.fsync(file.fileno())


def pages(b):
    """Every member has every byte, so a page of another member's segment is read from the own disk."""
    size, chance, results = 256 * MIB, random.Random(1), []
    with cluster(b, 3) as members:
        name = f".protofs/space/{uuid.uuid4()}"
        stream(members[1].point / name, size)
        mounts.wait_for(lambda: (members[2].point / name).stat().st_size == size, "the copy", START_TIMEOUT_S)
        with open(members[2].point / name, "rb", buffering=0) as file:
            for page, called, limit in ((4096, "4k", 1), (MIB, "1m", 5)):
                times = []
                for offset in chance.sample(range(0, size, MIB), 100):
                    begin = time.monotonic()
                    os.pread(file.fileno(), page, offset)
                    times.append(1000 * (time.monotonic() - begin))
                results.append(report.figure(f"page-{called}", f"{page >> 10} KiB that another member has written",
                                             "ms", times, limit))
    return results


@contextlib.contextmanager
def rsync_server(top, directory):
    """Yields the URL of DIRECTORY."""
    host, port = free_address().split(":")
    (top / "rsyncd.conf").write_text(f"[store]\npath = {directory}\nuse chroot = no\n"
                                     + ("uid = 0\n" if os.getuid() == 0 else ""), encoding="utf-8")
    with subprocess.Popen(["rsync", "--daemon", "--no-detach", f"--address={host}", f"--port={port}",
                           f"--config={top}/rsyncd.conf"], stdin=subprocess.DEVNULL) as server:
        try:
            mounts.wait_for(lambda: subprocess.run(["rsync", f"rsync://{host}:{port}"], capture_output=True).returncode == 0,
                            "rsync's server", START_TIMEOUT_S)
            yield f"rsync://{host}:{port}/store/"
        finally:
            server.terminate()


def fill_once(b, top, members, number, commits):
    """A member joins, catches up and is removed. Returns catch-ups a second or, with COMMITS, the leader's commit rate meanwhile."""
    writer = members[0].point
    where, point = join(b, top, number, members)
    begin = time.monotonic()
    with b.mount(where, point):
        def is_full():
            return is_in_sync(writer, len(members) + 1)
        if commits:
            rate = commits_until(writer / f".protofs/space/{uuid.uuid4()}", is_full)
        else:
            mounts.wait_for(is_full, "the new member", 10 * START_TIMEOUT_S, 0.02)
            rate = 1 / (time.monotonic() - begin)
        mounts.run(b.protofs, "cluster", "remove", writer, cluster_of(point)["node"])
    mounts.run("rm", "-r", where)
    return rate


def fill(b):
    size = b.pick(256, 1024, 2048) * MIB
    b.need(4 * size)
    sides: dict[str, dict[int, float]] = {"member": {}, "rsync": {}, "meanwhile": {}, "without": {}}
    with (cluster(b, 1) as members, mounts.scratch(b.dir) as top, mounts.scratch(ANOTHER_DISK) as elsewhere,
          rsync_server(top, members[0].store / "segments") as url):
        stream(members[0].point / f".protofs/space/{uuid.uuid4()}", size)
        for n in range(b.pick(3, 5, 9)):
            # The file of an open part is mostly a hole, which rsync would copy and a member does not.
            (members[0].point / ".protofs/.ctl/seal").write_text("1", encoding="utf-8")
            sides["member"][n] = fill_once(b, top, members, 2 * n, False)
            begin = time.monotonic()
            mounts.run("rsync", "-r", "--fsync", url, top / "copy")
            sides["rsync"][n] = 1 / (time.monotonic() - begin)
            mounts.run("rm", "-r", top / "copy")
            sides["meanwhile"][n] = fill_once(b, elsewhere, members, 2 * n + 1, True)
            sides["without"][n] = commits_for(members[0].point / f".protofs/space/{uuid.uuid4()}", 1)
    return [report.ratio("fill", f"a new member copies {size // MIB} MiB", {k: sides[k] for k in ("member", "rsync")},
                         "member", ["rsync"], 0.8),
            report.ratio("fill-fsync", "append 4 KiB + fsync meanwhile", {k: sides[k] for k in ("meanwhile", "without")},
                         "meanwhile", ["without"], 0.8)]


def hung(b):
    size = b.pick(256, 2048, 2048) * MIB
    b.need(3 * size)
    with cluster(b, 3) as members:
        os.kill(members[2].pid, signal.SIGSTOP)
        try:
            stream(members[0].point / f".protofs/space/{uuid.uuid4()}", size)
            memory = mounts.memory_mib(members[0].pid, "VmHWM")
        finally:
            os.kill(members[2].pid, signal.SIGCONT)
    return [report.figure("hung-memory", f"the writer's most memory while a member hangs and {size // MIB} MiB are written",
                          "MiB", [memory], 128)]


GROUPS = {"quorum": fsync, "apart": fsync_apart, "roots": roots, "take-over": take_over, "pages": pages, "fill": fill,
          "hung": hung}
