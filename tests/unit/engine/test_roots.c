/* Roots that were acknowledged while their bytes were missing, a disk that fails while one is published, a process that dies. */
#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <unistd.h>

#include "engine/core.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "engine/rootlog/state.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/sim/sim_disk.h"
#include "tests/lib/wait.h"

constexpr int FRAME = ENGINE_FRAME_HEADER_SIZE + 3;
constexpr int SLOW_US = 200 * 1000;
constexpr int SEGMENTS = 4 * ENGINE_ROOT_BARRIER_MAX; /* what memory can keep open at once, about */

static struct disk *disk;
static const struct disk_ops *sim_ops;
static struct disk_ops test_ops;
static pthread_t test_thread;
/*
 * Lets a publisher overtake the flusher, which is about to make the bytes of a held root durable.
 */
static atomic_bool flusher_is_slow;
static atomic_int failing_roots;
static struct engine *e;

/*
 * Root records are written from this iovec. Their file does not identify them, since the background
 * thread also opens it at any time.
 */
static const struct iovec *_Atomic root_iov;

/* A root's record is the last job of its commit. */
static bool has_root(const struct disk_job *jobs, size_t count)
{
	const struct disk_job *last = &jobs[count - 1];
	return last->write_count == 1 && last->writes[0].iov == atomic_load(&root_iov);
}

/* Another thread removes this segment as soon as a root's record is being written. */
static struct engine_segment *_Atomic removed;
static pthread_t remover;

static void *remove_segment(void *segment)
{
	return (void *)(intptr_t)engine_segment_remove_unneeded(e, segment);
}

/* If set, a reader must find a root in this segment during each write. */
static struct engine_segment *_Atomic watched;

static void check_watched(void)
{
	const struct engine_segment *segment = atomic_load(&watched);
	struct engine_root root;

	if (!segment || !pthread_equal(pthread_self(), test_thread))
		return;
	ck_assert_int_eq(engine_root_current(e, &root), 0);
	ck_assert(uuid_equal(&root.pointer.segment, engine_segment_uuid(segment)));
}

static int test_commit(struct disk *d, struct disk_job *jobs, size_t count)
{
	check_watched();
	struct engine_segment *segment = has_root(jobs, count) ? atomic_exchange(&removed, nullptr)
							       : nullptr;
	if (segment) {
		ck_assert_int_eq(pthread_create(&remover, nullptr, remove_segment, segment), 0);
		wait_until_others_block();
	}
	if (atomic_load(&flusher_is_slow) && !pthread_equal(pthread_self(), test_thread))
		let_time_pass_us(SLOW_US, "a slow disk");
	if (!has_root(jobs, count) || atomic_load(&failing_roots) == 0)
		return sim_ops->commit(d, jobs, count);
	(void)atomic_fetch_sub(&failing_roots, 1);
	if (count > 1)
		(void)sim_ops->commit(d, jobs, count - 1);
	jobs[count - 1].result = -EIO;
	return -EIO;
}

static void start_engine(void)
{
	/* The flusher works when it is woken. */
	const struct engine_options options = {.flush_interval_ms = 1000 * 1000};
	e = open_engine(disk, &options);
	atomic_store(&root_iov, &e->root_log->iov);
}

static void setup(void)
{
	test_thread = pthread_self();
	atomic_store(&flusher_is_slow, false);
	atomic_store(&failing_roots, 0);
	atomic_store(&removed, nullptr);
	disk = sim_disk_new(1);
	sim_ops = disk->ops;
	test_ops = *sim_ops;
	test_ops.commit = test_commit;
	disk->ops = &test_ops;
	ck_assert_int_eq(engine_format(disk, nullptr, nullptr), 0);
	start_engine();
}

static void teardown(void)
{
	engine_abandon(e);
	disk_free(disk);
}

static struct engine_segment *create(void)
{
	struct engine_segment *segment;
	struct uuid uuid;
	ck_assert_int_eq(uuid_random(&uuid), 0);
	ck_assert_int_eq(engine_segment_create(e, &uuid, &segment), 0);
	return segment;
}

