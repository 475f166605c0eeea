/* Reads a file: first the extents of its maps, then its dirty pages on top. Holds file.lock, but not for a fetch. */
#include <errno.h>
#include <string.h>

#include "base/model/errors.h"
#include "base/thread/waiting.h"
#include "tree/files/files.h"

constexpr int READ_TRIES_MAX = 8; /* garbage collection may relocate data during a read */

constexpr int SPAN_PIECES_MAX = 16;
constexpr int SPAN_SIZE_MIN = 256 << 10;

/* The file range [FROM, TO), stored at POINTER. */
struct piece {
	uint64_t pointer, from, to;
};

static uint64_t piece_end(const struct piece *piece)
{
	return piece->pointer + (piece->to - piece->from);
}

/*
 * A read of the file range [OFFSET, END) into DATA. Pieces that only frame headers separate in a
 * segment form a span, and are read together.
 */
struct reading {
	struct file_table *files;
	const struct file *file;
	uint8_t *data;
	uint64_t offset, end;
	struct piece span[SPAN_PIECES_MAX]; /* pending */
	unsigned count;
	bool incomplete; /* a piece has to be fetched */
	int result;
};

/* A long span gets a read buffer, unless the read-ahead has given it one. */
[[nodiscard]] static int read_pending(struct reading *reading)
{
	const struct piece *first = reading->span, *end = first + reading->count;
	const bool is_long = first < end && piece_end(end - 1) - first->pointer >= SPAN_SIZE_MIN;
	struct file_table *files = reading->files;
	int r = 0;

	for (const struct piece *piece = first; is_long && piece < end; piece++)
		read_buffers_announce(files, piece->pointer, piece->to - piece->from, false);
	for (const struct piece *piece = first; r == 0 && piece < end; piece++) {
		uint8_t *data = reading->data + (piece->from - reading->offset);
		const size_t size = (size_t)(piece->to - piece->from);
		const size_t got = read_buffers_copy(files, piece->pointer, data, size);
		if (got < size)
			r = segment_read_pointer(files->index, piece->pointer + got, data + got,
						 size - got);
		if (r == FETCH_NEEDED) { /* go on, so that one more attempt is enough */
			reading->incomplete = true;
			r = 0;
		}
	}
	reading->count = 0;
	return r;
}

/* Queues the SIZE bytes at POINTER for file offset BEGIN. Offsets must increase. */
[[nodiscard]] static int read_piece(struct reading *reading, uint64_t pointer, uint64_t begin,
				    uint64_t size)
{
	const uint64_t from = begin > reading->offset ? begin : reading->offset;
	const uint64_t to = begin + size < reading->end ? begin + size : reading->end;
	const struct piece piece = {.pointer = pointer + (from - begin), .from = from, .to = to};
	struct piece *last = reading->count ? &reading->span[reading->count - 1] : nullptr;
	int r = 0;

	if (from >= to)
		return 0;
	if (last && from == last->to && piece.pointer == piece_end(last)) {
		last->to = to;
		return 0;
	}
	if (last && (piece.pointer != piece_end(last) + ENGINE_FRAME_HEADER_SIZE ||
		     pointer_segment(piece.pointer) != pointer_segment(last->pointer) ||
		     reading->count == SPAN_PIECES_MAX))
		r = read_pending(reading);
	if (r == 0)
		reading->span[reading->count++] = piece;
	return r;
}

/* Zeroes the part of the file range [FROM, TO) that overlaps the read. */
static void read_zeros(const struct reading *reading, uint64_t from, uint64_t to)
{
	from = from > reading->offset ? from : reading->offset;
	to = to < reading->end ? to : reading->end;
	if (from < to)
		memset(reading->data + (from - reading->offset), 0, (size_t)(to - from));
}

/*
 * Copies what the read needs of EXTENT, which begins at file offset BEGIN, if recent commits have
 * logged it. A database reads its log back, and the kernel does not cache partly written pages.
 */
static bool read_recent(const struct reading *reading, const struct extent_map *map,
			const struct extent *extent, uint64_t begin)
{
	const uint64_t end = begin + extent_stored(extent);
	const uint64_t to = end < reading->end ? end : reading->end;

	for (uint64_t at = begin > reading->offset ? begin : reading->offset; at < to;) {
		const size_t inside = (size_t)(at % PAGE_SIZE_);
		const size_t size = page_used(at / PAGE_SIZE_, to) - inside;
		struct recent_key key;
		if (!file_recent_key(reading->file, map, at / PAGE_SIZE_, &key) ||
		    !recent_get(&reading->files->recent, &key, inside, size,
				reading->data + (at - reading->offset)))
			return false;
		at += size;
	}
	return true;
}

