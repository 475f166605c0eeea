/* The uploader moves from one whole recovery point to the next, however fast files are replaced. */
#include "tests/unit/cloud/upload/upload_driver.h"

constexpr int CLASS_DATA = SOURCE_CLASS_TREE_LOG + 1;
constexpr int DATA_SIZE = 6 * BLOCK;
constexpr int LOG_SIZE = 100;
constexpr int STATES = 60;

static struct source_model source;
static struct watch_store *remote;
static struct block_store *net;
static struct writer writer;
static uint64_t random_state, session;
/* State N, from 1, consists of data segment 2N - 1 and log segment 2N. */
static uint64_t written_ms[STATES + 1];

static void start(struct uploader_member member)
{
	session++;
	writer_start_with(&writer, &source, net,
			  (struct upload_plan_options){.store = source_model_uuid(0),
						       .block_size = BLOCK,
						       .session = session,
						       .member = member});
}

static void setup(void)
{
	now_ms = 1000000;
	synchronous = false;
	remote = watch_new();
	source_model_init(&source, 0);
	source.pins = true;
	ck_assert_int_eq(faulty_store_new(&remote->base, &(struct faulty_options){}, &net), 0);
	start((struct uploader_member){});
}

static void teardown(void)
{
	writer_kill(&writer);
	block_store_free(net);
	block_store_free(&remote->base);
	source_model_done(&source);
}

static void add_segment(uint8_t class, uint64_t size)
{
	const struct uuid uuid = source_model_uuid(source.count + 1);
	const uint32_t number = source_model_add(&source, &uuid, source.count, false);
	source.segments[number - 1].info.class = class;
	source_model_append(&source, number, size);
}

static void overwrite(void)
{
	for (unsigned i = 0; i < source.count; i++)
		source.segments[i].removed = true;
	add_segment(CLASS_DATA, DATA_SIZE);
	add_segment(SOURCE_CLASS_TREE_LOG, LOG_SIZE);
	written_ms[source.count / 2] = now_ms;
	upload_plan_changed(writer.plan, now_ms);
}

static uint64_t listed(const struct manifest_chain *chain, unsigned number)
{
	const struct chain_segment *s =
		manifest_chain_find(chain, &source.segments[number - 1].info.uuid);
	return s ? s->segment.length : 0;
}

/* The state of the newest listed log, which must be whole; 0: none. */
static unsigned remote_state(void)
{
	struct manifest_chain chain;
	unsigned state = source.count / 2;

	if (manifest_chain_read(&remote->base, nullptr, &chain) == -ENOENT)
		return 0;
	while (state > 0 && listed(&chain, 2 * state) == 0)
		state--;
	ck_assert(state == 0 || listed(&chain, 2 * state - 1) == DATA_SIZE);
	ck_assert(state == 0 || chain.newest.point_ns > 0);
	manifest_chain_done(&chain);
	return state;
}

/* Runs STEPS steps, one per interval. */
static void run(unsigned steps)
{
	for (unsigned i = 0; i < steps; i++) {
		(void)writer_step(&writer, &random_state);
		(void)remote_state();
		now_ms += INTERVAL_MS;
	}
}

static void run_until_round(void)
{
	while (!writer.plan->round.open)
		run(1);
}

START_TEST(points_complete_under_faster_overwrites_and_the_lag_is_their_age)
{
	random_state = (uint64_t)_i;
	for (unsigned newest = 1; newest <= STATES; newest++) {
		overwrite();
		while (writer.plan->source.changed)
			run(1);
		run(4);
		const unsigned state = remote_state();
		ck_assert_uint_lt(state, newest);
		ck_assert_uint_lt(newest - state, STATES / 2);
		ck_assert_uint_eq(upload_lag_ms(writer.plan, now_ms),
				  now_ms - written_ms[state + 1]);
	}
	writer_settle(&writer, &random_state);
	ck_assert_uint_eq(remote_state(), STATES);
	ck_assert_uint_eq(upload_lag_ms(writer.plan, now_ms), 0);
	ck_assert_ptr_null(writer.io.point.pin);
}
END_TEST

