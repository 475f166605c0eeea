/*
 * The rules of durability, one test each and nothing around it: what was acknowledged is there after a power cut at any
 * point behind it, whatever of the unflushed sectors and names survives. tests/mutations breaks each rule
 * and expects the test of that rule to fail.
 */
#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "engine/core.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "engine/meta/journal.h"
#include "engine/meta/journal_format.h"
#include "engine/meta/superblock.h"
#include "engine/part/format.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/fake_clock.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/thorough.h"

constexpr int BLOCK = 64 << 10;
constexpr int SIZE = 4096;
constexpr int CRASHES = THOROUGH ? 10 : 1;
constexpr int TIMEOUT_S = 30;

static struct disk *disk;
static struct engine *e;
static struct uuid uuid;
static struct fake_clock fake;
static uint64_t disk_seed = 1; /* says what a failed flush has forgotten */

/* ---- What all share ------------------------------------------------------------------------- */

static struct engine *open_at(struct disk *where)
{
	struct engine_options options = {.flush_interval_ms = 60 * 1000, .clock = &fake.clock};
	return open_engine(where, &options);
}

static void setup(void)
{
	struct engine_format_options format = {.block_size = BLOCK};

	fake_clock_init(&fake);
	disk = sim_disk_new(disk_seed);
	ck_assert_int_eq(engine_format(disk, &format, nullptr), 0);
	e = open_at(disk);
	ck_assert_int_eq(uuid_random(&uuid), 0);
}

static void teardown(void)
{
	engine_abandon(e);
	e = nullptr;
	disk_free(disk);
}

/* Like kill -9: data in the kernel's page cache survives. */
static void kill_and_open(void)
{
	engine_abandon(e);
	e = open_at(disk);
}

static struct engine_segment *create(void)
{
	struct engine_segment *segment;
	ck_assert_int_eq(engine_segment_create(e, &uuid, &segment), 0);
	return segment;
}

static void append(struct engine_segment *segment, char byte)
{
	char bytes[SIZE];
	struct iovec iov = {.iov_base = bytes, .iov_len = sizeof(bytes)};

	memset(bytes, byte, sizeof(bytes));
	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
}

static int commit(struct engine_segment *segment)
{
	struct engine_position all = {.segment = segment, .length = UINT64_MAX};
	return engine_commit(e, &all, 1, nullptr);
}

/* An atom of our own and a root that points at it. */
static int publish(struct engine_root *ret)
{
	char text[] = "atom";
	struct iovec iov = {.iov_base = text, .iov_len = 4};
	struct engine_pointer pointer;
	struct reterr err = {};

	int r = engine_append(e, ENGINE_CLASS_LOG, ENGINE_FORMAT_RAW, &iov, 1, &pointer);
	return r < 0 ? r
		     : engine_root_publish(e, ENGINE_ROOT_EXPECT_ANY, &pointer, nullptr, 0, ret,
					   &err);
}

static void check_sound(struct engine *opened)
{
	struct engine_stats stats;
	engine_stats(opened, &stats);
	ck_assert_msg(!stats.damaged && !stats.read_only, "%s", stats.read_only_reason);
}

/* At least the first COUNT pieces of the segment are there; whatever is, is what was appended: 'a', 'b', ... */
static void check_pieces(struct engine *opened, unsigned count)
{
	char bytes[SIZE];
	struct engine_segment_info info;
	struct engine_segment *segment = engine_segment_find(opened, &uuid);
	size_t got;

	if (!segment) {
		ck_assert_uint_eq(count, 0);
		return;
	}
	engine_segment_info(opened, segment, &info);
	ck_assert_uint_ge(info.durable, (uint64_t)count * SIZE);
	for (uint64_t at = 0; at < info.length; at += SIZE) {
		ck_assert_int_eq(engine_read(opened, segment, bytes, SIZE, at, 0, &got, nullptr),
				 0);
		ck_assert_uint_eq(got, SIZE);
		for (size_t i = 0; i < SIZE; i++)
			ck_assert_int_eq(bytes[i], (char)('a' + at / SIZE));
	}
}

static void check_root(struct engine *opened, uint64_t seq_min)
{
	struct engine_root root = {.seq = 0};
	struct engine_segment_info info;
	int r = engine_root_current(opened, &root);

	ck_assert(r == 0 || (r == -ENOENT && seq_min == 0));
	ck_assert_uint_ge(root.seq, seq_min);
	if (r < 0)
		return;
	struct engine_segment *segment = engine_segment_find(opened, &root.pointer.segment);
	ck_assert_ptr_nonnull(segment);
	engine_segment_info(opened, segment, &info);
	ck_assert_uint_ge(info.durable, root.pointer.offset + ENGINE_FRAME_HEADER_SIZE + 4);
}

