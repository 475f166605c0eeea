/* Zero-filling ahead of commits never overlaps a commit or passes the end of its part. */
#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "engine/core.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/wait.h"

/* Table copies of 1 MiB, which are zero-written in windows that grow. A late one has room for many commits before it. */
constexpr int BLOCK = 1 << 20;
constexpr int DATA_SIZE = 64 * BLOCK;
constexpr int LATE = 128 << 10;
constexpr int WINDOW_MAX = 256 << 10;
constexpr int ENTRY = 64;

static struct disk *disk;
static const struct disk_ops *memory_ops;
static struct disk_ops gated_ops;
static struct engine *e;
static struct engine_segment *segment;

/* The gate: late windows of the table wait in front of it. */
static pthread_mutex_t gate_lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t gate_changed = PTHREAD_COND_INITIALIZER;
static bool gate_open, gate_reached;

/*
 * A commit whose pages the kernel cannot write, while the gate is closed. As on Linux, each open
 * file gets the error once, at its next flush.
 */
static atomic_bool next_one_fails;
static struct disk_file *untold;
static bool zeros_done;

/* Under gate_lock. */
static int flush_after_failure(struct disk_file *file)
{
	int r = untold == file ? -EIO : 0;
	if (r < 0)
		untold = nullptr;
	return r;
}

static int pass_gate(const struct disk_job *zeros)
{
	(void)pthread_mutex_lock(&gate_lock);
	gate_reached = true;
	(void)pthread_cond_broadcast(&gate_changed);
	while (!gate_open)
		(void)pthread_cond_wait(&gate_changed, &gate_lock);
	int r = flush_after_failure(zeros->file);
	zeros_done = true;
	(void)pthread_cond_broadcast(&gate_changed);
	(void)pthread_mutex_unlock(&gate_lock);
	return r;
}

/* The zeros are flushed between the commit's writes and its flush. */
static int fail_commit(const struct disk_job *job)
{
	(void)pthread_mutex_lock(&gate_lock);
	atomic_store(&next_one_fails, false);
	untold = job->file;
	gate_open = true;
	(void)pthread_cond_broadcast(&gate_changed);
	while (!zeros_done)
		(void)pthread_cond_wait(&gate_changed, &gate_lock);
	int r = flush_after_failure(job->file);
	(void)pthread_mutex_unlock(&gate_lock);
	return r;
}

static int gated_commit(struct disk *d, struct disk_job *jobs, size_t count)
{
	int r = 0;
	if (jobs[0].writes[0].offset >= DATA_SIZE + LATE && jobs[0].write_count == 2)
		r = pass_gate(&jobs[0]);
	else if (atomic_load(&next_one_fails) && jobs[0].write_count == 3)
		r = fail_commit(&jobs[0]);
	if (r < 0)
		return jobs[0].result = r;
	return memory_ops->commit(d, jobs, count);
}

static void open_gate(void)
{
	(void)pthread_mutex_lock(&gate_lock);
	gate_open = true;
	(void)pthread_cond_broadcast(&gate_changed);
	(void)pthread_mutex_unlock(&gate_lock);
}

static bool is_gate_reached(void)
{
	(void)pthread_mutex_lock(&gate_lock);
	bool reached = gate_reached;
	(void)pthread_mutex_unlock(&gate_lock);
	return reached;
}

static void setup(void)
{
	struct engine_format_options options = {.block_size = BLOCK};
	struct uuid uuid;

	gate_open = gate_reached = zeros_done = false;
	atomic_store(&next_one_fails, false);
	ck_assert_int_eq(disk_memory_new(1u << 30, &disk), 0);
	memory_ops = disk->ops;
	gated_ops = *memory_ops;
	gated_ops.commit = gated_commit;
	disk->ops = &gated_ops;
	ck_assert_int_eq(engine_format(disk, &options, nullptr), 0);
	e = open_engine(disk, &slow_flusher);
	ck_assert_int_eq(uuid_random(&uuid), 0);
	ck_assert_int_eq(engine_segment_create(e, &uuid, &segment), 0);
}

static void teardown(void)
{
	disk_free(disk);
}

static void commit_bytes(unsigned commits)
{
	uint8_t byte = 'x';
	struct iovec iov = {.iov_base = &byte, .iov_len = 1};

	for (unsigned i = 0; i < commits; i++) {
		struct engine_position all = {.segment = segment, .length = UINT64_MAX};
		ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
		ck_assert_int_eq(engine_commit(e, &all, 1, nullptr), 0);
	}
}

static bool are_zeros_due(void)
{
	segment_lock(segment);
	bool due = segment->open_part && (open_part_zero_wanted(segment->open_part) ||
					  open_part_ahead_busy(segment->open_part));
	segment_unlock(segment);
	return due;
}

/*
 * No commit starts while the background thread has work. If that thread were late, the commits
 * would fill the part, or run into the window that it has latched and wait for a gate that never
 * opens.
 */
static void commit_until_gate_is_reached(void)
{
	while (!is_gate_reached()) {
		if (are_zeros_due())
			poll_pause();
		else
			commit_bytes(1);
	}
}

static uint64_t length_of(void)
{
	struct engine_segment_info info;
	engine_segment_info(e, segment, &info);
	return info.length;
}

static void *seal_it(void *arg)
{
	ck_assert_int_eq(engine_seal(e, segment, nullptr), 0);
	return arg;
}

