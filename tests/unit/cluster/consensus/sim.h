/*
 * A deterministic cluster simulator: virtual time, in-memory stores, delayed and cut connections,
 * partitions, slow links, full disks, power cuts and pauses. It drives the production code of cluster/consensus/.
 */
#ifndef PROTOFS_TESTS_UNIT_CLUSTER_CONSENSUS_SIM_H
#define PROTOFS_TESTS_UNIT_CLUSTER_CONSENSUS_SIM_H

#include <errno.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/invariant.h"
#include "cluster/consensus/core.h"
#include "cluster/consensus/handlers.h"
#include "cluster/consensus/parts.h"
#include "cluster/consensus/promise.h"
#include "cluster/link.h"
#include "tests/lib/model/sink_model.h"

constexpr int SIM_MEMBERS_MAX = 5;
constexpr int SIM_CONNECTIONS_MAX = 64;
constexpr int SIM_TERMS_MAX = 1024;

struct sim_frame {
	uint8_t type;
	uint64_t begins_ms, arrives_ms; /* of its first byte, and of its last */
	struct buf payload;
};

/* One direction of a connection. */
struct sim_pipe {
	struct sim_frame *frames;
	size_t first, count, capacity;
};

struct sim_connection {
	uint64_t number; /* 0: free */
	unsigned from, to;
	bool cut; /* nothing new goes in; what is on the way still arrives */
	struct sim_pipe there, back;
	uint64_t barrier; /* still to be flushed and acknowledged */
	uint64_t replied_ms, kept_alive_ms;
};

enum sim_store { SIM_CLOSED, SIM_READS, SIM_WRITES };

struct sim;

struct sim_member {
	struct sim *sim;
	uint32_t node;
	bool up, out;       /* OUT: not a member */
	bool was_full;      /* since its last configuration, so it may have dropped its point */
	bool down;          /* it is not started again */
	bool filled;        /* its disk stays full */
	uint32_t successor; /* to which it transfers leadership, once that member has all data */
	uint64_t paused_until_ms, opens_ms;
	uint64_t apart_until_ms;                    /* its connections fail until then */
	uint64_t blocked_until_ms[SIM_MEMBERS_MAX]; /* nothing that it sends arrives there */
	uint64_t lease_ms, paired_ms; /* the result and the argument of promise_renew() */
	struct member_state disk;
	struct commit_record record; /* on its disk */
	struct sink_model store;
	struct core core;
	enum sim_store open;
	struct sim_connection *calls[SIM_MEMBERS_MAX];
};

struct sim {
	uint64_t seed, random, now_ms, connections_made;
	unsigned count;
	bool calm; /* nothing fails any more */
	bool traces;
	bool evicts;                    /* every member does */
	bool shared;                    /* every member uses read leases */
	const struct sim_member *stuck; /* its flushes as a follower do not return */
	uint64_t sent[MESSAGE_TYPES];
	uint64_t bytes_per_ms; /* of every link; 0: no limit */
	struct sim_member members[SIM_MEMBERS_MAX];
	struct sim_connection connections[SIM_CONNECTIONS_MAX];
	uint32_t writers[SIM_TERMS_MAX];
	struct mutex lock;
};

static void sim_fail(const struct sim *sim, const char *what)
{
	(void)fprintf(stderr, "seed %llu, at %llu ms: %s\n", (unsigned long long)sim->seed,
		      (unsigned long long)sim->now_ms, what);
	abort();
}

/* SIM_TRACE=1 shows what happens. */
[[gnu::format(printf, 2, 3)]] static void sim_trace(const struct sim *sim, const char *format, ...)
{
	va_list args;

	if (!sim->traces)
		return;
	(void)fprintf(stderr, "%llu ", (unsigned long long)sim->now_ms);
	va_start(args, format);
	(void)vfprintf(stderr, format, args);
	va_end(args);
	(void)fputc('\n', stderr);
}

static unsigned sim_name(const struct uuid *segment)
{
	return load_le16(segment->bytes);
}

static uint64_t sim_random(struct sim *sim, uint64_t limit)
{
	sim->random ^= sim->random >> 12;
	sim->random ^= sim->random << 25;
	sim->random ^= sim->random >> 27;
	return (sim->random * 0x2545f4914f6cdd1d >> 33) % limit;
}

/* Once in N. */
static bool sim_happens(struct sim *sim, uint64_t n)
{
	return !sim->calm && sim_random(sim, n) == 0;
}

