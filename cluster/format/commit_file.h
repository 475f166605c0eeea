/* A member's commit record on its disk: STORE/cluster/committed. */
#ifndef PROTOFS_CLUSTER_FORMAT_COMMIT_FILE_H
#define PROTOFS_CLUSTER_FORMAT_COMMIT_FILE_H

#include "base/reterr.h"
#include "cluster/consensus/commit_record.h"
#include "cluster/transport/identity.h"

/*
 * RET is zeroed if the file is missing, torn, or of another cluster. Returns 1 if the file is a
 * copy of the one that was written, 0, or an error.
 */
[[nodiscard]] int commit_file_read(const struct identity *identity, struct commit_record *ret,
				   struct reterr *err);
/* Overwrites the file. It survives a power cut only with FLUSH. The caller serializes calls. */
[[nodiscard]] int commit_file_write(const struct identity *identity,
				    const struct commit_record *record, bool flush,
				    struct reterr *err);

#endif
