/*
 * A store and a bucket that model millions of segments. Each segment has one byte, and its UUID holds
 * its number. The bucket fails the test if an object is deleted within its retention.
 */
#ifndef PROTOFS_TESTS_UNIT_CLOUD_UPLOAD_AGING_WORLD_H
#define PROTOFS_TESTS_UNIT_CLOUD_UPLOAD_AGING_WORLD_H

#include "base/array.h"
#include "cloud/backend/block_wrapper.h"
#include "tests/unit/cloud/upload/upload_driver.h"

constexpr uint64_t DAY_MS = 86400000;

constexpr int WORLD_MANIFESTS_MAX = 1 << 16;
constexpr int CHANGES_MAX = 4096;

struct world_segment {
	enum { NO_OBJECT, AS_BLOCK, AS_DELTA } stored;
	uint64_t removed_ms;
};

static struct world {
	/* The store has the segments in (RETIRED, LAST]. */
	struct source_model model; /* for the journal and the pins */
	struct segment_source_ops ops;
	const struct segment_source_ops *model_ops;
	uint32_t retired, last, inherited;
	uint64_t lookups;

	/* The bucket keeps its manifests in memory. */
	struct block_store *remote;
	struct world_segment *segments; /* by number */
	size_t capacity;
	uint64_t put_ms[WORLD_MANIFESTS_MAX];
	uint64_t objects, manifests, requests, manifest_bytes;

	struct upload_plan_options options;
	uint64_t keep_ms, random;
	struct writer writer;
} world;

static struct uuid uuid_of(uint32_t number)
{
	return (struct uuid){{(uint8_t)(number >> 16), (uint8_t)(number >> 8),
			      (uint8_t)number, [6] = 0x70, [8] = 0x80}};
}

static uint32_t number_of(const struct uuid *uuid)
{
	return (uint32_t)(uuid->bytes[0] << 16 | uuid->bytes[1] << 8 | uuid->bytes[2]);
}

/* ---- The store ---- */

static bool next(struct segment_source *, uint32_t after, struct source_segment *ret)
{
	const uint32_t number = (after > world.retired ? after : world.retired) + 1;

	world.lookups++;
	*ret = (struct source_segment){.uuid = uuid_of(number),
				       .number = number,
				       .final = true,
				       .inherited = number <= world.inherited,
				       .durable = 1,
				       .length = 1,
				       .created_ns = 1};
	return number <= world.last;
}

static bool removed(struct segment_source *, const struct uuid *uuid)
{
	world.lookups++;
	return number_of(uuid) <= world.retired;
}

static bool find(struct segment_source *source, const struct uuid *uuid, struct source_segment *ret)
{
	return !removed(source, uuid) && next(source, number_of(uuid) - 1, ret);
}

static uint64_t removals(struct segment_source *)
{
	return world.retired;
}

/* Reports only removals, which is all that the uploader takes from it. */
static int changes(struct segment_source *, uint64_t *cursor, segment_source_change_fn *fn,
		   void *arg)
{
	const uint32_t first = (uint32_t)*cursor;

	*cursor = world.retired + 1;
	if (first == 0 || *cursor - first > CHANGES_MAX)
		return -ESTALE;
	for (uint32_t number = first; number <= world.retired; number++) {
		const struct uuid uuid = uuid_of(number);
		invariant(fn(arg, number, &uuid) == 0);
	}
	return 0;
}

static int read_byte(struct segment_source *, const struct uuid *, void *data, size_t size,
		     uint64_t, size_t *ret, struct reterr *)
{
	memset(data, 1, size);
	*ret = size;
	return 0;
}

static int point_take(struct segment_source *source, enum source_pin pin, struct source_point *ret)
{
	const int r = world.model_ops->point_take(source, pin, ret);
	ret->last = world.last;
	ret->time_ns = now_ms * 1000000;
	return r;
}

/* ---- The bucket ---- */

static int list_segments(const struct block_call *call)
{
	const char *name = call->key + strlen(BLOCK_KEY_SEGMENTS);
	uint32_t first = 1, last = world.last;
	char text[BLOCK_KEY_MAX + 1];
	struct uuid uuid;
	int r = 0;

	if (*name && uuid_take(&name, &uuid) == 0)
		first = last = number_of(&uuid);
	for (uint32_t number = first; r == 0 && number <= last; number++) {
		if (world.segments[number].stored == NO_OBJECT)
			continue;
		const struct block_key key = {.kind = world.segments[number].stored == AS_BLOCK
							      ? BLOCK_KEY_BLOCK
							      : BLOCK_KEY_DELTA,
					      .segment = uuid_of(number),
					      .to = 1};
		if (strcmp(block_key_format(&key, text), call->after) > 0)
			r = call->fn(call->arg, &(struct block_entry){.key = text, .size = 1});
	}
	return r;
}

