/* The intent log: one write a commit, commits at each boundary, and recovery from each crash and each fault. */
#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>

#include "engine/core.h"
#include "tests/lib/bad_sector.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/model/remote_model.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/thorough.h"
#include "tests/lib/wait.h"

constexpr int BLOCK = 64 << 10;
constexpr int SMALL = 700;
constexpr int TWO_BLOCKS = 5000;
constexpr int LARGE = 20000; /* more than a cell */
constexpr int SLOTS_MAX = 2048;
constexpr int FIRST_RECORD = OPEN_PART_INTENT_COMMITS_MIN + 1;

static const struct uuid uuid = {{1}};
static struct part_geometry geometry;
static char path[DISK_PATH_MAX];
static struct disk *disk;
static struct engine *e;
static struct engine_segment *segment;

static uint8_t stream[2 * PART_BLOCKS * (size_t)BLOCK];
static uint64_t starts[SLOTS_MAX + 1]; /* of each commit */
static uint32_t commits;
static uint64_t acknowledged, disk_seed;
static uint32_t block_size = BLOCK;

/* ---- Writing --------------------------------------------------------------------------------- */

static struct engine *start_engine(struct disk *on, bool read_only)
{
	const struct engine_options options = {.flush_interval_ms = 600 * 1000,
					       .read_only = read_only};

	return open_engine(on, &options);
}

/* Commits the next SIZE bytes of STREAM as a frame. */
static int commit_stream(size_t size)
{
	uint8_t *frame = stream + starts[commits];
	const struct iovec iov = {frame + ENGINE_FRAME_HEADER_SIZE,
				  size - ENGINE_FRAME_HEADER_SIZE};
	uint64_t offset;

	frame_header_store(frame, iov.iov_len, ENGINE_FORMAT_OURS_MIN);
	int r = engine_segment_atom(e, segment, ENGINE_FORMAT_OURS_MIN, &iov, 1, &offset);
	if (r < 0)
		return r;
	starts[++commits] = offset + size;
	r = engine_sync(e, nullptr);
	if (r == 0)
		acknowledged = starts[commits];
	return r;
}

static int try_commit(size_t size)
{
	for (size_t i = 0; i < size; i++)
		stream[starts[commits] + i] = (uint8_t)(1 + (commits + i) % 251);
	return commit_stream(size);
}

static void commit(unsigned count, size_t size)
{
	int r = 0;

	while (r == 0 && count-- > 0)
		r = try_commit(size);
	ck_assert_int_eq(r, 0);
}

static struct open_part open_part_now(void)
{
	segment_lock(segment);
	const struct open_part *open_part = segment->open_part;
	const struct open_part copy = {.intent = open_part->intent, .placed = open_part->placed};
	segment_unlock(segment);
	return copy;
}

static void create(void)
{
	disk = sim_disk_new(disk_seed);
	ck_assert_int_eq(engine_format(disk,
				       &(struct engine_format_options){.block_size = block_size},
				       nullptr),
			 0);
	e = start_engine(disk, false);
	ck_assert_int_eq(engine_segment_begin(e, ENGINE_CLASS_TREE_LOG, &uuid, &segment), 0);
	geometry = e->geometry;
	part_path(PART_DATA, &uuid, 0, path);
	commits = 0;
}

/* The next commit is the first record. Only the test makes checkpoints. */
static void setup(void)
{
	create();
	commit(OPEN_PART_INTENT_COMMITS_MIN, 100);
	while (open_part_now().intent != OPEN_PART_INTENT_ZEROED)
		poll_pause();
	background_stop(e);
	commit(1, SMALL);
}

static void start_threads(void)
{
	e->background.stop = false;
	ck_assert_int_eq(background_start(e), 0);
}

static void kill_engine(void)
{
	engine_abandon(e);
	e = nullptr;
}

static void teardown(void)
{
	kill_engine();
	disk_free(disk);
}

static uint64_t cell(uint32_t slot)
{
	return intent_cell_offset(&geometry, slot);
}

/* ---- Checking -------------------------------------------------------------------------------- */

