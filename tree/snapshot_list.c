/*
 * Lists the snapshots with their exclusive bytes: the data that deleting each one alone would free.
 *
 * A version that only one snapshot sees has changed since the oldest snapshot, so a scan of these
 * changes finds its extents. Other versions and cloned files may share their bytes. A second scan
 * looks for those, except in the oldest runs that point into none of the same segments.
 * Concurrent writes and garbage collection make the result approximate.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/waiting.h"
#include "tree/core.h"
#include "tree/gc/claims.h"

enum { CLAIMS_MAX = 1 << 21 }; /* 32 MiB, and as much to sort them */

struct survey {
	struct tree_snapshot *snapshots; /* oldest first */
	size_t count, capacity;
	struct filter filter;
	uint64_t *read_points; /* the present, then the snapshots from the newest */
	struct claims *claims; /* an owner is the index of a read point */
	bool shared;           /* which claims the current scan adds */
	bool any;              /* a snapshot has a claim */
	uint64_t versions;
	int result;
};

static bool add_snapshot(void *arg, const struct tree_snapshot *snapshot)
{
	struct survey *survey = arg;

	survey->result = array_reserve(&survey->snapshots, &survey->capacity, survey->count + 1,
				       sizeof(*snapshot));
	if (survey->result == 0)
		survey->snapshots[survey->count++] = *snapshot;
	return survey->result == 0;
}

static int add_claims(void *arg, const struct version *version)
{
	struct survey *survey = arg;
	struct extent_map map;
	bool unused;

	if (++survey->versions % PAUSE_ITEMS == 0 && waiting_is_abandoned())
		return -EINTR;
	if (!filter_keeps(&survey->filter, version, &unused))
		return 0;
	const size_t owner = survey->filter.viewers == 1 ? survey->filter.viewer : CLAIM_SHARED;
	if ((owner == CLAIM_SHARED) != survey->shared || !item_map(&version->item, &map))
		return 0;
	survey->any |= map.count > 0;
	int r = 0;
	for (unsigned i = 0; r == 0 && i < map.count; i++)
		r = claims_add(survey->claims, &map.extents[i], (uint32_t)owner);
	return r;
}

MUST_CHECK static int scan_after(struct tree_index *index, struct survey *survey, uint64_t seq)
{
	int r = filter_start(&survey->filter, survey->read_points, survey->count + 1, true);
	if (r == 0)
		r = index_changes(index, seq, add_claims, survey);
	filter_done(&survey->filter);
	return r;
}

static bool may_share(const struct run *run, const struct claims *claims)
{
	for (size_t i = 0; i < run->ref_count; i++) {
		if (claims_may_touch(claims, run->refs[i].number))
			return true;
	}
	return false;
}

/* No version up to this sequence number shares bytes with CLAIMS. */
static uint64_t last_unrelated(struct tree_index *index, const struct claims *claims)
{
	uint64_t seq = 0;

	rwlock_rdlock(&index->lock);
	struct run_set *set = run_set_get(index->run_set);
	rwlock_unlock(&index->lock);
	/* run.newest may be too high, but each block names a sequence number that it has. */
	for (unsigned i = set->count; i-- > 0 && !may_share(set->runs[i], claims);) {
		for (size_t j = 0; j < set->runs[i]->block_count; j++)
			seq = size_max(seq, set->runs[i]->blocks[j].first.seq);
	}
	run_set_put(set);
	return seq;
}

/* Fills EXCLUSIVE by read point. */
MUST_CHECK static int measure(struct tree *tree, struct survey *survey, uint64_t *exclusive)
{
	survey->read_points = calloc(survey->count + 1, sizeof(*survey->read_points));
	if (!survey->read_points)
		return -ENOMEM;
	survey->read_points[0] = UINT64_MAX;
	for (size_t i = 0; i < survey->count; i++)
		survey->read_points[survey->count - i] = survey->snapshots[i].number;
	int r = claims_new(survey->count + 1, CLAIMS_MAX, &survey->claims);
	if (r == 0)
		r = scan_after(tree->index, survey, survey->snapshots[0].number);
	survey->shared = true;
	if (r == 0 && survey->any)
		r = scan_after(tree->index, survey, last_unrelated(tree->index, survey->claims));
	if (r == 0)
		claims_sum(survey->claims, exclusive);
	claims_free(survey->claims);
	free(survey->read_points);
	return r;
}

MUST_CHECK static int list(struct tree *tree, bool with_sizes, struct buf *ret)
{
	struct survey survey = {.count = 0};

	int r = tree_snapshots(tree, add_snapshot, &survey);
	uint64_t *exclusive = calloc(survey.count + 1, sizeof(*exclusive));
	if (r == 0)
		r = exclusive ? survey.result : -ENOMEM;
	if (r == 0 && with_sizes && survey.count > 0)
		r = measure(tree, &survey, exclusive);
	for (size_t i = 0; r == 0 && i < survey.count; i++) {
		const struct tree_snapshot *snapshot = &survey.snapshots[i];
		r = buf_printf(ret, "%" PRIu64 " %" PRIu64 " %" PRIu64 " %d %s", snapshot->number,
			       (uint64_t)snapshot->time_ns, exclusive[survey.count - i],
			       snapshot->scheduled, snapshot->name);
		if (r == 0)
			r = buf_append(ret, "", 1);
	}
	free(exclusive);
	free(survey.snapshots);
	return r;
}

int tree_snapshot_list(struct tree *tree, struct buf *ret)
{
	return list(tree, true, ret);
}

int tree_snapshot_names(struct tree *tree, struct buf *ret)
{
	return list(tree, false, ret);
}
