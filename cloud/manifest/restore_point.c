/* Finds the newest restorable state of a remote, by matching its objects with its manifests. */
#include "cloud/manifest/coverage.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/compare.h"
#include "base/model/remedy.h"
#include "base/model/remnant.h"
#include "cloud/cloud.h"
#include "cloud/manifest/carried.h"
#include "cloud/manifest/rebuild.h"
#include "cloud/manifest/segment_cover.h"
#include "cloud/manifest/timeline.h"

struct restore_segment *restore_point_segment(const struct restore_point *point,
					      const struct uuid *uuid)
{
	return SEARCH(uuid, point->segments, point->segment_count, compare_uuids);
}

int restore_point_lose(struct restore_point *point, const struct segment_range *range,
		       struct reterr *err)
{
	struct restore_segment *segment = restore_point_segment(point, &range->segment);
	struct segment_range all = *range, known;
	int r = 0;

	if (!segment || all.from >= segment->length)
		return 0;
	if (all.to > segment->length)
		all.to = segment->length;
	if (all.from < segment->length_manifest)
		segment->summed = false;
	struct segment_range rest = all;
	for (; r == 0 && segment_ranges_find(&point->lost, &rest, &known); rest.from = known.to)
		r = segment_ranges_add(
			&point->missing,
			&(struct segment_range){rest.segment, rest.from, known.from});
	if (r == 0)
		r = segment_ranges_add(&point->missing, &rest);
	if (r == 0)
		r = segment_ranges_add(&point->lost, &all);
	return r < 0 ? segment_cover_refuse_ranges(r, err) : 0;
}

static int fill_lost(const struct manifest_chain *chain, const struct coverage *found,
		     struct restore_point *point, struct reterr *err)
{
	const struct segment_ranges *recorded = &chain->newest.lost, *missing = &found->missing;
	int r = 0;

	for (size_t i = 0; r == 0 && i < recorded->count; i++)
		r = restore_point_lose(point, &recorded->items[i], err);
	segment_ranges_done(&point->missing);
	for (size_t i = 0; r == 0 && i < missing->count; i++)
		r = restore_point_lose(point, &missing->items[i], err);
	for (size_t i = 0; i < point->segment_count && !chain->has_metadata; i++) {
		const struct restore_segment *segment = &point->segments[i];
		point->unverifiable +=
			segment->length - (segment->summed ? segment->length_manifest : 0);
	}
	point->has_metadata = chain->has_metadata;
	if (!chain->has_metadata)
		point->unverifiable -= segment_ranges_bytes(&point->lost);
	return r;
}

static int fill(const struct manifest_chain *chain, const struct coverage *found,
		struct reterr *err, struct restore_point *ret)
{
	struct restore_segment *segments = calloc(chain->count + 1, sizeof(*segments));
	if (!segments)
		return reterr_set(err, -ENOMEM, "out of memory for a list of segments");
	for (size_t i = 0; i < chain->count; i++) {
		const struct manifest_segment *said = &chain->segments[i].segment;
		segments[i] = (struct restore_segment){
			.uuid = said->uuid,
			.class = said->class,
			.ended = said->ended,
			/* Ignore what another owner uploaded past the segment's end. */
			.length = said->ended ? said->length : found->segments[i].length,
			.length_manifest = said->length,
			.unlisted = chain->segments[i].n == 0,
			.summed = said->summed,
			.sum = said->sum,
			.created_ns = said->created_ns,
			.modified_ns = said->modified_ns,
		};
	}
	*ret = (struct restore_point){
		.manifest = chain->newest.n,
		.time_ns = chain->newest.point_ns,
		.released = chain->newest.mark == MARK_RELEASED,
		.owner = chain->newest.owner,
		.lineage = timeline_lineage_for(chain, nullptr),
		.position = manifest_position(&chain->newest, &chain->hash),
		.block_size = chain->newest.block_size,
		.policy = chain->newest.policy,
		.root = chain->newest.root,
		.segments = segments,
		.segment_count = chain->count,
		.damage = found->damage,
		.gap = chain->gap,
		.omitted = found->omitted,
		.trusted = found->trusted,
	};
	memcpy(ret->owner_name, chain->newest.host, sizeof(chain->newest.host));
	if (root_history_copy(&chain->newest.history, &ret->history) < 0)
		return reterr_set(err, -ENOMEM, "out of memory for the earlier roots");
	return fill_lost(chain, found, ret, err);
}

/* A corrupt newest manifest keeps its number, since only the next one fences its writer. */
static int move_to_gap(struct block_store *store, struct restore_point *point, struct reterr *err)
{
	char key[BLOCK_KEY_MAX + 1];
	struct block_head head = {};

	int r = block_store_head(store, block_key_of_manifest(point->gap, key), &head, err);
	if (r < 0 && r != -EBADMSG)
		return r;
	point->manifest = point->position.n = point->gap;
	point->position.hash = head.hash;
	point->position.epoch++; /* it may have been a claim */
	return 0;
}

