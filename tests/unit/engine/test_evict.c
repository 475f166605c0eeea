/* Evicted parts are read back and verified, and eviction affects nothing else. */
#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "engine/core.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "engine/resident.h"
#include "engine/retention.h"
#include "tests/lib/fake_clock.h"
#include "tests/lib/fault_alloc.h"
#include "tests/lib/model/remote_model.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/thorough.h"
#include "tests/lib/wait.h"

constexpr int BLOCK = 64 << 10;
constexpr int PART = 64 * BLOCK;
constexpr int ATOM = 65536 - 9;
constexpr int ATOMS = 160;
constexpr int PAGE = 64 << 10;

static struct disk *disk;
static struct engine *e;
static struct remote_model model;
static struct fake_clock fake;
static uint64_t disk_max, block_size = BLOCK;

static int evict_all(void *arg);
static struct engine_fsck_result check(bool deep, bool repair, bool with_reader);

static int try_open(bool with_reader)
{
	struct reterr err = {};
	struct engine_options options = {.clock = &fake.clock,
					 .reader = with_reader ? &model.reader : nullptr,
					 .flush_interval_ms = 100000,
					 .disk_max = disk_max,
					 .wait_for_room = evict_all};
	return engine_open(disk, &options, &err, &e);
}

static void start_engine(bool with_reader)
{
	ck_assert_int_eq(try_open(with_reader), 0);
}

static void close_engine(void)
{
	struct reterr err = {};
	int r = engine_close(e, &err);
	ck_assert_msg(r == 0, "%d %s", r, err.text);
	e = nullptr;
}

static void setup_on(struct disk *new)
{
	struct engine_format_options options = {.block_size = block_size};
	disk = new;
	ck_assert_int_eq(engine_format(disk, &options, nullptr), 0);
	remote_model_init(&model);
	fake_clock_init(&fake);
	start_engine(true);
}

static void setup(void)
{
	struct disk *memory;
	ck_assert_int_eq(disk_memory_new(1u << 30, &memory), 0);
	setup_on(memory);
}

static void teardown(void)
{
	engine_abandon(e);
	e = nullptr;
	disk_free(disk);
	remote_model_done(&model);
	disk_max = 0;
	block_size = BLOCK;
}

/* ---- Segments ---- */

/* The contents of every segment from OFFSET on. Sanitizers would check each of its many megabytes byte by byte. */
[[gnu::no_sanitize("address", "thread", "undefined")]] static void fill(uint8_t *data, size_t size,
									uint64_t offset)
{
	for (size_t i = 0; i < size; i++)
		data[i] = (uint8_t)(((offset + i) * 0x9E3779B97F4A7C15u) >> 56);
}

static void check_filled(const uint8_t *data, size_t size)
{
	uint8_t page[4096];

	for (size_t at = 0; at < size; at += sizeof(page)) {
		const size_t piece = size - at < sizeof(page) ? size - at : sizeof(page);
		fill(page, piece, at);
		ck_assert_msg(memcmp(data + at, page, piece) == 0, "the page at %zu differs", at);
	}
}

/* COUNT atoms of SIZE bytes each, and their segment. */
static struct engine_segment *append_atoms(unsigned count, size_t size)
{
	struct engine_pointer pointer = {};
	uint8_t *payload = malloc(size);
	for (unsigned i = 0; i < count; i++) {
		fill(payload, size, i * size);
		struct iovec iov = {.iov_base = payload, .iov_len = size};
		ck_assert_int_eq(engine_append(e, ENGINE_CLASS_LOG, 0, &iov, 1, &pointer), 0);
	}
	free(payload);
	return engine_segment_find(e, &pointer.segment);
}

/* Our own, of two parts and a bit, all sealed and final. */
static struct engine_segment *make_final(void)
{
	struct engine_segment *segment = append_atoms(ATOMS, ATOM);
	engine_roll(e, ENGINE_CLASS_LOG);
	ck_assert_int_eq(engine_seal(e, nullptr, nullptr), 0);
	struct engine_segment_info info;
	engine_segment_info(e, segment, &info);
	ck_assert(info.final);
	ck_assert_uint_gt(info.length, 2 * PART);
	remote_model_copy(&model, e, segment);
	return segment;
}

static int append_foreign(struct engine_segment *segment, uint64_t size)
{
	struct engine_segment_info info;
	uint8_t *data = malloc(size);
	engine_segment_info(e, segment, &info);
	fill(data, size, info.length);
	struct iovec iov = {.iov_base = data, .iov_len = size};
	int r = engine_segment_append(e, segment, &iov, 1, nullptr);
	free(data);
	return r;
}

static const struct uuid foreign_uuid = {{0xf0, 1}};

static struct engine_segment *make_foreign(uint64_t size)
{
	struct engine_segment *segment;
	ck_assert_int_eq(engine_segment_create(e, &foreign_uuid, &segment), 0);
	ck_assert_int_eq(append_foreign(segment, size), 0);
	return segment;
}

static void check_bytes(struct engine_segment *segment, uint64_t from, size_t size, unsigned flags)
{
	const struct remote_copy *copy = remote_model_find(&model, engine_segment_uuid(segment));
	struct reterr err = {};
	uint8_t *data = malloc(size + 1);
	size_t got;
	int r = engine_read(e, segment, data, size, from, flags, &got, &err);
	ck_assert_msg(r == 0, "%d %s", r, err.text);
	ck_assert_uint_eq(got, size);
	ck_assert_mem_eq(data, copy->data + from, size);
	free(data);
}

static void check_all(struct engine_segment *segment)
{
	const struct remote_copy *copy = remote_model_find(&model, engine_segment_uuid(segment));
	check_bytes(segment, 0, (size_t)copy->length, 0);
}

static int read_byte(struct engine_segment *segment, uint64_t at, struct reterr *err)
{
	uint8_t byte;
	size_t got;
	return engine_read(e, segment, &byte, 1, at, 0, &got, err);
}

static bool has_file(const char *dir, struct engine_segment *segment, uint64_t start,
		     const char *suffix)
{
	char text[UUID_TEXT_LENGTH + 1], path[DISK_PATH_MAX];
	struct disk_file *file;
	(void)snprintf(path, sizeof(path), "%s/%s/%020llu%s", dir,
		       uuid_format(engine_segment_uuid(segment), text), (unsigned long long)start,
		       suffix);
	int r = disk_open(disk, path, DISK_READ, &file);
	if (r == 0)
		disk_close(file);
	return r == 0;
}

static uint64_t remote_of(struct engine_segment *segment)
{
	struct engine_segment_info info;
	engine_segment_info(e, segment, &info);
	return info.remote;
}

static struct engine_segment *again(const struct uuid *uuid)
{
	struct engine_segment *segment = engine_segment_find(e, uuid);
	ck_assert_ptr_nonnull(segment);
	return segment;
}

/* ---- Tests ---- */

