#include "admin/check/session.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "admin/check/cloud.h"
#include "base/slice.h"
#include "cloud/cloud.h"
#include "cluster/transport/identity.h"
#include "daemon/member.h"
#include "engine/disk.h"
#include "engine/engine.h"
#include "engine/meta/superblock.h"
#include "process/log.h"
#include "process/progress.h"
#include "tree/tree.h"

struct gone {
	struct uuid segment;
	uint64_t from;
};

struct damage {
	struct uuid segment;
	uint64_t from, to;
};

/* So many places are named by their files; the others by their segments alone. */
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

/* Why a store cannot be checked. */
static int explain(int r, const struct reterr *cause, struct reterr *err)
{
	const char *why = store_why(cause, r);

	if (r == -ENOENT)
		return reterr_set(err, r, "it is not a store");
	if (r == -EBUSY)
		return reterr_set(err, r, "%.400s; unmount it first", why);
	return reterr_set(err, r, "%s", why);
}

/* Whoever has the store for a moment must not make its cloud pass for one that has nothing: so it is locked first. */
static int lock(struct disk *disk, bool repair, struct reterr *err)
{
	struct superblock superblock;
	struct reterr cause = {0};

	int r = superblock_is_there(disk, &cause);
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
		.damaged.max = DAMAGE_MAX * sizeof(struct damage),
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

/* Empty until fsck_session_give_up has looked. */
static uint64_t on_gone(void *arg, const struct uuid *segment)
{
	const struct fsck_session *session = arg;
	const struct gone *gone = session->gone.size ? bsearch(segment, session->gone.data,
							       session->gone.size / sizeof(*gone),
							       sizeof(*gone), by_uuid)
						     : NULL;
	return gone ? gone->from : UINT64_MAX;
}

/* What only a backup knew of concerns no cloud. */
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
		log_warning("no memory to note what is lost: the next mount asks for it again");
}

/*
 * From now on nothing of it is uploaded to this place, and no mount waits for it. A cloud that has lost it for good is mostly replaced by an
 * empty one, to which all goes.
 */
static int note_lost(struct fsck_session *session, struct reterr *err)
{
	const struct upload_lost *lost = (const struct upload_lost *)session->lost.data;
	const size_t count = session->lost.size / sizeof(*lost);
	char text[UUID_TEXT_LENGTH + 1];

	if (count == 0)
		return 0;
	int r = fsck_journal_give_up(session->store.disk, &session->copies.geometry, lost, count,
				     err);
	for (size_t i = 0; i < count && r == 0 && session->gone.size == 0; i++)
		log_error("'%s': segment %s: nothing of it is uploaded from now on",
			  session->options->store, uuid_format(&lost[i].segment, text));
	buf_clear(&session->lost);
	return r;
}

static void on_found(void *arg, const struct reterr *finding, bool fixed)
{
	const struct fsck_session *session = arg;
	log_error("'%s': %s%s", session->options->store, finding->text, fixed ? " (mended)" : "");
}

static void on_damaged(void *arg, const struct uuid *segment, uint64_t from, uint64_t to)
{
	struct fsck_session *session = arg;
	const struct damage damage = {.segment = *segment, .from = from, .to = to};
	(void)!buf_append(&session->damaged, &damage, sizeof(damage));
}

static void name_files(const struct fsck_session *session, struct tree *tree,
		       const struct damage *damage)
{
	CLEANUP(buf_done) struct buf files = {.max = 256 << 10};

	if (tree_owners(tree, &damage->segment, damage->from, damage->to, &files) < 0)
		return;
	for (size_t at = 0; at < files.size;) {
		const char *file = (const char *)files.data + at;
		log_error("'%s': damaged: %s", session->options->store, file);
		at += strlen(file) + 1;
	}
}

void fsck_session_name_files(struct fsck_session *session)
{
	static const struct engine_options options = {.read_only = true};
	static const struct tree_options tree_options = {.no_flusher = true};
	const struct damage *damages = (const struct damage *)session->damaged.data;
	struct tree *tree;

	/* Where the store or its tree cannot be opened, the check has said what is wrong. */
	if (session->damaged.size == 0 || store_open(&session->store, &options, NULL) < 0)
		return;
	if (tree_open(session->store.engine, &tree_options, NULL, &tree) == 0) {
		for (size_t i = 0; i < session->damaged.size / sizeof(*damages); i++)
			name_files(session, tree, &damages[i]);
		(void)!tree_close(tree, NULL); /* nothing was changed in it */
	}
	(void)!store_shut(&session->store, NULL);
}

/* What a look at the ordinary files has found. */
struct tree_findings {
	struct reterr damage; /* of their log */
	bool needs_cloud;     /* only the cloud has that log */
	struct buf lost;      /* the lines of tree_lost() */
};

static void on_tree_event(void *arg, const struct reterr *event)
{
	struct tree_findings *found = arg;

	if (event->code == -EBADMSG)
		found->damage = *event;
}

