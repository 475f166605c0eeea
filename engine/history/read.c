/* Reads retained roots: from the root log, and from the root batches where the log lacks them. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "engine/core.h"
#include "engine/damage.h"

static_assert((int)ROOT_ENTRY_PAYLOAD_MAX == (int)ENGINE_ROOT_PAYLOAD_MAX,
	      "a record holds any root");

struct loaded_batch {
	uint64_t end;                       /* root_batch_end() of its roots */
	uint64_t changes;                   /* of the index, before it was read */
	uint32_t offsets[ROOT_BATCH_ROOTS]; /* of each root's record in BYTES; 0: none */
	size_t size;                        /* 0: the store has no such batch */
	uint8_t bytes[];
};

void batch_index_init(struct batch_index *index)
{
	mutex_init(&index->lock, "engine.batch_index");
}

void batch_index_done(struct batch_index *index)
{
	free(index->cached);
	mutex_done(&index->lock);
}

struct engine_segment *batch_next(struct engine *e, struct engine_segment_info *info,
				  struct root_batch *ret)
{
	struct engine_segment *segment;

	if (atomic_load(&e->changes.batch_oldest) == 0)
		return nullptr;
	for (uint32_t after = info->number; (segment = engine_segment_next(e, after));) {
		after = engine_segment_number(segment);
		if (root_batch_parse(engine_segment_uuid(segment), ret)) {
			engine_segment_info(e, segment, info);
			break;
		}
	}
	return segment;
}

struct engine_root root_of_entry(const struct root_entry *entry)
{
	struct engine_root root = {
		.seq = entry->seq,
		.pointer = {.segment = entry->segment, .offset = entry->offset},
		.time_ns = entry->time_ns,
		.node = entry->node,
		.payload_size = (uint32_t)entry->payload.size,
	};

	memcpy(root.payload, entry->payload.data, entry->payload.size);
	return root;
}

struct root_entry entry_of_root(const struct engine_root *root)
{
	return (struct root_entry){
		.seq = root->seq,
		.segment = root->pointer.segment,
		.offset = root->pointer.offset,
		.time_ns = root->time_ns,
		.node = root->node,
		.payload = {root->payload, root->payload_size},
	};
}

/* ---- Batches --------------------------------------------------------------------------------- */

/* The complete batch that ends at END, or nullptr. RET_SIZE excludes what a repair has given up. */
static struct engine_segment *find_batch(struct engine *e, uint64_t end, size_t *ret_size,
					 bool *ret_truncated)
{
	struct engine_segment_info info = {};
	struct engine_segment *segment;
	struct root_batch batch;

	while ((segment = batch_next(e, &info, &batch))) {
		struct segment_range all = {info.uuid, 0, batch.length}, lost;
		if (root_batch_end(batch.first) != end ||
		    (info.length != batch.length && info.state != ENGINE_SEGMENT_DAMAGED))
			continue;
		*ret_truncated = engine_damage_find(e, ENGINE_DAMAGE_LOST, &all, &lost);
		*ret_size = *ret_truncated ? (size_t)lost.from : batch.length;
		break;
	}
	return segment;
}

static int index_records(struct loaded_batch *batch, bool truncated)
{
	struct slice rest = {batch->bytes, batch->size};
	struct root_entry entry;
	uint64_t size;
	uint8_t format;

	if (frame_header_take(&rest, &size, &format) < 0 || format != ROOT_BATCH_FORMAT)
		return -EBADMSG;
	for (size_t left = rest.size; root_entry_take(&rest, &entry); left = rest.size) {
		if (root_batch_end(entry.seq) != batch->end)
			return -EBADMSG;
		batch->offsets[entry.seq % ROOT_BATCH_ROOTS] = (uint32_t)(batch->size - left);
	}
	return rest.size == 0 || truncated ? 0 : -EBADMSG;
}

static int load_batch(struct engine *e, uint64_t end, struct loaded_batch **ret)
{
	const uint64_t changes = atomic_load(&e->changes.batch_changes);
	bool truncated = false;
	size_t size = 0;
	int r = 0;

	struct engine_segment *segment = find_batch(e, end, &size, &truncated);
	struct loaded_batch *batch = calloc(1, sizeof(*batch) + size);
	if (!batch)
		return -ENOMEM;
	batch->end = end;
	batch->changes = changes;
	if (size > 0)
		r = engine_read(e, segment, batch->bytes, size, 0, 0, &batch->size, nullptr);
	if (size > 0 && r == 0)
		r = batch->size == size ? index_records(batch, truncated) : -EBADMSG;
	if (r < 0)
		free(batch);
	else
		*ret = batch;
	return r;
}

static int look_up(const struct loaded_batch *batch, uint64_t seq, struct engine_root *ret)
{
	const uint32_t offset = batch->offsets[seq % ROOT_BATCH_ROOTS];
	struct slice record = {batch->bytes + offset, batch->size - offset};
	struct root_entry entry;

	if (offset == 0 || !root_entry_take(&record, &entry))
		return -ENOENT;
	*ret = root_of_entry(&entry);
	return 0;
}

