/* The operations of call.h: a function for each, and the table at the end. */
#include "fs/call/call.h"

#include <errno.h>
#include <string.h>

#include "base/invariant.h"
#include "base/model/bookmark.h"
#include "base/thread/periodic.h"
#include "base/thread/waiting.h"
#include "engine/pace.h"
#include "fs/call/changes.h"
#include "fs/call/inspect.h"
#include "fs/call/journal.h"
#include "fs/call/wire.h"
#include "fs/scrub/scrubber.h"
#include "tree/tree.h"
#include "tree/update/apply.h"

constexpr int PROGRESS_MS = 50;

[[nodiscard]] static int tree_of(const struct call_site *site, struct call *call, struct tree **ret)
{
	return site->host->tree(site, ret, call->err);
}

static void report(struct call *call, struct call_progress progress)
{
	if (call->progress)
		call->progress(call->arg, &progress);
}

/* ---- Snapshots ------------------------------------------------------------------------------- */

static bool has_undo(const struct call_site *site)
{
	return site->properties && site->properties->schedule(site->properties->arg).undo;
}

/* Makes a change of the tree, and commits it. It also works on a follower with writers=any. */
[[nodiscard]] static int submit(const struct call_site *site, struct call *call,
				const struct update *update)
{
	struct update_run run = {.update = update};

	if (site->host->submit)
		return site->host->submit(site, update);
	int r = tree_of(site, call, &run.tree);
	if (r == 0)
		r = engine_check_writable(site->engine, call->err);
	if (r == 0)
		r = tree_apply(&run);
	return r < 0 ? r : tree_sync(run.tree, TREE_TOP, site->caller, call->err);
}

[[nodiscard]] static int change_snapshot(const struct call_site *site, struct call *call,
					 enum update_kind kind, bool undo)
{
	const char *name = call->input;

	if (!*name || strchr(name, '/') || strcmp(name, ".") == 0 || strcmp(name, "..") == 0)
		return -EINVAL;
	if (strlen(name) > TREE_NAME_MAX)
		return -ENAMETOOLONG;
	return submit(site, call, &(struct update){.kind = kind, .name = name, .flags = undo});
}

static int snapshot_create(const struct call_site *site, struct call *call)
{
	const struct call_snapshot *params = call->params;

	return change_snapshot(site, call, UPDATE_SNAPSHOT, params->undo && has_undo(site));
}

static int snapshot_delete(const struct call_site *site, struct call *call)
{
	return change_snapshot(site, call, UPDATE_DELETE_SNAPSHOT, false);
}

/* Sizes must be known on a full disk, where they show what to delete. So a failed flush is no error. */
[[nodiscard]] static int tree_to_measure(const struct call_site *site, struct call *call,
					 struct tree **ret)
{
	const int r = tree_of(site, call, ret);

	if (r == 0)
		(void)tree_flush(*ret);
	return r;
}

static int snapshot_list(const struct call_site *site, struct call *call)
{
	const struct call_list *params = call->params;
	struct tree *tree;

	const int r = tree_to_measure(site, call, &tree);
	if (r < 0)
		return r;
	return params->with_sizes ? tree_snapshot_list(tree, call->output)
				  : tree_snapshot_names(tree, call->output);
}

static int snapshot_freed(const struct call_site *site, struct call *call)
{
	struct tree *tree;

	const int r = tree_to_measure(site, call, &tree);
	return r < 0 ? r : tree_snapshot_freed(tree, call->input, call->output);
}

static int snapshot_diff(const struct call_site *site, struct call *call)
{
	const struct call_diff *params = call->params;
	struct tree *tree;

	int r = tree_of(site, call, &tree);
	if (r == 0 && params->to == 0)
		r = tree_flush(tree);
	return r < 0 ? r
		     : tree_snapshot_diff(tree, params->from, params->to, call->drain, call->arg,
					  call->output);
}

/* ---- Garbage --------------------------------------------------------------------------------- */

uint64_t call_gc_flags(const struct collect_options *options)
{
	return (options->atoms ? CALL_GC_ATOMS : 0U) | (options->compact ? CALL_GC_COMPACT : 0U) |
	       (options->all ? CALL_GC_ALL : 0U) | (options->dry_run ? CALL_GC_DRY_RUN : 0U) |
	       (options->force ? CALL_GC_FORCE : 0U);
}

struct collect_options call_gc_options(uint64_t flags)
{
	return (struct collect_options){.atoms = flags & CALL_GC_ATOMS,
					.compact = flags & CALL_GC_COMPACT,
					.all = flags & CALL_GC_ALL,
					.dry_run = flags & CALL_GC_DRY_RUN,
					.force = flags & CALL_GC_FORCE};
}

struct watched_collection {
	const struct collection *run;
	struct call *call;
};

