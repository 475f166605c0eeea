/*
 * The names that an export has: the files of the tree and, unless it is empty, space/ where a mount
 * shows it. That becomes a plain ProtoBase directory, with every segment of atoms, space_root and
 * the auxiliary files. Beside it, atoms/in/ has each named atom as a regular file. A snapshot has
 * space/ only if it has a root.
 */
#ifndef PROTOFS_ADMIN_EXPORT_NODE_H
#define PROTOFS_ADMIN_EXPORT_NODE_H

#include "admin/export/entry.h"
#include "admin/export/source.h"

enum export_node_kind {
	EXPORT_NODE_TREE,    /* ID is the inode */
	EXPORT_NODE_VIEWS,   /* .protofs/ */
	EXPORT_NODE_SPACE,   /* space/ */
	EXPORT_NODE_SEGMENT, /* ID is its number */
	EXPORT_NODE_ROOT,    /* space_root, which must follow the segments */
	EXPORT_NODE_ATOMS,   /* atoms/ */
	EXPORT_NODE_NAMES,   /* atoms/in/, or a directory in it; ID is the inode */
	EXPORT_NODE_RECORD,  /* ID is the inode of its name */
};

struct export_node {
	enum export_node_kind kind;
	uint64_t id;
};

#define EXPORT_NODE_TOP ((struct export_node){EXPORT_NODE_TREE, TREE_TOP})

/* Starts zeroed. */
struct export_listing {
	struct export_child {
		struct export_node node;
		char *name;
	} * children;
	size_t count, capacity;
	int error; /* the first one; the children that could be listed are there */
};

/* Lists in the order of creation, in which the data probably lies. */
void export_node_list(struct export_source *source, struct export_node directory,
		      struct export_listing *listing);
void export_listing_done(struct export_listing *listing);

/* -ENOENT, -ENOTDIR. */
[[nodiscard]] int export_node_lookup(struct export_source *source, struct export_node directory,
				     const char *name, struct export_node *ret);
[[nodiscard]] int export_node_attr(struct export_source *source, struct export_node node,
				   struct tree_attr *ret);
/* Adds the target or the extents to ENTRY, which has its ATTR. */
[[nodiscard]] int export_node_contents(struct export_source *source, struct export_node node,
				       struct export_entry *entry);
/* Adds the extended attributes; after an error, those that are readable. */
[[nodiscard]] int export_node_xattrs(struct export_source *source, struct export_node node,
				     struct export_entry *entry);
/* Reads exactly SIZE bytes. */
[[nodiscard]] int export_node_read(struct export_source *source, struct export_node node,
				   void *data, size_t size, uint64_t offset);

#endif