static int serve_segment(struct block_call *call, const struct block_key *key)
{
	struct world_segment *s = &world.segments[number_of(&key->segment)];

	if (call->method == BLOCK_PUT) {
		if (s->stored != NO_OBJECT)
			return -EEXIST;
		s->stored = key->kind == BLOCK_KEY_BLOCK ? AS_BLOCK : AS_DELTA;
		world.objects++;
		return 0;
	}
	if (call->method == BLOCK_HEAD) {
		*call->ret_head = (struct block_head){.size = 1, .hash = hash_of("\1", 1)};
		return s->stored != NO_OBJECT ? 0 : -ENOENT;
	}
	invariant(call->method == BLOCK_DELETE && s->stored != NO_OBJECT);
	invariant(s->removed_ms > 0 && s->removed_ms + world.keep_ms <= now_ms);
	s->stored = NO_OBJECT;
	world.objects--;
	return 0;
}

static int serve_object(struct block_wrapper *wrapper, struct block_call *call, struct reterr *err)
{
	struct block_key key;

	invariant(block_key_parse(call->key, &key) == 0);
	if (key.kind != BLOCK_KEY_ROOT)
		return serve_segment(call, &key);
	const int r = block_wrapper_pass(wrapper, call, err);
	if (r < 0)
		return r;
	invariant(key.position < WORLD_MANIFESTS_MAX);
	if (call->method == BLOCK_PUT) {
		world.put_ms[key.position] = now_ms;
		world.manifests++;
		world.manifest_bytes += call->size;
	}
	if (call->method == BLOCK_HEAD || call->method == BLOCK_GET)
		call->ret_head->modified_ns = world.put_ms[key.position] * 1000000;
	world.manifests -= call->method == BLOCK_DELETE;
	return r;
}

static int serve(struct block_wrapper *wrapper, struct block_call *call, struct reterr *err)
{
	int r = 0;

	world.requests++;
	if (call->method == BLOCK_LIST)
		return strncmp(call->key, BLOCK_KEY_SEGMENTS, strlen(BLOCK_KEY_SEGMENTS)) == 0
			       ? list_segments(call)
			       : block_wrapper_pass(wrapper, call, err);
	if (call->method != BLOCK_DELETE_ALL)
		return serve_object(wrapper, call, err);
	for (size_t i = 0; r == 0 && i < call->size; i++)
		r = serve_object(wrapper,
				 &(struct block_call){.method = BLOCK_DELETE, .key = call->keys[i]},
				 err);
	return r;
}

/* ---- Their life ---- */

static void world_begin(void)
{
	static const struct block_wrapper_ops bucket = {.around = serve};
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
	world.ops.changes = changes;
	world.ops.read = read_byte;
	world.ops.point_take = point_take;
	world.model.source.ops = &world.ops;
	world.options =
		(struct upload_plan_options){.store = source_model_uuid(1), .block_size = BLOCK};
	ck_assert_int_eq(block_store_memory_new((uint64_t)1 << 30, &memory), 0);
	world.remote = block_wrapper_new(sizeof(struct block_wrapper), &bucket, memory);
	ck_assert_ptr_nonnull(world.remote);
}

static void world_end(void)
{
	writer_kill(&world.writer);
	block_store_free(world.remote);
	source_model_done(&world.model);
	free(world.segments);
}

/* Kills the uploader, if there is one, and starts another. */
static void world_start(void)
{
	if (world.writer.plan)
		writer_kill(&world.writer);
	world.options.session++;
	writer_start_with(&world.writer, &world.model, world.remote, world.options);
	upload_removals_set_keep(world.writer.plan, world.keep_ms);
}

static bool world_step(void)
{
	world.writer.confirmed_count = 0;
	return writer_step(&world.writer, &world.random);
}

static void world_settle(void)
{
	while (world_step())
		;
	if (world.writer.plan->backoff.error.code != 0)
		ck_abort_msg("%s", world.writer.plan->backoff.error.text);
}

/* Adds segments, and removes the oldest. */
static void world_change(uint32_t added, uint32_t retired)
{
	world.last += added;
	invariant(array_reserve_zeroed(&world.segments, &world.capacity, world.last + 1,
				       sizeof(*world.segments)) == 0);
	while (retired-- > 0)
		world.segments[++world.retired].removed_ms = now_ms;
	upload_plan_changed(world.writer.plan, now_ms);
}

#endif
