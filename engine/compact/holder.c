/* Translates between the offsets of an origin and those of one holder. remnant.h has the format. */
#include <errno.h>
#include <stdlib.h>

#include "base/le.h"
#include "engine/core.h"

constexpr int BLOCK_ENTRIES = 100;
constexpr int BLOCK_BYTES = BLOCK_ENTRIES * REMNANT_ENTRY_SIZE;
constexpr int CACHE_BITS = 12;

/* The head of a table, or up to BLOCK_ENTRIES of its entries. */
struct table_block {
	uint64_t key; /* the remnant's number, and the offset in the table; 0: unused */
	uint8_t bytes[BLOCK_BYTES];
};

/* ---- The cache ------------------------------------------------------------------------------ */

void remnant_cache_init(struct remnant_cache *cache)
{
	mutex_init(&cache->lock, "engine.remnant_cache");
}

void remnant_cache_done(struct remnant_cache *cache)
{
	free(cache->blocks);
	mutex_done(&cache->lock);
}

static size_t slot_of(uint64_t key)
{
	return (size_t)(hash64_of(&key, sizeof(key)) >> (64 - CACHE_BITS));
}

static bool cache_get(struct remnant_cache *cache, uint64_t key, size_t skip, void *data,
		      size_t size)
{
	mutex_lock(&cache->lock);
	const struct table_block *block = cache->blocks ? &cache->blocks[slot_of(key)] : nullptr;
	const bool found = block && block->key == key;
	if (found)
		memcpy(data, block->bytes + skip, size);
	mutex_unlock(&cache->lock);
	return found;
}

static void cache_put(struct remnant_cache *cache, const struct table_block *block)
{
	mutex_lock(&cache->lock);
	if (!cache->blocks)
		cache->blocks = calloc(1 << CACHE_BITS, sizeof(*block));
	if (cache->blocks)
		cache->blocks[slot_of(block->key)] = *block;
	mutex_unlock(&cache->lock);
}

/* ---- The table ------------------------------------------------------------------------------ */

static uint64_t length_of(struct engine_segment *segment)
{
	segment_lock(segment);
	const uint64_t length = segment->length;
	segment_unlock(segment);
	return length;
}

static int read_exactly(struct engine_segment *segment, void *data, size_t size, uint64_t offset,
			struct reterr *err)
{
	size_t got = 0;

	const int r =
		engine_read(segment_engine(segment), segment, data, size, offset, 0, &got, err);
	return r == 0 && got < size ? reterr_set(err, -ENODATA, "a remnant is incomplete") : r;
}

static bool read_second_table(struct engine_segment *segment, void *data, size_t size,
			      uint64_t offset)
{
	const uint64_t length = length_of(segment);
	uint8_t tail[REMNANT_TAIL_SIZE], header[ENGINE_FRAME_HEADER_SIZE];

	if (length < sizeof(tail) ||
	    read_exactly(segment, tail, sizeof(tail), length - sizeof(tail), nullptr) < 0)
		return false;
	const uint64_t table_size = load_le64(tail), start = length - table_size;
	return table_size < length / 2 &&
	       read_exactly(segment, header, sizeof(header), start, nullptr) == 0 &&
	       load_le64(header) + sizeof(header) == table_size &&
	       header[sizeof(header) - 1] == REMNANT_FORMAT &&
	       read_exactly(segment, data, size, start + offset, nullptr) == 0;
}

/* Reads SIZE bytes at OFFSET of the table, which lie in BLOCK. */
static int read_table(struct engine_segment *segment, struct engine_extent block, void *data,
		      size_t size, uint64_t offset, struct reterr *err)
{
	struct remnant_cache *cache = &segment_engine(segment)->remnant_cache;
	const uint64_t key =
		engine_segment_number(segment) * ENGINE_FOREIGN_LENGTH_MAX + block.from;
	const size_t skip = (size_t)(offset - block.from), whole = (size_t)(block.to - block.from);

	if (cache_get(cache, key, skip, data, size))
		return 0;
	struct table_block loaded = {.key = key};
	struct reterr why = {};
	const int r = read_exactly(segment, loaded.bytes, whole, block.from, &why);
	const bool damaged = r == -EBADMSG || r == -EIO;
	if (r < 0 && !(damaged && read_second_table(segment, loaded.bytes, whole, block.from)))
		return reterr_set(err, r, "%s", why.code ? why.text : strerror(-r));
	cache_put(cache, &loaded);
	memcpy(data, loaded.bytes + skip, size);
	return 0;
}

