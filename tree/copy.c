/* copy_file_range(2). Aligned pages are cloned by sharing extents; the rest is copied. */
#include <errno.h>
#include <stdlib.h>

#include "base/thread/waiting.h"
#include "tree/journal/note.h"
#include "tree/log/receipt.h"

constexpr int CHUNKS_AT_ONCE = 512;  /* extent maps per transaction */
constexpr int PIECE_SIZE = 64 << 10; /* bytes per call that cannot clone */

/* Limit on the bytes cloned by one call, during which both files are locked. */
constexpr uint64_t SHARED_MAX = 1 << 30;

struct copy {
	struct tree *tree;
	struct tree *source;    /* of FROM: TREE, or one of its snapshots */
	struct file *from, *to; /* may be the same */
	uint64_t from_offset, to_offset, size;
	bool is_update;
};

/* The source file, if it needs a lock of its own. A file in a snapshot never changes. */
static struct file *other_file(const struct copy *copy)
{
	return copy->source == copy->tree && copy->from != copy->to ? copy->from : nullptr;
}

/* Locks in order of address, so that concurrent copies cannot deadlock. */
static void lock_both(const struct copy *copy)
{
	struct file *other = other_file(copy);

	if (other && (uintptr_t)other < (uintptr_t)copy->to)
		waiting_wrlock(&other->lock);
	waiting_wrlock(&copy->to->lock);
	if (other && (uintptr_t)other > (uintptr_t)copy->to)
		waiting_wrlock(&other->lock);
}

static void unlock_both(const struct copy *copy)
{
	struct file *other = other_file(copy);

	if (other)
		rwlock_unlock(&other->lock);
	rwlock_unlock(&copy->to->lock);
}

/* -ESTALE: the source is a deleted snapshot, whose versions may be gone. Stable under log.lock. */
[[nodiscard]] static int check_source(const struct copy *copy)
{
	struct tree_snapshot snapshot;

	if (copy->source == copy->tree)
		return 0;
	return snapshot_by_number(copy->tree->index, copy->source->index->at, &snapshot) ? 0
											 : -ESTALE;
}

/* Returns the bytes that can be cloned: whole pages, and a partial one that ends both files. */
static uint64_t shareable(const struct copy *copy, uint64_t from_size, uint64_t to_size)
{
	if (copy->from_offset % PAGE_SIZE_ || copy->to_offset % PAGE_SIZE_)
		return 0;
	uint64_t size = copy->size < SHARED_MAX ? copy->size : SHARED_MAX;
	if (copy->from_offset + size == from_size && copy->to_offset + size >= to_size)
		return size;
	return size - size % PAGE_SIZE_;
}

/* Under log.lock: adds the extents of PAGES source pages at FROM to MAP, at page TO. */
[[nodiscard]] static int share_extents(const struct copy *copy, uint64_t from, unsigned pages,
				       unsigned to, struct extent_map *map)
{
	struct extent_map source;

	while (pages > 0) {
		unsigned first = (unsigned)(from % CHUNK_PAGES), count = CHUNK_PAGES - first;
		count = count < pages ? count : pages;
		int r = index_extent_map(copy->source->index, copy->from->inode, from / CHUNK_PAGES,
					 &source);
		if (r < 0)
			return r;
		/* Trim the source map to the cloned range. */
		map_clear(&source, 0, first);
		map_clear(&source, first + count, CHUNK_PAGES - first - count);
		for (unsigned i = 0; i < source.count; i++) {
			struct extent extent = source.extents[i];
			extent.first = (uint8_t)(extent.first - first + to);
			map_set(map, &extent);
		}
		from += count;
		to += count;
		pages -= count;
	}
	return 0;
}

