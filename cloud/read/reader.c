/*
 * Reads segment bytes from the remote: from their block or, until that is complete, its deltas.
 *
 * The uploader writes a block before it deletes the deltas. So a reader that finds no block lists
 * the deltas, and one that finds a delta deleted looks for the block again. Bytes found in neither
 * are an error, never zeros.
 */
#include "cloud/read/reader.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/clock.h"
#include "cloud/backend/chunk_sums.h"
#include "cloud/read/block_cache.h"

/* Attempts before a race with the uploader is taken for a missing object. */
constexpr int ROUNDS = 4;
constexpr int SHORT_READ_MAX = 64 << 10; /* such a read never yields to a download */

static struct cloud_reader *reader_of(struct remote_reader *base)
{
	return (struct cloud_reader *)base;
}

static int reader_stopped(const struct cloud_reader *reader, struct reterr *err)
{
	return atomic_load(&reader->stopped)
		       ? reterr_set(err, -ECANCELED, "reading from the bucket was stopped")
		       : 0;
}

/* ---- One block ---- */

uint64_t reader_block_length(const struct cloud_reader *reader, const struct uuid *segment,
			     uint64_t position)
{
	const uint64_t length = reader->length ? reader->length(reader->length_arg, segment)
					       : UINT64_MAX;
	if (length == UINT64_MAX || length <= position)
		return UINT64_MAX;
	return length - position < reader->block_size ? length - position : reader->block_size;
}

/* -ENOENT: there is no block, or it ends before OFFSET; ERR says which. */
static int read_block(struct cloud_reader *reader, const struct location *location, void *data,
		      size_t size, bool *ret_there, size_t *ret, struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head = {};
	size_t got = size;
	const struct block_key block = {.kind = BLOCK_KEY_BLOCK,
					.segment = *location->segment,
					.position = location->position};
	(void)block_key_format(&block, key);
	int r = reader_read_chunks(reader, &block, location->access, data, size, location->offset,
				   err);
	if (r == 0)
		r = block_cache_read(reader->cache, key, data, size, location->offset, &got, &head,
				     err);
	if (r == -EBADMSG) {
		got = size;
		r = reader_salvage_chunks(reader, &block, data, size, location->offset, err);
	}
	*ret_there = r >= 0;
	if (r < 0)
		return reader_fail(err, r);
	if (got == 0)
		return reterr_set(err, -ENOENT,
				  "%s ends at byte %" PRIu64 ", so byte %" PRIu64 " is missing",
				  key, head.size, location->offset);
	*ret = got;
	return 0;
}

static int report_missing(const struct location *location, struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1];
	return reterr_set(
		err, -ENOENT, "missing data: neither block %s nor its deltas contain byte %" PRIu64,
		block_key_of_block(location->segment, location->position, key), location->offset);
}

static struct tail *known_tail(struct cloud_reader *reader, const struct location *location,
			       size_t size, bool may_be_cached)
{
	struct tail *tail = tail_find(reader, location);

	return !tail && may_be_cached ? tail_cached(reader, location, size) : tail;
}

/* Reads within one block. The read is short only at the end of the uploaded bytes. */
static int read_location(struct cloud_reader *reader, const struct location *location, void *data,
			 size_t size, size_t *ret, struct reterr *err)
{
	size_t before = 0;
	int r = -ENOENT;
	for (unsigned round = 0; round < ROUNDS; round++) {
		r = reader_stopped(reader, err);
		if (r < 0)
			return r;
		struct tail *tail = known_tail(reader, location, size, round == 0);
		bool fresh = !tail, there = false;
		if (!tail) {
			r = read_block(reader, location, data, size, &there, ret, err);
			if (r != -ENOENT || there)
				return r;
			r = tail_list(reader, location, &tail, err);
			if (r < 0)
				return r;
		}
		r = tail_read(reader, tail, location, data, size, ret, err);
		/* A short read may mean that a new block has just replaced some of the deltas. */
		bool enough = r == 0 && (*ret == size || (fresh && *ret == before));
		before = r == 0 ? *ret : 0;
		if (!enough)
			tail_forget(reader, location);
		tail_unref(reader, tail);
		if (enough || (r < 0 && r != -ENOENT))
			return r;
	}
	return r == -ENOENT ? report_missing(location, err) : r;
}

static struct location location_of(const struct cloud_reader *reader, const struct uuid *segment,
				   uint64_t offset)
{
	return (struct location){
		.segment = segment,
		.position = offset - offset % reader->block_size,
		.offset = offset % reader->block_size,
	};
}

