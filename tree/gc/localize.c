/*
 * Copies metadata that only the remote has: inherited at a take-over, or evicted by an earlier
 * version. The next owner may delete it there, and changes that were never uploaded depend on it.
 *
 * Runs are downloaded, without gc.lock and without an upload. The log that a mount replays is
 * replaced by a small checkpoint. Its states, in gc.locality:
 *
 *    REMOTE --- unchanged ---> CACHED --- first change ---> REMOTE --- checkpoint ---> LOCAL
 *
 * A checkpoint is uploaded, after which the former owner cannot take the remote back. A tree that
 * is unchanged since its take-over therefore relies on the cache, into which replay has read the log.
 */
#include <errno.h>

#include "engine/download.h"
#include "engine/locate.h"
#include "tree/gc/collector.h"

/* ---- Runs ------------------------------------------------------------------------------------ */

/* Lists the copies that need a download, beginning with those that are read first. */
static size_t remote_copies(struct collector *gc, struct engine_segment *ret[static 2 * RUNS_MAX])
{
	size_t count = 0;

	rwlock_rdlock(&gc->index->lock);
	struct run_set *set = run_set_get(gc->index->run_set);
	rwlock_unlock(&gc->index->lock);
	for (unsigned i = 0; i < 2 * set->count; i++) {
		struct engine_segment *copy =
			i < set->count ? set->runs[i]->segment
				       : run_spare(gc->engine, set->runs[i - set->count]);
		if (copy && !engine_is_local(copy))
			ret[count++] = copy;
	}
	run_set_put(set);
	return count;
}

bool localize_lacks_runs(struct collector *gc)
{
	struct engine_segment *copies[2 * RUNS_MAX];

	return remote_copies(gc, copies) > 0;
}

[[nodiscard]] static int download(struct collector *gc, struct engine_segment *run)
{
	const struct engine_download how = {.scope = ENGINE_DOWNLOAD_ALL, .stop = &gc->stopping};

	return engine_download(run, &how, nullptr);
}

int localize_runs(struct collector *gc)
{
	struct engine_segment *copies[2 * RUNS_MAX];
	const size_t count = remote_copies(gc, copies);
	int result = count == 0 || free_space_fits_checkpoint(gc) ? 0 : -ENOSPC;

	/* Damage to one copy makes the other more urgent. A compaction may remove both. */
	for (size_t i = 0; i < count && (result == 0 || result == -EBADMSG); i++) {
		const int r = download(gc, copies[i]);
		if (r < 0)
			result = r;
	}
	return result;
}

/* ---- The log --------------------------------------------------------------------------------- */

bool localize_is_due(struct collector *gc)
{
	const bool remote = log_is_remote(gc->log);

	atomic_store(&gc->locality, remote ? METADATA_REMOTE : METADATA_LOCAL);
	return remote;
}

bool localize_note_use(struct collector *gc)
{
	enum locality cached = METADATA_CACHED;

	if (atomic_load(&gc->locality) == METADATA_LOCAL)
		return false;
	atomic_store(&gc->used, true);
	return atomic_compare_exchange_strong(&gc->locality, &cached, METADATA_REMOTE);
}

[[nodiscard]] static int rewrite(struct collector *gc)
{
	if (!localize_is_due(gc))
		return 0;
	if (!free_space_fits_checkpoint(gc))
		return -ENOSPC;
	int r = checkpoint(gc, COMPACT_SMALL, nullptr);
	(void)localize_is_due(gc);
	return r;
}

static bool is_used(struct collector *gc)
{
	return atomic_load(&gc->used) || !log_is_untouched(gc->log);
}

int localize_log(struct collector *gc)
{
	mutex_lock(&gc->lock);
	if (atomic_load(&gc->locality) == METADATA_REMOTE && !is_used(gc))
		atomic_store(&gc->locality, METADATA_CACHED);
	const int r = is_used(gc) ? rewrite(gc) : 0;
	mutex_unlock(&gc->lock);
	return r;
}
