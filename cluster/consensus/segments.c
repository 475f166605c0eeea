/*
 * The progress table: each segment's length on each member, from store scans and inventories. A
 * scan queues each peer's work in the order of rule 7: data, then roots. points.c adds deletions.
 */
#include <errno.h>
#include <stdlib.h>

#include "base/compare.h"
#include "cluster/consensus/core.h"

constexpr int TABLE_CAPACITY_MIN = 256;
constexpr int TABLE_CAPACITY_MAX = 1 << 26;

struct segment *core_segment(struct core *core, const struct uuid *uuid)
{
	return HASH_ENTRY(hash_table_find(&core->by_uuid, uuid, sizeof(*uuid)), struct segment,
			  link);
}

static void link_segment(struct core *core, uint32_t number)
{
	struct segment *segment = &core->segments[number];
	hash_table_insert(&core->by_uuid, &segment->link, &segment->info.uuid, sizeof(struct uuid));
}

static int grow(struct core *core)
{
	uint32_t capacity = core->segment_capacity ? 2 * core->segment_capacity
						   : TABLE_CAPACITY_MIN;

	if (capacity > TABLE_CAPACITY_MAX)
		return -ENOMEM;
	struct segment *segments = realloc(core->segments, capacity * sizeof(*segments));
	if (!segments)
		return -ENOMEM;
	core->segments = segments;
	core->segment_capacity = capacity;
	hash_table_done(&core->by_uuid);
	for (uint32_t i = 0; i < core->segment_count; i++)
		link_segment(core, i);
	return 0;
}

void core_set_local(struct core *core, struct segment *segment, uint64_t length)
{
	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		core->peers[i].held -= min_u64(segment->at[i].match, segment->local);
		core->peers[i].held += min_u64(segment->at[i].match, length);
	}
	core->grown += size_minus(length, segment->local);
	core->local_bytes = core->local_bytes - segment->local + length;
	segment->local = length;
}

void core_set_match(struct core *core, struct peer *peer, struct segment *segment, uint64_t length)
{
	struct segment_progress *at = &segment->at[peer - core->peers];

	peer->held -= min_u64(at->match, segment->local);
	peer->held += min_u64(length, segment->local);
	at->match = length;
}

static bool is_same(const struct source_segment *a, const struct source_segment *b)
{
	return a->node == b->node && a->created_ns == b->created_ns;
}

static void mark_removed(struct core *core, struct segment *segment)
{
	if (segment->local > 0 && core->writable) {
		core->point_due = true;
		segment->removed = core_point(core) + 1;
		core_unrecord_segment(core, segment);
	}
	core_set_local(core, segment, 0);
	segment->wanted = 0;
}

/* Nothing that PEER was sent of segment NUMBER counts for the next generation. */
static void forget_generation(struct core *core, struct peer *peer, uint32_t number)
{
	struct segment_progress *at = &core->segments[number].at[peer - core->peers];

	if (at->sent < at->pinned)
		core_restart_replication(core, peer->node);
	at->obsolete |= at->sent > 0;
	at->sent = at->pinned = 0;
	core_set_match(core, peer, &core->segments[number], 0);
	for (size_t i = 0; i < peer->inflight_count; i++) {
		struct inflight *inflight =
			&peer->inflights[(peer->inflight_first + i) % CORE_INFLIGHTS_MAX];
		if (inflight->segment == number)
			inflight->end = 0;
	}
}

int core_add_segment(struct core *core, const struct source_segment *info, bool ours,
		     struct segment **ret)
{
	struct segment *segment = core_segment(core, &info->uuid);

	*ret = segment;
	if (segment && is_same(&segment->info, info))
		return 0;
	if (segment && !ours) {
		*ret = nullptr;
		return 0;
	}
	if (segment) {
		/* No peer has the new segment. Its first bytes make a peer drop the old one. */
		mark_removed(core, segment);
		segment->info = *info;
		segment->durable = segment->committed = 0;
		segment->born = core_point(core) + core->point_due;
		segment->removed = 0;
		for (unsigned i = 0; i < MEMBERS_MAX; i++)
			forget_generation(core, &core->peers[i],
					  (uint32_t)(segment - core->segments));
		return 0;
	}
	if (core->segment_count == core->segment_capacity) {
		int r = grow(core);
		if (r < 0)
			return r;
	}
	*ret = &core->segments[core->segment_count];
	**ret = (struct segment){.info = *info, .born = core_point(core) + core->point_due};
	link_segment(core, core->segment_count++);
	return 0;
}

