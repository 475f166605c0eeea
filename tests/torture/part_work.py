#!/usr/bin/python3
"""
git, SQLite, PostgreSQL and random operations work on one mount at once, while the power of the disk below is cut
and the daemon is killed. Whatever was acknowledged to them must be there, and their own checks must pass.

The store is on ext4, on a disk that loses any of the sectors that no flush has covered (tests/e2e/programs/failfs.c).
"""
import contextlib
import os
import random
import signal
import subprocess
import sys
import tempfile

import part

import lib
from failing_disk import FailingDisk
from workloads import applications

SHORT_CRASHES = 6
DISK_SIZE = 3 << 30


def start(name, directory, seed, base):
    with open(f"{base}/{name}.out", "w") as out, open(f"{base}/{name}.err", "w") as err:
        return subprocess.Popen([sys.executable, "-B", applications.__file__, name, directory, str(seed)],
                                stdout=out, stderr=err, start_new_session=True, preexec_fn=lib.die_with_parent)


def kill(process):
    """Kills PROCESS and its descendants. PostgreSQL's children have their own sessions, and exit when their parent dies."""
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


def work_and_crash(report, disk, mnt, seed, crash):
    base, running = mnt.store.base, {}
    try:
        for name in applications.CLIENTS:
            running[name] = start(name, mnt / name, seed, base)

        def all_work():
            for name, process in running.items():
                lib.check(process.poll() is None, f"{name} has ended: {lib.read_text(f'{base}/{name}.err')[-2000:]}")
            return all(os.path.getsize(f"{base}/{name}.out") for name in running if name != "Garbage")
        lib.wait_for(all_work, "all clients have done something")
        lib.let_time_pass(report.random.random(), "the fault lands anywhere")
        if crash == "power cuts":
            disk.cut_power(report.random.randrange(1 << 30))
        mnt.kill9()
    finally:
        for process in running.values():
            kill(process)
    if crash == "power cuts":
        disk.boot()
    report.injected(crash)
    mnt.start()


def check(report, mnt, clients, seed):
    """Keeps a store that fails, because the seed does not reproduce the order of writes."""
    try:
        lib.check_eq(lib.errors_text(mnt), "", "what the mount has found")
        for name, client in clients.items():
            lines = lib.read_text(f"{mnt.store.base}/{name}.out").split("\n")[:-1]
            client.check(lines, random.Random(seed))
            report.tried("things that were acknowledged", len(lines))
    except Exception:
        kept = tempfile.mkdtemp(prefix="protofs-kept-")
        lib.run(["cp", "-a", mnt.store.dir, kept], ok=None)
        report.note(f"the store is kept in {kept}")
        raise


def main(report):
    if os.geteuid() != 0 or not os.path.exists("/dev/loop-control"):
        raise part.Skip("loop devices, and root")
    with FailingDisk(DISK_SIZE, loses_power=True) as disk, lib.Store(at=f"{disk.path}/store") as store:
        os.chmod(store.base, 0o755)
        with store.mount("allow_other") as mnt:
            clients = {name: client(mnt / name) for name, client in applications.CLIENTS.items()}
            for client in clients.values():
                os.mkdir(client.directory)
                client.begin()
            lib.write(mnt / ".ctl/sync", b"1", flags=os.O_WRONLY)
            crashes = 0
            while crashes < SHORT_CRASHES if report.short else report.seconds_left() > 0:
                seed, crashes = report.random.randrange(1 << 30), crashes + 1
                work_and_crash(report, disk, mnt, seed, "power cuts" if crashes % 3 else "kill -9")
                check(report, mnt, clients, seed)
        store.fsck("--deep")


part.run(main, "programs that work on a mount lose nothing that they have synced")
