/*
 * Reads a range from other members, each in turn, with or without a leader. A member never passes a
 * request on to a third one, so members never wait for each other in a circle.
 *
 *   range    request  connection               answered from        after a failure, the peer is
 *   corrupt  FETCH    its own, without HELLO   the replica          asked again: it may have the only copy
 *   evicted  READ     pooled                   disk or block cache  skipped for a while: the bucket has it
 *
 * The reply to either is the bare data. A member without a bucket answers READ with none.
 */
#include "cluster/peers/peers.h"

#include <errno.h>

#include "cluster/consensus/lost.h"
#include "cluster/format/request_message.h"
#include "cluster/runtime/store_pin.h"

constexpr int ANSWER_MS = 5000;
constexpr int SKIP_FACTOR = 10; /* times the duration of the failure */
constexpr int SKIP_MIN_MS = 500;

static uint8_t reply_type(const struct message *read)
{
	return read->type == FRAME_FETCH ? FRAME_FETCHED : MESSAGE_READ_BYTES;
}

/* ---- Client ---------------------------------------------------------------------------------- */

/* Sends READ on POOLED, which is connected first if necessary. RET may be short, or empty. */
static int exchange(struct cluster *cluster, const struct member *member,
		    struct pooled_link *pooled, const struct message *read, struct buf *ret)
{
	const bool repairs = read->type == FRAME_FETCH;
	struct link *link = pooled->link;
	uint8_t type = 0;
	int r = 0;

	buf_clear(ret);
	if (!link) {
		r = cluster->net.dial(cluster->net.arg, member, &link, nullptr);
		if (r < 0)
			return r;
		pooled->link = link;
		r = repairs ? 0 : machines_handshake(cluster, link, nullptr, nullptr);
	}
	if (r == 0)
		r = repairs ? fetch_send(link, read, nullptr)
			    : frame_send(link, read, (struct slice){}, nullptr);
	if (r == 0)
		r = link->ops->receive(link, ANSWER_MS, &type, ret, nullptr);
	if (r == 0 && (type != reply_type(read) || ret->size > read->number))
		r = -EBADMSG;
	if (r < 0)
		pooled_link_close(pooled);
	return r;
}

/* Whether MEMBER has sent the whole range. */
static bool ask_once(struct cluster *cluster, const struct member *member,
		     const struct message *read, struct buf *ret)
{
	struct pooled_link own = {};

	const int r = exchange(cluster, member, &own, read, ret);
	pooled_link_close(&own);
	return r == 0 && ret->size == read->number;
}

/* Waits for a free connection to NODE. nullptr: the peer is being skipped. */
static struct pooled_link *take_link(struct cluster *cluster, struct read_pool *pool, uint32_t node)
{
	struct pooled_link *found = nullptr;

	mutex_lock(&cluster->lock);
	if (pool->node != node)
		pool->retry_ms = 0;
	pool->node = node;
	while (clock_now_ms() >= pool->retry_ms &&
	       !(found = pooled_link_take(pool->links, READ_POOL_SIZE)))
		cond_wait(&cluster->read_pool_free, &cluster->lock);
	mutex_unlock(&cluster->lock);
	return found;
}

/* Whether MEMBER has sent at least the first byte. */
static bool ask_pooled(struct cluster *cluster, struct read_pool *pool, const struct member *member,
		       const struct message *read, struct buf *ret)
{
	struct pooled_link *pooled = take_link(cluster, pool, member->node);
	const uint64_t began_ms = clock_now_ms();

	if (!pooled)
		return false;
	pooled_link_prepare(pooled, member->node);
	const bool reused = pooled->link != nullptr;
	int r = exchange(cluster, member, pooled, read, ret);
	if (r == -EPIPE && reused) /* the peer was restarted, or has changed its role */
		r = exchange(cluster, member, pooled, read, ret);
	const uint64_t now_ms = pooled->used_ms = clock_now_ms();

	mutex_lock(&cluster->lock);
	pooled->taken = false;
	if (r < 0)
		pool->retry_ms = now_ms + SKIP_MIN_MS + SKIP_FACTOR * (now_ms - began_ms);
	(void)pthread_cond_broadcast(&cluster->read_pool_free);
	mutex_unlock(&cluster->lock);
	return r == 0 && ret->size > 0;
}

/* A UUID may be reused, so READ names the local segment's creator and creation time. */
static bool identify(struct cluster *cluster, const struct uuid *uuid, struct source_segment *ret)
{
	struct store_pin store;

	cluster_pin_store(cluster, &store);
	const bool found = store.source && store.source->ops->find(store.source, uuid, ret);
	cluster_unpin_store(cluster, &store);
	return found;
}

