/* Diffs, rollbacks, truncations and holes: their results, and that their cost follows the change. */
#include <check.h>
#include <errno.h>
#include <linux/falloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/le.h"
#include "tests/lib/fault_alloc.h"
#include "tests/lib/model/remote_model.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/thorough.h"
#include "tests/lib/tree_fixture.h"
#include "tree/check/check.h"
#include "tree/core.h"

constexpr int HOUR_MS = 3600 * 1000;
constexpr int NAMES = 4;
constexpr int PATH_SIZE = 256;

static const char *const names[NAMES] = {"a", "b", "c", "d"};
static struct disk *disk;
static struct engine *engine;
static struct tree *tree;

static void open_store(void)
{
	const struct engine_options idle = {.flush_interval_ms = HOUR_MS, .idle_seal_ms = HOUR_MS};

	engine = open_engine(disk, &idle);
	tree = open_idle_tree(engine);
}

static void close_store(void)
{
	close_tree_and_engine(tree, engine);
}

static void setup(void)
{
	disk = sim_disk_new(1);
	OK(engine_format(disk, nullptr, nullptr));
	open_store();
}

static void fail_finding(void *, const char *pass, const char *text)
{
	ck_abort_msg("%s: %s", pass, text);
}

static void teardown(void)
{
	uint64_t problems;

	OK(tree_flush(tree));
	OK(tree_check(tree, fail_finding, nullptr, &problems));
	close_store();
	disk_free(disk);
}

static void compact_all(void)
{
	OK(tree_flush(tree));
	mutex_lock(&tree->gc->lock);
	OK(checkpoint(tree->gc, COMPACT_ALL, nullptr));
	mutex_unlock(&tree->gc->lock);
}

/* The attributes are zero if there is no such entry. */
static struct tree_attr find(struct tree *state, uint64_t parent, const char *name)
{
	struct tree_attr attr;

	return parent && tree_lookup(state, parent, name, &attr) == 0 ? attr : (struct tree_attr){};
}

static uint64_t make(uint64_t parent, const char *name, uint32_t type)
{
	const struct tree_new wanted = {.parent = parent, .name = name, .mode = type | 0700};
	struct tree_attr attr;

	return tree_make(tree, &wanted, &attr) == 0 ? attr.inode : 0;
}

/* ---- Diff and rollback ----------------------------------------------------------------------- */

static uint64_t random_directory(unsigned *seed)
{
	uint64_t directory = TREE_TOP;

	for (int depth = rand_r(seed) % 6; depth > 0; depth--) {
		const struct tree_attr attr = find(tree, directory, names[rand_r(seed) % NAMES]);
		directory = S_ISDIR(attr.mode) ? attr.inode : directory;
	}
	return directory;
}

/* Many of these are invalid, and fail. */
static int random_change(unsigned *seed)
{
	const uint64_t from = random_directory(seed), to = random_directory(seed);
	const char *name = names[rand_r(seed) % NAMES], *other = names[rand_r(seed) % NAMES];
	struct tree_attr attr = find(tree, from, name);
	const int dice = rand_r(seed) % 10;

	if (!attr.inode)
		return make(from, name, dice < 5 ? S_IFDIR : S_IFREG) ? 0 : -EIO;
	if (dice < 2)
		return tree_rename(tree, from, name, to, other, dice ? RENAME_EXCHANGE : 0);
	if (dice == 2)
		return S_ISDIR(attr.mode) ? tree_rmdir(tree, from, name)
					  : tree_unlink(tree, from, name);
	if (dice < 6)
		return tree_link(tree, attr.inode, to, other, &attr);
	if (dice == 6)
		return tree_set(tree, attr.inode, TREE_SET_UID, &(struct tree_attr){.uid = *seed},
				&attr);
	return tree_write(tree, attr.inode, "x", 1, attr.size, 0);
}

