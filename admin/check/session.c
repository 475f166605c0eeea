/* Runs engine_fsck() with a store's copies, and reports what a repair loses. */
#include "admin/check/session.h"

#include <errno.h>
#include <inttypes.h>

#include <protofs/segment_source.h>

#include "admin/check/backup.h"
#include "admin/check/cloud.h"
#include "admin/check/roots.h"
#include "engine/disk/overlay.h"
#include "engine/engine.h"
#include "engine/fetch.h"
#include "engine/meta/damage_file.h"
#include "engine/meta/journal.h"
#include "process/log.h"
#include "process/progress.h"
#include "store/config/settings_copy.h"
#include "store/remote/cloud.h"

void fsck_session_end(struct fsck_session *session)
{
	fsck_copies_done(&session->copies);
	fsck_roots_done(&session->roots);
	store_abandon(&session->store);
	segment_ranges_done(&session->lost_before);
	segment_ranges_done(&session->damaged);
	segment_ranges_done(&session->unverified);
	for (size_t i = 0; i < FSCK_REFERENCE_KINDS; i++)
		segment_ranges_done(&session->referenced[i]);
}

/* Rephrases why a store cannot be checked. */
static int explain(int r, const struct reterr *cause, struct reterr *err)
{
	const char *why = store_why(cause, r);

	if (r == -ENOENT)
		return reterr_set(err, r, "it is not a store");
	if (r == -EBUSY)
		return reterr_set(err, r, "%s; unmount it first", why);
	return reterr_set(err, r, "%s", why);
}

/* Comes first: otherwise a briefly busy store would appear to have nothing in its cloud. */
static int lock(struct disk *disk, bool repair, struct reterr *err)
{
	struct superblock superblock;
	struct reterr cause = {};

	int r = superblock_exists(disk, &cause);
	if (r == 0)
		r = superblock_read(disk, &superblock, &cause);
	if (r == 0)
		r = disk->ops->lock(disk, repair, &cause);
	return r < 0 ? explain(r, &cause, err) : 0;
}

static int read_damage(const struct fsck_session *session, struct damage_file *ret,
		       struct reterr *err)
{
	struct superblock superblock;

	int r = superblock_read(session->store.disk, &superblock, err);
	if (r == 0)
		r = damage_file_read(session->store.disk, &superblock, ret, err);
	return r < 0 ? r : 0;
}

static int check_small_files(struct fsck_session *session, struct reterr *err)
{
	const struct fsck_session_options *options = session->options;
	struct store_description store;

	int r = store_describe(&session->store, &store, err);
	if (r == 0)
		session->small_files = store_files_check(
			session->store.disk, options->store, store.role,
			options->mode == FSCK_REPAIR ? STORE_FILES_REPAIR : STORE_FILES_CHECK);
	/* Without its bucket, a repair would give up the wrong bytes. */
	if (r == 0 && options->mode != FSCK_CHECK &&
	    settings_copy_diagnose(options->store, nullptr) < 0)
		r = reterr_set(err, -EBADMSG, "its " SETTINGS_FILE " must be restored first");
	return r;
}

int fsck_session_begin(const struct fsck_session_options *options, struct fsck_session *session,
		       struct reterr *err)
{
	CLEANUP(damage_file_done) struct damage_file damage = {};

	*session = (struct fsck_session){.options = options};
	int r = store_begin(options->store, nullptr, STORE_FOR_DISK, err, &session->store);
	if (r < 0)
		return r;
	session->store.ends_repair = session->store.in_fsck = true;
	r = lock(session->store.disk, options->mode == FSCK_REPAIR, err);
	if (r == 0)
		r = check_small_files(session, err);
	if (r == 0 && options->mode == FSCK_DRY_RUN)
		r = disk_overlay_new(session->store.disk, &session->store.disk);
	if (r == 0)
		r = read_damage(session, &damage, err);
	if (r == 0)
		r = segment_ranges_add_all(&session->lost_before, &damage.lost);
	if (r == 0)
		r = fsck_copies_open(&session->store, options->mode != FSCK_CHECK, options->from,
				     &session->copies, err);
	if (r < 0)
		fsck_session_end(session);
	return r;
}

/* ---- The segments ---------------------------------------------------------------------------- */

static void note_error(struct fsck_session *session, int r)
{
	if (session->error == 0)
		session->error = r;
}

static uint64_t on_known(void *arg, const struct uuid *segment)
{
	struct fsck_session *session = arg;
	return fsck_copies_known(&session->copies, segment);
}

