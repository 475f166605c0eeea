/* The work of `protofs branch`: a writable copy of a directory that shares all data with it. */
#ifndef PROTOFS_ADMIN_BRANCH_BRANCH_H
#define PROTOFS_ADMIN_BRANCH_BRANCH_H

#include "admin/branch/copy_tree.h"
#include "base/reterr.h"

struct branch_options {
	const char *source, *dest; /* paths in one mount */
	const char *snapshot;      /* a valid name, or nullptr for the present */
	const atomic_int *stop;    /* nonzero abandons the branch with -EINTR */
};

/*
 * On success DEST is durable. After an error or a crash it is absent or complete. RESULT must be
 * zeroed. Sets the process's umask.
 */
[[nodiscard]] int branch_run(const struct branch_options *options, struct copy_tree_result *result,
			     struct reterr *err);

#endif