/* Walks both states, requires each difference in CHANGES, and returns the size of those records. */
static size_t expect(struct tree *const states[2], const uint64_t parents[2], const char *path,
		     const struct buf *changes)
{
	char record[PATH_SIZE];
	size_t size = 0;

	for (unsigned i = 0; i < 2 * NAMES; i++) {
		const bool directory = i % 2;
		const struct tree_attr a = find(states[0], parents[0], names[i / 2]);
		const struct tree_attr b = find(states[1], parents[1], names[i / 2]);
		const uint64_t inodes[] = {S_ISDIR(a.mode) == directory ? a.inode : 0,
					   S_ISDIR(b.mode) == directory ? b.inode : 0};
		if (!inodes[0] && !inodes[1])
			continue;
		ck_assert_int_lt(snprintf(record, sizeof(record), "%c%s%s%s",
					  !inodes[0]   ? '+'
					  : !inodes[1] ? '-'
						       : 'M',
					  path, names[i / 2], directory ? "/" : ""),
				 PATH_SIZE);
		if (record[0] != 'M' || a.uid != b.uid ||
		    (!directory && (a.links != b.links || a.size != b.size ||
				    a.mtime_ns != b.mtime_ns || (a.size && a.inode != b.inode)))) {
			ck_assert_msg(changes->size > 0 && memmem(changes->data, changes->size,
								  record, strlen(record) + 1),
				      "%s", record);
			size += strlen(record) + 1;
		}
		size += directory ? expect(states, inodes, record + 1, changes) : 0;
	}
	return size;
}

static size_t check_diff(const struct tree_snapshot *from, const struct tree_snapshot *to)
{
	CLEANUP(buf_done) struct buf changes = {.max = TREE_REPORT_MAX};
	struct tree *states[] = {nullptr, tree};

	OK(tree_flush(tree));
	OK(tree_snapshot_open(tree, from, &states[0]));
	if (to)
		OK(tree_snapshot_open(tree, to, &states[1]));
	OK(tree_snapshot_diff(tree, from->number, to ? to->number : 0, nullptr, nullptr, &changes));
	ck_assert_uint_eq(expect(states, (uint64_t[]){TREE_TOP, TREE_TOP}, "", &changes),
			  changes.size);
	OK(tree_close(states[0], nullptr));
	OK(tree_close(to ? states[1] : nullptr, nullptr));
	return changes.size;
}

static void check_totals(void)
{
	const struct totals kept = log_totals(tree->log);

	allocated_forget(tree->log);
	OK(allocated_count(tree->log));
	ck_assert_uint_eq(kept.files, log_totals(tree->log).files);
	ck_assert_uint_eq(kept.allocated, log_totals(tree->log).allocated);
}

START_TEST(a_diff_equals_a_walk_of_both_trees)
{
	struct tree_snapshot snapshots[NAMES];
	unsigned seed = (unsigned)_i;

	for (int round = 0; round < 60; round++) {
		const int i = round < NAMES ? round : rand_r(&seed) % NAMES;
		if (round >= NAMES) {
			(void)check_diff(&snapshots[i], nullptr);
			(void)check_diff(&snapshots[i], &snapshots[round % NAMES]);
			OK(tree_snapshot_remove(tree, names[i]));
		}
		OK(tree_snapshot_make(tree, names[i], &snapshots[i]));
		for (int left = round ? rand_r(&seed) % 8 : 200; left > 0; left--)
			(void)random_change(&seed);
		if (round % 13 == 12) {
			OK(tree_rollback(tree, &snapshots[round % NAMES]));
			ck_assert_uint_eq(check_diff(&snapshots[round % NAMES], nullptr), 0);
			check_totals();
		} else if (round % 11 == 10) {
			compact_all();
		} else if (round % 5 == 0) {
			OK(tree_checkpoint(tree, true));
		}
	}
}
END_TEST

