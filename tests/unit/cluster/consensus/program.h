/* The clients and the operator of a simulated cluster (sim.h), and the checks of what they were promised. */
#ifndef PROTOFS_TESTS_UNIT_CLUSTER_CONSENSUS_PROGRAM_H
#define PROTOFS_TESTS_UNIT_CLUSTER_CONSENSUS_PROGRAM_H

#include <check.h>

#include "cluster/consensus/read_lease.h"
#include "tests/unit/cluster/consensus/sim.h"

constexpr int ROUNDS_TO_SETTLE = 6000;
constexpr int PROMISES_MAX = 256;
constexpr int WRITE_MAX = 40;
constexpr int LARGE_MAX = 12 << 20;

/* A write that is pending or acknowledged. */
struct promise {
	struct uuid segment;
	uint64_t generation; /* the segment's creation time, which is unique */
	uint64_t length;
	uint32_t removal;        /* the point that commits its removal; 0: it is a write */
	uint32_t point;          /* at which it was acknowledged */
	struct source_root root; /* seq 0: it is about bytes */
	bool kept;
	unsigned member; /* where it waits, and in which term */
	uint64_t term;
	/* With read leases. */
	unsigned replacements; /* that were made before it */
	struct remote_length awaited;
	struct read_lease_wait wait;
	enum { READERS_AWAITED, READERS_HAVE_IT, READERS_GIVEN_UP } readers;
};

/* The data that replaces a deleted segment. */
struct replacement {
	uint64_t old;              /* a generation */
	struct source_segment new; /* empty if the client has discarded the data */
	uint64_t term;
};

/* A membership change that an operator waits for. */
struct change {
	struct sim_member *leader; /* nullptr: there is none */
	struct sim_member *member; /* that joins if it is OUT, and else leaves */
	uint64_t term, number;
	uint64_t proposal; /* that etcd has yet to approve, or 0 */
	uint32_t node;
};

struct program {
	struct sim sim;
	struct promise promises[PROMISES_MAX];
	struct replacement replacements[PROMISES_MAX];
	unsigned promise_count, replacement_count;
	uint64_t terms[SIM_MEMBERS_MAX]; /* in which each member was last seen to write */
	struct uuid segments[SIM_MEMBERS_MAX];
	struct remote_length lengths[SIM_MEMBERS_MAX]; /* that were written and not flushed */
	struct change change;
	bool keeps_members;
	bool rolled_back;         /* a disk has gone back, so acknowledged data may be lost */
	struct source_root shown; /* the newest root that any reader has seen */
	uint64_t shown_term;      /* the highest term at that time */
	uint64_t segments_made, kept, writers, changes;
	uint64_t answered, reads; /* changes that readers have; reads on followers */
};

/* ---- What must be there ---------------------------------------------------------------------- */

static uint64_t durable_length(struct sim_member *m, const struct uuid *uuid, uint64_t generation)
{
	struct source_segment info;

	return m->store.source.ops->find(&m->store.source, uuid, &info) &&
			       info.created_ns == generation
		       ? info.durable
		       : 0;
}

static bool is_there(struct program *p, struct sim_member *m, const struct uuid *uuid,
		     uint64_t generation, uint64_t length)
{
	if (durable_length(m, uuid, generation) >= length)
		return true;
	for (unsigned i = 0; i < p->replacement_count; i++) {
		const struct source_segment *new = &p->replacements[i].new;
		if (p->replacements[i].old == generation &&
		    is_there(p, m, &new->uuid, new->created_ns, new->length))
			return true;
	}
	return false;
}

static bool has_root(struct sim_member *m, const struct source_root *root)
{
	struct source_root local;

	return m->store.source.ops->root_at(&m->store.source, root->seq, &local, nullptr) == 0 &&
	       uuid_equal(&local.segment, &root->segment) && local.offset == root->offset;
}

/* A root that a reader has seen is never taken back. */
static void check_shown(struct program *p, struct sim_member *m)
{
	struct source_root root;

	if (!sim_runs(m) || m->open == SIM_CLOSED || !m->core.commit.tracked)
		return;
	const uint64_t visible = core_visible_root(&m->core);
	m->store.source.ops->root(&m->store.source, &root);
	if (visible < root.seq &&
	    m->store.source.ops->root_at(&m->store.source, visible, &root, nullptr) < 0)
		return;
	if (p->shown.seq != 0 && root.seq >= p->shown.seq && !has_root(m, &p->shown))
		sim_fail(&p->sim, "readers have seen two roots of one number");
	if (root.seq <= p->shown.seq)
		return;
	p->shown = root;
	for (unsigned i = 0; i < p->sim.count; i++)
		if (p->sim.members[i].disk.term > p->shown_term)
			p->shown_term = p->sim.members[i].disk.term;
}

