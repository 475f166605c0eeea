/*
 * A bounded, thread-safe cache of verified 64 KiB pages, shared by all segments.
 *
 * Cached pages are durable and immutable. Large reads bypass the cache (read.c), so that a scan
 * does not evict the working set.
 */
#ifndef PROTOFS_ENGINE_PART_PAGE_CACHE_H
#define PROTOFS_ENGINE_PART_PAGE_CACHE_H

#include <stddef.h>
#include <stdint.h>

struct page_key {
	uint32_t segment; /* number */
	uint32_t index;   /* of the page in its part */
	uint64_t start;   /* of the part */
};

struct page {
	struct page_key key;
	size_t size;
	uint8_t *data;
};

struct page_cache;

[[nodiscard]] int page_cache_new(uint64_t size_max, struct page_cache **ret);
void page_cache_free(struct page_cache *cache); /* accepts nullptr; no page may be pinned */

/* The page, pinned until page_unpin; nullptr if it is not cached. */
const struct page *page_cache_find(struct page_cache *cache, const struct page_key *key);
/* Records a read of KEY. True unless it is cached, or over NEAR_MAX recent reads were at or right before it. */
bool page_cache_is_isolated(struct page_cache *cache, const struct page_key *key,
			    unsigned near_max);
/* Takes over DATA (malloc'ed) and returns the page pinned; on error DATA is freed. -ENOMEM. */
[[nodiscard]] int page_cache_add(struct page_cache *cache, const struct page_key *key,
				 uint8_t *data, size_t size, const struct page **ret);
void page_unpin(struct page_cache *cache, const struct page *page);
/* Forgets a removed segment's pages, or all that are not pinned (0). */
void page_cache_drop(struct page_cache *cache, uint32_t segment);
void page_cache_stats(struct page_cache *cache, uint64_t *ret_hits, uint64_t *ret_misses,
		      uint64_t *ret_bytes);

#endif
