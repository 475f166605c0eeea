/*
 * Publication of roots. One publisher at a time holds the PUBLISHING latch across its I/O.
 *
 *  1. The newest root is compared with the expected one.
 *  2. The pointer must address a complete frame, or the root is held as dangling or rejected.
 *  3. The pending lengths of all segments form the record's barrier. Those that do not fit
 *     into the record are committed first.
 *  4. Segments and record are written and flushed in parallel. Recovery ignores a record whose
 *     barrier is not met.
 *  5. After the last flush the root becomes visible, and the next publication may start.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "engine/core.h"

void publisher_init(struct publisher *publisher)
{
	mutex_init(&publisher->lock, "engine.roots");
	(void)pthread_cond_init(&publisher->changed, nullptr);
}

void publisher_done(struct publisher *publisher)
{
	(void)pthread_cond_destroy(&publisher->changed);
	mutex_done(&publisher->lock);
}

void publisher_stats(struct publisher *publisher, struct engine_stats *stats)
{
	mutex_lock(&publisher->lock);
	stats->roots_dropped = publisher->dropped_count;
	stats->root_dropped = publisher->dropped_last;
	mutex_unlock(&publisher->lock);
}

static void take_publishing(struct engine *e)
{
	mutex_lock(&e->publisher.lock);
	while (e->publisher.publishing)
		cond_wait(&e->publisher.changed, &e->publisher.lock);
	e->publisher.publishing = true;
	mutex_unlock(&e->publisher.lock);
}

static void release_publishing(struct engine *e)
{
	mutex_lock(&e->publisher.lock);
	e->publisher.publishing = false;
	(void)pthread_cond_broadcast(&e->publisher.changed);
	mutex_unlock(&e->publisher.lock);
}

void roots_await_publisher(struct engine *e)
{
	take_publishing(e);
	release_publishing(e);
}

static void count_unlink(struct engine *e, int change)
{
	mutex_lock(&e->publisher.lock);
	e->publisher.unlinks += change;
	(void)pthread_cond_broadcast(&e->publisher.changed);
	mutex_unlock(&e->publisher.lock);
}

/*
 * Waits for the removals that were admitted before the newest root. Its publisher can then rely on
 * every segment that it still finds.
 */
static void await_unlinks(struct engine *e)
{
	mutex_lock(&e->publisher.lock);
	while (e->publisher.unlinks > 0)
		cond_wait(&e->publisher.changed, &e->publisher.lock);
	mutex_unlock(&e->publisher.lock);
}

/* The segment of POINTER, unless it is being removed. */
static struct engine_segment *find_target(struct engine *e, const struct engine_pointer *pointer)
{
	struct engine_segment *segment = engine_segment_find(e, &pointer->segment);
	return segment && atomic_load(&segment->removers) == 0 ? segment : nullptr;
}

/* 0: a complete frame starts at POINTER; 1: it is incomplete; -EINVAL: an invalid header. */
static int check_pointer(struct engine *e, const struct engine_pointer *pointer, struct reterr *err)
{
	struct engine_segment *segment = find_target(e, pointer);
	uint8_t bytes[ENGINE_FRAME_HEADER_SIZE];
	struct slice header = {.data = bytes};
	uint64_t size;
	uint8_t format;

	if (!segment)
		return 1;
	int r = engine_read(e, segment, bytes, sizeof(bytes), pointer->offset, 0, &header.size,
			    err);
	if (r == -ENOENT && compacted_of(segment))
		return reterr_set(err, -EINVAL,
				  "the root points at byte %" PRIu64
				  ", whose atom `protofs gc` has freed",
				  pointer->offset);
	if (r < 0)
		return r;
	r = frame_header_take(&header, &size, &format);
	if (r == -ENODATA)
		return 1;
	if (r < 0)
		return reterr_set(err, -EINVAL,
				  "the root points at byte %" PRIu64 ", where no frame begins",
				  pointer->offset);
	struct engine_segment_info info;
	engine_segment_info(e, segment, &info);
	return size > info.length - pointer->offset - ENGINE_FRAME_HEADER_SIZE ? 1 : 0;
}

static void hold(struct engine *e, const struct engine_root *root, uint64_t base)
{
	mutex_lock(&e->publisher.lock);
	e->publisher.dangling = *root;
	e->publisher.dangling_base = base;
	atomic_store(&e->publisher.has_dangling, true);
	mutex_unlock(&e->publisher.lock);
}

