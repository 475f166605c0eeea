/* Rollback, copies from snapshots and exclusive sizes: against a model, and under power cuts. */
#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "engine/engine.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/thorough.h"
#include "tests/lib/tree_fixture.h"
#include "tree/check/check.h"
#include "tree/core.h"
#include "tree/records/draft.h"

constexpr int FILES = 4;
constexpr int PAGES = 4;
constexpr int STRIDE = CHUNK_SIZE / 2;
constexpr int SNAPSHOTS = 5;
constexpr int HOUR_MS = 3600 * 1000;

/* The number of the write that made each page; 0 is a hole. */
struct state {
	uint64_t inodes[FILES]; /* 0: the file does not exist */
	uint32_t pages[FILES][PAGES];
};

static const char *const names[] = {"a", "b", "c", "d", "e"};
static struct disk *disk;
static struct engine *engine;
static struct tree *tree;
static struct state now, saved[SNAPSHOTS];
static struct tree_snapshot snapshots[SNAPSHOTS];
static uint64_t inode_last;
static uint32_t writes;

static void open_store(void)
{
	const struct engine_options idle = {.flush_interval_ms = HOUR_MS, .idle_seal_ms = HOUR_MS};

	engine = open_engine(disk, &idle);
	tree = open_idle_tree(engine);
	ck_assert(!tree_is_damaged(tree));
}

static void make_store(void)
{
	memset(&now, 0, sizeof(now));
	memset(saved, 0, sizeof(saved));
	memset(snapshots, 0, sizeof(snapshots));
	inode_last = writes = 0;
	disk = sim_disk_new(1);
	OK(engine_format(disk, nullptr, nullptr));
	open_store();
}

/* Without power, closing fails. */
static void free_store(void)
{
	(void)tree_close(tree, nullptr);
	(void)engine_close(engine, nullptr);
	disk_free(disk);
}

static void crash(uint64_t seed)
{
	struct disk *crashed = sim_disk_crash(disk, seed);

	free_store();
	disk = crashed;
	open_store();
}

static uint64_t create(uint64_t parent, const char *name)
{
	const struct tree_new wanted = {.parent = parent, .name = name, .mode = S_IFREG | 0600};
	struct tree_attr attr;

	OK(tree_make(tree, &wanted, &attr));
	ck_assert_uint_gt(attr.inode, inode_last);
	inode_last = attr.inode;
	return attr.inode;
}

static void write_page(unsigned file, unsigned page)
{
	const uint32_t words[PAGE_SIZE_ / sizeof(uint32_t)] = {++writes};

	if (!now.inodes[file])
		now.inodes[file] = create(TREE_TOP, names[file]);
	now.pages[file][page] = writes;
	OK(tree_write(tree, now.inodes[file], words, sizeof(words), (uint64_t)page * STRIDE, 0));
}

static void delete_file(unsigned file)
{
	if (now.inodes[file])
		OK(tree_unlink(tree, TREE_TOP, names[file]));
	now.inodes[file] = 0;
	memset(now.pages[file], 0, sizeof(now.pages[file]));
}

static void take_snapshot(unsigned i)
{
	if (snapshots[i].number)
		OK(tree_snapshot_remove(tree, names[i]));
	OK(tree_snapshot_make(tree, names[i], &snapshots[i]));
	saved[i] = now;
}

static void copy_back(unsigned i, unsigned from, unsigned to)
{
	struct tree *past;
	uint64_t copied;

	delete_file(to);
	now.inodes[to] = create(TREE_TOP, names[to]);
	OK(tree_snapshot_open(tree, &snapshots[i], &past));
	OK(tree_copy_from(tree, past, saved[i].inodes[from], 0, now.inodes[to], 0, 1 << 30, 0,
			  &copied));
	OK(tree_close(past, nullptr));
	memcpy(now.pages[to], saved[i].pages[from], sizeof(now.pages[to]));
}

static bool matches(struct tree *of, const struct state *expected)
{
	struct state found = {.inodes = {}};
	struct tree_attr attr;
	size_t size;

	for (unsigned file = 0; file < FILES; file++) {
		int r = tree_lookup(of, TREE_TOP, names[file], &attr);
		if (r == -ENOENT)
			continue;
		OK(r);
		found.inodes[file] = attr.inode;
		for (uint64_t page = 0; page < PAGES; page++)
			OK(tree_read(of, attr.inode, &found.pages[file][page], sizeof(uint32_t),
				     page * STRIDE, &size));
	}
	return memcmp(&found, expected, sizeof(found)) == 0;
}

