/*
 * Appends to the log and commits it. The log is a chain of segments, each of which starts with a
 * header that names its predecessor and that segment's valid length. A mount never appends to the
 * segment of an earlier mount. docs/internals/formats.md has the encoding.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/compare.h"
#include "base/thread/waiting.h"
#include "engine/barrier.h"
#include "engine/prepare.h"
#include "tree/log/log.h"

int log_new(struct engine *e, const struct tree_options *options, struct tree_log **ret)
{
	struct tree_log *log = *ret = calloc(1, sizeof(*log));
	if (!log)
		return -ENOMEM;
	log->present = log;
	log->engine = e;
	log->options = options;
	log->inode_last = TREE_TOP;
	log->named_last = engine_number_last(e);
	log->adopted.max = SIZE_MAX;
	log_set_totals(log, (struct totals){});
	mutex_init(&log->lock, "tree.log");
	mutex_init(&log->census_lock, "tree.log.census");
	mutex_init(&log->data_lock, "tree.log.data");
	mutex_init(&log->follow_lock, "tree.log.follow");
	candidates_init(&log->candidates);
	feed_init(&log->feed);
	/* A steady stream of readers must not starve a follower's replay. */
	rwlock_init_prefer_writers(&log->apply_lock, "tree.log.apply");
	int r = index_new(e, options, &log->index);
	if (r == 0)
		r = uuid_random(&log->uuid);
	if (r == 0)
		atomic_store(&log->index->seed, load_le64(log->uuid.bytes));
	return r;
}

void log_free(struct tree_log *log)
{
	if (!log)
		return;
	index_free(log->index);
	candidates_done(&log->candidates);
	feed_done(&log->feed);
	buf_done(&log->adopted);
	engine_point_release(log->shown);
	mutex_done(&log->lock);
	mutex_done(&log->census_lock);
	mutex_done(&log->data_lock);
	mutex_done(&log->follow_lock);
	rwlock_done(&log->apply_lock);
	free(log);
}

void report_event(struct tree_log *log, const struct reterr *event)
{
	if (log->options->report)
		log->options->report(log->options->arg, event);
}

void report_failure(struct tree_log *log, int r, const char *what, const char *then)
{
	struct reterr event;

	if (r >= 0)
		return;
	reterr_set(&event, r, "%s: %s. %s", what, strerror(-r), then);
	report_event(log, &event);
}

/* ---- Writing -------------------------------------------------------------------------------- */

/* A segment is a small share of the disk, because space is reclaimed in whole segments. */
uint64_t data_segment_max(uint64_t disk_total)
{
	constexpr int LEAST = 256 << 10;
	constexpr int USUAL = 16 << 20;
	constexpr int MOST = 1 << 30;
	constexpr int SHARE = 64;
	const uint64_t size = disk_total / SHARE;

	if (size >= USUAL)
		return size < MOST ? size : MOST;
	return 2 * size < LEAST ? LEAST : 2 * size < USUAL ? 2 * size : USUAL;
}

uint64_t disk_shorten(uint64_t total, uint64_t shortfall)
{
	return total > shortfall ? total - shortfall : total > 0;
}

uint64_t log_disk_available(const struct tree_log *log, uint64_t *ret_total)
{
	const uint64_t available = engine_disk_available(log->engine, ret_total);
	const uint64_t shortfall = min_u64(atomic_load(&log->shortfall), available);

	*ret_total = disk_shorten(*ret_total, shortfall);
	return available - shortfall;
}

uint64_t disk_scale(uint64_t total, uint64_t available)
{
	constexpr int LEAST = 1 << 30;
	constexpr int FREE_SHARE = 4;

	if (total <= LEAST || available >= total / FREE_SHARE)
		return total;
	return FREE_SHARE * available < LEAST ? LEAST : FREE_SHARE * available;
}

uint64_t log_segment_max(const struct tree_log *log)
{
	uint64_t total;
	const uint64_t available = log_disk_available(log, &total);

	return data_segment_max(disk_scale(total, available));
}

