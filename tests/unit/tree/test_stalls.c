/*
 * Background work does not stall changes. Time is counted in flushes: each lasts until the next
 * tick, and the clock ticks only when all threads are blocked.
 */
#include <check.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "engine/engine.h"
#include "engine/meta/catalogue_format.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/tree_fixture.h"
#include "tests/lib/wait.h"
#include "tree/core.h"

constexpr int PAGE = 4096;
constexpr int LONG_SIZE = 128 << 10;
constexpr int HOUR_MS = 3600 * 1000;

static const struct tree_options options = {.no_flusher = true};
static struct disk *disk;
static struct engine *engine;
static struct tree *tree;
static uint64_t inode;

/* ---- A disk whose flushes take one tick ------------------------------------------------------ */

static const struct disk_ops *sim_ops;
static pthread_mutex_t clock_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t ticked = PTHREAD_COND_INITIALIZER;
static unsigned ticks; /* clock_lock */
static atomic_bool is_slow;
static atomic_uint flushing;     /* threads that wait for a tick */
static atomic_bool has_recorded; /* a write to the catalogue has begun */

static void await_tick(void)
{
	(void)pthread_mutex_lock(&clock_lock);
	atomic_fetch_add(&flushing, 1);
	for (const unsigned start = ticks; atomic_load(&is_slow) && ticks == start;)
		(void)pthread_cond_wait(&ticked, &clock_lock);
	atomic_fetch_sub(&flushing, 1);
	(void)pthread_mutex_unlock(&clock_lock);
}

static void tick(void)
{
	(void)pthread_mutex_lock(&clock_lock);
	ticks++;
	(void)pthread_cond_broadcast(&ticked);
	(void)pthread_mutex_unlock(&clock_lock);
	wait_until_others_block();
}

static int slow_commit(struct disk *of, struct disk_job *jobs, size_t count)
{
	if (jobs[0].write_count == 1 && jobs[0].writes[0].iov[0].iov_len == CATALOGUE_RECORD_SIZE)
		atomic_store(&has_recorded, true);
	if (!jobs[0].no_flush)
		await_tick();
	return sim_ops->commit(of, jobs, count);
}

static int slow_flush(struct disk_file *file)
{
	await_tick();
	return sim_ops->flush(file);
}

static int slow_sync_dir(struct disk *of, const char *path)
{
	await_tick();
	return sim_ops->sync_dir(of, path);
}

/* ---- Changes and background work ------------------------------------------------------------- */

static uint8_t written; /* the first byte of the file */

static int write_bytes(size_t size)
{
	static uint8_t bytes[LONG_SIZE];

	bytes[0] = ++written;
	return tree_write(tree, inode, bytes, size, 0, 0);
}

static int change_mode(void)
{
	const struct tree_attr wanted = {.mode = 0640};
	struct tree_attr attr;

	return tree_set(tree, inode, TREE_SET_MODE, &wanted, &attr);
}

static int write_and_sync(void)
{
	const int r = write_bytes(PAGE);

	return r < 0 ? r : tree_sync(tree, inode, nullptr, nullptr);
}

static int write_long(void)
{
	return write_bytes(LONG_SIZE);
}

static int write_checkpoint(void)
{
	return tree_checkpoint(tree, true);
}

static int collect(void)
{
	return tree_collect(tree, true);
}

static int write_back(void)
{
	return writeback_all(tree->files, true);
}

static int rotate_early(void)
{
	return log_rotate_early(tree->log);
}

struct task {
	int (*run)(void);
	pthread_t thread;
	int result;
	atomic_bool done;
};

static void *task_main(void *arg)
{
	struct task *task = arg;

	task->result = task->run();
	atomic_store(&task->done, true);
	return nullptr;
}

static void task_start(struct task *task)
{
	atomic_store(&is_slow, true);
	ck_assert_int_eq(pthread_create(&task->thread, nullptr, task_main, task), 0);
	wait_until_others_block();
}

/* Returns the number of flushes that TASK still took. */
static unsigned task_finish(struct task *task)
{
	unsigned count = 0;

	for (; !atomic_load(&task->done); count++)
		tick();
	ck_assert_int_eq(pthread_join(task->thread, nullptr), 0);
	ck_assert_int_eq(task->result, 0);
	return count;
}

static unsigned flushes_of(int (*change)(void))
{
	struct task task = {.run = change};

	task_start(&task);
	return task_finish(&task);
}

/* Repeats CHANGE while WORK runs, and returns the flushes of the slowest one. */
static unsigned longest_during(int (*work)(void), int (*change)(void))
{
	struct task task = {.run = work};
	unsigned longest = 0;

	task_start(&task);
	ck_assert(!atomic_load(&task.done));
	while (!atomic_load(&task.done)) {
		const unsigned count = flushes_of(change);
		longest = count > longest ? count : longest;
		if (count == 0)
			tick();
	}
	(void)task_finish(&task);
	return longest;
}

