/*
 * Keeps the usage that the log stores. Each header and transaction has the totals of its state, so
 * replay knows them without reading an inode.
 *
 * A log may have none: that of an early format, or one with too many runs. A scan then counts them while transactions go on: it
 * advances log.allocated_end in short steps under log.lock, and they account for the inodes below it.
 */
#include "base/thread/waiting.h"
#include "tree/log/log.h"

constexpr int STEP_ITEMS = 256;

struct step {
	uint64_t files, allocated, end;
	unsigned items;
};

/* An inode sorts before its other items, so the next step can skip those. */
static bool count_item(void *arg, const struct item *item)
{
	struct step *step = arg;

	step->files += item_is_file(item);
	step->allocated += item_allocated(item);
	if (++step->items < STEP_ITEMS)
		return true;
	step->end = item->key.object + 1;
	return false;
}

[[nodiscard]] static int count_step(struct tree_log *log)
{
	struct step step = {.end = TREE_INODE_MAX};

	waiting_lock(&log->lock);
	int r = index_from(log->index, atomic_load(&log->allocated_end), count_item, &step);
	if (r == 0) {
		atomic_fetch_add(&log->files, step.files);
		atomic_fetch_add(&log->allocated, step.allocated);
		atomic_store(&log->allocated_end, step.end);
	}
	mutex_unlock(&log->lock);
	return r;
}

bool allocated_is_known(const struct tree_log *log)
{
	return atomic_load(&log->allocated_end) >= TREE_INODE_MAX;
}

int allocated_count_some(struct tree_log *log)
{
	struct fetches fetches;
	int r;

	fetches_begin(&fetches);
	do
		r = count_step(log);
	while (fetches_retry(&fetches, &r));
	return r;
}

int allocated_count(struct tree_log *log)
{
	int r = 0;

	while (r == 0 && !allocated_is_known(log))
		r = allocated_count_some(log);
	return r;
}

void allocated_forget(struct tree_log *log)
{
	atomic_store(&log->allocated_end, 0);
	atomic_store(&log->allocated, 0);
	atomic_store(&log->files, 0);
}

struct totals log_totals(const struct tree_log *log)
{
	const bool was_known = allocated_is_known(log);
	const struct totals totals = {atomic_load(&log->files), atomic_load(&log->allocated)};

	return was_known && allocated_is_known(log) ? totals : TOTALS_UNKNOWN;
}

void log_set_totals(struct tree_log *log, struct totals totals)
{
	if (!totals_are_known(totals)) {
		allocated_forget(log);
		return;
	}
	atomic_store(&log->files, totals.files);
	atomic_store(&log->allocated, totals.allocated);
	atomic_store(&log->allocated_end, TREE_INODE_MAX);
}

struct census_record log_census(struct tree_log *log)
{
	mutex_lock(&log->census_lock);
	const struct census_record census = log->census;
	mutex_unlock(&log->census_lock);
	return census;
}

void log_set_census(struct tree_log *log, struct census_record census)
{
	mutex_lock(&log->census_lock);
	log->census = census;
	mutex_unlock(&log->census_lock);
}

void log_usage_from_header(struct tree_log *log, const struct log_header *header)
{
	log_set_totals(log, header->seq == log->seq ? header->totals : TOTALS_UNKNOWN);
	log_set_census(log, header->census);
}

void log_usage_from_data(struct tree_log *log, const struct log_header *header, struct slice data)
{
	log_set_totals(log, header->has_usage && data.size >= TOTALS_SIZE
				    ? totals_load(data.data + data.size - TOTALS_SIZE)
				    : TOTALS_UNKNOWN);
}