static uint64_t verified_length(struct engine *in)
{
	static uint8_t bytes[sizeof(stream)];
	struct reterr err = {};
	size_t got;

	const int r = engine_read(in, engine_segment_find(in, &uuid), bytes, sizeof(bytes), 0, 0,
				  &got, &err);
	ck_assert_msg(r == 0, "%s", err.text);
	ck_assert(memcmp(bytes, stream, got) == 0);
	return got;
}

static uint64_t problems(struct disk *on)
{
	struct engine_fsck_result result;

	ck_assert_int_eq(
		engine_fsck(on, &(struct engine_fsck_options){.deep = true}, &result, nullptr), 0);
	return result.problems;
}

/* A reader, and recovery, find the same bytes and no damage. Returns their number. */
static uint64_t recovered_length(struct disk *on)
{
	ck_assert_uint_eq(problems(on), 0);
	struct engine *in = start_engine(on, true);
	const uint64_t length = verified_length(in);
	engine_abandon(in);
	in = start_engine(on, false);
	ck_assert(!engine_is_read_only(in));
	ck_assert_uint_eq(verified_length(in), length);
	engine_abandon(in);
	return length;
}

static void check_power_cuts(void)
{
	for (uint64_t seed = 0; seed < 4; seed += SAMPLE_STEP) {
		struct disk *crashed = sim_disk_crash(disk, seed + sim_disk_operations(disk) * 4);
		ck_assert_uint_ge(recovered_length(crashed), acknowledged);
		disk_free(crashed);
	}
}

static void check_damaged_at(uint32_t slot)
{
	ck_assert_uint_gt(problems(disk), 0);
	e = start_engine(disk, false);
	ck_assert(engine_is_read_only(e));
	struct engine_segment_info info;
	engine_segment_info(e, engine_segment_find(e, &uuid), &info);
	ck_assert_uint_eq(info.length, starts[slot]);
	kill_engine();
}

/* ---- Ordinary use ---------------------------------------------------------------------------- */

START_TEST(a_small_commit_is_one_write)
{
	const uint64_t writes = sim_disk_calls(disk, SIM_WRITE);

	commit(100, TWO_BLOCKS);
	ck_assert_uint_eq(sim_disk_calls(disk, SIM_WRITE) - writes, 100);
	ck_assert_uint_eq(verified_length(e), acknowledged);
	check_power_cuts();
}
END_TEST

START_TEST(a_cell_is_reused_only_after_its_checkpoint)
{
	commit(INTENT_CELLS + 1, SMALL);
	check_power_cuts();
	commit(INTENT_CELLS - 1, SMALL);
	check_power_cuts();
}
END_TEST

START_TEST(data_never_reaches_the_cells)
{
	start_threads();
	while (acknowledged < intent_start(&geometry) + 10 * (uint64_t)LARGE)
		commit(1, commits % 300 ? TWO_BLOCKS : LARGE);
	segment_lock(segment);
	const uint64_t end = segment->parts[0]->end;
	segment_unlock(segment);
	ck_assert_uint_le(end, intent_start(&geometry));
	ck_assert_uint_eq(verified_length(e), acknowledged);
	check_power_cuts();
}
END_TEST

START_TEST(an_idle_part_keeps_its_records_without_the_pool)
{
	for (int round = 0; round < 2; round++) {
		commit(70, TWO_BLOCKS);
		segment_lock(segment);
		open_part_shrink(segment->open_part);
		segment_unlock(segment);
		ck_assert_uint_eq(pool_bytes(e->pool), 0);
		segment_checkpoint_open(segment, round == 1);
		ck_assert_uint_eq(verified_length(e), acknowledged);
	}
	commit(1, LARGE);
	ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
	ck_assert_uint_eq(verified_length(e), acknowledged);
}
END_TEST

START_TEST(a_log_at_rest_needs_no_record)
{
	commit(100, SMALL);
	start_threads();
	while (open_part_now().placed < acknowledged)
		poll_pause();
	kill_engine();
	sim_disk_zero(disk, path, cell(0), geometry.data_size - cell(0));
	ck_assert_uint_eq(recovered_length(disk), acknowledged);
}
END_TEST

