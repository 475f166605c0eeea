/* Sends and receives consensus messages on a link, and exchanges HELLO. */
#include "cluster/peers/peers.h"

#include <errno.h>
#include <string.h>

#include "base/invariant.h"
#include "cluster/runtime/events.h"

constexpr int KEY_ID_SIZE_MAX = 32;

int frame_send(struct link *link, const struct message *message, struct slice tail,
	       struct reterr *err)
{
	uint8_t head[MESSAGE_HEAD_MAX];
	struct iovec iov[2] = {
		{.iov_base = head, .iov_len = message_write(message, head)},
		{.iov_base = (void *)(uintptr_t)tail.data, .iov_len = tail.size},
	};

	return link->ops->send(link, message->type, iov, tail.size > 0 ? 2 : 1, err);
}

int frame_receive(struct link *link, unsigned timeout_ms, struct buf *bytes, struct message *ret,
		  struct reterr *err)
{
	uint8_t type;

	buf_clear(bytes);
	int r = link->ops->receive(link, timeout_ms, &type, bytes, err);
	if (r < 0)
		return r;
	r = message_read(type, buf_slice(bytes), ret);
	return r < 0 ? reterr_set(err, r, "member %u has sent a malformed message", link->peer) : 0;
}

/*
 * The tail of HELLO: the hash of the cloud URL, if there is one. If the bucket is encrypted, the
 * key ID follows, and the hash of no URL is zeros.
 */
static struct slice cloud_of(struct cluster *cluster, struct hash *hash)
{
	mutex_lock(&cluster->lock);
	const char *url = cluster->options.cloud;
	mutex_unlock(&cluster->lock);

	if (url)
		*hash = hash_of(url, strlen(url));
	return (struct slice){.data = (const uint8_t *)hash, .size = url ? sizeof(*hash) : 0};
}

/* A mismatch is only reported, and all data is then replicated as bytes. */
static void compare_clouds(struct cluster *cluster, struct link *link, struct slice theirs)
{
	struct reterr why;
	struct hash hash;
	const struct slice ours = cloud_of(cluster, &hash);

	if (ours.size == theirs.size &&
	    (ours.size == 0 || memcmp(ours.data, theirs.data, ours.size) == 0)) {
		link->adopts = cluster->options.evicts;
		return;
	}
	(void)reterr_set(&why, -EINVAL,
			 "member %u and this one use different buckets, so the upload stops after "
			 "a failover: give all members the same `cloud =` in cloud.conf",
			 link->peer);
	cluster_report(cluster, &why);
}

static uint64_t oldest_version(const struct cluster *cluster)
{
	return atomic_load(&cluster->format) == FORMAT_CURRENT ? MESSAGE_VERSION
							       : MESSAGE_VERSION_PREVIOUS;
}

static int send_hello(struct cluster *cluster, struct link *link, struct reterr *err)
{
	const struct message hello = {.type = MESSAGE_HELLO,
				      .from = oldest_version(cluster),
				      .to = MESSAGE_VERSION + 1,
				      .uuid = cluster->identity.cluster};
	const struct slice key_id = cluster->options.key_id;
	uint8_t tail[HASH_SIZE + KEY_ID_SIZE_MAX];
	struct hash hash = {};
	const struct slice cloud = cloud_of(cluster, &hash);

	if (key_id.size == 0)
		return frame_send(link, &hello, cloud, err);
	invariant(key_id.size <= KEY_ID_SIZE_MAX);
	memcpy(tail, hash.bytes, HASH_SIZE);
	memcpy(tail + HASH_SIZE, key_id.data, key_id.size);
	return frame_send(link, &hello,
			  (struct slice){.data = tail, .size = HASH_SIZE + key_id.size}, err);
}

/* Cuts the key ID off TAIL. A leader without the key could neither read the bucket nor upload. */
static int check_key(struct cluster *cluster, const struct link *link, struct slice *tail,
		     struct reterr *err)
{
	const struct slice ours = cluster->options.key_id;
	const size_t size = tail->size > HASH_SIZE ? tail->size - HASH_SIZE : 0;
	static const struct hash no_cloud;
	struct reterr why;

	if (size == ours.size &&
	    (size == 0 || memcmp(ours.data, tail->data + HASH_SIZE, size) == 0)) {
		if (size > 0)
			tail->size = memcmp(tail->data, no_cloud.bytes, HASH_SIZE) == 0 ? 0
											: HASH_SIZE;
		return 0;
	}
	(void)reterr_set(&why, -EPROTO,
			 "member %u and this one do not have the same key for the bucket: remove "
			 "the member that lacks it, and let an empty store join",
			 link->peer);
	cluster_report(cluster, &why);
	return reterr_set(err, why.code, "%s", why.text);
}

static int refuse_version(struct cluster *cluster, const struct link *link,
			  const struct message *hello, struct reterr *err)
{
	struct reterr why;

	if (hello->from > MESSAGE_VERSION)
		(void)reterr_set(&why, -EPROTO,
				 "member %u has a newer format: upgrade protofs on this member",
				 link->peer);
	else
		(void)reterr_set(
			&why, -EPROTO,
			"member %u is refused, because its protofs is too old for this cluster: install this member's version there",
			link->peer);
	cluster_report(cluster, &why);
	return reterr_set(err, why.code, "%s", why.text);
}

static int check_hello(struct cluster *cluster, struct link *link, const struct message *hello,
		       struct reterr *err)
{
	if (hello->type != MESSAGE_HELLO || !uuid_equal(&hello->uuid, &cluster->identity.cluster))
		return reterr_set(err, -EPROTO, "member %u belongs to another cluster", link->peer);
	if (hello->from > MESSAGE_VERSION || hello->to <= oldest_version(cluster))
		return refuse_version(cluster, link, hello, err);
	if (hello->from == MESSAGE_VERSION)
		atomic_store(&cluster->format, FORMAT_CURRENT);
	link->version = hello->to > MESSAGE_VERSION ? MESSAGE_VERSION : hello->to - 1;
	struct slice tail = hello->tail;
	const int r = check_key(cluster, link, &tail, err);
	if (r == 0)
		compare_clouds(cluster, link, tail);
	return r;
}

int frame_hello(struct cluster *cluster, struct link *link, const struct message *first,
		struct reterr *err)
{
	CLEANUP(buf_done) struct buf bytes = {.max = LINK_FRAME_MAX};
	struct message hello;

	if (first) {
		int r = check_hello(cluster, link, first, err);
		return r < 0 ? r : send_hello(cluster, link, err);
	}
	int r = send_hello(cluster, link, err);
	if (r == 0)
		r = frame_receive(link, LINK_SILENCE_MS, &bytes, &hello, err);
	return r < 0 ? r : check_hello(cluster, link, &hello, err);
}
