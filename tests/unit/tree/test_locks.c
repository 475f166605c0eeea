/* The locks of several mounts in the tree. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/model/errors.h"
#include "engine/disk.h"
#include "tests/lib/tree_fixture.h"
#include "tree/core.h"
#include "tree/update/locks.h"

constexpr int MOUNTS = 3;
constexpr int DISK_SIZE = 32 << 20;

static struct disk *disk;
static struct engine *engine;
static struct tree *tree;
static uint64_t file, sequence, registrations[1 + MOUNTS];
static uint32_t silent_node;

static bool is_silent(void *, uint32_t node)
{
	return node == silent_node;
}

static int send(uint32_t node, struct update update, uint64_t *ret)
{
	update.registration = registrations[node];
	update.sequence = ++sequence;
	return tree_update(tree, &(struct update_sender){.node = node, .is_silent = is_silent},
			   &update, ret, nullptr);
}

static void mount_on(uint32_t node)
{
	OK(send(node, (struct update){.kind = UPDATE_REGISTER}, &registrations[node]));
}

static void open_leader(void)
{
	engine = open_engine(disk, nullptr);
	tree = open_tree(
		engine,
		&(struct tree_options){.no_flusher = true, .member = true, .keeps_orphans = true});
}

static void set_up(void)
{
	struct tree_attr attr;

	OK(disk_memory_new(DISK_SIZE, &disk));
	OK(engine_format(disk, nullptr, nullptr));
	open_leader();
	OK(tree_make(tree, &(struct tree_new){.parent = TREE_TOP, .name = "file", .mode = S_IFREG},
		     &attr));
	file = attr.inode;
	silent_node = 0;
	for (uint32_t node = 1; node <= MOUNTS; node++)
		mount_on(node);
}

static void tear_down(void)
{
	close_tree_and_engine(tree, engine);
	disk_free(disk);
}

/* Gives NODE every other byte from FIRST on, COUNT in all. */
static int ask(uint32_t node, enum lock_mode mode, uint64_t first, uint64_t count, uint32_t flags)
{
	CLEANUP(lock_set_done) struct lock_set set = {};
	CLEANUP(buf_done) struct buf bytes = {.max = 1 << 16};
	uint64_t unused;

	for (uint64_t at = first; at < first + 2 * count; at += 2)
		OK(lock_set_append(&set,
				   &(struct file_lock){.first = at, .last = at, .mode = mode}));
	OK(lock_set_encode(&set, &bytes));
	const struct update update = {
		.kind = UPDATE_LOCKS, .inode = file, .flags = flags, .data = buf_slice(&bytes)};
	return send(node, update, &unused);
}

static int lock(uint32_t node, enum lock_mode mode, uint64_t byte)
{
	return ask(node, mode, byte, 1, 0);
}

static int unlock(uint32_t node)
{
	return ask(node, LOCK_MODE_NONE, 0, 0, 0);
}

static bool count_lock(void *arg, uint64_t inode, const struct file_lock *held)
{
	ck_assert_uint_eq(inode, file);
	OK(tree_check_registration(tree, held->owner));
	++*(size_t *)arg;
	return true;
}

static size_t count_locks(void)
{
	CLEANUP(lock_set_done) struct lock_set set = {};
	size_t count = 0;

	OK(tree_locks_of(tree, file, &set));
	OK(tree_locks_each(tree, count_lock, &count));
	ck_assert_uint_eq(count, set.count);
	return count;
}

static size_t count_stored(void)
{
	struct item_copy item;

	const int r = index_get(tree->index, key_of(ITEM_LOCKS, 0, file), &item);
	return r == -ENOENT ? 0 : item.value.size / LOCK_ENCODED_SIZE;
}

START_TEST(mounts_exclude_each_other_also_under_the_next_leader)
{
	OK(lock(1, LOCK_MODE_SHARED, 0));
	OK(lock(2, LOCK_MODE_SHARED, 0));
	OK(lock(2, LOCK_MODE_SHARED, 0));
	close_tree_and_engine(tree, engine);
	open_leader();
	ck_assert_int_eq(lock(1, LOCK_MODE_EXCLUSIVE, 0), -EAGAIN);
	ck_assert_uint_eq(count_locks(), 2);
	OK(lock(2, LOCK_MODE_EXCLUSIVE, 1));
	OK(lock(1, LOCK_MODE_EXCLUSIVE, 0));
	ck_assert_int_eq(ask(3, LOCK_MODE_SHARED, 1, 1, TREE_LOCKS_TEST), -EAGAIN);
	OK(ask(3, LOCK_MODE_SHARED, 2, 1, TREE_LOCKS_TEST));
	ck_assert_uint_eq(count_locks(), 2);
	OK(unlock(1));
	OK(unlock(2));
	ck_assert_uint_eq(count_stored(), 0);
}
END_TEST

