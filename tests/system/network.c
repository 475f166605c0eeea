/* The cluster's surroundings: links with delays and partitions, and each member's election state. */
#include "cluster/format/commit_file.h"
#include "cluster/format/machine_table.h"
#include "cluster/peers/peers.h"
#include "cluster/run.h"
#include "tests/system/world.h"
#include "tests/system/wrap.h"
#include "tests/unit/cluster/memory_net.h"

constexpr int ELECTION_MS = 750;
constexpr int LINK_DELAY_MS = 4;

static struct memory_hub hub;
static struct member_state states[MACHINES_MAX];
static struct commit_record records[MACHINES_MAX];
static bool full[MACHINES_MAX];

WRAP(state_read, const char *, struct member_state *ret, struct reterr *)
{
	*ret = states[machine_current()->node - 1];
	return 0;
}

WRAP(state_write, const char *, const struct member_state *state, struct reterr *)
{
	const uint32_t i = machine_current()->node - 1;
	if (cluster_config_compare(&state->config, &states[i].config) > 0)
		full[i] = false;
	states[i] = *state;
	return 0;
}

/* A power cut loses the unflushed record. */
WRAP(commit_file_read, const struct identity *identity, struct commit_record *ret, struct reterr *)
{
	*ret = records[identity->node - 1];
	return 0;
}

WRAP(commit_file_write, const struct identity *identity, const struct commit_record *record,
     bool flush, struct reterr *)
{
	if (flush)
		records[identity->node - 1] = *record;
	return 0;
}

/* No member changes its hardware. */
WRAP(machine_table_load, const struct identity *, struct machine_table *ret, struct reterr *)
{
	*ret = (struct machine_table){};
	return 0;
}

WRAP(frame_send, struct link *link, const struct message *message, struct slice tail,
     struct reterr *err)
{
	const struct memory_port *peer = &hub.ports[link->peer];

	if (message->type == MESSAGE_INVENTORY && (message->flags & MESSAGE_FULL))
		full[machine_current()->node - 1] = true;
	io_delay(LINK_DELAY_MS);
	if (!peer->open || peer->cut || hub.ports[machine_current()->node].cut)
		link->ops->shut(link);
	return __real_frame_send(link, message, tail, err);
}

void network_init(void)
{
	struct cluster_config config = {
		.number = 1, .node_last = world.count, .count = world.count};

	memory_hub_init(&hub);
	for (unsigned i = 0; i < world.count; i++)
		config.members[i] = (struct member){.node = i + 1,
						    .votes = true,
						    .address = "simulated",
						    .store.bytes = {(uint8_t)(i + 1)}};
	for (unsigned i = 0; i < world.count; i++)
		states[i].config = config;
}

static void role_changed(void *arg)
{
	struct daemon *d = arg;

	d->closing = true;
	thread_wake_all(&d->closing);
}

static void report(void *, const struct reterr *event)
{
	trace("the cluster reported: %s", event->text);
}

struct cluster *network_join(struct machine *m)
{
	const struct cluster_options options = {.election_ms = ELECTION_MS,
						.role_changed = role_changed,
						.report = report,
						.arg = &m->daemon};
	const struct identity identity = {
		.cluster.bytes = {1}, .node = m->node, .block_size = BLOCK_BYTES};
	const struct net net = memory_net(&hub, m->node);
	struct cluster *cluster = nullptr;
	struct reterr err = {};

	require(cluster_run(&options, &identity, &net, &err, &cluster), "joining", &err);
	return cluster;
}

void network_leave(const struct machine *m)
{
	memory_port_shut(&hub.ports[m->node]);
}

void network_isolate(uint32_t node)
{
	trace("isolated member: %u", node);
	for (uint32_t i = 1; i <= world.count; i++)
		hub.ports[i].cut = i == node;
}

bool network_same_point(const struct machine *a, const struct machine *b)
{
	return cluster_config_compare(&states[a->node - 1].config, &states[b->node - 1].config) ==
	       0;
}

bool network_may_drop(const struct machine *m)
{
	unsigned ahead = 0;

	for (unsigned i = 0; i < world.count; i++)
		ahead += cluster_config_compare(&states[i].config, &states[m->node - 1].config) > 0;
	return full[m->node - 1] && ahead > world.count / 2;
}