/* The root must point into listed bytes. */
static int check_root(const struct restore_point *point, struct reterr *err)
{
	const struct source_root *root = &point->root;
	const struct restore_segment *segment = restore_point_segment(point, &root->segment);
	char uuid[UUID_TEXT_LENGTH + 1];

	if (root->seq == 0 || (segment && root->offset < segment->length_manifest))
		return 0;
	for (size_t i = 0; i < point->segment_count; i++)
		if (uuid_is_remnant_of(&point->segments[i].uuid, &root->segment))
			return 0;
	return reterr_set(err, -EBADMSG,
			  "manifest %" PRIu64 " has root %s/%" PRIu64
			  ", which is outside the recorded segments",
			  point->manifest, uuid_format(&root->segment, uuid), root->offset);
}

int restore_point_refuse(const char *why, struct reterr *err)
{
	return remedy_add(err, reterr_set(err, -EBADMSG, "%s", why), REMEDY_SALVAGE);
}

/* Where the segments of a point end. */
enum extent {
	EXTENT_LISTED,
	EXTENT_UPLOADED, /* with the objects that were uploaded after the manifest */
	EXTENT_REBUILT,  /* likewise, and the root may point anywhere */
};

static int find(struct block_store *store, const struct manifest_chain *chain,
		const struct coverage_query *query, enum extent extent, struct reterr *err,
		struct restore_point *ret)
{
	CLEANUP(coverage_done) struct coverage found = {};
	struct restore_point point = {.manifest = 0};

	/* A later manifest that is corrupt may have finished the restore. */
	if (chain->newest.mark == MARK_RESTORING && chain->gap <= chain->newest.n)
		return reterr_set(err, -EINPROGRESS,
				  "the bucket holds an unfinished restore by host %s. If that has "
				  "stopped, run `protofs destroy URL`, and repeat it",
				  chain->newest.host);
	int r = coverage_find(store, chain, query, err, &found);
	/*
	 * A sample has only some of the later objects. A successor would also have to download their
	 * whole segments, for the new checksums.
	 */
	if (found.trusted > 0 && !found.saw_all)
		extent = EXTENT_LISTED;
	for (size_t i = 0; r == 0 && extent == EXTENT_LISTED && i < chain->count; i++)
		found.segments[i].length = chain->segments[i].segment.length;
	if (r == 0)
		r = fill(chain, &found, err, &point);
	if (r == 0 && point.gap > point.manifest)
		r = move_to_gap(store, &point, err);
	if (r == 0 && extent != EXTENT_REBUILT)
		r = check_root(&point, err);
	if (r < 0) {
		restore_point_done(&point);
		return r;
	}
	*ret = point;
	return 0;
}

static int find_newest(struct block_store *store, const struct coverage_query *query,
		       struct reterr *err, struct restore_point *ret)
{
	CLEANUP(manifest_chain_done) struct manifest_chain chain = {.count = 0};
	struct reterr why = {};

	int r = manifest_chain_read(store, &why, &chain);
	if (r == 0)
		r = carried_compare(store, &chain.newest, &why);
	if (r == 0)
		r = find(store, &chain, query, EXTENT_UPLOADED, &why, ret);
	if (r < 0 && err)
		*err = why;
	return r == -EBADMSG ? restore_point_refuse(why.text, err) : r;
}

int restore_point_find(struct block_store *store, bool check_tails, struct reterr *err,
		       struct restore_point *ret)
{
	const struct coverage_query query = {.scope = COVERAGE_ALL, .check_tails = check_tails};

	const int r = find_newest(store, &query, err, ret);
	if (r < 0 || ret->damage.code == 0)
		return r;
	restore_point_done(ret);
	return restore_point_refuse(ret->damage.text, err);
}

int restore_point_find_holes(struct block_store *store, unsigned flags, struct reterr *err,
			     struct restore_point *ret)
{
	const struct coverage_query query = {.scope = flags & RESTORE_BOUNDED ? COVERAGE_BOUNDED
									      : COVERAGE_ALL,
					     .holes = COVERAGE_EVERY_HOLE,
					     .check_tails = flags & RESTORE_CHECK_TAILS};

	return find_newest(store, &query, err, ret);
}

int restore_point_find_left(struct block_store *store, struct reterr *err,
			    struct restore_point *ret)
{
	const struct coverage_query query = {.scope = COVERAGE_ALL, .holes = COVERAGE_EVERY_HOLE};
	CLEANUP(manifest_chain_done) struct manifest_chain chain = {.count = 0};

	int r = rebuild_chain(store, err, &chain);
	return r < 0 ? r : find(store, &chain, &query, EXTENT_REBUILT, err, ret);
}

int restore_point_of(struct block_store *store, const struct manifest_chain *chain,
		     const struct coverage_query *query, struct reterr *err,
		     struct restore_point *ret)
{
	return find(store, chain, query, EXTENT_LISTED, err, ret);
}

void restore_point_done(struct restore_point *point)
{
	free(point->segments);
	point->segments = nullptr;
	point->segment_count = 0;
	root_history_done(&point->history);
	segment_ranges_done(&point->lost);
	segment_ranges_done(&point->missing);
}
