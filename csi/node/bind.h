/* Shows one directory of a volume to its pod. */
#ifndef PROTOFS_CSI_NODE_BIND_H
#define PROTOFS_CSI_NODE_BIND_H

#include <sys/stat.h>
#include <sys/types.h>

#include "base/reterr.h"
#include "process/mountinfo.h"

#define BIND_NO_GROUP ((gid_t)-1)
/* What an fsGroup adds to the mode of a directory */
constexpr int BIND_GROUP_BITS = S_ISGID | 0770;

/* Creates NAME in PARENT, with mode 0755 whatever the umask, unless it exists. -errno. */
[[nodiscard]] int bind_make_directory(int parent, const char *name);

/*
 * Opens SUBDIR, and creates it if necessary. Follows no symbolic link. Returns an O_PATH
 * descriptor, or -errno.
 */
[[nodiscard]] int bind_open(const char *mountpoint, const char *subdir, struct reterr *err);

/*
 * Applies a pod's fsGroup as the kubelet does with the policy OnRootMismatch. No pod may be using
 * the mount. Calls PROGRESS for each file.
 */
[[nodiscard]] int bind_set_group(int dir, gid_t group, void (*progress)(void *arg), void *arg,
				 struct reterr *err);

/* For a mount that other pods use: -EBUSY unless DIR has that group already. */
[[nodiscard]] int bind_check_group(int dir, gid_t group, struct reterr *err);

/* Replaces the mount at TARGET by DIR. SCRATCH is an empty directory that no pod uses. */
[[nodiscard]] int bind_attach(int dir, const char *scratch, const char *target, bool read_only,
			      struct reterr *err);

/* 1 if a volume is mounted at PATH, dead or alive; else 0. Asks no daemon. */
[[nodiscard]] int bind_exists(const char *path, struct reterr *err);
/* The same. With 1, it sets RET. */
[[nodiscard]] int bind_find(const char *path, struct mountinfo *ret, struct reterr *err);
/* Detaches all volumes from PATH. */
[[nodiscard]] int bind_detach(const char *path, struct reterr *err);
/* Removes the directory that bind_attach() has created, if it exists. */
[[nodiscard]] int bind_remove_target(const char *target, struct reterr *err);

#endif
