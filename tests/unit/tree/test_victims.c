/* The life of the journal's victims: crashes, space, snapshots, expiry and their return. */
#include "tests/lib/thorough.h"
#include "tests/unit/tree/journal_world.h"

enum loss { BY_UNLINK, BY_TRUNCATION, BY_RENAME, BY_OVERWRITE, LOSSES };

/* Destroys the contents of FILE, which is NAME in the top directory. Returns the victim. */
static uint64_t lose(enum loss loss, const char *name, uint64_t file)
{
	switch (loss) {
	case BY_TRUNCATION:
		truncate_to(file, 0);
		return newest().copy;
	case BY_OVERWRITE:
		OK(fill(file, 0, 5000, 2));
		return newest().copy;
	case BY_RENAME:
		(void)create("replacement", 0);
		OK(tree_rename(tree, TREE_TOP, "replacement", TREE_TOP, name, 0));
		return file;
	case BY_UNLINK:
	case LOSSES:
	}
	OK(tree_unlink(tree, TREE_TOP, name));
	return file;
}

static uint64_t new_victim(enum loss loss, size_t size)
{
	static int count;
	char name[16];

	(void)snprintf(name, sizeof(name), "%d", count++);
	const uint64_t victim = lose(loss, name, create_old(name, size));
	ck_assert(victim != 0 && exists(victim));
	return victim;
}

static struct tree_usage usage_after_collection(void)
{
	struct tree_usage usage;

	OK(tree_collect_all(tree));
	OK(tree_usage(tree, &usage));
	return usage;
}

static uint64_t live_mib(void)
{
	const struct tree_usage usage = usage_after_collection();

	return (usage.live + usage.garbage) / MIB;
}

static int count_change(void *arg, const struct tree_change *)
{
	++*(int *)arg;
	return 0;
}

/* Returns the number of entries after CURSOR, or why that is no longer valid. */
static int entries_after(struct tree_cursor cursor)
{
	int count = 0;

	const int r = tree_feed_read(tree, FEED_JOURNAL, cursor, count_change, &count, &cursor);
	return r < 0 ? r : count;
}

/* ---- Crashes --------------------------------------------------------------------------------- */

/* Returns whether "file" would have lost its ones after a power cut now. If so, VICTIM must have them. */
static bool check_after_cut(uint64_t seed, uint64_t victim, size_t size)
{
	struct tree *const running = tree;
	struct disk *crashed = sim_disk_crash(disk, seed);
	struct engine *restarted = open_engine(crashed, nullptr);
	struct tree_attr attr;

	tree = open_idle_tree(restarted);
	const bool is_lost = tree_lookup(tree, TREE_TOP, "file", &attr) < 0 ||
			     !holds(attr.inode, size, 1);
	if (is_lost) {
		ck_assert(holds(victim, size, 1));
		OK(tree_collect_all(tree));
		ck_assert(holds(victim, size, 1));
	}
	check_consistency();
	close_tree_and_engine(tree, restarted);
	disk_free(crashed);
	tree = running;
	return is_lost;
}

START_TEST(a_crash_that_keeps_a_loss_keeps_its_victim)
{
	constexpr int SIZE = 600000;
	const enum loss loss = (enum loss)(_i % LOSSES);
	const bool is_open = _i >= LOSSES;
	const uint64_t file = create_old("file", SIZE);

	OK(tree_sync(tree, file, nullptr, nullptr));
	if (is_open)
		OK(tree_hold(tree, file));
	const uint64_t victim = lose(loss, "file", file);
	OK(tree_flush(tree));
	for (uint64_t seed = 0; seed < (THOROUGH ? 40 : 6); seed++)
		(void)check_after_cut(seed, victim, SIZE);
	OK(tree_sync(tree, file, nullptr, nullptr));
	ck_assert(check_after_cut(0, victim, SIZE));
	OK(tree_checkpoint(tree, true));
	ck_assert(check_after_cut(1, victim, SIZE));
	OK(tree_collect_all(tree));
	ck_assert(check_after_cut(2, victim, SIZE));
	if (is_open)
		tree_release(tree, file);
}
END_TEST

