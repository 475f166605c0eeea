/* Appends file pages to the open data segment, and starts a new segment when that one is full. */
#include "base/waiting.h"
#include "engine/prepare.h"
#include "tree/log/log.h"

/* Requires data_lock. */
MUST_CHECK static int end_segment(struct tree_log *log)
{
	if (!log->data)
		return 0;
	const struct engine_position all = {.segment = log->data->engine, .length = UINT64_MAX};
	int r = engine_commit_here(log->engine, &all, 1, NULL);
	if (r < 0)
		return r;
	engine_segment_end(log->engine, log->data->engine);
	waiting_lock(&log->lock);
	log_note_ended(log, log->data->number);
	log->data = NULL;
	log->data_referenced = 0;
	mutex_unlock(&log->lock);
	return 0;
}

int data_segment_end(struct tree_log *log)
{
	data_commit_local(log); /* leaves little to flush under the lock */
	waiting_lock(&log->data_lock);
	int r = end_segment(log);
	mutex_unlock(&log->data_lock);
	return r;
}

void data_prepare_next(struct tree_log *log)
{
	struct tree_segment *next = NULL;

	mutex_lock(&log->data_lock);
	mutex_lock(&log->lock);
	if (!log->data_next && segment_begin(log->index, ENGINE_CLASS_TREE_DATA, &next) == 0)
		log->data_next = next;
	mutex_unlock(&log->lock);
	mutex_unlock(&log->data_lock);
	if (next) /* after a failure, the first append retries */
		(void)!engine_segment_prepare(log->engine, next->engine);
}

void data_drop_next(struct tree_log *log)
{
	mutex_lock(&log->data_lock);
	mutex_lock(&log->lock);
	struct engine_segment *unused = log->data_next ? log->data_next->engine : NULL;
	if (unused)
		segment_detach(log->index, log->data_next);
	log->data_next = NULL;
	mutex_unlock(&log->lock);
	mutex_unlock(&log->data_lock);
	if (unused) /* after a failure, the next checkpoint retries */
		(void)!engine_segment_remove(log->engine, unused);
}

/* Under data_lock: whether the open segment can take SIZE more bytes. */
static bool has_room(const struct tree_log *log, uint64_t size)
{
	struct engine_segment_info info;

	if (!log->data)
		return false;
	engine_segment_info(log->engine, log->data->engine, &info);
	return info.length + size <= log->data_max;
}

/* Under data_lock: returns a segment that can take SIZE more bytes. */
MUST_CHECK static int data_segment(struct tree_log *log, uint64_t size, struct tree_segment **ret)
{
	if (has_room(log, size)) {
		*ret = log->data;
		return 0;
	}
	const uint64_t size_max = log_segment_max(log);
	int r = end_segment(log);
	if (r == 0 && log->data_next)
		*ret = log->data_next;
	else if (r == 0)
		r = segment_begin(log->index, ENGINE_CLASS_TREE_DATA, ret);
	if (r < 0)
		return r;
	waiting_lock(&log->lock);
	log->data = *ret;
	log->data_next = NULL;
	log->data_max = log->options->data_size ? log->options->data_size : size_max;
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

MUST_CHECK static int stage(struct tree_log *log, engine_atom_fn *append, const struct iovec *iov,
			    int count, size_t pages, uint64_t *ret)
{
	struct tree_segment *segment;
	uint64_t offset;

	waiting_lock(&log->data_lock);
	int r = data_segment(log, frame_size(iov, count), &segment);
	if (r == 0)
		r = append(log->engine, segment->engine, FORMAT_DATA, iov, count, &offset);
	if (r == 0) {
		atomic_fetch_add(&segment->staged, pages);
		*ret = pointer_make(segment->number, offset + ENGINE_FRAME_HEADER_SIZE);
	}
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
	const bool fits = has_room(log, frame_size(iov, count));
	mutex_unlock(&log->data_lock);
	if (!fits) {
		data_prepare_next(log);
		data_commit_local(log);
	}
	return stage(log, engine_reserve_atom, iov, count, pages, ret);
}

void data_unstage(struct tree_log *log, uint64_t pointer, size_t pages)
{
	atomic_fetch_sub(&segment_by_number(log->index, pointer_segment(pointer))->staged, pages);
}

void data_commit_local(struct tree_log *log)
{
	waiting_lock(&log->lock);
	const struct engine_position all = {.segment = log->data ? log->data->engine : NULL,
					    .length = UINT64_MAX};
	mutex_unlock(&log->lock);
	if (all.segment)
		(void)!engine_commit_here(log->engine, &all, 1, NULL);
}