START_TEST(a_silent_member_loses_its_registration_only_if_it_is_in_the_way)
{
	OK(ask(1, LOCK_MODE_EXCLUSIVE, 0, 2, 0));
	silent_node = 1;
	OK(lock(2, LOCK_MODE_EXCLUSIVE, 1));
	OK(tree_check_registration(tree, registrations[1]));
	OK(lock(3, LOCK_MODE_EXCLUSIVE, 0));
	ck_assert_int_eq(lock(1, LOCK_MODE_SHARED, 9), -ERR_UNREGISTERED);
	ck_assert_uint_eq(count_locks(), 2);
}
END_TEST

START_TEST(the_locks_of_an_earlier_mount_are_void_and_are_swept)
{
	OK(ask(1, LOCK_MODE_SHARED, 0, 3, 0));
	OK(lock(2, LOCK_MODE_SHARED, 0));
	mount_on(1);
	ck_assert_uint_eq(count_locks(), 1);
	ck_assert_uint_eq(count_stored(), 4);
	OK(tree_locks_sweep(tree));
	ck_assert_uint_eq(count_stored(), 1);
	const uint64_t position = tree_position(tree);
	OK(tree_locks_sweep(tree));
	ck_assert_uint_eq(tree_position(tree), position);
	mount_on(2);
	OK(tree_locks_sweep(tree));
	ck_assert_uint_eq(count_stored(), 0);
}
END_TEST

START_TEST(the_limit_counts_all_mounts)
{
	ck_assert_int_eq(ask(1, LOCK_MODE_SHARED, 0, TREE_LOCKS_MAX + 1, 0), -ENOLCK);
	OK(ask(1, LOCK_MODE_SHARED, 0, TREE_LOCKS_MAX, 0));
	ck_assert_int_eq(lock(2, LOCK_MODE_SHARED, 0), -ENOLCK);
	OK(ask(1, LOCK_MODE_SHARED, 0, TREE_LOCKS_MAX - 1, 0));
	OK(lock(2, LOCK_MODE_SHARED, 0));
	ck_assert_uint_eq(count_locks(), TREE_LOCKS_MAX);
}
END_TEST

START_TEST(a_full_disk_allows_releases)
{
	static const uint8_t bytes[64 << 10] = {1};
	int r = 0;

	OK(ask(1, LOCK_MODE_EXCLUSIVE, 0, TREE_LOCKS_MAX - 1, 0));
	for (uint64_t at = 0; r == 0; at += sizeof(bytes))
		r = tree_write(tree, file, bytes, sizeof(bytes), at, 0);
	ck_assert_int_eq(r, -ENOSPC);
	r = 0;
	for (uint64_t byte = 1; r == 0 && byte < DISK_SIZE; byte += 2)
		r = lock(2, LOCK_MODE_SHARED, byte);
	ck_assert_int_eq(r, -ENOSPC);
	OK(ask(1, LOCK_MODE_SHARED, 0, TREE_LOCKS_MAX - 1, 0));
	OK(unlock(2));
	OK(unlock(1));
	ck_assert_uint_eq(count_stored(), 0);
}
END_TEST

START_TEST(a_lock_is_no_change_and_no_rollback_restores_it)
{
	struct tree_snapshot snapshot;

	OK(lock(1, LOCK_MODE_EXCLUSIVE, 0));
	OK(tree_snapshot_make(tree, "locked", &snapshot));
	OK(unlock(1));
	OK(ask(2, LOCK_MODE_SHARED, 4, 2, 0));
	ck_assert_int_eq(tree_changed_since(tree, snapshot.number), 0);
	OK(tree_write(tree, file, "x", 1, 0, 0));
	OK(tree_rollback(tree, &snapshot));
	OK(lock(3, LOCK_MODE_EXCLUSIVE, 0));
}
END_TEST

int main(void)
{
	TCase *tcase = tcase_create("locks");
	tcase_set_timeout(tcase, 120);
	tcase_add_checked_fixture(tcase, set_up, tear_down);
	tcase_add_test(tcase, mounts_exclude_each_other_also_under_the_next_leader);
	tcase_add_test(tcase, a_silent_member_loses_its_registration_only_if_it_is_in_the_way);
	tcase_add_test(tcase, the_locks_of_an_earlier_mount_are_void_and_are_swept);
	tcase_add_test(tcase, the_limit_counts_all_mounts);
	tcase_add_test(tcase, a_full_disk_allows_releases);
	tcase_add_test(tcase, a_lock_is_no_change_and_no_rollback_restores_it);
	Suite *suite = suite_create("tree/locks");
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
