/*
 * Group commit. The first thread that needs durability becomes the group leader: it takes the
 * COMMITTING latch, writes all bytes appended so far, and wakes the waiters that its flush covered,
 * plus one later waiter to lead the next group.
 *
 * A failed write or flush poisons the part at its last acknowledged byte, and the file takes no
 * further commit. The unacknowledged bytes are still in memory, and move to a new part that starts
 * there. If that part fails before any commit succeeds, the store turns read-only.
 *
 * -ENOSPC is not such a failure: copy-on-write, thin or network volumes may not honour
 * preallocation. Waiters get the error, the bytes stay in memory, and each later commit retries.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "engine/core.h"

/* ---- One commit ----------------------------------------------------------------------------- */

/* Segment locked: makes this thread the group leader. The open part cannot change until commit_end. */
static void commit_begin(struct engine_segment *segment, struct disk_job *job)
{
	segment_assert_locked(segment);
	segment_take(segment, SEGMENT_COMMITTING);
	open_part_commit_prepare(segment->open_part);
	struct open_part *open_part = segment->open_part;
	segment_unlock(segment);
	open_part_commit_build(open_part, job);
}

static void commit_succeeded(struct engine_segment *segment, struct open_part *open_part)
{
	open_part_commit_checksum(open_part);
	segment_lock(segment);
	open_part_commit_done(open_part);
	segment->durable = open_part->start + open_part->durable;
	segment->poisoned_in_a_row = 0;
	bool wants_writer = open_part_zero_wanted(open_part) ||
			    open_part_checkpoint_wanted(open_part) ||
			    open_part_data_ahead_wanted(open_part, false);
	struct sleeper *woken = segment_end_commit(segment);
	segment_unlock(segment);
	sleepers_wake(woken);
	struct engine *e = segment_engine(segment);
	atomic_fetch_add_explicit(&e->counters.commits, 1, memory_order_relaxed);
	if (atomic_load(&e->space.disk_full) && atomic_exchange(&e->space.disk_full, false))
		reserve_restore(e);
	if (wants_writer)
		background_write(e);
	engine_changed(e);
}

/* Reports a full disk, once until a commit succeeds. */
static void report_full(struct engine_segment *segment)
{
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr event;

	if (atomic_exchange(&segment_engine(segment)->space.disk_full, true))
		return;
	(void)reterr_set(
		&event, -ENOSPC,
		"segment %s: the disk, or a quota, is full despite preallocation; the data stays in memory and is written once there is free space",
		uuid_format(&segment->uuid, text));
	engine_report(segment_engine(segment), &event);
}

static void report_poisoned(struct engine_segment *segment, int result)
{
	struct engine *e = segment_engine(segment);
	char text[UUID_TEXT_LENGTH + 1];
	struct reterr event;

	if (result == -ENOSPC) {
		report_full(segment);
		return;
	}
	segment_lock(segment);
	bool failed = segment->open_state == OPEN_PART_FAILED;
	uint64_t durable = segment->durable;
	segment_unlock(segment);
	atomic_fetch_add(&e->counters.parts_poisoned, 1);
	(void)reterr_set(&event, -EIO,
			 "segment %s: the disk failed to write at byte %" PRIu64
			 " (%s); acknowledged bytes are safe, %s",
			 uuid_format(&segment->uuid, text), durable, strerror(-result),
			 failed ? "later ones are lost" : "the segment continues in a new part");
	if (failed)
		engine_turn_read_only(e, &event);
	else
		engine_report(e, &event);
}

static void commit_failed(struct engine_segment *segment, int result)
{
	segment_lock(segment);
	segment_poison(segment, result);
	segment_release(segment, SEGMENT_COMMITTING);
	segment_unlock(segment);
	report_poisoned(segment, result);
}

static void commit_end(struct engine_segment *segment, struct open_part *open_part, int result)
{
	if (result < 0)
		commit_failed(segment, result);
	else
		commit_succeeded(segment, open_part);
}

