/* Corrupt and lost ranges: how they arise, what they cost, and what they survive. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "engine/core.h"
#include "engine/disk/overlay.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/model/remote_model.h"
#include "tests/lib/sim/sim_disk.h"

/* Each atom is a commit. The damage hits the header of atom VICTIM, and the second chunk. */
constexpr int ATOM = 30000;
constexpr int ATOMS = 8;
constexpr int LENGTH = ATOMS * ATOM;
constexpr int VICTIM = 3;
constexpr int CHUNK = ENGINE_PAGE_SIZE;

static const struct uuid uuid = {{0xf0, 7}};
static struct disk *disk;
static struct engine *e;
static struct engine_segment *segment;
static struct remote_model bucket;
static uint8_t original[LENGTH], copy[LENGTH];

static void start_engine(struct remote_reader *reader)
{
	const struct engine_options options = {.flush_interval_ms = 60 * 1000, .reader = reader};
	struct reterr err = {};

	e = open_engine(disk, &options);
	ck_assert_msg(engine_check_writable(e, &err) == 0, "%s", err.text);
	segment = engine_segment_find(e, &uuid);
}

static void close_engine(void)
{
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	e = nullptr;
}

static void setup(void)
{
	disk = sim_disk_new(3);
	remote_model_init(&bucket);
	ck_assert_int_eq(
		engine_format(disk, &(struct engine_format_options){.block_size = CHUNK}, nullptr),
		0);
	start_engine(nullptr);
	ck_assert_int_eq(engine_segment_create(e, &uuid, &segment), 0);
	for (size_t i = 0; i < ATOMS; i++) {
		const struct iovec iov = {.iov_base = original + i * ATOM, .iov_len = ATOM};

		memset(iov.iov_base, 'a' + (int)i, ATOM);
		frame_header_store(iov.iov_base, ATOM - ENGINE_FRAME_HEADER_SIZE,
				   ENGINE_FORMAT_RAW);
		ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
		ck_assert_int_eq(engine_sync(e, nullptr), 0);
	}
	remote_model_copy(&bucket, e, segment);
}

static void teardown(void)
{
	engine_abandon(e);
	disk_free(disk);
	remote_model_done(&bucket);
}

/* Returns the range that the damage costs. */
static struct segment_range stop_and_damage(bool sealed)
{
	char path[DISK_PATH_MAX];

	if (sealed)
		close_engine();
	engine_abandon(e);
	e = nullptr;
	part_path(PART_DATA, &uuid, 0, path);
	sim_disk_flip(disk, path, VICTIM * ATOM, 1);
	return sealed ? (struct segment_range){uuid, CHUNK, 2 * CHUNK}
		      : (struct segment_range){uuid, VICTIM * ATOM, (VICTIM + 1) * ATOM};
}

static int repair(struct disk *of)
{
	const struct engine_fsck_options options = {
		.deep = true, .repair = true, .allow_data_loss = true};
	struct engine_fsck_result result;

	int r = engine_fsck(of, &options, &result, nullptr);
	return r == 0 && result.problems > result.fixed ? -EBADMSG : r;
}

static int read_range(uint64_t from, uint64_t to, unsigned flags)
{
	size_t got;

	int r = engine_read(e, segment, copy + from, (size_t)(to - from), from, flags, &got,
			    nullptr);
	ck_assert(r < 0 || got == to - from);
	return r;
}

