/*
 * kill -9 of the uploader at every write of its journal and at every request: what it put is never
 * put twice, and in the end the remote holds the segments byte for byte.
 */
#include "tests/lib/thorough.h"
#include "tests/unit/cloud/upload/upload_driver.h"

struct story {
	struct source_model source;
	struct watch_store *remote;
	struct block_store *net;
	struct uuid store;
	uint64_t random;
	uint64_t session;
	unsigned chapter;
	size_t carried; /* deltas, by all manifests */
	uint32_t log, foreign;
};

static void story_begin(struct story *s, uint64_t seed)
{
	now_ms = 1000000;
	*s = (struct story){.random = seed, .session = seed << 8, .store = source_model_uuid(99)};
	source_model_init(&s->source, 2 * BLOCK);
	s->remote = watch_new_by_seed(seed);
	const struct faulty_options none = {.seed = seed};
	ck_assert_int_eq(faulty_store_new(&s->remote->base, &none, &s->net), 0);
}

static void story_end(struct story *s)
{
	block_store_free(s->net);
	block_store_free(&s->remote->base);
	source_model_done(&s->source);
}

/* Runs the next step of the clients' workload. */
static void chapter(struct story *s)
{
	struct source_model *m = &s->source;
	struct uuid uuid;
	switch (s->chapter++) {
	case 0:
		uuid = source_model_uuid(1);
		s->log = source_model_add(m, &uuid, 1, false);
		source_model_append(m, s->log, 1000);
		source_model_publish(m, s->log);
		break;
	case 1:
		source_model_append(m, s->log, 3 * BLOCK + 77);
		break;
	case 2:
		uuid = source_model_uuid(2);
		s->foreign = source_model_add(m, &uuid, 2, true);
		source_model_append(m, s->foreign, BLOCK / 2);
		source_model_publish(m, s->log);
		break;
	case 3:
		source_model_append(m, s->log, 500);
		source_model_finish(m, s->log);
		source_model_append(m, s->foreign, BLOCK);
		break;
	case 4:
		uuid = source_model_uuid(3);
		s->log = source_model_add(m, &uuid, 3, false);
		source_model_append(m, s->log, 2 * BLOCK);
		source_model_publish(m, s->log);
		break;
	default:
		break;
	}
}

constexpr int CHAPTERS = 5;
constexpr int SEGMENTS_AT_ONCE = 2;

/* Runs the story until the writer dies or the story ends. Returns true if it died. */
static bool live(struct story *s, struct writer *w)
{
	while (s->chapter < CHAPTERS) {
		chapter(s);
		writer_commit(w);
		for (unsigned i = 0; i < 400; i++) {
			/* Nothing answers any more: it is dead, whatever it believes. */
			if (s->source.journal_left == 0)
				return true;
			if (!writer_step(w, &s->random))
				now_ms += INTERVAL_MS / 2;
			if (!w->plan->source.changed && !upload_dirty(w->plan) &&
			    w->plan->phase == PHASE_RUN)
				break;
		}
	}
	return false;
}

static void check_whole(struct story *s, bool journal_lost)
{
	struct restore_point point;
	struct reterr err = {};
	int r = restore_point_find(&s->remote->base, true, &err, &point);
	ck_assert_msg(r == 0, "%s", err.text);
	ck_assert_uint_eq(point.root.seq, s->source.root.seq);
	ck_assert_uint_eq(point.segment_count, s->source.count);
	for (size_t i = 0; i < point.segment_count; i++) {
		const struct restore_segment *got = &point.segments[i];
		const struct source_model_segment *m = source_model_find(&s->source, &got->uuid);
		ck_assert_ptr_nonnull(m);
		ck_assert_uint_eq(got->length, m->info.durable);
		ck_assert_uint_eq(got->length_manifest, m->info.durable);
		ck_assert_int_eq(got->ended, m->info.final);
		check_bytes(&s->remote->base, &s->source, &got->uuid, got->length);
		/* Blocks, and deltas of the last one alone. */
		struct assembly a = assemble(&s->remote->base, &got->uuid);
		uint64_t blocks = m->info.durable / BLOCK;
		if (m->info.final)
			ck_assert_uint_eq(a.objects, blocks + (m->info.durable % BLOCK > 0));
		/* A delta that may be there is put again as it was. */
		if (!journal_lost)
			ck_assert_uint_eq(a.overlaps, 0);
		free(a.data);
	}
	for (uint64_t n = 1; n <= point.manifest; n++)
		s->carried += check_carried(s->remote, n);
	restore_point_done(&point);
	for (size_t i = 0; i < s->remote->count; i++)
		ck_assert_uint_eq(s->remote->keys[i].puts, 1);
}

