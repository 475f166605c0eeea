/* A block store whose listings, metadata and data can disagree. */
#include "tests/lib/hostile_store.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/invariant.h"

static struct hostile_store *remote_of(struct block_store *store)
{
	return (struct hostile_store *)store;
}

static size_t lower_bound(const struct hostile_store *remote, const char *key)
{
	size_t i = 0;
	while (i < remote->count && strcmp(remote->blocks[i].key, key) < 0)
		i++;
	return i;
}

struct hostile_block *hostile_store_find(struct hostile_store *remote, const char *key)
{
	size_t i = lower_bound(remote, key);
	return i < remote->count && strcmp(remote->blocks[i].key, key) == 0 ? &remote->blocks[i]
									    : nullptr;
}

void hostile_block_give(struct hostile_block *block, const void *data, size_t size)
{
	uint8_t *copy = malloc(size + 1);
	invariant(copy);
	if (size)
		memcpy(copy, data, size);
	free(block->data);
	block->data = copy;
	block->size = size;
}

struct hostile_block *hostile_store_set(struct hostile_store *remote, const char *key,
					const void *data, size_t size)
{
	size_t i = lower_bound(remote, key);
	struct hostile_block *block = &remote->blocks[i];
	if (i == remote->count || strcmp(block->key, key) != 0) {
		if (remote->count == HOSTILE_BLOCKS_MAX)
			return nullptr;
		memmove(block + 1, block, (remote->count - i) * sizeof(*block));
		remote->count++;
		*block = (struct hostile_block){};
		strncpy(block->key, key, BLOCK_KEY_MAX);
	}
	hostile_block_give(block, data, size);
	block->listed = size;
	block->head = (struct block_head){.size = size,
					  .first_frame = BLOCK_NO_FRAME,
					  .hash = hash_of(data, size),
					  .recorded = true};
	return block;
}

void hostile_store_remove(struct hostile_store *remote, struct hostile_block *block)
{
	size_t i = (size_t)(block - remote->blocks);
	free(block->data);
	memmove(block, block + 1, (remote->count - i - 1) * sizeof(*block));
	remote->count--;
}

/* ---- The interface ---------------------------------------------------------------------------- */

static int begin(struct hostile_store *remote, const char *key, struct reterr *err,
		 struct hostile_block **ret)
{
	(void)pthread_mutex_lock(&remote->lock);
	*ret = key ? hostile_store_find(remote, key) : nullptr;
	if (remote->requests++ >= remote->requests_max)
		return reterr_set(err, -EACCES, "no more requests");
	if (*ret && (*ret)->error)
		return reterr_set(err, (*ret)->error, "access to %s fails", key);
	return 0;
}

static int end(struct hostile_store *remote, int r)
{
	(void)pthread_mutex_unlock(&remote->lock);
	return r;
}

static int hostile_put(struct block_store *store, const char *key, const void *data, size_t size,
		       uint64_t first_frame, struct reterr *err)
{
	struct hostile_store *remote = remote_of(store);
	struct hostile_block *block;
	int r = begin(remote, key, err, &block);
	if (r == 0 && block)
		r = reterr_set(err, -EEXIST, "%s is there", key);
	if (r == 0) {
		block = hostile_store_set(remote, key, data, size);
		r = block ? 0 : reterr_set(err, -ENOSPC, "the remote is full");
	}
	if (r == 0)
		block->head.first_frame = first_frame;
	return end(remote, r);
}

static int hostile_replace(struct block_store *store, const char *key, const void *data,
			   size_t size, struct reterr *err)
{
	struct hostile_store *remote = remote_of(store);
	struct hostile_block *block;
	int r = begin(remote, key, err, &block);
	if (r == 0 && !hostile_store_set(remote, key, data, size))
		r = reterr_set(err, -ENOSPC, "the remote is full");
	return end(remote, r);
}

static int hostile_get(struct block_store *store, const char *key, void *data, size_t size_max,
		       struct block_head *ret, struct reterr *err)
{
	struct hostile_store *remote = remote_of(store);
	struct hostile_block *block;
	int r = begin(remote, key, err, &block);
	if (r == 0 && !block)
		r = reterr_set(err, -ENOENT, "there is no %s", key);
	if (r == 0 && block->size > size_max)
		r = reterr_set(err, -EFBIG, "%s is too large", key);
	if (r == 0) {
		*ret = block->head;
		ret->size = block->size; /* the size actually delivered, not the listed one */
		memcpy(data, block->data, block->size);
	}
	return end(remote, r);
}