/* The power fails now: PIECES of the segment and root SEQ_MIN were acknowledged. */
static void check_crashes_of(uint64_t seeds, unsigned pieces, uint64_t seq_min)
{
	for (uint64_t seed = 1; seed <= seeds; seed++) {
		struct disk *after = sim_disk_crash(disk, seed);
		struct engine *opened = open_at(after);
		check_sound(opened);
		check_pieces(opened, pieces);
		check_root(opened, seq_min);
		engine_abandon(opened);
		disk_free(after);
	}
}

static bool is_there(struct disk *where, enum part_file file)
{
	char path[DISK_PATH_MAX];
	struct disk_file *opened;

	part_path(file, &uuid, 0, path);
	int r = disk_open(where, path, DISK_READ, &opened);
	if (r == 0)
		disk_close(opened);
	return r == 0;
}

static void check_crashes(unsigned pieces, uint64_t seq_min)
{
	check_crashes_of(CRASHES, pieces, seq_min);
}

/* ---- Commits -------------------------------------------------------------------------------- */

START_TEST(a_commit_survives)
{
	struct engine_segment *segment = create();

	append(segment, 'a');
	ck_assert_int_eq(commit(segment), 0);
	check_crashes(1, 0);
	append(segment, 'b');
	ck_assert_int_eq(commit(segment), 0);
	check_crashes(2, 0);
}
END_TEST

START_TEST(a_torn_commit_is_discarded)
{
	for (uint64_t cut = 0; cut < 8; cut++) {
		if (cut) {
			teardown();
			setup();
		}
		struct engine_segment *segment = create();
		append(segment, 'a');
		ck_assert_int_eq(commit(segment), 0);
		append(segment, 'b');
		sim_disk_cut_after(disk, cut);
		bool done = commit(segment) == 0;
		check_crashes(done ? 2 : 1, 0);
		if (done)
			break;
	}
}
END_TEST

/* The table at COPY of the segment's first part. */
static uint64_t table_at(unsigned copy)
{
	struct part_geometry geometry = part_geometry_of(BLOCK);
	return part_table_offset(&geometry, copy);
}

START_TEST(either_copy_of_the_table_will_do)
{
	struct engine_segment *segment = create();
	char path[DISK_PATH_MAX];

	append(segment, 'a');
	ck_assert_int_eq(commit(segment), 0);
	append(segment, 'b');
	ck_assert_int_eq(commit(segment), 0);
	engine_abandon(e);
	e = nullptr;
	part_path(PART_DATA, &uuid, 0, path);
	sim_disk_zero(disk, path, table_at((unsigned)_i), DISK_BLOCK_SIZE);
	e = open_at(disk);
	check_sound(e);
	check_pieces(e, 2);
}
END_TEST

/* An entry behind the last one, of EPOCH, for bytes that are there. */
static void forge_entry(uint32_t epoch)
{
	struct part_geometry geometry = part_geometry_of(BLOCK);
	struct disk_file *file;
	char path[DISK_PATH_MAX], bytes[SIZE];
	uint8_t forged[PART_ENTRY_SIZE];

	memset(bytes, 'b', sizeof(bytes));
	struct part_entry entry = {.offset = SIZE,
				   .length = SIZE,
				   .epoch = epoch,
				   .sequence = 2,
				   .hash = hash_of(bytes, sizeof(bytes))};
	part_entry_store(forged, &entry, part_tag(&uuid, 0));
	part_path(PART_DATA, &uuid, 0, path);
	ck_assert_int_eq(disk_open(disk, path, DISK_WRITE, &file), 0);
	ck_assert_int_eq(disk_write_flush(file, bytes, sizeof(bytes), SIZE), 0);
	for (unsigned copy = 0; copy < PART_TABLE_COPIES; copy++)
		ck_assert_int_eq(
			disk_write_flush(file, forged, sizeof(forged),
					 part_table_offset(&geometry, copy) + PART_ENTRY_SIZE),
			0);
	disk_close(file);
}

/* A late write of a replaced owner, made after its successor's, is ignored. */
START_TEST(an_older_epoch_is_ignored)
{
	struct engine_segment *segment = create();
	struct engine_segment_info info;

	append(segment, 'a');
	ck_assert_int_eq(commit(segment), 0);
	engine_segment_info(e, segment, &info);
	uint32_t epoch = info.epoch;
	engine_abandon(e);
	e = nullptr;
	forge_entry(_i == 0 ? epoch : epoch - 1);
	e = open_at(disk);
	engine_segment_info(e, engine_segment_find(e, &uuid), &info);
	ck_assert_uint_eq(info.length, _i == 0 ? 2 * SIZE : SIZE);
}
END_TEST

