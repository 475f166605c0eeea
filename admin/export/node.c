/* Presents the tree, the segments of atoms and the root as one hierarchy. */
#include "admin/export/node.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/array.h"
#include "base/clock.h"
#include "codec/root_json.h"
#include "fs/core/files/segment_file.h"

#define SPACE_NAME "space"

enum { XATTR_NAMES_SIZE_MAX = 16 << 20, TARGET_SIZE_MAX = 64 << 10 };

/* ---- Directories ----------------------------------------------------------------------------- */

static void note_error(struct export_listing *listing, int r)
{
	if (listing->error == 0 && r < 0)
		listing->error = r;
}

static void add(struct export_listing *listing, const char *name, enum export_node_kind kind,
		uint64_t id)
{
	char *copy = strdup(name);

	if (!copy || array_reserve(&listing->children, &listing->capacity, listing->count + 1,
				   sizeof(*listing->children)) < 0) {
		free(copy);
		note_error(listing, -ENOMEM);
		return;
	}
	listing->children[listing->count++] = (struct export_child){{kind, id}, copy};
}

void export_listing_done(struct export_listing *listing)
{
	for (size_t i = 0; i < listing->count; i++)
		free(listing->children[i].name);
	free(listing->children);
}

/* No mount creates the names that this refuses. They would lead out of the destination. */
static bool add_inode(void *arg, const char *name, uint64_t inode, uint32_t mode, uint64_t position)
{
	(void)mode;
	(void)position;
	if (!*name || strchr(name, '/') || strcmp(name, ".") == 0 || strcmp(name, "..") == 0)
		note_error(arg, -EBADMSG);
	else
		add(arg, name, EXPORT_NODE_TREE, inode);
	return true;
}

/* Whether SEGMENT is a log of auxiliary files. Only the first frame tells that of a restored one. */
static bool logs_files(struct engine *e, struct engine_segment *segment,
		       const struct engine_segment_info *info)
{
	uint8_t format = ENGINE_FORMAT_RAW;
	size_t got;

	if (!info->small_files || info->class == ENGINE_CLASS_META)
		return info->small_files;
	return engine_read(e, segment, &format, 1, ENGINE_FRAME_HEADER_SIZE - 1, 0, &got, NULL) ==
		       0 &&
	       format == ENGINE_FORMAT_SMALL_FILE;
}

static void list_space(struct export_source *source, struct export_listing *listing)
{
	struct engine_segment_info info = {.number = 0};
	char name[UUID_TEXT_LENGTH + 1];
	struct engine_segment *segment;
	struct engine_root root;

	note_error(listing, tree_list(source->tree, TREE_SPACE, 0, add_inode, listing));
	while ((segment = engine_segment_next(source->engine, info.number))) {
		engine_segment_info(source->engine, segment, &info);
		if (segment_file_holds_tree(&info) || info.state == ENGINE_SEGMENT_VOLATILE)
			continue;
		if (!logs_files(source->engine, segment, &info))
			add(listing, uuid_format(&info.uuid, name), EXPORT_NODE_SEGMENT,
			    info.number);
		else if (!tree_has_space(source->tree))
			note_error(listing, -ENOTSUP);
	}
	if (export_source_root(source, &root) != -ENOENT)
		add(listing, "space_root", EXPORT_NODE_ROOT, 0);
}

/* A copy of wal/ does not record its layout, so the name may be taken even with the standard one. */
static void list_views(struct export_source *source, struct export_listing *top)
{
	CLEANUP(export_listing_done) struct export_listing space = {0};
	struct tree_attr attr;

	if (source->tree != source->present)
		return;
	list_space(source, &space);
	if (space.count == 0 && space.error == 0)
		return;
	if (source->layout == LAYOUT_FILES ||
	    tree_lookup(source->tree, TREE_TOP, SPACE_NAME, &attr) == 0)
		add(top, LAYOUT_DIRECTORY, EXPORT_NODE_VIEWS, 0);
	else
		add(top, SPACE_NAME, EXPORT_NODE_SPACE, 0);
}

static int compare_children(const void *a, const void *b)
{
	const struct export_child *left = a, *right = b;

	if (left->node.kind != right->node.kind)
		return left->node.kind < right->node.kind ? -1 : 1;
	if (left->node.id != right->node.id)
		return left->node.id < right->node.id ? -1 : 1;
	return strcmp(left->name, right->name);
}

/* Lists the children that a lookup in the tree does not find. */
static void list_others(struct export_source *source, struct export_node directory,
			struct export_listing *listing)
{
	if (directory.kind == EXPORT_NODE_VIEWS)
		add(listing, SPACE_NAME, EXPORT_NODE_SPACE, 0);
	else if (directory.kind == EXPORT_NODE_SPACE)
		list_space(source, listing);
	else if (directory.kind != EXPORT_NODE_TREE)
		note_error(listing, -ENOTDIR);
	else if (directory.id == TREE_TOP)
		list_views(source, listing);
}

void export_node_list(struct export_source *source, struct export_node directory,
		      struct export_listing *listing)
{
	if (directory.kind == EXPORT_NODE_TREE)
		note_error(listing, tree_list(source->tree, directory.id, 0, add_inode, listing));
	list_others(source, directory, listing);
	if (listing->count > 1)
		qsort(listing->children, listing->count, sizeof(*listing->children),
		      compare_children);
}

int export_node_lookup(struct export_source *source, struct export_node directory, const char *name,
		       struct export_node *ret)
{
	CLEANUP(export_listing_done) struct export_listing others = {0};
	struct tree_attr attr;

