/* Checks the files of an unmounted store, and maps segment ranges to file names. */
#include "admin/check/files.h"

#include <errno.h>
#include <inttypes.h>

#include "engine/damage.h"
#include "fs/collect/name_damage.h"
#include "process/log.h"
#include "tree/check/check.h"
#include "tree/loss.h"
#include "tree/owners.h"

enum access {
	ACCESS_READ,
	ACCESS_ASSUME_DATA, /* also shows the files whose data is missing */
	ACCESS_REPAIR,
};

struct open_tree {
	struct store *store;
	bool use_cloud;
	struct tree *tree;
	struct reterr corruption; /* the last one that the tree has reported */
	struct reterr notice;     /* its last other report */
};

static void on_event(void *arg, const struct reterr *event)
{
	struct open_tree *open = arg;

	*(event->code == -EBADMSG ? &open->corruption : &open->notice) = *event;
}

[[nodiscard]] static int open_engine(struct open_tree *open, enum access access, struct reterr *err)
{
	const struct engine_options options = {.read_only = access != ACCESS_REPAIR,
					       .report = access == ACCESS_REPAIR ? log_event
										 : nullptr};

	return open->use_cloud ? store_open_with_cloud(open->store, STORE_CLOUD_READ, &options, err)
			       : store_open(open->store, &options, err);
}

[[nodiscard]] static int open_files(struct open_tree *open, enum access access, struct reterr *err)
{
	const struct tree_options options = {.no_flusher = true,
					     .member = open->store->opened.role == STORE_MEMBER,
					     .assume_data = access == ACCESS_ASSUME_DATA,
					     .report = on_event,
					     .arg = open};

	return tree_open(open->store->engine, &options, err, &open->tree);
}

/* OPEN must be closed, also after an error. */
[[nodiscard]] static int open_tree(struct open_tree *open, enum access access, struct reterr *err)
{
	int r = open_engine(open, access, err);
	return r < 0 ? r : open_files(open, access, err);
}

/* For a read-only tree. */
static void close_tree(struct open_tree *open)
{
	(void)tree_close(open->tree, nullptr); /* no file was written to */
	(void)store_shut(open->store, 0, nullptr);
}

/* ---- The check ------------------------------------------------------------------------------ */

static void on_finding(void *arg, const char *pass, const char *text)
{
	const struct open_tree *open = arg;

	log_error("'%s': namespace check, %s: %s", open->store->path, pass, text);
}

/* Sets RET_BAD if a file has lost data or the namespace is inconsistent. */
[[nodiscard]] static int check_namespace(struct open_tree *open, bool *ret_bad)
{
	CLEANUP(buf_done) struct buf lost = {.max = TREE_REPORT_MAX};
	uint64_t problems = 0;
	struct slice line;

	int r = tree_lost(open->tree, &lost);
	for (struct slice rest = buf_slice(&lost); slice_line(&rest, &line);)
		log_error("'%s': %.*s", open->store->path, (int)line.size, (const char *)line.data);
	if (r == 0)
		r = tree_check(open->tree, on_finding, open, &problems);
	/* Lost data shows as bad extents, too, and the lines above have its remedy. */
	if (problems > 0 && lost.size == 0)
		log_error(
			"'%s': the namespace has %" PRIu64
			" inconsistencies, which --repair does not fix. "
			"Mount the store with `-o ro`, copy its files to a new store, and report the bug",
			open->store->path, problems);
	*ret_bad = lost.size > 0 || problems > 0;
	return r;
}

static void report_corruption(const struct open_tree *open)
{
	log_error("'%s': %s", open->store->path, open->corruption.text);
	if (open->store->opened.role == STORE_MEMBER)
		fsck_advise_member(open->store->path);
	else if (open->tree && tree_is_damaged(open->tree))
		log_error("'%s': if you have a backup, `protofs fsck --deep --repair --from DIR` "
			  "may repair that. Otherwise `protofs fsck --allow-data-loss` shows what "
			  "is lost, and `protofs fsck --repair --allow-data-loss` gives it up",
			  open->store->path);
}

enum fsck_files fsck_files_check(struct store *store, bool use_cloud)
{
	CLEANUP(close_tree) struct open_tree open = {.store = store, .use_cloud = use_cloud};
	struct reterr err = {};
	bool bad = false;

	int r = open_tree(&open, ACCESS_READ, &err);
	const bool remote =
		r == 0 && !use_cloud &&
		(tree_log_is_unreachable(open.tree) || tree_may_wait_for_cloud(open.tree));
	if (r == 0 && !(tree_is_damaged(open.tree) && open.corruption.code))
		r = check_namespace(&open, &bad);
	const bool unchecked = remote && r == -EIO;
	if (r < 0 && !unchecked)
		log_error("'%s': cannot check whether files have lost bytes: %s", store->path,
			  store_why(err.code ? &err : &open.notice, r));
	else if (r == 0 && open.notice.code &&
		 store->opened.role != STORE_MEMBER) /* a follower may lag */
		log_warning("'%s': %s", store->path, open.notice.text);
	if (open.corruption.code)
		report_corruption(&open);
	if (bad || open.corruption.code || (r < 0 && !unchecked))
		return FSCK_FILES_BAD;
	return unchecked ? FSCK_FILES_UNCHECKED : FSCK_FILES_CLEAN;
}

/* ---- Listing a loss ------------------------------------------------------------------------- */

struct naming {
	const char *path, *label;
	bool any;
};

