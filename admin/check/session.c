/*
 * Runs engine_fsck() with a store's copies, and records unrecoverable data in the upload journal.
 */
#include "admin/check/session.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "admin/check/backup.h"
#include "admin/check/cloud.h"
#include "cloud/cloud.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "engine/meta/superblock.h"
#include "process/log.h"
#include "process/progress.h"

/* Corrupt ranges beyond this number are not mapped to files. */
enum { DAMAGE_MAX = 4096 };

static int by_uuid(const void *a, const void *b)
{
	return memcmp(a, b, sizeof(struct uuid));
}

void fsck_session_end(struct fsck_session *session)
{
	fsck_copies_done(&session->copies);
	disk_free(session->store.disk);
	buf_done(&session->lost);
	buf_done(&session->gone);
	buf_done(&session->damaged);
}

/* Rephrases why a store cannot be checked. */
static int explain(int r, const struct reterr *cause, struct reterr *err)
{
	const char *why = store_why(cause, r);

	if (r == -ENOENT)
		return reterr_set(err, r, "it is not a store");
	if (r == -EBUSY)
		return reterr_set(err, r, "%.400s; unmount it first", why);
	return reterr_set(err, r, "%s", why);
}

/* Comes first: otherwise a briefly busy store would appear to have nothing in its cloud. */
static int lock(struct disk *disk, bool repair, struct reterr *err)
{
	struct superblock superblock;
	struct reterr cause = {0};

	int r = superblock_exists(disk, &cause);
	if (r == 0)
		r = superblock_read(disk, &superblock, &cause);
	if (r == 0)
		r = disk->ops->lock(disk, repair, &cause);
	return r < 0 ? explain(r, &cause, err) : 0;
}

int fsck_session_begin(const struct fsck_session_options *options, struct fsck_session *session,
		       struct reterr *err)
{
	*session = (struct fsck_session){
		.options = options,
		.lost.max = SIZE_MAX,
		.gone.max = SIZE_MAX,
		.damaged.max = DAMAGE_MAX * sizeof(struct fsck_range),
	};
	int r = store_disk(options->store, 0, err, &session->store);
	if (r < 0)
		return r;
	r = lock(session->store.disk, options->repair, err);
	if (r == 0)
		r = fsck_copies_open(&session->store, options->store, options->repair,
				     options->from, &session->copies, err);
	if (r < 0)
		fsck_session_end(session);
	return r;
}

static uint64_t on_known(void *arg, const struct uuid *segment)
{
	struct fsck_session *session = arg;
	return fsck_copies_known(&session->copies, segment);
}

/* Finds nothing until fsck_session_discard_remote() has examined the cloud. */
static uint64_t on_gone(void *arg, const struct uuid *segment)
{
	const struct fsck_session *session = arg;
	const struct fsck_range *gone = session->gone.size
						? bsearch(segment, session->gone.data,
							  session->gone.size / sizeof(*gone),
							  sizeof(*gone), by_uuid)
						: NULL;
	return gone ? gone->from : UINT64_MAX;
}

/* Only losses of data that the upload journal knows need to be recorded there. */
static void on_lost(void *arg, const struct uuid *segment, uint64_t length, uint64_t created_ns)
{
	struct fsck_session *session = arg;
	const struct upload_lost lost = {
		.segment = *segment,
		.length = length,
		.created_ns = created_ns,
		.there = on_gone(session, segment) != UINT64_MAX,
	};

	if (fsck_journal_length(&session->copies.journal, segment) > length &&
	    buf_append(&session->lost, &lost, sizeof(lost)) < 0)
		session->error = -ENOMEM;
}

/*
 * Records the losses, so that no mount waits for the data. The segments are no longer uploaded to
 * this remote; a new, empty remote receives them in full.
 */
static int note_lost(struct fsck_session *session, struct reterr *err)
{
	const struct upload_lost *lost = (const struct upload_lost *)session->lost.data;
	const size_t count = session->lost.size / sizeof(*lost);
	char text[UUID_TEXT_LENGTH + 1];

	if (count == 0)
		return 0;
	int r = fsck_journal_record_loss(session->store.disk, &session->copies.geometry, lost,
					 count, err);
	for (size_t i = 0; i < count && r == 0 && session->gone.size == 0; i++)
		log_error("'%s': segment %s: it will no longer be uploaded",
			  session->options->store, uuid_format(&lost[i].segment, text));
	buf_clear(&session->lost);
	return r;
}

