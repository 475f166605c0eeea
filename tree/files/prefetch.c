/*
 * Announces the extents that a read of remote data needs, and those that its reader will need next.
 * A file's neighbours in a segment belong to other files, so read-ahead must follow the extents.
 *
 *   the read                        announces
 *   of a small file                 the whole file
 *   short, and at random            nothing: the remote reader fetches a chunk or a block
 *   any other                       its own range
 *   of a sequential stream          also a window behind the stream's furthest read
 *
 * The kernel's read-ahead arrives in any order. So a stream is a set of reads near each other, and it
 * is sequential once they exceed a small file, and cover half of their span. The read-ahead of
 * local data (read_ahead.c) finds its streams in the same way.
 */
#include "engine/prefetch.h"

#include "base/compare.h"
#include "tree/files/files.h"

constexpr int SMALL_FILE_MAX = 1 << 20; /* also more than the kernel reads for a file's header */
constexpr int SLACK_READS = 16; /* a read may be this many times its size away from its stream */
constexpr int REFILL_PART = 8;  /* the window is refilled when this fraction has been read */
constexpr int ACTIVE_READS =
	4 * FILE_STREAMS_MAX;              /* a stream is idle after these reads of others */
constexpr int GAP_MAX = ENGINE_PAGE_SIZE;  /* between extents that are announced as one run */
constexpr int LOCAL_WINDOW_MAX = 32 << 20; /* for all streams together */
constexpr int LOCAL_WINDOW_GROWTH = 4; /* a window has this many times what its stream has read */

/* ---- The walk along the extents ---- */

struct walk {
	struct file_table *files;
	const struct file_request *read;
	unsigned flags;              /* enum remote_extent_flags */
	uint64_t at, end;            /* file offsets */
	uint64_t announced;          /* the file offset up to which an earlier walk has got */
	struct remote_window window; /* limits COST, unless its size is 0 */
	uint64_t cost;               /* bytes that the extents so far make the reader fetch */
	uint64_t run_from, run_to;   /* pointers: the run that is still to be announced */
	uint64_t bulk_end; /* a pointer: ignores a short end of the file, which may lie in the log */
};

static bool is_behind(uint64_t pointer, uint64_t end)
{
	return pointer_follows(pointer, end, GAP_MAX);
}

static void announce_run(const struct walk *walk)
{
	if (walk->run_from == walk->run_to)
		return;
	struct engine_segment *segment =
		segment_of_pointer(walk->files->index, walk->run_from, nullptr);
	if (segment)
		engine_prefetch(segment, pointer_offset(walk->run_from),
				pointer_offset(walk->run_to), walk->flags);
}

/*
 * How many of SIZE bytes at POINTER the window takes. When it is full, a run goes on to the end of its
 * block, so that the block takes one request.
 */
static uint64_t fitting(const struct walk *walk, uint64_t pointer, uint64_t size)
{
	const uint64_t unit = walk->window.unit;

	if (walk->window.size == 0 || walk->cost < walk->window.size)
		return size;
	if (!is_behind(pointer, walk->run_to))
		return 0;
	const uint64_t end = (pointer_offset(walk->run_to) + unit - 1) / unit * unit;
	const uint64_t rest = end > pointer_offset(pointer) ? end - pointer_offset(pointer) : 0;
	return rest < size ? rest : size;
}

/* Adds EXTENT, which begins at the file offset BEGIN. False if the walk ends with it. */
static bool add_extent(struct walk *walk, const struct extent *extent, uint64_t begin)
{
	const uint64_t end = begin + extent_stored(extent);
	const uint64_t from = begin > walk->at ? begin : walk->at;
	const uint64_t to = end < walk->end ? end : walk->end;
	const uint64_t pointer = extent->pointer + (from - begin);

	if (from >= to)
		return true;
	const uint64_t size = fitting(walk, pointer, to - from);
	if (size == 0)
		return false;
	if (!is_behind(pointer, walk->run_to)) {
		announce_run(walk);
		walk->run_from = pointer;
		walk->cost += walk->window.run_cost;
	}
	walk->run_to = pointer + size;
	walk->cost += size;
	walk->at = from + size;
	if (from < walk->announced)
		walk->run_from = walk->at < walk->announced ? walk->run_to
							    : pointer + (walk->announced - from);
	if (from == 0 && is_behind(pointer, atomic_load(&walk->files->streams.last_end)))
		walk->flags |= REMOTE_EXTENT_FOLLOWS;
	if (size > GAP_MAX || walk->bulk_end == 0 || is_behind(pointer, walk->bulk_end))
		walk->bulk_end = walk->run_to;
	if (walk->at == walk->read->file_size)
		atomic_store(&walk->files->streams.last_end, walk->bulk_end);
	return walk->at == to;
}

