/*
 * Copies live data out of the victims of garbage collection, and points extents at the copies.
 *
 * The spans are copied in windows. Each window is read in stored order, and written in file order
 * (layout.c). The windows follow file order too, so that all copies of a step are sorted. They follow
 * stored order instead if a victim is remote, so that no block is downloaded twice, or if file order
 * costs the disk too much. Shared bytes are copied once, and stay shared.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/compare.h"
#include "engine/barrier.h"
#include "engine/pace.h"
#include "engine/prefetch.h"
#include "engine/resident.h"
#include "engine/tier.h"
#include "tree/gc/collector.h"

constexpr int WINDOW_SIZE = 16 << 20;
constexpr int WINDOW_SPANS = 16 << 10;
constexpr int FRAME_SIZE = STAGE_PAGES_MAX * PAGE_SIZE_;
/* Spans that lie close together are read in one request. */
constexpr int GAP_MAX = ENGINE_PAGE_SIZE - 1; /* so that it reads no page without live bytes */
constexpr int REQUEST_SIZE_MAX = 1 << 20;
constexpr int REQUEST_SIZE_LONG =
	256 << 10; /* from here on, the engine reads whole pages past its cache */
constexpr int REQUEST_COST_MIN = 64 << 10; /* a shorter request costs the disk as much */
constexpr int COST_FACTOR_MAX = 3;         /* of file order, relative to stored order */

struct relocation {
	struct collector *gc;
	struct goal goal;
	struct span_set spans; /* the live bytes of the victims */
	uint64_t *copies;      /* for each span: the pointer of its copy, which it pins, or 0 */
	uint64_t paced;        /* gc.copied at the last wait for the upload */
	uint64_t block;        /* pointer of the block in which the last copy ends */
	uint32_t *queue;       /* indexes of SPANS, in the order of copying */
	bool in_file_order;    /* QUEUE is */
	uint8_t *buffer;       /* for one request */
	bool apart;            /* the copies go to SURVIVORS, and not among new writes */
	struct survivors survivors;
};

/* One read, of the pointers [FROM, TO). It covers the queued spans before END. */
struct read_request {
	uint64_t from, to;
	size_t end;
};

/* A span that has been read. */
struct piece {
	uint32_t order;
	uint64_t *copy;
	struct iovec bytes;
};

/* ---- The order of the windows ---------------------------------------------------------------- */

static int by_span_order(const void *left, const void *right, void *arg)
{
	const struct span *spans = arg;
	const uint32_t *a = left, *b = right;
	return compare_u32(&spans[*a].order, &spans[*b].order);
}

static const struct span *queued(const struct relocation *relocation, size_t at)
{
	return &relocation->spans.spans[relocation->queue[at]];
}

static void queue_in_file_order(struct relocation *relocation)
{
	qsort_r(relocation->queue, relocation->spans.count, sizeof(*relocation->queue),
		by_span_order, relocation->spans.spans);
	relocation->in_file_order = true;
}

static void queue_in_stored_order(struct relocation *relocation, size_t first)
{
	qsort(relocation->queue + first, relocation->spans.count - first,
	      sizeof(*relocation->queue), compare_u32);
	relocation->in_file_order = false;
	relocation->gc->partly_sorted = true;
}

/* Sorts the window of at most SIZE bytes that begins at FIRST for reading. Returns its end. */
static size_t take_window(struct relocation *relocation, size_t first, uint64_t size)
{
	size_t end = first;

	for (uint64_t used = 0; end < relocation->spans.count && end - first < WINDOW_SPANS &&
				used + FRAME_SIZE <= size;
	     end++)
		used += queued(relocation, end)->size;
	qsort(relocation->queue + first, end - first, sizeof(*relocation->queue), compare_u32);
	return end;
}

/* The request that begins at FIRST, in a window that ends at END. */
static struct read_request next_request(const struct relocation *relocation, size_t first,
					size_t end)
{
	const struct span *span = queued(relocation, first);
	struct read_request request = {span->pointer, span->pointer + span->size, first + 1};

	for (; request.end < end; request.end++) {
		span = queued(relocation, request.end);
		if (!pointer_follows(span->pointer, request.to, GAP_MAX) ||
		    span->pointer + span->size - request.from >
			    REQUEST_SIZE_MAX - 2 * ENGINE_PAGE_SIZE)
			break;
		request.to = span->pointer + span->size;
	}
	if (request.to - request.from >= REQUEST_SIZE_LONG) {
		request.from -= request.from % ENGINE_PAGE_SIZE;
		request.to =
			(request.to + ENGINE_PAGE_SIZE - 1) / ENGINE_PAGE_SIZE * ENGINE_PAGE_SIZE;
	}
	return request;
}