static void check_promises(struct program *p, struct sim_member *m)
{
	if (p->shown.seq != 0 && m->core.state.term >= p->shown_term && !has_root(m, &p->shown))
		sim_fail(&p->sim, "a leader lacks a root that a reader has seen");
	for (unsigned i = 0; i < p->promise_count; i++) {
		const struct promise *promise = &p->promises[i];
		if (!promise->kept || promise->term > m->core.state.term)
			continue; /* a stale leader is harmless */
		if (promise->root.seq != 0 && !has_root(m, &promise->root))
			sim_fail(&p->sim, "a leader lacks a root that was acknowledged");
		if (promise->removal &&
		    durable_length(m, &promise->segment, promise->generation) > 0)
			sim_fail(&p->sim, "a removed segment has returned");
		if (promise->root.seq == 0 &&
		    !is_there(p, m, &promise->segment, promise->generation, promise->length))
			sim_trace(&p->sim, "segment %u to %llu", sim_name(&promise->segment),
				  (unsigned long long)promise->length),
				sim_fail(&p->sim, "a leader lacks bytes that were acknowledged");
	}
}

/* At all times, a member has the data that was acknowledged before its point, or a replacement. */
static void check_whole(struct program *p, struct sim_member *m)
{
	const struct cluster_config *config = &m->disk.config;

	for (unsigned i = 0; !m->out && !m->was_full && i < p->promise_count; i++) {
		const struct promise *promise = &p->promises[i];
		const bool before = promise->term < config->term ||
				    (promise->term == config->term &&
				     promise->point < config_number_point(config->number));
		if (promise->kept && before &&
		    !is_there(p, m, &promise->segment, promise->generation, promise->length)) {
			sim_trace(&p->sim, "%u: lacks segment %u", m->node,
				  sim_name(&promise->segment));
			sim_fail(&p->sim, "a member has no whole state");
		}
	}
}

/* ---- The program ----------------------------------------------------------------------------- */

static void put(struct program *p, struct sim_member *m, struct source_segment *segment,
		size_t size)
{
	static uint8_t bytes[LARGE_MAX];
	struct segment_sink *sink = &m->store.sink;

	for (size_t i = 0; i < size; i += i < WRITE_MAX ? 1 : 4096)
		bytes[i] = (uint8_t)sim_random(&p->sim, 256);
	m->store.space = 0;
	invariant(sink->ops->append(sink, segment, bytes, size, segment->length, nullptr) == 0);
	segment->length += size;
}

static struct source_segment begin_segment(struct program *p, const struct sim_member *m)
{
	struct source_segment segment = {.node = m->node, .created_ns = ++p->segments_made};

	store_le64(segment.uuid.bytes, p->segments_made);
	return segment;
}

static void promise(struct program *p, const struct sim_member *m, const struct promise *promise)
{
	if (p->promise_count == PROMISES_MAX)
		return;
	p->promises[p->promise_count] = *promise;
	p->promises[p->promise_count].replacements = p->replacement_count;
	p->promises[p->promise_count].member = (unsigned)(m - p->sim.members);
	p->promises[p->promise_count++].term = m->core.state.term;
}

static void write_more(struct program *p, struct sim_member *m)
{
	struct uuid *current = &p->segments[m - p->sim.members];
	struct source_segment segment;

	if (uuid_is_zero(current) || sim_random(&p->sim, 5) == 0 ||
	    !m->store.source.ops->find(&m->store.source, current, &segment))
		segment = begin_segment(p, m);
	*current = segment.uuid;
	put(p, m, &segment, 1 + sim_random(&p->sim, WRITE_MAX));
	p->lengths[m - p->sim.members] =
		(struct remote_length){.segment = segment.uuid, .length = segment.length};
	invariant(core_want(&m->core, &p->lengths[m - p->sim.members], 1, false) == 0);
}

