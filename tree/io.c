/* Operations on the contents of a file: open, close, read, write, fallocate and lseek. */
#include <errno.h>
#include <linux/falloc.h>
#include <unistd.h>

#include "base/invariant.h"
#include "base/thread/waiting.h"
#include "engine/pace.h"
#include "tree/journal/note.h"

/* Limit on the dirty pages of all files. Above it, a write first writes back the oldest files. */
constexpr int MEMORY_MAX = 64 << 20;
constexpr int BULK_WRITE_MIN = 32 << 10;

int tree_hold(struct tree *tree, uint64_t inode)
{
	struct inode existing;
	struct file *file;

	int r = file_get(tree->files, inode, &file);
	if (r < 0)
		return r;
	if (file_hold(tree->files, file)) {
		/* An unlink has seen no holder. It has finished when it releases this lock. */
		waiting_lock(&tree->log->lock);
		mutex_unlock(&tree->log->lock);
	}
	r = index_inode(tree->index, inode, &existing);
	if (r < 0)
		(void)file_unhold(tree->files, file);
	file_put(tree->files, file);
	return r;
}

void tree_release(struct tree *tree, uint64_t inode)
{
	struct file *file = file_find(tree->files, inode);

	invariant(file != nullptr);
	const bool last = file_unhold(tree->files, file);
	/* After a failure, the next mount deletes the orphan. */
	if (last && !atomic_load(&tree->keeps_orphans))
		(void)tree_free_orphan(tree, inode);
	/*
	 * The truncation is in the log, so the next commit would make an empty file durable. Like
	 * ext4's auto_da_alloc, log the new contents at close. After a failure the file stays dirty,
	 * and the flusher retries and reports.
	 */
	if (last ? atomic_exchange(&file->rewritten, false) : atomic_load(&file->rewritten))
		(void)writeback_inode(tree->files, inode);
	file_put(tree->files, file);
}

int tree_read(struct tree *tree, uint64_t inode, void *data, size_t size, uint64_t offset,
	      size_t *ret)
{
	return files_read(tree->files, inode, data, size, offset, ret);
}

int tree_peek(struct tree *tree, uint64_t inode, void *data, size_t size, uint64_t offset)
{
	struct fetches fetches;
	struct inode attr;
	int ended = 0;

	struct file *file = file_find(tree->files, inode);
	if (!file)
		return -EBADF;
	/* As in a prefetch, missing bytes fail the read, and the loop has nothing to fetch. */
	fetches_begin(&fetches);
	fetches_begin_prefetch();
	waiting_rdlock(&file->lock);
	int r = file_inode(tree->files, file, &attr);
	if (r == 0)
		r = attr.size < offset + size ? -ENODATA
					      : file_read(tree->files, file, data, size, offset);
	rwlock_unlock(&file->lock);
	fetches_end_prefetch();
	(void)fetches_retry(&fetches, &ended);
	file_put(tree->files, file);
	return r;
}

int tree_extents(struct tree *tree, uint64_t inode, uint64_t offset, struct tree_extents *ret)
{
	const uint64_t chunk = offset / CHUNK_SIZE;
	struct extent_map map;
	struct fetches fetches;
	int r;

	static_assert((int)TREE_EXTENTS_MAX == (int)CHUNK_PAGES, "an extent for each page");
	fetches_begin(&fetches);
	do
		r = index_extent_map(tree->index, inode, chunk, &map);
	while (fetches_retry(&fetches, &r));
	ret->count = 0;
	ret->next = (chunk + 1) * CHUNK_SIZE;
	for (unsigned i = 0; r == 0 && i < map.count; i++) {
		const struct extent *extent = &map.extents[i];
		struct engine_segment *engine =
			segment_of_pointer(tree->index, extent->pointer, nullptr);
		if (engine)
			ret->items[ret->count++] = (struct tree_extent){
				engine, pointer_offset(extent->pointer), extent_stored(extent)};
	}
	return r;
}

void tree_dirty(struct tree *tree, struct tree_dirty *ret)
{
	files_account(tree->files, ret);
}