/* Stops at an extent map that is not local. Returns the file offset that it has reached. */
static uint64_t walk_extents(struct walk *walk)
{
	struct extent_map map;
	bool more = true;

	if (walk->end > walk->read->file_size)
		walk->end = walk->read->file_size;
	for (uint64_t chunk = walk->at / CHUNK_SIZE; more && chunk * CHUNK_SIZE < walk->end;
	     chunk++) {
		more = index_extent_map(walk->files->index, walk->read->inode, chunk, &map) == 0;
		for (unsigned i = 0; more && i < map.count; i++)
			more = add_extent(walk, &map.extents[i],
					  chunk * CHUNK_SIZE +
						  map.extents[i].first * (uint64_t)PAGE_SIZE_);
	}
	announce_run(walk);
	return more ? walk->end : walk->at;
}

/* ---- Streams: file_table.lock is held ---- */

/* After a short read, the engine's cache serves the rest of the page, and no stream sees that. */
static uint64_t fetched_by(const struct file_request *read)
{
	return read->size > ENGINE_PAGE_SIZE ? read->size : ENGINE_PAGE_SIZE;
}

static bool is_sequential(const struct file_stream *stream)
{
	return stream->served > SMALL_FILE_MAX &&
	       stream->served >= (stream->next - stream->start) / 2;
}

static bool is_active(const struct file_streams *streams, const struct file_stream *stream)
{
	return is_sequential(stream) && !stream->ended &&
	       stream->used + ACTIVE_READS > streams->reads;
}

static unsigned count_active(const struct file_streams *streams)
{
	unsigned count = 0;

	for (size_t i = 0; i < FILE_STREAMS_MAX; i++)
		count += is_active(streams, &streams->slots[i]);
	return count;
}

static bool continues(const struct file_stream *stream, const struct file_request *read)
{
	const uint64_t slack = SLACK_READS * fetched_by(read);

	return stream->inode == read->inode && read->offset <= stream->next + slack &&
	       read->offset + slack >= stream->next;
}

/* Finds or starts the stream of READ. Active streams are replaced last. */
static struct file_stream *stream_of(struct file_streams *streams, const struct file_request *read)
{
	struct file_stream *victim = &streams->slots[0];

	for (size_t i = 0; i < FILE_STREAMS_MAX; i++) {
		struct file_stream *stream = &streams->slots[i];
		if (stream->inode == read->inode && read->offset == 0 && stream->start == 0) {
			victim = stream; /* the file is read once more */
			break;
		}
		if (continues(stream, read))
			return stream;
		const bool active = is_active(streams, stream);
		if (active != is_active(streams, victim) ? !active : stream->used < victim->used)
			victim = stream;
	}
	*victim = (struct file_stream){
		.inode = read->inode, .serial = streams->reads, .start = read->offset};
	return victim;
}

static struct file_stream *record(struct file_streams *streams, const struct file_request *read)
{
	struct file_stream *stream = stream_of(streams, read);

	stream->used = ++streams->reads;
	stream->in_order = read->offset == stream->next;
	stream->served += fetched_by(read);
	if (read->offset < stream->start)
		stream->start = read->offset;
	if (read->offset + read->size > stream->next)
		stream->next = read->offset + read->size;
	stream->ended = stream->next >= read->file_size;
	return stream;
}

/* ---- Announcing ---- */

/* Whole windows, because only the extents of one window can share a request. */
struct range files_advance_window(struct file_table *files, const struct file_request *read)
{
	struct file_streams *streams = &files->scattered_streams;
	uint64_t from = read->offset, to = read->offset + read->size;

