/*
 * Copies live data out of the victims of garbage collection, and points extents at the copies.
 *
 * Victims are read once, front to back, because they may be in the cloud. Each window of what was
 * read is written in the order of files and offsets. Shared bytes are copied once, and stay shared.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "engine/barrier.h"
#include "engine/resident.h"
#include "tree/gc/collector.h"

enum {
	WINDOW_SIZE = 16 << 20,
	WINDOW_SPANS = 16 << 10,
	FRAME_SIZE = STAGE_PAGES_MAX * PAGE_SIZE_,
};

struct relocation {
	struct collector *gc;
	struct span_set spans; /* the live bytes of the victims */
	uint64_t *copies;      /* for each span: the pointer of its copy, which it pins, or 0 */
	uint64_t paced;        /* gc.copied at the last wait for the upload */
	uint64_t block;        /* pointer of the block in which the last copy ends */
	uint64_t items;        /* scanned */
};

/* A span that has been read. */
struct piece {
	uint32_t order;
	uint64_t *copy;
	struct iovec bytes;
};

/* ---- Copying --------------------------------------------------------------------------------- */

static int note_extents(void *arg, const struct item *item, bool present)
{
	struct relocation *relocation = arg;
	struct extent_map map;
	const unsigned count = item_map(item, &map) ? map.count : 0;
	int r = ++relocation->items % PAUSE_ITEMS == 0 ? gc_keep_up(relocation->gc) : 0;

	(void)present;
	for (unsigned i = 0; r == 0 && i < count; i++) {
		const struct extent *extent = &map.extents[i];
		const struct tree_segment *segment =
			segment_by_number(relocation->gc->index, pointer_segment(extent->pointer));
		if (segment && segment->victim)
			r = span_set_add(&relocation->spans, extent->pointer,
					 extent_stored(extent));
	}
	return r;
}

/* Writes as many of the COUNT PIECES as fit in one frame. Returns their number, or an error. */
MUST_CHECK static int write_frame(struct collector *gc, const struct piece *pieces, size_t count)
{
	struct iovec iov[STAGE_PAGES_MAX];
	uint64_t pointer, size = 0;
	int taken = 0;

	do { /* no piece is larger than a frame */
		iov[taken] = pieces[taken].bytes;
		size += iov[taken++].iov_len;
	} while ((size_t)taken < count && taken < STAGE_PAGES_MAX &&
		 size + pieces[taken].bytes.iov_len <= FRAME_SIZE);
	int r = data_stage_copy(gc->log, iov, taken, (size_t)taken, &pointer);
	if (r < 0)
		return r;
	for (int i = 0; i < taken; i++) {
		*pieces[i].copy = pointer;
		pointer += iov[i].iov_len;
	}
	atomic_fetch_add(&gc->copied, size);
	atomic_store(&gc->claimed, size_minus(atomic_load(&gc->claimed), size));
	return taken;
}

/*
 * With durability=cloud every fsync waits for the copies too, so they stay only about a window ahead
 * of the upload. The wait comes when LAST has begun a block, since an incomplete one is sent twice.
 */
MUST_CHECK static int pace(struct relocation *relocation, const struct piece *last)
{
	struct collector *gc = relocation->gc;
	const uint64_t block_size = engine_barrier_block_size(gc->engine);
	const uint64_t end = *last->copy + last->bytes.iov_len, before = relocation->block;
	const uint64_t copied = atomic_load(&gc->copied);

	if (block_size == 0)
		return 0;
	relocation->block = end - pointer_offset(end) % block_size;
	if (relocation->block == before || copied - relocation->paced < WINDOW_SIZE)
		return 0;
	relocation->paced = copied;
	return log_commit(gc->log, true, NULL, NULL);
}

static int by_order(const void *left, const void *right)
{
	const struct piece *a = left, *b = right;
	return a->order < b->order ? -1 : a->order > b->order;
}

/* Eviction may fail, and an automatic limit then stops no append. The compaction must still fit. */
static uint64_t await_window(struct collector *gc)
{
	uint64_t size;

	if (gc->eviction_use != EVICTION_NEEDED)
		return WINDOW_SIZE;
	do
		size = size_min(free_space_budget(gc).step, WINDOW_SIZE);
	while (size < FRAME_SIZE && !gc_is_interrupted(gc) && engine_await_disk(gc->engine));
	return size;
}

/* Copies a window of spans, and advances NEXT. Unreadable data stays, and keeps its victim live. */
MUST_CHECK static int copy_window(struct relocation *relocation, size_t *next, uint8_t *window,
				  uint64_t window_size, struct piece *pieces)
{
	size_t count = 0, used = 0;

	for (; *next < relocation->spans.count && count < WINDOW_SPANS &&
	       used + FRAME_SIZE <= window_size;
	     ++*next) {
		const struct span *span = &relocation->spans.spans[*next];
		if (span->size > FRAME_SIZE) /* overlapping clones of an imported file */
			continue;
		int r = segment_read_pointer(relocation->gc->index, span->pointer, window + used,
					     span->size);
		if (r == -ETIMEDOUT || r == -ECANCELED || r == -EACCES)
			return r; /* every other read from the cloud would fail too */
		if (r < 0)
			continue;
		pieces[count++] =
			(struct piece){.order = span->order,
				       .copy = &relocation->copies[*next],
				       .bytes = {.iov_base = window + used, .iov_len = span->size}};
		used += span->size;
	}
	qsort(pieces, count, sizeof(*pieces), by_order);
	for (size_t done = 0; done < count;) {
		int r = write_frame(relocation->gc, pieces + done, count - done);
		if (r < 0)
			return r;
		done += (size_t)r;
		r = pace(relocation, &pieces[done - 1]);
		if (r < 0)
			return r;
	}
	return 0;
}

