/* The file of an open part is gone when a killed store starts: a crash before it was made, or damage. */
#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "engine/core.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "engine/part/list.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/fake_clock.h"
#include "tests/lib/wait.h"

constexpr int BLOCK = 64 << 10;
constexpr int SIZE = 4096;

static struct disk *disk;
static struct engine *e;
static struct fake_clock fake;
static struct uuid uuid;
static struct engine_segment *segment;

static void start_engine(void)
{
	/* No part is ever idle, however far await_witness() moves the clock while the sealer is late. */
	const struct engine_options options = {
		.clock = &fake.clock, .idle_seal_ms = UINT64_MAX, .flush_interval_ms = 60 * 1000};
	e = open_engine(disk, &options);
	segment = engine_segment_find(e, &uuid);
}

static void setup(void)
{
	const struct engine_format_options format = {.block_size = BLOCK};

	fake_clock_init(&fake);
	ck_assert_int_eq(disk_memory_new((uint64_t)1 << 30, &disk), 0);
	ck_assert_int_eq(engine_format(disk, &format, nullptr), 0);
	ck_assert_int_eq(uuid_random(&uuid), 0);
	start_engine();
	ck_assert_int_eq(engine_segment_create(e, &uuid, &segment), 0);
}

static void teardown(void)
{
	engine_abandon(e);
	disk_free(disk);
}

static void append(void)
{
	static char bytes[SIZE] = "bytes";
	struct iovec iov = {.iov_base = bytes, .iov_len = SIZE};
	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
}

/*
 * Waits until the sealer has recorded the part's bytes in the catalogue, and is done with the part.
 */
static void await_witness(void)
{
	for (bool told = false; !told;) {
		fake_clock_advance_ms(&fake, 100);
		background_seal(e);
		poll_pause();
		segment_lock(segment);
		told = segment->open_part->recorded == segment->open_part->durable &&
		       !segment_latched(segment, SEGMENT_APPENDING);
		segment_unlock(segment);
	}
}

static void lose_part(uint64_t start)
{
	char path[DISK_PATH_MAX];

	engine_abandon(e);
	part_path(PART_DATA, &uuid, start, path);
	ck_assert_int_eq(disk_unlink(disk, path), 0);
}

static struct engine_fsck_result fsck(bool repair)
{
	const struct engine_fsck_options options = {.repair = repair};
	struct engine_fsck_result result;
	ck_assert_int_eq(engine_fsck(disk, &options, &result, nullptr), 0);
	return result;
}

/* _i == 1: a sealed part precedes the lost one. */
START_TEST(a_lost_part_that_held_bytes_is_damage)
{
	const uint64_t start = _i ? SIZE : 0;
	char text[UUID_TEXT_LENGTH + 1], byte;
	struct engine_stats stats;
	size_t got;

	if (_i) {
		append();
		ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
	}
	append();
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	await_witness();
	lose_part(start);

	ck_assert_uint_eq(fsck(false).problems, 1);
	for (unsigned i = 0; i < 2; i++) {
		start_engine();
		engine_stats(e, &stats);
		ck_assert(stats.read_only && stats.damaged);
		ck_assert_ptr_nonnull(strstr(stats.read_only_reason, uuid_format(&uuid, text)));
		ck_assert_ptr_nonnull(strstr(stats.read_only_reason, "once held data"));
		ck_assert_int_eq(engine_read(e, segment, &byte, 1, start, 0, &got, nullptr), -EIO);
		engine_abandon(e);
	}
	ck_assert_uint_eq(fsck(true).fixed, 1);
	start_engine();
	engine_stats(e, &stats);
	ck_assert(!stats.read_only);
	ck_assert_int_eq(engine_read(e, segment, &byte, 1, start, 0, &got, nullptr), -EBADMSG);
}
END_TEST

/* No later commit proves it, but the catalogue does. */
START_TEST(the_last_commit_before_a_rest_is_no_torn_write)
{
	static char bytes[SIZE] = "bytes";
	const struct iovec iov = {.iov_base = bytes, .iov_len = SIZE};
	struct disk_file *file;
	uint64_t offset = 0;
	size_t got;

	ck_assert_int_eq(uuid_random(&uuid), 0);
	ck_assert_int_eq(engine_segment_begin(e,
					      _i ? ENGINE_CLASS_TREE_LOG : ENGINE_CLASS_TREE_DATA,
					      &uuid, &segment),
			 0);
	for (unsigned i = 0; i < 2; i++) {
		ck_assert_int_eq(
			engine_segment_atom(e, segment, ENGINE_FORMAT_OURS_MIN, &iov, 1, &offset),
			0);
		ck_assert_int_eq(engine_sync(e, nullptr), 0);
		await_witness();
	}
	engine_abandon(e);
	ck_assert_int_eq(part_file_open(disk, PART_DATA, &uuid, 0, DISK_WRITE, &file), 0);
	ck_assert_int_eq(disk_write_flush(file, "rot", 3, offset), 0);
	disk_close(file);

	start_engine();
	ck_assert_int_eq(engine_check_writable(e, nullptr), -EROFS);
	engine_abandon(e);
	ck_assert_uint_eq(fsck(true).fixed, 1);
	start_engine();
	ck_assert_int_eq(engine_read(e, segment, bytes, SIZE, 0, 0, &got, nullptr), 0);
	ck_assert_uint_eq(engine_damage_bytes(e, ENGINE_DAMAGE_LOST),
			  ENGINE_FRAME_HEADER_SIZE + SIZE);
}
END_TEST

