/*
 * A directory is listed in the order of hashes. Each batch is sorted by inode, so that its links and
 * their atoms are read in the order in which they were written.
 */
#include "fs/collect/name_scan.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/compare.h"
#include "codec/text.h"

constexpr int BATCH_MAX = 1 << 18 /* 6 MiB */;

struct batch {
	struct scanned_name *names;
	size_t count;
	uint64_t directory, position; /* where the next batch begins; 0 after the last */
};

int name_scan_target(struct tree *tree, uint64_t inode, struct engine_pointer *ret)
{
	CLEANUP(buf_done) struct buf target = {.max = PATH_MAX + 1};

	int r = tree_readlink(tree, inode, &target);
	if (r == 0)
		r = buf_append(&target, "", 1);
	if (r < 0)
		return r;
	return text_parse_pointer((const char *)target.data, ret) < 0 ? -EINVAL : 0;
}

static bool add_entry(void *arg, const char *, uint64_t inode, uint32_t mode, uint64_t position)
{
	struct batch *batch = arg;

	if (!S_ISDIR(mode))
		batch->names[batch->count++] =
			(struct scanned_name){inode, batch->directory, batch->position};
	batch->position = position;
	return batch->count < BATCH_MAX;
}

static int fill(struct tree *tree, struct batch *batch)
{
	int r = 0;

	batch->count = 0;
	while (r == 0 && batch->directory) {
		r = nested_list(tree, batch->directory, batch->position, add_entry, batch);
		if (r < 0 || batch->count == BATCH_MAX)
			break;
		batch->position = 0;
		r = nested_next(tree, batch->directory, &batch->directory);
	}
	return r;
}

static int visit(struct tree *tree, const struct scanned_name *name, name_scan_fn *fn, void *arg)
{
	struct engine_pointer atom;

	int r = name_scan_target(tree, name->inode, &atom);
	if (r < 0)
		return r == -EINVAL ? 0 : r;
	return fn(arg, name, &atom);
}

int name_scan(struct tree *tree, name_scan_fn *fn, void *arg)
{
	struct batch batch = {.names = malloc(BATCH_MAX * sizeof(*batch.names)),
			      .directory = TREE_NAMES};
	int r;

	if (!batch.names)
		return -ENOMEM;
	do {
		r = fill(tree, &batch);
		SORT(batch.names, batch.count, compare_u64);
		for (size_t i = 0; r == 0 && i < batch.count; i++)
			r = visit(tree, &batch.names[i], fn, arg);
	} while (r == 0 && batch.directory);
	free(batch.names);
	return r;
}

struct search {
	uint64_t inode;
	char *text;
};

static bool take_text(void *arg, const char *name, uint64_t inode, uint32_t, uint64_t)
{
	const struct search *search = arg;

	if (inode == search->inode)
		(void)snprintf(search->text, TREE_NAME_MAX + 1, "%s", name);
	return false;
}

const char *name_scan_text(struct tree *tree, const struct scanned_name *name,
			   char ret[static NESTED_PATH_SIZE])
{
	char text[TREE_NAME_MAX + 1] = "";
	struct search search = {.inode = name->inode, .text = text};

	(void)tree_list(tree, name->directory, name->after, take_text, &search);
	if (!*text || nested_path(tree, name->directory, text, ret) < 0)
		ret[0] = '\0';
	return ret;
}
