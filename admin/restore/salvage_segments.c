/* Learns from the contents of a bucket's segments what their lost manifests said. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "admin/restore/salvage.h"
#include "base/le.h"
#include "cloud/backend/block_list.h"
#include "engine/engine.h"
#include "engine/part/class.h"
#include "store/adapters/segments.h"
#include "store/follow/catch_up.h"
#include "store/remote/cloud.h"
#include "store/store.h"
#include "tree/loss.h"
#include "tree/lsm/log_header.h"

static bool is_before(const struct uuid *a, const struct uuid *b)
{
	return memcmp(a, b, sizeof(*a)) < 0;
}

/* ---- Classes ---- */

/* The first bytes of a segment, as far as they are readable. */
struct start {
	struct block_store *remote;
	struct reterr err;
	uint8_t bytes[ENGINE_FRAME_HEADER_SIZE + LOG_HEADER_SIZE_MAX];
	size_t size;
	bool complete;
};

static int read_object(void *arg, const struct block_object *object)
{
	struct start *start = arg;
	size_t got = 0;

	start->complete = object->from > start->size || start->size == sizeof(start->bytes);
	if (start->complete)
		return -ERANGE;
	if (object->to <= start->size)
		return 0;
	int r = block_store_get_range(start->remote, object->text, start->bytes + start->size,
				      sizeof(start->bytes) - start->size,
				      start->size - object->from, &got, &start->err);
	start->size += r == 0 ? got : 0;
	return salvage_is_damage(r) ? 0 : r;
}

/* Atoms count as imported, as after a restore. */
static uint8_t class_of(const struct start *start, const struct uuid *uuid)
{
	const enum engine_class class = start->size >= ENGINE_FRAME_HEADER_SIZE
						? class_by_first_frame(uuid, start->bytes)
						: ENGINE_CLASS_RESTORED;

	return engine_class_is_tree(class) || class == ENGINE_CLASS_META ? (uint8_t) class : CLOUD_CLASS_FILELESS;
}

static bool has_bytes(const struct restore_point *point, const struct uuid *uuid, uint64_t length)
{
	const struct restore_segment *segment = restore_point_segment(point, uuid);
	return segment && segment->length > 0 && segment->length >= length;
}

/*
 * A mount follows the newest log. An unlisted one may come from a fenced owner, and would then hide
 * the changes in LISTED; or from an interrupted upload, and lack what it builds on.
 */
static bool continues(const struct restore_point *point, const struct start *start,
		      const struct uuid *listed)
{
	const uint64_t size = load_le64(start->bytes);
	struct log_header header;

	if (size > start->size - ENGINE_FRAME_HEADER_SIZE ||
	    log_header_parse((struct slice){start->bytes + ENGINE_FRAME_HEADER_SIZE, (size_t)size},
			     &header) < 0 ||
	    is_before(&header.previous, listed))
		return false;
	for (unsigned i = 0; i < header.run_count; i++)
		if (!has_bytes(point, &header.runs[i].uuid, header.runs[i].length))
			return false;
	/* After a checkpoint, the previous log may have been collected before its upload. */
	const struct restore_segment *previous = restore_point_segment(point, &header.previous);
	if (is_before(&header.previous, &header.replay.segment))
		return !previous || previous->length > 0;
	return has_bytes(point, &header.previous, header.previous_end);
}

/* The newest listed segment of the tree that has CLASS, or nullptr. */
static const struct uuid *newest_listed(const struct restore_point *point, uint8_t class)
{
	for (size_t i = point->segment_count; i-- > 0;) {
		const struct restore_segment *segment = &point->segments[i];
		if (!segment->unlisted && segment->class == class &&
		    uuid_is_ordered(&segment->uuid))
			return &segment->uuid;
	}
	return nullptr;
}