START_TEST(a_victim_has_the_writes_that_were_not_logged)
{
	const uint64_t victim = new_victim((enum loss)_i, 300000);

	OK(tree_sync(tree, TREE_TOP, nullptr, nullptr));
	ck_assert(check_after_cut(0, victim, 300000));
}
END_TEST

START_TEST(a_copy_can_take_several_transactions)
{
	constexpr int CHUNKS = 1200;
	const uint64_t file = create("file", 0);
	struct tree_attr before, copy;
	uint8_t byte;
	size_t count;

	for (uint64_t i = 0; i < CHUNKS; i++)
		OK(fill(file, i * CHUNK_SIZE, 1, (uint8_t)(i % 255 + 1)));
	OK(tree_flush(tree));
	OK(tree_attr(tree, file, &before));
	rest();
	const uint64_t victim = lose(BY_TRUNCATION, "file", file);
	OK(tree_collect_all(tree));
	OK(tree_attr(tree, victim, &copy));
	ck_assert(copy.size == before.size && copy.stored == before.stored);
	for (uint64_t i = 0; i < CHUNKS; i++) {
		OK(tree_read(tree, victim, &byte, 1, i * CHUNK_SIZE, &count));
		ck_assert_uint_eq(byte, i % 255 + 1);
	}
}
END_TEST

/* ---- Space ----------------------------------------------------------------------------------- */

START_TEST(a_full_disk_permits_a_deletion_and_then_a_write)
{
	const uint64_t file = create("large", 0);

	ck_assert_int_eq(fill(file, 0, DISK_SIZE, 1), -ENOSPC);
	rest();
	const uint64_t victim = lose((enum loss)_i, "large", file);
	ck_assert(exists(victim));
	(void)create("next", DISK_SIZE / 2);
	ck_assert(!exists(victim));
}
END_TEST

START_TEST(a_full_disk_permits_the_deletion_of_many_small_files)
{
	const struct tree_new wanted = {.parent = TREE_TOP, .mode = S_IFREG};
	struct tree_attr attr;
	char name[TREE_NAME_MAX];
	int count = 0;

	sim_disk_set_space(disk, DISK_SIZE / 4);
	for (int r = 0; r == 0; count += r == 0) {
		struct tree_new file = wanted;
		(void)snprintf(name, sizeof(name), "%0200d", count);
		file.name = name;
		r = tree_make(tree, &file, &attr);
		if (r == 0)
			r = fill(attr.inode, 0, 2000, 1);
		ck_assert(r == 0 || r == -ENOSPC);
	}
	rest();
	for (int i = 0; i < count; i++) {
		(void)snprintf(name, sizeof(name), "%0200d", i);
		ck_assert_msg(tree_unlink(tree, TREE_TOP, name) == 0, "%d of %d", i, count);
	}
	(void)create("next", DISK_SIZE / 16);
}
END_TEST

START_TEST(a_full_disk_permits_overwrites_of_small_files)
{
	uint64_t files[12];
	char name[16];

	for (size_t i = 0; i < ARRAY_SIZE(files); i++) {
		(void)snprintf(name, sizeof(name), "%zu", i);
		files[i] = create(name, 2 * MIB);
	}
	ck_assert_int_eq(fill(create("large", 0), 0, DISK_SIZE, 1), -ENOSPC);
	for (size_t i = 0; i < ARRAY_SIZE(files); i++) {
		rest();
		OK(fill(files[i], 0, 2 * MIB, 2));
		OK(tree_sync(tree, files[i], nullptr, nullptr));
	}
}
END_TEST

