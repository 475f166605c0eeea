/*
 * Applies manifests to a clone's catalogue; no data is fetched. The order is that of a recovery
 * point: lost ranges, data, the tree's log that points into it, the roots, and last the removals. Neither a
 * reader nor a restart therefore finds a reference to bytes that the clone lacks.
 */
#include "store/follow/catch_up.h"

#include <errno.h>
#include <stdlib.h>

#include "cloud/manifest/timeline.h"
#include "engine/damage.h"
#include "engine/follow.h"
#include "engine/format.h"
#include "engine/history.h"
#include "engine/locate.h"
#include "store/adapters/segments.h"
#include "store/follow/dormant.h"
#include "store/follow/position.h"

/* NODE may be 0. */
static int describe(const struct manifest_segment *entry, uint32_t node, uint64_t epoch,
		    struct engine_inherited *ret, struct reterr *err)
{
	char uuid[UUID_TEXT_LENGTH + 1];
	const bool fileless = entry->class == CLOUD_CLASS_FILELESS;

	if (entry->class > ENGINE_CLASS_RESTORED && !fileless &&
	    !engine_class_is_tree((enum engine_class)entry->class))
		return reterr_set(err, -EBADMSG, "segment %s has the unknown class %u",
				  uuid_format(&entry->uuid, uuid), entry->class);
	*ret = (struct engine_inherited){
		.uuid = entry->uuid,
		.class = fileless ? ENGINE_CLASS_RESTORED : (enum engine_class)entry->class,
		.fileless = fileless,
		.length = entry->length,
		.created_ns = entry->created_ns,
		.modified_ns = entry->modified_ns,
		.node = node ? node : 1,
		.epoch = epoch < UINT32_MAX ? (uint32_t)epoch : UINT32_MAX,
	};
	return 0;
}

int catch_up_describe(const struct restore_point *point, struct engine_inherited **ret,
		      size_t *ret_count, struct reterr *err)
{
	struct engine_inherited *all = calloc(point->segment_count + 1, sizeof(*all));
	size_t count = 0;

	if (!all)
		return reterr_set(err, -ENOMEM, "out of memory for a list of segments");
	int r = 0;
	for (size_t i = 0; r == 0 && i < point->segment_count; i++) {
		const struct restore_segment *segment = &point->segments[i];
		const struct manifest_segment entry = {
			.uuid = segment->uuid,
			.length = segment->length,
			.class = segment->class,
			.created_ns = segment->created_ns,
			.modified_ns = segment->modified_ns,
		};
		if (entry.length > 0)
			r = describe(&entry, point->root.node, point->position.epoch, &all[count++],
				     err);
	}
	if (r < 0) {
		free(all);
		return r;
	}
	*ret = all;
	*ret_count = count;
	return 0;
}

int catch_up_inherit(struct engine *engine, const struct restore_point *point, struct reterr *err)
{
	struct engine_inherited *all = nullptr;
	size_t count = 0;

	int r = catch_up_describe(point, &all, &count, err);
	if (r == 0)
		r = engine_damage_lose(engine, &point->lost, err);
	if (r == 0)
		r = engine_inherit_all(engine, all, count, err);
	free(all);
	return r;
}

/*
 * A new clone may have bytes that no manifest lists yet. It keeps them, unless a new owner has
 * ended the segment before them.
 */
static bool is_current(struct engine *engine, const struct manifest_segment *entry)
{
	struct engine_segment *segment = engine_segment_find_stored(engine, &entry->uuid);
	struct engine_segment_info info = {.length = 0};

	if (segment)
		engine_segment_info(engine, segment, &info);
	return entry->length == 0 || info.length == entry->length ||
	       (info.length > entry->length && !entry->ended);
}

/* Every manifest repeats the ranges, so those of a segment that is not listed yet can wait. */
static int apply_lost(struct engine *engine, const struct manifest_chain *chain, struct reterr *err)
{
	CLEANUP(segment_ranges_done) struct segment_ranges lost = {};

	for (size_t i = 0; i < chain->newest.lost.count; i++) {
		const struct segment_range *range = &chain->newest.lost.items[i];
		if ((manifest_chain_find(chain, &range->segment) ||
		     engine_segment_find_stored(engine, &range->segment)) &&
		    segment_ranges_add(&lost, range) < 0)
			return reterr_set(err, -ENOMEM, "out of memory for the lost ranges");
	}
	return engine_damage_lose(engine, &lost, err);
}

