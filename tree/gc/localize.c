/*
 * Rewrites metadata that only the remote has: inherited at a take-over, or evicted by an earlier
 * version. The next owner may delete it there, and changes that were never uploaded depend on it.
 *
 *    REMOTE --- fetch ---> CACHED --- first use ---> REMOTE --- rewrite ---> LOCAL
 *
 * A rewrite is uploaded, after which the former owner cannot take the remote back. A tree that was
 * not used since its take-over therefore only fetches the metadata into the cache.
 */
#include <errno.h>
#include <stdlib.h>

#include "tree/gc/collector.h"
#include "tree/lsm/fetch.h"

enum { PIECE_SIZE = 1 << 20 };

bool localize_is_due(struct collector *gc)
{
	const bool remote = index_is_remote(gc->index) || log_is_remote(gc->log);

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

/* Replay has fetched the log already. */
MUST_CHECK static int fetch_runs(struct collector *gc)
{
	const struct run_set *set = gc->index->run_set;
	uint8_t *piece = malloc(PIECE_SIZE);
	int r = piece ? 0 : -ENOMEM;

	for (unsigned i = 0; i < set->count; i++) {
		const uint64_t length = set->runs[i]->name.length;
		for (uint64_t at = 0; r == 0 && at < length && !atomic_load(&gc->stopping);
		     at += PIECE_SIZE)
			r = segment_read(gc->engine, set->runs[i]->segment, piece,
					 (size_t)size_min(PIECE_SIZE, length - at), at);
	}
	free(piece);
	if (r == 0)
		atomic_store(&gc->locality, METADATA_CACHED);
	return r;
}

MUST_CHECK static int rewrite(struct collector *gc)
{
	if (!localize_is_due(gc))
		return 0;
	if (!free_space_fits_checkpoint(gc))
		return -ENOSPC;
	int r = checkpoint(gc, index_is_remote(gc->index) ? COMPACT_ALL : COMPACT_NEWEST, NULL);
	(void)localize_is_due(gc);
	return r;
}

static bool is_used(struct collector *gc)
{
	return atomic_load(&gc->used) || !log_is_inherited(gc->log);
}

int localize_run(struct collector *gc)
{
	(void)pthread_mutex_lock(&gc->lock);
	int r = atomic_load(&gc->locality) == METADATA_REMOTE && !is_used(gc) ? fetch_runs(gc) : 0;
	if (r == 0 && is_used(gc))
		r = rewrite(gc);
	(void)pthread_mutex_unlock(&gc->lock);
	return r;
}
