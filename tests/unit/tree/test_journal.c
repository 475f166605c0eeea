/* Which entries a change gets, with which paths and audiences. test_model.c replays them through power cuts. */
#include <linux/falloc.h>

#include "tests/unit/tree/journal_world.h"
#include "tree/acl.h"

static uint64_t seen; /* the newest entry that news() has described */

static int describe(void *arg, const struct tree_change *change)
{
	static const char *const kinds[JOURNAL_KINDS] = {"step", "added",   "removed",    "from",
							 "to",   "written", "attributes", "xattr"};
	static const char *const flags[] = {"kept",  "lost",  "linked", "mode",
					    "owner", "mtime", "existed"};
	struct journal_entry entry;
	struct buf *out = arg;

	OK(journal_entry_parse(change, &entry));
	if (entry.kind == JOURNAL_STEP)
		return 0;
	OK(buf_printf(out, "%s%s %.*s", out->size ? ", " : "", kinds[entry.kind],
		      (int)entry.path.size, (const char *)entry.path.data));
	for (size_t i = 0; i < ARRAY_SIZE(flags); i++)
		if (entry.flags & 1U << i)
			OK(buf_printf(out, " %s", flags[i]));
	return 0;
}

/* Describes the entries since the last call, without those of the steps. */
static const char *news(void)
{
	static struct buf text = {.max = MIB};
	const uint64_t after = seen;

	buf_clear(&text);
	seen = state().newest.number;
	OK(tree_feed_scan(tree, FEED_JOURNAL, after, seen, describe, &text));
	OK(buf_append(&text, "", 1));
	return (const char *)text.data;
}

#define EXPECT(text) ck_assert_str_eq(news(), text)

static uint64_t begin_with(const char *name, size_t size)
{
	const uint64_t inode = create_old(name, size);

	(void)news();
	return inode;
}

static uint64_t make_directory(uint64_t parent, const char *name)
{
	const uint64_t inode = make(parent, name, S_IFDIR | 0755);

	rest();
	return inode;
}

/* ---- Steps ----------------------------------------------------------------------------------- */

START_TEST(a_step_is_one_process_within_one_second)
{
	struct author author;

	(void)create("a", 0);
	const struct journal_entry first = newest();
	fake_clock_advance_ms(&fake, AUTHOR_STEP_MS - 1);
	act_as(2);
	(void)create("b", 0);
	ck_assert(newest().step == first.step + 1 && newest().uid == FIRST_UID + 2);
	act_as(1);
	(void)create("c", 0);
	ck_assert(newest().step == first.step && newest().step_entry == first.step_entry);
	fake_clock_advance_ms(&fake, 1);
	(void)create("d", 0);
	ck_assert_uint_eq(newest().step, first.step + 2);
	remount();
	(void)create("e", 0);
	ck_assert_uint_eq(newest().step, first.step + 3);

	OK(author_parse(entry_at(first.step_entry).data, &author));
	ck_assert(author.count == 1 && author.chain[0].pid == 1);
	ck_assert_str_eq(author.chain[0].name, "program");
}
END_TEST

START_TEST(a_failed_change_leaves_no_entry_and_no_step_without_its_own)
{
	const uint64_t file = begin_with("file", 10);

	/* The entry precedes the check of the ACL. */
	ck_assert_int_eq(tree_setxattr(tree, file, ACL_ACCESS, "bad", 3, 0), -EINVAL);
	EXPECT("");
	for (uint32_t process = 1; process <= 2; process++) {
		act_as(_i ? 3 - process : process);
		set(file, TREE_SET_UID, (struct tree_attr){.uid = process});
		const struct journal_entry entry = newest(), step = entry_at(entry.step_entry);
		ck_assert(step.kind == JOURNAL_STEP && step.step == entry.step &&
			  step.uid == entry.uid);
	}
}
END_TEST