/* Writes back the oldest dirty files until the rest fit in MEMORY_MAX. */
[[nodiscard]] static int limit_dirty_memory(struct tree *tree)
{
	int r = 0;

	while (r == 0 && files_size(tree->files) > MEMORY_MAX)
		r = writeback_oldest(tree->files, false);
	return r < 0 ? r : 0;
}

bool tree_make_waits(const struct tree *tree)
{
	return atomic_load(&tree->gc->credit) < ITEM_VALUE_MAX;
}

bool tree_write_waits(const struct tree *tree, size_t size, uint64_t offset)
{
	return size >= (size_t)LONG_PAGES_MIN * PAGE_SIZE_ ||
	       range_ends_chunk(&(struct range){.offset = offset, .size = size}) ||
	       files_size(tree->files) > MEMORY_MAX / 2 ||
	       atomic_load(&tree->gc->credit) < (int64_t)size;
}

/* Requires file.lock. Zeros that only reserve space become a promised hole, as with fallocate. */
[[nodiscard]] static int write_or_promise(struct tree *tree, struct file *file,
					  const struct inode *inode, const struct range *range,
					  const uint8_t *data)
{
	int r = file_note_zeros(file, inode, range, data)
			? promise_zeros(tree->gc, file->inode, range)
			: -ENOSPC;

	if (r == 0)
		file_note_written(tree->files, file, inode, range->offset + range->size);
	return r == -ENOSPC ? file_write(tree->files, file, inode, range, data) : r;
}

/* Requires file.lock. The file keeps what it takes of the quota until its writeback. */
[[nodiscard]] static int write_within_quota(struct tree *tree, struct file *file,
					    const struct inode *inode, const struct range *range,
					    const uint8_t *data, unsigned flags)
{
	uint64_t growth = 0;

	int r = quota_is_set(tree->gc) ? promise_growth(tree->gc, file, inode, range, &growth) : 0;
	if (r == 0)
		r = quota_take(tree->gc, growth,
			       flags & TREE_WRITEBACK ? QUOTA_FORCE : QUOTA_ENFORCE);
	if (r < 0)
		return r;
	r = write_or_promise(tree, file, inode, range, data);
	if (r == 0)
		file->growth += growth;
	else
		quota_release(tree->gc, growth);
	return r;
}

/* Requires file.lock, which makes the offset, the data and the receipt one step. */
[[nodiscard]] static int write_logged(struct tree *tree, struct file *file,
				      const struct inode *inode, struct range range,
				      const uint8_t *data, unsigned flags)
{
	if (flags & WRITE_AT_END)
		range.offset = inode->size;
	int r = range.size > FILE_SIZE_MAX - range.offset ? -EFBIG
							  : writeback_file(tree->files, file);
	/* Each such write needs an mtime of its own, or other kernels would keep stale pages. */
	atomic_store(&file->ctime_unseen, false);
	if (r == 0)
		r = write_within_quota(tree, file, inode, &range, data, flags);
	return r < 0 ? r : writeback_update(tree->files, file);
}

/* Adds to RET_BULK the bytes that count as bulk work. */
[[nodiscard]] static int write_admitted(struct tree *tree, uint64_t number, const void *data,
					size_t size, uint64_t offset, unsigned flags,
					uint64_t *ret_bulk)
{
	struct fetches fetches;
	struct range range = {.offset = offset, .size = size};
	struct inode inode;
	struct file *file;

	int r = file_get(tree->files, number, &file);
	if (r < 0)
		return r;
	fetches_begin(&fetches);
	do {
		waiting_wrlock(&file->lock);
		const size_t staged = file->staged_pages;
		/* The kernel has unlocked the file if the caller was killed, and later writes may be done. */
		r = waiting_is_abandoned() ? -EINTR : file_inode(tree->files, file, &inode);
		if (r == 0 && (offset > FILE_SIZE_MAX || size > FILE_SIZE_MAX - offset))
			r = -EFBIG;
		if (r == 0 && size > 0)
			r = journal_note_write(
				file, &inode, JOURNAL_WRITES,
				&(struct range){flags & WRITE_AT_END ? inode.size : offset, size});
		if (r == 0 && size > 0 && flags & WRITE_LOGGED)
			r = write_logged(tree, file, &inode, range, data, flags);
		else if (r == 0 && size > 0)
			r = write_within_quota(tree, file, &inode, &range, data, flags);
		*ret_bulk += writeback_count_bulk(file, staged);
		rwlock_unlock(&file->lock);
	} while (fetches_retry(&fetches, &r));
	if (r == 0)
		r = drop_privileges(tree, file, flags & TREE_KEEP_SETID ? 0 : inode.mode);
	file_put(tree->files, file);
	return r;
}

