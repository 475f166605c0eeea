/* Opens a store for the downloader, without an upload. */
#include "store/attach/clone_fetch.h"

#include <errno.h>

#include "base/text_size.h"
#include "engine/resident.h"
#include "store/config/settings.h"
#include "store/remote/cloud.h"
#include "store/remote/downloader.h"
#include "store/store.h"

/* The engine of a clone writes only as a follower. */
static int open_store(struct store *store, const char *path, const struct settings *settings,
		      struct reterr *err)
{
	struct store_description description;

	int r = store_lock(store, true, err);
	if (r == 0)
		r = store_describe(store, &description, err);
	if (r < 0)
		return r;
	const struct engine_options options = {
		.member = store_role_follows(description.role) ? ENGINE_FOLLOWER : ENGINE_ALONE};
	return store_open_with_cloud(store, path, settings, STORE_CLOUD_LOOK, &options, err);
}

static int check_fits(struct engine *e, struct reterr *err)
{
	const uint64_t limit = engine_limit_is_auto(e) ? 0 : engine_disk_max(e);
	char needed[TEXT_SIZE_LENGTH], room[TEXT_SIZE_LENGTH];
	struct engine_stats stats;

	engine_stats(e, &stats);
	if (limit == 0 || stats.bytes_stored <= limit)
		return 0;
	return reterr_set(
		err, -EINVAL,
		"it needs %s, but disk_max leaves %s for data: raise disk_max, or omit --full",
		text_size(stats.bytes_stored, needed), text_size(limit, room));
}

static int fetch(const char *path, const struct settings *settings, struct reterr *err)
{
	struct store store;

	int r = store_disk(path, 0, err, &store);
	if (r < 0)
		return r;
	r = open_store(&store, path, settings, err);
	if (r < 0) {
		store_abandon(&store);
		return r;
	}
	r = check_fits(store.engine, err);
	if (r == 0)
		r = downloader_run(store.cloud, err);
	const int closed = store_close(&store, r < 0 ? NULL : err);
	return r < 0 ? r : closed;
}

int clone_fetch(const char *path, struct reterr *err)
{
	struct settings settings = {0};

	int r = settings_load(path, &settings, err);
	if (r == 0)
		r = fetch(path, &settings, err);
	settings_done(&settings);
	return r;
}
