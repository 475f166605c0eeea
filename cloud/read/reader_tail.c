/*
 * Reads the tail of a growing segment from deltas, each of which holds a range of the incomplete
 * block. Overlapping deltas must be equal; a difference is corruption.
 *
 * A few listings are cached, and may be stale. If a delta has been deleted, the reader drops the
 * listing, looks for the block, and lists again.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "cloud/manifest/carried.h"
#include "cloud/read/block_cache.h"
#include "cloud/read/reader.h"

constexpr int COMPARE_SIZE = 64 << 10;
constexpr int WANTED_MAX = 32;
constexpr int CROWDED = 4096; /* from this count on, deltas contained in another are dropped */

/* ---- Cached listings ---- */

/* The lock is held. nullptr if no listing of the block is remembered. */
static struct tail **slot_of(struct cloud_reader *reader, const struct location *location)
{
	for (size_t i = 0; i < READER_TAILS_MAX; i++) {
		const struct tail *tail = reader->tails[i];
		if (tail && tail->position == location->position &&
		    uuid_equal(&tail->segment, location->segment))
			return &reader->tails[i];
	}
	return nullptr;
}

struct tail *tail_find(struct cloud_reader *reader, const struct location *location)
{
	mutex_lock(&reader->lock);
	struct tail **slot = slot_of(reader, location), *found = slot ? *slot : nullptr;
	if (found)
		found->refs++;
	mutex_unlock(&reader->lock);
	return found;
}

void tail_unref(struct cloud_reader *reader, struct tail *tail)
{
	mutex_lock(&reader->lock);
	bool last = --tail->refs == 0;
	mutex_unlock(&reader->lock);
	if (!last)
		return;
	free(tail->deltas);
	free(tail);
}

void tail_forget(struct cloud_reader *reader, const struct location *location)
{
	mutex_lock(&reader->lock);
	struct tail **slot = slot_of(reader, location), *forgotten = slot ? *slot : nullptr;
	if (slot)
		*slot = nullptr;
	mutex_unlock(&reader->lock);
	if (forgotten)
		tail_unref(reader, forgotten);
}

void tail_forget_all(struct cloud_reader *reader)
{
	for (size_t i = 0; i < READER_TAILS_MAX; i++) {
		if (reader->tails[i])
			tail_unref(reader, reader->tails[i]);
		reader->tails[i] = nullptr;
	}
}

static void remember(struct cloud_reader *reader, struct tail *tail)
{
	const struct location location = {.segment = &tail->segment, .position = tail->position};
	mutex_lock(&reader->lock);
	struct tail **slot = slot_of(reader, &location);
	if (!slot)
		slot = &reader->tails[reader->tail_next++ % READER_TAILS_MAX];
	struct tail *old = *slot;
	*slot = tail;
	tail->refs++;
	mutex_unlock(&reader->lock);
	if (old)
		tail_unref(reader, old);
}

/* ---- Listing ---- */

struct listing {
	struct tail *tail;
	uint64_t block_size;
	size_t capacity;
	struct reterr *err;
};

static int compare_deltas(const void *a, const void *b)
{
	const struct delta *left = a, *right = b;
	if (left->from != right->from)
		return left->from < right->from ? -1 : 1;
	return (left->to > right->to) - (left->to < right->to);
}

/* Drops superseded deltas, which pile up in a remote that refuses deletes. */
static void drop_contained(struct tail *tail)
{
	size_t kept = 0;
	qsort(tail->deltas, tail->count, sizeof(*tail->deltas), compare_deltas);
	for (size_t i = 0; i < tail->count; i++) {
		if (kept == 0 || tail->deltas[i].to > tail->deltas[kept - 1].to)
			tail->deltas[kept++] = tail->deltas[i];
	}
	tail->count = kept;
}

static int add(void *arg, const char *text, uint64_t size)
{
	struct listing *listing = arg;
	struct tail *tail = listing->tail;
	struct block_key key;
	if (block_key_parse(text, &key) < 0 || key.kind != BLOCK_KEY_DELTA)
		return 0;
	if (key.to > listing->block_size || size != key.to - key.from) {
		(void)reterr_set(&tail->invalid, -EBADMSG,
				 "%s is not a delta of this store: it has %" PRIu64
				 " bytes, and the block size is %" PRIu64,
				 text, size, listing->block_size);
		return 0;
	}
	if (tail->count == listing->capacity && tail->count >= CROWDED)
		drop_contained(tail);
	if (tail->count == READER_DELTAS_MAX)
		return reterr_set(listing->err, -EBADMSG, "%s: more than %d deltas of one block",
				  text, READER_DELTAS_MAX);
	if (array_reserve(&tail->deltas, &listing->capacity, tail->count + 1,
			  sizeof(*tail->deltas)) < 0)
		return reterr_set(listing->err, -ENOMEM, "cannot list deltas: out of memory");
	tail->deltas[tail->count++] =
		(struct delta){.from = (uint32_t)key.from, .to = (uint32_t)key.to};
	return 0;
}