/* Indistinguishable from a crash between the catalogue's record and the creation of the file. */
START_TEST(a_part_that_was_never_created_is_not_lost)
{
	struct engine_stats stats;

	append();
	lose_part(0);
	ck_assert_uint_eq(fsck(false).problems, 0);
	start_engine();
	engine_stats(e, &stats);
	ck_assert(!stats.read_only);
	ck_assert_ptr_null(segment);
}
END_TEST

static void append_frame(bool publish)
{
	const struct engine_pointer pointer = {.segment = uuid};
	uint8_t frame[ENGINE_FRAME_HEADER_SIZE] = {};
	frame[8] = ENGINE_FORMAT_JSON;
	const struct iovec iov = {.iov_base = frame, .iov_len = sizeof(frame)};
	struct engine_root root;

	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
	if (publish)
		ck_assert_int_eq(engine_root_publish(e, ENGINE_ROOT_EXPECT_ANY, &pointer, nullptr,
						     0, &root, nullptr),
				 0);
}

static struct engine_stats reopened(void)
{
	struct engine_stats stats;

	start_engine();
	engine_stats(e, &stats);
	return stats;
}

/* A file is missing after a clean stop. _i == 1: a root points into it. */
START_TEST(a_sealed_part_that_is_gone_is_damage)
{
	append_frame(_i);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	ck_assert(!reopened().read_only);
	lose_part(0);

	ck_assert_uint_eq(fsck(false).problems, 1);
	struct engine_stats stats = reopened();
	ck_assert(stats.read_only && stats.damaged);
	ck_assert_ptr_nonnull(strstr(stats.read_only_reason, "once held data"));
	engine_abandon(e);
	/* Its checksums survive, so a copy can restore it until the loss is allowed. */
	ck_assert_uint_gt(fsck(true).pages_damaged, 0);
	ck_assert_uint_eq(fsck(false).problems, 1);
	ck_assert(!reopened().read_only);
	engine_abandon(e);
	const struct engine_fsck_options lossy = {.repair = true, .allow_data_loss = true};
	struct engine_fsck_result result;
	ck_assert_int_eq(engine_fsck(disk, &lossy, &result, nullptr), 0);
	ck_assert_uint_eq(fsck(false).problems, 0);

	stats = reopened();
	ck_assert(!stats.read_only && segment);
	ck_assert_uint_eq(stats.roots_last, 0);
}
END_TEST

/* Root numbers restart: what was written before the next root must count as part of it. */
START_TEST(no_segment_is_younger_than_a_repaired_log_of_roots)
{
	struct engine_segment_info info;

	append_frame(true);
	ck_assert_int_eq(uuid_random(&uuid), 0);
	ck_assert_int_eq(engine_segment_create(e, &uuid, &segment), 0);
	append();
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	ck_assert_int_eq(disk_unlink(disk, ROOT_LOG_DIR "/00000000000000000001"), 0);
	ck_assert_int_eq(disk_unlink(disk, ROOT_LOG_DIR "/newest"), 0);

	ck_assert_uint_eq(fsck(true).fixed, 1);
	ck_assert(!reopened().read_only);
	engine_segment_info(e, segment, &info);
	ck_assert_uint_eq(info.born_root, 0);
}
END_TEST

/*
 * Recovery looked at the open part of another segment and did not finish it: what a seal would call
 * safe may be in memory only.
 */
START_TEST(a_store_that_is_read_only_from_the_start_seals_nothing)
{
	char path[DISK_PATH_MAX];
	const struct uuid lost = uuid;
	struct uuid other;
	struct engine_segment *kept;
	struct reterr err = {};
	void *table;
	size_t size;

	append();
	ck_assert_int_eq(uuid_random(&other), 0);
	ck_assert_int_eq(engine_segment_create(e, &other, &kept), 0);
	struct iovec iov = {.iov_base = path, .iov_len = sizeof(path)};
	memset(path, 'x', sizeof(path));
	ck_assert_int_eq(engine_segment_append(e, kept, &iov, 1, nullptr), 0);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	await_witness();
	lose_part(0);

	start_engine();
	ck_assert_int_eq(engine_seal(e, nullptr, &err), -EROFS);
	ck_assert_msg(strstr(err.text, uuid_format(&lost, path)), "%s", err.text);
	ck_assert_int_eq(engine_seal(e, engine_segment_find(e, &other), nullptr), -EROFS);
	part_path(PART_TABLE, &other, 0, path);
	ck_assert_int_eq(disk_read_file(disk, path, SIZE_MAX, &table, &size), -ENOENT);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("engine: lost parts");
	TCase *tcase = tcase_create("lost");

	tcase_set_timeout(tcase, 20);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_loop_test(tcase, a_lost_part_that_held_bytes_is_damage, 0, 2);
	tcase_add_loop_test(tcase, a_sealed_part_that_is_gone_is_damage, 0, 2);
	tcase_add_test(tcase, no_segment_is_younger_than_a_repaired_log_of_roots);
	tcase_add_loop_test(tcase, the_last_commit_before_a_rest_is_no_torn_write, 0, 2);
	tcase_add_test(tcase, a_part_that_was_never_created_is_not_lost);
	tcase_add_test(tcase, a_store_that_is_read_only_from_the_start_seals_nothing);
	suite_add_tcase(suite, tcase);

	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
