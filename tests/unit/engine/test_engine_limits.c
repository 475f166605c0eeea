/* Workloads that exceed each of the engine's in-memory limits. */
#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "engine/core.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/fake_clock.h"
#include "tests/lib/wait.h"

constexpr int BLOCK = 64 << 10;
constexpr int READERS = 140;
constexpr int PIECE = 10;
constexpr int SEGMENTS = 300;
constexpr int CREATORS = 8;
constexpr int OPEN_MAX = 220;

static struct disk *disk;
static const struct disk_ops *memory_ops;
static struct disk_ops hooked_ops;
static struct engine *e;
static struct fake_clock fake;

/* Files of parts; reads of them wait until all READERS are there. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
static struct disk_file *part_files[2 * READERS];
static size_t part_file_count;
static bool gather;
static unsigned gathered;

static int hooked_open(struct disk *d, const char *path, unsigned flags, struct disk_file **ret)
{
	int r = memory_ops->open(d, path, flags, ret);
	(void)pthread_mutex_lock(&lock);
	if (r == 0 && gather && strncmp(path, "segments/", 9) == 0)
		part_files[part_file_count++] = *ret;
	(void)pthread_mutex_unlock(&lock);
	return r;
}

static int hooked_read(struct disk_file *file, void *data, size_t size, uint64_t offset,
		       size_t *ret)
{
	(void)pthread_mutex_lock(&lock);
	bool of_part = false;
	for (size_t i = 0; i < part_file_count; i++)
		of_part |= part_files[i] == file;
	if (of_part) {
		gathered++;
		(void)pthread_cond_broadcast(&changed);
		while (gathered < READERS)
			(void)pthread_cond_wait(&changed, &lock);
	}
	(void)pthread_mutex_unlock(&lock);
	return memory_ops->read(file, data, size, offset, ret);
}

/* Sealing: slow, or possible only for the segment whose UUID is this. */
static char only[UUID_TEXT_LENGTH + 1]; /* under lock */
static atomic_long slow_ms;

static void allow_only(const char *text)
{
	(void)pthread_mutex_lock(&lock);
	(void)snprintf(only, sizeof(only), "%s", text);
	(void)pthread_mutex_unlock(&lock);
}

static bool is_allowed(const char *path)
{
	(void)pthread_mutex_lock(&lock);
	bool allowed = strstr(path, only) != nullptr;
	(void)pthread_mutex_unlock(&lock);
	return allowed;
}

static int hooked_rename(struct disk *d, const char *from, const char *to)
{
	if (strncmp(to, "sealed/", 7) == 0) {
		if (slow_ms)
			let_time_pass_us((uint64_t)slow_ms * 1000, "a slow disk");
		if (!is_allowed(to))
			return -EIO;
	}
	return memory_ops->rename(d, from, to);
}

/*
 * Delays the commits of the engine's own threads, so that a test sees only the effect of its own
 * calls.
 */
static atomic_long background_ms;
static pthread_t tester;

static int hooked_commit(struct disk *d, struct disk_job *jobs, size_t count)
{
	if (background_ms && !pthread_equal(pthread_self(), tester))
		let_time_pass_us((uint64_t)background_ms * 1000, "a slow disk");
	return memory_ops->commit(d, jobs, count);
}

static void start_engine(void)
{
	struct engine_options options = {.clock = &fake.clock, .flush_interval_ms = 60 * 1000};
	e = open_engine(disk, &options);
}

static void setup(void)
{
	struct engine_format_options format = {.block_size = BLOCK};

	fake_clock_init(&fake);
	part_file_count = gathered = 0;
	allow_only("");
	slow_ms = background_ms = 0;
	tester = pthread_self();
	gather = false;
	ck_assert_int_eq(disk_memory_new((uint64_t)1 << 40, &disk), 0);
	memory_ops = disk->ops;
	hooked_ops = *memory_ops;
	hooked_ops.open = hooked_open;
	hooked_ops.read = hooked_read;
	hooked_ops.rename = hooked_rename;
	hooked_ops.commit = hooked_commit;
	disk->ops = &hooked_ops;
	ck_assert_int_eq(engine_format(disk, &format, nullptr), 0);
	start_engine();
}

static void teardown(void)
{
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	disk_free(disk);
}

static struct engine_segment *segment;

