/* A follower adopts parts without their bytes, evicts tails, and still grows, also across power cuts. */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "engine/disk.h"
#include "engine/engine.h"
#include "engine/tier.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/model/remote_model.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/thorough.h"

constexpr int BLOCK = 64 << 10;
constexpr int FRAME = 10000; /* with its header */
constexpr int FRAMES = 30;
constexpr int LENGTH = FRAMES * FRAME;
constexpr int PARTS = 4;

/* The parts end inside a payload, inside a header, and between two frames. */
static const uint64_t starts[PARTS + 1] = {0, 7 * FRAME + 500, 14 * FRAME + 4, 22 * FRAME, LENGTH};

static struct remote_model model;
static struct disk *leader_disk, *disk;
static struct engine *leader, *e;
static struct engine_copied copied;
static uint8_t bytes[LENGTH], got[LENGTH];
static struct buf summaries[PARTS];
static uint64_t disk_max;

static struct engine *open_as(struct disk *on, enum engine_member member)
{
	const struct engine_options options = {.member = member,
					       .reader = &model.reader,
					       .disk_max = disk_max,
					       .flush_interval_ms = 1000 * 1000};
	struct engine *ret = nullptr;

	ret = open_engine(on, &options);
	return ret;
}

static struct disk *new_store(uint64_t seed)
{
	struct disk *ret = sim_disk_new(seed);

	ck_assert_int_eq(
		engine_format(ret, &(struct engine_format_options){.block_size = BLOCK}, nullptr),
		0);
	return ret;
}

static void setup(void)
{
	struct engine_segment_info info;
	struct engine_segment *segment;

	for (size_t i = 0; i < LENGTH; i++)
		bytes[i] = (uint8_t)((i * 0x9E3779B97F4A7C15u) >> 56);
	for (size_t at = 0; at < LENGTH; at += FRAME) {
		memset(bytes + at, 0, ENGINE_FRAME_HEADER_SIZE);
		bytes[at] = (FRAME - ENGINE_FRAME_HEADER_SIZE) & 0xff;
		bytes[at + 1] = (FRAME - ENGINE_FRAME_HEADER_SIZE) >> 8;
	}
	disk_max = 0;
	remote_model_init(&model);
	leader_disk = new_store(1);
	leader = open_as(leader_disk, ENGINE_WRITER);
	ck_assert_int_eq(engine_segment_create(leader, &(struct uuid){{1}}, &segment), 0);
	for (unsigned i = 0; i < PARTS; i++) {
		const struct iovec iov = {bytes + starts[i], (size_t)(starts[i + 1] - starts[i])};
		ck_assert_int_eq(engine_segment_append(leader, segment, &iov, 1, nullptr), 0);
		ck_assert_int_eq(engine_seal(leader, segment, nullptr), 0);
		summaries[i] = (struct buf){.max = 1 << 20};
		ck_assert_int_eq(engine_summarize(segment, starts[i], &summaries[i], nullptr), 0);
	}
	remote_model_copy(&model, leader, segment);
	engine_segment_info(leader, segment, &info);
	copied = (struct engine_copied){.uuid = info.uuid,
					.class = info.class,
					.node = info.node,
					.created_ns = info.created_ns};
	disk = new_store(2);
	e = open_as(disk, ENGINE_FOLLOWER);
}

static void teardown(void)
{
	engine_abandon(e);
	engine_abandon(leader);
	disk_free(disk);
	disk_free(leader_disk);
	remote_model_done(&model);
	for (unsigned i = 0; i < PARTS; i++)
		buf_done(&summaries[i]);
}

static int adopt(unsigned part)
{
	return engine_copy_part(e, &copied, buf_slice(&summaries[part]), starts[part], nullptr);
}

static int append(uint64_t from, uint64_t to)
{
	const int r =
		engine_copy_append(e, &copied, bytes + from, (size_t)(to - from), from, nullptr);
	return r < 0 ? r : engine_sync_here(e, nullptr);
}

static uint64_t length_here(void)
{
	struct engine_segment *segment = engine_segment_find(e, &copied.uuid);
	struct engine_segment_info info = {};

	if (segment)
		engine_segment_info(e, segment, &info);
	return info.length;
}

static int read_all(unsigned flags)
{
	size_t size = 0;
	return engine_read(e, engine_segment_find(e, &copied.uuid), got, LENGTH, 0, flags, &size,
			   nullptr);
}

/* The replica has all bytes and atoms, before and after a restart, and fsck finds nothing. */
static void check_replica(void)
{
	struct engine_frame frames[FRAMES + 1];
	struct engine_fsck_result result;
	size_t count = 0;

	for (unsigned round = 0; round < 2; round++) {
		memset(got, 0, LENGTH);
		ck_assert_int_eq(read_all(0), 0);
		ck_assert_mem_eq(got, bytes, LENGTH);
		ck_assert_int_eq(engine_frames(e, engine_segment_find(e, &copied.uuid), 0, frames,
					       FRAMES + 1, &count),
				 0);
		ck_assert_uint_eq(count, FRAMES);
		ck_assert_int_eq(engine_close(e, nullptr), 0);
		ck_assert_int_eq(engine_fsck(disk, &(struct engine_fsck_options){.deep = true},
					     &result, nullptr),
				 0);
		ck_assert_uint_eq(result.problems, 0);
		e = open_as(disk, ENGINE_FOLLOWER);
	}
}

