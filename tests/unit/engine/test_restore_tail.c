/* Tails that a disk lost though a witness knows of them: they come back, or the store is read-only. */
#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/le.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/fake_clock.h"
#include "tests/lib/fault_alloc.h"
#include "tests/lib/model/remote_model.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/thorough.h"

constexpr int BLOCK = 64 << 10;
constexpr int PART = 64 * BLOCK;
constexpr int FRAME = 8009;
constexpr int FRAMES = 5;
constexpr int WHOLE = FRAMES * FRAME;
/* Power cuts after every CUT_STEP-th operation, and STATES of the disk after each of them. */
constexpr int CUT_STEP = THOROUGH ? 1 : 3;
constexpr int STATES = THOROUGH ? 3 : 1;

static struct disk *disk;
static struct engine *e;
static struct remote_model model;
static struct fake_clock fake;
static struct engine_options options;
/*
 * Reports come from any thread, including the engine's own; the test reads them when those are
 * idle.
 */
static pthread_mutex_t report_lock = PTHREAD_MUTEX_INITIALIZER;
static unsigned reports;
static struct reterr reported;

static void on_report(void *, const struct reterr *event)
{
	(void)pthread_mutex_lock(&report_lock);
	reports++;
	reported = *event;
	(void)pthread_mutex_unlock(&report_lock);
}

static void format_on(struct disk *new)
{
	const struct engine_format_options format = {.block_size = BLOCK};
	disk = new;
	ck_assert_int_eq(engine_format(disk, &format, nullptr), 0);
	e = open_engine(disk, &options);
}

static void setup(void)
{
	remote_model_init(&model);
	fake_clock_init(&fake);
	reports = 0;
	options = (struct engine_options){.clock = &fake.clock,
					  .reader = &model.reader,
					  .witnesses = true,
					  .report = on_report,
					  .flush_interval_ms = 100000};
	format_on(sim_disk_new(1));
}

static void teardown(void)
{
	engine_abandon(e);
	e = nullptr;
	disk_free(disk);
	remote_model_done(&model);
}

/* ---- Segments ---- */

static const struct uuid foreign_uuid = {{0xf0, 2}};

static uint8_t byte_at(uint64_t offset)
{
	uint64_t in_frame = offset % FRAME;
	if (in_frame < 8)
		return (uint8_t)((uint64_t)(FRAME - ENGINE_FRAME_HEADER_SIZE) >> 8 * in_frame);
	return in_frame == 8 ? ENGINE_FORMAT_RAW : (uint8_t)((offset * 0x9E3779B97F4A7C15u) >> 56);
}

/* Appends bytes [FROM, TO) of the stream to the client segment, and commits them. */
static void append_foreign(uint64_t from, uint64_t to)
{
	struct engine_segment *segment = engine_segment_find(e, &foreign_uuid);
	if (!segment)
		ck_assert_int_eq(engine_segment_create(e, &foreign_uuid, &segment), 0);
	uint8_t *data = malloc(to - from);
	for (uint64_t i = from; i < to; i++)
		data[i - from] = byte_at(i);
	struct iovec iov = {.iov_base = data, .iov_len = to - from};
	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
	free(data);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
}

static void make_foreign(unsigned frames)
{
	for (unsigned i = 0; i < frames; i++)
		append_foreign((uint64_t)i * FRAME, (uint64_t)(i + 1) * FRAME);
	remote_model_copy(&model, e, engine_segment_find(e, &foreign_uuid));
}

static struct uuid append_atom(uint64_t number)
{
	struct engine_pointer pointer;
	uint8_t payload[FRAME - ENGINE_FRAME_HEADER_SIZE];
	for (size_t i = 0; i < sizeof(payload); i++)
		payload[i] = byte_at(number * FRAME + ENGINE_FRAME_HEADER_SIZE + i);
	struct iovec iov = {.iov_base = payload, .iov_len = sizeof(payload)};
	ck_assert_int_eq(engine_append(e, ENGINE_CLASS_LOG, ENGINE_FORMAT_RAW, &iov, 1, &pointer),
			 0);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	return pointer.segment;
}

static struct engine_segment_info info_of(const struct uuid *uuid)
{
	struct engine_segment_info info;
	struct engine_segment *segment = engine_segment_find(e, uuid);
	ck_assert_ptr_nonnull(segment);
	engine_segment_info(e, segment, &info);
	return info;
}

static struct engine_stats stats_of(void)
{
	struct engine_stats stats;
	engine_stats(e, &stats);
	return stats;
}

/* The process dies, and the disk loses what the last commit put at byte AT of the part. */
static void die_and_tear(const struct uuid *uuid, uint64_t at)
{
	char text[UUID_TEXT_LENGTH + 1], path[DISK_PATH_MAX];
	engine_abandon(e);
	(void)snprintf(path, sizeof(path), "segments/%s/%020u", uuid_format(uuid, text), 0U);
	sim_disk_flip(disk, path, at, 0xff);
}