static void append_frame(struct engine_segment *segment)
{
	uint8_t frame[FRAME] = {3, 0, 0, 0, 0, 0, 0, 0, ENGINE_FORMAT_RAW, 'a', 'b', 'c'};
	struct iovec iov = {.iov_base = frame, .iov_len = sizeof(frame)};
	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
}

/* As a rename does it: whatever is current is the base. */
static int publish(struct engine_segment *segment, uint64_t offset)
{
	struct engine_pointer pointer = {.segment = *engine_segment_uuid(segment),
					 .offset = offset};
	return engine_root_publish(e, ENGINE_ROOT_EXPECT_ANY, &pointer, nullptr, 0, nullptr,
				   nullptr);
}

static void check_current(uint64_t seq, uint64_t offset)
{
	struct engine_root root = {};
	ck_assert_int_eq(engine_root_current(e, &root), 0);
	ck_assert_uint_eq(root.seq, seq);
	ck_assert_uint_eq(root.pointer.offset, offset);
}

/* What does not fit into the record's barrier is committed first, and that fails. */
START_TEST(a_root_after_many_segments_that_fail_is_refused)
{
	struct engine_segment *last = nullptr;

	for (unsigned i = 0; i < SEGMENTS; i++) {
		last = create();
		append_frame(last);
	}
	sim_disk_fail(disk, SIM_WRITE, 1, -EIO, true);
	ck_assert_int_lt(publish(last, 0), 0);
	struct engine_root root;
	ck_assert_int_eq(engine_root_current(e, &root), -ENOENT);
}
END_TEST

/* ProtoDB's order of work: the root, then its bytes, then the next root. */
START_TEST(a_held_root_whose_bytes_have_come_is_not_replaced)
{
	struct engine_segment *segment = create();
	struct engine_root root;

	append_frame(segment);
	ck_assert_int_eq(publish(segment, 0), 0);
	ck_assert_int_eq(publish(segment, FRAME), 1);
	atomic_store(&flusher_is_slow, true);
	append_frame(segment);
	ck_assert_int_eq(publish(segment, 2 * FRAME), 1);
	check_current(2, FRAME);
	ck_assert_int_eq(engine_root_dangling(e, &root), 0);
	ck_assert_uint_eq(root.pointer.offset, 2 * FRAME);

	/* The second one is based on the first, and follows it. */
	append_frame(segment);
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	start_engine();
	check_current(3, 2 * FRAME);
}
END_TEST

/*
 * The publication was already acknowledged. The log continues in a new file, which accepts the
 * root.
 */
START_TEST(a_held_root_is_tried_again_after_a_failure)
{
	struct engine_segment *segment = create();
	struct engine_root root;

	ck_assert_int_eq(publish(segment, 0), 1);
	atomic_store(&failing_roots, 1);
	append_frame(segment);
	while (engine_root_dangling(e, &root) == 0)
		poll_pause();
	ck_assert_int_eq(atomic_load(&failing_roots), 0);
	check_current(1, 0);
}
END_TEST

/* The flusher is stopped before it has seen the bytes. */
START_TEST(a_held_root_whose_bytes_have_come_is_published_by_a_close)
{
	for (uint64_t seq = 1; seq <= 20; seq++) {
		struct engine_segment *segment = create();

		ck_assert_int_eq(publish(segment, 0), 1);
		append_frame(segment);
		ck_assert_int_eq(engine_close(e, nullptr), 0);
		start_engine();
		check_current(seq, 0);
	}
}
END_TEST

/*
 * A killed process's write of a block of roots may still be in flight when the next process runs.
 * _i: the number of earlier roots.
 */
