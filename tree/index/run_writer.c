/* Writes both copies of a run: blocks, summaries, block index, and segment references. */
#include <errno.h>
#include <stdlib.h>

#include "base/array.h"
#include "engine/barrier.h"
#include "tree/index/index.h"
#include "tree/lsm/run_format.h"

int run_write_start(struct run_writer *writer, struct tree_index *index, unsigned replaced)
{
	const struct run_set *set = index->run_set;

	*writer = (struct run_writer){
		.index = index,
		.block = {.max = BLOCK_SIZE_MAX},
		.summaries = {.max = TAIL_SIZE_MAX},
		.block_index = {.max = TAIL_SIZE_MAX},
		.newest_below = replaced < set->count ? atomic_load(&set->runs[replaced]->newest)
						      : 0,
	};
	int r = segment_begin_run(index, &writer->name.uuid, &writer->copies[0]);
	if (r < 0)
		return r;
	const struct uuid twin = run_twin(&writer->name.uuid);
	return engine_segment_begin(index->engine, ENGINE_CLASS_TREE_RUN, &twin,
				    &writer->copies[1]);
}

[[nodiscard]] static int append(struct run_writer *writer, uint8_t format, const void *data,
				size_t size, uint64_t *ret)
{
	const struct iovec iov = {.iov_base = (void *)(uintptr_t)data, .iov_len = size};
	uint64_t offset = 0;
	int r = 0;

	for (size_t i = 0; r == 0 && i < ARRAY_SIZE(writer->copies); i++)
		r = engine_reserve_atom(writer->index->engine, writer->copies[i], format, &iov, 1,
					&offset);
	if (r < 0)
		return r;
	*ret = offset + ENGINE_FRAME_HEADER_SIZE;
	writer->name.length = *ret + size;
	return 0;
}

[[nodiscard]] static int commit(const struct run_writer *writer)
{
	const struct engine_position all[] = {{.segment = writer->copies[0], .length = UINT64_MAX},
					      {.segment = writer->copies[1], .length = UINT64_MAX}};

	return engine_commit(writer->index->engine, all, ARRAY_SIZE(all), nullptr);
}

/*
 * With durability=cloud every fsync waits for this run too, so it stays only a window ahead of the
 * upload. A window ends just after an object, since an incomplete one is sent twice.
 */
[[nodiscard]] static int pace(struct run_writer *writer)
{
	constexpr int WINDOW_SIZE = 8 << 20;
	const uint64_t object_size = engine_barrier_block_size(writer->index->engine);
	const uint64_t length = writer->name.length;

	if (object_size == 0 || length - length % object_size < writer->paced + WINDOW_SIZE)
		return 0;
	writer->paced = length;
	return commit(writer);
}

/* Appends the current block, and records its location in the last index entry. */
[[nodiscard]] static int end_block(struct run_writer *writer)
{
	uint64_t offset;

	if (writer->block.size == 0)
		return 0;
	int r = append(writer, FORMAT_BLOCK, writer->block.data, writer->block.size, &offset);
	if (r < 0)
		return r;
	store_le64(writer->block_index.data + writer->block_index.size - 8,
		   offset << BLOCK_SIZE_BITS | writer->block.size);
	r = block_summary_append(&writer->summaries, buf_slice(&writer->block));
	buf_clear(&writer->block);
	return r < 0 ? r : pace(writer);
}

[[nodiscard]] static int add_index_entry(struct run_writer *writer, struct key key, uint64_t seq,
					 uint64_t location)
{
	uint8_t entry[INDEX_ENTRY_SIZE] = {};

	store_le64(entry, key.object);
	store_le64(entry + 8, key.sub);
	store_le64(entry + 16, seq);
	store_le64(entry + 24, location);
	return buf_append(&writer->block_index, entry, sizeof(entry));
}

/* Finds or inserts the entry for segment NUMBER. */
[[nodiscard]] static int reference_to(struct run_writer *writer, uint32_t number,
				      struct segment_ref **ret)
{
	size_t low = 0, high = writer->ref_count;

	while (low < high) {
		const size_t middle = (low + high) / 2;
		if (writer->refs[middle].number < number)
			low = middle + 1;
		else
			high = middle;
	}
	if (low == writer->ref_count || writer->refs[low].number != number) {
		const struct tree_segment *segment = segment_by_number(writer->index, number);
		if (!segment)
			return -EBADMSG;
		if (array_reserve(&writer->refs, &writer->ref_capacity, writer->ref_count + 1,
				  sizeof(*writer->refs)) < 0)
			return -ENOMEM;
		memmove(&writer->refs[low + 1], &writer->refs[low],
			(writer->ref_count++ - low) * sizeof(*writer->refs));
		writer->refs[low] = (struct segment_ref){
			.uuid = segment->uuid, .number = number, .class = segment->class};
	}
	*ret = &writer->refs[low];
	return 0;
}

[[nodiscard]] static int add_reference(struct run_writer *writer, const struct extent *extent)
{
	const uint64_t end = pointer_offset(extent->pointer) + extent_stored(extent);
	struct segment_ref *found;

	int r = reference_to(writer, pointer_segment(extent->pointer), &found);
	if (r < 0)
		return r;
	found->bytes += extent_stored(extent);
	found->end = end > found->end ? end : found->end;
	return 0;
}

