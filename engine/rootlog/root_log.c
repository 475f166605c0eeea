/*
 * The publisher's side of the root log. Bytes, validity and invariants: format.c.
 *
 * The states of the current file, as the publisher sees them:
 *
 *   idle ---- prepare ----> prepared ---- done(0) ----> idle, the record is the last one
 *    ^                          |
 *    |                          +---- done(error) ----> poisoned
 *    +-- prepare: roll to a new file at the same seq ------+
 *
 * A full file is left in the same way as a poisoned one.
 */
#include "engine/rootlog/root_log.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "base/invariant.h"
#include "engine/rootlog/state.h"

static uint8_t *slot_of(struct root_log *log, uint64_t index)
{
	return log->block + index % ROOT_LOG_BLOCK_RECORDS * ROOT_LOG_RECORD_SIZE;
}

/* The slot for SEQ, which is in the current file, has space, and its block is in memory. */
static int allocate_slot(struct root_log *log, uint64_t seq)
{
	uint64_t index = seq - log->first;
	int r = root_log_allocate(log, (index / ROOT_LOG_BLOCK_RECORDS + 1) * DISK_BLOCK_SIZE);
	if (r < 0 || index % ROOT_LOG_BLOCK_RECORDS != 0)
		return r;

	mutex_lock(&log->lock);
	memset(log->block, 0, DISK_BLOCK_SIZE);
	log->block_seq = seq;
	mutex_unlock(&log->lock);
	return 0;
}

/* The same, after starting a new file if the current one cannot take SEQ. */
static int prepare_slot(struct root_log *log, uint64_t seq)
{
	int r = root_log_settle_cut(log);
	if (r < 0)
		return r;
	bool unusable = log->poisoned || !log->file || seq - log->first >= ROOT_LOG_FILE_RECORDS;
	r = unusable ? root_log_roll(log, seq) : 0;
	return r < 0 ? r : allocate_slot(log, seq);
}

/* PREVIOUS is the hash of the record before RECORD. */
static int prepare(struct root_log *log, const struct root_record *record,
		   const struct hash *previous, struct disk_job *job)
{
	const uint64_t seq = record->root.seq;

	int r = prepare_slot(log, seq);
	if (r < 0)
		return r;
	log->pending = (struct root_log_entry){.record = *record, .previous = *previous};
	log->pending.self = root_log_encode(record, previous, slot_of(log, seq - log->first));
	log->prepared = true;
	root_log_block_job(log, seq, job);
	return 0;
}

int root_log_prepare(struct root_log *log, const struct root_record *record, struct disk_job *job)
{
	if (log->read_only)
		return -EROFS;
	uint64_t seq = record->root.seq;
	invariant(!log->prepared && seq == log->last.record.root.seq + 1);
	invariant(seq <= ROOT_LOG_SEQ_MAX);
	return prepare(log, record, &log->last.self, job);
}

void root_log_done(struct root_log *log, int result)
{
	invariant(log->prepared);
	log->prepared = false;

	mutex_lock(&log->lock);
	if (result == 0)
		log->last = log->pending;
	else
		log->poisoned = log->has_failed = true;
	mutex_unlock(&log->lock);
}

void root_log_distrust_file(struct root_log *log)
{
	mutex_lock(&log->lock);
	log->poisoned = true;
	mutex_unlock(&log->lock);
}

bool root_log_has_failed(const struct root_log *log)
{
	return log->has_failed;
}

int root_log_leave_failed(struct root_log *log)
{
	invariant(!log->prepared);
	return log->poisoned ? root_log_roll(log, log->last.record.root.seq + 1) : 0;
}

/* ---- A record after lost ones ---- */

/* The hash that the successor of a placeholder in a gap expects. */
static const struct hash gap_hash = {{}};

static int write_block_unflushed(struct root_log *log, uint64_t seq)
{
	struct disk_job job;
	root_log_block_job(log, seq, &job);
	job.no_flush = true;
	return disk_commit(log->disk, &job, 1);
}

/*
 * Durably writes placeholders up to SEQ, exclusive. If no real record follows them, the next open
 * removes them (open.c).
 */
