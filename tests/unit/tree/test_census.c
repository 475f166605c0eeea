/* When a large tree is scanned or rewritten, and how close the estimates are in between. */
#include <check.h>
#include <errno.h>
#include <linux/falloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "engine/disk.h"
#include "engine/resident.h"
#include "tests/lib/model/remote_model.h"
#include "tests/lib/tree_fixture.h"
#include "tree/core.h"
#include "tree/gc/references.h"
#include "tree/gc/tally.h"

#define NEAR(value, wanted, percent)                                                               \
	ck_assert_double_eq_tol((double)(value), (double)(wanted),                                 \
				(double)(wanted) * (percent) / 100)

/* The empty files make runs of 700 KiB, which count as large here. */
constexpr int MIB = 1 << 20;
constexpr int SIZE = 16 * MIB;
constexpr int FILES = 2500;
constexpr int LARGE_SIZE = 256 << 10;

static struct disk *disk;
static struct engine *engine;
static struct remote_model bucket;
static struct tree *tree;
static uint64_t big;
static struct uuid first_run;

static struct tree *start_tree(bool follows)
{
	const struct tree_options options = {
		.no_flusher = true, .follows = follows, .garbage_min = MIB, .data_size = SIZE / 4};
	struct tree *opened;

	opened = open_tree(engine, &options);
	opened->gc->large_size = LARGE_SIZE;
	return opened;
}

/* Writes no checkpoint, like a crash. */
static void remount(void)
{
	OK(tree_close(tree, nullptr));
	tree = start_tree(false);
}

static const char *name_of(int number)
{
	static char name[16];

	(void)snprintf(name, sizeof(name), "%d", number);
	return name;
}

static uint64_t make(const char *name)
{
	const struct tree_new wanted = {.parent = TREE_TOP, .name = name, .mode = S_IFREG | 0600};
	struct tree_attr attr;

	OK(tree_make(tree, &wanted, &attr));
	return attr.inode;
}

static int put(uint64_t inode, uint64_t size)
{
	static const uint8_t data[MIB] = {1};
	int r = 0;

	for (uint64_t at = 0; r == 0 && at < size; at += MIB)
		r = tree_write(tree, inode, data, (size_t)min_u64(size, MIB), at, 0);
	OK(tree_flush(tree));
	return r;
}

static void setup_on(uint64_t disk_size)
{
	OK(disk_memory_new(disk_size, &disk));
	OK(engine_format(disk, nullptr, nullptr));
	remote_model_init(&bucket);
	engine = open_engine(disk, &(struct engine_options){.reader = &bucket.reader});
	tree = start_tree(false);
	big = make("big");
	OK(put(big, SIZE));
	for (int i = 1; i < FILES; i++)
		(void)make(name_of(i));
	OK(tree_collect(tree, true));
	first_run = tree->index->run_set->runs[0]->name.uuid;
	remount();
}

static void setup(void)
{
	setup_on((uint64_t)1 << 30);
}

static void setup_small(void)
{
	setup_on((uint64_t)96 * MIB);
}

static void teardown(void)
{
	close_tree_and_engine(tree, engine);
	disk_free(disk);
	remote_model_done(&bucket);
}

static struct tree_usage usage_of(struct tree *of)
{
	const uint64_t censuses = atomic_load(&of->gc->censuses);
	struct tree_usage usage;

	OK(tree_usage(of, &usage));
	ck_assert_uint_eq(atomic_load(&of->gc->censuses), censuses);
	return usage;
}

/* What the collector thread does, after any pause. Returns the censuses that it took. */
static uint64_t background(void)
{
	const uint64_t censuses = atomic_load(&tree->gc->censuses);

	tree->gc->usage.next_ms = 0;
	if (gc_is_due(tree->gc))
		OK(gc_run(tree->gc, false));
	ck_assert_int_ge(gc_run_census(tree->gc), 0);
	OK(gc_run_idle(tree->gc));
	return atomic_load(&tree->gc->censuses) - censuses;
}

static bool is_rewritten(void)
{
	return !run_set_has(tree->index->run_set, &first_run);
}

static void snapshot(const char *name)
{
	struct tree_snapshot made;

	OK(tree_snapshot_make(tree, name, &made));
}

