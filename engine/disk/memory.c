/*
 * A `mem:` store: a tree in memory, gone with the process.
 *
 * A file is an array of pages of 64 KiB. A page is absent (a hole), reserved (counted, reads as zeros,
 * takes no memory) or has bytes. Zeros written to a page without bytes only reserve it, so that space
 * zero-written ahead costs nothing but its count.
 *
 * Locks: the disk's mutex guards the tree, the reference counts and the bytes used; each file's rwlock guards
 * its pages and size. The mutex is taken inside a file's lock, never the other way round.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/invariant.h"
#include "base/lock.h"
#include "base/slice.h"
#include "engine/disk.h"
#include "engine/disk/path.h"

constexpr int PAGE_SIZE = 64 << 10;
constexpr int NODE_COST = 512;

/* The largest file offset; keeps offset arithmetic from overflowing. */
constexpr uint64_t FILE_SIZE_MAX = (uint64_t)1 << 46;

struct node {
	char *name;
	bool is_dir;
	unsigned refs; /* one for its name, one for each open file; the disk's mutex */

	struct node **children; /* of a directory, sorted by name; the disk's mutex */
	size_t child_count;
	size_t child_capacity;

	struct rwlock lock; /* guards the rest */
	uint8_t **pages;
	size_t page_count;
	uint64_t size;
};

struct memory_disk {
	struct disk base;
	struct mutex mutex; /* guards the rest and every node's tree fields */
	struct node *root;
	uint64_t used;
	uint64_t size_max;
};

struct memory_file {
	struct disk_file base;
	struct node *node;
	bool writable;
	bool direct; /* held to the alignment that a real disk would ask for */
};

/* Stands for "reserved": never written, never freed. */
static uint8_t reserved_page[1];

static struct memory_disk *disk_of(struct disk *disk)
{
	return (struct memory_disk *)disk;
}

static struct memory_file *file_of(struct disk_file *file)
{
	return (struct memory_file *)file;
}

/* ---- Space ---- */

static int space_take(struct memory_disk *disk, uint64_t size)
{
	mutex_lock(&disk->mutex);
	int r = size > disk->size_max - disk->used ? -ENOSPC : 0;
	if (r == 0)
		disk->used += size;
	mutex_unlock(&disk->mutex);
	return r;
}

static void space_release(struct memory_disk *disk, uint64_t size)
{
	mutex_lock(&disk->mutex);
	invariant(disk->used >= size);
	disk->used -= size;
	mutex_unlock(&disk->mutex);
}

/* ---- Nodes ---- */

static struct node *node_new(const char *name, size_t length, bool is_dir)
{
	struct node *node = calloc(1, sizeof(*node));
	char *copy = strndup(name, length);
	if (!node || !copy) {
		free(copy);
		free(node);
		return nullptr;
	}
	rwlock_init(&node->lock, "engine.memory.node");
	node->name = copy;
	node->is_dir = is_dir;
	node->refs = 1;
	return node;
}

/* Frees the pages from FIRST on. Returns how many bytes they counted. */
static uint64_t pages_drop(struct node *node, size_t first)
{
	uint64_t freed = 0;
	for (size_t i = first; i < node->page_count; i++) {
		if (!node->pages[i])
			continue;
		if (node->pages[i] != reserved_page)
			free(node->pages[i]);
		node->pages[i] = nullptr;
		freed += PAGE_SIZE;
	}
	return freed;
}

/* NODE must be unreferenced. */
static void node_free(struct node *node)
{
	(void)pages_drop(node, 0);
	rwlock_done(&node->lock);
	free(node->pages);
	free((void *)node->children);
	free(node->name);
	free(node);
}

/* The mutex is held. */
static void node_unref(struct memory_disk *disk, struct node *node)
{
	invariant(node->refs > 0);
	if (--node->refs > 0)
		return;
	disk->used -= pages_drop(node, 0) + NODE_COST;
	node_free(node);
}

/* ---- The tree; the mutex is held ---- */

/* The index of NAME among DIR's children, or, if it is not there, where it would go. */
static size_t child_index(const struct node *dir, const char *name, bool *ret_found)
{
	size_t low = 0;
	size_t high = dir->child_count;
	while (low < high) {
		size_t middle = low + (high - low) / 2;
		int order = strcmp(dir->children[middle]->name, name);
		if (order == 0) {
			*ret_found = true;
			return middle;
		}
		if (order < 0)
			low = middle + 1;
		else
			high = middle;
	}
	*ret_found = false;
	return low;
}

