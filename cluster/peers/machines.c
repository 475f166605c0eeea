/*
 * Refuses a machine whose clone has replaced it. Both ends of a consensus connection have each other's
 * machine table: they exchange it first, and a member whose table changes makes its peers reconnect.
 */
#include "cluster/peers/peers.h"

#include <errno.h>

#include "cluster/runtime/events.h"

static void shut_if_outdated(struct link *link, const struct link *informant)
{
	if (link && link != informant && link->has_machines)
		link->ops->shut(link);
}

/* Under LOCK. Returns 1 if the table has changed. */
static int learn(struct cluster *cluster, const struct link *link, struct slice encoded,
		 struct reterr *err)
{
	struct machine_table theirs;

	mutex_assert_held(&cluster->lock);
	if (machine_table_read(encoded, &theirs) < 0)
		return reterr_set(err, -EPROTO, "member %u has sent a malformed message",
				  link->peer);
	if (machine_table_refutes(&theirs, &cluster->machines, cluster->identity.node))
		return reterr_set(
			err, -EPROTO,
			"a clone of this machine has replaced it as member %u, so it gets "
			"no new data. Delete this store, and let an empty one join",
			cluster->identity.node);
	if (machine_table_refutes(&cluster->machines, &theirs, link->peer))
		return reterr_set(err, -EPROTO,
				  "member %u has moved to new hardware, so another copy of it is "
				  "refused. Stop that copy",
				  link->peer);
	const int r = machine_table_merge(&cluster->machines, &theirs);
	if (r == 0)
		return 0;
	for (struct peer_server *server = cluster->servers; server; server = server->next)
		shut_if_outdated(server->link, link);
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		shut_if_outdated(cluster->clients[i].link, link);
	return r < 0 ? reterr_set(err, -EPROTO, "too many members have changed their hardware") : r;
}

/* Without LOCK. The copy is taken under MACHINES_FILE_LOCK, so no older one overwrites it. */
static int save(struct cluster *cluster, struct reterr *err)
{
	mutex_lock(&cluster->machines_file_lock);
	mutex_lock(&cluster->lock);
	const struct machine_table table = cluster->machines;
	mutex_unlock(&cluster->lock);
	const int r = machine_table_save(&cluster->identity, &table, err);
	mutex_unlock(&cluster->machines_file_lock);
	return r;
}

int machines_record(struct cluster *cluster, const struct link *link, struct slice table,
		    struct reterr *err)
{
	mutex_lock(&cluster->lock);
	int r = learn(cluster, link, table, err);
	mutex_unlock(&cluster->lock);
	/* Even without a change: an earlier save may have failed, or may still be running. */
	return r < 0 ? r : save(cluster, err);
}

static int exchange_tables(struct cluster *cluster, struct link *link, struct reterr *err)
{
	CLEANUP(buf_done) struct buf bytes = {.max = MACHINE_TABLE_SIZE_MAX};
	struct message message = {.type = MESSAGE_MACHINES};
	struct reterr unsaved = {};

	mutex_lock(&cluster->lock);
	int r = machine_table_write(&cluster->machines, &bytes);
	link->has_machines = true;
	mutex_unlock(&cluster->lock);
	if (r == 0)
		r = frame_send(link, &message, buf_slice(&bytes), err);
	if (r == 0)
		r = frame_receive(link, LINK_SILENCE_MS, &bytes, &message, err);
	if (r < 0)
		return r;
	if (message.type != MESSAGE_MACHINES)
		return reterr_set(err, -EPROTO, "member %u has not reported its machine identity",
				  link->peer);
	mutex_lock(&cluster->lock);
	r = learn(cluster, link, message.tail, err);
	mutex_unlock(&cluster->lock);
	/* Safety rests on machines_record(), so a member with a full disk may still connect. */
	if (r > 0 && save(cluster, &unsaved) < 0)
		cluster_report(cluster, &unsaved);
	return r < 0 ? r : 0;
}

int machines_handshake(struct cluster *cluster, struct link *link, const struct message *first,
		       struct reterr *err)
{
	const int r = frame_hello(cluster, link, first, err);

	return r < 0 ? r : exchange_tables(cluster, link, err);
}
