/*
 * STORE/cluster/timeout: the longest election timeout for which a promise of this member may still last
 * (consensus/promise.h). It has the milliseconds in decimal, and a newline.
 */
#ifndef PROTOFS_CLUSTER_FORMAT_TIMEOUT_FILE_H
#define PROTOFS_CLUSTER_FORMAT_TIMEOUT_FILE_H

#include "cluster/transport/identity.h"

/* Returns MISSING_MS without the file, and the longest valid timeout if it is unreadable or corrupt. */
uint64_t timeout_file_read(const struct identity *identity, uint64_t missing_ms);
/* Durable on return. */
[[nodiscard]] int timeout_file_write(const struct identity *identity, uint64_t timeout_ms,
				     struct reterr *err);

#endif
