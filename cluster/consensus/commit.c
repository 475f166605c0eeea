/*
 * The commit record: rules 17 to 19 of docs/internals/replication.md. It tells readers which roots
 * are committed, and exposes a leader whose history lacks committed data. That happens only if a
 * disk has gone back to an earlier state, which no quorum can mask.
 */
#include <string.h>

#include "cluster/consensus/core.h"

static bool is_before(uint64_t term, uint64_t number, uint64_t other_term, uint64_t other_number)
{
	return term < other_term || (term == other_term && number < other_number);
}

/* The highest serial of TERM that RECORD knows of. */
static uint64_t serial_of(const struct commit_record *record, uint64_t term)
{
	uint64_t serial = 0;

	for (unsigned i = 0; i < record->election_count; i++) {
		const struct commit_election *election = &record->elections[i];
		if (i == 0 && election->term == term)
			serial = record->serial;
		if (election->config_term == term && election->serial > serial)
			serial = election->serial;
	}
	return serial;
}

bool core_members_committed(const struct core *core)
{
	const struct cluster_config *config = &core->state.config;

	return config->term != 0 && core->commit.config_term == config->term &&
	       config_number_membership(core->commit.config_number) >=
		       config_number_membership(config->number);
}

/* Ids are never reused. A higher one belongs to a member that has joined meanwhile. */
bool core_is_removed(const struct core *core, uint32_t node)
{
	return node <= core->state.config.node_last &&
	       !cluster_config_find(&core->state.config, node) && core_members_committed(core);
}

uint64_t core_visible_root(struct core *core)
{
	core_update_commit(core);
	if (core->phase == CORE_LEADER && cluster_config_majority(&core->state.config) == 1)
		return UINT64_MAX;
	return core->commit.tracked ? core->commit.root : UINT64_MAX;
}

/* ---- The leader ------------------------------------------------------------------------------ */

void core_update_commit(struct core *core)
{
	struct commit_record *record = &core->commit;

	if (core->phase != CORE_LEADER || !core->source || !core->writable)
		return;
	const uint64_t root = core_committed_root(core);
	if (root > record->root)
		record->root = root;
	if (!core_config_committed(core))
		return;
	record->tracked = true;
	record->config_term = core->state.config.term;
	record->config_number = core->state.config.number;
}

void core_commit_flushed(struct core *core, const struct commit_record *record)
{
	core->serial_flushed = serial_of(record, core->state.term);
}

void core_gather_serial(struct core *core, const struct commit_record *record)
{
	const uint64_t serial = serial_of(record, core->state.config.term);

	if (serial > core->serial_gathered)
		core->serial_gathered = serial;
}

void core_record_election(struct core *core, const struct cluster_config *base)
{
	struct commit_record *record = &core->commit;
	const uint64_t own = serial_of(record, base->term);

	record->serial = core->serial_flushed = record->segment_count = 0;
	record->election_count += record->election_count < COMMIT_ELECTIONS_MAX;
	memmove(record->elections + 1, record->elections,
		(record->election_count - 1) * sizeof(*record->elections));
	record->elections[0] = (struct commit_election){
		.term = core->state.term,
		.config_term = base->term,
		.config_number = base->number,
		.serial = own > core->serial_gathered ? own : core->serial_gathered};
}

void core_unrecord_segment(struct core *core, const struct segment *segment)
{
	struct commit_record *record = &core->commit;
	unsigned kept = 0;

	for (unsigned i = 0; i < record->segment_count; i++)
		if (!uuid_equal(&record->segments[i].uuid, &segment->info.uuid))
			record->segments[kept++] = record->segments[i];
	record->segment_count = kept;
}

void core_record_segment(struct core *core, const struct segment *segment)
{
	struct commit_record *record = &core->commit;

	if (segment->local == 0)
		return;
	core_unrecord_segment(core, segment);
	record->segment_count += record->segment_count < COMMIT_SEGMENTS_MAX;
	memmove(record->segments + 1, record->segments,
		(record->segment_count - 1) * sizeof(*record->segments));
	record->segments[0] = segment->info;
	record->segments[0].length = segment->committed;
	record->serial++;
}

/* Later roots of PEER may still await their truncation. */
static uint64_t root_for(const struct core *core, const struct peer *peer)
{
	return core->commit.root < peer->root_sent ? core->commit.root : peer->root_sent;
}

