/* fsck reports what would prevent an open, and counts the leftovers of a crash. */
#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/hash.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "engine/meta/catalogue.h"
#include "engine/meta/superblock.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/fsck_told.h"

constexpr int BLOCK = 64 << 10;
constexpr int LENGTH = 5000;

static struct disk *disk;
static struct engine *e;
static const struct uuid uuid = {{0xf0, 3}};
static char last_finding[RETERR_TEXT_SIZE];

static void setup(void)
{
	struct engine_format_options options = {.block_size = BLOCK};
	struct engine_segment *segment;
	static uint8_t bytes[LENGTH] = {1};
	struct iovec iov = {.iov_base = bytes, .iov_len = LENGTH};
	ck_assert_int_eq(disk_memory_new(1u << 30, &disk), 0);
	ck_assert_int_eq(engine_format(disk, &options, nullptr), 0);
	e = open_engine(disk, nullptr);
	ck_assert_int_eq(engine_segment_create(e, &uuid, &segment), 0);
	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
}

static void teardown(void)
{
	disk_free(disk);
}

static void note(void *, const struct reterr *finding, bool fixed)
{
	if (!fixed)
		memcpy(last_finding, finding->text, sizeof(last_finding));
}

static struct engine_fsck_result check(bool repair)
{
	struct engine_fsck_result result;
	struct engine_fsck_options options = {.deep = true, .repair = repair, .found = note};
	ck_assert_int_eq(engine_fsck(disk, &options, &result, nullptr), 0);
	return result;
}

static struct catalogue_record record;

static int keep_record(void *, const struct catalogue_record *found)
{
	record = *found;
	return 0;
}

static bool opens_damaged(void)
{
	struct engine_stats stats;
	e = open_engine(disk, nullptr);
	engine_stats(e, &stats);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	return stats.damaged;
}

START_TEST(an_open_record_beyond_the_data_is_reported)
{
	struct superblock sb;
	struct catalogue *catalogue;
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	ck_assert_int_eq(superblock_read(disk, &sb, nullptr), 0);
	ck_assert_int_eq(
		catalogue_open(disk, &sb.store, true, keep_record, nullptr, nullptr, &catalogue),
		0);
	catalogue_close(catalogue);
	ck_assert_uint_eq(check(false).problems, 0);

	record.state = CATALOGUE_OPEN;
	record.length = record.part_start = LENGTH; /* begun, and cut short: nothing is missing */
	ck_assert_int_eq(catalogue_rebuild(disk, &sb.store, &record, 1, nullptr), 0);
	ck_assert_uint_eq(check(false).problems, 0);

	record.length = record.part_start = LENGTH + 1000;
	ck_assert_int_eq(catalogue_rebuild(disk, &sb.store, &record, 1, nullptr), 0);
	ck_assert_uint_eq(check(false).problems, 1);
	ck_assert_ptr_nonnull(strstr(last_finding, "bytes from 5000 on are missing"));
	ck_assert(opens_damaged());
	ck_assert_uint_eq(check(true).fixed, 0);
	ck_assert_uint_eq(fsck_allowing_loss(disk).fixed, 1);
	ck_assert(!opens_damaged());
	ck_assert_uint_eq(check(false).problems, 0);
}
END_TEST

static enum engine_class class_of_number(uint32_t number)
{
	struct engine_segment_info info;
	e = open_engine(disk, nullptr);
	struct engine_segment *segment = engine_segment_at(e, number);
	ck_assert_ptr_nonnull(segment);
	engine_segment_info(e, segment, &info);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	return info.class;
}

/*
 * A lost end of the catalogue could pass for a torn tail, except that the files exist: their
 * records were durable before them.
 */
