/* What the loss of a whole segment or of a range of the log costs, in a store and in a restored one. */
#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/clock.h"
#include "engine/damage.h"
#include "engine/disk.h"
#include "tests/lib/tree_fixture.h"
#include "tests/lib/wait.h"
#include "tree/check/check.h"
#include "tree/core.h"
#include "tree/loss.h"

constexpr int LARGE = 256 << 10;
enum fault { FAULT_LOST, FAULT_ABSENT, FAULT_LOST_RESTORED, FAULT_SHORT_RESTORED, FAULTS };

static struct disk *disk;
static struct engine *engine;
static struct tree *tree;
static char said[8192];
static uint8_t bytes[2 * LARGE];

static void note_line(void *, const char *line)
{
	(void)snprintf(said + strlen(said), sizeof(said) - strlen(said), "%s\n", line);
}

static void note_event(void *arg, const struct reterr *event)
{
	note_line(arg, event->text);
}

static void open_tree_with(struct tree_options options)
{
	options.report = note_event;
	said[0] = '\0';
	tree = open_tree(engine, &options);
}

static void close_tree(void)
{
	close_tree_and_engine(tree, engine);
	engine = open_engine(disk, nullptr);
	tree = nullptr;
}

static void new_store(void)
{
	ck_assert_int_eq(disk_memory_new((uint64_t)1 << 30, &disk), 0);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	engine = open_engine(disk, nullptr);
}

static void setup(void)
{
	memset(bytes, 'x', sizeof(bytes));
	new_store();
	open_tree_with((struct tree_options){.no_flusher = true});
}

static void teardown(void)
{
	close_tree_and_engine(tree, engine);
	disk_free(disk);
}

static uint64_t make(uint64_t parent, const char *name, uint32_t type)
{
	const struct tree_new wanted = {.parent = parent, .name = name, .mode = type | 0700};
	struct tree_attr attr;

	ck_assert_int_eq(tree_make(tree, &wanted, &attr), 0);
	return attr.inode;
}

static uint64_t fill(uint64_t inode, size_t size)
{
	ck_assert_int_eq(tree_write(tree, inode, bytes, size, 0, 0), 0);
	ck_assert_int_eq(tree_flush(tree), 0);
	return inode;
}

static uint64_t put(const char *name, size_t size)
{
	return fill(make(TREE_TOP, name, S_IFREG), size);
}

/* Returns the bytes read, or an error. */
static int read_file(const char *name)
{
	static uint8_t data[sizeof(bytes)];
	struct tree_attr attr;
	size_t got = 0;

	int r = tree_lookup(tree, TREE_TOP, name, &attr);
	if (r == 0)
		r = tree_read(tree, attr.inode, data, sizeof(data), 0, &got);
	return r < 0 ? r : (int)got;
}

/* All of the Nth segment of CLASS. */
static struct segment_range nth(enum engine_class class, int n)
{
	struct engine_segment_info info = {.number = 0};

	do {
		struct engine_segment *segment = engine_segment_next(engine, info.number);
		ck_assert_ptr_nonnull(segment);
		engine_segment_info(engine, segment, &info);
	} while (info.class != class || n-- > 0);
	return (struct segment_range){.segment = info.uuid, .to = info.length};
}

struct original {
	struct engine *engine;
	struct engine_segment *segment;
};

static int read_original(void *arg, void *data, size_t size, uint64_t offset)
{
	const struct original *from = arg;
	return segment_read(from->engine, from->segment, data, size, offset);
}

/* Replaces the store by a restored one, in which the segment HALVED (may be nullptr) is short. */
static void restore(const struct uuid *halved)
{
	struct original from = {.engine = engine};
	struct engine_segment_info info = {.number = 0};
	struct disk *old = disk;

	new_store();
	while ((from.segment = engine_segment_next(from.engine, info.number))) {
		engine_segment_info(from.engine, from.segment, &info);
		const uint64_t size = halved && uuid_equal(halved, &info.uuid) ? info.length / 2
									       : info.length;
		ck_assert_int_eq(
			engine_import_from(engine, &info.uuid, size, read_original, &from, nullptr),
			0);
	}
	ck_assert_int_eq(engine_close(from.engine, nullptr), 0);
	disk_free(old);
}

static void strike(enum fault fault, struct segment_range range)
{
	const struct segment_ranges set = {.items = &range, .count = 1};

	close_tree();
	if (fault >= FAULT_LOST_RESTORED)
		restore(fault == FAULT_SHORT_RESTORED ? &range.segment : nullptr);
	if (fault == FAULT_ABSENT)
		ck_assert_int_eq(
			engine_segment_remove(engine, engine_segment_find(engine, &range.segment)),
			0);
	else if (fault != FAULT_SHORT_RESTORED)
		ck_assert_int_eq(engine_damage_lose(engine, &set, nullptr), 0);
	open_tree_with((struct tree_options){.no_flusher = true});
}

