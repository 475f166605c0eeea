/* Reads segments, and postpones fetches until the operation has released its locks. */
#include "tree/lsm/fetch.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/thread/waiting.h"
#include "engine/prefetch.h"
#include "engine/tier.h"

constexpr int ATTEMPTS_MAX = 64;
constexpr int FETCHED_SIZE_MAX = 4 << 20;

struct fetched {
	struct engine *engine;
	struct engine_segment *segment;
	uint64_t offset;
	size_t size;
	uint8_t *bytes;
	int result;
	bool in_place;    /* BYTES points into the output */
	unsigned attempt; /* the last one that asked for it */
};

/* The thread's loop, or nullptr. Every lookup of the index would otherwise have to pass it on. */
static thread_local struct fetches *current;

[[nodiscard]] static int read_exactly(struct engine *e, struct engine_segment *segment, void *data,
				      size_t size, uint64_t offset, unsigned flags)
{
	size_t got = 0;

	int r = engine_read(e, segment, data, size, offset, flags, &got, nullptr);
	if (r == 0 && got == size)
		return 0;
	/* A removed segment can be fetched while it is pinned, and a capture has no other. */
	if (r == -EREMOTE &&
	    engine_segment_find_readable(e, engine_segment_uuid(segment)) == segment)
		return r;
	/* A segment that is removed during the read looks corrupt. */
	if (engine_segment_find(e, engine_segment_uuid(segment)) != segment)
		return -ENOENT;
	return r < 0 ? r : -EIO;
}

/* Bytes in the output are intact only while every attempt asks for them at the same place. */
static bool answers(const struct fetched *item, const struct fetched *wanted)
{
	if (item->segment != wanted->segment || item->offset > wanted->offset ||
	    wanted->offset + wanted->size > item->offset + item->size)
		return false;
	if (!item->in_place || item->result < 0)
		return true;
	return item->bytes == wanted->bytes && item->size == wanted->size &&
	       item->attempt + 1 >= wanted->attempt;
}

static const struct fetched *find(struct fetches *fetches, const struct fetched *wanted)
{
	for (size_t i = 0; i < fetches->done; i++) {
		struct fetched *item = &fetches->items[i];
		if (answers(item, wanted)) {
			item->attempt = wanted->attempt;
			return item;
		}
	}
	return nullptr;
}

[[nodiscard]] static int note(struct fetches *fetches, const struct fetched *item)
{
	int r = ARRAY_APPEND(fetches, items, *item);
	if (r < 0)
		return r;
	fetches->size += item->size;
	return FETCH_NEEDED;
}

int segment_read(struct engine *e, struct engine_segment *segment, void *data, size_t size,
		 uint64_t offset)
{
	struct fetches *fetches = current;

	if (!fetches)
		return read_exactly(e, segment, data, size, offset, 0);
	const bool in_place = (uintptr_t)data - (uintptr_t)fetches->output < fetches->output_size;
	const struct fetched wanted = {.engine = e,
				       .segment = segment,
				       .offset = offset,
				       .size = size,
				       .bytes = in_place ? data : nullptr,
				       .in_place = in_place,
				       .attempt = fetches->attempts};
	const struct fetched *item = find(fetches, &wanted);
	if (item && item->result == 0 && !item->in_place)
		memcpy(data, item->bytes + (offset - item->offset), size);
	if (item)
		return item->result;
	if (!fetches->prefetching &&
	    (fetches->attempts == ATTEMPTS_MAX || fetches->size >= FETCHED_SIZE_MAX))
		return read_exactly(e, segment, data, size, offset, fetches->flags);
	int r = read_exactly(e, segment, data, size, offset,
			     ENGINE_READ_LOCAL | fetches->local_flags);
	/* A copy may also replace bytes that are corrupt here. */
	if (r != -EREMOTE && r != -EBADMSG && r != -EIO)
		return r;
	return fetches->prefetching ? FETCH_NEEDED : note(fetches, &wanted);
}

/* Stops at the first failure, so that an unreachable remote costs one timeout. */
static void fetch_noted(struct fetches *fetches)
{
	for (int r = 0; r == 0 && fetches->done < fetches->count;) {
		struct fetched *item = &fetches->items[fetches->done++];
		if (!item->in_place)
			item->bytes = malloc(item->size);
		r = item->result = item->bytes
					   ? read_exactly(item->engine, item->segment, item->bytes,
							  item->size, item->offset, fetches->flags)
					   : -ENOMEM;
	}
	while (fetches->count > fetches->done)
		fetches->size -= fetches->items[--fetches->count].size;
}

void fetches_begin(struct fetches *fetches)
{
	*fetches = (struct fetches){};
	if (!current)
		current = fetches;
}

void fetches_set_output(struct fetches *fetches, void *output, size_t size)
{
	fetches->output = output;
	fetches->output_size = size;
}

void fetches_read_blocks(struct fetches *fetches)
{
	fetches->local_flags = ENGINE_READ_BLOCKS;
}

void fetches_begin_prefetch(void)
{
	current->prefetching = true;
}

void fetches_end_prefetch(void)
{
	current->prefetching = false;
	current->flags = ENGINE_READ_EXACT;
}

bool fetches_retry(struct fetches *fetches, int *result)
{
	if (current != fetches)
		return false;
	if (*result == FETCH_NEEDED && fetches->done < fetches->count) {
		fetches->attempts++;
		fetches->output_size = 0;
		fetch_noted(fetches);
		if (!waiting_is_abandoned())
			return true;
		*result = -EINTR;
	}
	for (size_t i = 0; i < fetches->done; i++)
		if (!fetches->items[i].in_place)
			free(fetches->items[i].bytes);
	free(fetches->items);
	current = nullptr;
	return false;
}
