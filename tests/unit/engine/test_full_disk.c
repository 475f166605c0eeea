/*
 * ENOSPC in preallocated space, as on copy-on-write, thin or network storage. Waiting threads get -ENOSPC, no
 * acknowledged data is lost, and the engine resumes when space is free.
 */
#include <check.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "engine/engine.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/thorough.h"
#include "tests/lib/wait.h"

constexpr int STREAMS = 3;
constexpr int PIECE = 5000;
constexpr int ROUNDS = 3;
constexpr int FRAME = 100;

struct stream {
	struct uuid uuid;
	struct engine_segment *segment;
	size_t accepted, acknowledged;
	bool removed;
	bool refused; /* its removal: a crash may still bring that to light */
};

static struct disk *disk;
static struct engine *e;
static struct stream streams[STREAMS];
static uint64_t root; /* the newest acknowledged one */
static unsigned refused;

static void start_engine(uint64_t flush_interval_ms)
{
	const struct engine_options options = {.flush_interval_ms = flush_interval_ms};
	struct engine_stats stats;

	e = open_engine(disk, &options);
	engine_stats(e, &stats);
	ck_assert_msg(!stats.read_only, "%s", stats.read_only_reason);
}

static void begin(uint64_t seed, uint64_t flush_interval_ms)
{
	const struct engine_format_options format = {.block_size = ENGINE_BLOCK_SIZE_MIN};

	disk = sim_disk_new(seed);
	ck_assert_int_eq(engine_format(disk, &format, nullptr), 0);
	start_engine(flush_interval_ms);
	root = refused = 0;
	memset(streams, 0, sizeof(streams));
	for (unsigned i = 0; i < STREAMS; i++) {
		ck_assert_int_eq(uuid_random(&streams[i].uuid), 0);
		ck_assert_int_eq(engine_segment_create(e, &streams[i].uuid, &streams[i].segment),
				 0);
	}
}

/* Frames of FRAME bytes, the payload being their number. */
static uint8_t byte_at(const struct stream *stream, size_t offset)
{
	size_t inside = offset % FRAME;

	if (inside < ENGINE_FRAME_HEADER_SIZE)
		return inside == 0 ? FRAME - ENGINE_FRAME_HEADER_SIZE : 0;
	return (uint8_t)(offset / FRAME + (size_t)(stream - streams));
}

/* Whether it was done. Nothing but a full disk is a reason why not. */
static bool done(const char *what, int r, const struct reterr *err)
{
	ck_assert_msg(r == 0 || r == -ENOSPC, "%s: %d %s", what, r, err ? err->text : "");
	refused += r < 0;
	return r == 0;
}

static void append(struct stream *stream)
{
	uint8_t data[PIECE];
	struct iovec iov = {.iov_base = data, .iov_len = PIECE};

	if (stream->removed)
		return;
	for (size_t i = 0; i < PIECE; i++)
		data[i] = byte_at(stream, stream->accepted + i);
	if (done("append", engine_segment_append(e, stream->segment, &iov, 1, nullptr), nullptr))
		stream->accepted += PIECE;
}

static void commit(struct stream *stream)
{
	const struct engine_position all = {.segment = stream->segment, .length = UINT64_MAX};
	struct reterr err = {};

	if (!stream->removed && done("commit", engine_commit(e, &all, 1, &err), &err))
		stream->acknowledged = stream->accepted;
}

static void acknowledge_all(void)
{
	for (unsigned i = 0; i < STREAMS; i++)
		streams[i].acknowledged = streams[i].accepted;
}

static void publish(const struct stream *stream)
{
	const struct engine_pointer pointer = {.segment = stream->uuid};
	struct engine_root ret = {};
	struct reterr err = {};

	if (stream->accepted < FRAME)
		return;
	if (!done("publish",
		  engine_root_publish(e, ENGINE_ROOT_EXPECT_ANY, &pointer, nullptr, 0, &ret, &err),
		  &err))
		return;
	root = ret.seq;
	acknowledge_all();
}

static void seal(struct stream *stream)
{
	struct reterr err = {};

	if (!stream->removed && done("seal", engine_seal(e, stream->segment, &err), &err))
		stream->acknowledged = stream->accepted;
}

static void work(void)
{
	for (unsigned round = 0; round < ROUNDS; round++) {
		for (unsigned i = 0; i < STREAMS; i++)
			append(&streams[i]);
		commit(&streams[0]);
		publish(&streams[0]);
		append(&streams[1]);
		commit(&streams[1]);
		seal(&streams[round % 2]);
	}
	streams[2].removed = done("remove", engine_segment_remove(e, streams[2].segment), nullptr);
	streams[2].refused = !streams[2].removed;
}

/* Checks the stored prefix of STREAM, which must include all acknowledged bytes. */
static void check_stream(const struct stream *stream)
{
	struct engine_segment *segment = engine_segment_find(e, &stream->uuid);
	static uint8_t data[ROUNDS * 4 * PIECE];
	struct reterr err = {};
	size_t got = 0;

	if (stream->removed || stream->acknowledged == 0 || (stream->refused && !segment))
		return;
	ck_assert(segment);
	int r = engine_read(e, segment, data, sizeof(data), 0, 0, &got, &err);
	ck_assert_msg(r == 0, "%d %s", r, err.text);
	ck_assert_uint_ge(got, stream->acknowledged);
	ck_assert_uint_le(got, stream->accepted);
	for (size_t i = 0; i < got; i++)
		ck_assert_uint_eq(data[i], byte_at(stream, i));
}

static void check_store(void)
{
	struct engine_root newest = {};

	for (unsigned i = 0; i < STREAMS; i++)
		check_stream(&streams[i]);
	int r = engine_root_current(e, &newest);
	ck_assert(r == 0 || (r == -ENOENT && root == 0));
	ck_assert_uint_ge(newest.seq, root);
}

