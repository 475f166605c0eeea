/*
 * The kernel writes a mapped page back whole, with bytes that another member may have changed since.
 * So the leader remembers the recent writes to files that another member may have mapped. A writeback
 * names the position up to which its pages are right, and leaves the bytes of later writes alone.
 * Thread-safe.
 */
#ifndef PROTOFS_FS_SHARED_ROLE_OVERWRITES_H
#define PROTOFS_FS_SHARED_ROLE_OVERWRITES_H

#include "fs/core/core.h"
#include "tree/update/apply.h"

/* For one leadership. -ENOMEM. overwrites_free() accepts nullptr. */
[[nodiscard]] int overwrites_new(struct overwrites **ret);
void overwrites_free(struct overwrites *overwrites);

/* As update_apply(), for an update that was sent. -EIO: a writeback is older than what is remembered. */
[[nodiscard]] int overwrites_apply(struct fs *fs, struct update_run *run,
				   const struct remote_caller *caller, struct reterr *err);

#endif