static void on_found(void *arg, const struct reterr *finding, bool fixed)
{
	const struct fsck_session *session = arg;
	log_error("'%s': %s%s", session->options->store, finding->text, fixed ? " (repaired)" : "");
}

static void on_damaged(void *arg, const struct uuid *segment, uint64_t from, uint64_t to)
{
	struct fsck_session *session = arg;
	const struct fsck_range damage = {.segment = *segment, .from = from, .to = to};
	session->damaged_unlisted += buf_append(&session->damaged, &damage, sizeof(damage)) < 0;
}

static void on_progress(void *arg, uint64_t done, uint64_t total)
{
	(void)arg;
	progress_total(total);
	progress_at(done);
}

int fsck_session_check(struct fsck_session *session, struct engine_fsck_result *result,
		       struct reterr *err)
{
	const struct engine_fsck_options options = {
		.deep = session->options->deep,
		.repair = session->options->repair,
		.found = on_found,
		.damaged = on_damaged,
		.progress = on_progress,
		.copies = session->copies.readers,
		.copy_count = session->copies.count,
		.copies_verified = session->copies.verified,
		.known = on_known,
		.lost = on_lost,
		.gone = on_gone,
		.arg = session,
	};
	struct reterr cause = {0};

	buf_clear(&session->damaged);
	session->damaged_unlisted = 0;
	progress_begin("checking", 0);
	int r = engine_fsck(session->store.disk, &options, result, &cause);
	progress_end();
	if (r == 0)
		r = note_lost(session, &cause);
	if (r == 0 && session->copies.backup)
		r = fsck_backup_error(session->copies.backup, &cause);
	if (r == 0)
		return session->error;
	if (r == -EAGAIN && session->copies.geometry.in_cloud)
		return reterr_set(err, r,
				  "%.380s; to continue without data that only the bucket may have, "
				  "remove `cloud` from its " SETTINGS_FILE,
				  store_why(&cause, r));
	return explain(r, &cause, err);
}

/* ---- What the cloud has lost ---------------------------------------------------------------- */

/* Gaps arrive in ascending order for each segment. Only the first matters. */
static void note_gone(void *arg, const struct segment_range *range)
{
	const struct uuid *segment = &range->segment;
	const uint64_t from = range->from;
	struct fsck_session *session = arg;
	const struct fsck_range gone = {.segment = *segment, .from = from, .to = UINT64_MAX};
	const struct fsck_range *known = (const struct fsck_range *)session->gone.data;
	const size_t count = session->gone.size / sizeof(*known);

	if (count > 0 && uuid_equal(&known[count - 1].segment, segment))
		return;
	if (buf_append(&session->gone, &gone, sizeof(gone)) < 0)
		session->error = -ENOMEM;
}

static void list_gone(struct fsck_session *session)
{
	const struct fsck_range *gone = (const struct fsck_range *)session->gone.data;
	const char *path = session->options->store;
	char uuid[UUID_TEXT_LENGTH + 1];

	for (size_t i = 0; i < session->gone.size / sizeof(*gone); i++)
		log_error("'%s': data loss: segment %s from byte %" PRIu64 " on%s", path,
			  uuid_format(&gone[i].segment, uuid), gone[i].from,
			  session->options->from ? ", unless the backup has it" : "");
	fsck_files_name(&session->store, path, true, &session->gone, "data loss");
}

int fsck_session_discard_remote(struct fsck_session *session, struct engine_fsck_result *result,
				struct reterr *err)
{
	struct cloud_fsck look = {
		.store = session->options->store, .gone = note_gone, .gone_arg = session};
	uint64_t left;

	*result = (struct engine_fsck_result){0};
	int r = cloud_fsck(&look, &session->store, &left, err);
	if (r == 0)
		r = session->error;
	if (r < 0 || session->gone.size == 0)
		return r;
	qsort(session->gone.data, session->gone.size / sizeof(struct fsck_range),
	      sizeof(struct fsck_range), by_uuid);
	list_gone(session);
	return session->options->repair ? fsck_session_check(session, result, err) : 0;
}