/* Leaves an open data segment that is mostly garbage. */
static void setup(void)
{
	const struct engine_options quiet = {.flush_interval_ms = HOUR_MS, .idle_seal_ms = HOUR_MS};
	const struct tree_new wanted = {.parent = TREE_TOP, .name = "f", .mode = S_IFREG | 0600};
	static struct disk_ops slow_ops;
	struct tree_attr attr;

	disk = sim_disk_new(1);
	sim_ops = disk->ops;
	slow_ops = *sim_ops;
	slow_ops.commit = slow_commit;
	slow_ops.flush = slow_flush;
	slow_ops.sync_dir = slow_sync_dir;
	disk->ops = &slow_ops;
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	engine = open_engine(disk, &quiet);
	tree = open_tree(engine, &options);
	ck_assert_int_eq(tree_make(tree, &wanted, &attr), 0);
	inode = attr.inode;
	for (int i = 0; i < 4; i++) {
		ck_assert_int_eq(write_long(), 0);
		ck_assert_int_eq(tree_sync(tree, inode, nullptr, nullptr), 0);
	}
	wait_until_others_block();
}

static void teardown(void)
{
	atomic_store(&is_slow, false);
	tick();
	close_tree_and_engine(tree, engine);
	disk_free(disk);
}

/* ---- Stalls ---------------------------------------------------------------------------------- */

START_TEST(a_chmod_during_a_collection)
{
	ck_assert_uint_le(longest_during(collect, change_mode), 2);
}
END_TEST

START_TEST(an_fsync_during_a_collection)
{
	ck_assert_uint_le(longest_during(collect, write_and_sync), 2 + 1); /* one is its own */
}
END_TEST

START_TEST(a_long_write_during_a_collection)
{
	const uint32_t victim = tree->log->data->number;

	ck_assert_uint_le(longest_during(collect, write_long), 2);
	ck_assert_uint_ne(tree->log->data->number, victim);
}
END_TEST

START_TEST(a_chmod_while_a_nearly_full_log_is_rotated)
{
	static uint8_t bytes[16 * PAGE];
	const struct tree_segment *first = tree->log->segment;

	tree->log->end_max = 12 << 20;
	while (tree->log->end <= 9 << 20) {
		ck_assert_int_eq(rotate_early(), 0);
		memset(bytes, ++written, sizeof(bytes));
		ck_assert_int_eq(tree_write(tree, inode, bytes, sizeof(bytes), 0, 0), 0);
		ck_assert_int_eq(tree_sync(tree, inode, nullptr, nullptr), 0);
		ck_assert_ptr_eq(tree->log->segment, first);
	}
	ck_assert_uint_le(longest_during(rotate_early, change_mode), 2);
	ck_assert_ptr_ne(tree->log->segment, first);
}
END_TEST

START_TEST(a_write_during_writeback)
{
	static const uint8_t bytes[LONG_SIZE] = {1};

	for (uint64_t i = 0; i < 8; i++)
		ck_assert_int_eq(tree_write(tree, inode, bytes, LONG_SIZE, i * LONG_SIZE, 0), 0);
	ck_assert_uint_eq(longest_during(write_back, write_long), 0);
}
END_TEST

constexpr int SCATTERED_CHUNKS = 300;

/* Fills a page in every STRIDE-th of the first chunks with BYTE, as a database's evictions do. */
static void scatter(uint8_t byte, uint64_t stride)
{
	uint8_t page[PAGE];

	memset(page, byte, sizeof(page));
	for (uint64_t i = 0; i < SCATTERED_CHUNKS; i += stride)
		ck_assert_int_eq(tree_write(tree, inode, page, PAGE, i * CHUNK_SIZE, 0), 0);
}

START_TEST(scattered_pages_are_flushed_and_then_mapped_in_steps)
{
	struct engine_segment_info data;
	const uint64_t seq = log_last_seq(tree->log);

	scatter(1, 1);
	ck_assert_int_eq(write_back(), 0);
	engine_segment_info(engine, tree->log->data->engine, &data);
	ck_assert_uint_eq(data.durable, data.length);
	ck_assert_uint_ge(log_last_seq(tree->log) - seq, SCATTERED_CHUNKS / 16);
	ck_assert_uint_eq(files_size(tree->files), 0);
}
END_TEST