static void drop_dangling(struct engine *e)
{
	mutex_lock(&e->publisher.lock);
	atomic_store(&e->publisher.has_dangling, false);
	mutex_unlock(&e->publisher.lock);
}

/* The newest root; a zeroed one if there is none. */
static struct root_record newest(struct engine *e)
{
	struct root_record record;
	if (root_log_last(e->root_log, &record) < 0)
		record = (struct root_record){.epoch = 1};
	return record;
}

/* A dangling root was acknowledged, so dropping it is always reported. */
static void abandon_dangling(struct engine *e)
{
	char uuid[UUID_TEXT_LENGTH + 1];
	struct reterr event;

	mutex_lock(&e->publisher.lock);
	const struct engine_pointer pointer = e->publisher.dangling.pointer;
	e->publisher.dropped_count++;
	e->publisher.dropped_last = pointer;
	mutex_unlock(&e->publisher.lock);
	drop_dangling(e);
	(void)reterr_set(
		&event, -ENODATA,
		"the root %s/%" PRIu64
		" was dropped: the bytes that it points at were never written. The newest root is number %" PRIu64,
		uuid_format(&pointer.segment, uuid), pointer.offset, newest(e).root.seq);
	engine_report(e, &event);
}

/* Owns PUBLISHING. Invalidates a failed record; on error the flusher retries. */
static void leave_failed(struct engine *e)
{
	int r = root_log_leave_failed(e->root_log);
	if (r == -ENOSPC && reserve_release(e)) {
		r = root_log_leave_failed(e->root_log);
		reserve_restore(e);
	}
	atomic_store(&e->space.root_refused, r == -ENOSPC);
}

void roots_invalidate_failed(struct engine *e)
{
	if (!atomic_load(&e->space.root_refused))
		return;
	take_publishing(e);
	leave_failed(e);
	release_publishing(e);
}

/* Steps 3 to 5. ROOT has its final content. */
static int write_root(struct engine *e, const struct engine_root *root, struct reterr *err)
{
	struct root_record record = {.root = *root, .epoch = newest(e).epoch};
	struct engine_position *positions;
	struct disk_job job;
	size_t count = commit_dirty_positions(e, false, &positions);

	if (count == SIZE_MAX)
		return -ENOMEM;
	int r = 0;
	while (r == 0 && count > ENGINE_ROOT_BARRIER_MAX) {
		r = commit_positions(e, &positions[count - 1], 1, err);
		count--;
	}
	for (size_t i = 0; r == 0 && i < count; i++)
		record.barrier[i] = (struct root_barrier){.segment = positions[i].segment->uuid,
							  .length = positions[i].length};
	record.barrier_count = (unsigned)count;
	if (r == 0)
		r = root_log_prepare(e->root_log, &record, &job);
	if (r == -ENOSPC && reserve_release(e)) {
		r = root_log_prepare(e->root_log, &record, &job);
		reserve_restore(e); /* before an append takes the remaining space */
	}
	if (r < 0) {
		free(positions);
		return err && err->code
			       ? r
			       : reterr_set(err, r, "no space for a root: %s", strerror(-r));
	}
	r = commit_together(e, positions, count, &job, err);
	/* The record is durable. Retrying the failed segments in new parts meets its barrier. */
	if (r < 0 && job.result == 0)
		r = commit_positions(e, positions, count, err);
	free(positions);
	if (r == 0 && job.result < 0)
		r = reterr_set(err, job.result == -ENOSPC ? -ENOSPC : -EIO,
			       "the disk failed to write the root log: %s", strerror(-job.result));
	root_log_done(e->root_log, r);
	/* A publication that returned an error must not appear after a restart. */
	if (r < 0)
		leave_failed(e);
	return r;
}

/*
 * Steps 1 and 2; WHOLE: the frame is known to be complete. Returns 0 to publish, 1 if ROOT is held
 * as dangling, or an error.
 */
static int validate_root(struct engine *e, uint64_t expected, bool whole, struct engine_root *root,
			 struct reterr *err)
{
	struct root_record last = newest(e);

