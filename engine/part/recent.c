/* The queue of committed write buffers; recent.h has its rules. */
#include "engine/part/recent.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "base/compare.h"
#include "base/lock.h"

struct slot {
	struct recent_chunk chunk; /* constant while it has readers */
	uint64_t added_ms;
	unsigned readers;
};

struct recent {
	struct pool *pool;
	const struct clock *clock;
	atomic_uint count_max;

	struct mutex lock; /* of all below */
	unsigned oldest, count;
	struct slot slots[POOL_DETACHED_MAX]; /* a ring */
};

int recent_new(struct pool *pool, const struct clock *clock, struct recent **ret)
{
	struct recent *recent = calloc(1, sizeof(*recent));
	if (!recent)
		return -ENOMEM;
	recent->pool = pool;
	recent->clock = clock;
	mutex_init(&recent->lock, "engine.recent");
	*ret = recent;
	return 0;
}

static struct slot *slot_at(struct recent *recent, unsigned position)
{
	mutex_assert_held(&recent->lock);
	return &recent->slots[(recent->oldest + position) % POOL_DETACHED_MAX];
}

/* False if there is none, or if it is being read. */
static bool drop_oldest(struct recent *recent)
{
	const struct slot *slot = slot_at(recent, 0);

	if (recent->count == 0 || slot->readers > 0)
		return false;
	pool_give_detached(recent->pool, slot->chunk.data);
	recent->oldest = (recent->oldest + 1) % POOL_DETACHED_MAX;
	recent->count--;
	return true;
}

void recent_free(struct recent *recent)
{
	if (!recent)
		return;
	mutex_lock(&recent->lock);
	while (drop_oldest(recent))
		;
	mutex_unlock(&recent->lock);
	mutex_done(&recent->lock);
	free(recent);
}

void recent_set_limit(struct recent *recent, uint64_t size_max)
{
	atomic_store(&recent->count_max,
		     (unsigned)min_u64(size_max / POOL_CHUNK_SIZE, POOL_DETACHED_MAX));
}

bool recent_is_enabled(const struct recent *recent)
{
	return atomic_load(&recent->count_max) > 0;
}

void recent_add(struct recent *recent, const struct recent_chunk *chunk)
{
	const unsigned count_max = atomic_load(&recent->count_max);
	const uint64_t now_ms = recent->clock->now_ms(recent->clock);

	mutex_lock(&recent->lock);
	while (recent->count >= count_max && drop_oldest(recent))
		;
	if (recent->count < count_max)
		*slot_at(recent, recent->count++) =
			(struct slot){.chunk = *chunk, .added_ms = now_ms};
	else
		pool_give_detached(recent->pool, chunk->data);
	mutex_unlock(&recent->lock);
	pool_detach(recent->pool);
}

bool recent_expire(struct recent *recent)
{
	const uint64_t now_ms = recent->clock->now_ms(recent->clock);

	mutex_lock(&recent->lock);
	const bool had_any = recent->count > 0;
	while (slot_at(recent, 0)->added_ms + RECENT_KEEP_MS <= now_ms && drop_oldest(recent))
		;
	const bool has_any = recent->count > 0;
	mutex_unlock(&recent->lock);
	if (had_any && !has_any)
		pool_trim(recent->pool);
	return has_any;
}

/* Searches from the newest on, where readers usually are. */
static struct slot *find(struct recent *recent, uint32_t segment, uint64_t offset)
{
	for (unsigned position = recent->count; position > 0; position--) {
		struct slot *slot = slot_at(recent, position - 1);
		const struct recent_chunk *chunk = &slot->chunk;

		if (chunk->segment == segment && offset >= chunk->start &&
		    (offset - chunk->start) / PART_PAGE_SIZE < chunk->page_count)
			return slot;
	}
	return nullptr;
}

bool recent_has(struct recent *recent, uint32_t segment, uint64_t offset)
{
	mutex_lock(&recent->lock);
	const bool has = find(recent, segment, offset) != nullptr;
	mutex_unlock(&recent->lock);
	return has;
}

/* AT is an offset in CHUNK. Stops before a corrupt page. */
static size_t copy_verified(const struct recent_chunk *chunk, size_t at, uint8_t *data, size_t size)
{
	size_t done = 0;

	for (size_t page = at / PART_PAGE_SIZE; page < chunk->page_count && done < size; page++) {
		const size_t piece =
			(size_t)min_u64(size - done, (page + 1) * PART_PAGE_SIZE - (at + done));

		/* In this order, the checksum also covers the time of the copy. */
		memcpy(data + done, chunk->data + at + done, piece);
		const struct hash sum =
			hash_of(chunk->data + page * PART_PAGE_SIZE, PART_PAGE_SIZE);
		if (!hash_equal(&sum, &chunk->sums[page]))
			break;
		done += piece;
	}
	return done;
}

size_t recent_read(struct recent *recent, uint32_t segment, uint64_t offset, void *data,
		   size_t size)
{
	mutex_lock(&recent->lock);
	struct slot *slot = find(recent, segment, offset);
	if (slot)
		slot->readers++;
	mutex_unlock(&recent->lock);
	if (!slot)
		return 0;

	const size_t done =
		copy_verified(&slot->chunk, (size_t)(offset - slot->chunk.start), data, size);
	mutex_lock(&recent->lock);
	slot->readers--;
	mutex_unlock(&recent->lock);
	return done;
}

uint64_t recent_bytes(struct recent *recent)
{
	mutex_lock(&recent->lock);
	const uint64_t bytes = (uint64_t)recent->count * POOL_CHUNK_SIZE;
	mutex_unlock(&recent->lock);
	return bytes;
}
