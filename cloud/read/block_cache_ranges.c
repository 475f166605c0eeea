/* Finds, reads, drops and pins cached ranges of segments. */
#include "cloud/read/block_cache_ranges.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/fd.h"
#include "cloud/read/block_cache.h"

static struct cache_block block_at(const struct block_cache *cache, const struct uuid *segment,
				   uint64_t offset)
{
	return (struct cache_block){*segment, offset - offset % cache->block_size};
}

/* Bytes [from, to) of a segment that ENTRY holds. */
struct run {
	struct cache_entry *entry;
	uint64_t from, to;
};

/* The first run of ENTRY from OFFSET on. It is empty if there is none. */
static struct run run_of(const struct block_cache *cache, struct cache_entry *entry,
			 uint64_t offset)
{
	const uint64_t start = entry->block.position + entry->from, chunk = cache->chunk_size;
	uint64_t from = offset > start ? offset - start : 0, to = entry->size;

	if (entry->chunks != CACHE_WHOLE) {
		while (from < entry->size && !(entry->chunks & cache_chunks_of(chunk, from, 1)))
			from += chunk - from % chunk;
		to = from;
		while (to < entry->size && entry->chunks & cache_chunks_of(chunk, to, 1))
			to += chunk - to % chunk;
	}
	return (struct run){entry, start + from, start + (to < entry->size ? to : entry->size)};
}

/* The first run in [OFFSET, END) of OFFSET's block. If there is none, an empty one at their end. */
static struct run first_run(const struct block_cache *cache, const struct uuid *segment,
			    uint64_t offset, uint64_t end)
{
	const struct cache_block block = block_at(cache, segment, offset);
	struct cache_entry *entry = nullptr;

	if (end - block.position > cache->block_size)
		end = block.position + cache->block_size;
	struct run first = {nullptr, end, end};
	while ((entry = cache_table_next_of(&cache->table, &block, entry))) {
		const struct run run = run_of(cache, entry, offset);
		if (run.from < run.to && run.from < end &&
		    (run.from < first.from || (run.from == first.from && run.to > first.to)))
			first = run;
	}
	first.to = first.to < end ? first.to : end;
	return first;
}

uint64_t block_cache_held(struct block_cache *cache, const struct uuid *segment, uint64_t from,
			  uint64_t to)
{
	uint64_t held = 0;

	mutex_lock(&cache->lock);
	while (from < to) {
		const struct run run = first_run(cache, segment, from, to);
		held += run.to - run.from;
		from = run.to;
	}
	mutex_unlock(&cache->lock);
	return held;
}

int block_cache_read_range(struct block_cache *cache, const struct uuid *segment, uint64_t offset,
			   void *data, size_t size)
{
	const uint64_t end = offset + size;
	/* Bytes that were read in vain would count as read twice. */
	int r = block_cache_held(cache, segment, offset, end) == size ? 0 : -ENOENT;

	mutex_lock(&cache->lock);
	for (uint64_t at = offset; at < end && (r == 0 || r == -EAGAIN);) {
		const struct run run = first_run(cache, segment, at, end);
		size_t got = 0;
		r = !run.entry || run.from > at
			    ? -ENOENT
			    : cache_read_entry(cache, run.entry, (uint8_t *)data + (at - offset),
					       (size_t)(run.to - at),
					       at - run.entry->block.position - run.entry->from,
					       &got, nullptr);
		at += got;
	}
	cache->hits += r == 0;
	mutex_unlock(&cache->lock);
	return r == -ENODATA ? -ENOENT : r;
}

/* Temporarily releases the lock. Results as cache_read_entry(). */
static int verify_entry(struct block_cache *cache, struct cache_entry *entry)
{
	const uint64_t start = entry->block.position + entry->from;
	size_t got;

	if (entry->verified)
		return entry->busy || cache_confirm(cache, entry) ? 0 : -EAGAIN;
	for (struct run run = run_of(cache, entry, start); run.from < run.to;
	     run = run_of(cache, entry, run.to)) {
		const int r = cache_read_entry(cache, entry, nullptr, (size_t)(run.to - run.from),
					       run.from - start, &got, nullptr);
		if (r < 0)
			return r;
	}
	entry->verified = true;
	return 0;
}

