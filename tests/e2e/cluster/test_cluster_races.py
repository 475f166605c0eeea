"""With writers=any, programs on all members race for the same files. torture.writers adds faults."""
import contextlib
import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from cluster_lib import Lender
from lib import LONG, check_eq, read, write
from linearizability import UNKNOWN, Call, allow_early_reads, allow_undone_reads, first_violation

KINDS = pytest.mark.parametrize("make", [lambda path: write(path, b"job"), os.mkdir], ids=["file", "directory"])


@pytest.fixture(scope="module")
def lent():
    with Lender() as lender:
        yield lender


@KINDS
def test_one_of_the_same_renames_succeeds(lent, make):
    """Another member's rename can come between the kernel's lookups of the source and of the target."""
    steps = 200 if LONG else 100

    def advance(member):
        won = []
        for n in range(steps):
            with contextlib.suppress(FileNotFoundError):
                os.rename(member / f"job-{n}", member / f"job-{n + 1}")
                won.append(n)
        return won
    with lent(3, "writers=any") as cluster, ThreadPoolExecutor(3) as pool:
        make(cluster.leader() / "job-0")
        won = sorted(sum(pool.map(advance, cluster.members), []))
        check_eq([n for n, following in zip(won, won[1:]) if n == following], [], "the renames that have succeeded twice")
        check_eq(won, list(range(steps)), "the renames that have succeeded")


def test_a_file_stays_the_same_when_another_member_moves_it(lent):
    with lent(3, "writers=any") as cluster, ThreadPoolExecutor(1) as elsewhere:
        here, there = cluster.followers()

        def see_and_move(old, new):
            number = os.stat(here / old).st_ino
            elsewhere.submit(os.rename, there / old, there / new).result()
            return number
        write(there / "a", b"data")
        with open(here / "a", "rb") as held:
            check_eq(see_and_move("a", "b"), os.stat(here / "b").st_ino, "the inode number")
            see_and_move("b", "a")
            check_eq(read(here / "a"), b"data", "a file that is open under its old name")
            see_and_move("a", "c")
            os.truncate(here / "c", 2)
            write(here / "c", b"!", os.O_WRONLY | os.O_APPEND)
            check_eq(held.read(), b"da!", "what the first open sees")
        see_and_move("c", "d")
        os.rename(here / "d", here / "e")
        check_eq(read(here / "e"), b"da!", "a file that both have moved")
        os.mkdir(there / "directory")
        see_and_move("directory", "moved")
        write(here / "moved/file", b"")


# ---- The checker of torture.writers can fail ----

def register(state, action, argument):
    return (argument, True) if action == "write" else (state, state)


def writes(value, start, end, result=True):
    return Call("a", "write", value, result, start, end)


def reads(value, start, end):
    return Call("b", "read", None, value, start, end, only_reads=True)


HISTORIES = {  # whether it is linearizable, and whether it is with early reads
    "overlapping writes in either order": ([writes(1, 0, 3), writes(2, 1, 2), reads(1, 4, 5)], True, True),
    "a failed write that took effect": ([writes(1, 0, 3, UNKNOWN), reads(1, 4, 5)], True, True),
    "a failed write that did not": ([writes(1, 0, 3, UNKNOWN), reads(0, 4, 5)], True, True),
    "an early read": ([writes(1, 0, 9), reads(1, 1, 2), reads(0, 3, 4)], False, True),
    "a stale read": ([writes(1, 0, 1), reads(0, 2, 3)], False, False),
    "a stale read during another write": ([writes(1, 0, 1), writes(2, 0, 9), reads(0, 2, 3)], False, False),
    "a write that is seen and then lost": ([writes(1, 0, 3, UNKNOWN), reads(1, 1, 2), reads(0, 4, 5)], False, False),
    "a failed write that comes late": ([writes(1, 0, 1, UNKNOWN), writes(2, 2, 3), reads(1, 4, 5)], False, False),
    "members that disagree about the order": ([writes(1, 0, 3), writes(2, 1, 2), reads(1, 4, 5), reads(2, 6, 7)], False, False),
    "a value that nobody wrote": ([reads(1, 0, 1), writes(1, 2, 3)], False, False),
}


@pytest.mark.parametrize("name", HISTORIES)
def test_the_checker_judges(name):
    calls, *verdicts = HISTORIES[name]
    assert [not first_violation(register, 0, one) for one in (calls, allow_early_reads(calls))] == verdicts


def test_the_checker_excuses_only_the_read_of_an_undone_change():
    def holds(*calls):
        return not first_violation(register, 0, allow_undone_reads(calls, lambda change, read: change.argument == read.result))
    assert holds(writes(1, 0, 3, UNKNOWN), reads(1, 1, 2), reads(0, 4, 5))
    assert holds(reads(1, 0, 2), writes(1, 1, 3, UNKNOWN), reads(0, 4, 5))
    assert not holds(writes(1, 0, 3), reads(1, 1, 2), reads(0, 4, 5))
    assert not holds(writes(1, 0, 3, UNKNOWN), reads(1, 4, 5), reads(0, 6, 7))
    assert not holds(writes(1, 0, 1), writes(2, 0, 9, UNKNOWN), reads(0, 2, 3))