/* Applies either the segments of the tree's log, which sort by age, or all others. */
static int apply_segments(struct engine *engine, const struct manifest_chain *chain, bool logs,
			  struct reterr *err)
{
	int r = 0;

	for (size_t i = 0; r == 0 && i < chain->count; i++) {
		const struct manifest_segment *entry = &chain->segments[i].segment;
		struct engine_inherited inherited;
		if ((entry->class == SOURCE_CLASS_TREE_LOG) != logs || is_current(engine, entry))
			continue;
		r = describe(entry, chain->newest.root.node, chain->newest.epoch, &inherited, err);
		if (r == 0)
			r = engine_follow_segment(engine, &inherited, err);
	}
	return r;
}

int catch_up_roots(struct engine *engine, const struct source_root *newest,
		   const struct root_history *history, struct reterr *err)
{
	struct engine_root root;

	if (newest->seq == 0)
		return 0;
	int r = store_segments_root(newest, &root, err);
	return r < 0 ? r : engine_history_adopt(engine, history, &root, err);
}

/* A whole state no longer mentions the segments that were removed long ago. */
static int apply_removals(struct engine *engine, const struct manifest_chain *chain,
			  struct reterr *err)
{
	struct engine_segment *segment;
	int r = 0;

	for (size_t i = 0; r == 0 && chain->since > 0 && i < chain->gone; i++) {
		const struct uuid *uuid = &chain->segments[chain->count + i].segment.uuid;
		if (engine_segment_find_stored(engine, uuid))
			r = engine_copy_remove(engine, uuid, err);
	}
	if (chain->since > 0)
		return r;
	for (uint32_t number = 0; r == 0 && (segment = engine_segment_next(engine, number));) {
		const struct uuid *uuid = engine_segment_uuid(segment);
		number = engine_segment_number(segment);
		if (!manifest_chain_find(chain, uuid))
			r = engine_copy_remove(engine, uuid, err);
	}
	return r;
}

static struct attach_store store_of(const struct catch_up *clone)
{
	struct engine_stats stats;

	engine_stats(clone->engine, &stats);
	return (struct attach_store){.role = ATTACH_CLONE,
				     .released = clone->released != nullptr,
				     .path = clone->path,
				     .uuid = stats.store,
				     .block_size = stats.block_size,
				     .claim_from = clone->claim_from,
				     .root_seq = stats.roots_last};
}

static bool is_in_lineage(const struct attach_store *store)
{
	for (size_t i = 0; i < store->lineage.count; i++)
		if (uuid_equal(&store->lineage.writers[i].id, &store->uuid))
			return true;
	return false;
}

/*
 * If no lineage names a former owner, only its segments tell, and catching up erases that
 * sign. A store without a lineage is of a format in which a clone downloaded only metadata.
 */
static int remember_ownership(struct engine *engine, const struct attach_store *store,
			      struct reterr *err)
{
	struct engine_segment_info info = {};
	struct engine_segment *segment;

	if (engine_is_former_owner(engine))
		return 0;
	while ((segment = engine_segment_next(engine, info.number))) {
		engine_segment_info(engine, segment, &info);
		const bool is_data = info.class != ENGINE_CLASS_TREE_LOG &&
				     info.class != ENGINE_CLASS_TREE_RUN;
		if (engine_is_own(segment) || (store->lineage.count == 0 && is_data &&
					       engine_bytes_in(segment, ENGINE_LOCAL) > 0))
			return engine_mark_former_owner(engine, err);
	}
	return 0;
}

/*
 * A former owner guards its data against a later owner's losses, whereas a full clone mirrors them.
 * A lineage cannot tell if it is empty or has forgotten writers.
 */
static bool may_have_owned(struct engine *engine, const struct attach_store *store)
{
	return store->released || store->lineage.count == 0 ||
	       store->lineage.count == LINEAGE_WRITERS_MAX || is_in_lineage(store) ||
	       engine_is_former_owner(engine);
}