START_TEST(an_evicted_part_is_gone_and_reads_as_before)
{
	struct engine_segment *segment = make_final();
	background_stop(
		e); /* Otherwise the background thread might preallocate space for roots meanwhile. */
	uint64_t used = engine_disk_used(e);
	struct engine_stats stats;

	check_all(segment);
	ck_assert_uint_eq(model.reads, 0);
	ck_assert(engine_is_here(segment, 0, 2 * PART + 1));
	ck_assert_int_eq(engine_evict(e, segment, PART, UINT64_MAX, nullptr), 0);
	ck_assert(engine_is_here(segment, 0, PART));
	ck_assert(!engine_is_here(segment, PART - 1, PART + 1));
	ck_assert(!engine_is_here(segment, 2 * PART - 1, 2 * PART));
	ck_assert(engine_is_here(segment, 2 * PART, 2 * PART + 1));
	ck_assert(!engine_is_here(segment, 2 * PART, UINT64_MAX));
	ck_assert(!has_file("segments", segment, PART, ""));
	ck_assert(has_file("sealed", segment, PART, ".remote"));
	ck_assert(has_file("sealed", segment, PART, ".table"));
	ck_assert_uint_eq(remote_of(segment), PART);
	engine_stats(e, &stats);
	ck_assert_uint_eq(stats.bytes_remote, PART);
	ck_assert_uint_eq(stats.segments_remote, 1);
	ck_assert_uint_eq(stats.parts_evicted, 1);
	ck_assert_uint_le(engine_disk_used(e), used - PART);

	check_all(segment);
	ck_assert_uint_gt(model.reads, 0);
	ck_assert_int_eq(engine_evict(e, segment, PART, UINT64_MAX, nullptr), -ENOENT);
	ck_assert_int_eq(engine_evict(e, segment, 5, UINT64_MAX, nullptr), -ENOENT);
	ck_assert_int_eq(engine_evict(e, segment, 0, UINT64_MAX, nullptr), 0);
	ck_assert_int_eq(engine_evict(e, segment, 2 * PART, UINT64_MAX, nullptr), 0);
	check_all(segment);
}
END_TEST

START_TEST(long_reads_are_few_and_short_ones_are_cached)
{
	struct engine_segment *segment = make_final();
	for (uint64_t start = 0; start < 3 * PART; start += PART)
		ck_assert_int_eq(engine_evict(e, segment, start, UINT64_MAX, nullptr), 0);
	check_bytes(segment, 0, PART, 0);
	ck_assert_uint_eq(model.reads, 1);
	ck_assert_uint_eq(model.read_largest, PART);
	check_bytes(segment, 1 << 20, 1 << 20, 0);
	ck_assert_uint_eq(model.reads, 2);
	check_bytes(segment, 128 << 10, 128 << 10, 0);
	ck_assert_uint_eq(model.reads, 3);
	check_bytes(segment, PART + 1000, 100, 0);
	ck_assert_uint_eq(model.reads, 4);
	check_bytes(segment, PART + 2000, 100, 0);
	ck_assert_uint_eq(model.reads, 4);
	check_bytes(segment, PART + 2000, 100, ENGINE_READ_DISK);
	ck_assert_uint_eq(model.reads, 5);
}
END_TEST

START_TEST(a_reader_may_return_short_reads)
{
	struct engine_segment *segment = make_final();
	ck_assert_int_eq(engine_evict(e, segment, 0, UINT64_MAX, nullptr), 0);
	model.read_size_max = 7777;
	check_all(segment);
}
END_TEST

START_TEST(wrong_or_missing_remote_data_is_an_error)
{
	struct engine_segment *segment = make_final();
	struct reterr err = {};
	ck_assert_int_eq(engine_evict(e, segment, 0, UINT64_MAX, nullptr), 0);

	model.flip_at = 70000;
	ck_assert_int_eq(read_byte(segment, 65536, &err), -EBADMSG);
	ck_assert_ptr_nonnull(strstr(err.text, "checksum"));
	model.flip_at = UINT64_MAX;

	model.read_error = -ENOENT;
	ck_assert_int_eq(read_byte(segment, 65536, &err), -EBADMSG);
	ck_assert_ptr_nonnull(strstr(err.text, "the model says"));
	model.read_error = -ETIMEDOUT;
	ck_assert_int_eq(read_byte(segment, 65536, &err), -ETIMEDOUT);
	model.read_error = -ECANCELED;
	ck_assert_int_eq(read_byte(segment, 65536, &err), -ECANCELED);
	model.read_error = 0;
	ck_assert_int_eq(read_byte(segment, 65536, &err), 0);

	struct engine_stats stats;
	engine_stats(e, &stats);
	ck_assert(!stats.read_only);
}
END_TEST

static void flip(struct engine_segment *segment, uint64_t start, uint64_t at)
{
	char text[UUID_TEXT_LENGTH + 1], path[DISK_PATH_MAX];
	struct disk_file *file;
	uint8_t byte;
	(void)snprintf(path, sizeof(path), "segments/%s/%020llu",
		       uuid_format(engine_segment_uuid(segment), text), (unsigned long long)start);
	ck_assert_int_eq(disk_open(disk, path, DISK_WRITE, &file), 0);
	ck_assert_int_eq(disk_read_full(file, &byte, 1, at), 0);
	byte ^= 4;
	ck_assert_int_eq(disk_write_flush(file, &byte, 1, at), 0);
	disk_close(file);
}

/*
 * A read that asks for the disk's own bytes gets the error; all other reads get the data that was
 * written, and repair the disk.
 */
START_TEST(locally_corrupt_data_is_read_remotely)
{
	struct engine_segment *segment = make_final();
	struct engine_stats stats;
	struct reterr err = {};
	uint8_t page[PAGE];
	size_t got;

	engine_stats(e, &stats);
	const uint64_t errors = stats.errors;
	flip(segment, 0, PAGE + 4000);
	flip(segment, 0, 5 * PAGE);
	struct engine_segment_info info;
	engine_segment_info(e, segment, &info);
	ck_assert(!info.asks);
	ck_assert_int_eq(
		engine_read(e, segment, page, sizeof(page), PAGE, ENGINE_READ_DISK, &got, &err),
		-EBADMSG);
	ck_assert_int_eq(read_byte(segment, PAGE + 4001, &err), 0);
	engine_segment_info(e, segment, &info);
	ck_assert(info.asks);
	check_all(segment);
	engine_stats(e, &stats);
	ck_assert_uint_eq(stats.errors, errors + 1);
	ck_assert(!stats.read_only);
	ck_assert_int_eq(
		engine_read(e, segment, page, sizeof(page), PAGE, ENGINE_READ_DISK, &got, &err), 0);

	/* A copy that is corrupt at the same offset is no help, nor is an unreachable one. */
	flip(segment, 0, 9 * PAGE);
	model.flip_at = 9 * PAGE + 1;
	close_engine();
	start_engine(true);
	segment = again(&model.copies[0].uuid);
	ck_assert_int_eq(read_byte(segment, 9 * PAGE, &err), -EBADMSG);
	ck_assert_ptr_nonnull(strstr(err.text, "do not match their checksum"));
	model.flip_at = UINT64_MAX;
	model.read_error = -ETIMEDOUT;
	ck_assert_int_eq(read_byte(segment, 9 * PAGE, &err), -EBADMSG);
	model.read_error = 0;
	check_all(segment);
}
END_TEST

