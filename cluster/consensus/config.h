/*
 * Who belongs to a cluster. Each member keeps the newest list that it knows; (term, number) orders lists. A list differs from
 * the one before in one member only, so majorities of the two always have a member in common.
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
	uint32_t node; /* from 1 on; never given again */
	struct uuid store;
	bool votes; /* false: it still copies what the others have, and does not count */
	char address[MEMBER_ADDRESS_MAX + 1]; /* HOST:PORT at which the others reach it */
};

struct member_list {
	uint64_t term; /* of the writer that made the list */
	uint64_t number;
	uint32_t node_last; /* the greatest number that any member ever had */
	unsigned count;
	struct member members[MEMBERS_MAX]; /* by node */
};

/* NULL: NODE is no member. */
const struct member *member_list_find(const struct member_list *list, uint32_t node);
/* How many members have to agree. */
unsigned member_list_majority(const struct member_list *list);
/* Below 0, 0 or above 0, as A is older than B, the same, or newer. */
int member_list_compare(const struct member_list *a, const struct member_list *b);

MUST_CHECK int member_list_write(const struct member_list *list, struct buf *out);
/* Takes a list from the front of IN. -EBADMSG. */
MUST_CHECK int member_list_take(struct slice *in, struct member_list *ret);

#endif
