/* The directory that `protofs nfs` exports, and the recovery state in its filesystem. */
#ifndef PROTOFS_ADMIN_NFS_DIRECTORY_H
#define PROTOFS_ADMIN_NFS_DIRECTORY_H

#include <limits.h>
#include <stdint.h>

#include "base/reterr.h"
#include "status/export.h"

/* In the top of the mount. It lists the clients that may reclaim their locks after a restart. */
#define NFS_STATE ".nfs-state"

struct nfs_directory {
	char path[PATH_MAX], mountpoint[PATH_MAX]; /* canonical */
	char name[EXPORT_PATH_SIZE]; /* the path below the mountpoint, from its slash */
	uint64_t identity; /* the same on all members, and different in another filesystem */
};

/* PATH must be an ordinary directory below the top of a mount. */
[[nodiscard]] int nfs_directory_find(const char *path, struct nfs_directory *ret,
				     struct reterr *err);
/* The identity of what is at its path now. -errno. */
[[nodiscard]] int nfs_directory_identify(const struct nfs_directory *directory, uint64_t *ret);
/* Whether this process can export it safely now: checks privileges and mount options. */
[[nodiscard]] int nfs_directory_check(const struct nfs_directory *directory, struct reterr *err);
/* Searches all of it. -ENOTSUP a file has an ACL that its mode does not express. */
[[nodiscard]] int nfs_directory_check_no_acl(const struct nfs_directory *directory,
					     struct reterr *err);
/* Creates NFS_STATE, and removes what killed servers left there. Only the leader can. */
[[nodiscard]] int nfs_directory_prepare(const struct nfs_directory *directory, struct reterr *err);

#endif
