/* The uploader's side of the write throttle. */
#include "cloud/upload/pressure.h"

#include "cloud/upload/uploader.h"

constexpr int PRESSED_MS = 2000;
constexpr int LATE_MS = WINDOW_DELAY_MS / 2;

static enum upload_activity activity_of(const struct upload_plan *plan)
{
	if (plan->backoff.state == UPLOADER_FENCED || upload_in_backoff(&plan->backoff))
		return ACTIVITY_FAILING;
	const bool sends = plan->transfers_out > 0 || plan->draft.state == DRAFT_SAVED ||
			   (plan->serial_out && plan->phase != PHASE_RUN);
	return sends ? ACTIVITY_WORKING : ACTIVITY_NONE;
}

struct upload_pressure uploader_pressure(struct uploader *u)
{
	const struct upload_table *table = &u->plan.table;

	mutex_lock(&u->lock);
	struct upload_pressure pressure = {.activity = activity_of(&u->plan),
					   .uploaded = u->plan.bytes_uploaded,
					   .retained = u->plan.eviction.retained};
	for (size_t i = 0; u->plan.phase != PHASE_RECOVER && i < table->active_count; i++) {
		const struct upload_segment *s = &table->segments[table->active[i]];
		const uint64_t covered = upload_covered(s);
		if (!upload_may_advance(s) || s->needed <= covered)
			continue;
		/* Runs are charged to disk_max as metadata, whether they are uploaded or not. */
		if (s->class != SOURCE_CLASS_TREE_RUN)
			pressure.backlog +=
				(s->needed - covered) * (s->class == SOURCE_CLASS_TREE_LOG ? 2 : 1);
	}
	mutex_unlock(&u->lock);
	return pressure;
}

/* The full blocks of SEEN that await their upload. The lock is held. */
static uint64_t blocks_of(const struct upload_table *table, const struct source_segment *seen)
{
	const struct upload_segment *s = upload_table_find(table, &seen->uuid);
	const uint64_t blocks = seen->length / table->block_size;

	if (!upload_is_needed(seen) || (s && (s->lost || s->broken)))
		return 0;
	const uint64_t done =
		s ? s->full / table->block_size + (uint64_t)__builtin_popcountll(s->done_mask) : 0;
	return blocks > done ? blocks - done : 0;
}

/* Asks the source, since a writer fills many blocks between scans. Temporarily releases the lock. */
static uint64_t count_blocks(struct uploader *u, uint64_t enough)
{
	const struct upload_table *table = &u->plan.table;
	struct segment_source *source = u->io.source;
	const uint32_t scanned = u->plan.source.scan.after;
	struct source_segment seen = {.number = scanned};
	uint64_t blocks = 0;

	for (bool found = true; found && blocks < enough;) {
		mutex_unlock(&u->lock);
		found = source->ops->next(source, seen.number, &seen);
		mutex_lock(&u->lock);
		blocks += found ? blocks_of(table, &seen) : 0;
	}
	for (size_t i = 0; i < table->active_count && blocks < enough; i++) {
		const struct upload_segment *s = &table->segments[table->active[i]];
		const struct uuid uuid = s->uuid;
		if (!s->here || s->number > scanned)
			continue;
		mutex_unlock(&u->lock);
		const bool found = source->ops->find(source, &uuid, &seen);
		mutex_lock(&u->lock);
		blocks += found ? blocks_of(table, &seen) : 0;
	}
	return blocks;
}

/* Under a bandwidth limit, a block delays commits until the pause after it has ended. */
static bool is_pausing(const struct uploader *u, uint64_t now_ms)
{
	return u->bandwidth > 0 && u->owed_until_ms > now_ms + u->waived_ms + LATE_MS;
}

/* Temporarily releases the lock. */
static bool window_is_full(struct uploader *u)
{
	const struct upload_round *round = &u->plan.round;
	const uint64_t now_ms = uploader_now_ms(u);
	const uint64_t window =
		upload_window_blocks(&u->window, u->bandwidth, u->io.block_size, now_ms);
	const uint64_t blocks = count_blocks(u, window);

	if (u->committing > 0 && blocks > 0)
		upload_window_contend(&u->window, now_ms);
	/* If a writer filled the last block of a late round, that round would need all of it. */
	const bool late = u->committing > 0 && round->open && !upload_round_reached(round) &&
			  now_ms > round->began_ms + LATE_MS;
	return late || blocks + is_pausing(u, now_ms) >= window;
}

struct upload_queue uploader_queue(struct uploader *u)
{
	mutex_lock(&u->lock);
	const bool works = !u->keeper_stopped && u->plan.phase != PHASE_RECOVER &&
			   u->plan.source.looked && activity_of(&u->plan) != ACTIVITY_FAILING;
	const bool full = works && window_is_full(u);
	const struct upload_queue queue = {.works = works,
					   .full = full,
					   .rate = upload_window_rate(&u->window, u->bandwidth),
					   .delivered = u->window.delivered};
	mutex_unlock(&u->lock);
	return queue;
}

void uploader_press(struct uploader *u)
{
	mutex_lock(&u->lock);
	const uint64_t now_ms = uploader_now_ms(u);
	if (now_ms >= u->pressed_until_ms)
		(void)pthread_cond_signal(&u->planner_work);
	u->pressed_until_ms = now_ms + PRESSED_MS;
	mutex_unlock(&u->lock);
}
