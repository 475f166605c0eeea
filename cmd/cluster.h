/* The actions of `protofs cluster`, one file or function each; private to cluster*.c. */
#ifndef PROTOFS_CMD_CLUSTER_H
#define PROTOFS_CMD_CLUSTER_H

#include <stdbool.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "cluster/identity.h"
#include "cmd/verb.h"

verb_fn cluster_create;
verb_fn cluster_join;
verb_fn cluster_renew;
verb_fn cluster_invite;
verb_fn cluster_show_status;
verb_fn cluster_remove_member;

/* Who the member is whose store or mountpoint is WHERE. -ENOENT it is none. */
MUST_CHECK int cluster_member_of(const char *where, struct identity *ret, struct reterr *err);

/* Logs that WHAT cannot be done, if R is an error. Returns the exit code. */
int cluster_exit_code(const char *what, const char *where, int r, const struct reterr *err);

#endif
