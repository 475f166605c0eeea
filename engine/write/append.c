/*
 * The append path. The fast path copies into the write buffer under the segment's lock. An append
 * that first needs a new part, disk space or memory takes the APPENDING latch, which reserves the
 * end of the stream while the lock is dropped.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "engine/barrier.h"
#include "engine/core.h"
#include "engine/part/class.h"
#include "engine/prepare.h"
#include "engine/resident.h"

/* ---- Starting and ending parts --------------------------------------------------------------- */

/* Installs a new open part, which the catalogue already records. */
static int adopt_new_part(struct engine_segment *segment, struct open_part *open_part)
{
	struct part *part;
	int r = part_new(open_part->start, UINT64_MAX, open_part, &part);
	if (r < 0) {
		open_part_free(open_part);
		return r;
	}
	segment_lock(segment);
	r = segment_push_part(segment, part);
	if (r == 0) {
		segment_set_open_part(segment, open_part);
		segment_enter(segment, SEGMENT_OPEN);
		segment->epoch_raised = true;
		segment_wake(segment); /* eviction waits for this */
	}
	segment_unlock(segment);
	if (r < 0)
		part_unref(part);
	return r;
}

static uint64_t newest_root_seq(struct engine *e)
{
	uint64_t first, last;
	engine_root_range(e, &first, &last);
	return last;
}

int segment_prepare_part(struct engine_segment *segment, struct reterr *err)
{
	struct engine *e = segment_engine(segment);

	/* Only the owner of APPENDING changes REGISTERED. */
	int r = segment->registered ? 0 : segment_clear_predecessors(segment, err);
	if (r < 0)
		return r;
	uint64_t born_root = newest_root_seq(e);

	segment_lock(segment);
	if (!segment->registered) {
		segment->modified_ns = e->clock->wall_ns(e->clock);
		if (!segment->copied) /* a replica keeps the original's time */
			segment->created_ns = segment->modified_ns;
		segment->born_root = born_root;
	}
	/* Durable with the catalogue's record, which comes before the first entry. */
	if (!segment->epoch_raised)
		segment->epoch++;
	segment_unlock(segment);
	return 0;
}

/* Owns APPENDING, no lock held: begins a new part at the segment's end. */
static int begin_part(struct engine_segment *segment, struct reterr *err)
{
	struct engine *e = segment_engine(segment);
	struct open_part *open_part;
	uint8_t *head;

	int r = segment_load_parts(segment, err);
	if (r == 0)
		r = segment_restore_markers(segment, err);
	if (r == 0)
		r = segment_load_frames(segment, err);
	if (r == 0)
		r = segment_prepare_part(segment, err);
	if (r < 0)
		return r;
	segment_lock(segment);
	uint64_t start = segment->length;
	uint32_t epoch = segment->epoch;
	segment_unlock(segment);

	/*
	 * The record precedes the file, so that recovery knows where to look. A record without a
	 * file is harmless.
	 */
	r = segment_read_head(segment, start, &head, err);
	if (r == 0)
		r = segment_record(segment, CATALOGUE_OPEN, err);
	const struct open_part_origin origin = {.geometry = &e->geometry,
						.segment = &segment->uuid,
						.number = engine_segment_number(segment),
						.recent = e->recent,
						.start = start,
						.epoch = epoch,
						.head = head,
						.window = e->window,
						.class = segment->class};
	if (r == 0)
		r = open_part_open(e->disk, e->pool, &origin, err, &open_part);
	free(head);
	if (r == 0)
		r = adopt_new_part(segment, open_part);
	if (r < 0)
		return r;
	segment_list_open(segment);
	background_seal(e); /* enforces the limit on open parts */
	background_relieve(e);
	return 0;
}

/*
 * Segment locked, owns APPENDING: discards an empty last part. Sealing it would leave a table that shadows the
 * next part with the same start.
 */
static void drop_empty_part(struct engine_segment *segment)
{
	char path[DISK_PATH_MAX];
	struct part *part = segment->parts[--segment->part_count];

	segment_assert_locked(segment);
	segment_unlock(segment);
	part_path(PART_DATA, &segment->uuid, part->start, path);
	/* If this fails, the next part or recovery removes the file. */
	(void)disk_unlink(segment_engine(segment)->disk, path);
	part_unref(part);
	segment_lock(segment);
}