/* ---- Connections ----------------------------------------------------------------------------- */

static void sim_put(struct sim *sim, struct sim_pipe *pipe, const struct message *message,
		    struct slice tail)
{
	uint8_t head[MESSAGE_HEAD_MAX];
	size_t size = message_write(message, head);

	if (pipe->count == pipe->capacity) {
		size_t capacity = pipe->capacity ? 2 * pipe->capacity : 16;
		struct sim_frame *frames = calloc(capacity, sizeof(*frames));
		invariant(frames);
		for (size_t i = 0; i < pipe->count; i++)
			frames[i] = pipe->frames[(pipe->first + i) % pipe->capacity];
		free(pipe->frames);
		*pipe = (struct sim_pipe){
			.frames = frames, .count = pipe->count, .capacity = capacity};
	}
	sim_trace(sim, "message %d, segment %u from %llu, size %zu, number %llu", message->type,
		  sim_name(&message->segment.uuid) + sim_name(&message->uuid),
		  (unsigned long long)message->segment.length, tail.size,
		  (unsigned long long)message->number);
	uint64_t delay = sim_happens(sim, 64) ? sim_random(sim, 4000) : sim_random(sim, 4);
	size_t last = (pipe->first + pipe->count - 1) % pipe->capacity;
	uint64_t arrives = sim->now_ms + delay;
	if (pipe->count > 0 && pipe->frames[last].arrives_ms > arrives)
		arrives = pipe->frames[last].arrives_ms;
	struct sim_frame *frame = &pipe->frames[(pipe->first + pipe->count++) % pipe->capacity];
	*frame = (struct sim_frame){
		.type = message->type,
		.begins_ms = arrives,
		.arrives_ms = arrives + (sim->bytes_per_ms ? tail.size / sim->bytes_per_ms : 0),
		.payload = {.max = 2 << 20}};
	invariant(buf_append(&frame->payload, head, size) == 0);
	invariant(buf_append(&frame->payload, tail.data, tail.size) == 0);
}

static bool sim_passes(const struct sim *sim, unsigned from, unsigned to)
{
	return sim->now_ms >= sim->members[from].blocked_until_ms[to];
}

/* How long ago the next frame of PIPE began to arrive; 0: none has. */
static uint64_t sim_arriving_ms(const struct sim *sim, const struct sim_pipe *pipe)
{
	return pipe->count > 0 && pipe->frames[pipe->first].begins_ms < sim->now_ms
		       ? sim->now_ms - pipe->frames[pipe->first].begins_ms
		       : 0;
}

static bool sim_take(struct sim *sim, struct sim_pipe *pipe, struct sim_frame *ret)
{
	if (pipe->count == 0 || pipe->frames[pipe->first].arrives_ms > sim->now_ms)
		return false;
	*ret = pipe->frames[pipe->first];
	pipe->first = (pipe->first + 1) % pipe->capacity;
	pipe->count--;
	return true;
}

static void sim_empty(struct sim_pipe *pipe)
{
	for (; pipe->count > 0; pipe->count--) {
		buf_done(&pipe->frames[pipe->first].payload);
		pipe->first = (pipe->first + 1) % pipe->capacity;
	}
	free(pipe->frames);
	*pipe = (struct sim_pipe){};
}

/* The client loses the connection. The server still receives what is in flight. */
static void sim_hang_up(struct sim_connection *c, struct sim *sim)
{
	struct sim_member *caller = &sim->members[c->from];

	if (caller->calls[c->to] == c) {
		caller->calls[c->to] = nullptr;
		if (caller->up)
			core_disconnected(&caller->core, sim->members[c->to].node);
	}
	c->cut = true;
	sim_empty(&c->back);
}

static void sim_free(struct sim_connection *c, struct sim *sim)
{
	sim_hang_up(c, sim);
	sim_empty(&c->there);
	*c = (struct sim_connection){};
}

static bool sim_apart(const struct sim *sim, unsigned a, unsigned b)
{
	return sim->now_ms < sim->members[a].apart_until_ms ||
	       sim->now_ms < sim->members[b].apart_until_ms;
}

static void sim_dial(struct sim *sim, unsigned from, unsigned to)
{
	if (!sim->members[to].up || sim_apart(sim, from, to) || !sim_passes(sim, from, to) ||
	    !sim_passes(sim, to, from) || sim_happens(sim, 4))
		return;
	for (unsigned i = 0; i < SIM_CONNECTIONS_MAX; i++) {
		struct sim_connection *c = &sim->connections[i];
		if (c->number != 0)
			continue;
		*c = (struct sim_connection){
			.number = ++sim->connections_made, .from = from, .to = to};
		sim->members[from].calls[to] = c;
		core_connected(&sim->members[from].core, sim->members[to].node, MESSAGE_VERSION,
			       sim->now_ms);
		return;
	}
}

