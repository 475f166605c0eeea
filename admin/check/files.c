/* Checks the files of an unmounted store, and maps segment ranges to file names. */
#include "admin/check/files.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "cluster/transport/identity.h"
#include "engine/engine.h"
#include "process/log.h"
#include "store/config/settings.h"
#include "tree/check/check.h"
#include "tree/owners.h"

enum access { ACCESS_LOCAL, ACCESS_CLOUD, ACCESS_REPAIR };

struct open_tree {
	struct store *store;
	const char *path;
	struct settings settings;
	struct tree *tree;
	struct reterr corruption; /* the last one that the tree has reported */
	struct reterr notice;     /* its last other report */
};

static void on_event(void *arg, const struct reterr *event)
{
	struct open_tree *open = arg;

	*(event->code == -EBADMSG ? &open->corruption : &open->notice) = *event;
}

/* Must be followed by close_tree(), also after an error. */
MUST_CHECK static int open_tree(struct open_tree *open, enum access access, struct reterr *err)
{
	const struct engine_options engine = {.read_only = access != ACCESS_REPAIR,
					      .report = access == ACCESS_REPAIR ? log_event : NULL};
	const struct tree_options tree = {.no_flusher = true,
					  .member = identity_exists(open->path),
					  .report = on_event,
					  .arg = open};

	int r = access == ACCESS_CLOUD ? settings_load(open->path, &open->settings, err)
				       : store_open(open->store, &engine, err);
	if (r == 0 && access == ACCESS_CLOUD)
		r = store_open_with_cloud(open->store, open->path, &open->settings,
					  STORE_CLOUD_READ, &engine, err);
	return r < 0 ? r : tree_open(open->store->engine, &tree, err, &open->tree);
}

static int close_tree(struct open_tree *open, struct reterr *err)
{
	(void)tree_close(open->tree, NULL); /* no file was written to */
	int r = store_shut(open->store, err);
	settings_done(&open->settings);
	return r;
}

/* ---- The check ------------------------------------------------------------------------------ */

static void on_finding(void *arg, const char *pass, const char *text)
{
	const struct open_tree *open = arg;

	log_error("'%s': namespace check, %s: %s", open->path, pass, text);
}

/* Sets RET_BAD if a file has lost data or the namespace is inconsistent. */
MUST_CHECK static int check_namespace(struct open_tree *open, bool *ret_bad)
{
	CLEANUP(buf_done) struct buf lost = {.max = TREE_REPORT_MAX};
	uint64_t problems = 0;
	struct slice line;

	int r = tree_lost(open->tree, &lost);
	for (struct slice rest = buf_slice(&lost); slice_line(&rest, &line);)
		log_error("'%s': %.*s", open->path, (int)line.size, (const char *)line.data);
	if (r == 0)
		r = tree_check(open->tree, on_finding, open, &problems);
	/* Lost data shows as bad extents, too, and the lines above have its remedy. */
	if (problems > 0 && lost.size == 0)
		log_error(
			"'%s': the namespace has %" PRIu64
			" inconsistencies, which --repair does not fix. "
			"Mount the store with `-o ro`, copy its files to a new store, and report the bug",
			open->path, problems);
	*ret_bad = lost.size > 0 || problems > 0;
	return r;
}

static void report_corruption(const struct open_tree *open)
{
	log_error("'%s': %s", open->path, open->corruption.text);
	if (identity_exists(open->path))
		fsck_advise_member(open->path);
	else if (open->tree && tree_is_damaged(open->tree))
		log_error("'%s': if you have a backup, `protofs fsck --deep --repair --from DIR` "
			  "may repair that. Otherwise restore the backup, clone the bucket, or "
			  "mount the store and copy the files that it shows to a new one. `protofs "
			  "fsck --repair --allow-data-loss` keeps those files and permanently "
			  "discards the rest",
			  open->path);
}

enum fsck_files fsck_files_check(struct store *store, const char *path, bool use_cloud)
{
	struct open_tree open = {.store = store, .path = path};
	struct reterr err = {0};
	bool bad = false;

