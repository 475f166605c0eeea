/* The recipe of a restored store, with or without a bucket. */
#include "admin/restore/restore.h"

#include <errno.h>

#include "base/clock.h"
#include "cloud/upload/hurry.h"
#include "engine/engine.h"
#include "process/log.h"
#include "store/attach/attach.h"
#include "store/attach/create.h"
#include "store/remote/cloud.h"
#include "store/remote/properties.h"
#include "store/remote/stop.h"
#include "store/store.h"

struct restoration {
	struct restore_from *from;
	const struct settings *settings;
	struct restore_result *result;
	bool filled;
};

/* Gives the store in PATH, whose engine is E, the properties of the tree in SOURCE. */
static int copy_properties(const char *path, struct engine *e, struct engine *source,
			   struct reterr *err)
{
	const struct settings none = {};
	struct properties *properties;
	struct property_file file;

	if (properties_new(path, false, &none, &(struct engine_options){}, &properties) < 0)
		return reterr_set(err, -ENOMEM, "out of memory");
	properties_attach_superblock(properties, e);
	int r = properties_learn(properties, source, err);
	properties_free(properties);
	property_file_load(path, &file);
	if (*file.values.of[PROPERTY_SNAPSHOT_INTERVAL].value)
		log_warning(
			"the snapshot schedule is restored too, and deletes scheduled snapshots past snapshot_keep. To keep them, run `protofs config set STORE snapshot_interval=` before you mount");
	return r;
}

static int fill_local(struct restore_from *from, const char *path, struct restore_result *ret,
		      struct reterr *err)
{
	CLEANUP(store_abandon) struct store store = {};

	int r = store_begin(path, nullptr, STORE_FOR_FILL, err, &store);
	if (r == 0)
		r = restore_run(from, store.engine, nullptr, ret, err);
	if (r == 0 && !from->ops->populate) /* the tree of a file copy has none */
		r = copy_properties(path, store.engine, store.engine, err);
	if (r == -ENOSPC)
		log_warning(
			"if the data does not fit on this disk, --cloud URL restores it into a bucket");
	return store_end(&store, r, err);
}

/* ---- Into a bucket --------------------------------------------------------------------------- */

static int check_bucket(const struct settings *settings, struct reterr *err)
{
	const int r = store_attach_new(settings, ATTACH_WRITE, settings->format.encrypted, err);

	if (r == VERDICT_CREATE)
		store_attach_warn_of_outer(settings);
	if (r < 0 || r == VERDICT_CREATE)
		return r < 0 ? r : 0;
	return reterr_set(
		err, -EEXIST,
		"'%.200s' already holds a filesystem: choose an empty prefix. If `protofs "
		"owner URL` shows an unfinished restore, `protofs destroy URL` deletes it",
		settings->cloud);
}

/* Properties such as sse must apply to the first object, so they are read from the source. */
static int copy_properties_early(void *arg, const char *path, struct reterr *err)
{
	const struct restoration *restoration = arg;
	CLEANUP(store_abandon) struct store store = {};
	struct engine *view = nullptr;

	int r = restore_from_view(restoration->from, &view, err);
	if (r == 0)
		r = store_begin(path, nullptr, STORE_FOR_FILL, err, &store);
	if (r == 0)
		r = copy_properties(path, store.engine, view, err);
	return store_end(&store, r, err);
}

/* The manifest that records a clean stop commits the restore. */
static int commit(struct store *store, struct reterr *err)
{
	const int r = engine_sync_here(store->engine, err);
	if (r < 0)
		return r;
	(void)uploader_finish(store_cloud_uploader(store->cloud));
	return store_cloud_flush_all(store->cloud, err);
}

static int fill_uploading(struct restore_from *from, const char *path,
			  const struct settings *settings, struct restore_result *ret,
			  struct reterr *err)
{
	CLEANUP(settings_done) struct settings saved = {};
	CLEANUP(store_abandon) struct store store = {};

	int r = settings_load(path, &saved, err);
	saved.user = settings->user;
	if (r == 0)
		r = store_begin(path, &saved, STORE_FOR_RESTORE, err, &store);
	if (r == 0)
		r = store_cloud_claim(store.cloud, nullptr, err);
	if (r != 0) { /* another store may have won the bucket, so the advice has a condition */
		log_warning(
			"if `protofs owner` shows an unfinished restore in '%s', run `protofs destroy` on that URL before you repeat it",
			settings->cloud);
		return r;
	}
	r = restore_run(from, store.engine, store.cloud, ret, err);
	if (r == 0)
		r = commit(&store, err);
	if (r == 0)
		return store_end(&store, 0, err);
	log_warning(
		"the restore into '%s' is unfinished: run `protofs destroy` on that URL before you repeat it",
		settings->cloud);
	return r;
}

/* ---- Both ------------------------------------------------------------------------------------ */

static int fill(void *arg, const char *path, struct reterr *err)
{
	struct restoration *self = arg;

	int r = self->settings->cloud
			? fill_uploading(self->from, path, self->settings, self->result, err)
			: fill_local(self->from, path, self->result, err);
	/* The store continues the filesystem of its source, but succeeds it only if it is complete. */
	struct lineage lineage = self->from->lineage;
	if (self->result->incomplete)
		lineage_disclaim(&lineage);
	if (r == 0)
		r = lineage_record(path, &lineage, err);
	self->filled = r == 0;
	return r;
}

int restore_store(struct restore_from *from, const char *path, struct settings *settings,
		  struct restore_result *ret, struct reterr *err)
{
	CLEANUP(destination_close) struct destination to = {};
	struct restoration self = {.from = from, .settings = settings, .result = ret};
	struct lineage unfinished = from->lineage;
	const bool is_copy = from->ops->populate != nullptr;
	const struct store_recipe recipe = {
		.settings = settings,
		.block_size = from->details.block_size,
		.layout = from->layout,
		.overrides_layout = from->overrides_layout,
		.undo = is_copy && !from->properties,
		.lineage = &unfinished,
		.inherit = settings->cloud && !is_copy ? copy_properties_early : nullptr,
		.fill = fill,
		.arg = &self};

	lineage_disclaim(&unfinished);
	if (from->properties)
		property_set_fill_copied(&settings->options, from->properties,
					 clock_wall_ns() / 1000000);
	int r = settings->cloud ? settings_pin(settings, path, err) : 0;
	if (r == 0 && settings->cloud)
		r = check_bucket(settings, err);
	if (r == 0)
		r = destination_open(path, &to, err);
	if (r == 0)
		r = store_create(&recipe, &to, err);
	if (self.filled) /* if the rename has failed, the user can repeat it */
		destination_keep(&to);
	return r;
}
