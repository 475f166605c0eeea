/* A reference-counted LRU cache of parsed atoms. */
#include "fs/atoms/tree_cache.h"

#include <errno.h>
#include <stddef.h>
#include <stdlib.h>

#include "base/lock.h"

constexpr int SLOTS = 32;

/* Memory limit of unpinned trees. A larger tree is freed by its last user. */
constexpr size_t IDLE_SIZE_MAX = 64 << 20;

struct kept {
	struct cached_tree shown; /* must be first: callers hold its address */
	size_t size;
	unsigned users; /* Protected by the cache's lock. */
	bool listed;    /* it is in a slot */
	uint64_t used;  /* tick of the last use */
};

struct tree_cache {
	struct mutex lock; /* leaf lock; protects the fields below */
	struct kept *slots[SLOTS];
	size_t size;
	uint64_t tick;
};

int tree_cache_new(struct tree_cache **ret)
{
	struct tree_cache *cache = calloc(1, sizeof(*cache));
	if (!cache)
		return -ENOMEM;
	mutex_init(&cache->lock, "fs.tree_cache");
	*ret = cache;
	return 0;
}

static void kept_free(struct kept *kept)
{
	atom_tree_free(kept->shown.tree);
	free(kept);
}

void tree_cache_free(struct tree_cache *cache)
{
	if (!cache)
		return;
	for (size_t i = 0; i < SLOTS; i++) {
		if (cache->slots[i])
			kept_free(cache->slots[i]);
	}
	mutex_done(&cache->lock);
	free(cache);
}

/* Evicts the tree in SLOT, which its last user frees. The caller holds the lock. */
static void slot_clear(struct tree_cache *cache, struct kept **slot)
{
	mutex_assert_held(&cache->lock);
	struct kept *kept = *slot;
	*slot = nullptr;
	cache->size -= kept->size;
	kept->listed = false;
	if (kept->users == 0)
		kept_free(kept);
}

/* Evicts in LRU order until a slot and SIZE bytes are free. The caller holds the lock. */
static struct kept **slot_make(struct tree_cache *cache, size_t size)
{
	mutex_assert_held(&cache->lock);
	for (;;) {
		struct kept **empty = nullptr, **oldest = nullptr;
		for (size_t i = 0; i < SLOTS; i++) {
			struct kept **slot = &cache->slots[i];
			if (!*slot)
				empty = slot;
			else if (!oldest || (*slot)->used < (*oldest)->used)
				oldest = slot;
		}
		if (empty && cache->size + size <= IDLE_SIZE_MAX)
			return empty;
		slot_clear(cache, oldest);
	}
}

const struct cached_tree *tree_cache_get(struct tree_cache *cache, uint32_t segment,
					 uint64_t address)
{
	struct kept *found = nullptr;

	mutex_lock(&cache->lock);
	for (size_t i = 0; i < SLOTS && !found; i++) {
		struct kept *kept = cache->slots[i];
		if (kept && kept->shown.segment == segment && address >= kept->shown.begin &&
		    address < kept->shown.end)
			found = kept;
	}
	if (found) {
		found->users++;
		found->used = ++cache->tick;
	}
	mutex_unlock(&cache->lock);
	return found ? &found->shown : nullptr;
}

int tree_cache_add(struct tree_cache *cache, const struct cached_tree *wanted,
		   const struct cached_tree **ret)
{
	struct kept *kept = malloc(sizeof(*kept));
	if (!kept) {
		atom_tree_free(wanted->tree);
		return -ENOMEM;
	}
	*kept = (struct kept){
		.shown = *wanted,
		.size = atom_tree_size(wanted->tree),
		.users = 1,
	};
	mutex_lock(&cache->lock);
	kept->used = ++cache->tick;
	if (kept->size <= IDLE_SIZE_MAX) {
		*slot_make(cache, kept->size) = kept;
		kept->listed = true;
		cache->size += kept->size;
	}
	mutex_unlock(&cache->lock);
	*ret = &kept->shown;
	return 0;
}

void tree_cache_put(struct tree_cache *cache, const struct cached_tree *tree)
{
	if (!tree)
		return;
	struct kept *kept = (struct kept *)(uintptr_t)tree;
	mutex_lock(&cache->lock);
	bool last = --kept->users == 0 && !kept->listed;
	mutex_unlock(&cache->lock);
	if (last)
		kept_free(kept);
}