	int r = open_tree(&open, use_cloud ? ACCESS_CLOUD : ACCESS_LOCAL, &err);
	const bool remote =
		r == 0 && !use_cloud &&
		(tree_log_is_unreachable(open.tree) || tree_may_wait_for_cloud(open.tree));
	if (r == 0 && !(tree_is_damaged(open.tree) && open.corruption.code))
		r = check_namespace(&open, &bad);
	const bool unchecked = remote && r == -EIO;
	if (r < 0 && !unchecked)
		log_error("'%s': cannot check whether files have lost bytes: %s", path,
			  store_why(err.code ? &err : &open.notice, r));
	else if (r == 0 && open.notice.code && !identity_exists(path)) /* a follower may lag */
		log_warning("'%s': %s", path, open.notice.text);
	if (open.corruption.code)
		report_corruption(&open);
	(void)close_tree(&open, NULL); /* read-only */
	if (bad || open.corruption.code || (r < 0 && !unchecked))
		return FSCK_FILES_BAD;
	return unchecked ? FSCK_FILES_UNCHECKED : FSCK_FILES_CLEAN;
}

/* ---- Listing a loss ------------------------------------------------------------------------- */

void fsck_files_name(struct store *store, const char *path, bool use_cloud,
		     const struct buf *ranges, const char *label)
{
	CLEANUP(buf_done) struct buf names = {.max = TREE_REPORT_MAX};
	CLEANUP(segment_ranges_done) struct segment_ranges set = {0};
	const struct fsck_range *range = (const struct fsck_range *)ranges->data;
	struct open_tree open = {.store = store, .path = path};
	struct reterr err = {0};

	if (ranges->size == 0)
		return;
	int r = open_tree(&open, use_cloud ? ACCESS_CLOUD : ACCESS_LOCAL, &err);
	for (size_t i = 0; r == 0 && i < ranges->size / sizeof(*range); i++)
		r = segment_ranges_add(&set, &(struct segment_range){range[i].segment,
								     range[i].from, range[i].to});
	if (r == 0)
		r = tree_owners_print(open.tree, &set, "", '\0', &names);
	const char *text = (const char *)names.data;
	for (size_t at = 0; at < names.size; at += strlen(text + at) + 1)
		log_error("'%s': %s: %s", path, label, text + at);
	if (r == 0 && tree_is_damaged(open.tree))
		r = reterr_set(&err, -EIO, "the metadata log cannot be read to its end");
	if (r < 0)
		log_error("'%s': cannot list all affected files: %s", path, store_why(&err, r));
	(void)close_tree(&open, NULL); /* read-only */
}

static bool count_entry(void *arg, const char *name, uint64_t inode)
{
	(void)name;
	(void)inode;
	++*(uint64_t *)arg;
	return true;
}

/* The lost transactions are unreadable, so the loss can only be described by what remains. */
MUST_CHECK static int list_log_loss(const struct open_tree *open)
{
	uint64_t entries = 0;

	int r = tree_all_names(open->tree, count_entry, &entries);
	if (r == 0)
		log_error(
			"'%s': data loss: every change to files after the corruption, even if it was synced. "
			"The %" PRIu64 " directory entries that a mount shows remain. Cause: %s",
			open->path, entries,
			open->corruption.code ? open->corruption.text : open->notice.text);
	return r;
}

int fsck_files_truncate_log(struct store *store, const char *path, bool discard, struct reterr *err)
{
	struct open_tree open = {.store = store, .path = path};

	int r = open_tree(&open, discard ? ACCESS_REPAIR : ACCESS_LOCAL, err);
	if (r == 0 && tree_is_damaged(open.tree) && !tree_log_is_unreachable(open.tree))
		r = list_log_loss(&open);
	if (r == 0 && discard)
		r = tree_accept_loss(open.tree, err);
	if (r == 1)
		log_error("'%s': those changes are DISCARDED, and the files are writable again. "
			  "Inspect them: some may be old, short or missing",
			  path);
	int closed = close_tree(&open, r < 0 ? NULL : err);
	return r < 0 ? r : closed;
}

void fsck_advise_member(const char *store)
{
	log_error(
		"'%s' is a member of a cluster, and the others have its data: remove this member with "
		"`protofs cluster remove`, and let an empty store join",
		store);
}
