/*
 * Keeps ACLs out of a directory that is exported by an NFS server which ignores them. The server would
 * give the file's group the rights of the mask. `protofs nfs` turns this guard on, and then searches
 * the directory for the ACLs that it already has.
 */
#ifndef PROTOFS_FS_UPDATE_ACL_GUARD_H
#define PROTOFS_FS_UPDATE_ACL_GUARD_H

#include "base/reterr.h"

struct fs;
struct update;

/*
 * Call where UPDATE is applied. -ENOTSUP: UPDATE would set an ACL, or move or link
 * one into the export. -EXDEV: it would move in a directory that is too large to search.
 */
[[nodiscard]] int acl_guard_admit(struct fs *fs, const struct update *update, struct reterr *err);

#endif