static int hostile_get_range(struct block_store *store, const char *key, void *data, size_t size,
			     uint64_t offset, size_t *ret, struct reterr *err)
{
	struct hostile_store *remote = remote_of(store);
	struct hostile_block *block;
	int r = begin(remote, key, err, &block);
	if (r == 0 && !block)
		r = reterr_set(err, -ENOENT, "there is no %s", key);
	if (r == 0) {
		uint64_t left = offset < block->size ? block->size - offset : 0;
		*ret = left < size ? (size_t)left : size;
		if (*ret)
			memcpy(data, block->data + offset, *ret);
	}
	return end(remote, r);
}

static int hostile_head(struct block_store *store, const char *key, struct block_head *ret,
			struct reterr *err)
{
	struct hostile_store *remote = remote_of(store);
	struct hostile_block *block;
	int r = begin(remote, key, err, &block);
	if (r == 0 && !block)
		r = reterr_set(err, -ENOENT, "there is no %s", key);
	if (r == 0)
		*ret = block->head;
	return end(remote, r);
}

static int hostile_list(struct block_store *store, const char *prefix, const char *after,
			block_store_list_fn *fn, void *arg, struct reterr *err)
{
	struct hostile_store *remote = remote_of(store);
	struct hostile_block *block;
	char key[BLOCK_KEY_MAX + 1] = "";
	int r = begin(remote, nullptr, err, &block);
	strncpy(key, strcmp(after, prefix) > 0 ? after : prefix, BLOCK_KEY_MAX);
	size_t i = lower_bound(remote, key);
	while (r == 0 && i < remote->count &&
	       strncmp(remote->blocks[i].key, prefix, strlen(prefix)) == 0) {
		uint64_t size = remote->blocks[i].listed;
		memcpy(key, remote->blocks[i].key, sizeof(key));
		if (strcmp(key, after) > 0) {
			(void)pthread_mutex_unlock(&remote->lock);
			r = fn(arg, key, size);
			(void)pthread_mutex_lock(&remote->lock);
		}
		for (i = lower_bound(remote, key);
		     i < remote->count && strcmp(remote->blocks[i].key, key) <= 0;)
			i++;
	}
	return end(remote, r);
}

static int hostile_delete(struct block_store *store, const char *key, struct reterr *err)
{
	struct hostile_store *remote = remote_of(store);
	struct hostile_block *block;
	int r = begin(remote, key, err, &block);
	if (r == 0 && block)
		hostile_store_remove(remote, block);
	return end(remote, r);
}

static void hostile_status(struct block_store *, struct block_store_status *ret)
{
	*ret = (struct block_store_status){.place = "hostile", .conditional = true};
}

static void hostile_stop(struct block_store *)
{
}

static void hostile_free(struct block_store *)
{
}

void hostile_store_init(struct hostile_store *remote)
{
	static const struct block_store_ops ops = {
		.name = "hostile",
		.put = hostile_put,
		.replace = hostile_replace,
		.get = hostile_get,
		.get_range = hostile_get_range,
		.head = hostile_head,
		.list = hostile_list,
		.delete = hostile_delete,
		.status = hostile_status,
		.stop = hostile_stop,
		.free = hostile_free,
	};
	*remote = (struct hostile_store){.base = {&ops}, .requests_max = UINT64_MAX};
	(void)pthread_mutex_init(&remote->lock, nullptr);
}

void hostile_store_done(struct hostile_store *remote)
{
	for (size_t i = 0; i < remote->count; i++)
		free(remote->blocks[i].data);
	remote->count = 0;
	(void)pthread_mutex_destroy(&remote->lock);
}

void hostile_store_copy(const struct hostile_store *from, struct hostile_store *to)
{
	hostile_store_init(to);
	to->requests_max = from->requests_max;
	to->count = from->count;
	for (size_t i = 0; i < from->count; i++) {
		to->blocks[i] = from->blocks[i];
		to->blocks[i].data = nullptr;
		hostile_block_give(&to->blocks[i], from->blocks[i].data, from->blocks[i].size);
	}
}
