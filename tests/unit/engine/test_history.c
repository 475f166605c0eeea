/* Root batches, and stores that take their roots from a recovery point. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>

#include "engine/core.h"
#include "engine/damage.h"
#include "engine/follow.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/model/remote_model.h"
#include "tests/lib/sim/sim_disk.h"

constexpr int BATCH = ROOT_BATCH_ROOTS;
constexpr int ROOTS = 2 * BATCH + 9;

static struct remote_model remote;
static struct disk *owner_disk, *copy_disk;
static struct engine *owner, *copy;
static struct engine_pointer atom;
static struct root_history history;
static struct engine_root newest;

static struct engine *open_on(struct disk *disk)
{
	return open_engine(disk, &(struct engine_options){.reader = &remote.reader});
}

static void publish(struct engine *e, unsigned count)
{
	int r = 0;

	for (unsigned i = 0; r == 0 && i < count; i++)
		r = engine_root_publish(e, ENGINE_ROOT_EXPECT_ANY, &atom, &i, i % 5, nullptr,
					nullptr);
	ck_assert_int_eq(r, 0);
}

/* nullptr if the store has fewer. */
static struct engine_segment *nth_batch(struct engine *e, unsigned n)
{
	struct engine_segment_info info = {};
	struct engine_segment *segment;
	struct root_batch batch;

	do
		segment = batch_next(e, &info, &batch);
	while (segment && n-- > 0);
	return segment;
}

/* Takes the owner's point, and gives a new store its segments. */
static void make_copy(void)
{
	struct engine_segment_info info = {};
	struct engine_point *point;
	struct engine_position at;

	engine_abandon(copy);
	disk_free(copy_disk);
	root_history_done(&history);
	copy_disk = sim_disk_new(1);
	ck_assert_int_eq(engine_format(copy_disk, nullptr, nullptr), 0);
	copy = open_on(copy_disk);
	ck_assert_int_eq(engine_point_take(owner, ENGINE_PIN_BREAKABLE, &point), 0);
	ck_assert_int_eq(engine_point_history(owner, point, &history), 0);
	newest = point->root;
	while (engine_point_next(point, info.number, &at)) {
		engine_segment_info(owner, at.segment, &info);
		remote_model_copy(&remote, owner, at.segment);
		const struct engine_inherited inherited = {
			.uuid = info.uuid, .class = info.class, .length = at.length};
		ck_assert_int_eq(engine_inherit(copy, &inherited, nullptr), 0);
	}
	engine_point_release(point);
}

static int adopt(void)
{
	return engine_history_adopt(copy, &history, &newest, nullptr);
}

static void check_same_roots(void)
{
	for (uint64_t seq = 1; seq <= ROOTS + 1; seq++) {
		struct engine_root want = {}, got = {};
		if (engine_root_get(owner, seq, &want) != engine_root_get(copy, seq, &got) ||
		    memcmp(&want, &got, sizeof(want)) != 0)
			ck_abort_msg("root %u differs", (unsigned)seq);
	}
}

static void setup(void)
{
	remote_model_init(&remote);
	ck_assert_int_eq(disk_memory_new(1u << 30, &owner_disk), 0);
	ck_assert_int_eq(engine_format(owner_disk, nullptr, nullptr), 0);
	owner = open_on(owner_disk);
	ck_assert_int_eq(
		engine_append(owner, ENGINE_CLASS_LOG, 0, &(struct iovec){&atom, 1}, 1, &atom), 0);
	publish(owner, ROOTS);
	ck_assert_int_eq(engine_root_prune(owner, 3, false, nullptr, nullptr), 0);
	engine_history_sync(owner);
	ck_assert_int_eq(engine_root_prune(owner, 7, false, nullptr, nullptr), 0);
	copy = nullptr;
	copy_disk = nullptr;
	make_copy();
}

static void teardown(void)
{
	engine_abandon(copy);
	engine_abandon(owner);
	disk_free(copy_disk);
	disk_free(owner_disk);
	root_history_done(&history);
	remote_model_done(&remote);
}

START_TEST(old_roots_are_fetched_on_demand)
{
	struct engine_root root, want, got;

	ck_assert_int_eq(adopt(), 0);
	ck_assert_uint_lt(history.records.size, 1000);
	ck_assert_uint_eq(remote.reads, 0);
	remote.read_error = -ETIMEDOUT;
	ck_assert_int_eq(engine_root_get(copy, 7, &root), -ETIMEDOUT);
	ck_assert_int_eq(engine_root_since(copy, 0, &root), -ETIMEDOUT);
	remote.read_error = 0;
	check_same_roots();
	for (uint64_t seq = 7; seq <= ROOTS; seq += BATCH / 2) {
		ck_assert_int_eq(engine_root_get(owner, seq, &root), 0);
		ck_assert_int_eq(engine_root_since(owner, root.time_ns, &want), 0);
		ck_assert_int_eq(engine_root_since(copy, root.time_ns, &got), 0);
		ck_assert_uint_eq(got.seq, want.seq);
	}
}
END_TEST

