/*
 * Roots that are taken away again, since another member of a cluster has others in their places. Bytes and invariants:
 * root_log_format.c.
 *
 * The file "kept" is replaced by one that says "nothing above `acknowledged` means anything". That takes effect at once, and is
 * the only step that counts. What follows can be repeated, by this process or by the next open:
 *
 *  1. An empty file that begins behind the last record gets its name, in the place of whatever had it.
 *  2. Files that begin later are removed.
 *  3. "kept" is replaced by an ordinary one.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/invariant.h"
#include "engine/rootlog/root_log.h"
#include "engine/rootlog/state.h"

/* ---- Clearing away -------------------------------------------------------------------------- */

/* No file that begins at FROM or later is read any more, nor are zeros written ahead. */
static void forget_files(struct root_log *log, uint64_t from)
{
	pthread_mutex_lock(&log->lock);
	size_t count = log->file_count;
	while (count > 0 && log->firsts[count - 1] >= from)
		count--;
	/* A log has at least one file: this one comes with root_log_roll. */
	if (count == 0)
		log->firsts[count++] = from;
	log->file_count = count;
	log->poisoned = true;
	pthread_mutex_unlock(&log->lock);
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

/* A write of "kept" that failed may have taken effect: the disk is told again what LOG knows. */
int root_log_settle_cut(struct root_log *log)
{
	if (!log->unsettled)
		return 0;
	root_log_keeping_begin(log);
	int r = root_log_keep(log, &log->kept);
	if (r == 0 && log->kept.cut)
		r = clear(log);
	log->unsettled = r < 0;
	root_log_keeping_end(log);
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
	*ret = (struct root_log_entry){0};
	return 0;
}

/* Owns "kept". */
static int cut(struct root_log *log, const struct root_log_entry *last)
{
	const uint64_t seq = last->record.root.seq;
	const struct root_log_kept next = {
		.first = seq ? log->kept.first : 1, .acknowledged = seq, .cut = true};

	int r = root_log_keep(log, &next);
	log->unsettled = r < 0;
	if (r < 0)
		return r;
	pthread_mutex_lock(&log->lock);
	log->last = *last;
	pthread_mutex_unlock(&log->lock);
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
	root_log_keeping_begin(log);
	r = cut(log, &last);
	root_log_keeping_end(log);
	return r;
}