static uint64_t request_cost(const struct read_request *request)
{
	return max_u64(request->to - request->from, REQUEST_COST_MIN);
}

/* Leaves each window sorted for reading. */
static uint64_t queue_cost(struct relocation *relocation)
{
	uint64_t cost = 0;

	for (size_t at = 0; at < relocation->spans.count;) {
		for (const size_t end = take_window(relocation, at, WINDOW_SIZE); at < end;) {
			const struct read_request request = next_request(relocation, at, end);
			cost += request_cost(&request);
			at = request.end;
		}
	}
	return cost;
}

/* A slower collector would let garbage grow, so only a goal that defragments pays any price. */
static void fill_queue(struct relocation *relocation)
{
	for (uint32_t i = 0; i < relocation->spans.count; i++)
		relocation->queue[i] = i;
	if (!relocation->goal.defragments) {
		const uint64_t cost_max = COST_FACTOR_MAX * queue_cost(relocation);
		queue_in_file_order(relocation);
		if (queue_cost(relocation) > cost_max) {
			queue_in_stored_order(relocation, 0);
			return;
		}
	}
	queue_in_file_order(relocation);
}

static bool has_remote_victim(struct collector *gc)
{
	for (const struct tree_segment *segment = segment_after(gc->index, 0); segment;
	     segment = segment_after(gc->index, segment->number)) {
		struct engine_segment_info info;
		if (!segment->victim || !segment->engine)
			continue;
		engine_segment_info(gc->engine, segment->engine, &info);
		if (info.remote > 0)
			return true;
	}
	return false;
}

/* ---- Copying --------------------------------------------------------------------------------- */

/*
 * Leaves the disk to commits, unless the garbage outgrows the collector, or a thread may be waiting
 * for it: a writer for space or for a checkpoint, or an unmount.
 */
static void share_disk(const struct relocation *relocation, uint64_t size)
{
	constexpr int LIVE_SHARE = 4;
	struct collector *gc = relocation->gc;
	const uint64_t garbage_max =
		max_u64(gc->garbage_min, atomic_load(&gc->counted) / LIVE_SHARE);

	if (relocation->goal.size == 0 && atomic_load(&gc->log->garbage) <= garbage_max &&
	    !atomic_load(&gc->stop_wanted) && !atomic_load(&gc->stopping) &&
	    !checkpoint_is_due(gc) && !free_space_is_exhausted(gc))
		engine_pace(gc->engine, size);
}

/* Writes as many of the COUNT PIECES as fit in one frame. Returns their number, or an error. */
[[nodiscard]] static int write_frame(struct relocation *relocation, const struct piece *pieces,
				     size_t count)
{
	struct collector *gc = relocation->gc;
	struct iovec iov[STAGE_PAGES_MAX];
	uint64_t pointer, size = 0;
	int taken = 0;

	do { /* no piece is larger than a frame */
		iov[taken] = pieces[taken].bytes;
		size += iov[taken++].iov_len;
	} while ((size_t)taken < count && taken < STAGE_PAGES_MAX &&
		 size + pieces[taken].bytes.iov_len <= FRAME_SIZE);
	share_disk(relocation, size);
	int r = relocation->apart
			? data_stage_survivor(gc->log, &relocation->survivors, iov, taken, &pointer)
			: data_stage_copy(gc->log, iov, taken, (size_t)taken, &pointer);
	if (r < 0)
		return r;
	for (int i = 0; i < taken; i++) {
		*pieces[i].copy = pointer;
		pointer += iov[i].iov_len;
	}
	atomic_fetch_add(&gc->copied, size);
	atomic_store(&gc->step_left, size_minus(atomic_load(&gc->step_left), size));
	return taken;
}

/*
 * With durability=cloud every fsync waits for the copies too, so they stay only about a window ahead
 * of the upload. The wait comes when LAST has begun a block, since an incomplete one is sent twice.
 */
