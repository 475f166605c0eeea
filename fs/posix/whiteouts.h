/*
 * An unlink of a computed file deletes nothing. But tar and others unlink a file before they restore
 * it, and then create it exclusively. So the unlink hides the node from its caller for a while.
 * Thread-safe; the lock is a leaf.
 */
#ifndef PROTOFS_FS_POSIX_WHITEOUTS_H
#define PROTOFS_FS_POSIX_WHITEOUTS_H

#include "base/lock.h"
#include "fs/core/view.h"

constexpr int WHITEOUTS_MAX = 256;
constexpr int WHITEOUT_MS = 60000;

struct whiteouts {
	struct mutex lock;
	struct whiteout {
		uint64_t id, until_ms;
		pid_t process; /* 0 for all outside the daemon's PID namespace */
		uid_t uid;
	} all[WHITEOUTS_MAX];
	size_t next;
};

/* For a zeroed struct. */
void whiteouts_init(struct whiteouts *whiteouts);
void whiteouts_done(struct whiteouts *whiteouts);

/* Hides the node ID from the calling process. */
void whiteouts_add(struct whiteouts *whiteouts, const struct fs_request *request, uint64_t id,
		   uint64_t duration_ms);
bool whiteouts_hide(struct whiteouts *whiteouts, const struct fs_request *request, uint64_t id);
/* Shows ID to all processes again. */
void whiteouts_end(struct whiteouts *whiteouts, uint64_t id);

#endif