START_TEST(without_a_reader_the_error_names_the_cloud)
{
	struct engine_segment *segment = make_final();
	struct uuid uuid = *engine_segment_uuid(segment);
	struct reterr err = {};
	ck_assert_int_eq(engine_evict(e, segment, 0, UINT64_MAX, nullptr), 0);
	close_engine();
	start_engine(false);
	segment = again(&uuid);
	ck_assert_uint_eq(remote_of(segment), PART); /* known at once, without a read */
	ck_assert_int_eq(read_byte(segment, 5, &err), -EIO);
	ck_assert_ptr_nonnull(strstr(err.text, "cloud.conf"));
	check_bytes(segment, PART, 1000, 0);
}
END_TEST

START_TEST(atoms_and_sums_of_an_evicted_part_are_local)
{
	struct engine_segment *segment = make_final();
	struct engine_frame frames[200];
	struct engine_sum before[10], after[10];
	size_t n;

	ck_assert_int_eq(engine_sums(e, segment, 0, 9 << 20, before, 9, &n), 0);
	ck_assert_uint_eq(n, 9);
	for (uint64_t start = 0; start < 3 * PART; start += PART)
		ck_assert_int_eq(engine_evict(e, segment, start, UINT64_MAX, nullptr), 0);
	ck_assert_int_eq(engine_frames(e, segment, 0, frames, 200, &n), 0);
	ck_assert_uint_eq(n, ATOMS);
	ck_assert_int_eq(engine_sums(e, segment, 0, 9 << 20, after, 9, &n), 0);
	ck_assert_uint_eq(n, 9);
	for (size_t i = 0; i < n; i++)
		ck_assert(hash_equal(&before[i].hash, &after[i].hash));
	ck_assert_uint_eq(model.reads, 0);
	ck_assert_int_eq(engine_frame_at(e, segment, frames[60].offset, &frames[0]), 0);
	ck_assert_uint_eq(frames[0].size, ATOM);
}
END_TEST

START_TEST(open_or_needed_parts_are_not_evicted)
{
	struct engine_segment *segment = make_foreign(PART + (300 << 10));
	struct reterr err = {};
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	ck_assert_int_eq(engine_evict(e, segment, PART, UINT64_MAX, &err), -EBUSY);
	ck_assert_ptr_nonnull(strstr(err.text, "not sealed"));
	ck_assert_int_eq(engine_seal(e, nullptr, nullptr), 0);
	/* Its 300 KiB are all of the last MiB. */
	ck_assert_int_eq(engine_evict(e, segment, PART, UINT64_MAX, &err), -EBUSY);
	ck_assert_ptr_nonnull(strstr(err.text, "append"));
	ck_assert_int_eq(engine_evict(e, segment, 0, UINT64_MAX, &err), 0);
}
END_TEST

/*
 * The tail of a segment that can grow stays local, so no append, seal or recovery reads from the
 * remote.
 */
START_TEST(an_evicted_foreign_segment_grows_without_the_cloud)
{
	static const uint64_t sizes[] = {PART - 5, PART, PART + 5, 3 * PART / 2, (1 << 20) + 1};
	for (size_t i = 0; i < sizeof(sizes) / sizeof(*sizes); i++) {
		teardown();
		setup();
		struct engine_segment *segment = make_foreign(sizes[i]);
		uint64_t last = (sizes[i] - 1) / PART * PART;
		ck_assert_int_eq(engine_seal(e, nullptr, nullptr), 0);
		remote_model_copy(&model, e, segment);
		for (uint64_t start = 0; start <= last; start += PART) {
			int r = engine_evict(e, segment, start, UINT64_MAX, nullptr);
			ck_assert(r == 0 || (r == -EBUSY && start == last));
		}
		ck_assert_uint_gt(remote_of(segment), 0);
		close_engine();

		start_engine(false);
		segment = again(&foreign_uuid);
		ck_assert_int_eq(append_foreign(segment, 3000), 0);
		ck_assert_int_eq(engine_sync(e, nullptr), 0);
		engine_abandon(e);
		start_engine(false); /* recovery, and sealing of the new part */
		segment = again(&foreign_uuid);
		ck_assert_int_eq(append_foreign(segment, 2 << 20), 0);
		ck_assert_int_eq(engine_seal(e, nullptr, nullptr), 0);
		struct engine_stats stats;
		engine_stats(e, &stats);
		ck_assert(!stats.read_only);
		close_engine();

		model.reads = 0;
		start_engine(true);
		segment = again(&foreign_uuid);
		uint64_t length = sizes[i] + 3000 + (2 << 20);
		uint8_t *data = malloc(length);
		size_t got;
		ck_assert_int_eq(engine_read(e, segment, data, length, 0, 0, &got, nullptr), 0);
		ck_assert_uint_eq(got, length);
		check_filled(data, length);
		/* The checksum of a MiB that spans several parts is correct too. */
		struct engine_sum sums[16];
		ck_assert_int_eq(engine_sums(e, segment, 0, UINT64_MAX, sums, 16, &got), 0);
		for (size_t k = 0; k < got; k++) {
			struct hash hash = hash_of(data + sums[k].offset, sums[k].length);
			ck_assert(hash_equal(&hash, &sums[k].hash));
		}
		free(data);
	}
}
END_TEST

/*
 * The bytes from FROM on must be local: the uploader reads the last block again once it is full,
 * and every byte that is not uploaded yet.
 */
static void check_local(struct engine_segment *segment, uint64_t from)
{
	const struct remote_copy *copy = remote_model_find(&model, engine_segment_uuid(segment));

	model.reads = 0;
	check_bytes(segment, from, (size_t)(copy->length - from), ENGINE_READ_DISK);
	ck_assert_uint_eq(model.reads, 0);
}

START_TEST(the_unfinished_block_of_an_evicted_part_stays)
{
	constexpr int BIG = 4 << 20;
	static const uint64_t sizes[] = {3 * BIG - 1, 3 * BIG, 3 * BIG + 1, 3 * BIG + (5 << 19)};

	for (size_t i = THOROUGH ? 0 : 2; i < sizeof(sizes) / sizeof(*sizes); i++) {
		struct engine_part part;
		teardown();
		block_size = BIG;
		setup();
		struct engine_segment *segment = make_foreign(sizes[i]);
		ck_assert_int_eq(engine_seal(e, nullptr, nullptr), 0);
		remote_model_copy(&model, e, segment);
		ck_assert_uint_eq(engine_parts(e, &part, 1), 1);
		ck_assert_uint_le(part.away, sizes[i] - sizes[i] % BIG);
		ck_assert_int_eq(engine_evict(e, segment, 0, UINT64_MAX, nullptr), 0);
		check_local(segment, sizes[i] - sizes[i] % BIG);
		check_all(segment);

		/*
		 * The segment grows, so the marker's copy of the now full block can be evicted too.
		 */
		close_engine();
		start_engine(true);
		segment = again(&foreign_uuid);
		ck_assert_int_eq(append_foreign(segment, 2 * BIG), 0);
		ck_assert_int_eq(engine_seal(e, nullptr, nullptr), 0);
		remote_model_copy(&model, e, segment);
		background_stop(
			e); /* Otherwise the background thread might preallocate space for roots meanwhile. */
		uint64_t used = engine_disk_used(e);
		int r = engine_evict(e, segment, 0, UINT64_MAX, nullptr);
		ck_assert_int_eq(r, 0);
		ck_assert_uint_lt(engine_disk_used(e), used);
		ck_assert_int_eq(engine_evict(e, segment, 0, UINT64_MAX, nullptr), -ENOENT);
		ck_assert_uint_eq(remote_of(segment), sizes[i]);
		check_all(segment);
		check_local(segment, (sizes[i] + 2 * BIG) / BIG * BIG);
		close_engine();
		ck_assert_uint_eq(check(true, false, true).problems, 0);
		start_engine(true);
	}
}
END_TEST

