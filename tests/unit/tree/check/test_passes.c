/* The namespace check finds each forged inconsistency, wherever it is stored, and nothing else. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "tests/lib/fault_alloc.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/tree_fixture.h"
#include "tree/check/check.h"
#include "tree/core.h"
#include "tree/update/lock_set.h"

constexpr int NO_INODE = 999;

/* The fixture holds /outer/inner/, /outer/file (also /link), /symlink and an unlinked open file. */
static struct disk *disk;
static struct engine *engine;
static struct tree *tree;
static uint64_t outer, inner, file, symlink_, unlinked;
static struct buf findings = {.max = 1 << 20};

static void open_store(bool read_only)
{
	engine = open_engine(disk, &(struct engine_options){.read_only = read_only});
	tree = open_idle_tree(engine);
}

static void close_store(void)
{
	close_tree_and_engine(tree, engine);
}

static uint64_t create(uint64_t parent, const char *name, uint32_t mode)
{
	const struct tree_new wanted = {.parent = parent,
					.name = name,
					.mode = mode,
					.target = S_ISLNK(mode) ? "link" : nullptr};
	struct tree_attr attr;

	OK(tree_make(tree, &wanted, &attr));
	return attr.inode;
}

static void setup(void)
{
	static const uint8_t bytes[5000] = {1};
	struct tree_attr attr;

	disk = sim_disk_new(1);
	OK(engine_format(disk, nullptr, nullptr));
	open_store(false);
	outer = create(TREE_TOP, "outer", S_IFDIR);
	inner = create(outer, "inner", S_IFDIR);
	file = create(outer, "file", S_IFREG);
	symlink_ = create(TREE_TOP, "symlink", S_IFLNK);
	unlinked = create(TREE_TOP, nullptr, S_IFREG);
	(void)create(TREE_SPACE, "auxiliary", S_IFREG);
	OK(tree_link(tree, file, TREE_TOP, "link", &attr));
	OK(tree_write(tree, file, bytes, sizeof(bytes), 0, 0));
	OK(tree_write(tree, file, bytes, sizeof(bytes), CHUNK_SIZE, 0));
	OK(tree_setxattr(tree, outer, "user.long", bytes, sizeof(bytes), 0));
	OK(tree_flush(tree));
}

static void teardown(void)
{
	close_store();
	disk_free(disk);
	buf_done(&findings);
}

static void collect(void *arg, const char *pass, const char *text)
{
	OK(buf_printf(arg, "%s: %s\n", pass, text));
}

/* Expects COUNT problems, the first of which begins with PASS and contains TEXT. */
static void expect(uint64_t count, const char *pass, const char *text)
{
	uint64_t problems;

	buf_clear(&findings);
	OK(tree_check(tree, collect, &findings, &problems));
	OK(buf_append(&findings, "", 1));
	const char *all = (const char *)findings.data;
	ck_assert_msg(problems == count && strstr(all, pass) == all && strstr(all, text),
		      "expected '%s', found: %.1000s", text, all);
}

/* ---- Forgeries ------------------------------------------------------------------------------ */

static struct transaction change;

/* Applies an assignment to a field of inode NUMBER. */
#define EDIT(number, assignment)                                                                   \
	do {                                                                                       \
		struct inode inode;                                                                \
		OK(txn_inode(&change, number, &inode));                                            \
		inode.assignment;                                                                  \
		OK(txn_put_inode(&change, number, &inode));                                        \
	} while (0)

static uint64_t remove_entry(uint64_t directory, const char *name)
{
	struct dir_entry entry;

	OK(dirent_find(tree->index, &change, directory, name, &entry));
	OK(dirent_remove(&change, directory, &entry));
	return entry.hash;
}

static void short_inode(void)
{
	OK(txn_put(&change, key_of(ITEM_INODE, file, 0), "x", 1));
}

static void unknown_type(void)
{
	EDIT(file, mode = 0644);
}

static void missing_target(void)
{
	OK(txn_delete(&change, key_of(ITEM_TARGET, symlink_, 0)));
}