static void check_bytes(const struct uuid *uuid, uint64_t length)
{
	struct reterr err = {};
	uint8_t *data = malloc(length + 1);
	size_t got = 0;
	int r = engine_read(e, engine_segment_find(e, uuid), data, length + 1, 0, ENGINE_READ_DISK,
			    &got, &err);
	ck_assert_msg(r == 0 && got == length, "%d %s, %zu bytes", r, err.text, got);
	for (size_t i = 0; i < got; i++)
		if (data[i] != byte_at(i))
			ck_abort_msg("byte %zu", i);
	free(data);
}

static void check_frames(const struct uuid *uuid, unsigned count)
{
	static struct engine_frame frames[2000];
	size_t got = 0;
	struct engine_segment *segment = engine_segment_find(e, uuid);
	ck_assert_int_eq(engine_frames(e, segment, 0, frames, 2000, &got), 0);
	ck_assert_uint_eq(got, count);
	for (unsigned i = 0; i < count; i++)
		ck_assert_uint_eq(frames[i].offset, (uint64_t)i * FRAME);
	ck_assert_uint_eq(info_of(uuid).frames_end, (uint64_t)count * FRAME);
}

static void print_finding(void *, const struct reterr *finding, bool)
{
	(void)fprintf(stderr, "%s\n", finding->text);
}

static void check_fsck(void)
{
	const struct engine_fsck_options fsck = {.deep = true, .found = print_finding};
	struct engine_fsck_result result;
	ck_assert_int_eq(engine_fsck(disk, &fsck, &result, nullptr), 0);
	ck_assert_uint_eq(result.problems, 0);
}

static int restore(const struct uuid *uuid, uint64_t length, struct reterr *err)
{
	return engine_restore_tail(e, uuid, length, err);
}

static void check_restored(const struct uuid *uuid, uint64_t length)
{
	struct reterr err = {};
	int r = restore(uuid, length, &err);
	ck_assert_msg(r == 0, "%d %s", r, err.text);
	ck_assert_int_eq(engine_tails_restored(e, &err), 0);
	ck_assert_uint_eq(info_of(uuid).durable, length);
	ck_assert_uint_eq(info_of(uuid).length, length);
	check_bytes(uuid, length);
	ck_assert(!stats_of().read_only);
	ck_assert(!stats_of().damaged);
}

/* ---- What comes back ---- */

START_TEST(a_foreign_tail_is_restored)
{
	make_foreign(FRAMES);
	die_and_tear(&foreign_uuid, WHOLE - 100);
	e = open_engine(disk, &options);
	ck_assert_uint_eq(info_of(&foreign_uuid).durable, WHOLE - FRAME);
	ck_assert(!stats_of().read_only);
	check_restored(&foreign_uuid, WHOLE);
	check_frames(&foreign_uuid, FRAMES);
	ck_assert_uint_eq(reports, 1);
	ck_assert_ptr_nonnull(strstr(reported.text, "8009 bytes from byte 32036 on"));

	/* A second restore has nothing to do, and does not read from the remote. */
	model.reads = 0;
	ck_assert_int_eq(restore(&foreign_uuid, WHOLE, nullptr), 0);
	ck_assert_uint_eq(model.reads, 0);
	ck_assert_uint_eq(reports, 1);

	/* Appends continue at the restored end. */
	append_foreign(WHOLE, WHOLE + FRAME);
	check_frames(&foreign_uuid, FRAMES + 1);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	check_fsck();
	e = open_engine(disk, &options);
	check_bytes(&foreign_uuid, WHOLE + FRAME);
	check_frames(&foreign_uuid, FRAMES + 1);
}
END_TEST

START_TEST(a_tail_within_a_frame_is_restored)
{
	make_foreign(3);
	append_foreign(3 * FRAME, 3 * FRAME + 4);
	append_foreign(3 * FRAME + 4, 3 * FRAME + 500);
	remote_model_copy(&model, e, engine_segment_find(e, &foreign_uuid));
	die_and_tear(&foreign_uuid, 3 * FRAME + 300);
	e = open_engine(disk, &options);
	ck_assert_uint_eq(info_of(&foreign_uuid).durable, 3 * FRAME + 4);
	check_restored(&foreign_uuid, 3 * FRAME + 500);
	append_foreign(3 * FRAME + 500, 4 * FRAME);
	check_frames(&foreign_uuid, 4);
}
END_TEST