START_TEST(each_run_has_its_epoch)
{
	struct engine_segment_info info;
	uint32_t epoch = 0;

	(void)create();
	for (unsigned run = 0; run < 3; run++) {
		struct engine_segment *segment = engine_segment_find(e, &uuid);
		append(segment, (char)('a' + run));
		ck_assert_int_eq(commit(segment), 0);
		engine_segment_info(e, segment, &info);
		ck_assert_uint_gt(info.epoch, epoch);
		epoch = info.epoch;
		kill_and_open();
	}
}
END_TEST

/*
 * After a failed commit the pages may look clean without being on disk, so the data is rewritten to
 * a new part.
 */
START_TEST(a_failed_commit_is_retried_elsewhere)
{
	struct engine_segment *segment = create();
	char path[DISK_PATH_MAX];
	struct disk_file *file;

	append(segment, 'a');
	ck_assert_int_eq(commit(segment), 0);
	append(segment, 'b');
	sim_disk_fail_own(disk, SIM_FLUSH, 1, -EIO);
	ck_assert_int_eq(commit(segment), 0);
	part_path(PART_DATA, &uuid, SIZE, path);
	ck_assert_int_eq(disk_open(disk, path, DISK_READ, &file), 0);
	disk_close(file);
	check_crashes(2, 0);
}
END_TEST

/* ---- Sealing -------------------------------------------------------------------------------- */

START_TEST(a_part_survives_each_step_of_sealing)
{
	bool done = false;

	for (uint64_t cut = 0; !done; cut++) {
		if (cut) {
			teardown();
			setup();
		}
		ck_assert_uint_lt(cut, 100);
		struct engine_segment *segment = create();
		append(segment, 'a');
		ck_assert_int_eq(commit(segment), 0);
		sim_disk_cut_after(disk, cut);
		done = engine_seal(e, segment, nullptr) == 0;
		check_crashes_of(done ? 10 * CRASHES : CRASHES, 1, 0);
	}
}
END_TEST

/* `cat` gives the segment, also after the cut at the end of a seal failed or was killed. */
START_TEST(a_sealed_part_is_cut_by_the_next_start)
{
	struct engine_segment *segment = create();
	char path[DISK_PATH_MAX];
	struct disk_file *file;
	uint64_t size;

	append(segment, 'a');
	ck_assert_int_eq(commit(segment), 0);
	sim_disk_fail(disk, SIM_TRUNCATE, 1, -EIO, true);
	ck_assert_int_lt(engine_seal(e, segment, nullptr), 0);
	engine_abandon(e);
	e = nullptr;
	sim_disk_fail(disk, SIM_TRUNCATE, 0, 0, false);
	e = open_at(disk);
	part_path(PART_DATA, &uuid, 0, path);
	ck_assert_int_eq(disk_open(disk, path, DISK_READ, &file), 0);
	ck_assert_int_eq(disk_size(file, &size), 0);
	disk_close(file);
	ck_assert_uint_eq(size, SIZE);
}
END_TEST

/*
 * A file that starts inside a part is left over from a failed attempt to replace a failed part. It
 * was removed without a directory sync, and the next start seals what it finds.
 */
START_TEST(a_removed_part_stays_removed)
{
	char dir[DISK_PATH_MAX], path[DISK_PATH_MAX];
	struct disk_file *file;

	struct engine_segment *segment = create();
	append(segment, 'a');
	ck_assert_int_eq(commit(segment), 0);
	part_dir(PART_DATA, &segment->uuid, dir);
	part_path(PART_DATA, &segment->uuid, 7, path);
	engine_abandon(e);
	e = nullptr;
	ck_assert_int_eq(disk_open(disk, path, DISK_CREATE | DISK_WRITE, &file), 0);
	disk_close(file);
	ck_assert_int_eq(disk_sync_dir(disk, dir), 0);
	ck_assert_int_eq(disk_unlink(disk, path), 0);
	e = open_at(disk);
	for (uint64_t seed = 1; seed <= 30; seed++) {
		struct disk *after = sim_disk_crash(disk, seed);
		ck_assert_int_eq(disk_open(after, path, DISK_READ, &file), -ENOENT);
		disk_free(after);
	}
}
END_TEST

/* The table was renamed without a directory sync, and the next start relies on it. */
START_TEST(a_recovered_table_is_made_durable)
{
	bool done = false;

	for (uint64_t nth = 1; !done; nth++) {
		if (nth > 1) {
			teardown();
			setup();
		}
		struct engine_segment *segment = create();
		append(segment, 'a');
		ck_assert_int_eq(commit(segment), 0);
		/* From then on, since the background may seal, too. */
		sim_disk_fail(disk, SIM_SYNC_DIR, nth, -EIO, true);
		done = engine_seal(e, segment, nullptr) == 0;
		engine_abandon(e);
		e = nullptr;
		sim_disk_fail(disk, SIM_SYNC_DIR, 0, 0, false);
		e = open_at(disk);
		check_pieces(e, 1);
		check_crashes(1, 0);
	}
}
END_TEST