/* Moves the position before the state, so that the clone never shows more than it has recorded. */
static int advance(struct catch_up *clone, const struct manifest_chain *chain, struct reterr *err)
{
	const struct cloud_position next = manifest_position(&chain->newest, &chain->hash);
	struct attach_bucket bucket = {.content = ATTACH_NOTHING};
	struct attach_store store = store_of(clone);

	int r = dormant_position(clone->released, &store, err);
	if (r == 0)
		r = lineage_load_intact(clone->path, &store.lineage, err);
	if (r < 0)
		return r;
	if (next.n > 0)
		attach_survey_from(clone->remote, &store, &chain->newest, &chain->hash, &bucket);
	else
		bucket.has_remains = attach_has_remains(clone->remote);
	r = attach_explain(&store, &bucket, attach_decide(&store, &bucket, clone->intent), err);
	if (r < 0)
		clone->applied = 0; /* another manifest may come to have its number */
	else if ((clone->applied == 0 || chain->newest.lost.count > 0) && !is_in_lineage(&store))
		r = remember_ownership(clone->engine, &store, err);
	if (r >= 0 && chain->newest.lost.count > 0 && may_have_owned(clone->engine, &store))
		r = local_data_check_lost(clone->engine, &chain->newest.lost, err);
	return r < 0 || next.n == store.position.n ? r : position_save(clone->path, &next, err);
}

int catch_up_dormant(struct catch_up *clone, struct reterr *err)
{
	if (!clone->released)
		return 0;
	struct attach_store store = store_of(clone);
	struct attach_bucket bucket;
	uint64_t n = 0;

	int r = manifest_find_last(clone->remote, clone->applied, err, &n);
	if (r < 0 || n == 0 || n == clone->applied)
		return r < 0 ? r : n > 0;
	store.seen = n;
	attach_survey(clone->remote, &store, &bucket);
	if (bucket.content != ATTACH_FILESYSTEM)
		return attach_explain(&store, &bucket,
				      attach_decide(&store, &bucket, clone->intent), err);
	store.position = manifest_position(&bucket.newest, &bucket.hash);
	r = dormant_resume(clone->released, clone->remote, &store, UPLOAD_RESUME_CHECK, err);
	if (r <= 0)
		return r;
	r = advance(clone, &(struct manifest_chain){.newest = bucket.newest, .hash = bucket.hash},
		    err);
	if (r < 0)
		return r;
	clone->applied = bucket.newest.n;
	clone->newest = bucket.newest;
	return 1;
}

static int become_clone(struct catch_up *clone, struct reterr *err)
{
	const int r = clone->released ? dormant_end(clone->released, err) : 0;

	if (r == 0)
		clone->released = nullptr;
	return r;
}

/* A lineage may understate the state, so a full disk need not stop the clone. */
static int record_lineage(const struct catch_up *clone, const struct manifest *newest,
			  struct reterr *err)
{
	const struct lineage lineage = timeline_lineage(newest);
	struct reterr why = {};

	const int r = lineage_record(clone->path, &lineage, &why);
	return r == 0 || r == -ENOSPC ? 0 : reterr_set(err, r, "%s", why.text);
}

int catch_up(struct catch_up *clone, struct reterr *err)
{
	CLEANUP(manifest_chain_done) struct manifest_chain chain = {.count = 0};

	int r = catch_up_dormant(clone, err);
	if (r != 0)
		return r < 0 ? r : 0;
	if (clone->released) /* all of its segments must be compared, not only the changed ones */
		clone->applied = 0;
	r = manifest_feed_poll(clone->remote, clone->applied, err, &chain);
	if (r <= 0)
		return r;
	r = advance(clone, &chain, err);
	if (r == 0 && !chain.newest.policy.is_previous)
		r = engine_raise_format(clone->engine, err);
	if (r == 0)
		r = become_clone(clone, err);
	if (r == 0)
		r = local_data_reconcile(clone->engine, &chain, err);
	if (r == 0)
		r = apply_lost(clone->engine, &chain, err);
	if (r == 0)
		r = apply_segments(clone->engine, &chain, false, err);
	if (r == 0)
		r = apply_segments(clone->engine, &chain, true, err);
	if (r == 0)
		r = catch_up_roots(clone->engine, &chain.newest.root, &chain.newest.history, err);
	if (r == 0)
		r = apply_removals(clone->engine, &chain, err);
	if (r == 0)
		r = record_lineage(clone, &chain.newest, err);
	if (r < 0)
		return r;
	clone->applied = chain.newest.n;
	clone->newest = manifest_head(&chain.newest);
	return 0;
}
