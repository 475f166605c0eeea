/* Which operations wait for the durability barrier, and in which order; listeners; fencing. */
#include <check.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "engine/disk.h"
#include "engine/engine.h"
#include "tests/lib/engine_fixture.h"
#include "tests/lib/model/remote_model.h"
#include "tests/lib/wait.h"

constexpr int BLOCK = 64 << 10;

static struct disk *disk;
static struct engine *e;
static struct remote_model model;

static void start_engine(void)
{
	struct engine_options options = {.flush_interval_ms = 10};
	e = open_engine(disk, &options);
}

static void setup(void)
{
	struct engine_format_options options = {.block_size = BLOCK};
	ck_assert_int_eq(disk_memory_new(1u << 30, &disk), 0);
	ck_assert_int_eq(engine_format(disk, &options, nullptr), 0);
	remote_model_init(&model);
	start_engine();
	engine_set_keeper(e, &model.keeper);
}

static void teardown(void)
{
	ck_assert_int_eq(engine_close(e, nullptr), 0);
	disk_free(disk);
	remote_model_done(&model);
}

static struct engine_pointer append(const char *text)
{
	struct engine_pointer pointer;
	char copy[256];
	size_t size = strlen(text);
	ck_assert_uint_lt(size, sizeof(copy));
	(void)snprintf(copy, sizeof(copy), "%s", text);
	struct iovec iov = {.iov_base = copy, .iov_len = size};
	ck_assert_int_eq(engine_append(e, ENGINE_CLASS_LOG, ENGINE_FORMAT_RAW, &iov, 1, &pointer),
			 0);
	return pointer;
}

static uint64_t newest(void)
{
	struct engine_root root = {};
	return engine_root_current(e, &root) == 0 ? root.seq : 0;
}

START_TEST(a_commit_waits_for_the_barrier_with_the_requested_lengths)
{
	struct engine_pointer pointer = append("twelve bytes"); /* and 9 of header */
	struct engine_segment *segment = engine_segment_find(e, &pointer.segment);
	struct engine_position all = {.segment = segment, .length = UINT64_MAX};
	struct engine_position some = {.segment = segment, .length = 10};

	ck_assert_int_eq(engine_commit(e, &all, 1, nullptr), 0);
	ck_assert_int_eq(engine_commit(e, &some, 1, nullptr), 0);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	ck_assert_str_eq(model.log, "bytes 21;bytes 10;bytes 21;");
}
END_TEST

static atomic_uint expected, early;

/* The bytes can be sent, and are not durable yet. */
static void expect(struct remote_keeper *, const struct remote_length *lengths, size_t count)
{
	struct engine_segment_info info;

	ck_assert_uint_eq(count, 1);
	engine_segment_info(e, engine_segment_find(e, &lengths[0].segment), &info);
	ck_assert_uint_le(lengths[0].length, info.length);
	atomic_fetch_add(&early, info.durable < lengths[0].length);
	atomic_fetch_add(&expected, 1);
}

START_TEST(the_barrier_is_notified_before_the_disk_flushes)
{
	struct remote_keeper_ops ops = *model.keeper.ops;
	struct engine_options options = {.flush_interval_ms = 1000 * 1000};
	struct engine_root root;

	ck_assert_int_eq(engine_close(e, nullptr), 0);
	e = open_engine(disk, &options);
	ops.expect = expect;
	model.keeper.ops = &ops;
	engine_set_keeper(e, &model.keeper);
	struct engine_pointer pointer = append("x");
	const struct engine_position all = {.segment = engine_segment_find(e, &pointer.segment),
					    .length = UINT64_MAX};
	ck_assert_int_eq(engine_commit(e, &all, 1, nullptr), 0);
	(void)append("y");
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	pointer = append("z");
	ck_assert_int_eq(engine_root_publish(e, 0, &pointer, nullptr, 0, &root, nullptr), 0);
	ck_assert_uint_eq(atomic_load(&expected), 3);
	ck_assert_uint_eq(atomic_load(&early), 3);
	engine_set_keeper(e, nullptr);
}
END_TEST

START_TEST(locally_durable_bytes_still_wait_for_the_barrier)
{
	struct engine_pointer pointer = append("x");
	struct engine_segment_info info;
	do {
		poll_pause(); /* the flusher commits it without waiting for the barrier */
		engine_segment_info(e, engine_segment_find(e, &pointer.segment), &info);
	} while (info.durable < info.length);
	ck_assert_str_eq(model.log, "");
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	ck_assert_str_eq(model.log, "bytes 10;");
}
END_TEST

