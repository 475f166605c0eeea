/* The upgrade of a store's files, with a power cut or a full disk at each step. */
#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/le.h"
#include "engine/download.h"
#include "engine/format.h"
#include "engine/locate.h"
#include "engine/meta/superblock.h"
#include "engine/part/format.h"
#include "engine/resident.h"
#include "store/upgrade/upgrade.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/model/remote_model.h"
#include "tests/lib/sim/sim_disk.h"

constexpr size_t LENGTH = 2 * PART_PAGE_SIZE + 5000;

static const struct uuid run = {{0xf0, 2}};
static struct remote_model bucket;
static uint8_t bytes[LENGTH];
static char path[DISK_PATH_MAX];
static struct disk *disk;
static struct engine *e;

static void fill_bucket(void)
{
	struct engine_segment *segment;

	for (size_t i = 0; i < LENGTH; i++)
		bytes[i] = (uint8_t)(0x80 | i % 127);
	disk = sim_disk_new(1);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	e = open_engine(disk, nullptr);
	remote_model_init(&bucket);
	ck_assert_int_eq(engine_segment_create(e, &run, &segment), 0);
	ck_assert_int_eq(
		engine_segment_append(e, segment, &(struct iovec){bytes, LENGTH}, 1, nullptr), 0);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	remote_model_copy(&bucket, e, segment);
}

static void end(void)
{
	engine_abandon(e);
	disk_free(disk);
	remote_model_done(&bucket);
}

static void write_download(bool intact)
{
	static uint8_t file[LENGTH + 3 * 8];
	char dir[DISK_PATH_MAX];
	uint8_t *record = file;

	for (size_t at = 0; at < LENGTH; at += PART_PAGE_SIZE, record += 8 + PART_PAGE_SIZE) {
		const size_t size = LENGTH - at < PART_PAGE_SIZE ? LENGTH - at : PART_PAGE_SIZE;
		store_le64(record, hash64_of(bytes + at, size) + at);
		memcpy(record + 8, bytes + at, size);
		if (size < PART_PAGE_SIZE)
			break;
	}
	file[sizeof(file) - 1] ^= !intact;
	part_dir(PART_TABLE, &run, dir);
	(void)snprintf(path, sizeof(path), "%.64s/download", dir);
	(void)disk_mkdir(disk, dir);
	ck_assert_int_eq(disk_sync_dir(disk, "sealed"), 0);
	ck_assert_int_eq(disk_replace_file(disk, dir, path, file, sizeof(file)), 0);
}

/* Opens a store of version 0.5.0, whose only local copy of a run is a download. It has no bucket. */
static void open_old_store(enum engine_location location, bool intact)
{
	const struct engine_inherited inherited = {
		.uuid = run, .class = ENGINE_CLASS_TREE_RUN, .length = LENGTH};
	struct superblock superblock;

	engine_abandon(e);
	disk_free(disk);
	disk = sim_disk_new(1);
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	e = open_engine(disk, &(struct engine_options){.reader = &bucket.reader});
	ck_assert_int_eq(engine_inherit(e, &inherited, nullptr), 0);
	struct engine_segment *segment = engine_segment_find(e, &run);
	if (location == ENGINE_EVICTED) {
		struct reterr err = {};
		ck_assert_msg(engine_download(segment, &(struct engine_download){}, &err) == 0,
			      "%s", err.text);
		engine_set_resident(segment, false);
		ck_assert_int_eq(engine_evict(e, segment, 0, UINT64_MAX, nullptr), 0);
	}
	ck_assert_uint_eq(engine_bytes_in(segment, location), LENGTH);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	write_download(intact);
	ck_assert_int_eq(superblock_read(disk, &superblock, nullptr), 0);
	superblock.format = FORMAT_PREVIOUS;
	ck_assert_int_eq(superblock_write(disk, &superblock, nullptr), 0);
	e = open_engine(disk, nullptr);
}

static bool exists(const char *name)
{
	struct disk_file *file = nullptr;

	const int r = disk_open(disk, name, DISK_READ, &file);
	disk_close(file);
	return r == 0;
}

static void restart_and_finish(uint64_t seed)
{
	struct disk *crashed = sim_disk_crash(disk, seed);
	static uint8_t found[LENGTH];
	struct reterr err = {};
	size_t got;

	engine_abandon(e);
	disk_free(disk);
	e = open_engine(disk = crashed, nullptr);
	ck_assert_msg(upgrade_files(e, disk, true, &err) >= 0, "%s", err.text);
	ck_assert_uint_eq(engine_format_number(e), FORMAT_CURRENT);
	ck_assert(!exists(path));
	ck_assert_int_eq(
		engine_read(e, engine_segment_find(e, &run), found, LENGTH, 0, 0, &got, nullptr),
		0);
	ck_assert_mem_eq(found, bytes, LENGTH);
}

START_TEST(a_power_cut_at_each_step)
{
	uint64_t steps = 0;

	for (int r = -EIO; r < 0; steps++) {
		open_old_store((enum engine_location)_i, true);
		sim_disk_cut_after(disk, steps);
		r = upgrade_files(e, disk, true, nullptr);
		restart_and_finish(steps);
	}
	ck_assert_uint_gt(steps, 5);
}
END_TEST

START_TEST(a_full_disk_at_each_step)
{
	uint64_t steps = 1;

	for (int r = -ENOSPC; r < 0; steps++) {
		open_old_store((enum engine_location)_i, true);
		sim_disk_fail(disk, SIM_WRITE, steps, -ENOSPC, true);
		r = upgrade_files(e, disk, true, nullptr);
		ck_assert_uint_eq(engine_format_number(e),
				  r < 0 ? FORMAT_PREVIOUS : FORMAT_CURRENT);
		restart_and_finish(steps);
	}
	ck_assert_uint_gt(steps, 3);
}
END_TEST

START_TEST(a_corrupt_download_is_set_aside)
{
	open_old_store((enum engine_location)_i, false);
	ck_assert_int_eq(upgrade_files(e, disk, true, nullptr), 1);
	ck_assert(!exists(path));
	ck_assert(exists("lost+found/f0020000-0000-0000-0000-000000000000.download"));
	ck_assert(!engine_is_local(engine_segment_find(e, &run)));
}
END_TEST

START_TEST(only_a_writable_store_is_upgraded_and_only_once)
{
	open_old_store(ENGINE_ABSENT, true);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	e = open_engine(disk, &(struct engine_options){.read_only = true});
	ck_assert_int_eq(upgrade_files(e, disk, true, nullptr), 0);
	ck_assert(exists(path));
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	e = open_engine(disk, nullptr);
	ck_assert_int_eq(upgrade_files(e, disk, true, nullptr), 1);
	ck_assert_int_eq(upgrade_files(e, disk, true, nullptr), 0);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("store/upgrade");
	TCase *tcase = tcase_create("upgrade");

	tcase_add_checked_fixture(tcase, fill_bucket, end);
	tcase_add_loop_test(tcase, a_power_cut_at_each_step, ENGINE_EVICTED, ENGINE_ABSENT + 1);
	tcase_add_loop_test(tcase, a_full_disk_at_each_step, ENGINE_EVICTED, ENGINE_ABSENT + 1);
	tcase_add_loop_test(tcase, a_corrupt_download_is_set_aside, ENGINE_EVICTED,
			    ENGINE_ABSENT + 1);
	tcase_add_test(tcase, only_a_writable_store_is_upgraded_and_only_once);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	const int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