static void log_line(void *arg, const char *line)
{
	struct naming *naming = arg;

	log_error("'%s': %s: %s", naming->path, naming->label, line);
	naming->any = true;
}

static int log_owner(void *arg, const struct tree_owner *owner)
{
	log_line(arg, owner->text);
	return 0;
}

/* Before a repair, replay would stop at the damaged end of a segment. */
static int find_owners(struct open_tree *open, const struct segment_ranges *ranges,
		       struct naming *naming, struct reterr *err)
{
	struct engine_stats stats;

	int r = open_engine(open, ACCESS_READ, err);
	if (r < 0)
		return r;
	engine_stats(open->store->engine, &stats);
	r = open_files(open, stats.damaged ? ACCESS_ASSUME_DATA : ACCESS_READ, err);
	return r < 0 ? r
		     : name_damage_owners(open->store->engine, open->tree, ranges, log_owner,
					  naming);
}

bool fsck_files_name(struct store *store, bool use_cloud, const struct segment_ranges *ranges,
		     const char *label)
{
	CLEANUP(close_tree) struct open_tree open = {.store = store, .use_cloud = use_cloud};
	struct naming naming = {.path = store->path, .label = label};
	struct reterr err = {};

	if (ranges->count == 0)
		return false;
	int r = find_owners(&open, ranges, &naming, &err);
	if (r == 0 && tree_is_damaged(open.tree))
		r = reterr_set(&err, -EIO, "the metadata log cannot be read to its end");
	if (r < 0)
		log_error("'%s': cannot list all affected files: %s", store->path,
			  store_why(&err, r));
	return naming.any || r < 0;
}

void fsck_files_name_given_up(struct store *store, bool use_cloud, const char *backup)
{
	CLEANUP(segment_ranges_done) struct segment_ranges lost = {};
	CLEANUP(close_tree) struct open_tree open = {.store = store, .use_cloud = use_cloud};
	struct naming naming = {.path = store->path, .label = "lost earlier"};
	struct reterr err = {};

	int r = open_tree(&open, ACCESS_READ, &err);
	if (r == 0)
		r = engine_damage_list_live(store->engine, ENGINE_DAMAGE_LOST, &lost);
	if (r == 0)
		r = name_damage_owners(store->engine, open.tree, &lost, log_owner, &naming);
	if (r < 0)
		log_error("'%s': cannot list all affected files: %s", store->path,
			  store_why(&err, r));
	if (naming.any)
		log_warning(
			"'%s': bytes that were given up stay lost, even if the backup has them. "
			"Get those files or records with `protofs export '%s' PATH --to DIR`, "
			"and copy them into the mount",
			store->path, backup);
}

void fsck_files_referenced(struct store *store, bool use_cloud, enum fsck_references kind,
			   struct segment_ranges *ret)
{
	CLEANUP(close_tree) struct open_tree open = {.store = store, .use_cloud = use_cloud};
	struct reterr err = {};

	int r = open_tree(&open, kind == FSCK_LOGGED ? ACCESS_ASSUME_DATA : ACCESS_READ, &err);
	if (r == 0)
		r = kind == FSCK_LOGGED ? tree_missing(open.tree, ret)
					: tree_missing_ranges(open.tree, ret);
	if (r < 0 && kind == FSCK_LOGGED) /* otherwise fsck_files_check() reports it */
		log_warning("'%s': cannot tell which missing bytes the files need: %s", store->path,
			    store_why(&err, r));
}

int fsck_files_describe_loss(struct store *store, bool use_cloud, struct reterr *err)
{
	CLEANUP(close_tree) struct open_tree open = {.store = store, .use_cloud = use_cloud};
	struct naming naming = {.path = store->path, .label = "data loss"};

	int r = open_tree(&open, ACCESS_READ, err);
	/* A gap that this open has found is not given up yet, and a copy may fill it. */
	if (r == 0 && tree_is_damaged(open.tree) &&
	    engine_damage_bytes(store->engine, ENGINE_DAMAGE_CORRUPT) > 0)
		r = reterr_set(
			err, -EBADMSG,
			"more of its metadata is corrupt or missing: repeat the repair with --deep%s",
			use_cloud ? " --cloud" : "");
	if (r == 0)
		r = tree_describe_loss(open.tree, log_line, &naming);
	if (r == -EREMOTE)
		(void)reterr_set(err, r,
				 "the repair discards nothing until the bucket is reachable: %s",
				 open.notice.text);
	return r;
}

int fsck_files_repair(struct store *store, bool use_cloud, bool drop, struct reterr *err)
{
	struct open_tree open = {.store = store, .use_cloud = use_cloud};

	int r = open_tree(&open, ACCESS_REPAIR, err);
	if (r == 0 && drop)
		r = tree_accept_loss(open.tree, err);
	else if (r == 0 && engine_check_writable(store->engine, nullptr) == 0)
		r = tree_rewrite_damaged(open.tree);
	if (r == 1 && drop)
		log_error("'%s': those changes are DISCARDED, and the files are writable again. "
			  "lost+found/ in the store has their bytes",
			  store->path);
	(void)tree_close(open.tree, nullptr);
	const int closed = store_shut(store, r, err);
	return closed < 0 ? closed : r;
}

void fsck_advise_member(const char *store)
{
	log_error(
		"'%s' is a member of a cluster, and the others have its data: remove this member with "
		"`protofs cluster remove`, and let an empty store join. If it is the only member, "
		"`protofs restore` a backup or the bucket",
		store);
}
