/* Opens runs, counts references to runs and run sets, and iterates over their blocks. */
#include "tree/lsm/run.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/invariant.h"
#include "base/model/errors.h"
#include "engine/damage.h"
#include "engine/locate.h"
#include "engine/tier.h"
#include "tree/lsm/run_format.h"

constexpr int FILTERS_MAX =
	(32 << 20) / BLOCK_KEYS_SIZE; /* in the process; for about 15 million names */
static atomic_size_t filter_count;

/* ---- The two copies -------------------------------------------------------------------------- */

struct uuid run_twin(const struct uuid *uuid)
{
	struct uuid twin = *uuid;

	twin.bytes[sizeof(twin.bytes) - 1] ^= 1;
	return twin;
}

/* Earlier versions did not reserve the twin's UUID, so a segment of another kind may have it. */
static struct engine_segment *find_twin(struct engine *e, const struct uuid *uuid)
{
	const struct uuid twin = run_twin(uuid);
	struct engine_segment *segment = engine_segment_find(e, &twin);
	struct engine_segment_info info;

	if (!segment)
		return nullptr;
	engine_segment_info(e, segment, &info);
	return info.class == ENGINE_CLASS_TREE_DATA || info.class == ENGINE_CLASS_TREE_LOG
		       ? nullptr
		       : segment;
}

/* Looked up each time, because a follower may receive it after the run was opened. */
struct engine_segment *run_spare(struct engine *e, const struct run *run)
{
	return find_twin(e, engine_segment_uuid(run->segment));
}

static uint64_t length_of(struct engine *e, struct engine_segment *segment)
{
	struct engine_segment_info info = {.length = 0};

	if (segment)
		engine_segment_info(e, segment, &info);
	return info.length;
}

/* Whether COPY, which may be nullptr, has LENGTH bytes, and no damage of these KINDS. */
static bool is_whole(struct engine *e, struct engine_segment *copy, uint64_t length,
		     enum engine_damage kinds)
{
	if (!copy || length_of(e, copy) < length)
		return false;
	const struct segment_range all = {.segment = *engine_segment_uuid(copy), .to = UINT64_MAX};
	return !engine_damage_find(e, kinds, &all, nullptr);
}

static bool has_inner_copy(struct engine *e, const struct run *run)
{
	return length_of(e, run->segment) > run->name.length;
}

enum run_redundancy run_redundancy(struct engine *e, const struct run *run)
{
	if (atomic_load(&run->fell_back) ||
	    !is_whole(e, run->segment, run->name.length, ENGINE_DAMAGE_ANY))
		return RUN_DEGRADED;
	if (is_whole(e, run_spare(e, run), run->name.length, ENGINE_DAMAGE_ANY))
		return RUN_REDUNDANT;
	return has_inner_copy(e, run) ? RUN_ONE_SEGMENT : RUN_DEGRADED;
}

void run_remove(struct engine *e, const struct run *run)
{
	struct engine_segment *spare = run_spare(e, run);

	(void)engine_segment_remove(e, run->segment);
	if (spare)
		(void)engine_segment_remove(e, spare);
}

/* Returns the copy to read first, or nullptr. It is short only if neither copy is long enough. */
static struct engine_segment *best_copy(struct engine *e, const struct run_handle *name)
{
	struct engine_segment *first = engine_segment_find(e, &name->uuid);
	struct engine_segment *second = find_twin(e, &name->uuid);

	if (is_whole(e, first, name->length, ENGINE_DAMAGE_LOST))
		return first;
	return length_of(e, second) >= name->length ? second : first;
}

/* Returns FAILURE, the error of the first copy, if the other one has no better answer. */
[[nodiscard]] static int read_spare(struct engine *e, const struct run *run, void *data,
				    size_t size, uint64_t offset, int failure)
{
	const uint64_t inner = run->name.length + ENGINE_FRAME_HEADER_SIZE + GAP_SIZE;
	struct engine_segment *spare = run_spare(e, run);
	struct engine_segment_info info;

	/* Do not wait twice for an unreachable remote. */
	engine_segment_info(e, run->segment, &info);
	if (failure == -EIO && info.remote > 0 && (!spare || !engine_is_local(spare))) {
		size_t got = 0;
		const int r = spare ? engine_read(e, spare, data, size, offset, ENGINE_READ_LOCAL,
						  &got, nullptr)
				    : failure;
		return r == 0 && got == size ? 0 : failure;
	}
	if (spare)
		return length_of(e, spare) < offset + size
			       ? failure
			       : segment_read(e, spare, data, size, offset);
	if (info.length >= inner + offset + size)
		return segment_read(e, run->segment, data, size, inner + offset);
	/* A compaction may just have removed both. */
	return engine_segment_find(e, &info.uuid) ? failure : -ENOENT;
}