[[nodiscard]] static int await_upload(struct relocation *relocation, const struct piece *last)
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
	if (relocation->apart) {
		const struct engine_position all = {relocation->survivors.segment->engine,
						    UINT64_MAX};
		const int r = engine_commit_for(gc->engine, &all, 1, nullptr, nullptr);
		if (r < 0)
			return r;
	}
	return log_commit(gc->log, true, nullptr, nullptr);
}

/* Eviction may fail, and an automatic limit then stops no append. The compaction must still fit. */
static uint64_t await_window(struct collector *gc)
{
	uint64_t size;

	if (gc->eviction_use != EVICTION_NEEDED)
		return WINDOW_SIZE;
	do
		size = min_u64(free_space_budget(gc).step, WINDOW_SIZE);
	while (size < FRAME_SIZE && !gc_is_interrupted(gc) && engine_await_disk(gc->engine));
	return size;
}

/* Fills relocation.buffer from the local disk. Returns the pointer up to which that has succeeded. */
static uint64_t read_request(struct relocation *relocation, const struct read_request *request)
{
	struct collector *gc = relocation->gc;
	struct engine_segment *segment = segment_of_pointer(gc->index, request->from, nullptr);
	const size_t size = (size_t)min_u64(request->to - request->from, REQUEST_SIZE_MAX);
	size_t got = 0;

	if (!segment || engine_read(gc->engine, segment, relocation->buffer, size,
				    pointer_offset(request->from),
				    ENGINE_READ_LOCAL | ENGINE_READ_BLOCKS, &got, nullptr) < 0)
		return request->from;
	share_disk(relocation, request_cost(request));
	return request->from + got;
}

/* Reads the queued spans [FIRST, END), and returns the number of PIECES. Skips unreadable ones. */
[[nodiscard]] static int read_window(struct relocation *relocation, size_t first, size_t end,
				     uint8_t *window, struct piece *pieces)
{
	struct read_request request = {.end = first};
	uint64_t buffered = 0;
	int count = 0;

	for (size_t at = first; at < end; at++) {
		const struct span *span = queued(relocation, at);
		int r = 0;
		if (at == request.end) {
			request = next_request(relocation, at, end);
			buffered = read_request(relocation, &request);
		}
		if (span->size > FRAME_SIZE) /* overlapping clones of an imported file */
			continue;
		if (span->pointer + span->size <= buffered)
			memcpy(window, relocation->buffer + (span->pointer - request.from),
			       span->size);
		else
			r = segment_read_pointer(relocation->gc->index, span->pointer, window,
						 span->size);
		if (r == -ETIMEDOUT || r == -ECANCELED || r == -EACCES)
			return r; /* every other read from the cloud would fail too */
		if (r < 0)
			continue;
		pieces[count++] =
			(struct piece){.order = span->order,
				       .copy = &relocation->copies[relocation->queue[at]],
				       .bytes = {.iov_base = window, .iov_len = span->size}};
		window += span->size;
	}
	return count;
}

/* Copies a window of spans, and advances NEXT. Unreadable data stays, and keeps its victim live. */
[[nodiscard]] static int copy_window(struct relocation *relocation, size_t *next, uint8_t *window,
				     uint64_t window_size, struct piece *pieces)
{
	const size_t first = *next;

	if (relocation->in_file_order && has_remote_victim(relocation->gc)) /* eviction goes on */
		queue_in_stored_order(relocation, first);
	*next = take_window(relocation, first, window_size);
	int r = read_window(relocation, first, *next, window, pieces);
	if (r < 0)
		return r;
	const size_t count = (size_t)r;
	SORT(pieces, count, compare_u32);
	for (size_t done = 0; done < count;) {
		r = write_frame(relocation, pieces + done, count - done);
		if (r < 0)
			return r;
		done += (size_t)r;
		r = await_upload(relocation, &pieces[done - 1]);
		if (r < 0)
			return r;
	}
	return 0;
}

