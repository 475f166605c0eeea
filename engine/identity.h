/* A store whose machine has other hardware now. DISK is a directory, and has no open engine. */
#ifndef PROTOFS_ENGINE_IDENTITY_H
#define PROTOFS_ENGINE_IDENTITY_H

#include <stdbool.h>

#include "base/attr.h"
#include "base/reterr.h"

struct disk;

/*
 * Whether the store has kept its directory and machine-id, but not its hardware or the id of its disk.
 * That describes both a resized virtual machine and its clone.
 */
bool identity_is_rehosted(struct disk *disk);

/* Binds the store to the present hardware, durably. The caller holds its lock. */
MUST_CHECK int identity_rehost(struct disk *disk, struct reterr *err);

#endif
