"""Child processes of the benchmark itself. Threads would measure Python's global lock."""

import contextlib
import multiprocessing
import os
import signal
import time
from collections.abc import Callable, Iterator
from functools import partial

from mounts import BenchError
from turns import Timing

TIMEOUT_S = 900
FORK = multiprocessing.get_context("fork")


@contextlib.contextmanager
def running(*functions: Callable[[], None]) -> Iterator[list[multiprocessing.process.BaseProcess]]:
    """Runs each function in a process of its own, at most until the block ends."""
    def child(function: Callable[[], None]) -> None:
        for number in signal.SIGINT, signal.SIGTERM:  # the parent cleans up
            signal.signal(number, signal.SIG_DFL)
        function()

    with contextlib.ExitStack() as undo:
        children: list[multiprocessing.process.BaseProcess] = []
        for function in functions:
            process = FORK.Process(target=child, args=(function,))
            process.start()
            undo.callback(process.join)
            undo.callback(process.kill)
            children.append(process)
        yield children


def parent_lives() -> bool:
    parent = multiprocessing.parent_process()
    return parent is not None and parent.is_alive()


def together(callers: int, work: Callable[[int], int], per_caller: bool = False) -> Timing:
    """CALLERS processes start WORK(index) at once, which returns a count of operations. PER_CALLER adds up their times."""
    barrier, answers = FORK.Barrier(callers), FORK.SimpleQueue()

    def caller(index: int) -> None:
        barrier.wait(TIMEOUT_S)
        begin = time.monotonic()
        try:
            answers.put((begin, work(index), time.monotonic()))
        except OSError as error:
            answers.put(str(error)[:300])  # all answers fit into the pipe

    with contextlib.closing(answers), running(*(partial(caller, index) for index in range(callers))) as children:
        deadline = time.monotonic() + TIMEOUT_S
        for child in children:
            child.join(max(0, deadline - time.monotonic()))
            if child.exitcode != 0:
                raise BenchError(f"a caller is not done after {TIMEOUT_S} s" if child.exitcode is None else
                                 f"a caller ended with exit code {child.exitcode}")
        found = [answers.get() for _ in children]
    for answer in found:
        if isinstance(answer, str):
            raise BenchError(answer)
    begins, counts, ends = zip(*found)
    return Timing(sum(counts), sum(ends) - sum(begins) if per_caller else max(ends) - min(begins))


def busy_machine() -> contextlib.AbstractContextManager[object]:
    """A process on each core that never sleeps."""
    def hog(cpu: int) -> None:
        os.sched_setaffinity(0, {cpu})
        while parent_lives():
            sum(range(1_000_000))

    return running(*(partial(hog, cpu) for cpu in os.sched_getaffinity(0)))
