/* Checks that a store's remote responds, and is the right one. */
#include "admin/target/target.h"

#include <errno.h>

#include <protofs/block_store.h>

#include "store/config/settings.h"
#include "store/locate/locate.h"
#include "store/remote/cloud.h"
#include "store/store.h"

/* Any key will do, since "not found" also proves that the remote is reachable. */
static int ask(const char *store, const struct settings *settings, struct reterr *err)
{
	struct block_head head;
	CLEANUP(store_cloud_close_remote) struct block_store *remote = nullptr;

	int r = store_cloud_open_remote(settings, STORE_CLOUD_AWAIT, err, &remote);
	if (r < 0)
		return r;
	r = block_store_head(remote, "roots/00000000000000000001", &head, err);
	if (r == 0 || r == -ENOENT)
		r = store_cloud_check_bucket(remote, store, err);
	return r;
}

bool cloud_is_unreachable(const char *path, struct reterr *ret)
{
	CLEANUP(location_done) struct location at = {};
	CLEANUP(store_abandon) struct store store = {};

	return locate(path, &at, nullptr) == 0 &&
	       store_begin(at.store, nullptr, STORE_FOR_LOOK, nullptr, &store) == 0 &&
	       store_load_settings(&store, nullptr) == 0 && store.settings->cloud &&
	       store.opened.in_cloud && ask(at.store, store.settings, ret) < 0;
}