	if (expected != ENGINE_ROOT_EXPECT_ANY && expected != last.root.seq) {
		*root = last.root;
		return reterr_set(err, -ESTALE,
				  "the root has changed: the newest is number %" PRIu64
				  ", not %" PRIu64,
				  last.root.seq, expected);
	}
	/* It may have been removed or freed since it was known to be whole. */
	whole = whole && find_target(e, &root->pointer) &&
		!engine_has_remnants(e, &root->pointer.segment);
	int r = whole ? 0 : check_pointer(e, &root->pointer, err);
	if (r < 0)
		return r;
	root->time_ns = e->clock->wall_ns(e->clock);
	if (root->time_ns < last.root.time_ns)
		root->time_ns = last.root.time_ns; /* stay monotonic if the clock steps back */
	root->node = e->superblock.node;
	if (r == 1) {
		if (e->options.strict_root)
			return reterr_set(
				err, -ENODATA,
				"the root points at bytes that are not written yet, and %s",
				e->options.member == ENGINE_ALONE
					? "strict_root is set"
					: "a cluster does not allow that. For ProtoBase, use the "
					  "storage of the Python package `protofs`, which writes "
					  "them first");
		hold(e, root, last.root.seq);
	}
	return r;
}

/* Steps 3 to 5, for a root validated under the current PUBLISHING latch. */
static int publish_validated(struct engine *e, struct engine_root *root, struct reterr *err)
{
	root->seq = newest(e).root.seq + 1;
	int r = write_root(e, root, err);
	if (r < 0) {
		root->seq = 0;
		return r;
	}
	drop_dangling(e);
	atomic_fetch_add(&e->counters.roots_published, 1);
	if (root->seq % ROOT_BATCH_ROOTS == 0)
		batch_writer_wake(e);
	return 0;
}

/* Publishes the dangling root. 1: there is none, or it is still incomplete. */
static int try_held(struct engine *e, struct reterr *err)
{
	mutex_lock(&e->publisher.lock);
	bool held = atomic_load(&e->publisher.has_dangling);
	struct engine_root root = e->publisher.dangling;
	uint64_t base = e->publisher.dangling_base;
	mutex_unlock(&e->publisher.lock);

	int r = held ? check_pointer(e, &root.pointer, err) : 1;
	if (r == 0)
		r = validate_root(e, base, true, &root, err);
	return r == 0 ? publish_validated(e, &root, err) : r;
}

/*
 * The same under PUBLISHING, reporting failure. The root was acknowledged, so an I/O error is
 * retried in a new file, and -ENOSPC later. Any other failure drops it, so that clients stop
 * waiting for it.
 */
static int publish_held(struct engine *e)
{
	struct reterr err = {};

	int r = try_held(e, &err);
	if (r < 0 && r != -ESTALE && r != -EINVAL && r != -ENOSPC) {
		err = (struct reterr){};
		r = try_held(e, &err);
	}
	if (r < 0 && r != -ENOSPC)
		drop_dangling(e);
	if (r < 0)
		engine_report(e, &err);
	return r;
}

static bool may_be_remote(struct engine_segment *segment, uint64_t offset)
{
	struct engine_range range;

	return engine_is_compacted(segment) ||
	       (engine_locate(segment, offset, &range) == 0 && range.location != ENGINE_LOCAL);
}

/*
 * Checks a remote pointer before PUBLISHING is taken, since a fetch may take minutes. 1: a complete
 * frame; 0: check it under the latch; or an error.
 */
static int probe_remote(struct engine *e, const struct engine_pointer *pointer, struct reterr *err)
{
	struct engine_segment *segment = engine_segment_find(e, &pointer->segment);
	uint64_t last = pointer->offset + ENGINE_FRAME_HEADER_SIZE - 1;

	if (!segment || (!may_be_remote(segment, pointer->offset) && !may_be_remote(segment, last)))
		return 0;
	int r = check_pointer(e, pointer, err);
	return r < 0 ? r : !r;
}

/* Takes PUBLISHING for a new root, which may reach any segment, once the collector has finished a removal. */
static void take_publishing_for_root(struct engine *e)
{
	struct publisher *publisher = &e->publisher;
	bool is_held_back = false;

	mutex_lock(&publisher->lock);
	while (publisher->publishing || publisher->sweeping) {
		if (publisher->sweeping && !is_held_back) {
			is_held_back = true;
			publisher->held_back++;
		}
		cond_wait(&publisher->changed, &publisher->lock);
	}
	publisher->held_back -= is_held_back;
	publisher->publishing = true;
	mutex_unlock(&publisher->lock);
}

/*
 * With a durability barrier, the root's bytes must be durable remotely first. PUBLISHING is
 * released during that wait, and the root is validated again afterwards.
 */
