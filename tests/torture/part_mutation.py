#!/usr/bin/python3
"""
Mutation: every switch of base/mutation.h breaks one rule, and the test of that rule must fail.

KILLERS says which test that is. Each test must pass as it is (here, or in the short form beside this one), and fail under
PROTOFS_MUTATION=<switch>. A hang or a crash counts as noticed, too. A switch that nothing notices is a rule that is not tested.
The test must notice on a busy machine, too, so it must not depend on the order in which threads happen to run.

The short form runs all switches whose test is a program of ours, and a third of those that need a mount, chosen by the
seed; the long form runs all of them, again and again while there is time: a test must notice each time.
"""

import concurrent.futures
import contextlib
import os
import re
import resource
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

import part

TIMEOUT_S = 150
ROUNDS_MAX = 5
JOBS = min(2, os.cpu_count() or 1)
UNKNOWN_EXIT = 99  # base/mutation.c


@dataclass(frozen=True)
class Killer:
    """A test: a program of check and one of its cases, or a script of end-to-end tests and one of them."""
    program: str
    case: str = ""

    @property
    def mounts(self):
        return self.program.endswith(".py")

    def __str__(self):
        return f"{self.program} {self.case}".strip()

    def command(self):
        if self.mounts:
            return [sys.executable, "-B", str(part.TOP / "tests" / "e2e" / self.program), self.case]
        return [str(part.build_dir() / "tests" / "unit" / self.program)]

    def environment(self, switch):
        build = part.build_dir()
        env = os.environ | {"CK_TIMEOUT_MULTIPLIER": "10", "PROTOFS": str(part.protofs()),
                            "FAILFS": str(build / "tests/e2e/failfs"), "S3_PROBE": str(build / "tests/e2e/s3_probe")}
        env.pop("PROTOFS_MUTATION", None)
        if self.case and not self.mounts:
            env["CK_RUN_CASE"] = self.case
        if switch:  # what a broken program never does need not be waited for as long
            env |= {"PROTOFS_MUTATION": switch, "TEST_PATIENCE": "15"}
        return env

    def repeat(self, switch):
        if self.mounts:
            return f"PROTOFS_MUTATION={switch} PROTOFS=... tests/e2e/{self.program} {self.case}"
        case = f"CK_RUN_CASE={self.case} " if self.case else ""
        return f"PROTOFS_MUTATION={switch} {case}tests/unit/{self.program}"


def rule(case):
    return Killer("engine/test_durability", case)


