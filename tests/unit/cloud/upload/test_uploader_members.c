/*
 * Seeded simulation of cluster members that take turns uploading to one remote. A leader is deposed
 * without knowing it and keeps uploading; its successor has what a majority had, and perhaps more;
 * requests fail, or take effect much later. The remote never holds a byte or a root that no
 * majority has, the terms of its manifests never decrease, and in the end it holds all that the
 * last leader has.
 */
#include "tests/lib/seeds.h"
#include "tests/lib/thorough.h"
#include "tests/unit/cloud/upload/upload_driver.h"

constexpr int MEMBERS = 3;
constexpr int SEGMENTS_MAX = 64;

/* How much a majority has. Every member's model has the same segments in the same order, with its own lengths. */
struct safe {
	uint64_t lengths[SEGMENTS_MAX];
	uint64_t root;
};

struct member {
	struct remote_keeper majority;
	struct safe heard; /* in its term */
	struct source_model source;
	struct block_store *net;
	struct writer writer;
	bool alive;
};

static struct world {
	uint64_t random, seed, term;
	struct watch_store *remote;
	struct member members[MEMBERS], *writer;
	struct safe safe;
	unsigned depth;
} world;

static size_t carried; /* deltas, in all worlds */

static uint64_t chance(uint64_t n)
{
	return next_random(&world.random) % n;
}

static uint64_t between(uint64_t low, uint64_t high)
{
	return low + chance(high - low + 1);
}

static uint64_t larger(uint64_t a, uint64_t b)
{
	return a > b ? a : b;
}

static uint64_t heard_length(struct remote_keeper *keeper, const struct uuid *uuid)
{
	const struct member *member = (struct member *)keeper;
	return member->heard.lengths[source_model_find(&member->source, uuid)->info.number - 1];
}

static uint64_t heard_root(struct remote_keeper *keeper)
{
	return ((struct member *)keeper)->heard.root;
}

/* ---- What happens ---------------------------------------------------------------------------- */

static void step(struct member *member)
{
	if (member->alive && !member->writer.busy)
		(void)writer_step(&member->writer, &world.random);
}

/* Other members take steps in the middle of one member's request. */
static void interleave(void *, enum block_request, const char *, bool)
{
	if (world.depth > 0 || chance(4) > 0)
		return;
	world.depth++;
	for (uint64_t steps = chance(6); steps > 0; steps--)
		step(&world.members[chance(MEMBERS)]);
	world.depth--;
}

static void member_connect(struct member *member, unsigned trouble)
{
	const struct faulty_options options = {.seed = world.random,
					       .before = trouble,
					       .after = trouble,
					       .late = trouble,
					       .step = interleave};
	if (member->net)
		faulty_store_set(member->net, &options);
	else
		ck_assert_int_eq(faulty_store_new(&world.remote->base, &options, &member->net), 0);
}

static void member_kill(struct member *member)
{
	if (member->alive)
		writer_kill(&member->writer);
	member->alive = false;
}

/* A leader appends to the segment that it has begun, even after it is deposed. */
static void write_some(struct member *member)
{
	struct source_model *m = &member->source;
	const uint32_t number = (uint32_t)member->writer.plan->member.term;

	source_model_append(m, number, chance(8) == 0 ? BLOCK + chance(BLOCK) : 1 + chance(3000));
	if (chance(3) == 0)
		source_model_publish(m, number);
	writer_commit(&member->writer);
}

/*
 * A majority gets more of the leader's data, or ALL of it. A root follows the bytes that it depends
 * on.
 */
static void copy_some(bool all)
{
	const struct source_model *m = &world.writer->source;
	struct safe *safe = &world.safe;

	safe->root = all ? m->root.seq : between(safe->root, m->root.seq);
	for (unsigned i = 0; i < m->count; i++) {
		const uint64_t there = m->segments[i].info.durable;
		safe->lengths[i] = all ? there : between(safe->lengths[i], there);
		if (safe->root > 0)
			safe->lengths[i] =
				larger(safe->lengths[i], m->barriers[safe->root - 1]->lengths[i]);
	}
	if (all || chance(2) == 0)
		world.writer->heard = *safe;
	if (synchronous)
		writer_commit(&world.writer->writer);
}

