/*
 * Repair reads, client and server: a member reads corrupt ranges from any peer, with or without a
 * leader. Corruption is rare, so each read opens its own connection.
 *
 * The server sends only checksum-verified data from its own disk. Two members with the same
 * corruption therefore cannot ask each other in a loop.
 */
#include <errno.h>
#include <string.h>

#include "cluster/format/request_message.h"
#include "cluster/runtime/running.h"

enum { ANSWER_MS = 5000 };

/* ---- Client ---------------------------------------------------------------------------------- */

/* -ENODATA: MEMBER has no intact copy either. */
static int fetch_from(struct cluster *cluster, const struct member *member,
		      const struct fetch *fetch, struct buf *ret)
{
	struct link *link;
	uint8_t type = 0;

	int r = cluster->net.dial(cluster->net.arg, member, &link, NULL);
	if (r < 0)
		return r;
	r = fetch_send(link, fetch, NULL);
	if (r == 0)
		r = link->ops->receive(link, ANSWER_MS, &type, ret, NULL);
	link->ops->free(link);
	return r == 0 && (type != FRAME_FETCHED || ret->size != fetch->size) ? -ENODATA : r;
}

/* Starts with the peer that replied last, so that an unreachable peer costs only one timeout. */
static int read_from_peers(struct remote_reader *reader, const struct uuid *segment, void *data,
			   size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	struct peer_reader *others = (struct peer_reader *)reader;
	struct cluster *cluster = others->cluster;
	const struct fetch fetch = {.segment = *segment,
				    .offset = offset,
				    .size = size < FETCH_SIZE_MAX ? size : FETCH_SIZE_MAX};
	CLEANUP(buf_done) struct buf bytes = {.max = FETCH_SIZE_MAX};
	const unsigned first = atomic_load(&others->answered);

	(void)pthread_mutex_lock(&cluster->lock);
	const struct cluster_config config = cluster->core.state.config;
	(void)pthread_mutex_unlock(&cluster->lock);
	for (unsigned i = 0; i < config.count; i++) {
		const unsigned index = (first + i) % config.count;
		if (config.members[index].node == cluster->identity.node ||
		    fetch_from(cluster, &config.members[index], &fetch, &bytes) < 0)
			continue;
		atomic_store(&others->answered, index);
		memcpy(data, bytes.data, bytes.size);
		*ret = bytes.size;
		return 0;
	}
	return reterr_set(err, -ENOENT, "no member that can be reached has them");
}

void fetch_init(struct cluster *cluster)
{
	static const struct remote_reader_ops ops = {.read = read_from_peers};

	cluster->others.reader.ops = &ops;
	cluster->others.cluster = cluster;
}

struct remote_reader *cluster_peer_reader(struct cluster *cluster)
{
	return &cluster->others.reader;
}

/* ---- Server ---------------------------------------------------------------------------------- */

/* A removed member's certificate stays valid, so check the configuration. */
static bool is_member(struct cluster *cluster, uint32_t node)
{
	(void)pthread_mutex_lock(&cluster->lock);
	const bool is = cluster_config_find(&cluster->core.state.config, node) != NULL;
	(void)pthread_mutex_unlock(&cluster->lock);
	return is;
}

void serve_fetch(struct cluster *cluster, struct link *link, struct slice payload)
{
	CLEANUP(buf_done) struct buf bytes = {.max = FETCH_SIZE_MAX};
	struct store_pin store;
	struct fetch fetch;
	size_t size = 0;

	if (!is_member(cluster, link->peer) || fetch_read(payload, &fetch) < 0 ||
	    buf_reserve(&bytes, fetch.size) < 0)
		return;
	cluster_pin_store(cluster, &store);
	if (store.source && store.source->ops->read_own(store.source, &fetch.segment, bytes.data,
							fetch.size, fetch.offset, &size, NULL) < 0)
		size = 0;
	cluster_unpin_store(cluster, &store);
	const struct iovec iov = {.iov_base = bytes.data, .iov_len = size};
	(void)link->ops->send(link, FRAME_FETCHED, &iov, 1,
			      NULL); /* on failure, the client tries another peer */
}
