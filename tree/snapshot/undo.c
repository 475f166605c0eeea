/* Keeps the undo snapshots within their share of the space, and records what that has cost. */
#include "tree/snapshot/undo.h"

#include <errno.h>

#include "base/clock.h"
#include "base/le.h"
#include "engine/budget.h"
#include "engine/resident.h"
#include "tree/core.h"
#include "tree/snapshot/aging.h"
#include "tree/snapshot/snapshot_atoms.h"

constexpr int64_t GRACE_NS = INT64_C(86400) * SECOND_NS;

constexpr int SHARE = 4;
constexpr int SHORT_SHARE = 10;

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

size_t tree_undo_count_rescues(struct tree *tree)
{
	struct tree_snapshot unused;

	return snapshots_count_rescues(tree->index, &unused);
}

/* ---- The status ------------------------------------------------------------------------------ */

/* An attribute of TREE_SPACE: s64 dropped_ns, s64 dropped_until_ns. */
static const char attribute[] = "protofs.undo-dropped";

constexpr int ATTRIBUTE_SIZE = 16;

void tree_undo_status(struct tree *tree, struct tree_undo_status *ret)
{
	*ret = (struct tree_undo_status){.dropped = atomic_load(&tree->gc->undo_dropped)};
	ret->dropped_ns = atomic_load(&tree->gc->undo_dropped_ns);
	ret->dropped_until_ns = atomic_load(&tree->gc->undo_dropped_until_ns);
	rescues_describe(tree, ret);
}

void tree_undo_load_status(struct tree *tree, struct tree_undo_status *ret)
{
	CLEANUP(buf_done) struct buf saved = {.max = TREE_XATTR_MAX};

	tree_undo_status(tree, ret);
	if (tree_may_wait_for_cloud(tree) || tree_is_damaged(tree) ||
	    tree_getxattr(tree, TREE_SPACE, attribute, &saved) < 0 || saved.size < ATTRIBUTE_SIZE)
		return;
	if (ret->dropped == 0)
		ret->dropped_ns = (int64_t)load_le64(saved.data);
	if ((int64_t)load_le64(saved.data + 8) > ret->dropped_until_ns)
		ret->dropped_until_ns = (int64_t)load_le64(saved.data + 8);
}

int tree_undo_save_status(struct tree *tree)
{
	struct tree_undo_status status;
	uint8_t value[ATTRIBUTE_SIZE];

	tree_undo_load_status(tree, &status);
	store_le64(value, (uint64_t)status.dropped_ns);
	store_le64(value + 8, (uint64_t)status.dropped_until_ns);
	return tree_set_space_xattr(tree, attribute, (struct slice){value, sizeof(value)});
}

/* ---- The shares ------------------------------------------------------------------------------ */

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
	       next.stamp_ns > tree_aging_now_ns(tree) - GRACE_NS;
}

static bool is_undo(void *, const struct tree_snapshot *snapshot)
{
	return snapshot->undo;
}

static bool is_rescue(void *, const struct tree_snapshot *snapshot)
{
	return snapshot->rescue;
}

/* Each round costs a scan, and so deletes a quarter of them. The newest stays. */
[[nodiscard]] static int trim_rescues(struct tree *tree)
{
	struct tree_usage usage;

	if (tree_undo_count_rescues(tree) < 2 ||
	    census_stored(tree->gc) <= share_of(tree, 0, 0) / SHARE)
		return 0;
	int r = tree_usage(tree, &usage);
	if (r < 0)
		return r == -EREMOTE ? 0 : r;
	uint64_t held = usage.only_snapshots; /* an upper bound */
	const uint64_t share = share_of(tree, held + usage.garbage, usage.live - held) / SHARE;
	for (size_t count; r == 0 && held > share && (count = tree_undo_count_rescues(tree)) > 1;) {
		r = tree_snapshots_exclusive(tree, is_rescue, nullptr, &held);
		if (r == 0 && held > share)
			r = undo_drop_rescues(tree->gc, (count + 3) / 4);
	}
	return r;
}

/* *BASELINE is the live size when the snapshots were last within their share. */
[[nodiscard]] static int trim_all(struct tree *tree, uint64_t *baseline)
{
	const uint64_t stored = census_stored(tree->gc);
	struct tree_usage usage = {.live = stored};
	struct tree_snapshot oldest;

	int r = stored > share_of(tree, 0, 0) ? tree_usage(tree, &usage) : 0;
	uint64_t held = usage.only_snapshots; /* with other snapshots, only an upper bound */
	if (r == 0 && held > share_of(tree, held + usage.garbage, usage.live - held))
		r = tree_snapshots_exclusive(tree, is_undo, nullptr, &held);
	if (r < 0)
		return r == -EREMOTE ? 0 : r;
	const uint64_t needed = size_minus(usage.live, held);
	const uint64_t share = share_of(tree, held + usage.garbage, needed);
	if (*baseline == 0)
		*baseline = usage.live;
	while (r == 0 && held > share && snapshot_next_undo(tree->index, 0, &oldest)) {
		const bool has_grown = needed + held > *baseline + share / SHARE;
		if (!has_grown && has_grace(tree, &oldest))
			return 0;
		const size_t rescues = has_grown ? tree_undo_count_rescues(tree) : 0;
		r = rescues > 0 ? undo_drop_rescues(tree->gc, (rescues + 3) / 4)
				: undo_drop(tree->gc, oldest.number);
		if (r == 0)
			r = tree_snapshots_exclusive(tree, is_undo, nullptr, &held);
	}
	*baseline = needed + held + 1;
	return r;
}

int tree_undo_trim(struct tree *tree, uint64_t *baseline)
{
	int r = trim_rescues(tree);
	if (r == 0)
		r = trim_all(tree, baseline);
	rescues_note_trim(tree, atomic_exchange(&tree->gc->rescue_dropped, false));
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
