/*
 * A bad sector in each structure in turn: the store opens, the rest stays readable, and a repair fixes it. A transient
 * read error loses nothing.
 */
#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/le.h"
#include "engine/core.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "engine/meta/catalogue.h"
#include "engine/meta/journal.h"
#include "engine/meta/journal_format.h"
#include "engine/meta/superblock.h"
#include "tests/lib/bad_sector.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/fsck_told.h"

constexpr int BLOCK = 64 << 10;
constexpr int PIECE = DISK_BLOCK_SIZE;
constexpr int PIECES = 3;
constexpr int ROOTS = 8;

static struct disk *disk;
static struct engine *e;
static const struct uuid uuid = {{0xf0, 3}}, whole = {{0xf0, 4}};

static void stop_hard(void)
{
	engine_abandon(e);
	e = nullptr;
}

static void append(const struct uuid *to, uint8_t nth)
{
	static uint8_t bytes[PIECE];
	struct iovec iov = {.iov_base = bytes, .iov_len = PIECE};
	struct engine_segment *segment = engine_segment_find(e, to);

	memset(bytes, nth, sizeof(bytes));
	store_le64(bytes, PIECE - ENGINE_FRAME_HEADER_SIZE);
	if (!segment)
		ck_assert_int_eq(engine_segment_create(e, to, &segment), 0);
	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
}

static int publish(const struct uuid *in)
{
	struct engine_pointer pointer = {.segment = *in};
	return engine_root_publish(e, ENGINE_ROOT_EXPECT_ANY, &pointer, nullptr, 0, nullptr,
				   nullptr);
}

/* A killed store: an open part of three commits, a sealed one, two blocks of roots. */
static void setup(void)
{
	const struct engine_format_options format = {.block_size = BLOCK};

	ck_assert_int_eq(disk_memory_new(1u << 30, &disk), 0);
	ck_assert_int_eq(engine_format(disk, &format, nullptr), 0);
	e = open_engine(disk, &slow_flusher);
	append(&whole, 0);
	ck_assert_int_eq(engine_seal(e, engine_segment_find(e, &whole), nullptr), 0);
	for (unsigned nth = 0; nth < PIECES; nth++)
		append(&uuid, (uint8_t)nth);
	for (unsigned i = 0; i < ROOTS; i++)
		ck_assert_int_eq(publish(&whole), 0);
	stop_hard();
}

static void teardown(void)
{
	engine_abandon(e);
	e = nullptr;
	disk_free(disk);
}

static struct engine_fsck_result fsck(bool repair)
{
	return fsck_telling(disk, true, repair);
}

static struct engine_stats stats(void)
{
	struct engine_stats now;
	engine_stats(e, &now);
	return now;
}

/* The segment has COUNT pieces, and no more. */
static void assert_holds(const struct uuid *in, unsigned count)
{
	struct engine_segment *segment = engine_segment_find(e, in);
	struct engine_segment_info info;
	uint8_t bytes[PIECE];

	ck_assert_ptr_nonnull(segment);
	engine_segment_info(e, segment, &info);
	ck_assert_uint_eq(info.length, (uint64_t)count * PIECE);
	for (unsigned nth = 0; nth < count; nth++) {
		size_t got;
		ck_assert_int_eq(engine_read(e, segment, bytes, PIECE, (uint64_t)nth * PIECE, 0,
					     &got, nullptr),
				 0);
		ck_assert_uint_eq(got, PIECE);
		ck_assert_uint_eq(bytes[PIECE - 1], nth);
	}
}

/* Nothing is lost, and the store is writable. */
static void assert_goes_on(void)
{
	struct engine_root root;

	e = open_engine(disk, &slow_flusher);
	ck_assert_msg(!stats().read_only, "%s", stats().read_only_reason);
	assert_holds(&uuid, PIECES);
	assert_holds(&whole, 1);
	ck_assert_int_eq(engine_root_current(e, &root), 0);
	ck_assert_uint_eq(root.seq, ROOTS);
	append(&uuid, PIECES);
	ck_assert_int_eq(publish(&uuid), 0);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	e = nullptr;
}

