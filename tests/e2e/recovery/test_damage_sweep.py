"""
A fault costs only the files that it hits. See lib/damage_sweep/ for the rules.

By default, each scenario tries its listed faults. Those without any, and a sample of the others, also try one that SEED chooses.
With DRAWN=N, each scenario draws N. SWEEP=REGEX tries all whose names match, and so SWEEP=. all of them.
"""
import contextlib
import os
import re
from pathlib import Path

import pytest

from damage_sweep import intent, recoveries
from damage_sweep.member import ClusterMember
from lib import LONG, Failure, check, sample, temporary_dir

SWEEP = os.environ.get("SWEEP")
pytestmark = [pytest.mark.time_limit(24 * 3600)] if SWEEP else []

DRAWN = int(os.environ.get("DRAWN") or 1)
DRAWS_FOR_ALL = LONG or "DRAWN" in os.environ
LISTED = {
    recoveries.StoppedStore: ["catalogue:missing", "segments/run0/0:cut", "segments/log0/0:eio"],
    recoveries.CrashedStore: ["segments/data2/0:sector", "segments/log4/0:sector"],
    intent.LoggedStore: ["record2:sector-first", "record0:eio-first"],
    intent.LoggedStoreWithBucket: ["record2:sector-first"],
    recoveries.StoreWithBucket: [],
    recoveries.StoreAheadOfBucket: ["segments/log4/0:missing", "journal:sector-last"],
    recoveries.StoreWithBackup: ["segments/data0/0:cut"],
    recoveries.EncryptingStore: [],
    recoveries.BucketWithOwner: ["wal/data0/65536:eio"],
    recoveries.EvictedStore: [r"sealed/data1/[1-9]\d*.table:missing"],
    recoveries.EvictedBucket: ["wal/data0/65536:missing"],
    recoveries.ReleasedStore: ["journal:missing"],
    recoveries.ReleasedBucket: [],
    recoveries.MovedStore: ["segments/data0/0:sector", "segments/run[01]/0:missing"],
    recoveries.MovedBucket: [],
    recoveries.ReturnedStore: [],
    recoveries.ReturnedBucket: ["wal/atoms1/0:sector"],
    recoveries.AuditedBucket: ["wal/log1/0:cut"],
    recoveries.BackupWithStore: [],
    recoveries.ClonedBucket: ["roots/2:missing", "wal/run0/0:sector", "wal/atoms1/131072.*:sector"],
    recoveries.EncryptedBucket: ["wal/data2/65536:missing"],
    recoveries.RestoredBucket: ["wal/data2/65536:sector"],
    recoveries.RestoredBackup: ["wal/data0:sector-last", "wal/atoms0:missing"],
    ClusterMember: ["segments/data0/0:sector", "cluster/member.conf:missing"],
}


@pytest.mark.parametrize("kind", LISTED)
def test_a_fault_costs_only_what_it_hits(kind):
    with temporary_dir() as base, contextlib.ExitStack() as cleanup:
        scenario = kind(Path(base), cleanup)
        check(scenario.layout.run_count > 1, "the filesystem lacks several runs")
        faults = {fault.name: fault for fault in scenario.faults()}
        names = [name for name in faults if re.search(SWEEP or f"^({'|'.join(LISTED[kind])})$", name)]
        check(SWEEP or len(names) >= len(LISTED[kind]), f"of the listed faults, only {names} exist")
        if not SWEEP and (DRAWS_FOR_ALL or not names or kind in sample(list(LISTED), 6, "scenarios")):
            names += sample(sorted(set(faults) - set(names)), DRAWN, kind.__name__)
        if not names:
            pytest.skip("no fault matches SWEEP")
        failed = 0
        print()
        for name in names:
            try:
                scenario.trial(faults[name])
            except (Failure, OSError) as failure:
                failed += 1
                print(f"FAILED {kind.__name__} {name}: {' '.join(str(failure).split())}")
                if not SWEEP or len(names) == 1:
                    print(*scenario.transcript, sep="")
        print(f"{kind.__name__}: {len(names) - failed} of {len(names)} trials passed; it has {len(faults)} faults")
        check(not failed, f"{failed} of {len(names)} trials failed")
