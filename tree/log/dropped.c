/*
 * Reads the transactions that replay did not reach. After a gap the frame boundaries are unknown, so
 * each offset is tried until a whole transaction parses. Embedded file data can imitate one: the
 * results serve to name files, and are never applied.
 */
#include <string.h>

#include "engine/set_aside.h"
#include "tree/log/replay.h"

constexpr int FRAME_SIZE_MAX = ENGINE_FRAME_HEADER_SIZE + TXN_SIZE_MAX;
constexpr int WINDOW_SIZE = 4 << 20;

struct scan {
	uint64_t after; /* the last replayed transaction */
	dropped_fn *fn;
	void *arg;
	struct buf window; /* contiguous bytes that are not parsed yet */
	uint64_t end;      /* their end in the segment */
};

/* Consumes a transaction, if IN starts with one. */
static bool take_transaction(struct slice *in, uint64_t *ret_seq, struct slice *ret_items)
{
	struct slice rest = *in, frame, payload, header, data;
	struct item item;

	if (slice_take(&rest, ENGINE_FRAME_HEADER_SIZE, &frame) < 0 ||
	    frame.data[8] != FORMAT_TRANSACTION || load_le64(frame.data) > TXN_SIZE_MAX ||
	    slice_take(&rest, (size_t)load_le64(frame.data), &payload) < 0 ||
	    slice_take(&payload, TXN_HEADER_SIZE, &header) < 0 ||
	    slice_take(&payload, load_le32(header.data + 8), &data) < 0)
		return false;
	for (struct slice items = payload; items.size > 0;) {
		if (item_take(&items, &item) < 0)
			return false;
	}
	*ret_seq = load_le64(header.data);
	*ret_items = payload;
	*in = rest;
	return true;
}

/* Parses the window until at most KEEP bytes are left. */
[[nodiscard]] static int parse_window(struct scan *scan, size_t keep)
{
	struct slice rest = buf_slice(&scan->window), items, skipped;
	struct item item;
	uint64_t seq;
	int r = 0;

	while (r == 0 && rest.size > keep) {
		if (!take_transaction(&rest, &seq, &items)) {
			r = slice_take(&rest, 1, &skipped);
			continue;
		}
		while (r == 0 && seq > scan->after && item_take(&items, &item) == 0)
			r = scan->fn(scan->arg, &item);
	}
	if (rest.size > 0)
		memmove(scan->window.data, rest.data, rest.size);
	scan->window.size = rest.size;
	return r;
}

static int add_piece(void *arg, const void *data, size_t size, uint64_t offset)
{
	struct scan *scan = arg;
	int r = 0;

	if (offset != scan->end)
		r = parse_window(scan, 0);
	else if (scan->window.size + size > WINDOW_SIZE)
		r = parse_window(scan, FRAME_SIZE_MAX);
	scan->end = offset + size;
	return r < 0 ? r : buf_append(&scan->window, data, size);
}

int log_each_dropped(struct tree_log *log, dropped_fn *fn, void *arg)
{
	struct scan scan = {
		.after = log->seq, .fn = fn, .arg = arg, .window = {.max = WINDOW_SIZE}};
	struct engine_segment *segment = engine_segment_find(log->engine, &log->replay.segment);
	uint64_t from = segment ? log->replay.offset : 0;
	int r = 0;

	if (!segment)
		segment = log_segment_after(log, &log->replay.segment);
	while (r == 0 && segment) {
		r = engine_read_intact(log->engine, segment, from, add_piece, &scan);
		if (r == 0)
			r = parse_window(&scan, 0);
		segment = log_segment_after(log, engine_segment_uuid(segment));
		from = 0;
	}
	buf_done(&scan.window);
	return r;
}
