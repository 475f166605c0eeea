/*
 * Lost segment data is restored from any copy, and an interrupted repair resumes. Nothing is discarded while a source
 * that may hold it is unreachable.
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
#include "engine/part/format.h"
#include "engine/part/list.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/model/remote_model.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/store_image.h"
#include "tests/lib/thorough.h"

constexpr int BLOCK = 64 << 10;
constexpr int PIECE = 200 << 10;
constexpr int PIECES = 25; /* two parts of 64 blocks, the second of them not full */
constexpr int LENGTH = PIECES * PIECE;

static struct disk *disk;
static struct remote_model model;
static const struct uuid uuid = {{0xf0, 3}};
static uint64_t known; /* the segment's known length, given to fsck */
static uint64_t lost_at;

/* ---- A store and its copy ------------------------------------------------------------------- */

/* Each piece is a frame, and a commit. OPEN: the process dies, and the last part is open. */
static void fill(bool open)
{
	const struct engine_format_options format = {.block_size = BLOCK};
	const struct engine_pointer last = {.segment = uuid, .offset = LENGTH - PIECE};
	static uint8_t bytes[PIECE];
	struct iovec iov = {.iov_base = bytes, .iov_len = PIECE};
	struct engine_segment *segment;

	disk = sim_disk_new(7);
	ck_assert_int_eq(engine_format(disk, &format, nullptr), 0);
	struct engine *e = open_engine(disk, &slow_flusher);
	ck_assert_int_eq(engine_segment_create(e, &uuid, &segment), 0);
	for (unsigned i = 0; i < PIECES; i++) {
		memset(bytes, (int)i + 1, sizeof(bytes));
		store_le64(bytes, PIECE - ENGINE_FRAME_HEADER_SIZE);
		ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
		ck_assert_int_eq(engine_sync(e, nullptr), 0);
	}
	ck_assert_int_eq(engine_root_publish(e, 0, &last, nullptr, 0, nullptr, nullptr), 0);
	remote_model_copy(&model, e, segment);
	known = LENGTH;
	/* On a busy machine, the engine's own thread may not have sealed the first part yet. */
	ck_assert_int_eq(segment_seal_ended(segment, true, nullptr), 0);
	if (open)
		engine_abandon(e);
	else
		ck_assert_int_eq(engine_close(e, nullptr), 0);
}

static void setup(void)
{
	remote_model_init(&model);
}

static void teardown(void)
{
	disk_free(disk);
	remote_model_done(&model);
}

/* ---- What can happen to it ------------------------------------------------------------------ */

static char *file_of(enum part_file which, unsigned nth, char path[static DISK_PATH_MAX])
{
	struct part_list list;

	ck_assert_int_eq(part_list_load(disk, &uuid, &list), 0);
	ck_assert_uint_gt(list.count, nth);
	part_path(which, &uuid, list.items[nth].start, path);
	part_list_done(&list);
	return path;
}

static void remove_file(enum part_file which, unsigned nth)
{
	char path[DISK_PATH_MAX];
	ck_assert_int_eq(disk_unlink(disk, file_of(which, nth, path)), 0);
}

static void cut(unsigned nth, uint64_t size)
{
	char path[DISK_PATH_MAX];
	struct disk_file *file;

	ck_assert_int_eq(disk_open(disk, file_of(PART_DATA, nth, path), DISK_WRITE, &file), 0);
	ck_assert_int_eq(disk_truncate(file, size), 0);
	disk_close(file);
}

static void first_is_gone(void)
{
	remove_file(PART_DATA, 0);
}

static void last_is_gone(void)
{
	remove_file(PART_DATA, 1);
}

static void first_is_short(void)
{
	cut(0, PIECE + 77);
}

static void last_is_short(void)
{
	cut(1, PIECE + 77);
}

static void first_is_gone_with_its_table(void)
{
	char path[DISK_PATH_MAX], table[DISK_PATH_MAX];

	(void)file_of(PART_TABLE, 0, table);
	ck_assert_int_eq(disk_unlink(disk, file_of(PART_DATA, 0, path)), 0);
	ck_assert_int_eq(disk_unlink(disk, table), 0);
}

static int drop(void *arg, const char *name, bool)
{
	char path[DISK_PATH_MAX];

	(void)snprintf(path, sizeof(path), "%s/%s", (const char *)arg, name);
	return disk_unlink(disk, path);
}

