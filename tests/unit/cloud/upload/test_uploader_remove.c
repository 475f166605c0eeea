/*
 * Seeded simulation of segment removal. As in the tree, log headers reference segments, and unreferenced segments and
 * their objects are deleted. A clone of any manifest younger than KEEP_MS finds all its objects and a complete log
 * header, never an older one than before. In the end only live objects remain.
 */
#include "tests/lib/seeds.h"
#include "tests/lib/thorough.h"
#include "tests/unit/cloud/upload/upload_driver.h"

constexpr int HEADS_MAX = 128;
constexpr int NEEDS_MAX = 64;
constexpr int SEGMENTS_MAX = SOURCE_MODEL_SEGMENTS_MAX - 20;

enum kind { STEADY, KILLED, FAULTY, RETURNING, KINDS };

/* Valid if the remote has these bytes of each. */
struct head {
	size_t count;
	uint32_t numbers[NEEDS_MAX];
	uint64_t lengths[NEEDS_MAX];
};

static struct world {
	uint64_t random, seed, session;
	enum kind kind;
	struct source_model source;
	struct watch_store *remote;
	struct block_store *net;
	struct writer writer;
	struct head heads[HEADS_MAX];
	size_t head_count;
	size_t best;      /* heads up to here were whole in some manifest */
	uint64_t checked; /* manifests up to this one */
	unsigned removed, returned, readers;
} world;

static uint64_t chance(uint64_t n)
{
	return next_random(&world.random) % n;
}

/* ---- The store ------------------------------------------------------------------------------- */

static uint32_t add_segment(void)
{
	struct source_model *m = &world.source;
	struct uuid uuid = source_model_uuid(1000 * world.seed + m->count);
	uint32_t number = source_model_add(m, &uuid, 1000 * world.seed + m->count, false);
	source_model_append(m, number, chance(8) == 0 ? BLOCK + chance(BLOCK) : 1 + chance(3000));
	source_model_finish(m, number);
	return number;
}

static void need(struct head *head, uint32_t number)
{
	ck_assert_uint_lt(head->count, NEEDS_MAX);
	head->numbers[head->count] = number;
	head->lengths[head->count++] = world.source.segments[number - 1].info.durable;
}

/* Writes a log header that needs most of the segments, and removes the rest. */
static void checkpoint(void)
{
	struct source_model *m = &world.source;
	struct head *head = &world.heads[world.head_count];
	*head = (struct head){.count = 0};
	for (unsigned i = 0; i < m->count; i++)
		if (!m->segments[i].removed && chance(100) < 70 && head->count < NEEDS_MAX - 1)
			need(head, i + 1);
	need(head, add_segment());
	world.head_count++;
	for (unsigned i = 0; i < m->count; i++) {
		bool needed = m->segments[i].removed;
		for (size_t j = 0; j < head->count; j++)
			needed |= head->numbers[j] == i + 1;
		m->segments[i].removed = m->segments[i].removed || !needed;
		world.removed += !needed;
	}
}

/* Imports a removed segment again, with the same bytes. */
static void bring_back(void)
{
	struct source_model *m = &world.source;
	if (m->count == 0)
		return;
	const struct source_model_segment old = m->segments[chance(m->count)];
	if (!old.removed || source_model_find(m, &old.info.uuid))
		return;
	uint32_t number = source_model_add(m, &old.info.uuid, 0, false);
	m->segments[number - 1].salt = old.salt;
	source_model_append(m, number, old.info.durable);
	source_model_finish(m, number);
	world.returned++;
}

static void start(void)
{
	writer_start(&world.writer, &world.source, world.net, source_model_uuid(1), ++world.session,
		     false);
}

static void act(void)
{
	const uint64_t what = chance(100);
	const bool room = world.source.count < SEGMENTS_MAX && world.head_count < HEADS_MAX;
	if (what < 50 && room)
		(void)add_segment();
	else if (what < 70 && room)
		checkpoint();
	else if (what < 75 && room && world.kind == RETURNING)
		bring_back();
	else if (what < 80 && world.kind == KILLED) {
		writer_kill(&world.writer);
		start();
	}
	upload_plan_changed(world.writer.plan, now_ms);
}

/* ---- Readers --------------------------------------------------------------------------------- */

static bool is_whole(const struct manifest_chain *chain, const struct head *head)
{
	for (size_t i = 0; i < head->count; i++) {
		const struct uuid *uuid = &world.source.segments[head->numbers[i] - 1].info.uuid;
		const struct chain_segment *s = manifest_chain_find(chain, uuid);
		if (!s || s->segment.length < head->lengths[i])
			return false;
	}
	return true;
}