static int write_lost(struct root_log *log, uint64_t to)
{
	const uint64_t time_ns = log->last.record.root.time_ns;
	struct hash previous = log->last.self;
	int r = 0;

	for (uint64_t seq = log->last.record.root.seq + 1; seq < to && r == 0; seq++) {
		r = prepare_slot(log, seq);
		if (r < 0)
			return r;
		root_log_encode_lost(&(struct engine_root){.seq = seq, .time_ns = time_ns},
				     &previous, &gap_hash, slot_of(log, seq - log->first));
		previous = gap_hash;
		bool full = (seq - log->first + 1) % ROOT_LOG_BLOCK_RECORDS == 0;
		if (full || seq + 1 == to)
			r = write_block_unflushed(log, seq);
	}
	return r < 0 ? r : disk_flush(log->file);
}

static int put_after_gap(struct root_log *log, const struct root_record *record)
{
	const uint64_t seq = record->root.seq;
	struct disk_job job;

	int r = write_lost(log, seq);
	if (r == 0)
		r = prepare(log, record, &gap_hash, &job);
	if (r < 0)
		return r;
	r = disk_commit(log->disk, &job, 1);
	root_log_done(log, r);
	return r;
}

int root_log_put_after_gap(struct root_log *log, const struct root_record *record)
{
	const uint64_t first = log->last.record.root.seq + 1, seq = record->root.seq;

	if (log->read_only)
		return -EROFS;
	invariant(!log->prepared);
	if (seq <= first || seq > ROOT_LOG_SEQ_MAX || seq - first >= ROOT_LOG_FILE_RECORDS)
		return -EINVAL;
	/* All in one file, so that what an interruption leaves is at the end of one. */
	bool fits = log->file && !log->poisoned && seq - log->first < ROOT_LOG_FILE_RECORDS;
	int r = fits ? 0 : root_log_roll(log, first);
	if (r == 0)
		r = put_after_gap(log, record);
	if (r == 0)
		return 0;
	root_log_distrust_file(log);
	/* Lost records may follow the last one now. */
	log->read_only = true;
	return r;
}

/* ---- A first record with a late seq ---- */

/* Durably fills the new current file. LAST has the epoch, and becomes the last record. */
static int write_all(struct root_log *log, const struct engine_root *roots, size_t count,
		     struct root_log_entry *last)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < count; i++) {
		r = allocate_slot(log, roots[i].seq);
		if (r < 0)
			return r;
		last->record.root = roots[i];
		last->previous = last->self;
		last->self = root_log_encode(&last->record, &last->previous, slot_of(log, i));
		if ((i + 1) % ROOT_LOG_BLOCK_RECORDS == 0 || i + 1 == count)
			r = write_block_unflushed(log, roots[i].seq);
	}
	return r < 0 ? r : disk_flush(log->file);
}

/*
 * Owns "kept". Writes the roots' file while "kept" voids all records after the last (truncate.c),
 * then makes it the first. Readers see the new first and last record in one step.
 */
static int begin(struct root_log *log, const struct engine_root *roots, size_t count,
		 uint32_t epoch)
{
	const struct root_log_kept old = {.first = log->kept.first,
					  .acknowledged = log->last.record.root.seq,
					  .acknowledged_ns = log->last.record.root.time_ns,
					  .pruned = log->kept.pruned,
					  .cut = true};
	const struct root_log_kept next = {.first = roots[0].seq,
					   .acknowledged = roots[count - 1].seq,
					   .acknowledged_ns = roots[count - 1].time_ns,
					   .pruned = old.pruned};
	struct root_log_entry last = {.record.epoch = epoch};

	log->unsettled = true;
	int r = root_log_keep(log, &old);
	if (r == 0)
		r = root_log_roll(log, next.first);
	if (r == 0)
		r = write_all(log, roots, count, &last);
	if (r == 0)
		r = root_log_write_kept(log->disk, &next);
	if (r < 0)
		return r;
	log->unsettled = false;
	mutex_lock(&log->lock);
	log->kept = next;
	log->last = last;
	mutex_unlock(&log->lock);
	return 0;
}

