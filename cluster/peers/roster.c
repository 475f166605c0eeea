/* What a member knows about the others besides its configuration, and whom it refuses. */
#include "cluster/peers/peers.h"

#include "cluster/services/services.h"

/* The monitor asks the leader more often than this. */
constexpr int VIEW_VALID_MS = 10000;

/* ---- The leader's view ------------------------------------------------------------------------ */

void cluster_heard_status(struct cluster *cluster, const struct cluster_status *status)
{
	struct roster *roster = &cluster->roster;

	if (status->format == FORMAT_CURRENT)
		atomic_store(&cluster->format, FORMAT_CURRENT);
	mutex_lock(&cluster->lock);
	if (status->role == CLUSTER_LEADER) {
		roster->view = *status;
		roster->view_ms = clock_now_ms();
		if (status->term >= cluster->core.state.term)
			fence_set(cluster, status->fenced);
	}
	if (status->leader != 0 && status->term >= cluster->core.state.term)
		roster->vouched = (struct vouched){.node = status->leader, .term = status->term};
	mutex_unlock(&cluster->lock);
}

bool cluster_leader_view(struct cluster *cluster, struct cluster_status *ret)
{
	const struct roster *roster = &cluster->roster;

	mutex_lock(&cluster->lock);
	const bool valid = roster->view.count > 0 &&
			   roster->view.term == cluster->core.state.term &&
			   clock_now_ms() < roster->view_ms + VIEW_VALID_MS;
	if (valid)
		*ret = roster->view;
	mutex_unlock(&cluster->lock);
	return valid;
}

/* ---- Removed members -------------------------------------------------------------------------- */

/*
 * Under LOCK. An id above node_last is that of a member that has joined since. A failover can undo
 * a removal that was not committed, and even elect its target: this member then follows it once
 * another member says that it leads.
 */
static bool is_removed(const struct cluster *cluster, uint32_t node, const struct message *message)
{
	const struct cluster_config *config = &cluster->core.state.config;
	const struct vouched *vouched = &cluster->roster.vouched;

	mutex_assert_held(&cluster->lock);
	return node <= config->node_last && !cluster_config_find(config, node) &&
	       !(message->type == MESSAGE_LEAD && node == vouched->node &&
		 message->term == vouched->term);
}

bool roster_refuses(struct cluster *cluster, struct link *link, const struct message *message)
{
	const struct cluster_config reported = {.term = message->config_term,
						.number = message->config_number};

	/* All other messages are accepted only on the connection of an accepted LEAD. */
	if (message->type != MESSAGE_VOTE && message->type != MESSAGE_LEAD)
		return false;
	mutex_lock(&cluster->lock);
	const bool removed = is_removed(cluster, link->peer, message);
	const bool outdated = cluster_config_compare(&reported, &cluster->core.state.config) < 0;
	const struct message reply = {.type = MESSAGE_VOTED,
				      .flags = (message->flags & MESSAGE_PRE_VOTE) |
					       MESSAGE_REMOVED,
				      .term = message->term};
	mutex_unlock(&cluster->lock);
	if (removed && outdated && message->type == MESSAGE_VOTE)
		(void)frame_send(link, &reply, (struct slice){},
				 nullptr); /* so that it can say why */
	return removed;
}

void cluster_disconnect_peers(struct cluster *cluster, const struct link *except)
{
	mutex_lock(&cluster->lock);
	for (struct peer_server *server = cluster->servers; server; server = server->next)
		if (server->link != except)
			server->link->ops->shut(server->link);
	mutex_unlock(&cluster->lock);
}

uint32_t cluster_format(struct cluster *cluster)
{
	mutex_lock(&cluster->lock);
	if (core_all_are_upgraded(&cluster->core))
		atomic_store(&cluster->format, FORMAT_CURRENT);
	mutex_unlock(&cluster->lock);
	return atomic_load(&cluster->format);
}