/* The totals are ahead of the log while adopted transactions wait. TXN, if any, comes next. */
static struct totals totals_to_log(const struct tree_log *log, const struct transaction *txn)
{
	struct totals totals = log->adopted_count > 0 ? TOTALS_UNKNOWN : log_totals(log);

	if (txn && totals_are_known(totals)) {
		totals.files += (uint64_t)txn->files_added;
		totals.allocated += txn->allocated;
	}
	return totals;
}

/* Under log.lock. Every segment passes through log.next, so their UUIDs ascend along the chain. */
[[nodiscard]] static int name_next(struct tree_log *log)
{
	return log->next ? 0 : segment_begin(log->index, ENGINE_CLASS_TREE_LOG, &log->next);
}

/* Starts a segment. Requires log.lock, which also keeps the run set stable. */
[[nodiscard]] static int log_begin(struct tree_log *log)
{
	uint8_t bytes[LOG_HEADER_SIZE_MAX];
	uint64_t offset;

	int r = name_next(log);
	if (r < 0)
		return r;
	struct tree_segment *segment = log->next;
	log->next = nullptr;
	struct log_header header = {
		.tree = log->uuid,
		.previous = log->previous,
		.replay = log->replay,
		.seq = log->seq - log->adopted_count,
		.previous_end = log->previous_end,
		.inode_next = log->inode_last + 1,
		.seed = log->index->seed,
		.garbage = atomic_load(&log->garbage),
		.number = segment->number,
		.run_count = (uint16_t)log->index->run_set->count,
		.has_usage = true,
		.totals = totals_to_log(log, nullptr),
		.census = log_census(log),
	};
	if (uuid_is_zero(&header.replay.segment))
		header.replay.segment = segment->uuid;
	for (unsigned i = 0; i < log->index->run_set->count; i++)
		header.runs[i] = log->index->run_set->runs[i]->name;
	const struct iovec iov = {.iov_base = bytes, .iov_len = log_header_store(&header, bytes)};
	r = engine_reserve_atom(log->engine, segment->engine, FORMAT_LOG_HEADER, &iov, 1, &offset);
	if (r < 0)
		return r;
	log->replay = header.replay;
	segment->declared = true;
	log->segment = segment;
	log->end_max = log_segment_max(log);
	atomic_store(&log->owned, true);
	log->end = offset + ENGINE_FRAME_HEADER_SIZE + iov.iov_len;
	return 0;
}

/* Saturates at the width of the field in a transaction's header. */
static uint32_t pages_of(uint64_t bytes)
{
	uint64_t pages = bytes >> PAGE_SHIFT;
	return pages < UINT32_MAX ? (uint32_t)pages : UINT32_MAX;
}

void log_account(struct tree_log *log, uint64_t size, const uint8_t *header)
{
	uint64_t freed = (uint64_t)load_le32(header + 12) << PAGE_SHIFT;
	atomic_fetch_add(&log->replay_size, size);
	atomic_fetch_add(&log->garbage, size + freed);
}

[[nodiscard]] static int append(struct tree_log *log, const struct transaction *txn, uint64_t *ret)
{
	uint8_t header[TXN_HEADER_SIZE] = {}, totals[TOTALS_SIZE];
	const size_t data_size = txn->data.size + sizeof(totals);

	int r = log->segment ? 0 : log_begin(log);
	if (r < 0)
		return r;
	store_le64(header, txn->seq);
	store_le32(header + 8, (uint32_t)data_size);
	store_le32(header + 12, pages_of(txn->freed));
	totals_store(totals_to_log(log, txn), totals);
	const struct iovec iov[] = {
		{.iov_base = header, .iov_len = sizeof(header)},
		{.iov_base = txn->data.data, .iov_len = txn->data.size},
		{.iov_base = totals, .iov_len = sizeof(totals)},
		{.iov_base = txn->items.data, .iov_len = txn->items.size},
	};
	engine_atom_fn *append_atom = txn->releases ? engine_reserve_atom : engine_segment_atom;
	r = append_atom(log->engine, log->segment->engine, FORMAT_TRANSACTION, iov, ARRAY_SIZE(iov),
			ret);
	if (r == 0)
		log_account(log, data_size + txn->items.size, header);
	if (r == 0)
		log->end = *ret + ENGINE_FRAME_HEADER_SIZE + sizeof(header) + data_size +
			   txn->items.size;
	return r;
}