static uint64_t watch_collection(void *arg)
{
	const struct watched_collection *watched = arg;
	const struct collect_progress now = collect_progress(watched->run);

	report(watched->call, (struct call_progress){now.phase, now.done, now.total});
	return PROGRESS_MS;
}

int call_collect(struct collection *run, struct call *call, struct reterr *err)
{
	struct watched_collection watched = {run, call};
	struct periodic *watcher = nullptr;

	if (call->progress) /* without the thread, only the progress is missing */
		(void)periodic_start("progress", watch_collection, &watched, 0, &watcher);
	const int r = collect_run(run, err);
	periodic_stop(&watcher);
	return r;
}

static int gc(const struct call_site *site, struct call *call)
{
	struct call_gc *params = call->params;
	struct collection run = {.engine = site->engine, .options = call_gc_options(params->flags)};

	if (params->flags > CALL_GC_KNOWN)
		return -ENOSYS;
	const int r = site->host->collect(site, &run, call);
	params->result = run.result;
	return r;
}

static int prune(const struct call_site *site, struct call *call)
{
	const struct call_prune *params = call->params;

	return site->host->prune(site, params->keep_from, call->err);
}

/* ---- Settings -------------------------------------------------------------------------------- */

static int config_get(const struct call_site *site, struct call *call)
{
	const struct fs_properties *properties = site->properties;
	struct tree *tree;

	const int r = tree_of(site, call, &tree);
	return r < 0 || !properties
		       ? r
		       : properties->describe(properties->arg, tree, call->output, call->err);
}

static int config_set(const struct call_site *site, struct call *call)
{
	const struct fs_properties *properties = site->properties;
	struct tree *tree;

	if (!properties)
		return -ENOTSUP;
	if (strlen(call->input) >= FS_PROPERTIES_TEXT_MAX)
		return reterr_set(call->err, -EINVAL, "change fewer settings at a time");
	int r = engine_check_writable(site->engine, call->err);
	if (r == 0)
		r = tree_of(site, call, &tree);
	if (r < 0)
		return r;
	const enum layout before = properties->layout(properties->arg);
	r = properties->change(properties->arg, tree, call->input, call->err);
	return site->host->configured(site, r, before, call->err);
}

static int control(const struct call_site *site, struct call *call)
{
	return site->host->control ? site->host->control(site, call->input) : -ENOTSUP;
}

static int features(const struct call_site *site, struct call *call)
{
	const struct fs_properties *properties = site->properties;
	struct call_features *params = call->params;
	struct tree *tree;

	int r = tree_of(site, call, &tree);
	if (r == 0 && properties)
		r = properties->reconcile(properties->arg, tree, false, call->err);
	if (r < 0)
		return r;
	params->portable = true;
	params->undo = has_undo(site);
	return 0;
}

/* ---- Scrubs ---------------------------------------------------------------------------------- */

static int scrub_one_step(const struct call_site *site, struct call *call)
{
	struct scrub_step *step = call->params;

	scrub_step(site->engine, step);
	engine_pace(site->engine, step->found.verified);
	return step->result == -ECANCELED ? -ECANCELED : 0;
}

struct bucket_check {
	const struct call_site *site;
	struct call *call;
};

static void on_found(void *arg, const struct reterr *finding, bool fixed)
{
	const struct call *call = ((const struct bucket_check *)arg)->call;

	if (call->found)
		call->found(call->arg, finding, fixed);
}

static bool on_progress(void *arg, uint64_t done, uint64_t total)
{
	const struct bucket_check *check = arg;
	const struct call_host *host = check->site->host;

	report(check->call, (struct call_progress){.done = done, .total = total});
	return !host->is_cancelled || !host->is_cancelled(check->site);
}

static int scrub_bucket(const struct call_site *site, struct call *call)
{
	struct call_bucket *params = call->params;
	struct bucket_check check = {site, call};

	params->counts = (struct cloud_check_result){};
	if (!site->cloud)
		return -ENOTTY;
	waiting_begin();
	return site->cloud->check(site->cloud->arg, params->deep, on_found, on_progress, &check,
				  &params->counts, call->err);
}

static int scrub_record(const struct call_site *site, struct call *call)
{
	return site->host->record_scrub(site, call->params, call->err);
}

/* ---- Bookmarks ------------------------------------------------------------------------------- */

static int add_bookmark(const struct call_site *site, struct call *call)
{
	struct call_bookmark *params = call->params;

	return site->directory ? bookmark_add(site->directory, params->bookmark, &params->result)
			       : -ENODATA;
}

static int find_bookmark(const struct call_site *site, struct call *call)
{
	struct call_bookmark *params = call->params;

	const int r = site->directory ? bookmark_find(site->directory, params->bookmark) : -ENODATA;
	params->result = r > 0;
	return r < 0 ? r : 0;
}

/* ---- The table ------------------------------------------------------------------------------- */

