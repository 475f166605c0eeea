/*
 * What a repair must not lose: bytes were acknowledged, neighbouring data is corrupt, and both
 * `fsck --repair` (run twice where that matters) and the next mount must keep them.
 */
#include <check.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/le.h"
#include "base/slice.h"
#include "engine/core.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "engine/meta/catalogue.h"
#include "engine/meta/catalogue_format.h"
#include "engine/meta/superblock.h"
#include "engine/rootlog/format.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/fsck_told.h"

constexpr int BLOCK = 64 << 10;
constexpr int PIECE = 5000;

static struct disk *disk;
static struct engine *e;
static const struct uuid uuid = {{0xf0, 3}}, other = {{0xf0, 4}}, third = {{0xf0, 5}};

static void close_engine(void)
{
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	e = nullptr;
}

static void setup(void)
{
	const struct engine_format_options format = {.block_size = BLOCK};

	ck_assert_int_eq(disk_memory_new(1u << 30, &disk), 0);
	ck_assert_int_eq(engine_format(disk, &format, nullptr), 0);
	e = open_engine(disk, &slow_flusher);
}

static void teardown(void)
{
	engine_abandon(e);
	e = nullptr;
	disk_free(disk);
}

/* A frame of PIECE bytes, all of which say that they are the Nth of their segment. */
static void append_pending(const struct uuid *to, uint8_t nth)
{
	static uint8_t bytes[PIECE];
	struct iovec iov = {.iov_base = bytes, .iov_len = PIECE};
	struct engine_segment *segment = engine_segment_find(e, to);

	memset(bytes, nth, sizeof(bytes));
	store_le64(bytes, PIECE - ENGINE_FRAME_HEADER_SIZE);
	if (!segment)
		ck_assert_int_eq(engine_segment_create(e, to, &segment), 0);
	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
}

static void append(const struct uuid *to, uint8_t nth)
{
	append_pending(to, nth);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
}

/* The segment has COUNT such frames, and no more. */
static void assert_holds(const struct uuid *in, uint8_t count)
{
	uint8_t bytes[PIECE];
	struct engine_segment_info info;
	struct engine_segment *segment = engine_segment_find(e, in);

	ck_assert_ptr_nonnull(segment);
	engine_segment_info(e, segment, &info);
	ck_assert_uint_eq(info.length, (uint64_t)count * PIECE);
	for (uint8_t nth = 0; nth < count; nth++) {
		struct reterr err = {};
		size_t got;
		int r = engine_read(e, segment, bytes, PIECE, (uint64_t)nth * PIECE, 0, &got, &err);
		ck_assert_msg(r == 0 && got == PIECE, "%d %s", r, err.text);
		ck_assert_uint_eq(bytes[PIECE - 1], nth);
	}
}

static void publish(const struct uuid *in, uint8_t nth)
{
	struct engine_pointer pointer = {.segment = *in, .offset = (uint64_t)nth * PIECE};
	struct reterr err = {};
	int r = engine_root_publish(e, ENGINE_ROOT_EXPECT_ANY, &pointer, nullptr, 0, nullptr, &err);
	ck_assert_msg(r == 0, "publish: %d %s", r, err.text);
}

static void assert_root(const struct uuid *in, uint8_t nth)
{
	struct engine_root root;
	ck_assert_int_eq(engine_root_current(e, &root), 0);
	ck_assert_uint_eq(root.pointer.offset, (uint64_t)nth * PIECE);
	ck_assert(uuid_equal(&root.pointer.segment, in));
}

static bool is_writable(void)
{
	struct engine_stats stats;
	engine_stats(e, &stats);
	return !stats.read_only && !stats.damaged;
}

static void rot(const char *path, uint64_t offset)
{
	struct disk_file *file;
	uint8_t byte;

	ck_assert_int_eq(disk_open(disk, path, DISK_WRITE, &file), 0);
	ck_assert_int_eq(disk_read_full(file, &byte, 1, offset), 0);
	byte ^= 1;
	ck_assert_int_eq(disk_write_flush(file, &byte, 1, offset), 0);
	disk_close(file);
}