/* The caller vouches only that the bytes below part.away are in the remote. */
START_TEST(no_more_is_evicted_than_requested)
{
	struct engine_part part;
	struct engine_segment *segment = make_foreign(PART - 5);

	ck_assert_int_eq(engine_seal(e, nullptr, nullptr), 0);
	ck_assert_uint_eq(engine_parts(e, &part, 1), 1);
	ck_assert_int_eq(append_foreign(segment, PART), 0);
	ck_assert_int_eq(engine_seal(e, nullptr, nullptr), 0);
	remote_model_copy(&model, e, segment);
	ck_assert_int_eq(engine_evict(e, segment, 0, part.away, nullptr), 0);
	check_local(segment, part.away);
	check_all(segment);
	ck_assert_int_eq(engine_evict(e, segment, 0, part.away, nullptr), -EBUSY);
}
END_TEST

START_TEST(many_open_parts_take_little_of_a_small_disk_max)
{
	constexpr int MANY = 27;
	const struct uuid nobody = {{}};

	disk_max = 64 << 20;
	close_engine();
	start_engine(true);
	for (unsigned i = 0; i < MANY; i++) {
		struct engine_segment *segment;
		struct uuid name = nobody;
		name.bytes[0] = (uint8_t)(i + 1);
		ck_assert_int_eq(engine_segment_create(e, &name, &segment), 0);
		ck_assert_int_eq(append_foreign(segment, 1000), 0);
	}
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	ck_assert_uint_lt(engine_disk_used(e), disk_max / 2);
}
END_TEST

START_TEST(only_large_open_parts_are_sealed_for_eviction)
{
	struct engine_segment *large = make_foreign(3 << 20), *small = append_atoms(1, ATOM);
	struct engine_segment_info info;

	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	ck_assert_int_eq(engine_seal_large(e, nullptr), 0);
	engine_segment_info(e, large, &info);
	ck_assert_int_eq(info.state, ENGINE_SEGMENT_SEALED);
	engine_segment_info(e, small, &info);
	ck_assert_int_ne(info.state, ENGINE_SEGMENT_SEALED);
}
END_TEST

START_TEST(a_frame_header_across_the_end_of_an_evicted_part)
{
	for (unsigned over = 1; over < ENGINE_FRAME_HEADER_SIZE; over++) {
		teardown();
		setup();
		struct engine_segment *segment;
		uint8_t *frame = calloc(1, PART), header[ENGINE_FRAME_HEADER_SIZE] = {1};
		/* A frame that leaves space for OVER bytes of the next one's header. */
		uint64_t size = (1u << 20) - ENGINE_FRAME_HEADER_SIZE - over;
		memcpy(frame, &size, sizeof(size));
		struct iovec iov[2] = {{frame, (1u << 20) - over}, {header, over}};
		ck_assert_int_eq(engine_segment_create(e, &foreign_uuid, &segment), 0);
		ck_assert_int_eq(engine_segment_append(e, segment, iov, 1, nullptr), 0);
		ck_assert_int_eq(engine_segment_append(e, segment, &iov[1], 1, nullptr), 0);
		ck_assert_int_eq(engine_seal(e, nullptr, nullptr), 0);
		remote_model_copy(&model, e, segment);
		ck_assert_int_eq(engine_evict(e, segment, 0, UINT64_MAX, nullptr), 0);
		close_engine();
		start_engine(false);
		segment = again(&foreign_uuid);
		iov[0] = (struct iovec){header + over, ENGINE_FRAME_HEADER_SIZE - over};
		iov[1] = (struct iovec){frame, 1};
		ck_assert_int_eq(engine_segment_append(e, segment, iov, 2, nullptr), 0);
		engine_abandon(e);
		start_engine(false);
		segment = again(&foreign_uuid);
		ck_assert_int_eq(engine_segment_append(e, segment, iov, 2, nullptr) < 0, 0);
		ck_assert_int_eq(engine_seal(e, nullptr, nullptr), 0);
		struct engine_segment_info info;
		engine_segment_info(e, segment, &info);
		ck_assert(info.state == ENGINE_SEGMENT_SEALED);
		free(frame);
	}
}
END_TEST

static int unlink_of(struct engine_segment *segment, uint64_t start)
{
	char text[UUID_TEXT_LENGTH + 1], path[DISK_PATH_MAX];
	(void)snprintf(path, sizeof(path), "segments/%s/%020llu",
		       uuid_format(engine_segment_uuid(segment), text), (unsigned long long)start);
	return disk_unlink(disk, path);
}

/* The part at PART is recorded as corrupt, and only the remote can supply it. */
static void check_only_remote(struct engine_segment *segment, struct reterr *err)
{
	model.read_error = -ENOENT;
	ck_assert_int_eq(read_byte(segment, PART + 5, err), -EBADMSG);
	model.read_error = 0;
	check_bytes(segment, PART, 1000, 0);
	ck_assert(damage_find(segment, ENGINE_DAMAGE_CORRUPT, PART, PART + 1, nullptr));
}

START_TEST(a_missing_part_without_a_marker_is_damage)
{
	struct engine_segment *segment = make_final();
	struct uuid uuid = *engine_segment_uuid(segment);
	struct reterr err = {};
	ck_assert_int_eq(engine_evict(e, segment, 0, UINT64_MAX, nullptr),
			 0); /* its neighbour is no excuse */
	close_engine();
	start_engine(true);
	segment = again(&uuid);
	ck_assert_int_eq(unlink_of(segment, PART), 0);
	ck_assert_int_eq(engine_evict(e, segment, PART, UINT64_MAX, &err), -EBADMSG);
	close_engine();
	start_engine(true);
	segment = again(&uuid);
	check_only_remote(segment, &err);
	ck_assert_ptr_nonnull(strstr(err.text, "missing"));
	ck_assert_int_eq(engine_check_writable(e, nullptr), -EROFS);
	ck_assert_uint_eq(remote_of(segment), PART);
}
END_TEST

START_TEST(a_part_with_a_damaged_table_is_not_evicted)
{
	struct engine_segment *segment = make_final();
	struct uuid uuid = *engine_segment_uuid(segment);
	char text[UUID_TEXT_LENGTH + 1], path[DISK_PATH_MAX];
	struct disk_file *file;
	uint8_t wrong = 0xee;
	close_engine();
	(void)snprintf(path, sizeof(path), "sealed/%s/%020d.table", uuid_format(&uuid, text), PART);
	ck_assert_int_eq(disk_open(disk, path, DISK_WRITE, &file), 0);
	ck_assert_int_eq(disk_write_flush(file, &wrong, 1, 140), 0);
	disk_close(file);
	start_engine(true);
	segment = again(&uuid);
	ck_assert_int_eq(engine_evict(e, segment, PART, UINT64_MAX, nullptr), -EBADMSG);
	ck_assert(has_file("segments", segment, PART, ""));
}
END_TEST