	mutex_lock(&files->lock);
	struct file_stream *stream = record(streams, read);
	if (from < stream->announced)
		from = stream->announced;
	if (is_active(streams, stream) && stream->next >= stream->refill_at) {
		const uint64_t share = LOCAL_WINDOW_MAX / count_active(streams);
		const uint64_t earned = LOCAL_WINDOW_GROWTH * stream->served;
		const uint64_t window = earned < share ? earned : share;
		to = stream->announced = (from > to ? from : to) + window;
		stream->refill_at = to - window / 2;
	}
	mutex_unlock(&files->lock);
	if (to > read->file_size)
		to = read->file_size;
	return (struct range){.offset = from, .size = to > from ? to - from : 0};
}

/*
 * A wrong guess costs whole buffers. So only a read in order extends the window, and a stream that
 * began within the file, as a long random read does, earns it slowly.
 */
struct range files_advance_buffers(struct file_table *files, const struct file_request *read)
{
	struct file_streams *streams = &files->contiguous_streams;

	mutex_lock(&files->lock);
	struct file_stream *stream = record(streams, read);
	const uint64_t from = max_u64(stream->announced, stream->next);
	uint64_t to = from;
	if (stream->in_order && is_active(streams, stream)) {
		const uint64_t earned = stream->start == 0 ? stream->served * LOCAL_WINDOW_GROWTH
							   : stream->served / LOCAL_WINDOW_GROWTH;
		const uint64_t window = min_u64(earned, READ_WINDOW_MAX / count_active(streams));
		const uint64_t end = (stream->next + window) / READ_BUFFER_SIZE * READ_BUFFER_SIZE;
		if (window >= READ_BUFFER_SIZE && end > from)
			to = stream->announced = end;
	}
	mutex_unlock(&files->lock);
	return (struct range){.offset = from, .size = to - from};
}

/* Announces the window of STREAM, of which SEEN is a copy. */
static void refill(struct file_table *files, const struct file_request *read,
		   struct file_stream *stream, const struct file_stream *seen, unsigned active)
{
	struct walk walk = {
		.files = files,
		.read = read,
		.flags = REMOTE_EXTENT_AHEAD,
		.at = seen->next,
		.announced = seen->announced,
		.window = engine_prefetch_window(files->log->engine, seen->served, active),
	};

	walk.end = walk.at + walk.window.size + walk.window.unit;
	if (walk.window.size > 0 && read->offset + read->size == seen->next) {
		walk.at = read->offset; /* the read can share a request with the window */
		walk.window.size += read->size;
	}
	const uint64_t start = walk.at;
	if (seen->contiguous && seen->announced > start) { /* that part costs just its size */
		walk.cost = seen->announced - start;
		walk.at = seen->announced;
	}
	const uint64_t walked = walk.window.size > 0 ? walk_extents(&walk) : 0;
	const uint64_t reached = walked > seen->next ? walked : seen->next;
	mutex_lock(&files->lock);
	if (stream->serial == seen->serial) {
		stream->announced = reached > seen->announced ? reached : seen->announced;
		stream->contiguous = walk.cost <= reached - start + 2 * walk.window.run_cost;
		stream->refill_at = seen->next + (reached - seen->next) / REFILL_PART;
	}
	mutex_unlock(&files->lock);
}

static void prefetch_large(struct file_table *files, const struct file_request *read)
{
	struct walk own = {
		.files = files, .read = read, .at = read->offset, .end = read->offset + read->size};
	unsigned active = 0;

	mutex_lock(&files->lock);
	struct file_stream *stream = record(&files->streams, read);
	const struct file_stream seen = *stream;
	if (is_active(&files->streams, stream) && stream->next >= stream->refill_at) {
		stream->refill_at = UINT64_MAX;
		active = count_active(&files->streams);
	}
	mutex_unlock(&files->lock);

	if (active > 0)
		refill(files, read, stream, &seen, active);
	if (read->size > ENGINE_PAGE_SIZE || read->offset == 0 || is_sequential(&seen))
		(void)walk_extents(&own);
}

void files_prefetch(struct file_table *files, const struct file_request *read)
{
	struct walk whole = {
		.files = files, .read = read, .flags = REMOTE_EXTENT_SMALL, .end = read->file_size};

	fetches_begin_prefetch();
	if (read->file_size <= SMALL_FILE_MAX)
		(void)walk_extents(&whole);
	else
		prefetch_large(files, read);
	fetches_end_prefetch();
}