static struct engine_fsck_result fsck(bool repair)
{
	return fsck_telling(disk, false, repair);
}

/* ---- The catalogue -------------------------------------------------------------------------- */

/* The slots of the catalogue that are in use. */
static uint64_t catalogue_slots(void)
{
	void *bytes;
	size_t size;
	uint64_t slot = 0;

	ck_assert_int_eq(disk_read_file(disk, CATALOGUE_PATH, SIZE_MAX, &bytes, &size), 0);
	while (catalogue_slot_offset(slot + 1) <= size &&
	       !slice_is_zero((struct slice){.data = (uint8_t *)bytes + catalogue_slot_offset(slot),
					     .size = CATALOGUE_RECORD_SIZE}))
		slot++;
	free(bytes);
	return slot;
}

static void rot_slots(uint64_t from, uint64_t to)
{
	(void)disk_unlink(disk, CATALOGUE_MIRROR_PATH);
	for (uint64_t slot = from; slot < to; slot++)
		rot(CATALOGUE_PATH, catalogue_slot_offset(slot) + 40);
}

static struct catalogue_record records[8];
static size_t record_count;

static int keep_record(void *, const struct catalogue_record *record)
{
	records[record_count++] = *record;
	return 0;
}

static void load_records(struct uuid *ret_store)
{
	struct superblock superblock;
	struct catalogue *catalogue;

	record_count = 0;
	ck_assert_int_eq(superblock_read(disk, &superblock, nullptr), 0);
	*ret_store = superblock.store;
	ck_assert_int_eq(
		catalogue_open(disk, ret_store, true, keep_record, nullptr, nullptr, &catalogue),
		0);
	catalogue_close(catalogue);
}

static int read_source(void *, void *data, size_t size, uint64_t)
{
	memset(data, 0, size);
	return 0;
}

/* The last valid record is the one that an interrupted import would leave. */
START_TEST(an_import_outlives_its_record)
{
	ck_assert_int_eq(engine_import_from(e, &uuid, PIECE, read_source, nullptr, nullptr), 0);
	close_engine();
	uint64_t mark = catalogue_slots() - 1;
	rot_slots(mark - 1, mark);

	ck_assert_uint_eq(fsck(true).fixed, 1);
	ck_assert_msg(strstr(fsck_told, "may have been interrupted"), "%s", fsck_told);
	ck_assert_uint_eq(fsck(false).problems, 0);
	for (unsigned i = 0; i < 2; i++) {
		e = open_engine(disk, &slow_flusher);
		ck_assert(is_writable());
		assert_holds(&uuid, 1);
		close_engine();
	}
}
END_TEST

static const struct disk_ops *plain_ops;
static bool has_refused;

static int refuse_to_list_once(struct disk *d, const char *path, disk_list_fn *fn, void *arg)
{
	char text[UUID_TEXT_LENGTH + 1];
	if (has_refused || !strstr(path, uuid_format(&uuid, text)))
		return plain_ops->list(d, path, fn, arg);
	has_refused = true;
	return -EIO;
}

static void fsck_without_a_list(void)
{
	plain_ops = disk->ops;
	struct disk_ops refusing = *plain_ops;
	refusing.list = refuse_to_list_once;
	has_refused = false;
	disk->ops = &refusing;
	(void)fsck(true);
	disk->ops = plain_ops;
	ck_assert(has_refused);
}

/*
 * The last valid record has an earlier length of the segment. _i == 1: the store was killed, and
 * nothing proves that the later records were acknowledged; 2: listing the segment's parts fails
 * once.
 */