START_TEST(pruning_removes_batches_and_survives_a_restart)
{
	ck_assert_int_eq(adopt(), 0);
	ck_assert_int_eq(engine_root_prune(owner, BATCH + 5, false, nullptr, nullptr), 0);
	ck_assert_int_eq(engine_root_prune(copy, BATCH + 5, false, nullptr, nullptr), 0);
	engine_history_sync(copy);
	ck_assert_ptr_null(nth_batch(copy, 1));
	engine_abandon(copy);
	copy = open_on(copy_disk);
	check_same_roots();
}
END_TEST

START_TEST(a_batch_of_dropped_roots_is_replaced)
{
	/* Fingerprints have 16 bits, so new roots may by chance pass for the old ones. */
	const struct uuid stale = *engine_segment_uuid(nth_batch(owner, 1));
	for (unsigned tries = 0; tries < 3 && engine_segment_find(owner, &stale); tries++) {
		ck_assert_int_eq(roots_cut(owner, ROOTS - 20, nullptr), 0);
		publish(owner, 20);
		engine_history_sync(owner);
	}
	make_copy();
	ck_assert_int_eq(adopt(), 0);
	check_same_roots();
}
END_TEST

START_TEST(a_lost_batch_costs_only_its_roots_unless_the_log_has_them)
{
	CLEANUP(segment_ranges_done) struct segment_ranges lost = {};
	const struct segment_range range = {*engine_segment_uuid(nth_batch(owner, 0)), 4096, 8192};
	struct engine_root root;

	ck_assert_int_eq(segment_ranges_add(&lost, &range), 0);
	ck_assert_int_eq(engine_damage_lose(copy, &lost, nullptr), 0);
	ck_assert_int_eq(adopt(), 0);
	engine_history_sync(copy);
	ck_assert_int_eq(engine_root_get(copy, 7, &root), 0);
	ck_assert_int_eq(engine_root_get(copy, 100, &root), -ENOENT);
	ck_assert_int_eq(engine_root_get(copy, BATCH, &root), 0);

	ck_assert_int_eq(engine_damage_lose(owner, &lost, nullptr), 0);
	engine_history_sync(owner);
	ck_assert_ptr_null(engine_segment_find(owner, &range.segment));
	make_copy();
	ck_assert_int_eq(adopt(), 0);
	check_same_roots();
}
END_TEST

START_TEST(a_point_without_history_voids_the_batches)
{
	uint64_t first, last;

	root_history_done(&history);
	ck_assert_int_eq(adopt(), 0);
	engine_root_range(copy, &first, &last);
	ck_assert_uint_eq(first, ROOTS);
}
END_TEST

START_TEST(adoption_resumes_after_a_power_cut)
{
	bool done = false;

	for (uint64_t cut = 0; !done; cut++) {
		make_copy();
		sim_disk_cut_after(copy_disk, cut);
		done = adopt() == 0;
		engine_abandon(copy);
		struct disk *before = copy_disk;
		copy_disk = sim_disk_crash(before, cut);
		disk_free(before);
		copy = open_on(copy_disk);
		ck_assert(done || adopt() == 0);
		check_same_roots();
	}
}
END_TEST

START_TEST(invalid_histories_are_refused)
{
	history.records.size--;
	ck_assert_int_eq(adopt(), -EINVAL);
	history.records.size++;
	ck_assert(!root_history_is_valid(&history, ROOTS - 1));
	ck_assert(!root_history_is_valid(&history, ROOTS + ROOT_HISTORY_ROOTS_MAX));
	history.first = ROOTS;
	ck_assert_int_eq(adopt(), -EINVAL);
	history.first = 0;
	ck_assert_int_eq(adopt(), -EINVAL);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("engine: history");
	TCase *cases = tcase_create("history");

	tcase_add_checked_fixture(cases, setup, teardown);
	tcase_set_timeout(cases, 300);
	tcase_add_test(cases, old_roots_are_fetched_on_demand);
	tcase_add_test(cases, pruning_removes_batches_and_survives_a_restart);
	tcase_add_test(cases, a_batch_of_dropped_roots_is_replaced);
	tcase_add_test(cases, a_lost_batch_costs_only_its_roots_unless_the_log_has_them);
	tcase_add_test(cases, a_point_without_history_voids_the_batches);
	tcase_add_test(cases, adoption_resumes_after_a_power_cut);
	tcase_add_test(cases, invalid_histories_are_refused);
	suite_add_tcase(suite, cases);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