/* Renamed, and nothing synced since: whatever names survive, a table has its index. */
START_TEST(a_table_never_comes_without_its_index)
{
	bool done = false, renamed = false;

	for (uint64_t nth = 1; !done && !renamed; nth++) {
		if (nth > 1) {
			teardown();
			setup();
		}
		struct engine_segment *segment = create();
		append(segment, 'a');
		ck_assert_int_eq(commit(segment), 0);
		uint64_t renames = sim_disk_calls(disk, SIM_RENAME);
		/* From then on, since the background may seal, too. */
		sim_disk_fail(disk, SIM_SYNC_DIR, nth, -EIO, true);
		done = engine_seal(e, segment, nullptr) == 0;
		renamed = sim_disk_calls(disk, SIM_RENAME) > renames;
	}
	ck_assert(renamed && !done);
	for (uint64_t seed = 1; seed <= 100; seed++) {
		struct disk *after = sim_disk_crash(disk, seed);
		ck_assert(!is_there(after, PART_TABLE) || is_there(after, PART_INDEX));
		disk_free(after);
	}
}
END_TEST

/* ---- What a start finds --------------------------------------------------------------------- */

/* The flush failed, the process died, and the next one reads what may not be on the medium. */
static void find_a_tail(void)
{
	struct engine_segment_info info;
	struct engine_segment *segment = create();

	append(segment, 'a');
	ck_assert_int_eq(commit(segment), 0);
	append(segment, 'b');
	sim_disk_fail(disk, SIM_FLUSH, 1, -EIO, true);
	ck_assert_int_lt(commit(segment), 0);
	engine_abandon(e);
	e = nullptr;
	sim_disk_fail(disk, SIM_FLUSH, 0, 0, false);
	e = open_at(disk);
	engine_segment_info(e, engine_segment_find(e, &uuid), &info);
	check_crashes((unsigned)(info.durable / SIZE), 0);
}

START_TEST(recovered_data_is_rewritten)
{
	for (disk_seed = 1; disk_seed <= 8; disk_seed += SAMPLE_STEP) {
		teardown();
		setup();
		find_a_tail();
	}
}
END_TEST

static void find_a_root(void)
{
	struct engine_root root;

	ck_assert_int_eq(publish(&root), 0);
	sim_disk_fail(disk, SIM_FLUSH, 1, -EIO, true);
	ck_assert_int_lt(publish(&root), 0);
	engine_abandon(e);
	e = nullptr;
	sim_disk_fail(disk, SIM_FLUSH, 0, 0, false);
	e = open_at(disk);
	ck_assert_int_eq(engine_root_current(e, &root), 0);
	check_crashes(0, root.seq);
}

START_TEST(a_recovered_root_is_rewritten)
{
	for (disk_seed = 1; disk_seed <= 16; disk_seed += SAMPLE_STEP) {
		teardown();
		setup();
		find_a_root();
	}
}
END_TEST

/* ---- Roots ---------------------------------------------------------------------------------- */

START_TEST(a_root_survives_with_all_before_it)
{
	struct engine_segment *segment = create();
	struct engine_root root;

	append(segment, 'a');
	ck_assert_int_eq(publish(&root), 0);
	check_crashes(1, 1);
	append(segment, 'b');
	ck_assert_int_eq(publish(&root), 0);
	check_crashes(2, 2);
}
END_TEST

/* The record may be there before its bytes: then it is none. */
START_TEST(a_torn_publication_is_discarded)
{
	bool done = false;

	for (uint64_t cut = 0; !done; cut++) {
		struct engine_root root;

		if (cut) {
			teardown();
			setup();
		}
		ck_assert_uint_lt(cut, 100);
		struct engine_segment *segment = create();
		append(segment, 'a');
		ck_assert_int_eq(publish(&root), 0);
		append(segment, 'b');
		sim_disk_cut_after(disk, cut);
		done = publish(&root) == 0;
		check_crashes(1, done ? 2 : 1);
	}
}
END_TEST