START_TEST(a_segment_outgrows_its_record)
{
	append(&uuid, 0);
	close_engine();
	uint64_t mark = catalogue_slots() - 1;
	e = open_engine(disk, &slow_flusher);
	append(&uuid, 1);
	if (_i == 1) {
		ck_assert_int_eq(engine_seal(e, nullptr, nullptr), 0);
		engine_abandon(e);
		rot_slots(mark, catalogue_slots());
		ck_assert_uint_eq(fsck(false).problems, 0);
	} else {
		close_engine();
		rot_slots(mark, catalogue_slots() - 1);
		if (_i == 2)
			fsck_without_a_list();
		else
			ck_assert_uint_eq(fsck(true).fixed, 1);
	}

	e = open_engine(disk, &slow_flusher);
	ck_assert(is_writable());
	assert_holds(&uuid, 2);
	append(&uuid, 2);
	close_engine();
	ck_assert_uint_eq(fsck(false).problems, 0);
	e = open_engine(disk, &slow_flusher);
	assert_holds(&uuid, 3);
}
END_TEST

static void unlink_part(enum part_file file, const struct uuid *of)
{
	char path[DISK_PATH_MAX];
	part_path(file, of, 0, path);
	ck_assert_int_eq(disk_unlink(disk, path), 0);
}

/*
 * A crash has left files of a removed segment. _i == 0: the catalogue is rewritten because of
 * another segment; 1: it has lost a record, and the removal had begun; 2: the lost record might
 * have re-created the segment, and all files are there.
 */
START_TEST(a_removed_segment_stays_removed)
{
	struct uuid store;

	append(&other, 0);
	append(&uuid, 0);
	close_engine();
	load_records(&store);
	ck_assert(uuid_equal(&records[1].uuid, &uuid));
	records[1].state = CATALOGUE_REMOVED;
	ck_assert_int_eq(catalogue_rebuild(disk, &store, records, record_count, nullptr), 0);
	if (_i == 0) {
		char path[DISK_PATH_MAX];
		part_path(PART_INDEX, &other, 0, path);
		rot(path, 0);
	} else {
		rot_slots(0, 1);
	}
	if (_i == 1)
		unlink_part(PART_DATA, &uuid);

	ck_assert_uint_eq(fsck(true).fixed, 1);
	ck_assert_int_eq(!strstr(fsck_told, "removed"), _i < 2);
	ck_assert_uint_eq(fsck(false).problems, 0);
	e = open_engine(disk, &slow_flusher);
	ck_assert(is_writable());
	assert_holds(&other, 1);
	if (_i == 2)
		assert_holds(&uuid, 1);
	else
		ck_assert_ptr_null(engine_segment_find(e, &uuid));
}
END_TEST

/*
 * The records of a segment's removal are lost. Its successor has, by _i: 0: its UUID; 1: its
 * number; 2: its UUID, and no record either.
 */
START_TEST(the_later_owner_wins)
{
	const struct uuid *later = _i == 1 ? &other : &uuid;

	append(&uuid, 0);
	ck_assert_int_eq(engine_seal(e, nullptr, nullptr), 0);
	uint64_t sealed = catalogue_slots();
	ck_assert_int_eq(engine_segment_remove(e, engine_segment_find(e, &uuid)), 0);
	uint64_t forgotten = catalogue_slots();
	if (_i == 1) {
		close_engine();
		e = open_engine(disk, &slow_flusher);
	}
	append(later, 0);
	append(later, 1);
	close_engine();
	rot_slots(sealed, _i == 2 ? catalogue_slots() - 1 : forgotten);

	(void)fsck(true);
	ck_assert_msg(!strstr(fsck_told, "found without a record"), "%s", fsck_told);
	ck_assert_uint_eq(fsck(false).problems, 0);
	e = open_engine(disk, &slow_flusher);
	ck_assert(is_writable());
	assert_holds(later, 2);
	if (_i == 1)
		ck_assert_ptr_null(engine_segment_find(e, &uuid));
}
END_TEST

/* ---- Sealed parts --------------------------------------------------------------------------- */

/* Two sealed parts; the newest root is in the second, the one before in another segment. */
static void make_two_parts(void)
{
	append(&other, 0);
	publish(&other, 0);
	append(&uuid, 0);
	ck_assert_int_eq(engine_seal(e, nullptr, nullptr), 0);
	append(&uuid, 1);
	publish(&uuid, 1);
	close_engine();
}

