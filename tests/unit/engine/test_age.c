/* Nothing grows with the segments that an engine has removed or evicted. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "engine/age.h"
#include "engine/changes.h"
#include "engine/core.h"
#include "engine/download.h"
#include "engine/resident.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/model/remote_model.h"
#include "tests/lib/sim/sim_disk.h"

constexpr int SIZE = 100;
constexpr int LENGTH = ENGINE_FRAME_HEADER_SIZE + SIZE;

static struct disk *disk;
static struct engine *e;
static struct remote_model model;
static uint64_t disk_max;

static void start_engine(void)
{
	const struct engine_options options = {.reader = &model.reader, .disk_max = disk_max};

	e = open_engine(disk, &options);
	ck_assert_int_eq(engine_check_writable(e, nullptr), 0);
	background_stop(e);
}

static void close_engine(void)
{
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	e = nullptr;
}

static void setup_on(struct disk *fresh)
{
	const struct engine_format_options options = {.block_size = 64 << 10};

	disk = fresh;
	disk_max = 0;
	remote_model_init(&model);
	ck_assert_int_eq(engine_format(disk, &options, nullptr), 0);
	start_engine();
}

static void setup(void)
{
	ck_assert_int_eq(disk_memory_new((uint64_t)64 << 30, &disk), 0);
	setup_on(disk);
}

static void teardown(void)
{
	engine_abandon(e);
	disk_free(disk);
	remote_model_done(&model);
}

static struct engine_segment *begin(void)
{
	struct engine_segment *segment;
	struct uuid uuid;

	ck_assert_int_eq(uuid_random(&uuid), 0);
	ck_assert_int_eq(engine_segment_begin(e, ENGINE_CLASS_TREE_DATA, &uuid, &segment), 0);
	return segment;
}

static int append(struct engine_segment *segment)
{
	char bytes[SIZE] = "payload";
	uint64_t offset;

	return engine_segment_atom(e, segment, ENGINE_FORMAT_OURS_MIN, &(struct iovec){bytes, SIZE},
				   1, &offset);
}

static struct engine_segment *sealed(void)
{
	struct engine_segment *segment = begin();

	ck_assert_int_eq(append(segment), 0);
	engine_segment_end(e, segment);
	ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
	return segment;
}

static int read_payload(struct engine_segment *segment)
{
	char bytes[SIZE];
	size_t got;

	int r = engine_read(e, segment, bytes, SIZE, ENGINE_FRAME_HEADER_SIZE, 0, &got, nullptr);
	return r == 0 && (got != SIZE || strcmp(bytes, "payload") != 0) ? -EILSEQ : r;
}

static void churn(unsigned count)
{
	while (count-- > 0)
		engine_segment_forget(e, begin());
}

static void check_fsck(void)
{
	struct engine_fsck_result result;

	ck_assert_int_eq(engine_fsck(disk, &(struct engine_fsck_options){}, &result, nullptr), 0);
	ck_assert_uint_eq(result.problems, 0);
}

/* ---- Removed segments ---- */

static bool has_memory(struct engine_segment *segment)
{
	const size_t size = (size_t)sysconf(_SC_PAGESIZE);
	unsigned char resident;

	ck_assert_int_eq(mincore((char *)segment - (uintptr_t)segment % size, size, &resident), 0);
	return resident & 1;
}

static uint64_t file_size(const char *path)
{
	struct disk_file *file;
	uint64_t size;

	ck_assert_int_eq(disk_open(disk, path, DISK_READ, &file), 0);
	ck_assert_int_eq(disk_size(file, &size), 0);
	disk_close(file);
	return size;
}