/* ---- Which parts, and what is used ---- */

START_TEST(parts_are_listed_in_lru_order)
{
	struct engine_segment *segment = make_final();
	struct engine_part parts[8];
	uint8_t byte;
	size_t got;

	ck_assert_uint_eq(engine_parts(e, parts, 8), 3);
	for (unsigned i = 0; i < 3; i++) {
		static const uint64_t order[] = {PART, 0, 2 * PART};
		fake_clock_advance_ms(&fake, 10);
		ck_assert_int_eq(engine_read(e, segment, &byte, 1, order[i], 0, &got, nullptr), 0);
	}
	ck_assert_uint_eq(engine_parts(e, parts, 8), 3);
	ck_assert_uint_eq(parts[0].start, PART);
	ck_assert_uint_eq(parts[1].start, 0);
	ck_assert_uint_eq(parts[2].start, 2 * PART);
	ck_assert_uint_eq(parts[0].size, PART);
	ck_assert_uint_eq(engine_parts(e, parts, 2), 2);
	ck_assert_uint_eq(parts[1].start, 0);
	ck_assert_uint_eq(engine_parts(e, parts, 1), 1);
	ck_assert_uint_eq(parts[0].start, PART);
	ck_assert_uint_eq(engine_parts(e, parts, 0), 0);
	ck_assert_int_eq(engine_evict(e, segment, PART, UINT64_MAX, nullptr), 0);
	ck_assert_uint_eq(engine_parts(e, parts, 8), 2);
	ck_assert_uint_eq(parts[0].start, 0);
}
END_TEST

START_TEST(a_newly_sealed_part_is_evicted_last)
{
	struct engine_segment *old = make_final();
	struct engine_part parts[4];

	check_all(old);
	fake_clock_advance_ms(&fake, 10);
	struct engine_segment *young = make_foreign(PART);
	ck_assert_int_eq(engine_seal(e, young, nullptr), 0);
	ck_assert_uint_eq(engine_parts(e, parts, 4), 4);
	ck_assert_ptr_eq(parts[0].segment, old);
	ck_assert_ptr_eq(parts[3].segment, young);
}
END_TEST

struct usage {
	uint64_t bytes;
	char dir[DISK_PATH_MAX];
};

static int add_usage(void *arg, const char *name, bool is_dir)
{
	struct usage *usage = arg, sub;
	char path[DISK_PATH_MAX];
	struct disk_file *file;
	uint64_t size;
	(void)snprintf(path, sizeof(path), "%.90s%s%.90s", usage->dir, usage->dir[0] ? "/" : "",
		       name);
	if (is_dir) {
		sub.bytes = 0;
		(void)snprintf(sub.dir, sizeof(sub.dir), "%s", path);
		ck_assert_int_eq(disk_list(disk, path, add_usage, &sub), 0);
		usage->bytes += sub.bytes;
		return 0;
	}
	if (strcmp(name, "reserve") == 0 || strcmp(name, "spare") == 0)
		return 0;
	ck_assert_int_eq(disk_open(disk, path, DISK_READ, &file), 0);
	ck_assert_int_eq(disk_size(file, &size), 0);
	disk_close(file);
	usage->bytes += size;
	return 0;
}

START_TEST(reported_usage_approximates_the_disk)
{
	struct engine_segment *segment = make_final();
	background_stop(
		e); /* Otherwise the background thread might preallocate space for roots meanwhile. */
	for (unsigned round = 0; round < 3; round++) {
		struct usage usage = {};
		uint64_t used = engine_disk_used(e);
		ck_assert_int_eq(disk_list(disk, "", add_usage, &usage), 0);
		ck_assert_uint_lt(used, usage.bytes + (64 << 10));
		ck_assert_uint_gt(used, usage.bytes - (64 << 10));
		if (round < 2)
			ck_assert_int_eq(
				engine_evict(e, segment, round * PART, UINT64_MAX, nullptr), 0);
	}
}
END_TEST

/* ---- Removal, check, repair ---- */

static void *count_evictable(void *arg)
{
	struct engine_part part;

	*(uint64_t *)arg = engine_parts(e, &part, 1) == 1 ? engine_disk_evictable(e) : 0;
	return nullptr;
}

START_TEST(totals_follow_changes_without_visiting_evicted_segments)
{
	struct engine_segment *evicted = make_final();
	struct engine_part part;

	while (engine_parts(e, &part, 1) == 1)
		ck_assert_int_eq(engine_evict(e, part.segment, part.start, part.away, nullptr), 0);
	ck_assert_uint_eq(engine_disk_evictable(e), 0);
	struct engine_segment *local = make_final();
	uint64_t evictable = 0;
	pthread_t counter;
	segment_lock(evicted); /* a walk would block */
	ck_assert_int_eq(pthread_create(&counter, nullptr, count_evictable, &evictable), 0);
	ck_assert_int_eq(pthread_join(counter, nullptr), 0);
	segment_unlock(evicted);
	ck_assert_uint_gt(evictable, 2 * PART);
	engine_set_resident(local, true);
	ck_assert_uint_eq(engine_disk_evictable(e), 0);
	close_engine();
	start_engine(true);
	ck_assert_uint_eq(engine_disk_evictable(e), evictable);
}
END_TEST

START_TEST(a_removed_segment_leaves_no_marker)
{
	struct engine_segment *segment = make_final();
	ck_assert_int_eq(engine_evict(e, segment, 0, UINT64_MAX, nullptr), 0);
	ck_assert_int_eq(engine_segment_remove(e, segment), 0);
	ck_assert(!has_file("sealed", segment, 0, ".remote"));
	ck_assert_int_eq(engine_evict(e, segment, PART, UINT64_MAX, nullptr), -ENOENT);
	struct engine_stats stats;
	engine_stats(e, &stats);
	ck_assert_uint_eq(stats.bytes_remote, 0);
}
END_TEST

static void print_finding(void *, const struct reterr *finding, bool)
{
	(void)fprintf(stderr, "%s\n", finding->text);
}

static struct engine_fsck_result check(bool deep, bool repair, bool with_reader)
{
	struct engine_fsck_result result;
	struct engine_fsck_options options = {.deep = deep,
					      .repair = repair,
					      .found = print_finding,
					      .reader = with_reader ? &model.reader : nullptr};
	ck_assert_int_eq(engine_fsck(disk, &options, &result, nullptr), 0);
	return result;
}