void block_cache_verify(struct block_cache *cache, const struct uuid *segment, uint64_t from,
			uint64_t to)
{
	mutex_lock(&cache->lock);
	while (from < to) {
		const struct run run = first_run(cache, segment, from, to);
		const int r = run.entry ? verify_entry(cache, run.entry) : 0;
		if (r != -EAGAIN && r != -ENODATA)
			from = run.to;
	}
	mutex_unlock(&cache->lock);
}

void block_cache_touch(struct block_cache *cache, const struct uuid *segment, uint64_t from,
		       uint64_t to)
{
	mutex_lock(&cache->lock);
	while (from < to) {
		const struct run run = first_run(cache, segment, from, to);
		if (run.entry) {
			run.entry->used_ns = cache_now_ns(cache);
			cache_table_move(&cache->table, run.entry, run.entry->list);
		}
		from = run.to;
	}
	mutex_unlock(&cache->lock);
}

/* Keeps the workers from writing what they have fetched of the range. */
static void drop_parked(struct block_cache *cache, const struct uuid *segment, uint64_t from,
			uint64_t to)
{
	for (struct fetch *fetch = cache->fetches; fetch; fetch = fetch->next) {
		struct block_key key;
		if (fetch->unwritten && block_key_parse(fetch->file.key, &key) == 0 &&
		    uuid_equal(&key.segment, segment) && key.position + key.from < to &&
		    key.position + key.from + fetch->file.head.size > from)
			fetch->unwritten = false;
	}
}

uint64_t block_cache_drop(struct block_cache *cache, const struct uuid *segment, uint64_t from,
			  uint64_t to)
{
	uint64_t freed = 0;

	mutex_lock(&cache->lock);
	drop_parked(cache, segment, from, to);
	while (from < to) {
		const struct run run = first_run(cache, segment, from, to);
		const struct cache_block block = block_at(cache, segment, from);
		if (cache_is_writing(cache, &block) || (run.entry && run.entry->busy)) {
			cond_wait(&cache->changed, &cache->lock);
		} else if (run.entry && run.entry->list != CACHE_PINNED) {
			freed += run.entry->disk;
			cache_drop(cache, run.entry);
		} else {
			from = run.to;
		}
	}
	mutex_unlock(&cache->lock);
	return freed;
}

void block_cache_sweep(struct block_cache *cache)
{
	if (cache->temporary)
		return;
	mutex_lock(&cache->lock);
	cache_write_parked(cache);
	cache_sweep(cache, UINT64_MAX);
	mutex_unlock(&cache->lock);
}

void block_cache_trim(struct block_cache *cache, const struct cache_chunks *kept)
{
	const struct cache_block *block = &kept->block;

	mutex_lock(&cache->lock);
	drop_parked(cache, &block->segment, block->position, block->position + cache->block_size);
	for (;;) {
		struct cache_entry *entry = cache_table_next_of(&cache->table, block, nullptr);
		while (entry && !entry->busy && !cache_may_trim(cache, entry, kept->chunks))
			entry = cache_table_next_of(&cache->table, block, entry);
		if (cache_is_writing(cache, block) || (entry && entry->busy))
			cond_wait(&cache->changed, &cache->lock);
		else if (entry)
			cache_trim(cache, entry, kept->chunks);
		else
			break;
	}
	mutex_unlock(&cache->lock);
}

int block_cache_put(struct block_cache *cache, const struct uuid *segment, uint64_t offset,
		    void *data, size_t size, uint64_t length)
{
	const bool whole = length == cache->block_size;
	const struct cache_piece piece = {.data = data,
					  .size = size,
					  .capacity = size,
					  .partial = size < length,
					  .from = offset % cache->block_size};
	const struct block_key key = {.kind = whole ? BLOCK_KEY_BLOCK : BLOCK_KEY_DELTA,
				      .segment = *segment,
				      .position = offset - piece.from,
				      .to = whole ? 0 : length};
	struct cache_file file = {.head = {.size = length,
					   .first_frame = BLOCK_NO_FRAME,
					   .hash = hash_of(data, size), /* a sparse file omits it */
					   .recorded = true}};

	(void)block_key_format(&key, file.key);
	mutex_lock(&cache->lock);
	const int r = cache_write(cache, &file, &piece, true);
	mutex_unlock(&cache->lock);
	return r;
}