int segment_end_part(struct engine_segment *segment, struct reterr *err)
{
	segment_assert_locked(segment);
	int r = segment_commit(segment, segment->length, true, err);
	if (r < 0)
		return r;
	struct open_part *open_part = segment->open_part;
	while (open_part &&
	       (segment_latched(segment, SEGMENT_COMMITTING) || open_part_ahead_busy(open_part)))
		segment_wait(segment);
	if (!open_part)
		return 0;
	struct part *part = segment->parts[segment->part_count - 1];
	part->end = segment->length;
	segment_set_open_part(segment, nullptr);
	open_part_shrink(open_part);
	if (part->start == part->end)
		drop_empty_part(segment);
	segment_wake(segment);
	return 0;
}

/* ---- Space ----------------------------------------------------------------------------------- */

static uint64_t frees_so_far(const struct engine *e)
{
	return atomic_load(&e->points.frees);
}

/* Segment locked, owns APPENDING: removes one obstacle to appending SIZE bytes. Drops the lock. */
static int ensure_space_step(struct engine_segment *segment, uint64_t size, struct reterr *err)
{
	struct engine *e = segment_engine(segment);
	struct open_part *open_part = segment->open_part;
	int r;

	segment_assert_locked(segment);
	if (!open_part) {
		segment_unlock(segment);
		r = limit_check(segment, err);
		if (r == 0)
			r = begin_part(segment, err);
		segment_lock(segment);
		return r;
	}
	if (segment->open_state == OPEN_PART_POISONED && open_part->durable < open_part->accepted)
		return segment_commit(segment, segment->length, true, err);
	if (segment->open_state == OPEN_PART_POISONED || !open_part_has_space(open_part, size) ||
	    open_part->accepted >= limit_part_size(e)) {
		r = segment_end_part(segment, err);
		background_seal(e);
		return r;
	}
	if (open_part->accepted + size - open_part->durable > OPEN_PART_PENDING_MAX)
		return segment_commit(segment, open_part->start + open_part->durable + 1, true,
				      err);

	struct open_part_reservation space = open_part_reservation_for(open_part, size);
	if (space.data > open_part->reserved || space.table > open_part->table_reserved) {
		segment_unlock(segment);
		r = limit_check(segment, err);
		if (r != 0) {
			segment_lock(segment);
			return r;
		}
		r = open_part_reserve(open_part, &space);
		segment_lock(segment);
		if (r < 0)
			return reterr_set(err, r, "no space for %" PRIu64 " more bytes: %s", size,
					  strerror(-r));
		open_part_reserved(open_part, &space);
		disk_usage_touch(segment);
		return 0;
	}
	r = open_part_buffer(open_part, size);
	if (r != -EAGAIN)
		return r;
	/* Release our buffers first, or waiting appenders could exhaust the pool. */
	open_part_shrink(open_part);
	segment_unlock(segment);
	background_flush(e);
	pool_wait(e->pool, 100);
	segment_lock(segment);
	if (atomic_load(&e->space.disk_full))
		return reterr_set(
			err, -ENOSPC,
			"the write buffer is full, and the disk has no space to flush it");
	return 0;
}

/* Segment locked: whether SIZE bytes can be accepted without dropping the lock. */
static bool fits_now(const struct engine_segment *segment, uint64_t size)
{
	segment_assert_locked(segment);
	return segment->open_part && segment->open_state != OPEN_PART_POISONED &&
	       open_part_fits(segment->open_part, size);
}

/* Segment locked, owns APPENDING, and releases both meanwhile. Returns 0 to retry, or -ENOSPC. */
static int relieve_full_disk(struct engine_segment *segment, uint64_t frees, struct reterr *err)
{
	segment_assert_locked(segment);
	segment_release(segment, SEGMENT_APPENDING);
	segment_unlock(segment);
	const bool freed = limit_reclaim_pinned(segment_engine(segment), frees) ||
			   engine_await_disk(segment_engine(segment));
	segment_lock(segment);
	segment_take(segment, SEGMENT_APPENDING);
	if (freed && err)
		*err = (struct reterr){};
	return freed ? 0 : -ENOSPC;
}