static struct manifest_chain read_from(uint64_t n)
{
	struct manifest_chain chain;
	struct reterr err = {};
	int r = manifest_chain_read_at(&world.remote->base, n, &err, &chain);
	ck_assert_msg(r == 0, "seed %llu: manifest %llu: %s", (unsigned long long)world.seed,
		      (unsigned long long)n, err.text);
	return chain;
}

/* Heads are numbered from 1 on; 0: none was whole yet. */
static void check_heads(uint64_t n)
{
	struct manifest_chain chain = read_from(n);
	size_t newest = world.head_count;
	while (newest > 0 && !is_whole(&chain, &world.heads[newest - 1]))
		newest--;
	ck_assert_msg(newest >= world.best,
		      "seed %llu: head %zu was whole, and manifest %llu has only %zu",
		      (unsigned long long)world.seed, world.best, (unsigned long long)n, newest);
	world.best = newest;
	manifest_chain_done(&chain);
}

static void check_objects(uint64_t n)
{
	struct manifest_chain chain = read_from(n);
	struct coverage coverage;
	struct reterr err = {};
	int r = coverage_find(&world.remote->base, &chain, &(struct coverage_query){}, &err,
			      &coverage);
	ck_assert_msg(r == 0 && coverage.damage.code == 0,
		      "seed %llu: a reader of manifest %llu: %s", (unsigned long long)world.seed,
		      (unsigned long long)n, r < 0 ? err.text : coverage.damage.text);
	coverage_done(&coverage);
	manifest_chain_done(&chain);
	world.readers++;
}

static void check_readers(bool all)
{
	uint64_t newest;
	if (manifest_find_newest(&world.remote->base, nullptr, &newest) < 0)
		return;
	while (world.checked < newest)
		check_heads(++world.checked);
	for (uint64_t n = newest; all && n > 0; n--) {
		char key[BLOCK_KEY_MAX + 1];
		const struct block_key root = {.kind = BLOCK_KEY_ROOT, .position = n};
		struct block_head head;
		if (block_store_head(&world.remote->base, block_key_format(&root, key), &head,
				     nullptr) < 0 ||
		    head.modified_ns / 1000000 + KEEP_MS <= now_ms)
			break;
		check_objects(n);
	}
}

/* ---- One world ------------------------------------------------------------------------------- */

static int check_needed(void *, const char *text, uint64_t)
{
	struct block_key key;
	ck_assert_int_eq(block_key_parse(text, &key), 0);
	ck_assert_msg(source_model_find(&world.source, &key.segment), "seed %llu: %s is left",
		      (unsigned long long)world.seed, text);
	return 0;
}

/* All removed segments are deleted from the remote, and then no more requests are sent. */
static void finish(void)
{
	const struct faulty_options none = {.seed = 1};
	faulty_store_set(world.net, &none);
	(void)faulty_store_settle(world.net, true);
	upload_plan_changed(world.writer.plan, now_ms);
	for (unsigned i = 0; i < 4 * KEEP_MS / INTERVAL_MS; i++) {
		while (writer_step(&world.writer, &world.random))
			;
		check_readers(i % 8 == 0);
		now_ms += INTERVAL_MS;
	}
	ck_assert(!writer_fenced(&world.writer));
	ck_assert_uint_eq(world.writer.plan->removals.waiting, 0);
	ck_assert_int_eq(
		block_store_list(&world.remote->base, "wal/", "", check_needed, nullptr, nullptr),
		0);
	for (unsigned i = 0; i < world.source.count; i++)
		if (!world.source.segments[i].removed)
			check_bytes(&world.remote->base, &world.source,
				    &world.source.segments[i].info.uuid,
				    world.source.segments[i].info.durable);
	const uint64_t requests = world.remote->requests;
	now_ms += 100 * KEEP_MS;
	ck_assert(!writer_step(&world.writer, &world.random));
	ck_assert_uint_eq(world.remote->requests, requests);
	ck_assert_uint_eq(upload_plan_wake_ms(world.writer.plan, now_ms), UINT64_MAX);
}

static void run_world(uint64_t seed, enum kind kind)
{
	static const uint64_t slowness[] = {1, 3, 10, 30};
	memset(&world, 0, sizeof(world));
	world.seed = world.random = seed;
	world.kind = kind;
	world.remote = watch_new();
	now_ms = 1000000;
	source_model_init(&world.source, 2 * BLOCK);
	world.source.pins = seed % 2 == 0;
	const unsigned trouble = kind == FAULTY ? 30 : 0;
	const struct faulty_options options = {.seed = seed, .before = trouble, .after = trouble};
	ck_assert_int_eq(faulty_store_new(&world.remote->base, &options, &world.net), 0);
	start();
	const uint64_t steps = slowness[chance(4)];
	for (unsigned i = 0; i < 500; i++) {
		act();
		for (uint64_t left = chance(steps + 1); left > 0; left--)
			(void)writer_step(&world.writer, &world.random);
		now_ms += chance(3000);
		check_readers(chance(20) == 0);
	}
	finish();
	ck_assert_uint_gt(world.removed, 0);
	ck_assert_uint_gt(world.readers, 0);
	writer_kill(&world.writer);
	block_store_free(world.net);
	block_store_free(&world.remote->base);
	source_model_done(&world.source);
}

