/* A segment's states: what cannot be undone, what may not happen, and latches that are waited for. */
#include <check.h>
#include <errno.h>
#include <signal.h>
#include <stdlib.h>

#include "engine/core.h"

static struct engine engine;
static struct engine_segment *segment;

static void setup(void)
{
	engine.clock = clock_system();
	segment_slots_init(&engine.slots);
	disk_usage_init(&engine.usage);
	change_log_init(&engine.changes);
	segment = slot_new(&engine, 1);
	ck_assert_ptr_nonnull(segment);
	segment->state = SEGMENT_NEW;
	segment_lock(segment);
}

static void teardown(void)
{
	segment_unlock(segment);
	disk_usage_done(&engine.usage);
	change_log_done(&engine.changes);
	segment_slots_done(&engine.slots);
}

START_TEST(damage_lasts_until_the_segment_is_removed)
{
	segment_enter(segment, SEGMENT_OPEN);
	segment_enter(segment, SEGMENT_DAMAGED);
	/* A thread that was about to seal it finishes its work. */
	segment_enter(segment, SEGMENT_SEALED);
	ck_assert_int_eq(segment->state, SEGMENT_DAMAGED);
	segment_enter(segment, SEGMENT_REMOVED);
	segment_enter(segment, SEGMENT_DAMAGED);
	ck_assert_int_eq(segment->state, SEGMENT_REMOVED);
	ck_assert_int_eq(segment_public_state(segment), ENGINE_SEGMENT_REMOVED);
}
END_TEST

/* Each of these stops the process: a segment must not be in a state whose conditions do not hold. */
START_TEST(a_state_without_its_conditions_is_refused)
{
	static char memory;

	segment_enter(segment, SEGMENT_OPEN);
	if (_i == 0) /* a byte is not durable */
		segment->length = 1;
	if (_i == 1) /* the last part is open */
		segment_set_open_part(segment, (struct open_part *)(void *)&memory);
	segment_enter(segment, _i == 2 ? SEGMENT_FOUND : SEGMENT_SEALED);
}
END_TEST

START_TEST(the_second_open_part_in_a_row_that_fails_ends_the_segment)
{
	static char memory[2];

	segment_set_open_part(segment, (struct open_part *)(void *)&memory[0]);
	segment_poison(segment, -EIO);
	segment_poison(segment, -EIO); /* the slice written ahead, of the same part */
	ck_assert_int_eq(segment->open_state, OPEN_PART_POISONED);
	segment_set_open_part(segment, (struct open_part *)(void *)&memory[1]);
	ck_assert_int_eq(segment->open_state, OPEN_PART_OPEN);
	segment_poison(segment, -EIO);
	ck_assert_int_eq(segment->open_state, OPEN_PART_FAILED);
	segment_set_open_part(segment, nullptr);
	ck_assert_int_eq(segment->open_state, OPEN_PART_FAILED);
}
END_TEST

START_TEST(a_full_disk_never_ends_a_segment)
{
	static char memory;

	for (unsigned i = 0; i < 5; i++) {
		segment_set_open_part(segment, (struct open_part *)(void *)&memory);
		segment_poison(segment, -ENOSPC);
		ck_assert_int_eq(segment->open_state, OPEN_PART_POISONED);
	}
}
END_TEST

static bool all_given; /* under the segment's lock */

static void *take_both(void *arg)
{
	bool *in_time = arg;

	segment_lock(segment);
	segment_take(segment, SEGMENT_APPENDING | SEGMENT_SEALING);
	*in_time = all_given;
	segment_release(segment, SEGMENT_APPENDING | SEGMENT_SEALING);
	segment_unlock(segment);
	return nullptr;
}

START_TEST(latches_are_taken_when_all_of_them_are_free)
{
	bool in_time = false;
	pthread_t thread;

	all_given = false;
	segment_take(segment, SEGMENT_APPENDING | SEGMENT_SEALING);
	ck_assert_int_eq(pthread_create(&thread, nullptr, take_both, &in_time), 0);
	segment_take(segment, SEGMENT_COMMITTING); /* no thread waits for this state */
	segment_release(segment, SEGMENT_APPENDING);
	segment_unlock(segment);
	(void)sched_yield();
	segment_lock(segment);
	all_given = true;
	segment_release(segment, SEGMENT_SEALING);
	segment_unlock(segment);
	(void)pthread_join(thread, nullptr);
	segment_lock(segment);
	ck_assert(in_time && segment->latches == SEGMENT_COMMITTING);
}
END_TEST