START_TEST(mounts_and_followers_know_the_usage_without_a_scan)
{
	struct tree *follower = start_tree(true);
	struct tree_quota quota;

	ck_assert_uint_eq(background(), 0);
	OK(put(make("new"), SIZE / 2));
	remount();
	OK(tree_follow(follower, nullptr));
	for (int i = 0; i < 2; i++) {
		struct tree *of = i ? follower : tree;
		ck_assert(allocated_is_known(of->log));
		ck_assert_uint_eq(usage_of(of).files, FILES + 1);
		NEAR(usage_of(of).live, 1.5 * (double)SIZE, 4);
		tree_set_quota(of, UINT64_MAX);
		OK(tree_quota(of, &quota));
		ck_assert_uint_eq(quota.used, SIZE + SIZE / 2);
	}
	OK(tree_close(follower, nullptr));
}
END_TEST

static void forget_usage(void)
{
	allocated_forget(tree->log);
	log_set_census(tree->log, (struct census_record){});
}

START_TEST(the_tree_of_an_earlier_version_is_estimated_and_counted_once)
{
	forget_usage();
	NEAR(usage_of(tree).files, FILES, 5);
	NEAR(usage_of(tree).live, SIZE, 6);
	ck_assert_uint_eq(background(), 1);
	remount();
	ck_assert_uint_eq(background(), 0);
	ck_assert_uint_eq(usage_of(tree).files, FILES);
}
END_TEST

START_TEST(only_a_write_near_the_quota_waits_for_that_count)
{
	forget_usage();
	tree_set_quota(tree, (uint64_t)2 * SIZE);
	const uint64_t inode = make("new");
	OK(put(inode, MIB));
	ck_assert(!allocated_is_known(tree->log));
	OK(put(inode, SIZE));
	ck_assert_int_eq(put(make("more"), 1), -EDQUOT);
}
END_TEST

/* The second case is too small to skip the census, and too large to rewrite for nothing. */
START_TEST(snapshots_that_hold_little_expire_without_a_rewrite)
{
	tree->gc->large_size = _i ? MIB : LARGE_SIZE;
	for (int hour = 0; hour < 5; hour++) {
		snapshot("hourly");
		OK(put(big, 1));
		OK(tree_snapshot_remove(tree, "hourly"));
		ck_assert_int_eq(background() > 0, _i);
		ck_assert(!is_rewritten());
	}
}
END_TEST

/* Among many others, it is found only by age. */
START_TEST(a_snapshot_that_holds_much_is_reclaimed_after_a_remount)
{
	snapshot("old");
	OK(tree_unlink(tree, TREE_TOP, "big"));
	for (int i = 0; i < (_i ? 100 : 1); i++)
		snapshot(name_of(i));
	(void)background();
	ck_assert(!is_rewritten());
	NEAR(usage_of(tree).only_snapshots, SIZE, 1);
	OK(tree_snapshot_remove(tree, "old"));
	remount();
	if (_i)
		tree->log->census.time_s -= 3600;
	(void)background();
	ck_assert_uint_lt(census_stored(tree->gc), SIZE / 8);
	remount();
	ck_assert_uint_eq(background(), 0);
}
END_TEST

START_TEST(an_idle_tree_relocates_what_pays)
{
	const struct tree_attr attr = {.size = SIZE / 16 * 10};
	struct tree_attr unused;

	OK(tree_set(tree, big, TREE_SET_SIZE, &attr, &unused));
	remount();
	OK(gc_run_idle(tree->gc));
	ck_assert_uint_gt(atomic_load(&tree->gc->copied), 0);
	ck_assert_uint_lt(census_stored(tree->gc), attr.size + MIB);
}
END_TEST

START_TEST(an_evicted_segment_stays_until_half_of_it_is_garbage)
{
	struct engine_part parts[16];

	OK(engine_seal(engine, nullptr, nullptr));
	for (size_t i = engine_parts(engine, parts, ARRAY_SIZE(parts)); i-- > 0;) {
		remote_model_copy(&bucket, engine, parts[i].segment);
		if (parts[i].size >= MIB)
			OK(engine_evict(engine, parts[i].segment, 0, parts[i].away, nullptr));
	}
	for (uint64_t at = 0; at < SIZE; at += MIB)
		OK(tree_allocate(tree, big, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, at,
				 _i ? MIB / 8 * 5 : MIB / 8 * 3));
	OK(gc_run_idle(tree->gc));
	ck_assert_uint_eq(atomic_load(&tree->gc->collections), 1);
	ck_assert_int_eq(bucket.reads > 0, _i);

	const uint64_t censuses = atomic_load(&tree->gc->censuses);
	OK(gc_run_idle(tree->gc));
	ck_assert_uint_eq(atomic_load(&tree->gc->censuses), censuses);
}
END_TEST