constexpr int SEEDS = THOROUGH ? 4 : 1;

/* With this seed, a reimported segment is removed just before it is compared. */
START_TEST(test_removed_before_its_comparison)
{
	run_world(453918520002, RETURNING);
}
END_TEST

START_TEST(test_removals)
{
	const struct seeds seeds = seeds_to_run(1, SEEDS);
	for (uint64_t seed = seeds.first; seed < seeds.first + seeds.count; seed++)
		run_world(seed, (enum kind)_i);
}
END_TEST

/* ---- Manifests ------------------------------------------------------------------------------- */

static void begin(void)
{
	const struct faulty_options none = {.seed = 1};
	memset(&world, 0, sizeof(world));
	now_ms = 1000000;
	world.remote = watch_new();
	source_model_init(&world.source, 2 * BLOCK);
	ck_assert_int_eq(faulty_store_new(&world.remote->base, &none, &world.net), 0);
	start();
}

static void end(void)
{
	writer_kill(&world.writer);
	block_store_free(world.net);
	block_store_free(&world.remote->base);
	source_model_done(&world.source);
}

static void run_rounds(uint32_t number, unsigned rounds)
{
	for (unsigned i = 0; i < rounds; i++) {
		source_model_append(&world.source, number, 1);
		upload_plan_changed(world.writer.plan, now_ms);
		while (writer_step(&world.writer, &world.random))
			;
		now_ms += INTERVAL_MS;
	}
}

static int note_first(void *arg, const char *text, uint64_t)
{
	struct block_key key;
	ck_assert_int_eq(block_key_parse(text, &key), 0);
	*(uint64_t *)arg = key.position;
	return -EEXIST;
}

/* The first one after the claim, which stays. */
static uint64_t first_manifest(void)
{
	uint64_t first = 0;
	ck_assert_int_eq(block_store_list(&world.remote->base, "roots/",
					  "roots/00000000000000000001", note_first, &first,
					  nullptr),
			 -EEXIST);
	return first;
}

/*
 * Manifests before the last full list are deleted once it is old enough. An older copy of the store
 * detects that it is stale.
 */
START_TEST(test_old_manifests)
{
	static struct source_model copy;
	struct uuid uuid = source_model_uuid(7);
	uint64_t newest;
	begin();
	uint32_t number = source_model_add(&world.source, &uuid, 7, true);
	run_rounds(number, 100);
	source_model_init(&copy, 2 * BLOCK);
	source_model_copy(&world.source, &copy);
	const uint64_t first = world.writer.plan->chain.runs[0].n;
	run_rounds(number, 10 + KEEP_MS / INTERVAL_MS);
	ck_assert_uint_eq(first_manifest(), first);
	run_rounds(number, UPLOAD_FULL_EVERY + UPLOAD_RUN_EVERY + KEEP_MS / INTERVAL_MS);
	ck_assert_uint_gt(first_manifest(), first);
	ck_assert_int_eq(manifest_find_newest(&world.remote->base, nullptr, &newest), 0);
	ck_assert_uint_eq(newest, world.writer.plan->chain.n);
	check_objects(newest);
	const uint64_t requests = world.remote->requests;
	now_ms += 100 * KEEP_MS;
	ck_assert(!writer_step(&world.writer, &world.random));
	ck_assert_uint_eq(world.remote->requests, requests);

	struct writer rolled_back;
	writer_start(&rolled_back, &copy, world.net, source_model_uuid(1), 99, false);
	source_model_append(&copy, number, 1);
	writer_settle(&rolled_back, &world.random);
	ck_assert(writer_fenced(&rolled_back));
	ck_assert_msg(strstr(rolled_back.plan->backoff.error.text, "is newer than this store's"),
		      "%s", rolled_back.plan->backoff.error.text);
	writer_kill(&rolled_back);
	source_model_done(&copy);
	end();
}
END_TEST

