/*
 * engine_fsck() fills the gaps inside the root log, and cuts off a damaged end. lost_roots_restore()
 * then extends the log from the copies that this file has read.
 *
 * No later repair fills a gap that an extension leaves. So the bucket is read before anything is
 * changed, and the repair stops if that fails.
 */
#include "admin/check/roots.h"

#include <errno.h>
#include <inttypes.h>
#include <sys/param.h>

#include "admin/check/backup.h"
#include "admin/check/copies.h"
#include "base/model/errors.h"
#include "cloud/cloud.h"
#include "cloud/manifest/chain.h"
#include "engine/history.h"
#include "process/log.h"
#include "store/adapters/segments.h"
#include "store/attach/attach.h"
#include "store/remote/cloud.h"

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

void fsck_roots_done(struct root_copies *roots)
{
	root_history_done(&roots->own.history);
	root_history_done(&roots->other.history);
	root_history_done(&roots->backup.history);
}

static int set_history(struct root_copy *copy, const struct root_history *history,
		       struct reterr *err)
{
	root_history_done(&copy->history);
	const int r = root_history_copy(history, &copy->history);
	return r < 0 ? reterr_set(err, r, "out of memory for the roots") : 0;
}

static int read_backup(struct fsck_session *session, struct reterr *err)
{
	struct root_copy *copy = &session->roots.backup;
	const struct root_history *history;

	const int r = fsck_backup_roots(session->copies.backup, session->options->store,
					&session->copies.description, &copy->newest, &history, err);
	return r < 0 ? r : set_history(copy, history, err);
}

static bool is_damage(int r)
{
	return r == -ENOENT || r == -EBADMSG || r == -E2BIG;
}

static int set_from_chain(struct root_copy *copy, const struct manifest_chain *chain,
			  struct reterr *err)
{
	struct engine_root newest;

	int r = store_segments_root(&chain->newest.root, &newest, err);
	if (r == 0)
		r = set_history(copy, &chain->newest.history, err);
	if (r == 0)
		copy->newest = newest;
	return r;
}

/* The journal may lack the confirmation of the last manifest, or be lost. */
static bool is_own(const struct manifest_chain *chain, const struct uuid *store,
		   const struct cloud_position *position)
{
	return hash_equal(&chain->hash, &position->hash) ||
	       (uuid_equal(&chain->newest.owner, store) &&
		(position->n == 0 || chain->newest.n <= position->n + 1));
}

static int read_states(struct root_copies *roots, struct block_store *remote,
		       const struct uuid *store, const struct cloud_position *position,
		       struct reterr *err)
{
	CLEANUP(manifest_chain_done) struct manifest_chain newest = {};
	CLEANUP(manifest_chain_done) struct manifest_chain earlier = {};

	int r = manifest_chain_read_left(remote, err, &newest);
	if (r < 0)
		return r;
	if (is_own(&newest, store, position))
		return set_from_chain(&roots->own, &newest, err);
	r = set_from_chain(&roots->other, &newest, err);
	if (r < 0 || position->n == 0)
		return r;
	r = manifest_chain_read_at(remote, position->n, err, &earlier);
	if (r < 0 || !hash_equal(&earlier.hash, &position->hash))
		return r;
	return set_from_chain(&roots->own, &earlier, err);
}

/*
 * Reads the bucket once. Damage in it is no error. An empty bucket may be on the wrong server, so it
 * gives -ERR_BUCKET_EMPTY, unless the operator has confirmed a refill.
 */
static int read_bucket(struct fsck_session *session, struct reterr *err)
{
	const struct fsck_copies *copies = &session->copies;
	const struct store *store = &session->store;
	struct cloud_position position = {};
	struct block_store *remote;
	struct reterr why = {};

	if (session->has_read_bucket)
		return 0;
	if (!copies->cloud)
		return settings_exist(store->path) || !copies->description.in_cloud
			       ? 0
			       : reterr_set(err, -EAGAIN, "its " SETTINGS_FILE " is missing");
	int r = store_attach_position(store, &position, &why);
	if (r == 0 || is_damage(r))
		r = store_cloud_remote(copies->cloud, &why, &remote);
	if (r < 0)
		return reterr_set(err, -EAGAIN, "%s", store_why(&why, r));
	r = store_attach_identify(store, remote, REFUSE_EMPTY, &why);
	if (r == 0)
		r = read_states(&session->roots, remote, &copies->description.uuid, &position,
				&why);
	if (r == -ERR_BUCKET_EMPTY && !session->options->refill)
		return reterr_set(
			err, r,
			"the bucket has no manifests: check the endpoint, or confirm it with --cloud --attach-bucket");
	if (r < 0 && r != -ERR_BUCKET_EMPTY && !is_damage(r))
		return reterr_set(err, r, "%s", store_why(&why, r));
	session->has_read_bucket = true;
	return 0;
}

static int require_bucket(struct fsck_session *session, const struct fsck_newest_root *log,
			  struct reterr *err)
{
	const uint64_t uploaded = session->copies.journal.root.seq;
	const bool needed = uploaded > 0 ? uploaded > log->readable + 1
					 : log->expected > log->readable;
	struct reterr why = {};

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
	struct reterr why = {};

	int r = read_log(session, &session->root_before);
	if (r == 0 && session->copies.backup)
		r = read_backup(session, err);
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
	if (r < 0 || lost_roots_find(&session->roots, seq, later, ret))
		return r;
	if (seq < session->root_before.batches_end)
		return -EALREADY;
	session->lost_history = true;
	return -ENOENT;
}

/* ---- Extending the log ----------------------------------------------------------------------- */

/* Updates LOG. The cloud stays closed, because it would write past the overlay of a dry run. */
static int extend(struct fsck_session *session, struct fsck_newest_root *log, struct reterr *err)
{
	const enum store_role role = session->copies.description.role;
	const struct engine_options options = {.member = store_role_follows(role) ? ENGINE_FOLLOWER
										  : ENGINE_ALONE,
					       .witnesses = true};
	struct root_repair repair = {.path = session->options->store,
				     .is_dry = session->options->mode == FSCK_DRY_RUN,
				     .is_clone = role == STORE_CLONE,
				     .batches_end = log->batches_end};
	struct root_copies *roots = &session->roots;

	roots->journal = session->copies.journal.root;
	if (MAX(roots->own.newest.seq, roots->backup.newest.seq) <= log->readable &&
	    (!log->has_segment || roots->journal.seq <= log->readable))
		return 0;
	int r = store_open(&session->store, &options, err);
	if (r == 0)
		r = lost_roots_restore(session->store.engine, roots, &repair, err);
	session->lost_history |= repair.lost_history;
	r = store_shut(&session->store, r, err);
	return r < 0 ? r : read_log(session, log);
}

int fsck_roots_restore(struct fsck_session *session, struct engine_fsck_result *result,
		       struct reterr *err)
{
	const struct fsck_newest_root *before = &session->root_before;
	const char *path = session->options->store;
	struct fsck_newest_root after;

	int r = read_log(session, &after);
	if (r == 0)
		r = require_bucket(session, &after, err);
	if (r == 0)
		r = extend(session, &after, err);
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