static void *read_piece(void *arg)
{
	uint64_t at = *(const uint64_t *)arg;
	char data[PIECE];
	size_t got;
	struct reterr err = {};
	int r = engine_read(e, segment, data, PIECE, at * PIECE, ENGINE_READ_DISK, &got, &err);
	ck_assert_msg(r == 0, "%d %s", r, err.text);
	ck_assert_uint_eq(got, PIECE);
	return nullptr;
}

START_TEST(more_readers_of_parts_than_open_files)
{
	char bytes[PIECE + 1] = "0123456789";
	struct iovec iov = {.iov_base = bytes, .iov_len = PIECE};
	pthread_t threads[READERS];
	uint64_t numbers[READERS];
	struct uuid uuid;

	ck_assert_int_eq(uuid_random(&uuid), 0);
	ck_assert_int_eq(engine_segment_create(e, &uuid, &segment), 0);
	for (unsigned i = 0; i < READERS; i++) {
		ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
		ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
	}
	(void)pthread_mutex_lock(&lock);
	gather = true;
	(void)pthread_mutex_unlock(&lock);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	start_engine();
	segment = engine_segment_find(e, &uuid);
	for (unsigned i = 0; i < READERS; i++) {
		numbers[i] = i;
		ck_assert_int_eq(pthread_create(&threads[i], nullptr, read_piece, &numbers[i]), 0);
	}
	for (unsigned i = 0; i < READERS; i++)
		ck_assert_int_eq(pthread_join(threads[i], nullptr), 0);
	ck_assert_uint_ge(gathered, READERS);
}
END_TEST

static struct engine_segment *append_to_new(void)
{
	char bytes[PIECE + 1] = "0123456789";
	struct iovec iov = {.iov_base = bytes, .iov_len = PIECE};
	struct engine_segment *made;
	struct uuid uuid;

	ck_assert_int_eq(uuid_random(&uuid), 0);
	ck_assert_int_eq(engine_segment_create(e, &uuid, &made), 0);
	ck_assert_int_eq(engine_segment_append(e, made, &iov, 1, nullptr), 0);
	return made;
}

static struct engine_segment *new_segment(void)
{
	struct engine_segment *made = append_to_new();
	struct engine_position all = {.segment = made, .length = UINT64_MAX};
	ck_assert_int_eq(engine_commit(e, &all, 1, nullptr), 0);
	return made;
}

/* Of the parts that failed to seal, the oldest can be sealed again; the 300 newer ones cannot. */
START_TEST(unsealable_parts_do_not_block_sealing)
{
	struct engine_segment_info info = {.state = ENGINE_SEGMENT_OPEN};
	char text[UUID_TEXT_LENGTH + 1];

	allow_only("none");
	struct engine_segment *oldest = new_segment();
	for (unsigned i = 0; i < SEGMENTS; i++)
		(void)new_segment();
	allow_only(uuid_format(engine_segment_uuid(oldest), text));
	while (info.state == ENGINE_SEGMENT_OPEN) {
		fake_clock_advance_ms(&fake, 61 * 1000);
		let_time_pass_us(50000, "the pace of the fake clock");
		engine_segment_info(e, oldest, &info);
	}
	ck_assert_int_eq(info.state, ENGINE_SEGMENT_SEALED);
	allow_only("");
}
END_TEST

/*
 * Counts only parts that were open at the same moment. engine_stats() visits segments one by one,
 * so a delayed thread would count both a part that is sealed by now and its successor.
 */
static unsigned count_open_parts(void)
{
	struct engine_segment **list;
	size_t count = segment_open_list(e, &list);
	unsigned open = 0;

	ck_assert_ptr_nonnull(list);
	for (size_t i = 0; i < count; i++) {
		segment_lock(list[i]);
		open += list[i]->open_part != nullptr;
		segment_unlock(list[i]);
	}
	free(list);
	return open;
}

static void *create_many(void *arg)
{
	unsigned *most_open = arg;

	for (unsigned i = 0; i < SEGMENTS / CREATORS * 2; i++) {
		(void)new_segment();
		unsigned open = count_open_parts();
		if (open > *most_open)
			*most_open = open;
	}
	return nullptr;
}

