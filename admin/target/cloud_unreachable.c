/* Checks that a store's remote responds, and is the right one. */
#include "admin/target/cloud_unreachable.h"

#include <errno.h>
#include <stdlib.h>

#include <protofs/block_store.h>

#include "store/config/settings.h"
#include "store/locate/locate.h"
#include "store/remote/cloud.h"
#include "store/store.h"

/* Any key will do, since "not found" also proves that the remote is reachable. */
static int ask(const char *store, const struct settings *settings, struct reterr *err)
{
	struct block_head head;
	struct block_store *remote;

	int r = store_cloud_open_remote(settings, STORE_CLOUD_AWAIT, err, &remote);
	if (r < 0)
		return r;
	r = block_store_head(remote, "roots/00000000000000000001", &head, err);
	if (r == 0 || r == -ENOENT)
		r = store_cloud_check_bucket(remote, store, err);
	block_store_free(remote);
	return r;
}

bool cloud_is_unreachable(const char *path, struct reterr *ret)
{
	struct store_description description = {0};
	struct settings settings = {0};
	struct reterr err = {0};
	char *store = NULL;

	int r = locate_store(path, &store, &err);
	if (r == 0)
		r = store_resolve_settings(store, &settings, &err);
	if (r == 0)
		r = store_describe_at(store, &description, &err);
	bool unreachable = r == 0 && settings.cloud && description.in_cloud &&
			   ask(store, &settings, ret) < 0;
	settings_done(&settings);
	free(store);
	return unreachable;
}