[[nodiscard]] static int copy_spans(struct relocation *relocation)
{
	const uint64_t size = span_set_merge(&relocation->spans);
	const size_t count = relocation->spans.count;

	if (count == 0)
		return 0;
	/* A small segment would be merged again, and a full disk has no space for another open one. */
	relocation->apart = size >= SMALL_SEGMENT_SIZE && relocation->goal.size == 0 &&
			    !free_space_is_exhausted(relocation->gc);
	uint8_t *window = malloc((size_t)min_u64(size, WINDOW_SIZE));
	struct piece *pieces = calloc((size_t)min_u64(count, WINDOW_SPANS), sizeof(*pieces));
	relocation->copies = calloc(count, sizeof(*relocation->copies));
	relocation->queue = calloc(count, sizeof(*relocation->queue));
	relocation->buffer = aligned_alloc(PAGE_SIZE_, REQUEST_SIZE_MAX);
	int r = window && pieces && relocation->buffer && relocation->copies && relocation->queue
			? 0
			: -ENOMEM;
	if (r == 0)
		fill_queue(relocation);
	for (size_t next = 0; r == 0 && next < count;) {
		const uint64_t window_size = await_window(relocation->gc);
		if (window_size < FRAME_SIZE) {
			relocation->gc->eviction_use = EVICTION_FAILED;
			break;
		}
		r = copy_window(relocation, &next, window, window_size, pieces);
		if (gc_has_done_share(relocation->gc))
			break;
		if (r == 0 && next < count)
			r = gc_keep_up(relocation->gc);
	}
	free(pieces);
	free(window);
	/* At a stop, the step ends with what it has. An abandoned compaction discards the copies. */
	return r == -ECANCELED && gc_is_interrupted(relocation->gc) ? 0 : r;
}

int relocation_new(struct collector *gc, const struct goal *goal, struct relocation **ret)
{
	struct relocation *relocation = *ret = calloc(1, sizeof(*relocation));

	if (!relocation)
		return -ENOMEM;
	relocation->gc = gc;
	relocation->goal = *goal;
	relocation->paced = atomic_load(&gc->copied);
	relocation->spans.count_max = SPANS_MAX;
	/* Cuts lengthen the extent maps of the snapshots. A step that sorts leaves twice this space. */
	const bool cuts = goal->defragments && free_space_for(gc, USE_GROWTH) >=
						       (int64_t)atomic_load(&gc->step_left) / 2;
	int r = layout_spans(gc, cuts, &relocation->spans);
	if (r == 0)
		r = copy_spans(relocation);
	const int ended = data_end_survivors(gc->log, &relocation->survivors);
	return r < 0 ? r : ended;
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
	free(relocation->buffer);
	free(relocation->queue);
	free(relocation->copies);
	free(relocation);
}

/* ---- Relocating one item --------------------------------------------------------------------- */

/*
 * Appends EXTENT to MAP, split into one extent for each span. Returns whether any has a copy. Each moves
 * for all of its users or for none, so a step that ends early leaves shared bytes shared.
 */
static bool append_relocated(const struct relocation *relocation, const struct extent *extent,
			     struct extent_map *map)
{
	bool any = false;

	for (unsigned done = 0; done < extent->pages;) {
		struct extent part = extent_part(extent, done, extent->pages - done);
		const struct span *span = span_set_find(&relocation->spans, part.pointer);
		const uint64_t size = span ? span->pointer + span->size - part.pointer : 0;
		if (size > 0 && size < extent_stored(&part) && size % PAGE_SIZE_ == 0)
			part = extent_part(&part, 0, (unsigned)(size / PAGE_SIZE_));
		const uint64_t copy = span ? relocation->copies[span - relocation->spans.spans] : 0;
		if (copy && size >= extent_stored(&part)) {
			part.pointer = copy + (part.pointer - span->pointer);
			any = true;
		}
		map->extents[map->count++] = part;
		done += part.pages;
	}
	return any;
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
	struct extent_map old, map;
	const unsigned count = item_map(item, &old) ? old.count : 0;
	bool any = false;

	map.count = 0;
	for (unsigned i = 0; i < count; i++)
		any |= append_relocated(relocation, &old.extents[i], &map);
	if (!any)
		return;
	coalesce(&map);
	size_t header = key_type(item->key) == ITEM_INODE ? INODE_HEADER_SIZE : 0;
	memcpy(value, item->value.data, header);
	item->value =
		(struct slice){.data = value, .size = header + map_store(&map, value + header)};
}

/* ---- Items written during the compaction ----------------------------------------------------- */

constexpr int KEYS_AT_ONCE = 256;

[[nodiscard]] static int put_relocated(const struct relocation *relocation, struct transaction *txn,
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
	struct key keys[KEYS_AT_ONCE], from = {};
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
