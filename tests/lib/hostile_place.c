/* A block store whose listings, metadata and data can disagree. */
#include "tests/lib/hostile_place.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/invariant.h"

static struct hostile_place *place_of(struct block_store *store)
{
	return (struct hostile_place *)store;
}

static size_t lower_bound(const struct hostile_place *place, const char *key)
{
	size_t i = 0;
	while (i < place->count && strcmp(place->blocks[i].key, key) < 0)
		i++;
	return i;
}

struct hostile_block *hostile_place_find(struct hostile_place *place, const char *key)
{
	size_t i = lower_bound(place, key);
	return i < place->count && strcmp(place->blocks[i].key, key) == 0 ? &place->blocks[i]
									  : NULL;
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

struct hostile_block *hostile_place_set(struct hostile_place *place, const char *key,
					const void *data, size_t size)
{
	size_t i = lower_bound(place, key);
	struct hostile_block *block = &place->blocks[i];
	if (i == place->count || strcmp(block->key, key) != 0) {
		if (place->count == HOSTILE_BLOCKS_MAX)
			return NULL;
		memmove(block + 1, block, (place->count - i) * sizeof(*block));
		place->count++;
		*block = (struct hostile_block){0};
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

void hostile_place_remove(struct hostile_place *place, struct hostile_block *block)
{
	size_t i = (size_t)(block - place->blocks);
	free(block->data);
	memmove(block, block + 1, (place->count - i - 1) * sizeof(*block));
	place->count--;
}

/* ---- The interface ---------------------------------------------------------------------------- */

static int begin(struct hostile_place *place, const char *key, struct reterr *err,
		 struct hostile_block **ret)
{
	(void)pthread_mutex_lock(&place->lock);
	*ret = key ? hostile_place_find(place, key) : NULL;
	if (place->requests++ >= place->requests_max)
		return reterr_set(err, -EACCES, "no more requests");
	if (*ret && (*ret)->error)
		return reterr_set(err, (*ret)->error, "%s is not given away", key);
	return 0;
}

static int end(struct hostile_place *place, int r)
{
	(void)pthread_mutex_unlock(&place->lock);
	return r;
}

static int hostile_put(struct block_store *store, const char *key, const void *data, size_t size,
		       uint64_t first_frame, struct reterr *err)
{
	struct hostile_place *place = place_of(store);
	struct hostile_block *block;
	int r = begin(place, key, err, &block);
	if (r == 0 && block)
		r = reterr_set(err, -EEXIST, "%s is there", key);
	if (r == 0) {
		block = hostile_place_set(place, key, data, size);
		r = block ? 0 : reterr_set(err, -ENOSPC, "the place is full");
	}
	if (r == 0)
		block->head.first_frame = first_frame;
	return end(place, r);
}

static int hostile_replace(struct block_store *store, const char *key, const void *data,
			   size_t size, struct reterr *err)
{
	struct hostile_place *place = place_of(store);
	struct hostile_block *block;
	int r = begin(place, key, err, &block);
	if (r == 0 && !hostile_place_set(place, key, data, size))
		r = reterr_set(err, -ENOSPC, "the place is full");
	return end(place, r);
}

static int hostile_get(struct block_store *store, const char *key, void *data, size_t size_max,
		       struct block_head *ret, struct reterr *err)
{
	struct hostile_place *place = place_of(store);
	struct hostile_block *block;
	int r = begin(place, key, err, &block);
	if (r == 0 && !block)
		r = reterr_set(err, -ENOENT, "there is no %s", key);
	if (r == 0 && block->size > size_max)
		r = reterr_set(err, -EFBIG, "%s is too large", key);
	if (r == 0) {
		*ret = block->head;
		ret->size = block->size; /* the bytes that came are counted by whoever gets them */
		memcpy(data, block->data, block->size);
	}
	return end(place, r);
}

static int hostile_get_range(struct block_store *store, const char *key, void *data, size_t size,
			     uint64_t offset, size_t *ret, struct reterr *err)
{
	struct hostile_place *place = place_of(store);
	struct hostile_block *block;
	int r = begin(place, key, err, &block);
	if (r == 0 && !block)
		r = reterr_set(err, -ENOENT, "there is no %s", key);
	if (r == 0) {
		uint64_t left = offset < block->size ? block->size - offset : 0;
		*ret = left < size ? (size_t)left : size;
		if (*ret)
			memcpy(data, block->data + offset, *ret);
	}
	return end(place, r);
}

static int hostile_head(struct block_store *store, const char *key, struct block_head *ret,
			struct reterr *err)
{
	struct hostile_place *place = place_of(store);
	struct hostile_block *block;
	int r = begin(place, key, err, &block);
	if (r == 0 && !block)
		r = reterr_set(err, -ENOENT, "there is no %s", key);
	if (r == 0)
		*ret = block->head;
	return end(place, r);
}

static int hostile_list(struct block_store *store, const char *prefix, const char *after,
			block_store_list_fn *fn, void *arg, struct reterr *err)
{
	struct hostile_place *place = place_of(store);
	struct hostile_block *block;
	char key[BLOCK_KEY_MAX + 1] = "";
	int r = begin(place, NULL, err, &block);
	strncpy(key, strcmp(after, prefix) > 0 ? after : prefix, BLOCK_KEY_MAX);
	size_t i = lower_bound(place, key);
	while (r == 0 && i < place->count &&
	       strncmp(place->blocks[i].key, prefix, strlen(prefix)) == 0) {
		uint64_t size = place->blocks[i].listed;
		memcpy(key, place->blocks[i].key, sizeof(key));
		if (strcmp(key, after) > 0) {
			(void)pthread_mutex_unlock(&place->lock);
			r = fn(arg, key, size);
			(void)pthread_mutex_lock(&place->lock);
		}
		for (i = lower_bound(place, key);
		     i < place->count && strcmp(place->blocks[i].key, key) <= 0;)
			i++;
	}
	return end(place, r);
}

static int hostile_delete(struct block_store *store, const char *key, struct reterr *err)
{
	struct hostile_place *place = place_of(store);
	struct hostile_block *block;
	int r = begin(place, key, err, &block);
	if (r == 0 && block)
		hostile_place_remove(place, block);
	return end(place, r);
}

static void hostile_status(struct block_store *store, struct block_store_status *ret)
{
	(void)store;
	*ret = (struct block_store_status){.place = "hostile", .conditional = true};
}

static void hostile_stop(struct block_store *store)
{
	(void)store;
}

static void hostile_free(struct block_store *store)
{
	(void)store;
}

void hostile_place_init(struct hostile_place *place)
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
	*place = (struct hostile_place){.base = {&ops}, .requests_max = UINT64_MAX};
	(void)pthread_mutex_init(&place->lock, NULL);
}

void hostile_place_done(struct hostile_place *place)
{
	for (size_t i = 0; i < place->count; i++)
		free(place->blocks[i].data);
	place->count = 0;
	(void)pthread_mutex_destroy(&place->lock);
}

void hostile_place_copy(const struct hostile_place *from, struct hostile_place *to)
{
	hostile_place_init(to);
	to->requests_max = from->requests_max;
	to->count = from->count;
	for (size_t i = 0; i < from->count; i++) {
		to->blocks[i] = from->blocks[i];
		to->blocks[i].data = NULL;
		hostile_block_give(&to->blocks[i], from->blocks[i].data, from->blocks[i].size);
	}
}