START_TEST(a_failed_stop_keeps_the_records)
{
	commit(3, SMALL);
	sim_disk_fail(disk, SIM_WRITE, 1, -ENOSPC, false);
	ck_assert_int_lt(engine_close(e, nullptr), 0);
	e = nullptr;
	check_power_cuts();
}
END_TEST

static void *commit_large(void *arg)
{
	commit(1, LARGE);
	return arg;
}

/* The checkpoint has older versions of the blocks that an ordinary commit writes. */
START_TEST(only_records_pass_a_checkpoint)
{
	struct open_part_checkpoint checkpoint;
	pthread_t thread;

	commit(70, SMALL);
	ck_assert_int_eq(open_part_checkpoint_latch(segment->open_part, &checkpoint), 0);
	commit(5, SMALL);
	ck_assert_int_eq(pthread_create(&thread, nullptr, commit_large, nullptr), 0);
	wait_until_others_block();
	ck_assert_int_eq(open_part_write_aside(segment->open_part, checkpoint.jobs, 2, false), 0);
	segment_lock(segment);
	open_part_checkpoint_done(segment->open_part, &checkpoint, 0);
	segment_wake(segment);
	segment_unlock(segment);
	ck_assert_int_eq(pthread_join(thread, nullptr), 0);
	sim_disk_zero(disk, path, cell(0), geometry.data_size - cell(0));
	check_power_cuts();
}
END_TEST

/* ---- Crashes and failed writes --------------------------------------------------------------- */

/* Records in reused cells, both kinds of checkpoint, and a seal. Errors are expected. */
static void work(void)
{
	(void)try_commit(TWO_BLOCKS);
	segment_checkpoint_open(segment, true);
	(void)try_commit(SMALL);
	(void)try_commit(TWO_BLOCKS);
	(void)try_commit(LARGE);
	(void)try_commit(SMALL);
	(void)engine_seal(e, segment, nullptr);
}

constexpr int WORK_OPERATIONS = 30;
constexpr int WORK_WRITES = 13;
constexpr int WORK_FLUSHES = 7;

START_TEST(a_power_cut_at_each_step)
{
	commit(INTENT_CELLS + 80, 100);
	sim_disk_cut_after(disk, (uint64_t)_i);
	work();
	ck_assert(sim_disk_is_off(disk));
	check_power_cuts();
}
END_TEST

START_TEST(each_write_and_flush_fails_once)
{
	commit(20, TWO_BLOCKS);
	if (_i < WORK_WRITES)
		sim_disk_fail(disk, SIM_WRITE, (uint64_t)_i + 1, -EIO, false);
	else
		sim_disk_fail(disk, SIM_FLUSH, (uint64_t)_i - WORK_WRITES + 1, -EIO, false);
	work();
	ck_assert_uint_eq(sim_disk_failures(disk), 1);
	ck_assert_uint_eq(acknowledged, starts[commits]);
	check_power_cuts();
	ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
	ck_assert_uint_eq(verified_length(e), acknowledged);
	check_power_cuts();
}
END_TEST

START_TEST(a_power_cut_at_each_step_of_recovery)
{
	commit(3, TWO_BLOCKS);
	kill_engine();
	for (uint64_t step = 0, cut = true; cut; step += SAMPLE_STEP) {
		struct disk *crashed = sim_disk_crash(disk, 1);
		sim_disk_cut_after(crashed, step);
		if (engine_open(crashed, nullptr, nullptr, &e) == 0)
			kill_engine();
		cut = sim_disk_is_off(crashed);
		struct disk *again = sim_disk_crash(crashed, step);
		ck_assert_uint_eq(recovered_length(again), acknowledged);
		disk_free(again);
		disk_free(crashed);
	}
}
END_TEST

