/* The uploader and replication read recent commits from memory (engine/ship.h). */
#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <unistd.h>

#include "engine/core.h"
#include "engine/ship.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/fake_clock.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/wait.h"

constexpr int MIB = 1 << 20;
constexpr int LIMIT = 2 * MIB;
constexpr int FLIPPED = PART_PAGE_SIZE + 100;

static const struct uuid uuid = {{1}};
static struct fake_clock fake;
static struct disk *disk;
static const struct disk_ops *sim_ops;
static struct engine *e;
static struct engine_segment *segment;
static uint8_t written[12 * MIB];
static uint64_t length;

static void ignore_change(void *)
{
}

static void start_engine(enum engine_member member)
{
	const struct engine_options options = {.clock = &fake.clock,
					       .member = member,
					       .flush_interval_ms = 600 * 1000,
					       .idle_seal_ms = 600 * 1000};

	e = open_engine(disk, &options);
	engine_listen(e, ignore_change, nullptr);
}

/* A part has 4 MiB. */
static void setup(void)
{
	const struct engine_format_options options = {.block_size = 64 << 10};

	for (size_t at = 0; at < sizeof(written); at += 8)
		store_le64(written + at, (at + 1) * UINT64_C(0x9e3779b97f4a7c15));
	length = 0;
	fake_clock_init(&fake);
	disk = sim_disk_new(1);
	sim_ops = disk->ops;
	OK(engine_format(disk, &options, nullptr));
	start_engine(ENGINE_ALONE);
	OK(engine_segment_create(e, &uuid, &segment));
}

static void teardown(void)
{
	engine_abandon(e);
	disk->ops = sim_ops;
	disk_free(disk);
}

static void append(size_t size)
{
	const struct iovec iov = {.iov_base = written + length, .iov_len = size};

	OK(engine_segment_append(e, segment, &iov, 1, nullptr));
	length += size;
}

static void commit(size_t size)
{
	append(size);
	OK(engine_sync(e, nullptr));
}

static void check_bytes(uint64_t from, uint64_t to, unsigned flags)
{
	constexpr int PIECE = 300007;
	uint8_t *data = malloc(PIECE);

	for (size_t got; from < to; from += got) {
		OK(engine_read(e, segment, data, to - from < PIECE ? (size_t)(to - from) : PIECE,
			       from, flags, &got, nullptr));
		ck_assert(got > 0 && memcmp(data, written + from, got) == 0);
	}
	free(data);
}

/* Checks the bytes that a consumer gets, and returns how often it has read the disk. */
static uint64_t ship(uint64_t from, uint64_t to)
{
	const uint64_t before = sim_disk_calls(disk, SIM_READ);

	check_bytes(from, to, ENGINE_READ_RECENT);
	return sim_disk_calls(disk, SIM_READ) - before;
}

static int read_byte(uint64_t offset, unsigned flags)
{
	uint8_t byte;
	size_t got;

	return engine_read(e, segment, &byte, 1, offset, flags, &got, nullptr);
}

/* The address of a byte that has not been committed yet. It stays valid while the engine is open. */
static uint8_t *buffer_of(uint64_t offset)
{
	segment_lock(segment);
	const uint64_t at = offset - segment->open_part->chunk_base;
	uint8_t *byte = segment->open_part->chunks[at / POOL_CHUNK_SIZE] + at % POOL_CHUNK_SIZE;
	segment_unlock(segment);
	return byte;
}

/* ---- What is read from memory ---- */

START_TEST(commits_of_any_size_are_not_read_back)
{
	static const size_t sizes[] = {3 * MIB, POOL_CHUNK_SIZE, 20011};

	while (length < 3 * MIB)
		commit(sizes[_i]);
	ck_assert_uint_eq(ship(0, length), 0);
}
END_TEST

/* The tree's log has small files, its data large ones, and its runs come from compaction. */
START_TEST(atoms_and_their_headers_are_not_read_back)
{
	static const enum engine_class classes[] = {ENGINE_CLASS_TREE_LOG, ENGINE_CLASS_TREE_DATA,
						    ENGINE_CLASS_TREE_RUN, ENGINE_CLASS_LOG};
	static uint8_t payload[9000];
	const struct iovec iov = {.iov_base = payload, .iov_len = sizeof(payload)};
	struct engine_pointer pointer = {.segment = {{2}}};
	struct engine_frame frame;
	size_t count;

	if (engine_class_is_tree(classes[_i]))
		OK(engine_segment_begin(e, classes[_i], &pointer.segment, &segment));
	for (unsigned i = 0; i < 200; i++) {
		memset(payload, (int)i, sizeof(payload));
		OK(engine_class_is_tree(classes[_i])
			   ? engine_segment_atom(e, segment, ENGINE_FORMAT_OURS_MIN, &iov, 1,
						 &pointer.offset)
			   : engine_append(e, classes[_i], ENGINE_FORMAT_OURS_MIN, &iov, 1,
					   &pointer));
		frame_header_store(written + length, sizeof(payload), ENGINE_FORMAT_OURS_MIN);
		memcpy(written + length + ENGINE_FRAME_HEADER_SIZE, payload, sizeof(payload));
		length += ENGINE_FRAME_HEADER_SIZE + sizeof(payload);
		OK(engine_sync(e, nullptr));
	}
	segment = engine_segment_find_stored(e, &pointer.segment);
	const uint64_t reads = sim_disk_calls(disk, SIM_READ);
	OK(engine_recent_frames(e, segment, 1, &frame, 1, &count));
	ck_assert_uint_eq(frame.offset, ENGINE_FRAME_HEADER_SIZE + sizeof(payload));
	check_bytes(0, length, ENGINE_READ_RECENT);
	ck_assert_uint_eq(sim_disk_calls(disk, SIM_READ), reads);
}
END_TEST