void core_forget_segments(struct core *core)
{
	for (struct peer *peer = core->peers; peer < core->peers + MEMBERS_MAX; peer++) {
		peer->held = 0;
		/* Its reports of free space cover an unknown part of the next table. */
		peer->reported = peer->stored = (struct room_mark){};
	}
	core->room_due_ms = core->now_ms + core->election_ms;
	core->local_bytes = 0;
	core->segment_count = core->scanned_count = core->removed_count = 0;
	core->cursor = 0;
	hash_table_done(&core->by_uuid);
}

/* ---- Work ------------------------------------------------------------------------------------ */

void core_probe_again(struct core *core, struct peer *peer)
{
	core_reset_peer(core, peer);
	peer->phase = PEER_NEW;
}

void core_queue(struct core *core, struct peer *peer, enum work_kind kind, uint32_t segment,
		uint64_t root)
{
	const struct work work = {.kind = kind, .segment = segment, .root = root};

	if (peer->phase == PEER_REPLICATING && core_push(&peer->work, &work) < 0)
		core_probe_again(core, peer);
}

void core_queue_bytes(struct core *core, struct peer *peer, uint32_t number)
{
	struct segment *segment = &core->segments[number];
	struct segment_progress *at = &segment->at[peer - core->peers];

	if (peer->phase != PEER_REPLICATING || at->queued || at->sent >= segment->local)
		return;
	at->queued = true;
	core_queue(core, peer, WORK_BYTES, number, 0);
}

static void push_roots(struct core *core, struct peer *peer)
{
	if (peer->phase != PEER_REPLICATING || peer->roots_queued || peer->roots_unknown ||
	    peer->root_sent >= core->root.seq)
		return;
	peer->roots_queued = true;
	core_queue(core, peer, WORK_ROOTS, SEGMENT_NONE, core->root.seq);
}

/* ---- Reconciling root logs ------------------------------------------------------------------- */

/* Whether the peer's root OTHER matches the local one, or was pruned locally. */
static bool may_stay(struct core *core, const struct message_root_digest *other)
{
	struct source_root root;
	struct message_root_digest digest;

	if (core->source->ops->root_at(core->source, other->seq, &root, nullptr) < 0)
		return other->seq < core->root.seq;
	return message_root_digest(&root, &digest) == 0 &&
	       hash_equal(&digest.digest, &other->digest);
}

/* The newest root in the inventory of PEER that may stay, or 0. */
static uint64_t common_root(struct core *core, const struct peer *peer)
{
	for (unsigned i = 0; i < peer->root_count; i++)
		if (may_stay(core, &peer->roots[i]))
			return peer->roots[i].seq;
	return 0;
}

/*
 * Rule 6. Truncates PEER's root log after the newest COMMON root. If a full inventory shows none,
 * PEER drops all roots that it listed, and is probed again.
 */
static void reconcile_roots(struct core *core, struct peer *peer, uint64_t common)
{
	const uint64_t newest = peer->root_count > 0 ? peer->roots[0].seq : 0;

	if (common == 0 && peer->root_count == MESSAGE_ROOT_DIGESTS_MAX) {
		common = peer->roots[peer->root_count - 1].seq - 1;
		peer->roots_unknown = common > 0;
	}
	if (common < newest)
		core_queue(core, peer, WORK_TRUNCATE, SEGMENT_NONE, common);
	peer->root_sent = peer->root_acked = common;
}

/* ---- Scanning the store ---------------------------------------------------------------------- */

static void start_replication(struct core *core, struct peer *peer)
{
	const uint64_t common = common_root(core, peer);

	if (core_has_diverged(core, peer, common)) {
		core_reset_peer(core, peer);
		peer->phase = PEER_DIVERGED;
		peer->sent_ms = 0; /* it is told at once */
		return;
	}
	if (core_has_gone_back(core, peer))
		core->gone_back = peer->node;
	peer->phase = PEER_REPLICATING;
	peer->round_due = true;
	core_free_space(core, peer);
	reconcile_roots(core, peer, common);
	for (uint32_t i = 0; i < core->segment_count; i++)
		core_queue_bytes(core, peer, i);
	if (peer->roots_unknown)
		return; /* core_next_replication() probes again after the truncation */
	if (core_compare_point(core, peer) == 0)
		core_set_in_sync(core, peer);
}