/* A segment that is shorter than this would stop its upload, or end the replay of the log. */
static uint64_t on_required(void *arg, const struct uuid *segment, bool end_damaged)
{
	struct fsck_session *session = arg;
	struct segment_range rest = {
		*segment, fsck_journal_length(&session->copies.journal, segment), UINT64_MAX};
	const enum fsck_references kind = end_damaged ? FSCK_LOGGED : FSCK_CHECKPOINTED;

	if (!end_damaged && session->options->mode == FSCK_CHECK)
		return rest.from;
	if (!session->referenced_known[kind])
		fsck_files_referenced(&session->store, end_damaged && session->copies.cloud, kind,
				      &session->referenced[kind]);
	session->referenced_known[kind] = true;
	for (struct segment_range found;
	     segment_ranges_find(&session->referenced[kind], &rest, &found);)
		rest.from = found.to;
	return rest.from;
}

/*
 * A store that lacks segments would look healthy, and its uploader would remove them from the bucket.
 * So only a store without a bucket may give them up.
 */
static int on_list_remote(void *arg, struct engine_inherited **ret, size_t *ret_count,
			  struct reterr *err)
{
	struct fsck_session *session = arg;
	const char *path = session->options->store;
	struct reterr why = {};

	if (!session->copies.cloud && settings_exist(path) &&
	    session->options->allowed == FSCK_LOSS_ANY) {
		session->lost_data = true;
		log_error("'%s': data loss: any segments that only its bucket had", path);
		*ret = nullptr;
		*ret_count = 0;
		return 0;
	}
	const int r =
		fsck_copies_list_bucket(&session->copies, &session->store, ret, ret_count, &why);
	if (r == 0)
		return 0;
	return reterr_set(
		err, -EBADMSG,
		"its catalogue can only be rebuilt from its bucket: %s. Repeat the repair "
		"when that is fixed, or make a new clone. If the bucket is lost, write `# none` "
		"into its " SETTINGS_FILE ", and add --allow-data-loss",
		store_why(&why, r));
}

static uint64_t on_uploaded(void *arg, const struct uuid *segment)
{
	const struct fsck_session *session = arg;

	return fsck_journal_length(&session->copies.journal, segment);
}

static uint64_t on_confirmed(void *arg, const struct uuid *segment)
{
	struct fsck_session *session = arg;

	return fsck_copies_confirmed(&session->copies, &session->store, segment);
}

static const struct uuid *on_next_uploaded(void *arg, size_t *cursor, bool *ret_of_tree)
{
	const struct fsck_session *session = arg;
	const struct fsck_journal *journal = &session->copies.journal;
	const enum store_role role = session->copies.description.role;

	if (role != STORE_OWNER && role != STORE_RELEASED) /* the journal may be stale */
		return nullptr;
	if (*cursor == journal->count)
		return nullptr;
	const struct upload_witnessed *segment = &journal->segments[(*cursor)++];
	/* A restore imports the tree's segments, which keep their UUIDs. */
	*ret_of_tree = segment->class >= SOURCE_CLASS_TREE_LOG ||
		       (segment->class >= ENGINE_CLASS_RESTORED && uuid_is_ordered(&segment->uuid));
	return &segment->uuid;
}

static void on_found(void *arg, const struct reterr *finding, bool fixed)
{
	struct fsck_session *session = arg;
	const char *outcome = session->options->mode == FSCK_REPAIR ? " (repaired)" : " (dry run)";

	/* The repair has kept bytes that it could not verify, or forgotten a segment. */
	if (fixed && (finding->code == -ENODATA || finding->code == -EIDRM)) {
		session->kept_unverified |= finding->code == -ENODATA;
		session->lost_data |= finding->code == -EIDRM;
		log_error("'%s': data loss: possibly, in %s", session->options->store,
			  finding->text);
		return;
	}
	if (fixed && session->options->hides_fixed)
		return;
	log_error("'%s': %s%s", session->options->store, finding->text, fixed ? outcome : "");
}

static void on_damaged(void *arg, const struct uuid *segment, uint64_t from, uint64_t to)
{
	struct fsck_session *session = arg;

	note_error(session, segment_ranges_add(&session->damaged,
					       &(struct segment_range){*segment, from, to}));
}

static void on_unverified(void *arg, const struct uuid *segment, uint64_t from, uint64_t to)
{
	struct fsck_session *session = arg;

	note_error(session, segment_ranges_add(&session->unverified,
					       &(struct segment_range){*segment, from, to}));
}

static void on_progress(void *, uint64_t done, uint64_t total)
{
	progress_total(total);
	progress_at(done);
}