int log_append_adopted(struct tree_log *log)
{
	struct buf *adopted = &log->adopted;
	size_t done = 0;
	int r = 0;

	while (r == 0 && log->adopted_count > 0) {
		const size_t size = load_le32(adopted->data + done);
		const struct transaction txn = {
			.items = {.data = adopted->data + done + 4, .size = size},
			.seq = log->seq - log->adopted_count + 1};
		uint64_t offset;
		r = append(log, &txn, &offset);
		if (r == 0) {
			done += 4 + size;
			log->adopted_count--;
		}
	}
	if (done > 0) {
		adopted->size -= done;
		memmove(adopted->data, adopted->data + done, adopted->size);
	}
	return r;
}

int log_append(struct tree_log *log, const struct transaction *txn, uint64_t *ret)
{
	mutex_assert_held(&log->lock);
	int r = log_append_adopted(log);
	/* The log holds file data, so the collector must be able to empty its segments too. */
	if (r == 0 && log->segment && log->end > log->end_max && log_commit_locked(log) == 0)
		r = log_rotate(log);
	return r < 0 ? r : append(log, txn, ret);
}

int log_append_frame(struct tree_log *log, uint8_t format, const struct iovec *payload)
{
	uint64_t offset;

	int r = log->segment ? 0 : log_begin(log);
	if (r < 0)
		return r;
	r = engine_segment_atom(log->engine, log->segment->engine, format, payload, 1, &offset);
	if (r == 0)
		log->end = offset + ENGINE_FRAME_HEADER_SIZE + payload->iov_len;
	return r;
}

/* ---- Committing ------------------------------------------------------------------------------ */

constexpr int OPEN_SEGMENTS_MAX = 3;

/* Under log.lock: lists the log's end, DATA_LENGTH of the data, and the atoms. Returns the count. */
static size_t open_positions(const struct tree_log *log, uint64_t data_length,
			     struct engine_position ret[static OPEN_SEGMENTS_MAX])
{
	size_t count = 0;

	mutex_assert_held(&log->lock);
	if (log->segment)
		ret[count++] = (struct engine_position){.segment = log->segment->engine,
							.length = log->end};
	if (log->data && data_length)
		ret[count++] = (struct engine_position){.segment = log->data->engine,
							.length = data_length};
	if (log->atoms.segment)
		ret[count++] = log->atoms;
	return count;
}

int log_commit_locked(struct tree_log *log)
{
	struct engine_position positions[OPEN_SEGMENTS_MAX];

	int r = log_append_adopted(log);
	if (r < 0)
		return r;
	const size_t count = open_positions(log, log->data_referenced, positions);
	return count ? engine_commit_here(log->engine, positions, count, nullptr) : 0;
}

int log_flush(struct tree_log *log)
{
	struct engine_position positions[OPEN_SEGMENTS_MAX];

	waiting_lock(&log->lock);
	const size_t count = open_positions(log, log->data_referenced, positions);
	mutex_unlock(&log->lock);
	return count ? engine_commit_here(log->engine, positions, count, nullptr) : 0;
}

void log_note_ended(struct tree_log *log, uint32_t number)
{
	if (log->unconfirmed_first == 0 || number < log->unconfirmed_first)
		log->unconfirmed_first = number;
	if (log->unreplicated_first == 0 || number < log->unreplicated_first)
		log->unreplicated_first = number;
	log->ended_count++;
}

/* Under log.lock: lists the ended segments from the number FIRST on. Returns the count. */
static size_t ended_positions(struct tree_log *log, uint32_t first, size_t max,
			      struct engine_position *ret)
{
	uint32_t number = first - 1;
	size_t count = 0;

