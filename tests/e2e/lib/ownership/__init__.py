"""
The parts of e2e.ownership_model.

    model.py      stores, buckets, and the table of what happens when they meet
    sequence.py   turns a seed into a list of actions, each with the result that the model expects
    driver.py     performs the actions, and checks their results
    moves.py      the model and the sequences of mounts with `claim`; move_driver.py performs them
    machines.py   the processes and directories of a machine or a cluster
    buckets.py    the bucket, and ways to tamper with it

Models and sequences do no I/O, so a seed always gives the same actions.
"""
