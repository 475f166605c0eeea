/*
 * Neither a checkpoint nor ending a segment makes writes wait for the durability barrier (a
 * majority or an upload). The next fsync waits for what they left unconfirmed.
 */
#include <check.h>
#include <errno.h>
#include <protofs/remote.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/disk.h"
#include "tests/lib/tree_fixture.h"
#include "tree/core.h"

static struct engine *engine;
static struct tree *tree;
static uint64_t inode, kept[256]; /* confirmed length, by segment number */
static unsigned waits, fails_at;  /* of the checkpoint; 0: none is running */
static bool away;
static uint64_t most_awaited; /* unconfirmed bytes of one wait */

static void write_byte(void)
{
	ck_assert_int_eq(tree_write(tree, inode, "x", 1, waits, 0), 0);
	ck_assert_int_eq(tree_flush(tree), 0);
}

/* A program changes a file during each wait of the checkpoint. */
static int wait_bytes(struct remote_keeper *, const struct remote_length *lengths, size_t count,
		      const struct remote_caller *, struct reterr *err)
{
	ck_assert(mutex_trylock(&tree->log->lock));
	mutex_unlock(&tree->log->lock);
	if (away)
		return reterr_set(err, -ECANCELED, "the keeper is away");
	if (fails_at > 0) {
		write_byte();
		if (++waits == fails_at)
			return reterr_set(err, -ECANCELED, "the keeper is away");
	}
	uint64_t awaited = 0;
	for (size_t i = 0; i < count; i++) {
		uint32_t number =
			engine_segment_number(engine_segment_find(engine, &lengths[i].segment));
		ck_assert_uint_lt(number, ARRAY_SIZE(kept));
		if (lengths[i].length > kept[number]) {
			awaited += lengths[i].length - kept[number];
			kept[number] = lengths[i].length;
		}
	}
	if (awaited > most_awaited)
		most_awaited = awaited;
	return 0;
}

static void check_all_are_kept(enum engine_class class)
{
	struct engine_segment *segment;
	struct engine_segment_info info = {.number = 0};

	while ((segment = engine_segment_next(engine, info.number))) {
		engine_segment_info(engine, segment, &info);
		if (info.class == class)
			ck_assert_uint_eq(kept[info.number], info.length);
	}
}

/* A checkpoint waits for its run, for the log, and for its log header. */
constexpr int WAITS = 3;

static struct disk *disk;

static void setup(void)
{
	static const struct remote_keeper_ops ops = {.level = "cloud", .wait_bytes = wait_bytes};
	static struct remote_keeper keeper = {.ops = &ops};
	const struct tree_options options = {.no_flusher = true, .data_size = 1 << 20};
	const struct tree_new wanted = {.parent = TREE_TOP, .name = "file", .mode = S_IFREG | 0600};
	struct tree_attr attr;

	ck_assert_int_eq(disk_memory_new((uint64_t)1 << 30, &disk), 0);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	engine = open_engine(disk, nullptr);
	tree = open_tree(engine, &options);
	ck_assert_int_eq(tree_make(tree, &wanted, &attr), 0);
	inode = attr.inode;
	engine_set_keeper(engine, &keeper);
}

static void teardown(void)
{
	close_tree_and_engine(tree, engine);
	disk_free(disk);
}

START_TEST(the_keeper_goes_away_during_a_checkpoint)
{
	fails_at = (unsigned)_i;
	ck_assert_int_eq(tree_checkpoint(tree, true), _i <= WAITS ? -ECANCELED : 0);
	fails_at = 0;
	write_byte();
	ck_assert_int_eq(tree_sync(tree, inode, nullptr, nullptr), 0);
	check_all_are_kept(ENGINE_CLASS_TREE_LOG);
}
END_TEST

START_TEST(writes_go_on_in_new_segments_while_the_keeper_is_away)
{
	static const uint8_t data[256 << 10] = {1}; /* zeros would not be stored */

	away = true;
	for (uint64_t i = 0; i < 20; i++)
		ck_assert_int_eq(tree_write(tree, inode, data, sizeof(data), i * sizeof(data), 0),
				 0);
	ck_assert_int_eq(tree_sync(tree, inode, nullptr, nullptr), -ECANCELED);
	away = false;
	ck_assert_int_eq(tree_sync(tree, inode, nullptr, nullptr), 0);
	check_all_are_kept(ENGINE_CLASS_TREE_DATA);
}
END_TEST

START_TEST(the_collector_stays_one_window_ahead_of_the_bucket)
{
	static uint8_t data[256 << 10];

	/* Each third write is overwritten, which leaves 24 MiB to copy. */
	for (uint64_t i = 0; i < 144; i++) {
		memset(data, (int)i + 1, sizeof(data));
		ck_assert_int_eq(
			tree_write(tree, inode, data, sizeof(data), i * 2 / 3 * sizeof(data), 0),
			0);
		ck_assert_int_eq(tree_sync(tree, inode, nullptr, nullptr), 0);
	}
	ck_assert_int_eq(tree_collect(tree, true), 0);
	ck_assert_uint_gt(most_awaited, 8 << 20);
	ck_assert_uint_lt(most_awaited, 18 << 20);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("tree");
	TCase *tcase = tcase_create("keeper");
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, writes_go_on_in_new_segments_while_the_keeper_is_away);
	tcase_add_test(tcase, the_collector_stays_one_window_ahead_of_the_bucket);
	tcase_set_timeout(tcase, 120);
	tcase_add_loop_test(tcase, the_keeper_goes_away_during_a_checkpoint, 1, WAITS + 2);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