/* Half of them are pinned when they are removed. Their numbers span two arenas. */
START_TEST(memory_and_the_catalogue_level_off)
{
	constexpr int COUNT = 1200;
	struct engine_segment *kept = sealed(), *all[COUNT];
	unsigned resident = 0;

	engine_free_removed(e);
	engine_skip_numbers(e, 28000);
	for (size_t i = 0; i < COUNT; i++) {
		struct engine_point *point = nullptr;
		all[i] = sealed();
		if (i % 2)
			ck_assert_int_eq(engine_point_take(e, ENGINE_PIN_UPLOAD, &point), 0);
		ck_assert_int_eq(engine_segment_remove(e, all[i]), 0);
		engine_point_release(point);
	}
	for (size_t i = 0; i < COUNT; i++)
		resident += has_memory(all[i]);
	ck_assert_uint_le(resident, DISCARDED_KEPT + SLOT_LOCKS);
	ck_assert_uint_eq(e->table.by_uuid.count, 1 + DISCARDED_KEPT);
	ck_assert_uint_le(file_size(CATALOGUE_PATH), 96 << 10);
	ck_assert_uint_le(file_size(CATALOGUE_MIRROR_PATH), 96 << 10);
	ck_assert_int_eq(read_payload(kept), 0);
	ck_assert_ptr_null(engine_segment_next(e, 1));
}
END_TEST

/* Users of the library do not call engine_free_removed(). */
START_TEST(an_old_handle_is_a_removed_segment)
{
	struct engine_segment *old = sealed();
	const struct uuid uuid = *engine_segment_uuid(old);
	struct engine_segment_info info;
	struct engine_frame frame;
	struct engine_sum sum;
	size_t count;

	if (_i)
		engine_free_removed(e);
	ck_assert_int_eq(engine_segment_remove(e, old), 0);
	churn(2 * DISCARDED_KEPT);
	engine_segment_info(e, old, &info);
	ck_assert(_i ? uuid_is_zero(&info.uuid) : uuid_equal(&info.uuid, &uuid));
	ck_assert_int_eq(info.state, ENGINE_SEGMENT_REMOVED);
	ck_assert_uint_eq(info.number, 1);
	ck_assert_int_eq(read_payload(old), -ENOENT);
	ck_assert_int_lt(append(old), 0);
	ck_assert_int_eq(engine_commit(e, &(struct engine_position){old, LENGTH}, 1, nullptr), 0);
	ck_assert_int_eq(engine_seal(e, old, nullptr), 0);
	ck_assert_int_eq(engine_frame_at(e, old, 0, &frame), -ENOENT);
	ck_assert_int_eq(engine_sums(e, old, 0, LENGTH, &sum, 1, &count), -ENOENT);
	ck_assert_int_eq(engine_evict(e, old, 0, LENGTH, nullptr), -ENOENT);
	ck_assert_int_eq(engine_segment_remove(e, old), -ENOENT);
	engine_segment_end(e, old);
	engine_segment_forget(e, old);
	ck_assert_uint_eq(engine_damage_bytes(e, ENGINE_DAMAGE_ANY), 0);
}
END_TEST

static _Atomic(struct engine_segment *) contended;

static void *use_contended(void *arg)
{
	for (struct engine_segment *segment; (segment = atomic_load(&contended));) {
		engine_writer_add(e, segment);
		invariant(engine_seal(e, segment, nullptr) == 0);
		engine_writer_drop(e, segment);
		invariant(read_payload(segment) == -ENOENT);
	}
	return arg;
}

START_TEST(a_handle_is_used_while_its_memory_is_returned)
{
	pthread_t thread;

	engine_free_removed(e);
	for (int i = 0; i < 20; i++) {
		struct engine_segment *segment = begin();
		engine_segment_forget(e, segment);
		atomic_store(&contended, segment);
		if (i == 0)
			ck_assert_int_eq(pthread_create(&thread, nullptr, use_contended, nullptr),
					 0);
		churn(2 * DISCARDED_KEPT);
	}
	atomic_store(&contended, nullptr);
	ck_assert_int_eq(pthread_join(thread, nullptr), 0);
}
END_TEST

START_TEST(renumbering_frees_the_numbers_and_keeps_the_order)
{
	struct engine_segment *segment;
	struct uuid fresh = {{1}};

	churn(5);
	const struct uuid first = *engine_segment_uuid(sealed());
	close_engine();
	ck_assert_int_eq(engine_renumber(disk, nullptr), 0);
	start_engine();
	engine_skip_numbers(e, ENGINE_NUMBER_MAX - 1);
	segment = begin();
	ck_assert_int_eq(append(segment), 0);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	ck_assert_int_eq(engine_segment_create(e, &fresh, &segment), -EMFILE);
	engine_abandon(e);

	ck_assert_int_eq(engine_renumber(disk, nullptr), 1);
	start_engine();
	ck_assert_ptr_eq(engine_segment_at(e, 1), engine_segment_find(e, &first));
	ck_assert_int_eq(read_payload(engine_segment_at(e, 1)), 0);
	ck_assert_int_eq(read_payload(engine_segment_at(e, 2)), 0);
	ck_assert_uint_eq(engine_segment_number(sealed()), 3);
	close_engine();
	check_fsck();
}
END_TEST

