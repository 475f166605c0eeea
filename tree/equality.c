/* See equality.h. */
#include "tree/equality.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "base/hash.h"
#include "base/thread/waiting.h"
#include "tree/core.h"

constexpr int XATTR_NAMES_MAX = 16 << 20;

/* ---- Attributes ------------------------------------------------------------------------------ */

struct version_attr equality_attr(const struct tree_attr *attr)
{
	return (struct version_attr){.inode = attr->inode,
				     .size = attr->size,
				     .mtime_ns = attr->mtime_ns,
				     .ctime_ns = attr->ctime_ns,
				     .mode = attr->mode,
				     .uid = attr->uid,
				     .gid = attr->gid,
				     .links = attr->links,
				     .device = attr->device};
}

unsigned equality_compare_attrs(const struct version_attr *a, const struct version_attr *b)
{
	unsigned found = 0;

	if ((a->mode ^ b->mode) & S_IFMT)
		return DIFFERS_IN_TYPE;
	if (a->mode != b->mode)
		found |= DIFFERS_IN_MODE;
	if (a->uid != b->uid || a->gid != b->gid)
		found |= DIFFERS_IN_OWNER;
	if (S_ISDIR(a->mode))
		return found;
	if (a->size != b->size || a->device != b->device)
		found |= DIFFERS_IN_CONTENTS;
	if (a->mtime_ns != b->mtime_ns)
		found |= DIFFERS_IN_MTIME;
	if (a->links != b->links)
		found |= DIFFERS_IN_LINKS;
	return found;
}

bool equality_is_untouched(const struct version_attr *a, const struct version_attr *b,
			   int64_t captured_ns)
{
	return a->inode != 0 && a->inode == b->inode && a->ctime_ns == b->ctime_ns &&
	       a->ctime_ns < captured_ns - CLOCK_TICK_MAX_NS;
}

/* ---- Fingerprints ---------------------------------------------------------------------------- */

static uint64_t hash_pair(uint64_t a, uint64_t b)
{
	const uint64_t pair[] = {a, b};

	return hash64_of(pair, sizeof(pair));
}

void fingerprint_add_target(struct fingerprint *fingerprint, struct slice target)
{
	fingerprint->contents += hash64_of(target.data, target.size);
}

void fingerprint_add_xattr(struct fingerprint *fingerprint, const char *name, struct slice value)
{
	fingerprint->xattrs +=
		hash_pair(hash64_of(name, strlen(name)), hash64_of(value.data, value.size));
}

struct summing {
	uint64_t sum;
	int result;
};

/* Sums pages, because a copy may split or join the extents of its original. */
static void sum_map(struct summing *summing, uint64_t chunk, const struct extent_map *map)
{
	for (unsigned i = 0; i < map->count; i++) {
		for (unsigned page = 0; page < map->extents[i].pages; page++) {
			const struct extent one = extent_part(&map->extents[i], page, 1);
			const uint64_t offset =
				chunk * CHUNK_SIZE + (uint64_t)one.first * PAGE_SIZE_;
			summing->sum += hash_pair(offset + one.missing, one.pointer);
		}
	}
}

static bool sum_item(void *arg, const struct item *item)
{
	struct summing *summing = arg;
	struct extent_map map;

	if (key_rest(item->key) >= CHUNKS_OF_XATTRS)
		return false;
	summing->result = map_parse(item->value, &map);
	if (summing->result == 0)
		sum_map(summing, key_rest(item->key), &map);
	return summing->result == 0;
}

[[nodiscard]] static int sum_file(struct tree *tree, struct file *file, uint64_t *ret)
{
	struct summing summing = {.sum = FINGERPRINT_EMPTY.contents};
	struct inode inode;

	waiting_wrlock(&file->lock);
	int r = writeback_file(tree->files, file);
	if (r == 0)
		r = index_inode(tree->index, file->inode, &inode);
	if (r == 0) {
		sum_map(&summing, 0, &inode.map);
		r = index_each(tree->index, key_of(ITEM_MAP, file->inode, 0), sum_item, &summing);
	}
	rwlock_unlock(&file->lock);
	*ret = summing.sum;
	return r < 0 ? r : summing.result;
}

[[nodiscard]] static int contents_of_file(struct tree *tree, uint64_t inode, uint64_t *ret)
{
	struct fetches fetches;
	struct file *file;

	int r = file_get(tree->files, inode, &file);
	if (r < 0)
		return r;
	fetches_begin(&fetches);
	do
		r = sum_file(tree, file, ret);
	while (fetches_retry(&fetches, &r));
	file_put(tree->files, file);
	return r;
}

int fingerprint_contents(struct tree *tree, uint64_t inode, uint64_t *ret)
{
	CLEANUP(buf_done) struct buf target = {.max = ITEM_VALUE_MAX};
	struct fingerprint fingerprint = FINGERPRINT_EMPTY;
	struct tree_attr attr;

	int r = tree_attr(tree, inode, &attr);
	if (r < 0)
		return r;
	if (S_ISREG(attr.mode))
		return contents_of_file(tree, inode, ret);
	if (S_ISLNK(attr.mode)) {
		r = tree_readlink(tree, inode, &target);
		if (r < 0)
			return r;
		fingerprint_add_target(&fingerprint, buf_slice(&target));
	}
	*ret = fingerprint.contents;
	return 0;
}

int fingerprint_xattrs(struct tree *tree, uint64_t inode, uint64_t *ret)
{
	CLEANUP(buf_done) struct buf names = {.max = XATTR_NAMES_MAX};
	CLEANUP(buf_done) struct buf value = {.max = TREE_XATTR_MAX};
	struct fingerprint fingerprint = FINGERPRINT_EMPTY;

	int r = tree_listxattr(tree, inode, &names);
	for (size_t at = 0; r == 0 && at < names.size;) {
		const char *name = (const char *)names.data + at;
		at += strlen(name) + 1;
		buf_clear(&value);
		r = tree_getxattr(tree, inode, name, &value);
		if (r == 0)
			fingerprint_add_xattr(&fingerprint, name, buf_slice(&value));
		else if (r == -ENODATA) /* removed meanwhile */
			r = 0;
	}
	if (r == 0)
		*ret = fingerprint.xattrs;
	return r;
}
