/* Implements segment_source and segment_sink on an engine, for upload and replication. */
#include "store/adapters/segments.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "cloud/cloud.h"
#include "engine/barrier.h"
#include "engine/budget.h"
#include "engine/changes.h"
#include "engine/damage.h"
#include "engine/history.h"
#include "engine/locate.h"
#include "engine/pace.h"
#include "engine/resident.h"
#include "engine/retention.h"
#include "engine/ship.h"
#include "engine/tier.h"

constexpr int SUMS_BATCH = 64;
constexpr int SMALL_FILES_PART = 4;

static struct engine *engine_of(struct segment_source *source)
{
	return ((struct store_segments *)source)->engine;
}

static void describe_root(const struct engine_root *root, struct source_root *ret)
{
	*ret = (struct source_root){
		.seq = root->seq,
		.segment = root->pointer.segment,
		.offset = root->pointer.offset,
		.time_ns = root->time_ns,
		.node = root->node,
		.payload_size = root->payload_size,
	};
	static_assert((int)CLOUD_CLASS_FOREIGN == (int)ENGINE_CLASS_FOREIGN,
		      "the class of a client");
	static_assert(sizeof(ret->payload) == sizeof(root->payload), "the payload of a root");
	memcpy(ret->payload, root->payload, root->payload_size);
}

int store_segments_root(const struct source_root *root, struct engine_root *ret, struct reterr *err)
{
	*ret = (struct engine_root){
		.seq = root->seq,
		.pointer = {.segment = root->segment, .offset = root->offset},
		.time_ns = root->time_ns,
		.node = root->node,
		.payload_size = root->payload_size,
	};
	if (root->payload_size > sizeof(ret->payload))
		return reterr_set(err, -EBADMSG, "root %" PRIu64 " is damaged", root->seq);
	memcpy(ret->payload, root->payload, root->payload_size);
	return 0;
}

static void source_root(struct segment_source *source, struct source_root *ret)
{
	struct engine_root root;

	*ret = (struct source_root){};
	if (engine_root_current(engine_of(source), &root) == 0)
		describe_root(&root, ret);
}

static int source_root_at(struct segment_source *source, uint64_t seq, struct source_root *ret,
			  struct reterr *err)
{
	struct engine_root root;
	int r = engine_logged_root(engine_of(source), seq, &root);

	if (r < 0)
		return reterr_set(err, r, "root %" PRIu64 " is not kept", seq);
	describe_root(&root, ret);
	return 0;
}

static uint64_t source_root_first(struct segment_source *source)
{
	return engine_logged_first(engine_of(source));
}

static int source_root_history(struct segment_source *source, uint64_t from, uint64_t to,
			       struct root_history *history)
{
	return engine_history_read(engine_of(source), from, to, history);
}

static uint64_t source_root_oldest(struct segment_source *source)
{
	uint64_t first, last;

	engine_root_range(engine_of(source), &first, &last);
	return first;
}

/* ---- Segments ------------------------------------------------------------------------------- */

/* A segment that is still being imported is hidden, since the import may be aborted. */
static bool is_importing(const struct engine_segment_info *info)
{
	return info->class == ENGINE_CLASS_RESTORED && info->state != ENGINE_SEGMENT_SEALED &&
	       info->epoch <= 1; /* a replica counts as it grows */
}

static uint64_t readable(const struct engine_segment_info *info)
{
	return is_importing(info) ? 0 : info->length;
}

/* The length that may be uploaded. */
static uint64_t uploadable_length(const struct engine_segment_info *info)
{
	if (is_importing(info))
		return 0;
	return info->durable;
}

static_assert((int)SOURCE_CLASS_TREE_LOG == (int)ENGINE_CLASS_TREE_LOG, "the class of the log");

static uint8_t class_of(const struct engine_segment_info *info)
{
	bool fileless = info->class == ENGINE_CLASS_RESTORED && !info->small_files;
	return fileless ? CLOUD_CLASS_FILELESS : (uint8_t)info->class;
}

/* Returns false if SEGMENT has been deleted since its lookup. */
static bool describe(struct engine *e, struct engine_segment *segment, struct source_segment *ret)
{
	struct engine_segment_info info;

	engine_segment_info(e, segment, &info);
	*ret = (struct source_segment){
		.uuid = info.uuid,
		.number = info.number,
		.node = info.node,
		.class = class_of(&info),
		.foreign = info.class == ENGINE_CLASS_FOREIGN,
		.final = info.final,
		.inherited = info.inherited,
		.durable = uploadable_length(&info),
		.length = readable(&info),
		.created_ns = info.created_ns,
		.modified_ns = info.modified_ns,
	};
	return info.state != ENGINE_SEGMENT_REMOVED;
}