START_TEST(a_root_goes_out_between_its_bytes_and_itself)
{
	struct engine_root root = {};
	struct engine_pointer pointer = append("x");
	ck_assert_int_eq(engine_root_publish(e, 0, &pointer, nullptr, 0, &root, nullptr), 0);
	ck_assert_uint_eq(root.seq, 1);
	ck_assert_str_eq(model.log, "bytes 10;root 1;");
	/* Refused without a wait. */
	ck_assert_int_eq(engine_root_publish(e, 0, &pointer, nullptr, 0, &root, nullptr), -ESTALE);
	ck_assert_str_eq(model.log, "bytes 10;root 1;");
}
END_TEST

struct publication {
	struct engine_pointer pointer;
	uint64_t expected;
	struct engine_root root;
	atomic_bool gone;
	int result;
};

static bool is_gone(void *arg)
{
	return atomic_load((atomic_bool *)arg);
}

static void *publish_main(void *arg)
{
	struct publication *p = arg;
	const struct remote_caller caller = {.gone = is_gone, .arg = &p->gone};
	p->result = engine_root_publish_for(e, p->expected, &p->pointer, nullptr, 0, &p->root,
					    &caller, nullptr);
	return nullptr;
}

static void *commit_main(void *arg)
{
	struct publication *p = arg;
	const struct remote_caller caller = {.gone = is_gone, .arg = &p->gone};
	const struct engine_position all = {.segment = engine_segment_find(e, &p->pointer.segment),
					    .length = UINT64_MAX};
	p->result = p->expected ? engine_sync_for(e, &caller, nullptr)
				: engine_commit_for(e, &all, 1, &caller, nullptr);
	return nullptr;
}

/*
 * The departed caller's data is durable locally; a root that waited for its bytes is not published.
 */
START_TEST(the_wait_of_a_departed_caller_ends)
{
	struct publication p[4] = {{.pointer = append("x")}};
	void *(*const mains[4])(void *) = {commit_main, commit_main, publish_main, commit_main};
	pthread_t threads[4];

	remote_model_stall(&model, true);
	for (unsigned i = 0; i < 4; i++) {
		p[i].pointer = p[0].pointer;
		p[i].expected = i == 1;
		ck_assert_int_eq(pthread_create(&threads[i], nullptr, mains[i], &p[i]), 0);
	}
	remote_model_await(&model, 4);
	for (unsigned i = 0; i < 3; i++) {
		atomic_store(&p[i].gone, true);
		engine_caller_left(e);
		ck_assert_int_eq(pthread_join(threads[i], nullptr), 0);
		ck_assert_int_eq(p[i].result, -EINTR);
	}
	ck_assert_uint_eq(p[2].root.seq, 0);
	ck_assert_uint_eq(newest(), 0);
	struct engine_segment_info info;
	engine_segment_info(e, engine_segment_find(e, &p[0].pointer.segment), &info);
	ck_assert_uint_eq(info.durable, info.length);
	remote_model_stall(&model, false);
	ck_assert_int_eq(pthread_join(threads[3], nullptr), 0);
	ck_assert_int_eq(p[3].result, 0);
	engine_set_keeper(e, nullptr);
	engine_caller_left(e); /* no caller is waiting */
}
END_TEST

START_TEST(a_stalled_barrier_delays_only_the_root)
{
	struct publication first = {.pointer = append("x")}, second = first;
	pthread_t a, b;

	remote_model_stall(&model, true);
	ck_assert_int_eq(pthread_create(&a, nullptr, publish_main, &first), 0);
	ck_assert_int_eq(pthread_create(&b, nullptr, publish_main, &second), 0);
	remote_model_await(&model, 2); /* both at their bytes: no flag is held */
	ck_assert_uint_eq(newest(), 0);
	(void)append("y");
	ck_assert_int_eq(engine_root_prune(e, 1, false, nullptr, nullptr), 0);
	remote_model_stall(&model, false);
	ck_assert_int_eq(pthread_join(a, nullptr), 0);
	ck_assert_int_eq(pthread_join(b, nullptr), 0);
	/* Compare-and-swap still decides: one of them came first. */
	ck_assert_int_eq(first.result + second.result, -ESTALE);
	ck_assert_uint_eq(newest(), 1);
}
END_TEST

