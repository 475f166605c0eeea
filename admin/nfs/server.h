/* The loop of `protofs nfs`: supervises Ganesha, and tells the daemon whether it answers. */
#ifndef PROTOFS_ADMIN_NFS_SERVER_H
#define PROTOFS_ADMIN_NFS_SERVER_H

#include "admin/nfs/ganesha.h"

/* Whether the server could start on this machine. Every start checks this again. */
MUST_CHECK int nfs_server_check(const struct nfs_export *export, struct reterr *err);
/* As supervisor_run(). */
MUST_CHECK int nfs_server_run(struct ganesha *ganesha, struct nfs_export *export);

#endif
