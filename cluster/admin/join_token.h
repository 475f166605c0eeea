/*
 * Single-use join tokens: ADDRESS/HEX, where HEX is the CA's fingerprint, which authenticates the
 * cluster, and a secret, which authenticates the joining machine. The issuer keeps each secret in
 * STORE/cluster/words until it is redeemed or expires. Thread-safe.
 */
#ifndef PROTOFS_CLUSTER_ADMIN_JOIN_TOKEN_H
#define PROTOFS_CLUSTER_ADMIN_JOIN_TOKEN_H

#include <stdint.h>

#include "base/attr.h"
#include "base/reterr.h"
#include "cluster/consensus/config.h"
#include "cluster/transport/ca.h"

struct identity;

enum {
	INVITE_SECRET_SIZE = 16,
	INVITE_WORD_SIZE = MEMBER_ADDRESS_MAX + 2 +
			   2 * (AUTHORITY_FINGERPRINT_SIZE + INVITE_SECRET_SIZE), /* with a NUL */
	INVITES_MAX = 16, /* beyond this, the next to expire is dropped */
};

struct invite {
	char address[MEMBER_ADDRESS_MAX + 1];
	uint8_t fingerprint[AUTHORITY_FINGERPRINT_SIZE];
	uint8_t secret[INVITE_SECRET_SIZE];
};

/* Issues a token that is valid for VALID_S. */
MUST_CHECK int invite_make(const struct identity *identity, uint32_t valid_s,
			   char ret[static INVITE_WORD_SIZE], struct reterr *err);
/* Consumes a token, and returns its expiry time. -EACCES: unknown, used or expired. */
MUST_CHECK int invite_take(const struct identity *identity,
			   const uint8_t secret[static INVITE_SECRET_SIZE], uint64_t *ret_until_s,
			   struct reterr *err);
/* Makes a redeemed token valid again, after a failed join. */
void invite_give_back(const struct identity *identity,
		      const uint8_t secret[static INVITE_SECRET_SIZE], uint64_t until_s);
/* Revokes all tokens of a member that is not running. */
MUST_CHECK int invite_forget_all(const struct identity *identity, struct reterr *err);

/* -EINVAL */
MUST_CHECK int invite_parse(const char *word, struct invite *ret, struct reterr *err);

#endif