static void all_is_gone(void)
{
	char dir[DISK_PATH_MAX];

	for (enum part_file which = PART_DATA; which <= PART_TABLE; which++) {
		part_dir(which, &uuid, dir);
		int r = disk_list(disk, dir, drop, dir);
		ck_assert(r == 0 || r == -ENOENT);
		r = disk->ops->rmdir(disk, dir);
		ck_assert(r == 0 || r == -ENOENT);
	}
}

/*
 * Flips a byte in the middle of the last part. If the part is open, later commits prove that it was
 * acknowledged.
 */
static void a_byte_is_wrong(void)
{
	char path[DISK_PATH_MAX];
	sim_disk_flip(disk, file_of(PART_DATA, 1, path), 1000, 1);
}

/* No checksum is left for the second commit. A sealed part has no entries, so it loses index and end. */
static void an_entry_is_gone(void)
{
	const struct part_geometry geometry = part_geometry_of(BLOCK);
	char path[DISK_PATH_MAX];

	if (disk_unlink(disk, file_of(PART_INDEX, 1, path)) == 0) {
		last_is_short();
		return;
	}
	for (unsigned copy = 0; copy < PART_TABLE_COPIES; copy++)
		sim_disk_flip(disk, file_of(PART_DATA, 1, path),
			      part_table_offset(&geometry, copy) + PART_ENTRY_SIZE, 1);
}

static void overwrite(enum part_file which, uint64_t offset, size_t size)
{
	static const uint8_t zeros[DISK_BLOCK_SIZE];
	char path[DISK_PATH_MAX];
	struct disk_file *file;

	ck_assert_int_eq(disk_open(disk, file_of(which, 0, path), DISK_WRITE, &file), 0);
	ck_assert_int_eq(disk_write_flush(file, zeros, size, offset), 0);
	disk_close(file);
}

/* The first sector of the table has the checksum of this page. */
constexpr int EARLY_PAGE = 5 * PART_PAGE_SIZE;
constexpr int LATE_PAGE = 40 * PART_PAGE_SIZE;

static void table_and_data_are_wrong(void)
{
	overwrite(PART_TABLE, 0, DISK_SECTOR_SIZE);
	overwrite(PART_DATA, EARLY_PAGE, DISK_SECTOR_SIZE);
}

static void table_is_gone_and_data_is_wrong(void)
{
	overwrite(PART_DATA, LATE_PAGE, DISK_SECTOR_SIZE);
	remove_file(PART_TABLE, 0);
}

static void table_is_gone_and_data_is_wrong_and_short(void)
{
	table_is_gone_and_data_is_wrong();
	cut(0, LATE_PAGE + DISK_BLOCK_SIZE);
}

static const struct harm {
	const char *name;
	void (*do_it)(void);
} harms[] = {
	{"the first part is gone", first_is_gone},
	{"the last part is gone", last_is_gone},
	{"the first part is too short", first_is_short},
	{"the last part is too short", last_is_short},
	{"the first part and its table are gone", first_is_gone_with_its_table},
	{"all parts are gone", all_is_gone},
	{"a byte is wrong", a_byte_is_wrong},
	{"an entry is gone", an_entry_is_gone},
	{"table and data are wrong", table_and_data_are_wrong},
	{"the table is gone, and data is wrong", table_is_gone_and_data_is_wrong},
	{"the table is gone, and data is wrong and short",
	 table_is_gone_and_data_is_wrong_and_short},
};

/* ---- Checking ------------------------------------------------------------------------------- */

static uint64_t known_length(void *, const struct uuid *segment)
{
	return uuid_equal(segment, &uuid) ? known : 0;
}

static void note_lost(void *, const struct uuid *, uint64_t length, uint64_t)
{
	lost_at = length;
}

static int repair(struct disk *of, struct engine_fsck_result *ret)
{
	struct remote_reader *const copies[] = {&model.reader};
	const struct engine_fsck_options options = {
		.deep = true,
		.repair = true,
		.copies = copies,
		.copy_count = 1,
		.copies_verified = 1,
		.known = known_length,
		.lost = note_lost,
	};
	lost_at = UINT64_MAX;
	return engine_fsck(of, &options, ret, nullptr);
}