START_TEST(an_own_tail_is_restored_and_final)
{
	struct uuid uuid = {{}};
	for (unsigned i = 0; i < FRAMES; i++)
		uuid = append_atom(i);
	remote_model_copy(&model, e, engine_segment_find(e, &uuid));
	die_and_tear(&uuid, WHOLE - 100);
	e = open_engine(disk, &options);
	ck_assert_uint_eq(info_of(&uuid).durable, WHOLE - FRAME);
	check_restored(&uuid, WHOLE);
	check_frames(&uuid, FRAMES);
	ck_assert(info_of(&uuid).final);

	struct engine_pointer pointer = {.segment = uuid, .offset = WHOLE - FRAME};
	struct engine_root root;
	ck_assert_int_eq(engine_root_publish(e, 0, &pointer, nullptr, 0, &root, nullptr), 0);
	struct uuid next = append_atom(0);
	ck_assert(!uuid_equal(&next, &uuid));
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	check_fsck();
	e = open_engine(disk, &options);
	check_frames(&uuid, FRAMES);
	ck_assert(!stats_of().read_only);
}
END_TEST

/* Far more than a commit: of several parts. */
START_TEST(a_tail_of_many_parts_is_restored)
{
	const uint64_t length = 1300 * (uint64_t)FRAME;
	ck_assert_uint_gt(length, 2 * PART);
	append_foreign(0, length);
	remote_model_copy(&model, e, engine_segment_find(e, &foreign_uuid));
	engine_abandon(e);
	disk_free(disk);

	format_on(sim_disk_new(2));
	append_foreign(0, 3 * FRAME + 70);
	model.read_size_max = 50000;
	check_restored(&foreign_uuid, length);
	check_frames(&foreign_uuid, 1300);
	append_foreign(length, length + FRAME);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	check_fsck();
	e = open_engine(disk, &options);
	check_bytes(&foreign_uuid, length + FRAME);
	check_frames(&foreign_uuid, 1301);
}
END_TEST

/* Nothing of it was left: recovery keeps it until no witness is left. */
START_TEST(a_completely_lost_segment_is_restored)
{
	make_foreign(1);
	die_and_tear(&foreign_uuid, 100);
	for (unsigned i = 0; i < 2; i++) {
		e = open_engine(disk, &options);
		ck_assert_uint_eq(info_of(&foreign_uuid).length, 0);
		ck_assert(!stats_of().read_only);
		/* Unlike a newly created segment, it cannot be forgotten. */
		engine_segment_forget(e, engine_segment_find(e, &foreign_uuid));
		engine_abandon(e);
	}
	e = open_engine(disk, &options);
	check_restored(&foreign_uuid, FRAME);
	check_frames(&foreign_uuid, 1);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	check_fsck();
	e = open_engine(disk, &options);
	check_bytes(&foreign_uuid, FRAME);
}
END_TEST

START_TEST(an_empty_segment_without_a_witness_is_removed)
{
	make_foreign(1);
	die_and_tear(&foreign_uuid, 100);
	e = open_engine(disk, &options);
	ck_assert_int_eq(engine_tails_restored(e, nullptr), 0);
	ck_assert_ptr_null(engine_segment_find(e, &foreign_uuid));
	append_foreign(0, 2 * FRAME);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	check_fsck();
	e = open_engine(disk, &options);
	check_bytes(&foreign_uuid, 2 * FRAME);
}
END_TEST

START_TEST(complete_and_removed_segments_are_untouched)
{
	const struct uuid unknown = {{1}};
	const struct engine_inherited inherited = {
		.uuid = {{2}}, .class = ENGINE_CLASS_LOG, .length = 100, .node = 1, .epoch = 1};
	make_foreign(2);
	ck_assert_int_eq(engine_inherit(e, &inherited, nullptr), 0);
	model.reads = 0;
	ck_assert_int_eq(restore(&unknown, 1000, nullptr), 0);
	ck_assert_int_eq(restore(&inherited.uuid, 1000, nullptr), 0);
	ck_assert_int_eq(restore(&foreign_uuid, 2 * FRAME, nullptr), 0);
	ck_assert_int_eq(restore(&foreign_uuid, 5, nullptr), 0);
	ck_assert_int_eq(engine_segment_remove(e, engine_segment_find(e, &foreign_uuid)), 0);
	ck_assert_int_eq(restore(&foreign_uuid, 2 * FRAME, nullptr), 0);
	ck_assert_ptr_null(engine_segment_find(e, &foreign_uuid));
	ck_assert_uint_eq(model.reads, 0);
	ck_assert_uint_eq(reports, 0);
}
END_TEST

/* The limit of the disk is for what is new. */
START_TEST(disk_max_does_not_block_a_restore)
{
	make_foreign(FRAMES);
	die_and_tear(&foreign_uuid, WHOLE - 100);
	options.disk_max = 1;
	e = open_engine(disk, &options);
	check_restored(&foreign_uuid, WHOLE);
}
END_TEST

static struct engine_root root_of(void)
{
	struct engine_root root = {};
	ck_assert_int_eq(engine_root_current(e, &root), 0);
	return root;
}