static bool source_next(struct segment_source *source, uint32_t after, struct source_segment *ret)
{
	struct engine *e = engine_of(source);
	struct engine_segment *segment;

	/* Empty segments are listed too: callers resume after the last number that they saw. */
	for (; (segment = engine_segment_next(e, after)); after = ret->number)
		if (describe(e, segment, ret))
			return true;
	return false;
}

static bool source_find(struct segment_source *source, const struct uuid *uuid,
			struct source_segment *ret)
{
	struct engine_segment *segment = engine_segment_find_stored(engine_of(source), uuid);
	struct engine_segment_info info;

	if (!segment)
		return false;
	engine_segment_info(engine_of(source), segment, &info);
	if (is_importing(&info))
		return false;
	return describe(engine_of(source), segment, ret);
}

static bool source_removed(struct segment_source *source, const struct uuid *uuid)
{
	return !engine_segment_find_stored(engine_of(source), uuid);
}

static uint64_t source_removals(struct segment_source *source)
{
	return engine_segments_removed(engine_of(source));
}

static int source_changes(struct segment_source *source, uint64_t *cursor,
			  segment_source_change_fn *fn, void *arg)
{
	return engine_changes(engine_of(source), cursor, fn, arg);
}

static int no_segment(const struct uuid *uuid, struct reterr *err)
{
	char text[UUID_TEXT_LENGTH + 1];
	return reterr_set(err, -ENOENT, "segment %s was removed", uuid_format(uuid, text));
}

static int read_segment(struct engine *e, const struct uuid *uuid, void *data, size_t size,
			uint64_t offset, unsigned flags, size_t *ret, struct reterr *err)
{
	struct engine_segment *segment = engine_segment_find_readable(e, uuid);
	struct engine_segment_info info;

	if (!segment)
		return no_segment(uuid, err);
	engine_segment_info(e, segment, &info);
	uint64_t there = readable(&info);
	uint64_t left = offset < there ? there - offset : 0;
	*ret = 0;
	if (left == 0)
		return 0;
	return engine_read(e, segment, data, left < size ? (size_t)left : size, offset,
			   flags | ENGINE_READ_FILL | ENGINE_READ_UNTOUCHED, ret, err);
}

/* Commits wait for the reads of replication, and with durability=cloud for those of the upload. */
static bool is_bulk_read(struct segment_source *source, size_t size)
{
	constexpr int BULK_SIZE_MIN = 128 << 10;

	return size >= BULK_SIZE_MIN &&
	       ((struct store_segments *)source)->listener != ENGINE_LISTENER_CLUSTER &&
	       engine_barrier_block_size(engine_of(source)) == 0;
}

static bool is_recent(struct engine *e, const struct uuid *uuid, uint64_t offset)
{
	struct engine_segment *segment = engine_segment_find_readable(e, uuid);
	return segment && engine_is_recent(segment, offset);
}

static int source_read(struct segment_source *source, const struct uuid *uuid, void *data,
		       size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	struct engine *e = engine_of(source);

	if (is_bulk_read(source, size) && !is_recent(e, uuid, offset))
		engine_pace(e, size);
	return read_segment(e, uuid, data, size, offset, ENGINE_READ_RECENT, ret, err);
}

static int source_read_own(struct segment_source *source, const struct uuid *uuid, void *data,
			   size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	if (is_bulk_read(source, size))
		engine_pace(engine_of(source), size);
	return read_segment(engine_of(source), uuid, data, size, offset, ENGINE_READ_DISK, ret,
			    err);
}

static int source_read_local(struct segment_source *source, const struct uuid *uuid, void *data,
			     size_t size, uint64_t offset, size_t *ret, struct reterr *err)
{
	return read_segment(engine_of(source), uuid, data, size, offset, ENGINE_READ_LOCAL, ret,
			    err);
}

static bool source_here(struct segment_source *source, const struct uuid *uuid, uint64_t from,
			uint64_t to)
{
	struct engine_segment *segment = engine_segment_find_readable(engine_of(source), uuid);
	return segment && engine_is_here(segment, from, to);
}

