/* The steps of a restore: import the segments, check that they form whole files, publish the root. */
#include "admin/backup/restore.h"

#include <errno.h>
#include <string.h>

#include "codec/text.h"
#include "engine/engine.h"
#include "fs/posix/view_top.h"
#include "process/log.h"
#include "process/progress.h"
#include "store/store.h"
#include "tree/owners.h"

struct restore {
	struct restore_from *from;
	struct engine *engine;
	struct restore_result result;
	uint64_t total;
	struct reterr failure; /* of the first segment that could not be imported */
};

/* ---- Segments ------------------------------------------------------------------------------- */

static int add_size(void *arg, const struct uuid *segment, uint64_t size)
{
	struct restore *restore = arg;
	(void)segment;
	restore->total += size;
	return 0;
}

/* Continues after a bad segment of the tree, since naming its files needs the other segments. */
static int import_segment(void *arg, const struct uuid *segment, uint64_t size)
{
	struct restore *restore = arg;
	char uuid[UUID_TEXT_LENGTH + 1];
	struct reterr cause = {0};
	uint64_t bytes = 0, unverified = 0;

	(void)size;
	int r = restore->from->ops->import(restore->from, restore->engine, segment, &bytes,
					   &unverified, &cause);
	if (r == 0) {
		restore->result.segments += bytes > 0;
		restore->result.has_atoms |= bytes > 0 && !uuid_is_ordered(segment);
		restore->result.bytes += bytes;
		restore->result.unverified += unverified;
		return 0;
	}
	if (restore->failure.code == 0)
		(void)reterr_set(&restore->failure, r, "segment %s: %.400s",
				 uuid_format(segment, uuid), store_why(&cause, r));
	return uuid_is_ordered(segment) && (r == -ENOENT || r == -ENODATA || r == -EBADMSG) ? 0 : r;
}

/* ---- Files ---------------------------------------------------------------------------------- */

/* Logs the files whose data is missing, as far as their metadata is readable. */
static void name_lost_files(const struct restore *restore)
{
	const struct tree_options options = {.no_flusher = true, .assume_data = true};
	CLEANUP(buf_done) struct buf names = {.max = TREE_REPORT_MAX};
	CLEANUP(segment_ranges_done) struct segment_ranges missing = {0};
	struct tree *tree;

	if (tree_open(restore->engine, &options, NULL, &tree) < 0)
		return;
	if (tree_missing_ranges(tree, &missing) < 0 ||
	    tree_owners_print(tree, &missing, "", '\0', &names) < 0)
		log_warning("cannot list all affected files");
	(void)!tree_close(tree, NULL); /* it was only read */
	for (size_t at = 0, size = 0; at < names.size; at += size + 1) {
		const char *name = (const char *)names.data + at;
		size = strnlen(name, names.size - at);
		if (restore->from->options.accept)
			log_warning("not restored: %.*s", (int)size, name);
		else
			log_error("cannot restore %.*s", (int)size, name);
	}
}

static void note_first_event(void *arg, const struct reterr *event)
{
	struct reterr *first = arg;

	if (first->code == 0)
		*first = *event;
}

/* Refuses a tree that is corrupt or falls back to an older state, and a layout that hides a file. */
static int check_files(const struct restore *restore, struct reterr *err)
{
	struct reterr loss = {0}, cause = {0};
	const struct tree_options options = {
		.no_flusher = true, .report = note_first_event, .arg = &loss};
	struct tree *tree;

	int r = tree_open(restore->engine, &options, &cause, &tree);
	if (r == 0) {
		r = tree_is_damaged(tree) ? -EBADMSG
					  : top_check_layout(tree, restore->from->layout, &cause);
		(void)!tree_close(tree, NULL); /* it was only read */
	}
	if (r < 0 && r != -EBADMSG)
		return reterr_set(err, r, "%s", store_why(&cause, r));
	/* A follower receives segments in any order, so its whole state may not be its newest. */
	if (r == 0 && restore->from->of_follower && !restore->from->options.accept)
		return 0;
	const bool whole = r == 0 && loss.code == 0;
	if (!whole || restore->from->options.accept)
		name_lost_files(restore);
	if (whole)
		return 0;
	const char *why = loss.code ? loss.text : store_why(&cause, r);
	if (!restore->from->options.accept)
		return reterr_set(err, -ENODATA, "%.400s; --allow-data-loss restores what exists",
				  why);
	log_warning("%s", why);
	return 0;
}

/* ---- The whole ------------------------------------------------------------------------------ */

static int import_all(struct restore *restore, struct reterr *err)
{
	struct restore_from *from = restore->from;

	int r = from->ops->list(from, add_size, restore, err);
	progress_begin("restoring", restore->total);
	if (r == 0)
		r = from->ops->list(from, import_segment, restore, err);
	progress_end();
	if (r == 0 && restore->failure.code)
		name_lost_files(restore);
	if (restore->failure.code)
		return reterr_set(err, restore->failure.code, "%s", restore->failure.text);
	if (r == 0 && restore->result.segments == 0 && from->time_ns == 0)
		return reterr_set(
			err, -ENOENT,
			"it holds no segment. A copy of a mount that had only files needs no "
			"restore: copy it into a new mount");
	return r;
}

static int publish_root(struct engine *e, const struct engine_root *root, struct reterr *err)
{
	char pointer[TEXT_POINTER_LENGTH];
	struct reterr cause = {0};

	int r = engine_root_publish(e, ENGINE_ROOT_EXPECT_ANY, &root->pointer, root->payload,
				    root->payload_size, NULL, &cause);
	if (r > 0 || r == -ENODATA)
		return reterr_set(err, -ENODATA,
				  "its root points at %s, and the copy has no complete atom there",
				  text_pointer(&root->pointer, pointer));
	return r < 0 ? reterr_set(err, r, "its root: %s", store_why(&cause, r)) : 0;
}

int restore_run(struct restore_from *from, struct engine *e, struct restore_result *ret,
		struct reterr *err)
{
	struct restore restore = {.from = from, .engine = e};
	struct engine_root root;

	int r = from->ops->root(from, &root, err);
	if (r < 0 && r != -ENOENT)
		return r;
	restore.result.has_root = r == 0;
	r = import_all(&restore, err);
	if (r == 0)
		r = check_files(&restore, err);
	if (r == 0 && restore.result.has_root)
		r = publish_root(e, &root, err);
	if (r == 0)
		*ret = restore.result;
	return r;
}
