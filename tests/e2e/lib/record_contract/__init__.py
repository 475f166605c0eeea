"""
The parts of e2e.record_contract, which makes the same calls in atoms/by-name and in an ordinary directory.

    model.py     the contract of records, as a wrapper around that directory
    program.py   a process that makes system calls on request, and can fork or be killed
    rigs.py      the mounts under test, and their faults
    copies.py    what a copy, a snapshot and a mirror of the feed hold
    trial.py     takes each step on both sides, and compares
    plans.py     draws steps from a seed, replays and shrinks them

A step that lacks its descriptor, or whose outcome the contract leaves open, is left out. So every subsequence of a plan is valid.
"""