static int publish_in_order(struct engine *e, uint64_t expected, struct remote_keeper *keeper,
			    const struct remote_caller *caller, struct engine_root *root,
			    struct reterr *err)
{
	bool safe = !keeper;
	int whole = probe_remote(e, &root->pointer, err);

	if (whole < 0)
		return whole;
	for (;;) {
		take_publishing_for_root(e);
		/* A completed dangling root was acknowledged earlier, so it goes first. */
		int r = publish_held(e);
		if (r == -ENOSPC)
			(void)reterr_set(err, r, "no space for the previous root");
		else
			r = validate_root(e, expected, whole, root, err);
		if (r == 0 && safe)
			r = publish_validated(e, root, err);
		release_publishing(e);
		if (r != 0 || safe)
			return r;
		r = barrier_sync(e, keeper, caller, err);
		if (r < 0)
			return r;
		safe = true;
	}
}

int engine_root_publish(struct engine *e, uint64_t expected, const struct engine_pointer *pointer,
			const void *payload, size_t payload_size, struct engine_root *ret,
			struct reterr *err)
{
	return engine_root_publish_for(e, expected, pointer, payload, payload_size, ret, nullptr,
				       err);
}

int engine_root_publish_for(struct engine *e, uint64_t expected,
			    const struct engine_pointer *pointer, const void *payload,
			    size_t payload_size, struct engine_root *ret,
			    const struct remote_caller *caller, struct reterr *err)
{
	struct engine_root root = {.pointer = *pointer};
	struct remote_keeper *keeper = atomic_load(&e->keeper);

	int r = engine_check_writable(e, err);
	if (r < 0)
		return r;
	if (payload_size > ENGINE_ROOT_PAYLOAD_MAX)
		return reterr_set(err, -EINVAL, "a root's payload cannot exceed %d bytes",
				  ENGINE_ROOT_PAYLOAD_MAX);
	root.payload_size = (uint32_t)payload_size;
	if (payload_size)
		memcpy(root.payload, payload, payload_size);

	r = publish_in_order(e, expected, keeper, caller, &root, err);
	/* Even on failure: the dangling root may have been published. */
	engine_changed(e);
	if (r == 0) {
		background_write(e); /* to pre-zero the root log */
		await_unlinks(e);
	}
	if (r == 1)
		background_flush(e); /* its atom may have been completed meanwhile */
	if (r == 0 && keeper)
		r = keeper->ops->wait_root(keeper, root.seq, caller, err);
	if (ret && (r >= 0 || r == -ESTALE || r == -EROFS || r == -ECANCELED || r == -EINTR))
		*ret = root;
	return r;
}

/* Owns PUBLISHING. */
static int begin_log(struct engine *e, const struct engine_root *roots, size_t count,
		     struct reterr *err)
{
	const uint32_t epoch = newest(e).epoch;

	int r = root_log_begin(e->root_log, roots, count, epoch);
	if (r == -ENOSPC && reserve_release(e)) {
		r = root_log_begin(e->root_log, roots, count, epoch);
		reserve_restore(e);
	}
	return r < 0 ? reterr_set(err, r, "root %" PRIu64 " cannot be written: %s", roots->seq,
				  strerror(-r))
		     : 0;
}

int roots_begin(struct engine *e, const struct engine_root *roots, size_t count, struct reterr *err)
{
	take_publishing(e);
	int r = begin_log(e, roots, count, err);
	release_publishing(e);
	return r;
}

int roots_copy(struct engine *e, const struct engine_root *root, struct reterr *err)
{
	take_publishing(e);
	const uint64_t last = newest(e).root.seq;
	int r = 0;
	if (last == 0)
		r = begin_log(e, root, 1, err);
	else if (root->seq == last + 1)
		r = write_root(e, root, err);
	else
		r = reterr_set(err, -EINVAL, "root %" PRIu64 " does not follow root %" PRIu64,
			       root->seq, last);
	release_publishing(e);
	return r;
}

/* Owns PUBLISHING. Each skipped root takes a placeholder. */
static int skip_to(struct engine *e, const struct engine_root *root, struct reterr *err)
{
	const struct root_record last = newest(e), record = {.root = *root, .epoch = last.epoch};

	if (root->seq == last.root.seq + 1)
		return write_root(e, root, err);
	int r = root_log_put_after_gap(e->root_log, &record);
	if (r == -EINVAL) /* the gap is too wide for placeholders */
		return begin_log(e, root, 1, err);
	return r < 0 ? reterr_set(err, r, "root %" PRIu64 " cannot be written: %s", root->seq,
				  strerror(-r))
		     : 0;
}

