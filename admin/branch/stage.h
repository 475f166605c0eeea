/*
 * A private directory in which `branch` and `revert` build a copy before they rename it into place.
 * It is named after the destination, so the next attempt removes what a killed one has left.
 * Functions return 0 or -errno.
 */
#ifndef PROTOFS_ADMIN_BRANCH_STAGE_H
#define PROTOFS_ADMIN_BRANCH_STAGE_H

#include "base/reterr.h"

#define STAGE_PREFIX ".protofs-branch-"
constexpr char STAGE_COPY[] = "unfinished-branch"; /* in the staging directory */

constexpr int STAGE_HASH_DIGITS = 16;

/* The caller sets PARENT, and closes it. It makes FD -1, and calls stage_close(). */
struct stage {
	int parent, fd;
	int lock; /* while FD is open: the lock file that excludes other members, or -1 */
	char name[sizeof(STAGE_PREFIX) + STAGE_HASH_DIGITS];
};

bool stage_is_name(const char *name);

/* Names the directory for DEST, a name in PARENT. */
[[nodiscard]] int stage_name(struct stage *stage, const char *dest);
/* Also creates and locks it. Sets ERR only for -EBUSY, and for -EXDEV: PARENT lies in a view. */
[[nodiscard]] int stage_lock(struct stage *stage, const char *dest, struct reterr *err);
void stage_close(struct stage *stage);
/* Leaves only the lock file in it, and with nothing for the copy to inherit. */
[[nodiscard]] int stage_reset(const struct stage *stage);
[[nodiscard]] int stage_remove(const struct stage *stage);
/* Whether NAME below AT is a staging directory that this user may remove, and that no command is using. */
bool stage_is_abandoned(int at, const char *name);
/* Removes such a one. -EBUSY it is none. */
[[nodiscard]] int stage_remove_abandoned(int parent, const char *name);
/* As renameat2(2) of a staged file, which may be a read-only directory. */
[[nodiscard]] int stage_publish(int from, const char *name, int to, const char *dest,
				unsigned flags);

#endif