KILLERS = {
    "CLUSTER_VOTES_TWICE": Killer("cluster/consensus/test_core"),
    "CLUSTER_ELECTS_BEHIND": Killer("cluster/consensus/test_core"),
    "CLUSTER_ANSWERS_OLD_TERM": Killer("cluster/consensus/test_core"),
    "CLUSTER_GATHERS_NOTHING": Killer("cluster/consensus/test_core"),
    "CLUSTER_DONE_UNFLUSHED": Killer("cluster/consensus/test_core"),
    "CLUSTER_COUNTS_BEHIND": Killer("cluster/consensus/test_core"),
    "CLUSTER_KEEPS_ROOTS": Killer("cluster/consensus/test_core"),
    "CLUSTER_REMOVES_EARLY": Killer("cluster/consensus/test_core"),
    "CLUSTER_CHANGES_EARLY": Killer("cluster/consensus/test_core"),
    "CLUSTER_TRUSTS_LOCK": Killer("cluster/test_cluster_clients.py", "a_member_that_has_lost_the_lock_publishes_nothing"),
    "UPLOAD_BEFORE_MAJORITY": Killer("cloud/upload/test_uploader_members"),
    "DEPOSED_WRITER_UPLOADS": Killer("cloud/upload/test_uploader_members"),
    "TREE_VICTIM_UNNAMED": Killer("tree/test_sweep_steps"),
    "TREE_REMOVES_POINTED": Killer("tree/test_sweep_steps"),
    "TREE_REMOVES_RUNS_NEEDS": Killer("tree/test_sweep_steps"),
    "TREE_REMOVES_PLACED": Killer("tree/test_order"),
    "TREE_KEEPS_OLD_ADDRESSES": Killer("tree/test_sweep_steps"),
    "TREE_RUN_NOT_FLUSHED": Killer("tree/test_sweep_steps"),
    "TREE_HEAD_NOT_FLUSHED": Killer("tree/test_sweep_steps"),
    "TREE_WITHOUT_DATA": Killer("tree/test_order"),
    "COMMIT_NOT_FLUSHED": rule("a_commit_survives"),
    "COMMIT_ONE_TABLE": rule("either_copy_of_the_table_will_do"),
    "SCAN_ONE_TABLE": rule("either_copy_of_the_table_will_do"),
    "SCAN_DATA_UNCHECKED": rule("half_a_commit_is_none"),
    "SCAN_STOPS_AT_GAP": Killer("engine/test_engine_recovery"),
    "SCAN_OLD_EPOCH": rule("an_older_epoch_is_not_believed"),
    "FAILED_COMMIT_RETRIED": rule("a_failed_commit_is_made_elsewhere"),
    "OLD_SEGMENT_GROWS": Killer("engine/test_replica", "writer"),
    "ROOT_WITHOUT_BYTES": rule("a_root_survives_with_all_before_it"),
    "ROOT_WITHOUT_BARRIER": rule("half_a_publication_is_none"),
    "ROOT_NOT_FLUSHED": rule("a_root_survives_with_all_before_it"),
    "ROOT_DESPITE_FAILURE": rule("a_root_waits_until_a_failed_part_is_replaced"),
    "ROOT_NOT_COMPARED": rule("a_root_replaces_the_one_that_its_publisher_saw"),
    "ROOT_TIME_BACKWARDS": rule("history_goes_forward"),
    "ROOT_DANGLES": rule("a_root_without_its_bytes_is_held"),
    "ROOT_BEFORE_KEEPER": Killer("engine/test_barrier", "order"),
    "KEEPER_NOT_AWAITED": Killer("engine/test_barrier", "order"),
    "BARRIER_NOT_JUDGED": rule("half_a_publication_is_none"),
    "TORN_ROOT_KEPT": rule("half_a_publication_is_none"),
    "WITNESS_IGNORED": Killer("engine/test_restore_tail"),
    "SHORT_SEGMENT_TAKEN": Killer("engine/test_engine_recovery"),
    "LOST_PART_TAKEN": Killer("engine/test_lost_part"),
    "FOUND_NAMES_NOT_SYNCED": rule("a_part_that_was_removed_stays_so"),
    "FOUND_TABLE_NOT_SYNCED": rule("a_table_that_is_found_is_made_to_stay"),
    "TAIL_NOT_REWRITTEN": rule("what_is_found_is_written_again"),
    "CUT_NOT_REDONE": rule("a_sealed_part_is_cut_by_the_next_start"),
    "EPOCH_NOT_RAISED": rule("each_run_has_its_epoch"),
    "PART_NOT_RECORDED": rule("a_commit_survives"),
    "PART_NAME_NOT_SYNCED": rule("a_commit_survives"),
    "SEGMENT_NAME_NOT_SYNCED": rule("a_commit_survives"),
    "RENAME_BEFORE_FLUSH": rule("a_part_is_there_at_each_step_of_sealing"),
    "RENAME_NOT_SYNCED": rule("a_part_is_there_at_each_step_of_sealing"),
    "CUT_BEFORE_TABLE": rule("a_part_is_there_at_each_step_of_sealing"),
    "INDEX_NOT_FLUSHED": rule("a_part_is_there_at_each_step_of_sealing"),
    "INDEX_NAME_NOT_SYNCED": rule("a_table_never_comes_without_its_index"),
    "SEAL_UNCHECKED": rule("damage_is_not_sealed"),
    "TABLE_UNCHECKED": rule("damage_of_a_sealed_part_is_found"),
    "INDEX_UNCHECKED": rule("damage_of_a_sealed_part_is_found"),
    "PAGE_UNCHECKED": rule("damage_of_a_sealed_part_is_found"),
    "EVICT_WITHOUT_NOTE": rule("an_eviction_is_written_down_first"),
    "EVICT_UNFLAGGED": rule("an_eviction_is_written_down_first"),
    "REMOVAL_NOT_RECORDED": rule("a_removal_is_recorded_first"),
    "LEFTOVERS_STAY": Killer("engine/test_engine_removal"),
    "NO_RESERVE": rule("a_root_and_a_seal_fit_on_a_full_disk"),
    "FAILED_ROOT_REUSED": Killer("engine/rootlog/test_root_log", "files"),
    "ACKNOWLEDGED_ROOT_CUT": Killer("engine/rootlog/test_root_log", "files"),
    "PRUNE_WITHOUT_NOTE": Killer("engine/rootlog/test_root_log", "files"),
    "ROOT_UNCHECKED": Killer("engine/rootlog/test_root_log", "damage"),
    "ROOT_CHAIN_UNCHECKED": Killer("engine/rootlog/test_root_log", "damage"),
    "FOUND_ROOT_NOT_REWRITTEN": rule("a_root_that_is_found_is_written_again"),
    "ROOT_FILE_NOT_SYNCED": rule("a_root_that_failed_is_not_found_later"),
    "CATALOGUE_NOT_FLUSHED": rule("a_commit_survives"),
    "FAILED_CATALOGUE_REUSED": rule("a_failed_file_is_left"),
    "TORN_CATALOGUE_KEPT": Killer("engine/meta/test_catalogue", "format"),
    "FOUND_RECORD_NOT_REWRITTEN": rule("a_record_that_is_found_is_written_again"),
    "JOURNAL_NOT_FLUSHED": Killer("engine/meta/test_journal"),
    "FAILED_JOURNAL_REUSED": rule("a_failed_file_is_left"),
    "TORN_JOURNAL_KEPT": rule("a_torn_record_of_the_journal_is_cut"),
    "STORE_NOT_LOCKED": Killer("engine/disk/test_posix"),
    "COPY_NOT_NOTICED": Killer("engine/test_identity"),
    "SHORT_WRITE_TAKEN": Killer("engine/disk/test_posix"),
    "BLOCK_DONE_UNCONFIRMED": Killer("cloud/upload/test_uploader_crash"),
    "MANIFEST_COUNTS_AHEAD": Killer("cloud/upload/test_uploader_two"),
    "MANIFEST_NOT_SAVED": Killer("cloud/upload/test_uploader_two"),
    "DELTA_NOT_SAVED": Killer("cloud/upload/test_uploader_crash"),
    "DELTAS_DELETED_EARLY": Killer("cloud/upload/test_uploader_crash"),
    "GONE_EARLY": Killer("cloud/upload/test_uploader_remove"),
    "ROOT_LISTED_EARLY": Killer("cloud/upload/test_uploader_two"),
    "PUT_UNCONDITIONAL": Killer("cloud/s3/test_store"),
    "EXISTING_BLOCK_TAKEN": Killer("cloud/upload/test_uploader_plan", "strange"),
    "EXISTING_MANIFEST_TAKEN": Killer("cloud/upload/test_uploader"),
    "FENCE_IGNORED": Killer("cloud/upload/test_uploader_two"),
    "FENCE_FORGOTTEN": Killer("cloud/upload/test_uploader_plan", "strange"),
    "OWNER_UNCHECKED": Killer("cloud/upload/test_uploader"),
    "SKEW_UNCORRECTED": Killer("cloud/s3/test_store"),
    "GET_UNCHECKED": Killer("cloud/backend/test_block_store_stack"),
    "CACHE_UNCHECKED": Killer("cloud/read/test_block_cache_file"),
    "EVICT_UNFINISHED_BLOCK": Killer("engine/test_evict"),
    "EVICT_UNLISTED": Killer("cloud/upload/test_uploader_plan", "strange"),
    "EVICT_UNASKED": Killer("cloud/upload/test_uploader"),
    "RESTORE_SHORT": Killer("cloud/manifest/test_restore_point"),
    "OVERLAP_UNCHECKED": Killer("cloud/manifest/test_restore_point"),
    "CHAIN_UNCHECKED": Killer("cloud/manifest/test_restore_point"),
    "LOST_BYTES_UNNOTICED": Killer("cloud/upload/test_uploader_lost"),
    "UPLOAD_WITNESS_IGNORED": Killer("cloud/upload/test_uploader_lost"),
    "UPLOAD_NOT_DURABLE": Killer("recovery/test_acknowledged.py", "only_durable_bytes_leave_the_machine"),
    "FSYNC_NOT_COMMITTED": Killer("recovery/test_acknowledged.py", "fsync_of_a_segment_is_durable_at_once"),
    "SYNC_WRITE_NOT_COMMITTED": Killer("atoms/test_space_files.py", "o_sync_writes_are_durable"),
    "FILE_FSYNC_NOT_COMMITTED": Killer("recovery/test_acknowledged.py", "fsync_of_a_small_file_is_durable_at_once"),
    "ROOT_LEAVES_FILES": Killer("atoms/test_space_files.py", "a_root_takes_small_files_with_it_that_nobody_closed"),
    "META_ROLLS_EARLY": Killer("engine/test_engine_limits"),
    "IMPORT_ENDS_EARLY": Killer("fs/space/test_import"),
    "ATOM_FSYNC_NOT_COMMITTED": Killer("atoms/test_atoms_in.py", "fsync_is_durable"),
    "SEGMENT_UNPROTECTED": Killer("atoms/test_space_files.py", "a_segment_that_a_root_needs_stays"),
    "COPY_UNCHECKED": Killer("atoms/test_wal_in.py", "damage_stays_out"),
}