START_TEST(two_changes_in_a_large_run_take_few_reads)
{
	constexpr int FILES = 12500;
	constexpr int READS_MAX = 36;
	CLEANUP(buf_done) struct buf changes = {.max = TREE_REPORT_MAX};
	const uint64_t directory = make(TREE_TOP, "d", S_IFDIR);
	char name[TREE_NAME_MAX + 1];
	struct tree_snapshot snapshot;

	for (int i = 0; i < FILES; i++) {
		(void)snprintf(name, sizeof(name), "%0255d", i);
		(void)make(directory, i == 100 ? "a" : i == FILES / 2 ? "b" : name, S_IFREG);
	}
	OK(tree_snapshot_make(tree, "old", &snapshot));
	for (int i = 0; i < 2; i++)
		OK(tree_write(tree, find(tree, directory, names[i]).inode, "x", 1, 0, 0));
	compact_all();
	close_store();
	open_store();
	const struct run_handle run = tree->index->run_set->runs[0]->name;
	ck_assert_uint_gt(run.length, 2 * READS_MAX * ENGINE_PAGE_SIZE);

	/* Each page takes another read for its checksum. The seed decides about false positives. */
	uint64_t reads = sim_disk_calls(disk, SIM_READ);
	OK(tree_snapshot_diff(tree, snapshot.number, 0, nullptr, nullptr, &changes));
	ck_assert_uint_eq(changes.size, sizeof("Md/a") + sizeof("Md/b"));
	ck_assert_uint_lt(sim_disk_calls(disk, SIM_READ) - reads, 2 * READS_MAX);

	reads = sim_disk_calls(disk, SIM_READ);
	OK(tree_rollback(tree, &snapshot));
	ck_assert_uint_lt(sim_disk_calls(disk, SIM_READ) - reads, 2 * READS_MAX);
	ck_assert(run_set_has(tree->index->run_set, &run.uuid));
	for (int i = 0; i < 2; i++)
		ck_assert_uint_eq(find(tree, directory, names[i]).size, 0);
}
END_TEST

static int count_version(void *arg, const struct version *)
{
	++*(unsigned *)arg;
	return 0;
}

/* The history of a directory makes one such scan for each snapshot. */
START_TEST(a_selection_copies_only_its_part_of_the_memtable)
{
	constexpr int FILES = 5000;
	constexpr int STRIDE = 500;
	uint64_t inodes[FILES / STRIDE];
	char name[TREE_NAME_MAX + 1];
	unsigned found = 0;

	for (int i = 0; i < FILES; i++) {
		(void)snprintf(name, sizeof(name), "%d", i);
		inodes[i / STRIDE] = make(TREE_TOP, name, S_IFREG);
	}
	const struct selection none = {.to = KEY_LAST, .after = log_last_seq(tree->log)};
	fault_alloc_fail(1);
	const int r = index_select(tree->index, &none, count_version, &found);
	ck_assert(!fault_alloc_stop() && r == 0 && found == 0);

	const struct selection some = {
		.to = KEY_LAST, .inodes = inodes, .inode_count = FILES / STRIDE};
	OK(index_select(tree->index, &some, count_version, &found));
	ck_assert_uint_eq(found, FILES / STRIDE);
}
END_TEST

/* Returns how many versions of SELECTION a scan finds, and adds those that it examines to *VISITS. */
static unsigned select_from(const struct memtable *table, const struct selection *selection,
			    bool skips, unsigned *visits)
{
	struct memtable_cursor cursor;
	struct version version;
	unsigned found = 0;

	for (memtable_seek(table, selection->from, &cursor); memtable_next(&cursor, &version);
	     ++*visits) {
		if (selection_has(selection, &version))
			found++;
		else if (skips)
			memtable_skip(&cursor, selection);
	}
	return found;
}

