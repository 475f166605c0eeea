/* The actions of `protofs cluster`, and the steps that they share. */
#ifndef PROTOFS_CMD_CLUSTER_CLUSTER_H
#define PROTOFS_CMD_CLUSTER_CLUSTER_H

#include <stdint.h>

#include "base/reterr.h"
#include "cmd/subcommand.h"
#include "store/attach/destination.h"

struct identity;
struct membership;

extern const struct command command_cluster_coordinator;
extern const struct command command_cluster_create;
extern const struct command command_cluster_invite;
extern const struct command command_cluster_join;
extern const struct command command_cluster_move;
extern const struct command command_cluster_promote;
extern const struct command command_cluster_remove;
extern const struct command command_cluster_renew;
extern const struct command command_cluster_rotate;
extern const struct command command_cluster_start;
extern const struct command command_cluster_status;
extern const struct command command_cluster_wait;

/* Creates the store of a joining member, with the settings and the key that it has received. */
[[nodiscard]] int cluster_make_store(const struct membership *membership, struct destination *to,
				     struct reterr *err);
/* Warns if the member listens at a host name that only this machine can reach. */
void cluster_warn_of_loopback(const struct identity *identity);

/* Waits, with a progress bar, until WHERE is an in-sync voter. -ETIMEDOUT; -ENOTCONN: unmounted. */
[[nodiscard]] int cluster_await(const char *where, uint64_t timeout_ms, struct reterr *err);

#endif