START_TEST(a_root_whose_commit_failed_is_not_published)
{
	struct engine_segment *segment = create();
	struct engine_root root;

	append(segment, 'a');
	ck_assert_int_eq(publish(&root), 0);
	append(segment, 'b');
	sim_disk_fail_own(disk, SIM_FLUSH, (uint64_t)_i + 1, -EIO);
	const uint64_t seq = publish(&root) == 0 ? 2 : 1;
	ck_assert_int_eq(engine_root_current(e, &root), 0);
	ck_assert_uint_eq(root.seq, seq);
	/* The next one is as good as any, also in a file of its own. */
	ck_assert_int_eq(publish(&root), 0);
	check_crashes(2, root.seq);
	for (uint64_t seed = 1; seed <= CRASHES; seed++) {
		struct engine_root found;
		struct disk *after = sim_disk_crash(disk, seed);
		struct engine *opened = open_at(after);
		ck_assert_int_eq(engine_root_current(opened, &found), 0);
		ck_assert(uuid_equal(&found.pointer.segment, &root.pointer.segment));
		ck_assert_uint_eq(found.pointer.offset, root.pointer.offset);
		engine_abandon(opened);
		disk_free(after);
	}
}
END_TEST

/*
 * The root's record was written, but becomes valid only once its data has been rewritten to a new
 * part.
 */
START_TEST(a_root_waits_until_a_failed_part_is_replaced)
{
	struct engine_segment *segment = create();
	struct engine_root root;

	append(segment, 'a');
	ck_assert_int_eq(publish(&root), 0);
	append(segment, 'b');
	sim_disk_fail_own(disk, SIM_WRITE, 1, -EIO);
	ck_assert_int_eq(publish(&root), 0);
	check_crashes(2, 2);
}
END_TEST

/*
 * The publisher relies on the error, and may remove what only this root needs. _i == 1: the store
 * is closed first.
 */
START_TEST(a_root_that_failed_is_not_found_later)
{
	for (disk_seed = 1; disk_seed <= 16; disk_seed += SAMPLE_STEP) {
		struct engine_root root;

		teardown();
		setup();
		ck_assert_int_eq(publish(&root), 0);
		struct engine_pointer pointer = root.pointer;
		sim_disk_fail_own(disk, SIM_FLUSH, 1, -EIO);
		if (_i) /* until then, the log cannot continue in a new file either */
			sim_disk_fail_own(disk, SIM_RENAME, 1, -EIO);
		ck_assert_int_lt(engine_root_publish(e, 1, &pointer, nullptr, 0, &root, nullptr),
				 0);
		if (_i) {
			ck_assert_int_eq(engine_close(e, nullptr), 0);
			e = open_at(disk);
		}
		struct disk *after = sim_disk_crash(disk, disk_seed);
		struct engine *opened = open_at(after);
		check_sound(opened);
		ck_assert_int_eq(engine_root_current(opened, &root), 0);
		ck_assert_uint_eq(root.seq, 1);
		engine_abandon(opened);
		disk_free(after);
	}
}
END_TEST

START_TEST(a_root_replaces_the_one_that_its_publisher_saw)
{
	struct engine_root root;

	ck_assert_int_eq(publish(&root), 0);
	struct engine_pointer pointer = root.pointer;
	ck_assert_int_eq(engine_root_publish(e, 0, &pointer, nullptr, 0, &root, nullptr), -ESTALE);
	ck_assert_int_eq(engine_root_publish(e, 1, &pointer, nullptr, 0, &root, nullptr), 0);
}
END_TEST

START_TEST(a_root_without_its_bytes_is_held)
{
	struct engine_root root;

	ck_assert_int_eq(publish(&root), 0);
	struct engine_pointer pointer = {.segment = root.pointer.segment,
					 .offset = root.pointer.offset + 1000};
	ck_assert_int_eq(engine_root_publish(e, ENGINE_ROOT_EXPECT_ANY, &pointer, nullptr, 0, &root,
					     nullptr),
			 1);
	ck_assert_int_eq(engine_root_current(e, &root), 0);
	ck_assert_uint_eq(root.seq, 1);
}
END_TEST

START_TEST(history_goes_forward)
{
	struct engine_root first, second;

	ck_assert_int_eq(publish(&first), 0);
	fake_clock_set_wall_ns(&fake, first.time_ns - 1000000000);
	ck_assert_int_eq(publish(&second), 0);
	ck_assert_uint_ge(second.time_ns, first.time_ns);
}
END_TEST

START_TEST(a_root_and_a_seal_fit_on_a_full_disk)
{
	struct engine_segment *segment = create();
	struct engine_root root;

	append(segment, 'a');
	ck_assert_int_eq(publish(&root), 0);
	struct disk_space space;
	ck_assert_int_eq(disk->ops->space(disk, &space), 0);
	sim_disk_set_space(disk, space.total - space.available);
	/* More roots than the root log has space for. */
	for (unsigned i = 0; i < 1100; i++) {
		struct reterr err = {};
		struct engine_pointer pointer = root.pointer;
		int r = engine_root_publish(e, ENGINE_ROOT_EXPECT_ANY, &pointer, nullptr, 0, &root,
					    &err);
		ck_assert_msg(r == 0, "root %u: %s", i, err.text);
	}
	struct reterr err = {};
	int r = engine_seal(e, segment, &err);
	ck_assert_msg(r == 0, "seal: %s", err.text);
}
END_TEST