START_TEST(files_without_a_record_are_damage)
{
	struct superblock sb;
	struct engine_pointer pointer;
	static uint8_t bytes[LENGTH];
	struct iovec iov = {.iov_base = bytes, .iov_len = LENGTH};

	ck_assert_int_eq(
		engine_append(e, ENGINE_CLASS_META, ENGINE_FORMAT_SMALL_FILE, &iov, 1, &pointer),
		0);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	ck_assert_uint_eq(check(false).problems, 0);
	ck_assert_int_eq(superblock_read(disk, &sb, nullptr), 0);
	ck_assert_int_eq(catalogue_rebuild(disk, &sb.store, &record, 0, nullptr), 0);
	ck_assert_uint_eq(check(false).problems, 2);
	ck_assert_ptr_nonnull(strstr(last_finding, "no record of segment"));
	ck_assert(opens_damaged());
	ck_assert_uint_eq(check(true).fixed, 2);
	ck_assert_uint_eq(check(false).problems, 0);
	ck_assert(!opens_damaged());
	/* Otherwise its changes to auxiliary files would be lost. */
	enum engine_class a = class_of_number(1), b = class_of_number(2);
	ck_assert_int_eq((a == ENGINE_CLASS_META) + (b == ENGINE_CLASS_META), 1);
	ck_assert_int_eq((a == ENGINE_CLASS_FOREIGN) + (b == ENGINE_CLASS_FOREIGN), 1);
}
END_TEST

/* A second segment with the UUID of one that is in the catalogue but was never begun. */
START_TEST(a_record_that_was_never_begun_gives_way)
{
	struct superblock sb;
	struct catalogue *catalogue;
	struct engine_segment_info info;

	ck_assert_int_eq(engine_close(e, nullptr), 0);
	ck_assert_int_eq(superblock_read(disk, &sb, nullptr), 0);
	ck_assert_int_eq(
		catalogue_open(disk, &sb.store, true, keep_record, nullptr, nullptr, &catalogue),
		0);
	catalogue_close(catalogue);
	record.number = 2;
	ck_assert_int_eq(catalogue_rebuild(disk, &sb.store, &record, 1, nullptr), 0);
	ck_assert_int_eq(
		catalogue_open(disk, &sb.store, false, keep_record, nullptr, nullptr, &catalogue),
		0);
	struct catalogue_record never_begun = {
		.uuid = uuid, .number = 1, .node = 1, .epoch = 1, .state = CATALOGUE_OPEN};
	never_begun.class = ENGINE_CLASS_FOREIGN;
	ck_assert_int_eq(catalogue_put(catalogue, &never_begun, nullptr), 0);
	catalogue_close(catalogue);

	ck_assert(opens_damaged());
	ck_assert_uint_eq(check(true).fixed, 1);
	ck_assert(!opens_damaged());
	ck_assert_uint_eq(check(false).problems, 0);
	e = open_engine(disk, nullptr);
	engine_segment_info(e, engine_segment_find(e, &uuid), &info);
	ck_assert_uint_eq(info.length, LENGTH);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
}
END_TEST

START_TEST(torn_bytes_are_bytes)
{
	char text[UUID_TEXT_LENGTH + 1], path[DISK_PATH_MAX];
	struct disk_file *file;
	uint8_t tail[777];
	engine_abandon(e);
	ck_assert_uint_eq(check(false).torn_bytes, 0);
	memset(tail, 0xaa, sizeof(tail));
	(void)snprintf(path, sizeof(path), "segments/%s/%020d", uuid_format(&uuid, text), 0);
	ck_assert_int_eq(disk_open(disk, path, DISK_WRITE, &file), 0);
	ck_assert_int_eq(disk_write_flush(file, tail, sizeof(tail), LENGTH), 0);
	disk_close(file);
	struct engine_fsck_result result = check(false);
	ck_assert_uint_eq(result.problems, 0);
	ck_assert_uint_eq(result.torn_bytes, sizeof(tail));
	ck_assert(!opens_damaged());
	ck_assert_uint_eq(check(false).torn_bytes, 0);
}
END_TEST