static void rot_part(enum part_file file, uint64_t start, uint64_t offset)
{
	char path[DISK_PATH_MAX];
	part_path(file, &uuid, start, path);
	rot(path, offset);
}

static void cut_part(uint64_t start, uint64_t length)
{
	char path[DISK_PATH_MAX];
	struct disk_file *file;

	part_path(PART_DATA, &uuid, start, path);
	ck_assert_int_eq(disk_open(disk, path, DISK_WRITE, &file), 0);
	ck_assert_int_eq(disk_truncate(file, length), 0);
	ck_assert_int_eq(disk_flush(file), 0);
	disk_close(file);
}

/* Replaces the second part's table with the first part's, whose own checksum is valid. */
static void mix_up_tables(void)
{
	char path[DISK_PATH_MAX], dir[DISK_PATH_MAX];
	void *table;
	size_t size;

	part_path(PART_TABLE, &uuid, 0, path);
	ck_assert_int_eq(disk_read_file(disk, path, SIZE_MAX, &table, &size), 0);
	part_path(PART_TABLE, &uuid, PIECE, path);
	part_dir(PART_TABLE, &uuid, dir);
	ck_assert_int_eq(disk_replace_file(disk, dir, path, table, size), 0);
	free(table);
}

/* A part that cannot be repaired stays as it is, and no root is dropped. */
START_TEST(an_unrepairable_part_costs_no_root)
{
	make_two_parts();
	if (_i == 0) {
		rot_part(PART_INDEX, PIECE, 0);
		rot_part(PART_DATA, PIECE, 100);
	} else if (_i == 1) {
		cut_part(PIECE, PIECE - 10);
	} else {
		mix_up_tables();
	}
	ck_assert_uint_eq(fsck(false).problems, 1);
	for (unsigned i = 0; i < 2; i++) {
		(void)(_i == 2 && i == 1 ? fsck_allowing_loss(disk) : fsck(true));
		ck_assert_msg(!strstr(fsck_told, "root"), "%s", fsck_told);
	}
	e = open_engine(disk, &slow_flusher);
	ck_assert(is_writable());
	assert_root(&uuid, 1);
	if (_i == 2) {
		assert_holds(&uuid, 2);
		append(&uuid, 2);
	}
	close_engine();
}
END_TEST

/* As if the store had been killed between the seal of the last part, which begins at START, and its record. */
static void forget_seal(uint64_t start)
{
	struct uuid store;

	load_records(&store);
	for (size_t i = 0; i < record_count; i++) {
		if (!uuid_equal(&records[i].uuid, &uuid))
			continue;
		records[i].state = CATALOGUE_OPEN;
		records[i].flags = CATALOGUE_BEGUN;
		records[i].length = records[i].part_start = start;
	}
	ck_assert_int_eq(catalogue_rebuild(disk, &store, records, record_count, nullptr), 0);
}

START_TEST(a_part_that_was_just_sealed_stays)
{
	make_two_parts();
	forget_seal(PIECE);
	rot_part(PART_INDEX, PIECE, 0);

	ck_assert_uint_eq(fsck(true).fixed, 1);
	e = open_engine(disk, &slow_flusher);
	ck_assert(is_writable());
	assert_root(&uuid, 1);
	assert_holds(&uuid, 2);
}
END_TEST

/*
 * The catalogue does not know that the first part was sealed, but its file shows it. By _i, that
 * part's table is corrupt or lost.
 */
START_TEST(a_part_that_has_lost_its_table_stays)
{
	make_two_parts();
	forget_seal(PIECE);
	if (_i)
		unlink_part(PART_TABLE, &uuid);
	else
		rot_part(PART_TABLE, 0, 0);

	ck_assert_uint_eq((_i ? fsck_allowing_loss(disk) : fsck(true)).fixed, 1);
	ck_assert_uint_eq(fsck(false).problems, 0);
	e = open_engine(disk, &slow_flusher);
	ck_assert(is_writable());
	assert_root(&uuid, 1);
	assert_holds(&uuid, 2);
}
END_TEST

