/*
 * Read-ahead for sequential readers of a segment: of atoms, backups and the collector. A file's reader
 * follows its extents instead (extents.c), and takes only the size of its window from here.
 *
 * The window starts at two blocks, and doubles with each block
 * reached. Long streams also share the fetches that the cache adds on a fast link. Random reads
 * prefetch nothing.
 *
 * Streams are recognised by their next offset, with slack for multi-threaded readers. A new stream
 * replaces a non-sequential one if possible, so that random reads do not evict sequential ones.
 * A large file spans segments, so a stream that starts one may succeed a stream that ends another.
 */
#include <sys/param.h>

#include "cloud/backend/chunk_sums.h"
#include "cloud/read/block_cache.h"
#include "cloud/read/reader.h"

constexpr int WINDOW_FIRST = 2;
constexpr int SERVED_PART =
	3; /* a window beyond AHEAD_MAX is at most this fraction of what was read */

constexpr uint64_t SLACK = 2 << 20;       /* reordering that still counts as sequential */
constexpr uint64_t SLACK_LONG = 16 << 20; /* in a stream this long: twice the kernel's read-ahead */
constexpr uint64_t DENSE_MIN = 256 << 10; /* bytes read before prefetching starts */

static uint64_t length_of(const struct stream *stream)
{
	return stream->inherited + stream->served;
}

/* The largest window that the stream's length justifies. */
static uint64_t earned_by(const struct cloud_reader *reader, const struct stream *stream)
{
	return length_of(stream) / reader->block_size / SERVED_PART;
}

static bool continues(const struct stream *stream, const struct uuid *segment, uint64_t offset)
{
	const uint64_t slack = length_of(stream) >= SLACK_LONG ? SLACK_LONG : SLACK;

	return stream->used && offset <= stream->next + slack && offset + slack >= stream->next &&
	       uuid_equal(&stream->segment, segment);
}

/* Picks the stream to replace: non-sequential ones first, then the least recently used. */
static struct stream *least(struct cloud_reader *reader)
{
	struct stream *least = &reader->streams[0];
	for (size_t i = 1; i < READER_STREAMS_MAX; i++) {
		struct stream *stream = &reader->streams[i];
		bool worse = (stream->window > 0) != (least->window > 0)
				     ? stream->window == 0
				     : stream->used < least->used;
		if (worse)
			least = stream;
	}
	return least;
}

/* Returns the length of a long stream that has just reached the end of its segment, or 0. */
static uint64_t inherit(struct cloud_reader *reader)
{
	for (size_t i = 0; i < READER_STREAMS_MAX; i++) {
		struct stream *stream = &reader->streams[i];
		if (stream->ending && stream->used + READER_STREAMS_MAX > reader->uses &&
		    earned_by(reader, stream) > reader->ahead_max) {
			stream->ending = false;
			return length_of(stream);
		}
	}
	return 0;
}

static struct stream *stream_at(struct cloud_reader *reader, const struct uuid *segment,
				uint64_t offset)
{
	mutex_assert_held(&reader->lock);
	struct stream *stream = nullptr;
	for (size_t i = 0; i < READER_STREAMS_MAX && !stream; i++) {
		if (continues(&reader->streams[i], segment, offset))
			stream = &reader->streams[i];
	}
	if (!stream) {
		const uint64_t inherited = offset < 2 * reader->block_size ? inherit(reader) : 0;
		stream = least(reader);
		*stream = (struct stream){.segment = *segment,
					  .start = offset,
					  .next = offset,
					  .inherited = inherited,
					  .resized = reader->uses};
	}
	stream->used = ++reader->uses;
	return stream;
}

/* Returns the first block known to consist of deltas. The lock is held. */
static uint64_t tail_block(const struct cloud_reader *reader, const struct uuid *segment)
{
	mutex_assert_held(&reader->lock);
	uint64_t block = UINT64_MAX;
	for (size_t i = 0; i < READER_TAILS_MAX; i++) {
		const struct tail *tail = reader->tails[i];
		if (!tail || !uuid_equal(&tail->segment, segment))
			continue;
		uint64_t at = tail->position / reader->block_size;
		block = at < block ? at : block;
	}
	return block;
}

/* The block that was read last. */
static uint64_t last_block(const struct cloud_reader *reader, const struct stream *stream)
{
	return stream->next ? (stream->next - 1) / reader->block_size : 0;
}

struct blocks {
	uint64_t from, to;
};

/* Without the lock. */
static uint64_t known_length(const struct cloud_reader *reader, const struct uuid *segment)
{
	return reader->length ? reader->length(reader->length_arg, segment) : UINT64_MAX;
}

/* The first block behind the end of a segment of LENGTH. */
static uint64_t end_block(const struct cloud_reader *reader, uint64_t length)
{
	return length / reader->block_size + (length % reader->block_size != 0);
}

