/* The tree's parts are sealed from what was written, with the same result as from a scan. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>

#include "engine/core.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/sim/sim_disk.h"

constexpr int ATOMS = 100;
constexpr int ATOM_SIZE_MAX = 200000;

static const enum engine_class classes[] = {ENGINE_CLASS_TREE_LOG, ENGINE_CLASS_TREE_DATA,
					    ENGINE_CLASS_TREE_RUN};
static const struct uuid uuid = {{1}};
static struct disk *disk;
static struct engine *e;
static struct engine_segment *segment;
static uint64_t offsets[ATOMS];

static struct engine *start_engine(struct disk *on)
{
	const struct engine_options options = {.flush_interval_ms = 600 * 1000,
					       .idle_seal_ms = 600 * 1000};

	return open_engine(on, &options);
}

static void setup(void)
{
	const struct engine_format_options options = {.block_size = 64 << 10};

	disk = sim_disk_new(1);
	ck_assert_int_eq(engine_format(disk, &options, nullptr), 0);
	e = start_engine(disk);
}

static void teardown(void)
{
	engine_abandon(e);
	disk_free(disk);
}

/* Appends and commits the atoms [FROM, TO). Every tenth spans several pages. */
static void append(unsigned from, unsigned to)
{
	static uint8_t bytes[ATOM_SIZE_MAX];

	for (unsigned i = from; i < to; i++) {
		const struct iovec iov = {.iov_base = bytes,
					  .iov_len = i % 10 == 9 ? ATOM_SIZE_MAX : i * 7};
		memset(bytes, (int)i, iov.iov_len);
		ck_assert_int_eq(engine_segment_atom(e, segment, ENGINE_FORMAT_OURS_MIN, &iov, 1,
						     &offsets[i]),
				 0);
	}
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
}

/* A table includes the checksum of its index. */
static struct hash table_hash(struct disk *on, uint64_t start)
{
	char path[DISK_PATH_MAX];
	void *table;
	size_t size;

	part_path(PART_TABLE, &uuid, start, path);
	ck_assert_int_eq(disk_read_file(on, path, SEALED_TABLE_SIZE_MAX, &table, &size), 0);
	const struct hash hash = hash_of(table, size);
	free(table);
	return hash;
}

/* Seals the segment, and a crashed copy of it, and compares the parts at START. */
static void check_same_as_recovered(uint64_t start)
{
	struct disk *crashed = sim_disk_crash(disk, 1);

	ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
	ck_assert_int_eq(engine_close(start_engine(crashed), nullptr), 0);
	const struct hash written = table_hash(disk, start), scanned = table_hash(crashed, start);
	ck_assert(hash_equal(&written, &scanned));
	disk_free(crashed);
}

START_TEST(sealing_reads_nothing)
{
	ck_assert_int_eq(engine_segment_begin(e, classes[_i], &uuid, &segment), 0);
	append(0, ATOMS);
	const uint64_t reads = sim_disk_calls(disk, SIM_READ);
	check_same_as_recovered(0);
	const uint64_t after = sim_disk_calls(disk, SIM_READ);
	(void)table_hash(disk, 0);
	const uint64_t own_reads = sim_disk_calls(disk, SIM_READ) - after;
	ck_assert_uint_eq(after - reads, own_reads);
}
END_TEST

START_TEST(a_failed_commit_moves_its_frames_to_the_next_index)
{
	struct engine_frame frames[ATOMS + 1];
	size_t count;

	ck_assert_int_eq(engine_segment_begin(e, ENGINE_CLASS_TREE_LOG, &uuid, &segment), 0);
	append(0, ATOMS - 5);
	sim_disk_fail_own(disk, SIM_FLUSH, 1, -EIO);
	append(ATOMS - 5, ATOMS);
	check_same_as_recovered(offsets[ATOMS - 5]);
	ck_assert_int_eq(engine_frames(e, segment, 0, frames, ARRAY_SIZE(frames), &count), 0);
	ck_assert_uint_eq(count, ATOMS);
	for (size_t i = 0; i < count; i++)
		ck_assert_uint_eq(frames[i].offset, offsets[i]);
}
END_TEST

START_TEST(a_part_with_too_many_frames_is_scanned)
{
	ck_assert_int_eq(engine_segment_begin(e, ENGINE_CLASS_TREE_LOG, &uuid, &segment), 0);
	append(0, ATOMS - 1);
	segment_lock(segment);
	segment->open_part->frames.sizes.max = segment->open_part->frames.sizes.size;
	segment_unlock(segment);
	append(ATOMS - 1, ATOMS);
	check_same_as_recovered(0);
}
END_TEST

START_TEST(corruption_before_the_seal_is_found_by_a_read)
{
	char path[DISK_PATH_MAX];
	uint8_t byte;
	size_t got;

	ck_assert_int_eq(engine_segment_begin(e, classes[_i], &uuid, &segment), 0);
	append(0, ATOMS);
	part_path(PART_DATA, &uuid, 0, path);
	sim_disk_flip(disk, path, 100, 1);
	ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
	ck_assert_int_eq(engine_read(e, segment, &byte, 1, 100, 0, &got, nullptr), -EBADMSG);
	ck_assert_int_eq(engine_read(e, segment, &byte, 1, PART_PAGE_SIZE, 0, &got, nullptr), 0);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("engine: sealing what was written");
	TCase *tests = tcase_create("all");

	tcase_add_checked_fixture(tests, setup, teardown);
	tcase_set_timeout(tests, 60);
	tcase_add_loop_test(tests, sealing_reads_nothing, 0, ARRAY_SIZE(classes));
	tcase_add_test(tests, a_failed_commit_moves_its_frames_to_the_next_index);
	tcase_add_test(tests, a_part_with_too_many_frames_is_scanned);
	tcase_add_loop_test(tests, corruption_before_the_seal_is_found_by_a_read, 0,
			    ARRAY_SIZE(classes));
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