static int repair_store(struct fsck_session *session, const struct engine_fsck_options *options,
			struct engine_fsck_result *result, struct reterr *err)
{
	int r = fsck_roots_prepare(session, err);
	if (r == 0)
		r = engine_fsck(session->store.disk, options, result, err);
	if (r == 0 && result->segments_undecided == 0)
		r = fsck_roots_restore(session, result, err);
	if (r == 0 && result->logs_refilled > 0) {
		session->lost_data = true;
		log_error(
			"'%s': data loss: possibly the last changes to files before the crash, unless the copy had them",
			session->options->store);
	}
	return r;
}

/* Completes OPTIONS, and runs engine_fsck(). */
static int run(struct fsck_session *session, struct engine_fsck_options *options,
	       struct engine_fsck_result *result, struct reterr *err)
{
	struct reterr cause = {};

	options->repair = session->options->mode != FSCK_CHECK;
	options->found = on_found;
	options->damaged = options->repair ? nullptr : on_damaged; /* a repair stores them */
	options->unverified = on_unverified;
	options->progress = on_progress;
	options->copies = session->copies.readers;
	options->copy_count = session->copies.count;
	options->copies_verified = session->copies.verified;
	options->backup_count = session->copies.backup ? 1 : 0;
	options->known = on_known;
	options->uploaded = on_uploaded;
	options->confirmed = on_confirmed;
	options->required = on_required;
	options->list_remote = on_list_remote;
	options->next_uploaded = on_next_uploaded;
	options->find_root = fsck_roots_find;
	options->arg = session;
	progress_begin("checking", 0);
	int r = options->repair ? repair_store(session, options, result, &cause)
				: engine_fsck(session->store.disk, options, result, &cause);
	progress_end();
	if (r == 0 && !options->repair)
		r = fsck_roots_check(session, result);
	if (r == 0 && session->copies.backup)
		r = fsck_backup_error(session->copies.backup, &cause);
	if (r == 0 && session->error == -E2BIG)
		return reterr_set(
			err, -E2BIG,
			"more than %d ranges are damaged; `protofs export` saves the files that can still be read",
			SEGMENT_RANGES_MAX);
	if (r == 0)
		return session->error;
	if (r == -EAGAIN && (session->copies.cloud || session->copies.description.in_cloud))
		return reterr_set(
			err, r,
			"%s; to continue without data that only the bucket may have, %s its " SETTINGS_FILE,
			store_why(&cause, r),
			settings_exist(session->options->store) ? "remove `cloud` from"
								: "write `# none` into");
	return explain(r, &cause, err);
}

int fsck_session_check(struct fsck_session *session, struct engine_fsck_result *result,
		       struct reterr *err)
{
	struct engine_fsck_options options = {.deep = session->options->deep};

	if (session->copies.description.lost_journal)
		log_warning(
			"'%s': its journal is missing, so lost writes are found and restored only if fsck has both --cloud and --repair",
			session->options->store);
	options.allow_data_loss = session->options->allowed & FSCK_LOSS_LOCAL;
	return run(session, &options, result, err);
}

/* ---- What the cloud has lost ----------------------------------------------------------------- */

struct missing {
	struct fsck_session *session;
	struct segment_ranges ranges;
};

static void note_missing(void *arg, const struct segment_range *range)
{
	struct missing *missing = arg;
	note_error(missing->session, segment_ranges_add(&missing->ranges, range));
}

/* A listing does not show corrupt objects, so this reads the blocks in which a read has failed. */
static int find_corrupt_objects(struct missing *missing, const struct segment_range *recorded,
				struct reterr *err)
{
	const struct fsck_copies *copies = &missing->session->copies;
	struct remote_reader *reader = store_cloud_reader(copies->cloud);
	const uint64_t block_size = copies->description.block_size;
	const struct fetch bucket = {.copies = &reader, .count = 1, .segment = &recorded->segment};
	struct segment_range piece = *recorded;

	for (; piece.from < recorded->to; piece.from = piece.to) {
		const uint64_t start = piece.from - piece.from % block_size;
		const struct segment_range block = {piece.segment, start, start + block_size};
		struct reterr why = {};

		piece.to = block.to < recorded->to ? block.to : recorded->to;
		if (segment_ranges_find(&missing->ranges, &piece, nullptr))
			continue;
		const int r = fetch_range(&bucket, &piece.from, piece.to, nullptr, nullptr, &why);
		if (r == -EBADMSG)
			note_missing(missing, &block);
		else if (r < 0)
			return reterr_set(err, r, "%s", why.text);
	}
	return 0;
}