/* Leaves the segment with its filler in COPY. */
static void assert_only_lost(const struct segment_range *lost)
{
	static uint8_t expected[LENGTH];
	struct engine_frame frames[2 * ATOMS];
	struct engine_sum sum;
	size_t count;

	ck_assert_int_eq(read_range(0, lost->from, 0), 0);
	ck_assert_int_eq(read_range(lost->to, LENGTH, 0), 0);
	ck_assert_int_eq(read_range(0, lost->from + 1, 0), -EBADMSG);
	ck_assert_int_eq(read_range(lost->to - 1, lost->to, 0), -EBADMSG);
	ck_assert_uint_eq(engine_damage_bytes(e, ENGINE_DAMAGE_CORRUPT), 0);

	memcpy(expected, original, LENGTH);
	memset(expected + lost->from, 0, lost->to - lost->from);
	ck_assert_int_eq(read_range(0, LENGTH, ENGINE_READ_FILL), 0);
	ck_assert(memcmp(copy, expected, LENGTH) == 0);
	ck_assert_int_eq(engine_sums(e, segment, 0, LENGTH, &sum, 1, &count), 0);
	const struct hash hash = hash_of(expected, LENGTH);
	ck_assert(hash_equal(&sum.hash, &hash));

	ck_assert_int_eq(engine_frames(e, segment, 0, frames, ARRAY_SIZE(frames), &count), 0);
	ck_assert_uint_ge(count, VICTIM);
	for (size_t i = 0; i < count; i++)
		ck_assert(frames[i].offset == i * ATOM && frames[i].size > 0);
	for (uint64_t at = 0; at < LENGTH; at += ATOM)
		ck_assert_int_eq(engine_frame_at(e, segment, at, frames),
				 at >= lost->from && at < lost->to ? -EBADMSG : 0);
}

START_TEST(a_finding_survives_a_restart_until_a_scrub_heals_it)
{
	struct engine_scrubbed scrubbed = {};

	(void)stop_and_damage(true);
	start_engine(nullptr);
	ck_assert_int_eq(read_range(0, LENGTH, 0), -EBADMSG);
	close_engine();

	start_engine(&bucket.reader);
	ck_assert_uint_eq(engine_damage_bytes(e, ENGINE_DAMAGE_CORRUPT), CHUNK);
	bucket.read_error = -ETIMEDOUT;
	ck_assert_int_eq(engine_scrub(e, segment, 0, UINT64_MAX, false, &scrubbed, nullptr), 0);
	ck_assert(scrubbed.verified == LENGTH - CHUNK && scrubbed.corrupt == CHUNK);
	bucket.read_error = 0;
	ck_assert_int_eq(engine_scrub(e, segment, 0, UINT64_MAX, false, &scrubbed, nullptr), 0);
	ck_assert_uint_eq(scrubbed.repaired, CHUNK);
	close_engine();

	start_engine(nullptr);
	ck_assert_uint_eq(engine_damage_bytes(e, ENGINE_DAMAGE_ANY), 0);
	ck_assert_int_eq(read_range(0, LENGTH, 0), 0);
	ck_assert(memcmp(copy, original, LENGTH) == 0);
}
END_TEST

/* The power fails after each operation. By _i, the part is open or sealed. */
START_TEST(an_interrupted_repair_loses_the_same_bytes)
{
	const struct segment_range lost = stop_and_damage(_i);
	struct disk *before = disk;

	for (uint64_t n = 0, finished = false; !finished; n++) {
		struct disk *during = sim_disk_crash(before, n);
		sim_disk_cut_after(during, n);
		finished = repair(during) == 0 && !sim_disk_is_off(during);
		disk = sim_disk_crash(during, n);
		disk_free(during);
		ck_assert_int_eq(repair(disk), 0);
		start_engine(nullptr);
		assert_only_lost(&lost);
		close_engine();
		disk_free(disk);
	}
	disk = before;
}
END_TEST

START_TEST(a_dry_run_loses_the_same_bytes_and_writes_nothing)
{
	const struct segment_range lost = stop_and_damage(_i);
	struct disk *lower = disk;

	ck_assert_int_eq(disk_overlay_new(lower, &disk), 0);
	sim_disk_cut_after(lower, 1); /* a write would switch it off */
	ck_assert_int_eq(repair(disk), 0);
	start_engine(nullptr);
	assert_only_lost(&lost);
	close_engine();
	ck_assert(!sim_disk_is_off(lower));
}
END_TEST