START_TEST(fsck_recognizes_evicted_parts)
{
	struct engine_segment *segment = make_final();
	struct engine_segment_info info;
	engine_segment_info(e, segment, &info);
	ck_assert_int_eq(engine_evict(e, segment, PART, UINT64_MAX, nullptr), 0);
	close_engine();

	struct engine_fsck_result result = check(false, false, false);
	ck_assert_uint_eq(result.problems, 0);
	ck_assert_uint_eq(result.parts, 3);
	ck_assert_uint_eq(result.parts_remote, 1);
	ck_assert_uint_eq(result.bytes_remote, PART);
	ck_assert_uint_eq(result.segments_remote, 1);
	ck_assert_uint_eq(result.frames, ATOMS);
	result = check(true, false, false);
	ck_assert_uint_eq(result.problems, 0);
	ck_assert_uint_eq(result.bytes_unverified, PART);
	ck_assert_uint_eq(result.bytes_verified, info.length - PART);
	result = check(true, false, true);
	ck_assert_uint_eq(result.problems, 0);
	ck_assert_uint_eq(result.bytes_unverified, 0);
	ck_assert_uint_eq(result.bytes_verified, info.length);
	model.flip_at = PART + 100;
	result = check(true, false, true);
	ck_assert_uint_eq(result.problems, 1);
	start_engine(true);
}
END_TEST

static void overwrite(const char *path, uint64_t at)
{
	struct disk_file *file;
	uint8_t wrong[16] = {0xee, 0xee};
	ck_assert_int_eq(disk_open(disk, path, DISK_WRITE, &file), 0);
	ck_assert_int_eq(disk_write_flush(file, wrong, sizeof(wrong), at), 0);
	disk_close(file);
}

/* The catalogue is lost entirely: it is rebuilt from the directories, eviction markers included. */
START_TEST(repair_of_the_catalogue_finds_evicted_parts)
{
	struct engine_segment *segment = make_final();
	struct uuid uuid = *engine_segment_uuid(segment);
	for (uint64_t start = 0; start < 3 * PART; start += PART)
		ck_assert_int_eq(engine_evict(e, segment, start, UINT64_MAX, nullptr), 0);
	/* A first append that failed leaves this. */
	ck_assert_int_eq(disk_mkdir(disk, "segments/00000000-0000-4000-8000-000000000001"), 0);
	close_engine();
	ck_assert_int_eq(disk_unlink(disk, "catalogue.mirror"), 0);
	overwrite("catalogue", 8);
	overwrite("catalogue", 4096);
	overwrite("catalogue", 4096 + 128);
	struct engine_fsck_result result = check(false, true, false);
	ck_assert_uint_eq(result.fixed, result.problems);
	ck_assert_uint_gt(result.problems, 0);

	model.reads = 0;
	start_engine(true);
	ck_assert_uint_eq(model.reads, 0);
	segment = again(&uuid);
	struct engine_segment_info info;
	engine_segment_info(e, segment, &info);
	ck_assert_uint_eq(info.remote, info.length);
	check_all(segment);
	struct engine_stats stats;
	engine_stats(e, &stats);
	ck_assert_uint_eq(stats.segments, 1);
	ck_assert(!stats.read_only);
	close_engine();
	start_engine(false); /* and it is noted in the new catalogue */
	ck_assert_uint_eq(remote_of(again(&uuid)), info.length);
}
END_TEST

START_TEST(repair_does_not_take_a_remote_part_with_a_bad_table_for_an_open_one)
{
	struct engine_segment *segment = make_final();
	struct uuid uuid = *engine_segment_uuid(segment);
	char text[UUID_TEXT_LENGTH + 1], path[DISK_PATH_MAX];
	ck_assert_int_eq(engine_evict(e, segment, PART, UINT64_MAX, nullptr), 0);
	close_engine();
	(void)snprintf(path, sizeof(path), "sealed/%s/%020d.table", uuid_format(&uuid, text), PART);
	overwrite(path, 140);
	struct engine_fsck_result result = check(false, true, false);
	ck_assert_uint_eq(result.problems, 1);
	ck_assert_uint_eq(result.fixed, 0);
	start_engine(true);
	segment = again(&uuid);
	check_bytes(segment, 0, PART, 0);
	check_bytes(segment, 2 * PART, 1000, 0);
	check_only_remote(segment, nullptr);
}
END_TEST

START_TEST(a_marker_of_the_wrong_size_is_damage)
{
	struct engine_segment *segment = make_foreign(3 * PART / 2);
	char text[UUID_TEXT_LENGTH + 1], path[DISK_PATH_MAX];
	struct disk_file *file;
	ck_assert_int_eq(engine_seal(e, nullptr, nullptr), 0);
	remote_model_copy(&model, e, segment);
	ck_assert_int_eq(engine_evict(e, segment, PART, UINT64_MAX, nullptr), 0);
	close_engine();
	(void)snprintf(path, sizeof(path), "sealed/%s/%020d.remote",
		       uuid_format(&foreign_uuid, text), PART);
	ck_assert_int_eq(disk_open(disk, path, DISK_WRITE, &file), 0);
	ck_assert_int_eq(disk_truncate(file, 100), 0);
	disk_close(file);
	ck_assert_uint_eq(check(false, false, false).problems, 1);
	start_engine(true);
	check_only_remote(again(&foreign_uuid), nullptr);
}
END_TEST

/* ---- Together ---- */

static atomic_bool stop_reading;

static void *read_main(void *arg)
{
	struct engine_segment *segment = arg;
	const struct remote_copy *copy = remote_model_find(&model, engine_segment_uuid(segment));
	unsigned seed = 1;
	uint8_t *data = malloc(300000);
	while (!atomic_load(&stop_reading)) {
		size_t got, size = (size_t)rand_r(&seed) % 300000;
		uint64_t at = (uint64_t)rand_r(&seed) % (copy->length - size);
		ck_assert_int_eq(engine_read(e, segment, data, size, at, 0, &got, nullptr), 0);
		ck_assert_mem_eq(data, copy->data + at, size);
	}
	free(data);
	return nullptr;
}

START_TEST(eviction_during_reads)
{
	struct engine_segment *segments[4];
	pthread_t threads[4];
	atomic_store(&stop_reading, false);
	for (unsigned i = 0; i < 4; i++)
		segments[i] = make_final();
	for (unsigned i = 0; i < 4; i++)
		ck_assert_int_eq(pthread_create(&threads[i], nullptr, read_main, segments[i / 2]),
				 0);
	for (unsigned i = 0; i < 4; i++)
		for (uint64_t start = 0; start < 3 * PART; start += PART)
			ck_assert_int_eq(engine_evict(e, segments[i], start, UINT64_MAX, nullptr),
					 0);
	atomic_store(&stop_reading, true);
	for (unsigned i = 0; i < 4; i++)
		ck_assert_int_eq(pthread_join(threads[i], nullptr), 0);
	/* No removed file stays open: the memory disk holds only files that have names. */
	for (unsigned i = 0; i < 4; i++)
		ck_assert_uint_eq(
			remote_of(segments[i]),
			remote_model_find(&model, engine_segment_uuid(segments[i]))->length);
}
END_TEST

/* Eviction works on a full disk. */
START_TEST(eviction_on_a_full_disk)
{
	struct disk_space space;
	teardown();
	setup_on(sim_disk_new(3));
	struct engine_segment *segment = make_final(), *foreign = make_foreign(2 * PART);
	ck_assert_int_eq(engine_seal(e, nullptr, nullptr), 0);
	remote_model_copy(&model, e, foreign);
	ck_assert_int_eq(disk->ops->space(disk, &space), 0);
	sim_disk_set_space(disk, space.total - space.available);
	ck_assert_int_eq(append_foreign(foreign, 1 << 20), -ENOSPC);
	ck_assert_int_eq(engine_evict(e, foreign, PART, UINT64_MAX, nullptr), 0);
	ck_assert_int_eq(engine_evict(e, segment, PART, UINT64_MAX, nullptr), 0);
	ck_assert_int_eq(append_foreign(foreign, 1 << 20), 0);
	check_all(segment);
	check_all(foreign);
}
END_TEST