START_TEST(without_an_author_or_without_undo_nothing_is_recorded)
{
	const uint64_t file = begin_with("file", 10);

	tree_journal_enable(tree, _i == 0);
	if (_i == 0)
		tree_journal_begin(tree, (struct slice){});
	else
		act_as(1);
	truncate_to(file, 0);
	OK(tree_unlink(tree, TREE_TOP, "file"));
	EXPECT("");
	ck_assert(!exists(file));
}
END_TEST

START_TEST(a_creation_stands_for_what_its_step_puts_there)
{
	const uint64_t directory = make(TREE_TOP, "d", S_IFDIR | 0755);
	const uint64_t file = make(directory, "file", S_IFREG);

	OK(fill(file, 0, 10, 1));
	OK(fill(file, 0, 10, 2));
	set(file, TREE_SET_MODE, (struct tree_attr){.mode = 0600});
	OK(tree_setxattr(tree, file, "user.a", "1", 1, 0));
	EXPECT("added d");
	act_as(2);
	(void)make(directory, "other", S_IFREG);
	EXPECT("added d/other");
	act_as(1);
	rest();
	(void)make(directory, "later", S_IFREG);
	EXPECT("added d/later");
}
END_TEST

/* ---- Writes ---------------------------------------------------------------------------------- */

START_TEST(appends_are_logged_once_a_step_and_save_nothing)
{
	const uint64_t file = begin_with("log", 10);

	for (uint64_t size = 10; size < 40; size++) {
		OK(fill(file, size, 1, 2));
		EXPECT(size % 10 ? "" : "written log");
		ck_assert(newest().size == size - size % 10 && newest().copy == 0);
		fake_clock_advance_ms(&fake, AUTHOR_STEP_MS / 10);
	}
}
END_TEST

START_TEST(only_the_first_overwrite_after_a_pause_is_saved)
{
	const uint64_t file = begin_with("file", 5000);

	OK(fill(file, 0, 5000, 2));
	EXPECT("written file kept");
	const uint64_t first = newest().copy;
	fake_clock_advance_ms(&fake, AUTHOR_STEP_MS - 1);
	OK(fill(file, 0, 5000, 3));
	EXPECT("");
	fake_clock_advance_ms(&fake, 1);
	OK(fill(file, 0, 5000, 4));
	EXPECT("written file lost");
	fake_clock_advance_ms(&fake, AUTHOR_STEP_MS);
	OK(fill(file, 0, 5000, 5));
	EXPECT("written file kept");
	ck_assert(holds(first, 5000, 1) && holds(newest().copy, 5000, 4) && holds(file, 5000, 5));
}
END_TEST

START_TEST(an_overwrite_after_an_append_is_logged_again)
{
	const uint64_t file = begin_with("file", 10);

	OK(fill(file, 10, 10, 1));
	OK(fill(file, 0, 1, 2));
	EXPECT("written file, written file kept");
	ck_assert(holds(newest().copy, 20, 1));
}
END_TEST

START_TEST(a_large_file_is_saved_before_a_truncation_but_not_before_an_overwrite)
{
	const uint64_t file = begin_with("file", 8 * MIB + 1);

	OK(fill(file, 0, 1, 1));
	EXPECT("written file lost");
	rest();
	truncate_to(file, 8 * MIB);
	EXPECT("written file kept");
	ck_assert(holds(newest().copy, 8 * MIB + 1, 1));
	rest();
	OK(fill(file, 0, 1, 2));
	EXPECT("written file kept");
	ck_assert(holds(newest().copy, 8 * MIB, 1));
}
END_TEST

START_TEST(a_busy_file_is_saved_when_it_is_emptied)
{
	const uint64_t file = begin_with("file", 10);

	for (uint8_t value = 1; value < 5; value++) {
		truncate_to(file, 0);
		EXPECT("written file kept");
		ck_assert(holds(newest().copy, 10, value));
		fake_clock_advance_ms(&fake, AUTHOR_STEP_MS - 1);
		OK(fill(file, 0, 10, value + 1));
		fake_clock_advance_ms(&fake, 1);
	}
}
END_TEST

