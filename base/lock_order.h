/* The order of all locks, and what a thread may wait for under each. */
#ifndef PROTOFS_BASE_LOCK_ORDER_H
#define PROTOFS_BASE_LOCK_ORDER_H

/* Each allows what those before it allow. */
enum lock_hold { LOCK_HOT, LOCK_MAY_FLUSH, LOCK_MAY_REQUEST };

struct lock_rule {
	const char *name;
	enum lock_hold hold;
};

/* Rules lie in one array, outermost first. A name without a rule gets that of a hot leaf. */
const struct lock_rule *lock_rule_of(const char *name);

#endif
