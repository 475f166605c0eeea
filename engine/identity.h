/* Whether a store is still in its place. DISK has no open engine. */
#ifndef PROTOFS_ENGINE_IDENTITY_H
#define PROTOFS_ENGINE_IDENTITY_H

#include "base/reterr.h"

struct disk;
struct superblock;

/* Returns 1 if DISK is not where its superblock SB was bound, and otherwise 0. */
[[nodiscard]] int identity_differs(struct disk *disk, const struct superblock *sb,
				   struct reterr *err);

/*
 * Whether the store has kept its directory and machine-id, but not its hardware or the id of its disk.
 * That describes both a resized virtual machine and its clone. DISK must be a directory.
 */
bool identity_is_rehosted(struct disk *disk);

/* Binds the store to the present hardware, durably. The caller holds its lock. */
[[nodiscard]] int identity_rehost(struct disk *disk, struct reterr *err);

#endif