/*
 * _i == 0, 1: a repair ended before it recorded in the catalogue that the part must be sealed
 * again; 2: the part's table was removed, but not by a repair.
 */
START_TEST(a_sealed_part_without_a_table_is_repaired)
{
	const uint64_t start = _i == 1 ? 0 : PIECE;
	char path[DISK_PATH_MAX];
	struct uuid store;

	make_two_parts();
	load_records(&store);
	if (_i < 2) {
		rot_part(PART_INDEX, start, 0);
		ck_assert_uint_eq(fsck(true).fixed, 1);
		ck_assert_int_eq(catalogue_rebuild(disk, &store, records, record_count, nullptr),
				 0);
	} else {
		part_path(PART_TABLE, &uuid, start, path);
		ck_assert_int_eq(disk_unlink(disk, path), 0);
	}

	ck_assert_uint_eq(fsck(false).problems, 1);
	ck_assert_uint_eq(fsck(true).fixed, _i < 2);
	if (_i == 2)
		ck_assert_uint_eq(fsck_allowing_loss(disk).fixed, 1);
	ck_assert_int_eq(!strstr(fsck_told, "kept unchanged"), _i < 2);
	ck_assert_uint_eq(fsck(false).problems, 0);
	e = open_engine(disk, &slow_flusher);
	ck_assert(is_writable());
	assert_root(&uuid, 1);
	assert_holds(&uuid, 2);
}
END_TEST

