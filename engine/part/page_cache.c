/* A fixed-size cache of verified pages, with CLOCK replacement. */
#include "engine/part/page_cache.h"

#include <errno.h>
#include <stdlib.h>

#include "base/hash_table.h"
#include "base/invariant.h"
#include "base/lock.h"
#include "engine/part/format.h"

/* The clock hand evicts the first slot that is neither pinned nor recently used. */
struct slot {
	struct page page; /* first: a pinned page's address leads back here */
	unsigned pins;
	bool used;
	bool stale; /* dropped while pinned: freed by the last unpin */
	struct hash_link link;
};

struct page_cache {
	struct mutex lock; /* of all below */
	struct slot *slots;
	struct hash_table by_key;
	uint32_t slot_count;
	uint32_t hand;
	struct page_key recent[4]; /* a ring, for page_cache_is_isolated() */
	size_t recent_next;
	uint64_t hits, misses, bytes;
};

int page_cache_new(uint64_t size_max, struct page_cache **ret)
{
	struct page_cache *cache = calloc(1, sizeof(*cache));
	if (!cache)
		return -ENOMEM;
	uint64_t slots = size_max / PART_PAGE_SIZE;
	cache->slot_count = slots < 16 ? 16 : slots > 1 << 20 ? 1 << 20 : (uint32_t)slots;
	cache->slots = calloc(cache->slot_count, sizeof(*cache->slots));
	if (!cache->slots) {
		free(cache);
		return -ENOMEM;
	}
	mutex_init(&cache->lock, "engine.page_cache");
	*ret = cache;
	return 0;
}

void page_cache_free(struct page_cache *cache)
{
	if (!cache)
		return;
	for (uint32_t i = 0; i < cache->slot_count; i++) {
		invariant(cache->slots[i].pins == 0);
		free(cache->slots[i].page.data);
	}
	mutex_done(&cache->lock);
	free(cache->slots);
	hash_table_done(&cache->by_key);
	free(cache);
}

static struct slot *find_locked(struct page_cache *cache, const struct page_key *key)
{
	mutex_assert_held(&cache->lock);
	return HASH_ENTRY(hash_table_find(&cache->by_key, key, sizeof(*key)), struct slot, link);
}

const struct page *page_cache_find(struct page_cache *cache, const struct page_key *key)
{
	mutex_lock(&cache->lock);
	struct slot *slot = find_locked(cache, key);
	if (slot) {
		slot->pins++;
		slot->used = true;
		cache->hits++;
	} else {
		cache->misses++;
	}
	mutex_unlock(&cache->lock);
	return slot ? &slot->page : nullptr;
}

bool page_cache_is_isolated(struct page_cache *cache, const struct page_key *key, unsigned near_max)
{
	unsigned near = 0;

	mutex_lock(&cache->lock);
	bool isolated = !find_locked(cache, key);
	for (size_t i = 0; isolated && i < ARRAY_SIZE(cache->recent); i++) {
		const struct page_key *recent = &cache->recent[i];
		near += recent->segment == key->segment && recent->start == key->start &&
			(recent->index == key->index || recent->index + 1 == key->index);
		isolated = near <= near_max;
	}
	cache->recent[cache->recent_next++ % ARRAY_SIZE(cache->recent)] = *key;
	mutex_unlock(&cache->lock);
	return isolated;
}

static void release_locked(struct page_cache *cache, struct slot *slot)
{
	mutex_assert_held(&cache->lock);
	cache->bytes -= slot->page.size;
	free(slot->page.data);
	*slot = (struct slot){};
}

/* An empty slot; nullptr if everything is pinned. */
static struct slot *evict_locked(struct page_cache *cache)
{
	mutex_assert_held(&cache->lock);
	for (uint32_t steps = 0; steps < 2 * cache->slot_count; steps++) {
		struct slot *slot = &cache->slots[cache->hand];
		cache->hand = (cache->hand + 1) % cache->slot_count;
		if (!slot->page.data)
			return slot;
		if (slot->pins)
			continue;
		if (slot->used) {
			slot->used = false;
			continue;
		}
		hash_table_remove(&cache->by_key, &slot->link);
		release_locked(cache, slot);
		return slot;
	}
	return nullptr;
}

int page_cache_add(struct page_cache *cache, const struct page_key *key, uint8_t *data, size_t size,
		   const struct page **ret)
{
	mutex_lock(&cache->lock);
	struct slot *slot = find_locked(cache, key);
	if (slot) {
		free(data); /* another reader was faster */
	} else {
		slot = evict_locked(cache);
		if (!slot) {
			mutex_unlock(&cache->lock);
			free(data);
			return -ENOMEM;
		}
		*slot = (struct slot){.page = {.key = *key, .size = size, .data = data}};
		hash_table_insert(&cache->by_key, &slot->link, &slot->page.key, sizeof(*key));
		cache->bytes += size;
	}
	slot->pins++;
	slot->used = true;
	mutex_unlock(&cache->lock);
	*ret = &slot->page;
	return 0;
}

static struct slot *slot_of(struct page_cache *cache, const struct page *page)
{
	size_t offset = (size_t)((const char *)page - (const char *)cache->slots);
	return &cache->slots[offset / sizeof(struct slot)];
}

void page_unpin(struct page_cache *cache, const struct page *page)
{
	mutex_lock(&cache->lock);
	struct slot *slot = slot_of(cache, page);
	invariant(slot->pins > 0);
	if (--slot->pins == 0 && slot->stale)
		release_locked(cache, slot);
	mutex_unlock(&cache->lock);
}

void page_cache_drop(struct page_cache *cache, uint32_t segment)
{
	mutex_lock(&cache->lock);
	for (uint32_t i = 0; i < cache->slot_count; i++) {
		struct slot *slot = &cache->slots[i];
		if (!slot->page.data || slot->stale ||
		    (segment && slot->page.key.segment != segment))
			continue;
		if (slot->pins && !segment)
			continue;
		hash_table_remove(&cache->by_key, &slot->link);
		if (slot->pins)
			slot->stale = true;
		else
			release_locked(cache, slot);
	}
	mutex_unlock(&cache->lock);
}

void page_cache_stats(struct page_cache *cache, uint64_t *ret_hits, uint64_t *ret_misses,
		      uint64_t *ret_bytes)
{
	mutex_lock(&cache->lock);
	*ret_hits = cache->hits;
	*ret_misses = cache->misses;
	*ret_bytes = cache->bytes;
	mutex_unlock(&cache->lock);
}