START_TEST(a_census_writes_due_checkpoints_and_ends_at_a_stop)
{
	struct tree_estimate estimate;

	OK(put(big, 1));
	tree->gc->checkpoint_due_ms = 1;
	OK(tree_estimate(tree, false, &estimate));
	ck_assert(!checkpoint_has_changes(tree->gc));
	NEAR(estimate.live, SIZE, 6);
	OK(tree_unlink(tree, TREE_TOP, "big"));
	atomic_store(&tree->gc->stop_wanted, true);
	ck_assert_int_eq(gc_run(tree->gc, false), -ECANCELED);
	remount();
	ck_assert(gc_is_due(tree->gc));
}
END_TEST

START_TEST(a_waiting_writer_gets_a_rewrite_only_if_that_gives_it_space)
{
	struct goal goal = {.percent = LIVE_PERCENT_FULL, .size = (uint64_t)1 << 40};
	struct tree_attr unused;

	OK(tree_set(tree, big, TREE_SET_SIZE, &(struct tree_attr){.size = SIZE - MIB / 2},
		    &unused));
	atomic_store(&tree->gc->writer_collects, true);
	mutex_lock(&tree->gc->lock);
	OK(gc_collect(tree->gc, &goal));
	mutex_unlock(&tree->gc->lock);
	ck_assert(!is_rewritten());
	/* The collection's own checkpoint moves the free space, so approach it from above. */
	for (int64_t lack = MIB; !is_rewritten() && lack > -MIB; lack -= MIB / 8) {
		goal.size = (uint64_t)(free_space_for(tree->gc, USE_GROWTH) + lack);
		mutex_lock(&tree->gc->lock);
		OK(gc_collect(tree->gc, &goal));
		mutex_unlock(&tree->gc->lock);
	}
	ck_assert(is_rewritten());
}
END_TEST

static void punch(uint64_t offset, uint64_t size)
{
	OK(tree_allocate(tree, big, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, offset, size));
}

static int take_beyond_free(uint64_t lack)
{
	return free_space_take(tree->gc, (uint64_t)free_space_for(tree->gc, USE_GROWTH) + lack);
}

START_TEST(a_refused_writer_does_not_keep_a_smaller_one_from_the_garbage)
{
	punch(0, MIB / 2);
	ck_assert_int_eq(take_beyond_free(SIZE), -ENOSPC);
	ck_assert(!is_rewritten());
	tree->gc->retry_ms = UINT64_MAX;
	OK(take_beyond_free(MIB / 8));
}
END_TEST

/* That writer's open file will make the unmount fail. */
START_TEST(an_unmount_lets_a_waiting_writer_collect)
{
	OK(tree_unlink(tree, TREE_TOP, "big"));
	atomic_store(&tree->gc->stop_wanted, true);
	OK(take_beyond_free(SIZE / 2));
}
END_TEST

static void ignore_begin(void *)
{
}

/* Nothing is evicted, as during an outage. The automatic limit then holds back no copy. */
START_TEST(a_step_that_relies_on_eviction_does_not_fill_the_disk)
{
	static const struct engine_eviction eviction = {.automatic = true, .begins = ignore_begin};

	for (int i = FILES; i < 2 * FILES; i++)
		(void)make(name_of(i));
	ck_assert_int_eq(put(big, UINT32_MAX), -ENOSPC);
	const uint64_t stored = census_stored(tree->gc);
	for (uint64_t at = 0; at < stored; at += MIB)
		punch(at, MIB / 4);
	engine_set_eviction(engine, &eviction);
	OK(tree_collect(tree, true));
	ck_assert_uint_lt(census_stored(tree->gc), stored / 100 * 85);
}
END_TEST

static bool listing_skips(void)
{
	atomic_store(&tree->index->skipped, 0);
	OK(index_each(tree->index, key_of(ITEM_NAME, TREE_TOP, 0), nullptr, nullptr));
	return atomic_load(&tree->index->skipped) > 0;
}

START_TEST(young_tombstones_go_without_a_rewrite)
{
	struct tree_attr attr;

	for (int i = FILES; i < FILES + TOMBSTONES_MANY; i++) {
		(void)make(name_of(i));
		OK(tree_unlink(tree, TREE_TOP, name_of(i)));
	}
	OK(tree_unlink(tree, TREE_TOP, "big"));
	ck_assert(listing_skips());
	OK(checkpoint_purge(tree->gc));
	ck_assert(!listing_skips() && !is_rewritten());
	ck_assert_int_eq(tree_lookup(tree, TREE_TOP, "big", &attr), -ENOENT);
	for (int i = 1; i <= TOMBSTONES_MANY; i++)
		OK(tree_unlink(tree, TREE_TOP, name_of(i)));
	for (int i = 0; i < 2; i++)
		OK(checkpoint_purge(tree->gc));
	ck_assert(!listing_skips());
}
END_TEST