/* Segment locked, owns APPENDING. SIZE at most APPEND_PIECE_MAX. */
static int ensure_space(struct engine_segment *segment, uint64_t size, struct reterr *err)
{
	int r = 0;

	segment_assert_locked(segment);
	segment_take(segment, SEGMENT_GROWING);
	while (r >= 0 && segment->open_state != OPEN_PART_FAILED && !fits_now(segment, size)) {
		const uint64_t frees = frees_so_far(segment_engine(segment));
		r = segment_is_removed(segment) ? -ENOENT : ensure_space_step(segment, size, err);
		if (r == -ENOSPC)
			r = relieve_full_disk(segment, frees, err);
	}
	segment_release(segment, SEGMENT_GROWING);
	if (r >= 0 && segment->open_state == OPEN_PART_FAILED)
		return reterr_set(err, -EIO, "the disk failed");
	return r < 0 ? r : 0;
}

/* Segment locked: waits until no other thread has reserved the end of the stream. */
static void await_end(struct engine_segment *segment)
{
	segment_assert_locked(segment);
	segment_await(segment, SEGMENT_APPENDING | SEGMENT_GROWING);
}

/* ---- Acceptance ----------------------------------------------------------------------------- */

static uint64_t iov_total(const struct iovec *iov, int iov_count)
{
	uint64_t total = 0;
	for (int i = 0; i < iov_count; i++)
		total += iov[i].iov_len;
	return total;
}

enum wanted { WANT_WRITER = 1, WANT_FLUSHER = 2 };

/* Segment locked: updates lengths and times after an append. Returns the background threads to wake. */
static unsigned note_accepted(struct engine_segment *segment, uint64_t size)
{
	struct engine *e = segment_engine(segment);
	struct open_part *open_part = segment->open_part;
	uint64_t pending = open_part->accepted - open_part->durable;

	segment_assert_locked(segment);
	segment->length += size;
	segment->modified_ns = e->clock->wall_ns(e->clock);
	unsigned wanted = 0;
	if (pending / OPEN_PART_AHEAD_MIN != (pending - size) / OPEN_PART_AHEAD_MIN)
		wanted |= WANT_WRITER;
	if (pending >= FLUSH_SIZE && pending - size < FLUSH_SIZE)
		wanted |= WANT_FLUSHER;
	/* Only a durable block is uploaded, and throttled writers wait for that. */
	const uint64_t block_size = engine_barrier_block_size(segment_engine(segment));
	if (block_size > 0 && segment->length % block_size < size)
		wanted |= WANT_FLUSHER;
	return wanted;
}

/* No lock held. */
static void wake_after(struct engine *e, uint64_t size, unsigned wanted)
{
	atomic_fetch_add_explicit(&e->counters.appends, 1, memory_order_relaxed);
	atomic_fetch_add_explicit(&e->counters.bytes_appended, size, memory_order_relaxed);
	if (wanted & WANT_WRITER)
		background_write(e);
	if (wanted & WANT_FLUSHER ||
	    atomic_load_explicit(&e->publisher.has_dangling, memory_order_relaxed))
		background_flush(e);
	else if (!atomic_load(&e->background.dirty))
		background_dirty(e);
}

static void on_frame(void *arg, uint64_t offset, uint64_t size)
{
	open_part_note_frame(arg, offset, size);
}

/* Segment locked: appends bytes that fit, regardless of frame boundaries. */
static void accept_bytes(struct engine_segment *segment, const void *data, size_t size)
{
	segment_assert_locked(segment);
	open_part_accept(segment->open_part, data, size);
	frame_scan_feed(&segment->frames, data, size, on_frame, segment->open_part);
}

/* ---- Client segments ------------------------------------------------------------------------- */

/* Segment locked: 0 if clients may append. */
static int check_takes_bytes(const struct engine_segment *segment, struct reterr *err)
{
	const struct engine *e = segment_engine(segment);

	segment_assert_locked(segment);
	if (segment->state == SEGMENT_DAMAGED)
		return reterr_set(err, -EROFS, "the segment is damaged; run `protofs fsck`");
	if (segment->class != ENGINE_CLASS_FOREIGN || !segment_may_grow(segment))
		return reterr_set(err, -EROFS, "the segment is complete and immutable");
	if (e->options.member == ENGINE_WRITER &&
	    engine_segment_number(segment) <= e->opened.number_last)
		return reterr_set(
			err, -EROFS,
			"the segment predates a change or restart of the cluster's leader, and accepts no appends: open a new segment");
	return 0;
}