[[nodiscard]] static int run_read(struct engine *e, struct run *run, void *data, size_t size,
				  uint64_t offset)
{
	char uuid[UUID_TEXT_LENGTH + 1];
	struct reterr event;

	int r = segment_read(e, run->segment, data, size, offset);
	if (r != -EBADMSG && r != -EIO)
		return r;
	/* A copy in an unreachable remote is not corrupt. */
	const bool unreachable = r == -EIO && !engine_is_local(run->segment);
	r = read_spare(e, run, data, size, offset, r);
	if (r < 0 || unreachable)
		return r;
	/* A lost range was reported when it was accepted. */
	if (!atomic_exchange(&run->fell_back, true) && run->report &&
	    is_whole(e, run->segment, run->name.length, ENGINE_DAMAGE_LOST)) {
		(void)reterr_set(
			&event, -EBADMSG,
			"segment %s, which holds file metadata, is corrupt at byte %" PRIu64
			". The second copy was read instead, "
			"and nothing is lost. Check the disk: `protofs scrub` finds all corruption",
			uuid_format(engine_segment_uuid(run->segment), uuid), offset);
		run->report(run->report_arg, &event);
	}
	return 0;
}

/* ---- Opening -------------------------------------------------------------------------------- */

[[nodiscard]] static int parse_index(struct run *run, struct slice in)
{
	size_t count = in.size / INDEX_ENTRY_SIZE;
	struct run_block *blocks =
		realloc(run->blocks, (run->block_count + count + 1) * sizeof(*blocks));
	if (!blocks)
		return -ENOMEM;
	run->blocks = blocks;
	for (size_t i = 0; i < count; i++, in.data += INDEX_ENTRY_SIZE) {
		uint64_t position = load_le64(in.data + 24);
		blocks[run->block_count++] = (struct run_block){
			.first = {.key = {.object = load_le64(in.data),
					  .sub = load_le64(in.data + 8)},
				  .seq = load_le64(in.data + 16)},
			.offset = position >> BLOCK_SIZE_BITS,
			.size = position & BLOCK_SIZE_MAX,
		};
	}
	return 0;
}

[[nodiscard]] static int parse_refs(struct run *run, struct slice in)
{
	size_t count = in.size / REFERENCE_SIZE;
	struct segment_ref *refs = realloc(run->refs, (run->ref_count + count + 1) * sizeof(*refs));
	if (!refs)
		return -ENOMEM;
	run->refs = refs;
	for (size_t i = 0; i < count; i++, in.data += REFERENCE_SIZE) {
		struct segment_ref *ref = &refs[run->ref_count++];
		memcpy(ref->uuid.bytes, in.data, sizeof(ref->uuid.bytes));
		ref->number = load_le32(in.data + 16);
		ref->class = (enum engine_class)load_le32(in.data + 20);
		ref->bytes = load_le64(in.data + 24);
		ref->end = load_le64(in.data + 32);
	}
	return 0;
}

/* Consumes a frame, and returns its format. */
[[nodiscard]] static int take_frame(struct slice *in, struct slice *ret_payload)
{
	struct slice header;

	if (slice_take(in, ENGINE_FRAME_HEADER_SIZE, &header) < 0 ||
	    load_le64(header.data) > in->size ||
	    slice_take(in, (size_t)load_le64(header.data), ret_payload) < 0)
		return -EBADMSG;
	return header.data[8];
}

/* The final index entry describes the whole run. Earlier versions store only the key. */
static void take_final_entry(struct run *run)
{
	const struct run_block *final = &run->blocks[--run->block_count];
	const bool has_bounds = final->first.seq != 0;

	run->last = final->first.key;
	atomic_store(&run->newest, has_bounds ? final->first.seq : UINT64_MAX);
	run->newest_below = has_bounds ? final->offset << BLOCK_SIZE_BITS | final->size
				       : UINT64_MAX;
}

