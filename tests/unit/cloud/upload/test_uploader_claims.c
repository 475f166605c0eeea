/*
 * The two rules of cloud/manifest/timeline.h. A writer is paused at each of its requests in turn, while
 * another one takes the remote, goes on, and prunes. The paused one must never acknowledge a commit
 * that the remote then lacks.
 */
#include "cloud/manifest/timeline.h"
#include "tests/unit/cloud/upload/upload_driver.h"

static struct world {
	uint64_t random;
	struct watch_store *remote;
	struct source_model source, copy;
	struct block_store *net; /* of the paused writer */
	struct writer paused, other;
	int requests_left; /* until the pause */
} world;

static void commit(struct writer *w, uint32_t segment)
{
	source_model_append(w->source, segment, 8);
	writer_commit(w);
	while (writer_step(w, &world.random))
		;
	now_ms += INTERVAL_MS;
}

static bool exists(uint64_t n)
{
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head;
	return block_store_head(world.remote->below, block_key_of_manifest(n, key), &head,
				nullptr) == 0;
}

static void commit_until_pruned(struct writer *w, uint32_t segment)
{
	commit(w, segment);
	upload_chain_want_full(&w->plan->chain);
	const uint64_t n = w->plan->chain.n;
	for (unsigned i = 0; exists(n); i++) {
		ck_assert_msg(i < 10, "nothing is pruned: %s", w->plan->backoff.error.text);
		now_ms += KEEP_MS;
		commit(w, segment);
	}
}

/* The successor has the paused writer's bytes, but uploads none beyond what the remote lists. */
static void start_successor(void)
{
	struct manifest_chain chain;

	ck_assert_int_eq(manifest_chain_read(world.remote->below, nullptr, &chain), 0);
	source_model_copy(&world.source, &world.copy);
	world.copy.segments[0].info.durable = chain.segments[0].segment.length;
	manifest_chain_done(&chain);
	writer_start_with(&world.other, &world.copy, &world.remote->base,
			  (struct upload_plan_options){.store = source_model_uuid(1),
						       .block_size = BLOCK,
						       .session = 100,
						       .take_back = true});
}

static void pause_at(void *, enum block_request, const char *, bool before)
{
	const struct uuid uuid = source_model_uuid(8);

	if (!before || world.requests_left-- != 0)
		return;
	if (!world.other.plan)
		start_successor();
	const uint32_t segment = source_model_add(&world.copy, &uuid, 8, true);
	commit(&world.other, segment);
	if (!writer_fenced(&world.other))
		commit_until_pruned(&world.other, segment);
}

static void begin(uint64_t seed)
{
	const struct uuid uuid = source_model_uuid(7);

	memset(&world, 0, sizeof(world));
	world.random = seed;
	world.requests_left = -1;
	synchronous = true;
	now_ms = 1000000;
	world.remote = watch_new_by_seed(0);
	source_model_init(&world.source, 2 * BLOCK);
	source_model_init(&world.copy, 2 * BLOCK);
	(void)source_model_add(&world.source, &uuid, seed, true);
	ck_assert_int_eq(faulty_store_new(world.remote->below,
					  &(struct faulty_options){.seed = 1, .step = pause_at},
					  &world.net),
			 0);
}

static void end(void)
{
	if (world.other.plan)
		writer_kill(&world.other);
	writer_kill(&world.paused);
	block_store_free(world.net);
	block_store_free(&world.remote->base);
	source_model_done(&world.source);
	source_model_done(&world.copy);
}

