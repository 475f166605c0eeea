"""
A checker of linearizability: can each call on an object take effect at one moment between its start and its end?

It sweeps over the starts and ends in time, and keeps every configuration that explains the results so far. A configuration is a
state of the model, and the running calls that have taken effect. Its cost is linear in the calls, and exponential in those that overlap.
"""
from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass, replace
from typing import Any

UNKNOWN = "unknown"  # the result of a call that may or may not have taken effect before its end


@dataclass(frozen=True, eq=False)
class Call:
    client: str
    action: str
    argument: Any
    result: Any
    start: float
    end: float
    only_reads: bool = False  # its result shows that it has changed nothing

    def __str__(self) -> str:
        argument = "" if self.argument is None else self.argument
        return f"{self.start:.6f} to {self.end:.6f} {self.client}: {self.action}({argument}) = {self.result}"


Model = Callable[[Any, str, Any], tuple[Hashable, Any]]  # (state, action, argument) -> (next state, result)
Configuration = tuple[Hashable, frozenset[Call]]


def _without_dominated(configurations: set[Configuration]) -> set[Configuration]:
    """Of two that differ only in their reads, one with more of them explains all that the other does."""
    kept: dict[Configuration, list[frozenset[Call]]] = {}
    for state, done in sorted(configurations, key=lambda configuration: -len(configuration[1])):
        similar = kept.setdefault((state, frozenset(call for call in done if not call.only_reads)), [])
        if not any(done <= other for other in similar):
            similar.append(done)
    return {(state, done) for (state, _), similar in kept.items() for done in similar}


def _after_end(model: Model, configurations: set[Configuration], running: set[Call], ending: Call) -> set[Configuration]:
    found, seen, unexplored = set(), set(configurations), list(configurations)
    while unexplored:
        state, done = unexplored.pop()
        # A read that fits this state loses nothing by taking effect now.
        done |= {call for call in running - done if call.only_reads and model(state, call.action, call.argument)[1] == call.result}
        if ending in done or ending.result == UNKNOWN:
            found.add((state, done - {ending}))
        if ending in done:
            continue
        for call in (call for call in running - done if not call.only_reads):
            following, result = model(state, call.action, call.argument)
            if call.result in (result, UNKNOWN) and (configuration := (following, done | {call})) not in seen:
                seen.add(configuration)
                unexplored.append(configuration)
    return _without_dominated(found)


def first_violation(model: Model, initial: Hashable, calls: Iterable[Call]) -> Call | None:
    """The first call to end that no order explains."""
    events = [(when, is_end, call) for call in calls for when, is_end in ((call.start, False), (call.end, True))]
    configurations: set[Configuration] = {(initial, frozenset())}
    running: set[Call] = set()
    for _, is_end, call in sorted(events, key=lambda event: event[:2]):
        if not is_end:
            running.add(call)
            continue
        configurations = _after_end(model, configurations, running, call)
        if not configurations:
            return call
        running.remove(call)
    return None


def allow_early_reads(calls: Iterable[Call]) -> list[Call]:
    """Lets each read take effect as late as the changes that overlap it. It may then see one of them before a later read does."""
    latest, relaxed = 0.0, []
    for call in sorted(calls, key=lambda call: (call.end if call.only_reads else call.start, call.only_reads)):
        if not call.only_reads:
            latest = max(latest, call.end)
        relaxed.append(replace(call, end=max(call.end, latest)) if call.only_reads else call)
    return relaxed


def allow_undone_reads(calls: Iterable[Call], may_show: Callable[[Call, Call], bool]) -> list[Call]:
    """Omits each read that overlaps a call which has not succeeded, if MAY_SHOW(call, read). A failover may have undone that change."""
    calls, undone = sorted(calls, key=lambda call: call.start), set()
    running: list[Call] = []
    for call in calls:
        running = [other for other in running if other.end >= call.start]
        for other in running:
            undone |= {read for change, read in ((call, other), (other, call))
                       if read.only_reads and (change.only_reads or change.result == UNKNOWN) and may_show(change, read)}
        running.append(call)
    return [call for call in calls if call not in undone]


def explain(calls: Iterable[Call], violation: Call, count: int = 12) -> str:
    """The last COUNT calls that can have caused VIOLATION."""
    before = sorted((call for call in calls if call.start <= violation.end), key=lambda call: call.end)[-count:]
    return "\n".join(f"{'>' if call is violation else ' '} {call}" for call in sorted(before, key=lambda call: call.start))