static bool holds(const struct state *state, uint32_t write)
{
	for (unsigned i = 0; i < FILES * PAGES; i++)
		if (state->pages[i / PAGES][i % PAGES] == write)
			return true;
	return false;
}

static void check_exclusive(unsigned i)
{
	CLEANUP(buf_done) struct buf list = {.max = TREE_REPORT_MAX};
	unsigned pages = 0;
	char end[64];

	for (uint32_t write = 1; write <= writes; write++) {
		unsigned holders = holds(&now, write);
		for (unsigned j = 0; j < SNAPSHOTS; j++)
			holders += holds(&saved[j], write);
		pages += holders == 1 && holds(&saved[i], write);
	}
	OK(tree_snapshot_list(tree, &list));
	(void)snprintf(end, sizeof(end), " %u 0 %s", pages * PAGE_SIZE_, names[i]);
	ck_assert_ptr_nonnull(memmem(list.data, list.size, end, strlen(end) + 1));
}

static void fail_finding(void *, const char *pass, const char *text)
{
	ck_abort_msg("%s: %s", pass, text);
}

static void check_all(void)
{
	struct tree *past;
	uint64_t problems;

	OK(tree_flush(tree));
	ck_assert(matches(tree, &now));
	for (unsigned i = 0; i < SNAPSHOTS; i++) {
		if (!snapshots[i].number)
			continue;
		OK(tree_snapshot_open(tree, &snapshots[i], &past));
		ck_assert(matches(past, &saved[i]));
		OK(tree_close(past, nullptr));
		check_exclusive(i);
	}
	OK(tree_check(tree, fail_finding, nullptr, &problems));
}

static void random_step(unsigned *seed)
{
	const unsigned file = (unsigned)rand_r(seed) % FILES, page = (unsigned)rand_r(seed) % PAGES;
	const unsigned i = (unsigned)rand_r(seed) % SNAPSHOTS, dice = (unsigned)rand_r(seed) % 20;

	if (dice < 2) {
		delete_file(file);
	} else if (dice < 5) {
		take_snapshot(i);
	} else if (dice < 7 && snapshots[i].number) {
		OK(tree_rollback(tree, &snapshots[i]));
		now = saved[i];
		if (dice == 5)
			crash(*seed);
	} else if (dice == 7) {
		OK(page % 2 ? tree_collect(tree, true) : tree_checkpoint(tree, true));
	} else if (dice == 8 && saved[i].inodes[file]) {
		copy_back(i, file, page % FILES);
	} else {
		write_page(file, page);
	}
}

START_TEST(random_histories_match_a_model)
{
	unsigned seed = (unsigned)_i;

	make_store();
	take_snapshot(0); /* before the top directory has an item */
	write_page(0, 0);
	OK(tree_rollback(tree, &snapshots[0]));
	now = saved[0];
	for (int step = 0; step < 100; step++) {
		check_all();
		random_step(&seed);
	}
	free_store();
}
END_TEST

START_TEST(a_power_cut_leaves_the_old_state_or_the_new)
{
	bool cut = true;

	for (uint64_t operations = 0; cut; operations += THOROUGH ? 1 : 7) {
		make_store();
		write_page(0, 3);
		write_page(1, 0);
		take_snapshot(0);
		delete_file(0);
		write_page(1, 2);
		take_snapshot(1);
		write_page(2, 0);
		OK(tree_sync(tree, now.inodes[2], nullptr, nullptr));
		sim_disk_cut_after(disk, operations);
		const int r = tree_rollback(tree, &snapshots[0]);
		cut = sim_disk_is_off(disk);
		ck_assert(cut || r == 0);
		crash(operations);
		if (r == 0 || !matches(tree, &now))
			now = saved[0];
		write_page(3, 0);
		check_all();
		free_store();
	}
}
END_TEST

START_TEST(hidden_files_stay_and_orphans_do_not_return)
{
	const uint64_t hidden = TREE_HIDDEN_MIN + (uint64_t)_i;
	struct tree_attr attr;

	make_store();
	const uint64_t gone = create(hidden, "gone"), orphan = create(TREE_TOP, "orphan");
	OK(tree_hold(tree, orphan));
	OK(tree_unlink(tree, TREE_TOP, "orphan"));
	take_snapshot(0);
	tree_release(tree, orphan);
	OK(tree_unlink(tree, hidden, "gone"));
	OK(tree_sync(tree, hidden, nullptr, nullptr));
	crash(1); /* replay must not count on from the number of HIDDEN */
	(void)create(hidden, "kept");
	OK(tree_rollback(tree, &snapshots[0]));
	OK(tree_lookup(tree, hidden, "kept", &attr));
	ck_assert_int_eq(tree_attr(tree, gone, &attr), -ESTALE);
	ck_assert_int_eq(tree_attr(tree, orphan, &attr), -ESTALE);
	check_all();
	free_store();
}
END_TEST