/*
 * TO gets what a majority has and, at random, more of what the last leader had. It keeps its own
 * bytes, but not its own roots.
 */
static void inherit(struct source_model *to, const struct source_model *from)
{
	const unsigned roots = (unsigned)between(world.safe.root, from->root.seq);

	if (to == from)
		return;
	while (to->barrier_count > 0)
		free(to->barriers[--to->barrier_count]);
	for (; to->barrier_count < roots; to->barrier_count++) {
		to->barriers[to->barrier_count] = malloc(sizeof(*to->barriers[0]));
		ck_assert_ptr_nonnull(to->barriers[to->barrier_count]);
		*to->barriers[to->barrier_count] = *from->barriers[to->barrier_count];
	}
	to->root = roots > 0 ? to->barriers[roots - 1]->root : (struct source_root){.seq = 0};
	for (unsigned i = 0; i < from->count; i++) {
		uint64_t *length = &to->segments[i].info.durable;
		*length = larger(*length,
				 between(world.safe.lengths[i], from->segments[i].info.durable));
		*length = larger(*length, roots > 0 ? to->barriers[roots - 1]->lengths[i] : 0);
		to->segments[i].info.final = true;
	}
}

static void elect(struct member *member)
{
	static const struct remote_keeper_ops ops = {.safe_length = heard_length,
						     .safe_root = heard_root};
	const struct uuid segment = source_model_uuid(1000 * world.seed + ++world.term);

	member_kill(member);
	if (world.writer)
		inherit(&member->source, &world.writer->source);
	for (unsigned i = 0; i < MEMBERS; i++)
		(void)source_model_add(&world.members[i].source, &segment, world.seed + world.term,
				       false);
	member->majority.ops = &ops;
	member->heard = (struct safe){.root = 0};
	const struct upload_plan_options options = {
		.store = source_model_uuid(1 + (uint64_t)(member - world.members)),
		.block_size = BLOCK,
		.session = world.seed << 16 | world.term,
		.member = {.cluster = source_model_uuid(99),
			   .term = world.term,
			   .alone = true /* no operator is there to accept an empty remote */,
			   .majority = &member->majority},
	};
	writer_start_with(&member->writer, &member->source, member->net, options);
	member->alive = true;
	world.writer = member;
}

static void act(void)
{
	struct member *member = chance(2) == 0 ? world.writer : &world.members[chance(MEMBERS)];
	const uint64_t what = chance(200);

	if (what < 2 && world.term < SEGMENTS_MAX - 1)
		elect(&world.members[chance(MEMBERS)]);
	else if (what < 3 && member != world.writer)
		member_kill(member);
	else if (what < 15 && member->alive)
		write_some(member);
	else if (what < 25)
		copy_some(false);
	else
		step(member);
}

/* ---- What must hold -------------------------------------------------------------------------- */

/* The remote has at most what a majority has; with ALL, exactly that. */
static void check_remote(bool all)
{
	const struct source_model *m = &world.writer->source;
	uint64_t lengths[SEGMENTS_MAX] = {};
	struct restore_point point;
	struct reterr err = {};

	int r = restore_point_find(&world.remote->base, false, &err, &point);
	if (r == -ENOENT && !all)
		return;
	ck_assert_msg(r == 0, "seed %llu: %s", (unsigned long long)world.seed, err.text);
	for (size_t i = 0; i < point.segment_count; i++) {
		const struct restore_segment *s = &point.segments[i];
		lengths[source_model_find(m, &s->uuid)->info.number - 1] = s->length;
		check_bytes(&world.remote->base, m, &s->uuid, s->length);
	}
	ck_assert_msg(all ? point.root.seq == world.safe.root : point.root.seq <= world.safe.root,
		      "seed %llu: root %llu", (unsigned long long)world.seed,
		      (unsigned long long)point.root.seq);
	const struct source_model_barrier *root =
		point.root.seq > 0 ? m->barriers[point.root.seq - 1] : nullptr;
	ck_assert(!root || (uuid_equal(&root->root.segment, &point.root.segment) &&
			    root->root.offset == point.root.offset));
	for (unsigned i = 0; i < m->count; i++) {
		ck_assert_msg(all ? lengths[i] == world.safe.lengths[i]
				  : lengths[i] <= world.safe.lengths[i],
			      "seed %llu: segment %u", (unsigned long long)world.seed, i + 1);
		ck_assert_uint_ge(lengths[i], root ? root->lengths[i] : 0);
	}
	restore_point_done(&point);
}