static void short_map(void)
{
	OK(txn_put(&change, key_of(ITEM_MAP, file, 1), "x", 1));
}

static void extent_beyond_file(void)
{
	EDIT(file, size--);
}

static void extent_beyond_segment(void)
{
	EDIT(file, map.extents[0].pointer += 1 << 30);
}

static void lost_map(void)
{
	OK(txn_delete(&change, key_of(ITEM_MAP, file, 1)));
}

static void dangling_entry(void)
{
	OK(dirent_add(&change, inner, "ghost", NO_INODE, &(struct inode){.mode = S_IFREG}));
}

static void invalid_name(void)
{
	OK(dirent_add(&change, inner, "a/b", file, &(struct inode){.mode = S_IFREG}));
	EDIT(file, links++);
}

static void duplicate_name(void)
{
	OK(dirent_add(&change, outer, "file", file, &(struct inode){.mode = S_IFREG}));
	EDIT(file, links++);
}

static void wrong_hash(void)
{
	struct item_copy item;

	const uint64_t hash = remove_entry(outer, "file");
	OK(index_get(tree->index, key_of(ITEM_NAME, outer, hash), &item));
	OK(txn_put(&change, key_of(ITEM_NAME, outer, hash + 2), item.value.data, item.value.size));
}

static void wrong_type(void)
{
	EDIT(symlink_, mode = S_IFIFO);
}

static void wrong_parent(void)
{
	EDIT(inner, parent = TREE_TOP);
}

static void linked_directory(void)
{
	OK(dirent_add(&change, inner, "up", outer, &(struct inode){.mode = S_IFDIR}));
	EDIT(inner, links++);
}

static void detached_loop(void)
{
	(void)remove_entry(TREE_TOP, "outer");
	EDIT(TREE_TOP, links--);
	linked_directory();
	EDIT(outer, parent = inner);
}

static void lost_entry(void)
{
	(void)remove_entry(TREE_TOP, "symlink");
}

static void leaked_orphan(void)
{
	OK(txn_delete(&change, key_of(ITEM_ORPHAN, 0, unlinked)));
}

static void linked_orphan(void)
{
	OK(txn_put(&change, key_of(ITEM_ORPHAN, 0, file), "", 0));
}

static void stale_orphan(void)
{
	OK(txn_delete(&change, key_of(ITEM_INODE, unlinked, 0)));
}

static void low_file_count(void)
{
	EDIT(file, links--);
}

static void high_directory_count(void)
{
	EDIT(outer, links++);
}

static void malformed_locks(void)
{
	OK(txn_put(&change, key_of(ITEM_LOCKS, 0, file), "short", 5));
}

static void conflicting_locks(void)
{
	struct file_lock locks[] = {
		{.owner = 1, .last = 5, .mode = LOCK_MODE_SHARED},
		{.owner = 2, .first = 5, .last = 9, .mode = LOCK_MODE_EXCLUSIVE}};
	CLEANUP(buf_done) struct buf bytes = {.max = ITEM_VALUE_MAX};

	OK(lock_set_encode(&(struct lock_set){.locks = locks, .count = 2}, &bytes));
	OK(txn_put(&change, key_of(ITEM_LOCKS, 0, file), bytes.data, bytes.size));
}