/* Allocates an empty tail with one reference, and writes the key prefix of its deltas. */
static struct tail *tail_new(const struct location *location, char prefix[static BLOCK_KEY_MAX + 1])
{
	size_t length = strlen(block_key_of_block(location->segment, location->position, prefix));
	(void)snprintf(prefix + length, BLOCK_KEY_MAX + 1 - length, "+");

	struct tail *tail = calloc(1, sizeof(*tail));
	if (tail)
		*tail = (struct tail){
			.refs = 1, .segment = *location->segment, .position = location->position};
	return tail;
}

static bool covers(const struct tail *tail, uint64_t from, uint64_t to)
{
	for (size_t i = 0; i < tail->count && from < to; i++) {
		if (tail->deltas[i].from > from)
			return false;
		if (tail->deltas[i].to > from)
			from = tail->deltas[i].to;
	}
	return from >= to;
}

static int list_once(struct cloud_reader *reader, const struct location *location,
		     struct tail **ret, struct reterr *err)
{
	char prefix[BLOCK_KEY_MAX + 1];
	struct tail *tail = tail_new(location, prefix);
	if (!tail)
		return reterr_set(err, -ENOMEM, "cannot list deltas: out of memory");

	struct listing listing = {.tail = tail, .block_size = reader->block_size, .err = err};
	int r = block_store_list(reader->store, prefix, "", add, &listing, err);
	if (r < 0) {
		tail_unref(reader, tail);
		return reader_fail(err, r);
	}
	if (tail->count)
		remember(reader, tail);
	*ret = tail;
	return 0;
}

int tail_list(struct cloud_reader *reader, const struct location *location, struct tail **ret,
	      struct reterr *err)
{
	const uint64_t length = reader_block_length(reader, location->segment, location->position);

	int r = list_once(reader, location, ret, err);
	if (r < 0 || (length == UINT64_MAX ? covers(*ret, location->offset, location->offset + 1)
					   : covers(*ret, 0, length)))
		return r;
	/* The owner may have died between a manifest and its deltas. */
	r = carried_refresh(reader->store, err);
	if (r == 0)
		return 0;
	tail_unref(reader, *ret);
	return r < 0 ? reader_fail(err, r) : list_once(reader, location, ret, err);
}

/* ---- Deltas in the block cache ---- */

/*
 * Only a segment's last block can consist of deltas. This avoids scanning the cache for the others.
 */
static bool may_be_deltas(struct cloud_reader *reader, const struct location *location)
{
	char key[BLOCK_KEY_MAX + 1];
	uint64_t length = reader->length ? reader->length(reader->length_arg, location->segment)
					 : UINT64_MAX;
	bool last = length == UINT64_MAX || location->position + reader->block_size > length;
	return last &&
	       !block_cache_is_whole(reader->cache, block_key_of_block(location->segment,
								       location->position, key));
}

struct tail *tail_cached(struct cloud_reader *reader, const struct location *location,
			 uint64_t size)
{
	char prefix[BLOCK_KEY_MAX + 1];
	struct tail *tail = may_be_deltas(reader, location) ? tail_new(location, prefix) : nullptr;
	if (!tail)
		return nullptr;
	struct listing listing = {.tail = tail, .block_size = reader->block_size};
	int r = block_cache_keys(reader->cache, prefix, add, &listing);
	if (r == 0 && tail->count)
		qsort(tail->deltas, tail->count, sizeof(*tail->deltas), compare_deltas);
	if (r < 0 || !covers(tail, location->offset, location->offset + size) || size == 0) {
		tail_unref(reader, tail);
		return nullptr;
	}
	remember(reader, tail);
	return tail;
}

/* ---- Reading ---- */

struct block_key tail_delta_object(const struct tail *tail, const struct delta *delta)
{
	return (struct block_key){.kind = BLOCK_KEY_DELTA,
				  .segment = tail->segment,
				  .position = tail->position,
				  .from = delta->from,
				  .to = delta->to};
}

static char *delta_key(const struct tail *tail, const struct delta *delta,
		       char key[static BLOCK_KEY_MAX + 1])
{
	const struct block_key object = tail_delta_object(tail, delta);
	return block_key_format(&object, key);
}

/* Bytes [from, to) of the block out of DELTA, which holds them. */
static int read_delta(struct cloud_reader *reader, const struct tail *tail,
		      const struct delta *delta, enum read_access access, void *data, uint64_t from,
		      uint64_t to, struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head;
	size_t got;
	const struct block_key object = tail_delta_object(tail, delta);
	int r = reader_read_chunks(reader, &object, access, data, (size_t)(to - from),
				   from - delta->from, err);
	if (r != 0)
		return r < 0 ? reader_fail(err, r) : 0;
	(void)block_key_format(&object, key);
	r = block_cache_read(reader->cache, key, data, (size_t)(to - from), from - delta->from,
			     &got, &head, err);
	if (r == -EBADMSG) {
		r = reader_salvage_chunks(reader, &object, data, (size_t)(to - from),
					  from - delta->from, err);
		if (r == 0)
			return 0;
	}
	if (r < 0)
		return reader_fail(err, r);
	if (head.size != delta->to - delta->from || got != to - from)
		return reterr_set(err, -EBADMSG,
				  "%s has %" PRIu64 " bytes, which does not match its name", key,
				  head.size);
	return 0;
}

