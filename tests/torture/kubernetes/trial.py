"""What the parts share: their context, the shipped manifests, and the judgement of one fault."""

# Only older versions of mypy ask for the stubs of yaml.
# mypy: no-warn-unused-ignores
import contextlib
import itertools
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import yaml  # type: ignore[import]

import images
from api import Namespace, Object
from client import Client
from cluster import Cluster
from driver import Driver
from lib import CHECKOUT, check, check_eq


def shipped(name: str) -> tuple[Object, list[Object]]:
    """The StatefulSet and the other objects of a manifest, with local images."""
    objects = list(yaml.safe_load_all(Path(CHECKOUT, "packaging/kubernetes", name).read_text()))
    for item in objects:
        pod = item.get("spec", {}).get("template", {}).get("spec", {})
        for container in pod.get("initContainers", []) + pod.get("containers", []):
            container.update(image=images.stand_in(container["image"]), imagePullPolicy="Never")
    statefulset, = (item for item in objects if item["kind"] == "StatefulSet")
    return statefulset, [item for item in objects if item is not statefulset]


@dataclass
class Totals:
    faults: int = 0
    commits: int = 0
    lost: int = 0
    left_out: list[str] = field(default_factory=list)


@dataclass
class Trial:
    """One run of one part."""

    cluster: Cluster
    driver: Driver
    namespace: Namespace
    totals: Totals
    old_tree: Path | None  # the sources of the previous release
    pause: float = 0  # the longest time without a commit during the last fault

    def skip(self, checks: str, option: str) -> None:
        self.totals.left_out.append(checks)
        print(f"  SKIP: needs {option}")

    @contextlib.contextmanager
    def client(self, service: str) -> Iterator[Client]:
        with contextlib.closing(Client(self.namespace, service)) as client:
            try:
                yield client
            finally:
                self.totals.commits += len(client.commits)

    @contextlib.contextmanager
    def fault(self, client: Client, what: str, may_lose: bool = False, unnoticed: bool = False) -> Iterator[float]:
        """
        The block injects a fault that ends the server, which it is given. A new server must then commit, before any node is
        restored. With MAY_LOSE, the old server's last commits may be missing, but no others. With UNNOTICED, the same server must
        go on instead, and the client must see no error.
        """
        server = client.await_commits()
        first, errors, start = len(client.commits) - 1, len(client.errors), time.monotonic()
        print(f"  {what:<62}", end="", flush=True)
        yield server
        if not unnoticed:
            client.await_commits(1, newer_than=server)
        self.cluster.restore()
        self.driver.await_ready()
        if unnoticed:
            check_eq(client.await_commits(200), server, "the server's start")  # lasts for two of the driver's checks
            check_eq(client.errors[errors:], [], "the client's errors")
        else:
            client.await_commits(1, newer_than=server)

        lost = client.newly_lost()
        self.pause = max(after.acknowledged - before.acknowledged for before, after in itertools.pairwise(client.commits[first:]))
        self.totals.faults += 1
        self.totals.lost += len(lost)
        span = f" (the last {lost[-1].acknowledged - lost[0].acknowledged:.1f} s)" if lost else ""
        print(f"took {time.monotonic() - start:3.0f} s, paused {self.pause:4.1f} s, lost {len(lost)}{span}")
        if lost:
            check(may_lose, f"acknowledged commits are lost, from {lost[0]} to {lost[-1]}")
            check(lost == [commit for commit in client.commits if commit.server == server][-len(lost):],
                  f"the lost commits, from {lost[0]} to {lost[-1]}, are not the old server's last")