/* Without DEEP only some are read. */
START_TEST(roots_are_counted_whether_they_are_read_or_not)
{
	struct engine_fsck_options options = {.deep = _i};
	struct engine_fsck_result result;
	const struct engine_pointer pointer = {.segment = uuid};
	for (uint64_t seq = 0; seq < 12; seq++)
		ck_assert_int_eq(
			engine_root_publish(e, seq, &pointer, nullptr, 0, nullptr, nullptr), 0);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	ck_assert_int_eq(engine_fsck(disk, &options, &result, nullptr), 0);
	ck_assert_uint_eq(result.problems, 0);
	ck_assert_uint_eq(result.roots, 12);
}
END_TEST

/* ---- Many segments -------------------------------------------------------------------------- */

constexpr int MANY_RECORDS = 200000;
constexpr int MANY_DIRECTORIES = 20000;

static const struct disk_ops *memory_ops;
static uint32_t directories;

static struct uuid uuid_of(uint32_t kind, uint32_t i)
{
	struct uuid made = {{(uint8_t)kind}};
	struct hash spread = hash_of(&i, sizeof(i));
	memcpy(made.bytes + 1, spread.bytes, sizeof(made.bytes) - 1);
	return made;
}

/* Directories that hold nothing cost no disk. */
static int list_many(struct disk *of, const char *path, disk_list_fn *fn, void *arg)
{
	char text[UUID_TEXT_LENGTH + 1];
	int r = 0;

	if (strcmp(path, "segments") != 0)
		return memory_ops->list(of, path, fn, arg);
	for (uint32_t i = 0; i < directories && r == 0; i++) {
		struct uuid name = uuid_of(2, i);
		r = fn(arg, uuid_format(&name, text), true);
	}
	return r;
}

/* Segments of a clone have a record and no file. */
static double seconds_for(uint32_t records, uint32_t dirs)
{
	struct catalogue_record *many = calloc(records, sizeof(*many));
	struct superblock sb;

	ck_assert_ptr_nonnull(many);
	for (uint32_t i = 0; i < records; i++)
		many[i] = (struct catalogue_record){.uuid = uuid_of(1, i),
						    .number = i + 1,
						    .state = CATALOGUE_SEALED,
						    .flags = CATALOGUE_INHERITED,
						    .length = 1};
	ck_assert_int_eq(superblock_read(disk, &sb, nullptr), 0);
	ck_assert_int_eq(catalogue_rebuild(disk, &sb.store, many, records, nullptr), 0);
	free(many);
	directories = dirs;
	clock_t begin = clock();
	ck_assert_uint_eq(check(false).problems, 0);
	return (double)(clock() - begin) / CLOCKS_PER_SEC;
}

/*
 * Each directory is matched with its record. With a linear search, both together would take ten
 * times as long as each alone.
 */
START_TEST(the_work_grows_as_the_number_of_segments)
{
	struct disk_ops ops = *disk->ops;

	ck_assert_int_eq(engine_close(e, nullptr), 0);
	memory_ops = disk->ops;
	ops.list = list_many;
	disk->ops = &ops;
	double apart = seconds_for(MANY_RECORDS, 1) + seconds_for(1, MANY_DIRECTORIES);
	double together = seconds_for(MANY_RECORDS, MANY_DIRECTORIES);
	disk->ops = memory_ops;
	ck_assert_msg(together < 4 * apart, "%.2f s together, %.2f s apart", together, apart);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("fsck");
	TCase *tcase = tcase_create("fsck");

	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, an_open_record_beyond_the_data_is_reported);
	tcase_add_test(tcase, files_without_a_record_are_damage);
	tcase_add_test(tcase, a_record_that_was_never_begun_gives_way);
	tcase_add_test(tcase, torn_bytes_are_bytes);
	tcase_add_loop_test(tcase, roots_are_counted_whether_they_are_read_or_not, 0, 2);
	tcase_add_test(tcase, the_work_grows_as_the_number_of_segments);
	suite_add_tcase(suite, tcase);

	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