static int child_reserve(struct node *dir)
{
	return array_reserve(&dir->children, &dir->child_capacity, dir->child_count + 1,
			     sizeof(*dir->children));
}

/* child_reserve() must have been called. */
static void child_insert(struct node *dir, size_t index, struct node *child)
{
	memmove((void *)(dir->children + index + 1), (void *)(dir->children + index),
		(dir->child_count - index) * sizeof(struct node *));
	dir->children[index] = child;
	dir->child_count++;
}

static void child_remove(struct node *dir, size_t index)
{
	dir->child_count--;
	memmove((void *)(dir->children + index), (void *)(dir->children + index + 1),
		(dir->child_count - index) * sizeof(struct node *));
}

/* The result of a path lookup: the directory, and the name's position in it. */
struct lookup {
	struct node *dir;
	const char *name; /* the path's last component; "" for the store's own directory */
	size_t index;
	struct node *node; /* nullptr if there is none */
};

static int lookup_find(struct memory_disk *disk, const char *path, struct lookup *ret)
{
	int r = disk_path_check(path);
	if (r < 0)
		return r;
	invariant(disk->root);
	struct lookup lookup = {.dir = disk->root, .name = path, .node = disk->root};
	while (*lookup.name) {
		char name[DISK_PATH_MAX + 1];
		size_t length = strcspn(lookup.name, "/");
		memcpy(name, lookup.name, length);
		name[length] = '\0';

		bool found;
		lookup.index = child_index(lookup.dir, name, &found);
		lookup.node = found ? lookup.dir->children[lookup.index] : nullptr;
		if (!lookup.name[length])
			break;
		if (!found)
			return -ENOENT;
		if (!lookup.node->is_dir)
			return -ENOTDIR;
		lookup.dir = lookup.node;
		lookup.name += length + 1;
	}
	*ret = lookup;
	return 0;
}

/* Creates the file or directory that a lookup did not find. */
static int lookup_create(struct memory_disk *disk, struct lookup *lookup, bool is_dir)
{
	if (NODE_COST > disk->size_max - disk->used)
		return -ENOSPC;
	int r = child_reserve(lookup->dir);
	if (r < 0)
		return r;
	struct node *node = node_new(lookup->name, strlen(lookup->name), is_dir);
	if (!node)
		return -ENOMEM;
	child_insert(lookup->dir, lookup->index, node);
	disk->used += NODE_COST;
	lookup->node = node;
	return 0;
}

static int remove_name(struct disk *base, const char *path, bool is_dir)
{
	struct memory_disk *disk = disk_of(base);
	struct lookup lookup;

	mutex_lock(&disk->mutex);
	int r = lookup_find(disk, path, &lookup);
	if (r == 0 && !lookup.node)
		r = -ENOENT;
	else if (r == 0 && lookup.node == disk->root)
		r = -EBUSY;
	else if (r == 0 && lookup.node->is_dir != is_dir)
		r = is_dir ? -ENOTDIR : -EISDIR;
	else if (r == 0 && lookup.node->child_count)
		r = -ENOTEMPTY;
	if (r == 0) {
		child_remove(lookup.dir, lookup.index);
		node_unref(disk, lookup.node);
	}
	mutex_unlock(&disk->mutex);
	return r;
}

static int memory_unlink(struct disk *disk, const char *path)
{
	return remove_name(disk, path, false);
}

static int memory_rmdir(struct disk *disk, const char *path)
{
	return remove_name(disk, path, true);
}

static int memory_mkdir(struct disk *base, const char *path)
{
	struct memory_disk *disk = disk_of(base);
	struct lookup lookup;

	mutex_lock(&disk->mutex);
	int r = lookup_find(disk, path, &lookup);
	if (r == 0)
		r = lookup.node ? -EEXIST : lookup_create(disk, &lookup, true);
	mutex_unlock(&disk->mutex);
	return r;
}