static void write_and_checkpoint(void)
{
	(void)put("small", 10);
	(void)put("large", LARGE);
	ck_assert_int_eq(tree_checkpoint(tree, true), 0);
}

static void no_finding(void *, const char *pass, const char *text)
{
	ck_abort_msg("%s: %s", pass, text);
}

START_TEST(either_copy_of_a_run_may_go)
{
	write_and_checkpoint();
	const struct segment_range copy = nth(ENGINE_CLASS_TREE_RUN, _i % 2);
	strike((enum fault)(_i / 2), copy);
	ck_assert(read_file("small") == 10 && read_file("large") == LARGE);
	ck_assert_str_eq(said, "");
	ck_assert_int_eq(tree_rewrite_damaged(tree), 1);
	ck_assert_int_eq(tree_rewrite_damaged(tree), 0);
	ck_assert_ptr_null(engine_segment_find(engine, &copy.segment));
	strike(FAULT_ABSENT, nth(ENGINE_CLASS_TREE_RUN, 0));
	ck_assert_int_eq(read_file("large"), LARGE);
}
END_TEST

START_TEST(a_mount_rewrites_a_run_by_itself)
{
	write_and_checkpoint();
	strike(FAULT_LOST, nth(ENGINE_CLASS_TREE_RUN, 1));
	close_tree();
	open_tree_with((struct tree_options){});
	while (engine_damage_bytes(engine, ENGINE_DAMAGE_ANY) > 0)
		poll_pause();
	ck_assert_int_eq(read_file("large"), LARGE);
}
END_TEST

START_TEST(after_a_checkpoint_a_log_segment_costs_only_its_files)
{
	const int n = _i % 3;

	write_and_checkpoint();
	strike((enum fault)(_i / 3), nth(ENGINE_CLASS_TREE_LOG, n));
	(void)put("more", 1);
	close_tree();
	open_tree_with((struct tree_options){.no_flusher = true});
	ck_assert_int_eq(tree_describe_loss(tree, note_line, nullptr), 0);
	ck_assert(read_file("large") == LARGE && read_file("more") == 1);
	ck_assert(n == 0 ? read_file("small") < 0 : read_file("small") == 10);
}
END_TEST

START_TEST(replay_passes_over_lost_data)
{
	uint64_t problems;

	(void)put("large", LARGE);
	(void)put("later", 10);
	strike(_i ? FAULT_LOST_RESTORED : FAULT_LOST, nth(ENGINE_CLASS_TREE_DATA, 0));
	ck_assert(!tree_is_damaged(tree) && read_file("large") < 0 && read_file("later") == 10);
	ck_assert_int_eq(tree_check(tree, no_finding, nullptr, &problems), 0);
}
END_TEST

START_TEST(the_length_of_an_absent_segment_is_known)
{
	CLEANUP(segment_ranges_done) struct segment_ranges missing = {};

	write_and_checkpoint();
	(void)put("later", LARGE);
	const struct segment_range range = nth((enum engine_class)_i, 0);
	strike(FAULT_ABSENT, range);
	close_tree();
	open_tree_with((struct tree_options){.no_flusher = true, .assume_data = true});
	ck_assert_int_eq(tree_missing(tree, &missing), 0);
	ck_assert(segment_ranges_cover(&missing, &range));
	ck_assert_uint_eq(segment_ranges_bytes(&missing), range.to);
}
END_TEST

static void check_set_aside(const struct uuid *segment, uint64_t from, uint64_t size)
{
	char path[DISK_PATH_MAX], uuid[UUID_TEXT_LENGTH + 1];
	static uint8_t data[sizeof(bytes)];
	struct disk_file *file;
	size_t got;

	(void)snprintf(path, sizeof(path), "lost+found/%s.%020llu", uuid_format(segment, uuid),
		       (unsigned long long)from);
	ck_assert_int_eq(disk_open(disk, path, 0, &file), 0);
	ck_assert_int_eq(disk_read(file, data, sizeof(data), 0, &got), 0);
	ck_assert_uint_eq(got, size);
	ck_assert_ptr_nonnull(memmem(data, got, bytes, 20));
	disk_close(file);
}

