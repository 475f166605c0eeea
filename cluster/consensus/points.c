/*
 * Recovery points in a cluster: rules 7 and 9 to 11 of docs/internals/replication.md.
 *
 * After a removal the leader advances the point number, which is part of the configuration's number
 * and so takes part in elections. A follower gets a configuration only at the end of a round: the
 * leader pins a recovery point, and sends its data, its roots, the deletions, and then IN_SYNC.
 */
#include <errno.h>

#include "cluster/consensus/core.h"

/* ---- Point numbers --------------------------------------------------------------------------- */

uint32_t core_point(const struct core *core)
{
	return config_number_point(core->state.config.number);
}

int core_compare_point(const struct core *core, const struct peer *peer)
{
	if (peer->config_term != core->state.config.term)
		return peer->config_term < core->state.config.term ? -1 : 1;
	const uint32_t point = config_number_point(peer->config_number);
	return (point > core_point(core)) - (point < core_point(core));
}

/* One point is in flight at a time, so that frequent removals cannot starve an fsync. */
void core_advance_point(struct core *core)
{
	if (!core->source || !core->writable || !core_config_committed(core))
		return;
	core_update_commit(core);
	core->point_committed = core_point(core);
	/* The target of a leadership transfer would lose the election against a newer point. */
	const struct peer *target = core_peer(core, core->target);
	if (!core->point_due || (target && target->phase != PEER_DISCONNECTED))
		return;
	struct member_state next = core->state;
	next.config.number += CONFIG_POINT_UNIT;
	core->root_committed = core_committed_root(core);
	if (core_save(core, &next) < 0)
		return; /* the next tick retries */
	core->point_due = false;
	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		core->peers[i].in_sync = false;
		core->peers[i].round_due = true;
	}
	if (!core_config_committed(core))
		return;
	core->point_committed = core_point(core); /* a sole voter */
	for (uint32_t i = 0; i < core->segment_count; i++)
		core_advance_committed(core, &core->segments[i]);
}

uint32_t core_want_point(struct core *core)
{
	const uint32_t point = core_point(core) + 1;

	core->point_due = true;
	core_scan(core);
	return point;
}

/* ---- Rounds ---------------------------------------------------------------------------------- */

void core_unpin(struct core *core, struct peer *peer)
{
	if (!peer->pinned.pin)
		return;
	for (uint32_t i = 0; i < core->segment_count; i++)
		core->segments[i].at[peer - core->peers].pinned = 0;
	if (!core->defer_release ||
	    core->defer_release(core->save_arg, core->source, &peer->pinned) < 0)
		core->source->ops->point_release(core->source, &peer->pinned);
	peer->pinned = (struct source_point){};
}

/* Queues the deletion of what PEER holds, and neither the store nor the pinned point contains. */
static void queue_deletions(struct core *core, struct peer *peer)
{
	for (uint32_t i = 0; i < core->segment_count; i++) {
		struct segment_progress *at = &core->segments[i].at[peer - core->peers];
		if (core->segments[i].local == 0 && at->pinned == 0 && at->sent > 0) {
			at->obsolete = true;
			at->sent = 0;
			core_set_match(core, peer, &core->segments[i], 0);
		}
		if (at->obsolete)
			core_queue(core, peer, WORK_DELETE, i, 0);
	}
}

/* Rule 11. A member behind a committed point can neither be elected nor supply a new leader. */
void core_free_space(struct core *core, struct peer *peer)
{
	const bool superseded = peer->config_term == core->state.config.term
					? config_number_point(peer->config_number) <
						  core->point_committed
					: core->point_committed > 0 || core_config_committed(core);

	if (peer->full && superseded)
		queue_deletions(core, peer);
}

/* Pins a point for PEER, and queues its data. */
static int pin(struct core *core, struct peer *peer)
{
	struct segment_source *source = core->source;
	struct source_segment info = {};
	struct segment *segment;

	int r = source->ops->point_take(source, SOURCE_PIN_BREAKABLE, &peer->pinned);
	while (r == 0 && source->ops->point_next(source, &peer->pinned, info.number, &info)) {
		r = core_add_segment(core, &info, true, &segment);
		if (r < 0)
			break;
		if (info.durable > segment->local)
			core_set_local(core, segment, info.durable);
		segment->at[peer - core->peers].pinned = info.durable;
		core_queue_bytes(core, peer, (uint32_t)(segment - core->segments));
	}
	return r == 0 && source->ops->point_broken(source, &peer->pinned) ? -ESTALE : r;
}

bool core_round_is_due(const struct peer *peer)
{
	return peer->phase == PEER_REPLICATING && peer->round_due && !peer->pinned.pin &&
	       peer->sync_barrier == 0 && !peer->roots_unknown;
}

void core_begin_round(struct core *core, struct peer *peer)
{
	peer->round_due = false;
	peer->round_config = core->state.config;
	if (pin(core, peer) < 0 || core_load_segments(core) < 0) {
		core_restart_replication(core, peer->node);
		return;
	}
	core->changed = true; /* the next scan passes new roots and removals to the other peers */
	core_queue(core, peer, WORK_ROOTS, SEGMENT_NONE, core->root.seq);
	queue_deletions(core, peer);
	core_queue(core, peer, WORK_IN_SYNC, SEGMENT_NONE, 0);
}

void core_restart_replication(struct core *core, uint32_t node)
{
	struct peer *peer = core_peer(core, node);

	if (!peer || peer->phase != PEER_REPLICATING)
		return;
	core_probe_again(core, peer);
	peer->probe_ms = core->now_ms + CORE_SCAN_MS;
}
