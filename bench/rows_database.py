"""What a database pays for protofs, beyond what it pays for FUSE. The baseline is the passthrough."""

import contextlib
import dataclasses
import statistics
import time
from collections.abc import Iterator
from dataclasses import dataclass, field

import fuse_trace
import mounts
import postgres
import report
import rows_postgres
import sides
import turns
import workloads
from rows import Bench
from sides import BELOW, OURS, PASSTHROUGH, Row, Side
from turns import Timing

REQUEST_GOALS = {"FSYNC": 1.2, "WRITE": 1.0, "GETATTR": 1.0, "READ": None, "GETXATTR": 1.0}
RARE = 0.02  # fewer requests a transaction count as none

Traces = list[tuple[int, fuse_trace.Latencies]]  # by round: the count of transactions, and their requests


def space(b: Bench) -> int:
    """All databases exist at once. A store gets three times their size, so that a lack of space does not hurry its collector."""
    return (2 + 3 * len(sides.programs(b))) * rows_postgres.database_size(b)


def rate_and_p99(row: str, what: str, outcome: turns.Outcome, rate_goal: float, p99_goal: float) -> Iterator[report.Result]:
    rate = report.comparison(row, what, outcome.rates, outcome.errors, OURS, PASSTHROUGH, rate_goal)
    yield dataclasses.replace(rate, operation="commits")
    p99s = {side: {number: 1 / one.p99_s for number, one in enumerate(rounds)} for side, rounds in outcome.timings.items()}
    p99 = report.comparison(f"{row}-p99", f"{what}: p99 latency", p99s, outcome.errors, OURS, PASSTHROUGH, p99_goal, as_time=True)
    yield dataclasses.replace(p99, note=", ".join([p99.note, *(f"{side} {1000 / rate:.2f} ms" for side, rate in p99.rates.items())]))


def commits(b: Bench) -> Iterator[report.Result]:
    seconds = b.pick(0.1, 0.1, 0.3, tiny=0.01)
    with sides.all_sides(b) as found, contextlib.ExitStack() as stack:
        append = Row("database-append", "append 4 KiB + fsync", "commits", workloads.append(seconds, 1), 1.2)
        yield sides.compare(turns.plan(b, 2), found, append, baseline=BELOW)
        sqlite = Row("database-sqlite", "SQLite commits, reused WAL", "commits", workloads.sqlite_reused(seconds, stack), 0.9)
        yield sides.compare(turns.plan(b, 2), found, sqlite, baseline=PASSTHROUGH)
        overwrite = workloads.overwrite(5 * seconds, b.pick(512, 512, 512, tiny=8))  # a p99 needs several hundred commits
        yield from rate_and_p99("database-overwrite", "overwrite 8 KiB + fdatasync",
                                sides.take_turns(turns.plan(b, 4), found, overwrite, OURS), 0.85, 2)


# ---- Requests ---------------------------------------------------------------------------------------

def per_transaction(traces: Traces, kind: str) -> float:
    return sum(len(requests.get(kind, ())) for _, requests in traces) / sum(transactions for transactions, _ in traces)


def mean_latencies(traces: Traces, kind: str) -> dict[int, float]:
    """By round. Empty if such requests are rare."""
    if per_transaction(traces, kind) < RARE:
        return {}
    return {number: statistics.fmean(requests[kind]) for number, (_, requests) in enumerate(traces) if kind in requests}