START_TEST(large_victims_give_way_first_and_a_small_old_one_last)
{
	const uint64_t letter = new_victim(BY_UNLINK, 5000);
	struct tree_undo_baseline baseline = {};
	struct tree_undo_status before, after;
	struct tree_snapshot older;

	OK(tree_undo_make(tree, "undo-older", &older));
	OK(tree_undo_trim(tree, &baseline));
	for (int i = 0; i < 3; i++) {
		(void)new_victim(BY_UNLINK, DISK_SIZE / 2);
		if (_i)
			OK(tree_undo_trim(tree, &baseline));
	}
	OK(tree_snapshot_check(tree, &older));
	ck_assert(holds(letter, 5000, 1));
	tree_undo_load_status(tree, &before);
	ck_assert(before.dropped > 0 && before.dropped_ns > 0 && before.dropped_until_ns > 0);

	OK(tree_undo_save_status(tree));
	remount();
	tree_undo_load_status(tree, &after);
	ck_assert_int_eq(after.dropped_ns, before.dropped_ns);
	ck_assert_int_eq(after.dropped_until_ns, before.dropped_until_ns);

	ck_assert_int_eq(fill(create("large", 0), 0, DISK_SIZE, 1), -ENOSPC);
	ck_assert(!exists(letter));
}
END_TEST

START_TEST(a_large_deletion_stays_until_the_store_grows)
{
	const uint64_t file = create_old("large", DISK_SIZE / 4);
	struct tree_undo_baseline baseline = {};

	OK(tree_flush(tree));
	OK(tree_undo_trim(tree, &baseline));
	OK(tree_unlink(tree, TREE_TOP, "large"));
	for (int i = 0; i < 3; i++)
		OK(tree_undo_trim(tree, &baseline));
	ck_assert(exists(file));
	(void)create("next", DISK_SIZE / 4);
	OK(tree_flush(tree));
	OK(tree_undo_trim(tree, &baseline));
	ck_assert(!exists(file));
}
END_TEST

START_TEST(a_collection_on_request_drops_only_large_temporary_files)
{
	const uint64_t small = new_victim(BY_UNLINK, 5000), large = new_victim(BY_UNLINK, 2 * MIB);

	OK(tree_collect_on_request(tree));
	ck_assert(exists(small) && !exists(large));
}
END_TEST

START_TEST(a_victim_counts_neither_against_the_quota_nor_as_a_file)
{
	struct tree_quota quota;
	uint64_t victim = 0;

	tree_set_quota(tree, 6 * MIB);
	const uint64_t files = usage_after_collection().files;
	for (uint64_t round = 1; round <= 3; round++) {
		victim = new_victim((enum loss)_i, 4 * MIB);
		if (round == 2)
			remount();
		tree_set_quota(tree, 6 * MIB);
		const struct tree_usage usage = usage_after_collection();
		ck_assert_uint_eq(usage.files, files + (_i == BY_UNLINK ? 0 : round));
		ck_assert_uint_ge(usage.only_snapshots, round * 4 * MIB);
		OK(tree_quota(tree, &quota));
		ck_assert_uint_lt(quota.used, MIB);
	}
	OK(tree_link_over(tree, victim, TREE_TOP, "back"));
	OK(tree_quota(tree, &quota));
	ck_assert_uint_ge(quota.used, 4 * MIB);
}
END_TEST

/* ---- Expiry and purging ---------------------------------------------------------------------- */

/* The retention clock starts with the first automatic snapshot. */
static void start_aging(void)
{
	struct tree_snapshot snapshot;

	OK(tree_undo_make(tree, "undo-first", &snapshot));
}

static void run_for(uint64_t hours, uint64_t keep_ms)
{
	for (; hours > 0; hours--) {
		fake_clock_advance_ms(&fake, HOUR_MS);
		OK(tree_journal_expire(tree, keep_ms));
	}
}

START_TEST(victims_and_entries_expire_after_a_running_day)
{
	const uint64_t keep_ms = _i ? 3 * HOUR_MS : 7 * 24 * HOUR_MS;

	start_aging();
	(void)create("first", 0);
	const struct tree_cursor first = state().newest;
	const uint64_t victim = new_victim(BY_UNLINK, 4 * MIB);
	OK(tree_journal_expire(tree, keep_ms));
	run_for(_i ? 2 : 23, keep_ms);
	ck_assert(exists(victim) && entries_after(first) > 0);
	run_for(_i ? 2 : 4, keep_ms);
	ck_assert(!exists(victim));
	ck_assert_int_eq(entries_after(first), -ETIME);
	ck_assert_int_eq(entries_after(state().newest), 0);
	ck_assert_uint_eq(live_mib(), 0);
}
END_TEST