/* The root was committed together with its bytes, so tearing them made it a torn publication. */
START_TEST(a_root_is_restored_after_its_bytes)
{
	struct engine_root published, root;
	struct engine_segment *segment;
	struct engine_pointer pointer = {.segment = foreign_uuid};
	uint8_t data[FRAME];

	make_foreign(FRAMES - 1);
	ck_assert_int_eq(engine_root_publish(e, 0, &pointer, "a", 1, &root, nullptr), 0);
	for (unsigned i = 0; i < FRAME; i++)
		data[i] = byte_at(WHOLE - FRAME + i);
	struct iovec iov = {.iov_base = data, .iov_len = FRAME};
	segment = engine_segment_find(e, &foreign_uuid);
	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
	pointer.offset = WHOLE - FRAME;
	ck_assert_int_eq(engine_root_publish(e, 1, &pointer, "bc", 2, &published, nullptr), 0);
	remote_model_copy(&model, e, segment);
	die_and_tear(&foreign_uuid, WHOLE - 100);

	e = open_engine(disk, &options);
	ck_assert_uint_eq(root_of().seq, 1);
	/* Not while its bytes are missing. */
	ck_assert_int_eq(engine_restore_root(e, &published, nullptr), 0);
	ck_assert_uint_eq(root_of().seq, 1);
	ck_assert_int_eq(restore(&foreign_uuid, WHOLE, nullptr), 0);
	reports = 0;
	for (unsigned i = 0; i < 2; i++) {
		ck_assert_int_eq(engine_restore_root(e, &published, nullptr), 0);
		root = root_of();
		ck_assert_uint_eq(root.seq, 2);
		ck_assert_uint_eq(root.pointer.offset, WHOLE - FRAME);
		ck_assert_uint_eq(root.time_ns, published.time_ns);
		ck_assert_uint_eq(root.payload_size, 2);
		ck_assert_mem_eq(root.payload, "bc", 2);
		ck_assert_uint_eq(reports, 1);
		ck_assert_ptr_nonnull(strstr(reported.text, "root 2"));
	}
	ck_assert_int_eq(engine_tails_restored(e, nullptr), 0);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	check_fsck();
	e = open_engine(disk, &options);
	ck_assert_uint_eq(root_of().seq, 2);
}
END_TEST

static void check_gap(uint64_t seq, unsigned before)
{
	struct engine_root root = root_of();
	uint64_t first, last;

	ck_assert_uint_eq(root.seq, seq);
	ck_assert_mem_eq(root.payload, "far", 3);
	engine_root_range(e, &first, &last);
	ck_assert_uint_eq(last, seq);
	for (uint64_t lost = 1; lost < seq; lost++)
		ck_assert_int_eq(engine_root_get(e, lost, &root), lost <= before ? 0 : -ENOENT);
}

/* The disk lost the last roots, and the newest of them is known: those between are written off. */
START_TEST(a_root_is_restored_after_lost_ones)
{
	for (unsigned before = 0; before < 7; before++) {
		for (uint64_t seq = before + 2; seq < before + 12; seq++) {
			struct engine_pointer pointer = {.segment = foreign_uuid};
			struct engine_root root, far = {.seq = seq,
							.pointer.segment = foreign_uuid,
							.time_ns = UINT64_MAX / 2,
							.payload_size = 3,
							.payload = "far"};
			teardown();
			setup();
			make_foreign(1);
			for (unsigned i = 0; i < before; i++)
				ck_assert_int_eq(
					engine_root_publish(e, i, &pointer, "", 0, &root, nullptr),
					0);
			reports = 0;
			ck_assert_int_eq(engine_restore_root(e, &far, nullptr), 0);
			ck_assert_uint_eq(reports, 1);
			check_gap(seq, before);
			engine_abandon(e);
			check_fsck();
			e = open_engine(disk, &options);
			check_gap(seq, before);
			ck_assert_int_eq(
				engine_root_publish(e, seq, &pointer, "", 0, &root, nullptr), 0);
			ck_assert_uint_eq(root.seq, seq + 1);
			ck_assert_int_eq(engine_close(e, nullptr), 0);
			check_fsck();
			e = open_engine(disk, &options);
			ck_assert_uint_eq(root_of().seq, seq + 1);
		}
	}
}
END_TEST