START_TEST(a_selection_skips_only_the_leaves_that_lack_its_versions)
{
	constexpr int PUTS = 20000;
	constexpr int DIRECTORIES = 50;
	constexpr int ENTRIES = 200;
	constexpr int SNAPSHOT_EVERY = 1000;
	constexpr int QUERIES = 40;
	unsigned seed = 1, visits[2] = {};
	struct memtable *table;

	OK(memtable_new(&table));
	for (uint64_t seq = 1; seq <= PUTS; seq++) {
		const uint64_t directory = 1 + (uint64_t)rand_r(&seed) % DIRECTORIES;
		const uint64_t entry = (uint64_t)rand_r(&seed) % ENTRIES;
		uint8_t value[10] = {};
		const struct item item = {.key = key_of(ITEM_NAME, directory, entry),
					  .tombstone = seq % 7 == 0,
					  .value = {value, sizeof(value)}};
		store_le64(value, directory * PUTS + seq); /* an overwrite leaves the old bounds */
		OK(memtable_reserve(table, 1, sizeof(value)));
		memtable_put(table, &item, seq, (seq - 1) / SNAPSHOT_EVERY * SNAPSHOT_EVERY);
	}
	for (uint64_t i = 0; i < QUERIES; i++) {
		uint64_t inodes[SNAPSHOT_EVERY];
		for (size_t k = 0; k < SNAPSHOT_EVERY; k++)
			inodes[k] = (i + 2) * PUTS - SNAPSHOT_EVERY + 1 + k;
		const struct selection selections[] = {
			{.to = KEY_LAST, .after = PUTS - i},
			{.to = KEY_LAST, .inodes = inodes, .inode_count = SNAPSHOT_EVERY}};
		for (unsigned k = 0; k < 2; k++)
			ck_assert_uint_eq(select_from(table, &selections[k], true, &visits[1]),
					  select_from(table, &selections[k], false, &visits[0]));
	}
	ck_assert_uint_lt(visits[1], visits[0] / 10);
	memtable_free(table);
}
END_TEST

START_TEST(a_rollback_restores_a_map_whose_inode_is_unchanged)
{
	const uint64_t file = make(TREE_TOP, "a", S_IFREG);
	struct tree_snapshot snapshot;
	struct transaction txn;
	struct extent_map map;

	OK(tree_write(tree, file, "x", 1, CHUNK_SIZE, 0));
	OK(tree_snapshot_make(tree, "old", &snapshot));
	OK(txn_begin(tree->log, &txn));
	OK(txn_end(&txn, txn_delete(&txn, key_of(ITEM_MAP, file, 1))));
	OK(tree_rollback(tree, &snapshot));
	OK(index_extent_map(tree->index, file, 1, &map));
	ck_assert_uint_eq(map.count, 1);
}
END_TEST

/* ---- Large files ----------------------------------------------------------------------------- */

/* More than one step deletes. */
constexpr int CHUNKS = 36 << 10;
constexpr int KEPT = 3;
constexpr uint64_t FAR = (uint64_t)1 << 60;

/* A page at the start of each of CHUNKS chunks, and one at FAR. */
static uint64_t make_large(void)
{
	static const uint8_t page[PAGE_SIZE_] = {1};
	const uint64_t file = make(TREE_TOP, "a", S_IFREG), end = (uint64_t)CHUNKS * CHUNK_SIZE;

	OK(tree_write(tree, file, page, sizeof(page), 0, 0));
	OK(tree_write(tree, file, page, sizeof(page), FAR, 0));
	for (uint64_t at = CHUNK_SIZE, copied = 0; at < end; at += copied)
		OK(tree_copy(tree, file, 0, file, at, at, 0, &copied));
	ck_assert_uint_eq(find(tree, TREE_TOP, "a").stored, (CHUNKS + 1ull) * PAGE_SIZE_);
	return file;
}

START_TEST(a_truncation_never_rescans_what_it_has_deleted)
{
	const uint64_t file = make_large(), seq = log_last_seq(tree->log);
	const struct tree_attr wanted = {.size = KEPT * CHUNK_SIZE + 1};
	struct tree_attr attr;

	OK(tree_set(tree, file, TREE_SET_SIZE, &wanted, &attr));
	ck_assert_uint_eq(attr.size, wanted.size);
	ck_assert_uint_eq(attr.stored, KEPT * PAGE_SIZE_ + 1);
	ck_assert_uint_eq(atomic_load(&tree->index->skipped), 0);
	ck_assert_uint_lt(log_last_seq(tree->log) - seq, CHUNKS / 500);
}
END_TEST