/* Files only: the engine renames nothing else. */
static int rename_locked(struct memory_disk *disk, const char *from, const char *to)
{
	struct lookup source;
	struct lookup target;
	int r = lookup_find(disk, from, &source);
	if (r >= 0)
		r = lookup_find(disk, to, &target);
	if (r < 0)
		return r;
	if (!source.node)
		return -ENOENT;
	if (source.node->is_dir || (target.node && target.node->is_dir))
		return -EISDIR;
	if (source.node == target.node)
		return 0;

	char *name = strdup(target.name);
	r = name ? child_reserve(target.dir) : -ENOMEM;
	if (r < 0) {
		free(name);
		return r;
	}
	if (target.node) {
		child_remove(target.dir, target.index);
		node_unref(disk, target.node);
	}
	/* The removal may have moved the source, and the source's removal moves the target. */
	bool found;
	child_remove(source.dir, child_index(source.dir, source.node->name, &found));
	invariant(found);
	free(source.node->name);
	source.node->name = name;
	child_insert(target.dir, child_index(target.dir, name, &found), source.node);
	return 0;
}

static int memory_rename(struct disk *base, const char *from, const char *to)
{
	struct memory_disk *disk = disk_of(base);
	mutex_lock(&disk->mutex);
	int r = rename_locked(disk, from, to);
	mutex_unlock(&disk->mutex);
	return r;
}

static int memory_sync_dir(struct disk *base, const char *path)
{
	struct memory_disk *disk = disk_of(base);
	struct lookup lookup;

	mutex_lock(&disk->mutex);
	int r = lookup_find(disk, path, &lookup);
	if (r == 0 && !lookup.node)
		r = -ENOENT;
	else if (r == 0 && !lookup.node->is_dir)
		r = -ENOTDIR;
	mutex_unlock(&disk->mutex);
	return r;
}

/* Copies the name that follows AFTER in DIR ("" for the first). */
static int list_next(struct memory_disk *disk, const char *dir, const char *after,
		     char ret_name[static DISK_PATH_MAX + 1], bool *ret_is_dir)
{
	struct lookup lookup;
	int r = lookup_find(disk, dir, &lookup);
	if (r < 0)
		return r;
	if (!lookup.node)
		return -ENOENT;
	if (!lookup.node->is_dir)
		return -ENOTDIR;
	bool found;
	size_t index = child_index(lookup.node, after, &found);
	if (found)
		index++;
	if (index == lookup.node->child_count)
		return 0;
	struct node *child = lookup.node->children[index];
	memcpy(ret_name, child->name, strlen(child->name) + 1);
	*ret_is_dir = child->is_dir;
	return 1;
}

/* By name, not by index: FN is called without the mutex and may create and remove. */
static int memory_list(struct disk *base, const char *path, disk_list_fn *fn, void *arg)
{
	struct memory_disk *disk = disk_of(base);
	char name[DISK_PATH_MAX + 1] = "";

	for (;;) {
		bool is_dir = false;
		mutex_lock(&disk->mutex);
		int r = list_next(disk, path, name, name, &is_dir);
		mutex_unlock(&disk->mutex);
		if (r <= 0)
			return r;
		r = fn(arg, name, is_dir);
		if (r < 0)
			return r;
	}
}

/* ---- Files ---- */

static int open_locked(struct memory_disk *disk, const char *path, unsigned flags,
		       struct node **ret)
{
	struct lookup lookup;
	int r = lookup_find(disk, path, &lookup);
	if (r < 0)
		return r;
	if (lookup.node && lookup.node->is_dir)
		return -EISDIR;
	if (lookup.node && (flags & DISK_CREATE) && !(flags & DISK_REPLACE))
		return -EEXIST;
	if (!lookup.node) {
		r = flags & DISK_CREATE ? lookup_create(disk, &lookup, false) : -ENOENT;
		if (r < 0)
			return r;
	}
	lookup.node->refs++;
	*ret = lookup.node;
	return 0;
}

static int memory_truncate(struct disk_file *file, uint64_t size);

static int memory_open(struct disk *base, const char *path, unsigned flags, struct disk_file **ret)
{
	struct memory_disk *disk = disk_of(base);
	struct memory_file *file = calloc(1, sizeof(*file));
	if (!file)
		return -ENOMEM;
	mutex_lock(&disk->mutex);
	int r = open_locked(disk, path, flags, &file->node);
	mutex_unlock(&disk->mutex);
	if (r < 0) {
		free(file);
		return r;
	}
	file->base.disk = base;
	file->writable = flags & DISK_WRITE;
	file->direct = flags & DISK_DIRECT;
	if (file->writable && (flags & DISK_CREATE) && (flags & DISK_REPLACE))
		(void)memory_truncate(&file->base, 0);
	*ret = &file->base;
	return 0;
}