bool segment_write_ahead(struct engine_segment *segment)
{
	struct disk_job job;

	segment_lock(segment);
	struct open_part *open_part = segment->open_part;
	bool committing = segment_latched(segment, SEGMENT_COMMITTING);
	bool wanted = open_part && segment->open_state == OPEN_PART_OPEN &&
		      segment->commits_waiting == 0 &&
		      open_part_data_ahead_wanted(open_part, committing);
	if (!wanted) {
		segment_unlock(segment);
		return false;
	}
	struct part *part = segment->parts[segment->part_count - 1]; /* pins the open part */
	part_ref(part);
	open_part_data_ahead_latch(open_part, committing, &job);
	segment_unlock(segment);

	int r = disk_commit(segment_engine(segment)->disk, &job, 1);

	segment_lock(segment);
	open_part_data_ahead_done(open_part, &job, r);
	/* Poison now: a commit that waits for this slice must not assume that it was written. */
	bool poisons = r < 0 && segment->open_part == open_part;
	if (poisons)
		segment_poison(segment, r);
	segment_wake(segment);
	segment_unlock(segment);
	if (poisons)
		report_poisoned(segment, r);
	part_unref(part);
	return r == 0;
}

int segment_checkpoint(struct engine_segment *segment, struct open_part *open_part)
{
	struct open_part_checkpoint checkpoint;

	if (open_part->placed == open_part->durable)
		return 0;
	int r = open_part_checkpoint_latch(open_part, &checkpoint);
	if (r < 0)
		return r;
	segment_unlock(segment);
	r = open_part_write_aside(open_part, checkpoint.jobs, ARRAY_SIZE(checkpoint.jobs),
				  checkpoint.whole);
	segment_lock(segment);
	open_part_checkpoint_done(open_part, &checkpoint, r);
	segment_wake(segment);
	return r;
}

void segment_checkpoint_open(struct engine_segment *segment, bool is_idle)
{
	int r = 0;

	segment_lock(segment);
	struct open_part *open_part = segment->open_part;
	/* Not beside an ordinary commit or a removal, which both hold COMMITTING. */
	if (segment->open_state == OPEN_PART_OPEN && !open_part->checkpointing &&
	    (open_part->is_record || !segment_latched(segment, SEGMENT_COMMITTING)) &&
	    (is_idle || open_part_checkpoint_wanted(open_part)))
		r = segment_checkpoint(segment, open_part);
	const bool poisons = r < 0 && r != -ENOMEM && r != -EMFILE && r != -ENFILE;
	if (poisons)
		segment_poison(segment, r);
	segment_unlock(segment);
	if (poisons)
		report_poisoned(segment, r);
}

static int failed_error(const struct engine_segment *segment, struct reterr *err)
{
	char text[UUID_TEXT_LENGTH + 1];
	return reterr_set(err, -EIO,
			  "segment %s: the disk failed; bytes from %" PRIu64 " on are not durable",
			  uuid_format(&segment->uuid, text), segment->durable);
}

/* ---- Repair --------------------------------------------------------------------------------- */

/* Segment locked: copies what is not acknowledged from the poisoned open part to the new one. */
static int move_pending(struct engine_segment *segment, struct open_part *from,
			struct open_part *to)
{
	uint64_t size = from->accepted - from->durable;
	uint64_t done = 0;

	segment_assert_locked(segment);
	while (done < size) {
		uint64_t piece = size - done < POOL_CHUNK_SIZE ? size - done : POOL_CHUNK_SIZE;
		uint8_t *chunk;
		int r = pool_take_reserve(segment_engine(segment)->pool, &chunk);
		if (r < 0)
			return r;
		invariant(to->chunk_count < OPEN_PART_CHUNKS_MAX);
		to->chunks[to->chunk_count++] = chunk;
		open_part_copy(from, chunk, (size_t)piece, from->durable + done);
		done += piece;
	}
	to->accepted = size;
	return 0;
}

static int swap_part(struct engine_segment *segment, struct open_part *fresh)
{
	struct open_part *old = segment->open_part;
	struct part *part;

	segment_assert_locked(segment);
	int r = part_new(fresh->start, UINT64_MAX, fresh, &part);
	if (r < 0)
		return r;
	r = move_pending(segment, old, fresh);
	if (r == 0)
		r = segment_push_part(segment, part);
	if (r < 0) {
		part->open_part = nullptr; /* stays the caller's */
		part_unref(part);
		return r;
	}
	struct part **ended = &segment->parts[segment->part_count - 2];
	if ((*ended)->start == fresh->start) {
		/* It never held a durable byte, so it is dropped from the segment. */
		part_unref(*ended);
		*ended = part;
		segment->part_count--;
	} else {
		(*ended)->end = fresh->start;
	}
	segment_set_open_part(segment, fresh);
	return 0;
}

/*
 * Bytes of the segment from the last MiB boundary to END, which must be durable. For part_checksums_new.
 */
