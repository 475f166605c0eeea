/*
 * Appends incoming pieces to their segment. The segment's length is the only state, so the pieces
 * may arrive in any order and repeatedly, and a crash may come at any time. One caller at a time.
 */
#ifndef PROTOFS_FS_PACK_ASSEMBLE_H
#define PROTOFS_FS_PACK_ASSEMBLE_H

#include "fs/pack/arrivals.h"
#include "fs/pack/copy_files.h"

/* 0 if there is no such segment. */
uint64_t assemble_length(struct engine *e, const struct uuid *segment);

/*
 * Appends what verifies, and deletes each piece, or makes it a record, once its bytes are durable.
 * WHY then names the file
 * that is needed next, or the cause of an error. -EEXIST the segment has other bytes.
 */
[[nodiscard]] int assemble(const struct import_target *target, struct unpack_records records,
			   const struct uuid *segment, struct reterr *why);
/* The same, but gives up as lost what is missing or corrupt below LENGTH. */
[[nodiscard]] int assemble_with_loss(const struct import_target *target,
				     struct unpack_records records, const struct uuid *segment,
				     uint64_t length, struct reterr *why);

#endif