int engine_segment_check(struct engine *, struct engine_segment *segment, struct reterr *err)
{
	segment_lock(segment);
	int r = check_takes_bytes(segment, err);
	segment_unlock(segment);
	return r;
}

static int check_foreign(const struct engine_segment *segment, uint64_t size)
{
	if (segment_is_removed(segment))
		return -ENOENT;
	int r = check_takes_bytes(segment, nullptr);
	if (r < 0)
		return r;
	if (segment->open_state == OPEN_PART_FAILED)
		return -EIO;
	return size > ENGINE_FOREIGN_LENGTH_MAX - segment->length ? -EFBIG : 0;
}

/* Segment locked: one piece, all or nothing. */
static int append_piece(struct engine_segment *segment, const struct iovec *iov, int iov_count,
			uint64_t size, unsigned *wanted)
{
	segment_assert_locked(segment);
	if (!fits_now(segment, size)) {
		int r = ensure_space(segment, size, nullptr);
		if (r < 0)
			return r;
	}
	for (int i = 0; i < iov_count; i++)
		accept_bytes(segment, iov[i].iov_base, iov[i].iov_len);
	*wanted |= note_accepted(segment, size);
	return 0;
}

constexpr uint64_t ANYWHERE = UINT64_MAX; /* an offset */

static int append_iov(struct engine *e, struct engine_segment *segment, const struct iovec *iov,
		      int iov_count, uint64_t wanted_offset, uint64_t *ret_offset)
{
	uint64_t size = iov_total(iov, iov_count);
	unsigned wanted = 0;

	int r = engine_check_writable(e, nullptr);
	if (r < 0)
		return r;
	if (size > APPEND_PIECE_MAX && iov_count > 1)
		return -EINVAL;

	segment_lock(segment);
	await_end(segment);
	r = check_foreign(segment, size);
	uint64_t offset = segment->length;
	if (r == 0 && wanted_offset != ANYWHERE && wanted_offset != offset)
		r = -ESTALE;
	/* Releasing the latch wakes all commit waiters, so take it only if the lock will drop. */
	bool alone = size > APPEND_PIECE_MAX || !fits_now(segment, size);
	if (alone)
		segment_take(segment, SEGMENT_APPENDING);
	if (r == 0 && size && size <= APPEND_PIECE_MAX)
		r = append_piece(segment, iov, iov_count, size, &wanted);
	for (uint64_t done = 0; r == 0 && size > APPEND_PIECE_MAX && done < size;) {
		uint64_t left = size - done;
		struct iovec piece = {.iov_base = (uint8_t *)iov[0].iov_base + done,
				      .iov_len = left < APPEND_PIECE_MAX ? (size_t)left
									 : APPEND_PIECE_MAX};
		r = append_piece(segment, &piece, 1, piece.iov_len, &wanted);
		done += piece.iov_len;
	}
	if (alone)
		segment_release(segment, SEGMENT_APPENDING);
	segment_unlock(segment);
	if (r < 0)
		return r;
	if (size)
		wake_after(e, size, wanted);
	if (ret_offset)
		*ret_offset = offset;
	return 0;
}

static int append_within_quota(struct engine *e, struct engine_segment *segment,
			       const struct iovec *iov, int iov_count, uint64_t wanted_offset,
			       uint64_t *ret_offset)
{
	uint64_t taken;

	(void)engine_throttle(e, iov_total(iov, iov_count));
	int r = quota_begin_append(e, iov_total(iov, iov_count), &taken);
	if (r == 0)
		r = append_iov(e, segment, iov, iov_count, wanted_offset, ret_offset);
	quota_end_append(e, taken);
	return r;
}

int engine_segment_append(struct engine *e, struct engine_segment *segment, const struct iovec *iov,
			  int iov_count, uint64_t *ret_offset)
{
	return append_within_quota(e, segment, iov, iov_count, ANYWHERE, ret_offset);
}

int engine_segment_append_at(struct engine *e, struct engine_segment *segment, uint64_t offset,
			     const struct iovec *iov, int iov_count)
{
	return append_within_quota(e, segment, iov, iov_count, offset, nullptr);
}