int segment_read_head(struct engine_segment *segment, uint64_t end, uint8_t **ret,
		      struct reterr *err)
{
	size_t size = (size_t)(end % ENGINE_SUM_SIZE);
	size_t got;

	*ret = nullptr;
	if (size == 0)
		return 0;
	uint8_t *head = malloc(size);
	if (!head)
		return -ENOMEM;
	int r = engine_read(segment_engine(segment), segment, head, size, end - size,
			    ENGINE_READ_FILL, &got, err);
	if (r == 0 && got != size)
		r = -EIO;
	if (r < 0) {
		free(head);
		return r;
	}
	*ret = head;
	return 0;
}

/* Removes an unused new part and frees its space. */
static void discard_part(struct disk *disk, struct open_part *open_part)
{
	char path[DISK_PATH_MAX];

	part_path(PART_DATA, &open_part->segment, open_part->start, path);
	open_part_free(open_part);
	(void)disk_unlink(disk, path); /* or the next part or recovery will */
}

/* Creates a part with space for PENDING bytes. */
static int open_fresh(struct engine *e, const struct open_part_origin *origin, uint64_t pending,
		      struct open_part **ret, struct reterr *err)
{
	struct open_part *fresh;

	int r = open_part_open(e->disk, e->pool, origin, err, &fresh);
	if (r < 0)
		return r;
	struct open_part_reservation space = open_part_reservation_for(fresh, pending);
	r = open_part_reserve(fresh, &space);
	if (r < 0) {
		discard_part(e->disk, fresh);
		return reterr_set(err, r, "no space to relocate the data of a failed part: %s",
				  strerror(-r));
	}
	open_part_reserved(fresh, &space);
	*ret = fresh;
	return 0;
}

/* Owns APPENDING and COMMITTING; no lock held. OLD is the poisoned part. */
static int replace_poisoned(struct engine_segment *segment, struct part *old, struct reterr *err)
{
	struct engine *e = segment_engine(segment);
	struct open_part *fresh = nullptr;
	uint8_t *head;

	segment_lock(segment);
	uint64_t start = segment->durable;
	uint64_t pending = old->open_part->accepted - old->open_part->durable;
	uint32_t epoch = segment->epoch;
	segment_unlock(segment);

	int r = segment_read_head(segment, start, &head, err);
	if (r < 0)
		return r;
	const struct open_part_origin origin = {.geometry = &e->geometry,
						.segment = &segment->uuid,
						.number = engine_segment_number(segment),
						.recent = e->recent,
						.start = start,
						.epoch = epoch,
						.head = head,
						.window = e->window,
						.class = segment->class};
	r = open_fresh(e, &origin, pending, &fresh, err);
	if (r == -ENOSPC && reserve_release(e))
		r = open_fresh(e, &origin, pending, &fresh, err);
	free(head);
	if (r < 0)
		return r;
	segment_lock(segment);
	r = swap_part(segment, fresh);
	segment_unlock(segment);
	if (r < 0) {
		discard_part(e->disk, fresh);
		return reterr_set(err, r, "cannot relocate the data of a failed part: %s",
				  strerror(-r));
	}
	segment_note_frames(segment, old->open_part);
	segment_lock(segment);
	open_part_forget_pending(old->open_part);
	segment_unlock(segment);
	/* Must precede any acknowledgement: it supersedes a failed removal (segment.c). */
	r = segment_record(segment, CATALOGUE_OPEN, err);
	return r == -ENOSPC && reserve_release(e) ? segment_record(segment, CATALOGUE_OPEN, err)
						  : r;
}

/*
 * Segment locked, owns APPENDING, with no commit or slice in flight: replaces the poisoned part. Drops the lock.
 * After -ENOSPC the part stays poisoned, for a retry.
 */
[[nodiscard]] static int segment_repair(struct engine_segment *segment, struct reterr *err)
{
	struct reterr cause = {};
	struct part *old = segment->parts[segment->part_count - 1];

	part_ref(old);
	segment_take(segment, SEGMENT_COMMITTING);
	segment_unlock(segment);
	int r = replace_poisoned(segment, old, &cause);
	part_unref(old);
	segment_lock(segment);
	if (r == -ENOSPC)
		segment_poison(segment, r); /* the new part, if there is one */
	else if (r < 0)
		segment_fail(segment);
	segment_release(segment, SEGMENT_COMMITTING);
	if (r == -ENOSPC) {
		segment_unlock(segment);
		report_full(segment);
		segment_lock(segment);
		return reterr_set(err, r, "%s", cause.text);
	}
	if (r < 0) {
		segment_unlock(segment);
		engine_turn_read_only(segment_engine(segment), &cause);
		segment_lock(segment);
		return failed_error(segment, err);
	}
	return 0;
}