/* ---- The superblock ------------------------------------------------------------------------- */

START_TEST(one_copy_of_the_superblock_is_enough)
{
	bad_sector_make(disk, SUPERBLOCK_PATH, (uint64_t)_i * SUPERBLOCK_COPY_SIZE,
			BAD_SECTOR_FOREVER);
	ck_assert_uint_eq(fsck(false).problems, 1);
	if (_i)
		ck_assert_uint_eq(fsck(true).fixed, 1); /* otherwise the open repairs it */
	assert_goes_on();
	ck_assert_uint_eq(fsck(false).problems, 0);
	ck_assert_uint_gt(bad_sector_end(disk), 0);
}
END_TEST

START_TEST(without_a_copy_the_error_says_why)
{
	struct disk_file *file;
	struct reterr err = {};

	ck_assert_int_eq(disk_unlink(disk, SUPERBLOCK_CONF_PATH), 0);
	ck_assert_int_eq(disk_open(disk, SUPERBLOCK_PATH, DISK_WRITE, &file), 0);
	ck_assert_int_eq(disk_write_flush(file, "x", 1, 100), 0);
	disk_close(file);
	bad_sector_make(disk, SUPERBLOCK_PATH, SUPERBLOCK_COPY_SIZE, BAD_SECTOR_FOREVER);
	ck_assert_int_eq(engine_open(disk, nullptr, &err, &e), -EIO);
	ck_assert_msg(strstr(err.text, "byte 4096: the disk cannot read it"), "%s", err.text);
	(void)bad_sector_end(disk);
}
END_TEST

/* ---- An open part --------------------------------------------------------------------------- */

static void bad_part(uint64_t offset, uint32_t times)
{
	char path[DISK_PATH_MAX];
	part_path(PART_DATA, &uuid, 0, path);
	bad_sector_make(disk, path, offset, times);
}

/* A copy of the commit table, and the block after the end, which was never acknowledged. */
START_TEST(bad_sectors_in_unused_areas_are_harmless)
{
	const struct part_geometry geometry = part_geometry_of(BLOCK);
	const uint64_t offsets[] = {part_table_offset(&geometry, 0),
				    part_table_offset(&geometry, 1), PIECES * PIECE};

	bad_part(offsets[_i], BAD_SECTOR_FOREVER);
	ck_assert_uint_eq(fsck(false).problems, _i < 2);
	assert_goes_on();
	ck_assert_uint_eq(fsck(false).problems, 0);
	ck_assert_uint_gt(bad_sector_end(disk), 0);
}
END_TEST

/* The Nth piece: what is before stays readable, and a repair keeps what follows, as far as it can be read. */
START_TEST(acknowledged_bytes_that_cannot_be_read_are_damage)
{
	struct reterr err = {};
	uint8_t byte;
	size_t got;

	bad_part((uint64_t)_i * PIECE, BAD_SECTOR_FOREVER);
	e = open_engine(disk, &slow_flusher);
	ck_assert(stats().damaged);
	ck_assert_msg(strstr(stats().read_only_reason, "cannot read"), "%s",
		      stats().read_only_reason);
	assert_holds(&uuid, (unsigned)_i);
	assert_holds(&whole, 1);
	ck_assert_int_eq(engine_read(e, engine_segment_find(e, &uuid), &byte, 1,
				     (uint64_t)_i * PIECE, 0, &got, &err),
			 -EIO);
	stop_hard();

	ck_assert_uint_gt(fsck(true).fixed, 0);
	ck_assert_msg(strstr(fsck_told, "kept in lost+found"), "%s", fsck_told);
	ck_assert_uint_eq(fsck(false).problems, 0);
	e = open_engine(disk, &slow_flusher);
	ck_assert(!stats().read_only);
	for (int nth = 0; nth < 3; nth++)
		ck_assert_int_eq(engine_read(e, engine_segment_find(e, &uuid), &byte, 1,
					     (uint64_t)nth * PIECE, 0, &got, &err),
				 nth == _i ? -EBADMSG : 0);
	assert_holds(&whole, 1);
	stop_hard();
	(void)bad_sector_end(disk);
}
END_TEST