START_TEST(changes_between_the_steps_of_a_writeback_win)
{
	static uint8_t head[20 * PAGE]; /* more than a step can embed */
	struct task task = {.run = write_back};
	struct tree_attr attr = {.size = 0};
	const bool truncates = _i == 1;
	uint8_t byte;
	size_t size;

	scatter(1, 1);
	task_start(&task);
	while (atomic_load(&flushing) == 0)
		poll_pause();
	if (truncates)
		ck_assert_int_eq(tree_set(tree, inode, TREE_SET_SIZE, &attr, &attr), 0);
	scatter(2, 2);
	ck_assert_int_eq(tree_write(tree, inode, memset(head, 2, sizeof(head)), sizeof(head), 0, 0),
			 0);
	(void)task_finish(&task);
	ck_assert_uint_eq(files_size(tree->files), 0);
	ck_assert_int_eq(tree_read(tree, inode, &byte, 1, sizeof(head) - 1, &size), 0);
	ck_assert_uint_eq(byte, 2);
	for (uint64_t i = 0; i < SCATTERED_CHUNKS - 1; i++) {
		ck_assert_int_eq(tree_read(tree, inode, &byte, 1, i * CHUNK_SIZE, &size), 0);
		ck_assert_uint_eq(size, 1);
		ck_assert_int_eq(byte, i % 2 == 0 ? 2 : !truncates);
	}
}
END_TEST

START_TEST(a_chmod_while_the_sealer_records_the_log)
{
	ck_assert_int_eq(engine_seal(engine, tree->log->data->engine, nullptr), 0);
	atomic_store(&has_recorded, false);
	ck_assert_int_eq(write_and_sync(), 0);
	wait_until_others_block();
	atomic_store(&is_slow, true);
	while (!atomic_load(&has_recorded))
		poll_pause();
	ck_assert_uint_eq(flushes_of(change_mode), 0);
}
END_TEST

/* ---- Crashes --------------------------------------------------------------------------------- */

static void check_power_cut(void)
{
	struct disk *crashed = sim_disk_crash(disk, written);
	struct engine *recovered;
	struct tree *files;
	uint8_t first;
	size_t size;

	recovered = open_engine(crashed, nullptr);
	files = open_tree(recovered, &options);
	ck_assert(!tree_is_damaged(files));
	ck_assert_int_eq(tree_read(files, inode, &first, 1, 0, &size), 0);
	ck_assert_uint_eq(first, written);
	ck_assert_int_eq(tree_checkpoint(files, true), 0);
	close_tree_and_engine(files, recovered);
	disk_free(crashed);
}

START_TEST(a_sync_between_the_steps_of_a_checkpoint_survives)
{
	struct task task = {.run = write_checkpoint};

	task_start(&task);
	while (!atomic_load(&task.done)) {
		(void)flushes_of(write_and_sync);
		(void)flushes_of(change_mode);
		check_power_cut();
	}
	(void)task_finish(&task);
}
END_TEST

START_TEST(prepared_segments_may_be_sealed_while_empty)
{
	data_prepare_next(tree->log);
	mutex_lock(&tree->log->lock);
	ck_assert_int_eq(log_prepare_rotation(tree->log), 0);
	mutex_unlock(&tree->log->lock);
	check_power_cut();
	ck_assert_int_eq(engine_seal(engine, nullptr, nullptr), 0);
	check_power_cut();
	ck_assert_int_eq(collect(), 0);
	ck_assert_int_eq(write_and_sync(), 0);
	check_power_cut();
}
END_TEST

START_TEST(a_point_omits_a_log_segment_whose_header_came_later)
{
	struct engine_point *before, *after;
	struct engine_position at;

	mutex_lock(&tree->log->lock);
	ck_assert_int_eq(log_prepare_rotation(tree->log), 0);
	const struct uuid next = tree->log->next->uuid;
	mutex_unlock(&tree->log->lock);
	/* Such a point reads its lengths at each lookup. */
	ck_assert_int_eq(engine_point_take(engine, ENGINE_PIN_UPLOAD, &before), 0);
	ck_assert_int_eq(write_and_sync(), 0);
	ck_assert_int_eq(write_checkpoint(), 0);
	ck_assert_int_eq(engine_point_take(engine, ENGINE_PIN_UPLOAD, &after), 0);
	ck_assert(!engine_point_find(before, &next, &at));
	ck_assert(engine_point_find(after, &next, &at));
	engine_point_release(before);
	engine_point_release(after);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("stalls");
	TCase *tests = tcase_create("stalls");
	tcase_set_timeout(tests, 120);
	tcase_add_checked_fixture(tests, setup, teardown);
	tcase_add_test(tests, a_chmod_during_a_collection);
	tcase_add_test(tests, an_fsync_during_a_collection);
	tcase_add_test(tests, a_long_write_during_a_collection);
	tcase_add_test(tests, a_chmod_while_a_nearly_full_log_is_rotated);
	tcase_add_test(tests, a_write_during_writeback);
	tcase_add_test(tests, scattered_pages_are_flushed_and_then_mapped_in_steps);
	tcase_add_loop_test(tests, changes_between_the_steps_of_a_writeback_win, 0, 2);
	tcase_add_test(tests, a_chmod_while_the_sealer_records_the_log);
	tcase_add_test(tests, a_sync_between_the_steps_of_a_checkpoint_survives);
	tcase_add_test(tests, prepared_segments_may_be_sealed_while_empty);
	tcase_add_test(tests, a_point_omits_a_log_segment_whose_header_came_later);
	suite_add_tcase(suite, tests);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