int segment_append_owned(struct engine_segment *segment, const void *data, size_t size)
{
	/* struct iovec has no const, but the data is only read. */
	union {
		const void *in;
		void *out;
	} address = {.in = data};
	struct iovec iov = {.iov_base = address.out, .iov_len = size};
	unsigned wanted = 0;

	segment_lock(segment);
	await_end(segment);
	segment_take(segment, SEGMENT_APPENDING);
	int r = append_piece(segment, &iov, 1, size, &wanted);
	segment_release(segment, SEGMENT_APPENDING);
	segment_unlock(segment);
	if (r == 0)
		wake_after(segment_engine(segment), size, wanted);
	return r;
}

/* ---- Segments of atoms ----------------------------------------------------------------------- */

void current_segments_init(struct current_segments *current)
{
	mutex_init(&current->lock, "engine.append");
}

void current_segments_done(struct current_segments *current)
{
	mutex_done(&current->lock);
}

static int new_own_segment(struct engine *e, enum engine_class class, struct engine_segment **ret)
{
	struct uuid uuid;
	int r = uuid_random(&uuid);
	if (r == 0 && class == ENGINE_CLASS_LOG)
		class_mark_log(&uuid);
	return r < 0 ? r : segment_add(e, &uuid, 0, class, ret);
}

/* The current segment for atoms of CLASS. Rolls over if that is OLD (may be nullptr). */
static int current_segment(struct engine *e, enum engine_class class, struct engine_segment *old,
			   struct engine_segment **ret)
{
	int r = 0;
	struct engine_segment *segment = atomic_load(&e->current.by_class[class]);

	if (!segment || segment == old) {
		mutex_lock(&e->current.lock);
		segment = atomic_load(&e->current.by_class[class]);
		if (!segment || segment == old) {
			r = new_own_segment(e, class, &segment);
			if (r == 0)
				atomic_store(&e->current.by_class[class], segment);
		}
		mutex_unlock(&e->current.lock);
	}
	*ret = segment;
	return r;
}

/* Segment locked: whether a frame of SIZE bytes still fits into SEGMENT. */
static bool takes_atom(struct engine_segment *segment, uint64_t size)
{
	uint64_t max = segment_engine(segment)->options.segment_size_max;

	segment_assert_locked(segment);
	if (segment->full || segment->open_state == OPEN_PART_FAILED || segment_is_removed(segment))
		return false;
	if (segment->length == 0)
		return true;
	if (segment->length >= max || size > max - segment->length) {
		segment_set_full(segment);
		return false;
	}
	return true;
}

/* Locks a segment for an atom of SIZE bytes, with no other append in progress. */
static int lock_current(struct engine *e, enum engine_class class, uint64_t size,
			struct engine_segment **ret)
{
	struct engine_segment *old = nullptr;

	for (;;) {
		struct engine_segment *segment;
		int r = current_segment(e, class, old, &segment);
		if (r < 0)
			return r;
		segment_lock(segment);
		await_end(segment);
		if (takes_atom(segment, size)) {
			*ret = segment;
			return 0;
		}
		if (segment->open_state == OPEN_PART_FAILED)
			r = -EIO;
		/* META segments form one log, so the old one must be durable first. */
		else if (class == ENGINE_CLASS_META)
			r = segment_commit(segment, segment->length, false, nullptr);
		segment_unlock(segment);
		if (r < 0)
			return r;
		old = segment;
	}
}

void engine_roll(struct engine *e, enum engine_class class)
{
	invariant(class == ENGINE_CLASS_LOG || class == ENGINE_CLASS_META);
	struct engine_segment *segment = atomic_load(&e->current.by_class[class]);

	if (!segment)
		return;
	segment_lock(segment);
	if (segment->length > 0)
		segment_set_full(segment);
	segment_unlock(segment);
}

static int check_append(struct engine *e, enum engine_class class, uint8_t format, uint64_t size)
{
	if (class != ENGINE_CLASS_LOG && class != ENGINE_CLASS_META)
		return -EINVAL;
	if (format > ENGINE_FORMAT_MSGPACK && format < ENGINE_FORMAT_OURS_MIN)
		return -EINVAL;
	if (size > ENGINE_FRAME_PAYLOAD_MAX)
		return -EFBIG;
	return engine_check_writable(e, nullptr);
}