/* ---- Work by the change ---- */

static int note_number(void *bits, uint32_t number, const struct uuid *)
{
	*(uint64_t *)bits |= (uint64_t)1 << number;
	return 0;
}

static uint64_t changed(uint64_t *cursor)
{
	uint64_t bits = 0;

	ck_assert_int_eq(engine_changes(e, cursor, note_number, &bits), 0);
	return bits;
}

START_TEST(the_feed_and_the_totals_follow_each_change)
{
	struct engine_segment *first = sealed();
	struct engine_stats stats;
	uint64_t cursor = 0;

	ck_assert_int_eq(engine_changes(e, &cursor, note_number, nullptr), -ESTALE);
	ck_assert_uint_eq(changed(&cursor), 0);
	struct engine_segment *second = begin();
	ck_assert_uint_eq(changed(&cursor), 1 << 2);
	for (int i = 0; i < 2; i++) {
		ck_assert_int_eq(append(second), 0);
		ck_assert_uint_eq(changed(&cursor), 1 << 2);
	}
	ck_assert_int_eq(engine_segment_remove(e, first), 0);
	engine_stats(e, &stats);
	ck_assert_uint_eq(stats.segments, 1);
	ck_assert_uint_eq(stats.bytes_stored, 2 * LENGTH);
	ck_assert_uint_eq(engine_shares(e).file_bytes, 2 * LENGTH);
	ck_assert_int_eq(engine_seal(e, second, nullptr), 0);
	ck_assert_uint_eq(changed(&cursor), 1 << 1 | 1 << 2);
	engine_segment_end(e, second);
	ck_assert_uint_eq(changed(&cursor), 1 << 2);
	churn(CHANGE_LOG_SIZE / 2 + 1);
	ck_assert_int_eq(engine_changes(e, &cursor, note_number, nullptr), -ESTALE);
	ck_assert_uint_eq(changed(&cursor), 0);
}
END_TEST

static unsigned asked;

static uint64_t nothing_is_safe(struct remote_keeper *, const struct uuid *)
{
	asked++;
	return 0;
}

static unsigned asked_by_sync(int result)
{
	asked = 0;
	model.keep_error = result;
	ck_assert_int_eq(engine_sync(e, nullptr), result);
	return asked;
}

START_TEST(a_sync_visits_what_no_earlier_one_has_confirmed)
{
	static struct remote_keeper_ops ops;

	ops = *model.keeper.ops;
	ops.safe_length = nothing_is_safe;
	model.keeper.ops = &ops;
	for (int i = 0; i < 10; i++)
		(void)sealed();
	engine_set_keeper(e, &model.keeper);
	ck_assert_uint_eq(asked_by_sync(0), 10);
	(void)sealed();
	ck_assert_uint_eq(asked_by_sync(-EINTR), 1);
	ck_assert_uint_eq(asked_by_sync(0), 1);
	ck_assert_uint_eq(asked_by_sync(0), 0);
	engine_set_keeper(e, &model.keeper);
	ck_assert_uint_eq(asked_by_sync(0), 11);
}
END_TEST

/* ---- Evicted segments ---- */

static struct engine_segment *evicted(bool readable)
{
	struct engine_segment *segment = sealed();

	if (readable)
		remote_model_copy(&model, e, segment);
	ck_assert_int_eq(engine_evict(e, segment, 0, LENGTH, nullptr), 0);
	return segment;
}

static int count_name(void *count, const char *, bool is_dir)
{
	*(unsigned *)count += is_dir;
	return 0;
}

/* Returns the directories that are left: two for each segment with files. */
static unsigned shed_all(void)
{
	unsigned count = 0;

	while (shed_step(e))
		;
	ck_assert_int_eq(disk_list(disk, "sealed", count_name, &count), 0);
	ck_assert_int_eq(disk_list(disk, "segments", count_name, &count), 0);
	return count;
}

