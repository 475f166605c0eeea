/* Completes a chain from the listing, and writes the manifest that repairs a remote. */
#include "cloud/manifest/rebuild.h"

#include <errno.h>
#include <stdlib.h>

#include "base/array.h"
#include "cloud/backend/block_list.h"
#include "cloud/manifest/carried.h"

constexpr int CLASS_TREE_DATA = SOURCE_CLASS_TREE_LOG + 1;

/* What the listing shows of one segment. */
struct extent {
	struct uuid uuid;
	uint64_t length; /* the listed bytes, and those that follow without a hole */
	uint64_t end;    /* of its last object */
};

struct census {
	struct manifest_chain *chain;
	struct extent *extents; /* those of the chain's live segments first */
	size_t count, capacity;
	struct reterr *err;
};

static int add_extent(struct census *census, const struct uuid *uuid, uint64_t length)
{
	if (census->count == MANIFEST_CHAIN_SEGMENTS_MAX)
		return reterr_set(census->err, -E2BIG, "the bucket has more than %zu segments",
				  MANIFEST_CHAIN_SEGMENTS_MAX);
	if (ARRAY_APPEND(census, extents, (struct extent){.uuid = *uuid, .length = length}) < 0)
		return reterr_set(census->err, -ENOMEM, "out of memory for a list of segments");
	return 0;
}

/* A recorded lost range needs no object. */
static void pass_lost(const struct manifest_chain *chain, struct extent *extent)
{
	struct segment_range lost = {extent->uuid, extent->length, UINT64_MAX};

	if (segment_ranges_find(&chain->newest.lost, &lost, &lost) && lost.from == extent->length)
		extent->length = lost.to;
}

static int note_object(void *arg, const struct block_object *object)
{
	struct census *census = arg;
	const struct manifest_chain *chain = census->chain;
	const struct uuid *uuid = &object->key.segment;
	const struct chain_segment *listed = manifest_chain_find(chain, uuid);

	if (manifest_chain_is_gone(chain, uuid) ||
	    !block_object_is_possible(object, chain->newest.block_size))
		return 0;
	if (!listed &&
	    (census->count == 0 || !uuid_equal(&census->extents[census->count - 1].uuid, uuid))) {
		int r = add_extent(census, uuid, 0);
		if (r < 0)
			return r;
	}
	struct extent *extent =
		&census->extents[listed ? (size_t)(listed - chain->segments) : census->count - 1];
	pass_lost(chain, extent);
	if (object->from <= extent->length && object->to > extent->length)
		extent->length = object->to;
	if (object->to > extent->end)
		extent->end = object->to;
	return 0;
}

/* ENTRY is older than a lost manifest, which may have extended or removed its segment. */
static void update(struct manifest_segment *entry, const struct extent *extent)
{
	/* File data stays, as a hole: the tree knows whether it is still in use. */
	entry->gone = extent->end == 0 && entry->class != CLASS_TREE_DATA;
	if (!entry->ended && extent->length > entry->length) {
		entry->length = extent->length;
		entry->summed = false;
	}
}

/* A hole usually marks an interrupted upload. Expiry takes the first objects, and the full list too. */
static uint64_t length_of_unlisted(const struct manifest_chain *chain, const struct extent *extent)
{
	return extent->length == 0 && chain->since > 0 ? extent->end : extent->length;
}

/* Adds the segments that a lost manifest may have listed, and that consist of one lost range. */
static int add_wholly_lost(struct manifest_chain *chain, struct manifest *found, struct reterr *err)
{
	found->segment_count = 0;
	for (size_t i = 0; chain->gap > 0 && i < chain->newest.lost.count; i++) {
		const struct segment_range *lost = &chain->newest.lost.items[i];
		if (lost->from == 0)
			found->segments[found->segment_count++] = (struct manifest_segment){
				.uuid = lost->segment, .length = lost->to};
	}
	return manifest_chain_add(chain, found->segments, found->segment_count, err);
}