START_TEST(holes_and_clones_are_overwrites)
{
	const uint64_t file = begin_with("file", 8192), source = begin_with("source", 8192);
	uint64_t copied;

	OK(tree_allocate(tree, file, 0, 0, 100));
	ck_assert(!(newest().flags & (JOURNAL_KEPT | JOURNAL_LOST)));
	(void)news();
	rest();
	OK(tree_allocate(tree, file, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 0, 8192));
	EXPECT("written file kept");
	ck_assert(holds(newest().copy, 8192, 1));
	rest();
	OK(tree_copy(tree, source, 0, file, 0, 8192, 0, &copied));
	EXPECT("written file kept");
	ck_assert(holds(newest().copy, 8192, 0) && holds(file, 8192, 1));
}
END_TEST

START_TEST(each_turn_of_two_writers_is_saved_until_they_are_mixed)
{
	const uint64_t file = begin_with("file", 10);
	uint8_t turn = 1;

	for (; turn <= 7; turn++) {
		act_as(1U + turn % 2);
		OK(fill(file, 0, 10, turn + 1));
		EXPECT("written file kept");
		ck_assert(holds(newest().copy, 10, turn));
	}
	for (; turn < 100; turn++) {
		act_as(1U + turn % 2);
		OK(fill(file, 0, 10, turn + 1));
	}
	EXPECT("written file lost, written file lost");
	rest();
	OK(fill(file, 0, 10, 0));
	EXPECT("written file kept");
}
END_TEST

/* ---- Temporary files ------------------------------------------------------------------------- */

static bool outlives_removal(size_t size, uint64_t age_ms, uint32_t remover)
{
	act_as(1);
	const uint64_t file = create("temporary", size);
	fake_clock_advance_ms(&fake, age_ms);
	act_as(remover);
	OK(tree_unlink(tree, TREE_TOP, "temporary"));
	ck_assert_uint_eq(newest().flags, exists(file) ? JOURNAL_KEPT : JOURNAL_LOST);
	return exists(file);
}

START_TEST(a_process_keeps_only_its_first_few_temporary_files)
{
	for (int round = 0; round < 2; round++) {
		int kept = 0;
		for (int i = 0; i < 100; i++)
			kept += outlives_removal(10, AUTHOR_STEP_MS / 20, 1);
		ck_assert_int_eq(kept, 8);
		rest();
	}
	ck_assert(!outlives_removal(0, 0, 1));
	ck_assert(!outlives_removal(MIB + 1, 0, 1));
}
END_TEST

START_TEST(a_file_is_not_temporary_after_a_second_or_for_another_process)
{
	ck_assert(!outlives_removal(2 * MIB, AUTHOR_STEP_MS - 1, 1));
	ck_assert(outlives_removal(2 * MIB, AUTHOR_STEP_MS, 1));
	ck_assert(outlives_removal(2 * MIB, 0, 2));

	const uint64_t file = create("shared", 2 * MIB);
	act_as(1);
	OK(fill(file, 2 * MIB, 1, 1));
	act_as(2);
	OK(tree_unlink(tree, TREE_TOP, "shared"));
	ck_assert(exists(file));
}
END_TEST

/* ---- Names and attributes -------------------------------------------------------------------- */

START_TEST(a_rename_keeps_the_file_that_it_replaces)
{
	const uint64_t a = begin_with("a", 10), b = begin_with("b", 20);

	OK(tree_rename(tree, TREE_TOP, "a", TREE_TOP, "b", RENAME_EXCHANGE));
	EXPECT("from a, from b, to b, to a");
	ck_assert_uint_eq(newest().inode, b);
	OK(tree_rename(tree, TREE_TOP, "b", TREE_TOP, "a", RENAME_WHITEOUT));
	EXPECT("removed a kept, from b, to a, added b");
	ck_assert(holds(a, 10, 1) && holds(b, 20, 1));
}
END_TEST

