/*
 * Verified bytes of local segments, for long reads and their read-ahead. A buffer holds whole pages of
 * the engine, and takes one uncached request. It cannot be stale, because segments never change.
 *
 * A buffer is QUEUED, then LOADING in a loader thread or in its first reader, and then LOADED. It is
 * reused when it has no users, and its announced bytes have been read or have expired.
 */
#include <stdlib.h>
#include <string.h>

#include "base/compare.h"
#include "base/os/huge_buffers.h"
#include "base/thread/periodic.h"
#include "base/thread/waiting.h"
#include "engine/tier.h"
#include "tree/files/files.h"

constexpr int CAPACITY =
	READ_BUFFER_SIZE + 2 * ENGINE_PAGE_SIZE; /* frame headers misalign a read */
constexpr int BUFFERS = 21;                      /* as many as fit in 12 huge pages */
constexpr int AHEAD_BUFFERS = 12;                /* the others are left to reads that are waiting */
constexpr int LIFETIME = 2 * READ_WINDOW_MAX;    /* in bytes that readers ask for */
constexpr int LOADERS = 4;

struct read_buffers {
	struct engine *engine;
	struct mutex lock; /* protects the rest; a leaf */
	pthread_cond_t loaded;
	struct read_buffer {
		struct engine_segment *segment;
		uint64_t from, to;       /* enclose the announced bytes */
		uint8_t *bytes;          /* from the start of the page of FROM */
		size_t size;             /* of BYTES, once LOADED */
		uint64_t unread, expiry; /* announced bytes; a value of ASKED */
		unsigned users;          /* threads that use it without the lock */
		enum { QUEUED, LOADING, LOADED } state;
	} slots[BUFFERS];
	struct huge_buffers *memory; /* made on demand, like the loaders */
	struct periodic *loaders[LOADERS];
	uint64_t asked, turn; /* bytes that readers have asked for; wakeups of loaders */
};

struct read_buffers *read_buffers_new(struct engine *e)
{
	struct read_buffers *pool = calloc(1, sizeof(*pool));
	if (!pool)
		return nullptr;
	pool->engine = e;
	mutex_init(&pool->lock, "tree.files.buffers");
	pthread_cond_init(&pool->loaded, nullptr);
	return pool;
}

void read_buffers_free(struct read_buffers *pool)
{
	if (!pool)
		return;
	for (unsigned i = 0; i < LOADERS; i++)
		periodic_stop(&pool->loaders[i]);
	huge_buffers_free(pool->memory);
	pthread_cond_destroy(&pool->loaded);
	mutex_done(&pool->lock);
	free(pool);
}

static uint64_t page_start(uint64_t offset)
{
	return offset - offset % ENGINE_PAGE_SIZE;
}

static uint64_t buffer_end(const struct read_buffer *buffer)
{
	return page_start(buffer->to + ENGINE_PAGE_SIZE - 1);
}

/* The buffer for which AT is announced, or else one that has its page. */
static struct read_buffer *find(struct read_buffers *pool, struct engine_segment *in, uint64_t at)
{
	struct read_buffer *found = nullptr;

	for (struct read_buffer *b = pool->slots; b < pool->slots + BUFFERS; b++)
		if (b->unread > 0 && b->segment == in && b->from <= at && at < buffer_end(b))
			found = !found || at < b->to ? b : found;
	return found;
}

static struct read_buffer *take_buffer(struct read_buffers *pool, struct engine_segment *segment,
				       uint64_t at, unsigned count)
{
	if (!pool->memory && huge_buffers_new(CAPACITY, BUFFERS, 0, &pool->memory) < 0)
		return nullptr;
	for (struct read_buffer *b = pool->slots; b < pool->slots + count; b++) {
		if (b->users > 0 || (b->unread > 0 && b->expiry > pool->asked))
			continue;
		uint8_t *bytes = b->bytes ? b->bytes : huge_buffers_take(pool->memory);
		*b = (struct read_buffer){segment, at, at, bytes, .expiry = pool->asked + LIFETIME};
		return b;
	}
	return nullptr;
}