int root_log_begin(struct root_log *log, const struct engine_root *roots, size_t count,
		   uint32_t epoch)
{
	const uint64_t seq = roots[0].seq, last = log->last.record.root.seq;

	if (log->read_only)
		return -EROFS;
	invariant(!log->prepared);
	if (seq <= last || (last == 0 && log->kept.first > 1) ||
	    roots[count - 1].seq > ROOT_LOG_SEQ_MAX || count > ROOT_LOG_FILE_RECORDS)
		return -EINVAL;
	int r = root_log_settle_cut(log);
	if (r < 0)
		return r;
	root_log_latch_kept(log);
	r = begin(log, roots, count, epoch);
	root_log_release_kept(log);
	/* Remove the files before it; a failure is harmless. */
	if (r == 0)
		(void)root_log_trim(log, seq, nullptr);
	return r;
}

/* ---- Cutting the last record ---- */

/* The record before the last one, or none. */
static int read_previous(struct root_log *log, struct root_log_entry *ret)
{
	uint64_t seq = log->last.record.root.seq - 1;
	*ret = (struct root_log_entry){};
	if (seq == 0)
		return 0;
	if (seq < log->kept.first)
		return -EBADMSG;
	int r = root_log_read_record(log, seq, ret);
	if (r < 0)
		return r;
	return !ret->lost && hash_equal(&ret->self, &log->last.previous) ? 0 : -EBADMSG;
}

/*
 * Records that the previous root was acknowledged. The last record is the only proof of that, and
 * without proof, missing bytes would make the previous root look torn too.
 */
static int note_previous(struct root_log *log, const struct engine_root *previous)
{
	struct root_log_kept next = log->kept;
	next.acknowledged = previous->seq;
	next.acknowledged_ns = previous->time_ns;
	return next.acknowledged > log->kept.acknowledged ? root_log_keep(log, &next) : 0;
}

/* Zeroes the last record's slot or, failing that, supersedes it with a new file. */
static int cut_slot(struct root_log *log)
{
	uint64_t seq = log->last.record.root.seq;

	mutex_lock(&log->lock);
	memset(slot_of(log, seq - log->first), 0, ROOT_LOG_RECORD_SIZE);
	mutex_unlock(&log->lock);
	int r = root_log_write_block(log, seq);
	return r < 0 ? root_log_roll(log, seq) : 0;
}

bool root_log_last_is_acknowledged(const struct root_log *log)
{
	uint64_t seq = log->last.record.root.seq;
	/* A later file is started only after the record was acknowledged. */
	return seq <= log->kept.acknowledged || seq < log->first;
}

int root_log_cut_last(struct root_log *log, struct reterr *err)
{
	uint64_t seq = log->last.record.root.seq;
	invariant(!log->prepared);
	if (seq == 0)
		return reterr_set(err, -ENOENT, "there is no root to discard");
	if (root_log_last_is_acknowledged(log)) {
		log->read_only = true;
		return reterr_set(err, -EBADMSG,
				  "root %" PRIu64 " was published, "
				  "but bytes that it needs are missing",
				  seq);
	}

	struct root_log_entry previous;
	int r = read_previous(log, &previous);
	if (r < 0) {
		log->read_only = true;
		return reterr_set(err, r == -ENOMEM ? r : -EBADMSG,
				  "root %" PRIu64 " cannot be read: %s", seq - 1, strerror(-r));
	}
	if (!log->read_only)
		r = note_previous(log, &previous.record.root);
	bool full = r == -ENOSPC;
	if (full) {
		log->read_only = true;
		r = 0;
	}
	if (r == 0 && !log->read_only)
		r = cut_slot(log);
	if (r < 0)
		return reterr_set(err, r, "cannot discard root %" PRIu64 ": %s", seq, strerror(-r));

	mutex_lock(&log->lock);
	log->last = previous;
	mutex_unlock(&log->lock);
	return !full ? 0
		     : reterr_set(
			       err, -ENOSPC,
			       "root %" PRIu64
			       " was not published, and the disk is too full to record that: free some space and mount again",
			       seq);
}

/* ---- Pruning ---- */