/* Reads the logged contents of the file. */
[[nodiscard]] static int read_stored(struct reading *reading)
{
	uint64_t known = reading->offset;
	struct extent_map map;
	int r = 0;

	reading->count = 0;
	for (uint64_t chunk = known / CHUNK_SIZE; r == 0 && chunk * CHUNK_SIZE < reading->end;
	     chunk++) {
		r = index_extent_map(reading->files->index, reading->file->inode, chunk, &map);
		for (unsigned i = 0; r == 0 && i < map.count; i++) {
			const struct extent *extent = &map.extents[i];
			uint64_t begin = chunk * CHUNK_SIZE + extent->first * (uint64_t)PAGE_SIZE_;
			read_zeros(reading, known, begin);
			known = begin + extent_stored(extent);
			if (!read_recent(reading, &map, extent, begin))
				r = read_piece(reading, extent->pointer, begin,
					       extent_stored(extent));
		}
	}
	read_zeros(reading, known, reading->end);
	return r < 0 ? r : read_pending(reading);
}

/* Overlays a dirty page. */
static bool read_page(void *arg, uint64_t number, struct page *page)
{
	struct reading *reading = arg;
	uint64_t begin = number * PAGE_SIZE_, end = begin + PAGE_SIZE_;
	uint64_t from = begin > reading->offset ? begin : reading->offset;

	if (begin >= reading->end)
		return false;
	if (page->bytes) {
		memcpy(reading->data + (from - reading->offset), page->bytes + (from - begin),
		       (size_t)((end < reading->end ? end : reading->end) - from));
		return true;
	}
	read_zeros(reading, end - page->missing, end);
	reading->result = read_piece(reading, page->pointer, begin, PAGE_SIZE_ - page->missing);
	return reading->result == 0;
}

[[nodiscard]] static int read_range(struct reading *reading)
{
	const bool follows = reading->files->log->options->follows;
	int r, tries = 0;

	do
		r = read_stored(reading);
	while (r == -ENOENT && !follows && ++tries < READ_TRIES_MAX);
	if (r == 0) {
		file_each_page(reading->file, reading->offset / PAGE_SIZE_, read_page, reading);
		r = reading->result < 0 ? reading->result : read_pending(reading);
	}
	if (r == 0 && reading->incomplete)
		return FETCH_NEEDED;
	return r == -ENOENT && !follows ? -EIO : r;
}

int file_read(struct file_table *files, const struct file *file, uint8_t *data, size_t size,
	      uint64_t offset)
{
	struct reading reading = {
		.files = files, .file = file, .offset = offset, .end = offset + size};

	reading.data = data;
	return read_range(&reading);
}

/* One attempt. The first that meets remote data starts the prefetch, and sets *PREFETCHED. */
[[nodiscard]] static int read_file(struct file_table *files, const struct file *file, void *data,
				   size_t size, uint64_t offset, bool *prefetched, size_t *ret)
{
	struct inode existing;
	int r = file_inode(files, file, &existing);

	if (r < 0 || offset >= existing.size)
		return r;
	if (size > existing.size - offset)
		size = (size_t)(existing.size - offset);
	struct reading reading = {
		.files = files, .file = file, .data = data, .offset = offset, .end = offset + size};
	r = read_range(&reading);
	if (r == 0)
		*ret = size;
	if (reading.incomplete && !*prefetched) {
		files_prefetch(files,
			       &(struct file_request){file->inode, existing.size, offset, size});
		*prefetched = true;
	}
	return r;
}

/* On a follower, pauses replay during the read. */
[[nodiscard]] static int read_locked(struct file_table *files, struct file *file, void *data,
				     size_t size, uint64_t offset, size_t *ret)
{
	const bool follows = files->log->options->follows;
	const bool announced = files_read_ahead(files, file->inode, offset, size);
	struct fetches fetches;
	bool prefetched = false;
	int r;

	fetches_begin(&fetches);
	if (announced)
		fetches_read_blocks(&fetches);
	do {
		waiting_rdlock(&file->lock);
		if (follows)
			waiting_rdlock(&files->log->present->apply_lock);
		if (file->dirty_pages == 0) /* they would be laid over the stored bytes */
			fetches_set_output(&fetches, data, size);
		r = read_file(files, file, data, size, offset, &prefetched, ret);
		if (follows)
			rwlock_unlock(&files->log->present->apply_lock);
		rwlock_unlock(&file->lock);
	} while (fetches_retry(&fetches, &r));
	return r;
}

/* A follower catches up if the data was relocated. */
[[nodiscard]] static int read_followed(struct file_table *files, struct file *file, void *data,
				       size_t size, uint64_t offset, size_t *ret)
{
	for (int tries = 0; tries < READ_TRIES_MAX; tries++) {
		int r = read_locked(files, file, data, size, offset, ret);
		if (r != -ENOENT && r != -ERR_RUN_REPLACED)
			return r;
		r = log_follow(files->log->present, nullptr);
		if (r < 0 && r != -EAGAIN)
			return r;
	}
	return -EIO;
}

int files_read(struct file_table *files, uint64_t inode, void *data, size_t size, uint64_t offset,
	       size_t *ret)
{
	struct file *file;

	*ret = 0;
	int r = file_get(files, inode, &file);
	if (r < 0)
		return r;
	r = files->log->options->follows ? read_followed(files, file, data, size, offset, ret)
					 : read_locked(files, file, data, size, offset, ret);
	file_put(files, file);
	return r;
}