/* Segment locked, no other append in progress: appends one atom, all or nothing. */
static int append_atom(struct engine_segment *segment, uint8_t format, const struct iovec *iov,
		       int iov_count, uint64_t payload_size, uint64_t *ret_offset, unsigned *wanted)
{
	uint64_t size = ENGINE_FRAME_HEADER_SIZE + payload_size;
	uint8_t header[ENGINE_FRAME_HEADER_SIZE];

	segment_assert_locked(segment);
	if (!fits_now(segment, size)) {
		segment_take(segment, SEGMENT_APPENDING);
		int r = ensure_space(segment, size, nullptr);
		segment_release(segment, SEGMENT_APPENDING);
		if (r < 0)
			return r;
	}
	*ret_offset = segment->length;
	struct open_part *open_part = segment->open_part;
	frame_header_store(header, payload_size, format);
	open_part_note_frame(open_part, segment->length, payload_size);
	open_part_accept(open_part, header, sizeof(header));
	for (int i = 0; i < iov_count; i++)
		open_part_accept(open_part, iov[i].iov_base, iov[i].iov_len);
	frame_scan_whole(&segment->frames, payload_size);
	*wanted = note_accepted(segment, size);
	return 0;
}

static int append_small(struct engine *e, enum engine_class class, uint8_t format,
			const struct iovec *iov, int iov_count, uint64_t payload_size,
			struct engine_pointer *ret)
{
	uint64_t size = ENGINE_FRAME_HEADER_SIZE + payload_size, offset;
	struct engine_segment *segment;
	unsigned wanted;

	int r = lock_current(e, class, size, &segment);
	if (r < 0)
		return r;
	r = append_atom(segment, format, iov, iov_count, payload_size, &offset, &wanted);
	struct uuid uuid = segment->uuid;
	segment_unlock(segment);
	if (r < 0)
		return r;
	wake_after(e, size, wanted);
	*ret = (struct engine_pointer){.segment = uuid, .offset = offset};
	return 0;
}

int engine_segment_atom(struct engine *e, struct engine_segment *segment, uint8_t format,
			const struct iovec *iov, int iov_count, uint64_t *ret)
{
	uint64_t size = iov_total(iov, iov_count);
	unsigned wanted;

	int r = engine_check_writable(e, nullptr);
	if (r < 0)
		return r;
	if (!engine_class_is_tree(segment->class) || format < ENGINE_FORMAT_OURS_MIN ||
	    size + ENGINE_FRAME_HEADER_SIZE > APPEND_PIECE_MAX)
		return -EINVAL;
	if (segment->class == ENGINE_CLASS_TREE_LOG && atomic_load(&segment->first_point) == 0)
		points_begin_log(segment);
	segment_lock(segment);
	await_end(segment);
	if (segment->open_state == OPEN_PART_FAILED)
		r = -EIO;
	else if (segment->full || segment_is_removed(segment))
		r = -ESTALE;
	else
		r = append_atom(segment, format, iov, iov_count, size, ret, &wanted);
	segment_unlock(segment);
	if (r == 0)
		wake_after(e, ENGINE_FRAME_HEADER_SIZE + size, wanted);
	return r;
}

int engine_segment_prepare(struct engine *e, struct engine_segment *segment)
{
	int r = engine_check_writable(e, nullptr);
	if (r < 0)
		return r;
	segment_lock(segment);
	await_end(segment);
	if (segment->state == SEGMENT_NEW) {
		segment_take(segment, SEGMENT_APPENDING);
		segment_unlock(segment);
		r = begin_part(segment, nullptr);
		segment_lock(segment);
		segment_release(segment, SEGMENT_APPENDING);
	}
	segment_unlock(segment);
	return r == -ENOSPC ? 0 : r;
}

void engine_segment_end(struct engine *, struct engine_segment *segment)
{
	segment_lock(segment);
	segment_set_full(segment);
	segment_unlock(segment);
}