static bool takes_commit(const struct core *core, const struct peer *peer)
{
	return core->phase == CORE_LEADER && core->commit.tracked &&
	       peer->phase == PEER_REPLICATING && !peer->roots_unknown;
}

bool core_commit_is_due(const struct core *core, const struct peer *peer)
{
	return takes_commit(core, peer) && root_for(core, peer) > peer->commit_root;
}

bool core_next_commit(struct core *core, struct peer *peer, struct core_step *ret)
{
	const bool heartbeat = core->now_ms >= peer->commit_ms + CORE_PING_MS;

	if (!core_commit_is_due(core, peer) && !(heartbeat && takes_commit(core, peer)))
		return false;
	if (heartbeat)
		peer->commit_ms = core->now_ms;
	peer->commit_root = root_for(core, peer);
	ret->action = CORE_SEND;
	ret->message = (struct message){.type = MESSAGE_COMMIT,
					.flags = heartbeat ? MESSAGE_HEARTBEAT : 0,
					.number = peer->commit_root};
	return true;
}

/* ---- The follower ---------------------------------------------------------------------------- */

void core_accept_commit(struct core *core, const struct commit_record *record)
{
	const struct commit_record old = core->commit;

	if (old.diverged)
		return;
	core->commit = *record;
	core->commit.diverged = false;
	for (unsigned i = 0; i < record->election_count; i++) {
		struct commit_election *election = &core->commit.elections[i];
		const uint64_t serial = serial_of(&old, election->config_term);
		if (serial > election->serial)
			election->serial = serial;
	}
	if (old.root > record->root)
		core->commit.root = old.root;
	if (is_before(record->config_term, record->config_number, old.config_term,
		      old.config_number)) {
		core->commit.config_term = old.config_term;
		core->commit.config_number = old.config_number;
	}
}

/* ---- Disks that have gone back --------------------------------------------------------------- */

/* Whether some leader was elected with an older configuration than one committed before it. */
static bool skips_config(const struct core *core, const struct commit_record *theirs)
{
	for (unsigned i = 0; i < core->commit.election_count; i++) {
		const struct commit_election *election = &core->commit.elections[i];
		if (theirs->config_term < election->term &&
		    is_before(election->config_term, election->config_number, theirs->config_term,
			      theirs->config_number))
			return true;
	}
	return false;
}

/* The entry of the segment INFO, if the leader has that generation. */
static const struct segment *find_local(struct core *core, const struct source_segment *info)
{
	const struct segment *segment = core_segment(core, &info->uuid);

	return segment && segment->local > 0 && segment->info.node == info->node &&
			       segment->info.created_ns == info->created_ns
		       ? segment
		       : nullptr;
}

/*
 * Whether the next leader was elected by members that knew of fewer commits than THEIRS. That alone
 * is normal. But if they knew of all, a short segment stems from a removal that the failover undid.
 */
static bool knows_more(const struct core *core, const struct commit_record *theirs)
{
	for (unsigned i = 0; theirs->election_count > 0 && i < core->commit.election_count; i++)
		if (core->commit.elections[i].config_term == theirs->elections[0].term)
			return theirs->serial > serial_of(&core->commit, theirs->elections[0].term);
	return false;
}

/* A segment that is missing altogether proves nothing, since it may have been collected. */
static bool lacks_bytes(struct core *core, const struct peer *peer)
{
	for (unsigned i = 0; i < peer->commit.segment_count; i++) {
		const struct source_segment *committed = &peer->commit.segments[i];
		const struct segment *segment = find_local(core, committed);
		if (segment && segment->local < committed->length &&
		    segment->local < segment->at[peer - core->peers].match)
			return true;
	}
	return false;
}

static bool lacks_root(const struct peer *peer, uint64_t common)
{
	for (unsigned i = 0; i < peer->root_count; i++)
		if (peer->roots[i].seq > common && peer->roots[i].seq <= peer->commit.root)
			return true;
	return false;
}

bool core_has_diverged(struct core *core, const struct peer *peer, uint64_t common_root)
{
	return peer->commit.diverged || skips_config(core, &peer->commit) ||
	       (knows_more(core, &peer->commit) && lacks_bytes(core, peer)) ||
	       lacks_root(peer, common_root);
}

bool core_has_gone_back(struct core *core, const struct peer *peer)
{
	const struct segment *segment = find_local(core, &peer->last_acked);

	return is_before(peer->config_term, peer->config_number, peer->last_config_term,
			 peer->last_config_number) ||
	       (segment && segment->at[peer - core->peers].match < peer->last_acked.length);
}