START_TEST(entries_have_the_old_attributes)
{
	const uint64_t file = begin_with("file", 10);

	set(file, TREE_SET_MODE | TREE_SET_UID, (struct tree_attr){.mode = 0600, .uid = 7});
	EXPECT("attributes file mode owner");
	ck_assert(newest().mode == (S_IFREG | 0644) && newest().owner == 0);
	set(file, TREE_SET_MODE | TREE_SET_ATIME, (struct tree_attr){.mode = 0600});
	EXPECT("");
	set(file, TREE_SET_MTIME, (struct tree_attr){.mtime_ns = 5});
	set(file, TREE_SET_MTIME, (struct tree_attr){.mtime_ns = 6});
	EXPECT("attributes file mtime, attributes file mtime");
	ck_assert_int_eq(newest().mtime_ns, 5);
}
END_TEST

START_TEST(entries_have_the_old_extended_attribute_unless_it_is_large)
{
	static const char large[TREE_XATTR_MAX];
	const uint64_t file = begin_with("file", 10);

	OK(tree_setxattr(tree, file, "user.a", "old", 3, 0));
	OK(tree_setxattr(tree, file, "user.a", large, sizeof(large), 0));
	EXPECT("xattr file, xattr file existed");
	ck_assert(newest().data.size == 10 && memcmp(newest().data.data, "user.a\0old", 10) == 0);
	ck_assert_uint_eq(newest().audience, JOURNAL_NOBODY);
	OK(tree_removexattr(tree, file, "user.a"));
	EXPECT("xattr file lost existed");
}
END_TEST

/* ---- Paths ----------------------------------------------------------------------------------- */

static void append_to(uint64_t file)
{
	struct tree_attr attr;

	rest();
	(void)news();
	OK(tree_attr(tree, file, &attr));
	OK(fill(file, attr.size, 1, 1));
}

START_TEST(a_write_has_the_present_path)
{
	const uint64_t outer = make_directory(TREE_TOP, "a"), inner = make_directory(outer, "b");
	const uint64_t file = make(inner, "file", S_IFREG);

	append_to(file);
	EXPECT("written a/b/file");
	if (_i) /* as a change of the daemon's own */
		tree_journal_end();
	OK(tree_rename(tree, TREE_TOP, "a", TREE_TOP, "c", 0));
	act_as(1);
	append_to(file);
	EXPECT("written c/b/file");
	OK(tree_rename(tree, inner, "file", outer, "moved", 0));
	append_to(file);
	EXPECT("written c/moved");
}
END_TEST

START_TEST(a_write_to_a_hard_link_has_a_path_that_remains)
{
	const uint64_t directory = make_directory(TREE_TOP, "d"), file = begin_with("first", 10);
	struct tree_attr attr;

	OK(tree_link(tree, file, directory, "second", &attr));
	OK(tree_unlink(tree, directory, "second"));
	OK(tree_rmdir(tree, TREE_TOP, "d"));
	EXPECT("added d/second linked, removed d/second linked, removed d");
	append_to(file);
	EXPECT("written first");

	OK(tree_hold(tree, file));
	OK(tree_unlink(tree, TREE_TOP, "first"));
	append_to(file);
	EXPECT("");
	tree_release(tree, file);
}
END_TEST

static struct inode stored_inode(uint64_t number)
{
	struct inode inode;

	OK(index_inode(tree->index, number, &inode));
	return inode;
}

/* As format 8 has stored it. */
static void remove_hint(uint64_t number)
{
	struct inode inode = stored_inode(number);
	struct transaction txn;

	inode_set_hint(&inode, S_ISDIR(inode.mode) ? inode.parent : 0, 0);
	OK(txn_begin(tree->log, &txn));
	OK(txn_end(&txn, txn_put_inode(&txn, number, &inode)));
}

START_TEST(an_inode_without_a_hint_has_its_path_and_gets_a_hint)
{
	const uint64_t directory = make_directory(TREE_TOP, "d");
	const uint64_t file = make(directory, "file", S_IFREG);
	const struct inode before = stored_inode(file);

	remove_hint(directory);
	remove_hint(file);
	remount();
	(void)news();
	set(file, TREE_SET_UID, (struct tree_attr){.uid = 1});
	EXPECT("attributes d/file owner");
	append_to(file);
	EXPECT("written d/file");
	ck_assert(stored_inode(file).parent == directory &&
		  stored_inode(file).flags == before.flags);
}
END_TEST