int reader_read_blocks(struct cloud_reader *reader, enum read_access access,
		       const struct uuid *segment, void *data, size_t size, uint64_t offset,
		       size_t *ret, struct reterr *err)
{
	size_t done = 0;

	while (done < size) {
		struct location location = location_of(reader, segment, offset + done);
		location.access = access;
		uint64_t rest = reader->block_size - location.offset;
		size_t want = size - done < rest ? size - done : (size_t)rest;
		size_t got = 0;
		uint8_t *to = (uint8_t *)data + done;
		int r = reader_tail_from_peers(reader, &location, to, want, &got)
				? 0
				: read_location(reader, &location, to, want, &got, err);
		if (r == -ENOENT && done > 0)
			break;
		if (r < 0)
			return r;
		done += got;
		if (got < want)
			break;
	}
	*ret = done;
	return 0;
}

static int read_segment(struct cloud_reader *reader, enum read_access access, bool exact,
			const struct uuid *segment, void *data, size_t size, uint64_t offset,
			size_t *ret, struct reterr *err)
{
	if (offset > BLOCK_KEY_POSITION_MAX || size > BLOCK_KEY_POSITION_MAX - offset)
		return reterr_set(err, -ENOENT,
				  "offset %" PRIu64 " exceeds the maximum segment size", offset);

	const bool sequential = !exact && reader_ahead(reader, segment, offset, size);
	const bool large = size > chunk_size_of(reader->block_size);
	if (sequential || (large && !exact))
		access = READ_WHOLE;
	atomic_fetch_add(&reader->reads, 1);
	if (sequential || (exact && size > SHORT_READ_MAX))
		reader_await_download(reader);
	const int r = reader_read_blocks(reader, access, segment, data, size, offset, ret, err);
	atomic_store(&reader->read_ms, clock_now_ms());
	atomic_fetch_sub(&reader->reads, 1);
	return r;
}

static int reader_read(struct remote_reader *base, const struct uuid *segment, void *data,
		       size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	return read_segment(reader_of(base), READ_CHUNK, false, segment, data, size, offset, ret,
			    err);
}

static int reader_read_unverified(struct remote_reader *base, const struct uuid *segment,
				  void *data, size_t size, uint64_t offset, size_t *ret,
				  struct reterr *err)
{
	return read_segment(reader_of(base), READ_CHUNK_UNVERIFIED, false, segment, data, size,
			    offset, ret, err);
}

static int reader_read_exact(struct remote_reader *base, const struct uuid *segment,
			     bool unverified, void *data, size_t size, uint64_t offset, size_t *ret,
			     struct reterr *err)
{
	return read_segment(reader_of(base), unverified ? READ_CHUNK_UNVERIFIED : READ_CHUNK, true,
			    segment, data, size, offset, ret, err);
}

/* ---- Pieces: each chunk of a block or delta can be readable on its own ---- */

struct piece_search {
	uint64_t chunk_size;
	uint64_t after, next; /* offsets in the block */
};

static void note_chunks(struct piece_search *search, uint64_t from, uint64_t to)
{
	if (from <= search->after)
		from += ((search->after - from) / search->chunk_size + 1) * search->chunk_size;
	if (from < to && from < search->next)
		search->next = from;
}

static int note_delta(void *arg, const char *text, uint64_t)
{
	struct block_key key;

	if (block_key_parse(text, &key) == 0 && key.kind == BLOCK_KEY_DELTA)
		note_chunks(arg, key.from, key.to);
	return 0;
}

static int reader_next_piece(struct remote_reader *base, const struct uuid *segment,
			     uint64_t offset, uint64_t *ret, struct reterr *err)
{
	struct cloud_reader *reader = reader_of(base);
	const struct location location = location_of(reader, segment, offset);
	struct piece_search search = {.chunk_size = chunk_size_of(reader->block_size),
				      .after = location.offset,
				      .next = reader->block_size};
	char prefix[BLOCK_KEY_MAX + 1];

	if (offset > BLOCK_KEY_POSITION_MAX) {
		*ret = UINT64_MAX;
		return 0;
	}
	note_chunks(&search, 0, reader->block_size);
	(void)block_key_of_block(segment, location.position, prefix);
	int r = block_cache_keys(reader->cache, prefix, note_delta, &search);
	if (r == 0)
		r = block_store_list(reader->store, prefix, "", note_delta, &search, err);
	if (r < 0)
		return reader_fail(err, r);
	*ret = location.position + search.next;
	return 0;
}

/* ---- Frames ---- */

/* Gets a block's metadata from the cache, or by a HEAD. */
static int block_head(struct cloud_reader *reader, const struct location *location,
		      struct block_head *ret, struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1];
	(void)block_key_of_block(location->segment, location->position, key);
	if (block_cache_head(reader->cache, key, ret))
		return 0;
	int r = block_store_head(reader->store, key, ret, err);
	return r < 0 ? reader_fail(err, r) : 0;
}