struct sim_end {
	struct sim *sim;
	struct sim_connection *connection;
	struct sim_pipe *pipe;
};

static int sim_send(void *arg, const struct message *message, struct slice tail, struct reterr *)
{
	const struct sim_end *end = arg;

	if (message->type == MESSAGE_TIMEOUT_NOW) /* the daemon has stopped its commands */
		end->sim->members[end->connection->from].lease_ms = 0;
	if (end->connection->cut)
		return -EPIPE;
	sim_trace(end->sim, "%u %s %u", end->connection->from + 1,
		  end->pipe == &end->connection->there ? "to" : "from", end->connection->to + 1);
	end->sim->sent[message->type]++;
	sim_put(end->sim, end->pipe, message, tail);
	if (end->pipe == &end->connection->back)
		end->connection->replied_ms = end->sim->now_ms;
	return 0;
}

/* ---- Members --------------------------------------------------------------------------------- */

static int sim_save(void *arg, const struct member_state *state)
{
	struct sim_member *m = arg;

	if (sim_happens(m->sim, 200))
		return -EIO;
	invariant(state->term >= m->disk.term &&
		  cluster_config_compare(&state->config, &m->disk.config) >= 0);
	if (cluster_config_compare(&state->config, &m->disk.config) > 0)
		m->was_full = false;
	m->disk = *state;
	sim_trace(m->sim, "%u: term %llu, vote %u, list %llu.%llu", m->node,
		  (unsigned long long)state->term, state->vote,
		  (unsigned long long)state->config.term, (unsigned long long)state->config.number);
	return 0;
}

static void sim_changed(void *arg)
{
	((struct sim_member *)arg)->core.changed = true;
}

static void sim_start(struct sim_member *m)
{
	invariant(core_init(&m->core, m->node, &m->disk, CORE_ELECTION_MS, m->sim->random + m->node,
			    m->sim->now_ms) == 0);
	m->core.commit = m->record;
	m->core.save = sim_save;
	m->core.save_arg = m;
	m->up = true;
	m->open = SIM_CLOSED;
	m->opens_ms = m->sim->now_ms + sim_random(m->sim, 100);
}

static void sim_stop(struct sim_member *m)
{
	struct sim *sim = m->sim;
	unsigned self = (unsigned)(m - sim->members);

	for (unsigned i = 0; i < SIM_CONNECTIONS_MAX; i++) {
		struct sim_connection *c = &sim->connections[i];
		if (c->number != 0 && c->from == self)
			sim_hang_up(c, sim);
		else if (c->number != 0 && c->to == self)
			sim_free(c, sim);
	}
	m->up = false;
	m->lease_ms = m->paired_ms = 0;
	sim_trace(sim, "%u: loses power", m->node);
	core_done(&m->core);
	sink_model_crash(&m->store, sim_random(sim, 4));
	m->opens_ms = sim->now_ms + sim_random(sim, 5000);
}

static enum sim_store sim_role(const struct sim_member *m)
{
	return m->core.phase == CORE_LEADER ? SIM_WRITES : SIM_READS;
}

/* What the daemon does on a role change. */
static void sim_open(struct sim_member *m)
{
	if (m->open != SIM_CLOSED && m->open != sim_role(m)) {
		core_attach(&m->core, nullptr, false);
		m->open = SIM_CLOSED;
		m->opens_ms = m->sim->now_ms + sim_random(m->sim, 100);
	}
	if (m->open == SIM_CLOSED && m->sim->now_ms >= m->opens_ms) {
		m->open = sim_role(m);
		sim_trace(m->sim, "%u: opens to %s", m->node,
			  m->open == SIM_WRITES ? "write" : "read");
		core_attach(&m->core, &m->store.source, m->open == SIM_WRITES);
		m->store.source.ops->listen(&m->store.source, sim_changed, m);
	}
}

static struct handler sim_talk(struct sim_member *m, struct sim_end *end, unsigned other)
{
	return (struct handler){.core = &m->core,
				.lock = &m->sim->lock,
				.peer = m->sim->members[other].node,
				.adopts = m->sim->evicts,
				.connection = end->connection->number,
				.send = sim_send,
				.send_arg = end};
}