/* Unlocks the pool while it waits. An error leaves the buffer empty. */
static void load(struct read_buffers *pool, struct read_buffer *b)
{
	b->users++;
	if (b->state == QUEUED) {
		const uint64_t start = page_start(b->from), end = buffer_end(b);
		b->state = LOADING;
		mutex_unlock(&pool->lock);
		if (engine_read(pool->engine, b->segment, b->bytes, (size_t)(end - start), start,
				ENGINE_READ_LOCAL, &b->size, nullptr) < 0)
			b->size = 0;
		mutex_lock(&pool->lock);
		b->state = LOADED;
		pthread_cond_broadcast(&pool->loaded);
	}
	while (b->state == LOADING) {
		waiting_for_disk();
		cond_wait(&pool->loaded, &pool->lock);
	}
	b->users--;
}

void read_buffers_announce(struct file_table *files, uint64_t pointer, uint64_t size, bool ahead)
{
	struct engine_segment *segment = segment_of_pointer(files->index, pointer, nullptr);
	struct read_buffers *pool = files->buffers;
	struct engine_segment_info info;

	if (segment)
		engine_segment_info(pool->engine, segment, &info);
	if (!segment || info.remote > 0 || info.asks)
		return; /* remote data has its own cache, and must not time out twice */
	mutex_lock(&pool->lock);
	for (uint64_t at = pointer_offset(pointer), to = at + size, end; at < to; at = end) {
		struct read_buffer *b = find(pool, segment, at);
		if (!b)
			b = take_buffer(pool, segment, at, ahead ? AHEAD_BUFFERS : BUFFERS);
		if (!b)
			break;
		const bool grows = b->state == QUEUED;
		end = min_u64(to, grows ? page_start(b->from) + CAPACITY : buffer_end(b));
		b->unread += end > b->to ? end - max_u64(at, b->to) : 0;
		b->to = max_u64(b->to, end);
	}
	mutex_unlock(&pool->lock);
}

static uint64_t load_oldest(void *arg)
{
	struct read_buffers *pool = arg;
	struct read_buffer *next = nullptr;

	mutex_lock(&pool->lock);
	for (struct read_buffer *b = pool->slots; b < pool->slots + AHEAD_BUFFERS; b++)
		if (b->unread > 0 && b->state == QUEUED && (!next || b->expiry < next->expiry))
			next = b;
	if (next)
		load(pool, next);
	mutex_unlock(&pool->lock);
	return next ? 0 : PERIODIC_IDLE;
}

void read_buffers_start(struct read_buffers *pool, uint64_t size)
{
	mutex_lock(&pool->lock);
	for (uint64_t at = 0; pool->memory && at < size; at += READ_BUFFER_SIZE) {
		struct periodic **loader = &pool->loaders[pool->turn++ % LOADERS];
		if (*loader || periodic_start("read-ahead", load_oldest, pool, 0, loader) == 0)
			periodic_wake(*loader);
	}
	mutex_unlock(&pool->lock);
}

size_t read_buffers_copy(struct file_table *files, uint64_t pointer, uint8_t *data, size_t size)
{
	struct engine_segment *segment = segment_of_pointer(files->index, pointer, nullptr);
	struct read_buffers *pool = files->buffers;
	size_t done = 0;

	mutex_lock(&pool->lock);
	pool->asked += size;
	for (size_t some; done < size; done += some) {
		const uint64_t at = pointer_offset(pointer) + done;
		struct read_buffer *b = find(pool, segment, at);
		if (!b || at >= b->to)
			break;
		const uint64_t skip = at - page_start(b->from);
		some = (size_t)min_u64(size - done, b->to - at);
		b->unread -= min_u64(b->unread, some);
		load(pool, b);
		if (skip + some > b->size)
			break;
		b->users++;
		mutex_unlock(&pool->lock);
		memcpy(data + done, b->bytes + skip, some);
		mutex_lock(&pool->lock);
		b->users--;
	}
	mutex_unlock(&pool->lock);
	return done;
}