/* All pieces are there, and so is the root, which needs the last one; the store is usable. */
static void assert_whole(const char *after)
{
	static uint8_t bytes[LENGTH];
	struct engine_fsck_result result;
	const struct engine_fsck_options options = {.deep = true};
	struct engine_root root;
	struct engine_stats stats;
	size_t got = 0;

	ck_assert_int_eq(engine_fsck(disk, &options, &result, nullptr), 0);
	ck_assert_msg(result.problems == 0, "%s: problems are left", after);
	struct engine *e = open_engine(disk, &slow_flusher);
	int r = engine_read(e, engine_segment_find(e, &uuid), bytes, LENGTH, 0, 0, &got, nullptr);
	ck_assert_msg(r == 0 && got == LENGTH, "%s: %d, %zu bytes", after, r, got);
	ck_assert_msg(memcmp(bytes, remote_model_find(&model, &uuid)->data, LENGTH) == 0,
		      "%s: other bytes", after);
	ck_assert_int_eq(engine_root_current(e, &root), 0);
	ck_assert_uint_eq(root.seq, 1);
	engine_stats(e, &stats);
	ck_assert_msg(!stats.read_only, "%s: %s", after, stats.read_only_reason);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
}

START_TEST(all_data_is_restored)
{
	const struct harm *harm = &harms[_i / 2];
	struct engine_fsck_result result;

	fill(_i % 2);
	harm->do_it();
	ck_assert_int_eq(repair(disk, &result), 0);
	ck_assert_msg(result.problems > 0 && result.fixed == result.problems, "%s: %llu of %llu",
		      harm->name, (unsigned long long)result.fixed,
		      (unsigned long long)result.problems);
	ck_assert_uint_eq(lost_at, UINT64_MAX);
	assert_whole(harm->name);
}
END_TEST

/* The power fails after each operation of the repair that changes something, or after some of many. */
START_TEST(an_interrupted_repair_resumes)
{
	const struct harm *harm = &harms[_i / 2];
	struct engine_fsck_result result;
	struct disk *before;
	bool finished = false;

	fill(_i % 2);
	harm->do_it();
	before = sim_disk_crash(disk, 1);
	disk_free(disk);
	disk = nullptr;
	for (uint64_t n = 0; !finished; n += n < 20 ? SAMPLE_STEP : n / (THOROUGH ? 3 : 1)) {
		struct disk *during = sim_disk_crash(before, n);
		sim_disk_cut_after(during, n);
		finished = repair(during, &result) == 0 && !sim_disk_is_off(during);
		disk = sim_disk_crash(during, n);
		disk_free(during);
		ck_assert_int_eq(repair(disk, &result), 0);
		assert_whole(harm->name);
		disk_free(disk);
		disk = nullptr;
	}
	disk_free(before);
}
END_TEST

static void assert_unchanged(const struct store_image *before)
{
	struct store_image after;

	/* The finding may have been recorded. */
	(void)disk_unlink(disk, "damage");
	(void)disk_unlink(disk, "damage.copy");
	store_image_take(&after, disk);
	ck_assert_uint_eq(after.count, before->count);
	for (size_t i = 0; i < after.count; i++) {
		const struct store_image_file *a = &after.files[i], *b = &before->files[i];
		ck_assert_str_eq(a->path, b->path);
		ck_assert_msg(a->size == b->size && a->block_count == b->block_count, "%s",
			      a->path);
		if (a->block_count)
			ck_assert_msg(memcmp(a->blocks, b->blocks,
					     a->block_count * sizeof(*a->blocks)) == 0,
				      "%s", a->path);
	}
	store_image_done(&after);
}

START_TEST(nothing_is_discarded_while_the_copy_is_unreachable)
{
	const struct harm *harm = &harms[_i / 2];
	struct engine_fsck_result result;
	struct store_image before;

	/* This repair leaves a corrupt page as it is, even if a copy is available. */
	if (harm->do_it == a_byte_is_wrong && _i % 2 == 0)
		return;
	fill(_i % 2);
	harm->do_it();
	store_image_take(&before, disk);
	model.read_error = -ETIMEDOUT;
	ck_assert_int_eq(repair(disk, &result), -EAGAIN);
	assert_unchanged(&before);
	store_image_done(&before);
	model.read_error = 0;
	ck_assert_int_eq(repair(disk, &result), 0);
	assert_whole(harm->name);
}
END_TEST

/* The segment is lost from FROM up to the header of the root's atom, which proves those bytes. */
static void assert_lost_from(uint64_t from)
{
	struct segment_ranges lost = {};
	struct engine *e = open_engine(disk, &slow_flusher);

	ck_assert_int_eq(engine_damage_list(e, ENGINE_DAMAGE_ANY, &lost), 0);
	ck_assert_uint_eq(lost.count, 1);
	ck_assert_uint_eq(lost.items[0].from, from);
	ck_assert_uint_eq(lost.items[0].to, LENGTH - PIECE + ENGINE_FRAME_HEADER_SIZE);
	ck_assert_uint_eq(lost_at, from);
	segment_ranges_done(&lost);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
}

