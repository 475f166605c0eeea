/* Auxiliary-file records of version 0.1.0. store/upgrade/small_file.h has the format. */
#ifndef PROTOFS_TESTS_LIB_OLD_CHANGE_H
#define PROTOFS_TESTS_LIB_OLD_CHANGE_H

#include <stdint.h>

#include "base/buf.h"
#include "base/slice.h"

struct old_change {
	const char *op, *name;
	uint64_t seq;
	uint32_t mode;
	int64_t mtime_ns;
	struct slice content;
};

/* Appends the payload of the change's frame. */
void old_change_append(const struct old_change *change, struct buf *payload);

#endif
