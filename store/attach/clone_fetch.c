/* Fills a clone's block cache by reading every remote segment through the engine. */
#include "store/attach/clone_fetch.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/io.h"
#include "engine/damage.h"
#include "engine/engine.h"
#include "process/progress.h"
#include "store/config/settings.h"
#include "store/remote/cloud.h"
#include "store/store.h"

enum {
	CHUNK_SIZE = 1 << 20,
	HEADROOM_PART = 8,
	HEADROOM_MIN = 64 << 20,
	TAIL_OBJECTS = 8,
	OBJECT_EXTRA = 8192
};

/* Returns the bytes that are only in the cloud, and estimates the number of their objects. */
static uint64_t remote_bytes(struct engine *e, uint64_t *ret_objects)
{
	struct engine_segment *segment = engine_segment_next(e, 0);
	uint64_t bytes = 0, objects = 0;
	struct engine_stats stats;

	engine_stats(e, &stats);
	for (; segment; segment = engine_segment_next(e, engine_segment_number(segment))) {
		struct engine_segment_info info;
		engine_segment_info(e, segment, &info);
		bytes += info.remote;
		objects += info.remote ? info.remote / stats.block_size + TAIL_OBJECTS : 0;
	}
	if (ret_objects)
		*ret_objects = objects;
	return bytes;
}

static int fetch_segment(struct engine *e, struct engine_segment *segment, void *chunk,
			 struct reterr *err)
{
	char uuid[UUID_TEXT_LENGTH + 1];
	struct engine_segment_info info;

	engine_segment_info(e, segment, &info);
	if (info.remote == 0)
		return 0;
	for (uint64_t at = 0; at < info.durable;) {
		struct reterr cause = {0};
		size_t n = 0;
		int r = engine_read(e, segment, chunk, CHUNK_SIZE, at, ENGINE_READ_FILL, &n,
				    &cause);
		if (r == 0 && n == 0)
			r = reterr_set(&cause, -ENODATA, "unexpected end of segment");
		if (r < 0)
			return reterr_set(err, r, "segment %s, byte %" PRIu64 ": %.380s",
					  uuid_format(&info.uuid, uuid), at, store_why(&cause, r));
		at += n;
		progress_add(n);
	}
	return 0;
}

static int fetch_all(struct engine *e, struct reterr *err)
{
	struct engine_segment *segment = engine_segment_next(e, 0);
	void *chunk = io_alloc(CHUNK_SIZE);
	int r = chunk ? 0 : reterr_set(err, -ENOMEM, "out of memory");

	progress_begin("fetching", remote_bytes(e, NULL));
	for (; r == 0 && segment; segment = engine_segment_next(e, engine_segment_number(segment)))
		r = fetch_segment(e, segment, chunk, err);
	progress_end();
	free(chunk);
	return r;
}

static int open_clone(const char *path, const struct settings *settings, struct store *ret,
		      struct reterr *err)
{
	int r = store_disk(path, 0, err, ret);
	if (r < 0)
		return r;
	r = store_open_with_cloud(ret, path, settings, STORE_CLOUD_FETCH,
				  &(struct engine_options){0}, err);
	if (r < 0)
		store_abandon(ret);
	return r;
}

/* Raises cache_max to hold all data, with headroom so that later blocks evict nothing at first. */
static int grow_cache(const char *path, struct settings *settings, struct reterr *err)
{
	struct store store;
	int r = open_clone(path, settings, &store, err);
	if (r < 0)
		return r;
	struct engine_stats stats;
	engine_stats(store.engine, &stats);
	uint64_t objects, bytes = remote_bytes(store.engine, &objects);
	r = store_close(&store, err);
	uint64_t wanted = bytes + bytes / HEADROOM_PART + objects * OBJECT_EXTRA + HEADROOM_MIN;
	if (r < 0 || settings->cache_max >= wanted)
		return r;
	settings->cache_max = wanted;
	r = store_cloud_check_sizes(settings, stats.block_size, err);
	return r < 0 ? r : settings_save(path, settings, err);
}

int clone_fetch(const char *path, struct reterr *err)
{
	struct settings settings = {0};
	struct store store;

	int r = settings_load(path, &settings, err);
	if (r == 0)
		r = grow_cache(path, &settings, err);
	if (r == 0)
		r = open_clone(path, &settings, &store, err);
	if (r == 0) {
		struct reterr cause = {0};
		r = fetch_all(store.engine, err);
		int closed = store_close(&store, &cause);
		if (r == 0 && closed < 0)
			r = reterr_set(err, closed, "%s", store_why(&cause, closed));
	}
	settings_done(&settings);
	return r;
}