static struct segment_source *sim_source(struct sim_member *m)
{
	return m->open == SIM_CLOSED ? nullptr : &m->store.source;
}

static struct segment_sink *sim_sink(struct sim_member *m)
{
	return m->open == SIM_READS ? &m->store.sink : nullptr;
}

/* ---- What the threads do --------------------------------------------------------------------- */

static void sim_call(struct sim_member *m, unsigned to)
{
	struct sim *sim = m->sim;
	CLEANUP(buf_done) struct buf tail = {.max = CORE_CHUNK_MAX};
	struct core_step step;

	if (!m->calls[to] && core_wants(&m->core, sim->members[to].node))
		sim_dial(sim, (unsigned)(m - sim->members), to);
	for (uint64_t left = 1 + sim_random(sim, 4); m->calls[to] && left > 0; left--) {
		struct sim_connection *c = m->calls[to];
		struct sim_end end = {sim, c, &c->there};
		struct handler handler = sim_talk(m, &end, to);
		core_next(&m->core, sim->members[to].node, sim->now_ms, &step);
		if (step.action == CORE_WAIT)
			return;
		if (step.action == CORE_CLOSE || c->cut ||
		    parts_step(&handler, sim_source(m), &step, nullptr) != 0 ||
		    handler_step(&handler, sim_source(m), &step, &tail, nullptr) < 0) {
			sim_hang_up(c, sim);
			return;
		}
	}
}

static void sim_hear(struct sim_connection *c, struct sim *sim)
{
	struct sim_member *m = &sim->members[c->from];
	struct sim_end end = {sim, c, &c->there};
	struct handler handler = sim_talk(m, &end, c->to);
	struct sim_frame frame;
	struct message message;

	while (m->calls[c->to] == c && sim_take(sim, &c->back, &frame)) {
		struct slice payload = {frame.payload.data, frame.payload.size};
		invariant(message_read(frame.type, payload, &message) == 0);
		int r = handler_reply(&handler, sim_source(m), sim_sink(m), &message, sim->now_ms,
				      nullptr);
		invariant(r != -EBADMSG);
		buf_done(&frame.payload);
		if (r < 0)
			sim_hang_up(c, sim);
	}
}

static void sim_answer(struct sim_connection *c, struct sim *sim)
{
	struct sim_member *m = &sim->members[c->to];
	struct sim_end end = {sim, c, &c->back};
	struct handler handler = sim_talk(m, &end, c->from);
	struct sim_frame frame;
	struct message message;
	uint64_t barrier;

	while (c->number != 0 && sim_take(sim, &c->there, &frame)) {
		struct slice payload = {frame.payload.data, frame.payload.size};
		invariant(message_read(frame.type, payload, &message) == 0);
		int r = handler_request(&handler, sim_source(m), sim_sink(m), &message, sim->now_ms,
					&barrier, nullptr);
		invariant(r != -EBADMSG);
		buf_done(&frame.payload);
		m->was_full |= m->core.full;
		if (barrier != 0)
			c->barrier = barrier;
		if (r < 0 && r != -EPIPE)
			sim_empty(&c->there), c->cut = true;
		if (r < 0)
			return;
	}
	if (c->barrier != 0 && m != sim->stuck && !sim_happens(sim, 3)) {
		barrier = c->barrier;
		c->barrier = 0;
		if (sim_sink(m) && handler_flush(&handler, sim_sink(m), barrier, nullptr) < 0)
			c->cut = true;
	}
}

/* The follower's keepalive thread. */
static void sim_keep_alive(struct sim_connection *c, struct sim *sim)
{
	struct sim_end end = {sim, c, &c->back};
	struct handler handler = sim_talk(&sim->members[c->to], &end, c->from);
	const bool occupied = sim_passes(sim, c->from, c->to) &&
			      sim_arriving_ms(sim, &c->there) > 0;

	if (c->cut || sim->now_ms < c->kept_alive_ms + CORE_PING_MS)
		return;
	c->kept_alive_ms = sim->now_ms;
	invariant(handler_keep_alive(&handler, occupied, c->replied_ms, sim->now_ms, nullptr) == 0);
}

static bool sim_runs(const struct sim_member *m)
{
	return m->up && m->sim->now_ms >= m->paused_until_ms;
}

