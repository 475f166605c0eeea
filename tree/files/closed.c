/* Writes back the closed files, without waiting for the data of a large copy that is still running. */
#include <errno.h>
#include <stdlib.h>

#include "tree/files/files.h"

/* Requires file_table.lock. */
static bool is_bulk(const struct file *file)
{
	return file->holders == 1 && !file->was_closed && file->bulk_edges > 0;
}

int writeback_but_bulk(struct file_table *files, struct bulk_files *ret)
{
	size_t count = 0;

	ret->count = 0;
	mutex_lock(&files->lock);
	uint64_t *inodes = calloc(files->written_count + 1, sizeof(*inodes));
	for (const struct file *file = TAILQ_FIRST(&files->written); inodes && file;
	     file = TAILQ_NEXT(file, written_link)) {
		if (is_bulk(file) && ret->count < ARRAY_SIZE(ret->of))
			ret->of[ret->count++] =
				(struct bulk_file){file->inode, file->serial, file->bulk_edges};
		else
			inodes[count++] = file->inode;
	}
	mutex_unlock(&files->lock);
	if (!inodes)
		return -ENOMEM;

	int result = 0;
	for (size_t i = 0; i < count; i++) {
		const int r = writeback_inode(files, inodes[i]);
		result = r < 0 ? r : result;
	}
	free(inodes);
	return result;
}

static bool was_open(struct file_table *files, const struct bulk_file *before)
{
	struct file *file = file_find(files, before->inode);

	mutex_lock(&files->lock);
	const bool proven = file && file->serial == before->serial && is_bulk(file) &&
			    (before->bulk_edges % 2 == 1 || file->bulk_edges != before->bulk_edges);
	mutex_unlock(&files->lock);
	file_put(files, file);
	return proven;
}

int writeback_idle_bulk(struct file_table *files, const struct bulk_files *bulk)
{
	int found = 0;

	for (size_t i = 0; i < bulk->count; i++) {
		if (was_open(files, &bulk->of[i]))
			continue;
		const int r = writeback_inode(files, bulk->of[i].inode);
		if (r < 0)
			return r;
		found = 1;
	}
	return found;
}