/* Starts with the peer that had the last bytes, so that an unreachable one costs only one timeout. */
static int read_peers(struct remote_reader *base, const struct uuid *segment, void *data,
		      size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	struct peer_reader *reader = (struct peer_reader *)base;
	struct cluster *cluster = reader->cluster;
	const unsigned first = atomic_load(&reader->first);
	CLEANUP(buf_done) struct buf bytes = {.max = PEER_READ_MAX};
	struct message read = {.type = reader->repairs ? FRAME_FETCH : MESSAGE_READ,
			       .segment.uuid = *segment,
			       .number = size < PEER_READ_MAX ? size : PEER_READ_MAX};
	struct cluster_config config;

	/* An inherited segment may have no table here that would verify a peer's bytes. */
	if (!reader->repairs &&
	    (!identify(cluster, segment, &read.segment) || read.segment.inherited))
		return reterr_set(err, -ENOENT, "the segment was removed or inherited");
	read.segment.length = offset;
	cluster_get_config(cluster, &config);
	for (unsigned i = 0; i < config.count; i++) {
		const unsigned index = (first + i) % config.count;
		const struct member *member = &config.members[index];
		struct read_pool *pool = &cluster->read_pools[index];
		if (member->node == cluster->identity.node)
			continue;
		if (reader->repairs ? ask_once(cluster, member, &read, &bytes)
				    : ask_pooled(cluster, pool, member, &read, &bytes)) {
			atomic_store(&reader->first, index);
			*ret = buf_read(&bytes, data, size, 0);
			return 0;
		}
	}
	return reterr_set(err, -ENOENT, "no reachable member has the data");
}

void peer_read_init(struct cluster *cluster)
{
	static const struct remote_reader_ops ops = {.read = read_peers};

	cluster->cache_reader = (struct peer_reader){.reader.ops = &ops, .cluster = cluster};
	cluster->repair_reader =
		(struct peer_reader){.reader.ops = &ops, .cluster = cluster, .repairs = true};
}

void peer_read_done(struct cluster *cluster)
{
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		for (unsigned k = 0; k < READ_POOL_SIZE; k++)
			pooled_link_close(&cluster->read_pools[i].links[k]);
}

struct remote_reader *cluster_peer_reader(struct cluster *cluster)
{
	return &cluster->repair_reader.reader;
}

struct remote_reader *cluster_peer_cache(struct cluster *cluster)
{
	return &cluster->cache_reader.reader;
}

/* ---- Server ---------------------------------------------------------------------------------- */

static bool has_segment(struct segment_source *source, const struct source_segment *wanted)
{
	struct source_segment local;

	return source->ops->find(source, &wanted->uuid, &local) && local.node == wanted->node &&
	       local.created_ns == wanted->created_ns;
}

/* Returns how many bytes it has read. */
static size_t read_here(struct segment_source *source, const struct message *read, void *data)
{
	const struct segment_source_ops *ops = source->ops;
	const struct uuid *uuid = &read->segment.uuid;
	const uint64_t offset = read->segment.length;
	const size_t size = lost_clip(source, &read->segment, (size_t)read->number);
	size_t got = 0;

	if (size == 0)
		return 0;
	if (read->type == FRAME_FETCH)
		return ops->read_own(source, uuid, data, size, offset, &got, nullptr) < 0 ? 0 : got;
	if (!ops->read_cached || !has_segment(source, &read->segment))
		return 0;
	int r = ops->read_local(source, uuid, data, size, offset, &got, nullptr);
	if (r < 0)
		r = ops->read_cached(source, uuid, data, size, offset, &got);
	return r == 0 && has_segment(source, &read->segment) ? got : 0;
}

int peer_read_serve(struct cluster *cluster, struct link *link, const struct message *read,
		    struct reterr *err)
{
	CLEANUP(buf_done) struct buf bytes = {.max = PEER_READ_MAX};
	struct cluster_config config;
	struct store_pin store;

	/* A removed member's certificate may still be valid. */
	cluster_get_config(cluster, &config);
	if (!cluster_config_find(&config, link->peer))
		return -EPIPE;
	if (read->number == 0 || read->number > PEER_READ_MAX)
		return -EBADMSG;
	cluster_pin_store(cluster, &store);
	if (store.source && buf_reserve(&bytes, (size_t)read->number) == 0)
		bytes.size = read_here(store.source, read, bytes.data);
	cluster_unpin_store(cluster, &store);
	const struct iovec iov = {.iov_base = bytes.data, .iov_len = bytes.size};
	return link->ops->send(link, reply_type(read), &iov, bytes.size > 0 ? 1 : 0, err);
}