/* clang-format off */
static const struct call_row rows[CALLS] = {
	[CALL_SNAPSHOT_CREATE] = {"snapshot-create", CALL_IF_WRITER, CALL_AWAITED, sizeof(struct call_snapshot), snapshot_create},
	[CALL_SNAPSHOT_DELETE] = {"snapshot-delete", CALL_IF_WRITER, CALL_AWAITED, 0, snapshot_delete},
	[CALL_SNAPSHOT_LIST] = {"snapshot-list", CALL_BY_OWNER, CALL_REPEATABLE, sizeof(struct call_list), snapshot_list},
	[CALL_SNAPSHOT_FREED] = {"snapshot-freed", CALL_BY_OWNER, CALL_REPEATABLE, 0, snapshot_freed},
	[CALL_SNAPSHOT_DIFF] = {"snapshot-diff", CALL_BY_OWNER, CALL_REPEATABLE, sizeof(struct call_diff), snapshot_diff},
	[CALL_GC] = {"gc", CALL_IF_LEADER, CALL_CANCELLABLE, sizeof(struct call_gc), gc},
	[CALL_PRUNE] = {"prune", CALL_IF_LEADER, CALL_CANCELLABLE, sizeof(struct call_prune), prune},
	[CALL_CONFIG_GET] = {"config-get", CALL_BY_OWNER, CALL_REPEATABLE, 0, config_get},
	[CALL_CONFIG_SET] = {"config-set", CALL_IF_LEADER, CALL_CANCELLABLE, 0, config_set},
	[CALL_CONTROL] = {"control", CALL_IF_LEADER, CALL_CANCELLABLE, 0, control},
	[CALL_FEATURES] = {"features", CALL_BY_OWNER, CALL_REPEATABLE, sizeof(struct call_features), features},
	[CALL_SCRUB_STEP] = {"scrub-step", CALL_BY_OWNER, CALL_REPEATABLE, sizeof(struct scrub_step), scrub_one_step},
	[CALL_SCRUB_BUCKET] = {"scrub-bucket", CALL_BY_OWNER, CALL_REPEATABLE, sizeof(struct call_bucket), scrub_bucket},
	[CALL_SCRUB_RECORD] = {"scrub-record", CALL_IF_WRITABLE, CALL_CANCELLABLE, sizeof(struct call_scrubbed), scrub_record},
	[CALL_BOOKMARK_ADD] = {"bookmark-add", CALL_BY_OWNER, CALL_AWAITED, sizeof(struct call_bookmark), add_bookmark},
	[CALL_BOOKMARK_FIND] = {"bookmark-find", CALL_IF_READS_TOP, CALL_REPEATABLE, sizeof(struct call_bookmark), find_bookmark},
	[CALL_CHANGES] = {"changes", CALL_BY_OWNER, CALL_REPEATABLE, sizeof(struct call_changes), call_changes},
	[CALL_JOURNAL] = {"journal", CALL_IF_READS_TOP, CALL_REPEATABLE, sizeof(struct call_journal), call_journal},
	[CALL_CALLER] = {"caller", CALL_IF_READS_TOP, CALL_REPEATABLE, sizeof(struct call_caller), call_caller},
	[CALL_IDENTITY] = {"identity", CALL_IF_READS_TOP, CALL_REPEATABLE, sizeof(struct call_identity), call_identity},
	[CALL_SEGMENTS] = {"segments", CALL_IF_READS_WAL, CALL_REPEATABLE, sizeof(struct call_listing), call_segments},
	[CALL_ATOMS] = {"atoms", CALL_IF_READS_ATOMS, CALL_REPEATABLE, sizeof(struct call_listing), call_atoms},
	[CALL_HASH] = {"hash", CALL_IF_READS_SEGMENT, CALL_REPEATABLE, sizeof(struct call_hash), call_hash},
	[CALL_ROOT_RANGE] = {"root-range", CALL_IF_READS_ROOTS, CALL_REPEATABLE, sizeof(struct call_root_range), call_root_range},
	[CALL_ROOTS] = {"roots", CALL_IF_READS_ROOTS, CALL_REPEATABLE, sizeof(struct call_roots), call_roots},
	[CALL_NEWEST_ROOT] = {"newest-root", CALL_IF_READS_WAL, CALL_REPEATABLE, sizeof(struct engine_root), call_newest_root},
	[CALL_LOST] = {"lost", CALL_BY_OWNER, CALL_REPEATABLE, 0, call_lost},
};
/* clang-format on */

const struct call_row *call_row(enum call_id id)
{
	invariant(id < CALLS && rows[id].params_size <= CALL_PARAMS_MAX);
	return &rows[id];
}

enum call_id call_find(const char *name)
{
	enum call_id id = 0;

	while (id < CALLS && strcmp(rows[id].name, name) != 0)
		id++;
	return id;
}

int call_run(const struct call_site *site, struct call *call)
{
	call->ran = true;
	return call_row(call->id)->run(site, call);
}