START_TEST(a_round_gives_way_to_a_cheaper_one)
{
	overwrite();
	source_model_append(&source, 1, 50 * BLOCK);
	run_until_round();
	overwrite();
	writer_settle(&writer, &random_state);
	ck_assert_uint_eq(remote_state(), 2);
	ck_assert_uint_lt(writer.plan->blocks_uploaded, 25);
}
END_TEST

START_TEST(an_outage_releases_the_pin_and_a_flush_awaits_the_next_point)
{
	overwrite();
	const uint64_t ticket = upload_plan_want(writer.plan, now_ms);
	run_until_round();
	ck_assert_ptr_nonnull(writer.io.point.pin);
	faulty_store_set(net, &(struct faulty_options){.before = 1000});
	run(20);
	ck_assert_ptr_null(writer.io.point.pin);
	overwrite();
	faulty_store_set(net, &(struct faulty_options){});
	while (writer.plan->round.closed < ticket)
		run(1);
	ck_assert_uint_eq(remote_state(), 2);
}
END_TEST

START_TEST(a_round_does_not_open_with_a_broken_point)
{
	overwrite();
	writer_settle(&writer, &random_state);
	now_ms += INTERVAL_MS;
	overwrite();
	source.broken_point = source.points + 1;
	run_until_round();
	ck_assert_uint_eq(writer.plan->round.point_ns, source.broken_point + 1);
}
END_TEST

START_TEST(a_restart_keeps_the_time_of_the_point_and_the_lag)
{
	const uint64_t hour_ms = 3600000;

	overwrite();
	writer_settle(&writer, &random_state);
	const uint64_t point_ns = writer.plan->chain.point_ns;
	overwrite();
	writer_kill(&writer);
	source.points += hour_ms * 1000000;
	start((struct uploader_member){});
	run_until_round();
	ck_assert_uint_eq(writer.plan->chain.point_ns, point_ns);
	ck_assert_uint_ge(upload_lag_ms(writer.plan, now_ms), hour_ms);
	writer_settle(&writer, &random_state);
	ck_assert_uint_gt(writer.plan->chain.point_ns, point_ns);
	ck_assert_uint_eq(upload_lag_ms(writer.plan, now_ms), 0);
}
END_TEST

static uint64_t replicated;

static uint64_t safe_length(struct remote_keeper *, const struct uuid *segment)
{
	return uuid_equal(segment, &source.segments[0].info.uuid) ? replicated : UINT64_MAX;
}

static uint64_t safe_root(struct remote_keeper *)
{
	return 0;
}

/* Runs for a few intervals. A held-back scan polls, so the pause of the real planner is needed. */
static void run_leader(void)
{
	for (unsigned i = 0; i < 100; i++) {
		upload_scan_pause(&writer.plan->source, i % 10 ? UINT64_MAX : 0);
		run(1);
	}
}

static void elect(void)
{
	static const struct remote_keeper_ops ops = {.safe_length = safe_length,
						     .safe_root = safe_root};
	static struct remote_keeper majority = {.ops = &ops};

	writer_kill(&writer);
	start((struct uploader_member){.majority = &majority, .alone = true});
}

START_TEST(a_leader_lists_a_point_once_a_majority_has_all_of_it)
{
	elect();
	overwrite();
	replicated = 0;
	run_leader();
	ck_assert_uint_eq(remote_state(), 0);
	replicated = DATA_SIZE;
	run_leader();
	ck_assert_uint_eq(remote_state(), 1);
}
END_TEST

START_TEST(a_new_leader_continues_with_a_partly_collected_segment)
{
	replicated = DATA_SIZE;
	elect();
	overwrite();
	run_leader();
	overwrite();
	source.segments[0].removed = false;
	source.segments[0].info.durable = BLOCK + 1;
	elect();
	run_leader();
	ck_assert_uint_eq(remote_state(), 2);
	ck_assert(!upload_dirty(writer.plan));
}
END_TEST

