/*
 * Read-ahead on the local disk. Without root, the kernel reads only 128 KiB ahead, which leaves the disk
 * idle. So the contiguous chunks ahead of a sequential reader are loaded into read buffers.
 *
 * Random overwrites leave a file in short extents, and each would cost the disk a request. But a
 * writeback stores its pages in file order, so an extent's neighbours on the disk tend to follow soon in
 * the file. A long read therefore sorts the short extents of a window by their place on the disk, and
 * announces those that lie close together as one range. The reads then find them in the disk's cache.
 *
 * All of this is advice: errors are left to the reads, and the file may change meanwhile.
 */
#include "base/compare.h"
#include "base/thread/waiting.h"
#include "engine/prefetch.h"
#include "tree/files/files.h"
#include "tree/lsm/span_set.h"

constexpr int LONG_SIZE =
	64 << 10; /* such a read looks ahead, and such an extent is worth its own request */
constexpr int GAP_MAX =
	32 << 10; /* a cloud disk transfers about this much for the price of a request */

static bool is_scattered(struct file_table *files, const struct file_request *read)
{
	struct extent_map map;

	for (uint64_t chunk = read->offset / CHUNK_SIZE;
	     chunk * CHUNK_SIZE < read->offset + read->size; chunk++) {
		if (index_extent_map(files->index, read->inode, chunk, &map) == 0 &&
		    map_is_scattered(&map))
			return true;
	}
	return false;
}

/* Adds the short extents of the SCATTERED chunks in READ's window to SPANS, or loads the other chunks. */
static void walk_window(struct file_table *files, const struct file_request *read, bool scattered,
			struct span_set *spans)
{
	const struct range window = scattered ? files_advance_window(files, read)
					      : files_advance_buffers(files, read);
	const uint64_t end = min_u64(window.offset + window.size, read->file_size);
	struct extent_map map;
	int r = 0;

	for (uint64_t chunk = window.offset / CHUNK_SIZE;
	     r == 0 && window.size > 0 && chunk * CHUNK_SIZE < end; chunk++) {
		r = index_extent_map(files->index, read->inode, chunk, &map);
		const unsigned count = r == 0 && map_is_scattered(&map) == scattered ? map.count
										     : 0;
		for (unsigned i = 0; r == 0 && i < count; i++) {
			const struct extent *extent = &map.extents[i];
			const uint64_t begin =
				chunk * CHUNK_SIZE + extent->first * (uint64_t)PAGE_SIZE_;
			const uint64_t size = extent_stored(extent);
			const uint64_t skip = max_u64(begin, window.offset) - begin;
			if (!scattered && skip < size)
				read_buffers_announce(files, extent->pointer + skip, size - skip,
						      true);
			else if (size < LONG_SIZE && begin < end && skip < size)
				r = span_set_add(spans, extent->pointer, size, 0);
		}
	}
	if (!scattered && window.offset < end && !files->log->present->options->no_flusher)
		read_buffers_start(files->buffers, end - window.offset);
}

/* Returns whether READ is scattered, and adds what it must announce to SPANS. Fetches no metadata. */
static bool find_spans(struct file_table *files, struct file_request *read, struct span_set *spans)
{
	const bool follows = files->log->options->follows;
	struct fetches fetches;
	struct inode inode;
	bool scattered = false;
	int r = 0;

	fetches_begin(&fetches);
	do {
		if (follows)
			waiting_rdlock(&files->log->present->apply_lock);
		fetches_begin_prefetch();
		if (index_inode(files->index, read->inode, &inode) == 0 &&
		    read->offset < inode.size) {
			read->file_size = inode.size;
			scattered = is_scattered(files, read);
			walk_window(files, read, scattered, spans);
		}
		fetches_end_prefetch();
		if (follows)
			rwlock_unlock(&files->log->present->apply_lock);
	} while (fetches_retry(&fetches, &r));
	return scattered;
}

bool files_read_ahead(struct file_table *files, uint64_t inode, uint64_t offset, size_t size)
{
	struct file_request read = {.inode = inode, .offset = offset, .size = size};
	CLEANUP(span_set_done) struct span_set set = {};

	if (size < LONG_SIZE || !find_spans(files, &read, &set))
		return false;
	(void)span_set_merge(&set);
	for (size_t i = 0; i < set.count;) {
		const uint64_t from = set.spans[i].pointer;
		uint64_t to = from;
		for (; i < set.count && pointer_follows(set.spans[i].pointer, to, GAP_MAX); i++)
			to = set.spans[i].pointer + set.spans[i].size;
		struct engine_segment *segment = segment_of_pointer(files->index, from, nullptr);
		if (segment)
			engine_read_ahead(segment, pointer_offset(from), pointer_offset(to));
	}
	return true;
}
