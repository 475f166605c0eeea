/* A store that retires segments in every round, for longer than the retention: nothing grows for ever. */
#include "cloud/backend/block_list.h"
#include "cloud/backend/block_wrapper.h"
#include "tests/unit/cloud/upload/upload_driver.h"

enum { MANIFESTS_MAX = 4096 };

static struct world {
	struct source_model model; /* for the journal and the pins */
	struct segment_source_ops ops;
	const struct segment_source_ops *model_ops;
	uint32_t retired, last; /* the segments in (RETIRED, LAST] exist, and have one byte */
	uint64_t lookups, random, session;
	struct block_store *remote;
	uint64_t put_ms[MANIFESTS_MAX];
	struct writer writer;
} world;

/* ---- A source with any number of segments ---- */

static uint32_t number_of(const struct uuid *uuid)
{
	uint32_t number;
	memcpy(&number, uuid->bytes, sizeof(number));
	return number;
}

static bool next(struct segment_source *source, uint32_t after, struct source_segment *ret)
{
	const uint32_t number = (after > world.retired ? after : world.retired) + 1;
	(void)source;
	*ret = (struct source_segment){.uuid = source_model_uuid(7),
				       .number = number,
				       .final = true,
				       .durable = 1,
				       .length = 1,
				       .created_ns = 1};
	memcpy(ret->uuid.bytes, &number, sizeof(number));
	return number <= world.last;
}

static bool removed(struct segment_source *source, const struct uuid *uuid)
{
	(void)source;
	return number_of(uuid) <= world.retired;
}

static bool find(struct segment_source *source, const struct uuid *uuid, struct source_segment *ret)
{
	world.lookups++;
	return !removed(source, uuid) && next(source, number_of(uuid) - 1, ret);
}

static uint64_t removals(struct segment_source *source)
{
	(void)source;
	return world.retired;
}

static int read_byte(struct segment_source *source, const struct uuid *segment, void *data,
		     size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	(void)source, (void)segment, (void)offset, (void)err;
	memset(data, 1, size);
	*ret = size;
	return 0;
}

static int point_take(struct segment_source *source, enum source_pin pin, struct source_point *ret)
{
	const int r = world.model_ops->point_take(source, pin, ret);
	ret->last = world.last;
	return r;
}

/* ---- The world ---- */

/* Dates the manifests by the simulated clock. */
static int dating_around(struct block_wrapper *wrapper, struct block_call *call, struct reterr *err)
{
	const int r = block_wrapper_pass(wrapper, call, err);
	struct block_key key;

	if (r < 0 || !call->key || block_key_parse(call->key, &key) < 0 ||
	    key.kind != BLOCK_KEY_ROOT)
		return r;
	invariant(key.position < MANIFESTS_MAX);
	if (call->method == BLOCK_PUT)
		world.put_ms[key.position] = now_ms;
	if (call->method == BLOCK_HEAD)
		call->ret_head->modified_ns = world.put_ms[key.position] * 1000000;
	return r;
}

static void start(uint64_t keep_rounds)
{
	writer_start(&world.writer, &world.model, world.remote, source_model_uuid(1),
		     ++world.session, false);
	upload_removals_set_keep(world.writer.plan, keep_rounds * INTERVAL_MS);
}

static void begin(void)
{
	static const struct block_wrapper_ops dating = {.around = dating_around};
	struct block_store *memory;

	memset(&world, 0, sizeof(world));
	now_ms = 1000;
	source_model_init(&world.model, 2 * BLOCK);
	world.model_ops = world.model.source.ops;
	world.ops = *world.model_ops;
	world.ops.next = next;
	world.ops.find = find;
	world.ops.removed = removed;
	world.ops.removals = removals;
	world.ops.read = read_byte;
	world.ops.point_take = point_take;
	world.model.source.ops = &world.ops;
	ck_assert_int_eq(block_store_memory_new((uint64_t)1 << 30, &memory), 0);
	world.remote = block_wrapper_new(sizeof(struct block_wrapper), &dating, memory);
	ck_assert_ptr_nonnull(world.remote);
}

