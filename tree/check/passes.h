/* State shared by the passes of the namespace check. Private to tree/check/. */
#ifndef PROTOFS_TREE_CHECK_PASSES_H
#define PROTOFS_TREE_CHECK_PASSES_H

#include "tree/check/check.h"
#include "tree/core.h"

/* Progress of the loop search at one directory. */
enum check_walk { WALK_UNVISITED, WALK_ON_PATH, WALK_DONE };

/* One row of the inode table. */
struct check_inode {
	uint64_t number;         /* first, as the sort key */
	uint64_t parent;         /* first directory found to have an entry for it; 0 if none */
	uint32_t links;          /* link count stored in the inode */
	uint32_t entries;        /* directory entries that refer to it */
	uint32_t subdirectories; /* directories that it contains */
	uint16_t type;           /* S_IFMT bits; 0 if the inode is malformed */
	uint8_t walk;            /* enum check_walk */
	bool on_orphan_list;
};

struct check {
	struct tree *tree;    /* the live tree, or the snapshot being checked */
	const char *snapshot; /* name of that snapshot, or nullptr */
	const char *pass;
	struct check_inode *inodes; /* sorted by number */
	size_t inode_count, inode_capacity;
	uint64_t problems;
	int error; /* set by a callback that aborts a scan */
	tree_finding_fn *report;
	void *arg;
};

/* Counts and reports an inconsistency. The text is prefixed with the number and path of INODE. */
[[gnu::format(printf, 3, 4)]] void check_report(struct check *check, uint64_t inode,
						const char *format, ...);

/* Looks NUMBER up in the inode table. Returns nullptr if there is no such inode. */
struct check_inode *check_find(const struct check *check, uint64_t number);

/* The passes; see check.c. A pass fails by returning an error or by setting check->error. */
[[nodiscard]] int check_inodes(struct check *check);
[[nodiscard]] int check_extents(struct check *check);
[[nodiscard]] int check_entries(struct check *check);
[[nodiscard]] int check_loops(struct check *check);
[[nodiscard]] int check_orphans(struct check *check);
[[nodiscard]] int check_link_counts(struct check *check);
[[nodiscard]] int check_locks(struct check *check);

#endif