START_TEST(a_gap_in_the_log_is_described_and_accepted)
{
	static const char *const lines[] = {"every change to files after 2",
					    "'empty' may lack its last writes\n",
					    "'old/changed' lacks later changes\n",
					    "'link' lacks later changes\n",
					    "'small' lacks later changes\n",
					    "'old/new/file' is missing\n",
					    "'?/inner' is missing\n",
					    "'snap/monday' is missing\n"};
	struct tree_snapshot snapshot;
	struct tree_attr attr;

	write_and_checkpoint();
	const struct segment_range data = nth(ENGINE_CLASS_TREE_DATA, 0);
	const uint64_t old = make(TREE_TOP, "old", S_IFDIR),
		       empty = make(TREE_TOP, "empty", S_IFREG);
	const uint64_t changed = fill(make(old, "changed", S_IFREG), 10);
	ck_assert_int_eq(tree_link(tree, changed, TREE_TOP, "link", &attr), 0);
	(void)put("whole", 10);
	struct segment_range gap = {.segment = tree->log->segment->uuid,
				    .from = tree->log->end + 3};
	const uint64_t unknown = make(TREE_TOP, "unknown", S_IFDIR);
	(void)fill(empty, 1000);
	gap.to = tree->log->end - 500;
	(void)fill(changed, 20);
	(void)make(unknown, "inner", S_IFREG);
	(void)fill(make(make(old, "new", S_IFDIR), "file", S_IFREG), LARGE);
	ck_assert_int_eq(tree_unlink(tree, TREE_TOP, "small"), 0);
	ck_assert_int_eq(tree_snapshot_make(tree, "monday", &snapshot), 0);
	const uint64_t log_end = tree->log->end;

	strike(_i ? FAULT_LOST_RESTORED : FAULT_LOST, gap);
	ck_assert_int_eq(tree_describe_loss(tree, note_line, nullptr), 1);
	for (size_t i = 0; i < ARRAY_SIZE(lines); i++)
		ck_assert_msg(strstr(said, lines[i]), "no %s in: %s", lines[i], said);
	ck_assert_ptr_null(strstr(said, "'whole'"));
	ck_assert_int_eq(tree_accept_loss(tree, nullptr), 1);
	check_set_aside(&gap.segment, 0, log_end);
	check_set_aside(&data.segment, data.to, data.to);
	close_tree();
	open_tree_with((struct tree_options){.no_flusher = true});
	(void)put("more", 1);
	ck_assert_int_eq(tree_collect(tree, true), 0);
	ck_assert(read_file("whole") == 10 && read_file("link") == 10 &&
		  read_file("large") == LARGE);
}
END_TEST

START_TEST(a_tree_without_its_log_is_not_silently_empty)
{
	(void)put("large", LARGE);
	if (_i)
		ck_assert_int_eq(tree_checkpoint(tree, true), 0);
	for (int i = 0; i < (_i ? 3 : 1); i++)
		strike(FAULT_ABSENT, nth(ENGINE_CLASS_TREE_LOG, 0));
	ck_assert_ptr_nonnull(strstr(said, "metadata log"));
	ck_assert_int_eq(tree_is_damaged(tree), _i);
}
END_TEST

static bool checkpoints_at(uint64_t now_ms)
{
	const uint32_t before = engine_number_last(engine);

	mutex_lock(&tree->gc->lock);
	ck_assert_int_eq(checkpoint_if_old(tree->gc, now_ms), 0);
	mutex_unlock(&tree->gc->lock);
	return engine_number_last(engine) != before;
}

START_TEST(the_oldest_change_makes_a_checkpoint_due)
{
	const uint64_t age_ms = CHECKPOINT_AGE_MS;

	(void)put("first", 1);
	ck_assert(!checkpoints_at(0));
	(void)put("second", 1);
	ck_assert(!checkpoints_at(age_ms - 1));
	ck_assert(checkpoints_at(age_ms));
	ck_assert(!checkpoints_at(3 * age_ms) && !checkpoints_at(5 * age_ms));
	(void)put("third", 1);
	ck_assert(!checkpoints_at(6 * age_ms) && checkpoints_at(7 * age_ms));
}
END_TEST

START_TEST(a_trickle_of_small_files_leaves_few_segments)
{
	char name[16];

	for (int i = 0; i < 270; i++) {
		(void)snprintf(name, sizeof(name), "%d", i);
		(void)put(name, 1);
		ck_assert(!checkpoints_at(0) && checkpoints_at(CHECKPOINT_AGE_MS));
	}
	ck_assert_uint_lt(tree->index->attached_count, 50);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("tree");
	TCase *tcase = tcase_create("loss");
	tcase_set_timeout(tcase, 120);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_loop_test(tcase, either_copy_of_a_run_may_go, 0, 2 * FAULTS);
	tcase_add_test(tcase, a_mount_rewrites_a_run_by_itself);
	tcase_add_loop_test(tcase, after_a_checkpoint_a_log_segment_costs_only_its_files, 0,
			    3 * FAULT_SHORT_RESTORED);
	tcase_add_loop_test(tcase, replay_passes_over_lost_data, 0, 2);
	tcase_add_loop_test(tcase, the_length_of_an_absent_segment_is_known, ENGINE_CLASS_TREE_LOG,
			    ENGINE_CLASS_TREE_RUN + 1);
	tcase_add_loop_test(tcase, a_gap_in_the_log_is_described_and_accepted, 0, 2);
	tcase_add_loop_test(tcase, a_tree_without_its_log_is_not_silently_empty, 0, 2);
	tcase_add_test(tcase, the_oldest_change_makes_a_checkpoint_due);
	tcase_add_test(tcase, a_trickle_of_small_files_leaves_few_segments);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