	mutex_assert_held(&log->lock);
	for (size_t i = 0; i < max; i++) {
		const struct tree_segment *segment = segment_after(log->index, number);
		number = segment->number;
		if (segment->engine && segment != log->segment && segment != log->data)
			ret[count++] = (struct engine_position){.segment = segment->engine,
								.length = UINT64_MAX};
	}
	return count;
}

/* MAJORITY is nullptr for the configured barrier. */
[[nodiscard]] static int commit(struct tree_log *log, bool all_data, struct remote_keeper *majority,
				const struct remote_caller *caller, struct reterr *err)
{
	uint32_t *first = majority ? &log->unreplicated_first : &log->unconfirmed_first;
	struct engine_position few[OPEN_SEGMENTS_MAX];

	waiting_lock(&log->lock);
	const uint64_t ended_count = log->ended_count;
	const size_t ended = *first ? segments_after(log->index, *first - 1) : 0;
	struct engine_position *positions =
		ended ? calloc(ended + OPEN_SEGMENTS_MAX, sizeof(*positions)) : few;
	size_t count = 0;
	if (positions) {
		count = open_positions(log, all_data ? UINT64_MAX : log->data_referenced,
				       positions);
		count += ended_positions(log, *first, ended, positions + count);
	}
	mutex_unlock(&log->lock);
	if (!positions)
		return -ENOMEM;
	int r = 0;
	if (count > 0)
		r = majority
			    ? engine_commit_at(log->engine, majority, positions, count, caller, err)
			    : engine_commit_for(log->engine, positions, count, caller, err);
	if (positions == few)
		return r;
	free(positions);
	waiting_lock(&log->lock);
	if (r == 0 && log->ended_count == ended_count)
		*first = 0;
	mutex_unlock(&log->lock);
	return r;
}

int log_commit(struct tree_log *log, bool all_data, const struct remote_caller *caller,
	       struct reterr *err)
{
	return commit(log, all_data, nullptr, caller, err);
}

int log_replicate(struct tree_log *log, struct remote_keeper *majority,
		  const struct remote_caller *caller, struct reterr *err)
{
	return commit(log, false, majority, caller, err);
}

uint64_t log_last_seq(struct tree_log *log)
{
	waiting_lock(&log->lock);
	uint64_t seq = log->seq;
	mutex_unlock(&log->lock);
	return seq;
}

bool log_is_replayed(const struct tree_log *log, enum engine_class class, const struct uuid *uuid)
{
	return class == ENGINE_CLASS_TREE_LOG &&
	       memcmp(uuid, &log->replay.segment, sizeof(*uuid)) >= 0;
}

int log_prepare_rotation(struct tree_log *log)
{
	mutex_assert_held(&log->lock);
	int r = name_next(log);
	if (r < 0)
		return r;
	struct engine_segment *next = log->next->engine;
	mutex_unlock(&log->lock);
	r = engine_segment_prepare(log->engine, next);
	if (r == 0)
		r = log_flush(log);
	waiting_lock(&log->lock);
	if (r == 0)
		r = log_commit_locked(log);
	/* The next rotation starts with a fresh segment. */
	if (r < 0 && log->next) {
		engine_segment_end(log->engine, log->next->engine);
		log->next = nullptr;
	}
	return r;
}

int log_rotate(struct tree_log *log)
{
	if (log->segment) {
		log->previous = log->segment->uuid;
		log->previous_end = log->end;
		log_note_ended(log, log->segment->number);
		engine_segment_end(log->engine, log->segment->engine);
		log->segment = nullptr;
	}
	return log_begin(log);
}

int log_rotate_early(struct tree_log *log)
{
	constexpr int SIZE_MIN = 8 << 20; /* smaller segments fill up between two calls */
	int r = 0;

	mutex_lock(&log->lock);
	if (log->segment && log->end > SIZE_MIN && log->end > log->end_max / 4 * 3) {
		r = log_prepare_rotation(log);
		if (r == 0)
			r = log_rotate(log);
	}
	mutex_unlock(&log->lock);
	return r;
}