@dataclass
class Run:
    killer: Killer
    switch: str  # "": none
    passed: bool = False
    how: str = ""
    output: str = ""
    seconds: float = 0


def run_killer(killer, switch):
    run = Run(killer, switch)
    start = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="protofs-mutation-") as here:
        test = subprocess.Popen(killer.command(), env=killer.environment(switch), cwd=here, text=True, errors="replace",
                                stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True)
        try:
            run.output, _ = test.communicate(timeout=TIMEOUT_S)
            run.passed = test.returncode == 0
            run.how = f"exit {test.returncode}"
        except subprocess.TimeoutExpired:
            run.how = f"still running after {TIMEOUT_S} s"
            test.terminate()  # check ends the group, and its children that have one of their own
            with contextlib.suppress(subprocess.TimeoutExpired):
                test.communicate(timeout=10)
            test.kill()
            test.wait()
    run.seconds = time.monotonic() - start
    # Nobody notices anything in a case that does not exist.
    if run.passed and re.search(r"Checks: 0\b", run.output):
        run.passed, run.how = False, "there is no such case"
    return run


def run_all(pairs):
    with concurrent.futures.ThreadPoolExecutor(JOBS) as pool:
        yield from pool.map(lambda pair: run_killer(*pair), pairs)


def switches():
    """The names of the table in base/mutation.h."""
    return re.findall(r"^\tM\((\w+),", (part.TOP / "base/mutation.h").read_text(), re.MULTILINE)