[[nodiscard]] static int write_once(struct tree *tree, uint64_t number, const void *data,
				    size_t size, uint64_t offset, unsigned flags)
{
	const uint64_t cost = max_u64(size, PAGE_SIZE_);
	uint64_t bulk = 0;

	int r = tree->log->read_only ? -EROFS : engine_check_writable(tree->engine, nullptr);
	if (r == 0)
		r = limit_dirty_memory(tree);
	if (r == 0)
		r = free_space_take_write(tree->gc, number,
					  &(struct range){.offset = offset, .size = size});
	flusher_note_use(tree->flusher);
	if (r == 0)
		r = room_take(tree->gc, cost);
	if (r < 0)
		return r;
	r = write_admitted(tree, number, data, size, offset, flags, &bulk);
	room_release(tree->gc, cost);
	snapshot_pass_gate(tree);
	engine_pace(tree->engine, bulk);
	return r;
}

int tree_write(struct tree *tree, uint64_t number, const void *data, size_t size, uint64_t offset,
	       unsigned flags)
{
	enum quota_remedy tried = QUOTA_UNTRIED;
	int r;

	/* Shows writeback_idle_bulk() that the file is open. */
	struct file *bulk = size >= BULK_WRITE_MIN ? file_find(tree->files, number) : nullptr;
	if (bulk)
		bulk->bulk_edges++;
	do
		r = write_once(tree, number, data, size, offset, flags);
	while (quota_retry(tree->gc, &tried, &r));
	if (bulk)
		bulk->bulk_edges++;
	file_put(tree->files, bulk);
	return r;
}

struct allocation {
	int mode;
	struct range rest;
};

static int allocate_step(struct tree *tree, struct file *file, void *arg)
{
	struct allocation *allocation = arg;
	struct range changed = allocation->rest;
	struct inode inode;

	int r = file_inode(tree->files, file, &inode);
	if (r == 0 && !(allocation->mode & (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE)))
		changed.offset = max_u64(changed.offset, inode.size);
	if (r == 0)
		r = journal_note_write(file, &inode, JOURNAL_WRITES, &changed);
	return r < 0 ? r : file_allocate(tree->files, file, allocation->mode, &allocation->rest);
}

int allocate_from(struct tree *tree, uint64_t number, int mode, uint64_t offset, uint64_t size,
		  uint64_t progress)
{
	const struct range range = {.offset = offset, .size = size};
	struct file *file;

	if (mode & ~(FALLOC_FL_KEEP_SIZE | FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE))
		return -EOPNOTSUPP;
	if (size == 0 || size > FILE_SIZE_MAX || offset > FILE_SIZE_MAX - size)
		return size == 0 ? -EINVAL : -EFBIG;
	const uint64_t from = min_u64(max_u64(offset, progress), offset + size);
	const struct range rest = {.offset = from, .size = offset + size - from};
	int r = 0;
	if (progress == 0)
		r = mode & FALLOC_FL_PUNCH_HOLE
			    ? promise_release(tree->gc, number, &range)
			    : free_space_promise(tree->gc, number, &range, QUOTA_ENFORCE);
	if (r == 0)
		r = file_get(tree->files, number, &file);
	if (r < 0)
		return r;
	if (rest.size > 0)
		r = change_in_steps(tree, file, allocate_step, &(struct allocation){mode, rest});
	if (r == 0)
		r = drop_privileges(tree, file, 0);
	if (r == 0 && mode & FALLOC_FL_ZERO_RANGE) /* for the holes that it has made */
		r = free_space_promise(tree->gc, number, &range, QUOTA_FORCE);
	file_put(tree->files, file);
	return r;
}