/* Each costs a descriptor and memory, and the next start would have to scan them all. */
START_TEST(open_parts_stay_few_when_sealing_is_slow)
{
	pthread_t threads[CREATORS];
	unsigned most_open[CREATORS] = {};

	slow_ms = 5;
	for (unsigned i = 0; i < CREATORS; i++)
		ck_assert_int_eq(pthread_create(&threads[i], nullptr, create_many, &most_open[i]),
				 0);
	for (unsigned i = 0; i < CREATORS; i++)
		ck_assert_int_eq(pthread_join(threads[i], nullptr), 0);
	for (unsigned i = 0; i < CREATORS; i++)
		ck_assert_uint_le(most_open[i], OPEN_MAX);
	slow_ms = 0;
}
END_TEST

/* As if a segment had grown that long: how it would, takes 64 GiB. */
START_TEST(a_foreign_segment_ends_at_its_limit)
{
	const struct uuid uuid = {.bytes = {1, 2, 3, 4, 5, 6, 0x47, 8, 0x89, 10}};
	char bytes[] = "123456";
	struct iovec iov = {.iov_base = bytes, .iov_len = 6};
	struct engine_segment_info info;
	uint64_t offset = 0;

	ck_assert_int_eq(engine_segment_create(e, &uuid, &segment), 0);
	segment->length = ENGINE_FOREIGN_LENGTH_MAX - 5;
	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, &offset), -EFBIG);
	engine_segment_info(e, segment, &info);
	ck_assert_uint_eq(info.length, ENGINE_FOREIGN_LENGTH_MAX - 5);

	/* It is the length that refuses, and the segment is as usable as before. */
	segment->length = 0;
	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, &offset), 0);
	ck_assert_uint_eq(offset, 0);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
}
END_TEST

static int append_size(size_t size)
{
	static char bytes[POOL_CHUNK_SIZE];
	struct iovec iov = {.iov_base = bytes, .iov_len = size};
	return engine_segment_append(e, segment, &iov, 1, nullptr);
}

/* All others that have memory wait for more, as this one does. */
START_TEST(an_append_needs_no_more_memory_than_it_has)
{
	uint8_t *chunks[POOL_CHUNKS_MAX + 1];
	size_t count = 0;
	struct uuid uuid;

	ck_assert_int_eq(uuid_random(&uuid), 0);
	ck_assert_int_eq(engine_segment_create(e, &uuid, &segment), 0);
	ck_assert_int_eq(append_size(POOL_CHUNK_SIZE - 1000), 0);
	while (pool_take(e->pool, &chunks[count]) == 0)
		count++;
	ck_assert_uint_eq(count, POOL_CHUNKS_MAX - 1);
	ck_assert_int_eq(append_size(POOL_CHUNK_SIZE / 2), 0);
	while (count)
		pool_give(e->pool, chunks[--count]);
}
END_TEST

static struct engine_pointer append_small(void)
{
	char byte = 'x';
	struct iovec iov = {.iov_base = &byte, .iov_len = 1};
	struct engine_pointer at;

	ck_assert_int_eq(
		engine_append(e, ENGINE_CLASS_META, ENGINE_FORMAT_SMALL_FILE, &iov, 1, &at), 0);
	return at;
}

/*
 * Auxiliary files are a log over several segments; a crash may lose its tail, but not its middle.
 * Repeated, because the background flush sometimes wins the race.
 */
START_TEST(small_files_roll_when_all_before_is_durable)
{
	background_ms = 50;
	for (unsigned i = 0; i < 8; i++) {
		struct engine_segment_info info;
		struct engine_pointer first = append_small();
		engine_roll(e, ENGINE_CLASS_META);
		struct engine_pointer second = append_small();
		ck_assert(!uuid_equal(&first.segment, &second.segment));
		engine_segment_info(e, engine_segment_find(e, &first.segment), &info);
		ck_assert_uint_eq(info.durable, info.length);
	}
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("engine: limits");
	TCase *tcase = tcase_create("limits");

	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_set_timeout(tcase, 30);
	tcase_add_test(tcase, more_readers_of_parts_than_open_files);
	tcase_add_test(tcase, unsealable_parts_do_not_block_sealing);
	tcase_add_test(tcase, open_parts_stay_few_when_sealing_is_slow);
	tcase_add_test(tcase, small_files_roll_when_all_before_is_durable);
	tcase_add_test(tcase, an_append_needs_no_more_memory_than_it_has);
	tcase_add_test(tcase, a_foreign_segment_ends_at_its_limit);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