/* Flushes what was written, and begins to wait for it. */
static void sync_all(struct program *p, struct sim_member *m)
{
	struct remote_length *length = &p->lengths[m - p->sim.members];
	struct source_segment info;

	if (length->length == 0 ||
	    !m->store.source.ops->find(&m->store.source, &length->segment, &info))
		return;
	invariant(m->store.sink.ops->commit(&m->store.sink, nullptr) == 0);
	invariant(core_want(&m->core, length, 1, true) == 0);
	promise(p, m,
		&(struct promise){.segment = length->segment,
				  .generation = info.created_ns,
				  .length = length->length});
	length->length = 0;
}

/* Like the engine, publishes a root only after its data is committed. */
static void publish(struct program *p, struct sim_member *m)
{
	const struct uuid *current = &p->segments[m - p->sim.members];
	uint64_t safe = core_committed_length(&m->core, current);
	struct source_root newest;

	if (safe == 0)
		return;
	m->store.source.ops->root(&m->store.source, &newest);
	struct source_root root = {.seq = newest.seq + 1,
				   .segment = *current,
				   .offset = safe - 1,
				   .time_ns = p->sim.now_ms,
				   .node = m->node};
	invariant(m->store.sink.ops->root_put(&m->store.sink, &root, nullptr) == 0);
	core_want_root(&m->core);
	promise(p, m, &(struct promise){.root = root});
}

/* Replaces a segment, as garbage collection does. */
static void replace(struct program *p, struct sim_member *m)
{
	struct source_segment old = {}, new;
	uint32_t skip = (uint32_t)sim_random(&p->sim, m->store.count + 1);

	if (p->replacement_count == PROMISES_MAX)
		return;
	if (!m->store.source.ops->next(&m->store.source, skip, &old) ||
	    uuid_equal(&old.uuid, &p->segments[m - p->sim.members]))
		return;
	new = begin_segment(p, m);
	put(p, m, &new, 1 + sim_random(&p->sim, WRITE_MAX));
	invariant(m->store.sink.ops->commit(&m->store.sink, nullptr) == 0);
	p->replacements[p->replacement_count++] =
		(struct replacement){.old = old.created_ns, .new = new, .term = m->core.state.term};
	sim_trace(&p->sim, "%u: segment %u replaces %u", m->node, sim_name(&new.uuid),
		  sim_name(&old.uuid));
	invariant(m->store.sink.ops->remove(&m->store.sink, &old.uuid, nullptr) == 0);
	if (sim_random(&p->sim, 4) == 0)
		promise(p, m,
			&(struct promise){.segment = old.uuid,
					  .generation = old.created_ns,
					  .removal = core_want_point(&m->core)});
}

/* Removes the current segment and reuses its UUID. The clock may have gone back meanwhile. */
static void recopy(struct program *p, struct sim_member *m)
{
	struct source_segment old, new = begin_segment(p, m);

	new.uuid = p->segments[m - p->sim.members];
	if (p->replacement_count == PROMISES_MAX ||
	    !m->store.source.ops->find(&m->store.source, &new.uuid, &old))
		return;
	new.created_ns += sim_random(&p->sim, 4) << 32;
	p->replacements[p->replacement_count++] = (struct replacement){.old = old.created_ns};
	sim_trace(&p->sim, "%u: segment %u is copied in again", m->node, sim_name(&old.uuid));
	invariant(m->store.sink.ops->remove(&m->store.sink, &old.uuid, nullptr) == 0);
	put(p, m, &new, 1 + sim_random(&p->sim, WRITE_MAX));
	p->lengths[m - p->sim.members] =
		(struct remote_length){.segment = new.uuid, .length = new.length};
	sync_all(p, m);
}

/* ---- Members come and go --------------------------------------------------------------------- */

/* The operator may have abandoned the previous change. */
static void change_list(struct program *p, struct sim_member *m)
{
	struct sim_member *other = &p->sim.members[sim_random(&p->sim, p->sim.count)];
	struct cluster_config config = m->core.state.config;
	unsigned at = 0;

	while (at < config.count && config.members[at].node != other->node)
		at++;
	if (p->keeps_members || other == m || (!other->out && at == config.count))
		return;
	uint32_t node = other->node;
	if (other->out) {
		node = ++config.node_last;
		if (config.count == MEMBERS_MAX)
			return;
		struct member *added = &config.members[config.count++];
		*added = (struct member){.node = node, .address = "x"};
		store_le32(added->store.bytes, node);
	} else {
		for (config.count--; at < config.count; at++)
			config.members[at] = config.members[at + 1];
	}
	int r = core_set_config(&m->core, &config);
	if (r < 0 && r != -EINPROGRESS)
		return;
	sim_trace(&p->sim, "%u: %s %u", m->node, other->out ? "adds" : "removes", node);
	p->change = (struct change){.leader = m,
				    .member = other,
				    .term = m->core.state.term,
				    .number = m->core.state.config.number,
				    .proposal = r < 0 ? m->core.proposal.number : 0,
				    .node = node};
}