static int malformed(const struct engine_segment *segment, struct reterr *err)
{
	char text[UUID_TEXT_LENGTH + 1];

	return reterr_set(err, -EBADMSG, "segment %s: the table of this remnant is malformed",
			  uuid_format(&segment->uuid, text));
}

int holder_open(struct engine_segment *segment, struct holder *ret, struct reterr *err)
{
	uint8_t head[REMNANT_HEAD_SIZE] = {};
	const uint8_t *origin = head + ENGINE_FRAME_HEADER_SIZE,
		      *lengths = origin + sizeof(struct uuid);

	*ret = (struct holder){.segment = segment, .origin = segment->uuid};
	if (!uuid_is_remnant(&ret->origin)) {
		ret->length = length_of(segment);
		return 0;
	}
	const int r = read_table(segment, (struct engine_extent){0, sizeof(head)}, head,
				 sizeof(head), 0, err);
	if (r < 0)
		return r;
	const uint64_t size = ENGINE_FRAME_HEADER_SIZE + load_le64(head);
	memcpy(ret->origin.bytes, origin, sizeof(ret->origin.bytes));
	ret->length = load_le64(lengths);
	ret->stored_length = load_le64(lengths + sizeof(uint64_t));
	ret->runs = (size - remnant_table_size(0)) / REMNANT_ENTRY_SIZE;
	const bool valid = head[ENGINE_FRAME_HEADER_SIZE - 1] == REMNANT_FORMAT &&
			   size >= remnant_table_size(1) && size < ret->stored_length / 2 &&
			   ret->stored_length <= ENGINE_FOREIGN_LENGTH_MAX &&
			   ret->length <= ENGINE_FOREIGN_LENGTH_MAX &&
			   uuid_is_remnant_of(&segment->uuid, &ret->origin);
	return valid ? 0 : malformed(segment, err);
}

enum column { IN_ORIGIN, IN_HOLDER, COLUMNS };

static int read_entry(const struct holder *holder, uint64_t index, uint64_t ret[static COLUMNS],
		      struct reterr *err)
{
	const uint64_t from = REMNANT_HEAD_SIZE + index / BLOCK_ENTRIES * BLOCK_BYTES;
	const uint64_t end = remnant_table_size(holder->runs) - REMNANT_TAIL_SIZE;
	const struct engine_extent block = {from,
					    end - from < BLOCK_BYTES ? end : from + BLOCK_BYTES};
	uint8_t bytes[REMNANT_ENTRY_SIZE] = {};

	const int r = read_table(holder->segment, block, bytes, sizeof(bytes),
				 REMNANT_HEAD_SIZE + index * REMNANT_ENTRY_SIZE, err);
	for (size_t i = 0; i < COLUMNS; i++) {
		const uint8_t *at = bytes + i * REMNANT_OFFSET_SIZE;
		ret[i] = load_le32(at) | (uint64_t)at[sizeof(uint32_t)] << 32;
	}
	return r;
}

/*
 * Finds the last run that begins at or before OFFSET of COLUMN; without one, RET is empty. RET_NEXT is
 * where the run after it begins in the origin.
 */
static int search(const struct holder *holder, enum column column, uint64_t offset,
		  struct holder_run *ret, uint64_t *ret_next, struct reterr *err)
{
	uint64_t low = 0, high = holder->runs, before[COLUMNS] = {}, entry[COLUMNS];
	int r = 0;

