/* Dropping old roots of a mounted store: .ctl/prune. */
#ifndef PROTOFS_FS_ROOTS_PRUNE_H
#define PROTOFS_FS_ROOTS_PRUNE_H

#include "fs/core/view.h"

/*
 * TEXT is the seq of the oldest root to keep, or "keep N". The newest root is always kept. -EINVAL
 * for other text or a future seq. Call request_block() first.
 */
MUST_CHECK int root_prune(struct fs_request *request, const char *text);

#endif