START_TEST(a_late_write_of_a_killed_process_hits_no_root)
{
	struct engine_segment *segment = create();
	uint8_t block[DISK_BLOCK_SIZE];
	struct disk_file *old;

	append_frame(segment);
	append_frame(segment);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	for (int i = 0; i < _i; i++)
		ck_assert_int_eq(publish(segment, 0), 0);
	ck_assert_int_eq(disk_open(disk, "rootlog/00000000000000000001", DISK_WRITE, &old), 0);
	ck_assert_int_eq(disk_read_full(old, block, sizeof(block), 0), 0);
	engine_abandon(e);

	start_engine();
	segment = engine_segment_next(e, 0);
	ck_assert_int_eq(publish(segment, FRAME), 0);
	engine_abandon(e);
	ck_assert_int_eq(disk_write_flush(old, block, sizeof(block), 0), 0);
	disk_close(old);
	start_engine();
	check_current((uint64_t)_i + 1, FRAME);
}
END_TEST

START_TEST(a_root_in_flight_protects_its_segment)
{
	struct engine_segment *segment = create();
	void *result;

	append_frame(segment);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	atomic_store(&removed, segment);
	ck_assert_int_eq(publish(segment, 0), 0);
	ck_assert_int_eq(pthread_join(remover, &result), 0);
	ck_assert_int_eq((intptr_t)result, -EPERM);
	ck_assert_ptr_eq(engine_segment_next(e, 0), segment);

	/* A segment that no root can reference is removed, and no longer counts for any root. */
	segment = create();
	append_frame(segment);
	ck_assert_int_eq(engine_segment_remove_unneeded(e, segment), 0);
	ck_assert_int_eq(publish(segment, 0), 1);
	segment = create();
	append_frame(segment);
	ck_assert_int_eq(engine_segment_remove_unneeded(e, segment), -EPERM); /* one is held */
}
END_TEST

START_TEST(a_publication_outlasts_an_earlier_removal)
{
	struct engine_segment *kept = create(), *segment = create();
	const struct uuid uuid = *engine_segment_uuid(segment);

	append_frame(kept);
	append_frame(segment);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	atomic_store(&flusher_is_slow, true);
	ck_assert_int_eq(pthread_create(&remover, nullptr, remove_segment, segment), 0);
	while (atomic_load(&segment->removers) == 0 && engine_segment_find(e, &uuid))
		poll_pause();
	ck_assert_int_eq(publish(kept, 0), 0);
	ck_assert_ptr_null(engine_segment_find(e, &uuid));
	ck_assert_int_eq(pthread_join(remover, nullptr), 0);
}
END_TEST

/* The second gap is too wide for placeholders. */
START_TEST(readers_have_a_root_while_roots_are_skipped)
{
	struct engine_segment *segment = create();
	const struct engine_root root = {.seq = _i ? 1000000 : 10,
					 .pointer = {*engine_segment_uuid(segment), FRAME}};

	append_frame(segment);
	append_frame(segment);
	ck_assert_int_eq(publish(segment, 0), 0);
	atomic_store(&watched, segment);
	ck_assert_int_eq(roots_skip_to(e, &root, nullptr), 0);
	atomic_store(&watched, nullptr);
	check_current(root.seq, FRAME);
	engine_abandon(e);
	start_engine();
	check_current(root.seq, FRAME);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("engine: roots");
	TCase *tcase = tcase_create("roots");

	tcase_set_timeout(tcase, 60);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, a_root_after_many_segments_that_fail_is_refused);
	tcase_add_test(tcase, a_held_root_whose_bytes_have_come_is_not_replaced);
	tcase_add_test(tcase, a_held_root_is_tried_again_after_a_failure);
	tcase_add_test(tcase, a_held_root_whose_bytes_have_come_is_published_by_a_close);
	tcase_add_loop_test(tcase, a_late_write_of_a_killed_process_hits_no_root, 0, 3);
	tcase_add_test(tcase, a_root_in_flight_protects_its_segment);
	tcase_add_test(tcase, a_publication_outlasts_an_earlier_removal);
	tcase_add_loop_test(tcase, readers_have_a_root_while_roots_are_skipped, 0, 2);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
