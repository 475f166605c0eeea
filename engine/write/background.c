/*
 * The engine's three background threads:
 *
 *   flusher  commits pending bytes after flush_interval, or earlier under pressure; publishes a
 *            dangling root once its atom is complete; saves corrupt ranges; frees buffers when idle
 *   writer   pre-zeroes space for small commits and roots, and writes back data ahead of large
 *            commits, so that writes overlap flushes; checkpoints intent logs
 *   sealer   ends idle parts and seals ended ones; records that an open part holds bytes;
 *            checkpoints idle intent logs; copies the newest root; sheds evicted segments;
 *            frees the buffers of old commits
 */
#include <errno.h>
#include <stdlib.h>
#include <time.h>

#include "base/clock.h"
#include "base/cond.h"
#include "engine/core.h"

constexpr int SEALER_TICK_MS = 1000;
constexpr int ROOT_COPY_MS = 10000;

/* ---- Waking --------------------------------------------------------------------------------- */

static void wake(struct engine *e, bool *flag, pthread_cond_t *thread)
{
	mutex_lock(&e->background.lock);
	if (!*flag) {
		*flag = true;
		(void)pthread_cond_signal(thread);
	}
	mutex_unlock(&e->background.lock);
}

void background_flush(struct engine *e)
{
	wake(e, &e->background.flush_now, &e->background.flusher_wake);
}

void background_seal(struct engine *e)
{
	wake(e, &e->background.seal_now, &e->background.sealer_wake);
}

void background_write(struct engine *e)
{
	wake(e, &e->background.write_now, &e->background.writer_wake);
}

void background_dirty(struct engine *e)
{
	mutex_lock(&e->background.lock);
	if (!atomic_exchange(&e->background.dirty, true))
		(void)pthread_cond_signal(&e->background.flusher_wake);
	mutex_unlock(&e->background.lock);
}

/* Holds background.lock. A TIMEOUT_MS of 0 waits indefinitely. */
static void sleep_locked(struct engine *e, pthread_cond_t *thread, uint64_t timeout_ms)
{
	if (timeout_ms == 0) {
		cond_wait(thread, &e->background.lock);
		return;
	}
	const struct timespec until = cond_deadline(timeout_ms);
	(void)cond_timedwait(thread, &e->background.lock, &until);
}

/* ---- Flusher -------------------------------------------------------------------------------- */

static void shrink_idle(struct engine *e)
{
	struct engine_segment **list;
	size_t count = segment_open_list(e, &list);

	for (size_t i = 0; i < count; i++) {
		segment_lock(list[i]);
		if (list[i]->open_part &&
		    !segment_latched(list[i], SEGMENT_APPENDING | SEGMENT_COMMITTING))
			open_part_shrink(list[i]->open_part);
		segment_unlock(list[i]);
	}
	free(list);
}

/* Invalidates records that failed on a full disk, so that a crash cannot resurrect them. */
static void forget_failed(struct engine *e)
{
	roots_invalidate_failed(e);
	if (atomic_load(&e->space.removal_refused) && catalogue_mark(e->catalogue, nullptr) == 0)
		atomic_store(&e->space.removal_refused, false);
	if (atomic_load(&e->space.root_refused) || atomic_load(&e->space.removal_refused))
		atomic_store(&e->background.dirty, true); /* retry in the next round */
}

static void flush_all(struct engine *e)
{
	forget_failed(e);
	/* Failures were reported at their source, and a later commit returns them again. */
	if (commit_all(e, nullptr) == -ENOSPC)
		atomic_store(&e->background.dirty, true);
	(void)damage_save(e, nullptr); /* the next round retries, and the close returns the error */
}

uint64_t engine_flush_interval_ms(const struct engine *e)
{
	return e->options.flush_interval_ms;
}

static void *flusher_main(void *arg)
{
	struct engine *e = arg;
	bool quiet = true;

	mutex_lock(&e->background.lock);
	while (!e->background.stop) {
		bool dirty = atomic_load(&e->background.dirty);
		if (!e->background.flush_now && !dirty) {
			/* One more round after the last work, to give memory back. */
			sleep_locked(e, &e->background.flusher_wake,
				     quiet ? 0 : e->options.flush_interval_ms);
			if (!quiet && !e->background.flush_now &&
			    !atomic_load(&e->background.dirty)) {
				quiet = true;
				mutex_unlock(&e->background.lock);
				shrink_idle(e);
				pool_trim(e->pool);
				mutex_lock(&e->background.lock);
			}
			continue;
		}
		if (!e->background.flush_now)
			sleep_locked(e, &e->background.flusher_wake,
				     e->options.flush_interval_ms / 2 + 1);
		if (e->background.stop)
			break;
		e->background.flush_now = false;
		atomic_store(&e->background.dirty, false);
		quiet = false;
		mutex_unlock(&e->background.lock);
		flush_all(e);
		if (pool_bytes(e->pool) > (uint64_t)POOL_CHUNKS_MAX * POOL_CHUNK_SIZE * 3 / 4)
			shrink_idle(e);
		engine_root_try_dangling(e);
		mutex_lock(&e->background.lock);
	}
	mutex_unlock(&e->background.lock);
	return nullptr;
}