START_TEST(stop_ends_the_wait_and_says_that_nothing_was_published)
{
	struct publication p = {.pointer = append("x"), .root = {.seq = 77}};
	pthread_t thread;

	remote_model_stall(&model, true);
	ck_assert_int_eq(pthread_create(&thread, nullptr, publish_main, &p), 0);
	remote_model_await(&model, 1);
	model.keeper.ops->stop(&model.keeper);
	ck_assert_int_eq(pthread_join(thread, nullptr), 0);
	ck_assert_int_eq(p.result, -ECANCELED);
	ck_assert_uint_eq(p.root.seq, 0);
	ck_assert_uint_eq(newest(), 0);
	(void)append("not lost"); /* the close in teardown does not wait for the barrier */
}
END_TEST

START_TEST(a_failed_barrier_reports_the_state_of_the_root)
{
	struct engine_pointer pointer = append("x");
	struct engine_root root = {.seq = 77};
	struct reterr err = {};

	model.keep_error = -EROFS; /* the wait for bytes fails: no root is published */
	ck_assert_int_eq(engine_root_publish(e, 0, &pointer, nullptr, 0, &root, &err), -EROFS);
	ck_assert_str_eq(err.text, "the model says -30");
	ck_assert_uint_eq(root.seq, 0);
	ck_assert_uint_eq(newest(), 0);

	model.keep_error = 0;
	model.keep_root_error = -EROFS; /* the wait for the root fails: it is only local */
	ck_assert_int_eq(engine_root_publish(e, 0, &pointer, nullptr, 0, &root, nullptr), -EROFS);
	ck_assert_uint_eq(root.seq, 1);
	ck_assert_uint_eq(newest(), 1);
}
END_TEST

START_TEST(no_caller_waits_for_a_dangling_root)
{
	struct engine_segment *segment;
	struct uuid uuid = {{7}};
	uint8_t header[ENGINE_FRAME_HEADER_SIZE] = {4};
	struct iovec iov = {.iov_base = header, .iov_len = sizeof(header)};
	struct engine_pointer pointer = {.segment = uuid};
	struct engine_root root;

	ck_assert_int_eq(engine_segment_create(e, &uuid, &segment), 0);
	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
	remote_model_stall(&model, true);
	ck_assert_int_eq(engine_root_publish(e, 0, &pointer, nullptr, 0, &root, nullptr), 1);
	iov = (struct iovec){.iov_base = header, .iov_len = 4};
	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
	while (newest() == 0)
		poll_pause();
	ck_assert_str_eq(model.log, "");
}
END_TEST

START_TEST(removed_segments_and_empty_ones_are_not_waited_for)
{
	struct engine_segment *segment;
	struct uuid uuid = {{7}};
	uint8_t byte = 1;
	struct iovec iov = {.iov_base = &byte, .iov_len = 1};

	ck_assert_int_eq(engine_segment_create(e, &uuid, &segment), 0);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	ck_assert_int_eq(engine_segment_append(e, segment, &iov, 1, nullptr), 0);
	ck_assert_int_eq(engine_segment_remove(e, segment), 0);
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	struct engine_position all = {.segment = segment, .length = UINT64_MAX};
	ck_assert_int_eq(engine_commit(e, &all, 1, nullptr), 0);
	ck_assert_str_eq(model.log, "");
}
END_TEST

/* ---- Listeners and the fence ---- */

static atomic_uint changes;

static void count_change(void *arg)
{
	ck_assert_ptr_eq(arg, &changes);
	atomic_fetch_add(&changes, 1);
}

START_TEST(a_listener_is_notified_of_bytes_roots_and_segments_until_removed)
{
	/* A flusher that commits first may notify the listener only after our sync has returned. */
	const struct engine_options options = {.flush_interval_ms = 1000 * 1000};

	ck_assert_int_eq(engine_close(e, nullptr), 0);
	e = open_engine(disk, &options);
	engine_listen(e, count_change, &changes);
	struct engine_pointer pointer = append("x");
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	ck_assert_uint_gt(atomic_load(&changes), 0);

	unsigned before = atomic_load(&changes);
	ck_assert_int_eq(engine_root_publish(e, 0, &pointer, nullptr, 0, nullptr, nullptr), 0);
	ck_assert_uint_gt(atomic_load(&changes), before);

	before = atomic_load(&changes);
	ck_assert_int_eq(engine_seal(e, nullptr, nullptr), 0);
	ck_assert_uint_gt(atomic_load(&changes), before);

	before = atomic_load(&changes);
	ck_assert_int_eq(engine_segment_remove(e, engine_segment_find(e, &pointer.segment)), 0);
	ck_assert_uint_gt(atomic_load(&changes), before);

	engine_listen(e, nullptr, nullptr);
	before = atomic_load(&changes);
	(void)append("y");
	ck_assert_int_eq(engine_sync(e, nullptr), 0);
	ck_assert_uint_eq(atomic_load(&changes), before);
}
END_TEST