static atomic_bool lacks_checksums;

static int remote_verifies(void *, const struct uuid *)
{
	return !lacks_checksums;
}

/* Reopens the engine with so little space that every table is too much. */
static void open_small(void)
{
	disk_max = 64 << 10;
	start_engine();
	engine_shed_evicted(e, remote_verifies, nullptr);
}

START_TEST(the_files_of_evicted_segments_level_off)
{
	struct engine_stats stats;
	struct engine_frame frame;

	engine_shed_evicted(e, remote_verifies, nullptr);
	struct engine_segment *oldest = evicted(true);
	for (int i = 0; i < SHED_KEPT_MAX + 9; i++)
		(void)evicted(false);
	ck_assert_int_eq(read_payload(oldest), 0);
	ck_assert_uint_eq(shed_all(), 2 * SHED_KEPT_MAX);
	ck_assert(oldest->origin == ORIGIN_SHED);
	ck_assert_int_eq(read_payload(oldest), 0);
	ck_assert_int_eq(engine_frame_at(e, oldest, 0, &frame), 0);
	engine_abandon(e);

	open_small();
	const uint64_t used = engine_disk_used(e) - 2 * file_size(CATALOGUE_PATH);
	ck_assert_uint_eq(shed_all(), 0);
	ck_assert_uint_lt(engine_disk_used(e) - 2 * file_size(CATALOGUE_PATH), used);
	engine_stats(e, &stats);
	ck_assert_uint_eq(stats.bytes_remote, (SHED_KEPT_MAX + 10) * LENGTH);
	ck_assert_int_eq(read_payload(engine_segment_at(e, 1)), 0);
	ck_assert_int_eq(engine_segment_remove(e, engine_segment_at(e, 1)), 0);
	close_engine();
	check_fsck();
}
END_TEST

START_TEST(a_shed_segment_is_downloaded_only_on_request_and_then_stays)
{
	const struct engine_download all = {.scope = ENGINE_DOWNLOAD_ALL};

	(void)evicted(true);
	engine_abandon(e);
	open_small();
	ck_assert_uint_eq(shed_all(), 0);
	ck_assert_uint_eq(engine_download_pending(engine_segment_at(e, 1), ENGINE_DOWNLOAD_SPARE),
			  0);
	ck_assert_int_eq(engine_download(engine_segment_at(e, 1), &all, nullptr), 0);
	engine_abandon(e);
	open_small();
	model.read_error = -EIO;
	ck_assert_int_eq(read_payload(engine_segment_at(e, 1)), 0);
}
END_TEST

START_TEST(a_tail_damage_or_a_reader_keeps_the_files)
{
	struct engine_segment *segment = begin();

	while (segment->length <= PART_PAGE_SIZE)
		ck_assert_int_eq(append(segment), 0);
	engine_segment_end(e, segment);
	ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
	ck_assert_int_eq(engine_evict(e, segment, 0, PART_PAGE_SIZE, nullptr), 0);
	damage_set_corrupt(evicted(false), 0, LENGTH);
	(void)evicted(false);
	close_engine();

	open_small();
	struct part *in_use = engine_segment_at(e, 3)->parts[0];
	part_ref(in_use);
	ck_assert_uint_eq(shed_all(), 2 * 3);
	part_unref(in_use);
	ck_assert_uint_eq(shed_all(), 2 * 2);

	/* A scrub passes over the rest without a download. */
	ck_assert_uint_eq(engine_scrub_skip(engine_segment_at(e, 1), 0), PART_PAGE_SIZE);
	ck_assert_uint_eq(engine_scrub_skip(engine_segment_at(e, 2), 0), 0);
	ck_assert_uint_eq(engine_scrub_skip(engine_segment_at(e, 3), 0), LENGTH);
	ck_assert_uint_eq(model.reads, 0);
}
END_TEST

START_TEST(a_resident_segment_is_not_shed)
{
	(void)evicted(false);
	close_engine();

	open_small();
	engine_set_resident(engine_segment_at(e, 1), true);
	ck_assert_uint_eq(shed_all(), 2);
	engine_set_resident(engine_segment_at(e, 1), false);
	ck_assert_uint_eq(shed_all(), 0);
}
END_TEST

