/*
 * The index is only a shortcut. If it cannot be had, for whatever reason, the caller reads the frame
 * headers, and that read reports any failure of the remote.
 */
#include "cloud/read/boundaries.h"

#include <stdlib.h>

#include "base/clock.h"
#include "cloud/backend/block_list.h"
#include "cloud/manifest/atom_index.h"
#include "cloud/read/block_cache.h"
#include "cloud/read/reader.h"

constexpr int SPANS_MAX = 1024;
constexpr int FRAMES_MAX = 4 << 20;
constexpr int RETRY_MS = 60000;

struct cached_span {
	struct cached_span *next;
	struct atom_span span;
	struct atom_index index;     /* zeroed: there was none */
	uint64_t length, fetched_ms; /* the segment's length at the last attempt, and its time */
};

/* ---- In memory ---- */

static void drop(struct cached_span **link)
{
	struct cached_span *cached = *link;

	*link = cached->next;
	free(cached->index.frames);
	free(cached);
}

void span_cache_done(struct span_cache *cache)
{
	while (cache->first)
		drop(&cache->first);
}

/* Moves SPAN to the front. nullptr: it is not cached. */
static struct cached_span *touch(struct span_cache *cache, const struct atom_span *span)
{
	for (struct cached_span **link = &cache->first; *link; link = &(*link)->next) {
		struct cached_span *cached = *link;
		if (memcmp(&cached->span, span, sizeof(*span)) != 0)
			continue;
		*link = cached->next;
		cached->next = cache->first;
		cache->first = cached;
		return cached;
	}
	return nullptr;
}

static void insert(struct span_cache *cache, struct cached_span *cached)
{
	size_t spans = 1, frames = cached->index.count;

	if (touch(cache, &cached->span))
		drop(&cache->first);
	cached->next = cache->first;
	cache->first = cached;
	for (struct cached_span **link = &cached->next; *link;) {
		frames += (*link)->index.count;
		if (++spans > SPANS_MAX || frames > FRAMES_MAX)
			drop(link);
		else
			link = &(*link)->next;
	}
}

static size_t copy_from(const struct cached_span *cached, uint64_t from, uint64_t *offsets,
			size_t count)
{
	const struct atom_index *index = &cached->index;
	size_t low = 0, n = 0;

	for (size_t high = index->count; low < high;) {
		const size_t middle = low + (high - low) / 2;
		if (cached->span.start + index->frames[middle] < from)
			low = middle + 1;
		else
			high = middle;
	}
	while (n < count && low < index->count)
		offsets[n++] = cached->span.start + index->frames[low++];
	if (n < count && index->last >= from)
		offsets[n++] = index->last;
	return n;
}

/* ---- In the remote ---- */

/* Whether the block cache has the rest of the segment, which can then be listed during an outage. */
static bool has_bytes(struct cloud_reader *reader, const struct remote_frames *wanted)
{
	struct location at = {.segment = &wanted->segment,
			      .position = wanted->from - wanted->from % reader->block_size};
	char key[BLOCK_KEY_MAX + 1];

	for (; at.position < wanted->length; at.position += reader->block_size) {
		if (block_cache_is_whole(reader->cache,
					 block_key_of_block(at.segment, at.position, key)))
			continue;
		struct tail *tail = tail_cached(
			reader, &at, reader_block_length(reader, at.segment, at.position));
		if (!tail)
			return false;
		tail_unref(reader, tail);
	}
	return true;
}

static int get(struct block_store *store, struct cached_span *cached, uint64_t end)
{
	CLEANUP(buf_done) struct buf object = {.max = ATOM_INDEX_SIZE_MAX};
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head;

	int r = buf_reserve(&object, ATOM_INDEX_SIZE_MAX);
	if (r < 0)
		return r;
	r = block_store_get(store, block_key_of_index(&cached->span.segment, end, key), object.data,
			    ATOM_INDEX_SIZE_MAX, &head, nullptr);
	if (r < 0)
		return r;
	object.size = (size_t)head.size;
	return atom_index_parse(buf_slice(&object), &cached->span, &cached->index);
}

struct search {
	uint64_t limit, end;
};

static int note_end(void *arg, const struct block_object *object)
{
	struct search *search = arg;

	if (object->key.position > search->limit)
		return -ERANGE;
	search->end = object->key.position;
	return 0;
}

/* The object usually ends with the span or with the segment, which saves a listing. */
static void fetch(struct block_store *store, struct cached_span *cached)
{
	const struct atom_span *span = &cached->span;
	struct search search = {.limit = span->start + ATOM_INDEX_SPAN};

	if (get(store, cached, cached->length < search.limit ? cached->length : search.limit) !=
	    -ENOENT)
		return;
	(void)block_list_index(store, &span->segment, span->start, note_end, &search, nullptr);
	if (search.end > 0)
		(void)get(store, cached, search.end);
}

/* A cached span vouches for all that its session had indexed before. */
static bool is_on_timeline(struct cloud_reader *reader, const struct timeline_point *origin)
{
	bool known = false;

	mutex_lock(&reader->lock);
	for (const struct cached_span *s = reader->spans.first; s && !known; s = s->next)
		known = s->index.origin.session == origin->session &&
			s->index.origin.n >= origin->n;
	mutex_unlock(&reader->lock);
	return known || timeline_has_passed(reader->store, origin, nullptr) > 0;
}

static bool is_worth_fetching(const struct cached_span *cached, const struct remote_frames *wanted)
{
	if (!wanted->may_fetch || wanted->length < ATOM_INDEX_WORTH_MIN)
		return false;
	if (!cached)
		return true;
	return wanted->from >= cached->index.last &&
	       wanted->length >= cached->index.last + ATOM_INDEX_WORTH_MIN &&
	       (wanted->length != cached->length ||
		clock_now_ms() >= cached->fetched_ms + RETRY_MS);
}

size_t reader_boundaries(struct remote_reader *base, const struct remote_frames *wanted,
			 uint64_t *offsets, size_t count)
{
	struct cloud_reader *reader = (struct cloud_reader *)base;
	const struct atom_span span = {wanted->segment, wanted->created_ns,
				       atom_span_start(wanted->from)};

	mutex_lock(&reader->lock);
	struct cached_span *cached = touch(&reader->spans, &span);
	size_t n = cached ? copy_from(cached, wanted->from, offsets, count) : 0;
	const bool fetches = is_worth_fetching(cached, wanted);
	mutex_unlock(&reader->lock);

	cached = fetches ? malloc(sizeof(*cached)) : nullptr;
	if (!cached)
		return n;
	*cached = (struct cached_span){.span = span, .length = wanted->length};
	if (!has_bytes(reader, wanted))
		fetch(reader->store, cached);
	if (cached->index.last > 0 && !is_on_timeline(reader, &cached->index.origin)) {
		free(cached->index.frames);
		cached->index = (struct atom_index){};
	}
	cached->fetched_ms = clock_now_ms();
	n = copy_from(cached, wanted->from, offsets, count);
	mutex_lock(&reader->lock);
	insert(&reader->spans, cached);
	mutex_unlock(&reader->lock);
	return n;
}