/* The next life: no faults. */
static void live_on(struct story *s, bool journal_lost)
{
	struct writer *w = calloc(1, sizeof(*w));
	const struct faulty_options none = {.seed = 1};
	block_store_free(s->net);
	ck_assert_int_eq(faulty_store_new(&s->remote->base, &none, &s->net), 0);
	s->source.journal_left = UINT64_MAX;
	/* Each start begins a new segment and ends the old one. */
	for (unsigned i = 0; i < s->source.count; i++)
		if (!s->source.segments[i].info.foreign)
			s->source.segments[i].info.final = true;
	if (s->chapter > 0 && s->chapter < 4) {
		struct uuid uuid = source_model_uuid(50);
		s->log = source_model_add(&s->source, &uuid, 50, false);
		source_model_append(&s->source, s->log, 10);
	}
	/* A delta that was in flight is not the one that would be made now. */
	if (s->foreign > 0)
		source_model_append(&s->source, s->foreign, 33);
	writer_start(w, &s->source, s->net, s->store, ++s->session, false);
	ck_assert(!live(s, w));
	writer_settle(w, &s->random);
	ck_assert(!writer_fenced(w));
	check_whole(s, journal_lost);
	/* Nothing to do means no request. */
	uint64_t requests = s->remote->requests;
	for (unsigned i = 0; i < 100; i++) {
		now_ms += 60000;
		while (writer_step(w, &s->random))
			;
	}
	ck_assert_uint_eq(s->remote->requests, requests);
	writer_kill(w);
	free(w);
}

/* Dies after N writes of the journal or N requests that took effect. False: it did not die. */
static bool die_after(uint64_t n, bool journal, uint64_t seed)
{
	struct story s;
	struct writer *w = calloc(1, sizeof(*w));
	story_begin(&s, seed);
	writer_start(w, &s.source, s.net, s.store, ++s.session, false);
	if (journal)
		s.source.journal_left = n;
	else
		faulty_store_cut_after(s.net, n);
	bool died = live(&s, w);
	if (!journal) {
		died = upload_dirty(w->plan) || w->plan->phase != PHASE_RUN;
	}
	writer_kill(w);
	free(w);
	live_on(&s, false);
	/* Only what was in flight is sent again; what an answer came for never is. */
	ck_assert_uint_le(s.remote->put_again, synchronous ? 1 + SEGMENTS_AT_ONCE : 1);
	story_end(&s);
	return died;
}

START_TEST(test_no_crash)
{
	synchronous = _i;
	struct story s;
	story_begin(&s, 1);
	live_on(&s, false);
	ck_assert_uint_eq(s.remote->put_again, 0);
	ck_assert_int_eq(s.carried > 0, synchronous);
	story_end(&s);
}
END_TEST

START_TEST(test_journal)
{
	synchronous = _i;
	uint64_t n = 0;
	while (die_after(n, true, 1000 + n))
		n += SAMPLE_STEP;
	ck_assert_uint_gt(n, 10);
}
END_TEST

START_TEST(test_requests)
{
	synchronous = _i;
	uint64_t n = 0;
	while (die_after(n, false, 2000 + n))
		n += SAMPLE_STEP;
	ck_assert_uint_ge(n, 20);
}
END_TEST