START_TEST(a_path_that_is_too_long_fails_no_call)
{
	char name[TREE_NAME_MAX + 1] = "";
	uint64_t directory = TREE_TOP;

	memset(name, 'n', TREE_NAME_MAX);
	for (int depth = 0; depth < 20; depth++) {
		directory = make_directory(directory, name);
		const uint64_t file = make(directory, "file", S_IFREG);
		append_to(file);
		truncate_to(file, 0);
		OK(tree_setxattr(tree, file, "user.a", name, sizeof(name), 0));
		OK(tree_removexattr(tree, file, "user.a"));
		OK(tree_unlink(tree, directory, "file"));
	}
}
END_TEST

/* ---- Audiences ------------------------------------------------------------------------------- */

static uint64_t audience_in(uint64_t directory)
{
	(void)make(directory, "file", S_IFREG);
	OK(tree_unlink(tree, directory, "file"));
	return newest().audience;
}

static void restrict_to(uint64_t directory, uint32_t mode, uint32_t gid)
{
	set(directory, TREE_SET_MODE | TREE_SET_GID, (struct tree_attr){.mode = mode, .gid = gid});
}

START_TEST(the_audience_can_list_each_directory_of_the_path)
{
	const uint64_t outer = make_directory(TREE_TOP, "a"), inner = make_directory(outer, "b");

	ck_assert_uint_eq(audience_in(inner), JOURNAL_EVERYBODY);
	restrict_to(outer, 0751, 5);
	ck_assert_uint_eq(audience_in(inner), JOURNAL_GROUPS + 5);
	restrict_to(inner, 0750, 5);
	ck_assert_uint_eq(audience_in(inner), JOURNAL_GROUPS + 5);
	restrict_to(inner, 0750, 6);
	ck_assert_uint_eq(audience_in(inner), JOURNAL_NOBODY);
	OK(tree_rename(tree, outer, "b", TREE_TOP, "b", 0));
	ck_assert_uint_eq(audience_in(inner), JOURNAL_GROUPS + 6);
	restrict_to(inner, 0705, 6);
	ck_assert_uint_eq(audience_in(inner), JOURNAL_NOBODY);
}
END_TEST

START_TEST(a_directory_with_an_acl_has_no_audience)
{
	static const uint8_t denies_user_7[] = {2,    0, 0, 0,                         /* version */
						0x01, 0, 7, 0, 0xff, 0xff, 0xff, 0xff, /* owner */
						0x02, 0, 0, 0, 7,    0,    0,    0,    /* user */
						0x04, 0, 5, 0, 0xff, 0xff, 0xff, 0xff, /* group */
						0x10, 0, 5, 0, 0xff, 0xff, 0xff, 0xff, /* mask */
						0x20, 0, 5, 0, 0xff, 0xff, 0xff, 0xff};
	const uint64_t directory = make_directory(TREE_TOP, "d");

	ck_assert_uint_eq(audience_in(directory), JOURNAL_EVERYBODY);
	OK(tree_setxattr(tree, directory, ACL_ACCESS, denies_user_7, sizeof(denies_user_7), 0));
	ck_assert_uint_eq(audience_in(directory), JOURNAL_NOBODY);
	OK(tree_removexattr(tree, directory, ACL_ACCESS));
	ck_assert_uint_eq(audience_in(directory), JOURNAL_EVERYBODY);
}
END_TEST

START_TEST(a_reader_sees_its_own_changes_and_files_and_those_of_its_audience)
{
	struct journal_entry entry = {.uid = 1, .owner = 2, .audience = JOURNAL_GROUPS + 5};
	struct journal_reader reader = {
		.has_stored_ids = true, .uid = 3, .group_count = 1, .groups = {4, 5}};

	ck_assert(!journal_may_see(&reader, &entry));
	reader.group_count = 2;
	ck_assert(journal_may_see(&reader, &entry) && !journal_concerns(&reader, &entry));
	reader.uid = 2;
	ck_assert(journal_concerns(&reader, &entry));
	reader.has_stored_ids = false;
	ck_assert(!journal_may_see(&reader, &entry));
	reader.uid = 1;
	ck_assert(journal_concerns(&reader, &entry));
	reader.uid = entry.uid = UINT32_MAX; /* two unknown users are not the same */
	ck_assert(!journal_may_see(&reader, &entry));
	ck_assert(journal_concerns(&(struct journal_reader){.sees_all = true}, &entry));
	entry.audience = JOURNAL_EVERYBODY;
	ck_assert(journal_may_see(&reader, &entry));
}
END_TEST