static uint64_t begin_draft(const char *name)
{
	const struct tree_new wanted = {.parent = TREE_NAMES, .name = name, .mode = S_IFREG | 0600};
	struct tree_draft draft = {.directory = TREE_NAMES, .name = "record", .published = 7};

	OK(tree_draft_make(tree, &wanted, &draft));
	return draft.inode;
}

/* With and without the name of their record. */
START_TEST(drafts_outlast_a_crash_and_a_rollback)
{
	const char *name = _i ? "record" : nullptr;
	struct tree_draft draft;
	struct tree_attr attr;

	make_store();
	const uint64_t ended = begin_draft(name);
	take_snapshot(0);
	OK(tree_draft_get(tree, ended, &draft));
	OK(tree_draft_end(tree, &draft, false));
	const uint64_t open = begin_draft(name);
	OK(tree_sync(tree, open, nullptr, nullptr));
	crash(1);
	OK(tree_rollback(tree, &snapshots[0]));
	ck_assert_int_eq(tree_attr(tree, ended, &attr), -ESTALE);
	ck_assert_int_eq(tree_draft_get(tree, ended, &draft), -ESTALE);
	OK(tree_attr(tree, open, &attr));
	OK(tree_draft_get(tree, open, &draft));
	ck_assert(draft.published == 7 && strcmp(draft.name, "record") == 0);
	check_all();
	free_store();
}
END_TEST

START_TEST(promises_return_to_their_old_state)
{
	struct tree_usage usage;

	make_store();
	const uint64_t early = create(TREE_TOP, "early"), late = create(TREE_TOP, "late");
	OK(tree_allocate(tree, early, 0, 0, CHUNK_SIZE));
	take_snapshot(0);
	OK(tree_allocate(tree, early, 0, CHUNK_SIZE, CHUNK_SIZE));
	OK(tree_allocate(tree, late, 0, 0, CHUNK_SIZE));
	OK(tree_rollback(tree, &snapshots[0]));
	crash(0);
	OK(tree_usage(tree, &usage));
	ck_assert_uint_eq(usage.promised, CHUNK_SIZE);
	check_all();
	free_store();
}
END_TEST

START_TEST(a_deleted_snapshot_shares_nothing)
{
	struct tree *past;
	uint64_t copied;

	make_store();
	write_page(0, 0);
	write_page(1, 0);
	take_snapshot(0);
	OK(tree_snapshot_open(tree, &snapshots[0], &past));
	ck_assert_int_eq(tree_snapshot_remove_scheduled(tree, names[0]), -ENOENT);
	OK(tree_snapshot_remove(tree, names[0]));
	for (uint64_t at = 0; at < 2; at++)
		ck_assert_int_eq(tree_copy_from(tree, past, now.inodes[0], at, now.inodes[1], 0,
						PAGE_SIZE_, 0, &copied),
				 -ESTALE);
	ck_assert(matches(tree, &now));
	OK(tree_close(past, nullptr));
	free_store();
}
END_TEST

START_TEST(diff_sees_an_overwrite_within_one_clock_tick)
{
	make_store();
	for (int round = 0; round < 20; round++) {
		CLEANUP(buf_done) struct buf changes = {.max = TREE_REPORT_MAX};
		write_page(0, 3);
		write_page(1, 3);
		take_snapshot(0);
		write_page(1, 3);
		take_snapshot(1);
		OK(tree_snapshot_diff(tree, snapshots[0].number, snapshots[1].number, nullptr,
				      nullptr, &changes));
		ck_assert_uint_eq(changes.size, sizeof("Mb"));
		ck_assert_str_eq((const char *)changes.data, "Mb");
	}
	free_store();
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("rollback");
	TCase *tests = tcase_create("rollback");
	tcase_set_timeout(tests, 240);
	tcase_add_loop_test(tests, random_histories_match_a_model, 0, THOROUGH ? 8 : 1);
	tcase_add_test(tests, a_power_cut_leaves_the_old_state_or_the_new);
	tcase_add_loop_test(tests, hidden_files_stay_and_orphans_do_not_return, 0, 3);
	tcase_add_loop_test(tests, drafts_outlast_a_crash_and_a_rollback, 0, 2);
	tcase_add_test(tests, promises_return_to_their_old_state);
	tcase_add_test(tests, a_deleted_snapshot_shares_nothing);
	tcase_add_test(tests, diff_sees_an_overwrite_within_one_clock_tick);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