/* A disk takes seconds for each block that it cannot read, and an entry of which one is lost is of no use. */
START_TEST(a_bad_area_is_not_read_through)
{
	constexpr int SIZE = 512 << 10;
	constexpr int BAD = 64;
	const struct uuid large = {{0xf0, 5}};
	static uint8_t bytes[SIZE];
	struct iovec iov = {.iov_base = bytes, .iov_len = SIZE};
	struct engine_segment *segment;
	char path[DISK_PATH_MAX];

	e = open_engine(disk, &slow_flusher);
	store_le64(bytes, SIZE - ENGINE_FRAME_HEADER_SIZE);
	ck_assert_int_eq(engine_segment_create(e, &large, &segment), 0);
	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	stop_hard();

	part_path(PART_DATA, &large, 0, path);
	bad_sector_make(disk, path, 3 * DISK_BLOCK_SIZE, BAD_SECTOR_FOREVER);
	bad_sector_widen(BAD);
	e = open_engine(disk, &slow_flusher);
	ck_assert(stats().damaged);
	stop_hard();
	uint32_t failed = bad_sector_end(disk);
	ck_assert_uint_gt(failed, 0);
	ck_assert_uint_lt(failed, 10);
}
END_TEST

/* ---- Catalogue and roots -------------------------------------------------------------------- */

/* The header, the records, and the space behind them. */
START_TEST(an_open_restores_an_unreadable_catalogue_from_its_mirror)
{
	bad_sector_make(disk, CATALOGUE_PATH, (uint64_t)_i * DISK_BLOCK_SIZE, BAD_SECTOR_FOREVER);
	ck_assert_uint_eq(fsck(false).problems, 1);
	assert_goes_on();
	ck_assert_uint_eq(fsck(false).problems, 0);
	(void)bad_sector_end(disk);
}
END_TEST

START_TEST(an_unreadable_catalogue_is_rebuilt)
{
	ck_assert_int_eq(disk_unlink(disk, CATALOGUE_MIRROR_PATH), 0);
	bad_sector_make(disk, CATALOGUE_PATH, (uint64_t)_i * DISK_BLOCK_SIZE, BAD_SECTOR_FOREVER);
	e = open_engine(disk, &slow_flusher);
	ck_assert(stats().damaged && stats().read_only);
	ck_assert_msg(strstr(stats().read_only_reason, "the disk cannot read the block"), "%s",
		      stats().read_only_reason);
	assert_holds(&uuid, PIECES);
	assert_holds(&whole, 1);
	stop_hard();
	ck_assert_uint_gt(fsck(true).fixed, 0);
	ck_assert_uint_eq(fsck(false).problems, 0);
	assert_goes_on();
	(void)bad_sector_end(disk);
}
END_TEST

static void bad_roots(uint64_t offset, uint32_t times)
{
	char path[DISK_PATH_MAX];
	(void)snprintf(path, sizeof(path), "rootlog/%020d", 1);
	bad_sector_make(disk, path, offset, times);
}

/*
 * The unreadable sector holds, by _i: the older roots 1 to 4; roots 5 to 8; the next slots, which
 * might hold roots; unused space; roots 5 to 8 before an empty file, as an unclean stop leaves it.
 */