/* ---- Pins ---- */

static int compare_blocks(const void *a, const void *b)
{
	return memcmp(a, b, sizeof(struct cache_block));
}

uint32_t cache_pinned_chunks(const struct block_cache *cache, const struct cache_block *block)
{
	const struct cache_chunks *pin = cache->pin_count > 0
						 ? bsearch(block, cache->pins, cache->pin_count,
							   sizeof(*pin), compare_blocks)
						 : nullptr;

	return pin ? pin->chunks : 0;
}

static void apply_pins(struct block_cache *cache)
{
	struct cache_table *table = &cache->table;
	struct cache_entry *entry, *next = table->lists[CACHE_PINNED].oldest;

	while ((entry = next)) {
		next = entry->newer;
		if (!cache_pinned_chunks(cache, &entry->block)) {
			cache_table_move(table, entry, CACHE_MAIN);
			cache_mark_dirty(cache);
		}
		cache_recharge(cache, entry);
	}
	for (size_t i = 0; i < cache->pin_count; i++) {
		while ((entry = cache_table_next_of(table, &cache->pins[i].block, entry))) {
			if (entry->list == CACHE_PINNED || entry->list == CACHE_LENT)
				continue;
			cache_table_move(table, entry, CACHE_PINNED);
			cache_recharge(cache, entry);
			cache->pins_changed = true;
		}
	}
}

int block_cache_set_pins(struct block_cache *cache, const struct cache_chunks *blocks, size_t count)
{
	struct cache_chunks *pins = nullptr;
	size_t merged = 0;

	if (count > 0) {
		pins = calloc(count, sizeof(*pins));
		if (!pins)
			return -ENOMEM;
		memcpy(pins, blocks, count * sizeof(*pins));
		qsort(pins, count, sizeof(*pins), compare_blocks);
	}
	for (size_t i = 0; i < count; i++) {
		if (merged > 0 && compare_blocks(&pins[merged - 1], &pins[i]) == 0)
			pins[merged - 1].chunks |= pins[i].chunks;
		else
			pins[merged++] = pins[i];
	}
	mutex_lock(&cache->lock);
	free(cache->pins);
	cache->pins = pins;
	cache->pin_count = merged;
	apply_pins(cache);
	mutex_unlock(&cache->lock);
	return 0;
}

/* Temporarily releases the lock. */
static int flush_entry(struct block_cache *cache, struct cache_entry *entry)
{
	entry->readers++;
	mutex_unlock(&cache->lock);
	CLEANUP(fd_close) int fd = cache_file_open(cache->dir_fd, &entry->id, O_RDONLY);
	const int r = fd < 0 ? fd : fdatasync(fd) < 0 ? -errno : 0;
	mutex_lock(&cache->lock);
	entry->flushed = r == 0;
	entry->readers--;
	(void)pthread_cond_broadcast(&cache->changed);
	if (r < 0 && !cache_lacks_resources(fd) && !entry->busy)
		cache_drop(cache, entry); /* a second flush would succeed without the data */
	return r;
}

/* Temporarily releases the lock. Returns how many entries were not flushed yet. */
static int flush_pass(struct block_cache *cache)
{
	struct cache_entry *entry = cache->table.lists[CACHE_PINNED].oldest;
	int count = 0;

	for (; entry && entry->list == CACHE_PINNED; entry = entry->newer) {
		if (entry->flushed)
			continue;
		count++;
		if (entry->busy) {
			cond_wait(&cache->changed, &cache->lock);
			break;
		}
		const int r = flush_entry(cache, entry);
		if (r < 0)
			return r;
	}
	return count;
}

int block_cache_flush_pins(struct block_cache *cache)
{
	int r = 1, lost = 0;

	if (cache->temporary)
		return 0;
	mutex_lock(&cache->lock);
	while (r > 0 || r == -ENOENT) { /* the list may change during a pass */
		r = flush_pass(cache);
		lost = r == -ENOENT ? r : lost;
	}
	if (r == 0 && (cache->pins_changed || cache->saving))
		r = cache_save(cache, CACHE_SAVE_PINS);
	mutex_unlock(&cache->lock);
	return r < 0 ? r : lost;
}