/* Bit I of the loop's index: part I is adopted, not copied. */
START_TEST(adopted_and_copied_parts_mix)
{
	for (unsigned i = 0; i < PARTS; i++) {
		const uint64_t reads = model.reads;
		ck_assert_int_eq(_i >> i & 1 ? adopt(i) : append(starts[i], starts[i + 1]), 0);
		ck_assert(!(_i >> i & 1) || model.reads == reads);
	}
	check_replica();
}
END_TEST

START_TEST(adopted_bytes_are_verified)
{
	for (unsigned i = 0; i < PARTS; i++)
		ck_assert_int_eq(adopt(i), 0);
	ck_assert_int_eq(read_all(ENGINE_READ_LOCAL), -EREMOTE);
	ck_assert_uint_eq(model.reads, 0);
	model.flip_at = starts[2] + 1;
	ck_assert_int_eq(read_all(0), -EBADMSG);
}
END_TEST

START_TEST(the_tail_in_a_marker_is_part_of_the_summary)
{
	struct buf *summary = &summaries[0];
	size_t size = 0;

	/* After a restart the leader's segment cannot grow, so all of it may be evicted. */
	ck_assert_int_eq(engine_close(leader, nullptr), 0);
	leader = open_as(leader_disk, ENGINE_WRITER);
	struct engine_segment *segment = engine_segment_find(leader, &copied.uuid);
	ck_assert_int_eq(engine_evict(leader, segment, 0, ENGINE_PAGE_SIZE, nullptr), 0);
	ck_assert_int_eq(engine_summarize(segment, 0, summary, nullptr), 0);
	summary->data[summary->size - 1] ^= 1;
	ck_assert_int_eq(adopt(0), -EBADMSG);
	summary->data[summary->size - 1] ^= 1;
	ck_assert_int_eq(adopt(0), 0);
	ck_assert_int_eq(engine_read(e, engine_segment_find(e, &copied.uuid), got, LENGTH,
				     ENGINE_PAGE_SIZE, ENGINE_READ_LOCAL, &size, nullptr),
			 0);
	ck_assert_uint_eq(size, starts[1] - ENGINE_PAGE_SIZE);
	ck_assert_int_eq(append(starts[1], LENGTH), 0);
	check_replica();
}
END_TEST

START_TEST(a_bad_summary_is_refused)
{
	struct buf *summary = &summaries[0];

	for (size_t at = 0; at < summary->size; at += SAMPLE_STEP) {
		summary->data[at] ^= 0x10;
		ck_assert_int_eq(adopt(0), -EBADMSG);
		summary->data[at] ^= 0x10;
		ck_assert_int_eq(
			engine_copy_part(e, &copied, (struct slice){summary->data, at}, 0, nullptr),
			-EBADMSG);
	}
	ck_assert_int_eq(engine_copy_part(e, &copied, buf_slice(&summaries[1]), 0, nullptr),
			 -EBADMSG);
	ck_assert_int_eq(adopt(1), -ESTALE);
	copied.uuid.bytes[0]++;
	ck_assert_int_eq(adopt(0), -EBADMSG);
	ck_assert_ptr_null(engine_segment_next(e, 0));
}
END_TEST

/* Adopts all parts but the last, which is copied. */
static int replicate(void)
{
	int r = 0;

	for (unsigned i = 0; i < PARTS - 1 && r == 0; i++)
		r = length_here() == starts[i] ? adopt(i) : 0;
	return r < 0 ? r : append(length_here(), LENGTH);
}

START_TEST(a_power_cut_at_any_step_is_recovered_without_the_remote)
{
	struct engine_stats stats;
	bool done = false;

	for (uint64_t cut = THOROUGH ? 0 : 2 * (uint64_t)_i; !done; cut += SAMPLE_STEP) {
		sim_disk_cut_after(disk, cut);
		done = replicate() == 0;
		const uint64_t acknowledged = done ? LENGTH : 0;
		engine_abandon(e);
		struct disk *after = sim_disk_crash(disk, cut * 7 + (uint64_t)_i);
		disk_free(disk);
		disk = after;
		model.read_error = -ETIMEDOUT;
		e = open_as(disk, ENGINE_FOLLOWER);
		engine_stats(e, &stats);
		ck_assert_msg(!stats.read_only, "cut %llu: %s", (unsigned long long)cut,
			      stats.read_only_reason);
		ck_assert_uint_ge(length_here(), acknowledged);
		model.read_error = 0;
		/* Bytes must fit where a summary was interrupted. */
		ck_assert_int_eq(cut % 2 ? replicate() : append(length_here(), LENGTH), 0);
		check_replica();
		engine_abandon(e);
		disk_free(disk);
		disk = new_store(cut);
		e = open_as(disk, ENGINE_FOLLOWER);
	}
}
END_TEST