/* Under log.lock: clones into the destination pages [FIRST, END), which lie in one chunk. */
[[nodiscard]] static int share_chunk(struct transaction *txn, const struct copy *copy,
				     uint64_t first, uint64_t end, struct inode *inode)
{
	uint64_t chunk = first / CHUNK_PAGES;
	unsigned at = (unsigned)(first % CHUNK_PAGES), pages = (unsigned)(end - first);
	struct extent_map map = inode->map;

	int r = chunk ? index_extent_map(copy->tree->index, copy->to->inode, chunk, &map) : 0;
	if (r < 0)
		return r;
	const uint64_t stored = map_stored(&map);
	map_clear(&map, at, pages);
	const uint64_t left = map_stored(&map);
	r = share_extents(copy,
			  copy->from_offset / PAGE_SIZE_ + first - copy->to_offset / PAGE_SIZE_,
			  pages, at, &map);
	if (r < 0)
		return r;
	txn->added += map_stored(&map) - left;
	return txn_put_map(txn, copy->to->inode, inode, chunk, stored, &map);
}

/* What cloning into RANGE takes of the quota. Holes of the source and promised pages are free. */
[[nodiscard]] static int growth_of(const struct copy *copy, const struct range *range,
				   const struct inode *after, uint64_t *ret)
{
	struct inode before;
	uint64_t holes;

	int r = index_inode(copy->tree->index, copy->to->inode, &before);
	if (r == 0)
		r = promise_growth(copy->tree->gc, copy->to, &before, range, &holes);
	if (r == 0)
		*ret = min_u64(holes, size_minus(inode_allocated(after->stored),
						 inode_allocated(before.stored)));
	return r;
}

/* Clones as much of the pages [*FIRST, END) as fits in one transaction, and advances *FIRST. */
[[nodiscard]] static int share_some(const struct copy *copy, uint64_t *first, uint64_t end)
{
	struct transaction txn;
	struct inode inode;
	uint64_t next = *first, growth = 0;

	int r = txn_begin(copy->tree->log, &txn);
	if (r < 0)
		return r;
	r = index_inode(copy->tree->index, copy->to->inode, &inode);
	if (r == 0)
		r = check_source(copy);
	for (int i = 0; r == 0 && i < CHUNKS_AT_ONCE && next < end; i++) {
		uint64_t chunk_end = (next / CHUNK_PAGES + 1) * CHUNK_PAGES;
		uint64_t piece_end = chunk_end < end ? chunk_end : end;
		r = share_chunk(&txn, copy, next, piece_end, &inode);
		next = piece_end;
	}
	uint64_t size = next * PAGE_SIZE_;
	if (size > copy->to_offset + copy->size)
		size = copy->to_offset + copy->size;
	txn.progress = size - copy->to_offset;
	if (size > inode.size)
		inode.size = size;
	if (r == 0) {
		index_set_modified(copy->tree->index, &inode);
		r = txn_put_inode(&txn, copy->to->inode, &inode);
	}
	const struct range range = {*first * PAGE_SIZE_, (next - *first) * PAGE_SIZE_};
	if (r == 0 && quota_is_set(copy->tree->gc))
		r = growth_of(copy, &range, &inode, &growth);
	r = quota_end_txn(copy->tree->gc, &txn, growth, r);
	if (r == 0)
		*first = next;
	return r;
}

/* With both files locked: clamps COPY to the source's size, and returns the bytes cloned in RET. */
[[nodiscard]] static int share(struct copy *copy, uint64_t *ret)
{
	struct tree *tree = copy->tree;
	struct inode from, to;

	*ret = 0;
	int r = file_inode(copy->source->files, copy->from, &from);
	if (r == 0)
		r = file_inode(tree->files, copy->to, &to);
	if (r < 0)
		return r;
	if (copy->from_offset >= from.size)
		copy->size = 0;
	else if (copy->size > from.size - copy->from_offset)
		copy->size = from.size - copy->from_offset;
	uint64_t size = shareable(copy, from.size, to.size);
	if (size == 0)
		return 0;
	r = journal_note_write(copy->to, &to, JOURNAL_WRITES,
			       &(struct range){copy->to_offset, size});
	if (r == 0)
		r = writeback_file(copy->source->files, copy->from);
	if (r == 0)
		r = writeback_file(tree->files, copy->to);
	uint64_t first = copy->to_offset / PAGE_SIZE_;
	uint64_t end = (copy->to_offset + size + PAGE_SIZE_ - 1) / PAGE_SIZE_;
	while (r == 0 && first < end)
		r = share_some(copy, &first, end);
	*ret = min_u64(size, first * PAGE_SIZE_ - copy->to_offset);
	/* An update ends short, since a second attempt would undo the writes of other members. */
	return (r == -EDQUOT || (r == FETCH_NEEDED && copy->is_update)) && *ret > 0 ? 0 : r;
}