int roots_skip_to(struct engine *e, const struct engine_root *root, struct reterr *err)
{
	take_publishing(e);
	int r = skip_to(e, root, err);
	release_publishing(e);
	return r;
}

int roots_cut(struct engine *e, uint64_t seq, struct reterr *err)
{
	take_publishing(e);
	int r = root_log_cut_above(e->root_log, seq);
	if (r == -ENOSPC && reserve_release(e)) {
		r = root_log_cut_above(e->root_log, seq);
		reserve_restore(e);
	}
	release_publishing(e);
	return r < 0 ? reterr_set(err, r, "the roots above %" PRIu64 " cannot be dropped: %s", seq,
				  strerror(-r))
		     : 0;
}

int roots_put_back(struct engine *e, const struct engine_root *root, struct reterr *err)
{
	take_publishing(e);
	struct root_record last = newest(e);
	int r = root->seq > last.root.seq ? check_pointer(e, &root->pointer, err) : 1;
	if (r == 0 && root->seq == last.root.seq + 1)
		r = write_root(e, root, err);
	else if (r == 0)
		r = root_log_put_after_gap(e->root_log, &(struct root_record){
								.root = *root,
								.epoch = last.epoch,
							});
	else if (r == -EINVAL)
		r = 1;
	release_publishing(e);
	/* 1 meant: already present, or no frame */
	return r < 0 ? r : !r;
}

void engine_root_try_dangling(struct engine *e)
{
	if (!atomic_load(&e->publisher.has_dangling) || engine_is_read_only(e))
		return;
	take_publishing(e);
	int r = publish_held(e);
	release_publishing(e);
	if (r == 0)
		engine_changed(e);
}

void engine_root_drop_dangling(struct engine *e, const struct engine_pointer *pointer)
{
	struct engine_root held;

	take_publishing(e);
	int r = publish_held(e);
	if (r == 1 && engine_root_dangling(e, &held) == 0 &&
	    held.pointer.offset == pointer->offset &&
	    uuid_equal(&held.pointer.segment, &pointer->segment))
		abandon_dangling(e);
	release_publishing(e);
	if (r == 0)
		engine_changed(e);
}

void roots_end(struct engine *e)
{
	struct engine_root held;

	if (!engine_is_read_only(e) && publish_held(e) == 1 && engine_root_dangling(e, &held) == 0)
		abandon_dangling(e);
}

int engine_segment_remove_unneeded(struct engine *e, struct engine_segment *segment)
{
	struct engine_segment_info info;
	struct engine_root held;

	/* The latch waits out roots already validated; later ones see `removers`. */
	take_publishing(e);
	engine_segment_info(e, segment, &info);
	bool needed = newest(e).root.seq > info.born_root || engine_root_dangling(e, &held) == 0;
	if (!needed) {
		(void)atomic_fetch_add(&segment->removers, 1);
		count_unlink(e, 1);
	}
	release_publishing(e);
	if (needed)
		return -EPERM;
	int r = engine_segment_remove(e, segment);
	(void)atomic_fetch_sub(&segment->removers, 1);
	count_unlink(e, -1);
	if (r < 0)
		background_flush(e); /* the segment stays, which may unblock a dangling root */
	return r;
}

/* The original goes first, because only it can refuse: it may have a writer, or have grown. */
static int remove_holders(struct engine_segment *segment, uint32_t last, uint64_t length)
{
	CLEANUP(engine_holders_done) struct engine_holders holders = {};
	struct engine *e = segment_engine(segment);
	struct engine_segment *original = engine_segment_find_stored(e, &segment->uuid);

	int r = original ? segment_remove_up_to(original, length) : 0;
	if (r == 0)
		r = engine_holders(e, &segment->uuid, false, &holders);
	for (size_t i = 0; r == 0 && i < holders.count; i++) {
		struct uuid origin = segment->uuid; /* also if its table is incomplete or damaged */
		(void)engine_holder_origin(holders.items[i], &origin);
		if (engine_segment_number(holders.items[i]) <= last &&
		    uuid_equal(&origin, &segment->uuid))
			r = segment_remove(holders.items[i]);
		if (r == -EBUSY || r == -ENOENT) /* the caller would drop the replacement */
			r = 0;
	}
	return r;
}

