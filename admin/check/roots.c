/*
 * engine_fsck() fills the gaps inside the root log, and cuts off a damaged end. This file then
 * extends the log to the newest root of each of these, if that root continues it:
 *  1. the store's own state in the bucket;
 *  2. the backup, which may have roots that were not uploaded;
 *  3. the upload journal. It has no earlier roots, but the bucket takes only higher numbers.
 *
 * No later repair fills a gap that an extension leaves. So the bucket is read before anything is
 * changed, and the repair stops if that fails.
 */
#include "admin/check/roots.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "engine/history.h"
#include "process/log.h"

static int read_log(const struct fsck_session *session, struct fsck_newest_root *ret)
{
	return fsck_newest_root(session->store.disk, &session->copies.journal.root.pointer.segment,
				ret);
}

/* Whether only the journal shows that LOG has lost its end. */
static bool is_behind_journal(const struct fsck_session *session,
			      const struct fsck_newest_root *log)
{
	return log->expected <= log->readable && log->has_segment &&
	       session->copies.journal.root.seq > log->readable;
}

int fsck_roots_check(struct fsck_session *session, struct engine_fsck_result *result)
{
	const uint64_t uploaded = session->copies.journal.root.seq;
	struct fsck_newest_root log;

	const int r = uploaded > 0 ? read_log(session, &log) : 0;
	if (r < 0 || uploaded == 0 || !is_behind_journal(session, &log))
		return r;
	log_error("'%s': root %" PRIu64 " was uploaded, but is missing on this disk",
		  session->options->store, uploaded);
	result->problems++;
	return 0;
}

/* ---- Reading the copies ---------------------------------------------------------------------- */

static int read_bucket(struct fsck_session *session, struct reterr *err)
{
	return root_copies_read_bucket(&session->roots, &session->copies, &session->store,
				       session->options->store, session->options->refill, err);
}

static int require_bucket(struct fsck_session *session, const struct fsck_newest_root *log,
			  struct reterr *err)
{
	const uint64_t uploaded = session->copies.journal.root.seq;
	const bool needed = uploaded > 0 ? uploaded > log->readable + 1
					 : log->expected > log->readable;
	struct reterr why = {0};

	if (!needed || read_bucket(session, &why) == 0)
		return 0;
	return reterr_set(
		err, -EAGAIN,
		"roots are missing here, and the bucket cannot be read (--cloud --attach-bucket refills a lost one): %s",
		why.text);
}

/*
 * After an interrupted repair, a store whose journal names no root looks as if it never had one. If it
 * has lost ranges, its roots may have been discarded on purpose.
 */
static bool may_have_had_roots(const struct fsck_session *session)
{
	return session->root_before.readable == 0 && session->root_before.has_atoms &&
	       session->copies.description.in_cloud && session->copies.journal.count == 0 &&
	       session->lost_before.count == 0;
}

int fsck_roots_prepare(struct fsck_session *session, struct reterr *err)
{
	struct reterr why = {0};

	int r = read_log(session, &session->root_before);
	if (r == 0)
		r = root_copies_read_backup(&session->roots, &session->copies,
					    session->options->store, err);
	if (r == 0)
		r = require_bucket(session, &session->root_before, err);
	if (r == 0 && may_have_had_roots(session) && read_bucket(session, &why) < 0)
		log_warning("'%s' has no root, and its bucket cannot be checked for one: %s",
			    session->options->store, why.text);
	return r;
}

int fsck_roots_find(void *arg, uint64_t seq, const struct engine_root *later,
		    struct engine_root *ret, struct reterr *err)
{
	struct fsck_session *session = arg;

	const int r = read_bucket(session, err);
	if (r < 0 || root_copies_find(&session->roots, seq, later, ret))
		return r;
	if (seq < session->root_before.batches_end)
		return -EALREADY;
	session->lost_history = true;
	return -ENOENT;
}

/* ---- Extending the log ----------------------------------------------------------------------- */

/* Adds what the copies have of the roots from FROM until NEWEST to HISTORY. Returns their number. */
static int collect(const struct root_copies *copies, uint64_t from,
		   const struct engine_root *newest, struct root_history *history)
{
	struct engine_root *found = calloc(ROOT_HISTORY_ROOTS_MAX + 1, sizeof(*found));
	int count = 0, r = 0;

	if (!found)
		return -ENOMEM;
	found[0] = *newest;
	for (uint64_t seq = newest->seq - 1;
	     seq >= from && newest->seq - seq <= ROOT_HISTORY_ROOTS_MAX; seq--)
		if (root_copies_find(copies, seq, &found[count], &found[count + 1]))
			count++;
	for (int i = count; r == 0 && i > 0; i--) {
		const struct root_entry entry = entry_of_root(&found[i]);
		r = root_history_add(history, &entry);
	}
	free(found);
	return r < 0 ? r : count;
}

