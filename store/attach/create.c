/* Builds a store from a recipe. create.h has the steps. */
#include "store/attach/create.h"

#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/invariant.h"
#include "base/io.h"
#include "base/model/backend.h"
#include "base/model/lineage.h"
#include "cluster/admin/membership.h"
#include "engine/engine.h"
#include "engine/meta/superblock.h"
#include "store/config/effective.h"
#include "store/remote/cloud.h"
#include "store/store.h"

struct creation {
	const struct store_recipe *recipe;
	const char *path;
};

static uint64_t block_size_of(const struct store_recipe *recipe)
{
	if (recipe->membership)
		return recipe->membership->identity.block_size;
	return recipe->block_size ? recipe->block_size : ENGINE_BLOCK_SIZE_DEFAULT;
}

int store_create_check(const struct store_recipe *recipe, struct reterr *err)
{
	const struct settings *settings = recipe->settings;

	if (backend_is_volatile(settings->cloud))
		return reterr_set(
			err, -EINVAL,
			"data uploaded to mem: is lost at unmount; only a mem: store can use it, as a mount option");
	if (recipe->claims && !settings->cloud)
		return reterr_set(err, -EINVAL, "claim=always needs a bucket");
	int r = settings_check(settings, err);
	if (r == 0)
		r = settings_check_pause(
			settings, effective_durability(settings, &settings->saved.values, false),
			recipe->membership != nullptr, err);
	/* A clone that recovers a cluster inherits a member's durability before it is one. */
	if (r == 0 && settings->options.of[PROPERTY_DURABILITY].stamp)
		r = settings_check_member(settings, recipe->membership != nullptr, err);
	return r < 0 ? r : store_cloud_check_sizes(settings, block_size_of(recipe), err);
}

static int write_files(void *arg, struct reterr *err)
{
	const struct creation *creation = arg;
	const struct store_recipe *recipe = creation->recipe;
	const struct settings *settings = recipe->settings;

	int r = bucket_format_save_key(creation->path, settings->key_path, &settings->format, err);
	if (r == 0 && (settings->cloud || (recipe->awaits_bucket && settings_any(settings))))
		r = settings_save(creation->path, settings, err);
	if (r == 0 && recipe->membership)
		r = membership_write(recipe->membership, creation->path, err);
	return r;
}

static int choose_identity(const struct store_recipe *recipe, struct engine_format_options *options)
{
	const struct membership *membership = recipe->membership;

	options->node = membership ? membership->identity.node : recipe->node;
	if (!membership)
		return layout_new_uuid(recipe->layout, &options->store);
	const struct member *self = cluster_config_find(&membership->state.config, options->node);
	invariant(self);
	options->store = self->store;
	return 0;
}

static int complete_superblock(const struct store_recipe *recipe, struct disk *disk,
			       struct reterr *err)
{
	const struct bucket_format *bucket = &recipe->settings->format;
	struct superblock superblock;

	const int r = superblock_read(disk, &superblock, err);
	if (r < 0)
		return r;
	superblock.flags |= (bucket->compressed ? SUPERBLOCK_COMPRESSED : 0) |
			    (bucket->encrypted ? SUPERBLOCK_ENCRYPTED : 0);
	if (recipe->is_previous)
		superblock.format = FORMAT_PREVIOUS;
	memcpy(superblock.key_id, bucket->id.bytes, sizeof(superblock.key_id));
	return superblock_write(disk, &superblock, err);
}

static int format(const struct store_recipe *recipe, const struct destination *to,
		  struct reterr *err)
{
	struct creation creation = {.recipe = recipe, .path = to->partial};
	struct engine_format_options options = {
		.block_size = block_size_of(recipe), .prepare = write_files, .arg = &creation};
	CLEANUP(store_abandon) struct store store = {};
	struct reterr cause = {};

	int r = choose_identity(recipe, &options);
	/* Not a directory that another user has made since, and could write to later. */
	if (r == 0 && to->state == DESTINATION_BESIDE)
		r = mkdir(to->partial, 0700) < 0 ? -errno : io_sync_parent(to->partial);
	if (r == 0)
		r = store_begin(to->partial, nullptr, STORE_FOR_DISK, &cause, &store);
	if (r == 0)
		r = engine_format(store.disk, &options, &cause);
	if (r == 0)
		r = complete_superblock(recipe, store.disk, &cause);
	return r < 0 ? reterr_set(err, r, "%s", store_why(&cause, r)) : 0;
}

void store_recipe_properties(const struct store_recipe *recipe, struct property_set *set)
{
	struct property *of = set->of;
	const uint64_t now_ms = clock_wall_ns() / 1000000;

	if (recipe->layout == LAYOUT_RECORDS || recipe->overrides_layout)
		property_change(&of[PROPERTY_LAYOUT], layout_name(recipe->layout), now_ms);
	if (recipe->undo && !recipe->settings->options.of[PROPERTY_UNDO].stamp)
		property_change(&of[PROPERTY_UNDO], "yes", now_ms);
	if (recipe->claims)
		property_change(&of[PROPERTY_CLAIM], "always", now_ms);
}

static int save_properties(const struct store_recipe *recipe, const char *path, struct reterr *err)
{
	struct settings settings = *recipe->settings; /* borrows the strings */

	store_recipe_properties(recipe, &settings.options);
	return settings_save_properties(path, &settings, err);
}

int store_create(const struct store_recipe *recipe, struct destination *to, struct reterr *err)
{
	struct settings *settings = recipe->settings;

	int r = store_create_check(recipe, err);
	if (r < 0)
		return r;
	settings_note_environment(settings);
	to->user = settings->user;
	/* An existing key file belongs to another store too, and must outlast a failure. */
	if (settings->key_path && access(settings->key_path, F_OK) < 0 && errno == ENOENT)
		r = destination_note_key(to, settings->key_path, &settings->format.id, err);
	if (r == 0)
		r = format(recipe, to, err);
	if (r == 0 && recipe->lineage)
		r = lineage_record(to->partial, recipe->lineage, err);
	if (r == 0 && recipe->inherit)
		r = recipe->inherit(recipe->arg, to->partial, err);
	if (r == 0)
		r = save_properties(recipe, to->partial, err);
	if (r == 0 && recipe->fill)
		r = recipe->fill(recipe->arg, to->partial, err);
	return r < 0 ? r : destination_take(to, err);
}
