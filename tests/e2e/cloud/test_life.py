"""
Whole lives of a filesystem, checked against a model after each step. lib/life/ has the parts.

The fixed lives take every step once. Of most groups, SEED selects half, unless PROTOFS_TEST_LONG is set. Then LIVES fresh ones
run from SEED on, JOBS at a time. LIFE replaces those by the plan that a failure has printed.
"""
import os

import pytest

from lib import LONG, SEED, fail, need, sample
from life.plan import OPERATIONS, Plan
from life.runner import run_lives, shrink

LIVES = int(os.environ.get("LIVES") or 3)
JOBS = int(os.environ.get("JOBS") or 3)
SHRINK_S = float(os.environ.get("SHRINK") or 60)
AZURITE_LIVES = int(os.environ.get("AZURITE_LIVES") or 0)  # fresh ones
CEPH_SHARE = 20  # one life in so many

# tests/mutations/ownership.toml relies on the first two groups.
TAKE_OVERS = [
    "cloud: misdirect_blank_machine remains, misdirect_replica rolled_back, misdirect_replica diverged, misdirect_owner diverged",
    "lazy: seize b running, follow a, seize c committing, use_deposed_store, move a umount, take_back stopped, take_back writing",
    "s3: configure sse, misdirect_blank_machine empty, misdirect_replica empty, misdirect_owner empty, misdirect_new_store",
    "encrypted: change_passphrase, misdirect_blank_machine unreachable, misdirect_replica unreachable, misdirect_owner foreign,"
    " misdirect_owner rolled_back, misdirect_new_store, take_back_older_bucket",
]
CLAIMS = [
    "claim lazy no_undo: seize b backed_up, use_deposed_store, move a release, use_released_store, stop_in_outage c,"
    " stop_for_two_waiters, lose_disk b",
    "claim cloud standard uncompressed: kill_in_claim b released, kill_in_stop release, lose_race c holds,"
    " misdirect_released_store unreachable, create_stranger raced, seize a running",
]
REPAIRS_AND_RESTORES = [
    "encrypted no_undo standard: undelete record snapshot, undelete file bucket, revert_to_snapshot",
    "claim no_undo standard uncompressed: gc compact, move b release, gc compact, try_restore cp, restore backup, export bucket",
    "claim quota: write, root rollback, snapshot, roll_back_snapshot, gc files, rewrite_record sed, exceed_quota,"
    " replace_record shell, replace_record lines, restart umount, kill_during snapshot umount, try_restore cp, copy_back rsync",
    "claim encrypted: move b signal, damage_store data_and_table stopped, damage_bucket manifest missing stopped, lose_bucket stopped,"
    " move a signal, roll_back_bucket move stopped, move b signal, damage_both nothing, export bucket",
    "claim uncompressed: damage_bucket newest_manifest corrupt crashed, damage_store part crashed, lose_roots files away unreachable",
    "claim lazy: stop_for_two_waiters, roll_back_bucket move crashed",
    "claim evicting small_blocks: lose_bucket running, heal_bucket, return_with_last_copy, restore backup, evict gc",
    "no_undo small_blocks uncompressed: return_with_last_copy #50",
    "encrypted evicting small_blocks: evict_by_path, pin evicted crashed",
]
CLUSTERS_AND_PRUNING = [
    "cluster cloud: gc compact, promote, misdirect_cluster unreachable, force_both_members",
    "cluster encrypted no_undo quota standard: recover_cluster, take_over_cluster",
    "short_retention: pause_while_pruning committing, pause_while_pruning claiming",
]
SHARED = [
    "cluster shared: write, snapshot, promote, gc compact, misdirect_cluster unreachable, force_both_members",
    "cluster cloud encrypted feed quota shared: exceed_quota, recover_cluster, write, take_over_cluster",
]
LAPTOPS = [
    "claim lazy: travel b offline returns, travel c paused seized",
    "claim cloud encrypted: travel c offline seized, travel b paused returns",
    "lazy: pause_upload umount, pause_upload crash",
]
FEEDS = [
    "claim feed: roll_back_records, move b release, kill_during gc mount, gc compact, restore backup, roll_back_records",
    "feed lazy no_undo standard: follow b, replace_record shell, seize c running, gc all, roll_back_bucket move crashed",
    "cluster feed: replace_record lines, promote, recover_cluster, take_over_cluster",
]
FULL_DISKS = ["claim small_disk: fill_disk running, move b signal, fill_disk crashing"]