/* ---- Waiting for a commit ------------------------------------------------------------------- */

struct committer {
	pthread_t thread;
	uint64_t length;
};

static void *await_commit(void *arg)
{
	const struct committer *committer = arg;

	segment_lock(segment);
	segment_await_commit(segment, committer->length);
	segment_unlock(segment);
	return nullptr;
}

/* A commit is under way, and COUNT threads sleep, which wait for 10, 20, 30 ... bytes. */
static void queue_up(struct committer *committers, unsigned count)
{
	static struct open_part open_part;

	segment_set_open_part(segment, &open_part);
	segment_take(segment, SEGMENT_COMMITTING);
	for (unsigned i = 0; i < count; i++) {
		const struct commit_waiter *before = segment->commit_queue;
		committers[i].length = 10 * ((uint64_t)i + 1);
		ck_assert_int_eq(pthread_create(&committers[i].thread, nullptr, await_commit,
						&committers[i]),
				 0);
		while (segment->commit_queue == before) {
			segment_unlock(segment);
			(void)sched_yield();
			segment_lock(segment);
		}
	}
}

static void join(struct committer *committers, unsigned count)
{
	segment_unlock(segment);
	for (unsigned i = 0; i < count; i++)
		(void)pthread_join(committers[i].thread, nullptr);
	segment_lock(segment);
}

/* Returns how many it wakes. */
static unsigned end_commit(uint64_t durable)
{
	unsigned count = 0;

	segment->durable = durable;
	struct sleeper *woken = segment_end_commit(segment);
	for (const struct sleeper *sleeper = woken; sleeper; sleeper = sleeper->next)
		count++;
	sleepers_wake(woken);
	return count;
}

START_TEST(a_commit_wakes_its_group_and_the_next_leader)
{
	struct committer committers[5];

	queue_up(committers, 5);
	ck_assert_uint_eq(end_commit(20), 3);
	join(committers, 2);
	join(committers + 4, 1);
	segment_take(segment, SEGMENT_COMMITTING);
	ck_assert_uint_eq(end_commit(50), 2);
	join(committers + 2, 2);
}
END_TEST

START_TEST(a_commit_that_fails_wakes_all)
{
	struct committer committers[3];

	queue_up(committers, 3);
	segment_poison(segment, -EIO);
	segment_release(segment, SEGMENT_COMMITTING);
	join(committers, 3);
	ck_assert_ptr_null(segment->commit_queue);
}
END_TEST

START_TEST(a_thread_woken_to_lead_that_cannot_wakes_the_others)
{
	struct committer committers[3];

	queue_up(committers, 3);
	ck_assert_uint_eq(end_commit(5), 1);
	if (_i == 0)
		segment_poison(segment, -EIO);
	else
		segment->open_part->ahead_writing = true;
	join(committers, 3);
	ck_assert_ptr_null(segment->commit_queue);
	segment->open_part->ahead_writing = false;
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("engine: states of a segment");
	TCase *tcase = tcase_create("states");

	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_test(tcase, damage_lasts_until_the_segment_is_removed);
	tcase_add_loop_test_raise_signal(tcase, a_state_without_its_conditions_is_refused, SIGABRT,
					 0, 3);
	tcase_add_test(tcase, the_second_open_part_in_a_row_that_fails_ends_the_segment);
	tcase_add_test(tcase, a_full_disk_never_ends_a_segment);
	tcase_add_test(tcase, latches_are_taken_when_all_of_them_are_free);
	tcase_add_test(tcase, a_commit_wakes_its_group_and_the_next_leader);
	tcase_add_test(tcase, a_commit_that_fails_wakes_all);
	tcase_add_loop_test(tcase, a_thread_woken_to_lead_that_cannot_wakes_the_others, 0, 2);
	suite_add_tcase(suite, tcase);

	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