static void memory_close(struct disk_file *base)
{
	struct memory_disk *disk = disk_of(base->disk);
	struct memory_file *file = file_of(base);

	mutex_lock(&disk->mutex);
	node_unref(disk, file->node);
	mutex_unlock(&disk->mutex);
	free(file);
}

/* The rest of the files' code holds the node's lock where a function says so. */

static int memory_read(struct disk_file *base, void *data, size_t size, uint64_t offset,
		       size_t *ret)
{
	struct node *node = file_of(base)->node;
	uint8_t *out = data;
	size_t done = 0;

	rwlock_rdlock(&node->lock);
	uint64_t left = offset < node->size ? node->size - offset : 0;
	if (size > left)
		size = (size_t)left;
	while (done < size) {
		uint64_t at = offset + done;
		size_t index = (size_t)(at / PAGE_SIZE);
		size_t within = (size_t)(at % PAGE_SIZE);
		size_t piece = PAGE_SIZE - within;
		if (piece > size - done)
			piece = size - done;
		const uint8_t *page = index < node->page_count ? node->pages[index] : nullptr;
		if (page && page != reserved_page)
			memcpy(out + done, page + within, piece);
		else
			memset(out + done, 0, piece);
		done += piece;
	}
	rwlock_unlock(&node->lock);
	*ret = done;
	return 0;
}

/* Grows the page array to include INDEX. The lock is held for writing. */
static int pages_extend(struct node *node, size_t index)
{
	return array_reserve_zeroed(&node->pages, &node->page_count, index + 1, sizeof(uint8_t *));
}

/* Counts the page INDEX, if it is a hole. The lock is held for writing. */
static int page_reserve(struct memory_disk *disk, struct node *node, size_t index)
{
	int r = pages_extend(node, index);
	if (r < 0 || node->pages[index])
		return r;
	r = space_take(disk, PAGE_SIZE);
	if (r == 0)
		node->pages[index] = reserved_page;
	return r;
}

/* One piece within the page INDEX. The lock is held for writing. */
static int page_write(struct memory_disk *disk, struct node *node, size_t index, size_t within,
		      const uint8_t *data, size_t size)
{
	int r = page_reserve(disk, node, index);
	if (r < 0)
		return r;
	if (node->pages[index] == reserved_page) {
		if (slice_is_zero((struct slice){.data = data, .size = size}))
			return 0;
		uint8_t *page = calloc(1, PAGE_SIZE);
		if (!page)
			return -ENOMEM;
		node->pages[index] = page;
	}
	memcpy(node->pages[index] + within, data, size);
	return 0;
}

/* The lock is held for writing. */
static int write_bytes(struct memory_disk *disk, struct node *node, const uint8_t *data,
		       size_t size, uint64_t offset)
{
	if (offset > FILE_SIZE_MAX || size > FILE_SIZE_MAX - offset)
		return -EFBIG;
	while (size) {
		size_t within = (size_t)(offset % PAGE_SIZE);
		size_t piece = PAGE_SIZE - within;
		if (piece > size)
			piece = size;
		int r = page_write(disk, node, (size_t)(offset / PAGE_SIZE), within, data, piece);
		if (r < 0)
			return r;
		data += piece;
		size -= piece;
		offset += piece;
		if (offset > node->size)
			node->size = offset;
	}
	return 0;
}

static int write_one(struct memory_disk *disk, struct memory_file *file,
		     const struct disk_write *write)
{
	if (file->direct && !disk_write_is_aligned(write))
		return -EINVAL;
	uint64_t offset = write->offset;
	int r = 0;
	rwlock_wrlock(&file->node->lock);
	for (int i = 0; i < write->iov_count && r == 0; i++) {
		const struct iovec *iov = &write->iov[i];
		r = write_bytes(disk, file->node, iov->iov_base, iov->iov_len, offset);
		offset += iov->iov_len;
	}
	rwlock_unlock(&file->node->lock);
	return r;
}

static int memory_commit(struct disk *base, struct disk_job *jobs, size_t count)
{
	int first = 0;
	for (size_t i = 0; i < count; i++) {
		struct memory_file *file = file_of(jobs[i].file);
		jobs[i].result = file->writable ? 0 : -EBADF;
		for (unsigned w = 0; w < jobs[i].write_count && jobs[i].result == 0; w++)
			jobs[i].result = write_one(disk_of(base), file, &jobs[i].writes[w]);
		if (first == 0)
			first = jobs[i].result;
	}
	return first;
}