/* ---- Damage --------------------------------------------------------------------------------- */

static uint64_t size_of(enum part_file file)
{
	char path[DISK_PATH_MAX];
	struct disk_file *opened;
	uint64_t size = 0;

	part_path(file, &uuid, 0, path);
	if (disk_open(disk, path, DISK_READ, &opened) < 0)
		return 0;
	ck_assert_int_eq(disk_size(opened, &size), 0);
	disk_close(opened);
	return size;
}

/*
 * Flips a byte of the part, a byte that only the table's own checksum covers, or a byte of the
 * index.
 */
START_TEST(damage_of_a_sealed_part_is_found)
{
	static const struct {
		enum part_file file;
		uint64_t at;
	} flips[] = {{PART_DATA, 100}, {PART_TABLE, 112}, {PART_INDEX, 10}};
	struct engine_segment *segment = create();
	char path[DISK_PATH_MAX], bytes[SIZE];
	size_t got;

	append(segment, 'a');
	ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
	engine_abandon(e);
	e = nullptr;
	part_path(flips[_i].file, &uuid, 0, path);
	sim_disk_flip(disk, path, flips[_i].at, 1);
	e = open_at(disk);
	segment = engine_segment_find(e, &uuid);
	ck_assert_int_eq(engine_read(e, segment, bytes, SIZE, 0, 0, &got, nullptr), -EBADMSG);
}
END_TEST

/* Checksums computed over corrupt bytes would make them look valid. */
START_TEST(damage_is_not_sealed)
{
	struct engine_segment *segment = create();
	char path[DISK_PATH_MAX];

	append(segment, 'a');
	ck_assert_int_eq(commit(segment), 0);
	part_path(PART_DATA, &uuid, 0, path);
	sim_disk_flip(disk, path, 100, 1);
	uint64_t size = size_of(PART_DATA);
	ck_assert_int_eq(engine_seal(e, segment, nullptr), -EBADMSG);
	ck_assert_uint_eq(size_of(PART_DATA), size);
	ck_assert_uint_eq(size_of(PART_TABLE), 0);
}
END_TEST

/* ---- What goes ------------------------------------------------------------------------------ */

START_TEST(a_removal_is_recorded_first)
{
	bool done = false;

	for (uint64_t cut = 0; !done; cut++) {
		if (cut) {
			teardown();
			setup();
		}
		ck_assert_uint_lt(cut, 100);
		struct engine_segment *segment = create();
		append(segment, 'a');
		ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
		sim_disk_cut_after(disk, cut);
		(void)engine_segment_remove(e, segment);
		done = !sim_disk_is_off(disk);
		for (uint64_t seed = 1; seed <= CRASHES; seed++) {
			struct disk *after = sim_disk_crash(disk, seed);
			struct engine *opened = open_at(after);
			check_sound(opened);
			if (engine_segment_find(opened, &uuid))
				check_pieces(opened, 1);
			engine_abandon(opened);
			disk_free(after);
		}
	}
}
END_TEST

/*
 * A failed removal must not take effect after more bytes were acknowledged. _i == 1: the disk fails
 * once more.
 */
START_TEST(a_failed_removal_has_no_later_effect)
{
	struct engine_segment *segment = create();
	char bytes[SIZE];
	struct iovec iov = {.iov_base = bytes, .iov_len = sizeof(bytes)};

	append(segment, 'a');
	ck_assert_int_eq(commit(segment), 0);
	sim_disk_fail_own(disk, SIM_FLUSH, 1, -EIO);
	if (_i)
		sim_disk_fail_own(disk, SIM_CREATE, 1, -EIO);
	int removed = engine_segment_remove(e, segment);
	ck_assert_int_eq(removed, _i ? -EIO : 0);
	memset(bytes, 'b', sizeof(bytes));
	bool grown = engine_segment_append(e, segment, &iov, 1, nullptr) == 0 &&
		     commit(segment) == 0;
	check_crashes(grown ? 2 : 0, 0);
}
END_TEST

/* The disk is full, and no record fits into the catalogue any more. */
static void fill_catalogue(void)
{
	const struct catalogue_record filler = {
		.uuid = {{1}}, .number = 1000, .node = 1, .epoch = 1, .state = CATALOGUE_REMOVED};
	struct disk_space space;

	ck_assert_int_eq(disk->ops->space(disk, &space), 0);
	sim_disk_set_space(disk, space.total - space.available);
	int r = 0;
	while (r == 0)
		r = catalogue_put(e->catalogue, &filler, nullptr);
	ck_assert_int_eq(r, -ENOSPC);
}

