/*
 * Creates auxiliary files for store/upgrade/space.c. The new extent maps point into the old segments, so
 * nothing is copied until garbage collection relocates the data.
 */
#include <errno.h>
#include <sys/stat.h>

#include "tree/core.h"

bool tree_has_space(struct tree *tree)
{
	return tree->options.follows || index_has_space(tree->index);
}

/* Under log.lock: returns the tree's number for SEGMENT, and assigns one if necessary. */
[[nodiscard]] static int number_of(struct tree_index *index, struct engine_segment *segment,
				   uint32_t *ret)
{
	const struct uuid *uuid = engine_segment_uuid(segment);
	struct engine_segment_info info;

	*ret = 0;
	if (segment_by_uuid(index, uuid, ret))
		return 0;
	*ret = segments_count(index) ? segments_count(index) : 1;
	engine_segment_info(index->engine, segment, &info);
	int r = segment_register(index, *ret, uuid, info.class);
	if (r == 0)
		segment_by_number(index, *ret)->declared = false;
	return r;
}

/* Builds the extent map of chunk NUMBER of FILE, whose data starts at POINTER. */
static void map_chunk(const struct tree_adopted *file, uint64_t pointer, uint64_t number,
		      struct extent_map *ret)
{
	uint64_t begin = number * CHUNK_SIZE;
	uint64_t size = file->size - begin < CHUNK_SIZE ? file->size - begin : CHUNK_SIZE;
	uint64_t pages = (size + PAGE_SIZE_ - 1) / PAGE_SIZE_;

	ret->count = size ? 1 : 0;
	ret->extents[0] = (struct extent){
		.pointer = pointer + begin,
		.pages = (uint8_t)pages,
		.missing = (uint16_t)(pages * PAGE_SIZE_ - size),
	};
}

[[nodiscard]] static int put_bytes(struct transaction *txn, const struct tree_adopted *file,
				   uint64_t inode, struct extent_map *ret_first)
{
	uint8_t value[MAP_SIZE_MAX];
	struct extent_map map;
	uint32_t number;

	ret_first->count = 0;
	if (file->size == 0)
		return 0;
	int r = number_of(txn->log->index, file->segment, &number);
	const uint64_t pointer = pointer_make(number, file->offset);
	map_chunk(file, pointer, 0, ret_first);
	for (uint64_t chunk = 1; r == 0 && chunk * CHUNK_SIZE < file->size; chunk++) {
		map_chunk(file, pointer, chunk, &map);
		r = txn_put(txn, key_of(ITEM_MAP, inode, chunk), value, map_store(&map, value));
	}
	return r;
}

/* Requires log.lock. */
[[nodiscard]] static int adopt_one(struct tree *tree, const struct tree_adopted *file)
{
	struct dir_entry existing;
	struct transaction txn;
	struct inode inode = {
		.mode = S_IFREG | file->mode,
		.links = 1,
		.uid = file->uid,
		.gid = file->gid,
		.size = file->size,
		.stored = file->size,
		.atime_ns = file->mtime_ns,
		.mtime_ns = file->mtime_ns,
		.ctime_ns = tree->index->opened_ns,
		.birth_ns = file->mtime_ns,
	};

	int r = dirent_find(tree->index, nullptr, TREE_SPACE, file->name, &existing);
	if (r != -ENOENT)
		return r; /* 0: an interrupted import has created it */
	uint64_t number = ++tree->log->inode_last;
	txn_start(tree->log, &txn);
	txn.adopts = true;
	r = put_bytes(&txn, file, number, &inode.map);
	if (r == 0)
		r = dirent_add(&txn, TREE_SPACE, file->name, number, &inode);
	if (r == 0)
		r = txn_put_inode(&txn, number, &inode);
	return txn_finish(&txn, r);
}

/* Under log.lock: completes the import. Until this is logged, each mount resumes the import. */
[[nodiscard]] static int put_directory(struct tree *tree)
{
	struct transaction txn;
	struct inode directory;

	txn_start(tree->log, &txn);
	txn.adopts = true;
	int r = txn_inode(&txn, TREE_SPACE, &directory);
	if (r == 0)
		r = txn_put_inode(&txn, TREE_SPACE, &directory);
	return txn_finish(&txn, r);
}

/* Requires log.lock. */
[[nodiscard]] static int adopt_all(struct tree *tree, const struct tree_adopted *files,
				   size_t count)
{
	struct item_copy item;

	/* A second import would bring deleted files back, so only a definite absence starts one. */
	int r = index_get(tree->index, key_of(ITEM_INODE, TREE_SPACE, 0), &item);
	if (r != -ENOENT)
		return r;
	r = 0;
	for (size_t i = 0; r == 0 && i < count; i++)
		r = adopt_one(tree, &files[i]);
	return r < 0 ? r : put_directory(tree);
}

int tree_adopt(struct tree *tree, const struct tree_adopted *files, size_t count)
{
	mutex_lock(&tree->gc->lock);
	mutex_lock(&tree->log->lock);
	int r = adopt_all(tree, files, count);
	mutex_unlock(&tree->log->lock);
	mutex_unlock(&tree->gc->lock);
	return r;
}

int tree_log_adopted(struct tree *tree)
{
	struct transaction txn;

	int r = txn_begin(tree->log, &txn);
	return r < 0 ? r : txn_end(&txn, log_append_adopted(tree->log));
}
