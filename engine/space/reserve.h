/* Space that sealing, roots and removals fall back on when the disk is full. */
#ifndef PROTOFS_ENGINE_SPACE_RESERVE_H
#define PROTOFS_ENGINE_SPACE_RESERVE_H

#include <stdatomic.h>

#include "base/lock.h"
#include "engine/disk.h"
#include "engine/engine.h"

struct reserve {
	struct mutex lock;      /* held while the file is resized */
	struct disk_file *file; /* set during the open; may be nullptr */
	atomic_ullong size;     /* changes under the lock */
	atomic_ullong wanted;
	/* Bytes ever released, and that total at the last restore. They change under the lock. */
	atomic_ullong released, restored;
};

void reserve_init(struct reserve *reserve);
void reserve_done(struct reserve *reserve);

void reserve_open(struct engine *e);
/* Frees the reserved space. Returns whether there was any. */
bool reserve_release(struct engine *e);
/* Reserves it again, as far as space allows. */
void reserve_restore(struct engine *e);

#endif
