/* The actions of `protofs cluster` that have files of their own; private to cluster*.c. */
#ifndef PROTOFS_CMD_CLUSTER_CLUSTER_H
#define PROTOFS_CMD_CLUSTER_CLUSTER_H

#include <stdint.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "cmd/subcommand.h"

struct identity;
struct membership;

subcommand_fn cluster_coordinator;
subcommand_fn cluster_create;
subcommand_fn cluster_join;
subcommand_fn cluster_move;
subcommand_fn cluster_renew;
subcommand_fn cluster_rotate;
subcommand_fn cluster_show_status;
subcommand_fn cluster_start;
subcommand_fn cluster_wait;

/* Makes the empty store of MEMBERSHIP in the new DIRECTORY. Fails as store_make(). */
MUST_CHECK int cluster_make_store(const struct membership *membership, const char *directory,
				  struct reterr *err);
/* Warns if the member listens at a host name that only this machine can reach. */
void cluster_warn_of_loopback(const struct identity *identity);

/* Waits, with a progress bar, until WHERE is an in-sync voter. -ETIMEDOUT; -ENOTCONN: unmounted. */
MUST_CHECK int cluster_await(const char *where, uint64_t timeout_ms, struct reterr *err);

#endif
