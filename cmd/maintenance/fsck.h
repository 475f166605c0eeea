/* The part of `protofs fsck` that other commands run unattended. */
#ifndef PROTOFS_CMD_MAINTENANCE_FSCK_H
#define PROTOFS_CMD_MAINTENANCE_FSCK_H

#include "base/attr.h"
#include "base/reterr.h"

/*
 * Checks the structures of the store at PATH, and repairs them if a dry run shows that nothing is lost.
 * Logs its findings. Skips a store that is in use, and a cluster's member. -EBADMSG damage remains.
 * After any other error, a later attempt may succeed.
 */
MUST_CHECK int fsck_repair_lossless(const char *path, struct reterr *err);

#endif