int fsck_session_repair_remote(struct fsck_session *session, struct engine_fsck_result *result,
			       struct reterr *err)
{
	CLEANUP(damage_file_done) struct damage_file damage = {};
	struct missing missing = {.session = session};
	struct cloud_fsck look = {.store = session->options->store,
				  .deep = session->options->deep_cloud,
				  .attach = session->options->refill,
				  .gone = note_missing,
				  .gone_arg = &missing,
				  .gives_up = session->options->mode == FSCK_REPAIR &&
					      session->options->allowed & FSCK_LOSS_CLOUD};
	struct engine_fsck_options options = {};
	struct engine_fsck_result remote = {};
	uint64_t left;

	if (!session->copies.cloud)
		return 0;
	/*
	 * A bad last sector looks torn, but may have held several manifests. The store would then
	 * take itself for an older copy, whereas a gap makes it reread the bucket.
	 */
	int r = journal_repair(session->store.disk, &session->copies.description.uuid, err);
	if (r < 0 || result->segments_remote == 0)
		return r;
	r = cloud_fsck(&look, &session->store, &left, err);
	session->bucket_verified = r == 0 && left == 0;
	if (r == 0)
		r = read_damage(session, &damage, err);
	for (size_t i = 0; r == 0 && i < damage.corrupt.count; i++)
		r = find_corrupt_objects(&missing, &damage.corrupt.items[i], err);
	options.allow_data_loss = session->options->allowed & FSCK_LOSS_CLOUD;
	options.missing = &missing.ranges;
	if (r == 0 && missing.ranges.count + damage.corrupt.count > 0)
		r = run(session, &options, &remote, err);
	result->problems += remote.problems;
	result->fixed += remote.fixed;
	result->segments_undecided += remote.segments_undecided;
	segment_ranges_done(&missing.ranges);
	return r < 0 ? r : session->error;
}

/* ---- The files ------------------------------------------------------------------------------- */

static void name_lost(struct fsck_session *session, const struct segment_ranges *lost)
{
	const char *path = session->options->store;
	char uuid[UUID_TEXT_LENGTH + 1];

	for (size_t i = 0; i < lost->count; i++)
		log_error("'%s': segment %s: bytes %" PRIu64 " to %" PRIu64 " %s lost", path,
			  uuid_format(&lost->items[i].segment, uuid), lost->items[i].from,
			  lost->items[i].to,
			  session->options->mode == FSCK_REPAIR ? "are" : "would be");
	session->lost_data |= fsck_files_name(&session->store, session->copies.cloud != nullptr,
					      lost, "data loss");
}

/* Rewriting the metadata may have removed corrupt segments. */
static int recount(struct fsck_session *session, struct engine_fsck_result *result,
		   struct reterr *err)
{
	struct engine_fsck_result now;

	int r = engine_fsck(session->store.disk, &(struct engine_fsck_options){}, &now, err);
	const uint64_t left = now.problems + result->unmended;
	if (r == 0 && left < result->problems)
		result->fixed = result->problems - left;
	return r;
}

int fsck_session_repair_files(struct fsck_session *session, struct engine_fsck_result *result,
			      struct reterr *err)
{
	CLEANUP(damage_file_done) struct damage_file damage = {};
	const struct fsck_session_options *options = session->options;
	const bool use_cloud = session->copies.cloud != nullptr;

	int r = read_damage(session, &damage, err);
	if (r == 0)
		r = segment_ranges_remove_all(&damage.lost, &session->lost_before);
	if (r < 0)
		return r;
	name_lost(session, &damage.lost);
	(void)fsck_files_name(&session->store, use_cloud, &session->unverified, "unverified");
	if (result->segments_undecided > 0)
		return segment_ranges_add_all(&session->damaged, &damage.corrupt);
	/* While bytes are only corrupt, a copy may still complete the log. */
	const bool may_drop = damage.corrupt.count == 0 && result->problems == result->fixed &&
			      (options->allowed & FSCK_LOSS_LOCAL || damage.lost.count > 0);
	const int drops = may_drop ? fsck_files_describe_loss(&session->store, use_cloud, err) : 0;
	if (drops < 0)
		return drops;
	session->lost_data |= drops > 0;
	result->problems += drops > 0;
	result->fixed += drops > 0;
	if (options->mode == FSCK_REPAIR && (drops || damage.lost.count + damage.corrupt.count > 0))
		r = fsck_files_repair(&session->store, use_cloud, drops > 0, err);
	session->rewrote |= r > 0;
	if (r > 0)
		r = recount(session, result, err);
	damage_file_done(&damage);
	if (r == 0)
		r = read_damage(session, &damage, err);
	return r < 0 ? r : segment_ranges_add_all(&session->damaged, &damage.corrupt);
}