/*
 * If only a read separates the last version from OLDER, that version takes OLDER's sequence number and
 * serves its snapshots too. Otherwise each snapshot would keep a copy of every inode that is read.
 */
static bool merge_access(struct run_writer *writer, const struct version *older)
{
	struct version last;

	if (writer->block.size == 0 || key_compare(writer->last, older->item.key) != 0)
		return false;
	uint8_t *at = writer->block.data + writer->last_at;
	struct slice bytes = {.data = at, .size = writer->block.size - writer->last_at};
	if (version_take(&bytes, &last) < 0 || !item_is_access(&last.item, &older->item))
		return false;
	store_le64(at, older->seq);
	if (writer->last_at == 0) /* the block's index entry repeats that number */
		store_le64(writer->block_index.data + writer->block_index.size - 16, older->seq);
	return true;
}

int run_write(struct run_writer *writer, const struct version *version)
{
	struct extent_map map;
	int r = 0;

	if (merge_access(writer, version))
		return 0;
	if (item_map(&version->item, &map)) {
		for (unsigned i = 0; r == 0 && i < map.count; i++)
			r = add_reference(writer, &map.extents[i]);
	}
	if (r == 0 && writer->block.size >= BLOCK_SIZE_WANTED)
		r = end_block(writer);
	if (r == 0 && writer->block.size == 0)
		r = add_index_entry(writer, version->item.key, version->seq, 0);
	if (version->seq > writer->newest)
		writer->newest = version->seq;
	writer->last = version->item.key;
	writer->last_at = writer->block.size;
	return r < 0 ? r : version_append(&writer->block, version);
}

/* Appends a table of entries, split into frames at entry boundaries. */
[[nodiscard]] static int append_all(struct run_writer *writer, uint8_t format, size_t entry_size,
				    const struct buf *bytes)
{
	size_t most = TAIL_FRAME_MAX / entry_size * entry_size;
	uint64_t offset;
	int r = 0;

	for (size_t done = 0; r == 0 && done < bytes->size; done += most) {
		size_t left = bytes->size - done;
		r = append(writer, format, bytes->data + done, left < most ? left : most, &offset);
	}
	return r;
}

[[nodiscard]] static int append_refs(struct run_writer *writer)
{
	CLEANUP(buf_done) struct buf bytes = {.max = TAIL_SIZE_MAX};
	int r = 0;

	for (size_t i = 0; r == 0 && i < writer->ref_count; i++) {
		const struct segment_ref *ref = &writer->refs[i];
		uint8_t entry[REFERENCE_SIZE];
		if (ref->bytes == 0)
			continue;
		memcpy(entry, ref->uuid.bytes, sizeof(ref->uuid.bytes));
		store_le32(entry + 16, ref->number);
		store_le32(entry + 20, (uint32_t)ref->class);
		store_le64(entry + 24, ref->bytes);
		store_le64(entry + 32, ref->end);
		r = buf_append(&bytes, entry, sizeof(entry));
	}
	return r < 0 ? r : append_all(writer, FORMAT_REFERENCES, REFERENCE_SIZE, &bytes);
}

int run_write_end(struct run_writer *writer, struct run **ret)
{
	struct engine *e = writer->index->engine;

	*ret = nullptr;
	if (writer->block_index.size == 0)
		return 0;
	int r = end_block(writer);
	if (r == 0)
		r = append_all(writer, FORMAT_SUMMARIES, 1, &writer->summaries);
	writer->name.tail = writer->name.length;
	if (r == 0)
		r = add_index_entry(writer, writer->last, writer->newest, writer->newest_below);
	if (r == 0)
		r = append_all(writer, FORMAT_INDEX, INDEX_ENTRY_SIZE, &writer->block_index);
	if (r == 0)
		r = append_refs(writer);
	if (r == 0)
		r = commit(writer);
	if (r == 0)
		r = run_open(writer->index->engine, writer->index->options->report,
			     writer->index->options->arg, &writer->name, ret, nullptr);
	for (size_t i = 0; r == 0 && i < ARRAY_SIZE(writer->copies); i++) {
		engine_segment_end(e, writer->copies[i]);
		writer->copies[i] = nullptr;
	}
	return r;
}

void run_write_done(struct run_writer *writer)
{
	struct engine *e = writer->index->engine;
	struct engine_segment_info info;

	for (size_t i = 0; i < ARRAY_SIZE(writer->copies) && writer->copies[i]; i++) {
		engine_segment_info(e, writer->copies[i], &info);
		if (info.length == 0) {
			engine_segment_forget(e, writer->copies[i]);
			continue;
		}
		engine_segment_end(e, writer->copies[i]);
		/* After a failure, the next checkpoint removes the segment. */
		(void)engine_segment_remove(e, writer->copies[i]);
	}
	buf_done(&writer->block);
	buf_done(&writer->summaries);
	buf_done(&writer->block_index);
	free(writer->refs);
}