int salvage_classify(struct block_store *remote, struct restore_point *point, struct reterr *err)
{
	const struct uuid *log = newest_listed(point, ENGINE_CLASS_TREE_LOG);
	/* The logs of a restored store have no class, and any that has one would outrank them. */
	const bool restored = !log && newest_listed(point, CLOUD_CLASS_FILELESS);

	for (size_t i = 0; i < point->segment_count; i++) {
		struct restore_segment *segment = &point->segments[i];
		if (!segment->unlisted)
			continue;
		struct start start = {.remote = remote};
		int r = block_list_segment(remote, &segment->uuid, "", read_object, &start,
					   &start.err);
		if (r < 0 && !start.complete)
			return reterr_set(err, r, "%s", store_why(&start.err, r));
		segment->class = class_of(&start, &segment->uuid);
		if (segment->class != ENGINE_CLASS_TREE_LOG)
			continue;
		if (restored)
			segment->class = CLOUD_CLASS_FILELESS;
		if (log && is_before(log, &segment->uuid) && !continues(point, &start, log))
			segment->length = segment->length_manifest = 0;
	}
	return 0;
}

/* ---- Segments that only the tree remembers ---- */

int salvage_open(struct store_cloud *cloud, const struct restore_point *point, struct reterr *err,
		 struct store *ret)
{
	const struct engine_options options = {.reader = store_cloud_reader(cloud)};

	int r = store_begin_memory(STORE_MEMORY_SIZE_DEFAULT, nullptr, err, ret);
	if (r == 0)
		r = store_open(ret, &options, err);
	if (r == 0)
		r = catch_up_inherit(ret->engine, point, err);
	if (r < 0)
		store_abandon(ret);
	return r;
}

static int find_referenced(struct store_cloud *cloud, const struct restore_point *point,
			   struct segment_ranges *ret, struct reterr *err)
{
	const struct tree_options options = {.no_flusher = true, .assume_data = true};
	struct reterr why = {};
	struct store store;
	struct tree *tree;

	int r = salvage_open(cloud, point, err, &store);
	if (r < 0)
		return r;
	r = tree_open(store.engine, &options, &why, &tree);
	if (r == 0) {
		r = tree_missing(tree, ret);
		(void)tree_close(tree, nullptr); /* it was only read */
	}
	store_abandon(&store);
	return r < 0 ? reterr_set(err, r, "cannot read the files' metadata: %s", store_why(&why, r))
		     : 0;
}

static int insert_lost(struct restore_point *point, const struct segment_range *range,
		       struct reterr *err)
{
	struct restore_segment *all =
		reallocarray(point->segments, point->segment_count + 1, sizeof(*all));
	if (!all)
		return reterr_set(err, -ENOMEM, "out of memory for a list of segments");
	point->segments = all;
	size_t at = point->segment_count++;
	for (; at > 0 && is_before(&range->segment, &all[at - 1].uuid); at--)
		all[at] = all[at - 1];
	all[at] = (struct restore_segment){.uuid = range->segment,
					   .class = CLOUD_CLASS_FILELESS,
					   .length = range->to,
					   .length_manifest = range->to,
					   .unlisted = true};
	return restore_point_lose(point, &(struct segment_range){range->segment, 0, range->to},
				  err);
}

/* A segment that is newer than all listed ones may never have been uploaded. */
int salvage_add_vanished(struct store_cloud *cloud, struct restore_point *point, struct reterr *err)
{
	CLEANUP(segment_ranges_done) struct segment_ranges referenced = {};
	struct uuid newest = {{}};

	for (size_t i = 0; i < point->segment_count; i++)
		if (!point->segments[i].unlisted && uuid_is_ordered(&point->segments[i].uuid))
			newest = point->segments[i].uuid;
	int r = find_referenced(cloud, point, &referenced, err);
	for (size_t i = referenced.count; r == 0 && i-- > 0;) {
		const struct segment_range *range = &referenced.items[i];
		if (is_before(&range->segment, &newest) &&
		    !restore_point_segment(point, &range->segment))
			r = insert_lost(point, range, err);
	}
	return r;
}
