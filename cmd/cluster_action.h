/* What the actions of `protofs cluster` share. */
#ifndef PROTOFS_CMD_CLUSTER_ACTION_H
#define PROTOFS_CMD_CLUSTER_ACTION_H

#include "base/attr.h"
#include "base/reterr.h"
#include "cluster/admin/join_token.h"
#include "cluster/transport/identity.h"

enum { CLUSTER_WORD_SIZE = 2 * INVITE_WORD_SIZE }; /* with the spaces that people paste along */

/* Who the member is whose store or mountpoint is WHERE. -ENOENT it is none. */
MUST_CHECK int cluster_member_of(const char *where, struct identity *ret, struct reterr *err);

/* Moves a word from the argument ARG, which other users can read, to RET. */
void cluster_hide_word(char *arg, char ret[static CLUSTER_WORD_SIZE]);
/* What WORD says; "-" stands for the first word of standard input. -EINVAL */
MUST_CHECK int cluster_take_word(char word[static CLUSTER_WORD_SIZE], struct invite *ret,
				 struct reterr *err);

/* Logs that WHAT cannot be done, if R is an error. Returns the exit code. */
int cluster_exit_code(const char *what, const char *where, int r, const struct reterr *err);

#endif
