"""Runs each life in a process of its own, and shrinks those that fail."""
import contextlib
import multiprocessing.connection
import os
import signal
import time
import traceback
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from multiprocessing.connection import Connection
from typing import Any

from lib import PATIENCE, die_with_parent, fail, remove_tree, temporary
from s3_lib import shared

from .buckets import Bucket, DirectoryBucket, MockBucket, RealBucket
from .machines import Site
from .plan import OPERATIONS, Plan
from .steps import changes, copies
from .world import World

STEP_LIMIT_S = int(3 * PATIENCE)


@dataclass(frozen=True)
class Fault:
    plan: Plan  # up to the step that failed
    calls: str  # two failures with the same calls count as the same fault
    error: str
    details: str = ""

    def __str__(self) -> str:
        """The summary of a test run keeps only the first eight lines, so those stand alone."""
        return f"LIFE='{self.plan}' fails\n{self.error}\nin {self.calls}\n{self.details}"


def real_server(plan: Plan) -> Any:
    """Starts the server that the plan names. None if it names none."""
    return shared("rgw") if "ceph" in plan.traits else shared("azurite") if "azurite" in plan.traits else None


def begin(world: World) -> None:
    world.create()
    world.work()
    if "evicting" in world.traits:
        changes.evict(world, "nothing")


def end(world: World) -> None:
    """The backup alone has everything, and so has the bucket. The store is consistent with both."""
    copies.try_restore(world, "backup")
    world.stop_owner()
    world.owner.run("fsck", "--deep", "--cloud", world.owner.store)
    copies.try_restore(world, "bucket")
    world.check_no_plaintext()


def describe(plan: Plan, site: Site, error: Exception) -> Fault:
    frames = [frame for frame in traceback.extract_tb(error.__traceback__) if frame.filename.startswith(os.path.dirname(__file__))]
    logs = [f"{machine.name}: {line}" for machine in site.machines if machine.is_started for line in machine.said().splitlines()[-8:]]
    lines = ["# the logs of the running daemons", *logs, *site.transcript]
    return Fault(plan, " > ".join(f"{frame.name}:{frame.lineno}" for frame in frames[1:]),
                 f"{type(error).__name__}: {' '.join(str(error).split())}".replace(site.base, "$D"),
                 "\n".join(lines).replace(site.base, "$D") + f"\nD={site.base}")


def live(plan: Plan, site: Site) -> Fault | None:
    def announce(text: str) -> None:
        site.transcript.append(f"# {text}")
        signal.alarm(STEP_LIMIT_S)

    signal.signal(signal.SIGALRM, lambda *_: fail(f"a step takes more than {STEP_LIMIT_S} s"))
    begun = 0
    try:
        announce("the beginning")
        begin(world := World(site, plan.traits))
        world.check()
        for begun, step in enumerate(plan.steps, 1):
            announce(str(step))
            world.random.seed(step.seed)
            OPERATIONS[step.name].function(world, *step.args)
            world.check()
        announce("the end")
        end(world)
        return None
    except Exception as error:
        return describe(replace(plan, steps=plan.steps[:begun]), site, error)


def child(plan: Plan, result: Connection) -> None:
    die_with_parent()
    base, fault = temporary(), None
    bucket: Bucket[Any] = DirectoryBucket(base)
    if "s3" in plan.traits:
        server = real_server(plan)
        bucket = RealBucket(server) if server else MockBucket()
    site = Site(base, bucket)
    try:
        fault = live(plan, site)
    finally:
        with contextlib.suppress(*[Exception] * bool(fault)), contextlib.ExitStack() as stack:
            if not (fault and os.environ.get("KEEP")):
                stack.callback(remove_tree, base)
            stack.callback(bucket.close)
            for machine in site.machines:
                stack.callback(machine.power_off)
    result.send(fault)


def run_lives(plans: Iterable[Plan], jobs: int = 1) -> Iterator[Fault | None]:
    """Yields the result of each life as it ends."""
    context, waiting = multiprocessing.get_context("fork"), list(plans)
    running: dict[Any, tuple[Plan, Any]] = {}
    for plan in waiting:
        real_server(plan)
    while waiting or running:
        while waiting and len(running) < jobs:
            plan, (reader, writer) = waiting.pop(0), context.Pipe(duplex=False)
            running[reader] = plan, context.Process(target=child, args=[plan, writer], daemon=True)
            running[reader][1].start()
            writer.close()
        ready: Any = multiprocessing.connection.wait(running)[0]
        plan, process = running.pop(ready)
        try:
            fault = ready.recv()
        except EOFError:
            fault = Fault(plan, "its process", "the life has ended without a result; see its standard error")
        ready.close()
        process.join()
        yield fault


def shrink(fault: Fault, seconds: float) -> Fault:
    """Returns the same fault in the simplest life that is found within about SECONDS."""
    def fails(plan: Plan) -> bool:
        nonlocal fault
        found = next(run_lives([plan])) if time.monotonic() < deadline else None
        if found and found.calls == fault.calls:
            fault = found
        return found is fault
    deadline = time.monotonic() + seconds
    fault.plan.shrink(fails)
    return fault
