/* A name that depends on an atom survives a power cut only with that atom. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "engine/engine.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/tree_fixture.h"
#include "tree/dependency.h"

static const struct engine_options engine_options = {.flush_interval_ms = 3600000};
static const struct tree_options tree_options = {.no_flusher = true};

static struct disk *disk;
static struct engine *engine;
static struct tree *tree;
static struct engine_segment *atoms;

static void add(const char *name)
{
	const struct tree_new wanted = {
		.parent = TREE_TOP, .name = name, .mode = S_IFLNK | 0777, .target = "atom"};
	char payload[100] = "";
	const struct iovec iov = {.iov_base = payload, .iov_len = sizeof(payload)};
	struct engine_pointer pointer;
	struct tree_attr attr;

	ck_assert_int_eq(engine_append(engine, ENGINE_CLASS_LOG, 0, &iov, 1, &pointer), 0);
	atoms = engine_segment_find(engine, &pointer.segment);
	const struct engine_position end = {atoms, pointer.offset + ENGINE_FRAME_HEADER_SIZE +
							   sizeof(payload)};
	ck_assert_int_eq(tree_depend_on(tree, &end, nullptr, nullptr), 0);
	ck_assert_int_eq(tree_make(tree, &wanted, &attr), 0);
}

static void commit_only_the_log(void)
{
	struct engine_segment_info info = {.number = 0};
	struct engine_position all = {.length = UINT64_MAX};

	while ((all.segment = engine_segment_next(engine, info.number))) {
		engine_segment_info(engine, all.segment, &info);
		if (info.class == ENGINE_CLASS_TREE_LOG)
			ck_assert_int_eq(engine_commit(engine, &all, 1, nullptr), 0);
	}
}

static bool survives(const char *name)
{
	struct disk *crashed = sim_disk_crash(disk, 1);
	struct engine *recovered;
	struct tree *replayed;
	struct tree_attr attr;

	recovered = open_engine(crashed, nullptr);
	replayed = open_tree(recovered, &tree_options);
	ck_assert(!tree_is_damaged(replayed));
	const int r = tree_lookup(replayed, TREE_TOP, name, &attr);
	ck_assert(r == 0 || r == -ENOENT);
	close_tree_and_engine(replayed, recovered);
	disk_free(crashed);
	return r == 0;
}

static void set_up(void)
{
	disk = sim_disk_new(7);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	engine = open_engine(disk, &engine_options);
	tree = open_tree(engine, &tree_options);
	add("first");
	add("second");
}

static void tear_down(void)
{
	close_tree_and_engine(tree, engine);
	disk_free(disk);
}

START_TEST(replay_stops_at_a_missing_atom)
{
	ck_assert_int_eq(tree_rename(tree, TREE_TOP, "first", TREE_TOP, "renamed", 0), 0);
	commit_only_the_log();
	ck_assert(survives("first"));
	ck_assert(!survives("second"));
	ck_assert_int_eq(tree_sync(tree, TREE_TOP, nullptr, nullptr), 0);
	ck_assert(survives("second") && survives("renamed"));
}
END_TEST

START_TEST(a_dropped_name_stays_dropped)
{
	const struct uuid uuid = *engine_segment_uuid(atoms);

	commit_only_the_log();
	struct disk *crashed = sim_disk_crash(disk, 1);
	tear_down();
	disk = crashed;
	engine = open_engine(disk, &engine_options);
	tree = open_tree(engine, &tree_options);
	ck_assert_int_eq(engine_segment_remove(engine, engine_segment_find(engine, &uuid)), 0);
	ck_assert(!survives("second"));
}
END_TEST

START_TEST(a_sync_covers_earlier_segments)
{
	engine_roll(engine, ENGINE_CLASS_LOG);
	add("third");
	add("fourth");
	ck_assert_int_eq(tree_sync(tree, TREE_TOP, nullptr, nullptr), 0);
	ck_assert(survives("fourth"));
}
END_TEST

START_TEST(a_checkpoint_commits_the_atoms)
{
	struct engine_segment_info info;

	ck_assert_int_eq(tree_checkpoint(tree, true), 0);
	engine_segment_info(engine, atoms, &info);
	ck_assert_uint_eq(info.durable, info.length);
}
END_TEST

START_TEST(a_removed_segment_holds_nothing_back)
{
	const struct uuid uuid = *engine_segment_uuid(atoms);
	const struct iovec iov = {.iov_base = &(char){}, .iov_len = 1};

	ck_assert_int_eq(engine_segment_remove(engine, atoms), 0);
	ck_assert_int_eq(tree_sync(tree, TREE_TOP, nullptr, nullptr), 0);
	ck_assert(survives("second"));
	/* Nor does a shorter copy of it. */
	ck_assert_int_eq(engine_segment_create(engine, &uuid, &atoms), 0);
	ck_assert_int_eq(engine_segment_append(engine, atoms, &iov, 1, nullptr), 0);
	ck_assert_int_eq(engine_sync(engine, nullptr), 0);
	ck_assert(survives("second"));
}
END_TEST

static uint64_t log_length(const struct engine_point *point)
{
	struct engine_segment_info info = {.number = 0};
	struct engine_position at;
	uint64_t length = 0;

	while (engine_point_next(point, info.number, &at)) {
		engine_segment_info(engine, at.segment, &info);
		length += info.class == ENGINE_CLASS_TREE_LOG ? at.length : 0;
	}
	return length;
}

START_TEST(a_point_has_no_later_name)
{
	struct engine_point *point;

	ck_assert_int_eq(tree_sync(tree, TREE_TOP, nullptr, nullptr), 0);
	/* Such a point reads its lengths at each lookup, like any other whose thread is delayed. */
	ck_assert_int_eq(engine_point_take(engine, ENGINE_PIN_UPLOAD, &point), 0);
	const uint64_t before = log_length(point);
	ck_assert_uint_gt(before, 0);
	add("third");
	ck_assert_int_eq(tree_sync(tree, TREE_TOP, nullptr, nullptr), 0);
	ck_assert_uint_eq(log_length(point), before);
	engine_point_release(point);
}
END_TEST

START_TEST(a_name_in_a_new_segment_is_logged_in_a_later_one)
{
	engine_roll(engine, ENGINE_CLASS_LOG);
	add("third");
	struct engine_segment_info info = {.number = engine_segment_number(atoms)};
	struct engine_segment *later = engine_segment_next(engine, info.number);

	ck_assert_ptr_nonnull(later);
	engine_segment_info(engine, later, &info);
	ck_assert_int_eq(info.class, ENGINE_CLASS_TREE_LOG);
	add("fourth");
	ck_assert_uint_eq(engine_number_last(engine), info.number);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("dependency");
	TCase *tests = tcase_create("dependency");
	tcase_set_timeout(tests, 60);
	tcase_add_checked_fixture(tests, set_up, tear_down);
	tcase_add_test(tests, replay_stops_at_a_missing_atom);
	tcase_add_test(tests, a_dropped_name_stays_dropped);
	tcase_add_test(tests, a_sync_covers_earlier_segments);
	tcase_add_test(tests, a_checkpoint_commits_the_atoms);
	tcase_add_test(tests, a_removed_segment_holds_nothing_back);
	tcase_add_test(tests, a_point_has_no_later_name);
	tcase_add_test(tests, a_name_in_a_new_segment_is_logged_in_a_later_one);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