/* ---- Writer --------------------------------------------------------------------------------- */

/* Pre-zeroes one slice of SEGMENT. Returns whether there was work. */
static bool zero_slice(struct engine_segment *segment)
{
	struct open_part_zeros slice;
	int r = 0;

	segment_lock(segment);
	struct open_part *open_part = segment->open_part;
	bool latched = open_part && segment->open_state == OPEN_PART_OPEN &&
		       open_part_zero_latch(open_part, &slice);
	if (latched)
		part_ref(segment->parts[segment->part_count - 1]);
	struct part *part = latched ? segment->parts[segment->part_count - 1] : nullptr;
	segment_unlock(segment);
	if (!latched)
		return false;

	r = open_part_zero_write(open_part, &slice);
	segment_lock(segment);
	open_part_zero_done(open_part, &slice, r);
	disk_usage_touch(segment);
	segment_wake(segment);
	segment_unlock(segment);
	part_unref(part);
	return r == 0;
}

static void *writer_main(void *arg)
{
	struct engine *e = arg;

	mutex_lock(&e->background.lock);
	while (!e->background.stop) {
		if (!e->background.write_now) {
			sleep_locked(e, &e->background.writer_wake, 0);
			continue;
		}
		e->background.write_now = false;
		mutex_unlock(&e->background.lock);
		bool more = false;
		struct engine_segment **list;
		size_t count = segment_open_list(e, &list);
		for (size_t i = 0; i < count; i++) {
			segment_checkpoint_open(list[i], false);
			more |= segment_write_ahead(list[i]) || zero_slice(list[i]);
		}
		free(list);
		/* What cannot be prepared now is prepared when it is needed. */
		(void)root_log_prepare_ahead(e->root_log);
		mutex_lock(&e->background.lock);
		e->background.write_now |= more;
	}
	mutex_unlock(&e->background.lock);
	return nullptr;
}

/* ---- Sealer --------------------------------------------------------------------------------- */

/* Segment locked: whether the open part has been idle long enough to be sealed. */
static bool is_idle(struct engine_segment *segment, uint64_t now_ms)
{
	struct open_part *open_part = segment->open_part;

	if (open_part->accepted != open_part->seen_accepted || open_part->seen_ms == 0) {
		open_part->seen_accepted = open_part->accepted;
		open_part->seen_ms = now_ms;
		return false;
	}
	uint64_t since = open_part->seen_ms > segment->writers_gone_ms ? open_part->seen_ms
								       : segment->writers_gone_ms;
	return segment->writers == 0 &&
	       now_ms - since >= segment_engine(segment)->options.idle_seal_ms;
}

/* Segment locked: APPENDING must be free. */
static void end_part(struct engine_segment *segment)
{
	segment_take(segment, SEGMENT_APPENDING);
	(void)segment_end_part(segment, nullptr);
	segment_release(segment, SEGMENT_APPENDING);
}

static void end_idle(struct engine_segment *segment, uint64_t now_ms)
{
	segment_lock(segment);
	if (segment->open_part && !segment_latched(segment, SEGMENT_APPENDING) &&
	    segment->open_state != OPEN_PART_FAILED && (is_idle(segment, now_ms) || segment->full))
		end_part(segment);
	segment_unlock(segment);
}

static bool is_at_rest(const struct open_part *open_part, uint64_t now_ms)
{
	return open_part->durable == open_part->seen_accepted &&
	       now_ms - open_part->seen_ms >= SEALER_TICK_MS;
}

/*
 * Segment locked: whether the catalogue should record the open part again. The first record predates
 * the file, so without a second one a lost file looks like one that was never created.
 *
 * A segment of the tree is also recorded whenever it comes to rest. Otherwise damage to its last
 * commit would pass for a torn write, and replay would silently drop the transactions from there on.
 */
static bool record_is_due(struct engine_segment *segment, uint64_t now_ms)
{
	struct open_part *open_part = segment->open_part;

	if (!open_part || open_part->durable == open_part->recorded ||
	    segment->open_state == OPEN_PART_FAILED)
		return false;
	if (open_part->begun_ms == 0)
		open_part->begun_ms = now_ms;
	if (open_part->recorded == 0)
		return now_ms - open_part->begun_ms >= SEALER_TICK_MS;
	return engine_class_is_tree(segment->class) && is_at_rest(open_part, now_ms);
}

/* Best effort. */
static void record_durable(struct engine_segment *segment, uint64_t now_ms)
{
	segment_lock(segment);
	if (record_is_due(segment, now_ms) && !segment_latched(segment, SEGMENT_APPENDING)) {
		segment->open_part->recorded = segment->open_part->durable;
		segment_record_durable(segment);
	}
	const bool at_rest = segment->open_part && is_at_rest(segment->open_part, now_ms);
	segment_unlock(segment);
	segment_checkpoint_open(segment, at_rest);
}