/* Its flush has failed, so only the page cache has it. Recovery shows it, but cannot seal the part. */
START_TEST(a_recovered_record_is_rewritten)
{
	teardown();
	disk_seed = (uint64_t)_i; /* decides which sectors the flush forgets */
	setup();
	sim_disk_fail(disk, SIM_FLUSH, 1, -EIO, false);
	sim_disk_kill_after(disk, 2);
	ck_assert_int_lt(try_commit(TWO_BLOCKS), 0);
	kill_engine();
	sim_disk_revive(disk);
	sim_disk_fail(disk, SIM_CREATE, 1, -ENOSPC, true);
	e = start_engine(disk, false);
	acknowledged = verified_length(e);
	ck_assert_uint_eq(acknowledged, starts[commits]);
	check_power_cuts();
}
END_TEST

static void recover_without_sealing(void)
{
	kill_engine();
	sim_disk_fail(disk, SIM_CREATE, 1, -ENOSPC, true);
	e = start_engine(disk, false);
	background_stop(e);
	sim_disk_fail(disk, SIM_CREATE, 0, 0, false);
}

START_TEST(a_late_record_of_a_killed_process_harms_nothing)
{
	commit(INTENT_CELLS + 10, SMALL);
	recover_without_sealing();
	sim_disk_zero(disk, path, cell(commits), DISK_BLOCK_SIZE);
	ck_assert_int_eq(engine_seal(e, nullptr, nullptr), 0);
	ck_assert_uint_eq(verified_length(e), acknowledged);
}
END_TEST

/* The part is truncated before its readers learn that it is sealed. */
START_TEST(a_recovered_part_is_readable_at_each_step_of_sealing)
{
	commit(30, TWO_BLOCKS);
	recover_without_sealing();
	sim_disk_fail(disk, SIM_FLUSH, (uint64_t)_i, -EIO, false);
	ck_assert_int_eq(engine_seal(e, nullptr, nullptr), -EIO);
	ck_assert_uint_eq(verified_length(e), acknowledged);
}
END_TEST

/* ---- Damage ---------------------------------------------------------------------------------- */

START_TEST(only_the_last_record_can_be_torn)
{
	const uint32_t slot = FIRST_RECORD + (uint32_t)_i / 2;

	commit(3, TWO_BLOCKS);
	kill_engine();
	sim_disk_zero(disk, path, cell(slot) + (uint64_t)_i % 2 * DISK_BLOCK_SIZE,
		      DISK_SECTOR_SIZE);
	if (slot + 1 < commits)
		check_damaged_at(slot);
	else
		ck_assert_uint_eq(recovered_length(disk), starts[slot]);
}
END_TEST

START_TEST(a_lost_region_is_not_a_shorter_log)
{
	const uint64_t reach = 20 * intent_cell_size(&geometry);

	commit(9, SMALL);
	kill_engine();
	sim_disk_zero(disk, path, cell(commits - 1) - reach, 2 * reach);
	check_damaged_at(FIRST_RECORD);
}
END_TEST

START_TEST(a_record_proves_the_commit_that_announced_it)
{
	commit(1, SMALL);
	kill_engine();
	sim_disk_flip(disk, path, starts[FIRST_RECORD] - 1, 1);
	check_damaged_at(FIRST_RECORD - 1);
}
END_TEST

START_TEST(an_unreadable_last_record_is_damage)
{
	commit(2, TWO_BLOCKS);
	kill_engine();
	bad_sector_make(disk, path, cell(commits - 1) + (uint64_t)_i * DISK_BLOCK_SIZE,
			BAD_SECTOR_FOREVER);
	check_damaged_at(commits - 1);
	(void)bad_sector_end(disk);
}
END_TEST

START_TEST(other_unreadable_blocks_cost_nothing)
{
	commit(4, TWO_BLOCKS);
	segment_checkpoint_open(segment, true);
	commit(4, TWO_BLOCKS);
	kill_engine();
	const uint64_t offsets[] = {cell(FIRST_RECORD + 1), cell(commits + 1),
				    starts[FIRST_RECORD + 2], starts[commits - 2], starts[commits]};
	bad_sector_make(disk, path, offsets[_i] - offsets[_i] % DISK_BLOCK_SIZE,
			BAD_SECTOR_FOREVER);
	ck_assert_uint_eq(recovered_length(disk), acknowledged);
	ck_assert_uint_gt(bad_sector_end(disk), 0);
}
END_TEST