MUST_CHECK static int copy_spans(struct relocation *relocation)
{
	const uint64_t size = span_set_merge(&relocation->spans);
	const size_t count = relocation->spans.count;

	if (count == 0)
		return 0;
	uint8_t *window = malloc((size_t)size_min(size, WINDOW_SIZE));
	struct piece *pieces = calloc((size_t)size_min(count, WINDOW_SPANS), sizeof(*pieces));
	relocation->copies = calloc(count, sizeof(*relocation->copies));
	int r = window && pieces && relocation->copies ? 0 : -ENOMEM;
	for (size_t next = 0; r == 0 && next < count;) {
		const uint64_t window_size = await_window(relocation->gc);
		if (window_size < FRAME_SIZE) {
			relocation->gc->eviction_use = EVICTION_FAILED;
			break;
		}
		r = copy_window(relocation, &next, window, window_size, pieces);
		if (r == 0 && next < count)
			r = gc_keep_up(relocation->gc);
	}
	free(pieces);
	free(window);
	/* At a stop, the step ends with what it has. An abandoned compaction discards the copies. */
	return r == -ECANCELED && gc_is_interrupted(relocation->gc) ? 0 : r;
}

int relocation_new(struct collector *gc, struct relocation **ret)
{
	struct relocation *relocation = *ret = calloc(1, sizeof(*relocation));

	if (!relocation)
		return -ENOMEM;
	relocation->gc = gc;
	relocation->paced = atomic_load(&gc->copied);
	relocation->spans.count_max = SPANS_MAX;
	int r = index_retained(gc->index, note_extents, relocation);
	return r < 0 ? r : copy_spans(relocation);
}

void relocation_free(struct relocation *relocation)
{
	if (!relocation)
		return;
	for (size_t i = 0; relocation->copies && i < relocation->spans.count; i++) {
		if (relocation->copies[i])
			data_unstage(relocation->gc->log, relocation->copies[i], 1);
	}
	span_set_done(&relocation->spans);
	free(relocation->copies);
	free(relocation);
}

/* ---- Relocating one item --------------------------------------------------------------------- */

/* Returns the pointer of a copy of all of EXTENT, or 0. */
static uint64_t copy_of(const struct relocation *relocation, const struct extent *extent)
{
	const struct span *span = span_set_find(&relocation->spans, extent->pointer);

	if (!span || extent->pointer + extent_stored(extent) > span->pointer + span->size)
		return 0;
	const uint64_t copy = relocation->copies[span - relocation->spans.spans];
	return copy ? copy + (extent->pointer - span->pointer) : 0;
}

/* Joins the extents that relocation has made adjacent. */
static void coalesce(struct extent_map *map)
{
	struct extent *last = map->extents;

	for (unsigned i = 1; i < map->count; i++) {
		const struct extent next = map->extents[i];
		if (last->missing == 0 && last->first + last->pages == next.first &&
		    last->pointer + extent_stored(last) == next.pointer) {
			last->pages = (uint8_t)(last->pages + next.pages);
			last->missing = next.missing;
		} else {
			*++last = next;
		}
	}
	map->count = (unsigned)(last - map->extents) + 1;
}

void relocate_item(const struct relocation *relocation, struct item *item, uint8_t *value)
{
	struct extent_map map;
	const unsigned count = item_map(item, &map) ? map.count : 0;
	bool any = false;

	for (unsigned i = 0; i < count; i++) {
		const uint64_t copy = copy_of(relocation, &map.extents[i]);
		if (copy)
			map.extents[i].pointer = copy;
		any = any || copy;
	}
	if (!any)
		return;
	coalesce(&map);
	size_t header = key_type(item->key) == ITEM_INODE ? INODE_HEADER_SIZE : 0;
	memcpy(value, item->value.data, header);
	item->value =
		(struct slice){.data = value, .size = header + map_store(&map, value + header)};
}

/* ---- Items written during the compaction ----------------------------------------------------- */

enum { KEYS_AT_ONCE = 256 };

MUST_CHECK static int put_relocated(const struct relocation *relocation, struct transaction *txn,
				    struct key key)
{
	uint8_t value[INODE_SIZE_MAX];
	struct item_copy now;
	struct inode inode;

	int r = index_inode(txn->log->index, key.object, &inode);
	if (r == 0)
		r = index_get(txn->log->index, key, &now);
	if (r < 0)
		return r == -ENOENT || r == -ESTALE ? 0 : r; /* deleted */
	struct item item = {.key = key, .value = now.value};
	relocate_item(relocation, &item, value);
	txn->releases = true;
	return item.value.data == value ? txn_put(txn, key, value, item.value.size) : 0;
}

int relocate_changed(struct relocation *relocation)
{
	struct key keys[KEYS_AT_ONCE], from = {0};
	size_t count;
	int r = 0;

	do {
		count = index_recent_maps(relocation->gc->index, from, KEYS_AT_ONCE, keys);
		for (size_t i = 0; r == 0 && i < count; i++) {
			struct transaction txn;
			r = txn_begin(relocation->gc->log, &txn);
			if (r == 0)
				r = txn_end(&txn, put_relocated(relocation, &txn, keys[i]));
			from = keys[i];
		}
	} while (r == 0 && count == KEYS_AT_ONCE);
	return r;
}