static int source_sums(struct segment_source *source, const struct uuid *uuid, uint64_t from,
		       uint64_t length, struct hash *hashes, size_t count, size_t *ret)
{
	struct engine *e = engine_of(source);
	struct engine_segment *segment = engine_segment_find_readable(e, uuid);
	struct engine_sum sums[SUMS_BATCH];
	size_t done = 0;

	if (!segment)
		return -ENOENT;
	while (done < count) {
		size_t want = count - done < SUMS_BATCH ? count - done : SUMS_BATCH;
		size_t n = 0;
		int r = engine_sums(e, segment, from, length, sums, want, &n);
		if (r < 0)
			return r;
		for (size_t i = 0; i < n; i++) {
			if (sums[i].length < SOURCE_SUM_SIZE)
				goto out; /* the last one, of less than a MiB */
			hashes[done++] = sums[i].hash;
			from = sums[i].offset + sums[i].length;
		}
		if (n < want)
			break;
	}
out:
	*ret = done;
	return 0;
}

static int source_first_frame(struct segment_source *source, const struct uuid *uuid, uint64_t from,
			      uint64_t to, uint64_t *ret)
{
	struct engine *e = engine_of(source);
	struct engine_segment *segment = engine_segment_find_readable(e, uuid);
	struct engine_segment_info info;
	struct engine_frame frame;
	size_t count = 0;

	if (!segment)
		return -ENOENT;
	int r = engine_recent_frames(e, segment, from, &frame, 1, &count);
	if (r < 0)
		return r;
	uint64_t begin = frame.offset;
	if (count == 0) {
		/* The header of an incomplete frame also counts. */
		engine_segment_info(e, segment, &info);
		begin = info.frames_end;
		if (info.frames_bad || begin < from || begin >= info.length ||
		    engine_damage_find(e, ENGINE_DAMAGE_LOST,
				       &(struct segment_range){*uuid, 0, begin}, nullptr))
			return -ENOENT;
	}
	if (begin >= to)
		return -ENOENT;
	*ret = begin;
	return 0;
}

static size_t source_boundaries(struct segment_source *source, const struct uuid *uuid,
				uint64_t from, uint64_t *offsets, size_t count)
{
	constexpr int BATCH = 512;
	struct engine *e = engine_of(source);
	struct engine_segment *segment = engine_segment_find_readable(e, uuid);
	struct engine_frame frames[BATCH];
	size_t n = 0;

	if (!segment || !engine_is_indexable(segment) ||
	    engine_bytes_in(segment, ENGINE_ABSENT) > 0 ||
	    engine_recent_frames(e, segment, from, frames, count <= BATCH ? count - 1 : BATCH, &n) <
		    0 ||
	    n == 0 || engine_segment_find_readable(e, uuid) != segment /* compacted meanwhile */)
		return 0;
	for (size_t i = 0; i < n; i++)
		offsets[i] = frames[i].offset;
	offsets[n] = frames[n - 1].offset + ENGINE_FRAME_HEADER_SIZE + frames[n - 1].size;
	return n + 1;
}

static int source_lost(struct segment_source *source, struct segment_ranges *ret)
{
	return engine_damage_list(engine_of(source), ENGINE_DAMAGE_LOST, ret);
}

static void source_note_missing(struct segment_source *source, const struct segment_range *range)
{
	engine_damage_note(engine_of(source), range);
}

static void source_listen(struct segment_source *source, segment_source_changed_fn *fn, void *arg)
{
	const struct store_segments *segments = (struct store_segments *)source;
	engine_listen_as(segments->engine, segments->listener, fn, arg);
}

/* ---- The journal ---------------------------------------------------------------------------- */

constexpr int RECORD_MAX = SOURCE_RECORD_MAX;
static_assert(RECORD_MAX == ENGINE_JOURNAL_RECORD_MAX, "records of the journal");

static int source_journal_load(struct segment_source *source, segment_source_record_fn *fn,
			       void *arg, struct reterr *err)
{
	return engine_journal_load(engine_of(source), fn, arg, err);
}

static int source_journal_append(struct segment_source *source, const void *record, size_t size,
				 struct reterr *err)
{
	return engine_journal_append(engine_of(source), record, size, err);
}

static int source_journal_replace(struct segment_source *source, const void *const *records,
				  const size_t *sizes, size_t count, struct reterr *err)
{
	return engine_journal_replace(engine_of(source), records, sizes, count, err);
}

/* ---- The disk ------------------------------------------------------------------------------- */

/* Lists eviction candidates. If open parts take most of the space, they are sealed first. */
static size_t sealed_parts(struct engine *e, struct engine_part *parts, size_t count)
{
	size_t n = engine_parts(e, parts, count);
	uint64_t bytes = 0;

	for (size_t i = 0; i < n; i++)
		bytes += parts[i].size;
	if (n == count || 2 * bytes >= engine_disk_evictable(e))
		return n;
	/* What cannot be sealed now is reported by the engine. */
	(void)engine_seal_large(e, nullptr);
	return engine_parts(e, parts, count);
}