static int apply(const struct census *census)
{
	struct manifest_chain *chain = census->chain;
	struct manifest found = {};

	found.segments = calloc(census->count - chain->count + chain->newest.lost.count + 1,
				sizeof(*found.segments));
	if (!found.segments)
		return reterr_set(census->err, -ENOMEM, "out of memory for a list of segments");
	for (size_t i = 0; i < census->count; i++) {
		struct extent *extent = &census->extents[i];
		pass_lost(chain, extent);
		if (i < chain->count && chain->segments[i].n < chain->gap)
			update(&chain->segments[i].segment, extent);
		else if (i >= chain->count && length_of_unlisted(chain, extent) > 0)
			found.segments[found.segment_count++] = (struct manifest_segment){
				.uuid = extent->uuid, .length = length_of_unlisted(chain, extent)};
	}
	int r = manifest_chain_add(chain, found.segments, found.segment_count, census->err);
	if (r == 0)
		r = add_wholly_lost(chain, &found, census->err);
	manifest_done(&found);
	return r;
}

int rebuild_chain(struct block_store *store, struct reterr *err, struct manifest_chain *ret)
{
	struct manifest_chain chain = {};
	struct census census = {.chain = &chain, .err = err};

	int r = manifest_chain_read_left(store, err, &chain);
	for (size_t i = 0; r == 0 && i < chain.count; i++)
		r = add_extent(&census, &chain.segments[i].segment.uuid,
			       chain.segments[i].segment.length);
	if (r == 0)
		r = block_list_segment(store, nullptr, "", note_object, &census, err);
	if (r == 0)
		r = apply(&census);
	free(census.extents);
	if (r < 0)
		manifest_chain_done(&chain);
	else
		*ret = chain;
	return r;
}

/* ---- The repair ---- */

/* Lists all segments if the chain is broken, and otherwise those that it lacks or has shorter. */
static int list_segments(const struct restore_point *point, struct manifest *claim)
{
	claim->since = point->gap > 0 ? 0 : point->manifest;
	claim->segments = calloc(point->segment_count + 1, sizeof(*claim->segments));
	if (!claim->segments)
		return -ENOMEM;
	for (size_t i = 0; i < point->segment_count; i++) {
		const struct restore_segment *segment = &point->segments[i];
		if (segment->length > 0 && (claim->since == 0 || segment->unlisted ||
					    segment->length > segment->length_manifest))
			claim->segments[claim->segment_count++] = (struct manifest_segment){
				.uuid = segment->uuid,
				.length = segment->length,
				.class = segment->class,
				.ended = segment->ended,
				.summed = segment->summed &&
					  segment->length == segment->length_manifest,
				.sum = segment->sum,
				.created_ns = segment->created_ns,
				.modified_ns = segment->modified_ns,
			};
	}
	return 0;
}

int rebuild_claim(struct block_store *store, const struct restore_point *point,
		  const struct timeline_writer *writer, struct reterr *err)
{
	CLEANUP(manifest_done) struct manifest last = {};
	struct hash hash;

	int r = manifest_get_until(store, point->manifest, err, &last, &hash, nullptr);
	/* A carried delta whose object is corrupt is among the lost ranges. */
	for (size_t i = 0; (r >= 0 || r == -EEXIST) && i < last.carried_count; i++)
		r = carried_put(store, &last.carried[i], err);
	if (r < 0 && r != -EEXIST)
		return r;

	CLEANUP(manifest_done) struct manifest claim = manifest_head(&last);
	claim.root = point->root;
	claim.lineage = point->lineage;
	r = list_segments(point, &claim);
	if (r == 0)
		r = root_history_copy(&point->history, &claim.history);
	if (r == 0)
		r = segment_ranges_add_all(&claim.lost, &last.lost);
	if (r == 0)
		r = segment_ranges_add_all(&claim.lost, &point->lost);
	if (r == -E2BIG || claim.segment_count > MANIFEST_SEGMENTS_MAX)
		return reterr_set(err, -E2BIG,
				  "one manifest cannot describe its state: use `protofs restore`");
	if (r < 0)
		return reterr_set(err, r, "out of memory for a manifest");
	r = timeline_append(store, &point->position, &claim, writer, err);
	return r != -EEXIST
		       ? r
		       : reterr_set(
				 err, -EBUSY,
				 "another store still writes to the bucket, and may have the missing "
				 "data: run `protofs scrub --cloud` there, or unmount it and try again");
}