/* A client commits, while a majority has LENGTH bytes of the data segment. No time passes. */
static void commit_at(uint64_t length)
{
	replicated = length;
	writer_commit(&writer);
	while (writer_step(&writer, &random_state))
		upload_scan_pause(&writer.plan->source, UINT64_MAX);
}

/* The remote has 100 of the data segment's 300 bytes. */
static void elect_synchronous(void)
{
	synchronous = true;
	elect();
	add_segment(CLASS_DATA, 100);
	commit_at(100);
	source_model_append(&source, 1, 200);
}

START_TEST(a_leader_carries)
{
	elect_synchronous();
	for (unsigned i = 0; i < 4; i++) {
		commit_at(300 + i);
		ck_assert_uint_eq(check_carried(remote, writer.plan->chain.n), 1);
		source_model_append(&source, 1, 1);
	}
}
END_TEST

START_TEST(a_leader_waits_briefly_to_carry_a_whole_point)
{
	const bool late = _i;

	elect_synchronous();
	const uint64_t before = writer.plan->deltas_uploaded;
	commit_at(200);
	now_ms += UPLOAD_MAJORITY_MS - 1u + late;
	commit_at(200);
	ck_assert_uint_eq(writer.plan->deltas_uploaded - before, late);
	commit_at(300);
	ck_assert_uint_eq(writer.plan->deltas_uploaded - before, 1u + late);
	ck_assert_uint_eq(check_carried(remote, writer.plan->chain.n), 1);
}
END_TEST

static bool has_objects(const struct uuid *uuid)
{
	const struct assembly left = assemble(&remote->base, uuid);
	free(left.data);
	return left.objects > 0;
}

START_TEST(our_own_manifest_does_not_delay_a_deletion)
{
	struct upload_step step;
	struct upload_result result;

	overwrite();
	writer_settle(&writer, &random_state);
	overwrite();
	while (writer.plan->removals.due == 0)
		run(1);
	overwrite();
	ck_assert(upload_plan_transfer(writer.plan, now_ms, &step) && step.kind == UPLOAD_REMOVE);
	writer_settle(&writer, &random_state);
	upload_exec(&writer.io, writer.plan, &step, &result);
	ck_assert_int_eq(result.r, -ESTALE);
	upload_plan_done_step(writer.plan, now_ms, &step, &result);
	writer_settle(&writer, &random_state);
	ck_assert(!has_objects(&step.segment));
}
END_TEST

/* A collection and a crash come before the take-over is checked. */
START_TEST(a_take_over_deletes_unlisted_blocks_and_collected_segments)
{
	const struct uuid orphan = source_model_uuid(1000), inherited = source_model_uuid(1);
	char key[BLOCK_KEY_MAX + 1];

	overwrite();
	writer_settle(&writer, &random_state);
	writer_kill(&writer);
	ck_assert_int_eq(block_store_put(net, block_key_of_block(&orphan, 0, key), "x", 1,
					 BLOCK_NO_FRAME, nullptr),
			 0);
	ck_assert_int_eq(
		source.source.ops->journal_replace(&source.source, nullptr, nullptr, 0, nullptr),
		0);
	source.segments[0].info.inherited = source.segments[1].info.inherited = true;
	writer_start(&writer, &source, net, source_model_uuid(2000), ++session, true);
	ck_assert_int_eq(upload_load_journal(&source.source, writer.plan, nullptr), 0);
	overwrite();
	writer_kill(&writer);
	writer_start(&writer, &source, net, source_model_uuid(2000), ++session, true);
	writer_settle(&writer, &random_state);
	ck_assert(has_objects(&orphan) && has_objects(&inherited));
	run(4 * KEEP_MS / INTERVAL_MS);
	ck_assert(!has_objects(&orphan) && !has_objects(&inherited));
	ck_assert_uint_eq(remote_state(), 2);
}
END_TEST

