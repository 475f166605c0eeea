/* The order of all locks, and what a thread may wait for under each. */
#ifndef PROTOFS_BASE_LOCK_ORDER_H
#define PROTOFS_BASE_LOCK_ORDER_H

/* The slowest thing that a holder may do. Each allows those before it. */
enum lock_hold {
	LOCK_HOT,           /* at most local reads and writes */
	LOCK_MAY_FLUSH,     /* flush the local disk */
	LOCK_MAY_REQUEST,   /* send a request to the bucket or a peer */
	LOCK_MAY_REPLICATE, /* wait until the bucket or a majority has a write */
};

/* Whether a thread may hold several locks of one name. */
enum lock_nesting { NEST_NEVER, NEST_BY_ADDRESS, NEST_UNCHECKED };

struct lock_rule {
	const char *name;
	enum lock_hold hold;
	enum lock_nesting nesting;
};

/* Rules lie in one array, outermost first. A name without a rule gets that of a hot leaf. */
const struct lock_rule *lock_rule_of(const char *name);

#endif
