"""
The damage sweep: one fault in one file of a store, a bucket or a backup, and then the manual's recovery.

    content.py     writes a small filesystem, remembers what it holds, and reads it back
    layout.py      finds where those bytes lie, from docs/internals/formats.md and without protofs
    faults.py      lists the faults of a directory, and the segment ranges that each destroys
    oracle.py      what such a fault may cost, and whether a recovery has stayed within that
    scenario.py    the directories of a trial, and the checks after every recovery
    recoveries.py  the scenarios on one machine
    intent.py      those with commits in the intent log
    member.py      the scenario in a cluster
"""
