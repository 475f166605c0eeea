/* Writes a remnant. It is an import, which a crash leaves either complete or absent. */
#include <errno.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/compare.h"
#include "base/le.h"
#include "engine/core.h"
#include "engine/part/class.h"

constexpr int FRAME_BATCH = 256;

/* ---- Extents -------------------------------------------------------------------------------- */

int engine_extents_add(struct engine_extents *set, uint64_t from, uint64_t to)
{
	if (set->count > set->merged && set->items[set->count - 1].to == from) {
		set->items[set->count - 1].to = to;
		return 0;
	}
	return ARRAY_APPEND(set, items, (struct engine_extent){from, to});
}

uint64_t engine_extents_merge(struct engine_extents *set)
{
	uint64_t size = 0;
	size_t kept = 0;

	if (set->count > set->merged)
		SORT(set->items, set->count, compare_u64);
	for (size_t i = 0; i < set->count; i++) {
		if (kept == 0 || set->items[i].from > set->items[kept - 1].to)
			set->items[kept++] = set->items[i];
		else if (set->items[i].to > set->items[kept - 1].to)
			set->items[kept - 1].to = set->items[i].to;
	}
	set->count = set->merged = kept;
	for (size_t i = 0; i < kept; i++)
		size += set->items[i].to - set->items[i].from;
	return size;
}

void engine_extents_done(struct engine_extents *set)
{
	free(set->items);
	*set = (struct engine_extents){};
}

/* A false pointer may address the inside of a frame. A part of one would break the remnant's index. */
static int extend_to_frames(struct engine_segment *segment, struct engine_extents *live)
{
	struct engine_frame frames[FRAME_BATCH];
	size_t count = 1, next = 0;
	int r = 0;

	(void)engine_extents_merge(live);
	for (uint64_t end = 0; r == 0 && count > 0 && next < live->merged;) {
		r = engine_frames(segment_engine(segment), segment, end, frames, FRAME_BATCH,
				  &count);
		for (size_t i = 0; r == 0 && i < count; i++) {
			end = frames[i].offset + ENGINE_FRAME_HEADER_SIZE + frames[i].size;
			while (next < live->merged && live->items[next].to <= frames[i].offset)
				next++;
			if (next < live->merged && live->items[next].from < end &&
			    (live->items[next].from > frames[i].offset ||
			     live->items[next].to < end))
				r = engine_extents_add(live, frames[i].offset, end);
		}
	}
	return r;
}

/* ---- The remnant ---------------------------------------------------------------------------- */

uint64_t engine_remnant_size(struct engine_extents *live)
{
	const uint64_t size = engine_extents_merge(live);

	return size + 2 * remnant_table_size(live->count);
}

struct writer {
	struct engine_segment *origin;
	struct buf table;
	uint64_t size;                   /* of the remnant */
	const struct engine_extent *run; /* that is being copied, */
	uint64_t copied;                 /* and its bytes so far */
	int (*progress)(void *arg, uint64_t size);
	void *arg;
	struct reterr why; /* of a failed read */
};

static uint8_t *put_number(uint8_t *at, uint64_t value, size_t size)
{
	uint8_t bytes[sizeof(value)];

	store_le64(bytes, value);
	return mempcpy(at, bytes, size);
}

static int build_table(struct writer *w, uint64_t length, const struct engine_extents *live)
{
	uint64_t stored = w->table.max = (size_t)remnant_table_size(live->count);

	const int r = buf_append_zeros(&w->table, w->table.max);
	if (r < 0)
		return r;
	frame_header_store(w->table.data, w->table.size - ENGINE_FRAME_HEADER_SIZE, REMNANT_FORMAT);
	uint8_t *at = mempcpy(w->table.data + ENGINE_FRAME_HEADER_SIZE, w->origin->uuid.bytes,
			      sizeof(struct uuid));
	at = put_number(at, length, sizeof(uint64_t));
	at = put_number(at, w->size, sizeof(uint64_t));
	for (size_t i = 0; i <= live->count; i++) {
		const struct engine_extent run =
			i < live->count ? live->items[i] : (struct engine_extent){length, length};
		at = put_number(at, run.from, REMNANT_OFFSET_SIZE);
		at = put_number(at, stored, REMNANT_OFFSET_SIZE);
		stored += run.to - run.from;
	}
	store_le64(at, w->table.size);
	return 0;
}

static int copy_run(struct writer *w, void *data, size_t size, size_t *ret)
{
	const uint64_t left = w->run->to - w->run->from - w->copied;

	const int r = engine_read(segment_engine(w->origin), w->origin, data,
				  left < size ? (size_t)left : size, w->run->from + w->copied, 0,
				  ret, &w->why);
	w->copied += *ret;
	if (*ret == left) {
		w->run++;
		w->copied = 0;
	}
	return r == 0 && *ret == 0 ? -EBADMSG : r;
}

/* An engine_source_fn. An import reads in order. */
static int supply(void *arg, void *data, size_t size, uint64_t offset)
{
	struct writer *w = arg;
	const uint64_t second = w->size - w->table.size;
	int r = w->progress(w->arg, size);

	for (size_t done = 0, got = 0; r == 0 && done < size; done += got) {
		const uint64_t at = offset + done;
		uint8_t *to = (uint8_t *)data + done;
		if (at < w->table.size || at >= second)
			got = buf_read(&w->table, to, size - done, at < second ? at : at - second);
		else
			r = copy_run(w, to, size - done, &got);
	}
	return r;
}

int engine_remnant_write(struct engine_segment *segment, uint64_t length,
			 struct engine_extents *live, int (*progress)(void *arg, uint64_t size),
			 void *arg, struct engine_segment **ret, struct reterr *err)
{
	struct engine *e = segment_engine(segment);
	struct writer w = {.origin = segment, .progress = progress, .arg = arg};
	struct engine_segment_info info;

	invariant(live->count > 0 && length <= ENGINE_FOREIGN_LENGTH_MAX);
	int r = extend_to_frames(segment, live);
	w.size = engine_remnant_size(live);
	w.run = live->items;
	engine_segment_info(e, segment, &info);
	struct segment_times times = {.created_ns = info.created_ns,
				      .modified_ns = e->clock->wall_ns(e->clock)};
	if (r == 0 && (info.length != length || live->items[live->count - 1].to > length))
		r = -EBUSY;
	if (r == 0)
		r = remnant_uuid(&info.uuid, class_is_marked_log(&info.uuid), &times.uuid);
	if (r == 0)
		r = build_table(&w, length, live);
	if (r == 0)
		r = engine_import_dated(e, &times, w.size, supply, &w, nullptr);
	buf_done(&w.table);
	if (r == 0 && !(*ret = engine_segment_find_stored(e, &times.uuid)))
		r = -ENOENT;
	return r < 0 ? reterr_set(err, r, "%s", w.why.code ? w.why.text : strerror(-r)) : 0;
}
