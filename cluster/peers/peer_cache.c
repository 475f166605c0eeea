/*
 * A member asks each peer in turn, with or without a leader. A peer answers only from its own disk
 * and cache, and does not wait for a download, so members never wait for each other in a circle.
 *
 * Any failure is a miss, after which the caller reads from the cloud. A peer that has failed is
 * skipped for ten times as long as the failure took, so it costs a tenth of the time at most.
 */
#include "cluster/peers/peer_cache.h"

#include <errno.h>
#include <string.h>

#include "base/cond.h"
#include "cluster/runtime/running.h"

enum {
	ANSWER_MS = 5000,
	IDLE_MS =
		LINK_SILENCE_MS / 2, /* the server closes a connection that is silent for longer */
	SKIP_FACTOR = 10,
	SKIP_MIN_MS = 500,
};

/* ---- Client ---------------------------------------------------------------------------------- */

/* Waits for a free connection to NODE, which is at INDEX. NULL: the peer is being skipped. */
static struct cache_link *take_link(struct peer_cache *cache, unsigned index, uint32_t node)
{
	struct cache_peer *peer = &cache->peers[index];
	struct cache_link *found = NULL;

	(void)pthread_mutex_lock(&cache->lock);
	if (peer->node != node)
		peer->retry_ms = 0;
	peer->node = node;
	while (!found && clock_now_ms() >= peer->retry_ms) {
		for (unsigned i = 0; i < PEER_CACHE_LINKS && !found; i++)
			found = peer->links[i].taken ? NULL : &peer->links[i];
		if (found)
			found->taken = true;
		else
			(void)pthread_cond_wait(&cache->released, &cache->lock);
	}
	(void)pthread_mutex_unlock(&cache->lock);
	return found;
}

static void hang_up(struct cache_link *pooled)
{
	if (pooled->link)
		pooled->link->ops->free(pooled->link);
	pooled->link = NULL;
}

/* Sends READ on POOLED, which is connected first if necessary. BYTES keeps the payload of RET. */
static int exchange(struct cluster *cluster, const struct member *member, struct cache_link *pooled,
		    const struct message *read, struct buf *bytes, struct message *ret)
{
	struct link *link = NULL;
	int r = 0;

	if (!pooled->link) {
		r = cluster->net.dial(cluster->net.arg, member, &link, NULL);
		if (r < 0)
			return r;
		pooled->link = link;
		pooled->node = member->node;
		r = frame_handshake(cluster, link, NULL, NULL);
	}
	*ret = (struct message){.type = MESSAGE_READ_BYTES};
	if (r == 0 && pooled->link->version < MESSAGE_VERSION_TIER)
		return 0; /* the open connection remembers that */
	if (r == 0)
		r = frame_send(pooled->link, read, (struct slice){0}, NULL);
	if (r == 0)
		r = frame_receive(pooled->link, ANSWER_MS, bytes, ret, NULL);
	if (r == 0 && (ret->type != MESSAGE_READ_BYTES || ret->tail.size > read->number))
		r = -EBADMSG;
	if (r < 0)
		hang_up(pooled);
	return r;
}

/* Returns the bytes that the member at INDEX has, which may be none. */
static struct slice ask(struct peer_cache *cache, unsigned index, const struct member *member,
			const struct message *read, struct buf *bytes)
{
	struct cache_link *pooled = take_link(cache, index, member->node);
	const uint64_t began_ms = clock_now_ms();
	struct message answer = {0};

	if (!pooled)
		return answer.tail;
	if (pooled->node != member->node || began_ms - pooled->used_ms > IDLE_MS)
		hang_up(pooled);
	const bool reused = pooled->link != NULL;
	int r = exchange(cache->cluster, member, pooled, read, bytes, &answer);
	if (r == -EPIPE && reused) /* the peer was restarted, or has changed its role */
		r = exchange(cache->cluster, member, pooled, read, bytes, &answer);
	const uint64_t now_ms = pooled->used_ms = clock_now_ms();

	(void)pthread_mutex_lock(&cache->lock);
	pooled->taken = false;
	if (r < 0)
		cache->peers[index].retry_ms =
			now_ms + SKIP_MIN_MS + SKIP_FACTOR * (now_ms - began_ms);
	else if (answer.tail.size > 0)
		cache->first = index;
	(void)pthread_cond_broadcast(&cache->released);
	(void)pthread_mutex_unlock(&cache->lock);
	return r < 0 ? (struct slice){0} : answer.tail;
}