constexpr int PAGES = 1 << 18; /* of a full segment */

/* Visits each page of segment 1 once, out of order. */
static struct extent scattered(uint64_t i)
{
	return (struct extent){.pointer = pointer_make(1, i * 40503 % PAGES * PAGE_SIZE_),
			       .pages = 1};
}

/* The present has every fourth page, as _i + 1 clones; a snapshot has every second. */
START_TEST(a_tally_in_ten_terabytes_is_close)
{
	struct tallies tallies;
	int r = 0;

	tallies_init(&tallies, (uint64_t)10 << 40);
	struct tally *tally = tally_of(&tallies, 1);
	for (uint64_t i = 0; i < PAGES; i += 2) {
		const struct extent extent = scattered(i);
		for (int clone = 0; i % 4 == 0 && clone <= _i; clone++)
			r |= tally_add(&tallies, tally, &extent, true);
		r |= tally_add(&tallies, tally, &extent, false);
	}
	OK(r);
	tallies_finish(&tallies);
	NEAR(tally->present, 256 * MIB, _i ? 8 : 1e-9);
	NEAR(tally->live, 512 * MIB, 5);
	ck_assert_uint_le(tally->capacity * sizeof(*tally->samples), 2048);
	tallies_done(&tallies);
}
END_TEST

START_TEST(references_that_do_not_fit_are_sampled)
{
	uint64_t exclusive[3] = {};
	struct references *references;

	int r = references_new(3, 1 << 14, &references);
	r |= references_add(references, &(struct extent){.pointer = pointer_make(2, 0), .pages = 1},
			    2);
	for (uint64_t i = 0; i < (uint64_t)2 * PAGES; i += i < PAGES ? 1 : 4) {
		const struct extent extent = scattered(i);
		r |= references_add(references, &extent, i < PAGES ? 1 : REFERENCE_SHARED);
	}
	OK(r);
	references_sum(references, exclusive);
	NEAR(exclusive[1], 768 * MIB, 1);
	ck_assert_uint_eq(exclusive[2], PAGE_SIZE_);
	references_free(references);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("tree");
	TCase *large = tcase_create("large"), *samples = tcase_create("samples");
	tcase_set_timeout(large, 120);
	tcase_add_checked_fixture(large, setup, teardown);
	tcase_add_test(large, mounts_and_followers_know_the_usage_without_a_scan);
	tcase_add_test(large, the_tree_of_an_earlier_version_is_estimated_and_counted_once);
	tcase_add_test(large, only_a_write_near_the_quota_waits_for_that_count);
	tcase_add_loop_test(large, snapshots_that_hold_little_expire_without_a_rewrite, 0, 2);
	tcase_add_loop_test(large, a_snapshot_that_holds_much_is_reclaimed_after_a_remount, 0, 2);
	tcase_add_test(large, an_idle_tree_relocates_what_pays);
	tcase_add_loop_test(large, an_evicted_segment_stays_until_half_of_it_is_garbage, 0, 2);
	tcase_add_test(large, a_census_writes_due_checkpoints_and_ends_at_a_stop);
	tcase_add_test(large, a_waiting_writer_gets_a_rewrite_only_if_that_gives_it_space);
	tcase_add_test(large, young_tombstones_go_without_a_rewrite);
	suite_add_tcase(suite, large);
	TCase *full = tcase_create("full");
	tcase_set_timeout(full, 120);
	tcase_add_checked_fixture(full, setup_small, teardown);
	tcase_add_test(full, a_refused_writer_does_not_keep_a_smaller_one_from_the_garbage);
	tcase_add_test(full, an_unmount_lets_a_waiting_writer_collect);
	tcase_add_test(full, a_step_that_relies_on_eviction_does_not_fill_the_disk);
	suite_add_tcase(suite, full);
	tcase_set_timeout(samples, 120);
	tcase_add_loop_test(samples, a_tally_in_ten_terabytes_is_close, 0, 2);
	tcase_add_test(samples, references_that_do_not_fit_are_sampled);
	suite_add_tcase(suite, samples);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