/* Segment locked, owns APPENDING: header and payload of a large atom, piece by piece. */
static int append_pieces(struct engine_segment *segment, uint8_t format, uint64_t size,
			 engine_source_fn *read, void *arg)
{
	struct engine *e = segment_engine(segment);
	uint8_t header[ENGINE_FRAME_HEADER_SIZE];
	uint8_t *piece = malloc(POOL_CHUNK_SIZE);
	unsigned wanted = 0;

	segment_assert_locked(segment);
	if (!piece)
		return -ENOMEM;
	frame_header_store(header, size, format);
	struct iovec iov = {.iov_base = header, .iov_len = sizeof(header)};
	int r = append_piece(segment, &iov, 1, sizeof(header), &wanted);

	for (uint64_t done = 0; r == 0 && done < size;) {
		uint64_t left = size - done;
		size_t n = left < POOL_CHUNK_SIZE ? (size_t)left : POOL_CHUNK_SIZE;
		segment_unlock(segment);
		if (wanted & WANT_WRITER)
			background_write(e);
		if (wanted & WANT_FLUSHER)
			background_flush(e);
		wanted = 0;
		r = read(arg, piece, n, done);
		segment_lock(segment);
		iov = (struct iovec){.iov_base = piece, .iov_len = n};
		if (r == 0)
			r = append_piece(segment, &iov, 1, n, &wanted);
		done += n;
	}
	free(piece);
	return r;
}

static int check_space(struct engine *e, uint64_t size)
{
	for (;;) {
		const uint64_t frees = frees_so_far(e);
		struct disk_space space;
		int r = e->disk->ops->space(e->disk, &space);
		if (r < 0 || size <= space.available)
			return r;
		if (size > space.total || !limit_reclaim_pinned(e, frees))
			return -ENOSPC;
	}
}

static int append_streamed(struct engine *e, enum engine_class class, uint8_t format, uint64_t size,
			   engine_source_fn *read, void *arg, struct engine_pointer *ret)
{
	struct engine_segment *segment;

	int r = check_space(e, size);
	if (r == 0)
		r = lock_current(e, class, ENGINE_FRAME_HEADER_SIZE + size, &segment);
	if (r < 0)
		return r;

	segment_take(segment, SEGMENT_APPENDING);
	uint64_t offset = segment->length;
	r = append_pieces(segment, format, size, read, arg);
	/* Nothing can follow an incomplete frame, so the segment ends. */
	if (r < 0 && segment->length > offset)
		segment_set_full(segment);
	segment_release(segment, SEGMENT_APPENDING);
	struct uuid uuid = segment->uuid;
	segment_unlock(segment);
	if (r < 0)
		return r;
	wake_after(e, ENGINE_FRAME_HEADER_SIZE + size, 0);
	*ret = (struct engine_pointer){.segment = uuid, .offset = offset};
	return 0;
}

int engine_append_from(struct engine *e, enum engine_class class, uint8_t format, uint64_t size,
		       engine_source_fn *read, void *arg, struct engine_pointer *ret)
{
	uint64_t taken = 0;

	int r = check_append(e, class, format, size);
	if (r == 0)
		r = quota_begin_append(e, ENGINE_FRAME_HEADER_SIZE + size, &taken);
	if (r == 0)
		r = append_streamed(e, class, format, size, read, arg, ret);
	quota_end_append(e, taken);
	return r;
}

struct iov_source {
	const struct iovec *iov;
	int iov_count;
	int at;
	size_t inside;
};

static int read_iov(void *arg, void *data, size_t size, uint64_t offset)
{
	struct iov_source *source = arg;
	uint8_t *to = data;

	(void)offset; /* pieces are requested in order */
	while (size) {
		invariant(source->at < source->iov_count);
		const struct iovec *iov = &source->iov[source->at];
		size_t piece = iov->iov_len - source->inside;
		if (piece > size)
			piece = size;
		memcpy(to, (const uint8_t *)iov->iov_base + source->inside, piece);
		to += piece;
		size -= piece;
		source->inside += piece;
		if (source->inside == iov->iov_len) {
			source->at++;
			source->inside = 0;
		}
	}
	return 0;
}

int engine_append(struct engine *e, enum engine_class class, uint8_t format,
		  const struct iovec *iov, int iov_count, struct engine_pointer *ret)
{
	struct iov_source source = {.iov = iov, .iov_count = iov_count};
	uint64_t size = iov_total(iov, iov_count), taken = 0;

	int r = check_append(e, class, format, size);
	if (r == 0)
		r = quota_begin_append(e, ENGINE_FRAME_HEADER_SIZE + size, &taken);
	if (r == 0)
		r = size + ENGINE_FRAME_HEADER_SIZE <= APPEND_PIECE_MAX
			    ? append_small(e, class, format, iov, iov_count, size, ret)
			    : append_streamed(e, class, format, size, read_iov, &source, ret);
	quota_end_append(e, taken);
	return r;
}