/* Finds a frame at or before the position, using only cached deltas. */
static bool frame_in_cached(struct cloud_reader *reader, const struct location *location,
			    uint64_t *ret)
{
	const struct location begin = {.segment = location->segment,
				       .position = location->position};
	struct tail *tail = tail_cached(reader, &begin, location->offset + 1);
	if (!tail)
		return false;
	bool found = tail_frame_before(reader, tail, location, ret, nullptr) == 0;
	tail_unref(reader, tail);
	return found;
}

/* Finds the frame from a whole block's metadata. Results as below. */
static int frame_in_block(const struct block_head *head, const struct location *location,
			  uint64_t *ret)
{
	*ret = head->first_frame;
	if (reader_is_lost(head))
		return 1;
	return head->first_frame < head->size && head->first_frame <= location->offset ? 0
										       : -ENODATA;
}

/* Finds a frame at or before the position in its block. -ENODATA none; 1 the metadata is lost. */
static int frame_in_location(struct cloud_reader *reader, const struct location *location,
			     uint64_t *ret, struct reterr *err)
{
	for (unsigned round = 0; round < ROUNDS; round++) {
		struct block_head head;
		int r = reader_stopped(reader, err);
		if (r == 0 && round == 0 && frame_in_cached(reader, location, ret))
			return 0;
		if (r == 0)
			r = block_head(reader, location, &head, err);
		if (r == 0)
			return frame_in_block(&head, location, ret);
		if (r != -ENOENT)
			return r;
		struct tail *tail = tail_find(reader, location);
		if (!tail)
			r = tail_list(reader, location, &tail, err);
		else
			r = 0;
		if (r < 0)
			return r;
		r = tail_frame_before(reader, tail, location, ret, err);
		if (r == -ENOENT)
			tail_forget(reader, location);
		tail_unref(reader, tail);
		if (r != -ENOENT)
			return r;
	}
	return report_missing(location, err);
}

static int reader_frame_before(struct remote_reader *base, const struct uuid *segment,
			       uint64_t offset, uint64_t *ret, struct reterr *err)
{
	struct cloud_reader *reader = reader_of(base);
	if (offset > BLOCK_KEY_POSITION_MAX)
		return reterr_set(err, -ENOENT,
				  "offset %" PRIu64 " exceeds the maximum segment size", offset);
	struct location location = location_of(reader, segment, offset);
	for (;;) {
		uint64_t frame = 0;
		int r = frame_in_location(reader, &location, &frame, err);
		if (r == 0)
			*ret = location.position + frame;
		if (r <= 0 && r != -ENODATA)
			return r;
		if (r > 0 || location.position == 0)
			break;
		location.position -= reader->block_size;
		location.offset = reader->block_size - 1;
	}
	*ret = 0; /* a segment begins with a frame */
	return 0;
}

/* ---- Lifecycle ---- */

static void reader_stop(struct remote_reader *base)
{
	struct cloud_reader *reader = reader_of(base);
	atomic_store(&reader->stopped, true);
	block_cache_stop(reader->cache);
}

static const struct remote_reader_ops reader_ops = {
	.read = reader_read,
	.frame_before = reader_frame_before,
	.stop = reader_stop,
	.optional = {.read_unverified = reader_read_unverified,
		     .next_piece = reader_next_piece,
		     .prefetch = reader_prefetch,
		     .window = reader_window,
		     .read_exact = reader_read_exact,
		     .boundaries = reader_boundaries},
};

/* Limits read-ahead so that it does not evict its own blocks from the cache. */
static uint64_t ahead_max(struct block_cache *cache, const struct cloud_reader_options *options)
{
	struct block_cache_status status;
	block_cache_status(cache, &status);
	uint64_t max = options->read_ahead_blocks ? options->read_ahead_blocks
						  : (uint64_t)READER_AHEAD_DEFAULT;
	uint64_t fits = status.size_max / options->block_size / 8;
	if (max > READER_AHEAD_MAX)
		max = READER_AHEAD_MAX;
	return max < fits ? max : fits;
}

int cloud_reader_new(struct block_cache *cache, struct block_store *store,
		     const struct cloud_reader_options *options, struct remote_reader **ret)
{
	struct cloud_reader *reader = calloc(1, sizeof(*reader));
	if (!reader)
		return -ENOMEM;
	reader->base.ops = &reader_ops;
	reader->cache = cache;
	reader->store = store;
	reader->block_size = options->block_size;
	reader->ahead_max = ahead_max(cache, options);
	reader->chunks = options->chunks;
	reader->length = options->length;
	reader->length_arg = options->length_arg;
	reader_init_credit(reader);
	mutex_init(&reader->lock, "cloud.reader");
	*ret = &reader->base;
	return 0;
}

void cloud_reader_free(struct remote_reader *base)
{
	if (!base)
		return;
	struct cloud_reader *reader = reader_of(base);
	tail_forget_all(reader);
	span_cache_done(&reader->spans);
	mutex_done(&reader->lock);
	free(reader);
}