/* The second part starts within a page of the stream. */
START_TEST(sealed_parts_are_not_read_back_but_for_their_last_page)
{
	commit(MIB + 5);
	OK(engine_seal(e, segment, nullptr));
	commit(MIB);
	OK(engine_seal(e, segment, nullptr));
	ck_assert_uint_eq(ship(0, MIB), 0);
	ck_assert_uint_eq(ship(MIB + 5, length), 0);
	check_bytes(0, length, ENGINE_READ_RECENT);
}
END_TEST

START_TEST(other_reads_test_the_disk)
{
	char path[DISK_PATH_MAX];

	commit(MIB);
	part_path(PART_DATA, &uuid, 0, path);
	sim_disk_flip(disk, path, FLIPPED, 1);
	ck_assert_uint_eq(ship(0, length), 0);
	ck_assert_int_eq(read_byte(FLIPPED, 0), -EBADMSG);
	ck_assert_int_eq(read_byte(FLIPPED, ENGINE_READ_DISK), -EBADMSG);
	ck_assert_uint_eq(ship(0, length), 0);
	ck_assert(damage_find(segment, ENGINE_DAMAGE_CORRUPT, FLIPPED, FLIPPED + 1, nullptr));
}
END_TEST

START_TEST(a_removed_segment_is_not_served_under_its_name)
{
	commit(MIB);
	OK(engine_segment_remove(e, segment));
	ck_assert_int_eq(read_byte(0, ENGINE_READ_RECENT), -ENOENT);
	OK(engine_segment_create(e, &uuid, &segment));
	written[0] ^= 1;
	length = 0;
	engine_listen(e, nullptr, nullptr);
	commit(PART_PAGE_SIZE);
	OK(engine_seal(e, segment, nullptr));
	ck_assert_uint_gt(ship(0, length), 0);
}
END_TEST

/* ---- Failed writes and flipped bits ---- */

START_TEST(the_bytes_of_a_failed_write_are_not_kept)
{
	commit(MIB + 5);
	append(MIB / 2);
	sim_disk_fail(disk, SIM_FLUSH, 1, -EIO, true);
	ck_assert_int_eq(engine_sync(e, nullptr), -EIO);
	ck_assert(engine_is_recent(segment, 0));
	for (uint64_t at = MIB; at < length; at += PART_PAGE_SIZE)
		ck_assert(!engine_is_recent(segment, at));
}
END_TEST

START_TEST(a_repeated_write_is_shipped_whole)
{
	commit(MIB + 5);
	append(MIB / 2);
	sim_disk_fail_own(disk, SIM_FLUSH, 1, -EIO);
	commit(5);
	ck_assert_uint_eq(sim_disk_failures(disk), 1);
	commit(2 * MIB);
	check_bytes(0, length, ENGINE_READ_RECENT);
}
END_TEST

/* After a short commit, the open part still has that buffer. */
START_TEST(a_flipped_bit_sends_the_reader_to_the_disk)
{
	append(_i ? POOL_CHUNK_SIZE : 3 * POOL_CHUNK_SIZE);
	uint8_t *byte = buffer_of(FLIPPED);
	OK(engine_sync(e, nullptr));
	ck_assert_int_eq(engine_is_recent(segment, FLIPPED), !_i);
	*byte ^= 1;
	ck_assert_uint_gt(ship(0, length), 0);
}
END_TEST

static _Atomic(uint8_t *) to_flip;

static int commit_and_flip(struct disk *on, struct disk_job *jobs, size_t count)
{
	const int r = sim_ops->commit(on, jobs, count);
	uint8_t *byte = gettid() == getpid() ? atomic_exchange(&to_flip, nullptr) : nullptr;

	if (byte)
		*byte ^= 1;
	return r;
}

