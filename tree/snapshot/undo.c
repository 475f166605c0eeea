/* Keeps the undo snapshots within their share of the space, and records what that has cost. */
#include "tree/snapshot/undo.h"

#include <errno.h>

#include "base/clock.h"
#include "base/le.h"
#include "engine/budget.h"
#include "engine/resident.h"
#include "tree/core.h"
#include "tree/gc/victims.h"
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

/* ---- The status ------------------------------------------------------------------------------ */

/* An attribute of TREE_SPACE: s64 dropped_ns, s64 dropped_until_ns. */
static const char attribute[] = "protofs.undo-dropped";

constexpr int ATTRIBUTE_SIZE = 16;

void tree_undo_status(struct tree *tree, struct tree_undo_status *ret)
{
	*ret = (struct tree_undo_status){.dropped = atomic_load(&tree->gc->undo_dropped)};
	ret->dropped_ns = atomic_load(&tree->gc->undo_dropped_ns);
	ret->dropped_until_ns = atomic_load(&tree->gc->undo_dropped_until_ns);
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
		log_disk_available(tree->log, &total) + engine_cache_borrowed(tree->engine);
	const uint64_t quota = atomic_load(&tree->gc->quota.limit);
	const uint64_t share = engine_evicts(tree->engine) ? max_u64(total / SHARE, needed)
							   : (unused + freeable) / SHARE;

	return quota ? min_u64(share, quota) : share;
}

static bool has_room(struct tree *tree)
{
	uint64_t total;
	const uint64_t available = log_disk_available(tree->log, &total);

	return available >= total / SHORT_SHARE || engine_evicts(tree->engine);
}

/*
 * A large deletion exceeds the share at once, and is what a user most wants to undo. It takes no new
 * space, so OLDEST stays for a day, unless the disk is nearly full.
 */
static bool has_grace(struct tree *tree, const struct tree_snapshot *oldest)
{
	struct tree_snapshot next;

	if (!has_room(tree))
		return false;
	return !snapshot_next_undo(tree->index, oldest->number, &next) ||
	       next.stamp_ns > tree_aging_now_ns(tree) - GRACE_NS;
}

static bool is_undo(void *, const struct tree_snapshot *snapshot)
{
	return snapshot->undo;
}

/* Short mounts expire no victim for a long time, and each of them starts with a new baseline. */
[[nodiscard]] static int trim_past_grace(struct tree *tree, uint64_t share)
{
	const struct victim_filter old = {.before_ns = tree_aging_now_ns(tree) - GRACE_NS};
	uint64_t held;

	const int r = victims_size(tree->gc, old, &held);
	return r < 0 || held <= share ? r : victims_give_way(tree->gc, old, held - share);
}

/*
 * *BASELINE is the stored size when the victims were last within their share. A large deletion takes no new
 * space, so its victims stay for a day while the store hardly grows and the disk has room.
 */
[[nodiscard]] static int trim_victims(struct tree *tree, uint64_t *baseline)
{
	constexpr struct victim_filter ALL = {};
	const uint64_t stored = census_stored(tree->gc);
	uint64_t held = 0;

	int r = stored > share_of(tree, 0, 0) / SHARE ? victims_size(tree->gc, ALL, &held) : 0;
	if (r < 0)
		return r;
	held = min_u64(held, stored);
	const uint64_t share = share_of(tree, held, stored - held) / SHARE;
	if (*baseline == 0 || held <= share)
		*baseline = stored + 1;
	if (held <= share)
		return 0;
	if (stored <= *baseline + share && has_room(tree))
		return trim_past_grace(tree, share);
	r = victims_give_way(tree->gc, ALL, held - share);
	*baseline = stored + 1 - (r > 0 ? held - share : 0);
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
		r = undo_drop(tree->gc, oldest.number);
		if (r == 0)
			r = tree_snapshots_exclusive(tree, is_undo, nullptr, &held);
	}
	*baseline = needed + held + 1;
	return r;
}

int tree_undo_trim(struct tree *tree, struct tree_undo_baseline *baseline)
{
	const int r = trim_victims(tree, &baseline->victims);

	return r < 0 ? r : trim_all(tree, &baseline->snapshots);
}

/* ---- Atoms ----------------------------------------------------------------------------------- */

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

static enum victim_choice choose_record(void *arg, const struct victim *victim)
{
	return victim->is_record && victim->time_ns < *(const int64_t *)arg ? VICTIM_GOES
									    : VICTIM_STAYS;
}

[[nodiscard]] static int drop_records(struct tree *tree, int64_t before_ns)
{
	struct victim_scan scan = {.choose = choose_record, .arg = &before_ns};

	const int r = victims_scan(tree->gc, &scan);
	if (scan.dropped > 0)
		undo_note_dropped(tree->gc, scan.newest_ns);
	return r;
}

int tree_undo_release_atoms(struct tree *tree, bool is_automatic)
{
	constexpr int64_t OPEN_NS = INT64_C(600) * SECOND_NS; /* a program may still read those */
	const uint64_t atoms = census_others(tree->gc);
	uint64_t dropped;

	if (tree->log->read_only ||
	    (!quota_is_set(tree->gc) && atoms <= share_of(tree, atoms, census_stored(tree->gc))))
		return 0;
	int r = drop_records(tree, is_automatic ? tree_now_ns(tree) - OPEN_NS : INT64_MAX);
	if (r < 0 || is_automatic)
		return r;
	do { /* each scan names only the oldest holder */
		dropped = atomic_load(&tree->gc->undo_dropped);
		r = tree_snapshots_held(tree, drop_holder, tree);
	} while (r == 0 && dropped != atomic_load(&tree->gc->undo_dropped));
	return r;
}