static void repair(const struct engine_fsck_options *options)
{
	struct engine_fsck_result result;
	struct reterr err = {};

	ck_assert_msg(engine_fsck(disk, options, &result, &err) == 0, "%s", err.text);
}

START_TEST(a_copy_restores_a_record)
{
	struct remote_model copy;
	struct remote_reader *const readers[] = {&copy.reader};

	commit(6, TWO_BLOCKS);
	remote_model_init(&copy);
	remote_model_copy(&copy, e, segment);
	kill_engine();
	sim_disk_flip(disk, path, cell(commits - 3) + (uint64_t)_i * DISK_BLOCK_SIZE, 1);
	repair(&(struct engine_fsck_options){
		.repair = true, .copies = readers, .copy_count = 1, .copies_verified = 1});
	ck_assert_uint_eq(recovered_length(disk), acknowledged);
	remote_model_done(&copy);
}
END_TEST

START_TEST(a_repair_gives_up_only_the_corrupt_record)
{
	uint8_t byte;
	size_t got;

	commit(6, TWO_BLOCKS);
	kill_engine();
	const uint32_t bad = commits - 3;
	sim_disk_flip(disk, path, cell(bad) + (uint64_t)_i * DISK_BLOCK_SIZE, 1);
	repair(&(struct engine_fsck_options){.repair = true, .allow_data_loss = true});
	e = start_engine(disk, false);
	segment = engine_segment_find(e, &uuid);
	for (uint32_t slot = 0; slot < commits; slot++) {
		const uint64_t at = starts[slot + 1] - 1;
		const int r = engine_read(e, segment, &byte, 1, at, 0, &got, nullptr);
		ck_assert(slot == bad ? r < 0 : r == 0 && got == 1 && byte == stream[at]);
	}
}
END_TEST

START_TEST(a_part_without_tables_ends_before_its_cells)
{
	struct disk_file *file;

	commit(6, TWO_BLOCKS);
	segment_checkpoint_open(segment, true);
	kill_engine();
	ck_assert_int_eq(disk_open(disk, path, DISK_WRITE, &file), 0);
	ck_assert_int_eq(disk_truncate(file, geometry.data_size), 0);
	disk_close(file);
	repair(&(struct engine_fsck_options){.repair = true, .allow_data_loss = true});
	ck_assert_uint_eq(recovered_length(disk), acknowledged);
}
END_TEST

static const struct disk_ops *sound_ops;

/* Only the old file has the size of an open part while its data is written. */
static int refuse_data(struct disk *on, struct disk_job *jobs, size_t count)
{
	uint64_t size;

	ck_assert_int_eq(disk_size(jobs->file, &size), 0);
	if (size == part_table_offset(&geometry, PART_TABLE_COPIES) && jobs->write_count > 0 &&
	    jobs->writes[0].offset < cell(0))
		return jobs->result = -EIO;
	return sound_ops->commit(on, jobs, count);
}

START_TEST(a_repair_copies_a_part_that_cannot_be_written)
{
	static struct disk_ops failing_ops;
	struct reterr err = {};

	commit(6, TWO_BLOCKS);
	kill_engine();
	sound_ops = disk->ops;
	failing_ops = *sound_ops;
	failing_ops.commit = refuse_data;
	disk->ops = &failing_ops;
	ck_assert_int_eq(engine_open(disk, nullptr, &err, &e), -EIO);
	ck_assert_ptr_nonnull(strstr(err.text, "fsck --repair"));
	repair(&(struct engine_fsck_options){.repair = true});
	disk->ops = sound_ops;
	sim_disk_zero(disk, path, cell(0), geometry.data_size - cell(0));
	ck_assert_uint_eq(recovered_length(disk), acknowledged);
}
END_TEST