/* A UUID may be reused, so the request names the local segment's creator and creation time. */
static bool identify(struct cluster *cluster, const struct uuid *uuid, struct source_segment *ret)
{
	struct store_pin store;

	cluster_pin_store(cluster, &store);
	const bool found = store.source && store.source->ops->find(store.source, uuid, ret);
	cluster_unpin_store(cluster, &store);
	return found;
}

static int read_peers(struct remote_reader *reader, const struct uuid *segment, void *data,
		      size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	struct peer_cache *cache = (struct peer_cache *)reader;
	struct cluster *cluster = cache->cluster;
	CLEANUP(buf_done) struct buf bytes = {.max = LINK_FRAME_MAX};
	struct message read = {.type = MESSAGE_READ,
			       .number = size < CORE_CHUNK_MAX ? size : CORE_CHUNK_MAX};
	struct cluster_config config;

	/* An inherited segment has neither checksums nor an index here: it needs the objects' own. */
	if (!identify(cluster, segment, &read.segment) || read.segment.inherited)
		return reterr_set(err, -ENOENT, "the segment was removed or inherited");
	read.segment.length = offset;
	cluster_get_config(cluster, &config);
	(void)pthread_mutex_lock(&cache->lock);
	const unsigned first = cache->first;
	(void)pthread_mutex_unlock(&cache->lock);
	for (unsigned i = 0; i < config.count; i++) {
		const unsigned index = (first + i) % config.count;
		if (config.members[index].node == cluster->identity.node)
			continue;
		const struct slice found = ask(cache, index, &config.members[index], &read, &bytes);
		if (found.size == 0)
			continue;
		memcpy(data, found.data, found.size);
		*ret = found.size;
		return 0;
	}
	return reterr_set(err, -ENOENT, "no member that can be reached has them");
}

void peer_cache_init(struct peer_cache *cache, struct cluster *cluster)
{
	static const struct remote_reader_ops ops = {.read = read_peers};

	*cache = (struct peer_cache){.reader.ops = &ops, .cluster = cluster};
	(void)pthread_mutex_init(&cache->lock, NULL);
	cond_init_monotonic(&cache->released);
}

void peer_cache_done(struct peer_cache *cache)
{
	for (unsigned i = 0; i < MEMBERS_MAX; i++)
		for (unsigned k = 0; k < PEER_CACHE_LINKS; k++)
			hang_up(&cache->peers[i].links[k]);
	(void)pthread_cond_destroy(&cache->released);
	(void)pthread_mutex_destroy(&cache->lock);
}

struct remote_reader *cluster_peer_cache(struct cluster *cluster)
{
	return &cluster->peer_cache.reader;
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
	const struct source_segment *segment = &read->segment;
	const size_t size = (size_t)read->number;
	size_t got = 0;

	if (!source || !source->ops->read_cached || !has_segment(source, segment))
		return 0;
	int r = source->ops->read_local(source, &segment->uuid, data, size, segment->length, &got,
					NULL);
	if (r < 0)
		r = source->ops->read_cached(source, &segment->uuid, data, size, segment->length,
					     &got);
	return r == 0 && has_segment(source, segment) ? got : 0;
}

int peer_cache_serve(struct cluster *cluster, struct link *link, const struct message *read,
		     struct reterr *err)
{
	CLEANUP(buf_done) struct buf bytes = {.max = CORE_CHUNK_MAX};
	const struct message answer = {.type = MESSAGE_READ_BYTES};
	struct cluster_config config;
	struct store_pin store;

	/* A removed member's certificate may still be valid. */
	cluster_get_config(cluster, &config);
	if (!cluster_config_find(&config, link->peer))
		return -EPIPE;
	if (read->number == 0 || read->number > CORE_CHUNK_MAX)
		return -EBADMSG;
	if (buf_reserve(&bytes, (size_t)read->number) == 0) {
		cluster_pin_store(cluster, &store);
		bytes.size = read_here(store.source, read, bytes.data);
		cluster_unpin_store(cluster, &store);
	}
	return frame_send(link, &answer, buf_slice(&bytes), err);
}
