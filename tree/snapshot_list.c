/*
 * Lists the snapshots with their exclusive bytes: the data that deleting each one alone would free.
 *
 * One scan labels every extent with the only snapshot that sees it, or as shared. Versions and
 * cloned files overlap, so a sweep in order of address then counts the bytes with a single label.
 * Concurrent writes and garbage collection make the result approximate.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/array.h"
#include "tree/core.h"

enum { SHARED = 0 }; /* also the read point of the present */

struct claim {
	uint64_t start;
	uint32_t size;
	uint32_t owner; /* the index of a read point */
};

struct survey {
	struct tree_snapshot *snapshots; /* oldest first */
	size_t count, capacity;
	struct filter filter;
	struct claim *claims;
	size_t claim_count, claim_capacity;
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

	if (!filter_keeps(&survey->filter, version, &unused) || !item_map(&version->item, &map))
		return 0;
	const size_t owner = survey->filter.viewers == 1 ? survey->filter.viewer : SHARED;
	int r = array_reserve(&survey->claims, &survey->claim_capacity,
			      survey->claim_count + map.count, sizeof(*survey->claims));
	for (unsigned i = 0; r == 0 && i < map.count; i++)
		survey->claims[survey->claim_count++] = (struct claim){
			.start = map.extents[i].pointer,
			.size = (uint32_t)extent_stored(&map.extents[i]),
			.owner = (uint32_t)owner,
		};
	return r;
}

static int compare_claims(const void *a, const void *b)
{
	const struct claim *left = a, *right = b;
	return left->start < right->start ? -1 : left->start > right->start;
}

static uint64_t greater(uint64_t a, uint64_t b)
{
	return a > b ? a : b;
}

/* Of the claims so far, those of OWNER reach furthest, to END. All others end by OTHERS_END. */
static void sum_exclusive(struct claim *claims, size_t count, uint64_t *exclusive)
{
	uint64_t end = 0, others_end = 0;
	uint32_t owner = SHARED;

	qsort(claims, count, sizeof(*claims), compare_claims);
	for (size_t i = 0; i < count; i++) {
		const uint64_t claim_end = claims[i].start + claims[i].size;
		if (claims[i].owner != owner)
			others_end = claim_end > end ? end : greater(others_end, claim_end);
		if (claim_end > end) {
			end = claim_end;
			owner = claims[i].owner;
		}
		const uint64_t from = greater(claims[i].start, others_end);
		const uint64_t to = i + 1 < count && claims[i + 1].start < end ? claims[i + 1].start
									       : end;
		if (from < to)
			exclusive[owner] += to - from;
	}
}

/* Fills EXCLUSIVE by read point: the present, then the snapshots from the newest. */
MUST_CHECK static int measure(struct tree *tree, struct survey *survey, uint64_t *exclusive)
{
	uint64_t *read_points = calloc(survey->count + 1, sizeof(*read_points));

	if (!read_points)
		return -ENOMEM;
	read_points[0] = UINT64_MAX;
	for (size_t i = 0; i < survey->count; i++)
		read_points[survey->count - i] = survey->snapshots[i].number;
	int r = filter_start(&survey->filter, read_points, survey->count + 1, true);
	if (r == 0)
		r = index_versions(tree->index, add_claims, survey);
	if (r == 0 && survey->claim_count > 0)
		sum_exclusive(survey->claims, survey->claim_count, exclusive);
	filter_done(&survey->filter);
	free(survey->claims);
	free(read_points);
	return r;
}

int tree_snapshot_list(struct tree *tree, struct buf *ret)
{
	struct survey survey = {.count = 0};

	int r = tree_snapshots(tree, add_snapshot, &survey);
	uint64_t *exclusive = calloc(survey.count + 1, sizeof(*exclusive));
	if (r == 0)
		r = exclusive ? survey.result : -ENOMEM;
	if (r == 0 && survey.count > 0)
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
