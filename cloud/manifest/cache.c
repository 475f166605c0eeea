/* Fetches manifests in waves, and keeps a bounded number of them. */
#include "cloud/manifest/cache.h"

#include <errno.h>
#include <stdlib.h>

#include "cloud/backend/block_wave.h"
#include "cloud/manifest/chain.h"

constexpr int ENTRIES_MAX = 1 << 18; /* of all lists, before a wave */

struct fetch {
	struct manifest_cache *cache;
	struct block_store *store;
	uint64_t n;
};

static void drop(struct cached_manifest **slot)
{
	if (*slot)
		manifest_done(&(*slot)->manifest);
	free(*slot);
	*slot = nullptr;
}

void manifest_cache_done(struct manifest_cache *cache)
{
	for (size_t i = 0; i < MANIFEST_CACHE_SLOTS; i++)
		drop(&cache->slots[i]);
}

static const struct cached_manifest *find(const struct manifest_cache *cache, uint64_t n)
{
	const struct cached_manifest *found = cache->slots[n % MANIFEST_CACHE_SLOTS];
	return found && found->manifest.n == n ? found : nullptr;
}

static size_t count_entries(const struct manifest_cache *cache)
{
	size_t count = 0;

	for (size_t i = 0; i < MANIFEST_CACHE_SLOTS; i++)
		if (cache->slots[i])
			count += cache->slots[i]->manifest.segment_count +
				 cache->slots[i]->manifest.lost.count +
				 cache->slots[i]->manifest.history.records.size /
					 sizeof(struct manifest_segment);
	return count;
}

/* A predecessor may never be needed, so its error waits until it is. */
static int fetch_one(void *arg, size_t index, struct reterr *err)
{
	const struct fetch *fetch = arg;
	const uint64_t n = fetch->n - index;
	struct cached_manifest **slot = &fetch->cache->slots[n % MANIFEST_CACHE_SLOTS];
	struct cached_manifest *got = calloc(1, sizeof(*got));

	const int r = got ? manifest_get(fetch->store, n, err, &got->manifest, &got->hash, nullptr)
			  : reterr_set(err, -ENOMEM, "out of memory for a manifest");
	if (r < 0) {
		free(got);
		return index == 0 ? r : 0;
	}
	drop(slot);
	*slot = got;
	return 0;
}

int manifest_cache_get(struct manifest_cache *cache, struct block_store *store, uint64_t n,
		       uint64_t floor, struct reterr *err, const struct cached_manifest **ret)
{
	if (!find(cache, n)) {
		const size_t width = block_wave_width(store);
		size_t count = 1;
		if (count_entries(cache) > ENTRIES_MAX)
			manifest_cache_done(cache);
		while (count < width && floor + count <= n && !find(cache, n - count))
			count++;
		const int r = block_wave(count, fetch_one, &(struct fetch){cache, store, n}, err);
		if (r < 0)
			return r;
	}
	*ret = cache->slots[n % MANIFEST_CACHE_SLOTS];
	return 0;
}