/* Without an intent log, a user's data may lie where the cells would be. */
START_TEST(data_never_passes_for_a_record)
{
	constexpr int SIZE = 900 << 10;
	constexpr int COMMITS = 4;

	teardown();
	create();
	uint8_t *forged = stream + cell(COMMITS);
	const struct part_entry entry = {.offset = (uint64_t)COMMITS * SIZE,
					 .length = 1,
					 .epoch = 1,
					 .sequence = COMMITS + 1,
					 .hash = hash_of(forged + PART_ENTRY_SIZE, 1),
					 .intent = true};
	part_entry_store(forged, &entry, part_tag(&uuid, 0));
	while (commits < COMMITS)
		ck_assert_int_eq(commit_stream(SIZE), 0);
	kill_engine();
	ck_assert_uint_eq(recovered_length(disk), acknowledged);
}
END_TEST

/* ---- Boundaries ------------------------------------------------------------------------------ */

/* A rule may be wrong by a byte, a frame's header or an entry, to either side. */
static const int distances[] = {-PART_ENTRY_SIZE - 1,
				-PART_ENTRY_SIZE,
				-PART_ENTRY_SIZE + 1,
				-ENGINE_FRAME_HEADER_SIZE,
				-1,
				0,
				1,
				ENGINE_FRAME_HEADER_SIZE,
				PART_ENTRY_SIZE - 1,
				PART_ENTRY_SIZE,
				PART_ENTRY_SIZE + 1};

enum part_kind { SMALL_CELLS, LARGE_CELLS, NO_CELLS, PART_KINDS };

static void begin_part(enum part_kind kind)
{
	block_size = kind == LARGE_CELLS ? 4 * BLOCK : BLOCK;
	if (kind == NO_CELLS) {
		create();
		background_stop(e);
		commit(1, SMALL);
	} else {
		setup();
	}
	block_size = BLOCK;
	ck_assert((intent_cell_size(&geometry) == INTENT_CELL_SIZE_MAX) == (kind == LARGE_CELLS));
}

/* The next two records take the adjacent cell, and so overwrite whatever has overflowed into it. */
static void check_after_more_commits(void)
{
	commit(2, SMALL);
	struct disk *crashed = sim_disk_crash(disk, commits);
	ck_assert_uint_eq(recovered_length(crashed), acknowledged);
	disk_free(crashed);
	ck_assert_uint_eq(verified_length(e), acknowledged);
}

static const size_t sizes[] = {DISK_BLOCK_SIZE, 0 /* a cell */, PART_PAGE_SIZE,
			       OPEN_PART_SMALL_COMMIT, POOL_CHUNK_SIZE};

START_TEST(a_commit_of_each_critical_size_survives)
{
	begin_part((enum part_kind)(_i % PART_KINDS));
	const size_t size = sizes[_i / PART_KINDS] ? sizes[_i / PART_KINDS]
						   : (size_t)intent_cell_size(&geometry);

	if (size == POOL_CHUNK_SIZE)
		start_threads(); /* these commits may fill the part */
	for (size_t i = 0; i < ARRAY_SIZE(distances); i++) {
		commit(1, (size_t)((ptrdiff_t)size + distances[i]));
		check_after_more_commits();
	}
	teardown();
}
END_TEST

enum boundary { AT_DISK_BLOCK, AT_BLOCK, AT_CHUNK, AT_PART_END, BOUNDARIES };

/* The last commit before the boundary is a record if the part has cells. The one after it may begin the next part. */
START_TEST(a_commit_that_ends_at_each_boundary_survives)
{
	const enum part_kind kind = _i % 2 ? SMALL_CELLS : NO_CELLS;

	for (size_t i = 0; i < ARRAY_SIZE(distances); i += THOROUGH ? 1 : 5) {
		begin_part(kind);
		const uint64_t boundaries[] = {[AT_DISK_BLOCK] = 4 * (uint64_t)DISK_BLOCK_SIZE,
					       [AT_BLOCK] = BLOCK,
					       [AT_CHUNK] = POOL_CHUNK_SIZE,
					       [AT_PART_END] = kind == NO_CELLS
								       ? geometry.data_size
								       : intent_start(&geometry)};
		const uint64_t end = (uint64_t)((int64_t)boundaries[_i / 2] + distances[i]);

		start_threads();
		while (end - acknowledged > 2 * (uint64_t)POOL_CHUNK_SIZE)
			commit(1, POOL_CHUNK_SIZE);
		commit(1, (size_t)(end - SMALL - acknowledged));
		commit(1, SMALL);
		check_power_cuts();
		check_after_more_commits();
		teardown();
	}
}
END_TEST