/* Sealed, the part has exactly its length: `cat` of a stopped store shows nothing else. */
START_TEST(zeros_ahead_of_the_table_never_land_behind_a_sealed_part)
{
	struct uuid uuid = *engine_segment_uuid(segment);
	char text[UUID_TEXT_LENGTH + 1], path[DISK_PATH_MAX];
	struct disk_file *file;
	pthread_t sealer;
	uint64_t size;

	commit_until_gate_is_reached();
	ck_assert_int_eq(pthread_create(&sealer, nullptr, seal_it, nullptr), 0);
	wait_until_others_block();
	open_gate();
	ck_assert_int_eq(pthread_join(sealer, nullptr), 0);
	uint64_t length = length_of();
	ck_assert_int_eq(engine_close(e, nullptr), 0);

	(void)snprintf(path, sizeof(path), "segments/%s/%020d", uuid_format(&uuid, text), 0);
	ck_assert_int_eq(disk_open(disk, path, DISK_READ, &file), 0);
	ck_assert_int_eq(disk_size(file, &size), 0);
	disk_close(file);
	ck_assert_uint_eq(size, length);
}
END_TEST

static atomic_bool committer_done;

static void *commit_beyond_the_window(void *)
{
	commit_bytes(2 * WINDOW_MAX / ENTRY);
	atomic_store(&committer_done, true);
	return nullptr;
}

START_TEST(zeros_ahead_of_the_table_never_hide_a_commit)
{
	pthread_t committer;
	struct uuid uuid = *engine_segment_uuid(segment);

	atomic_store(&committer_done, false);
	commit_until_gate_is_reached();
	ck_assert_int_eq(pthread_create(&committer, nullptr, commit_beyond_the_window, nullptr), 0);
	/* Either all is committed while the zeros are on their way, or the commits wait for them. */
	for (uint64_t seen = 0; !atomic_load(&committer_done);) {
		struct engine_segment_info info;
		wait_until_others_block();
		engine_segment_info(e, segment, &info);
		if (info.durable == seen)
			break;
		seen = info.durable;
	}
	open_gate();
	ck_assert_int_eq(pthread_join(committer, nullptr), 0);
	uint64_t length = length_of();
	engine_abandon(e);

	e = open_engine(disk, &slow_flusher);
	segment = engine_segment_find(e, &uuid);
	ck_assert_ptr_nonnull(segment);
	ck_assert_uint_eq(length_of(), length);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
}
END_TEST

/* They are flushed, too, and their failure costs nothing but speed. */
START_TEST(zeroing_never_consumes_the_error_of_a_commit)
{
	struct engine_stats stats;

	commit_until_gate_is_reached();
	atomic_store(&next_one_fails, true);
	commit_bytes(1);
	engine_stats(e, &stats);
	ck_assert_uint_eq(stats.parts_poisoned, 1); /* the byte was rewritten to a new part */
	ck_assert_int_eq(engine_close(e, nullptr), 0);
}
END_TEST

static atomic_bool removed;

static void *remove_it(void *arg)
{
	ck_assert_int_eq(engine_segment_remove(e, segment), 0);
	atomic_store(&removed, true);
	return arg;
}

/* They find the part by its name, which the next segment of the same UUID has, too. */
START_TEST(no_zeroing_is_in_flight_for_a_removed_part)
{
	pthread_t remover;

	atomic_store(&removed, false);
	commit_until_gate_is_reached();
	ck_assert_int_eq(pthread_create(&remover, nullptr, remove_it, nullptr), 0);
	wait_until_others_block();
	ck_assert(!atomic_load(&removed));
	open_gate();
	ck_assert_int_eq(pthread_join(remover, nullptr), 0);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
}
END_TEST

/* Commits SIZE bytes, and pre-zeroes in the writer's place. Returns the zeros in the data area. */
static uint64_t zeros_after_commit(size_t size)
{
	static char bytes[BLOCK];
	const struct iovec iov = {.iov_base = bytes, .iov_len = size};
	uint64_t zeros = 0;
	struct open_part_zeros slice;

	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	while (open_part_zero_latch(segment->open_part, &slice)) {
		open_part_zero_done(segment->open_part, &slice, 0);
		zeros += slice.area == OPEN_PART_ZERO_DATA ? slice.size : 0;
	}
	return zeros;
}

START_TEST(a_bulk_load_with_some_small_commits_is_not_written_twice)
{
	constexpr int ROUNDS = 8;
	uint64_t zeros = 0;

	background_stop(e);
	for (unsigned i = 0; i < ROUNDS; i++) {
		zeros += zeros_after_commit(BLOCK);
		zeros += zeros_after_commit(100);
	}
	ck_assert_uint_le(zeros, ROUNDS * BLOCK / 8);
	for (unsigned i = 0; i < ROUNDS; i++)
		(void)zeros_after_commit(100);
	ck_assert_uint_ge(segment->open_part->zeroed - segment->open_part->accepted, BLOCK / 2);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("engine: written ahead");
	TCase *tcase = tcase_create("zeros");

	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_set_timeout(tcase, 30);
	tcase_add_test(tcase, zeros_ahead_of_the_table_never_land_behind_a_sealed_part);
	tcase_add_test(tcase, zeros_ahead_of_the_table_never_hide_a_commit);
	tcase_add_test(tcase, zeroing_never_consumes_the_error_of_a_commit);
	tcase_add_test(tcase, no_zeroing_is_in_flight_for_a_removed_part);
	tcase_add_test(tcase, a_bulk_load_with_some_small_commits_is_not_written_twice);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
