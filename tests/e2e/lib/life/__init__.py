"""
The parts of e2e.life, a model test of a filesystem's whole life. docs/internals/testing.md shows how to run it.

    plan.py       a configuration and a list of steps: drawn from a seed, or parsed from text; shrinking
    runner.py     runs each plan in its own process, and reports failures
    world.py      one filesystem with its machines, bucket and backup; the checks after each step
    contents.py   what the filesystem must hold
    mirror.py     a reader of the change feed
    advice.py     an operator who does what the program's messages say
    table.py      what must happen when a store meets a bucket
    steps/        the operations and faults
    machines.py   the processes and directories of a machine or a cluster
    buckets.py    the bucket, and ways to tamper with it

Each step begins and ends with one mounted owner, and creates whatever else it needs. So every subsequence of a plan is
a valid plan, which makes shrinking simple.
"""
