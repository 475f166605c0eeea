/* Everything about an exported file except its data. */
#ifndef PROTOFS_ADMIN_EXPORT_ENTRY_H
#define PROTOFS_ADMIN_EXPORT_ENTRY_H

#include <time.h>

#include "tree/tree.h"

struct export_extent {
	uint64_t from, to;
};

struct export_xattr {
	const char *name;
	struct buf value;
};

struct export_entry {
	const char *path; /* relative to the top, for which it is empty; borrowed */
	const char *name; /* the last component of PATH */
	struct tree_attr attr;
	/* For a hard link, the path of an earlier entry; borrowed. The rest is then empty. */
	const char *same_as;
	struct buf target; /* of a symbolic link, with a NUL */
	struct buf xattr_names;
	struct export_xattr *xattrs; /* including ACLs */
	size_t xattr_count, xattr_capacity;
	struct export_extent *extents; /* ascending; the rest of the file is holes */
	size_t extent_count, extent_capacity;
};

void export_entry_done(struct export_entry *entry);

#endif
