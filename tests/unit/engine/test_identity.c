/* A store that uploads is known by its directory; others may be copied and moved. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "engine/disk.h"
#include "engine/engine.h"
#include "engine/meta/superblock.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/sim/sim_disk.h"

static struct disk *disk;
static struct disk_ops hooked;
static struct disk_identity here;
static struct engine *e;
static struct engine_stats stats;

static long user_of_original;

static long original_user(struct disk *)
{
	return user_of_original;
}

static int identity(struct disk *, struct disk_identity *ret)
{
	*ret = here;
	return 0;
}

/* The store's directory is somewhere else from now on. */
static void move_to(uint64_t inode, uint8_t machine)
{
	here = (struct disk_identity){.inode = inode};
	memset(here.machine, machine, sizeof(here.machine));
}

static void hook(void)
{
	hooked = *disk->ops;
	hooked.identity = identity;
	hooked.original_user = original_user;
	disk->ops = &hooked;
}

static void start_engine(bool take_over, bool read_only)
{
	struct engine_options options = {.take_over = take_over, .read_only = read_only};
	e = open_engine(disk, &options);
	engine_stats(e, &stats);
}

static void close_engine(void)
{
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	e = nullptr;
}

static void setup(void)
{
	user_of_original = 0;
	ck_assert_int_eq(disk_memory_new(64 << 20, &disk), 0);
	hook();
	move_to(10, 1);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	start_engine(false, false);
}

static void teardown(void)
{
	engine_abandon(e);
	disk_free(disk);
}

static void start_uploading(void)
{
	ck_assert_int_eq(engine_journal_append(e, "x", 1, nullptr), 0);
}

static void check_copied(const char *where)
{
	ck_assert(stats.copied && stats.read_only && !stats.damaged && !stats.clone);
	ck_assert_ptr_nonnull(strstr(stats.read_only_reason, "--take-over"));
	ck_assert_ptr_nonnull(strstr(stats.read_only_reason, where));
}

static void check_at_home(void)
{
	ck_assert(!stats.copied && !stats.read_only);
}

START_TEST(without_a_journal_a_store_may_be_anywhere)
{
	close_engine();
	move_to(11, 2);
	start_engine(false, false);
	check_at_home();
}
END_TEST

START_TEST(a_moved_uploading_store_is_read_only_until_take_over)
{
	static const struct {
		uint64_t inode;
		uint8_t machine;
		const char *where;
	} moves[] = {{11, 1, "directory"}, {10, 2, "machine"}, {11, 2, "machine"}};
	start_uploading();
	for (size_t i = 0; i < sizeof(moves) / sizeof(*moves); i++) {
		close_engine();
		move_to(moves[i].inode, moves[i].machine);
		start_engine(false, false);
		check_copied(moves[i].where);
		ck_assert_int_eq(engine_journal_append(e, "x", 1, nullptr), -EROFS);
		close_engine();
		move_to(10, 1); /* back home nothing has happened */
		start_engine(false, false);
		check_at_home();
	}
	close_engine();
	move_to(11, 2);
	start_engine(true, false);
	check_at_home();
	close_engine();
	start_engine(false, false);
	check_at_home();
	close_engine();
	move_to(10, 1); /* the original is the copy now */
	start_engine(false, false);
	check_copied("machine");
}
END_TEST

START_TEST(an_unknown_id_is_not_a_mismatch)
{
	start_uploading();
	close_engine();
	move_to(0, 0);
	start_engine(false, false);
	check_at_home();
	close_engine();
	move_to(10, 0);
	start_engine(false, false);
	check_at_home();
	close_engine();
	move_to(0, 1);
	start_engine(false, false);
	check_at_home();
	close_engine();
	move_to(11, 0);
	start_engine(false, false);
	check_copied("directory");
}
END_TEST

/* Files that were copied one after the other, while the store changed, do not fit together. */
START_TEST(a_damaged_copy_names_the_likely_cause)
{
	struct engine_pointer pointer;
	struct disk_file *file;
	char byte = 'x';
	struct iovec iov = {.iov_base = &byte, .iov_len = 1};

	ck_assert_int_eq(engine_append(e, ENGINE_CLASS_LOG, ENGINE_FORMAT_RAW, &iov, 1, &pointer),
			 0);
	for (unsigned i = 0; i < 2; i++)
		ck_assert_int_eq(engine_root_publish(e, ENGINE_ROOT_EXPECT_ANY, &pointer, nullptr,
						     0, nullptr, nullptr),
				 0);
	close_engine();
	ck_assert_int_eq(disk_unlink(disk, "catalogue.mirror"), 0);
	ck_assert_int_eq(disk_open(disk, "catalogue", DISK_WRITE, &file), 0);
	ck_assert_int_eq(disk_write_flush(file, "damage", 6, 4096 + 40), 0);
	disk_close(file);
	start_engine(false, false);
	ck_assert(stats.damaged);
	ck_assert_ptr_null(strstr(stats.read_only_reason, "copied"));
	close_engine();
	move_to(11, 1);
	start_engine(false, false);
	ck_assert(stats.damaged && !stats.copied);
	ck_assert_ptr_nonnull(strstr(stats.read_only_reason, "copied while it was mounted"));
	ck_assert_ptr_nonnull(strstr(stats.read_only_reason, "protofs backup"));
}
END_TEST