/* Enters a local segment into the table, and queues its new bytes. */
static int scan_segment(struct core *core, const struct source_segment *info)
{
	struct segment *segment;

	/* A client of this follower only created the name; the peers' data takes precedence. */
	if (info->length == 0 && !core->writable)
		return 0;
	int r = core_add_segment(core, info, true, &segment);
	if (r < 0)
		return r;
	uint32_t number = (uint32_t)(segment - core->segments);
	segment->scan = core->scan;
	if (info->length > segment->local)
		core_set_local(core, segment, info->length);
	if (info->durable > segment->durable)
		segment->durable = info->durable;
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		core_queue_bytes(core, &core->peers[i], number);
	return 0;
}

static void scan_absent(struct core *core, struct segment *segment)
{
	core->removed_count += segment->local > 0 || segment->scan != 0;
	segment->scan = 0;
	mark_removed(core, segment);
}

static int scan_all(struct core *core)
{
	struct source_segment info = {};
	int r = 0;

	core->scan++;
	while (r == 0 && core->source->ops->next(core->source, info.number, &info))
		r = scan_segment(core, &info);
	for (uint32_t i = 0; r == 0 && i < core->segment_count; i++)
		if (core->segments[i].scan != core->scan)
			scan_absent(core, &core->segments[i]);
	return r;
}

static int scan_changed(void *arg, uint32_t, const struct uuid *uuid)
{
	struct core *core = arg;
	struct source_segment info;

	if (core->source->ops->find(core->source, uuid, &info))
		return scan_segment(core, &info);
	struct segment *segment = core_segment(core, uuid);
	if (segment)
		scan_absent(core, segment);
	return 0;
}

int core_load_segments(struct core *core)
{
	const uint64_t removals = core->source->ops->removals(core->source);

	core->source->ops->root(core->source, &core->root);
	core->root_first = core->source->ops->root_first(core->source);
	core->root_oldest = core->source->ops->root_oldest
				    ? core->source->ops->root_oldest(core->source)
				    : core->root_first;
	int r = core->writable
			? segment_source_changes(core->source, &core->cursor, scan_changed, core)
			: -ESTALE;
	if (r == -ESTALE)
		r = scan_all(core);
	if (r < 0) {
		core->cursor = 0;
		return r;
	}
	core->removals = removals;
	core->scanned_count = core->segment_count;
	return 0;
}

/* Whether the table consists mostly of removed segments, and a new one would abort no round. */
static bool should_rebuild(const struct core *core)
{
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		if (core->peers[i].pinned.pin)
			return false;
	return core->removed_count > CORE_REMOVED_MAX &&
	       core->removed_count > core->segment_count / 2;
}

void core_scan(struct core *core)
{
	core->changed = false;
	core->scanned_ms = core->now_ms;
	int r = core_load_segments(core);
	if (r == 0 && should_rebuild(core)) {
		core_attach(core, core->source, core->writable); /* begins a new table */
		r = core_load_segments(core);
	}
	for (unsigned i = 0; r == 0 && i < MEMBERS_MAX; i++) {
		struct peer *peer = &core->peers[i];
		if (peer->phase == PEER_PROBED && core->phase == CORE_LEADER)
			start_replication(core, peer);
		push_roots(core, peer);
	}
	core->changed |= r < 0; /* out of memory: retry later */
	core_advance_point(core);
}

void core_bound_table(struct core *core)
{
	if (core->source && core->writable &&
	    core->segment_count > core->scanned_count + CORE_REMOVED_MAX)
		core_scan(core);
}

void core_attach(struct core *core, struct segment_source *source, bool writable)
{
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		core_unpin(core, &core->peers[i]);
	/* Without the old table, a removal could go unnoticed. */
	core->point_due |= core->phase == CORE_LEADER && core->writable;
	core->root_committed = 0;
	core->reads.until_ms = 0;
	core->source = source;
	core->writable = writable;
	core->changed = true;
	core->scanned_ms = 0;
	core->root = (struct source_root){};
	core->planned = false;
	if (source)
		core_note_progress(core);
	core_forget_segments(core);
	for (unsigned i = 0; i < MEMBERS_MAX; i++) {
		if (core->peers[i].phase == PEER_PROBING)
			core->peers[i].probe_again = true;
		if (core->peers[i].phase > PEER_PROBING)
			core_probe_again(core, &core->peers[i]);
	}
}
