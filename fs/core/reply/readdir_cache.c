/* Tracks the kernel's readdir caches in a direct-mapped table; readdir_cache.h has the rules. */
#include "fs/core/reply/readdir_cache.h"

#include <errno.h>
#include <linux/fuse.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/lock.h"

enum cache_state { CACHE_EMPTY, CACHE_FILLING, CACHE_OUTDATED, CACHE_COMPLETE };

struct slot {
	uint64_t id;
	uint64_t serial;   /* of the latest request */
	uint64_t since_ms; /* of the latest open that found no complete cache */
	/* While FILLING: the offset after the entries sent so far, and the bytes in their last page. */
	uint64_t end;
	uint32_t page_used;
	enum cache_state state;
	bool acquired;
};

struct readdir_cache {
	readdir_cache_drop_fn *drop;
	void *arg;
	uint32_t page_size;
	struct mutex lock; /* protects the fields below */
	uint64_t serial;
	struct slot slots[READDIR_CACHE_SLOTS];
};

int readdir_cache_new(readdir_cache_drop_fn *drop, void *arg, struct readdir_cache **ret)
{
	struct readdir_cache *cache = calloc(1, sizeof(*cache));
	if (!cache)
		return -ENOMEM;
	cache->drop = drop;
	cache->arg = arg;
	cache->page_size = (uint32_t)sysconf(_SC_PAGESIZE);
	mutex_init(&cache->lock, "fs.readdir_cache");
	*ret = cache;
	return 0;
}

void readdir_cache_free(struct readdir_cache *cache)
{
	if (!cache)
		return;
	mutex_done(&cache->lock);
	free(cache);
}

/* Locks the table. The slot may belong to another directory, unless ID has acquired it. */
static struct slot *lock_slot(struct readdir_cache *cache, uint64_t id)
{
	mutex_lock(&cache->lock);
	return &cache->slots[id % READDIR_CACHE_SLOTS];
}

static void make_empty(const struct readdir_cache *cache, struct slot *slot)
{
	if (slot->state != CACHE_EMPTY)
		cache->drop(cache->arg, slot->id);
	slot->state = CACHE_EMPTY;
}

static bool has_expired(const struct slot *slot, uint64_t now_ms)
{
	return slot->state == CACHE_COMPLETE && now_ms > slot->since_ms + READDIR_CACHE_AGE_MAX_MS;
}

bool readdir_cache_acquire(struct readdir_cache *cache, uint64_t id, uint64_t now_ms)
{
	struct slot *slot = lock_slot(cache, id);
	const bool is_free = !slot->acquired;

	if (is_free) {
		if (slot->id != id || has_expired(slot, now_ms))
			make_empty(cache, slot);
		if (slot->state != CACHE_COMPLETE)
			slot->since_ms = now_ms;
		slot->id = id;
		slot->acquired = true;
	}
	mutex_unlock(&cache->lock);
	return is_free;
}

void readdir_cache_release(struct readdir_cache *cache, uint64_t id)
{
	lock_slot(cache, id)->acquired = false;
	mutex_unlock(&cache->lock);
}

bool readdir_cache_is_complete(struct readdir_cache *cache, uint64_t id)
{
	const bool is_complete = lock_slot(cache, id)->state == CACHE_COMPLETE;
	mutex_unlock(&cache->lock);
	return is_complete;
}

void readdir_cache_begin(struct readdir_cache *cache, struct readdir_cache_read *read)
{
	struct slot *slot = lock_slot(cache, read->id);

	read->serial = slot->serial = ++cache->serial;
	if (read->offset == 0 && slot->state != CACHE_OUTDATED) {
		slot->state = CACHE_FILLING;
		slot->end = 0;
		slot->page_used = 0;
	}
	mutex_unlock(&cache->lock);
}

/* Counts the entries of REPLY that continue the cache. The kernel does not split an entry between pages. */
static void append(const struct readdir_cache *cache, struct slot *slot,
		   const struct readdir_cache_read *read, struct slice reply)
{
	const size_t prefix = read->plus ? sizeof(struct fuse_entry_out) : 0;
	uint64_t offset = read->offset;

	for (size_t at = prefix; at < reply.size;) {
		struct fuse_dirent entry;
		memcpy(&entry, reply.data + at, sizeof(entry));
		const uint32_t size = (uint32_t)FUSE_DIRENT_SIZE(&entry);
		if (offset == slot->end) {
			const bool fits = slot->page_used + size <= cache->page_size;
			slot->page_used = fits ? slot->page_used + size : size;
			slot->end = entry.off;
		}
		offset = entry.off;
		at += size + prefix;
	}
}

void readdir_cache_reply(struct readdir_cache *cache, const struct readdir_cache_read *read,
			 struct slice reply)
{
	struct slot *slot = lock_slot(cache, read->id);

	/* Only an interrupted request can be overtaken, and its reply is discarded. */
	if (slot->serial == read->serial && slot->state != CACHE_COMPLETE) {
		if (reply.size > 0)
			append(cache, slot, read, reply);
		else if (slot->state == CACHE_FILLING && slot->end == read->offset &&
			 slot->page_used < cache->page_size)
			slot->state = CACHE_COMPLETE;
		else
			make_empty(cache, slot);
	}
	mutex_unlock(&cache->lock);
}

void readdir_cache_changed(struct readdir_cache *cache, uint64_t id)
{
	struct slot *slot = lock_slot(cache, id);

	if (slot->id == id && slot->state == CACHE_FILLING) {
		/* The drop is deferred, because the kernel never completes a cache whose last page is missing. */
		slot->state = CACHE_OUTDATED;
	} else if (slot->id == id && slot->state == CACHE_COMPLETE) {
		/*
		 * The kernel does not exclude readers from a moved directory, or after an interrupt. So
		 * the drop may wait for a page, and a reader may meanwhile begin a new cache.
		 */
		const uint64_t serial = slot->serial;
		mutex_unlock(&cache->lock);
		cache->drop(cache->arg, id);
		mutex_lock(&cache->lock);
		if (slot->serial == serial)
			slot->state = CACHE_EMPTY;
	}
	mutex_unlock(&cache->lock);
}
