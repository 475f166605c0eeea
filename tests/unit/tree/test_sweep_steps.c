/*
 * A file changes at each point where garbage collection waits, and the power fails after each disk
 * operation in turn. One thread makes this deterministic; test_meanwhile.c uses two.
 */
#include <check.h>
#include <protofs/remote.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "engine/engine.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/thorough.h"
#include "tests/lib/tree_fixture.h"
#include "tree/core.h"

constexpr int PAGE = 4096;
constexpr int PAGES = 48;
constexpr int HOUR_MS = 3600 * 1000;
constexpr int OPERATIONS_MAX = 2000;
constexpr int SEEDS = THOROUGH ? 3 : 1;
constexpr int STEP = THOROUGH ? 1 : 11;

static const struct tree_options options = {.no_flusher = true};

static struct {
	struct disk *disk;
	struct engine *engine;
	struct tree *tree;
	uint64_t inode;
	uint32_t writes;
	uint32_t synced[PAGES], written[PAGES]; /* the number of a write to each page */
	bool sweeps;
} store;

/* All words of a page are the number of the write that made it. */
static int write_page(unsigned page)
{
	uint32_t words[PAGE / sizeof(uint32_t)];

	store.written[page] = ++store.writes;
	for (size_t i = 0; i < ARRAY_SIZE(words); i++)
		words[i] = store.writes;
	return tree_write(store.tree, store.inode, words, PAGE, (uint64_t)page * PAGE, 0);
}

/* The write copies a map with extents in old segments. Without power it fails the collection. */
static int change_a_page(struct remote_keeper *, const struct remote_length *, size_t,
			 const struct remote_caller *, struct reterr *err)
{
	if (!store.sweeps)
		return 0;
	int r = write_page(1);
	if (r == 0)
		r = tree_flush(store.tree);
	return r < 0 ? reterr_set(err, r, "the page cannot be written") : 0;
}

/* Two thirds of the first segment of data are garbage. The engine flushes only what it is asked to. */
static void make_store(void)
{
	static const struct remote_keeper_ops ops = {.level = "test", .wait_bytes = change_a_page};
	static struct remote_keeper keeper = {.ops = &ops};
	const struct engine_options idle = {.flush_interval_ms = HOUR_MS, .idle_seal_ms = HOUR_MS};
	const struct tree_new wanted = {.parent = TREE_TOP, .name = "file", .mode = S_IFREG | 0600};
	struct tree_attr attr;

	store.disk = sim_disk_new(1);
	store.writes = 0;
	ck_assert_int_eq(engine_format(store.disk, nullptr, nullptr), 0);
	store.engine = open_engine(store.disk, &idle);
	store.tree = open_tree(store.engine, &options);
	ck_assert_int_eq(tree_make(store.tree, &wanted, &attr), 0);
	store.inode = attr.inode;
	for (int round = 0; round < 3; round++) {
		for (unsigned page = 0; page < PAGES; page++) {
			ck_assert_int_eq(write_page(page), 0);
			store.synced[page] = store.written[page];
		}
		ck_assert_int_eq(tree_sync(store.tree, store.inode, nullptr, nullptr), 0);
	}
	engine_set_keeper(store.engine, &keeper);
}

static int sweep(void)
{
	store.sweeps = true;
	int r = tree_collect(store.tree, true);
	store.sweeps = false;
	return r;
}

/* Without power, closing fails. */
static void free_store(void)
{
	(void)tree_close(store.tree, nullptr);
	(void)engine_close(store.engine, nullptr);
	disk_free(store.disk);
}

static void check_pages(struct tree *tree, const uint32_t oldest[PAGES])
{
	uint32_t words[PAGE / sizeof(uint32_t)];
	size_t size;

	for (unsigned page = 0; page < PAGES; page++) {
		ck_assert_int_eq(
			tree_read(tree, store.inode, words, PAGE, (uint64_t)page * PAGE, &size), 0);
		ck_assert_uint_eq(size, PAGE);
		ck_assert_uint_ge(words[0], oldest[page]);
		ck_assert_uint_le(words[0], store.written[page]);
		ck_assert_uint_eq(words[ARRAY_SIZE(words) - 1], words[0]);
	}
}

static void check_after_cut(uint64_t seed)
{
	struct disk *crashed = sim_disk_crash(store.disk, seed);
	struct engine *engine;
	struct tree *tree;

	engine = open_engine(crashed, nullptr);
	tree = open_tree(engine, &options);
	ck_assert(!tree_is_damaged(tree));
	check_pages(tree, store.synced);
	close_tree_and_engine(tree, engine);
	disk_free(crashed);
}

START_TEST(the_power_fails_after_each_operation_of_a_sweep)
{
	bool cut = true;

	for (uint64_t operations = 0; cut; operations += STEP) {
		ck_assert_uint_lt(operations, OPERATIONS_MAX);
		make_store();
		sim_disk_cut_after(store.disk, operations);
		int r = sweep();
		cut = sim_disk_is_off(store.disk);
		ck_assert(cut || r == 0);
		for (uint64_t seed = 0; seed < SEEDS; seed++)
			check_after_cut(operations * SEEDS + seed);
		free_store();
	}
}
END_TEST

START_TEST(one_sweep_removes_a_victim_whose_map_changes)
{
	make_store();
	const struct uuid victim = store.tree->log->data->uuid;
	const uint32_t writes = store.writes;
	ck_assert_int_eq(sweep(), 0);
	ck_assert_uint_gt(store.writes, writes);
	ck_assert_ptr_null(engine_segment_find(store.engine, &victim));
	check_pages(store.tree, store.written);
	free_store();
}
END_TEST

START_TEST(a_checkpoint_keeps_a_segment_that_only_its_run_needs)
{
	make_store();
	ck_assert_int_eq(data_segment_end(store.tree->log), 0);
	ck_assert_int_eq(tree_checkpoint(store.tree, true), 0);
	check_after_cut(1);
	free_store();
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("sweep_steps");
	TCase *tests = tcase_create("sweep_steps");
	tcase_set_timeout(tests, 120);
	tcase_add_test(tests, the_power_fails_after_each_operation_of_a_sweep);
	tcase_add_test(tests, one_sweep_removes_a_victim_whose_map_changes);
	tcase_add_test(tests, a_checkpoint_keeps_a_segment_that_only_its_run_needs);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