START_TEST(roots_that_cannot_be_read_are_damage)
{
	const uint64_t left[] = {ROOTS, 4, ROOTS, ROOTS, 4};
	struct engine_root root;

	if (_i == 4) {
		e = open_engine(disk, &slow_flusher);
		stop_hard();
	}
	bad_roots((uint64_t)(_i == 4 ? 1 : _i) * DISK_BLOCK_SIZE, BAD_SECTOR_FOREVER);
	e = open_engine(disk, &slow_flusher);
	ck_assert(stats().damaged && stats().read_only);
	ck_assert_msg(strstr(stats().read_only_reason, "cannot be read from the disk"), "%s",
		      stats().read_only_reason);
	assert_holds(&uuid, PIECES);
	/* An older one does not stand for the newest. */
	bool known = _i == 0 || _i == 3;
	ck_assert_int_eq(engine_root_current(e, &root), known ? 0 : -EIO);
	ck_assert_int_eq(engine_root_get(e, 1, &root), _i == 0 ? -EIO : 0);
	stop_hard();

	ck_assert_uint_gt(fsck(true).fixed, 0);
	ck_assert_uint_eq(fsck(false).problems, 0);
	e = open_engine(disk, &slow_flusher);
	ck_assert(!stats().read_only);
	ck_assert_int_eq(engine_root_current(e, &root), 0);
	ck_assert_uint_eq(root.seq, left[_i]);
	ck_assert_int_eq(publish(&uuid), 0);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	e = nullptr;
	(void)bad_sector_end(disk);
}
END_TEST

START_TEST(the_first_root_that_is_kept_can_be_found_again)
{
	bad_sector_make(disk, "rootlog/kept", 0, BAD_SECTOR_FOREVER);
	e = open_engine(disk, &slow_flusher);
	ck_assert(stats().damaged && stats().read_only);
	stop_hard();
	ck_assert_uint_gt(fsck(true).fixed, 0);
	assert_goes_on();
	(void)bad_sector_end(disk);
}
END_TEST

/* ---- What else a store has ------------------------------------------------------------------ */

START_TEST(an_unreadable_table_or_index_is_rebuilt)
{
	char path[DISK_PATH_MAX];

	part_path(_i ? PART_INDEX : PART_TABLE, &whole, 0, path);
	bad_sector_make(disk, path, 0, BAD_SECTOR_FOREVER);
	ck_assert_uint_eq(fsck(false).problems, 1);
	ck_assert_uint_eq((_i ? fsck(true) : fsck_allowing_loss(disk)).fixed, 1);
	assert_goes_on();
	ck_assert_uint_eq(fsck(false).problems, 0);
	(void)bad_sector_end(disk);
}
END_TEST

/*
 * An unreadable journal does not keep the rest from being checked and repaired. _i: the bad block.
 */
START_TEST(a_journal_that_cannot_be_read_is_cut)
{
	static const uint8_t record[3000];
	struct superblock sb;
	struct journal *journal;

	ck_assert_int_eq(superblock_read(disk, &sb, nullptr), 0);
	ck_assert_int_eq(journal_new(disk, &sb.store, false, &journal), 0);
	for (unsigned i = 0; i < 3; i++)
		ck_assert_int_eq(journal_append(journal, record, sizeof(record), nullptr), 0);
	journal_free(journal);
	bad_sector_make(disk, JOURNAL_PATH, (uint64_t)_i * DISK_BLOCK_SIZE, BAD_SECTOR_FOREVER);
	ck_assert_uint_eq(fsck(false).problems, 1);
	ck_assert_uint_eq(fsck(true).fixed, 1);
	ck_assert_uint_eq(fsck(false).problems, 0);
	assert_goes_on();
	(void)bad_sector_end(disk);
}
END_TEST

/*
 * In a sealed part, only the bytes that share a checksum with the bad sector are lost, even in a
 * larger read.
 */