static void seal_ended(struct engine_segment *segment)
{
	struct reterr err = {};
	if (segment_seal_ended(segment, false, &err) < 0 && err.code != 0)
		engine_report(segment_engine(segment), &err);
}

/* The least recently used open part if there are more than MAX, or nullptr. */
static struct engine_segment *find_surplus(struct engine_segment **list, size_t count, size_t max)
{
	struct engine_segment *oldest = nullptr;
	uint64_t oldest_ms = UINT64_MAX;
	size_t open = 0;

	for (size_t i = 0; i < count; i++) {
		segment_lock(list[i]);
		const struct open_part *open_part =
			list[i]->open_state == OPEN_PART_FAILED ? nullptr : list[i]->open_part;
		open += open_part != nullptr;
		/* A part without a timestamp is new. The list starts with the newest. */
		uint64_t seen_ms = open_part && open_part->seen_ms ? open_part->seen_ms
								   : UINT64_MAX;
		if (open_part && seen_ms <= oldest_ms &&
		    !segment_latched(list[i], SEGMENT_APPENDING) &&
		    open_part->accepted == open_part->durable) {
			oldest = list[i];
			oldest_ms = seen_ms;
		}
		segment_unlock(list[i]);
	}
	return open > max ? oldest : nullptr;
}

static void end_surplus(struct engine_segment **list, size_t count, size_t max)
{
	struct engine_segment *segment;

	for (size_t i = 0; i < count && (segment = find_surplus(list, count, max)); i++) {
		segment_lock(segment);
		if (segment->open_part && !segment_latched(segment, SEGMENT_APPENDING))
			end_part(segment);
		segment_unlock(segment);
		seal_ended(segment);
	}
}

void background_relieve(struct engine *e)
{
	struct engine_segment **list;

	if (segment_open_count(e) <= OPEN_PARTS_HARD_MAX)
		return;
	size_t count = segment_open_list(e, &list);
	end_surplus(list, count, OPEN_PARTS_HARD_MAX);
	free(list);
}

static void seal_round(struct engine *e)
{
	struct engine_segment **list;
	uint64_t now_ms = e->clock->now_ms(e->clock);
	size_t count = segment_open_list(e, &list);

	end_surplus(list, count, OPEN_PARTS_MAX);
	for (size_t i = 0; i < count; i++) {
		end_idle(list[i], now_ms);
		record_durable(list[i], now_ms);
		seal_ended(list[i]);
	}
	free(list);
}

static void *sealer_main(void *arg)
{
	struct engine *e = arg;
	uint64_t copied_ms = clock_now_ms();

	mutex_lock(&e->background.lock);
	while (!e->background.stop) {
		mutex_unlock(&e->background.lock);
		const bool any_open = segment_open_count(e) > 0;
		const bool ticks = recent_expire(e->recent) || any_open;
		if (any_open && !engine_is_read_only(e))
			seal_round(e);
		if (!engine_is_read_only(e) && shed_step(e))
			background_seal(e);
		if (batch_writer_step(e))
			background_seal(e);
		if (clock_now_ms() >= copied_ms + ROOT_COPY_MS && !engine_is_read_only(e)) {
			root_log_copy_newest(e->root_log);
			copied_ms = clock_now_ms();
		}
		mutex_lock(&e->background.lock);
		if (!e->background.stop && !e->background.seal_now)
			sleep_locked(e, &e->background.sealer_wake, ticks ? SEALER_TICK_MS : 0);
		e->background.seal_now = false;
	}
	mutex_unlock(&e->background.lock);
	return nullptr;
}

/* ---- Start and stop ------------------------------------------------------------------------- */

void background_init(struct background *background)
{
	mutex_init(&background->lock, "engine.background");
	cond_init_monotonic(&background->flusher_wake);
	cond_init_monotonic(&background->sealer_wake);
	cond_init_monotonic(&background->writer_wake);
}

void background_done(struct background *background)
{
	(void)pthread_cond_destroy(&background->flusher_wake);
	(void)pthread_cond_destroy(&background->sealer_wake);
	(void)pthread_cond_destroy(&background->writer_wake);
	mutex_done(&background->lock);
}

void background_stop(struct engine *e)
{
	mutex_lock(&e->background.lock);
	e->background.stop = true;
	(void)pthread_cond_signal(&e->background.flusher_wake);
	(void)pthread_cond_signal(&e->background.sealer_wake);
	(void)pthread_cond_signal(&e->background.writer_wake);
	mutex_unlock(&e->background.lock);
	for (unsigned i = 0; i < e->background.thread_count; i++)
		(void)pthread_join(e->background.threads[i], nullptr);
	e->background.thread_count = 0;
}

int background_start(struct engine *e)
{
	void *(*const mains[])(void *) = {flusher_main, sealer_main, writer_main};

	for (unsigned i = 0; i < ARRAY_SIZE(mains); i++) {
		const int r = -pthread_create(&e->background.threads[i], nullptr, mains[i], e);
		if (r < 0) {
			background_stop(e);
			return r;
		}
		e->background.thread_count++;
	}
	return 0;
}