/* The copy restores as much as it has; the rest is reported as lost. */
START_TEST(data_without_a_copy_is_discarded)
{
	struct engine_fsck_result result;

	fill(true);
	model.copies[0].length = LENGTH - PIECE - 5;
	last_is_gone();
	ck_assert_int_eq(repair(disk, &result), 0);
	ck_assert_uint_eq(result.fixed, result.problems);
	assert_lost_from(LENGTH - PIECE - 5);
}
END_TEST

/* The copy's earlier bytes differ: another segment had this UUID, or the store was rolled back. */
START_TEST(a_copy_that_diverges_from_the_segment_is_not_used)
{
	struct engine_fsck_result result;

	fill(true);
	last_is_gone();
	memset(model.copies[0].data, 0xee, LENGTH);
	ck_assert_int_eq(repair(disk, &result), 0);
	assert_lost_from(20 * PIECE); /* as many as the first part has */
}
END_TEST

START_TEST(a_backup_needs_no_callbacks)
{
	struct remote_reader *const copies[] = {&model.reader};
	const struct engine_fsck_options options = {.repair = true,
						    .copies = copies,
						    .copy_count = 1,
						    .copies_verified = 1,
						    .backup_count = 1};
	struct engine_fsck_result result;

	fill(false);
	last_is_gone();
	ck_assert_int_eq(engine_fsck(disk, &options, &result, nullptr), 0);
	assert_whole("a backup");
}
END_TEST

/* ---- A bad table without a copy -------------------------------------------------------------- */

static bool unverified;

static void note_unverified(void *, const struct reterr *finding, bool fixed)
{
	unverified |= fixed && finding->code == -ENODATA;
}

/* A repair without permission may stop, but must leave all that a repair with it needs. */
START_TEST(a_backup_needs_a_checksum_or_permission)
{
	static const struct {
		void (*harm)(void);
		bool open, has_checksums;
	} cases[] = {{first_is_gone, false, true},
		     {a_byte_is_wrong, true, true},
		     {first_is_gone_with_its_table, false, false},
		     {last_is_short, true, false},
		     {an_entry_is_gone, true, false}};
	struct remote_reader *const copies[] = {&model.reader};
	struct engine_fsck_options options = {.deep = true,
					      .repair = true,
					      .found = note_unverified,
					      .copies = copies,
					      .copy_count = 1,
					      .copies_verified = 1,
					      .backup_count = 1,
					      .known = known_length};
	struct engine_fsck_result result;

	unverified = false;
	fill(cases[_i].open);
	cases[_i].harm();
	ck_assert_int_eq(engine_fsck(disk, &options, &result, nullptr), 0);
	ck_assert_int_eq(result.fixed == result.problems, cases[_i].has_checksums);
	options.allow_data_loss = true;
	ck_assert_int_eq(engine_fsck(disk, &options, &result, nullptr), 0);
	ck_assert_int_eq(unverified, !cases[_i].has_checksums);
	assert_whole("a backup");
}
END_TEST

static int repair_alone(struct disk *of, bool allow_data_loss, struct engine_fsck_result *ret)
{
	const struct engine_fsck_options options = {
		.repair = true, .allow_data_loss = allow_data_loss, .found = note_unverified};
	return engine_fsck(of, &options, ret, nullptr);
}

/* The page at LOST, if any, fails to read, and all other bytes are right. */
static void assert_all_but(uint64_t lost)
{
	static uint8_t bytes[PART_PAGE_SIZE];
	struct engine *e = open_engine(disk, &slow_flusher);

	for (uint64_t at = 0; at < LENGTH; at += sizeof(bytes)) {
		size_t got = 0;
		const int r = engine_read(e, engine_segment_find(e, &uuid), bytes, sizeof(bytes),
					  at, 0, &got, nullptr);
		ck_assert_int_eq(r, at == lost ? -EBADMSG : 0);
		ck_assert(r < 0 || memcmp(bytes, model.copies[0].data + at, got) == 0);
	}
	ck_assert_int_eq(engine_close(e, nullptr), 0);
}

/*
 * By _i, the data is intact, or is wrong where the table has kept its checksum. 2: a crash has torn
 * the commit table that an earlier repair was writing.
 */