def request_row(kind: str, traces: dict[str, Traces], why_untraced: str) -> report.Result:
    """The value is 0 if protofs gets no such requests. The passthrough gets no GETXATTR, so that is compared with GETATTR."""
    row, what = f"database-request-{kind.lower()}", f"pgbench: mean latency of {kind}"
    if not {OURS, PASSTHROUGH} <= set(traces):
        return report.Result(row, what, "ratio", note=f"not measured: {why_untraced}")
    means = {side: found for side, rounds in traces.items() if (found := mean_latencies(rounds, kind))}
    base_kind, base_side = kind, PASSTHROUGH
    if kind == "GETXATTR":
        base_kind, base_side = "GETATTR", OURS if mean_latencies(traces[OURS], "GETATTR") else PASSTHROUGH
    base = mean_latencies(traces[base_side], base_kind)
    ratios = [mean / base[number] for number, mean in means[OURS].items() if number in base] if OURS in means else [0]
    result = report.figure(row, what, "ratio", ratios, REQUEST_GOALS[kind]) if ratios else report.Result(row, what, "ratio")
    result.requests = {side: (statistics.median(found.values()) * 1e6, per_transaction(traces[side], kind))
                       for side, found in means.items()}
    result.note = "; ".join([f"against {base_kind} of {base_side}", *(
        "{} {:.0f} us, {:.2f} a transaction".format(side, *result.requests[side]) if side in means else f"{side} none" for side in traces)])
    return result


# ---- pgbench in turns -------------------------------------------------------------------------------

@dataclass
class Database:
    """
    Between its turns, its server and daemon are stopped, so all their background work falls into those turns. Only the kernel's
    writeback cannot be stopped. It is finished after each turn and not timed, which favours ext4 and the passthrough.
    """
    side: Side
    device: int
    server: postgres.Server
    seconds: int
    tracer: fuse_trace.Tracer | None
    stopped: contextlib.ExitStack = field(default_factory=contextlib.ExitStack)
    traces: Traces = field(default_factory=list)

    def stop(self) -> None:
        self.stopped.enter_context(self.server.stopped())
        if self.side.pid:
            time.sleep(sides.POLLING_S)
            self.stopped.enter_context(mounts.stopped(self.side.pid))
        self.side.flush_kernel()

    def turn(self, _: int) -> Timing:
        if self.tracer:
            self.tracer.follow(self.device)
        self.stopped.close()
        try:
            run = self.server.whole_run(self.seconds)
        finally:
            self.stop()
        if self.tracer:
            self.traces.append((len(run.latencies_us), self.tracer.finish()))
        return Timing(len(run.latencies_us), run.seconds, p99_s=run.p99_ms / 1000)


def pgbench(b: Bench) -> Iterator[report.Result]:
    """A stopped daemon's timers expire, so each turn begins with background work. Shorter turns would overstate it."""
    postgres.find_programs()
    seconds, rounds = b.pick(2, 5, 5, tiny=0), b.pick(3, 9, 27, tiny=1)
    databases: dict[str, Database] = {}
    with contextlib.ExitStack() as stack:
        tracer, why_untraced = None, "the kernel's trace has no complete request"
        try:
            tracer = stack.enter_context(fuse_trace.tracer(b.pick(16384, 16384, 16384, tiny=1024)))
        except fuse_trace.Unavailable as error:
            why_untraced = str(error)
        for name, make in sides.makers(b, *rows_postgres.mount_flags()).items():
            side, server, _ = stack.enter_context(rows_postgres.loaded(b, make))
            server.run("psql", "-c", "CHECKPOINT")
            side.flush()
            side.await_idle(turns.plan(b).idle_window_s)
            databases[name] = Database(side, side.path.stat().st_dev, server, seconds, tracer)
        for database in databases.values():
            stack.enter_context(database.stopped)
            database.stop()
        outcome = turns.take(turns.Plan(rounds, rounds, 0), {name: one.turn for name, one in databases.items()}, OURS)
    yield from rate_and_p99("database-pgbench", f"pgbench, scale {b.pgbench_scale}, turns of {seconds} s", outcome, 1.0, 1.1)
    traces = {name: one.traces for name, one in databases.items() if any("FSYNC" in requests for _, requests in one.traces)}
    for kind in REQUEST_GOALS:
        yield request_row(kind, traces, why_untraced)


GROUPS = {"database-commits": commits, "database-pgbench": pgbench}
