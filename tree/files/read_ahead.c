/*
 * Read-ahead of scattered files on the local disk.
 *
 * Random overwrites leave a file in short extents, and each would cost the disk a request. But a
 * writeback stores its pages in file order, so an extent's neighbours on the disk tend to follow soon in
 * the file. A long read therefore sorts the short extents of a window by their place on the disk, and
 * announces those that lie close together as one range. The reads then find them in the disk's cache.
 *
 * All of this is advice: errors are left to the reads, and the file may change meanwhile.
 */
#include "base/waiting.h"
#include "engine/prefetch.h"
#include "tree/files/files.h"
#include "tree/lsm/span_set.h"

enum {
	LONG_SIZE =
		64 << 10, /* such a read looks ahead, and such an extent is worth its own request */
	GAP_MAX = 32 << 10, /* a cloud disk transfers about this much for the price of a request */
};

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

static void add_short_extents(struct file_table *files, uint64_t inode, struct range window,
			      struct span_set *spans)
{
	const uint64_t end = window.offset + window.size;
	struct extent_map map;
	int r = 0;

	for (uint64_t chunk = window.offset / CHUNK_SIZE;
	     r == 0 && window.size > 0 && chunk * CHUNK_SIZE < end; chunk++) {
		r = index_extent_map(files->index, inode, chunk, &map);
		const unsigned count = r == 0 && map_is_scattered(&map) ? map.count : 0;
		for (unsigned i = 0; r == 0 && i < count; i++) {
			const struct extent *extent = &map.extents[i];
			const uint64_t begin =
				chunk * CHUNK_SIZE + extent->first * (uint64_t)PAGE_SIZE_;
			const uint64_t size = extent_stored(extent);
			if (size < LONG_SIZE && begin < end && begin + size > window.offset)
				r = span_set_add(spans, extent->pointer, size, 0);
		}
	}
}

/* Returns whether READ is scattered, and adds what it must announce to SPANS. Fetches no metadata. */
static bool find_spans(struct file_table *files, struct file_request *read, struct span_set *spans)
{
	const bool follows = files->log->options->follows;
	struct fetches fetches;
	struct inode inode;
	bool scattered;
	int r = 0;

	fetches_begin(&fetches);
	do {
		if (follows)
			waiting_rdlock(&files->log->present->apply_lock);
		fetches_begin_prefetch();
		scattered = index_inode(files->index, read->inode, &inode) == 0 &&
			    read->offset < inode.size && is_scattered(files, read);
		if (scattered) {
			read->file_size = inode.size;
			add_short_extents(files, read->inode, files_claim_window(files, read),
					  spans);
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
	CLEANUP(span_set_done) struct span_set set = {0};

	if (size < LONG_SIZE || !find_spans(files, &read, &set))
		return false;
	(void)span_set_merge(&set);
	for (size_t i = 0; i < set.count;) {
		const uint64_t from = set.spans[i].pointer;
		uint64_t to = from;
		for (; i < set.count && pointer_follows(set.spans[i].pointer, to, GAP_MAX); i++)
			to = set.spans[i].pointer + set.spans[i].size;
		struct engine_segment *segment = segment_of_pointer(files->index, from, NULL);
		if (segment)
			engine_read_ahead(segment, pointer_offset(from), pointer_offset(to));
	}
	return true;
}
