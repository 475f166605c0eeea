/* Keeps the files that lack a write from being published; see incomplete.h. */
#include "fs/shared/incomplete.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/compare.h"
#include "base/invariant.h"
#include "fs/core/core.h"
#include "fs/core/node/inode_number.h"
#include "tree/tree.h"

struct gap {
	uint64_t inode, offset;
	int error;
};

struct incomplete {
	struct mutex lock;   /* protects the rest */
	atomic_size_t count; /* also read without the lock */
	struct gap gaps[INCOMPLETE_MAX];
};

int incomplete_new(struct incomplete **ret)
{
	struct incomplete *files = calloc(1, sizeof(*files));

	if (!files)
		return -ENOMEM;
	mutex_init(&files->lock, "fs.incomplete");
	*ret = files;
	return 0;
}

void incomplete_free(struct incomplete *files)
{
	if (files)
		mutex_done(&files->lock);
	free(files);
}

size_t incomplete_count(const struct incomplete *files)
{
	return atomic_load(&files->count);
}

static struct gap *find(struct incomplete *files, uint64_t inode)
{
	mutex_assert_held(&files->lock);
	for (size_t i = 0; i < files->count; i++)
		if (files->gaps[i].inode == inode)
			return &files->gaps[i];
	return nullptr;
}

void incomplete_add(struct incomplete *files, uint64_t inode, uint64_t offset, int error)
{
	mutex_lock(&files->lock);
	struct gap *gap = find(files, inode);
	if (gap) {
		gap->offset = min_u64(gap->offset, offset);
	} else {
		invariant(files->count < INCOMPLETE_MAX);
		files->gaps[files->count++] = (struct gap){inode, offset, error};
	}
	mutex_unlock(&files->lock);
}

int incomplete_remove(struct incomplete *files, uint64_t inode, uint64_t size)
{
	int error = 0;

	mutex_lock(&files->lock);
	struct gap *gap = find(files, inode);
	if (gap && size <= gap->offset) {
		error = gap->error;
		*gap = files->gaps[--files->count];
	}
	mutex_unlock(&files->lock);
	return error;
}

/* The tree must not be read under the lock. Returns the count. */
static size_t copy_gaps(struct incomplete *files, struct gap ret[static INCOMPLETE_MAX])
{
	mutex_lock(&files->lock);
	const size_t count = files->count;
	memcpy(ret, files->gaps, count * sizeof(*ret));
	mutex_unlock(&files->lock);
	return count;
}

void incomplete_prune(struct fs *fs)
{
	struct gap gaps[INCOMPLETE_MAX];
	struct tree_attr attr;

	for (size_t i = copy_gaps(fs->incomplete, gaps); i-- > 0;)
		if (tree_attr(fs_state(fs, FS_MODULE_TREE), gaps[i].inode, &attr) == -ESTALE)
			(void)incomplete_remove(fs->incomplete, gaps[i].inode, 0);
}

/* DIRECTORY is a path that ends with a slash, or empty. */
static bool is_below(struct tree *tree, uint64_t inode, const struct buf *directory)
{
	CLEANUP(buf_done) struct buf path = {.max = PATH_MAX};

	return directory->size > 0 && tree_path(tree, inode, &path) == 0 &&
	       path.size > directory->size &&
	       memcmp(path.data, directory->data, directory->size) == 0;
}

int incomplete_check(struct fs_request *request, uint64_t inode)
{
	CLEANUP(buf_done) struct buf directory = {.max = PATH_MAX};
	struct tree *tree = fs_state(request->fs, FS_MODULE_TREE);
	struct gap gaps[INCOMPLETE_MAX];
	struct tree_attr attr;

	const size_t count = copy_gaps(request->fs->incomplete, gaps);
	if (count > 0 && tree_attr(tree, inode, &attr) == 0 && S_ISDIR(attr.mode)) {
		request_block_unrepeatable(request);
		if (tree_path(tree, inode, &directory) < 0 || buf_append(&directory, "/", 1) < 0)
			buf_clear(&directory);
	}
	for (const struct gap *gap = gaps; gap < gaps + count; gap++)
		if (gap->inode == inode || is_below(tree, gap->inode, &directory))
			return reterr_set(
				&request->err, gap->error,
				"a rename or link would publish inode %" PRIu64
				", which lacks a write that has failed (%s): write that file anew "
				"or remove it, or accept the loss with `sync FILE`",
				inode_number_of(node_of_tree(gap->inode)), strerror(-gap->error));
	return 0;
}