START_TEST(a_sealed_part_lacks_one_page)
{
	constexpr int PAGE = 64 << 10;
	constexpr int PAGES = 8;
	const struct uuid large = {{0xf0, 5}};
	static uint8_t bytes[PAGES * PAGE];
	char path[DISK_PATH_MAX];
	size_t got;

	e = open_engine(disk, &slow_flusher);
	for (unsigned i = 0; i < PAGES * PAGE / PIECE; i++)
		append(&large, (uint8_t)i);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	part_path(PART_DATA, &large, 0, path);
	bad_sector_make(disk, path, 5 * PAGE + PIECE, BAD_SECTOR_FOREVER);
	e = open_engine(disk, &slow_flusher);
	ck_assert(!stats().read_only);
	struct engine_segment *segment = engine_segment_find(e, &large);
	ck_assert_int_eq(engine_read(e, segment, bytes, 5 * PAGE, 0, 0, &got, nullptr), 0);
	ck_assert_uint_eq(got, 5 * PAGE);
	ck_assert_int_eq(engine_read(e, segment, bytes, 1, 5 * PAGE + PIECE, 0, &got, nullptr),
			 -EIO);
	ck_assert_int_eq(engine_read(e, segment, bytes, 2 * PAGE, 6 * PAGE, 0, &got, nullptr), 0);
	ck_assert_uint_eq(got, 2 * PAGE);
	stop_hard();
	ck_assert_uint_eq(fsck(true).problems, 1);
	ck_assert_msg(strstr(fsck_told, "bytes 327680 to 393216 cannot be read"), "%s", fsck_told);
	(void)bad_sector_end(disk);
}
END_TEST

/* ---- Errors that pass ----------------------------------------------------------------------- */

/* _i: how often the block fails before it is readable again. */
START_TEST(a_part_survives_a_transient_error)
{
	const struct part_geometry geometry = part_geometry_of(BLOCK);
	const uint64_t offsets[] = {0, PIECE, PIECES * PIECE, part_table_offset(&geometry, 0),
				    part_table_offset(&geometry, 1)};

	for (size_t i = 0; i < ARRAY_SIZE(offsets); i++) {
		bad_part(offsets[i], (uint32_t)_i);
		ck_assert_uint_eq(fsck(true).problems, 0);
		(void)bad_sector_end(disk);
	}
	bad_part(offsets[1], (uint32_t)_i);
	assert_goes_on();
	ck_assert_uint_eq(bad_sector_end(disk), (uint32_t)_i);
}
END_TEST

/* Each of the first blocks of each file of metadata. */
START_TEST(metadata_survives_a_transient_error)
{
	static const char *const paths[] = {SUPERBLOCK_PATH, CATALOGUE_PATH, "rootlog/kept",
					    "rootlog/00000000000000000001"};

	for (size_t i = 0; i < ARRAY_SIZE(paths); i++) {
		for (uint64_t block = 0; block < 3; block++) {
			bad_sector_make(disk, paths[i], block * DISK_BLOCK_SIZE, 1);
			ck_assert_uint_eq(fsck(true).problems, 0);
			(void)bad_sector_end(disk);
		}
	}
	bad_sector_make(disk, paths[_i], _i == 2 ? 0 : DISK_BLOCK_SIZE, 1);
	assert_goes_on();
	ck_assert_uint_eq(bad_sector_end(disk), 1);
}
END_TEST

static void pass_when_told(void *, const struct reterr *, bool fixed)
{
	if (!fixed)
		bad_sector_pass();
}

/*
 * The block becomes readable between the check and the repair. By _i: an open part, or the
 * catalogue.
 */
START_TEST(a_transient_error_causes_no_repair)
{
	const struct engine_fsck_options options = {.repair = true, .found = pass_when_told};
	struct engine_fsck_result result;
	struct reterr err = {};

	if (_i)
		bad_sector_make(disk, CATALOGUE_PATH, DISK_BLOCK_SIZE, BAD_SECTOR_FOREVER);
	else
		bad_part(PIECE, BAD_SECTOR_FOREVER);
	ck_assert_int_eq(engine_fsck(disk, &options, &result, &err), _i ? -EAGAIN : 0);
	ck_assert_msg(!_i || strstr(err.text, "run it again"), "%s", err.text);
	ck_assert_uint_eq(fsck(true).problems, 0);
	assert_goes_on();
	(void)bad_sector_end(disk);
}
END_TEST

/* As often as it has to be, but not for ever. */
static void repair_until_done(void)
{
	const struct engine_fsck_options options = {.repair = true};
	struct engine_fsck_result result;
	int r = -EAGAIN;

	for (unsigned i = 0; i < 4 && r == -EAGAIN; i++)
		r = engine_fsck(disk, &options, &result, nullptr);
	ck_assert_int_eq(r, 0);
}

