/* Keeps the undo snapshots within their share of the space. */
#include "tree/undo.h"

#include <errno.h>

#include "engine/budget.h"
#include "engine/resident.h"
#include "tree/core.h"
#include "tree/snapshot_atoms.h"

#define GRACE_NS (INT64_C(86400) * 1000000000)

enum { SHARE = 4, SHORT_SHARE = 10 };

void tree_undo_enable(struct tree *tree)
{
	atomic_store(&tree->gc->undo, true);
	quota_attach(tree->gc);
}

void tree_undo_make_room(struct tree *tree, uint64_t size)
{
	undo_admit_atoms(tree->gc, size);
}

bool tree_undo_is_allowed(struct tree *tree)
{
	return !log_is_untouched(tree->log);
}

/* FREEABLE is what they hold, with the garbage. NEEDED is the rest of the stored bytes. */
static uint64_t share_of(struct tree *tree, uint64_t freeable, uint64_t needed)
{
	uint64_t total;
	const uint64_t unused =
		engine_disk_available(tree->engine, &total) + engine_cache_borrowed(tree->engine);
	const uint64_t quota = atomic_load(&tree->gc->quota.limit);
	const uint64_t share = engine_evicts(tree->engine) ? max_u64(total / SHARE, needed)
							   : (unused + freeable) / SHARE;

	return quota ? min_u64(share, quota) : share;
}

/*
 * A large deletion exceeds the share at once, and is what a user most wants to undo. It takes no new
 * space, so OLDEST stays for a day, unless the disk is nearly full.
 */
static bool has_grace(struct tree *tree, const struct tree_snapshot *oldest)
{
	struct tree_snapshot next;
	uint64_t total;
	const uint64_t available = engine_disk_available(tree->engine, &total);

	if (available < total / SHORT_SHARE && !engine_evicts(tree->engine))
		return false;
	return !snapshot_next_undo(tree->index, oldest->number, &next) ||
	       inode_now_ns() - next.time_ns < GRACE_NS;
}

static bool is_undo(void *arg, const struct tree_snapshot *snapshot)
{
	(void)arg;
	return snapshot->undo;
}

/* *BASELINE is the live size when the snapshots were last within their share. */
int tree_undo_trim(struct tree *tree, uint64_t *baseline)
{
	const uint64_t stored = census_stored(tree->gc);
	struct tree_usage usage = {.live = stored};
	struct tree_snapshot oldest;

	int r = stored > share_of(tree, 0, 0) ? tree_usage(tree, &usage) : 0;
	uint64_t held = usage.only_snapshots; /* with other snapshots, only an upper bound */
	if (r == 0 && held > share_of(tree, held + usage.garbage, usage.live - held))
		r = tree_snapshots_exclusive(tree, is_undo, NULL, &held);
	if (r < 0)
		return r == -EREMOTE ? 0 : r;
	const uint64_t needed = size_minus(usage.live, held);
	const uint64_t share = share_of(tree, held + usage.garbage, needed);
	if (*baseline == 0)
		*baseline = usage.live;
	while (r == 0 && held > share && snapshot_next_undo(tree->index, 0, &oldest)) {
		if (needed + held <= *baseline + share / SHARE && has_grace(tree, &oldest))
			return 0;
		r = undo_drop(tree->gc, oldest.number);
		if (r == 0)
			r = tree_snapshots_exclusive(tree, is_undo, NULL, &held);
	}
	*baseline = needed + held + 1;
	return r;
}

static int drop_holder(void *arg, const struct tree_held *held)
{
	struct tree *tree = arg;
	struct engine_root root;
	uint64_t first, last;

	if (!held->snapshot->undo)
		return 0;
	if (!held->name) {
		const int r = tree_snapshot_root(held->state, &root);
		engine_root_range(tree->engine, &first, &last);
		if (r < 0 || root.seq >= first)
			return r == -ENOENT ? 0 : r;
	}
	return undo_drop(tree->gc, held->snapshot->number);
}

int tree_undo_release_atoms(struct tree *tree)
{
	const uint64_t atoms = census_others(tree->gc);
	struct tree_snapshot oldest;
	uint64_t dropped;
	int r;

	if (!snapshot_next_undo(tree->index, 0, &oldest) || tree->log->read_only ||
	    (!quota_is_set(tree->gc) && atoms <= share_of(tree, atoms, census_stored(tree->gc))))
		return 0;
	do { /* each scan names only the oldest holder */
		dropped = atomic_load(&tree->gc->undo_dropped);
		r = tree_snapshots_held(tree, drop_holder, tree);
	} while (r == 0 && dropped != atomic_load(&tree->gc->undo_dropped));
	return r;
}