/* The bytes where the next frame's header begins are lost: by _i, corrupt or truncated. */
START_TEST(an_unreadable_page_does_not_prevent_opening)
{
	struct iovec iov = {.iov_base = (char[]){0, 0, 0, 0}, .iov_len = 4};

	append(&other, 0);
	append(&uuid, 0);
	struct engine_segment *segment = engine_segment_find(e, &uuid);
	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
	close_engine();
	forget_seal(0);
	if (_i)
		cut_part(0, PIECE);
	else
		rot_part(PART_DATA, 0, PIECE + 1);

	for (unsigned i = 0; i < 2; i++) {
		e = open_engine(disk, &slow_flusher);
		ck_assert(is_writable());
		assert_holds(&other, (uint8_t)(1 + i));
		append(&other, (uint8_t)(1 + i));
		/* Where its next frame begins is not known any more. */
		iov.iov_len = 1;
		segment = engine_segment_find(e, &uuid);
		ck_assert_int_lt(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
		close_engine();
	}
}
END_TEST

static int read_piece(uint8_t nth)
{
	uint8_t bytes[PIECE];
	size_t got;

	int r = engine_read(e, engine_segment_find(e, &uuid), bytes, PIECE, (uint64_t)nth * PIECE,
			    0, &got, nullptr);
	ck_assert(r < 0 || (got == PIECE && bytes[PIECE - 1] == nth));
	return r;
}

static void assert_kept(uint8_t nth)
{
	char path[DISK_PATH_MAX], text[UUID_TEXT_LENGTH + 1];
	void *bytes;
	size_t size;

	(void)snprintf(path, sizeof(path), "lost+found/%s.%020d", uuid_format(&uuid, text),
		       nth * PIECE);
	ck_assert_int_eq(disk_read_file(disk, path, SIZE_MAX, &bytes, &size), 0);
	ck_assert_uint_eq(size, PIECE);
	ck_assert_uint_eq(((uint8_t *)bytes)[size - 1], nth);
	free(bytes);
}

START_TEST(a_second_repair_keeps_what_the_first_one_did)
{
	append(&uuid, 0);
	append(&uuid, 1);
	append(&uuid, 2);
	engine_abandon(e);
	rot_part(PART_DATA, 0, PIECE + 100);
	(void)fsck(true);

	e = open_engine(disk, &slow_flusher);
	append(&uuid, 3);
	append(&uuid, 4);
	publish(&uuid, 4);
	engine_abandon(e);
	rot_part(PART_DATA, 3 * PIECE, 100);
	(void)fsck(true);
	assert_kept(1);
	assert_kept(3);
	e = open_engine(disk, &slow_flusher);
	ck_assert(is_writable());
	assert_root(&uuid, 4);
	for (uint8_t nth = 0; nth < 5; nth++)
		ck_assert_int_eq(read_piece(nth), nth % 2 ? -EBADMSG : 0);
}
END_TEST

/* The file ends within its table: no entry shows how much data followed the first one. */
START_TEST(a_cut_keeps_bytes_that_no_entry_covers)
{
	char path[DISK_PATH_MAX], text[UUID_TEXT_LENGTH + 1];
	void *bytes;
	size_t size;

	append(&uuid, 0);
	append(&uuid, 1);
	append(&uuid, 2);
	engine_abandon(e);
	cut_part(0, PART_BLOCKS * BLOCK + PART_ENTRY_SIZE);
	(void)fsck(true);
	(void)snprintf(path, sizeof(path), "lost+found/%s.%020d", uuid_format(&uuid, text), PIECE);
	ck_assert_int_eq(disk_read_file(disk, path, SIZE_MAX, &bytes, &size), 0);
	ck_assert_uint_ge(size, 2 * PIECE);
	ck_assert_uint_eq(((uint8_t *)bytes)[PIECE - 1], 1);
	ck_assert_uint_eq(((uint8_t *)bytes)[2 * PIECE - 1], 2);
	free(bytes);
	e = open_engine(disk, &slow_flusher);
	ck_assert(is_writable());
	ck_assert_int_eq(read_piece(0), 0);
	ck_assert_int_eq(read_piece(1), -EBADMSG);
}
END_TEST

/* ---- Roots ---------------------------------------------------------------------------------- */

/*
 * The newest root was committed together with bytes that are now lost. _i == 1: it points into
 * another segment, and stays the newest.
 */
START_TEST(an_acknowledged_root_whose_bytes_are_lost_is_repaired)
{
	append(&other, 0);
	publish(&other, 0);
	append(&other, 1);
	append_pending(&uuid, 0);
	publish(_i ? &other : &uuid, _i ? 1 : 0);
	close_engine();
	for (enum part_file file = PART_DATA; file <= PART_INDEX; file++)
		unlink_part(file, &uuid);

	ck_assert_uint_eq(fsck(true).segments_undecided, 1);
	(void)fsck_allowing_loss(disk);
	ck_assert_msg((strstr(fsck_told, "is published again") == nullptr) == _i, "%s", fsck_told);
	ck_assert_uint_eq(fsck(false).problems, 0);
	for (unsigned i = 0; i < 2; i++) {
		e = open_engine(disk, &slow_flusher);
		ck_assert(is_writable());
		assert_root(&other, (uint8_t)_i);
		assert_holds(&other, 2);
		close_engine();
	}
}
END_TEST

/*
 * A publication was acknowledged together with bytes that have since become corrupt, and the store
 * was killed. The root must not be taken for a torn one. _i == 1: the previous root has lost bytes
 * too.
 */
START_TEST(a_damaged_root_is_not_treated_as_torn)
{
	append(&other, 0);
	if (_i)
		append(&uuid, 0);
	publish(_i ? &uuid : &other, 0);
	append_pending(&uuid, (uint8_t)_i);
	append_pending(&other, 1);
	publish(&other, 1);
	append(&uuid, (uint8_t)(1 + _i));
	engine_abandon(e);
	rot_part(PART_DATA, 0, 100);

	(void)fsck(true);
	ck_assert_uint_eq(fsck(false).problems, 0);
	for (unsigned i = 0; i < 2; i++) {
		e = open_engine(disk, &slow_flusher);
		ck_assert(is_writable());
		assert_root(&other, 1);
		assert_holds(&other, 2);
		close_engine();
	}
}
END_TEST

/*
 * A crash tore the newest publication, which was never acknowledged. _i == 0: the previous root has
 * lost its bytes; 1: it is unreadable, and the repair of the log marks the torn root as
 * acknowledged.
 */
START_TEST(a_torn_root_is_not_taken_for_a_whole_one)
{
	char path[ROOT_LOG_PATH_SIZE];

	append(&other, 0);
	publish(&other, 0);
	append(&third, 0);
	publish(&third, 0);
	append(&uuid, 0);
	append_pending(&uuid, 1);
	publish(&uuid, 0);
	engine_abandon(e);
	rot_part(PART_DATA, 0, PIECE + 100);
	if (_i)
		rot(root_log_path(1, path), ROOT_LOG_RECORD_SIZE + 30);
	else
		unlink_part(PART_DATA, &third);

	(void)fsck(true);
	ck_assert_uint_eq(fsck(false).problems, 0);
	for (unsigned i = 0; i < 2; i++) {
		e = open_engine(disk, &slow_flusher);
		ck_assert(is_writable());
		assert_root(&other, 0);
		assert_holds(&uuid, 1);
		close_engine();
	}
}
END_TEST

/* The record before it is lost, and so is what an older one needs: the newest whole one lies behind both. */
START_TEST(a_torn_root_is_skipped_with_the_lost_ones_before_it)
{
	char path[ROOT_LOG_PATH_SIZE];

	append(&other, 0);
	publish(&other, 0);
	append(&third, 0);
	publish(&third, 0);
	publish(&other, 0);
	append(&uuid, 0);
	append_pending(&uuid, 1);
	publish(&uuid, 0);
	engine_abandon(e);
	rot_part(PART_DATA, 0, PIECE + 100);
	rot(root_log_path(1, path), 2 * ROOT_LOG_RECORD_SIZE + 30);
	unlink_part(PART_DATA, &third);

	(void)fsck(true);
	e = open_engine(disk, &slow_flusher);
	ck_assert(is_writable());
	assert_root(&other, 0);
	close_engine();
}
END_TEST

/*
 * The disk has lost the tails that were committed with the two newest roots. The last root may be
 * torn, and is dropped; the one before it was acknowledged.
 */
static void lose_tails_of_two_roots(void)
{
	char path[DISK_PATH_MAX];

	append(&other, 0);
	publish(&other, 0);
	append(&other, 1);
	append(&uuid, 0);
	append_pending(&uuid, 1);
	publish(&other, 1);
	append(&third, 0);
	append_pending(&third, 1);
	publish(&other, 0);
	engine_abandon(e);
	e = nullptr;
	rot_part(PART_DATA, 0, PIECE + 100);
	part_path(PART_DATA, &third, 0, path);
	rot(path, PIECE + 100);
}

/* The result is the same at every open. _i == 1: the store is repaired first. */
START_TEST(a_cut_root_tells_of_the_one_before)
{
	lose_tails_of_two_roots();
	if (_i) {
		(void)fsck(true);
		ck_assert_uint_eq(fsck(false).problems, 0);
	}
	for (unsigned i = 0; i < 2; i++) {
		e = open_engine(disk, &slow_flusher);
		ck_assert_int_eq(is_writable(), _i);
		assert_root(&other, 1);
		close_engine();
	}
}
END_TEST

/* Without space to record that the previous root was acknowledged, no root is dropped. */
START_TEST(a_full_disk_costs_no_root)
{
	const struct engine_fsck_options repair = {.repair = true};
	struct engine_fsck_result result;
	struct disk_file *filler;
	uint64_t at = 0;

	lose_tails_of_two_roots();
	ck_assert_int_eq(disk_open(disk, "filler", DISK_WRITE | DISK_CREATE, &filler), 0);
	while (disk_reserve(filler, at, 64 << 10) == 0)
		at += 64 << 10;
	ck_assert_int_eq(engine_fsck(disk, &repair, &result, nullptr), -ENOSPC);
	disk_close(filler);
	ck_assert_int_eq(disk_unlink(disk, "filler"), 0);
	e = open_engine(disk, &slow_flusher);
	assert_root(&other, 1);
	close_engine();
}
END_TEST

/*
 * The newest root points into a segment whose record is lost, and an older one has lost its bytes.
 * _i == 0: the store was closed; 1: killed.
 */
START_TEST(an_adopted_segment_counts_for_the_roots)
{
	append(&other, 0);
	publish(&other, 0);
	append(&third, 0);
	publish(&third, 0);
	uint64_t mark = catalogue_slots();
	append_pending(&uuid, 0);
	publish(&uuid, 0);
	if (_i)
		engine_abandon(e);
	else
		close_engine();
	rot_slots(mark, catalogue_slots() - !_i);
	for (enum part_file file = PART_DATA; file <= (_i ? PART_DATA : PART_INDEX); file++)
		unlink_part(file, &third);

	(void)fsck(true);
	ck_assert_msg(strstr(fsck_told, "found without a record"), "%s", fsck_told);
	ck_assert_uint_eq(fsck(false).problems, 0);
	e = open_engine(disk, &slow_flusher);
	ck_assert(is_writable());
	assert_root(&uuid, 0);
	assert_holds(&uuid, 1);
}
END_TEST

static int refuse_to_open(struct disk *d, const char *path, unsigned flags, struct disk_file **ret)
{
	char text[UUID_TEXT_LENGTH + 1];
	return strstr(path, uuid_format(&uuid, text)) ? -EIO : plain_ops->open(d, path, flags, ret);
}

/* The disk refuses to give the newest root's segment, for as long as the repair takes. */
START_TEST(read_errors_discard_no_root)
{
	append(&other, 0);
	publish(&other, 0);
	append(&uuid, 0);
	publish(&uuid, 0);
	if (_i)
		close_engine();
	else
		engine_abandon(e);
	e = nullptr;

	plain_ops = disk->ops;
	struct disk_ops refusing = *plain_ops;
	refusing.open = refuse_to_open;
	disk->ops = &refusing;
	ck_assert_uint_gt(fsck(true).problems, 0);
	disk->ops = plain_ops;
	ck_assert_uint_eq(fsck(true).problems, 0);
	e = open_engine(disk, &slow_flusher);
	ck_assert(is_writable());
	assert_root(&uuid, 0);
	assert_holds(&uuid, 1);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("engine: repair");
	TCase *tcase = tcase_create("repair");

	tcase_set_timeout(tcase, 20);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, an_import_outlives_its_record);
	tcase_add_loop_test(tcase, a_segment_outgrows_its_record, 0, 3);
	tcase_add_loop_test(tcase, a_removed_segment_stays_removed, 0, 3);
	tcase_add_loop_test(tcase, the_later_owner_wins, 0, 3);
	tcase_add_loop_test(tcase, an_unrepairable_part_costs_no_root, 0, 3);
	tcase_add_test(tcase, a_part_that_was_just_sealed_stays);
	tcase_add_loop_test(tcase, an_unreadable_page_does_not_prevent_opening, 0, 2);
	tcase_add_loop_test(tcase, a_sealed_part_without_a_table_is_repaired, 0, 3);
	tcase_add_loop_test(tcase, a_part_that_has_lost_its_table_stays, 0, 2);
	tcase_add_test(tcase, a_cut_keeps_bytes_that_no_entry_covers);
	tcase_add_test(tcase, a_second_repair_keeps_what_the_first_one_did);
	tcase_add_loop_test(tcase, an_acknowledged_root_whose_bytes_are_lost_is_repaired, 0, 2);
	tcase_add_loop_test(tcase, a_damaged_root_is_not_treated_as_torn, 0, 2);
	tcase_add_loop_test(tcase, a_torn_root_is_not_taken_for_a_whole_one, 0, 2);
	tcase_add_test(tcase, a_torn_root_is_skipped_with_the_lost_ones_before_it);
	tcase_add_loop_test(tcase, a_cut_root_tells_of_the_one_before, 0, 2);
	tcase_add_test(tcase, a_full_disk_costs_no_root);
	tcase_add_loop_test(tcase, an_adopted_segment_counts_for_the_roots, 0, 2);
	tcase_add_loop_test(tcase, read_errors_discard_no_root, 0, 2);
	suite_add_tcase(suite, tcase);

	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