START_TEST(recovers_from_a_power_cut_before_a_real_root_follows_lost_ones)
{
	const struct engine_root far = {.seq = 11,
					.pointer.segment = foreign_uuid,
					.time_ns = UINT64_MAX / 2,
					.payload_size = 3,
					.payload = "far"};
	unsigned cuts = 0, tails = 0;

	for (unsigned before = 0; before < 6; before++) {
		bool done = false;
		for (uint64_t cut = 0; !done; cut += CUT_STEP, cuts += CUT_STEP) {
			struct engine_pointer pointer = {.segment = foreign_uuid};
			struct engine_root root;
			teardown();
			setup();
			make_foreign(1);
			for (unsigned i = 0; i < before; i++)
				ck_assert_int_eq(
					engine_root_publish(e, i, &pointer, "", 0, &root, nullptr),
					0);
			sim_disk_cut_after(disk, cut);
			done = engine_restore_root(e, &far, nullptr) == 0 && !sim_disk_is_off(disk);
			engine_abandon(e);
			struct disk *whole = disk;
			for (uint64_t crash = 0; crash < (THOROUGH ? 6 : 2); crash++) {
				disk = sim_disk_crash(whole, cut * 6 + crash);
				check_fsck();
				e = open_engine(disk, &options);
				ck_assert_msg(!stats_of().read_only, "%s",
					      stats_of().read_only_reason);
				tails += before && root_of().seq == before;
				ck_assert(!done || root_of().seq == 11);
				/*
				 * The store may publish a root of its own before the restore is
				 * requested again.
				 */
				if (crash % 2)
					(void)engine_root_publish(e, ENGINE_ROOT_EXPECT_ANY,
								  &pointer, "far", 3, &root,
								  nullptr);
				engine_abandon(e);
				e = open_engine(disk, &options);
				ck_assert_msg(!stats_of().read_only, "%s",
					      stats_of().read_only_reason);
				ck_assert_int_eq(engine_restore_root(e, &far, nullptr), 0);
				ck_assert_uint_ge(root_of().seq, 11);
				ck_assert_int_eq(engine_close(e, nullptr), 0);
				check_fsck();
				disk_free(disk);
			}
			disk = whole;
			e = nullptr;
		}
	}
	ck_assert_uint_gt(cuts, 20);
	ck_assert_uint_gt(tails, THOROUGH ? 20 : 5);
}
END_TEST

START_TEST(a_root_that_cannot_be_written_leaves_the_store_read_only)
{
	struct engine_root root = {.seq = 1, .pointer = {.segment = foreign_uuid}};
	make_foreign(1);
	sim_disk_fail(disk, SIM_FLUSH, 1, -EIO, true);
	ck_assert_int_lt(engine_restore_root(e, &root, nullptr), 0);
	ck_assert(stats_of().read_only);
	ck_assert_ptr_nonnull(strstr(stats_of().read_only_reason, "root 1"));
	ck_assert_int_eq(engine_restore_root(e, &root, nullptr), -EROFS);
}
END_TEST

/* ---- Roots that are there, and whose bytes are not ---- */

/*
 * Root 1 needs the last frame, root 2 the first. The remote has all of it too; then the last frame
 * is torn.
 */
static void lose_what_a_root_needs(void)
{
	struct engine_pointer pointer = {.segment = foreign_uuid, .offset = WHOLE - FRAME};
	struct engine_root root;

	make_foreign(FRAMES);
	ck_assert_int_eq(engine_root_publish(e, 0, &pointer, "a", 1, &root, nullptr), 0);
	pointer.offset = 0;
	ck_assert_int_eq(engine_root_publish(e, 1, &pointer, "b", 1, &root, nullptr), 0);
	die_and_tear(&foreign_uuid, WHOLE - 100);
}

static void check_whole_again(void)
{
	e = open_engine(disk, &options);
	ck_assert_msg(!stats_of().read_only, "%s", stats_of().read_only_reason);
	ck_assert_uint_eq(info_of(&foreign_uuid).durable, WHOLE);
	ck_assert_uint_eq(root_of().seq, 2);
	check_bytes(&foreign_uuid, WHOLE);
	check_frames(&foreign_uuid, FRAMES);
	append_foreign(WHOLE, WHOLE + FRAME);
	ck_assert_int_eq(engine_tails_restored(e, nullptr), 0);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	check_fsck();
	e = open_engine(disk, &options);
	check_frames(&foreign_uuid, FRAMES + 1);
}

START_TEST(the_data_of_a_root_is_restored_before_validation)
{
	lose_what_a_root_needs();
	check_whole_again();
	ck_assert_uint_eq(reports, 1);
	ck_assert_ptr_nonnull(strstr(reported.text, "8009 bytes from byte 32036 on"));
}
END_TEST

START_TEST(the_bytes_of_the_newest_root_are_restored)
{
	struct engine_pointer pointer = {.segment = foreign_uuid, .offset = 0};
	struct engine_root root;

	make_foreign(FRAMES);
	ck_assert_int_eq(engine_root_publish(e, 0, &pointer, "a", 1, &root, nullptr), 0);
	pointer.offset = WHOLE - FRAME;
	ck_assert_int_eq(engine_root_publish(e, 1, &pointer, "b", 1, &root, nullptr), 0);
	die_and_tear(&foreign_uuid, WHOLE - 100);
	check_whole_again();
}
END_TEST

/*
 * The root was committed together with its bytes, but is known to have been acknowledged, so it is
 * not torn.
 */