/* Counts STREAM, and the other sequential streams that were read since it entered its previous block. */
static unsigned count_active(const struct cloud_reader *reader, const struct stream *stream)
{
	unsigned count = 1;

	for (size_t i = 0; i < READER_STREAMS_MAX; i++) {
		const struct stream *other = &reader->streams[i];
		count += other != stream && other->window > 0 && !other->ending &&
			 other->used > stream->resized;
	}
	return count;
}

/* In blocks, for one of STREAMS that has read LENGTH bytes. */
static uint64_t window_max(const struct cloud_reader *reader, uint64_t length, unsigned streams)
{
	const uint64_t earned = length / reader->block_size / SERVED_PART;
	const uint64_t max = reader->ahead_max + cache_growth(reader->cache) / streams;

	if (max <= earned)
		return max;
	return earned > reader->ahead_max ? earned : reader->ahead_max;
}

struct remote_window reader_window(struct remote_reader *base, uint64_t served, unsigned streams)
{
	const struct cloud_reader *reader = (struct cloud_reader *)base;
	const uint64_t chunk = chunk_size_of(reader->block_size), block = reader->block_size;
	const uint64_t least = reader_has_chunks(reader, block) ? chunk : block;
	const uint64_t max = window_max(reader, served, streams) * block;
	const uint64_t all =
		block_cache_scan_max(reader->cache) + cache_growth(reader->cache) * block;
	uint64_t size = 2 * served < max ? 2 * served : max;

	if (size > all / streams)
		size = all / streams;
	return (struct remote_window){
		.size = size, .run_cost = least, .unit = size >= block / 3 ? block : least};
}

static void resize_window(const struct cloud_reader *reader, struct stream *stream)
{
	const uint64_t max = window_max(reader, length_of(stream), count_active(reader, stream));

	stream->window = stream->window == 0 ? WINDOW_FIRST : 2 * stream->window;
	if (stream->window > max || stream->inherited > 0)
		stream->window = max;
	stream->resized = stream->used;
}

/* Returns the blocks to prefetch, all below END. The lock is held. */
static struct blocks advance(struct cloud_reader *reader, struct stream *stream, uint64_t offset,
			     size_t size, uint64_t end)
{
	mutex_assert_held(&reader->lock);
	uint64_t before = last_block(reader, stream);
	uint64_t dense_min = reader->block_size / 4 < DENSE_MIN ? reader->block_size / 4
								: DENSE_MIN;
	stream->served += size;
	if (offset + size > stream->next)
		stream->next = offset + size;
	if (stream->served < dense_min || stream->served < (stream->next - stream->start) / 2)
		return (struct blocks){};

	uint64_t block = last_block(reader, stream);
	stream->ending = block + 2 >= end;
	if (stream->window == 0 || block > before)
		resize_window(reader, stream);

	struct blocks blocks = {.from = block + 1, .to = block + 1 + stream->window};
	uint64_t tail = tail_block(reader, &stream->segment);
	if (tail < end)
		end = tail;
	if (blocks.from < stream->ahead)
		blocks.from = stream->ahead;
	if (blocks.to > end)
		blocks.to = end;
	if (blocks.to > stream->ahead)
		stream->ahead = blocks.to;
	return blocks;
}

static void prefetch(struct cloud_reader *reader, const struct uuid *segment, uint64_t length,
		     struct blocks blocks)
{
	for (uint64_t block = blocks.from; block < blocks.to; block++) {
		char key[BLOCK_KEY_MAX + 1];
		const struct location location = {.segment = segment,
						  .position = block * reader->block_size};
		const uint64_t size = MIN(length - location.position, reader->block_size);
		if (block_cache_held(reader->cache, segment, location.position,
				     location.position + size) < size &&
		    !reader_is_peers_tail(reader, &location))
			block_cache_want(reader->cache, block_key_of_block(location.segment,
									   location.position, key));
	}
}

void reader_ahead_of(struct cloud_reader *reader, const struct uuid *segment, uint64_t offset,
		     uint64_t count)
{
	const uint64_t length = known_length(reader, segment);
	const uint64_t whole = length / reader->block_size; /* the rest may be deltas */
	struct blocks blocks = {.from = offset / reader->block_size + 1};

	const uint64_t max = reader->ahead_max + cache_growth(reader->cache);
	blocks.to = blocks.from + (count < max ? count : max);
	if (blocks.to > whole)
		blocks.to = whole;
	prefetch(reader, segment, length, blocks);
}

bool reader_ahead(struct cloud_reader *reader, const struct uuid *segment, uint64_t offset,
		  size_t size)
{
	if (reader->ahead_max == 0)
		return false;
	uint64_t length = known_length(reader, segment);
	mutex_lock(&reader->lock);
	struct stream *stream = stream_at(reader, segment, offset);
	struct blocks blocks = advance(reader, stream, offset, size, end_block(reader, length));
	const bool sequential = stream->window > 0;
	mutex_unlock(&reader->lock);
	prefetch(reader, segment, length, blocks);
	return sequential;
}
