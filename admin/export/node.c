/* Presents the tree, the segments of atoms and the root as one hierarchy. */
#include "admin/export/node.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/array.h"
#include "base/clock.h"
#include "base/compare.h"
#include "base/fd.h"
#include "base/le.h"
#include "codec/root_json.h"
#include "engine/compact.h"
#include "fs/collect/name_scan.h"
#include "fs/core/files/segment_file.h"
#include "fs/update/links.h"
#include "store/remote/properties.h"
#include "tree/hidden.h"

constexpr char SPACE_NAME[] = "space";
constexpr char ATOMS_NAME[] = "atoms";

constexpr int XATTR_NAMES_SIZE_MAX = 16 << 20;
constexpr int TARGET_SIZE_MAX = 64 << 10;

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
static bool add_inode(void *arg, const char *name, uint64_t inode, uint32_t, uint64_t)
{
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
	return engine_read(e, segment, &format, 1, ENGINE_FRAME_HEADER_SIZE - 1, 0, &got,
			   nullptr) == 0 &&
	       format == ENGINE_FORMAT_SMALL_FILE;
}

static void list_space(struct export_source *source, struct export_listing *listing)
{
	struct engine_segment_info info = {.number = 0};
	char name[UUID_TEXT_LENGTH + 1];
	struct engine_segment *segment;
	struct engine_root root;
	uint32_t cursor = 0;
	int r;

	const bool has_root = export_source_root(source, &root) != -ENOENT;
	if (!has_root && source->tree != source->present)
		return;
	note_error(listing, tree_list(source->tree, TREE_SPACE, 0, add_inode, listing));
	while ((r = engine_segment_next_addressed(source->engine, &cursor, &segment, nullptr)) !=
	       0) {
		note_error(listing, r);
		if (r < 0)
			continue;
		engine_segment_info(source->engine, segment, &info);
		if (segment_file_holds_tree(&info) || info.state == ENGINE_SEGMENT_VOLATILE)
			continue;
		if (!logs_files(source->engine, segment, &info))
			add(listing, uuid_format(&info.uuid, name), EXPORT_NODE_SEGMENT,
			    info.number);
		else if (!tree_has_space(source->tree))
			note_error(listing, -EBADMSG);
	}
	if (has_root)
		add(listing, "space_root", EXPORT_NODE_ROOT, 0);
}

/* EXPORT_NODE_TREE is no record: the draft of a new one, or a placeholder of a restore. */
static struct export_node named_node(struct export_source *source, uint64_t inode)
{
	if (tree_is_nested(inode))
		return (struct export_node){EXPORT_NODE_NAMES, inode};
	const int r = name_scan_target(source->tree, inode, &(struct engine_pointer){});

	return (struct export_node){r == -EINVAL ? EXPORT_NODE_TREE : EXPORT_NODE_RECORD, inode};
}

/* Lists the views that are not empty. */
static void list_views(struct export_source *source, struct export_listing *listing)
{
	CLEANUP(export_listing_done) struct export_listing space = {};

	list_space(source, &space);
	if (space.count > 0 || space.error < 0)
		add(listing, SPACE_NAME, EXPORT_NODE_SPACE, 0);
	if (tree_has_entries(source->tree, TREE_NAMES) != 0)
		add(listing, ATOMS_NAME, EXPORT_NODE_ATOMS, 0);
}

