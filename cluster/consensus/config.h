/*
 * The membership configuration. Each member keeps the newest one it knows, ordered by (term,
 * number). Consecutive configurations differ in one member, so their majorities intersect.
 */
#ifndef PROTOFS_CLUSTER_CONSENSUS_CONFIG_H
#define PROTOFS_CLUSTER_CONSENSUS_CONFIG_H

#include <stdbool.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/buf.h"
#include "base/slice.h"
#include "base/uuid.h"

enum { MEMBERS_MAX = 7, MEMBER_ADDRESS_MAX = 255 };

struct member {
	uint32_t node; /* member id, from 1; never reused */
	struct uuid store;
	bool votes;                           /* false for a learner */
	char address[MEMBER_ADDRESS_MAX + 1]; /* HOST:PORT at which the others reach it */
};

struct member_list {
	uint64_t term; /* of the leader that created it */
	uint64_t number;
	uint32_t node_last; /* highest member id ever assigned */
	unsigned count;
	struct member members[MEMBERS_MAX]; /* sorted by id */
};

/* NULL if NODE is not a member. */
const struct member *member_list_find(const struct member_list *list, uint32_t node);
/* The quorum size: more than half of the voters. */
unsigned member_list_majority(const struct member_list *list);
/* Below 0, 0 or above 0, as A is older than B, the same, or newer. */
int member_list_compare(const struct member_list *a, const struct member_list *b);

MUST_CHECK int member_list_write(const struct member_list *list, struct buf *out);
/* Decodes a configuration from the front of IN. -EBADMSG. */
MUST_CHECK int member_list_take(struct slice *in, struct member_list *ret);

#endif
