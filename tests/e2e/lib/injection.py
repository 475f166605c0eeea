"""Kills a command at a chosen system call, or makes that call fail."""
import collections
import re

from lib import PROTOFS, STRACE, need, read_text, run


def traced(base, calls, args, *options):
    """Runs protofs with ARGS in BASE. Returns those of its CALLS that it has made, as pairs of name and number."""
    need("strace")
    run([*STRACE, "-f", "-o", f"{base}/trace", "-e", f"trace={calls}", *options, PROTOFS, *args], ok=None, cwd=base)
    counts, made = collections.Counter(), {}
    for thread, name in re.findall(r"^(\d+) +(\w+)\(", read_text(f"{base}/trace"), re.M):
        counts[thread, name] += 1
        made[name, counts[thread, name]] = None
    return list(made)


def kill_at(base, args, name, number):
    traced(base, name, args, "-e", f"inject={name}:signal=KILL:when={number}")


def fill_disk_at(base, args, name, number):
    """That call fails with ENOSPC, and so do all later ones of its kind."""
    traced(base, name, args, "-e", f"inject={name}:error=ENOSPC:when={number}+")