/* An error means that nobody knows whether files have lost bytes. */
static int look_at_tree(struct engine *engine, bool member, struct tree_findings *found)
{
	const struct tree_options options = {
		.no_flusher = true, .member = member, .report = on_tree_event, .arg = found};
	struct tree *tree = NULL;

	int r = tree_open(engine, &options, NULL, &tree);
	found->needs_cloud = r == 0 && tree_log_is_away(tree);
	if (r == 0 && found->damage.code == 0 && !found->needs_cloud)
		r = tree_lost(tree, &found->lost);
	(void)!tree_close(tree, NULL); /* nothing was changed in it */
	return r;
}

bool fsck_session_tree_is_whole(struct fsck_session *session)
{
	static const struct engine_options options = {.read_only = true};
	const char *store = session->options->store;
	const bool member = identity_exists(store);
	struct tree_findings found = {.lost = {.max = 256 << 10}};
	struct slice line;

	int r = store_open(&session->store, &options, NULL);
	if (r == 0) {
		r = look_at_tree(session->store.engine, member, &found);
		(void)!store_shut(&session->store, NULL);
	}
	if (r < 0)
		log_error("'%s': cannot check whether files have lost bytes: %s", store,
			  strerror(-r));
	if (found.needs_cloud)
		log_warning(
			"'%s': the ordinary files were not checked, since their log cannot be read from this disk alone. "
			"Mount it while its cloud is there: MNT/.ctl/lost names the files that have lost bytes",
			store);
	for (struct slice rest = buf_slice(&found.lost); slice_line(&rest, &line);)
		log_error("'%s': %.*s", store, (int)line.size, (const char *)line.data);
	if (found.damage.code != 0 && member) {
		log_error("'%s': %s", store, found.damage.text);
		member_advise(store);
	} else if (found.damage.code != 0) {
		log_error(
			"'%s': %s. If you have a backup, `protofs fsck --deep --repair --from DIR` may mend that. "
			"Otherwise restore the backup or clone the cloud, or mount "
			"the store and copy its files to a new one, as far as it shows them. `protofs fsck --repair --accept` goes on with these files, and gives up the rest for good",
			store, found.damage.text);
	}
	const bool whole = r == 0 && found.damage.code == 0 && found.lost.size == 0;
	buf_done(&found.lost);
	return whole;
}

int fsck_session_accept(struct fsck_session *session, struct reterr *err)
{
	static const struct engine_options options = {.report = log_event};
	static const struct tree_options tree_options = {.no_flusher = true, .report = log_event};
	struct tree *tree = NULL;

	int r = store_open(&session->store, &options, err);
	if (r == 0)
		r = tree_open(session->store.engine, &tree_options, err, &tree);
	if (r == 0)
		r = tree_accept_loss(tree, err);
	if (r == 1)
		log_error(
			"'%s': the changes of files behind the damage are GIVEN UP, also those that were synced. "
			"The files can be changed again. Look through them: some may be old, short or missing",
			session->options->store);
	(void)!tree_close(tree, NULL); /* no file was written to */
	int closed = store_shut(&session->store, r < 0 ? NULL : err);
	buf_clear(&session->damaged);
	return r < 0 ? r : closed;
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

	progress_begin("checking", 0);
	int r = engine_fsck(session->store.disk, &options, result, &cause);
	progress_end();
	if (r == 0)
		return note_lost(session, err);
	if (r == -EAGAIN && session->copies.geometry.in_cloud)
		return reterr_set(
			err, r,
			"%.380s; to go on without what only the cloud may have, take `cloud` "
			"out of its " SETTINGS_FILE,
			store_why(&cause, r));
	return explain(r, &cause, err);
}

/* ---- What the cloud has lost ---------------------------------------------------------------- */

/* Told in the order of each segment: the first one counts. */
static void note_gone(void *arg, const struct uuid *segment, uint64_t from)
{
	struct fsck_session *session = arg;
	const struct gone gone = {.segment = *segment, .from = from};
	const struct gone *last = (const struct gone *)(session->gone.data + session->gone.size);

	if (session->gone.size > 0 && uuid_equal(&last[-1].segment, segment))
		return;
	if (buf_append(&session->gone, &gone, sizeof(gone)) < 0)
		log_warning("no memory to note what is gone: run it again");
}

int fsck_session_give_up(struct fsck_session *session, struct engine_fsck_result *result,
			 struct reterr *err)
{
	struct cloud_fsck look = {
		.store = session->options->store, .gone = note_gone, .gone_arg = session};
	uint64_t left;

	*result = (struct engine_fsck_result){0};
	int r = cloud_fsck(&look, &session->store, &left, err);
	if (r < 0 || session->gone.size == 0)
		return r;
	qsort(session->gone.data, session->gone.size / sizeof(struct gone), sizeof(struct gone),
	      by_uuid);
	return fsck_session_check(session, result, err);
}
