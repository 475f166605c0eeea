/*
 * Keeps a capture of the tree (tree/capture.h) for each lease and each of the directories TREE_NAMES
 * and TREE_SPACE, so that nothing in them changes or vanishes under a copying tool.
 *
 * A capture ends with its lease, or when it is the least recently used one and together they exceed
 * their memory. All functions are thread-safe.
 */
#ifndef PROTOFS_FS_COPY_CAPTURES_H
#define PROTOFS_FS_COPY_CAPTURES_H

#include "codec/record_list.h"
#include "fs/copy/file_time.h"
#include "tree/tree.h"

/* In place of a serial number, in the node ids of the present. No capture has that slot. */
constexpr uint32_t CAPTURE_PRESENT = 0;

/* Immutable. */
struct capture {
	uint64_t lease, directory;
	uint32_t serial; /* its low bits are its slot in node ids */
	struct tree *tree;
	/* For TREE_NAMES. */
	struct record_list records; /* sorted, and without their paths */
	struct file_times times;
	int64_t changed_ns; /* of TREE_NAMES, and so of any name */
};

struct captures;
[[nodiscard]] int captures_new(struct captures **ret);
void captures_free(struct captures *captures); /* accepts nullptr */

/* Sets the serial number, and takes over CAPTURE. Drops it on an error, or if its lease has one. May block. */
[[nodiscard]] int captures_add(struct captures *captures, struct capture *capture);
void captures_end(struct captures *captures, uint64_t lease);

/* Both return a reference, or nullptr. */
struct capture *captures_find(struct captures *captures, uint64_t lease, uint64_t directory);
struct capture *captures_of_node(struct captures *captures, uint64_t id);
void capture_put(struct capture **capture); /* for CLEANUP; *CAPTURE may be nullptr */
/* Whether the record KEY is INODE, or absent, in each capture of TREE_NAMES but KNOWN. May block. */
bool captures_agree(struct captures *captures, const struct capture *known, const char *key,
		    uint64_t inode);
/* Whether each such capture has the names that the last change, at CHANGED_NS, has left. */
bool captures_are_current(struct captures *captures, int64_t changed_ns);

#endif