int tree_allocate(struct tree *tree, uint64_t number, int mode, uint64_t offset, uint64_t size)
{
	return allocate_from(tree, number, mode, offset, size, 0);
}

/* ---- SEEK_DATA and SEEK_HOLE ----------------------------------------------------------------- */

struct seeking {
	uint64_t page; /* the next candidate */
	bool data;     /* seeking data rather than a hole */
	bool found;
	int result;
};

/* Continues the search in the extent map of chunk NUMBER. Chunks arrive in order. */
static void seek_map(struct seeking *seeking, uint64_t number, const struct extent_map *map)
{
	uint64_t begin = number * CHUNK_PAGES;

	if (seeking->page < begin) { /* the chunks in between are a hole */
		seeking->found = !seeking->data;
		if (seeking->found)
			return;
		seeking->page = begin;
	}
	while (!seeking->found && seeking->page < begin + CHUNK_PAGES) {
		const struct extent *extent = map_find(map, (unsigned)(seeking->page - begin));
		seeking->found = (extent != nullptr) == seeking->data;
		if (!seeking->found)
			seeking->page = extent ? begin + extent->first + extent->pages
					       : seeking->page + 1;
	}
}

static bool seek_item(void *arg, const struct item *item)
{
	struct seeking *seeking = arg;
	struct extent_map map;
	if (key_rest(item->key) >= CHUNKS_OF_XATTRS)
		return false;
	seeking->result = map_parse(item->value, &map);
	if (seeking->result < 0)
		return false;
	seek_map(seeking, key_rest(item->key), &map);
	return !seeking->found;
}

[[nodiscard]] static int seek_file(struct tree *tree, struct file *file, uint64_t offset,
				   struct seeking *seeking, struct inode *inode)
{
	waiting_wrlock(&file->lock);
	int r = file_inode(tree->files, file, inode);
	if (r == 0 && offset >= inode->size)
		r = -ENXIO;
	if (r == 0)
		r = writeback_file(tree->files, file);
	if (r == 0)
		r = index_inode(tree->index, file->inode, inode);
	if (r == 0 && seeking->page < CHUNK_PAGES)
		seek_map(seeking, 0, &inode->map);
	if (r == 0 && !seeking->found)
		r = index_each(tree->index,
			       key_of(ITEM_MAP, file->inode, seeking->page / CHUNK_PAGES),
			       seek_item, seeking);
	rwlock_unlock(&file->lock);
	return r;
}

int tree_seek(struct tree *tree, uint64_t number, uint64_t offset, int whence, uint64_t *ret)
{
	struct fetches fetches;
	struct seeking seeking;
	struct inode inode;
	struct file *file;

	if (whence != SEEK_DATA && whence != SEEK_HOLE)
		return -EINVAL;
	int r = file_get(tree->files, number, &file);
	if (r < 0)
		return r;
	fetches_begin(&fetches);
	do {
		seeking =
			(struct seeking){.page = offset / PAGE_SIZE_, .data = whence == SEEK_DATA};
		r = seek_file(tree, file, offset, &seeking, &inode);
	} while (fetches_retry(&fetches, &r));
	file_put(tree->files, file);
	if (r < 0 || seeking.result < 0)
		return r < 0 ? r : seeking.result;
	uint64_t found = seeking.page * PAGE_SIZE_;
	if (!seeking.found) /* a hole extends from the last map to the end of the file */
		found = seeking.data ? inode.size : found;
	if (found >= inode.size) {
		if (seeking.data)
			return -ENXIO;
		found = inode.size;
	}
	*ret = found > offset ? found : offset;
	return 0;
}