/* ---- Waiting and leading -------------------------------------------------------------------- */

/*
 * Segment locked: waits until this thread may lead a commit (1), LENGTH bytes are durable (0), or they never
 * will be (-errno). OWNS_APPENDING: the caller holds that latch.
 */
static int await_turn(struct engine_segment *segment, uint64_t length, bool owns_appending,
		      struct reterr *err)
{
	segment_assert_locked(segment);
	for (;;) {
		/* A removed segment succeeds, like fsync of an unlinked file. */
		if (segment->durable >= length || segment->state == SEGMENT_REMOVED)
			return 0;
		if (segment->open_state == OPEN_PART_FAILED)
			return failed_error(segment, err);
		invariant(segment->open_part);
		if (segment_latched(segment, SEGMENT_COMMITTING)) {
			segment_await_commit(segment, length);
			continue;
		}
		if (open_part_ahead_in_the_way(segment->open_part)) {
			segment->commits_waiting++;
			segment_wait(segment);
			segment->commits_waiting--;
			continue;
		}
		/* Slices in flight read the poisoned part's buffers and write past its end. */
		bool appending = segment_latched(segment, SEGMENT_APPENDING) && !owns_appending;
		bool poisoned = segment->open_state == OPEN_PART_POISONED;
		if (poisoned && (open_part_ahead_busy(segment->open_part) || appending)) {
			segment_wait(segment);
			continue;
		}
		if (!poisoned)
			return 1;
		if (!owns_appending)
			segment_take(segment, SEGMENT_APPENDING);
		int r = segment_repair(segment, err);
		if (!owns_appending)
			segment_release(segment, SEGMENT_APPENDING);
		if (r < 0)
			return r;
	}
}

int segment_commit(struct engine_segment *segment, uint64_t length, bool owns_appending,
		   struct reterr *err)
{
	segment_assert_locked(segment);
	for (bool full = false;;) {
		int r = await_turn(segment, length, owns_appending, err);
		if (r <= 0)
			return r;
		struct open_part *open_part = segment->open_part;
		struct disk_job job;
		commit_begin(segment, &job);
		r = disk_commit(segment_engine(segment)->disk, &job, 1);
		commit_end(segment, open_part, r);
		segment_lock(segment);
		/* Retry once in a new part, for which there may be space. */
		if (r == -ENOSPC && full)
			return reterr_set(
				err, r,
				"the disk has no space for the segment's bytes from %" PRIu64 " on",
				segment->durable);
		full = r == -ENOSPC;
	}
}

int commit_together(struct engine *e, struct engine_position *positions, size_t count,
		    struct disk_job *root_job, struct reterr *err)
{
	struct disk_job jobs[ENGINE_ROOT_BARRIER_MAX + 1];
	struct engine_segment *led[ENGINE_ROOT_BARRIER_MAX];
	struct open_part *wals[ENGINE_ROOT_BARRIER_MAX];
	size_t n = 0;
	int r = 0;

	invariant(count <= ENGINE_ROOT_BARRIER_MAX);
	for (size_t i = 0; i < count && r >= 0; i++) {
		struct engine_segment *segment = positions[i].segment;
		segment_lock(segment);
		r = await_turn(segment, positions[i].length, false, err);
		if (r != 1) {
			segment_unlock(segment);
			continue;
		}
		wals[n] = segment->open_part;
		led[n] = segment;
		commit_begin(segment, &jobs[n]);
		n++;
	}

	/* The root needs all its segments. Commits already begun are submitted regardless. */
	bool with_root = root_job && r >= 0;
	if (with_root)
		jobs[n] = *root_job;
	if (n + with_root > 0) {
		int result = disk_commit(e->disk, jobs, n + with_root);
		if (r >= 0)
			r = result;
	}
	for (size_t i = 0; i < n; i++)
		commit_end(led[i], wals[i], jobs[i].result);
	if (root_job)
		root_job->result = with_root ? jobs[n].result : -ECANCELED;
	if (r >= 0)
		return 0;
	if (err && err->code == 0)
		(void)reterr_set(err, r == -ENOSPC ? r : -EIO, "the disk failed to commit: %s",
				 strerror(-r));
	return r == -ENOSPC ? r : -EIO;
}