/* They have the same files, inode numbers and machine. */
START_TEST(a_snapshot_and_a_clone_of_the_disk_are_copies)
{
	start_uploading();
	close_engine();
	here.volume[0] = 1; /* an earlier version did not know it: it is written down now */
	here.hardware[0] = 1;
	start_engine(false, false);
	check_at_home();
	close_engine();
	here.volume[0] = 2;
	start_engine(false, false);
	check_copied("snapshot");
	close_engine();
	here.volume[0] = 1;
	here.hardware[0] = 2;
	start_engine(false, false);
	check_copied("machine");
	close_engine();
	here.hardware[0] = 1;
	user_of_original = 77;
	start_engine(false, false);
	check_copied("process 77");
	close_engine();
	user_of_original = 0;
	start_engine(false, false);
	check_at_home();
}
END_TEST

/* It moves from machine to machine, with its volume. */
START_TEST(a_container_without_a_machine_id_has_no_hardware)
{
	start_uploading();
	close_engine();
	move_to(10, 0);
	here.hardware[0] = 1;
	start_engine(false, false);
	close_engine();
	here.hardware[0] = 2;
	start_engine(false, false);
	check_at_home();
}
END_TEST

START_TEST(the_first_upload_fixes_the_location_of_a_store)
{
	close_engine();
	move_to(11, 2);
	start_engine(false, false);
	start_uploading();
	close_engine();
	start_engine(false, false);
	check_at_home();
	close_engine();
	move_to(10, 1);
	start_engine(false, false);
	check_copied("machine");
}
END_TEST

START_TEST(a_reader_takes_nothing_over)
{
	start_uploading();
	close_engine();
	move_to(11, 2);
	start_engine(true, true);
	ck_assert(stats.read_only && stats.copied);
	close_engine();
	start_engine(false, false);
	check_copied("machine");
}
END_TEST

/*
 * The power fails during the takeover: the store belongs to the old owner or the new one, never to
 * neither.
 */
START_TEST(a_power_cut_during_the_takeover)
{
	bool done = false;
	unsigned taken = 0;
	teardown();
	for (uint64_t cut = 0; !done; cut++) {
		struct engine_options options = {.take_over = true};
		disk = sim_disk_new(cut);
		struct disk *sim = disk;
		const struct disk_ops *ops = disk->ops;
		hook();
		move_to(10, 1);
		ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
		start_engine(false, false);
		start_uploading();
		close_engine();
		move_to(11, 2);
		sim_disk_cut_after(disk, cut);
		done = engine_open(disk, &options, nullptr, &e) == 0;
		if (done)
			engine_abandon(e);
		sim->ops = ops;
		disk = sim_disk_crash(sim, cut + 7);
		disk_free(sim);
		hook();
		start_engine(false, false);
		ck_assert(stats.copied || !stats.read_only);
		ck_assert(!done || !stats.copied);
		ck_assert(!stats.damaged);
		taken += !stats.copied;
		engine_abandon(e);
		disk_free(disk);
	}
	ck_assert_uint_gt(taken, 0);
	setup();
}
END_TEST

START_TEST(older_versions_refuse_clones_and_evicted_parts)
{
	struct engine_inherited inherited = {.uuid = {{1}}, .length = 10};
	const uint64_t inheriting = SUPERBLOCK_FILES | SUPERBLOCK_INHERITS | SUPERBLOCK_REMOTE;
	struct superblock sb;
	ck_assert_int_eq(superblock_read(disk, &sb, nullptr), 0);
	ck_assert_uint_eq(sb.flags, SUPERBLOCK_FILES);
	ck_assert_int_eq(engine_inherit(e, &inherited, nullptr), 0);
	ck_assert_int_eq(superblock_read(disk, &sb, nullptr), 0);
	ck_assert_uint_eq(sb.flags, inheriting);
	ck_assert_int_eq(engine_make_clone(e, nullptr, nullptr), 0);
	ck_assert_int_eq(superblock_read(disk, &sb, nullptr), 0);
	ck_assert_uint_eq(sb.flags, inheriting | SUPERBLOCK_CLONE);
	close_engine();
	start_engine(true, false);
	ck_assert_int_eq(superblock_read(disk, &sb, nullptr), 0);
	ck_assert_uint_eq(sb.flags, inheriting);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("identity");
	TCase *tcase = tcase_create("identity");

	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, without_a_journal_a_store_may_be_anywhere);
	tcase_add_test(tcase, a_moved_uploading_store_is_read_only_until_take_over);
	tcase_add_test(tcase, an_unknown_id_is_not_a_mismatch);
	tcase_add_test(tcase, a_damaged_copy_names_the_likely_cause);
	tcase_add_test(tcase, a_snapshot_and_a_clone_of_the_disk_are_copies);
	tcase_add_test(tcase, a_container_without_a_machine_id_has_no_hardware);
	tcase_add_test(tcase, the_first_upload_fixes_the_location_of_a_store);
	tcase_add_test(tcase, a_reader_takes_nothing_over);
	tcase_add_test(tcase, a_power_cut_during_the_takeover);
	tcase_add_test(tcase, older_versions_refuse_clones_and_evicted_parts);
	suite_add_tcase(suite, tcase);

	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