START_TEST(eviction_is_atomic_under_enomem)
{
	struct engine_segment *segment = make_final();
	bool failed = true;
	unsigned n = 0;
	background_stop(e); /* Allocations of the engine's threads would count, too. */
	while (failed) {
		struct engine_part part;
		fault_alloc_fail(++n);
		int r = engine_evict(e, segment, PART, UINT64_MAX, nullptr);
		failed = fault_alloc_stop();
		ck_assert_msg(r == 0 || r == -ENOMEM || (r == -ENOENT && n > 1), "%d", r);
		check_all(segment);
		fault_alloc_fail(n);
		(void)engine_parts(e, &part, 1);
		(void)engine_disk_used(e);
		(void)fault_alloc_stop();
		struct engine_stats stats;
		engine_stats(e, &stats);
		ck_assert(!stats.read_only);
	}
	ck_assert_uint_gt(n, 3);
	ck_assert_uint_eq(remote_of(segment), PART);
}
END_TEST

static atomic_uint evicted;

static void *grow_main(void *arg)
{
	struct engine_segment *segment = arg;
	for (unsigned i = 0; i < 40; i++) {
		/* The growth must not be over before the other thread has had its turn. */
		while (i == 20 && atomic_load(&evicted) == 0)
			poll_pause();
		ck_assert_int_eq(append_foreign(segment, 1 << 20), 0);
		if (i % 4 == 3)
			ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
	}
	atomic_store(&stop_reading, true);
	return nullptr;
}

START_TEST(eviction_during_appends)
{
	struct engine_segment *segment = make_foreign(PART);
	pthread_t thread;
	atomic_store(&stop_reading, false);
	atomic_store(&evicted, 0);
	ck_assert_int_eq(pthread_create(&thread, nullptr, grow_main, segment), 0);
	while (!atomic_load(&stop_reading)) {
		struct engine_part parts[4];
		size_t n = engine_parts(e, parts, 4);
		for (size_t i = 0; i < n; i++) {
			int r = engine_evict(e, segment, parts[i].start, UINT64_MAX, nullptr);
			ck_assert(r == 0 || r == -EBUSY);
			atomic_fetch_add(&evicted, r == 0);
		}
	}
	ck_assert_int_eq(pthread_join(thread, nullptr), 0);
	ck_assert_uint_gt(atomic_load(&evicted), 0);
	close_engine();
	start_engine(false);
	struct engine_segment_info info;
	engine_segment_info(e, again(&foreign_uuid), &info);
	ck_assert_uint_eq(info.length, PART + 40 * (1 << 20));
	ck_assert_uint_gt(info.remote, 0);
}
END_TEST

/* ---- The power fails ------------------------------------------------------------------------ */

/*
 * A final segment and a client segment have their parts evicted one by one, with appends in
 * between. The power fails after every operation: all acknowledged bytes are local or have an
 * eviction marker.
 */
static bool work(struct uuid *own, uint64_t *foreign_length)
{
	struct engine_segment *segment = again(own), *foreign = again(&foreign_uuid);
	static const uint64_t starts[] = {PART, 0, 2 * PART};
	for (unsigned i = 0; i < 3; i++) {
		if (engine_evict(e, segment, starts[i], UINT64_MAX, nullptr) < 0)
			return false;
		int r = engine_evict(e, foreign, i == 1 ? PART : 0, UINT64_MAX, nullptr);
		if (r < 0 && r != -ENOENT)
			return false;
		if (append_foreign(foreign, 70000) < 0 || engine_sync(e, nullptr) < 0)
			return false;
		*foreign_length += 70000;
		if (i == 1 && engine_seal(e, nullptr, nullptr) < 0)
			return false;
	}
	return true;
}

static void check_after(const struct uuid *own, uint64_t foreign_length, uint64_t own_length)
{
	struct reterr err = {};
	struct engine_stats stats;
	uint8_t *data = malloc(3 * PART);
	size_t got;
	ck_assert_uint_eq(check(true, false, true).problems, 0);
	model.reads = 0;
	start_engine(true);
	ck_assert_uint_eq(model.reads, 0); /* opening needs no cloud */
	engine_stats(e, &stats);
	ck_assert_msg(!stats.read_only, "%s", stats.read_only_reason);
	check_bytes(again(own), 0, own_length, 0);
	struct engine_segment *foreign = again(&foreign_uuid);
	int r = engine_read(e, foreign, data, foreign_length, 0, 0, &got, &err);
	ck_assert_msg(r == 0 && got == foreign_length, "%d %s", r, err.text);
	check_filled(data, got);
	free(data);
	ck_assert_int_eq(append_foreign(foreign, 5000), 0);
	close_engine();
}

/* Each power cut costs three starts and a read of every byte. */
constexpr int CUT_STEP = THOROUGH ? 1 : 60;

START_TEST(a_power_cut_leaves_every_part_or_its_marker)
{
	struct uuid own = {{}};
	uint64_t own_length = 0;
	bool done = false;
	unsigned cuts = 0;

	teardown();
	for (uint64_t cut = 0; !done; cut += CUT_STEP, cuts++) {
		uint64_t foreign_length = PART + PART / 2;
		setup_on(sim_disk_new(cut));
		struct engine_segment *segment = make_final();
		own = *engine_segment_uuid(segment);
		own_length = remote_model_find(&model, &own)->length;
		segment = make_foreign(foreign_length);
		ck_assert_int_eq(engine_seal(e, nullptr, nullptr), 0);
		remote_model_copy(&model, e, segment);
		sim_disk_cut_after(disk, cut);
		done = work(&own, &foreign_length);
		engine_abandon(e);
		struct disk *before = disk;
		for (uint64_t crash = 0; crash < 3; crash++) {
			disk = sim_disk_crash(before, cut * 3 + crash);
			check_after(&own, foreign_length, own_length);
			disk_free(disk);
		}
		disk_free(before);
		remote_model_done(&model);
	}
	ck_assert_uint_gt(cuts, 40 / CUT_STEP);
	setup();
}
END_TEST

static uint64_t final_length[64]; /* of segments that were final, by their numbers */

static void note_final(struct engine_segment *segment)
{
	struct engine_segment_info info;

	engine_segment_info(e, segment, &info);
	ck_assert_uint_lt(info.number, 64);
	if (final_length[info.number])
		ck_assert_uint_eq(final_length[info.number], info.length);
	if (info.final)
		final_length[info.number] = info.length;
}