START_TEST(a_weekend_without_a_mount_expires_nothing)
{
	const uint64_t victim = new_victim(BY_UNLINK, 10);

	start_aging();
	fake_clock_advance_ms(&fake, 72 * HOUR_MS);
	remount();
	run_for(23, 7 * 24 * HOUR_MS);
	ck_assert(exists(victim));
	ck_assert_uint_eq(newest().inode, victim);
}
END_TEST

START_TEST(short_mounts_keep_a_large_deletion_only_for_a_day)
{
	const uint64_t letter = new_victim(BY_UNLINK, 5000);
	const uint64_t large = new_victim(BY_UNLINK, DISK_SIZE / 4);
	struct tree_snapshot snapshot;

	start_aging();
	for (int mounts = 1; mounts <= 2; mounts++) {
		fake_clock_advance_ms(&fake, 13 * HOUR_MS);
		remount();
		OK(tree_undo_make(tree, mounts == 1 ? "undo-second" : "undo-third", &snapshot));
		OK(tree_undo_trim(tree, &(struct tree_undo_baseline){}));
		ck_assert(exists(letter) && exists(large) == (mounts == 1));
	}
}
END_TEST

START_TEST(entries_beyond_their_share_expire_oldest_first)
{
	char name[TREE_NAME_MAX];
	struct tree_cursor first = {}, recent = {};

	for (int i = 0; i < 10000; i++) {
		(void)snprintf(name, sizeof(name), "%0250d", i);
		(void)create(name, 0);
		first = i == 0 ? state().newest : first;
		recent = i == 5000 ? state().newest : recent;
	}
	OK(tree_journal_expire(tree, HOUR_MS));
	ck_assert_int_eq(entries_after(first), -ETIME);
	ck_assert_int_eq(entries_after(recent), 4999);
}
END_TEST

START_TEST(forgetting_deletes_all_and_may_end_the_cursors)
{
	const uint64_t deleted = new_victim(BY_UNLINK, 4 * MIB);
	const uint64_t copy = new_victim(BY_TRUNCATION, 4 * MIB);
	const struct journal_entry last = newest();

	OK(tree_journal_forget(tree, _i));
	ck_assert(!exists(deleted) && !exists(copy));
	ck_assert_uint_eq(live_mib(), 0);
	ck_assert_int_eq(entries_after(last.cursor), _i ? -ETIME : 0);
	rest();
	(void)create("next", 0);
	ck_assert_uint_gt(newest().step, last.step);
}
END_TEST

START_TEST(a_step_that_outlasts_the_forgetting_begins_again)
{
	const uint64_t directory = make(TREE_TOP, "d", S_IFDIR | 0755), file = create("file", 0);

	OK(tree_journal_forget(tree, _i));
	(void)make(directory, "inside", S_IFREG);
	ck_assert_uint_eq(newest().kind, JOURNAL_ADDED);
	ck_assert_uint_eq(entry_at(newest().step_entry).kind, JOURNAL_STEP);
	OK(fill(file, 0, 1, 1));
	ck_assert_uint_eq(newest().kind, JOURNAL_WRITTEN);
}
END_TEST

START_TEST(a_victim_that_is_open_when_dropped_lasts_until_its_close)
{
	const uint64_t file = create_old("file", 4 * MIB);

	if (_i == 0)
		OK(tree_hold(tree, file));
	const uint64_t victim = lose(_i == 2 ? BY_TRUNCATION : BY_UNLINK, "file", file);
	if (_i > 0)
		OK(tree_hold(tree, victim));
	OK(tree_journal_forget(tree, false));
	check_consistency();
	ck_assert_uint_eq(live_mib(), 4);
	ck_assert(holds(victim, 4 * MIB, 1));
	tree_release(tree, victim);
	ck_assert(!exists(victim));
	ck_assert_uint_eq(live_mib(), 0);
}
END_TEST

/* ---- Returning ------------------------------------------------------------------------------- */