/* Stores in ARG the disk that a power cut leaves after one MiB of the import. */
static int read_until_cut(void *arg, void *data, size_t size, uint64_t offset)
{
	struct disk **after = arg;

	memset(data, 'a', size);
	if (offset == 0)
		return 0;
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	fill_catalogue();
	*after = sim_disk_crash(disk, 1);
	return -ECANCELED;
}

START_TEST(a_partial_import_is_never_a_segment)
{
	struct disk *after = nullptr;
	struct disk_space space;
	struct engine_segment_info info;

	ck_assert_int_eq(engine_import_from(e, &uuid, 2 << 20, read_until_cut, &after, nullptr),
			 -ECANCELED);
	ck_assert_int_eq(after->ops->space(after, &space), 0);
	sim_disk_set_space(after, space.total - space.available);
	struct engine *opened = open_at(after);
	struct engine_segment *segment = engine_segment_find(opened, &uuid);
	ck_assert_ptr_nonnull(segment); /* it could not be removed */
	sim_disk_set_space(after, UINT64_MAX);
	ck_assert_int_eq(engine_seal(opened, segment, nullptr), 0);
	engine_segment_info(opened, segment, &info);
	ck_assert_int_ne(info.state, ENGINE_SEGMENT_SEALED);
	ck_assert_int_eq(engine_close(opened, nullptr), 0);
	opened = open_at(after);
	ck_assert_ptr_null(engine_segment_find(opened, &uuid));
	engine_abandon(opened);
	disk_free(after);
}
END_TEST

/*
 * A missing part has its eviction marker, and the superblock locks out versions that do not know
 * eviction.
 */
static void check_evicted(void)
{
	for (uint64_t seed = 1; seed <= CRASHES; seed++) {
		struct disk *after = sim_disk_crash(disk, seed);
		struct superblock superblock;

		ck_assert_int_eq(superblock_read(after, &superblock, nullptr), 0);
		ck_assert_uint_eq(superblock.bad_copies, 0);
		if (!is_there(after, PART_DATA)) {
			ck_assert(is_there(after, PART_MARKER));
			ck_assert(superblock.flags & SUPERBLOCK_REMOTE);
		}
		disk_free(after);
	}
}

START_TEST(an_eviction_is_recorded_first)
{
	static char bytes[2 << 20];
	bool done = false;

	for (uint64_t cut = 0; !done; cut++) {
		if (cut) {
			teardown();
			setup();
		}
		ck_assert_uint_lt(cut, 100);
		struct engine_segment *segment = create();
		struct iovec iov = {.iov_base = bytes, .iov_len = sizeof(bytes)};
		ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
		ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
		sim_disk_cut_after(disk, cut);
		done = engine_evict(e, segment, 0, UINT64_MAX, nullptr) == 0;
		ck_assert(done || sim_disk_is_off(disk));
		check_evicted();
	}
	ck_assert(!is_there(disk, PART_DATA));
}
END_TEST

/* ---- The catalogue and the journal ---------------------------------------------------------- */

/* After a failure the file's content is unknown, so a new file replaces it. */
START_TEST(a_failed_file_is_abandoned)
{
	struct reterr err = {};

	ck_assert_int_eq(engine_journal_append(e, "one", 3, &err), 0);
	uint64_t renames = sim_disk_calls(disk, SIM_RENAME);
	sim_disk_fail_own(disk, SIM_FLUSH, 1, -EIO);
	if (_i == 0) {
		ck_assert_int_lt(engine_journal_append(e, "two", 3, &err), 0);
		ck_assert_int_eq(engine_journal_append(e, "two", 3, &err), 0);
	} else {
		char byte = 'a';
		struct iovec iov = {.iov_base = &byte, .iov_len = 1};
		struct engine_segment *segment = create();
		ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
	}
	ck_assert_uint_gt(sim_disk_calls(disk, SIM_RENAME), renames);
}
END_TEST

/*
 * A record that was never acknowledged is found; what comes behind it must not hang in the air. BEFORE
 * records lie before it: four share a sector.
 */