bool store_segments_is_metadata(const struct engine_segment_info *info)
{
	return info->small_files || info->class == ENGINE_CLASS_TREE_RUN ||
	       info->class == ENGINE_CLASS_TREE_LOG;
}

static bool of_small_files(struct engine *e, const struct engine_part *part)
{
	struct engine_segment_info info;

	engine_segment_info(e, part->segment, &info);
	return store_segments_is_metadata(&info);
}

/*
 * Returns how many of PARTS may be evicted. Auxiliary files and the small files in checkpointed log
 * segments come last, and stay until they take a quarter of the store, or a backlog needs their space.
 */
static size_t without_small_files(struct engine *e, const struct engine_part *parts, size_t n)
{
	const uint64_t charged = engine_disk_charged(e), limit = engine_disk_max(e);
	const bool needed = limit > 0 && charged > limit - limit / 8;
	size_t others = n;
	uint64_t bytes = 0;

	while (others > 0 && of_small_files(e, &parts[others - 1]))
		bytes += parts[--others].size;
	return needed || bytes > charged / SMALL_FILES_PART ? n : others;
}

struct source_part store_segments_describe_part(const struct engine_part *part)
{
	return (struct source_part){
		.segment = *engine_segment_uuid(part->segment),
		.number = engine_segment_number(part->segment),
		.start = part->start,
		.end = part->end,
		.away = part->away,
		.size = part->size,
		.used_ns = part->used_ns,
	};
}

static size_t source_parts(struct segment_source *source, struct source_part *ret, size_t count)
{
	struct engine_part *parts = calloc(count ? count : 1, sizeof(*parts));
	if (!parts)
		return 0; /* without memory nothing is evicted now */
	size_t n = sealed_parts(engine_of(source), parts, count);
	n = without_small_files(engine_of(source), parts, n);
	for (size_t i = 0; i < n; i++)
		ret[i] = store_segments_describe_part(&parts[i]);
	free(parts);
	return n;
}

static uint64_t source_disk_used(struct segment_source *source)
{
	return engine_disk_charged(engine_of(source));
}

static uint64_t source_cache_demand(struct segment_source *source, uint64_t time_ns)
{
	return engine_cache_demand(engine_of(source), time_ns);
}

static uint64_t source_disk_max(struct segment_source *source)
{
	return engine_limit_update(engine_of(source));
}

static int source_evict(struct segment_source *source, const struct source_part *part,
			struct reterr *err)
{
	struct engine *e = engine_of(source);
	struct engine_segment *segment = engine_segment_find_readable(e, &part->segment);

	if (!segment || engine_segment_number(segment) != part->number)
		return no_segment(&part->segment, err);
	return engine_evict(e, segment, part->start, part->away, err);
}

static void source_fence(struct segment_source *source, const struct reterr *reason)
{
	engine_fence(engine_of(source), reason);
}

/* ---- Recovery points ------------------------------------------------------------------------ */

static int source_point_take(struct segment_source *source, enum source_pin pin,
			     struct source_point *ret)
{
	struct engine_point *point;

	int r = engine_point_take(
		engine_of(source),
		pin == SOURCE_PIN_UPLOAD ? ENGINE_PIN_UPLOAD : ENGINE_PIN_BREAKABLE, &point);
	if (r < 0)
		return r;
	*ret = (struct source_point){.number = point->number,
				     .time_ns = point->time_ns,
				     .last = point->last,
				     .pin = point};
	describe_root(&point->root, &ret->root);
	return 0;
}

static void source_point_release(struct segment_source *, struct source_point *point)
{
	engine_point_release(point->pin);
	*point = (struct source_point){};
}

static bool source_point_broken(struct segment_source *, const struct source_point *point)
{
	return engine_point_is_broken(point->pin);
}

static void describe_position(struct engine *e, const struct engine_position *position,
			      struct source_segment *ret)
{
	(void)describe(e, position->segment, ret);
	ret->final = ret->final && ret->durable == position->length;
	ret->durable = position->length;
}

static bool source_point_next(struct segment_source *source, const struct source_point *point,
			      uint32_t after, struct source_segment *ret)
{
	struct engine_position position;

	if (!engine_point_next(point->pin, after, &position))
		return false;
	describe_position(engine_of(source), &position, ret);
	return true;
}