static void end(void)
{
	writer_kill(&world.writer);
	block_store_free(world.remote);
	source_model_done(&world.model);
}

/* In each round, SEGMENTS new ones replace those of the last. */
static void run_rounds(unsigned rounds, uint32_t segments)
{
	for (unsigned i = 0; i < rounds; i++) {
		world.retired = world.last;
		world.last += segments;
		upload_plan_changed(world.writer.plan, now_ms);
		while (writer_step(&world.writer, &world.random))
			world.writer.confirmed_count = 0;
		now_ms += INTERVAL_MS;
	}
	ck_assert_int_eq(world.writer.plan->backoff.error.code, 0);
}

static int count_one(void *count, const struct block_object *object)
{
	(void)object;
	++*(uint64_t *)count;
	return 0;
}

static uint64_t manifests_left(void)
{
	uint64_t count = 0;
	ck_assert_int_eq(block_list_manifests(world.remote, "", count_one, &count, NULL), 0);
	return count;
}

/* ---- Cases ---- */

/* The newest full list never gets as old as the retention, nor, in the second case, does a session. */
START_TEST(old_manifests_are_pruned_under_load)
{
	enum { KEEP = 400, STRIDE = 100 };

	start(KEEP);
	for (unsigned rounds = STRIDE; rounds <= 3 * KEEP; rounds += STRIDE) {
		struct manifest_chain chain;
		uint64_t oldest = 1;

		run_rounds(STRIDE, 1);
		ck_assert_uint_lt(manifests_left(), 2 * KEEP);
		/* The state at the start of the retention is still readable. */
		while (world.put_ms[oldest + 1] + KEEP * INTERVAL_MS < now_ms && rounds > KEEP)
			oldest++;
		ck_assert_int_eq(manifest_chain_read_at(world.remote, oldest, NULL, &chain), 0);
		manifest_chain_done(&chain);
		if (_i == 1) {
			writer_kill(&world.writer);
			start(KEEP);
		}
	}
}
END_TEST

START_TEST(a_round_does_not_look_up_the_history)
{
	start(1000);
	run_rounds(200, 1);
	world.lookups = 0;
	run_rounds(1, 1);
	ck_assert_uint_lt(world.lookups, 20);
}
END_TEST

/* Without a full list, neither deleted segments nor old manifests are ever dropped. */
START_TEST(a_history_beyond_one_manifest_still_gets_full_lists)
{
	enum { HISTORY = MANIFEST_SEGMENTS_MAX + 100 };
	struct manifest_chain chain;

	start(100000);
	run_rounds(10, 1);
	struct upload_plan *plan = world.writer.plan;
	const uint64_t before = plan->chain.n;
	for (uint32_t i = 0; i < 2 * HISTORY; i++) {
		struct uuid uuid = {{[15] = 1}};
		struct upload_segment *s;
		memcpy(uuid.bytes + sizeof(i), &i, sizeof(i));
		invariant(upload_table_add(&plan->table, &uuid, &s) == 0);
		s->known = true;
		s->listed_n = 1;
		upload_set_gone(plan, s, i < HISTORY ? GONE_LISTED : GONE_DELETED);
	}
	run_rounds(UPLOAD_RUN_EVERY, 1);
	ck_assert_uint_gt(upload_first_needed(plan), before);
	ck_assert_uint_eq(plan->table.count - plan->table.vacant, HISTORY + world.last);
	ck_assert_int_eq(
		manifest_chain_read_at(world.remote, upload_first_needed(plan), NULL, &chain), 0);
	ck_assert_uint_ge(chain.count, 1);
	manifest_chain_done(&chain);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("uploader under sustained load");
	TCase *tcase = tcase_create("sustained");
	tcase_set_timeout(tcase, 120);
	tcase_add_checked_fixture(tcase, begin, end);
	tcase_add_loop_test(tcase, old_manifests_are_pruned_under_load, 0, 2);
	tcase_add_test(tcase, a_round_does_not_look_up_the_history);
	tcase_add_test(tcase, a_history_beyond_one_manifest_still_gets_full_lists);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