pytestmark = pytest.mark.time_limit(120 * LIVES)


def check_fixed(lives):
    need("rsync")
    chosen = lives if LONG else sample(lives, (len(lives) + 1) // 2, lives[0])
    for fault in list(run_lives(map(Plan.parse, chosen), JOBS)):
        if fault:
            fail(str(fault))


def check_fresh(plans):
    need("rsync")
    faults = []
    for count, fault in enumerate(run_lives(plans, JOBS), 1):
        if fault:
            faults.append(fault)
            print(f"LIFE='{fault.plan}' fails: {fault.error}")
        if count % 50 == 0 or count == len(plans):
            print(f"{count} of {len(plans)} lives, {len(faults)} failed")
    if faults:
        fail(str(shrink(min(faults, key=lambda fault: len(fault.plan.steps)), SHRINK_S)))


def draw(seeds, *traits):
    return [Plan.draw(seed, traits, excluded=["small_disk"] if os.geteuid() != 0 else []) for seed in seeds]


def test_the_fixed_lives_take_every_step():
    lives = TAKE_OVERS + CLAIMS + REPAIRS_AND_RESTORES + CLUSTERS_AND_PRUNING + SHARED + LAPTOPS + FEEDS + FULL_DISKS
    assert {step.name for life in lives for step in Plan.parse(life).steps} == set(OPERATIONS)


def test_a_printed_plan_can_be_repeated():
    for plan in draw(range(SEED, SEED + 100)):
        assert Plan.parse(str(plan)) == plan


def test_shrinking_keeps_only_what_the_failure_needs():
    plan = Plan.parse("claim lazy no_undo quota: write, move b release #4, snapshot, exceed_quota, gc all, write, restart umount")
    shrunk = plan.shrink(lambda plan: "lazy" in plan.traits and {"move", "gc"} <= {step.name for step in plan.steps})
    assert str(shrunk) == "claim lazy: move b release #4, gc all, restart umount"


def traits_of(life):
    return life.partition(":")[0]


@pytest.mark.parametrize("life", TAKE_OVERS, ids=traits_of)
def test_take_overs(life):
    check_fixed([life])


@pytest.mark.parametrize("life", CLAIMS, ids=traits_of)
def test_claims(life):
    check_fixed([life])


def test_repairs_and_restores():
    check_fixed(REPAIRS_AND_RESTORES)


def test_laptops():
    check_fixed(LAPTOPS)


def test_feeds():
    check_fixed(FEEDS)


def test_clusters_and_pruning():
    check_fixed(CLUSTERS_AND_PRUNING)


def test_writers_on_both_members():
    check_fixed(SHARED)


@pytest.mark.root("for a small tmpfs")
def test_full_disks():
    check_fixed(FULL_DISKS)


def test_fresh_lives():
    check_fresh([Plan.parse(os.environ["LIFE"])] if os.environ.get("LIFE") else draw(range(SEED, SEED + LIVES)))


def test_fresh_on_ceph():
    check_fresh(draw(range(SEED + LIVES, SEED + 2 * LIVES, CEPH_SHARE), "s3", "ceph"))


def test_on_azurite():
    check_fixed(["s3 azurite claim cloud small_blocks: seize b running, use_deposed_store, move a release, export bucket"])
    check_fresh(draw(range(SEED, SEED + AZURITE_LIVES), "s3", "azurite"))