static void sim_connection_round(struct sim_connection *c, struct sim *sim)
{
	if (c->number == 0)
		return;
	if (!c->cut && (sim_apart(sim, c->from, c->to) || sim_happens(sim, 200)))
		c->cut = true;
	struct sim_member *client = &sim->members[c->from], *server = &sim->members[c->to];
	const bool there = sim_passes(sim, c->from, c->to), back = sim_passes(sim, c->to, c->from);
	if (sim_runs(client) && back)
		sim_hear(c, sim);
	if (sim_runs(client) && back && sim_arriving_ms(sim, &c->back) > 0)
		core_transferring(&client->core, server->node, sim->now_ms);
	if (sim_runs(server) && there)
		sim_answer(c, sim);
	if (sim_runs(server))
		sim_keep_alive(c, sim);
	if ((c->cut && c->there.count == 0 && c->back.count == 0) ||
	    (!there && sim_arriving_ms(sim, &c->there) > LINK_SILENCE_MS) ||
	    (!back && sim_arriving_ms(sim, &c->back) > LINK_SILENCE_MS))
		sim_free(c, sim);
}

/* The recorder's thread, and the transfer of leadership that a full disk causes. */
static void sim_watch_disk(struct sim_member *m)
{
	struct core *core = &m->core;

	if (core->commit.diverged || sim_random(m->sim, 8) == 0) {
		m->record = core->commit;
		core_commit_flushed(core, &m->record);
	}
	if (m->filled)
		m->store.space = sink_model_used(&m->store) + 1;
	core->space = m->store.space != 0 ? 0 : 2 * (uint64_t)CORE_SPACE_AMPLE;
	if (m->successor == 0)
		m->successor = core_take_successor(core);
	const struct peer *successor = core_peer(core, m->successor);
	if (core->phase != CORE_LEADER || !successor || !core_peer_is_live(core, successor))
		m->successor = 0;
	else if (core_has_all(core, successor))
		core_transfer(core, m->successor);
}

static void sim_member_round(struct sim_member *m)
{
	struct sim *sim = m->sim;
	uint64_t due;

	if (!m->up && !m->out && !m->down && sim->now_ms >= m->opens_ms)
		sim_start(m);
	if (!sim_runs(m))
		return;
	if (sim_happens(sim, 200)) {
		sim_stop(m);
		return;
	}
	if (sim_happens(sim, 200))
		m->paused_until_ms = sim->now_ms + sim_random(sim, 6000);
	if (sim_happens(sim, 100))
		m->store.points_broken = m->store.points_taken;
	if (sim_happens(sim, 100))
		m->store.space = sink_model_used(&m->store) + 1;
	if (sim_happens(sim, 30))
		m->store.space = 0;
	/* Transfer at any time to any peer: safety must not depend on the choice of the target. */
	if (m->core.phase == CORE_LEADER && sim_happens(sim, 200))
		core_transfer(&m->core, sim->members[sim_random(sim, sim->count)].node);
	m->core.reads.enabled = sim->shared;
	core_tick(&m->core, sim->now_ms, &due);
	sim_watch_disk(m);
	if (core_has_caught_up(&m->core) &&
	    (!sim_sink(m) || m->store.sink.ops->commit(&m->store.sink, nullptr) == 0))
		core_finish_catch_up(&m->core);
	sim_open(m);
	for (unsigned i = 0; i < sim->count; i++)
		if (&sim->members[i] != m)
			sim_call(m, i);
}

/* At most one leader per term. */
static void sim_check_leader(struct sim_member *m)
{
	struct sim *sim = m->sim;

	if (!m->up || m->core.phase < CORE_CATCH_UP)
		return;
	uint32_t *leader = &sim->writers[m->core.state.term % SIM_TERMS_MAX];
	if (*leader != 0 && *leader != m->node)
		sim_fail(sim, "two members are the leader of one term");
	*leader = m->node;
}

static bool sim_may_start(const struct sim_member *m)
{
	return m->up && m->core.phase == CORE_LEADER && m->sim->now_ms < m->lease_ms &&
	       m->sim->now_ms >= m->core.promises.start_ms;
}

/* At most one member runs commands. A deposed one keeps its lease, as if it had frozen just then. */
static void sim_check_lease(struct sim_member *m)
{
	struct sim *sim = m->sim;

	if (sim_runs(m) && m->core.phase == CORE_LEADER && sim->now_ms >= m->core.promises.start_ms)
		m->lease_ms = promise_renew(&m->core, m->paired_ms);
	if (!sim_may_start(m))
		return;
	for (const struct sim_member *other = sim->members; other < sim->members + sim->count;
	     other++)
		if (other != m && sim->now_ms < other->lease_ms + PROMISE_MARGIN_MS)
			sim_fail(sim, "two members run commands");
}