static const struct {
	void (*forge)(void);
	const char *pass, *text;
} forgeries[] = {
	{short_inode, "inodes", "is malformed"},
	{unknown_type, "inodes", "('/link') is malformed"},
	{missing_target, "inodes", "without a target"},
	{short_map, "extents", "malformed extent map"},
	{extent_beyond_file, "extents", "beyond the end of the file, in chunk 1"},
	{extent_beyond_segment, "extents", "missing or too short"},
	{lost_map, "extents", "stored bytes"},
	{dangling_entry, "entries", "('/outer/inner') has a dangling entry 'ghost'"},
	{invalid_name, "entries", "invalid name"},
	{duplicate_name, "entries", "lookup does not reach"},
	{wrong_hash, "entries", "lookup does not reach"},
	{wrong_type, "entries", "differs in type"},
	{wrong_parent, "entries", "records the parent 1,"},
	{linked_directory, "entries", "with a hard link"},
	{detached_loop, "loops", "its own ancestor"},
	{lost_entry, "orphans", "in no directory"},
	{leaked_orphan, "orphans", "in no directory"},
	{linked_orphan, "orphans", "is linked"},
	{stale_orphan, "orphans", "does not exist"},
	{low_file_count, "link counts", "count 1, expected 2"},
	{high_directory_count, "link counts", "count 4, expected 3"},
	{malformed_locks, "locks", "has malformed locks"},
	{conflicting_locks, "locks", "has conflicting locks"},
};

static void commit(void (*forge)(void))
{
	OK(txn_begin(tree->log, &change));
	forge();
	OK(txn_end(&change, 0));
}

/* ---- Cases ---------------------------------------------------------------------------------- */

START_TEST(an_unlinked_open_file_is_no_problem)
{
	struct tree_snapshot snapshot;
	struct tree_attr attr;

	OK(tree_snapshot_make(tree, "then", &snapshot));
	close_store();
	open_store(true);
	OK(tree_attr(tree, unlinked, &attr));
	expect(0, "", "");
	close_store();
	open_store(false);
	OK(tree_collect(tree, true));
	expect(0, "", "");
}
END_TEST

START_TEST(a_forgery_is_found_in_the_memtable_and_in_a_run)
{
	commit(forgeries[_i].forge);
	expect(1, forgeries[_i].pass, forgeries[_i].text);
	OK(tree_checkpoint(tree, true));
	close_store();
	open_store(true);
	expect(1, forgeries[_i].pass, forgeries[_i].text);
}
END_TEST

START_TEST(a_forgery_is_found_in_a_snapshot_alone)
{
	struct tree_snapshot snapshot;

	OK(tree_snapshot_make(tree, "good", &snapshot));
	commit(extent_beyond_segment);
	OK(tree_snapshot_make(tree, "bad", &snapshot));
	OK(tree_unlink(tree, outer, "file"));
	OK(tree_unlink(tree, TREE_TOP, "link"));
	expect(1, "extents: snapshot 'bad'", "('/link')");
}
END_TEST

START_TEST(reports_are_limited_and_all_are_counted)
{
	size_t lines = 0;

	for (int i = 0; i < TREE_CHECK_REPORTS_MAX + 5; i++)
		commit(duplicate_name);
	expect(TREE_CHECK_REPORTS_MAX + 5, "entries", "");
	for (size_t i = 0; i < findings.size; i++)
		lines += findings.data[i] == '\n';
	ck_assert_uint_eq(lines, TREE_CHECK_REPORTS_MAX);
}
END_TEST

START_TEST(an_incomplete_check_is_an_error)
{
	struct tree_snapshot snapshot;
	uint64_t problems = 0;
	int r = -ENOMEM;

	commit(low_file_count);
	OK(tree_snapshot_make(tree, "then", &snapshot));
	for (unsigned n = 1; r == -ENOMEM; n++) {
		fault_alloc_fail(n);
		r = tree_check(tree, nullptr, nullptr, &problems);
		(void)fault_alloc_stop();
	}
	OK(r);
	ck_assert_uint_eq(problems, 2);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("namespace check");
	TCase *cases = tcase_create("passes");

	tcase_add_checked_fixture(cases, setup, teardown);
	tcase_add_test(cases, an_unlinked_open_file_is_no_problem);
	tcase_add_loop_test(cases, a_forgery_is_found_in_the_memtable_and_in_a_run, 0,
			    ARRAY_SIZE(forgeries));
	tcase_add_test(cases, a_forgery_is_found_in_a_snapshot_alone);
	tcase_add_test(cases, reports_are_limited_and_all_are_counted);
	tcase_add_test(cases, an_incomplete_check_is_an_error);
	suite_add_tcase(suite, cases);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