START_TEST(one_copy_of_the_record_is_enough_and_necessary)
{
	static const char *const paths[] = {"damage", "damage.copy"};
	const struct segment_range lost = stop_and_damage(false);

	ck_assert_int_eq(repair(disk), 0);
	for (size_t i = 0; i < ARRAY_SIZE(paths); i++) {
		sim_disk_flip(disk, paths[i], 40, 1);
		start_engine(nullptr);
		assert_only_lost(&lost);
		close_engine();
	}
	for (size_t i = 0; i < ARRAY_SIZE(paths); i++)
		ck_assert_int_eq(disk_unlink(disk, paths[i]), 0);
	ck_assert_int_eq(engine_open(disk, nullptr, nullptr, &e), -EBADMSG);
}
END_TEST

static int read_from(void *arg, void *data, size_t size, uint64_t offset)
{
	memcpy(data, (uint8_t *)arg + offset, size);
	return 0;
}

static void import(uint8_t *bytes)
{
	ck_assert_int_eq(engine_import_from(e, &uuid, LENGTH, read_from, bytes, nullptr), 0);
	segment = engine_segment_find(e, &uuid);
}

/* A pin delays the deletion of the old segment until its successor has recorded its ranges. */
START_TEST(the_ranges_belong_to_one_segment_of_a_uuid)
{
	struct segment_range lost = stop_and_damage(true);
	struct engine_point *point;

	ck_assert_int_eq(repair(disk), 0);
	start_engine(nullptr);
	assert_only_lost(&lost);
	ck_assert_int_eq(engine_point_take(e, ENGINE_PIN_BREAKABLE, &point), 0);
	ck_assert_int_eq(engine_segment_remove(e, segment), 0);
	ck_assert_int_eq(engine_damage_lose(e, &(struct segment_ranges){.items = &lost, .count = 1},
					    nullptr),
			 0);
	import(copy);
	engine_point_release(point);
	assert_only_lost(&lost);

	ck_assert_int_eq(engine_segment_remove(e, segment), 0);
	import(original);
	engine_abandon(e);
	start_engine(nullptr);
	ck_assert_int_eq(read_range(0, LENGTH, 0), 0);
}
END_TEST

/* By _i: a backup has what the bucket has lost, or nothing has. */
START_TEST(an_inherited_segment_loses_only_what_no_copy_has)
{
	const struct engine_inherited inherited = {
		.uuid = uuid, .class = ENGINE_CLASS_FOREIGN, .length = LENGTH, .epoch = 1};
	struct segment_range missing = {uuid, VICTIM * ATOM - 5, VICTIM * ATOM + 77};
	struct remote_reader *const copies[] = {&bucket.reader};
	const struct engine_fsck_options options = {
		.repair = true,
		.copies = copies,
		.copy_count = !_i,
		.copies_verified = !_i,
		.allow_data_loss = true,
		.missing = &(struct segment_ranges){.items = &missing, .count = 1},
	};
	struct engine_fsck_result result;

	ck_assert_int_eq(engine_segment_remove(e, segment), 0);
	ck_assert_int_eq(engine_inherit(e, &inherited, nullptr), 0);
	close_engine();
	ck_assert_int_eq(engine_fsck(disk, &options, &result, nullptr), 0);
	ck_assert(result.problems > 0 && result.fixed == result.problems);
	start_engine(_i ? &bucket.reader : nullptr);
	if (_i)
		assert_only_lost(&missing);
	else
		ck_assert(read_range(0, LENGTH, 0) == 0 && memcmp(copy, original, LENGTH) == 0);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("engine: damage");
	TCase *tcase = tcase_create("all");

	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, a_finding_survives_a_restart_until_a_scrub_heals_it);
	tcase_add_loop_test(tcase, an_interrupted_repair_loses_the_same_bytes, 0, 2);
	tcase_add_loop_test(tcase, a_dry_run_loses_the_same_bytes_and_writes_nothing, 0, 2);
	tcase_add_test(tcase, one_copy_of_the_record_is_enough_and_necessary);
	tcase_add_test(tcase, the_ranges_belong_to_one_segment_of_a_uuid);
	tcase_add_loop_test(tcase, an_inherited_segment_loses_only_what_no_copy_has, 0, 2);
	suite_add_tcase(suite, tcase);

	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