START_TEST(nothing_is_shed_while_the_remote_lacks_checksums)
{
	(void)evicted(false);
	close_engine();

	lacks_checksums = true;
	open_small();
	ck_assert_uint_eq(shed_all(), 2);
	close_engine();
	lacks_checksums = false;
	open_small();
	ck_assert_uint_eq(shed_all(), 0);
}
END_TEST

START_TEST(failures_to_shed_are_reported_once)
{
	teardown();
	setup_on(sim_disk_new(1));
	(void)evicted(false);
	(void)evicted(false);
	close_engine();

	open_small();
	sim_disk_fail(disk, SIM_UNLINK, 1, -EIO, true);
	for (int i = 0; i < 2; i++) {
		ck_assert(!shed_step(e));
		ck_assert_uint_eq(atomic_load(&e->counters.errors), 1);
	}
	ck_assert_uint_ge(sim_disk_failures(disk), 2);
	sim_disk_fail(disk, SIM_UNLINK, 0, 0, false);
	close_engine();
	open_small();
	ck_assert_uint_eq(shed_all(), 0);
	ck_assert_uint_eq(atomic_load(&e->counters.errors), 0);
}
END_TEST

/* As on a cluster member. Atoms have no slack. */
START_TEST(tables_that_are_never_shed_leave_room_for_writes)
{
	struct engine_segment *segment;

	for (int i = 0; i < 40; i++)
		(void)evicted(false);
	close_engine();

	disk_max = 16 << 10;
	start_engine();
	ck_assert_uint_gt(engine_disk_used(e) - 2 * file_size(CATALOGUE_PATH), disk_max);
	ck_assert_uint_eq(engine_disk_charged(e), disk_max / 2);
	ck_assert_int_eq(engine_await_room(e), 0);
	ck_assert_int_eq(engine_segment_create(e, &(struct uuid){{1}}, &segment), 0);
	ck_assert_int_eq(limit_check(segment, nullptr), 0);
}
END_TEST

START_TEST(renumbering_and_shedding_survive_a_power_cut)
{
	bool done = false;

	for (uint64_t cut = 0; !done; cut++) {
		teardown();
		setup_on(sim_disk_new(cut));
		engine_skip_numbers(e, ENGINE_RENUMBER_ABOVE);
		(void)evicted(true);
		close_engine();
		if (_i)
			open_small();
		sim_disk_cut_after(disk, cut);
		done = _i ? shed_step(e) : engine_renumber(disk, nullptr) == 1;
		engine_abandon(e);

		struct disk *before = disk;
		disk = sim_disk_crash(before, cut);
		disk_free(before);
		check_fsck();
		open_small();
		ck_assert_int_eq(read_payload(engine_segment_next(e, 0)), 0);
		ck_assert_uint_eq(shed_all(), 0);
	}
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("engine: age");
	TCase *tests = tcase_create("all");

	tcase_add_checked_fixture(tests, setup, teardown);
	tcase_set_timeout(tests, 240);
	tcase_add_test(tests, memory_and_the_catalogue_level_off);
	tcase_add_loop_test(tests, an_old_handle_is_a_removed_segment, 0, 2);
	tcase_add_test(tests, a_handle_is_used_while_its_memory_is_returned);
	tcase_add_test(tests, renumbering_frees_the_numbers_and_keeps_the_order);
	tcase_add_test(tests, the_feed_and_the_totals_follow_each_change);
	tcase_add_test(tests, a_sync_visits_what_no_earlier_one_has_confirmed);
	tcase_add_test(tests, the_files_of_evicted_segments_level_off);
	tcase_add_test(tests, a_shed_segment_is_downloaded_only_on_request_and_then_stays);
	tcase_add_test(tests, a_tail_damage_or_a_reader_keeps_the_files);
	tcase_add_test(tests, a_resident_segment_is_not_shed);
	tcase_add_test(tests, nothing_is_shed_while_the_remote_lacks_checksums);
	tcase_add_test(tests, failures_to_shed_are_reported_once);
	tcase_add_test(tests, tables_that_are_never_shed_leave_room_for_writes);
	tcase_add_loop_test(tests, renumbering_and_shedding_survive_a_power_cut, 0, 2);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