/* What the uploader does while an append waits for space that nothing else can free. */
static int evict_all(void *)
{
	struct engine_part parts[8];

	engine_roll(e, ENGINE_CLASS_LOG);
	ck_assert_int_eq(engine_seal(e, nullptr, nullptr), 0);
	size_t n = engine_parts(e, parts, 8);
	for (size_t i = 0; i < n; i++) {
		note_final(parts[i].segment);
		remote_model_copy(&model, e, parts[i].segment);
		ck_assert_int_eq(
			engine_evict(e, parts[i].segment, parts[i].start, UINT64_MAX, nullptr), 0);
	}
	return n ? 0 : -ENOSPC;
}

/*
 * The segment's own parts must be evicted. By _i, the append begins a new part or extends an open
 * one.
 */
START_TEST(waiting_for_space_blocks_nothing_else)
{
	const uint64_t size = 2 * PART - (_i ? 1 << 20 : 0);

	disk_max = PART;
	close_engine();
	start_engine(true);
	struct engine_segment *segment = make_foreign(size);
	if (!_i)
		ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
	ck_assert_int_eq(append_foreign(segment, PART / 2), 0);
	ck_assert_uint_gt(remote_of(segment), 0);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	remote_model_copy(&model, e, segment);
	const struct remote_copy *copy = remote_model_find(&model, &foreign_uuid);
	ck_assert_uint_eq(copy->length, size + PART / 2);
	check_filled(copy->data, copy->length);
	close_engine();
	start_engine(true);
	check_all(again(&foreign_uuid));
}
END_TEST

static int read_import(void *, void *data, size_t size, uint64_t offset)
{
	struct engine_part part;

	ck_assert_uint_eq(engine_parts(e, &part, 1), 0);
	fill(data, size, offset);
	return 0;
}

/*
 * The remote may hold other bytes under this UUID, which are not compared yet; so the import cannot
 * wait for eviction either.
 */
START_TEST(a_segment_being_imported_is_not_evicted)
{
	disk_max = PART;
	close_engine();
	start_engine(true);
	ck_assert_int_eq(
		engine_import_from(e, &foreign_uuid, 4 * PART, read_import, nullptr, nullptr), 0);
	struct engine_segment *segment = again(&foreign_uuid);
	ck_assert_uint_eq(remote_of(segment), 0);
	remote_model_copy(&model, e, segment);
	ck_assert_int_eq(engine_evict(e, segment, PART, UINT64_MAX, nullptr), 0);
	check_all(segment);
}
END_TEST

/*
 * An atom waits for space in a segment that is sealed and then ended: the segment must not become
 * final before the atom arrives.
 */
START_TEST(a_final_segment_gets_no_atom_that_waited_for_space)
{
	disk_max = PART;
	close_engine();
	start_engine(true);
	for (unsigned i = 0; i < 10; i++) {
		struct engine_segment *segment = append_atoms(ATOMS / 10, ATOM);
		ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
	}
	struct engine_segment *segment = nullptr;
	unsigned noted = 0;
	while ((segment = engine_segment_next(e, segment ? engine_segment_number(segment) : 0))) {
		noted += final_length[engine_segment_number(segment)] != 0;
		note_final(segment);
	}
	ck_assert_uint_gt(noted, 0);
}
END_TEST

START_TEST(surveys_decide_which_parts_may_go)
{
	struct engine_part parts[4];

	engine_require_surveys(e, true);
	engine_survey_begin(e);
	struct engine_segment *segment = make_final();
	engine_survey_end(e, 0);
	ck_assert_uint_eq(engine_parts(e, parts, 4), 0); /* sealed during the survey */
	ck_assert(engine_wants_survey(e));

	/* Without the next survey, a store above its limit gives up all but the spared part. */
	engine_survey_begin(e);
	fake_clock_advance_ms(&fake, 60000);
	engine_spare(segment, 0);
	engine_limit_resize(e, (uint64_t)100 * PART);
	ck_assert_uint_eq(engine_parts(e, parts, 4), 0);
	engine_limit_resize(e, PART);
	ck_assert_uint_eq(engine_parts(e, parts, 4), 2);
	engine_survey_end(e, 0);
	ck_assert_uint_eq(engine_parts(e, parts, 4), 2);

	engine_survey_begin(e);
	ck_assert_int_eq(engine_evict(e, segment, 0, PART, nullptr), -EBUSY);
	engine_survey_end(e, 0);
	ck_assert_uint_eq(engine_parts(e, parts, 4), 3);
	ck_assert_uint_eq(parts[2].start, 0); /* it was touched */
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("evict");
	TCase *tcase = tcase_create("evict");

	tcase_set_timeout(tcase, 120);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, an_evicted_part_is_gone_and_reads_as_before);
	tcase_add_test(tcase, long_reads_are_few_and_short_ones_are_cached);
	tcase_add_test(tcase, a_reader_may_return_short_reads);
	tcase_add_test(tcase, wrong_or_missing_remote_data_is_an_error);
	tcase_add_test(tcase, locally_corrupt_data_is_read_remotely);
	tcase_add_test(tcase, without_a_reader_the_error_names_the_cloud);
	tcase_add_test(tcase, atoms_and_sums_of_an_evicted_part_are_local);
	tcase_add_test(tcase, open_or_needed_parts_are_not_evicted);
	tcase_add_test(tcase, an_evicted_foreign_segment_grows_without_the_cloud);
	tcase_add_test(tcase, the_unfinished_block_of_an_evicted_part_stays);
	tcase_add_test(tcase, no_more_is_evicted_than_requested);
	tcase_add_test(tcase, many_open_parts_take_little_of_a_small_disk_max);
	tcase_add_test(tcase, only_large_open_parts_are_sealed_for_eviction);
	tcase_add_test(tcase, a_frame_header_across_the_end_of_an_evicted_part);
	tcase_add_test(tcase, a_missing_part_without_a_marker_is_damage);
	tcase_add_test(tcase, a_part_with_a_damaged_table_is_not_evicted);
	tcase_add_test(tcase, parts_are_listed_in_lru_order);
	tcase_add_test(tcase, a_newly_sealed_part_is_evicted_last);
	tcase_add_test(tcase, reported_usage_approximates_the_disk);
	tcase_add_test(tcase, totals_follow_changes_without_visiting_evicted_segments);
	tcase_add_test(tcase, a_removed_segment_leaves_no_marker);
	tcase_add_test(tcase, fsck_recognizes_evicted_parts);
	tcase_add_test(tcase, repair_of_the_catalogue_finds_evicted_parts);
	tcase_add_test(tcase, repair_does_not_take_a_remote_part_with_a_bad_table_for_an_open_one);
	tcase_add_test(tcase, a_marker_of_the_wrong_size_is_damage);
	tcase_add_test(tcase, surveys_decide_which_parts_may_go);
	tcase_add_test(tcase, eviction_during_reads);
	tcase_add_test(tcase, eviction_on_a_full_disk);
	tcase_add_test(tcase, eviction_is_atomic_under_enomem);
	tcase_add_test(tcase, eviction_during_appends);
	tcase_add_loop_test(tcase, waiting_for_space_blocks_nothing_else, 0, 2);
	tcase_add_test(tcase, a_segment_being_imported_is_not_evicted);
	tcase_add_test(tcase, a_final_segment_gets_no_atom_that_waited_for_space);
	tcase_add_test(tcase, a_power_cut_leaves_every_part_or_its_marker);
	suite_add_tcase(suite, tcase);

	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