START_TEST(a_victim_returns_by_a_link)
{
	const uint64_t victim = new_victim((enum loss)_i, 300000), newer = create_old("back", 10);
	struct tree_attr attr;

	ck_assert_int_eq(fill(victim, 0, 1, 2), -ESTALE);
	OK(tree_hold(tree, victim));
	tree_release(tree, victim);
	OK(tree_link_over(tree, victim, TREE_TOP, "back"));
	ck_assert(holds(newer, 10, 1));
	check_consistency();
	OK(tree_journal_forget(tree, false));
	remount();
	OK(tree_lookup(tree, TREE_TOP, "back", &attr));
	ck_assert(attr.inode == victim && attr.links == 1 && !attr.shelved && !exists(newer));
	OK(fill(victim, 300000, 1, 1));
	OK(tree_collect_all(tree));
	ck_assert(holds(victim, 300001, 1));
}
END_TEST

START_TEST(a_deleted_log_returns_with_what_its_writer_has_added)
{
	const uint64_t file = create_old("log", 10);

	OK(tree_hold(tree, file));
	OK(tree_unlink(tree, TREE_TOP, "log"));
	OK(fill(file, 10, 10, 1));
	if (_i)
		tree_release(tree, file);
	OK(tree_link_over(tree, file, TREE_TOP, "log"));
	OK(fill(file, 20, 10, 1));
	if (!_i)
		tree_release(tree, file);
	remount();
	ck_assert(holds(file, 30, 1));
}
END_TEST

/* ---- Snapshots ------------------------------------------------------------------------------- */

START_TEST(a_snapshot_holds_no_victim)
{
	const uint64_t victim = new_victim((enum loss)_i, 4 * MIB);
	struct tree_snapshot snapshot;

	OK(tree_snapshot_make(tree, "snapshot", &snapshot));
	check_consistency();
	ck_assert_uint_eq(live_mib(), 4);
	check_consistency();
	OK(tree_journal_forget(tree, false));
	ck_assert_uint_eq(live_mib(), 0);
	check_consistency();
	OK(tree_rollback(tree, &snapshot));
	ck_assert(!exists(victim));
}
END_TEST

START_TEST(a_rollback_ends_the_journal)
{
	const uint64_t file = create_old("file", MIB), earlier = new_victim(BY_UNLINK, MIB);
	const uint64_t returned = new_victim(BY_UNLINK, MIB);
	struct tree_snapshot snapshot;
	struct tree_attr attr;

	OK(tree_snapshot_make(tree, "snapshot", &snapshot));
	OK(tree_link_over(tree, returned, TREE_TOP, "returned"));
	const uint64_t victim = lose((enum loss)_i, "file", file);
	const struct journal_entry last = newest();
	OK(tree_rollback(tree, &snapshot));
	remount();
	OK(tree_lookup(tree, TREE_TOP, "file", &attr));
	ck_assert(attr.inode == file && !attr.shelved && holds(file, MIB, 1));
	ck_assert(!exists(earlier) && !exists(returned) && exists(victim) == (victim == file));
	ck_assert_int_eq(entries_after(last.cursor), -ETIME);
	OK(fill(file, MIB, 1, 1));
	ck_assert_uint_gt(newest().step, last.step);
}
END_TEST

START_TEST(a_snapshot_stays_consistent_when_its_unnamed_file_becomes_a_victim)
{
	const uint64_t inode = create(nullptr, 5000);
	struct tree_snapshot snapshot;

	OK(tree_hold(tree, inode));
	OK(tree_snapshot_make(tree, "snapshot", &snapshot));
	OK(tree_link_over(tree, inode, TREE_TOP, "file"));
	tree_release(tree, inode);
	rest();
	OK(tree_unlink(tree, TREE_TOP, "file"));
	OK(tree_collect_all(tree));
	ck_assert(holds(inode, 5000, 1));
}
END_TEST

