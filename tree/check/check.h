/*
 * Consistency check of the namespace, for fsck. Checksums prove that the metadata is what was
 * written; this check proves that it describes a valid filesystem.
 */
#ifndef PROTOFS_TREE_CHECK_CHECK_H
#define PROTOFS_TREE_CHECK_CHECK_H

#include "tree/tree.h"

/* Findings beyond this number are only counted: naming a file takes a scan of all directories. */
constexpr int TREE_CHECK_REPORTS_MAX = 100;

/* Receives one inconsistency. PASS names the pass that found it. */
typedef void tree_finding_fn(void *arg, const char *pass, const char *text);

/*
 * Checks the live namespace and every snapshot, and stores the number of inconsistencies in
 * RET_PROBLEMS. Reads no file contents and writes nothing. Needs 32 bytes of memory per inode. TREE
 * must not change during the call. REPORT may be nullptr.
 *
 * Inconsistencies are not errors. An error means that the check is incomplete.
 */
[[nodiscard]] int tree_check(struct tree *tree, tree_finding_fn *report, void *arg,
			     uint64_t *ret_problems);

#endif