START_TEST(a_hole_takes_few_transactions)
{
	const uint64_t file = make_large(), seq = log_last_seq(tree->log);
	const uint64_t from = KEPT * CHUNK_SIZE + 1, to = (CHUNKS - KEPT) * (uint64_t)CHUNK_SIZE;
	uint64_t found;

	OK(tree_allocate(tree, file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, from,
			 to + 1 - from));
	ck_assert_uint_eq(atomic_load(&tree->index->skipped), 0);
	ck_assert_uint_lt(log_last_seq(tree->log) - seq, CHUNKS / 500);
	ck_assert_uint_eq(find(tree, TREE_TOP, "a").stored, (2 * KEPT + 2) * PAGE_SIZE_);
	OK(tree_seek(tree, file, from + PAGE_SIZE_, SEEK_DATA, &found));
	ck_assert_uint_eq(found, to);
}
END_TEST

/* ---- Large compactions ----------------------------------------------------------------------- */

START_TEST(a_large_run_keeps_pace_with_the_upload)
{
	static const uint8_t value[ITEM_VALUE_MAX];
	struct version version = {.item.value = {value, sizeof(value)}, .seq = 1};
	struct remote_model model;
	struct run_writer writer;

	remote_model_init(&model);
	struct remote_keeper_ops ops = *model.keeper.ops;
	ops.level = "cloud";
	model.keeper.ops = &ops;
	engine_set_keeper(engine, &model.keeper);
	OK(run_write_start(&writer, tree->index, 0));
	for (uint64_t inode = 2; !model.log[0]; inode++) {
		version.item.key = key_of(ITEM_TARGET, inode, 0);
		ck_assert(run_write(&writer, &version) == 0 && writer.name.length < 11 << 20);
	}
	ck_assert_uint_gt(writer.name.length, 10 << 20);
	run_write_done(&writer);
	engine_set_keeper(engine, nullptr);
	remote_model_done(&model);
}
END_TEST

START_TEST(a_stop_abandons_a_long_compaction)
{
	(void)make(TREE_TOP, "a", S_IFREG);
	compact_all();
	const uint64_t last = make(TREE_TOP, "b", S_IFREG);
	tree->gc->large_size = 1;
	atomic_store(&tree->gc->stop_wanted, true);
	mutex_lock(&tree->gc->lock);
	ck_assert_int_eq(checkpoint(tree->gc, COMPACT_ALL, nullptr), -ECANCELED);
	mutex_unlock(&tree->gc->lock);
	close_store();
	open_store();
	ck_assert(!checkpoint_has_changes(tree->gc));
	ck_assert_uint_eq(find(tree, TREE_TOP, "b").inode, last);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("changes");
	TCase *tests = tcase_create("changes");

	tcase_set_timeout(tests, 240);
	tcase_add_checked_fixture(tests, setup, teardown);
	tcase_add_loop_test(tests, a_diff_equals_a_walk_of_both_trees, 0, THOROUGH ? 4 : 1);
	tcase_add_test(tests, two_changes_in_a_large_run_take_few_reads);
	tcase_add_test(tests, a_selection_copies_only_its_part_of_the_memtable);
	tcase_add_test(tests, a_selection_skips_only_the_leaves_that_lack_its_versions);
	tcase_add_test(tests, a_rollback_restores_a_map_whose_inode_is_unchanged);
	tcase_add_test(tests, a_truncation_never_rescans_what_it_has_deleted);
	tcase_add_test(tests, a_hole_takes_few_transactions);
	tcase_add_test(tests, a_large_run_keeps_pace_with_the_upload);
	tcase_add_test(tests, a_stop_abandons_a_long_compaction);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