/* ---- Costs ----------------------------------------------------------------------------------- */

static uint64_t flushes_of_changes(bool has_author)
{
	tree_journal_end();
	const uint64_t file = create_old("file", 100000);
	OK(tree_sync(tree, file, nullptr, nullptr));
	if (has_author)
		act_as(1);
	const uint64_t before = sim_disk_calls(disk, SIM_FLUSH);
	OK(fill(file, 0, 10, 2));
	OK(tree_rename(tree, TREE_TOP, "file", TREE_TOP, "moved", 0));
	rest();
	truncate_to(file, 0);
	OK(fill(file, 0, 10, 3));
	OK(tree_unlink(tree, TREE_TOP, "moved"));
	ck_assert_uint_eq(sim_disk_calls(disk, SIM_FLUSH), before);
	OK(tree_sync(tree, TREE_TOP, nullptr, nullptr));
	ck_assert(exists(file) == has_author);
	return sim_disk_calls(disk, SIM_FLUSH) - before;
}

START_TEST(the_journal_adds_no_flush)
{
	const uint64_t without = flushes_of_changes(false);

	ck_assert_uint_eq(flushes_of_changes(true), without);
}
END_TEST

int main(void)
{
	TCase *tests = tcase_create("journal");

	tcase_add_test(tests, a_step_is_one_process_within_one_second);
	tcase_add_loop_test(tests, a_failed_change_leaves_no_entry_and_no_step_without_its_own, 0,
			    2);
	tcase_add_loop_test(tests, without_an_author_or_without_undo_nothing_is_recorded, 0, 2);
	tcase_add_test(tests, a_creation_stands_for_what_its_step_puts_there);
	tcase_add_test(tests, appends_are_logged_once_a_step_and_save_nothing);
	tcase_add_test(tests, only_the_first_overwrite_after_a_pause_is_saved);
	tcase_add_test(tests, an_overwrite_after_an_append_is_logged_again);
	tcase_add_test(tests,
		       a_large_file_is_saved_before_a_truncation_but_not_before_an_overwrite);
	tcase_add_test(tests, a_busy_file_is_saved_when_it_is_emptied);
	tcase_add_test(tests, holes_and_clones_are_overwrites);
	tcase_add_test(tests, each_turn_of_two_writers_is_saved_until_they_are_mixed);
	tcase_add_test(tests, a_process_keeps_only_its_first_few_temporary_files);
	tcase_add_test(tests, a_file_is_not_temporary_after_a_second_or_for_another_process);
	tcase_add_test(tests, a_rename_keeps_the_file_that_it_replaces);
	tcase_add_test(tests, entries_have_the_old_attributes);
	tcase_add_test(tests, entries_have_the_old_extended_attribute_unless_it_is_large);
	tcase_add_loop_test(tests, a_write_has_the_present_path, 0, 2);
	tcase_add_test(tests, a_write_to_a_hard_link_has_a_path_that_remains);
	tcase_add_test(tests, an_inode_without_a_hint_has_its_path_and_gets_a_hint);
	tcase_add_test(tests, a_path_that_is_too_long_fails_no_call);
	tcase_add_test(tests, the_audience_can_list_each_directory_of_the_path);
	tcase_add_test(tests, a_directory_with_an_acl_has_no_audience);
	tcase_add_test(tests, a_reader_sees_its_own_changes_and_files_and_those_of_its_audience);
	tcase_add_test(tests, the_journal_adds_no_flush);
	return run_suite("tree/journal", tests);
}