/* Returns false if the writer sent too few requests to be paused. */
static bool pause_once(bool is_stale_copy, uint64_t seed, int request)
{
	struct manifest_chain chain;

	begin(seed);
	if (is_stale_copy) { /* the original's session goes on, so no claim takes the copy's number */
		source_model_copy(&world.source, &world.copy);
		writer_start(&world.other, &world.copy, &world.remote->base, source_model_uuid(1),
			     100, false);
		commit(&world.other, 1);
		source_model_done(&world.source);
		source_model_init(&world.source, 2 * BLOCK);
		source_model_copy(&world.copy, &world.source);
	}
	writer_start(&world.paused, &world.source, world.net, source_model_uuid(1), seed, false);
	if (!is_stale_copy)
		commit(&world.paused, 1);
	world.requests_left = request;
	for (unsigned i = 0; i < 2; i++)
		commit(&world.paused, 1);
	const bool was_paused = world.requests_left < 0;
	world.requests_left = -1;
	commit(&world.paused, 1);

	ck_assert_int_eq(manifest_chain_read(world.remote->below, nullptr, &chain), 0);
	const struct upload_segment *mine = &world.paused.plan->table.segments[0];
	ck_assert_uint_ge(manifest_chain_find(&chain, &mine->uuid)->segment.length, mine->listed);
	ck_assert(!was_paused || writer_fenced(&world.paused) != writer_fenced(&world.other));
	manifest_chain_done(&chain);
	end();
	return was_paused;
}

START_TEST(a_paused_writer_acknowledges_nothing_that_is_lost)
{
	for (uint64_t seed = 1; seed <= 4; seed++) { /* it orders the concurrent requests */
		int request = 0;
		while (pause_once(_i, seed, request))
			request++;
		ck_assert_int_ge(request, 6);
	}
}
END_TEST

static int includes(const struct cloud_position *position)
{
	struct manifest_chain chain;

	ck_assert_int_eq(manifest_chain_read(world.remote->below, nullptr, &chain), 0);
	int r = timeline_includes(world.remote->below, &chain.newest, &chain.hash, position,
				  nullptr);
	manifest_chain_done(&chain);
	return r;
}

START_TEST(claims_outlive_pruning_and_prove_a_position)
{
	constexpr int SESSIONS = 4;
	struct cloud_position positions[SESSIONS];
	char key[BLOCK_KEY_MAX + 1];
	unsigned left = 0;

	begin(1);
	for (unsigned i = 0; i < SESSIONS; i++) {
		if (i > 0)
			writer_kill(&world.paused);
		writer_start(&world.paused, &world.source, &world.remote->base,
			     source_model_uuid(1), i + 1, false);
		for (unsigned j = 0; j <= i; j++)
			commit(&world.paused, 1);
		const struct upload_chain *chain = &world.paused.plan->chain;
		positions[i] = (struct cloud_position){.n = chain->n,
						       .hash = chain->hash,
						       .epoch = chain->epoch,
						       .claim = chain->claim};
	}
	commit_until_pruned(&world.paused, 1);
	for (uint64_t n = 1; n < world.paused.plan->chain.pruned; n++)
		left += exists(n);
	ck_assert_uint_eq(left, SESSIONS);
	for (unsigned i = 0; i < SESSIONS; i++) {
		struct cloud_position other = positions[i];
		ck_assert(exists(other.claim.n) && !exists(other.n));
		ck_assert_int_eq(includes(&other), TIMELINE_INCLUDED);
		other.claim.session++;
		ck_assert_int_eq(includes(&other), TIMELINE_DIVERGED);
		other.claim = (struct cloud_claim){}; /* as an older version knows it */
		ck_assert_int_eq(includes(&other), TIMELINE_INCLUDED);
		other.epoch += SESSIONS;
		ck_assert_int_eq(includes(&other), TIMELINE_DIVERGED);
	}
	ck_assert_int_eq(block_store_delete(world.remote->below,
					    block_key_of_manifest(positions[2].claim.n, key),
					    nullptr),
			 0);
	ck_assert_int_eq(includes(&positions[1]), TIMELINE_BROKEN);
	end();
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("claims");
	TCase *tcase = tcase_create("claims");
	tcase_set_timeout(tcase, 60);
	tcase_add_loop_test(tcase, a_paused_writer_acknowledges_nothing_that_is_lost, 0, 2);
	tcase_add_test(tcase, claims_outlive_pruning_and_prove_a_position);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