/* Computes the next `kept` for FIRST. Returns whether it differs. */
static bool next_kept(struct root_log *log, uint64_t first, struct root_log_kept *ret)
{
	mutex_lock(&log->lock);
	struct root_log_kept now = log->kept;
	uint64_t last = log->last.record.root.seq;
	const uint64_t last_ns = log->last.record.root.time_ns;
	mutex_unlock(&log->lock);

	*ret = now;
	if (first > last)
		first = last;
	if (first > now.first)
		ret->first = first;
	if (last > now.acknowledged) {
		ret->acknowledged = last;
		ret->acknowledged_ns = last_ns;
	}
	return ret->first != now.first || ret->acknowledged != now.acknowledged;
}

/* The oldest file holds nothing that is kept. The lock is held. */
static bool oldest_is_dropped(const struct root_log *log)
{
	return log->file_count >= 2 && log->firsts[1] <= log->kept.first;
}

static bool has_dropped(struct root_log *log)
{
	mutex_lock(&log->lock);
	bool dropped = oldest_is_dropped(log);
	mutex_unlock(&log->lock);
	return dropped;
}

/* Takes the oldest file from the list if nothing in it is kept. */
static bool take_dropped(struct root_log *log, uint64_t *ret_first)
{
	mutex_lock(&log->lock);
	bool dropped = oldest_is_dropped(log);
	if (dropped) {
		*ret_first = log->firsts[0];
		memmove(log->firsts, log->firsts + 1, --log->file_count * sizeof(*log->firsts));
	}
	mutex_unlock(&log->lock);
	return dropped;
}

static int unlink_dropped(struct root_log *log, struct reterr *err)
{
	char path[ROOT_LOG_PATH_SIZE];
	uint64_t first;
	int result = 0;
	while (take_dropped(log, &first)) {
		int r = disk_unlink(log->disk, root_log_path(first, path));
		if (r < 0 && r != -ENOENT && result == 0)
			result = reterr_set(err, r, "cannot remove %s: %s", path, strerror(-r));
	}
	int r = disk_sync_dir(log->disk, ROOT_LOG_DIR);
	if (r < 0 && result == 0)
		result = reterr_set(err, r, "cannot flush %s: %s", ROOT_LOG_DIR, strerror(-r));
	return result;
}

static int drop_below(struct root_log *log, uint64_t keep_from, bool prunes, struct reterr *err)
{
	if (log->read_only)
		return reterr_set(err, -EROFS, "the root log is open for reading only");
	root_log_latch_kept(log);

	struct root_log_kept next;
	int r = 0;
	const struct root_log_kept before = log->kept; /* stable while we own "kept" */
	(void)next_kept(log, keep_from, &next);
	if (keep_from > next.first)
		keep_from = next.first;
	if (prunes && keep_from > 1 && keep_from > next.pruned)
		next.pruned = keep_from;
	/* Rewrite `kept` even for leftover files: they may go only once it is durable. */
	if (next.first != before.first || next.pruned != before.pruned || has_dropped(log)) {
		r = root_log_keep(log, &next);
		if (r < 0)
			(void)reterr_set(err, r, "cannot write %s: %s", ROOT_LOG_KEPT_PATH,
					 strerror(-r));
		else
			r = unlink_dropped(log, err);
	}
	root_log_release_kept(log);
	return r;
}

int root_log_trim(struct root_log *log, uint64_t keep_from, struct reterr *err)
{
	return drop_below(log, keep_from, false, err);
}

int root_log_prune(struct root_log *log, uint64_t keep_from, struct reterr *err)
{
	return drop_below(log, keep_from, true, err);
}

uint64_t root_log_disk_size(struct root_log *log)
{
	mutex_lock(&log->lock);
	uint64_t size = log->ready;
	for (size_t i = 0; i + 1 < log->file_count; i++)
		size += (log->firsts[i + 1] - log->firsts[i]) * ROOT_LOG_RECORD_SIZE;
	mutex_unlock(&log->lock);
	return size;
}

int root_log_mark(struct root_log *log, struct reterr *err)
{
	if (log->read_only)
		return reterr_set(err, -EROFS, "the root log is open for reading only");
	root_log_latch_kept(log);

	struct root_log_kept next;
	int r = root_log_leave_failed(log);
	if (r == 0 && next_kept(log, 0, &next))
		r = root_log_keep(log, &next);
	root_log_release_kept(log);
	if (r < 0)
		return reterr_set(err, r, "cannot write to %s: %s", ROOT_LOG_DIR, strerror(-r));
	return 0;
}
