/*
 * Truncates a follower's root log where it conflicts with the leader's. format.c has the
 * invariants.
 *
 * The commit point is a "kept" that voids all records above `acknowledged`. The remaining steps are
 * idempotent, and the next open resumes them:
 *  1. An empty file is installed after the last record, replacing any of that name.
 *  2. Later files are removed.
 *  3. An ordinary "kept" is written.
 */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "base/invariant.h"
#include "engine/rootlog/root_log.h"
#include "engine/rootlog/state.h"

/* ---- Cleanup --------------------------------------------------------------------------------- */

/* Stops reading and pre-zeroing the files that start at FROM or later. */
static void forget_files(struct root_log *log, uint64_t from)
{
	mutex_lock(&log->lock);
	size_t count = log->file_count;
	while (count > 0 && log->firsts[count - 1] >= from)
		count--;
	/* A log has at least one file: this one comes with root_log_roll. */
	if (count == 0)
		log->firsts[count++] = from;
	log->file_count = count;
	log->poisoned = true;
	mutex_unlock(&log->lock);
}

struct later_files {
	struct disk *disk;
	uint64_t than;
};

static int unlink_later(void *arg, const char *name, bool is_dir)
{
	const struct later_files *later = arg;
	char path[ROOT_LOG_PATH_SIZE];
	uint64_t first;

	if (is_dir || root_log_parse_name(name, &first) < 0 || first <= later->than)
		return 0;
	return disk_unlink(later->disk, root_log_path(first, path));
}

/* Owns "kept", which says that all records above `acknowledged` are cut. */
static int clear(struct root_log *log)
{
	struct root_log_kept next = log->kept;
	struct later_files later = {.disk = log->disk, .than = next.acknowledged + 1};

	forget_files(log, later.than);
	int r = root_log_roll(log, later.than);
	if (r == 0)
		r = disk_list(log->disk, ROOT_LOG_DIR, unlink_later, &later);
	if (r == 0)
		r = disk_sync_dir(log->disk, ROOT_LOG_DIR);
	next.cut = false;
	if (r == 0)
		r = root_log_keep(log, &next);
	log->unsettled = r < 0;
	return r;
}

/* A failed write of "kept" may have taken effect, so it is rewritten from memory. */
int root_log_settle_cut(struct root_log *log)
{
	if (!log->unsettled)
		return 0;
	root_log_latch_kept(log);
	int r = root_log_keep(log, &log->kept);
	if (r == 0 && log->kept.cut)
		r = clear(log);
	log->unsettled = r < 0;
	root_log_release_kept(log);
	return r;
}

int root_log_open_cut(struct root_log *log, struct reterr *err)
{
	const uint64_t last = log->kept.acknowledged;

	forget_files(log, last + 1);
	int r = last > 0 ? root_log_read_record(log, last, &log->last) : 0;
	if (r < 0) {
		log->read_only = true;
		return reterr_set(err, r == -ENOMEM ? r : -EBADMSG,
				  "%s: root %" PRIu64 " cannot be read: %s", ROOT_LOG_DIR, last,
				  strerror(-r));
	}
	if (log->read_only)
		return 0;
	r = clear(log);
	/* On a full disk the next publication goes on with it. */
	return r == 0 || r == -ENOSPC
		       ? 0
		       : reterr_set(err, r, "cannot write to %s: %s", ROOT_LOG_DIR, strerror(-r));
}

/* ---- Cutting -------------------------------------------------------------------------------- */

/* The last record up to SEQ that is kept and more than a placeholder; seq 0 if there is none. */
static int find_new_last(struct root_log *log, uint64_t seq, struct root_log_entry *ret)
{
	for (; seq >= log->kept.first; seq--) {
		int r = root_log_read_record(log, seq, ret);
		if (r < 0)
			return r == -ENOENT || r == -ENODATA ? -EBADMSG : r;
		if (!ret->lost)
			return 0;
	}
	*ret = (struct root_log_entry){};
	return 0;
}

/* Owns "kept". */
static int cut(struct root_log *log, const struct root_log_entry *last)
{
	const uint64_t seq = last->record.root.seq;
	const struct root_log_kept next = {.first = seq ? log->kept.first : 1,
					   .acknowledged = seq,
					   .acknowledged_ns = last->record.root.time_ns,
					   .pruned = log->kept.pruned,
					   .cut = true};

	int r = root_log_keep(log, &next);
	log->unsettled = r < 0;
	if (r < 0)
		return r;
	mutex_lock(&log->lock);
	log->last = *last;
	mutex_unlock(&log->lock);
	return clear(log);
}

int root_log_cut_above(struct root_log *log, uint64_t seq)
{
	struct root_log_entry last;

	if (log->read_only)
		return -EROFS;
	invariant(!log->prepared);
	int r = root_log_settle_cut(log);
	if (r < 0 || log->last.record.root.seq <= seq)
		return r;
	r = find_new_last(log, seq, &last);
	if (r < 0)
		return r;
	root_log_latch_kept(log);
	r = cut(log, &last);
	root_log_release_kept(log);
	return r;
}