static bool source_point_find(struct segment_source *source, const struct source_point *point,
			      const struct uuid *uuid, struct source_segment *ret)
{
	struct engine_position position;

	if (!engine_point_find(point->pin, uuid, &position))
		return false;
	describe_position(engine_of(source), &position, ret);
	return true;
}

static const struct segment_source_ops source_ops = {
	.root = source_root,
	.root_at = source_root_at,
	.root_first = source_root_first,
	.root_oldest = source_root_oldest,
	.root_history = source_root_history,
	.next = source_next,
	.find = source_find,
	.removed = source_removed,
	.removals = source_removals,
	.changes = source_changes,
	.read = source_read,
	.read_own = source_read_own,
	.read_local = source_read_local,
	.here = source_here,
	.sums = source_sums,
	.first_frame = source_first_frame,
	.boundaries = source_boundaries,
	.listen = source_listen,
	.journal_load = source_journal_load,
	.journal_append = source_journal_append,
	.journal_replace = source_journal_replace,
	.parts = source_parts,
	.disk_used = source_disk_used,
	.disk_max = source_disk_max,
	.cache_demand = source_cache_demand,
	.evict = source_evict,
	.fence = source_fence,
	.point_take = source_point_take,
	.point_release = source_point_release,
	.point_broken = source_point_broken,
	.point_next = source_point_next,
	.point_find = source_point_find,
	.lost = source_lost,
	.note_missing = source_note_missing,
};

/* ---- The sink ------------------------------------------------------------------------------- */

static struct engine *engine_behind(struct segment_sink *sink)
{
	char *at = (char *)sink - offsetof(struct store_segments, sink);
	return ((struct store_segments *)(void *)at)->engine;
}

struct engine_copied store_segments_copied(const struct source_segment *segment)
{
	bool fileless = segment->class == CLOUD_CLASS_FILELESS;
	return (struct engine_copied){
		.uuid = segment->uuid,
		.class = fileless ? ENGINE_CLASS_RESTORED : (enum engine_class)segment->class,
		.fileless = fileless,
		.node = segment->node,
		.created_ns = segment->created_ns,
	};
}

static int sink_append(struct segment_sink *sink, const struct source_segment *segment,
		       const void *data, size_t size, uint64_t offset, struct reterr *err)
{
	const struct engine_copied copied = store_segments_copied(segment);
	return engine_copy_append(engine_behind(sink), &copied, data, size, offset, err);
}

static int sink_commit(struct segment_sink *sink, struct reterr *err)
{
	return engine_sync_here(engine_behind(sink), err);
}

static int sink_remove(struct segment_sink *sink, const struct uuid *segment, struct reterr *err)
{
	return engine_copy_remove(engine_behind(sink), segment, err);
}

static int sink_root_put(struct segment_sink *sink, const struct source_root *root,
			 struct reterr *err)
{
	struct engine_root copy;

	int r = store_segments_root(root, &copy, err);
	return r < 0 ? r : engine_copy_root(engine_behind(sink), &copy, err);
}

static int sink_root_cut(struct segment_sink *sink, uint64_t seq, struct reterr *err)
{
	return engine_copy_cut_roots(engine_behind(sink), seq, err);
}

static int sink_root_prune(struct segment_sink *sink, uint64_t keep_from, struct reterr *err)
{
	return engine_copy_prune_roots(engine_behind(sink), keep_from, err);
}

static int sink_lose(struct segment_sink *sink, const struct segment_ranges *ranges,
		     struct reterr *err)
{
	return engine_damage_lose(engine_behind(sink), ranges, err);
}

/* An append breaks the pins of removed segments if it must. A release in between counts once. */
static uint64_t sink_room(struct segment_sink *sink)
{
	struct engine *e = engine_behind(sink);
	uint64_t total;
	const uint64_t available = engine_disk_unreserved(e, &total);

	return total == 0 ? UINT64_MAX : available + engine_pinned_size(e);
}

static const struct segment_sink_ops sink_ops = {
	.append = sink_append,
	.commit = sink_commit,
	.remove = sink_remove,
	.root_put = sink_root_put,
	.root_cut = sink_root_cut,
	.root_prune = sink_root_prune,
	.lose = sink_lose,
	.room = sink_room,
};

void store_segments_init(struct store_segments *ret, struct engine *engine)
{
	*ret = (struct store_segments){
		.source.ops = &source_ops, .sink.ops = &sink_ops, .engine = engine};
}

void store_segments_init_cluster(struct store_segments *ret, struct engine *engine)
{
	store_segments_init(ret, engine);
	ret->listener = ENGINE_LISTENER_CLUSTER;
}
