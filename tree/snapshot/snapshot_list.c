/*
 * Lists the snapshots with their exclusive bytes: the data that deleting each one alone would free.
 *
 * A version that only one snapshot sees has changed since the oldest snapshot, so a scan of these
 * changes finds its extents. Other versions and cloned files may share their bytes. A second scan
 * looks for those, except in the oldest runs that point into none of the same segments.
 * Concurrent writes and garbage collection make the result approximate.
 *
 * A record's name is a link, which references the frame of its atom. Pointers in atoms are not followed.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/text/decimal.h"
#include "base/thread/waiting.h"
#include "tree/core.h"
#include "tree/gc/references.h"
#include "tree/records/nested.h"

constexpr int REFERENCES_MAX = 1 << 21; /* 32 MiB, and as much to sort them */
/* Segments of atoms have no number. They get one from here on, by a hash of their UUID. */
constexpr int ATOM_NUMBERS = 1 << (63 - POINTER_OFFSET_BITS);

struct survey {
	struct engine *engine;           /* nullptr to omit the records */
	struct tree_snapshot *snapshots; /* oldest first */
	size_t count, capacity;
	struct filter filter;
	uint64_t *read_points;         /* the present, then the snapshots from the newest */
	struct references *references; /* an owner is the index of a read point */
	size_t *unchosen; /* for a set, which is owner 1: how many read points below each index it lacks */
	bool shared; /* which references the current scan adds */
	bool any;    /* a snapshot has a reference */
	bool any_record;
	uint64_t versions;
	int result;
};

static bool add_snapshot(void *arg, const struct tree_snapshot *snapshot)
{
	struct survey *survey = arg;

	survey->result = ARRAY_APPEND(survey, snapshots, *snapshot);
	return survey->result == 0;
}

/* Of the version that the filter has just kept. */
static size_t owner_of(const struct survey *survey)
{
	const struct filter *filter = &survey->filter;

	if (!survey->unchosen)
		return filter->viewers == 1 ? filter->viewer : REFERENCE_SHARED;
	size_t others = survey->unchosen[filter->served] - survey->unchosen[filter->viewer];
	for (size_t i = 0; i < filter->dead_count; i++) {
		const size_t first = max_u64(filter->dead[i].first, filter->viewer);
		const size_t end = min_u64(filter->dead[i].end, filter->served);
		if (first < end)
			others -= survey->unchosen[end] - survey->unchosen[first];
	}
	return others == 0 ? 1 : REFERENCE_SHARED;
}

/* The target of a record's link is "../UUID/OFFSET", with more parents in a directory. */
static bool parse_record(struct slice target, struct engine_pointer *ret)
{
	const struct slice pointer = nested_skip_parents(target);
	char text[64] = "", *rest = text;

	if (pointer.size == target.size || pointer.size >= sizeof(text))
		return false;
	memcpy(text, pointer.data, pointer.size);
	return uuid_parse(strsep(&rest, "/"), &ret->segment) == 0 && rest &&
	       decimal_parse(rest, &ret->offset) == 0;
}

/* A lost or damaged atom counts as nothing. */
[[nodiscard]] static int add_record(struct survey *survey, const struct engine_pointer *atom,
				    uint32_t owner)
{
	const uint32_t number =
		ATOM_NUMBERS +
		(uint32_t)(hash64_of(&atom->segment, sizeof(atom->segment)) % ATOM_NUMBERS);
	struct engine_segment *segment = engine_segment_find(survey->engine, &atom->segment);
	struct engine_frame frame;
	size_t count;

	if (!segment || (survey->shared && !references_may_touch(survey->references, number)))
		return 0;
	const int r = engine_frames(survey->engine, segment, atom->offset, &frame, 1, &count);
	if (r < 0 || count == 0 || frame.offset != atom->offset)
		return r == -ENOENT || r == -EBADMSG || r == -EIO ? 0 : r;
	survey->any = survey->any_record = true;
	return references_add_range(survey->references, pointer_make(number, frame.offset),
				    ENGINE_FRAME_HEADER_SIZE + frame.size, owner);
}

static int add_references(void *arg, const struct version *version)
{
	struct survey *survey = arg;
	struct engine_pointer atom;
	struct extent_map map;
	bool unused;

	if (++survey->versions % PAUSE_ITEMS == 0 && waiting_is_abandoned())
		return -EINTR;
	if (!filter_keeps(&survey->filter, version, &unused))
		return 0;
	const size_t owner = owner_of(survey);
	if ((owner == REFERENCE_SHARED) != survey->shared)
		return 0;
	if (survey->engine && key_type(version->item.key) == ITEM_TARGET &&
	    parse_record(version->item.value, &atom))
		return add_record(survey, &atom, (uint32_t)owner);
	if (!item_map(&version->item, &map))
		return 0;
	survey->any |= map.count > 0;
	int r = 0;
	for (unsigned i = 0; r == 0 && i < map.count; i++)
		r = references_add(survey->references, &map.extents[i], (uint32_t)owner);
	return r;
}

[[nodiscard]] static int scan_after(struct tree_index *index, struct survey *survey, uint64_t seq)
{
	int r = filter_start(&survey->filter, survey->read_points, survey->count + 1, true);
	if (r == 0)
		r = index_changes(index, seq, add_references, survey);
	filter_done(&survey->filter);
	return r;
}