/* Pending deletions are found without the journal too. */
START_TEST(test_journal_lost)
{
	struct uuid goes = source_model_uuid(7), stays = source_model_uuid(8);
	struct upload_segment *s;
	begin();
	uint32_t number = source_model_add(&world.source, &goes, 7, true);
	run_rounds(source_model_add(&world.source, &stays, 8, true), 3);
	run_rounds(number, 3);
	world.source.segments[number - 1].removed = true;
	run_rounds(number + 1, 3);
	ck_assert_uint_eq(world.writer.plan->removals.waiting, 1);
	writer_kill(&world.writer);
	for (size_t i = 0; i < world.source.journal_count; i++)
		free(world.source.journal[i].data);
	world.source.journal_count = 0;
	start();
	run_rounds(number + 1, 3);
	ck_assert(!writer_fenced(&world.writer));
	ck_assert_uint_eq(world.writer.plan->removals.waiting, 1);
	run_rounds(number + 1, 2 * KEEP_MS / INTERVAL_MS);
	s = upload_table_find(&world.writer.plan->table, &goes);
	ck_assert(s && s->gone == GONE_DELETED);
	struct assembly left = assemble(&world.remote->base, &goes);
	ck_assert_uint_eq(left.objects, 0);
	free(left.data);
	check_bytes(&world.remote->base, &world.source, &stays,
		    world.source.segments[number].info.durable);
	end();
}
END_TEST

/* The source does not list a corrupt segment, but the remote may have its only good copy. */
START_TEST(test_damaged)
{
	struct uuid damaged = source_model_uuid(7), other = source_model_uuid(8);
	begin();
	uint32_t number = source_model_add(&world.source, &damaged, 7, false);
	source_model_append(&world.source, number, 2 * BLOCK);
	source_model_finish(&world.source, number);
	run_rounds(source_model_add(&world.source, &other, 8, true), 3);
	world.source.segments[number - 1].hidden = true;
	for (unsigned i = 0; i < 2; i++) {
		run_rounds(number + 1, 2 * KEEP_MS / INTERVAL_MS);
		ck_assert_uint_eq(world.writer.plan->removals.waiting, 0);
		check_bytes(&world.remote->base, &world.source, &damaged, 2 * BLOCK);
		writer_kill(&world.writer);
		start();
	}
	end();
}
END_TEST

/* Returns the number of the segment that stays. */
static uint32_t upload_two_and_remove_one(void)
{
	struct uuid goes = source_model_uuid(7), stays = source_model_uuid(8);
	uint32_t number = source_model_add(&world.source, &goes, 7, false);
	source_model_append(&world.source, number, 10);
	source_model_finish(&world.source, number);
	run_rounds(source_model_add(&world.source, &stays, 8, true), 3);
	world.source.segments[number - 1].removed = true;
	return number + 1;
}

/* Other uploads continue, and the refusal is reported once. */
START_TEST(test_refused)
{
	unsigned told = 0;
	begin();
	const uint32_t stays = upload_two_and_remove_one();
	world.remote->refuse_deletes = true;
	for (unsigned i = 0; i < 10 * KEEP_MS / INTERVAL_MS; i++) {
		run_rounds(stays, 1);
		told += world.writer.plan->backoff.notice.code == -EACCES;
		world.writer.plan->backoff.notice.code = 0;
	}
	ck_assert_uint_eq(told, 1);
	ck_assert_uint_le(world.remote->deletes, 3);
	ck_assert(!upload_in_backoff(&world.writer.plan->backoff));
	ck_assert_uint_eq(world.writer.plan->removals.waiting, 1);
	world.remote->refuse_deletes = false;
	run_rounds(stays, 2 * UPLOAD_DELETE_MS / INTERVAL_MS);
	ck_assert_uint_eq(world.writer.plan->removals.waiting, 0);
	end();
}
END_TEST

/* A commit waits for a full remote, where either all its objects or only some find no space. */
START_TEST(test_full_remote_frees_itself)
{
	static const char *const refused[] = {"", "wal/", "roots/"};
	synchronous = _i % 2;
	begin();
	const uint32_t stays = upload_two_and_remove_one();
	run_rounds(stays, 3);
	ck_assert_uint_eq(world.writer.plan->removals.waiting, 1);

	const uint64_t before = world.writer.plan->chain.n;
	world.remote->full = refused[_i / 2];
	source_model_append(&world.source, stays, 1);
	writer_commit(&world.writer);
	for (unsigned i = 0; i < 3 * KEEP_MS / INTERVAL_MS; i++) {
		while (writer_step(&world.writer, &world.random))
			;
		now_ms += INTERVAL_MS;
		ck_assert(i > 2 || world.writer.plan->chain.n == before);
	}
	ck_assert_uint_eq(world.writer.plan->removals.waiting, 0);
	ck_assert_uint_gt(world.writer.plan->chain.n, before);
	end();
	synchronous = false;
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("uploader removals");
	TCase *tcase = tcase_create("removals");
	tcase_set_timeout(tcase, 60);
	tcase_add_loop_test(tcase, test_removals, 0, KINDS);
	tcase_add_test(tcase, test_removed_before_its_comparison);
	tcase_add_test(tcase, test_old_manifests);
	tcase_add_test(tcase, test_journal_lost);
	tcase_add_test(tcase, test_damaged);
	tcase_add_test(tcase, test_refused);
	tcase_add_loop_test(tcase, test_full_remote_frees_itself, 0, 6);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