	int r = directory.kind == EXPORT_NODE_TREE
			? tree_lookup(source->tree, directory.id, name, &attr)
			: -ENOENT;
	if (r == 0) {
		*ret = (struct export_node){EXPORT_NODE_TREE, attr.inode};
		return 0;
	}
	list_others(source, directory, &others);
	for (size_t i = 0; i < others.count; i++) {
		if (strcmp(others.children[i].name, name) == 0) {
			*ret = others.children[i].node;
			return 0;
		}
	}
	return others.error < 0 ? others.error : r;
}

/* ---- Attributes ------------------------------------------------------------------------------ */

static int root_text(struct export_source *source, struct buf *ret)
{
	struct engine_root root;

	int r = export_source_root(source, &root);
	if (r < 0)
		return r;
	return root.payload_size > 0 ? buf_append(ret, root.payload, root.payload_size)
				     : root_json_print(&root.pointer, ret);
}

static struct engine_segment *segment_of(struct export_source *source, struct export_node node)
{
	return engine_segment_at(source->engine, (uint32_t)node.id);
}

/* What lies outside the tree has no stored attributes. It is private to the caller. */
int export_node_attr(struct export_source *source, struct export_node node, struct tree_attr *ret)
{
	if (node.kind == EXPORT_NODE_TREE)
		return tree_attr(source->tree, node.id, ret);

	const int64_t time_ns = (int64_t)(source->time_ns ? source->time_ns : clock_wall_ns());
	*ret = (struct tree_attr){.mode = S_IFREG | S_IRUSR | S_IWUSR,
				  .links = 1,
				  .uid = geteuid(),
				  .gid = getegid(),
				  .atime_ns = time_ns,
				  .mtime_ns = time_ns};
	if (node.kind == EXPORT_NODE_SEGMENT) {
		struct engine_segment_info info;
		engine_segment_info(source->engine, segment_of(source, node), &info);
		ret->size = info.length;
		return info.state == ENGINE_SEGMENT_DAMAGED ? -EBADMSG : 0; /* it may be short */
	}
	if (node.kind == EXPORT_NODE_ROOT) {
		CLEANUP(buf_done) struct buf text = {.max = ROOT_JSON_SIZE_MAX};
		int r = root_text(source, &text);
		ret->size = text.size;
		return r;
	}
	ret->mode = S_IFDIR | S_IRWXU;
	return 0;
}

static int add_xattr(struct tree *tree, struct export_entry *entry, const char *name)
{
	struct buf value = {.max = TREE_XATTR_MAX};

	int r = array_reserve(&entry->xattrs, &entry->xattr_capacity, entry->xattr_count + 1,
			      sizeof(*entry->xattrs));
	if (r == 0)
		r = tree_getxattr(tree, entry->attr.inode, name, &value);
	if (r == 0)
		entry->xattrs[entry->xattr_count++] = (struct export_xattr){name, value};
	else
		buf_done(&value);
	return r;
}

int export_node_xattrs(struct export_source *source, struct export_node node,
		       struct export_entry *entry)
{
	struct buf *names = &entry->xattr_names;

	names->max = XATTR_NAMES_SIZE_MAX;
	int result = node.kind == EXPORT_NODE_TREE ? tree_listxattr(source->tree, node.id, names)
						   : 0;
	if (result < 0)
		return result;
	for (size_t at = 0; at < names->size;) {
		const char *name = (const char *)names->data + at;
		const int r = add_xattr(source->tree, entry, name);
		result = r < 0 ? r : result;
		at += strlen(name) + 1;
	}
	return result;
}

/* ---- Contents -------------------------------------------------------------------------------- */

/* -ENXIO only a hole follows OFFSET. */
static int next_extent(struct tree *tree, uint64_t inode, uint64_t offset,
		       struct export_extent *ret)
{
	int r = tree_seek(tree, inode, offset, SEEK_DATA, &ret->from);
	if (r == 0)
		r = tree_seek(tree, inode, ret->from, SEEK_HOLE, &ret->to);
	return r == 0 && ret->to <= ret->from ? -EBADMSG : r;
}

int export_node_contents(struct export_source *source, struct export_node node,
			 struct export_entry *entry)
{
	int r = 0;

	if (S_ISLNK(entry->attr.mode)) {
		entry->target.max = TARGET_SIZE_MAX;
		r = tree_readlink(source->tree, node.id, &entry->target);
		return r < 0 ? r : buf_append(&entry->target, "", 1);
	}
	for (uint64_t at = 0; r == 0 && S_ISREG(entry->attr.mode) && at < entry->attr.size;) {
		struct export_extent extent = {at, entry->attr.size};
		if (node.kind == EXPORT_NODE_TREE)
			r = next_extent(source->tree, node.id, at, &extent);
		if (r == 0)
			r = array_reserve(&entry->extents, &entry->extent_capacity,
					  entry->extent_count + 1, sizeof(extent));
		if (r == 0)
			entry->extents[entry->extent_count++] = extent;
		at = extent.to;
	}
	return r == -ENXIO ? 0 : r;
}

int export_node_read(struct export_source *source, struct export_node node, void *data, size_t size,
		     uint64_t offset)
{
	size_t got = 0;
	int r;

	if (node.kind == EXPORT_NODE_TREE) {
		r = tree_read(source->tree, node.id, data, size, offset, &got);
	} else if (node.kind == EXPORT_NODE_SEGMENT) {
		r = engine_read(source->engine, segment_of(source, node), data, size, offset, 0,
				&got, NULL);
	} else {
		CLEANUP(buf_done) struct buf text = {.max = ROOT_JSON_SIZE_MAX};
		r = root_text(source, &text);
		got = buf_read(&text, data, size, offset);
	}
	return r == 0 && got < size ? -ENODATA : r;
}