/* Parses the last frames: the block index and the segment references. */
[[nodiscard]] static int parse_tail(struct run *run, struct slice tail)
{
	struct slice payload = {};
	int r = 0;

	while (r == 0 && tail.size > 0) {
		const int format = take_frame(&tail, &payload);
		if (format == FORMAT_INDEX)
			r = parse_index(run, payload);
		else if (format == FORMAT_REFERENCES)
			r = parse_refs(run, payload);
		else
			r = -EBADMSG;
	}
	return r;
}

int run_open(struct engine *e, run_report_fn *report, void *arg, const struct run_handle *name,
	     struct run **ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf tail = {.max = TAIL_SIZE_MAX};
	struct engine_segment *segment = best_copy(e, name);
	char uuid[UUID_TEXT_LENGTH + 1];

	if (!segment || length_of(e, segment) < name->length)
		return reterr_set(err, -ENOENT, "segment %s, which holds file metadata, is %s",
				  uuid_format(&name->uuid, uuid),
				  segment ? "too short" : "missing");
	if (name->tail > name->length || name->length - name->tail > TAIL_SIZE_MAX)
		return reterr_set(err, -EBADMSG, "the index offset of a run is invalid");
	struct run *run = calloc(1, sizeof(*run));
	if (!run)
		return -ENOMEM;
	atomic_store(&run->users, 1);
	run->segment = segment;
	run->name = *name;
	run->report = report;
	run->report_arg = arg;
	size_t size = (size_t)(name->length - name->tail);
	int r = buf_reserve(&tail, size);
	if (r == 0)
		r = run_read(e, run, tail.data, size, name->tail);
	if (r == 0)
		r = parse_tail(run, (struct slice){.data = tail.data, .size = size});
	if (r == 0)
		r = run->block_count > 1 ? 0 : -EBADMSG;
	if (r == 0)
		take_final_entry(run);
	if (r < 0) {
		run_put(run);
		return reterr_set(err, r, "segment %s, which holds file metadata, cannot be read",
				  uuid_format(&name->uuid, uuid));
	}
	*ret = run;
	return 0;
}

struct run *run_get(struct run *run)
{
	atomic_fetch_add(&run->users, 1);
	return run;
}

void run_put(struct run *run)
{
	if (!run || atomic_fetch_sub(&run->users, 1) > 1)
		return;
	for (size_t i = 0; i < run->block_count; i++) {
		filter_count -= run->blocks[i].keys != nullptr;
		free(run->blocks[i].keys);
	}
	free(run->blocks);
	free(run->refs);
	free(atomic_load(&run->summaries));
	free(run);
}

/* ---- Run sets -------------------------------------------------------------------------------- */

int run_set_new(struct run *first, const struct run_set *old, unsigned skipped,
		struct run_set **ret)
{
	struct run_set *set = calloc(1, sizeof(*set));
	if (!set)
		return -ENOMEM;
	atomic_store(&set->users, 1);
	if (first)
		set->runs[set->count++] = run_get(first);
	for (unsigned i = skipped; old && i < old->count; i++) {
		invariant(set->count < RUNS_MAX);
		set->runs[set->count++] = run_get(old->runs[i]);
	}
	*ret = set;
	return 0;
}

void run_set_bound(const struct run_set *set, uint64_t seq)
{
	for (unsigned i = 0; i < set->count; i++) {
		struct run *run = set->runs[i];
		if (atomic_load(&run->newest) == UINT64_MAX)
			atomic_store(&run->newest, seq);
		seq = run->newest_below < seq ? run->newest_below : seq;
	}
}

bool run_set_has(const struct run_set *set, const struct uuid *segment)
{
	const struct uuid twin = run_twin(segment);

	for (unsigned i = 0; i < set->count; i++) {
		const struct uuid *uuid = &set->runs[i]->name.uuid;
		if (uuid_equal(uuid, segment) || uuid_equal(uuid, &twin))
			return true;
	}
	return false;
}

struct run_set *run_set_get(struct run_set *set)
{
	atomic_fetch_add(&set->users, 1);
	return set;
}

void run_set_put(struct run_set *set)
{
	if (!set || atomic_fetch_sub(&set->users, 1) > 1)
		return;
	for (unsigned i = 0; i < set->count; i++)
		run_put(set->runs[i]);
	free(set);
}

/* ---- Summaries ------------------------------------------------------------------------------ */

struct run_summaries {
	uint8_t *bytes; /* in the same allocation */
	struct block_summary of[];
};