static bool find_nothing(struct segment_source *, const struct source_point *, const struct uuid *,
			 struct source_segment *)
{
	return false;
}

START_TEST(a_log_that_was_empty_at_the_point_waits_for_the_next_round)
{
	struct segment_source *base = writer.io.source;
	const struct segment_source_ops *model_ops = base->ops;
	struct segment_source_ops ops = *model_ops;

	overwrite();
	writer_settle(&writer, &random_state);
	now_ms += INTERVAL_MS;
	add_segment(CLASS_DATA, DATA_SIZE);
	add_segment(SOURCE_CLASS_TREE_LOG, LOG_SIZE);
	upload_plan_changed(writer.plan, now_ms);
	ops.point_find = find_nothing;
	base->ops = &ops;
	run_until_round();
	base->ops = model_ops;
	upload_plan_changed(writer.plan, now_ms);
	while (writer.plan->round.open)
		run(1);
	ck_assert_uint_eq(remote_state(), 1);
	writer_settle(&writer, &random_state);
	ck_assert_uint_eq(remote_state(), 2);
}
END_TEST

static bool find_first_half(struct segment_source *from, const struct source_point *,
			    const struct uuid *uuid, struct source_segment *ret)
{
	const bool found = from->ops->find(from, uuid, ret);
	ret->durable /= 2;
	return found;
}

START_TEST(transactions_after_the_point_wait_for_the_next_round)
{
	struct segment_source *base = writer.io.source;
	const struct segment_source_ops *model_ops = base->ops;
	struct segment_source_ops ops = *model_ops;
	struct manifest_chain chain;

	overwrite();
	writer_settle(&writer, &random_state);
	now_ms += INTERVAL_MS;
	source_model_append(&source, 2, 3 * LOG_SIZE);
	upload_plan_changed(writer.plan, now_ms);
	ops.point_find = find_first_half;
	base->ops = &ops;
	run_until_round();
	base->ops = model_ops;
	for (uint64_t goal = 2 * LOG_SIZE; goal <= 4 * LOG_SIZE; goal *= 2) {
		upload_plan_changed(writer.plan, now_ms);
		run_until_round();
		while (writer.plan->round.open)
			run(1);
		ck_assert_int_eq(manifest_chain_read(&remote->base, nullptr, &chain), 0);
		ck_assert_uint_eq(listed(&chain, 2), goal);
		manifest_chain_done(&chain);
	}
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("uploader: recovery points");
	TCase *tcase = tcase_create("points");

	tcase_set_timeout(tcase, 120);
	tcase_add_checked_fixture(tcase, setup, teardown);
	tcase_add_loop_test(tcase, points_complete_under_faster_overwrites_and_the_lag_is_their_age,
			    0, 3);
	tcase_add_test(tcase, an_outage_releases_the_pin_and_a_flush_awaits_the_next_point);
	tcase_add_test(tcase, a_round_gives_way_to_a_cheaper_one);
	tcase_add_test(tcase, a_round_does_not_open_with_a_broken_point);
	tcase_add_test(tcase, a_restart_keeps_the_time_of_the_point_and_the_lag);
	tcase_add_test(tcase, a_leader_lists_a_point_once_a_majority_has_all_of_it);
	tcase_add_test(tcase, a_take_over_deletes_unlisted_blocks_and_collected_segments);
	tcase_add_test(tcase, a_new_leader_continues_with_a_partly_collected_segment);
	tcase_add_test(tcase, a_leader_carries);
	tcase_add_loop_test(tcase, a_leader_waits_briefly_to_carry_a_whole_point, 0, 2);
	tcase_add_test(tcase, our_own_manifest_does_not_delay_a_deletion);
	tcase_add_test(tcase, a_log_that_was_empty_at_the_point_waits_for_the_next_round);
	tcase_add_test(tcase, transactions_after_the_point_wait_for_the_next_round);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