START_TEST(a_snapshot_keeps_no_unlinked_file)
{
	struct tree_snapshot named, unlinked;
	struct tree_attr attr;

	tree_journal_end();
	const uint64_t inode = create("secret", 4 * MIB);
	OK(tree_snapshot_make(tree, "named", &named));
	OK(tree_hold(tree, inode));
	OK(tree_unlink(tree, TREE_TOP, "secret"));
	OK(tree_snapshot_make(tree, "unlinked", &unlinked));
	tree_release(tree, inode);
	ck_assert_uint_eq(live_mib(), 4);

	OK(tree_rollback(tree, &named));
	OK(tree_lookup(tree, TREE_TOP, "secret", &attr));
	ck_assert_uint_eq(attr.stored, 4 * MIB);
	OK(tree_rollback(tree, &unlinked));
	OK(tree_snapshot_remove(tree, "named"));
	ck_assert_uint_eq(live_mib(), 0);
}
END_TEST

START_TEST(a_file_that_is_linked_after_a_snapshot_survives)
{
	struct tree_snapshot unnamed;
	struct tree_attr attr;
	uint8_t byte = 0;
	size_t count;

	const uint64_t inode = create(nullptr, 4 * MIB);
	OK(tree_hold(tree, inode));
	OK(tree_snapshot_make(tree, "unnamed", &unnamed));
	ck_assert_uint_eq(live_mib(), 4);
	OK(tree_link(tree, inode, TREE_TOP, "file", &attr));
	tree_release(tree, inode);
	ck_assert_uint_eq(live_mib(), 4);
	OK(tree_read(tree, inode, &byte, 1, 3 * MIB, &count));
	ck_assert_uint_eq(byte, 1);

	OK(tree_rollback(tree, &unnamed));
	ck_assert_int_eq(tree_lookup(tree, TREE_TOP, "file", &attr), -ENOENT);
	ck_assert_uint_eq(live_mib(), 0);
}
END_TEST

int main(void)
{
	TCase *tests = tcase_create("victims");

	tcase_add_loop_test(tests, a_crash_that_keeps_a_loss_keeps_its_victim, 0, 2 * LOSSES);
	tcase_add_loop_test(tests, a_victim_has_the_writes_that_were_not_logged, 0, LOSSES);
	tcase_add_test(tests, a_copy_can_take_several_transactions);
	tcase_add_loop_test(tests, a_full_disk_permits_a_deletion_and_then_a_write, 0, BY_RENAME);
	tcase_add_test(tests, a_full_disk_permits_the_deletion_of_many_small_files);
	tcase_add_test(tests, a_full_disk_permits_overwrites_of_small_files);
	tcase_add_loop_test(tests, large_victims_give_way_first_and_a_small_old_one_last, 0, 2);
	tcase_add_test(tests, a_large_deletion_stays_until_the_store_grows);
	tcase_add_test(tests, a_collection_on_request_drops_only_large_temporary_files);
	tcase_add_loop_test(tests, a_victim_counts_neither_against_the_quota_nor_as_a_file, 0,
			    BY_OVERWRITE);
	tcase_add_loop_test(tests, victims_and_entries_expire_after_a_running_day, 0, 2);
	tcase_add_test(tests, a_weekend_without_a_mount_expires_nothing);
	tcase_add_test(tests, short_mounts_keep_a_large_deletion_only_for_a_day);
	tcase_add_test(tests, entries_beyond_their_share_expire_oldest_first);
	tcase_add_loop_test(tests, forgetting_deletes_all_and_may_end_the_cursors, 0, 2);
	tcase_add_loop_test(tests, a_step_that_outlasts_the_forgetting_begins_again, 0, 2);
	tcase_add_loop_test(tests, a_victim_that_is_open_when_dropped_lasts_until_its_close, 0, 3);
	tcase_add_loop_test(tests, a_victim_returns_by_a_link, 0, LOSSES);
	tcase_add_loop_test(tests, a_deleted_log_returns_with_what_its_writer_has_added, 0, 2);
	tcase_add_loop_test(tests, a_snapshot_holds_no_victim, 0, BY_OVERWRITE);
	tcase_add_loop_test(tests, a_rollback_ends_the_journal, 0, LOSSES);
	tcase_add_test(tests, a_snapshot_stays_consistent_when_its_unnamed_file_becomes_a_victim);
	tcase_add_test(tests, a_snapshot_keeps_no_unlinked_file);
	tcase_add_test(tests, a_file_that_is_linked_after_a_snapshot_survives);
	return run_suite("tree/victims", tests);
}