/* As cluster_add() and cluster_remove(): only after their success, the member is started, or its store is wiped. */
static void see_change(struct program *p)
{
	struct change *c = &p->change;

	if (!c->leader || !sim_runs(c->leader))
		return;
	const struct core *core = &c->leader->core;
	if (c->proposal != 0 && c->proposal == core->proposal.number) {
		if (core->proposal.state == PROPOSAL_PENDING)
			return;
		c->number = core->proposal.withdrawn < c->proposal ? core->state.config.number : 0;
		c->proposal = 0;
	}
	bool same = core->phase == CORE_LEADER && core->state.term == c->term && c->proposal == 0 &&
		    core->state.config.number == c->number;
	if (same && !core_config_committed(core))
		return;
	if (same) {
		p->changes++;
		if (c->member->out)
			sim_join(c->member, c->node, &core->state.config);
		else
			sim_leave(c->member);
	}
	c->leader = nullptr;
}

static void run_program(struct program *p, struct sim_member *m)
{
	uint64_t *term = &p->terms[m - p->sim.members];

	if (!sim_runs(m) || m->open != SIM_WRITES || m->core.phase != CORE_LEADER)
		return;
	if (*term != m->core.state.term) {
		*term = m->core.state.term;
		p->segments[m - p->sim.members] = (struct uuid){{}};
		p->lengths[m - p->sim.members].length = 0;
		p->writers++;
		check_promises(p, m);
	}
	switch (sim_random(&p->sim, 16)) {
	case 0:
		publish(p, m);
		break;
	case 1:
	case 11:
	case 12:
		if (sim_random(&p->sim, 1 + p->sim.seed % 4 * 3) ==
		    0) /* vary the length of points */
			replace(p, m);
		break;
	case 13:
		recopy(p, m);
		break;
	case 6:
	case 10:
		change_list(p, m);
		break;
	case 2:
	case 3:
	case 4:
		write_more(p, m);
		break;
	case 5:
	case 7:
	case 8:
	case 9:
		sync_all(p, m);
		break;
	default:
		break;
	}
}

/* The waits of the durability barrier. */
static void see_promises(struct program *p)
{
	for (unsigned i = 0; i < p->promise_count; i++) {
		struct promise *promise = &p->promises[i];
		struct sim_member *m = &p->sim.members[promise->member];
		if (promise->kept || !sim_runs(m))
			continue;
		bool ended = m->core.phase != CORE_LEADER || m->core.state.term != promise->term ||
			     m->open != SIM_WRITES;
		if (!ended && promise->root.seq != 0)
			promise->kept = core_committed_root(&m->core) >= promise->root.seq;
		else if (!ended && promise->removal)
			promise->kept = m->core.point_committed >= promise->removal;
		else if (!ended)
			promise->kept = core_committed_length(&m->core, &promise->segment) >=
					promise->length;
		promise->point = core_point(&m->core);
		p->kept += promise->kept;
		if (promise->kept)
			sim_trace(&p->sim, "%u: segment %u to %llu, root %llu is safe", m->node,
				  sim_name(&promise->segment), (unsigned long long)promise->length,
				  (unsigned long long)promise->root.seq);
		if (ended) {
			*promise = p->promises[--p->promise_count];
			i--;
		}
	}
}

/* ---- Read leases ----------------------------------------------------------------------------- */

/* The second wait of the durability barrier. */
static void await_readers(struct program *p, struct promise *promise)
{
	struct sim_member *m = &p->sim.members[promise->member];

	if (!promise->kept || promise->root.seq != 0 || promise->readers != READERS_AWAITED ||
	    !sim_runs(m))
		return;
	if (m->core.phase != CORE_LEADER || m->core.state.term != promise->term ||
	    m->open != SIM_WRITES) {
		promise->readers = READERS_GIVEN_UP;
		return;
	}
	if (promise->awaited.length == 0 && !promise->removal) {
		promise->awaited = (struct remote_length){promise->segment, promise->length};
		promise->wait.count = 1;
	}
	if (promise->wait.point < promise->removal)
		promise->wait.point = promise->removal;
	promise->wait.lengths = &promise->awaited; /* promises move */
	if (read_lease_await(&m->core, &promise->wait) == 0) {
		promise->readers = READERS_HAVE_IT;
		p->answered++;
	}
}