static int memory_flush(struct disk_file *)
{
	return 0;
}

static int memory_size(struct disk_file *base, uint64_t *ret)
{
	struct node *node = file_of(base)->node;
	rwlock_rdlock(&node->lock);
	*ret = node->size;
	rwlock_unlock(&node->lock);
	return 0;
}

static int memory_truncate(struct disk_file *base, uint64_t size)
{
	struct memory_file *file = file_of(base);
	struct node *node = file->node;
	if (!file->writable)
		return -EINVAL;
	if (size > FILE_SIZE_MAX)
		return -EFBIG;

	rwlock_wrlock(&node->lock);
	uint64_t pages = (size + PAGE_SIZE - 1) / PAGE_SIZE;
	uint64_t freed = pages < node->page_count ? pages_drop(node, (size_t)pages) : 0;
	/* The rest of the last page must read as zeros if the file grows again. */
	size_t index = (size_t)(size / PAGE_SIZE);
	size_t within = (size_t)(size % PAGE_SIZE);
	if (within && index < node->page_count && node->pages[index] &&
	    node->pages[index] != reserved_page)
		memset(node->pages[index] + within, 0, PAGE_SIZE - within);
	node->size = size;
	space_release(disk_of(base->disk), freed);
	rwlock_unlock(&node->lock);
	return 0;
}

static int memory_reserve(struct disk_file *base, uint64_t offset, uint64_t size)
{
	struct memory_file *file = file_of(base);
	struct node *node = file->node;
	if (!file->writable)
		return -EBADF;
	if (offset > FILE_SIZE_MAX || size > FILE_SIZE_MAX - offset)
		return -EFBIG;

	int r = 0;
	uint64_t end = offset + size;
	rwlock_wrlock(&node->lock);
	for (uint64_t at = offset / PAGE_SIZE; at * PAGE_SIZE < end && r == 0; at++)
		r = page_reserve(disk_of(base->disk), node, (size_t)at);
	if (r == 0 && end > node->size)
		node->size = end;
	rwlock_unlock(&node->lock);
	return r;
}

/* ---- The rest ---- */

static int memory_space(struct disk *base, struct disk_space *ret)
{
	struct memory_disk *disk = disk_of(base);
	mutex_lock(&disk->mutex);
	*ret = (struct disk_space){.total = disk->size_max,
				   .available = disk->size_max - disk->used};
	mutex_unlock(&disk->mutex);
	return 0;
}

static int memory_identity(struct disk *, struct disk_identity *ret)
{
	*ret = (struct disk_identity){};
	return 0;
}

/* No other process can reach it. */
static int memory_lock(struct disk *, bool, struct reterr *)
{
	return 0;
}

static void tree_free(struct node *node)
{
	for (size_t i = 0; i < node->child_count; i++)
		tree_free(node->children[i]);
	node_free(node);
}

static void memory_free(struct disk *base)
{
	struct memory_disk *disk = disk_of(base);
	tree_free(disk->root);
	mutex_done(&disk->mutex);
	free(disk);
}

static const struct disk_ops memory_ops = {
	.name = "memory",
	.open = memory_open,
	.close = memory_close,
	.read = memory_read,
	.commit = memory_commit,
	.flush = memory_flush,
	.size = memory_size,
	.truncate = memory_truncate,
	.reserve = memory_reserve,
	.mkdir = memory_mkdir,
	.rmdir = memory_rmdir,
	.unlink = memory_unlink,
	.rename = memory_rename,
	.sync_dir = memory_sync_dir,
	.list = memory_list,
	.space = memory_space,
	.identity = memory_identity,
	.lock = memory_lock,
	.free = memory_free,
};

int disk_memory_new(uint64_t size_max, struct disk **ret)
{
	struct memory_disk *disk = calloc(1, sizeof(*disk));
	struct node *root = node_new("", 0, true);
	if (!disk || !root) {
		if (root)
			node_free(root);
		free(disk);
		return -ENOMEM;
	}
	mutex_init(&disk->mutex, "engine.memory");
	disk->base.ops = &memory_ops;
	disk->root = root;
	disk->size_max = size_max;
	*ret = &disk->base;
	return 0;
}