static void sim_check_totals(const struct sim_member *m)
{
	for (unsigned slot = 0; m->up && slot + 1 < m->sim->count; slot++) {
		uint64_t behind = 0;
		for (uint32_t i = 0; i < m->core.segment_count; i++) {
			const struct segment *segment = &m->core.segments[i];
			if (segment->local > segment->at[slot].match)
				behind += segment->local - segment->at[slot].match;
		}
		if (behind != core_behind(&m->core, &m->core.peers[slot]))
			sim_fail(m->sim, "a total differs from the progress table");
	}
}

static void sim_round(struct sim *sim)
{
	sim->now_ms += sim_happens(sim, 20) ? sim_random(sim, 1500) : 1 + sim_random(sim, 20);
	for (unsigned i = 0; i < sim->count; i++) {
		sim_member_round(&sim->members[i]);
		sim_check_leader(&sim->members[i]);
		sim_check_lease(&sim->members[i]);
		sim_check_totals(&sim->members[i]);
	}
	for (unsigned i = 0; i < SIM_CONNECTIONS_MAX; i++)
		sim_connection_round(&sim->connections[i], sim);
}

static inline void sim_tell(const struct sim *sim)
{
	for (unsigned i = 0; i < sim->count; i++) {
		const struct sim_member *m = &sim->members[i];
		(void)fprintf(stderr,
			      "%u: up %d, store %d, phase %d, term %llu, list %llu, leader %u\n",
			      m->node, sim_runs(m), (int)m->open, (int)m->core.phase,
			      (unsigned long long)m->disk.term,
			      (unsigned long long)m->disk.config.number, m->core.leader);
		for (unsigned j = 0; j < MEMBERS_MAX; j++) {
			const struct peer *peer = &m->core.peers[j];
			if (peer->node)
				(void)fprintf(
					stderr,
					"   %u: phase %d, in sync %d, work %zu, flights %zu, mark %llu\n",
					peer->node, (int)peer->phase, peer->in_sync,
					peer->work.count, peer->inflight_count,
					(unsigned long long)peer->barrier);
		}
	}
}

/* Removes the member permanently, with its store. */
static void sim_leave(struct sim_member *m)
{
	if (m->up)
		sim_stop(m);
	m->out = true;
	sink_model_done(&m->store);
	sink_model_init(&m->store);
}

/* Starts member NODE of CONFIG with an empty store. */
static void sim_join(struct sim_member *m, uint32_t node, const struct cluster_config *config)
{
	m->node = node;
	m->disk = (struct member_state){.config = *config};
	m->disk.config.term = 0;
	m->record = (struct commit_record){};
	m->out = false;
	sim_start(m);
}

/* ---- The whole ------------------------------------------------------------------------------- */

/* COUNT members, of which the first VOTERS are in the configuration. */
static void sim_init(struct sim *sim, uint64_t seed, unsigned count, unsigned voters)
{
	struct cluster_config config = {.number = 1, .node_last = voters, .count = voters};

	*sim = (struct sim){.traces = getenv("SIM_TRACE"),
			    .seed = seed,
			    .random = (seed + 1) * 0x9e3779b97f4a7c15,
			    .count = count,
			    .now_ms = 1000000};
	mutex_init(&sim->lock, "cluster.core");
	for (unsigned i = 0; i < voters; i++) {
		config.members[i] = (struct member){.node = i + 1, .votes = true, .address = "x"};
		config.members[i].store.bytes[0] = (uint8_t)(i + 1);
	}
	for (unsigned i = 0; i < count; i++) {
		struct sim_member *m = &sim->members[i];
		m->sim = sim;
		m->node = i + 1;
		m->disk.config = config;
		sink_model_init(&m->store);
		m->out = i >= voters;
		if (!m->out)
			sim_start(m);
	}
}

static void sim_done(struct sim *sim)
{
	for (unsigned i = 0; i < SIM_CONNECTIONS_MAX; i++)
		if (sim->connections[i].number != 0)
			sim_free(&sim->connections[i], sim);
	for (unsigned i = 0; i < sim->count; i++) {
		if (sim->members[i].up)
			core_done(&sim->members[i].core);
		sink_model_done(&sim->members[i].store);
	}
	mutex_done(&sim->lock);
}

#endif
