"""
`protofs nfs` on a single store, against the same Ganesha with the same configuration on the filesystem below.

Ganesha acknowledges a change of a directory without syncing it, so there a crash can lose it. The side "dirsync" is that
filesystem with `chattr +D`, which is as safe for names as protofs. The clients are user-mode Linux kernels.
"""

import contextlib
import os
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import mounts
import report
import sides
import turns
from rows import GIB, Bench
from sides import Row, Side

FIRST_PORT = 2049


def on_clients(clients: Sequence[Any], ports: dict[Side, int], operations: int, script: str, cold: str = "") -> sides.Workload:
    """All CLIENTS run SCRIPT at once, each in its own directory. $new is an unused name. No cache has their file COLD."""
    def work(side: Side, number: int) -> turns.Timing:
        def run(client: Any) -> None:
            client.sh(f"set -e; cd /run/{ports[side]}/{client.number}; new={len(clients)}-{number}; {script}", user=0)

        for client in clients if cold else ():
            client.sh(f"dd if=/run/{ports[side]}/{client.number}/{cold} iflag=nocache count=0", user=0)
            side.forget(side.path / str(client.number) / cold)
        with ThreadPoolExecutor(len(clients)) as pool:
            begin = time.monotonic()
            list(pool.map(run, clients))
            return turns.Timing(operations * len(clients), time.monotonic() - begin)
    return work


def rows_for(b: Bench, clients: Sequence[Any], ports: dict[Side, int]) -> list[Row]:
    count = len(clients)
    mib, files, commits = (total // count for total in b.pick((32, 100, 200), (64, 200, 600), (64, 800, 2000), tiny=(4, 4, 4)))

    def row(name: str, what: str, unit: str, operations: int, script: str, cold: str = "") -> Row:
        return Row(f"nfs-{name}-{count}", f"{what}, {count} client{'s' * (count > 1)}", unit,
                   on_clients(clients, ports, operations, script, cold), 0.7)

    return [row("write", "large files: write + fsync", "MiB", mib, f"dd if=/run/random of=large$new bs=1M count={mib} conv=fsync"),
            row("read", "large files: cold read", "MiB", mib, f"dd if=large{count}-0 of=/dev/null bs=1M", f"large{count}-0"),
            row("small", "small files: create + write + close", "files", files,
                f"mkdir small$new; head -c {4 * files}K /run/random | split -a 3 -b 4K - small$new/"),
            row("commit", "commits: synchronous appends of 4 KiB", "commits", commits,
                f"dd if=/run/random of=log$new bs=4K count={commits} oflag=sync")]


def plain_config(config: str, ours: Side, side: Side, port: int) -> Path:
    """CONFIG, which exports OURS, for SIDE instead."""
    for old, new in (ours.path.parent, side.path.parent), (f"Port = {FIRST_PORT}", f"Port = {port}"), ('"protofs-', f'"{port}-'):
        config = config.replace(str(old), str(new))
    path = side.path.parent / "ganesha.conf"
    path.write_text(config.replace("Bind_Addr", "# Bind_Addr"), encoding="utf-8")
    return path


def nfs(b: Bench) -> Iterator[report.Result]:
    if os.geteuid() != 0:
        raise mounts.BenchError("it needs root, for a network namespace")
    os.environ.setdefault("PROTOFS", str(b.protofs))
    mounts.use_test_library()
    import lan  # these set up the process for tests, so only this group imports them
    import nfs_lib

    with contextlib.ExitStack() as stack:
        host, environment = lan.Lan().host, nfs_lib.server_environment()
        ours = stack.enter_context(sides.new_store(b, "-o", nfs_lib.MOUNT_OPTIONS))
        arguments = [ours.path, "--clients", nfs_lib.CLIENTS, "--squash=none", "--lease=90s"]
        config = mounts.run(b.protofs, "nfs", *arguments, "--print-config", env=environment)
        stack.enter_context(nfs_lib.Export(*arguments))
        found, ports = {sides.OURS: ours}, {ours: FIRST_PORT}
        for port, name in enumerate([sides.BELOW, "dirsync"], FIRST_PORT + 1):
            top = stack.enter_context(mounts.scratch(b.dir))
            side = found[name] = Side(top / ours.path.name)
            side.path.mkdir()
            ports[side] = port
            command = ["ganesha.nfsd", "-F", "-f", plain_config(config, ours, side, port), "-p", top / "pid", "-L", "STDERR"]
            stack.enter_context(nfs_lib.background(command, top / "log", env=environment))
        mounts.run("chattr", "+D", found["dirsync"].path)

        clients = [stack.enter_context(nfs_lib.Client(number, "512M")) for number in range(1, 5)]
        for client in clients:
            client.sh("head -c 64M /dev/urandom >/run/random", user=0)
            for port in ports.values():
                client.sh(f"mkdir /run/{port} && mount.nfs -o hard,vers=4.2,port={port} {host}:/{ours.path.name} /run/{port} && "
                          f"mkdir /run/{port}/{client.number} && touch /run/{port}/{client.number}/first", user=0)
        for row in rows_for(b, clients[:1], ports) + rows_for(b, clients, ports):
            yield sides.compare(turns.plan(b, budgets=4, rounds_max=12), found, row)


def space(_: Bench) -> int:
    return 6 * GIB


GROUPS = {"nfs": nfs}