/* Checks bytes [from, to) of DELTA against HAVE, from overlapping deltas. Returns 1 if they differ. */
static int compare(struct cloud_reader *reader, const struct tail *tail, const struct delta *delta,
		   enum read_access access, const uint8_t *have, uint64_t from, uint64_t to,
		   struct reterr *err)
{
	uint8_t *chunk = malloc(COMPARE_SIZE);
	int r = chunk ? 0 : reterr_set(err, -ENOMEM, "cannot compare deltas: out of memory");
	for (uint64_t at = from; r == 0 && at < to;) {
		uint64_t end = to - at < COMPARE_SIZE ? to : at + COMPARE_SIZE;
		r = read_delta(reader, tail, delta, access, chunk, at, end, err);
		if (r == 0 && memcmp(chunk, have + (at - from), (size_t)(end - at)) != 0) {
			char key[BLOCK_KEY_MAX + 1];
			r = 1;
			(void)reterr_set(err, -EBADMSG, "%s differs from an overlapping delta",
					 delta_key(tail, delta, key));
		}
		at = end;
	}
	free(chunk);
	return r;
}

/*
 * Prefetches the deltas of [FROM, TO) in parallel, from index NEXT to a window's length beyond
 * CURRENT, since the cache drops what its queue cannot hold. Returns the next index.
 */
static size_t want(struct cloud_reader *reader, const struct tail *tail, size_t current,
		   size_t next, enum read_access access, uint64_t from, uint64_t to)
{
	for (; next < tail->count && next < current + WANTED_MAX; next++) {
		const struct delta *delta = &tail->deltas[next];
		char key[BLOCK_KEY_MAX + 1];
		if (delta->from >= to)
			break;
		if (delta->to > from &&
		    (access == READ_WHOLE || !reader_has_chunks(reader, delta->to - delta->from)))
			block_cache_want(reader->cache, delta_key(tail, delta, key));
	}
	return next;
}

static int fail_with(const struct reterr *why, struct reterr *err)
{
	if (err)
		*err = *why;
	return why->code;
}

/* Fills DATA from COVERED up to TO out of DELTA, and compares what was there. Results as compare(). */
static int take_delta(struct cloud_reader *reader, const struct tail *tail,
		      const struct delta *delta, const struct location *location, uint8_t *data,
		      uint64_t covered, uint64_t to, struct reterr *err)
{
	const uint64_t begin = location->offset;
	const uint64_t from = delta->from > begin ? delta->from : begin;
	const uint64_t known = to < covered ? to : covered;
	int r = 0;

	if (from < known)
		r = compare(reader, tail, delta, location->access, data + (from - begin), from,
			    known, err);
	if (r == 0 && to > covered)
		r = read_delta(reader, tail, delta, location->access, data + (covered - begin),
			       covered, to, err);
	return r;
}

int tail_read(struct cloud_reader *reader, const struct tail *tail, const struct location *location,
	      void *data, size_t size, size_t *ret, struct reterr *err)
{
	uint64_t begin = location->offset, end = begin + size, covered = begin;
	struct reterr corrupt = tail->invalid; /* matters unless other deltas have its bytes */
	struct reterr why = {};
	for (size_t i = 0, wanted = 0; i < tail->count; i++) {
		const struct delta *delta = &tail->deltas[i];
		if (delta->from > covered || delta->from >= end)
			break;
		if (delta->to <= begin)
			continue;
		wanted = want(reader, tail, i, wanted, location->access, begin, end);
		const uint64_t to = delta->to < end ? delta->to : end;
		int r = take_delta(reader, tail, delta, location, data, covered, to, &why);
		if (r == 0 && to > covered)
			covered = to;
		if (r == -EBADMSG)
			corrupt = why;
		else if (r != 0)
			return fail_with(&why, err);
	}
	if (covered < end && corrupt.code)
		return fail_with(&corrupt, err);
	if (covered == begin && size > 0)
		return -ENOENT;
	*ret = (size_t)(covered - begin);
	return 0;
}

/* ---- Frames ---- */

int tail_frame_before(struct cloud_reader *reader, const struct tail *tail,
		      const struct location *location, uint64_t *ret, struct reterr *err)
{
	if (!tail->count)
		return -ENOENT;
	for (size_t i = tail->count; i-- > 0;) {
		const struct delta *delta = &tail->deltas[i];
		char key[BLOCK_KEY_MAX + 1];
		struct block_head head;
		if (delta->from > location->offset)
			continue;
		(void)delta_key(tail, delta, key);
		int r = 0;
		if (!block_cache_head(reader->cache, key, &head))
			r = block_store_head(reader->store, key, &head, err);
		if (r < 0)
			return reader_fail(err, r);
		if (reader_is_lost(&head))
			return 1;
		if (head.first_frame >= head.size || head.first_frame >= delta->to - delta->from)
			continue;
		uint64_t frame = delta->from + head.first_frame;
		if (frame <= location->offset) {
			*ret = frame;
			return 0;
		}
	}
	return -ENODATA;
}