/*
 * -EROFS the store is still damaged, or a copy. The cloud stays closed, because it would write past the
 * overlay of a dry run.
 */
static int adopt(struct fsck_session *session, const struct root_history *history,
		 const struct engine_root *newest, struct reterr *err)
{
	const bool follows = store_role_follows(session->copies.description.role);
	const struct engine_options options = {.member = follows ? ENGINE_FOLLOWER : ENGINE_ALONE,
					       .witnesses = true};

	int r = store_open(&session->store, &options, err);
	if (r == 0)
		r = engine_history_adopt(session->store.engine, history, newest, err);
	const int closed = store_shut(&session->store, r < 0 ? NULL : err);
	return r < 0 ? r : closed;
}

static uint64_t larger(uint64_t a, uint64_t b)
{
	return a > b ? a : b;
}

/* Extends the log to the newest root of COPY, which is named SOURCE, and updates LOG. */
static int extend(struct fsck_session *session, const struct root_copy *copy, const char *source,
		  struct fsck_newest_root *log, struct reterr *err)
{
	CLEANUP(root_history_done) struct root_history history = {.first = copy->history.first};
	const char *path = session->options->store;
	const bool is_dry = session->options->mode == FSCK_DRY_RUN;
	const uint64_t seq = copy->newest.seq;
	const uint64_t batched = log->batches_end <= seq ? log->batches_end : 0;
	const uint64_t from = larger(larger(log->readable + 1, history.first), batched);
	struct reterr why = {0};

	if (seq <= log->readable)
		return 0;
	const int found = collect(&session->roots, from, &copy->newest, &history);
	if (found < 0)
		return reterr_set(err, found, "out of memory for the roots");
	if (found > 0 && history.first == 0)
		history.first = 1;
	const int r = adopt(session, &history, &copy->newest, &why);
	if (r == -EROFS || r == -EINVAL) {
		log_error("'%s': root %" PRIu64 " cannot be restored from the %s: %s", path, seq,
			  source, why.text);
		return 0;
	}
	if (r < 0)
		return reterr_set(err, r, "%s", store_why(&why, r));
	if (from + (uint64_t)found >= seq) {
		log_error("'%s': the roots up to %" PRIu64 " %s restored from the %s", path, seq,
			  is_dry ? "would be" : "are", source);
		return read_log(session, log);
	}
	session->lost_history = true;
	log_error("'%s': root %" PRIu64 " %s restored from the %s, but no copy has %" PRIu64
		  " of the roots before it",
		  path, seq, is_dry ? "would be" : "is", source, seq - from - (uint64_t)found);
	return read_log(session, log);
}

/* A root that was set after a loss stays, although a copy has higher numbers. */
static bool continues(const struct root_copy *copy, uint64_t seq, uint64_t time_ns)
{
	const struct root_entry newest = entry_of_root(&copy->newest);

	return root_history_continues(&copy->history, &newest, seq, time_ns);
}

static int extend_from_all(struct fsck_session *session, struct fsck_newest_root *log,
			   struct reterr *err)
{
	const struct root_copy journal = {session->copies.journal.root, {.first = 1}};
	const struct root_copies *copies = &session->roots;

	int r = require_bucket(session, log, err);
	if (r == 0 && continues(&copies->own, log->readable, log->time_ns))
		r = extend(session, &copies->own, "bucket", log, err);
	/* A backup may be newer than the state that a clone shows. */
	if (r == 0 && session->copies.description.role != STORE_CLONE &&
	    continues(&copies->backup, log->readable, log->time_ns) &&
	    continues(&copies->backup, journal.newest.seq, journal.newest.time_ns))
		r = extend(session, &copies->backup, "backup", log, err);
	if (r == 0 && log->has_segment)
		r = extend(session, &journal, "upload journal", log, err);
	return r;
}

int fsck_roots_restore(struct fsck_session *session, struct engine_fsck_result *result,
		       struct reterr *err)
{
	const struct fsck_newest_root *before = &session->root_before;
	const char *path = session->options->store;
	struct fsck_newest_root after;

	int r = read_log(session, &after);
	if (r == 0)
		r = extend_from_all(session, &after, err);
	if (r < 0)
		return r;
	if (after.readable > before->readable)
		result->roots = after.readable - after.first + 1;
	if (is_behind_journal(session, before)) {
		result->problems++;
		result->fixed += !is_behind_journal(session, &after);
	}
	if (session->lost_history && session->copies.backup)
		log_error(
			"'%s': the backup supplies earlier roots only if it also has the root after them",
			path);
	if (!fsck_newest_root_is_lost(before, &after))
		return 0;
	session->lost_root = true;
	log_error(
		"'%s': data loss: %sthe newest root%s", path,
		before->expected == UINT64_MAX || after.readable > before->expected ? "possibly "
										    : "",
		session->copies.backup && session->roots.backup.newest.seq == 0
			? ". Roots come only from a `protofs backup` that this store descends from"
			: "");
	return 0;
}