/* A change may refer to what has replaced a segment, unless a failover has undone that. */
static bool can_replay(struct program *p, struct sim_member *m, const struct promise *promise)
{
	if (promise->replacements > 0 && m->core.state.term == promise->term) {
		const struct replacement *last = &p->replacements[promise->replacements - 1];
		if (last->term == promise->term &&
		    !is_there(p, m, &last->new.uuid, last->new.created_ns, last->new.length))
			return false;
	}
	return is_there(p, m, &promise->segment, promise->generation, promise->length);
}

/* A paused member is checked too, since it may resume at any time. */
static void check_fresh(struct program *p, struct sim_member *m)
{
	if (!m->up || m->open == SIM_CLOSED || read_lease_end(&m->core) <= p->sim.now_ms)
		return;
	p->reads += m->open == SIM_READS;
	for (unsigned i = 0; i < p->promise_count; i++)
		if (p->promises[i].readers == READERS_HAVE_IT && !can_replay(p, m, &p->promises[i]))
			sim_fail(&p->sim, "a read misses an acknowledged change");
}

static void see_readers(struct program *p)
{
	for (unsigned i = 0; i < p->promise_count; i++)
		await_readers(p, &p->promises[i]);
	for (unsigned i = 0; i < p->sim.count; i++)
		check_fresh(p, &p->sim.members[i]);
}

/* ---- A seed ---------------------------------------------------------------------------------- */

static void round_of(struct program *p)
{
	sim_round(&p->sim);
	see_promises(p);
	if (p->sim.shared)
		see_readers(p);
	see_change(p);
	if (sim_random(&p->sim, 4) == 0 && !p->rolled_back)
		check_whole(p, &p->sim.members[sim_random(&p->sim, p->sim.count)]);
	for (unsigned i = 0; i < p->sim.count && !p->rolled_back; i++) {
		struct sim_member *m = &p->sim.members[i];
		check_shown(p, m);
		if (m->up && (m->core.commit.diverged || m->core.gone_back != 0))
			sim_fail(&p->sim, "a sound disk is taken for one that has gone back");
	}
	for (unsigned i = 0; i < p->sim.count && !p->sim.calm; i++)
		run_program(p, &p->sim.members[i]);
}

/* A member that an earlier leader tried to add or remove may still be running. */
static bool is_member(const struct sim_member *m, const struct sim_member *leader)
{
	return !m->out && cluster_config_find(&leader->disk.config, m->node);
}

static bool has_obsolete(struct sim_member *m, struct sim_member *leader)
{
	struct source_segment info = {}, other;

	while (m->store.source.ops->next(&m->store.source, info.number, &info))
		if (!leader->store.source.ops->find(&leader->store.source, &info.uuid, &other))
			return true;
	return false;
}

static struct sim_member *settled(struct program *p)
{
	struct sim_member *leader = nullptr;

	for (unsigned i = 0; i < p->sim.count; i++)
		if (sim_runs(&p->sim.members[i]) && p->sim.members[i].open == SIM_WRITES)
			leader = &p->sim.members[i];
	for (unsigned i = 0; leader && i < p->sim.count; i++) {
		struct sim_member *m = &p->sim.members[i];
		if (!is_member(m, leader))
			continue;
		if (m != leader &&
		    (!sim_runs(m) || m->open != SIM_READS ||
		     !sink_model_has_all(&m->store, &leader->store, nullptr) ||
		     has_obsolete(m, leader) ||
		     cluster_config_compare(&m->disk.config, &leader->disk.config) != 0))
			return nullptr;
	}
	return leader;
}

static inline struct sim_member *run_until_settled(struct program *p)
{
	struct sim_member *leader = nullptr;

	for (unsigned i = 0; i < ROUNDS_TO_SETTLE && !leader; i++) {
		round_of(p);
		leader = settled(p);
	}
	ck_assert_ptr_nonnull(leader);
	return leader;
}

#endif
