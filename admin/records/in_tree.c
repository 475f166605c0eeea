/* The records in a tree: of an unmounted store, or of a backup, a bucket or their snapshots. */
#include <errno.h>
#include <unistd.h>

#include "admin/records/internal.h"
#include "base/clock.h"
#include "codec/render.h"
#include "fs/atoms/names.h"
#include "fs/collect/name_scan.h"
#include "fs/fs.h"
#include "tree/dependency.h"
#include "tree/hidden.h"

static int enter(struct records *records, const struct records_dir *dir, const char *name,
		 struct records_dir *ret)
{
	struct tree_attr attr = {.inode = TREE_NAMES, .mode = S_IFDIR};

	const int r = dir ? tree_lookup(records->tree, dir->inode, name, &attr) : 0;
	if (r < 0)
		return r;
	ret->inode = attr.inode;
	return S_ISDIR(attr.mode) ? 0 : -ENOTDIR;
}

struct lister {
	struct records_dir *dir;
	struct records_listing *listing;
};

static bool add_entry(void *arg, const char *name, uint64_t inode, uint32_t mode, uint64_t position)
{
	const struct lister *lister = arg;

	lister->dir->position = position;
	return records_listing_add(lister->listing, name, inode, S_ISDIR(mode));
}

static int list(struct records *records, struct records_dir *dir, struct records_listing *listing)
{
	return tree_list(records->tree, dir->inode, dir->position, add_entry,
			 &(struct lister){dir, listing});
}

/* Fills in ITEM from the link INODE. -EINVAL it is another file. */
static int read_record(struct records *records, uint64_t inode, struct records_item *item)
{
	struct engine_frame frame = {};
	struct reterr why = {};

	int r = name_scan_target(records->tree, inode, &item->pointer);
	if (r < 0)
		return r;
	struct engine_segment *segment =
		engine_segment_find(records->engine, &item->pointer.segment);
	r = segment ? engine_frame_at(records->engine, segment, item->pointer.offset, &frame)
		    : -ENOENT;
	if (r == 0)
		r = frame.size > RENDER_PAYLOAD_MAX
			    ? -EFBIG
			    : buf_reserve(&records->payload, (size_t)frame.size);
	item->format = frame.format;
	item->payload.data = records->payload.data;
	if (r == 0 && frame.size > 0)
		r = engine_read(records->engine, segment, records->payload.data, (size_t)frame.size,
				frame.offset + ENGINE_FRAME_HEADER_SIZE, 0, &item->payload.size,
				&why);
	item->problem = r == -EFBIG                     ? RECORDS_TOO_LARGE
			: r == -ENOENT || r == -EBADMSG ? RECORDS_LOST
							: nullptr;
	if (r == 0 || item->problem)
		return 0;
	return reterr_set(records->err, r, "'%s': %s", item->name, store_why(&why, r));
}

static int get(struct records *records, const struct records_dir *dir, const char *names,
	       const struct records_entry *entries, size_t, records_fn *fn, void *arg)
{
	struct records_item item = {.name = names + entries->name_at};
	struct tree_attr link = {.inode = entries->inode};

	int r = link.inode ? 0 : tree_lookup(records->tree, dir->inode, item.name, &link);
	if (r == 0)
		r = S_ISDIR(link.mode) ? -EINVAL : read_record(records, link.inode, &item);
	r = r == 0 ? fn(arg, &item) : r == -EINVAL ? 0 : r;
	return r < 0 ? r : 1;
}

/* Sets the pointer of ITEM if the link INODE has its contents already. */
static bool is_unchanged(struct records *records, uint64_t inode, struct records_item *item)
{
	struct records_item old = {.name = item->name};

	if (read_record(records, inode, &old) < 0 || old.problem || old.format != item->format ||
	    old.payload.size != item->payload.size ||
	    (old.payload.size > 0 &&
	     memcmp(old.payload.data, item->payload.data, old.payload.size) != 0))
		return false;
	item->pointer = old.pointer;
	return true;
}

int records_link_in_tree(struct records *records, const char *path,
			 const struct engine_pointer *pointer, uint64_t size)
{
	const struct named_atom atom = {.pointer = *pointer,
					.uid = geteuid(),
					.gid = getegid(),
					.mtime_ns = clock_wall_ns()};
	const struct engine_position end = {
		.segment = engine_segment_find(records->engine, &pointer->segment),
		.length = pointer->offset + ENGINE_FRAME_HEADER_SIZE + size};

	const int r = tree_depend_on(records->tree, &end, nullptr, records->err);
	return r < 0 ? r : names_make_link(records->engine, records->tree, path, &atom);
}

static int put(struct records *records, struct records_item *items, size_t)
{
	const struct iovec iov = {(void *)(uintptr_t)items->payload.data, items->payload.size};
	const char *name = items->name;
	uint64_t directory = 0;
	struct tree_attr old;

	int r = nested_descend(records->tree, &name, &directory);
	if (r < 0)
		return r;
	if (tree_lookup(records->tree, directory, name, &old) == 0) {
		if (S_ISDIR(old.mode))
			return -EISDIR;
		if (is_unchanged(records, old.inode, items))
			return 1;
	}
	r = engine_append(records->engine, ENGINE_CLASS_LOG, items->format, &iov, 1,
			  &items->pointer);
	if (r == 0)
		r = records_link_in_tree(records, items->name, &items->pointer, iov.iov_len);
	return r < 0 ? r : 1;
}

static int make_directory(struct records *records, const struct records_dir *dir, const char *name)
{
	const mode_t mask = umask(0);
	const struct tree_new wanted = {.parent = dir->inode,
					.name = name,
					.mode = S_IFDIR | (0777 & ~mask),
					.uid = geteuid(),
					.gid = getegid()};
	struct tree_attr made;

	(void)umask(mask);
	return tree_make(records->tree, &wanted, &made);
}

static int remove_name(struct records *records, const struct records_dir *dir, const char *name,
		       bool directory)
{
	return (directory ? tree_rmdir : tree_unlink)(records->tree, dir->inode, name);
}

static int commit(struct records *records)
{
	const int r = tree_sync(records->tree, TREE_TOP, nullptr, records->err);

	return r < 0 ? r : tree_checkpoint(records->tree, false);
}

const struct records_ops records_in_tree = {
	.enter = enter,
	.list = list,
	.get = get,
	.put = put,
	.mkdir = make_directory,
	.remove = remove_name,
	.sync = commit,
};
