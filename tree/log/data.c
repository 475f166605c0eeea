/*
 * Appends file pages to the open data segment, and starts a new segment when that one is full.
 * The collector's survivors get segments of their own, because they will outlive new data.
 */
#include <sys/param.h>

#include "base/thread/waiting.h"
#include "engine/changes.h"
#include "engine/prepare.h"
#include "tree/log/log.h"

/* Ends *OPEN, and clears it under log.lock. */
[[nodiscard]] static int end_segment(struct tree_log *log, struct tree_segment **open)
{
	if (!*open)
		return 0;
	const struct engine_position all = {.segment = (*open)->engine, .length = UINT64_MAX};
	int r = engine_commit_here(log->engine, &all, 1, nullptr);
	if (r < 0)
		return r;
	engine_segment_end(log->engine, all.segment);
	waiting_lock(&log->lock);
	log_note_ended(log, (*open)->number);
	*open = nullptr;
	if (!log->data)
		log->data_referenced = 0;
	mutex_unlock(&log->lock);
	return 0;
}

int data_segment_end(struct tree_log *log)
{
	data_commit_local(log); /* leaves little to flush under the lock */
	waiting_lock(&log->data_lock);
	int r = end_segment(log, &log->data);
	mutex_unlock(&log->data_lock);
	return r;
}

void data_prepare_next(struct tree_log *log)
{
	struct tree_segment *next = nullptr;

	mutex_lock(&log->data_lock);
	mutex_lock(&log->lock);
	if (!log->data_next && segment_begin(log->index, ENGINE_CLASS_TREE_DATA, &next) == 0)
		log->data_next = next;
	mutex_unlock(&log->lock);
	mutex_unlock(&log->data_lock);
	if (next) /* after a failure, the first append retries */
		(void)engine_segment_prepare(log->engine, next->engine);
}

void data_drop_next(struct tree_log *log)
{
	mutex_lock(&log->data_lock);
	mutex_lock(&log->lock);
	struct engine_segment *unused = log->data_next ? log->data_next->engine : nullptr;
	if (unused)
		segment_detach(log->index, log->data_next);
	log->data_next = nullptr;
	mutex_unlock(&log->lock);
	mutex_unlock(&log->data_lock);
	if (unused) /* after a failure, the next checkpoint retries */
		(void)engine_segment_remove(log->engine, unused);
}

static bool has_room(const struct tree_log *log, const struct tree_segment *segment, uint64_t size,
		     uint64_t length_max)
{
	struct engine_segment_info info;

	if (!segment)
		return false;
	engine_segment_info(log->engine, segment->engine, &info);
	return info.length + size <= length_max;
}

/*
 * The size of a new segment. A SMALL one is a small share of the tree, so that its garbage makes the
 * collector copy little of the data that never changes.
 */
static uint64_t next_size_max(const struct tree_log *log, bool small)
{
	/* Whole blocks of the default size. */
	constexpr int SHARE = 32;
	constexpr int LEAST = 35 << 20;
	const uint64_t share = small ? engine_shares(log->engine).file_bytes / SHARE : UINT64_MAX;
	const uint64_t most = log_segment_max(log);

	return log->options->data_size ? log->options->data_size : MIN(MAX(share, LEAST), most);
}

/* Under data_lock: returns a segment that can take SIZE more bytes. */
[[nodiscard]] static int data_segment(struct tree_log *log, uint64_t size,
				      struct tree_segment **ret)
{
	if (has_room(log, log->data, size, log->data_max)) {
		*ret = log->data;
		return 0;
	}
	/* Each end costs the writer a flush, which pays only if copies would cross a network. */
	const uint64_t size_max = next_size_max(log, !log->options->only_copy);
	int r = end_segment(log, &log->data);
	if (r == 0 && log->data_next)
		*ret = log->data_next;
	else if (r == 0)
		r = segment_begin(log->index, ENGINE_CLASS_TREE_DATA, ret);
	if (r < 0)
		return r;
	waiting_lock(&log->lock);
	log->data = *ret;
	log->data_next = nullptr;
	log->data_max = size_max;
	log->data_referenced = 0;
	mutex_unlock(&log->lock);
	return 0;
}

static uint64_t frame_size(const struct iovec *iov, int count)
{
	uint64_t size = ENGINE_FRAME_HEADER_SIZE;

	for (int i = 0; i < count; i++)
		size += iov[i].iov_len;
	return size;
}

/* Pins SEGMENT for PAGES, and returns the pointer to the payload of its frame at OFFSET. */
static uint64_t pin_frame(struct tree_segment *segment, uint64_t offset, size_t pages)
{
	atomic_fetch_add(&segment->staged, pages);
	return pointer_make(segment->number, offset + ENGINE_FRAME_HEADER_SIZE);
}

[[nodiscard]] static int stage(struct tree_log *log, engine_atom_fn *append,
			       const struct iovec *iov, int count, size_t pages, uint64_t *ret)
{
	struct tree_segment *segment;
	uint64_t offset;

	waiting_lock(&log->data_lock);
	int r = data_segment(log, frame_size(iov, count), &segment);
	if (r == 0)
		r = append(log->engine, segment->engine, FORMAT_DATA, iov, count, &offset);
	if (r == 0)
		*ret = pin_frame(segment, offset, pages);
	mutex_unlock(&log->data_lock);
	return r;
}

int data_stage(struct tree_log *log, const struct iovec *iov, int count, size_t pages,
	       uint64_t *ret)
{
	return stage(log, engine_segment_atom, iov, count, pages, ret);
}

int data_stage_copy(struct tree_log *log, const struct iovec *iov, int count, size_t pages,
		    uint64_t *ret)
{
	mutex_lock(&log->data_lock);
	const bool fits = has_room(log, log->data, frame_size(iov, count), log->data_max);
	mutex_unlock(&log->data_lock);
	if (!fits) {
		data_prepare_next(log);
		data_commit_local(log);
	}
	return stage(log, engine_reserve_atom, iov, count, pages, ret);
}

int data_stage_survivor(struct tree_log *log, struct survivors *to, const struct iovec *iov,
			int count, uint64_t *ret)
{
	uint64_t offset;
	int r = 0;

	if (!has_room(log, to->segment, frame_size(iov, count), to->size_max)) {
		to->size_max = next_size_max(log, true);
		r = data_end_survivors(log, to);
		if (r == 0)
			r = segment_begin(log->index, ENGINE_CLASS_TREE_DATA, &to->segment);
	}
	if (r == 0)
		r = engine_reserve_atom(log->engine, to->segment->engine, FORMAT_DATA, iov, count,
					&offset);
	if (r == 0)
		*ret = pin_frame(to->segment, offset, (size_t)count);
	return r;
}

int data_end_survivors(struct tree_log *log, struct survivors *survivors)
{
	const int r = end_segment(log, &survivors->segment);

	if (survivors->segment) /* the next checkpoint removes it */
		engine_segment_end(log->engine, survivors->segment->engine);
	survivors->segment = nullptr;
	return r;
}

void data_unstage(struct tree_log *log, uint64_t pointer, size_t pages)
{
	atomic_fetch_sub(&segment_by_number(log->index, pointer_segment(pointer))->staged, pages);
}

void data_commit_local(struct tree_log *log)
{
	waiting_lock(&log->lock);
	const struct engine_position all = {.segment = log->data ? log->data->engine : nullptr,
					    .length = UINT64_MAX};
	mutex_unlock(&log->lock);
	if (all.segment)
		(void)engine_commit_here(log->engine, &all, 1, nullptr);
}