START_TEST(the_remains_of_a_table_verify_its_part)
{
	struct engine_fsck_result result;

	fill(false);
	overwrite(PART_TABLE, 0, DISK_SECTOR_SIZE);
	if (_i == 1)
		overwrite(PART_DATA, LATE_PAGE, DISK_SECTOR_SIZE);
	if (_i == 2)
		cut(0, part_geometry_of(BLOCK).data_size + DISK_BLOCK_SIZE);
	ck_assert_int_eq(repair_alone(disk, false, &result), 0);
	ck_assert_int_eq(result.fixed < result.problems, _i == 1);
	ck_assert_int_eq(repair_alone(disk, true, &result), 0);
	ck_assert_uint_eq(result.fixed, result.problems);
	ck_assert(!unverified);
	assert_all_but(_i == 1 ? LATE_PAGE : UINT64_MAX);
}
END_TEST

START_TEST(bytes_that_nothing_verifies_are_kept_and_reported)
{
	struct engine_fsck_result result;

	fill(false);
	remove_file(PART_TABLE, 0);
	ck_assert_int_eq(repair_alone(disk, false, &result), 0);
	ck_assert_uint_eq(result.segments_undecided, 1);
	ck_assert_uint_eq(result.fixed, 0);
	ck_assert(!unverified);
	ck_assert_int_eq(repair_alone(disk, true, &result), 0);
	ck_assert(unverified);
	assert_whole("a missing table");
}
END_TEST

START_TEST(an_interrupted_repair_of_a_table_loses_nothing_more)
{
	struct engine_fsck_result result;
	bool finished = false;

	fill(false);
	overwrite(PART_TABLE, 0, DISK_SECTOR_SIZE);
	overwrite(PART_DATA, LATE_PAGE, DISK_SECTOR_SIZE);
	struct disk *before = disk;
	for (uint64_t n = 0; !finished; n += SAMPLE_STEP) {
		struct disk *during = sim_disk_crash(before, n);
		sim_disk_cut_after(during, n);
		finished = repair_alone(during, true, &result) == 0 && !sim_disk_is_off(during);
		disk = sim_disk_crash(during, n);
		disk_free(during);
		ck_assert_int_eq(repair_alone(disk, true, &result), 0);
		assert_all_but(LATE_PAGE);
		disk_free(disk);
	}
	disk = before;
}
END_TEST

START_TEST(a_copy_that_differs_from_verified_bytes_replaces_no_others)
{
	struct engine_fsck_result result;

	fill(false);
	overwrite(PART_TABLE, 0, DISK_SECTOR_SIZE);
	overwrite(PART_TABLE, 2 * DISK_SECTOR_SIZE, DISK_SECTOR_SIZE);
	for (size_t i = 0; i < LENGTH; i++)
		model.copies[0].data[i] ^= 1;
	ck_assert_int_eq(repair(disk, &result), 0);
	ck_assert_uint_eq(result.segments_undecided, 1);
	ck_assert_int_eq(repair_alone(disk, true, &result), 0);
	for (size_t i = 0; i < LENGTH; i++)
		model.copies[0].data[i] ^= 1;
	assert_whole("a foreign copy");
}
END_TEST

int main(void)
{
	const int cases = 2 * (int)ARRAY_SIZE(harms);
	Suite *suite = suite_create("fsck: what a copy has");
	TCase *tcase = tcase_create("all");

	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_loop_test(tcase, all_data_is_restored, 0, cases);
	tcase_add_loop_test(tcase, an_interrupted_repair_resumes, 0, cases);
	tcase_add_loop_test(tcase, nothing_is_discarded_while_the_copy_is_unreachable, 0, cases);
	tcase_add_test(tcase, data_without_a_copy_is_discarded);
	tcase_add_test(tcase, a_copy_that_diverges_from_the_segment_is_not_used);
	tcase_add_test(tcase, a_backup_needs_no_callbacks);
	tcase_add_loop_test(tcase, a_backup_needs_a_checksum_or_permission, 0, 5);
	tcase_add_loop_test(tcase, the_remains_of_a_table_verify_its_part, 0, 3);
	tcase_add_test(tcase, bytes_that_nothing_verifies_are_kept_and_reported);
	tcase_add_test(tcase, an_interrupted_repair_of_a_table_loses_nothing_more);
	tcase_add_test(tcase, a_copy_that_differs_from_verified_bytes_replaces_no_others);
	tcase_set_timeout(tcase, 60);
	suite_add_tcase(suite, tcase);

	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