START_TEST(the_barrier_of_an_acknowledged_root_is_restored)
{
	struct engine_pointer pointer = {.segment = foreign_uuid};
	struct engine_root root;
	uint8_t data[FRAME];

	make_foreign(FRAMES - 1);
	ck_assert_int_eq(engine_root_publish(e, 0, &pointer, "a", 1, &root, nullptr), 0);
	for (unsigned i = 0; i < FRAME; i++)
		data[i] = byte_at(WHOLE - FRAME + i);
	struct iovec iov = {.iov_base = data, .iov_len = FRAME};
	struct engine_segment *segment = engine_segment_find(e, &foreign_uuid);
	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
	pointer.offset = WHOLE - FRAME;
	ck_assert_int_eq(engine_root_publish(e, 1, &pointer, "b", 1, &root, nullptr), 0);
	ck_assert_int_eq(engine_root_prune(e, 2, false, nullptr, nullptr), 0);
	remote_model_copy(&model, e, segment);
	die_and_tear(&foreign_uuid, WHOLE - 100);
	check_whole_again();
}
END_TEST

/* Nothing is fetched or written now: the next start restores the tail. */
static void check_not_now(int error, bool damaged, const char *why)
{
	model.read_error = error;
	e = open_engine(disk, &options);
	ck_assert(stats_of().read_only);
	ck_assert_int_eq(stats_of().damaged, damaged);
	ck_assert_msg(strstr(stats_of().read_only_reason, why), "%s", stats_of().read_only_reason);
	ck_assert_ptr_nonnull(strstr(stats_of().read_only_reason, "but root 1 was published"));
	ck_assert_uint_eq(info_of(&foreign_uuid).durable, WHOLE - FRAME);
	ck_assert_int_eq(info_of(&foreign_uuid).state, ENGINE_SEGMENT_DAMAGED);
	check_bytes(&foreign_uuid, WHOLE - FRAME);
	engine_abandon(e);
	model.read_error = 0;
}

START_TEST(unavailable_data_of_a_root_leaves_the_store_unchanged)
{
	lose_what_a_root_needs();
	check_not_now(-ETIMEDOUT, false, "mount it again");
	check_not_now(-ENOENT, true, "in the bucket");
	model.flip_at = 20;
	check_not_now(0, true, "differ in the bucket");
	model.flip_at = UINT64_MAX;
	options.reader = nullptr;
	check_not_now(0, true, "missing");
	options.reader = &model.reader;
	options.read_only = true;
	model.reads = 0;
	check_not_now(0, true, "missing");
	ck_assert_uint_eq(model.reads, 0);
	options.read_only = false;
	/* None of them has cut anything. */
	check_whole_again();
}
END_TEST

START_TEST(recovers_from_a_power_cut_while_a_root_gets_its_bytes)
{
	bool done = false;
	unsigned cuts = 0;

	for (uint64_t cut = 0; !done; cut += CUT_STEP, cuts += CUT_STEP) {
		teardown();
		setup();
		lose_what_a_root_needs();
		sim_disk_cut_after(disk, cut);
		struct reterr err = {};
		int r = engine_open(disk, &options, &err, &e);
		done = r == 0 && !sim_disk_is_off(disk);
		engine_abandon(r == 0 ? e : nullptr);
		struct disk *before = disk;
		for (uint64_t crash = 0; crash < STATES; crash++) {
			disk = sim_disk_crash(before, cut * 3 + crash);
			e = open_engine(disk, &options);
			ck_assert_msg(!stats_of().read_only, "%s", stats_of().read_only_reason);
			check_restored(&foreign_uuid, WHOLE); /* the journal is a witness, too */
			ck_assert_uint_eq(root_of().seq, 2);
			ck_assert_int_eq(engine_close(e, nullptr), 0);
			check_fsck();
			disk_free(disk);
		}
		disk = before;
		e = nullptr;
	}
	ck_assert_uint_gt(cuts, 10);
}
END_TEST

START_TEST(recovers_from_no_memory_while_a_root_gets_its_bytes)
{
	bool done = false;
	for (uint64_t nth = 1; !done; nth++) {
		struct reterr err = {};
		teardown();
		setup();
		lose_what_a_root_needs();
		fault_alloc_fail(nth);
		int r = engine_open(disk, &options, &err, &e);
		done = !fault_alloc_stop();
		ck_assert(r == 0 || r == -ENOMEM);
		ck_assert(r < 0 || !stats_of().damaged);
		engine_abandon(r == 0 ? e : nullptr);
		e = open_engine(disk, &options);
		check_restored(&foreign_uuid, WHOLE); /* the journal is a witness, too */
		ck_assert_uint_eq(root_of().seq, 2);
	}
}
END_TEST

/* ---- What does not ---- */

/* The error and the read-only reason must be the same text. */
static void check_reason(const struct reterr *err, const char *why)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct engine_stats stats = stats_of();

	ck_assert_str_eq(err->text, stats.read_only_reason);
	ck_assert_str_eq(err->text, reported.text);
	ck_assert_ptr_nonnull(strstr(err->text, uuid_format(&foreign_uuid, text)));
	ck_assert_ptr_nonnull(strstr(err->text, "bytes 32036 to 40045"));
	ck_assert_msg(strstr(err->text, why), "%s", err->text);
}

