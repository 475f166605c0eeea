/* The table of lock rules. A thread may block only on a lock below all those that it holds. */
#include "base/lock_order.h"

#include <string.h>

#include "base/attr.h"

static const struct lock_rule rules[] = {
	{NULL, LOCK_HOT}, /* all other locks */
	{"base.periodic", LOCK_HOT},
	{"process.log", LOCK_HOT},
};

const struct lock_rule *lock_rule_of(const char *name)
{
	const struct lock_rule *leaf = NULL;

	for (size_t i = 0; i < ARRAY_SIZE(rules); i++) {
		if (!rules[i].name)
			leaf = &rules[i];
		else if (strcmp(rules[i].name, name) == 0)
			return &rules[i];
	}
	return leaf;
}