/* The journal is lost but the store is not: the upload resumes from the remote's state. */
START_TEST(test_journal_lost)
{
	synchronous = _i;
	for (uint64_t seed = 1; seed <= 40; seed += SAMPLE_STEP) {
		struct story s;
		struct writer *w = calloc(1, sizeof(*w));
		story_begin(&s, seed);
		writer_start(w, &s.source, s.net, s.store, ++s.session, false);
		faulty_store_cut_after(s.net, seed);
		(void)live(&s, w);
		writer_kill(w);
		free(w);
		for (size_t i = 0; i < s.source.journal_count; i++)
			free(s.source.journal[i].data);
		s.source.journal_count = 0;
		live_on(&s, true);
		story_end(&s);
	}
}
END_TEST

/* ---- Concurrent transfers ---- */

struct flights {
	struct upload_step steps[4];
	size_t count;
	unsigned overtaken; /* deltas that arrived before an earlier block */
};

/* Begins a transfer, ends any one, or runs a serial step. */
static void step_in_any_order(struct story *s, struct writer *w, struct flights *flights)
{
	const uint64_t choice = next_random(&s->random) % 8;
	struct upload_result result;
	struct upload_step step;

	if (choice < 3) {
		if (flights->count < ARRAY_SIZE(flights->steps))
			flights->count += upload_plan_transfer(w->plan, now_ms,
							       &flights->steps[flights->count]);
		return;
	}
	if (choice == 3 && flights->count > 0) {
		struct upload_step *any = &flights->steps[next_random(&s->random) % flights->count];
		step = *any;
		*any = flights->steps[--flights->count];
	} else if (!upload_plan_serial(w->plan, now_ms, &step)) {
		return;
	}
	upload_exec(&w->io, w->plan, &step, &result);
	ck_assert_int_eq(result.r, 0);
	upload_plan_done_step(w->plan, now_ms, &step, &result);
	flights->overtaken += step.kind == UPLOAD_DELTA &&
			      step.position > w->plan->table.segments[step.index].full;
	for (size_t i = 0; step.kind == UPLOAD_MANIFEST && i < w->plan->table.count; i++) {
		const struct upload_segment *segment = &w->plan->table.segments[i];
		check_bytes(&s->remote->base, &s->source, &segment->uuid, segment->listed);
	}
}

/* The last delta of a commit is sent beside its blocks, but no manifest lists it before them. */
START_TEST(test_a_delta_overtakes_blocks)
{
	struct flights flights = {};

	synchronous = true;
	for (uint64_t seed = 1; seed <= 120; seed++) {
		struct story s;
		struct writer *w = calloc(1, sizeof(*w));
		uint64_t ticket = 0;
		story_begin(&s, seed);
		writer_start(w, &s.source, s.net, s.store, ++s.session, false);
		for (uint64_t i = 0; i < 3 * seed; i++) {
			/* Most commits wait for the previous one. */
			if (w->plan->round.closed >= ticket || next_random(&s.random) % 64 == 0) {
				chapter(&s);
				ticket = upload_plan_want(w->plan, now_ms);
			}
			step_in_any_order(&s, w, &flights);
		}
		/* Requests may arrive although their writer has died. */
		for (struct upload_result result; flights.count > 0; flights.count--)
			if (next_random(&s.random) % 2)
				upload_exec(&w->io, w->plan, &flights.steps[flights.count - 1],
					    &result);
		writer_kill(w);
		free(w);
		live_on(&s, false);
		story_end(&s);
	}
	ck_assert_uint_gt(flights.overtaken, 10);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("uploader crashes");
	TCase *tcase = tcase_create("crash");
	tcase_set_timeout(tcase, 60);
	tcase_add_loop_test(tcase, test_no_crash, 0, 2);
	tcase_add_loop_test(tcase, test_journal, 0, 2);
	tcase_add_loop_test(tcase, test_requests, 0, 2);
	tcase_add_loop_test(tcase, test_journal_lost, 0, 2);
	tcase_add_test(tcase, test_a_delta_overtakes_blocks);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
