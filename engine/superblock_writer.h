/* Changes the format, the flags and the identity in an open store's superblock. */
#ifndef PROTOFS_ENGINE_SUPERBLOCK_WRITER_H
#define PROTOFS_ENGINE_SUPERBLOCK_WRITER_H

#include <pthread.h>

#include "base/lock.h"
#include "engine/engine.h"
#include "engine/meta/superblock.h"

struct superblock_writer {
	struct mutex lock; /* of all below */
	pthread_cond_t released;
	bool latched;
	struct superblock current; /* the owner of the latch may read it without the lock */
};

void superblock_writer_init(struct superblock_writer *writer);
void superblock_writer_done(struct superblock_writer *writer);

/* During the open: reads the superblock into E. */
[[nodiscard]] int superblock_load(struct engine *e, struct reterr *err);
uint64_t superblock_flags(struct superblock_writer *writer);
/* Latches the superblock, and copies it. */
void superblock_change_begin(struct engine *e, struct superblock *ret);
/* Writes NEXT if it differs, and releases the latch. */
[[nodiscard]] int superblock_change_end(struct engine *e, const struct superblock *next,
					struct reterr *err);
/*
 * Sets flags of the superblock, durably; nothing if they are set. No lock held.
 */
[[nodiscard]] int superblock_require(struct engine *e, uint64_t flags, struct reterr *err);
/* During the open: rewrites the copies that are corrupt, missing or out of date. */
[[nodiscard]] int superblock_heal(struct engine *e);

#endif