static int get_from_batch(struct engine *e, uint64_t seq, struct engine_root *ret)
{
	struct batch_index *index = &e->batches;

	mutex_lock(&index->lock);
	struct loaded_batch *batch = index->cached;
	const bool hit = batch && batch->end == root_batch_end(seq) &&
			 batch->changes == atomic_load(&e->changes.batch_changes);
	int r = hit ? look_up(batch, seq, ret) : 0;
	mutex_unlock(&index->lock);
	if (hit)
		return r;
	r = load_batch(e, root_batch_end(seq), &batch);
	if (r < 0)
		return r;
	r = look_up(batch, seq, ret);
	mutex_lock(&index->lock);
	free(index->cached);
	index->cached = batch;
	mutex_unlock(&index->lock);
	return r;
}

/* ---- Roots ----------------------------------------------------------------------------------- */

int engine_logged_root(struct engine *e, uint64_t seq, struct engine_root *ret)
{
	struct root_record record;
	int r = root_log_get(e->root_log, seq, &record);
	if (r == 0)
		*ret = record.root;
	return r;
}

uint64_t engine_logged_first(struct engine *e)
{
	uint64_t first, last;

	root_log_range(e->root_log, &first, &last);
	return first;
}

void engine_root_range(struct engine *e, uint64_t *ret_first, uint64_t *ret_last)
{
	const uint64_t batched = atomic_load(&e->changes.batch_oldest);

	root_log_range(e->root_log, ret_first, ret_last);
	if (batched == 0)
		return;
	const uint64_t pruned = root_log_pruned(e->root_log);
	const uint64_t first = batched > pruned ? batched : pruned;
	if (first < *ret_first)
		*ret_first = first;
}

int engine_root_get(struct engine *e, uint64_t seq, struct engine_root *ret)
{
	uint64_t first, last;

	engine_root_range(e, &first, &last);
	const int r = engine_logged_root(e, seq, ret);
	return r == -ENOENT && seq >= first && seq < last ? get_from_batch(e, seq, ret) : r;
}

/* Ends a search at a corrupt batch, which each of its roots would fetch again. */
static int get_batched(void *e, uint64_t seq, struct root_record *ret)
{
	const int r = get_from_batch(e, seq, &ret->root);
	return r == -EBADMSG ? -EIO : r;
}

int engine_root_since(struct engine *e, uint64_t time_ns, struct engine_root *ret)
{
	struct root_record record;
	uint64_t first, last;

	engine_root_range(e, &first, &last);
	int r = root_search(get_batched, e, first, engine_logged_first(e), time_ns, &record);
	if (r == -ENOENT)
		r = root_log_since(e->root_log, time_ns, &record);
	if (r == 0)
		*ret = record.root;
	return r;
}

/* ---- For another store ----------------------------------------------------------------------- */

static void report_unreadable(struct engine *e, uint64_t seq, int cause)
{
	struct reterr event;

	if (atomic_exchange(&e->batches.reported, true))
		return;
	(void)reterr_set(&event, cause,
			 "the earlier root %" PRIu64
			 " is unreadable, so uploads and backups omit it: "
			 "unmount, and run `protofs fsck --deep --repair`",
			 seq);
	engine_report(e, &event);
}

static int add_logged(struct engine *e, uint64_t seq, struct root_history *history)
{
	struct engine_root root;

	int r = engine_logged_root(e, seq, &root);
	if (r == -EIO) /* only a lasting error is damage */
		r = engine_logged_root(e, seq, &root);
	if (r == -EBADMSG || r == -EIO) {
		report_unreadable(e, seq, r);
		return 0;
	}
	if (r < 0)
		return r == -ENOENT ? 0 : r;
	const struct root_entry entry = entry_of_root(&root);
	return root_history_add(history, &entry);
}

int engine_history_read(struct engine *e, uint64_t from, uint64_t to, struct root_history *history)
{
	int r = 0;

	if (from + ROOT_HISTORY_ROOTS_MAX < to)
		from = to - ROOT_HISTORY_ROOTS_MAX;
	for (uint64_t seq = from; r == 0 && seq < to; seq++)
		r = add_logged(e, seq, history);
	return r;
}

int engine_point_history(struct engine *e, const struct engine_point *point,
			 struct root_history *ret)
{
	const uint64_t newest = point->root.seq;
	struct engine_position at;
	uint64_t from, last;

	engine_root_range(e, &from, &last);
	if (from == 0 || from > newest)
		from = newest;
	ret->first = from;
	for (uint32_t after = 0; from < newest && engine_point_next(point, after, &at);
	     after = engine_segment_number(at.segment))
		root_batch_raise_end(engine_segment_uuid(at.segment), at.length, newest, &from);
	return engine_history_read(e, from, newest, ret);
}
