/* Reads the stored names of atoms (below TREE_NAMES), in bounded memory. */
#ifndef PROTOFS_FS_COLLECT_NAME_SCAN_H
#define PROTOFS_FS_COLLECT_NAME_SCAN_H

#include "engine/engine.h"
#include "tree/records/nested.h"

struct scanned_name {
	uint64_t inode, directory;
	uint64_t after; /* the position of the entry before it */
};

/* A result other than 0 ends the scan, which returns it. */
typedef int name_scan_fn(void *arg, const struct scanned_name *name,
			 const struct engine_pointer *atom);
/* Calls FN, without locks, for at least each name that is unchanged during the scan. */
[[nodiscard]] int name_scan(struct tree *tree, name_scan_fn *fn, void *arg);

/* For messages: returns RET, the path of NAME, which is empty if the directory has changed there. */
const char *name_scan_text(struct tree *tree, const struct scanned_name *name,
			   char ret[static NESTED_PATH_SIZE]);
/* The atom to which INODE links. -EINVAL it is no such link, or is gone. */
[[nodiscard]] int name_scan_target(struct tree *tree, uint64_t inode, struct engine_pointer *ret);

#endif
