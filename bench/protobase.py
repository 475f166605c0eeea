#!/usr/bin/python3
"""Compares protofs.Storage with the storages of ProtoBase 2, in interleaved rounds. See README.md."""

import argparse
import contextlib
import json
import os
import signal
import statistics
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import model_disk

CHECKOUT = Path(__file__).resolve().parent.parent
sys.path.insert(0, str(CHECKOUT / "tests/e2e/lib"))

from cluster_lib import Cluster  # noqa: E402
from lib import Store, die_with_parent, temporary_dir, wait_for  # noqa: E402

ROUND_S = 1.0
ITEMS, READS = 50_000, 5_000


class Client:
    """A process of programs/protobase_client.py."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        environment = os.environ | {"PYTHONPATH": f"{CHECKOUT}/clients/python:{os.environ['PROTO_DB']}"}
        self.process = stack.enter_context(subprocess.Popen(
            [os.environ.get("PROTO_DB_PYTHON", "python3"), CHECKOUT / "bench/programs/protobase_client.py"],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=environment, preexec_fn=die_with_parent))

    def begin(self, *call: object) -> None:
        print(json.dumps(call), file=self.process.stdin, flush=True)

    def result(self) -> Any:
        assert self.process.stdout
        return json.loads(self.process.stdout.readline() or sys.exit("a client has failed"))

    def __call__(self, *call: object) -> Any:
        self.begin(*call)
        return self.result()


def compare(name: str, rounds: int, ours: Callable[[], float], theirs: Callable[[], float]) -> None:
    pairs = [(ours(), theirs()) for _ in range(rounds + 1)][1:]  # the first round warms up
    ratios = [first / second for first, second in pairs]
    first, second = map(statistics.median, zip(*pairs))
    print(f"{name:<34} {first:>8.0f} {second:>10.0f} {statistics.median(ratios):>6.2f}  {min(ratios):.2f} to {max(ratios):.2f}", flush=True)


def commit(*clients: Client) -> Callable[[], float]:
    def run() -> float:
        for number, client in enumerate(clients):
            client.begin("commit", f"value{number}", ROUND_S)
        return sum(client.result() for client in clients)
    return run


def uncache(directory: str) -> None:
    for path in filter(Path.is_file, Path(directory).rglob("*")):
        with open(path, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@contextlib.contextmanager
def opened(client: Client, kind: str, path: object) -> Iterator[None]:
    client("open", kind, str(path))
    yield
    client("close")


def one_machine(stack: contextlib.ExitStack, rounds: int) -> None:
    def read(client: Client, kind: str, path: object) -> float:
        with opened(client, kind, path):
            return float(client("read", ITEMS, READS))

    def read_mount_cold() -> float:
        mount.umount()
        uncache(store.dir)
        mount.start()
        return read(ours, "protofs", mount)

    def read_files_cold() -> float:
        uncache(files)
        return read(theirs, "file", files)

    files = f"{stack.enter_context(temporary_dir())}/space"
    store = stack.enter_context(Store())
    mount = stack.enter_context(store.mount())
    ours, theirs = Client(stack), Client(stack)
    with opened(ours, "protofs", mount), opened(theirs, "file", files):
        for client in ours, theirs:
            client("create", ITEMS)
        compare("commits", rounds, commit(ours), commit(theirs))
    compare("cold reads", rounds, read_mount_cold, read_files_cold)
    compare("warm reads", rounds, lambda: read(ours, "protofs", mount), lambda: read(theirs, "file", files))


def three_members(stack: contextlib.ExitStack, rounds: int) -> None:
    directory = stack.enter_context(temporary_dir())
    cluster = stack.enter_context(Cluster())
    ours, theirs = [Client(stack) for _ in range(3)], [Client(stack) for _ in range(3)]
    for client, member in zip(ours, [cluster.leader(), *cluster.followers()]):
        client("open", "protofs", str(member))
    ports = [client("listen") for client in theirs]
    for number, client in enumerate(theirs):
        client.begin("join", number, ports, directory)
    for client in theirs:
        client.result()
    for clients in ours, theirs:
        clients[0]("create", 0)
        wait_for(lambda: all(client("has_database") for client in clients), "the database on each member")
    compare("commits of a cluster's leader", rounds, commit(ours[0]), commit(theirs[0]))
    compare("commits of a follower", rounds, commit(ours[1]), commit(theirs[0]))
    compare("commits of all three", rounds, commit(*ours), commit(*theirs))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--dir", default=str(CHECKOUT / "build/bench-tmp"), help="on the disk to measure")
    parser.add_argument("--gp3", action="store_true", help="measure on a model of an EBS gp3 volume instead; needs root")
    options = parser.parse_args()
    if "PROTO_DB" not in os.environ:
        parser.error("set PROTO_DB to a checkout of ProtoBase 2, and PROTO_DB_PYTHON to a Python that runs it")
    os.makedirs(options.dir, exist_ok=True)
    directory = Path(options.dir).absolute()
    print(f"{'a second':<34} {'protofs':>8} {'ProtoBase':>10} {'ratio':>6}  of the rounds")
    for group in one_machine, three_members:
        with contextlib.ExitStack() as stack:
            disk = directory
            if options.gp3:
                disk, _, model = stack.enter_context(model_disk.ext4(CHECKOUT / "build/release/bin", directory))
                os.kill(model, signal.SIGUSR2)  # turns its delays on
            os.environ["PROTOFS_TEST_DIR"] = str(disk)
            group(stack, options.rounds)


if __name__ == "__main__":
    main()