/* A copy of wal/ does not record its layout, so a name may be taken even with the standard one. */
static void place_views(struct export_source *source, struct export_listing *top)
{
	CLEANUP(export_listing_done) struct export_listing views = {};
	struct tree_attr attr;

	list_views(source, &views);
	note_error(top, views.error);
	for (size_t i = 0; i < views.count; i++) {
		if (properties_layout_in(source->present, source->layout) != LAYOUT_STANDARD ||
		    tree_lookup(source->tree, TREE_TOP, views.children[i].name, &attr) == 0) {
			add(top, LAYOUT_DIRECTORY, EXPORT_NODE_VIEWS, 0);
			return;
		}
	}
	for (size_t i = 0; i < views.count; i++)
		add(top, views.children[i].name, views.children[i].node.kind, 0);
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

/* Whether DIRECTORY has entries in the tree. */
static bool is_stored(struct export_node directory)
{
	return directory.kind == EXPORT_NODE_TREE || directory.kind == EXPORT_NODE_NAMES;
}

/* Lists the children that a lookup in the tree does not find. */
static void list_others(struct export_source *source, struct export_node directory,
			struct export_listing *listing)
{
	if (directory.kind == EXPORT_NODE_VIEWS)
		list_views(source, listing);
	else if (directory.kind == EXPORT_NODE_ATOMS)
		add(listing, "in", EXPORT_NODE_NAMES, TREE_NAMES);
	else if (directory.kind == EXPORT_NODE_SPACE)
		list_space(source, listing);
	else if (!is_stored(directory))
		note_error(listing, -ENOTDIR);
	else if (directory.id == TREE_TOP)
		place_views(source, listing);
}

static void keep_records(struct export_source *source, struct export_listing *listing)
{
	size_t kept = 0;

	for (size_t i = 0; i < listing->count; i++) {
		struct export_child child = listing->children[i];
		child.node = named_node(source, child.node.id);
		if (child.node.kind == EXPORT_NODE_TREE)
			free(child.name);
		else
			listing->children[kept++] = child;
	}
	listing->count = kept;
}

void export_node_list(struct export_source *source, struct export_node directory,
		      struct export_listing *listing)
{
	if (is_stored(directory))
		note_error(listing, tree_list(source->tree, directory.id, 0, add_inode, listing));
	list_others(source, directory, listing);
	SORT(listing->children, listing->count, compare_children);
	if (directory.kind == EXPORT_NODE_NAMES)
		keep_records(source, listing);
}

/* The other paths by which a mount reaches the records. */
static int lookup_unlisted(struct export_source *source, struct export_node directory,
			   const char *name, struct export_node *ret)
{
	const bool is_top = directory.kind == EXPORT_NODE_TREE && directory.id == TREE_TOP;

	if (is_top && strcmp(name, LAYOUT_DIRECTORY) == 0)
		*ret = (struct export_node){EXPORT_NODE_VIEWS, 0};
	else if (is_top && strcmp(name, ATOMS_NAME) == 0 &&
		 properties_layout_in(source->present, source->layout) == LAYOUT_RECORDS)
		*ret = (struct export_node){EXPORT_NODE_ATOMS, 0};
	else if (directory.kind == EXPORT_NODE_ATOMS && strcmp(name, "by-name") == 0)
		*ret = (struct export_node){EXPORT_NODE_NAMES, TREE_NAMES};
	else
		return -ENOENT;
	return 0;
}

int export_node_lookup(struct export_source *source, struct export_node directory, const char *name,
		       struct export_node *ret)
{
	CLEANUP(export_listing_done) struct export_listing others = {};
	struct tree_attr attr;

	int r = is_stored(directory) ? tree_lookup(source->tree, directory.id, name, &attr)
				     : -ENOENT;
	if (r == 0) {
		const bool is_name = directory.kind == EXPORT_NODE_NAMES;
		const struct export_node found =
			is_name ? named_node(source, attr.inode)
				: (struct export_node){EXPORT_NODE_TREE, attr.inode};
		if (is_name && found.kind == EXPORT_NODE_TREE)
			return -ENOENT;
		*ret = found;
		return 0;
	}
	list_others(source, directory, &others);
	for (size_t i = 0; i < others.count; i++) {
		if (strcmp(others.children[i].name, name) == 0) {
			*ret = others.children[i].node;
			return 0;
		}
	}
	if (others.error < 0)
		return others.error;
	return r == -ENOENT ? lookup_unlisted(source, directory, name, ret) : r;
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

/* Reads exactly SIZE bytes at OFFSET in the frame of the record NODE. */
static int read_frame(struct export_source *source, struct export_node node, void *data,
		      size_t size, uint64_t offset)
{
	struct engine_pointer atom;
	size_t got = 0;

	int r = name_scan_target(source->tree, node.id, &atom);
	if (r < 0)
		return r;
	struct engine_segment *segment = engine_segment_find(source->engine, &atom.segment);
	if (segment && atom.offset <= ROOT_JSON_OFFSET_MAX)
		r = engine_read(source->engine, segment, data, size, atom.offset + offset, 0, &got,
				nullptr);
	return r == 0 && got < size ? -ENODATA : r;
}

static int stored_attr(const struct export_source *source, uint64_t inode, struct tree_attr *ret)
{
	const int r = tree_attr(source->tree, inode, ret);

	if (source->owner.is_forced) {
		ret->uid = source->owner.uid;
		ret->gid = source->owner.gid;
	}
	return r;
}

/* A record has the mode, the owner and the times of its name. */
static int complete_record_attr(struct export_source *source, struct export_node node,
				struct tree_attr *attr)
{
	uint8_t header[ENGINE_FRAME_HEADER_SIZE] = {};
	struct tree_attr name;

	int r = stored_attr(source, node.id, &name);
	if (r == 0)
		r = read_frame(source, node, header, sizeof(header), 0);
	if (r < 0)
		return r;
	attr->size = load_le64(header);
	attr->mode = links_record_mode(name.mode);
	attr->uid = name.uid;
	attr->gid = name.gid;
	attr->atime_ns = name.atime_ns;
	attr->mtime_ns = name.mtime_ns;
	attr->ctime_ns = name.ctime_ns;
	const uint8_t format = header[sizeof(header) - 1];
	return attr->size > ENGINE_FRAME_PAYLOAD_MAX || format > ENGINE_FORMAT_MSGPACK ? -EBADMSG
										       : 0;
}

/* What lies outside the tree has no stored attributes. It is private to the caller. */
int export_node_attr(struct export_source *source, struct export_node node, struct tree_attr *ret)
{
	if (node.kind == EXPORT_NODE_TREE ||
	    (node.kind == EXPORT_NODE_NAMES && node.id != TREE_NAMES))
		return stored_attr(source, node.id, ret);

	const int64_t time_ns = (int64_t)(source->time_ns ? source->time_ns : clock_wall_ns());
	*ret = (struct tree_attr){.mode = S_IFREG | S_IRUSR | S_IWUSR,
				  .links = 1,
				  .uid = geteuid(),
				  .gid = getegid(),
				  .atime_ns = time_ns,
				  .mtime_ns = time_ns};
	if (node.kind == EXPORT_NODE_RECORD)
		return complete_record_attr(source, node, ret);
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

/* A file copy keeps the data of its files outside the tree. */
static bool has_plain_files(const struct export_source *source)
{
	return source->from && source->from->ops->open_file;
}

static int seek_file(struct export_source *source, uint64_t inode, uint64_t offset, int whence,
		     uint64_t *ret)
{
	if (!has_plain_files(source))
		return tree_seek(source->tree, inode, offset, whence, ret);
	const int fd = source->from->ops->open_file(source->from, inode);
	if (fd < 0)
		return fd;
	const off_t found = lseek(fd, (off_t)offset, whence);
	*ret = (uint64_t)found;
	return found < 0 ? -errno : 0;
}

static int read_file(struct export_source *source, uint64_t inode, void *data, size_t size,
		     uint64_t offset, size_t *ret)
{
	if (!has_plain_files(source))
		return tree_read(source->tree, inode, data, size, offset, ret);
	const int fd = source->from->ops->open_file(source->from, inode);
	return fd < 0 ? fd : fd_read_at(fd, data, size, offset, ret);
}

/* -ENXIO only a hole follows OFFSET. */
static int next_extent(struct export_source *source, uint64_t inode, uint64_t offset,
		       struct export_extent *ret)
{
	int r = seek_file(source, inode, offset, SEEK_DATA, &ret->from);
	if (r == 0)
		r = seek_file(source, inode, ret->from, SEEK_HOLE, &ret->to);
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
			r = next_extent(source, node.id, at, &extent);
		if (r == 0 && extent.to > entry->attr.size)
			r = -ESTALE; /* a plain file has grown */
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

	if (node.kind == EXPORT_NODE_RECORD)
		return read_frame(source, node, data, size, ENGINE_FRAME_HEADER_SIZE + offset);
	if (node.kind == EXPORT_NODE_TREE) {
		r = read_file(source, node.id, data, size, offset, &got);
	} else if (node.kind == EXPORT_NODE_SEGMENT) {
		r = engine_read(source->engine, segment_of(source, node), data, size, offset,
				ENGINE_READ_GAPS, &got, nullptr);
	} else {
		CLEANUP(buf_done) struct buf text = {.max = ROOT_JSON_SIZE_MAX};
		r = root_text(source, &text);
		got = buf_read(&text, data, size, offset);
	}
	return r == 0 && got < size ? -ENODATA : r;
}