static void check_refused(int code, bool damaged, const char *why)
{
	struct reterr err = {};

	e = open_engine(disk, &options);
	reports = 0;
	ck_assert_int_eq(restore(&foreign_uuid, WHOLE, &err), code);
	ck_assert(stats_of().read_only);
	ck_assert_int_eq(stats_of().damaged, damaged);
	ck_assert_uint_eq(reports, 1);
	check_reason(&err, why);
	ck_assert_int_eq(info_of(&foreign_uuid).state, ENGINE_SEGMENT_DAMAGED);
	ck_assert_int_eq(restore(&foreign_uuid, WHOLE, nullptr), -EROFS);
	ck_assert_int_eq(engine_tails_restored(e, nullptr), 0);
	check_bytes(&foreign_uuid, WHOLE - FRAME);
	engine_abandon(e);
}

START_TEST(unavailable_data_leaves_the_store_read_only)
{
	make_foreign(FRAMES);
	die_and_tear(&foreign_uuid, WHOLE - 100);

	model.read_error = -ETIMEDOUT;
	check_refused(-ETIMEDOUT, false, "mount it again");
	model.read_error = -ENOENT;
	check_refused(-EBADMSG, true, "fsck --repair");
	model.read_error = 0;
	struct remote_copy *copy = &model.copies[0];
	copy->length = WHOLE - FRAME;
	check_refused(-EBADMSG, true, "fsck --repair");
	copy->length = WHOLE;
	/* Another segment that had its name. */
	for (unsigned i = 0; i < 2; i++) {
		model.flip_at = i ? WHOLE - FRAME - 1 : 20;
		check_refused(-EBADMSG, true, "differ in the bucket");
	}
	model.flip_at = UINT64_MAX;
	options.reader = nullptr;
	check_refused(-EIO, false, "cloud.conf");
	options.reader = &model.reader;

	/* It can be had again. */
	e = open_engine(disk, &options);
	check_restored(&foreign_uuid, WHOLE);
}
END_TEST

START_TEST(available_data_is_restored_and_the_rest_refused)
{
	for (uint64_t length = WHOLE - FRAME + 1; length < WHOLE; length += FRAME / 3) {
		for (unsigned repair = 0; repair < 2; repair++) {
			teardown();
			setup();
			make_foreign(FRAMES);
			die_and_tear(&foreign_uuid, WHOLE - 100);
			model.copies[0].length = length;
			options.repair = repair;
			e = open_engine(disk, &options);
			ck_assert_int_eq(restore(&foreign_uuid, WHOLE, nullptr), -EBADMSG);
			ck_assert_uint_eq(info_of(&foreign_uuid).durable, length);
			ck_assert_int_eq(stats_of().read_only, !repair);
			ck_assert_int_eq(stats_of().damaged, !repair);
			check_bytes(&foreign_uuid, length);
			ck_assert_int_eq(engine_close(e, nullptr), 0);
			check_fsck();
			e = open_engine(disk, &options);
			check_bytes(&foreign_uuid, length);
			model.copies[0].length = WHOLE;
			check_restored(&foreign_uuid, WHOLE);
		}
	}
}
END_TEST

/* A segment that cannot be restored does not hide the others. */
START_TEST(a_read_only_store_knows_of_each_segment_that_is_short)
{
	make_foreign(FRAMES);
	struct uuid uuid = append_atom(0);
	die_and_tear(&foreign_uuid, WHOLE - 100);
	e = open_engine(disk, &options);
	model.read_error = -ETIMEDOUT;
	ck_assert_int_eq(restore(&foreign_uuid, WHOLE, nullptr), -ETIMEDOUT);
	ck_assert_int_eq(restore(&uuid, FRAME, nullptr), 0);
	ck_assert_int_ne(info_of(&uuid).state, ENGINE_SEGMENT_DAMAGED);
	ck_assert_int_eq(restore(&uuid, FRAME + 1, nullptr), -EROFS);
	ck_assert_int_eq(info_of(&uuid).state, ENGINE_SEGMENT_DAMAGED);
}
END_TEST

START_TEST(a_full_disk_leaves_the_store_read_only)
{
	struct reterr err = {};
	make_foreign(FRAMES);
	die_and_tear(&foreign_uuid, WHOLE - 100);
	e = open_engine(disk, &options);
	sim_disk_set_space(disk, 1);
	ck_assert_int_eq(restore(&foreign_uuid, WHOLE, &err), -ENOSPC);
	ck_assert(stats_of().read_only);
	ck_assert(!stats_of().damaged);
	ck_assert(engine_needs_room(e));
	engine_abandon(e);
	sim_disk_set_space(disk, UINT64_MAX);
	e = open_engine(disk, &options);
	ck_assert(!engine_needs_room(e));
	check_restored(&foreign_uuid, WHOLE);
}
END_TEST