static void add_successors(unsigned count)
{
	struct engine_copied other = copied;

	for (unsigned i = 0; i < count; i++) {
		other.uuid.bytes[1]++;
		ck_assert_int_eq(engine_copy_append(e, &other, bytes, FRAME, 0, nullptr), 0);
	}
}

START_TEST(an_old_replica_loses_its_tail_and_fetches_it_before_it_grows)
{
	ck_assert_int_eq(append(0, starts[2]), 0);
	struct engine_segment *segment = engine_segment_find(e, &copied.uuid);
	ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
	ck_assert_int_eq(engine_evict(e, segment, 0, starts[2], nullptr), -EBUSY);
	add_successors(4);
	ck_assert_int_eq(engine_evict(e, segment, 0, starts[2], nullptr), 0);

	model.read_error = -ETIMEDOUT;
	ck_assert_int_eq(append(starts[2], LENGTH), -ETIMEDOUT);
	model.read_error = 0;
	ck_assert_int_eq(append(starts[2], LENGTH), 0);
	model.read_error = -ETIMEDOUT;
	ck_assert_int_eq(engine_evict(e, segment, 0, starts[2], nullptr), -EBUSY);
	ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
	model.read_error = 0;
	check_replica();
}
END_TEST

START_TEST(a_follower_refuses_bytes_only_at_twice_its_limit)
{
	uint64_t length = 0;
	int r = 0;

	engine_abandon(e);
	disk_max = 2 << 20;
	e = open_as(disk, ENGINE_FOLLOWER);
	for (; r == 0 && length < 4 * disk_max; length += LENGTH)
		r = engine_copy_append(e, &copied, bytes, LENGTH, length, nullptr);
	ck_assert_int_eq(r, -ENOSPC);
	ck_assert_uint_gt(engine_disk_used(e), 2 * disk_max);
}
END_TEST

/* Inherits the leader's segment, and COUNT - 1 others. */
static int inherit(size_t count)
{
	struct engine_copied segments[ENGINE_COPY_INHERITED_MAX];
	uint64_t lengths[ENGINE_COPY_INHERITED_MAX];

	for (size_t i = 0; i < ENGINE_COPY_INHERITED_MAX; i++) {
		segments[i] = copied;
		segments[i].uuid.bytes[1] = (uint8_t)i;
		lengths[i] = LENGTH;
	}
	return engine_copy_inherited(e, segments, lengths, count, nullptr);
}

START_TEST(inherited_segments_share_a_flush_and_survive_a_power_cut)
{
	struct engine_segment_info info;
	struct engine_segment *segment;
	struct engine_point *point;
	struct engine_stats stats;

	/* Its name belongs to a pinned predecessor, and to a client's empty segment. */
	ck_assert_int_eq(inherit(1), 0);
	ck_assert_int_eq(inherit(1), -ESTALE);
	ck_assert_int_eq(engine_point_take(e, ENGINE_PIN_BREAKABLE, &point), 0);
	ck_assert_int_eq(engine_copy_remove(e, &copied.uuid, nullptr), 0);
	ck_assert_int_eq(engine_segment_create(e, &copied.uuid, &segment), 0);

	const uint64_t flushes = sim_disk_calls(disk, SIM_FLUSH);
	ck_assert_int_eq(inherit(ENGINE_COPY_INHERITED_MAX), 0);
	ck_assert_uint_lt(sim_disk_calls(disk, SIM_FLUSH) - flushes, 8);
	struct disk *crashed = sim_disk_crash(disk, 1);
	engine_point_release(point);
	engine_abandon(e);
	disk_free(disk);
	disk = crashed;
	e = open_as(disk, ENGINE_FOLLOWER);

	engine_stats(e, &stats);
	ck_assert(!stats.read_only);
	ck_assert_uint_eq(stats.segments, ENGINE_COPY_INHERITED_MAX);
	engine_segment_info(e, engine_segment_find(e, &copied.uuid), &info);
	ck_assert_uint_eq(info.created_ns, copied.created_ns);
	ck_assert_int_eq(read_all(0), 0);
	ck_assert_mem_eq(got, bytes, LENGTH);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("summary");
	TCase *tcase = tcase_create("summary");

	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_set_timeout(tcase, 300);
	tcase_add_loop_test(tcase, adopted_and_copied_parts_mix, 0, 1 << PARTS);
	tcase_add_test(tcase, adopted_bytes_are_verified);
	tcase_add_test(tcase, the_tail_in_a_marker_is_part_of_the_summary);
	tcase_add_test(tcase, a_bad_summary_is_refused);
	tcase_add_loop_test(tcase, a_power_cut_at_any_step_is_recovered_without_the_remote, 0, 3);
	tcase_add_test(tcase, an_old_replica_loses_its_tail_and_fetches_it_before_it_grows);
	tcase_add_test(tcase, a_follower_refuses_bytes_only_at_twice_its_limit);
	tcase_add_test(tcase, inherited_segments_share_a_flush_and_survive_a_power_cut);
	suite_add_tcase(suite, tcase);

	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	const int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
