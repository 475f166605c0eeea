/*
 * Words that let a machine join: ADDRESS/DIGITS, where the digits are the fingerprint of the cluster's authority, so that the machine
 * knows whom it talks to, and a secret. The member that made a word remembers it in STORE/cluster/words until it was used or its
 * time is over.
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
	INVITES_MAX = 16, /* the one whose time is over first goes */
};

struct invite {
	char address[MEMBER_ADDRESS_MAX + 1];
	uint8_t fingerprint[AUTHORITY_FINGERPRINT_SIZE];
	uint8_t secret[INVITE_SECRET_SIZE];
};

/* Makes a word that is good for VALID_S. The functions with an IDENTITY can be called from any thread. */
MUST_CHECK int invite_make(const struct identity *identity, uint32_t valid_s,
			   char ret[static INVITE_WORD_SIZE], struct reterr *err);
/*
 * Uses a word up, and says until when it would have been good. -EACCES it never was, is used, or its time is over: one cannot know
 * which.
 */
MUST_CHECK int invite_take(const struct identity *identity,
			   const uint8_t secret[static INVITE_SECRET_SIZE], uint64_t *ret_until_s,
			   struct reterr *err);
/* What it was taken for has failed: it is good again. */
void invite_give_back(const struct identity *identity,
		      const uint8_t secret[static INVITE_SECRET_SIZE], uint64_t until_s);
/* No word of this member, which does not run, is good any more. */
MUST_CHECK int invite_forget_all(const struct identity *identity, struct reterr *err);

/* -EINVAL */
MUST_CHECK int invite_parse(const char *word, struct invite *ret, struct reterr *err);

#endif
