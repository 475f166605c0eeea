/* The common parts of the consensus core: persistent state, peer slots and work queues. */
#include "cluster/consensus/core.h"

#include <errno.h>
#include <stdlib.h>

#include "base/compare.h"
#include "base/invariant.h"
#include "cluster/consensus/promise.h"

constexpr int QUEUE_CAPACITY_MIN = 64;

int core_init(struct core *core, uint32_t node, const struct member_state *state,
	      uint64_t election_ms, uint64_t random, uint64_t now_ms)
{
	*core = (struct core){.node = node,
			      .state = *state,
			      .election_ms = election_ms,
			      .random = random | 1,
			      .now_ms = now_ms,
			      .space = CORE_SPACE_UNKNOWN,
			      .term_seen = state->term};
	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		core->peers[i].inflights = calloc(CORE_INFLIGHTS_MAX, sizeof(struct inflight));
		if (!core->peers[i].inflights) {
			core_done(core);
			return -ENOMEM;
		}
	}
	core_assign_slots(core);
	core_step_down(core);
	promise_assume(core, election_ms);
	/* A cluster of one need not wait for others. */
	if (cluster_config_majority(&state->config) == 1)
		core->election_due_ms = now_ms;
	return 0;
}

void core_done(struct core *core)
{
	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		core_unpin(core, &core->peers[i]);
		free(core->peers[i].inflights);
		free(core->peers[i].work.items);
		free(core->peers[i].urgent.items);
	}
	free(core->segments);
	hash_table_done(&core->by_uuid);
	*core = (struct core){};
}

static bool has_same_leases(const struct cluster_config *a, const struct cluster_config *b)
{
	for (unsigned i = 0; i < a->count && i < b->count; i++)
		if (a->members[i].lease != b->members[i].lease)
			return false;
	return a->count == b->count;
}

int core_save(struct core *core, const struct member_state *next)
{
	int r = core->save ? core->save(core->save_arg, next) : 0;
	if (r < 0)
		return r;
	core->pair_agreed &= has_same_leases(&next->config, &core->state.config);
	core->state = *next;
	return 0;
}

void core_set_time(struct core *core, uint64_t now_ms)
{
	if (now_ms > core->now_ms)
		core->now_ms = now_ms;
}

/* ---- Members --------------------------------------------------------------------------------- */

bool core_is_voter(const struct core *core, uint32_t node)
{
	const struct member *member = cluster_config_find(&core->state.config, node);
	return member && member->votes;
}

struct peer *core_peer(struct core *core, uint32_t node)
{
	for (unsigned i = 0; node != 0 && i < MEMBERS_MAX; i++)
		if (core->peers[i].node == node)
			return &core->peers[i];
	return nullptr;
}

bool core_all_are_upgraded(const struct core *core)
{
	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		const struct peer *peer = &core->peers[i];
		if (peer->node != 0 &&
		    (!core_peer_is_live(core, peer) || peer->version < MESSAGE_VERSION))
			return false;
	}
	return core->phase == CORE_LEADER;
}

/* A removed member may not know of that yet, and reads until its lease ends. */
static void free_slot(struct core *core, struct peer *peer)
{
	core->reads.start_ms = max_u64(core->reads.start_ms, peer->lease.until_ms);
	peer->lease.until_ms = 0;
	core_reset_peer(core, peer);
	peer->phase = PEER_DISCONNECTED;
	peer->node = 0;
	peer->version = 0;
}

void core_assign_slots(struct core *core)
{
	const struct cluster_config *config = &core->state.config;

	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		if (core->peers[i].node != 0 && !cluster_config_find(config, core->peers[i].node))
			free_slot(core, &core->peers[i]);
	for (unsigned i = 0, slot = 0; i < config->count; i++) {
		uint32_t node = config->members[i].node;
		if (node == core->node || core_peer(core, node))
			continue;
		while (core->peers[slot].node != 0)
			slot++;
		core->peers[slot].node = node;
		core->peers[slot].heard_ms = UINT64_MAX;
		core->peers[slot].followed_ms = core->peers[slot].promised_ms = 0;
		core->peers[slot].delay_ms = 0;
		core->peers[slot].follows_until_ms = core->peers[slot].last_config_term = 0;
		core->peers[slot].last_config_number = core->peers[slot].last_acked.length = 0;
		core->peers[slot].full = false;
		core->peers[slot].space = CORE_SPACE_UNKNOWN;
	}
}

void core_reset_peer(struct core *core, struct peer *peer)
{
	size_t slot = (size_t)(peer - core->peers);

	core_unpin(core, peer);
	for (uint32_t i = 0; i < core->segment_count; i++)
		core->segments[i].at[slot] = (struct segment_progress){};
	peer->voted = peer->in_sync = peer->waits = peer->flush_urgent = peer->barrier_due = false;
	peer->work.count = peer->urgent.count = peer->inflight_count = 0;
	peer->root_count = 0;
	peer->batch_until_ms = peer->throttle_until_ms = 0;
	peer->held = peer->unflushed = peer->inflight_bytes = 0;
	peer->root_pruned = 0;
	peer->lease = (struct peer_lease){.until_ms = peer->lease.until_ms};
	peer->root_sent = peer->root_acked = peer->commit_root = peer->commit_ms = 0;
	peer->roots_queued = peer->roots_unknown = peer->probe_again = false;
	peer->sync_barrier = peer->sync_config = peer->config_acked = peer->config_term = 0;
}

/* ---- Queues ---------------------------------------------------------------------------------- */

int core_push(struct work_queue *queue, const struct work *work)
{
	if (queue->count == queue->capacity) {
		size_t capacity = queue->capacity ? 2 * queue->capacity : QUEUE_CAPACITY_MIN;
		struct work *items = malloc(capacity * sizeof(*items));
		if (!items)
			return -ENOMEM;
		for (size_t i = 0; i < queue->count; i++)
			items[i] = queue->items[(queue->first + i) % queue->capacity];
		free(queue->items);
		*queue = (struct work_queue){
			.items = items, .count = queue->count, .capacity = capacity};
	}
	invariant(queue->capacity > queue->count);
	queue->items[(queue->first + queue->count++) % queue->capacity] = *work;
	return 0;
}