START_TEST(an_impossible_length_in_the_journal)
{
	make_foreign(FRAMES);
	ck_assert_int_eq(restore(&foreign_uuid, UINT64_MAX, nullptr), -EBADMSG);
	ck_assert(stats_of().read_only);
}
END_TEST

/* ---- Crashes ---- */

/* Whatever it interrupts: the next start brings the rest. */
START_TEST(the_next_start_recovers_from_a_power_cut_in_the_middle)
{
	bool done = false;
	unsigned cuts = 0;

	for (unsigned frames = 1; frames <= FRAMES; frames += FRAMES - 1, done = false) {
		for (uint64_t cut = 0; !done; cut += CUT_STEP, cuts += CUT_STEP) {
			uint64_t whole = (uint64_t)frames * FRAME;
			teardown();
			setup();
			make_foreign(frames);
			die_and_tear(&foreign_uuid, whole - 100);
			e = open_engine(disk, &options);
			sim_disk_cut_after(disk, cut);
			done = restore(&foreign_uuid, whole, nullptr) == 0 &&
			       !sim_disk_is_off(disk);
			engine_abandon(e);
			struct disk *before = disk;
			for (uint64_t crash = 0; crash < STATES; crash++) {
				disk = sim_disk_crash(before, cut * 3 + crash);
				e = open_engine(disk, &options);
				ck_assert_msg(!stats_of().read_only, "%s",
					      stats_of().read_only_reason);
				if (done)
					ck_assert_uint_eq(info_of(&foreign_uuid).durable, whole);
				check_restored(&foreign_uuid, whole);
				check_frames(&foreign_uuid, frames);
				ck_assert_int_eq(engine_close(e, nullptr), 0);
				check_fsck();
				disk_free(disk);
			}
			disk = before;
			e = nullptr;
		}
	}
	ck_assert_uint_gt(cuts, 20);
}
END_TEST

START_TEST(no_memory_is_an_error_and_the_next_start_recovers)
{
	bool done = false;
	for (uint64_t nth = 1; !done; nth++) {
		teardown();
		setup();
		make_foreign(FRAMES);
		die_and_tear(&foreign_uuid, WHOLE - 100);
		e = open_engine(disk, &options);
		fault_alloc_fail(nth);
		int r = restore(&foreign_uuid, WHOLE, nullptr);
		done = !fault_alloc_stop();
		ck_assert(r == 0 || (r == -ENOMEM && stats_of().read_only));
		engine_abandon(e);
		e = open_engine(disk, &options);
		check_restored(&foreign_uuid, WHOLE);
	}
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("restore_tail");
	TCase *tcase = tcase_create("restore_tail");

	tcase_set_timeout(tcase, 120);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, a_foreign_tail_is_restored);
	tcase_add_test(tcase, a_tail_within_a_frame_is_restored);
	tcase_add_test(tcase, an_own_tail_is_restored_and_final);
	tcase_add_test(tcase, a_tail_of_many_parts_is_restored);
	tcase_add_test(tcase, a_completely_lost_segment_is_restored);
	tcase_add_test(tcase, an_empty_segment_without_a_witness_is_removed);
	tcase_add_test(tcase, complete_and_removed_segments_are_untouched);
	tcase_add_test(tcase, disk_max_does_not_block_a_restore);
	tcase_add_test(tcase, a_root_is_restored_after_its_bytes);
	tcase_add_test(tcase, a_root_is_restored_after_lost_ones);
	tcase_add_test(tcase, recovers_from_a_power_cut_before_a_real_root_follows_lost_ones);
	tcase_add_test(tcase, a_root_that_cannot_be_written_leaves_the_store_read_only);
	tcase_add_test(tcase, the_data_of_a_root_is_restored_before_validation);
	tcase_add_test(tcase, the_bytes_of_the_newest_root_are_restored);
	tcase_add_test(tcase, the_barrier_of_an_acknowledged_root_is_restored);
	tcase_add_test(tcase, unavailable_data_of_a_root_leaves_the_store_unchanged);
	tcase_add_test(tcase, recovers_from_a_power_cut_while_a_root_gets_its_bytes);
	tcase_add_test(tcase, recovers_from_no_memory_while_a_root_gets_its_bytes);
	tcase_add_test(tcase, unavailable_data_leaves_the_store_read_only);
	tcase_add_test(tcase, available_data_is_restored_and_the_rest_refused);
	tcase_add_test(tcase, a_read_only_store_knows_of_each_segment_that_is_short);
	tcase_add_test(tcase, a_full_disk_leaves_the_store_read_only);
	tcase_add_test(tcase, an_impossible_length_in_the_journal);
	tcase_add_test(tcase, the_next_start_recovers_from_a_power_cut_in_the_middle);
	tcase_add_test(tcase, no_memory_is_an_error_and_the_next_start_recovers);
	suite_add_tcase(suite, tcase);

	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