static bool is_near_multiple(uint32_t number, uint32_t unit)
{
	return (number + 1) % unit <= 2;
}

/* The blocks of the commit table, the rounds of the cells, and the end of the table. */
START_TEST(each_critical_number_of_commits_survives)
{
	begin_part(_i ? SMALL_CELLS : NO_CELLS);
	while (commits <= geometry.entries_max + 1) {
		if (commits == geometry.entries_max - 2)
			start_threads(); /* they seal the part */
		commit(1, SMALL / 7);
		if (is_near_multiple(commits, THOROUGH ? PART_ENTRIES_PER_BLOCK : INTENT_CELLS))
			check_power_cuts();
	}
	teardown();
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("engine: intent log");
	TCase *use = tcase_create("use"), *crashes = tcase_create("crashes"),
	      *damage = tcase_create("damage");
	TCase *const all[] = {use, crashes, damage};

	for (size_t i = 0; i < ARRAY_SIZE(all); i++) {
		tcase_add_checked_fixture(all[i], setup, teardown);
		tcase_set_timeout(all[i], 120);
		suite_add_tcase(suite, all[i]);
	}
	tcase_add_test(use, a_small_commit_is_one_write);
	tcase_add_test(use, a_cell_is_reused_only_after_its_checkpoint);
	tcase_add_test(use, data_never_reaches_the_cells);
	tcase_add_test(use, an_idle_part_keeps_its_records_without_the_pool);
	tcase_add_test(use, a_log_at_rest_needs_no_record);
	tcase_add_test(use, a_failed_stop_keeps_the_records);
	tcase_add_test(use, only_records_pass_a_checkpoint);
	tcase_add_loop_test(crashes, a_power_cut_at_each_step, 0, WORK_OPERATIONS);
	tcase_add_loop_test(crashes, each_write_and_flush_fails_once, 0,
			    WORK_WRITES + WORK_FLUSHES);
	tcase_add_test(crashes, a_power_cut_at_each_step_of_recovery);
	tcase_add_loop_test(crashes, a_recovered_record_is_rewritten, 0, 8);
	tcase_add_test(crashes, a_late_record_of_a_killed_process_harms_nothing);
	tcase_add_loop_test(crashes, a_recovered_part_is_readable_at_each_step_of_sealing, 1, 5);
	tcase_add_loop_test(damage, only_the_last_record_can_be_torn, 0, 6);
	tcase_add_test(damage, a_lost_region_is_not_a_shorter_log);
	tcase_add_test(damage, a_record_proves_the_commit_that_announced_it);
	tcase_add_loop_test(damage, an_unreadable_last_record_is_damage, 0, 2);
	tcase_add_loop_test(damage, other_unreadable_blocks_cost_nothing, 0, 5);
	tcase_add_loop_test(damage, a_copy_restores_a_record, 0, 2);
	tcase_add_loop_test(damage, a_repair_gives_up_only_the_corrupt_record, 0, 2);
	tcase_add_test(damage, a_part_without_tables_ends_before_its_cells);
	tcase_add_test(damage, a_repair_copies_a_part_that_cannot_be_written);
	tcase_add_test(damage, data_never_passes_for_a_record);
	TCase *boundaries = tcase_create("boundaries");
	tcase_set_timeout(boundaries, 120);
	suite_add_tcase(suite, boundaries);
	tcase_add_loop_test(boundaries, a_commit_of_each_critical_size_survives, 0,
			    PART_KINDS * ARRAY_SIZE(sizes));
	tcase_add_loop_test(boundaries, a_commit_that_ends_at_each_boundary_survives, 0,
			    2 * BOUNDARIES);
	tcase_add_loop_test(boundaries, each_critical_number_of_commits_survives, 0, 2);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
