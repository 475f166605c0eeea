/* The actions of `protofs cluster` that have files of their own; private to cluster*.c. */
#ifndef PROTOFS_CMD_CLUSTER_H
#define PROTOFS_CMD_CLUSTER_H

#include <stdint.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "cmd/subcommand.h"

verb_fn cluster_create;
verb_fn cluster_join;
verb_fn cluster_renew;
verb_fn cluster_show_status;
verb_fn cluster_wait;

/* Until the member WHERE has everything and votes; with a progress bar. -ETIMEDOUT; -ENOTCONN it is not mounted. */
MUST_CHECK int cluster_await(const char *where, uint64_t timeout_ms, struct reterr *err);

#endif