static atomic_bool listener_gone, appender_done;

static void slow_listener(void *)
{
	let_time_pass_us(300, "a slow listener");
	ck_assert(!atomic_load(&listener_gone));
}

static void *append_main(void *)
{
	while (!atomic_load(&appender_done)) {
		(void)append("z");
		(void)engine_sync(e, nullptr);
	}
	return nullptr;
}

START_TEST(no_call_runs_after_the_listener_has_left)
{
	pthread_t threads[3];
	engine_set_keeper(e, nullptr);
	atomic_store(&appender_done, false);
	for (unsigned i = 0; i < 3; i++)
		ck_assert_int_eq(pthread_create(&threads[i], nullptr, append_main, nullptr), 0);
	for (unsigned i = 0; i < 50; i++) {
		atomic_store(&listener_gone, false);
		engine_listen(e, slow_listener, nullptr);
		let_time_pass_us(1000, "the removal lands anywhere in a call");
		engine_listen(e, nullptr, nullptr);
		atomic_store(&listener_gone, true);
	}
	atomic_store(&appender_done, true);
	for (unsigned i = 0; i < 3; i++)
		ck_assert_int_eq(pthread_join(threads[i], nullptr), 0);
}
END_TEST

START_TEST(a_fenced_engine_refuses_and_still_keeps_what_it_accepted)
{
	struct reterr reason, err = {};
	struct engine_stats stats;
	char text[] = "late";
	struct iovec iov = {.iov_base = text, .iov_len = 4};
	struct engine_pointer pointer = append("accepted"), late;

	(void)reterr_set(&reason, -EROFS, "node 7 took over");
	engine_fence(e, &reason);
	ck_assert_int_eq(engine_append(e, ENGINE_CLASS_LOG, 0, &iov, 1, &late), -EROFS);
	ck_assert_int_eq(engine_root_publish(e, 0, &pointer, nullptr, 0, nullptr, &err), -EROFS);
	ck_assert_ptr_nonnull(strstr(err.text, "node 7 took over"));
	engine_stats(e, &stats);
	ck_assert(stats.read_only);
	ck_assert_str_eq(stats.read_only_reason, "node 7 took over");

	ck_assert_int_eq(engine_close(e, nullptr), 0);
	start_engine();
	struct engine_frame frame;
	ck_assert_int_eq(engine_frame_at(e, engine_segment_find(e, &pointer.segment),
					 pointer.offset, &frame),
			 0);
	ck_assert_uint_eq(frame.size, 8);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("keeper");
	TCase *tcase = tcase_create("keeper");

	tcase_set_timeout(tcase, 30);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, the_wait_of_a_departed_caller_ends);
	tcase_add_test(tcase, a_stalled_barrier_delays_only_the_root);
	tcase_add_test(tcase, stop_ends_the_wait_and_says_that_nothing_was_published);
	tcase_add_test(tcase, a_failed_barrier_reports_the_state_of_the_root);
	tcase_add_test(tcase, no_caller_waits_for_a_dangling_root);
	tcase_add_test(tcase, removed_segments_and_empty_ones_are_not_waited_for);
	tcase_add_test(tcase, a_listener_is_notified_of_bytes_roots_and_segments_until_removed);
	tcase_add_test(tcase, no_call_runs_after_the_listener_has_left);
	tcase_add_test(tcase, a_fenced_engine_refuses_and_still_keeps_what_it_accepted);
	suite_add_tcase(suite, tcase);
	tcase = tcase_create("order");
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, a_commit_waits_for_the_barrier_with_the_requested_lengths);
	tcase_add_test(tcase, the_barrier_is_notified_before_the_disk_flushes);
	tcase_add_test(tcase, locally_durable_bytes_still_wait_for_the_barrier);
	tcase_add_test(tcase, a_root_goes_out_between_its_bytes_and_itself);
	suite_add_tcase(suite, tcase);

	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_NORMAL);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