/* The first SIZE bytes are frames, which may split a summary. */
[[nodiscard]] static int parse_summaries(struct run_summaries *summaries, size_t size, size_t count)
{
	struct slice frames = {summaries->bytes, size}, joined = {summaries->bytes, 0}, payload;
	int r = 0;

	while (frames.size > 0) {
		if (take_frame(&frames, &payload) != FORMAT_SUMMARIES)
			return -EBADMSG;
		memmove(summaries->bytes + joined.size, payload.data, payload.size);
		joined.size += payload.size;
	}
	for (size_t i = 0; r == 0 && i < count; i++)
		r = block_summary_take(&joined, &summaries->of[i]);
	return r;
}

/* Does nothing for a run that has none. */
[[nodiscard]] static int load_summaries(struct engine *e, struct run *run)
{
	const struct run_block *last = &run->blocks[run->block_count - 1];
	const uint64_t from = last->offset + last->size;
	struct run_summaries *summaries, *none = nullptr;

	if (atomic_load(&run->summaries) || from >= run->name.tail)
		return 0;
	if (run->name.tail - from > TAIL_SIZE_MAX)
		return -EBADMSG;
	const size_t size = (size_t)(run->name.tail - from);
	summaries = malloc(sizeof(*summaries) + run->block_count * sizeof(*summaries->of) + size);
	if (!summaries)
		return -ENOMEM;
	summaries->bytes = (uint8_t *)&summaries->of[run->block_count];
	int r = run_read(e, run, summaries->bytes, size, from);
	if (r == 0)
		r = parse_summaries(summaries, size, run->block_count);
	if (r < 0 || !atomic_compare_exchange_strong(&run->summaries, &none, summaries))
		free(summaries);
	return r == -ENOENT ? -ERR_RUN_REPLACED : r;
}

static bool block_is_selected(const struct run *run, size_t number,
			      const struct selection *selection)
{
	const struct run_summaries *summaries = atomic_load(&run->summaries);

	if (summaries)
		return block_summary_admits(&summaries->of[number], selection);
	/* The block index alone shows that the middle of a large file has no directory entries. */
	const struct key names = key_of(ITEM_NAME, run->blocks[number].first.key.object, 0);
	return !selection->inodes || key_compare(run->blocks[number + 1].first.key, names) >= 0;
}

/* Returns the first block from NUMBER on that SELECTION needs, or else the count of blocks. */
static size_t next_selected(const struct run *run, size_t number, const struct selection *selection)
{
	for (; number < run->block_count &&
	       key_compare(run->blocks[number].first.key, selection->to) <= 0;
	     number++) {
		if (block_is_selected(run, number, selection))
			return number;
	}
	return run->block_count;
}

/* ---- Reading -------------------------------------------------------------------------------- */

/* The block NUMBER, from the cache or the disk. */
[[nodiscard]] static int block_read(const struct run_iterator *iter, size_t number,
				    struct block **ret)
{
	const struct run_block *position = &iter->run->blocks[number];
	uint32_t run = engine_segment_number(iter->run->segment);

	*ret = iter->cache ? run_cache_get(iter->cache, run, (uint32_t)number) : nullptr;
	if (*ret)
		return 0;
	struct block *block = block_new(iter->cache, run, (uint32_t)number, (size_t)position->size);
	if (!block)
		return -ENOMEM;
	int r = run_read(iter->engine, iter->run, block->bytes, block->size, position->offset);
	if (r < 0) {
		free(block);
		return r == -ENOENT ? -ERR_RUN_REPLACED : r;
	}
	if (iter->cache)
		run_cache_add(iter->cache, block);
	*ret = block;
	return 0;
}

/* Returns 1, or 0 after the last block. */
[[nodiscard]] static int next_block(struct run_iterator *iter)
{
	block_put(iter->block);
	iter->block = nullptr;
	iter->rest = (struct slice){};
	if (iter->selection)
		iter->next = next_selected(iter->run, iter->next, iter->selection);
	if (iter->next == iter->run->block_count)
		return 0;
	int r = block_read(iter, iter->next, &iter->block);
	if (r < 0)
		return r;
	iter->next++;
	iter->rest = (struct slice){.data = iter->block->bytes, .size = iter->block->size};
	return 1;
}

static int next_of_run(struct iterator *iter, struct version *ret)
{
	struct run_iterator *of = (struct run_iterator *)iter;

	if (of->rest.size == 0) {
		int r = next_block(of);
		if (r <= 0)
			return r;
	}
	int r = version_take(&of->rest, ret);
	return r < 0 ? r : 1;
}

