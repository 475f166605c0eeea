/*
 * The durability barrier: engine_commit and engine_sync wait for the local disk, then for the
 * remote.
 *
 * The requested lengths are fixed, announced to the barrier (struct remote_keeper), committed
 * locally, and then awaited. That wait lasts as long as the remote is unreachable, so it holds no
 * lock or latch. Background commits bypass the barrier.
 */
#include "engine/barrier.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/lock.h"
#include "engine/changes.h"
#include "engine/core.h"

struct lengths {
	struct remote_length *items;
	size_t count, capacity;
};

static void lengths_done(struct lengths *lengths)
{
	free(lengths->items);
}

static int lengths_add(struct lengths *lengths, const struct remote_length *length)
{
	return ARRAY_APPEND(lengths, items, *length);
}

/*
 * The length to wait for, at most WANTED. False for a removed segment, and for an inherited one,
 * which its original store has uploaded.
 */
static bool length_of(struct engine_segment *segment, uint64_t wanted, struct remote_length *ret)
{
	segment_lock(segment);
	bool removed = segment_is_removed(segment);
	/* The remote sees an import only once it is complete, and a commit must not wait for that. */
	uint64_t length = segment_latched(segment, SEGMENT_IMPORTING) ? 0 : segment->length;
	segment_unlock(segment);
	*ret = (struct remote_length){.segment = segment->uuid,
				      .length = wanted < length ? wanted : length};
	return !removed && engine_is_own(segment) && ret->length > 0;
}

/* Lets the transfer overlap the local flush. */
static void announce(struct remote_keeper *keeper, const struct lengths *lengths)
{
	if (keeper->ops->expect && lengths->count > 0)
		keeper->ops->expect(keeper, lengths->items, lengths->count);
}

static int wait_for(struct remote_keeper *keeper, const struct lengths *lengths,
		    const struct remote_caller *caller, struct reterr *err)
{
	if (lengths->count == 0)
		return 0;
	locks_assert_may_replicate();
	return keeper->ops->wait_bytes(keeper, lengths->items, lengths->count, caller, err);
}

struct collection {
	struct engine *engine;
	struct remote_keeper *keeper;
	struct lengths *lengths;
};

static int collect_one(void *arg, uint32_t number, const struct uuid *uuid)
{
	const struct collection *c = arg;
	struct engine_segment *segment = engine_segment_at(c->engine, number);
	struct remote_length length;

	if (!segment || !length_of(segment, UINT64_MAX, &length) ||
	    c->keeper->ops->safe_length(c->keeper, uuid) >= length.length)
		return 0;
	return lengths_add(c->lengths, &length);
}

/* Collects the bytes that were appended since *CURSOR, and are not yet durable remotely. */
static int collect_since(struct collection *c, uint64_t *cursor)
{
	struct engine_segment *segment;

	int r = engine_changes(c->engine, cursor, collect_one, c);
	if (r != -ESTALE)
		return r;
	r = 0;
	for (uint32_t number = 0; r == 0 && (segment = engine_segment_next(c->engine, number));) {
		number = engine_segment_number(segment);
		r = collect_one(c, number, &segment->uuid);
	}
	return r;
}

int barrier_sync(struct engine *e, struct remote_keeper *keeper, const struct remote_caller *caller,
		 struct reterr *err)
{
	CLEANUP(lengths_done) struct lengths lengths = {};
	uint64_t cursor = atomic_load(&e->keeper_cursor);

	int r = collect_since(&(struct collection){e, keeper, &lengths}, &cursor);
	if (r < 0)
		return r;
	announce(keeper, &lengths);
	r = commit_all(e, err);
	if (r == 0)
		r = wait_for(keeper, &lengths, caller, err);
	if (r == 0 && keeper == atomic_load(&e->keeper))
		atomic_store(&e->keeper_cursor, cursor);
	if (keeper != atomic_load(&e->keeper)) /* that store may have undone the reset */
		atomic_store(&e->keeper_cursor, 0);
	return r;
}

void engine_set_keeper(struct engine *e, struct remote_keeper *keeper)
{
	atomic_store(&e->keeper, keeper);
	atomic_store(&e->keeper_uploads, keeper && strcmp(keeper->ops->level, "cloud") == 0);
	atomic_store(&e->keeper_cursor, 0);
}

bool engine_has_barrier(struct engine *e)
{
	return atomic_load(&e->keeper) != nullptr;
}

uint64_t engine_barrier_block_size(struct engine *e)
{
	return atomic_load(&e->keeper_uploads) ? e->superblock.block_size : 0;
}

void engine_caller_left(struct engine *e)
{
	struct remote_keeper *keeper = atomic_load(&e->keeper);
	if (keeper)
		keeper->ops->caller_left(keeper);
}

int engine_commit_at(struct engine *e, struct remote_keeper *keeper,
		     const struct engine_position *positions, size_t count,
		     const struct remote_caller *caller, struct reterr *err)
{
	CLEANUP(lengths_done) struct lengths lengths = {};
	int r = 0;

	for (size_t i = 0; keeper && i < count && r == 0; i++) {
		struct remote_length length;
		if (length_of(positions[i].segment, positions[i].length, &length))
			r = lengths_add(&lengths, &length);
	}
	if (r == 0 && keeper)
		announce(keeper, &lengths);
	if (r == 0)
		r = commit_positions(e, positions, count, err);
	return r < 0 || !keeper ? r : wait_for(keeper, &lengths, caller, err);
}

int engine_commit_for(struct engine *e, const struct engine_position *positions, size_t count,
		      const struct remote_caller *caller, struct reterr *err)
{
	return engine_commit_at(e, atomic_load(&e->keeper), positions, count, caller, err);
}

int engine_commit(struct engine *e, const struct engine_position *positions, size_t count,
		  struct reterr *err)
{
	return engine_commit_for(e, positions, count, nullptr, err);
}

int engine_commit_here(struct engine *e, const struct engine_position *positions, size_t count,
		       struct reterr *err)
{
	return commit_positions(e, positions, count, err);
}

int engine_sync_for(struct engine *e, const struct remote_caller *caller, struct reterr *err)
{
	struct remote_keeper *keeper = atomic_load(&e->keeper);
	return keeper ? barrier_sync(e, keeper, caller, err) : commit_all(e, err);
}

int engine_sync_here(struct engine *e, struct reterr *err)
{
	return commit_all(e, err);
}

int engine_sync(struct engine *e, struct reterr *err)
{
	return engine_sync_for(e, nullptr, err);
}
