/* Opens a store for the downloader, without an upload. */
#include "store/attach/replica.h"

#include <errno.h>

#include "base/text/text_size.h"
#include "engine/resident.h"
#include "store/remote/downloader.h"
#include "store/store.h"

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

int clone_fetch(const char *path, const struct settings *settings, struct reterr *err)
{
	struct store store;

	int r = store_begin(path, settings, STORE_FOR_FETCH, err, &store);
	if (r == 0)
		r = check_fits(store.engine, err);
	if (r == 0)
		r = downloader_run(store.cloud, err);
	const int closed = store_end(&store, 0, r < 0 ? nullptr : err); /* keeps what was fetched */
	return r < 0 ? r : closed;
}