static void check_terms(void)
{
	struct manifest manifest;
	struct hash hash;
	uint64_t term = 0;

	for (uint64_t n = 1;
	     manifest_get(&world.remote->base, n, nullptr, &manifest, &hash, nullptr) == 0; n++) {
		ck_assert_msg(manifest.term >= term,
			      "seed %llu: manifest %llu is of an earlier term",
			      (unsigned long long)world.seed, (unsigned long long)n);
		term = manifest.term;
		carried += check_carried(world.remote, n);
		manifest_done(&manifest);
	}
	ck_assert_uint_eq(term, world.term);
}

/* The faults are over. Deposed writers still try, before and behind the last one. */
static void finish(void)
{
	world.depth = 1; /* no interleaving */
	for (unsigned i = 0; i < MEMBERS; i++) {
		member_connect(&world.members[i], 0);
		(void)faulty_store_settle(world.members[i].net, chance(2) == 0);
	}
	for (unsigned round = 0; round < 3; round++) {
		write_some(world.writer);
		copy_some(true);
		for (unsigned i = 0; i < 300; i++) {
			now_ms += 2000;
			step(&world.members[i % MEMBERS]);
		}
		writer_settle(&world.writer->writer, &world.random);
	}
	ck_assert_msg(!writer_fenced(&world.writer->writer), "seed %llu: %s",
		      (unsigned long long)world.seed,
		      world.writer->writer.plan->backoff.error.text);
}

static void run_world(uint64_t seed)
{
	memset(&world, 0, sizeof(world));
	world.seed = world.random = seed;
	world.remote = watch_new_by_seed(seed);
	now_ms = 1000000;
	for (unsigned i = 0; i < MEMBERS; i++) {
		source_model_init(&world.members[i].source, 2 * BLOCK);
		member_connect(&world.members[i], 30);
	}
	elect(&world.members[0]);
	for (unsigned i = 0; i < 1200; i++) {
		act();
		if (chance(3) == 0)
			now_ms += chance(2000);
		if (chance(100) == 0)
			check_remote(false);
	}
	finish();
	check_remote(true);
	check_terms();
	for (unsigned i = 0; i < MEMBERS; i++) {
		member_kill(&world.members[i]);
		block_store_free(world.members[i].net);
		source_model_done(&world.members[i].source);
	}
	block_store_free(&world.remote->base);
}

START_TEST(test_members)
{
	const struct seeds seeds = seeds_to_run(1, THOROUGH ? 100 : 10);

	synchronous = _i;
	for (uint64_t seed = seeds.first; seed < seeds.first + seeds.count; seed++)
		run_world(seed);
	ck_assert_int_eq(carried > 0, synchronous);
}
END_TEST

int main(void)
{
	Suite *suite = suite_create("members of a cluster upload");
	TCase *tcase = tcase_create("members");
	tcase_set_timeout(tcase, 60);
	tcase_add_loop_test(tcase, test_members, 0, 2);
	suite_add_tcase(suite, tcase);
	SRunner *runner = srunner_create(suite);
	srunner_run_all(runner, CK_ENV);
	int failed = srunner_ntests_failed(runner);
	srunner_free(runner);
	return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