	*ret = (struct holder_run){.to = holder->runs == 0 ? holder->length : 0};
	*ret_next = UINT64_MAX;
	if (holder->runs == 0)
		return 0;
	while (r == 0 && low < high) {
		const uint64_t middle = low + (high - low) / 2;
		r = read_entry(holder, middle, entry, err);
		if (entry[column] > offset) {
			high = middle;
		} else {
			low = middle + 1;
			memcpy(before, entry, sizeof(before));
		}
	}
	if (r == 0)
		r = read_entry(holder, low, entry, err);
	if (r < 0)
		return r;
	if (low < holder->runs)
		*ret_next = entry[IN_ORIGIN];
	if (low == 0)
		return 0;
	*ret = (struct holder_run){.from = before[IN_ORIGIN],
				   .to = before[IN_ORIGIN] + entry[IN_HOLDER] - before[IN_HOLDER],
				   .stored = before[IN_HOLDER]};
	return entry[IN_HOLDER] > before[IN_HOLDER] && ret->to <= entry[IN_ORIGIN]
		       ? 0
		       : malformed(holder->segment, err);
}

int holder_seek(const struct holder *holder, uint64_t offset, struct holder_run *ret,
		struct reterr *err)
{
	uint64_t next;

	const int r = search(holder, IN_ORIGIN, offset, ret, &next, err);
	if (r == 0 && offset >= ret->to)
		*ret = (struct holder_run){.from = ret->to, .to = next, .is_gap = true};
	return r;
}

/* -ENOENT the byte STORED belongs to a table. */
static int seek_stored(const struct holder *holder, uint64_t stored, struct holder_run *ret)
{
	uint64_t next;

	const int r = search(holder, IN_HOLDER, stored, ret, &next, nullptr);
	return r == 0 && stored - ret->stored >= ret->to - ret->from ? -ENOENT : r;
}

/* ---- engine/compact.h ----------------------------------------------------------------------- */

uint64_t engine_holder_overhead(struct engine_segment *segment)
{
	struct holder holder;

	if (holder_open(segment, &holder, nullptr) < 0 || holder.runs == 0 ||
	    length_of(segment) < holder.stored_length)
		return 0;
	return 2 * remnant_table_size(holder.runs);
}

int engine_holder_origin(struct engine_segment *segment, struct uuid *ret)
{
	struct holder holder;

	const int r = holder_open(segment, &holder, nullptr);
	if (r == 0)
		*ret = holder.origin;
	return r;
}

int engine_holder_locate(struct engine_segment *segment, uint64_t offset, uint64_t *ret)
{
	struct holder_run run = {};
	struct holder holder;

	int r = holder_open(segment, &holder, nullptr);
	if (r == 0)
		r = holder_seek(&holder, offset, &run, nullptr);
	if (r < 0 || run.is_gap)
		return r < 0 ? r : -ENOENT;
	*ret = run.stored + offset - run.from;
	return 0;
}

int engine_holder_address(struct engine_segment *segment, uint64_t stored,
			  struct engine_pointer *ret)
{
	struct holder_run run;
	struct holder holder;

	int r = holder_open(segment, &holder, nullptr);
	if (r == 0)
		r = seek_stored(&holder, stored, &run);
	if (r == 0)
		*ret = (struct engine_pointer){holder.origin, run.from + stored - run.stored};
	return r;
}

int engine_holder_frames(struct engine_segment *segment, uint64_t from, struct engine_frame *frames,
			 size_t count, size_t *ret)
{
	struct holder_run run = {};
	struct holder holder;
	size_t listed = 0;

	*ret = 0;
	int r = holder_open(segment, &holder, nullptr);
	if (r == 0)
		r = holder_seek(&holder, from, &run, nullptr);
	if (r == 0 && run.is_gap) {
		from = run.to;
		r = holder_seek(&holder, from, &run, nullptr);
	}
	if (r == 0 && !run.is_gap)
		r = engine_frames(segment_engine(segment), segment, run.stored + from - run.from,
				  frames, count, &listed);
	for (; r == 0 && *ret < listed; ++*ret) {
		struct engine_frame *frame = &frames[*ret];
		if (frame->offset - run.stored >= run.to - run.from)
			r = seek_stored(&holder, frame->offset, &run);
		if (r == -ENOENT)
			return 0;
		frame->offset = run.from + frame->offset - run.stored;
	}
	return r;
}