/* ---- Several segments ------------------------------------------------------------------------ */

static int compare_positions(const void *a, const void *b)
{
	const struct engine_position *x = a, *y = b;
	if (engine_segment_number(x->segment) != engine_segment_number(y->segment))
		return engine_segment_number(x->segment) < engine_segment_number(y->segment) ? -1
											     : 1;
	return 0;
}

static int commit_one(const struct engine_position *position, struct reterr *err)
{
	struct engine_segment *segment = position->segment;

	segment_lock(segment);
	uint64_t length = position->length == UINT64_MAX ? segment->length : position->length;
	int r = length > segment->length && segment->state != SEGMENT_REMOVED
			? reterr_set(err, -EINVAL, "commit beyond the end of the segment")
			: segment_commit(segment, length, false, err);
	segment_unlock(segment);
	return r;
}

/* Keeps the furthest position of each segment: a thread cannot latch a segment twice. */
static size_t merge_positions(struct engine_position *sorted, size_t count)
{
	size_t kept = 0;
	for (size_t i = 0; i < count; i++) {
		struct engine_position *last = kept ? &sorted[kept - 1] : nullptr;
		if (!last || last->segment != sorted[i].segment)
			sorted[kept++] = sorted[i];
		else if (last->length < sorted[i].length)
			last->length = sorted[i].length;
	}
	return kept;
}

/* Commits a batch in one submission, then retries failures singly, which repairs them. */
static int commit_batch(struct engine *e, const struct engine_position *positions, size_t count,
			struct reterr *err)
{
	struct engine_position sorted[ENGINE_ROOT_BARRIER_MAX];

	for (size_t i = 0; i < count; i++) {
		sorted[i] = positions[i];
		segment_lock(sorted[i].segment);
		if (sorted[i].length > sorted[i].segment->length)
			sorted[i].length = sorted[i].segment->length;
		segment_unlock(sorted[i].segment);
	}
	qsort(sorted, count, sizeof(*sorted), compare_positions);
	(void)commit_together(e, sorted, merge_positions(sorted, count), nullptr, nullptr);

	int result = 0;
	for (size_t i = 0; i < count; i++) {
		int r = commit_one(&positions[i], err);
		if (r < 0 && result == 0)
			result = r;
	}
	return result;
}

int commit_positions(struct engine *e, const struct engine_position *positions, size_t count,
		     struct reterr *err)
{
	int result = 0;

	atomic_fetch_add_explicit(&e->counters.commit_waiters, 1, memory_order_relaxed);
	if (count == 1)
		return commit_one(positions, err);
	for (size_t done = 0; done < count; done += ENGINE_ROOT_BARRIER_MAX) {
		size_t n = count - done < ENGINE_ROOT_BARRIER_MAX ? count - done
								  : ENGINE_ROOT_BARRIER_MAX;
		int r = commit_batch(e, positions + done, n, err);
		if (r < 0 && result == 0)
			result = r;
	}
	return result;
}

size_t commit_dirty_positions(struct engine *e, bool tree, struct engine_position **ret)
{
	struct engine_segment **list;
	size_t count = segment_open_list(e, &list);
	size_t n = 0;

	struct engine_position *positions = malloc((count + 1) * sizeof(*positions));
	if (!list || !positions) {
		free(list);
		free(positions);
		*ret = nullptr;
		return SIZE_MAX;
	}
	for (size_t i = 0; i < count; i++) {
		segment_lock(list[i]);
		if (list[i]->durable < list[i]->length &&
		    (tree ||
		     !(engine_class_is_tree(list[i]->class) || uuid_is_root_batch(&list[i]->uuid) ||
		       uuid_is_remnant(&list[i]->uuid))))
			positions[n++] = (struct engine_position){.segment = list[i],
								  .length = list[i]->length};
		segment_unlock(list[i]);
	}
	free(list);
	qsort(positions, n, sizeof(*positions), compare_positions);
	*ret = positions;
	return n;
}

int commit_all(struct engine *e, struct reterr *err)
{
	struct engine_position *positions;
	size_t count = commit_dirty_positions(e, true, &positions);

	if (count == SIZE_MAX)
		return -ENOMEM;
	int r = commit_positions(e, positions, count, err);
	free(positions);
	return r;
}