/* The page's checksum then matches the buffer, and only the disk contradicts it. */
START_TEST(a_bit_that_flips_before_its_checksum_is_not_shipped)
{
	static struct disk_ops ops;

	engine_abandon(e);
	ops = *sim_ops;
	ops.commit = commit_and_flip;
	disk->ops = &ops;
	start_engine(ENGINE_ALONE);
	OK(engine_segment_create(e, &uuid, &segment));
	append(_i ? POOL_CHUNK_SIZE : 3 * POOL_CHUNK_SIZE);
	atomic_store(&to_flip, buffer_of(FLIPPED));
	OK(engine_sync(e, nullptr));
	ck_assert_int_eq(read_byte(FLIPPED, ENGINE_READ_RECENT), -EBADMSG);
}
END_TEST

/* ---- Memory ---- */

START_TEST(a_lagging_consumer_reads_the_disk)
{
	recent_set_limit(e->recent, LIMIT);
	while (length < 3 * LIMIT) {
		commit(MIB / 2);
		ck_assert_uint_le(recent_bytes(e->recent), LIMIT);
	}
	OK(engine_seal(e, segment, nullptr));
	ck_assert_uint_eq(pool_bytes(e->pool), 0);
	ck_assert_uint_eq(ship(length - LIMIT, length), 0);
	ck_assert_uint_gt(ship(0, length), 0);
}
END_TEST

START_TEST(no_limit_exceeds_the_queue)
{
	struct recent_chunk chunk = {.page_count = 1};

	recent_set_limit(e->recent, UINT64_MAX);
	for (unsigned i = 0; i < 2 * POOL_DETACHED_MAX; i++) {
		OK(pool_take(e->pool, &chunk.data));
		recent_add(e->recent, &chunk);
	}
	ck_assert_uint_eq(recent_bytes(e->recent), 64 * MIB);
}
END_TEST

START_TEST(old_commits_are_freed)
{
	commit(MIB);
	OK(engine_seal(e, segment, nullptr));
	fake_clock_advance_ms(&fake, RECENT_KEEP_MS - 1);
	ck_assert(recent_expire(e->recent));
	background_seal(e);
	wait_until_others_block();
	fake_clock_advance_ms(&fake, 1);
	while (recent_bytes(e->recent) > 0)
		poll_pause();
	ck_assert_uint_gt(ship(0, length), 0);
}
END_TEST

START_TEST(nothing_is_kept_without_a_consumer)
{
	engine_listen(e, nullptr, nullptr);
	commit(MIB);
	ck_assert_uint_eq(recent_bytes(e->recent), 0);
	OK(engine_close(e, nullptr));
	start_engine(ENGINE_FOLLOWER);
	ck_assert(!recent_is_enabled(e->recent));
}
END_TEST

static void *consume(void *arg)
{
	const uint64_t lag = (uintptr_t)arg;
	struct engine_segment_info info;

	for (uint64_t at = 0; at < sizeof(written); at = info.durable) {
		poll_pause();
		engine_segment_info(e, segment, &info);
		if (info.durable > at)
			check_bytes(at > lag ? at - lag : 0, info.durable, ENGINE_READ_RECENT);
	}
	return nullptr;
}

/* Some read the oldest chunk, which the writer is about to reuse. */
START_TEST(consumers_race_with_a_writer)
{
	pthread_t threads[4];

	recent_set_limit(e->recent, MIB / 2);
	for (size_t i = 0; i < ARRAY_SIZE(threads); i++)
		OK(pthread_create(&threads[i], nullptr, consume, (void *)(i * POOL_CHUNK_SIZE)));
	while (length < sizeof(written)) {
		commit(sizeof(written) / 128);
		ck_assert_uint_le(recent_bytes(e->recent), MIB / 2);
	}
	for (size_t i = 0; i < ARRAY_SIZE(threads); i++)
		OK(pthread_join(threads[i], nullptr));
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("engine: recent commits");
	TCase *tests = tcase_create("all");

	tcase_add_checked_fixture(tests, setup, teardown);
	tcase_set_timeout(tests, 120);
	tcase_add_loop_test(tests, commits_of_any_size_are_not_read_back, 0, 3);
	tcase_add_loop_test(tests, atoms_and_their_headers_are_not_read_back, 0, 4);
	tcase_add_test(tests, sealed_parts_are_not_read_back_but_for_their_last_page);
	tcase_add_test(tests, other_reads_test_the_disk);
	tcase_add_test(tests, a_removed_segment_is_not_served_under_its_name);
	tcase_add_test(tests, the_bytes_of_a_failed_write_are_not_kept);
	tcase_add_test(tests, a_repeated_write_is_shipped_whole);
	tcase_add_loop_test(tests, a_flipped_bit_sends_the_reader_to_the_disk, 0, 2);
	tcase_add_loop_test(tests, a_bit_that_flips_before_its_checksum_is_not_shipped, 0, 2);
	tcase_add_test(tests, a_lagging_consumer_reads_the_disk);
	tcase_add_test(tests, no_limit_exceeds_the_queue);
	tcase_add_test(tests, old_commits_are_freed);
	tcase_add_test(tests, nothing_is_kept_without_a_consumer);
	tcase_add_test(tests, consumers_race_with_a_writer);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
