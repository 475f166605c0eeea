/*
 * Keeps a capture of the tree (tree/capture.h) for each lease and each of the directories TREE_NAMES
 * and TREE_SPACE, so that nothing in them changes or vanishes under a copying tool.
 *
 * A capture ends with its lease, or when it is the least recently used one and together they exceed
 * their memory. All functions are thread-safe.
 */
#ifndef PROTOFS_FS_COPY_CAPTURES_H
#define PROTOFS_FS_COPY_CAPTURES_H

#include "tree/tree.h"

/* Immutable. */
struct capture {
	uint64_t lease, directory;
	uint32_t serial; /* its low bits are its slot in node ids */
	struct tree *tree;
};

struct captures;
[[nodiscard]] int captures_new(struct captures **ret);
void captures_free(struct captures *captures); /* accepts nullptr */

/* Captures TREE, unless there is a capture for LEASE and DIRECTORY. May block. */
[[nodiscard]] int captures_take(struct captures *captures, struct tree *tree, uint64_t lease,
				uint64_t directory);
void captures_end(struct captures *captures, uint64_t lease);

/* Both return a reference, or nullptr. */
struct capture *captures_find(struct captures *captures, uint64_t lease, uint64_t directory);
struct capture *captures_of_node(struct captures *captures, uint64_t id);
void capture_put(struct capture **capture); /* for CLEANUP; *CAPTURE may be nullptr */
/* Whether the record KEY is INODE, or absent, in each capture of TREE_NAMES. May block. */
bool captures_agree(struct captures *captures, const char *key, uint64_t inode);

#endif