/* Takes the locks for share(). RET_INODE is the destination's. */
[[nodiscard]] static int lock_and_share(struct copy *copy, struct inode *ret_inode, uint64_t *ret)
{
	struct fetches fetches;
	int r;

	fetches_begin(&fetches);
	do {
		lock_both(copy);
		r = share(copy, ret);
		if (r == 0)
			r = index_inode(copy->tree->index, copy->to->inode, ret_inode);
		unlock_both(copy);
	} while (fetches_retry(&fetches, &r));
	return r;
}

/* Falls back to read and write. The count in RET may be short. */
[[nodiscard]] static int copy_bytes(const struct copy *copy, unsigned flags, uint64_t *ret)
{
	size_t size = copy->size < PIECE_SIZE ? (size_t)copy->size : PIECE_SIZE;
	uint8_t *bytes = malloc(size);
	if (!bytes)
		return -ENOMEM;
	int r = tree_read(copy->source, copy->from->inode, bytes, size, copy->from_offset, &size);
	if (r == 0)
		r = check_source(copy);
	receipt_set_result(size);
	if (r == 0 && size > 0)
		r = tree_write(copy->tree, copy->to->inode, bytes, size, copy->to_offset, flags);
	free(bytes);
	*ret = size;
	return r;
}

int tree_copy_from(struct tree *tree, struct tree *source, uint64_t from, uint64_t from_offset,
		   uint64_t to, uint64_t to_offset, uint64_t size, unsigned flags, uint64_t *ret)
{
	enum quota_remedy tried = QUOTA_UNTRIED;
	struct copy copy = {.tree = tree,
			    .source = source,
			    .from_offset = from_offset,
			    .to_offset = to_offset,
			    .size = size,
			    .is_update = flags & WRITE_LOGGED};
	struct inode inode;

	if (size > FILE_SIZE_MAX || to_offset > FILE_SIZE_MAX - size)
		return -EFBIG;
	int r = free_space_take(tree->gc, ITEM_VALUE_MAX);
	if (r == 0)
		r = file_get(source->files, from, &copy.from);
	if (r < 0)
		return r;
	r = file_get(tree->files, to, &copy.to);
	if (r == 0) {
		do
			r = lock_and_share(&copy, &inode, ret);
		while (quota_retry(tree->gc, &tried, &r));
		if (r == 0 && *ret > 0)
			r = drop_privileges(tree, copy.to,
					    flags & TREE_KEEP_SETID ? 0 : inode.mode);
		if (r == 0 && *ret == 0 && copy.size > 0)
			r = copy_bytes(&copy, flags, ret);
		if (r == 0 && *ret >= (uint64_t)CHUNKS_AT_ONCE * CHUNK_SIZE)
			pace_long_change(tree);
		file_put(tree->files, copy.to);
	}
	file_put(source->files, copy.from);
	return r;
}

int tree_copy(struct tree *tree, uint64_t from, uint64_t from_offset, uint64_t to,
	      uint64_t to_offset, uint64_t size, unsigned flags, uint64_t *ret)
{
	return tree_copy_from(tree, tree, from, from_offset, to, to_offset, size, flags, ret);
}
