/* What the actions of `protofs cluster` share. */
#ifndef PROTOFS_CMD_CLUSTER_ACTION_H
#define PROTOFS_CMD_CLUSTER_ACTION_H

#include "base/reterr.h"
#include "cluster/admin/join_token.h"
#include "cluster/transport/identity.h"
#include "store/locate/locate.h"

struct store;

constexpr int CLUSTER_TOKEN_SIZE = 2 * JOIN_TOKEN_SIZE; /* allows for pasted whitespace */

/* Reads the identity of the store or mountpoint WHERE. -ENOENT: not a member. */
[[nodiscard]] int cluster_member_of(const char *where, struct identity *ret, struct reterr *err);
/* The same, and locks its store, which must not be mounted, until store_abandon(). */
[[nodiscard]] int cluster_lock_member(const char *where, struct identity *ret_identity,
				      struct location *ret_at, struct store *ret,
				      struct reterr *err);

/* Moves a join token to RET, and overwrites ARG, which other users can see in ps(1). */
void cluster_hide_token(char *arg, char ret[static CLUSTER_TOKEN_SIZE]);
/* Parses the join token; "-" reads it from standard input. -EINVAL. */
[[nodiscard]] int cluster_take_token(char token_text[static CLUSTER_TOKEN_SIZE],
				     struct join_token *ret, struct reterr *err);

#endif