/* The block with the newest roots, which a repair overwrites after so many reads have failed: one less, and it is whole. */
START_TEST(roots_that_can_be_read_at_last_are_kept)
{
	bad_roots(DISK_BLOCK_SIZE, BAD_SECTOR_FOREVER);
	repair_until_done();
	const uint32_t enough = bad_sector_end(disk);

	ck_assert_uint_gt(enough, 1);
	for (uint32_t times = 1; times < enough; times++) {
		struct engine_root root;
		teardown();
		setup();
		bad_roots(DISK_BLOCK_SIZE, times);
		repair_until_done();
		(void)bad_sector_end(disk);
		e = open_engine(disk, &slow_flusher);
		ck_assert_int_eq(engine_root_current(e, &root), 0);
		ck_assert_msg(root.seq == ROOTS, "root %u after %u of %u", (unsigned)root.seq,
			      times, enough);
	}
}
END_TEST

/* ---- A disk that is gone -------------------------------------------------------------------- */

static const struct disk_ops *well;
static unsigned reads_left;

static int read_until_gone(struct disk_file *file, void *data, size_t size, uint64_t offset,
			   size_t *ret)
{
	if (reads_left == 0)
		return -EIO;
	reads_left--;
	return well->read(file, data, size, offset, ret);
}

/*
 * From the Nth read on, all reads fail although writes would succeed: a repair must discard
 * nothing.
 */
START_TEST(a_dead_disk_is_not_reported_as_corruption)
{
	const struct engine_fsck_options options = {.deep = true, .repair = true};
	bool gone = true;

	for (unsigned nth = 0; gone; nth++) {
		struct engine_fsck_result result;
		teardown();
		setup();
		well = disk->ops;
		struct disk_ops failing = *well;
		failing.read = read_until_gone;
		disk->ops = &failing;
		reads_left = nth;
		int r = engine_fsck(disk, &options, &result, nullptr);
		gone = reads_left == 0;
		disk->ops = well;
		ck_assert_msg(r < 0 || !gone || result.problems == 0, "read %u", nth);
		assert_goes_on();
	}
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("engine: bad sectors");
	TCase *tcase = tcase_create("bad sectors");

	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_loop_test(tcase, one_copy_of_the_superblock_is_enough, 0, 2);
	tcase_add_test(tcase, without_a_copy_the_error_says_why);
	tcase_add_loop_test(tcase, bad_sectors_in_unused_areas_are_harmless, 0, 3);
	tcase_add_loop_test(tcase, acknowledged_bytes_that_cannot_be_read_are_damage, 0, PIECES);
	tcase_add_loop_test(tcase, a_part_survives_a_transient_error, 1, 3);
	tcase_add_loop_test(tcase, metadata_survives_a_transient_error, 0, 4);
	tcase_add_loop_test(tcase, a_transient_error_causes_no_repair, 0, 2);
	tcase_add_loop_test(tcase, an_unreadable_table_or_index_is_rebuilt, 0, 2);
	tcase_add_test(tcase, a_sealed_part_lacks_one_page);
	tcase_add_test(tcase, a_bad_area_is_not_read_through);
	tcase_add_loop_test(tcase, a_journal_that_cannot_be_read_is_cut, 0, 3);
	tcase_add_loop_test(tcase, an_open_restores_an_unreadable_catalogue_from_its_mirror, 0, 3);
	tcase_add_loop_test(tcase, an_unreadable_catalogue_is_rebuilt, 0, 3);
	tcase_add_loop_test(tcase, roots_that_cannot_be_read_are_damage, 0, 5);
	tcase_add_test(tcase, roots_that_can_be_read_at_last_are_kept);
	tcase_add_test(tcase, the_first_root_that_is_kept_can_be_found_again);
	tcase_add_test(tcase, a_dead_disk_is_not_reported_as_corruption);
	suite_add_tcase(suite, tcase);

	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