static bool may_share(const struct run *run, const struct references *references)
{
	for (size_t i = 0; i < run->ref_count; i++) {
		if (references_may_touch(references, run->refs[i].number))
			return true;
	}
	return false;
}

/* No version up to this sequence number shares bytes with REFERENCES. */
static uint64_t last_unrelated(struct tree_index *index, const struct references *references)
{
	uint64_t seq = 0;

	rwlock_rdlock(&index->lock);
	struct run_set *set = run_set_get(index->run_set);
	rwlock_unlock(&index->lock);
	/* run.newest may be too high, but each block names a sequence number that it has. */
	for (unsigned i = set->count; i-- > 0 && !may_share(set->runs[i], references);) {
		for (size_t j = 0; j < set->runs[i]->block_count; j++)
			seq = max_u64(seq, set->runs[i]->blocks[j].first.seq);
	}
	run_set_put(set);
	return seq;
}

/* Fills EXCLUSIVE by read point. */
[[nodiscard]] static int measure(struct tree *tree, struct survey *survey, uint64_t *exclusive)
{
	survey->read_points = calloc(survey->count + 1, sizeof(*survey->read_points));
	if (!survey->read_points)
		return -ENOMEM;
	survey->read_points[0] = UINT64_MAX;
	for (size_t i = 0; i < survey->count; i++)
		survey->read_points[survey->count - i] = survey->snapshots[i].number;
	int r = references_new(survey->count + 1, REFERENCES_MAX, &survey->references);
	if (r == 0)
		r = scan_after(tree->index, survey, survey->snapshots[0].number);
	survey->shared = true;
	if (r == 0 && survey->any)
		r = scan_after(
			tree->index, survey,
			survey->any_record ? 0 : last_unrelated(tree->index, survey->references));
	if (r == 0)
		references_sum(survey->references, exclusive);
	references_free(survey->references);
	free(survey->read_points);
	return r;
}

[[nodiscard]] static int list(struct tree *tree, bool with_sizes, struct buf *ret)
{
	struct survey survey = {.engine = tree->engine};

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
			       snapshot->scheduled + snapshot->undo, snapshot->name);
		if (r == 0)
			r = buf_append(ret, "", 1);
	}
	free(exclusive);
	free(survey.snapshots);
	return r;
}

[[nodiscard]] static int measure_set(struct tree *tree, bool with_records, tree_snapshot_fn *choose,
				     void *arg, uint64_t *ret)
{
	struct survey survey = {.engine = with_records ? tree->engine : nullptr};

	int r = tree_snapshots(tree, add_snapshot, &survey);
	uint64_t *exclusive = calloc(survey.count + 2, sizeof(*exclusive));
	size_t *unchosen = survey.unchosen = calloc(survey.count + 2, sizeof(*unchosen));
	if (r == 0)
		r = exclusive && unchosen ? survey.result : -ENOMEM;
	if (r == 0 && survey.count > 0) {
		unchosen[1] = 1; /* the present */
		for (size_t i = 0; i < survey.count; i++)
			unchosen[survey.count + 1 - i] = !choose(arg, &survey.snapshots[i]);
		for (size_t i = 1; i <= survey.count; i++)
			unchosen[i + 1] += unchosen[i];
		r = measure(tree, &survey, exclusive);
	}
	if (r == 0)
		*ret = exclusive[1];
	free(unchosen);
	free(exclusive);
	free(survey.snapshots);
	return r;
}

int tree_snapshots_exclusive(struct tree *tree, tree_snapshot_fn *choose, void *arg, uint64_t *ret)
{
	return measure_set(tree, false, choose, arg, ret);
}

struct runs {
	const char *rest;
	uint64_t first, last, left; /* LAST was chosen last; LEFT are in the current run */
	bool chooses;
};

static bool is_in_runs(void *arg, const struct tree_snapshot *snapshot)
{
	struct runs *runs = arg;

	if (snapshot->number < runs->first)
		return false;
	if (runs->left == 0 && *runs->rest == '.') {
		runs->rest++;
		runs->chooses = decimal_take(&runs->rest, &runs->left) == 0 && !runs->chooses;
	}
	if (runs->left == 0)
		return false;
	runs->left--;
	runs->last = snapshot->number;
	return runs->chooses;
}

int tree_snapshot_freed(struct tree *tree, const char *set, struct buf *ret)
{
	struct runs runs = {.rest = set};
	uint64_t last, freed = 0;

	if (decimal_take(&runs.rest, &runs.first) < 0 || *runs.rest++ != '-' ||
	    decimal_take(&runs.rest, &last) < 0)
		return -EINVAL;
	int r = measure_set(tree, true, is_in_runs, &runs, &freed);
	if (r == 0 && (runs.last != last || runs.left > 0 || *runs.rest))
		r = -ESTALE;
	if (r == 0)
		r = buf_printf(ret, "%" PRIu64, freed);
	return r < 0 ? r : buf_append(ret, "", 1);
}

int tree_snapshot_list(struct tree *tree, struct buf *ret)
{
	return list(tree, true, ret);
}

int tree_snapshot_names(struct tree *tree, struct buf *ret)
{
	return list(tree, false, ret);
}
