/* protofs ls cloud WHERE: lists the objects of a store's cloud, with one HEAD request each. */
#include "cmd/atoms/ls_cloud.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include <protofs/block_store.h>

#include "base/text/utc.h"
#include "cloud/read/block_cache_file.h"
#include "cmd/common/command.h"
#include "cmd/common/print.h"
#include "store/config/settings.h"
#include "store/locate/locate.h"
#include "store/remote/cloud.h"
#include "store/store.h"

struct listing {
	struct print *print;
	struct block_store *remote;
	char cache[PATH_MAX]; /* the directory of the cache */
	struct reterr err;
};

/* Whether KEY is in the block cache. Stores the path of its cache file in PATH. */
static bool is_cached(const struct listing *listing, const char *key, char path[static PATH_MAX])
{
	char name[CACHE_FILE_NAME_SIZE];
	int n = snprintf(path, PATH_MAX, "%s/%s", listing->cache, cache_file_name(key, name));
	return n > 0 && n < PATH_MAX && cache_file_is_complete(path, key);
}

static void print_object(struct listing *listing, const char *key, const struct block_head *head)
{
	char path[PATH_MAX], time[UTC_TEXT_SIZE] = "", hash[HASH_TEXT_LENGTH + 1] = "";
	bool cached = is_cached(listing, key, path);

	if (head->modified_ns)
		(void)utc_format(head->modified_ns, time);
	if (head->recorded)
		(void)hash_format(&head->hash, hash);
	if (!listing->print->json) {
		(void)printf("%12" PRIu64 "  %-30s  %-34s  %-6s  %s\n", head->size,
			     time[0] ? time : "-", head->etag[0] ? head->etag : "-",
			     cached ? "cached" : "-", key);
		return;
	}
	struct json_writer w = print_next(listing->print);
	json_name_string(&w, "key", key);
	json_name_uint(&w, "size", head->size);
	json_name_string(&w, "etag", head->etag[0] ? head->etag : nullptr);
	json_name_string(&w, "last_modified", time[0] ? time : nullptr);
	json_name_string(&w, "xxh3", hash[0] ? hash : nullptr);
	json_name_bool(&w, "cached", cached);
	json_name_string(&w, "cache_path", cached ? path : nullptr);
	json_close(&w, JSON_MAP);
}

/* An object may vanish after the listing: a delta is deleted when its block is complete. */
static int on_object(void *arg, const char *key, uint64_t)
{
	struct listing *listing = arg;
	struct block_head head = {};

	int r = block_store_head(listing->remote, key, &head, &listing->err);
	if (r == 0)
		print_object(listing, key, &head);
	return r == -ENOENT ? 0 : r;
}

static int list(const struct store *store, struct listing *listing, struct reterr *err)
{
	char number[DECIMAL_SIZE];

	if (!store->settings->cloud)
		return reterr_set(err, -EINVAL, "the store has no bucket");
	if (snprintf(listing->cache, sizeof(listing->cache), "%s/cloud_page_cache/server_%s",
		     store->path,
		     settings_server_id(store->settings, store->opened.node, number)) >=
	    (int)sizeof(listing->cache))
		return reterr_set(err, -ENAMETOOLONG, "the store's path is too long");
	int r = store_cloud_open_remote(store->settings, STORE_CLOUD_EXISTING, err,
					&listing->remote);
	if (r < 0)
		return r;
	print_begin(listing->print);
	r = block_store_list(listing->remote, "", "", on_object, listing, &listing->err);
	print_end(listing->print, r);
	block_store_free(listing->remote);
	return r < 0 ? reterr_set(err, r, "%s", store_why(&listing->err, r)) : 0;
}

int ls_cloud(const char *where, struct print *print)
{
	struct listing listing = {.print = print};
	struct store store = {};
	struct reterr err = {};
	char *path = nullptr;

	int r = locate_store(where, &path, &err);
	if (r == 0)
		r = store_begin(path, nullptr, STORE_FOR_LOOK, &err, &store);
	if (r == 0)
		r = store_load_settings(&store, &err);
	if (r == 0)
		r = list(&store, &listing, &err);
	store_abandon(&store);
	free(path);
	return command_exit_code("list the bucket of", where, r, &err);
}
