/*
 * The write buffers that were committed last. A direct write leaves nothing in the page cache, so
 * the uploader and the followers would otherwise read every byte back, at half of the disk's speed.
 *
 * An open part passes on each chunk that it no longer needs, without copying it. The chunks form a
 * queue, and the oldest leave when it is full, or after RECENT_KEEP_MS. Readers do not register, and
 * nothing waits for them.
 *
 *  1. A chunk has only whole pages that are durable, and that no write refers to any more.
 *  2. Each page is verified whenever it is read. A mismatch is a miss, so the reader goes to the disk.
 *  3. A chunk that is being read stays. If it is the oldest of a full queue, the new one is refused.
 *
 * All functions are thread-safe, and may be called under a segment's lock.
 */
#ifndef PROTOFS_ENGINE_PART_RECENT_H
#define PROTOFS_ENGINE_PART_RECENT_H

#include <protofs/clock.h>
#include <stddef.h>

#include "base/hash.h"
#include "engine/part/format.h"
#include "engine/part/pool.h"

constexpr int RECENT_CHUNK_PAGES = POOL_CHUNK_SIZE / PART_PAGE_SIZE;
constexpr int RECENT_KEEP_MS = 30 * 1000;

struct recent_chunk {
	uint32_t segment; /* number */
	uint64_t start;   /* stream offset of DATA */
	uint8_t *data;    /* from the pool */
	unsigned page_count;
	struct hash sums[RECENT_CHUNK_PAGES];
};

struct recent;

/* It keeps nothing until recent_set_limit(). POOL and CLOCK are borrowed. -ENOMEM. */
[[nodiscard]] int recent_new(struct pool *pool, const struct clock *clock, struct recent **ret);
void recent_free(struct recent *recent); /* accepts nullptr */

/* At most POOL_DETACHED_MAX chunks count. A surplus leaves as new chunks arrive, or expires. */
void recent_set_limit(struct recent *recent, uint64_t size_max);
bool recent_is_enabled(const struct recent *recent);

/* Takes the place of pool_give() for CHUNK's data. */
void recent_add(struct recent *recent, const struct recent_chunk *chunk);
/* Frees the chunks that are too old. Returns whether any is left. */
bool recent_expire(struct recent *recent);

bool recent_has(struct recent *recent, uint32_t segment, uint64_t offset);
/* Copies up to SIZE verified bytes at OFFSET from one chunk, and returns their number. */
size_t recent_read(struct recent *recent, uint32_t segment, uint64_t offset, void *data,
		   size_t size);
uint64_t recent_bytes(struct recent *recent); /* of memory */

#endif