static void find_a_record(int before)
{
	char byte = 'x';
	struct iovec iov = {.iov_base = &byte, .iov_len = 1};

	for (int i = 0; i < before; i++) {
		append(create(), 'a');
		ck_assert_int_eq(uuid_random(&uuid), 0);
	}
	struct engine_segment *segment = create();
	sim_disk_fail(disk, SIM_FLUSH, 1, -EIO, true);
	ck_assert_int_lt(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
	engine_abandon(e);
	e = nullptr;
	sim_disk_fail(disk, SIM_FLUSH, 0, 0, false);
	/* Keeps the open from replacing the whole file, which it tries because the mirror lags. */
	ck_assert_int_eq(disk_mkdir(disk, CATALOGUE_PATH ".new"), 0);
	e = open_at(disk);
	ck_assert_int_eq(uuid_random(&uuid), 0);
	segment = create();
	append(segment, 'a');
	ck_assert_int_eq(commit(segment), 0);
	ck_assert_int_eq(disk_unlink(disk, CATALOGUE_MIRROR_PATH), 0);
	ck_assert_int_eq(disk_sync_dir(disk, ""), 0);
	check_crashes(1, 0);
}

START_TEST(a_recovered_record_is_rewritten)
{
	for (disk_seed = 1; disk_seed <= 6; disk_seed += SAMPLE_STEP) {
		teardown();
		setup();
		find_a_record(_i);
	}
}
END_TEST

static int take_record(void *arg, const void *, size_t size)
{
	*(uint64_t *)arg += JOURNAL_RECORD_HEADER_SIZE + (size + 7) / 8 * 8;
	return 0;
}

/* Nothing of it may come to life behind a later record. */
START_TEST(a_torn_record_of_the_journal_is_cut)
{
	static char large[3000];
	uint64_t end = JOURNAL_HEADER_SIZE;
	void *bytes;
	size_t size;

	memset(large, 'x', sizeof(large));
	ck_assert_int_eq(engine_journal_append(e, "one", 3, nullptr), 0);
	sim_disk_fail_own(disk, SIM_WRITE, 1, -EIO);
	ck_assert_int_lt(engine_journal_append(e, large, sizeof(large), nullptr), 0);
	kill_and_open();
	ck_assert_int_eq(engine_journal_append(e, "two", 3, nullptr), 0);
	ck_assert_int_eq(engine_journal_load(e, take_record, &end, nullptr), 0);
	ck_assert_int_eq(disk_read_file(disk, JOURNAL_PATH, 1 << 20, &bytes, &size), 0);
	for (size_t i = (size_t)end; i < size; i++)
		ck_assert_uint_eq(((uint8_t *)bytes)[i], 0);
	free(bytes);
}
END_TEST

/* ---- All ------------------------------------------------------------------------------------ */

/* A case each, so that CK_RUN_CASE runs one alone. */
static void add(Suite *suite, const TTest *test, const char *name, int count)
{
	TCase *tcase = tcase_create(name);

	tcase_set_timeout(tcase, TIMEOUT_S);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_loop_test(tcase, test, 0, count);
	suite_add_tcase(suite, tcase);
}

#define ADD(test, count) add(suite, test, #test, count)

int main(void)
{
	Suite *suite = suite_create("engine: durability");

	ADD(a_commit_survives, 1);
	ADD(a_torn_commit_is_discarded, 1);
	ADD(either_copy_of_the_table_will_do, PART_TABLE_COPIES);
	ADD(an_older_epoch_is_ignored, 2);
	ADD(each_run_has_its_epoch, 1);
	ADD(a_failed_commit_is_retried_elsewhere, 1);
	ADD(a_part_survives_each_step_of_sealing, 1);
	ADD(a_table_never_comes_without_its_index, 1);
	ADD(a_sealed_part_is_cut_by_the_next_start, 1);
	ADD(a_removed_part_stays_removed, 1);
	ADD(a_recovered_table_is_made_durable, 1);
	ADD(recovered_data_is_rewritten, 1);
	ADD(a_recovered_root_is_rewritten, 1);
	ADD(a_root_survives_with_all_before_it, 1);
	ADD(a_torn_publication_is_discarded, 1);
	ADD(a_root_whose_commit_failed_is_not_published, 3);
	ADD(a_root_waits_until_a_failed_part_is_replaced, 1);
	ADD(a_root_that_failed_is_not_found_later, 2);
	ADD(a_root_replaces_the_one_that_its_publisher_saw, 1);
	ADD(a_root_without_its_bytes_is_held, 1);
	ADD(history_goes_forward, 1);
	ADD(a_root_and_a_seal_fit_on_a_full_disk, 1);
	ADD(damage_of_a_sealed_part_is_found, 3);
	ADD(damage_is_not_sealed, 1);
	ADD(a_removal_is_recorded_first, 1);
	ADD(a_failed_removal_has_no_later_effect, 2);
	ADD(a_partial_import_is_never_a_segment, 1);
	ADD(an_eviction_is_recorded_first, 1);
	ADD(a_failed_file_is_abandoned, 2);
	ADD(a_recovered_record_is_rewritten, 4);
	ADD(a_torn_record_of_the_journal_is_cut, 1);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