/* A power cut now would leave a consistent store. The running engine is not affected. */
static void check_after_power_cut(uint64_t seed)
{
	struct disk *live_disk = disk;
	struct engine *live = e;

	disk = sim_disk_crash(disk, seed);
	start_engine(60 * 1000);
	check_store();
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	disk_free(disk);
	disk = live_disk;
	e = live;
}

static void set_full(enum sim_kind kind, uint64_t nth)
{
	sim_disk_fail(disk, kind, nth, -ENOSPC, true);
}

static void check_goes_on(void)
{
	struct engine_stats stats;
	struct reterr err = {};
	unsigned before = refused;

	engine_stats(e, &stats);
	ck_assert_msg(!stats.read_only, "%s", stats.read_only_reason);
	int r = engine_sync(e, &err);
	ck_assert_msg(r == 0, "%d %s", r, err.text);
	acknowledge_all();
	for (unsigned i = 0; i < STREAMS; i++) {
		append(&streams[i]);
		commit(&streams[i]);
		streams[i].refused = false;
	}
	publish(&streams[1]);
	seal(&streams[1]);
	ck_assert_uint_eq(refused, before);
	check_store();
}

/* For each kind of call, the Nth and all later ones fail until there is free space again. */
START_TEST(the_engine_resumes_when_there_is_space_again)
{
	static const enum sim_kind kinds[] = {SIM_WRITE, SIM_FLUSH, SIM_RESERVE, SIM_CREATE};
	const enum sim_kind kind = kinds[_i];
	uint64_t nth = 0, failures;

	do {
		nth += nth < 5 ? 1 : SAMPLE_STEP;
		begin(nth, 60 * 1000);
		set_full(kind, nth);
		work();
		check_store();
		check_after_power_cut(nth);
		failures = sim_disk_failures(disk);
		set_full(kind, 0);
		check_goes_on();
		check_after_power_cut(nth);
		ck_assert_int_eq(engine_close(e, nullptr), 0);
		disk_free(disk);
	} while (failures);
	ck_assert_uint_gt(nth, 5);
}
END_TEST

/* No caller asks to commit these bytes again. */
START_TEST(pending_bytes_become_durable_without_a_sync)
{
	struct engine_segment_info info = {};

	begin(1, 20);
	append(&streams[0]);
	commit(&streams[0]);
	set_full(SIM_WRITE, 1);
	append(&streams[0]);
	commit(&streams[0]);
	ck_assert_uint_eq(refused, 1);
	set_full(SIM_WRITE, 0);
	for (unsigned i = 0; i < 60 * 1000 && info.durable < streams[0].accepted; i++) {
		poll_pause();
		engine_segment_info(e, streams[0].segment, &info);
	}
	ck_assert_uint_eq(info.durable, streams[0].accepted);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	disk_free(disk);
}
END_TEST

/*
 * Many segments' bytes wait for a full disk. An append that needs more memory must fail, not wait
 * with them.
 */
START_TEST(full_write_buffers_count_as_a_full_disk)
{
	static uint8_t data[700 << 10];
	struct iovec iov = {.iov_base = data, .iov_len = sizeof(data)};
	unsigned count = 0;
	int r = 0;

	begin(1, 20);
	set_full(SIM_WRITE, 1);
	while (r == 0) {
		struct engine_segment *segment;
		struct uuid uuid;
		ck_assert_uint_lt(++count, 1000);
		ck_assert_int_eq(uuid_random(&uuid), 0);
		ck_assert_int_eq(engine_segment_create(e, &uuid, &segment), 0);
		r = engine_segment_append(e, segment, &iov, 1, nullptr);
	}
	ck_assert_int_eq(r, -ENOSPC);
	set_full(SIM_WRITE, 0);
	check_goes_on();
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	disk_free(disk);
}
END_TEST

/* Space is preallocated, but not much beyond what is written. */
START_TEST(many_small_segments_fit_on_a_small_disk)
{
	constexpr int SEGMENTS = 100;
	constexpr int SPACE = 24 << 20;

	begin(1, 60 * 1000);
	sim_disk_set_space(disk, SPACE);
	for (unsigned i = 0; i < SEGMENTS; i++) {
		struct stream stream = {};
		ck_assert_int_eq(uuid_random(&stream.uuid), 0);
		ck_assert_int_eq(engine_segment_create(e, &stream.uuid, &stream.segment), 0);
		append(&stream);
		commit(&stream);
		ck_assert_msg(refused == 0, "segment %u of %d bytes", i, PIECE);
	}
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	disk_free(disk);
}
END_TEST

/* A quota is a smaller disk. */
START_TEST(a_quota_that_is_used_up_is_a_full_disk)
{
	begin(1, 60 * 1000);
	sim_disk_fail(disk, SIM_WRITE, 1, -EDQUOT, true);
	append(&streams[0]);
	commit(&streams[0]);
	ck_assert_uint_gt(refused, 0);
	sim_disk_fail(disk, SIM_WRITE, 0, 0, false);
	check_goes_on();
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	disk_free(disk);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("engine: a full disk");
	TCase *tcase = tcase_create("full");

	tcase_set_timeout(tcase, 300);
	tcase_add_loop_test(tcase, the_engine_resumes_when_there_is_space_again, 0, 4);
	tcase_add_test(tcase, pending_bytes_become_durable_without_a_sync);
	tcase_add_test(tcase, full_write_buffers_count_as_a_full_disk);
	tcase_add_test(tcase, many_small_segments_fit_on_a_small_disk);
	tcase_add_test(tcase, a_quota_that_is_used_up_is_a_full_disk);
	suite_add_tcase(suite, tcase);

	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