def need_switches():
    """A build without them cannot notice anything; one with them refuses a name that is in no table."""
    killer = rule("a_commit_survives")
    run = run_killer(killer, "NO_SUCH_SWITCH")
    if run.passed:
        raise part.Skip("this build has no switches: configure it with -DPROTOFS_MUTATIONS=ON")
    if run.how != f"exit {UNKNOWN_EXIT}" or "there is no switch" not in run.output:
        raise AssertionError(f"an unknown switch does not end the program: {run.how}\n{run.output[-500:]}")


def choose(r, names):
    chosen = []
    for name in names:
        if not KILLERS[name].mounts or not r.short or r.random.randrange(3) == 0:
            chosen.append(name)
    if not os.access("/dev/fuse", os.R_OK | os.W_OK):
        r.note("no usable /dev/fuse: rules of the mount are left out")
        chosen = [name for name in chosen if not KILLERS[name].mounts]
    return chosen


def check_tests(r, chosen):
    """All tests without a switch; those that pass can notice something."""
    killers = list(dict.fromkeys(KILLERS[name] for name in chosen))
    good = set()
    for run in run_all([(killer, "") for killer in killers]):
        if run.passed:
            good.add(run.killer)
        else:
            r.fail(f"{run.killer} fails without any switch, {run.how}:\n{run.output[-2000:]}")
    r.tried("tests, each without a switch", len(killers))
    return good


def one_round(r, chosen, good):
    for run in run_all([(KILLERS[name], name) for name in chosen if KILLERS[name] in good]):
        if "there is no switch" in run.output:
            r.fail(f"{run.switch} is in base/mutation.h, but not in this build: build anew")
        elif run.passed:
            r.fail(f"{run.switch}: nothing notices it; {run.killer.repeat(run.switch)} passes")
        r.tried("rules broken, one at a time, and a test asked")


def main(r):
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    need_switches()
    names = switches()
    for name in names:
        if name not in KILLERS:
            r.fail(f"{name}: no test is named for it in {Path(__file__).name}")
    for name in KILLERS:
        if name not in names:
            r.fail(f"{name}: base/mutation.h has no such switch")
    chosen = choose(r, [name for name in names if name in KILLERS])
    # In the short form they run beside this one, as tests of their own.
    good = {KILLERS[name] for name in chosen} if r.short else check_tests(r, chosen)
    one_round(r, chosen, good)
    for _ in range(ROUNDS_MAX - 1):
        if r.short or r.seconds_left() <= 0 or r.failed():
            break
        one_round(r, chosen, good)
    r.tried("switches", len(chosen))


part.run(main, "every switch that breaks a rule makes a test fail")
