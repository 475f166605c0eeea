/* Stores one record of any size, as a whole and under a condition. Any user of a mount can do that. */
#ifndef PROTOFS_ADMIN_RECORDS_REPLACE_H
#define PROTOFS_ADMIN_RECORDS_REPLACE_H

#include "admin/target/target.h"

struct replacement {
	const char *name; /* passes batch_path_problem(). Missing directories are created */
	enum { REPLACE_ALWAYS, REPLACE_IF_ABSENT, REPLACE_IF_MATCH } condition;
	struct engine_pointer expected; /* with REPLACE_IF_MATCH */
};

/* RET is durable on return. -EEXIST, without ERR: the condition does not hold, and no record has changed. */
[[nodiscard]] int records_replace(struct target *target, const struct replacement *wanted,
				  struct source *source, struct engine_pointer *ret,
				  struct reterr *err);

#endif
