/*
 * A follower asks its leader for the status or, while it has none, all members. The request
 * carries the follower's address, so a member that has moved is found again as soon as it reaches
 * any other. It also carries the follower's offer (offers.h).
 */
#include "cluster/admin/monitor.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/thread/periodic.h"
#include "cluster/admin/changes.h"
#include "cluster/admin/control_client.h"
#include "cluster/offers.h"
#include "cluster/transport/address.h"

constexpr int TICK_MS = 500;
constexpr int ASK_LEADER_MS = 3000;
constexpr int ASK_ALL_MS = 1000;
constexpr int ANSWER_MS = 2000;

struct monitor {
	struct cluster *cluster;
	const struct identity *identity;
	struct changes changes;
	uint64_t asked_ms, asked_term;
	char offer[CLUSTER_OFFER_SIZE]; /* as last sent */
	struct periodic *worker;
};

/* Failures are left to the consensus connections, which report them. */
static void fetch_status(struct cluster *cluster, const struct identity *identity,
			 const struct member *member, const struct control_request *request)
{
	CLEANUP(buf_done) struct buf answer = {};
	struct cluster_status status;

	int r = control_ask(identity, member, request, ANSWER_MS, &answer, nullptr);
	if (r == 0 && control_read_status(buf_slice(&answer), &status) == 0)
		cluster_heard_status(cluster, &status);
}

void monitor_refresh(struct cluster *cluster, const struct identity *identity)
{
	struct cluster_status status;

	cluster_status(cluster, &status);
	for (unsigned i = 0; i < status.count; i++)
		if (status.members[i].member.node == status.leader)
			fetch_status(cluster, identity, &status.members[i].member,
				     &(struct control_request){.type = CONTROL_STATUS,
							       .node = CONTROL_WITH_UPLOAD});
}

static void ask(struct monitor *monitor, const struct member *member)
{
	struct control_request request = {.type = CONTROL_STATUS, .node = CONTROL_WITH_UPLOAD};

	(void)snprintf(request.address, sizeof(request.address), "%s", monitor->identity->address);
	request.payload = (struct slice){.data = (const uint8_t *)monitor->offer,
					 .size = strlen(monitor->offer)};
	fetch_status(monitor->cluster, monitor->identity, member, &request);
}

/* Whether the leader has last reported something that degrades this member's health. */
static bool knows_of_trouble(struct cluster *cluster)
{
	struct cluster_status view;

	if (!cluster_leader_view(cluster, &view))
		return false;
	for (unsigned i = 0; i < view.count; i++)
		if (!view.members[i].connected)
			return true;
	return view.upload.error.code != 0;
}

static void ask_others(struct monitor *monitor, const struct cluster_status *status)
{
	const uint32_t self = monitor->identity->node;
	char offer[CLUSTER_OFFER_SIZE] = "";

	cluster_get_offer(monitor->cluster, self, offer);
	const bool is_routine = status->leader != 0 && status->term == monitor->asked_term &&
				strcmp(offer, monitor->offer) == 0 &&
				!knows_of_trouble(monitor->cluster);
	if (status->leader == self ||
	    clock_now_ms() < monitor->asked_ms + (is_routine ? ASK_LEADER_MS : ASK_ALL_MS))
		return;
	memcpy(monitor->offer, offer, sizeof(offer));
	for (unsigned i = 0; i < status->count && periodic_sleep(monitor->worker, 0); i++) {
		const struct member *member = &status->members[i].member;
		if (member->node != self && (status->leader == 0 || status->leader == member->node))
			ask(monitor, member);
	}
	monitor->asked_ms = clock_now_ms();
	monitor->asked_term = status->leader != 0 ? status->term : 0;
}

static uint64_t tick(void *arg)
{
	struct monitor *monitor = arg;
	const struct identity *identity = monitor->identity;
	struct cluster_status status;

	cluster_set_address(monitor->cluster, identity->node, identity->address);
	cluster_status(monitor->cluster, &status);
	for (unsigned i = 0; i < status.count; i++)
		if (status.members[i].member.node != identity->node)
			address_prefetch(status.members[i].member.address);
	changes_observe(&monitor->changes, &status, clock_now_ms());
	ask_others(monitor, &status);
	return TICK_MS;
}

void monitor_heard(struct cluster *cluster, uint32_t peer, struct slice payload)
{
	struct control_request request;
	struct address address;

	if (control_read_request(CONTROL_STATUS, payload, &request) < 0 ||
	    address_split(request.address, &address, nullptr) < 0)
		return; /* `protofs cluster` sends no address */
	cluster_set_offer(cluster, peer, request.payload);
	cluster_set_address(cluster, peer, request.address);
}

int monitor_start(struct cluster *cluster, const struct identity *identity,
		  const struct cluster_options *options, struct monitor **ret, struct reterr *err)
{
	struct monitor *monitor = calloc(1, sizeof(*monitor));

	if (!monitor)
		return reterr_set(err, -ENOMEM, "out of memory");
	monitor->cluster = cluster;
	monitor->identity = identity;
	monitor->changes =
		(struct changes){.self = identity->node, .log = options->log, .arg = options->arg};
	int r = periodic_start("monitor", tick, monitor, 0, &monitor->worker);
	if (r < 0) {
		free(monitor);
		return reterr_set(err, r, "cannot start a thread: %s", strerror(-r));
	}
	*ret = monitor;
	return 0;
}

void monitor_stop(struct monitor *monitor)
{
	if (monitor)
		periodic_cancel(monitor->worker);
}

void monitor_free(struct monitor *monitor)
{
	if (!monitor)
		return;
	periodic_stop(&monitor->worker);
	free(monitor);
}
