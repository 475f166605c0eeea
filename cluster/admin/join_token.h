/*
 * Single-use join tokens: ADDRESS/HEX, where HEX is the CA's fingerprint, which authenticates the
 * cluster, and a secret, which authenticates the joining machine. The issuer keeps each secret in
 * STORE/cluster/words until it is redeemed or expires. Thread-safe.
 *
 * A joining machine also sends a secret of its own, the *attempt*. Once it is a member, the issuer
 * keeps a *receipt*, a hash of both secrets, with which that machine alone can get the reply again.
 * A receipt expires and is revoked like its token.
 */
#ifndef PROTOFS_CLUSTER_ADMIN_JOIN_TOKEN_H
#define PROTOFS_CLUSTER_ADMIN_JOIN_TOKEN_H

#include <stdint.h>

#include "base/reterr.h"
#include "cluster/consensus/config.h"
#include "cluster/transport/ca.h"

struct identity;

constexpr int JOIN_SECRET_SIZE = 16;
constexpr int JOIN_TOKEN_SIZE =
	MEMBER_ADDRESS_MAX + 2 + 2 * (CA_FINGERPRINT_SIZE + JOIN_SECRET_SIZE); /* with a NUL */
constexpr int JOIN_TOKENS_MAX = 16; /* beyond this, a receipt or the next to expire is dropped */

struct join_token {
	char address[MEMBER_ADDRESS_MAX + 1];
	uint8_t fingerprint[CA_FINGERPRINT_SIZE];
	uint8_t secret[JOIN_SECRET_SIZE];
};

/* Issues a token that is valid for VALID_S. */
[[nodiscard]] int join_token_issue(const struct identity *identity, uint32_t valid_s,
				   char ret[static JOIN_TOKEN_SIZE], struct reterr *err);
/* Consumes a token, and returns its expiry time. -EACCES: unknown, used or expired. */
[[nodiscard]] int join_token_redeem(const struct identity *identity,
				    const uint8_t secret[static JOIN_SECRET_SIZE],
				    uint64_t *ret_until_s, struct reterr *err);
/* Makes a redeemed token valid again, after a failed join. */
void join_token_restore(const struct identity *identity,
			const uint8_t secret[static JOIN_SECRET_SIZE], uint64_t until_s);
/* Records that ATTEMPT has joined with a redeemed token. Does nothing if ATTEMPT is zero. */
void join_token_keep_receipt(const struct identity *identity,
			     const uint8_t secret[static JOIN_SECRET_SIZE],
			     const struct uuid *attempt, uint64_t until_s);
/* 1 if it has, otherwise 0. */
[[nodiscard]] int join_token_has_receipt(const struct identity *identity,
					 const uint8_t secret[static JOIN_SECRET_SIZE],
					 const struct uuid *attempt, struct reterr *err);
/* Revokes all tokens that this member has issued. */
[[nodiscard]] int join_token_revoke_all(const struct identity *identity, struct reterr *err);

/* The UUID of the store that a token creates, in the standard layout. It does not reveal SECRET. */
[[nodiscard]] int join_token_store(const uint8_t secret[static JOIN_SECRET_SIZE], struct uuid *ret,
				   struct reterr *err);
/* Whether that is STORE, in any layout. */
bool join_token_made(const uint8_t secret[static JOIN_SECRET_SIZE], const struct uuid *store);

/* -EINVAL */
[[nodiscard]] int join_token_parse(const char *token_text, struct join_token *ret,
				   struct reterr *err);

#endif