/* Returns the last block that starts at or before POSITION, or else the first block. */
static size_t block_of(const struct run *run, const struct version_key *position)
{
	size_t low = 0, high = run->block_count;
	while (low < high) {
		size_t middle = (low + high) / 2;
		if (version_key_compare(&run->blocks[middle].first, position) <= 0)
			low = middle + 1;
		else
			high = middle;
	}
	return low ? low - 1 : 0;
}

/* Takes a version from REST. Returns whether it precedes POSITION, or -EBADMSG. */
[[nodiscard]] static int take_earlier(struct slice *rest, const struct version_key *position)
{
	struct version version;

	if (version_take(rest, &version) < 0)
		return -EBADMSG;
	return version_key_compare(
		       &(struct version_key){.key = version.item.key, .seq = version.seq},
		       position) < 0;
}

/* A block can only be read from its start, or from its hint. That helps readers who ask for ascending keys. */
[[nodiscard]] static int seek(struct run_iterator *iter, const struct version_key *position)
{
	iter->base.next = next_of_run;
	iter->next = block_of(iter->run, position);
	int r = next_block(iter);
	if (r <= 0)
		return r;
	struct block *block = iter->block;
	unsigned hint = atomic_load_explicit(&block->hint, memory_order_relaxed);
	struct slice rest = {block->bytes + hint, block->size - hint};
	if (hint > 0 && take_earlier(&rest, position) > 0)
		iter->rest = rest;
	else
		hint = 0;
	for (rest = iter->rest; rest.size > 0 && (r = take_earlier(&rest, position)) > 0;
	     iter->rest = rest)
		hint = (unsigned)(iter->rest.data - block->bytes);
	atomic_store_explicit(&block->hint, hint, memory_order_relaxed);
	return r < 0 ? r : 0;
}

int run_iterator_start(struct run_iterator *iter, struct engine *e, struct run_cache *cache,
		       struct run *run, const struct version_key *position)
{
	*iter = (struct run_iterator){.engine = e, .cache = cache, .run = run};
	return seek(iter, position);
}

int run_iterator_select(struct run_iterator *iter, struct engine *e, struct run_cache *cache,
			struct run *run, const struct selection *selection)
{
	*iter = (struct run_iterator){
		.engine = e, .cache = cache, .run = run, .selection = selection};
	int r = load_summaries(e, run);
	return r < 0 ? r
		     : seek(iter, &(struct version_key){.key = selection->from, .seq = UINT64_MAX});
}

/* The block of one directory's entries that alone can hold KEY, or nullptr. */
static struct run_block *block_of_name(const struct run *run, struct key key)
{
	if (key_type(key) != ITEM_NAME)
		return nullptr;
	struct run_block *block =
		&run->blocks[block_of(run, &(struct version_key){.key = key, .seq = UINT64_MAX})];
	const struct key from = block->first.key, to = block[1].first.key;
	return from.object == to.object && key_compare(from, key) < 0 && key_compare(key, to) < 0
		       ? block
		       : nullptr;
}

static void add_filter(struct run_block *entry, const struct block *block)
{
	uint8_t *keys = filter_count < FILTERS_MAX ? calloc(1, BLOCK_KEYS_SIZE) : nullptr,
		*none = nullptr;

	if (keys && block_keys_fill(keys, (struct slice){block->bytes, block->size}) == 0 &&
	    atomic_compare_exchange_strong(&entry->keys, &none, keys))
		filter_count++;
	else
		free(keys);
}

int run_find(struct run_iterator *iter, struct engine *e, struct run_cache *cache, struct run *run,
	     const struct version_key *position, struct version *ret)
{
	struct run_block *entry = block_of_name(run, position->key);
	const uint8_t *keys = entry ? entry->keys : nullptr;

	iter->block = nullptr;
	if (keys && !block_keys_admit(keys, position->key))
		return 0;
	int r = run_iterator_start(iter, e, cache, run, position);
	if (r == 0)
		r = next_of_run(&iter->base, ret);
	if (r != 1 || key_compare(ret->item.key, position->key) == 0)
		return r;
	if (!keys && entry && entry == &run->blocks[iter->block->number])
		add_filter(entry, iter->block);
	return 0;
}

void run_iterator_done(struct run_iterator *iter)
{
	block_put(iter->block);
	iter->block = nullptr;
}