/* The roots that the previous removal held back go first, so that a root waits for at most one removal. */
static void begin_sweeping(struct publisher *publisher, struct engine_segment *segment)
{
	mutex_lock(&publisher->lock);
	while (publisher->publishing || publisher->sweeping || publisher->held_back > 0)
		cond_wait(&publisher->changed, &publisher->lock);
	publisher->sweeping = true;
	atomic_fetch_add(&segment->removers, 1); /* for a dangling root */
	mutex_unlock(&publisher->lock);
}

static void end_sweeping(struct publisher *publisher, struct engine_segment *segment)
{
	mutex_lock(&publisher->lock);
	atomic_fetch_sub(&segment->removers, 1);
	publisher->sweeping = false;
	(void)pthread_cond_broadcast(&publisher->changed);
	mutex_unlock(&publisher->lock);
}

int engine_holders_remove(struct engine_segment *segment, uint32_t last, uint64_t length,
			  engine_reached_fn *reached, void *arg)
{
	struct engine *e = segment_engine(segment);

	int r = engine_check_writable(e, nullptr);
	if (r < 0)
		return r;
	begin_sweeping(&e->publisher, segment);
	r = reached(arg, segment);
	if (r == 0) {
		r = engine_is_compacted(segment) ? remove_holders(segment, last, length)
						 : segment_remove_up_to(segment, length);
		if (r == -EBUSY || r == -ENOENT)
			r = 1;
	}
	end_sweeping(&e->publisher, segment);
	if (r != 0 || engine_is_compacted(segment))
		background_flush(e); /* for a root that became dangling meanwhile */
	return r;
}

int engine_segment_remove_unreached(struct engine *e, struct engine_segment *segment,
				    uint64_t length, engine_reached_fn *reached, void *arg)
{
	return engine_holders_remove(segment, engine_number_last(e), length, reached, arg);
}

void engine_history_expect(struct engine *e, uint64_t seq)
{
	struct reterr damage;

	if (!engine_is_read_only(e) || seq <= newest(e).root.seq ||
	    atomic_exchange(&e->publisher.newest_is_lost, true))
		return;
	/* Otherwise the reason why it cannot write is reported already. */
	if (!e->options.read_only)
		return;
	(void)reterr_set(&damage, -EBADMSG, "its newest root is missing on this disk");
	engine_note_damage(e, &damage);
}

int engine_root_current(struct engine *e, struct engine_root *ret)
{
	struct root_record record;

	if (root_log_newest_is_unreadable(e->root_log) || atomic_load(&e->publisher.newest_is_lost))
		return -EIO;
	int r = root_log_last(e->root_log, &record);
	if (r == 0)
		*ret = record.root;
	return r;
}

int engine_root_dangling(struct engine *e, struct engine_root *ret)
{
	if (!atomic_load(&e->publisher.has_dangling))
		return -ENOENT;
	mutex_lock(&e->publisher.lock);
	int r = atomic_load(&e->publisher.has_dangling) ? 0 : -ENOENT;
	if (r == 0)
		*ret = e->publisher.dangling;
	mutex_unlock(&e->publisher.lock);
	return r;
}

int roots_prune(struct engine *e, uint64_t keep_from, bool dry_run, uint64_t *ret_dropped,
		struct reterr *err)
{
	uint64_t first, last;
	int r = 0;

	take_publishing(e);
	engine_root_range(e, &first, &last);
	if (keep_from > last)
		keep_from = last;
	uint64_t dropped = keep_from > first ? keep_from - first : 0;
	/* A follower may receive the batch with the pruned roots later. */
	if (!dry_run && (dropped || e->options.member == ENGINE_FOLLOWER))
		r = root_log_prune(e->root_log, keep_from, err);
	release_publishing(e);
	if (ret_dropped)
		*ret_dropped = r == 0 ? dropped : 0;
	return r;
}

int engine_root_prune(struct engine *e, uint64_t keep_from, bool dry_run, uint64_t *ret_dropped,
		      struct reterr *err)
{
	int r = dry_run ? 0 : engine_check_writable(e, err);
	if (r == 0)
		r = roots_prune(e, keep_from, dry_run, ret_dropped, err);
	if (r == 0 && !dry_run) {
		batch_writer_wake(e);
		engine_changed(e); /* the bucket and the followers prune too */
	}
	return r;
}
